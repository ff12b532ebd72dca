//! Log truncation (Kafka: `UnifiedLog.truncateTo`, `truncateFullyAndStartAt`).

use ottla_base::ids::Offset;
use ottla_base::mutant;

use super::Log;
use crate::dir::RemovalReason;
use crate::error::Error;
use crate::verify::Bounds;

impl Log {
    /// Removes the records at and after `offset`. Returns whether any were removed.
    ///
    /// A batch that contains `offset` is removed entirely. If the log starts after `offset`, it is emptied
    /// and restarts at `offset`. If `offset` is in remote storage, it restarts at its log start offset instead, which
    /// must not rise above records that still exist.
    ///
    /// The recovery point moves back. The caller must checkpoint it before the next append, or the old
    /// checkpoint would cover records that are not durable.
    ///
    /// A truncation cannot stop halfway, so it waits for file descriptors; see
    /// [`LogDir::check_descriptors`](crate::LogDir::check_descriptors). If a full copy-on-write file system refuses to remove
    /// or shorten a file, the log directory goes offline.
    ///
    /// # Panics
    /// If `offset` is negative.
    pub fn truncate_to(&mut self, offset: Offset, now_ms: i64) -> Result<bool, Error> {
        assert!(offset >= 0, "LOG-20: cannot truncate {} to {offset}", self.path.display());
        self.dir.check()?;
        if offset >= self.end {
            self.drop_empty_epoch();
            return Ok(false);
        }
        if self.segments[0].base > offset {
            let keeps_start = self.is_remote(offset) && !mutant::is("tier-truncation-raises-start");
            self.truncate_fully(if keeps_start { self.start } else { offset }, now_ms)?;
            self.sync_new_segment()?;
        } else {
            self.remove_from(offset, now_ms).inspect_err(|error| self.prevent_retry(error))?;
        }
        Ok(true)
    }

    /// Drops the latest leader epoch if the log has no record of it. A leader must not call this.
    pub fn drop_empty_epoch(&mut self) {
        self.epochs.truncate_end(self.end, self.segments[0].base);
    }

    /// Takes the directory offline if the caller would go on after this error, with a log that is half truncated.
    pub(super) fn prevent_retry(&self, error: &Error) {
        if error.is_transient() {
            self.dir.mark_offline(|| error.to_string());
        }
    }

    /// Removes the records from `offset` on, which is in a local segment.
    fn remove_from(&mut self, offset: Offset, now_ms: i64) -> Result<(), Error> {
        self.truncations += 1;
        self.recent.clear();
        self.examined_state = None;
        let base = match self.segments[self.segment_at(offset)].damage.is_some() {
            true => self.cut_damaged_segment(offset, now_ms)?,
            false => match self.cut_segment(offset, now_ms) {
                Err(error) if self.damaged_segment_in(&error).is_some() => {
                    self.cut_damaged_segment(offset, now_ms)?
                }
                cut => cut?,
            },
        };
        self.end = offset;
        self.last_gap_end = self.last_gap_end.min(offset);
        self.start = self.start.min(offset);
        // The next flush must sync the truncation even if later appends go to another segment. Otherwise a
        // power loss could restore records that overlap them.
        self.recovery_point = self.recovery_point.min(base);
        self.high_watermark = self.high_watermark.min(offset);
        self.first_dirty = self.first_dirty.min(base);
        let is_below_epochs = self.epochs.saved().first().is_some_and(|first| offset < first.start_offset);
        self.epochs.truncate_end(offset, self.segments[0].base);
        if mutant::is("producers-outlive-truncation") {
            self.producers.end_offset = self.end;
            return Ok(());
        }
        self.examining_before(Offset::MAX, now_ms, |log| log.rebuild_producers(now_ms))?;
        if is_below_epochs {
            // The first saved epoch is the fallback for a lost log start offset, and must not hide the next records.
            match self.dir.clone().with_descriptors(|| self.write_epochs()) {
                Err(Error::DiskFull { .. }) => {}
                written => written?,
            }
        }
        Ok(())
    }

