//! Acknowledgements. Those in one request are applied atomically.

use ottla_base::mutant;
use ottla_coordinator::Token;
use ottla_protocol::error_code::ErrorCode;

use super::window::{NextState, State};
use super::{DeadLetterCause, Effect, Settings, SharePartition, Write, discarded, released};
use crate::state_batch::StateBatch;

/// An acknowledgement batch: an offset range with one acknowledge type for all records, or one per record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Acknowledged {
    /// The first offset.
    pub first: i64,
    /// The last offset.
    pub last: i64,
    /// The acknowledge types: 0 gap, 1 accept, 2 release, 3 reject, 4 renew.
    pub types: Vec<i8>,
}

/// The acknowledge type that extends the acquisition lock.
const RENEW: i8 = 4;

impl Acknowledged {
    /// Splits the range into parts with a single type.
    fn parts(&self) -> impl Iterator<Item = (i64, i64, i8)> {
        let same = self.types.chunk_by(|a, b| a == b);
        let mut at = self.first;
        same.map(move |types| {
            let first = at;
            at = if self.types.len() == 1 { self.last + 1 } else { at + types.len() as i64 };
            (first, at - 1, types[0])
        })
    }
}

impl SharePartition {
    /// Applies a member's acknowledgements. An [`Effect::Reply`] follows once they are stored. Its error is
    /// INVALID_RECORD_STATE for records that the member has not acquired, and INVALID_REQUEST for offsets
    /// that were never delivered.
    ///
    /// The caller must check that the ranges ascend and that each has one type or one per offset.
    pub fn acknowledge(
        &mut self,
        now_ms: i64,
        token: Token,
        member: &str,
        ranges: &[Acknowledged],
        settings: &Settings,
    ) {
        let outcome = ranges.iter().try_for_each(|range| self.check(member, range));
        if outcome.is_err() {
            return self.effects.push_back(Effect::Reply { token, outcome });
        }
        let until_ms = now_ms.saturating_add(settings.lock_ms);
        let mut is_stored = false;
        for (first, last, kind) in ranges.iter().flat_map(Acknowledged::parts) {
            if kind == RENEW {
                for (_, run) in self.window.range_mut(first, last) {
                    if let State::Acquired { until_ms: until, .. } = &mut run.state {
                        *until = until_ms;
                    }
                }
                self.lock(until_ms);
                continue;
            }
            is_stored |= self.start_transition(first, last, |delivery_count| match kind {
                1 => NextState::Acknowledged,
                2 => released(delivery_count, settings),
                3 => discarded(DeadLetterCause::Rejected, settings),
                _ => NextState::Archived,
            });
        }
        if !is_stored {
            return self.reply_without_transition(token, ranges);
        }
        match mutant::is("acknowledged-unstored") {
            true => self.effects.push_back(Effect::Reply { token, outcome }),
            false => self.queued.tokens.push(token),
        }
        self.write();
    }

    /// Responds to an acknowledgement that only renews records or covers records below the start offset.
    /// After a success the records must never be redelivered, so if they were archived on lock expiry, the
    /// response waits for that write.
    fn reply_without_transition(&mut self, token: Token, ranges: &[Acknowledged]) {
        let is_among = |write: &Write| ranges.iter().any(|range| write.archives(range.first, range.last));
        if is_among(&self.queued) {
            self.queued.tokens.push(token);
            self.write();
        } else if let Some(writing) = self.writing.as_mut().filter(|writing| is_among(writing)) {
            writing.tokens.push(token);
        } else {
            self.effects.push_back(Effect::Reply { token, outcome: Ok(()) });
        }
    }

    /// Releases the records of a member that has left.
    pub fn release(&mut self, member: &str, settings: &Settings) {
        let is_its = |state: &State| matches!(state, State::Acquired { member: holder, transition: None, .. } if **holder == *member);
        let its = self.window.runs().filter(|(_, run)| is_its(&run.state));
        let its: Vec<(i64, i64)> = its.map(|(first, run)| (first, run.last)).collect();
        for (first, last) in its {
            self.start_transition(first, last, |delivery_count| released(delivery_count, settings));
        }
        self.write();
    }

    /// Checks that the member has acquired every record in the range from the start offset on.
    fn check(&self, member: &str, range: &Acknowledged) -> Result<(), ErrorCode> {
        if range.last < self.window.start() {
            return Ok(());
        }
        if range.last >= self.window.end() {
            return Err(ErrorCode::InvalidRequest);
        }
        let mut at = range.first.max(self.window.start());
        while at <= range.last {
            let (_, run) = self.window.at(at).expect("SHARE-3 every offset of the window is in a run");
            let is_its = matches!(&run.state, State::Acquired { member: holder, transition: None, .. } if **holder == *member);
            if !is_its {
                return Err(ErrorCode::InvalidRecordState);
            }
            at = run.last + 1;
        }
        Ok(())
    }

    /// Queues a state transition for the acquired records in a range, to apply once stored. Returns whether
    /// there were any.
    fn start_transition(&mut self, first: i64, last: i64, next: impl Fn(i16) -> NextState) -> bool {
        let mut batches: Vec<StateBatch> = Vec::new();
        for (first, run) in self.window.range_mut(first, last) {
            let State::Acquired { transition, .. } = &mut run.state else { continue };
            let next = next(run.delivery_count);
            *transition = Some(next);
            let delivery_count = run.delivery_count;
            batches.push(StateBatch {
                first,
                last: run.last,
                state: next.delivery_state().id(),
                delivery_count,
            });
        }
        if batches.is_empty() {
            return false;
        }
        self.queued.batches.extend(batches);
        self.queued.transition.push((first, last));
        true
    }
}
