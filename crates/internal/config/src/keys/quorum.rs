//! The KRaft controller quorum and the metadata log.

keys! {
    QUORUM

    List "controller.listener.names" = required, SOME_LIST, High, ReadOnly, Served,
        "Names of the controller listeners. Brokers also need this key to connect to the controllers.";
    Long internal "controller.performance.always.log.threshold.ms" = "2000", AtLeast(0.0), Medium, ReadOnly,
        Later("slow controller event logging"),
        "Controller events that take longer than this many ms are logged immediately.";
    Long internal "controller.performance.sample.period.ms" = "60000", AtLeast(100.0), Medium, ReadOnly,
        Later("slow controller event logging"),
        "Period in ms over which slow controller events are summarized.";
    Int "controller.quorum.append.linger.ms" = "25", AtLeast(0.0), Medium, ReadOnly,
        NoEffect("records are written immediately, and pending writes are flushed together"),
        "Time in ms that the quorum leader batches records before writing and flushing them.";
    Boolean "controller.quorum.auto.join.enable" = "false", Any, Low, ReadOnly, Served,
        "Whether a controller automatically adds itself to the quorum's voters.";
    List "controller.quorum.bootstrap.servers" = "", BootstrapServers, High, ReadOnly, Served,
        "host:port addresses of controllers, used to discover a dynamic quorum.";
    Int "controller.quorum.election.backoff.max.ms" = "1000", AtLeast(0.0), High, ReadOnly, Served,
        "Maximum random backoff in ms after an election without a winner.";
    Int "controller.quorum.election.timeout.ms" = "1000", AtLeast(0.0), High, ReadOnly, Served,
        "A voter that finds no leader for this many ms starts an election.";
    Int "controller.quorum.fetch.max.bytes" = "1048576", AtLeast(1.0), Low, ReadOnly, Served,
        "Maximum bytes per fetch of the metadata log. The first batch is returned even if it is larger.";
    Int "controller.quorum.fetch.snapshot.max.bytes" = "1048576", AtLeast(1.0), Low, ReadOnly, Served,
        "Maximum bytes of a metadata snapshot per FetchSnapshot response.";
    Int "controller.quorum.fetch.timeout.ms" = "2000", AtLeast(0.0), High, ReadOnly, Served,
        "After this many ms without a successful fetch, a follower starts an election and a leader resigns.";
    Int "controller.quorum.request.timeout.ms" = "2000", AtLeast(0.0), Medium, ReadOnly, Served,
        "Timeout in ms for requests to another controller.";
    Int "controller.quorum.retry.backoff.ms" = "20", AtLeast(0.0), Low, ReadOnly, Served,
        "Backoff in ms before a failed request to a controller is retried.";
    List "controller.quorum.voters" = "", Voters, High, ReadOnly, Served,
        "Voters of a static quorum, as id@host:port entries. Leave it empty for a dynamic quorum.";
    Int "controller.socket.timeout.ms" = "30000", Any, Medium, ReadOnly, Served,
        "Time in ms that a broker waits for the controller's response before retrying.";
    Long internal "internal.metadata.delete.delay.millis" = "60000", Any, Low, ReadOnly,
        NoEffect("for Kafka's own tests"),
        "Delay in ms before obsolete metadata log files are removed.";
    Int internal "internal.metadata.log.segment.bytes" = null, Any, Low, ReadOnly, Served,
        "Segment size in bytes of the metadata log, bypassing the usual minimum.";
    Int internal "internal.metadata.max.batch.size.in.bytes" = "8388608", Any, Low, ReadOnly,
        NoEffect("for Kafka's own tests"),
        "Maximum size in bytes of a batch in the metadata log.";
    String "metadata.log.dir" = null, Any, High, ReadOnly, Served,
        "Directory of the metadata log. Defaults to the first entry of log.dirs.";
    Long "metadata.log.max.record.bytes.between.snapshots" = "20971520", AtLeast(1.0), High, ReadOnly, Served,
        "Bytes of new metadata records that trigger a snapshot.";
    Long "metadata.log.max.snapshot.interval.ms" = "3600000", AtLeast(0.0), High, ReadOnly, Served,
        "Maximum time in ms between metadata snapshots while there are changes; 0 disables this trigger.";
    Int "metadata.log.segment.bytes" = "1073741824", AtLeast(8388608.0), High, ReadOnly, Served,
        "Size in bytes at which a metadata log segment rolls.";
    Long "metadata.log.segment.ms" = "604800000", Any, High, ReadOnly, Served,
        "Age in ms at which a metadata log segment rolls.";
    Int "metadata.max.idle.interval.ms" = "500", AtLeast(0.0), Low, ReadOnly, Served,
        "Interval in ms at which an idle active controller appends a no-op record; 0 disables this.";
    Long "metadata.max.retention.bytes" = "104857600", Any, High, ReadOnly, Served,
        "Total bytes of metadata log and snapshots above which the oldest snapshots and the segments they cover are deleted.";
    Long "metadata.max.retention.ms" = "604800000", Any, High, ReadOnly, Served,
        "Metadata snapshots older than this many ms are deleted, with the segments they cover.";
    Boolean internal "ottla.early.election.enable" = "true", Any, Low, ReadOnly, Served,
        "Not in Kafka. A voter starts an election without waiting for the fetch timeout if the leader refuses connections, and without waiting for the election timeout if it starts with no leader.";
    Boolean internal "ottla.early.fencing.enable" = "true", Any, Low, ReadOnly, Served,
        "Not in Kafka. The active controller moves leadership off a broker immediately if the broker closed its connections, including the heartbeat connection, and its listener refuses new ones. This applies only to Ottla brokers that the controller reaches without a proxy or NAT. Unless broker.session.timeout.ms is set, it also does so for a broker that has been silent towards it and the other brokers for 2 s. Clients still see the broker until its session expires. If it restarts before then, it can register as soon as it proves that it has the same log directories. After a controlled shutdown, the old registration is removed instead of waiting for its session to expire.";
    Boolean internal "ottla.voter.change.enable" = "false", Any, Low, ReadOnly, Served,
        "Not in Kafka. Lets a controller that was the only voter start although controller.quorum.voters lists a second one. Set it for one start only. Any other change to that list is rejected.";
    String "sasl.mechanism.controller.protocol" = "GSSAPI", Any, High, ReadOnly, Served,
        "SASL mechanism for connections to controllers, from brokers and from other controllers.";
}
