//! Metadata versions and feature levels of Kafka 4.4: names, ranges, defaults, dependencies.

use std::collections::BTreeMap;

use ottla_base::sort::CollectBTree;
use ottla_protocol::messages::broker_registration_request;

/// The name of the feature that every cluster has.
pub const METADATA_VERSION: &str = "metadata.version";
/// The raft protocol's feature; its level lives in control records, never in a `FeatureLevelRecord`.
pub const KRAFT_VERSION: &str = "kraft.version";
/// Marks a node that can import topics. It is never finalized, so that the cluster can still move to Apache Kafka.
pub const IMPORT: &str = "ottla.import";
/// The levels of [`IMPORT`] that this node registers. Level 0 lets an Apache Kafka controller accept the registration.
pub const IMPORT_LEVELS: LevelRange = LevelRange { min: 0, max: 1 };
/// Marks a node that takes part in [elections by log end](crate::decide::log_end_report). Like [`IMPORT`], it is registered with the
/// levels 0 and 1, and never finalized.
pub const LOG_COMPARISON: &str = "ottla.log.comparison";
/// A broker registers the `min.insync.replicas` of its file as the highest level of this feature, which is never finalized.
pub const STATIC_MIN_ISR: &str = "ottla.min.insync.replicas";
/// A broker that may be replaced soon after it falls silent registers the length of its leader lease, in milliseconds, as the highest
/// level of this feature, which is never finalized.
pub const SHORT_LEASE: &str = "ottla.lease.ms";
/// The feature of the controllers that respect [pins](pin). It is never finalized.
pub const PINNING: &str = "ottla.pinning";
/// The start of the features with which such a broker keeps the leaderships of a topic for its whole session. The topic's ID follows,
/// or `*` for all topics.
const PIN: &str = "ottla.pinned=";
/// Eligible leader replicas (KIP-966).
pub const ELIGIBLE_LEADER_REPLICAS: &str = "eligible.leader.replicas.version";

/// A level of `metadata.version`, between [`MetadataVersion::MINIMUM`] and [`MetadataVersion::TESTED`].
///
/// A new cluster starts at [`MetadataVersion::LATEST`], which Apache Kafka 4.3 nodes and tools also support.
/// Upgrading to [`MetadataVersion::HIGHEST`] is explicit, because most levels cannot be downgraded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MetadataVersion(i16);

/// Release names of the levels from 7 on, and whether a level changed the format of metadata records.
const VERSIONS: [(&str, bool); 28] = [
    ("3.3-IV3", true),
    ("3.4-IV0", true),
    ("3.5-IV0", false),
    ("3.5-IV1", false),
    ("3.5-IV2", true),
    ("3.6-IV0", false),
    ("3.6-IV1", true),
    ("3.6-IV2", true),
    ("3.7-IV0", true),
    ("3.7-IV1", false),
    ("3.7-IV2", true),
    ("3.7-IV3", false),
    ("3.7-IV4", false),
    ("3.8-IV0", false),
    ("3.9-IV0", false),
    ("4.0-IV0", false),
    ("4.0-IV1", true),
    ("4.0-IV2", false),
    ("4.0-IV3", false),
    ("4.1-IV0", false),
    ("4.1-IV1", false),
    ("4.2-IV0", false),
    ("4.2-IV1", false),
    ("4.3-IV0", true),
    ("4.4-IV0", false),
    ("4.4-IV1", true),
    ("4.4-IV2", true),
    ("4.5-IV0", false),
];

impl MetadataVersion {
    /// The lowest level 4.x can run (3.3-IV3).
    pub const MINIMUM: MetadataVersion = MetadataVersion(7);
    /// The default for a new cluster: the latest level of 4.3 (4.3-IV0).
    pub const LATEST: MetadataVersion = MetadataVersion(30);
    /// The highest level that a cluster can be raised to: the latest of 4.4 (4.4-IV2).
    pub const HIGHEST: MetadataVersion = MetadataVersion(33);
    /// The unstable level in Kafka 4.4 (4.5-IV0), available only with `unstable.feature.versions.enable`.
    pub const TESTED: MetadataVersion = MetadataVersion(34);

