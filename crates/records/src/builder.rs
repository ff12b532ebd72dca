//! Builds magic 2 batches, record by record or by recompressing an existing batch.

mod write;

use std::io::{self, Read};

use crate::attributes::{Attributes, Compression, TimestampType};
use crate::batch::{ATTRIBUTES_AT, BatchHeader, HEADER_SIZE, LOG_OVERHEAD};
use crate::compress::{Compressor, DecompressError, Decompressor, streaming};
use crate::record::{Header, Record};
use crate::{Batch, crc, varint};
use ottla_base::ids::{
    LeaderEpoch, NO_LEADER_EPOCH, NO_PRODUCER_EPOCH, NO_PRODUCER_ID, NO_SEQUENCE, NO_TIMESTAMP, Offset,
    ProducerEpoch, ProducerId, Sequence, TimestampMs,
};
use write::{Out, RecordPrefix};

/// A record to append to a batch.
#[derive(Debug, Clone, Copy, Default)]
pub struct NewRecord<'a> {
    /// Milliseconds since the epoch; −1 for none.
    pub timestamp: TimestampMs,
    /// The key; `None` for a null key.
    pub key: Option<&'a [u8]>,
    /// The value; `None` for a null value (a tombstone).
    pub value: Option<&'a [u8]>,
    /// Headers, written in this order.
    pub headers: &'a [Header<'a>],
}

impl<'a> NewRecord<'a> {
    /// A record without headers.
    #[inline]
    pub fn new(timestamp: TimestampMs, key: Option<&'a [u8]>, value: Option<&'a [u8]>) -> NewRecord<'a> {
        NewRecord { timestamp, key, value, headers: &[] }
    }

    /// Returns the record's encoded size with these deltas, including its length field.
    pub fn size(&self, timestamp_delta: i64, offset_delta: i32) -> usize {
        let body = self.body_size(timestamp_delta, offset_delta);
        varint::size_of_i32(body as i32) + body
    }

    #[inline]
    fn body_size(&self, timestamp_delta: i64, offset_delta: i32) -> usize {
        let headers: usize = self
            .headers
            .iter()
            .map(|header| nullable_size(Some(header.key)) + nullable_size(header.value))
            .sum();
        1 + varint::size_of_i64(timestamp_delta)
            + varint::size_of_i32(offset_delta)
            + nullable_size(self.key)
            + nullable_size(self.value)
            + varint::size_of_i32(self.headers.len() as i32)
            + headers
    }
}

#[inline]
fn nullable_size(bytes: Option<&[u8]>) -> usize {
    bytes.map_or(1, |bytes| varint::size_of_i32(bytes.len() as i32) + bytes.len())
}

/// Builds one batch from records (Kafka: `MemoryRecordsBuilder`).
///
/// Configure it, append records in offset order, then call [`BatchBuilder::build`]. The batch must stay below
/// 2 GiB or appending panics; use [`BatchBuilder::size`] to bound it.
#[derive(Debug, Clone)]
pub struct BatchBuilder {
    header: BatchHeader,
    level: Option<i32>,
    /// Space for the header, then the records, then unused space.
    batch: Vec<u8>,
    /// The end of the records, or 0 if there are none.
    filled: usize,
    append_time: Option<TimestampMs>,
    last_offset: Option<Offset>,
}

impl BatchBuilder {
    /// A batch that starts at `base_offset`: uncompressed, CreateTime, no producer id, leader epoch −1.
    pub fn new(base_offset: Offset) -> BatchBuilder {
        BatchBuilder {
            header: BatchHeader {
                base_offset,
                length: 0,
                partition_leader_epoch: NO_LEADER_EPOCH,
                crc: 0,
                attributes: Attributes::default(),
                last_offset_delta: 0,
                base_timestamp: NO_TIMESTAMP,
                max_timestamp: NO_TIMESTAMP,
                producer_id: NO_PRODUCER_ID,
                producer_epoch: NO_PRODUCER_EPOCH,
                base_sequence: NO_SEQUENCE,
                count: 0,
            },
            level: None,
            batch: Vec::new(),
            filled: 0,
            append_time: None,
            last_offset: None,
        }
    }

