//! The rebalance planner. It has no I/O and works in three steps:
//!
//! 1. Move as few replicas as possible to equalize the replica counts of the live brokers.
//! 2. Swap replicas to equalize disk usage.
//! 3. Reorder the replica lists to equalize the preferred leaders.

use std::cmp::Reverse;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::disks::{Disk, between};

/// A live broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Broker {
    /// Node id.
    pub id: i32,
    /// `broker.rack`
    pub rack: Option<String>,
    /// Empty if the broker did not report its disks.
    pub disks: Vec<Disk>,
}

impl Broker {
    /// Returns whether the broker can accept replicas.
    pub(super) fn accepts_replicas(&self) -> bool {
        self.disks.is_empty() || self.disks.iter().any(Disk::accepts_replicas)
    }
}

/// A partition and its replicas, the preferred leader first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PartitionAssignment {
    /// The topic's name.
    pub topic: String,
    /// The partition's number.
    pub partition: i32,
    /// Node ids.
    pub replicas: Vec<i32>,
    /// The size of the largest replica.
    pub bytes: u64,
}

impl PartitionAssignment {
    /// Returns the replica list with `from` replaced by `to`, or `None` if that would span fewer brokers or
    /// racks.
    pub(super) fn moved(&self, from: i32, to: i32, brokers: &[Broker]) -> Option<Vec<i32>> {
        if !self.replicas.contains(&from) || self.replicas.contains(&to) {
            return None;
        }
        let rack = |id: &i32| brokers.iter().find(|broker| broker.id == *id).and_then(|b| b.rack.as_deref());
        let racks = |replicas: &[i32]| replicas.iter().map(rack).collect::<BTreeSet<_>>().len();
        let moved: Vec<i32> = self.replicas.iter().map(|id| if *id == from { to } else { *id }).collect();
        (racks(&moved) >= racks(&self.replicas)).then_some(moved)
    }
}

/// Replica or leader counts per broker, in total and by topic.
#[derive(Default)]
struct Load {
    all: BTreeMap<i32, i64>,
    of_topic: BTreeMap<(String, i32), i64>,
}

impl Load {
    fn add(&mut self, topic: &str, broker: i32, by: i64) {
        *self.all.entry(broker).or_default() += by;
        *self.of_topic.entry((topic.to_owned(), broker)).or_default() += by;
    }

    fn of(&self, broker: i32) -> i64 {
        self.all.get(&broker).copied().unwrap_or(0)
    }

    /// Returns how many more of this topic `from` has than `to`.
    fn surplus(&self, topic: &str, (from, to): (i32, i32)) -> i64 {
        let of = |broker| self.of_topic.get(&(topic.to_owned(), broker)).copied().unwrap_or(0);
        of(from) - of(to)
    }
}

/// Returns the target assignment, in the order of `now`. Replicas on brokers that are down are not moved.
pub(super) fn plan(brokers: &[Broker], now: &[PartitionAssignment]) -> Vec<PartitionAssignment> {
    let mut then = now.to_vec();
    spread_replicas(brokers, &mut then);
    between::spread(brokers, now, &mut then);
    spread_leaders(brokers, &mut then);
    then
}

/// Moves a replica from a broker with more to one with fewer until no two differ by more than one.
fn spread_replicas(brokers: &[Broker], placed: &mut [PartitionAssignment]) {
    let mut load = Load::default();
    for partition in placed.iter() {
        for id in &partition.replicas {
            load.add(&partition.topic, *id, 1);
        }
    }
    let mut ids: Vec<i32> = brokers.iter().map(|broker| broker.id).collect();
    let accepts_replicas: BTreeSet<i32> =
        brokers.iter().filter(|broker| broker.accepts_replicas()).map(|broker| broker.id).collect();
    loop {
        ids.sort_by_key(|id| (load.of(*id), *id));
        // Move from the most loaded broker to the least loaded one that can take one of its replicas.
        let pairs = ids.iter().rev().flat_map(|from| ids.iter().map(move |to| (*from, *to)));
        let found = pairs
            .take_while(|(from, _)| load.of(*from) - load.of(ids[0]) > 1)
            .filter(|(from, to)| load.of(*from) - load.of(*to) > 1 && accepts_replicas.contains(to))
            .find_map(|pair| Some((pair, best(placed, pair, &load, brokers)?)));
        let Some(((from, to), (at, replicas))) = found else { return };
        let partition = &mut placed[at];
        partition.replicas = replicas;
        load.add(&partition.topic, from, -1);
        load.add(&partition.topic, to, 1);
    }
}

