//! The log's end: batches on their way into the file.

use std::sync::Arc;

use ottla_records::compress::Compressor;
use ottla_records::ids::Offset;

use super::intake::Full;
use super::{CommitLogError, now_ms};
use crate::config::LogConfig;
use crate::log::Log;

/// How far behind a segment's end the file system is asked for room.
const LEAST_AHEAD_BYTES: u64 = 256 << 10;
const MOST_AHEAD_BYTES: u64 = 8 << 20;

/// The log itself.
#[derive(Debug)]
pub(super) struct Writer {
    pub(super) log: Log,
    /// The batch that is being written. If the disk refuses it, it stays: before anything else, it is tried again.
    held: Option<Vec<u8>>,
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
            held: None,
            compressor: Compressor::new(),
            checkpointed: 0,
            durable_start: 0,
            swept,
            announced: (0, 0),
        }
    }

    /// The batch that the disk has refused.
    pub(super) fn refused(&self) -> Option<&[u8]> {
        self.held.as_deref()
    }

    /// Whether the disk has refused the last batch.
    pub(super) fn has_refused(&self) -> bool {
        self.held.is_some()
    }

    /// Forgets a batch that the disk has refused.
    pub(super) fn give_up(&mut self) {
        self.held = None;
    }

    /// Writes this batch, or again what the disk has refused: then there must be no other. Returns what the batch was
    /// built in.
    pub(super) fn write(&mut self, batch: Option<Full>) -> Result<Vec<u8>, CommitLogError> {
        if let Some(batch) = batch {
            assert!(self.held.is_none(), "LOG-32: a batch overtakes one that the disk has refused");
            self.held = Some(batch.seal(&mut self.compressor));
        }
        match self.append_held() {
            Err(error) if error.is_disk_full() && self.retain().is_ok_and(|gone| gone > 0) => {
                self.append_held()?
            }
            appended => appended?,
        }
        let segment = last_segment(&self.log);
        if std::mem::replace(&mut self.swept, segment) != segment {
            // The records are in the log all the same; what could not be deleted goes with the next segment.
            let _ = self.retain();
        }
        self.announce();
        Ok(self.held.take().unwrap_or_default())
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

    fn append_held(&mut self) -> Result<(), CommitLogError> {
        let bytes = self.held.as_ref().expect("LOG-33: what is not in the log yet waits to be written");
        let first = bytes.first_chunk().map(|first| Offset::from_be_bytes(*first));
        assert_eq!(first, Some(self.log.log_end()), "LOG-34: a batch follows the one before it");
        // It was built here, in epoch 0: nothing else is to be checked.
        self.log.append_as_raft_leader(now_ms(), 0, bytes)?;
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
