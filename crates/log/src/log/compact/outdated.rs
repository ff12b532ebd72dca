//! A bitmap of the dirty records that a later record with the same key supersedes. The first pass fills it
//! along with the offset map, so the second pass need not look up their keys.

use std::ops::Range;

use ottla_base::ids::Offset;

/// One bit for each offset, from the first dirty one on.
#[derive(Debug, Default)]
pub(super) struct Outdated {
    first: Offset,
    bits: Vec<u64>,
}

impl Outdated {
    /// Creates a bitmap for `first..end`, limited to `bytes` because offset gaps can make that range very
    /// large.
    pub(super) fn new(first: Offset, end: Offset, bytes: usize) -> Outdated {
        let words = (end - first).unsigned_abs().div_ceil(64).min(bytes as u64 / 8);
        Outdated { first, bits: vec![0; words as usize] }
    }

    /// Marks the record at `offset` as superseded.
    pub(super) fn mark(&mut self, offset: Offset) {
        if let Some((word, bit)) = self.bit_position(offset) {
            self.bits[word] |= bit;
        }
    }

    /// Whether the record is superseded, or `None` if the offset is outside the bitmap.
    pub(super) fn get(&self, offset: Offset) -> Option<bool> {
        self.bit_position(offset).map(|(word, bit)| self.bits[word] & bit != 0)
    }

    /// Whether every offset in the range holds a superseded record.
    pub(super) fn covers(&self, mut offsets: Range<Offset>) -> bool {
        offsets.all(|offset| self.get(offset) == Some(true))
    }

    fn bit_position(&self, offset: Offset) -> Option<(usize, u64)> {
        let at = u64::try_from(offset.checked_sub(self.first)?).ok()?;
        let word = usize::try_from(at / 64).ok().filter(|word| *word < self.bits.len())?;
        Some((word, 1 << (at % 64)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_outside_the_bitmap_are_unknown() {
        let mut outdated = Outdated::new(100, 100 + 64 * 5, 16);
        for offset in [99, 100, 227, 228] {
            outdated.mark(offset);
        }
        let known =
            [99, 100, 101, 226, 227, 228, Offset::MAX, Offset::MIN].map(|offset| outdated.get(offset));
        let (yes, no) = (Some(true), Some(false));
        assert_eq!(known, [None, yes, no, no, yes, None, None, None]);
    }
}
