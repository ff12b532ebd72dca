//! A fast filter for duplicate topics and partitions. Every request on the data path is checked, and almost
//! none has duplicates.

use uuid::Uuid;

/// A 512-bit set of numbers modulo 512, with false positives but no false negatives.
#[derive(Default)]
pub(super) struct DuplicateFilter([u64; 8]);

impl DuplicateFilter {
    /// Inserts the number and returns whether it may already have been present.
    #[inline]
    pub(super) fn has(&mut self, number: u64) -> bool {
        let (word, bit) = (&mut self.0[(number >> 6 & 7) as usize], 1 << (number & 63));
        let known = *word & bit != 0;
        *word |= bit;
        known
    }

    /// Like [`DuplicateFilter::has`], for a topic identified by name or id.
    #[inline]
    pub(super) fn has_topic(&mut self, name: &str, id: Uuid) -> bool {
        let tail = name.bytes().rev().take(8).fold(name.len() as u64, |sum, byte| sum << 8 ^ u64::from(byte));
        self.has((tail ^ id.as_u64_pair().1).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 55)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filter_has_no_false_negatives() {
        let mut marks = DuplicateFilter::default();
        assert!((0..512).all(|number| !marks.has(number)));
        assert!((0..5_000).all(|number| marks.has(number)));
        let mut topics = DuplicateFilter::default();
        let names = ["", "t", "orders-1", "orders-2", "a-much-longer-name"];
        assert!(names.iter().all(|name| !topics.has_topic(name, Uuid::nil())));
        assert!(names.iter().all(|name| topics.has_topic(name, Uuid::nil())));
        assert!(!topics.has_topic("", Uuid::from_u128(9)) && topics.has_topic("", Uuid::from_u128(9)));
    }
}
