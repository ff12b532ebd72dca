//! The state machine's view of the log: its offsets, epochs and snapshots, but no record data.

use std::collections::BTreeMap;

use ottla_base::ids::{LeaderEpoch, Offset};

/// A snapshot's name: everything before `end_offset` is in it, `epoch` is that of the last record in it.
/// Ordered by epoch, then offset, as Kafka orders them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct SnapshotId {
    /// Epoch of the last contained record.
    pub epoch: LeaderEpoch,
    /// First offset that is not contained.
    pub end_offset: Offset,
}

impl SnapshotId {
    /// The checkpoint that formatting writes; it is never handed to other nodes.
    pub const BOOTSTRAP: SnapshotId = SnapshotId { epoch: 0, end_offset: 0 };
}

/// An epoch and its end offset.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EpochEnd {
    /// The epoch.
    pub epoch: LeaderEpoch,
    /// First offset after it.
    pub end_offset: Offset,
}

/// The result of validating a follower's fetch offset and last epoch (Kafka's `ValidOffsetAndEpoch`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Validity {
    /// The follower's log is a prefix of ours.
    Valid,
    /// The logs diverge: the follower must truncate to this point.
    Diverging(EpochEnd),
    /// The records that the follower needs were deleted: it must load this snapshot.
    Snapshot(SnapshotId),
}

/// A mirror of the log's metadata, updated as the state machine emits effects.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct LogView {
    start: Offset,
    end: Offset,
    flushed: Offset,
    epochs: Vec<(LeaderEpoch, Offset)>,
    snapshots: BTreeMap<SnapshotId, u64>,
}

impl LogView {
    /// Creates the view of a freshly opened log, all of which counts as flushed, so fsync it first. `epochs` are
    /// (epoch, start offset) pairs in ascending order, and `snapshots` are (id, size) pairs. Leave out the
    /// snapshots that end before `start`.
    ///
    /// Epochs older than the snapshot at the log start offset are dropped. A power loss can leave them over
    /// from the log that the snapshot replaced.
    pub fn new(
        start: Offset,
        end: Offset,
        mut epochs: Vec<(LeaderEpoch, Offset)>,
        snapshots: impl IntoIterator<Item = (SnapshotId, u64)>,
    ) -> Self {
        let snapshots: BTreeMap<SnapshotId, u64> = snapshots.into_iter().collect();
        let behind = snapshots.keys().filter(|id| id.end_offset == start).map(|id| id.epoch).max();
        epochs.retain(|(epoch, _)| behind.is_none_or(|behind| *epoch >= behind));
        Self { start, end, flushed: end, epochs, snapshots }
    }

    /// Returns the log start offset.
    pub fn start(&self) -> Offset {
        self.start
    }

    /// Returns the log end offset.
    pub fn end(&self) -> Offset {
        self.end
    }

    /// Returns the first offset that a power loss may lose.
    pub fn flushed(&self) -> Offset {
        self.flushed
    }

    /// (epoch, start offset), ascending.
    pub fn epochs(&self) -> &[(LeaderEpoch, Offset)] {
        &self.epochs
    }

    /// Epoch of the last record, or of the snapshot the log starts at, or 0.
    pub fn last_epoch(&self) -> LeaderEpoch {
        match self.epochs.last() {
            Some((epoch, _)) => *epoch,
            None => self.latest_snapshot().map_or(0, |id| id.epoch),
        }
    }

    /// Returns the epoch of the record before `end`, if the log or a snapshot ends there or has it.
    pub fn epoch_before(&self, end: Offset) -> Option<LeaderEpoch> {
        let in_log = self.epochs.iter().rfind(|(_, start)| *start < end).map(|(epoch, _)| *epoch);
        let in_snapshot =
            || self.snapshots.keys().find(|id| id.end_offset == end && end > 0).map(|id| id.epoch);
        in_log.filter(|_| self.start < end && end <= self.end).or_else(in_snapshot)
    }

