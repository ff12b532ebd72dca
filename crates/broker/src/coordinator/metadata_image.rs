//! The group coordinator's view of the cluster metadata.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use ottla_config::NodeConfig;
use ottla_config::group::group_value;
use ottla_config::value::Value;
use ottla_groups::CoordinatorMetadataImage;
use ottla_groups::consumer::{Topic, Topics, topic_hash};
use ottla_metadata::Image;
use ottla_metadata::image::ConfigResource;
use ottla_metadata::image::config::GROUP;
use parking_lot::Mutex;
use uuid::Uuid;

/// One image of the metadata, and the configuration of the node at that time.
#[derive(Debug)]
pub(super) struct GroupMetadata {
    pub(super) image: Arc<Image>,
    pub(super) config: Arc<NodeConfig>,
    pub(super) newest_topic_version: i64,
    /// Cached topic hashes. They are expensive for large topics, and every heartbeat needs them.
    hashes: Mutex<HashMap<Uuid, i64>>,
}

impl GroupMetadata {
    pub(super) fn new(
        image: Arc<Image>,
        config: Arc<NodeConfig>,
        newest_topic_version: i64,
    ) -> GroupMetadata {
        GroupMetadata { image, config, newest_topic_version, hashes: Mutex::default() }
    }

    /// Returns a group's config override, clamped to the broker's bounds, which may have changed since it was
    /// set.
    fn own_value(&self, group: &str, key: &str) -> Option<Value> {
        let own = self.image.configs.of(&ConfigResource::new(GROUP, group))?;
        own.contains_key(key).then(|| group_value(self.config.settings(), own, key, &mut Vec::new()))?
    }

    fn hash(&self, topic: &ottla_metadata::image::Topic) -> i64 {
        let rack = |broker: &i32| self.image.brokers.get(broker).and_then(|broker| broker.rack.as_deref());
        let racks = |partition: &ottla_metadata::image::Partition| -> BTreeSet<&str> {
            partition.replicas.iter().filter_map(rack).collect()
        };
        let racks: Vec<BTreeSet<&str>> = topic.partitions.values().map(racks).collect();
        topic_hash(topic.id, &topic.name, &racks)
    }
}

impl Topics for GroupMetadata {
    fn topic(&self, name: &str) -> Option<Topic> {
        let topic = self.image.topics.by_name(name)?;
        let hash = *self.hashes.lock().entry(topic.id).or_insert_with(|| self.hash(topic));
        Some(Topic { id: topic.id, partitions: topic.partitions.len() as i32, hash })
    }
}

impl CoordinatorMetadataImage for GroupMetadata {
    fn topic_name(&self, id: Uuid) -> Option<String> {
        self.image.topics.by_id(id).map(|topic| topic.name.to_string())
    }

    fn topic_names(&self) -> Vec<Arc<str>> {
        self.image.topics.iter().map(|topic| topic.name.clone()).collect()
    }

    fn version(&self) -> i64 {
        self.image.provenance.offset
    }

    fn newest_topic_version(&self) -> i64 {
        self.newest_topic_version
    }

    fn group_setting(&self, group: &str, key: &str) -> Option<i32> {
        match self.own_value(group, key)? {
            Value::Integer(value) => i32::try_from(value).ok(),
            _ => None,
        }
    }

    fn group_text(&self, group: &str, key: &str) -> Option<String> {
        self.own_value(group, key).map(|value| value.to_java())
    }

    fn has_flexible_offsets(&self) -> bool {
        self.image.metadata_version().has_flexible_offsets()
    }
}
