//! Configuration of a group.

keys! {
    GROUP

    Int "consumer.assignment.interval.ms" = "1000", AtLeast(0.0), Medium, ClusterWide, Served,
        "Minimum time in ms between two assignment computations for the group.";
    Boolean internal "consumer.assignor.offload.enable" = "true", Any, Medium, ClusterWide, Served,
        "Whether assignments for large groups (1,000 or more members and partitions) are computed in the background.";
    Int "consumer.heartbeat.interval.ms" = "5000", AtLeast(1.0), Medium, ClusterWide, Served,
        "Heartbeat interval in ms that the coordinator returns to this group's members.";
    Int "consumer.session.timeout.ms" = "45000", AtLeast(1.0), Medium, ClusterWide, Served,
        "A member that sends no heartbeat for this many ms is removed from the group.";
    Boolean "errors.deadletterqueue.copy.record.enable" = "false", Any, Medium, ClusterWide, Served,
        "Whether dead-letter records include the key and value of the original record.";
    String "errors.deadletterqueue.topic.name" = "", Any, Medium, ClusterWide, Served,
        "Dead-letter topic for records that the share group fails to process; empty for none. Requires share.version 2.";
    Int "share.assignment.interval.ms" = "1000", AtLeast(0.0), Medium, ClusterWide, Served,
        "Minimum time in ms between two assignment computations for the group.";
    Boolean internal "share.assignor.offload.enable" = "true", Any, Medium, ClusterWide, Served,
        "Whether assignments for large groups (1,000 or more members and partitions) are computed in the background.";
    String "share.auto.offset.reset" = "latest", ShareOffsetReset, Medium, ClusterWide, Served,
        "Initial position in a partition with no start offset: earliest, latest or by_duration:PnDTnHnMn.nS.";
    Int "share.delivery.count.limit" = "5", AtLeast(2.0), Medium, ClusterWide, Served,
        "Maximum delivery attempts for a record before it is archived.";
    Int "share.heartbeat.interval.ms" = "5000", AtLeast(1.0), Medium, ClusterWide, Served,
        "Heartbeat interval in ms that the coordinator returns to this group's members.";
    String "share.isolation.level" =
        "read_uncommitted", OneOf(&["read_committed", "read_uncommitted"]), Medium, ClusterWide, Served,
        "read_committed skips the records of aborted transactions; read_uncommitted delivers them.";
    Int "share.partition.max.record.locks" = "2000", AtLeast(100.0), Medium, ClusterWide, Served,
        "Maximum in-flight records per share partition.";
    Int "share.record.lock.duration.ms" = "30000", AtLeast(1000.0), Medium, ClusterWide, Served,
        "Time in ms that a consumer keeps the lock on acquired records before they can be redelivered.";
    Boolean "share.renew.acknowledge.enable" = "true", Any, Medium, ClusterWide, Served,
        "Whether consumers may extend a record's acquisition lock with a RENEW acknowledgement.";
    Int "share.session.timeout.ms" = "45000", AtLeast(1.0), Medium, ClusterWide, Served,
        "A member that sends no heartbeat for this many ms is removed from the group.";
    Long internal "streams.acceptable.recovery.lag" = "10000", AtLeast(0.0), Medium, ClusterWide,
        Served,
        "Maximum lag in offsets at which a member's copy of a task's state counts as caught up, so that the task can move there.";
    Int "streams.assignment.interval.ms" = "1000", AtLeast(0.0), Medium, ClusterWide, Served,
        "Minimum time in ms between two assignment computations for the group.";
    String "streams.assignor.name" = null, Any, Medium, ClusterWide, NoEffect("sticky is the only one"),
        "Name of the task assignor for this group.";
    Boolean internal "streams.assignor.offload.enable" = "true", Any, Medium, ClusterWide, Served,
        "Whether assignments for large groups (1,000 or more members and partitions) are computed in the background.";
    Int "streams.heartbeat.interval.ms" = "5000", AtLeast(1.0), Medium, ClusterWide, Served,
        "Heartbeat interval in ms that the coordinator returns to this group's members.";
    Int "streams.initial.rebalance.delay.ms" = "3000", AtLeast(0.0), Medium, ClusterWide,
        Served,
        "Time in ms that the first rebalance of this group, when empty, waits for more members.";
    Int "streams.num.standby.replicas" = "0", AtLeast(0.0), Medium, ClusterWide, Served,
        "Number of standby replicas of each stateful task.";
    Int internal "streams.num.warmup.replicas" = "2", AtLeast(0.0), Medium, ClusterWide, Served,
        "Maximum warm-up replicas that restore state concurrently before their tasks move.";
    List "streams.rack.aware.assignment.tags" = "", ANY_LIST, Low, ClusterWide, Served,
        "Client tags for rack-aware assignment. As in Apache Kafka 4.4, task placement does not use them yet.";
    Int "streams.session.timeout.ms" = "45000", AtLeast(1.0), Medium, ClusterWide, Served,
        "A member that sends no heartbeat for this many ms is removed from the group.";
    Int internal "streams.task.offset.interval.ms" = "60000", AtLeast(1.0), Medium, ClusterWide,
        Served,
        "Interval in ms at which members must report their task offsets.";
}
