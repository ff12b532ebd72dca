#![doc = include_str!("../README.md")]
//!
//! ## Design
//!
//! ```text
//! SharePartition          one group's in-flight records of one partition: owners, locks and delivery counts
//! LeaderSharePartition    a SharePartition on its leader, with state loading, persistence and fencing
//! Shard                   the share coordinator for one partition of `__share_group_state`
//! ShareSessions           the share sessions of a node: their partitions and epochs
//! ```
//!
//! This crate uses no sockets, files, threads or clocks: the caller passes in the time and performs the
//! writes and responses. A broken invariant panics with a message that starts with `SHARE-` and a number.
//! Requests and records cannot cause that.

mod key;
mod leader;
mod log_batches;
mod partition;
mod record;
mod sessions;
mod shard;
mod state_batch;

pub use key::SharePartitionKey;
pub use leader::{
    AcquiredRecords, LeaderEffect, LeaderSharePartition, LogRead, is_coordinator_unavailable, member_error,
};
pub use log_batches::LogBatches;
pub use partition::{
    Acknowledged, AcquireLimits, AcquireMode, Acquired, DeadLetterCause, DeadLetters, Effect, InFlight,
    LogBatch, Settings, SharePartition, WriteState,
};
pub use record::ReplayError;
pub use sessions::{SessionError, SessionOwner, SessionPartition, ShareSessions};
pub use shard::{BackgroundTask, Config, Notice, Request, Response, Shard, StoredState};
pub use state_batch::{DeliveryState, StateBatch};
