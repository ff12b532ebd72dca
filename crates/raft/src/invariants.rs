//! The invariants of the quorum, asserted in release builds too.
//!
//! A violation is a bug in this crate or a breach of its calling contract; invalid input from peers is rejected
//! with a [`crate::Notice`]. Continuing would corrupt the cluster, so the node panics with the invariant's
//! number, which `docs/internals/invariants.md` explains.
//!
//! 1. An epoch has at most one leader.
//! 2. Epochs never decrease, and a vote is persisted before it is sent.
//! 3. The high watermark never decreases.
//! 4. The high watermark covers only records that a majority has flushed.
//! 5. Committed records never change.
//! 6. A leader has every committed record and never truncates.
//! 7. A log that does not start at offset 0 has a snapshot that covers its start.
//! 8. Only one voter change is in progress at a time.
//! 9. Pre-votes do not disrupt a healthy leader.
//! 10. The quorum makes progress while a majority is available.
//!
//! Invariant 47 adds that no other leader is elected while a leader's lease lasts. Invariants 1, 5, 9 and 10
//! span several nodes, so the simulation checks them.

use ottla_base::ids::{LeaderEpoch, Offset};

use crate::watermark::Progress;
use crate::{LogView, Millis, ReplicaKey};

macro_rules! invariant {
    ($number:literal, $holds:expr, $($words:tt)+) => {
        if !$holds {
            panic!("invariant {} broken: {}", $number, format_args!($($words)+));
        }
    };
}

/// 1: a node votes once per epoch.
pub(crate) fn votes_once(voted: Option<ReplicaKey>, next: ReplicaKey, epoch: LeaderEpoch) {
    invariant!(1, voted.is_none(), "second vote for {next:?} in epoch {epoch} after {voted:?}");
}

/// 2: epochs do not go back.
pub(crate) fn epoch_grows(old: LeaderEpoch, new: LeaderEpoch) {
    invariant!(2, new >= old, "epoch {old} -> {new}");
}

/// 3: the high watermark does not go back.
pub(crate) fn watermark_grows(old: Option<Offset>, new: Offset) {
    invariant!(3, old.is_none_or(|old| new >= old), "high watermark {old:?} -> {new}");
}

/// 4: a majority of the current voters has reached the high watermark. The leader counts only with its
/// flushed offset.
pub(crate) fn majority_holds<'a>(
    high_watermark: Offset,
    voters: impl ExactSizeIterator<Item = &'a Progress>,
) {
    let all = voters.len();
    let holding = voters.filter(|voter| voter.end_offset.is_some_and(|end| end >= high_watermark)).count();
    invariant!(4, holding > all / 2, "{holding} of {all} voters hold {high_watermark}");
}

/// 5: truncation never reaches below the high watermark.
pub(crate) fn keeps_committed(high_watermark: Option<Offset>, to: Offset) {
    invariant!(
        5,
        high_watermark.is_none_or(|committed| to >= committed),
        "truncation to {to} below high watermark {high_watermark:?}"
    );
}

/// 6: leaders only append.
pub(crate) fn not_leading(is_leader: bool, action: &str) {
    invariant!(6, !is_leader, "a leader must not {action}");
}

/// 7: a snapshot covers everything before the log start offset.
pub(crate) fn start_is_covered(log: &LogView) {
    let covered = log.start() == 0 || log.latest_snapshot().is_some_and(|id| id.end_offset >= log.start());
    invariant!(
        7,
        covered,
        "log starts at {} and the latest snapshot is {:?}",
        log.start(),
        log.latest_snapshot()
    );
}

/// 8: the voter set of the last change is committed before the next.
pub(crate) fn change_is_alone(last_change: Option<Offset>, high_watermark: Option<Offset>, pending: bool) {
    let committed = match (last_change, high_watermark) {
        (None, Some(_)) => true,
        (Some(changed), Some(committed)) => changed < committed,
        (_, None) => false,
    };
    invariant!(
        8,
        committed && !pending,
        "voter change on top of one at {last_change:?}, watermark {high_watermark:?}, pending {pending}"
    );
}

/// 47: a voter does not become a candidate while a lease that it granted is in effect.
pub(crate) fn keeps_its_promise(now: Millis, promised_until: Millis) {
    invariant!(47, now >= promised_until, "runs at {now}, promised not to before {promised_until}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "invariant 3 broken")]
    fn a_falling_watermark_panics() {
        watermark_grows(Some(5), 4);
    }

    #[test]
    #[should_panic(expected = "invariant 5 broken")]
    fn truncating_committed_records_panics() {
        keeps_committed(Some(5), 4);
    }

    #[test]
    #[should_panic(expected = "invariant 8 broken")]
    fn a_second_voter_change_panics() {
        change_is_alone(Some(9), Some(9), false);
    }
}
