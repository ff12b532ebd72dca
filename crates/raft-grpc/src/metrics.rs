//! A member's metrics, collected on demand.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use crate::LISTENER;
use crate::member::Member;

/// A snapshot of a member's status and of its counters since it started, from [`crate::Node::metrics`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Metrics {
    /// This member's id.
    pub id: i32,
    /// The Raft role, such as `Leader` or `Follower`; or `Starting` or `Stopped`.
    pub role: String,
    /// The leader, if one is known.
    pub leader: Option<i32>,
    /// The leader epoch (Raft's term). It increases with each election.
    pub epoch: i32,
    /// Whether this member is a voter. A new member becomes one once it has caught up.
    pub votes: bool,
    /// The voters and their addresses.
    pub members: BTreeMap<i32, String>,
    /// The log start offset. Earlier commands are in a snapshot.
    pub log_start: i64,
    /// The log end offset.
    pub log_end: i64,
    /// The commit offset: everything before it is durable on a majority.
    pub committed: i64,
    /// The offset before which everything has been applied.
    pub applied: i64,
    /// The end offset of the latest snapshot.
    pub snapshot: i64,
    /// Commands in this member's queue that have no result yet.
    pub commands_waiting: usize,
    /// Commands accepted into this member's queue.
    pub commands_taken: u64,
    /// Commands rejected because the queue was full or this member had stopped.
    pub commands_refused: u64,
    /// Commands forwarded to the leader.
    pub commands_forwarded: u64,
    /// Batches of commands written. Each takes one write and at most one fsync.
    pub batches: u64,
    /// Commands applied, from any proposer.
    pub commands_applied: u64,
    /// Commands that made the state machine panic.
    pub panics: u64,
    /// Linearizable reads that this member handled as the leader.
    pub reads: u64,
    /// Snapshots that this member wrote.
    pub snapshots: u64,
    /// The last error for each peer address, cleared by the next success. Typical causes are a member that is
    /// down, one of another cluster, or an unrelated service on that port.
    pub peer_errors: BTreeMap<String, String>,
}

pub(crate) fn read(member: &Member) -> Metrics {
    let progress = &member.progress;
    let counts = progress.proposals.counts();
    let count = |counter: &std::sync::atomic::AtomicU64| counter.load(Ordering::Relaxed);
    let mut metrics = Metrics {
        id: member.id,
        role: "Starting".to_owned(),
        applied: progress.applied.borrow().end,
        commands_waiting: counts.waiting,
        commands_taken: counts.taken,
        commands_refused: counts.refused,
        commands_forwarded: count(&member.forwarded),
        batches: counts.batches,
        commands_applied: count(&progress.commands),
        panics: count(&progress.panics),
        reads: count(&member.reads),
        snapshots: count(&progress.snapshots),
        peer_errors: member.peers.last_errors(),
        ..Metrics::default()
    };
    if member.check_open().is_err() {
        metrics.role = "Stopped".to_owned();
    } else if let Some(status) = member.status() {
        let members = status.voters.iter().filter_map(|voter| {
            let at = voter.endpoints.get(LISTENER)?;
            Some((voter.key.id, format!("{}:{}", at.host, at.port)))
        });
        metrics.members = members.collect();
        metrics.role = status.role.to_owned();
        metrics.votes = status.is_voter;
        metrics.leader = status.leader;
        metrics.epoch = status.epoch;
        metrics.log_start = status.log_start;
        metrics.log_end = status.log_end;
        metrics.committed = status.high_watermark.max(0);
        metrics.snapshot = status.latest_snapshot_end;
    }
    metrics
}
