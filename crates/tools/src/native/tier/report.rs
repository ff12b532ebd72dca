//! A broker's report on its tiered partitions.

use serde::{Deserialize, Serialize};

/// The DescribeConfigs key of a broker's [`TierReport`], as JSON. The value is `null` if tiered storage is off. A long
/// value is split into consecutive entries with this name.
pub const REPORT_KEY: &str = "ottla.report.tier";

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
