//! Full-disk handling for a log directory: the disk space level, the reserve file, and writes that block
//! until there is space.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use super::is_out_of_descriptors;
use crate::disk_space::Level;
use crate::fs::{DirEntry, Disk, DiskFile, LockError, LockGuard, OpenMode, Stamp, Stat};

/// The reserve file, which is deleted to free space when the disk is full. Apache Kafka ignores plain files
/// in a log directory.
const RESERVE: &str = ".ottla-reserve";
/// The retry interval of a write that is blocked on a full disk.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Whether the error is `ENOSPC` or `EDQUOT`.
pub(super) fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// The state of the reserve file.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Reserve {
    /// Not checked yet.
    #[default]
    Unknown,
    Present,
    Missing,
    /// The file system does not support preallocation.
    Unsupported,
}

/// The disk space state of one directory.
#[derive(Debug)]
pub(super) struct SpaceState {
    disk: Arc<dyn Disk>,
    level: AtomicU8,
    reserve: PathBuf,
    kept: Mutex<Reserve>,
    /// Set at shutdown: writes no longer block.
    is_closing: AtomicBool,
}

impl SpaceState {
    pub(super) fn new(disk: Arc<dyn Disk>, dir: &Path) -> SpaceState {
        SpaceState {
            disk,
            level: AtomicU8::new(Level::Plenty as u8),
            reserve: dir.join(RESERVE),
            kept: Mutex::default(),
            is_closing: AtomicBool::new(false),
        }
    }

    pub(super) fn is_closing(&self) -> bool {
        self.is_closing.load(Ordering::Acquire)
    }

    pub(super) fn level(&self) -> Level {
        Level::of(self.level.load(Ordering::Relaxed))
    }

    pub(super) fn set_level(&self, level: Level) {
        self.level.store(level as u8, Ordering::Relaxed);
    }

    /// Handles a full disk. Returns whether deleting the reserve file freed space.
    pub(super) fn on_disk_full(&self) -> bool {
        self.set_level(Level::Hold);
        self.keep_reserve(0).unwrap_or(false)
    }

    /// Allocates a reserve file of `bytes`, or removes it if `bytes` is 0. Returns whether anything changed.
    pub(super) fn keep_reserve(&self, bytes: u64) -> io::Result<bool> {
        let mut kept = self.kept.lock();
        if *kept == Reserve::Unknown {
            let exists = self.disk.stat(&self.reserve)?.is_some();
            *kept = if exists { Reserve::Present } else { Reserve::Missing };
        }
        match *kept {
            Reserve::Present if bytes == 0 => {
                self.disk.remove(&self.reserve)?;
                *kept = Reserve::Missing;
            }
            Reserve::Missing if bytes > 0 => {
                let file = self.disk.open(&self.reserve, OpenMode::Replace)?;
                if let Err(error) = file.allocate(bytes) {
                    // An empty file would later be mistaken for a reserve.
                    self.disk.remove(&self.reserve)?;
                    if !is_full(&error) {
                        *kept = Reserve::Unsupported;
                    }
                    return Err(error);
                }
                *kept = Reserve::Present;
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    pub(super) fn close(&self) {
        self.is_closing.store(true, Ordering::Relaxed);
    }

    /// Repeats `attempt`, which pauses by itself, while no file descriptor is left.
    fn wait_for_descriptor<T>(&self, mut attempt: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        loop {
            match attempt() {
                Err(error) if is_out_of_descriptors(&error) && !self.is_closing.load(Ordering::Relaxed) => {}
                result => return result,
            }
        }
    }

    fn wait_for<T>(&self, mut attempt: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        loop {
            match self.wait_for_descriptor(&mut attempt) {
                Err(error) if is_full(&error) && !self.is_closing.load(Ordering::Relaxed) => {
                    if !self.on_disk_full() {
                        std::thread::sleep(RETRY_INTERVAL);
                    }
                }
                result => return result,
            }
        }
    }
}

/// A file system whose writes block on a full disk instead of failing. It suits callers that cannot tolerate
/// a failed write but already cope with a slow disk.
#[derive(Debug)]
pub(super) struct BlockingDisk(pub(super) Arc<SpaceState>);

#[derive(Debug)]
struct BlockingFile {
    file: Arc<dyn DiskFile>,
    space: Arc<SpaceState>,
}

impl Disk for BlockingDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let file = self.0.wait_for(|| self.0.disk.open(path, mode))?;
        Ok(Arc::new(BlockingFile { file, space: self.0.clone() }))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        self.0.wait_for_descriptor(|| self.0.disk.list(dir))
    }

    fn stat(&self, path: &Path) -> io::Result<Option<Stat>> {
        self.0.disk.stat(path)
    }

    fn stamp(&self, path: &Path) -> io::Result<Option<Stamp>> {
        self.0.disk.stamp(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.0.wait_for(|| self.0.disk.rename(from, to))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.0.disk.remove(path)
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.0.wait_for(|| self.0.disk.create_dir(path))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.0.disk.sync_dir(dir)
    }

    fn sync_all(&self, dir: &Path) -> io::Result<()> {
        self.0.disk.sync_all(dir)
    }

    fn lock(&self, path: &Path) -> Result<LockGuard, LockError> {
        self.0.disk.lock(path)
    }
}

impl DiskFile for BlockingFile {
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        self.file.read_at(buf, position)
    }

    fn read_stored_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        self.file.read_stored_at(buf, position)
    }

    fn write_at(&self, bufs: &mut [IoSlice<'_>], position: u64) -> io::Result<()> {
        // Copy the slices, because a partial write advances them.
        self.space.wait_for(|| self.file.write_at(&mut bufs.to_vec(), position))
    }

    fn truncate(&self, len: u64) -> io::Result<()> {
        self.space.wait_for(|| self.file.truncate(len))
    }

    fn fresh_from(&self) -> u64 {
        self.file.fresh_from()
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync()
    }

    fn sync_file_system(&self) -> Option<io::Result<()>> {
        self.file.sync_file_system()
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn as_std(&self) -> Option<&std::fs::File> {
        self.file.as_std()
    }
}
