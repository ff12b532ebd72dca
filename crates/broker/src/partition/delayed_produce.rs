//! Produce responses that wait for a flush or for replication (Kafka's `DelayedProduce` in the produce
//! purgatory).

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_protocol::ErrorCode;
use ottla_replica::LEASE_WAIT_MS;
use tokio::time::{Instant, timeout, timeout_at};

use crate::partition::wait::Parked;
use crate::partition::{Appended, Partition, PendingFlush, Wait};
use crate::storage::nonblocking::Retry;

/// The interval at which a wait for a flush checks whether the disk has stalled.
const FLUSH_CHECK: Duration = Duration::from_secs(1);
/// The interval at which an `acks=1` produce checks whether the lease has been renewed.
const LEASE_CHECK: Duration = Duration::from_millis(20);

/// One partition's pending acknowledgement: a flush, replication to the ISR, or both.
pub(crate) struct DelayedProduce {
    /// The indexes of the topic and the partition in the response.
    pub(crate) position: (usize, usize),
    partition: Arc<Partition>,
    pending_flush: Option<PendingFlush>,
    /// The leader epoch of the append, and the offset that the high watermark must reach.
    replicated: Option<(i32, i64)>,
    /// With `acks=1`, the time of the append. The leader's lease then replaces replication.
    unreplicated_since: Option<Instant>,
}

impl DelayedProduce {
    /// Returns `None` if the append can be acknowledged immediately.
    pub(crate) fn new(
        (partition, done): (Arc<Partition>, Appended),
        acks: i16,
        position: (usize, usize),
    ) -> Option<DelayedProduce> {
        let is_safe = done.committed
            || match acks {
                -1 => false,
                // The lease must hold at the time of the response, which is after any flush.
                1 => {
                    done.pending_flush.is_none()
                        && partition.acknowledges_by_lease(done.leader_epoch, done.next_offset)
                }
                _ => true,
            };
        let replicated = (!is_safe).then_some((done.leader_epoch, done.next_offset));
        let unreplicated_since = replicated.filter(|_| acks == 1).map(|_| Instant::now());
        let pending_flush = done.pending_flush;
        (pending_flush.is_some() || replicated.is_some()).then_some(DelayedProduce {
            position,
            partition,
            pending_flush,
            replicated,
            unreplicated_since,
        })
    }

    /// Creates the wait of an import's command. `replicated` has its leader epoch and the offset to be committed.
    pub(super) fn of_import(
        partition: Arc<Partition>,
        pending_flush: Option<PendingFlush>,
        replicated: Option<(i32, i64)>,
    ) -> DelayedProduce {
        DelayedProduce { position: (0, 0), partition, pending_flush, replicated, unreplicated_since: None }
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
        let acks_all = self.unreplicated_since.is_none();
        // The timeout of an acks=1 request is not meant for replication, and may be zero.
        let lease_wait = Duration::from_millis(LEASE_WAIT_MS.unsigned_abs());
        let deadline = self.unreplicated_since.map_or(deadline, |since| since + lease_wait);
        let acked = || match acks_all {
            true => partition.acked(leader_epoch, required),
            false if partition.acknowledges_by_lease(leader_epoch, required) => Ok(true),
            false => partition.acked_unreplicated(leader_epoch, required),
        };
        let mut retry = Retry::default();
        // A request's partitions are replicated together, so only the first one usually has to wait.
        if retry.attempt(|retry| acked().map_err(|error| retry.record(error))) == Ok(true) {
            return Ok(());
        }
        loop {
            let parked = Parked::new();
            partition.waiters().park(&parked);
            match retry.attempt(|retry| acked().map_err(|error| retry.record(error))) {
                Ok(true) => return Ok(()),
                Err(error) if !retry.is_blocked() => return Err(error),
                Ok(false) | Err(_) => {}
            }
            let now = Instant::now();
            if now >= deadline {
                if !acks_all {
                    partition.has_lease_timeout.store(true, Ordering::Relaxed);
                    partition.note_wait(Wait::Lease);
                }
                return Err(ErrorCode::RequestTimedOut);
            }
            // Releasing a busy lock wakes nobody.
            let until = if retry.is_blocked() { deadline.min(now + retry.backoff()) } else { deadline };
            let until = if acks_all { until } else { until.min(now + LEASE_CHECK) };
            let _ = timeout_at(until, parked.woken()).await;
        }
    }
}
