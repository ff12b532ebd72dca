//! The reports that a node returns as JSON for a DescribeConfigs request that names their keys.
//!
//! Nodes of different versions exchange them. A field may be added, with `#[serde(default)]`, but not changed or removed.

// The comments become descriptions in the OpenAPI document, so only fields that need an explanation have one.
#![allow(missing_docs)]

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// One of a node's reports.
pub trait Report: Serialize + DeserializeOwned + Send + 'static {
    /// The DescribeConfigs key. A long value is split into consecutive entries with this name.
    const KEY: &'static str;
}

/// A node whose report is not available.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
pub struct MissingNode {
    pub node: i32,
    pub reason: MissingReason,
    pub detail: String,
}

/// The reason why a report is not available: the node does not respond, it ends the TLS or SASL handshake, the user lacks
/// DESCRIBE_CONFIGS on the cluster, or the node runs Apache Kafka or an older Ottla.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum MissingReason {
    Unreachable,
    Refused,
    Denied,
    Unsupported,
}

/// A node's version, health, disks and current traffic.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct NodeReport {
    pub version: String,
    pub uptime_ms: u64,
    pub roles: Vec<String>,
    /// The name of Kafka's `BrokerState`.
    pub state: String,
    /// The reasons why the node is not ready.
    pub obstacles: Vec<String>,
    /// The node's warnings.
    pub notices: Vec<String>,
    /// Those warnings that concern neither the disks, nor damaged replicas, nor the quorum.
    pub other_notices: Vec<String>,
    /// Those warnings that name a listener which refuses all connections.
    #[serde(default)]
    pub refusals: Vec<String>,
    pub connections: u64,
    /// Like the other rates, an average of the last minute.
    pub bytes_in_per_second: f64,
    pub bytes_out_per_second: f64,
    pub records_in_per_second: f64,
    pub disks: Vec<NodeDisk>,
    pub offline_dirs: Vec<String>,
    pub stalled_dirs: Vec<String>,
    /// Null on a controller, and on releases that do not repair replicas.
    #[serde(default)]
    pub scrub: Option<ScrubReport>,
    /// The first damaged replicas of the topics that the client may describe.
    #[serde(default)]
    pub damaged: Vec<DamagedReplica>,
    /// The last repairs in those topics, the oldest first. They outlast a restart.
    #[serde(default)]
    pub repairs: Vec<EndedRepair>,
}

/// A replica that waits for its repair.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
pub struct DamagedReplica {
    pub node: i32,
    pub topic: String,
    pub partition: i32,
    /// The first offset that no other replica has provided. Null while the repair makes progress.
    pub stuck_offset: Option<i64>,
    /// The brokers that may have that offset, but do not respond.
    pub awaited_brokers: Vec<i32>,
}

/// The outcome of a repair.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
pub struct EndedRepair {
    pub time_ms: i64,
    pub node: i32,
    pub topic: String,
    pub partition: i32,
    /// Whether the replica goes on without records that no replica had.
    pub has_lost_records: bool,
}

/// What a broker has found and repaired since it started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct ScrubReport {
    /// The replicas that are damaged now.
    pub damaged_replicas: u64,
    pub damage_found: u64,
    /// The repairs that have restored every record.
    pub repairs: u64,
    /// The time since the oldest data was last checked.
    pub unchecked_age_ms: u64,
}

/// A request for a [`ReplicaCheck`]. The DescribeConfigs key is that of the report, followed by this as JSON.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CheckRequest {
    pub topic: String,
    pub partition: i32,
    /// An offset of the segment to check, or `None` to describe the replica only.
    pub offset: Option<i64>,
    /// The range of the batches that the digest covers.
    pub digest_start: i64,
    pub digest_end: i64,
}

/// The state of one replica, after the check of one of its segments.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ReplicaCheck {
    /// The first local offset that no compaction has touched.
    pub comparable_start: i64,
    pub high_watermark: i64,
    pub size_bytes: u64,
    pub is_damaged: bool,
    /// The first damaged ranges that are still needed.
    pub holes: Vec<ReplicaHole>,
    /// Present while no replica provides the first of them: the brokers that may have it, but do not respond.
    pub awaited_brokers: Option<Vec<i32>>,
    /// The base offset of the next segment, if there is one.
    pub next_offset: Option<i64>,
    pub checked_bytes: u64,
    /// The wrapping sum of these is the same for all replicas with the same batches.
    pub digest: u64,
    /// The gaps in the segment's offsets. Two in a replica show that it was compacted, or copied from one that was.
    #[serde(default)]
    pub gaps: u64,
    /// The offset after the last of them.
    #[serde(default)]
    pub gaps_end: i64,
    /// The first problem of the segment.
    pub problem: Option<String>,
}

