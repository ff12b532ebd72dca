//! Invariant 38: recovery leaves a prefix of the log. It may drop segments at the end, but never keeps one
//! after a segment that lost its tail.

use ottla_log::Log;

use super::hold;

/// The base offsets and sizes of the rolled segments that were not durable when a process ended.
#[derive(Debug)]
pub struct Unflushed(Vec<(i64, u32)>);

impl Unflushed {
    /// Compaction never touches these, so their sizes cannot change for another reason.
    pub fn of(log: &Log) -> Unflushed {
        let segments: Vec<(i64, u32)> = log.segments().collect();
        let unflushed = segments.windows(2).filter(|pair| pair[1].0 > log.recovery_point());
        Unflushed(unflushed.map(|pair| pair[0]).collect())
    }

    /// Checks the same log after recovery.
    pub fn are_whole_in(&self, log: &Log) {
        for (base, size) in log.segments().filter(|(base, _)| *base < log.active_base()) {
            let before = self.0.iter().find(|(known, _)| *known == base).map_or(size, |(_, size)| *size);
            hold!(
                38,
                size == before,
                "segment {base} has {size} of {before} bytes, and later ones were kept"
            );
        }
    }
}