    /// The version with this level, if this release knows it.
    pub fn from_level(level: i16) -> Option<MetadataVersion> {
        (Self::MINIMUM.0..=Self::TESTED.0).contains(&level).then_some(MetadataVersion(level))
    }

    /// The version a release name stands for: `4.3`, `4.3.1` or `4.3-IV0`; a release means its last level.
    pub fn from_release(name: &str) -> Option<MetadataVersion> {
        Self::from_tested_release(name).filter(|version| *version <= Self::HIGHEST)
    }

    /// Like [`MetadataVersion::from_release`], but also accepts unstable versions.
    pub fn from_tested_release(name: &str) -> Option<MetadataVersion> {
        let mut dots = name.match_indices('.').map(|(at, _)| at);
        let release = match dots.nth(1) {
            Some(second) => &name[..second],
            None => name,
        };
        let matches = |full: &str| full == name || full.split_once("-IV").is_some_and(|(r, _)| r == release);
        let at = VERSIONS.iter().rposition(|(full, _)| matches(full))?;
        Some(MetadataVersion(Self::MINIMUM.0 + at as i16))
    }

    /// The level written in a `FeatureLevelRecord`.
    pub fn level(self) -> i16 {
        self.0
    }

    /// The release name, for instance `4.3-IV0`.
    pub fn name(self) -> &'static str {
        VERSIONS[(self.0 - Self::MINIMUM.0) as usize].0
    }

    /// True when going between the two versions crosses a change of record formats, so that it cannot be undone.
    pub(crate) fn metadata_changes_between(self, other: MetadataVersion) -> bool {
        let (low, high) = if self < other { (self, other) } else { (other, self) };
        (low.0 + 1..=high.0).any(|level| VERSIONS[(level - Self::MINIMUM.0) as usize].1)
    }

    /// SCRAM credentials in metadata (3.5-IV2).
    pub fn has_scram(self) -> bool {
        self.0 >= 11
    }

    /// Every node reads version 4 of the offset values in `__consumer_offsets` (KIP-915, 3.5-IV2).
    pub fn has_flexible_offsets(self) -> bool {
        self.0 >= 11
    }

    /// An ISR shrink must bump the leader epoch (before 3.6-IV0, KAFKA-15021).
    pub(crate) fn bumps_epoch_on_shrink(self) -> bool {
        self.0 < 12
    }

    /// Metadata transactions (KIP-868, 3.6-IV1).
    pub fn has_transactions(self) -> bool {
        self.0 >= 13
    }

    /// Delegation tokens in metadata (3.6-IV2).
    pub(crate) fn has_delegation_tokens(self) -> bool {
        self.0 >= 14
    }

    /// Controller registration (KIP-919, 3.7-IV0).
    pub fn has_controller_registration(self) -> bool {
        self.0 >= 15
    }

    /// Client metrics subscriptions as config resources (KIP-714, 3.7-IV0).
    pub(crate) fn has_client_metrics(self) -> bool {
        self.0 >= 15
    }

    /// Groups as config resources (KIP-848, 4.0-IV0).
    pub(crate) fn has_group_configs(self) -> bool {
        self.0 >= 22
    }

    /// The ACL operation TWO_PHASE_COMMIT (KIP-939, 4.1-IV0).
    pub(crate) fn has_two_phase_commit_acls(self) -> bool {
        self.0 >= 26
    }

    /// Log directories in registrations and assignments (KIP-858, 3.7-IV2).
    pub fn has_directories(self) -> bool {
        self.0 >= 17
    }

    /// Eligible leader replicas in partition records (KIP-966, 4.0-IV1).
    pub fn has_elr(self) -> bool {
        self.0 >= 23
    }

    /// Cordoned log directories (KIP-1066, 4.3-IV0).
    pub(crate) fn has_cordoned_dirs(self) -> bool {
        self.0 >= 30
    }

    /// CIDR blocks as ACL hosts (KIP-1276, 4.4-IV1).
    pub(crate) fn has_host_blocks(self) -> bool {
        self.0 >= 32
    }

    /// Controller unregistration (KIP-1312, 4.4-IV2).
    pub(crate) fn has_controller_unregistration(self) -> bool {
        self.0 >= 33
    }

    /// Version to write `RegisterBrokerRecord` in.
    pub fn register_broker_record(self) -> i16 {
        match self.0 {
            30.. => 4,
            17.. => 3,
            8.. => 2,
            _ => 1,
        }
    }

    /// Version to write `PartitionRecord` and `PartitionChangeRecord` in.
    pub fn partition_record(self) -> i16 {
        match self.0 {
            23.. => 2,
            17.. => 1,
            _ => 0,
        }
    }

    /// Version in which brokers send Fetch to each other.
    pub fn fetch_request(self) -> i16 {
        match self.0 {
            27.. => 18,
            21.. => 17,
            19.. => 16,
            10.. => 15,
            9.. => 14,
            _ => 13,
        }
    }

    /// Version in which brokers send ListOffsets to each other.
    pub fn list_offsets_request(self) -> i16 {
        match self.0 {
            29.. => 11,
            25.. => 10,
            21.. => 9,
            9.. => 8,
            _ => 7,
        }
    }
}

