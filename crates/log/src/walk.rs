//! Iterators over a segment file: batch headers for seeking, and whole, [verified](crate::verify) batches for reading.

use std::io;
use std::ops::Range;

use ottla_base::ids::{LeaderEpoch, NO_LEADER_EPOCH, NO_TIMESTAMP, Offset, TimestampMs};
use ottla_records::batch::{BatchError, BatchHeader, FRAME_SIZE, HEADER_SIZE, peek};
use ottla_records::{Entry, EntryError};

use crate::error::Error;
use crate::fs::DiskFile;
use crate::index::{FileKind, SegmentFiles};
use crate::verify::{Bounds, Flaw, LARGE_BATCH, Previous};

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

/// Iterates over the batch headers in a range of a segment file. It checks their lengths and their order, but no CRC.
pub(crate) struct Heads<'a> {
    files: SegmentFiles<'a>,
    file: &'a dyn DiskFile,
    position: u32,
    end: u32,
    previous: Previous,
    buffer: [u8; HEAD_CHUNK],
    /// The file position of the buffer's first byte.
    start: u32,
    filled: usize,
}

impl<'a> Heads<'a> {
    /// `position` must be the start of a batch, `end` the end of one.
    pub(crate) fn new(files: SegmentFiles<'a>, file: &'a dyn DiskFile, position: u32, end: u32) -> Heads<'a> {
        let previous = Previous::ending_at(files.base);
        Heads { files, file, position, end, previous, buffer: [0; HEAD_CHUNK], start: position, filled: 0 }
    }

    /// Returns what is known about the batch before the next one.
    pub(crate) fn previous(&self) -> Previous {
        self.previous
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
        if head.base_offset < self.previous.end {
            let flaw = Flaw::OverlapsPrevious { base: head.base_offset, previous_end: self.previous.end };
            return Err(corrupt(flaw.to_string()));
        }
        self.previous = Previous { end: head.last_offset.saturating_add(1), epoch: Some(head.leader_epoch) };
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

/// Names a log file in the errors of reading it, and [reports](crate::LogDir::observe_suspects) them.
pub(crate) trait FileErrors {
    fn corrupt_log(&self, position: u32, reason: String) -> Error;
    fn unreadable_log(&self, source: io::Error) -> Error;
}

impl FileErrors for SegmentFiles<'_> {
    fn corrupt_log(&self, position: u32, reason: String) -> Error {
        self.corrupt(FileKind::Log, position.into(), reason)
    }

    fn unreadable_log(&self, source: io::Error) -> Error {
        self.read_error(FileKind::Log, source)
    }
}

/// The bytes at a position of a log file, as [`Batches::next_or_flaw`] returns them.
pub(crate) enum Found<'a> {
    /// A valid batch, and the leader epoch of the next one.
    Valid(Entry<'a>, Option<LeaderEpoch>),
    /// What is wrong, and the bytes of the batch if all of them are there.
    Flawed(Flaw, Option<&'a [u8]>),
}

/// Iterates over the batches of a segment file, and verifies each.
pub(crate) struct Batches<'a> {
    errors: &'a dyn FileErrors,
    file: &'a dyn DiskFile,
    bounds: Bounds<'a>,
    previous: Previous,
    position: u32,
    end: u32,
    /// The read size.
    chunk: usize,
    /// The byte ranges to skip, in reverse order.
    gaps: Vec<Range<u32>>,
    buffer: Vec<u8>,
    /// The file position of the buffer's first byte.
    start: u32,
    filled: usize,
    /// Whether the file has ended early.
    is_cut: bool,
}

