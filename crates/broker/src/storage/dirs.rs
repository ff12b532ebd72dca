//! Opens, locks and cross-checks this node's log directories (`log.dirs`), and manages their checkpoint
//! files.

mod copies;
mod ensemble;
mod new_ids;
mod placement;
mod unopened;
mod volumes;

use std::collections::HashSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use ottla_config::NodeConfig;
use ottla_log::disk_space::Level;
use ottla_log::fs::{Disk, OpenMode, RealDisk, TailCachedDisk, UnsyncedDisk};
use ottla_log::{
    CheckpointEntry, CheckpointKind, ClosedLogs, DirError, DirKind, DirOptions, Error, Log, LogDir,
    PartitionDir, RemovalReason,
};
use ottla_replica::{CheckpointFiles, Checkpoints, Unopened};
use parking_lot::{Mutex, RwLock};
use uuid::Uuid;

use crate::lifecycle::descriptors::DescriptorLimit;
use crate::lifecycle::resources;
use crate::start_error::{FailedDir, StartError};
use crate::storage::dir_io::DirIo;
use crate::storage::watched_disk::{OpenFiles, WatchedDisk};
use copies::Copies;
use ensemble::Ensemble;
pub(crate) use new_ids::NewIds;
pub(crate) use placement::place;
pub(crate) use unopened::UNASSIGNED;
pub(crate) use volumes::{DiskEvents, DiskMonitor, VolumeStatus};

/// The [delay](super::activity::Activity::delay) from which a directory is unresponsive.
const UNRESPONSIVE: Duration = Duration::from_millis(500);

/// One log directory.
pub(crate) struct Dir {
    log: LogDir,
    io: Arc<DirIo>,
    id: Uuid,
    cordoned: AtomicBool,
    is_reclaiming: Arc<AtomicBool>,
    /// See [`Dir::checked_since_ms`].
    checked_since_ms: AtomicI64,
    /// Whether the last shutdown was clean, so that the logs need no recovery.
    pub(crate) clean: bool,
    /// The broker epoch in the clean shutdown marker, if any.
    pub(crate) clean_broker_epoch: Option<i64>,
    /// Partition directories that are scheduled for deletion, with their deadlines.
    doomed: Mutex<Vec<(PartitionDir, i64)>>,
    checkpoints: Mutex<CheckpointFiles>,
    unopened: Mutex<Unopened>,
    /// The partitions whose logs are damaged. They are among `unopened`.
    damaged: Mutex<HashSet<PartitionDir>>,
    /// The future logs of partitions that are moving here.
    copies: Mutex<Copies>,
    /// Read-locked for each partition that has moved away and whose old log still has its name here.
    departures: RwLock<()>,
    /// Log summaries from the last clean shutdown, which speed up opening.
    closed: Mutex<Option<Arc<ClosedLogs>>>,
}

impl Dir {
    pub(crate) fn log(&self) -> &LogDir {
        &self.log
    }

    /// Returns the directory's queues.
    pub(crate) fn io(&self) -> &Arc<DirIo> {
        &self.io
    }

    /// Returns whether the disk has kept a call waiting for `ottla.disk.stall.ms`.
    pub(crate) fn is_stalled(&self) -> bool {
        self.io.activity.is_stalled()
    }

    /// Returns whether work that serves all directories should skip this one for now.
    pub(crate) fn is_unresponsive(&self) -> bool {
        self.io.activity.delay() >= UNRESPONSIVE
    }

    pub(crate) fn id(&self) -> Uuid {
        self.id
    }

    pub(crate) fn path(&self) -> &Path {
        self.log.path()
    }

    pub(crate) fn is_online(&self) -> bool {
        self.log.offline().is_none()
    }

    /// Returns whether the directory is closed to new partitions (`cordoned.log.dirs`).
    pub(crate) fn is_cordoned(&self) -> bool {
        self.cordoned.load(Ordering::Relaxed)
    }

    /// Applies a new value of `cordoned.log.dirs`.
    pub(crate) fn cordon(&self, cordoned: &[String]) {
        self.cordoned.store(names(cordoned, self.path()), Ordering::Relaxed);
    }

    /// Returns the flag that is set while space is being freed.
    pub(crate) fn is_reclaiming(&self) -> &Arc<AtomicBool> {
        &self.is_reclaiming
    }

