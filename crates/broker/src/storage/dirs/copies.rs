//! Future logs (`-future` directories): the copies of partitions that are moving into a log directory.
//!
//! The future log is the only record of a move that survives a restart.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use ottla_log::{
    CheckpointEntry, CheckpointKind, DirKind, Error, Log, LogConfig, LogDir, OpenOptions, PartitionDir,
    RemovalReason,
};
use ottla_replica::{CheckpointFiles, Checkpoints};
use tracing::warn;
use uuid::Uuid;

use super::Dir;
use crate::lifecycle::clock::wall_ms;

/// The copies in one directory.
#[derive(Default)]
pub(super) struct Copies {
    /// Future logs found at startup and not yet claimed.
    found: HashMap<(Arc<str>, i32), PartitionDir>,
    /// Future logs that are open, or were open at a crash, and so would need recovery.
    unclosed: HashSet<PartitionDir>,
}

impl Copies {
    /// Returns the newest future log of each partition in `names`, and separately the obsolete ones.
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

    /// Forgets a future log that was renamed or removed.
    pub(super) fn forget(&mut self, name: &PartitionDir) {
        self.unclosed.remove(name);
    }

    pub(super) fn are_closed(&self) -> bool {
        self.unclosed.is_empty()
    }
}

impl Dir {
    /// Claims the future log of a partition, if one was found at startup.
    pub(crate) fn take_copy(&self, topic: &Arc<str>, index: i32) -> Option<PartitionDir> {
        let found = &mut self.copies.lock().found;
        if found.is_empty() { None } else { found.remove(&(topic.clone(), index)) }
    }

    /// Returns the future log that [`Dir::promote`] would use.
    pub(crate) fn found_copy(&self, topic: &Arc<str>, index: i32) -> Option<PartitionDir> {
        self.copies.lock().found.get(&(topic.clone(), index)).cloned()
    }

    /// Keeps new logs from being opened here until the guard is dropped, so that none takes the name of a log that has moved
    /// away before that one is deleted. It never waits for the disk.
    pub(crate) fn begin_departure(&self) -> impl Drop {
        self.departures.read_recursive()
    }

    /// Waits until the old logs of the partitions that have moved away are deleted.
    pub(crate) fn wait_for_departures(&self) {
        drop(self.departures.write());
    }

    /// Makes an empty copy, durably.
    pub(crate) fn create_future_log(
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
        made.inspect_err(|_| self.discard_future_log(name))
    }

    /// Opens a future log, recovering it fully unless it was closed cleanly. It may be [damaged](Log::is_damaged).
    pub(crate) fn open_future_log(&self, name: &PartitionDir, config: Arc<LogConfig>) -> Result<Log, Error> {
        self.wait_for_departures();
        let was_closed = self.copies.lock().unclosed.insert(name.clone());
        let options = OpenOptions::new(config, wall_ms(), was_closed);
        Ok(Log::open_repairable(&self.log, name, &options, None, true)?.0)
    }

    /// Closes a future log so that the move resumes after a restart.
    pub(crate) fn close_copy(&self, name: &PartitionDir, copy: Log) -> Result<(), Error> {
        copy.close()?;
        self.copies.lock().unclosed.remove(name);
        Ok(())
    }

    /// Removes a future log that is not open. Unless the directory has failed, the move will not resume after
    /// a restart.
    pub(crate) fn discard_future_log(&self, name: &PartitionDir) {
        let path = self.log.partition_path(name);
        // Renaming a missing directory would count as a disk failure.
        let discarded = match self.log.disk().stat(&path) {
            Ok(None) => Ok(()),
            _ => self.delete_unopened(name, RemovalReason::MoveAbandoned),
        };
        match discarded {
            Ok(()) => drop(self.copies.lock().unclosed.remove(name)),
            Err(error) => warn!(
                "failed to remove the future log {}: {error}; the move will resume after a restart",
                path.display()
            ),
        }
    }

    /// Returns the future logs that no partition has claimed.
    pub(crate) fn found_copies(&self) -> Vec<PartitionDir> {
        self.copies.lock().found.values().cloned().collect()
    }

    /// Renames a caught-up future log to its partition's name. It is flushed and checkpointed first;
    /// otherwise recovery would mistake compaction gaps for lost records.
    ///
    /// `assign` makes the partition one of this directory's. Until then the periodic checkpoints wait, because they would omit it.
    pub(crate) fn adopt_future_log(
        &self,
        name: &PartitionDir,
        copy: &mut Log,
        assign: impl FnOnce(),
    ) -> Result<(), Error> {
        copy.flush(wall_ms())?;
        let checkpointed = Checkpoints::of(copy);
        let current = name.with_kind(DirKind::Current);
        let mut files = self.checkpoints.lock();
        let adopted = self
            .write_checkpoints_for(&mut files, &current, &checkpointed)
            .and_then(|()| copy.rename(&current))
            .map(|()| assign());
        drop(files);
        if let Err(error) = adopted {
            // The partition is not here after all, so a later log with its name must not inherit the
            // checkpoints.
            let _ = self.reset_checkpoints(&[(&name.topic, name.partition)]);
            return Err(error);
        }
        self.copies.lock().unclosed.remove(name);
        Ok(())
    }

    /// Checkpoints a partition's log start offset and recovery point, replacing any stale entries.
    fn write_checkpoints_for(
        &self,
        files: &mut CheckpointFiles,
        name: &PartitionDir,
        checkpointed: &Checkpoints,
    ) -> Result<(), Error> {
        let (topic, partition) = (name.topic.as_str(), name.partition);
        // This counts as a truncation, so a concurrent writer with older offsets will not overwrite the file.
        files.lower(topic, partition, checkpointed.recovery_point, 0)?;
        for kind in [CheckpointKind::RecoveryPoint, CheckpointKind::LogStart] {
            let offset = checkpointed.of_kind(kind);
            if files.offset(kind, topic, partition) != offset {
                let mut entries = self.log.read_checkpoint(kind)?;
                entries.retain(|entry| (&*entry.topic, entry.partition) != (topic, partition));
                entries.extend(offset.map(|offset| CheckpointEntry {
                    topic: topic.into(),
                    partition,
                    offset,
                }));
                let truncations = files.truncations();
                files.write(kind, entries, truncations)?;
            }
        }
        Ok(())
    }

    /// Promotes a future log whose source no longer exists, if there is one. The rest is fetched from the leader.
    pub(crate) fn promote(&self, topic: &Arc<str>, index: i32) -> Result<(), Error> {
        let Some(copy) = self.found_copy(topic, index) else {
            return Ok(());
        };
        let partition = PartitionDir::current(&**topic, index);
        self.log.rename_partition(&copy, &partition)?;
        self.take_copy(topic, index);
        self.copies.lock().forget(&copy);
        self.unopened.lock().insert(topic, index);
        warn!(
            "promoted the future log {copy} in {} to {partition}: its source log is missing",
            self.path().display()
        );
        Ok(())
    }
}
