//! Configuration of a topic.

keys! {
    TOPIC

    List "cleanup.policy" =
        "delete", Entries { empty: true, null: false, of: &["compact", "delete"] }, Medium, ClusterWide,
        Served,
        "Cleanup policy for old segments: delete, compact, or both. An empty list retains all data.";
    Int "compression.gzip.level" = "-1", GzipLevel, Medium, ClusterWide, Served,
        "gzip level for batches that the broker compresses.";
    Int "compression.lz4.level" = "9", Between(1.0, 17.0), Medium, ClusterWide, Served,
        "lz4 level for batches that the broker compresses.";
    String "compression.type" =
        "producer", OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]), Medium, ClusterWide,
        Served,
        "Compression codec on disk. producer keeps the producer's codec; other values make the broker recompress.";
    Int "compression.zstd.level" = "3", Between(-131072.0, 22.0), Medium, ClusterWide, Served,
        "zstd level for batches that the broker compresses.";
    Long "delete.retention.ms" = "86400000", AtLeast(0.0), Medium, ClusterWide, Served,
        "Time in ms that tombstones remain readable in a compacted topic.";
    Boolean "errors.deadletterqueue.group.enable" = "false", Any, Medium, ClusterWide, Served,
        "Whether share groups may use this topic as their dead-letter queue.";
    Long "file.delete.delay.ms" = "60000", AtLeast(0.0), Medium, ClusterWide, Served,
        "Delay in ms before a deleted segment's files are removed, so that reads in progress can finish.";
    Long "flush.messages" = "9223372036854775807", AtLeast(1.0), Medium, ClusterWide, Served,
        "Number of records appended to a partition before it is flushed (fsync); 1 flushes before every produce response.";
    Long "flush.ms" = "9223372036854775807", AtLeast(0.0), Medium, ClusterWide, Served,
        "Maximum time in ms that records stay unflushed.";
    List "follower.replication.throttled.replicas" = "", ThrottledReplicas, Medium, ClusterWide,
        Served,
        "Replicas that are throttled as followers: partition:broker pairs, or * for all.";
    Int "index.interval.bytes" = "4096", AtLeast(0.0), Medium, ClusterWide, Served,
        "Bytes of records between two offset index entries.";
    Int internal "internal.segment.bytes" = null, Any, Medium, ClusterWide, Served,
        "Segment size in bytes, bypassing the usual minimum. For tests.";
    List "leader.replication.throttled.replicas" = "", ThrottledReplicas, Medium, ClusterWide,
        Served,
        "Replicas that are throttled as leaders: partition:broker pairs, or * for all.";
    Long "local.retention.bytes" = "-2", AtLeast(-2.0), Medium, ClusterWide, Served,
        "Bytes per partition retained locally with tiered storage; -2 uses retention.bytes.";
    Long "local.retention.ms" = "-2", AtLeast(-2.0), Medium, ClusterWide, Served,
        "Time in ms that segments are retained locally with tiered storage; -2 uses retention.ms.";
    Long "max.compaction.lag.ms" = "9223372036854775807", AtLeast(1.0), Medium, ClusterWide,
        Served,
        "Uncompacted records older than this many ms trigger compaction regardless of the dirty ratio.";
    Int "max.decompressed.message.bytes" = "2147483639", Between(1.0, 2147483639.0), Medium, ClusterWide, Served,
        "Maximum decompressed size in bytes of a record in a compressed batch.";
    Int "max.message.bytes" = "1048588", AtLeast(0.0), Medium, ClusterWide, Served,
        "Maximum size in bytes of a record batch, after compression and including its header.";
    Long "message.timestamp.after.max.ms" = "3600000", AtLeast(0.0), Medium, ClusterWide, Served,
        "Records with a timestamp more than this many ms in the future are rejected.";
    Long "message.timestamp.before.max.ms" = "9223372036854775807", AtLeast(0.0), Medium, ClusterWide, Served,
        "Records with a timestamp more than this many ms in the past are rejected.";
    String "message.timestamp.type" =
        "CreateTime", OneOf(&["CreateTime", "LogAppendTime"]), Medium, ClusterWide,
        Served,
        "Source of record timestamps: the producer (CreateTime) or the broker (LogAppendTime).";
    Double "min.cleanable.dirty.ratio" = "0.5", Between(0.0, 1.0), Medium, ClusterWide, Served,
        "Fraction of uncompacted bytes at which a partition becomes eligible for compaction.";
    Long "min.compaction.lag.ms" = "0", AtLeast(0.0), Medium, ClusterWide, Served,
        "Records newer than this many ms are not compacted.";
    Int "min.insync.replicas" = "1", AtLeast(1.0), Medium, ClusterWide, Served,
        "Minimum ISR size for a produce request with acks=all to succeed.";
        Long internal "ottla.iceberg.commit.interval.ms" = null, Between(100.0, 86400000.0), Medium, ClusterWide, Served,
        "Time in ms between the commits of this topic's Iceberg table. The default is the broker's ottla.iceberg.default.commit.interval.ms.";
    String internal "ottla.iceberg.mode" = "none", OneOf(&["none", "auto", "append", "upsert", "debezium"]), Medium, ClusterWide, Served,
        "Whether this topic is written to an Iceberg table. With auto, a compacted topic or one of Debezium's has one row for each key.";
    String internal "ottla.iceberg.partition.by" = null, NonEmpty, Medium, ClusterWide, Served,
        "Partitioning of this topic's Iceberg table, such as day(_kafka_timestamp), region, bucket(16, id), or none.";
