//! Invariants 5 and 6: a committed batch never changes, is the same on every node, and is in the log of every
//! later leader.

use std::collections::BTreeMap;

use ottla_quorum::Committed;
use ottla_raft::{Node, Validity};

use super::hold;
use crate::machine::State;

#[derive(Debug)]
struct Entry {
    batch: Committed,
    after: State,
    first: usize,
    /// The epoch of the node that first received it.
    committed_in: i32,
}

/// All committed batches, by base offset.
#[derive(Debug, Default)]
pub struct History {
    entries: BTreeMap<i64, Entry>,
    end: i64,
}

impl History {
    /// Records a batch delivered to a node in `epoch`. Returns true if this is its first delivery on any node.
    pub fn extend(&mut self, node: usize, epoch: i32, batch: &Committed, after: State) -> bool {
        let base = batch.base_offset;
        if base == self.end {
            self.end = batch.last_offset + 1;
            self.entries
                .insert(base, Entry { batch: batch.clone(), after, first: node, committed_in: epoch });
            return true;
        }
        hold!(
            5,
            base < self.end,
            "node {} received offset {base}, but no node committed offset {}",
            node + 1,
            self.end
        );
        let Some(known) = self.entries.get(&base) else {
            panic!("invariant 5 broken: node {} received a batch at {base}, inside another batch", node + 1);
        };
        let theirs = &known.batch;
        let same = theirs.last_offset == batch.last_offset
            && theirs.epoch == batch.epoch
            && theirs.values == batch.values
            && known.after == after;
        hold!(
            5,
            same,
            "nodes {} and {} received different batches at {base}: {:?} and {:?}",
            known.first + 1,
            node + 1,
            (theirs.last_offset, theirs.epoch, theirs.values.len(), known.after),
            (batch.last_offset, batch.epoch, batch.values.len(), after)
        );
        false
    }

    /// Checks that a new leader's log contains all batches that were committed up to its epoch. A paused candidate can win an epoch
    /// that the others have already left.
    pub fn is_held_by_leader(&self, index: usize, node: &Node) {
        let Some(last) = self.entries.values().rfind(|it| it.committed_in <= node.epoch()) else { return };
        let (log, end, epoch) = (node.log(), last.batch.last_offset + 1, last.batch.epoch);
        let held = log.end() >= end && (log.start() >= end || log.validate(end, epoch) == Validity::Valid);
        hold!(
            6,
            held,
            "node {} leads epoch {} with log end offset {} ({:?}), but the log is committed up to offset {end} in epoch {epoch}",
            index + 1,
            node.epoch(),
            log.end(),
            log.epochs()
        );
    }

    /// Returns the highest committed end offset on any node.
    pub fn end(&self) -> i64 {
        self.end
    }

    /// Returns the state after applying everything before this offset, or `None` if the offset is inside a
    /// batch.
    pub fn state_at(&self, end_offset: i64) -> Option<State> {
        if end_offset == 0 {
            return Some(State::default());
        }
        let (_, entry) = self.entries.range(..end_offset).next_back()?;
        (entry.batch.last_offset + 1 == end_offset).then_some(entry.after)
    }

    /// The values of the batch at this offset.
    pub fn batch_at(&self, base_offset: i64) -> Option<&Committed> {
        self.entries.get(&base_offset).map(|entry| &entry.batch)
    }
}
