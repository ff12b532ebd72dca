//! Warm-up tasks. A stateful task stays active on its current owner until the new owner has restored nearly
//! all of its state, so the move pauses it only for the last few records.
//!
//! Members that never report task offsets get their tasks immediately, as in Apache Kafka 4.4.

use ottla_base::mutant;

use super::{AssignmentBuilder, PreviousOwners, StreamsMember, Task};
use crate::modern::is_within;
use crate::streams::kind::TaskRole;

/// The parameters that decide when a task move waits for warm-up.
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::streams) struct Warmups {
    /// The maximum number of concurrent warm-up tasks; 0 disables warm-up.
    pub(in crate::streams) max_concurrent: usize,
    /// A member with at most this lag is caught up.
    pub(in crate::streams) acceptable_lag: i64,
    /// The move stops waiting for a member that reports no progress for this long.
    pub(in crate::streams) stall_timeout_ms: i64,
    /// The time of the last assignment.
    pub(in crate::streams) assigned_ms: i64,
    pub(in crate::streams) wall_ms: i64,
}

impl Warmups {
    /// Returns whether a member can run a task as active without further warm-up.
    pub(in crate::streams) fn is_ready(
        &self,
        worker: &StreamsMember<'_>,
        part: &str,
        partition: i32,
    ) -> bool {
        let warming = worker.has.get(&(TaskRole::Warmup, part.to_owned()));
        let is_warming = warming.is_some_and(|tasks| tasks.contains_key(&partition));
        let since_ms = worker.progress.map_or(0, |progress| progress.advanced_ms).max(self.assigned_ms);
        match worker.progress.and_then(|progress| progress.lag(part, partition)) {
            _ if self.max_concurrent == 0 => true,
            _ if is_warming && mutant::is("warm-up-without-end") => false,
            Some(lag) if lag <= self.acceptable_lag => true,
            _ if is_warming => !is_within(since_ms, self.stall_timeout_ms, self.wall_ms),
            _ => worker.progress.is_none(),
        }
    }
}

impl AssignmentBuilder<'_> {
    /// Leaves tasks with their current owners if the new owners are not ready, and starts warm-ups up to the
    /// limit.
    pub(super) fn hold_back(
        &mut self,
        workers: &[StreamsMember<'_>],
        before: &PreviousOwners,
        warmups: Warmups,
    ) {
        let mut moves: Vec<(Task, usize, usize)> = Vec::new();
        for (at, part) in self.parts.iter().enumerate().filter(|(_, part)| part.is_stateful) {
            let place = (TaskRole::Active, part.id.to_owned());
            for (to, tasks) in self.assigned.iter().enumerate() {
                for partition in tasks.get(&place).into_iter().flatten() {
                    let Some(from) = before.active.get(&(at, *partition)).copied() else { continue };
                    // Threads of one process share the state directory.
                    let is_ready = |beside: &usize| warmups.is_ready(&workers[*beside], part.id, *partition);
                    let has_state = |beside: &&usize| **beside == to || workers[**beside].progress.is_some();
                    let process = self.process_of[to];
                    if process != self.process_of[from]
                        && !self.processes[process].members.iter().filter(has_state).any(is_ready)
                    {
                        moves.push(((at, *partition), from, to));
                    }
                }
            }
        }
        // Warm-ups in progress have priority.
        moves.sort_by_key(|(task, _, to)| (before.warming.get(task) != Some(to), *task));
        for (number, (task, from, to)) in moves.into_iter().enumerate() {
            self.take_active(to, task);
            self.put(from, task, TaskRole::Active);
            if number < warmups.max_concurrent {
                self.put(to, task, TaskRole::Warmup);
            }
        }
    }

    /// Removes an active task but keeps it in the member's count, so that standbys are balanced for the final
    /// assignment.
    fn take_active(&mut self, from: usize, task: Task) {
        let place = (TaskRole::Active, self.parts[task.0].id.to_owned());
        let tasks = &mut self.assigned[from];
        tasks.entry(place).or_default().remove(&task.1);
        tasks.retain(|_, partitions| !partitions.is_empty());
        self.processes[self.process_of[from]].tasks.remove(&task);
    }
}
