//! Share groups, streams groups and the share coordinator.

keys! {
    SHARE

    Boolean "errors.deadletterqueue.auto.create.topics.enable" = "false", Any, Medium, ClusterWide, Served,
        "Whether a share group's dead-letter topic is created automatically when needed.";
    String "errors.deadletterqueue.topic.name.prefix" = "dlq.", Any, Medium, ClusterWide, Served,
        "Required name prefix for dead-letter topics. An empty value allows any name.";
    Int "group.share.assignment.interval.ms" = "1000", AtLeast(0.0), Medium, ClusterWide, Served,
        "Minimum time in ms between two assignment computations for a share group.";
    Boolean internal "group.share.assignor.offload.enable" = "true", Any, Medium, ClusterWide, Served,
        "Whether assignments for large groups (1,000 or more members and partitions) are computed in the background.";
    List "group.share.assignors" = "simple", SOME_LIST, Medium, ReadOnly,
        NoEffect("simple is the only assignor"),
        "Assignor for share groups. The list must have exactly one entry.";
    Int "group.share.delivery.count.limit" = "5", Between(2.0, 10.0), Medium, ReadOnly, Served,
        "Maximum delivery attempts for a record before it is archived.";
    String internal "group.share.dlq.manager.class.name" =
        "org.apache.kafka.server.share.dlq.DefaultShareGroupDLQManager", Any, Medium, ReadOnly,
        NoEffect("the partition leader writes to the dead-letter queue"),
        "Java class that writes records to dead-letter topics.";
    Int "group.share.heartbeat.interval.ms" = "5000", AtLeast(1.0), Medium, ReadOnly, Served,
        "Default heartbeat interval in ms that the coordinator returns to members.";
    Int internal "group.share.initialize.retry.interval.ms" = "30000", AtLeast(1.0), Low, ReadOnly, Served,
        "Time in ms before the initialization of a share partition's state is retried.";
    Int "group.share.max.assignment.interval.ms" = "15000", AtLeast(0.0), Medium, ReadOnly, Served,
        "Upper limit for the group config share.assignment.interval.ms.";
    Int "group.share.max.delivery.count.limit" = "10", Between(5.0, 25.0), Medium, ReadOnly, Served,
        "Upper limit for the group config share.delivery.count.limit.";
    Int "group.share.max.heartbeat.interval.ms" = "15000", AtLeast(1.0), Medium, ReadOnly, Served,
        "Upper limit for the group config share.heartbeat.interval.ms.";
    Int "group.share.max.partition.max.record.locks" = "4000", Between(2000.0, 10000.0), Medium, ReadOnly, Served,
        "Upper limit for the group config share.partition.max.record.locks.";
    Int "group.share.max.record.lock.duration.ms" = "60000", Between(30000.0, 3600000.0), Medium, ReadOnly, Served,
        "Upper limit for the group config share.record.lock.duration.ms.";
    Int "group.share.max.session.timeout.ms" = "60000", AtLeast(1.0), Medium, ReadOnly, Served,
        "Upper limit for the group config share.session.timeout.ms.";
    Int "group.share.max.share.sessions" = "2000", AtLeast(1.0), Medium, ReadOnly, Served,
        "Maximum number of share sessions on this broker.";
    Int "group.share.max.size" = "200", Between(1.0, 1000.0), Medium, ReadOnly, Served,
        "Maximum members in a share group.";
    Int "group.share.min.assignment.interval.ms" = "0", AtLeast(0.0), Medium, ReadOnly, Served,
        "Lower limit for the group config share.assignment.interval.ms.";
    Int "group.share.min.delivery.count.limit" = "2", Between(2.0, 5.0), Medium, ReadOnly, Served,
        "Lower limit for the group config share.delivery.count.limit.";
    Int "group.share.min.heartbeat.interval.ms" = "5000", AtLeast(1.0), Medium, ReadOnly, Served,
        "Lower limit for the group config share.heartbeat.interval.ms.";
    Int "group.share.min.partition.max.record.locks" = "100", Between(100.0, 2000.0), Medium, ReadOnly, Served,
        "Lower limit for the group config share.partition.max.record.locks.";
    Int "group.share.min.record.lock.duration.ms" = "15000", Between(1000.0, 30000.0), Medium, ReadOnly, Served,
        "Lower limit for the group config share.record.lock.duration.ms.";
    Int "group.share.min.session.timeout.ms" = "45000", AtLeast(1.0), Medium, ReadOnly, Served,
        "Lower limit for the group config share.session.timeout.ms.";
    Int "group.share.partition.max.record.locks" = "2000", Between(100.0, 10000.0), Medium, ReadOnly, Served,
        "Default maximum of in-flight records per share partition.";
    String internal "group.share.persister.class.name" =
        "org.apache.kafka.server.share.persister.DefaultStatePersister", Any, Medium, ReadOnly,
        Served,
        "Persister for share partition state. If empty or Kafka's NoOpStatePersister, the state is not stored and is lost with the partition's leader. Any other class selects the share coordinator.";
    Int "group.share.record.lock.duration.ms" = "30000", Between(1000.0, 3600000.0), Medium, ReadOnly, Served,
        "Time in ms that a consumer keeps the lock on acquired records before they can be redelivered.";
    Int "group.share.session.timeout.ms" = "45000", AtLeast(1.0), Medium, ReadOnly, Served,
        "A member that sends no heartbeat for this many ms is removed from its share group.";
    Long internal "group.streams.acceptable.recovery.lag" = "10000", AtLeast(0.0), Medium, ReadOnly,
        Served,
        "Maximum lag in offsets at which a member's copy of a task's state counts as caught up, so that the task can move there.";
    Int "group.streams.assignment.interval.ms" = "1000", AtLeast(0.0), Medium, ClusterWide,
        Served,
        "Minimum time in ms between two assignment computations for a streams group.";
    Boolean internal "group.streams.assignor.offload.enable" = "true", Any, Medium, ClusterWide, Served,
        "Whether assignments for large groups (1,000 or more members and partitions) are computed in the background.";
    List "group.streams.assignors" = "sticky", SOME_LIST, Medium, ReadOnly, Refused("plug-in classes"),
        "Task assignors for streams groups; the first is the default.";
    Int "group.streams.heartbeat.interval.ms" = "5000", AtLeast(1.0), Medium, ReadOnly,
        Served,
        "Default heartbeat interval in ms that the coordinator returns to members.";
    Int "group.streams.initial.rebalance.delay.ms" = "3000", AtLeast(0.0), Medium, ReadOnly,
        Served,
        "Time in ms that the first rebalance of an empty streams group waits for more members.";
    Int "group.streams.max.assignment.interval.ms" = "15000", AtLeast(0.0), Medium, ReadOnly,
        Served,
        "Upper limit for the group config streams.assignment.interval.ms.";
    Int "group.streams.max.heartbeat.interval.ms" = "15000", AtLeast(1.0), Medium, ReadOnly,
        Served,
        "Upper limit for the group config streams.heartbeat.interval.ms.";
    Int "group.streams.max.session.timeout.ms" = "60000", AtLeast(1.0), Medium, ReadOnly,
        Served,
        "Upper limit for the group config streams.session.timeout.ms.";
    Int "group.streams.max.size" = "2147483647", AtLeast(1.0), Medium, ReadOnly, Served,
        "Maximum members in a streams group.";
    Int "group.streams.max.standby.replicas" = "2", AtLeast(0.0), Medium, ReadOnly, Served,
        "Upper limit for the group config streams.num.standby.replicas.";
    Int internal "group.streams.max.warmup.replicas" = "20", AtLeast(0.0), Medium, ReadOnly, Served,
        "Upper limit for the group config streams.num.warmup.replicas.";
    Int "group.streams.min.assignment.interval.ms" = "0", AtLeast(0.0), Medium, ReadOnly,
        Served,
        "Lower limit for the group config streams.assignment.interval.ms.";
    Int "group.streams.min.heartbeat.interval.ms" = "5000", AtLeast(1.0), Medium, ReadOnly,
        Served,
        "Lower limit for the group config streams.heartbeat.interval.ms.";
    Int "group.streams.min.session.timeout.ms" = "45000", AtLeast(1.0), Medium, ReadOnly,
        Served,
        "Lower limit for the group config streams.session.timeout.ms.";
    Int internal "group.streams.min.task.offset.interval.ms" = "15000", AtLeast(1.0), Medium, ReadOnly, Served,
        "Lower limit for the group config streams.task.offset.interval.ms.";
    Int "group.streams.num.standby.replicas" = "0", AtLeast(0.0), Medium, ReadOnly, Served,
        "Number of standby replicas of each stateful task.";
    Int internal "group.streams.num.warmup.replicas" = "2", AtLeast(0.0), Medium, ReadOnly, Served,
        "Maximum warm-up replicas that restore state concurrently before their tasks move.";
    List "group.streams.rack.aware.assignment.tags" = "", ANY_LIST, Low, ReadOnly, Served,
        "Client tags for rack-aware assignment. As in Apache Kafka 4.4, task placement does not use them yet.";
    Int "group.streams.session.timeout.ms" = "45000", AtLeast(1.0), Medium, ReadOnly, Served,
        "A member that sends no heartbeat for this many ms is removed from its streams group.";
    Int internal "group.streams.task.offset.interval.ms" = "60000", AtLeast(1.0), Medium, ReadOnly,
        Served,
        "Interval in ms at which members must report their task offsets.";
    Class "group.streams.topology.description.plugin.class" = null, Any, Medium, ReadOnly, Refused("plug-in classes"),
        "Java class that stores topology descriptions.";
    Int "share.coordinator.append.linger.ms" = "-1", AtLeast(-1.0), Medium, ReadOnly,
        NoEffect("records that arrive together are written together"),
        "Time in ms that the share coordinator batches records before writing them; -1 is adaptive.";
    Int "share.coordinator.cached.buffer.max.bytes" = "1048588", AtLeast(524288.0), Medium, ClusterWide,
        NoEffect("buffers are not kept for reuse"),
        "Maximum size in bytes of an append buffer that the coordinator keeps for reuse.";
    Int internal "share.coordinator.cold.partition.snapshot.interval.ms" =
        "300000", AtLeast(1.0), Low, ReadOnly, Served,
        "Interval in ms between state snapshots of idle share partitions.";
    Int "share.coordinator.load.buffer.size" = "5242880", AtLeast(1.0), High, ReadOnly,
        NoEffect("the log is read in fixed-size chunks"),
        "Read buffer size in bytes for loading state from __share_group_state.";
    Int "share.coordinator.snapshot.update.records.per.snapshot" =
        "500", Between(0.0, 500.0), Medium, ReadOnly, Served,
        "Number of update records between two snapshots of a share partition's state.";
    Int "share.coordinator.state.topic.compression.codec" = "0", Any, High, ReadOnly,
        NoEffect("share group records are written uncompressed"),
        "Compression codec id for __share_group_state.";
    Short "share.coordinator.state.topic.min.isr" = "2", AtLeast(1.0), High, ReadOnly, Served,
        "min.insync.replicas of __share_group_state.";
    Int "share.coordinator.state.topic.num.partitions" = "50", AtLeast(1.0), High, ReadOnly, Served,
        "Partition count of __share_group_state. Do not change it after the topic is created.";
    Int internal "share.coordinator.state.topic.prune.interval.ms" = "300000", AtLeast(1.0), Low, ReadOnly, Served,
        "Interval in ms between deletions of obsolete records from __share_group_state.";
    Short "share.coordinator.state.topic.replication.factor" = "3", AtLeast(1.0), High, ReadOnly, Served,
        "Replication factor of __share_group_state.";
    Int "share.coordinator.state.topic.segment.bytes" = "104857600", AtLeast(1.0), High, ReadOnly, Served,
        "Segment size in bytes of __share_group_state.";
    Int "share.coordinator.threads" = "1", AtLeast(1.0), Medium, ReadOnly,
        NoEffect("each coordinator shard runs on the thread that serves it"),
        "Number of share coordinator threads.";
    Int "share.coordinator.write.timeout.ms" = "5000", AtLeast(1.0), High, ReadOnly, Served,
        "Time in ms that a write waits for replication in __share_group_state.";
    Int "share.fetch.purgatory.purge.interval.requests" = "1000", Any, Medium, ReadOnly,
        NoEffect("completed requests leave no purgatory entries"),
        "Number of completed share fetch requests between purges of their purgatory.";
}
