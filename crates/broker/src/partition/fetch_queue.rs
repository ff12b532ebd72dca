//! The queue through which partitions notify a replica fetcher thread.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::partition::Partition;

/// One fetcher thread's partitions whose leader or fetch state has changed.
#[derive(Debug, Default)]
pub(crate) struct FetchQueue {
    changed: Mutex<Vec<Arc<Partition>>>,
    notify: Notify,
}

impl FetchQueue {
    /// Queues a partition. Its leader is looked up when it is dequeued.
    pub(crate) fn push(&self, partition: Arc<Partition>) {
        self.changed.lock().push(partition);
        self.notify.notify_one();
    }

    /// Waits for partitions and takes all that are queued.
    pub(crate) async fn take(&self) -> Vec<Arc<Partition>> {
        loop {
            let changed = std::mem::take(&mut *self.changed.lock());
            if !changed.is_empty() {
                return changed;
            }
            self.notify.notified().await;
        }
    }
}
