//! Drives coordinator shards when their timers expire or their high watermark advances.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::event_loop;
use ottla_coordinator::CoordinatorShard;
use tracing::debug;

use super::CoordinatorRuntime;
use super::context::CoordinatorContext;
use crate::partition::wait::Parked;

/// The delay until the timers of a busy shard are checked again.
const BUSY_RETRY_MS: i64 = 20;

impl<S: CoordinatorShard> CoordinatorRuntime<S> {
    /// Fires the shards' timers and completes their committed appends, until the node stops.
    pub(crate) async fn run_timers(self: Arc<Self>) {
        let to_follow = self.to_follow.lock().take();
        if let Some(mut to_follow) = to_follow {
            let host = self.clone();
            event_loop::spawn(async move {
                while let Some(context) = to_follow.recv().await {
                    event_loop::spawn(host.clone().follow(context));
                }
            });
        }
        loop {
            let next_ms = self.next_tick_ms.load(Ordering::SeqCst);
            let wait_ms = next_ms.saturating_sub(self.clock.now().running_ms).clamp(0, 60_000);
            tokio::select! {
                () = self.earlier.notified() => continue,
                () = tokio::time::sleep(Duration::from_millis(wait_ms as u64)) => {}
            }
            self.next_tick_ms.store(i64::MAX, Ordering::SeqCst);
            let shards: Vec<_> = self.shards.read().values().cloned().collect();
            for context in shards {
                let now_ms = self.clock.now().running_ms;
                let Some(deadline) = context.inner.try_lock().map(|inner| inner.driver.next_deadline())
                else {
                    self.schedule(Some(now_ms + BUSY_RETRY_MS));
                    continue;
                };
                if deadline.is_some_and(|deadline| deadline <= now_ms) {
                    // A timer may append, so it runs in a task of its own, which a stalled disk can keep.
                    let host = self.clone();
                    event_loop::spawn(async move { host.tick(&context) });
                } else {
                    self.schedule(deadline);
                }
            }
            debug!("timers of {} ran", S::NAME);
        }
    }

    /// Fires a shard's expired timers.
    fn tick(&self, context: &Arc<CoordinatorContext<S>>) {
        let now = self.clock.now();
        let Some(mut inner) = context.inner.try_lock() else {
            return self.schedule(Some(now.running_ms + BUSY_RETRY_MS));
        };
        if inner.driver.next_deadline().is_some_and(|deadline| deadline <= now.running_ms) {
            inner.driver.tick(now);
            context.process_effects(&mut inner, now);
        }
        let deadline = inner.driver.next_deadline();
        drop(inner);
        self.schedule(deadline);
    }

    /// Reports the high watermark to a shard until all of its appends are committed.
    async fn follow(self: Arc<Self>, context: Arc<CoordinatorContext<S>>) {
        let Some(partition) = &context.partition else { return };
        loop {
            context.inner.until_free().await;
            let parked = Parked::new();
            partition.waiters().park(&parked);
            let (goes_on, deadline) = {
                let mut inner = context.inner.lock();
                context.process_effects(&mut inner, self.clock.now());
                inner.is_watched = inner.driver.awaits_high_watermark();
                (inner.is_watched, inner.driver.next_deadline())
            };
            self.schedule(deadline);
            if !goes_on {
                return;
            }
            parked.woken().await;
        }
    }
}
