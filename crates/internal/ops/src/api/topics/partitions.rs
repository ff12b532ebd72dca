//! One topic and its partitions.

use ottla_base::uuid_text;
use ottla_status::report::MissingNode;
use serde::{Deserialize, Serialize};

use super::details::{Details, TopicRow};
use super::fan_out::TopicGap;
use super::found;
use super::list::{TopicOrder, sort_known_first};
use super::tier::TopicPartitionTier;
use crate::api::{ApiError, Call, page};

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct TopicPageParameters {
    topic: String,
    sort: Option<TopicPartitionSort>,
    /// Ascending by default.
    order: Option<TopicOrder>,
    #[allow(dead_code, reason = "`page` reads it from the request")]
    offset: Option<i64>,
    /// 200 by default, 1,000 at most.
    #[allow(dead_code, reason = "`page` reads it from the request")]
    limit: Option<i64>,
}

#[derive(Debug, Clone, Copy, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
enum TopicPartitionSort {
    Partition,
    Leader,
    Status,
    Records,
    Size,
    RemoteSize,
    UploadLag,
}

/// A topic and one page of its partitions.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct TopicPage {
    name: String,
    id: String,
    is_internal: bool,
    replication_factor: usize,
    /// The number of partitions.
    all: usize,
    partitions: Vec<TopicPartitionRow>,
    summary: TopicRow,
    gaps: Vec<TopicGap>,
    /// The brokers that the rates omit.
    missing_rates: Vec<MissingNode>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct TopicPartitionRow {
    partition: i32,
    /// -1 if the partition is offline.
    leader: i32,
    leader_epoch: i32,
    /// The preferred leader comes first.
    replicas: Vec<i32>,
    in_sync: Vec<i32>,
    offline: Vec<i32>,
    /// Whether a broker has reported its replica as damaged.
    is_damaged: bool,
    /// The log start offset.
    first_offset: Option<i64>,
    /// The high watermark.
    next_offset: Option<i64>,
    /// The difference between the two offsets.
    records: Option<i64>,
    /// The size of the largest replica.
    size_bytes: Option<i64>,
    /// The size of each replica, in the order of `replicas`.
    replica_bytes: Vec<Option<i64>>,
    /// Null unless the topic is tiered and the leader reported the partition.
    tier: Option<TopicPartitionTier>,
}

pub(super) async fn describe(call: Call, parameters: TopicPageParameters) -> Result<TopicPage, ApiError> {
    let (cluster, name) = (call.brokers().await?, parameters.topic);
    let topic = found(&cluster, &name).await?;
    let mut details = Details::default();
    details.fetch(&call, &cluster, std::slice::from_ref(&topic), Details::ALL).await;
    let summary = details.row(&topic);
    let missing_rates = details.missing_rates(std::slice::from_ref(&topic));
    let mut rows = Vec::with_capacity(topic.partitions.len());
    for partition in topic.partitions {
        let (index, replica_bytes) = (partition.partition_index, details.replica_sizes(&name, &partition));
        rows.push(TopicPartitionRow {
            partition: index,
            leader: partition.leader_id,
            leader_epoch: partition.leader_epoch,
            replicas: partition.replica_nodes,
            in_sync: partition.isr_nodes,
            offline: partition.offline_replicas,
            is_damaged: details.is_damaged(&name, index),
            first_offset: details.start(&name, index),
            next_offset: details.end(&name, index),
            records: details.partition_records(&name, index),
            size_bytes: replica_bytes.iter().flatten().copied().max(),
            replica_bytes,
            tier: details.tiers.partition(&name, index).cloned(),
        });
    }
    let by = parameters.sort.unwrap_or(TopicPartitionSort::Partition);
    sort_known_first(&mut rows, parameters.order.unwrap_or(TopicOrder::Asc), |row| match by {
        TopicPartitionSort::Partition => Some(i64::from(row.partition)),
        TopicPartitionSort::Leader => Some(i64::from(row.leader)),
        TopicPartitionSort::Status if row.leader < 0 => Some(i64::MAX),
        TopicPartitionSort::Status => Some(row.replicas.len() as i64 - row.in_sync.len() as i64),
        TopicPartitionSort::Records => row.records,
        TopicPartitionSort::Size => row.size_bytes,
        TopicPartitionSort::RemoteSize => row.tier.as_ref()?.remote_bytes.try_into().ok(),
        TopicPartitionSort::UploadLag => Some(row.tier.as_ref()?.lag_ms),
    });
    let (all, partitions) = page(&call.target, 1_000, 200, rows)?;
    Ok(TopicPage {
        name,
        id: uuid_text::encode(&topic.topic_id),
        is_internal: summary.is_internal,
        replication_factor: summary.replication_factor,
        all,
        partitions,
        summary,
        gaps: details.gaps,
        missing_rates,
    })
}
