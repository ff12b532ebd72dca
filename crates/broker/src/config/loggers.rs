//! The hook through which DescribeConfigs and IncrementalAlterConfigs reach the process's log levels.
//!
//! The broker only emits `tracing` events. The subscriber belongs to the program and is process-wide, so the
//! hook is process-wide too.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::OnceLock;

/// The logger of the slow-request log.
pub(crate) const SLOW_REQUEST_LOGGER: &str = "ottla.slow.request.logger";

/// A log level as Log4j names it, ordered from the least to the most verbose.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum LogLevel {
    /// Nothing. As in Apache Kafka, clients can see this level but cannot set it.
    Off,
    /// Only errors that stop the node.
    Fatal,
    /// Failures.
    Error,
    /// Conditions that may need an operator's attention.
    Warn,
    /// Changes of state.
    Info,
    /// Details for troubleshooting.
    Debug,
    /// Everything.
    Trace,
}

impl LogLevel {
    /// Returns the level with this upper-case name, such as `DEBUG`.
    #[must_use]
    pub fn from_name(name: &str) -> Option<LogLevel> {
        let all = [Self::Off, Self::Fatal, Self::Error, Self::Warn, Self::Info, Self::Debug, Self::Trace];
        all.into_iter().find(|level| level.name() == name)
    }

    /// Returns the upper-case name.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Off => "OFF",
            Self::Fatal => "FATAL",
            Self::Error => "ERROR",
            Self::Warn => "WARN",
            Self::Info => "INFO",
            Self::Debug => "DEBUG",
            Self::Trace => "TRACE",
        }
    }
}

impl fmt::Display for LogLevel {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.name())
    }
}

/// The loggers that `kafka-configs --entity-type broker-loggers` describes and alters (KIP-412).
///
/// A program that embeds a node keeps its own `tracing` subscriber. Unless it calls
/// [`set_logging_controller`], its nodes list no loggers and reject every change with INVALID_CONFIG. Both
/// methods run on a network thread and must not block.
pub trait LoggingController: Send + Sync {
    /// Returns every logger with its effective level. The root logger is named `root`.
    fn loggers(&self) -> BTreeMap<String, LogLevel>;

    /// Applies the changes of one request. `None` makes a logger inherit its level again.
    ///
    /// The node has authorized and validated the request: every name is one of [`Self::loggers`], and `root`
    /// is never unset.
    fn set_levels(&self, changes: &BTreeMap<String, Option<LogLevel>>);
}

static CONTROLLER: OnceLock<Box<dyn LoggingController>> = OnceLock::new();

/// Lets clients of all nodes in this process change log levels through `controller`.
///
/// Returns `false`, and changes nothing, if the process already has a logging controller.
#[must_use]
pub fn set_logging_controller(controller: impl LoggingController + 'static) -> bool {
    CONTROLLER.set(Box::new(controller)).is_ok()
}

/// Returns the process's logging controller, if it has one.
pub(crate) fn controller() -> Option<&'static dyn LoggingController> {
    CONTROLLER.get().map(Box::as_ref)
}
