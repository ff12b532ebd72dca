//! Several things asked for at once: what was done is said, what failed as well, and makes the exit code.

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

/// What was asked for, in the order in which it was answered.
#[derive(Default)]
pub(super) struct Deeds(Vec<Deed>);

struct Deed {
    asked: Asked,
    failure: Option<Failure>,
}

/// One of the things.
pub(super) struct Asked {
    /// `topic` or `group`.
    pub(super) kind: &'static str,
    pub(super) name: String,
    /// What was done, as a word of the past.
    pub(super) done: &'static str,
    /// To whom, for people.
    pub(super) what: String,
    /// What it is like now, for programs.
    pub(super) facts: Facts,
}

/// What programs are told beside the name, as far as there is something to tell.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Facts {
    pub(super) partitions: Option<i32>,
    pub(super) partition: Option<i32>,
    pub(super) replicas: Option<usize>,
}

impl Asked {
    /// Of which there is no more to say than its name.
    pub(super) fn plain(kind: &'static str, name: &str, done: &'static str) -> Asked {
        Asked { kind, name: name.to_owned(), done, what: name.to_owned(), facts: Facts::default() }
    }
}

struct Failure {
    code: i16,
    message: String,
}

impl Deeds {
    /// One more with its error code, and the error's message if it came with one.
    pub(super) fn add(&mut self, asked: Asked, code: i16, message: Option<&str>) {
        let failure =
            (code != 0).then(|| Failure { code, message: message.unwrap_or(meaning(code)).to_owned() });
        self.0.push(Deed { asked, failure });
    }

    /// Whether something failed because its name is not known.
    pub(super) fn lacks_a_name(&self) -> bool {
        let unknown = [ErrorCode::UnknownTopicOrPartition, ErrorCode::GroupIdNotFound].map(ErrorCode::code);
        self.0.iter().any(|deed| deed.failure.as_ref().is_some_and(|failure| unknown.contains(&failure.code)))
    }

    /// Says it all; names that are not known are compared with those that are. The exit code is 1 if something failed.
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

/// Its kind is the key of its name.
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

/// Kafka's words for an error that came without any.
pub(super) fn meaning(code: i16) -> &'static str {
    ErrorCode::from_i16(code).map_or("an error that this release does not know", exception::message)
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