/// An inclusive range of feature levels.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LevelRange {
    /// Lowest level.
    pub min: i16,
    /// Highest level.
    pub max: i16,
}

impl std::fmt::Display for LevelRange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.min == self.max { write!(f, "{}", self.min) } else { write!(f, "{}-{}", self.min, self.max) }
    }
}

impl LevelRange {
    /// The range of a node that does not know a feature: only level 0 (disabled).
    pub const DISABLED: LevelRange = LevelRange { min: 0, max: 0 };

    /// Returns whether `level` is in the range.
    pub fn contains(self, level: i16) -> bool {
        (self.min..=self.max).contains(&level)
    }
}

/// A feature besides `metadata.version`.
#[derive(Debug)]
pub struct Feature {
    /// Its name in records and requests.
    pub name: &'static str,
    /// Its highest production level; the lowest is 0.
    pub max: i16,
    /// (level, metadata.version level) pairs: the level a new cluster gets from that metadata.version on.
    defaults: &'static [(i16, i16)],
    /// The metadata.version level it needs when it is above 0.
    needs_metadata_version: i16,
}

/// Every production feature of 4.4 besides `metadata.version`, in name order.
pub const FEATURES: [Feature; 6] = [
    Feature { name: ELIGIBLE_LEADER_REPLICAS, max: 1, defaults: &[(1, 26)], needs_metadata_version: 23 },
    Feature { name: "group.version", max: 1, defaults: &[(1, 22)], needs_metadata_version: 7 },
    Feature { name: KRAFT_VERSION, max: 1, defaults: &[(1, 21)], needs_metadata_version: 7 },
    Feature { name: "share.version", max: 2, defaults: &[(1, 28), (2, 31)], needs_metadata_version: 7 },
    Feature { name: "streams.version", max: 1, defaults: &[(1, 29)], needs_metadata_version: 7 },
    Feature { name: "transaction.version", max: 2, defaults: &[(2, 24)], needs_metadata_version: 7 },
];

impl Feature {
    /// The feature with this name.
    pub fn named(name: &str) -> Option<&'static Feature> {
        FEATURES.iter().find(|feature| feature.name == name)
    }

    /// The level a cluster formatted at `version` gets.
    pub fn default_level(&self, version: MetadataVersion) -> i16 {
        let fits = |&&(_, from): &&(i16, i16)| from <= version.level();
        self.defaults.iter().rfind(fits).map_or(0, |&(level, _)| level)
    }

    /// Returns Kafka's message if `level` needs a higher metadata version than `version`.
    pub fn unmet_dependency(&self, level: i16, version: Option<MetadataVersion>) -> Option<String> {
        if level < 1 {
            return None;
        }
        let reached = version.map_or(0, MetadataVersion::level);
        if reached < MetadataVersion::MINIMUM.level() {
            return Some(format!(
                "{} could not be set to {level} because it depends on metadata.version={} ({})",
                self.name,
                MetadataVersion::MINIMUM.level(),
                MetadataVersion::MINIMUM.name()
            ));
        }
        (reached < self.needs_metadata_version).then(|| {
            format!(
                "{} could not be set to {level} because it depends on {METADATA_VERSION} level {}",
                self.name, self.needs_metadata_version
            )
        })
    }
}

