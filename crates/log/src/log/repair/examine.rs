//! Finds the holes of a segment and rebuilds its indexes, with one read and without the log's lock.
//!
//! The transaction index needs the producer state at the segment's start. Without a snapshot there, the examination first replays the
//! segments since the last one. If a hole is among them, or may have the marker of an open transaction, the log's state is
//! [incomplete](Log::is_state_incomplete) until the holes are filled and the segment is examined again.

use std::path::PathBuf;

use ottla_base::ids::Offset;

use super::scan::{Medium, Scan, ValidBatch};
use crate::dir::LogDir;
use crate::epochs::EpochEntry;
use crate::error::Error;
use crate::fs::OpenMode;
use crate::holes::{Doubt, SegmentDamage};
use crate::index::{FileKind, SegmentFiles};
use crate::log::inventory::{Listed, Listing};
use crate::log::replay::Replay;
use crate::log::{LoadReport, Log, LogPrefix};
use crate::producers::{Producers, snapshot};
use crate::segment::{MAX_SIZE, Segment};
use crate::verify::Bounds;

/// A segment that an examination reads.
#[derive(Debug, Clone, Copy)]
struct Source {
    base: Offset,
    end: Offset,
    key: u64,
    size: u32,
    swapped: u8,
}

/// The segment that is examined.
#[derive(Debug)]
struct Target {
    source: Source,
    expected_size: Option<u32>,
    doubt: Doubt,
    /// Its new indexes.
    indexed: Segment,
}

#[derive(Debug)]
enum Stage {
    /// The next file is not open yet.
    Between,
    /// An earlier segment is read for the producer state.
    Replaying(Source, Scan),
    /// The target is read from the disk.
    Scanning(Scan),
    /// The disk has this damage, and the target is read again to see whether the page cache has it too.
    Comparing(Scan, SegmentDamage),
    /// Everything is read. The damage is the target's.
    Done(Option<SegmentDamage>),
    /// This segment is damaged or missing, and must be examined first.
    Blocked(Source),
}

/// The examination of one segment, or the replay that completes a log's producer state.
///
/// 1. [`Log::next_examination`], with the log's lock.
/// 2. [`Examination::step`] until it returns false, without the lock.
/// 3. [`Log::finish_examination`], with the lock.
///
/// It can be dropped at any time. The segment then still awaits its examination.
#[derive(Debug)]
pub struct Examination {
    dir: LogDir,
    path: PathBuf,
    epochs: Vec<EpochEntry>,
    index_interval: u32,
    truncations: u32,
    /// The segments that are left to replay, in reverse order.
    earlier: Vec<Source>,
    replay: Replay,
    /// The offset that the earlier segments lead to.
    until: Offset,
    is_incomplete: bool,
    target: Option<Target>,
    stage: Stage,
}

impl Examination {
    /// Reads about 1 MiB. Returns whether more steps are needed.
    ///
    /// # Errors
    /// A file could not be opened or read, for another reason than its absence or a bad sector.
    pub fn step(&mut self) -> Result<bool, Error> {
        self.stage = match std::mem::replace(&mut self.stage, Stage::Between) {
            Stage::Between => self.open_next()?,
            Stage::Replaying(source, mut scan) => {
                let has_more = scan.step(|batch| self.replay.apply(&batch.entry, |_| ()))?;
                match scan.first_damage() {
                    Some(_) => Stage::Blocked(source),
                    None if has_more => Stage::Replaying(source, scan),
                    None => {
                        self.earlier.pop();
                        Stage::Between
                    }
                }
            }
            Stage::Scanning(mut scan) => match scan.step(|batch| self.index(&batch))? {
                true => Stage::Scanning(scan),
                false => self.end_scan(scan)?,
            },
            Stage::Comparing(mut scan, damage) => match (scan.step(|_| ())?, scan.first_damage()) {
                (true, None) => Stage::Comparing(scan, damage),
                (_, found) => Stage::Done(Some(SegmentDamage { is_cached: found.is_none(), ..damage })),
            },
            ended => ended,
        };
        Ok(!matches!(self.stage, Stage::Done(_) | Stage::Blocked(_)))
    }

