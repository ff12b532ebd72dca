//! Configuration of a group.

keys! {
    GROUP

    Int "consumer.assignment.interval.ms" = "1000", AtLeast(0.0), Medium, ClusterWide, Served,
        "Shortest time between two assignments of the group.";
    Boolean internal "consumer.assignor.offload.enable" = "true", Any, Medium, ClusterWide, Served,
        "Whether a group of 1,000 members and partitions or more is assigned beside the coordinator's own work.";
    Int "consumer.heartbeat.interval.ms" = "5000", AtLeast(1.0), Medium, ClusterWide, Served,
        "Time between heartbeats that the members are told.";
    Int "consumer.session.timeout.ms" = "45000", AtLeast(1.0), Medium, ClusterWide, Served,
        "A member that is silent for this long leaves the group.";
    Boolean "errors.deadletterqueue.copy.record.enable" = "false", Any, Medium, ClusterWide, Served,
        "Whether the records of the dead-letter queue have key and value of those that were given up.";
    String "errors.deadletterqueue.topic.name" = "", Any, Medium, ClusterWide, Served,
        "Topic that gets what the members of a share group give up; empty for none. From share.version 2 on.";
    Int "share.assignment.interval.ms" = "1000", AtLeast(0.0), Medium, ClusterWide, Served,
        "Shortest time between two assignments of the group.";
    Boolean internal "share.assignor.offload.enable" = "true", Any, Medium, ClusterWide, Served,
        "Whether a group of 1,000 members and partitions or more is assigned beside the coordinator's own work.";
    String "share.auto.offset.reset" = "latest", ShareOffsetReset, Medium, ClusterWide, Served,
        "Where a partition without a start offset begins: earliest, latest or by_duration:PnDTnHnMn.nS.";
    Int "share.delivery.count.limit" = "5", AtLeast(2.0), Medium, ClusterWide, Served,
        "Times a record is handed out before it is given up.";
    Int "share.heartbeat.interval.ms" = "5000", AtLeast(1.0), Medium, ClusterWide, Served,
        "Time between heartbeats that the members are told.";
    String "share.isolation.level" =
        "read_uncommitted", OneOf(&["read_committed", "read_uncommitted"]), Medium, ClusterWide, Served,
        "Whether records of transactions that were aborted are delivered.";
    Int "share.partition.max.record.locks" = "2000", AtLeast(100.0), Medium, ClusterWide, Served,
        "Most records in flight for one partition.";
    Int "share.record.lock.duration.ms" = "30000", AtLeast(1000.0), Medium, ClusterWide, Served,
        "How long a consumer holds the records it was given before others may get them.";
    Boolean "share.renew.acknowledge.enable" = "true", Any, Medium, ClusterWide, Served,
        "Whether a consumer may renew its hold on a record.";
    Int "share.session.timeout.ms" = "45000", AtLeast(1.0), Medium, ClusterWide, Served,
        "A member that is silent for this long leaves the group.";
    Long internal "streams.acceptable.recovery.lag" = "10000", AtLeast(0.0), Medium, ClusterWide,
        Served,
        "A task moves to a member whose state of it is no more offsets behind than this.";
    Int "streams.assignment.interval.ms" = "1000", AtLeast(0.0), Medium, ClusterWide, Served,
        "Shortest time between two assignments of the group.";
    String "streams.assignor.name" = null, Any, Medium, ClusterWide, NoEffect("sticky is the only one"),
        "The assignor of the group.";
    Boolean internal "streams.assignor.offload.enable" = "true", Any, Medium, ClusterWide, Served,
        "Whether a group of 1,000 members and partitions or more is assigned beside the coordinator's own work.";
    Int "streams.heartbeat.interval.ms" = "5000", AtLeast(1.0), Medium, ClusterWide, Served,
        "Time between heartbeats that the members are told.";
    Int "streams.initial.rebalance.delay.ms" = "3000", AtLeast(0.0), Medium, ClusterWide,
        Served,
        "How long the first rebalance of the empty group waits for more members.";
    Int "streams.num.standby.replicas" = "0", AtLeast(0.0), Medium, ClusterWide, Served,
        "Standby copies of each task's state.";
    Int internal "streams.num.warmup.replicas" = "2", AtLeast(0.0), Medium, ClusterWide, Served,
        "Copies of tasks' state that may be built at a time before tasks move to them.";
    List "streams.rack.aware.assignment.tags" = "", ANY_LIST, Low, ClusterWide, Served,
        "Tags that clients are to have; as in Apache Kafka 4.4, copies of tasks are placed without them yet.";
    Int "streams.session.timeout.ms" = "45000", AtLeast(1.0), Medium, ClusterWide, Served,
        "A member that is silent for this long leaves the group.";
    Int internal "streams.task.offset.interval.ms" = "60000", AtLeast(1.0), Medium, ClusterWide,
        Served,
        "Time between two reports of tasks' offsets that members are told.";
}
