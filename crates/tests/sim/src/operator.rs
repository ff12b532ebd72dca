//! An operator's mistakes in the quorum simulation, one at a time, and invariants 83 and 84.
//!
//! A node that is *refounded* gets a new disk and is the only voter of a second quorum, at the same address and with the same cluster
//! id. To the other invariants it counts as down, until the operator puts its old disk back.

use bytes::Bytes;

use crate::invariants::hold;
use crate::machine::Output;
use crate::world::{Event, World};

/// The value of every record that the second quorum commits.
const FOREIGN: &[u8] = b"of the second quorum";

impl World {
    pub(crate) fn has_mistake(&self) -> bool {
        self.hosts.iter().any(|host| host.is_refounded() || host.is_misadvertised)
    }

    /// Returns whether the quorum can spare one node, and every node knows a committed record. An empty node follows any leader.
    fn tolerates_mistake(&self) -> bool {
        let has_history = |node| self.has_stored_commit.contains(&node);
        (0..self.hosts.len()).all(has_history) && self.addresses_are_known().is_some_and(|voters| voters > 2)
    }

    /// Corrects the current mistake, or else formats `node` as a quorum of its own.
    pub(crate) fn refound(&mut self, node: usize) {
        if !self.correct_mistake() && self.tolerates_mistake() {
            let epochs = self.random.index(3);
            self.hosts[node].refound().expect("SIM: an empty disk can be formatted");
            self.ever_refounded.insert(node as i32 + 1);
            // Each start is an election, so the second quorum may be in a later epoch than the first.
            for _ in 0..epochs {
                self.start(node);
                self.hosts[node].kill();
            }
            self.post(0, Event::Start { node });
        }
    }

    /// Corrects the current mistake, or else restarts `node` with an advertised address at which nothing listens.
    pub(crate) fn misadvertise(&mut self, node: usize) {
        if !self.correct_mistake() && self.tolerates_mistake() {
            self.hosts[node].kill();
            self.hosts[node].is_misadvertised = true;
            self.post(0, Event::Start { node });
        }
    }

    /// Restarts every node with another address.
    pub(crate) fn move_all(&mut self) {
        for node in 0..self.hosts.len() {
            self.hosts[node].kill();
            self.hosts[node].moves = (self.hosts[node].moves + 1) % 50;
            self.come_back(node);
        }
    }

    /// Returns whether there was a mistake.
    pub(crate) fn correct_mistake(&mut self) -> bool {
        let Some(node) = self.hosts.iter().position(|host| host.is_refounded() || host.is_misadvertised)
        else {
            return false;
        };
        self.hosts[node].correct();
        self.post(0, Event::Start { node });
        true
    }

    /// Ends the second quorum if its log has reached the end of a log that is all in a snapshot, and so has no batch to compare.
    pub(crate) fn keep_logs_comparable(&mut self) {
        let logs = |is_refounded: bool| {
            let hosts = self.hosts.iter().filter(move |host| host.is_refounded() == is_refounded);
            hosts.filter_map(|host| Some(host.replica.as_ref()?.node().log()))
        };
        if logs(true).any(|other| logs(false).any(|log| log.start() == log.end() && log.end() <= other.end()))
        {
            self.correct_mistake();
        }
    }

    /// Makes the second quorum's log grow.
    pub(crate) fn propose_foreign(&mut self, node: usize) {
        self.step(node, |replica, time| {
            replica.propose(time, None, vec![Bytes::from_static(FOREIGN)], Box::new(drop))
        });
    }

    /// Invariant 83: no node takes anything from the other quorum.
    pub(crate) fn check_history(&self, node: usize, output: &Output) {
        let is_refounded = self.hosts[node].is_refounded();
        let is_own = match output {
            Output::Committed { batch, .. } => {
                batch.values.iter().all(|value| (value == FOREIGN) == is_refounded)
            }
            Output::Loaded { .. } => !is_refounded,
            _ => true,
        };
        hold!(83, is_own, "node {} has taken {output:?} from the other quorum", node + 1);
    }

    /// Invariant 83: a node refuses no leader of its own quorum. Invariant 84: no wrong address is stored.
    pub(crate) fn check_operator(&self, node: usize) {
        let Some(raft) = self.hosts[node].replica.as_ref().map(|it| it.node()) else { return };
        for rival in raft.rivals() {
            hold!(83, self.ever_refounded.contains(&rival.id), "node {} refuses {rival:?}", node + 1);
        }
        for voter in raft.voters().iter() {
            let is_wrong = voter.endpoints.iter().any(|(_, at)| at.port >= crate::host::WRONG_PORT);
            hold!(84, !is_wrong, "node {} has stored the unreachable address of {voter:?}", node + 1);
        }
    }
}
