#![doc = include_str!("../README.md")]
//!
//! ## Internals
//!
//! ```text
//! Node::propose ─> proposals (bounded) ─> ottla-quorum: one batch, one write, one fsync ─> committed ─> apply ─> result
//!        └─ on a follower: `member` finds the leader ─> `peers` ── gRPC ──> `server` ─> the same path on the leader
//! ```
//!
//! The Raft state machine, log, votes and snapshots come from `ottla-raft`, `ottla-log` and `ottla-quorum`,
//! which Ottla's own controllers run too. This crate adds the gRPC transport and drives the application's
//! state machine.

mod apply;
mod bootstrap;
mod client;
mod convert;
mod directory;
mod error;
mod lease;
mod machine;
mod member;
#[rustfmt::skip]
#[allow(missing_docs, unreachable_pub, clippy::all)]
pub mod messages;
mod metrics;
mod network;
mod node;
mod opening;
mod peers;
mod proposals;
mod server;
mod settings;
#[cfg(all(test, feature = "simulation"))]
mod simulation;

pub use client::Client;
pub use error::Error;
pub use machine::StateMachine;
pub use metrics::Metrics;
pub use node::Node;
pub use settings::{Settings, Tls};

/// The descriptors of the crate's `.proto` files, for reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!("messages/descriptors.bin");

/// The name of a member's only listener.
const LISTENER: &str = "RAFT";
