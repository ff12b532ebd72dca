#![doc = include_str!("../README.md")]
//!
//! ## Overview
//!
//! ```text
//! request -> QuorumController (decides) -> Effect::Append -> quorum (appends, commits)
//!                                                              |
//!          responses <- QuorumController <- QuorumEvent <- QuorumListener
//!            image   <- MetadataLoader   <-'
//! ```
//!
//! This crate has no threads, clock or runtime: events and the time go in, [`Effect`]s and images come out.
//! The server runs the parts on separate threads; the simulator calls them in turn.
//!
//! * [`QuorumListener`] decodes committed batches.
//! * [`QuorumController`] turns requests into records and responds once they are committed.
//! * [`MetadataLoader`] builds the node's metadata image and decides when a snapshot is due.
//! * [`Backlog`] limits how much is decoded ahead of being applied.
//! * [`LocalBroker`] derives a broker's partition roles from a metadata delta.
//! * [`BrokerLifecycle`] registers a broker, sends its heartbeats and shuts it down.
//! * [`BrokerWatch`] decides when a broker is dead before its session has expired.

mod assignment;
mod backlog;
mod broker_lifecycle;
mod broker_watch;
mod effect;
mod event;
mod listener;
mod loader;
mod periodic_tasks;
mod quorum_controller;
mod snapshots;

pub use assignment::{DamagedLog, LocalBroker, LocalRole, LocalRoles, assignment};
pub use backlog::Backlog;
pub(crate) use backlog::BacklogPermit;
pub use broker_lifecycle::{
    BrokerLifecycle, DirState, LifecycleEnd, LifecycleHost, LifecycleRequest, LifecycleResponse,
    LifecycleSettings, LifecycleStep,
};
pub use broker_watch::BrokerWatch;
pub use effect::{Effect, NotCommitted};
pub use event::{MetadataBatch, QuorumEvent};
pub use listener::{QuorumListener, decode};
pub use loader::MetadataLoader;
pub use periodic_tasks::Periods;
pub use quorum_controller::{DecisionContext, QuorumController};
pub use snapshots::{SnapshotRules, WriteError, snapshot_id, write_snapshot};
