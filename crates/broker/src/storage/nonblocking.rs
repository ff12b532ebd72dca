//! Runs a handler so that it never waits for a disk, and waits asynchronously for whatever stopped it.
//!
//! During [`Retry::attempt`], a read that misses the page cache returns an [`Obstacle`], and so does taking a lock that is
//! held across disk I/O. The handler records it in the [`Retry`]. [`Retry::wait`] has the log directory's threads load the
//! missing pages, without any lock, and the caller then makes another attempt.
//!
//! A file returns its obstacle inside an [`io::Error`]. It learns that it must not wait from a flag of the thread, because
//! the log passes it nothing but a position and a buffer.

use std::cell::{Cell, RefCell};
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use crate::event_loop;
use ottla_log::Slice;
use ottla_log::fs::DiskFile;
use ottla_protocol::ErrorCode;
use ottla_replica::ReadError;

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
    /// Set during an attempt, to the number of blocked attempts before it.
    static ATTEMPT: Cell<Option<u32>> = const { Cell::new(None) };
}

/// A byte range that is not in the page cache.
#[derive(Debug, Clone)]
pub(crate) struct ColdRange {
    pub(super) io: Arc<DirIo>,
    pub(super) file: Arc<dyn DiskFile>,
    pub(super) bytes: Range<u64>,
}

/// The reason why a call would have had to wait.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Obstacle {
    #[error("the bytes are not in the page cache")]
    CacheMiss(ColdRange),
    #[error("the lock is held, and will probably be free soon")]
    BriefLock,
    #[error("the lock or the read is stuck behind a disk")]
    Stuck,
}

impl Obstacle {
    /// Extends a cache miss over the first `len` bytes of the slice in which it has occurred.
    fn of_slice(mut self, slice: &Slice, len: usize) -> Obstacle {
        if let Obstacle::CacheMiss(ColdRange { bytes, .. }) = &mut self {
            *bytes = bytes.start.min(slice.position())..bytes.end.max(slice.position() + len as u64);
        }
        self
    }
}

impl From<Obstacle> for io::Error {
    fn from(obstacle: Obstacle) -> io::Error {
        io::Error::new(io::ErrorKind::WouldBlock, obstacle)
    }
}

/// Separates an obstacle from the other errors of a file.
pub(crate) fn unless_blocked<T>(read: io::Result<T>) -> Result<io::Result<T>, Obstacle> {
    match read.map_err(io::Error::downcast) {
        Ok(value) => Ok(Ok(value)),
        Err(Ok(obstacle)) => Err(obstacle),
        Err(Err(error)) => Ok(Err(error)),
    }
}

/// The failure of a request's call to a partition.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RequestError {
    #[error("{0}")]
    Failed(ErrorCode),
    /// Only during an attempt. Pass it to [`Retry::record`].
    #[error(transparent)]
    Blocked(#[from] Obstacle),
}

impl RequestError {
    /// Returns the error for a response that is sent without another attempt.
    pub(crate) fn code(&self) -> ErrorCode {
        match self {
            RequestError::Failed(code) => *code,
            RequestError::Blocked(_) => ErrorCode::KafkaStorageError,
        }
    }
}

impl From<ErrorCode> for RequestError {
    fn from(code: ErrorCode) -> RequestError {
        RequestError::Failed(code)
    }
}

impl From<ReadError> for RequestError {
    fn from(error: ReadError) -> RequestError {
        match error {
            ReadError::Failed(code) => code.into(),
            ReadError::WouldBlock(error) => {
                error.downcast().map_or(ErrorCode::KafkaStorageError.into(), RequestError::Blocked)
            }
        }
    }
}

/// The obstacles of the last attempt, and the number of attempts in a row that met any.
#[derive(Default)]
pub(crate) struct Retry {
    cold: Vec<ColdRange>,
    is_briefly_locked: bool,
    is_stuck: bool,
    blocked_attempts: u32,
}

impl Retry {
    /// Runs `work`, in which calls return obstacles instead of waiting for a disk. It must [record](Retry::record) them. If
    /// [`Retry::is_blocked`] is true afterwards, the result has errors that another attempt may not have.
    pub(crate) fn attempt<T>(&mut self, work: impl FnOnce(&mut Retry) -> T) -> T {
        /// Ends the attempt, also when `work` panics.
        struct Scope(Option<u32>);
        impl Drop for Scope {
            fn drop(&mut self) {
                ATTEMPT.set(self.0);
            }
        }
        *self = Retry { blocked_attempts: self.blocked_attempts, ..Retry::default() };
        let _scope = Scope(ATTEMPT.replace(Some(self.blocked_attempts)));
        let result = work(self);
        self.blocked_attempts = if self.is_blocked() { self.blocked_attempts.saturating_add(1) } else { 0 };
        result
    }

