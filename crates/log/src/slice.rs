//! A byte range of a segment file, as returned by a read.

use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use ottla_base::ids::Offset;
use ottla_records::batch::FRAME_SIZE;
use ottla_records::gaps;
use smallvec::SmallVec;

use crate::dir::Suspects;
use crate::epochs::EpochEntry;
use crate::error::Error;
use crate::fs::DiskFile;
use crate::index::{FileKind, SegmentFiles};
use crate::map::{Mapped, Windows};
use crate::verify::{Bounds, Previous, base_offset};
use crate::walk::{Batches, FileErrors};

/// The read size of a verification, which keeps the bytes in the CPU's cache between the copy and the CRC.
const VERIFY_CHUNK: usize = 128 << 10;
/// A thread's buffer for verifications is freed if a batch has made it larger.
const KEPT_BUFFER: usize = 2 << 20;

/// A byte range of a segment file that holds batches (Kafka: a `FileRecords` slice).
///
/// It keeps the file open and needs no lock, so it stays readable after the segment is rolled, renamed or
/// deleted. If the log is truncated meanwhile, reads of the removed bytes fail. Reads
/// block on disk I/O. A slice of batches from remote storage is in memory instead.
///
/// A slice of [`Log::begin_read`](crate::Log::begin_read) gives access to its file only after [`Slice::verify`].
#[derive(Debug, Clone)]
pub struct Slice {
    source: Source,
    position: u32,
    len: u32,
}

#[derive(Debug, Clone)]
enum Source {
    File(Arc<OpenFile>, Trust),
    Memory(Bytes),
}

/// The file of a slice, and what is needed to verify its batches without the log.
#[derive(Debug)]
struct OpenFile {
    file: Arc<dyn DiskFile>,
    kind: FileKind,
    partition: PathBuf,
    base: Offset,
    key: u64,
    windows: Arc<Windows>,
    truncations: u32,
    suspects: Arc<Suspects>,
    /// `None` for a whole file that a [check](crate::SegmentCheck) vouches for.
    expected: Option<Expected>,
}

/// What the log knows about the batches of a read.
#[derive(Debug)]
pub(crate) struct Expected {
    /// The requested offset.
    pub(crate) offset: Offset,
    /// The read's aborted transactions cover the batches that begin before this offset.
    pub(crate) aborted_end: Offset,
    /// The end of the segment: as an offset, and as a position unless a hole comes first.
    pub(crate) end: (Offset, u32),
    pub(crate) epochs: SmallVec<[EpochEntry; 2]>,
}

/// The progress of a slice's verification.
#[derive(Debug, Clone, Copy)]
struct Trust {
    is_verified: bool,
    has_gaps: bool,
    /// The position of a batch at or before the slice's first byte, and the batch before that one.
    anchor: (u32, Previous),
}

impl FileErrors for OpenFile {
    fn corrupt_log(&self, position: u32, reason: String) -> Error {
        // A truncation may have put other batches there.
        match self.windows.truncations.have_removed(self.truncations, self.key, u64::MAX) {
            true => self.truncated(),
            false => self.report(self.kind, Error::corrupt(&self.path(self.kind), position.into(), reason)),
        }
    }

    fn unreadable_log(&self, source: io::Error) -> Error {
        self.report(self.kind, Error::io("read", &self.path(self.kind), source))
    }
}

impl OpenFile {
    fn path(&self, kind: FileKind) -> PathBuf {
        self.partition.join(format!("{:020}.{}", self.base, kind.extension()))
    }

    fn report(&self, kind: FileKind, error: Error) -> Error {
        self.suspects.report(&self.partition, (self.base, self.key), kind, error)
    }

    fn truncated(&self) -> Error {
        Error::io("read", &self.path(self.kind), io::ErrorKind::UnexpectedEof.into())
    }

    /// Whether a truncation of the log has removed some of the bytes before `end`.
    #[inline]
    fn is_removed_before(&self, end: u64) -> bool {
        self.windows.truncations.have_removed(self.truncations, self.key, end)
    }

    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<()> {
        let is_short = !buf.is_empty()
            && (self.file.read_at(buf, position)? < buf.len()
                || self.is_removed_before(position + buf.len() as u64));
        if is_short { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(()) }
    }

