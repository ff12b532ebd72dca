//! The state shared by all handles of a log: the append buffer, the log, and the background writer thread.
//!
//! Lock order: writer, accumulator, queue. The writer lock is held during disk I/O. The accumulator lock is held during
//! I/O only for a record too large to buffer, or one that finds the disk full.

use std::sync::{Arc, LazyLock};
use std::thread::{Builder, JoinHandle, available_parallelism, panicking};
use std::time::Duration;

use ottla_base::ids::Offset;
use ottla_records::builder::NewRecord;
use ottla_records::{Compression, HEADER_SIZE};
use parking_lot::{Condvar, Mutex, MutexGuard};

use super::CommitLogError;
use super::accumulator::{Accumulator, max_encoded_size};
use super::directory::NAME;
use super::queue::Queue;
use super::writer::Writer;
use crate::dir::{CheckpointEntry, CheckpointKind, LogDir, PartitionDir};
use crate::error::Error;
use crate::log::LoadReport;

/// The writer thread exits after this long without work.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);
/// Whether there is a second core for a background writer.
static HAS_CORES: LazyLock<bool> = LazyLock::new(|| available_parallelism().map_or(1, usize::from) > 1);

#[derive(Debug)]
pub(super) struct Shared {
    pub(super) dir: LogDir,
    pub(super) partition: PartitionDir,
    pub(super) report: LoadReport,
    segment_bytes: usize,
    /// `None` once the log is closed.
    writer: Mutex<Option<Writer>>,
    pub(super) accumulator: Mutex<Accumulator>,
    pub(super) queue: Mutex<Queue>,
    /// Signalled when there are new records for a [`Tail`](super::Tail).
    pub(super) appended_signal: Condvar,
    /// Signalled when a blocked `append_all` call resumes.
    unreserved: Condvar,
    /// Signalled when a batch is queued.
    not_empty: Condvar,
    /// Signalled when the queue has space.
    has_capacity: Condvar,
}

type Locked<'a> = MutexGuard<'a, Accumulator>;

impl Shared {
    pub(super) fn new(
        dir: LogDir,
        partition: PartitionDir,
        report: LoadReport,
        writer: Writer,
        (buffer_bytes, codec): (usize, Compression),
    ) -> Shared {
        Shared {
            dir,
            partition,
            report,
            segment_bytes: writer.log.config().segment_bytes as usize,
            accumulator: Mutex::new(Accumulator::new(writer.log.log_end(), buffer_bytes, codec)),
            queue: Mutex::new(Queue::new(buffer_bytes)),
            writer: Mutex::new(Some(writer)),
            appended_signal: Condvar::new(),
            unreserved: Condvar::new(),
            not_empty: Condvar::new(),
            has_capacity: Condvar::new(),
        }
    }

    /// Whether offsets may have gaps: a log that `CommitLog` did not create may have been compacted.
    pub(super) fn may_have_gaps(&self) -> bool {
        self.partition.topic != NAME
    }

    pub(super) fn with_writer<T>(
        &self,
        act: impl FnOnce(&mut Writer) -> Result<T, CommitLogError>,
    ) -> Result<T, CommitLogError> {
        act(self.writer.lock().as_mut().ok_or(CommitLogError::Closed)?)
    }

