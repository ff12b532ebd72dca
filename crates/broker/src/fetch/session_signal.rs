//! Wakes a delayed fetch when a partition changes or the high watermark delay expires.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::partition::wait::PartitionListener;

/// The signal that a session's delayed fetch waits on.
#[derive(Debug, Default)]
pub(crate) struct SessionSignal {
    /// The session slots of the partitions that have changed.
    moved: Mutex<Vec<u32>>,
    any: Notify,
    /// The epoch of the waiting fetch if it only lacks a new high watermark; otherwise 0.
    lacks_watermark: AtomicI32,
    /// Whether the high watermark delay of that fetch has expired.
    is_ended: AtomicBool,
}

impl SessionSignal {
    /// Takes the slots that changed since the last call. A slot is reported again only after
    /// [`PartitionWatch::rearm`].
    pub(super) fn take_moved(&self) -> Vec<u32> {
        std::mem::take(&mut *self.moved.lock())
    }

    /// Passes a wake-up on to another waiter.
    pub(super) fn pass_on(&self) {
        self.any.notify_one();
    }

    /// Waits until a partition changes or the high watermark delay expires.
    pub(super) async fn woken(&self) {
        while !self.is_ended() && self.moved.lock().is_empty() {
            self.any.notified().await;
        }
    }

    /// Records that the fetch with this epoch is waiting with an unsent high watermark. 0 clears the record.
    pub(super) fn set_lacks_watermark(&self, epoch: i32) {
        self.is_ended.store(false, Ordering::Relaxed);
        self.lacks_watermark.store(epoch, Ordering::Relaxed);
    }

    /// Returns the epoch of the fetch that is waiting with an unsent high watermark, or 0.
    pub(super) fn lacks_watermark(&self) -> i32 {
        self.lacks_watermark.load(Ordering::Relaxed)
    }

    /// Completes the waiting fetch, so that it returns the high watermark even without records.
    pub(super) fn end_wait(&self) {
        self.is_ended.store(true, Ordering::Relaxed);
        self.any.notify_one();
    }

    /// Returns whether the high watermark delay has expired.
    pub(super) fn is_ended(&self) -> bool {
        self.is_ended.load(Ordering::Relaxed)
    }
}

/// A listener that reports the changes of one partition to a session.
#[derive(Debug)]
pub(super) struct PartitionWatch {
    slot: u32,
    signal: Arc<SessionSignal>,
    /// Whether the slot is already in the signal's list of changed slots.
    noted: AtomicBool,
    closed: AtomicBool,
}

impl PartitionWatch {
    pub(super) fn new(slot: u32, signal: &Arc<SessionSignal>) -> Arc<PartitionWatch> {
        let (noted, closed) = (AtomicBool::new(false), AtomicBool::new(false));
        Arc::new(PartitionWatch { slot, signal: signal.clone(), noted, closed })
    }

    /// Enables the next notification. Call it before reading the partition, so that no change is missed.
    pub(super) fn rearm(&self) {
        // A swap, not a store: the read must see the writes before a notification that found the flag already
        // set.
        self.noted.swap(false, Ordering::AcqRel);
    }

    /// Unsubscribes from the partition.
    pub(super) fn close(&self) {
        self.closed.store(true, Ordering::Relaxed);
    }
}

impl PartitionListener for PartitionWatch {
    fn moved(&self) {
        if !self.noted.swap(true, Ordering::AcqRel) {
            self.signal.moved.lock().push(self.slot);
            self.signal.any.notify_one();
        }
    }

    fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::partition::wait::Waiters;

    #[tokio::test(flavor = "current_thread")]
    async fn watch_notifies_once_until_rearmed() {
        let (waiters, signal) = (Waiters::default(), Arc::<SessionSignal>::default());
        let (first, second) = (PartitionWatch::new(4, &signal), PartitionWatch::new(7, &signal));
        waiters.listen(first.clone());
        waiters.listen(second);
        waiters.wake_all();
        waiters.wake_all();
        signal.woken().await;
        assert_eq!(signal.take_moved(), [4, 7], "each once");
        waiters.wake_all();
        assert!(signal.take_moved().is_empty(), "the watches were not rearmed");
        first.rearm();
        waiters.wake_all();
        assert_eq!(signal.take_moved(), [4]);
        first.rearm();
        first.close();
        waiters.wake_all();
        assert!(signal.take_moved().is_empty(), "the watch is closed");
    }
}
