//! The Kafka requests of the record browser: Metadata, ListOffsets and Fetch, without a consumer group.
//!
//! Each request is sent once. A leader that is down makes its own partitions unavailable and does not hold up the
//! others with retries.

use std::collections::BTreeMap;

use hyper::StatusCode;
use ottla_base::sort::CollectBTree;
use ottla_client::reader::{self, Chunk, Fetch};
use ottla_client::{Cluster, Isolation, TaskSet, TopicPartition, exception};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::ListOffsetsRequest;
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use uuid::Uuid;

use super::merge::{Extent, Plan, Read};
use crate::api::ApiError;

/// The timestamps by which ListOffsets requests the two ends of a log.
const EARLIEST: i64 = -2;
const LATEST: i64 = -1;
/// The timestamp that requests the first offset on the leader's disk (KIP-405).
const EARLIEST_LOCAL: i64 = -4;
const LIST_OFFSETS_TIMEOUT_MS: i32 = 4_000;

/// A result for each partition. The error is the reason why the partition is unavailable.
pub(super) type ByPartition<T> = BTreeMap<i32, Result<T, String>>;

/// The partitions of a topic that a request reads.
pub(super) struct TopicLog {
    cluster: Cluster,
    pub(super) name: String,
    pub(super) id: Uuid,
    pub(super) is_internal: bool,
    /// The number of partitions of the whole topic.
    pub(super) partitions: usize,
    /// The leader of each partition, or -1.
    pub(super) leaders: BTreeMap<i32, i32>,
}

impl TopicLog {
    /// Looks up a topic, or only one of its partitions.
    pub(super) async fn find(cluster: Cluster, name: &str, only: Option<i32>) -> Result<TopicLog, ApiError> {
        let topics = cluster.metadata(Some(&[name])).await?.topics;
        let topic =
            topics.into_iter().find(|topic| topic.name.as_deref() == Some(name) && topic.error_code == 0);
        let topic = topic.ok_or_else(|| ApiError::not_found(format!("there is no topic {name}")))?;
        let leaders: BTreeMap<i32, i32> = topic
            .partitions
            .iter()
            .filter(|partition| only.is_none_or(|only| only == partition.partition_index))
            .map(|partition| (partition.partition_index, partition.leader_id))
            .collect_btree();
        if let (Some(only), true) = (only, leaders.is_empty()) {
            let last = topic.partitions.len().saturating_sub(1);
            return Err(ApiError::not_found(format!("{name} has no partition {only}: use 0 to {last}")));
        }
        Ok(TopicLog {
            cluster,
            name: name.to_owned(),
            id: topic.topic_id,
            is_internal: crate::api::topics::is_internal(&topic),
            partitions: topic.partitions.len(),
            leaders,
        })
    }

    /// Returns the log start offset, last stable offset and high watermark of every partition.
    pub(super) async fn extents(&self) -> ByPartition<Extent> {
        let all = |timestamp: i64| -> Vec<_> {
            self.leaders.keys().map(|partition| (*partition, timestamp)).collect()
        };
        let (first, mut stable, mut end) = tokio::join!(
            self.offsets(all(EARLIEST), false),
            self.offsets(all(LATEST), true),
            self.offsets(all(LATEST), false)
        );
        let mut extent = |partition: i32, first: Result<i64, String>| -> Result<Extent, String> {
            let take =
                |from: &mut ByPartition<i64>| from.remove(&partition).unwrap_or_else(|| Err(no_response()));
            let first = first?;
            let end = take(&mut end)?.max(first);
            Ok(Extent { first, stable: take(&mut stable)?.clamp(first, end), end })
        };
        first.into_iter().map(|(partition, first)| (partition, extent(partition, first))).collect()
    }

    /// Looks up a timestamp in each given partition. The offset is -1 if no record is that late.
    pub(super) async fn offsets(&self, wanted: Vec<(i32, i64)>, is_committed: bool) -> ByPartition<i64> {
        let mut found = ByPartition::new();
        let mut by_leader: BTreeMap<i32, Vec<ListOffsetsPartition>> = BTreeMap::new();
        for (partition_index, timestamp) in wanted {
            let why = match self.leaders.get(&partition_index) {
                Some(&leader) if leader >= 0 => {
                    let query = ListOffsetsPartition { partition_index, current_leader_epoch: -1, timestamp };
                    by_leader.entry(leader).or_default().push(query);
                    no_response()
                }
                _ => "there is no leader".to_owned(),
            };
            found.insert(partition_index, Err(why));
        }
        let mut calls = TaskSet::default();
        for (leader, partitions) in by_leader {
            let indexes: Vec<i32> = partitions.iter().map(|query| query.partition_index).collect();
            let request = ListOffsetsRequest {
                replica_id: -1,
                isolation_level: is_committed.into(),
                timeout_ms: LIST_OFFSETS_TIMEOUT_MS,
                topics: vec![ListOffsetsTopic { name: self.name.clone(), partitions }],
            };
            let cluster = self.cluster.clone();
            calls.spawn(async move {
                let response = match cluster.connection(leader).await {
                    Ok(connection) => {
                        connection.call(&request).await.map_err(|why| unreachable_leader(leader, why))
                    }
                    Err(why) => Err(unreachable_leader(leader, why)),
                };
                (indexes, response)
            });
        }
        while let Some(done) = calls.join_next().await {
            match done {
                Ok((_, Ok(response))) => {
                    for partition in response.topics.into_iter().flat_map(|topic| topic.partitions) {
                        if let Some(slot) = found.get_mut(&partition.partition_index) {
                            *slot = checked(partition.error_code).map(|()| partition.offset);
                        }
                    }
                }
                Ok((indexes, Err(why))) => {
                    found.extend(indexes.into_iter().map(|index| (index, Err(why.clone()))))
                }
                Err(_) => {}
            }
        }
        found
    }

