//! A runtime-independent async wrapper of [`CommitLog`].

use std::future::poll_fn;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::task::Poll;

use ottla_base::ids::Offset;
use ottla_platform::coarse_time_ms;
use ottla_records::Header;
use ottla_records::builder::NewRecord;
use parking_lot::Mutex;

use super::jobs::Threads;
use super::{CommitLog, CommitLogError, CommitLogOptions, CommitLogRecord, Records};
use crate::dir::DirError;

/// An async [`CommitLog`] that works on any runtime.
///
/// In-memory work is done inline. Calls that may wait for the disk run on the log's own threads, so they
/// never block the executor. Clones are handles to the same log. For methods without an async version, use
/// [`AsyncCommitLog::blocking`].
///
/// Call [`AsyncCommitLog::close`] when done: dropping the last handle also closes the log, but blocks the
/// current thread on disk I/O. Dropping the future of an append does not necessarily cancel the append.
#[derive(Debug, Clone)]
pub struct AsyncCommitLog {
    log: CommitLog,
    threads: Arc<Threads>,
}

impl AsyncCommitLog {
    /// Opens the log in `path` with default options, creating the directory if needed.
    ///
    /// # Errors
    /// See [`CommitLogOptions::open`].
    pub async fn open(path: impl AsRef<Path>) -> Result<AsyncCommitLog, CommitLogError> {
        AsyncCommitLog::open_with(CommitLogOptions::default(), path).await
    }

    /// Opens the log in `path` with the given options.
    ///
    /// # Errors
    /// See [`CommitLogOptions::open`].
    pub async fn open_with(
        options: CommitLogOptions,
        path: impl AsRef<Path>,
    ) -> Result<AsyncCommitLog, CommitLogError> {
        let path: PathBuf = path.as_ref().to_owned();
        let threads = Threads::start().map_err(|source| DirError::Io { path: path.clone(), source })?;
        let log = threads.run(move || options.open(path)).await?;
        Ok(AsyncCommitLog { log, threads: Arc::new(threads) })
    }

    /// Returns the blocking handle of the same log.
    pub fn blocking(&self) -> &CommitLog {
        &self.log
    }

    /// Appends a record with this value and the current time, and returns its offset.
    ///
    /// # Errors
    /// See [`CommitLog::append`].
    pub async fn append(&self, value: impl AsRef<[u8]>) -> Result<Offset, CommitLogError> {
        self.append_record(&NewRecord::new(coarse_time_ms(), None, Some(value.as_ref()))).await
    }

    /// Appends a record with its own key, timestamp and headers, and returns its offset.
    ///
    /// # Errors
    /// See [`CommitLog::append_record`].
    pub async fn append_record(&self, record: &NewRecord<'_>) -> Result<Offset, CommitLogError> {
        if let Some(offset) = self.append_in_memory(record) {
            return Ok(offset);
        }
        let (log, record) = (self.log.clone(), OwnedRecord::new(record));
        self.threads.run(move || record.append_to(&log)).await
    }

    /// Fast path. Returns `None` if the accumulator is locked or the open batch must be written first.
    fn append_in_memory(&self, record: &NewRecord<'_>) -> Option<Offset> {
        let mut accumulator = self.log.shared.accumulator.try_lock()?;
        let offset = accumulator.try_push(record)?;
        accumulator.notify_readers(&self.log.shared.appended_signal);
        Some(offset)
    }

    /// Makes all previously appended records durable, and returns the offset after them.
    ///
    /// # Errors
    /// See [`CommitLog::flush`].
    pub async fn flush(&self) -> Result<Offset, CommitLogError> {
        self.threads.flush(self.log.clone()).await
    }

    /// Returns a reader that starts at `from` and stops when it reaches the log end.
    pub fn read(&self, from: Offset) -> AsyncRecords {
        self.records(from, false)
    }

    /// Returns a reader that starts at `from` and waits for new records until the log is closed.
    pub fn tail(&self, from: Offset) -> AsyncRecords {
        self.records(from, true)
    }

    fn records(&self, from: Offset, is_tailing: bool) -> AsyncRecords {
        let records = Arc::new(Mutex::new(ReaderState { records: self.log.read(from), pending_error: None }));
        AsyncRecords { records, threads: self.threads.clone(), is_tailing }
    }

