//! The lifecycle of a share partition on its leader, from loading its state to being fenced, with the pending
//! acknowledgements. The caller passes in log reads and share coordinator responses.

use std::collections::BTreeMap;

use ottla_coordinator::Token;
use ottla_protocol::error_code::ErrorCode;

use crate::{
    Acknowledged, Acquired, DeadLetters, Effect, LogBatches, Request, Settings, SharePartition, Stored,
    Wanted, WriteState,
};

/// The maximum number of reads per fetch when they yield only compacted gaps or aborted transactions.
const LOOKS: usize = 16;

/// The result of reading the log at an offset.
#[derive(Debug)]
pub enum LogRead<R> {
    /// The offset is outside the log.
    OutOfRange {
        /// The log's first offset.
        log_start: i64,
    },
    /// The data from the offset on.
    Found {
        /// The log's first offset.
        log_start: i64,
        /// The batches; empty at the end of the range that the group may read.
        batches: LogBatches,
        /// The caller's handle to the record bytes.
        records: R,
    },
}

/// The records that a fetch acquired for a member.
#[derive(Debug)]
pub struct Taken<R> {
    /// The acquired offset ranges.
    pub acquired: Vec<Acquired>,
    /// The data read, which may extend past the acquired records.
    pub records: R,
    /// The number of bytes of `records` to send.
    pub size: usize,
}

/// An action for the owner of a [`LedPartition`].
#[derive(Debug, PartialEq, Eq)]
pub enum LedEffect<W> {
    /// Send this request to the share coordinator and pass the result to [`LedPartition::stored`]. At most
    /// one is in flight.
    Store(Request),
    /// Respond to an acknowledgement.
    Reply {
        /// The waiter passed to [`LedPartition::acknowledge`].
        to: W,
        /// The result, which applies to the whole acknowledgement.
        outcome: Result<(), ErrorCode>,
    },
    /// Records may be available: retry the delayed fetches for this partition.
    Available,
    /// Write these records to the dead-letter queue, then call [`LedPartition::dead_lettered`].
    DeadLetter(DeadLetters),
}

#[derive(Debug)]
enum Life {
    /// Its state is being read.
    Begins,
    Runs(Box<SharePartition>),
    /// It is no longer served, because of this error.
    Ended(ErrorCode),
}

/// A [`SharePartition`] on its leader, with its lifecycle and pending acknowledgements. `W` is the caller's
/// handle for responding to an acknowledgement.
///
/// Send [`LedPartition::question`] to the share coordinator and pass the result to [`LedPartition::begin`];
/// no records are acquired before that. Drain [`LedPartition::next_effect`] after every call. No method
/// blocks.
#[derive(Debug)]
pub struct LedPartition<W> {
    life: Life,
    leader_epoch: i32,
    state_epoch: i32,
    waiting: BTreeMap<Token, W>,
    last_token: Token,
    is_storing: bool,
    /// The number of ranges being written to the dead-letter queue.
    given_up: usize,
    retires: bool,
}

impl<W> LedPartition<W> {
    /// Creates a partition whose state has yet to be read with [`LedPartition::question`].
    #[must_use]
    pub fn new(leader_epoch: i32) -> LedPartition<W> {
        LedPartition {
            life: Life::Begins,
            leader_epoch,
            state_epoch: 0,
            waiting: BTreeMap::new(),
            last_token: 0,
            is_storing: false,
            given_up: 0,
            retires: false,
        }
    }

    /// Returns the ReadShareGroupState request that loads the partition's state.
    #[must_use]
    pub fn question(&self) -> Request {
        Request::Read { leader_epoch: self.leader_epoch }
    }

    /// The epoch in which the node leads the partition.
    #[must_use]
    pub fn leader_epoch(&self) -> i32 {
        self.leader_epoch
    }

