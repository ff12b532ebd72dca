//! Sends read requests to several brokers at once, and records which results are missing and why.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use ottla_admin::{Admin, LogDir};
use ottla_base::sort::StableSort;
use ottla_client::{Cluster, ClusterError, TaskSet, exception};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::ListOffsetsRequest;
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
use ottla_protocol::wire::Request;
use serde::Serialize;
use tokio::time::timeout;

use super::{admin_cause_of, cause_of, name_of};

/// How long a page waits for one broker before it is shown without that broker's data.
const BROKER_TIMEOUT: Duration = Duration::from_secs(4);
/// The ListOffsets timestamps that select the log start offset and the high watermark.
pub(super) const EARLIEST: i64 = -2;
pub(super) const LATEST: i64 = -1;

/// Values by topic and partition.
pub(super) type ByPartition<T> = HashMap<String, HashMap<i32, T>>;
/// Topics with some of their partitions, by broker.
pub(super) type ByBroker = BTreeMap<i32, Vec<(String, Vec<i32>)>>;

/// Data that is missing from a response.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct TopicGap {
    pub(super) data: TopicData,
    pub(super) reason: TopicGapReason,
    /// The broker that failed, unless the reason applies to all.
    pub(super) node: Option<i32>,
    pub(super) detail: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub(super) enum TopicData {
    Sizes,
    Offsets,
    Configs,
    Producers,
    Transactions,
    Tier,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub(super) enum TopicGapReason {
    Denied,
    Unreachable,
    Failed,
}

/// Collects the gaps of one kind of data: at most one for each reason and broker.
pub(super) struct Gaps {
    data: TopicData,
    pub(super) found: Vec<TopicGap>,
}

impl Gaps {
    pub(super) fn of(data: TopicData) -> Gaps {
        Gaps { data, found: Vec::new() }
    }

    pub(super) fn add(&mut self, reason: TopicGapReason, node: Option<i32>, detail: &str) {
        if !self.found.iter().any(|gap| (gap.reason, gap.node) == (reason, node)) {
            self.found.push(TopicGap { data: self.data, reason, node, detail: detail.to_owned() });
        }
    }

    /// Returns whether an error code means success, and records it otherwise.
    pub(super) fn is_ok(&mut self, node: Option<i32>, code: i16) -> bool {
        let code = ErrorCode::from_i16(code).unwrap_or(ErrorCode::UnknownServerError);
        match code {
            ErrorCode::None => return true,
            ErrorCode::TopicAuthorizationFailed
            | ErrorCode::ClusterAuthorizationFailed
            | ErrorCode::TransactionalIdAuthorizationFailed => {
                self.add(TopicGapReason::Denied, None, exception::message(code));
            }
            _ => self.add(TopicGapReason::Failed, node, exception::message(code)),
        }
        false
    }
}

/// Groups partitions by the brokers that `brokers` selects for each.
pub(super) fn by_broker(
    topics: &[MetadataResponseTopic],
    brokers: fn(&MetadataResponsePartition) -> &[i32],
) -> ByBroker {
    let mut grouped = ByBroker::new();
    for topic in topics {
        for partition in &topic.partitions {
            for broker in brokers(partition).iter().filter(|broker| **broker >= 0) {
                let listed = grouped.entry(*broker).or_default();
                match listed.last_mut() {
                    Some((name, indexes)) if name == name_of(topic) => {
                        indexes.push(partition.partition_index)
                    }
                    _ => listed.push((name_of(topic).to_owned(), vec![partition.partition_index])),
                }
            }
        }
    }
    grouped
}

/// Groups partitions by leader, omitting those that have none.
pub(super) fn by_leader(topics: &[MetadataResponseTopic]) -> ByBroker {
    by_broker(topics, |partition| std::slice::from_ref(&partition.leader_id))
}

/// Sends each request to its broker, without retries: the console polls anyway.
pub(super) async fn send<R>(
    cluster: &Cluster,
    requests: Vec<(i32, R)>,
    gaps: &mut Gaps,
) -> Vec<(i32, R::Response)>
where
    R: Request + Send + Sync + 'static,
    R::Response: Send + 'static,
{
    let mut calls = TaskSet::default();
    for (node, request) in requests {
        let cluster = cluster.clone();
        calls.spawn(async move {
            let call = async {
                let connection = cluster.connection(node).await.map_err(|error| cause_of(&error))?;
                connection.call(&request).await.map_err(|error| error.to_string())
            };

            (node, in_time(node, call).await)
        });
    }
    responses(calls, gaps).await
}

/// Like [`send`], for the log directories with the given partitions.
pub(super) async fn log_dirs(
    cluster: &Cluster,
    hosted: ByBroker,
    gaps: &mut Gaps,
) -> Vec<(i32, Result<Vec<LogDir>, ErrorCode>)> {
    let mut calls = TaskSet::default();
    for (node, topics) in hosted {
        let admin = Admin::new(cluster);
        let call = async move {
            admin.poll_log_dirs(node, topics).await.map(Ok).or_else(|error| {
                match (error.rejection(), error.cluster_error()) {
                    (Some((code, _)), _) => Ok(Err(code)),
                    (_, Some(ClusterError::Call { why, .. })) => Err(why.to_string()),
                    _ => Err(admin_cause_of(&error)),
                }
            })
        };
        calls.spawn(async move { (node, in_time(node, call).await) });
    }
    responses(calls, gaps).await
}

async fn in_time<T>(node: i32, call: impl Future<Output = Result<T, String>>) -> Result<T, String> {
    let late = |_| Err(format!("node {node} did not respond within {} s", BROKER_TIMEOUT.as_secs()));
    timeout(BROKER_TIMEOUT, call).await.unwrap_or_else(late)
}

async fn responses<T: Send + 'static>(
    calls: TaskSet<(i32, Result<T, String>)>,
    gaps: &mut Gaps,
) -> Vec<(i32, T)> {
    let mut results = calls.join_all().await;
    results.stable_sort_by_key(|(node, _)| *node);
    let mut responses = Vec::new();
    for (node, result) in results {
        match result {
            Ok(response) => responses.push((node, response)),
            Err(why) => gaps.add(TopicGapReason::Unreachable, Some(node), &why),
        }
    }
    responses
}

