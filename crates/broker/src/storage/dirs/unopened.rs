//! The partition directories that are not open: their checkpoints, damaged logs, and strays.
//!
//! A stray is a log that was set aside under a `-stray` name. Only an operator deletes it.

use std::path::Path;
use std::sync::Arc;

use ottla_log::{DirKind, Error, Log, PartitionDir, RemovalReason};
use ottla_replica::Checkpoints;
use tracing::warn;
use uuid::Uuid;

use super::Dir;
use crate::alarms::{Alarm, Alarms};

/// The cause of a stray that the metadata does not account for.
pub(crate) const UNASSIGNED: &str =
    "the metadata does not assign it to this broker, and records neither its deletion nor its reassignment";

impl Dir {
    /// Creates the checkpoint files and partition directories that are missing, and raises the alarms for lost checkpoints
    /// and earlier strays. Call it before the first partition is opened.
    pub(crate) fn prepare(&self, all: &[Arc<Dir>], alarms: &Alarms) {
        let created = self.checkpoints.lock().create_missing(&self.unopened.lock());
        match created {
            // Apache Kafka and earlier releases write both files only after their first minute.
            Ok(missing) if missing.len() > 1 && !self.clean => {}
            Ok(_) if self.unopened.lock().is_empty() => {}
            Ok(missing) => {
                for path in missing.iter().map(|kind| self.path().join(kind.file_name())) {
                    let message = format!(
                        "{} was missing or unreadable; its offsets are derived from the logs, so repeat any recent DeleteRecords request; restarting the node ends this alarm",
                        path.display()
                    );
                    alarms.raise(Alarm::LostCheckpoint, path.display(), message);
                }
            }
            Err(error) => {
                warn!("failed to create the checkpoint files in {}: {error}", self.path().display())
            }
        }
        let found = self.log.partitions().unwrap_or_default();
        let missing = self.unopened.lock().missing();
        for (topic, index) in missing {
            // An empty log ends below its recovery point, so it counts as damaged and does not lead other replicas.
            let path = self.log.partition_path(&PartitionDir::current(&*topic, index));
            // A stray may be much older than the checkpoint.
            let is_renamed = |it: &PartitionDir| {
                (&*it.topic, it.partition) == (&*topic, index) && !matches!(it.kind, DirKind::Stray(_))
            };
            let is_moved = all.iter().any(|dir| dir.holds(&topic, index));
            if !is_moved && !found.iter().any(is_renamed) && self.log.disk().create_dir(&path).is_ok() {
                self.unopened.lock().insert(&topic, index);
            }
        }
        for stray in found.iter().filter(|found| matches!(found.kind, DirKind::Stray(_))) {
            self.report_stray(stray, "it was set aside before this start", alarms);
        }
    }

    /// Returns the checkpointed offsets of a partition that is not open.
    pub(crate) fn checkpointed(&self, topic: &Arc<str>, index: i32) -> Checkpoints {
        self.unopened.lock().get(topic, index)
    }

    /// Durably removes the checkpoints of a log that is gone, before another one gets its name.
    pub(crate) fn forget_checkpoints(&self, topic: &Arc<str>, index: i32) -> Result<(), Error> {
        self.unopened.lock().mark_renamed(topic, index);
        if self.checkpointed(topic, index) != Checkpoints::default() {
            self.reset_checkpoints(&[(topic, index)])?;
        }
        self.take_checkpointed(topic, index);
        Ok(())
    }

    /// Records that a partition's log is damaged, so that it is not read again before a restart.
    pub(crate) fn mark_damaged(&self, name: PartitionDir) {
        self.damaged.lock().insert(name);
    }

    /// Adds a partition as if it had been found at startup, and had failed to open.
    #[cfg(test)]
    pub(crate) fn found_damaged(&self, name: PartitionDir) {
        self.unopened.lock().insert(&name.topic.as_str().into(), name.partition);
        self.mark_damaged(name);
    }

    pub(crate) fn has_damaged_logs(&self) -> bool {
        !self.damaged.lock().is_empty()
    }

    pub(crate) fn is_damaged(&self, name: &PartitionDir) -> bool {
        self.damaged.lock().contains(name)
    }

    /// Deletes a partition directory that is not open.
    pub(crate) fn delete_unopened(&self, name: &PartitionDir, reason: RemovalReason) -> Result<(), Error> {
        let doomed = name.with_kind(DirKind::Delete(Uuid::new_v4()));
        if self.log.mark_for_deletion(name, &doomed, reason)? {
            self.schedule_deletion(doomed, 0);
        }
        self.forget(name)
    }

    /// Renames a partition directory that is not open to a stray, and raises an alarm that gives `why`.
    pub(crate) fn set_aside(&self, name: &PartitionDir, why: &str, alarms: &Alarms) -> Result<(), Error> {
        let stray = name.with_kind(DirKind::Stray(Uuid::new_v4()));
        self.log.rename_partition(name, &stray)?;
        self.report_stray(&stray, why, alarms);
        self.forget(name)
    }

    /// Closes a log that the metadata no longer knows, and keeps it as a stray.
    pub(crate) fn keep_as_stray(
        &self,
        mut log: Log,
        (topic, index): (&str, i32),
        alarms: &Alarms,
    ) -> Result<(), Error> {
        let stray = PartitionDir::current(topic, index).with_kind(DirKind::Stray(Uuid::new_v4()));
        log.rename(&stray)?;
        self.report_stray(&stray, UNASSIGNED, alarms);
        log.close()
    }

    /// Forgets a partition directory that was renamed or removed.
    fn forget(&self, name: &PartitionDir) -> Result<(), Error> {
        if name.kind != DirKind::Current {
            self.copies.lock().forget(name);
            return Ok(());
        }
        self.damaged.lock().remove(name);
        self.forget_checkpoints(&name.topic.as_str().into(), name.partition)
    }

    fn report_stray(&self, stray: &PartitionDir, why: &str, alarms: &Alarms) {
        let path = self.log.partition_path(stray);
        let message = format!(
            "the log of {}-{} is kept as {}: {why}; delete that directory once its records are not needed",
            stray.topic,
            stray.partition,
            path.display()
        );
        alarms.raise(Alarm::StrayLog, path.display(), message);
    }

    /// Ends the alarms for this directory's strays and offline logs that are gone.
    pub(crate) fn clear_alarms(&self, alarms: &Alarms) {
        for kind in [Alarm::StrayLog, Alarm::OfflineLog] {
            for subject in alarms.subjects(kind) {
                let path = Path::new(&subject);
                if path.parent() == Some(self.path()) && matches!(self.log.disk().stat(path), Ok(None)) {
                    alarms.clear(kind, &subject);
                }
            }
        }
    }
}
