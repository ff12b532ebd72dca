//! A local partition (Kafka's `Partition`): a replica behind a lock, and the requests that wait on it.
//!
//! The replication logic is in `ottla-replica`, which the simulator also runs. This module takes the lock for each call
//! ([`Partition::with_replica`]) and dispatches the effects to delayed requests, the replica fetcher and the controller.
//!
//! The lock is held across disk I/O. Requests therefore take it in a [nonblocking attempt](crate::storage::nonblocking),
//! and metrics and timers skip it or read the [`summary`] instead.

mod append;
pub(crate) mod broker_registry;
pub(crate) mod catching_up;
mod compact;
mod conditional_append;
mod controller_contact;
pub(crate) mod delayed_produce;
pub(crate) mod fetch_queue;
mod flush;
mod follow;
mod import;
mod log_start;
mod maintenance;
mod open;
mod pins;
mod queued_append;
mod read;
mod relocate;
mod repair;
mod replica_host;
mod replica_manager;
pub(crate) mod replication_links;
mod role;
mod summary;
mod table;
#[cfg(test)]
pub(crate) mod tests;
pub(crate) mod tier;
pub(crate) mod wait;
mod waits;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering};

use arc_swap::ArcSwap;
use crossbeam_utils::atomic::AtomicCell;
use ottla_config::{SchemaValidation, TopicConfig};
use ottla_protocol::ErrorCode;
use ottla_replica::{Replica, WriteQueue};
use parking_lot::{Mutex, MutexGuard};
use uuid::Uuid;

pub(crate) use append::{Appended, with_compression_buffers};
pub(crate) use conditional_append::AppendCondition;
pub(crate) use flush::PendingFlush;
pub(crate) use open::OpenError;
pub(crate) use ottla_replica::{
    AppendRejection, CompressionBuffers, FollowerRequest, FoundOffset, OffsetSpec, Reader, Requester,
    TransactionCheck,
};
pub(crate) use queued_append::QueuedAppend;
pub(crate) use relocate::{Copied, Relocation};
pub(crate) use repair::{RepairProgress, Stuck};
pub(crate) use replica_manager::ReplicaManager;
pub(crate) use summary::{LeaderMetrics, PartitionMetrics, PendingResignation};
pub(crate) use table::PartitionTable;
pub(crate) use waits::Wait;

use ottla_metrics::{TopicTotals, TopicTraffic};

use crate::partition::broker_registry::BrokerRegistry;
use crate::partition::wait::Waiters;
use crate::storage::dir_io::DirIo;
use crate::storage::dirs::Dir;
use crate::storage::disk_lock::DiskLock;
use crate::storage::nonblocking::RequestError;
use flush::Flushes;
use replica_host::ReplicaHost;
use summary::Summary;

/// A partition that has a replica on this node.
pub(crate) struct Partition {
    topic: Arc<str>,
    topic_id: Uuid,
    index: i32,
    /// The index of its log directory.
    dir: AtomicUsize,
    /// The queues of that directory.
    io: ArcSwap<DirIo>,
    state: DiskLock<State>,
    summary: Mutex<Summary>,
    /// The number of [`PendingResignation`]s.
    pending_resignations: AtomicU32,
    /// Whether an `acks=1` produce has timed out without the lease. Further ones are then checked before they are appended.
    has_lease_timeout: AtomicBool,
    /// Whether its topic is known to be [pinned](pins).
    is_pinned: AtomicBool,
    /// Orders the [`QueuedAppend`]s, so that the partition takes one thread of its directory at most.
    write_queue: Mutex<WriteQueue<Arc<tokio::sync::Notify>>>,
    waiters: Waiters,
    /// A copy of the topic's settings, which Produce reads before it takes the lock.
    schema_validation: [AtomicCell<SchemaValidation>; 2],
    brokers: Arc<BrokerRegistry>,
    /// The traffic since it was last added to `topic_traffic`.
    traffic: TopicTraffic,
    /// The traffic totals, shared with the topic's other partitions.
    topic_traffic: Arc<TopicTotals>,
}

struct State {
    replica: Replica,
    /// The log directory.
    dir: Arc<Dir>,
    flushes: Flushes,
    /// The log end offset at the last [`Partition::release_if_idle`].
    idle_at: i64,
    /// Whether the partition is in one of the [`log_start::LogStartQueues`].
    is_log_start_queued: bool,
    /// Whether the replica's repair has a task, or is about to get one.
    is_repair_queued: bool,
    /// Whether the alarm for a leader whose offsets jump is raised.
    has_jump_alarm: bool,
    /// The leader epoch in which fetched records were dropped because the disk was full.
    disk_full_epoch: Option<i32>,
    /// Set when tiering is enabled again after `remote.log.delete.on.disable`.
    doomed_segments: Option<Box<ottla_tiering::DoomedSegments>>,
}

impl Partition {
    pub(crate) fn topic(&self) -> &str {
        &self.topic
    }

    /// Returns the topic name without copying it.
    pub(crate) fn shared_topic(&self) -> Arc<str> {
        self.topic.clone()
    }

    pub(crate) fn topic_id(&self) -> Uuid {
        self.topic_id
    }

    pub(crate) fn index(&self) -> i32 {
        self.index
    }

    pub(crate) fn dir(&self) -> usize {
        self.dir.load(Ordering::Acquire)
    }

