//! Rebuilds a lost or damaged `leader-epoch-checkpoint` from the batch headers.

use ottla_base::ids::{LeaderEpoch, Offset};

use super::Log;
use crate::error::Error;
use crate::index::FileKind;
use crate::walk::Heads;

impl Log {
    /// Replaces the leader epochs with those of the local batches. The next flush saves them.
    pub(super) fn rebuild_epochs(&mut self) -> Result<(), Error> {
        self.epochs.forget_file();
        for at in 0..self.segments.len() {
            let next_epoch = self.first_epoch(at + 1)?;
            let segment = &self.segments[at];
            let files = segment.files(&self.dir, &self.path);
            let file = files.file(FileKind::Log)?;
            let mut heads = Heads::new(files, &*file, 0, segment.size);
            while let Some(head) = heads.next()? {
                self.epochs.found(head.leader_epoch, head.base_offset);
                // Epochs never decrease, so the rest of the segment has the same one.
                if Some(head.leader_epoch) == next_epoch {
                    break;
                }
            }
        }
        Ok(())
    }

    /// Whether the first batch, or the one before `offset`, has no leader epoch. An epoch that begins at `offset` may then be
    /// the first one although no record was deleted.
    pub(super) fn has_old_format_before(&self, offset: Offset) -> Result<bool, Error> {
        let is_old = |epoch: LeaderEpoch| epoch < 0;
        if self.first_epoch(0)?.is_some_and(is_old) {
            return Ok(true);
        }
        // Compaction may have left a gap before `offset`, so the index does not lead to that batch.
        for segment in self.segments.iter().rev().filter(|it| it.base < offset) {
            let files = segment.files(&self.dir, &self.path);
            let file = files.file(FileKind::Log)?;
            let (mut heads, mut last) = (Heads::new(files, &*file, 0, segment.size), None);
            while let Some(head) = heads.next()?.filter(|head| head.base_offset < offset) {
                last = Some(head.leader_epoch);
            }
            if let Some(epoch) = last {
                return Ok(is_old(epoch));
            }
        }
        Ok(false)
    }

    /// Returns the epoch of the first batch in the segment at index `at`, which is -1 in the old message formats.
    fn first_epoch(&self, at: usize) -> Result<Option<LeaderEpoch>, Error> {
        let Some(segment) = self.segments.get(at).filter(|segment| segment.size > 0) else { return Ok(None) };
        let files = segment.files(&self.dir, &self.path);
        let file = files.file(FileKind::Log)?;
        let head = Heads::new(files, &*file, 0, segment.size).next()?;
        Ok(head.map(|head| head.leader_epoch))
    }
}