String internal "ottla.import" = null, Any, Medium, ClusterWide, Served,
        "State of the restore or mirror that writes this topic, which is read-only while it is set. Ottla maintains it.";
    String internal "ottla.mirror.exclude" = null, Any, Medium, ClusterWide, Served,
        "On a mirror's own topic: pattern of the source topics that are not copied.";
    String internal "ottla.mirror.source" = null, NonEmpty, Medium, ClusterWide, Served,
        "On a mirror's own topic: bootstrap servers of the source cluster.";
    Password internal "ottla.mirror.source.config" = null, Any, Medium, ClusterWide, Served,
        "On a mirror's own topic: client properties for the connections to the source cluster.";
    String internal "ottla.mirror.target" = null, Any, Medium, ClusterWide, Served,
        "On a mirror's own topic: the state that the operator requested. ottla mirror sets it.";
    Long internal "ottla.mirror.throttle" = null, AtLeast(0.0), Medium, ClusterWide, Served,
        "On a mirror's own topic: maximum bytes per second that are read from the source cluster.";
    String internal "ottla.mirror.topics" = null, Any, Medium, ClusterWide, Served,
        "On a mirror's own topic: pattern of the source topics that are copied.";
    String internal "ottla.schema.validation.key" = "none", OneOf(&["none", "id", "payload"]), Medium, ClusterWide, Served,
        "Like ottla.schema.validation.value, for keys and the subject TOPIC-key.";
    String internal "ottla.schema.validation.value" = "none", OneOf(&["none", "id", "payload"]), Medium, ClusterWide, Served,
        "With id, each value must carry a schema ID of the subject TOPIC-value. With payload, it must also match that schema.";
    Boolean "preallocate" = "false", Any, Medium, ClusterWide, NoEffect("files grow as they are written"),
        "Whether new segment files are preallocated to their full size.";
    Long "remote.copy.lag.bytes" = "-1", AtLeast(-1.0), Medium, ClusterWide, Served,
        "Bytes that must follow a rolled segment before it is copied to remote storage; -1 uses local.retention.bytes.";
    Long "remote.copy.lag.ms" = "0", AtLeast(-1.0), Medium, ClusterWide, Served,
        "Age in ms at which a rolled segment is copied to remote storage; -1 uses local.retention.ms.";
    Boolean "remote.log.copy.disable" = "false", Any, Medium, ClusterWide, Served,
        "Whether copying to remote storage is stopped. Existing remote data stays readable.";
    Boolean "remote.log.delete.on.disable" = "false", Any, Medium, ClusterWide, Served,
        "Whether remote data is deleted when tiered storage is disabled for the topic.";
    Boolean "remote.storage.enable" = "false", Any, Medium, ClusterWide, Served,
        "Whether this topic uses tiered storage.";
    Long "retention.bytes" = "-1", Any, Medium, ClusterWide, Served,
        "Partition size in bytes above which the oldest segments are deleted; -1 means no limit.";
    Long "retention.ms" = "604800000", AtLeast(-1.0), Medium, ClusterWide, Served,
        "Segments older than this many ms are deleted; -1 means no limit.";
    Int "segment.bytes" = "1073741824", AtLeast(1048576.0), Medium, ClusterWide, Served,
        "Size in bytes at which the active segment rolls.";
    Int "segment.index.bytes" = "10485760", AtLeast(4.0), Medium, ClusterWide, Served,
        "Maximum size in bytes of an offset or time index. The segment rolls when an index is full.";
    Long "segment.jitter.ms" = "0", AtLeast(0.0), Medium, ClusterWide, Served,
        "Maximum random jitter in ms that shortens segment.ms, so that segments do not all roll together.";
    Long "segment.ms" = "604800000", AtLeast(1.0), Medium, ClusterWide, Served,
        "Age in ms at which the active segment rolls even if it is not full.";
    Boolean "unclean.leader.election.enable" = "false", Any, Medium, ClusterWide, Served,
        "Whether a replica outside the ISR may become leader when no in-sync replica is available. This can lose records.";
}
