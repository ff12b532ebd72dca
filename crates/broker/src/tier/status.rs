//! The state of the tiered partitions that this broker leads, for metrics, `ottla tier status` and the console.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ottla_base::sort::StableSort;
use ottla_status::report::{PartitionTier, TierReport};
use ottla_tiering::SegmentState;

use super::alarms::Subject;
use super::manager::{RemoteLogManager, StoreState, key};
use crate::partition::Partition;
use crate::partition::tier::RemoteTier;

/// How long a failed read is reported if it is not tried again.
const READ_ERROR_TTL: Duration = Duration::from_secs(600);

#[derive(Debug, Default)]
pub(super) struct PartitionStatus {
    /// The failure of the last upload or deletion.
    pub(super) task_error: Option<String>,
    /// The offset, time and message of the last failed read.
    read_error: Option<(i64, Instant, String)>,
    /// End offsets of segments that wait for their upload, each with the time at which it was first seen.
    waiting: VecDeque<(i64, Instant)>,
    /// The values from the last time that the partition's lock was free.
    local: Progress,
}

/// The offsets, sizes and lag of one partition.
#[derive(Debug, Clone, Default)]
pub(super) struct Progress {
    log_start: i64,
    local_start: i64,
    uploaded_end: i64,
    log_end: i64,
    local_bytes: u64,
    pub(super) remote: Amount,
    pub(super) copy_lag: Amount,
    pub(super) delete_lag: Amount,
    pub(super) lag_time: Duration,
    error: Option<String>,
}

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Amount {
    pub(super) segments: u64,
    pub(super) bytes: u64,
}

impl Amount {
    fn of(sizes: impl Iterator<Item = u32>) -> Amount {
        sizes.fold(Amount::default(), |sum, size| Amount {
            segments: sum.segments + 1,
            bytes: sum.bytes + u64::from(size),
        })
    }
}

impl PartitionStatus {
    /// Records a failed read, and returns whether it differs from the last one.
    pub(super) fn read_failed(&mut self, offset: i64, message: &str) -> bool {
        self.read_error
            .replace((offset, Instant::now(), message.to_owned()))
            .is_none_or(|(_, _, last)| last != message)
    }

    pub(super) fn read_succeeded(&mut self, offset: i64) {
        self.read_error.take_if(|(failed, ..)| *failed == offset);
    }
}

impl RemoteLogManager {
    /// Updates a leader's upload lag and returns it in segments, or `None` if the partition's lock is busy. Until the
    /// metadata is loaded, no segment counts as uploaded.
    pub(super) fn refresh_backlog(&self, partition: &Arc<Partition>) -> Option<usize> {
        let (view, copies) = partition.try_leader_view()?;
        let remote = self.remote_log(partition).unwrap_or_default();
        let backlog = if copies { view.backlog(&remote) } else { &[] };
        let local = Progress {
            log_start: view.log_start,
            local_start: view.local_start(),
            uploaded_end: view.uploaded_end(&remote),
            log_end: view.segments.last().map_or(view.log_start, |(offsets, _)| offsets.end),
            local_bytes: Amount::of(view.segments.iter().map(|(_, size)| *size)).bytes,
            copy_lag: Amount::of(backlog.iter().map(|(_, size)| *size)),
            ..Progress::default()
        };
        let mut statuses = self.statuses.lock();
        let status = statuses.entry(key(partition)).or_default();
        status.waiting.retain(|(end, _)| copies && (local.uploaded_end + 1..=local.log_end).contains(end));
        if let Some((newest, _)) =
            backlog.last().filter(|(it, _)| status.waiting.back().is_none_or(|(end, _)| *end < it.end))
        {
            status.waiting.push_back((newest.end, Instant::now()));
        }
        status.local = local;
        Some(backlog.len())
    }

    /// Restarts the clock of the upload lag, because `remote.copy.lag.*` holds the segments back on purpose.
    pub(super) fn reset_lag_time(&self, partition: &Partition) {
        self.statuses.lock().entry(key(partition)).or_default().waiting.clear();
    }

    /// Returns the tiered partitions that this broker leads, by name.
    pub(super) fn progress(&self) -> Vec<(Arc<Partition>, Progress)> {
        let mut led = self.replicas.partitions().all();
        led.retain(|partition| partition.is_tiered() && partition.is_leader());
        led.stable_sort_by(|a, b| (a.topic(), a.index()).cmp(&(b.topic(), b.index())));
        led.into_iter()
            .filter_map(|partition| self.progress_of(&partition).map(|it| (partition, it)))
            .collect()
    }

    fn progress_of(&self, partition: &Arc<Partition>) -> Option<Progress> {
        self.refresh_backlog(partition);
        let mut progress = self.statuses.lock().get(&key(partition)).map(|status| {
            let read_error = status.read_error.as_ref();
            let read_error = read_error
                .filter(|(offset, at, _)| *offset >= status.local.log_start && at.elapsed() < READ_ERROR_TTL);
            Progress {
                lag_time: status.waiting.front().map(|(_, since)| since.elapsed()).unwrap_or_default(),
                error: status.task_error.as_ref().or(read_error.map(|(_, _, message)| message)).cloned(),
                ..status.local.clone()
            }
        })?;
        let alarm = |subject: fn(_) -> Subject| self.alarms.get(subject(key(partition)));
        progress.error =
            progress.error.or_else(|| alarm(Subject::History)).or_else(|| alarm(Subject::Segment));
        let remote = self.remote_log(partition).unwrap_or_default();
        let finished = remote.segments().filter(|it| it.state == SegmentState::CopyFinished);
        let expired = remote
            .segments()
            .filter(|it| it.state == SegmentState::DeleteStarted || it.end_offset < progress.log_start);
        (progress.remote, progress.delete_lag) =
            (Amount::of(finished.map(|it| it.size)), Amount::of(expired.map(|it| it.size)));
        Some(progress)
    }

    pub(super) fn status_report(&self, visible: impl Fn(&str) -> bool) -> TierReport {
        let mut report = TierReport::default();
        for (partition, it) in self.progress().into_iter().filter(|(partition, _)| visible(partition.topic()))
        {
            let mut tier = PartitionTier::default();
            (tier.topic, tier.partition) = (partition.topic().to_owned(), partition.index());
            (tier.log_start_offset, tier.log_end_offset) = (it.log_start, it.log_end);
            (tier.local_start_offset, tier.local_bytes) = (it.local_start, it.local_bytes);
            tier.uploaded_end_offset = it.uploaded_end;
            (tier.remote_segments, tier.remote_bytes) = (it.remote.segments, it.remote.bytes);
            (tier.lag_segments, tier.lag_bytes) = (it.copy_lag.segments, it.copy_lag.bytes);
            tier.lag_ms = it.lag_time.as_millis() as i64;
            tier.error = it.error;
            report.partitions.push(tier);
        }
        report.store = self.location.clone();
        report.store_error = self.store_error();
        report.metadata_loaded = self.metadata.is_loaded();
        report.alarms = self.alarms.messages(&visible);
        report
    }

    fn store_error(&self) -> Option<String> {
        self.outage().or_else(|| self.alarms.get(Subject::Store))
    }

    /// Returns why the store takes no requests, or no writes.
    pub(super) fn outage(&self) -> Option<String> {
        match &*self.store.borrow() {
            StoreState::Down(why) | StoreState::NoWrites(why) => Some(why.clone()),
            StoreState::Unchecked | StoreState::Up => None,
        }
    }
}
