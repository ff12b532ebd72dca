//! Per-resource results of an admin command: prints successes and failures and derives the exit status.

use std::process::ExitCode;

use ottla_client::exception;
use ottla_protocol::ErrorCode;
use ottla_record_tools::stdio::without_controls;
use serde::Serialize;
use serde::ser::{SerializeMap, Serializer};

use super::Form;
use super::status::plain;
use crate::absent::hint;
use crate::answer;

/// The results of a command's operations, in response order.
#[derive(Default)]
pub(super) struct Deeds(Vec<Deed>);

struct Deed {
    asked: Asked,
    failure: Option<Failure>,
}

/// One operation on a topic or group.
pub(super) struct Asked {
    /// `topic` or `group`.
    pub(super) kind: &'static str,
    pub(super) name: String,
    /// The verb printed on success, such as `created`.
    pub(super) done: &'static str,
    /// The object of the verb in text output.
    pub(super) what: String,
    /// The resulting state, for JSON output.
    pub(super) facts: Facts,
}

/// Optional JSON fields that describe the resource after the operation.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Facts {
    pub(super) partitions: Option<i32>,
    pub(super) partition: Option<i32>,
    pub(super) replicas: Option<usize>,
}

impl Asked {
    /// Creates an operation that is described by the resource's name alone.
    pub(super) fn plain(kind: &'static str, name: &str, done: &'static str) -> Asked {
        Asked { kind, name: name.to_owned(), done, what: name.to_owned(), facts: Facts::default() }
    }
}

struct Failure {
    code: i16,
    message: String,
}

impl Deeds {
    /// Records an operation's error code. Without a `message`, a failure gets Kafka's default one.
    pub(super) fn add(&mut self, asked: Asked, code: i16, message: Option<&str>) {
        let failure =
            (code != 0).then(|| Failure { code, message: message.unwrap_or(meaning(code)).to_owned() });
        self.0.push(Deed { asked, failure });
    }

    /// Returns whether an operation failed because its topic or group does not exist.
    pub(super) fn lacks_a_name(&self) -> bool {
        let unknown = [ErrorCode::UnknownTopicOrPartition, ErrorCode::GroupIdNotFound].map(ErrorCode::code);
        self.0.iter().any(|deed| deed.failure.as_ref().is_some_and(|failure| unknown.contains(&failure.code)))
    }

    /// Prints all results, suggesting names from `known` for misspelled ones. The exit status is 1 if any
    /// operation failed.
    pub(super) fn end(self, form: Form, known: &[String]) -> ExitCode {
        let failed = self.0.iter().any(|deed| deed.failure.is_some());
        if form == Form::Json {
            println!("{}", answer::json(&self.0));
        }
        for deed in &self.0 {
            match &deed.failure {
                Some(failure) => {
                    let name = &deed.asked.name;
                    eprintln!("{}: {}{}", plain(name), without_controls(&failure.message), hint(name, known));
                }
                None if form == Form::Text => println!("{} {}", deed.asked.done, plain(&deed.asked.what)),
                None => {}
            }
        }
        ExitCode::from(u8::from(failed))
    }
}

/// Uses the resource kind (`topic` or `group`) as the key of the name.
impl Serialize for Deed {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut told = serializer.serialize_map(None)?;
        told.serialize_entry(self.asked.kind, &self.asked.name)?;
        match &self.failure {
            None => {
                told.serialize_entry("done", self.asked.done)?;
                let Facts { partitions, partition, replicas } = self.asked.facts;
                if let Some(partitions) = partitions {
                    told.serialize_entry("partitions", &partitions)?;
                }
                if let Some(partition) = partition {
                    told.serialize_entry("partition", &partition)?;
                }
                if let Some(replicas) = replicas {
                    told.serialize_entry("replicas", &replicas)?;
                }
            }
            Some(failure) => {
                told.serialize_entry("error", &ErrorCode::from_i16(failure.code).map(ErrorCode::name))?;
                told.serialize_entry("message", &failure.message)?;
            }
        }
        told.end()
    }
}

/// Returns Kafka's default message for an error code.
pub(super) fn meaning(code: i16) -> &'static str {
    ErrorCode::from_i16(code).map_or("an error code unknown to this release", exception::message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_are_told_what_was_done_and_what_was_not() {
        let mut deeds = Deeds::default();
        let facts = Facts { partitions: Some(6), replicas: Some(1), ..Facts::default() };
        deeds.add(Asked { facts, ..Asked::plain("topic", "orders", "created") }, 0, None);
        assert!(!deeds.lacks_a_name());
        deeds.add(Asked::plain("topic", "ordres", "deleted"), 3, None);
        assert!(deeds.lacks_a_name());
        assert_eq!(
            answer::json(&deeds.0[0]),
            r#"{"topic":"orders","done":"created","partitions":6,"replicas":1}"#
        );
        let refused = answer::json(&deeds.0[1]);
        assert!(
            refused.starts_with(r#"{"topic":"ordres","error":"UNKNOWN_TOPIC_OR_PARTITION","message":""#),
            "{refused}"
        );
    }
}
