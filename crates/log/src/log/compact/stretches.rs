//! Ranges of the dirty log in which every record is superseded, which the second pass skips. When a few keys
//! are overwritten repeatedly, as in offset and changelog topics, that is nearly all of the data.

use std::ops::Range;

use ottla_records::ids::Offset;

use super::Outdated;

/// A range stops growing at this size, which is the granularity of skipping.
const LEAST_BYTES: u32 = 64 * 1024;

/// A run of adjacent batches found by the first pass.
#[derive(Debug, Clone)]
pub(super) struct Stretch {
    /// The byte range in the segment file.
    pub(super) positions: Range<u32>,
    pub(super) offsets: Range<Offset>,
    pub(super) records: u64,
}

#[derive(Debug, Default)]
pub(super) struct Stretches {
    /// Ascending.
    all: Vec<Stretch>,
    /// The maximum number of ranges.
    most: usize,
}

impl Stretches {
    /// Limits the list to `bytes`. Batches beyond the limit are read again by the second pass.
    pub(super) fn new(bytes: usize) -> Stretches {
        Stretches { all: Vec::new(), most: bytes / size_of::<Stretch>() }
    }

    /// Adds a batch that could be skipped entirely, because it is not transactional.
    pub(super) fn add(&mut self, batch: Stretch) {
        let is_next = |last: &&mut Stretch| {
            last.positions.end == batch.positions.start
                && last.offsets.end == batch.offsets.start
                && last.positions.end - last.positions.start < LEAST_BYTES
        };
        let (count, left) = (self.all.len(), self.most - self.all.len());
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
        self.all.retain(|Stretch { offsets, .. }| {
            let next = needed.partition_point(|offset| *offset < offsets.start);
            needed.get(next).is_none_or(|offset| *offset >= offsets.end) && outdated.covers(offsets.clone())
        });
        self.all.shrink_to_fit();
    }

    /// Returns the ranges that start within `offsets`.
    pub(super) fn within(&self, offsets: Range<Offset>) -> &[Stretch] {
        let at = |offset: Offset| self.all.partition_point(|stretch| stretch.offsets.start < offset);
        &self.all[at(offsets.start)..at(offsets.end)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(at: u32, bytes: u32, offset: Offset) -> Stretch {
        Stretch { positions: at..at + bytes, offsets: offset..offset + 2, records: 2 }
    }

    #[test]
    fn what_is_all_out_of_date_is_left_out_unless_it_is_needed() {
        let mut stretches = Stretches::new(1000);
        let large = LEAST_BYTES;
        // The first two are merged. A gap in the file or in the offsets starts a new range.
        for (at, bytes, offset) in
            [(0, 10, 0), (10, large, 2), (10 + large, 10, 4), (30 + large, 10, 6), (0, 10, 9)]
        {
            stretches.add(batch(at, bytes, offset));
        }
        let starts = |stretches: &Stretches| -> Vec<Offset> {
            stretches.all.iter().map(|s| s.offsets.start).collect()
        };
        assert_eq!(starts(&stretches), [0, 4, 6, 9]);
        let mut outdated = Outdated::new(0, 12, 100);
        [0, 1, 2, 3, 4, 6, 7, 9, 10].into_iter().for_each(|offset| outdated.mark(offset));
        stretches.retain_outdated(&outdated, &[7, 8]);
        assert_eq!(starts(&stretches), [0, 9], "5 is up to date, 7 is needed");
        assert_eq!(stretches.within(0..9).len(), 1);
        assert_eq!(stretches.within(9..12)[0].records, 2);
    }

    #[test]
    fn they_take_no_more_memory_than_they_are_given() {
        let mut stretches = Stretches::new(5 * size_of::<Stretch>());
        // Gaps, as left by interleaved transactions, make each batch its own range.
        (0..1000).for_each(|n| stretches.add(batch(n * 20, 10, Offset::from(n) * 3)));
        assert_eq!((stretches.all.len(), stretches.all.capacity()), (5, 5));
        assert_eq!(stretches.all[4].positions, 80..90, "the last one takes in none of those behind it");
        let mut none = Stretches::new(0);
        none.add(batch(0, 10, 0));
        assert!(none.within(0..2).is_empty());
    }
}