    /// Flushes and closes the log for all handles.
    ///
    /// # Errors
    /// See [`CommitLog::close`].
    pub async fn close(self) -> Result<(), CommitLogError> {
        let AsyncCommitLog { log, threads } = self;
        threads.run(move || log.close()).await
    }
}

/// An async reader, returned by [`AsyncCommitLog::read`] and [`AsyncCommitLog::tail`]. It reads on demand and
/// ends after the first error.
#[derive(Debug)]
pub struct AsyncRecords {
    records: Arc<Mutex<ReaderState>>,
    threads: Arc<Threads>,
    is_tailing: bool,
}

/// A reader and its unreported error, which is kept for the next call if the current one is cancelled.
#[derive(Debug)]
struct ReaderState {
    records: Records,
    pending_error: Option<CommitLogError>,
}

impl ReaderState {
    fn pop(&mut self) -> Option<Result<CommitLogRecord, CommitLogError>> {
        self.pending_error.take().map(Err).or_else(|| self.records.pop())
    }

    /// Reads more if needed. Returns whether a record or an error is available.
    fn ensure_record(&mut self) -> bool {
        let has_record = self.records.ensure_record().map_err(|error| self.pending_error = Some(error));
        has_record == Ok(true) || self.pending_error.is_some()
    }
}

impl AsyncRecords {
    /// Returns the next record, or `None` at the end and after an error.
    ///
    /// Cancel safe: no record is lost if the future is dropped before it completes.
    pub async fn next(&mut self) -> Option<Result<CommitLogRecord, CommitLogError>> {
        loop {
            // The worker thread may still hold the lock if the previous call was cancelled.
            match self.records.try_lock().and_then(|mut records| records.pop()) {
                Some(Err(CommitLogError::Closed)) if self.is_tailing => return None,
                Some(record) => return Some(record),
                None => {}
            }
            let records = self.records.clone();
            match self.threads.run(move || Ok(records.lock().ensure_record())).await {
                Ok(true) => {}
                Ok(false) => {
                    if !self.is_tailing || !self.wait_for_records().await {
                        return None;
                    }
                }
                Err(CommitLogError::Closed) if self.is_tailing => return None,
                Err(error) => return Some(Err(error)),
            }
        }
    }

    /// Waits for unread records. Returns `false` if the log is closed or the reader has failed.
    async fn wait_for_records(&self) -> bool {
        let (shared, next) = {
            let reading = self.records.lock();
            let records = &reading.records;
            if records.has_failed {
                return false;
            }
            (records.shared.clone(), records.next)
        };
        poll_fn(|context| {
            let Some(mut accumulator) = shared.accumulator.try_lock() else {
                // The lock holder may be writing to disk, so wait for the lock on the worker thread.
                let (shared, waker) = (shared.clone(), context.waker().clone());
                drop(self.threads.run(move || {
                    drop(shared.accumulator.lock());
                    waker.wake();
                    Ok(())
                }));
                return Poll::Pending;
            };
            if accumulator.is_closed() {
                return Poll::Ready(false);
            }
            if accumulator.end() > next {
                return Poll::Ready(true);
            }
            if !accumulator.wakers.iter().any(|waker| waker.will_wake(context.waker())) {
                accumulator.wakers.push(context.waker().clone());
            }
            Poll::Pending
        })
        .await
    }
}

/// An owned copy of a record, for sending to the worker thread.
struct OwnedRecord {
    timestamp: i64,
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
    headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

impl OwnedRecord {
    fn new(record: &NewRecord<'_>) -> OwnedRecord {
        let own = |bytes: Option<&[u8]>| bytes.map(<[u8]>::to_vec);
        let headers = record.headers.iter().map(|header| (header.key.to_vec(), own(header.value)));
        OwnedRecord {
            timestamp: record.timestamp,
            key: own(record.key),
            value: own(record.value),
            headers: headers.collect(),
        }
    }

