//! Replication and leader election.

keys! {
    REPLICATION

    Boolean "auto.leader.rebalance.enable" = "true", Any, High, ReadOnly, Served,
        "Whether leadership automatically returns to each partition's preferred replica.";
    Int "default.replication.factor" = "1", Any, Medium, ReadOnly, Served,
        "Default replication factor for new topics, including auto-created ones.";
    Boolean "follower.fetch.last.tiered.offset.enable" = "false", Any, Medium, ClusterWide, Served,
        "Whether a new follower skips tiered data and starts replicating from the leader's local log.";
    Long "follower.replication.throttled.rate" = "9223372036854775807", AtLeast(0.0), Medium, ClusterWide,
        Served,
        "Fetch limit in bytes per second for the replicas in follower.replication.throttled.replicas.";
    Long "leader.imbalance.check.interval.seconds" = "300", AtLeast(1.0), High, ReadOnly, Served,
        "Interval in seconds between checks for partitions that are not led by their preferred replica.";
    Long "leader.replication.throttled.rate" = "9223372036854775807", AtLeast(0.0), Medium, ClusterWide,
        Served,
        "Send limit in bytes per second for the replicas in leader.replication.throttled.replicas.";
    Int "num.replica.fetchers" = "1", AtLeast(1.0), High, ClusterWide, Served,
        "Number of replica fetchers per source broker.";
    Boolean internal "ottla.balancer.enable" = "false", Any, Medium, ClusterWide, Served,
        "Not in Kafka. Continuously fills new brokers and rebuilds the replicas of dead ones. The live broker with the lowest id does the work.";
    List internal "ottla.balancer.exclude.topics" = "", ANY_LIST, Low, ClusterWide, Served,
        "Not in Kafka. Topics whose replicas the balancer never moves.";
    Int internal "ottla.balancer.imbalance.percent" = "10", Between(0.0, 100.0), Low, ClusterWide, Served,
        "Not in Kafka. The balancer tolerates brokers whose replica or leader counts differ by this percentage of the average.";
    Long internal "ottla.balancer.interval.ms" = "60000", AtLeast(100.0), Low, ClusterWide, Served,
        "Not in Kafka. Interval in ms between the balancer's checks. It also waits this long after a reassignment that it did not start.";
    Int internal "ottla.balancer.max.moves" = "10", Between(2.0, 50.0), Low, ClusterWide, Served,
        "Not in Kafka. The most partitions that the balancer moves concurrently.";
    Long internal "ottla.balancer.rebuild.delay.ms" = "1800000", AtLeast(-1.0), Low, ClusterWide, Served,
        "Not in Kafka. The balancer rebuilds a broker's replicas on other brokers once it has been fenced for this many ms. -1 means never.";
    String internal "ottla.balancer.state" = null, Any, Low, ClusterWide, Served,
        "Not in Kafka. Written by the balancer: its moves in progress, so that another broker can take over. Do not set it.";
    Long internal "ottla.balancer.throttle.bytes" = "50000000", AtLeast(1.0), Low, ClusterWide, Served,
        "Not in Kafka. Limit in bytes per second on the balancer's copying from and to each broker.";
    Long "replica.alter.log.dirs.io.max.bytes.per.second" =
        "9223372036854775807", AtLeast(0.0), Medium, ClusterWide,
        Served,
        "Limit in bytes per second for moving replicas between log directories.";
    Int "replica.fetch.backoff.ms" = "1000", AtLeast(0.0), Medium, ReadOnly, Served,
        "Backoff in ms before a follower retries a partition whose fetch failed.";
    Int "replica.fetch.max.bytes" = "1048576", AtLeast(0.0), Medium, ReadOnly, Served,
        "Maximum bytes per partition in a follower fetch. The first batch is returned even if it is larger.";
    Int "replica.fetch.min.bytes" = "1", Any, High, ReadOnly, Served,
        "Minimum bytes that a follower fetch waits for.";
    Int "replica.fetch.response.max.bytes" = "10485760", AtLeast(0.0), Medium, ReadOnly, Served,
        "Maximum size in bytes of a follower's fetch response. The first batch is returned even if it is larger.";
    Int "replica.fetch.wait.max.ms" = "500", Any, High, ReadOnly, Served,
        "Maximum time in ms that a follower fetch waits for new records.";
    Long "replica.high.watermark.checkpoint.interval.ms" = "5000", Any, High, ReadOnly, Served,
        "Interval in ms between checkpoints of each partition's high watermark.";
    Long "replica.lag.time.max.ms" = "30000", Any, High, ReadOnly, Served,
        "A follower that has not caught up for this many ms is removed from the ISR.";
    String "replica.selector.class" = null, Any, Medium, ReadOnly, Served,
        "Java class that chooses the replica a consumer reads from.";
    Int "replica.socket.receive.buffer.bytes" = "65536", Any, High, ReadOnly, Served,
        "SO_RCVBUF in bytes for a follower's connection to its leader. If -1 or not set, the operating system tunes it.";
    Int "replica.socket.timeout.ms" = "30000", Any, High, ReadOnly, Served,
        "Socket timeout in ms for a follower's connection to its leader.";
    Boolean "unclean.leader.election.enable" = "false", Any, High, ClusterWide, Served,
        "Whether a replica outside the ISR may become leader when no in-sync replica is available. This can lose records.";
    Long internal "unclean.leader.election.interval.ms" = "300000", AtLeast(1.0), Medium, ReadOnly, Served,
        "Interval in ms between checks for leaderless partitions that allow unclean leader election.";
}
