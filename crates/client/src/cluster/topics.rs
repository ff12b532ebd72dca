//! Topics and their leaders.

use std::collections::{BTreeMap, BTreeSet};

use ottla_base::sort::{CollectBTree, StableSort};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::{MetadataRequest, MetadataResponse};
use tokio::time::{Instant, sleep};

use super::{Cluster, ClusterError, TopicPartition};
use crate::tasks::Boxed;

impl Cluster {
    /// Fetches the metadata of the given topics, or of all for `None`, sorted by name and partition. Never
    /// auto-creates topics.
    ///
    /// # Errors
    /// [`ClusterError`] if the request fails. An unknown topic has its own error code in the response.
    pub async fn metadata(&self, topics: Option<&[&str]>) -> Result<MetadataResponse, ClusterError> {
        self.fetch_metadata(topics, false).await
    }

    /// Like [`Cluster::metadata`]; `create` allows automatic topic creation.
    pub(crate) fn fetch_metadata<'a>(
        &'a self,
        topics: Option<&'a [&'a str]>,
        create: bool,
    ) -> Boxed<'a, Result<MetadataResponse, ClusterError>> {
        Box::pin(async move {
            let named = |name: &&str| MetadataRequestTopic {
                name: Some((*name).to_owned()),
                ..MetadataRequestTopic::default()
            };
            let request = MetadataRequest {
                topics: topics.map(|topics| topics.iter().map(named).collect()),
                allow_auto_topic_creation: create,
                ..MetadataRequest::default()
            };
            let mut response = self.any(&request).await?;
            response.topics.stable_sort_by(|a, b| a.name.cmp(&b.name));
            for topic in &mut response.topics {
                topic.partitions.stable_sort_by_key(|partition| partition.partition_index);
            }
            self.update_metadata(&response);
            Ok(response)
        })
    }

    /// Returns the leader of each partition. Waits up to `default.api.timeout.ms` for leaderless partitions
    /// and omits unknown ones.
    ///
    /// # Errors
    /// [`ClusterError::Code`] with `LEADER_NOT_AVAILABLE` if a partition remains leaderless.
    pub async fn leaders(
        &self,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, i32>, ClusterError> {
        let until = Instant::now() + self.0.settings.call_timeout;
        for failures in 1.. {
            let (leaders, without) = self.leaders_now(partitions).await?;
            if without.is_empty() {
                return Ok(leaders);
            }
            if Instant::now() > until {
                let names: Vec<String> = without.iter().map(ToString::to_string).collect();
                let message = format!("no leader for {}", names.join(", "));
                let code = ErrorCode::LeaderNotAvailable;
                return Err(ClusterError::Code { api: "Metadata", code, message: Some(message) });
            }
            sleep(self.pause(failures)).await;
        }
        unreachable!("CLIENT-14 attempts do not run out")
    }

    /// Fetches the current leaders without waiting for elections. Also returns the leaderless partitions.
    pub(crate) async fn leaders_now(
        &self,
        partitions: &[TopicPartition],
    ) -> Result<(BTreeMap<TopicPartition, i32>, Vec<TopicPartition>), ClusterError> {
        let names: BTreeSet<&str> = partitions.iter().map(|partition| &*partition.topic).collect_btree();
        let names: Vec<&str> = names.into_iter().collect();
        let mut response = self.metadata(Some(&names)).await?;
        for topic in &mut response.topics {
            topic.partitions.sort_unstable_by_key(|metadata| metadata.partition_index);
        }
        let topics: BTreeMap<&str, _> =
            response.topics.iter().filter_map(|topic| Some((topic.name.as_deref()?, topic))).collect_btree();
        let (mut leaders, mut without) = (BTreeMap::new(), Vec::new());
        for partition in partitions {
            let Some(topic) = topics.get(&*partition.topic) else { continue };
            // A topic that is being created has this topic-level error.
            if topic.error_code == ErrorCode::LeaderNotAvailable.code() {
                without.push(partition.clone());
                continue;
            }
            let at = topic.partitions.binary_search_by_key(&partition.partition, |it| it.partition_index);
            match at.ok().map(|at| &topic.partitions[at]) {
                Some(metadata) if metadata.leader_id >= 0 => {
                    leaders.insert(partition.clone(), metadata.leader_id);
                }
                Some(_) => without.push(partition.clone()),
                None => {}
            }
        }
        Ok((leaders, without))
    }
}
