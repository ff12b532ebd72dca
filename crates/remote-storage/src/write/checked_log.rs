//! Reads a local segment from start to end and checks its batches on the way, copying only their headers.
//!
//! Followers delete their copies of an uploaded segment, so a leader must not upload one that is corrupt.

use std::io;
use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Buf;
use crc_fast::{CrcAlgorithm, Digest};
use ottla_records::batch::{FRAME_SIZE, LOG_OVERHEAD, MAGIC, peek};
use ottla_records::{BatchHeader, HEADER_SIZE};
use ottla_tiering::RemoteSegment;

use crate::LogSource;

pub(super) struct CheckedLog {
    source: Arc<dyn LogSource>,
    size: usize,
    position: usize,
    /// The position of the current batch.
    batch_start: usize,
    /// The offsets that the next batch may have.
    offsets: RangeInclusive<i64>,
    header: Vec<u8>,
    /// Set once the header is complete.
    body: Option<Body>,
}

struct Body {
    end: usize,
    crc: Digest,
    expected: u32,
}

impl CheckedLog {
    pub(super) fn new(source: Arc<dyn LogSource>, segment: &RemoteSegment) -> CheckedLog {
        let (size, offsets) = (segment.size as usize, segment.start_offset..=segment.end_offset);
        CheckedLog { source, size, position: 0, batch_start: 0, offsets, header: Vec::new(), body: None }
    }

    pub(super) fn unread(&self) -> usize {
        self.size - self.position
    }

    /// Fills `buffer` with the next bytes. After an error, the upload must be abandoned.
    pub(super) fn read(&mut self, buffer: &mut [u8]) -> io::Result<()> {
        self.source.read_at(self.position as u64, buffer)?;
        self.check(buffer).map_err(|problem| {
            io::Error::other(format!(
                "the batch at position {} is corrupt: {problem}; move the leadership to a replica with an intact copy",
                self.batch_start
            ))
        })
    }

    fn check(&mut self, mut bytes: &[u8]) -> Result<(), String> {
        while !bytes.is_empty() {
            let wanted = match &self.body {
                Some(body) => body.end - self.position,
                None => self.header_size()? - self.header.len(),
            };
            let piece;
            (piece, bytes) = bytes.split_at(wanted.min(bytes.len()));
            self.position += piece.len();
            match &mut self.body {
                Some(body) => body.crc.update(piece),
                None => self.header.extend_from_slice(piece),
            }
            if self.body.is_none() && self.header.len() == self.header_size()? {
                self.body = Some(self.check_header()?);
            }
            if let Some(body) = self.body.as_ref().filter(|body| body.end == self.position) {
                if body.crc.finalize() as u32 != body.expected {
                    return Err("it fails its CRC".into());
                }
                (self.body, self.batch_start) = (None, self.position);
                self.header.clear();
            }
        }
        if self.position == self.size && self.batch_start < self.size {
            return Err("it is truncated".into());
        }
        Ok(())
    }

    /// Returns the number of bytes to collect, as far as those collected show it.
    fn header_size(&self) -> Result<usize, String> {
        match peek(&self.header) {
            Ok(frame) if frame.magic == MAGIC => Ok(HEADER_SIZE),
            Err(error) if !error.is_torn() => Err(error.to_string()),
            _ => Ok(FRAME_SIZE),
        }
    }

    fn check_header(&mut self) -> Result<Body, String> {
        let frame = peek(&self.header).map_err(|error| error.to_string())?;
        let (algorithm, crc_position, last) = if frame.magic == MAGIC {
            let header =
                BatchHeader::parse(&self.header).and_then(|header| header.check_offsets().map(|()| header));
            (CrcAlgorithm::Crc32Iscsi, FRAME_SIZE, header.map_err(|error| error.to_string())?.last_offset())
        } else {
            (CrcAlgorithm::Crc32IsoHdlc, LOG_OVERHEAD, frame.base_offset)
        };
        let end = self.batch_start + frame.size;
        if !(self.position..=self.size).contains(&end) {
            return Err("its length does not fit the segment".into());
        }
        if !self.offsets.contains(&frame.base_offset) || !self.offsets.contains(&last) {
            return Err(format!("its offsets {} to {last} are out of order", frame.base_offset));
        }
        self.offsets = last.saturating_add(1)..=*self.offsets.end();
        // In every format, the CRC covers all bytes after it.
        let mut covered = &self.header[crc_position..];
        let (expected, mut crc) = (covered.get_u32(), Digest::new(algorithm));
        crc.update(covered);
        Ok(Body { end, crc, expected })
    }
}
