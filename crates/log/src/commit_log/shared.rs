//! The state shared by all handles of a log: the append buffer, the log, and the background writer thread.
//!
//! Lock order: writer, intake, queue. The writer lock is held during disk I/O. The intake lock is held during
//! I/O only for a record too large to buffer, or one that finds the disk full.

use std::sync::{Arc, LazyLock};
use std::thread::{Builder, JoinHandle, available_parallelism, panicking};
use std::time::Duration;

use ottla_records::builder::NewRecord;
use ottla_records::ids::Offset;
use ottla_records::{Compression, HEADER_SIZE};
use parking_lot::{Condvar, Mutex, MutexGuard};

use super::CommitLogError;
use super::directory::NAME;
use super::intake::{Intake, most};
use super::queue::Queue;
use super::writer::Writer;
use crate::dir::{CheckpointEntry, CheckpointKind, LogDir, PartitionDir};
use crate::error::Error;
use crate::log::LoadReport;

/// The writer thread exits after this long without work.
const IDLE: Duration = Duration::from_secs(1);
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
    pub(super) intake: Mutex<Intake>,
    pub(super) queue: Mutex<Queue>,
    /// Signalled when there are new records for a [`Tail`](super::Tail).
    pub(super) grown: Condvar,
    /// Signalled when a blocked `append_all` call resumes.
    through: Condvar,
    /// Signalled when a batch is queued.
    full: Condvar,
    /// Signalled when the queue has space.
    room: Condvar,
}

