//! One partition as one group reads it, on the node that leads it: what `ottla-share` makes of it behind a lock, and who is woken
//! when there is something to hand out.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_client::in_flight::Records;
use ottla_log::Slice;
use ottla_protocol::ErrorCode;
use ottla_records::{BatchHeader, HEADER_SIZE};
use ottla_replication::follower::Fetch;
use ottla_share::{
    Acknowledged, Acquired, DeadLetters, InFlight, LedEffect, LedPartition, LogBatches, LogRead, Request,
    Settings, SharePartitionKey, Stored, Wanted,
};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tracing::error;

use super::group_config::ShareGroupConfig;
use crate::partition::wait::Waiters;
use crate::partition::{Partition, Reader};

/// What a member is given of one partition.
#[derive(Debug)]
pub(super) struct Taken {
    pub(super) slice: Slice,
    pub(super) acquired: Vec<Acquired>,
}

/// How a group stands in a partition.
#[derive(Debug, Clone, Default)]
pub(crate) struct ShareFigures {
    /// The first record that the group is not done with.
    pub(crate) start_offset: i64,
    /// What each member has, and without a name what waits to be handed out again.
    pub(crate) held: BTreeMap<Option<Arc<str>>, Records>,
}

/// The answer to an acknowledgement.
pub(super) enum Told {
    Now(Result<(), ErrorCode>),
    Later(oneshot::Receiver<Result<(), ErrorCode>>),
}

impl Told {
    pub(super) async fn wait(self) -> Result<(), ErrorCode> {
        match self {
            Told::Now(outcome) => outcome,
            // It went away, and with it who leads the partition.
            Told::Later(answer) => answer.await.unwrap_or(Err(ErrorCode::NotLeaderOrFollower)),
        }
    }
}

/// Records that are given up, and whose.
pub(super) type GivenUp = (SharePartitionKey, DeadLetters);

type Led = LedPartition<oneshot::Sender<Result<(), ErrorCode>>>;

/// A partition as a group reads it.
pub(crate) struct LedSharePartition {
    pub(super) key: SharePartitionKey,
    pub(super) partition: Arc<Partition>,
    pub(super) waiters: Waiters,
    given_up: mpsc::UnboundedSender<GivenUp>,
    led: Mutex<Led>,
}

impl LedSharePartition {
    pub(super) fn new(
        key: SharePartitionKey,
        partition: Arc<Partition>,
        leader_epoch: i32,
        given_up: mpsc::UnboundedSender<GivenUp>,
    ) -> LedSharePartition {
        let led = Mutex::new(LedPartition::new(leader_epoch));
        LedSharePartition { key, partition, waiters: Waiters::default(), given_up, led }
    }

    /// What the share coordinator is asked first.
    pub(super) fn question(&self) -> Request {
        self.led.lock().question()
    }

    /// Its state is known: it is served from `start` on.
    pub(super) fn begin(&self, start: i64, stored: &Stored) {
        self.act(|led| led.begin(start, stored));
        self.waiters.wake_all();
    }

    /// It is served no more; everybody who waits is told why.
    pub(super) fn end(&self, why: ErrorCode) {
        self.act(|led| led.end(why));
        self.waiters.wake_all();
    }

    /// How the group stands here; nothing while that is not known. Members have records for `lock_ms`.
    pub(super) fn figures(&self, now_ms: i64, lock_ms: i64) -> Option<ShareFigures> {
        let led = self.led.lock();
        let machine = led.machine()?;
        let mut figures = ShareFigures { start_offset: machine.start_offset(), ..ShareFigures::default() };
        for InFlight { first, last, delivery_count, holder } in machine.in_flight() {
            let (member, until_ms) = holder.unzip();
            let records = Records {
                count: last - first + 1,
                oldest_ms: until_ms.map_or(0, |until_ms| (now_ms - (until_ms - lock_ms)).max(0)),
                most_deliveries: delivery_count,
            };
            let held = figures.held.entry(member).or_default();
            *held = [*held, records].into_iter().sum();
        }
        Some(figures)
    }

    /// Why it is served no more.
    pub(crate) fn ended(&self) -> Option<ErrorCode> {
        self.led.lock().ended()
    }

    /// No member of the group reads here any more. Whether it can go at once.
    pub(super) fn retire(&self) -> bool {
        let mut led = self.led.lock();
        led.retire();
        led.may_go()
    }

    /// Whether it goes now that everything is stored.
    pub(super) fn may_go(&self) -> bool {
        self.led.lock().may_go()
    }

