#![doc = include_str!("../README.md")]

mod cache;
mod compaction;
mod deletion;
mod doomed;
mod follower;
mod history;
mod leader;
mod lineage;
mod record;
mod remote_log;
mod segment;
mod task;

pub use cache::{Ignored, MetadataCache};
pub use compaction::Compaction;
pub use deletion::{DeletionReason, StoreAccess};
pub use doomed::DoomedSegments;
pub use leader::{ABANDONED_AFTER_MS, LeaderView};
pub use lineage::Lineage;
pub use record::{MetadataRecord, PartitionDelete, RecordError, SegmentUpdate};
pub use remote_log::{Extent, RemoteLog};
pub use segment::{RemoteSegment, SegmentState, TopicIdPartition};
pub use task::{SegmentTask, Step};

/// The topic that records which segments are in the store.
pub const METADATA_TOPIC: &str = "__remote_log_metadata";
