//! One partition of this node: its replica behind a lock, and who is woken when it moves.
//!
//! What a partition does is decided in `ottla-replica`, which the simulator runs, too. Here each call takes the lock
//! ([`Partition::act`]), and what came of it goes to whom it concerns: requests that wait, the fetcher, the controller.

mod append;
mod around;
pub(crate) mod broker_registry;
mod compact;
pub(crate) mod delayed_produce;
pub(crate) mod fetch_queue;
mod follow;
mod open;
mod read;
mod relocate;
mod replica_manager;
mod role;
mod table;
#[cfg(test)]
pub(crate) mod tests;
mod upkeep;
pub(crate) mod wait;

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};

use ottla_config::TopicRules;
use ottla_log::Log;
use ottla_replica::Replica;
use parking_lot::{Mutex, MutexGuard};
use uuid::Uuid;

pub(crate) use append::{Appended, Durable};
pub(crate) use open::OpenError;
pub(crate) use ottla_replica::{
    AppendRefusal, Asker, FoundOffset, Moment, Question, Reader, Tools, TransactionCheck,
};
pub(crate) use relocate::{Copied, Relocation};
pub(crate) use replica_manager::ReplicaManager;
pub(crate) use table::PartitionTable;

use crate::metrics::TopicTraffic;
use crate::partition::broker_registry::BrokerRegistry;
use crate::partition::wait::Waiters;
use crate::storage::dirs::Dir;
use around::Around;

/// A partition that this node holds.
pub(crate) struct Partition {
    topic: Arc<str>,
    topic_id: Uuid,
    index: i32,
    /// Which of the node's directories it lies in.
    dir: AtomicUsize,
    state: Mutex<State>,
    waiters: Waiters,
    brokers: Arc<BrokerRegistry>,
    /// The high watermark, to be read without the lock.
    high_watermark: AtomicI64,
    /// What clients write and read, counted with the topic's other partitions.
    traffic: Arc<TopicTraffic>,
}

/// What a partition comes to at one moment.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PartitionFigures {
    pub(crate) log_start: i64,
    pub(crate) log_end: i64,
    pub(crate) high_watermark: i64,
    pub(crate) size_bytes: u64,
    pub(crate) segments: usize,
    /// What its leader knows, where that is this node.
    pub(crate) leads: Option<LedFigures>,
}

/// What the leader of a partition knows of its replicas.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LedFigures {
    pub(crate) replicas: usize,
    pub(crate) in_sync: usize,
    pub(crate) is_under_replicated: bool,
    pub(crate) is_under_min_isr: bool,
    pub(crate) is_at_min_isr: bool,
}

struct State {
    replica: Replica,
    /// The directory that the log lies in.
    dir: Arc<Dir>,
    /// The move to another one that is under way.
    relocation: Option<Arc<Relocation>>,
    /// The leader epoch in which there were records for it that its disk had no room for.
    held_in: Option<i32>,
}

impl Partition {
    pub(crate) fn topic(&self) -> &str {
        &self.topic
    }

    /// The topic's name, for who keeps it.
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

    /// What is counted of this partition's topic.
    pub(crate) fn traffic(&self) -> &Arc<TopicTraffic> {
        &self.traffic
    }

    /// Counts with the topic's other partitions from now on.
    pub(crate) fn count_with(&mut self, traffic: Arc<TopicTraffic>) {
        self.traffic = traffic;
    }

    pub(crate) fn waiters(&self) -> &Waiters {
        &self.waiters
    }

    /// The offset below which everything is committed.
    pub(crate) fn high_watermark(&self) -> i64 {
        self.high_watermark.load(Ordering::Acquire)
    }

    /// Calls the replica under the lock, and lets everybody know what came of it.
    fn act<R>(self: &Arc<Self>, act: impl FnOnce(&mut Replica, &Around<'_>) -> R) -> R {
        let mut state = self.state.lock();
        let done = self.call(&mut state, act);
        self.settle(state);
        done
    }

    /// Calls the replica; [`Partition::settle`] follows.
    fn call<R>(&self, state: &mut State, act: impl FnOnce(&mut Replica, &Around<'_>) -> R) -> R {
        let State { replica, dir, .. } = state;
        act(replica, &Around { partition: self, dir, is_throttled: false })
    }

    /// Gives the lock back, and brings what the replica did to whom it concerns.
    fn settle(self: &Arc<Self>, mut state: MutexGuard<'_, State>) {
        let effects = state.replica.take_effects();
        if let Some(high_watermark) = effects.high_watermark {
            self.high_watermark.store(high_watermark, Ordering::Release);
        }
        if let Some(proposal) = effects.proposal {
            self.brokers.propose(self.clone(), proposal);
        }
        let flush = self.call(&mut state, |replica, around| replica.take_segment_flush(around));
        let flush = flush.map(|work| (work, state.dir.clone()));
        drop(state);
        if let Some((work, dir)) = flush {
            self.flush_segments(work, dir.log());
        }
        if effects.wakes {
            self.waiters.wake_all();
        }
        if effects.asks_anew {
            self.brokers.followers_changed(self);
        }
    }

    /// Gives the partition another configuration.
    pub(crate) fn configure(self: &Arc<Self>, config: Arc<TopicRules>) {
        self.act(|replica, around| replica.configure(config, around));
    }

    /// What its log and its replicas come to; nothing once it is closed.
    pub(crate) fn figures(&self) -> Option<PartitionFigures> {
        let state = self.state.lock();
        let log = state.replica.log()?;
        Some(PartitionFigures {
            log_start: log.log_start(),
            log_end: log.log_end(),
            high_watermark: log.high_watermark(),
            size_bytes: log.size(),
            segments: log.segments().len(),
            leads: state.replica.leader().map(|leader| LedFigures {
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
