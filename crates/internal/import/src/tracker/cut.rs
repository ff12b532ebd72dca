//! Finds the earliest consistent cut that includes a survey's first readings.
//!
//! The cut starts at those readings and only moves forward. A transaction belongs to it if it was prepared at the first reading,
//! a marker of it is inside, or a transaction that belongs to it has consumed its records. The cut then moves behind all of its
//! records. The source's real state at the end of the first readings satisfies these rules, so the cut stays within the second.
//!
//! A marker does not name its transaction, and before transaction version 2 a producer keeps its epoch. But a partition gets the
//! markers of a producer's commits in the order of `__transaction_state`, so it is enough to know how many it has. Each survey
//! bounds that number, the markers in between carry the bounds forward, and once they meet, it stays known.

use std::collections::{BTreeMap, BTreeSet};

use ottla_base::ids::ProducerId;
use ottla_base::mutant;

use super::commits::{Commit, Commits, Reading};
use super::log::{Bounds, Log, Marker};
use super::offsets::Offsets;
use super::{Ends, OFFSETS_TOPIC, Obstacle};
use crate::{PartitionId, PartitionPoint};

/// One producer in one partition.
#[derive(Default)]
struct Link<'a> {
    /// The commits that name the partition, each with its index among all commits of the producer.
    commits: Vec<(usize, &'a Commit)>,
    /// Of the commit markers before the first reading, the number that end records, and the number of all.
    passed: Bounds,
    /// The markers from the first reading on.
    markers: Vec<&'a Marker>,
    /// How many of `commits` have their marker before the first reading.
    marked: Bounds,
}

/// The partitions of one survey, without those of `__transaction_state`.
pub(super) struct Window<'a> {
    partitions: BTreeMap<&'a PartitionId, (&'a Log, Ends)>,
    links: BTreeMap<(&'a PartitionId, ProducerId), Link<'a>>,
    commits: &'a Commits,
    transactions: &'a [Ends],
}

impl Link<'_> {
    fn count(&self, holds: impl Fn(&Commit) -> bool) -> usize {
        self.commits.iter().filter(|(_, commit)| holds(commit)).count()
    }

    /// Returns the bounds of `marked` that follow from this survey alone.
    fn surveyed(&self, ends: Ends, transactions: &[Ends]) -> Bounds {
        let (first, second) = (Reading::First(transactions), Reading::Second(transactions));
        let between = || self.markers.iter().filter(|marker| marker.is_commit && marker.offset < ends.second);
        let mut low = self.count(|commit| commit.is_completed(first));
        low = low.max(self.count(|commit| commit.is_completed(second)).saturating_sub(between().count()));
        let mut high = self.count(|commit| commit.is_prepared(second));
        if let Some(next) = between().next() {
            low = low.max(self.count(|commit| commit.epoch < next.epoch));
            let up_to_next = self.count(|commit| commit.epoch <= next.epoch);
            if next.records.is_some() && up_to_next < self.commits.len() {
                high = high.min(up_to_next.saturating_sub(1));
            }
        }
        (low.min(high), low.max(high))
    }
}

