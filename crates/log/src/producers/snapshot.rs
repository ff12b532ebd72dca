//! `%020d.snapshot`: the producer state before an offset.
//!
//! `i16 version = 1, u32 CRC-32C of all that follows, i32 count`, then rows of 46 bytes: producer id i64, epoch i16,
//! last sequence i32, last offset i64, offset delta i32, timestamp i64, coordinator epoch i32, first offset of
//! the open transaction i64 (−1). Big-endian.
//!
//! A producer has one row for each remembered batch, oldest first. Apache Kafka writes only the last one, and keeps the
//! last row of a producer when it reads. The earlier rows let a restarted broker recognize the retry of any in-flight
//! batch. Without them it would respond with OUT_OF_ORDER_SEQUENCE_NUMBER, and the client would bump its epoch and
//! write the records a second time.

use ottla_base::ids::{NO_SEQUENCE, ProducerId};
use ottla_records::crc::crc32c;

use super::entry::{AppendedBatch, ProducerEntry};

const VERSION: i16 = 1;
const HEAD: usize = 10;
const ENTRY: usize = 46;
/// The row of a producer without a batch in its current epoch.
const NO_BATCH: AppendedBatch =
    AppendedBatch { last_sequence: NO_SEQUENCE, last_offset: -1, offset_delta: 0, timestamp: 0 };

/// Encodes a snapshot.
pub(crate) fn encode<'a>(entries: impl Iterator<Item = (ProducerId, &'a ProducerEntry)>) -> Vec<u8> {
    let mut entries: Vec<_> = entries.collect();
    entries.sort_unstable_by_key(|(id, _)| *id);
    let rows: usize = entries.iter().map(|(_, entry)| entry.batches().len().max(1)).sum();
    let mut out = Vec::with_capacity(HEAD + rows * ENTRY);
    out.extend_from_slice(&VERSION.to_be_bytes());
    out.extend_from_slice(&[0; 4]);
    out.extend_from_slice(&(rows as i32).to_be_bytes());
    for (id, entry) in entries {
        let batches = if entry.batches().is_empty() { &[NO_BATCH][..] } else { entry.batches() };
        for batch in batches {
            out.extend_from_slice(&id.to_be_bytes());
            out.extend_from_slice(&entry.epoch.to_be_bytes());
            out.extend_from_slice(&batch.last_sequence.to_be_bytes());
            out.extend_from_slice(&batch.last_offset.to_be_bytes());
            out.extend_from_slice(&batch.offset_delta.to_be_bytes());
            // The same in all rows: Apache Kafka expires each row by it, and must not keep only an earlier one.
            out.extend_from_slice(&entry.last_timestamp.to_be_bytes());
            out.extend_from_slice(&entry.coordinator_epoch.to_be_bytes());
            out.extend_from_slice(&entry.transaction_start.to_be_bytes());
        }
    }
    let crc = crc32c(&out[6..]);
    out[2..6].copy_from_slice(&crc.to_be_bytes());
    out
}

/// Decodes a snapshot. The error describes the corruption.
pub(crate) fn decode(bytes: &[u8]) -> Result<Vec<(ProducerId, ProducerEntry)>, String> {
    let head: &[u8; HEAD] = bytes.first_chunk().ok_or("snapshot is truncated")?;
    let version = i16::from_be_bytes([head[0], head[1]]);
    if version != VERSION {
        return Err(format!("snapshot has an unknown version {version}"));
    }
    let stored = u32::from_be_bytes([head[2], head[3], head[4], head[5]]);
    let computed = crc32c(&bytes[6..]);
    if stored != computed {
        return Err(format!("snapshot is corrupt (stored crc = {stored}, computed crc = {computed})"));
    }
    let count = i32::from_be_bytes([head[6], head[7], head[8], head[9]]);
    let body = &bytes[HEAD..];
    if usize::try_from(count).ok().and_then(|count| count.checked_mul(ENTRY)) != Some(body.len()) {
        return Err(format!("snapshot of {count} producers has {} bytes", bytes.len()));
    }
    let mut producers = Vec::new();
    for row in body.chunks_exact(ENTRY) {
        add_row(&mut producers, row);
    }
    Ok(producers)
}

/// Adds a producer, or another batch of the previous row's producer.
fn add_row(producers: &mut Vec<(ProducerId, ProducerEntry)>, bytes: &[u8]) {
    let long = |at: usize| i64::from_be_bytes(bytes[at..at + 8].try_into().expect("LOG-1: 8 bytes"));
    let int = |at: usize| i32::from_be_bytes(bytes[at..at + 4].try_into().expect("LOG-2: 4 bytes"));
    let epoch = i16::from_be_bytes([bytes[8], bytes[9]]);
    let (timestamp, last_offset) = (long(26), long(14));
    let previous = producers.pop_if(|(id, _)| *id == long(0));
    let mut entry = previous.map_or_else(ProducerEntry::unknown, |(_, entry)| entry);
    entry.set_epoch(epoch);
    entry.last_timestamp = timestamp;
    if last_offset >= 0 {
        let batch = AppendedBatch { last_sequence: int(10), last_offset, offset_delta: int(22), timestamp };
        entry.add_batch(epoch, batch);
    }
    entry.coordinator_epoch = int(34);
    entry.transaction_start = long(38).max(-1);
    producers.push((long(0), entry));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample() -> Vec<(ProducerId, ProducerEntry)> {
        let mut idempotent = ProducerEntry::unknown();
        idempotent.add_batch(
            2,
            AppendedBatch {
                last_sequence: 41,
                last_offset: 99,
                offset_delta: 9,
                timestamp: 1_700_000_000_000,
            },
        );
        let mut open = idempotent.clone();
        open.coordinator_epoch = 5;
        open.transaction_start = 77;
        let mut marked = ProducerEntry::unknown();
        marked.epoch = 1;
        marked.coordinator_epoch = 9;
        marked.last_timestamp = 12;
        vec![(3, idempotent), (1000, open), (i64::MAX, marked)]
    }

    #[test]
    fn snapshots_round_trip() {
        let sample = sample();
        let bytes = encode(sample.iter().rev().map(|(id, entry)| (*id, entry)));
        assert_eq!(bytes.len(), HEAD + 3 * ENTRY);
        assert_eq!(decode(&bytes).unwrap(), sample);
        assert_eq!(decode(&encode(std::iter::empty())).unwrap(), []);
    }

    #[test]
    fn every_damaged_byte_and_every_cut_is_noticed() {
        let sample = sample();
        let bytes = encode(sample.iter().map(|(id, entry)| (*id, entry)));
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 0x40;
            assert!(decode(&damaged).is_err(), "byte {at}");
            assert!(decode(&bytes[..at]).is_err(), "cut at {at}");
        }
    }
}
