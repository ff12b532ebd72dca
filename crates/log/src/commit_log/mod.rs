//! A log for a program of its own: [`CommitLog`] minds the directory's lock, checkpoints, watermarks, flushes and retention.

#[cfg(any(test, feature = "async"))]
mod asynchronous;
mod chunk;
mod directory;
mod error;
mod full_disk;
mod intake;
#[cfg(any(test, feature = "async"))]
mod jobs;
mod options;
mod queue;
mod records;
mod shared;
mod tail;
#[cfg(test)]
mod tests;
mod writer;

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use ottla_records::Decompressor;
use ottla_records::builder::NewRecord;
use ottla_records::ids::{Offset, TimestampMs};
use rustix::time::{ClockId, clock_gettime};

use crate::dir::CheckpointKind;
use crate::error::Error;
use crate::log::LoadReport;

#[cfg(any(test, feature = "async"))]
pub use asynchronous::{AsyncCommitLog, AsyncRecords};
pub use error::CommitLogError;
pub use options::CommitLogOptions;
pub use records::{CommitLogRecord, Records};
use shared::Handle;
pub use tail::Tail;
use writer::last_segment;

/// An append-only log in a directory of its own. Clones are handles to the same log; the last one closes it.
///
/// ```
/// use ottla_log::CommitLog;
///
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let place = tempfile::tempdir()?;
/// # let path = place.path().join("orders");
/// let log = CommitLog::open(path)?;
/// let offset = log.append("two apples")?;
/// log.flush()?; // durable from here on
/// for record in log.read(offset) {
///     println!("{}", String::from_utf8_lossy(record?.value().unwrap_or_default()));
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct CommitLog {
    shared: Arc<Handle>,
}

/// The time of the system's last tick, which is had without a look at the hardware: each record asks for it.
#[cfg(target_os = "linux")]
const CLOCK: ClockId = ClockId::RealtimeCoarse;
#[cfg(not(target_os = "linux"))]
const CLOCK: ClockId = ClockId::Realtime;

#[inline]
fn now_ms() -> TimestampMs {
    let now = clock_gettime(CLOCK);
    now.tv_sec * 1000 + now.tv_nsec / 1_000_000
}

impl CommitLog {
    /// Opens the log in this directory, which is made if it is not there. [`CommitLogOptions`] says more.
    pub fn open(path: impl AsRef<Path>) -> Result<CommitLog, CommitLogError> {
        CommitLogOptions::default().open(path)
    }

    /// Appends a record with this value and the present time. Returns its offset.
    ///
    /// Readers see it at once. It is durable after the next [`CommitLog::flush`]; until then it may be in this process
    /// alone ([`CommitLogOptions::buffer_bytes`]).
    ///
    /// The time is that of the system's last tick, 1 to 10 ms behind `SystemTime::now`. [`CommitLog::append_record`] takes an
    /// exact one.
    #[inline]
    pub fn append(&self, value: impl AsRef<[u8]>) -> Result<Offset, CommitLogError> {
        self.append_record(&NewRecord::new(now_ms(), None, Some(value.as_ref())))
    }

    /// Appends a record with key, time and headers of its own.
    #[inline]
    pub fn append_record(&self, record: &NewRecord<'_>) -> Result<Offset, CommitLogError> {
        let mut intake = self.shared.intake.lock();
        let offset = self.shared.append(&mut intake, record, false)?;
        intake.tell(&self.shared.grown);
        Ok(offset)
    }

