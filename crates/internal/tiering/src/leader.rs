//! A leader's decisions: the next upload, the log start offset, and the remote segments to delete (Kafka's
//! `RLMCopyTask` and `RLMExpirationTask`).

use std::ops::Range;
use std::sync::Arc;

use ottla_base::ids::{LeaderEpoch, Offset};
use ottla_base::mutant;

use crate::{DeletionReason, Extent, Lineage, RemoteLog, RemoteSegment, SegmentState};

/// The age at which another broker's unfinished upload counts as abandoned.
pub const ABANDONED_AFTER_MS: i64 = 10 * 60_000;

/// A leader's local log and retention settings at one moment.
///
/// Its methods need metadata that has been read to the end since the process started, and that is no older than this
/// view. They keep no state of their own, so a new leader decides exactly as the old one would.
#[derive(Debug, Clone)]
pub struct LeaderView {
    /// This broker's id.
    pub broker_id: i32,
    /// The epoch in which it leads.
    pub leader_epoch: LeaderEpoch,
    /// The log's leader epochs.
    pub lineage: Lineage,
    /// The log start offset.
    pub log_start: Offset,
    /// The last stable offset.
    pub last_stable_offset: Offset,
    /// The offsets and size of each local segment, in order. The last is the active one.
    pub segments: Vec<(Range<Offset>, u32)>,
    /// The largest timestamp of each rolled and committed local segment. Retention passes over only those that have one here.
    pub max_timestamps: Vec<i64>,
    /// `retention.ms`; negative for no limit.
    pub retention_ms: i64,
    /// `retention.bytes`; negative for no limit.
    pub retention_bytes: i64,
    /// Retention keeps the records from this offset on.
    pub retention_floor: Offset,
}

impl LeaderView {
    /// Describes an empty log without retention limits. The caller sets the remaining fields.
    pub fn new(broker_id: i32, leader_epoch: LeaderEpoch, lineage: Lineage) -> LeaderView {
        LeaderView {
            broker_id,
            leader_epoch,
            lineage,
            log_start: 0,
            last_stable_offset: 0,
            segments: Vec::new(),
            max_timestamps: Vec::new(),
            retention_ms: -1,
            retention_bytes: -1,
            retention_floor: Offset::MAX,
        }
    }

    /// Returns the first offset that can be read from the local disk.
    pub fn local_start(&self) -> Offset {
        self.segments.first().map_or(self.log_start, |(offsets, _)| offsets.start.max(self.log_start))
    }

    /// Returns the first local offset that is not in the store.
    pub fn uploaded_end(&self, remote: &RemoteLog) -> Offset {
        remote.uploaded_end(&self.lineage, self.local_start())
    }

    /// Returns the rolled segments that are not wholly in the store.
    pub fn backlog(&self, remote: &RemoteLog) -> &[(Range<Offset>, u32)] {
        let uploaded_end = self.uploaded_end(remote);
        let rolled = &self.segments[..self.segments.len().saturating_sub(1)];
        &rolled[rolled.partition_point(|(offsets, _)| offsets.end <= uploaded_end)..]
    }

    /// Returns the offsets of the segment to upload next. All its records are committed and its transactions complete.
    pub fn next_upload(&self, remote: &RemoteLog) -> Option<Range<Offset>> {
        let (offsets, _) = self.backlog(remote).first()?;
        (offsets.end <= self.last_stable_offset || mutant::is("tier-uploads-unstable"))
            .then(|| offsets.clone())
    }

    /// Returns whether the leader epochs of some remote records are unknown, so that their segments cannot be recognised.
    fn lacks_epochs(&self) -> bool {
        self.log_start < self.local_start().min(self.lineage.known_from())
    }