/// Picks the partition to move and returns its index and new replicas. Prefers, in this order, the most
/// imbalanced topic, a follower over the leader, and a partition of average size.
fn best(
    placed: &[PartitionAssignment],
    (from, to): (i32, i32),
    load: &Load,
    brokers: &[Broker],
) -> Option<(usize, Vec<i32>)> {
    let usual = placed.iter().map(|partition| partition.bytes).sum::<u64>() / placed.len().max(1) as u64;
    let may_move =
        |(at, partition): (usize, &PartitionAssignment)| Some((at, partition.moved(from, to, brokers)?));
    placed.iter().enumerate().filter_map(may_move).max_by_key(|(at, _)| {
        let partition = &placed[*at];
        let is_follower = partition.replicas.first() != Some(&from);
        let unusual = partition.bytes.abs_diff(usual);
        (load.surplus(&partition.topic, (from, to)), is_follower, Reverse(unusual), Reverse(*at))
    })
}

/// Reorders replicas until the preferred leader counts differ by at most one, as far as the assignment
/// allows. A surplus may be passed along a chain of brokers.
fn spread_leaders(brokers: &[Broker], placed: &mut [PartitionAssignment]) {
    let alive: BTreeSet<i32> = brokers.iter().map(|broker| broker.id).collect();
    let mut load = Load::default();
    for partition in placed.iter() {
        if let Some(first) = partition.replicas.first() {
            load.add(&partition.topic, *first, 1);
        }
    }
    let mut ids: Vec<i32> = alive.iter().copied().collect();
    loop {
        ids.sort_by_key(|id| (Reverse(load.of(*id)), *id));
        let Some(path) = ids.iter().find_map(|from| path(placed, *from, &alive, &load)) else { return };
        for (at, to) in path {
            let partition = &mut placed[at];
            let place = partition
                .replicas
                .iter()
                .position(|id| *id == to)
                .expect("REBALANCE-1 the new leader is a replica");
            let from = partition.replicas[0];
            partition.replicas.swap(0, place);
            load.add(&partition.topic, from, -1);
            load.add(&partition.topic, to, 1);
        }
    }
}

/// Finds the shortest chain of leader changes from `from` to a broker with at least two fewer leaders. Each
/// step is a partition index and its new leader.
fn path(
    placed: &[PartitionAssignment],
    from: i32,
    alive: &BTreeSet<i32>,
    load: &Load,
) -> Option<Vec<(usize, i32)>> {
    // Breadth-first search. Maps each broker to the partition and broker through which it was reached.
    let mut reached: BTreeMap<i32, Option<(usize, i32)>> = BTreeMap::from([(from, None)]);
    let mut queue = VecDeque::from([from]);
    while let Some(here) = queue.pop_front() {
        if load.of(from) - load.of(here) > 1 {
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
        for (at, partition) in placed.iter().enumerate().filter(|(_, p)| p.replicas.first() == Some(&here)) {
            for to in partition.replicas.iter().skip(1).filter(|to| alive.contains(to)) {
                ways.push((-load.surplus(&partition.topic, (here, *to)), *to, at));
            }
        }
        ways.sort_unstable();
        for (_, to, at) in ways {
            if let Entry::Vacant(new) = reached.entry(to) {
                new.insert(Some((at, here)));
                queue.push_back(to);
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn brokers(ids: &[(i32, &str)]) -> Vec<Broker> {
        let rack = |rack: &str| (!rack.is_empty()).then(|| rack.to_owned());
        ids.iter().map(|(id, name)| Broker { id: *id, rack: rack(name), disks: Vec::new() }).collect()
    }

    fn topic(name: &str, partitions: &[&[i32]]) -> Vec<PartitionAssignment> {
        let placed = partitions.iter().zip(0..);
        placed
            .map(|(replicas, partition)| PartitionAssignment {
                topic: name.into(),
                partition,
                replicas: replicas.to_vec(),
                bytes: 0,
            })
            .collect()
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
        spread_leaders(&three, &mut then);
        assert_eq!(leaders(&then, &[1, 2, 3]), [2, 2, 2], "{then:?}");
        assert_eq!(moved(&now, &then), 0, "the order changes, no replica moves");
    }
}
