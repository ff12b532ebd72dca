//! The checks and the repair steps of a partition, which run in its directory's queue. [`crate::repair`] schedules them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use ottla_controller::LocalBroker;
use ottla_log::{CheckedSegment, Error, Log, SegmentCheck};
use ottla_metadata::image;
use ottla_metrics::Count;
use ottla_protocol::ErrorCode;
use ottla_replica::{FetchRead, RepairStep, Repairing, Replica};
use ottla_replication::follower::Fetch;
use ottla_status::report::{EndedRepair, ReplicaCheck, ReplicaHole};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tracing::warn;
use uuid::Uuid;

use super::Partition;

/// The damage of a replica, as the controller needs to know it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Damage {
    #[default]
    None,
    Repairing,
    /// See [`Replica::must_resign`].
    MustResign,
}

impl Damage {
    pub(super) fn of(replica: &Replica) -> Damage {
        match replica.is_damaged() {
            false => Damage::None,
            true if replica.must_resign() => Damage::MustResign,
            true => Damage::Repairing,
        }
    }
}

/// A repair that no replica can help with at the moment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Stuck {
    /// The first offset that it needs.
    pub(crate) offset: i64,
    /// The replicas that may have it.
    pub(crate) unavailable: Vec<i32>,
}

/// What is known about a repair without the partition's lock.
#[derive(Debug, Default)]
pub(crate) struct RepairProgress {
    pub(crate) stuck: Option<Stuck>,
    /// The offsets that an operator has given up, until the next step.
    pub(crate) accepted: Option<Vec<Range<i64>>>,
}

/// The damaged replicas of a broker. Each has one entry in a collection at most.
#[derive(Debug, Default)]
pub(crate) struct Repairs {
    new: Mutex<VecDeque<Arc<Partition>>>,
    has_new: Notify,
    pub(crate) running: Mutex<BTreeMap<(Uuid, i32), RepairProgress>>,
    /// The last repairs that have ended.
    pub(crate) history: Mutex<BTreeSet<EndedRepair>>,
    /// The segments and logs in which damage was found.
    pub(crate) found: Count,
    pub(crate) repaired: Count,
    pub(crate) fetched_bytes: Count,
    pub(crate) checked_bytes: Count,
}

impl Repairs {
    pub(super) fn push(&self, partition: Arc<Partition>) {
        self.new.lock().push_back(partition);
        self.has_new.notify_one();
    }

    /// Waits for a replica whose repair has not begun.
    pub(crate) async fn next(&self) -> Arc<Partition> {
        loop {
            if let Some(partition) = self.new.lock().pop_front() {
                return partition;
            }
            self.has_new.notified().await;
        }
    }

    /// Forgets the waiting replicas, which refer to this struct.
    pub(crate) fn clear(&self) {
        self.new.lock().clear();
    }
}

const STOPPING: &str = "the broker is stopping";

impl Partition {
    pub(crate) fn is_damaged(&self) -> bool {
        self.summary.lock().damage != Damage::None
    }

    /// Returns whether the replica's directory is reported as lost, so that it is neither in the ISR nor elected.
    pub(crate) fn is_withdrawn(&self, registered: &image::Partition) -> bool {
        match self.summary.lock().damage {
            Damage::None => false,
            Damage::Repairing => LocalBroker::withdraws_damaged_replica(self.brokers.node_id(), registered),
            Damage::MustResign => true,
        }
    }