    fn batches<'a>(&'a self, expected: &'a Expected, (position, previous): (u32, Previous)) -> Batches<'a> {
        let bounds = Bounds { base: self.base, end: expected.end.0, epochs: Some(&expected.epochs) };
        Batches::new(self, &*self.file, position..expected.end.1, bounds).after(previous)
    }

    /// Verifies the whole batches before position `end`, as far as offset `until`. Returns where they end, and whether an offset is missing before or
    /// between them. Damage after the first batch ends them, and is an error only for the next read.
    fn verify(
        &self,
        expected: &Expected,
        batches: &mut Batches<'_>,
        end: u32,
        until: Offset,
    ) -> Result<(u32, bool), Error> {
        let (start, mut next, mut has_gaps) = (batches.position(), expected.offset, false);
        let mut verified = start;
        while next < until {
            let entry = match batches.next_before(end) {
                Ok(Some((_, entry))) => entry,
                Ok(None) => break,
                Err(Error::Corrupt { .. }) if verified > start => break,
                Err(error) => return Err(error),
            };
            if base_offset(&entry) >= expected.aborted_end {
                let path = self.path(FileKind::OffsetIndex);
                let error = Error::corrupt(&path, 0, "an entry has the offset of an earlier batch");
                return Err(self.report(FileKind::OffsetIndex, error));
            }
            has_gaps |= gaps::follows_gap(&entry, next);
            next = entry.last_offset() + 1;
            verified += entry.bytes().len() as u32;
        }
        if self.is_removed_before(verified.into()) { Err(self.truncated()) } else { Ok((verified, has_gaps)) }
    }
}

/// Runs `read` with this thread's buffer, which it must return.
fn with_buffer<T>(read: impl FnOnce(Vec<u8>) -> (Vec<u8>, T)) -> T {
    thread_local! {
        static BUFFER: std::cell::Cell<Vec<u8>> = const { std::cell::Cell::new(Vec::new()) };
    }
    let (buffer, result) = read(BUFFER.take());
    if buffer.capacity() <= KEPT_BUFFER {
        BUFFER.set(buffer);
    }
    result
}

impl Slice {
    /// Returns an empty slice.
    pub fn empty() -> Slice {
        Slice::from_bytes(Bytes::new())
    }

    /// Wraps batches that are in memory, and count as verified.
    ///
    /// # Panics
    /// If there are more than 4 GiB of them.
    pub fn from_bytes(bytes: Bytes) -> Slice {
        let len = u32::try_from(bytes.len()).expect("LOG-41: a slice is no larger than a segment");
        Slice { source: Source::Memory(bytes), position: 0, len }
    }

    /// Returns the bytes without copying them, or `None` if they are in a file.
    pub fn in_memory(&self) -> Option<Bytes> {
        let Source::Memory(bytes) = &self.source else { return None };
        Some(bytes.slice(self.position as usize..self.position as usize + self.len()))
    }

    /// Returns the first `len` bytes of a file, which the caller has checked.
    pub(crate) fn of_file(files: SegmentFiles<'_>, kind: FileKind, len: u32) -> Result<Slice, Error> {
        let trust =
            Trust { is_verified: true, has_gaps: false, anchor: (0, Previous::ending_at(files.base)) };
        Ok(Slice::new(files, (kind, files.file(kind)?), 0..len, None, trust))
    }