impl<'a> Window<'a> {
    pub(super) fn new(
        partitions: BTreeMap<&'a PartitionId, (&'a Log, Ends)>,
        commits: &'a Commits,
        transactions: &'a [Ends],
    ) -> Window<'a> {
        let mut links: BTreeMap<_, Link<'_>> = BTreeMap::new();
        for (producer_id, commits) in &commits.by_producer {
            for (index, commit) in commits.iter().enumerate() {
                for id in commit.partitions.iter().filter(|id| partitions.contains_key(id)) {
                    links.entry((id, *producer_id)).or_default().commits.push((index, commit));
                }
            }
        }
        for (id, (log, ends)) in &partitions {
            for marker in &log.markers {
                let link = links.entry((id, marker.producer_id)).or_default();
                if marker.offset >= ends.first {
                    link.markers.push(marker);
                } else if marker.is_commit {
                    link.passed = (link.passed.0 + usize::from(marker.records.is_some()), link.passed.1 + 1);
                }
            }
        }
        for ((id, producer_id), link) in &mut links {
            let (log, ends) = partitions[id];
            let (low, high) = link.surveyed(ends, transactions);
            let carried = log.marked.as_ref().map(|marked| {
                let (was_low, was_high) = marked.get(producer_id).copied().unwrap_or_default();
                (low.max(was_low + link.passed.0), high.min(was_high + link.passed.1))
            });
            link.marked = carried.filter(|(low, high)| low <= high).unwrap_or((low, high));
        }
        Window { partitions, links, commits, transactions }
    }

    /// Returns [`Log::marked`] for the next survey, which no longer has the commits that were complete at this one.
    pub(super) fn carried(&self) -> BTreeMap<PartitionId, BTreeMap<ProducerId, Bounds>> {
        let mut carried: BTreeMap<PartitionId, BTreeMap<_, _>> = BTreeMap::new();
        for ((id, producer_id), link) in &self.links {
            let dropped = link.count(|commit| commit.is_completed(Reading::First(self.transactions)));
            let marked = (link.marked.0.saturating_sub(dropped), link.marked.1.saturating_sub(dropped));
            if marked != (0, 0) {
                carried.entry((*id).clone()).or_default().insert(*producer_id, marked);
            }
        }
        carried
    }

    /// Returns the cut of each partition.
    pub(super) fn cut(
        &self,
        offsets: &BTreeMap<i32, Offsets>,
    ) -> Result<BTreeMap<PartitionId, PartitionPoint>, Obstacle> {
        let start = |ends: &Ends| PartitionPoint::new(ends.before.min(ends.first), ends.first);
        let mut cut: BTreeMap<_, _> =
            self.partitions.iter().map(|(id, (_, ends))| ((*id).clone(), start(ends))).collect();
        // For each producer, the number of its commits that belong to the cut.
        let mut included = BTreeMap::new();
        for (producer_id, commits) in &self.commits.by_producer {
            let prepared = commits.iter().filter(|it| it.is_prepared(Reading::First(self.transactions)));
            included.insert(*producer_id, prepared.count());
        }
        loop {
            let mut has_moved = false;
            cut.values_mut().for_each(|partition| partition.commits.clear());
            for ((id, producer_id), link) in &self.links {
                let (Some(partition), included) =
                    (cut.get_mut(*id), included.entry(*producer_id).or_default())
                else {
                    continue;
                };
                let before = (partition.end_offset, *included);
                self.extend(link, (id, *producer_id), partition, included)
                    .ok_or_else(|| Obstacle::Unidentified((*id).clone(), *producer_id))?;
                has_moved |= before != (partition.end_offset, *included);
            }
            if !has_moved && !self.include_consumed(offsets, &mut cut) {
                return Ok(cut);
            }
        }
    }

    /// Includes the producer's commits whose markers are inside, and moves the cut behind the records of its included commits.
    /// Returns `None` if the markers cannot be matched with the commits.
    fn extend(
        &self,
        link: &Link<'_>,
        (id, producer_id): (&PartitionId, ProducerId),
        cut: &mut PartitionPoint,
        included: &mut usize,
    ) -> Option<()> {
        let (log, ends) = self.partitions[id];
        if link.marked.0 != link.marked.1 && !mutant::is("point-guesses-markers") {
            return None;
        }
        let (marked, unmarked) = link.commits.split_at_checked(link.marked.0)?;
        if let Some((index, _)) = marked.last() {
            *included = (*included).max(index + 1);
        }
        let (mut markers, mut unmarked) = (link.markers.iter(), unmarked.iter());
        loop {
            let mut previous_end = 0;
            let marker = markers.find(|marker| {
                if !marker.is_commit {
                    previous_end = marker.offset + 1;
                }
                marker.is_commit
            });
            let is_inside = marker.is_some_and(|marker| marker.offset < cut.end_offset);
            let commit = unmarked.next();
            if !is_inside && commit.is_none_or(|(index, _)| index >= included) {
                return (cut.end_offset <= ends.second).then_some(());
            }
            let (index, commit) =
                commit.filter(|(_, it)| it.is_prepared(Reading::Second(self.transactions)))?;
            // The abort is this transaction's own: the coordinator has revoked PrepareCommit, which was not read yet.
            if previous_end > 0
                && commit.is_prepared(Reading::First(self.transactions))
                && !mutant::is("point-counts-revoked-commit")
            {
                return None;
            }
            *included = (*included).max(index + 1);
            let records = match marker {
                // A marker without records may be a duplicate.
                Some(marker) => Some(marker.records.filter(|_| marker.epoch == commit.epoch)?),
                None => log.open.get(&producer_id).copied(),
            };
            if !mutant::is("point-ignores-late-records") {
                // An aborted transaction before it must not be open at the cut, because the commit would apply to it.
                cut.end_offset =
                    cut.end_offset.max(previous_end).max(records.map_or(0, |(_, last)| last + 1));
            }
            if marker.is_none_or(|marker| marker.offset >= cut.end_offset)
                && cut.commits.last() != Some(&producer_id)
            {
                cut.commits.push(producer_id);
            }
        }
    }

    /// Moves the cut behind what the included transactions have consumed. Returns whether it has moved.
    fn include_consumed(
        &self,
        offsets: &BTreeMap<i32, Offsets>,
        cut: &mut BTreeMap<PartitionId, PartitionPoint>,
    ) -> bool {
        let mut consumed = BTreeSet::new();
        for (index, offsets) in offsets.iter().filter(|_| !mutant::is("point-ignores-consumed")) {
            let committed =
                cut.get(&PartitionId::new(OFFSETS_TOPIC, *index)).map(|it| offsets.transactional(it));
            for ((_, topic, index), value) in committed.into_iter().flatten() {
                consumed.insert((PartitionId::new(topic.as_str(), *index), value.offset.offset));
            }
        }
        let mut has_moved = false;
        for (id, offset) in consumed {
            let (Some((log, ends)), Some(cut)) = (self.partitions.get(&id), cut.get_mut(&id)) else {
                continue;
            };
            if offset > ends.second {
                continue;
            }
            // An offset may be inside a batch, but a cut cannot be.
            let mut end = if offset > cut.end_offset { log.batch_end(offset).min(ends.second) } else { 0 };
            for marker in log.markers.iter().take_while(|marker| marker.offset < ends.second) {
                let first = if marker.is_partial { Some(0) } else { marker.records.map(|(first, _)| first) };
                if marker.is_commit && first.is_some_and(|first| first < offset) {
                    end = end.max(marker.offset + 1);
                }
            }
            has_moved |= end > cut.end_offset;
            cut.end_offset = cut.end_offset.max(end);
        }
        has_moved
    }
}
