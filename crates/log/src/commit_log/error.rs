//! Why a log could not do what its owner asked for.

use std::path::PathBuf;

use ottla_records::Compression;

use crate::dir::DirError;
use crate::error::{AppendError, Error};

/// Why a [`CommitLog`](crate::CommitLog) could not do what was asked.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CommitLogError {
    /// The directory cannot be used: another process has it, or the operating system refuses.
    #[error(transparent)]
    Directory(#[from] DirError),
    /// The directory is not one log's own.
    #[error("{} holds {what}; give the log a directory of its own", path.display())]
    NotItsOwn {
        /// The directory.
        path: PathBuf,
        /// What is there.
        what: String,
    },
    /// The log was to be compressed by a codec that this build leaves out.
    #[error("this program was built without {codec}; turn on the feature of that name of ottla-log")]
    CodecLeftOut {
        /// The codec.
        codec: Compression,
    },
    /// The record is larger than a segment may be.
    #[error("a record of {size} bytes is larger than a segment of {max} bytes; raise segment_bytes")]
    TooLarge {
        /// Bytes that it takes in the log.
        size: usize,
        /// Bytes of a segment.
        max: usize,
    },
    /// The batch was refused.
    #[error(transparent)]
    Append(AppendError),
    /// The disk, or a file that does not hold what it should.
    #[error(transparent)]
    Storage(#[from] Error),
    /// The log was closed through another handle.
    #[error("the log is closed")]
    Closed,
}

impl CommitLogError {
    /// Whether the disk has no room. That passes: [`CommitLog::delete_before`](crate::CommitLog::delete_before) makes some.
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
