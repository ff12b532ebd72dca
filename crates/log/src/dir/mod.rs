//! A log directory (one entry of `log.dirs`): its lock, identity, checkpoints, partitions and online state.

mod checkpoint;
pub(crate) mod closed;
mod descriptors;
mod full_disk;
mod meta_properties;
mod names;
mod offline;
mod removal;
mod shutdown;
mod suspects;

use std::collections::HashSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use crate::disk_space::Level;
use crate::error::Error;
use crate::flush::Flusher;
use crate::fs::{Disk, DiskFile, LockError, LockGuard, OpenMode, RealDisk, temporary_name};
use crate::handles::Handles;
use crate::map::Windows;

pub use checkpoint::{CheckpointEntry, CheckpointKind};
pub(crate) use checkpoint::{decode_pairs, encode_pairs};
pub use closed::{ClosedLog, ClosedLogs};
use descriptors::RetryingDisk;
pub(crate) use descriptors::is_out_of_descriptors;
use full_disk::{BlockingDisk, SpaceState, is_full};
pub use meta_properties::{MetaProperties, MetaPropertiesError};
pub use names::{DirKind, NameError, PartitionDir};
use offline::OfflineState;
pub use removal::{Removal, RemovalReason};
pub use shutdown::CleanShutdown;
pub use suspects::Suspect;
pub(crate) use suspects::{Finding, Suspects};

/// The lock file of a log directory.
pub const LOCK_FILE: &str = ".lock";

/// The file in a partition directory that holds the topic id.
pub(crate) const PARTITION_METADATA: &str = "partition.metadata";

/// Options for [`LogDir::open`].
#[derive(Debug, Clone)]
pub struct DirOptions {
    /// The file system.
    pub disk: Arc<dyn Disk>,
    /// The cache of open files. It can be shared by all directories of a process.
    pub handles: Arc<Handles>,
    /// The cache of memory maps for reads. It can be shared by all directories of a process.
    pub windows: Arc<Windows>,
    /// Whether to lock the directory. Read-only tools can turn this off.
    pub lock: bool,
}

impl Default for DirOptions {
    /// The real file system, 4,096 open files, 16 MiB mapped, locked.
    fn default() -> DirOptions {
        DirOptions {
            disk: Arc::new(RealDisk),
            handles: Handles::new(4096),
            windows: Windows::new(16 << 20),
            lock: true,
        }
    }
}

/// An error opening a log directory.
#[derive(Debug, thiserror::Error)]
pub enum DirError {
    /// The directory does not exist.
    #[error("log directory {} does not exist", path.display())]
    Missing {
        /// The directory.
        path: PathBuf,
    },
    /// The path is not a directory.
    #[error("{} is not a directory", path.display())]
    NotADirectory {
        /// The path.
        path: PathBuf,
    },
    /// Another process, or another `LogDir` in this one, holds the lock.
    #[error(
        "failed to acquire lock on file {}: {}; a process using this directory is running",
        lock_file.display(), held_by(.pid)
    )]
    Locked {
        /// The lock file.
        lock_file: PathBuf,
        /// The process that holds the lock, if known.
        pid: Option<u32>,
    },
    /// An I/O error.
    #[error("cannot use log directory {}: {source}", path.display())]
    Io {
        /// The directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
}

fn held_by(pid: &Option<u32>) -> String {
    match pid {
        Some(pid) => format!("it is held by process {pid}"),
        None => "it is held by another process".into(),
    }
}

/// An open log directory, which holds any number of partition [`Log`](crate::Log)s.
///
/// Clones are thread-safe handles to the same directory. The lock is released when the last one is dropped,
/// or by [`LogDir::unlock`]. Methods that touch files block.
///
/// # Order of calls
///
/// 1. [`LogDir::open`], then [`LogDir::clean_shutdown`] and [`LogDir::read_checkpoint`].
/// 2. Open the logs listed by [`LogDir::partitions`].
/// 3. [`LogDir::remove_clean_shutdown_marker`], before the first write.
/// 4. Periodically, [`LogDir::write_checkpoint`] and [`LogDir::remove_deleted_files`].
/// 5. At shutdown, close every log, then call [`LogDir::mark_clean_shutdown`].
///
/// # Errors
///
/// The first failed write or fsync takes the directory offline: every later write through this `LogDir` fails
/// with [`Error::Offline`]. A write that fails because the disk is full or no file descriptor is left does
/// not, and can be retried.
#[derive(Debug, Clone)]
pub struct LogDir {
    shared: Arc<Shared>,
    /// Whether writes block on a full disk instead of failing.
    blocks_when_full: bool,
}

