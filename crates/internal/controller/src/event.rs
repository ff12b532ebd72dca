//! Events from the quorum to the controller and the metadata loader.

use std::sync::Arc;

use ottla_metadata::Image;
use ottla_protocol::metadata_records::MetadataRecord;
use ottla_quorum::Leadership;

use crate::BacklogPermit;

/// An event from the quorum. Cheap to clone, so each subscriber gets its own copy.
#[derive(Debug, Clone)]
pub enum QuorumEvent {
    /// The next batch is committed.
    Committed(Arc<MetadataBatch>),
    /// Replace all state with this image.
    Snapshot(Image),
    /// The leader or the epoch changed.
    Leadership(Leadership),
    /// A fatal error: a committed record cannot be decoded, or the quorum failed.
    Failed(String),
}

/// A committed batch, decoded.
#[derive(Debug)]
pub struct MetadataBatch {
    /// Offset of the first record.
    pub base_offset: i64,
    /// Offset of the last record.
    pub last_offset: i64,
    /// Epoch of the leader that wrote it.
    pub epoch: i32,
    /// When it was appended (wall clock).
    pub timestamp_ms: i64,
    /// Bytes in the log.
    pub size: usize,
    /// The records. Empty for Raft control batches.
    pub records: Vec<MetadataRecord>,
    /// The batch's share of the backlog, released when the batch is dropped.
    pub(crate) _permit: BacklogPermit,
}