    /// Appends a record; on error it was not appended. With `contiguous`, no other append can come between it and
    /// the caller's previous record. A record that is written at once takes some of the `following` ones with it.
    #[inline(always)]
    pub(super) fn append(
        self: &Arc<Self>,
        accumulator: &mut Locked<'_>,
        record: &NewRecord<'_>,
        following: &[NewRecord<'_>],
        contiguous: bool,
    ) -> Result<Offset, CommitLogError> {
        match accumulator.try_push(record) {
            Some(offset) => Ok(offset),
            None => self.append_slow(accumulator, record, following, contiguous),
        }
    }

    #[cold]
    fn append_slow(
        self: &Arc<Self>,
        accumulator: &mut Locked<'_>,
        record: &NewRecord<'_>,
        following: &[NewRecord<'_>],
        contiguous: bool,
    ) -> Result<Offset, CommitLogError> {
        let (size, max) = (max_encoded_size(record), self.segment_bytes);
        if HEADER_SIZE + size > max {
            return Err(CommitLogError::TooLarge { size, max });
        }
        loop {
            if accumulator.is_closed() {
                return Err(CommitLogError::Closed);
            }
            if accumulator.is_reserved() {
                self.unreserved.wait(accumulator);
                continue;
            }
            if let Some(offset) = accumulator.try_push(record) {
                return Ok(offset);
            }
            if !accumulator.fits_next_batch(record) || !self.has_thread() {
                let mut writer = self.wait_unlocked(accumulator, contiguous, || self.writer.lock());
                if !accumulator.is_reserved() {
                    let writer = writer.as_mut().ok_or(CommitLogError::Closed)?;
                    return self.append_through(writer, accumulator, record, following);
                }
            } else if self.queue.lock().has_space() {
                self.rotate(accumulator);
                self.not_empty.notify_one();
            } else {
                self.wait_unlocked(accumulator, contiguous, || self.wait_for_space());
            }
        }
    }

    /// Runs `wait` with the accumulator unlocked. With `contiguous`, other appends stay blocked meanwhile.
    fn wait_unlocked<T>(
        &self,
        accumulator: &mut Locked<'_>,
        contiguous: bool,
        wait: impl FnOnce() -> T,
    ) -> T {
        if !contiguous {
            return MutexGuard::unlocked(accumulator, wait);
        }
        accumulator.set_reserved(true);
        let result = MutexGuard::unlocked(accumulator, wait);
        accumulator.set_reserved(false);
        // The waiters proceed once this thread releases the lock.
        self.unreserved.notify_all();
        result
    }

    fn wait_for_space(&self) {
        let mut queue = self.queue.lock();
        while !queue.is_half_empty() && !queue.has_failed_write && !queue.is_closed && queue.has_thread {
            self.has_capacity.wait(&mut queue);
        }
    }

    /// Closes the open batch and queues it.
    fn rotate(&self, accumulator: &mut Accumulator) {
        let mut queue = self.queue.lock();
        let (buffer, is_writer_behind) = (queue.buffer(), !queue.is_empty());
        drop(queue);
        let batch = accumulator.rotate(buffer, is_writer_behind);
        self.queue.lock().push(batch);
    }

    /// Writes all pending batches on this thread, then appends `record`. A large record is written
    /// immediately.
    fn append_through(
        &self,
        writer: &mut Writer,
        accumulator: &mut Accumulator,
        record: &NewRecord<'_>,
        following: &[NewRecord<'_>],
    ) -> Result<Offset, CommitLogError> {
        const BATCH_BYTES: usize = 256 << 10;
        self.write_exclusive(writer, accumulator)?;
        let offset = accumulator.push(record);
        if !accumulator.is_due() {
            return Ok(offset);
        }
        accumulator.push_within(following, BATCH_BYTES.min(self.segment_bytes / 2));
        self.write_exclusive(writer, accumulator).map(|()| offset).inspect_err(|_| {
            // The failed batch holds only this call's records, so roll it back and return the error.
            writer.discard_failed();
            accumulator.roll_back(offset);
            self.queue.lock().has_failed_write = false;
        })
    }

    /// Writes all pending records with the accumulator locked, which blocks other appends.
    fn write_exclusive(
        &self,
        writer: &mut Writer,
        accumulator: &mut Accumulator,
    ) -> Result<(), CommitLogError> {
        // Write the queue before closing the open batch, or failed attempts on a full disk would pile up
        // batches.
        self.write_to(writer, accumulator.first())?;
        self.rotate_before(accumulator, accumulator.end());
        self.write_to(writer, accumulator.end())
    }

    /// Writes all previously appended records.
    pub(super) fn write_all(&self, writer: &mut Writer) -> Result<(), CommitLogError> {
        let accumulator = self.accumulator.lock();
        let (first, end) = (accumulator.first(), accumulator.end());
        drop(accumulator);
        self.write_to(writer, first)?;
        self.rotate_before(&mut self.accumulator.lock(), end);
        self.write_to(writer, end)
    }

    /// Queues the open batch if it has records below `end`.
    fn rotate_before(&self, accumulator: &mut Accumulator, end: Offset) {
        if accumulator.first() < end {
            self.rotate(accumulator);
        }
    }

    /// Writes queued batches until the log reaches `end`.
    fn write_to(&self, writer: &mut Writer, end: Offset) -> Result<(), CommitLogError> {
        while writer.log.log_end() < end {
            self.write_some(writer, 0)?;
        }
        Ok(())
    }

    /// Retries a failed batch if there is one. Otherwise writes the oldest queued batch, plus more up to
    /// `bytes`.
    fn write_some(&self, writer: &mut Writer, bytes: usize) -> Result<(), CommitLogError> {
        let batches = if writer.has_failed_write() { Vec::new() } else { self.queue.lock().pop(bytes) };
        if batches.len() > 1 {
            self.has_capacity.notify_all();
        }
        let written = writer.write(batches);
        let mut queue = self.queue.lock();
        queue.has_failed_write = writer.has_failed_write();
        if queue.has_failed_write || queue.is_half_empty() {
            self.has_capacity.notify_all();
        }
        written.map(|buffers| buffers.into_iter().for_each(|buffer| queue.recycle(buffer)))
    }

    /// Starts the writer thread if needed, and returns whether it will write queued batches. After a failed
    /// write it pauses: appenders retry the batch themselves, so that they see the error.
    fn has_thread(self: &Arc<Self>) -> bool {
        let mut queue = self.queue.lock();
        if !queue.has_thread && !queue.has_failed_write && *HAS_CORES {
            let shared = self.clone();
            let started = Builder::new().name("log-write".to_owned()).spawn(move || {
                let _guard = PanicGuard(&shared);
                shared.run_writer();
            });
            if let Ok(thread) = started {
                // The previous thread is already exiting.
                let before = queue.thread.replace(thread);
                let _ = before.map(JoinHandle::join);
                queue.has_thread = true;
            }
        }
        queue.has_thread && !queue.has_failed_write
    }

    /// The writer thread: writes queued batches until the log is closed or the queue stays idle.
    fn run_writer(&self) {
        loop {
            let mut queue = self.queue.lock();
            while queue.is_empty() || queue.has_failed_write {
                let is_over = queue.is_closed
                    || (self.not_empty.wait_for(&mut queue, IDLE_TIMEOUT).timed_out() && queue.is_empty());
                if is_over {
                    queue.has_thread = false;
                    return;
                }
            }
            drop(queue);
            let mut writer = self.writer.lock();
            let Some(writer) = writer.as_mut() else { return };
            // Another thread may have drained the queue meanwhile.
            let is_there = !self.queue.lock().is_empty();
            if is_there {
                // One large write is faster than several small ones. Halve the limit because incompressible
                // data grows slightly.
                let _ = self.write_some(writer, writer.segment_bytes_left() / 2);
            }
        }
    }

    pub(super) fn checkpoint(&self, kind: CheckpointKind, offset: Offset) -> Result<(), Error> {
        let PartitionDir { topic, partition, .. } = &self.partition;
        let entry = CheckpointEntry { topic: topic.as_str().into(), partition: *partition, offset };
        self.dir.write_checkpoint(kind, [entry])
    }

    /// Flushes and closes the log. A concurrent caller waits for the writer lock, and fails if this call took
    /// the directory offline.
    pub(super) fn close(&self) -> Result<(), CommitLogError> {
        let mut guard = self.writer.lock();
        let Some(writer) = guard.as_mut() else { return Ok(self.dir.check()?) };
        let mut accumulator = self.accumulator.lock();
        if let Err(error) = self.write_exclusive(writer, &mut accumulator) {
            // Keep the unwritten records for a retry. Sync the written ones, which needs no free space.
            drop(accumulator);
            return self.dir.sync_closed_logs().map_err(Into::into).and(Err(error));
        }
        let end = accumulator.end();
        let writer = guard.take().expect("LOG-30: the writer was checked above");
        self.end(accumulator);
        let closed = writer.log.close().and_then(|()| self.dir.mark_clean_shutdown(0));
        let closed = match closed.and_then(|()| self.checkpoint(CheckpointKind::RecoveryPoint, end)) {
            // Only derived files failed to be written. The next open rebuilds them from the records.
            Err(Error::DiskFull { .. }) => self.dir.sync_closed_logs(),
            closed => closed,
        };
        Ok(closed.inspect_err(|error| self.dir.mark_offline(|| error.to_string()))?)
    }

    /// Marks the log closed and wakes all waiters.
    fn end(&self, mut accumulator: Locked<'_>) {
        accumulator.close();
        accumulator.wakers.drain(..).for_each(std::task::Waker::wake);
        drop(accumulator);
        self.queue.lock().is_closed = true;
        for waited_for in [&self.appended_signal, &self.unreserved, &self.not_empty, &self.has_capacity] {
            waited_for.notify_all();
        }
    }
}

/// Wakes blocked appenders if the writer thread panics.
struct PanicGuard<'a>(&'a Shared);

impl Drop for PanicGuard<'_> {
    fn drop(&mut self) {
        if panicking() {
            self.0.queue.lock().has_thread = false;
            self.0.has_capacity.notify_all();
        }
    }
}

/// Closes the log on drop. Shared by all user-visible handles, but not by the writer thread.
#[derive(Debug)]
pub(super) struct Handle(pub(super) Arc<Shared>);

impl std::ops::Deref for Handle {
    type Target = Arc<Shared>;

    #[inline]
    fn deref(&self) -> &Arc<Shared> {
        &self.0
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        // If this fails, the next open runs recovery.
        let _ = self.close();
        let accumulator = self.accumulator.lock();
        self.end(accumulator);
        // The thread holds the directory lock until it exits.
        let thread = self.queue.lock().thread.take();
        let _ = thread.map(JoinHandle::join);
    }
}
