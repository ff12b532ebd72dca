//! Finding and repairing damage in the segments of a replicated log.
//!
//! A *hole* is a part of a segment whose batches are missing or invalid. The log keeps serving the batches around a hole, and
//! never lets a read pass it. The caller fetches the missing batches from another replica, or gives them up.
//!
//! 1. A [`SegmentCheck`] reads a segment without the log's lock, and reports the first problem.
//! 2. [`Log::examine_segment`] finds the holes and rebuilds the indexes. That alone repairs a damaged index.
//! 3. A [`Rewrite`] writes the segment again, from its valid batches and the fetched ones.
//! 4. [`Log::finish_rewrite`] puts the new file in place with one rename.
//!
//! Only rolled segments have holes: a damaged active segment is rolled first. [`Log::open_repairable`] does step 2 for the damage
//! that it finds, with the help of the [inventory](super::inventory).

mod check;
mod open;
mod rewrite;
mod scan;

use std::path::{Path, PathBuf};

use ottla_records::ids::Offset;

pub use check::{CheckedSegment, SegmentCheck};
pub use rewrite::{Offered, Rewrite, RewriteStep};

use super::inventory::{Listed, Listing};
use super::leftovers::offset_of;
use super::{LoadReport, Log, OpenOptions};
use crate::dir::RemovalReason;
use crate::error::Error;
use crate::fs::OpenMode;
use crate::holes::{Hole, SegmentDamage};
use crate::index::{FileKind, SegmentFiles};
use crate::segment::{MAX_SIZE, Segment};
use scan::Scan;

/// Returns the base offset of the segment whose file `error` finds damaged or missing, if that is in the directory `partition`.
fn segment_named_in(error: &Error, partition: &Path) -> Option<Offset> {
    let file = match error {
        Error::Corrupt { path, .. } => path,
        Error::Io { path, .. } if error.is_not_found() => path,
        _ => return None,
    };
    let (base, extension) = offset_of(file.file_name()?.to_str()?)?;
    let is_of_segment = FileKind::ALL.iter().any(|kind| kind.extension() == extension);
    (is_of_segment && file.parent() == Some(partition)).then_some(base)
}

impl Log {
    /// Returns whether the log has holes, or state that must be rebuilt because it had some.
    #[inline]
    pub fn is_damaged(&self) -> bool {
        self.has_holes || self.is_state_incomplete
    }

    /// Returns whether the producer state or a transaction index was rebuilt without the batches of a hole. The log must then
    /// neither be appended to nor serve clients: it could store a retry twice, or show aborted records.
    #[inline]
    pub fn is_state_incomplete(&self) -> bool {
        self.is_state_incomplete
    }

    /// Returns the holes in offset order, each with its log file.
    pub fn holes(&self) -> impl Iterator<Item = (PathBuf, &Hole)> {
        self.segments.iter().flat_map(|segment| {
            let files = segment.files(&self.dir, &self.path);
            segment.holes().iter().map(move |hole| (files.path_of(FileKind::Log), hole))
        })
    }

    /// Asks the directory's [observer](crate::LogDir::observe_suspects) to check `bytes` of batches from `offset` on.
    pub fn suspect_range(&self, offset: Offset, bytes: u32) {
        self.dir.report_suspect(&self.path, offset, Some(bytes));
    }

    pub(super) fn note_holes(&mut self) {
        self.has_holes = self.segments.iter().any(|segment| segment.damage.is_some());
    }

    /// Returns whether a batch may be missing between the two offsets.
    pub(super) fn has_hole_between(&self, from: Offset, to: Offset) -> bool {
        let mut holes = self.segments.iter().flat_map(Segment::holes);
        holes.any(|hole| hole.offsets.start.max(from) < hole.offsets.end.min(to))
    }

    /// Finds the holes of the segment that has `offset`, and rebuilds its indexes. Reads the whole segment twice. An active
    /// segment is rolled first, and the log is flushed.
    ///
    /// # Errors
    /// After a [transient](Error::is_transient) error, call it again. Until then the log may not be fit to serve.
    pub fn examine_segment(&mut self, offset: Offset, now_ms: i64) -> Result<(), Error> {
        self.dir.check()?;
        self.dir.check_descriptors()?;
        let at = self.segment_at(offset);
        let base = self.segments[at].base;
        if at + 1 == self.segments.len() {
            if base == self.end {
                return self.recreate_active_segment(now_ms);
            }
            // Its files may be gone, so it is not completed as in a normal roll.
            self.begin_segment(self.end, now_ms)?;
        }
        let segment = &self.segments[at];
        let expected = segment.damage.as_ref().map_or(Some(segment.size), |damage| damage.expected_size);
        self.reload_segment(at, expected, now_ms)?;
        self.flush(now_ms).map(drop)
    }

