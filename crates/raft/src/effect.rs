//! The actions that the state machine returns to its caller.

use bytes::Bytes;
use ottla_base::ids::{LeaderEpoch, Offset};

use crate::{Destination, HostPort, ReplicaKey, Request, Response, Rival, SnapshotId, VoterSet};

/// The caller's id for an inbound request. It must differ from those of all pending requests. It comes back
/// once, in [`Effect::Reply`], unless the caller forgets the request or the node shuts down first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct RequestId(pub u64);

/// The caller's id for a linearizable read. It comes back exactly once, from [`crate::Node::poll_read`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ReadId(pub u64);

/// An action for the caller. Finish it before polling the next, because later effects depend on it.
#[derive(Clone, PartialEq, Debug)]
pub enum Effect {
    /// Replace the stored election state atomically, and fsync it before the next effect (invariant 2).
    PersistElection(Election),
    /// Append as the leader. The offsets are already assigned, and no fsync is needed yet.
    Append(Append),
    /// Append whole batches fetched from the leader, as they are.
    AppendFetched {
        /// The batches.
        records: Bytes,
        /// Offset of the first record; equals the log end.
        base_offset: Offset,
        /// Offset of the last record.
        last_offset: Offset,
    },
    /// fsync the log, then call [`crate::Node::handle_flushed`] with the token. The fsync may run in the
    /// background while later effects and inputs are handled.
    Flush {
        /// The id of this flush.
        token: u64,
        /// The log end offset when the flush was requested.
        up_to: Offset,
    },
    /// Remove the records from `to` on, and fsync before the next effect.
    Truncate {
        /// The new log end offset, which is a batch boundary.
        to: Offset,
    },
    /// Start an empty temporary file for this snapshot, dropping an earlier attempt.
    BeginSnapshot {
        /// The snapshot's id.
        id: SnapshotId,
    },
    /// Append to the temporary file.
    WriteSnapshot {
        /// The snapshot's id.
        id: SnapshotId,
        /// Bytes that are in the file already.
        position: u64,
        /// The bytes to append.
        bytes: Bytes,
    },
    /// Fsync and rename the file, drop the whole log, restart it empty at the snapshot's end, then call
    /// [`crate::Node::handle_snapshot_installed`] (or `handle_snapshot_rejected` if it does not verify).
    /// Make no other call on the node in between.
    InstallSnapshot {
        /// The snapshot's id.
        id: SnapshotId,
        /// The snapshot's size in bytes.
        size: u64,
    },
    /// Drop the temporary file.
    AbandonSnapshot {
        /// The snapshot's id.
        id: SnapshotId,
    },
    /// Send a request, and pass its response or failure to [`crate::Node::handle_response`]. Do not wait
    /// for it. The request may be lost: the node times it out and retries.
    Send {
        /// The recipient.
        to: Destination,
        /// The correlation id to pass back with the response.
        correlation: u64,
        /// The request.
        request: Request,
    },
    /// Respond to an inbound request, after filling in the bytes that `read` specifies.
    Reply {
        /// The request's id.
        request: RequestId,
        /// The response.
        response: Response,
        /// The log or snapshot bytes to read into the response.
        read: Option<Read>,
    },
    /// Everything before this offset is committed and may be applied. The local log has those records, but may
    /// not have flushed them.
    HighWatermark(Offset),
    /// The leader or the epoch changed. If this node does not lead now, the outcome of its uncommitted proposals
    /// is unknown.
    LeaderChanged(LeaderAndEpoch),
    /// An event to log.
    Notice(Notice),
    /// [`crate::Node::shutdown`] has completed.
    ShutdownComplete {
        /// `false` if the timeout expired before a successor was known.
        graceful: bool,
    },
}

/// The election state that must survive a restart (Kafka's `ElectionState`, in the file `quorum-state`). The
/// node reads back only `epoch`, `leader` and `voted`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Election {
    /// Current epoch.
    pub epoch: LeaderEpoch,
    /// Its leader, if known.
    pub leader: Option<i32>,
    /// The candidate that this node voted for in this epoch.
    pub voted: Option<ReplicaKey>,
    /// The voter ids, for version 0 of Kafka's file format.
    pub voters: Vec<i32>,
    /// Finalized `kraft.version`, which picks the version of Kafka's file format.
    pub kraft_version: i16,
}

/// A batch to append as leader.
#[derive(Clone, PartialEq, Debug)]
pub struct Append {
    /// Offset of the first record.
    pub base_offset: Offset,
    /// The leader's epoch, to be stored with the batch.
    pub epoch: LeaderEpoch,
    /// The records.
    pub body: Body,
}

/// One batch.
#[derive(Clone, PartialEq, Debug)]
pub enum Body {
    /// Raft's own records. They take offsets and are stored and replicated like data, but not applied.
    Control(Vec<Control>),
    /// Record values: the state machine's.
    Data(Vec<Bytes>),
}

