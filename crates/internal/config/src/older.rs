//! Settings of Kafka 3.3 to 4.0 that later releases removed, restricted or gave another default.
//!
//! Stored ones keep their meaning where that is possible. [`check_stored_settings`] names them before a move.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::fmt;

use crate::dynamic;
use crate::keys::{topic_keys, topic_synonyms};
use crate::node::NodeConfig;
use crate::settings::Settings;
use crate::topic::{Overrides, TopicConfig};

/// The first `metadata.version` of Kafka 4 (4.0-IV0). Below it, timestamps are limited as in Kafka 3.
pub(crate) const KAFKA_4_LEVEL: i16 = 22;

const SEGMENT_BYTES: &str = "segment.bytes";
const LOG_SEGMENT_BYTES: &str = "log.segment.bytes";
const BEFORE: &str = "message.timestamp.before.max.ms";
const AFTER: &str = "message.timestamp.after.max.ms";
const DIFFERENCE: &str = "message.timestamp.difference.max.ms";
pub(crate) const LOG_DIFFERENCE: &str = "log.message.timestamp.difference.max.ms";

/// Returns whether Kafka 4.0 removed this topic key.
pub(crate) fn is_removed(key: &str) -> bool {
    matches!(key, DIFFERENCE | "message.format.version" | "message.downconversion.enable")
}

/// Parses a segment size that Kafka allowed up to 4.0.0, and that is below today's minimum of 1 MiB.
pub(crate) fn small_segment_bytes(text: &str) -> Option<i64> {
    text.trim().parse().ok().filter(|bytes| (14..1 << 20).contains(bytes))
}

/// Returns the dynamic `log.segment.bytes` in effect if it is [small](small_segment_bytes). [`Settings`] cannot hold it.
pub(crate) fn small_default_segment_bytes(cluster: &Overrides, broker: &Overrides) -> Option<i64> {
    small_segment_bytes(broker.get(LOG_SEGMENT_BYTES).or_else(|| cluster.get(LOG_SEGMENT_BYTES))?)
}

/// Returns a dynamic level without a small `log.segment.bytes`.
pub(crate) fn without_small_segments(level: &Overrides) -> Overrides {
    let mut level = level.clone();
    level.retain(|name, text| name != LOG_SEGMENT_BYTES || small_segment_bytes(text).is_none());
    level
}

/// What a broker's topics inherit from an older release.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Inherited {
    /// Whether the cluster's `metadata.version` is below [`KAFKA_4_LEVEL`].
    pub(crate) is_kafka_3: bool,
    pub(crate) segment_bytes: Option<i64>,
}

impl Inherited {
    /// Returns the values of today's topic keys that give a topic with the overrides `own` its old behaviour.
    pub(crate) fn values(self, settings: &Settings, own: &Overrides) -> Overrides {
        let mut values = Overrides::new();
        if let Some(bytes) = self.segment_bytes.filter(|_| !own.contains_key(SEGMENT_BYTES)) {
            values.insert(SEGMENT_BYTES.to_owned(), bytes.to_string());
        }
        if !self.is_kafka_3 {
            return values;
        }
        let text =
            |key: &str| own.get(key).map(String::as_str).or_else(|| settings.raw(&format!("log.{key}")));
        let difference = text(DIFFERENCE).and_then(milliseconds).unwrap_or(i64::MAX);
        for key in [BEFORE, AFTER] {
            // In Kafka 3 both are unlimited by default, and an unlimited one gives way to the difference.
            if text(key).is_none_or(|text| milliseconds(text) == Some(i64::MAX)) {
                values.insert(key.to_owned(), difference.to_string());
            }
        }
        values
    }
}

fn milliseconds(text: &str) -> Option<i64> {
    text.trim().parse().ok().filter(|ms| *ms >= 0)
}

/// A setting that an operator should know about before a node moves to Ottla.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Finding {
    /// Whether the setting would stop working at the move. Otherwise the node behaves as it did before.
    pub is_blocker: bool,
    /// The topic, or `None` for a broker setting.
    pub topic: Option<String>,
    /// The key. It is empty if the finding is about several.
    pub key: String,
    /// What happens to the setting.
    pub message: String,
    /// What to do about it.
    pub next: String,
}

impl fmt::Display for Finding {
    /// Formats the topic and the message.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(topic) = &self.topic {
            write!(f, "topic {topic}: ")?;
        }
        f.write_str(&self.message)
    }
}

/// Returns the findings for one broker's settings and the topics' stored ones, in a cluster at `metadata_version`.
///
/// `file` is a validated properties file, or [`Settings::default`] if there is none. `cluster` and `broker` are the stored
/// cluster-wide and per-broker settings. No finding contains a secret.
#[must_use]
pub fn check_stored_settings(
    file: &Settings,
    cluster: &Overrides,
    broker: &Overrides,
    topics: &[(&str, &Overrides)],
    metadata_version: i16,
) -> Vec<Finding> {
    let mut findings =
        Findings { all: Vec::new(), topic: None, is_kafka_3: metadata_version < KAFKA_4_LEVEL };
    let settings = findings.check_broker(file, cluster, broker);
    for (topic, own) in topics {
        findings.topic = Some(topic);
        findings.check_topic(&settings, own);
    }
    findings.all
}

