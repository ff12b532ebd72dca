//! What the operator has asked for: the settings of a mirror's topic.

use ottla_base::uuid_text;
use ottla_config::topic::mirror as keys;
use serde::{Deserialize, Serialize};

use crate::capture::TopicFilter;
use crate::{Error, Result};

/// The definition of a mirror. It has no `Debug`, because a broker's copy has the source's secrets.
#[derive(Clone, PartialEq, Eq)]
pub struct Definition {
    pub(super) name: String,
    pub(super) source: String,
    /// Only a broker can read it.
    pub(super) source_config: Option<String>,
    pub(super) topics: Option<String>,
    pub(super) exclude: Option<String>,
    pub(super) throttle: Option<u64>,
    /// `None` if this release cannot read it.
    target: Option<Target>,
}

/// The value of `ottla.mirror.target`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Target {
    pub(super) paused: bool,
    /// The source's cluster ID, if it was known at the creation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) source_cluster: Option<String>,
    /// The time at which the topics that a failback hands over were equal to the source's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) current_at_ms: Option<i64>,
    /// Set once a promotion has begun to add ACLs: the topics that had the same ACL before.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) denied_before: Option<Vec<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) release: Option<ReleaseRequest>,
}

/// How the topics of a mirror are released.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct ReleaseOptions {
    /// Keeps everything that was copied, instead of going back to the last point. Transactions may then be partial.
    pub latest: bool,
    /// Leaves the offsets of groups that have members as they are, instead of refusing.
    pub skip_active_groups: bool,
}

/// A request to release the topics. The agent decides on each ID once.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ReleaseRequest {
    pub(super) id: String,
    pub(super) options: ReleaseOptions,
    pub(super) is_promotion: bool,
}

impl ReleaseRequest {
    pub(super) fn new(options: ReleaseOptions, is_promotion: bool) -> ReleaseRequest {
        ReleaseRequest { id: uuid_text::encode(&uuid_text::random()), options, is_promotion }
    }
}

impl Target {
    pub(super) fn text(&self) -> String {
        serde_json::to_string(self).expect("MIRROR-1 a target has only strings and numbers")
    }
}

impl Definition {
    /// Reads the settings of the topic of the mirror `name`.
    pub fn read(name: &str, setting: &dyn Fn(&str) -> Option<String>) -> Definition {
        let get = |key: &str| setting(key).filter(|value| !value.trim().is_empty());
        Definition {
            name: name.to_owned(),
            source: get(keys::SOURCE).unwrap_or_default(),
            source_config: get(keys::SOURCE_CONFIG),
            topics: get(keys::TOPICS),
            exclude: get(keys::EXCLUDE),
            throttle: get(keys::THROTTLE).and_then(|text| text.trim().parse().ok()).filter(|rate| *rate > 0),
            target: get(keys::TARGET)
                .map_or(Some(Target::default()), |text| serde_json::from_str(&text).ok()),
        }
    }

    pub(super) fn target(&self) -> Result<&Target> {
        self.target.as_ref().ok_or_else(|| {
            Error::failed(format!(
                "{} of the mirror {} is invalid, or is from a newer release; upgrade, or delete that setting",
                keys::TARGET,
                self.name
            ))
        })
    }

    pub(super) fn set_target(&mut self, target: Target) {
        self.target = Some(target);
    }

    pub(super) fn filter(&self) -> Result<TopicFilter> {
        TopicFilter::new(self.topics.as_deref(), self.exclude.as_deref())
    }

    /// Returns whether an agent that runs with this definition can go on with `other`.
    pub(super) fn is_same_work(&self, other: &Definition) -> bool {
        let work = |it: &Definition| it.target.as_ref().map(|target| (target.paused, target.release.clone()));
        self.source_config == other.source_config && work(self) == work(other)
    }
}

/// Returns the name of a mirror's own topic.
pub(super) fn topic_name(mirror: &str) -> String {
    format!("{}{mirror}", keys::TOPIC_PREFIX)
}

/// Returns the owner in the import state of a mirror's topics.
pub(super) fn owner(mirror: &str) -> String {
    format!("mirror.{mirror}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(key: &'static str, value: &str) -> Definition {
        Definition::read("dr", &|name| (name == key).then(|| value.to_owned()))
    }

    #[test]
    fn an_unreadable_target_is_not_the_default() {
        let release = Some(ReleaseRequest::new(ReleaseOptions::default(), true));
        let target = Target { paused: true, release, ..Target::default() };
        assert_eq!(with(keys::TARGET, &target.text()).target().unwrap(), &target);
        assert_eq!(with(keys::SOURCE, "a:1").target().unwrap(), &Target::default());
        for text in ["paused", r#"{"later":1}"#, r#"{"release":{}}"#] {
            assert!(with(keys::TARGET, text).target().is_err(), "{text}");
        }
    }

    #[test]
    fn a_throttle_does_not_restart_the_agent() {
        let plain = with(keys::THROTTLE, "0");
        assert_eq!(plain.throttle, None);
        assert!(plain.is_same_work(&with(keys::THROTTLE, "5")));
        assert!(plain.is_same_work(&with(keys::TARGET, r#"{"denied_before":[]}"#)));
        assert!(!plain.is_same_work(&with(keys::TARGET, r#"{"paused":true}"#)));
        assert!(!plain.is_same_work(&with(keys::SOURCE_CONFIG, "a=b")));
    }
}