    /// Does something, and brings what follows to whom it concerns. Gives what is to be stored.
    fn act<R>(&self, act: impl FnOnce(&mut Led) -> R) -> (R, Option<Request>) {
        let mut led = self.led.lock();
        let done = act(&mut led);
        let mut store = None;
        while let Some(effect) = led.next_effect() {
            match effect {
                LedEffect::Store(request) => store = Some(request),
                // The member may have left: then nobody needs the answer.
                LedEffect::Reply { to, outcome } => {
                    let _ = to.send(outcome);
                }
                LedEffect::Available => self.waiters.wake_all(),
                LedEffect::DeadLetter(letters) => {
                    // Nobody takes them when the node stops: the next leader does.
                    let _ = self.given_up.send((self.key.clone(), letters));
                }
            }
        }
        (done, store)
    }

    /// Gives `member` records that are there, at most `max_bytes` of them but for the first batch; nothing while there are none.
    ///
    /// # Errors
    /// The partition is not served here (any more), or its log cannot be read.
    pub(super) fn take(
        &self,
        now_ms: i64,
        member: &str,
        max_bytes: usize,
        wanted: Wanted,
        config: &ShareGroupConfig,
    ) -> Result<Option<Taken>, ErrorCode> {
        let look = |offset| self.look(offset, max_bytes, wanted.max_records, config);
        // What members get is stored with what they say of it.
        let (taken, _) = self.act(|led| led.take(now_ms, member, wanted, &config.settings, look));
        Ok(taken?.map(|taken| Taken { slice: taken.records.truncated(taken.size), acquired: taken.acquired }))
    }

    /// What the log has from an offset on.
    fn look(
        &self,
        offset: i64,
        max_bytes: usize,
        max_records: i64,
        config: &ShareGroupConfig,
    ) -> Result<LogRead<Slice>, ErrorCode> {
        let read = match self.read(offset, max_bytes, config) {
            Err(ErrorCode::OffsetOutOfRange) => {
                let log_start = self.partition.load_range().map_or(-1, |(start, _)| start);
                return Ok(LogRead::OutOfRange { log_start });
            }
            read => read?,
        };
        let records = read.slice.unwrap_or_else(Slice::empty);
        let mut head = [0; HEADER_SIZE];
        let head = |at| {
            let parsed = records.read_at(at, &mut head).map_err(|error| error.to_string());
            let parsed = parsed.and_then(|()| BatchHeader::parse(&head).map_err(|error| error.to_string()));
            parsed.map_err(|why| {
                let key = &self.key;
                error!(
                    "{key}: a batch at {at} of what was read from offset {offset} on cannot be handed out: {why}"
                );
                ErrorCode::UnknownServerError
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
    ) -> Result<ottla_replica::FetchRead, ErrorCode> {
        let fetch = Fetch { leader_epoch: -1, offset, last_epoch: None, log_start: -1, high_watermark: -1 };
        let reader = Reader::Client { committed: config.reads_committed, from_followers: false };
        self.partition.fetch(&fetch, max_bytes, true, reader)
    }

    /// How many bytes a member would be given now.
    pub(super) fn waiting_bytes(&self, max_bytes: usize, config: &ShareGroupConfig) -> usize {
        let led = self.led.lock();
        let offset = led.machine().and_then(|machine| machine.next_fetch_offset(&config.settings));
        let read = offset.and_then(|offset| self.read(offset, max_bytes, config).ok());
        read.and_then(|read| read.slice).map_or(0, |slice| slice.len())
    }

    /// What `member` says of its records.
    pub(super) fn acknowledge(
        &self,
        now_ms: i64,
        member: &str,
        ranges: &[Acknowledged],
        settings: &Settings,
    ) -> (Told, Option<Request>) {
        let (to, mut answer) = oneshot::channel();
        let ((), store) = self.act(|led| led.acknowledge(now_ms, member, ranges, to, settings));
        match answer.try_recv() {
            Ok(outcome) => (Told::Now(outcome), store),
            Err(_) => (Told::Later(answer), store),
        }
    }

    /// `member` is gone.
    pub(super) fn release(&self, member: &str, settings: &Settings) -> Option<Request> {
        self.act(|led| led.release(member, settings)).1
    }

    /// What became of what was to be stored. There may be more by now.
    pub(super) fn stored(
        &self,
        now_ms: i64,
        outcome: Result<(), ErrorCode>,
        settings: &Settings,
    ) -> Option<Request> {
        self.act(|led| led.stored(now_ms, outcome, settings)).1
    }

    /// The group's dead-letter queue has these, or cannot have them.
    pub(super) fn dead_lettered(&self, letters: &[DeadLetters]) -> Option<Request> {
        self.act(|led| led.dead_lettered(letters)).1
    }

    /// Takes back what members have had for too long.
    pub(super) fn tick(&self, now_ms: i64, settings: &Settings) -> Option<Request> {
        self.act(|led| led.tick(now_ms, settings)).1
    }

    pub(super) fn next_deadline(&self) -> Option<i64> {
        self.led.lock().next_deadline()
    }
}