    /// Activates the partition with its stored state and start offset. Dead-letter writes that an earlier
    /// leader left unfinished are resumed.
    pub fn begin(&mut self, start: i64, stored: &Stored) {
        if matches!(self.life, Life::Begins) {
            self.life = Life::Runs(Box::new(SharePartition::new(start, &stored.batches)));
            self.state_epoch = stored.state_epoch;
        }
    }

    /// Stops serving the partition and fails all pending acknowledgements with the given error.
    pub fn end(&mut self, why: ErrorCode) {
        self.life = Life::Ended(why);
    }

    /// Returns the error that stopped the partition, if any.
    #[must_use]
    pub fn ended(&self) -> Option<ErrorCode> {
        match self.life {
            Life::Ended(why) => Some(why),
            _ => None,
        }
    }

    /// Stops acquisitions because no member of the group fetches from this node any more. Pending writes
    /// still complete.
    pub fn retire(&mut self) {
        self.retires = true;
    }

    /// Returns whether the partition is retired and has no writes in flight, so that it can be dropped.
    #[must_use]
    pub fn may_go(&self) -> bool {
        self.retires && !self.is_storing && self.given_up == 0
    }

    /// Returns the [`SharePartition`] while it is active.
    #[must_use]
    pub fn machine(&self) -> Option<&SharePartition> {
        match &self.life {
            Life::Runs(machine) => Some(machine),
            _ => None,
        }
    }

    fn machine_mut(&mut self) -> Option<&mut SharePartition> {
        match &mut self.life {
            Life::Runs(machine) => Some(machine),
            _ => None,
        }
    }

    /// Returns the next effect, if any.
    pub fn next_effect(&mut self) -> Option<LedEffect<W>> {
        let why = match &mut self.life {
            Life::Runs(machine) => {
                return Some(match machine.next_effect()? {
                    Effect::Available => LedEffect::Available,
                    Effect::DeadLetter(letters) => {
                        self.given_up += 1;
                        LedEffect::DeadLetter(letters)
                    }
                    Effect::Write(state) => LedEffect::Store(self.write(state)),
                    Effect::Reply { token, outcome } => {
                        let to = self.waiting.remove(&token);
                        LedEffect::Reply {
                            to: to.expect("SHARE-8 an acknowledgement gets one response"),
                            outcome,
                        }
                    }
                });
            }
            Life::Begins => ErrorCode::InvalidRecordState,
            Life::Ended(why) => *why,
        };
        let (_, to) = self.waiting.pop_first()?;
        Some(LedEffect::Reply { to, outcome: Err(why) })
    }

    fn write(&mut self, state: WriteState) -> Request {
        self.is_storing = true;
        Request::Write {
            leader_epoch: self.leader_epoch,
            state_epoch: self.state_epoch,
            start_offset: state.start_offset,
            delivery_complete_count: state.delivery_complete_count,
            batches: state.batches,
        }
    }

    /// Acquires available records for `member`, or returns `None` if there are none. `read` reads the log
    /// from an offset.
    ///
    /// # Errors
    /// Returns the error that stopped the partition, or the error of `read`.
    pub fn take<R>(
        &mut self,
        now_ms: i64,
        member: &str,
        wanted: Wanted,
        settings: &Settings,
        mut read: impl FnMut(i64) -> Result<LogRead<R>, ErrorCode>,
    ) -> Result<Option<Taken<R>>, ErrorCode> {
        let machine = match &mut self.life {
            Life::Ended(why) => return Err(*why),
            Life::Runs(machine) if !self.retires => machine,
            Life::Runs(_) | Life::Begins => return Ok(None),
        };
        for _ in 0..LOOKS {
            let Some(offset) = machine.next_fetch_offset(settings) else { break };
            match read(offset)? {
                LogRead::OutOfRange { log_start } if log_start <= offset => break,
                LogRead::OutOfRange { log_start } => machine.log_start(log_start),
                LogRead::Found { log_start, batches, records } => {
                    machine.log_start(log_start);
                    if batches.found().is_empty() {
                        break;
                    }
                    let acquired = machine.acquire(now_ms, member, offset, batches.found(), wanted, settings);
                    if let Some(last) = acquired.last() {
                        let size = batches.end_of(last.last);
                        return Ok(Some(Taken { acquired, records, size }));
                    }
                }
            }
        }
        Ok(None)
    }