    /// Appends many records, nothing of anybody else's between them. Returns their offsets; an error names the first
    /// one that was not taken, those before it are in the log. The iterator is run to its end before the first is taken.
    pub fn append_all<'a>(
        &self,
        records: impl IntoIterator<Item = NewRecord<'a>>,
    ) -> Result<Range<Offset>, CommitLogError> {
        // It is the caller's code: it may be slow, or use the log.
        let records: Vec<NewRecord<'a>> = records.into_iter().collect();
        let (mut intake, mut first) = (self.shared.intake.lock(), None);
        let appended = records.iter().try_for_each(|record| {
            let offset = self.shared.append(&mut intake, record, first.is_some())?;
            first.get_or_insert(offset);
            Ok(())
        });
        intake.tell(&self.shared.grown);
        appended.map(|()| first.unwrap_or(intake.end())..intake.end())
    }

    /// Makes everything durable that was appended before. Returns the offset behind it. Whoever calls at the same time
    /// shares the disk's work.
    pub fn flush(&self) -> Result<Offset, CommitLogError> {
        let (work, end) = self.shared.with_writer(|writer| {
            self.shared.write_all(writer)?;
            Ok((writer.log.flush_work()?, writer.log.log_end()))
        })?;
        let Some(work) = work else { return Ok(end) };
        let flushed = self.shared.dir.flusher().flush(work)?;
        let noted = self.shared.with_writer(|writer| {
            writer.log.flushed(&flushed, now_ms());
            let segment = last_segment(&writer.log);
            // After a crash all from here on is read again: once a segment is near enough.
            if writer.checkpointed < segment {
                self.shared.checkpoint(CheckpointKind::RecoveryPoint, writer.log.recovery_point())?;
                writer.checkpointed = segment;
            }
            Ok(())
        });
        match noted {
            // It was closed meanwhile, or the checkpoint waits for room: the records are durable.
            Ok(()) | Err(CommitLogError::Closed | CommitLogError::Storage(Error::DiskFull { .. })) => Ok(end),
            Err(error) => Err(error),
        }
    }

    /// The records from this offset on, up to the end that the log has when it is reached. Below the
    /// [start](CommitLog::start) it is an error.
    pub fn read(&self, from: Offset) -> Records {
        Records::new(self.shared.clone(), from)
    }

    /// The records from the first one on that is of this time or later, in milliseconds since 1970.
    pub fn read_since(&self, timestamp_ms: TimestampMs) -> Result<Records, CommitLogError> {
        let (found, written) = self.shared.with_writer(|writer| {
            self.shared.write_if_room(writer)?;
            let found = writer.log.offset_for_timestamp(timestamp_ms, &mut Decompressor::new())?;
            Ok((found, writer.log.log_end()))
        })?;
        if let Some(found) = found {
            return Ok(self.read(found.offset));
        }
        // It may be among those that wait for room.
        let end = self.end()?;
        for record in self.read(written).take((end - written) as usize) {
            let record = record?;
            if record.timestamp_ms >= timestamp_ms {
                return Ok(self.read(record.offset));
            }
        }
        Ok(self.read(end))
    }

    /// The records from this offset on, and then those to come.
    pub fn tail(&self, from: Offset) -> Tail {
        Tail::new(self.read(from))
    }

    /// Offset of the first record.
    pub fn start(&self) -> Result<Offset, CommitLogError> {
        self.shared.with_writer(|writer| Ok(writer.log.log_start()))
    }

    /// The offset that the next record gets.
    pub fn end(&self) -> Result<Offset, CommitLogError> {
        let intake = self.shared.intake.lock();
        if intake.is_closed() { Err(CommitLogError::Closed) } else { Ok(intake.end()) }
    }

    /// Deletes what the limits of [`CommitLogOptions`] do not keep, in whole segments. It happens by itself whenever a
    /// segment is complete or the disk is full; this is for a log that nobody writes to. Returns how many went.
    pub fn retain(&self) -> Result<usize, CommitLogError> {
        self.shared.with_writer(|writer| {
            // First what makes room, then what may need it.
            let deleted = writer.retain()?;
            self.shared.write_if_room(writer)?;
            Ok(deleted + writer.retain()?)
        })
    }

    /// Takes the records before this offset out of the log, durably; their files go when whole segments are free.
    ///
    /// On a full disk they go first. An error means that it is not durable yet: call it again.
    pub fn delete_before(&self, offset: Offset) -> Result<(), CommitLogError> {
        self.shared.with_writer(|writer| self.shared.delete_before(writer, offset))
    }

    /// What opening the log has found and mended.
    pub fn report(&self) -> &LoadReport {
        &self.shared.report
    }

    /// Makes everything durable and ends the log, for all handles. Dropping the last one does the same, and cannot say
    /// whether it has worked.
    ///
    /// If the disk has no room for the last records, those before are made durable, and the log stays open for other handles.
    pub fn close(self) -> Result<(), CommitLogError> {
        self.shared.close()
    }
}
