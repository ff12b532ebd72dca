//! Checks a segment's batches and indexes without the log's lock.

use std::ops::Range;
use std::path::{Path, PathBuf};

use ottla_records::ids::{LeaderEpoch, NO_TIMESTAMP, Offset, TimestampMs};

use super::Log;
use super::scan::{Scan, ValidBatch};
use crate::dir::LogDir;
use crate::error::Error;
use crate::fs::OpenMode;
use crate::index::{AbortedIndex, Entry, FileKind, OffsetEntry, SegmentFiles, TimeEntry};

/// The result of a [`SegmentCheck`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CheckedSegment {
    /// The segment's base offset.
    pub base: Offset,
    /// The base offset of the next segment, or the log end offset.
    pub end: Offset,
    /// Whether it is the last segment.
    pub is_active: bool,
    /// The number of bytes that were read.
    pub bytes: u64,
    /// The sum of a checksum of each batch in the range of [`SegmentCheck::with_digest`].
    pub digest: u64,
    /// The first problem. A deletion or truncation during the check also causes one; see [`Log::is_still_checked`].
    pub problem: Option<String>,
    /// Whether the problem is a [hole](Log::holes) that was known before.
    pub was_damaged: bool,
    key: u64,
    truncations: u32,
}

/// The check of one segment, or of a part of it. It changes nothing.
#[derive(Debug)]
pub struct SegmentCheck {
    dir: LogDir,
    path: PathBuf,
    swapped: u8,
    bytes: Range<u32>,
    size: u32,
    latest_epoch: Option<LeaderEpoch>,
    digested: Range<Offset>,
    /// What the indexes should be like, or `None` if they are not checked.
    indexes: Option<ExpectedIndexes>,
    running: Option<(Scan, Option<IndexCheck>)>,
    result: CheckedSegment,
}

#[derive(Debug, Clone, Copy)]
struct ExpectedIndexes {
    /// The entries in the files of the offset and the time index.
    entries: [u32; 2],
    /// Whether the time index must end with the largest timestamp.
    is_complete: bool,
    /// The checksum of the transaction index, if it cannot change.
    aborted_checksum: Option<u32>,
}

impl Log {
    /// Prepares the check of the segment that has `offset`, or of the first one. With `max_bytes`, it covers only the batches that
    /// a read of that size returns, if they can be found.
    pub fn begin_check(&self, offset: Offset, max_bytes: Option<u32>) -> SegmentCheck {
        let at = self.segment_at(offset);
        let (segment, next) = (&self.segments[at], self.segments.get(at + 1));
        let files = segment.files(&self.dir, &self.path);
        let part = max_bytes.and_then(|max_bytes| {
            let first = segment.locate(files, offset).ok()??.position;
            Some(first..segment.size.min(first.saturating_add(max_bytes)))
        });
        let is_settled = next.is_some() && !segment.has_unwritten_entries();
        let indexes = ExpectedIndexes {
            entries: [segment.offsets.written(), segment.times.written()],
            is_complete: is_settled,
            aborted_checksum: is_settled.then(|| segment.aborted.checksum()),
        };
        let known = segment.holes().first();
        let known = known.map(|hole| format!("{}: {hole}", files.path_of(FileKind::Log).display()));
        SegmentCheck {
            dir: self.dir.clone(),
            path: self.path.clone(),
            swapped: segment.swapped,
            indexes: part.is_none().then_some(indexes),
            bytes: part.unwrap_or(0..segment.size),
            size: segment.size,
            latest_epoch: self.latest_epoch(),
            digested: 0..0,
            running: None,
            result: CheckedSegment {
                base: segment.base,
                end: next.map_or(self.end, |next| next.base),
                is_active: next.is_none(),
                was_damaged: known.is_some(),
                problem: known,
                key: segment.key,
                truncations: self.truncations,
                ..CheckedSegment::default()
            },
        }
    }

    /// Returns whether the log still has the segment as it was checked. Otherwise the result means nothing.
    pub fn is_still_checked(&self, checked: &CheckedSegment) -> bool {
        self.truncations == checked.truncations
            && self.segments[self.segment_at(checked.base)].key == checked.key
    }
}

impl SegmentCheck {
    /// Also computes a digest of the batches that start in `offsets`, which is the same on every replica that has them.
    #[must_use]
    pub fn with_digest(self, offsets: Range<Offset>) -> SegmentCheck {
        SegmentCheck { digested: offsets, ..self }
    }

    /// Checks only that the files exist with their lengths.
    #[must_use]
    pub fn of_lengths(self) -> SegmentCheck {
        SegmentCheck { bytes: 0..0, indexes: None, ..self }
    }

    /// Returns what has been found so far.
    pub fn result(&self) -> &CheckedSegment {
        &self.result
    }

    /// Reads about 1 MiB, without adding it to the page cache. Returns whether more steps are needed.
    ///
    /// # Errors
    /// A file could not be opened or read, for another reason than its absence or a bad sector.
    pub fn step(&mut self) -> Result<bool, Error> {
        if self.result.problem.is_some() {
            return Ok(false);
        }
        match self.read_on() {
            Err(error) if matches!(error, Error::Corrupt { .. }) || error.is_not_found() => {
                self.result.problem = Some(error.to_string());
                Ok(false)
            }
            stepped => stepped,
        }
    }

