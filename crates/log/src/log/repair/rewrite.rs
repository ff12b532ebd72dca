//! Writes damaged segments again, from their valid batches and those of another replica.
//!
//! The new file has a name that startup removes. It replaces the damaged one in a single rename after it is durable, so a power
//! loss leaves one of the two.

use std::io::IoSlice;
use std::path::PathBuf;
use std::sync::Arc;

use ottla_base::ids::{LeaderEpoch, Offset};
use ottla_records::Entry;

use super::Log;
use super::scan::is_bad_sector;
use crate::dir::LogDir;
use crate::epochs::{EpochEntry, epoch_at};
use crate::error::Error;
use crate::fs::{DiskFile, OpenMode};
use crate::holes::{Hole, SegmentDamage};
use crate::index::{FileKind, SegmentFiles};
use crate::location::{Location, pin};
use crate::log::inventory::{Listed, Listing};
use crate::log::retention::with_suffix;
use crate::segment::{MAX_SIZE, Segment};

/// The bytes that one step copies.
const CHUNK: u32 = 4 << 20;

/// The result of [`Rewrite::step`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
// Exhaustive: a caller must handle every case to make progress.
pub enum RewriteStep {
    /// Call it again.
    Continue,
    /// [Offer](Rewrite::offer) the batches from this offset on, or [give them up](Rewrite::skip_hole).
    Needs(Offset),
    /// The files are durable. Call [`Log::finish_rewrite`].
    Done,
}

/// What became of the batches of [`Rewrite::offer`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
// Exhaustive: each case says something else about the source.
pub enum Offered {
    /// At least the first one was useful.
    Taken,
    /// The first one is incomplete or corrupt.
    Invalid,
    /// The first one is not from this log's history.
    Diverging,
    /// The first one begins after the needed offset, and gaps are not allowed.
    AfterGap,
}

/// One segment of a rewrite.
#[derive(Debug)]
struct Part {
    base: Offset,
    key: u64,
    file: PathBuf,
    size: u32,
    /// The holes that are still to be filled, in reverse order.
    holes: Vec<Hole>,
    expected_size: Option<u32>,
    /// The size of the new file.
    written: u32,
}

impl Part {
    fn new_file(&self) -> PathBuf {
        with_suffix(&self.file, ".repair.deleted")
    }
}

/// The rewrite of one damaged segment, or of all rolled segments. It needs no lock, and can be dropped at any time.
#[derive(Debug)]
pub struct Rewrite {
    dir: LogDir,
    path: PathBuf,
    location: Location,
    epochs: Vec<EpochEntry>,
    log_start: Offset,
    log_end: Offset,
    is_whole: bool,
    parts: Vec<Part>,
    /// The index of the current part, and its old and new file.
    at: usize,
    files: Option<[Arc<dyn DiskFile>; 2]>,
    /// The position in the old file.
    position: u32,
    /// The end offset of the last fetched batch.
    fetched_end: Offset,
    has_gaps: bool,
}

impl Log {
    /// Returns the first offset that the next [rewrite](Log::begin_rewrite) needs from another replica, if it begins with one.
    pub fn first_missing_offset(&self) -> Option<Offset> {
        let damage = self.segments.iter().find_map(|segment| segment.damage.as_deref())?;
        let first = damage.holes.first().filter(|_| !damage.is_cached)?;
        Some(first.offsets.start.max(self.start)).filter(|offset| *offset < first.offsets.end)
    }

    /// Prepares to rewrite the first segment that has holes. Returns `None` if there is none. Run the
    /// [examinations](Log::next_examination) first.
    pub fn begin_rewrite(&mut self) -> Option<Rewrite> {
        let at = self.segments.iter().position(|segment| segment.damage.is_some())?;
        let damage = self.segments[at].damage.as_deref()?.clone();
        let part = self.part(at, damage);
        Some(self.rewrite_of(vec![part], false))
    }

    /// Prepares to replace all batches of the log, which is rolled first.
    ///
    /// Replicas of a compacted log differ in what they have removed. A part of one, put into another, could bring a value back
    /// without its tombstone. So all batches must come from one replica.
    pub fn begin_whole_rewrite(&mut self, now_ms: i64) -> Result<Rewrite, Error> {
        self.examining_before(Offset::MAX, now_ms, |log| log.roll(now_ms).map(drop))?;
        let part = |at: usize| {
            let offsets = self.segments[at].base..self.segments[at + 1].base;
            self.part(at, SegmentDamage::whole(offsets, self.segments[at].size, String::new()))
        };
        let parts = (0..self.segments.len() - 1).map(part).collect();
        Ok(self.rewrite_of(parts, true))
    }

