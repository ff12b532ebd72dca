//! What all handles of a log share: the records that come in, the log, and the thread that brings them there.
//!
//! Locks are taken in this order: the writer, the intake, the queue. The first is held while the disk works; the intake only
//! for a record too large to be collected, and for the one that finds the disk full.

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

/// The thread that writes ends when nothing came for so long.
const IDLE: Duration = Duration::from_secs(1);
/// Whether a second thread can write while the first goes on.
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
    /// There is something new for a [`Tail`](super::Tail).
    pub(super) grown: Condvar,
    /// Somebody's row of records is through.
    through: Condvar,
    /// There is something in the queue.
    full: Condvar,
    /// There is room in it.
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

    /// A log that was not begun here may have been compacted.
    pub(super) fn may_have_gaps(&self) -> bool {
        self.partition.topic != NAME
    }

    pub(super) fn with_writer<T>(
        &self,
        act: impl FnOnce(&mut Writer) -> Result<T, CommitLogError>,
    ) -> Result<T, CommitLogError> {
        act(self.writer.lock().as_mut().ok_or(CommitLogError::Closed)?)
    }

    /// Takes a record in. An error means that it was not taken. In a row, nobody else's comes between it and the last one.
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

    /// Waits for something without the intake. Nobody else's records come into a row meanwhile.
    fn apart<T>(&self, intake: &mut Locked<'_>, in_row: bool, wait: impl FnOnce() -> T) -> T {
        if !in_row {
            return MutexGuard::unlocked(intake, wait);
        }
        intake.set_row(true);
        let result = MutexGuard::unlocked(intake, wait);
        intake.set_row(false);
        // They come once this thread lets go of the lock.
        self.through.notify_all();
        result
    }

    fn wait_for_room(&self) {
        let mut queue = self.queue.lock();
        while !queue.has_much_room() && !queue.has_refused && !queue.is_closed && queue.has_thread {
            self.room.wait(&mut queue);
        }
    }

    /// Puts the open batch into the queue.
    fn turn(&self, intake: &mut Intake) {
        let mut queue = self.queue.lock();
        let (buffer, is_writer_behind) = (queue.buffer(), !queue.is_empty());
        drop(queue);
        let batch = intake.turn(buffer, is_writer_behind);
        self.queue.lock().push(batch);
    }

    /// Appends a record behind everything that waits to be written; at once, if it is large.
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
            // It is alone in what was refused: it goes, and its owner is told.
            writer.give_up();
            intake.take_back(offset);
            self.queue.lock().has_refused = false;
        })
    }

    /// Writes everything, and lets nobody append meanwhile.
    fn write_held(&self, writer: &mut Writer, intake: &mut Intake) -> Result<(), CommitLogError> {
        // The open batch stays open while the disk refuses another: else one after the other would wait.
        self.write_to(writer, intake.first())?;
        self.turn_before(intake, intake.end());
        self.write_to(writer, intake.end())
    }

    /// Writes everything that was appended before.
    pub(super) fn write_all(&self, writer: &mut Writer) -> Result<(), CommitLogError> {
        let intake = self.intake.lock();
        let (first, end) = (intake.first(), intake.end());
        drop(intake);
        self.write_to(writer, first)?;
        self.turn_before(&mut self.intake.lock(), end);
        self.write_to(writer, end)
    }

    /// Puts the open batch into the queue if it has records in front of this offset.
    fn turn_before(&self, intake: &mut Intake, end: Offset) {
        if intake.first() < end {
            self.turn(intake);
        }
    }

    /// Writes what is in the queue, up to this offset.
    fn write_to(&self, writer: &mut Writer, end: Offset) -> Result<(), CommitLogError> {
        while writer.log.log_end() < end {
            self.write_some(writer, 0)?;
        }
        Ok(())
    }

    /// Writes the oldest batch, and more up to so many bytes; or again one that the disk has refused.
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

    /// Whether a thread writes full batches, while others are filled. It is started for the first one, and does nothing while
    /// the disk refuses one: that is tried again by those who append, and they are told.
    fn has_thread(self: &Arc<Self>) -> bool {
        let mut queue = self.queue.lock();
        if !queue.has_thread && !queue.has_refused && *HAS_CORES {
            let shared = self.clone();
            let started = Builder::new().name("log-write".to_owned()).spawn(move || {
                let _gone = Gone(&shared);
                shared.write_behind();
            });
            if let Ok(thread) = started {
                // The one before is at its end.
                let before = queue.thread.replace(thread);
                let _ = before.map(JoinHandle::join);
                queue.has_thread = true;
            }
        }
        queue.has_thread && !queue.has_refused
    }

    /// Writes full batches until the log is closed, or none has come for a while.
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
            // Somebody else may have written it by now.
            let is_there = !self.queue.lock().is_empty();
            if is_there {
                // The system takes one large piece sooner than several small ones. What does not compress grows a little.
                let _ = self.write_some(writer, writer.room_bytes() / 2);
            }
        }
    }

    pub(super) fn checkpoint(&self, kind: CheckpointKind, offset: Offset) -> Result<(), Error> {
        let PartitionDir { topic, partition, .. } = &self.partition;
        let entry = CheckpointEntry { topic: topic.as_str().into(), partition: *partition, offset };
        self.dir.write_checkpoint(kind, [entry])
    }

    /// Whoever else closes waits for the writer, and is told how it went.
    pub(super) fn close(&self) -> Result<(), CommitLogError> {
        let mut guard = self.writer.lock();
        let Some(writer) = guard.as_mut() else { return Ok(self.dir.check()?) };
        let mut intake = self.intake.lock();
        if let Err(error) = self.write_held(writer, &mut intake) {
            // What cannot be written now stays, for another try. What is written is made durable: that needs no room.
            drop(intake);
            return self.dir.sync_closed_logs().map_err(Into::into).and(Err(error));
        }
        let end = intake.end();
        let writer = guard.take().expect("LOG-30: it was there a moment ago");
        self.end(intake);
        let closed = writer.log.close().and_then(|()| self.dir.mark_clean_shutdown(0));
        let closed = match closed.and_then(|()| self.checkpoint(CheckpointKind::RecoveryPoint, end)) {
            // No record is among what has no room: the next start reads them, and makes it anew.
            Err(Error::DiskFull { .. }) => self.dir.sync_closed_logs(),
            closed => closed,
        };
        Ok(closed.inspect_err(|error| self.dir.poison(|| error.to_string()))?)
    }

    /// Tells everybody that nothing comes any more.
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

/// Told when the thread that writes ends: if that was a panic, others must not wait for it.
struct Gone<'a>(&'a Shared);

impl Drop for Gone<'_> {
    fn drop(&mut self) {
        if panicking() {
            self.0.queue.lock().has_thread = false;
            self.0.room.notify_all();
        }
    }
}

/// The last handle closes the log.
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
        // The next start finds out what is there.
        let _ = self.close();
        let intake = self.intake.lock();
        self.end(intake);
        // The directory is free once the thread is gone.
        let thread = self.queue.lock().thread.take();
        let _ = thread.map(JoinHandle::join);
    }
}
