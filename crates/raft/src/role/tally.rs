//! The vote count of one election (Kafka's `EpochElection`).

use std::collections::BTreeMap;

use ottla_base::mutant;

use crate::{ReplicaKey, VoterSet};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Ballot {
    Unknown,
    Granted,
    Rejected,
}

/// The voters at the start of an election and their votes.
#[derive(Clone, Debug)]
pub struct Tally(BTreeMap<i32, (ReplicaKey, Ballot)>);

impl Tally {
    /// An election among `voters` in which `own` has voted for itself.
    pub(crate) fn new(voters: &VoterSet, own: i32) -> Self {
        let mut tally =
            Self(voters.iter().map(|voter| (voter.key.id, (voter.key, Ballot::Unknown))).collect());
        tally.record(own, true);
        tally
    }

    /// Records a vote. Votes of non-voters are ignored.
    pub(crate) fn record(&mut self, voter: i32, granted: bool) {
        if let Some((_, ballot)) = self.0.get_mut(&voter) {
            *ballot = if granted { Ballot::Granted } else { Ballot::Rejected };
        }
    }

    fn count(&self, of: Ballot) -> usize {
        self.0.values().filter(|(_, ballot)| *ballot == of).count()
    }

    fn majority(&self) -> usize {
        self.0.len() / 2 + usize::from(!mutant::is("half-is-a-majority"))
    }

    /// Returns whether a majority has granted its vote.
    pub fn is_won(&self) -> bool {
        self.count(Ballot::Granted) >= self.majority()
    }

    /// Returns whether a majority can no longer be reached.
    pub fn is_lost(&self) -> bool {
        self.count(Ballot::Granted) + self.count(Ballot::Unknown) < self.majority()
    }

    /// Returns the voters that have not responded.
    pub(crate) fn unrecorded_voters(&self) -> Vec<ReplicaKey> {
        self.0.values().filter(|(_, ballot)| *ballot == Ballot::Unknown).map(|(key, _)| *key).collect()
    }

    /// Returns the ids of the voters that granted their vote.
    pub fn granting(&self) -> Vec<i32> {
        self.0.iter().filter(|(_, (_, ballot))| *ballot == Ballot::Granted).map(|(id, _)| *id).collect()
    }
}