    fn part(&self, at: usize, damage: SegmentDamage) -> Part {
        let segment = &self.segments[at];
        Part {
            base: segment.base,
            key: segment.key,
            file: segment.files(&self.dir, &self.path).path_of(FileKind::Log),
            size: segment.size,
            holes: damage.holes.into_iter().rev().filter(|_| !damage.is_cached).collect(),
            expected_size: damage.expected_size,
            written: 0,
        }
    }

    fn rewrite_of(&mut self, parts: Vec<Part>, is_whole: bool) -> Rewrite {
        Rewrite {
            dir: self.dir.clone(),
            path: self.path.clone(),
            location: self.share_location(),
            epochs: self.epochs().to_vec(),
            log_start: self.start,
            log_end: self.end,
            is_whole,
            parts,
            at: 0,
            files: None,
            position: 0,
            fetched_end: 0,
            has_gaps: false,
        }
    }

    /// Returns whether the log still has the segments of a rewrite, and the same log start offset.
    pub fn has_segments_of(&self, rewrite: &Rewrite) -> bool {
        self.start == rewrite.log_start
            && rewrite.parts.iter().all(|part| self.segments[self.segment_at(part.base)].key == part.key)
    }

    /// Makes a [whole rewrite](Log::begin_whole_rewrite) keep this log's batches from `offset` on, which it needs next. Returns
    /// false if some of them are damaged.
    pub fn keep_batches_from(&self, rewrite: &mut Rewrite, offset: Offset) -> Result<bool, Error> {
        let segment = &self.segments[self.segment_at(offset)];
        if self.holes().any(|(_, hole)| {
            hole.offsets.end > offset || (hole.offsets.is_empty() && hole.offsets.end == offset)
        }) {
            return Ok(false);
        }
        let located = self.locate(self.segment_at(offset), offset)?;
        rewrite.parts.truncate(rewrite.at + 1);
        for hole in &mut rewrite.parts[rewrite.at].holes {
            hole.offsets.end = offset;
            hole.bytes.end = located.map_or(segment.size, |located| located.position);
        }
        Ok(true)
    }

    /// Puts the files of a finished rewrite in place. They cannot be read before their [examination](Log::next_examination). With
    /// `keeps_damaged`, the old files stay under other names, which are returned.
    ///
    /// # Panics
    /// If the rewrite is not done, or the log no longer [has its segments](Log::has_segments_of).
    pub fn finish_rewrite(
        &mut self,
        rewrite: &Rewrite,
        keeps_damaged: bool,
        now_ms: i64,
    ) -> Result<Vec<PathBuf>, Error> {
        let is_ready = rewrite.at == rewrite.parts.len() && self.has_segments_of(rewrite);
        assert!(is_ready, "LOG-44: the rewrite of {} is unfinished or outdated", self.path.display());
        // Recovery accepts the gaps of the new files only below the recovery point.
        self.flush(now_ms)?;
        self.dir.check_descriptors()?;
        let is_rewritten = |base| rewrite.parts.binary_search_by_key(&base, |part| part.base).is_ok();
        for part in &rewrite.parts {
            let state = if rewrite.is_whole { Listed::Replacing } else { Listed::Damaged };
            self.list(Listing { base: part.base, state })?;
        }
        self.unlist(|listing| listing.is_durable() && is_rewritten(listing.base))?;
        self.dir.sync_dir(&self.path)?;
        let replaced = self.replace_files(rewrite, keeps_damaged, now_ms);
        let kept = replaced.inspect_err(|error| self.dir.mark_offline(|| error.to_string()))?;
        if rewrite.is_whole {
            self.first_dirty = self.segments[0].base;
            // The transaction indexes are still those of this replica's own compaction.
            self.is_state_incomplete = true;
            self.examined_state = None;
        }
        // After a crash, the seals have the indexes rebuilt.
        let settled = self.settle_suspects().and_then(|()| self.dir.sync_dir(&self.path));
        for part in &rewrite.parts {
            self.hide_until_examined(self.segment_at(part.base), Some(part.written));
        }
        settled.map(|()| kept)
    }

