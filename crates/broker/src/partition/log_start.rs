//! Checkpoints the log start offsets that DeleteRecords waits for. Each directory has one background job, which writes the
//! offsets of all its waiting partitions together.

use std::collections::HashMap;
use std::mem::{replace, take};
use std::sync::{Arc, Weak};

use ottla_log::CheckpointEntry;
use parking_lot::Mutex;

use super::Partition;
use crate::storage::dirs::Dir;

/// For each directory's index, the partitions whose log start offset is due to be checkpointed. Each is listed once at most.
#[derive(Debug, Default)]
pub(crate) struct LogStartQueues(Mutex<HashMap<usize, Queue>>);

#[derive(Debug, Default)]
struct Queue {
    partitions: Vec<Weak<Partition>>,
    is_running: bool,
    /// Whether the last write failed. New partitions then wait for the next [`LogStartQueues::start`] too.
    has_failed: bool,
}

impl LogStartQueues {
    fn with<R>(&self, at: usize, act: impl FnOnce(&mut Queue) -> R) -> R {
        act(self.0.lock().entry(at).or_default())
    }

    /// Adds a partition to the queue of `dir`, which has the index `at`. Must be called without the partition's lock.
    pub(super) fn push(self: &Arc<Self>, partition: &Arc<Partition>, at: usize, dir: &Arc<Dir>) {
        let has_failed = self.with(at, |queue| {
            queue.partitions.push(Arc::downgrade(partition));
            queue.has_failed
        });
        if !has_failed {
            self.start(at, dir);
        }
    }

    /// Starts a directory's job, unless it is running or has nothing to do. Call it periodically to retry failed writes.
    pub(crate) fn start(self: &Arc<Self>, at: usize, dir: &Arc<Dir>) {
        if self.with(at, |queue| queue.partitions.is_empty() || replace(&mut queue.is_running, true)) {
            return;
        }
        let (queues, own) = (self.clone(), dir.clone());
        dir.io().maintenance.run(move || while queues.write_queued(at, &own) {});
    }

    /// Returns whether the job continues.
    fn write_queued(&self, at: usize, dir: &Arc<Dir>) -> bool {
        let partitions = self.with(at, |queue| take(&mut queue.partitions));
        let has_failed = write(dir, partitions.iter().filter_map(Weak::upgrade).collect());
        self.with(at, |queue| {
            (queue.has_failed, queue.is_running) = (has_failed, !has_failed && !queue.partitions.is_empty());
            queue.is_running
        })
    }
}

/// Writes the checkpoint once, and returns whether that failed. A partition that is still due enters the queue again.
fn write(dir: &Arc<Dir>, partitions: Vec<Arc<Partition>>) -> bool {
    let truncations = dir.truncations();
    let entry = |partition: &Arc<Partition>| {
        let mut state = partition.state.lock();
        // The partition may have moved to another directory.
        let offset = Arc::ptr_eq(&state.dir, dir).then(|| state.replica.begin_log_start_checkpoint())??;
        Some(CheckpointEntry { topic: partition.shared_topic(), partition: partition.index, offset })
    };
    let entries: Vec<CheckpointEntry> = partitions.iter().filter_map(entry).collect();
    let written = if entries.is_empty() { Ok(false) } else { dir.set_log_starts(&entries, truncations) };
    if let Err(error) = &written
        && dir.is_online()
    {
        tracing::error!(
            "failed to checkpoint the log start offsets in {}: {error}; DeleteRecords waits until a retry succeeds",
            dir.path().display()
        );
    }
    for partition in partitions {
        let mut state = partition.state.lock();
        state.replica.end_log_start_checkpoint(matches!(written, Ok(true)));
        state.is_log_start_queued = false;
        partition.dispatch_effects(state);
    }
    written.is_err()
}
