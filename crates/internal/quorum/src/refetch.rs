//! Replaces a damaged metadata log with the leader's, when the node starts.
//!
//! The damaged files are kept under other names, and the node starts with an empty log. A voter has acknowledged records that it
//! then lacks, so it could help to elect a leader without them. It therefore [abstains](ottla_raft::Node::new_abstaining) until it
//! has caught up. A marker file keeps that through a restart.

use std::io;
use std::path::{Path, PathBuf};

use ottla_base::ids::{Offset, TimestampMs};
use ottla_log::fs::{Disk, OpenMode};
use ottla_log::{LogDir, LogIdentity, PartitionDir};
use ottla_raft::{Config, RestoreError};

use crate::replica::QuorumError;

use crate::{METADATA_DIRECTORY, files};

/// Exists while the node abstains.
pub(crate) const ABSTAINING: &str = "ottla-abstaining";
/// Exists while the damaged files are renamed, so that a crash leaves no part of them in use.
pub(crate) const SETTING_ASIDE: &str = "ottla-setting-aside";

/// Returns whether the others can elect a leader without this node.
pub(crate) fn has_other_source(config: &Config) -> bool {
    !config.can_become_voter || config.static_voters.len() >= 3 || config.bootstrap.len() >= 3
}

/// Returns whether a file of the directory is a part of the log, or a snapshot.
pub(crate) fn is_of_log(name: &str) -> bool {
    name.starts_with(|first: char| first.is_ascii_digit()) || name == "leader-epoch-checkpoint"
}

/// Returns whether `error` means that a file is damaged or missing.
pub(crate) fn is_damage(error: &QuorumError) -> bool {
    matches!(
        error,
        QuorumError::Log(ottla_log::Error::Corrupt { .. })
            | QuorumError::Restore(RestoreError::MissingSnapshot { .. })
            | QuorumError::Corrupt { .. }
            | QuorumError::Damaged { .. }
            | QuorumError::Gap { .. }
    ) || matches!(error, QuorumError::Snapshot(error) if error.is_damage())
}

/// The directory of the metadata log, before the log is opened.
pub(crate) struct MetadataFiles<'a> {
    pub(crate) log_dir: &'a LogDir,
    pub(crate) path: &'a Path,
}

impl MetadataFiles<'_> {
    fn disk(&self) -> &dyn Disk {
        &**self.log_dir.disk()
    }

    fn error(&self, action: &'static str) -> impl Fn(io::Error) -> QuorumError {
        move |source| ottla_log::Error::Io { action, path: self.path.to_owned(), source }.into()
    }

    fn names(&self) -> Result<Vec<String>, QuorumError> {
        match self.disk().list(self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            listed => Ok(listed
                .map_err(self.error("list"))?
                .into_iter()
                .filter_map(|it| it.name.into_string().ok())
                .collect()),
        }
    }

    fn has(&self, name: &str) -> Result<bool, QuorumError> {
        Ok(self.disk().stat(&self.path.join(name)).map_err(self.error("look into"))?.is_some())
    }

    /// Returns the offset that the log must reach, as far as its other files show. Opening it changes those.
    pub(crate) fn known_end(&self, is_clean: bool) -> Result<Offset, QuorumError> {
        let names = self.names()?;
        if names.is_empty() {
            return Ok(0);
        }
        // A clean shutdown leaves a producer snapshot at the log end offset.
        let snapshots = names.iter().filter_map(|name| name.strip_suffix(".snapshot")?.parse().ok());
        let closed_end = snapshots.filter(|_| is_clean).max().unwrap_or(0);
        let partition = PartitionDir::parse(METADATA_DIRECTORY).expect("the metadata directory's name");
        let had_records = LogIdentity::read(self.log_dir, &partition)?.latest_epoch.is_some();
        Ok(closed_end.max(had_records.into()))
    }

    /// Returns whether the node abstains. Finishes an interrupted [`MetadataFiles::set_aside`] first.
    pub(crate) fn is_abstaining(&self, now: TimestampMs) -> Result<bool, QuorumError> {
        if self.has(SETTING_ASIDE)? {
            self.set_aside(now)?;
        }
        self.has(ABSTAINING)
    }

    /// Renames the log and the snapshots, and makes the node abstain. Returns the pattern of the new names.
    pub(crate) fn set_aside(&self, now: TimestampMs) -> Result<PathBuf, QuorumError> {
        self.create(SETTING_ASIDE)?;
        let kept = |name: &str| self.path.join(format!("damaged-{now}-{name}.kept"));
        for name in self.names()?.into_iter().filter(|name| is_of_log(name)) {
            self.disk()
                .rename(&self.path.join(&name), &kept(&name))
                .map_err(self.error("rename a file in"))?;
        }
        let renamed = files::rename(self.disk(), &self.path.join(SETTING_ASIDE), &self.path.join(ABSTAINING));
        renamed.map_err(self.error("rename a file in")).map(|()| kept("*"))
    }

    pub(crate) fn begin_abstaining(&self) -> Result<(), QuorumError> {
        self.create(ABSTAINING)
    }

    /// Call this once the fetched records are durable.
    pub(crate) fn end_abstaining(&self) -> Result<(), QuorumError> {
        let removed =
            self.disk().remove(&self.path.join(ABSTAINING)).and_then(|()| self.disk().sync_dir(self.path));
        removed.map_err(self.error("remove a file in"))
    }

    fn create(&self, name: &str) -> Result<(), QuorumError> {
        let created = self.disk().open(&self.path.join(name), OpenMode::Replace);
        created.and_then(|_| self.disk().sync_dir(self.path)).map_err(self.error("create a file in"))
    }
}
