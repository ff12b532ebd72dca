//! Dead-letter queue handling (KIP-1191). Records are first stored as archiving, then written to the queue,
//! then archived. A new leader resumes the records it finds in the archiving state.

use super::window::{Run, State};
use super::{Effect, SharePartition};
use crate::state_batch::{DeliveryState, StateBatch};

/// The reason that records go to the dead-letter queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeadLetterCause {
    /// A member rejected them.
    Rejected,
    /// They reached the delivery count limit.
    Undelivered,
}

/// A range of records to write to the dead-letter queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DeadLetters {
    /// The first offset.
    pub first: i64,
    /// The last offset.
    pub last: i64,
    /// The delivery count.
    pub delivery_count: i16,
    /// The reason, or `None` if an earlier leader started archiving them.
    pub cause: Option<DeadLetterCause>,
}

impl Run {
    /// Returns the dead-letter range if this run, which starts at `first`, is archiving.
    pub(super) fn dead_letters(&self, first: i64) -> Option<DeadLetters> {
        let State::Archiving(cause) = self.state else { return None };
        Some(DeadLetters { first, last: self.last, delivery_count: self.delivery_count, cause })
    }
}

impl SharePartition {
    /// Archives the records of an [`Effect::DeadLetter`] after the write has finished, successfully or not.
    pub fn dead_lettered(&mut self, letters: &DeadLetters) {
        let mut has_changed = false;
        for (first, run) in self.window.range_mut(letters.first, letters.last) {
            if let State::Archiving(_) = run.state {
                run.state = State::Archived;
                let (state, delivery_count) = (DeliveryState::Archived.id(), run.delivery_count);
                let batch = StateBatch { first, last: run.last, state, delivery_count };
                self.queued.batches.push(batch);
                self.queued.archived.push(batch);
                has_changed = true;
            }
        }
        if has_changed {
            self.window.advance();
            self.effects.push_back(Effect::Available);
            self.write();
        }
    }
}
