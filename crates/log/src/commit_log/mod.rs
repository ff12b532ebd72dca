//! [`CommitLog`]: a standalone log that manages its directory lock, checkpoints, high watermark, flushes and
//! retention.

mod accumulator;
#[cfg(any(test, feature = "async"))]
mod asynchronous;
mod chunk;
mod directory;
mod error;
mod full_disk;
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

use ottla_base::ids::{Offset, TimestampMs};
use ottla_platform::coarse_time_ms;
use ottla_records::Decompressor;
use ottla_records::builder::NewRecord;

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

/// An append-only log in its own directory.
///
/// # Contract
///
/// * **Threads.** Clones are handles to the same log and can be used concurrently. Dropping the last one
///   closes the log. Only one process can open the directory at a time.
/// * **Blocking.** Any call may block on disk I/O, although most appends only copy into a buffer.
/// * **Durability.** A record is visible to readers as soon as its append returns, and durable once a later
///   [`flush`](CommitLog::flush) or [`close`](CommitLog::close) returns. After a crash the log holds a prefix
///   of the appended records that includes all flushed ones.
/// * **Errors.** A full disk ([`CommitLogError::is_disk_full`]) is recoverable: buffered records are kept and
///   retried, and reads and deletions still work. After any other failed write or fsync, drop all handles and
///   reopen the log.
///
/// # Examples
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

impl CommitLog {
    /// Opens the log in `path` with default options, creating the directory if needed.
    ///
    /// # Errors
    /// See [`CommitLogOptions::open`].
    pub fn open(path: impl AsRef<Path>) -> Result<CommitLog, CommitLogError> {
        CommitLogOptions::default().open(path)
    }

    /// Appends a record with this value and the current time, and returns its offset.
    ///
    /// Readers see the record immediately. It survives a crash of this process, unless [`CommitLogOptions::buffer_bytes`]
    /// is set, and a power loss after the next [`CommitLog::flush`].
    ///
    /// On Linux the timestamp comes from the coarse clock, 1 to 10 ms behind `SystemTime::now`. Use
    /// [`CommitLog::append_record`] to set an exact one.
    ///
    /// # Errors
    /// See [`CommitLog::append_record`].
    #[inline]
    pub fn append(&self, value: impl AsRef<[u8]>) -> Result<Offset, CommitLogError> {
        self.append_record(&NewRecord::new(coarse_time_ms(), None, Some(value.as_ref())))
    }

    /// Appends a record with its own key, timestamp and headers, and returns its offset.
    ///
    /// # Errors
    /// Fails if the record is larger than a segment, the log is closed, or the buffer is full and cannot be
    /// written. The record is not appended, although after an I/O error other than a full disk it may still
    /// be found on reopening.
    #[inline]
    pub fn append_record(&self, record: &NewRecord<'_>) -> Result<Offset, CommitLogError> {
        let mut accumulator = self.shared.accumulator.lock();
        let offset = self.shared.append(&mut accumulator, record, &[], false)?;
        accumulator.notify_readers(&self.shared.appended_signal);
        Ok(offset)
    }

