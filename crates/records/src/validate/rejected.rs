//! The reasons why a leader rejects a batch, with Kafka's messages.

use crate::batch::BatchError;
use crate::compress::DecompressError;
use crate::record::RecordError;
use ottla_base::ids::{Offset, Sequence, TimestampMs};

/// Most records that [`Rejected::Records`] lists.
pub const LISTED_MAX: usize = 1000;

/// The Kafka error code of a rejection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum RejectionKind {
    /// `CORRUPT_MESSAGE`
    Corrupt,
    /// `INVALID_RECORD`
    Invalid,
    /// `INVALID_TIMESTAMP`
    Timestamp,
    /// `MESSAGE_TOO_LARGE`
    TooLarge,
}

/// The reason why a batch was rejected. `Display` omits the topic partition; [`Rejected::message_in`]
/// includes it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Rejected {
    /// No bytes at all.
    #[error("Record batch has no batches at all")]
    Empty,
    /// There is more than one batch, or there are trailing bytes.
    #[error(
        "Produce requests are only allowed to contain exactly one record batch per partition, with {left} bytes after it"
    )]
    Trailing {
        /// The number of bytes after the batch.
        left: usize,
    },
    /// A message of magic 0 or 1.
    #[error("Produce requests are only allowed to contain record batches with magic version 2, not {magic}")]
    OldMagic {
        /// Its magic.
        magic: i8,
    },
    /// The batch is truncated, or has an invalid length, magic or CRC.
    #[error("Record is corrupt: {0}")]
    Corrupt(BatchError),
    /// Larger than the topic allows.
    #[error("The record batch size is {size} bytes which exceeds the maximum configured value of {max}")]
    TooLarge {
        /// Bytes of the batch.
        size: usize,
        /// The limit.
        max: usize,
    },
    /// The base offset is not 0. Only the leader assigns offsets.
    #[error("The baseOffset of the record batch should be 0, but it is {base_offset}")]
    BaseOffset {
        /// The batch's base offset.
        base_offset: Offset,
    },
    /// A negative last offset delta.
    #[error("Batch has an invalid offset range: [{base_offset}, {last_offset}]")]
    OffsetRange {
        /// First offset.
        base_offset: Offset,
        /// Last offset.
        last_offset: Offset,
    },
    /// No records, or a negative number.
    #[error("Invalid reported count for record batch: {count}")]
    Count {
        /// The count.
        count: i32,
    },
    /// The record count does not match the offset range.
    #[error("Inconsistent batch offset range [{base_offset}, {last_offset}] and count of records {count}")]
    CountMismatch {
        /// First offset.
        base_offset: Offset,
        /// Last offset.
        last_offset: Offset,
        /// The count.
        count: i32,
    },
    /// The batch is a control batch.
    #[error("Clients are not allowed to write control records")]
    Control,
    /// A producer id without a sequence.
    #[error("Invalid sequence number {sequence} in record batch with producerId {producer_id}")]
    Sequence {
        /// The sequence.
        sequence: Sequence,
        /// The producer id.
        producer_id: i64,
    },
    /// Undefined attribute bits, or bits that only compaction sets. Never returned: Kafka accepts them, and
    /// so does this crate.
    #[error("Record batch has attribute bits set that clients may not set: {bits:#06x}")]
    Attributes {
        /// Those bits.
        bits: i16,
    },
    /// A compression id that is not defined.
    #[error("Unknown compression type id: {id}")]
    UnknownCodec {
        /// The id.
        id: u8,
    },
    /// The records cannot be decompressed, or become too large.
    #[error("Failed to decompress record stream: {0}")]
    Decompress(DecompressError),
    /// A record is malformed.
    #[error("Invalid record in batch: {0}")]
    Structure(RecordError),
    /// The records' offsets are not in sequence.
    #[error("Inner record {index} has offset delta {offset_delta}")]
    OffsetDelta {
        /// Index of the record.
        index: i32,
        /// Its offset delta.
        offset_delta: i32,
    },
    /// Well-formed records that violate the topic's rules.
    #[error("{}", records_text(*.total, .records))]
    Records {
        /// First and last timestamp that is allowed.
        window: (TimestampMs, TimestampMs),
        /// The total number of rejected records.
        total: usize,
        /// The first [`LISTED_MAX`] of them at most, so that a small compressed batch cannot cause a large
        /// response.
        records: Vec<RejectedRecord>,
    },
}

