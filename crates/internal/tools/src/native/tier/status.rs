//! Collects the state of tiered storage from all brokers: from Ottla's reports, and otherwise with ListOffsets.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use ottla_admin::{Admin, ConfigEntry};
use ottla_base::sort::CollectBTree;
use ottla_client::{Cluster, Isolation, OffsetSpec, TopicPartition};
use ottla_config::Resource;
use ottla_protocol::ErrorCode;
use serde::Serialize;
use uuid::Uuid;

use super::{PartitionTier, REPORT_KEY, TierReport};
use crate::native::notices::of_each;
use crate::not_found;

const BROKER_TIMEOUT: Duration = Duration::from_secs(15);
const TOPICS_PER_REQUEST: usize = 500;

/// A failure to inspect tiered storage. Its `Display` output is ready for standard error.
#[derive(Debug)]
pub struct TierError(String);

impl TierError {
    pub(super) fn new(message: impl fmt::Display) -> TierError {
        TierError(message.to_string())
    }
}

impl fmt::Display for TierError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for TierError {}

/// The state of tiered storage in a cluster.
#[derive(Debug, Clone, Default, Serialize)]
pub struct TierStatus {
    /// The live brokers, by id.
    pub brokers: Vec<BrokerStatus>,
    /// The tiered partitions, by topic and index.
    pub partitions: Vec<PartitionStatus>,
}

/// A broker's connection to the store.
#[derive(Debug, Clone, Default, Serialize)]
pub struct BrokerStatus {
    /// The broker's id.
    pub id: i32,
    /// The store's location. `None` if the broker has tiered storage off, runs Apache Kafka or did not respond.
    pub store: Option<String>,
    /// Whether it has caught up with `__remote_log_metadata`, if it reports that.
    pub metadata_loaded: Option<bool>,
    /// The reason why it cannot use the store, or why its report could not be fetched.
    pub error: Option<String>,
}

/// A tiered partition. Fields that its leader does not report are `None`; Apache Kafka reports only offsets.
#[derive(Debug, Clone, Default, Serialize)]
pub struct PartitionStatus {
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub partition: i32,
    /// The leader's id, or -1.
    pub leader: i32,
    /// The first readable offset.
    pub log_start_offset: Option<i64>,
    /// The first offset on the leader's disk.
    pub local_start_offset: Option<i64>,
    /// The offset after the last uploaded one.
    pub uploaded_end_offset: Option<i64>,
    /// The offset after the last record; for Apache Kafka, the high watermark.
    pub log_end_offset: Option<i64>,
    /// The size of the leader's local log.
    pub local_bytes: Option<u64>,
    /// The size of the remote segments, before compression.
    pub remote_bytes: Option<u64>,
    /// The number of remote segments.
    pub remote_segments: Option<u64>,
    /// The number of rolled segments that are not uploaded yet.
    pub lag_segments: Option<u64>,
    /// Their size.
    pub lag_bytes: Option<u64>,
    /// The time that the oldest of them has waited.
    pub lag_ms: Option<i64>,
    /// The partition's tiered storage failure, or the reason why its offsets are unknown.
    pub error: Option<String>,
}

impl PartitionStatus {
    fn reported(leader: i32, report: PartitionTier) -> PartitionStatus {
        PartitionStatus {
            topic: report.topic,
            partition: report.partition,
            leader,
            log_start_offset: Some(report.log_start_offset),
            local_start_offset: Some(report.local_start_offset),
            uploaded_end_offset: Some(report.uploaded_end_offset),
            log_end_offset: Some(report.log_end_offset),
            local_bytes: Some(report.local_bytes),
            remote_bytes: Some(report.remote_bytes),
            remote_segments: Some(report.remote_segments),
            lag_segments: Some(report.lag_segments),
            lag_bytes: Some(report.lag_bytes),
            lag_ms: Some(report.lag_ms),
            error: report.error,
        }
    }
}

