//! Linearizable reads (Raft's ReadIndex). The leader returns its high watermark once a majority has confirmed
//! its leadership after the read was requested, or immediately while it holds a lease.

use std::collections::{BTreeMap, BTreeSet};

use ottla_base::ids::Offset;

use crate::node::Node;
use crate::role::Role;
use crate::role::lease::Promise;
use crate::{Millis, NEVER, NotLeader, ReadId, ReplicaKey, Request};

/// A leader's pending reads and leases.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reads {
    /// Reads that arrived during a round, or before the high watermark was known.
    waiting: Vec<ReadId>,
    round: Option<Round>,
    /// The leases by voter id.
    pub(super) promises: BTreeMap<i32, Promise>,
    /// The first correlation id whose lease counts for the current voter set.
    pub(super) promised_since: u64,
}

/// Reads that share one leadership confirmation, and the voters that have confirmed it.
#[derive(Clone, Debug)]
struct Round {
    reads: Vec<ReadId>,
    /// The high watermark when the round began.
    index: Offset,
    /// The first correlation id that counts. Earlier responses may predate the reads.
    since: u64,
    confirmed: BTreeSet<i32>,
}

impl Reads {
    /// Takes all pending reads.
    pub(crate) fn take_all(&mut self) -> impl Iterator<Item = ReadId> + use<> {
        let round = self.round.take();
        round.into_iter().flat_map(|round| round.reads).chain(std::mem::take(&mut self.waiting))
    }

    /// Discards the leases after a voter change. `next` is the next correlation id.
    pub(crate) fn voters_changed(&mut self, next: u64) {
        self.promises.clear();
        self.promised_since = next;
    }
}

impl Node {
    /// Requests a read index: the offset up to which a state machine must apply the log to see everything
    /// committed before this call. [`Self::poll_read`] returns it once a majority has confirmed that this
    /// node is still the leader. Concurrent reads share one round.
    pub fn read_index(&mut self, now: Millis, read: ReadId) {
        match &mut self.role {
            Role::Leader(role) if !role.resign_requested && self.stopping.is_none() => {
                role.reads.waiting.push(read);
            }
            _ => self.reject_reads(std::iter::once(read)),
        }
        self.drive(now);
    }

    /// Returns the next completed read, with the offset before which everything must be applied.
    pub fn poll_read(&mut self) -> Option<(ReadId, Result<Offset, NotLeader>)> {
        self.completed_reads.pop_front()
    }

    pub(crate) fn reject_reads(&mut self, reads: impl Iterator<Item = ReadId>) {
        let rejection = NotLeader { leader: self.leader(), epoch: self.epoch };
        self.completed_reads.extend(reads.map(|read| (read, Err(rejection))));
    }

    /// Starts a round if reads are waiting, contacts the voters that have not confirmed yet, and completes
    /// the round on a majority.
    pub(crate) fn drive_reads(&mut self, now: Millis) -> Millis {
        let (local, next) = (self.config.node_id, self.correlation + 1);
        match &self.role {
            Role::Leader(role) if role.reads.round.is_some() || !role.reads.waiting.is_empty() => {}
            _ => return NEVER,
        }
        if self.read_by_lease(now) {
            return NEVER;
        }
        loop {
            let Role::Leader(role) = &mut self.role else { return NEVER };
            if role.reads.round.is_none() && !role.reads.waiting.is_empty() {
                // Until a record of this epoch is committed, other nodes may know a higher high watermark.
                let Some(index) = role.high_watermark else { return NEVER };
                let reads = std::mem::take(&mut role.reads.waiting);
                role.reads.round = Some(Round { reads, index, since: next, confirmed: BTreeSet::new() });
            }
            let Some(round) = &role.reads.round else { return NEVER };
            let needed = role.voters.len() / 2 + 1 - usize::from(role.voters.contains_key(&local));
            let heard = round.confirmed.iter().filter(|id| role.voters.contains_key(id)).count();
            if heard < needed {
                break;
            }
            let Some(Round { reads, index, .. }) = role.reads.round.take() else { return NEVER };
            self.completed_reads.extend(reads.into_iter().map(|read| (read, Ok(index))));
        }
        self.send_confirmation_requests(now)
    }

    fn send_confirmation_requests(&mut self, now: Millis) -> Millis {
        let local = self.config.node_id;
        let Role::Leader(role) = &self.role else { return NEVER };
        let Some(round) = &role.reads.round else { return NEVER };
        let silent = role.voters.values().map(|voter| voter.key);
        let silent: Vec<ReplicaKey> =
            silent.filter(|key| key.id != local && !round.confirmed.contains(&key.id)).collect();
        self.send_begin_quorum_epoch(now, silent)
    }

    /// Sends BeginQuorumEpoch to `voters`. A successful response shows that the voter has not voted in a
    /// later epoch. Returns when to retry.
    pub(super) fn send_begin_quorum_epoch(&mut self, now: Millis, voters: Vec<ReplicaKey>) -> Millis {
        voters.into_iter().fold(NEVER, |wake, voter| {
            let request = Request::BeginQuorumEpoch(self.begin_request(voter));
            wake.min(self.send_to_voter(now, voter.id, request))
        })
    }

    /// Records that a voter was still in this leader's epoch when it responded to `correlation`.
    pub(crate) fn leadership_confirmed(&mut self, voter: i32, correlation: u64) {
        if let Role::Leader(role) = &mut self.role
            && let Some(round) = &mut role.reads.round
            && correlation >= round.since
        {
            round.confirmed.insert(voter);
        }
    }
}
