//! The log's end: batches on their way into the file.

use std::sync::Arc;

use ottla_records::compress::Compressor;
use ottla_records::ids::Offset;
use ottla_records::validate::Accepted;
use ottla_records::{Batch, TimestampType};
use smallvec::SmallVec;

use super::intake::Full;
use super::{CommitLogError, now_ms};
use crate::config::LogConfig;
use crate::log::{LeaderAppend, Log};

/// Only who writes so much at once gains by room that is found ahead.
const BULK_BYTES: usize = 128 << 10;
/// How far behind a segment's end the file system is asked for it. Smaller pieces would scatter the file, and then each fsync has
/// to write down where they are.
const LEAST_AHEAD_BYTES: u64 = 2 << 20;
const MOST_AHEAD_BYTES: u64 = 8 << 20;

/// The log itself.
#[derive(Debug)]
pub(super) struct Writer {
    pub(super) log: Log,
    /// The batches that are being written. If the disk refuses them, they stay: before anything else they are tried again, one
    /// by one.
    held: Vec<Vec<u8>>,
    compressor: Compressor,
    /// The segment that the recovery point on the disk was written in.
    pub(super) checkpointed: Offset,
    /// The start that is known to be on the disk.
    pub(super) durable_start: Offset,
    /// The segment whose first batch retention has last looked at.
    swept: Offset,
    /// The segment that the file system was told of last, and up to where it will be written.
    announced: (Offset, u64),
}

impl Writer {
    pub(super) fn new(log: Log) -> Writer {
        let swept = last_segment(&log);
        Writer {
            log,
            held: Vec::new(),
            compressor: Compressor::new(),
            checkpointed: 0,
            durable_start: 0,
            swept,
            announced: (0, 0),
        }
    }

    /// The batches that the disk has refused.
    pub(super) fn refused(&self) -> &[Vec<u8>] {
        &self.held
    }

    /// Whether there are any.
    pub(super) fn has_refused(&self) -> bool {
        !self.held.is_empty()
    }

    /// Forgets what the disk has refused.
    pub(super) fn give_up(&mut self) {
        self.held.clear();
    }

    /// Bytes that the last segment has room for.
    pub(super) fn room_bytes(&self) -> usize {
        let size = self.log.segments().last().map_or(0, |(_, size)| size);
        self.log.config().segment_bytes.saturating_sub(size) as usize
    }

    /// Writes these batches at once; or again the first that the disk has refused: then there must be no others. Returns what
    /// those that are written were built in.
    pub(super) fn write(&mut self, batches: Vec<Full>) -> Result<Vec<Vec<u8>>, CommitLogError> {
        assert!(
            batches.is_empty() || !self.has_refused(),
            "LOG-32: a batch overtakes one that the disk has refused"
        );
        let count = batches.len().max(1);
        self.held.extend(batches.into_iter().map(|batch| batch.seal(&mut self.compressor)));
        match self.append_held(count) {
            Err(error) if error.is_disk_full() && self.retain().is_ok_and(|gone| gone > 0) => {
                self.append_held(count)?
            }
            appended => appended?,
        }
        let segment = last_segment(&self.log);
        if std::mem::replace(&mut self.swept, segment) != segment {
            // The records are in the log all the same; what could not be deleted goes with the next segment.
            let _ = self.retain();
        }
        if self.held[..count].iter().map(Vec::len).sum::<usize>() >= BULK_BYTES {
            self.announce();
        }
        Ok(self.held.drain(..count).collect())
    }

    /// Has the file system find room for what comes next, many batches at once: that takes a third off what writing them costs.
    /// A log takes at most a quarter more of the disk than it holds, and never more than its segments will.
    fn announce(&mut self) {
        let Some((segment, size)) = self.log.segments().last() else { return };
        let size = u64::from(size);
        let ahead = (size / 4).min(MOST_AHEAD_BYTES);
        let told = if self.announced.0 == segment { self.announced.1.max(size) } else { size };
        let end = (size + ahead).min(self.log.config().segment_bytes.into());
        if ahead >= LEAST_AHEAD_BYTES && told < size + ahead / 4 && told < end {
            self.log.will_write(told..end);
            self.announced = (segment, end);
        }
    }

    fn append_held(&mut self, count: usize) -> Result<(), CommitLogError> {
        let held = self.held.get(..count).expect("LOG-33: what is not in the log yet waits to be written");
        let (mut batches, mut next) = (SmallVec::<[Accepted<'_>; 4]>::new(), self.log.log_end());
        for bytes in held {
            // It was built here: nothing else is to be checked.
            let batch = Batch::parse(bytes).ok().filter(|batch| batch.base_offset == next);
            let batch = batch.expect("LOG-34: a batch follows the one before it");
            next = batch.next_offset();
            batches.push(Accepted { batch, timestamp: (TimestampType::CreateTime, batch.max_timestamp) });
        }
        self.log.append_as_leader(&LeaderAppend::from_client(now_ms(), 0), &batches)?;
        // Nobody else has a copy.
        self.log.set_high_watermark(Offset::MAX);
        Ok(())
    }

    /// Raises the start, and deletes the segments before it: the last one too if nothing is left, which needs no room.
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

    /// Deletes what retention does not keep. Returns how many segments.
    pub(super) fn retain(&mut self) -> Result<usize, CommitLogError> {
        let now_ms = now_ms();
        let deleted = self.log.apply_retention(now_ms)?;
        self.log.dir().remove_doomed(now_ms)?;
        Ok(deleted.segments())
    }
}

/// Where the segment begins that is written to.
pub(super) fn last_segment(log: &Log) -> Offset {
    log.segments().last().map_or(0, |(base, _)| base)
}
