//! Streams the records of a large compressed batch, keeping only the fields that validation and compaction need.

use std::io::{self, BufRead, BufReader, Read, Take};

use super::skim::Skimmed;
use super::{Headers, Record, RecordError, RecordFault, skim_record};
use crate::compress::{DecompressError, streaming};
use crate::validate::{MAX_COMPACTED_BYTES, MAX_COMPACTED_KEY_BYTES};
use crate::{Batch, BatchHeader, Compression, TimestampType, varint};
use ottla_base::ids::{NO_SEQUENCE, add_sequence};

/// The buffer size. A longer record is skipped in pieces.
const PIECE_BYTES: usize = 256 << 10;

/// A streaming reader of a batch's records.
pub(crate) struct RecordStream<'a> {
    codec: Compression,
    reader: BufReader<Take<Box<dyn Read + 'a>>>,
    index: i32,
    /// Whether the limits of a compacted topic apply.
    is_compacted: bool,
}

/// An invalid record or a decompression error.
pub(crate) enum StreamError {
    Record(RecordError),
    Body(DecompressError),
}

/// The fields of a record that is not held in memory.
struct Outline {
    skimmed: Skimmed,
    attributes: i8,
    has_value: bool,
    /// The size without the length field.
    size: usize,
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
    /// Creates a stream. With `is_compacted`, it ends soon after [`MAX_COMPACTED_BYTES`], and fails for a larger key than
    /// [`MAX_COMPACTED_KEY_BYTES`].
    pub(crate) fn new(batch: &Batch<'a>, codec: Compression, is_compacted: bool) -> RecordStream<'a> {
        let cap = if is_compacted { MAX_COMPACTED_BYTES as u64 + 1 } else { u64::MAX };
        let body = streaming::reader(codec, batch.body()).take(cap);
        RecordStream { codec, reader: BufReader::with_capacity(PIECE_BYTES, body), index: 0, is_compacted }
    }

    /// The next record.
    pub(crate) fn skim(&mut self) -> Result<Skimmed, StreamError> {
        let skimmed = self.next().map_err(|fault| self.stream_error(fault))?;
        self.index += 1;
        Ok(skimmed)
    }

    /// Returns the next record with its key, which is put into `key`. It has no headers, and a value that is not null is empty.
    pub(crate) fn abridged<'k>(
        &mut self,
        header: &BatchHeader,
        key: &'k mut Vec<u8>,
    ) -> Result<Record<'k>, StreamError> {
        key.clear();
        let outline = self.outline(Some(key)).map_err(|fault| self.stream_error(fault))?;
        self.index += 1;
        let Skimmed { timestamp_delta, offset_delta, has_key } = outline.skimmed;
        Ok(Record {
            attributes: outline.attributes,
            offset: header.base_offset.wrapping_add(offset_delta.into()),
            timestamp: match header.timestamp_type() {
                TimestampType::LogAppendTime => header.max_timestamp,
                TimestampType::CreateTime => header.base_timestamp.wrapping_add(timestamp_delta),
            },
            sequence: match header.base_sequence {
                base if base >= 0 => add_sequence(base, offset_delta),
                _ => NO_SEQUENCE,
            },
            key: has_key.then_some(&key[..]),
            value: outline.has_value.then_some(&[]),
            headers: Headers::default(),
            size_in_bytes: outline.size + varint::size_of_i64(outline.size as i64),
        })
    }

    /// Returns a reader of the records for which `kept` gives true, with `retime` applied to their timestamp deltas. The
    /// records must be valid.
    pub(crate) fn select(self, kept: impl Iterator<Item = bool>, retime: impl Fn(i64) -> i64) -> impl Read {
        Selection { stream: self, kept, retime, head: io::Cursor::default(), left: 0 }
    }

    /// Skips the next record. If it is larger than `max` bytes, returns its size instead.
    pub(crate) fn skim_within(&mut self, max: usize) -> Result<Option<usize>, StreamError> {
        let mut unlimited = u64::MAX;
        let size = self.number(&mut unlimited).and_then(|size| {
            let size = usize::try_from(size).map_err(|_| RecordFault::Overrun)?;
            if size <= max {
                self.copy(size as u64, None)?;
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
            Ok(0) if self.reader.get_ref().limit() > 0 => Ok(()),
            Ok(left) => Err(self.stream_error(RecordFault::TrailingBytes { left }.into())),
            Err(fault) => Err(self.stream_error(fault)),
        }
    }

    fn stream_error(&self, fault: Fault) -> StreamError {
        match fault {
            _ if self.reader.get_ref().limit() == 0 => {
                StreamError::Body(DecompressError::TooLarge { cap: MAX_COMPACTED_BYTES })
            }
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
        Ok(self.outline(None)?.skimmed)
    }

    /// Reads a record in pieces, and appends its key to `key`.
    fn outline(&mut self, key: Option<&mut Vec<u8>>) -> Result<Outline, Fault> {
        let mut unlimited = u64::MAX;
        let size = usize::try_from(self.number(&mut unlimited)?).map_err(|_| RecordFault::Overrun)?;
        let left = &mut (size as u64);
        let attributes = self.byte(left)? as i8;
        let (timestamp_delta, offset_delta) = (self.number(left)?, self.number(left)?);
        let key_bytes = self.length(left)?;
        if self.is_compacted && key_bytes > Some(MAX_COMPACTED_KEY_BYTES as u64) {
            return Err(Fault::Body(DecompressError::TooLarge { cap: MAX_COMPACTED_KEY_BYTES }));
        }
        self.copy(key_bytes.unwrap_or(0), key)?;
        let (has_key, has_value) = (key_bytes.is_some(), self.pass(left)?);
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
        Ok(Outline {
            skimmed: Skimmed { timestamp_delta, offset_delta, has_key },
            attributes,
            has_value,
            size,
        })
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

    /// Reads the length of a key or value, which is `None` for null.
    fn length(&mut self, left: &mut u64) -> Result<Option<u64>, Fault> {
        let Ok(length) = u64::try_from(self.number(left)?) else { return Ok(None) };
        *left = left.checked_sub(length).ok_or(RecordFault::Overrun)?;
        Ok(Some(length))
    }

    /// Skips a key or value. Returns whether it was non-null.
    fn pass(&mut self, left: &mut u64) -> Result<bool, Fault> {
        let length = self.length(left)?;
        self.copy(length.unwrap_or(0), None).map(|()| length.is_some())
    }

    /// Consumes `length` bytes, and appends them to `to`.
    fn copy(&mut self, mut length: u64, mut to: Option<&mut Vec<u8>>) -> Result<(), Fault> {
        while length > 0 {
            let buffered = self.buffered()?;
            let piece = (buffered.len() as u64).min(length);
            if let Some(to) = &mut to {
                to.extend_from_slice(&buffered[..piece as usize]);
            }
            if piece == 0 {
                return Err(RecordFault::Overrun.into());
            }
            self.reader.consume(piece as usize);
            length -= piece;
        }
        Ok(())
    }
}

/// See [`RecordStream::select`].
struct Selection<'a, K, T> {
    stream: RecordStream<'a>,
    kept: K,
    retime: T,
    /// The rewritten length, attributes and timestamp delta of the current record.
    head: io::Cursor<Vec<u8>>,
    /// The bytes of the current record that follow its head.
    left: u64,
}

impl<K: Iterator<Item = bool>, T: Fn(i64) -> i64> Selection<'_, K, T> {
    /// Moves to the next retained record, if there is one.
    fn advance(&mut self) -> Result<(), Fault> {
        for is_kept in &mut self.kept {
            let mut unlimited = u64::MAX;
            let mut left = self.stream.number(&mut unlimited)? as u64;
            if !is_kept {
                self.stream.copy(left, None)?;
                continue;
            }
            let attributes = self.stream.byte(&mut left)?;
            let delta = (self.retime)(self.stream.number(&mut left)?);
            self.head.set_position(0);
            let head = self.head.get_mut();
            head.clear();
            varint::write_i64(head, (left + 1) as i64 + varint::size_of_i64(delta) as i64);
            head.push(attributes);
            varint::write_i64(head, delta);
            self.left = left;
            break;
        }
        Ok(())
    }
}

impl<K: Iterator<Item = bool>, T: Fn(i64) -> i64> Read for Selection<'_, K, T> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        // Fill `out`, so that the compressor is not called for each small record.
        let mut filled = 0;
        while filled < out.len() {
            if self.left == 0 {
                self.advance().map_err(|_| io::ErrorKind::InvalidData)?;
            }
            let head = self.head.read(&mut out[filled..])?;
            let rest = (&mut self.stream.reader).take(self.left).read(&mut out[filled + head..])?;
            if head + rest == 0 {
                break;
            }
            self.left -= rest as u64;
            filled += head + rest;
        }
        Ok(filled)
    }
}
