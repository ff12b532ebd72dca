//! A minimal TLS producer and consumer that builds its batch once and parses only the headers of fetched
//! batches. It follows the Java clients' defaults: 16 KiB batches with five in flight, and one 1 MiB fetch at
//! a time.

use anyhow::{Context as _, Result, ensure};

use super::handshake;
use super::tunnel::Tunnel;
use crate::batch::{self, Batch, take};
use crate::frame::{self, Bytes, FETCH};

/// The number of 100-byte records that fill a 16 KiB batch.
pub const BATCH_RECORDS: i32 = 148;
const FLIGHT: u64 = 5;
const FETCH_BYTES: i32 = 1024 * 1024;
const PIECE_BYTES: usize = 256 * 1024;

/// Builds a Produce request with `count` 100-byte records for partition 0, with acks=all.
pub fn produce_request(topic: &str, count: i32) -> Vec<u8> {
    let records = (0..count).flat_map(|at| batch::record(at, &[b'x'; 100])).collect();
    batch::produce_request(7, topic, -1, &Batch::of(records, count).bytes())
}

/// Produces full batches until at least `records` are written, and returns the actual count.
pub fn produce(port: u16, topic: &str, records: u64) -> Result<u64> {
    let (mut tunnel, mut frames) = (handshake::connect(port, PIECE_BYTES)?, Vec::new());
    let (request, batches) = (produce_request(topic, BATCH_RECORDS), records.div_ceil(BATCH_RECORDS as u64));
    let mut sent = 0;
    for answered in 0..batches {
        while sent < batches.min(answered + FLIGHT) {
            tunnel.send(&request)?;
            sent += 1;
        }
        answer(&mut tunnel, &mut frames, |mut answer| partition(&mut answer, topic))?;
    }
    Ok(batches * BATCH_RECORDS as u64)
}

/// Fetches at least the first `records` records and returns the actual count.
pub fn consume(port: u16, topic: &str, records: u64) -> Result<u64> {
    let (mut tunnel, mut frames) = (handshake::connect(port, PIECE_BYTES)?, Vec::new());
    let mut offset = 0;
    while offset < records {
        // Version 4: replica id, max wait, min and max bytes, isolation level, topics (name, partitions
        // (index, offset, max bytes)).
        let body = Bytes::new().i32(-1).i32(500).i32(1).i32(FETCH_BYTES).i8(0).i32(1).string(topic);
        let body = body.i32(1).i32(0).i64(offset as i64).i32(FETCH_BYTES);
        tunnel.send(&frame::request(FETCH, 4, 1, false, body))?;
        offset = answer(&mut tunnel, &mut frames, |mut answer| {
            let _throttle_time = number(&mut answer)?;
            partition(&mut answer, topic)?;
            // Skip the high watermark, last stable offset, empty aborted transaction list and records length.
            take(&mut answer, 8 + 8 + 4 + 4)?;
            end_of(answer).filter(|end| *end > offset).with_context(|| format!("no records at {offset}"))
        })?;
    }
    Ok(offset)
}

/// Receives the next response and passes the bytes after its correlation id to `read`.
fn answer<T>(tunnel: &mut Tunnel, frames: &mut Vec<u8>, read: impl FnOnce(&[u8]) -> Result<T>) -> Result<T> {
    tunnel.receive(frames)?;
    let length = 4 + number(&mut &frames[..])? as usize;
    let result = read(frames.get(8..length).context("truncated response")?);
    frames.drain(..length);
    result
}

/// Advances past the only partition's error code, and fails unless it is 0.
fn partition(answer: &mut &[u8], topic: &str) -> Result<()> {
    take(answer, 4 + 2 + topic.len() as i64 + 4 + 4)?;
    let error = take(answer, 2)?;
    ensure!(error == [0, 0], "error {error:?} of {topic}");
    Ok(())
}

fn number(rest: &mut &[u8]) -> Result<i32> {
    Ok(i32::from_be_bytes(take(rest, 4)?.try_into()?))
}

/// Returns the offset after the last complete batch.
fn end_of(mut batches: &[u8]) -> Option<u64> {
    let mut end = None;
    while let Ok(base_offset) = take(&mut batches, 8)
        && let Ok(batch) = number(&mut batches).and_then(|length| take(&mut batches, length.into()))
    {
        // The last offset delta follows the leader epoch, magic, CRC and attributes.
        let last = number(&mut batch.get(4 + 1 + 4 + 2..)?).ok()?;
        end = Some(u64::from_be_bytes(base_offset.try_into().ok()?) + last as u64 + 1);
    }
    end
}
