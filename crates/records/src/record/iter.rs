//! Iteration over the records of a batch.

use super::{Record, RecordError, RecordFault, read_record};
use crate::batch::BatchHeader;
use crate::{Batch, Compression, TimestampType};
use ottla_base::ids::{NO_SEQUENCE, Offset, Sequence, TimestampMs, add_sequence};

/// An iterator over the records of one batch. It ends after the batch's record count or the first invalid
/// record.
///
/// As in Kafka, trailing bytes make the last record an error.
#[derive(Debug, Clone)]
pub struct RecordIter<'a> {
    body: &'a [u8],
    cursor: RecordCursor,
}

impl<'a> RecordIter<'a> {
    /// The records in `body`, which is the plain or decompressed body of the batch that `header` belongs to.
    #[inline]
    pub fn new(header: &BatchHeader, body: &'a [u8]) -> RecordIter<'a> {
        RecordIter { body, cursor: RecordCursor::new(header) }
    }
}

impl<'a> Iterator for RecordIter<'a> {
    type Item = Result<Record<'a>, RecordError>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        self.cursor.next(self.body)
    }
}

/// A [`RecordIter`] that does not borrow the body, so that both can be stored in one struct. The default has
/// no records.
#[derive(Debug, Clone, Default)]
pub struct RecordCursor {
    at: usize,
    index: i32,
    count: i32,
    failed: bool,
    base_offset: Offset,
    base_timestamp: TimestampMs,
    base_sequence: Sequence,
    append_time: Option<TimestampMs>,
}

impl RecordCursor {
    /// Creates a cursor before the first record of the batch.
    #[inline]
    pub fn new(header: &BatchHeader) -> RecordCursor {
        let append_time =
            (header.timestamp_type() == TimestampType::LogAppendTime).then_some(header.max_timestamp);
        RecordCursor {
            at: 0,
            index: 0,
            count: header.count,
            failed: false,
            base_offset: header.base_offset,
            base_timestamp: header.base_timestamp,
            base_sequence: header.base_sequence,
            append_time,
        }
    }

    /// Returns the number of remaining records, assuming that all are valid.
    #[inline]
    pub fn left(&self) -> usize {
        if self.failed { 0 } else { usize::try_from(self.count - self.index).unwrap_or(0) }
    }

    /// Returns the next record. Every call must pass the same `body`, the batch's decompressed body.
    #[inline(always)]
    pub fn next<'a>(&mut self, body: &'a [u8]) -> Option<Result<Record<'a>, RecordError>> {
        if self.failed {
            return None;
        }
        match self.read(body) {
            Ok(record) => record.map(Ok),
            Err(fault) => {
                self.failed = true;
                Some(Err(RecordError { index: self.index, fault }))
            }
        }
    }

    #[inline(always)]
    fn read<'a>(&mut self, body: &'a [u8]) -> Result<Option<Record<'a>>, RecordFault> {
        if self.index >= self.count {
            return match (self.count, body.len() - self.at) {
                (count, _) if count < 0 => Err(RecordFault::BadCount { count }),
                (_, 0) => Ok(None),
                (_, left) => Err(RecordFault::TrailingBytes { left }),
            };
        }
        let start = self.at;
        let raw = read_record(body, &mut self.at)?;
        if self.index + 1 == self.count && self.at != body.len() {
            return Err(RecordFault::TrailingBytes { left: body.len() - self.at });
        }
        self.index += 1;
        Ok(Some(Record {
            attributes: raw.attributes,
            offset: self.base_offset.wrapping_add(i64::from(raw.offset_delta)),
            timestamp: self.append_time.unwrap_or(self.base_timestamp.wrapping_add(raw.timestamp_delta)),
            sequence: match self.base_sequence {
                base if base >= 0 => add_sequence(base, raw.offset_delta),
                _ => NO_SEQUENCE,
            },
            key: raw.key,
            value: raw.value,
            headers: raw.headers,
            size_in_bytes: self.at - start,
        }))
    }
}

impl<'a> Batch<'a> {
    /// The records of a batch that is not compressed; `None` if it is: see
    /// [`Decompressor::records`](crate::compress::Decompressor::records), which reads both.
    pub fn plain_records(&self) -> Option<RecordIter<'a>> {
        (self.compression() == Some(Compression::None)).then(|| RecordIter::new(self.header(), self.body()))
    }
}