    /// Examines the segments with holes again, after their files have changed once more.
    pub fn examine_damaged_segments(&mut self, now_ms: i64) -> Result<(), Error> {
        self.damaged_bases().into_iter().try_for_each(|base| self.examine_segment(base, now_ms))
    }

    fn damaged_bases(&self) -> Vec<Offset> {
        self.segments.iter().filter(|segment| segment.damage.is_some()).map(|segment| segment.base).collect()
    }

    /// Replaces the files of an active segment that should have no batches.
    fn recreate_active_segment(&mut self, now_ms: i64) -> Result<(), Error> {
        let (base, files) = (self.active().base, self.active().files(&self.dir, &self.path));
        self.active().close(files);
        self.dir.windows().forget(files.key);
        // Readers keep the old file, and it must not come back after the batches that take its place.
        self.dir.remove_file(&files.path_of(FileKind::Log))?;
        let created = self.new_segment(base, now_ms).inspect_err(|error| self.prevent_retry(error))?;
        *self.segments.last_mut().expect("LOG-43: a log has a segment") = created;
        self.recent.clear();
        self.note_holes();
        self.sync_new_segment()
    }

    /// Reads the rolled segment at index `at` from its file again, which should have `expected` bytes.
    fn reload_segment(&mut self, at: usize, expected: Option<u32>, now_ms: i64) -> Result<(), Error> {
        let base = self.segments[at].base;
        let files = self.segments[at].files(&self.dir, &self.path);
        if files.len(FileKind::Log)?.is_none() {
            // The empty file must not pass for a segment that compaction has emptied.
            self.list(Listing { base, state: Listed::Damaged })?;
            self.dir.open_file(&self.path.join(format!("{base:020}.log")), OpenMode::Create)?;
        }
        let (size, damage) = self.find_holes(at, self.segments[at + 1].base, expected, true)?;
        if !damage.holes.is_empty() {
            self.list(Listing { base, state: Listed::Damaged })?;
        }
        self.begin_rebuild(at)?;
        self.renew_segment(at, size, now_ms);
        self.segments[at].damage = Some(Box::new(damage)).filter(|damage| !damage.holes.is_empty());
        self.note_holes();
        self.rebuild_while_open(at, now_ms)?;
        if self.segments[at].damage.is_none() {
            self.unlist(|listing| listing.base == base && !listing.is_durable())?;
        }
        Ok(())
    }

    /// Scans the segment at index `at`, whose batches are before `bound`. Returns the size of its file, and the holes.
    fn find_holes(
        &self,
        at: usize,
        bound: Offset,
        expected: Option<u32>,
        has_all_epochs: bool,
    ) -> Result<(u32, SegmentDamage), Error> {
        let files = self.segments[at].files(&self.dir, &self.path);
        let path = files.path_of(FileKind::Log);
        let file = self.dir.open_file(&path, OpenMode::Read)?;
        let len = file.len().map_err(|source| Error::io("stat", &path, source))?;
        let size = u32::try_from(len).unwrap_or(u32::MAX).min(MAX_SIZE);
        let latest_epoch = self.latest_epoch().filter(|_| has_all_epochs);
        let mut scan = Scan::new(file, path, 0..size, files.base..bound, latest_epoch);
        while scan.step(|_| {})? {}
        Ok((size, scan.into_damage(expected)))
    }

    /// Forgets what is known about the files of the segment at index `at`. Its new key also ends a compaction that has read them.
    fn renew_segment(&mut self, at: usize, size: u32, now_ms: i64) {
        let old = self.segments[at].files(&self.dir, &self.path);
        self.segments[at].close(old);
        self.dir.windows().forget(old.key);
        let files = SegmentFiles { key: self.dir.handles().new_keys(4), ..old };
        self.segments[at] = Segment::unchecked(files, size, now_ms);
    }

