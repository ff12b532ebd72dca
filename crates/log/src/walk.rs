//! Iterators over a segment file: batch headers for seeking, and whole batches for verifying or reading.

use std::ops::Range;

use ottla_records::batch::{BatchHeader, FRAME_SIZE, HEADER_SIZE, peek};
use ottla_records::ids::{LeaderEpoch, NO_LEADER_EPOCH, NO_TIMESTAMP, Offset, TimestampMs};
use ottla_records::{Entry, EntryError};

use crate::error::Error;
use crate::fs::DiskFile;
use crate::index::{FileKind, SegmentFiles};

/// The read size for headers, equal to the default `index.interval.bytes`.
const HEAD_CHUNK: usize = 4096;
/// The read size for whole batches.
const BODY_CHUNK: usize = 256 * 1024;
/// The position of the timestamp in a magic 1 message.
const LEGACY_TIMESTAMP_AT: usize = 18;

/// The header fields of a batch or a legacy message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Head {
    /// The position in the file.
    pub(crate) position: u32,
    /// The size in bytes.
    pub(crate) size: u32,
    /// The base offset. For magic 0 and 1 it is the last offset, because the header lacks the first.
    pub(crate) base_offset: Offset,
    pub(crate) last_offset: Offset,
    /// −1 in magic 0.
    pub(crate) max_timestamp: TimestampMs,
    pub(crate) leader_epoch: LeaderEpoch,
}

impl Head {
    /// Returns the position of the next batch.
    pub(crate) fn end(&self) -> u32 {
        self.position + self.size
    }
}

/// Iterates over the batch headers in a range of a segment file that is known to be valid.
pub(crate) struct Heads<'a> {
    files: SegmentFiles<'a>,
    file: &'a dyn DiskFile,
    position: u32,
    end: u32,
    buffer: [u8; HEAD_CHUNK],
    /// The file position of the buffer's first byte.
    start: u32,
    filled: usize,
}

impl<'a> Heads<'a> {
    /// `position` must be the start of a batch, `end` the end of one.
    pub(crate) fn new(files: SegmentFiles<'a>, file: &'a dyn DiskFile, position: u32, end: u32) -> Heads<'a> {
        Heads { files, file, position, end, buffer: [0; HEAD_CHUNK], start: position, filled: 0 }
    }

    /// Returns the next header, or `None` at the end.
    pub(crate) fn next(&mut self) -> Result<Option<Head>, Error> {
        if self.position >= self.end {
            return Ok(None);
        }
        let left = (self.end - self.position) as usize;
        let wanted = left.min(HEADER_SIZE);
        let mut at = (self.position - self.start) as usize;
        if at + wanted > self.filled {
            let chunk = left.min(HEAD_CHUNK);
            let read = self.file.read_at(&mut self.buffer[..chunk], u64::from(self.position));
            self.filled = read.map_err(|source| self.files.read_error(FileKind::Log, source))?;
            self.start = self.position;
            at = 0;
        }
        let bytes = &self.buffer[at..self.filled.max(at)];
        let corrupt = |reason: String| self.files.corrupt(FileKind::Log, self.position.into(), reason);
        let head = head(bytes, self.position).map_err(|error| corrupt(error.to_string()))?;
        if head.size as usize > left {
            return Err(corrupt(format!("a batch of {} bytes extends past the end of the file", head.size)));
        }
        self.position = head.end();
        Ok(Some(head))
    }
}

fn head(bytes: &[u8], position: u32) -> Result<Head, EntryError> {
    let frame = peek(bytes)?;
    let size = u32::try_from(frame.size).expect("LOG-9: a length field is an i32");
    if frame.magic < 2 {
        let timestamp = bytes.get(LEGACY_TIMESTAMP_AT..LEGACY_TIMESTAMP_AT + 8);
        let max_timestamp = match timestamp {
            Some(bytes) if frame.magic == 1 => i64::from_be_bytes(bytes.try_into().expect("LOG-10: 8 bytes")),
            _ => NO_TIMESTAMP,
        };
        return Ok(Head {
            position,
            size,
            base_offset: frame.base_offset,
            last_offset: frame.base_offset,
            max_timestamp,
            leader_epoch: NO_LEADER_EPOCH,
        });
    }
    let header = BatchHeader::parse(bytes)?;
    Ok(Head {
        position,
        size,
        base_offset: header.base_offset,
        last_offset: header.last_offset(),
        max_timestamp: header.max_timestamp,
        leader_epoch: header.partition_leader_epoch,
    })
}

