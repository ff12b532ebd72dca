//! What a replica asks of whoever holds it.

use std::sync::Arc;

use ottla_log::Error;
use ottla_replication::{BrokerId, Brokers};

/// The node around a replica: its clocks, its settings, the other brokers, the checkpoints of its directory. Nothing here
/// waits.
pub trait Host: Brokers {
    /// This broker.
    fn id(&self) -> BrokerId;

    /// The epoch of this broker's registration; -1 before there is one.
    fn broker_epoch(&self) -> i64 {
        self.broker(self.id()).map_or(-1, |broker| broker.epoch)
    }

    /// Milliseconds on a clock that only goes forward.
    fn now_ms(&self) -> i64;

    /// Milliseconds since 1970.
    fn wall_ms(&self) -> i64;

    /// `replica.lag.time.max.ms`
    fn replica_lag_time_max_ms(&self) -> i64;

    /// `replica.fetch.backoff.ms`
    fn fetch_backoff_ms(&self) -> i64;

    /// `transaction.partition.verification.enable`: whether records of a transaction are taken only when its coordinator
    /// knows of it.
    fn verifies_transactions(&self) -> bool {
        true
    }

    /// Whether the host passes the result of every flush that an append asks for to
    /// [`Replica::flushed`](crate::Replica::flushed). If so, a leader commits records under `flush.messages` only once they are
    /// durable on its own disk, which is what a broker needs.
    fn reports_flushes(&self) -> bool {
        false
    }

    /// The rack of a broker.
    fn rack(&self, _: BrokerId) -> Option<Arc<str>> {
        None
    }

    /// Whether a replica that is not in sync may be sent records now (`leader.replication.throttled.rate`).
    fn may_send(&self) -> bool {
        true
    }

    /// Makes the checkpoints say no more than these offsets of this partition, whose log was cut: after a crash what is
    /// below the recovery point is taken for durable, and what is below the first dirty offset for compacted. The log
    /// grows again only once that is done.
    ///
    /// # Errors
    /// The files could not be written.
    fn lower_checkpoints(&self, recovery_point: i64, first_dirty: i64) -> Result<(), Error>;
}
