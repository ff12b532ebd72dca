//! Drives coordinator shards when their timers expire or their high watermark advances.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_coordinator::CoordinatorShard;
use tracing::debug;

use super::CoordinatorRuntime;
use super::context::CoordinatorContext;
use crate::partition::wait::Parked;

impl<S: CoordinatorShard> CoordinatorRuntime<S> {
    /// Fires the shards' timers and completes their committed appends, until the node stops.
    pub(crate) async fn run_timers(self: Arc<Self>) {
        let to_follow = self.to_follow.lock().take();
        if let Some(mut to_follow) = to_follow {
            let host = self.clone();
            tokio::spawn(async move {
                while let Some(context) = to_follow.recv().await {
                    tokio::spawn(host.clone().follow(context));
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
                let now = self.clock.now();
                let mut inner = context.inner.lock();
                if inner.driver.next_deadline().is_some_and(|deadline| deadline <= now.running_ms) {
                    inner.driver.tick(now);
                    context.process_effects(&mut inner, now);
                }
                let deadline = inner.driver.next_deadline();
                drop(inner);
                self.schedule(deadline);
            }
            debug!("timers of {} ran", S::NAME);
        }
    }

    /// Reports the high watermark to a shard until all of its appends are committed.
    async fn follow(self: Arc<Self>, context: Arc<CoordinatorContext<S>>) {
        let Some(partition) = &context.partition else { return };
        loop {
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
