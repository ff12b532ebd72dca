//! The interfaces to the state machine and the network, and the data that they receive.

use std::collections::BTreeSet;

use bytes::Bytes;
use ottla_base::ids::{LeaderEpoch, Offset, TimestampMs};
use ottla_raft::{Destination, Request, Rival, VoterSet};

use crate::handle::Reply;
use crate::replica::QuorumError;
use crate::snapshots::{SnapshotError, SnapshotReader};

/// A committed batch: one decision, applied whole.
#[derive(Clone, Debug, PartialEq)]
pub struct Committed {
    /// Offset of the first record.
    pub base_offset: Offset,
    /// Offset of the last record.
    pub last_offset: Offset,
    /// Epoch of the leader that wrote it.
    pub epoch: LeaderEpoch,
    /// When it was appended (wall clock).
    pub timestamp: TimestampMs,
    /// Bytes it takes in the log.
    pub size: usize,
    /// Record values, in order. Empty for raft's own control batches, which only move the offset.
    pub values: Vec<Bytes>,
}

/// The current leadership, as reported to the state machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Leadership {
    /// The leader, if known.
    pub leader: Option<i32>,
    /// Its epoch.
    pub epoch: LeaderEpoch,
    /// Whether this node is the leader and may act. It is set only after the listener has received every
    /// record committed before this epoch.
    pub active: bool,
}

/// The replicated state machine (Kafka's `RaftClient.Listener`). It is called on the quorum's thread and must
/// not block, because replication stalls in the meantime.
pub trait Listener: Send + 'static {
    /// Replaces all state with this snapshot. Must read its batches to the end.
    fn load_snapshot(
        &mut self,
        end_offset: Offset,
        epoch: LeaderEpoch,
        snapshot: &mut SnapshotReader,
    ) -> Result<(), SnapshotError>;

    /// Returns whether the listener can take more batches from the log, so that a slow state machine need not
    /// buffer them all.
    ///
    /// It is called before each read; batches that this node appended as the leader are delivered regardless.
    /// After `false`, delivery resumes on [`crate::Handle::resume_delivery`] or any other event.
    fn has_room(&mut self) -> bool {
        true
    }

    /// Receives the next committed batch. Offsets are contiguous.
    fn commit(&mut self, batch: Committed);

    /// Reports a new leader or epoch. Losing the leadership is reported immediately, and gaining it once the
    /// listener has caught up.
    fn leadership(&mut self, leadership: Leadership);

    /// Reports a fatal error of the quorum. No calls follow.
    fn failed(&mut self, error: &QuorumError) {
        let _ = error;
    }
}

/// The outbound network interface. It must not block.
pub trait Transport: Send + 'static {
    /// Sends a request. Pass its response, or `None` on failure, to [`crate::Handle::response`] with the same
    /// correlation id.
    ///
    /// If the connection of the last Fetch to a destination has broken, the next one should fail instead of using a new connection.
    /// The node then compares its log with that of the process which listens there now.
    fn send(&mut self, to: Destination, correlation: u64, request: Request);
}

/// A replica's status; see [`crate::Handle::status`].
#[derive(Clone, Debug, PartialEq)]
pub struct Status {
    /// Raft's name for the node's role.
    pub role: &'static str,
    /// The leader, if known.
    pub leader: Option<i32>,
    /// Current epoch.
    pub epoch: LeaderEpoch,
    /// Everything before this is committed; -1 if unknown.
    pub high_watermark: Offset,
    /// First offset of the log.
    pub log_start: Offset,
    /// Next offset of the log.
    pub log_end: Offset,
    /// Epoch of the last record.
    pub last_epoch: LeaderEpoch,
    /// End offset of the newest snapshot; 0 if there is none but the bootstrap checkpoint.
    pub latest_snapshot_end: Offset,
    /// The newest voter set.
    pub voters: VoterSet,
    /// Finalized `kraft.version`.
    pub kraft_version: i16,
    /// Whether this node is a voter.
    pub is_voter: bool,
    /// Whether the voter set has this node, even if it cannot vote.
    pub is_listed: bool,
    /// The peers that responded with INCONSISTENT_CLUSTER_ID. Bootstrap servers have negative ids.
    pub inconsistent_cluster_id: BTreeSet<i32>,
    /// The leaders that this node does not follow, because their logs have another history.
    pub rivals: Vec<Rival>,
    /// The voters at whose addresses a node with another id or directory id has responded, while there is no leader.
    pub misaddressed_voters: BTreeSet<i32>,
    /// Whether this node is among its static voters, but not among those of the last leader.
    pub is_unknown_to_quorum: bool,
    /// Whether the quorum was [recovered](crate::recovery) after the end of this node's log.
    pub is_superseded: bool,
    /// The voters that this one must hear from before it votes, because its log is empty or a copy.
    pub awaited_voters: Vec<i32>,
}

/// The callback for the response to an inbound request.
pub(crate) type ReplyTo = Box<dyn FnOnce(Reply) + Send>;
