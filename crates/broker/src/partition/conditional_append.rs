//! Appends that succeed only if the log ends at a given offset. The schema registry and mirrors order their writers with them.
//!
//! The condition is in two fields of the batch header that the leader overwrites and the CRC does not cover. The base offset
//! is [`MARKER`] followed by the expected log end offset, and the partition leader epoch is that of the log's last batch.
//! Apache Kafka and earlier releases reject a base offset other than 0, so they never append such a batch unconditionally.

use std::sync::Arc;

use ottla_protocol::ErrorCode;
use ottla_records::BatchHeader;

use super::append::with_compression_buffers;
use super::{AppendRejection, Appended, Partition, State};
use crate::lifecycle::clock::wall_ms;

/// The two high bytes of the base offset.
const MARKER: [u8; 2] = *b"OT";
const OFFSET_MASK: i64 = (1 << 48) - 1;

/// Where the log must end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct AppendCondition {
    pub(crate) end_offset: i64,
    /// The leader epoch of the last batch, or -1 if there is none or it has none.
    pub(crate) last_epoch: i32,
}

impl AppendCondition {
    /// The error if the log ends elsewhere.
    pub(crate) const UNMET: ErrorCode = ErrorCode::OutOfOrderSequenceNumber;

    /// Returns the condition of a produced batch.
    #[inline]
    pub(crate) fn of(batch: &[u8]) -> Option<AppendCondition> {
        if !batch.starts_with(&MARKER) {
            return None;
        }
        let header = BatchHeader::parse(batch).ok()?;
        Some(AppendCondition {
            end_offset: header.base_offset & OFFSET_MASK,
            last_epoch: header.partition_leader_epoch,
        })
    }

    /// Puts the condition into a batch.
    pub(crate) fn write(self, batch: &mut [u8]) {
        batch[..8].copy_from_slice(&self.end_offset.to_be_bytes());
        batch[..MARKER.len()].copy_from_slice(&MARKER);
        batch[12..16].copy_from_slice(&self.last_epoch.to_be_bytes());
    }

    /// Turns a batch that has a condition into an ordinary one.
    pub(super) fn erase(batch: &mut [u8]) {
        batch[..8].fill(0);
    }

    fn holds(self, state: &State) -> bool {
        // A replica that does not lead rejects the append with another error.
        let Some(log) = state.replica.log().filter(|_| state.replica.leader().is_some()) else { return true };
        log.log_end() == self.end_offset
            && (self.last_epoch < 0 || log.epoch_at(self.end_offset - 1) == Some(self.last_epoch))
    }
}

impl Partition {
    /// Like [`Partition::append_produced`], with a condition that is checked under the same lock as the append.
    pub(super) fn append_if(
        self: &Arc<Self>,
        condition: AppendCondition,
        records: &[u8],
        acks: i16,
    ) -> Result<Appended, AppendRejection> {
        let lock = || Some(self.state.lock()).filter(|state| condition.holds(state));
        with_compression_buffers(|buffers| self.append_with(lock, records, acks, wall_ms(), buffers, None))?
            .ok_or(AppendRejection::Code(AppendCondition::UNMET))
    }
}
