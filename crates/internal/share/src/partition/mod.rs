//! [`SharePartition`] (as in Kafka): one group's window of in-flight records in one partition, with their
//! owners, acquisition locks and delivery counts.
//!
//! ```text
//! new                        restore the state stored by the share coordinator
//! next_fetch_offset          the offset at which to read the log
//! acquire                    acquire records for a member
//! acknowledge, release       apply acknowledgements; release a departed member's records
//! tick, next_deadline        expire acquisition locks
//! log_start                  the log start offset has advanced
//! written                    report the outcome of a state write
//! dead_lettered              report that a dead-letter write has finished
//! next_effect                take the resulting effects in order
//! ```
//!
//! At most one write is in flight, and each includes all changes queued so far. An acknowledgement takes
//! effect when it is stored. Until then no other member can acquire the records, and if the write fails the
//! member still owns them.

mod acknowledge;
mod acquire;
mod dead_letters;
mod window;

use std::collections::VecDeque;
use std::sync::Arc;

use ottla_base::mutant;
use ottla_coordinator::Token;
use ottla_protocol::error_code::ErrorCode;

use crate::state_batch::{DeliveryState, StateBatch};
pub use acknowledge::Acknowledged;
pub use acquire::{AcquireLimits, AcquireMode, Acquired, LogBatch};
pub use dead_letters::{DeadLetterCause, DeadLetters};
use window::{NextState, Run, State, Window};

/// The delivery settings of a share group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Settings {
    /// `share.record.lock.duration.ms`: the duration of an acquisition lock.
    pub lock_ms: i64,
    /// `share.delivery.count.limit`: the maximum number of deliveries of a record.
    pub delivery_limit: i16,
    /// `share.partition.max.record.locks`: the maximum size of the in-flight window.
    pub max_in_flight: i64,
    /// Whether records go to a dead-letter queue before they are archived. Requires `share.version` 2 and
    /// `errors.deadletterqueue.topic.name`.
    pub dead_letters: bool,
}

impl Default for Settings {
    fn default() -> Self {
        Settings { lock_ms: 30_000, delivery_limit: 5, max_in_flight: 2_000, dead_letters: false }
    }
}

/// The state to persist with WriteShareGroupState.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WriteState {
    /// The share-partition start offset (SPSO). All earlier records are complete.
    pub start_offset: i64,
    /// The number of acknowledged or archived records from the start offset on.
    pub delivery_complete_count: i32,
    /// The changes since the last write.
    pub batches: Vec<StateBatch>,
}

/// An action for the caller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Store this state and report the outcome with [`SharePartition::written`]. At most one write is in
    /// flight.
    Write(WriteState),
    /// Respond to an acknowledgement.
    Reply {
        /// The token it came with.
        token: Token,
        /// The result, which applies to the whole acknowledgement.
        outcome: Result<(), ErrorCode>,
    },
    /// Records may be available: retry the delayed fetches for this partition.
    Available,
    /// Write these records to the dead-letter queue, then call [`SharePartition::dead_lettered`].
    DeadLetter(DeadLetters),
}

/// A range of records that are acquired or awaiting redelivery.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InFlight {
    /// The first offset.
    pub first: i64,
    /// The last offset.
    pub last: i64,
    /// The delivery count.
    pub delivery_count: i16,
    /// The owner and its lock deadline on the monotonic clock, or `None` if the records are available.
    pub holder: Option<(Arc<str>, i64)>,
}

/// The contents of a state write, and the work that waits for it.
#[derive(Debug, Default)]
struct Write {
    batches: Vec<StateBatch>,
    /// Ranges that are acknowledged or archiving, and advance when the write completes.
    transition: Vec<(i64, i64)>,
    /// The entries of `batches` that were archived without an acknowledgement: on lock expiry or after a
    /// dead-letter write.
    archived: Vec<StateBatch>,
    tokens: Vec<Token>,
}

impl Write {
    /// Whether it archives records of this range.
    fn archives(&self, first: i64, last: i64) -> bool {
        self.archived.iter().any(|batch| batch.first <= last && first <= batch.last)
    }
}

