//! One partition on a node: the production `Replica`, and the requests that wait on it.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use ottla_config::TopicConfig;
use ottla_config::topic::Cleanup;
use ottla_log::{CheckpointEntry, CheckpointKind, Error, FlushWork, Log, Slice, VerificationGuard};
use ottla_metadata::image::Partition as Registered;
use ottla_protocol::ErrorCode;
use ottla_replica::{
    AppendRejection, Change, CheckpointFiles, CompressionBuffers, Effects, Host, OffsetSpec, ProducerBatch,
    Reader, RecordedDeletion, Replica, Requester, TopicKey,
};
use ottla_replication::follower::{Failure, Fetch, LeaderOffset, OffsetQuery, State};
use ottla_replication::{Broker, BrokerId, Brokers};

use super::heartbeats::Shared;
use super::plan::Plan;
use super::repair::Repair;
use super::rpc::{Fetched, Key, Read, Route};
use super::rules::hold;
use super::segment_damage::Original;

/// `replica.fetch.backoff.ms`
pub const BACKOFF_MS: i64 = 200;

/// A partition's view of its node.
pub struct ReplicaHost<'a> {
    pub own: BrokerId,
    pub brokers: &'a BTreeMap<BrokerId, Broker>,
    pub checkpoints: &'a RefCell<CheckpointFiles>,
    pub topic: Arc<str>,
    pub key: Key,
    pub index: i32,
    pub shared: Rc<Shared>,
    pub now_ms: i64,
    pub wall_ms: i64,
    pub lag_ms: i64,
    pub has_current_metadata: bool,
    pub electable_in: Option<(i32, bool)>,
    pub is_being_added: bool,
}

impl Brokers for ReplicaHost<'_> {
    fn broker(&self, id: BrokerId) -> Option<Broker> {
        self.brokers.get(&id).copied()
    }
}

impl Host for ReplicaHost<'_> {
    fn id(&self) -> BrokerId {
        self.own
    }

    fn now_ms(&self) -> i64 {
        self.now_ms
    }

    fn wall_ms(&self) -> i64 {
        self.wall_ms
    }

    fn replica_lag_time_max_ms(&self) -> i64 {
        self.lag_ms
    }

    fn fetch_backoff_ms(&self) -> i64 {
        BACKOFF_MS
    }

    fn has_current_metadata(&self) -> bool {
        self.has_current_metadata
    }

    fn has_lease(&self) -> bool {
        self.now_ms < self.shared.lease_until_ms.get() || self.shared.is_lease_waived.get()
    }

    fn is_being_added(&self) -> bool {
        self.is_being_added
    }

    fn recorded_deletion(&self) -> Option<RecordedDeletion> {
        RecordedDeletion::latest(&self.shared.settings.borrow(), self.key.0, self.key.1)
    }

    fn admits_first_batch(&self, batch: ProducerBatch) -> bool {
        let topic = [TopicKey::of_id(self.key.0), TopicKey::of_name(&self.topic)];
        self.shared.producer_order.borrow_mut().admits(self.now_ms, (topic, self.key.1), batch)
    }

    fn lower_checkpoints(&self, recovery_point: i64, first_dirty: i64) -> Result<(), Error> {
        self.checkpoints.borrow_mut().lower(&self.topic, self.index, recovery_point, first_dirty)
    }

    fn prepare_truncation(&self, offset: i64) -> Result<(), Error> {
        self.checkpoints.borrow_mut().prepare_truncation(&self.topic, self.index, offset)
    }

    fn is_electable(&self, leader_epoch: i32) -> Option<bool> {
        self.electable_in.filter(|(epoch, _)| *epoch == leader_epoch).map(|(_, is_electable)| is_electable)
    }
}

/// A produce that waits for the in-sync replicas.
pub struct Waiting {
    pub route: Route,
    pub leader_epoch: i32,
    pub base: i64,
    pub required: i64,
    pub number: u64,
    pub acks_all: bool,
    pub until_ms: i64,
    /// Whether it has been checked once and now depends on a wake-up.
    pub sleeps: bool,
}

/// A fetch that waits for new data.
pub struct Parked {
    pub route: Route,
    pub replica: i32,
    pub fetch: Fetch,
    pub until_ms: i64,
}

/// The outcome of an append.
pub enum Written {
    /// It is committed.
    Now { base: i64 },
    /// It waits for the high watermark or, with `acks=1`, the lease.
    Waits { base: i64, required: i64 },
}

/// A partition event for the invariant checker.
pub enum PartitionEvent {
    /// The replica became leader of an epoch.
    Leads { epoch: i32, fresh: bool },
    /// A leader whose log started at `start` has restarted it after remote segments.
    Adopted { epoch: i32, start: i64 },
    /// A leader's high watermark changed.
    Committed { epoch: i32, high_watermark: i64 },
    /// A leader acknowledged DeleteRecords.
    Deleted { epoch: i32, offset: i64 },
}

