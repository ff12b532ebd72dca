//! The [`Journal`] trait, a shard's view of its partition log, and the encoding of appends as record batches.

use ottla_base::ids::{NO_PRODUCER_EPOCH, NO_PRODUCER_ID, Offset};
use ottla_protocol::error_code::ErrorCode;
use ottla_records::control::end_transaction_batch;
use ottla_records::{BatchBuilder, NewRecord};

use crate::{Append, Marker};

/// The partition log that a [`ShardDriver`](crate::ShardDriver) writes to (Kafka's `PartitionWriter`).
pub trait Journal {
    /// Appends a batch if this node leads the partition in `leader_epoch`.
    ///
    /// Returns the batch's base offset and end offset (exclusive). The batch is committed once the high
    /// watermark reaches the end offset. `check` applies to transactional batches.
    fn append(
        &mut self,
        batch: &[u8],
        leader_epoch: i32,
        wall_ms: i64,
        check: TransactionCheck,
    ) -> Result<(Offset, Offset), ErrorCode>;

    /// Returns the high watermark, or `None` if this node does not lead the partition in `leader_epoch`. In
    /// that case records appended in that epoch may have been overwritten.
    fn high_watermark(&self, leader_epoch: i32) -> Option<Offset>;
}

/// The data that the log needs to validate a transactional batch.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TransactionCheck {
    /// The verification guard; see [`InTransaction::guard`](crate::InTransaction::guard).
    pub guard: Option<u64>,
    /// The transaction version of a marker.
    pub version: i16,
}

/// Writes `append` as one batch. `sequence` is the base sequence for batches without a producer id.
pub(crate) fn write(
    journal: &mut dyn Journal,
    append: &Append,
    sequence: i32,
    leader_epoch: i32,
    wall_ms: i64,
) -> Result<(Offset, Offset), ErrorCode> {
    let mut check = TransactionCheck::default();
    let mut batch = BatchBuilder::new(0).leader_epoch(leader_epoch);
    match append.transaction {
        None => batch = batch.producer(NO_PRODUCER_ID, NO_PRODUCER_EPOCH, sequence),
        Some(transaction) => {
            let producer = (transaction.producer_id, transaction.producer_epoch);
            if let Some(Marker { commit, coordinator_epoch, transaction_version }) = transaction.marker {
                check.version = transaction_version;
                let marker =
                    end_transaction_batch(0, leader_epoch, wall_ms, producer, commit, coordinator_epoch);
                return journal.append(&marker, leader_epoch, wall_ms, check);
            }
            check.guard = transaction.guard;
            // Sequence numbers are not checked for coordinator writes.
            batch = batch.producer(producer.0, producer.1, 0).transactional(true);
        }
    }
    for record in &append.records {
        batch.append(&NewRecord::new(wall_ms, Some(&record.key), record.value.as_deref()));
    }
    journal.append(&batch.build(), leader_epoch, wall_ms, check)
}
