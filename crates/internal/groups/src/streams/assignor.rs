//! The `sticky` task assignor (Kafka's `StickyTaskAssignor`). Within each member's quota, a task stays with
//! its owner or goes to the member with most of its state. Remaining tasks go to the least loaded process.
//!
//! It is deterministic for a given member order, and ignores racks and client tags.

#[cfg(test)]
mod tests;
mod warmup;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap, HashMap, HashSet};

use ottla_base::mutant;

use super::kind::{AssignedSubtopology, TaskRole, Tasks};
use super::offsets::Progress;
use crate::modern::PartitionEpochs;
pub(super) use warmup::Warmups;

/// A member, as input to the assignor.
#[derive(Debug, Clone, Copy)]
pub(super) struct StreamsMember<'a> {
    /// The process id. A process never has the same task twice.
    pub(super) process: &'a str,
    /// The member's current tasks.
    pub(super) has: &'a PartitionEpochs<AssignedSubtopology>,
    /// The task offsets it reported, also for tasks it does not own. Clients before 4.4 report none.
    pub(super) progress: Option<&'a Progress>,
}

/// A subtopology.
#[derive(Debug, Clone, Copy)]
pub(super) struct SubtopologySpec<'a> {
    pub(super) id: &'a str,
    /// How many tasks it has.
    pub(super) tasks: i32,
    /// Whether it has changelog topics, and can therefore have standby tasks.
    pub(super) is_stateful: bool,
}

/// A task id: the index of its subtopology, and its partition.
type Task = (usize, i32);

/// The maximum number of tasks per member. When a member reaches it, it is recomputed for the remaining
/// members and tasks.
#[derive(Debug, Clone, Copy)]
struct Quota {
    tasks: usize,
    members: usize,
    each: usize,
}

impl Quota {
    fn new(tasks: usize, members: usize) -> Quota {
        let each = if members == 0 { 0 } else { tasks.div_ceil(members) };
        Quota { tasks, members, each }
    }

    /// Updates the quota after a member has reached `count` tasks.
    fn note(&mut self, count: usize) {
        if count == self.each && self.members > 0 {
            *self = Quota::new(self.tasks.saturating_sub(count), self.members - 1);
        }
    }
}

#[derive(Debug, Default)]
struct Process {
    members: Vec<usize>,
    tasks: HashSet<Task>,
}

impl Process {
    /// Returns the tasks per member, scaled for comparison between processes.
    fn load(&self) -> usize {
        self.tasks.len() * 1_000_000 / self.members.len()
    }
}

struct AssignmentBuilder<'a> {
    parts: &'a [SubtopologySpec<'a>],
    processes: Vec<Process>,
    /// The process of each member.
    process_of: Vec<usize>,
    /// How many tasks each member has.
    counts: Vec<usize>,
    assigned: Vec<Tasks>,
    active: Quota,
    total: Quota,
}

