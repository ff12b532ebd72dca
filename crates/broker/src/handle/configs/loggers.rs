//! The BROKER_LOGGER resource (KIP-412, Kafka's `RuntimeLoggerManager`). A change is local to the node that
//! receives it, and is not stored.

use std::collections::BTreeMap;

use ottla_config::alter::Operation;
use ottla_config::describe::{ConfigEntry, Source};
use ottla_metadata::ApiError;
use ottla_protocol::ErrorCode;
use tracing::warn;

use super::invalid;
use crate::config::loggers::{self, LogLevel, LoggingController};

const ROOT: &str = "root";

/// A logger's name, an operation code and a level, as the client sent them.
pub(super) type LoggerChange = (String, i8, Option<String>);

/// Lists the loggers with their effective levels.
pub(super) fn describe() -> Vec<ConfigEntry> {
    let entry = |(name, level): (String, LogLevel)| ConfigEntry {
        name,
        value: Some(level.to_string()),
        source: Source::Logger,
        is_sensitive: false,
        read_only: false,
        synonyms: Vec::new(),
        kind: 0,
        documentation: None,
    };
    loggers::controller().map(LoggingController::loggers).into_iter().flatten().map(entry).collect()
}

/// Applies all changes to the loggers of node `name`, or none if one is invalid.
pub(super) fn alter(
    node_id: i32,
    name: &str,
    changes: &[LoggerChange],
    validate_only: bool,
) -> Result<(), ApiError> {
    let controller = loggers::controller();
    let known = controller.map(LoggingController::loggers).unwrap_or_default();
    let levels = validate(node_id, name, changes, &known)?;
    if let Some(controller) = controller.filter(|_| !validate_only) {
        controller.set_levels(&levels);
        for (logger, level) in levels {
            match level {
                Some(level) => warn!("Updated the log level of {logger} to {level}"),
                None => warn!("Unset the log level of {logger}"),
            }
        }
    }
    Ok(())
}

/// Returns the new level of each logger, or Kafka's error for the first invalid change.
fn validate(
    node_id: i32,
    name: &str,
    changes: &[LoggerChange],
    known: &BTreeMap<String, LogLevel>,
) -> Result<BTreeMap<String, Option<LogLevel>>, ApiError> {
    let Ok(id) = name.parse::<i32>() else {
        return Err(invalid(format!("Node id must be an integer, but it is: {name}")));
    };
    if id != node_id {
        return Err(invalid(format!("Unexpected node id. Expected {node_id}, but received {id}")));
    }
    changes.iter().map(|change| Ok((change.0.clone(), new_level(change, known)?))).collect()
}

fn new_level(
    (logger, operation, value): &LoggerChange,
    known: &BTreeMap<String, LogLevel>,
) -> Result<Option<LogLevel>, ApiError> {
    let not_allowed = |operation_name: &str| {
        Err(invalid(format!("{operation_name} is not allowed for the BROKER_LOGGER resource")))
    };
    match Operation::of_wire(*operation) {
        Ok(Operation::Set | Operation::Delete) if !known.contains_key(logger) => {
            Err(ApiError::new(ErrorCode::InvalidConfig, format!("Logger {logger} does not exist!")))
        }
        Ok(Operation::Set) => {
            let value = value.as_deref().unwrap_or("null");
            LogLevel::from_name(value).filter(|level| *level != LogLevel::Off).map(Some).ok_or_else(|| {
                let message = format!(
                    "Cannot set the log level of {logger} to {value} as it is not a supported log level. \
                     Valid log levels are DEBUG, ERROR, FATAL, INFO, TRACE, WARN"
                );
                ApiError::new(ErrorCode::InvalidConfig, message)
            })
        }
        Ok(Operation::Delete) if logger == ROOT => {
            Err(invalid("Removing the log level of the root logger is not allowed"))
        }
        Ok(Operation::Delete) => Ok(None),
        Ok(Operation::Append) => not_allowed("APPEND operation"),
        Ok(Operation::Subtract) => not_allowed("SUBTRACT operation"),
        Err(_) => not_allowed(&format!("Unknown operation type {operation}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(logger: &str, operation: i8, value: &str) -> LoggerChange {
        (logger.to_owned(), operation, Some(value.to_owned()))
    }

    fn known() -> BTreeMap<String, LogLevel> {
        [("root".to_owned(), LogLevel::Info), ("kafka".to_owned(), LogLevel::Info)].into()
    }

    #[test]
    fn errors_match_kafka() {
        let rejected = |name: &str, second: LoggerChange| {
            let error = validate(1, name, &[change("root", 0, "WARN"), second], &known()).unwrap_err();
            format!("{:?}: {}", error.code, error.message.unwrap_or_default())
        };
        assert_eq!(rejected("1", change("kafak", 0, "INFO")), "InvalidConfig: Logger kafak does not exist!");
        assert_eq!(rejected("1", change("kafak", 1, "")), "InvalidConfig: Logger kafak does not exist!");
        for level in ["LOUD", "debug", "OFF"] {
            let expected = format!("InvalidConfig: Cannot set the log level of kafka to {level} as");
            assert!(rejected("1", change("kafka", 0, level)).starts_with(&expected));
        }
        assert!(rejected("1", change("root", 1, "")).starts_with("InvalidRequest: Removing the log level"));
        assert_eq!(
            rejected("1", change("kafka", 2, "INFO")),
            "InvalidRequest: APPEND operation is not allowed for the BROKER_LOGGER resource"
        );
        assert!(rejected("1", change("kafka", 9, "INFO")).contains("Unknown operation type 9"));
        let valid = || change("kafka", 0, "INFO");
        assert_eq!(rejected("2", valid()), "InvalidRequest: Unexpected node id. Expected 1, but received 2");
        assert_eq!(rejected("", valid()), "InvalidRequest: Node id must be an integer, but it is: ");
    }

    #[test]
    fn set_gives_a_level_and_delete_unsets_it() {
        let levels = validate(1, "1", &[change("root", 0, "FATAL"), change("kafka", 1, "")], &known());
        let expected = [("root".to_owned(), Some(LogLevel::Fatal)), ("kafka".to_owned(), None)];
        assert_eq!(levels, Ok(expected.into()));
    }

    #[test]
    fn a_program_without_a_logging_controller_has_no_loggers() {
        assert!(describe().is_empty());
        let error = alter(1, "1", &[change("root", 0, "DEBUG")], false).unwrap_err();
        assert_eq!(error.message.as_deref(), Some("Logger root does not exist!"));
        assert_eq!(alter(1, "1", &[], false), Ok(()));
    }
}