    /// Reserves capacity for `bytes` of records.
    pub fn reserve(&mut self, bytes: usize) {
        self.batch.reserve(HEADER_SIZE + bytes);
    }

    /// Reuses `buffer`, overwriting its content, to avoid an allocation and cache misses.
    ///
    /// # Panics
    /// If a record was already appended.
    #[must_use]
    pub fn buffer(mut self, buffer: Vec<u8>) -> Self {
        assert_eq!(self.header.count, 0, "RECORDS-10: the buffer is set before the first record");
        self.batch = buffer;
        self
    }

    /// Sets the partition leader epoch.
    #[must_use]
    pub fn leader_epoch(mut self, epoch: LeaderEpoch) -> Self {
        self.header.partition_leader_epoch = epoch;
        self
    }

    /// Sets the fields of an idempotent producer.
    #[must_use]
    pub fn producer(mut self, id: ProducerId, epoch: ProducerEpoch, base_sequence: Sequence) -> Self {
        self.header.producer_id = id;
        self.header.producer_epoch = epoch;
        self.header.base_sequence = base_sequence;
        self
    }

    /// Marks the batch as part of a transaction.
    #[must_use]
    pub fn transactional(mut self, transactional: bool) -> Self {
        self.header.attributes = self.header.attributes.with_transactional(transactional);
        self
    }

    /// Marks the batch as one of control records.
    #[must_use]
    pub fn control(mut self, control: bool) -> Self {
        self.header.attributes = self.header.attributes.with_control(control);
        self
    }

    /// Sets compression and its level (`None`: the codec's default).
    #[must_use]
    pub fn compression(mut self, codec: Compression, level: Option<i32>) -> Self {
        self.header.attributes = self.header.attributes.with_compression(codec);
        self.level = level;
        self
    }

    /// Makes the batch LogAppendTime with this time for all its records.
    #[must_use]
    pub fn append_time(mut self, time: TimestampMs) -> Self {
        self.append_time = Some(time);
        self.header.attributes = self.header.attributes.with_timestamp_type(TimestampType::LogAppendTime);
        self
    }

    /// Sets the delete horizon (KIP-534), which replaces the base timestamp.
    ///
    /// # Panics
    /// If a record was already appended.
    #[must_use]
    pub fn delete_horizon(mut self, horizon: TimestampMs) -> Self {
        assert_eq!(self.header.count, 0, "RECORDS-10: the delete horizon is set before the first record");
        self.header.attributes = self.header.attributes.with_delete_horizon(true);
        self.header.base_timestamp = horizon;
        self
    }

    /// Sets the batch's last offset, to preserve its offset range after compaction has removed its last
    /// records.
    #[must_use]
    pub fn last_offset(mut self, offset: Offset) -> Self {
        self.last_offset = Some(offset);
        self
    }

    /// Appends a record at the next offset and returns that offset.
    #[inline]
    pub fn append(&mut self, record: &NewRecord<'_>) -> Offset {
        let offset = match self.header.count {
            0 => self.header.base_offset,
            _ => self.header.next_offset(),
        };
        self.append_at(offset, record);
        offset
    }

    /// Appends a record at `offset`.
    ///
    /// # Panics
    /// If `offset` is below the base offset, not above the previous record's, or more than `i32::MAX` above
    /// the base, or if the batch would reach 2 GiB.
    #[inline]
    pub fn append_at(&mut self, offset: Offset, record: &NewRecord<'_>) {
        let header = &mut self.header;
        assert!(
            offset >= header.base_offset && (header.count == 0 || offset > header.last_offset()),
            "RECORDS-11: offset {offset} does not follow those of the batch"
        );
        let offset_delta = i32::try_from(offset - header.base_offset)
            .expect("RECORDS-12: offsets of one batch lie within 31 bits");
        if header.count == 0 && !header.attributes.has_delete_horizon() {
            header.base_timestamp = record.timestamp;
        }
        header.last_offset_delta = offset_delta;
        header.count += 1;
        header.max_timestamp = header.max_timestamp.max(record.timestamp);

        let timestamp_delta = record.timestamp.wrapping_sub(header.base_timestamp);
        if let Some(prefix) = RecordPrefix::of(record, timestamp_delta, offset_delta) {
            return self.append_short(&prefix, record.value.unwrap_or_default());
        }
        let size = record.body_size(timestamp_delta, offset_delta);
        assert!(size < i32::MAX as usize - self.size(), "RECORDS-13: a batch stays below 2 GiB");
        let mut out = self.extend_by(varint::size_of_i32(size as i32) + size);
        out.record(record, size, timestamp_delta, offset_delta);
    }

