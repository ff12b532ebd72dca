//! Promotes a future replica to replace the current log.

use super::Log;

impl Log {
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
        self.hold = before.hold;
        self.has_forgotten |= before.has_forgotten;
        self.truncations = before.truncations.wrapping_add(1);
        self.config = before.config.clone();
    }
}