struct Findings<'a> {
    all: Vec<Finding>,
    topic: Option<&'a str>,
    is_kafka_3: bool,
}

impl Findings<'_> {
    fn add(&mut self, is_blocker: bool, key: &str, message: String, next: &str) {
        let topic = self.topic.map(str::to_owned);
        self.all.push(Finding { is_blocker, topic, key: key.to_owned(), message, next: next.to_owned() });
    }

    /// Returns the broker's effective settings.
    fn check_broker(&mut self, file: &Settings, cluster: &Overrides, broker: &Overrides) -> Settings {
        let mut problems = Vec::new();
        let over = dynamic::applicable(file, &without_small_segments(cluster), false, &mut problems);
        let own = dynamic::applicable(file, &without_small_segments(broker), true, &mut problems);
        for problem in problems {
            let key = problem.key.unwrap_or_default();
            let mut synonyms = topic_keys().iter().flat_map(|topic_key| topic_synonyms(topic_key.name));
            let governs_topics = synonyms.any(|synonym| synonym.name == key);
            self.add(governs_topics, &key, problem.message, "correct or delete it with kafka-configs.sh");
        }
        let settings = own.over(&over.over(file));
        if file.is_set("process.roles") {
            for problem in NodeConfig::of_settings(settings.clone()).err().into_iter().flatten() {
                let message = format!(
                    "the dynamic settings conflict with the file, and would be ignored: {}",
                    problem.message
                );
                self.add(
                    true,
                    &problem.key.unwrap_or_default(),
                    message,
                    "correct the file or the dynamic setting",
                );
            }
        }
        if let Some(bytes) = small_default_segment_bytes(cluster, broker) {
            self.small_segments(LOG_SEGMENT_BYTES, bytes);
        }
        if let Some(text) = settings.raw(LOG_DIFFERENCE) {
            self.difference("log.", text);
        }
        let after = format!("log.{AFTER}");
        if self.is_kafka_3 && !settings.is_set(&after) && !settings.is_set(LOG_DIFFERENCE) {
            let message = format!(
                "{after} is not set: it stays unlimited until metadata.version is raised to 4.0, and is one hour from then on"
            );
            self.add(
                false,
                &after,
                message,
                "set it before that upgrade if producers send timestamps in the future",
            );
        }
        let (old, new) = ("delegation.token.master.key", "delegation.token.secret.key");
        if self.is_kafka_3 && settings.is_set(old) && !settings.is_set(new) {
            let message = format!("{old} is ignored, so delegation tokens would stop working");
            self.add(true, old, message, &format!("rename it to {new}, which Kafka 3 reads too"));
        }
        settings
    }

    fn check_topic(&mut self, settings: &Settings, own: &Overrides) {
        for (key, text) in own {
            match (key.as_str(), small_segment_bytes(text)) {
                (SEGMENT_BYTES, Some(bytes)) => self.small_segments(key, bytes),
                (DIFFERENCE, _) => self.difference("", text),
                _ if is_removed(key) => {
                    let message = format!(
                        "{key} was removed in Kafka 4.0, with the old record formats: it stays stored without effect, and cannot be set again"
                    );
                    self.add(false, key, message, "remove it from the programs that create or change topics");
                }
                _ => {}
            }
        }
        let (rules, problems) = TopicConfig::of_stored(settings, &BTreeSet::new(), own);
        if !problems.is_empty() {
            let effect = match rules.is_deletion_suspended {
                true => "retention and compaction would be suspended",
                false => "the default would apply instead",
            };
            let message = format!("{}; {effect}", problems.join("; "));
            self.add(true, "", message, "correct or delete the setting with kafka-configs.sh");
        }
    }

    fn small_segments(&mut self, key: &str, bytes: i64) {
        let message = format!("{key}={bytes} stays in effect, but a new value must be at least 1048576");
        self.add(false, key, message, "raise it in the programs that set it");
    }

    /// `prefix` is `log.` for the broker's keys.
    fn difference(&mut self, prefix: &str, text: &str) {
        let key = format!("{prefix}{DIFFERENCE}");
        let is_unreadable = self.is_kafka_3 && milliseconds(text).is_none();
        let effect = match self.is_kafka_3 {
            true if is_unreadable => "is not a number of milliseconds, so it would limit nothing",
            true => "stays in effect only until metadata.version is raised to 4.0",
            false => "has no effect from metadata.version 4.0 on",
        };
        let next =
            format!("replace it with {prefix}{BEFORE} and {prefix}{AFTER}, which Kafka has from 3.6 on");
        self.add(is_unreadable, &key, format!("{key} {effect}"), &next);
    }
}