impl TierStatus {
    /// Fetches the state of `topics`, or of all tiered topics if it is empty.
    ///
    /// # Errors
    /// The topics cannot be described, or one of `topics` is unknown or not tiered. The failure of one broker or
    /// partition is part of the result instead.
    pub async fn fetch(cluster: &Cluster, topics: &[String]) -> Result<TierStatus, TierError> {
        let tiered = tiered_partitions(cluster, topics).await?;
        let mut brokers = Vec::new();
        let mut rows = BTreeMap::new();
        for (id, report) in fetch_reports(cluster).await {
            let mut broker = BrokerStatus { id, ..BrokerStatus::default() };
            match report {
                Ok(Some(report)) => {
                    broker.store = Some(report.store);
                    broker.metadata_loaded = Some(report.metadata_loaded);
                    broker.error = report.store_error;
                    for partition in report.partitions {
                        let key = TopicPartition::new(partition.topic.as_str(), partition.partition);
                        if tiered.get(&key).is_some_and(|(_, leader)| *leader == id) {
                            rows.insert(key, PartitionStatus::reported(id, partition));
                        }
                    }
                }
                Ok(None) => {}
                Err(error) => broker.error = Some(error.0),
            }
            brokers.push(broker);
        }
        let mut unreported: TieredPartitions =
            tiered.into_iter().filter(|(key, _)| !rows.contains_key(key)).collect();
        for spec in
            [OffsetSpec::Earliest, OffsetSpec::EarliestLocal, OffsetSpec::Latest, OffsetSpec::LatestTiered]
        {
            for (key, offset) in list_offsets(cluster, &unreported, spec).await? {
                let Some(&(_, leader)) = unreported.get(&key) else { continue };
                let row = rows.entry(key.clone()).or_insert_with(|| PartitionStatus {
                    topic: key.topic.to_string(),
                    partition: key.partition,
                    leader,
                    ..PartitionStatus::default()
                });
                match (offset, spec) {
                    (Ok(offset), OffsetSpec::Earliest) => row.log_start_offset = Some(offset),
                    (Ok(offset), OffsetSpec::EarliestLocal) => row.local_start_offset = Some(offset),
                    (Ok(offset), OffsetSpec::Latest) => row.log_end_offset = Some(offset),
                    (Ok(last), _) => row.uploaded_end_offset = Some(last.saturating_add(1)),
                    // Apache Kafka before 3.9 cannot report the last tiered offset.
                    (Err(ErrorCode::UnsupportedVersion), _) => {}
                    (Err(code), _) => {
                        row.error = Some(format!("ListOffsets failed: {}", code.name()));
                        unreported.remove(&key);
                    }
                }
            }
        }
        Ok(TierStatus { brokers, partitions: rows.into_values().collect() })
    }

    /// Returns one line for each broker and partition that has an error.
    #[must_use]
    pub fn errors(&self) -> Vec<String> {
        let brokers =
            self.brokers.iter().filter_map(|it| Some(format!("broker {}: {}", it.id, it.error.as_ref()?)));
        let partitions = self
            .partitions
            .iter()
            .filter_map(|it| Some(format!("{}-{}: {}", it.topic, it.partition, it.error.as_ref()?)));
        brokers.chain(partitions).collect()
    }
}

/// The topic id and the leader of each partition.
pub(super) type TieredPartitions = BTreeMap<TopicPartition, (Uuid, i32)>;

/// Returns the partitions of the tiered topics, or of those in `only` if it is not empty.
pub(super) async fn tiered_partitions(
    cluster: &Cluster,
    only: &[String],
) -> Result<TieredPartitions, TierError> {
    const KEY: &str = "remote.storage.enable";
    let metadata = cluster.metadata(None).await.map_err(TierError::new)?;
    let topics: BTreeMap<&String, _> = metadata
        .topics
        .iter()
        .filter_map(|topic| Some((topic.name.as_ref()?, topic)))
        .filter(|(name, _)| only.is_empty() || only.contains(name))
        .collect_btree();
    if let Some(unknown) = only.iter().find(|name| !topics.contains_key(name)) {
        return Err(TierError(not_found::no_topic(cluster, unknown).await));
    }
    let (admin, names) = (Admin::new(cluster), Vec::from_iter(topics.keys().copied().cloned()));
    let mut found = TieredPartitions::new();
    for names in names.chunks(TOPICS_PER_REQUEST) {
        for (name, configs) in
            admin.describe_topic_configs(names.to_vec(), Some(&[KEY])).await.map_err(TierError::new)?
        {
            let is_deleted =
                configs.as_ref().is_err_and(|it| it.code() == Some(ErrorCode::UnknownTopicOrPartition));
            let Some(topic) = topics.get(&name).filter(|_| !is_deleted) else { continue };
            let configs =
                configs.map_err(|error| failed(&error, format_args!("DescribeConfigs for topic {name}")))?;
            let is_enabled = configs.iter().any(|it| it.name == KEY && it.value.as_deref() == Some("true"));
            let is_internal = topic.is_internal || name == "__remote_log_metadata";
            if is_enabled && !is_internal {
                for partition in &topic.partitions {
                    let key = TopicPartition::new(name.as_str(), partition.partition_index);
                    found.insert(key, (topic.topic_id, partition.leader_id));
                }
            } else if !only.is_empty() && is_internal {
                return Err(TierError(format!("topic {name} is internal, and is never tiered")));
            } else if !only.is_empty() {
                return Err(TierError(format!(
                    "topic {name} does not use tiered storage\n    next: ottla topic set {name} {KEY}=true"
                )));
            }
        }
    }
    Ok(found)
}

