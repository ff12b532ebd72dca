//! The remote segments of one partition.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use ottla_base::ids::{LeaderEpoch, Offset};
use ottla_base::mutant;
use uuid::Uuid;

use crate::{Lineage, MetadataRecord, RemoteSegment, SegmentState};

/// The remote segments of one partition, until their deletion has finished (Kafka's `RemoteLogMetadataCache`).
///
/// Segments overlap after a leader change, because replicas roll at different offsets.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RemoteLog {
    by_end: BTreeMap<(Offset, Uuid), Arc<RemoteSegment>>,
    ends: BTreeMap<Uuid, Offset>,
    /// The longest offset range that a segment has had. It bounds a search by offset.
    max_span: i64,
    /// The last finished segment whose deletion has begun, by leader epoch and offset.
    last_deleted: Option<Arc<RemoteSegment>>,
    is_partition_deleted: bool,
}

/// A range of a log's offsets, and the finished segment that holds it.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Extent<'a> {
    /// The segment.
    pub segment: &'a Arc<RemoteSegment>,
    /// The offsets. Later records of the segment belong to another history and must not be served.
    pub offsets: Range<Offset>,
}

impl RemoteLog {
    /// Returns the segments of all states, by end offset.
    pub fn segments(&self) -> impl DoubleEndedIterator<Item = &Arc<RemoteSegment>> + ExactSizeIterator {
        self.by_end.values()
    }

    /// Looks up a segment by id.
    pub fn segment(&self, id: Uuid) -> Option<&Arc<RemoteSegment>> {
        self.by_end.get(&(*self.ends.get(&id)?, id))
    }

    /// Returns whether there is no segment in any state.
    pub fn is_empty(&self) -> bool {
        self.by_end.is_empty()
    }

    /// Returns the offset after the last finished segment whose deletion is recorded. In its history, earlier offsets that no
    /// segment holds were deleted. For later ones, the metadata is missing.
    pub fn deleted_end(&self) -> Offset {
        self.last_deleted.as_ref().map_or(0, |segment| segment.next_offset())
    }

    /// Returns whether a recorded deletion reaches the record with this leader epoch and offset.
    pub fn is_deletion_recorded(&self, epoch: LeaderEpoch, offset: Offset) -> bool {
        self.last_deleted.as_ref().is_some_and(|it| epoch <= it.last_epoch() && offset <= it.end_offset)
    }

    pub(crate) fn last_deleted(&self) -> Option<&Arc<RemoteSegment>> {
        self.last_deleted.as_ref()
    }

    pub(crate) fn set_last_deleted(&mut self, segment: &RemoteSegment) {
        let place = |it: &RemoteSegment| (it.last_epoch(), it.end_offset);
        if Some(place(segment)) > self.last_deleted.as_deref().map(place) {
            self.last_deleted =
                Some(Arc::new(RemoteSegment { state: SegmentState::DeleteFinished, ..segment.clone() }));
        }
    }

    /// Returns whether the deletion of the partition's topic is recorded.
    pub fn is_partition_deleted(&self) -> bool {
        self.is_partition_deleted
    }

    pub(crate) fn set_partition_deleted(&mut self) {
        self.is_partition_deleted = true;
    }

    /// Returns a record for [`RemoteLog::is_partition_deleted`], if that holds.
    pub(crate) fn deletion_record(&self) -> Option<MetadataRecord> {
        let last = self.segments().next_back().filter(|_| self.is_partition_deleted)?;
        Some(MetadataRecord::partition_deleted(
            last.partition.clone(),
            last.broker_id,
            last.event_timestamp_ms,
        ))
    }

    /// Returns a log with only these segments.
    pub fn restricted_to(&self, ids: impl IntoIterator<Item = Uuid>) -> RemoteLog {
        let mut log = RemoteLog { max_span: self.max_span, ..RemoteLog::default() };
        for segment in ids.into_iter().filter_map(|id| self.segment(id)) {
            log.ends.insert(segment.id, segment.end_offset);
            log.by_end.insert((segment.end_offset, segment.id), segment.clone());
        }
        log
    }

