//! The leader's validation of a produced batch (Kafka: `ProduceRequest.validateRecords`,
//! `UnifiedLog.analyzeAndValidateRecords`, `LogValidator`).
//!
//! Every batch is checked for: exactly one magic 2 batch with no trailing bytes, the size limit, the CRC,
//! base offset 0, a positive count that matches the offset range, no control flag, a known codec, and a
//! sequence if there is a producer id. Attribute bits that mean nothing for clients are preserved.
//!
//! The records of an uncompressed batch are checked in one pass without allocating: structure, consecutive
//! offsets from 0, keys on a compacted topic, and timestamps within the topic's window.
//!
//! The records of a compressed batch are checked only if the topic is compacted, the window has a lower
//! bound, the header's max timestamp is past the window, or [`Rules::inspect_compressed`] is set. Otherwise
//! the CRC is relied on and the header's max timestamp is trusted. A batch is not rejected for exceeding
//! [`Rules::max_decompressed_bytes`].

mod rejected;

pub use rejected::{LISTED_MAX, RecordReason, Rejected, RejectedRecord, RejectionKind};

use crate::batch::{Batch, BatchError, BatchHeader, LeaderFields, MAGIC, MAGIC_AT, peek};
use crate::compress::{DecompressError, Decompressor};
use crate::record::{RecordError, RecordFault, RecordStream, Skimmed, StreamError, skim_record};
use crate::{Compression, TimestampType};
use ottla_base::ids::{LeaderEpoch, NO_TIMESTAMP, Offset, TimestampMs};

/// The largest decompressed size of a batch that can be compacted, so a compacted topic rejects larger ones. It exceeds anything
/// that a batch of the default size can expand to with gzip, LZ4 or Snappy.
pub const MAX_COMPACTED_BYTES: usize = 1 << 30;
/// The largest key that can be compacted in a batch that is too large to decompress into memory.
pub const MAX_COMPACTED_KEY_BYTES: usize = 16 << 20;

/// The topic settings that validation applies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rules {
    /// `max.message.bytes`: largest batch, header included.
    pub max_batch_bytes: usize,
    /// Every record must have a key: `cleanup.policy` contains `compact`.
    pub require_keys: bool,
    /// `message.timestamp.type`.
    pub timestamp_type: TimestampType,
    /// `message.timestamp.before.max.ms`: how far in the past a CreateTime timestamp may be.
    pub timestamp_before_max_ms: i64,
    /// `message.timestamp.after.max.ms`: how far in the future a CreateTime timestamp may be.
    pub timestamp_after_max_ms: i64,
    /// Whether to check compressed records even if no other rule requires it. Set it before using
    /// [`recompress`](crate::builder::recompress).
    pub inspect_compressed: bool,
    /// The most decompressed bytes held in memory. A larger batch is streamed if a rule requires its records.
    /// If only [`Rules::inspect_compressed`] does, it is accepted on its CRC alone.
    pub max_decompressed_bytes: usize,
}

impl Default for Rules {
    /// Kafka 4.3's defaults for a topic.
    fn default() -> Rules {
        Rules {
            max_batch_bytes: 1_048_588,
            require_keys: false,
            timestamp_type: TimestampType::CreateTime,
            timestamp_before_max_ms: i64::MAX,
            timestamp_after_max_ms: 3_600_000,
            inspect_compressed: false,
            max_decompressed_bytes: 128 << 20,
        }
    }
}

/// A validated batch, ready to append. Normally obtained from [`produced`]; the log trusts one that is built
/// directly.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Accepted<'a> {
    /// The batch, as the producer sent it.
    pub batch: Batch<'a>,
    /// The topic's timestamp type, and the append time or the largest timestamp of the records.
    pub timestamp: (TimestampType, TimestampMs),
}

impl Accepted<'_> {
    /// Returns the header fields that the leader assigns.
    #[inline]
    pub fn leader_fields(&self, base_offset: Offset, leader_epoch: LeaderEpoch) -> LeaderFields {
        LeaderFields { base_offset, leader_epoch, timestamp: Some(self.timestamp) }
    }
}

