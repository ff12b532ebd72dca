//! Copies of partitions that are on their way into a directory (`-future`): found, made, opened, given up, taken in.
//!
//! That a copy is there is all that tells the next start of a move.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use ottla_log::{
    CheckpointEntry, CheckpointKind, DirKind, Error, Log, LogConfig, LogDir, OpenOptions, PartitionDir,
};
use ottla_replica::Checkpoints;
use tracing::warn;
use uuid::Uuid;

use super::Dir;
use crate::lifecycle::clock::wall_ms;

/// The copies in one directory.
#[derive(Default)]
pub(super) struct Copies {
    /// Those that an earlier process left, and that nobody has asked for yet.
    found: HashMap<(Arc<str>, i32), PartitionDir>,
    /// Those that are open, or were at a crash: their files are not to be trusted.
    unclosed: HashSet<PartitionDir>,
}

impl Copies {
    /// The newest copy of each partition among `names`, and the others, which are of no use.
    pub(super) fn among(log: &LogDir, names: &[PartitionDir], clean: bool) -> (Copies, Vec<PartitionDir>) {
        let mut all: Vec<&PartitionDir> =
            names.iter().filter(|p| matches!(p.kind, DirKind::Future(_))).collect();
        all.sort_by_cached_key(|name| {
            log.disk().stat(&log.partition_path(name)).ok().flatten().map(|stat| stat.modified_ms)
        });
        let (mut copies, mut spare) = (Copies::default(), Vec::new());
        for name in all {
            spare.extend(copies.found.insert((name.topic.as_str().into(), name.partition), name.clone()));
        }
        if !clean {
            copies.unclosed = copies.found.values().cloned().collect();
        }
        (copies, spare)
    }

    pub(super) fn are_closed(&self) -> bool {
        self.unclosed.is_empty()
    }
}

impl Dir {
    /// The copy of a partition that was on its way here, once.
    pub(crate) fn take_copy(&self, topic: &Arc<str>, index: i32) -> Option<PartitionDir> {
        let found = &mut self.copies.lock().found;
        if found.is_empty() { None } else { found.remove(&(topic.clone(), index)) }
    }

    /// Makes an empty copy, durably.
    pub(crate) fn make_copy(
        &self,
        name: &PartitionDir,
        topic_id: Uuid,
        config: Arc<LogConfig>,
    ) -> Result<(), Error> {
        let options = OpenOptions::new(config, wall_ms(), true);
        let made = Log::create(&self.log, name, Some(topic_id), &options).and_then(|mut copy| {
            copy.flush(wall_ms())?;
            copy.close()
        });
        made.inspect_err(|_| self.discard_copy(name))
    }

    /// Opens a copy; all of it is checked unless it was closed.
    pub(crate) fn open_copy(&self, name: &PartitionDir, config: Arc<LogConfig>) -> Result<Log, Error> {
        let was_closed = self.copies.lock().unclosed.insert(name.clone());
        Ok(Log::open(&self.log, name, &OpenOptions::new(config, wall_ms(), was_closed))?.0)
    }

    /// Closes a copy that the next start is to go on with.
    pub(crate) fn close_copy(&self, name: &PartitionDir, copy: Log) -> Result<(), Error> {
        copy.close()?;
        self.copies.lock().unclosed.remove(name);
        Ok(())
    }

    /// Removes a copy that is not open. No start goes on with it once this returns, unless this directory has failed.
    pub(crate) fn discard_copy(&self, name: &PartitionDir) {
        let path = self.log.partition_path(name);
        let aside = name.with_kind(DirKind::Delete(Uuid::new_v4()));
        // To rename what is not there would be taken for a failure of the disk.
        let discarded = match self.log.disk().stat(&path) {
            Ok(None) => Ok(()),
            _ => match self.log.rename_partition(name, &aside) {
                Err(Error::DiskFull { .. }) => self.log.remove_partition(name),
                renamed => renamed.map(|()| self.doom(aside, 0)),
            },
        };
        match discarded {
            Ok(()) => drop(self.copies.lock().unclosed.remove(name)),
            Err(error) => warn!(
                "cannot remove {}: {error}; a start that finds it goes on with the move",
                path.display()
            ),
        }
    }

    /// Copies of partitions that this node does not have are of no use.
    pub(crate) fn discard_copies(&self) {
        let found = std::mem::take(&mut self.copies.lock().found);
        found.values().for_each(|name| self.discard_copy(name));
    }

    /// Gives a whole copy the name of its partition. From then on a start takes it for the partition, so before that it is
    /// durable, and the checkpoints say so: gaps that compaction once left would else be taken for lost records.
    pub(crate) fn adopt_copy(&self, name: &PartitionDir, copy: &mut Log) -> Result<(), Error> {
        copy.flush(wall_ms())?;
        let said = Checkpoints::of(copy);
        let current = name.with_kind(DirKind::Current);
        if let Err(error) = self.vouch(&current, &said).and_then(|()| copy.rename(&current)) {
            // Nothing of that name lies here, and what comes next must not inherit this.
            let _ = self.lower_checkpoints(&name.topic, name.partition, 0, 0);
            return Err(error);
        }
        self.copies.lock().unclosed.remove(name);
        Ok(())
    }

    /// Has the checkpoints say where a partition begins and how far it is durable, and nothing of a former life here.
    fn vouch(&self, name: &PartitionDir, said: &Checkpoints) -> Result<(), Error> {
        let (topic, partition) = (name.topic.as_str(), name.partition);
        let mut files = self.checkpoints.lock();
        // This counts as a cut: who has asked the logs before does not write over it.
        files.lower(topic, partition, said.recovery_point, 0)?;
        for kind in [CheckpointKind::RecoveryPoint, CheckpointKind::LogStart] {
            let offset = said.of_kind(kind);
            if files.says(kind, topic, partition) != offset {
                let mut entries = self.log.read_checkpoint(kind)?;
                entries.retain(|entry| (&*entry.topic, entry.partition) != (topic, partition));
                entries.extend(offset.map(|offset| CheckpointEntry {
                    topic: topic.into(),
                    partition,
                    offset,
                }));
                let cuts = files.cuts();
                files.write(kind, entries, cuts)?;
            }
        }
        Ok(())
    }

    /// Makes the copy of a partition that lies nowhere else the partition: what it lacks the leader has. Returns whether
    /// there was one.
    pub(crate) fn promote(&self, topic: &Arc<str>, index: i32) -> Result<bool, Error> {
        let Some(copy) = self.take_copy(topic, index) else { return Ok(false) };
        let partition = PartitionDir::current(&**topic, index);
        self.log.rename_partition(&copy, &partition)?;
        self.copies.lock().unclosed.remove(&copy);
        warn!(
            "{copy} in {} is {partition} from now on: the log that it was copied from is not there",
            self.path().display()
        );
        Ok(true)
    }
}
