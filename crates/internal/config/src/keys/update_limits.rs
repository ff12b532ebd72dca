//! Keys that Kafka updates at run time and Ottla does not, or not fully.

/// Supported keys whose dynamic updates a running broker does not apply, or applies only in part: the name, the update
/// mode to document, and the explanation. [`Key::update`](crate::Key::update) holds Kafka's mode, which AlterConfigs and DescribeConfigs follow.
pub const UPDATE_LIMITS: &[(&str, &str, &str)] = &[
    (
        "config.providers",
        "restart",
        "a dynamic update is accepted but ignored, because providers are declared only in the \
         properties file",
    ),
    (
        "listeners",
        "per-broker, partly",
        "a listener can be added, moved and removed again, but one in the properties file cannot be \
         moved or removed",
    ),
    ("metric.reporters", "restart", "a dynamic update applies at the broker's next start"),
    (
        "num.recovery.threads.per.data.dir",
        "cluster-wide, partly",
        "a dynamic update applies to logs that are opened or closed later, but recovery at startup \
         may use the value in the properties file",
    ),
    (
        "producer.id.expiration.ms",
        "cluster-wide, partly",
        "a dynamic update applies only to logs that are opened later, so also edit the properties \
         file and restart",
    ),
    (
        "sasl.jaas.config",
        "per-broker, partly",
        "a dynamic update applies to new incoming connections, but the node's own credentials for \
         connecting to other nodes come from the properties file",
    ),
    ("sasl.kerberos.min.time.before.relogin", "restart", IGNORED),
    ("sasl.kerberos.service.name", "restart", IGNORED),
    ("sasl.kerberos.ticket.renew.jitter", "restart", IGNORED),
    ("sasl.kerberos.ticket.renew.window.factor", "restart", IGNORED),
    ("sasl.mechanism.inter.broker.protocol", "restart", IGNORED),
];

const IGNORED: &str = "a dynamic update is accepted but ignored, so edit the properties file";
