//! The queue through which partitions notify the replica fetchers.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::partition::Partition;

/// The partitions whose leader, log directory or fetch state has changed.
#[derive(Debug, Default)]
pub(crate) struct FetchQueue {
    /// `None` while the fetchers are not running, because a queued partition and its registry keep each other alive.
    changed: Mutex<Option<Vec<Arc<Partition>>>>,
    notify: Notify,
}

impl FetchQueue {
    /// Starts or stops accepting partitions, and drops those that are queued.
    pub(crate) fn set_open(&self, is_open: bool) {
        *self.changed.lock() = is_open.then(Vec::new);
    }

    /// Queues a partition. Its leader is looked up when it is dequeued.
    pub(crate) fn push(&self, partition: &Arc<Partition>) {
        if let Some(changed) = &mut *self.changed.lock() {
            changed.push(partition.clone());
            self.notify.notify_one();
        }
    }

    /// Waits for partitions and takes all that are queued.
    pub(crate) async fn take(&self) -> Vec<Arc<Partition>> {
        loop {
            let changed = self.changed.lock().as_mut().map(std::mem::take).unwrap_or_default();
            if !changed.is_empty() {
                return changed;
            }
            self.notify.notified().await;
        }
    }
}