    fn files(&self) -> SegmentFiles<'_> {
        let key = self.dir.handles().new_keys(4);
        SegmentFiles {
            dir: &self.dir,
            path: &self.path,
            base: self.result.base,
            key,
            suffix: "",
            swapped: self.swapped,
        }
    }

    fn read_on(&mut self) -> Result<bool, Error> {
        let log = self.files().path_of(FileKind::Log);
        if self.running.is_none() {
            self.check_length(&log)?;
            if self.bytes.is_empty() && self.indexes.is_none() {
                return Ok(false);
            }
            self.running = Some(self.open(&log)?);
        }
        let Some((scan, indexes)) = &mut self.running else { return Ok(false) };
        let before = scan.position();
        let has_more = scan.step(|batch| {
            if self.digested.contains(&batch.base_offset) {
                self.result.digest = self.result.digest.wrapping_add(batch.fingerprint.into());
            }
            indexes.iter_mut().for_each(|indexes| indexes.compare(batch));
        })?;
        self.result.bytes += u64::from(scan.position() - before);
        if let Some((position, reason)) = scan.first_damage() {
            return Err(Error::corrupt(&log, position.into(), reason));
        }
        if has_more && scan.position() < self.bytes.end {
            return Ok(true);
        }
        match indexes.as_ref().and_then(IndexCheck::mismatch) {
            Some(kind) => {
                Err(Error::corrupt(&self.files().path_of(kind), 0, "it does not match the log file"))
            }
            None => Ok(false),
        }
    }

    fn check_length(&self, log: &Path) -> Result<(), Error> {
        match self.files().len(FileKind::Log)? {
            None => Err(Error::corrupt(log, 0, "the file is missing")),
            Some(len) if len < self.size.into() || (!self.result.is_active && len > self.size.into()) => {
                Err(Error::corrupt(log, len, format!("the file has {len} bytes instead of {}", self.size)))
            }
            Some(_) => Ok(()),
        }
    }

    fn open(&self, log: &Path) -> Result<(Scan, Option<IndexCheck>), Error> {
        let indexes = self.indexes.map(|expected| IndexCheck::load(self.files(), expected)).transpose()?;
        // The cache of open files would hide a file that was removed or replaced.
        let file = self.dir.open_file(log, OpenMode::Read)?;
        let offsets = self.result.base..self.result.end;
        let scan = Scan::new(file, log.to_owned(), self.bytes.start..self.size, offsets, self.latest_epoch);
        Ok((scan.sparing_cache(), indexes))
    }
}

/// Compares the entries of the offset and time indexes with the batches.
#[derive(Debug)]
struct IndexCheck {
    base: Offset,
    /// The entries that no batch has matched yet, in reverse order.
    offsets: Vec<OffsetEntry>,
    times: Vec<TimeEntry>,
    /// The timestamp that must turn out to be the largest.
    last_indexed: Option<TimestampMs>,
    max_timestamp: TimestampMs,
}

impl IndexCheck {
    fn load(files: SegmentFiles<'_>, expected: ExpectedIndexes) -> Result<IndexCheck, Error> {
        if let Some(checksum) = expected.aborted_checksum {
            let loaded = AbortedIndex::load(files);
            files.close(FileKind::TxnIndex);
            if loaded?.is_none_or(|index| index.checksum() != checksum) {
                return Err(Error::corrupt(
                    &files.path_of(FileKind::TxnIndex),
                    0,
                    "it is missing or has changed",
                ));
            }
        }
        let times: Vec<TimeEntry> = read_reversed(files, expected.entries[1])?;
        Ok(IndexCheck {
            base: files.base,
            offsets: read_reversed(files, expected.entries[0])?,
            last_indexed: expected
                .is_complete
                .then(|| times.first().map_or(NO_TIMESTAMP, |last| last.timestamp)),
            times,
            max_timestamp: NO_TIMESTAMP,
        })
    }

    /// Takes the entries that match this batch. A wrong entry stays, and keeps the later ones from being taken.
    fn compare(&mut self, batch: &ValidBatch) {
        let base = self.base;
        // Apache Kafka's entry may name a later batch of the same append.
        self.offsets
            .pop_if(|it| it.position == batch.position && base + i64::from(it.offset) >= batch.previous_end);
        self.max_timestamp = self.max_timestamp.max(batch.max_timestamp);
        self.times.pop_if(|it| {
            it.timestamp == self.max_timestamp && base + i64::from(it.offset) < batch.end_offset
        });
    }

    fn mismatch(&self) -> Option<FileKind> {
        let has_other_maximum = self.last_indexed.is_some_and(|last| last != self.max_timestamp);
        match self.offsets.is_empty() {
            false => Some(FileKind::OffsetIndex),
            true => (!self.times.is_empty() || has_other_maximum).then_some(FileKind::TimeIndex),
        }
    }
}

/// Reads the first `count` entries of an index, last one first.
fn read_reversed<E: Entry>(files: SegmentFiles<'_>, count: u32) -> Result<Vec<E>, Error> {
    let path = files.path_of(E::KIND);
    let mut bytes = vec![0; count as usize * E::SIZE];
    let read = files.dir.open_file(&path, OpenMode::Read)?.read_at(&mut bytes, 0);
    match read.map_err(|source| Error::io("read", &path, source))? {
        len if len < bytes.len() => Err(Error::corrupt(&path, len as u64, "the file ends early")),
        _ => Ok(bytes.chunks_exact(E::SIZE).rev().map(E::decode).collect()),
    }
}
