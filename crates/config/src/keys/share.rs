//! Share groups, streams groups and the share coordinator.

keys! {
    SHARE

    Boolean "errors.deadletterqueue.auto.create.topics.enable" = "false", Any, Medium, ClusterWide, Served,
        "Whether the dead-letter queue that a share group names is created when it is needed.";
    String "errors.deadletterqueue.topic.name.prefix" = "dlq.", Any, Medium, ClusterWide, Served,
        "How the names of dead-letter queues begin; empty for any name.";
    Int "group.share.assignment.interval.ms" = "1000", AtLeast(0.0), Medium, ClusterWide, Served,
        "Shortest time between two assignments of a share group.";
    Boolean internal "group.share.assignor.offload.enable" = "true", Any, Medium, ClusterWide, Served,
        "Whether a group of 1,000 members and partitions or more is assigned beside the coordinator's own work.";
    List "group.share.assignors" = "simple", SOME_LIST, Medium, ReadOnly,
        NoEffect("simple is the only assignor"),
        "The assignor of share groups; exactly one.";
    Int "group.share.delivery.count.limit" = "5", Between(2.0, 10.0), Medium, ReadOnly, Served,
        "Times a record is handed out before it is given up.";
    String internal "group.share.dlq.manager.class.name" =
        "org.apache.kafka.server.share.dlq.DefaultShareGroupDLQManager", Any, Medium, ReadOnly,
        NoEffect("the partition leader writes to the dead-letter queue"),
        "Java class that writes dead letters.";
    Int "group.share.heartbeat.interval.ms" = "5000", AtLeast(1.0), Medium, ReadOnly, Served,
        "Time between heartbeats that members are told.";
    Int internal "group.share.initialize.retry.interval.ms" = "30000", AtLeast(1.0), Low, ReadOnly, Served,
        "Pause before the state of a share partition is initialised again.";
    Int "group.share.max.assignment.interval.ms" = "15000", AtLeast(0.0), Medium, ReadOnly, Served,
        "Largest assignment interval a share group may set.";
    Int "group.share.max.delivery.count.limit" = "10", Between(5.0, 25.0), Medium, ReadOnly, Served,
        "Largest delivery count limit a share group may set.";
    Int "group.share.max.heartbeat.interval.ms" = "15000", AtLeast(1.0), Medium, ReadOnly, Served,
        "Longest heartbeat interval a share group may set.";
    Int "group.share.max.partition.max.record.locks" = "4000", Between(2000.0, 10000.0), Medium, ReadOnly, Served,
        "Largest limit of records in flight a share group may set.";
    Int "group.share.max.record.lock.duration.ms" = "60000", Between(30000.0, 3600000.0), Medium, ReadOnly, Served,
        "Longest lock duration a share group may set.";
    Int "group.share.max.session.timeout.ms" = "60000", AtLeast(1.0), Medium, ReadOnly, Served,
        "Longest session timeout a share group may set.";
    Int "group.share.max.share.sessions" = "2000", AtLeast(1.0), Medium, ReadOnly, Served,
        "Share sessions that this broker keeps.";
    Int "group.share.max.size" = "200", Between(1.0, 1000.0), Medium, ReadOnly, Served,
        "Most members of one share group.";
    Int "group.share.min.assignment.interval.ms" = "0", AtLeast(0.0), Medium, ReadOnly, Served,
        "Smallest assignment interval a share group may set.";
    Int "group.share.min.delivery.count.limit" = "2", Between(2.0, 5.0), Medium, ReadOnly, Served,
        "Smallest delivery count limit a share group may set.";
    Int "group.share.min.heartbeat.interval.ms" = "5000", AtLeast(1.0), Medium, ReadOnly, Served,
        "Shortest heartbeat interval a share group may set.";
    Int "group.share.min.partition.max.record.locks" = "100", Between(100.0, 2000.0), Medium, ReadOnly, Served,
        "Smallest limit of records in flight a share group may set.";
    Int "group.share.min.record.lock.duration.ms" = "15000", Between(1000.0, 30000.0), Medium, ReadOnly, Served,
        "Shortest lock duration a share group may set.";
    Int "group.share.min.session.timeout.ms" = "45000", AtLeast(1.0), Medium, ReadOnly, Served,
        "Shortest session timeout a share group may set.";
    Int "group.share.partition.max.record.locks" = "2000", Between(100.0, 10000.0), Medium, ReadOnly, Served,
        "Most records in flight for one partition of a share group.";
    String internal "group.share.persister.class.name" =
        "org.apache.kafka.server.share.persister.DefaultStatePersister", Any, Medium, ReadOnly,
        Served,
        "Where the state of share partitions is stored. Empty, or Kafka's NoOpStatePersister: nowhere, so it is lost with a partition's leader. Any other class: by the share coordinator.";
    Int "group.share.record.lock.duration.ms" = "30000", Between(1000.0, 3600000.0), Medium, ReadOnly, Served,
        "How long a consumer holds the records it was given before others may get them.";
    Int "group.share.session.timeout.ms" = "45000", AtLeast(1.0), Medium, ReadOnly, Served,
        "A member that is silent for this long leaves its share group.";
    Long internal "group.streams.acceptable.recovery.lag" = "10000", AtLeast(0.0), Medium, ReadOnly,
        Served,
        "A task moves to a member whose state of it is no more offsets behind than this.";
    Int "group.streams.assignment.interval.ms" = "1000", AtLeast(0.0), Medium, ClusterWide,
        Served,
        "Shortest time between two assignments of a streams group.";
    Boolean internal "group.streams.assignor.offload.enable" = "true", Any, Medium, ClusterWide, Served,
        "Whether a group of 1,000 members and partitions or more is assigned beside the coordinator's own work.";
    List "group.streams.assignors" = "sticky", SOME_LIST, Medium, ReadOnly, Refused("plug-in classes"),
        "Assignors of streams groups; the first is used where a group names none.";
    Int "group.streams.heartbeat.interval.ms" = "5000", AtLeast(1.0), Medium, ReadOnly,
        Served,
        "Time between heartbeats that members are told.";
    Int "group.streams.initial.rebalance.delay.ms" = "3000", AtLeast(0.0), Medium, ReadOnly,
        Served,
        "How long the first rebalance of an empty streams group waits for more members.";
    Int "group.streams.max.assignment.interval.ms" = "15000", AtLeast(0.0), Medium, ReadOnly,
        Served,
        "Largest assignment interval a streams group may set.";
    Int "group.streams.max.heartbeat.interval.ms" = "15000", AtLeast(1.0), Medium, ReadOnly,
        Served,
        "Longest heartbeat interval a streams group may set.";
    Int "group.streams.max.session.timeout.ms" = "60000", AtLeast(1.0), Medium, ReadOnly,
        Served,
        "Longest session timeout a streams group may set.";
    Int "group.streams.max.size" = "2147483647", AtLeast(1.0), Medium, ReadOnly, Served,
        "Most members of one streams group.";
    Int "group.streams.max.standby.replicas" = "2", AtLeast(0.0), Medium, ReadOnly, Served,
        "Most standby copies a streams group may set.";
    Int internal "group.streams.max.warmup.replicas" = "20", AtLeast(0.0), Medium, ReadOnly, Served,
        "Most warm-up copies a streams group may set.";
    Int "group.streams.min.assignment.interval.ms" = "0", AtLeast(0.0), Medium, ReadOnly,
        Served,
        "Smallest assignment interval a streams group may set.";
    Int "group.streams.min.heartbeat.interval.ms" = "5000", AtLeast(1.0), Medium, ReadOnly,
        Served,
        "Shortest heartbeat interval a streams group may set.";
    Int "group.streams.min.session.timeout.ms" = "45000", AtLeast(1.0), Medium, ReadOnly,
        Served,
        "Shortest session timeout a streams group may set.";
    Int internal "group.streams.min.task.offset.interval.ms" = "15000", AtLeast(1.0), Medium, ReadOnly, Served,
        "Shortest time between two reports of tasks' offsets a streams group may set.";
    Int "group.streams.num.standby.replicas" = "0", AtLeast(0.0), Medium, ReadOnly, Served,
        "Standby copies of each task's state.";
    Int internal "group.streams.num.warmup.replicas" = "2", AtLeast(0.0), Medium, ReadOnly, Served,
        "Copies of tasks' state that may be built at a time before tasks move to them.";
    List "group.streams.rack.aware.assignment.tags" = "", ANY_LIST, Low, ReadOnly, Served,
        "Tags that clients are to have; as in Apache Kafka 4.4, copies of tasks are placed without them yet.";
    Int "group.streams.session.timeout.ms" = "45000", AtLeast(1.0), Medium, ReadOnly, Served,
        "A member that is silent for this long leaves its streams group.";
    Int internal "group.streams.task.offset.interval.ms" = "60000", AtLeast(1.0), Medium, ReadOnly,
        Served,
        "Time between two reports of tasks' offsets that members are told.";
    Class "group.streams.topology.description.plugin.class" = null, Any, Medium, ReadOnly, Refused("plug-in classes"),
        "Java class that stores the descriptions of topologies.";
    Int "share.coordinator.append.linger.ms" = "-1", AtLeast(-1.0), Medium, ReadOnly,
        NoEffect("records that arrive together are written together"),
        "How long share records are gathered before they are written; -1 adapts.";
    Int "share.coordinator.cached.buffer.max.bytes" = "1048588", AtLeast(524288.0), Medium, ClusterWide,
        NoEffect("buffers are not kept for reuse"),
        "Largest buffer that is kept for the next append.";
    Int internal "share.coordinator.cold.partition.snapshot.interval.ms" =
        "300000", AtLeast(1.0), Low, ReadOnly, Served,
        "How often share partitions without traffic write a snapshot.";
    Int "share.coordinator.load.buffer.size" = "5242880", AtLeast(1.0), High, ReadOnly,
        NoEffect("the log is read in fixed-size chunks"),
        "Bytes read at once while state is loaded from __share_group_state.";
    Int "share.coordinator.snapshot.update.records.per.snapshot" =
        "500", Between(0.0, 500.0), Medium, ReadOnly, Served,
        "Changes written between two full snapshots of a share partition's state.";
    Int "share.coordinator.state.topic.compression.codec" = "0", Any, High, ReadOnly,
        NoEffect("share group records are written uncompressed"),
        "Compression of __share_group_state by number.";
    Short "share.coordinator.state.topic.min.isr" = "2", AtLeast(1.0), High, ReadOnly, Served,
        "min.insync.replicas of __share_group_state.";
    Int "share.coordinator.state.topic.num.partitions" = "50", AtLeast(1.0), High, ReadOnly, Served,
        "Partitions of __share_group_state; not to be changed once it exists.";
    Int internal "share.coordinator.state.topic.prune.interval.ms" = "300000", AtLeast(1.0), Low, ReadOnly, Served,
        "How often records of __share_group_state that nobody needs are deleted.";
    Short "share.coordinator.state.topic.replication.factor" = "3", AtLeast(1.0), High, ReadOnly, Served,
        "Replicas of __share_group_state.";
    Int "share.coordinator.state.topic.segment.bytes" = "104857600", AtLeast(1.0), High, ReadOnly, Served,
        "Segment size of __share_group_state.";
    Int "share.coordinator.threads" = "1", AtLeast(1.0), Medium, ReadOnly,
        NoEffect("each coordinator shard runs on the thread that serves it"),
        "Threads of the share coordinator.";
    Int "share.coordinator.write.timeout.ms" = "5000", AtLeast(1.0), High, ReadOnly, Served,
        "How long a write waits for the replicas of __share_group_state.";
    Int "share.fetch.purgatory.purge.interval.requests" = "1000", Any, Medium, ReadOnly,
        NoEffect("completed requests leave no purgatory entries"),
        "Finished share fetches that may pile up before they are cleared.";
}