    /// Returns `bytes` of a log file, which begin with the batch after `previous`. `is_fresh` means that they need no verification.
    pub(crate) fn of_batches(
        (files, file): (SegmentFiles<'_>, Arc<dyn DiskFile>),
        (bytes, previous): (Range<u32>, Previous),
        expected: Expected,
        is_fresh: bool,
    ) -> Slice {
        let trust = Trust { is_verified: is_fresh, has_gaps: false, anchor: (bytes.start, previous) };
        Slice::new(files, (FileKind::Log, file), bytes, Some(expected), trust)
    }

    fn new(
        files: SegmentFiles<'_>,
        (kind, file): (FileKind, Arc<dyn DiskFile>),
        bytes: Range<u32>,
        expected: Option<Expected>,
        trust: Trust,
    ) -> Slice {
        let windows = files.dir.windows().clone();
        let open = OpenFile {
            file,
            kind,
            partition: files.path.to_owned(),
            base: files.base,
            key: files.key,
            truncations: windows.truncations.count(),
            windows,
            suspects: files.dir.suspects().clone(),
            expected,
        };
        Slice {
            source: Source::File(Arc::new(open), trust),
            position: bytes.start,
            len: bytes.end - bytes.start,
        }
    }

    /// Returns the length in bytes.
    pub fn len(&self) -> usize {
        self.len as usize
    }

    /// Whether the slice is empty.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Position of its first byte in the file.
    pub fn position(&self) -> u64 {
        self.position.into()
    }

    /// Returns the base offset of the segment that the bytes are in, unless they are in memory.
    pub(crate) fn segment(&self) -> Option<Offset> {
        if let Source::File(open, _) = &self.source { Some(open.base) } else { None }
    }

    /// Returns a slice of at most the first `len` bytes.
    #[must_use]
    pub fn truncated(&self, len: usize) -> Slice {
        let len = u32::try_from(len).unwrap_or(u32::MAX).min(self.len);
        Slice { len, ..self.clone() }
    }

    /// Skips the first `bytes` bytes, or all of them if the slice is shorter.
    pub fn advance(&mut self, bytes: usize) {
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX).min(self.len);
        self.position += bytes;
        self.len -= bytes;
    }

    /// Whether [`Slice::verify`] has nothing left to do.
    pub fn is_verified(&self) -> bool {
        !matches!(self.source, Source::File(_, Trust { is_verified: false, .. }))
    }

    /// Makes [`Slice::verify`] read batches that would count as verified because they have just been appended.
    pub fn distrust(&mut self) {
        if let Source::File(open, trust) = &mut self.source {
            trust.is_verified = open.expected.is_none();
        }
    }

    /// Whether the verification has found that the log lacks offsets before or between these batches. `offset` is the one that was read.
    pub fn has_gaps(&self, offset: Offset) -> bool {
        match &self.source {
            Source::File(_, trust) => trust.has_gaps,
            Source::Memory(bytes) => gaps::first_gap(bytes, offset).is_some(),
        }
    }

    /// Reads and verifies the batches, and shortens the slice to the whole and valid ones at its start.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if the first batch is damaged. Any damage is also [reported](crate::LogDir::observe_suspects).
    pub fn verify(&mut self) -> Result<(), Error> {
        self.verify_until(Offset::MAX)
    }

    /// Like [`Slice::verify`], for a caller that needs no batch from offset `until` on. The slice may then end there.
    pub fn verify_until(&mut self, until: Offset) -> Result<(), Error> {
        let Source::File(open, trust @ Trust { is_verified: false, .. }) = &mut self.source else {
            return Ok(());
        };
        let expected = open.expected.as_ref().expect("LOG-45: only batches are unverified");
        let chunk = VERIFY_CHUNK.min(self.len as usize + FRAME_SIZE);
        let (end, has_gaps) = with_buffer(|buffer| {
            let mut batches = open.batches(expected, trust.anchor).reading(chunk, buffer);
            let verified = open.verify(expected, &mut batches, self.position + self.len, until);
            (batches.into_buffer(), verified)
        })?;
        *trust = Trust { is_verified: true, has_gaps, ..*trust };
        self.len = end.saturating_sub(self.position);
        Ok(())
    }

    /// Verifies the batches that have the first `len` bytes once more, because they may have left the page cache since.
    /// Returns how many of the slice's bytes they cover, which is more than `len` if that ends inside a batch.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if one of them is damaged.
    pub fn verify_again(&mut self, len: usize) -> Result<usize, Error> {
        let (start, end) = (self.position, self.position + len.min(self.len()) as u32);
        let all = self.len();
        let Source::File(open, trust) = &mut self.source else { return Ok(all) };
        let Some(expected) = &open.expected else { return Ok(all) };
        with_buffer(|buffer| {
            let mut batches = open.batches(expected, trust.anchor).reading(VERIFY_CHUNK.min(len), buffer);
            let mut verified = Ok(());
            while batches.position() < end && verified.is_ok() {
                if batches.position() <= start {
                    trust.anchor = (batches.position(), batches.previous());
                }
                verified = batches.next().and_then(|batch| batch.map(drop).ok_or_else(|| open.truncated()));
            }
            let covered = all.min(batches.position().saturating_sub(start) as usize);
            (batches.into_buffer(), verified.map(|()| covered))
        })
    }

