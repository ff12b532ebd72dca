//! The status of backups and mirrors.

use serde::{Deserialize, Serialize};

/// A backup, as its process last reported it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct BackupStatus {
    /// Its name.
    pub name: String,
    /// The time of the report, in milliseconds since the Unix epoch.
    pub reported_ms: i64,
    /// The time of the last restore point.
    pub point_ms: Option<i64>,
    /// The number of times that retention or DeleteRecords has overtaken it.
    pub gaps: u64,
    /// Why there is no newer restore point.
    pub problem: Option<String>,
}

/// A mirror, as its broker last recorded it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct MirrorStatus {
    /// Its name.
    pub name: String,
    /// The source's bootstrap servers.
    pub source: String,
    /// `starting`, `mirroring`, `paused`, `stopping` (a release is in progress), `stopped` (released) or `failed`.
    pub state: String,
    /// The broker that runs it.
    pub broker: Option<i32>,
    /// The time of the record, in milliseconds since the Unix epoch.
    pub reported_ms: Option<i64>,
    /// The time of the last consistent point.
    pub point_ms: Option<i64>,
    /// The number of offsets that the source has and this cluster has not committed.
    pub lag: Option<i64>,
    /// Why there is no newer point, or why the release does not proceed.
    pub problem: Option<String>,
    /// Its topics.
    pub topics: Vec<MirroredTopic>,
}

/// One topic of a mirror.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct MirroredTopic {
    /// Its name.
    pub name: String,
    /// The number of partitions.
    pub partitions: i32,
    /// As [`MirrorStatus::lag`].
    pub lag: Option<i64>,
    /// Why it is no longer followed.
    pub problem: Option<String>,
}
