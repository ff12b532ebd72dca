//! Keeps the last small writes to each segment in memory, so that readers at the tail make no system call.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;

use super::{DirEntry, Disk, DiskFile, LockError, LockGuard, OpenMode, Stamp, Stat};

/// A larger write is not cached, because copying it costs more than the system calls that it saves.
const MAX_WRITE_BYTES: usize = 8 << 10;
/// A file's cache holds about this many writes, within [`CAPACITY`].
const WRITES: usize = 8;
const CAPACITY: Range<usize> = 4 << 10..32 << 10;

/// A [`Disk`] that serves reads of a segment's last bytes from a copy.
///
/// Every write still goes to the inner disk. A file is cached only while its tail is being read, and until it is
/// rolled or closed. The copy belongs to one open file, so it does not reflect what is written through another.
#[derive(Debug)]
pub struct TailCachedDisk {
    disk: Arc<dyn Disk>,
    free_bytes: Arc<AtomicUsize>,
}

#[derive(Debug)]
struct TailCachedFile {
    file: Arc<dyn DiskFile>,
    /// Never held during I/O.
    tail: Mutex<Tail>,
}

#[derive(Debug)]
struct Tail {
    /// The bytes of the file that precede `end`.
    bytes: VecDeque<u8>,
    /// The position after the last write, or 0 if it is unknown.
    end: u64,
    /// The bytes that are reserved from the budget.
    capacity: usize,
    /// For how many more written bytes the copy is kept. A read near the end renews it.
    wanted_for: usize,
    free_bytes: Arc<AtomicUsize>,
}

impl TailCachedDisk {
    /// Wraps a disk. The copies of all its files together hold at most `budget_bytes`.
    pub fn new(disk: Arc<dyn Disk>, budget_bytes: usize) -> TailCachedDisk {
        TailCachedDisk { disk, free_bytes: Arc::new(AtomicUsize::new(budget_bytes)) }
    }
}

impl Tail {
    fn clear(&mut self) {
        if self.capacity > 0 {
            self.free_bytes.fetch_add(std::mem::take(&mut self.capacity), Ordering::Relaxed);
            self.bytes = VecDeque::new();
        }
    }

    fn forget(&mut self) {
        self.clear();
        self.end = 0;
    }

    /// Returns whether a write of this size can be cached, after reserving memory for it.
    fn reserve(&mut self, len: usize) -> bool {
        let more = (len * WRITES)
            .next_power_of_two()
            .clamp(CAPACITY.start, CAPACITY.end)
            .saturating_sub(self.capacity);
        let take = |free: usize| free.checked_sub(more);
        if more > 0 && self.free_bytes.fetch_update(Ordering::Relaxed, Ordering::Relaxed, take).is_ok() {
            self.capacity += more;
            self.bytes.reserve_exact(self.capacity - self.bytes.len());
        }
        len <= self.capacity
    }

    /// Adds the bytes that are about to be written at `position`. No reader has a slice of them before the write returns.
    fn append(&mut self, bufs: &[IoSlice<'_>], position: u64) {
        let len: usize = bufs.iter().map(|buf| buf.len()).sum();
        if std::mem::replace(&mut self.end, position + len as u64) != position {
            self.bytes.clear();
        }
        self.wanted_for = self.wanted_for.saturating_sub(len);
        if self.wanted_for == 0 || len > MAX_WRITE_BYTES || !self.reserve(len) {
            return self.clear();
        }
        self.bytes.drain(..(self.bytes.len() + len).saturating_sub(self.capacity));
        bufs.iter().for_each(|buf| self.bytes.extend(&**buf));
    }

    /// Fills `buf` if the copy has all of the range.
    fn read(&mut self, buf: &mut [u8], position: u64) -> bool {
        let Some(from_end) = self.end.checked_sub(position).filter(|it| *it <= CAPACITY.end as u64) else {
            return false;
        };
        self.wanted_for = 2 * CAPACITY.end;
        let from_end = from_end as usize;
        if from_end > self.bytes.len() || buf.len() > from_end {
            return false;
        }
        let (start, (front, back)) = (self.bytes.len() - from_end, self.bytes.as_slices());
        let first = front.get(start..).unwrap_or_default();
        let (head, rest) = buf.split_at_mut(first.len().min(buf.len()));
        head.copy_from_slice(&first[..head.len()]);
        rest.copy_from_slice(&back[start.saturating_sub(front.len())..][..rest.len()]);
        true
    }
}

impl Drop for Tail {
    fn drop(&mut self) {
        self.clear();
    }
}

impl Disk for TailCachedDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let file = self.disk.open(path, mode)?;
        if mode == OpenMode::Read || path.extension().is_none_or(|extension| extension != "log") {
            return Ok(file);
        }
        let free_bytes = self.free_bytes.clone();
        let tail = Tail { bytes: VecDeque::new(), end: 0, capacity: 0, wanted_for: 0, free_bytes };
        Ok(Arc::new(TailCachedFile { file, tail: Mutex::new(tail) }))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        self.disk.list(dir)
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
        self.disk.sync_dir(dir)
    }

    fn sync_all(&self, dir: &Path) -> io::Result<()> {
        self.disk.sync_all(dir)
    }

    fn lock(&self, path: &Path) -> Result<LockGuard, LockError> {
        self.disk.lock(path)
    }
}

