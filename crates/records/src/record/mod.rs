//! The records of a magic 2 batch, read one after the other without copying.
//!
//! ```text
//! varint  length of what follows
//! i8      attributes, unused
//! varlong timestamp, counted from the batch's base timestamp
//! varint  offset, counted from the batch's base offset
//! varint  key length (negative: null), key
//! varint  value length (negative: null), value
//! varint  number of headers; each: varint key length, key, varint value length (negative: null), value
//! ```
//!
//! Every returned record is fully validated, including its headers. Headers keep their order, and duplicate
//! keys are preserved.

mod iter;
mod skim;
mod stream;

use crate::varint;
use ottla_base::ids::{Offset, Sequence, TimestampMs};

pub use iter::{RecordCursor, RecordIter};
pub(crate) use skim::{Skimmed, skim_record};
pub(crate) use stream::{RecordStream, StreamError};

/// The reason why a record is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RecordFault {
    /// A number, key, value or header runs over the end of the record, or a number is malformed.
    #[error("a record field extends past the end of the record")]
    Overrun,
    /// The record's own length is negative or larger than what is left of the batch.
    #[error("invalid record size {size}: {left} bytes are left in the batch")]
    BadSize {
        /// The record's length field.
        size: i32,
        /// Bytes left.
        left: usize,
    },
    /// The record's fields are shorter than its declared length.
    #[error("invalid record size {size}: its fields take {read} bytes")]
    Slack {
        /// The record's length field.
        size: usize,
        /// Bytes its fields take.
        read: usize,
    },
    /// A negative number of headers, or more than the record has bytes for.
    #[error("invalid number of record headers {count}")]
    BadHeaderCount {
        /// The number of headers.
        count: i32,
    },
    /// A header with a negative key length.
    #[error("invalid negative header key size {size}")]
    BadHeaderKey {
        /// The key length.
        size: i32,
    },
    /// The batch's record count is negative.
    #[error("invalid record count {count}")]
    BadCount {
        /// The batch's count.
        count: i32,
    },
    /// There are extra bytes after the batch's last record.
    #[error("incorrect declared batch size: {left} bytes remain after the last record")]
    TrailingBytes {
        /// Bytes left.
        left: usize,
    },
}

/// An invalid record and its index in the batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("record {index}: {fault}")]
pub struct RecordError {
    /// Index of the record in its batch, from 0.
    pub index: i32,
    /// The cause.
    #[source]
    pub fault: RecordFault,
}

/// One record, borrowed from its batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Record<'a> {
    /// The record's attributes byte; Kafka writes 0.
    pub attributes: i8,
    /// Absolute offset.
    pub offset: Offset,
    /// The producer's timestamp, or the batch's append time.
    pub timestamp: TimestampMs,
    /// Sequence, −1 if the batch has none.
    pub sequence: Sequence,
    /// The key; `None` for a null key.
    pub key: Option<&'a [u8]>,
    /// The value; `None` for a null value, which is a tombstone on a compacted topic.
    pub value: Option<&'a [u8]>,
    /// The headers, in order.
    pub headers: Headers<'a>,
    /// Bytes the record takes in the (decompressed) batch, its length field included.
    pub size_in_bytes: usize,
}

/// The headers of a record. Iterating never fails: they were checked with the record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Headers<'a> {
    count: usize,
    bytes: &'a [u8],
}

/// One header of a record. Keys are UTF-8 when written by Kafka's clients, but nothing enforces it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Header<'a> {
    /// The key, possibly empty; several headers may have the same.
    pub key: &'a [u8],
    /// The value; `None` for a null value.
    pub value: Option<&'a [u8]>,
}

impl<'a> Headers<'a> {
    /// Returns the number of headers.
    pub fn len(&self) -> usize {
        self.count
    }

    /// Whether there are no headers.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// The headers in the order they were written.
    pub fn iter(&self) -> HeaderIter<'a> {
        HeaderIter { left: self.count, bytes: self.bytes, at: 0 }
    }
}

impl<'a> IntoIterator for Headers<'a> {
    type Item = Header<'a>;
    type IntoIter = HeaderIter<'a>;

    fn into_iter(self) -> HeaderIter<'a> {
        self.iter()
    }
}