    fn append_to(&self, log: &CommitLog) -> Result<Offset, CommitLogError> {
        let headers = self.headers.iter().map(|(key, value)| Header { key, value: value.as_deref() });
        let headers: Vec<Header<'_>> = headers.collect();
        let (key, value) = (self.key.as_deref(), self.value.as_deref());
        log.append_record(&NewRecord { timestamp: self.timestamp, key, value, headers: &headers })
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Wake, Waker};
    use std::thread::{Thread, current, park};

    use tempfile::tempdir;

    use super::*;

    struct Unpark(Thread);

    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }

    /// A minimal executor.
    fn block_on<T>(future: impl Future<Output = T>) -> T {
        let waker = Waker::from(Arc::new(Unpark(current())));
        let (mut future, mut context) = (pin!(future), Context::from_waker(&waker));
        loop {
            match future.as_mut().poll(&mut context) {
                Poll::Ready(value) => return value,
                Poll::Pending => park(),
            }
        }
    }

    #[test]
    fn records_are_read_back_and_a_tail_waits_for_new_ones() {
        let temp_dir = tempdir().unwrap();
        let options = CommitLogOptions::default().buffer_bytes(500);
        let log = block_on(AsyncCommitLog::open_with(options, temp_dir.path())).unwrap();
        let mut tail = log.tail(0);
        let reader = std::thread::spawn(move || {
            block_on(async move {
                let mut values = Vec::new();
                while let Some(record) = tail.next().await {
                    values.push(record.unwrap().value().unwrap().to_vec());
                }
                values
            })
        });
        let value = |n: usize| "x".repeat(n % 700);
        block_on(async {
            for n in 0..1_000 {
                assert_eq!(log.append(value(n)).await.unwrap(), n as i64);
            }
            assert_eq!(log.flush().await.unwrap(), 1_000);
            let mut records = log.read(990);
            for n in 990..1_000 {
                assert_eq!(records.next().await.unwrap().unwrap().offset, n);
            }
            assert!(records.next().await.is_none());
            // The reader has either finished or finds the log closed.
            while log.blocking().shared.accumulator.lock().wakers.is_empty() {
                std::thread::yield_now();
            }
            log.close().await.unwrap();
        });
        let read = reader.join().unwrap();
        assert!(read.iter().enumerate().all(|(n, read)| *read == value(n).as_bytes()), "in order");
        assert_eq!(read.len(), 1_000);
    }

    #[test]
    fn cancelled_read_loses_no_record() {
        let temp_dir = tempdir().unwrap();
        let log = block_on(AsyncCommitLog::open(temp_dir.path())).unwrap();
        let mut tail = log.tail(0);
        for n in 0..50 {
            {
                let waker = Waker::noop();
                let _ = pin!(tail.next()).poll(&mut Context::from_waker(waker));
            }
            block_on(log.append("x")).unwrap();
            assert_eq!(block_on(tail.next()).unwrap().unwrap().offset, n);
        }
    }

    #[test]
    fn tail_reports_its_error_once_and_ends() {
        let temp_dir = tempdir().unwrap();
        let log = block_on(AsyncCommitLog::open(temp_dir.path())).unwrap();
        (0..9).for_each(|_| _ = block_on(log.append("x")).unwrap());
        log.blocking().delete_before(5).unwrap();
        let mut tail = log.tail(0);
        // The call that hits the error is cancelled before the worker thread reaches the log.
        let given_up =
            |_: &mut _| Ok(pin!(tail.next()).poll(&mut Context::from_waker(Waker::noop())).is_pending());
        assert!(log.blocking().shared.with_writer(given_up).unwrap());
        assert!(matches!(block_on(tail.next()), Some(Err(CommitLogError::Storage(_)))));
        assert!(block_on(tail.next()).is_none());
    }

    #[test]
    fn errors_are_returned_by_the_failing_call() {
        let temp_dir = tempdir().unwrap();
        let log = block_on(AsyncCommitLog::open(temp_dir.path())).unwrap();
        assert!(matches!(block_on(AsyncCommitLog::open(temp_dir.path())), Err(CommitLogError::Directory(_))));
        block_on(log.clone().close()).unwrap();
        assert!(matches!(block_on(log.append("late")), Err(CommitLogError::Closed)));
        assert!(matches!(block_on(log.flush()), Err(CommitLogError::Closed)));
        assert!(block_on(log.tail(0).next()).is_none());
    }
}
