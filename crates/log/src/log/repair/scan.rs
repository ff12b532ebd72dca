//! Reads a log file that may be damaged anywhere, and finds its valid batches and the holes between them.
//!
//! The CRC covers neither a batch's base offset nor its leader epoch, so those are compared with the neighbouring batches. Every
//! replica runs the same scan on the same batches, so a rule that rejected a valid log would stop the whole partition. The rules
//! therefore reject only what no writer produces.

use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use ottla_records::Entry;
use ottla_records::batch::{FRAME_SIZE, peek};
use ottla_records::crc::crc32c;
use ottla_records::ids::{LeaderEpoch, Offset, TimestampMs};

use crate::error::Error;
use crate::fs::DiskFile;
use crate::holes::{Hole, SegmentDamage};

/// The read size, and the work of one step.
const CHUNK: usize = 1 << 20;
/// The unit in which a chunk is read again if the disk reports an error.
const BLOCK: usize = 4096;
/// The last hole of a segment with more takes the rest of the file.
const MAX_HOLES: usize = 1024;
/// The length of a batch header up to and including its CRC.
const IDENTIFYING_BYTES: usize = 21;

/// A batch whose CRC matches.
#[derive(Debug, Clone, Copy)]
pub(super) struct ValidBatch {
    pub(super) position: u32,
    pub(super) size: u32,
    pub(super) base_offset: Offset,
    pub(super) end_offset: Offset,
    /// The end offset of the valid batch before it.
    pub(super) previous_end: Offset,
    pub(super) max_timestamp: TimestampMs,
    pub(super) epoch: LeaderEpoch,
    /// A checksum of its offset, leader epoch and CRC.
    pub(super) fingerprint: u32,
}

/// The start of a hole whose end has not been found yet.
#[derive(Debug)]
struct OpenHole {
    position: u32,
    reason: String,
}

/// The scan of one log file.
#[derive(Debug)]
pub(super) struct Scan {
    window: Window,
    /// The offsets that the segment may have.
    offsets: Range<Offset>,
    latest_epoch: Option<LeaderEpoch>,
    position: u32,
    /// The end offset of the last valid batch.
    end: Offset,
    /// The last batch, and the epoch of the one before it, unless a hole is between.
    previous: Option<(ValidBatch, Option<LeaderEpoch>)>,
    open: Option<OpenHole>,
    holes: Vec<Hole>,
}

impl Scan {
    /// Prepares to scan `bytes` of a file, which start with a batch.
    pub(super) fn new(
        file: Arc<dyn DiskFile>,
        path: PathBuf,
        bytes: Range<u32>,
        offsets: Range<Offset>,
        latest_epoch: Option<LeaderEpoch>,
    ) -> Scan {
        Scan {
            window: Window { file, path, len: bytes.end, start: 0, buffer: Vec::new(), spares_cache: false },
            position: bytes.start,
            end: offsets.start,
            offsets,
            latest_epoch,
            previous: None,
            open: None,
            holes: Vec::new(),
        }
    }

    /// Keeps what the scan reads out of the page cache, unless it is there already.
    pub(super) fn sparing_cache(mut self) -> Scan {
        self.window.spares_cache = true;
        self
    }

    pub(super) fn position(&self) -> u32 {
        self.position
    }

    /// Returns the position and the cause of the first damage found so far.
    pub(super) fn first_damage(&self) -> Option<(u32, &str)> {
        let closed = self.holes.first().map(|hole| (hole.bytes.start, &*hole.reason));
        closed.or(self.open.as_ref().map(|open| (open.position, &*open.reason)))
    }

    /// Scans about one chunk, and passes each valid batch to `each`. The next batch can still show that it belongs to a hole.
    /// Returns whether more is left.
    pub(super) fn step(&mut self, mut each: impl FnMut(&ValidBatch)) -> Result<bool, Error> {
        let until = self.window.len.min(self.position.saturating_add(CHUNK as u32));
        while self.position < until {
            match self.batch_at(self.position)? {
                Ok(batch) => {
                    self.position += batch.size;
                    self.take(batch).inspect(|batch| each(batch));
                }
                Err(reason) => self.skip_invalid(reason)?,
            }
            if self.open.is_some() && self.holes.len() + 1 >= MAX_HOLES {
                self.position = self.window.len;
            }
        }
        Ok(self.position < self.window.len)
    }