    /// Returns the time after which all segments were written or scrubbed, once the scrubber has started.
    pub(crate) fn checked_since_ms(&self) -> Option<i64> {
        Some(self.checked_since_ms.load(Ordering::Relaxed)).filter(|ms| *ms > 0)
    }

    pub(crate) fn set_checked_since_ms(&self, ms: i64) {
        self.checked_since_ms.store(ms, Ordering::Relaxed);
    }

    /// Returns whether the disk is too full to accept produce requests.
    pub(crate) fn is_full(&self) -> bool {
        self.log.level() >= Level::Refuse
    }

    /// Total and usable bytes of the file system, or `None` if it does not respond.
    pub(crate) fn space(&self) -> Option<(u64, u64)> {
        if self.is_unresponsive() {
            return None;
        }
        crate::event_loop::may_block();
        let stat = rustix::fs::statvfs(self.path()).ok()?;
        Some((stat.f_blocks * stat.f_frsize, stat.f_bavail * stat.f_frsize))
    }

    /// Returns the error message for producers when the disk is full.
    pub(crate) fn disk_full_message(&self) -> String {
        format!(
            "no free space on the disk of {}: writes resume automatically once topics are deleted, retention is \
             lowered or the disk is enlarged",
            self.path().display()
        )
    }

    /// Waits until a file can be opened, or the node stops.
    pub(crate) fn wait_for_descriptor(&self) {
        // Any other error is met again, and reported, by the work that follows.
        let _ = self.log.blocking_when_full().disk().open(self.path(), OpenMode::Read);
    }

    /// Returns whether this directory contains the partition and it has not been opened yet.
    pub(crate) fn holds(&self, topic: &Arc<str>, index: i32) -> bool {
        self.unopened.lock().holds(topic, index)
    }

    /// Returns the log summaries from the last clean shutdown.
    pub(crate) fn closed(&self) -> Option<Arc<ClosedLogs>> {
        self.closed.lock().clone()
    }

    /// Drops the log summaries once every log has been opened.
    pub(crate) fn forget_closed(&self) {
        self.closed.lock().take();
    }

    /// Removes and returns the checkpointed offsets of a partition that has been opened.
    pub(crate) fn take_checkpointed(&self, topic: &Arc<str>, index: i32) -> Checkpoints {
        self.unopened.lock().take(topic, index)
    }

    /// Lowers a partition's checkpoints if they are beyond the log that was just opened or created.
    pub(crate) fn opened(
        &self,
        checkpointed: &Checkpoints,
        log: &Log,
        topic: &str,
        index: i32,
    ) -> Result<(), Error> {
        // Take the lock only if needed, so that logs open in parallel.
        if checkpointed.exceed(log) {
            self.checkpoints.lock().opened(checkpointed, log, topic, index)
        } else {
            Ok(())
        }
    }

    /// Schedules a partition directory, already renamed to `-delete`, for removal at `due_ms`.
    pub(crate) fn schedule_deletion(&self, partition: PartitionDir, due_ms: i64) {
        self.doomed.lock().push((partition, due_ms));
    }

    /// Removes the deleted partitions and segments whose delay has expired.
    pub(crate) fn remove_scheduled(&self, now_ms: i64) {
        let due: Vec<PartitionDir> = {
            let mut doomed = self.doomed.lock();
            let (due, later) = doomed.drain(..).partition(|(_, due_ms)| *due_ms <= now_ms);
            *doomed = later;
            due.into_iter().map(|(partition, _): (PartitionDir, i64)| partition).collect()
        };
        for partition in due {
            if let Err(error) = self.log.remove_partition_for(&partition, RemovalReason::MarkedForDeletion) {
                tracing::error!("cannot remove {partition} in {}: {error}", self.path().display());
            }
        }
        if let Err(error) = self.log.remove_deleted_files(now_ms) {
            tracing::error!("cannot remove deleted files in {}: {error}", self.path().display());
        }
    }

    /// Returns the number of log truncations so far, for [`Dir::write_checkpoint`].
    pub(crate) fn truncations(&self) -> u64 {
        self.checkpoints.lock().truncations()
    }

