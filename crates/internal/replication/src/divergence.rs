//! Log divergence detection: the leader compares a follower's last fetched epoch and offset with its leader
//! epoch cache (KIP-595; partitions use it since Fetch v12).

use ottla_base::ids::{LeaderEpoch, Offset};
use ottla_base::mutant;

/// A leader epoch and its end offset (Kafka's `EpochEndOffset`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEnd {
    /// The leader epoch.
    pub epoch: LeaderEpoch,
    /// The offset after the epoch's last record.
    pub end_offset: Offset,
}

/// The result of validating a fetch position against the leader's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ends {
    /// The follower's log is a prefix of the leader's.
    Match,
    /// The logs diverge before the fetch offset. The response carries this diverging epoch and no records,
    /// and the fetch does not count as progress.
    Diverging(EpochEnd),
    /// OFFSET_OUT_OF_RANGE: the offset is outside the log, or the leader does not know the epoch.
    OutOfRange,
}

/// Validates a fetch position against a log that spans `log_start` to `log_end`. `last_fetched_epoch` is
/// `None` if the request has none.
///
/// `end_of_epoch` returns the largest local epoch not above its argument and that epoch's end offset, or
/// `None` if it is unknown, as `ottla_log::Log::end_of_epoch` does.
pub fn compare_ends(
    fetch_offset: Offset,
    last_fetched_epoch: Option<LeaderEpoch>,
    log_start: Offset,
    log_end: Offset,
    end_of_epoch: impl Fn(LeaderEpoch) -> Option<(LeaderEpoch, Offset)>,
) -> Ends {
    if let Some(fetched) = last_fetched_epoch {
        let Some((epoch, end_offset)) = end_of_epoch(fetched).filter(|(epoch, end)| *epoch >= 0 && *end >= 0)
        else {
            return Ends::OutOfRange;
        };
        if fetch_offset < log_start {
            return Ends::OutOfRange;
        }
        if (epoch < fetched || end_offset < fetch_offset) && !mutant::is("divergence-unseen") {
            return Ends::Diverging(EpochEnd { epoch, end_offset });
        }
    }
    if (log_start..=log_end).contains(&fetch_offset) { Ends::Match } else { Ends::OutOfRange }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Epoch 1 from 0, epoch 3 from 10, the log is 4..20.
    fn end_of(epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        match epoch {
            ..=-1 => None,
            0 => Some((0, 4)),
            1 | 2 => Some((1, 10)),
            3 => Some((3, 20)),
            _ => None,
        }
    }

    fn compare(offset: Offset, epoch: Option<LeaderEpoch>) -> Ends {
        compare_ends(offset, epoch, 4, 20, end_of)
    }

    #[test]
    fn a_fetch_that_continues_the_log_matches() {
        assert_eq!(compare(10, Some(1)), Ends::Match);
        assert_eq!(compare(20, Some(3)), Ends::Match);
        assert_eq!(compare(20, None), Ends::Match);
        assert_eq!(compare(4, Some(0)), Ends::Match);
    }

    #[test]
    fn longer_or_unknown_epoch_diverges() {
        assert_eq!(compare(12, Some(1)), Ends::Diverging(EpochEnd { epoch: 1, end_offset: 10 }));
        assert_eq!(compare(9, Some(2)), Ends::Diverging(EpochEnd { epoch: 1, end_offset: 10 }));
        assert_eq!(compare(21, Some(3)), Ends::Diverging(EpochEnd { epoch: 3, end_offset: 20 }));
    }

    #[test]
    fn an_offset_outside_the_log_is_out_of_range() {
        assert_eq!(compare(3, Some(1)), Ends::OutOfRange);
        assert_eq!(compare(3, None), Ends::OutOfRange);
        assert_eq!(compare(21, None), Ends::OutOfRange);
        assert_eq!(compare(15, Some(4)), Ends::OutOfRange);
    }
}