    /// Returns the first offsets from `from` on that are neither local nor in a known segment of this log.
    pub fn gap(&self, remote: &RemoteLog, from: Offset) -> Option<Range<Offset>> {
        let local_start = self.local_start();
        let remote_only =
            remote.contiguous_extents(&self.lineage, from).take_while(|it| it.offsets.start < local_start);
        let start = remote_only.last().map_or(from, |extent| extent.offsets.end);
        let next = remote.extents(&self.lineage, start).next();
        Some(start..next.map_or(local_start, |it| it.offsets.start.min(local_start)))
            .filter(|gap| !gap.is_empty())
    }

    /// Returns the finished segments with records from the log start offset on that are not part of this log, as after an
    /// unclean election. They are kept until retention or DeleteRecords passes them.
    pub fn unreferenced<'a>(&'a self, remote: &'a RemoteLog) -> impl Iterator<Item = &'a Arc<RemoteSegment>> {
        let is_foreign = |it: &&Arc<RemoteSegment>| {
            it.last_epoch() <= self.leader_epoch && self.lineage.shared_end(it) < it.next_offset()
        };
        remote.finished_from(self.log_start).filter(is_foreign)
    }

    /// Returns the log start offset that `retention.ms`, `retention.bytes` and the recorded deletions call for. It passes
    /// local segments that are not uploaded too, so that they expire while the store is down.
    pub fn retained_start(&self, remote: &RemoteLog, now_ms: i64) -> Offset {
        let start = self.start_within_limits(remote, now_ms);
        if !self.lacks_epochs() {
            return start;
        }
        // The epochs of records that were deleted before their upload cannot be restored.
        let unknown_end = self.lineage.known_from().min(self.local_start());
        start.max(self.deleted_from(remote, self.log_start).min(unknown_end))
    }

    fn start_within_limits(&self, remote: &RemoteLog, now_ms: i64) -> Offset {
        let mut start = self.log_start;
        let mut surplus =
            u64::try_from(self.retention_bytes).ok().and_then(|limit| self.size(remote).checked_sub(limit));
        loop {
            let next = remote.extents(&self.lineage, start).next();
            let (end, bytes, max_timestamp) = match next {
                Some(it) if it.offsets.start == start => {
                    (it.offsets.end, extent_bytes(&it), it.segment.max_timestamp_ms)
                }
                _ if start < self.local_start() => {
                    // The age of a gap's records is unknown. Its size does not matter if the rest of the log is too large.
                    let end = next.map_or(Offset::MAX, |it| it.offsets.start).min(self.local_start());
                    let is_surplus = surplus.is_some() || mutant::is("tier-gap-raises-start");
                    start = if is_surplus { end } else { self.deleted_from(remote, start).min(end) };
                    if start < end {
                        return start;
                    }
                    continue;
                }
                _ => {
                    let at = self.segments.partition_point(|(offsets, _)| offsets.end <= start);
                    let Some(((offsets, size), max_timestamp)) =
                        self.segments.get(at).zip(self.max_timestamps.get(at))
                    else {
                        return start;
                    };
                    (offsets.end, share(*size, offsets, &(start..offsets.end)), *max_timestamp)
                }
            };
            surplus = surplus.and_then(|surplus| surplus.checked_sub(bytes));
            if end > self.last_stable_offset.min(self.retention_floor)
                || !(surplus.is_some() || self.is_expired(max_timestamp, now_ms))
            {
                return start;
            }
            start = end;
        }
    }

    /// Returns the end of the offsets from `start` on whose deletion is recorded.
    fn deleted_from(&self, remote: &RemoteLog, start: Offset) -> Offset {
        let unrecognised = remote.finished_from(start).take_while(|_| self.lacks_epochs());
        // A segment's first epoch begins at its uploader's log start offset, if that was inside the segment.
        let first_kept =
            |it: &Arc<RemoteSegment>| it.leader_epochs.first().map_or(it.start_offset, |(_, first)| *first);
        // After an unclean election, later epochs reuse the offsets of the deleted records.
        let deleted_epoch = remote.last_deleted().map(|it| it.last_epoch());
        let reused = self
            .lineage
            .epochs()
            .iter()
            .find(|(epoch, _)| Some(*epoch) > deleted_epoch)
            .map(|(_, first)| *first);
        unrecognised.map(first_kept).chain(reused).fold(remote.deleted_end(), Offset::min).max(start)
    }

