//! A leader's log that ends after its last batch. No follower or consumer can fetch up to such a log end offset.

use ottla_log::{Error, Log};
use ottla_records::builder::{BatchBuilder, NewRecord, empty_batch};
use ottla_records::{Batch, Decompressor};
use tracing::{info, warn};

use crate::import::storage;
use crate::{AppendRejection, Host, Replica, TierHold};

impl Replica {
    /// Closes the gap that a leader has if, as a follower, it truncated into a compaction gap or crashed while it crossed one.
    pub(crate) fn repair_log_end(&mut self, host: &impl Host) {
        // During an import, the next offset belongs to the source.
        if !self.is_end_unchecked
            || self.is_damaged()
            || self.config.import().is_some()
            || self.tier_hold() != TierHold::None
        {
            return;
        }
        let closed = self.close_end_gap(host);
        self.is_end_unchecked = closed.is_err();
        match closed {
            Ok(false) => {}
            Ok(true) => {
                info!("the log of {self:?} ended after its last batch; appended a batch without records");
                self.flush_own_appends(host);
            }
            Err(why) => warn!(
                "failed to make sure that the log of {self:?} ends with a batch: {why:?}; retrying at the next retention check"
            ),
        }
    }

    /// Appends a batch without records if the log ends in a gap. Returns whether it did.
    pub(crate) fn close_end_gap(&mut self, host: &impl Host) -> Result<bool, AppendRejection> {
        let Some(log) = &mut self.log else { return Ok(false) };
        if !ends_in_gap(log).map_err(storage)? {
            return Ok(false);
        }
        // A later timestamp would delay retention, and hide the newest record from ListOffsets.
        let newest = log.max_timestamp(&mut Decompressor::new()).ok().flatten();
        let timestamp = newest.map_or_else(|| host.wall_ms(), |newest| newest.timestamp);
        self.write_own(&batch_without_records(timestamp), host).map(|_| true)
    }
}

/// Reads from the disk only if the active segment is empty.
fn ends_in_gap(log: &Log) -> Result<bool, Error> {
    let end = log.log_end();
    Ok(log.local_log_start() < end
        && (log.stored_end() < end || (log.active_base() == end && log.batch_end_before(end)? != Some(end))))
}

/// Builds a batch that takes one offset, like those that compaction leaves.
fn batch_without_records(timestamp: i64) -> Vec<u8> {
    let mut builder = BatchBuilder::new(0);
    builder.append(&NewRecord::new(timestamp, None, None));
    empty_batch(
        Batch::parse(&builder.build()).expect("REPLICA-2 a batch that was built can be parsed").header(),
    )
}
