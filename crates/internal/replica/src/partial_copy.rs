//! Keeps a new replica of a compacted topic from missing a tombstone or a transaction marker.
//!
//! Tombstones and markers expire only while every replica is in the ISR, so a replica that has once been in sync misses none. A new
//! or emptied replica was not there when they expired. Each replica compacts at its own pace, so one leader may still have a
//! deleted value while the next has removed both the value and its tombstone. A copy from the two would keep the value for ever.
//!
//! Until it joins the ISR, such a *partial copy* therefore accepts compacted batches only from the leader that it has all of its
//! records from, and otherwise starts again. Its high watermark is checkpointed as 0, which identifies it after a restart.

use ottla_base::mutant;
use ottla_log::Log;
use ottla_records::Entry;
use ottla_replication::BrokerId;

use crate::{Host, Replica};

/// The leader that a log has all of its records from.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CopySource {
    leader: BrokerId,
    leader_epoch: i32,
}

impl CopySource {
    /// Returns whether `later` has the same log. In a skipped leader epoch, the broker may have lost and copied it.
    fn continues_in(self, later: CopySource) -> bool {
        self.leader == later.leader && later.leader_epoch <= self.leader_epoch.saturating_add(1)
    }
}

/// What a follower does with fetched records.
pub(crate) enum CopyStep {
    Append,
    /// Fetch them again later, because the metadata does not show yet whether the replica can be elected.
    AwaitMetadata,
    /// Truncate the log to its start.
    Restart,
}

/// Returns whether a log that was just opened is a partial copy, or has lost committed records. An unknown high watermark counts as
/// such.
pub(crate) fn is_partial(log: &Log, checkpointed_high_watermark: i64) -> bool {
    checkpointed_high_watermark <= log.log_start() || checkpointed_high_watermark > log.log_end()
}

/// Returns whether every offset of these batches has a record, from `next` on.
fn is_gapless(mut batches: &[u8], mut next: i64) -> bool {
    while let Ok(entry) = Entry::parse(batches) {
        // The header of an old message does not show how many records it wraps.
        let count = entry.as_batch().map_or(1, |batch| i64::from(batch.count));
        if entry.last_offset() >= next.saturating_add(count) {
            return false;
        }
        next = entry.last_offset().saturating_add(1);
        batches = &batches[entry.bytes().len()..];
    }
    true
}

impl Replica {
    /// Decides whether a follower may append these records of its leader.
    pub(crate) fn check_copy(&mut self, records: &[u8], leader_watermark: i64, host: &impl Host) -> CopyStep {
        let Some(follower) = self.follower().filter(|_| self.config.cleanup.compact) else {
            return CopyStep::Append;
        };
        let source = CopySource { leader: follower.leader(), leader_epoch: follower.leader_epoch() };
        let is_electable = host.is_electable(source.leader_epoch);
        let Some(log) = &mut self.log else { return CopyStep::Append };
        if is_electable == Some(true) {
            log.set_partial_copy(false);
            self.copy_source = None;
            return CopyStep::Append;
        }
        // A replica that is added again may have kept its log while it was none.
        let is_empty = log.log_start() == log.log_end();
        if is_empty || host.is_being_added() {
            log.set_partial_copy(true);
        }
        let has_one_source = is_empty || self.copy_source.is_some_and(|known| known.continues_in(source));
        self.copy_source = has_one_source.then_some(source);
        // No leader compacts beyond its high watermark, and a replica that has reached it may already be in the ISR.
        let has_caught_up = log.log_end() >= leader_watermark;
        let is_safe =
            has_one_source || has_caught_up || !log.is_partial_copy() || is_gapless(records, log.log_end());
        match is_electable {
            _ if is_safe || mutant::is("copy-mixes-leaders") => CopyStep::Append,
            None => CopyStep::AwaitMetadata,
            Some(_) => CopyStep::Restart,
        }
    }

    /// Makes the log a partial copy after it has lost records that may have been committed. Their tombstones may have expired.
    pub(crate) fn copy_again(&mut self) {
        self.copy_source = None;
        if let Some(log) = self.log.as_mut().filter(|log| log.config().compact) {
            log.set_partial_copy(true);
        }
    }

    /// Ends a partial copy if the replica leads or can be elected.
    pub(crate) fn complete_copy(&mut self, host: &impl Host) {
        let is_partial = self.log.as_ref().is_some_and(Log::is_partial_copy);
        if is_partial
            && (self.leader().is_some() || host.is_electable(self.leader_epoch) == Some(true))
            && let Some(log) = &mut self.log
        {
            log.set_partial_copy(false);
            self.copy_source = None;
        }
    }
}