struct Shared {
    path: PathBuf,
    disk: Arc<dyn Disk>,
    blocking_disk: Arc<dyn Disk>,
    space: Arc<SpaceState>,
    handles: Arc<Handles>,
    windows: Arc<Windows>,
    offline: OfflineState,
    pending_deletions: Mutex<Vec<PendingDeletion>>,
    flusher: Flusher,
    /// The directory itself, opened before any write so that `syncfs` on it reports all write errors.
    handle: Arc<dyn DiskFile>,
    /// Files written under their temporary name, to be renamed once they are durable.
    pending_renames: Mutex<Vec<PathBuf>>,
    lock: Mutex<Option<LockGuard>>,
    observer: OnceLock<removal::Observer>,
    suspects: Arc<Suspects>,
}

/// A `.deleted` file that is scheduled for removal.
#[derive(Debug)]
struct PendingDeletion {
    due_ms: i64,
    path: PathBuf,
}

impl std::fmt::Debug for Shared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LogDir").field("path", &self.path).field("poison", &self.offline).finish()
    }
}

impl LogDir {
    /// Opens and locks an existing directory. Use [`LogDir::meta_properties`] to check whether it is
    /// formatted.
    pub fn open(path: &Path, options: DirOptions) -> Result<LogDir, DirError> {
        let DirOptions { disk, handles, windows, lock } = options;
        let io_error = |source| DirError::Io { path: path.to_owned(), source };
        match disk.stat(path).map_err(io_error)? {
            None => return Err(DirError::Missing { path: path.to_owned() }),
            Some(stat) if !stat.is_dir => return Err(DirError::NotADirectory { path: path.to_owned() }),
            Some(_) => {}
        }
        let lock_file = path.join(LOCK_FILE);
        let lock = match lock.then(|| disk.lock(&lock_file)).transpose() {
            Ok(lock) => lock,
            Err(LockError::Held { pid }) => return Err(DirError::Locked { lock_file, pid }),
            Err(LockError::Io(source)) => return Err(io_error(source)),
        };
        let handle = disk.open(path, OpenMode::Read).map_err(io_error)?;
        let disk: Arc<dyn Disk> =
            Arc::new(RetryingDisk { disk, handles: handles.clone(), dir: handle.clone() });
        let space = Arc::new(SpaceState::new(disk.clone(), path));
        Ok(LogDir {
            blocks_when_full: false,
            shared: Arc::new(Shared {
                path: path.to_owned(),
                handle,
                pending_renames: Mutex::default(),
                disk,
                blocking_disk: Arc::new(BlockingDisk(space.clone())),
                space,
                handles,
                windows,
                offline: OfflineState::default(),
                pending_deletions: Mutex::default(),
                flusher: Flusher::default(),
                lock: Mutex::new(lock),
                observer: OnceLock::new(),
                suspects: Arc::default(),
            }),
        })
    }

    /// Releases the lock while handles still exist. The caller must have stopped all writers.
    pub fn unlock(&self) {
        *self.shared.lock.lock() = None;
    }

    /// Returns the directory's path.
    pub fn path(&self) -> &Path {
        &self.shared.path
    }

    /// Returns the file system.
    pub fn disk(&self) -> &Arc<dyn Disk> {
        if self.blocks_when_full { &self.shared.blocking_disk } else { &self.shared.disk }
    }

    /// Returns a handle whose writes block on a full disk instead of failing, for logs that cannot tolerate a
    /// failed write. Writes wait until there is space or [`LogDir::stop_waiting`] is called. They wait for a
    /// file descriptor in the same way.
    #[must_use]
    pub fn blocking_when_full(&self) -> LogDir {
        LogDir { blocks_when_full: true, ..self.clone() }
    }

    /// Whether writes through this handle block on a full disk.
    pub(crate) fn blocks_when_full(&self) -> bool {
        self.blocks_when_full
    }

    /// Returns a handle whose writes fail with [`Error::DiskFull`] on a full disk, which is the default.
    #[must_use]
    pub fn failing_when_full(&self) -> LogDir {
        LogDir { blocks_when_full: false, ..self.clone() }
    }

    /// Makes current and future writes that would block on a full disk fail instead. Call it at shutdown.
    pub fn stop_waiting(&self) {
        self.shared.space.close();
    }

    /// Returns the disk space level. This crate does not reject writes because of it; enforcing it is up to
    /// the caller.
    #[inline]
    pub fn level(&self) -> Level {
        self.shared.space.level()
    }

