//! The error type of [`CommitLog`](crate::CommitLog).

use std::path::PathBuf;

use ottla_records::Compression;

use crate::dir::DirError;
use crate::error::{AppendError, Error};

/// An error from a [`CommitLog`](crate::CommitLog) operation.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CommitLogError {
    /// The directory is locked by another process or cannot be accessed.
    #[error(transparent)]
    Directory(#[from] DirError),
    /// The directory contains unrelated files, a Kafka node's data, or several logs.
    #[error("{} holds {what}; give the log a directory of its own", path.display())]
    ForeignDirectory {
        /// The directory.
        path: PathBuf,
        /// A description of the unexpected contents.
        what: String,
    },
    /// Records that were flushed are gone, because a segment was deleted or cut. Their offsets would be used again.
    #[error(
        "the log in {} ends at offset {end}, but was flushed up to {flushed}; restore its segments, or delete \
         recovery-point-offset-checkpoint to go on without those records",
        path.display()
    )]
    RecordsMissing {
        /// The directory.
        path: PathBuf,
        /// The end offset of the remaining records.
        end: i64,
        /// The offset up to which records were durable.
        flushed: i64,
    },
    /// The configured compression codec is not compiled in.
    #[error("this program was built without {codec}; turn on the feature of that name of ottla-log")]
    CodecDisabled {
        /// The codec.
        codec: Compression,
    },
    /// The record is larger than the segment size.
    #[error("a record of {size} bytes is larger than a segment of {max} bytes; raise segment_bytes")]
    TooLarge {
        /// An upper bound on the record's encoded size.
        size: usize,
        /// The segment size in bytes.
        max: usize,
    },
    /// The log rejected the batch.
    #[error(transparent)]
    Append(AppendError),
    /// An I/O error, a full disk, a corrupt file, or an offset out of range.
    #[error(transparent)]
    Storage(#[from] Error),
    /// The log was closed through another handle.
    #[error("the log is closed")]
    Closed,
}

impl CommitLogError {
    /// Whether the disk is full. The call can be retried after freeing space, for example with
    /// [`CommitLog::delete_before`](crate::CommitLog::delete_before).
    pub fn is_disk_full(&self) -> bool {
        matches!(self, CommitLogError::Storage(Error::DiskFull { .. }))
    }
}

impl From<AppendError> for CommitLogError {
    fn from(error: AppendError) -> CommitLogError {
        match error {
            AppendError::Storage(error) => CommitLogError::Storage(error),
            error => CommitLogError::Append(error),
        }
    }
}
