//! The lifecycle of a share partition on its leader, from loading its state to being fenced, with the pending
//! acknowledgements. The caller passes in log reads and share coordinator responses.

use std::collections::BTreeMap;

use ottla_coordinator::Token;
use ottla_protocol::error_code::ErrorCode;

use crate::{
    Acknowledged, AcquireLimits, Acquired, DeadLetters, Effect, LogBatches, Request, Settings,
    SharePartition, StoredState, WriteState,
};

/// The maximum number of reads per fetch when they yield only compacted gaps or aborted transactions.
const MAX_READS_PER_FETCH: usize = 16;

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
pub struct AcquiredRecords<R> {
    /// The acquired offset ranges.
    pub acquired: Vec<Acquired>,
    /// The data read, which may extend past the acquired records.
    pub records: R,
    /// The number of bytes of `records` to send.
    pub size: usize,
}

/// An action for the owner of a [`LeaderSharePartition`].
#[derive(Debug, PartialEq, Eq)]
pub enum LeaderEffect<W> {
    /// Send this request to the share coordinator and pass the result to [`LeaderSharePartition::stored`]. At most
    /// one is in flight.
    Store(Request),
    /// Respond to an acknowledgement.
    Reply {
        /// The waiter passed to [`LeaderSharePartition::acknowledge`].
        to: W,
        /// The result, which applies to the whole acknowledgement.
        outcome: Result<(), ErrorCode>,
    },
    /// Records may be available: retry the delayed fetches for this partition.
    Available,
    /// Write these records to the dead-letter queue, then call [`LeaderSharePartition::dead_lettered`].
    DeadLetter(DeadLetters),
}

#[derive(Debug)]
enum Lifecycle {
    /// Its state is being read.
    Loading,
    Active(Box<SharePartition>),
    /// It is no longer served, because of this error.
    Ended(ErrorCode),
}

/// A [`SharePartition`] on its leader, with its lifecycle and pending acknowledgements. `W` is the caller's
/// handle for responding to an acknowledgement.
///
/// Send [`LeaderSharePartition::read_request`] to the share coordinator and pass the result to [`LeaderSharePartition::begin`];
/// no records are acquired before that. Drain [`LeaderSharePartition::next_effect`] after every call. No method
/// blocks.
#[derive(Debug)]
pub struct LeaderSharePartition<W> {
    lifecycle: Lifecycle,
    leader_epoch: i32,
    state_epoch: i32,
    waiting: BTreeMap<Token, W>,
    last_token: Token,
    is_storing: bool,
    /// The number of ranges being written to the dead-letter queue.
    pending_dead_letters: usize,
    retires: bool,
}

impl<W> LeaderSharePartition<W> {
    /// Creates a partition whose state has yet to be read with [`LeaderSharePartition::read_request`].
    #[must_use]
    pub fn new(leader_epoch: i32) -> LeaderSharePartition<W> {
        LeaderSharePartition {
            lifecycle: Lifecycle::Loading,
            leader_epoch,
            state_epoch: 0,
            waiting: BTreeMap::new(),
            last_token: 0,
            is_storing: false,
            pending_dead_letters: 0,
            retires: false,
        }
    }

    /// Returns the ReadShareGroupState request that loads the partition's state.
    #[must_use]
    pub fn read_request(&self) -> Request {
        Request::Read { leader_epoch: self.leader_epoch }
    }

    /// The epoch in which the node leads the partition.
    #[must_use]
    pub fn leader_epoch(&self) -> i32 {
        self.leader_epoch
    }

    /// Activates the partition with its stored state and start offset. Dead-letter writes that an earlier
    /// leader left unfinished are resumed.
    pub fn begin(&mut self, start: i64, stored: &StoredState) {
        if matches!(self.lifecycle, Lifecycle::Loading) {
            self.lifecycle = Lifecycle::Active(Box::new(SharePartition::new(start, &stored.batches)));
            self.state_epoch = stored.state_epoch;
        }
    }

    /// Stops serving the partition and fails all pending acknowledgements with the given error.
    pub fn end(&mut self, reason: ErrorCode) {
        self.lifecycle = Lifecycle::Ended(reason);
    }

