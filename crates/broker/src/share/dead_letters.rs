//! Writes records that a share group has rejected or failed to deliver to its dead-letter queue topic
//! (KIP-1191, Kafka's `ShareGroupDLQManager`). If the write fails, the records are still archived and the
//! reason is logged.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_metrics::line_budget::LineBudget;
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::{CreateTopicsRequest, ProduceRequest};
use ottla_protocol::{ErrorCode, wire};
use ottla_share::{DeadLetters, SharePartitionKey};
use tokio::time::{Instant, sleep};
use tracing::warn;
use uuid::Uuid;

use super::group_config::ShareGroupConfig;
use super::letter_batches::LetterBatches;
use super::share_partition::LedSharePartition;
use super::share_partition_manager::SharePartitionManager;
use crate::coordinator::InterBrokerChannel;
use crate::lifecycle::clock::wall_ms;
use crate::partition::ReplicaManager;

/// The maximum number of offset ranges processed together.
const MAX_RANGES: usize = 1_000;
/// The initial and maximum retry backoff. It doubles after each attempt.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(2));
/// The request timeout, and the total time for which a batch is retried.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Writes to the dead-letter queues of groups.
pub(crate) struct DeadLetterQueues {
    pub(crate) replicas: Arc<ReplicaManager>,
    pub(crate) inter_broker: Arc<InterBrokerChannel>,
    pub(crate) lines: Arc<LineBudget>,
}

/// The dead-letter queue partition for the records of one source partition.
struct Queue {
    topic_id: Uuid,
    name: String,
    partition: i32,
    max_bytes: usize,
}

impl DeadLetterQueues {
    /// Writes dead letters until the node stops.
    pub(crate) async fn run(self, manager: Arc<SharePartitionManager>) {
        let Some(mut dead_letters) = manager.dead_letters() else { return };
        let queues = Arc::new(self);
        let mut together = Vec::new();
        while dead_letters.recv_many(&mut together, MAX_RANGES).await > 0 {
            let mut of_each: HashMap<SharePartitionKey, Vec<DeadLetters>> = HashMap::new();
            for (key, letters) in together.drain(..) {
                of_each.entry(key).or_default().push(letters);
            }
            for (key, letters) in of_each {
                // If this node no longer leads the partition, the new leader writes them.
                let Some(share) = manager.led(&key).filter(|share| share.ended().is_none()) else { continue };
                let (manager, queues) = (manager.clone(), queues.clone());
                crate::event_loop::spawn(async move {
                    let config = manager.config(&key.group_id);
                    let written = queues.write(share.clone(), config, letters.clone()).await;
                    if let Err(why) = written
                        && let Some(suppressed) = queues.lines.spend(wall_ms())
                    {
                        warn!(
                            "failed to write records of {key} to the dead-letter queue: {why}; archiving them anyway{suppressed}"
                        );
                    }
                    manager.store(&share, share.dead_lettered(&letters));
                });
            }
        }
    }

    /// Writes the records in batches up to the topic's `max.message.bytes`.
    async fn write(
        &self,
        share: Arc<LedSharePartition>,
        config: Arc<ShareGroupConfig>,
        ranges: Vec<DeadLetters>,
    ) -> Result<(), String> {
        self.prepare(&config.dead_letter_topic).await?;
        let queue = self.queue(&config.dead_letter_topic, share.key.partition)?;
        let mut batches = LetterBatches::new(share, config, ranges, queue.max_bytes);
        while let Some(batch) = batches.next_batch().await {
            self.send(&queue, batch).await?;
        }
        Ok(())
    }

    /// Checks that the topic may be used as a dead-letter queue, and creates it if needed and allowed.
    async fn prepare(&self, topic: &str) -> Result<(), String> {
        if topic.is_empty() {
            return Err("errors.deadletterqueue.topic.name is no longer set for the group".to_owned());
        }
        let node = self.replicas.config();
        let prefix = node.settings().text("errors.deadletterqueue.topic.name.prefix").unwrap_or_default();
        if !topic.starts_with(&prefix) {
            return Err(format!(
                "topic name {topic} does not start with errors.deadletterqueue.topic.name.prefix ({prefix})"
            ));
        }
        let image = self.replicas.image();
        if image.topics.by_name(topic).is_some() {
            let takes = self.replicas.topic_config(&image, topic).takes_dead_letters;
            let why =
                "is not enabled as a dead-letter queue: set errors.deadletterqueue.group.enable=true on it";
            return if takes { Ok(()) } else { Err(format!("topic {topic} {why}")) };
        }
        if !node.settings().boolean("errors.deadletterqueue.auto.create.topics.enable") {
            let why =
                "create it, or set errors.deadletterqueue.auto.create.topics.enable=true on the brokers";
            return Err(format!("topic {topic} does not exist: {why}"));
        }
        self.create(topic).await.map_err(|why| format!("failed to create topic {topic}: {why}"))
    }

