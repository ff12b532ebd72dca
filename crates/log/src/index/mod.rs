//! Code shared by the offset, time and transaction indexes.
//!
//! An index is a sorted file of fixed-size entries, searched by binary search. Kafka preallocates and
//! memory-maps it. Here new entries are buffered and the file is read a page at a time, so an unused index
//! costs no memory. Index files are never preallocated.

mod aborted;
mod offset;
mod time;

use std::io::IoSlice;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_base::ids::Offset;

use crate::dir::LogDir;
use crate::error::Error;
use crate::fs::{DiskFile, OpenMode};

pub use aborted::AbortedTxn;
pub(crate) use aborted::{AbortedIndex, checksum_of};
pub(crate) use offset::OffsetEntry;
pub(crate) use time::TimeEntry;

/// The number of entries buffered before a write.
const BUFFERED: usize = 64;
/// The read size during a search.
const PAGE: usize = 4096;

/// The files of a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum FileKind {
    Log,
    OffsetIndex,
    TimeIndex,
    TxnIndex,
}

impl FileKind {
    pub(crate) const ALL: [FileKind; 4] =
        [FileKind::Log, FileKind::OffsetIndex, FileKind::TimeIndex, FileKind::TxnIndex];

    pub(crate) fn bit(self) -> u8 {
        1 << self as u8
    }

    pub(crate) fn extension(self) -> &'static str {
        match self {
            FileKind::Log => "log",
            FileKind::OffsetIndex => "index",
            FileKind::TimeIndex => "timeindex",
            FileKind::TxnIndex => "txnindex",
        }
    }
}

/// The paths of a segment's files, and their keys in the cache of open files.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SegmentFiles<'a> {
    pub(crate) dir: &'a LogDir,
    /// The partition's directory.
    pub(crate) path: &'a Path,
    /// Base offset of the segment.
    pub(crate) base: Offset,
    /// First of four keys.
    pub(crate) key: u64,
    /// The file name suffix: empty, or `.cleaned` or `.swap` during compaction.
    pub(crate) suffix: &'static str,
    /// One bit per [`FileKind`] for the files of a live segment that are still named `.swap`.
    pub(crate) swapped: u8,
}

/// The extension of the marker file of [`SegmentFiles::truncate_log`]. Apache Kafka and earlier releases delete it.
pub(crate) const TRUNCATION_MARKER: &str = "truncating.deleted";

