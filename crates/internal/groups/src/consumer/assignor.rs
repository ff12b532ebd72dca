//! Apache Kafka's server-side assignors: `UniformAssignor` and `RangeAssignor`.
//!
//! Both are deterministic for a given member order. Neither is rack-aware.

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;

use crate::modern::Partitions;

/// A member, as input to an assignor.
#[derive(Debug, Clone, Copy)]
pub struct Subscriber<'a> {
    /// The member id, unique in the group.
    pub member: &'a str,
    /// The instance id of a static member.
    pub instance: Option<&'a str>,
    /// The subscribed topic ids.
    pub topics: &'a BTreeSet<Uuid>,
    /// The previous target assignment.
    pub target: &'a Partitions,
}

/// A server-side partition assignor.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Assignor {
    /// Balances the partition counts of the members while moving as few partitions as possible.
    Uniform,
    /// Assigns ranges per topic, so that members with the same subscription get the same partitions of each
    /// topic.
    Range,
}

impl Assignor {
    /// Returns the assignor with this name, as used by clients and in `group.consumer.assignors`.
    pub fn named(name: &str) -> Option<Assignor> {
        [Assignor::Uniform, Assignor::Range].into_iter().find(|assignor| assignor.name() == name)
    }

    /// Returns the assignor's name.
    pub fn name(self) -> &'static str {
        match self {
            Assignor::Uniform => "uniform",
            Assignor::Range => "range",
        }
    }

    /// Computes each member's target assignment, in the order of `members`. `topics` maps every existing
    /// topic to its partition count.
    pub fn assign(self, members: &[Subscriber<'_>], topics: &BTreeMap<Uuid, i32>) -> Vec<Partitions> {
        match self {
            Assignor::Uniform => uniform(members, topics),
            Assignor::Range => range(members, topics),
        }
    }
}

fn range(members: &[Subscriber<'_>], topics: &BTreeMap<Uuid, i32>) -> Vec<Partitions> {
    let mut order: Vec<usize> = (0..members.len()).collect();
    order.sort_by_key(|at| {
        let Subscriber { member, instance, .. } = members[*at];
        (instance.is_none(), instance, member)
    });
    let mut assigned = vec![Partitions::new(); members.len()];
    for (topic, count) in topics {
        let readers: Vec<usize> =
            order.iter().copied().filter(|at| members[*at].topics.contains(topic)).collect();
        let Ok(among) = i32::try_from(readers.len()) else { continue };
        let mut first = 0;
        for (at, reader) in (0..).zip(readers) {
            let end = first + count / among + i32::from(at < count % among);
            if end > first {
                assigned[reader].insert(*topic, (first..end).collect());
            }
            first = end;
        }
    }
    assigned
}

/// An assignment under construction.
struct AssignmentBuilder<'a> {
    members: &'a [Subscriber<'a>],
    assigned: Vec<Partitions>,
    /// How many partitions each member has.
    sizes: Vec<usize>,
}

impl AssignmentBuilder<'_> {
    fn give(&mut self, to: usize, topic: Uuid, partition: i32) {
        self.assigned[to].entry(topic).or_default().insert(partition);
        self.sizes[to] += 1;
    }

    /// Takes the last partition of a topic from a member that has some of it.
    fn take(&mut self, from: usize, topic: Uuid) -> i32 {
        let held = self.assigned[from]
            .get_mut(&topic)
            .expect("GROUPS-24 a member gives up only partitions that it owns");
        let partition = held.pop_last().expect("GROUPS-24 a member gives up only partitions that it owns");
        if held.is_empty() {
            self.assigned[from].remove(&topic);
        }
        self.sizes[from] -= 1;
        partition
    }
}