    /// Writes a checkpoint file, keeping the entries of unopened partitions.
    ///
    /// Returns false on error, or if a log was truncated since `truncations` was read, which makes `entries` stale.
    pub(crate) fn write_checkpoint(
        &self,
        kind: CheckpointKind,
        mut entries: Vec<CheckpointEntry>,
        truncations: u64,
    ) -> bool {
        entries.extend(self.unopened.lock().entries(kind));
        let is_online = self.is_online();
        let written = self.checkpoints.lock().write(kind, entries, truncations);
        if let Err(error) = &written
            && is_online
        {
            tracing::error!("cannot write a checkpoint in {}: {error}", self.path().display());
        }
        written.unwrap_or(false)
    }

    /// Returns whether the clean shutdown marker may be written once the open logs are closed. After an
    /// unclean shutdown, that requires every log and future log to have been recovered.
    pub(crate) fn may_be_marked_clean(&self) -> bool {
        let is_checked = self.clean || self.unopened.lock().is_empty();
        self.is_online() && is_checked && self.copies.lock().are_closed()
    }

    /// Lowers a truncated partition's checkpoints to at most these offsets.
    pub(crate) fn lower_checkpoints(
        &self,
        topic: &str,
        index: i32,
        recovery_point: i64,
        first_dirty: i64,
    ) -> Result<(), Error> {
        self.checkpoints.lock().lower(topic, index, recovery_point, first_dirty)
    }

    /// Lowers a partition's checkpointed log start offset and high watermark before a truncation to `offset`.
    pub(crate) fn prepare_truncation(&self, topic: &str, index: i32, offset: i64) -> Result<(), Error> {
        self.checkpoints.lock().prepare_truncation(topic, index, offset)
    }

    /// Checkpoints some log start offsets; see [`CheckpointFiles::set_log_starts`].
    pub(crate) fn set_log_starts(
        &self,
        entries: &[CheckpointEntry],
        truncations: u64,
    ) -> Result<bool, Error> {
        self.checkpoints.lock().set_log_starts(entries, truncations)
    }

    /// Deletes a partition that is no longer served from here. Its files are removed at `due_ms`. Works on a full disk.
    /// Call [`Dir::reset_checkpoints`] before a partition of the same name is created.
    pub(crate) fn delete(
        &self,
        log: Log,
        (topic, index): (&str, i32),
        reason: RemovalReason,
        due_ms: i64,
    ) -> Result<(), Error> {
        let doomed = PartitionDir::current(topic, index).with_kind(DirKind::Delete(Uuid::new_v4()));
        if log.mark_for_deletion(&doomed, reason)? {
            self.schedule_deletion(doomed, due_ms);
        }
        Ok(())
    }

    /// Removes the checkpoints of deleted partitions, so that new ones with the same names do not inherit them. Works on
    /// a full disk, by freeing the space that it needs.
    pub(crate) fn reset_checkpoints(&self, deleted: &[(&str, i32)]) -> Result<(), Error> {
        let reset = || self.checkpoints.lock().reset(deleted);
        match reset() {
            Err(Error::DiskFull { .. }) => {
                self.remove_scheduled(i64::MAX);
                reset()
            }
            result => result,
        }
    }

    /// Returns the stray partitions: those on disk that were never opened because the metadata does not list
    /// them.
    pub(crate) fn strays(&self) -> Vec<PartitionDir> {
        self.unopened.lock().names().map(|(topic, index)| PartitionDir::current(topic, index)).collect()
    }
}

/// All of a node's directories, and the ids that they share.
pub(crate) struct Dirs {
    pub(crate) all: Vec<Arc<Dir>>,
    /// The directories that failed to open. Their partitions stay offline.
    pub(crate) failed: Vec<FailedDir>,
    pub(crate) open_files: Arc<OpenFiles>,
    pub(crate) cluster_id: String,
    /// The broker epoch before this start, if every directory was closed and agrees on it (ELR, KIP-966).
    pub(crate) previous_broker_epoch: i64,
    pub(crate) metadata_dir_id: Uuid,
    pub(crate) new_ids: Arc<NewIds>,
    /// The metadata log directory: one of `all`, or a separate one.
    pub(crate) metadata: LogDir,
    /// Whether the metadata log was closed cleanly.
    pub(crate) metadata_clean: bool,
}