    /// Repeats `work` until an attempt meets no obstacle.
    pub(crate) async fn until_unblocked<T>(mut work: impl FnMut(&mut Retry) -> T) -> T {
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
    pub(crate) async fn for_a_while<T>(work: impl FnMut(&mut Retry) -> T) -> Option<T> {
        tokio::time::timeout(MAX_WAIT, Retry::until_unblocked(work)).await.ok()
    }

    /// Records the obstacle of a call in this attempt, if it met one, and returns [`RequestError::code`].
    pub(crate) fn record(&mut self, error: impl Into<RequestError>) -> ErrorCode {
        let error = error.into();
        let code = error.code();
        match error {
            RequestError::Failed(_) => {}
            RequestError::Blocked(Obstacle::CacheMiss(range)) => self.cold.push(range),
            RequestError::Blocked(Obstacle::BriefLock) => self.is_briefly_locked = true,
            RequestError::Blocked(Obstacle::Stuck) => self.is_stuck = true,
        }
        code
    }

    /// Returns whether the last attempt met an obstacle.
    pub(crate) fn is_blocked(&self) -> bool {
        self.is_cold() || self.is_briefly_locked || self.is_stuck
    }

    /// Returns whether the last attempt missed the page cache.
    pub(crate) fn is_cold(&self) -> bool {
        !self.cold.is_empty()
    }

    /// Returns whether the last attempt met a lock that will probably be free soon.
    pub(crate) fn is_briefly_locked(&self) -> bool {
        self.is_briefly_locked
    }

    /// Takes the cache misses of the last attempt, for [waiting](Retry::wait) in another task. They count as stuck here.
    pub(crate) fn take_cold(&mut self) -> Retry {
        self.is_stuck |= self.is_cold();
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

/// Checks that the first and the last of a slice's first `len` bytes are in the page cache. If one is not, the cache miss
/// covers all of them. A gap between the two is rare, and is left to the watchdog.
pub(crate) fn probe(slice: &Slice, len: usize) -> Result<io::Result<()>, Obstacle> {
    unless_blocked(slice.probe(len)).map_err(|obstacle| obstacle.of_slice(slice, len))
}

/// Runs a verification of a slice's first `len` bytes. If it misses the page cache, the miss covers the rest of them.
pub(crate) fn verifying<T>(
    slice: &mut Slice,
    len: usize,
    verify: impl FnOnce(&mut Slice) -> Result<T, ottla_log::Error>,
) -> Result<Result<T, ottla_log::Error>, Obstacle> {
    match verify(slice) {
        Err(ottla_log::Error::Io { action, path, source }) => match source.downcast::<Obstacle>() {
            Ok(obstacle) => Err(obstacle.of_slice(slice, len)),
            Err(source) => Ok(Err(ottla_log::Error::Io { action, path, source })),
        },
        verified => Ok(verified),
    }
}

/// Returns whether the calling thread is in an attempt.
pub(super) fn is_active() -> bool {
    ATTEMPT.get().is_some()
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
    ATTEMPT.get().is_some_and(|blocked| blocked >= attempts) && event_loop::hand_over()
}

#[cfg(test)]
mod tests {
    use ottla_log::fs::{Disk, OpenMode, RealDisk};

    use super::*;

    /// Returns an error of a file as the log and the replica pass it on.
    fn through_replica(source: io::Error) -> RequestError {
        ReadError::of_log(ottla_log::Error::Io { action: "read", path: "f".into(), source }, |_| ()).into()
    }

    #[tokio::test]
    async fn a_returned_cache_miss_is_loaded_by_the_wait() {
        let (dir, io, mut retry) = (tempfile::tempdir().unwrap(), Arc::<DirIo>::default(), Retry::default());
        let file = RealDisk.open(&dir.path().join("f"), OpenMode::Create).unwrap();
        let miss = Obstacle::CacheMiss(ColdRange { io: io.clone(), file, bytes: 3..7 });
        retry.attempt(|retry| retry.record(through_replica(miss.into())));
        assert!(retry.is_cold() && retry.cold[0].bytes == (3..7));
        retry.wait().await;
        assert_eq!(io.activity.latencies().map(|(_, times)| times.count()).sum::<u64>(), 1);
        retry.attempt(|_| assert_eq!(ATTEMPT.get(), Some(1)));
        assert!(!retry.is_blocked() && !is_active());
    }

    #[test]
    fn other_errors_of_a_file_are_not_retried() {
        for kind in [io::ErrorKind::WouldBlock, io::ErrorKind::UnexpectedEof] {
            assert!(matches!(
                through_replica(kind.into()),
                RequestError::Failed(ErrorCode::KafkaStorageError)
            ));
            assert_eq!(unless_blocked::<()>(Err(kind.into())).unwrap().unwrap_err().kind(), kind);
        }
    }
}
