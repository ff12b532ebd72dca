//! New segments take the place of old ones.
//!
//! Names change in an order that leaves one whole log wherever it is interrupted: first all new files are called
//! `.swap`, which tells a start that they are complete; then what they replace goes; then they get their own names. A
//! start finishes what was begun (`leftovers.rs`). Directories keep the order in which their names were changed, so it
//! is enough to have them written down at the end.
//!
//! On a full disk a file may have to wait for its own name. The log uses it as `.swap` until then.

use std::path::Path;
use std::sync::Arc;

use ottla_records::ids::Offset;

use super::output::{UNFINISHED, files_of};
use super::{Log, Rewritten};
use crate::dir::LogDir;
use crate::error::Error;
use crate::fs::DiskFile;
use crate::index::{FileKind, SegmentFiles};
use crate::room::Level;
use crate::segment::Segment;

const FINISHED: &str = ".swap";
/// Indexes are held open, too, until so many files are: giving back even one block may wait for the disk.
const MOST_HELD: usize = 256;

/// What is left to do when segments were replaced, without the log's lock.
#[derive(Debug)]
#[must_use = "whoever drops it waits for the file system"]
pub struct Replaced {
    dir: LogDir,
    /// Held open so that not the log's user has to wait until the file system has given their room back.
    old: Vec<Arc<dyn DiskFile>>,
}

impl Replaced {
    /// Lets go of the old files. The new names become durable when the compaction is [done](super::CompactionStep::Done), or
    /// with the next flush.
    pub fn settle(self) -> Result<(), Error> {
        let Replaced { dir, old } = self;
        // The file system takes as long for it as the segment took to compact. Where room is short it is waited for: the
        // next segment needs it.
        if dir.level() == Level::Plenty && old.iter().any(|file| file.as_std().is_some()) {
            // Without a thread they are closed here.
            let _ = std::thread::Builder::new().name("log-close".into()).spawn(move || drop(old));
        }
        Ok(())
    }
}

impl Log {
    /// Puts segments that compaction has written in the place of those that it has read. `None` if these are not there
    /// any more as they were; then nothing changes.
    pub fn replace_segments(&mut self, mut rewritten: Rewritten) -> Result<Option<Replaced>, Error> {
        self.dir.check()?;
        let sources = &rewritten.sources;
        let at = self.segments.iter().position(|segment| Some(&segment.key) == sources.first());
        let there = at.map(|at| at..at + sources.len()).filter(|range| {
            // The last segment is written to, and never read by a compaction.
            range.end < self.segments.len()
                && rewritten.truncations == self.truncations
                && self.segments[range.clone()].iter().map(|segment| &segment.key).eq(sources)
        });
        let Some(there) = there else { return Ok(None) };
        // The replaced segments are durable, and the new ones end elsewhere.
        self.prune_boundaries(self.segments[there.end].base)?;
        if let Err(error) = self.rename_all(&rewritten.output.segments, UNFINISHED, FINISHED) {
            // The old ones are all there; a start must not take half of the new ones for complete.
            for (segment, kind) in each_file(&rewritten.output.segments) {
                self.dir.remove_file(&self.place_of(segment, FINISHED).path_of(kind))?;
            }
            return Err(error);
        }
        let mut new = std::mem::take(&mut rewritten.output.segments);
        let old = match self.finish_replacing(&mut new, there.clone()) {
            Ok(old) => old,
            Err(error) => {
                // Only a start can finish it.
                self.dir.poison(|| error.to_string());
                return Err(error);
            }
        };
        self.segments.splice(there, new);
        self.names_changed += 1;
        Ok(Some(Replaced { dir: self.dir.clone(), old }))
    }

    /// Removes what is replaced and gives the new files their names.
    fn finish_replacing(
        &mut self,
        new: &mut [Segment],
        there: std::ops::Range<usize>,
    ) -> Result<Vec<Arc<dyn DiskFile>>, Error> {
        let mut held = Vec::new();
        for old in &self.segments[there.clone()] {
            let place = self.place_of(old, "");
            for kind in files_of(old) {
                if kind == FileKind::Log || held.len() < MOST_HELD {
                    held.extend(place.file(kind).ok());
                }
                place.close(kind);
                let is_replaced = |new: &Segment| new.base == old.base && files_of(new).any(|k| k == kind);
                if !new.iter().any(is_replaced) {
                    self.dir.remove_file(&place.path_of(kind))?;
                }
            }
            self.dir.windows().forget(old.key);
        }
        for segment in new.iter_mut() {
            segment.swapped = files_of(segment).fold(0, |files, kind| files | kind.bit());
        }
        name_files(&self.dir, &self.path, new)?;
        let newest = self.snapshots.last().copied();
        let vanished: Vec<Offset> = self.segments[there]
            .iter()
            .map(|old| old.base)
            .filter(|base| Some(*base) != newest && new.iter().all(|new| new.base != *base))
            .collect();
        self.remove_snapshots(|offset| vanished.binary_search(&offset).is_ok())?;
        Ok(held)
    }

    /// Gives files their own names that a full disk had no room for. Returns whether all have theirs.
    pub(in crate::log) fn finish_names(&mut self) -> Result<bool, Error> {
        if self.segments.iter().all(|segment| segment.swapped == 0) {
            return Ok(true);
        }
        self.names_changed += 1;
        name_files(&self.dir, &self.path, &mut self.segments)
    }

    /// The last segment first: a start that finds the first one complete finds all complete.
    fn rename_all(&self, segments: &[Segment], from: &'static str, to: &'static str) -> Result<(), Error> {
        for (segment, kind) in each_file(segments) {
            let (from, to) = (self.place_of(segment, from), self.place_of(segment, to));
            self.dir.rename_file(&from.path_of(kind), &to.path_of(kind))?;
        }
        Ok(())
    }

    fn place_of(&self, segment: &Segment, suffix: &'static str) -> SegmentFiles<'_> {
        SegmentFiles { suffix, ..segment.place(&self.dir, &self.path) }
    }
}

/// Gives the files of these segments that are called `.swap` their own names, as far as the disk has room for them. What they
/// replace is gone afterwards. Returns whether all have their names.
fn name_files(dir: &LogDir, path: &Path, segments: &mut [Segment]) -> Result<bool, Error> {
    let mut are_named = true;
    for segment in segments.iter_mut().rev() {
        let place = segment.place(dir, path);
        // The log first: as long as it is called `.swap`, a start takes only indexes of that name for its own.
        for kind in FileKind::ALL.into_iter().filter(|kind| place.swapped & kind.bit() != 0) {
            let (from, to) = (place.path_of(kind), SegmentFiles { swapped: 0, ..place }.path_of(kind));
            let rename = || match dir.rename_file(&from, &to) {
                // Unless it was renamed all the same.
                Err(Error::DiskFull { .. }) => place.len(kind).map(|len| len.is_none()),
                renamed => renamed.map(|()| true),
            };
            let is_next = segment.swapped.trailing_zeros() == kind.bit().trailing_zeros();
            let mut is_named = is_next && rename()?;
            if !is_named {
                // It would come back with the next start; and where it was there may be room for the name.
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
