//! A share partition on its leader (Kafka's `SharePartition`): the `ottla-share` state machine behind a lock,
//! and the fetches that wait for its records.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_client::in_flight::Records;
use ottla_log::Slice;
use ottla_protocol::ErrorCode;
use ottla_records::{BatchHeader, HEADER_SIZE};
use ottla_replication::follower::Fetch;
use ottla_share::{
    Acknowledged, AcquireLimits, Acquired, DeadLetters, InFlight, LeaderEffect, LeaderSharePartition,
    LogBatches, LogRead, Request, Settings, SharePartitionKey, StoredState,
};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tracing::error;

use super::group_config::ShareGroupConfig;
use crate::partition::wait::Waiters;
use crate::partition::{Partition, Reader};
use crate::storage::nonblocking::{self, RequestError, Retry};

/// How long metrics and descriptions wait for a share partition before they omit it.
const STATS_WAIT: std::time::Duration = std::time::Duration::from_secs(1);

/// The records that a member acquired from one partition.
#[derive(Debug)]
pub(super) struct AcquiredSlice {
    pub(super) slice: Slice,
    pub(super) acquired: Vec<Acquired>,
}

/// A snapshot of a group's progress in a partition.
#[derive(Debug, Clone, Default)]
pub(crate) struct SharePartitionStats {
    /// The share-partition start offset: the first record that the group has not finished.
    pub(crate) start_offset: i64,
    /// The in-flight records per member. The key `None` holds those awaiting redelivery.
    pub(crate) held: BTreeMap<Option<Arc<str>>, Records>,
}

/// The immediate or pending result of an acknowledgement.
pub(super) enum AckResult {
    Now(Result<(), ErrorCode>),
    Later(oneshot::Receiver<Result<(), ErrorCode>>),
}

impl AckResult {
    pub(super) async fn wait(self) -> Result<(), ErrorCode> {
        match self {
            AckResult::Now(outcome) => outcome,
            // The share partition was dropped, so this node no longer leads it.
            AckResult::Later(receiver) => receiver.await.unwrap_or(Err(ErrorCode::NotLeaderOrFollower)),
        }
    }
}

/// Records for the dead-letter queue, with their share partition.
pub(super) type DeadLetterEntry = (SharePartitionKey, DeadLetters);

type Led = LeaderSharePartition<oneshot::Sender<Result<(), ErrorCode>>>;

/// The delivery state of one group in a partition that this node leads.
pub(crate) struct LedSharePartition {
    pub(super) key: SharePartitionKey,
    pub(super) partition: Arc<Partition>,
    pub(super) waiters: Waiters,
    dead_letters: mpsc::UnboundedSender<DeadLetterEntry>,
    led: Mutex<Led>,
}

impl LedSharePartition {
    pub(super) fn new(
        key: SharePartitionKey,
        partition: Arc<Partition>,
        leader_epoch: i32,
        dead_letters: mpsc::UnboundedSender<DeadLetterEntry>,
    ) -> LedSharePartition {
        let led = Mutex::new(LeaderSharePartition::new(leader_epoch));
        LedSharePartition { key, partition, waiters: Waiters::default(), dead_letters, led }
    }

    /// Returns the request that loads the state from the share coordinator.
    pub(super) fn load_request(&self) -> Request {
        self.led.lock().read_request()
    }

    /// Starts serving from offset `start` with the loaded state.
    pub(super) fn begin(&self, start: i64, stored: &StoredState) {
        self.act(|led| led.begin(start, stored));
        self.waiters.wake_all();
    }

    /// Stops serving and fails all waiters with `why`.
    pub(super) fn end(&self, why: ErrorCode) {
        self.act(|led| led.end(why));
        self.waiters.wake_all();
    }

    /// Returns the group's progress, or `None` until the state is loaded. `lock_ms` is the acquisition lock
    /// duration.
    pub(super) fn stats(&self, now_ms: i64, lock_ms: i64) -> Option<SharePartitionStats> {
        // The lock is held while a log file is opened, which a disk can delay.
        let led = match self.partition.is_locked() {
            true => self.led.try_lock()?,
            false => self.led.try_lock_for(STATS_WAIT)?,
        };
        let machine = led.share_partition()?;
        let mut stats =
            SharePartitionStats { start_offset: machine.start_offset(), ..SharePartitionStats::default() };
        for InFlight { first, last, delivery_count, holder } in machine.in_flight() {
            let (member, until_ms) = holder.unzip();
            let records = Records {
                count: last - first + 1,
                oldest_ms: until_ms.map_or(0, |until_ms| (now_ms - (until_ms - lock_ms)).max(0)),
                most_deliveries: delivery_count,
            };
            let held = stats.held.entry(member).or_default();
            *held = [*held, records].into_iter().sum();
        }
        Some(stats)
    }

    /// Returns the error that stopped the share partition, if any.
    pub(crate) fn ended(&self) -> Option<ErrorCode> {
        self.led.lock().ended()
    }

    /// Marks the share partition as unused by the group. Returns whether it can be removed immediately.
    pub(super) fn retire(&self) -> bool {
        let mut led = self.led.lock();
        led.retire();
        led.can_be_dropped()
    }

    /// Returns whether the share partition is retired and all its state is persisted.
    pub(super) fn can_be_removed(&self) -> bool {
        self.led.lock().can_be_dropped()
    }

    /// Runs `act` on the state machine and carries out its effects. Also returns the state to persist, if
    /// any.
    fn act<R>(&self, act: impl FnOnce(&mut Led) -> R) -> (R, Option<Request>) {
        let mut led = self.led.lock();
        let done = act(&mut led);
        let mut store = None;
        while let Some(effect) = led.next_effect() {
            match effect {
                LeaderEffect::Store(request) => store = Some(request),
                // The member may have disconnected.
                LeaderEffect::Reply { to, outcome } => {
                    let _ = to.send(outcome);
                }
                LeaderEffect::Available => self.waiters.wake_all(),
                LeaderEffect::DeadLetter(letters) => {
                    // Sending fails only during shutdown. The next leader then writes them.
                    let _ = self.dead_letters.send((self.key.clone(), letters));
                }
            }
        }
        (done, store)
    }

