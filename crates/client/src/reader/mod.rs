//! Reads raw batches from partitions, without a group or a fetch session.
//!
//! A [`Fetch`] builds a request and interprets its response, so that each caller chooses its connection and its retries.
//! [`Cluster::fetch`] sends one to a partition's leader.

mod chunk;

use std::collections::BTreeMap;

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use ottla_protocol::messages::{FetchRequest, FetchResponse, OffsetForLeaderEpochRequest};
use ottla_protocol::wire::Records;
use uuid::Uuid;

use crate::{Cluster, ClusterError, Isolation, TopicPartition};
pub use chunk::{Chunk, FetchedBatch};
pub use ottla_status::transaction::TransactionOutcome;

/// One partition of a [`Fetch`].
#[derive(Debug, Clone)]
pub struct Read {
    /// The partition.
    pub at: TopicPartition,
    /// The topic's ID, by which newer brokers identify it.
    pub topic_id: Uuid,
    /// The first offset to read.
    pub offset: i64,
    /// The most bytes to read.
    pub max_bytes: i32,
    /// The epoch that the leader must have, or -1.
    pub leader_epoch: i32,
    /// The leader epoch of the batch before `offset`, or -1. See [`Chunk::has_diverged`].
    pub last_fetched_epoch: i32,
    /// Whether to read the uploaded copy of a segment that is also local. Only Ottla's brokers do so.
    pub prefers_uploaded: bool,
}

impl Read {
    /// Creates a read that checks no epoch.
    pub fn new(at: TopicPartition, topic_id: Uuid, offset: i64, max_bytes: i32) -> Read {
        Read {
            at,
            topic_id,
            offset,
            max_bytes,
            leader_epoch: -1,
            last_fetched_epoch: -1,
            prefers_uploaded: false,
        }
    }
}

/// A Fetch request to one broker.
#[derive(Debug, Clone)]
pub struct Fetch {
    /// The partitions. Those of one topic should be adjacent.
    pub reads: Vec<Read>,
    /// How far to read.
    pub isolation: Isolation,
    /// How long the broker may wait for `min_bytes`, or for a segment in tiered storage.
    pub max_wait_ms: i32,
    /// The bytes that the broker waits for.
    pub min_bytes: i32,
    /// The most bytes of all partitions.
    pub max_bytes: i32,
}

/// The result of each partition of a [`Fetch`]. A partition is missing if a quota has throttled the response.
pub type Chunks = Vec<(TopicPartition, Result<Chunk, ErrorCode>)>;

impl Fetch {
    /// Creates a `read_uncommitted` fetch that does not wait.
    pub fn new(reads: Vec<Read>) -> Fetch {
        Fetch {
            reads,
            isolation: Isolation::ReadUncommitted,
            max_wait_ms: 0,
            min_bytes: 0,
            max_bytes: i32::MAX,
        }
    }

    /// Returns the request, which can be encoded in any version.
    pub fn request(&self) -> FetchRequest {
        let partition = |read: &Read| FetchPartition {
            partition: read.at.partition,
            current_leader_epoch: read.leader_epoch,
            fetch_offset: read.offset,
            last_fetched_epoch: read.last_fetched_epoch,
            log_start_offset: if read.prefers_uploaded { -2 } else { -1 },
            partition_max_bytes: read.max_bytes,
            ..Default::default()
        };
        let topic = |reads: &[Read]| FetchTopic {
            topic: reads[0].at.topic.to_string(),
            topic_id: reads[0].topic_id,
            partitions: reads.iter().map(partition).collect(),
        };
        FetchRequest {
            isolation_level: self.isolation as i8,
            max_wait_ms: self.max_wait_ms,
            min_bytes: self.min_bytes,
            max_bytes: self.max_bytes,
            topics: self.reads.chunk_by(|a, b| a.at.topic == b.at.topic).map(topic).collect(),
            ..Default::default()
        }
    }

