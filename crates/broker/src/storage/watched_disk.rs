//! The file system of one log directory as the broker uses it. Every call is [tracked](super::activity), reads obey
//! [nonblocking attempts](super::nonblocking), and growing files are written back steadily.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use ottla_log::Handles;
use ottla_log::fs::{DirEntry, Disk, DiskFile, LockError, LockGuard, OpenMode, Stamp, Stat};
use parking_lot::Mutex;

use super::activity::Call;
use super::dir_io::DirIo;
use super::freshness::Freshness;
use super::nonblocking::{self, ColdRange, Obstacle};

/// Writeback of a file starts when it has grown by this much, at the latest. The fsync after a roll then has little left to do.
const WRITEBACK_BYTES: u64 = 16 << 20;
/// A file that grows slowly is written back in ranges of this size, at most once a second. Otherwise the partitions of a topic
/// would all reach [`WRITEBACK_BYTES`] together, and their burst would delay requests.
const SMALL_WRITEBACK_BYTES: u64 = 1 << 20;
const SMALL_WRITEBACK_INTERVAL: Duration = Duration::from_secs(1);
/// Ranges end at multiples of this size, away from the page that is being appended to. A small range that finds the queue busy is
/// tried again at the next one.
const WRITEBACK_STEP: u64 = 128 << 10;
const MAX_QUEUED_SMALL_WRITEBACKS: usize = 2;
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
    cache: Arc<Handles>,
}

impl OpenFiles {
    pub(super) fn new(budget: usize, cache: Arc<Handles>) -> Arc<OpenFiles> {
        Arc::new(OpenFiles { count: AtomicUsize::new(0), budget, cache })
    }

    /// Returns whether unsent responses keep so many files open that new ones should refer to as few as possible.
    pub(crate) fn is_over_budget(&self) -> bool {
        self.count.load(Ordering::Relaxed) > self.budget + self.cache.extra_files()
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
    unwritten: Mutex<Option<Unwritten>>,
    freshness: Mutex<Freshness>,
    file: Arc<dyn DiskFile>,
    shared: Arc<Shared>,
}

/// The start of the bytes whose writeback has not been started, and the time of the first write there.
#[derive(Debug)]
struct Unwritten {
    start: u64,
    since: Instant,
}

impl Unwritten {
    /// Returns the range to write back now that the file has `end` bytes, while `queued` other ranges are waiting.
    fn take(&mut self, end: u64, queued: usize, now: Instant) -> Option<Range<u64>> {
        // The file may have been truncated.
        self.start = self.start.min(end);
        let is_small_due = end - self.start >= SMALL_WRITEBACK_BYTES
            && now >= self.since + SMALL_WRITEBACK_INTERVAL
            && queued < MAX_QUEUED_SMALL_WRITEBACKS;
        (is_small_due || end - self.start >= WRITEBACK_BYTES)
            .then(|| std::mem::replace(self, Unwritten { start: end, since: now }).start..end)
    }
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
        Ok(Arc::new(WatchedFile {
            topic_id_file,
            unwritten: Mutex::default(),
            freshness: Mutex::default(),
            file,
            shared: self.0.clone(),
        }))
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
        crate::event_loop::may_block();
        let mut done = 0;
        while done < buf.len() {
            match ottla_platform::read_cached(file, &mut buf[done..], position + done as u64) {
                Ok(read) if read > 0 => done += read,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    // The kernel now reads ahead from here, so any later page may come from the disk.
                    self.freshness.lock().forget();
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

    fn written(&self, bytes: Range<u64>) {
        self.freshness.lock().written(bytes.clone(), ottla_platform::coarse_time_ms());
        self.write_back(bytes);
    }

    /// Starts writeback if it is due after a write of these bytes.
    fn write_back(&self, written: Range<u64>) {
        let [start, end] = [written.start, written.end].map(|at| at - at % WRITEBACK_STEP);
        if start == end {
            return;
        }
        let (now, queued) = (Instant::now(), self.shared.io.writeback.pending());
        // A file that was closed and opened again does not know its last writeback.
        let first = Unwritten { start: start - start % WRITEBACK_BYTES, since: now };
        let due = self.unwritten.lock().get_or_insert(first).take(end, queued, now);
        if let Some(range) = due.filter(|_| self.shared.may_start_writeback(now)) {
            let (file, disk) = (self.file.clone(), self.shared.disk.clone());
            let topic_id_file = self.topic_id_file.lock().take();
            self.shared.io.writeback.run(move || {
                // Records that outlive their topic id in a power loss may be those of a deleted topic, and stay offline.
                if let Some(path) = topic_id_file {
                    let _ = disk.open(&path, OpenMode::Read).and_then(|file| file.sync());
                }
                if let Some(file) = file.as_std() {
                    ottla_platform::start_writeback(file, range);
                }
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
        self.written(position..position + len as u64);
        Ok(())
    }

    fn append_at(&self, bufs: &mut [IoSlice<'_>], position: u64) -> io::Result<()> {
        let len: usize = bufs.iter().map(|buf| buf.len()).sum();
        self.track(Call::Write, |file| file.append_at(bufs, position))?;
        self.written(position..position + len as u64);
        Ok(())
    }

    fn fresh_from(&self) -> u64 {
        // Only an attempt's reads notice that pages have left the cache.
        let notices_misses = nonblocking::is_active() && self.shared.reads_cached.load(Ordering::Relaxed);
        let fresh = notices_misses.then(|| self.freshness.lock().start(ottla_platform::coarse_time_ms()));
        fresh.flatten().unwrap_or(u64::MAX)
    }

    fn truncate(&self, len: u64) -> io::Result<()> {
        self.freshness.lock().forget();
        self.track(Call::Write, |file| file.truncate(len))
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.track(Call::Bulk, |file| file.allocate(len))
    }

    fn will_write(&self, bytes: Range<u64>) {
        self.track(Call::Write, |file| file.will_write(bytes));
    }

    fn sync(&self) -> io::Result<()> {
        self.shared.io.activity.track_fsync(|| self.file.sync())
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
        crate::event_loop::may_block();
        self.shared.open_files.count.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use ottla_log::fs::RealDisk;

    use super::*;

    #[test]
    fn writeback_pauses_while_the_disk_does_not_keep_up() {
        let disk =
            WatchedDisk::new(Arc::new(RealDisk), Arc::default(), OpenFiles::new(100, Handles::new(80)), true);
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

    #[test]
    fn slow_files_are_written_back_in_small_ranges_while_the_queue_is_short() {
        const MIB: u64 = 1 << 20;
        let since = Instant::now();
        let mut unwritten = Unwritten { start: 0, since };
        let mut take = |end, queued, ms| unwritten.take(end, queued, since + Duration::from_millis(ms));
        assert_eq!(take(15 * MIB, 0, 100), None, "a fast file waits for a large range");
        assert_eq!(take(16 * MIB, 5, 200), Some(0..16 * MIB));
        assert_eq!(take(16 * MIB + WRITEBACK_STEP, 0, 2_000), None);
        assert_eq!(take(17 * MIB, MAX_QUEUED_SMALL_WRITEBACKS, 3_000), None);
        assert_eq!(take(18 * MIB, 0, 3_100), Some(16 * MIB..18 * MIB));
        assert_eq!(take(2 * MIB, 0, 5_000), None, "truncated");
        assert_eq!(take(3 * MIB, 0, 6_000), Some(2 * MIB..3 * MIB));
    }
}
