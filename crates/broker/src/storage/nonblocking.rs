//! Runs a handler so that it never waits for a disk, and waits asynchronously for whatever stopped it.
//!
//! During [`Retry::attempt`], a read that misses the page cache fails, and so does taking a lock that is held across
//! disk I/O. Each is recorded as an obstacle. [`Retry::wait`] has the log directory's threads load the missing pages,
//! without any lock, and the caller then makes another attempt. The attempt is recorded per thread, because the
//! failing calls are several crates below the handler.

use std::cell::RefCell;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use ottla_event_loop as event_loop;
use ottla_log::Slice;
use ottla_log::fs::DiskFile;

use super::activity::Call;
use super::dir_io::DirIo;

/// After this many blocked attempts, one may wait its turn at a lock. Otherwise a queue of writers could starve it.
const ATTEMPTS_BEFORE_LOCKING: u32 = 4;
/// After this many blocked attempts, one may wait for the disk. The pages may be evicted as fast as they are loaded, or
/// the handler may be scanning a whole segment.
const ATTEMPTS_BEFORE_READING: u32 = 32;
/// The most jobs that one wait puts into the queue of a log directory.
const JOBS_PER_DIR: usize = 4;
/// The size of one read that loads pages.
const LOAD_BYTES: usize = 256 * 1024;
/// A consumer that gets this many cold bytes at once is catching up, and will soon fetch the next ones.
const SEQUENTIAL_BYTES: u64 = 128 * 1024;
/// How long a request waits for a lock behind a stuck disk before it fails with a retriable error.
pub(crate) const MAX_WAIT: Duration = Duration::from_secs(2);
const MAX_BACKOFF: Duration = Duration::from_millis(250);
/// The interval at which a wait checks whether its directory has stalled.
const STALL_CHECK: Duration = Duration::from_millis(500);

thread_local! {
    static ATTEMPT: RefCell<Option<Retry>> = const { RefCell::new(None) };
}

/// A byte range that is not in the page cache.
#[derive(Clone)]
pub(super) struct ColdRange {
    pub(super) io: Arc<DirIo>,
    pub(super) file: Arc<dyn DiskFile>,
    pub(super) bytes: Range<u64>,
}

/// The obstacles of the last attempt, and the number of attempts in a row that met any.
#[derive(Default)]
pub(crate) struct Retry {
    cold: Vec<ColdRange>,
    /// Locks that will probably be free soon.
    brief: usize,
    /// Locks and reads that are stuck behind a disk.
    stuck: usize,
    blocked_attempts: u32,
}

impl Retry {
    /// Runs `work`, in which calls fail instead of waiting for a disk. If [`Retry::is_blocked`] is true afterwards, the
    /// result has errors that another attempt may not have.
    pub(crate) fn attempt<T>(&mut self, work: impl FnOnce() -> T) -> T {
        /// Ends the attempt, also when `work` panics.
        struct Scope<'a>(&'a mut Retry, Option<Retry>);
        impl Drop for Scope<'_> {
            fn drop(&mut self) {
                *self.0 = ATTEMPT.replace(self.1.take()).unwrap_or_default();
                self.0.blocked_attempts =
                    if self.0.is_blocked() { self.0.blocked_attempts.saturating_add(1) } else { 0 };
            }
        }
        let outer =
            ATTEMPT.replace(Some(Retry { blocked_attempts: self.blocked_attempts, ..Retry::default() }));
        let _scope = Scope(self, outer);
        work()
    }

    /// Repeats `work` until an attempt meets no obstacle.
    pub(crate) async fn until_unblocked<T>(mut work: impl FnMut() -> T) -> T {
        let mut retry = Retry::default();
        loop {
            let result = retry.attempt(&mut work);
            if !retry.is_blocked() {
                return result;
            }
            drop(result);
            retry.wait().await;
        }
    }

    /// Like [`Retry::until_unblocked`], but returns `None` after [`MAX_WAIT`].
    pub(crate) async fn for_a_while<T>(work: impl FnMut() -> T) -> Option<T> {
        tokio::time::timeout(MAX_WAIT, Retry::until_unblocked(work)).await.ok()
    }

    fn obstacles(&self) -> usize {
        self.cold.len() + self.brief + self.stuck
    }

    /// Returns whether the last attempt met an obstacle.
    pub(crate) fn is_blocked(&self) -> bool {
        self.obstacles() > 0
    }

    /// Returns whether the last attempt missed the page cache.
    pub(crate) fn is_cold(&self) -> bool {
        !self.cold.is_empty()
    }

    /// Returns whether the last attempt met a lock that will probably be free soon.
    pub(crate) fn is_briefly_locked(&self) -> bool {
        self.brief > 0
    }

    /// Takes the cache misses of the last attempt, for [waiting](Retry::wait) in another task. They count as stuck here.
    pub(crate) fn take_cold(&mut self) -> Retry {
        self.stuck += self.cold.len();
        Retry { cold: std::mem::take(&mut self.cold), ..Retry::default() }
    }

    /// Returns the pause before the next attempt at a lock.
    pub(crate) fn backoff(&self) -> Duration {
        Duration::from_micros(500 << self.blocked_attempts.min(10)).min(MAX_BACKOFF)
    }

    /// Waits until the next attempt is worthwhile.
    pub(crate) async fn wait(&mut self) {
        if self.cold.is_empty() {
            return tokio::time::sleep(self.backoff()).await;
        }
        let mut cold = std::mem::take(&mut self.cold);
        cold.sort_by_key(|range| Arc::as_ptr(&range.io));
        let mut jobs = Vec::new();
        for of_dir in cold.chunk_by(|a, b| Arc::ptr_eq(&a.io, &b.io)) {
            for ranges in of_dir.chunks(of_dir.len().div_ceil(JOBS_PER_DIR)) {
                let (io, ranges) = (ranges[0].io.clone(), ranges.to_vec());
                jobs.push((io.reads.call(move || ranges.iter().for_each(load)), io));
            }
        }
        drop(cold);
        for (mut done, io) in jobs {
            while tokio::time::timeout(STALL_CHECK, &mut done).await.is_err()
                && !io.activity.are_reads_stalled()
            {}
        }
    }
}

