//! This node's partitions, log directories and the state that they share (Kafka's `ReplicaManager`).

use std::cmp::Ordering;
use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use ottla_config::{NodeConfig, Overrides, TopicConfig};
use ottla_metadata::Image;
use ottla_metadata::image::{self, ConfigResource};
use ottla_metrics::{Count, TopicTrafficRegistry};
use ottla_protocol::ErrorCode;
use parking_lot::Mutex;
use tokio::sync::watch;
use uuid::Uuid;

use super::{Partition, PartitionTable};
use crate::alarms::Alarm;
use crate::config::dynamic::DynamicConfig;
use crate::lifecycle::Lifecycle;
use crate::metadata::cache::MetadataCache;
use crate::partition::broker_registry::BrokerRegistry;
use crate::start_error::FailedDir;
use crate::storage::dirs::{Dir, Dirs, NewIds};
use crate::storage::disk_pool::DiskPool;
use crate::storage::watched_disk::OpenFiles;

/// The threads for blocking work that belongs to no single log directory.
const BACKGROUND_THREADS: usize = 4;
/// The limit on remembered preferred log directories.
const MAX_PREFERRED_DIRS: usize = 100_000;

/// The replicas of this node.
pub(crate) struct ReplicaManager {
    config: Arc<DynamicConfig>,
    metadata: Arc<MetadataCache>,
    lifecycle: Arc<Lifecycle>,
    partitions: PartitionTable,
    brokers: Arc<BrokerRegistry>,
    dirs: Vec<Arc<Dir>>,
    /// Log directories that failed at startup.
    failed_dirs: Vec<FailedDir>,
    new_dir_ids: Arc<NewIds>,
    /// Preferred log directories (AlterReplicaLogDirs) of partitions that are not on this node yet.
    preferred_dirs: Mutex<HashMap<(String, i32), usize>>,
    background: DiskPool,
    open_files: Arc<OpenFiles>,
    traffic: TopicTrafficRegistry,
    isr_shrinks: Count,
    isr_expands: Count,
    /// See [`ReplicaManager::begin`].
    begun: OnceLock<()>,
}

impl ReplicaManager {
    /// Creates a manager with no partitions.
    pub(crate) fn new(
        config: Arc<DynamicConfig>,
        metadata: Arc<MetadataCache>,
        lifecycle: Arc<Lifecycle>,
        dirs: &Dirs,
    ) -> ReplicaManager {
        let background = DiskPool::new("background", BACKGROUND_THREADS);
        background.attach(&lifecycle);
        dirs.all.iter().for_each(|dir| dir.io().attach(&lifecycle));
        ReplicaManager {
            brokers: BrokerRegistry::of(config.file()),
            config,
            metadata,
            lifecycle,
            partitions: PartitionTable::default(),
            dirs: dirs.all.clone(),
            failed_dirs: dirs.failed.clone(),
            new_dir_ids: dirs.new_ids.clone(),
            preferred_dirs: Mutex::default(),
            background,
            open_files: dirs.open_files.clone(),
            traffic: TopicTrafficRegistry::default(),
            isr_shrinks: Count::default(),
            isr_expands: Count::default(),
            begun: OnceLock::new(),
        }
    }

    /// Prepares the log directories. Call it when the metadata has caught up, before the first log is opened.
    pub(crate) fn begin(&self) {
        let dirs = self.dirs.iter().filter(|_| self.static_config().roles.broker);
        self.begun.get_or_init(|| dirs.for_each(|dir| dir.prepare(&self.dirs, &self.brokers.alarms)));
    }

    pub(crate) fn has_begun(&self) -> bool {
        self.begun.get().is_some()
    }

    pub(crate) fn node_id(&self) -> i32 {
        self.config.node_id()
    }

    /// Returns the effective configuration.
    pub(crate) fn config(&self) -> Arc<NodeConfig> {
        self.config.current()
    }

    /// Returns the static configuration, without dynamic overrides.
    pub(crate) fn static_config(&self) -> &NodeConfig {
        self.config.file()
    }

    pub(crate) fn dynamic_config(&self) -> &Arc<DynamicConfig> {
        &self.config
    }

    pub(crate) fn metadata(&self) -> &Arc<MetadataCache> {
        &self.metadata
    }

    /// Returns the metadata image that clients see.
    pub(crate) fn image(&self) -> Arc<Image> {
        self.metadata.image()
    }