/// The delivery state of one topic partition for one share group (Kafka's `SharePartition`).
///
/// Read the log at [`SharePartition::next_fetch_offset`] and pass the batches to [`SharePartition::acquire`].
/// Drain [`SharePartition::next_effect`] after every call, and report each write with
/// [`SharePartition::written`]. No method blocks or does I/O.
#[derive(Debug)]
pub struct SharePartition {
    window: Window,
    /// The write in flight.
    writing: Option<Write>,
    /// The changes queued for the next write.
    queued: Write,
    /// A lower bound on the next lock expiry.
    next_lock_ms: i64,
    effects: VecDeque<Effect>,
}

impl SharePartition {
    /// Restores a partition from its start offset and stored batches. Gaps between the batches were acquired
    /// records, which become available again.
    pub fn new(start: i64, stored: &[StateBatch]) -> SharePartition {
        let mut window = Window::new(start);
        for batch in stored {
            let first = batch.first.max(window.end());
            if batch.last < first {
                continue;
            }
            if window.end() < first {
                window.push(first - 1, State::Available, 0);
            }
            let state = match DeliveryState::from_id(batch.state) {
                DeliveryState::Available => State::Available,
                DeliveryState::Acknowledged => State::Acknowledged,
                DeliveryState::Archiving => State::Archiving(None),
                DeliveryState::Archived => State::Archived,
            };
            let delivery_count = if mutant::is("deliveries-forgotten") { 0 } else { batch.delivery_count };
            window.push(batch.last, state, delivery_count);
        }
        window.advance();
        // Resume the dead-letter writes of the previous leader.
        let dead = window.runs().filter_map(|(first, run)| run.dead_letters(first));
        let effects = dead.map(Effect::DeadLetter).collect();
        SharePartition { window, writing: None, queued: Write::default(), next_lock_ms: i64::MAX, effects }
    }

    /// Returns the share-partition start offset (SPSO): the first record that is not complete.
    pub fn start_offset(&self) -> i64 {
        self.window.start()
    }

    /// Returns the first offset that has never been delivered.
    pub fn end_offset(&self) -> i64 {
        self.window.end()
    }

    /// Returns the next effect, if any.
    pub fn next_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// Returns the records that are acquired or awaiting redelivery.
    pub fn in_flight(&self) -> impl Iterator<Item = InFlight> {
        self.window.runs().filter_map(|(first, run)| {
            let holder = match &run.state {
                State::Available => None,
                State::Acquired { member, until_ms, .. } => Some((member.clone(), *until_ms)),
                State::Acknowledged | State::Archiving(_) | State::Archived => return None,
            };
            Some(InFlight { first, last: run.last, delivery_count: run.delivery_count, holder })
        })
    }

    /// Returns the offset at which to read the log, or `None` while the window is full and no record is
    /// available.
    pub fn next_fetch_offset(&self, settings: &Settings) -> Option<i64> {
        let available = self.window.runs().find(|(_, run)| run.state == State::Available);
        match available {
            Some((first, _)) => Some(first),
            None => (self.window.width() < settings.max_in_flight).then_some(self.window.end()),
        }
    }

    /// Reports a new log start offset. Earlier records are dropped, even if acquired.
    pub fn log_start(&mut self, offset: i64) {
        if offset > self.window.start() {
            self.window.cut(offset);
            self.effects.push_back(Effect::Available);
        }
    }

    /// Returns when [`SharePartition::tick`] must next be called.
    pub fn next_deadline(&self) -> Option<i64> {
        (self.next_lock_ms != i64::MAX).then_some(self.next_lock_ms)
    }

    /// Releases the records whose locks have expired. They become available immediately, even if storing that
    /// fails.
    pub fn tick(&mut self, now_ms: i64, settings: &Settings) {
        if now_ms < self.next_lock_ms || mutant::is("locks-never-end") {
            return;
        }
        let mut next_ms = i64::MAX;
        let mut late = Vec::new();
        for (first, run) in self.window.runs_mut() {
            let State::Acquired { until_ms, transition: None, .. } = run.state else { continue };
            if until_ms > now_ms {
                next_ms = next_ms.min(until_ms);
                continue;
            }
            late.push(run.release_expired(first, settings));
        }
        self.next_lock_ms = next_ms;
        if !late.is_empty() {
            self.release_expired(late);
            self.window.advance();
            self.effects.push_back(Effect::Available);
            self.write();
        }
    }