    /// Creates the topic by sending CreateTopics to this node, as a client would.
    async fn create(&self, topic: &str) -> Result<(), String> {
        let node = self.replicas.node_id();
        let response = self.inter_broker.call(node, request_for(topic)).await;
        let response = response.map_err(|error| error.to_string())?;
        let result = response.topics.into_iter().next().unwrap_or_default();
        if ![0, ErrorCode::TopicAlreadyExists.code()].contains(&result.error_code) {
            let error = ErrorCode::from_i16(result.error_code).unwrap_or(ErrorCode::UnknownServerError);
            return Err(result.error_message.unwrap_or_else(|| error.to_string()));
        }
        let since = Instant::now();
        while self.replicas.image().topics.by_name(topic).is_none() && since.elapsed() < REQUEST_TIMEOUT {
            sleep(BACKOFF.0).await;
        }
        Ok(())
    }

    fn queue(&self, topic: &str, partition: i32) -> Result<Queue, String> {
        let image = self.replicas.image();
        let found = image.topics.by_name(topic).ok_or_else(|| format!("topic {topic} does not exist"))?;
        let count = i32::try_from(found.partitions.len()).unwrap_or(i32::MAX).max(1);
        let max_bytes = self.replicas.topic_config(&image, topic).max_message_bytes;
        Ok(Queue {
            topic_id: found.id,
            name: topic.to_owned(),
            partition: partition % count,
            max_bytes: usize::try_from(max_bytes).unwrap_or(0),
        })
    }

    /// Produces a batch to the queue's current leader, with retries.
    async fn send(&self, queue: &Queue, batch: Vec<u8>) -> Result<(), String> {
        let data = PartitionProduceData {
            index: queue.partition,
            records: Some(wire::Records::Bytes(Bytes::from(batch))),
        };
        let topic = TopicProduceData {
            name: queue.name.clone(),
            topic_id: queue.topic_id,
            partition_data: vec![data],
        };
        let request = ProduceRequest {
            acks: -1,
            timeout_ms: REQUEST_TIMEOUT.as_millis() as i32,
            topic_data: vec![topic],
            ..Default::default()
        };
        let (mut pause, since) = (BACKOFF.0, Instant::now());
        loop {
            let Err(error) = self.send_once(queue, request.clone()).await else { return Ok(()) };
            if !is_retriable(error) || since.elapsed() > REQUEST_TIMEOUT {
                return Err(format!("partition {} of topic {}: {error}", queue.partition, queue.name));
            }
            sleep(pause).await;
            pause = (pause * 2).min(BACKOFF.1);
        }
    }

    async fn send_once(&self, queue: &Queue, request: ProduceRequest) -> Result<(), ErrorCode> {
        let image = self.replicas.image();
        let topic = image.topics.by_id(queue.topic_id).ok_or(ErrorCode::UnknownTopicId)?;
        let partition = topic.partition(queue.partition).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        if !partition.has_leader() {
            return Err(ErrorCode::LeaderNotAvailable);
        }
        let response = self.inter_broker.call(partition.leader, request).await?;
        let result = response.responses.into_iter().flat_map(|topic| topic.partition_responses).next();
        let code = result.map_or(ErrorCode::UnknownServerError.code(), |result| result.error_code);
        match ErrorCode::from_i16(code) {
            Some(ErrorCode::None) => Ok(()),
            error => Err(error.unwrap_or(ErrorCode::UnknownServerError)),
        }
    }
}

/// Builds the request that creates a dead-letter queue, with the cluster's defaults for everything else.
fn request_for(topic: &str) -> CreateTopicsRequest {
    let set = |name: &str, value: &str| CreatableTopicConfig {
        name: name.to_owned(),
        value: Some(value.to_owned()),
    };
    // A record's timestamp is the time it was dead-lettered, whatever the cluster's default.
    let configs =
        vec![set("errors.deadletterqueue.group.enable", "true"), set("message.timestamp.type", "CreateTime")];
    let topic = CreatableTopic {
        name: topic.to_owned(),
        num_partitions: -1,
        replication_factor: -1,
        configs,
        ..Default::default()
    };
    let timeout_ms = REQUEST_TIMEOUT.as_millis() as i32;
    CreateTopicsRequest { topics: vec![topic], timeout_ms, ..Default::default() }
}

/// Returns whether the error is retriable. The leader of a newly created queue may not know the topic yet.
fn is_retriable(error: ErrorCode) -> bool {
    use ErrorCode::*;
    matches!(
        error,
        NetworkException
            | CoordinatorNotAvailable
            | LeaderNotAvailable
            | NotLeaderOrFollower
            | NotEnoughReplicas
            | NotEnoughReplicasAfterAppend
            | RequestTimedOut
            | KafkaStorageError
            | UnknownTopicId
            | UnknownTopicOrPartition
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_is_sent_again_to_a_leader_that_does_not_know_the_new_queue() {
        for error in [ErrorCode::UnknownTopicId, ErrorCode::UnknownTopicOrPartition] {
            assert!(is_retriable(error), "{error}");
        }
        assert!(!is_retriable(ErrorCode::MessageTooLarge));
    }
}
