//! Delays follower fetch responses that would carry only a new high watermark, so that it can be sent with
//! the next records.
//!
//! One timer serves a whole network thread. A timer per fetch would cost two system calls for every batch.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::FetchThread;
use super::session_signal::SessionSignal;

/// The minimum time that a new high watermark waits for records; the maximum is about twice as long. Without
/// the delay, each batch would cost every follower a second fetch under load.
const WATERMARK_DELAY: Duration = Duration::from_millis(4);
/// Shorter than the default fetch waits (`replica.fetch.wait.max.ms`, `fetch.max.wait.ms`), and long enough
/// to cost an idle thread almost nothing.
const EARLY_TIMER: Duration = Duration::from_millis(400);

/// The delayed fetches of one network thread that only lack a new high watermark.
#[derive(Default)]
pub(crate) struct WatermarkDelay {
    fetches: Mutex<Vec<(Arc<SessionSignal>, i32)>>,
    notify: Notify,
}

impl WatermarkDelay {
    /// Registers a fetch that waits with an unsent high watermark. `epoch` is the session's next epoch.
    pub(super) fn add(&self, signal: &Arc<SessionSignal>, epoch: i32) {
        signal.set_unsent_watermark_epoch(epoch);
        let mut fetches = self.fetches.lock();
        // If the session is already registered, the next tick notices the new epoch.
        if !fetches.iter().any(|(known, _)| Arc::ptr_eq(known, signal)) {
            fetches.push((signal.clone(), epoch));
            self.notify.notify_one();
        }
    }

    /// Completes the fetches whose epoch is unchanged and keeps the newer ones for the next tick. Returns
    /// whether any remain.
    fn tick(&self) -> bool {
        let mut fetches = self.fetches.lock();
        fetches.retain_mut(|(signal, epoch)| match signal.unsent_watermark_epoch() {
            0 => false,
            now if now == *epoch => {
                signal.expire_delay();
                false
            }
            now => {
                *epoch = now;
                true
            }
        });
        !fetches.is_empty()
    }
}

/// Runs the fetch timers of a network thread.
pub(crate) async fn run_timers(thread: Arc<FetchThread>) {
    tokio::join!(expire_delays(&thread.watermark_delay), keep_early_timer());
}

async fn expire_delays(delay: &WatermarkDelay) {
    loop {
        delay.notify.notified().await;
        loop {
            tokio::time::sleep(WATERMARK_DELAY).await;
            if !delay.tick() {
                break;
            }
        }
    }
}

/// Keeps a short timer pending at all times, so that setting other timers needs no system call.
///
/// Tokio wakes its driver through an event descriptor whenever a new timer is the earliest one, in case the
/// driver is asleep. Each request sets a long timer and soon cancels it, so that timer is often the only one
/// and costs an extra `write` and `epoll_wait`. An earlier pending timer avoids both.
async fn keep_early_timer() {
    loop {
        tokio::time::sleep(EARLY_TIMER).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_fetch_that_has_waited_is_ended() {
        let (delay, signal) = (WatermarkDelay::default(), Arc::<SessionSignal>::default());
        delay.add(&signal, 5);
        assert!(!signal.is_delay_expired());
        // That fetch completed with records, and the next one is waiting.
        signal.set_unsent_watermark_epoch(0);
        delay.add(&signal, 6);
        assert!(delay.tick() && !signal.is_delay_expired(), "the newer fetch waits for another tick");
        assert!(!delay.tick() && signal.is_delay_expired());
        signal.set_unsent_watermark_epoch(0);
        assert!(!signal.is_delay_expired(), "an expired delay does not affect the next fetch");
        delay.add(&signal, 7);
        signal.set_unsent_watermark_epoch(0);
        assert!(!delay.tick() && !signal.is_delay_expired(), "no fetch is waiting");
    }
}
