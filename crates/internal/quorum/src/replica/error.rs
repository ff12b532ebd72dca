//! The fatal errors of a replica.

use std::path::PathBuf;

use ottla_base::ids::Offset;
use ottla_raft::RestoreError;

use crate::batches::MetadataError;
use crate::snapshots::SnapshotError;
use crate::state_file::StateFileError;

/// A fatal error of the quorum on this node.
#[derive(Debug, thiserror::Error)]
pub enum QuorumError {
    /// A log operation failed. After a failed write or fsync, the content on disk is unknown.
    #[error("metadata log: {0}")]
    Log(#[from] ottla_log::Error),
    /// The log rejected an append.
    #[error("metadata log: {0}")]
    Append(#[from] ottla_log::AppendError),
    /// The log appended only part of the batches.
    #[error("metadata log: {taken} of {given} bytes were appended; the log ends at {end}")]
    ShortAppend {
        /// Log end.
        end: Offset,
        /// Bytes appended.
        taken: usize,
        /// Bytes given.
        given: usize,
    },
    /// `partition.metadata` names another topic.
    #[error("the metadata directory belongs to topic {found}, not to the cluster's metadata")]
    WrongTopic {
        /// Its topic id.
        found: uuid::Uuid,
    },
    /// `quorum-state` cannot be read or written.
    #[error(transparent)]
    State(#[from] StateFileError),
    /// A snapshot cannot be read or written.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// Bytes of the log are not metadata batches.
    #[error("metadata log at offset {offset}: {source}")]
    Corrupt {
        /// The offset at which the read started.
        offset: Offset,
        /// The decoding error.
        source: MetadataError,
    },
    /// A stored batch is corrupt.
    #[error("{} is corrupt at position {position}: {source}", file.display())]
    Damaged {
        /// The segment.
        file: PathBuf,
        /// The batch's byte position in the segment.
        position: u64,
        /// The decoding error.
        source: MetadataError,
    },
    /// The directory's state is inconsistent.
    #[error(transparent)]
    Restore(#[from] RestoreError),
    /// A committed offset is neither in the log nor in a snapshot.
    #[error("committed records from offset {from} are missing: the log starts at {start}")]
    Gap {
        /// The first missing offset.
        from: Offset,
        /// The log start offset.
        start: Offset,
    },
    /// The thread could not be started.
    #[error("cannot start the quorum thread: {0}")]
    Thread(std::io::Error),
}
