//! Filters a batch for log compaction. Retained records keep their offset, sequence and timestamp, and the
//! batch keeps its offset range.
//!
//! The output matches Apache Kafka's `MemoryRecords.filterTo`: a batch that loses no record is copied, and
//! any other is rebuilt with the same codec at its default level. A batch with a tombstone gets a delete
//! horizon (KIP-534) in place of its base timestamp: the time after which the tombstone may be removed. Once
//! set, the horizon never changes.

use crate::attributes::{Compression, TimestampType};
use crate::batch::{Batch, BatchHeader, HEADER_SIZE};
use crate::builder::{BatchBuilder, seal};
use crate::compress::{Compressor, DecompressError, Decompressor, streaming};
use crate::entry::{Entry, EntryError, visit_streaming};
use crate::record::{Record, RecordIter, RecordStream};
use crate::validate::MAX_COMPACTED_BYTES;
use crate::varint;
use ottla_base::ids::TimestampMs;

/// How much a streamed batch may grow when it is compressed again, beyond twice its size. Its producer may have used a higher level.
const MAX_GROWTH_BYTES: usize = 32 << 20;

/// The result of filtering a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FilterResult {
    /// All records were retained, and the original bytes were appended.
    Unchanged,
    /// A new batch was appended.
    Rebuilt,
    /// No record was retained, and nothing was appended.
    Empty,
}

/// The delete horizon for a batch that has none yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DeleteHorizon {
    /// The time after which the batch's tombstones may be removed.
    pub at: TimestampMs,
    /// Whether to set it even without tombstones, as for a transaction marker whose records are all gone.
    pub always: bool,
}

/// Removes records from batches. It reuses buffers and codec contexts, so keep one per thread.
#[derive(Debug, Default)]
pub struct RecordFilter {
    decompressor: Decompressor,
    compressor: Compressor,
    kept: Vec<Kept>,
    body: Vec<u8>,
}

/// A retained record's range in the body, and its timestamp.
#[derive(Debug)]
struct Kept {
    start: usize,
    end: usize,
    timestamp: TimestampMs,
}

/// What the header of a rebuilt batch needs to know about the retained records.
#[derive(Default)]
struct Retained {
    count: i32,
    first_timestamp: TimestampMs,
    max_timestamp: TimestampMs,
    has_tombstone: bool,
}

impl Retained {
    fn add(&mut self, record: &Record<'_>) {
        if self.count == 0 {
            (self.first_timestamp, self.max_timestamp) = (record.timestamp, record.timestamp);
        }
        self.count += 1;
        self.max_timestamp = self.max_timestamp.max(record.timestamp);
        self.has_tombstone |= record.value.is_none();
    }

    /// Returns the header of the rebuilt batch. If none needs to be built, appends what remains to `out` and returns the result.
    fn header(
        &self,
        batch: &Batch<'_>,
        horizon: DeleteHorizon,
        out: &mut Vec<u8>,
    ) -> Result<BatchHeader, FilterResult> {
        if self.count == 0 {
            return Err(FilterResult::Empty);
        }
        let sets_horizon = batch.delete_horizon().is_none() && (self.has_tombstone || horizon.always);
        if self.count == batch.count && !sets_horizon {
            out.extend_from_slice(batch.bytes());
            return Err(FilterResult::Unchanged);
        }
        let mut header = *batch.header();
        header.count = self.count;
        header.base_timestamp = match batch.delete_horizon() {
            Some(known) => known,
            None if sets_horizon => horizon.at,
            None => self.first_timestamp,
        };
        header.attributes =
            header.attributes.with_delete_horizon(sets_horizon || batch.delete_horizon().is_some());
        if batch.timestamp_type() == TimestampType::CreateTime {
            header.max_timestamp = self.max_timestamp;
        }
        Ok(header)
    }
}

impl RecordFilter {
    /// Creates a filter. Buffers are allocated on first use.
    pub fn new() -> RecordFilter {
        RecordFilter::default()
    }

    /// Returns the decompressor, so that read-only passes can share its buffers.
    pub fn decompressor(&mut self) -> &mut Decompressor {
        &mut self.decompressor
    }

