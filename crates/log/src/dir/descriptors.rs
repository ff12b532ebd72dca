//! Retries calls that fail for lack of file descriptors. That is not a disk failure: it ends when other files
//! or sockets are closed.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustix::io::Errno;

use super::LogDir;
use crate::error::Error;
use crate::fs::{DirEntry, Disk, DiskFile, LockError, LockGuard, OpenMode, Stamp, Stat};
use crate::handles::Handles;

/// The pause between two attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(if cfg!(test) { 0 } else { 20 });
/// Attempts before a call fails, 10 s in all. The wait has a bound because the caller itself may hold the descriptors.
const ATTEMPTS: u32 = 500;

/// Whether the process (`EMFILE`) or the system (`ENFILE`) has no file descriptor left.
pub(crate) fn is_out_of_descriptors(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE))
}

impl LogDir {
    /// Fails if no file descriptor becomes available within 10 s. Call it before a truncation, which otherwise waits for
    /// as long as the shortage lasts.
    pub fn check_descriptors(&self) -> Result<(), Error> {
        match self.disk().open(self.path(), OpenMode::Read) {
            Err(source) if is_out_of_descriptors(&source) => Err(Error::io("open", self.path(), source)),
            // Any other error is met again, and reported, by the work that follows.
            _ => Ok(()),
        }
    }

    /// Repeats `step` while it lacks file descriptors, until [`LogDir::stop_waiting`]. It is for changes that cannot be
    /// undone, so giving up takes the directory offline.
    pub(crate) fn with_descriptors<T>(&self, mut step: impl FnMut() -> Result<T, Error>) -> Result<T, Error> {
        loop {
            match step() {
                Err(error) if error.is_out_of_descriptors() && self.shared.space.is_closing() => {
                    self.mark_offline(|| error.to_string());
                    return Err(error);
                }
                Err(error) if error.is_out_of_descriptors() => std::thread::sleep(RETRY_INTERVAL),
                done => return done,
            }
        }
    }
}

/// A file system whose calls, when no descriptor is left, close the cached files and try again.
#[derive(Debug)]
pub(super) struct RetryingDisk {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) handles: Arc<Handles>,
    /// The log directory, through which its file system can be synced without another descriptor.
    pub(super) dir: Arc<dyn DiskFile>,
}

impl RetryingDisk {
    fn retry<T>(&self, call: impl Fn() -> io::Result<T>) -> io::Result<T> {
        for _ in 1..ATTEMPTS {
            match call() {
                Err(error) if is_out_of_descriptors(&error) => {
                    if !self.handles.close_all() {
                        std::thread::sleep(RETRY_INTERVAL);
                    }
                }
                result => return result,
            }
        }
        call()
    }

    /// A sync follows changes that cannot be undone, so it must not fail for want of a descriptor.
    fn sync(&self, call: impl Fn() -> io::Result<()>) -> io::Result<()> {
        match self.retry(call) {
            Err(error) if is_out_of_descriptors(&error) => self.dir.sync_file_system().unwrap_or(Err(error)),
            result => result,
        }
    }
}

