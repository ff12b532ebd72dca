//! Reading record by record.

use std::fmt::Display;
use std::ops::Range;
use std::sync::Arc;

use ottla_base::ids::{Offset, TimestampMs};
use ottla_records::{Batch, Compression, Decompressor, HEADER_SIZE, Record, RecordCursor};

use super::CommitLogError;
use super::chunk::Chunk;
use super::shared::Handle;

/// The limit on a batch's decompressed size, far above any write buffer.
const MAX_DECOMPRESSED_BYTES: usize = 1 << 30;

/// A record read from a [`CommitLog`](crate::CommitLog).
///
/// It shares a read buffer (usually 256 KiB) with neighbouring records and keeps that buffer alive. Copy the
/// data out to keep a few records for a long time.
#[derive(Debug, Clone)]
pub struct CommitLogRecord {
    /// The record's offset.
    pub offset: Offset,
    /// The record's timestamp, in milliseconds since the Unix epoch.
    pub timestamp_ms: TimestampMs,
    bytes: Arc<Vec<u8>>,
    parts: Parts,
}

/// The positions of a record's key, value and headers in the read buffer.
#[derive(Debug, Clone)]
struct Parts {
    key: Option<Span>,
    value: Option<Span>,
    headers: Box<[(Span, Option<Span>)]>,
}

#[derive(Debug, Clone, Copy)]
struct Span {
    start: u32,
    len: u32,
}

impl Span {
    fn of(part: &[u8], bytes: &[u8]) -> Span {
        let start = part.as_ptr().addr() - bytes.as_ptr().addr();
        Span { start: start as u32, len: part.len() as u32 }
    }

    fn cut(self, bytes: &[u8]) -> &[u8] {
        &bytes[self.start as usize..][..self.len as usize]
    }
}

impl CommitLogRecord {
    /// Returns the key, or `None` if it is null.
    pub fn key(&self) -> Option<&[u8]> {
        self.parts.key.map(|key| key.cut(&self.bytes))
    }

    /// Returns the value, or `None` if it is null.
    pub fn value(&self) -> Option<&[u8]> {
        self.parts.value.map(|value| value.cut(&self.bytes))
    }

    /// Returns the headers in order.
    pub fn headers(&self) -> impl ExactSizeIterator<Item = (&[u8], Option<&[u8]>)> {
        self.parts
            .headers
            .iter()
            .map(|(key, value)| (key.cut(&self.bytes), value.map(|v| v.cut(&self.bytes))))
    }
}

/// A blocking reader that yields records in offset order up to the log end.
///
/// It verifies each batch and ends after the first error. It counts as a handle, so the log stays open
/// while it exists. As an iterator it yields owned records; [`Records::next_borrowed`] is cheaper if each
/// record is used only until the next.
#[derive(Debug)]
pub struct Records {
    pub(super) shared: Arc<Handle>,
    /// The offset after the last opened batch; initially the requested start offset.
    pub(super) next: Offset,
    /// The expected base offset of the next batch, if known.
    expected: Option<Offset>,
    /// The read buffer. `opened` and `position` are where the current and the next batch start in it.
    chunk: Chunk,
    opened: usize,
    position: usize,
    /// The remaining records of the current batch. `body` is their range in the chunk, or in `unpacked` if
    /// the batch is compressed.
    cursor: RecordCursor,
    body: Range<usize>,
    is_unpacked: bool,
    unpacked: Arc<Vec<u8>>,
    decompressor: Decompressor,
    pub(super) has_failed: bool,
}

impl Records {
    pub(super) fn new(shared: Arc<Handle>, from: Offset) -> Records {
        Records {
            shared,
            next: from,
            expected: None,
            chunk: Chunk::default(),
            opened: 0,
            position: 0,
            cursor: RecordCursor::default(),
            body: 0..0,
            is_unpacked: false,
            unpacked: Arc::default(),
            decompressor: Decompressor::new(),
            has_failed: false,
        }
    }

