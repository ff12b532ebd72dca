//! Log compaction of one partition. The partition lock is held only briefly.
//!
//! A partition that is moving to another log directory is not compacted: the future log may already contain a record,
//! and would never receive the tombstone or transaction marker that belongs to it.

use std::sync::Arc;

use ottla_log::{CheckpointKind, Compactor, Error, FlushWork, Flushed};
use ottla_replica::{Backlog, Cleaning, CleaningStep, Compacted, Replica, ReplicaOwner};

use super::Partition;
use crate::lifecycle::clock::wall_ms;
use crate::metadata::topic_names;
use crate::storage::dirs::Dir;

/// The size at which coordinator logs are compacted without waiting for `segment.bytes`. This keeps the log
/// of a group that commits for weeks close to the size of its offsets.
const COORDINATOR_COMPACTION_BYTES: u32 = 1 << 20;

/// The cleaner's access to a partition, valid while the partition stays in `dir`.
struct CleanerAccess<'a> {
    partition: &'a Partition,
    dir: Arc<Dir>,
    write_checkpoint: &'a dyn Fn(CheckpointKind),
}

impl ReplicaOwner for CleanerAccess<'_> {
    fn lend<R>(&mut self, action: impl FnOnce(&mut Replica) -> R) -> Option<R> {
        let mut state = self.partition.state.lock();
        // After a move the replica has a different log, so stop.
        let stays = Arc::ptr_eq(&state.dir, &self.dir) && self.partition.relocation().is_none();
        stays.then(|| action(&mut state.replica))
    }

    fn flush(&mut self, work: FlushWork) -> Result<Flushed, Error> {
        self.dir.log().flusher().flush(work)
    }

    fn write_checkpoint(&mut self, kind: CheckpointKind) {
        (self.write_checkpoint)(kind);
    }

    fn wall_ms(&self) -> i64 {
        wall_ms()
    }

    fn is_fully_replicated(&self) -> bool {
        self.partition.is_fully_replicated()
    }
}

impl Partition {
    /// See [`ReplicaOwner::is_fully_replicated`].
    pub(super) fn is_fully_replicated(&self) -> bool {
        let has_lease = self.brokers.now_ms() < self.io.load().lease(false).until_ms();
        self.brokers.is_fully_replicated(self.topic_id, self.index, has_lease)
    }

    /// Returns whether the partition is open, has a compacting cleanup policy and is not moving.
    pub(crate) fn is_compacted(&self) -> bool {
        let state = self.state.lock();
        state.replica.is_compacted() && self.relocation().is_none()
    }

    /// Returns the compaction backlog, or `None` if the topic is not compacted or the partition is moving.
    pub(crate) fn backlog(&self, now_ms: i64) -> Result<Option<Backlog>, Error> {
        let is_coordinator_topic = [topic_names::OFFSETS, topic_names::TRANSACTIONS].contains(&&*self.topic);
        let mut state = self.state.lock();
        if self.relocation().is_some() {
            return Ok(None);
        }
        state.replica.backlog(is_coordinator_topic.then_some(COORDINATOR_COMPACTION_BYTES), now_ms)
    }

    /// Compacts the partition. Returns `None` if `throttle` aborted the run or there was nothing to do.
    pub(crate) fn compact(
        &self,
        compactor: &mut Compactor,
        throttle: &mut dyn FnMut(usize) -> bool,
        write_checkpoint: &dyn Fn(CheckpointKind),
    ) -> Result<Option<Compacted>, Error> {
        let dir = self.state.lock().dir.clone();
        let mut access = CleanerAccess { partition: self, dir, write_checkpoint };
        let mut cleaning = Cleaning::default();
        loop {
            match cleaning.step(&mut access, compactor, throttle)? {
                CleaningStep::GoesOn => {}
                CleaningStep::Done(compacted) => {
                    self.note_kept_tombstones(cleaning.has_kept_expired());
                    return Ok(Some(compacted));
                }
                CleaningStep::Stopped => return Ok(None),
            }
        }
    }
}