    /// Fast path: appends a record that consists of a precomputed prefix and a value, with no key or headers.
    #[inline]
    fn append_short(&mut self, prefix: &RecordPrefix, value: &[u8]) {
        let (start, at) = (self.size(), prefix.len as usize);
        let size = at + value.len() + 1;
        assert!(size < i32::MAX as usize - start, "RECORDS-13: a batch stays below 2 GiB");
        // Always write the full 16 bytes of the prefix. The excess is overwritten by what follows.
        let end = start + size.max(RecordPrefix::MAX_LEN);
        if end > self.batch.len() {
            self.grow(end);
        }
        let out = &mut self.batch[start..end];
        out[..RecordPrefix::MAX_LEN].copy_from_slice(&prefix.bytes.to_le_bytes());
        out[at..size - 1].copy_from_slice(value);
        out[size - 1] = 0;
        self.filled = start + size;
    }

    /// Extends the batch by `size` bytes and returns them for writing.
    #[inline]
    fn extend_by(&mut self, size: usize) -> Out<'_> {
        let start = self.size();
        let end = start + size;
        if end > self.batch.len() {
            self.grow(end);
        }
        self.filled = end;
        Out { bytes: &mut self.batch[start..end], at: 0 }
    }

    /// Grows the buffer to at least `end` bytes, plus some slack.
    #[cold]
    fn grow(&mut self, end: usize) {
        const AHEAD: usize = 4096;
        self.batch.truncate(self.filled);
        self.batch.reserve(end - self.filled);
        self.batch.resize(self.batch.capacity().min(end + AHEAD), 0);
    }

    /// Appends a record from another batch, keeping its offset.
    pub fn append_record(&mut self, record: &Record<'_>) {
        let headers: Vec<Header<'_>> = record.headers.iter().collect();
        let new = NewRecord {
            timestamp: record.timestamp,
            key: record.key,
            value: record.value,
            headers: &headers,
        };
        self.append_at(record.offset, &new);
    }

    /// Records appended so far.
    #[inline]
    pub fn count(&self) -> i32 {
        self.header.count
    }

    /// Bytes of the batch so far, uncompressed, header included.
    #[inline]
    pub fn size(&self) -> usize {
        self.filled.max(HEADER_SIZE)
    }

    /// Builds the batch with a new compressor. See [`BatchBuilder::build_with`].
    pub fn build(self) -> Vec<u8> {
        self.build_with(&mut Compressor::new())
    }

    /// Compresses and checksums the batch, and returns its bytes. Without records the result is a bare
    /// header, like a batch emptied by compaction.
    ///
    /// # Panics
    /// If the codec is not compiled in, or if [`BatchBuilder::last_offset`] is below a record's offset or too
    /// far above the base offset.
    pub fn build_with(mut self, compressor: &mut Compressor) -> Vec<u8> {
        if let Some(time) = self.append_time {
            self.header.max_timestamp = time;
        }
        if let Some(offset) = self.last_offset {
            let delta = i32::try_from(offset - self.header.base_offset)
                .expect("RECORDS-12: offsets of one batch lie within 31 bits");
            assert!(
                delta >= self.header.last_offset_delta,
                "RECORDS-14: the last offset {offset} is below a record's offset"
            );
            self.header.last_offset_delta = delta;
        }
        let codec = self.header.compression().expect("RECORDS-15: builders set only codecs that exist");
        self.batch.resize(self.size(), 0);
        let mut batch = match codec {
            Compression::None => self.batch,
            _ => {
                let mut batch = Vec::with_capacity(self.batch.len());
                batch.resize(HEADER_SIZE, 0);
                if self.header.count > 0 {
                    compressor.compress(codec, self.level, &self.batch[HEADER_SIZE..], &mut batch);
                }
                batch
            }
        };
        seal(&mut self.header, &mut batch);
        batch
    }
}

