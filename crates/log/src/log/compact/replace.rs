//! Swaps compacted segments into the log (Kafka: `LocalLog.replaceSegments`).
//!
//! The order of renames leaves a consistent log wherever it is interrupted. All new files are renamed to
//! `.swap`, which marks them complete; the old segments are removed; then the new files get their final
//! names. Startup finishes an interrupted swap (`leftovers.rs`). A directory persists entry changes in order,
//! so one fsync at the end is enough.
//!
//! On a full disk the final rename may fail. The log then uses the file under its `.swap` name until a retry
//! succeeds.

use std::path::Path;
use std::sync::Arc;

use ottla_base::ids::Offset;

use super::output::{UNFINISHED, files_of};
use super::{Log, Rewritten};
use crate::dir::{LogDir, RemovalReason};
use crate::disk_space::Level;
use crate::error::Error;
use crate::fs::DiskFile;
use crate::index::{FileKind, SegmentFiles};
use crate::segment::Segment;

const FINISHED: &str = ".swap";
/// Index files are also held open, up to this many files in total: freeing even one block can wait for the
/// disk.
const MAX_HELD_FILES: usize = 256;

/// The files of replaced segments. Call [`Replaced::close_files`] after releasing the log's lock.
#[derive(Debug)]
#[must_use = "dropping it blocks while the file system frees the old segments"]
pub struct Replaced {
    dir: LogDir,
    /// Held open so that their blocks are not freed under the log's lock.
    old: Vec<Arc<dyn DiskFile>>,
}

impl Replaced {
    /// Closes the old files, on a background thread unless disk space is low. The renames become durable when
    /// the compaction is [done](super::CompactionStep::Done), or with the next flush.
    pub fn close_files(self) -> Result<(), Error> {
        let Replaced { dir, old } = self;
        // Freeing a segment takes about as long as compacting it. When space is low, wait for it, because the
        // next segment needs the space.
        if dir.level() == Level::Plenty && old.iter().any(|file| file.as_std().is_some()) {
            // If the thread cannot start, the files are closed here.
            let _ = std::thread::Builder::new().name("log-close".into()).spawn(move || drop(old));
        }
        Ok(())
    }
}

impl Log {
    /// Replaces the source segments of a compaction with the rewritten ones. Returns `None`, and changes
    /// nothing, if the log was truncated or the sources were deleted meanwhile.
    pub fn replace_segments(&mut self, mut rewritten: Rewritten) -> Result<Option<Replaced>, Error> {
        self.dir.check()?;
        let sources = &rewritten.sources;
        let at = self.segments.iter().position(|segment| Some(&segment.key) == sources.first());
        let replaced = at.map(|at| at..at + sources.len()).filter(|range| {
            // Compaction never reads the active segment.
            range.end < self.segments.len()
                && self.hold.is_none_or(|hold| self.segments[range.end].base < hold)
                && rewritten.truncations == self.truncations
                && !self.is_damaged()
                && self.segments[range.clone()].iter().map(|segment| &segment.key).eq(sources)
        });
        let Some(replaced) = replaced else { return Ok(None) };
        // The replaced segments are durable, and the new ones end elsewhere.
        self.prune_checkpointed_boundaries(self.segments[replaced.end].base)?;
        let bases = self.segments[replaced.start].base..self.segments[replaced.end].base;
        self.unlist(|listing| bases.contains(&listing.base))?;
        if let Err(error) = self.rename_all(&rewritten.output.segments, UNFINISHED, FINISHED) {
            // The old segments are intact. Remove the partial `.swap` set so that startup does not treat it
            // as complete.
            for (segment, kind) in each_file(&rewritten.output.segments) {
                self.dir.remove_file(&self.files_with_suffix(segment, FINISHED).path_of(kind))?;
            }
            return Err(error);
        }
        let mut new = std::mem::take(&mut rewritten.output.segments);
        let old = match self.finish_replacing(&mut new, replaced.clone()) {
            Ok(old) => old,
            Err(error) => {
                // Only recovery at startup can finish the swap.
                self.dir.mark_offline(|| error.to_string());
                return Err(error);
            }
        };
        self.segments.splice(replaced, new);
        self.note_holes();
        self.dir_changes += 1;
        self.update_seals()?;
        self.update_inventory()?;
        Ok(Some(Replaced { dir: self.dir.clone(), old }))
    }

