//! Wakes a delayed fetch when a partition changes or the high watermark delay expires.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};

use crate::event_loop;
use ottla_replica::Change;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::partition::wait::PartitionListener;
use crate::storage::nonblocking::Retry;

/// The signal that a session's delayed fetch waits on.
#[derive(Debug, Default)]
pub(crate) struct SessionSignal {
    /// The session slots of the partitions that have changed.
    changed: Mutex<Vec<u32>>,
    /// Whether one of the changes must wake the fetch.
    is_urgent: AtomicBool,
    /// Whether the reader is a consumer, which cannot read records before the high watermark has passed them.
    is_consumer: AtomicBool,
    notify: Notify,
    /// The epoch of the waiting fetch if a new high watermark would wait for its delay; otherwise 0.
    unsent_watermark_epoch: AtomicI32,
    /// Whether the high watermark delay of that fetch has expired.
    is_delay_expired: AtomicBool,
    /// Whether pages are being loaded for this session, and whether a load has ended since the fetch last woke.
    is_loading: AtomicBool,
    has_loaded: AtomicBool,
}

impl SessionSignal {
    /// Takes the slots that changed since the last call. A slot is reported again only after
    /// [`PartitionWatch::rearm`].
    pub(super) fn take_changed(&self) -> Vec<u32> {
        self.is_urgent.swap(false, Ordering::AcqRel);
        std::mem::take(&mut *self.changed.lock())
    }

    /// Sets the kind of reader. Call it before reading, and read all partitions if it has changed.
    pub(super) fn set_is_consumer(&self, is_consumer: bool) {
        self.is_consumer.store(is_consumer, Ordering::Relaxed);
    }

    /// Loads the pages that a read has missed and then wakes the fetch, unless an earlier load is still running.
    pub(super) fn load_in_background(self: Arc<Self>, mut missed: Retry) {
        if !self.is_loading.swap(true, Ordering::AcqRel) {
            event_loop::spawn(async move {
                missed.wait().await;
                self.is_loading.store(false, Ordering::Release);
                self.has_loaded.store(true, Ordering::Release);
                self.notify.notify_one();
            });
        }
    }

    /// Passes a wake-up on to another waiter.
    pub(super) fn wake_next(&self) {
        self.notify.notify_one();
    }

    /// Waits until a partition changes, pages have been loaded or the high watermark delay expires.
    pub(super) async fn woken(&self) {
        while !self.is_delay_expired()
            && !self.has_loaded.swap(false, Ordering::AcqRel)
            && !self.is_urgent.load(Ordering::Acquire)
        {
            self.notify.notified().await;
        }
    }

    /// Records that the fetch with this epoch waits for the high watermark delay, so that a new high watermark does not wake
    /// it. 0 clears the record; read the changed partitions afterwards.
    pub(super) fn set_unsent_watermark_epoch(&self, epoch: i32) {
        self.is_delay_expired.store(false, Ordering::Relaxed);
        self.unsent_watermark_epoch.store(epoch, Ordering::Relaxed);
    }

    /// Returns the epoch of the fetch that is waiting with an unsent high watermark, or 0.
    pub(super) fn unsent_watermark_epoch(&self) -> i32 {
        self.unsent_watermark_epoch.load(Ordering::Relaxed)
    }

    /// Completes the waiting fetch, so that it returns the high watermark even without records.
    pub(super) fn expire_delay(&self) {
        self.is_delay_expired.store(true, Ordering::Relaxed);
        self.notify.notify_one();
    }

    /// Returns whether the high watermark delay has expired.
    pub(super) fn is_delay_expired(&self) -> bool {
        self.is_delay_expired.load(Ordering::Relaxed)
    }
}

/// A listener that reports the changes of one partition to a session.
#[derive(Debug)]
pub(super) struct PartitionWatch {
    slot: u32,
    signal: Arc<SessionSignal>,
    /// Whether the slot is already in the signal's list of changed slots.
    is_queued: AtomicBool,
    closed: AtomicBool,
}

impl PartitionWatch {
    pub(super) fn new(slot: u32, signal: &Arc<SessionSignal>) -> Arc<PartitionWatch> {
        let (is_queued, closed) = (AtomicBool::new(false), AtomicBool::new(false));
        Arc::new(PartitionWatch { slot, signal: signal.clone(), is_queued, closed })
    }

    /// Enables the next notification. Call it before reading the partition, so that no change is missed.
    pub(super) fn rearm(&self) {
        // A swap, not a store: the read must see the writes before a notification that found the flag already
        // set.
        self.is_queued.swap(false, Ordering::AcqRel);
    }

    /// Unsubscribes from the partition.
    pub(super) fn close(&self) {
        self.closed.store(true, Ordering::Relaxed);
    }
}

impl PartitionListener for PartitionWatch {
    fn on_change(&self, change: Change) {
        let signal = &self.signal;
        if change == Change::LogEnd && signal.is_consumer.load(Ordering::Relaxed) {
            return;
        }
        if !self.is_queued.swap(true, Ordering::AcqRel) {
            signal.changed.lock().push(self.slot);
        }
        let can_wait = change == Change::HighWatermark && signal.unsent_watermark_epoch() != 0;
        if !can_wait && !signal.is_urgent.swap(true, Ordering::AcqRel) {
            signal.notify.notify_one();
        }
    }

    fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};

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
        assert_eq!(signal.take_changed(), [4, 7], "each once");
        waiters.wake_all();
        assert!(signal.take_changed().is_empty(), "the watches were not rearmed");
        first.rearm();
        waiters.wake_all();
        assert_eq!(signal.take_changed(), [4]);
        first.rearm();
        first.close();
        waiters.wake_all();
        assert!(signal.take_changed().is_empty(), "the watch is closed");
    }

    #[test]
    fn a_fetch_is_woken_only_by_changes_that_it_can_respond_to() {
        // The reader, the epoch of its high watermark delay, the changes, and whether they are noted and wake it.
        for (is_consumer, epoch, changes, expected) in [
            (true, 0, &[Change::LogEnd][..], (false, false)),
            (true, 0, &[Change::HighWatermark], (true, true)),
            (false, 0, &[Change::LogEnd], (true, true)),
            (false, 0, &[Change::HighWatermark], (true, true)),
            (false, 5, &[Change::HighWatermark], (true, false)),
            (false, 5, &[Change::HighWatermark, Change::LogEnd], (true, true)),
            (false, 5, &[Change::Other], (true, true)),
        ] {
            let signal = Arc::<SessionSignal>::default();
            signal.set_is_consumer(is_consumer);
            signal.set_unsent_watermark_epoch(epoch);
            let watch = PartitionWatch::new(4, &signal);
            changes.iter().for_each(|change| watch.on_change(*change));
            let is_woken =
                std::pin::pin!(signal.woken()).poll(&mut Context::from_waker(Waker::noop())).is_ready();
            assert_eq!(
                (signal.take_changed() == [4], is_woken),
                expected,
                "{is_consumer} {epoch} {changes:?}"
            );
        }
    }
}
