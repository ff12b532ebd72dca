//! The `simple` share assignor: every partition has a member, every member has a partition, and the load is
//! balanced.

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;

use crate::modern::Partitions;

/// A member, as input to the assignor.
#[derive(Debug, Clone, Copy)]
pub(super) struct Subscriber<'a> {
    /// The subscribed topic ids.
    pub(super) topics: &'a BTreeSet<Uuid>,
    /// The previous target assignment.
    pub(super) target: &'a Partitions,
}

/// Computes each member's target assignment, in the order of `members`. A homogeneous subscription is
/// balanced across all topics; otherwise each topic is balanced separately.
pub(super) fn assign(members: &[Subscriber<'_>], partitions: &Partitions) -> Vec<Partitions> {
    let mut assigned = vec![Partitions::new(); members.len()];
    let everybody: Vec<usize> = (0..members.len()).collect();
    if members.windows(2).all(|pair| pair[0].topics == pair[1].topics) {
        let wanted = |topic: &Uuid| members.first().is_some_and(|member| member.topics.contains(topic));
        let places = partitions.iter().filter(|(topic, _)| wanted(topic));
        let places = places.flat_map(|(topic, all)| all.iter().map(|partition| (*topic, *partition)));
        spread(members, &everybody, &places.collect::<Vec<_>>(), &mut assigned);
        return assigned;
    }
    for (topic, all) in partitions {
        let readers: Vec<usize> =
            everybody.iter().copied().filter(|at| members[*at].topics.contains(topic)).collect();
        let places: Vec<(Uuid, i32)> = all.iter().map(|partition| (*topic, *partition)).collect();
        spread(members, &readers, &places, &mut assigned);
    }
    assigned
}

/// Distributes the sorted `places` over `readers`. Each element of the larger set is paired with one of the
/// smaller.
fn spread(
    members: &[Subscriber<'_>],
    readers: &[usize],
    places: &[(Uuid, i32)],
    assigned: &mut [Partitions],
) {
    let (false, Some((first, _)), Some((last, _))) = (readers.is_empty(), places.first(), places.last())
    else {
        return;
    };
    // Index the previous assignment in both directions.
    let (mut readers_of, mut partitions_of) =
        (vec![Vec::new(); places.len()], vec![Vec::new(); readers.len()]);
    for (reader, member) in readers.iter().enumerate() {
        for (topic, all) in members[*member].target.range(*first..=*last) {
            for place in all.iter().filter_map(|partition| places.binary_search(&(*topic, *partition)).ok()) {
                readers_of[place].push(reader);
                partitions_of[reader].push(place);
            }
        }
    }
    let mut give = |reader: usize, (topic, partition): (Uuid, i32)| {
        assigned[readers[reader]].entry(topic).or_default().insert(partition);
    };
    if places.len() >= readers.len() {
        let chosen = balanced(&readers_of, readers.len());
        chosen.into_iter().enumerate().for_each(|(place, reader)| give(reader, places[place]));
    } else {
        let chosen = balanced(&partitions_of, places.len());
        chosen.into_iter().enumerate().for_each(|(reader, place)| give(reader, places[place]));
    }
}

/// Distributes items evenly over `bins`, moving as few as possible. `were_in` lists each item's previous
/// bins.
fn balanced(were_in: &[Vec<usize>], bins: usize) -> Vec<usize> {
    let count = were_in.len();
    let (quota, mut extra) = (count / bins, count % bins);
    let mut full = vec![0; bins];
    let mut chosen: BTreeMap<usize, usize> = BTreeMap::new();
    for (thing, was_in) in were_in.iter().enumerate() {
        let before = was_in.iter().copied().find(|bin| full[*bin] < quota + usize::from(extra > 0));
        if let Some(bin) = before {
            extra -= usize::from(full[bin] == quota);
            full[bin] += 1;
            chosen.insert(thing, bin);
        }
    }
    let mut next = 0;
    (0..count)
        .map(|thing| {
            chosen.get(&thing).copied().unwrap_or_else(|| {
                while full[next] >= quota && (extra == 0 || full[next] > quota) {
                    next += 1;
                }
                extra -= usize::from(full[next] == quota);
                full[next] += 1;
                next
            })
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOPIC: Uuid = Uuid::from_u128(1);
    const OTHER: Uuid = Uuid::from_u128(2);

    fn partitions(of: &[(Uuid, i32)]) -> Partitions {
        of.iter().map(|(topic, count)| (*topic, (0..*count).collect())).collect()
    }

    fn assigned(before: &[Partitions], topics: &[BTreeSet<Uuid>], there: &Partitions) -> Vec<Partitions> {
        let members: Vec<_> =
            before.iter().zip(topics).map(|(target, topics)| Subscriber { topics, target }).collect();
        assign(&members, there)
    }

    fn count(all: &[Partitions]) -> Vec<usize> {
        all.iter().map(|one| one.values().map(BTreeSet::len).sum()).collect()
    }

    #[test]
    fn assignment_is_balanced_and_complete() {
        for (members, there) in [(1, 4), (3, 4), (4, 4), (5, 2), (7, 3), (200, 1)] {
            let topics = vec![BTreeSet::from([TOPIC]); members];
            let all = assigned(&vec![Partitions::new(); members], &topics, &partitions(&[(TOPIC, there)]));
            let counts = count(&all);
            assert!(counts.iter().max().unwrap() - counts.iter().min().unwrap() <= 1, "{counts:?}");
            assert!(*counts.iter().min().unwrap() >= 1, "{counts:?}");
            for partition in 0..there {
                let readers = all.iter().filter(|one| one[&TOPIC].contains(&partition)).count();
                let most = members.div_ceil(there as usize);
                assert!((1..=most).contains(&readers), "{readers} read {partition}");
            }
        }
    }

    #[test]
    fn assignment_is_sticky() {
        let topics = vec![BTreeSet::from([TOPIC]); 3];
        let there = partitions(&[(TOPIC, 6)]);
        let first = assigned(&vec![Partitions::new(); 3], &topics, &there);
        assert_eq!(assigned(&first, &topics, &there), first);
        let two = assigned(&first[..2], &topics[..2], &there);
        for (before, after) in first.iter().zip(&two) {
            assert!(before[&TOPIC].is_subset(&after[&TOPIC]), "{before:?} {after:?}");
        }
    }

    #[test]
    fn members_get_only_their_subscribed_topics() {
        let topics = [BTreeSet::from([TOPIC]), BTreeSet::from([TOPIC, OTHER])];
        let there = partitions(&[(TOPIC, 2), (OTHER, 2)]);
        let all = assigned(&vec![Partitions::new(); 2], &topics, &there);
        assert_eq!(count(&all), [1, 3]);
        assert!(!all[0].contains_key(&OTHER));
    }
}
