//! Process roles, node identity and startup.

keys! {
    ROLES

    Int "background.threads" = "10", AtLeast(1.0), High, ClusterWide,
        NoEffect("background tasks share a small, separately sized pool"),
        "Number of threads for background tasks such as retention.";
    Int "broker.heartbeat.interval.ms" = "2000", Any, Medium, ReadOnly, Served,
        "Interval in ms between a broker's heartbeats to the active controller.";
    Int "broker.id" = "-1", Any, High, ReadOnly, Served,
        "Legacy name of node.id. If both are set, they must be equal.";
    String "broker.rack" = null, Any, Medium, ReadOnly, Served,
        "Rack or zone of this broker. A partition's replicas are spread across racks.";
    Int "broker.session.timeout.ms" = "9000", Any, Medium, ReadOnly, Served,
        "A broker that sends no heartbeat for this many ms is fenced and loses its partition leaderships. Unless this is set, a silent Ottla broker loses them after 2 s (ottla.early.fencing.enable).";
    List "config.providers" = "", ANY_LIST, Low, ClusterWide, Served,
        "Names of providers that resolve ${provider:path:key} in values.";
    Boolean "controlled.shutdown.enable" = "true", Any, Medium, ReadOnly, Served,
        "Whether the broker transfers partition leadership to other brokers before it shuts down.";
    Boolean "delete.topic.enable" = "true", Any, High, ReadOnly, Served,
        "Whether topics can be deleted.";
    List "early.start.listeners" = null, ANY_LIST_OR_NULL, High, ReadOnly,
        NoEffect("clients are served once the ACLs are loaded"),
        "Listeners that accept connections before the authorizer is ready. Defaults to the controller listeners.";
    Int "initial.broker.registration.timeout.ms" = "60000", Any, Medium, ReadOnly, Served,
        "Time in ms that a starting broker tries to register with the controller before it exits.";
    Int "node.id" = required, AtLeast(0.0), High, ReadOnly, Served,
        "Id of this node, unique in the cluster. Formatting writes it to every log directory.";
    Int "num.io.threads" = "8", AtLeast(1.0), High, ClusterWide, Served,
        "Maximum number of threads per log directory for reads that wait for the disk, and again for writes. If not set, Ottla uses one per core, and at least 8.";
    List "process.roles" =
        required, Entries { empty: false, null: false, of: &["broker", "controller"] }, High, ReadOnly,
        Served,
        "Roles of this process: broker, controller, or both.";
    Int "request.timeout.ms" = "30000", Any, High, ReadOnly, Served,
        "Time in ms that a broker waits for another broker's response to a transaction request, and for automatic topic creation.";
    Long internal "server.max.startup.time.ms" = "9223372036854775807", AtLeast(0.0), Medium, ReadOnly,
        NoEffect("a stalled startup logs what it is waiting for instead of failing"),
        "Maximum time in ms that startup may take.";
    Boolean internal "unstable.api.versions.enable" = "false", Any, High, ReadOnly, Served,
        "Whether API versions that are still in development are enabled.";
    Boolean internal "unstable.feature.versions.enable" = "false", Any, High, ReadOnly, Served,
        "Whether feature versions that are still in development are enabled.";
}
