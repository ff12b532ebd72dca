//! A lock whose holder may wait for a disk, and the ways to take it without sharing that wait.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use crate::event_loop;
use parking_lot::{Mutex, MutexGuard};

use super::nonblocking::{self, Obstacle};

/// How long a network thread waits for the lock. An append to the page cache takes far less.
const BRIEF: Duration = Duration::from_millis(1);
/// A holder that keeps the lock for this long is assumed to be blocked on its disk.
const STUCK: Duration = Duration::from_millis(100);

/// A mutex that may be held across disk I/O.
pub(crate) struct DiskLock<T> {
    mutex: Mutex<T>,
    /// When a thread first gave up waiting for the current holder, or zero. The others then do not wait at all.
    busy_since_ms: AtomicU64,
}

/// Returns a monotonic time that is never zero.
fn monotonic_ms() -> u64 {
    static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
    ORIGIN.elapsed().as_millis() as u64 + 1
}

impl<T> DiskLock<T> {
    pub(crate) fn new(value: T) -> DiskLock<T> {
        DiskLock { mutex: Mutex::new(value), busy_since_ms: AtomicU64::new(0) }
    }

    fn acquired<'a>(&self, guard: MutexGuard<'a, T>) -> MutexGuard<'a, T> {
        self.busy_since_ms.store(0, Ordering::Relaxed);
        guard
    }

    /// Takes the lock, waiting for a millisecond at most.
    pub(crate) fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
        if let Some(guard) = self.mutex.try_lock() {
            return Some(self.acquired(guard));
        }
        if self.busy_since_ms.load(Ordering::Relaxed) != 0 {
            return None;
        }
        let guard = self.try_lock_for(BRIEF);
        if guard.is_none() {
            let _ =
                self.busy_since_ms.compare_exchange(0, monotonic_ms(), Ordering::Relaxed, Ordering::Relaxed);
        }
        guard
    }

    /// Takes the lock, waiting for `timeout` at most.
    pub(crate) fn try_lock_for(&self, timeout: Duration) -> Option<MutexGuard<'_, T>> {
        self.mutex.try_lock_for(timeout).map(|guard| self.acquired(guard))
    }

    /// Takes the lock, however long that takes. An event loop continues on another thread meanwhile.
    pub(crate) fn lock(&self) -> MutexGuard<'_, T> {
        self.try_lock().unwrap_or_else(|| {
            if !event_loop::hand_over() {
                event_loop::may_block();
            }
            self.acquired(self.mutex.lock())
        })
    }

    /// Like [`DiskLock::lock`], except during a [nonblocking attempt](nonblocking): then a busy lock is an obstacle.
    pub(crate) fn lock_for_request(&self) -> Result<MutexGuard<'_, T>, Obstacle> {
        if let Some(guard) = self.try_lock() {
            return Ok(guard);
        }
        if !nonblocking::is_active() {
            return Ok(self.lock());
        }
        let may_wait = !self.is_stuck() && nonblocking::may_wait_for_lock();
        let guard = may_wait.then(|| self.try_lock_for(STUCK)).flatten();
        guard.ok_or_else(|| if self.is_stuck() { Obstacle::Stuck } else { Obstacle::BriefLock })
    }

    /// Returns whether one holder has had the lock for longer than any work on a healthy disk takes.
    pub(crate) fn is_stuck(&self) -> bool {
        let since_ms = self.busy_since_ms.load(Ordering::Relaxed);
        since_ms != 0 && self.mutex.is_locked() && Duration::from_millis(monotonic_ms() - since_ms) >= STUCK
    }

    /// Waits until the lock has been seen free, without blocking the thread.
    pub(crate) async fn until_free(&self) {
        let mut pause = BRIEF;
        while self.try_lock().is_none() {
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(STUCK);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::nonblocking::Retry;
    use super::*;

    #[test]
    fn an_attempt_reports_a_held_lock_and_forgets_it_with_its_holder() {
        let (lock, mut retry) = (DiskLock::new(()), Retry::default());
        let attempt =
            |retry: &mut Retry| retry.attempt(|retry| lock.lock_for_request().map_err(|it| retry.record(it)));
        let held = lock.lock();
        assert!(attempt(&mut retry).is_err() && retry.is_blocked());
        std::thread::sleep(STUCK + BRIEF);
        assert!(attempt(&mut retry).is_err());
        assert!(lock.is_stuck() && retry.is_blocked() && !retry.is_briefly_locked());
        drop(held);
        let held = attempt(&mut retry);
        assert!(held.is_ok() && !retry.is_blocked() && !lock.is_stuck());
    }
}
