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
    /// The time between the runs of a scheduled backup. `None` for a continuous one.
    pub interval_ms: Option<i64>,
    /// The number of times that retention or DeleteRecords has overtaken it.
    pub gaps: u64,
    /// Why there is no newer restore point.
    pub problem: Option<String>,
    /// The number of topics that the restore points go on without.
    pub failed_topics: usize,
    /// What a restore would lack, such as those topics, and the topics that have a new history.
    pub warnings: Vec<String>,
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
    /// `starting`, `mirroring`, `paused`, `stopping` (a release is in progress), `stopped` (released) or `failed`. It is `unknown`
    /// if its records cannot be read.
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
    /// What else a failover would lack or change, such as schemas and the offsets of groups.
    pub warnings: Vec<String>,
    /// The topics that a failover or promotion of some topics has made writable.
    pub released: Vec<String>,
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
    /// The number of times that the source has deleted records before they were copied.
    pub gaps: u64,
    /// Why it is no longer followed, or is left out for now.
    pub problem: Option<String>,
}

/// The age at which a point is overdue, as in the alert rules.
const OVERDUE_MS: i64 = 5 * 60_000;

/// Returns the age of a point. It is never negative, although the clocks may differ.
fn age_ms(point_ms: Option<i64>, now_ms: i64) -> Option<i64> {
    point_ms.map(|point_ms| now_ms.saturating_sub(point_ms).max(0))
}

impl BackupStatus {
    /// Returns the age of the last restore point.
    pub fn point_age_ms(&self, now_ms: i64) -> Option<i64> {
        age_ms(self.point_ms, now_ms)
    }

    /// Returns whether the last restore point, or without one the last report, is over five minutes late. A scheduled run may take a
    /// quarter of its interval longer than the last.
    pub fn is_overdue(&self, now_ms: i64) -> bool {
        let interval_ms = self.interval_ms.unwrap_or(0);
        age_ms(self.point_ms.or(Some(self.reported_ms)), now_ms)
            > Some(interval_ms.saturating_add(OVERDUE_MS.max(interval_ms / 4)))
    }
}

impl MirrorStatus {
    /// Returns the age of the last consistent point.
    pub fn point_age_ms(&self, now_ms: i64) -> Option<i64> {
        age_ms(self.point_ms, now_ms)
    }

    /// Returns whether the last point, or without one the last record, is over five minutes old although the mirror is
    /// neither paused nor stopped.
    pub fn is_overdue(&self, now_ms: i64) -> bool {
        !matches!(self.state.as_str(), "paused" | "stopped")
            && age_ms(self.point_ms.or(self.reported_ms), now_ms) > Some(OVERDUE_MS)
    }

    /// Returns the number of topics that are no longer followed.
    pub fn failed_topics(&self) -> usize {
        self.topics.iter().filter(|topic| topic.problem.is_some()).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_nightly_backup_is_overdue_only_after_a_missed_night() {
        const HOUR: i64 = 3_600_000;
        let is_overdue = |interval_ms, now_ms| {
            BackupStatus { point_ms: Some(0), interval_ms, ..Default::default() }.is_overdue(now_ms)
        };
        assert_eq!([1, 25, 31].map(|hours| is_overdue(Some(24 * HOUR), hours * HOUR)), [false, false, true]);
        assert_eq!([4, 6].map(|minutes| is_overdue(None, minutes * 60_000)), [false, true]);
    }
}
