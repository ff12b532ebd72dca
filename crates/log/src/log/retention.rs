//! Retention: deletes the oldest segments by log start offset, size or age.

use std::path::{Path, PathBuf};

use ottla_base::ids::Offset;
use ottla_base::mutant;

use super::Log;
use crate::dir::RemovalReason;
use crate::error::Error;
use crate::index::FileKind;
use crate::segment::Segment;

/// The number of segments that a retention run deleted, by reason.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Deleted {
    /// Segments below the log start.
    pub below_start: usize,
    /// Segments beyond `retention.bytes`.
    pub by_size: usize,
    /// Segments older than `retention.ms`.
    pub by_time: usize,
}

impl Deleted {
    /// Returns the total number of deleted segments.
    pub fn segments(&self) -> usize {
        self.below_start + self.by_size + self.by_time
    }
}

impl Log {
    /// Advances the log start offset (`DeleteRecords`), and returns whether it moved. Earlier records become
    /// unreadable, and the next retention run deletes their segments. The caller must checkpoint the new
    /// offset to make it durable.
    ///
    /// # Errors
    /// [`Error::OffsetOutOfRange`] if `offset` is above the high watermark.
    pub fn delete_records_before(&mut self, offset: Offset) -> Result<bool, Error> {
        self.dir.check()?;
        if offset > self.high_watermark {
            return Err(Error::OffsetOutOfRange { offset, start: self.start, end: self.high_watermark });
        }
        if offset <= self.start {
            return Ok(false);
        }
        self.raise_start(offset);
        Ok(true)
    }

    /// Advances a follower's log start offset to the leader's, at most to the log end, and returns whether it
    /// moved. Unlike [`Log::delete_records_before`], it raises the high watermark if needed.
    pub fn follow_log_start(&mut self, offset: Offset) -> bool {
        let offset = offset.min(self.end);
        let moved = offset > self.start;
        if moved {
            self.raise_start(offset);
        }
        moved
    }

    /// Durably saves the leader epochs. The first one begins at the log start offset, so it is the fallback for a
    /// [lost](crate::OpenOptions::LOST) checkpoint. A full disk is not an error.
    ///
    /// The first segment is no such fallback: a power loss can bring back earlier ones, and they may be in tiered storage.
    pub fn save_log_start(&mut self) -> Result<(), Error> {
        self.dir.check()?;
        self.write_epochs().or_else(|error| if error.is_transient() { Ok(()) } else { Err(error) })
    }

    pub(super) fn raise_start(&mut self, offset: Offset) {
        self.start = offset;
        self.high_watermark = self.high_watermark.max(offset);
        // The recovery point stays: recovery trusts the segments below it, and these may be on the disk unflushed.
        if mutant::is("log-start-raises-recovery-point") {
            self.recovery_point = self.recovery_point.max(offset);
        }
        self.epochs.truncate_start(offset);
        self.check_remote_epochs();
        self.producers.on_log_start(offset);
    }

    /// Deletes segments below the log start offset and, if `cleanup.policy` includes `delete`, those beyond
    /// `retention.bytes` or `retention.ms`. Never deletes records at or above the high watermark.
    ///
    /// Files are renamed to `.deleted` now and removed later by [`LogDir::remove_deleted_files`].
    ///
    /// [`LogDir::remove_deleted_files`]: crate::LogDir::remove_deleted_files
    pub fn apply_retention(&mut self, now_ms: i64) -> Result<Deleted, Error> {
        let below_start = self.delete_segments_below(self.start, now_ms)?;
        if !self.config.delete || self.hold.is_some() {
            return Ok(Deleted { below_start, ..Deleted::default() });
        }
        let by_size = self.delete_first(
            self.beyond_size(self.config.retention_bytes).min(self.below_floor()),
            RemovalReason::RetentionSize,
            now_ms,
        )?;
        let expired = self.expired(self.config.retention_ms, now_ms)?.min(self.below_floor());
        let by_time = self.delete_first(expired, RemovalReason::RetentionTime, now_ms)?;
        Ok(Deleted { below_start, by_size, by_time })
    }

