//! Making a raised log start offset durable, so that no crash or clean election undoes DeleteRecords.
//!
//! The leader responds when it and every electable follower have the offset in their checkpoint files. A follower
//! therefore reports only its durable log start offset. The host writes the file in the background.

use ottla_base::mutant;
use ottla_log::{Log, OpenOptions};
use ottla_protocol::ErrorCode;

use crate::Replica;
use crate::role::Role;

/// The progress of the log start offset towards the checkpoint file.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LogStartCheckpoint {
    /// No crash brings back the records before this offset. `i64::MAX` if the host keeps no checkpoints.
    durable: i64,
    /// The log start offset that was found at startup, which may not be in the checkpoint file.
    recovered: i64,
    /// The offset that DeleteRecords, the leader or tiered retention waits for. Other retention is left to the periodic checkpoint.
    wanted: i64,
    /// The offset that is being written.
    writing: Option<i64>,
}

impl LogStartCheckpoint {
    pub(crate) const UNTRACKED: LogStartCheckpoint =
        LogStartCheckpoint { durable: i64::MAX, recovered: 0, wanted: 0, writing: None };

    /// Returns the part of `log_start` that is durable.
    #[inline]
    pub(crate) fn durable(&self, log_start: i64) -> i64 {
        if mutant::is("deletion-not-durable") { log_start } else { self.durable.min(log_start) }
    }

    /// Returns the offset before which a restart finds no records.
    pub(crate) fn deleted_end(&self) -> i64 {
        self.durable.max(self.recovered)
    }

    /// Asks for `log_start`, which the log has reached, to become durable.
    #[inline]
    pub(crate) fn want(&mut self, log_start: i64) {
        self.wanted = self.wanted.max(log_start);
    }

    /// Records that the checkpoint was lowered to at most `offset`.
    pub(crate) fn lowered(&mut self, offset: i64) {
        self.wanted = self.wanted.min(offset);
        self.recovered = self.recovered.min(offset);
        self.writing = self.writing.map(|writing| writing.min(offset));
        if self.durable != i64::MAX {
            self.durable = self.durable.min(offset);
        }
    }
}

impl Replica {
    /// Makes DeleteRecords wait for the log start offset checkpoint, which has `checkpointed` for this partition. The host
    /// must then check [`Replica::is_log_start_checkpoint_due`] whenever it calls [`Replica::take_effects`].
    pub fn track_log_start(&mut self, checkpointed: Option<i64>) {
        self.log_start.recovered = self.log.as_ref().map_or(0, Log::log_start);
        self.log_start.durable = checkpointed.unwrap_or(0).clamp(0, self.log_start.recovered);
        // Until the file has it again, the leader epochs are the only copy.
        if checkpointed == Some(OpenOptions::LOST) {
            self.log_start.want(self.log_start.recovered);
        }
    }

    /// Returns whether [`Replica::begin_log_start_checkpoint`] has an offset to write.
    #[inline]
    #[must_use]
    pub fn is_log_start_checkpoint_due(&self) -> bool {
        let LogStartCheckpoint { durable, wanted, writing, .. } = self.log_start;
        wanted > durable && writing.is_none() && self.log.is_some()
    }

    /// Returns the offset for [`CheckpointFiles::set_log_starts`](crate::CheckpointFiles::set_log_starts), if one is due.
    /// The log first saves a second copy, which waits for the disk.
    /// Write it without the replica's lock, then call [`Replica::end_log_start_checkpoint`].
    pub fn begin_log_start_checkpoint(&mut self) -> Option<i64> {
        let offset = self.log.as_ref().filter(|_| self.is_log_start_checkpoint_due())?.log_start();
        // A failure takes the directory offline, which the caller's write reports.
        let _ = self.log.as_mut().map(Log::save_log_start);
        self.log_start.writing = Some(offset);
        Some(offset)
    }

    /// Takes the result of the write. If it was not written, the checkpoint is due again.
    pub fn end_log_start_checkpoint(&mut self, is_written: bool) {
        let Some(offset) = self.log_start.writing.take().filter(|_| is_written) else { return };
        self.log_start.durable = self.log_start.durable.max(offset);
        self.forget_deleted_transactions(self.leader_epoch);
        self.effects.wakes = true;
        // The next fetch reports it to the leader.
        self.effects.asks_anew |= matches!(self.role, Role::Follows(_));
    }

    /// Returns the low watermark for a DeleteRecords request, which is complete once that has reached `offset`. Call it
    /// again whenever [`Effects::wakes`](crate::Effects::wakes) is set.
    ///
    /// # Errors
    /// NOT_LEADER_OR_FOLLOWER. NOT_ENOUGH_REPLICAS_AFTER_APPEND if the ISR is below `min.insync.replicas`, so that a replica
    /// which is down and still has the records may be elected.
    pub fn deletion_progress(&self, offset: i64) -> Result<i64, ErrorCode> {
        let leader = self.leader().ok_or(ErrorCode::NotLeaderOrFollower)?;
        let low_watermark = leader.electable_log_start();
        if low_watermark < offset && leader.is_under_min_isr() {
            return Err(ErrorCode::NotEnoughReplicasAfterAppend);
        }
        Ok(self.log_start.durable(low_watermark))
    }
}