/// Validates one partition's records in a produce request.
///
/// Allocates only to decompress (into `decompressor`, at most [`Rules::max_decompressed_bytes`]) and to list
/// invalid records. Sequence numbers and transaction state are checked later, by the log.
///
/// # Errors
/// [`Rejected::kind`] gives the Kafka error code, and [`Rejected::message_in`] the message for the client.
pub fn produced<'a>(
    bytes: &'a [u8],
    rules: &Rules,
    now_ms: TimestampMs,
    decompressor: &mut Decompressor,
) -> Result<Accepted<'a>, Rejected> {
    let batch = one_batch(bytes)?;
    if batch.base_offset != 0 {
        return Err(Rejected::BaseOffset { base_offset: batch.base_offset });
    }
    if bytes.len() > rules.max_batch_bytes {
        return Err(Rejected::TooLarge { size: bytes.len(), max: rules.max_batch_bytes });
    }
    let computed = batch.compute_crc();
    if computed != batch.crc {
        return Err(Rejected::Corrupt(BatchError::BadCrc { stored: batch.crc, computed }));
    }
    let codec = check_header(batch.header())?;

    let window = Window::new(rules, now_ms);
    // Only the leader may set LogAppendTime. A CreateTime topic still accepts such a batch, with the records'
    // own timestamps.
    let is_stamped = rules.timestamp_type == TimestampType::CreateTime && batch.max_timestamp != NO_TIMESTAMP;
    if batch.timestamp_type() == TimestampType::LogAppendTime && !is_stamped {
        let total = batch.count as usize;
        let records = (0..batch.count)
            .take(LISTED_MAX)
            .map(|index| RejectedRecord { index, reason: RecordReason::LogAppendTime })
            .collect();
        return Err(Rejected::Records { window: (window.first, window.last), total, records });
    }
    let needs_records = rules.require_keys
        || (window.bounded_below && rules.timestamp_type == TimestampType::CreateTime)
        || batch.max_timestamp > window.last;
    let mut max_timestamp = batch.max_timestamp;
    if codec == Compression::None {
        max_timestamp = check_records(batch.header(), batch.body(), rules.require_keys, &window)?;
    } else if rules.inspect_compressed || needs_records {
        match decompressor.body(&batch, rules.max_decompressed_bytes) {
            Ok(body) => max_timestamp = check_records(batch.header(), body, rules.require_keys, &window)?,
            Err(DecompressError::TooLarge { .. }) if needs_records => {
                max_timestamp = check_streaming(&batch, codec, rules.require_keys, &window)?;
            }
            // No rule requires the records and the batch is large, so rely on the CRC, as the log does.
            Err(DecompressError::TooLarge { .. }) => {}
            Err(error) => return Err(Rejected::Decompress(error)),
        }
    }
    let timestamp = match rules.timestamp_type {
        TimestampType::CreateTime => (TimestampType::CreateTime, max_timestamp),
        TimestampType::LogAppendTime => (TimestampType::LogAppendTime, now_ms),
    };
    Ok(Accepted { batch, timestamp })
}

/// Checks that a batch's records are well formed, with ascending offsets within the batch's range. This holds
/// for every batch in a log, including compacted ones.
///
/// Decompresses to at most `cap` bytes. Also checks the header, but not the CRC.
pub fn check_stored_records(
    batch: &Batch<'_>,
    decompressor: &mut Decompressor,
    cap: usize,
) -> Result<(), Rejected> {
    batch.check_offsets().map_err(Rejected::Corrupt)?;
    let body = decompressor.body(batch, cap).map_err(Rejected::Decompress)?;
    let mut at = 0;
    let mut next_delta = 0;
    for index in 0..batch.count {
        let record =
            skim_record(body, &mut at).map_err(|fault| Rejected::Structure(RecordError { index, fault }))?;
        if record.offset_delta < next_delta || record.offset_delta > batch.last_offset_delta {
            return Err(Rejected::OffsetDelta { index, offset_delta: record.offset_delta });
        }
        next_delta = record.offset_delta.saturating_add(1);
    }
    no_trailing(batch.count, body, at)
}

#[inline]
fn one_batch(bytes: &[u8]) -> Result<Batch<'_>, Rejected> {
    if bytes.is_empty() {
        return Err(Rejected::Empty);
    }
    let batch = Batch::parse(bytes).map_err(|error| match error {
        BatchError::BadMagic { magic } if (0..MAGIC).contains(&magic) => Rejected::OldMagic { magic },
        // A message of an old format may well be shorter than a batch header.
        error => match peek(bytes) {
            Ok(frame) if frame.magic < MAGIC => Rejected::OldMagic { magic: bytes[MAGIC_AT] as i8 },
            _ => Rejected::Corrupt(error),
        },
    })?;
    match bytes.len() - batch.size_in_bytes() {
        0 => Ok(batch),
        left => Err(Rejected::Trailing { left }),
    }
}

#[inline]
fn check_header(header: &BatchHeader) -> Result<Compression, Rejected> {
    let (base_offset, last_offset, count) = (header.base_offset, header.last_offset(), header.count);
    if header.last_offset_delta < 0 {
        return Err(Rejected::OffsetRange { base_offset, last_offset });
    }
    if count <= 0 {
        return Err(Rejected::Count { count });
    }
    if count - 1 != header.last_offset_delta {
        return Err(Rejected::CountMismatch { base_offset, last_offset, count });
    }
    if header.is_control() {
        return Err(Rejected::Control);
    }
    if header.has_producer_id() && header.base_sequence < 0 {
        return Err(Rejected::Sequence { sequence: header.base_sequence, producer_id: header.producer_id });
    }
    header.compression().ok_or(Rejected::UnknownCodec { id: header.attributes.compression_id() })
}

/// The inclusive range of timestamps that the topic accepts. −1 (no timestamp) is always accepted.
struct Window {
    first: TimestampMs,
    last: TimestampMs,
    bounded_below: bool,
}