impl Dirs {
    /// Removes the clean shutdown markers, so that a crash from here on triggers recovery. Call this after
    /// the startup checks, so that a rejected start leaves the directories unchanged.
    ///
    /// A directory where this fails goes offline. That is an error only for the metadata log directory.
    pub(crate) fn begin(&self) -> Result<(), StartError> {
        for dir in &self.all {
            let Err(error) = dir.log.remove_clean_shutdown_marker() else { continue };
            tracing::error!("Error while loading log dir {}: {error}", dir.path().display());
            // A full disk does not take a directory offline by itself, so force it.
            dir.log.mark_offline(|| error.to_string());
            if dir.path() == self.metadata.path() {
                return Err(StartError::storage(dir.path(), &error));
            }
        }
        Ok(())
    }

    /// Undoes [`Dirs::begin`] by restoring the markers. Valid only if no partition has been opened.
    pub(crate) fn end(&self) {
        for dir in self.all.iter().filter(|dir| dir.clean && dir.is_online()) {
            if let Err(error) = dir.log.mark_clean_shutdown(dir.clean_broker_epoch.unwrap_or(-1)) {
                tracing::warn!("cannot mark {} as cleanly closed: {error}", dir.path().display());
            }
        }
    }
}

/// Opens, locks and reads every directory. The only write adds a missing `directory.id`, once all are locked.
/// As in Apache Kafka, an unreadable directory is skipped unless it is the last one or holds the metadata
/// log.
pub(crate) fn open(config: &NodeConfig) -> Result<Dirs, StartError> {
    load(config, true)
}

/// Like [`open`], but neither locks nor writes.
pub(crate) fn inspect(config: &NodeConfig) -> Result<Dirs, StartError> {
    load(config, false)
}

/// Checks that this process may write a log directory and its entries.
pub(crate) fn check_access(dir: &Path) -> Result<(), StartError> {
    use rustix::fs::{Access, access};
    let entries = RealDisk.list(dir).into_iter().flatten().map(|entry| dir.join(entry.name));
    for path in std::iter::once(dir.to_owned()).chain(entries).filter(|path| !path.ends_with("lost+found")) {
        match access(&path, Access::READ_OK | Access::WRITE_OK) {
            // A running node renames and deletes entries.
            Ok(()) | Err(rustix::io::Errno::NOENT) => {}
            Err(error) => {
                let why = format!(
                    "cannot be written: {error}\n    next: run Ottla as the user that owns the log directories"
                );
                return Err(StartError::Storage { path, why });
            }
        }
    }
    Ok(())
}

