//! Checks a segment's batches and indexes without the log's lock.

use std::ops::Range;
use std::path::{Path, PathBuf};

use ottla_base::ids::{NO_TIMESTAMP, Offset, TimestampMs};
use ottla_records::crc::crc32c;
use ottla_records::gaps;

use super::Log;
use super::scan::{Medium, Scan, ValidBatch, is_bad_sector};
use crate::dir::{Finding, LogDir, Suspect};
use crate::epochs::EpochEntry;
use crate::error::Error;
use crate::fs::OpenMode;
use crate::holes::Doubt;
use crate::index::{Entry, FileKind, OffsetEntry, SegmentFiles, TimeEntry, checksum_of};
use crate::verify::{Bounds, base_offset};

/// The length of a batch header up to and including its CRC.
const IDENTIFYING_BYTES: usize = 21;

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
    /// The gaps in the offsets. A batch that the cleaner has rewritten counts as two, because no damage explains it.
    pub gaps: u64,
    /// The offset after the last of them.
    pub gaps_end: Offset,
    /// The first problem. A deletion or truncation during the check also causes one; see [`Log::is_still_checked`].
    pub problem: Option<String>,
    /// Whether the segment was known to be damaged before.
    pub was_damaged: bool,
    /// The file that has the problem.
    kind: Option<FileKind>,
    key: u64,
    truncations: u32,
}

impl CheckedSegment {
    fn add_gaps(&mut self, count: u64, end: Offset) {
        self.gaps += count;
        self.gaps_end = end;
    }
}

/// The check of one segment. It changes nothing.
#[derive(Debug)]
pub struct SegmentCheck {
    dir: LogDir,
    path: PathBuf,
    swapped: u8,
    size: u32,
    epochs: Vec<EpochEntry>,
    medium: Medium,
    digested: Range<Offset>,
    /// What the indexes should be like, or `None` if only the length of the log file is checked.
    indexes: Option<ExpectedIndexes>,
    running: Option<(Scan, IndexCheck)>,
    /// The offset after the last batch that was read.
    next: Offset,
    result: CheckedSegment,
}

#[derive(Debug, Clone, Copy)]
struct ExpectedIndexes {
    /// The entries in the files of the offset and the time index.
    entries: [u32; 2],
    /// Whether nothing will be added, so that the time index must end with the largest timestamp.
    is_complete: bool,
    /// The length and the checksum of the transaction index.
    aborted: (u64, u32),
}

impl Log {
    /// Prepares the check of the segment that has `offset`, or of the first one.
    pub fn begin_check(&self, offset: Offset) -> SegmentCheck {
        let at = self.segment_at(offset);
        let (segment, end) = (&self.segments[at], self.end_of_segment(at));
        let is_active = at + 1 == self.segments.len();
        let indexes = ExpectedIndexes {
            entries: [segment.offsets.written(), segment.times.written()],
            is_complete: !is_active && !segment.has_unwritten_entries(),
            aborted: segment.aborted.written(),
        };
        let known = match segment.doubt {
            Some(_) => Some("it awaits its examination".to_owned()),
            None => segment.holes().first().map(ToString::to_string),
        };
        let file = || segment.files(&self.dir, &self.path).path_of(FileKind::Log);
        SegmentCheck {
            dir: self.dir.clone(),
            path: self.path.clone(),
            swapped: segment.swapped,
            size: segment.size,
            epochs: self.epochs.covering(segment.base..end).to_vec(),
            medium: Medium::Disk,
            digested: 0..0,
            indexes: Some(indexes),
            running: None,
            next: segment.base,
            result: CheckedSegment {
                base: segment.base,
                end,
                is_active,
                was_damaged: known.is_some(),
                problem: known.map(|known| format!("{}: {known}", file().display())),
                key: segment.key,
                truncations: self.truncations,
                ..CheckedSegment::default()
            },
        }
    }

