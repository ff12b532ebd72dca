//! Reads a log file that may be damaged anywhere, and finds its valid batches and the holes between them.
//!
//! A reader stops at the first batch that does not [verify](crate::verify). A scan applies the same rules, and then searches for the
//! next batch.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use ottla_base::ids::Offset;
use ottla_records::Entry;
use ottla_records::batch::{FRAME_SIZE, peek};

use crate::epochs::EpochEntry;
use crate::error::Error;
use crate::fs::DiskFile;
use crate::holes::{Hole, SegmentDamage};
use crate::verify::{Bounds, Flaw, LARGE_BATCH, Previous, base_offset};

/// The read size, and the work of one step.
const CHUNK: usize = 1 << 20;
/// The unit in which a chunk is read again if the disk reports an error.
const BLOCK: usize = 4096;
/// The last hole of a segment with more takes the rest of the file.
const MAX_HOLES: usize = 1024;

/// Where a scan gets its bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Medium {
    /// As any reader does. The page cache can hide damage on the disk.
    Cache,
    /// From the disk, without changing the page cache.
    Disk,
}

impl Medium {
    /// Reads at `position` until `buffer` is full or the file ends. The file must not be shared.
    pub(super) fn read(self, file: &dyn DiskFile, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        match file.as_std().filter(|_| self == Medium::Disk) {
            Some(file) => ottla_platform::read_from_disk(file, buffer, position),
            None => file.read_at(buffer, position),
        }
    }
}

pub(super) fn is_bad_sector(error: &io::Error) -> bool {
    error.raw_os_error() == Some(rustix::io::Errno::IO.raw_os_error())
}

/// A batch that a scan has verified.
pub(super) struct ValidBatch<'a> {
    pub(super) entry: Entry<'a>,
    pub(super) position: u32,
    /// The end offset of the valid batch before it.
    pub(super) previous_end: Offset,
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
    base: Offset,
    end: Offset,
    epochs: Vec<EpochEntry>,
    position: u32,
    /// The last valid batch.
    previous: Previous,
    /// The position of a batch that the one before it overlaps, and the only base offset that would prove it right.
    contradicted: Option<(u32, Offset)>,
    open: Option<OpenHole>,
    holes: Vec<Hole>,
}

impl Scan {
    /// Prepares to scan the first `len` bytes of a file.
    pub(super) fn new(
        file: Arc<dyn DiskFile>,
        path: PathBuf,
        len: u32,
        bounds: Bounds<'_>,
        medium: Medium,
    ) -> Scan {
        Scan {
            window: Window { file, path, len, start: 0, buffer: Vec::new(), medium },
            base: bounds.base,
            end: bounds.end,
            epochs: bounds.epochs.unwrap_or_default().to_vec(),
            position: 0,
            previous: Previous::ending_at(bounds.base),
            contradicted: None,
            open: None,
            holes: Vec::new(),
        }
    }

    pub(super) fn position(&self) -> u32 {
        self.position
    }

    /// Returns the position and the cause of the first damage found so far.
    pub(super) fn first_damage(&self) -> Option<(u32, &str)> {
        let closed = self.holes.first().map(|hole| (hole.bytes.start, &*hole.reason));
        closed.or(self.open.as_ref().map(|open| (open.position, &*open.reason)))
    }

    /// Scans about one chunk, and passes each valid batch to `each`. Returns whether more is left.
    pub(super) fn step(&mut self, mut each: impl FnMut(ValidBatch<'_>)) -> Result<bool, Error> {
        let until = self.window.len.min(self.position.saturating_add(CHUNK as u32));
        while self.position < until {
            let (position, previous_end) = (self.position, self.previous.end);
            let proof = self.contradicted.filter(|(at, _)| *at == position).map(|(_, base)| base);
            let found = self.batch_at(position)?.and_then(|entry| match base_offset(&entry) {
                base if proof.is_some_and(|proof| proof != base) => {
                    Err(Flaw::OverlapsPrevious { base, previous_end })
                }
                _ => Ok(entry),
            });
            match found {
                Ok(entry) => {
                    let (size, base, previous) =
                        (entry.bytes().len(), base_offset(&entry), Previous::of(&entry));
                    each(ValidBatch { entry, position, previous_end });
                    if let Some(OpenHole { position: start, reason }) = self.open.take() {
                        self.holes.push(Hole { offsets: previous_end..base, bytes: start..position, reason });
                    }
                    self.previous = previous;
                    self.position += size as u32;
                }
                Err(flaw) => self.skip_invalid(flaw)?,
            }
            if self.open.is_some() && self.holes.len() + 1 >= MAX_HOLES {
                self.position = self.window.len;
            }
        }
        Ok(self.position < self.window.len)
    }

    /// Reads the batch at `position`, and verifies it as a successor of the last valid one.
    fn batch_at(&mut self, position: u32) -> Result<Result<Entry<'_>, Flaw>, Error> {
        let bounds = Bounds { base: self.base, end: self.end, epochs: Some(&self.epochs) };
        let frame = match peek(self.window.read(position, FRAME_SIZE)?) {
            Ok(frame) => frame,
            Err(error) => return Ok(Err(error.into())),
        };
        let left = (self.window.len - position) as usize;
        if frame.size > left
            || ((LARGE_BATCH + 1..left).contains(&frame.size)
                && bounds.frame(self.window.read(position + frame.size as u32, FRAME_SIZE)?).is_none())
        {
            return Ok(Err(Flaw::Length(frame.size)));
        }
        Ok(bounds.verify(self.window.read(position, frame.size + FRAME_SIZE)?, self.previous))
    }