/// A partition.
pub struct Partition {
    pub topic: Arc<str>,
    pub key: Key,
    pub replica: Replica,
    pub shared: Rc<Shared>,
    /// The id and send time of the request in flight to the leader.
    pub in_flight: Option<(u64, i64)>,
    /// The end of the backoff after the leader was unreachable.
    pub rests_until: i64,
    pub next_poll: i64,
    /// The offset after the last record that this leader acknowledged under its lease.
    pub acknowledged_end: i64,
    pub waiting: Vec<Waiting>,
    pub parked: Vec<Parked>,
    pub news: Vec<PartitionEvent>,
    /// The flush of rolled segments that waits for the node's flusher.
    pub flush: Option<FlushWork>,
    /// The offset of the DeleteRecords request that waits.
    deleting: Option<i64>,
    /// Where the log ended when it was opened.
    pub opened_end: i64,
    /// The last leader epoch in which this process led, or had a fetch accepted. Until then the log may diverge below its
    /// high watermark, because a power loss can undo a truncation.
    pub compared_in: Option<i32>,
    /// The leader epoch in current metadata, and whether the replica is in its ISR or ELR.
    pub electable_in: Option<(i32, bool)>,
    /// Whether a reassignment is adding it.
    pub is_being_added: bool,
    /// Whether its configuration is from metadata that has reached the process's registration.
    pub has_current_metadata: bool,
    pub repair: Repair,
    /// The former content of a segment that a fault has damaged, until the replica is whole again. Only the checker uses it.
    pub original: Option<Rc<Original>>,
}

/// Returns the config of compacted or of other topics.
pub fn topic_config(plan: &Plan, compact: bool) -> Arc<TopicConfig> {
    Arc::new(TopicConfig {
        segment_bytes: plan.segment_bytes as i32,
        index_interval_bytes: 500,
        retention_ms: plan.retention_ms,
        retention_bytes: plan.retention_bytes,
        cleanup: Cleanup { compact, delete: !compact },
        delete_retention_ms: plan.tombstone_ms,
        min_cleanable_dirty_ratio: plan.dirty_ratio,
        max_compaction_lag_ms: if compact { plan.most_lag_ms } else { i64::MAX },
        min_insync_replicas: plan.min_isr as i32,
        ..TopicConfig::default()
    })
}

impl Partition {
    pub fn new(topic: Arc<str>, key: Key, log: Log, config: Arc<TopicConfig>) -> Partition {
        let opened_end = log.log_end();
        Partition {
            topic,
            key,
            replica: Replica::new(log, config),
            shared: Rc::default(),
            in_flight: None,
            rests_until: 0,
            next_poll: 0,
            acknowledged_end: 0,
            waiting: Vec::new(),
            parked: Vec::new(),
            news: Vec::new(),
            flush: None,
            deleting: None,
            opened_end,
            compared_in: None,
            electable_in: None,
            is_being_added: false,
            has_current_metadata: false,
            repair: Repair::default(),
            original: None,
        }
    }

    /// Takes the partition's registration in the metadata of broker `id`.
    pub fn note_registration(&mut self, id: BrokerId, known: Option<&Registered>, is_current: bool) {
        let is_electable = |it: &Registered| it.isr.contains(&id) || it.elr().contains(&id);
        self.electable_in = known.filter(|_| is_current).map(|it| (it.leader_epoch, is_electable(it)));
        self.is_being_added = known.is_some_and(|it| it.adding().contains(&id));
    }

    /// Returns whether the log has no damage, found or not.
    pub fn is_sound(&self) -> bool {
        self.original.is_none() && !self.replica.needs_repair()
    }

    pub fn log(&self) -> &Log {
        self.replica.log().expect("SIM: it is open")
    }

