//! A local partition (Kafka's `Partition`): a replica behind a lock, and the requests that wait on it.
//!
//! The replication logic is in `ottla-replica`, which the simulator also runs. This module takes the lock for
//! each call
//! ([`Partition::with_replica`]) and dispatches the effects to delayed requests, the replica fetcher and the
//! controller.

mod append;
pub(crate) mod broker_registry;
mod compact;
pub(crate) mod delayed_produce;
pub(crate) mod fetch_queue;
mod follow;
mod maintenance;
mod open;
mod read;
mod relocate;
mod replica_host;
mod replica_manager;
mod role;
mod table;
#[cfg(test)]
pub(crate) mod tests;
pub(crate) mod wait;

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};

use ottla_config::TopicRules;
use ottla_log::Log;
use ottla_replica::Replica;
use parking_lot::{Mutex, MutexGuard};
use uuid::Uuid;

pub(crate) use append::{Appended, PendingFlush};
pub(crate) use open::OpenError;
pub(crate) use ottla_replica::{
    AppendRejection, CompressionBuffers, FollowerRequest, FoundOffset, OffsetSpec, Reader, Requester,
    TransactionCheck,
};
pub(crate) use relocate::{Copied, Relocation};
pub(crate) use replica_manager::ReplicaManager;
pub(crate) use table::PartitionTable;

use crate::metrics::TopicTraffic;
use crate::partition::broker_registry::BrokerRegistry;
use crate::partition::wait::Waiters;
use crate::storage::dirs::Dir;
use replica_host::ReplicaHost;

/// A partition that has a replica on this node.
pub(crate) struct Partition {
    topic: Arc<str>,
    topic_id: Uuid,
    index: i32,
    /// The index of its log directory.
    dir: AtomicUsize,
    state: Mutex<State>,
    waiters: Waiters,
    brokers: Arc<BrokerRegistry>,
    /// A copy of the high watermark that can be read without the lock.
    high_watermark: AtomicI64,
    /// The traffic counters, shared with the topic's other partitions.
    traffic: Arc<TopicTraffic>,
}

/// A snapshot of a partition's metrics.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PartitionMetrics {
    pub(crate) log_start: i64,
    pub(crate) log_end: i64,
    pub(crate) high_watermark: i64,
    pub(crate) size_bytes: u64,
    pub(crate) segments: usize,
    /// Present if this node is the leader.
    pub(crate) leader: Option<LeaderMetrics>,
}

/// The replication metrics of a partition leader.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LeaderMetrics {
    pub(crate) replicas: usize,
    pub(crate) in_sync: usize,
    pub(crate) is_under_replicated: bool,
    pub(crate) is_under_min_isr: bool,
    pub(crate) is_at_min_isr: bool,
}

struct State {
    replica: Replica,
    /// The log directory.
    dir: Arc<Dir>,
    /// The move to another log directory, if one is in progress.
    relocation: Option<Arc<Relocation>>,
    /// The leader epoch in which fetched records were dropped because the disk was full.
    disk_full_epoch: Option<i32>,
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

    /// Returns the topic's traffic counters.
    pub(crate) fn traffic(&self) -> &Arc<TopicTraffic> {
        &self.traffic
    }

    /// Shares the topic's traffic counters with this partition.
    pub(crate) fn set_traffic(&mut self, traffic: Arc<TopicTraffic>) {
        self.traffic = traffic;
    }

    pub(crate) fn waiters(&self) -> &Waiters {
        &self.waiters
    }

    /// Returns the high watermark without taking the lock.
    pub(crate) fn high_watermark(&self) -> i64 {
        self.high_watermark.load(Ordering::Acquire)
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

    /// Releases the lock and dispatches the replica's effects: high watermark, ISR change, segment flush and
    /// wake-ups.
    fn dispatch_effects(self: &Arc<Self>, mut state: MutexGuard<'_, State>) {
        let effects = state.replica.take_effects();
        if let Some(high_watermark) = effects.high_watermark {
            self.high_watermark.store(high_watermark, Ordering::Release);
        }
        if let Some(proposal) = effects.proposal {
            self.brokers.propose(self.clone(), proposal);
        }
        let flush = self.call(&mut state, |replica, host| replica.take_segment_flush(host));
        let flush = flush.map(|work| (work, state.dir.clone()));
        drop(state);
        if let Some((work, dir)) = flush {
            self.flush_segments(work, dir.log());
        }
        if effects.wakes {
            self.waiters.wake_all();
        }
        if effects.asks_anew {
            self.brokers.notify_fetcher(self);
        }
    }

    /// Applies a new topic configuration.
    pub(crate) fn configure(self: &Arc<Self>, config: Arc<TopicRules>) {
        self.with_replica(|replica, host| replica.configure(config, host));
    }

    /// Returns the partition's metrics, or `None` once it is closed.
    pub(crate) fn metrics(&self) -> Option<PartitionMetrics> {
        let state = self.state.lock();
        let log = state.replica.log()?;
        Some(PartitionMetrics {
            log_start: log.log_start(),
            log_end: log.log_end(),
            high_watermark: log.high_watermark(),
            size_bytes: log.size(),
            segments: log.segments().len(),
            leader: state.replica.leader().map(|leader| LeaderMetrics {
                replicas: leader.replicas().len(),
                in_sync: leader.isr().len(),
                is_under_replicated: leader.is_under_replicated(),
                is_under_min_isr: leader.is_under_min_isr(),
                is_at_min_isr: leader.is_at_min_isr(),
            }),
        })
    }

    pub(crate) fn size_bytes(&self) -> u64 {
        self.state.lock().replica.log().map_or(0, Log::size)
    }
}

impl std::fmt::Debug for Partition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}
