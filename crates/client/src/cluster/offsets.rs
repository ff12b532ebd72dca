//! Offset lookup by position or timestamp (ListOffsets).

use std::collections::BTreeMap;

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::ListOffsetsRequest;
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use tokio::time::{Instant, sleep};

use super::{Cluster, ClusterError, TopicPartition};
use crate::TaskSet;
use crate::tasks::Boxed;

/// The offset to look up, like Kafka's `OffsetSpec`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetSpec {
    /// The log start offset.
    Earliest,
    /// The high watermark, or the last stable offset with `read_committed`.
    Latest,
    /// The offset of the record with the largest timestamp (KIP-734).
    MaxTimestamp,
    /// The local log start offset (KIP-405).
    EarliestLocal,
    /// The last offset in remote storage (KIP-1005).
    LatestTiered,
    /// The first offset not yet uploaded to remote storage (KIP-1023).
    EarliestPendingUpload,
    /// The first offset whose timestamp is at least this many milliseconds since the Unix epoch.
    Timestamp(i64),
}

impl OffsetSpec {
    /// Returns the `timestamp` field for this spec and the first ListOffsets version that supports it.
    fn wire(self) -> (i64, i16) {
        match self {
            OffsetSpec::Latest => (-1, 1),
            OffsetSpec::Earliest => (-2, 1),
            OffsetSpec::MaxTimestamp => (-3, 7),
            OffsetSpec::EarliestLocal => (-4, 8),
            OffsetSpec::LatestTiered => (-5, 9),
            OffsetSpec::EarliestPendingUpload => (-6, 11),
            OffsetSpec::Timestamp(at) => (at, 1),
        }
    }
}

/// The `isolation.level` of a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[repr(i8)]
pub enum Isolation {
    /// All records, including those of open and aborted transactions.
    #[default]
    ReadUncommitted = 0,
    /// Only non-transactional records and records of committed transactions.
    ReadCommitted = 1,
}

/// The result of an offset lookup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OffsetAndTimestamp {
    /// The offset, or -1 if no record matches.
    pub offset: i64,
    /// The timestamp of the matching record, or -1 if the lookup was not by timestamp.
    pub timestamp: i64,
    /// The epoch of the leader that wrote the record; −1 when it is not known.
    pub leader_epoch: i32,
}

type OffsetResults = Vec<(TopicPartition, Result<OffsetAndTimestamp, ErrorCode>)>;

impl Cluster {
    /// Looks up offsets at the partition leaders. Retries after leader changes until `default.api.timeout.ms`
    /// has passed.
    ///
    /// # Errors
    /// [`ClusterError`] if the metadata request fails. An unknown or leaderless partition gets its own error
    /// in the map.
    pub async fn list_offsets(
        &self,
        wanted: &[(TopicPartition, OffsetSpec)],
        isolation: Isolation,
    ) -> Result<BTreeMap<TopicPartition, Result<OffsetAndTimestamp, ErrorCode>>, ClusterError> {
        let until = Instant::now() + self.0.settings.call_timeout;
        let mut found = BTreeMap::new();
        let mut left: Vec<(TopicPartition, OffsetSpec)> = wanted.to_vec();
        for failures in 1.. {
            let partitions: Vec<TopicPartition> =
                left.iter().map(|(partition, _)| partition.clone()).collect();
            let (leaders, leaderless) = self.leaders_now(&partitions).await?;
            found.extend(leaderless.into_iter().map(|at| (at, Err(ErrorCode::LeaderNotAvailable))));
            for (partition, response) in self.offsets_once(&left, &leaders, isolation).await {
                found.insert(partition, response);
            }
            for (partition, _) in &left {
                let known = leaders.contains_key(partition);
                found.entry(partition.clone()).or_insert(Err(if known {
                    ErrorCode::NetworkException
                } else {
                    ErrorCode::UnknownTopicOrPartition
                }));
            }
            let (unknown_wait, now) = (failures > 3, Instant::now());
            left.retain(|(partition, _)| match found.get(partition) {
                // A new topic or leader may still be propagating, so retry, but only a few times.
                Some(Err(ErrorCode::UnknownTopicOrPartition | ErrorCode::LeaderNotAvailable)) => {
                    !unknown_wait
                }
                Some(Err(code)) => crate::exception::retriable(*code),
                _ => false,
            });
            if left.is_empty() || now > until {
                break;
            }
            sleep(self.pause(failures)).await;
        }
        Ok(found)
    }