/// Iterator over [`Headers`].
#[derive(Debug, Clone)]
pub struct HeaderIter<'a> {
    left: usize,
    bytes: &'a [u8],
    at: usize,
}

impl<'a> Iterator for HeaderIter<'a> {
    type Item = Header<'a>;

    fn next(&mut self) -> Option<Header<'a>> {
        if self.left == 0 {
            return None;
        }
        self.left -= 1;
        Some(read_header(self.bytes, &mut self.at).expect("RECORDS-3: headers are checked with their record"))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left, Some(self.left))
    }
}

impl ExactSizeIterator for HeaderIter<'_> {}

/// A record as encoded, with deltas instead of absolute values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RawRecord<'a> {
    pub(crate) attributes: i8,
    pub(crate) timestamp_delta: i64,
    pub(crate) offset_delta: i32,
    pub(crate) key: Option<&'a [u8]>,
    pub(crate) value: Option<&'a [u8]>,
    pub(crate) headers: Headers<'a>,
}

/// Reads and validates the record at `*at`, and advances `*at` past it.
#[inline(always)]
pub(crate) fn read_record<'a>(body: &'a [u8], at: &mut usize) -> Result<RawRecord<'a>, RecordFault> {
    match skim::Short::find(body, *at) {
        Some(short) => {
            *at = short.end;
            Ok(short.read(body))
        }
        None => read_any_record(body, at),
    }
}

/// The general case of [`read_record`], without the fast path for short records.
fn read_any_record<'a>(body: &'a [u8], at: &mut usize) -> Result<RawRecord<'a>, RecordFault> {
    let size = varint::read_i32(body, at).map_err(|_| RecordFault::Overrun)?;
    let left = body.len() - *at;
    // A negative size becomes huge as an unsigned number, so one comparison is enough.
    if size as u32 as usize > left {
        return Err(RecordFault::BadSize { size, left });
    }
    let record = &body[*at..*at + size as usize];
    *at += size as usize;

    let attributes = *record.first().ok_or(RecordFault::Overrun)? as i8;
    let mut pos = 1;
    let timestamp_delta = varint::read_i64(record, &mut pos).map_err(|_| RecordFault::Overrun)?;
    let offset_delta = varint::read_i32(record, &mut pos).map_err(|_| RecordFault::Overrun)?;
    let key = read_nullable(record, &mut pos)?;
    let value = read_nullable(record, &mut pos)?;
    let count = varint::read_i32(record, &mut pos).map_err(|_| RecordFault::Overrun)?;
    let headers = if count == 0 { Headers::default() } else { read_headers(record, &mut pos, count)? };
    if pos != record.len() {
        return Err(RecordFault::Slack { size: record.len(), read: pos });
    }
    Ok(RawRecord { attributes, timestamp_delta, offset_delta, key, value, headers })
}

#[inline]
fn read_nullable<'a>(record: &'a [u8], pos: &mut usize) -> Result<Option<&'a [u8]>, RecordFault> {
    let length = varint::read_i32(record, pos).map_err(|_| RecordFault::Overrun)?;
    if length < 0 {
        return Ok(None);
    }
    let bytes = record[*pos..].get(..length as usize).ok_or(RecordFault::Overrun)?;
    *pos += length as usize;
    Ok(Some(bytes))
}

#[cold]
fn read_headers<'a>(record: &'a [u8], pos: &mut usize, count: i32) -> Result<Headers<'a>, RecordFault> {
    let start = *pos;
    // Every header takes at least two bytes.
    if count < 0 || count as usize > (record.len() - start) / 2 {
        return Err(RecordFault::BadHeaderCount { count });
    }
    for _ in 0..count {
        read_header(record, pos)?;
    }
    Ok(Headers { count: count as usize, bytes: &record[start..*pos] })
}

fn read_header<'a>(record: &'a [u8], pos: &mut usize) -> Result<Header<'a>, RecordFault> {
    let size = varint::read_i32(record, pos).map_err(|_| RecordFault::Overrun)?;
    if size < 0 {
        return Err(RecordFault::BadHeaderKey { size });
    }
    let key = record[*pos..].get(..size as usize).ok_or(RecordFault::Overrun)?;
    *pos += size as usize;
    Ok(Header { key, value: read_nullable(record, pos)? })
}
