//! The log cleaner's state (Kafka's `LogCleanerManager`): compactions in progress, uncleanable partitions and
//! the last run's statistics.

use std::collections::HashMap;
use std::time::Duration;

use ottla_log::{CompactionCounts, Dirtiness};
use uuid::Uuid;

use crate::partition::Partition;

/// The backoff after a log's first failure. It doubles with each further one.
const MIN_BACKOFF_MS: i64 = 60_000;
const MAX_BACKOFF_MS: i64 = 3_600_000;

type Id = (Uuid, i32);

/// The outcome of a compaction.
pub(super) enum Outcome {
    Done(CompactionCounts, Duration),
    /// There was nothing to do, or the run was aborted.
    Stopped,
    /// The disk has too little free space.
    DiskFull,
    Failed(String),
}

#[derive(Default)]
pub(super) struct CleanerState {
    running: Vec<Id>,
    failed: HashMap<Id, Failure>,
    /// Logs that lacked disk space, with their retry times. A full disk is reported separately.
    waiting: HashMap<Id, i64>,
    /// The maxima from the last scan of all logs.
    pub(super) most_dirty: f64,
    pub(super) most_overdue_ms: i64,
    /// The last compaction.
    pub(super) last: Option<Last>,
}

/// An uncleanable log.
pub(super) struct Failure {
    name: String,
    why: String,
    times: u32,
    until_ms: i64,
    /// Whether the failure was in measuring the backlog, before compaction began.
    is_from_scan: bool,
    pub(super) dir: usize,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Last {
    pub(super) counts: CompactionCounts,
    pub(super) took: Duration,
    pub(super) ended_ms: i64,
}

fn id(partition: &Partition) -> Id {
    (partition.topic_id(), partition.index())
}

impl CleanerState {
    /// Returns whether any log has failed or is waiting for disk space.
    pub(super) fn has_backoffs(&self) -> bool {
        !self.failed.is_empty() || !self.waiting.is_empty()
    }

    /// Starts a scan. If `compacted` is given, forgets the failures of all other logs.
    pub(super) fn begin_scan(&mut self, compacted: Option<&[std::sync::Arc<Partition>]>) {
        (self.most_dirty, self.most_overdue_ms) = (0.0, 0);
        if let Some(compacted) = compacted {
            let there: std::collections::HashSet<Id> =
                compacted.iter().map(|partition| id(partition)).collect();
            self.failed.retain(|failed, _| there.contains(failed));
            self.waiting.retain(|waiting, _| there.contains(waiting));
        }
    }

    /// Records a failure to measure a log's backlog. It is reported and backed off like a failed compaction.
    pub(super) fn scan_failed(&mut self, partition: &Partition, why: String, now_ms: i64) {
        self.fail(partition, why, true, now_ms);
    }

    pub(super) fn scanned(&mut self, partition: &Partition, dirtiness: &Dirtiness) {
        // Clear it now: there may be no compaction due that would clear it.
        if self.failed.get(&id(partition)).is_some_and(|failure| failure.is_from_scan) {
            self.failed.remove(&id(partition));
        }
        self.most_dirty = self.most_dirty.max(dirtiness.ratio());
        self.most_overdue_ms = self.most_overdue_ms.max(dirtiness.overdue_ms);
    }

    /// Returns whether the log is neither being compacted nor backing off.
    pub(super) fn may_begin(&self, partition: &Partition, now_ms: i64) -> bool {
        let id = id(partition);
        !self.running.contains(&id)
            && self.failed.get(&id).is_none_or(|failure| failure.until_ms <= now_ms)
            && self.waiting.get(&id).is_none_or(|until_ms| *until_ms <= now_ms)
    }

    pub(super) fn begin(&mut self, partition: &Partition) {
        self.running.push(id(partition));
    }

    pub(super) fn end(&mut self, partition: &Partition, ended: Outcome, now_ms: i64) {
        let id = id(partition);
        self.running.retain(|running| *running != id);
        self.waiting.remove(&id);
        match ended {
            Outcome::Done(counts, took) => {
                self.failed.remove(&id);
                self.last = Some(Last { counts, took, ended_ms: now_ms });
            }
            Outcome::Stopped => {}
            Outcome::DiskFull => drop(self.waiting.insert(id, now_ms + MIN_BACKOFF_MS)),
            Outcome::Failed(why) => self.fail(partition, why, false, now_ms),
        }
    }

    fn fail(&mut self, partition: &Partition, why: String, is_from_scan: bool, now_ms: i64) {
        let id = id(partition);
        let times = self.failed.get(&id).map_or(0, |failure| failure.times);
        let backoff_ms = (MIN_BACKOFF_MS << times.min(10)).min(MAX_BACKOFF_MS);
        let (name, dir) = (format!("{partition:?}"), partition.dir());
        let until_ms = now_ms + backoff_ms;
        self.failed.insert(id, Failure { name, why, times: times + 1, until_ms, is_from_scan, dir });
    }

    /// Returns the logs whose last compaction failed.
    pub(super) fn failed(&self) -> impl Iterator<Item = (&Id, &Failure)> {
        self.failed.iter()
    }

    pub(super) fn warnings(&self) -> Vec<String> {
        let warning = |failure: &Failure| {
            let Failure { name, why, .. } = failure;
            format!("{name} is not compacted and only grows: {why}; it is tried again")
        };
        let mut warnings: Vec<String> = self.failed.values().map(warning).collect();
        warnings.sort_unstable();
        warnings
    }
}
