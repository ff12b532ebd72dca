//! The purgatory: delayed requests that wait on a partition, and listeners that are notified of every change.
//!
//! A delayed request registers one [`Parked`] in the [`Waiters`] of each of its partitions. When a partition advances,
//! all of them are woken. Each checks its condition and parks again if it is not yet met.

use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ottla_replica::Change;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// The wake-up handle of one delayed request.
#[derive(Debug, Default)]
pub(crate) struct Parked {
    notify: Notify,
    woken: AtomicBool,
}

impl Parked {
    pub(crate) fn new() -> Arc<Parked> {
        Arc::new(Parked::default())
    }

    /// Wakes the request. To wait again, it must park a new handle.
    pub(crate) fn wake(&self) {
        if !self.woken.swap(true, Ordering::AcqRel) {
            self.notify.notify_one();
        }
    }

    /// Sleeps until woken.
    pub(crate) async fn woken(&self) {
        while !self.woken.load(Ordering::Acquire) {
            self.notify.notified().await;
        }
    }
}

/// A persistent subscription to a partition's changes, which avoids parking again after each one.
pub(crate) trait PartitionListener: Debug + Send + Sync {
    /// Called when the partition's offsets or leadership have changed.
    fn on_change(&self, change: Change);
    /// Returns whether the listener can be removed.
    fn is_closed(&self) -> bool;
}

/// The delayed requests and listeners of one partition.
#[derive(Debug, Default)]
pub(crate) struct Waiters {
    parked: Mutex<Vec<Arc<Parked>>>,
    has_parked: AtomicBool,
    listeners: Mutex<Vec<Arc<dyn PartitionListener>>>,
    has_listeners: AtomicBool,
}

/// Drops the entries that are no longer live when the list would otherwise grow. It then leaves room for as many
/// again, so that an insertion costs constant time on average.
fn purge_if_full<T>(list: &mut Vec<T>, is_live: impl FnMut(&T) -> bool) {
    if list.len() == list.capacity() {
        list.retain(is_live);
        list.reserve(list.len());
    }
}

impl Waiters {
    /// Registers `parked`. The caller must check the partition again afterwards, or it may miss a change.
    pub(crate) fn park(&self, parked: &Arc<Parked>) {
        let mut waiting = self.parked.lock();
        // Purge completed requests here, so that they do not accumulate on an idle partition.
        purge_if_full(&mut waiting, |other| {
            !other.woken.load(Ordering::Relaxed) && Arc::strong_count(other) > 1
        });
        waiting.push(parked.clone());
        self.has_parked.store(true, Ordering::SeqCst);
    }

    /// Registers `listener`. The caller must check the partition afterwards, or it may miss a change.
    pub(crate) fn listen(&self, listener: Arc<dyn PartitionListener>) {
        let mut listeners = self.listeners.lock();
        purge_if_full(&mut listeners, |other| !other.is_closed());
        listeners.push(listener);
        self.has_listeners.store(true, Ordering::SeqCst);
    }

    /// Notifies all listeners and wakes all delayed requests.
    pub(crate) fn wake_all(&self) {
        self.wake(Change::Other);
    }

    /// Notifies all listeners, and wakes the delayed requests unless the change concerns only followers.
    pub(crate) fn wake(&self, change: Change) {
        if self.has_listeners.load(Ordering::SeqCst) {
            let mut listeners = self.listeners.lock();
            listeners.retain(|listener| !listener.is_closed());
            listeners.iter().for_each(|listener| listener.on_change(change));
            self.has_listeners.store(!listeners.is_empty(), Ordering::SeqCst);
        }
        if change == Change::LogEnd || !self.has_parked.load(Ordering::SeqCst) {
            return;
        }
        let woken = {
            let mut waiting = self.parked.lock();
            self.has_parked.store(false, Ordering::SeqCst);
            std::mem::take(&mut *waiting)
        };
        for parked in woken {
            parked.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(flavor = "current_thread")]
    async fn a_wake_before_the_sleep_is_not_lost() {
        let (waiters, parked) = (Waiters::default(), Parked::new());
        waiters.park(&parked);
        waiters.wake_all();
        parked.woken().await;
        assert!(waiters.parked.lock().is_empty());
    }

    #[test]
    fn waiters_do_not_accumulate_on_an_idle_partition() {
        let waiters = Waiters::default();
        for _ in 0..100 {
            let parked = Parked::new();
            waiters.park(&parked);
            parked.wake();
        }
        // Completed requests are purged when the list is full, so it keeps its first small allocation.
        assert!(waiters.parked.lock().capacity() <= 8);
    }

    #[derive(Debug, Default)]
    struct CountingListener {
        times: std::sync::atomic::AtomicUsize,
        closed: AtomicBool,
    }

    impl PartitionListener for CountingListener {
        fn on_change(&self, _: Change) {
            self.times.fetch_add(1, Ordering::Relaxed);
        }
        fn is_closed(&self) -> bool {
            self.closed.load(Ordering::Relaxed)
        }
    }

    #[test]
    fn listener_is_notified_of_every_change_until_closed() {
        let waiters = Waiters::default();
        let heard: [Arc<CountingListener>; 2] = Default::default();
        heard.iter().for_each(|heard| waiters.listen(heard.clone()));
        waiters.wake_all();
        waiters.wake_all();
        heard[0].closed.store(true, Ordering::Relaxed);
        waiters.wake_all();
        assert_eq!([2, 3], heard.each_ref().map(|heard| heard.times.load(Ordering::Relaxed)));
        assert_eq!(waiters.listeners.lock().len(), 1, "it left with the move that it did not hear of");
        heard[1].closed.store(true, Ordering::Relaxed);
        waiters.wake_all();
        assert!(
            !waiters.has_listeners.load(Ordering::Relaxed),
            "a partition without listeners takes no lock"
        );
        waiters.listen(Arc::new(CountingListener::default()));
        assert!(waiters.has_listeners.load(Ordering::Relaxed));
    }
}