    /// Interprets the response to [`Fetch::request`].
    ///
    /// # Errors
    /// The broker has rejected the whole request.
    pub fn chunks(&self, response: FetchResponse) -> Result<Chunks, ErrorCode> {
        checked(response.error_code)?;
        let names: BTreeMap<Uuid, _> =
            self.reads.iter().map(|read| (read.topic_id, &read.at.topic)).collect();
        let is_committed = self.isolation == Isolation::ReadCommitted;
        let (mut chunks, mut is_first) = (Chunks::new(), true);
        for topic in response.responses {
            let name = match names.get(&topic.topic_id) {
                Some(name) if topic.topic.is_empty() => (*name).clone(),
                _ => topic.topic.into(),
            };
            for data in topic.partitions {
                let aborted = data.aborted_transactions.iter().flatten();
                let chunk = Chunk {
                    bytes: data.records.as_ref().and_then(Records::as_bytes).cloned().unwrap_or_default(),
                    aborted: aborted.map(|it| (it.first_offset, it.producer_id)).collect(),
                    is_committed,
                    end: if is_committed { data.last_stable_offset } else { data.high_watermark },
                    is_first,
                    has_diverged: data.diverging_epoch.end_offset >= 0,
                };
                is_first &= chunk.bytes.is_empty();
                chunks.push((
                    TopicPartition::new(name.clone(), data.partition_index),
                    checked(data.error_code).map(|()| chunk),
                ));
            }
        }
        Ok(chunks)
    }
}

fn checked(code: i16) -> Result<(), ErrorCode> {
    match ErrorCode::from_i16(code).unwrap_or(ErrorCode::UnknownServerError) {
        ErrorCode::None => Ok(()),
        code => Err(code),
    }
}

impl Cluster {
    /// Reads from the leader of one partition. It waits for no new records, but briefly for a segment in tiered storage. The
    /// inner error is the partition's, and is not retried.
    ///
    /// # Errors
    /// As [`Cluster::leaders`] and [`Cluster::node`].
    pub async fn fetch(
        &self,
        read: Read,
        isolation: Isolation,
    ) -> Result<Result<Chunk, ErrorCode>, ClusterError> {
        let Some(leader) = self.leaders(std::slice::from_ref(&read.at)).await?.into_values().next() else {
            return Ok(Err(ErrorCode::UnknownTopicOrPartition));
        };
        let fetch =
            Fetch { isolation, max_wait_ms: 500, max_bytes: read.max_bytes, ..Fetch::new(vec![read]) };
        let chunks = fetch.chunks(self.node(leader, &fetch.request()).await?);
        Ok(chunks.and_then(|mut chunks| {
            chunks.pop().map_or(Err(ErrorCode::ThrottlingQuotaExceeded), |(_, chunk)| chunk)
        }))
    }

    /// Returns the highest leader epoch up to the given one that each log has, and its end offset. Both are -1 if a log cannot tell.
    ///
    /// # Errors
    /// As [`Cluster::leaders`] and [`Cluster::node`].
    pub async fn epoch_ends(
        &self,
        epochs: &BTreeMap<TopicPartition, i32>,
    ) -> Result<BTreeMap<TopicPartition, Result<(i32, i64), ErrorCode>>, ClusterError> {
        let partitions: Vec<_> = epochs.keys().cloned().collect();
        let mut by_leader: BTreeMap<i32, BTreeMap<String, Vec<_>>> = BTreeMap::new();
        for (at, leader) in self.leaders(&partitions).await? {
            let entry = OffsetForLeaderPartition {
                partition: at.partition,
                current_leader_epoch: -1,
                leader_epoch: epochs[&at],
            };
            by_leader.entry(leader).or_default().entry(at.topic.to_string()).or_default().push(entry);
        }
        let mut found: BTreeMap<_, _> =
            partitions.into_iter().map(|at| (at, Err(ErrorCode::UnknownTopicOrPartition))).collect();
        for (leader, topics) in by_leader {
            let topics =
                topics.into_iter().map(|(topic, partitions)| OffsetForLeaderTopic { topic, partitions });
            let request = OffsetForLeaderEpochRequest { replica_id: -1, topics: topics.collect() };
            for topic in self.node(leader, &request).await?.topics {
                for it in topic.partitions {
                    let end = checked(it.error_code).map(|()| (it.leader_epoch, it.end_offset));
                    found.insert(TopicPartition::new(topic.topic.as_str(), it.partition), end);
                }
            }
        }
        Ok(found)
    }
}