    /// Takes the replica's effects, and queues events for the checker in [`Partition::news`].
    pub fn take_effects(&mut self, checkpoints: &CheckpointFiles) -> (Effects, Option<Change>) {
        let (effects, change) = self.replica.take_effects();
        let checkpoint = |kind| checkpoints.offset(kind, &self.topic, self.key.1).unwrap_or(0);
        let (recovery_point, durable) =
            (checkpoint(CheckpointKind::RecoveryPoint), self.log().recovery_point());
        assert!(
            recovery_point <= durable,
            "invariant 38 broken: the checkpointed recovery point is {recovery_point} for {:?}, but only {durable} is durable",
            self.key
        );
        let (checkpointed, compacted) = (checkpoint(CheckpointKind::Cleaner), self.log().first_dirty());
        assert!(
            checkpointed <= compacted,
            "invariant 40 broken: the cleaner checkpoint of {:?} is {checkpointed}, but it is compacted only up to {compacted}",
            self.key
        );
        let log = self.log();
        for (kind, offset) in [
            (CheckpointKind::LogStart, log.log_start()),
            (CheckpointKind::HighWatermark, log.high_watermark()),
        ] {
            let (checkpointed, key) = (checkpoint(kind), self.key);
            hold!(
                38,
                checkpointed <= offset,
                "the {kind:?} checkpoint of {key:?} is {checkpointed}, above {offset}"
            );
        }
        let (epoch, is_leader) = (self.replica.leader_epoch(), self.replica.leader().is_some());
        if let Some(high_watermark) = effects.high_watermark.filter(|_| is_leader) {
            self.news.push(PartitionEvent::Committed { epoch, high_watermark });
        }
        if is_leader || self.replica.follower().is_some_and(|it| it.lag().is_some()) {
            self.compared_in = Some(epoch);
        }
        // A deletion below the minimum ISR polls.
        let is_polled = self.replica.leader().is_some_and(|it| it.is_under_min_isr());
        if !is_polled && self.complete_deletion(|replica, offset| replica.deletion_progress(offset)) {
            hold!(
                45,
                change.is_some_and(|it| it != Change::LogEnd),
                "a DeleteRecords request of {:?} was not woken",
                self.key
            );
        }
        if self.replica.leader().is_none() {
            self.acknowledged_end = 0;
        }
        if effects.asks_anew {
            (self.in_flight, self.rests_until) = (None, 0);
        }
        if let Some(follower) = self.replica.follower() {
            let fits = follower.state() != State::Failed(Failure::Unexpected);
            assert!(fits, "invariant 12 broken: {:?} failed to append its leader's records", self.key);
        }
        (effects, change)
    }

    /// Handles DeleteRecords, and returns the log start offset. The request waits without a timeout.
    pub fn delete_records(&mut self, offset: i64, around: &ReplicaHost<'_>) -> Result<i64, ErrorCode> {
        let start = self.replica.delete_records(offset, around)?;
        self.deleting = Some(start);
        self.poll_deletion(around);
        Ok(start)
    }

    /// Completes the waiting DeleteRecords request if that is due. Returns the record that it still needs.
    pub fn poll_deletion(&mut self, around: &ReplicaHost<'_>) -> Option<RecordedDeletion> {
        let progress = self.replica.recorded_deletion_progress(self.deleting?, around);
        if progress == Err(ErrorCode::NotEnoughReplicasAfterAppend) {
            return self.replica.deletion_to_record(self.key.0, self.key.1);
        }
        self.complete_deletion(|_, _| progress);
        None
    }

    /// Returns whether a DeleteRecords request waits.
    pub fn is_deleting(&self) -> bool {
        self.deleting.is_some()
    }

    /// Responds to the waiting DeleteRecords request if that is due, and returns whether it was.
    fn complete_deletion(&mut self, progress: impl Fn(&Replica, i64) -> Result<i64, ErrorCode>) -> bool {
        let Some(offset) = self.deleting else { return false };
        match (progress(&self.replica, offset), self.replica.leader()) {
            (Ok(low_watermark), Some(leader)) if low_watermark < offset => {
                let is_behind =
                    |id: &BrokerId| leader.remote(*id).is_some_and(|it| it.log_start() < Some(offset));
                let has_reason = leader.electable_log_start() >= offset
                    || leader.is_under_min_isr()
                    || leader.in_flight().is_some()
                    || leader.isr().iter().any(is_behind);
                hold!(45, has_reason, "DeleteRecords waits for a replica of {:?} outside the ISR", self.key);
                return false;
            }
            (Ok(_), _) => {
                self.news.push(PartitionEvent::Deleted { epoch: self.replica.leader_epoch(), offset })
            }
            (Err(_), _) => {}
        }
        self.deleting = None;
        true
    }

    /// Queues the flush that the replica asks for, and checks that no rolled segment is left without one.
    pub fn schedule_flush(&mut self, around: &ReplicaHost<'_>) {
        if let Some(work) = self.replica.take_segment_flush(around) {
            assert!(self.flush.replace(work).is_none(), "invariant 50 broken: two flushes of {:?}", self.key);
        }
        let log = self.log();
        let last = log.segments().last().filter(|_| log.segments().len() > 1);
        let is_durable = last.is_none_or(|(base, _)| base <= log.recovery_point());
        assert!(
            is_durable || self.flush.is_some() || log.dir().offline().is_some(),
            "invariant 50 broken: {:?} has rolled segments above its recovery point {}, and no flush is scheduled",
            self.key,
            log.recovery_point()
        );
    }

