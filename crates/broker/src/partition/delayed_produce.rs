//! Produce responses that wait for a flush or for replication (Kafka's `DelayedProduce` in the produce
//! purgatory).

use std::sync::Arc;

use ottla_protocol::ErrorCode;
use tokio::time::{Instant, timeout_at};

use crate::partition::wait::Parked;
use crate::partition::{Appended, Partition, PendingFlush};

/// One partition's pending acknowledgement: a flush, replication to the ISR (`acks=all`), or both.
pub(crate) struct DelayedProduce {
    /// The indexes of the topic and the partition in the response.
    pub(crate) position: (usize, usize),
    pending_flush: Option<PendingFlush>,
    replicated: Option<(Arc<Partition>, i32, i64)>,
}

impl DelayedProduce {
    /// Returns `None` if the append can be acknowledged immediately.
    pub(crate) fn new(
        (partition, done): (Arc<Partition>, Appended),
        acks: i16,
        position: (usize, usize),
    ) -> Option<DelayedProduce> {
        let replicated =
            (acks == -1 && !done.committed).then_some((partition, done.leader_epoch, done.next_offset));
        let delayed = DelayedProduce { position, pending_flush: done.pending_flush, replicated };
        (delayed.pending_flush.is_some() || delayed.replicated.is_some()).then_some(delayed)
    }

    pub(crate) async fn wait(self, deadline: Instant) -> Result<(), ErrorCode> {
        if let Some(pending_flush) = self.pending_flush
            && !pending_flush.flushed().await
        {
            return Err(ErrorCode::KafkaStorageError);
        }
        let Some((partition, leader_epoch, required)) = self.replicated else { return Ok(()) };
        loop {
            let parked = Parked::new();
            partition.waiters().park(&parked);
            if let Some(done) = partition.acked(leader_epoch, required) {
                return done;
            }
            if timeout_at(deadline, parked.woken()).await.is_err() {
                return partition.acked(leader_epoch, required).unwrap_or(Err(ErrorCode::RequestTimedOut));
            }
        }
    }
}
