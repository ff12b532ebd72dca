//! Flushes of a partition's log: after a roll, and for `flush.messages` and `flush.ms`.

use std::sync::Arc;

use ottla_log::{FlushWork, LogDir};
use tokio::sync::watch;

use super::{Partition, State};

/// The most flushes of one partition in the directory's queue. Behind a slow fsync, further appends share one flush
/// that starts later.
const MAX_QUEUED_FLUSHES: u8 = 4;

/// The flushes that a partition's flush policy has asked for.
#[derive(Default)]
pub(super) struct Flushes {
    queued: u8,
    /// Reports the result of the flush that starts when a queued one ends.
    next: Option<watch::Sender<bool>>,
}

/// A pending flush.
pub(crate) struct PendingFlush(watch::Receiver<bool>);

impl PendingFlush {
    /// Waits for the flush and returns whether it succeeded.
    pub(crate) async fn flushed(mut self) -> bool {
        self.0.wait_for(|succeeded| *succeeded).await.is_ok()
    }
}

impl Partition {
    /// Runs the flush of rolled segments in the background. Must be called without the partition's lock.
    pub(super) fn flush_segments(self: &Arc<Self>, work: FlushWork, dir: &LogDir) {
        let partition = self.clone();
        dir.flusher().submit(work, move |flushed| {
            partition.with_replica(|replica, host| replica.segments_flushed(flushed.as_ref(), host));
        });
    }

    /// Submits the log's unflushed files to the directory's flusher, which batches the fsyncs of many
    /// partitions.
    pub(super) fn flush_soon(self: &Arc<Self>, state: &mut State) -> PendingFlush {
        let done = state.flushes.next.take().unwrap_or_default();
        let pending = PendingFlush(done.subscribe());
        if state.flushes.queued >= MAX_QUEUED_FLUSHES {
            state.flushes.next = Some(done);
            return pending;
        }
        match state.replica.log_mut().map(|log| log.flush_work()) {
            Some(Ok(Some(work))) => {
                state.flushes.queued += 1;
                self.submit_flush(work, state.dir.log(), done);
            }
            Some(Ok(None)) => _ = done.send_replace(true),
            Some(Err(error)) => tracing::error!("cannot flush {self:?}: {error}"),
            // The log was closed or deleted before the flush could start.
            None => {}
        }
        pending
    }

    fn submit_flush(self: &Arc<Self>, work: FlushWork, dir: &LogDir, done: watch::Sender<bool>) {
        let partition = self.clone();
        dir.flusher().submit(work, move |flushed| {
            let mut state = partition.state.lock();
            match &flushed {
                Ok(flushed) => partition.call(&mut state, |replica, host| replica.flushed(flushed, host)),
                Err(error) => tracing::error!("cannot flush {partition:?}: {error}"),
            }
            state.flushes.queued -= 1;
            if state.flushes.next.is_some() {
                drop(partition.flush_soon(&mut state));
            }
            partition.dispatch_effects(state);
            if flushed.is_ok() {
                done.send_replace(true);
            }
        });
    }
}
