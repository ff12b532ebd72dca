//! Consumer groups and the offsets topic.

keys! {
    GROUPS

    Int "group.consumer.assignment.interval.ms" = "1000", AtLeast(0.0), Medium, ClusterWide, Served,
        "Minimum time in ms between two assignment computations for a consumer group.";
    Boolean internal "group.consumer.assignor.offload.enable" = "true", Any, Medium, ClusterWide, Served,
        "Whether assignments for large groups (1,000 or more members and partitions) are computed in the background.";
    List "group.consumer.assignors" = "uniform,range", SOME_LIST, Medium, ReadOnly, Served,
        "Server-side assignors for consumer groups; the first is the default.";
    Int "group.consumer.heartbeat.interval.ms" = "5000", AtLeast(1.0), Medium, ReadOnly, Served,
        "Default heartbeat interval in ms that the coordinator returns to members.";
    Int "group.consumer.max.assignment.interval.ms" = "15000", AtLeast(0.0), Medium, ReadOnly, Served,
        "Upper limit for the group config consumer.assignment.interval.ms.";
    Int "group.consumer.max.heartbeat.interval.ms" = "15000", AtLeast(1.0), Medium, ReadOnly, Served,
        "Upper limit for the group config consumer.heartbeat.interval.ms.";
    Int "group.consumer.max.session.timeout.ms" = "60000", AtLeast(1.0), Medium, ReadOnly, Served,
        "Upper limit for the group config consumer.session.timeout.ms.";
    Int "group.consumer.max.size" = "2147483647", AtLeast(1.0), Medium, ReadOnly, Served,
        "Maximum members in a group that uses the consumer protocol.";
    String "group.consumer.migration.policy" =
        "bidirectional", OneOfAnyCase(&["DISABLED", "DOWNGRADE", "UPGRADE", "BIDIRECTIONAL"]), Medium, ReadOnly, Served,
        "Allowed directions of online migration between the classic and consumer group protocols.";
    Int "group.consumer.min.assignment.interval.ms" = "0", AtLeast(0.0), Medium, ReadOnly, Served,
        "Lower limit for the group config consumer.assignment.interval.ms.";
    Int "group.consumer.min.heartbeat.interval.ms" = "5000", AtLeast(1.0), Medium, ReadOnly, Served,
        "Lower limit for the group config consumer.heartbeat.interval.ms.";
    Int "group.consumer.min.session.timeout.ms" = "45000", AtLeast(1.0), Medium, ReadOnly, Served,
        "Lower limit for the group config consumer.session.timeout.ms.";
    Int internal "group.consumer.regex.refresh.interval.ms" = "600000", AtLeast(10000.0), Medium, ReadOnly, Served,
        "Interval in ms at which regex subscriptions are matched against the topic list again.";
    Int "group.consumer.session.timeout.ms" = "45000", AtLeast(1.0), Medium, ReadOnly, Served,
        "A member that sends no heartbeat for this many ms is removed from its consumer group.";
    Int "group.coordinator.append.linger.ms" = "-1", AtLeast(-1.0), Medium, ReadOnly,
        NoEffect("records that arrive together are written together"),
        "Time in ms that the group coordinator batches records before writing them; -1 is adaptive.";
    Int "group.coordinator.background.threads" = "2", AtLeast(1.0), High, ReadOnly,
        NoEffect("large assignments are computed one at a time"),
        "Number of threads for the group coordinator's long-running computations.";
    Int "group.coordinator.cached.buffer.max.bytes" = "1048588", AtLeast(524288.0), Medium, ClusterWide,
        NoEffect("buffers are not kept for reuse"),
        "Maximum size in bytes of an append buffer that the coordinator keeps for reuse.";
    List "group.coordinator.rebalance.protocols" =
        "classic,consumer,streams", Entries { empty: false, null: false, of: &["consumer", "classic", "share", "streams"] }, Medium, ReadOnly, Served,
        "Enabled group protocols. Kafka 5.0 will replace this key with feature versions.";
    Int "group.coordinator.threads" = "4", AtLeast(1.0), High, ReadOnly,
        NoEffect("each coordinator shard runs on the thread that serves it"),
        "Number of group coordinator threads.";
    Int "group.initial.rebalance.delay.ms" = "3000", Any, Medium, ReadOnly, Served,
        "Time in ms that the first rebalance of an empty classic group waits for more members.";
    Int "group.max.session.timeout.ms" = "1800000", Any, Medium, ReadOnly, Served,
        "Maximum session timeout in ms that a classic group member may request.";
    Int "group.max.size" = "2147483647", AtLeast(1.0), Medium, ReadOnly, Served,
        "Maximum members in a classic group.";
    Int "group.min.session.timeout.ms" = "6000", Any, Medium, ReadOnly, Served,
        "Minimum session timeout in ms that a classic group member may request.";
    Int "offset.metadata.max.bytes" = "4096", Any, High, ReadOnly, Served,
        "Maximum size in bytes of the metadata string in an offset commit.";
    Int "offsets.commit.timeout.ms" = "5000", AtLeast(1.0), High, ReadOnly, Served,
        "Time in ms that an offset commit waits for replication in __consumer_offsets.";
    Int "offsets.load.buffer.size" = "5242880", AtLeast(1.0), High, ReadOnly,
        NoEffect("the log is read in fixed-size chunks"),
        "Read buffer size in bytes for loading groups from __consumer_offsets.";
    Long "offsets.retention.check.interval.ms" = "600000", AtLeast(1.0), High, ReadOnly, Served,
        "Interval in ms between checks for expired committed offsets.";
    Int "offsets.retention.minutes" = "10080", AtLeast(1.0), High, ReadOnly, Served,
        "Minutes for which the committed offsets of an empty group are retained.";
    Int "offsets.topic.compression.codec" = "0", Any, High, ReadOnly,
        NoEffect("group records are written uncompressed"),
        "Compression codec id for __consumer_offsets: 0 none, 1 gzip, 2 snappy, 3 lz4, 4 zstd.";
    Int "offsets.topic.num.partitions" = "50", AtLeast(1.0), High, ReadOnly, Served,
        "Partition count of __consumer_offsets. Do not change it after the topic is created.";
    Short "offsets.topic.replication.factor" = "3", AtLeast(1.0), High, ReadOnly, Served,
        "Replication factor of __consumer_offsets. The topic is not created until that many brokers are available.";
    Int "offsets.topic.segment.bytes" = "104857600", AtLeast(1.0), High, ReadOnly, Served,
        "Segment size in bytes of __consumer_offsets. Smaller segments speed up compaction and loading.";
    Boolean internal "ottla.early.expulsion.enable" = "false", Any, Low, ReadOnly, Served,
        "Not in Kafka. Removes a group member that closed its connection, and is not seen on another, after 40% of its session timeout (at least two heartbeat intervals). Static members keep the full timeout. Unsafe: a live member that cannot reach its coordinator keeps processing partitions that another member already owns.";
    Boolean internal "ottla.early.heartbeat.enable" = "true", Any, Low, ReadOnly, Served,
        "Not in Kafka. Speeds up rebalances of consumer, share and streams groups by shortening the heartbeat interval. For six intervals after an assignment it is 1/10 for members that wait for partitions and 1/5 for the others. It is 1/500 for three heartbeats after a consumer receives partitions, and 1/100 once for the member that triggers a large group's assignment.";
}