    /// Removes the old segments and renames the `.swap` files to their final names.
    fn finish_replacing(
        &mut self,
        new: &mut [Segment],
        replaced: std::ops::Range<usize>,
    ) -> Result<Vec<Arc<dyn DiskFile>>, Error> {
        let mut held = Vec::new();
        for old in &self.segments[replaced.clone()] {
            let files = self.files_with_suffix(old, "");
            self.dir.report_removal(&files.path_of(FileKind::Log), None, RemovalReason::Compaction);
            // A truncation may have left an empty transaction index.
            for kind in FileKind::ALL {
                if kind == FileKind::Log
                    || (held.len() < MAX_HELD_FILES && files_of(old).any(|it| it == kind))
                {
                    held.extend(files.file(kind).ok());
                }
                files.close(kind);
                let is_replaced = |new: &Segment| new.base == old.base && files_of(new).any(|k| k == kind);
                if !new.iter().any(is_replaced) {
                    self.dir.remove_file(&files.path_of(kind))?;
                }
            }
            self.dir.windows().forget(old.key);
        }
        for segment in new.iter_mut() {
            segment.swapped = files_of(segment).fold(0, |bits, kind| bits | kind.bit());
        }
        name_files(&self.dir, &self.path, new)?;
        let newest = self.snapshots.last().copied();
        let vanished: Vec<Offset> = self.segments[replaced]
            .iter()
            .map(|old| old.base)
            .filter(|base| Some(*base) != newest && new.iter().all(|new| new.base != *base))
            .collect();
        self.remove_snapshots(|offset| vanished.binary_search(&offset).is_ok())?;
        Ok(held)
    }

    /// Retries the `.swap` renames that failed on a full disk. Returns whether none remain.
    pub(in crate::log) fn retry_swap_renames(&mut self) -> Result<bool, Error> {
        if self.segments.iter().all(|segment| segment.swapped == 0) {
            return Ok(true);
        }
        self.dir_changes += 1;
        name_files(&self.dir, &self.path, &mut self.segments)
    }

    /// Renames the last segment first, so that if startup finds the first one renamed, all are.
    fn rename_all(&self, segments: &[Segment], from: &'static str, to: &'static str) -> Result<(), Error> {
        for (segment, kind) in each_file(segments) {
            let (from, to) = (self.files_with_suffix(segment, from), self.files_with_suffix(segment, to));
            self.dir.rename_file(&from.path_of(kind), &to.path_of(kind))?;
        }
        Ok(())
    }

    fn files_with_suffix(&self, segment: &Segment, suffix: &'static str) -> SegmentFiles<'_> {
        SegmentFiles { suffix, ..segment.files(&self.dir, &self.path) }
    }
}

/// Renames the `.swap` files of these segments to their final names, as far as disk space allows. The files
/// they replace are removed either way. Returns whether all were renamed.
fn name_files(dir: &LogDir, path: &Path, segments: &mut [Segment]) -> Result<bool, Error> {
    let mut are_named = true;
    for segment in segments.iter_mut().rev() {
        let files = segment.files(dir, path);
        // The `.log` file goes first: while it is named `.swap`, startup accepts only `.swap` indexes for it.
        for kind in FileKind::ALL.into_iter().filter(|kind| files.swapped & kind.bit() != 0) {
            let (from, to) = (files.path_of(kind), SegmentFiles { swapped: 0, ..files }.path_of(kind));
            let rename = || match dir.rename_file(&from, &to) {
                // The rename may have taken effect despite the error.
                Err(Error::DiskFull { .. }) => files.len(kind).map(|len| len.is_none()),
                renamed => renamed.map(|()| true),
            };
            let is_next = segment.swapped.trailing_zeros() == kind.bit().trailing_zeros();
            let mut is_named = is_next && rename()?;
            if !is_named {
                // Remove the old file, which would reappear at the next startup. That may also free space for
                // the rename.
                dir.remove_file(&to)?;
                is_named = is_next && rename()?;
            }
            if is_named {
                segment.swapped &= !kind.bit();
            }
        }
        are_named &= segment.swapped == 0;
    }
    Ok(are_named)
}

fn each_file(segments: &[Segment]) -> impl Iterator<Item = (&Segment, FileKind)> {
    segments.iter().rev().flat_map(|segment| files_of(segment).map(move |kind| (segment, kind)))
}
