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

    /// Checks the same log after recovery. Before the segment at `lost_boundary`, whose boundary file a fault has removed, a lost
    /// tail looks like a gap of compaction. The log must then report it, so that a follower fetches it again.
    pub fn are_whole_in(&self, log: &Log, lost_boundary: Option<i64>) {
        for ((base, size), (next, _)) in log.segments().zip(log.segments().skip(1)) {
            let is_reported =
                lost_boundary == Some(next) && log.unverified_gap().is_some_and(|gap| gap < next);
            let before = self.0.iter().find(|(known, _)| *known == base).map_or(size, |(_, size)| *size);
            hold!(
                38,
                size == before || is_reported,
                "segment {base} has {size} of {before} bytes, and later ones were kept"
            );
        }
    }
}

/// Checks that an opened log has the records below its checkpointed recovery point, and leader epochs.
pub fn check_opened(log: &Log, recovery_point: i64) {
    let (name, start, end) = (log.path().display(), log.local_log_start(), log.log_end());
    hold!(38, end >= recovery_point, "{name} ends at {end}, below its recovery point {recovery_point}");
    let has_records = start < log.stored_end() && log.size() > 0;
    hold!(21, !has_records || log.latest_epoch().is_some(), "{name} has records, but no leader epoch");
}