/// A file position, and the batch at it or the parse error.
pub(crate) type PositionedEntry<'a> = (u32, Result<Entry<'a>, EntryError>);

/// Iterates over the whole batches of a segment file that may be corrupt.
pub(crate) struct Batches<'a> {
    files: SegmentFiles<'a>,
    file: &'a dyn DiskFile,
    position: u64,
    end: u64,
    /// The read size.
    chunk: usize,
    /// The byte ranges to skip, in reverse order.
    gaps: Vec<Range<u32>>,
    buffer: Vec<u8>,
    start: u64,
    filled: usize,
}

impl<'a> Batches<'a> {
    /// From `position` to `end`, which must not be beyond the end of the file.
    pub(crate) fn new(
        files: SegmentFiles<'a>,
        file: &'a dyn DiskFile,
        position: u64,
        end: u64,
    ) -> Batches<'a> {
        let chunk = BODY_CHUNK;
        let (gaps, buffer) = (Vec::new(), Vec::new());
        Batches { files, file, position, end, chunk, gaps, buffer, start: position, filled: 0 }
    }

    /// Sets the read size (at least one batch is always read) and [reuses](Batches::into_buffer) a buffer.
    pub(crate) fn reading(self, chunk: usize, buffer: Vec<u8>) -> Batches<'a> {
        Batches { chunk, buffer, ..self }
    }

    /// Returns the read buffer for reuse.
    pub(crate) fn into_buffer(self) -> Vec<u8> {
        self.buffer
    }

    /// Skips these byte ranges, which must be sorted and aligned to batch boundaries.
    pub(crate) fn without(self, gaps: impl DoubleEndedIterator<Item = Range<u32>>) -> Batches<'a> {
        Batches { gaps: gaps.rev().collect(), ..self }
    }

    /// Returns the next batch, unverified, and its position. The inner error means that the batch is
    /// truncated or malformed.
    pub(crate) fn next(&mut self) -> Result<Option<PositionedEntry<'_>>, Error> {
        while let Some(gap) = self.gaps.pop_if(|gap| u64::from(gap.start) == self.position) {
            self.position = gap.end.into();
            (self.start, self.filled) = (self.position, 0);
        }
        if self.position >= self.end {
            return Ok(None);
        }
        self.fill(FRAME_SIZE)?;
        let size = match peek(self.buffered()) {
            Ok(frame) => frame.size,
            Err(error) => return Ok(Some((self.position as u32, Err(error.into())))),
        };
        self.fill(size)?;
        let position = self.position;
        let at = (position - self.start) as usize;
        match Entry::parse(&self.buffer[at..self.filled]) {
            Ok(entry) => {
                self.position += entry.bytes().len() as u64;
                Ok(Some((position as u32, Ok(entry))))
            }
            Err(error) => Ok(Some((position as u32, Err(error)))),
        }
    }

    fn buffered(&self) -> &[u8] {
        &self.buffer[(self.position - self.start) as usize..self.filled]
    }

    /// Buffers `wanted` bytes from the current position, or all that remain.
    fn fill(&mut self, wanted: usize) -> Result<(), Error> {
        let end = self.gaps.last().map_or(self.end, |gap| gap.start.into());
        let left = usize::try_from(end - self.position).unwrap_or(usize::MAX);
        let wanted = wanted.min(left);
        if self.buffered().len() >= wanted {
            return Ok(());
        }
        // Include the next batch's frame header, so that a run of large batches takes one read each.
        let chunk = wanted.saturating_add(FRAME_SIZE).max(self.chunk).min(left);
        let (at, kept) = ((self.position - self.start) as usize, self.buffered().len());
        self.buffer.copy_within(at..self.filled, 0);
        (self.start, self.filled) = (self.position, kept);
        if self.buffer.len() < chunk {
            self.buffer.resize(chunk, 0);
        }
        let read = self.file.read_at(&mut self.buffer[kept..chunk], self.position + kept as u64);
        self.filled += read.map_err(|source| self.files.read_error(FileKind::Log, source))?;
        Ok(())
    }
}