    /// Reads the first and the last of the first `len` bytes, which shows whether the rest is likely to be in the page cache.
    pub fn probe(&self, len: usize) -> io::Result<()> {
        let Source::File(open, _) = &self.source else { return Ok(()) };
        let Some(last) = len.min(self.len()).checked_sub(1) else { return Ok(()) };
        [0, last].into_iter().try_for_each(|at| open.read_at(&mut [0], self.position() + at as u64))
    }

    /// Copies bytes into `buf`, beginning `skip` bytes into the slice. Fails with `UnexpectedEof` if the log has
    /// been truncated below the end of the slice, and with `InvalidInput` if the slice is too short or not verified.
    pub fn read_at(&self, skip: usize, buf: &mut [u8]) -> io::Result<()> {
        if skip.checked_add(buf.len()).is_none_or(|end| end > self.len()) || !self.is_verified() {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        match &self.source {
            Source::Memory(bytes) => {
                buf.copy_from_slice(&bytes[self.position as usize + skip..][..buf.len()])
            }
            Source::File(open, _) => open.read_at(buf, self.position() + skip as u64)?,
        }
        Ok(())
    }

    /// Reads the slice into memory, and verifies that copy. The result has the whole and valid batches at its start.
    ///
    /// # Errors
    /// As [`Slice::verify`].
    pub fn to_vec(&self) -> Result<Vec<u8>, Error> {
        let mut bytes = Vec::new();
        let len = self.read_into(&mut bytes)?;
        bytes.truncate(len);
        Ok(bytes)
    }

    /// Like [`Slice::to_vec`], for a buffer that is reused. Returns the length of the result at its start.
    pub(crate) fn read_into(&self, buffer: &mut Vec<u8>) -> Result<usize, Error> {
        let (open, anchor) = match &self.source {
            Source::File(open, trust) => (open, trust.anchor),
            Source::Memory(bytes) => {
                bytes[self.position as usize..][..self.len()].clone_into(buffer);
                return Ok(self.len());
            }
        };
        let Some(expected) = &open.expected else {
            buffer.resize(self.len(), 0);
            open.read_at(buffer, self.position()).map_err(|source| open.unreadable_log(source))?;
            return Ok(self.len());
        };
        let (skipped, end) = ((self.position - anchor.0) as usize, self.position + self.len);
        // With one read for all of it, the buffer keeps its first byte.
        let chunk = skipped + self.len() + FRAME_SIZE;
        let mut batches = open.batches(expected, anchor).reading(chunk, std::mem::take(buffer));
        let verified = open.verify(expected, &mut batches, end, Offset::MAX);
        *buffer = batches.into_buffer();
        let len = verified?.0.saturating_sub(self.position) as usize;
        if skipped > 0 && len > 0 {
            buffer.copy_within(skipped..skipped + len, 0);
        }
        Ok(len)
    }

    /// Memory-maps the slice for [`write_gathered`](crate::map::write_gathered). Returns `None` if it has no [`Slice::file`].
    pub fn map(&self) -> io::Result<Option<Mapped>> {
        let (Source::File(open, _), Some(file)) = (&self.source, self.file()) else { return Ok(None) };
        open.windows.map(open.key + open.kind as u64, file, self.position(), self.len()).map(Some)
    }

    /// Returns the underlying file, for `sendfile` from [`Slice::position`]. Returns `None` for a slice that is empty, in memory
    /// or not verified, and on a simulated disk. [Probe](Slice::probe) it first, because the file has other batches in this place
    /// after a truncation.
    pub fn file(&self) -> Option<&std::fs::File> {
        match &self.source {
            Source::File(open, trust) if trust.is_verified => open.file.as_std(),
            _ => None,
        }
    }
}