/// Looks up an offset in each partition. It is -1 if no record has the timestamp or a later one.
pub(super) async fn offsets(
    cluster: &Cluster,
    leaders: &ByBroker,
    timestamp: i64,
) -> (ByPartition<i64>, Gaps) {
    let mut requests = Vec::new();
    for (node, led) in leaders {
        let partition = |index: &i32| ListOffsetsPartition {
            partition_index: *index,
            current_leader_epoch: -1,
            timestamp,
        };
        let topics = led.iter().map(|(name, indexes)| ListOffsetsTopic {
            name: name.clone(),
            partitions: indexes.iter().map(partition).collect(),
        });
        let request = ListOffsetsRequest { replica_id: -1, topics: topics.collect(), ..Default::default() };
        requests.push((*node, request));
    }
    let (mut found, mut gaps) = (ByPartition::new(), Gaps::of(TopicData::Offsets));
    for (node, response) in send(cluster, requests, &mut gaps).await {
        for topic in response.topics {
            let of_topic = found.entry(topic.name).or_default();
            for partition in topic.partitions {
                if gaps.is_ok(Some(node), partition.error_code) {
                    of_topic.insert(partition.partition_index, partition.offset);
                }
            }
        }
    }
    (found, gaps)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_are_grouped_by_leader_and_offline_ones_are_skipped() {
        let topic = |name: &str, leaders: &[i32]| MetadataResponseTopic {
            name: Some(name.into()),
            partitions: (0..)
                .zip(leaders)
                .map(|(partition_index, leader)| MetadataResponsePartition {
                    partition_index,
                    leader_id: *leader,
                    ..Default::default()
                })
                .collect(),
            ..Default::default()
        };
        let grouped = by_leader(&[topic("a", &[1, 2, 1]), topic("b", &[-1, 1])]);
        assert_eq!(grouped.len(), 2);
        assert_eq!(grouped[&1], [("a".to_owned(), vec![0, 2]), ("b".to_owned(), vec![1])]);
        assert_eq!(grouped[&2], [("a".to_owned(), vec![1])]);
    }

    #[test]
    fn a_denial_is_reported_once_and_a_failure_once_per_broker() {
        let mut gaps = Gaps::of(TopicData::Sizes);
        assert!(gaps.is_ok(Some(1), 0));
        for node in [1, 2, 2] {
            assert!(!gaps.is_ok(Some(node), ErrorCode::ClusterAuthorizationFailed.code()));
            assert!(!gaps.is_ok(Some(node), ErrorCode::KafkaStorageError.code()));
        }
        let found: Vec<_> = gaps.found.iter().map(|gap| (gap.reason, gap.node)).collect();
        let failed = TopicGapReason::Failed;
        assert_eq!(found, [(TopicGapReason::Denied, None), (failed, Some(1)), (failed, Some(2))]);
    }
}