impl Disk for RetryingDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        self.retry(|| self.disk.open(path, mode))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        self.retry(|| self.disk.list(dir))
    }

    fn stat(&self, path: &Path) -> io::Result<Option<Stat>> {
        self.disk.stat(path)
    }

    fn stamp(&self, path: &Path) -> io::Result<Option<Stamp>> {
        self.disk.stamp(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.disk.remove(path)
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.disk.create_dir(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.sync(|| self.disk.sync_dir(dir))
    }

    fn sync_all(&self, dir: &Path) -> io::Result<()> {
        self.sync(|| self.disk.sync_all(dir))
    }

    fn lock(&self, path: &Path) -> Result<LockGuard, LockError> {
        self.disk.lock(path)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use ottla_records::BatchBuilder;

    use super::*;
    use crate::fs::RealDisk;
    use crate::{CheckpointKind, DirOptions, Log, NewRecord, OpenOptions, PartitionDir};

    /// The real file system, on which the next `failures` calls that need a descriptor fail.
    #[derive(Debug)]
    struct Exhausted {
        errno: Errno,
        failures: AtomicU32,
    }

    impl Exhausted {
        fn descriptor(&self) -> io::Result<()> {
            if self.failures.load(Ordering::SeqCst) == 0 {
                return Ok(());
            }
            self.failures.fetch_sub(1, Ordering::SeqCst);
            Err(self.errno.into())
        }
    }

    impl Disk for Exhausted {
        fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
            self.descriptor().and_then(|()| RealDisk.open(path, mode))
        }
        fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
            self.descriptor().and_then(|()| RealDisk.list(dir))
        }
        fn stat(&self, path: &Path) -> io::Result<Option<Stat>> {
            RealDisk.stat(path)
        }
        fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
            RealDisk.rename(from, to)
        }
        fn remove(&self, path: &Path) -> io::Result<()> {
            RealDisk.remove(path)
        }
        fn create_dir(&self, path: &Path) -> io::Result<()> {
            RealDisk.create_dir(path)
        }
        fn sync_dir(&self, dir: &Path) -> io::Result<()> {
            self.descriptor().and_then(|()| RealDisk.sync_dir(dir))
        }
        fn sync_all(&self, dir: &Path) -> io::Result<()> {
            self.descriptor().and_then(|()| RealDisk.sync_all(dir))
        }
        fn lock(&self, path: &Path) -> Result<LockGuard, LockError> {
            RealDisk.lock(path)
        }
    }

    #[test]
    fn a_truncation_outlasts_any_shortage() {
        let temporary = tempfile::tempdir().unwrap();
        let disk = Arc::new(Exhausted { errno: Errno::MFILE, failures: AtomicU32::new(0) });
        let dir = LogDir::open(temporary.path(), DirOptions { disk: disk.clone(), ..DirOptions::default() })
            .unwrap();
        let options = OpenOptions::new(Arc::default(), 0, true);
        let mut log = Log::create(&dir, &PartitionDir::current("t", 0), None, &options).unwrap();
        for offset in 0..3 {
            let mut batch = BatchBuilder::new(offset).leader_epoch(0).producer(7, 0, offset as i32);
            batch.append(&NewRecord::new(0, None, None));
            log.append_as_follower(0, 0, &batch.build()).unwrap();
            log.roll(0).unwrap();
        }
        disk.failures.store(5 * ATTEMPTS, Ordering::SeqCst);
        log.truncate_to(1, 0).unwrap();
        assert_eq!((log.log_end(), log.producer(7).map(|it| it.last_sequence())), (1, Some(0)));
        disk.failures.store(5 * ATTEMPTS, Ordering::SeqCst);
        log.truncate_fully(9, 0).unwrap();
        assert!(log.log_end() == 9 && dir.offline().is_none());
    }

    #[test]
    fn running_out_of_descriptors_never_takes_the_directory_offline() {
        for errno in [Errno::MFILE, Errno::NFILE] {
            let temporary = tempfile::tempdir().unwrap();
            let disk = Arc::new(Exhausted { errno, failures: AtomicU32::new(0) });
            let options = DirOptions { disk: disk.clone(), ..DirOptions::default() };
            let dir = LogDir::open(temporary.path(), options).unwrap();
            let fail = |count| disk.failures.store(count, Ordering::SeqCst);
            let write = |dir: &LogDir| dir.write_checkpoint(CheckpointKind::RecoveryPoint, []);

            dir.handles().get(4, || Ok(dir.handle().clone())).unwrap();
            fail(3);
            write(&dir).expect("a short shortage is waited out");
            assert_eq!(dir.handles().open_files(), 0, "cached files are closed for it");

            fail(u32::MAX);
            assert!(write(&dir).unwrap_err().is_out_of_descriptors());
            // The fallback needs `syncfs`.
            if dir.handle().sync_file_system().is_some() {
                dir.sync_dir(dir.path()).expect("the open directory is enough for a sync");
            }

            assert!(dir.check_descriptors().unwrap_err().is_out_of_descriptors());

            fail(3 * ATTEMPTS);
            dir.with_descriptors(|| write(&dir)).expect("a step that cannot be undone waits");

            fail(3 * ATTEMPTS);
            write(&dir.blocking_when_full()).expect("the metadata log waits as long as it takes");
            assert!(dir.offline().is_none());
        }
    }
}
