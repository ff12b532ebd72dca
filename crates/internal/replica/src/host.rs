//! The interface from a replica to its broker.

use std::sync::Arc;

use ottla_log::Error;
use ottla_replication::{BrokerId, Brokers};

use crate::{ProducerBatch, RecordedDeletion};

/// The broker that hosts a replica: its clocks, its configuration, the registered brokers and the checkpoint
/// files of the log directory. It is called under the replica's lock, so no method may wait for another task.
pub trait Host: Brokers {
    /// Returns this broker's id.
    fn id(&self) -> BrokerId;

    /// Returns this broker's epoch, or -1 before it has registered.
    fn broker_epoch(&self) -> i64 {
        self.broker(self.id()).map_or(-1, |broker| broker.epoch)
    }

    /// Returns monotonic time in milliseconds.
    fn now_ms(&self) -> i64;

    /// Returns the wall-clock time in milliseconds since the Unix epoch.
    fn wall_ms(&self) -> i64;

    /// `replica.lag.time.max.ms`
    fn replica_lag_time_max_ms(&self) -> i64;

    /// `replica.fetch.backoff.ms`
    fn fetch_backoff_ms(&self) -> i64;

    /// `transaction.partition.verification.enable`: whether transactional records are appended only after the
    /// transaction coordinator has confirmed the transaction.
    fn verifies_transactions(&self) -> bool {
        true
    }

    /// Whether the host passes the result of every flush that an append asks for to
    /// [`Replica::flushed`](crate::Replica::flushed). If so, a leader commits records under `flush.messages` only once they are
    /// durable on its own disk, which is what a broker needs.
    fn reports_flushes(&self) -> bool {
        false
    }

    /// Whether the topic configurations come from metadata that is at least as new as this process's registration.
    fn has_current_metadata(&self) -> bool {
        true
    }

    /// Whether the controller has recently confirmed that this broker knows of every leadership that it has lost, and the
    /// broker has not offered this one since. A host that no controller responds to may waive that confirmation.
    fn has_lease(&self) -> bool {
        true
    }

    /// Whether a batch of a producer that the log does not know may be written. See
    /// [`ProducerOrder::admits`](crate::ProducerOrder::admits).
    fn admits_first_batch(&self, _: ProducerBatch) -> bool {
        true
    }

    /// Returns whether this replica is in the ISR or ELR in `leader_epoch`. Returns `None` while the metadata has another
    /// leader epoch, or is older than this process's registration.
    ///
    /// An empty log that is in neither restarts at its leader's log start offset. The default never does that, which is safe
    /// only without unclean elections.
    fn is_electable(&self, _leader_epoch: i32) -> Option<bool> {
        Some(true)
    }

    /// Returns whether a reassignment is adding this replica.
    fn is_being_added(&self) -> bool {
        false
    }

    /// Returns the partition's [latest](RecordedDeletion::latest) recorded deletion. It must come from metadata that is at least as new as the
    /// replica's role, and no newer than that of [`Host::is_electable`].
    fn recorded_deletion(&self) -> Option<RecordedDeletion> {
        None
    }

    /// Returns whether a broker has the feature `ottla.import`. Apache Kafka and earlier releases do not.
    fn can_import(&self, _: BrokerId) -> bool {
        true
    }

    /// Returns a broker's rack.
    fn rack(&self, _: BrokerId) -> Option<Arc<str>> {
        None
    }

    /// Returns whether the replication quota (`leader.replication.throttled.rate`) allows sending records to
    /// a follower outside the ISR.
    fn may_send(&self) -> bool {
        true
    }

    /// Lowers this partition's checkpoints to at most these offsets after a truncation. It must succeed
    /// before the log grows again, because crash recovery treats records below the recovery point as durable
    /// and those below the first dirty offset as compacted.
    ///
    /// # Errors
    /// The files could not be written.
    fn lower_checkpoints(&self, recovery_point: i64, first_dirty: i64) -> Result<(), Error>;

    /// Lowers this partition's checkpointed log start offset and high watermark to at most `offset`, before the log is
    /// truncated there ([`CheckpointFiles::prepare_truncation`](crate::CheckpointFiles::prepare_truncation)). The default
    /// suits a host that checkpoints neither.
    ///
    /// # Errors
    /// The files could not be written.
    fn prepare_truncation(&self, _offset: i64) -> Result<(), Error> {
        Ok(())
    }
}