    /// Returns the error that stopped the partition, if any.
    #[must_use]
    pub fn ended(&self) -> Option<ErrorCode> {
        match self.lifecycle {
            Lifecycle::Ended(reason) => Some(reason),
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
    pub fn can_be_dropped(&self) -> bool {
        self.retires && !self.is_storing && self.pending_dead_letters == 0
    }

    /// Returns the [`SharePartition`] while it is active.
    #[must_use]
    pub fn share_partition(&self) -> Option<&SharePartition> {
        match &self.lifecycle {
            Lifecycle::Active(share_partition) => Some(share_partition),
            _ => None,
        }
    }

    fn share_partition_mut(&mut self) -> Option<&mut SharePartition> {
        match &mut self.lifecycle {
            Lifecycle::Active(share_partition) => Some(share_partition),
            _ => None,
        }
    }

    /// Returns the next effect, if any.
    pub fn next_effect(&mut self) -> Option<LeaderEffect<W>> {
        let reason = match &mut self.lifecycle {
            Lifecycle::Active(share_partition) => {
                return Some(match share_partition.next_effect()? {
                    Effect::Available => LeaderEffect::Available,
                    Effect::DeadLetter(letters) => {
                        self.pending_dead_letters += 1;
                        LeaderEffect::DeadLetter(letters)
                    }
                    Effect::Write(state) => LeaderEffect::Store(self.write(state)),
                    Effect::Reply { token, outcome } => {
                        let to = self.waiting.remove(&token);
                        LeaderEffect::Reply {
                            to: to.expect("SHARE-8 an acknowledgement gets one response"),
                            outcome,
                        }
                    }
                });
            }
            Lifecycle::Loading => ErrorCode::InvalidRecordState,
            Lifecycle::Ended(reason) => *reason,
        };
        let (_, to) = self.waiting.pop_first()?;
        Some(LeaderEffect::Reply { to, outcome: Err(reason) })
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
        limits: AcquireLimits,
        settings: &Settings,
        mut read: impl FnMut(i64) -> Result<LogRead<R>, ErrorCode>,
    ) -> Result<Option<AcquiredRecords<R>>, ErrorCode> {
        let share_partition = match &mut self.lifecycle {
            Lifecycle::Ended(reason) => return Err(*reason),
            Lifecycle::Active(share_partition) if !self.retires => share_partition,
            Lifecycle::Active(_) | Lifecycle::Loading => return Ok(None),
        };
        for _ in 0..MAX_READS_PER_FETCH {
            let Some(offset) = share_partition.next_fetch_offset(settings) else { break };
            match read(offset)? {
                LogRead::OutOfRange { log_start } if log_start <= offset => break,
                LogRead::OutOfRange { log_start } => share_partition.log_start(log_start),
                LogRead::Found { log_start, batches, records } => {
                    share_partition.log_start(log_start);
                    if batches.found().is_empty() {
                        break;
                    }
                    let acquired =
                        share_partition.acquire(now_ms, member, offset, batches.found(), limits, settings);
                    if let Some(last) = acquired.last() {
                        let size = batches.end_of(last.last);
                        return Ok(Some(AcquiredRecords { acquired, records, size }));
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
        if let Some(share_partition) = self.share_partition_mut() {
            share_partition.acknowledge(now_ms, token, member, ranges, settings);
        }
    }

    /// Releases the records of a member that has left.
    pub fn release(&mut self, member: &str, settings: &Settings) {
        if let Some(share_partition) = self.share_partition_mut() {
            share_partition.release(member, settings);
        }
    }

    /// Reports the result of a [`LeaderEffect::Store`]. The partition [stops](LeaderSharePartition::ended) if its leader
    /// epoch or state epoch was fenced, or its state no longer exists.
    pub fn stored(&mut self, now_ms: i64, outcome: Result<(), ErrorCode>, settings: &Settings) {
        use ErrorCode::{
            FencedLeaderEpoch, FencedStateEpoch, GroupIdNotFound, InvalidRequest, NotLeaderOrFollower,
            UnknownTopicOrPartition,
        };
        self.is_storing = false;
        let Some(share_partition) = self.share_partition_mut() else { return };
        share_partition.written(now_ms, outcome.map_err(member_error), settings);
        if let Err(
            error @ (FencedLeaderEpoch
            | FencedStateEpoch
            | NotLeaderOrFollower
            | UnknownTopicOrPartition
            | GroupIdNotFound
            | InvalidRequest),
        ) = outcome
        {
            self.end(member_error(error));
        }
    }

    /// Reports that the dead-letter write for these ranges has finished, successfully or not.
    pub fn dead_lettered(&mut self, letters: &[DeadLetters]) {
        self.pending_dead_letters = self.pending_dead_letters.saturating_sub(letters.len());
        if let Some(share_partition) = self.share_partition_mut() {
            letters.iter().for_each(|letters| share_partition.dead_lettered(letters));
        }
    }

    /// Releases the records whose acquisition locks have expired.
    pub fn tick(&mut self, now_ms: i64, settings: &Settings) {
        if let Some(share_partition) = self.share_partition_mut() {
            share_partition.tick(now_ms, settings);
        }
    }

    /// Returns when [`LeaderSharePartition::tick`] must next be called.
    #[must_use]
    pub fn next_deadline(&self) -> Option<i64> {
        self.share_partition()?.next_deadline()
    }
}

/// Returns whether the error means that the share coordinator is unreachable, has moved or is loading. The
/// request can be retried.
#[must_use]
pub fn is_coordinator_unavailable(error: ErrorCode) -> bool {
    use ErrorCode::{CoordinatorLoadInProgress, CoordinatorNotAvailable, NetworkException, NotCoordinator};
    matches!(error, CoordinatorNotAvailable | CoordinatorLoadInProgress | NotCoordinator | NetworkException)
}

/// Maps an error from reading or writing share state to the error for the member.
#[must_use]
pub fn member_error(error: ErrorCode) -> ErrorCode {
    use ErrorCode::*;
    match error {
        FencedLeaderEpoch | FencedStateEpoch | NotLeaderOrFollower => NotLeaderOrFollower,
        error if is_coordinator_unavailable(error) => CoordinatorNotAvailable,
        UnknownTopicOrPartition | GroupIdNotFound | OffsetNotAvailable => error,
        _ => UnknownServerError,
    }
}

#[cfg(test)]
mod tests;