/// A record that the topic rejects (Kafka: `RecordError`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RejectedRecord {
    /// Index of the record in the batch.
    pub index: i32,
    /// The reason.
    pub reason: RecordReason,
}

/// The reason why a record was rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordReason {
    /// A null key on a compacted topic.
    MissingKey,
    /// This timestamp is outside the window.
    Timestamp(TimestampMs),
    /// The producer set LogAppendTime, on a LogAppendTime topic or without a timestamp.
    LogAppendTime,
}

impl RejectedRecord {
    /// Kafka's text for the record; `window` is that of [`Rejected::Records`].
    pub fn message(&self, window: (TimestampMs, TimestampMs)) -> String {
        match self.reason {
            RecordReason::MissingKey => "Compacted topic cannot accept message without key".into(),
            RecordReason::Timestamp(timestamp) => format!(
                "Timestamp {timestamp} of message with offset {} is out of range. The timestamp should be within [{}, {}]",
                self.index, window.0, window.1
            ),
            RecordReason::LogAppendTime => {
                "Invalid timestamp type in message. Producer should not set timestamp type to LogAppendTime."
                    .into()
            }
        }
    }
}

impl RejectedRecord {
    /// As [`RejectedRecord::message`], with the partition where Kafka names it: `topic-index`.
    pub fn message_in(&self, partition: &str, window: (TimestampMs, TimestampMs)) -> String {
        let message = self.message(window);
        match self.reason {
            RecordReason::MissingKey => format!("{message} in topic partition {partition}"),
            RecordReason::Timestamp(_) | RecordReason::LogAppendTime => message,
        }
    }
}

fn records_text(total: usize, records: &[RejectedRecord]) -> String {
    if records.iter().any(|record| record.reason != RecordReason::MissingKey) {
        return "One or more records have been rejected due to invalid timestamp".into();
    }
    format!("One or more records have been rejected due to {total} record errors in total")
}

impl Rejected {
    /// The text for a client that wrote to `partition` (`topic-index`), in Kafka's words.
    pub fn message_in(&self, partition: &str) -> String {
        match self {
            Rejected::TooLarge { size, max } => format!(
                "The record batch size in the append to {partition} is {size} bytes which exceeds the maximum configured value of {max}"
            ),
            Rejected::BaseOffset { base_offset } => format!(
                "The baseOffset of the record batch in the append to {partition} should be 0, but it is {base_offset}"
            ),
            Rejected::Records { window, records, .. } if self.kind() == RejectionKind::Invalid => {
                let first = records.iter().take(3).map(|record| {
                    let message = record.message_in(partition, *window);
                    format!("RecordError(batchIndex={}, message='{message}')", record.index)
                });
                let first = first.collect::<Vec<_>>().join(", ");
                format!("{self}, and only showing the first three errors at most: [{first}]")
            }
            Rejected::Records { .. } => self.to_string(),
            _ => format!("{self} in topic partition {partition}"),
        }
    }

    /// Returns the Kafka error code for this rejection.
    pub fn kind(&self) -> RejectionKind {
        match self {
            Rejected::Corrupt(_) => RejectionKind::Corrupt,
            Rejected::TooLarge { .. } | Rejected::Decompress(DecompressError::TooLarge { .. }) => {
                RejectionKind::TooLarge
            }
            Rejected::Records { records, .. }
                if records.iter().any(|record| record.reason != RecordReason::MissingKey) =>
            {
                RejectionKind::Timestamp
            }
            _ => RejectionKind::Invalid,
        }
    }
}
