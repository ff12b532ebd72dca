//! Gives a future replica the state that copying the current log's records does not carry.

use ottla_base::ids::{Offset, ProducerId};

use super::{Log, LogPrefix};
use crate::error::Error;
use crate::producers::ProducerEntry;

impl Log {
    /// Returns the producer state that a copy which starts at `offset` cannot get from the batches. This does no I/O.
    pub fn producers_before(&self, offset: Offset) -> Vec<(ProducerId, ProducerEntry)> {
        let mut producers: Vec<_> = self.producers.iter().map(|(id, entry)| (id, entry.clone())).collect();
        // The offset of a producer's last marker is unknown, but it is before the log end.
        producers.retain_mut(|(_, entry)| entry.rewind(offset) || offset >= self.end);
        producers
    }

    /// Durably replaces the producer state of an empty log with the result of [`Log::producers_before`]. Recovery and
    /// truncations rebuild the state from snapshots, so every snapshot of a copy must have these producers.
    ///
    /// # Panics
    /// If the log has batches.
    pub fn inherit_producers(
        &mut self,
        producers: Vec<(ProducerId, ProducerEntry)>,
        now_ms: i64,
    ) -> Result<(), Error> {
        assert!(self.size() == 0, "LOG-42: the future replica {} is not empty", self.path.display());
        if producers.is_empty() && self.producers.is_empty() && self.snapshots.is_empty() {
            return Ok(());
        }
        let (base, end) = (self.active().base, self.end);
        self.remove_snapshots(|offset| offset != base)?;
        self.producers.load(base, producers, now_ms, self.config.producer_id_expiration_ms);
        self.producers.end_offset = end;
        self.write_durable_snapshot(&LogPrefix::new(base, Vec::new(), self.producers.encode()))
    }

    /// Takes over the state of `before` that copying its records does not carry: the log start offset, the
    /// high watermark, epochs without records, producers whose records were deleted, and the configuration.
    ///
    /// Flushes still pending for `before` are ignored by this log. `before` loses its producer state and must
    /// not be appended to again.
    ///
    /// # Panics
    /// If the two logs have different end offsets.
    pub fn take_over_from(&mut self, before: &mut Log) {
        assert_eq!(
            self.end,
            before.end,
            "LOG-29: the future replica {} has not caught up",
            self.path.display()
        );
        self.follow_log_start(before.start);
        self.set_tiered(before.is_tiered);
        let latest = self.latest_epoch();
        for entry in
            before.epochs.entries().iter().filter(|entry| latest.is_none_or(|last| entry.epoch > last))
        {
            self.epochs.assign(entry.epoch, entry.start_offset);
        }
        let snapshot_offset = self.producers.snapshot_offset;
        self.producers = std::mem::take(&mut before.producers);
        self.producers.snapshot_offset = snapshot_offset;
        self.set_high_watermark(before.high_watermark);
        self.unconfirmed = before.unconfirmed;
        self.is_partial_copy = before.is_partial_copy;
        self.hold = before.hold;
        self.floor = before.floor;
        self.inventory.is_kept = before.inventory.is_kept;
        self.is_state_incomplete = before.is_state_incomplete;
        self.has_forgotten |= before.has_forgotten;
        self.truncations = before.truncations.wrapping_add(1);
        self.config = before.config.clone();
    }
}
