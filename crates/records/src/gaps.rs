//! Tells a jump in the offsets of fetched batches from the gaps that compaction leaves.
//!
//! No CRC covers a batch's base offset. If it is damaged on a broker that does not verify what it sends, a copy that accepts the
//! batch continues at the wrong offset, and never fetches the records in between. A topic without `cleanup.policy=compact` can
//! still have real gaps, because it was compacted earlier. [`Continuity`] accepts those only with evidence that one damaged
//! batch cannot give.

use std::ops::Range;

use crate::{Compression, Entry};
use ottla_base::ids::Offset;

/// Returns whether offsets are missing between `next` and the batch. A compressed message of the old formats does not show that.
#[inline]
pub fn follows_gap(entry: &Entry<'_>, next: Offset) -> bool {
    match entry {
        Entry::Batch(batch) => batch.base_offset > next,
        Entry::Legacy(_) => entry.compression() == Some(Compression::None) && entry.last_offset() > next,
    }
}

/// Returns whether the cleaner has rewritten a batch. The CRC covers the fields that show it.
#[inline]
pub fn is_cleaned(entry: &Entry<'_>) -> bool {
    entry.as_batch().is_some_and(|it| it.count <= it.last_offset_delta || it.delete_horizon().is_some())
}

/// Returns the first offsets that are missing from `next` on, before or between the whole batches at the start of `batches`.
pub fn first_gap(batches: &[u8], next: Offset) -> Option<Range<Offset>> {
    Survey::of(batches, next).first_gap
}

/// What a run of batches shows about its log.
#[derive(Default)]
struct Survey {
    first_gap: Option<Range<Offset>>,
    gaps: usize,
    batches: usize,
    has_overlap: bool,
    has_cleaned_batch: bool,
}

impl Survey {
    #[inline]
    fn of(mut rest: &[u8], mut next: Offset) -> Survey {
        let mut survey = Survey::default();
        while let Ok(entry) = Entry::parse(rest) {
            let base = entry.as_batch().map_or(entry.last_offset(), |batch| batch.base_offset);
            if follows_gap(&entry, next) {
                survey.first_gap.get_or_insert(next..base);
                survey.gaps += 1;
            }
            survey.has_overlap |= survey.batches > 0 && base < next;
            survey.has_cleaned_batch |= is_cleaned(&entry) && entry.verify().is_ok();
            survey.batches += 1;
            next = next.max(entry.last_offset().saturating_add(1));
            rest = &rest[entry.bytes().len()..];
        }
        survey
    }
}

/// Offsets that a source has left out, although nothing shows that its log lacks them.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the offsets jump from {} to {}, although the topic is not compacted", .0.start, .0.end)]
pub struct Jump(pub Range<Offset>);

impl Jump {
    /// What an operator can do about it.
    pub const REMEDY: &str = "that broker's log is probably damaged, so move the leadership to another replica. If the topic was \
        compacted earlier, set min.compaction.lag.ms=9223372036854775807 and cleanup.policy=compact,delete until it is copied";
}

/// Follows the batches of one partition whose topic is not compacted now.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Continuity {
    /// Whether the log is known to have been compacted, so that it may have any gap.
    pub was_compacted: bool,
}

impl Continuity {
    /// Checks the batches of one response, which should continue at offset `next` of a log that starts at `log_start`.
    ///
    /// A batch that has moved up overlaps its successor. So without an overlap, these show compaction: a batch that the cleaner has
    /// rewritten, a second gap, or a gap at the log's start before two batches.
    #[inline]
    pub fn check(&mut self, batches: &[u8], next: Offset, log_start: Offset) -> Result<(), Jump> {
        if self.was_compacted {
            return Ok(());
        }
        let survey = Survey::of(batches, next);
        let starts_late =
            survey.first_gap.as_ref().is_some_and(|gap| gap.start <= log_start) && survey.batches > 1;
        self.was_compacted =
            !survey.has_overlap && (survey.has_cleaned_batch || survey.gaps > 1 || starts_late);
        survey.first_gap.filter(|_| !self.was_compacted).map_or(Ok(()), |gap| Err(Jump(gap)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::builder::empty_batch;
    use crate::{Batch, BatchBuilder, NewRecord};

    /// Returns batches of two records at these base offsets.
    fn batches(bases: &[Offset]) -> Vec<u8> {
        let batch = |base: &Offset| {
            let mut builder = BatchBuilder::new(*base);
            (0..2).for_each(|_| _ = builder.append(&NewRecord::new(0, Some(b"key"), Some(b"value"))));
            builder.build()
        };
        bases.iter().flat_map(batch).collect()
    }

    fn check(bases: &[Offset], next: Offset, log_start: Offset) -> Result<(), Jump> {
        Continuity::default().check(&batches(bases), next, log_start)
    }

    #[test]
    fn no_single_changed_bit_of_a_base_offset_passes_for_compaction() {
        for (count, moved, bit) in
            (1..4).flat_map(|count| (0..count).flat_map(move |at| (0..62).map(move |bit| (count, at, bit))))
        {
            let mut bases: Vec<Offset> = (0..count).map(|at| 2 * at as Offset).collect();
            let has_moved_up = bases[moved] & (1 << bit) == 0;
            bases[moved] ^= 1 << bit;
            let mut continuity = Continuity::default();
            let checked = continuity.check(&batches(&bases), 0, 0);
            // The caller refuses a batch that overlaps the one before it.
            assert!(!continuity.was_compacted && (checked.is_err() || !has_moved_up), "{bases:?}");
        }
    }

    #[test]
    fn a_jump_names_the_missing_offsets() {
        assert_eq!(check(&[10, 12], 11, 0), Ok(()));
        assert_eq!(check(&[10, 524], 10, 0), Err(Jump(12..524)));
        assert_eq!(check(&[12, 14], 10, 0), Err(Jump(10..12)));
    }

    #[test]
    fn the_gaps_of_an_earlier_compaction_are_accepted() {
        assert_eq!(check(&[10, 20, 30], 10, 0), Ok(()));
        assert_eq!(check(&[10, 12], 0, 0), Ok(()));
        let mut continuity = Continuity::default();
        let emptied = empty_batch(Batch::parse(&batches(&[10])).unwrap().header());
        assert_eq!(continuity.check(&emptied, 10, 0), Ok(()));
        assert_eq!(continuity.check(&batches(&[50]), 12, 0), Ok(()));
    }
}