    fn replace_files(
        &mut self,
        rewrite: &Rewrite,
        keeps_damaged: bool,
        now_ms: i64,
    ) -> Result<Vec<PathBuf>, Error> {
        let mut kept = Vec::new();
        for part in &rewrite.parts {
            let at = self.segment_at(part.base);
            self.begin_rebuild(at)?;
            // The old index would make a shorter file look cut off.
            self.dir.remove_file(
                &self.segments[at].files(&self.dir, &self.path).path_of(FileKind::OffsetIndex),
            )?;
            let mut new = part.new_file();
            if keeps_damaged && part.size > 0 {
                // Startup finishes the replacement from this name.
                let complete = with_suffix(&part.file, ".swap");
                self.dir.rename_file(&std::mem::replace(&mut new, complete.clone()), &complete)?;
                let name = self.path.join(format!("damaged-{}-{now_ms}.kept", part.base));
                self.dir.rename_file(&part.file, &name)?;
                kept.push(name);
            }
            self.dir.rename_file(&new, &part.file)?;
            self.renew_segment(at, part.written, now_ms);
        }
        self.dir.sync_dir(&self.path).map(|()| kept)
    }

    /// Takes the new, durable log file of the segment at index `at` into use. Reads of earlier segments need its transaction index.
    fn renew_segment(&mut self, at: usize, size: u32, now_ms: i64) {
        let old = self.segments[at].files(&self.dir, &self.path);
        self.segments[at].close(old);
        self.dir.windows().forget(old.key);
        let mut new =
            Segment::unchecked(SegmentFiles { key: self.dir.handles().new_keys(4), ..old }, size, now_ms);
        new.aborted = std::mem::take(&mut self.segments[at].aborted);
        new.synced = true;
        self.segments[at] = new;
    }
}

impl Rewrite {
    /// Returns whether it replaces all batches of the log.
    pub fn is_whole(&self) -> bool {
        self.is_whole
    }

    /// Returns whether an offset of a hole has got no batch.
    pub fn has_gaps(&self) -> bool {
        self.has_gaps
    }

    /// Returns whether the size of the undamaged segment is known.
    pub fn knows_former_size(&self) -> bool {
        self.parts.iter().all(|part| part.expected_size.is_some())
    }

    /// Returns whether the new file has the size of the undamaged one.
    pub fn has_former_size(&self) -> bool {
        self.parts.iter().all(|part| part.expected_size == Some(part.written))
    }

    /// Copies some valid batches, or syncs a finished file.
    pub fn step(&mut self) -> Result<RewriteStep, Error> {
        let Some(part) = self.parts.get(self.at) else { return Ok(RewriteStep::Done) };
        let copy_end = part.holes.last().map_or(part.size, |hole| hole.bytes.start);
        if self.position < copy_end {
            let (file, position) = (part.file.clone(), u64::from(self.position));
            let mut bytes = vec![0; CHUNK.min(copy_end - self.position) as usize];
            match self.open()?[0].read_at(&mut bytes, position) {
                Ok(read) if read == bytes.len() => {}
                Ok(_) => return Err(Error::corrupt(&file, position, "the file has become shorter")),
                Err(error) if is_bad_sector(&error) => {
                    return Err(Error::corrupt(&file, position, error.to_string()));
                }
                Err(error) => return Err(Error::io("read", &file, error)),
            }
            self.position += bytes.len() as u32;
            return self.write(&bytes).map(|()| RewriteStep::Continue);
        }
        match self.needed() {
            Some(offsets) if !offsets.is_empty() => return Ok(RewriteStep::Needs(offsets.start)),
            Some(_) => self.leave_hole(),
            None => {
                let path = part.new_file();
                let synced = self.open()?[1].sync();
                // The action is not "sync", so a full disk does not take the directory offline: nothing depends on the file yet.
                self.dir.changed("complete", &path, synced)?;
                (self.at, self.files, self.position) = (self.at + 1, None, 0);
            }
        }
        Ok(RewriteStep::Continue)
    }