    /// Appends what a producer sent.
    pub fn produce(
        &mut self,
        records: &[u8],
        all: bool,
        guard: Option<u64>,
        around: &ReplicaHost<'_>,
    ) -> Result<Written, ErrorCode> {
        let (wall_ms, guard) = (around.wall_ms, guard.map(VerificationGuard::from_number));
        let rules = self.replica.admit(all)?;
        let appended = rules.accept(records, wall_ms, &mut CompressionBuffers::default(), |accepted| {
            self.replica.append(accepted, wall_ms, guard, around)
        });
        let appended = appended.map_err(|refusal| match refusal {
            AppendRejection::Code(code) | AppendRejection::Sequence(code, _) => code,
            AppendRejection::Rejected(why) => {
                panic!("SIM: a simulated producer's batch was rejected: {why:?}")
            }
            AppendRejection::Storage(_) | AppendRejection::Full(_) => ErrorCode::KafkaStorageError,
        })?;
        let (base, required) = (appended.base_offset, appended.next_offset);
        Ok(if appended.committed { Written::Now { base } } else { Written::Waits { base, required } })
    }

    /// Serves a follower's fetch, and returns whether it should wait for more data. `counts` is true only for
    /// the first attempt, which updates the follower's position.
    pub fn serve(
        &mut self,
        (id, broker_epoch): (BrokerId, i64),
        fetch: &Fetch,
        counts: bool,
        max_bytes: usize,
        around: &ReplicaHost<'_>,
    ) -> Result<(Fetched, bool), ErrorCode> {
        let reader = Reader::Replica { id, broker_epoch, counts };
        let read = self.replica.fetch(fetch, max_bytes, true, reader, around)?;
        let (records, has_gaps) = self.send(read.slice, fetch.offset)?;
        let (high_watermark, log_start) = (read.high_watermark, read.log_start_offset);
        let waits = read.diverging.is_none() && records.is_empty() && !read.owes_watermark;
        if !waits {
            self.replica.watermark_sent(id, high_watermark);
        }
        Ok((Fetched { diverging: read.diverging, records, high_watermark, log_start, has_gaps }, waits))
    }

    /// Verifies the batches of a read from `offset`, and then takes them from their file as `sendfile` does. Also returns whether
    /// they have gaps.
    fn send(&self, slice: Option<Slice>, offset: i64) -> Result<(Vec<u8>, bool), ErrorCode> {
        let mut slice = slice.unwrap_or_else(Slice::empty);
        slice.verify().map_err(|_| ErrorCode::KafkaStorageError)?;
        let mut bytes = vec![0; slice.len()];
        slice.read_at(0, &mut bytes).map_err(|_| ErrorCode::KafkaStorageError)?;
        let damaged = self.original.as_ref().and_then(|original| original.first_damaged(&bytes));
        hold!(
            82,
            damaged.is_none(),
            "{:?} sends a damaged batch at byte {damaged:?} of a read from {offset}",
            self.key
        );
        Ok((bytes, slice.has_gaps(offset)))
    }

    /// Serves the repair of another replica.
    pub fn serve_repair(&self, fetch: &Fetch, max_bytes: usize) -> Result<Fetched, ErrorCode> {
        let read = self.replica.read_for_repair(fetch, max_bytes)?;
        let (records, has_gaps) = self.send(read.slice, fetch.offset)?;
        Ok(Fetched {
            diverging: read.diverging,
            records,
            has_gaps,
            high_watermark: read.high_watermark,
            log_start: read.log_start_offset,
        })
    }

    /// Serves a `read_committed` fetch.
    pub fn read_committed(
        &mut self,
        offset: i64,
        leader_epoch: i32,
        max_bytes: usize,
        around: &ReplicaHost<'_>,
    ) -> Result<Read, ErrorCode> {
        let fetch = Fetch { leader_epoch, offset, last_epoch: None, log_start: -1, high_watermark: -1 };
        let reader = Reader::Client { committed: true, from_followers: false };
        let read = self.replica.fetch(&fetch, max_bytes, true, reader, around)?;
        Ok(Read {
            bytes: self.send(read.slice, offset)?.0,
            aborted: read.aborted,
            epoch: self.replica.leader_epoch(),
            knows_replicated_ends: read.high_watermark >= self.opened_end,
        })
    }

    /// Returns the log's start or end offset.
    pub fn end_of(&mut self, query: &OffsetQuery) -> Result<i64, ErrorCode> {
        let moment = match query.which {
            LeaderOffset::Latest => OffsetSpec::Latest,
            LeaderOffset::Earliest => OffsetSpec::Earliest,
        };
        let found = self.replica.offset_of(moment, Requester::Broker, query.leader_epoch)?;
        Ok(found.map_or(-1, |found| found.offset))
    }

    /// This partition's line of a checkpoint file.
    pub fn entry(&self, offset: i64) -> CheckpointEntry {
        CheckpointEntry { topic: self.topic.clone(), partition: self.key.1, offset }
    }
}
