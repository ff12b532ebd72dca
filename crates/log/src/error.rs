//! Storage errors and append errors.

use std::io;
use std::path::{Path, PathBuf};

use ottla_base::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence};

/// A storage error. A broker reports all variants except [`Error::OffsetOutOfRange`] as
/// `KAFKA_STORAGE_ERROR`.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// An earlier write or fsync in this directory failed. The state on disk is unknown, so the directory
    /// stays offline until it is reopened, normally by a restart.
    #[error("log directory {} is offline: {reason}", dir.display())]
    Offline {
        /// The log directory.
        dir: PathBuf,
        /// The first failure.
        reason: String,
    },
    /// The disk is full. The write was rolled back, and the directory stays online.
    #[error("no space left to write {}", path.display())]
    DiskFull {
        /// The file.
        path: PathBuf,
    },
    /// An I/O error.
    #[error("cannot {action} {}: {source}", path.display())]
    Io {
        /// The failed operation, such as `read`, `write` or `sync`.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// A file's content is invalid.
    #[error("{} is corrupt at position {position}: {reason}", path.display())]
    Corrupt {
        /// The file.
        path: PathBuf,
        /// The byte position in the file.
        position: u64,
        /// A description of the problem.
        reason: String,
    },
    /// The offset is below the log start or beyond the log end.
    #[error("offset {offset} is out of range {start}..={end}")]
    OffsetOutOfRange {
        /// The requested offset.
        offset: Offset,
        /// Log start offset.
        start: Offset,
        /// Log end offset.
        end: Offset,
    },
}

impl Error {
    pub(crate) fn io(action: &'static str, path: &Path, source: io::Error) -> Error {
        Error::Io { action, path: path.to_owned(), source }
    }

    pub(crate) fn corrupt(path: &Path, position: u64, reason: impl Into<String>) -> Error {
        Error::Corrupt { path: path.to_owned(), position, reason: reason.into() }
    }

    /// Whether no file descriptor was left (`EMFILE` or `ENFILE`). The directory stays in use, and the call can be repeated.
    pub fn is_out_of_descriptors(&self) -> bool {
        matches!(self, Error::Io { source, .. } if crate::dir::is_out_of_descriptors(source))
    }

    /// Whether the call can succeed later: the disk is full, or no file descriptor was left.
    pub fn is_transient(&self) -> bool {
        matches!(self, Error::DiskFull { .. }) || self.is_out_of_descriptors()
    }

    /// Whether a [`Disk`](crate::fs::Disk) declined a read because it would have to wait. The real disk never does.
    pub fn would_block(&self) -> bool {
        matches!(self, Error::Io { source, .. } if source.kind() == io::ErrorKind::WouldBlock)
    }

    /// Whether the file or directory does not exist.
    pub fn is_not_found(&self) -> bool {
        matches!(self, Error::Io { source, .. } if source.kind() == io::ErrorKind::NotFound)
    }
}

/// An error appending batches. Nothing was written, unless the variant is [`AppendError::Storage`].
#[derive(Debug, thiserror::Error)]
pub enum AppendError {
    /// The batch does not follow the last one of its producer (`OUT_OF_ORDER_SEQUENCE_NUMBER`).
    #[error(
        "out of order sequence number for producer {producer_id} at offset {offset}: {sequence} (incoming), {expected_after} (current end)"
    )]
    OutOfOrderSequence {
        /// The producer.
        producer_id: ProducerId,
        /// The offset the batch would have been assigned.
        offset: Offset,
        /// Its first sequence.
        sequence: Sequence,
        /// The last sequence known; −1 for none.
        expected_after: Sequence,
    },
    /// The producer is fenced by a newer epoch (`INVALID_PRODUCER_EPOCH`).
    #[error(
        "epoch of producer {producer_id} at offset {offset} is {epoch}, the last seen epoch is {current}"
    )]
    InvalidProducerEpoch {
        /// The producer.
        producer_id: ProducerId,
        /// The offset the batch would have been assigned.
        offset: Offset,
        /// The batch's epoch.
        epoch: ProducerEpoch,
        /// The newest epoch seen.
        current: ProducerEpoch,
    },
    /// A non-transactional batch during an open transaction, or a transactional batch that failed
    /// verification with the transaction coordinator (`INVALID_TXN_STATE`).
    #[error("producer {producer_id} at offset {offset}: {reason}")]
    InvalidTxnState {
        /// The producer.
        producer_id: ProducerId,
        /// The offset the batch would have been assigned.
        offset: Offset,
        /// A description of the violation.
        reason: &'static str,
    },
    /// The marker comes from a fenced transaction coordinator (`TRANSACTION_COORDINATOR_FENCED`).
    #[error(
        "coordinator epoch {epoch} for producer {producer_id} at offset {offset} is older than the known {current}"
    )]
    CoordinatorFenced {
        /// The producer.
        producer_id: ProducerId,
        /// The offset the marker would have been assigned.
        offset: Offset,
        /// The marker's coordinator epoch.
        epoch: i32,
        /// The newest one seen.
        current: i32,
    },
    /// The batches exceed `segment.bytes` (`RECORD_LIST_TOO_LARGE`).
    #[error("batches of {size} bytes exceed the maximum segment size of {max} bytes")]
    LargerThanSegment {
        /// Bytes to append.
        size: usize,
        /// `segment.bytes`.
        max: u32,
    },
    /// Batches with preassigned offsets start below the log end offset.
    #[error("unexpected offset in append: {first} is less than the next offset {expected}")]
    UnexpectedOffset {
        /// Base offset of the first batch.
        first: Offset,
        /// Last offset of the last batch.
        last: Offset,
        /// The log end offset.
        expected: Offset,
    },
    /// Batches with preassigned offsets are not in ascending order.
    #[error("out of order offsets in append: {offset} after {previous}")]
    OffsetsOutOfOrder {
        /// Last offset of the offending batch.
        offset: Offset,
        /// Last offset of the batch before.
        previous: Offset,
    },
    /// A batch does not carry the epoch of the raft leader that appends it.
    #[error("append from raft leader of epoch {expected} has a batch of epoch {epoch}")]
    WrongEpoch {
        /// The batch's epoch.
        epoch: LeaderEpoch,
        /// The leader's epoch.
        expected: LeaderEpoch,
    },
    /// A replicated batch is corrupt (`CORRUPT_MESSAGE`).
    #[error("corrupt batch at byte {position} of the append: {error}")]
    Corrupt {
        /// The batch's byte position in the input.
        position: usize,
        /// The parse or checksum error.
        error: ottla_records::EntryError,
    },
    /// The next offset would overflow.
    #[error("the log has run out of offsets")]
    OffsetsExhausted,
    /// A storage error.
    #[error(transparent)]
    Storage(#[from] Error),
}