    /// Appends `entry` to `out` with only the records for which `keep` returns true.
    ///
    /// A magic 0 or 1 message that must be rebuilt becomes a magic 2 batch. A batch that decompresses to more than `held`
    /// bytes is streamed, as in [`Entry::visit_keys`]. The CRC is not checked. On error, `out` is unchanged.
    pub fn filter(
        &mut self,
        entry: &Entry<'_>,
        held: usize,
        horizon: DeleteHorizon,
        keep: impl FnMut(&Record<'_>) -> bool,
        out: &mut Vec<u8>,
    ) -> Result<FilterResult, EntryError> {
        match entry {
            Entry::Batch(batch) => self.filter_batch(batch, held, horizon, keep, out),
            Entry::Legacy(_) => self.filter_legacy(entry, keep, out),
        }
    }

    fn filter_batch(
        &mut self,
        batch: &Batch<'_>,
        held: usize,
        horizon: DeleteHorizon,
        mut keep: impl FnMut(&Record<'_>) -> bool,
        out: &mut Vec<u8>,
    ) -> Result<FilterResult, EntryError> {
        let RecordFilter { decompressor, compressor, kept, body: filtered } = self;
        let body = match decompressor.body(batch, held) {
            Err(DecompressError::TooLarge { .. }) => return filter_streaming(batch, horizon, &mut keep, out),
            body => body?,
        };
        kept.clear();
        let (mut at, mut retained) = (0, Retained::default());
        for record in RecordIter::new(batch.header(), body) {
            let record = record?;
            let start = at;
            at += record.size_in_bytes;
            if keep(&record) {
                retained.add(&record);
                kept.push(Kept { start, end: at, timestamp: record.timestamp });
            }
        }
        let mut header = match retained.header(batch, horizon, out) {
            Ok(header) => header,
            Err(result) => return Ok(result),
        };
        let copy = |to: &mut Vec<u8>| {
            for record in kept.iter() {
                let delta = record.timestamp.wrapping_sub(header.base_timestamp);
                copy_record(&body[record.start..record.end], delta, to);
            }
        };
        let start = out.len();
        out.resize(start + HEADER_SIZE, 0);
        match header.compression().expect("RECORDS-19: decompression rejects unknown codecs") {
            Compression::None => copy(out),
            codec => {
                filtered.clear();
                copy(filtered);
                compressor.compress(codec, None, filtered, out);
            }
        }
        seal(&mut header, &mut out[start..]);
        Ok(FilterResult::Rebuilt)
    }

    fn filter_legacy(
        &mut self,
        entry: &Entry<'_>,
        mut keep: impl FnMut(&Record<'_>) -> bool,
        out: &mut Vec<u8>,
    ) -> Result<FilterResult, EntryError> {
        let (mut builder, mut all) = (None, true);
        for record in entry.records(&mut self.decompressor, MAX_COMPACTED_BYTES)? {
            let record = record?;
            if !keep(&record) {
                all = false;
                continue;
            }
            let builder = builder.get_or_insert_with(|| {
                let codec = entry.compression().unwrap_or_default();
                let builder = BatchBuilder::new(record.offset).compression(codec, None);
                match entry.timestamp_type() {
                    TimestampType::LogAppendTime => builder.append_time(entry.max_timestamp()),
                    TimestampType::CreateTime => builder,
                }
            });
            builder.append_record(&record);
        }
        let Some(builder) = builder else { return Ok(FilterResult::Empty) };
        if all {
            out.extend_from_slice(entry.bytes());
            return Ok(FilterResult::Unchanged);
        }
        out.extend_from_slice(&builder.build_with(&mut self.compressor));
        Ok(FilterResult::Rebuilt)
    }

    /// Frees the buffers that have grown beyond `keep` bytes.
    pub fn shrink(&mut self, keep: usize) {
        self.decompressor.shrink(keep);
        if self.body.capacity() > keep {
            self.body = Vec::new();
        }
        if self.kept.capacity() * size_of::<Kept>() > keep {
            self.kept = Vec::new();
        }
    }
}

/// Filters a batch in two passes over its stream: the first decides, and the second copies.
#[cold]
fn filter_streaming(
    batch: &Batch<'_>,
    horizon: DeleteHorizon,
    keep: &mut dyn FnMut(&Record<'_>) -> bool,
    out: &mut Vec<u8>,
) -> Result<FilterResult, EntryError> {
    // One bit for each record.
    let (mut bits, mut count, mut retained) = (Vec::<u8>::new(), 0, Retained::default());
    visit_streaming(batch, &mut |record| {
        bits.resize(count / 8 + 1, 0);
        if keep(record) {
            bits[count / 8] |= 1 << (count % 8);
            retained.add(record);
        }
        count += 1;
        true
    })?;
    let mut header = match retained.header(batch, horizon, out) {
        Ok(header) => header,
        Err(result) => return Ok(result),
    };
    let codec = header.compression().expect("RECORDS-19: decompression rejects unknown codecs");
    let base_timestamp = header.base_timestamp;
    let retime = |delta: i64| match batch.timestamp_type() {
        TimestampType::CreateTime => batch.base_timestamp.wrapping_add(delta).wrapping_sub(base_timestamp),
        TimestampType::LogAppendTime => batch.max_timestamp.wrapping_sub(base_timestamp),
    };
    let kept = (0..count).map(|index| bits[index / 8] & (1 << (index % 8)) != 0);
    let mut records = RecordStream::new(batch, codec, true).select(kept, retime);
    let (start, cap) = (out.len(), 2 * batch.bytes().len() + MAX_GROWTH_BYTES);
    out.resize(start + HEADER_SIZE, 0);
    // The first pass has read the same bytes, so only the limit can make this fail.
    if streaming::recompress(codec, None, &mut records, out, cap).is_err() {
        out.truncate(start);
        return Err(DecompressError::TooLarge { cap }.into());
    }
    seal(&mut header, &mut out[start..]);
    Ok(FilterResult::Rebuilt)
}

/// Appends a valid record with a different timestamp delta.
fn copy_record(record: &[u8], timestamp_delta: i64, out: &mut Vec<u8>) {
    const VALID: &str = "RECORDS-20: a record is checked before it is copied";
    let mut at = 0;
    let size = varint::read_i32(record, &mut at).expect(VALID);
    let attributes = record[at];
    at += 1;
    let delta_at = at;
    if varint::read_i64(record, &mut at).expect(VALID) == timestamp_delta {
        out.extend_from_slice(record);
        return;
    }
    let size = size as usize - (at - delta_at) + varint::size_of_i64(timestamp_delta);
    varint::write_i32(out, size as i32);
    out.push(attributes);
    varint::write_i64(out, timestamp_delta);
    out.extend_from_slice(&record[at..]);
}

#[cfg(test)]
mod tests;