    /// Prepares the check of a suspect, unless its files have been deleted or replaced. If a reader has found its batches
    /// invalid, the check has that problem without any step.
    pub fn begin_check_of(&self, suspect: &Suspect) -> Option<SegmentCheck> {
        let mut check =
            Some(self.begin_check(suspect.base)).filter(|check| check.result.key == suspect.key)?;
        match &suspect.finding {
            // The cleaner reads without the log's lock, so a truncation may have changed the file that it reports.
            Finding::Invalid(FileKind::TxnIndex, _) => check = check.through_cache(),
            Finding::Invalid(FileKind::Log, _)
                if self.segments[self.segment_at(suspect.base)].was_truncated =>
            {
                check = check.through_cache();
            }
            Finding::Invalid(kind, problem) if !check.result.was_damaged => {
                check.result.kind = Some(*kind);
                check.result.problem = Some(problem.clone());
            }
            Finding::None => check = check.of_lengths(),
            _ => {}
        }
        Some(check)
    }

    /// Reports the segment that has `offset` to the directory's [observer](LogDir::observe_suspects), for a caller that has given up
    /// reading it. The observer thus learns of that only after any damage that the reads have reported.
    pub fn suspect(&self, offset: Offset) {
        let segment = &self.segments[self.segment_at(offset)];
        self.dir.suspects().add(&self.path, (segment.base, segment.key), Finding::None);
    }

    /// Has the segment [examined](Log::next_examination) if its check has found a new problem. Returns whether it has.
    pub fn take_problem(&mut self, checked: &CheckedSegment) -> bool {
        let at = self.segment_at(checked.base);
        let doubt = match checked
            .kind
            .filter(|_| self.is_still_checked(checked) && self.segments[at].doubt.is_none())
        {
            None => return false,
            Some(FileKind::OffsetIndex | FileKind::TimeIndex) => Doubt::Lookups,
            Some(FileKind::Log | FileKind::TxnIndex) => Doubt::Contents,
        };
        self.cast_doubt(at, doubt);
        true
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

    /// Checks only that the log file exists with its length.
    #[must_use]
    pub fn of_lengths(self) -> SegmentCheck {
        SegmentCheck { indexes: None, ..self }
    }

    /// Checks the bytes that a reader gets, which may come from the page cache, and not those on the disk.
    #[must_use]
    pub fn through_cache(self) -> SegmentCheck {
        SegmentCheck { medium: Medium::Cache, ..self }
    }

    /// Returns what has been found so far.
    pub fn result(&self) -> &CheckedSegment {
        &self.result
    }

    /// Reads about 1 MiB from the disk, and leaves the page cache as it is. Returns whether more steps are needed.
    ///
    /// # Errors
    /// A file could not be opened or read, for another reason than its absence or a bad sector.
    pub fn step(&mut self) -> Result<bool, Error> {
        if self.result.problem.is_some() {
            return Ok(false);
        }
        let error = match self.read_on() {
            Err(error) if matches!(error, Error::Corrupt { .. }) || error.is_not_found() => error,
            stepped => return stepped,
        };
        if let Error::Corrupt { path, .. } | Error::Io { path, .. } = &error {
            self.result.kind = FileKind::ALL.into_iter().find(|kind| self.path_of(*kind) == *path);
        }
        self.result.problem = Some(error.to_string());
        Ok(false)
    }

    fn files(&self) -> SegmentFiles<'_> {
        let CheckedSegment { base, key, .. } = self.result;
        SegmentFiles { dir: &self.dir, path: &self.path, base, key, suffix: "", swapped: self.swapped }
    }

    fn path_of(&self, kind: FileKind) -> PathBuf {
        self.files().path_of(kind)
    }

