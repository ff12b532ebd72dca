//! A leader's decisions: the next upload, the log start offset, and the remote segments to delete (Kafka's
//! `RLMCopyTask` and `RLMExpirationTask`).

use std::ops::Range;
use std::sync::Arc;

use ottla_base::ids::{LeaderEpoch, Offset};
use ottla_base::mutant;

use crate::{Extent, Lineage, RemoteLog, RemoteSegment, SegmentState};

/// The age at which another broker's unfinished upload counts as abandoned.
pub const ABANDONED_AFTER_MS: i64 = 10 * 60_000;

/// A leader's local log and retention settings at one moment.
///
/// Its methods need metadata that has been read to the end since the process started, and that is no older than this
/// view. They keep no state of their own, so a new leader decides exactly as the old one would.
#[derive(Debug, Clone)]
#[non_exhaustive]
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
    /// `retention.ms`; negative for no limit.
    pub retention_ms: i64,
    /// `retention.bytes`; negative for no limit.
    pub retention_bytes: i64,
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
            retention_ms: -1,
            retention_bytes: -1,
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

    /// Returns the first offset from the log start offset on that is stored anywhere. It is higher if this replica
    /// missed a deletion by an earlier leader, or lost its checkpoint.
    pub fn first_stored_offset(&self, remote: &RemoteLog) -> Offset {
        let first = remote.extents(&self.lineage, self.log_start).next();
        first.map_or(Offset::MAX, |extent| extent.offsets.start).min(self.local_start())
    }

    /// Returns the log start offset that `retention.ms` and `retention.bytes` call for.
    pub fn retained_start(&self, remote: &RemoteLog, now_ms: i64) -> Offset {
        let mut start = self.first_stored_offset(remote);
        let mut surplus =
            u64::try_from(self.retention_bytes).ok().and_then(|limit| self.size(remote).checked_sub(limit));
        for extent in remote.contiguous_extents(&self.lineage, start) {
            surplus = surplus.and_then(|surplus| surplus.checked_sub(extent_bytes(&extent)));
            if extent.offsets.end > self.last_stable_offset
                || !(surplus.is_some() || self.is_expired(extent.segment, now_ms))
            {
                break;
            }
            start = extent.offsets.end;
        }
        start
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

    fn is_expired(&self, segment: &RemoteSegment, now_ms: i64) -> bool {
        self.retention_ms >= 0 && now_ms.saturating_sub(segment.max_timestamp_ms) > self.retention_ms
    }

    /// Returns the remote segments to delete, oldest first. Raise the log start offset first, and do not call this while
    /// this broker is uploading a segment of the partition.
    pub fn deletions<'a>(
        &'a self,
        remote: &'a RemoteLog,
        now_ms: i64,
    ) -> impl Iterator<Item = &'a Arc<RemoteSegment>> {
        remote.segments().filter(move |segment| self.is_garbage(remote, segment, now_ms))
    }

    fn is_garbage(&self, remote: &RemoteLog, segment: &RemoteSegment, now_ms: i64) -> bool {
        // A leader that has been replaced without knowing it cannot assess the uploads of its successors.
        if segment.last_epoch() > self.leader_epoch {
            return false;
        }
        let needed = segment.start_offset.max(self.log_start)..self.lineage.shared_end(segment);
        match segment.state {
            SegmentState::DeleteStarted | SegmentState::DeleteFinished => {
                !mutant::is("tier-forgets-deletion")
            }
            // Its uploader may still record it as finished, and replicas would then rely on it. So it goes only when
            // other segments hold its records.
            SegmentState::CopyStarted => {
                let is_abandoned = segment.broker_id == self.broker_id
                    || now_ms.saturating_sub(segment.event_timestamp_ms) >= ABANDONED_AFTER_MS;
                let is_replaced = || {
                    remote
                        .contiguous_extents(&self.lineage, needed.start)
                        .any(|extent| extent.offsets.end >= needed.end)
                };
                is_abandoned && (needed.is_empty() || is_replaced())
            }
            // The records of a lost history are kept for as long as they would have been.
            SegmentState::CopyFinished => {
                let is_older = self.lineage.first_epoch().is_some_and(|first| segment.last_epoch() < first);
                needed.is_empty()
                    && (segment.end_offset < self.log_start || is_older || self.is_expired(segment, now_ms))
            }
        }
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
