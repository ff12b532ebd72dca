//! Offset lookup by timestamp, for `ListOffsets`.

use ottla_base::ids::{LeaderEpoch, NO_LEADER_EPOCH, Offset, TimestampMs};
use ottla_records::Decompressor;

use super::Log;
use crate::error::Error;
use crate::index::FileKind;
use crate::walk::Batches;

/// The most decompressed bytes held during a lookup. Larger batches are streamed.
const HELD_BYTES: usize = 16 << 20;

/// The result of a lookup by timestamp (Kafka: `TimestampAndOffset`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimestampOffset {
    /// The record's timestamp.
    pub timestamp: TimestampMs,
    /// The record's offset.
    pub offset: Offset,
    /// The leader epoch of its batch, or `None` for magic 0 and 1.
    pub leader_epoch: Option<LeaderEpoch>,
}

impl Log {
    /// Returns the lowest-offset record at or above the log start offset whose timestamp is at least
    /// `timestamp`, as in Kafka. Blocks on disk reads.
    pub fn offset_for_timestamp(
        &mut self,
        timestamp: TimestampMs,
        decompressor: &mut Decompressor,
    ) -> Result<Option<TimestampOffset>, Error> {
        let from = self.start;
        for at in 0..self.segments.len() {
            self.check_times(at)?;
            let segment = &mut self.segments[at];
            if segment.age_timestamp(segment.files(&self.dir, &self.path))? < timestamp {
                continue;
            }
            let found = self.find_record(at, timestamp, from, decompressor)?;
            // The matching records of this segment may all be below the log start offset.
            if let Some(found) = found {
                // The first record after a hole may not be the first that matches.
                return match self
                    .holes()
                    .find(|(_, hole)| hole.offsets.end == found.offset && from < found.offset)
                {
                    Some((file, hole)) => {
                        Err(Error::corrupt(&file, hole.bytes.start.into(), hole.to_string()))
                    }
                    None => Ok(Some(found)),
                };
            }
        }
        Ok(None)
    }

    /// Returns the first record with the largest timestamp at or above the log start offset, or `None` if no record has one.
    pub fn max_timestamp(
        &mut self,
        decompressor: &mut Decompressor,
    ) -> Result<Option<TimestampOffset>, Error> {
        let mut latest: Option<(TimestampMs, usize)> = None;
        for at in 0..self.segments.len() {
            self.check_times(at)?;
            let segment = &mut self.segments[at];
            let (mut timestamp, _) = segment.max_timestamp(segment.files(&self.dir, &self.path))?;
            if segment.base < self.start
                && timestamp >= 0
                && self.find_record(at, timestamp, self.start, decompressor)?.is_none()
            {
                // The record with the segment's largest timestamp is deleted.
                timestamp = -1;
                self.search(at, 0, self.start, decompressor, |found| {
                    timestamp = timestamp.max(found);
                    false
                })?;
            }
            if timestamp >= 0 && latest.is_none_or(|(known, _)| timestamp > known) {
                latest = Some((timestamp, at));
            }
        }
        let Some((timestamp, at)) = latest else { return Ok(None) };
        self.find_record(at, timestamp, self.start, decompressor)
    }

    /// Fails unless the largest timestamp of the segment at index `at` can be trusted.
    fn check_times(&mut self, at: usize) -> Result<(), Error> {
        let segment = &mut self.segments[at];
        let files = segment.files(&self.dir, &self.path);
        if segment.doubt.is_some() && segment.damage.is_some() {
            return Err(Error::corrupt(&files.path_of(FileKind::TimeIndex), 0, "it is being rebuilt"));
        }
        segment.check_time_index(files)
    }

    /// Returns the first record of the segment at index `at` that is at or after both `timestamp` and offset `from`.
    fn find_record(
        &self,
        at: usize,
        timestamp: TimestampMs,
        from: Offset,
        decompressor: &mut Decompressor,
    ) -> Result<Option<TimestampOffset>, Error> {
        self.search(at, timestamp, from, decompressor, |_| true)
    }

    /// Like [`Log::find_record`], for the first such record whose timestamp `accept` takes.
    fn search(
        &self,
        at: usize,
        timestamp: TimestampMs,
        from: Offset,
        decompressor: &mut Decompressor,
        mut accept: impl FnMut(TimestampMs) -> bool,
    ) -> Result<Option<TimestampOffset>, Error> {
        let (segment, bounds) = (&self.segments[at], self.bounds(at));
        let files = segment.files(&self.dir, &self.path);
        let mut offset = segment.floor_of_time(files, bounds, timestamp)?.max(from);
        let file = files.file(FileKind::Log)?;
        // A hole is passed here. The caller refuses the record that follows it.
        for hole in segment.holes() {
            if hole.offsets.contains(&offset) {
                offset = hole.offsets.end;
            }
        }
        let Some(first) = segment.locate(files, bounds, offset)? else { return Ok(None) };
        let holes = segment.holes().iter().map(|hole| hole.bytes.clone());
        let mut batches = Batches::new(&files, &*file, first.position..segment.size, bounds)
            .after(first.previous)
            .without(holes.filter(|hole| hole.start > first.position));
        let is_wanted = |at: TimestampMs, offset: Offset| at >= timestamp && offset >= from;
        while let Some((position, entry)) = batches.next()? {
            if !is_wanted(entry.max_timestamp(), entry.last_offset()) {
                continue;
            }
            let is_accepted = |at, offset| is_wanted(at, offset) && accept(at);
            let found = entry.find_record(decompressor, HELD_BYTES, is_accepted).map_err(|error| {
                Error::corrupt(&files.path_of(FileKind::Log), position.into(), error.to_string())
            })?;
            if let Some((timestamp, offset)) = found {
                let leader_epoch = Some(entry.leader_epoch()).filter(|epoch| *epoch != NO_LEADER_EPOCH);
                return Ok(Some(TimestampOffset { timestamp, offset, leader_epoch }));
            }
        }
        Ok(None)
    }
}
