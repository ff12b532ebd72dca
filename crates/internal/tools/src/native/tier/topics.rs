//! The requests about topics that `ottla tier` sends to check and to repair them.

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};

use ottla_admin::Admin;
use ottla_base::sort::CollectBTree;
use ottla_client::{Cluster, OffsetSpec, TopicPartition};
use ottla_config::Resource;
use ottla_protocol::ErrorCode;
use uuid::Uuid;

use super::TierError;
use super::metadata::all_offsets;
use super::status::{TieredPartitions, check, failed};

pub(super) const TIMEOUT_MS: i32 = 20_000;
/// How long the cluster may take to reach an expected state.
const PATIENCE: Duration = Duration::from_secs(120);
const BACKOFF: Duration = Duration::from_millis(100);
/// The `ConfigSource` of a topic's own setting.
const DYNAMIC_TOPIC_CONFIG: i8 = 1;

/// The topic setting that rejects every write while `ottla tier recover` fills a topic. It also marks an unfinished run.
pub(super) const WRITE_BLOCK: (&str, &str) = ("max.message.bytes", "0");

/// The names of the topics, by id.
pub(super) type TopicNames = HashMap<Uuid, String>;

pub(super) async fn topic_names(cluster: &Cluster) -> Result<TopicNames, TierError> {
    let topics = cluster.metadata(None).await.map_err(TierError::new)?.topics;
    Ok(topics.into_iter().map(|topic| (topic.topic_id, topic.name.unwrap_or_default())).collect())
}

/// Returns a topic's partitions, or none if it does not exist. Fails if the principal may not describe it.
pub(super) async fn partitions_of(cluster: &Cluster, name: &str) -> Result<TieredPartitions, TierError> {
    let mut partitions = TieredPartitions::new();
    for topic in cluster.metadata(Some(&[name])).await.map_err(TierError::new)?.topics {
        if topic.error_code != ErrorCode::UnknownTopicOrPartition.code() {
            check(topic.error_code, format_args!("Metadata for topic {name}"))?;
        }
        for partition in topic.partitions {
            partitions.insert(
                TopicPartition::new(name, partition.partition_index),
                (topic.topic_id, partition.leader_id),
            );
        }
    }
    Ok(partitions)
}

/// A partition's offsets at its leader.
#[derive(Debug, Clone, Copy)]
pub(super) struct Offsets {
    pub log_start: i64,
    pub local_start: i64,
    pub end: i64,
}

/// Returns the offsets of a topic's partitions, by index.
pub(super) async fn offsets_of(
    cluster: &Cluster,
    partitions: &TieredPartitions,
) -> Result<BTreeMap<i32, Offsets>, TierError> {
    let local_starts = all_offsets(cluster, partitions, OffsetSpec::EarliestLocal).await?;
    let ends = all_offsets(cluster, partitions, OffsetSpec::Latest).await?;
    let log_starts = all_offsets(cluster, partitions, OffsetSpec::Earliest).await?;
    let offsets =
        |key| Offsets { log_start: log_starts[key], local_start: local_starts[key], end: ends[key] };
    Ok(partitions.keys().map(|key| (key.partition, offsets(key))).collect_btree())
}

/// Returns a topic's own settings, as this broker or any has them.
pub(super) async fn settings_of(
    cluster: &Cluster,
    name: &str,
    broker: Option<i32>,
) -> Result<BTreeMap<String, String>, TierError> {
    let admin = broker.into_iter().fold(Admin::new(cluster), Admin::configs_on);
    let configs = admin.describe_configs(Resource::Topic, name, None).await;
    let configs =
        configs.map_err(|error| failed(&error, format_args!("DescribeConfigs for topic {name}")))?;
    let own = configs.into_iter().filter(|entry| entry.config_source == DYNAMIC_TOPIC_CONFIG);
    Ok(own.filter_map(|entry| Some((entry.name, entry.value?))).collect_btree())
}

/// Returns whether a topic with these settings is being filled by `ottla tier recover`.
pub(super) fn is_blocked(settings: &BTreeMap<String, String>) -> bool {
    settings.get(WRITE_BLOCK.0).is_some_and(|value| value == WRITE_BLOCK.1)
}

/// Repeats `attempt` until it succeeds, or has failed for too long.
pub(super) async fn retry<T>(
    action: &str,
    attempt: impl AsyncFn() -> Result<T, TierError>,
) -> Result<T, TierError> {
    let start = Instant::now();
    loop {
        match attempt().await {
            Err(_) if start.elapsed() < PATIENCE => tokio::time::sleep(BACKOFF).await,
            result => return result.map_err(|error| TierError::new(format!("failed to {action}: {error}"))),
        }
    }
}
