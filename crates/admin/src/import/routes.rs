//! The brokers that have the destination's partitions.

use std::collections::BTreeMap;

use ottla_client::{ClusterError, Node};
use ottla_import::PartitionId;
use ottla_import::importer::Failure;
use ottla_protocol::messages::MetadataResponse;
use ottla_protocol::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
use uuid::Uuid;

use crate::links::{self, Attempt, Brokers, failure};

/// One broker's metadata.
#[derive(Debug, Default)]
pub(super) struct Routes {
    pub(super) nodes: Vec<Node>,
    topics: BTreeMap<String, MetadataResponseTopic>,
    /// Those of the expected topics that no broker has.
    deleted: Vec<Uuid>,
}

/// The failure of a request for a topic that is confirmed to be gone.
pub(super) fn deleted(topic: &str) -> Failure {
    Failure::Fatal(format!(
        "topic {topic} was deleted at the destination during the import; if it exists again, delete it, and start the import again"
    ))
}

impl Routes {
    /// Reads the metadata. If one of the `expected` topics is missing, all brokers are asked for it.
    pub(super) async fn read(brokers: &mut Brokers, mut expected: BTreeMap<Uuid, String>) -> Attempt<Routes> {
        let mut routes = Routes::of(brokers.metadata().await?);
        expected.retain(|id, name| routes.topics.get(name).is_none_or(|topic| topic.topic_id != *id));
        if !expected.is_empty() {
            // The other topics need their new leaders even if a broker does not respond.
            match brokers.deleted(&expected).await {
                Ok(deleted) => routes.deleted.extend(deleted),
                Err(Failure::Retriable(_)) => {}
                Err(fatal) => return Err(fatal),
            }
        }
        Ok(routes)
    }

    fn of(metadata: MetadataResponse) -> Routes {
        let mut routes = Routes { nodes: links::nodes(&metadata), ..Routes::default() };
        for mut topic in metadata.topics {
            topic.partitions.sort_unstable_by_key(|partition| partition.partition_index);
            routes.topics.insert(topic.name.take().unwrap_or_default(), topic);
        }
        routes
    }

    pub(super) fn partition_count(&self, topic: &str) -> Option<usize> {
        Some(self.topics.get(topic)?.partitions.len())
    }

    fn partition(&self, id: &PartitionId, topic_id: Uuid) -> Attempt<&MetadataResponsePartition> {
        if self.deleted.contains(&topic_id) {
            return Err(deleted(&id.topic));
        }
        let topic = self.topics.get(&*id.topic).filter(|topic| topic.topic_id == topic_id);
        let partition = topic.and_then(|topic| topic.partitions.get(usize::try_from(id.index).ok()?));
        partition.ok_or_else(|| Failure::Retriable(format!("the destination's brokers do not know {id} yet")))
    }

    pub(super) fn node(&self, id: i32) -> Attempt<&Node> {
        self.nodes.iter().find(|node| node.id == id).ok_or_else(|| failure(ClusterError::UnknownNode(id)))
    }

    pub(super) fn leader(&self, id: &PartitionId, topic_id: Uuid) -> Attempt<&Node> {
        match self.partition(id, topic_id)?.leader_id {
            ..0 => Err(Failure::Retriable(format!("{id} has no leader at the destination"))),
            leader => self.node(leader),
        }
    }

    /// Returns all replicas, also those that are down.
    pub(super) fn replicas(&self, id: &PartitionId, topic_id: Uuid) -> Attempt<&[i32]> {
        Ok(&self.partition(id, topic_id)?.replica_nodes)
    }
}
