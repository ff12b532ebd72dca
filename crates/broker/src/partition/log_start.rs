//! Checkpoints the log start offsets that DeleteRecords waits for. Each directory has one background job, which writes the
//! offsets of all its waiting partitions together.

use std::sync::{Arc, Weak};

use ottla_log::CheckpointEntry;
use parking_lot::Mutex;

use super::Partition;
use crate::storage::dirs::Dir;

/// The partitions of a directory whose log start offset is due to be checkpointed. Each is listed once at most.
#[derive(Debug, Default)]
pub(crate) struct LogStartQueue(Mutex<Queue>);

#[derive(Debug, Default)]
struct Queue {
    partitions: Vec<Weak<Partition>>,
    is_running: bool,
    /// Whether the last write failed. New partitions then wait for the next [`write_log_starts`] too.
    has_failed: bool,
}

/// Adds a partition to its directory's queue. Must be called without the partition's lock.
pub(super) fn enqueue(partition: &Arc<Partition>, dir: &Arc<Dir>) {
    let mut queue = dir.io().log_starts.0.lock();
    queue.partitions.push(Arc::downgrade(partition));
    if !queue.has_failed {
        drop(queue);
        write_log_starts(dir);
    }
}

/// Starts the directory's job, unless it is running or has nothing to do. Call it periodically to retry failed writes.
pub(crate) fn write_log_starts(dir: &Arc<Dir>) {
    let mut queue = dir.io().log_starts.0.lock();
    if queue.partitions.is_empty() || std::mem::replace(&mut queue.is_running, true) {
        return;
    }
    drop(queue);
    let own = dir.clone();
    dir.io().maintenance.run(move || {
        let queue = &own.io().log_starts.0;
        loop {
            let partitions = std::mem::take(&mut queue.lock().partitions);
            let has_failed = write(&own, partitions.iter().filter_map(Weak::upgrade).collect());
            let mut queue = queue.lock();
            queue.has_failed = has_failed;
            if has_failed || queue.partitions.is_empty() {
                queue.is_running = false;
                return;
            }
        }
    });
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