    /// Acquires up to `max_bytes` of available records for `member`; the first batch may be larger. Returns
    /// `None` if there are none.
    ///
    /// # Errors
    /// Fails if the partition is not served here or its log cannot be read.
    pub(super) fn take(
        &self,
        now_ms: i64,
        member: &str,
        max_bytes: usize,
        wanted: AcquireLimits,
        config: &ShareGroupConfig,
    ) -> Result<Option<AcquiredSlice>, RequestError> {
        let mut failure = None;
        let read_batches = |offset| {
            self.read_batches(offset, max_bytes, wanted.max_records, config)
                .map_err(|it| failure.insert(it).code())
        };
        // Acquisitions are not persisted until the records are acknowledged.
        let (taken, _) = self.act(|led| led.take(now_ms, member, wanted, &config.settings, read_batches));
        // A read that is blocked fails before anything is acquired.
        if let Some(blocked @ RequestError::Blocked(_)) = failure {
            return Err(blocked);
        }
        Ok(taken?.map(|taken| AcquiredSlice {
            slice: taken.records.truncated(taken.size),
            acquired: taken.acquired,
        }))
    }

    /// Reads batches from the log, starting at `offset`.
    fn read_batches(
        &self,
        offset: i64,
        max_bytes: usize,
        max_records: i64,
        config: &ShareGroupConfig,
    ) -> Result<LogRead<Slice>, RequestError> {
        let read = match self.read(offset, max_bytes, config) {
            Err(RequestError::Failed(ErrorCode::OffsetOutOfRange)) => {
                return Ok(LogRead::OutOfRange { log_start: self.partition.log_start() });
            }
            read => read?,
        };
        let mut records = read.slice.unwrap_or_else(Slice::empty);
        // A share consumer rejects the records of a damaged batch, so its group would never get them, even after the repair.
        records.distrust();
        self.partition.verify(&mut records, offset.saturating_add(max_records.max(1)))?;
        let head = |at| {
            let mut header = [0; HEADER_SIZE];
            let read =
                nonblocking::unless_blocked(records.read_at(at, &mut header))?.map_err(|it| it.to_string());
            read.and_then(|()| BatchHeader::parse(&header).map_err(|it| it.to_string())).map_err(|why| {
                error!(
                    "{}: failed to read the batch at byte {at} of the read from offset {offset}: {why}",
                    self.key
                );
                RequestError::Failed(ErrorCode::KafkaStorageError)
            })
        };
        let batches = LogBatches::find(records.len(), head, &read.aborted, offset, max_records)?;
        Ok(LogRead::Found { log_start: read.log_start_offset, batches, records })
    }

    pub(super) fn read(
        &self,
        offset: i64,
        max_bytes: usize,
        config: &ShareGroupConfig,
    ) -> Result<ottla_replica::FetchRead, RequestError> {
        let fetch = Fetch { leader_epoch: -1, offset, last_epoch: None, log_start: -1, high_watermark: -1 };
        let reader = Reader::Client { committed: config.reads_committed, from_followers: false };
        self.partition.fetch(&fetch, max_bytes, true, reader)
    }

    /// Returns the number of bytes available to a member.
    pub(super) fn waiting_bytes(
        &self,
        max_bytes: usize,
        config: &ShareGroupConfig,
        retry: &mut Retry,
    ) -> usize {
        let led = self.led.lock();
        let offset = led.share_partition().and_then(|machine| machine.next_fetch_offset(&config.settings));
        let read = offset
            .and_then(|offset| self.read(offset, max_bytes, config).map_err(|it| retry.record(it)).ok());
        read.and_then(|read| read.slice).map_or(0, |slice| slice.len())
    }

    /// Applies a member's acknowledgements. Also returns the state to persist, if any.
    pub(super) fn acknowledge(
        &self,
        now_ms: i64,
        member: &str,
        ranges: &[Acknowledged],
        settings: &Settings,
    ) -> (AckResult, Option<Request>) {
        let (to, mut receiver) = oneshot::channel();
        let ((), store) = self.act(|led| led.acknowledge(now_ms, member, ranges, to, settings));
        match receiver.try_recv() {
            Ok(outcome) => (AckResult::Now(outcome), store),
            Err(_) => (AckResult::Later(receiver), store),
        }
    }

    /// Releases the records acquired by a member that has left.
    pub(super) fn release(&self, member: &str, settings: &Settings) -> Option<Request> {
        self.act(|led| led.release(member, settings)).1
    }

    /// Reports the result of a state write. Returns the next write, if any.
    pub(super) fn stored(
        &self,
        now_ms: i64,
        outcome: Result<(), ErrorCode>,
        settings: &Settings,
    ) -> Option<Request> {
        self.act(|led| led.stored(now_ms, outcome, settings)).1
    }

    /// Reports that the dead-letter queue write for these records has succeeded or failed permanently.
    pub(super) fn dead_lettered(&self, letters: &[DeadLetters]) -> Option<Request> {
        self.act(|led| led.dead_lettered(letters)).1
    }

    /// Releases the records whose acquisition locks have expired.
    pub(super) fn tick(&self, now_ms: i64, settings: &Settings) -> Option<Request> {
        self.act(|led| led.tick(now_ms, settings)).1
    }

    pub(super) fn next_deadline(&self) -> Option<i64> {
        self.led.lock().next_deadline()
    }
}
