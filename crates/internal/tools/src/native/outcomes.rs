//! Per-resource results of an admin command: prints successes and failures and derives the exit status.

use std::process::ExitCode;

use ottla_cli::stdio::without_controls;
use ottla_client::exception;
use ottla_protocol::ErrorCode;
use serde::Serialize;
use serde::ser::{SerializeMap, Serializer};

use super::OutputFormat;
use super::status::plain;
use crate::json_output;
use crate::not_found::hint;

/// The results of a command's operations, in response order.
#[derive(Default)]
pub(super) struct Outcomes(Vec<Outcome>);

struct Outcome {
    operation: Operation,
    failure: Option<Failure>,
}

/// One operation on a topic or group.
pub(super) struct Operation {
    /// `topic` or `group`.
    pub(super) kind: &'static str,
    pub(super) name: String,
    /// The verb printed on success, such as `created`.
    pub(super) done: &'static str,
    /// The object of the verb in text output.
    pub(super) description: String,
    /// The resulting state, for JSON output.
    pub(super) facts: ResourceState,
}

/// Optional JSON fields that describe the resource after the operation.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct ResourceState {
    pub(super) partitions: Option<i32>,
    pub(super) partition: Option<i32>,
    pub(super) replicas: Option<usize>,
}

impl Operation {
    /// Creates an operation that is described by the resource's name alone.
    pub(super) fn plain(kind: &'static str, name: &str, done: &'static str) -> Operation {
        Operation {
            kind,
            name: name.to_owned(),
            done,
            description: name.to_owned(),
            facts: ResourceState::default(),
        }
    }
}

struct Failure {
    code: i16,
    message: String,
}

impl Outcomes {
    /// Records an operation's error code. Without a `message`, a failure gets Kafka's default one.
    pub(super) fn add(&mut self, operation: Operation, code: i16, message: Option<&str>) {
        let failure = (code != 0)
            .then(|| Failure { code, message: message.unwrap_or(default_error_message(code)).to_owned() });
        self.0.push(Outcome { operation, failure });
    }

    /// Records the result of an operation.
    pub(super) fn record(&mut self, operation: Operation, error: Option<ottla_admin::Error>) {
        let code =
            error.as_ref().map_or(0, |error| error.code().unwrap_or(ErrorCode::UnknownServerError).code());
        self.add(operation, code, error.map(String::from).as_deref());
    }

    /// Returns whether an operation failed because its topic or group does not exist.
    pub(super) fn has_unknown_resource(&self) -> bool {
        let unknown = [ErrorCode::UnknownTopicOrPartition, ErrorCode::GroupIdNotFound].map(ErrorCode::code);
        self.0
            .iter()
            .any(|outcome| outcome.failure.as_ref().is_some_and(|failure| unknown.contains(&failure.code)))
    }

    /// Prints all results, suggesting names from `known` for misspelled ones. The exit status is 1 if any
    /// operation failed.
    pub(super) fn end(self, form: OutputFormat, known: &[String]) -> ExitCode {
        let failed = self.0.iter().any(|outcome| outcome.failure.is_some());
        if form == OutputFormat::Json {
            println!("{}", json_output::json(&self.0));
        }
        for outcome in &self.0 {
            match &outcome.failure {
                Some(failure) => {
                    let name = &outcome.operation.name;
                    eprintln!("{}: {}{}", plain(name), without_controls(&failure.message), hint(name, known));
                }
                None if form == OutputFormat::Text => {
                    println!("{} {}", outcome.operation.done, plain(&outcome.operation.description))
                }
                None => {}
            }
        }
        ExitCode::from(u8::from(failed))
    }
}

/// Uses the resource kind (`topic` or `group`) as the key of the name.
impl Serialize for Outcome {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry(self.operation.kind, &self.operation.name)?;
        match &self.failure {
            None => {
                map.serialize_entry("done", self.operation.done)?;
                let ResourceState { partitions, partition, replicas } = self.operation.facts;
                if let Some(partitions) = partitions {
                    map.serialize_entry("partitions", &partitions)?;
                }
                if let Some(partition) = partition {
                    map.serialize_entry("partition", &partition)?;
                }
                if let Some(replicas) = replicas {
                    map.serialize_entry("replicas", &replicas)?;
                }
            }
            Some(failure) => {
                map.serialize_entry("error", &ErrorCode::from_i16(failure.code).map(ErrorCode::name))?;
                map.serialize_entry("message", &failure.message)?;
            }
        }
        map.end()
    }
}

/// Returns Kafka's default message for an error code.
pub(super) fn default_error_message(code: i16) -> &'static str {
    ErrorCode::from_i16(code).map_or("an error code unknown to this release", exception::message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_reports_successes_and_failures() {
        let mut outcomes = Outcomes::default();
        let facts = ResourceState { partitions: Some(6), replicas: Some(1), ..ResourceState::default() };
        outcomes.add(Operation { facts, ..Operation::plain("topic", "orders", "created") }, 0, None);
        assert!(!outcomes.has_unknown_resource());
        outcomes.add(Operation::plain("topic", "ordres", "deleted"), 3, None);
        assert!(outcomes.has_unknown_resource());
        assert_eq!(
            json_output::json(&outcomes.0[0]),
            r#"{"topic":"orders","done":"created","partitions":6,"replicas":1}"#
        );
        let refused = json_output::json(&outcomes.0[1]);
        assert!(
            refused.starts_with(r#"{"topic":"ordres","error":"UNKNOWN_TOPIC_OR_PARTITION","message":""#),
            "{refused}"
        );
    }
}