/// Looks up one offset of each partition. A partition without a leader fails immediately.
pub(super) async fn list_offsets(
    cluster: &Cluster,
    partitions: &TieredPartitions,
    spec: OffsetSpec,
) -> Result<BTreeMap<TopicPartition, Result<i64, ErrorCode>>, TierError> {
    let mut offsets: BTreeMap<_, _> =
        partitions.keys().map(|key| (key.clone(), Err(ErrorCode::LeaderNotAvailable))).collect_btree();
    let led = partitions.iter().filter(|(_, (_, leader))| *leader >= 0);
    let wanted: Vec<_> = led.map(|(key, _)| (key.clone(), spec)).collect();
    if !wanted.is_empty() {
        let found =
            cluster.list_offsets(&wanted, Isolation::ReadUncommitted).await.map_err(TierError::new)?;
        offsets.extend(found.into_iter().map(|(key, found)| (key, found.map(|found| found.offset))));
    }
    Ok(offsets)
}

/// Fetches each live broker's report. It is `None` if the broker has tiered storage off or runs Apache Kafka.
pub(in crate::native) async fn fetch_reports(
    cluster: &Cluster,
) -> Vec<(i32, Result<Option<TierReport>, TierError>)> {
    of_each(cluster, |cluster, id, _| async move {
        let entries = describe_broker(&cluster, id, Some(REPORT_KEY)).await?;
        let json: String =
            entries.into_iter().filter(|it| it.name == REPORT_KEY).filter_map(|it| it.value).collect();
        if json.is_empty() {
            return Ok(None);
        }
        serde_json::from_str(&json).map_err(|error| TierError(format!("invalid {REPORT_KEY}: {error}")))
    })
    .await
}

/// Describes one key of a broker, or all keys.
pub(super) async fn describe_broker(
    cluster: &Cluster,
    id: i32,
    key: Option<&str>,
) -> Result<Vec<ConfigEntry>, TierError> {
    let (admin, name) = (Admin::new(cluster), id.to_string());
    let configs = admin.describe_configs(Resource::Broker, &name, key.as_ref().map(std::slice::from_ref));
    let configs = tokio::time::timeout(BROKER_TIMEOUT, configs)
        .await
        .map_err(|_| TierError::new("DescribeConfigs timed out"))?;
    configs.map_err(|error| failed(&error, "DescribeConfigs for the broker"))
}

/// Converts the error of `request`.
pub(super) fn failed(error: &ottla_admin::Error, request: impl fmt::Display) -> TierError {
    match error.rejection() {
        Some((code, _)) => TierError(format!("{request} failed: {}", code.name())),
        None => TierError::new(error),
    }
}

/// Turns the error code in the response to `request` into an error.
#[cfg(feature = "tiered-storage")]
pub(super) fn check(error_code: i16, request: impl fmt::Display) -> Result<(), TierError> {
    match ErrorCode::from_i16(error_code).unwrap_or(ErrorCode::UnknownServerError) {
        ErrorCode::None => Ok(()),
        code => Err(TierError(format!("{request} failed: {}", code.name()))),
    }
}
