//! Listeners, sockets and limits of connections and requests.

keys! {
    NETWORK

    List "advertised.listeners" = null, SOME_LIST_OR_NULL, High, ReadOnly, Served,
        "Addresses that clients and other nodes use to reach this node. Defaults to listeners.";
    Int "connection.failed.authentication.delay.ms" = "100", AtLeast(0.0), Low, ReadOnly, Served,
        "Delay in ms before a connection that failed authentication is closed.";
    Long "connections.max.idle.ms" = "600000", Any, Medium, ReadOnly, Served,
        "Connections that are idle for this many ms are closed.";
    Long "connections.max.reauth.ms" = "0", Any, Medium, ReadOnly, Served,
        "Maximum SASL session lifetime in ms before the client must re-authenticate; 0 means no limit.";
    Int "delete.records.purgatory.purge.interval.requests" = "1", Any, Medium, ReadOnly,
        NoEffect("completed requests leave no purgatory entries"),
        "Number of completed DeleteRecords requests between purges of their purgatory.";
    Int "fetch.max.bytes" = "57671680", AtLeast(1024.0), Medium, ReadOnly, Served,
        "Maximum size in bytes of a fetch response. The first batch is returned even if it is larger.";
    Int "fetch.purgatory.purge.interval.requests" = "1000", Any, Medium, ReadOnly,
        NoEffect("completed requests leave no purgatory entries"),
        "Number of completed fetch requests between purges of their purgatory.";
    String "inter.broker.listener.name" = null, Any, Medium, ReadOnly, Served,
        "Name of the listener for inter-broker traffic.";
    String "listener.security.protocol.map" =
        "SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT", Any, Low, PerBroker,
        Served,
        "Security protocol of each listener, as NAME:PROTOCOL pairs.";
    List "listeners" = "PLAINTEXT://:9092", SOME_LIST, High, PerBroker, Served,
        "Addresses to listen on, as NAME://host:port entries. An empty host binds all interfaces.";
    Int "max.connection.creation.rate" = "2147483647", AtLeast(0.0), Medium, ClusterWide, Served,
        "Maximum new connections per second. Can also be set per listener.";
    Int "max.connections" = "2147483647", AtLeast(0.0), Medium, ClusterWide, Served,
        "Maximum open connections to this broker. Can also be set per listener.";
    Int "max.connections.per.ip" = "2147483647", AtLeast(0.0), Medium, ClusterWide, Served,
        "Maximum connections from one IP address. Controller connections are counted separately, against the value in the properties file.";
    String "max.connections.per.ip.overrides" = "", Any, Medium, ClusterWide, Served,
        "Overrides of max.connections.per.ip for specific addresses or host names, as host:count pairs.";
    Int "max.incremental.fetch.session.cache.slots" = "1000", AtLeast(0.0), Medium, ReadOnly, Served,
        "Maximum number of incremental fetch sessions that this broker caches.";
    Int "max.request.partition.size.limit" = "2000", AtLeast(1.0), Medium, ReadOnly, Served,
        "Maximum partitions in one DescribeTopicPartitions response.";
    Int "num.network.threads" = "3", AtLeast(1.0), High, ClusterWide, Served,
        "Number of threads that read requests, handle them and write responses. They serve all broker listeners. If not set, Ottla uses one per core.";
    String internal "ottla.ops.anonymous" = "local", OneOf(&["all", "local"]), Low, ReadOnly, Served,
        "Not in Kafka. The hosts that may use the console and the API if the node requires no authentication: all, or local (loopback only). Probes and /metrics are not restricted.";
    Boolean internal "ottla.ops.cleartext.credentials.enable" = "false", Any, Low, ReadOnly, Served,
        "Not in Kafka. Whether the operations port accepts passwords and tokens from other hosts without TLS.";
    Int "producer.purgatory.purge.interval.requests" = "1000", Any, Medium, ReadOnly,
        NoEffect("completed requests leave no purgatory entries"),
        "Number of completed produce requests between purges of their purgatory.";
    Long "queued.max.request.bytes" = "-1", Any, Medium, ReadOnly, Served,
        "Memory in bytes for requests that are still arriving. When it is used up, connections with large requests are not read. -1 means a quarter of the memory limit.";
    Int "queued.max.requests" = "500", AtLeast(1.0), High, ReadOnly,
        NoEffect("requests are handled on the thread that reads them, so there is no request queue"),
        "Maximum number of requests queued for a handler thread.";
    String "security.inter.broker.protocol" =
        "PLAINTEXT", OneOf(&["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"]), Medium, ReadOnly,
        Served,
        "Security protocol for inter-broker traffic if inter.broker.listener.name is not set.";
    Long "socket.connection.setup.timeout.max.ms" = "30000", Any, Medium, ReadOnly, Served,
        "Upper limit in ms for the timeout of connecting to another node.";
    Long "socket.connection.setup.timeout.ms" = "10000", Any, Medium, ReadOnly, Served,
        "Initial timeout in ms for connecting to another node. It doubles after each failure.";
    Int "socket.listen.backlog.size" = "50", AtLeast(1.0), Medium, ReadOnly, Served,
        "Length of the TCP accept queue, capped by net.core.somaxconn. If not set, Ottla uses 4096 so that connecting clients do not wait for a retransmission.";
    Int "socket.receive.buffer.bytes" = "102400", Any, High, ReadOnly, Served,
        "SO_RCVBUF in bytes for accepted sockets. If it is -1 or not set, the operating system tunes the buffer.";
    Int "socket.request.max.bytes" = "104857600", AtLeast(1.0), High, ReadOnly, Served,
        "Maximum request size in bytes. A connection that sends a larger request is closed.";
    Int "socket.send.buffer.bytes" = "102400", Any, High, ReadOnly, Served,
        "SO_SNDBUF in bytes for accepted sockets. If it is -1 or not set, the operating system tunes the buffer.";
}