fn load(config: &NodeConfig, is_owner: bool) -> Result<Dirs, StartError> {
    let is_synced = config.settings().boolean("ottla.disk.sync");
    let disk: Arc<dyn Disk> = if is_synced { Arc::new(RealDisk) } else { Arc::new(UnsyncedDisk) };
    let limit = DescriptorLimit::current();
    let handles = limit.file_cache();
    let open_files = OpenFiles::new(limit.open_files(), handles.clone());
    let options = DirOptions { disk, handles, lock: is_owner, ..DirOptions::default() };
    let metadata_path = Path::new(&config.dirs.metadata);
    let data: Vec<&Path> = config.dirs.data.iter().map(Path::new).collect();
    let Ensemble { cluster_id, readable, mut without_id, mut failed } =
        Ensemble::load(&*options.disk, &data, metadata_path, config.node_id)?;
    let new_ids = Arc::new(NewIds::defer(&mut without_id, readable.len(), failed.len()));
    let (mut all, mut metadata) = (Vec::new(), None);
    for (path, id) in readable {
        let is_data = data.contains(&&*path);
        let io = Arc::<DirIo>::default();
        io.configure(config);
        let disk = Arc::new(WatchedDisk::new(
            options.disk.clone(),
            io.clone(),
            open_files.clone(),
            is_synced && is_data,
        ));
        let budget = if is_data { resources::tail_cache_bytes() / data.len() } else { 0 };
        let disk = Arc::new(TailCachedDisk::new(disk, budget));
        match open_dir(
            &path,
            id,
            (DirOptions { disk, ..options.clone() }, io),
            is_data,
            names(&config.dirs.cordoned, &path),
        ) {
            Ok((log, dir)) => {
                if path == metadata_path {
                    // The quorum cannot run without its log, so wait for space on a full disk instead of
                    // failing.
                    metadata =
                        Some((id, log.blocking_when_full(), dir.as_ref().is_some_and(|dir| dir.clean)));
                }
                all.extend(dir.map(Arc::new));
            }
            Err(Unusable::Refused(error)) => return Err(error),
            Err(Unusable::Failed(why)) => {
                tracing::error!("Failed to create or validate data directory {}: {why}", path.display());
                let one = FailedDir { path, why };
                if one.path == metadata_path {
                    return Err(StartError::MetadataDirectory(one));
                }
                failed.push(one);
            }
        }
    }
    if all.is_empty() && config.roles.broker {
        return Err(StartError::NoDirectory { failed });
    }
    for failed in failed.iter().filter(|failed| data.contains(&&*failed.path)) {
        tracing::error!("Stopping serving logs in dir {}: {}", failed.path.display(), failed.why);
    }
    let (metadata_dir_id, metadata, metadata_clean) =
        metadata.expect("DIRS-1 the metadata's directory is one of the readable ones");
    no_metadata_elsewhere(&all, &metadata)?;
    for (path, properties) in without_id.into_iter().filter(|_| is_owner) {
        let found = all.iter().map(|dir| dir.log()).find(|log| log.path() == path);
        let log = found.unwrap_or(&metadata);
        if log.path() == path {
            tracing::info!("Rewriting {}/meta.properties to add a directory.id", path.display());
            match log.write_meta_properties(&properties) {
                Err(error) if path == metadata_path => return Err(StartError::storage(&path, &error)),
                Err(error) => tracing::error!("Failed to write meta.properties: {error}"),
                Ok(()) => {}
            }
        }
    }
    let mut epochs = all.iter().map(|d: &Arc<Dir>| d.clean_broker_epoch);
    let first = epochs.next().flatten();
    let is_agreed = failed.is_empty() && epochs.all(|e| e == first);
    let previous_broker_epoch = if is_agreed { first.unwrap_or(-1) } else { -1 };
    Ok(Dirs {
        all,
        failed,
        open_files,
        cluster_id,
        previous_broker_epoch,
        metadata_dir_id,
        new_ids,
        metadata,
        metadata_clean,
    })
}

/// Whether `path` is one of these directories.
fn names(dirs: &[String], path: &Path) -> bool {
    dirs.iter().any(|dir| Path::new(dir) == path)
}

/// The metadata topic, whose log belongs to the quorum and not to the broker.
const METADATA: &str = "__cluster_metadata";

/// The reason why a formatted directory cannot be used.
enum Unusable {
    /// A disk failure or corruption. The node can start without the directory.
    Failed(String),
    /// A problem that an operator must fix before the node starts.
    Refused(StartError),
}

impl From<Error> for Unusable {
    fn from(error: Error) -> Unusable {
        Unusable::Failed(error.to_string())
    }
}

/// Opens one directory. Returns a [`Dir`] only if it `is_data`, that is, listed in `log.dirs`.
fn open_dir(
    path: &Path,
    id: Uuid,
    (options, io): (DirOptions, Arc<DirIo>),
    is_data: bool,
    cordoned: bool,
) -> Result<(LogDir, Option<Dir>), Unusable> {
    let log = LogDir::open(path, options).map_err(|error| match error {
        error @ DirError::Locked { .. } => Unusable::Refused(StartError::Dir(error)),
        error => Unusable::Failed(error.to_string()),
    })?;
    log.observe_removals(|removal| tracing::info!("{removal}"));
    if !is_data {
        return Ok((log, None));
    }
    let shutdown = log.clean_shutdown()?;
    let found = log.partitions().map_err(|error| match error {
        // A subdirectory's name is not a valid partition name.
        error @ Error::Corrupt { .. } => Unusable::Refused(StartError::storage(path, &error)),
        error => error.into(),
    })?;
    let (copies, spare) = Copies::among(&log, &found, shutdown.is_some());
    // Finish the deletions that were pending before the restart.
    let deleted = found.iter().filter(|p| matches!(p.kind, DirKind::Delete(_))).cloned();
    let doomed = deleted.chain(spare).map(|p| (p, 0)).collect();
    let partitions = found.into_iter().filter(|p| p.kind == DirKind::Current && p.topic != METADATA);
    let names = partitions.map(|p| (p.topic.into(), p.partition));
    let (checkpoints, unopened) = CheckpointFiles::read(&log, names)?;
    let dir = Dir {
        cordoned: AtomicBool::new(cordoned),
        is_reclaiming: Arc::default(),
        checked_since_ms: AtomicI64::new(0),
        clean: shutdown.is_some(),
        clean_broker_epoch: shutdown.and_then(|s| s.broker_epoch),
        checkpoints: Mutex::new(checkpoints),
        unopened: Mutex::new(unopened),
        damaged: Mutex::default(),
        departures: RwLock::default(),
        copies: Mutex::new(copies),
        doomed: Mutex::new(doomed),
        closed: Mutex::new(shutdown.and_then(|_| log.closed_logs()).map(Arc::new)),
        log: log.clone(),
        io,
        id,
    };
    Ok((log, Some(dir)))
}

