#![doc = include_str!("../README.md")]
//!
//! ## Calling contract
//!
//! This crate uses no sockets, files, threads, clock or entropy. The caller passes messages and the time to a
//! [`Node`], and carries out the [`Effect`]s that it returns, **in order**:
//!
//! ```text
//! handle_request / handle_response / handle_timeout / propose / handle_flushed ...   report an event
//! poll_effect                                                                        get the next action
//! next_timeout                                                                       get the next deadline
//! ```
//!
//! Durability depends only on that order. [`Effect::PersistElection`] and the log effects come before any
//! message that depends on them, so a caller that finishes each effect before the next never sends anything
//! that its disk does not reflect. [`Effect::Flush`] completes asynchronously through
//! [`Node::handle_flushed`]; until then a leader does not count its own copy, and a follower does not fetch
//! again.
//!
//! The caller owns the log. The node keeps only a [`LogView`]: the start and end offsets, epochs and
//! snapshots. [`invariants`] lists the numbered rules that it asserts.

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

/// Milliseconds on the clock the caller chose. Only differences matter here; the caller turns them into
/// wall-clock time where a person reads them.
pub type Millis = i64;

/// A moment that never comes.
pub const NEVER: Millis = i64::MAX;
