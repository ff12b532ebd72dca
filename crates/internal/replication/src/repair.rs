//! Decides where a damaged replica gets a missing batch from, and what it does if no replica has it.
//!
//! The replica requests the batch from each of the others in turn, the leader first. It needs no leader, and a source may itself be
//! damaged elsewhere. A round of requests ends with the first batch, or with a decision based on all responses.

use ottla_base::ids::Offset;

use crate::BrokerId;

/// The reason why a replica has not provided the batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shortage {
    /// It did not respond, or may have the batch but cannot serve it now.
    Unavailable,
    /// Its own copy is damaged.
    Damaged,
    /// Its log ends before the batch, or continues with other records.
    NeverHad,
    /// Its log starts at this later offset.
    Deleted(Offset),
    /// Its local log does not include the offset, which is in tiered storage, compacted away or out of its range.
    NotLocal,
    /// Its log has a gap there, although the topic is not compacted.
    Gap,
}

/// What the damaged replica knows.
#[derive(Clone, Copy, Debug)]
pub struct Situation<'a> {
    /// The first offset that it needs.
    pub offset: Offset,
    /// Its high watermark.
    pub high_watermark: Offset,
    /// The other replicas.
    pub others: &'a [BrokerId],
    /// The leader, if it is one of them.
    pub leader: Option<BrokerId>,
    /// Whether the metadata shows that this replica is in neither the ISR nor the ELR.
    pub is_unelectable: bool,
    /// `min.insync.replicas`.
    pub min_insync_replicas: usize,
}

/// The next action of a damaged replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Request the batch from this replica.
    Fetch(BrokerId),
    /// Request it from this replica again, and accept its gaps: nobody has more.
    TakeGaps(BrokerId),
    /// Truncate the log at the needed offset. A leader resigns first.
    Truncate,
    /// Raise the log start offset, as the others have. A leader whose high watermark is lower resigns first.
    RaiseStart(Offset),
    /// Start another round later. Unless a replica was unavailable, only an operator can end the repair.
    Wait,
}

/// The responses of one round.
#[derive(Debug, Default)]
pub struct Round {
    shortages: Vec<(BrokerId, Shortage)>,
}

impl Round {
    /// Records that `source` has not provided the batch.
    pub fn record(&mut self, source: BrokerId, shortage: Shortage) {
        self.shortages.retain(|(known, _)| *known != source);
        self.shortages.push((source, shortage));
    }

    /// Returns the replicas that have responded with `shortage`.
    pub fn with(&self, shortage: Shortage) -> impl Iterator<Item = BrokerId> {
        self.shortages.iter().filter(move |(_, known)| *known == shortage).map(|(source, _)| *source)
    }

    /// Returns the response of `source`, if it has been asked.
    pub fn of(&self, source: BrokerId) -> Option<Shortage> {
        self.shortages.iter().find(|(known, _)| *known == source).map(|(_, shortage)| *shortage)
    }

