//! Remembers the verdicts on pairs of subschemas, which recursive schemas meet again while they are being checked.

use std::collections::HashMap;
use std::hash::Hash;

/// A verdict is kept until the end, so it costs more than a lookup.
pub(super) const STEPS_PER_VERDICT: usize = 32;

enum Verdict {
    /// The check is running. If a recursive schema meets the question again, it is assumed to hold.
    Open {
        is_assumed: bool,
        held_before: usize,
    },
    Holds,
    Fails,
}

pub(super) struct Verdicts<Q> {
    verdicts: HashMap<Q, Verdict>,
    /// The questions that hold, in order. Those after a refuted assumption are forgotten.
    held: Vec<Q>,
}

impl<Q: Clone + Eq + Hash> Verdicts<Q> {
    pub(super) fn new() -> Self {
        Verdicts { verdicts: HashMap::new(), held: Vec::new() }
    }

    /// Returns whether a known question holds. After `None`, check it and call `close`.
    pub(super) fn open(&mut self, question: &Q) -> Option<bool> {
        match self.verdicts.get_mut(question) {
            Some(Verdict::Fails) => Some(false),
            Some(Verdict::Holds) => Some(true),
            Some(Verdict::Open { is_assumed, .. }) => {
                *is_assumed = true;
                Some(true)
            }
            None => {
                let open = Verdict::Open { is_assumed: false, held_before: self.held.len() };
                self.verdicts.insert(question.clone(), open);
                None
            }
        }
    }

    pub(super) fn close(&mut self, question: Q, holds: bool) {
        if holds {
            self.held.push(question.clone());
            self.verdicts.insert(question, Verdict::Holds);
        } else if let Some(Verdict::Open { is_assumed: true, held_before }) =
            self.verdicts.insert(question, Verdict::Fails)
        {
            for doubtful in self.held.drain(held_before..) {
                self.verdicts.remove(&doubtful);
            }
        }
    }
}
