//! A partition as one group reads it (Kafka's `SharePartition`): the window of records that were handed out and are not done
//! with, who has them, for how long, and how often each was handed out.
//!
//! ```text
//! new                        from what the share coordinator has stored
//! next_fetch_offset          where the log is to be read
//! acquire                    what of it a member gets
//! acknowledge, release       what a member says of its records; a member that is gone
//! tick, next_deadline        locks that run out
//! log_start                  the log has lost its oldest records
//! written                    what became of a write
//! dead_lettered              a dead-letter queue has what was given up, or cannot have it
//! next_effect                what to do about all that, in order
//! ```
//!
//! One write is on its way at a time, and takes along all that has come up by then. What a member has acknowledged is decided
//! when it is stored: until then nobody gets the records, and if it cannot be stored the member has them still.

mod acknowledge;
mod acquire;
mod dead_letters;
mod window;

use std::collections::VecDeque;
use std::sync::Arc;

use ottla_coordinator::Token;
use ottla_protocol::error_code::ErrorCode;
use ottla_records::mutant;

use crate::state_batch::{DeliveryState, StateBatch};
pub use acknowledge::Acknowledged;
pub use acquire::{AcquireMode, Acquired, LogBatch, Wanted};
pub use dead_letters::{DeadLetterCause, DeadLetters};
use window::{Fate, Run, State, Window};

/// How records are handed out to a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Settings {
    /// `share.record.lock.duration.ms`: how long a member has a record.
    pub lock_ms: i64,
    /// `share.delivery.count.limit`: how often a record is handed out at most.
    pub delivery_limit: i16,
    /// `share.partition.max.record.locks`: the widest window.
    pub max_in_flight: i64,
    /// Whether what is given up goes to a dead-letter queue first: `share.version` 2, and `errors.deadletterqueue.topic.name`.
    pub dead_letters: bool,
}

impl Default for Settings {
    fn default() -> Self {
        Settings { lock_ms: 30_000, delivery_limit: 5, max_in_flight: 2_000, dead_letters: false }
    }
}

/// What is to be stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WriteState {
    /// All before it are done with.
    pub start_offset: i64,
    /// How many from there on are done with.
    pub delivery_complete_count: i32,
    /// What has changed since the last write.
    pub batches: Vec<StateBatch>,
}

/// Something the caller has to do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Store this, and say what came of it with [`SharePartition::written`]. There is no other before.
    Write(WriteState),
    /// Answer an acknowledgement.
    Reply {
        /// The token it came with.
        token: Token,
        /// Whether all of it counts, or nothing.
        outcome: Result<(), ErrorCode>,
    },
    /// Whoever waits for records of this partition had better look again.
    Available,
    /// Write these to the group's dead-letter queue, and say so with [`SharePartition::dead_lettered`].
    DeadLetter(DeadLetters),
}

/// Records that a member has, or that were handed out before.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InFlight {
    /// The first offset.
    pub first: i64,
    /// The last offset.
    pub last: i64,
    /// How often they were handed out.
    pub delivery_count: i16,
    /// Who has them, and until when on the running clock; nobody when they wait for a member.
    pub holder: Option<(Arc<str>, i64)>,
}

/// What goes into a write, and what depends on it.
#[derive(Debug, Default)]
struct Write {
    batches: Vec<StateBatch>,
    /// Ranges that members have acknowledged, or that are on their way to a dead-letter queue.
    settles: Vec<(i64, i64)>,
    /// Of `batches` those with records that are done with, although no member has said so: nobody processed them in time, or a
    /// dead-letter queue has them.
    archived: Vec<StateBatch>,
    tokens: Vec<Token>,
}

impl Write {
    /// Whether it archives records of this range.
    fn archives(&self, first: i64, last: i64) -> bool {
        self.archived.iter().any(|batch| batch.first <= last && first <= batch.last)
    }
}

/// A partition as one group reads it.
#[derive(Debug)]
pub struct SharePartition {
    window: Window,
    /// On its way.
    writing: Option<Write>,
    /// What the next write takes along.
    queued: Write,
    /// No lock runs out before.
    next_lock_ms: i64,
    effects: VecDeque<Effect>,
}

