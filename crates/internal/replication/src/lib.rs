#![doc = include_str!("../README.md")]
//!
//! ## Overview
//!
//! * [`Leader`] tracks the followers in one leader epoch. From their fetches it advances the high watermark,
//!   decides when an `acks=all` produce is acknowledged, and proposes ISR changes to the controller
//!   (AlterPartition).
//! * [`Follower`] decides the next request to the leader and how to apply the response to the local log.
//! * [`compare_ends`] detects that a follower's log has diverged (Fetch v12 and later).
//!
//! The caller owns the log, the clock and the connections, and holds one lock per partition. It reports each
//! change after making it: `appended` after the append, `truncated` after the truncation. It carries out the
//! returned action before the next call.
//!
//! The rules come from Kafka's `Partition`, `ReplicaState` and `AbstractFetcherThread`, and from KIP-101,
//! 279, 320, 392, 497, 595, 841, 903 and 966. Times are milliseconds on any single clock; offsets and epochs
//! are Kafka's.

mod brokers;
mod divergence;
pub mod follower;
mod invariants;
pub mod leader;
pub mod repair;

pub(crate) use brokers::UNKNOWN_BROKER_EPOCH;
pub use brokers::{Broker, BrokerEpoch, BrokerId, Brokers, PartitionEpoch};
pub use divergence::{Ends, EpochEnd, compare_ends};
pub use follower::Follower;
pub use leader::Leader;