    /// Applies a member's acknowledgements. `to` gets its response once they are stored, or immediately if no
    /// write is needed.
    pub fn acknowledge(
        &mut self,
        now_ms: i64,
        member: &str,
        ranges: &[Acknowledged],
        to: W,
        settings: &Settings,
    ) {
        self.last_token += 1;
        let token = self.last_token;
        self.waiting.insert(token, to);
        if let Some(machine) = self.machine_mut() {
            machine.acknowledge(now_ms, token, member, ranges, settings);
        }
    }

    /// Releases the records of a member that has left.
    pub fn release(&mut self, member: &str, settings: &Settings) {
        if let Some(machine) = self.machine_mut() {
            machine.release(member, settings);
        }
    }

    /// Reports the result of a [`LedEffect::Store`]. The partition [stops](LedPartition::ended) if its leader
    /// epoch or state epoch was fenced, or its state no longer exists.
    pub fn stored(&mut self, now_ms: i64, outcome: Result<(), ErrorCode>, settings: &Settings) {
        use ErrorCode::{
            FencedLeaderEpoch, FencedStateEpoch, GroupIdNotFound, InvalidRequest, NotLeaderOrFollower,
            UnknownTopicOrPartition,
        };
        self.is_storing = false;
        let Some(machine) = self.machine_mut() else { return };
        machine.written(now_ms, outcome.map_err(told_to_member), settings);
        if let Err(
            error @ (FencedLeaderEpoch
            | FencedStateEpoch
            | NotLeaderOrFollower
            | UnknownTopicOrPartition
            | GroupIdNotFound
            | InvalidRequest),
        ) = outcome
        {
            self.end(told_to_member(error));
        }
    }

    /// Reports that the dead-letter write for these ranges has finished, successfully or not.
    pub fn dead_lettered(&mut self, letters: &[DeadLetters]) {
        self.given_up = self.given_up.saturating_sub(letters.len());
        if let Some(machine) = self.machine_mut() {
            letters.iter().for_each(|letters| machine.dead_lettered(letters));
        }
    }

    /// Releases the records whose acquisition locks have expired.
    pub fn tick(&mut self, now_ms: i64, settings: &Settings) {
        if let Some(machine) = self.machine_mut() {
            machine.tick(now_ms, settings);
        }
    }

    /// Returns when [`LedPartition::tick`] must next be called.
    #[must_use]
    pub fn next_deadline(&self) -> Option<i64> {
        self.machine()?.next_deadline()
    }
}

/// Returns whether the error means that the share coordinator is unreachable, has moved or is loading. The
/// request can be retried.
#[must_use]
pub fn is_coordinator_away(error: ErrorCode) -> bool {
    use ErrorCode::{CoordinatorLoadInProgress, CoordinatorNotAvailable, NetworkException, NotCoordinator};
    matches!(error, CoordinatorNotAvailable | CoordinatorLoadInProgress | NotCoordinator | NetworkException)
}

/// Maps an error from reading or writing share state to the error for the member.
#[must_use]
pub fn told_to_member(error: ErrorCode) -> ErrorCode {
    use ErrorCode::*;
    match error {
        FencedLeaderEpoch | FencedStateEpoch | NotLeaderOrFollower => NotLeaderOrFollower,
        error if is_coordinator_away(error) => CoordinatorNotAvailable,
        UnknownTopicOrPartition | GroupIdNotFound | OffsetNotAvailable => error,
        _ => UnknownServerError,
    }
}

#[cfg(test)]
mod tests;
