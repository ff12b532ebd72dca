//! The [`CoordinatorShard`] trait and the effects that a shard emits.

use std::fmt::{Debug, Display};

use bytes::Bytes;
use ottla_base::ids::{Offset, ProducerEpoch, ProducerId};
use ottla_protocol::error_code::ErrorCode;

/// The state machine for one partition of a coordinator's internal topic (Kafka's `CoordinatorShard`).
///
/// Requests arrive through the implementor's own methods, each with a [`Token`] that the response carries
/// back. Before [`on_loaded`] the shard rejects requests with COORDINATOR_LOAD_IN_PROGRESS; after
/// [`on_unloaded`], with NOT_COORDINATOR.
///
/// [`on_loaded`]: CoordinatorShard::on_loaded
/// [`on_unloaded`]: CoordinatorShard::on_unloaded
pub trait CoordinatorShard: Sized + Send + 'static {
    /// The shard's configuration.
    type Config: Clone + Send + Sync;
    /// The response to a request.
    type Response: Send;
    /// A background task: work that the shard asks its caller to run.
    type Task: Send;
    /// An event to log.
    type Notice: Display;
    /// The error for a record that cannot be replayed.
    type ReplayError: Debug + Display;

    /// The coordinator's name, as in Kafka's log lines.
    const NAME: &str;
    /// The internal topic that stores the shards' records.
    const TOPIC: &str;
    /// The base sequence of batches without a producer. Kafka's `CoordinatorRuntime` writes 0.
    const BASE_SEQUENCE: i32 = 0;

    /// Creates an unloaded shard for a partition that this node leads in `leader_epoch`.
    fn build(config: Self::Config, leader_epoch: i32) -> Self;

    /// Called when the leader epoch changes but this node remains the leader. The shard's state stays valid.
    fn on_leader_epoch(&mut self, _leader_epoch: i32) {}

    /// Applies a record during loading. The shard's own appends are not replayed; they are reported through
    /// [`CoordinatorShard::on_appended`].
    fn replay(&mut self, record: LogRecord<'_>) -> Result<(), Self::ReplayError>;

    /// Applies the commit or abort marker of `producer_id` during loading.
    fn replay_end_transaction_marker(&mut self, _producer_id: ProducerId, _commit: bool) {}

    /// Activates the shard. Called once the whole log is replayed and committed.
    fn on_loaded(&mut self, now: Moment);

    /// Called when leadership is lost. The shard must fail all pending requests.
    fn on_unloaded(&mut self, now: Moment);

    /// Reports the outcome of append `id`: its base offset once it is committed, or the error that rejected
    /// it.
    fn on_appended(&mut self, now: Moment, id: AppendId, outcome: Result<Offset, ErrorCode>);

    /// Returns when [`CoordinatorShard::on_timer`] must next be called, on the monotonic clock. A past
    /// deadline means immediately.
    fn next_deadline(&self) -> Option<i64>;

    /// Fires the expired timers.
    fn on_timer(&mut self, now: Moment);

    /// Returns the next effect, or `None` if there is none at the moment.
    fn next_effect(&mut self) -> Option<Effect<Self>>;

    /// Returns a summary of the shard's state for log messages, such as `3 groups, 7 offsets`.
    fn summary(&self) -> String;
}

/// One instant, read from both the monotonic and the wall clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Moment {
    /// Monotonic milliseconds, used for deadlines.
    pub running_ms: i64,
    /// Milliseconds since the Unix epoch, used for stored timestamps.
    pub wall_ms: i64,
}

/// Correlates a request with its response. The caller chooses it; it is opaque to the state machine.
pub type Token = u64;

/// Correlates an append requested by the state machine with the result that the caller reports.
pub type AppendId = u64;

/// A serialized record of a coordinator's log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// Record type and key message.
    pub key: Bytes,
    /// Value version and value message; `None` is a tombstone.
    pub value: Option<Bytes>,
}

/// A record read from the log during loading.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogRecord<'a> {
    /// The record's offset.
    pub offset: Offset,
    /// The producer id of its batch, or -1. A record with a producer id is transactional and takes effect
    /// only when the transaction commits.
    pub producer_id: ProducerId,
    /// Record type and key message.
    pub key: &'a [u8],
    /// Value version and value message; `None` is a tombstone.
    pub value: Option<&'a [u8]>,
}

/// An action that a shard asks its driver to perform. Effects must be processed in order.
#[derive(Debug)]
pub enum Effect<S: CoordinatorShard> {
    /// Append these records, and report with [`CoordinatorShard::on_appended`].
    Append(Append),
    /// See [`ShardOutput::Reply`].
    Reply {
        /// The request's token.
        token: Token,
        /// The response.
        response: S::Response,
    },
    /// See [`ShardOutput::Task`].
    Task(S::Task),
    /// See [`ShardOutput::Notice`].
    Notice(S::Notice),
}

/// The effects that the driver passes to its caller: all but appends.
#[derive(Debug)]
pub enum ShardOutput<S: CoordinatorShard> {
    /// The response to a request. Every request gets exactly one.
    Reply {
        /// The request's token.
        token: Token,
        /// The response.
        response: S::Response,
    },
    /// A background task to run. The caller reports the result through a method of the shard.
    Task(S::Task),
    /// An event to log. It never requires action.
    Notice(S::Notice),
}

/// Records to append atomically, in one batch, to the shard's partition. Consecutive appends may share a
/// batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Append {
    /// Identifies the append when its outcome is reported: committed (below the high watermark) or failed.
    pub id: AppendId,
    /// The records. Empty only for a transaction marker.
    pub records: Vec<Record>,
    /// Set for transactional records and markers.
    pub transaction: Option<InTransaction>,
}

/// The transaction that a batch belongs to or ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct InTransaction {
    /// The producer's id.
    pub producer_id: ProducerId,
    /// The producer's epoch.
    pub producer_epoch: ProducerEpoch,
    /// The verification guard (KIP-890) that the log issued before the transaction was verified with the
    /// transaction coordinator. The log checks it on append.
    pub guard: Option<u64>,
    /// Set for a marker, which has no records.
    pub marker: Option<Marker>,
}

/// A transaction marker: the commit or abort control record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Marker {
    /// True for commit, false for abort.
    pub commit: bool,
    /// The epoch of the transaction coordinator that sent the marker.
    pub coordinator_epoch: i32,
    /// The transaction version by which the log checks the producer's epoch (KIP-1228).
    pub transaction_version: i16,
}