impl Window {
    fn new(rules: &Rules, now_ms: TimestampMs) -> Window {
        match rules.timestamp_type {
            TimestampType::CreateTime => Window {
                first: now_ms.saturating_sub(rules.timestamp_before_max_ms),
                last: now_ms.saturating_add(rules.timestamp_after_max_ms),
                bounded_below: rules.timestamp_before_max_ms < i64::MAX,
            },
            TimestampType::LogAppendTime => Window { first: i64::MIN, last: i64::MAX, bounded_below: false },
        }
    }
}

/// Checks the records in one pass and returns their largest timestamp. A second pass lists the invalid ones,
/// if there may be any.
fn check_records(
    header: &BatchHeader,
    body: &[u8],
    require_keys: bool,
    window: &Window,
) -> Result<TimestampMs, Rejected> {
    let mut at = 0;
    let mut max_timestamp = NO_TIMESTAMP;
    let mut suspicious = false;
    let mut deltas_differ = 0;
    for index in 0..header.count {
        let record =
            skim_record(body, &mut at).map_err(|fault| Rejected::Structure(RecordError { index, fault }))?;
        let timestamp = header.base_timestamp.wrapping_add(record.timestamp_delta);
        max_timestamp = max_timestamp.max(timestamp);
        // Accumulate without branching, because nearly every batch is valid.
        deltas_differ |= record.offset_delta ^ index;
        suspicious |=
            (timestamp < window.first) | (timestamp > window.last) | (require_keys & !record.has_key);
    }
    no_trailing(header.count, body, at)?;
    if deltas_differ != 0 || suspicious {
        let mut at = 0;
        list_invalid_records(header, require_keys, window, |index| {
            skim_record(body, &mut at).map_err(|fault| Rejected::Structure(RecordError { index, fault }))
        })?;
    }
    Ok(max_timestamp)
}

/// Returns the size of the first record of a compressed batch that exceeds `max` bytes
/// (`max.decompressed.message.bytes`). Streams the records and stops at that one.
///
/// # Errors
/// If the records cannot be decompressed or parsed.
pub fn oversized_record(batch: &Batch<'_>, max: usize) -> Result<Option<usize>, Rejected> {
    let Some(codec) = batch.compression().filter(|codec| *codec != Compression::None) else {
        return Ok(None);
    };
    let mut stream = RecordStream::new(batch, codec, false);
    let found = (0..batch.count).find_map(|_| stream.skim_within(max).transpose());
    Ok(found.transpose()?)
}

/// Like [`check_records`], but streams a batch that is too large to hold in memory.
#[cold]
fn check_streaming(
    batch: &Batch<'_>,
    codec: Compression,
    require_keys: bool,
    window: &Window,
) -> Result<TimestampMs, Rejected> {
    let mut stream = RecordStream::new(batch, codec, require_keys);
    let next = |_| stream.skim().map_err(Rejected::from);
    let max_timestamp = list_invalid_records(batch.header(), require_keys, window, next)?;
    stream.end()?;
    Ok(max_timestamp)
}

impl From<StreamError> for Rejected {
    fn from(stream_error: StreamError) -> Rejected {
        match stream_error {
            StreamError::Record(error) => Rejected::Structure(error),
            StreamError::Body(error) => Rejected::Decompress(error),
        }
    }
}

fn no_trailing(count: i32, body: &[u8], at: usize) -> Result<(), Rejected> {
    match body.len() - at {
        0 => Ok(()),
        left => {
            let fault = RecordFault::TrailingBytes { left };
            Err(Rejected::Structure(RecordError { index: count - 1, fault }))
        }
    }
}

/// Fails with the list of records that the topic rejects, or returns the largest timestamp if there are none.
#[cold]
fn list_invalid_records(
    header: &BatchHeader,
    require_keys: bool,
    window: &Window,
    mut next: impl FnMut(i32) -> Result<Skimmed, Rejected>,
) -> Result<TimestampMs, Rejected> {
    let (mut max_timestamp, mut total, mut records) = (NO_TIMESTAMP, 0, Vec::new());
    for index in 0..header.count {
        let record = next(index)?;
        if record.offset_delta != index {
            return Err(Rejected::OffsetDelta { index, offset_delta: record.offset_delta });
        }
        let timestamp = header.base_timestamp.wrapping_add(record.timestamp_delta);
        max_timestamp = max_timestamp.max(timestamp);
        let reason = if require_keys && !record.has_key {
            RecordReason::MissingKey
        } else if timestamp != NO_TIMESTAMP && !(window.first..=window.last).contains(&timestamp) {
            RecordReason::Timestamp(timestamp)
        } else {
            continue;
        };
        total += 1;
        if records.len() < LISTED_MAX {
            records.push(RejectedRecord { index, reason });
        }
    }
    if records.is_empty() {
        return Ok(max_timestamp);
    }
    Err(Rejected::Records { window: (window.first, window.last), total, records })
}

#[cfg(test)]
mod tests;
