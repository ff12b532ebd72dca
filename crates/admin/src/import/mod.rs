//! Writes another cluster's batches into an Ottla cluster: the requests of an [`Importer`], for a restore or a mirror.

use std::collections::BTreeMap;

use ottla_client::Cluster;
use ottla_import::command::{Report, Request};
use ottla_import::importer::Event;
use ottla_import::{ImportState, Importer, PartitionId, Point, TopicChange};
use uuid::Uuid;

use crate::Result;
use crate::capture::SourceTopic;

/// A topic of the destination.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct DestinationTopic {
    /// Its ID.
    pub id: Uuid,
    /// The number of partitions.
    pub partitions: i32,
    /// The number of replicas of its first partition.
    pub replication_factor: i16,
    /// Its import state; `None` for an ordinary topic.
    pub state: Option<ImportState>,
    /// Its own settings, without the import state.
    pub configs: BTreeMap<String, String>,
}

/// How a topic of the source is created in the destination.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TopicPlan {
    /// The ID of the source's topic.
    pub source_topic_id: Uuid,
    /// The number of partitions.
    pub partitions: i32,
    /// The source's replication factor, or the number of brokers if that is lower.
    pub replication_factor: i16,
    /// The settings.
    pub configs: BTreeMap<String, String>,
    /// A sentence for each setting that was changed or left out, because the destination cannot have it.
    pub notes: Vec<String>,
}

/// An Ottla cluster that imports topics. The principal needs ALTER on the cluster.
#[derive(Debug)]
pub struct Destination {
    _private: (),
}

impl Destination {
    /// Fails if a node of the cluster cannot import, such as an Apache Kafka node.
    pub async fn connect(cluster: &Cluster) -> Result<Destination> {
        todo!("{cluster:?}")
    }

    /// Describes all topics. Fails if an import state is invalid.
    pub async fn topics(&self) -> Result<BTreeMap<String, DestinationTopic>> {
        todo!()
    }

    /// Adapts a topic to this cluster: its number of brokers, the settings that it knows, and whether it has tiered storage.
    pub fn plan(&self, topic: &SourceTopic) -> TopicPlan {
        todo!("{topic:?}")
    }

    /// Creates the topics in the phase `Copying`, or gives those that `owner` is copying from the same source topic the plan's
    /// partitions and settings. Adds them to the importer. Any other existing topic is an error, and is not changed.
    pub async fn prepare(
        &mut self,
        owner: &str,
        topics: &BTreeMap<String, TopicPlan>,
    ) -> BTreeMap<String, Result<()>> {
        todo!("{owner} {topics:?}")
    }

    /// Returns the state machine. Its requests are sent by [`Destination::next`].
    pub fn importer(&mut self) -> &mut Importer {
        todo!()
    }

    /// Sends the importer's requests. Returns its next event, or `None` after any response. It is cancel safe, and stays pending
    /// while there is nothing to do. Requests in flight continue between calls.
    pub async fn next(&mut self) -> Option<Event> {
        todo!()
    }

    /// Returns the groups of the point that have members here. Their offsets cannot be set, so a release would wait for them.
    pub async fn active_groups(&self, point: &Point) -> Result<Vec<String>> {
        todo!("{point:?}")
    }

    /// Commits the point's offsets for the groups without members, and returns the others. Unchanged offsets may be skipped.
    pub async fn sync_offsets(&mut self, point: &Point) -> Result<Vec<String>> {
        todo!("{point:?}")
    }

    /// Sends requests to their partitions' leaders, with retries.
    pub async fn ask_leaders(
        &self,
        requests: Vec<(PartitionId, Request)>,
    ) -> Result<BTreeMap<PartitionId, Report>> {
        todo!("{requests:?}")
    }

    /// Sends requests to every replica of their partitions, with retries. Fails if a replica does not respond.
    pub async fn ask_replicas(
        &self,
        requests: Vec<(PartitionId, Request)>,
    ) -> Result<BTreeMap<PartitionId, Vec<Report>>> {
        todo!("{requests:?}")
    }

    /// Changes a topic's import state, with retries.
    pub async fn change_topic(&self, name: &str, change: &TopicChange) -> Result<()> {
        todo!("{name} {change}")
    }
}