fn uniform(members: &[Subscriber<'_>], topics: &BTreeMap<Uuid, i32>) -> Vec<Partitions> {
    let (sizes, assigned) = (vec![0; members.len()], vec![Partitions::new(); members.len()]);
    let mut builder = AssignmentBuilder { members, assigned, sizes };
    // Each member keeps the partitions that still exist and that it still subscribes to, unless an earlier
    // member has them.
    let mut taken = BTreeSet::new();
    for (at, member) in members.iter().enumerate() {
        for (topic, partitions) in member.target.iter().filter(|(topic, _)| member.topics.contains(*topic)) {
            let count = topics.get(topic).copied().unwrap_or(0);
            for partition in partitions.range(0..count.max(0)) {
                if taken.insert((*topic, *partition)) {
                    builder.give(at, *topic, *partition);
                }
            }
        }
    }
    let readers = |topic: &Uuid| members.iter().filter(|member| member.topics.contains(topic)).count();
    let mut wanted: Vec<(Uuid, i32, usize)> =
        topics.iter().map(|(topic, count)| (*topic, *count, readers(topic))).collect();
    wanted.retain(|(_, count, readers)| *count > 0 && *readers > 0);
    let is_alike = members.iter().all(|member| {
        let wants = |topic: &&(Uuid, i32, usize)| member.topics.contains(&topic.0);
        wanted.iter().filter(wants).count() == wanted.len()
    });
    let free = |of: &[(Uuid, i32, usize)]| -> Vec<(Uuid, i32)> {
        let all =
            of.iter().flat_map(|(topic, count, _)| (0..*count).map(move |partition| (*topic, partition)));
        all.filter(|at| !taken.contains(at)).collect()
    };
    if is_alike {
        let free = free(&wanted);
        builder.level(free);
    } else {
        // Assign the topics with the most partitions per subscriber first; later topics can even out the
        // imbalance.
        wanted.sort_by(|(a, a_count, a_readers), (b, b_count, b_readers)| {
            let (a_load, b_load) = (*a_count as usize * b_readers, *b_count as usize * a_readers);
            b_load.cmp(&a_load).then(a_readers.cmp(b_readers)).then(java_order(a).cmp(&java_order(b)))
        });
        for topic in &wanted {
            let readers = builder.readers(topic.0);
            for (topic, partition) in free(std::slice::from_ref(topic)) {
                let to = builder.least_loaded(&readers);
                builder.give(to, topic, partition);
            }
        }
        builder.balance(&wanted);
    }
    builder.assigned
}

impl AssignmentBuilder<'_> {
    /// Balances a homogeneous subscription: partition counts differ by at most one.
    fn level(&mut self, mut free: Vec<(Uuid, i32)>) {
        let count = self.members.len();
        let total = free.len() + self.sizes.iter().sum::<usize>();
        let Some(least) = total.checked_div(count) else { return };
        let mut extra = total % count;
        let mut open_slots = Vec::new();
        for (at, assigned) in self.assigned.iter_mut().enumerate() {
            let mut takes_extra = extra > 0;
            let mut slots = least + usize::from(takes_extra);
            for (topic, partitions) in assigned.iter_mut() {
                if let Some(first) = partitions.iter().nth(slots).copied() {
                    free.extend(
                        partitions.split_off(&first).into_iter().map(|partition| (*topic, partition)),
                    );
                }
                slots -= partitions.len();
            }
            assigned.retain(|_, partitions| !partitions.is_empty());
            // A member that does not already have an extra partition leaves it to later members, if enough of
            // them remain.
            if slots > 0 && takes_extra && count - at > extra {
                slots -= 1;
                takes_extra = false;
            }
            open_slots.push(slots);
            extra -= usize::from(takes_extra);
        }
        let mut free = free.into_iter();
        for (at, slots) in open_slots.into_iter().enumerate() {
            for (topic, partition) in free.by_ref().take(slots) {
                self.assigned[at].entry(topic).or_default().insert(partition);
            }
        }
        assert!(free.next().is_none(), "GROUPS-26 the members' quotas add up to the partition count");
    }

    /// Returns the subscribers of a topic, least loaded first.
    fn readers(&self, topic: Uuid) -> Vec<usize> {
        let mut readers: Vec<usize> =
            (0..self.members.len()).filter(|at| self.members[*at].topics.contains(&topic)).collect();
        readers.sort_by_key(|at| self.sizes[*at]);
        readers
    }

    /// Returns the least loaded of `readers`; the first one wins a tie.
    fn least_loaded(&self, readers: &[usize]) -> usize {
        let least_loaded = readers.iter().min_by_key(|at| self.sizes[**at]);
        *least_loaded.expect("GROUPS-25 a wanted topic has a reader")
    }

    /// Moves partitions from the most to the least loaded members while that improves the balance.
    fn balance(&mut self, topics: &[(Uuid, i32, usize)]) {
        // Each move lowers the sum of squared loads, so this converges. Kafka has the same limit on passes.
        for _ in 0..16 {
            let moved = topics.iter().filter(|(topic, ..)| self.balance_topic(*topic)).count();
            if moved == 0 {
                return;
            }
        }
    }

    /// Balances one topic and returns whether a partition moved.
    fn balance_topic(&mut self, topic: Uuid) -> bool {
        let readers = self.readers(topic);
        let (mut givers, mut has_moved) = (readers.clone(), false);
        // The last member wins a tie.
        while let Some((place, from)) =
            givers.iter().copied().enumerate().max_by_key(|(_, at)| self.sizes[*at])
        {
            if !self.assigned[from].contains_key(&topic) {
                givers.swap_remove(place);
                continue;
            }
            let to = self.least_loaded(&readers);
            if self.sizes[from] <= self.sizes[to] + 1 {
                break;
            }
            let partition = self.take(from, topic);
            self.give(to, topic, partition);
            has_moved = true;
        }
        has_moved
    }
}

/// Returns the sort key of Java's `Uuid`, which compares two signed halves.
fn java_order(id: &Uuid) -> (i64, i64) {
    let (high, low) = id.as_u64_pair();
    (high as i64, low as i64)
}

#[cfg(test)]
mod tests;
