//! Invariant 2: epochs never decrease, a node votes once per epoch, and a vote is durable before it is sent,
//! even across crashes.

use std::collections::BTreeMap;

use ottla_raft::ReplicaKey;

use super::hold;
use crate::durable::Durable;

/// Epochs and votes of all nodes.
#[derive(Debug, Default)]
pub struct Votes {
    epochs: BTreeMap<usize, i32>,
    votes: BTreeMap<(usize, i32), ReplicaKey>,
}

impl Votes {
    /// Checks that a node's epoch has not decreased.
    pub fn epoch_is(&mut self, node: usize, epoch: i32) {
        let known = self.epochs.entry(node).or_insert(epoch);
        hold!(2, epoch >= *known, "node {} fell from epoch {known} to {epoch}", node + 1);
        *known = epoch;
    }

    /// Returns a node's latest epoch.
    pub fn epoch_of(&self, node: usize) -> i32 {
        self.epochs.get(&node).copied().unwrap_or_default()
    }

    /// Checks a vote for a candidate, which may be the voter itself.
    pub fn granted(&mut self, voter: usize, candidate: ReplicaKey, epoch: i32, durable: &Durable) {
        let first = *self.votes.entry((voter, epoch)).or_insert(candidate);
        let same = first.id == candidate.id;
        hold!(2, same, "node {} voted for {first:?} and {candidate:?} in epoch {epoch}", voter + 1);
        let Durable::Election(stored) = durable else { return };
        let written = stored.as_ref().is_some_and(|stored| {
            stored.epoch > epoch
                || (stored.epoch == epoch && stored.voted.is_some_and(|voted| voted.id == candidate.id))
        });
        hold!(
            2,
            written,
            "node {} voted for {candidate:?} in epoch {epoch} but its disk has {stored:?}",
            voter + 1
        );
    }
}