    /// Subscribes to new metadata images. The value is the image's offset.
    pub(crate) fn image_changes(&self) -> watch::Receiver<i64> {
        self.metadata.changes()
    }

    /// Returns the node's lifecycle state.
    pub(crate) fn lifecycle(&self) -> &Arc<Lifecycle> {
        &self.lifecycle
    }

    /// Reports a fatal error. See [`Lifecycle::fail`].
    pub(crate) fn fail(&self, why: &str) {
        self.lifecycle.fail(why);
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.lifecycle.is_stopping()
    }

    pub(crate) fn partitions(&self) -> &PartitionTable {
        &self.partitions
    }

    /// Looks up a local partition by topic name.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC_OR_PARTITION`, `NOT_LEADER_OR_FOLLOWER`, or `KAFKA_STORAGE_ERROR` if the replica is
    /// offline.
    pub(crate) fn by_name(&self, topic: &str, index: i32) -> Result<Arc<Partition>, ErrorCode> {
        self.partitions.by_name(topic, index).ok_or_else(|| {
            let image = self.image();
            let offline = image.topics.id_of(topic).is_some_and(|id| self.partitions.is_offline(id, index));
            missing_partition_error(offline, image.partition(topic, index))
        })
    }

    /// Looks up a local partition by topic id.
    ///
    /// # Errors
    /// As [`ReplicaManager::by_name`], and `UNKNOWN_TOPIC_ID`.
    pub(crate) fn by_id(&self, topic: Uuid, index: i32) -> Result<Arc<Partition>, ErrorCode> {
        self.partitions.by_id(topic, index).ok_or_else(|| match self.image().topics.by_id(topic) {
            Some(known) => {
                missing_partition_error(self.partitions.is_offline(topic, index), known.partition(index))
            }
            None => ErrorCode::UnknownTopicId,
        })
    }

    /// Returns the cluster state that the partitions share.
    pub(crate) fn brokers(&self) -> &Arc<BrokerRegistry> {
        &self.brokers
    }

    pub(crate) fn dirs(&self) -> &[Arc<Dir>] {
        &self.dirs
    }

    /// Returns the log directories that failed at startup. They stay offline until a restart.
    pub(crate) fn failed_dirs(&self) -> &[FailedDir] {
        &self.failed_dirs
    }

    /// Returns the directory ids that wait for a newer metadata version.
    pub(crate) fn new_dir_ids(&self) -> &NewIds {
        &self.new_dir_ids
    }

    /// Returns whether any log directory is offline.
    pub(crate) fn has_offline_dir(&self) -> bool {
        !self.failed_dirs.is_empty() || self.dirs.iter().any(|dir| !dir.is_online())
    }

    /// Stops fetching the partitions in offline log directories.
    pub(crate) fn stop_following_offline(&self) {
        for partition in self.partitions.all() {
            if !self.dirs[partition.dir()].is_online() {
                self.brokers.notify_fetcher(&partition);
            }
        }
    }

    /// Remembers the preferred log directory of a partition that is not on this node yet.
    pub(crate) fn set_preferred_dir(&self, topic: &str, index: i32, dir: usize) {
        let mut preferred_dirs = self.preferred_dirs.lock();
        if preferred_dirs.len() < MAX_PREFERRED_DIRS {
            preferred_dirs.insert((topic.to_owned(), index), dir);
        }
    }

    /// Removes and returns a partition's preferred log directory.
    pub(crate) fn take_preferred_dir(&self, topic: &str, index: i32) -> Option<usize> {
        let mut preferred_dirs = self.preferred_dirs.lock();
        if preferred_dirs.is_empty() { None } else { preferred_dirs.remove(&(topic.to_owned(), index)) }
    }

    /// Returns the queue for blocking work that belongs to no single log directory.
    pub(crate) fn background(&self) -> &DiskPool {
        &self.background
    }

    /// Returns the count of open log files.
    pub(crate) fn open_files(&self) -> &OpenFiles {
        &self.open_files
    }

    /// Waits until all queued disk work is done.
    pub(crate) fn stop_disk_threads(&self) {
        self.background.stop();
        self.dirs.iter().for_each(|dir| dir.io().stop());
    }

    pub(crate) fn producer_expiry_ms(&self) -> i64 {
        self.config().log.producer_id_expiration_ms.into()
    }

