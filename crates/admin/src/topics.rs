//! Creates, grows and deletes topics, and deletes records.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_client::{ErrorCodes, TopicPartition};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::create_partitions_request::{
    CreatePartitionsAssignment, CreatePartitionsTopic,
};
use ottla_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
pub use ottla_protocol::messages::create_topics_response::CreatableTopicResult as CreatedTopic;
use ottla_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use ottla_protocol::messages::delete_topics_request::DeleteTopicState;
use ottla_protocol::messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use ottla_protocol::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteRecordsRequest, DeleteTopicsRequest, MetadataResponse,
};
use ottla_protocol::wire::Request;
use uuid::Uuid;

use crate::error::{check, only};
use crate::{Admin, Error, Offsets, Result, Results, by_topic};

/// A topic to create.
#[derive(Debug, Clone)]
#[must_use]
pub struct NewTopic(CreatableTopic);

impl NewTopic {
    /// Describes a topic. `None` stands for the brokers' `num.partitions` or `default.replication.factor`.
    pub fn new(name: &str, partitions: Option<i32>, replication_factor: Option<i16>) -> NewTopic {
        NewTopic(CreatableTopic {
            name: name.to_owned(),
            num_partitions: partitions.unwrap_or(-1),
            replication_factor: replication_factor.unwrap_or(-1),
            ..CreatableTopic::default()
        })
    }

    /// Sets the topic's configuration.
    pub fn configs(mut self, configs: Vec<(String, String)>) -> NewTopic {
        let config = |(name, value)| CreatableTopicConfig { name, value: Some(value) };
        self.0.configs = configs.into_iter().map(config).collect();
        self
    }

    /// Sets the replicas of each partition, instead of a partition count and a replication factor.
    pub fn assignment(mut self, replicas: Vec<Vec<i32>>) -> NewTopic {
        let one = |(partition_index, broker_ids)| CreatableReplicaAssignment { partition_index, broker_ids };
        self.0.assignments = (0..).zip(replicas).map(one).collect();
        self
    }
}

/// An increase of a topic's partition count.
#[derive(Debug, Clone)]
pub struct NewPartitions(CreatePartitionsTopic);

impl NewPartitions {
    /// Grows `topic` to `count` partitions. `assignment` has the replicas of each new one; without it, the controller chooses.
    pub fn new(topic: &str, count: i32, assignment: Option<&[Vec<i32>]>) -> NewPartitions {
        let one = |ids: &Vec<i32>| CreatePartitionsAssignment { broker_ids: ids.clone() };
        let assignments = assignment.map(|all| all.iter().map(one).collect());
        NewPartitions(CreatePartitionsTopic { name: topic.to_owned(), count, assignments })
    }
}

/// The ids, partition counts and leaders of topics.
#[derive(Debug, Clone, Default)]
pub struct TopicIndex {
    names: BTreeMap<Uuid, Arc<str>>,
    /// Each topic's id and partition count.
    topics: BTreeMap<Arc<str>, (Uuid, i32)>,
    /// The leader of each partition that has one.
    pub leaders: BTreeMap<TopicPartition, i32>,
}

impl TopicIndex {
    /// Indexes the topics of a Metadata response.
    pub fn of(metadata: &MetadataResponse) -> TopicIndex {
        let mut index = TopicIndex::default();
        for topic in &metadata.topics {
            let name: Arc<str> = topic.name.as_deref().unwrap_or_default().into();
            let led = topic.partitions.iter().filter(|partition| partition.leader_id >= 0);
            let led = led.map(|at| (TopicPartition::new(name.clone(), at.partition_index), at.leader_id));
            index.leaders.extend(led);
            let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
            index.topics.insert(name.clone(), (topic.topic_id, count));
            index.names.insert(topic.topic_id, name);
        }
        index
    }

    /// Returns all partitions of a topic, or `None` if there is no such topic.
    pub fn partitions(&self, topic: &str) -> Option<Vec<TopicPartition>> {
        let (name, (_, count)) = self.topics.get_key_value(topic)?;
        Some((0..*count).map(|partition| TopicPartition::new(name.clone(), partition)).collect())
    }

    /// Returns a topic's id, which is nil if there is no such topic.
    pub fn id(&self, topic: &str) -> Uuid {
        self.topics.get(topic).map(|(id, _)| *id).unwrap_or_default()
    }

    /// Returns the name of a topic in a response. Newer versions identify topics by id only.
    pub(crate) fn name(&self, name: &str, id: Uuid) -> Option<Arc<str>> {
        if name.is_empty() { self.names.get(&id).cloned() } else { Some(name.into()) }
    }
}

impl Admin {
    /// Fetches all topics that the principal may describe.
    pub async fn topic_index(&self) -> Result<TopicIndex> {
        Ok(TopicIndex::of(&self.cluster.metadata(None).await?))
    }

