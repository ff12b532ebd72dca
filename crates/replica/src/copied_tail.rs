//! Keeps the replicas of a copy identical, although leader epochs cannot tell their uncommitted batches apart.
//!
//! Copied batches have the source's leader epochs, and the source deletes and compacts. So two leaders can copy different
//! batches for the same offsets and epoch. Three rules take the place of the divergence check:
//!
//! 1. A leader copies nothing until every in-sync follower has fetched from it. Of two replicas that can be elected, one thus
//!    has a prefix of the other's log, and neither has to truncate records that may be committed.
//! 2. A follower that had not fetched by then must truncate to where the leader began to copy.
//! 3. A follower that cannot be elected may have missed whole leader epochs, so it truncates to its high watermark.
//!
//! The rules do not cover an unclean election, after which replicas can differ below their high watermarks.

use ottla_import::{EPOCH_JUMP, Phase};
use ottla_protocol::ErrorCode;
use ottla_replication::follower::Fetch;
use ottla_replication::leader::Remote;
use ottla_replication::{BrokerId, EpochEnd};

use crate::{Reader, Replica};

/// The progress of these rules in the current leader epoch.
#[derive(Debug)]
pub(crate) enum CopiedTail {
    /// A leader has copied nothing yet, or a follower has nothing to truncate.
    None,
    /// The leader began to copy at `offset`. The `unmatched` followers have not fetched at or before it.
    Appended { offset: i64, unmatched: Vec<BrokerId> },
    /// The follower has copied batches above its high watermark, and does not know yet whether it can be elected.
    Unverified,
    /// The follower truncates once the leader has responded. If the leader is lost, an unclean election may need the batches.
    Discarding,
}

impl Replica {
    /// Returns whether the batches above the high watermark, if there are any, may be copied ones.
    pub(crate) fn may_have_copied_tail(&self) -> bool {
        let Some(log) = &self.log else { return false };
        // A replica that was away during the release sees no import state.
        self.import_phase() == Some(Phase::Copying)
            || (self.leader_epoch >= EPOCH_JUMP && log.high_watermark() < log.copied_end(self.leader_epoch))
    }

    /// Returns whether a new follower has to apply rule 3.
    pub(crate) fn has_unverified_tail(&self) -> bool {
        let Some(log) = &self.log else { return false };
        // Only a log that matched its leader's gets batches after a release. Its high watermark may be lost, and proves nothing.
        let ends_with_copied =
            self.import_phase() == Some(Phase::Copying) || log.copied_end(self.leader_epoch) >= log.log_end();
        log.high_watermark() < log.log_end() && ends_with_copied && self.may_have_copied_tail()
    }

    /// Call this before the leader appends copied batches.
    pub(crate) fn begin_copying(&mut self) -> Result<(), ErrorCode> {
        let (CopiedTail::None, Some(leader)) = (&self.copied_tail, self.leader()) else { return Ok(()) };
        let unmatched: Vec<BrokerId> =
            leader.remotes().iter().filter(|it| it.log_end().is_none()).map(Remote::id).collect();
        if unmatched.iter().any(|id| leader.in_maximal_isr(*id)) {
            return Err(ErrorCode::NotEnoughReplicas);
        }
        self.copied_tail = CopiedTail::Appended { offset: leader.log_end(), unmatched };
        Ok(())
    }
}

impl CopiedTail {
    /// Returns the diverging epoch for a follower whose batches overlap those that this leader has copied.
    #[inline]
    pub(crate) fn divergence(&mut self, fetch: &Fetch, reader: Reader) -> Option<EpochEnd> {
        let (CopiedTail::Appended { offset, unmatched }, Reader::Replica { id, .. }) = (self, reader) else {
            return None;
        };
        let at = unmatched.iter().position(|it| *it == id)?;
        // A follower without leader epochs has truncated to its high watermark.
        let epoch = fetch.last_epoch.filter(|_| fetch.offset > *offset);
        if epoch.is_none() {
            unmatched.swap_remove(at);
        }
        epoch.map(|epoch| EpochEnd { epoch, end_offset: *offset })
    }
}
