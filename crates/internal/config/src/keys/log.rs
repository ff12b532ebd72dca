//! Log storage: topic defaults and log directories.

keys! {
    LOG

    Class "alter.config.policy.class.name" = null, Any, Low, ReadOnly, Refused("plug-in classes"),
        "Java policy class that can reject configuration changes.";
    Boolean "auto.create.topics.enable" = "true", Any, High, ReadOnly, Served,
        "Whether a Metadata request for an unknown topic creates the topic.";
    Int "compression.gzip.level" = "-1", GzipLevel, Medium, ClusterWide, Served,
        "Default gzip level for batches that the broker compresses.";
    Int "compression.lz4.level" = "9", Between(1.0, 17.0), Medium, ClusterWide, Served,
        "Default lz4 level for batches that the broker compresses.";
    String "compression.type" =
        "producer", OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]), High, ClusterWide,
        Served,
        "Default compression codec for topics. producer keeps the producer's codec; other values make the broker recompress.";
    Int "compression.zstd.level" = "3", Between(-131072.0, 22.0), Medium, ClusterWide, Served,
        "Default zstd level for batches that the broker compresses.";
    List "cordoned.log.dirs" = "", ANY_LIST_OR_NULL, Medium, PerBroker, Served,
        "Log directories that receive no new partitions; * means all.";
    Class "create.topic.policy.class.name" = null, Any, Low, ReadOnly, Refused("plug-in classes"),
        "Java policy class that can reject topic creation.";
    Long "log.cleaner.backoff.ms" = "15000", AtLeast(0.0), Medium, ClusterWide, Served,
        "Time in ms that a log cleaner thread sleeps when no log needs compaction.";
    Long "log.cleaner.dedupe.buffer.size" = "134217728", Any, Medium, ClusterWide, Served,
        "Memory in bytes for the log cleaner's offset maps, shared by all its threads.";
    Long "log.cleaner.delete.retention.ms" = "86400000", AtLeast(0.0), Medium, ClusterWide,
        Served,
        "Time in ms that tombstones remain readable in a compacted topic.";
    Boolean "log.cleaner.enable" = "true", Any, Medium, ReadOnly, Served,
        "Whether the log cleaner runs. Without it, no topic is compacted.";
    Double "log.cleaner.io.buffer.load.factor" = "0.9", Any, Medium, ClusterWide, Served,
        "Maximum fill ratio of a log cleaner offset map.";
    Int "log.cleaner.io.buffer.size" = "524288", AtLeast(0.0), Medium, ClusterWide, Served,
        "Memory in bytes for the log cleaner's read and write buffers, shared by all its threads.";
    Double "log.cleaner.io.max.bytes.per.second" = "1.7976931348623157E308", Any, Medium, ClusterWide,
        Served,
        "Limit on the log cleaner's combined reads and writes, in bytes per second.";
    Long "log.cleaner.max.compaction.lag.ms" = "9223372036854775807", AtLeast(1.0), Medium, ClusterWide,
        Served,
        "Uncompacted records older than this many ms trigger compaction regardless of the dirty ratio.";
    Double "log.cleaner.min.cleanable.ratio" = "0.5", Between(0.0, 1.0), Medium, ClusterWide,
        Served,
        "Default fraction of uncompacted bytes at which a log becomes eligible for compaction.";
    Long "log.cleaner.min.compaction.lag.ms" = "0", AtLeast(0.0), Medium, ClusterWide, Served,
        "Records newer than this many ms are not compacted.";
    Int "log.cleaner.threads" = "1", AtLeast(0.0), Medium, ClusterWide, Served,
        "Number of log cleaner (compaction) threads.";
    List "log.cleanup.policy" =
        "delete", Entries { empty: true, null: false, of: &["compact", "delete"] }, Medium, ClusterWide,
        Served,
        "Cleanup policy for old segments: delete, compact, or both. An empty list retains all data.";
    List "log.dir" = "/tmp/kafka-logs", SOME_LIST, High, ReadOnly, Served,
        "Log directories to use if log.dirs is not set.";
    Long "log.dir.failure.timeout.ms" = "30000", AtLeast(1.0), Low, ReadOnly, Served,
        "The broker shuts down if it cannot report a failed log directory to the controller within this many ms.";
    List "log.dirs" = null, SOME_LIST_OR_NULL, High, ReadOnly, Served,
        "Comma-separated log directories. Each partition is stored in one of them.";
    Long "log.flush.interval.messages" = "9223372036854775807", AtLeast(1.0), High, ClusterWide, Served,
        "Number of records appended to a partition before it is flushed (fsync).";
    Long "log.flush.interval.ms" = null, Any, High, ClusterWide, Served,
        "Maximum time in ms that records stay unflushed. Defaults to log.flush.scheduler.interval.ms.";
    Int "log.flush.offset.checkpoint.interval.ms" = "60000", AtLeast(0.0), High, ReadOnly, Served,
        "Interval in ms between checkpoints of each log's recovery point (its flushed offset).";
    Long "log.flush.scheduler.interval.ms" = "9223372036854775807", Any, High, ReadOnly, Served,
        "Interval in ms between checks for partitions that are due for a flush.";
    Int "log.flush.start.offset.checkpoint.interval.ms" = "60000", AtLeast(0.0), High, ReadOnly, Served,
        "Interval in ms between checkpoints of each log's start offset.";
    Int "log.index.interval.bytes" = "4096", AtLeast(0.0), Medium, ClusterWide, Served,
        "Bytes of records between two offset index entries.";
    Int "log.index.size.max.bytes" = "10485760", AtLeast(4.0), Medium, ClusterWide, Served,
        "Maximum size in bytes of an offset or time index. The segment rolls when an index is full.";
    Long internal "log.initial.task.delay.ms" = "30000", AtLeast(0.0), Low, ReadOnly,
        NoEffect("background tasks first run one interval after startup"),
        "Delay in ms after startup before the retention and flush tasks begin.";
    Long "log.message.timestamp.after.max.ms" = "3600000", AtLeast(0.0), Medium, ClusterWide, Served,
        "Records with a timestamp more than this many ms in the future are rejected.";
    Long "log.message.timestamp.before.max.ms" = "9223372036854775807", AtLeast(0.0), Medium, ClusterWide,
        Served,
        "Records with a timestamp more than this many ms in the past are rejected.";
    String "log.message.timestamp.type" =
        "CreateTime", OneOf(&["CreateTime", "LogAppendTime"]), Medium, ClusterWide,
        Served,
        "Default source of record timestamps: the producer (CreateTime) or the broker (LogAppendTime).";
    Boolean "log.preallocate" = "false", Any, Medium, ClusterWide,
        NoEffect("files grow as they are written"),
        "Whether new segment files are preallocated to their full size.";
    Long "log.retention.bytes" = "-1", Any, High, ClusterWide, Served,
        "Partition size in bytes above which the oldest segments are deleted; -1 means no limit.";
    Long "log.retention.check.interval.ms" = "300000", AtLeast(1.0), Medium, ReadOnly, Served,
        "Interval in ms between checks for segments that exceed their retention.";
    Int "log.retention.hours" = "168", Any, High, ReadOnly, Served,
        "Retention time in hours. log.retention.ms and log.retention.minutes take precedence.";
    Int "log.retention.minutes" = null, Any, High, ReadOnly, Served,
        "Retention time in minutes. Overrides log.retention.hours; log.retention.ms takes precedence.";
    Long "log.retention.ms" = null, Any, High, ClusterWide, Served,
        "Segments older than this many ms are deleted; -1 means no limit. Defaults to log.retention.minutes.";
    Int "log.roll.hours" = "168", AtLeast(1.0), High, ReadOnly, Served,
        "Age in hours at which the active segment rolls. log.roll.ms takes precedence.";
    Int "log.roll.jitter.hours" = "0", AtLeast(0.0), High, ReadOnly, Served,
        "Maximum random jitter in hours that shortens the roll time. log.roll.jitter.ms takes precedence.";
    Long "log.roll.jitter.ms" = null, Any, High, ClusterWide, Served,
        "Maximum random jitter in ms that shortens log.roll.ms, so that segments do not all roll together.";
    Long "log.roll.ms" = null, Any, High, ClusterWide, Served,
        "Age in ms at which the active segment rolls even if it is not full. Defaults to log.roll.hours.";
    Int "log.segment.bytes" = "1073741824", AtLeast(1048576.0), High, ClusterWide, Served,
        "Size in bytes at which the active segment rolls.";
    Long "log.segment.delete.delay.ms" = "60000", AtLeast(0.0), High, ClusterWide, Served,
        "Delay in ms before a deleted segment's files are removed, so that reads in progress can finish.";
    Int "max.decompressed.message.bytes" = "2147483639", Between(1.0, 2147483639.0), Medium, ClusterWide, Served,
        "Maximum decompressed size in bytes of a record in a compressed batch.";
    Int "message.max.bytes" = "1048588", AtLeast(0.0), High, ClusterWide, Served,
        "Maximum size in bytes of a record batch, after compression and including its header.";
    Int "min.insync.replicas" = "1", AtLeast(1.0), High, ClusterWide, Served,
        "Minimum ISR size for a produce request with acks=all to succeed.";
    Int "num.partitions" = "1", AtLeast(1.0), Medium, ReadOnly, Served,
        "Default partition count for new topics, including auto-created ones.";
    Int "num.recovery.threads.per.data.dir" = "2", AtLeast(1.0), High, ClusterWide, Served,
        "Number of logs per directory that are recovered in parallel after an unclean shutdown.";
    Int "num.replica.alter.log.dirs.threads" = null, Any, High, ReadOnly, Served,
        "Number of threads that move replicas between log directories. Defaults to one per directory.";
    Long internal "ottla.disk.hold.bytes" = "-1", AtLeast(-1.0), Low, ClusterWide, Served,
        "Not in Kafka. Below this many free bytes, followers on the disk stop fetching until space is freed. -1 means 1% of the disk, at most 256 MiB.";
    Long internal "ottla.disk.low.bytes" = "-1", AtLeast(-1.0), Low, ClusterWide, Served,
        "Not in Kafka. Below this many free bytes, the node warns, applies retention immediately and prefers other disks for new replicas. -1 means 10% of the disk, at most 10 GiB.";
    Long internal "ottla.disk.refuse.bytes" = "-1", AtLeast(-1.0), Low, ClusterWide, Served,
        "Not in Kafka. Below this many free bytes, produce requests fail with a retriable error until space is freed. -1 means 3% of the disk, at most 1 GiB; 0 disables the check.";
    Long internal "ottla.disk.reserve.bytes" = "-1", AtLeast(-1.0), Low, ClusterWide, Served,
        "Not in Kafka. Size in bytes of a reserve file, created when a disk runs low and removed when it is full, so that topics can still be deleted. -1 means 0.5% of the disk, at most 64 MiB; 0 disables it.";
    Long internal "ottla.disk.stall.ms" = "5000", AtLeast(1.0), Low, ClusterWide, Served,
        "Not in Kafka. A log directory is reported as stalled, and its leaderships move, when a read or write has taken this many ms, or an fsync six times as long.";
    Boolean internal "ottla.disk.sync" = "true", Any, Low, ReadOnly, Served,
        "Not in Kafka. false disables fsync, for tests. Acknowledged data then survives a process crash, but not a power loss.";
    String internal "ottla.policy.exempt.pattern" = null, NonEmpty, Low, ReadOnly, Served,
        "Not in Kafka. Topics whose whole name matches this regular expression are exempt from the topic policies, as the internal topics are.";
    String internal "ottla.policy.name.forbidden.pattern" = null, NonEmpty, Low, ReadOnly, Served,
        "Not in Kafka. The controller rejects a new topic whose whole name matches this regular expression.";
    String internal "ottla.policy.name.pattern" = null, NonEmpty, Low, ReadOnly, Served,
        "Not in Kafka. The controller rejects a new topic unless its whole name matches this regular expression. ottla.policy.config.SETTING.min, .max and .allowed restrict the settings of topics.";
    Int internal "ottla.policy.partitions.max" = null, AtLeast(1.0), Low, ReadOnly, Served,
        "Not in Kafka. The most partitions that a topic may be given.";
    Int internal "ottla.policy.partitions.min" = null, AtLeast(1.0), Low, ReadOnly, Served,
        "Not in Kafka. The fewest partitions that a topic may be given.";
    Int internal "ottla.policy.replication.factor.max" = null, AtLeast(1.0), Low, ReadOnly, Served,
        "Not in Kafka. The highest replication factor that a new topic or a reassignment may set.";
    Int internal "ottla.policy.replication.factor.min" = null, AtLeast(1.0), Low, ReadOnly, Served,
        "Not in Kafka. The lowest replication factor that a new topic or a reassignment may set.";
    Long internal "ottla.scrub.interval.ms" = "604800000", AtLeast(-1.0), Low, ClusterWide, Served,
        "Not in Kafka. Each broker reads and checks all its segments once in this time, so that damage is repaired while the other replicas are whole. -1 or 0 turns that off.";
    Long internal "ottla.scrub.max.bytes.per.second" = "33554432", AtLeast(1024.0), Low, ClusterWide, Served,
        "Not in Kafka. The highest rate of that check in each log directory. It is usually lower: enough to finish in half of the interval.";
    Long internal "ottla.topics.max.bytes" = "-1", AtLeast(-1.0), Medium, ClusterWide, Served,
        "Not in Kafka. Limit in bytes on the total size of a node's topics. Above it, the oldest segments across all topics with time or size retention are deleted. -1 means no limit.";
    Int internal "producer.id.expiration.check.interval.ms" = "600000", AtLeast(1.0), Low, ReadOnly, Served,
        "Interval in ms between checks for expired producer ids.";
    Int "producer.id.expiration.ms" = "86400000", AtLeast(1.0), Low, ClusterWide, Served,
        "A producer id expires after this many ms without a write.";
}