    /// Removes the batches from `offset` on from the files. Returns the base offset of the segment that was cut.
    fn cut_segment(&mut self, offset: Offset, now_ms: i64) -> Result<Offset, Error> {
        let keep = self.segment_at(offset) + 1;
        let (base, end) = (self.segments[keep - 1].base, self.end_of_segment(keep - 1));
        self.unlist(|listing| listing.base == base)?;
        let to_delete = self.segments.split_off(keep);
        if !to_delete.is_empty() {
            self.delete_segments(to_delete, RemovalReason::Truncation, now_ms)?;
            // Make the deletion durable, so that the segments cannot reappear after newly appended records.
            self.dir.with_descriptors(|| self.dir.sync_dir(&self.path))?;
        }
        let Log { dir, path, segments, epochs, .. } = self;
        let bounds = Bounds { base, end, epochs: Some(epochs.entries()) };
        let active = segments.last_mut().expect("LOG-21: one segment at least was kept");
        let files = active.files(dir, path);
        let stored_end = dir.with_descriptors(|| {
            active.truncate_to(files, bounds, offset, now_ms).and_then(|_| active.next_offset(files))
        })?;
        self.truncated_in_gap = Some((offset, stored_end)).filter(|_| stored_end < offset);
        Ok(active.base)
    }

    /// Removes all records and restarts the log at `offset`. The caller must checkpoint the recovery point,
    /// as after [`Log::truncate_to`].
    pub fn truncate_fully(&mut self, offset: Offset, now_ms: i64) -> Result<(), Error> {
        self.dir.check()?;
        self.truncations += 1;
        self.recent.clear();
        self.examined_state = None;
        let to_delete = std::mem::take(&mut self.segments);
        self.epochs.restart_at(offset);
        self.truncated_in_gap = None;
        let dir = self.dir.clone();
        let removed = self
            .delete_segments(to_delete, RemovalReason::Truncation, now_ms)
            // Recovery would take an old snapshot for the producer state at the new segment.
            .and_then(|()| self.remove_snapshots(|_| true))
            .and_then(|()| dir.with_descriptors(|| dir.sync_dir(&self.path)))
            // Otherwise a power loss could restore the epochs of deleted records.
            .and_then(|()| match dir.with_descriptors(|| self.write_epochs()) {
                // Free space by removing the segments that were just deleted.
                Err(Error::DiskFull { .. }) => {
                    self.dir.remove_deleted_files(i64::MAX)?;
                    dir.with_descriptors(|| self.write_epochs())
                }
                written => written,
            });
        // Beside the old leader epochs, a new segment would look like the local part of a tiered log.
        match removed.and_then(|()| dir.with_descriptors(|| self.new_segment(offset, now_ms))) {
            Ok(segment) => self.segments.push(segment),
            Err(error) => {
                // The old segments' files may or may not exist. Only recovery at startup can resolve that.
                self.dir.mark_offline(|| error.to_string());
                let key = self.dir.handles().new_keys(4);
                let (dir, path) = (&self.dir, &*self.path);
                let files =
                    crate::index::SegmentFiles { dir, path, base: offset, key, suffix: "", swapped: 0 };
                self.segments.push(crate::segment::Segment::unchecked(files, 0, now_ms));
                return Err(error);
            }
        }
        self.producers.clear(offset);
        self.is_state_incomplete = false;
        self.last_gap_end = offset;
        self.start = offset;
        self.end = offset;
        self.high_watermark = offset;
        self.recovery_point = self.recovery_point.min(offset);
        self.first_dirty = offset;
        if self.lacks_producers_at(offset) {
            self.update_seals()?;
        }
        Ok(())
    }

    /// Rebuilds the producer state at the new log end after a truncation.
    fn rebuild_producers(&mut self, now_ms: i64) -> Result<(), Error> {
        let end = self.end;
        self.remove_snapshots(|offset| offset > end)?;
        self.producers.forget_verifications();
        if self.producers.is_empty()
            && self.producers.end_offset >= end
            && !self.may_lack_producers()
            && !self.is_state_incomplete
        {
            // With no producers now, there are none to restore.
            self.producers.end_offset = end;
            self.producers.snapshot_offset = self.snapshots.last().copied().unwrap_or(0);
            return Ok(());
        }
        let rebuilt = self.dir.clone().with_descriptors(|| self.producers_at(end, now_ms));
        // The examination of the damage must not write a snapshot of the outdated state.
        self.is_state_incomplete |=
            rebuilt.as_ref().is_err_and(|error| self.damaged_segment_in(error).is_some());
        let before = std::mem::replace(&mut self.producers, rebuilt?);
        self.producers.keep_unreplicated(before);
        // The replayed markers would hold back the last stable offset until the high watermark moves again.
        if !mutant::is("truncation-lowers-stable-offset") {
            self.producers.on_high_watermark(self.high_watermark);
        }
        self.write_snapshot_if_space()
    }
}
