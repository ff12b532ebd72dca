//! Rebuilds a quorum that has lost its majority for good, from the best metadata log that survives.
//!
//! A stopped controller takes that log, and appends a voter set that has only itself. The epoch of that batch
//! [fences](ottla_raft::RECOVERY_EPOCHS) the former voters. Opening a log can change it, so all the work is done on copies.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use ottla_base::ids::{LeaderEpoch, Offset, TimestampMs};
use ottla_log::fs::RealDisk;
use ottla_log::{DirOptions, LogDir};
use ottla_raft::{Body, Control, Election, LogView, RECOVERY_EPOCHS, Restored, Voter, VoterSet};

use crate::metadata_log::{LogLimits, MetadataLog};
use crate::refetch::{self, ABSTAINING, SETTING_ASIDE};
use crate::replica::{QuorumError, open_files};
use crate::{METADATA_DIRECTORY, batches, committed, state_file};

/// The directory of the copies, inside the node's `__cluster_metadata-0`.
const WORK: &str = "ottla-recovery";

/// The reason why a quorum cannot be recovered.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    /// A file cannot be read or written.
    #[error("failed to copy or replace {}: {source}", path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// A log cannot be opened.
    #[error("the metadata log in {} is damaged: {source}", path.display())]
    Damaged {
        /// Its directory.
        path: PathBuf,
        /// The cause.
        source: Box<QuorumError>,
    },
    /// There is nothing to recover from.
    #[error("no metadata log has any records")]
    NoRecords,
    /// Two logs are not of one quorum.
    #[error("the metadata logs in {} and {} have different histories", best.display(), other.display())]
    Histories {
        /// The log that ends latest.
        best: PathBuf,
        /// A log with committed records that the other lacks.
        other: PathBuf,
    },
    /// The epoch is too close to its limit.
    #[error("the quorum's epoch {0} is too high for another recovery")]
    EpochsExhausted(LeaderEpoch),
    /// The node's files are partly replaced.
    #[error("{source}; the node's former files are in {}", kept.display())]
    Interrupted {
        /// The directory of the former files.
        kept: PathBuf,
        /// The cause.
        source: Box<RecoveryError>,
    },
}

fn failed(path: &Path) -> impl Fn(io::Error) -> RecoveryError {
    move |source| RecoveryError::Io { path: path.to_owned(), source }
}

/// A metadata log that has survived.
#[derive(Debug, Clone)]
pub struct Survivor {
    /// Its directory.
    pub path: PathBuf,
    /// The epoch of its last record.
    pub epoch: LeaderEpoch,
    /// Its log end offset.
    pub end_offset: Offset,
    /// The time of its last record, unless only a snapshot has that.
    pub last_write: Option<TimestampMs>,
    /// Its voters. The log of a static quorum has none.
    pub voters: Option<VoterSet>,
}

#[derive(Debug)]
struct Copied {
    survivor: Survivor,
    directory: PathBuf,
    log: MetadataLog,
    view: LogView,
    committed: Offset,
    /// The latest epoch that its node knew.
    known_epoch: LeaderEpoch,
}

impl Copied {
    fn open(path: &Path, parent: &Path, now: TimestampMs) -> Result<Copied, RecoveryError> {
        let directory = parent.join(METADATA_DIRECTORY);
        copy_files(path, &directory, refetch::is_of_log)?;
        let damaged = |source| RecoveryError::Damaged { path: path.to_owned(), source: Box::new(source) };
        let log_dir =
            LogDir::open(parent, DirOptions::default()).map_err(io::Error::other).map_err(failed(parent))?;
        let (log, _, Restored { log: view, voters, .. }) =
            open_files(&log_dir, LogLimits::default(), false, None, now).map_err(damaged)?;
        view.check_snapshot().map_err(|error| damaged(error.into()))?;
        let last_batch = log.read(log.end() - 1, 1).ok().and_then(|run| batches::decode_first(&run).ok());
        let survivor = Survivor {
            path: path.to_owned(),
            epoch: view.last_epoch(),
            end_offset: view.end(),
            last_write: last_batch.map(|batch| batch.timestamp),
            voters: voters.last().cloned(),
        };
        let in_snapshot = view.latest_snapshot().map_or(0, |id| id.end_offset);
        let stored = state_file::read(&RealDisk, path).ok().flatten().map_or(0, |election| election.epoch);
        Ok(Copied {
            committed: committed::read(&RealDisk, path, &view).max(in_snapshot),
            known_epoch: stored.max(survivor.epoch),
            survivor,
            directory,
            log,
            view,
        })
    }

    /// Returns whether this log has the last committed batch of `other`, or has replaced it with a snapshot.
    fn continues(&self, other: &Copied) -> bool {
        let last = other.committed - 1;
        let epoch = self.view.epoch_before(other.committed);
        last < self.view.end()
            && epoch.is_none_or(|epoch| other.view.epoch_before(other.committed).is_none_or(|it| it == epoch))
            && !other.log.read(last, 1).is_ok_and(|batch| self.log.conflicts_with(last, &batch))
    }
}

/// The recovery of a quorum on one stopped controller. Nothing is changed before [`Recovery::finish`].
#[derive(Debug)]
pub struct Recovery {
    directory: PathBuf,
    copies: Vec<Copied>,
}

impl Recovery {
    /// Begins a recovery of the node with this `metadata.log.dir`, which the caller has locked.
    ///
    /// # Errors
    /// The directory cannot be written.
    pub fn begin(metadata_log_directory: &Path) -> Result<Recovery, RecoveryError> {
        let directory = metadata_log_directory.join(METADATA_DIRECTORY);
        let work = directory.join(WORK);
        if work.exists() {
            fs::remove_dir_all(&work).map_err(failed(&work))?;
        }
        fs::create_dir_all(&work).map_err(failed(&work))?;
        Ok(Recovery { directory, copies: Vec::new() })
    }