    fn read_on(&mut self) -> Result<bool, Error> {
        let log = self.path_of(FileKind::Log);
        if self.running.is_none() {
            self.check_length(&log)?;
            self.running = self.indexes.map(|expected| self.open(&log, expected)).transpose()?;
        }
        let Some((scan, indexes)) = &mut self.running else { return Ok(false) };
        let before = scan.position();
        let has_more = scan.step(|batch| {
            if self.digested.contains(&base_offset(&batch.entry)) {
                let fingerprint = crc32c(&batch.entry.bytes()[..IDENTIFYING_BYTES]);
                self.result.digest = self.result.digest.wrapping_add(fingerprint.into());
            }
            if gaps::follows_gap(&batch.entry, batch.previous_end) {
                self.result.add_gaps(1, base_offset(&batch.entry));
            }
            self.next = batch.entry.last_offset() + 1;
            if gaps::is_cleaned(&batch.entry) {
                self.result.add_gaps(2, self.next);
            }
            indexes.compare(&batch);
        })?;
        self.result.bytes += u64::from(scan.position() - before);
        if let Some((position, reason)) = scan.first_damage() {
            return Err(Error::corrupt(&log, position.into(), reason));
        }
        if !has_more && self.next < self.result.end {
            self.result.add_gaps(1, self.result.end);
        }
        match indexes.mismatch().filter(|_| !has_more) {
            Some(kind) => Err(Error::corrupt(&self.path_of(kind), 0, "it does not match the log file")),
            None => Ok(has_more),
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

    fn open(&self, log: &Path, expected: ExpectedIndexes) -> Result<(Scan, IndexCheck), Error> {
        let (len, checksum) = expected.aborted;
        let is_longer =
            expected.is_complete && self.files().len(FileKind::TxnIndex)?.is_some_and(|it| it > len);
        if is_longer
            || (len > 0 && checksum_of(&self.read_index(FileKind::TxnIndex, len as usize)?) != checksum)
        {
            return Err(Error::corrupt(&self.path_of(FileKind::TxnIndex), 0, "its entries have changed"));
        }
        let times: Vec<TimeEntry> = self.read_reversed(expected.entries[1])?;
        let indexes = IndexCheck {
            base: self.result.base,
            offsets: self.read_reversed(expected.entries[0])?,
            last_indexed: expected
                .is_complete
                .then(|| times.first().map_or(NO_TIMESTAMP, |last| last.timestamp)),
            times,
            max_timestamp: NO_TIMESTAMP,
        };
        // The cache of open files would hide a file that was removed or replaced.
        let file = self.dir.open_file(log, OpenMode::Read)?;
        let bounds = Bounds { base: self.result.base, end: self.result.end, epochs: Some(&self.epochs) };
        Ok((Scan::new(file, log.to_owned(), self.size, bounds, self.medium), indexes))
    }

    /// Reads the first `count` entries of an index, last one first.
    fn read_reversed<E: Entry>(&self, count: u32) -> Result<Vec<E>, Error> {
        let bytes = self.read_index(E::KIND, count as usize * E::SIZE)?;
        Ok(bytes.chunks_exact(E::SIZE).rev().map(E::decode).collect())
    }

    fn read_index(&self, kind: FileKind, len: usize) -> Result<Vec<u8>, Error> {
        let (path, mut bytes) = (self.path_of(kind), vec![0; len]);
        match self.medium.read(&*self.dir.open_file(&path, OpenMode::Read)?, &mut bytes, 0) {
            Ok(read) if read == len => Ok(bytes),
            Ok(read) => Err(Error::corrupt(&path, read as u64, "the file ends early")),
            Err(error) if is_bad_sector(&error) => Err(Error::corrupt(&path, 0, error.to_string())),
            Err(error) => Err(Error::io("read", &path, error)),
        }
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
    /// Takes the entries that match this batch. A wrong entry stays, and keeps the later ones from being taken.
    fn compare(&mut self, batch: &ValidBatch<'_>) {
        let base = self.base;
        // Apache Kafka's entry may name a later batch of the same append.
        self.offsets
            .pop_if(|it| it.position == batch.position && base + i64::from(it.offset) >= batch.previous_end);
        self.max_timestamp = self.max_timestamp.max(batch.entry.max_timestamp());
        self.times.pop_if(|it| {
            it.timestamp == self.max_timestamp && base + i64::from(it.offset) <= batch.entry.last_offset()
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
