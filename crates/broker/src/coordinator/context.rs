//! One coordinator shard with its partition and its pending requests (Kafka's `CoordinatorContext`).

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use crate::event_loop;
use ottla_coordinator::{CoordinatorShard, Journal, Moment, ShardDriver, ShardOutput, Token};
use ottla_metrics::line_budget::{LineBudget, sanitize};
use parking_lot::MutexGuard;
use tokio::sync::{mpsc, oneshot};
use tracing::info;

use super::partition_writer::{CoordinatorLog, PartitionWriter};
use crate::storage::disk_lock::DiskLock;

/// The interval at which a request that waits for a shard checks whether its disk has stalled.
const STALL_CHECK: Duration = Duration::from_millis(20);

/// A shard's outputs: the log line limiter, the high watermark watcher's queue and the background task queue.
pub(super) type ShardOutputs<S> = (
    Arc<LineBudget>,
    mpsc::UnboundedSender<Arc<CoordinatorContext<S>>>,
    mpsc::UnboundedSender<(i32, <S as CoordinatorShard>::Task)>,
);

/// One shard, its log and its outputs.
pub(super) struct CoordinatorContext<S: CoordinatorShard> {
    index: i32,
    /// `None` for the shard that responds for partitions that this node does not lead.
    pub(super) partition: Option<Arc<dyn CoordinatorLog>>,
    outputs: ShardOutputs<S>,
    /// Held while the shard appends to its log.
    pub(super) inner: DiskLock<Inner<S>>,
}

pub(super) struct Inner<S: CoordinatorShard> {
    pub(super) driver: ShardDriver<S>,
    pub(super) waiting: HashMap<Token, oneshot::Sender<S::Response>>,
    pub(super) last_token: Token,
    /// Whether a task is watching the high watermark for this shard.
    pub(super) is_watched: bool,
    /// Set on resignation, so that a load in progress is discarded.
    pub(super) resigned: bool,
}

impl<S: CoordinatorShard> CoordinatorContext<S> {
    pub(super) fn new(
        index: i32,
        partition: Option<Arc<dyn CoordinatorLog>>,
        driver: ShardDriver<S>,
        outputs: ShardOutputs<S>,
    ) -> Arc<CoordinatorContext<S>> {
        let inner =
            Inner { driver, waiting: HashMap::new(), last_token: 0, is_watched: false, resigned: false };
        Arc::new(CoordinatorContext { index, partition, outputs, inner: DiskLock::new(inner) })
    }

    /// Takes the shard's lock for a request. Returns `None` if the request should go to another coordinator or be retried:
    /// the leadership has moved, or the lock's holder is blocked on a stalled disk, or on a slow disk while no standby
    /// thread is available.
    pub(super) fn lock_for_request(&self) -> Option<MutexGuard<'_, Inner<S>>> {
        let Some(partition) = &self.partition else { return Some(self.inner.lock()) };
        if partition.is_deposed() {
            return None;
        }
        if let Some(inner) = self.inner.try_lock() {
            return Some(inner);
        }
        let Some(io) = partition.io() else { return Some(self.inner.lock()) };
        let can_wait = event_loop::is_loop_thread() && event_loop::hand_over();
        let is_behind_disk = || io.activity.is_slow() || io.activity.delay() >= STALL_CHECK;
        while !partition.is_deposed() && !io.activity.is_stalled() && (can_wait || !is_behind_disk()) {
            if let Some(inner) = self.inner.try_lock_for(STALL_CHECK) {
                return Some(inner);
            }
        }
        None
    }

    /// Executes the shard's pending effects in order: appends, responses, log lines and background tasks.
    pub(super) fn process_effects(self: &Arc<Self>, inner: &mut Inner<S>, now: Moment) {
        let Inner { driver, waiting, .. } = inner;
        let (lines, behind, background_tasks) = &self.outputs;
        let mut writer = self.partition.clone().map(PartitionWriter);
        let journal = writer.as_mut().map(|writer| writer as &mut dyn Journal);
        driver.process_effects(journal, now, &mut |output| match output {
            ShardOutput::Reply { token, response } => {
                if let Some(waiting) = waiting.remove(&token) {
                    // The client may have disconnected.
                    let _ = waiting.send(response);
                }
            }
            ShardOutput::Notice(notice) => {
                if let Some(leave) = lines.spend(now.running_ms) {
                    info!("[{}] {}{leave}", S::NAME, sanitize(&notice.to_string()));
                }
            }
            // The receiver is gone only during shutdown, just before the shard is unloaded.
            ShardOutput::Task(task) => drop(background_tasks.send((self.index, task))),
        });
        if inner.driver.awaits_high_watermark() && !inner.is_watched {
            inner.is_watched = true;
            let _ = behind.send(self.clone());
        }
    }

    /// Unloads the shard and fails its pending requests.
    pub(super) fn unload(self: &Arc<Self>, now: Moment) {
        let mut inner = self.inner.lock();
        inner.resigned = true;
        inner.driver.unload(now);
        self.process_effects(&mut inner, now);
        drop(inner);
        if let Some(partition) = &self.partition {
            // Wake the task that watches the high watermark, so that it exits.
            partition.waiters().wake_all();
        }
    }
}