    /// Reads a `__cluster_metadata-0`, which may be a copy or belong to a running broker.
    ///
    /// # Errors
    /// The log is damaged, or cannot be copied. The recovery can go on without it.
    pub fn add(&mut self, path: &Path, now: TimestampMs) -> Result<Survivor, RecoveryError> {
        let parent = self.directory.join(WORK).join(self.copies.len().to_string());
        let copied = Copied::open(path, &parent, now).inspect_err(|_| drop(fs::remove_dir_all(&parent)))?;
        let survivor = copied.survivor.clone();
        self.copies.push(copied);
        Ok(survivor)
    }

    /// Returns the log that an election would prefer.
    ///
    /// # Errors
    /// All logs are empty, or that one lacks committed records of another.
    pub fn best(&self) -> Result<&Survivor, RecoveryError> {
        Ok(&self.copies[self.best_index()?].survivor)
    }

    fn best_index(&self) -> Result<usize, RecoveryError> {
        let with_records = self.copies.iter().enumerate().rev().filter(|(_, it)| it.survivor.end_offset > 0);
        let (index, best) = with_records
            .max_by_key(|(_, it)| (it.survivor.epoch, it.survivor.end_offset))
            .ok_or(RecoveryError::NoRecords)?;
        match self.copies.iter().find(|other| !best.continues(other)) {
            Some(other) => Err(RecoveryError::Histories {
                best: best.survivor.path.clone(),
                other: other.survivor.path.clone(),
            }),
            None => Ok(index),
        }
    }

    /// Gives the node the best log, with `voter` as the only voter. Returns the directory that keeps the node's former files.
    ///
    /// # Errors
    /// As [`Recovery::best`], or the disk failed.
    pub fn finish(mut self, voter: Voter, now: TimestampMs) -> Result<PathBuf, RecoveryError> {
        let known = self.copies.iter().map(|it| it.known_epoch).max().unwrap_or(0);
        let epoch = known.checked_add(2 * RECOVERY_EPOCHS).ok_or(RecoveryError::EpochsExhausted(known))?
            - RECOVERY_EPOCHS;
        let Copied { directory: source, mut log, .. } = self.copies.swap_remove(self.best_index()?);
        let id = voter.key.id;
        let records = vec![
            Control::LeaderChange { leader: id, voters: vec![id], granting: vec![id] },
            Control::KraftVersion(1),
            Control::Voters(VoterSet::from_voters([voter])),
        ];
        let batch = batches::build(log.end(), epoch, &Body::Control(records), now);
        let appended = log.append(now, epoch, &batch).and_then(|()| log.close(now));
        appended.map_err(|error| failed(&source)(io::Error::other(error)))?;

        let kept = self.directory.join(format!("before-recovery-{now}"));
        copy_files(&self.directory, &kept, |_| true)?;
        match self.replace_files(&source, epoch) {
            Ok(()) => Ok(kept),
            Err(error) => Err(RecoveryError::Interrupted { kept, source: Box::new(error) }),
        }
    }

    /// After a crash in between, the marker makes the node start with an empty log.
    fn replace_files(&self, source: &Path, epoch: LeaderEpoch) -> Result<(), RecoveryError> {
        let directory = &self.directory;
        let marker = directory.join(SETTING_ASIDE);
        File::create(&marker).map_err(failed(&marker))?;
        sync(directory)?;
        let is_outdated =
            |name: &str| refetch::is_of_log(name) || [ABSTAINING, committed::FILE_NAME].contains(&name);
        for file in files_in(directory, is_outdated)? {
            fs::remove_file(&file).map_err(failed(&file))?;
        }
        copy_files(source, directory, refetch::is_of_log)?;
        let election = Election { epoch, leader: None, voted: None, voters: Vec::new(), kraft_version: 1 };
        state_file::write(&RealDisk, directory, &election)
            .map_err(io::Error::other)
            .map_err(failed(directory))?;
        fs::remove_file(&marker).map_err(failed(&marker))?;
        sync(directory)
    }
}

impl Drop for Recovery {
    fn drop(&mut self) {
        self.copies.clear();
        // The next recovery removes what is left.
        let _ = fs::remove_dir_all(self.directory.join(WORK));
    }
}

fn files_in(directory: &Path, is_wanted: impl Fn(&str) -> bool) -> Result<Vec<PathBuf>, RecoveryError> {
    let entries = fs::read_dir(directory).and_then(Iterator::collect::<io::Result<Vec<_>>>);
    let entries = entries.map_err(failed(directory))?.into_iter();
    let wanted = entries.filter(|entry| entry.file_name().to_str().is_some_and(&is_wanted));
    Ok(wanted.map(|entry| entry.path()).filter(|path| path.is_file()).collect())
}

/// Copies files durably. The copies are writable, even if the source is on a read-only medium.
fn copy_files(from: &Path, to: &Path, is_wanted: impl Fn(&str) -> bool) -> Result<(), RecoveryError> {
    let files = files_in(from, is_wanted)?;
    fs::create_dir_all(to).map_err(failed(to))?;
    for file in files {
        let mut source = File::open(&file).map_err(failed(&file))?;
        let target = to.join(file.file_name().unwrap_or_default());
        let mut copy = File::create(&target).map_err(failed(&target))?;
        io::copy(&mut source, &mut copy).and_then(|_| copy.sync_all()).map_err(failed(&target))?;
    }
    to.parent().into_iter().chain([to]).try_for_each(sync)
}

fn sync(directory: &Path) -> Result<(), RecoveryError> {
    File::open(directory).and_then(|it| it.sync_all()).map_err(failed(directory))
}
