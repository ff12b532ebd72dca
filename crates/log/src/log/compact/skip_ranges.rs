//! Ranges of the dirty log in which every record is superseded, which the second pass skips. When a few keys
//! are overwritten repeatedly, as in offset and changelog topics, that is nearly all of the data.

use std::ops::Range;

use ottla_base::ids::Offset;

use super::Outdated;

/// A range stops growing at this size, which is the granularity of skipping.
const TARGET_BYTES: u32 = 64 * 1024;

/// A run of adjacent batches found by the first pass.
#[derive(Debug, Clone)]
pub(super) struct SkipRange {
    /// The byte range in the segment file.
    pub(super) positions: Range<u32>,
    pub(super) offsets: Range<Offset>,
    pub(super) records: u64,
}

#[derive(Debug, Default)]
pub(super) struct SkipRanges {
    /// Ascending.
    all: Vec<SkipRange>,
    /// The maximum number of ranges.
    max_len: usize,
}

impl SkipRanges {
    /// Limits the list to `bytes`. Batches beyond the limit are read again by the second pass.
    pub(super) fn new(bytes: usize) -> SkipRanges {
        SkipRanges { all: Vec::new(), max_len: bytes / size_of::<SkipRange>() }
    }

    /// Adds a batch that could be skipped entirely, because it is not transactional.
    pub(super) fn add(&mut self, batch: SkipRange) {
        let is_next = |last: &&mut SkipRange| {
            last.positions.end == batch.positions.start
                && last.offsets.end == batch.offsets.start
                && last.positions.end - last.positions.start < TARGET_BYTES
        };
        let (count, left) = (self.all.len(), self.max_len - self.all.len());
        match self.all.last_mut().filter(is_next) {
            Some(last) => {
                last.positions.end = batch.positions.end;
                last.offsets.end = batch.offsets.end;
                last.records += batch.records;
            }
            None if left == 0 => {}
            None => {
                if count == self.all.capacity() {
                    // Double the capacity like `push`, but stay within the limit.
                    self.all.reserve_exact(count.clamp(1, left));
                }
                self.all.push(batch);
            }
        }
    }

    /// Keeps the ranges whose records are all superseded. `needed` lists, in order, offsets whose batches
    /// must be read anyway.
    pub(super) fn retain_outdated(&mut self, outdated: &Outdated, needed: &[Offset]) {
        self.all.retain(|SkipRange { offsets, .. }| {
            let next = needed.partition_point(|offset| *offset < offsets.start);
            needed.get(next).is_none_or(|offset| *offset >= offsets.end) && outdated.covers(offsets.clone())
        });
        self.all.shrink_to_fit();
    }

    /// Returns the ranges that start within `offsets`.
    pub(super) fn within(&self, offsets: Range<Offset>) -> &[SkipRange] {
        let at = |offset: Offset| self.all.partition_point(|range| range.offsets.start < offset);
        &self.all[at(offsets.start)..at(offsets.end)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(at: u32, bytes: u32, offset: Offset) -> SkipRange {
        SkipRange { positions: at..at + bytes, offsets: offset..offset + 2, records: 2 }
    }

    #[test]
    fn superseded_ranges_are_skipped_unless_needed() {
        let mut skip_ranges = SkipRanges::new(1000);
        let large = TARGET_BYTES;
        // The first two are merged. A gap in the file or in the offsets starts a new range.
        for (at, bytes, offset) in
            [(0, 10, 0), (10, large, 2), (10 + large, 10, 4), (30 + large, 10, 6), (0, 10, 9)]
        {
            skip_ranges.add(batch(at, bytes, offset));
        }
        let starts = |skip_ranges: &SkipRanges| -> Vec<Offset> {
            skip_ranges.all.iter().map(|s| s.offsets.start).collect()
        };
        assert_eq!(starts(&skip_ranges), [0, 4, 6, 9]);
        let mut outdated = Outdated::new(0, 12, 100);
        [0, 1, 2, 3, 4, 6, 7, 9, 10].into_iter().for_each(|offset| outdated.mark(offset));
        skip_ranges.retain_outdated(&outdated, &[7, 8]);
        assert_eq!(starts(&skip_ranges), [0, 9], "5 is up to date, 7 is needed");
        assert_eq!(skip_ranges.within(0..9).len(), 1);
        assert_eq!(skip_ranges.within(9..12)[0].records, 2);
    }

    #[test]
    fn ranges_stay_within_their_memory_limit() {
        let mut skip_ranges = SkipRanges::new(5 * size_of::<SkipRange>());
        // Gaps, as left by interleaved transactions, make each batch its own range.
        (0..1000).for_each(|n| skip_ranges.add(batch(n * 20, 10, Offset::from(n) * 3)));
        assert_eq!((skip_ranges.all.len(), skip_ranges.all.capacity()), (5, 5));
        assert_eq!(skip_ranges.all[4].positions, 80..90, "the last one takes in none of those behind it");
        let mut none = SkipRanges::new(0);
        none.add(batch(0, 10, 0));
        assert!(none.within(0..2).is_empty());
    }
}