    /// Sends one ListOffsets request to each leader concurrently.
    fn offsets_once<'a>(
        &'a self,
        left: &'a [(TopicPartition, OffsetSpec)],
        leaders: &'a BTreeMap<TopicPartition, i32>,
        isolation: Isolation,
    ) -> Boxed<'a, OffsetResults> {
        Box::pin(async move {
            let mut by_node: BTreeMap<i32, Vec<(TopicPartition, OffsetSpec)>> = BTreeMap::new();
            for (partition, spec) in left {
                if let Some(leader) = leaders.get(partition) {
                    by_node.entry(*leader).or_default().push((partition.clone(), *spec));
                }
            }
            let mut calls = TaskSet::default();
            for (node, requested) in by_node {
                let cluster = self.clone();
                calls.spawn(async move { cluster.offsets_of(node, requested, isolation).await });
            }
            let mut results = OffsetResults::new();
            while let Some(done) = calls.join_next().await {
                match done {
                    Ok(responses) => results.extend(responses),
                    Err(gone) => std::panic::resume_unwind(gone.into_panic()),
                }
            }
            results
        })
    }

    async fn offsets_of(
        &self,
        node: i32,
        requested: Vec<(TopicPartition, OffsetSpec)>,
        isolation: Isolation,
    ) -> OffsetResults {
        let all =
            |code: ErrorCode| requested.iter().map(|(partition, _)| (partition.clone(), Err(code))).collect();
        let Ok(connection) = self.connection(node).await else { return all(ErrorCode::NetworkException) };
        let Ok(version) = connection.version_of::<ListOffsetsRequest>() else {
            return all(ErrorCode::UnsupportedVersion);
        };
        if requested.iter().any(|(_, spec)| spec.wire().1 > version) {
            return all(ErrorCode::UnsupportedVersion);
        }
        let mut request = ListOffsetsRequest {
            replica_id: -1,
            isolation_level: isolation as i8,
            timeout_ms: self.0.settings.options.request_timeout.as_millis() as i32,
            ..ListOffsetsRequest::default()
        };
        if version < 10 {
            request.timeout_ms = 0;
        }
        let mut topics: BTreeMap<&str, Vec<ListOffsetsPartition>> = BTreeMap::new();
        for (partition, spec) in &requested {
            topics.entry(&partition.topic).or_default().push(ListOffsetsPartition {
                partition_index: partition.partition,
                current_leader_epoch: -1,
                timestamp: spec.wire().0,
            });
        }
        let topic = |(name, partitions): (&str, _)| ListOffsetsTopic { name: name.to_owned(), partitions };
        request.topics = topics.into_iter().map(topic).collect();
        let Ok(response) = connection.call_at(version, &request).await else {
            return all(ErrorCode::NetworkException);
        };
        let mut results = OffsetResults::new();
        for topic in response.topics {
            let name: std::sync::Arc<str> = topic.name.into();
            for partition in topic.partitions {
                let place = TopicPartition::new(name.clone(), partition.partition_index);
                let code = ErrorCode::from_i16(partition.error_code).unwrap_or(ErrorCode::UnknownServerError);
                let offset = OffsetAndTimestamp {
                    offset: partition.offset,
                    timestamp: partition.timestamp,
                    leader_epoch: partition.leader_epoch,
                };
                results.push((place, if code == ErrorCode::None { Ok(offset) } else { Err(code) }));
            }
        }
        results
    }
}
