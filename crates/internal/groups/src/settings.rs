//! The configuration and cluster metadata shared by a node's shards. Both are immutable snapshots, replaced
//! through [`Shard::configure`](crate::Shard::configure).

use std::fmt;
use std::sync::Arc;

use uuid::Uuid;

use crate::config::Config;
use crate::consumer::{ConsumerConfig, Topic, Topics};
use crate::share::ShareConfig;
use crate::streams::StreamsConfig;

/// The cluster metadata that groups need (Kafka's `CoordinatorMetadataImage`).
pub trait CoordinatorMetadataImage: Topics + fmt::Debug + Send + Sync {
    /// The name of a topic, if it exists.
    fn topic_name(&self, id: Uuid) -> Option<String>;

    /// The names of all topics.
    fn topic_names(&self) -> Vec<Arc<str>>;

    /// Returns the image's position in the metadata log.
    fn version(&self) -> i64;

    /// Returns the image version in which a topic was last created.
    fn newest_topic_version(&self) -> i64;

    /// Returns a group-level config such as `consumer.session.timeout.ms`, clamped to the node's limits.
    fn group_setting(&self, group: &str, key: &str) -> Option<i32>;

    /// Returns a group-level config as text, for values such as large numbers and comma-separated lists.
    fn group_text(&self, _group: &str, _key: &str) -> Option<String> {
        None
    }

    /// Returns whether every release that may load `__consumer_offsets` reads version 4 of offset values. Kafka 3.3 does
    /// not.
    fn has_flexible_offsets(&self) -> bool {
        true
    }
}

/// The metadata of a cluster without topics.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct NoMetadata;

impl Topics for NoMetadata {
    fn topic(&self, _: &str) -> Option<Topic> {
        None
    }
}

impl CoordinatorMetadataImage for NoMetadata {
    fn topic_name(&self, _: Uuid) -> Option<String> {
        None
    }

    fn topic_names(&self) -> Vec<Arc<str>> {
        Vec::new()
    }

    fn version(&self) -> i64 {
        0
    }

    fn newest_topic_version(&self) -> i64 {
        0
    }

    fn group_setting(&self, _: &str, _: &str) -> Option<i32> {
        None
    }
}

/// The configuration of every group type and the cluster metadata, shared by a node's shards.
#[derive(Debug, Clone)]
pub struct Settings {
    /// Classic groups, and offsets.
    pub classic: Config,
    /// Consumer groups.
    pub consumer: ConsumerConfig,
    /// Share groups.
    pub share: ShareConfig,
    /// Streams groups.
    pub streams: StreamsConfig,
    /// Whether members get a shorter heartbeat interval while an assignment change is likely. Kafka always
    /// sends the configured interval.
    pub early_heartbeats: bool,
    /// The cluster metadata.
    pub image: Arc<dyn CoordinatorMetadataImage>,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            classic: Config::default(),
            consumer: ConsumerConfig::default(),
            share: ShareConfig::default(),
            streams: StreamsConfig::default(),
            early_heartbeats: false,
            image: Arc::new(NoMetadata),
        }
    }
}

fn listed(text: &str) -> Vec<String> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty()).map(str::to_owned).collect()
}

impl From<Config> for Settings {
    fn from(classic: Config) -> Settings {
        Settings { classic, ..Settings::default() }
    }
}

impl Settings {
    /// Returns a boolean group-level config, if it is set.
    fn is_on(&self, group: &str, key: &str) -> Option<bool> {
        self.image.group_text(group, key)?.parse().ok()
    }

    /// The settings of one share group.
    pub(crate) fn of_share_group(&self, group: &str) -> ShareConfig {
        let own = |key| self.image.group_setting(group, key);
        let node = &self.share;
        ShareConfig {
            session_timeout_ms: own("share.session.timeout.ms").unwrap_or(node.session_timeout_ms),
            heartbeat_interval_ms: own("share.heartbeat.interval.ms").unwrap_or(node.heartbeat_interval_ms),
            assignment_interval_ms: own("share.assignment.interval.ms")
                .map_or(node.assignment_interval_ms, i64::from),
            offloads: self.is_on(group, "share.assignor.offload.enable").unwrap_or(node.offloads),
            ..node.clone()
        }
    }

    /// The settings of one streams group.
    pub(crate) fn of_streams_group(&self, group: &str) -> StreamsConfig {
        let own = |key| self.image.group_setting(group, key);
        let text = |key| self.image.group_text(group, key);
        let node = &self.streams;
        StreamsConfig {
            session_timeout_ms: own("streams.session.timeout.ms").unwrap_or(node.session_timeout_ms),
            heartbeat_interval_ms: own("streams.heartbeat.interval.ms").unwrap_or(node.heartbeat_interval_ms),
            assignment_interval_ms: own("streams.assignment.interval.ms")
                .map_or(node.assignment_interval_ms, i64::from),
            offloads: self.is_on(group, "streams.assignor.offload.enable").unwrap_or(node.offloads),
            initial_rebalance_delay_ms: own("streams.initial.rebalance.delay.ms")
                .unwrap_or(node.initial_rebalance_delay_ms),
            num_standby_replicas: own("streams.num.standby.replicas").unwrap_or(node.num_standby_replicas),
            num_warmup_replicas: own("streams.num.warmup.replicas").unwrap_or(node.num_warmup_replicas),
            task_offset_interval_ms: own("streams.task.offset.interval.ms")
                .unwrap_or(node.task_offset_interval_ms),
            acceptable_recovery_lag: text("streams.acceptable.recovery.lag")
                .and_then(|lag| lag.parse().ok())
                .unwrap_or(node.acceptable_recovery_lag),
            rack_aware_assignment_tags: text("streams.rack.aware.assignment.tags")
                .map_or_else(|| node.rack_aware_assignment_tags.clone(), |tags| listed(&tags)),
            ..node.clone()
        }
    }

    /// Returns the settings of one consumer group: the node's defaults with the group's overrides.
    pub(crate) fn of_consumer_group(&self, group: &str) -> ConsumerConfig {
        let own = |key| self.image.group_setting(group, key);
        let node = &self.consumer;
        ConsumerConfig {
            session_timeout_ms: own("consumer.session.timeout.ms").unwrap_or(node.session_timeout_ms),
            heartbeat_interval_ms: own("consumer.heartbeat.interval.ms")
                .unwrap_or(node.heartbeat_interval_ms),
            assignment_interval_ms: own("consumer.assignment.interval.ms")
                .map_or(node.assignment_interval_ms, i64::from),
            offloads: self.is_on(group, "consumer.assignor.offload.enable").unwrap_or(node.offloads),
            ..node.clone()
        }
    }
}