    /// Appends records at consecutive offsets and returns their range. The iterator is drained before the
    /// first append.
    ///
    /// # Errors
    /// As [`CommitLog::append_record`], for the first record that fails. The call is not atomic: the records
    /// before that one stay in the log.
    pub fn append_all<'a>(
        &self,
        records: impl IntoIterator<Item = NewRecord<'a>>,
    ) -> Result<Range<Offset>, CommitLogError> {
        // Drain the iterator before locking: it is the caller's code, and may be slow or use the log.
        let records: Vec<NewRecord<'a>> = records.into_iter().collect();
        let (mut accumulator, mut first) = (self.shared.accumulator.lock(), None);
        let (mut rest, mut appended) = (&records[..], Ok(()));
        while let ([record, following @ ..], Ok(())) = (rest, &appended) {
            appended =
                self.shared.append(&mut accumulator, record, following, first.is_some()).map(|offset| {
                    first.get_or_insert(offset);
                    rest = &rest[(accumulator.end() - offset) as usize..];
                });
        }
        accumulator.notify_readers(&self.shared.appended_signal);
        appended.map(|()| first.unwrap_or(accumulator.end())..accumulator.end())
    }

    /// Makes all previously appended records durable, and returns the offset after them.
    ///
    /// Blocks until the fsync completes. Concurrent callers share one fsync (group commit).
    pub fn flush(&self) -> Result<Offset, CommitLogError> {
        let (work, end) = self.shared.with_writer(|writer| {
            self.shared.write_all(writer)?;
            Ok((writer.log.flush_work()?, writer.log.log_end()))
        })?;
        let Some(work) = work else { return Ok(end) };
        let flushed = self.shared.dir.flusher().flush(work)?;
        let noted = self.shared.with_writer(|writer| {
            writer.log.flushed(&flushed, coarse_time_ms());
            let segment = last_segment(&writer.log);
            // Recovery rereads the whole segment that holds the recovery point, so one checkpoint per segment
            // is enough.
            if writer.checkpointed < segment {
                self.shared.checkpoint(CheckpointKind::RecoveryPoint, writer.log.recovery_point())?;
                writer.checkpointed = segment;
            }
            Ok(())
        });
        match noted {
            // The records are durable even if the log was closed meanwhile or the checkpoint hit a full disk.
            Ok(()) | Err(CommitLogError::Closed | CommitLogError::Storage(Error::DiskFull { .. })) => Ok(end),
            Err(error) => Err(error),
        }
    }

    /// Returns a reader that starts at `from` and stops when it reaches the log end.
    ///
    /// If `from` is below the [log start offset](CommitLog::start) or above the end, the reader yields an
    /// error.
    pub fn read(&self, from: Offset) -> Records {
        Records::new(self.shared.clone(), from)
    }

    /// Returns a reader that starts at the first record whose timestamp is at least `timestamp_ms`
    /// (milliseconds since the Unix epoch).
    pub fn read_since(&self, timestamp_ms: TimestampMs) -> Result<Records, CommitLogError> {
        let (found, written) = self.shared.with_writer(|writer| {
            self.shared.write_if_space(writer)?;
            let found = writer.log.offset_for_timestamp(timestamp_ms, &mut Decompressor::new())?;
            Ok((found, writer.log.log_end()))
        })?;
        if let Some(found) = found {
            return Ok(self.read(found.offset));
        }
        // On a full disk the record may still be in memory.
        let end = self.end()?;
        for record in self.read(written).take((end - written) as usize) {
            let record = record?;
            if record.timestamp_ms >= timestamp_ms {
                return Ok(self.read(record.offset));
            }
        }
        Ok(self.read(end))
    }

    /// Returns a reader that starts at `from` and waits for new records until the log is closed.
    pub fn tail(&self, from: Offset) -> Tail {
        Tail::new(self.read(from))
    }

    /// Returns the log start offset.
    pub fn start(&self) -> Result<Offset, CommitLogError> {
        self.shared.with_writer(|writer| Ok(writer.log.log_start()))
    }

    /// Returns the log end offset, which the next record will get.
    pub fn end(&self) -> Result<Offset, CommitLogError> {
        let accumulator = self.shared.accumulator.lock();
        if accumulator.is_closed() { Err(CommitLogError::Closed) } else { Ok(accumulator.end()) }
    }

    /// Deletes the segments that exceed the retention limits of [`CommitLogOptions`], and returns their
    /// number.
    ///
    /// Retention also runs automatically when a segment rolls or the disk is full, so only an idle log needs
    /// this call.
    pub fn retain(&self) -> Result<usize, CommitLogError> {
        self.shared.with_writer(|writer| {
            // Free space first, because the write may need it.
            let deleted = writer.retain()?;
            self.shared.write_if_space(writer)?;
            Ok(deleted + writer.retain()?)
        })
    }

    /// Durably advances the log start offset to `offset`, like Kafka's `DeleteRecords`. Segments that are
    /// entirely below it are deleted.
    ///
    /// Works on a full disk, because files are deleted first. After an error the new start offset may not be
    /// durable: call it again.
    pub fn delete_before(&self, offset: Offset) -> Result<(), CommitLogError> {
        self.shared.with_writer(|writer| self.shared.delete_before(writer, offset))
    }

    /// Returns what recovery checked and repaired when the log was opened.
    pub fn report(&self) -> &LoadReport {
        &self.shared.report
    }

    /// Flushes and closes the log for all handles. Dropping the last handle does the same but cannot report
    /// errors.
    ///
    /// # Errors
    /// If the disk is too full for the buffered records, the earlier ones are made durable, the call fails,
    /// and the log stays open for other handles.
    pub fn close(self) -> Result<(), CommitLogError> {
        self.shared.close()
    }
}