    /// Returns the next record, borrowed from the read buffer, without copying or reference counting.
    ///
    /// ```
    /// # use ottla_log::{CommitLog, CommitLogError};
    /// # fn count(log: &CommitLog) -> Result<usize, CommitLogError> {
    /// let mut records = log.read(0);
    /// let mut bytes = 0;
    /// while let Some(record) = records.next_borrowed() {
    ///     bytes += record?.value.unwrap_or_default().len();
    /// }
    /// # Ok(bytes)
    /// # }
    /// ```
    #[inline(always)]
    pub fn next_borrowed(&mut self) -> Option<Result<Record<'_>, CommitLogError>> {
        match self.ensure_record() {
            Ok(true) => self.pop_borrowed(),
            Ok(false) => None,
            Err(error) => Some(Err(error)),
        }
    }

    /// Returns the next record of the current batch. Inlining keeps its fields in registers and eliminates
    /// unused ones.
    #[inline(always)]
    fn pop_borrowed(&mut self) -> Option<Result<Record<'_>, CommitLogError>> {
        if self.cursor.left() == 0 {
            return None;
        }
        let bytes = if self.is_unpacked { &self.unpacked } else { &self.chunk.bytes };
        match self.cursor.next(&bytes[self.body.clone()])? {
            Ok(record) => Some(Ok(record)),
            Err(error) => {
                (self.has_failed, self.cursor) = (true, RecordCursor::default());
                Some(Err(self.chunk.corrupt(&self.shared, self.opened, &error)))
            }
        }
    }

    /// Like `pop_borrowed`, but returns an owned record.
    #[inline]
    pub(super) fn pop(&mut self) -> Option<Result<CommitLogRecord, CommitLogError>> {
        let bytes = if self.is_unpacked { &self.unpacked } else { &self.chunk.bytes }.clone();
        let record = match self.pop_borrowed()? {
            Ok(record) => record,
            Err(error) => return Some(Err(error)),
        };
        let span = |part| Span::of(part, &bytes);
        let headers = record.headers.iter().map(|header| (span(header.key), header.value.map(span)));
        let parts =
            Parts { key: record.key.map(span), value: record.value.map(span), headers: headers.collect() };
        Some(Ok(CommitLogRecord { offset: record.offset, timestamp_ms: record.timestamp, bytes, parts }))
    }

    /// Opens the next batch if the current one is exhausted. Returns whether a record is available.
    #[inline]
    pub(super) fn ensure_record(&mut self) -> Result<bool, CommitLogError> {
        if self.cursor.left() > 0 {
            return Ok(true);
        }
        if self.has_failed {
            return Ok(false);
        }
        self.advance().inspect_err(|_| self.has_failed = true)
    }

    /// Opens the next non-empty batch. Returns whether there was one.
    fn advance(&mut self) -> Result<bool, CommitLogError> {
        loop {
            let at = self.position;
            let corrupt = |error: &dyn Display| self.chunk.corrupt(&self.shared, at, error);
            match Batch::parse(&self.chunk.bytes[at..self.chunk.filled]) {
                Ok(batch) => {
                    if let Some(due) = self.expected.filter(|due| *due != batch.base_offset) {
                        let found = batch.base_offset;
                        return Err(corrupt(&format_args!(
                            "found a batch with base offset {found} where {due} was expected"
                        )));
                    }
                    self.is_unpacked = batch.compression() != Some(Compression::None);
                    let end = self.position + batch.size_in_bytes();
                    self.body = self.position + HEADER_SIZE..end;
                    if self.is_unpacked {
                        let body = self.decompressor.body(&batch, MAX_DECOMPRESSED_BYTES);
                        let body = body.map_err(|error| corrupt(&error))?;
                        self.body = 0..body.len();
                        match Arc::get_mut(&mut self.unpacked) {
                            Some(unpacked) => body.clone_into(unpacked),
                            None => self.unpacked = Arc::new(body.to_vec()),
                        }
                    }
                    let bytes = if self.is_unpacked { &self.unpacked } else { &self.chunk.bytes };
                    let mut cursor = RecordCursor::new(batch.header());
                    // Skip the records of the first batch that precede the requested offset.
                    let mut ahead = cursor.clone();
                    while let Some(record) = ahead.next(&bytes[self.body.clone()]) {
                        if record.map_err(|error| corrupt(&error))?.offset >= self.next {
                            break;
                        }
                        cursor = ahead.clone();
                    }
                    self.next = self.next.max(batch.next_offset());
                    // A batch copied from memory may still grow before it is written.
                    let is_followed = self.chunk.is_from_file && !self.shared.may_have_gaps();
                    self.expected = is_followed.then_some(batch.next_offset());
                    (self.opened, self.position) = (at, end);
                    self.cursor = cursor;
                    if self.cursor.left() > 0 {
                        return Ok(true);
                    }
                }
                // The chunk has ended.
                Err(error) if error.is_torn() => {
                    self.position = 0;
                    self.chunk.fill(&self.shared, self.next)?;
                    if self.chunk.filled == 0 {
                        return Ok(false);
                    }
                }
                Err(error) => return Err(corrupt(&error)),
            }
        }
    }
}

impl Iterator for Records {
    type Item = Result<CommitLogRecord, CommitLogError>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        match self.ensure_record() {
            Ok(true) => self.pop(),
            Ok(false) => None,
            Err(error) => Some(Err(error)),
        }
    }
}
