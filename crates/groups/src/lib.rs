#![doc = include_str!("../README.md")]
//!
//! ## Inside
//!
//! ```text
//! replay, replay_marker ... loaded     the partition's log, read from its start when the shard becomes ours
//! begin_uncommitted, replay_uncommitted   the same above the high watermark
//! set_wall_clock                       what is stored goes by the wall clock, deadlines by the calls' clock
//! handle                               a request, with the token its reply will carry
//! consumer_group_heartbeat, consumer_group_describe   the same for consumer groups
//! share_group                          the same for share groups
//! streams_group_heartbeat, streams_group_describe     the same for streams groups
//! tick, next_deadline                  sessions, rebalance delays, expiry
//! configure                            other settings, or other metadata of the cluster
//! topics_deleted                       topics that are gone
//! resolved, assigned                   what came of an errand
//! appended                             what became of an append
//! unload                               the partition is somebody else's now
//! poll_effect                          what to do about all that, in order; `next_effect` where not all groups are classic
//! ```
//!
//! On a log a shard is run by [`ottla_coordinator::Keeper`], as every coordinator's. [`Keeper`] is its former shape.
//!
//! **Order is the contract.** A reply that depends on records is not among the effects before
//! [`Shard::appended`] has said that they are committed. The state of a group changes when it is decided;
//! committed offsets become visible to a plain fetch when their records are committed. A failed append takes
//! back what it stood for: the offset, the new group, the new id of a static member; a group whose assignment
//! could not be stored rebalances.
//!
//! **Groups of several kinds** live on one shard and share its rooms: one table of groups (`Group`), [`Settings`] with
//! a part for each kind and the cluster's metadata, named timers, appends that can be taken back, and [`Errand`]s.
//! Another kind is another machine behind `Group`, with a file in `shard/` that joins it to these.
//!
//! **What this crate never does:** authorize, choose the partition's leader, open a log, or
//! understand what members of a group say to each other (except which topics consumers subscribe to).
//!
//! Broken internal rules panic with a message that starts with `GROUPS-` and a number; requests and records
//! cannot cause that.

mod answer;
mod api;
mod classic;
mod config;
pub mod consumer;
mod keeper;
mod member;
mod migration;
pub mod modern;
pub mod offset_fetch;
mod offsets;
mod partition;
mod record;
mod settings;
mod shard;
pub mod share;
pub mod streams;
mod subscription;

pub use api::{
    Append, AppendId, Client, Effect, Errand, GroupResponse, InTransaction, Marker, Notice, Record, Request,
    Response, Token,
};
pub use config::Config;
pub use keeper::{Keeper, LoadError, Said};
pub use ottla_coordinator::{Journal, Logged, Moment, TransactionCheck};
pub use partition::{java_hash, partition_for};
pub use record::ReplayError;
pub use settings::{CoordinatorMetadataImage, NoMetadata, Settings};
pub use shard::{Assign, Assigned, Shard};
