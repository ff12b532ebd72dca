//! Tiered storage.

keys! {
    REMOTE

    Long "log.local.retention.bytes" = "-2", AtLeast(-2.0), Medium, ClusterWide, Served,
        "Bytes per partition retained locally with tiered storage; -2 uses log.retention.bytes.";
    Long "log.local.retention.ms" = "-2", AtLeast(-2.0), Medium, ClusterWide, Served,
        "Time in ms that segments are retained locally with tiered storage; -2 uses log.retention.ms.";
    Long "log.remote.copy.lag.bytes" = "-1", AtLeast(-1.0), Medium, ClusterWide, Served,
        "Bytes that must follow a rolled segment before it is copied to remote storage; -1 uses log.local.retention.bytes.";
    Long "log.remote.copy.lag.ms" = "0", AtLeast(-1.0), Medium, ClusterWide, Served,
        "Age in ms at which a rolled segment is copied to remote storage; -1 uses log.local.retention.ms.";
    Long internal "ottla.tiered.cache.bytes" = "268435456", AtLeast(1_048_576.0), Medium, ReadOnly, Served,
        "Not in Kafka. Memory in bytes for records and indexes read from remote storage.";
    String internal "ottla.tiered.url" = null, NonEmpty, Medium, ReadOnly, Served,
        "Not in Kafka. Turns tiered storage on and names the store: s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or file:///DIRECTORY. Set it on controllers too.";
    Int "remote.fetch.max.wait.ms" = "500", AtLeast(1.0), Medium, ClusterWide, Served,
        "Maximum time in ms that a fetch waits for remote storage.";
    Long "remote.list.offsets.request.timeout.ms" = "30000", AtLeast(1.0), Medium, ClusterWide, Served,
        "Maximum time in ms that ListOffsets waits for remote storage.";
    Long "remote.log.index.file.cache.total.size.bytes" = "1073741824", AtLeast(1.0), Low, ClusterWide,
        NoEffect("remote indexes are cached in memory, within ottla.tiered.cache.bytes"),
        "Disk space in bytes for caching indexes fetched from remote storage.";
    Long internal "remote.log.index.file.cache.ttl.ms" = "900000", AtLeast(-1.0), Low, ReadOnly,
        NoEffect("remote indexes are cached in memory, within ottla.tiered.cache.bytes"),
        "Time in ms that an unused remote index stays cached.";
    Int "remote.log.manager.copier.thread.pool.size" = "10", AtLeast(1.0), Medium, ClusterWide, Served,
        "Maximum number of concurrent segment uploads.";
    Long "remote.log.manager.copy.max.bytes.per.second" =
        "9223372036854775807", AtLeast(1.0), Medium, ClusterWide, Served,
        "Quota for copying to remote storage, in bytes per second.";
    Int "remote.log.manager.copy.quota.window.num" = "11", AtLeast(1.0), Medium, ReadOnly,
        NoEffect("remote quotas do not use sample windows"),
        "Number of sample windows for the remote copy quota.";
    Int "remote.log.manager.copy.quota.window.size.seconds" = "1", AtLeast(1.0), Medium, ReadOnly,
        NoEffect("remote quotas do not use sample windows"),
        "Length in seconds of a sample window for the remote copy quota.";
    Int "remote.log.manager.expiration.thread.pool.size" = "10", AtLeast(1.0), Medium, ClusterWide, Served,
        "Maximum number of partitions that delete expired remote segments concurrently.";
    Long "remote.log.manager.fetch.max.bytes.per.second" =
        "9223372036854775807", AtLeast(1.0), Medium, ClusterWide, Served,
        "Quota for fetching from remote storage, in bytes per second.";
    Int "remote.log.manager.fetch.quota.window.num" = "11", AtLeast(1.0), Medium, ReadOnly,
        NoEffect("remote quotas do not use sample windows"),
        "Number of sample windows for the remote fetch quota.";
    Int "remote.log.manager.fetch.quota.window.size.seconds" = "1", AtLeast(1.0), Medium, ReadOnly,
        NoEffect("remote quotas do not use sample windows"),
        "Length in seconds of a sample window for the remote fetch quota.";
    Int "remote.log.manager.follower.thread.pool.size" = "2", AtLeast(1.0), Medium, ClusterWide, Served,
        "Maximum number of followers that load their state from remote storage concurrently.";
    Long "remote.log.manager.task.interval.ms" = "30000", AtLeast(1.0), Low, ReadOnly, Served,
        "Interval in ms between checks of each partition for segments to copy or delete.";
    Long internal "remote.log.manager.task.retry.backoff.max.ms" = "30000", AtLeast(1.0), Low, ReadOnly, Served,
        "Maximum backoff in ms before a failed tiered storage task is retried.";
    Long internal "remote.log.manager.task.retry.backoff.ms" = "500", AtLeast(1.0), Low, ReadOnly, Served,
        "Initial backoff in ms before a failed tiered storage task is retried.";
    Double internal "remote.log.manager.task.retry.jitter" = "0.2", Between(0.0, 0.5), Low, ReadOnly,
        NoEffect("the jitter of retries is not configurable"),
        "Random jitter, as a fraction, applied to the retry backoff of tiered storage tasks.";
    Int "remote.log.manager.thread.pool.size" = "2", AtLeast(1.0), Medium, ReadOnly,
        NoEffect("the keys for the individual pools replace it"),
        "Number of tiered storage threads. Superseded by the keys for the individual pools.";
    Int "remote.log.metadata.custom.metadata.max.bytes" = "128", AtLeast(0.0), Low, ReadOnly, Served,
        "Maximum bytes of custom metadata that the remote storage manager may attach to a segment.";
    String "remote.log.metadata.manager.class.name" =
        "org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager", NonEmpty, Medium, ReadOnly, Served,
        "Java class that stores the metadata of remote segments.";
    String "remote.log.metadata.manager.class.path" = null, Any, Medium, ReadOnly,
        NoEffect("tiered storage is built in"),
        "Class path of the remote metadata manager.";
    String "remote.log.metadata.manager.impl.prefix" = "rlmm.config.", NonEmpty, Medium, ReadOnly, Served,
        "Prefix of the keys passed to the remote metadata manager.";
    String "remote.log.metadata.manager.listener.name" = null, NonEmpty, Medium, ReadOnly,
        NoEffect("remote log metadata uses the inter-broker listener"),
        "Listener that the remote metadata manager uses to connect to brokers.";
    Int "remote.log.reader.max.pending.tasks" = "100", AtLeast(1.0), Medium, ReadOnly,
        NoEffect("remote reads are asynchronous, and ottla.tiered.cache.bytes bounds their memory"),
        "Maximum number of remote reads queued for a thread.";
    Int "remote.log.reader.threads" = "10", AtLeast(1.0), Medium, ClusterWide,
        NoEffect("remote reads are asynchronous, and ottla.tiered.cache.bytes bounds their memory"),
        "Number of threads that read remote segments for consumers.";
    String "remote.log.storage.manager.class.name" = null, NonEmpty, Medium, ReadOnly, Served,
        "Java class that stores segments remotely.";
    String "remote.log.storage.manager.class.path" = null, Any, Medium, ReadOnly,
        NoEffect("tiered storage is built in"),
        "Class path of the remote storage manager.";
    String "remote.log.storage.manager.impl.prefix" = "rsm.config.", NonEmpty, Medium, ReadOnly, Served,
        "Prefix of the keys passed to the remote storage manager.";
    Boolean "remote.log.storage.system.enable" = "false", Any, Medium, ReadOnly, Served,
        "Whether tiered storage is enabled on this node. It defaults to true if ottla.tiered.url is set.";
}
