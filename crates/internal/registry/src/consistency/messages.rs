//! The inputs and outputs of the consistency protocol.

use bytes::Bytes;
use uuid::Uuid;

/// The caller's number for a request.
pub type RequestId = u64;
/// The protocol's number for a [`Call`].
pub type CallId = u64;

/// The end of a log, or of the records that a copy has applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
// Exhaustive: an offset and an epoch identify a prefix of a log.
pub struct Position {
    /// The offset after the last batch.
    pub offset: i64,
    /// The leader epoch of the last batch, or -1.
    pub leader_epoch: i32,
}

impl Position {
    /// The position of an empty copy.
    pub const START: Position = Position { offset: 0, leader_epoch: -1 };
}

impl Default for Position {
    fn default() -> Position {
        Position::START
    }
}

/// The topic and its partition 0, as the node's metadata shows them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Topic {
    /// The topic's ID.
    pub id: Uuid,
    /// The number of partitions.
    pub partitions: usize,
    /// Whether `cleanup.policy` is `compact` alone.
    pub is_compact_only: bool,
    /// Whether a restore or a mirror holds it read-only, and so may truncate it.
    pub is_imported: bool,
    /// `delete.retention.ms`. A copy that was behind for longer may have missed tombstones, and is loaded again.
    pub delete_retention_ms: i64,
    /// `min.insync.replicas`.
    pub min_insync_replicas: usize,
    /// The leader, or -1.
    pub leader: i32,
    /// The leader epoch.
    pub leader_epoch: i32,
    /// The assigned replicas.
    pub replicas: Vec<i32>,
    /// The ISR and the ELR.
    pub electable: Vec<i32>,
}

impl Topic {
    pub(super) fn route(&self, broker: i32) -> Route {
        Route { topic_id: self.id, broker, leader_epoch: self.leader_epoch }
    }
}

/// The replica that a request goes to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Route {
    /// The topic's ID.
    pub topic_id: Uuid,
    /// The broker's ID.
    pub broker: i32,
    /// The request's `current_leader_epoch`.
    pub leader_epoch: i32,
}

/// A summary of a [`Decision`](crate::Decision) that has records. The caller keeps the decision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Proposal {
    /// The position of the copy that it was made on.
    pub position: Position,
    pub(super) digest: u64,
    pub(super) removes_schemas: bool,
}

impl Proposal {
    /// Summarizes a decision that was made at `position`. Returns `None` if it has no records.
    pub fn of(decision: &crate::Decision, position: Position) -> Option<Proposal> {
        let records = decision.records.iter().map(|record| (&record.key[..], record.value.as_deref()));
        (!decision.records.is_empty()).then(|| Proposal {
            position,
            digest: super::digest(records),
            removes_schemas: decision.removes_schemas,
        })
    }
}

/// Why a request fails.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Failure {
    /// The error code of the REST API.
    pub code: u32,
    /// The cause and the remedy.
    pub message: String,
}

impl Failure {
    /// The topic cannot be read or written.
    pub const STORE: u32 = 50001;
    /// The deadline has passed.
    pub const TIMEOUT: u32 = 50002;
    /// This registry must not write.
    pub const NO_WRITER: u32 = 50004;

    /// Creates a failure.
    pub fn new(code: u32, message: impl Into<String>) -> Failure {
        Failure { code, message: message.into() }
    }
}

/// An input of the protocol.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// The node's metadata was loaded or has changed. It may lag behind the controller's.
    Metadata(Option<Topic>),
    /// The value of [`CHECKPOINT_KEY`](super::CHECKPOINT_KEY) in the metadata of the preceding event.
    Checkpoint(Option<String>),
    /// A request of any kind has arrived. It ends with [`Effect::Serve`], [`Effect::ServeStale`] or [`Effect::Fail`].
    Read {
        /// The request.
        request: RequestId,
        /// Whether it is an [`Access::ReadById`](crate::Access::ReadById) that succeeds on the copy.
        is_known_id: bool,
    },
    /// The lease is in use and about to end.
    Refresh,
    /// The decision that followed [`Effect::Serve`] has records. It ends with [`Effect::Respond`] or [`Effect::Fail`].
    Write {
        /// The request.
        request: RequestId,
        /// Its decision.
        proposal: Proposal,
    },
    /// A call has ended.
    Reply(CallId, Reply),
}