    /// Makes [`Log::apply_retention`] and compaction keep the records from `floor` on, for a reader that must see each of them.
    /// [`Offset::MAX`] keeps none. The floor is not saved.
    pub fn set_floor(&mut self, floor: Offset) {
        self.floor = floor;
    }

    /// Returns how many segments end at or before the floor.
    fn below_floor(&self) -> usize {
        let ends = self.segments[1..].iter().map(|next| next.base).chain([self.log_end()]);
        ends.take_while(|end| *end <= self.floor).count()
    }

    /// Deletes the segments that are below both `offset` and the log start offset, and the files that no segment needs.
    /// Returns the number of deleted segments.
    pub fn delete_segments_below(&mut self, offset: Offset, now_ms: i64) -> Result<usize, Error> {
        self.dir.check()?;
        self.prune_snapshots()?;
        self.update_seals()?;
        self.update_inventory()?;
        self.prune_boundaries(self.recovery_point)?;
        let below_start =
            self.segments[1..].iter().take_while(|next| next.base <= self.start.min(offset)).count();
        self.delete_first(below_start, RemovalReason::BelowLogStart, now_ms)
    }

    /// Returns the largest timestamp and size of each rolled segment below the high watermark, in offset
    /// order.
    pub fn completed(&mut self) -> Result<Vec<(i64, u32)>, Error> {
        let ends: Vec<Offset> = self.segments[1..].iter().map(|next| next.base).collect();
        let Log { dir, path, segments, high_watermark, .. } = self;
        let committed = segments.iter_mut().zip(ends).take_while(|(_, end)| *end <= *high_watermark);
        committed
            .map(|(segment, _)| Ok((segment.age_timestamp(segment.files(dir, path))?, segment.size)))
            .collect()
    }

    /// Deletes up to `count` of the oldest rolled segments below the high watermark, regardless of age.
    /// Returns the number deleted.
    pub fn delete_oldest(&mut self, count: usize, now_ms: i64) -> Result<usize, Error> {
        self.dir.check()?;
        if self.hold.is_some() {
            return Ok(0);
        }
        self.delete_first(count.min(self.segments.len() - 1), RemovalReason::SizeLimit, now_ms)
    }

    /// Returns how many of the oldest segments can be deleted while keeping `retention.bytes`.
    pub(super) fn beyond_size(&self, retention_bytes: i64) -> usize {
        let Ok(keep) = u64::try_from(retention_bytes) else { return 0 };
        let Some(mut surplus) = self.size().checked_sub(keep) else { return 0 };
        let fits = |segment: &&Segment| match surplus.checked_sub(segment.size.into()) {
            Some(left) => {
                surplus = left;
                true
            }
            None => false,
        };
        self.segments.iter().take_while(fits).count()
    }

    /// Returns how many of the oldest segments are past `retention.ms`.
    pub(super) fn expired(&mut self, retention_ms: i64, now_ms: i64) -> Result<usize, Error> {
        if retention_ms < 0 {
            return Ok(0);
        }
        let Log { dir, path, segments, .. } = self;
        let mut count = 0;
        // The timestamps of a hole are unknown, so a damaged segment expires with the next one.
        for (at, segment) in segments.iter_mut().enumerate().filter(|(_, segment)| segment.damage.is_none()) {
            let files = segment.files(dir, path);
            let is_retained = |timestamp: i64| now_ms.saturating_sub(timestamp) <= retention_ms;
            // A damaged time index must not make a segment expire.
            if is_retained(segment.age_timestamp(files)?)
                || segment.sampled_timestamp(files)?.is_some_and(is_retained)
            {
                break;
            }
            count = at + 1;
        }
        Ok(count)
    }