    /// Sets the disk space level. A write that hits a full disk sets [`Level::Hold`] automatically.
    pub fn set_level(&self, level: Level) {
        self.shared.space.set_level(level);
    }

    /// Allocates a reserve file of `bytes`, which is deleted to free space when a write hits a full disk; 0
    /// removes it. Returns whether anything changed. Not every file system supports this.
    pub fn keep_reserve(&self, bytes: u64) -> io::Result<bool> {
        self.shared.space.keep_reserve(bytes)
    }

    /// Returns the cache of open files.
    pub fn handles(&self) -> &Arc<Handles> {
        &self.shared.handles
    }

    /// Returns the cache of memory maps.
    pub fn windows(&self) -> &Arc<Windows> {
        &self.shared.windows
    }

    /// Returns the directory's group commit queue.
    pub fn flusher(&self) -> &Flusher {
        &self.shared.flusher
    }

    /// Returns [`Error::Offline`] with the first write or fsync failure, or `None` if the directory is
    /// online.
    pub fn offline(&self) -> Option<Error> {
        let reason = self.shared.offline.reason()?;
        Some(Error::Offline { dir: self.shared.path.clone(), reason: reason.to_owned() })
    }

    /// Fails if the directory is offline.
    pub fn check(&self) -> Result<(), Error> {
        self.offline().map_or(Ok(()), Err)
    }

    /// Takes the directory offline permanently. Only the first reason is kept.
    pub fn mark_offline(&self, reason: impl FnOnce() -> String) {
        self.shared.offline.set(reason);
    }

    /// Reads `meta.properties`. Returns `None` if the directory is not formatted.
    pub fn meta_properties(&self) -> Result<Option<MetaProperties>, MetaPropertiesError> {
        MetaProperties::read(&**self.disk(), self.path())
    }

    /// Replaces `meta.properties`.
    pub fn write_meta_properties(&self, properties: &MetaProperties) -> Result<(), Error> {
        self.check()?;
        let written = properties.write(&**self.disk(), self.path());
        self.changed("write", &self.path().join(meta_properties::FILE), written)
    }

    /// Reads a checkpoint file. A missing file has no entries.
    pub fn read_checkpoint(&self, kind: CheckpointKind) -> Result<Vec<CheckpointEntry>, Error> {
        checkpoint::read(&**self.disk(), &self.path().join(kind.file_name()))
    }

    /// Whether a checkpoint file exists and is long enough to have been written whole.
    pub fn has_checkpoint(&self, kind: CheckpointKind) -> Result<bool, Error> {
        let path = self.path().join(kind.file_name());
        let stat = self.disk().stat(&path).map_err(|source| Error::io("stat", &path, source))?;
        Ok(stat.is_some_and(|stat| stat.len >= "0\n0\n".len() as u64))
    }

    /// Replaces one of the checkpoint files, durably.
    pub fn write_checkpoint(
        &self,
        kind: CheckpointKind,
        entries: impl IntoIterator<Item = CheckpointEntry>,
    ) -> Result<(), Error> {
        self.check()?;
        let path = self.path().join(kind.file_name());
        let mut entries: Vec<_> = entries.into_iter().collect();
        if kind == CheckpointKind::LogStart {
            checkpoint::add_checksum(&mut entries);
        }
        let written = checkpoint::write(&**self.disk(), &path, &entries);
        self.changed("write", &path, written)
    }

    /// Reads the clean shutdown marker; `None` means an unclean shutdown. The marker stays until
    /// [`LogDir::remove_clean_shutdown_marker`].
    pub fn clean_shutdown(&self) -> Result<Option<CleanShutdown>, Error> {
        let path = self.path().join(shutdown::FILE);
        shutdown::read(&**self.disk(), &path).map_err(|source| Error::io("read", &path, source))
    }

    /// Durably removes the clean shutdown marker, so that a crash triggers recovery. Call it after opening
    /// all logs and before the first write.
    pub fn remove_clean_shutdown_marker(&self) -> Result<(), Error> {
        self.check()?;
        let path = self.path().join(shutdown::FILE);
        let removed = shutdown::remove(&**self.disk(), self.path(), &path);
        self.changed("remove", &path, removed)
    }

    /// Syncs the whole directory, then writes the clean shutdown marker. Call it after closing all logs.
    pub fn mark_clean_shutdown(&self, broker_epoch: i64) -> Result<(), Error> {
        self.sync_closed_logs()?;
        let path = self.path().join(shutdown::FILE);
        let written = shutdown::write(&**self.disk(), self.path(), &path, broker_epoch);
        self.changed("write", &path, written)
    }

