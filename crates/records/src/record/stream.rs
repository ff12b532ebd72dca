//! Streams the records of a large compressed batch, keeping only the fields that validation needs.

use std::io::{BufRead, BufReader, Read, Take};

use super::skim::Skimmed;
use super::{RecordError, RecordFault, skim_record};
use crate::compress::{DecompressError, streaming};
use crate::{Batch, Compression, varint};

/// The buffer size. A longer record is skipped in pieces.
const PIECE_BYTES: usize = 256 << 10;

/// A streaming reader of a batch's records.
pub(crate) struct RecordStream<'a> {
    codec: Compression,
    reader: BufReader<Take<Box<dyn Read + 'a>>>,
    index: i32,
}

/// An invalid record or a decompression error.
pub(crate) enum StreamError {
    Record(RecordError),
    Body(DecompressError),
}

enum Fault {
    Record(RecordFault),
    Body(DecompressError),
}

impl From<RecordFault> for Fault {
    fn from(fault: RecordFault) -> Fault {
        Fault::Record(fault)
    }
}

impl<'a> RecordStream<'a> {
    /// Creates a stream that ends soon after `cap` decompressed bytes.
    pub(crate) fn new(batch: &Batch<'a>, codec: Compression, cap: usize) -> RecordStream<'a> {
        let body = streaming::reader(codec, batch.body()).take((cap as u64).saturating_add(1));
        RecordStream { codec, reader: BufReader::with_capacity(PIECE_BYTES, body), index: 0 }
    }

    /// Returns whether more bytes than the cap were decompressed.
    pub(crate) fn exceeds_cap(&self) -> bool {
        self.reader.get_ref().limit() == 0
    }

    /// The next record.
    pub(crate) fn skim(&mut self) -> Result<Skimmed, StreamError> {
        let skimmed = self.next().map_err(|fault| self.stream_error(fault))?;
        self.index += 1;
        Ok(skimmed)
    }

    /// Skips the next record. If it is larger than `max` bytes, returns its size instead.
    pub(crate) fn skim_within(&mut self, max: usize) -> Result<Option<usize>, StreamError> {
        let mut unlimited = u64::MAX;
        let size = self.number(&mut unlimited).and_then(|size| {
            let size = usize::try_from(size).map_err(|_| RecordFault::Overrun)?;
            if size <= max {
                self.consume(size as u64)?;
            }
            Ok(size)
        });
        let size = size.map_err(|fault| self.stream_error(fault))?;
        self.index += 1;
        Ok(Some(size).filter(|size| *size > max))
    }

    /// Checks that nothing follows the last record.
    pub(crate) fn end(mut self) -> Result<(), StreamError> {
        let left = self.buffered().map(<[u8]>::len);
        self.index = (self.index - 1).max(0);
        match left {
            Ok(0) => Ok(()),
            Ok(left) => Err(self.stream_error(RecordFault::TrailingBytes { left }.into())),
            Err(fault) => Err(self.stream_error(fault)),
        }
    }

    fn stream_error(&self, fault: Fault) -> StreamError {
        match fault {
            Fault::Record(fault) => StreamError::Record(RecordError { index: self.index, fault }),
            Fault::Body(error) => StreamError::Body(error),
        }
    }

    fn buffered(&mut self) -> Result<&[u8], Fault> {
        self.reader.fill_buf().map_err(|error| Fault::Body(streaming::fault(self.codec, &error)))
    }

    fn next(&mut self) -> Result<Skimmed, Fault> {
        let mut size = 0;
        // Fast path: nearly every record is entirely in the buffer.
        if let Ok(skimmed) = skim_record(self.buffered()?, &mut size) {
            self.reader.consume(size);
            return Ok(skimmed);
        }
        let mut unlimited = u64::MAX;
        let size = self.number(&mut unlimited)?;
        let left = &mut u64::try_from(size).map_err(|_| RecordFault::Overrun)?;
        self.byte(left)?;
        let (timestamp_delta, offset_delta) = (self.number(left)?, self.number(left)?);
        let has_key = self.pass(left)?;
        self.pass(left)?;
        for _ in 0..self.number(left)? {
            if !self.pass(left)? {
                return Err(RecordFault::BadHeaderKey { size: -1 }.into());
            }
            self.pass(left)?;
        }
        if *left > 0 {
            return Err(RecordFault::Overrun.into());
        }
        let offset_delta = i32::try_from(offset_delta).map_err(|_| RecordFault::Overrun)?;
        Ok(Skimmed { timestamp_delta, offset_delta, has_key })
    }

    fn byte(&mut self, left: &mut u64) -> Result<u8, Fault> {
        let byte = *self.buffered()?.first().ok_or(RecordFault::Overrun)?;
        *left = left.checked_sub(1).ok_or(RecordFault::Overrun)?;
        self.reader.consume(1);
        Ok(byte)
    }

    fn number(&mut self, left: &mut u64) -> Result<i64, Fault> {
        let mut bytes = [0; 10];
        for byte in &mut bytes {
            *byte = self.byte(left)?;
            if *byte < 0x80 {
                break;
            }
        }
        varint::read_i64(&bytes, &mut 0).map_err(|_| RecordFault::Overrun.into())
    }

    /// Skips a key or value. Returns whether it was non-null.
    fn pass(&mut self, left: &mut u64) -> Result<bool, Fault> {
        let Ok(length) = u64::try_from(self.number(left)?) else { return Ok(false) };
        *left = left.checked_sub(length).ok_or(RecordFault::Overrun)?;
        self.consume(length).map(|()| true)
    }

    fn consume(&mut self, mut length: u64) -> Result<(), Fault> {
        while length > 0 {
            let piece = (self.buffered()?.len() as u64).min(length);
            if piece == 0 {
                return Err(RecordFault::Overrun.into());
            }
            self.reader.consume(piece as usize);
            length -= piece;
        }
        Ok(())
    }
}
