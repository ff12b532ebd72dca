//! The file system of one log directory as the broker uses it. Every call is [tracked](super::activity), reads obey
//! [nonblocking attempts](super::nonblocking), and growing files are written back steadily.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use ottla_log::fs::{DirEntry, Disk, DiskFile, LockError, LockGuard, OpenMode, Stamp, Stat};
use parking_lot::Mutex;

use super::activity::Call;
use super::dir_io::DirIo;
use super::nonblocking::{self, ColdRange, Obstacle};

/// Writeback of a file starts each time it has grown by this much. The fsync after a roll then has little left to do.
const WRITEBACK_BYTES: u64 = 16 << 20;
/// The disk is not keeping up if this many ranges wait for writeback.
const MAX_QUEUED_WRITEBACKS: usize = 16;
/// For how long writeback is left to the kernel after the disk did not keep up. On a saturated disk it blocks appends to the
/// same file, which halves the rate of a burst that the page cache could absorb.
const WRITEBACK_PAUSE: Duration = Duration::from_secs(30);

/// The number of open log files of a node, and its budget.
#[derive(Debug)]
pub(crate) struct OpenFiles {
    count: AtomicUsize,
    budget: usize,
}

impl OpenFiles {
    pub(super) fn new(budget: usize) -> Arc<OpenFiles> {
        Arc::new(OpenFiles { count: AtomicUsize::new(0), budget })
    }

    /// Returns whether unsent responses keep so many files open that new ones should refer to as few as possible.
    pub(crate) fn is_over_budget(&self) -> bool {
        self.count.load(Ordering::Relaxed) > self.budget
    }
}

/// A [`Disk`] that reports to the [`DirIo`] of its log directory.
#[derive(Debug)]
pub(super) struct WatchedDisk(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    disk: Arc<dyn Disk>,
    io: Arc<DirIo>,
    open_files: Arc<OpenFiles>,
    starts_writeback: bool,
    writeback_paused_until: Mutex<Instant>,
    /// Cleared if the file system cannot limit a read to the page cache.
    reads_cached: AtomicBool,
}

#[derive(Debug)]
struct WatchedFile {
    /// A segment's `partition.metadata`, until the first writeback has synced it.
    topic_id_file: Mutex<Option<PathBuf>>,
    file: Arc<dyn DiskFile>,
    shared: Arc<Shared>,
}

impl Shared {
    /// Fails during a nonblocking attempt if other reads are stuck, because this one would take another thread with it.
    fn check_reads(&self) -> io::Result<()> {
        if nonblocking::is_active() && self.io.activity.are_reads_hanging() {
            return Err(Obstacle::Stuck.into());
        }
        Ok(())
    }

    /// Returns whether the disk has kept up for the last [`WRITEBACK_PAUSE`].
    fn may_start_writeback(&self, now: Instant) -> bool {
        let mut paused_until = self.writeback_paused_until.lock();
        if now >= *paused_until
            && (self.io.activity.is_slow() || self.io.writeback.pending() >= MAX_QUEUED_WRITEBACKS)
        {
            *paused_until = now + WRITEBACK_PAUSE;
        }
        self.starts_writeback && now >= *paused_until
    }
}

impl WatchedDisk {
    pub(super) fn new(
        disk: Arc<dyn Disk>,
        io: Arc<DirIo>,
        open_files: Arc<OpenFiles>,
        starts_writeback: bool,
    ) -> WatchedDisk {
        WatchedDisk(Arc::new(Shared {
            disk,
            io,
            open_files,
            starts_writeback,
            writeback_paused_until: Mutex::new(Instant::now()),
            reads_cached: AtomicBool::new(true),
        }))
    }

    fn track<T>(&self, kind: Call, call: impl FnOnce(&dyn Disk) -> T) -> T {
        self.0.io.activity.track(kind, || call(&*self.0.disk))
    }
}

impl Disk for WatchedDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let kind = if matches!(mode, OpenMode::Read | OpenMode::Write) { Call::Read } else { Call::Write };
        if kind == Call::Read {
            self.0.check_reads()?;
        }
        let file = self.track(kind, |disk| disk.open(path, mode))?;
        self.0.open_files.count.fetch_add(1, Ordering::Relaxed);
        let is_segment = path.extension().is_some_and(|extension| extension == "log");
        let topic_id_file = Mutex::new(is_segment.then(|| path.with_file_name("partition.metadata")));
        Ok(Arc::new(WatchedFile { topic_id_file, file, shared: self.0.clone() }))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        self.track(Call::Bulk, |disk| disk.list(dir))
    }

    fn stat(&self, path: &Path) -> io::Result<Option<Stat>> {
        self.track(Call::Read, |disk| disk.stat(path))
    }

    fn stamp(&self, path: &Path) -> io::Result<Option<Stamp>> {
        self.track(Call::Read, |disk| disk.stamp(path))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.track(Call::Write, |disk| disk.rename(from, to))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.track(Call::Bulk, |disk| disk.remove(path))
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.track(Call::Write, |disk| disk.create_dir(path))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.track(Call::Bulk, |disk| disk.sync_dir(dir))
    }

    fn sync_all(&self, dir: &Path) -> io::Result<()> {
        self.track(Call::Bulk, |disk| disk.sync_all(dir))
    }

    fn lock(&self, path: &Path) -> Result<LockGuard, LockError> {
        self.0.disk.lock(path)
    }
}