    fn files(&self, source: Source) -> SegmentFiles<'_> {
        let Source { base, key, swapped, .. } = source;
        SegmentFiles { dir: &self.dir, path: &self.path, base, key, suffix: "", swapped }
    }

    /// Prepares to scan a file, as far as the log has it or, without `len`, to its end. Returns the length too.
    fn scan(&self, source: Source, len: Option<u32>, medium: Medium) -> Result<(Scan, u32), Error> {
        let path = self.files(source).path_of(FileKind::Log);
        // The cache of open files would hide a file that was removed or replaced.
        let file = self.dir.open_file(&path, OpenMode::Read)?;
        let actual = file.len().map_err(|source| Error::io("stat", &path, source))?;
        let len = len.unwrap_or(actual.min(MAX_SIZE.into()) as u32);
        let bounds = Bounds { base: source.base, end: source.end, epochs: Some(&self.epochs) };
        Ok((Scan::new(file, path, len, bounds, medium), len))
    }

    fn open_next(&mut self) -> Result<Stage, Error> {
        let (source, opened) = match (self.earlier.last(), &self.target) {
            (Some(&source), _) => {
                let scan = self.scan(source, Some(source.size), Medium::Cache);
                (source, scan.map(|(scan, _)| Stage::Replaying(source, scan)))
            }
            (None, Some(Target { source, .. })) => {
                (*source, self.scan(*source, None, Medium::Disk).map(|(scan, _)| Stage::Scanning(scan)))
            }
            (None, None) => return Ok(Stage::Done(None)),
        };
        opened.or_else(|error| if error.is_not_found() { Ok(Stage::Blocked(source)) } else { Err(error) })
    }

    fn index(&mut self, batch: &ValidBatch<'_>) {
        let Some(Target { indexed, .. }) = &mut self.target else { return };
        let ValidBatch { entry, position, previous_end } = batch;
        if *position > indexed.size {
            self.is_incomplete |=
                self.replay.may_miss_marker(*previous_end..crate::verify::base_offset(entry));
            indexed.size = *position;
        }
        let size = entry.bytes().len() as u32;
        indexed.index_batch(self.index_interval, size, entry.last_offset(), entry.max_timestamp());
        self.replay.apply(entry, |aborted| indexed.aborted.add(aborted));
    }

    fn end_scan(&mut self, scan: Scan) -> Result<Stage, Error> {
        let Some(target) = &mut self.target else { return Ok(Stage::Done(None)) };
        let (len, valid_len) = (scan.position(), target.indexed.size);
        let damage = scan.into_damage(target.expected_size);
        if let Some(last) = damage.holes.last().filter(|hole| hole.bytes.end >= valid_len) {
            self.is_incomplete |= self.replay.may_miss_marker(last.offsets.clone());
        }
        target.indexed.size = len;
        let (source, doubt, has_its_size) = (target.source, target.doubt, target.expected_size == Some(len));
        if damage.holes.is_empty() {
            // A reader may have found damage that is only in the page cache.
            let file = self.dir.open_file(&self.files(source).path_of(FileKind::Log), OpenMode::Read);
            if let Some(file) =
                file.as_ref().ok().and_then(|file| file.as_std()).filter(|_| doubt == Doubt::Contents)
            {
                ottla_platform::drop_cached(file);
            }
            return Ok(Stage::Done(None));
        }
        Ok(match has_its_size.then(|| self.scan(source, Some(len), Medium::Cache)) {
            Some(Ok((scan, _))) => Stage::Comparing(scan, damage),
            _ => Stage::Done(Some(damage)),
        })
    }
}