    pub(crate) fn remove(&mut self, id: Uuid) -> Option<Arc<RemoteSegment>> {
        self.by_end.remove(&(self.ends.remove(&id)?, id))
    }

    /// Adds, replaces or removes a segment according to its state.
    pub(crate) fn store(&mut self, segment: RemoteSegment) {
        self.remove(segment.id);
        if segment.state != SegmentState::DeleteFinished {
            self.max_span = self.max_span.max(segment.end_offset - segment.start_offset);
            self.ends.insert(segment.id, segment.end_offset);
            self.by_end.insert((segment.end_offset, segment.id), Arc::new(segment));
        }
    }

    /// Returns the finished segments that end at or after `offset`, by end offset.
    pub fn finished_from(&self, offset: Offset) -> impl DoubleEndedIterator<Item = &Arc<RemoteSegment>> {
        self.by_end.range((offset, Uuid::nil())..).map(|(_, segment)| segment).filter(|segment| {
            segment.state == SegmentState::CopyFinished
                || (segment.state == SegmentState::CopyStarted && mutant::is("tier-trusts-started-upload"))
        })
    }

    /// Returns the finished segments that hold `offset`, in any history.
    pub(crate) fn holding(&self, offset: Offset) -> impl Iterator<Item = &Arc<RemoteSegment>> {
        let near = self.finished_from(offset).take_while(move |it| it.end_offset - self.max_span <= offset);
        near.filter(move |segment| segment.start_offset <= offset)
    }

    /// Returns the extent that starts at `offset`, or else the one after the gap.
    fn first_extent(&self, lineage: &Lineage, offset: Offset) -> Option<Extent<'_>> {
        let mut first: Option<Extent<'_>> = None;
        for segment in self.finished_from(offset) {
            let best_start = first.as_ref().map_or(Offset::MAX, |extent| extent.offsets.start);
            if best_start == offset || segment.end_offset - self.max_span >= best_start {
                break;
            }
            let offsets = segment.start_offset.max(offset)..lineage.shared_end(segment);
            if !offsets.is_empty() && offsets.start < best_start {
                first = Some(Extent { segment, offsets });
            }
        }
        first
    }

    /// Returns the log's remote data from `offset` on, in order and without overlaps. There may be gaps.
    pub fn extents<'a>(
        &'a self,
        lineage: &'a Lineage,
        mut offset: Offset,
    ) -> impl Iterator<Item = Extent<'a>> {
        std::iter::from_fn(move || {
            self.first_extent(lineage, offset).inspect(|extent| offset = extent.offsets.end)
        })
    }

    /// Like [`RemoteLog::extents`], but stops at the first gap.
    pub fn contiguous_extents<'a>(
        &'a self,
        lineage: &'a Lineage,
        mut offset: Offset,
    ) -> impl Iterator<Item = Extent<'a>> {
        self.extents(lineage, offset).take_while(move |extent| {
            std::mem::replace(&mut offset, extent.offsets.end) == extent.offsets.start
        })
    }

    /// Returns the first offset from `offset` on that is not in the store. Local segments before it may be deleted.
    ///
    /// A segment of which this log has only a part counts once a whole one follows it. If this replica becomes the leader,
    /// its followers can [start](RemoteLog::starting_points) only after a whole one.
    pub fn uploaded_end(&self, lineage: &Lineage, offset: Offset) -> Offset {
        self.contiguous_extents(lineage, offset)
            .filter(|extent| extent.offsets.end == extent.segment.next_offset())
            .last()
            .map_or(offset, |extent| extent.offsets.end)
    }

    /// Returns the log's highest offset in the store (Kafka's `highestOffsetInRemoteStorage`).
    pub fn highest_offset(&self, lineage: &Lineage) -> Option<Offset> {
        let mut highest = None;
        for segment in self.finished_from(0).rev() {
            if highest >= Some(segment.end_offset) {
                break;
            }
            highest = highest
                .max(Some(lineage.shared_end(segment) - 1).filter(|last| *last >= segment.start_offset));
        }
        highest
    }
}
