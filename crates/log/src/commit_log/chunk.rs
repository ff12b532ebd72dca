//! A reader's buffer of batches, and their position in the log.
//!
//! A batch's CRC does not cover its base offset or length, so both are checked against the neighbouring
//! batches.

use std::fmt::Display;
use std::path::PathBuf;
use std::sync::Arc;

use ottla_records::batch::{BatchHeader, FRAME_SIZE, peek};
use ottla_records::ids::Offset;

use super::CommitLogError;
use super::shared::Shared;
use crate::error::Error;
use crate::log::{Log, ReadUpTo};
use crate::slice::Slice;

/// Read size. Small enough to stay in the CPU cache while the records are verified and returned.
const CHUNK_BYTES: usize = 256 << 10;

/// A run of batches. The first is complete; the last may be partial.
#[derive(Debug, Default)]
pub(super) struct Chunk {
    /// The first `filled` bytes are valid. The buffer is reused once all records that share it are dropped.
    pub(super) bytes: Arc<Vec<u8>>,
    pub(super) filled: usize,
    /// False for an in-memory copy of a batch that could not be written because the disk is full.
    pub(super) is_from_file: bool,
    /// The segment's base offset. `position` is where the chunk starts in its file.
    segment: Offset,
    position: u64,
}

enum Source {
    /// The bytes from a batch to the end of its segment.
    Segment {
        slice: Slice,
        base: Offset,
        end: Offset,
    },
    Memory(Vec<u8>),
    /// The segment ends at `position` without containing the offset.
    Missing {
        base: Offset,
        position: u64,
    },
}

impl Chunk {
    /// Reads from the batch that contains `next`, or nothing at the log end. `knows_start` is true if the
    /// caller checks that batch's base offset itself.
    pub(super) fn fill(
        &mut self,
        shared: &Shared,
        next: Offset,
        knows_start: bool,
    ) -> Result<(), CommitLogError> {
        self.filled = 0;
        let source = shared.with_writer(|writer| {
            if writer.log.log_end() <= next {
                shared.write_if_space(writer)?;
            }
            let is_waiting = writer.has_failed_write() && writer.log.log_end() <= next;
            match is_waiting.then(|| shared.unwritten(writer, next)).flatten() {
                Some(batch) => Ok(Source::Memory(batch)),
                None => Ok(locate(&writer.log, next)?),
            }
        })?;
        match source {
            Source::Memory(batch) => {
                *self = Chunk { filled: batch.len(), bytes: Arc::new(batch), ..Chunk::default() };
                Ok(())
            }
            Source::Missing { base, position } => {
                (self.segment, self.position) = (base, position);
                Err(self.corrupt(shared, 0, &format_args!("no batch holds offset {next}")))
            }
            Source::Segment { slice, .. } if slice.is_empty() => Ok(()),
            Source::Segment { slice, base, end } => {
                (self.is_from_file, self.segment, self.position) = (true, base, slice.position());
                let first = self.read_first(shared, &slice)?;
                let (from, to) = (first.base_offset, first.next_offset());
                let is_placed = shared.may_have_gaps()
                    || (from <= next && (knows_start || self.is_between_neighbours(&first, end)));
                if is_placed && next < to {
                    return Ok(());
                }
                let reason =
                    format!("found a batch with offsets {from}..{to} where offset {next} was expected");
                Err(self.corrupt(shared, 0, &reason))
            }
        }
    }

    /// Reads at least the first batch and the frame header of the next one.
    fn read_first(&mut self, shared: &Shared, slice: &Slice) -> Result<BatchHeader, CommitLogError> {
        self.read(shared, slice, CHUNK_BYTES)?;
        let first = BatchHeader::parse(&self.bytes[..self.filled]);
        let first = first.map_err(|error| self.corrupt(shared, 0, &error))?;
        let size = first.size_in_bytes();
        if size > slice.len() {
            return Err(self.corrupt(
                shared,
                0,
                &format_args!("a batch of {size} bytes extends past the end of the file"),
            ));
        }
        if size + FRAME_SIZE > CHUNK_BYTES {
            self.read(shared, slice, size + FRAME_SIZE)?;
        }
        Ok(first)
    }

    fn read(&mut self, shared: &Shared, slice: &Slice, max_bytes: usize) -> Result<(), Error> {
        let len = max_bytes.min(slice.len());
        if Arc::get_mut(&mut self.bytes).is_none_or(|bytes| bytes.len() < len) {
            self.bytes = Arc::new(vec![0; len.next_power_of_two()]);
        }
        let bytes = Arc::get_mut(&mut self.bytes).expect("LOG-35: the buffer is not shared");
        let read = slice.read_at(0, &mut bytes[..len]);
        read.map_err(|source| Error::io("read", &self.path(shared), source))?;
        self.filled = len;
        Ok(())
    }

    /// Checks the first batch's offsets against the segment base, the next batch or the segment end.
    fn is_between_neighbours(&self, first: &BatchHeader, end: Offset) -> bool {
        match &self.bytes[first.size_in_bytes()..self.filled] {
            _ if self.position == 0 => first.base_offset == self.segment,
            [] => first.next_offset() == end,
            next_frame => peek(next_frame).is_ok_and(|frame| frame.base_offset == first.next_offset()),
        }
    }

    fn path(&self, shared: &Shared) -> PathBuf {
        shared.dir.partition_path(&shared.partition).join(format!("{:020}.log", self.segment))
    }

    /// Returns a corruption error for the batch that starts at byte `at` of the chunk.
    #[cold]
    pub(super) fn corrupt(&self, shared: &Shared, at: usize, reason: &dyn Display) -> CommitLogError {
        Error::corrupt(&self.path(shared), self.position + at as u64, reason.to_string()).into()
    }
}

/// Locates the batch that contains `offset`.
fn locate(log: &Log, offset: Offset) -> Result<Source, Error> {
    let slice = log.read(offset, usize::MAX, true, ReadUpTo::LogEnd)?.slice;
    if offset == log.log_end() {
        return Ok(Source::Segment { slice, base: offset, end: offset });
    }
    let ends = log.segments().skip(1).map(|(base, _)| base).chain([log.log_end()]);
    let mut segments = log.segments().zip(ends).skip_while(|(_, end)| *end <= offset).peekable();
    let (base, size) = segments.peek().map_or((offset, 0), |(segment, _)| *segment);
    // `Log::read` may have skipped to a later segment.
    let file_end = slice.position() + slice.len() as u64;
    Ok(match segments.find(|((_, size), _)| !slice.is_empty() && u64::from(*size) == file_end) {
        Some(((base, _), end)) => Source::Segment { slice, base, end },
        None => Source::Missing { base, position: size.into() },
    })
}