type Locked<'a> = MutexGuard<'a, Intake>;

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
            intake: Mutex::new(Intake::new(writer.log.log_end(), buffer_bytes, codec)),
            queue: Mutex::new(Queue::new(buffer_bytes)),
            writer: Mutex::new(Some(writer)),
            grown: Condvar::new(),
            through: Condvar::new(),
            full: Condvar::new(),
            room: Condvar::new(),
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

    /// Appends a record; on error it was not appended. With `in_row`, no other append can come between it and
    /// the caller's previous record.
    #[inline(always)]
    pub(super) fn append(
        self: &Arc<Self>,
        intake: &mut Locked<'_>,
        record: &NewRecord<'_>,
        in_row: bool,
    ) -> Result<Offset, CommitLogError> {
        match intake.collect(record) {
            Some(offset) => Ok(offset),
            None => self.make_room(intake, record, in_row),
        }
    }

    #[cold]
    fn make_room(
        self: &Arc<Self>,
        intake: &mut Locked<'_>,
        record: &NewRecord<'_>,
        in_row: bool,
    ) -> Result<Offset, CommitLogError> {
        let (size, max) = (most(record), self.segment_bytes);
        if HEADER_SIZE + size > max {
            return Err(CommitLogError::TooLarge { size, max });
        }
        loop {
            if intake.is_closed() {
                return Err(CommitLogError::Closed);
            }
            if intake.has_row() {
                self.through.wait(intake);
                continue;
            }
            if let Some(offset) = intake.collect(record) {
                return Ok(offset);
            }
            if !intake.fits_behind(record) || !self.has_thread() {
                let mut writer = self.apart(intake, in_row, || self.writer.lock());
                if !intake.has_row() {
                    let writer = writer.as_mut().ok_or(CommitLogError::Closed)?;
                    return self.append_through(writer, intake, record);
                }
            } else if self.queue.lock().has_room() {
                self.turn(intake);
                self.full.notify_one();
            } else {
                self.apart(intake, in_row, || self.wait_for_room());
            }
        }
    }

    /// Runs `wait` with the intake unlocked. With `in_row`, other appends stay blocked meanwhile.
    fn apart<T>(&self, intake: &mut Locked<'_>, in_row: bool, wait: impl FnOnce() -> T) -> T {
        if !in_row {
            return MutexGuard::unlocked(intake, wait);
        }
        intake.set_row(true);
        let result = MutexGuard::unlocked(intake, wait);
        intake.set_row(false);
        // The waiters proceed once this thread releases the lock.
        self.through.notify_all();
        result
    }

    fn wait_for_room(&self) {
        let mut queue = self.queue.lock();
        while !queue.has_much_room() && !queue.has_refused && !queue.is_closed && queue.has_thread {
            self.room.wait(&mut queue);
        }
    }

    /// Closes the open batch and queues it.
    fn turn(&self, intake: &mut Intake) {
        let mut queue = self.queue.lock();
        let (buffer, is_writer_behind) = (queue.buffer(), !queue.is_empty());
        drop(queue);
        let batch = intake.turn(buffer, is_writer_behind);
        self.queue.lock().push(batch);
    }

    /// Writes all pending batches on this thread, then appends `record`. A large record is written
    /// immediately.
    fn append_through(
        &self,
        writer: &mut Writer,
        intake: &mut Intake,
        record: &NewRecord<'_>,
    ) -> Result<Offset, CommitLogError> {
        self.write_held(writer, intake)?;
        let offset = intake.collect_anyway(record);
        if !intake.is_due() {
            return Ok(offset);
        }
        self.write_held(writer, intake).map(|()| offset).inspect_err(|_| {
            // The failed batch holds only this record, so roll it back and return the error.
            writer.give_up();
            intake.take_back(offset);
            self.queue.lock().has_refused = false;
        })
    }

    /// Writes all pending records with the intake locked, which blocks other appends.
    fn write_held(&self, writer: &mut Writer, intake: &mut Intake) -> Result<(), CommitLogError> {
        // Write the queue before closing the open batch, or failed attempts on a full disk would pile up
        // batches.
        self.write_to(writer, intake.first())?;
        self.turn_before(intake, intake.end());
        self.write_to(writer, intake.end())
    }

    /// Writes all previously appended records.
    pub(super) fn write_all(&self, writer: &mut Writer) -> Result<(), CommitLogError> {
        let intake = self.intake.lock();
        let (first, end) = (intake.first(), intake.end());
        drop(intake);
        self.write_to(writer, first)?;
        self.turn_before(&mut self.intake.lock(), end);
        self.write_to(writer, end)
    }

    /// Queues the open batch if it has records below `end`.
    fn turn_before(&self, intake: &mut Intake, end: Offset) {
        if intake.first() < end {
            self.turn(intake);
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
        let batches = if writer.has_refused() { Vec::new() } else { self.queue.lock().pop(bytes) };
        if batches.len() > 1 {
            self.room.notify_all();
        }
        let written = writer.write(batches);
        let mut queue = self.queue.lock();
        queue.has_refused = writer.has_refused();
        if queue.has_refused || queue.has_much_room() {
            self.room.notify_all();
        }
        written.map(|buffers| buffers.into_iter().for_each(|buffer| queue.recycle(buffer)))
    }

    /// Starts the writer thread if needed, and returns whether it will write queued batches. After a failed
    /// write it pauses: appenders retry the batch themselves, so that they see the error.
    fn has_thread(self: &Arc<Self>) -> bool {
        let mut queue = self.queue.lock();
        if !queue.has_thread && !queue.has_refused && *HAS_CORES {
            let shared = self.clone();
            let started = Builder::new().name("log-write".to_owned()).spawn(move || {
                let _gone = Gone(&shared);
                shared.write_behind();
            });
            if let Ok(thread) = started {
                // The previous thread is already exiting.
                let before = queue.thread.replace(thread);
                let _ = before.map(JoinHandle::join);
                queue.has_thread = true;
            }
        }
        queue.has_thread && !queue.has_refused
    }

    /// The writer thread: writes queued batches until the log is closed or the queue stays idle.
    fn write_behind(&self) {
        loop {
            let mut queue = self.queue.lock();
            while queue.is_empty() || queue.has_refused {
                let is_over =
                    queue.is_closed || (self.full.wait_for(&mut queue, IDLE).timed_out() && queue.is_empty());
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
                let _ = self.write_some(writer, writer.room_bytes() / 2);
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
        let mut intake = self.intake.lock();
        if let Err(error) = self.write_held(writer, &mut intake) {
            // Keep the unwritten records for a retry. Sync the written ones, which needs no free space.
            drop(intake);
            return self.dir.sync_closed_logs().map_err(Into::into).and(Err(error));
        }
        let end = intake.end();
        let writer = guard.take().expect("LOG-30: the writer was checked above");
        self.end(intake);
        let closed = writer.log.close().and_then(|()| self.dir.mark_clean_shutdown(0));
        let closed = match closed.and_then(|()| self.checkpoint(CheckpointKind::RecoveryPoint, end)) {
            // Only derived files failed to be written. The next open rebuilds them from the records.
            Err(Error::DiskFull { .. }) => self.dir.sync_closed_logs(),
            closed => closed,
        };
        Ok(closed.inspect_err(|error| self.dir.poison(|| error.to_string()))?)
    }

    /// Marks the log closed and wakes all waiters.
    fn end(&self, mut intake: Locked<'_>) {
        intake.close();
        intake.wakers.drain(..).for_each(std::task::Waker::wake);
        drop(intake);
        self.queue.lock().is_closed = true;
        for waited_for in [&self.grown, &self.through, &self.full, &self.room] {
            waited_for.notify_all();
        }
    }
}

/// Wakes blocked appenders if the writer thread panics.
struct Gone<'a>(&'a Shared);

impl Drop for Gone<'_> {
    fn drop(&mut self) {
        if panicking() {
            self.0.queue.lock().has_thread = false;
            self.0.room.notify_all();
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
        let intake = self.intake.lock();
        self.end(intake);
        // The thread holds the directory lock until it exits.
        let thread = self.queue.lock().thread.take();
        let _ = thread.map(JoinHandle::join);
    }
}
