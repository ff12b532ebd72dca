//! Rolling segments and writing producer snapshots.

use ottla_base::ids::{Offset, TimestampMs};

use super::Log;
use crate::dir::RemovalReason;
use crate::error::Error;
use crate::fs::OpenMode;
use crate::index::SegmentFiles;
use crate::segment::Segment;

impl Log {
    /// Returns whether appending a batch of `bytes` with this largest timestamp only writes to the active segment. If
    /// not, the append may also roll the segment or read from it. This does no I/O.
    pub fn appends_in_place(&self, bytes: usize, max_timestamp: TimestampMs) -> bool {
        self.active().has_room(&self.config, bytes, max_timestamp)
    }

    pub(super) fn should_roll(
        &mut self,
        now_ms: i64,
        bytes: usize,
        max_timestamp: TimestampMs,
        last_offset: Offset,
    ) -> Result<bool, Error> {
        let Log { dir, path, segments, config, .. } = self;
        let active = segments.last_mut().expect("LOG-17: a log has a segment");
        let files = active.files(dir, path);
        active.should_roll(files, config, now_ms, bytes, max_timestamp, last_offset)
    }

    /// Rolls if the incoming batches need a new segment. Returns whether it rolled.
    pub(super) fn roll_if_needed(
        &mut self,
        now_ms: i64,
        bytes: usize,
        max_timestamp: TimestampMs,
        last_offset: Offset,
        base_offset: Offset,
    ) -> Result<bool, Error> {
        // Replacing an empty segment removes its producer snapshot, and helps only if the offset is out of its range.
        let roll = self.should_roll(now_ms, bytes, max_timestamp, last_offset)?
            && (self.active().size > 0 || !self.active().can_hold(0, last_offset));
        if roll {
            self.roll_at(now_ms, base_offset)?;
        }
        Ok(roll)
    }

    /// Rolls a new segment unless the active one is empty. Returns whether it rolled.
    pub fn roll(&mut self, now_ms: i64) -> Result<bool, Error> {
        self.dir.check()?;
        if self.active().size == 0 {
            return Ok(false);
        }
        self.roll_at(now_ms, self.end).map(|()| true)
    }

    /// Rolls a new segment at `offset` or the log end, whichever is larger. A gap arises when the leader's
    /// log is compacted.
    pub(super) fn roll_at(&mut self, now_ms: i64, offset: Offset) -> Result<(), Error> {
        let base = offset.max(self.end);
        if self.active().size == 0 {
            // The empty segment's base offset is too low for the next batch.
            return self.replace_empty_segment(now_ms, base);
        }
        let Log { dir, path, segments, .. } = self;
        let active = segments.last_mut().expect("LOG-18: a log has a segment");
        active.finish(active.files(dir, path))?;
        self.sync_indexes_if_flushed()?;
        self.update_seals()?;
        self.record_boundary(self.segments.len() - 1, base)?;
        self.begin_segment(base, now_ms)
    }

    /// Syncs the active segment's indexes if a roll would be at the recovery point. Recovery then trusts them as soon as the next
    /// segment exists.
    pub(super) fn sync_indexes_if_flushed(&self) -> Result<(), Error> {
        if self.flush_end == self.end { self.sync_indexes(self.segments.len() - 1) } else { Ok(()) }
    }

    /// Returns to the segment at `previous_base` if the log was rolled beyond its end for a batch that could not be written.
    /// Another leader may have records in that gap, which the new segment and its producer snapshot would hide.
    #[cold]
    pub(super) fn undo_roll_across_gap(&mut self, now_ms: i64, previous_base: Offset) -> Result<(), Error> {
        if self.active().base <= self.end || self.dir.check().is_err() {
            return Ok(());
        }
        if !matches!(&self.segments[..], [.., previous, _] if previous.base == previous_base) {
            // That segment was empty, and was replaced because the gap exceeds the range of an index.
            self.dir.mark_offline(|| {
                format!("failed to write the first batch after an offset gap in {}", self.path.display())
            });
            return Ok(());
        }
        let new = self.segments.split_off(self.segments.len() - 1);
        let removed = self.delete_segments(new, RemovalReason::Empty, now_ms);
        self.producers.end_offset = self.end;
        self.producers.snapshot_offset = self.snapshots.last().copied().unwrap_or(0);
        removed
            .and_then(|()| self.dir.with_descriptors(|| self.dir.sync_dir(&self.path)))
            .inspect_err(|error| self.prevent_retry(error))
    }