    /// Starts a write of the queued changes, unless one is in flight.
    fn write(&mut self) {
        if self.writing.is_some() || (self.queued.batches.is_empty() && self.queued.tokens.is_empty()) {
            return;
        }
        let mut write = std::mem::take(&mut self.queued);
        self.effects.push_back(Effect::Write(WriteState {
            start_offset: self.window.start(),
            delivery_complete_count: self.window.finished(),
            batches: std::mem::take(&mut write.batches),
        }));
        self.writing = Some(write);
    }

    /// Reports the outcome of the write in flight.
    ///
    /// # Panics
    /// Panics if no write is in flight.
    pub fn written(&mut self, now_ms: i64, outcome: Result<(), ErrorCode>, settings: &Settings) {
        let write = self.writing.take().expect("SHARE-1 a write has one outcome");
        let needs_write =
            outcome.is_ok() || !self.queued.batches.is_empty() || !self.queued.tokens.is_empty();
        if outcome.is_err() {
            // These records stay archived, so retry them with the next write.
            self.queued.batches.extend(&write.archived);
            self.queued.archived.extend(write.archived);
        }
        let mut late = Vec::new();
        for (from, to) in write.transition {
            for (first, run) in self.window.range_mut(from, to) {
                let State::Acquired { until_ms, transition: Some(transition), .. } = run.state else {
                    // The records are no longer acquired, so the write's outcome does not matter.
                    self.effects.extend(run.dead_letters(first).map(Effect::DeadLetter));
                    continue;
                };
                match outcome {
                    Ok(()) => {
                        run.state = transition.into();
                        self.effects.extend(run.dead_letters(first).map(Effect::DeadLetter));
                    }
                    Err(_) if until_ms <= now_ms => late.push(run.release_expired(first, settings)),
                    Err(_) => {
                        run.cancel_transition();
                        self.next_lock_ms = self.next_lock_ms.min(until_ms);
                    }
                }
            }
        }
        let needs_write = needs_write || !late.is_empty();
        self.release_expired(late);
        self.window.advance();
        for token in write.tokens {
            self.effects.push_back(Effect::Reply { token, outcome });
        }
        self.effects.push_back(Effect::Available);
        // A failed write is not retried until there is something new to write.
        if needs_write {
            self.write();
        }
    }

    /// Queues the state changes of records whose locks have expired.
    fn release_expired(&mut self, late: Vec<StateBatch>) {
        let dead = late.iter().filter(|batch| batch.state == DeliveryState::Archiving.id());
        self.queued.transition.extend(dead.map(|batch| (batch.first, batch.last)));
        let archived = late.iter().filter(|batch| batch.state == DeliveryState::Archived.id());
        self.queued.archived.extend(archived);
        self.queued.batches.extend(late);
    }

    fn lock(&mut self, until_ms: i64) {
        self.next_lock_ms = self.next_lock_ms.min(until_ms);
    }
}

impl Run {
    /// Releases the run. It becomes available unless it has reached the delivery count limit.
    fn release_expired(&mut self, first: i64, settings: &Settings) -> StateBatch {
        let next = released(self.delivery_count, settings);
        self.state = next.into();
        StateBatch {
            first,
            last: self.last,
            state: next.delivery_state().id(),
            delivery_count: self.delivery_count,
        }
    }

    /// Discards the pending acknowledgement, leaving the records acquired.
    fn cancel_transition(&mut self) {
        if let State::Acquired { transition, .. } = &mut self.state {
            *transition = None;
        }
    }
}

/// Returns the next state of released records.
fn released(delivery_count: i16, settings: &Settings) -> NextState {
    match delivery_count >= settings.delivery_limit {
        true => discarded(DeadLetterCause::Undelivered, settings),
        false => NextState::Available,
    }
}

/// Returns the next state of records that will not be delivered again.
fn discarded(cause: DeadLetterCause, settings: &Settings) -> NextState {
    match settings.dead_letters {
        true => NextState::Archiving(cause),
        false => NextState::Archived,
    }
}