/// Returns the supported levels by feature name, for ApiVersions, registrations and feature updates.
pub fn supported() -> BTreeMap<String, LevelRange> {
    supported_by(FeatureSet::Finished)
}

/// Like [`supported`], optionally including unstable levels.
pub fn supported_by(offer: FeatureSet) -> BTreeMap<String, LevelRange> {
    let names = FEATURES.iter().map(|feature| feature.name).chain([METADATA_VERSION]);
    names.map(|name| (name.to_owned(), offer.range(name))).collect_btree()
}

/// Returns [`supported`], [`IMPORT`], [`LOG_COMPARISON`] and [`PINNING`] in the form of a BrokerRegistration request.
pub fn registered() -> Vec<broker_registration_request::Feature> {
    registered_by(FeatureSet::Finished)
}

/// Like [`registered`], optionally including unstable levels.
pub fn registered_by(offer: FeatureSet) -> Vec<broker_registration_request::Feature> {
    let feature = |(name, range): (String, LevelRange)| broker_registration_request::Feature {
        name,
        min_supported_version: range.min,
        max_supported_version: range.max,
    };
    let flag = LevelRange { min: 0, max: 1 };
    let own = [(IMPORT, IMPORT_LEVELS), (LOG_COMPARISON, flag), (PINNING, flag)]
        .map(|(name, levels)| (name.to_owned(), levels));
    supported_by(offer).into_iter().chain(own).map(feature).collect()
}

/// Returns [`STATIC_MIN_ISR`] in the form of a BrokerRegistration request.
pub fn static_min_isr(value: i32) -> broker_registration_request::Feature {
    setting(STATIC_MIN_ISR, value)
}

/// Returns [`SHORT_LEASE`] in the form of a BrokerRegistration request.
pub fn short_lease(lease_ms: i16) -> broker_registration_request::Feature {
    setting(SHORT_LEASE, lease_ms.into())
}

/// Returns the lease of a broker that may be replaced soon after it falls silent.
pub fn short_lease_ms(image: &crate::Image, broker: &crate::image::Broker) -> Option<i16> {
    // At older versions, a broker does not change its registration.
    broker
        .features
        .get(SHORT_LEASE)
        .filter(|_| image.metadata_version().has_directories())
        .map(|levels| levels.max)
}

/// Returns the feature that pins a topic, or all topics, in the form of a BrokerRegistration request.
pub fn pin(topic: Option<uuid::Uuid>) -> broker_registration_request::Feature {
    setting(
        &format!(
            "{PIN}{}",
            topic.map_or("*".to_owned(), |id| ottla_base::uuid_text::encode(&id).to_string())
        ),
        1,
    )
}

/// Returns whether a broker has [pinned](pin) a topic.
pub fn is_pinned(broker: &crate::image::Broker, topic: uuid::Uuid) -> bool {
    [None, Some(topic)].into_iter().any(|topic| broker.features.contains_key(&pin(topic).name))
}

/// Returns whether a feature is a [pin].
pub(crate) fn is_pin(name: &str) -> bool {
    name.starts_with(PIN)
}

fn setting(name: &str, value: i32) -> broker_registration_request::Feature {
    broker_registration_request::Feature {
        name: name.to_owned(),
        min_supported_version: 0,
        max_supported_version: value.try_into().unwrap_or(i16::MAX),
    }
}

/// The range this node supports of one feature; unknown features are off.
pub fn supported_range(name: &str) -> LevelRange {
    FeatureSet::Finished.range(name)
}

/// The set of feature levels that a node supports (`unstable.feature.versions.enable`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum FeatureSet {
    /// Only production-ready levels.
    #[default]
    Finished,
    /// Unstable levels too.
    Unstable,
}

impl FeatureSet {
    /// Converts the value of `unstable.feature.versions.enable`.
    pub fn of(unstable: bool) -> FeatureSet {
        if unstable { FeatureSet::Unstable } else { FeatureSet::Finished }
    }

    /// The highest metadata version in it.
    pub fn highest(self) -> MetadataVersion {
        match self {
            FeatureSet::Finished => MetadataVersion::HIGHEST,
            FeatureSet::Unstable => MetadataVersion::TESTED,
        }
    }