    /// Rebuilds the indexes of the segment at index `at` in a log that is in use. Damage in the earlier segments, from which the
    /// producer state comes, is examined on the way.
    fn rebuild_while_open(&mut self, at: usize, now_ms: i64) -> Result<(), Error> {
        // With the recovery point beyond the log end, no invalid batch counts as a torn tail.
        let options = OpenOptions {
            recovery_point: Offset::MAX,
            ..OpenOptions::new(self.config.clone(), now_ms, true)
        };
        let (base, size) = (self.segments[at].base, self.segments[at].size);
        let rebuilt = self.examining_before(base, now_ms, |log| {
            log.rebuild_indexes(at, &options, &mut LoadReport::default()).map(drop)
        });
        if rebuilt.is_err() {
            // The seal stays, so the indexes are rebuilt with the rest of the state.
            self.segments[at].size = size;
            self.is_state_incomplete = true;
        }
        rebuilt.and_then(|()| self.update_seals())
    }

    /// Runs `step` again after examining each segment before `limit` that it finds damaged.
    pub(super) fn examining_before(
        &mut self,
        limit: Offset,
        now_ms: i64,
        mut step: impl FnMut(&mut Log) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let mut examined = Vec::new();
        loop {
            let Err(error) = step(self) else { return Ok(()) };
            match self.damaged_segment_in(&error).filter(|base| *base < limit && !examined.contains(base)) {
                Some(base) => {
                    examined.push(base);
                    self.examine_segment(base, now_ms)?;
                }
                None => return Err(error),
            }
        }
    }

    /// Returns the base offset of the segment that `error` finds damaged, if this log can be repaired.
    pub(super) fn damaged_segment_in(&self, error: &Error) -> Option<Offset> {
        segment_named_in(error, &self.path).filter(|_| self.inventory.is_kept)
    }

    /// Rebuilds the [incomplete state](Log::is_state_incomplete) once no hole is left. Retention and truncations also remove holes.
    pub fn complete_state(&mut self, now_ms: i64) -> Result<(), Error> {
        if self.has_holes || !self.is_state_incomplete {
            return Ok(());
        }
        self.dir.check_descriptors()?;
        self.examining_before(Offset::MAX, now_ms, |log| {
            log.is_state_incomplete = log.has_holes;
            log.rebuild_state(now_ms).inspect_err(|_| log.is_state_incomplete = true)
        })
    }

    fn rebuild_state(&mut self, now_ms: i64) -> Result<(), Error> {
        for at in 0..self.segments.len() {
            if self.is_being_rebuilt(at) {
                self.rebuild_while_open(at, now_ms)?;
            }
        }
        self.producers = self.producers_at(self.end, now_ms)?;
        self.producers.on_high_watermark(self.high_watermark);
        self.write_snapshot_if_space()
    }

    /// Removes the records from `offset` on, which is in a damaged segment. Its file stays as it is, and a new segment at `offset`
    /// turns the rest into a hole without offsets. Returns the base offset of the damaged segment.
    pub(super) fn cut_damaged_segment(&mut self, offset: Offset, now_ms: i64) -> Result<Offset, Error> {
        let at = self.segment_at(offset);
        let base = self.segments[at].base;
        self.unlist(|listing| listing.base >= base && listing.is_durable())?;
        self.list(Listing { base, state: Listed::Damaged })?;
        // This comes first: after a crash, only the next segment shows where a hole ends.
        let next = (offset > base).then(|| self.new_segment(offset, now_ms)).transpose()?;
        let to_delete = self.segments.split_off(at + 1);
        self.delete_segments(to_delete, RemovalReason::Truncation, now_ms)?;
        self.dir.sync_dir(&self.path)?;
        self.truncated_in_gap = None;
        let file = self.segments[at].files(&self.dir, &self.path).path_of(FileKind::Log);
        match next {
            Some(next) => {
                self.segments.push(next);
                self.reload_segment(at, None, now_ms)?;
            }
            None => {
                self.dir.report_removal(&file, Some(0), RemovalReason::Truncation);
                self.recreate_active_segment(now_ms)?;
                self.unlist(|listing| listing.base == base)?;
                self.dir.sync_dir(&self.path)?;
            }
        }
        Ok(base)
    }
}
