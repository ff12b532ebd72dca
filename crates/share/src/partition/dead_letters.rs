//! Records that are given up, on their way to the group's dead-letter queue (KIP-1191): first it is stored that they go there, then
//! they are written, then they are done with. A leader that finds them stored so goes on from there.

use super::window::{Run, State};
use super::{Effect, SharePartition};
use crate::state_batch::{DeliveryState, StateBatch};

/// Why records are given up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeadLetterCause {
    /// A member has said that nobody can process them.
    Rejected,
    /// They were handed out as often as they may be.
    Undelivered,
}

/// Records next to one another that are given up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DeadLetters {
    /// The first offset.
    pub first: i64,
    /// The last offset.
    pub last: i64,
    /// How often they were handed out.
    pub delivery_count: i16,
    /// Why they are given up; `None` if an earlier leader knew.
    pub cause: Option<DeadLetterCause>,
}

impl Run {
    /// What is to be written of a run that begins here.
    pub(super) fn dead_letters(&self, first: i64) -> Option<DeadLetters> {
        let State::Archiving(cause) = self.state else { return None };
        Some(DeadLetters { first, last: self.last, delivery_count: self.delivery_count, cause })
    }
}

impl SharePartition {
    /// The records of an [`Effect::DeadLetter`] are written, or cannot be: either way they are done with.
    pub fn dead_lettered(&mut self, letters: &DeadLetters) {
        let mut is_news = false;
        for (first, run) in self.window.range_mut(letters.first, letters.last) {
            if let State::Archiving(_) = run.state {
                run.state = State::Archived;
                let (state, delivery_count) = (DeliveryState::Archived.id(), run.delivery_count);
                let batch = StateBatch { first, last: run.last, state, delivery_count };
                self.queued.batches.push(batch);
                self.queued.archived.push(batch);
                is_news = true;
            }
        }
        if is_news {
            self.window.advance();
            self.effects.push_back(Effect::Available);
            self.write();
        }
    }
}
