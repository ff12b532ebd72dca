#![doc = include_str!("../README.md")]

mod comparison;
mod config;
mod connections;
mod doubt;
pub mod effect;
mod fault;
mod history;
pub mod invariants;
mod log_view;
pub mod message;
mod node;
mod outcome;
mod recovery;
mod response;
mod rivals;
pub mod role;
mod serve;
mod transition;
pub mod voters;
pub mod watermark;

pub use bytes::Bytes;
pub use ottla_base::ids::{LeaderEpoch, Offset};
pub use uuid::Uuid;

pub use config::Config;
pub use connections::Destination;
pub use effect::{Append, Body, Control, Effect, Election, LeaderAndEpoch, Notice, Read, ReadId, RequestId};
pub use fault::Fault;
pub use history::History;
pub use log_view::{EpochEnd, LogView, SnapshotId, Validity};
pub use message::{BatchMeta, Request, Response};
pub use node::Node;
pub use outcome::{NotLeader, Proposed, RestoreError, Restored, SnapshotContent, UpgradeError};
pub use recovery::RECOVERY_EPOCHS;
pub use rivals::Rival;
pub use role::Role;
pub use voters::{Endpoints, HostPort, ReplicaKey, VersionRange, Voter, VoterSet};

/// Milliseconds on a monotonic clock of the caller. Only differences matter, so any origin will do.
pub type Millis = i64;

/// A moment that never comes.
pub const NEVER: Millis = i64::MAX;
