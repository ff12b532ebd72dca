//! Reading by offset.

use ottla_base::ids::Offset;

use super::Log;
use crate::error::Error;
use crate::index::{AbortedTxn, FileKind};
use crate::segment::Located;
use crate::slice::{Expected, Slice};

/// The upper bound of a read (Kafka: `FetchIsolation`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadUpTo {
    /// The log end offset, for followers and unreplicated logs.
    LogEnd,
    /// The high watermark, for `read_uncommitted` consumers.
    HighWatermark,
    /// The last stable offset, for `read_committed` consumers.
    LastStableOffset,
}

/// The result of [`Log::read`] (Kafka: `FetchDataInfo`).
#[derive(Debug, Clone)]
pub struct Fetched {
    /// The batches. The first may start before the requested offset. The last may be partial until the slice is verified, and if it
    /// needs no verification.
    pub slice: Slice,
    /// Transactions aborted in the range that was read; only for [`ReadUpTo::LastStableOffset`].
    pub aborted: Vec<AbortedTxn>,
    /// Whether the first batch exceeds `max_bytes`, so that the slice holds no whole batch.
    pub first_incomplete: bool,
}

impl Fetched {
    fn nothing() -> Fetched {
        Fetched { slice: Slice::empty(), aborted: Vec::new(), first_incomplete: false }
    }
}

impl Log {
    /// Reads at most `max_bytes` from one segment, starting at the batch that contains `offset`. With
    /// `min_one`, returns at least one complete batch if there is one.
    ///
    /// An offset between the `up_to` bound and the log end gives an empty result. The batches are [verified](Slice::verify),
    /// and the result ends before a damaged one.
    ///
    /// # Errors
    /// [`Error::OffsetOutOfRange`] if `offset` is below the log start offset, [remote](Log::is_remote) or above the log
    /// end offset. [`Error::Corrupt`] if the next batch or an index is damaged, or the batch may be in a [hole](Log::holes).
    pub fn read(
        &self,
        offset: Offset,
        max_bytes: usize,
        min_one: bool,
        up_to: ReadUpTo,
    ) -> Result<Fetched, Error> {
        let mut fetched = self.begin_read(offset, max_bytes, min_one, up_to)?;
        fetched.slice.verify().map(|()| fetched)
    }

    /// Like [`Log::read`], but only finds the batches. [`Slice::verify`] or [`Slice::to_vec`] then reads them, without the log's lock.
    pub fn begin_read(
        &self,
        offset: Offset,
        max_bytes: usize,
        min_one: bool,
        up_to: ReadUpTo,
    ) -> Result<Fetched, Error> {
        if offset < self.start || offset > self.end || self.is_remote(offset) {
            return Err(Error::OffsetOutOfRange { offset, start: self.start, end: self.end });
        }
        let bound = match up_to {
            ReadUpTo::LogEnd => self.end,
            ReadUpTo::HighWatermark => self.high_watermark,
            ReadUpTo::LastStableOffset => self.last_stable_offset(),
        };
        if offset >= bound {
            return Ok(Fetched::nothing());
        }
        let mut at = self.segment_at(offset);
        let located = loop {
            match self.locate(at, offset)? {
                Some(located) => break located,
                // Compaction removed the rest of this segment, so continue with the next.
                None if at + 1 < self.segments.len() => at += 1,
                None => return Ok(Fetched::nothing()),
            }
        };
        let segment = &self.segments[at];
        let hole = segment.holes().iter().find(|hole| hole.bytes.start > located.position);
        let end = match hole {
            Some(hole) if hole.offsets.start <= bound => hole.bytes.start,
            _ => self.position_of_bound(at, bound)?,
        };
        let max_bytes = u32::try_from(max_bytes).unwrap_or(u32::MAX);
        let wanted = if min_one { max_bytes.max(located.size) } else { max_bytes };
        let len = wanted.min(end.saturating_sub(located.position));
        if len == 0 {
            return Ok(Fetched::nothing());
        }
        let (files, next_base) = (segment.files(&self.dir, &self.path), self.end_of_segment(at));
        let file = files.file(FileKind::Log)?;
        // Only a verification tells the caller about gaps.
        let is_fresh = u64::from(located.position) >= file.fresh_from() && offset >= self.last_gap_end;
        let (mut aborted, mut aborted_end) = (Vec::new(), next_base);
        if up_to == ReadUpTo::LastStableOffset && self.segments[at..].iter().any(|s| !s.aborted.is_empty()) {
            // The verification confirms this use of the index.
            if !is_fresh {
                aborted_end =
                    segment.offset_from_position(files, located.position + len)?.unwrap_or(next_base);
            }
            self.collect_aborted(at, offset, aborted_end, &mut aborted)?;
        }
        let expected = Expected {
            offset,
            aborted_end,
            end: (next_base, hole.map_or(segment.size, |hole| hole.bytes.start)),
            epochs: self.epochs.covering(located.previous.end - 1..next_base).into(),
        };
        let bytes = located.position..located.position + len;
        let slice = Slice::of_batches((files, file), (bytes, located.previous), expected, is_fresh);
        Ok(Fetched { slice, aborted, first_incomplete: wanted < located.size })
    }

    /// Returns the size of the batches whose last offset is in `from..to`, or `None` unless the local log covers that range.
    /// It reads only the indexes and a few batch headers.
    ///
    /// # Errors
    /// A segment could not be read.
    pub fn bytes_between(&self, from: Offset, to: Offset) -> Result<Option<u64>, Error> {
        if from < self.start || from > to || to > self.end || self.is_remote(from) {
            return Ok(None);
        }
        let (first, last) = (self.segment_at(from), self.segment_at(to));
        let whole: u64 = self.segments[first..last].iter().map(|it| u64::from(it.size)).sum();
        let (skipped, rest) = (self.position_of_bound(first, from)?, self.position_of_bound(last, to)?);
        Ok((whole + u64::from(rest)).checked_sub(skipped.into()))
    }

    /// Returns the aborted transactions that overlap `from..to`.
    pub fn aborted_transactions(&self, from: Offset, to: Offset) -> Result<Vec<AbortedTxn>, Error> {
        let mut aborted = Vec::new();
        self.collect_aborted(self.segment_at(from), from, to, &mut aborted)?;
        Ok(aborted)
    }

    fn collect_aborted(
        &self,
        first_segment: usize,
        from: Offset,
        to: Offset,
        into: &mut Vec<AbortedTxn>,
    ) -> Result<(), Error> {
        for segment in &self.segments[first_segment..] {
            if !segment.aborted.is_empty()
                && segment.aborted.collect(segment.files(&self.dir, &self.path), from, to, into)?
            {
                break;
            }
        }
        Ok(())
    }

    /// Finds the segment's first batch whose last offset is at least `offset`.
    pub(super) fn locate(&self, segment: usize, offset: Offset) -> Result<Option<Located>, Error> {
        let found = &self.segments[segment];
        if segment + 1 == self.segments.len()
            && let Some(located) = self.recent.find(offset, found.size)
        {
            return Ok(Some(located));
        }
        found.locate(found.files(&self.dir, &self.path), self.bounds(segment), offset)
    }

    /// Returns the position in the segment at which a read limited to `bound` must stop.
    fn position_of_bound(&self, segment: usize, bound: Offset) -> Result<u32, Error> {
        let size = self.segments[segment].size;
        if bound >= self.end_of_segment(segment) {
            return Ok(size);
        }
        Ok(self.locate(segment, bound)?.map_or(size, |located| located.position))
    }
}