    /// Returns the offsets that the current hole still lacks.
    fn needed(&self) -> Option<std::ops::Range<Offset>> {
        let hole = self.parts.get(self.at)?.holes.last()?;
        Some(hole.offsets.start.max(self.fetched_end).max(self.log_start)..hole.offsets.end)
    }

    fn leave_hole(&mut self) {
        if let Some(hole) = self.parts[self.at].holes.pop() {
            self.position = hole.bytes.end;
        }
    }

    /// Frees the file descriptors until the next call that needs them.
    pub fn close_files(&mut self) {
        self.files = None;
    }

    /// Gives up the batches that [`RewriteStep::Needs`] asks for, up to the next valid one.
    pub fn skip_hole(&mut self) {
        self.has_gaps = true;
        self.leave_hole();
    }

    /// Takes the batches that another replica has from the needed offset on, as far as they are valid and belong to the hole.
    ///
    /// An offset and a leader epoch identify a record on every replica, so a batch with this log's epoch is the one that it had.
    pub fn offer(&mut self, batches: &[u8], allows_gaps: bool) -> Result<Offered, Error> {
        let Some(needed) = self.needed() else { return Ok(Offered::Invalid) };
        let hole_start = self.parts[self.at].holes.last().map_or(0, |hole| hole.offsets.start);
        let room = (MAX_SIZE - self.parts[self.at].written) as usize;
        let (mut taken, mut next) = (0, needed.start);
        let refusal = loop {
            let Some(entry) = Entry::parse(&batches[taken..]).ok().filter(|entry| entry.verify().is_ok())
            else {
                break Offered::Invalid;
            };
            let last = entry.last_offset();
            // The header of an old message does not show its first offset.
            let base =
                entry.as_batch().map_or(if last < needed.end { next } else { last }, |it| it.base_offset);
            // Only the log start offset can be inside a batch.
            let earliest = if taken == 0 { hole_start.max(self.fetched_end) } else { next };
            // A batch of another history may begin anywhere.
            if last >= next && !self.is_in_history(base.max(next), entry.leader_epoch()) {
                break Offered::Diverging;
            }
            if base < earliest || last < next {
                break Offered::Invalid;
            }
            if base > next && !allows_gaps {
                break Offered::AfterGap;
            }
            if base < needed.end && (last >= needed.end || taken + entry.bytes().len() > room) {
                break Offered::Diverging;
            }
            self.has_gaps |= base > next;
            next = needed.end.min(last + 1);
            if base < needed.end {
                taken += entry.bytes().len();
            }
            if next == needed.end {
                break Offered::Taken;
            }
        };
        if next == needed.start {
            return Ok(refusal);
        }
        self.write(&batches[..taken])?;
        self.fetched_end = next;
        Ok(Offered::Taken)
    }

    fn is_in_history(&self, offset: Offset, epoch: LeaderEpoch) -> bool {
        let has_same_epoch = epoch < 0 || epoch_at(&self.epochs, offset).is_none_or(|known| known == epoch);
        offset < self.log_end && has_same_epoch
    }

    fn open(&mut self) -> Result<&[Arc<dyn DiskFile>; 2], Error> {
        let files = match self.files.take() {
            Some(files) => files,
            None => {
                let (part, _pinned) = (&self.parts[self.at], pin(&self.location, &self.path)?);
                let mode = if part.written == 0 { OpenMode::Replace } else { OpenMode::Write };
                [self.dir.open_file(&part.file, OpenMode::Read)?, self.dir.open_file(&part.new_file(), mode)?]
            }
        };
        Ok(self.files.insert(files))
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), Error> {
        let position = self.parts[self.at].written;
        let written = self.open()?[1].write_at(&mut [IoSlice::new(bytes)], position.into());
        let part = &mut self.parts[self.at];
        self.dir.changed("write", &part.new_file(), written)?;
        let size = u32::try_from(position as usize + bytes.len()).ok().filter(|size| *size <= MAX_SIZE);
        part.written =
            size.ok_or_else(|| Error::corrupt(&part.new_file(), position.into(), "larger than 2 GiB"))?;
        Ok(())
    }
}

impl Drop for Rewrite {
    fn drop(&mut self) {
        let Ok(_pinned) = pin(&self.location, &self.path) else { return };
        for part in self.parts.iter().take(self.at + 1) {
            // If this fails, the next startup removes the file.
            let _ = self.dir.disk().remove(&part.new_file());
        }
    }
}
