//! Invariant 18: an acknowledged proposal is in the log exactly once, at the reported offset. A rejected
//! proposal is never in the log.

use std::collections::BTreeMap;

use ottla_quorum::Committed;

use super::committed::History;
use super::hold;
use crate::proposals::{Outcome, number_of};

/// Proposals by number.
#[derive(Debug, Default)]
pub struct Ledger {
    /// The offset of each committed proposal.
    found: BTreeMap<u64, i64>,
    refused: BTreeMap<u64, ()>,
    acknowledged: u64,
}

impl Ledger {
    /// Records a newly committed batch.
    pub fn committed(&mut self, batch: &Committed) {
        let Some(number) = batch.values.first().and_then(|value| number_of(value)) else { return };
        let base = batch.base_offset;
        if let Some(first) = self.found.insert(number, base) {
            panic!("invariant 18 broken: proposal {number} is committed at {first} and again at {base}");
        }
        let refused = self.refused.contains_key(&number);
        hold!(18, !refused, "proposal {number} was rejected but is committed at {base}");
    }

    /// Checks the outcome reported to a proposer.
    pub fn told(&mut self, number: u64, outcome: &Outcome, history: &History) {
        match outcome {
            Outcome::Acknowledged(proposed) => {
                self.acknowledged += 1;
                let batch = history.batch_at(proposed.base_offset);
                let there = batch.is_some_and(|batch| {
                    batch.last_offset == proposed.last_offset
                        && batch.epoch == proposed.epoch
                        && batch.values.iter().all(|value| number_of(value) == Some(number))
                });
                hold!(
                    18,
                    there,
                    "proposal {number} was acknowledged at {proposed:?}, but the log has {batch:?}"
                );
            }
            Outcome::Refused => {
                let found = self.found.get(&number);
                hold!(18, found.is_none(), "proposal {number} was rejected but is committed at {found:?}");
                self.refused.insert(number, ());
            }
            Outcome::Unknown => {}
        }
    }

    /// Returns the number of acknowledged proposals.
    pub fn acknowledged(&self) -> u64 {
        self.acknowledged
    }
}