impl<'a> Batches<'a> {
    /// `bytes` must begin and end with a batch.
    pub(crate) fn new(
        errors: &'a dyn FileErrors,
        file: &'a dyn DiskFile,
        bytes: Range<u32>,
        bounds: Bounds<'a>,
    ) -> Batches<'a> {
        Batches {
            errors,
            file,
            bounds,
            previous: Previous::ending_at(bounds.base),
            position: bytes.start,
            end: bytes.end,
            chunk: BODY_CHUNK,
            gaps: Vec::new(),
            buffer: Vec::new(),
            start: bytes.start,
            filled: 0,
            is_cut: false,
        }
    }

    /// Sets what is known about the batch before the first one.
    pub(crate) fn after(self, previous: Previous) -> Batches<'a> {
        Batches { previous, ..self }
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

    /// Returns the position after the last batch that was returned.
    pub(crate) fn position(&self) -> u32 {
        self.position
    }

    /// Returns what is known about the batch before the next one.
    pub(crate) fn previous(&self) -> Previous {
        self.previous
    }

    /// Returns the next batch and its position.
    pub(crate) fn next(&mut self) -> Result<Option<(u32, Entry<'_>)>, Error> {
        self.next_before(u32::MAX)
    }

    /// Like [`Batches::next`], but returns `None` for a valid length that leads beyond position `limit`.
    #[inline]
    pub(crate) fn next_before(&mut self, limit: u32) -> Result<Option<(u32, Entry<'_>)>, Error> {
        self.skip_gaps();
        if self.position >= self.end.min(limit) {
            return Ok(None);
        }
        let (errors, position) = (self.errors, self.position);
        let corrupt = |flaw: Flaw| errors.corrupt_log(position, flaw.to_string());
        self.fill(FRAME_SIZE)?;
        let size = peek(self.buffered()).map_err(|error| corrupt(error.into()))?.size;
        if size > self.left() {
            return Err(corrupt(Flaw::Length(size)));
        }
        if size > (limit - position) as usize {
            return Ok(None);
        }
        if size > LARGE_BATCH && !self.is_followed_at(position + size as u32)? {
            return Err(corrupt(Flaw::Length(size)));
        }
        self.fill(size + FRAME_SIZE)?;
        let bytes = &self.buffer[(position - self.start) as usize..self.filled];
        let entry = self.bounds.verify(bytes, self.previous).map_err(corrupt)?;
        self.previous = Previous::of(&entry);
        self.position += size as u32;
        Ok(Some((position, entry)))
    }

    /// Like [`Batches::next`], for recovery, which expects invalid bytes at the end of a file.
    pub(crate) fn next_or_flaw(&mut self) -> Result<Option<(u32, Found<'_>)>, Error> {
        self.skip_gaps();
        if self.position >= self.end {
            return Ok(None);
        }
        self.fill(FRAME_SIZE)?;
        let size = peek(self.buffered()).map_or(0, |frame| frame.size);
        let position = self.position;
        if size > self.left() {
            let torn = BatchError::Torn { needed: size, available: self.left() };
            return Ok(Some((position, Found::Flawed(torn.into(), None))));
        }
        self.fill(size + FRAME_SIZE)?;
        let bytes = &self.buffer[(position - self.start) as usize..self.filled];
        let found = match self.bounds.verify(bytes, self.previous) {
            Ok(entry) => {
                self.previous = Previous::of(&entry);
                self.position += size as u32;
                Found::Valid(entry, self.bounds.frame(&bytes[size..]).map(|(_, epoch)| epoch))
            }
            Err(flaw) => Found::Flawed(flaw, Entry::parse(bytes).ok().map(|entry| entry.bytes())),
        };
        Ok(Some((position, found)))
    }

    fn skip_gaps(&mut self) {
        while let Some(gap) = self.gaps.pop_if(|gap| gap.start == self.position) {
            self.position = gap.end;
            self.start = gap.end;
            self.filled = 0;
        }
    }

    /// Returns the number of bytes before the next gap or the end.
    fn left(&self) -> usize {
        (self.gaps.last().map_or(self.end, |gap| gap.start) - self.position) as usize
    }

    /// Returns whether the batches end at `position`, or another one begins there.
    fn is_followed_at(&self, position: u32) -> Result<bool, Error> {
        let mut frame = [0; FRAME_SIZE];
        let read = self.file.read_at(&mut frame, position.into());
        let read = read.map_err(|source| self.errors.unreadable_log(source))?;
        Ok((position - self.position) as usize == self.left() || self.bounds.frame(&frame[..read]).is_some())
    }

    fn buffered(&self) -> &[u8] {
        &self.buffer[(self.position - self.start) as usize..self.filled]
    }

    /// Buffers `wanted` bytes from the current position, or all that remain.
    #[inline]
    fn fill(&mut self, wanted: usize) -> Result<(), Error> {
        let left = self.left();
        let (at, kept) = ((self.position - self.start) as usize, self.buffered().len());
        if kept >= wanted.min(left) || self.is_cut {
            return Ok(());
        }
        let chunk = wanted.max(self.chunk).min(left);
        self.buffer.copy_within(at..self.filled, 0);
        self.start = self.position;
        self.filled = kept;
        if self.buffer.len() < chunk {
            self.buffer.resize(chunk, 0);
        }
        let read =
            self.file.read_stored_at(&mut self.buffer[kept..chunk], u64::from(self.position) + kept as u64);
        self.filled += read.map_err(|source| self.errors.unreadable_log(source))?;
        self.is_cut = self.filled < chunk;
        Ok(())
    }
}
