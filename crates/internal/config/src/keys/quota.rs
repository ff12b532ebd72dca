//! Quotas, metrics and telemetry.

keys! {
    QUOTA

    Int "alter.log.dirs.replication.quota.window.num" = "11", AtLeast(1.0), Low, ReadOnly,
        NoEffect("copies are paced evenly, without quota windows"),
        "Number of sample windows for the quota on moves between log directories.";
    Int "alter.log.dirs.replication.quota.window.size.seconds" = "1", AtLeast(1.0), Low, ReadOnly,
        NoEffect("copies are paced evenly, without quota windows"),
        "Length in seconds of a sample window for the quota on moves between log directories.";
    Class "client.quota.callback.class" = null, Any, Low, ReadOnly, Served,
        "Class that determines client quotas. Only Strimzi's StaticQuotaCallback is built in; any other stops the start.";
    Int "controller.quota.window.num" = "11", AtLeast(1.0), Low, ReadOnly, Served,
        "Number of sample windows for the controller mutation quota.";
    Int "controller.quota.window.size.seconds" = "1", AtLeast(1.0), Low, ReadOnly, Served,
        "Length in seconds of a sample window for the controller mutation quota.";
    Int "kafka.metrics.polling.interval.secs" = "10", AtLeast(1.0), Low, ReadOnly,
        NoEffect("Ottla has no JMX"),
        "Polling interval in seconds for Yammer metrics reporters.";
    List "kafka.metrics.reporters" = "", ANY_LIST, Low, ReadOnly, NoEffect("Ottla has no JMX"),
        "Java classes that report Yammer metrics.";
    List "metric.reporters" = "org.apache.kafka.common.metrics.JmxReporter", ANY_LIST, Low, ClusterWide,
        Served,
        "Classes that report metrics. Only Cruise Control's reporter is built in; the others have no effect.";
    Int "metrics.num.samples" = "2", AtLeast(1.0), Low, ReadOnly,
        NoEffect("metrics are counters and histograms, not sampled windows"),
        "Number of sample windows for rate and average metrics.";
    String "metrics.recording.level" = "INFO", Any, Low, ReadOnly, NoEffect("every metric is recorded"),
        "Level of detail at which metrics are recorded.";
    Long "metrics.sample.window.ms" = "30000", AtLeast(1.0), Low, ReadOnly,
        NoEffect("metrics are counters and histograms, not sampled windows"),
        "Length in ms of a sample window for rate and average metrics.";
    Boolean internal "ottla.audit.enable" = "true", Any, Medium, ReadOnly, Served,
        "Not in Kafka. Record the administrative changes, failed authentications and denied requests that this node receives in the topic __ottla_audit.";
    Boolean internal "ottla.http.cleartext.credentials.enable" = "false", Any, Low, ReadOnly, Served,
        "Not in Kafka. Whether the HTTP API accepts passwords and tokens without TLS on an address other than loopback.";
    Int internal "ottla.http.consumer.idle.ms" = "300000", AtLeast(1000.0), Low, ReadOnly, Served,
        "Not in Kafka. Time in ms after which an unused consumer instance of the HTTP API is deleted.";
    List internal "ottla.http.cors.origins" = "", ANY_LIST, Low, ReadOnly, Served,
        "Not in Kafka. The origins of the web pages that may use the HTTP API, such as https://app.example.com, or * for all.";
    String internal "ottla.http.listener" = null, NonEmpty, Medium, ReadOnly, Served,
        "Not in Kafka. host:port on which this broker serves the HTTP API. It is disabled if this is unset or off. Set it on every broker or on none.";
    Int internal "ottla.http.max.body.bytes" = "16777216", Between(1024.0, 67108864.0), Low, ReadOnly, Served,
        "Not in Kafka. Maximum size of a request's body in the HTTP API, before and after decompression.";
    Int internal "ottla.http.max.connections" = "4096", AtLeast(1.0), Low, ReadOnly, Served,
        "Not in Kafka. Maximum number of connections to this broker's HTTP API.";
    Int internal "ottla.http.max.consumers" = "1024", AtLeast(0.0), Low, ReadOnly, Served,
        "Not in Kafka. Maximum number of the HTTP API's consumer instances, queues, streams and reads on this broker.";
    Int internal "ottla.http.max.consumers.per.principal" = "256", AtLeast(0.0), Low, ReadOnly, Served,
        "Not in Kafka. Like ottla.http.max.consumers, for each principal.";
    Int internal "ottla.http.max.idempotency.keys" = "4000000", AtLeast(0.0), Low, ReadOnly, Served,
        "Not in Kafka. Maximum number of idempotency keys that the cluster remembers. One principal may have half of them. Use the same value on every broker.";
    String internal "ottla.http.security.listener.name" = null, NonEmpty, Low, ReadOnly, Served,
        "Not in Kafka. The listener whose certificates, users and token issuer the HTTP API uses. Required if the broker has an authorizer or a listener with TLS or SASL.";
    String internal "ottla.http.url" = null, NonEmpty, Low, ReadOnly, Served,
        "Not in Kafka. The URL at which clients reach the HTTP API, for the links in its responses. By default they follow the Host header.";
    String internal "ottla.metrics.names" = "strimzi", OneOf(&["strimzi", "confluent", "strimzi-reporter"]), Low, ReadOnly, Served,
        "Not in Kafka. The spelling of Kafka's metric names in /metrics: that of Strimzi's JMX exporter rules, of Confluent's, or of the Strimzi Metrics Reporter.";
    List internal "ottla.ops.hosts" = "", ANY_LIST, Low, ReadOnly, Served,
        "Not in Kafka. Further host names that the operations port accepts in the Host header, such as those of a Kubernetes Service or an Ingress.";
    String internal "ottla.ops.listener" = null, NonEmpty, Low, ReadOnly, Served,
        "Not in Kafka. host:port for the node's console, JSON API, /metrics, /livez and /readyz; off disables it. Defaults to 127.0.0.1 and port 8780 plus the last two digits of node.id, or the next free port up to 8879.";
    List internal "ottla.ops.open" = "health", Entries { empty: true, null: false, of: &["health", "metrics"] }, Low, ReadOnly, Served,
        "Not in Kafka. Data that the operations port serves without authentication when clients must authenticate: health (why the node is not ready) and metrics (this node's own metrics).";
    Boolean internal "ottla.ops.read.only" = "false", Any, Low, ReadOnly, Served,
        "Not in Kafka. Whether the console and its API reject every change.";
    String internal "ottla.ops.schema.registry.url" = null, NonEmpty, Low, ReadOnly, Served,
        "Not in Kafka. The address of a schema registry with Confluent's API. The console and the HTTP API use it to read and produce Avro, Protobuf and JSON Schema records.";
    Password internal "ottla.ops.schema.registry.user.info" = null, Any, Low, ReadOnly, Served,
        "Not in Kafka. user:password for the schema registry, if it requires basic authentication.";
    String internal "ottla.schema.registry.checkpoint" = null, Any, Low, ClusterWide, Served,
        "Not in Kafka. Written by the schema registry: its topic, that topic's ID, and an offset that its log has reached. Delete it only to give up the schemas, whose IDs may then be given to others.";
    Boolean internal "ottla.schema.registry.cleartext.credentials.enable" = "false", Any, Low, ReadOnly, Served,
        "Not in Kafka. Whether the schema registry accepts passwords and tokens without TLS on an address other than loopback.";
    String internal "ottla.schema.registry.compatibility.level" = "BACKWARD",
        OneOf(&["NONE", "BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE"]), Low, ReadOnly, Served,
        "Not in Kafka. The schema registry's compatibility level until one is set through its API. Use the same value on every broker.";
    String internal "ottla.schema.registry.group.id" = "schema-registry", NonEmpty, Low, ReadOnly, Served,
        "Not in Kafka. The group in which other schema registries elect their writer. Writes are rejected while it has such a member.";
    String internal "ottla.schema.registry.listener" = null, NonEmpty, Low, ReadOnly, Served,
        "Not in Kafka. host:port on which this broker serves the schema registry. It is disabled if this is unset or off.";
    Int internal "ottla.schema.registry.max.connections" = "4096", AtLeast(1.0), Low, ReadOnly, Served,
        "Not in Kafka. Maximum number of connections to this broker's schema registry.";
    String internal "ottla.schema.registry.security.listener.name" = null, NonEmpty, Low, ReadOnly, Served,
        "Not in Kafka. The listener whose certificates, users and token issuer the schema registry uses. Required if the broker has an authorizer or a listener with TLS or SASL.";
    Long internal "ottla.schema.registry.start.offset" = "0", AtLeast(0.0), Low, ReadOnly, Served,
        "Not in Kafka. The highest log start offset of its topic that the schema registry accepts. The IDs in deleted records may be given to other schemas. Use the same value on every broker.";
    String internal "ottla.schema.registry.topic" = "_schemas", NonEmpty, Low, ReadOnly, Served,
        "Not in Kafka. The compacted topic that stores the schema registry's state. Use the same value on every broker.";
    Long internal "ottla.slow.request.ms" = "5000", AtLeast(0.0), Low, ClusterWide, Served,
        "Not in Kafka. Requests that take longer than this many ms, not counting the time that a fetch or a group join waits on purpose, are logged with the time of each phase. 0 disables the log.";
    String internal "ottla.telemetry.collector" = null, NonEmpty, Low, ReadOnly, Served,
        "Not in Kafka. host:port of an OpenTelemetry collector (OTLP over gRPC, without TLS) that receives the metrics pushed by clients.";
    Int "quota.window.num" = "11", AtLeast(1.0), Low, ReadOnly, Served,
        "Number of sample windows for client quotas.";
    Int "quota.window.size.seconds" = "1", AtLeast(1.0), Low, ReadOnly, Served,
        "Length in seconds of a sample window for client quotas.";
    Int "replication.quota.window.num" = "11", AtLeast(1.0), Low, ReadOnly, Served,
        "Number of sample windows for replication quotas.";
    Int "replication.quota.window.size.seconds" = "1", AtLeast(1.0), Low, ReadOnly, Served,
        "Length in seconds of a sample window for replication quotas.";
    Int "telemetry.max.bytes" = "1048576", AtLeast(1.0), Low, ReadOnly, Served,
        "Maximum size in bytes of a client's metrics push, both compressed and decompressed.";
}