    /// Returns the address of this broker's inter-broker listener, and the settings with which the node connects to it.
    pub(crate) fn own_listener(&self) -> (String, ottla_client::Security) {
        let (image, listener) = (self.image(), &self.static_config().listeners.inter_broker_name);
        let endpoint = image.broker(self.node_id()).and_then(|broker| broker.endpoint(listener));
        let address = endpoint.map(|it| format!("[{}]:{}", it.host, it.port)).unwrap_or_default();
        (address, self.dynamic_config().outbound().to_brokers.clone())
    }

    /// Returns a topic's configuration: its overrides on top of the broker defaults. Raises an alarm if a setting cannot be
    /// read.
    pub(crate) fn topic_config(&self, image: &Image, topic: &str) -> Arc<TopicConfig> {
        let stored = image.configs.of(&ConfigResource::topic(topic));
        let mut overrides = stored.map_or_else(Overrides::new, |stored| Overrides::clone(stored));
        crate::metadata::topic_names::force_safe_settings(topic, self.static_config(), &mut overrides);
        let (mut rules, problems) = self.config.levels().topic_rules(&overrides);
        if image.topics.id_of(topic).is_none() {
            rules.suspend_deletion();
        } else if problems.is_empty() {
            self.brokers.alarms.clear(Alarm::InvalidSetting, topic);
        } else {
            let effect = match rules.is_deletion_suspended {
                true => "retention and compaction are suspended",
                false => "the default applies instead",
            };
            let message = format!(
                "cannot read a setting of topic {topic}: {}; {effect}; correct or delete the setting with kafka-configs.sh",
                problems.join("; ")
            );
            self.brokers.alarms.raise(Alarm::InvalidSetting, topic, message);
        }
        Arc::new(rules)
    }

    /// Returns the per-topic traffic counters.
    pub(crate) fn traffic(&self) -> &TopicTrafficRegistry {
        &self.traffic
    }

    /// Counts an ISR shrink or expansion, given the ISR sizes.
    pub(crate) fn record_isr_change(&self, before: usize, after: usize) {
        match before.cmp(&after) {
            Ordering::Less => self.isr_expands.add(1),
            Ordering::Greater => self.isr_shrinks.add(1),
            Ordering::Equal => {}
        }
    }

    /// Returns the numbers of ISR shrinks and expansions.
    pub(crate) fn isr_changes(&self) -> (u64, u64) {
        (self.isr_shrinks.get(), self.isr_expands.get())
    }
}

/// Returns the error for a partition that is not in the table. The table and the image can briefly disagree,
/// so only an offline replica gives a storage error: an Apache Kafka follower treats that as a fault and
/// reports it.
fn missing_partition_error(offline: bool, known: Option<&image::Partition>) -> ErrorCode {
    match known {
        None => ErrorCode::UnknownTopicOrPartition,
        Some(_) if offline => ErrorCode::KafkaStorageError,
        Some(_) => ErrorCode::NotLeaderOrFollower,
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::metadata_records::{PartitionRecord, TopicRecord};

    use super::*;

    #[test]
    fn only_a_log_that_cannot_be_opened_is_a_storage_error() {
        let (table, id) = (PartitionTable::default(), Uuid::from_u128(7));
        let image = ottla_metadata::Image::default();
        assert_eq!(
            missing_partition_error(table.is_offline(id, 0), image.partition("t", 0)),
            ErrorCode::UnknownTopicOrPartition
        );
        let mut delta = ottla_metadata::Delta::new(image);
        let topic = TopicRecord { name: "t".into(), topic_id: id };
        delta.replay(&topic.into()).unwrap();
        let partition = PartitionRecord {
            partition_id: 0,
            topic_id: id,
            replicas: vec![1],
            isr: vec![1],
            leader: 1,
            leader_epoch: 0,
            partition_epoch: 0,
            directories: vec![Uuid::from_u128(9)],
            ..Default::default()
        };
        delta.replay(&partition.into()).unwrap();
        let known = delta.after().partition("t", 0);
        assert_eq!(missing_partition_error(table.is_offline(id, 0), known), ErrorCode::NotLeaderOrFollower);
        table.set_offline(id, 0);
        assert_eq!(missing_partition_error(table.is_offline(id, 0), known), ErrorCode::KafkaStorageError);
    }
}