    /// Fetches the topics with these IDs, as far as they exist and the principal may describe them.
    pub(crate) async fn topic_index_of(&self, ids: Vec<Uuid>) -> Result<TopicIndex> {
        if ids.is_empty() {
            return Ok(TopicIndex::default());
        }
        let topics = ids.into_iter().map(|topic_id| MetadataRequestTopic { topic_id, name: None });
        let request = MetadataRequest {
            topics: Some(topics.collect()),
            allow_auto_topic_creation: false,
            ..MetadataRequest::default()
        };
        let mut response = self.cluster.any(&request).await?;
        response.topics.retain(|topic| topic.name.as_ref().is_some_and(|name| !name.is_empty()));
        Ok(TopicIndex::of(&response))
    }

    /// Creates topics, or with `validate_only` checks that they could be created. Brokers learn of them shortly afterwards.
    pub async fn create_topics(
        &self,
        topics: Vec<NewTopic>,
        validate_only: bool,
    ) -> Result<Results<String, CreatedTopic>> {
        let topics = topics.into_iter().map(|topic| topic.0).collect();
        let request = CreateTopicsRequest { topics, timeout_ms: self.timeout_ms(), validate_only };
        let results = self.mutate(&request).await?.topics.into_iter();
        Ok(results
            .map(|mut it| (it.name.clone(), check(it.error_code, it.error_message.take()).map(|()| it)))
            .collect())
    }

    /// Adds partitions to topics, or with `validate_only` checks that they could be added.
    pub async fn create_partitions(
        &self,
        topics: Vec<NewPartitions>,
        validate_only: bool,
    ) -> Result<Results<String>> {
        let topics = topics.into_iter().map(|topic| topic.0).collect();
        let request = CreatePartitionsRequest { topics, timeout_ms: self.timeout_ms(), validate_only };
        let results = self.mutate(&request).await?.results.into_iter();
        Ok(results.map(|it| (it.name, check(it.error_code, it.error_message))).collect())
    }

    /// Deletes topics with all their records.
    pub async fn delete_topics(&self, names: Vec<String>) -> Result<Results<String>> {
        let state = |name: &String| DeleteTopicState { name: Some(name.clone()), ..Default::default() };
        self.delete(names.iter().map(state).collect(), names).await
    }

    /// Deletes one topic. Unlike with a name, a retry cannot delete a topic that a client has created again.
    pub async fn delete_topic_by_id(&self, topic_id: Uuid) -> Result<()> {
        only(self.delete(vec![DeleteTopicState { name: None, topic_id }], Vec::new()).await?)?.1
    }

    async fn delete(
        &self,
        topics: Vec<DeleteTopicState>,
        topic_names: Vec<String>,
    ) -> Result<Results<String>> {
        let request = DeleteTopicsRequest { topics, topic_names, timeout_ms: self.timeout_ms() };
        let results = self.mutate(&request).await?.responses.into_iter();
        Ok(results.map(|it| (it.name.unwrap_or_default(), check(it.error_code, it.error_message))).collect())
    }

    /// Sends a request that counts towards `controller_mutation_rate`.
    async fn mutate<R: Request<Response: ErrorCodes>>(&self, request: &R) -> Result<R::Response> {
        Ok(match self.retries_on_quota {
            true => self.cluster.controller(request).await?,
            false => self.cluster.controller_without_quota_retries(request).await?,
        })
    }

    /// Deletes the records below an offset in each partition, and returns the new log start offsets. The offset -1 stands for
    /// the high watermark.
    pub async fn delete_records(&self, before: &Offsets) -> Result<Results<TopicPartition, i64>> {
        let leaders = self.cluster.leaders(&before.keys().cloned().collect::<Vec<_>>()).await?;
        let (mut results, mut by_leader) = (Results::new(), BTreeMap::<i32, Offsets>::new());
        for (at, offset) in before {
            match leaders.get(at) {
                Some(leader) => _ = by_leader.entry(*leader).or_default().insert(at.clone(), *offset),
                None => {
                    results
                        .push((at.clone(), Err(Error::rejected(ErrorCode::UnknownTopicOrPartition, None))));
                }
            }
        }
        for (leader, before) in by_leader {
            results.extend(self.delete_records_on(leader, &before).await?);
        }
        Ok(results)
    }

    /// Like [`Admin::delete_records`], for partitions that are known to have this leader.
    pub async fn delete_records_on(
        &self,
        leader: i32,
        before: &Offsets,
    ) -> Result<Results<TopicPartition, i64>> {
        let entries = before
            .iter()
            .map(|(at, &offset)| (at, DeleteRecordsPartition { partition_index: at.partition, offset }));
        let topics =
            by_topic(entries).map(|(name, partitions)| DeleteRecordsTopic { name, partitions }).collect();
        let request = DeleteRecordsRequest { topics, timeout_ms: self.timeout_ms() };
        let mut results = Results::new();
        for topic in self.cluster.node(leader, &request).await?.topics {
            for it in topic.partitions {
                let at = TopicPartition::new(topic.name.as_str(), it.partition_index);
                results.push((at, check(it.error_code, None).map(|()| it.low_watermark)));
            }
        }
        Ok(results)
    }
}