/// Rejects a metadata log outside `metadata.log.dir`. Ignoring it would lose this node's Raft votes.
fn no_metadata_elsewhere(all: &[Arc<Dir>], metadata: &LogDir) -> Result<(), StartError> {
    for dir in all.iter().filter(|dir| dir.path() != metadata.path()) {
        let path = dir.path().join(ottla_quorum::METADATA_DIRECTORY);
        if dir.log.disk().stat(&path).is_ok_and(|stat| stat.is_some()) {
            return Err(StartError::MetadataElsewhere { path, configured: metadata.path().to_owned() });
        }
    }
    Ok(())
}

/// Opens `/data` on a simulated disk, as at startup.
#[cfg(test)]
pub(crate) fn simulated(disk: &ottla_log::fs::SimDisk) -> Arc<Dir> {
    let options = DirOptions { disk: Arc::new(disk.clone()), lock: false, ..DirOptions::default() };
    match open_dir(Path::new("/data"), Uuid::from_u128(0x51), (options, Arc::default()), true, false) {
        Ok((_, Some(dir))) => Arc::new(dir),
        _ => panic!("DIRS-2 the test has made its directory"),
    }
}

/// Opens a directory whose removals are not logged, so that a test can observe them.
#[cfg(test)]
pub(crate) fn unobserved(path: &Path) -> Arc<Dir> {
    Arc::new(tests::dir(path, true, 1))
}

#[cfg(test)]
mod tests {
    use ottla_log::fs::SimDisk;

    use super::*;

    /// Creates a directory that contains `orders-0`.
    pub(super) fn dir(path: &Path, clean: bool, id: u128) -> Dir {
        dir_of(LogDir::open(path, DirOptions::default()).unwrap(), clean, id)
    }

    fn dir_of(log: LogDir, clean: bool, id: u128) -> Dir {
        let checkpointed = [
            (CheckpointKind::RecoveryPoint, 70),
            (CheckpointKind::LogStart, 5),
            (CheckpointKind::HighWatermark, 75),
        ];
        for (kind, offset) in checkpointed {
            log.write_checkpoint(kind, [CheckpointEntry { topic: "orders".into(), partition: 0, offset }])
                .unwrap();
        }
        let (checkpoints, unopened) = CheckpointFiles::read(&log, [("orders".into(), 0)]).unwrap();
        Dir {
            log,
            id: Uuid::from_u128(id),
            cordoned: AtomicBool::new(false),
            io: Arc::default(),
            is_reclaiming: Arc::default(),
            checked_since_ms: AtomicI64::new(0),
            clean,
            clean_broker_epoch: None,
            doomed: Mutex::default(),
            checkpoints: Mutex::new(checkpoints),
            copies: Mutex::default(),
            closed: Mutex::default(),
            unopened: Mutex::new(unopened),
            damaged: Mutex::default(),
            departures: RwLock::default(),
        }
    }

    #[test]
    fn a_corrupt_checkpoint_does_not_fail_its_directory() {
        let temp = tempfile::tempdir().unwrap();
        let open = || open_dir(temp.path(), Uuid::nil(), Default::default(), true, false);
        let file = temp.path().join(CheckpointKind::HighWatermark.file_name());
        std::fs::write(&file, [0; 4096]).unwrap();
        assert!(open().is_ok());
    }

    /// A node that was killed, restarted and stopped before it loaded the metadata has recovered no logs.
    #[test]
    fn a_directory_is_clean_only_when_everything_in_it_was_checked() {
        let temp = tempfile::tempdir().unwrap();
        let after_crash = dir(temp.path(), false, 1);
        assert!(!after_crash.may_be_marked_clean());
        after_crash.take_checkpointed(&"orders".into(), 0);
        assert!(after_crash.may_be_marked_clean(), "all that lay here was opened");
        drop(after_crash);
        assert!(dir(temp.path(), true, 1).may_be_marked_clean(), "a clean directory stays clean");
    }

