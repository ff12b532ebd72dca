#![doc = include_str!("../README.md")]
//!
//! ## Overview
//!
//! `__cluster_metadata-0` is an ordinary Kafka partition directory with `quorum-state` and snapshots added.
//!
//! * A [`Replica`] feeds the Raft state machine and carries out its effects in order, which guarantees that
//!   state is persisted before any message that depends on it is sent.
//! * A [`Driver`] runs the replica on its own thread.
//! * Other threads use a [`Handle`] to propose records, pass on Raft requests and responses, and read the
//!   status.
//! * A [`Listener`] receives the committed batches on the quorum's thread, in order, once each per start.

mod batches;
mod committed;
mod driver;
mod engine;
pub mod files;
pub mod format;
mod handle;
mod listener;
mod metadata_log;
mod metrics;
mod original;
pub mod recovery;
mod refetch;
mod replica;
pub mod snapshots;
pub mod state_file;
mod survey;

pub use batches::MetadataError;
pub use driver::{Driver, DriverConfig};
pub use engine::{Engine, PendingCommands};
pub use handle::{BeginSnapshotError, Gather, Handle, ProposeError, Reply, Stopped};
pub use listener::{Committed, Leadership, Listener, Status, Transport};
pub use metadata_log::LogLimits;
pub use metrics::Metrics;
pub use replica::{QuorumError, Replica, ReplicaConfig, Time};
pub use snapshots::{Retention, SnapshotBatch, SnapshotHeader, SnapshotReader, SnapshotWriter};
pub use survey::{SurveyError, survey};

/// Directory of the metadata partition, inside `metadata.log.dir`.
pub const METADATA_DIRECTORY: &str = "__cluster_metadata-0";
/// Topic id of `__cluster_metadata`: (0, 1), `AAAAAAAAAAAAAAAAAAAAAQ`.
pub const METADATA_TOPIC_ID: uuid::Uuid = uuid::Uuid::from_u128(1);
/// A batch of metadata records is at most this large (a constant of Kafka).
pub const MAX_BATCH_BYTES: usize = 8 * 1024 * 1024;