    /// Reads and verifies the batch at `position`. The inner error is the reason why it is invalid.
    fn batch_at(&mut self, position: u32) -> Result<Result<ValidBatch, String>, Error> {
        let frame = match peek(self.window.read(position, FRAME_SIZE)?) {
            Ok(frame) => frame,
            Err(error) => return Ok(Err(error.to_string())),
        };
        if !self.offsets.contains(&frame.base_offset) {
            return Ok(Err(format!("offset {} does not belong to this segment", frame.base_offset)));
        }
        if frame.size > (self.window.len - position) as usize {
            return Ok(Err(format!("a batch of {} bytes extends past the end of the file", frame.size)));
        }
        let parsed = Entry::parse(self.window.read(position, frame.size)?);
        let entry = match parsed.and_then(|entry| entry.verify().map(|()| entry)) {
            Ok(entry) => entry,
            Err(error) => return Ok(Err(error.to_string())),
        };
        let (last_offset, epoch) = (entry.last_offset(), entry.leader_epoch());
        if !(frame.base_offset..self.offsets.end).contains(&last_offset) {
            return Ok(Err(format!("offset {last_offset} does not belong to this segment")));
        }
        if self.latest_epoch.is_some_and(|latest| epoch > latest) {
            return Ok(Err(format!("leader epoch {epoch} has not begun")));
        }
        Ok(Ok(ValidBatch {
            position,
            size: frame.size as u32,
            base_offset: frame.base_offset,
            end_offset: last_offset + 1,
            previous_end: self.end,
            max_timestamp: entry.max_timestamp(),
            epoch,
            fingerprint: crc32c(&entry.bytes()[..IDENTIFYING_BYTES]),
        }))
    }

    /// Compares a batch with those before it. Returns it unless it belongs to a hole.
    fn take(&mut self, batch: ValidBatch) -> Option<ValidBatch> {
        let overlap = || format!("a batch at offset {} follows a later one", batch.base_offset);
        match self.previous {
            // One of the two offsets has changed. If the previous batch follows a gap, it may be that one.
            Some((previous, _))
                if batch.base_offset < self.end && previous.base_offset > previous.previous_end =>
            {
                self.retract(previous, overlap());
                if batch.base_offset != self.end + (previous.end_offset - previous.base_offset) {
                    return None;
                }
            }
            _ if batch.base_offset < self.end => {
                self.open_hole(batch.position, overlap());
                return None;
            }
            Some((previous, Some(earlier))) if earlier == batch.epoch && previous.epoch != earlier => {
                self.retract(previous, format!("leader epoch {} interrupts epoch {earlier}", previous.epoch));
            }
            _ => {}
        }
        if let Some(OpenHole { position, reason }) = self.open.take() {
            let (offsets, bytes) = (self.end..batch.base_offset, position..batch.position);
            self.holes.push(Hole { offsets, bytes, reason });
        }
        self.previous = Some((batch, self.previous.map(|(previous, _)| previous.epoch)));
        self.end = batch.end_offset;
        Some(batch)
    }

    /// Makes the last valid batch the start of a hole, or a part of the hole before it.
    fn retract(&mut self, batch: ValidBatch, reason: String) {
        self.end = batch.previous_end;
        match self.holes.pop_if(|hole| hole.bytes.end == batch.position) {
            Some(hole) => self.open_hole(hole.bytes.start, hole.reason),
            None => self.open_hole(batch.position, reason),
        }
    }

    fn open_hole(&mut self, position: u32, reason: String) {
        self.previous = None;
        self.open.get_or_insert(OpenHole { position, reason });
    }