impl WatchedFile {
    fn track<T>(&self, kind: Call, call: impl FnOnce(&dyn DiskFile) -> T) -> T {
        self.shared.io.activity.track(kind, || call(&*self.file))
    }

    /// Reads from the page cache. Returns the number of bytes read, after which the caller reads the rest normally.
    fn read_cached(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        let Shared { io, reads_cached, .. } = &*self.shared;
        let Some(file) = self.file.as_std().filter(|_| reads_cached.load(Ordering::Relaxed)) else {
            return Ok(0);
        };
        // The call is not tracked, but a `sendfile` that follows it can still block.
        ottla_event_loop::may_block();
        let mut done = 0;
        while done < buf.len() {
            match ottla_platform::read_cached(file, &mut buf[done..], position + done as u64) {
                Ok(read) if read > 0 => done += read,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    if io.activity.are_reads_stalled() {
                        return Err(Obstacle::Stuck.into());
                    } else if nonblocking::may_wait_for_disk() {
                        break;
                    }
                    let bytes = position + done as u64..position + buf.len() as u64;
                    let range = ColdRange { io: io.clone(), file: self.file.clone(), bytes };
                    return Err(Obstacle::CacheMiss(range).into());
                }
                Err(error) if error.kind() == io::ErrorKind::Unsupported => {
                    reads_cached.store(false, Ordering::Relaxed);
                    break;
                }
                // A normal read confirms the end of the file or the error.
                Ok(_) | Err(_) => break,
            }
        }
        Ok(done)
    }

    /// Starts writeback if a write of these bytes completed another [`WRITEBACK_BYTES`] of the file.
    fn write_back(&self, written: Range<u64>) {
        let [start, end] = [written.start, written.end].map(|at| at - at % WRITEBACK_BYTES);
        if start < end && self.shared.may_start_writeback(Instant::now()) {
            let (file, disk) = (self.file.clone(), self.shared.disk.clone());
            let topic_id_file = self.topic_id_file.lock().take();
            self.shared.io.writeback.run(move || {
                // Records that outlive their topic id in a power loss may be those of a deleted topic, and stay offline.
                if let Some(path) = topic_id_file {
                    let _ = disk.open(&path, OpenMode::Read).and_then(|file| file.sync());
                }
                file.as_std().into_iter().for_each(|file| ottla_platform::start_writeback(file, start..end))
            });
        }
    }
}

impl DiskFile for WatchedFile {
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        let done = if nonblocking::is_active() { self.read_cached(buf, position)? } else { 0 };
        if done == buf.len() {
            return Ok(done);
        }
        self.shared.check_reads()?;
        Ok(done + self.track(Call::Read, |file| file.read_at(&mut buf[done..], position + done as u64))?)
    }

    fn write_at(&self, bufs: &mut [IoSlice<'_>], position: u64) -> io::Result<()> {
        let len: usize = bufs.iter().map(|buf| buf.len()).sum();
        self.track(Call::Write, |file| file.write_at(bufs, position))?;
        self.write_back(position..position + len as u64);
        Ok(())
    }

    fn truncate(&self, len: u64) -> io::Result<()> {
        self.track(Call::Write, |file| file.truncate(len))
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.track(Call::Bulk, |file| file.allocate(len))
    }

    fn will_write(&self, bytes: Range<u64>) {
        self.track(Call::Write, |file| file.will_write(bytes));
    }

    fn sync(&self) -> io::Result<()> {
        self.track(Call::Bulk, |file| file.sync())
    }

    fn sync_file_system(&self) -> Option<io::Result<()>> {
        self.track(Call::Bulk, |file| file.sync_file_system())
    }

    fn len(&self) -> io::Result<u64> {
        self.track(Call::Read, |file| file.len())
    }

    fn as_std(&self) -> Option<&std::fs::File> {
        self.file.as_std()
    }
}

impl Drop for WatchedFile {
    fn drop(&mut self) {
        // Closing a deleted file frees its blocks.
        ottla_event_loop::may_block();
        self.shared.open_files.count.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use ottla_log::fs::RealDisk;

    use super::*;

    #[test]
    fn writeback_pauses_while_the_disk_does_not_keep_up() {
        let disk = WatchedDisk::new(Arc::new(RealDisk), Arc::default(), OpenFiles::new(100), true);
        let start = Instant::now();
        assert!(disk.0.may_start_writeback(start));
        // Each job waits until its sender is dropped.
        let blockers: Vec<_> = (0..MAX_QUEUED_WRITEBACKS)
            .map(|_| {
                let (sender, receiver) = std::sync::mpsc::channel::<()>();
                disk.0.io.writeback.run(move || _ = receiver.recv());
                sender
            })
            .collect();
        assert!(!disk.0.may_start_writeback(start));
        drop(blockers);
        while disk.0.io.writeback.pending() > 0 {
            std::thread::yield_now();
        }
        assert!(!disk.0.may_start_writeback(start + WRITEBACK_PAUSE / 2));
        assert!(disk.0.may_start_writeback(start + WRITEBACK_PAUSE));
    }
}