    /// Moves on to the next position that may have a batch.
    fn skip_invalid(&mut self, flaw: Flaw) -> Result<(), Error> {
        let position = self.position;
        let is_first = self.open.is_none();
        self.open.get_or_insert_with(|| OpenHole { position, reason: flaw.to_string() });
        self.previous.epoch = None;
        let size = peek(self.window.read(position, FRAME_SIZE)?).map_or(0, |frame| frame.size);
        let next = u32::try_from(position as usize + size).unwrap_or(u32::MAX);
        // One of the two offsets has changed. The next batch is right if this one fills the gap before it exactly.
        if let Flaw::OverlapsNext { offsets, .. } = flaw {
            self.contradicted = Some((next, self.previous.end + offsets));
        }
        // The batch's own length is tried first, because a record's value may look like a batch.
        let is_length_right = match flaw {
            Flaw::Invalid(_) | Flaw::Length(_) => {
                let len = self.window.len;
                is_first && size > 0 && (next == len || (next < len && self.batch_at(next)?.is_ok()))
            }
            _ => true,
        };
        if is_length_right {
            self.position = next;
            return Ok(());
        }
        let offsets = self.previous.end..self.end;
        let bytes = self.window.read(position + 1, BLOCK)?;
        let is_candidate =
            |frame: &[u8]| peek(frame).is_ok_and(|it| it.magic == 2 && offsets.contains(&it.base_offset));
        let searched = if bytes.len() < BLOCK { bytes.len() } else { BLOCK + 1 - FRAME_SIZE };
        self.position += 1 + bytes.windows(FRAME_SIZE).position(is_candidate).unwrap_or(searched) as u32;
        Ok(())
    }

    /// Ends a scan of the whole file, which should have `expected_size` bytes. Without that size, any gap at the end is a hole.
    pub(super) fn into_damage(mut self, expected_size: Option<u32>) -> SegmentDamage {
        let (len, valid_end) = (self.window.len, self.previous.end);
        let valid_len = self.open.as_ref().map_or(len, |open| open.position);
        let end = if expected_size == Some(valid_len) { valid_end } else { self.end };
        if valid_end < end || valid_len < len {
            let reason = match self.open {
                Some(open) => open.reason,
                None if len == 0 => "the file is missing or empty".to_owned(),
                None => "the file ends early".to_owned(),
            };
            self.holes.push(Hole { offsets: valid_end..end, bytes: valid_len..len, reason });
        }
        match expected_size {
            Some(expected) if expected != len && self.holes.is_empty() => {
                let reason = format!("the file has {len} bytes instead of {expected}");
                SegmentDamage { expected_size, ..SegmentDamage::whole(self.base..self.end, len, reason) }
            }
            _ => SegmentDamage { holes: self.holes, end, expected_size, is_cached: false },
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
    medium: Medium,
}

impl Window {
    /// Returns `wanted` bytes from `position` on, or all that are left. Bytes that the disk cannot read are zeros.
    fn read(&mut self, position: u32, wanted: usize) -> Result<&[u8], Error> {
        let left = (self.len - position) as usize;
        let wanted = wanted.min(left);
        let skipped = position.checked_sub(self.start).map_or(usize::MAX, |skipped| skipped as usize);
        if skipped.saturating_add(wanted) > self.buffer.len() {
            self.buffer.drain(..skipped.min(self.buffer.len()));
            self.start = position;
            let kept = self.buffer.len();
            self.buffer.resize(wanted.max(kept + CHUNK).min(left), 0);
            let filled = self.fill(kept);
            filled
                .inspect_err(|_| self.buffer.clear())
                .map_err(|source| Error::io("read", &self.path, source))?;
        }
        Ok(&self.buffer[(position - self.start) as usize..][..wanted])
    }

    /// Fills the buffer after its first `kept` bytes.
    fn fill(&mut self, kept: usize) -> io::Result<()> {
        let read = |buffer: &mut [u8], position: u64| {
            let count = self.medium.read(&*self.file, buffer, position)?;
            buffer[count..].fill(0);
            Ok(())
        };
        let (mut rest, mut position) = (&mut self.buffer[kept..], u64::from(self.start) + kept as u64);
        match read(rest, position) {
            Err(error) if is_bad_sector(&error) => {}
            done => return done,
        }
        while !rest.is_empty() {
            let block;
            (block, rest) = rest.split_at_mut((BLOCK - position as usize % BLOCK).min(rest.len()));
            match read(block, position) {
                Err(error) if is_bad_sector(&error) => block.fill(0),
                done => done?,
            }
            position += block.len() as u64;
        }
        Ok(())
    }
}