/// An operation that the caller runs. Besides the replies named here, any may end with [`Reply::Failed`] or
/// [`Reply::Refused`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Call {
    /// Fetch as a consumer: [`Reply::Fetched`], [`Reply::Diverged`] or [`Reply::OutOfRange`].
    Fetch {
        /// The leader.
        route: Route,
        /// The fetch offset and the last fetched epoch.
        position: Position,
        /// Whether the leader may wait for records.
        may_wait: bool,
    },
    /// Apply the complete batches of [`Reply::Fetched`] to the copy: [`Reply::Applied`].
    Apply(Bytes),
    /// Empty the copy, and set its position: [`Reply::Applied`].
    Reset(Position),
    /// List the leader's latest offset as a consumer: [`Reply::Offset`] or [`Reply::Fenced`].
    HighWatermark(Route),
    /// Check that a follower has its replica in exactly this leader epoch: [`Reply::Done`] or [`Reply::Fenced`].
    Confirm(Route),
    /// Check with the active controller that the topic does not exist: [`Reply::Done`].
    ConfirmAbsence,
    /// Create the topic unless it exists: [`Reply::Done`].
    CreateTopic,
    /// Check that no other registry [may be the writer](super::may_be_writer): [`Reply::Done`].
    CheckGroup,
    /// Decide a write again, and replace its decision: [`Reply::Decided`].
    Decide(RequestId),
    /// Append the records of a write's decision with `acks=all`, if the log ends at the position of its proposal:
    /// [`Reply::Done`] or [`Reply::Conflict`].
    Produce(RequestId, Route),
}

/// The result of a [`Call`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    /// The call succeeded.
    Done,
    /// The leader's log continues the copy.
    Fetched {
        /// The batches, if any.
        records: Bytes,
        /// The high watermark of the response.
        high_watermark: i64,
    },
    /// The response has a diverging epoch.
    Diverged,
    /// OFFSET_OUT_OF_RANGE.
    OutOfRange {
        /// The leader's log start offset.
        start: i64,
        /// The leader's high watermark.
        end: i64,
    },
    /// The copy has changed.
    Applied {
        /// Its new position.
        position: Position,
        /// The [`digest`](super::digest) of the first batch that was applied. If compaction has left a gap before its records,
        /// pass the digest of no records: a later write may have the same ones as this node's.
        first_batch: Option<u64>,
    },
    /// The high watermark.
    Offset(i64),
    /// FENCED_LEADER_EPOCH: the broker knows a newer leader epoch.
    Fenced,
    /// The new decision, or `None` if it has no records.
    Decided(Option<Proposal>),
    /// The log does not end at the proposal's position. Nothing was appended.
    Conflict,
    /// The call failed for this reason, and is retried. It may still take effect.
    Failed(String),
    /// The call failed, and a retry would too.
    Refused(Failure),
}

/// An output of the protocol.
#[derive(Debug, Clone, PartialEq, Eq)]
// Exhaustive: a caller that ignored an effect would leave requests waiting.
pub enum Effect {
    /// Start a call.
    Call(CallId, Call),
    /// The reply to this call is not needed.
    Cancel(CallId),
    /// The copy is current: decide the request on it.
    Serve(RequestId),
    /// The copy cannot be confirmed: respond with the schema that it had for the known ID.
    ServeStale(RequestId),
    /// Respond to a write with its latest decision.
    Respond(RequestId),
    /// Respond with an error.
    Fail(RequestId, Failure),
    /// The copy is invalid from now on, for this reason.
    Halt(String),
}