    /// Returns the default metadata version for formatting a new cluster.
    pub fn newest(self) -> MetadataVersion {
        match self {
            FeatureSet::Finished => MetadataVersion::LATEST,
            FeatureSet::Unstable => MetadataVersion::TESTED,
        }
    }

    /// The range of one feature; unknown features are off.
    pub fn range(self, name: &str) -> LevelRange {
        match (name, Feature::named(name)) {
            (METADATA_VERSION, _) => {
                LevelRange { min: MetadataVersion::MINIMUM.level(), max: self.highest().level() }
            }
            (_, Some(feature)) => LevelRange { min: 0, max: feature.max },
            (_, None) => LevelRange::DISABLED,
        }
    }
}

/// The feature levels a cluster formatted at `version` starts with, above 0 only and without `kraft.version`
/// and `metadata.version`.
pub fn defaults(version: MetadataVersion) -> BTreeMap<String, i16> {
    FEATURES
        .iter()
        .filter(|feature| feature.name != KRAFT_VERSION)
        .map(|feature| (feature.name.to_owned(), feature.default_level(version)))
        .filter(|&(_, level)| level > 0)
        .collect_btree()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn release_names_find_their_last_level() {
        let level = |name| MetadataVersion::from_release(name).map(MetadataVersion::level);
        assert_eq!(level("4.3"), Some(30));
        assert_eq!(level("4.3.1"), Some(30));
        assert_eq!(level("4.0"), Some(25));
        assert_eq!(level("4.0-IV1"), Some(23));
        assert_eq!(level("3.3-IV3"), Some(7));
        assert_eq!(level("4.4"), Some(33));
        assert_eq!(level("4.4.0"), Some(33));
        assert_eq!(level("4.4-IV0"), Some(31));
        assert_eq!(level("4.5"), None);
        assert_eq!(level("3"), None);
        assert_eq!(MetadataVersion::from_tested_release("4.5-IV0"), Some(MetadataVersion::TESTED));
        assert_eq!(MetadataVersion::LATEST.name(), "4.3-IV0");
        assert_eq!(MetadataVersion::HIGHEST.name(), "4.4-IV2");
    }

    #[test]
    fn defaults_of_a_new_cluster_follow_its_metadata_version() {
        let at = |level| defaults(MetadataVersion::from_level(level).unwrap());
        let expect = |pairs: &[(&str, i16)]| pairs.iter().map(|&(n, l)| (n.to_owned(), l)).collect();
        assert_eq!(at(21), BTreeMap::new());
        assert_eq!(at(25), expect(&[("group.version", 1), ("transaction.version", 2)]));
        assert_eq!(
            at(30),
            expect(&[
                (ELIGIBLE_LEADER_REPLICAS, 1),
                ("group.version", 1),
                ("share.version", 1),
                ("streams.version", 1),
                ("transaction.version", 2),
            ])
        );
        assert_eq!(at(30).get("share.version"), Some(&1));
        assert_eq!(at(31).get("share.version"), Some(&2));
        assert_eq!(at(33).len(), at(30).len());
    }

    #[test]
    fn format_changes_block_downgrades_across_them() {
        let version = |level| MetadataVersion::from_level(level).unwrap();
        assert!(!version(25).metadata_changes_between(version(29)));
        assert!(version(30).metadata_changes_between(version(29)));
        assert!(version(22).metadata_changes_between(version(23)));
        assert!(!version(23).metadata_changes_between(version(23)));
        assert!(!version(31).metadata_changes_between(version(30)));
        assert!(version(31).metadata_changes_between(version(32)));
        assert!(version(33).metadata_changes_between(version(32)));
    }

    #[test]
    fn record_versions_follow_the_metadata_version() {
        let versions = |level| {
            let version = MetadataVersion::from_level(level).unwrap();
            (version.register_broker_record(), version.partition_record())
        };
        assert_eq!(versions(7), (1, 0));
        assert_eq!(versions(8), (2, 0));
        assert_eq!(versions(17), (3, 1));
        assert_eq!(versions(23), (3, 2));
        assert_eq!(versions(30), (4, 2));
    }
}
