//! What a log needs in order to hold another cluster's batches: keeping records that may still be truncated as they are, and
//! forgetting the copied producers.

use ottla_base::ids::{LeaderEpoch, Offset};
use ottla_base::import::EPOCH_JUMP;
use ottla_base::mutant;

use super::{Log, LogPrefix};
use crate::error::Error;
use crate::index::FileKind;
use crate::walk::Heads;

/// Whether a batch of leader epoch `next` is so much newer than the previous one that its producers are another cluster's.
#[inline]
pub(super) fn is_jump(previous: Option<LeaderEpoch>, next: LeaderEpoch) -> bool {
    previous.is_some_and(|previous| next.saturating_sub(previous) >= EPOCH_JUMP)
}

impl Log {
    /// Returns the offset of [`Log::set_hold`].
    #[inline]
    pub fn hold(&self) -> Option<Offset> {
        self.hold
    }

    /// Keeps the log fit for a truncation to any offset from `hold` on. Compaction stays below it, and neither retention nor
    /// [`Log::delete_oldest`] raises the log start offset. The hold is not saved.
    pub fn set_hold(&mut self, hold: Option<Offset>) {
        self.hold = hold;
    }

    /// Keeps compaction away from the dirty records until [`Log::confirm`]. A release may have truncated the leader's log below
    /// this one's high watermark.
    pub fn await_confirmation(&mut self) {
        if !mutant::is("unreleased-tail-compacted") {
            self.unconfirmed = 0;
        }
    }

    /// Returns whether a truncation may reopen a transaction of a producer that was forgotten.
    pub(super) fn may_lack_producers(&self) -> bool {
        (self.has_forgotten || self.hold.is_some()) && !mutant::is("truncation-misses-forgotten")
    }

    /// Returns the offset before which a held log may be compacted. `dirty` is the index of the first dirty segment.
    ///
    /// The last batch before the hold stays, because followers and consumers need it to reach the end. So do the transactions
    /// that are open there: a truncation may remove their markers.
    pub(super) fn cleanable_end(&mut self, dirty: usize, now_ms: i64) -> Result<Offset, Error> {
        let Some(hold) = self.hold else { return Ok(Offset::MAX) };
        let at = self.segment_at(hold.saturating_sub(1));
        let base = self.segments[at].base;
        if at <= dirty || mutant::is("hold-ignores-open-transactions") {
            return Ok(base);
        }
        Ok(self.producers_at(base, now_ms)?.first_undecided_offset().unwrap_or(base))
    }

    /// Returns the end of the last local batch before `offset`, or the first segment's base offset if there is none. Returns
    /// `None` if `offset` is inside a batch.
    pub fn batch_end_before(&self, offset: Offset) -> Result<Option<Offset>, Error> {
        for segment in self.segments[..=self.segment_at(offset)].iter().rev().filter(|it| it.size > 0) {
            let files = segment.files(&self.dir, &self.path);
            let (file, position) =
                (files.file(FileKind::Log)?, segment.floor(files, offset.saturating_sub(1))?);
            let (mut heads, mut end) = (Heads::new(files, &*file, position, segment.size), None);
            while let Some(head) = heads.next()?.filter(|head| head.base_offset < offset) {
                if head.last_offset >= offset {
                    return Ok(None);
                }
                end = Some(head.last_offset + 1);
            }
            if end.is_some() {
                return Ok(end);
            }
        }
        Ok(Some(self.segments[0].base))
    }

    /// Makes a truncation durable that has emptied the active segment. A flush syncs only files with unflushed records.
    pub fn sync_emptied_segment(&self) -> Result<(), Error> {
        if self.active().size > 0 {
            return Ok(());
        }
        let files = self.active().files(&self.dir, &self.path);
        self.dir.changed("sync", &files.path_of(FileKind::Log), files.file(FileKind::Log)?.sync())
    }

    /// Returns the end of the copied batches: those whose leader epoch is at least [`EPOCH_JUMP`] below `leader_epoch`.
    pub fn copied_end(&self, leader_epoch: LeaderEpoch) -> Offset {
        let own = self.epochs().iter().find(|entry| !is_jump(Some(entry.epoch), leader_epoch));
        own.map_or(self.end, |entry| entry.start_offset)
    }

    /// Forgets the producers of the [copied batches](Log::copied_end), so that one of this cluster with the same ID is neither
    /// fenced nor taken for a duplicate. A producer with an open transaction stays.
    ///
    /// Call this before a leader appends in `leader_epoch`. A follower's appends and recovery do it by themselves.
    pub fn forget_copied_producers(&mut self, leader_epoch: LeaderEpoch) -> Result<(), Error> {
        if leader_epoch < EPOCH_JUMP {
            return Ok(());
        }
        self.forget_producers_before(self.copied_end(leader_epoch))
    }

    /// Forgets the open transactions whose batches are all deleted and before `offset`. No crash may bring those back.
    ///
    /// A snapshot may still have the transactions, so call this again after a truncation or a restart.
    pub fn forget_deleted_transactions(&mut self, offset: Offset) {
        self.producers.forget_transactions_before(offset.min(self.start));
    }

    pub(super) fn forget_producers_before(&mut self, offset: Offset) -> Result<(), Error> {
        let end = self.end;
        self.has_forgotten = true;
        if !self.producers.forget_before(offset, offset >= end) || self.snapshots.last() != Some(&end) {
            return Ok(());
        }
        // The snapshot would bring them back once the batches before it, which show the jump, are deleted.
        if self.active().base == end {
            match self.write_durable_snapshot(&LogPrefix::new(end, Vec::new(), self.producers.encode())) {
                // A retry would find nothing to forget. The earlier segments have the state, as after a roll on a full disk.
                Err(error) if error.is_transient() && self.segments.len() > 1 => {}
                written => return written,
            }
        }
        self.remove_snapshots(|offset| offset == end)?;
        self.producers.snapshot_offset = self.snapshots.last().copied().unwrap_or(0);
        Ok(())
    }

    /// Returns the leader epoch of the batch before `offset`. At the log start offset, that is the first known epoch.
    pub(super) fn epoch_before(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.epoch_at(offset - 1).or_else(|| self.epoch_at(offset))
    }
}