    /// Sends one Fetch. A partition is missing from the result if a quota throttled the response.
    pub(super) async fn fetch(&self, plan: &Plan) -> Result<ByPartition<Chunk>, ApiError> {
        let read = |read: &Read| {
            reader::Read::new(
                TopicPartition::new(&*self.name, read.partition),
                self.id,
                read.from,
                read.max_bytes,
            )
        };
        let isolation = if plan.is_committed { Isolation::ReadCommitted } else { Isolation::ReadUncommitted };
        // The connection is shared with the rest of the console, so the broker must not wait for new records.
        let fetch = Fetch { isolation, ..Fetch::new(plan.reads.iter().map(read).collect()) };
        let chunks = async {
            let connection = self
                .cluster
                .connection(plan.leader)
                .await
                .map_err(|why| unreachable_leader(plan.leader, why))?;
            let response = connection
                .call(&fetch.request())
                .await
                .map_err(|why| unreachable_leader(plan.leader, why))?;
            fetch.chunks(response).map_err(described)
        };
        let chunks = match chunks.await {
            Ok(chunks) => chunks,
            Err(why) => {
                return Ok(plan.reads.iter().map(|read| (read.partition, Err(why.clone()))).collect());
            }
        };
        if chunks.iter().any(|(_, chunk)| matches!(chunk, Err(ErrorCode::TopicAuthorizationFailed))) {
            let why =
                format!("you are not authorized to read {}: that needs the Read ACL on the topic", self.name);
            return Err(ApiError::new(StatusCode::FORBIDDEN, why));
        }
        Ok(chunks.into_iter().map(|(at, chunk)| (at.partition, chunk.map_err(described))).collect())
    }

    /// Removes the chunks that are empty because the leader is still loading them from tiered storage, and returns
    /// their partitions. They would otherwise be taken for offsets that compaction has removed, and be skipped.
    pub(super) async fn take_loading(&self, plan: &Plan, chunks: &mut ByPartition<Chunk>) -> Vec<i32> {
        let is_gap = |read: &&Read| matches!(chunks.get(&read.partition), Some(Ok(chunk)) if chunk.is_first && chunk.bytes.is_empty());
        let gaps: BTreeMap<i32, i64> =
            plan.reads.iter().filter(is_gap).map(|read| (read.partition, read.from)).collect_btree();
        let wanted = gaps.keys().map(|partition| (*partition, EARLIEST_LOCAL)).collect();
        let mut loading = Vec::new();
        // This follows the Fetch, because the local log start offset can advance at any time.
        for (partition, local_start) in self.offsets(wanted, false).await {
            match local_start {
                Ok(local_start) if gaps.get(&partition).is_some_and(|from| *from < local_start) => {
                    chunks.remove(&partition);
                    loading.push(partition);
                }
                Ok(_) => {}
                Err(why) => drop(chunks.insert(partition, Err(why))),
            }
        }
        loading
    }
}

fn checked(code: i16) -> Result<(), String> {
    match ErrorCode::from_i16(code).unwrap_or(ErrorCode::UnknownServerError) {
        ErrorCode::None => Ok(()),
        code => Err(described(code)),
    }
}

fn described(code: ErrorCode) -> String {
    match code {
        ErrorCode::OffsetOutOfRange => "records were deleted while they were being read",
        ErrorCode::UnknownServerError => "the leader returned UNKNOWN_SERVER_ERROR; see its log, or the Tiered storage tab of a tiered topic",
        code => exception::message(code),
    }
    .to_owned()
}

fn no_response() -> String {
    "the leader did not respond".to_owned()
}

fn unreachable_leader(leader: i32, why: impl std::fmt::Display) -> String {
    format!("the request to the leader, node {leader}, failed: {why}")
}