    #[test]
    fn a_partition_is_deleted_from_a_disk_without_a_byte() {
        let disk = SimDisk::new();
        disk.create_dir(Path::new("/data")).unwrap();
        let options = DirOptions { disk: Arc::new(disk.clone()), ..DirOptions::default() };
        let dir = Arc::new(dir_of(LogDir::open(Path::new("/data"), options).unwrap(), true, 1));
        let known = CheckpointEntry { topic: "orders".into(), partition: 0, offset: 70 };
        dir.take_checkpointed(&"orders".into(), 0);
        assert!(dir.write_checkpoint(CheckpointKind::RecoveryPoint, vec![known], dir.truncations()));
        let partition = crate::partition::tests::led_in(&dir, "orders");
        for _ in 0..100 {
            crate::partition::tests::append(&partition, 1, &"a record of some size".repeat(100));
        }
        disk.set_free_space(Some(0));
        partition.remove(Some(RemovalReason::TopicDeleted), 1).unwrap();
        dir.reset_checkpoints(&[("orders", 0)]).unwrap();
        dir.remove_scheduled(i64::MAX);
        assert_eq!(dir.log().partitions().unwrap(), []);
        let left = dir.log().read_checkpoint(CheckpointKind::RecoveryPoint).unwrap();
        assert_eq!(left, [], "a new partition of this name starts without a recovery point");
        assert!(dir.is_online());
    }

    #[test]
    fn a_directory_without_an_id_gets_one_that_stays() {
        let temp = tempfile::tempdir().unwrap();
        let dir = |name: &str| temp.path().join(name);
        let file = |name: &str| dir(name).join("meta.properties");
        let text = "version=1\ncluster.id=c\nnode.id=1\n";
        for name in ["a", "b"] {
            std::fs::create_dir(dir(name)).unwrap();
            std::fs::write(file(name), text).unwrap();
        }
        let config = format!(
            "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@localhost:9093\n\
             listeners=PLAINTEXT://:9092,CONTROLLER://:9093\ncontroller.listener.names=CONTROLLER\nlog.dirs={},{}\n",
            dir("a").display(),
            dir("b").display()
        );
        let config = NodeConfig::load("f", config.as_bytes(), &[]).unwrap().config;
        let running = LogDir::open(&dir("b"), DirOptions::default()).unwrap();
        assert!(open(&config).is_err(), "another process works in b");
        assert_eq!(
            std::fs::read_to_string(file("a")).unwrap(),
            text,
            "nothing is written before all are locked"
        );
        drop(running);
        let mut image = ottla_metadata::Image::default();
        Arc::make_mut(&mut image.features).metadata_version = Some(ottla_metadata::MetadataVersion::LATEST);
        let ids = || -> Vec<Uuid> {
            let dirs = open(&config).unwrap();
            dirs.new_ids.store(&image);
            dirs.all.iter().map(|dir| dir.id()).collect()
        };
        let first = ids();
        assert_ne!(first[0], first[1]);
        assert_eq!(ids(), first);
        assert!(std::fs::read_to_string(file("a")).unwrap().contains("directory.id="));
    }

    #[test]
    fn partitions_that_were_not_opened_keep_their_checkpoints() {
        let temp = tempfile::tempdir().unwrap();
        let dir = dir(temp.path(), true, 1);
        let other = CheckpointEntry { topic: "payments".into(), partition: 3, offset: 9 };
        assert!(dir.write_checkpoint(CheckpointKind::HighWatermark, vec![other.clone()], dir.truncations()));
        let kept = CheckpointEntry { topic: "orders".into(), partition: 0, offset: 75 };
        let read = || dir.log().read_checkpoint(CheckpointKind::HighWatermark).unwrap();
        assert_eq!(read(), [kept, other.clone()]);
        dir.take_checkpointed(&"orders".into(), 0);
        assert!(dir.write_checkpoint(CheckpointKind::HighWatermark, vec![other.clone()], dir.truncations()));
        assert_eq!(read(), [other]);
    }
}