    /// Checks that a snapshot has what precedes the log.
    ///
    /// # Errors
    /// [`RestoreError::MissingSnapshot`](crate::RestoreError::MissingSnapshot).
    pub fn check_snapshot(&self) -> Result<(), crate::RestoreError> {
        let latest = self.latest_snapshot();
        if self.start > 0 && latest.is_none_or(|id| id.end_offset < self.start) {
            return Err(crate::RestoreError::MissingSnapshot { start: self.start, latest });
        }
        Ok(())
    }

    /// Newest snapshot.
    pub fn latest_snapshot(&self) -> Option<SnapshotId> {
        self.snapshots.last_key_value().map(|(id, _)| *id)
    }

    /// Oldest snapshot.
    pub fn earliest_snapshot(&self) -> Option<SnapshotId> {
        self.snapshots.first_key_value().map(|(id, _)| *id)
    }

    /// Returns a snapshot's size in bytes, if it exists.
    pub fn snapshot_size(&self, id: SnapshotId) -> Option<u64> {
        self.snapshots.get(&id).copied()
    }

    /// Returns whether a candidate's last epoch and end offset are at least as up to date as this log.
    pub fn is_behind_or_equal(&self, epoch: LeaderEpoch, end: Offset) -> bool {
        (epoch, end) >= (self.last_epoch(), self.end)
    }

    /// Returns the largest known epoch not above `epoch`, with its end offset. For the latest epoch or a
    /// later one, that is the log end offset.
    pub fn end_of_epoch(&self, epoch: LeaderEpoch) -> EpochEnd {
        let whole = EpochEnd { epoch: self.last_epoch(), end_offset: self.end };
        let next = self.epochs.partition_point(|(known, _)| *known <= epoch);
        let Some((_, next_start)) = self.epochs.get(next).copied() else { return whole };
        // Below every known epoch: the request's own epoch, ending where ours begin.
        let floor = if next == 0 { epoch } else { self.epochs[next - 1].0 };
        let found = EpochEnd { epoch: floor, end_offset: next_start };
        match self.earliest_snapshot() {
            Some(first) if first.end_offset == found.end_offset && found.epoch == epoch => {
                EpochEnd { epoch: first.epoch, end_offset: first.end_offset }
            }
            _ => found,
        }
    }

    /// Validates a follower's fetch position (KIP-595 and KIP-630).
    pub fn validate(&self, offset: Offset, epoch: LeaderEpoch) -> Validity {
        if self.start == 0 && offset == 0 {
            return Validity::Valid;
        }
        if let (Some(first), Some(last)) = (self.earliest_snapshot(), self.latest_snapshot())
            && (offset < self.start || (offset == self.start && epoch != first.epoch) || epoch < first.epoch)
        {
            return Validity::Snapshot(last);
        }
        let end = self.end_of_epoch(epoch);
        if end.epoch != epoch || end.end_offset < offset {
            return Validity::Diverging(end);
        }
        Validity::Valid
    }

    /// Returns the offset to truncate to, given the leader's diverging epoch.
    pub fn truncation_point(&self, theirs: EpochEnd) -> Offset {
        let point = if theirs.epoch == 0 {
            theirs.end_offset
        } else {
            let ours = self.end_of_epoch(theirs.epoch);
            if ours.epoch == theirs.epoch { ours.end_offset.min(theirs.end_offset) } else { ours.end_offset }
        };
        point.clamp(self.start, self.end)
    }

    /// Records were appended: `epoch` starts at the first of them unless it is known already.
    pub(crate) fn append(&mut self, last_offset: Offset, epoch: LeaderEpoch) {
        if self.epochs.last().is_none_or(|(known, _)| *known < epoch) {
            self.epochs.push((epoch, self.end));
        }
        self.end = last_offset + 1;
    }

    pub(crate) fn set_flushed(&mut self, up_to: Offset) {
        self.flushed = self.flushed.max(up_to.min(self.end));
    }