impl SegmentFiles<'_> {
    pub(crate) fn path_of(&self, kind: FileKind) -> PathBuf {
        let suffix = if self.swapped & kind.bit() == 0 { self.suffix } else { ".swap" };
        self.path.join(format!("{:020}.{}{suffix}", self.base, kind.extension()))
    }

    /// Returns the open file, which must exist.
    pub(crate) fn file(&self, kind: FileKind) -> Result<Arc<dyn DiskFile>, Error> {
        let opened = self
            .dir
            .handles()
            .get(self.key + kind as u64, || self.dir.disk().open(&self.path_of(kind), OpenMode::Write));
        opened.map_err(|source| match Error::io("open", &self.path_of(kind), source) {
            error if error.is_not_found() => self.report(kind, error),
            error => error,
        })
    }

    fn report(&self, kind: FileKind, error: Error) -> Error {
        self.dir.suspects().report(self.path, (self.base, self.key), kind, error)
    }

    /// Returns a reference to the file if it is open. It does not keep the file open.
    pub(crate) fn cached(&self, kind: FileKind) -> Option<std::sync::Weak<dyn DiskFile>> {
        self.dir.handles().peek(self.key + kind as u64)
    }

    /// Creates or truncates the file.
    pub(crate) fn create(&self, kind: FileKind) -> Result<Arc<dyn DiskFile>, Error> {
        self.close(kind);
        let made = self
            .dir
            .handles()
            .get(self.key + kind as u64, || self.dir.disk().open(&self.path_of(kind), OpenMode::Replace));
        match made {
            Ok(file) => Ok(file),
            Err(error) => self.dir.changed("create", &self.path_of(kind), Err(error)),
        }
    }

    pub(crate) fn close(&self, kind: FileKind) {
        self.dir.handles().close(self.key + kind as u64);
    }

    /// Returns the file's length, or `None` if it does not exist.
    pub(crate) fn len(&self, kind: FileKind) -> Result<Option<u64>, Error> {
        let path = self.path_of(kind);
        let stat = self.dir.disk().stat(&path).map_err(|source| Error::io("stat", &path, source))?;
        Ok(stat.map(|stat| stat.len))
    }

    pub(crate) fn read(&self, kind: FileKind, buf: &mut [u8], position: u64) -> Result<usize, Error> {
        let read = self.file(kind)?.read_at(buf, position);
        read.map_err(|source| self.read_error(kind, source))
    }

    /// Converts the failure of a read, which may be a bad sector.
    #[cold]
    pub(crate) fn read_error(&self, kind: FileKind, source: std::io::Error) -> Error {
        self.report(kind, Error::io("read", &self.path_of(kind), source))
    }

    pub(crate) fn write(&self, kind: FileKind, bytes: &[u8], position: u64) -> Result<(), Error> {
        let written = self.file(kind)?.write_at(&mut [IoSlice::new(bytes)], position);
        written.or_else(|error| self.dir.changed("write", &self.path_of(kind), Err(error)))
    }

    pub(crate) fn truncate(&self, kind: FileKind, len: u64) -> Result<(), Error> {
        let cut = self.file(kind)?.truncate(len);
        cut.or_else(|error| self.dir.changed("truncate", &self.path_of(kind), Err(error)))
    }

    /// Removes what a write that failed on a full disk has left after `len` bytes, and returns the error to report. If those bytes
    /// stay, the directory goes offline: a shorter write would not cover them.
    #[cold]
    pub(crate) fn undo_write(&self, kind: FileKind, len: u64, error: Error) -> Error {
        if matches!(error, Error::DiskFull { .. })
            && let Err(failed) = self.truncate(kind, len)
            && !self.len(kind).is_ok_and(|now| now == Some(len))
        {
            self.dir.mark_offline(|| failed.to_string());
            return failed;
        }
        error
    }

    /// Durably truncates the log file. A power loss could otherwise restore the removed batches beside those that replace
    /// them, and if their offsets line up, recovery cannot tell them apart.
    ///
    /// An empty marker file exists meanwhile, so that the next process makes up for the fsync if this one is killed.
    pub(crate) fn truncate_log(&self, len: u64) -> Result<(), Error> {
        let marker = self.path.join(format!("{:020}.{TRUNCATION_MARKER}", self.base));
        let file = self.file(FileKind::Log)?;
        match self.dir.failing_when_full().open_file(&marker, OpenMode::Replace) {
            // The truncation frees space, so it must not wait for any.
            Ok(_) | Err(Error::DiskFull { .. }) => {}
            Err(error) => return Err(error),
        }
        let path = self.path_of(FileKind::Log);
        self.dir.changed("truncate", &path, file.truncate(len))?;
        self.dir.changed("sync", &path, file.sync())?;
        self.dir.remove_file(&marker).or_else(|error| if error.is_transient() { Ok(()) } else { Err(error) })
    }

    /// Reports the segment as a suspect, and returns the error.
    pub(crate) fn corrupt(&self, kind: FileKind, position: u64, reason: impl Into<String>) -> Error {
        self.report(kind, Error::corrupt(&self.path_of(kind), position, reason))
    }
}

/// An entry of an index.
pub(crate) trait Entry: Copy {
    const KIND: FileKind;
    const SIZE: usize;
    fn encode(self, out: &mut Vec<u8>);
    /// `bytes` are exactly [`Entry::SIZE`].
    fn decode(bytes: &[u8]) -> Self;
}

/// An offset or time index: entries in the file, and some that are still to be written.
#[derive(Debug)]
pub(crate) struct Index<E> {
    /// Entries in the file.
    written: u32,
    /// Buffered entries that follow those in the file.
    pending: Vec<E>,
}

impl<E> Default for Index<E> {
    fn default() -> Self {
        Index { written: 0, pending: Vec::new() }
    }
}

impl<E: Entry> Index<E> {
    /// Loads the index. Returns `None` if the file is missing or has an invalid length.
    pub(crate) fn load(files: SegmentFiles<'_>) -> Result<Option<Index<E>>, Error> {
        Ok(match files.len(E::KIND)? {
            Some(len) if len % E::SIZE as u64 == 0 && len <= i32::MAX as u64 => {
                Some(Index { written: (len / E::SIZE as u64) as u32, pending: Vec::new() })
            }
            _ => None,
        })
    }

    /// Creates an index whose file is known to hold `entries` entries.
    pub(crate) fn in_file(entries: u32) -> Index<E> {
        Index { written: entries, pending: Vec::new() }
    }

    pub(crate) fn len(&self) -> u32 {
        self.written + self.pending.len() as u32
    }

    /// Returns the number of entries in the file.
    pub(crate) fn written(&self) -> u32 {
        self.written
    }

