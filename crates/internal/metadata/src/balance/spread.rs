//! Balances the live brokers in three steps:
//!
//! 1. Move as few replicas as possible to equalize the replica counts of the live brokers.
//! 2. Swap replicas to equalize disk usage.
//! 3. Reorder the replica lists to equalize the preferred leaders.

use std::cmp::Reverse;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use ottla_base::sort::{CollectBTree, StableSort};

use super::choices::Choices;
use super::disks::{Room, between};
use super::{Broker, PartitionAssignment};

/// Replica or leader counts per broker, in total and by topic.
#[derive(Default)]
pub(super) struct Load {
    all: BTreeMap<i32, i64>,
    of_topic: BTreeMap<String, BTreeMap<i32, i64>>,
}

impl Load {
    /// Counts the replicas.
    pub(super) fn of_replicas(placed: &[PartitionAssignment]) -> Load {
        let mut load = Load::default();
        for partition in placed {
            for id in &partition.replicas {
                load.add(&partition.topic, *id, 1);
            }
        }
        load
    }

    pub(super) fn add(&mut self, topic: &str, broker: i32, by: i64) {
        *self.all.entry(broker).or_default() += by;
        *self.of_topic.entry(topic.to_owned()).or_default().entry(broker).or_default() += by;
    }

    pub(super) fn of(&self, broker: i32) -> i64 {
        self.all.get(&broker).copied().unwrap_or(0)
    }

    pub(super) fn of_topic(&self, topic: &str, broker: i32) -> i64 {
        self.of_topic.get(topic).and_then(|counts| counts.get(&broker)).copied().unwrap_or(0)
    }

    /// Returns how many more of this topic `from` has than `to`.
    pub(super) fn surplus(&self, topic: &str, (from, to): (i32, i32)) -> i64 {
        self.of_topic(topic, from) - self.of_topic(topic, to)
    }
}

/// The point at which a step stops.
#[derive(Debug, Clone, Copy)]
pub(super) struct Limits {
    /// The most changes.
    pub(super) changes: usize,
    /// Counts may differ by this percentage of the average, and always by one.
    pub(super) imbalance_percent: u32,
}

impl Limits {
    const NONE: Limits = Limits { changes: usize::MAX, imbalance_percent: 0 };

    /// Returns the tolerated difference between the counts of two of the brokers `ids`.
    fn tolerance(self, load: &Load, ids: &[i32]) -> i64 {
        let total: i64 = ids.iter().map(|id| load.of(*id)).sum();
        (total * i64::from(self.imbalance_percent) / 100 / ids.len().max(1) as i64).max(1)
    }
}

fn live_ids(brokers: &[Broker]) -> Vec<i32> {
    brokers.iter().filter(|broker| !broker.is_fenced).map(|broker| broker.id).collect()
}

/// Returns the target assignment, in the order of `now`. Replicas on brokers that are down are not moved.
pub fn plan(brokers: &[Broker], now: &[PartitionAssignment]) -> Vec<PartitionAssignment> {
    let mut then = now.to_vec();
    spread_replicas(brokers, &mut then, Limits::NONE, None);
    between::spread(brokers, now, &mut then, usize::MAX);
    spread_leaders(brokers, &mut then, Limits::NONE);
    then
}