impl SharePartition {
    /// One that goes on from `start` and what is stored. Between stored batches lie records that somebody had: they are handed
    /// out again.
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
        // Whoever was about to write them leads the partition no longer.
        let dead = window.runs().filter_map(|(first, run)| run.dead_letters(first));
        let effects = dead.map(Effect::DeadLetter).collect();
        SharePartition { window, writing: None, queued: Write::default(), next_lock_ms: i64::MAX, effects }
    }

    /// The first offset that is not done with.
    pub fn start_offset(&self) -> i64 {
        self.window.start()
    }

    /// The first offset that was never handed out.
    pub fn end_offset(&self) -> i64 {
        self.window.end()
    }

    /// The next thing to do.
    pub fn next_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// What members have, and what waits to be handed out again.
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

    /// Where the log is to be read for the next member; `None` while there is nothing that could be handed out.
    pub fn next_fetch_offset(&self, settings: &Settings) -> Option<i64> {
        let available = self.window.runs().find(|(_, run)| run.state == State::Available);
        match available {
            Some((first, _)) => Some(first),
            None => (self.window.width() < settings.max_in_flight).then_some(self.window.end()),
        }
    }

    /// The log begins at `offset` now. What lay before is done with, whoever has it.
    pub fn log_start(&mut self, offset: i64) {
        if offset > self.window.start() {
            self.window.cut(offset);
            self.effects.push_back(Effect::Available);
        }
    }

    /// When [`SharePartition::tick`] may have something to do.
    pub fn next_deadline(&self) -> Option<i64> {
        (self.next_lock_ms != i64::MAX).then_some(self.next_lock_ms)
    }

    /// Takes records back whose time is over: from now on others may get them, whether that can be stored or not.
    pub fn tick(&mut self, now_ms: i64, settings: &Settings) {
        if now_ms < self.next_lock_ms || mutant::is("locks-never-end") {
            return;
        }
        let mut next_ms = i64::MAX;
        let mut late = Vec::new();
        for (first, run) in self.window.runs_mut() {
            let State::Acquired { until_ms, settles: None, .. } = run.state else { continue };
            if until_ms > now_ms {
                next_ms = next_ms.min(until_ms);
                continue;
            }
            late.push(run.give_back(first, settings));
        }
        self.next_lock_ms = next_ms;
        if !late.is_empty() {
            self.give_back(late);
            self.window.advance();
            self.effects.push_back(Effect::Available);
            self.write();
        }
    }

    /// Sends off what has come up, unless a write is on its way.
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

    /// The write that was on its way is stored, or it is not, for this reason.
    pub fn written(&mut self, now_ms: i64, outcome: Result<(), ErrorCode>, settings: &Settings) {
        let write = self.writing.take().expect("SHARE-1 a write has one outcome");
        let has_news = outcome.is_ok() || !self.queued.batches.is_empty() || !self.queued.tokens.is_empty();
        if outcome.is_err() {
            // Nobody gets them any more: the next write takes that along.
            self.queued.batches.extend(&write.archived);
            self.queued.archived.extend(write.archived);
        }
        let mut late = Vec::new();
        for (from, to) in write.settles {
            for (first, run) in self.window.range_mut(from, to) {
                let State::Acquired { until_ms, settles: Some(settles), .. } = run.state else {
                    // Nobody has them any more, whether that is stored or not.
                    self.effects.extend(run.dead_letters(first).map(Effect::DeadLetter));
                    continue;
                };
                match outcome {
                    Ok(()) => {
                        run.state = settles.into();
                        self.effects.extend(run.dead_letters(first).map(Effect::DeadLetter));
                    }
                    Err(_) if until_ms <= now_ms => late.push(run.give_back(first, settings)),
                    Err(_) => {
                        run.hold_on();
                        self.next_lock_ms = self.next_lock_ms.min(until_ms);
                    }
                }
            }
        }
        let has_news = has_news || !late.is_empty();
        self.give_back(late);
        self.window.advance();
        for token in write.tokens {
            self.effects.push_back(Effect::Reply { token, outcome });
        }
        self.effects.push_back(Effect::Available);
        // What could not be stored is not tried again for its own sake.
        if has_news {
            self.write();
        }
    }

    /// Has it stored that members have had these for too long.
    fn give_back(&mut self, late: Vec<StateBatch>) {
        let dead = late.iter().filter(|batch| batch.state == DeliveryState::Archiving.id());
        self.queued.settles.extend(dead.map(|batch| (batch.first, batch.last)));
        let archived = late.iter().filter(|batch| batch.state == DeliveryState::Archived.id());
        self.queued.archived.extend(archived);
        self.queued.batches.extend(late);
    }

    fn lock(&mut self, until_ms: i64) {
        self.next_lock_ms = self.next_lock_ms.min(until_ms);
    }
}

impl Run {
    /// The holder has it no more. It may be handed out again, unless that was done too often.
    fn give_back(&mut self, first: i64, settings: &Settings) -> StateBatch {
        let next = released(self.delivery_count, settings);
        self.state = next.into();
        StateBatch {
            first,
            last: self.last,
            state: next.delivery_state().id(),
            delivery_count: self.delivery_count,
        }
    }

    /// What the holder said of it does not count.
    fn hold_on(&mut self) {
        if let State::Acquired { settles, .. } = &mut self.state {
            *settles = None;
        }
    }
}

/// What becomes of records that nobody has processed.
fn released(delivery_count: i16, settings: &Settings) -> Fate {
    match delivery_count >= settings.delivery_limit {
        true => given_up(DeadLetterCause::Undelivered, settings),
        false => Fate::Available,
    }
}

/// What becomes of records that nobody is to process.
fn given_up(cause: DeadLetterCause, settings: &Settings) -> Fate {
    match settings.dead_letters {
        true => Fate::Archiving(cause),
        false => Fate::Archived,
    }
}
