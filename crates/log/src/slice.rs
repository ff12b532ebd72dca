//! A byte range of a segment file, as returned by a read.

use std::io;
use std::sync::Arc;

use bytes::Bytes;

use crate::fs::DiskFile;
use crate::map::{Mapped, Windows};

/// A byte range of a segment file that holds batches, the last possibly partial (Kafka: a `FileRecords`
/// slice).
///
/// It keeps the file open and needs no lock, so it stays readable after the segment is rolled, renamed or
/// deleted. If the log is truncated meanwhile, reads of the removed bytes fail. Reads
/// block on disk I/O. A slice of batches from remote storage is in memory instead.
#[derive(Debug, Clone)]
pub struct Slice {
    source: Source,
    position: u32,
    len: u32,
}

#[derive(Debug, Clone)]
enum Source {
    File { key: u64, file: Arc<dyn DiskFile>, windows: Arc<Windows>, truncations: u32 },
    Memory(Bytes),
}

impl Slice {
    /// Returns an empty slice.
    pub fn empty() -> Slice {
        Slice::from_bytes(Bytes::new())
    }

    /// Wraps batches that are in memory.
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

    pub(crate) fn new(
        key: u64,
        file: Arc<dyn DiskFile>,
        windows: Arc<Windows>,
        position: u32,
        len: u32,
    ) -> Slice {
        let truncations = windows.truncations.count();
        Slice { source: Source::File { key, file, windows, truncations }, position, len }
    }

    /// Whether a truncation of the log has removed some of the first `len` bytes.
    #[inline]
    fn is_removed_before(&self, len: usize) -> bool {
        let Source::File { key, windows, truncations, .. } = &self.source else { return false };
        windows.truncations.have_removed(*truncations, *key, self.position() + len as u64)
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

    /// Copies bytes into `buf`, beginning `skip` bytes into the slice. Fails with `UnexpectedEof` if the log has
    /// been truncated below the end of the slice, and with `InvalidInput` if the slice is too short.
    pub fn read_at(&self, skip: usize, buf: &mut [u8]) -> io::Result<()> {
        if skip.checked_add(buf.len()).is_none_or(|end| end > self.len()) {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        match &self.source {
            Source::Memory(bytes) => {
                buf.copy_from_slice(&bytes[self.position as usize + skip..][..buf.len()])
            }
            Source::File { file, .. } => {
                if !buf.is_empty()
                    && (file.read_at(buf, self.position() + skip as u64)? < buf.len()
                        || self.is_removed_before(skip + buf.len()))
                {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
            }
        }
        Ok(())
    }

    /// Reads the whole slice into memory.
    pub fn to_vec(&self) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; self.len()];
        self.read_at(0, &mut bytes)?;
        Ok(bytes)
    }

    /// Memory-maps the slice for [`write_gathered`](crate::map::write_gathered). Returns `None` for
    /// [`Slice::empty`], for a slice in memory and on a simulated disk.
    pub fn map(&self) -> io::Result<Option<Mapped>> {
        let Source::File { key, file, windows, .. } = &self.source else { return Ok(None) };
        let Some(file) = file.as_std() else { return Ok(None) };
        windows.map(*key, file, self.position(), self.len()).map(Some)
    }

    /// Returns the underlying file, for `sendfile` from [`Slice::position`]. Returns `None` for
    /// [`Slice::empty`], for a slice in memory and on a simulated disk. [Read](Slice::read_at) the last byte first, because
    /// the file has other batches in this place after a truncation.
    pub fn file(&self) -> Option<&std::fs::File> {
        match &self.source {
            Source::File { file, .. } => file.as_std(),
            Source::Memory(_) => None,
        }
    }
}
