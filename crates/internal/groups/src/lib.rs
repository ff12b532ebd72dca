#![doc = include_str!("../README.md")]
//!
//! ## Design
//!
//! ```text
//! replay, replay_marker ... loaded         load the partition log from its start
//! begin_uncommitted, replay_uncommitted    load the records above the high watermark
//! set_wall_clock                           records use the wall clock, deadlines the monotonic clock
//! handle                                   handle a request; its response carries the same token
//! consumer_group_heartbeat, _describe      the same for consumer groups
//! share_group                              the same for share groups
//! streams_group_heartbeat, _describe       the same for streams groups
//! tick, next_deadline                      session timeouts, rebalance delays, offset expiry
//! configure                                apply new settings or cluster metadata
//! topics_deleted                           delete the offsets of deleted topics
//! resolved, assigned                       report the result of a background task
//! appended                                 report the outcome of an append
//! unload                                   leadership of the partition is lost
//! next_effect                              take the resulting effects in order
//! ```
//!
//! [`ottla_coordinator::ShardDriver`] runs a shard on a log.
//!
//! **Ordering guarantees.** A response that depends on records is emitted only after [`Shard::appended`]
//! reports them as committed. Group state changes immediately, but a plain OffsetFetch sees an offset only
//! once its record is committed. A failed append is rolled back (the offset, the new group, a static member's
//! new id), and a group whose assignment could not be stored rebalances.
//!
//! **Group types.** All types share one shard's group table (`Group`), [`Settings`], timers, appends with
//! rollback, and [`BackgroundTask`]s. To add a type, add a variant to `Group` and a file in `shard/` that connects it
//! to these.
//!
//! **Out of scope.** This crate does not authorize requests, elect partition leaders, open logs, or interpret
//! the protocol metadata of members (except the topics that consumers subscribe to).
//!
//! A broken invariant panics with a message that starts with `GROUPS-` and a number. Requests and records
//! cannot cause that.

mod api;
mod classic;
mod config;
pub mod consumer;
mod member;
mod migration;
pub mod modern;
pub mod offset_fetch;
mod offsets;
mod partition;
mod record;
mod responses;
mod settings;
mod shard;
pub mod share;
pub mod streams;
mod subscription;

pub use api::{
    Append, AppendId, BackgroundTask, Client, Effect, InTransaction, Marker, Notice, Record, Request,
    Response, Token,
};
pub use config::Config;
pub use ottla_coordinator::{Journal, LogRecord, Moment, TransactionCheck};
pub use partition::{java_hash, partition_for};
pub use record::ReplayError;
pub use settings::{CoordinatorMetadataImage, Settings};
pub use shard::{Assign, Assigned, Shard};