impl Log {
    /// Prepares the next examination that the log needs before a [rewrite](Log::begin_rewrite), or after the last one. An active
    /// segment is rolled first.
    ///
    /// # Errors
    /// After a [transient](Error::is_transient) error, call it again.
    pub fn next_examination(&mut self, now_ms: i64) -> Result<Option<Examination>, Error> {
        if self.is_state_incomplete && !self.has_holes && self.doubt.is_none() {
            match self.segments.iter().position(|segment| segment.is_index_partial) {
                Some(at) => self.cast_doubt(at, Doubt::Lookups),
                None => return self.examination(None, now_ms).map(Some),
            }
        }
        let Some(at) = self.segments.iter().position(|segment| segment.doubt.is_some()) else {
            return Ok(None);
        };
        self.dir.check()?;
        self.dir.check_descriptors()?;
        let base = self.segments[at].base;
        if at + 1 == self.segments.len() && base == self.end {
            self.recreate_active_segment(now_ms)?;
            self.end_rebuild(at)?;
            return self.next_examination(now_ms);
        }
        if self.segments[at].files(&self.dir, &self.path).len(FileKind::Log)?.is_none() {
            // The empty file must not pass for a segment that compaction has emptied.
            self.list(Listing { base, state: Listed::Damaged })?;
            self.segments[at].doubt = Some(Doubt::Contents);
            self.note_holes();
        }
        self.begin_rebuild(at)?;
        // A flush of the segment needs its files.
        let segment = &self.segments[at];
        for kind in FileKind::ALL
            .into_iter()
            .filter(|kind| *kind != FileKind::TxnIndex || segment.aborted.needs_sync())
        {
            self.dir.open_file(&segment.files(&self.dir, &self.path).path_of(kind), OpenMode::Create)?;
        }
        if at + 1 == self.segments.len() {
            // Its files may be damaged, so it is not completed as in a normal roll.
            self.begin_segment(self.end, now_ms)?;
        }
        self.examination(Some(at), now_ms).map(Some)
    }

    /// Prepares to examine the rolled segment at index `at`, or to replay the log to its end.
    fn examination(&mut self, at: Option<usize>, now_ms: i64) -> Result<Examination, Error> {
        let until = at.map_or(self.end, |at| self.segments[at].base);
        let mut producers = self.latest_snapshot(until, now_ms, &mut LoadReport::default())?;
        if let Some(state) =
            self.examined_state.as_deref().filter(|it| (producers.end_offset + 1..=until).contains(&it.end))
            && let Ok(entries) = snapshot::decode(&state.producer_snapshot)
        {
            let on_disk = producers.snapshot_offset;
            producers.load(state.end, entries, now_ms, self.config.producer_id_expiration_ms);
            producers.snapshot_offset = on_disk;
        }
        let replay = self.begin_replay(producers);
        let source = |at: usize| {
            let Segment { base, key, size, swapped, .. } = self.segments[at];
            Source { base, end: self.end_of_segment(at), key, size, swapped }
        };
        let first = self.segments.partition_point(|segment| segment.base <= replay.end()).saturating_sub(1);
        let earlier = (first..at.unwrap_or(self.segments.len())).filter(|_| replay.end() < until);
        let is_incomplete = earlier.clone().any(|at| self.segments[at].damage.is_some());
        let target = at.map(|at| {
            let segment = &self.segments[at];
            let files =
                SegmentFiles { key: self.dir.handles().new_keys(4), ..segment.files(&self.dir, &self.path) };
            Target {
                source: source(at),
                expected_size: segment.damage.as_ref().map_or(Some(segment.size), |it| it.expected_size),
                doubt: segment.doubt.unwrap_or(Doubt::Lookups),
                indexed: Segment::empty(files, now_ms),
            }
        });
        Ok(Examination {
            dir: self.dir.clone(),
            path: self.path.clone(),
            epochs: self.epochs().to_vec(),
            index_interval: self.config.index_interval_bytes,
            truncations: self.truncations,
            earlier: earlier.rev().map(source).filter(|it| it.size > 0 && !is_incomplete).collect(),
            replay,
            until,
            is_incomplete,
            target,
            stage: Stage::Between,
        })
    }

    /// Takes over what an examination has found, and flushes the log. Does nothing if the log has changed under it.
    ///
    /// # Errors
    /// The disk failed or is full. The segment then still awaits its examination.
    ///
    /// # Panics
    /// If the examination needs more steps.
    pub fn finish_examination(&mut self, examination: Examination, now_ms: i64) -> Result<(), Error> {
        self.apply_examination(examination)?;
        // Another segment that awaits its examination may lack the files that a flush syncs.
        if self.doubt.is_none() {
            self.flush(now_ms)?;
        }
        Ok(())
    }