    /// Syncs the whole directory after logs were closed with
    /// [`Log::close_at_shutdown`](crate::Log::close_at_shutdown).
    ///
    /// Do not checkpoint their recovery points before this returns: the next startup would not rebuild the
    /// entries missing from their leader epoch checkpoints.
    pub fn sync_closed_logs(&self) -> Result<(), Error> {
        self.check()?;
        let disk = &**self.disk();
        self.changed("sync", self.path(), disk.sync_all(self.path()))?;
        // Only a descriptor that was open during a failed write is sure to report it.
        self.changed("sync", self.path(), self.handle().sync_file_system().unwrap_or(Ok(())))?;
        let pending_renames = std::mem::take(&mut *self.shared.pending_renames.lock());
        if !pending_renames.is_empty() {
            for path in pending_renames {
                self.rename_file(&temporary_name(&path), &path)?;
            }
            self.changed("sync", self.path(), disk.sync_all(self.path()))?;
        }
        Ok(())
    }

    /// Saves log summaries that speed up the next startup. Call it after [`LogDir::mark_clean_shutdown`]. A
    /// failure only makes that startup slower.
    pub fn write_closed_logs(&self, mut logs: Vec<ClosedLog>) -> Result<(), Error> {
        // Omit logs with `.deleted` files, so that the next startup lists their directories and removes those
        // files.
        let pending_deletions: HashSet<PathBuf> = self
            .shared
            .pending_deletions
            .lock()
            .iter()
            .filter_map(|file| Some(file.path.parent()?.to_owned()))
            .collect();
        logs.retain(|log| !pending_deletions.contains(&self.path().join(&log.name)));
        let path = self.path().join(closed::FILE);
        closed::write(&**self.disk(), self.path(), &logs).map_err(|source| Error::io("write", &path, source))
    }

    /// Reads the summaries saved by [`LogDir::write_closed_logs`], unless the directory has been used since.
    /// Call it before [`LogDir::remove_clean_shutdown_marker`].
    pub fn closed_logs(&self) -> Option<ClosedLogs> {
        closed::read(&**self.disk(), self.path())
    }

    /// Lists all partition directories, including `-delete`, `-future` and `-stray` ones.
    ///
    /// Files, hidden directories, `lost+found` and `remote-log-index-cache` are skipped. Any other directory
    /// that is not named like a partition is an error, as in Kafka.
    pub fn partitions(&self) -> Result<Vec<PartitionDir>, Error> {
        let entries = self.disk().list(self.path());
        let entries = entries.map_err(|source| Error::io("list", self.path(), source))?;
        let dirs = entries.into_iter().filter(|entry| entry.is_dir);
        dirs.filter_map(|entry| {
            let name = entry.name.to_str().unwrap_or("");
            if name == "lost+found" || name == "remote-log-index-cache" || name.starts_with('.') {
                return None;
            }
            Some(
                PartitionDir::parse(name)
                    .map_err(|error| Error::corrupt(&self.path().join(&entry.name), 0, error.to_string())),
            )
        })
        .collect()
    }

    /// The path of a partition directory.
    pub fn partition_path(&self, partition: &PartitionDir) -> PathBuf {
        self.path().join(partition.to_string())
    }

    /// Renames a partition directory that no open [`Log`](crate::Log) uses, durably.
    pub fn rename_partition(&self, from: &PartitionDir, to: &PartitionDir) -> Result<(), Error> {
        self.check()?;
        let (from, to) = (self.partition_path(from), self.partition_path(to));
        self.changed("rename", &from, self.disk().rename(&from, &to))?;
        self.changed("sync", self.path(), self.disk().sync_dir(self.path()))
    }

    /// Like [`LogDir::remove_partition_for`], with [`RemovalReason::Requested`].
    pub fn remove_partition(&self, partition: &PartitionDir) -> Result<(), Error> {
        self.remove_partition_for(partition, RemovalReason::Requested)
    }

    /// Removes a partition directory and its files. Succeeds if it does not exist.
    pub fn remove_partition_for(&self, partition: &PartitionDir, reason: RemovalReason) -> Result<(), Error> {
        self.check()?;
        let path = self.partition_path(partition);
        self.report_removal(&path, None, reason);
        self.remove_partition_at(&path)
    }

    /// Durably renames a partition directory that no open [`Log`](crate::Log) uses to `to`, for later removal. If the disk
    /// is too full for the rename, removes the directory immediately. Returns whether it still exists.
    pub fn mark_for_deletion(
        &self,
        partition: &PartitionDir,
        to: &PartitionDir,
        reason: RemovalReason,
    ) -> Result<bool, Error> {
        let path = self.partition_path(partition);
        self.report_removal(&path, None, reason);
        match self.rename_partition(partition, to) {
            Err(Error::DiskFull { .. }) => {
                self.remove_partition_at(&path)?;
                self.sync_dir(self.path()).map(|()| false)
            }
            renamed => renamed.map(|()| true),
        }
    }

