//! Bounds a partition of the metadata topic by its live segments.

use uuid::Uuid;

use crate::{MetadataCache, MetadataRecord, RemoteLog, RemoteSegment, SegmentState};

/// The records that a partition may have beyond twice those that it needs.
const SLACK_RECORDS: i64 = 4096;
/// The most segments in a batch.
const BATCH_SEGMENTS: usize = 256;

/// Restates a partition of the metadata topic at its end, so that the earlier records can be deleted.
///
/// The copies are ordinary records, which a reader that knows the segments ignores. The topic's leader
/// [applies](Compaction::apply) its whole log and calls [`Compaction::begin`]. It then appends each
/// [batch](Compaction::next_batch) only if it has applied every earlier record: otherwise a copy could bring back a segment
/// that has just been deleted. Once the last batch is committed, the records from before `begin` are unnecessary.
#[derive(Debug, Default)]
pub struct Compaction {
    state: MetadataCache,
    /// What is left to copy, last first: a partition with a segment, or with `None` for its deletions.
    pending: Vec<((Uuid, i32), Option<Uuid>)>,
}

impl Compaction {
    /// Returns whether a partition with this many records and live segments should be compacted.
    pub fn is_due(records: i64, segments: usize) -> bool {
        records > 4 * segments as i64 + SLACK_RECORDS
    }

    /// Applies the partition's next record.
    pub fn apply(&mut self, record: MetadataRecord) {
        let _ = self.state.apply(record);
    }

    /// Lists what must be copied. Of a topic that has no segments and for which `exists` is false, nothing is.
    pub fn begin(&mut self, exists: impl Fn(Uuid) -> bool) {
        self.state.forget_emptied(exists);
        for (key, log) in self.state.partitions().rev() {
            self.pending.push((*key, None));
            self.pending.extend(log.segments().rev().map(|segment| (*key, Some(segment.id))));
        }
    }

    /// Returns whether all batches have been taken.
    pub fn is_complete(&self) -> bool {
        self.pending.is_empty()
    }

    /// Takes the records to append next, in one batch. There may be none. If the append fails, drop the compaction.
    pub fn next_batch(&mut self) -> Option<Vec<MetadataRecord>> {
        self.pending.last()?;
        let (mut records, rest) = (Vec::new(), self.pending.len().saturating_sub(BATCH_SEGMENTS));
        for ((topic_id, partition), id) in self.pending.drain(rest..).rev() {
            let log = self.state.history(topic_id, partition);
            match id {
                Some(id) => records.extend(log.segment(id).into_iter().flat_map(|it| log.restate(it))),
                None => records.extend(log.restate_deletions()),
            }
        }
        Some(records)
    }
}

impl RemoteSegment {
    /// Returns records that take an unknown segment to the state of this one. Apache Kafka accepts a new segment only as
    /// COPY_SEGMENT_STARTED.
    pub fn records(&self) -> Vec<MetadataRecord> {
        let is_new = self.state == SegmentState::CopyStarted;
        self.records_through(if is_new { &[] } else { std::slice::from_ref(&self.state) })
    }

    fn records_through(&self, states: &[SegmentState]) -> Vec<MetadataRecord> {
        let mut segment = RemoteSegment { state: SegmentState::CopyStarted, ..self.clone() };
        let started = MetadataRecord::Segment(segment.clone());
        let update = |state: &SegmentState| {
            let record = MetadataRecord::update(&segment, *state, self.broker_id, self.event_timestamp_ms);
            segment.state = *state;
            record
        };
        std::iter::once(started).chain(states.iter().map(update)).collect()
    }
}

impl RemoteLog {
    fn restate(&self, segment: &RemoteSegment) -> Vec<MetadataRecord> {
        match self.last_deleted().filter(|last| last.id == segment.id) {
            Some(_) => segment.records_through(&[SegmentState::CopyFinished, SegmentState::DeleteStarted]),
            None => segment.records(),
        }
    }

    /// Returns the records behind [`RemoteLog::deleted_end`] and [`RemoteLog::is_partition_deleted`].
    fn restate_deletions(&self) -> Vec<MetadataRecord> {
        use SegmentState::*;
        let last = self.last_deleted().filter(|last| self.segment(last.id).is_none());
        let mut records =
            last.map_or(Vec::new(), |it| it.records_through(&[CopyFinished, DeleteStarted, DeleteFinished]));
        records.extend(self.deletion_record());
        records
    }
}
