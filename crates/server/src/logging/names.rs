//! The loggers, and the `tracing` targets that belong to each. A logger has Apache Kafka's name if it reports
//! on the same component.

pub(super) const ROOT: &str = "root";
/// The request log, which is too verbose to inherit a level.
pub(super) const REQUESTS: &str = "kafka.request.logger";
/// The logger of all third-party crates.
pub(super) const LIBRARIES: &str = "ottla.libraries";
/// The logger of Ottla's modules that [`LOGGERS`] does not list.
const OTHER: &str = "ottla";

/// Packages that are listed beside the loggers, so that one change covers all loggers in them.
const PACKAGES: [&str; 9] = [
    "kafka",
    "kafka.network",
    "kafka.server",
    "org.apache.kafka",
    "org.apache.kafka.controller",
    "org.apache.kafka.coordinator",
    "org.apache.kafka.raft",
    "org.apache.kafka.storage",
    OTHER,
];

/// Each logger with its targets. A target includes its child modules, unless a longer one is listed.
const LOGGERS: &[(&str, &[&str])] = &[
    (REQUESTS, &[REQUESTS]),
    ("kafka.authorizer.logger", &["kafka.authorizer.logger"]),
    (
        "kafka.cluster.Partition",
        &["ottla_replica", "ottla_broker::partition", "ottla_broker::controller::alter_partition"],
    ),
    ("kafka.network.SocketServer", &["ottla_broker::network", "ottla_broker::event_loop"]),
    ("kafka.server.BrokerServer", &["ottla_broker", "ottla_quota", "ottla_broker::observe::plugins"]),
    (
        "kafka.server.DefaultAutoTopicCreationManager",
        &["ottla_broker::controller::auto_create", "ottla_broker::controller::internal_topics"],
    ),
    ("kafka.server.DynamicBrokerConfig", &["ottla_broker::config::dynamic"]),
    ("kafka.server.KafkaApis", &["ottla_broker::handle", "ottla_broker::dispatch"]),
    ("kafka.server.KafkaConfig", &["ottla_broker::config"]),
    ("kafka.server.KafkaRaftServer", &["ottla", "ottla_broker::node", "ottla_broker::lifecycle"]),
    ("kafka.server.ReplicaAlterLogDirsThread", &["ottla_broker::movers"]),
    ("kafka.server.ReplicaFetcherThread", &["ottla_broker::fetcher", "ottla_replica::follow"]),
    (
        "kafka.server.ReplicaManager",
        &[
            "ottla_broker::partition::replica_manager",
            "ottla_broker::fetch",
            "ottla_broker::handle::produce",
            "ottla_controller::broker_lifecycle::offers",
            "ottla_broker::controller::stalled_disks",
        ],
    ),
    ("kafka.server.logger.RuntimeLoggerManager", &["ottla_broker::handle::configs::loggers"]),
    ("kafka.server.share.SharePartitionManager", &["ottla_broker::share"]),
    ("org.apache.kafka.clients", &["ottla_client"]),
    ("org.apache.kafka.common.network.Selector", &["ottla_broker::request::session"]),
    ("org.apache.kafka.common.security", &["ottla_broker::security", "ottla_broker::config::stores"]),
    ("org.apache.kafka.controller.QuorumController", &["ottla_controller", "ottla_broker::controller"]),
    ("org.apache.kafka.coordinator.common.runtime.CoordinatorRuntime", &["ottla_broker::coordinator"]),
    (
        "org.apache.kafka.coordinator.transaction.RPCProducerIdManager",
        &["ottla_broker::controller::producer_ids"],
    ),
    ("org.apache.kafka.image.publisher.SnapshotGenerator", &["ottla_broker::controller::publisher"]),
    (
        "org.apache.kafka.raft.KafkaRaftClient",
        &[
            "ottla_quorum",
            "ottla_broker::controller::transport",
            "ottla_broker::controller::voters_check",
            "ottla_broker::controller::waiting",
        ],
    ),
    ("org.apache.kafka.server.AssignmentsManager", &["ottla_broker::controller::assignments"]),
    (
        "org.apache.kafka.server.BrokerLifecycleManager",
        &[
            "ottla_broker::controller::broker_lifecycle",
            "ottla_broker::controller::controlled_shutdown",
            "ottla_broker::controller::heartbeats",
            "ottla_broker::controller::machine_name",
            "ottla_controller::broker_lifecycle",
        ],
    ),
    ("org.apache.kafka.server.ClientMetricsManager", &["ottla_metrics::telemetry", "ottla_ops::collector"]),
    (
        "org.apache.kafka.server.NodeToControllerChannelManagerImpl",
        &["ottla_broker::controller::channel", "ottla_broker::controller::forward"],
    ),
    (
        "org.apache.kafka.server.log.remote.storage.RemoteLogManager",
        &["ottla_broker::tier", "ottla_replica::tier", "ottla_remote_storage"],
    ),
    ("org.apache.kafka.storage.internals.log.LogCleaner", &["ottla_broker::log_manager::cleaner"]),
    (
        "org.apache.kafka.storage.internals.log.LogManager",
        &["ottla_broker::log_manager", "ottla_broker::storage"],
    ),
    (
        "org.apache.kafka.storage.internals.log.UnifiedLog",
        &["ottla_broker::partition::open", "ottla_broker::partition::flush", "ottla_replica::flush"],
    ),
    ("ottla.logging", &["ottla::logging"]),
    ("ottla.ops", &["ottla_ops", "ottla::ops", "ottla_broker::observe"]),
    ("ottla.slow.request.logger", &["ottla.slow.request.logger"]),
    ("state.change.logger", &["ottla_broker::metadata_publisher"]),
];

