//! Finds the best partition to pass from one broker to another, without visiting every partition for each choice.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::PartitionAssignment;
use super::spread::Load;

/// Orders the partitions for each pair of brokers: by the surplus of their topic, then by a rank `R`, then by their index.
pub(super) struct Choices<R> {
    /// A number for each partition's topic.
    topics: Vec<usize>,
    /// For each broker, its first partitions and then those that have changed.
    changes: BTreeMap<i32, Vec<usize>>,
    queues: BTreeMap<(i32, i32), Queue<R>>,
}

/// The partitions that one broker can pass to another.
struct Queue<R> {
    /// How many of each broker's changes it includes.
    seen: [usize; 2],
    ranks: BTreeMap<usize, R>,
    /// By topic, rank and index.
    partitions: BTreeSet<(usize, Option<R>, usize)>,
    /// The surplus of each topic in `heads`.
    surpluses: BTreeMap<usize, i64>,
    /// The first partition of each topic.
    heads: BTreeSet<(Reverse<i64>, (R, usize))>,
}

impl<R: Ord + Copy> Choices<R> {
    pub(super) fn new(placed: &[PartitionAssignment]) -> Choices<R> {
        let mut choices = Choices { topics: Vec::new(), changes: BTreeMap::new(), queues: BTreeMap::new() };
        let mut numbers: BTreeMap<&str, usize> = BTreeMap::new();
        for (at, partition) in placed.iter().enumerate() {
            choices.topics.push(*numbers.entry(&partition.topic).or_insert(at));
            choices.changed(at, &partition.replicas);
        }
        choices
    }

    /// Notes a change of a partition. `brokers` has its replicas before and after.
    pub(super) fn changed<'a>(&mut self, at: usize, brokers: impl IntoIterator<Item = &'a i32>) {
        brokers.into_iter().for_each(|id| self.changes.entry(*id).or_default().push(at));
    }

    /// Has the ranks of all partitions computed again.
    pub(super) fn forget_ranks(&mut self) {
        self.queues.clear();
    }

    /// Returns the best partition's index, and its topic's surplus. `rank` returns nothing for one that cannot be passed.
    pub(super) fn best(
        &mut self,
        (from, to): (i32, i32),
        placed: &[PartitionAssignment],
        load: &Load,
        rank: impl Fn(&PartitionAssignment) -> Option<R>,
    ) -> Option<(usize, i64)> {
        let changes = [from, to].map(|id| self.changes.get(&id).map_or(&[][..], Vec::as_slice));
        let queue = self.queues.entry((from, to)).or_insert_with(|| Queue {
            seen: [0, changes[1].len()],
            ranks: BTreeMap::new(),
            partitions: BTreeSet::new(),
            surpluses: BTreeMap::new(),
            heads: BTreeSet::new(),
        });
        let seen = std::mem::replace(&mut queue.seen, changes.map(<[usize]>::len));
        for &at in changes[0][seen[0]..].iter().chain(&changes[1][seen[1]..]) {
            queue.update(self.topics[at], load.surplus(&placed[at].topic, (from, to)), at, rank(&placed[at]));
        }
        queue.heads.first().map(|(Reverse(surplus), (_, at))| (*at, *surplus))
    }
}

impl<R: Ord + Copy> Queue<R> {
    fn first(&self, topic: usize) -> Option<(R, usize)> {
        let (_, rank, at) = self.partitions.range((topic, None, 0)..(topic + 1, None, 0)).next()?;
        Some(((*rank)?, *at))
    }

    fn update(&mut self, topic: usize, surplus: i64, at: usize, rank: Option<R>) {
        if let Some((old_surplus, first)) = self.surpluses.remove(&topic).zip(self.first(topic)) {
            self.heads.remove(&(Reverse(old_surplus), first));
        }
        self.partitions.remove(&(topic, self.ranks.remove(&at), at));
        if let Some(rank) = rank {
            self.ranks.insert(at, rank);
            self.partitions.insert((topic, Some(rank), at));
        }
        if let Some(first) = self.first(topic) {
            self.heads.insert((Reverse(surplus), first));
            self.surpluses.insert(topic, surplus);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::{Random, Seeded};

    #[test]
    fn a_choice_is_that_of_a_full_search() {
        let mut random = Seeded(7);
        let mut below = move |limit: u64| (random.next_u64() % limit) as i32;
        let partition = |index: i32| {
            PartitionAssignment::new(&format!("t{}", index % 9), index, &[index % 3, index % 3 + 1])
        };
        let mut placed: Vec<_> = (0..60).map(partition).collect();
        let (mut choices, mut load, mut moves) = (Choices::new(&placed), Load::of_replicas(&placed), 0);
        for _ in 0..2_000 {
            let pair @ (from, to) = (below(6), below(6));
            let rank = |it: &PartitionAssignment| {
                (it.replicas.contains(&from) && !it.replicas.contains(&to))
                    .then(|| it.replicas.iter().sum::<i32>())
            };
            let key = |at: usize| Some((-load.surplus(&placed[at].topic, pair), rank(&placed[at])?, at));
            let expected = (0..placed.len()).filter_map(key).min().map(|(surplus, _, at)| (at, -surplus));
            assert_eq!(choices.best(pair, &placed, &load, rank), expected);
            let Some((at, _)) = expected else { continue };
            choices.changed(at, placed[at].replicas.iter().chain([&to]));
            placed[at].replicas.iter_mut().filter(|id| **id == from).for_each(|id| *id = to);
            load.add(&placed[at].topic, from, -1);
            load.add(&placed[at].topic, to, 1);
            moves += 1;
        }
        assert!(moves > 1_000, "{moves}");
    }
}