/// Computes each member's tasks, in the order of `workers`. Each stateful task gets `copies` standby
/// replicas, if there are enough processes.
pub(super) fn assign(
    workers: &[StreamsMember<'_>],
    parts: &[SubtopologySpec<'_>],
    copies: usize,
    warmups: Warmups,
) -> Vec<Tasks> {
    let mut ids: BTreeMap<&str, usize> = BTreeMap::new();
    let mut processes: Vec<Process> = Vec::new();
    let mut process_of = Vec::with_capacity(workers.len());
    for (at, worker) in workers.iter().enumerate() {
        let process = *ids.entry(worker.process).or_insert_with(|| {
            processes.push(Process::default());
            processes.len() - 1
        });
        processes[process].members.push(at);
        process_of.push(process);
    }
    let count = |part: &SubtopologySpec<'_>| usize::try_from(part.tasks).unwrap_or(0);
    let active: usize = parts.iter().map(count).sum();
    let copied: usize = parts.iter().filter(|part| part.is_stateful).map(count).sum();
    let mut builder = AssignmentBuilder {
        parts,
        processes,
        process_of,
        counts: vec![0; workers.len()],
        assigned: vec![Tasks::new(); workers.len()],
        active: Quota::new(active, workers.len()),
        total: Quota::new(active + copied * copies, workers.len()),
    };
    if !workers.is_empty() {
        let before = PreviousOwners::of(workers, parts);
        builder.assign_active(&before);
        builder.hold_back(workers, &before, warmups);
        builder.assign_standbys(&before, copies);
    }
    builder.assigned
}

/// The previous owners of each task.
#[derive(Debug, Default)]
struct PreviousOwners {
    active: HashMap<Task, usize>,
    /// The member that is warming up each task.
    warming: HashMap<Task, usize>,
    /// The members with state for each task: standby owners first, then by descending offset.
    state_owners: HashMap<Task, Vec<usize>>,
}

impl PreviousOwners {
    fn of(workers: &[StreamsMember<'_>], parts: &[SubtopologySpec<'_>]) -> PreviousOwners {
        let places: HashMap<&str, usize> = parts.iter().enumerate().map(|(at, part)| (part.id, at)).collect();
        let (mut active, mut found) = (HashMap::new(), HashMap::<Task, Vec<_>>::new());
        let (mut warming, silent) = (HashMap::new(), Progress::default());
        for (at, worker) in workers.iter().enumerate() {
            let offsets = &worker.progress.unwrap_or(&silent).offsets;
            let mut standbys = HashSet::new();
            for ((role, id), partitions) in worker.has {
                let Some(part) = places.get(&**id) else { continue };
                for partition in partitions.keys() {
                    let task = (*part, *partition);
                    match role {
                        TaskRole::Active => drop(active.insert(task, at)),
                        TaskRole::Standby => {
                            let offset = offsets.get(&(id.clone(), *partition)).copied().unwrap_or(0);
                            found.entry(task).or_default().push((false, Reverse(offset), at));
                            standbys.insert(task);
                        }
                        TaskRole::Warmup => drop(warming.insert(task, at)),
                    }
                }
            }
            for ((id, partition), offset) in offsets {
                let task = places.get(&**id).map(|part| (*part, *partition));
                if let Some(task) = task.filter(|task| !standbys.contains(task)) {
                    found.entry(task).or_default().push((true, Reverse(*offset), at));
                }
            }
        }
        let ranked = |(task, mut of): (Task, Vec<(bool, Reverse<i64>, usize)>)| {
            of.sort_unstable();
            (task, of.into_iter().map(|(.., at)| at).collect())
        };
        PreviousOwners { active, warming, state_owners: found.into_iter().map(ranked).collect() }
    }
}

impl AssignmentBuilder<'_> {
    fn put(&mut self, to: usize, task: Task, role: TaskRole) {
        let (part, partition) = task;
        self.assigned[to].entry((role, self.parts[part].id.to_owned())).or_default().insert(partition);
        self.processes[self.process_of[to]].tasks.insert(task);
    }

    /// Like [`AssignmentBuilder::put`], but counts the task against the member's quota.
    fn give(&mut self, to: usize, task: Task, role: TaskRole) {
        self.put(to, task, role);
        self.counts[to] += 1;
        if role == TaskRole::Active {
            self.active.note(self.counts[to]);
        }
        self.total.note(self.counts[to]);
    }

    /// Whether a member's process has a task.
    fn has(&self, member: usize, task: Task) -> bool {
        self.processes[self.process_of[member]].tasks.contains(&task)
    }

    /// Returns the first member, unless a later one has both fewer tasks and a less loaded process.
    fn least_loaded(&self, members: impl Iterator<Item = usize>) -> Option<usize> {
        let load = |member: usize| (self.processes[self.process_of[member]].load(), self.counts[member]);
        members.reduce(|first, other| {
            let ((process, own), (others_process, others)) = (load(first), load(other));
            if others_process < process && others < own { other } else { first }
        })
    }

    /// Picks a member for a standby task from those that already have its state.
    fn standby_candidate(&self, before: &PreviousOwners, task: Task) -> Option<usize> {
        let has_capacity = |member: &usize| self.counts[*member] < self.total.each;
        let active = before.active.get(&task).copied().filter(|member| !self.has(*member, task));
        active.filter(has_capacity).or_else(|| {
            let state_owners = before.state_owners.get(&task).into_iter().flatten().copied();
            self.least_loaded(state_owners.filter(|member| !self.has(*member, task))).filter(has_capacity)
        })
    }

    /// Returns the matching tasks, ordered by partition.
    fn tasks(&self, is_wanted: impl Fn(&SubtopologySpec<'_>) -> bool) -> BTreeSet<(i32, usize)> {
        let parts = self.parts.iter().enumerate().filter(|(_, part)| is_wanted(part));
        parts.flat_map(|(at, part)| (0..part.tasks).map(move |partition| (partition, at))).collect()
    }

    fn assign_active(&mut self, before: &PreviousOwners) {
        let mut left = self.tasks(|_| true);
        for inherits in [false, true] {
            left.retain(|(partition, part)| {
                let task = (*part, *partition);
                let has_capacity = |member: &usize| self.counts[*member] < self.active.each;
                let keeps = match inherits {
                    false => before.active.get(&task).copied().filter(has_capacity),
                    true => before.warming.get(&task).copied().filter(has_capacity).or_else(|| {
                        self.least_loaded(before.state_owners.get(&task).into_iter().flatten().copied())
                            .filter(has_capacity)
                    }),
                };
                if let Some(member) = keeps {
                    self.give(member, task, TaskRole::Active);
                }
                keeps.is_none()
            });
        }
        let mut left: Vec<Task> = left.into_iter().map(|(partition, part)| (part, partition)).collect();
        left.sort();
        if mutant::is("orphans-left") && !before.active.is_empty() {
            left.clear();
        }
        let mut idle = self.by_load();
        for task in left {
            self.assign_least_loaded(&mut idle, task, TaskRole::Active);
        }
    }

    fn assign_standbys(&mut self, before: &PreviousOwners, copies: usize) {
        if copies == 0 {
            return;
        }
        let mut left: Vec<Task> = Vec::new();
        for (partition, part) in self.tasks(|part| part.is_stateful).into_iter().rev() {
            let task = (part, partition);
            for _ in 0..copies {
                match self.standby_candidate(before, task) {
                    Some(member) => self.give(member, task, TaskRole::Standby),
                    None => left.push(task),
                }
            }
        }
        left.sort_by(|one, other| other.cmp(one));
        let mut idle = self.by_load();
        for task in left {
            // If every process already has the task, it gets fewer standbys.
            self.assign_least_loaded(&mut idle, task, TaskRole::Standby);
        }
    }

    fn by_load(&self) -> BinaryHeap<Reverse<(usize, usize)>> {
        let processes = self.processes.iter().enumerate();
        processes.map(|(at, process)| Reverse((process.load(), at))).collect()
    }

    /// Gives a task to the least loaded process that does not have it.
    fn assign_least_loaded(
        &mut self,
        idle: &mut BinaryHeap<Reverse<(usize, usize)>>,
        task: Task,
        role: TaskRole,
    ) {
        let mut passed = Vec::new();
        while let Some(Reverse((load, process))) = idle.pop() {
            if self.processes[process].tasks.contains(&task) {
                passed.push(Reverse((load, process)));
                continue;
            }
            let members = &self.processes[process].members;
            let member = members.iter().copied().min_by_key(|member| self.counts[*member]);
            self.give(member.expect("GROUPS-36 a process has members"), task, role);
            idle.push(Reverse((self.processes[process].load(), process)));
            break;
        }
        idle.extend(passed);
    }
}
