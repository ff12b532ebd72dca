//! Unattached: has no leader to fetch from. Queries the bootstrap servers and, as a voter, starts an election
//! on timeout.

use crate::node::Node;
use crate::{Millis, ReplicaKey};

/// An unattached node's state (Kafka's `UnattachedState`).
#[derive(Clone, Debug)]
pub struct Unattached {
    /// The leader, when its id is known but no address.
    pub leader: Option<i32>,
    /// The candidate that this node voted for in this epoch.
    pub voted: Option<ReplicaKey>,
    /// The election timeout. It never expires for an observer.
    pub election_at: Millis,
}

impl Node {
    pub(crate) fn drive_unattached(&mut self, now: Millis, election_at: Millis) -> Millis {
        if self.may_start_election() {
            let election_at = election_at.max(self.free_to_vote_at());
            if self.is_stopping() {
                return self.stop_deadline();
            }
            if now >= election_at {
                self.become_prospective(now);
                return now;
            }
            return self.fetch_from_bootstrap(now).min(election_at);
        }
        self.fetch_from_bootstrap(now)
    }
}