    /// Returns the queues of the partition's log directory.
    pub(crate) fn io(&self) -> Arc<DirIo> {
        self.io.load_full()
    }

    /// Returns the counters that requests update.
    pub(crate) fn traffic(&self) -> &TopicTraffic {
        &self.traffic
    }

    /// Adds this partition's traffic to its topic's totals, and returns those.
    pub(crate) fn collect_traffic(&self) -> &TopicTraffic {
        self.topic_traffic.absorb(&self.traffic);
        &self.topic_traffic.topic
    }

    /// Shares the topic's traffic totals with this partition.
    pub(crate) fn set_topic_traffic(&mut self, traffic: Arc<TopicTotals>) {
        self.topic_traffic = traffic;
    }

    /// Returns how the keys and the values of produced records are validated.
    pub(crate) fn schema_validation(&self) -> [SchemaValidation; 2] {
        self.schema_validation.each_ref().map(AtomicCell::load)
    }

    pub(crate) fn waiters(&self) -> &Waiters {
        &self.waiters
    }

    /// Takes the lock for a request.
    ///
    /// # Errors
    /// NOT_LEADER_OR_FOLLOWER if the leadership has moved. In a nonblocking attempt, an obstacle if the lock is busy.
    fn lock_for_request(&self) -> Result<MutexGuard<'_, State>, RequestError> {
        if self.is_deposed() {
            return Err(ErrorCode::NotLeaderOrFollower.into());
        }
        Ok(self.state.lock_for_request()?)
    }

    /// Waits until the lock has been seen free, without blocking the thread.
    pub(crate) async fn until_unlocked(&self) {
        self.state.until_free().await;
    }

    /// Returns whether the lock is held for longer than a network thread may wait.
    pub(crate) fn is_locked(&self) -> bool {
        self.state.try_lock().is_none()
    }

    /// Like [`Partition::with_replica`], but does nothing if the lock is busy.
    fn try_with_replica<R>(
        self: &Arc<Self>,
        action: impl FnOnce(&mut Replica, &ReplicaHost<'_>) -> R,
    ) -> Option<R> {
        let mut state = self.state.try_lock()?;
        let done = self.call(&mut state, action);
        self.dispatch_effects(state);
        Some(done)
    }

    /// Calls the replica under the lock, then dispatches its effects.
    fn with_replica<R>(self: &Arc<Self>, action: impl FnOnce(&mut Replica, &ReplicaHost<'_>) -> R) -> R {
        let mut state = self.state.lock();
        let done = self.call(&mut state, action);
        self.dispatch_effects(state);
        done
    }

    /// Calls the replica. If that can produce effects, call [`Partition::dispatch_effects`] afterwards.
    fn call<R>(&self, state: &mut State, action: impl FnOnce(&mut Replica, &ReplicaHost<'_>) -> R) -> R {
        let State { replica, dir, .. } = state;
        action(replica, &ReplicaHost { partition: self, dir, is_throttled: false })
    }

    /// Releases the lock and dispatches the replica's effects: the summary, ISR change, segment flush and
    /// wake-ups.
    fn dispatch_effects(self: &Arc<Self>, mut state: MutexGuard<'_, State>) {
        let (effects, change) = state.replica.take_effects();
        let needs_repair =
            state.replica.needs_repair() && !std::mem::replace(&mut state.is_repair_queued, true);
        if effects.wakes || effects.asks_anew || effects.high_watermark.is_some() || needs_repair {
            self.update_summary(&state);
        }
        if needs_repair {
            self.brokers.repairs.push(self.clone());
        }
        if state.has_jump_alarm != state.replica.refused_jump().is_some() {
            self.report_jump(&mut state);
        }
        if let Some(proposal) = effects.proposal {
            let old_isr_size = state.replica.leader().map_or(proposal.isr.len(), |leader| leader.isr().len());
            self.brokers.propose(broker_registry::Proposed {
                partition: self.clone(),
                proposal,
                old_isr_size,
            });
        }
        let flush = self.call(&mut state, |replica, host| replica.take_segment_flush(host));
        let flush = flush.map(|work| (work, state.dir.clone()));
        let is_due = state.replica.is_log_start_checkpoint_due() && !state.is_log_start_queued;
        state.is_log_start_queued |= is_due;
        let checkpoint = is_due.then(|| (self.dir(), state.dir.clone()));
        drop(state);
        if let Some((at, dir)) = checkpoint {
            self.brokers.log_starts.push(self, at, &dir);
        }
        if let Some((work, dir)) = flush {
            self.flush_segments(work, dir.log());
            self.notify_tier();
        }
        if let Some(change) = change {
            self.waiters.wake(change);
        }
        if effects.asks_anew {
            self.brokers.notify_fetcher(self);
        }
    }

    /// Applies a new topic configuration.
    pub(crate) fn configure(self: &Arc<Self>, config: Arc<TopicConfig>) {
        self.schema_validation.iter().zip(config.schema_validation).for_each(|(cell, new)| cell.store(new));
        let mut state = self.state.lock();
        self.prepare_config(&mut state, &config);
        self.call(&mut state, |replica, host| replica.configure(config, host));
        self.update_summary(&state);
        self.dispatch_effects(state);
        self.notify_tier();
    }
}

impl std::fmt::Debug for Partition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}
