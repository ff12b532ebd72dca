//! What the operator has asked for: the settings of a mirror's topic.

use ottla_base::uuid_text;
use ottla_config::topic::mirror as keys;
pub(super) use ottla_import::mirror::owner;
pub(super) use ottla_import::mirror::records::{ReleaseOptions, ReleaseRequest};
use ottla_import::{ImportState, Phase};
use serde::{Deserialize, Serialize};

use crate::capture::TopicFilter;
use crate::schemas::DEFAULT_TOPIC as SCHEMAS_TOPIC;
use crate::{Error, Result};

/// A setting has at most 32,767 bytes, and a topic's name 249.
const MAX_RECOPIED: usize = 50;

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
    /// The topics that a failback has deleted in order to copy them again.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) recopied: Vec<String>,
    /// Whether the groups' offsets in those topics are only in the failback's files.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) offsets_pending: bool,
    /// Whether the ACLs and SCRAM users are left to the operator.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) no_acls: bool,
    /// Set once a promotion has begun to add ACLs: the topics that had the same ACL before.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) denied_before: Option<Vec<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) release: Option<ReleaseRequest>,
}

/// Some of a mirror's topics.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Selection {
    /// Comma-separated regular expressions of the topics. `None` selects all that the mirror has.
    pub topics: Option<String>,
    /// The same for the topics to leave out.
    pub exclude: Option<String>,
}

impl Selection {
    /// Creates a selection.
    pub fn new(topics: Option<String>, exclude: Option<String>) -> Selection {
        Selection { topics, exclude }
    }

    pub(super) fn of(request: &ReleaseRequest) -> Selection {
        Selection::new(request.topics.clone(), request.exclude.clone())
    }

    pub(super) fn is_all(&self) -> bool {
        self.topics.is_none() && self.exclude.is_none()
    }

    pub(super) fn filter(&self) -> Result<TopicFilter> {
        TopicFilter::new(Some(self.topics.as_deref().unwrap_or(".*")), self.exclude.as_deref())
    }

    /// Returns a new request to release these topics.
    pub(super) fn request(&self, options: ReleaseOptions, is_promotion: bool) -> ReleaseRequest {
        let Selection { topics, exclude } = self.clone();
        let id = uuid_text::encode(&uuid_text::random());
        ReleaseRequest { id, options, is_promotion, topics, exclude, is_partial: false }
    }
}

impl Target {
    /// Keeps at most [`MAX_RECOPIED`] names, with the schemas first.
    pub(super) fn add_recopied(&mut self, names: Vec<&str>) {
        self.recopied.extend(names.into_iter().map(str::to_owned));
        self.recopied.sort_unstable_by(|a, b| (a != SCHEMAS_TOPIC, a).cmp(&(b != SCHEMAS_TOPIC, b)));
        self.recopied.dedup();
        self.recopied.truncate(MAX_RECOPIED);
    }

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

    /// Returns whether the mirror may still create a copy with this name. An invalid pattern counts as the default one.
    ///
    /// `states` are the import states of the cluster's topics. They show that a requested release was refused.
    pub fn reserves<'a>(&self, topic: &str, states: impl Iterator<Item = &'a str>) -> bool {
        let mut states = states.filter_map(|text| text.parse::<ImportState>().ok());
        let is_copy = |it: ImportState| {
            matches!(it.phase, Phase::Truncating | Phase::Copying) && it.owner == owner(&self.name)
        };
        self.filter().unwrap_or_default().matches(topic)
            && (self.target.as_ref().is_none_or(|target| target.release.is_none()) || states.any(is_copy))
    }

    /// Returns whether an agent that runs with this definition can go on with `other`.
    pub(super) fn is_same_work(&self, other: &Definition) -> bool {
        let work = |it: &Definition| it.target.as_ref().map(|target| (target.paused, target.release.clone()));
        let has_same_topics = self.topics == other.topics && self.exclude == other.exclude;
        has_same_topics && self.source_config == other.source_config && work(self) == work(other)
    }
}

/// Returns the name of a mirror's own topic.
pub(super) fn topic_name(mirror: &str) -> String {
    format!("{}{mirror}", keys::TOPIC_PREFIX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(key: &'static str, value: &str) -> Definition {
        Definition::read("dr", &|name| (name == key).then(|| value.to_owned()))
    }

    #[test]
    fn an_unreadable_target_is_not_the_default() {
        let release = Some(Selection::default().request(ReleaseOptions::default(), true));
        let target = Target { paused: true, release, ..Target::default() };
        assert_eq!(with(keys::TARGET, &target.text()).target().unwrap(), &target);
        assert_eq!(with(keys::SOURCE, "a:1").target().unwrap(), &Target::default());
        for text in ["paused", r#"{"later":1}"#, r#"{"release":{}}"#] {
            assert!(with(keys::TARGET, text).target().is_err(), "{text}");
        }
    }

    #[test]
    fn the_selected_names_are_reserved_until_the_release() {
        let mirror = with(keys::EXCLUDE, "own-.*");
        let reserved =
            ["orders", "own-1", "__consumer_offsets"].map(|it| mirror.reserves(it, std::iter::empty()));
        assert_eq!(reserved, [true, false, false]);
        assert!(with(keys::TARGET, "unreadable").reserves("orders", std::iter::empty()));

        let release = Some(Selection::default().request(ReleaseOptions::default(), false));
        let requested = with(keys::TARGET, &Target { release, ..Target::default() }.text());
        let states =
            [(Phase::Copying, "mirror.dr"), (Phase::Frozen, "mirror.dr"), (Phase::Copying, "mirror.other")];
        let states =
            states.map(|(phase, owner)| ImportState::new(phase, owner, uuid_text::random()).to_string());
        assert_eq!(
            states.map(|it| requested.reserves("orders", [it.as_str()].into_iter())),
            [true, false, false]
        );
    }

    #[test]
    fn the_names_of_recopied_topics_fit_into_a_setting() {
        let (mut target, names) =
            (Target::default(), Vec::from_iter((0..500).map(|it| format!("{it:0249}"))));
        for _ in 0..2 {
            target.add_recopied(names.iter().map(String::as_str).chain([SCHEMAS_TOPIC]).collect());
        }
        assert_eq!(target.recopied[..2], [SCHEMAS_TOPIC, &names[0]]);
        assert!(target.text().len() < 16_000);
    }

    #[test]
    fn a_throttle_does_not_restart_the_agent() {
        let plain = with(keys::THROTTLE, "0");
        assert_eq!(plain.throttle, None);
        assert!(plain.is_same_work(&with(keys::THROTTLE, "5")));
        assert!(plain.is_same_work(&with(keys::TARGET, r#"{"denied_before":[]}"#)));
        assert!(!plain.is_same_work(&with(keys::TARGET, r#"{"paused":true}"#)));
        assert!(!plain.is_same_work(&with(keys::SOURCE_CONFIG, "a=b")));
        assert!(!plain.is_same_work(&with(keys::EXCLUDE, "a")));
    }
}
