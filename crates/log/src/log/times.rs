//! Offset lookup by timestamp, for `ListOffsets`.

use ottla_records::Decompressor;
use ottla_records::ids::{LeaderEpoch, NO_LEADER_EPOCH, Offset, TimestampMs};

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
            let Log { dir, path, segments, inventory, .. } = self;
            let segment = &mut segments[at];
            let files = segment.files(dir, path);
            if inventory.is_kept {
                segment.check_time_index(files)?;
            }
            if segment.age_timestamp(files)? < timestamp {
                continue;
            }
            let position = segment.floor_of_time(files, timestamp, from)?;
            let found = self.find_record(at, position, decompressor, |record| {
                record.timestamp >= timestamp && record.offset >= from
            })?;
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

    /// Returns the first record with the log's largest timestamp, or `None` if no record has one.
    pub fn max_timestamp(
        &mut self,
        decompressor: &mut Decompressor,
    ) -> Result<Option<TimestampOffset>, Error> {
        let mut latest: Option<(TimestampMs, Offset, usize)> = None;
        let Log { dir, path, segments, inventory, .. } = self;
        for (at, segment) in segments.iter_mut().enumerate() {
            if inventory.is_kept {
                segment.check_time_index(segment.files(dir, path))?;
            }
            let (timestamp, offset) = segment.max_timestamp(segment.files(dir, path))?;
            if timestamp >= 0 && latest.is_none_or(|(known, _, _)| timestamp > known) {
                latest = Some((timestamp, offset, at));
            }
        }
        let Some((timestamp, offset, at)) = latest else { return Ok(None) };
        let segment = &self.segments[at];
        let position = segment.floor(segment.files(&self.dir, &self.path), offset)?;
        self.find_record(at, position, decompressor, |record| record.timestamp == timestamp)
    }

    /// Returns the first record that satisfies `wanted`, scanning a segment from `position`.
    fn find_record(
        &self,
        segment: usize,
        position: u32,
        decompressor: &mut Decompressor,
        mut wanted: impl FnMut(&TimestampOffset) -> bool,
    ) -> Result<Option<TimestampOffset>, Error> {
        let segment = &self.segments[segment];
        let files = segment.files(&self.dir, &self.path);
        let file = files.file(FileKind::Log)?;
        let mut batches = Batches::new(files, &*file, position.into(), segment.size.into());
        while let Some((position, entry)) = batches.next()? {
            let corrupt = |error: ottla_records::EntryError| {
                files.corrupt(FileKind::Log, position.into(), error.to_string())
            };
            let entry = entry.map_err(corrupt)?;
            let leader_epoch = Some(entry.leader_epoch()).filter(|epoch| *epoch != NO_LEADER_EPOCH);
            // Test the batch header first, to skip batches in which no record can match.
            let last = TimestampOffset {
                timestamp: entry.max_timestamp(),
                offset: entry.last_offset(),
                leader_epoch,
            };
            if !wanted(&last) {
                continue;
            }
            let found = entry.find_record(decompressor, HELD_BYTES, |timestamp, offset| {
                wanted(&TimestampOffset { timestamp, offset, leader_epoch })
            });
            if let Some((timestamp, offset)) = found.map_err(corrupt)? {
                return Ok(Some(TimestampOffset { timestamp, offset, leader_epoch }));
            }
        }
        Ok(None)
    }
}
