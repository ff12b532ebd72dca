//! Decides from a user's Kafka ACLs which subjects the user may see and change.
//!
//! A configured registry sees only the node's credentials, so it cannot decide. The node's own registry applies its rules in
//! addition to these. Read or Write on a topic name shows:
//!
//! * `TOPIC-key` and `TOPIC-value` (`TopicNameStrategy`), which AlterConfigs as well allows to change;
//! * `TOPIC-RECORD` (`TopicRecordNameStrategy`). Record names have no hyphen, so the last one ends the topic;
//! * a subject of that very name without a hyphen (`RecordNameStrategy`). Only here the topic need not exist.
//!
//! All subjects are open to a user with Alter on the cluster, who could grant any ACL anyway.

use std::collections::{BTreeSet, HashMap};

use hyper::StatusCode;
use ottla_base::sort::CollectBTree;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::metadata_response::MetadataResponseTopic;
use serde::Serialize;

use crate::api::authorized::{self, ALTER, ALTER_CONFIGS, READ, WRITE};
use crate::api::{ApiError, Call};

/// The most names in one Metadata request.
const NAME_BATCH: usize = 1_000;
/// No longer name can be a topic's.
const MAX_TOPIC_BYTES: usize = 249;

/// The part of a topic's records that a subject describes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub(super) enum SubjectRole {
    Key,
    Value,
}

/// Returns the topic that a subject is named after by the default naming strategy.
pub(super) fn topic_of(subject: &str) -> Option<(&str, SubjectRole)> {
    let key = subject.strip_suffix("-key").map(|topic| (topic, SubjectRole::Key));
    let found = key.or_else(|| subject.strip_suffix("-value").map(|topic| (topic, SubjectRole::Value)));
    found.filter(|(topic, _)| (1..=MAX_TOPIC_BYTES).contains(&topic.len()))
}

/// Returns whether a subject can be a record's name, and so belongs to no topic.
pub(super) fn is_record_name(subject: &str) -> bool {
    !subject.contains('-')
}

/// Returns the topic name whose ACLs decide who sees a subject.
fn resource_of(subject: &str) -> Option<&str> {
    let name = subject.rsplit_once('-').map_or(subject, |(topic, _)| topic);
    (1..=MAX_TOPIC_BYTES).contains(&name.len()).then_some(name)
}

/// Fails unless the caller may see this subject.
pub(in crate::api) async fn check_readable(call: &Call, subject: &str) -> Result<(), ApiError> {
    Access::to_subjects(call, [subject]).await?.check_read(subject)
}

/// The operations that the brokers allow a user.
#[derive(Default)]
pub(super) struct Access {
    cluster: i32,
    /// Only topics that exist and that the user may describe.
    topics: HashMap<String, i32>,
    /// Names that the user may describe, but that no topic has.
    unused_names: HashMap<String, i32>,
}

impl Access {
    /// Fetches the operations on the cluster, and on these topics or else all.
    pub(super) async fn load(call: &Call, topics: Option<&[&str]>) -> Result<Access, ApiError> {
        let cluster = call.brokers().await?;
        let (described, topics) =
            tokio::join!(cluster.describe(false, true), authorized::topics(&cluster, topics));
        let mut access = Access { cluster: described?.cluster_authorized_operations, ..Access::default() };
        access.add(topics?);
        Ok(access)
    }

