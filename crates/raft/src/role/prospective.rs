//! Prospective: runs a pre-vote before incrementing the epoch (KIP-996), so that a node that cannot win does
//! not disrupt the leader.

use crate::node::Node;
use crate::role::{Role, Tally};
use crate::{Endpoints, Millis, ReplicaKey};

/// A prospective candidate's state (Kafka's `ProspectiveState`).
#[derive(Clone, Debug)]
pub struct Prospective {
    /// The last known leader, to return to if the pre-vote fails.
    pub leader: Option<i32>,
    /// That leader's endpoints.
    pub leader_endpoints: Endpoints,
    /// The candidate that this node voted for in this epoch.
    pub voted: Option<ReplicaKey>,
    /// Pre-votes.
    pub tally: Tally,
    /// The pre-vote's deadline.
    pub election_at: Millis,
}

impl Node {
    pub(crate) fn drive_prospective(&mut self, now: Millis) -> Millis {
        let Role::Prospective(role) = &self.role else { return now };
        let (election_at, tally) = (role.election_at, role.tally.clone());
        if self.is_stopping() {
            return self.send_vote_requests(now, &tally, true).min(self.stop_deadline());
        }
        if now >= election_at {
            for voter in tally.unrecorded_voters() {
                if self.connections.is_awaited(voter.id) {
                    self.vote_undelivered(voter.id);
                }
            }
            self.lose_pre_vote(now);
            return now;
        }
        self.send_vote_requests(now, &tally, true).min(election_at)
    }

    /// Returns to the previous leader if its endpoints are known; otherwise becomes unattached in the same
    /// epoch.
    pub(crate) fn lose_pre_vote(&mut self, now: Millis) {
        let Role::Prospective(role) = &self.role else { return };
        match (role.leader, role.leader_endpoints.clone()) {
            (Some(leader), endpoints) if !endpoints.is_empty() => {
                self.become_follower(now, self.epoch, leader, endpoints);
            }
            (leader, _) => self.become_unattached(now, self.epoch, leader),
        }
    }
}