    /// Runs `job` in the directory's queue for checks and repairs.
    pub(crate) async fn in_repair_queue<R: Send + 'static>(
        self: &Arc<Self>,
        job: impl FnOnce(&Arc<Partition>) -> R + Send + 'static,
    ) -> Result<R, String> {
        let partition = self.clone();
        self.io().repairs.call(move || job(&partition)).await.map_err(|_| STOPPING.to_owned())
    }

    /// Calls `look` with the log, unless the partition is closed. Blocks on its lock.
    pub(crate) fn with_log<R>(&self, look: impl FnOnce(&Log) -> R) -> Option<R> {
        self.state.lock().replica.log().map(look)
    }

    /// Runs a check to its end, and starts a repair if it finds a problem. `pause` gets the bytes of each step.
    ///
    /// The result has no problem if the segment was deleted or truncated meanwhile. A check with pauses then ends early.
    pub(crate) async fn run_check(
        self: &Arc<Self>,
        mut check: SegmentCheck,
        pause: impl Fn(u64) -> Duration,
    ) -> Result<CheckedSegment, String> {
        loop {
            let before = check.result().bytes;
            let stepped;
            (stepped, check) = self.in_repair_queue(move |_| (check.step(), check)).await?;
            let bytes = check.result().bytes - before;
            self.brokers.repairs.checked_bytes.add(bytes);
            if !stepped.map_err(|error| error.to_string())? {
                break;
            }
            if let Some(pause) = Some(pause(bytes)).filter(|pause| !pause.is_zero()) {
                tokio::time::sleep(pause).await;
                // The check has the file open, so a deletion would free no disk space until its end.
                let so_far = check.result().clone();
                let is_current = move |it: &Arc<Partition>| it.with_log(|log| log.is_still_checked(&so_far));
                if self.in_repair_queue(is_current).await? != Some(true) {
                    break;
                }
            }
        }
        let checked = check.result().clone();
        if checked.problem.is_none() {
            return Ok(checked);
        }
        self.in_repair_queue(move |partition| partition.take_problem(checked)).await
    }

    /// Takes the result of a check that has found a problem. Blocks on the partition's lock.
    pub(crate) fn take_problem(self: &Arc<Self>, mut checked: CheckedSegment) -> CheckedSegment {
        let (is_repairing, is_new) =
            self.with_replica(|replica, _| (replica.needs_repair(), replica.segment_checked(&checked)));
        checked.problem = checked.problem.filter(|_| is_new || checked.was_damaged);
        if let Some(problem) = checked.problem.as_ref().filter(|_| is_new) {
            warn!("[UnifiedLog partition={self:?}] found damage: {problem}");
            // A new repair counts for itself.
            self.brokers.repairs.found.add(u64::from(is_repairing));
        }
        checked
    }

    /// Checks at full speed what a reader of a segment gets. Fails if it has a problem, or is no longer the one of `earlier`.
    #[cfg(feature = "tiered-storage")]
    pub(crate) async fn verify_segment(self: &Arc<Self>, earlier: &CheckedSegment) -> Result<(), String> {
        const CHANGED: &str = "the segment was repaired or deleted meanwhile";
        let (base, earlier) = (earlier.base, earlier.clone());
        let check = self.in_repair_queue(move |it| it.with_log(|log| log.begin_check(base))).await?;
        let checked = self.run_check(check.ok_or(STOPPING)?.through_cache(), |_| Duration::ZERO).await?;
        checked.problem.map_or(Ok(()), Err)?;
        let is_same =
            self.in_repair_queue(move |it| it.with_log(|log| log.is_still_checked(&earlier))).await?;
        if is_same == Some(true) { Ok(()) } else { Err(CHANGED.to_owned()) }
    }

    /// Returns whether a repair has work left, even one that does not affect the replica's role. Blocks on its lock.
    pub(crate) fn needs_repair(&self) -> bool {
        self.state.lock().replica.needs_repair()
    }

    /// Returns the next step of the repair. Blocks on disk I/O.
    pub(crate) fn next_repair_step(
        self: &Arc<Self>,
        repair: &mut Repairing,
        replicas: &[i32],
        accepted: Option<Vec<Range<i64>>>,
        wall_ms: i64,
    ) -> Result<RepairStep, Error> {
        let mut state = self.state.lock();
        let remote = self.known_remote_log(&state);
        accepted.into_iter().for_each(|offsets| state.replica.accept_loss(offsets));
        let step = self.call(&mut state, |replica, host| {
            let step = replica.next_repair_step(repair, replicas, host)?;
            match (&step, remote) {
                (RepairStep::Wait { .. }, Some(remote))
                    if replica.drop_uploaded_damage(&remote, wall_ms)? > 0 =>
                {
                    replica.next_repair_step(repair, replicas, host)
                }
                _ => Ok(step),
            }
        });
        state.is_repair_queued = !matches!(step, Ok(RepairStep::Done));
        self.update_summary(&state);
        self.dispatch_effects(state);
        step
    }

    /// Serves the repair of another replica. Blocks on disk I/O.
    pub(crate) fn read_for_repair(
        &self,
        fetch: &Fetch,
        max_bytes: usize,
    ) -> Result<(FetchRead, Vec<u8>), ErrorCode> {
        let read = self.state.lock().replica.read_for_repair(fetch, max_bytes)?;
        let bytes = read.slice.as_ref().map_or(Ok(Vec::new()), |slice| slice.to_vec());
        Ok((read, bytes.map_err(|_| ErrorCode::KafkaStorageError)?))
    }

    /// Returns the replica's offsets and holes. Blocks on its lock.
    pub(crate) fn describe_damage(&self) -> Option<ReplicaCheck> {
        const MAX_HOLES: usize = 1_000;
        let stuck = self
            .brokers
            .repairs
            .running
            .lock()
            .get(&(self.topic_id, self.index))
            .and_then(|it| it.stuck.clone());
        let needed = stuck.as_ref().map_or(0, |stuck| stuck.offset);
        let mut report = self.with_log(|log| {
            let holes = log.holes().filter_map(|(file, hole)| {
                let mut described = ReplicaHole::default();
                described.first_offset = hole.offsets.start.max(log.log_start()).max(needed);
                described.last_offset = hole.offsets.end - 1;
                described.cause =
                    format!("{}, position {}: {}", file.display(), hole.bytes.start, hole.reason);
                (described.first_offset <= described.last_offset).then_some(described)
            });
            let is_compacted = log.config().compact || log.first_dirty() > log.local_log_start();
            let mut report = ReplicaCheck::default();
            report.comparable_start =
                log.local_log_start().max(if is_compacted { log.active_base() } else { 0 });
            report.high_watermark = log.high_watermark();
            report.size_bytes = log.size();
            report.is_damaged = log.needs_repair();
            report.holes = holes.take(MAX_HOLES).collect();
            report
        })?;
        report.awaited_brokers = stuck.map(|stuck| stuck.unavailable);
        Some(report)
    }
}