/// Returns the empty batch that compaction leaves to preserve producer state: a header with the same offsets,
/// producer fields and max timestamp, without records or compression.
pub fn empty_batch(of: &BatchHeader) -> Vec<u8> {
    let mut header = BatchHeader {
        base_timestamp: NO_TIMESTAMP,
        count: 0,
        attributes: of.attributes.with_delete_horizon(false).with_compression(Compression::None),
        ..*of
    };
    let mut batch = vec![0; HEADER_SIZE];
    seal(&mut header, &mut batch);
    batch
}

/// Recompresses a batch with `codec`, as a leader does when the topic's `compression.type` differs from the
/// producer's. Offsets, timestamps and producer fields are kept.
///
/// `cap` limits the decompressed body in bytes. The records are not parsed, so validate a client's batch,
/// including its records, first.
pub fn recompress(
    batch: &Batch<'_>,
    codec: Compression,
    level: Option<i32>,
    decompressor: &mut Decompressor,
    compressor: &mut Compressor,
    cap: usize,
) -> Result<Vec<u8>, DecompressError> {
    can_write(codec)?;
    let body = decompressor.body(batch, cap)?;
    let mut out = Vec::with_capacity(batch.size_in_bytes());
    out.resize(HEADER_SIZE, 0);
    if batch.count > 0 {
        compressor.compress(codec, level, body, &mut out);
    }
    let mut header = *batch.header();
    header.attributes = header.attributes.with_compression(codec);
    seal(&mut header, &mut out);
    Ok(out)
}

/// Rejects a codec that is not compiled in.
fn can_write(codec: Compression) -> Result<(), DecompressError> {
    if codec.is_built_in() { Ok(()) } else { Err(DecompressError::UnknownCodec { id: codec.id() }) }
}

/// Like [`recompress`], but streams the body, so its decompressed size is unlimited. Returns `None` if the
/// result would exceed `max_bytes`.
pub fn recompress_streaming(
    batch: &Batch<'_>,
    codec: Compression,
    level: Option<i32>,
    max_bytes: usize,
) -> Result<Option<Vec<u8>>, DecompressError> {
    can_write(codec)?;
    let from = batch.compression();
    let from = from.ok_or(DecompressError::UnknownCodec { id: batch.attributes.compression_id() })?;
    let mut out = vec![0; HEADER_SIZE];
    let max_body_bytes = max_bytes.saturating_sub(HEADER_SIZE);
    let mut reader = ErrorSavingReader { reader: streaming::reader(from, batch.body()), error: None };
    let written = streaming::recompress(codec, level, &mut reader, &mut out, max_body_bytes);
    if let Some(error) = reader.error {
        return Err(streaming::fault(from, &error));
    }
    // Writing to a vector can fail only because of the size limit.
    if written.is_err() {
        return Ok(None);
    }
    let mut header = *batch.header();
    header.attributes = header.attributes.with_compression(codec);
    seal(&mut header, &mut out);
    Ok(Some(out))
}

/// A reader that saves its error, to distinguish read failures from write failures.
struct ErrorSavingReader<'a> {
    reader: Box<dyn Read + 'a>,
    error: Option<io::Error>,
}

impl Read for ErrorSavingReader<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        self.reader.read(out).map_err(|error| {
            let kind = error.kind();
            self.error = Some(error);
            kind.into()
        })
    }
}

/// Sets length and CRC and writes the header in front of the body.
pub(crate) fn seal(header: &mut BatchHeader, batch: &mut [u8]) {
    header.length = i32::try_from(batch.len() - LOG_OVERHEAD).expect("RECORDS-13: a batch stays below 2 GiB");
    batch[..HEADER_SIZE].copy_from_slice(&header.encode());
    header.crc = crc::crc32c(&batch[ATTRIBUTES_AT..]);
    batch[..HEADER_SIZE].copy_from_slice(&header.encode());
}
