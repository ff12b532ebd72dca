//! Candidate: has incremented the epoch and voted for itself, and requests votes from the others.

use crate::message::VoteRequest;
use crate::node::Node;
use crate::role::{Role, Tally};
use crate::{Destination, Millis, NEVER, ReplicaKey, Request};

/// A candidate's state (Kafka's `CandidateState`).
#[derive(Clone, Debug)]
pub struct Candidate {
    /// Votes.
    pub tally: Tally,
    /// The election timeout. A candidate that has lost also waits for it, as a backoff.
    pub election_at: Millis,
}

impl Node {
    pub(crate) fn drive_candidate(&mut self, now: Millis) -> Millis {
        let Role::Candidate(role) = &self.role else { return now };
        let (election_at, tally) = (role.election_at, role.tally.clone());
        if self.is_stopping() {
            return self.send_vote_requests(now, &tally, false).min(self.stop_deadline());
        }
        if now >= election_at {
            self.become_prospective(now);
            return now;
        }
        self.send_vote_requests(now, &tally, false).min(election_at)
    }

    /// Sends Vote to every voter that has not responded. Returns when to try again.
    pub(crate) fn send_vote_requests(&mut self, now: Millis, tally: &Tally, pre_vote: bool) -> Millis {
        if tally.is_lost() {
            return NEVER;
        }
        let mut wake = NEVER;
        for voter in tally.unrecorded_voters() {
            let request = VoteRequest {
                cluster_id: Some(self.config.cluster_id.clone()),
                voter: Some(voter),
                candidate: self.config.key(),
                epoch: self.epoch,
                last_epoch: self.log.last_epoch(),
                end_offset: self.log.end(),
                pre_vote,
            };
            let Some(to) = self.vote_destination(voter) else { continue };
            wake = wake.min(self.try_send(now, to, |_| Request::Vote(request)).1);
        }
        wake
    }

    /// Returns where to send a voter's Vote request: to its stored address, and after each failure to the next bootstrap server.
    /// Only a leader can store new addresses, so a quorum whose voters have all moved could otherwise never elect one. The request
    /// has the voter's directory id, so no other node grants it.
    fn vote_destination(&self, voter: ReplicaKey) -> Option<Destination> {
        let listener = &self.config.listener;
        let stored = self.voters().get(voter.id)?.endpoints.get(listener);
        let others = self.config.bootstrap.iter().filter(|at| {
            voter.directory.is_some()
                && Some(*at) != stored
                && Some(*at) != self.config.endpoints.get(listener)
        });
        let addresses: Vec<_> = stored.into_iter().chain(others).collect();
        let failures = self.detours.get(&voter.id).copied().unwrap_or(0);
        Some(Destination { id: voter.id, at: addresses[failures.checked_rem(addresses.len())?].clone() })
    }

    /// Records that a Vote request has not reached the voter.
    pub(crate) fn vote_undelivered(&mut self, voter: i32) {
        if matches!(self.role, Role::Prospective(_) | Role::Candidate(_)) {
            *self.detours.entry(voter).or_default() += 1;
        }
    }
}
