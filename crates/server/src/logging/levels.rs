//! The level of every logger, and the `tracing` filter that applies it.
//!
//! As in Log4j, a logger without a level inherits that of its closest package, and finally of `root`.

use std::collections::BTreeMap;

use ottla_broker::LogLevel;
use tracing::level_filters::LevelFilter;
use tracing::subscriber::Interest;
use tracing::{Level, Metadata, Subscriber};
use tracing_subscriber::layer::{Context, Layer};

use super::names::{self, LIBRARIES, REQUESTS};

/// The targets whose errors stop the node. `tracing` has no FATAL level, so these stand for it.
const FATAL_TARGETS: [&str; 3] = ["ottla::logging", "ottla::start", "ottla_broker::lifecycle"];

/// Levels by the name of a logger or a package.
pub(super) type NamedLevels = BTreeMap<String, LogLevel>;

/// The levels from all sources. For one name, a later field takes precedence over an earlier one.
#[derive(Debug, Default)]
pub(super) struct Levels {
    environment: NamedLevels,
    /// Levels from `OTTLA_LOG` by the prefix of a target. Each counts as the level of the target's logger.
    modules: NamedLevels,
    file: NamedLevels,
    /// Changes by clients. `None` hides the other sources.
    altered: BTreeMap<String, Option<LogLevel>>,
}

impl Levels {
    pub(super) fn new(environment: NamedLevels, modules: NamedLevels) -> Levels {
        Levels { environment, modules, ..Levels::default() }
    }

    /// Applies a client's changes.
    pub(super) fn alter(&mut self, changes: &BTreeMap<String, Option<LogLevel>>) {
        self.altered.extend(changes.clone());
    }

    /// Replaces the levels from the Log4j file. As in Log4j, this discards the changes by clients.
    pub(super) fn reconfigure(&mut self, file: NamedLevels) {
        self.file = file;
        self.altered.clear();
    }

    /// Returns the effective level of every logger, and of every package that is listed or has a level.
    pub(super) fn loggers(&self) -> NamedLevels {
        let configured = self.environment.keys().chain(self.file.keys());
        let level = |name: &str, target| (name.to_owned(), self.effective(name, target));
        let listed = names::listed().map(|(name, target)| level(name, target));
        configured.map(|name| level(name, None)).chain(listed).collect()
    }

    fn effective(&self, logger: &str, target: Option<&str>) -> LogLevel {
        let inherited = || {
            let level = names::parents(logger).find_map(|parent| self.own(parent, None));
            let level = level.unwrap_or(LogLevel::Info);
            if logger == REQUESTS { level.min(LogLevel::Warn) } else { level }
        };
        let level = self.own(logger, target).unwrap_or_else(inherited);
        // Below INFO, HTTP libraries print headers and frames, which can contain credentials.
        if logger == LIBRARIES { level.min(LogLevel::Info) } else { level }
    }

    /// Returns the level that is set for exactly this name.
    fn own(&self, name: &str, target: Option<&str>) -> Option<LogLevel> {
        if let Some(altered) = self.altered.get(name) {
            return *altered;
        }
        // Of the prefixes of one text, the last in sort order is the longest.
        let of_module =
            || self.modules.iter().rfind(|(it, _)| target.is_some_and(|t| t.starts_with(it.as_str())));
        let level = self.file.get(name).or_else(|| of_module().map(|(_, level)| level));
        level.or_else(|| self.environment.get(name)).copied()
    }

    /// Returns whether an event of this target and level is logged.
    pub(super) fn allows(&self, target: &str, level: Level) -> bool {
        match self.effective(names::logger_of(target), Some(target)) {
            LogLevel::Fatal if !FATAL_TARGETS.contains(&target) => false,
            effective => level <= filter(effective),
        }
    }
}

fn filter(level: LogLevel) -> LevelFilter {
    match level {
        LogLevel::Off => LevelFilter::OFF,
        LogLevel::Fatal | LogLevel::Error => LevelFilter::ERROR,
        LogLevel::Warn => LevelFilter::WARN,
        LogLevel::Info => LevelFilter::INFO,
        LogLevel::Debug => LevelFilter::DEBUG,
        _ => LevelFilter::TRACE,
    }
}

impl<S: Subscriber> Layer<S> for Levels {
    /// Never returns `sometimes`, so that the callsite caches the decision until the levels change.
    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        if self.allows(metadata.target(), *metadata.level()) { Interest::always() } else { Interest::never() }
    }

    fn enabled(&self, metadata: &Metadata<'_>, _: Context<'_, S>) -> bool {
        self.allows(metadata.target(), *metadata.level())
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        let levels = self.loggers().into_values().chain(self.modules.values().copied());
        levels.max().map(filter)
    }
}