/// Moves a replica from a broker with more to one with fewer until their counts are within the limits. With
/// `room`, all new replicas must fit on the disks at the same time.
pub(super) fn spread_replicas(
    brokers: &[Broker],
    placed: &mut [PartitionAssignment],
    limits: Limits,
    mut room: Option<Room>,
) {
    let mut load = Load::of_replicas(placed);
    let mut ids = live_ids(brokers);
    let tolerance = limits.tolerance(&load, &ids);
    let accepts_replicas: BTreeSet<i32> =
        brokers.iter().filter(|broker| broker.accepts_replicas()).map(|broker| broker.id).collect_btree();
    let usual = placed.iter().map(|partition| partition.bytes).sum::<u64>() / placed.len().max(1) as u64;
    let mut choices = Choices::new(placed);
    for _ in 0..limits.changes {
        ids.stable_sort_by_key(|id| (load.of(*id), *id));
        // Within the most imbalanced topic, prefer a follower to the leader, and then a partition of average size.
        let rank = |(from, to): (i32, i32), partition: &PartitionAssignment| {
            let fits = room.as_ref().is_none_or(|room| room.may_balance(from, to, partition.bytes));
            (fits && partition.moved(from, to, brokers).is_some())
                .then(|| (partition.replicas[0] == from, partition.bytes.abs_diff(usual)))
        };
        // Move from the most loaded broker to the least loaded one that can take one of its replicas.
        let pairs = ids.iter().rev().flat_map(|from| ids.iter().map(move |to| (*from, *to)));
        let found = pairs
            .take_while(|(from, _)| load.of(*from) - load.of(ids[0]) > tolerance)
            .filter(|(from, to)| load.of(*from) - load.of(*to) > tolerance && accepts_replicas.contains(to))
            .find_map(|pair| Some((pair, choices.best(pair, placed, &load, |it| rank(pair, it))?)));
        let Some(((from, to), (at, _))) = found else { return };
        let partition = &mut placed[at];
        choices.changed(at, partition.replicas.iter().chain([&to]));
        partition.replicas =
            partition.moved(from, to, brokers).expect("REBALANCE-2 the chosen replica can move");
        if let Some(room) = &mut room {
            room.take(to, partition.bytes);
            choices.forget_ranks();
        }
        load.add(&partition.topic, from, -1);
        load.add(&partition.topic, to, 1);
    }
}

/// Reorders replicas until the preferred leader counts are within the limits, as far as the assignment
/// allows. A surplus may be passed along a chain of brokers.
pub(super) fn spread_leaders(brokers: &[Broker], placed: &mut [PartitionAssignment], limits: Limits) {
    let mut ids = live_ids(brokers);
    let alive: BTreeSet<i32> = ids.iter().copied().collect_btree();
    let mut load = Load::default();
    for partition in placed.iter() {
        if let Some(first) = partition.replicas.first() {
            load.add(&partition.topic, *first, 1);
        }
    }
    let tolerance = limits.tolerance(&load, &ids);
    let mut choices = Choices::new(placed);
    for _ in 0..limits.changes {
        ids.stable_sort_by_key(|id| (Reverse(load.of(*id)), *id));
        let Some(path) =
            ids.iter().find_map(|from| path(&mut choices, placed, *from, &alive, &load, tolerance))
        else {
            return;
        };
        for (at, to) in path {
            let partition = &mut placed[at];
            let place = partition
                .replicas
                .iter()
                .position(|id| *id == to)
                .expect("REBALANCE-1 the new leader is a replica");
            let from = partition.replicas[0];
            partition.replicas.swap(0, place);
            choices.changed(at, &[from, to]);
            load.add(&partition.topic, from, -1);
            load.add(&partition.topic, to, 1);
        }
    }
}