    /// Starts a segment at `base` without completing the previous one.
    pub(super) fn begin_segment(&mut self, base: Offset, now_ms: i64) -> Result<(), Error> {
        let segment = self.new_segment(base, now_ms)?;
        self.segments.push(segment);
        self.recent.clear();
        self.producers.end_offset = base;
        self.write_snapshot_if_space()
    }

    pub(super) fn replace_empty_segment(&mut self, now_ms: i64, base: Offset) -> Result<(), Error> {
        if self.active().base == base {
            return Ok(());
        }
        if let Some(previous) = self.segments.len().checked_sub(2) {
            self.record_boundary(previous, base)?;
        }
        // Create the new segment first, so that the log still has one if this fails.
        let segment = self.new_segment(base, now_ms)?;
        let old = self.segments.pop().expect("LOG-19: a log has a segment");
        self.segments.push(segment);
        self.recent.clear();
        self.delete_segments(vec![old], RemovalReason::Empty, now_ms)
    }

    pub(super) fn new_segment(&mut self, base: Offset, now_ms: i64) -> Result<Segment, Error> {
        self.dir_changes += 1;
        let key = self.dir.handles().new_keys(4);
        let segment = Segment::create(
            SegmentFiles { dir: &self.dir, path: &self.path, base, key, suffix: "", swapped: 0 },
            now_ms,
        )?;
        if self.truncated_in_gap.is_some_and(|(end, _)| end == base) {
            self.sync_new_segment()?;
        }
        Ok(segment)
    }

    /// Makes the name of a new segment durable. Call it if nothing else on the disk shows that the log reaches the recovery point.
    pub(super) fn sync_new_segment(&self) -> Result<(), Error> {
        self.dir
            .with_descriptors(|| self.dir.sync_dir(&self.path))
            .inspect_err(|error| self.prevent_retry(error))
    }

    /// Writes a snapshot of the current producer state, unless one exists. It becomes durable with the next
    /// flush.
    pub(super) fn write_snapshot(&mut self) -> Result<(), Error> {
        let offset = self.producers.end_offset;
        if offset <= self.producers.snapshot_offset || self.is_state_incomplete {
            return Ok(());
        }
        let path = self.snapshot_path(offset);
        let bytes = self.producers.encode();
        let file = self.dir.open_file(&path, OpenMode::Replace)?;
        let written = file.write_at(&mut [std::io::IoSlice::new(&bytes)], 0);
        if let Err(error) = self.dir.changed("write", &path, written) {
            // A partial file would be reported as corrupt.
            self.dir.remove_file(&path)?;
            return Err(error);
        }
        self.dir_changes += 1;
        self.producers.snapshot_offset = offset;
        if let Err(at) = self.snapshots.binary_search(&offset) {
            self.snapshots.insert(at, offset);
        }
        self.unsynced_snapshots.push(offset);
        Ok(())
    }

    /// Writes a snapshot, ignoring transient errors. Without it, rebuilding the producer state replays more
    /// of the log.
    pub(super) fn write_snapshot_if_space(&mut self) -> Result<(), Error> {
        match self.write_snapshot() {
            Err(error) if error.is_transient() => Ok(()),
            result => result,
        }
    }

    /// Removes all snapshots except the latest and those at a segment's base offset.
    pub(super) fn prune_snapshots(&mut self) -> Result<(), Error> {
        let bases: Vec<Offset> = self.segments.iter().map(|segment| segment.base).collect();
        let newest = self.snapshots.last().copied();
        self.remove_snapshots(|offset| Some(offset) != newest && bases.binary_search(&offset).is_err())
    }

    /// Removes the snapshots at these offsets.
    pub(super) fn remove_snapshots(&mut self, to_delete: impl Fn(Offset) -> bool) -> Result<(), Error> {
        for offset in self.snapshots.iter().copied().filter(|offset| to_delete(*offset)) {
            self.dir.remove_file(&self.snapshot_path(offset))?;
            self.dir_changes += 1;
        }
        self.snapshots.retain(|offset| !to_delete(*offset));
        self.unsynced_snapshots.retain(|offset| !to_delete(*offset));
        Ok(())
    }
}