    /// Fetches the operations that decide on these subjects.
    pub(super) async fn to_subjects<'a>(
        call: &Call,
        subjects: impl IntoIterator<Item = &'a str>,
    ) -> Result<Access, ApiError> {
        let topics: Vec<&str> = subjects.into_iter().filter_map(resource_of).collect();
        Access::load(call, Some(&topics)).await
    }

    /// Fetches what is missing to decide whether the user may see these subjects too.
    pub(super) async fn extend(&mut self, call: &Call, subjects: Vec<&str>) -> Result<(), ApiError> {
        let hidden = subjects.into_iter().filter(|subject| !self.may_read(subject));
        let names = Vec::from_iter(hidden.filter_map(resource_of).collect_btree::<BTreeSet<_>>());
        for batch in names.chunks(NAME_BATCH) {
            let cluster = call.brokers().await?;
            self.add(authorized::topics(&cluster, Some(batch)).await?);
        }
        Ok(())
    }

    fn add(&mut self, topics: Vec<MetadataResponseTopic>) {
        for topic in topics {
            let known = match ErrorCode::from_i16(topic.error_code) {
                Some(ErrorCode::None) => &mut self.topics,
                Some(ErrorCode::UnknownTopicOrPartition) => &mut self.unused_names,
                _ => continue,
            };
            known.extend(topic.name.map(|name| (name, topic.topic_authorized_operations)));
        }
    }

    pub(super) fn is_administrator(&self) -> bool {
        self.cluster & ALTER != 0
    }

    pub(super) fn existing_topic(&self, subject: &str) -> Option<(String, SubjectRole)> {
        let (topic, role) = topic_of(subject)?;
        self.topics.contains_key(topic).then(|| (topic.to_owned(), role))
    }

    pub(super) fn may_read(&self, subject: &str) -> bool {
        let existing = resource_of(subject).and_then(|name| self.topics.get(name));
        let unused = self.unused_names.get(subject).filter(|_| is_record_name(subject));
        self.allows_any(existing.or(unused), READ | WRITE)
    }

    pub(super) fn may_change(&self, subject: &str) -> bool {
        let allowed = topic_of(subject).and_then(|(topic, _)| self.topics.get(topic));
        self.may_read(subject) && self.allows_any(allowed, ALTER_CONFIGS)
    }

    pub(super) fn check_read(&self, subject: &str) -> Result<(), ApiError> {
        let kind = if is_record_name(subject) { "the topic name" } else { "an existing topic" };
        let needed = resource_of(subject).map(|name| format!("Read or Write on {kind} {name}"));
        if self.may_read(subject) { Ok(()) } else { Err(denied("see", subject, needed)) }
    }

    pub(super) fn check_change(&self, subject: &str) -> Result<(), ApiError> {
        let needed = topic_of(subject)
            .map(|(topic, _)| format!("AlterConfigs, and Read or Write, on an existing topic {topic}"));
        if self.may_change(subject) { Ok(()) } else { Err(denied("change", subject, needed)) }
    }

    fn allows_any(&self, allowed: Option<&i32>, operations: i32) -> bool {
        self.is_administrator() || allowed.is_some_and(|allowed| allowed & operations != 0)
    }
}

/// The message depends only on the name, so it does not reveal whether the subject or the topic exists.
fn denied(action: &str, subject: &str, on_topic: Option<String>) -> ApiError {
    let on_topic = on_topic.map(|needed| needed + ", or ").unwrap_or_default();
    let why =
        format!("you may not {action} the subject {subject}: that needs {on_topic}Alter on the cluster");
    ApiError::new(StatusCode::FORBIDDEN, why)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DESCRIBE: i32 = 1 << 8;

    fn rights(cluster: i32, topic: i32, subject: &str) -> (bool, bool) {
        let unused_names = ["shop.Order", "gone", "gone-value"].map(|name| (name.to_owned(), topic)).into();
        let access = Access { cluster, topics: HashMap::from([("orders".to_owned(), topic)]), unused_names };
        (access.check_read(subject).is_ok(), access.check_change(subject).is_ok())
    }

    #[test]
    fn a_topics_subjects_follow_its_acls() {
        for subject in ["orders-key", "orders-value"] {
            assert_eq!(rights(DESCRIBE, DESCRIBE, subject), (false, false));
            assert_eq!(rights(0, READ, subject), (true, false));
            assert_eq!(rights(0, WRITE | ALTER, subject), (true, false));
            assert_eq!(rights(0, ALTER_CONFIGS, subject), (false, false));
            assert_eq!(rights(0, READ | ALTER_CONFIGS, subject), (true, true));
            // The value of a field that the broker left out.
            assert_eq!(rights(i32::MIN, i32::MIN, subject), (false, false));
        }
    }

    #[test]
    fn record_name_subjects_can_be_seen_but_not_changed() {
        for subject in ["orders-shop.Order", "shop.Order"] {
            assert_eq!(rights(0, DESCRIBE, subject), (false, false), "{subject}");
            assert_eq!(rights(0, READ | ALTER_CONFIGS, subject), (true, false), "{subject}");
        }
    }

    #[test]
    fn other_subjects_need_alter_on_the_cluster() {
        for subject in [
            "shop.Secret",
            "gone-value",
            "orders-secret-value",
            "orders-secret-shop.Order",
            ":.other:orders-value",
            "-key",
        ] {
            assert_eq!(rights(!ALTER, -1, subject), (false, false), "{subject}");
            assert_eq!(rights(ALTER, 0, subject), (true, true), "{subject}");
        }
    }
}
