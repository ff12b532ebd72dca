#![doc = include_str!("../README.md")]
//!
//! ## Design
//!
//! A coordinator implements [`CoordinatorShard`]. It receives requests through its own methods and emits
//! [`Effect`]s: appends, responses, background tasks and log messages. A [`ShardDriver`] runs any shard, like
//! Kafka's `CoordinatorRuntime`: it loads the log when the node becomes leader, writes appends in order,
//! reports them as the high watermark advances, and unloads the shard when leadership is lost. The caller
//! supplies the log ([`Journal`]), the clock, locks and threads.
//!
//! ```text
//! read ... loaded             load the partition log from its start
//! shard_mut                   pass a request or an event to the shard
//! tick, next_deadline         run the timers
//! set_leader_epoch, unload    handle a leadership change
//! process_effects             call after each of these, and when the high watermark advances
//! ```
//!
//! **Guarantees for every shard:**
//!
//! 1. It becomes active only after every record it loaded is committed on this node.
//! 2. Each append has exactly one outcome, reported in append order: committed, or rejected and never
//!    written.
//! 3. An append is committed only by the high watermark of its own leader epoch, or of a later epoch if this
//!    node remained the leader throughout.

mod driver;
mod journal;
mod shard;
mod timers;

pub use driver::ShardDriver;
pub use journal::{Journal, TransactionCheck};
pub use ottla_records::coordinator::LoadError;
pub use shard::{
    Append, AppendId, CoordinatorShard, Effect, InTransaction, LogRecord, Marker, Moment, Record,
    ShardOutput, Token,
};
pub use timers::Timers;
