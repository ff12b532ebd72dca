//! Keeps a voter that may have forgotten acknowledged records from electing a leader without them.
//!
//! A majority has every committed record only if each voter remembers what it has acknowledged. One with an empty log may have been
//! formatted again, and one with [copied files](crate::Restored::is_copy) may have been reset to an earlier state. Until it has caught
//! up, such a voter waits for a Vote request of every other voter, and supports only the best of their logs.
//!
//! The voters of a new quorum are all empty, and must not wait for each other. One that has voted for an empty log has taken the quorum
//! for new, so it does not begin to wait when that leader writes its first record and loses its epoch before anybody has fetched it.

use ottla_base::ids::{LeaderEpoch, Offset};

use crate::message::VoteRequest;
use crate::node::Node;

/// How far a node that has started with an empty log is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Refill {
    Due,
    /// It has some records, and knows that it lacks committed ones.
    Begun,
    Done,
}

impl Refill {
    pub(crate) fn begun(self) -> Refill {
        if self == Refill::Due { Refill::Begun } else { self }
    }
}

impl Node {
    /// Returns whether the node's files are a copy, and it has not caught up with a leader since.
    pub fn is_copy(&self) -> bool {
        self.is_copy
    }

    /// Returns the voters that this node must hear from before it helps to elect a leader with records.
    pub fn awaited_voters(&self) -> impl Iterator<Item = i32> {
        let is_new = self.voter_logs.values().all(|(_, end)| *end == 0);
        let is_empty = self.log.end() == 0 && !is_new && !self.is_founder;
        let is_in_doubt = self.is_voter() && (self.lacks_records() || is_empty);
        self.other_voters().filter(move |id| is_in_doubt && !self.voter_logs.contains_key(id))
    }

    /// Returns whether more than an empty log suggests that this node has forgotten records.
    fn lacks_records(&self) -> bool {
        self.is_copy || self.refill == Refill::Begun
    }

    fn other_voters(&self) -> impl Iterator<Item = i32> {
        self.voters().ids().filter(|id| *id != self.config.node_id)
    }

    pub(crate) fn record_voter_log(&mut self, vote: &VoteRequest) {
        if self.voters().contains(&vote.candidate) {
            self.voter_logs.insert(vote.candidate.id, (vote.last_epoch, vote.end_offset));
        }
    }

    /// Returns whether this node may support a candidate, or itself, whose log has this last epoch and end offset.
    pub(crate) fn may_support(&self, log: (LeaderEpoch, Offset)) -> bool {
        let is_in_doubt = self.lacks_records() || self.log.end() == 0;
        let awaits_nobody = self.is_founder && !self.lacks_records();
        let is_new = log.1 == 0 && self.voter_logs.values().all(|(_, end)| *end == 0);
        !is_in_doubt
            || is_new
            || self.other_voters().all(|id| self.voter_logs.get(&id).map_or(awaits_nobody, |it| *it <= log))
    }
}