    /// Deletes the first `count` segments, stopping at one that extends past the high watermark or at an
    /// empty active segment.
    fn delete_first(&mut self, count: usize, reason: RemovalReason, now_ms: i64) -> Result<usize, Error> {
        let passed = |at: usize| {
            let end = self.segments.get(at + 1).map_or(self.end, |next| next.base);
            let empty = at + 1 == self.segments.len() && self.segments[at].size == 0;
            end <= self.high_watermark && !empty
        };
        let count = (0..count).take_while(|at| passed(*at)).count();
        // Raising the log start offset would also drop the remote records, which have their own retention.
        if count == 0 || self.has_remote_records() {
            return Ok(0);
        }
        if count == self.segments.len() {
            // Do not complete the old segment's indexes: a deletion must not need free space.
            self.sync_indexes_if_flushed()?;
            self.begin_segment(self.end, now_ms)?;
        }
        let start = self.segments[count].base;
        // Recovery finds unsaved epochs in the batches. Without those, it would take an earlier epoch for the last one.
        let has_unsaved_epochs = self.recovery_point < start && self.epochs.is_latest_unwritten();
        if start > self.start {
            self.raise_start(start);
        }
        // These segments may not be uploaded, so a crash must not bring back the remote ones before them. The first leader
        // epoch records the log start offset.
        if self.is_tiered || has_unsaved_epochs {
            self.write_epochs().or_else(|error| if error.is_transient() { Ok(()) } else { Err(error) })?;
        }
        let later = self.segments.split_off(count);
        let to_delete = std::mem::replace(&mut self.segments, later);
        self.delete_segments(to_delete, reason, now_ms)?;
        Ok(count)
    }

    /// Renames the files of segments removed from the log to `.deleted` and schedules their removal. If the
    /// disk is too full for the rename, removes them immediately. Producer snapshots are always removed
    /// immediately.
    ///
    /// Segments at the end of the log are deleted in reverse order, so that an interruption leaves no hole.
    pub(super) fn delete_segments(
        &mut self,
        mut to_delete: Vec<Segment>,
        reason: RemovalReason,
        now_ms: i64,
    ) -> Result<(), Error> {
        let Some(first) = to_delete.first() else { return Ok(()) };
        let bases: Vec<Offset> = to_delete.iter().map(|segment| segment.base).collect();
        if self.segments.first().is_none_or(|kept| kept.base < first.base) {
            to_delete.reverse();
        }
        self.dir_changes += 1;
        self.note_holes();
        // This records the decision: a segment that is still listed was lost.
        let unlisted = self.unlist(|listing| bases.binary_search(&listing.base).is_ok());
        unlisted.inspect_err(|error| self.dir.mark_offline(|| error.to_string()))?;
        let due_ms = now_ms.saturating_add(self.config.file_delete_delay_ms.max(0));
        for segment in &to_delete {
            let files = segment.files(&self.dir, &self.path);
            self.dir.report_removal(&files.path_of(FileKind::Log), None, reason);
            for kind in FileKind::ALL {
                files.close(kind);
                let path = files.path_of(kind);
                let deleted = with_suffix(&path, ".deleted");
                match self.dir.disk().rename(&path, &deleted) {
                    Ok(()) => self.dir.schedule_removal(deleted, due_ms),
                    Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
                    // The segment has left the log, but its files would be loaded again at the next startup.
                    Err(error) => match self.dir.changed("rename", &path, Err(error)) {
                        Err(Error::DiskFull { .. }) => self.remove_now(&path)?,
                        renamed => renamed?,
                    },
                }
            }
            self.dir.windows().forget(segment.key);
        }
        self.remove_boundaries(|boundary| bases.binary_search(&boundary.base).is_ok())?;
        self.remove_snapshots(|offset| bases.binary_search(&offset).is_ok())
    }

    /// Removes a file that could not be renamed on a full disk. Readers that have it open are unaffected.
    fn remove_now(&self, path: &Path) -> Result<(), Error> {
        let removed = self.dir.remove_file(path);
        removed.inspect_err(|error| self.dir.mark_offline(|| error.to_string()))
    }
}

pub(super) fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}
