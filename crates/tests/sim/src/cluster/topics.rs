//! The group coordinator's view of the cluster metadata.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_groups::CoordinatorMetadataImage;
use ottla_groups::consumer::{Topic, Topics, topic_hash};
use ottla_metadata::Image;
use uuid::Uuid;

/// A metadata image without racks or group configs.
#[derive(Debug)]
pub struct GroupMetadata(pub Image);

impl Topics for GroupMetadata {
    fn topic(&self, name: &str) -> Option<Topic> {
        let topic = self.0.topics.by_name(name)?;
        let racks = vec![BTreeSet::new(); topic.partitions.len()];
        let hash = topic_hash(topic.id, name, &racks);
        Some(Topic { id: topic.id, partitions: topic.partitions.len() as i32, hash })
    }
}

impl CoordinatorMetadataImage for GroupMetadata {
    fn topic_name(&self, id: Uuid) -> Option<String> {
        self.0.topics.by_id(id).map(|topic| topic.name.to_string())
    }

    fn topic_names(&self) -> Vec<Arc<str>> {
        self.0.topics.iter().map(|topic| topic.name.clone()).collect()
    }

    fn version(&self) -> i64 {
        self.0.provenance.offset
    }

    fn newest_topic_version(&self) -> i64 {
        self.0.provenance.offset
    }

    fn group_setting(&self, _: &str, _: &str) -> Option<i32> {
        None
    }
}
