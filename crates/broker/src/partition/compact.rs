//! Compaction of one partition: its lock is held for moments only.
//!
//! A partition that moves to another directory is not compacted: its copy may have a record already, and would never get the
//! tombstone or the marker that goes with it.

use std::sync::Arc;

use ottla_log::{CheckpointKind, Compactor, Error, FlushWork, Flushed};
use ottla_replica::{Backlog, Cleaning, Compacted, Holder, Replica, Turn};

use super::Partition;
use crate::lifecycle::clock::wall_ms;
use crate::metadata::topic_names;
use crate::storage::dirs::Dir;

/// From this size on the coordinators' own logs are compacted without waiting for `segment.bytes`, so that a group that
/// commits for weeks costs no more than its offsets.
const COORDINATORS_BYTES: u32 = 1 << 20;

/// A partition in the directory where its compaction began, and who writes the checkpoints of all directories.
struct Held<'a> {
    partition: &'a Partition,
    dir: Arc<Dir>,
    write_checkpoint: &'a dyn Fn(CheckpointKind),
}

impl Holder for Held<'_> {
    fn lend<R>(&mut self, act: impl FnOnce(&mut Replica) -> R) -> Option<R> {
        let mut state = self.partition.state.lock();
        // In another directory lies another log of the same records.
        let stays = Arc::ptr_eq(&state.dir, &self.dir) && state.relocation.is_none();
        stays.then(|| act(&mut state.replica))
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
}

impl Partition {
    /// Whether its topic is compacted, and it is there and does not move.
    pub(crate) fn is_compacted(&self) -> bool {
        let state = self.state.lock();
        state.replica.is_compacted() && state.relocation.is_none()
    }

    /// How much there is to compact; nothing where the topic is not compacted, or while it moves.
    pub(crate) fn backlog(&self, now_ms: i64) -> Result<Option<Backlog>, Error> {
        let is_coordinators = [topic_names::OFFSETS, topic_names::TRANSACTIONS].contains(&&*self.topic);
        let mut state = self.state.lock();
        if state.relocation.is_some() {
            return Ok(None);
        }
        state.replica.backlog(is_coordinators.then_some(COORDINATORS_BYTES), now_ms)
    }

    /// Compacts it, as long as `pace` lets it. `None` if that ended it, or there was nothing to do.
    pub(crate) fn compact(
        &self,
        tools: &mut Compactor,
        pace: &mut dyn FnMut(usize) -> bool,
        write_checkpoint: &dyn Fn(CheckpointKind),
    ) -> Result<Option<Compacted>, Error> {
        let dir = self.state.lock().dir.clone();
        let mut held = Held { partition: self, dir, write_checkpoint };
        let mut cleaning = Cleaning::default();
        loop {
            match cleaning.turn(&mut held, tools, pace)? {
                Turn::GoesOn => {}
                Turn::Done(compacted) => return Ok(Some(compacted)),
                Turn::Stopped => return Ok(None),
            }
        }
    }
}