impl DiskFile for TailCachedFile {
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        let is_cached = self.tail.lock().read(buf, position);
        if is_cached { Ok(buf.len()) } else { self.file.read_at(buf, position) }
    }

    fn read_stored_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        self.file.read_stored_at(buf, position)
    }

    fn write_at(&self, bufs: &mut [IoSlice<'_>], position: u64) -> io::Result<()> {
        // The write consumes `bufs`.
        self.tail.lock().append(bufs, position);
        self.file.write_at(bufs, position).inspect_err(|_| self.tail.lock().forget())
    }

    fn truncate(&self, len: u64) -> io::Result<()> {
        self.tail.lock().forget();
        self.file.truncate(len)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.tail.lock().forget();
        self.file.allocate(len)
    }

    fn will_write(&self, bytes: Range<u64>) {
        self.file.will_write(bytes);
    }

    fn appends_ended(&self) {
        self.tail.lock().forget();
        self.file.appends_ended();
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

#[cfg(test)]
mod tests {
    use ottla_base::random::Random;

    use super::*;
    use crate::fs::{Fault, SimDisk};

    fn read(file: &dyn DiskFile, position: u64, len: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; len];
        let count = file.read_at(&mut bytes, position)?;
        Ok(bytes[..count].to_vec())
    }

    fn append(file: &dyn DiskFile, bytes: &[u8]) {
        file.write_at(&mut [IoSlice::new(bytes)], file.len().unwrap()).unwrap();
    }

    #[test]
    fn reads_equal_those_of_the_file_through_writes_failures_and_truncations() {
        for seed in 0..40 {
            let (inner, mut random, path) = (SimDisk::new(), Random::new(seed), Path::new("/0.log"));
            let budget = [0, 4 << 10, 1 << 20][random.index(3)];
            let disk = TailCachedDisk::new(Arc::new(inner.clone()), budget);
            let file = disk.open(path, OpenMode::Create).unwrap();
            let plain = inner.open(path, OpenMode::Read).unwrap();
            for _ in 0..300 {
                let (end, most) = (file.len().unwrap(), [10, 1500, 9000][random.index(3)]);
                let back = end.saturating_sub(random.index(2 * most) as u64);
                let bytes: Vec<u8> = (0..random.index(most)).map(|_| random.bits() as u8).collect();
                let (head, body) = bytes.split_at(random.index(bytes.len() + 1));
                let mut bufs = [IoSlice::new(head), IoSlice::new(body)];
                match random.index(40) {
                    0 => file.truncate(back).unwrap(),
                    1 => file.write_at(&mut bufs, back).unwrap(),
                    2 => {
                        inner.fail_at(inner.calls(), Fault::HalfDone(io::ErrorKind::StorageFull));
                        file.write_at(&mut bufs, end).unwrap_err();
                    }
                    _ => file.write_at(&mut bufs, end).unwrap(),
                }
                for _ in 0..3 {
                    let position = file.len().unwrap().saturating_sub(random.index(4 * most) as u64);
                    let len = random.index(2 * most);
                    assert_eq!(
                        read(&*file, position, len).unwrap(),
                        read(&*plain, position, len).unwrap(),
                        "seed {seed}"
                    );
                }
            }
            drop(file);
            assert_eq!(disk.free_bytes.load(Ordering::Relaxed), budget, "seed {seed}");
        }
    }

    #[test]
    fn only_tails_that_are_read_are_cached_within_the_budget() {
        let inner = SimDisk::new();
        let disk = TailCachedDisk::new(Arc::new(inner.clone()), CAPACITY.start);
        let [unread, abandoned, followed, surplus] = ["/1.log", "/2.log", "/3.log", "/4.log"]
            .map(|name| disk.open(Path::new(name), OpenMode::Create).unwrap());
        append(&*unread, b"first");
        append(&*unread, b"later");
        for file in [&abandoned, &followed, &surplus] {
            append(&**file, b"first");
            read(&**file, 0, 5).unwrap();
            append(&**file, b"later");
            (0..200).for_each(|_| append(&*abandoned, &[0; 500]));
        }
        // Only a copy can be read now.
        inner.power_off();
        assert_eq!(read(&*followed, 5, 5).unwrap(), b"later");
        assert!(read(&*unread, 5, 5).is_err() && read(&*surplus, 5, 5).is_err());
    }
}