impl Body {
    /// Returns the number of records.
    pub fn len(&self) -> usize {
        match self {
            Body::Control(records) => records.len(),
            Body::Data(values) => values.len(),
        }
    }

    /// Returns whether there are no records.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// Control records that live in the log.
#[derive(Clone, PartialEq, Debug)]
pub enum Control {
    /// First record of every epoch.
    LeaderChange {
        /// The new leader.
        leader: i32,
        /// All voters.
        voters: Vec<i32>,
        /// Those that voted for it.
        granting: Vec<i32>,
    },
    /// The finalized `kraft.version`.
    KraftVersion(i16),
    /// The voters from here on.
    Voters(VoterSet),
}

/// Bytes a reply needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Read {
    /// Whole batches for `FetchResponse::records`, at least one, whether or not they are committed or flushed.
    Log {
        /// Start with the batch that contains this offset, which need not be its first.
        from: Offset,
        /// At most this many bytes, unless the first batch is larger.
        max_bytes: i32,
    },
    /// A slice of a snapshot, for `FetchSnapshotResponse::bytes`.
    Snapshot {
        /// The snapshot's id.
        id: SnapshotId,
        /// From this byte.
        position: u64,
        /// At most this many bytes.
        max_bytes: i32,
    },
}

/// The current leader and epoch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LeaderAndEpoch {
    /// The leader, if known.
    pub leader: Option<i32>,
    /// The epoch.
    pub epoch: LeaderEpoch,
    /// If this node is the leader, the first offset of its epoch. All earlier records must be applied before
    /// it acts.
    pub epoch_start: Option<Offset>,
}

/// An event to log. None is fatal to this node; most indicate a misbehaving peer.
#[derive(Clone, PartialEq, Debug, thiserror::Error)]
pub enum Notice {
    /// A peer's message would violate invariant 1 (one leader per epoch).
    #[error(
        "rejected a peer's claim that the leader of epoch {epoch} is {}: the known leader is {}",
        crate::outcome::or_none(*.claimed),
        crate::outcome::or_none(*.known)
    )]
    TwoLeaders {
        /// The leader according to the peer.
        claimed: Option<i32>,
        /// The leader known to this node.
        known: Option<i32>,
        /// The epoch.
        epoch: LeaderEpoch,
    },
    /// The leader's diverging epoch would violate invariant 5 by discarding committed records.
    #[error(
        "rejected the leader's truncation to offset {to}, which is below the high watermark {high_watermark}"
    )]
    TruncationBelowWatermark {
        /// The requested truncation offset.
        to: Offset,
        /// The local high watermark.
        high_watermark: Offset,
    },
    /// Fetched batches that do not continue the log.
    #[error("fetched batch at offset {base_offset} epoch {epoch} does not continue a log that ends at {end}")]
    BatchOutOfOrder {
        /// The batch's base offset.
        base_offset: Offset,
        /// The batch's epoch.
        epoch: LeaderEpoch,
        /// The local log end offset.
        end: Offset,
    },
    /// A FetchSnapshot response does not match the request.
    #[error(
        "FetchSnapshot response does not continue the snapshot with end offset {} and epoch {} at byte {position}",
        .wanted.end_offset,
        .wanted.epoch
    )]
    SnapshotOutOfOrder {
        /// The requested snapshot.
        wanted: SnapshotId,
        /// The requested position.
        position: u64,
    },
    /// A response has an unexpected error code.
    #[error("peer {peer} responded with unexpected error {}", crate::fault::error_name(*.code))]
    UnexpectedError {
        /// The peer's id.
        peer: i32,
        /// Kafka's error code.
        code: i16,
    },
    /// The check-quorum timer expired, so the leader resigns.
    #[error("no majority of voters fetched for {silent_ms} ms; leader of epoch {epoch} resigns")]
    QuorumLost {
        /// The time without fetches from a majority.
        silent_ms: i64,
        /// The leader's epoch.
        epoch: LeaderEpoch,
    },
    /// A leader's log has another history, so this node does not follow it.
    #[error("node {} at {} leads another quorum: its log differs from this node's at offset {}", .0.id, .0.at, .0.offset)]
    Rival(Rival),
    /// The leader has not reached a voter at the address that it advertises.
    #[error(
        "failed to reach voter {voter} at {at}, although it fetches; it counts as unavailable until its listeners and advertised.listeners are corrected"
    )]
    AddressUnreachable {
        /// The voter's id.
        voter: i32,
        /// The address.
        at: HostPort,
    },
    /// A voter set in the log violates invariant 8.
    #[error("voter set at offset {offset} shares no majority with the one before it")]
    VotersDoNotOverlap {
        /// The offset of the voters record.
        offset: Offset,
    },
}
