//! Log level changes (KIP-412). Logging is configured at startup and has no Java class loggers, so every
//! change fails with Kafka's error for an unknown logger.

use ottla_config::alter::Operation;
use ottla_metadata::ApiError;
use ottla_protocol::ErrorCode;

use super::invalid;

/// Validates logger changes for node `name`. Only an empty list succeeds.
pub(super) fn check(
    node_id: i32,
    name: &str,
    changes: &[(String, i8, Option<String>)],
) -> Result<(), ApiError> {
    let Ok(id) = name.parse::<i32>() else {
        return Err(invalid(format!("Node id must be an integer, but it is: {name}")));
    };
    if id != node_id {
        return Err(invalid(format!("Unexpected node id. Expected {node_id}, but received {id}")));
    }
    let Some((logger, operation, _)) = changes.first() else { return Ok(()) };
    let not_allowed = |operation_name: String| {
        Err(invalid(format!("{operation_name} is not allowed for the BROKER_LOGGER resource")))
    };
    match Operation::of_wire(*operation) {
        Ok(Operation::Set | Operation::Delete) => {
            Err(ApiError::new(ErrorCode::InvalidConfig, format!("Logger {logger} does not exist!")))
        }
        Ok(Operation::Append) => not_allowed("APPEND operation".to_owned()),
        Ok(Operation::Subtract) => not_allowed("SUBTRACT operation".to_owned()),
        Err(_) => not_allowed(format!("Unknown operation type {operation}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_logger_exists() {
        let set = |operation| [("kafka.server".to_owned(), operation, Some("DEBUG".to_owned()))];
        let message =
            |name: &str, operation| check(1, name, &set(operation)).unwrap_err().message.unwrap_or_default();
        assert_eq!(message("1", 0), "Logger kafka.server does not exist!");
        assert_eq!(message("1", 2), "APPEND operation is not allowed for the BROKER_LOGGER resource");
        assert_eq!(message("2", 0), "Unexpected node id. Expected 1, but received 2");
        assert_eq!(message("", 0), "Node id must be an integer, but it is: ");
        assert!(message("1", 9).starts_with("Unknown operation type 9"));
        assert_eq!(check(1, "1", &[]), Ok(()));
    }
}