    pub(crate) fn has_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Adds an entry in memory.
    pub(crate) fn push(&mut self, entry: E) {
        self.pending.push(entry);
    }

    /// Writes the buffered entries if there are enough of them.
    #[inline]
    pub(crate) fn write_if_due(&mut self, files: SegmentFiles<'_>) -> Result<(), Error> {
        if self.pending.len() < BUFFERED {
            return Ok(());
        }
        match self.write(files) {
            // Keep the entries for the next attempt, so that a full disk or a lost file never leaves the index
            // inconsistent with the log.
            Err(error) if error.is_transient() || error.is_not_found() => Ok(()),
            result => result,
        }
    }

    /// Writes the buffered entries and frees the buffer.
    pub(crate) fn write(&mut self, files: SegmentFiles<'_>) -> Result<(), Error> {
        if self.pending.is_empty() {
            return Ok(());
        }
        let mut bytes = Vec::with_capacity(self.pending.len() * E::SIZE);
        self.pending.iter().for_each(|entry| entry.encode(&mut bytes));
        let position = u64::from(self.written) * E::SIZE as u64;
        files.write(E::KIND, &bytes, position).map_err(|error| files.undo_write(E::KIND, position, error))?;
        self.written += self.pending.len() as u32;
        self.pending = Vec::new();
        Ok(())
    }

    /// Removes all entries and truncates the file.
    pub(crate) fn reset(&mut self, files: SegmentFiles<'_>) -> Result<(), Error> {
        *self = Index::default();
        files.create(E::KIND).map(drop)
    }

    /// Keeps the first `len` entries.
    pub(crate) fn truncate(&mut self, files: SegmentFiles<'_>, len: u32) -> Result<(), Error> {
        if len >= self.written {
            self.pending.truncate((len - self.written) as usize);
            return Ok(());
        }
        files.truncate(E::KIND, u64::from(len) * E::SIZE as u64)?;
        self.pending = Vec::new();
        self.written = len;
        Ok(())
    }

    pub(crate) fn get(&self, files: SegmentFiles<'_>, at: u32) -> Result<E, Error> {
        if at >= self.written {
            return Ok(self.pending[(at - self.written) as usize]);
        }
        let mut bytes = [0; 16];
        let bytes = &mut bytes[..E::SIZE];
        self.read_page(files, at, bytes)?;
        Ok(E::decode(bytes))
    }

    pub(crate) fn last(&self, files: SegmentFiles<'_>) -> Result<Option<E>, Error> {
        match self.len() {
            0 => Ok(None),
            len => self.get(files, len - 1).map(Some),
        }
    }

    /// Returns the number of leading entries that satisfy `before`, which must hold for a prefix of the
    /// index.
    pub(crate) fn partition_point(
        &self,
        files: SegmentFiles<'_>,
        before: impl Fn(&E) -> bool,
    ) -> Result<u32, Error> {
        if self.written == 0 || self.pending.first().is_some_and(&before) {
            return Ok(self.written + self.pending.partition_point(&before) as u32);
        }
        let per_page = (PAGE / E::SIZE) as u32;
        let (mut low, mut high) = (0, self.written);
        // Most lookups are near the end, so check the last page before the binary search.
        if high > per_page && before(&self.get(files, high - per_page)?) {
            low = high - per_page;
        }
        while high - low > per_page {
            let middle = low + (high - low) / 2;
            if before(&self.get(files, middle)?) { low = middle + 1 } else { high = middle }
        }
        let mut bytes = [0; PAGE];
        let page = &mut bytes[..(high - low) as usize * E::SIZE];
        self.read_page(files, low, page)?;
        let entries: &[u8] = page;
        let mut found = low;
        for entry in entries.chunks_exact(E::SIZE) {
            if !before(&E::decode(entry)) {
                break;
            }
            found += 1;
        }
        Ok(found)
    }

    /// The last entry that satisfies `before`, which must hold for a prefix of them.
    pub(crate) fn last_before(
        &self,
        files: SegmentFiles<'_>,
        before: impl Fn(&E) -> bool,
    ) -> Result<Option<E>, Error> {
        match self.partition_point(files, before)? {
            0 => Ok(None),
            found => self.get(files, found - 1).map(Some),
        }
    }

    fn read_page(&self, files: SegmentFiles<'_>, at: u32, page: &mut [u8]) -> Result<(), Error> {
        let position = u64::from(at) * E::SIZE as u64;
        if files.read(E::KIND, page, position)? < page.len() {
            return Err(files.corrupt(E::KIND, position, "the index file was truncated while in use"));
        }
        Ok(())
    }
}

#[cfg(test)]
pub(crate) mod tests;