/// Returns the logger of a `tracing` target.
pub(super) fn logger_of(target: &str) -> &'static str {
    let listed = LOGGERS.iter().flat_map(|(logger, modules)| modules.iter().map(move |it| (*logger, *it)));
    let matching = listed.filter(|(_, module)| is_within(target, module, "::"));
    match matching.max_by_key(|(_, module)| module.len()) {
        Some((logger, _)) => logger,
        None if target.starts_with("ottla") => OTHER,
        None => LIBRARIES,
    }
}

/// Returns the names that DescribeConfigs always lists, each with its main target if it has one.
pub(super) fn listed() -> impl Iterator<Item = (&'static str, Option<&'static str>)> {
    let loggers = LOGGERS.iter().map(|(logger, modules)| (*logger, modules.first().copied()));
    loggers.chain(PACKAGES.into_iter().chain([ROOT, LIBRARIES]).map(|name| (name, None)))
}

/// Returns whether `name` is a logger or a package that contains one.
pub(super) fn exists(name: &str) -> bool {
    listed().any(|(logger, _)| is_within(logger, name, "."))
}

/// Returns the packages that contain a logger, from the innermost one to `root`.
pub(super) fn parents(logger: &str) -> impl Iterator<Item = &str> {
    logger.rmatch_indices('.').map(|(at, _)| &logger[..at]).chain([ROOT])
}

fn is_within(name: &str, parent: &str, separator: &str) -> bool {
    name.strip_prefix(parent).is_some_and(|rest| rest.is_empty() || rest.starts_with(separator))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn the_longest_module_path_selects_the_logger() {
        assert_eq!(logger_of("ottla_broker::fetcher::replica_fetcher"), "kafka.server.ReplicaFetcherThread");
        assert_eq!(logger_of("ottla_broker::fetch::session"), "kafka.server.ReplicaManager");
        assert_eq!(logger_of("ottla_quota::addresses"), "kafka.server.BrokerServer");
        assert_eq!(logger_of("ottla::start"), "kafka.server.KafkaRaftServer");
        assert_eq!(logger_of("ottla_tools"), OTHER);
        assert_eq!(logger_of("h2::codec"), LIBRARIES);
        assert!(exists("org.apache") && exists(ROOT) && !exists("kafka.serv") && !exists(""));
    }

    #[test]
    fn every_listed_module_exists() {
        let crates = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
        for module in LOGGERS.iter().flat_map(|(_, modules)| *modules).filter(|it| !it.contains('.')) {
            let (name, inner) = module.split_once("::").unwrap_or((module, ""));
            let name = name.strip_prefix("ottla_").unwrap_or("server").replace('_', "-");
            let exists = [crates.to_owned(), crates.join("internal")].iter().any(|directory| {
                let path = directory.join(&name).join("src").join(inner.replace("::", "/"));
                path.is_dir() || path.with_extension("rs").is_file()
            });
            assert!(exists, "{module} was renamed or removed");
        }
    }
}