    /// Runs the [examinations](Log::next_examination) on this thread, until the log needs none.
    pub fn examine(&mut self, now_ms: i64) -> Result<(), Error> {
        while let Some(mut examination) = self.next_examination(now_ms)? {
            while examination.step()? {}
            self.finish_examination(examination, now_ms)?;
        }
        Ok(())
    }

    /// Examines the segments that are in doubt, in the middle of another change of the log.
    pub(super) fn resolve_doubts(&mut self, now_ms: i64) -> Result<(), Error> {
        while self.doubt.is_some() {
            let Some(mut examination) = self.next_examination(now_ms)? else { break };
            while examination.step()? {}
            if examination.target.is_some() {
                self.apply_examination(examination)?;
            }
        }
        Ok(())
    }

    fn apply_examination(&mut self, examination: Examination) -> Result<(), Error> {
        let Examination { truncations, replay, until, is_incomplete, target, stage, .. } = examination;
        let find = |source: Source| {
            Some(self.segment_at(source.base)).filter(|at| self.segments[*at].key == source.key)
        };
        match (stage, target) {
            _ if truncations != self.truncations => Ok(()),
            (Stage::Blocked(source), _) => {
                find(source).inspect(|at| self.cast_doubt(*at, Doubt::Contents));
                Ok(())
            }
            (Stage::Done(damage), Some(target)) => {
                let Some(at) = find(target.source) else { return Ok(()) };
                let is_exact = !is_incomplete && damage.is_none();
                self.replace_segment(at, target.indexed, damage, is_incomplete)?;
                if is_exact {
                    let state = LogPrefix::new(target.source.end, Vec::new(), replay.finish(until).encode());
                    self.examined_state = Some(Box::new(state)).filter(|_| self.needs_repair());
                }
                Ok(())
            }
            (Stage::Done(_), None) if until != self.end || self.has_holes || self.doubt.is_some() => Ok(()),
            (Stage::Done(_), None) => self.complete_state(replay.finish(until)),
            _ => panic!("LOG-46: the examination of {} is unfinished", self.path.display()),
        }
    }

    /// Replaces the segment at index `at` with one that has new indexes. Its new key also ends a compaction that has read the old ones.
    fn replace_segment(
        &mut self,
        at: usize,
        mut indexed: Segment,
        damage: Option<SegmentDamage>,
        is_index_partial: bool,
    ) -> Result<(), Error> {
        let base = indexed.base;
        self.dir.check_descriptors()?;
        if damage.is_some() {
            self.list(Listing { base, state: Listed::Damaged })?;
        }
        self.begin_rebuild(at)?;
        let old = self.segments[at].files(&self.dir, &self.path);
        self.segments[at].close(old);
        self.dir.windows().forget(old.key);
        indexed.swapped = old.swapped;
        indexed.doubt = self.segments[at].doubt;
        indexed.damage = damage.map(Box::new);
        indexed.is_index_partial = is_index_partial;
        self.segments[at] = indexed;
        self.is_state_incomplete |= is_index_partial;
        self.note_holes();
        let files = self.segments[at].files(&self.dir, &self.path);
        self.segments[at].replace_indexes(files)?;
        // No flush would sync them.
        self.sync_indexes(at)?;
        self.dir.sync_dir(&self.path)?;
        self.end_rebuild(at)?;
        self.update_seals()?;
        if self.segments[at].damage.is_none() {
            self.unlist(|listing| listing.base == base && !listing.is_durable())?;
        }
        self.segments[at].doubt = None;
        self.note_holes();
        Ok(())
    }

    fn complete_state(&mut self, producers: Producers) -> Result<(), Error> {
        self.producers = producers;
        self.producers.on_high_watermark(self.high_watermark);
        self.is_state_incomplete = false;
        self.examined_state = None;
        self.write_snapshot_if_space()
    }
}