/// Reads a range into the page cache.
fn load(range: &ColdRange) {
    thread_local! {
        static DISCARDED: RefCell<Vec<u8>> = RefCell::new(vec![0; LOAD_BYTES]);
    }
    let Range { start, end } = range.bytes;
    let sequential = range.file.as_std().filter(|_| end - start >= SEQUENTIAL_BYTES);
    for position in (start..end).step_by(LOAD_BYTES) {
        let len = (end - position).min(LOAD_BYTES as u64);
        let read = || match sequential
            .map(|file| ottla_platform::load_sequentially(file, position..position + len))
        {
            Some(Ok(())) => Ok(()),
            _ => DISCARDED
                .with_borrow_mut(|buffer| range.file.read_at(&mut buffer[..len as usize], position))
                .map(drop),
        };
        // The attempt that finally waits for the disk meets the error again, and reports it.
        if range.io.activity.track(Call::Read, read).is_err() {
            return;
        }
    }
}

fn with_attempt<T>(read: impl FnOnce(&mut Retry) -> T) -> Option<T> {
    ATTEMPT.with_borrow_mut(|attempt| attempt.as_mut().map(read))
}

/// Runs `work` as a part of the current attempt, and returns `None` if it met an obstacle.
pub(crate) fn unless_blocked<T>(work: impl FnOnce() -> T) -> Option<T> {
    let before = with_attempt(|attempt| attempt.obstacles());
    let result = work();
    (with_attempt(|attempt| attempt.obstacles()) == before).then_some(result)
}

/// Checks that the first and the last of a slice's first `len` bytes are in the page cache, as a part of the current attempt.
/// If one is not, all of them are loaded. A gap between the two is rare, and is left to the watchdog.
pub(crate) fn probe(slice: &Slice, len: usize) -> io::Result<()> {
    let misses = cache_misses();
    let probed =
        [0, len.saturating_sub(1)].into_iter().try_for_each(|at| slice.read_at(at, &mut [0][..len.min(1)]));
    let whole = slice.position()..slice.position() + len as u64;
    with_attempt(|attempt| attempt.cold.get_mut(misses).map(|range| range.bytes = whole));
    probed
}

/// Returns the number of page cache misses of the current attempt so far.
pub(crate) fn cache_misses() -> usize {
    with_attempt(|attempt| attempt.cold.len()).unwrap_or(0)
}

/// Returns whether the calling thread is in an attempt.
pub(super) fn is_active() -> bool {
    with_attempt(|_| ()).is_some()
}

/// Returns whether the current attempt may wait briefly for a lock. If so, the event loop has been handed over.
pub(super) fn may_wait_for_lock() -> bool {
    has_waited(ATTEMPTS_BEFORE_LOCKING)
}

/// Returns whether the current attempt may wait for a read. If so, the event loop has been handed over.
pub(super) fn may_wait_for_disk() -> bool {
    has_waited(ATTEMPTS_BEFORE_READING)
}

fn has_waited(attempts: u32) -> bool {
    with_attempt(|attempt| attempt.blocked_attempts >= attempts) == Some(true) && event_loop::hand_over()
}

pub(super) fn report_cold(range: ColdRange) {
    with_attempt(|attempt| attempt.cold.push(range));
}

pub(super) fn report_busy(is_stuck: bool) {
    with_attempt(|attempt| *if is_stuck { &mut attempt.stuck } else { &mut attempt.brief } += 1);
}
