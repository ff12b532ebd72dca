//! What compaction makes of a batch: some records go, the others keep offset, sequence and timestamp, and the batch
//! keeps its bounds.
//!
//! Bytes come out as Apache Kafka writes them (`MemoryRecords.filterTo`): a batch of which nothing goes is copied as it
//! is; another one is built anew with the same codec at its default level. A batch that holds a tombstone gets a delete
//! horizon (KIP-534), the time from which the tombstone may go, in the place of its base timestamp. Once it has one it
//! keeps it.

use crate::attributes::{Compression, TimestampType};
use crate::batch::{Batch, HEADER_SIZE};
use crate::builder::{BatchBuilder, seal};
use crate::compress::{Compressor, Decompressor};
use crate::entry::{Entry, EntryError};
use crate::ids::TimestampMs;
use crate::record::{Record, RecordIter};
use crate::varint;

/// What became of a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sifted {
    /// All records stay, and so do its bytes, which were appended.
    Unchanged,
    /// A new batch was appended.
    Rebuilt,
    /// No record stays; nothing was appended.
    Empty,
}

/// The delete horizon for a batch that has none yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Horizon {
    /// From when on the batch's tombstones may go.
    pub at: TimestampMs,
    /// Whether a batch without tombstones gets it too: a transaction's marker whose records are all gone.
    pub always: bool,
}

/// Takes records out of batches; keep one per thread.
#[derive(Debug, Default)]
pub struct Sieve {
    decompressor: Decompressor,
    compressor: Compressor,
    kept: Vec<Kept>,
    body: Vec<u8>,
}

/// A record that stays: where it lies in the body, and its time.
#[derive(Debug)]
struct Kept {
    start: usize,
    end: usize,
    timestamp: TimestampMs,
}

impl Sieve {
    /// Allocates nothing before it is used.
    pub fn new() -> Sieve {
        Sieve::default()
    }

    /// For whoever only reads batches, with the same buffers.
    pub fn decompressor(&mut self) -> &mut Decompressor {
        &mut self.decompressor
    }

    /// Appends to `out` what is left of `entry` when the records go that `keep` does not want.
    ///
    /// A message of magic 0 or 1 that has to be built anew becomes a batch of magic 2. `cap` bounds the decompressed
    /// records in bytes. After an error `out` is as it was.
    pub fn sift(
        &mut self,
        entry: &Entry<'_>,
        cap: usize,
        horizon: Horizon,
        keep: impl FnMut(&Record<'_>) -> bool,
        out: &mut Vec<u8>,
    ) -> Result<Sifted, EntryError> {
        match entry {
            Entry::Batch(batch) => self.sift_batch(batch, cap, horizon, keep, out),
            Entry::Legacy(_) => self.sift_legacy(entry, cap, keep, out),
        }
    }

    fn sift_batch(
        &mut self,
        batch: &Batch<'_>,
        cap: usize,
        horizon: Horizon,
        mut keep: impl FnMut(&Record<'_>) -> bool,
        out: &mut Vec<u8>,
    ) -> Result<Sifted, EntryError> {
        let Sieve { decompressor, compressor, kept, body: sifted } = self;
        let body = decompressor.body(batch, cap)?;
        kept.clear();
        let (mut at, mut has_tombstone) = (0, false);
        for record in RecordIter::new(batch.header(), body) {
            let record = record?;
            let start = at;
            at += record.size_in_bytes;
            if keep(&record) {
                has_tombstone |= record.value.is_none();
                kept.push(Kept { start, end: at, timestamp: record.timestamp });
            }
        }
        let Some(first) = kept.first() else { return Ok(Sifted::Empty) };
        let sets_horizon = batch.delete_horizon().is_none() && (has_tombstone || horizon.always);
        if kept.len() == batch.count as usize && !sets_horizon {
            out.extend_from_slice(batch.bytes());
            return Ok(Sifted::Unchanged);
        }
        let mut header = *batch.header();
        header.count = kept.len() as i32;
        header.base_timestamp = match batch.delete_horizon() {
            Some(known) => known,
            None if sets_horizon => horizon.at,
            None => first.timestamp,
        };
        header.attributes =
            header.attributes.with_delete_horizon(sets_horizon || batch.delete_horizon().is_some());
        if batch.timestamp_type() == TimestampType::CreateTime {
            header.max_timestamp = kept.iter().map(|record| record.timestamp).max().unwrap_or(-1);
        }
        let copy = |to: &mut Vec<u8>| {
            for record in kept.iter() {
                let delta = record.timestamp.wrapping_sub(header.base_timestamp);
                copy_record(&body[record.start..record.end], delta, to);
            }
        };
        let start = out.len();
        out.resize(start + HEADER_SIZE, 0);
        match header.compression().expect("RECORDS-19: an unknown codec was refused when it was read") {
            Compression::None => copy(out),
            codec => {
                sifted.clear();
                copy(sifted);
                compressor.compress(codec, None, sifted, out);
            }
        }
        seal(&mut header, &mut out[start..]);
        Ok(Sifted::Rebuilt)
    }

    fn sift_legacy(
        &mut self,
        entry: &Entry<'_>,
        cap: usize,
        mut keep: impl FnMut(&Record<'_>) -> bool,
        out: &mut Vec<u8>,
    ) -> Result<Sifted, EntryError> {
        let (mut builder, mut all) = (None, true);
        for record in entry.records(&mut self.decompressor, cap)? {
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
        let Some(builder) = builder else { return Ok(Sifted::Empty) };
        if all {
            out.extend_from_slice(entry.bytes());
            return Ok(Sifted::Unchanged);
        }
        out.extend_from_slice(&builder.build_with(&mut self.compressor));
        Ok(Sifted::Rebuilt)
    }

    /// Gives buffers back to the allocator that have grown beyond `keep` bytes.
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

/// Appends a sound record with another timestamp delta.
fn copy_record(record: &[u8], timestamp_delta: i64, out: &mut Vec<u8>) {
    const SOUND: &str = "RECORDS-20: a record is checked before it is copied";
    let mut at = 0;
    let size = varint::read_i32(record, &mut at).expect(SOUND);
    let attributes = record[at];
    at += 1;
    let delta_at = at;
    if varint::read_i64(record, &mut at).expect(SOUND) == timestamp_delta {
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