impl Report for ReplicaCheck {
    const KEY: &'static str = "ottla.replica.check";
}

/// A damaged range of a replica.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ReplicaHole {
    pub first_offset: i64,
    pub last_offset: i64,
    pub cause: String,
}

/// The records that an operator gives up. It is set, as JSON, with IncrementalAlterConfigs on the broker's own resource, and is
/// not stored.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AcceptedLoss {
    pub topic: String,
    pub partition: i32,
    /// The first and last offset of each range.
    pub offsets: Vec<(i64, i64)>,
}

impl AcceptedLoss {
    /// The configuration key.
    pub const KEY: &'static str = "ottla.replica.accept.loss";
}

/// A file system with log directories.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct NodeDisk {
    pub dirs: Vec<String>,
    pub level: DiskLevel,
    pub total_bytes: u64,
    pub free_bytes: u64,
    /// The estimated time until produce requests are rejected. Null if the disk is not filling.
    pub full_in_seconds: Option<u64>,
}

/// The state of a disk by the node's `ottla.disk.*` thresholds. A full disk rejects produce requests.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
// Exhaustive: older nodes could not decode another value.
pub enum DiskLevel {
    #[default]
    Ok,
    Low,
    Full,
}

/// A node's open connections.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct NodeConnections {
    pub total: u64,
    /// Up to 500 clients, those with the most connections first.
    pub clients: Vec<ConnectedClient>,
}

/// The connections that have all these attributes in common.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct ConnectedClient {
    pub client_id: String,
    pub software_name: String,
    pub software_version: String,
    pub principal: String,
    pub host: String,
    pub listener: String,
    pub connections: u64,
}

/// A broker's last hour.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HistoryReport {
    /// The broker's clock.
    pub now_ms: i64,
    /// The length of a slot.
    #[serde(default)]
    pub step_ms: i64,
    /// Each slot's start and values: bytes in, bytes out and records in per second, the median and 99th percentile of
    /// Produce and of Fetch in milliseconds, and the used share of the fullest disk.
    pub slots: Vec<(i64, Vec<Option<f64>>)>,
}

/// Bytes in, bytes out and records in per second, of the active topics that the user may describe.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TopicsReport {
    pub topics: Vec<(String, [f64; 3])>,
}

/// The state of tiered storage on one broker.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TierReport {
    /// The store's location, such as `s3://bucket/prefix/`.
    pub store: String,
    /// The reason why the broker cannot use the store.
    pub store_error: Option<String>,
    /// Whether the broker has caught up with `__remote_log_metadata`.
    pub metadata_loaded: bool,
    /// The failures that need an operator.
    #[serde(default)]
    pub alarms: Vec<String>,
    /// The tiered partitions that the broker leads.
    pub partitions: Vec<PartitionTier>,
}

/// The local and remote data of a partition, as its leader reports it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PartitionTier {
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub partition: i32,
    /// The first readable offset.
    pub log_start_offset: i64,
    /// The first offset on the leader's disk.
    pub local_start_offset: i64,
    /// The offset after the last uploaded one.
    pub uploaded_end_offset: i64,
    /// The offset after the last record.
    pub log_end_offset: i64,
    /// The size of the leader's local log.
    pub local_bytes: u64,
    /// The size of the remote segments, before compression.
    pub remote_bytes: u64,
    /// The number of remote segments.
    pub remote_segments: u64,
    /// The number of rolled segments that are not uploaded yet.
    pub lag_segments: u64,
    /// Their size.
    pub lag_bytes: u64,
    /// The time that the oldest of them has waited.
    pub lag_ms: i64,
    /// The partition's current tiered storage failure.
    pub error: Option<String>,
}

impl Report for NodeReport {
    const KEY: &'static str = "ottla.report.status";
}

impl Report for NodeConnections {
    const KEY: &'static str = "ottla.report.connections";
}

impl Report for HistoryReport {
    const KEY: &'static str = "ottla.report.history";
}

impl Report for TopicsReport {
    const KEY: &'static str = "ottla.report.topics";
}

/// `None` if tiered storage is off.
impl Report for Option<TierReport> {
    const KEY: &'static str = "ottla.report.tier";
}
