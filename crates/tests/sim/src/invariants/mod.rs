//! The invariants of the quorum simulation, one per file. A violation ends the run and reports its number in
//! `docs/internals/invariants.md`.

mod committed;
mod leaders;
mod promises;
mod proposals;
mod snapshots;
mod votes;
mod watermarks;

use ottla_quorum::Committed;
use ottla_raft::{Node, ReplicaKey};

use crate::durable::Durable;
use crate::machine::State;
use crate::proposals::Outcome;

/// Panics with the invariant's number unless the condition holds.
macro_rules! hold {
    ($number:literal, $holds:expr, $($words:tt)+) => {
        if !$holds {
            panic!("invariant {} broken: {}", $number, format_args!($($words)+));
        }
    };
}
pub(crate) use hold;

/// The history of a run that the invariants are checked against.
#[derive(Debug, Default)]
pub struct Invariants {
    leaders: leaders::Leaders,
    votes: votes::Votes,
    watermarks: watermarks::Watermarks,
    committed: committed::History,
    proposals: proposals::Ledger,
}

impl Invariants {
    /// Records a process start, which may reset in-memory state.
    pub fn started(&mut self, node: usize) {
        self.watermarks.started(node);
    }

    /// Checks a node after each step. `log_ends` lazily returns a node's durable log end offset.
    pub fn look(&mut self, index: usize, node: &Node, log_ends: &dyn Fn(i32) -> i64) {
        self.votes.epoch_is(index, node.epoch());
        if node.is_leader() && self.leaders.leads(index, node.epoch()) {
            self.committed.is_held_by_leader(index, node);
        }
        self.watermarks.look(index, node, log_ends);
    }

    /// Checks a granted vote whose response has been sent.
    pub fn vote_granted(&mut self, voter: usize, candidate: ReplicaKey, epoch: i32, durable: &Durable) {
        self.votes.granted(voter, candidate, epoch, durable);
    }

    /// Checks that a fetch offset, which counts toward the high watermark, is durable.
    pub fn promised(&self, node: usize, offset: i64, durable: &Durable) {
        promises::is_kept(node, offset, durable);
    }

    /// Checks a committed batch delivered to a node.
    pub fn committed(&mut self, node: usize, batch: &Committed, state: State) {
        if self.committed.extend(node, self.votes.epoch_of(node), batch, state) {
            self.proposals.committed(batch);
        }
    }

    /// Checks a snapshot that a node loaded.
    pub fn loaded(&self, node: usize, end_offset: i64, state: State) {
        snapshots::equals_history(&self.committed, node, end_offset, state);
    }

    /// Checks the outcome reported to a proposer.
    pub fn proposed(&mut self, number: u64, outcome: &Outcome) {
        self.proposals.told(number, outcome, &self.committed);
    }

    /// Returns the highest committed end offset on any node.
    pub fn committed_end(&self) -> i64 {
        self.committed.end()
    }

    /// Returns the state that every node must reach.
    pub fn final_state(&self) -> State {
        self.committed.state_at(self.committed.end()).unwrap_or_default()
    }

    /// Proposals acknowledged so far.
    pub fn acknowledged(&self) -> u64 {
        self.proposals.acknowledged()
    }
}