/// Parses a level as Log4j does in its configuration: in any case, and with `ALL` for everything.
pub(super) fn parse(text: &str) -> Result<LogLevel, String> {
    let name = text.trim().to_ascii_uppercase();
    LogLevel::from_name(if name == "ALL" { "TRACE" } else { &name }).ok_or_else(|| {
        format!("'{}' is not a log level; use TRACE, DEBUG, INFO, WARN, ERROR, FATAL or OFF", text.trim())
    })
}

/// Removes the names that are neither a logger nor a package, and returns a warning about them. They are not an
/// error, because a configuration for Apache Kafka may name any Java class.
pub(super) fn remove_unknown(levels: &mut NamedLevels, source: &str) -> Option<String> {
    let unknown: Vec<String> = levels.keys().filter(|name| !names::exists(name)).cloned().collect();
    levels.retain(|name, _| !unknown.contains(name));
    (!unknown.is_empty()).then(|| {
        format!(
            "{source}: ignoring the levels of loggers that Ottla does not have: {}; `kafka-configs --describe \
             --entity-type broker-loggers --entity-name NODE_ID` lists the loggers",
            unknown.join(", ")
        )
    })
}

#[cfg(test)]
mod tests {
    use super::names::ROOT;
    use super::*;

    const NETWORK: &str = "ottla_broker::network::connection";

    fn alter(levels: &mut Levels, name: &str, level: Option<LogLevel>) {
        levels.alter(&[(name.to_owned(), level)].into());
    }

    #[test]
    fn a_logger_inherits_from_its_closest_package() {
        let mut levels = Levels::new([("kafka.network".to_owned(), LogLevel::Error)].into(), [].into());
        alter(&mut levels, ROOT, Some(LogLevel::Debug));
        assert!(levels.allows("ottla_quorum", Level::DEBUG) && !levels.allows(NETWORK, Level::WARN));
        alter(&mut levels, "kafka.network.SocketServer", Some(LogLevel::Warn));
        assert!(levels.allows(NETWORK, Level::WARN) && !levels.allows(NETWORK, Level::INFO));
        alter(&mut levels, "kafka.network.SocketServer", None);
        assert_eq!(levels.loggers()["kafka.network.SocketServer"], LogLevel::Error);
        alter(&mut levels, "kafka.network", None);
        assert_eq!(levels.loggers()["kafka.network.SocketServer"], LogLevel::Debug);
    }

    #[test]
    fn the_request_log_needs_its_own_level_and_libraries_stop_at_info() {
        let mut levels = Levels::new([].into(), [("h2".to_owned(), LogLevel::Trace)].into());
        for name in [ROOT, "kafka", "ottla"] {
            alter(&mut levels, name, Some(LogLevel::Trace));
        }
        assert!(!levels.allows(REQUESTS, Level::DEBUG));
        assert!(levels.allows("h2::hpack", Level::INFO) && !levels.allows("h2::hpack", Level::DEBUG));
        alter(&mut levels, LIBRARIES, Some(LogLevel::Trace));
        alter(&mut levels, REQUESTS, Some(LogLevel::Debug));
        assert!(levels.allows(REQUESTS, Level::DEBUG) && !levels.allows("hyper_util::client", Level::DEBUG));
        alter(&mut levels, REQUESTS, None);
        assert_eq!(levels.loggers()[REQUESTS], LogLevel::Warn);
    }

    #[test]
    fn fatal_keeps_only_errors_that_stop_the_node() {
        let levels = Levels::new([(ROOT.to_owned(), LogLevel::Fatal)].into(), [].into());
        assert!(levels.allows("ottla::start", Level::ERROR) && !levels.allows("ottla::start", Level::WARN));
        assert!(!levels.allows(NETWORK, Level::ERROR));
    }

    #[test]
    fn a_changed_file_discards_the_changes_by_clients() {
        let mut levels = Levels::new([(ROOT.to_owned(), LogLevel::Error)].into(), [].into());
        alter(&mut levels, ROOT, Some(LogLevel::Trace));
        levels.reconfigure([(ROOT.to_owned(), LogLevel::Warn)].into());
        assert_eq!(levels.loggers()[ROOT], LogLevel::Warn);
        levels.reconfigure([].into());
        assert_eq!(levels.loggers()[ROOT], LogLevel::Error);
    }
}