    /// Moves on to the next position that may have a batch.
    fn skip_invalid(&mut self, reason: String) -> Result<(), Error> {
        let position = self.position;
        if self.open.is_none() {
            self.open_hole(position, reason);
            // The batch's own length is tried first, because a record's value may look like a batch.
            let size = peek(self.window.read(position, FRAME_SIZE)?).map_or(0, |frame| frame.size);
            let next = u32::try_from(position as usize + size).unwrap_or(u32::MAX);
            if size > 0
                && (next == self.window.len || (next < self.window.len && self.batch_at(next)?.is_ok()))
            {
                self.position = next;
                return Ok(());
            }
        }
        let offsets = self.end..self.offsets.end;
        let bytes = self.window.read(position + 1, BLOCK)?;
        let is_candidate =
            |frame: &[u8]| peek(frame).is_ok_and(|it| it.magic == 2 && offsets.contains(&it.base_offset));
        let searched = if bytes.len() < BLOCK { bytes.len() } else { BLOCK + 1 - FRAME_SIZE };
        self.position += 1 + bytes.windows(FRAME_SIZE).position(is_candidate).unwrap_or(searched) as u32;
        Ok(())
    }

    /// Ends a scan of the whole file, which should have `expected_size` bytes. Without that size, any gap at the end is a hole.
    pub(super) fn into_damage(mut self, expected_size: Option<u32>) -> SegmentDamage {
        let len = self.window.len;
        let valid_len = self.open.as_ref().map_or(len, |open| open.position);
        let end = if expected_size == Some(valid_len) { self.end } else { self.offsets.end };
        if self.end < end || valid_len < len {
            let reason = match self.open {
                Some(open) => open.reason,
                None if len == 0 => "the file is missing or empty".to_owned(),
                None => "the file ends early".to_owned(),
            };
            self.holes.push(Hole { offsets: self.end..end, bytes: valid_len..len, reason });
        }
        match expected_size {
            Some(expected) if expected != len && self.holes.is_empty() => {
                let reason = format!("the file has {len} bytes instead of {expected}");
                SegmentDamage { expected_size, ..SegmentDamage::whole(self.offsets, len, reason) }
            }
            _ => SegmentDamage { holes: self.holes, end, expected_size },
        }
    }
}

/// The part of the file that is in memory.
#[derive(Debug)]
struct Window {
    file: Arc<dyn DiskFile>,
    path: PathBuf,
    /// The end of the scanned bytes.
    len: u32,
    /// The file position of the buffer's first byte.
    start: u32,
    buffer: Vec<u8>,
    spares_cache: bool,
}

impl Window {
    /// Returns `wanted` bytes from `position` on, or all that are left. Bytes that the disk cannot read are zeros.
    fn read(&mut self, position: u32, wanted: usize) -> Result<&[u8], Error> {
        let left = (self.len - position) as usize;
        let wanted = wanted.min(left);
        if position < self.start || (position - self.start) as usize + wanted > self.buffer.len() {
            self.start = position;
            self.buffer.resize(wanted.max(CHUNK).min(left), 0);
            let filled = self.fill();
            filled
                .inspect_err(|_| self.buffer.clear())
                .map_err(|source| Error::io("read", &self.path, source))?;
        }
        Ok(&self.buffer[(position - self.start) as usize..][..wanted])
    }

    fn fill(&mut self) -> io::Result<()> {
        let read = |buffer: &mut [u8], position: u64| {
            let count = match self.file.as_std().filter(|_| self.spares_cache) {
                Some(file) => ottla_platform::read_without_caching(file, buffer, position)?,
                None => self.file.read_at(buffer, position)?,
            };
            buffer[count..].fill(0);
            Ok(())
        };
        let is_bad_sector =
            |error: &io::Error| error.raw_os_error() == Some(rustix::io::Errno::IO.raw_os_error());
        match read(&mut self.buffer, self.start.into()) {
            Err(error) if is_bad_sector(&error) => {}
            done => return done,
        }
        for (block, position) in self.buffer.chunks_mut(BLOCK).zip((u64::from(self.start)..).step_by(BLOCK)) {
            match read(block, position) {
                Err(error) if is_bad_sector(&error) => block.fill(0),
                done => done?,
            }
        }
        Ok(())
    }
}