/// Finds the shortest chain of leader changes from `from` to a broker with over `tolerance` fewer leaders.
/// Each step is a partition index and its new leader.
fn path(
    choices: &mut Choices<()>,
    placed: &[PartitionAssignment],
    from: i32,
    alive: &BTreeSet<i32>,
    load: &Load,
    tolerance: i64,
) -> Option<Vec<(usize, i32)>> {
    // Breadth-first search. Maps each broker to the partition and broker through which it was reached.
    let mut reached: BTreeMap<i32, Option<(usize, i32)>> = BTreeMap::from([(from, None)]);
    let mut queue = VecDeque::from([from]);
    while let Some(here) = queue.pop_front() {
        if load.of(from) - load.of(here) > tolerance {
            let mut steps = Vec::new();
            let mut at = here;
            while let Some(Some((partition, before))) = reached.get(&at) {
                steps.push((*partition, at));
                at = *before;
            }
            steps.reverse();
            return Some(steps);
        }
        let mut ways: Vec<(i64, i32, usize)> = Vec::new();
        for to in alive.iter().filter(|to| !reached.contains_key(to)) {
            let may_pass = |it: &PartitionAssignment| {
                (!it.is_pinned && it.replicas.first() == Some(&here) && it.replicas.contains(to))
                    .then_some(())
            };
            ways.extend(
                choices.best((here, *to), placed, load, may_pass).map(|(at, surplus)| (-surplus, *to, at)),
            );
        }
        ways.sort_unstable();
        for (_, to, at) in ways {
            reached.insert(to, Some((at, here)));
            queue.push_back(to);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn brokers(ids: &[(i32, &str)]) -> Vec<Broker> {
        let rack = |rack: &str| (!rack.is_empty()).then(|| rack.to_owned());
        ids.iter().map(|(id, name)| Broker::new(*id, rack(name), false)).collect()
    }

    fn topic(name: &str, partitions: &[&[i32]]) -> Vec<PartitionAssignment> {
        let placed = partitions.iter().zip(0..);
        placed.map(|(replicas, partition)| PartitionAssignment::new(name, partition, replicas)).collect()
    }

    fn count(
        placed: &[PartitionAssignment],
        id: i32,
        of: impl Fn(&PartitionAssignment) -> Vec<i32>,
    ) -> usize {
        placed.iter().flat_map(of).filter(|other| *other == id).count()
    }

    fn replicas(placed: &[PartitionAssignment], ids: &[i32]) -> Vec<usize> {
        ids.iter().map(|id| count(placed, *id, |p| p.replicas.clone())).collect()
    }

    fn leaders(placed: &[PartitionAssignment], ids: &[i32]) -> Vec<usize> {
        ids.iter().map(|id| count(placed, *id, |p| p.replicas[..1].to_vec())).collect()
    }

    fn moved(now: &[PartitionAssignment], then: &[PartitionAssignment]) -> usize {
        let new = |(now, then): (&PartitionAssignment, &PartitionAssignment)| {
            then.replicas.iter().filter(|id| !now.replicas.contains(id)).count()
        };
        now.iter().zip(then).map(new).sum()
    }

    #[test]
    fn an_empty_broker_gets_its_share_and_no_more_moves_than_that() {
        let four = brokers(&[(1, ""), (2, ""), (3, ""), (4, "")]);
        let now = topic("t", &[&[1, 2], &[2, 3], &[3, 1], &[1, 3], &[2, 1], &[3, 2], &[1, 2], &[2, 3]]);
        let then = plan(&four, &now);
        assert_eq!(replicas(&then, &[1, 2, 3, 4]), [4, 4, 4, 4]);
        assert_eq!(moved(&now, &then), 4, "only the replicas of the new broker move");
        assert_eq!(leaders(&then, &[1, 2, 3, 4]), [2, 2, 2, 2]);
        assert!(then.iter().all(|p| p.replicas.iter().collect::<BTreeSet<_>>().len() == 2), "{then:?}");
        assert_eq!(plan(&four, &then), then, "a balanced cluster needs no moves");
    }

    #[test]
    fn each_topic_is_spread_over_the_brokers() {
        let two = brokers(&[(1, ""), (2, "")]);
        let now = [topic("a", &[&[1], &[1]]), topic("b", &[&[1], &[1]])].concat();
        let then = plan(&two, &now);
        let on_two: BTreeSet<&str> =
            then.iter().filter(|p| p.replicas == [2]).map(|p| p.topic.as_str()).collect();
        assert_eq!(on_two, BTreeSet::from(["a", "b"]), "one of each");
    }

    #[test]
    fn racks_are_not_given_up_for_balance() {
        let racks = brokers(&[(1, "x"), (2, "y"), (3, "x")]);
        let now = topic("t", &[&[1, 2], &[1, 2], &[1, 2], &[1, 2]]);
        let then = plan(&racks, &now);
        assert!(then.iter().all(|p| p.replicas.contains(&2)), "2 is alone in its rack: {then:?}");
        assert_eq!(replicas(&then, &[1, 2, 3]), [2, 4, 2]);
    }

    #[test]
    fn replicas_on_a_dead_broker_are_not_moved() {
        let alive = brokers(&[(1, ""), (2, "")]);
        let now = topic("t", &[&[9, 1], &[9, 1], &[9, 1], &[1, 9]]);
        let then = plan(&alive, &now);
        assert_eq!(replicas(&then, &[9, 1, 2]), [4, 2, 2]);
        assert!(
            then.iter().zip(&now).all(|(then, now)| then.replicas.contains(&9) == now.replicas.contains(&9))
        );
    }

    #[test]
    fn leadership_moves_along_a_chain_of_brokers() {
        let three = brokers(&[(1, ""), (2, ""), (3, "")]);
        // No partition led by broker 1 has a replica on broker 3.
        let now = topic("t", &[&[1, 2], &[1, 2], &[1, 2], &[2, 3], &[2, 3], &[3, 2]]);
        let mut then = now.clone();
        spread_leaders(&three, &mut then, Limits::NONE);
        assert_eq!(leaders(&then, &[1, 2, 3]), [2, 2, 2], "{then:?}");
        assert_eq!(moved(&now, &then), 0, "the order changes, no replica moves");
    }
}
