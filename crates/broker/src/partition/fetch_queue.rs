//! The queue through which partitions notify a replica fetcher thread.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::partition::Partition;

/// One fetcher thread's partitions whose leader or fetch state has changed.
#[derive(Debug, Default)]
pub(crate) struct FetchQueue {
    moved: Mutex<Vec<Arc<Partition>>>,
    any: Notify,
}

impl FetchQueue {
    /// Queues a partition. Its leader is looked up when it is dequeued.
    pub(crate) fn push(&self, partition: Arc<Partition>) {
        self.moved.lock().push(partition);
        self.any.notify_one();
    }

    /// Waits for partitions and takes all that are queued.
    pub(crate) async fn take(&self) -> Vec<Arc<Partition>> {
        loop {
            let moved = std::mem::take(&mut *self.moved.lock());
            if !moved.is_empty() {
                return moved;
            }
            self.any.notified().await;
        }
    }
}
