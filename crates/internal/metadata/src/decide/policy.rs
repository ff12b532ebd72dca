//! The changes of topics that a policy can forbid (Kafka's `CreateTopicPolicy` and `AlterConfigPolicy`).

use crate::image::config::ConfigMap;

/// A valid change of a topic, for [`ConfigRules::check_policy`](super::ConfigRules::check_policy).
// Exhaustive: a policy that ignored a new kind of change would permit it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TopicChange<'a> {
    /// The topic is created. Defaults and manual assignments have been resolved to numbers.
    Create {
        /// The number of partitions.
        partitions: usize,
        /// The number of replicas of each.
        replication_factor: usize,
        /// The topic's overrides.
        configs: &'a ConfigMap,
    },
    /// The topic grows to this number of partitions.
    Partitions(usize),
    /// A reassignment changes the number of a partition's replicas to this one.
    ReplicationFactor(usize),
    /// The overrides of an existing topic are replaced.
    Configs {
        /// The overrides before the change.
        old: &'a ConfigMap,
        /// The overrides after it.
        new: &'a ConfigMap,
    },
}
