//! Writes batches to the underlying [`Log`].

use std::sync::Arc;

use ottla_base::ids::Offset;
use ottla_platform::coarse_time_ms;
use ottla_records::compress::Compressor;
use ottla_records::validate::Accepted;
use ottla_records::{Batch, TimestampType};
use smallvec::SmallVec;

use super::CommitLogError;
use super::accumulator::ClosedBatch;
use crate::config::LogConfig;
use crate::log::{LeaderAppend, Log};

/// The smallest write that benefits from preallocation.
const BULK_BYTES: usize = 128 << 10;
/// Bounds on how far past the segment end to preallocate. Smaller extents would fragment the file, and every
/// fsync would then have to journal them.
const MIN_PREALLOCATE_BYTES: u64 = 2 << 20;
const MAX_PREALLOCATE_BYTES: u64 = 8 << 20;

/// The log and its write state.
#[derive(Debug)]
pub(super) struct Writer {
    pub(super) log: Log,
    /// The batches being written. After a failed write they stay here and are retried one by one, before any
    /// other.
    unwritten: Vec<Vec<u8>>,
    compressor: Compressor,
    /// The base offset of the active segment when the recovery point was last checkpointed.
    pub(super) checkpointed: Offset,
    /// The checkpointed log start offset.
    pub(super) durable_start: Offset,
    /// The base offset of the active segment when retention last ran after a roll.
    retention_segment: Offset,
    /// The segment that was last preallocated, and the end of its preallocated range.
    preallocated: (Offset, u64),
}

impl Writer {
    pub(super) fn new(log: Log) -> Writer {
        let retention_segment = last_segment(&log);
        Writer {
            log,
            unwritten: Vec::new(),
            compressor: Compressor::new(),
            checkpointed: 0,
            durable_start: 0,
            retention_segment,
            preallocated: (0, 0),
        }
    }

    /// Returns the batches whose write failed.
    pub(super) fn failed_batches(&self) -> &[Vec<u8>] {
        &self.unwritten
    }

    /// Whether a failed write awaits a retry.
    pub(super) fn has_failed_write(&self) -> bool {
        !self.unwritten.is_empty()
    }

    /// Discards the batches whose write failed.
    pub(super) fn discard_failed(&mut self) {
        self.unwritten.clear();
    }

    /// Returns the bytes left in the active segment.
    pub(super) fn segment_bytes_left(&self) -> usize {
        let size = self.log.segments().last().map_or(0, |(_, size)| size);
        self.log.config().segment_bytes.saturating_sub(size) as usize
    }

    /// Writes `batches` with one call, or retries the first failed batch, in which case `batches` must be
    /// empty. Returns the buffers of the written batches for reuse.
    pub(super) fn write(&mut self, batches: Vec<ClosedBatch>) -> Result<Vec<Vec<u8>>, CommitLogError> {
        assert!(
            batches.is_empty() || !self.has_failed_write(),
            "LOG-32: a new batch was written before a failed one was retried"
        );
        let count = batches.len().max(1);
        self.unwritten.extend(batches.into_iter().map(|batch| batch.seal(&mut self.compressor)));
        match self.append_unwritten(count) {
            Err(error) if error.is_disk_full() && self.retain().is_ok_and(|deleted| deleted > 0) => {
                self.append_unwritten(count)?
            }
            appended => appended?,
        }
        let segment = last_segment(&self.log);
        if std::mem::replace(&mut self.retention_segment, segment) != segment {
            // The write succeeded, so ignore a retention error. Retention runs again at the next roll.
            let _ = self.retain();
        }
        if self.unwritten[..count].iter().map(Vec::len).sum::<usize>() >= BULK_BYTES {
            self.preallocate();
        }
        Ok(self.unwritten.drain(..count).collect())
    }

    /// Preallocates space for many batches at once, which cuts the cost of writing them by a third. The extra
    /// space is at most a quarter of the segment's size, and never exceeds `segment.bytes`.
    fn preallocate(&mut self) {
        let Some((segment, size)) = self.log.segments().last() else { return };
        let size = u64::from(size);
        let ahead = (size / 4).min(MAX_PREALLOCATE_BYTES);
        let allocated = if self.preallocated.0 == segment { self.preallocated.1.max(size) } else { size };
        let end = (size + ahead).min(self.log.config().segment_bytes.into());
        if ahead >= MIN_PREALLOCATE_BYTES && allocated < size + ahead / 4 && allocated < end {
            self.log.will_write(allocated..end);
            self.preallocated = (segment, end);
        }
    }

    fn append_unwritten(&mut self, count: usize) -> Result<(), CommitLogError> {
        let unwritten = self.unwritten.get(..count).expect("LOG-33: unwritten records are queued");
        let (mut batches, mut next) = (SmallVec::<[Accepted<'_>; 4]>::new(), self.log.log_end());
        for bytes in unwritten {
            // The batch was built locally, so it needs no validation.
            let batch = Batch::parse(bytes).ok().filter(|batch| batch.base_offset == next);
            let batch = batch.expect("LOG-34: a batch follows the one before it");
            next = batch.next_offset();
            batches.push(Accepted { batch, timestamp: (TimestampType::CreateTime, batch.max_timestamp) });
        }
        // In a log that a broker has written, a lower epoch would look like damage.
        let epoch = self.log.latest_epoch().unwrap_or(0);
        self.log.append_as_leader(&LeaderAppend::from_client(coarse_time_ms(), epoch), &batches)?;
        // There are no replicas, so every record is committed.
        self.log.set_high_watermark(Offset::MAX);
        Ok(())
    }

    /// Advances the log start offset and deletes the segments below it. If no records remain, the active
    /// segment is deleted too, which needs no free space.
    pub(super) fn delete_before(&mut self, offset: Offset) -> Result<(), CommitLogError> {
        self.log.delete_records_before(offset)?;
        if self.log.log_start() < self.log.log_end() {
            return self.retain().map(drop);
        }
        let config = self.log.config().clone();
        self.log.set_config(Arc::new(LogConfig { retention_bytes: 0, ..config.clone() }));
        let deleted = self.retain();
        self.log.set_config(Arc::new(config));
        deleted.map(drop)
    }

    /// Applies retention and returns the number of deleted segments.
    pub(super) fn retain(&mut self) -> Result<usize, CommitLogError> {
        let now_ms = coarse_time_ms();
        let deleted = self.log.apply_retention(now_ms)?;
        self.log.dir().remove_deleted_files(now_ms)?;
        Ok(deleted.segments())
    }
}

/// Returns the base offset of the active segment.
pub(super) fn last_segment(log: &Log) -> Offset {
    log.segments().last().map_or(0, |(base, _)| base)
}