    /// Returns the size of the log. Offsets that are both local and remote, or in several segments, count once.
    fn size(&self, remote: &RemoteLog) -> u64 {
        let uploaded_end = self.uploaded_end(remote);
        let extents = remote
            .extents(&self.lineage, self.log_start)
            .take_while(|extent| extent.offsets.start < uploaded_end);
        let local_from = if mutant::is("tier-counts-size-twice") { 0 } else { uploaded_end };
        let local = self
            .segments
            .iter()
            .map(|(offsets, size)| share(*size, offsets, &(offsets.start.max(local_from)..offsets.end)));
        extents.map(|extent| extent_bytes(&extent)).chain(local).sum()
    }

    fn is_expired(&self, max_timestamp_ms: i64, now_ms: i64) -> bool {
        self.retention_ms >= 0 && now_ms.saturating_sub(max_timestamp_ms) > self.retention_ms
    }

    /// Returns the remote segments to delete, oldest first. Raise the log start offset first, and do not call this while
    /// this broker is uploading a segment of the partition.
    pub fn deletions<'a>(
        &'a self,
        remote: &'a RemoteLog,
        now_ms: i64,
    ) -> impl Iterator<Item = &'a Arc<RemoteSegment>> {
        remote.segments().filter(move |segment| self.deletion_reason(remote, segment, now_ms).is_some())
    }

    /// Returns the reason why `segment` is one of the [deletions](LeaderView::deletions).
    pub fn deletion_reason(
        &self,
        remote: &RemoteLog,
        segment: &RemoteSegment,
        now_ms: i64,
    ) -> Option<DeletionReason> {
        // A leader that has been replaced without knowing it cannot assess the uploads of its successors.
        if segment.last_epoch() > self.leader_epoch {
            return None;
        }
        let is_started = segment.state == SegmentState::CopyStarted;
        if !is_started && segment.state != SegmentState::CopyFinished {
            return (!mutant::is("tier-forgets-deletion")).then_some(DeletionReason::Resumed);
        }
        let is_abandoned = segment.broker_id == self.broker_id
            || now_ms.saturating_sub(segment.event_timestamp_ms) >= ABANDONED_AFTER_MS;
        if is_started && !is_abandoned {
            return None;
        }
        if segment.end_offset < self.log_start {
            return Some(DeletionReason::BelowLogStart);
        }
        let needed = segment.start_offset.max(self.log_start)..self.lineage.shared_end(segment);
        // The records of a lost history are kept for as long as they would have been.
        if needed.is_empty() {
            let is_expired = !self.lacks_epochs() && self.is_expired(segment.max_timestamp_ms, now_ms);
            return (is_expired || mutant::is("tier-deletes-unreferenced"))
                .then_some(DeletionReason::Expired);
        }
        // Its uploader may still record it as finished, or that record may be lost, and replicas would rely on it.
        let mut others = remote.contiguous_extents(&self.lineage, needed.start);
        (is_started && needed.end == segment.next_offset() && others.any(|it| it.offsets.end >= needed.end))
            .then_some(DeletionReason::Replaced)
    }
}

fn extent_bytes(Extent { segment, offsets }: &Extent<'_>) -> u64 {
    share(segment.size, &(segment.start_offset..segment.next_offset()), offsets)
}

/// Estimates the bytes of `part` of a segment from its number of offsets.
fn share(size: u32, whole: &Range<Offset>, part: &Range<Offset>) -> u64 {
    let count = |offsets: &Range<Offset>| u128::try_from(offsets.end - offsets.start).unwrap_or(0);
    (u128::from(size) * count(part)).checked_div(count(whole)).unwrap_or(0) as u64
}