    pub(crate) fn remove_partition_at(&self, path: &Path) -> Result<(), Error> {
        let mut entries = match self.disk().list(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            entries => entries.map_err(|source| Error::io("list", path, source))?,
        };
        // Remove the topic id last, so that a recreated topic of the same name cannot adopt leftover records.
        entries.sort_by_key(|entry| entry.name == PARTITION_METADATA);
        for entry in entries {
            self.remove_file(&path.join(entry.name))?;
        }
        self.remove_file(path)
    }

    /// Removes the `.deleted` files whose `file.delete.delay.ms` has elapsed. Returns when the next one is
    /// due, if any.
    ///
    /// Call it from a timer; it is cheap when nothing is due. Missing files are ignored, because their
    /// partition may have been removed.
    pub fn remove_deleted_files(&self, now_ms: i64) -> Result<Option<i64>, Error> {
        let due: Vec<PendingDeletion> = {
            let mut pending_deletions = self.shared.pending_deletions.lock();
            let (due, later) = pending_deletions.drain(..).partition(|file| file.due_ms <= now_ms);
            *pending_deletions = later;
            due
        };
        for file in due {
            self.check()?;
            self.remove_file(&file.path)?;
        }
        Ok(self.shared.pending_deletions.lock().iter().map(|file| file.due_ms).min())
    }

    /// Schedules `path` for removal by [`LogDir::remove_deleted_files`] at `due_ms`.
    pub(crate) fn schedule_removal(&self, path: PathBuf, due_ms: i64) {
        self.shared.pending_deletions.lock().push(PendingDeletion { due_ms, path });
    }

    /// Writes a file under its temporary name, for [`LogDir::mark_clean_shutdown`] to rename. A crash before
    /// that leaves the old file.
    pub(crate) fn replace_at_shutdown(&self, path: PathBuf, bytes: &[u8]) -> Result<(), Error> {
        let file = self.open_file(&temporary_name(&path), OpenMode::Replace)?;
        let written = file.write_at(&mut [io::IoSlice::new(bytes)], 0);
        self.changed("write", &path, written)?;
        self.shared.pending_renames.lock().push(path);
        Ok(())
    }

    pub(crate) fn handle(&self) -> &Arc<dyn DiskFile> {
        &self.shared.handle
    }

    /// Removes a file. Succeeds if it does not exist.
    pub(crate) fn remove_file(&self, path: &Path) -> Result<(), Error> {
        let remove = || match self.disk().remove(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            result => self.changed("remove", path, result),
        };
        match remove() {
            // Some file systems need free space to delete a file. The first attempt released the reserve
            // file.
            Err(Error::DiskFull { .. }) => remove(),
            removed => removed,
        }
    }

    pub(crate) fn rename_file(&self, from: &Path, to: &Path) -> Result<(), Error> {
        self.changed("rename", from, self.disk().rename(from, to))
    }

    pub(crate) fn sync_dir(&self, path: &Path) -> Result<(), Error> {
        self.changed("sync", path, self.disk().sync_dir(path))
    }

    /// Opens a file, bypassing the cache of open files.
    pub(crate) fn open_file(&self, path: &Path, mode: OpenMode) -> Result<Arc<dyn DiskFile>, Error> {
        match self.disk().open(path, mode) {
            Ok(file) => Ok(file),
            // Failing to open an existing file does not take the directory offline.
            Err(source) if matches!(mode, OpenMode::Read | OpenMode::Write) => {
                Err(Error::io("open", path, source))
            }
            Err(error) => self.changed("create", path, Err(error)),
        }
    }

    /// Converts the result of a mutating call. A failure takes the directory offline, unless the disk is full
    /// (other than in an fsync) or no file descriptor is left.
    pub(crate) fn changed<T>(
        &self,
        action: &'static str,
        path: &Path,
        result: io::Result<T>,
    ) -> Result<T, Error> {
        result.map_err(|source| {
            if is_full(&source) && action != "sync" {
                self.shared.space.on_disk_full();
                return Error::DiskFull { path: path.to_owned() };
            }
            let error = Error::io(action, path, source);
            if !error.is_out_of_descriptors() {
                self.mark_offline(|| error.to_string());
            }
            error
        })
    }
}

#[cfg(test)]
mod tests;
