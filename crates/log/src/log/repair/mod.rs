//! Finding and repairing damage in the segments of a replicated log.
//!
//! A *hole* is a part of a segment whose batches are missing or invalid. The log keeps serving the batches around a hole, and
//! never lets a read pass it. The caller fetches the missing batches from another replica, or gives them up.
//!
//! 1. A reader [reports](crate::LogDir::observe_suspects) a problem, or a [`SegmentCheck`] finds it. [`Log::take_problem`] then puts
//!    the segment in *doubt*.
//! 2. An [`Examination`] finds the holes and rebuilds the indexes. That alone repairs a damaged index.
//! 3. A [`Rewrite`] writes the segment again, from its valid batches and the fetched ones.
//! 4. [`Log::finish_rewrite`] puts the new file in place with one rename. Another examination verifies and indexes it.
//!
//! All reading and copying happens without the log's lock. Only rolled segments have holes: a damaged active segment is rolled
//! first. [`Log::open_repairable`] does step 2 for the damage that it finds, with the help of the [inventory](super::inventory).

mod check;
mod examine;
mod open;
mod rewrite;
mod scan;

use std::path::{Path, PathBuf};

use ottla_base::ids::Offset;

pub use check::{CheckedSegment, SegmentCheck};
pub use examine::Examination;
pub use rewrite::{Offered, Rewrite, RewriteStep};

use super::Log;
use super::inventory::{Listed, Listing};
use super::leftovers::offset_of;
use crate::dir::RemovalReason;
use crate::error::Error;
use crate::holes::{Doubt, Hole, SegmentDamage};
use crate::index::FileKind;
use crate::segment::Segment;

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
    /// Returns whether the log has holes, damage that awaits its examination, or state that must be rebuilt because of holes.
    #[inline]
    pub fn is_damaged(&self) -> bool {
        self.has_holes || self.is_state_incomplete || self.doubt == Some(Doubt::Contents)
    }

    /// Returns whether the log is [damaged](Log::is_damaged), or has a wrong offset or time index.
    #[inline]
    pub fn needs_repair(&self) -> bool {
        self.is_damaged() || self.has_doubts()
    }

    /// Returns whether a segment awaits its [examination](Log::next_examination).
    #[inline]
    pub fn has_doubts(&self) -> bool {
        self.doubt.is_some()
    }

    /// Returns whether the producer state or a transaction index was rebuilt without the batches of a hole. The log must then
    /// neither be appended to nor serve clients: it could store a retry twice, or show aborted records.
    #[inline]
    pub fn is_state_incomplete(&self) -> bool {
        self.is_state_incomplete
    }

    /// Returns the holes in offset order, each with its log file. Those of a segment in doubt are not known.
    pub fn holes(&self) -> impl Iterator<Item = (PathBuf, &Hole)> {
        self.segments.iter().filter(|segment| segment.doubt.is_none()).flat_map(|segment| {
            let files = segment.files(&self.dir, &self.path);
            segment.holes().iter().map(move |hole| (files.path_of(FileKind::Log), hole))
        })
    }

    /// Updates what the log knows about all of its segments.
    pub(super) fn note_holes(&mut self) {
        self.has_holes = self.segments.iter().any(|segment| segment.damage.is_some());
        self.doubt = self.segments.iter().filter_map(|segment| segment.doubt).max();
    }

    fn cast_doubt(&mut self, at: usize, doubt: Doubt) {
        self.segments[at].doubt = self.segments[at].doubt.max(Some(doubt));
        self.doubt = self.doubt.max(Some(doubt));
    }

    /// Returns whether a batch may be missing between the two offsets.
    pub(super) fn has_hole_between(&self, from: Offset, to: Offset) -> bool {
        let mut holes = self.segments.iter().flat_map(Segment::holes);
        holes.any(|hole| hole.offsets.start.max(from) < hole.offsets.end.min(to))
    }

    /// Has the segments with holes examined again, after their files have changed once more.
    pub fn doubt_damaged_segments(&mut self) {
        for base in self.damaged_bases() {
            self.cast_doubt(self.segment_at(base), Doubt::Contents);
        }
    }

    /// Makes the whole segment at index `at` a hole until it is examined. Its file should have `expected_size` bytes.
    fn hide_until_examined(&mut self, at: usize, expected_size: Option<u32>) {
        let offsets = self.segments[at].base..self.end_of_segment(at);
        let whole =
            SegmentDamage::whole(offsets, self.segments[at].size, "it awaits its examination".to_owned());
        self.segments[at].damage = Some(Box::new(SegmentDamage { expected_size, ..whole }));
        self.has_holes = true;
        self.cast_doubt(at, Doubt::Contents);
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
                    self.cast_doubt(self.segment_at(base), Doubt::Contents);
                    self.resolve_doubts(now_ms)?;
                }
                None => return Err(error),
            }
        }
    }

    /// Returns the base offset of the segment that `error` finds damaged, if this log can be repaired.
    pub(super) fn damaged_segment_in(&self, error: &Error) -> Option<Offset> {
        segment_named_in(error, &self.path).filter(|_| self.inventory.is_kept)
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
                self.hide_until_examined(at, None);
                self.resolve_doubts(now_ms)?;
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
