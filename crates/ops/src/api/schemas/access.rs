//! Decides from a user's Kafka ACLs which subjects the user may see and change.
//!
//! The registry sees only the node's credentials, so it cannot decide. The subjects `TOPIC-key` and `TOPIC-value`
//! follow their topic: Read or Write shows them, and AlterConfigs as well allows changes. All subjects are open
//! to a user with Alter on the cluster, who could grant any ACL anyway.

use std::collections::HashMap;

use hyper::StatusCode;
use ottla_protocol::messages::MetadataRequest;
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use schemars::JsonSchema;
use serde::Serialize;

use crate::api::{ApiError, Call};

// The bits of `authorized_operations` (KIP-430).
const READ: i32 = 1 << 3;
const WRITE: i32 = 1 << 4;
const ALTER: i32 = 1 << 7;
const ALTER_CONFIGS: i32 = 1 << 11;
/// No longer name can be a topic's.
const MAX_TOPIC_BYTES: usize = 249;

/// The part of a topic's records that a subject describes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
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

/// Fails unless the caller may see this subject.
pub(in crate::api) async fn check_readable(call: &Call, subject: &str) -> Result<(), ApiError> {
    Access::to_subjects(call, [subject]).await?.check_read(subject)
}

/// The operations that the brokers allow a user.
pub(super) struct Access {
    cluster: i32,
    /// Only topics that exist and that the user may describe.
    topics: HashMap<String, i32>,
}

impl Access {
    /// Fetches the operations on the cluster, and on these topics or else all.
    pub(super) async fn load(call: &Call, topics: Option<&[&str]>) -> Result<Access, ApiError> {
        let cluster = call.brokers().await?;
        let named =
            |name: &&str| MetadataRequestTopic { name: Some((*name).to_owned()), ..Default::default() };
        let request = MetadataRequest {
            topics: topics.map(|topics| topics.iter().map(named).collect()),
            allow_auto_topic_creation: false,
            include_topic_authorized_operations: true,
            ..MetadataRequest::default()
        };
        let (described, metadata) = tokio::join!(cluster.describe(false, true), cluster.any(&request));
        let topics = metadata?.topics.into_iter().filter(|topic| topic.error_code == 0);
        let topics = topics.filter_map(|topic| Some((topic.name?, topic.topic_authorized_operations)));
        Ok(Access { cluster: described?.cluster_authorized_operations, topics: topics.collect() })
    }

    /// Fetches the operations that decide on these subjects.
    pub(super) async fn to_subjects<'a>(
        call: &Call,
        subjects: impl IntoIterator<Item = &'a str>,
    ) -> Result<Access, ApiError> {
        let topics: Vec<&str> = subjects.into_iter().filter_map(topic_of).map(|(topic, _)| topic).collect();
        Access::load(call, Some(&topics)).await
    }

    pub(super) fn is_administrator(&self) -> bool {
        self.cluster & ALTER != 0
    }

    pub(super) fn existing_topic(&self, subject: &str) -> Option<(String, SubjectRole)> {
        let (topic, role) = topic_of(subject)?;
        self.topics.contains_key(topic).then(|| (topic.to_owned(), role))
    }

    pub(super) fn may_read(&self, subject: &str) -> bool {
        self.allows_any(subject, READ | WRITE)
    }

    pub(super) fn may_change(&self, subject: &str) -> bool {
        self.may_read(subject) && self.allows_any(subject, ALTER_CONFIGS)
    }

    pub(super) fn check_read(&self, subject: &str) -> Result<(), ApiError> {
        if self.may_read(subject) { Ok(()) } else { Err(denied("see", subject, "Read or Write")) }
    }

    pub(super) fn check_change(&self, subject: &str) -> Result<(), ApiError> {
        let needed = "AlterConfigs, and Read or Write,";
        if self.may_change(subject) { Ok(()) } else { Err(denied("change", subject, needed)) }
    }

    fn allows_any(&self, subject: &str, operations: i32) -> bool {
        let allowed = topic_of(subject).and_then(|(topic, _)| self.topics.get(topic));
        self.is_administrator() || allowed.is_some_and(|allowed| allowed & operations != 0)
    }
}

/// The message depends only on the name, so it does not reveal whether the subject or the topic exists.
fn denied(action: &str, subject: &str, operations: &str) -> ApiError {
    let on_topic =
        topic_of(subject).map(|(topic, _)| format!("{operations} on an existing topic {topic}, or "));
    let on_topic = on_topic.unwrap_or_default();
    let why =
        format!("you may not {action} the subject {subject}: that needs {on_topic}Alter on the cluster");
    ApiError::new(StatusCode::FORBIDDEN, why)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DESCRIBE: i32 = 1 << 8;

    fn rights(cluster: i32, topic: i32, subject: &str) -> (bool, bool) {
        let access = Access { cluster, topics: HashMap::from([("orders".to_owned(), topic)]) };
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
    fn other_subjects_need_alter_on_the_cluster() {
        for subject in ["orders", "orders-secret-value", "orders-shop.Order", ":.other:orders-value", "-key"]
        {
            assert_eq!(rights(!ALTER, -1, subject), (false, false), "{subject}");
            assert_eq!(rights(ALTER, 0, subject), (true, true), "{subject}");
        }
    }
}
