//! Produce responses that wait for a flush or for replication (Kafka's `DelayedProduce` in the produce
//! purgatory).

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use ottla_protocol::ErrorCode;
use tokio::time::{Instant, timeout, timeout_at};

use crate::partition::wait::Parked;
use crate::partition::{Appended, Partition, PendingFlush};
use crate::storage::nonblocking::Retry;

/// The interval at which a wait for a flush checks whether the disk has stalled.
const FLUSH_CHECK: Duration = Duration::from_secs(1);

/// One partition's pending acknowledgement: a flush, replication to the ISR (`acks=all`), or both.
pub(crate) struct DelayedProduce {
    /// The indexes of the topic and the partition in the response.
    pub(crate) position: (usize, usize),
    partition: Arc<Partition>,
    pending_flush: Option<PendingFlush>,
    /// The leader epoch of the append, and the offset that the high watermark must reach.
    replicated: Option<(i32, i64)>,
}

impl DelayedProduce {
    /// Returns `None` if the append can be acknowledged immediately.
    pub(crate) fn new(
        (partition, done): (Arc<Partition>, Appended),
        acks: i16,
        position: (usize, usize),
    ) -> Option<DelayedProduce> {
        let replicated = (acks == -1 && !done.committed).then_some((done.leader_epoch, done.next_offset));
        let delayed = DelayedProduce { position, partition, pending_flush: done.pending_flush, replicated };
        (delayed.pending_flush.is_some() || delayed.replicated.is_some()).then_some(delayed)
    }

    pub(crate) async fn wait(self, deadline: Instant) -> Result<(), ErrorCode> {
        let partition = self.partition;
        if let Some(pending_flush) = self.pending_flush {
            let mut flushed = pin!(pending_flush.flushed());
            loop {
                match timeout(FLUSH_CHECK, &mut flushed).await {
                    Ok(true) => break,
                    Ok(false) => return Err(ErrorCode::KafkaStorageError),
                    // As in Kafka, a slow fsync is not subject to the timeout. A stalled disk is.
                    Err(_) if !partition.io().activity.is_stalled() => {}
                    Err(_) if !partition.is_leader() => return Err(ErrorCode::NotLeaderOrFollower),
                    Err(_) if Instant::now() >= deadline => return Err(ErrorCode::RequestTimedOut),
                    Err(_) => {}
                }
            }
        }
        let Some((leader_epoch, required)) = self.replicated else { return Ok(()) };
        let mut retry = Retry::default();
        loop {
            let parked = Parked::new();
            partition.waiters().park(&parked);
            if let Some(done) = retry.attempt(|| partition.acked(leader_epoch, required)) {
                return done;
            }
            let now = Instant::now();
            if now >= deadline {
                return Err(ErrorCode::RequestTimedOut);
            }
            // Releasing a busy lock wakes nobody.
            let until = if retry.is_blocked() { deadline.min(now + retry.backoff()) } else { deadline };
            let _ = timeout_at(until, parked.woken()).await;
        }
    }
}
