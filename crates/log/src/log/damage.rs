//! Tells damage to durable records, which keeps a log from opening, from the torn tail that a crash leaves.
//!
//! Recovery removes a torn tail with everything after it. So whatever may have been durable counts as damage.

use std::io;
use std::path::PathBuf;

use ottla_base::ids::Offset;
use ottla_base::mutant;
use ottla_records::Entry;
use ottla_records::batch::{BatchHeader, FRAME_SIZE, HEADER_SIZE, LOG_OVERHEAD, MAGIC, peek};

use super::Log;
use super::open::OpenOptions;
use crate::error::Error;
use crate::fs::DiskFile;
use crate::index::{FileKind, SegmentFiles};
use crate::verify::LARGE_BATCH;

/// The smallest unit that a disk writes.
const SECTOR: usize = 512;

/// The first invalid batch of a segment.
#[derive(Debug)]
pub(super) struct InvalidBatch {
    pub(super) position: u32,
    pub(super) reason: String,
    /// The batch's end position, if all of it was written and has changed since.
    pub(super) altered_until: Option<u64>,
}

/// Whether a power loss can explain the bytes of a batch at `position`, which should begin at offset `base`: a sector that was never
/// written reads as zeros.
pub(super) fn has_blank_sector(
    file: &dyn DiskFile,
    bytes: &[u8],
    position: u32,
    base: Offset,
) -> io::Result<bool> {
    let is_blank = |bytes: &[u8]| bytes.iter().all(|byte| *byte == 0);
    let (head, rest) = bytes.split_at((SECTOR - position as usize % SECTOR).min(bytes.len()));
    let (sectors, tail) = rest.as_chunks::<SECTOR>();
    // An intact batch begins and ends with zeros, which may be all that it has in a sector.
    if (is_blank(head) && !base.to_be_bytes().starts_with(head)) || sectors.iter().any(|it| is_blank(it)) {
        return Ok(true);
    }
    if tail.is_empty() {
        return Ok(false);
    }
    let mut last = [0; SECTOR];
    file.read_stored_at(&mut last, u64::from(position) + (bytes.len() - tail.len()) as u64)?;
    Ok(is_blank(&last))
}

/// Returns the end of the invalid batch at `position` of a file of `len` bytes, if its CRC shows that only its base offset, length
/// or magic has changed. It should begin at offset `base`.
pub(super) fn end_by_crc(
    file: &dyn DiskFile,
    (position, len): (u32, u64),
    base: Offset,
) -> io::Result<Option<u64>> {
    let mut header = [0; HEADER_SIZE];
    if file.read_stored_at(&mut header, position.into())? < HEADER_SIZE
        || has_blank_sector(file, &header, position, base)?
    {
        return Ok(None);
    }
    let mut bytes =
        vec![0; (len - u64::from(position)).clamp(HEADER_SIZE as u64, LARGE_BATCH as u64) as usize];
    file.read_stored_at(&mut bytes, position.into())?;
    let set_size = |bytes: &mut [u8], size: usize| {
        bytes[8..LOG_OVERHEAD].copy_from_slice(&((size - LOG_OVERHEAD) as u32).to_be_bytes());
    };
    bytes[..8].copy_from_slice(&base.to_be_bytes());
    bytes[FRAME_SIZE - 1] = MAGIC as u8;
    set_size(&mut bytes, HEADER_SIZE);
    let Ok(header) = BatchHeader::parse(&bytes) else { return Ok(None) };
    let is_next =
        |frame: &[u8]| peek(frame).is_ok_and(|it| it.base_offset == header.last_offset().saturating_add(1));
    let size =
        bytes[HEADER_SIZE..].windows(FRAME_SIZE).position(is_next).map_or(bytes.len(), |at| HEADER_SIZE + at);
    set_size(&mut bytes, size);
    let is_whole = Entry::parse(&bytes).is_ok_and(|entry| entry.verify().is_ok());
    Ok(is_whole.then_some(u64::from(position) + size as u64))
}

impl Log {
    /// Whether the segment at index `at`, a file of `len` bytes whose valid batches end at offset `end`, may be truncated at
    /// `invalid`.
    pub(super) fn is_torn_tail(
        &self,
        (at, len): (usize, u64),
        end: Offset,
        invalid: &InvalidBatch,
        options: &OpenOptions,
    ) -> bool {
        if options.recovery_point == 0 && mutant::is("damaged-log-opened-as-new") {
            return true;
        }
        let is_last = at + 1 == self.segments.len();
        let is_trusted = options.clean || at < self.segment_at(options.recovery_point);
        if !self.may_end_at(at, end, options) || (is_trusted && !is_last) {
            return false;
        }
        let Some(until) = invalid.altered_until else {
            return !(options.clean && options.is_recovery_point_lost());
        };
        if is_last && until < len {
            // The batches after it may have been synced one by one, or before a checkpoint that is lost.
            return self.config.flush_messages > 1 && !options.is_recovery_point_lost() && !options.clean;
        }
        !options.clean && !self.has_records_after(at)
    }

    /// Whether recovery may remove everything after offset `end` of the segment at index `at`.
    pub(super) fn may_end_at(&self, at: usize, end: Offset, options: &OpenOptions) -> bool {
        match options.is_recovery_point_lost() {
            true => !self.has_records_after(at),
            false => end >= options.recovery_point,
        }
    }

    fn has_records_after(&self, at: usize) -> bool {
        self.segments[at + 1..].iter().any(|segment| segment.size > 0)
    }

    /// Fails if an index before the first segment has lost its log file. The log start offset would rise, and the followers
    /// would delete their copies. The indexes of an interrupted deletion are already removed.
    pub(super) fn check_for_missing_start(&self, orphans: &[(Offset, PathBuf)]) -> Result<(), Error> {
        let Some(first) = self.segments.first().filter(|first| first.base > self.start) else {
            return Ok(());
        };
        let Some((base, index)) = orphans.iter().find(|(base, _)| *base < first.base) else { return Ok(()) };
        let reason = format!("the file is missing, and with it the offsets {base} to {}", first.base - 1);
        Err(Error::corrupt(&index.with_extension("log"), 0, reason))
    }

    /// Fails if the log file of a durable segment is missing between two others. `bases` are the offsets of the files that
    /// such a segment would have left behind, and whether each is an index rather than a producer snapshot.
    pub(super) fn check_for_missing_segments(
        &self,
        bases: impl Iterator<Item = (Offset, bool)>,
        options: &OpenOptions,
    ) -> Result<(), Error> {
        for (base, is_index) in bases {
            let at = self.segment_at(base);
            let [previous, next, ..] = &self.segments[at.min(self.segments.len())..] else { continue };
            let is_durable = options.clean || base < options.recovery_point;
            if !is_durable || base <= previous.base || next.base <= self.start {
                continue;
            }
            let files = previous.files(&self.dir, &self.path);
            let end = previous.next_offset(files)?;
            // A snapshot may be left at the start of a gap.
            let is_gap = self.boundary_at(next.base).is_some_and(|it| it.previous_end == Some(end));
            // Apache Kafka keeps the snapshot of a shutdown until its next start, also if it compacts the records around it.
            if (end == base || (end < base && is_index)) && !is_gap {
                let reason =
                    format!("the file is missing, and with it the offsets {base} to {}", next.base - 1);
                return Err(SegmentFiles { base, ..files }.corrupt(FileKind::Log, 0, reason));
            }
        }
        Ok(())
    }
}
