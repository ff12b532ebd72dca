#![doc = include_str!("../README.md")]
//!
//! ## Design
//!
//! A [`Shard`] owns one partition of `__transaction_state`. This crate uses no sockets, files, threads,
//! clocks or randomness: the caller passes in the time and unused producer ids.
//!
//! ```text
//! replay ... loaded                     load the partition log from its start
//! lacks_producer_id, add_producer_id    keep one unused producer id ready
//! handle                                handle a request; its response carries the same token
//! tick, next_deadline                   transaction timeouts, id expiration, marker retries
//! appended, marked                      report the outcome of an append or of markers
//! unload                                leadership of the partition is lost
//! next_effect                           take the resulting effects in order
//! ```
//!
//! [`ottla_coordinator::ShardDriver`] runs a shard on a log.
//!
//! **Invariants**, with the panics that guard them:
//!
//! 1. State transitions are those of Kafka (`TRANSACTIONS-1`).
//! 2. An id's state is its newest committed record. A response that depends on a record is emitted only after
//!    the commit, and a failed write changes nothing (`TRANSACTIONS-7`).
//! 3. An id has one transition at a time. While a record or markers are in flight, requests get
//!    CONCURRENT_TRANSACTIONS (`TRANSACTIONS-8`).
//! 4. Markers are written only after the prepare record is committed, with its result, to that transaction's
//!    partitions (`TRANSACTIONS-9`). The transaction completes only when each partition has its marker or no
//!    longer exists (`TRANSACTIONS-10`).
//! 5. The epoch never decreases for a producer id, and a replaced producer id is never reused
//!    (`TRANSACTIONS-11`).
//! 6. A newly loaded shard resumes its predecessor's work: prepared transactions get their markers, possibly
//!    again, and ongoing ones stay open until their timeout.
//! 7. With transaction version 2, every commit or abort bumps the producer epoch, so a late or duplicate
//!    EndTxn cannot affect another transaction (KAFKA-17754).
//!
//! **Out of scope.** This crate does not authorize requests, look up topics or leaders, send markers or open
//! logs.

mod api;
mod config;
mod markers;
mod record;
mod shard;
mod state;
mod support;
mod txn;

pub use api::{
    Append, AppendId, Effect, MarkId, Markers, Notice, Producer, Record, Request, Response, Token,
};
pub use config::Config;
pub use markers::{PartitionLeader, Routes, marker_outcomes};
pub use ottla_coordinator::Moment;
pub use record::ReplayError;
pub use shard::Shard;
pub use shard::admin::unknown_states;
pub use support::{Support, marker_error};
pub use txn::TopicPartition;