    /// Returns the next action.
    pub fn decide(&self, situation: &Situation<'_>) -> Decision {
        let Situation { offset, high_watermark, others, leader, is_unelectable, min_insync_replicas } =
            *situation;
        match leader.and_then(|leader| self.of(leader)) {
            Some(Shortage::Deleted(start)) if start <= high_watermark => return Decision::RaiseStart(start),
            // The leader has every committed record, and a follower can fetch the rest again as usual.
            Some(Shortage::NeverHad | Shortage::NotLocal | Shortage::Deleted(_)) if is_unelectable => {
                return Decision::Truncate;
            }
            _ => {}
        }
        // A committed record is on `min.insync.replicas` replicas, so with two or more, another replica has had it.
        let may_be_uncommitted = offset >= high_watermark && min_insync_replicas >= 2 && !others.is_empty();
        let mut sources = leader.into_iter().chain(others.iter().copied());
        if let Some(source) = sources.find(|source| self.of(*source).is_none()) {
            return Decision::Fetch(source);
        }
        let shortages = || others.iter().filter_map(|source| self.of(*source));
        if may_be_uncommitted && shortages().all(|shortage| shortage == Shortage::NeverHad) {
            return Decision::Truncate;
        }
        let start_of = |shortage| if let Shortage::Deleted(start) = shortage { Some(start) } else { None };
        let is_gone = shortages().all(|it| matches!(it, Shortage::Deleted(_) | Shortage::NeverHad));
        if let Some(start) = shortages().filter_map(start_of).min().filter(|_| is_gone && leader.is_none()) {
            return Decision::RaiseStart(start);
        }
        match self.with(Shortage::Gap).next() {
            Some(source) if shortages().all(|it| it != Shortage::Unavailable) => Decision::TakeGaps(source),
            _ => Decision::Wait,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Shortage::*;
    use super::*;

    /// Broker 1 needs offset 50, has no leader, and knows that the offsets before 40 are committed.
    const ALONE: Situation<'_> = Situation {
        offset: 50,
        high_watermark: 40,
        others: &[2, 3],
        leader: None,
        is_unelectable: false,
        min_insync_replicas: 2,
    };
    const FOLLOWER: Situation<'_> = Situation { leader: Some(3), is_unelectable: true, ..ALONE };

    fn decide(situation: Situation<'_>, shortages: &[(BrokerId, Shortage)]) -> Decision {
        Round { shortages: shortages.to_vec() }.decide(&situation)
    }

    #[test]
    fn the_leader_is_asked_first_and_then_every_other_replica() {
        assert_eq!(decide(FOLLOWER, &[]), Decision::Fetch(3));
        assert_eq!(decide(FOLLOWER, &[(3, Damaged)]), Decision::Fetch(2));
        assert_eq!(decide(FOLLOWER, &[(3, Damaged), (2, Unavailable)]), Decision::Wait);
    }

    #[test]
    fn a_follower_truncates_for_its_leader_only_when_no_election_counts_on_it() {
        assert_eq!(decide(FOLLOWER, &[(3, NeverHad)]), Decision::Truncate);
        assert_eq!(
            decide(Situation { is_unelectable: false, ..FOLLOWER }, &[(3, NeverHad)]),
            Decision::Fetch(2)
        );
    }

    #[test]
    fn records_are_discarded_only_if_they_cannot_have_been_committed() {
        let nobody = [(2, NeverHad), (3, NeverHad)];
        assert_eq!(decide(ALONE, &nobody), Decision::Truncate);
        assert_eq!(decide(Situation { high_watermark: 51, ..ALONE }, &nobody), Decision::Wait);
        assert_eq!(decide(Situation { min_insync_replicas: 1, ..ALONE }, &nobody), Decision::Wait);
        assert_eq!(decide(Situation { others: &[], ..ALONE }, &[]), Decision::Wait);
        for doubtful in [Unavailable, Damaged, NotLocal] {
            assert_eq!(decide(ALONE, &[(2, NeverHad), (3, doubtful)]), Decision::Wait);
        }
    }

    #[test]
    fn the_log_start_offset_rises_only_to_that_of_the_leader_or_of_all_others() {
        let committed = Situation { high_watermark: 90, ..FOLLOWER };
        assert_eq!(decide(committed, &[(3, Deleted(70))]), Decision::RaiseStart(70));
        assert_eq!(decide(committed, &[(3, Unavailable), (2, Deleted(70))]), Decision::Wait);
        assert_eq!(decide(ALONE, &[(2, Deleted(70)), (3, Deleted(60))]), Decision::RaiseStart(60));
        assert_eq!(decide(ALONE, &[(2, Deleted(70)), (3, Unavailable)]), Decision::Wait);
    }

    #[test]
    fn a_gap_is_copied_only_when_every_replica_has_responded() {
        assert_eq!(decide(FOLLOWER, &[(3, Gap), (2, Unavailable)]), Decision::Wait);
        assert_eq!(decide(FOLLOWER, &[(3, Gap), (2, Damaged)]), Decision::TakeGaps(3));
    }
}