    pub(crate) fn truncate(&mut self, to: Offset) {
        self.end = to;
        self.flushed = self.flushed.min(to);
        while self.epochs.last().is_some_and(|(_, start)| *start >= to) {
            self.epochs.pop();
        }
    }

    /// Replaces the log with a snapshot. The log restarts empty at the snapshot's end offset.
    pub(crate) fn restart_at(&mut self, id: SnapshotId, size: u64) {
        self.start = id.end_offset;
        self.end = id.end_offset;
        self.flushed = id.end_offset;
        self.epochs.clear();
        self.snapshots = BTreeMap::from([(id, size)]);
    }

    pub(crate) fn add_snapshot(&mut self, id: SnapshotId, size: u64) {
        self.snapshots.insert(id, size);
    }

    /// Old records and the snapshots before them were dropped.
    pub(crate) fn raise_start(&mut self, start: Offset) {
        self.start = self.start.max(start);
        self.snapshots.retain(|id, _| id.end_offset >= start);
        let first = self.epochs.iter().rposition(|(_, begin)| *begin <= start).unwrap_or(0);
        self.epochs.drain(..first);
        if let Some((_, begin)) = self.epochs.first_mut() {
            *begin = (*begin).max(start);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view() -> LogView {
        LogView::new(0, 30, vec![(1, 0), (3, 10), (5, 20)], [])
    }

    #[test]
    fn epochs_end_where_the_next_one_starts() {
        let log = view();
        assert_eq!(log.end_of_epoch(3), EpochEnd { epoch: 3, end_offset: 20 });
        assert_eq!(log.end_of_epoch(4), EpochEnd { epoch: 3, end_offset: 20 });
        assert_eq!(log.end_of_epoch(0), EpochEnd { epoch: 0, end_offset: 0 });
        assert_eq!(log.end_of_epoch(9), EpochEnd { epoch: 5, end_offset: 30 });
    }

    #[test]
    fn a_follower_is_valid_diverging_or_in_need_of_a_snapshot() {
        let mut log = view();
        assert_eq!(log.validate(20, 3), Validity::Valid);
        assert_eq!(log.validate(25, 3), Validity::Diverging(EpochEnd { epoch: 3, end_offset: 20 }));
        assert_eq!(log.validate(31, 5), Validity::Diverging(EpochEnd { epoch: 5, end_offset: 30 }));
        let id = SnapshotId { epoch: 3, end_offset: 15 };
        log.add_snapshot(id, 7);
        log.raise_start(15);
        assert_eq!(log.validate(3, 1), Validity::Snapshot(id));
        assert_eq!(log.validate(15, 3), Validity::Valid);
        assert_eq!(log.validate(15, 1), Validity::Snapshot(id));
        assert_eq!(log.epochs(), &[(3, 15), (5, 20)]);
    }

    #[test]
    fn epochs_before_the_log_start_snapshot_are_dropped() {
        let id = SnapshotId { epoch: 3, end_offset: 42 };
        let empty = LogView::new(42, 42, vec![(1, 42)], [(id, 7)]);
        assert_eq!((empty.last_epoch(), empty.epochs()), (3, &[][..]));
        let log = LogView::new(42, 50, vec![(1, 0), (3, 42), (4, 45)], [(id, 7)]);
        assert_eq!(log.epochs(), &[(3, 42), (4, 45)]);
    }

    #[test]
    fn truncation_finds_the_common_prefix() {
        let log = view();
        assert_eq!(log.truncation_point(EpochEnd { epoch: 3, end_offset: 14 }), 14);
        assert_eq!(log.truncation_point(EpochEnd { epoch: 4, end_offset: 28 }), 20);
        let mut cut = log;
        cut.truncate(20);
        assert_eq!((cut.end(), cut.last_epoch()), (20, 3));
    }

    #[test]
    fn an_empty_log_takes_its_epoch_from_the_snapshot() {
        let mut log = view();
        log.restart_at(SnapshotId { epoch: 9, end_offset: 100 }, 5);
        assert_eq!((log.start(), log.end(), log.last_epoch()), (100, 100, 9));
    }
}
