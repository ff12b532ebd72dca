//! Warm-up tasks: a task with state stays where it is at work until the member that is to have it has nearly all of the state. Only then
//! it moves, and stands still for the last records instead of all.
//!
//! Members that never say how far they are get their tasks at once, as from Apache Kafka 4.4.

use ottla_records::mutant;

use super::{Before, Dealt, Task, Worker};
use crate::modern::is_within;
use crate::streams::kind::TaskRole;

/// When tasks wait for their state.
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::streams) struct Warmups {
    /// So many warm up at a time; with 0 nothing waits.
    pub(in crate::streams) most: usize,
    /// Who is no more offsets behind is ready.
    pub(in crate::streams) acceptable_lag: i64,
    /// Who has come no further for so long, as far as it says, is not waited for any more.
    pub(in crate::streams) patience_ms: i64,
    /// When the tasks were assigned last.
    pub(in crate::streams) assigned_ms: i64,
    pub(in crate::streams) wall_ms: i64,
}

impl Warmups {
    /// Whether a member need not warm up, or not any more, to be active for a task.
    pub(in crate::streams) fn is_ready(&self, worker: &Worker<'_>, part: &str, partition: i32) -> bool {
        let warming = worker.has.get(&(TaskRole::Warmup, part.to_owned()));
        let is_warming = warming.is_some_and(|tasks| tasks.contains_key(&partition));
        let since_ms = worker.progress.map_or(0, |progress| progress.advanced_ms).max(self.assigned_ms);
        match worker.progress.and_then(|progress| progress.lag(part, partition)) {
            _ if self.most == 0 => true,
            _ if is_warming && mutant::is("warm-up-without-end") => false,
            Some(lag) if lag <= self.acceptable_lag => true,
            _ if is_warming => !is_within(since_ms, self.patience_ms, self.wall_ms),
            _ => worker.progress.is_none(),
        }
    }
}

impl Dealt<'_> {
    /// Gives tasks back to who is at work on them, where their next members are not ready; as many of these as may warm up.
    pub(super) fn hold_back(&mut self, workers: &[Worker<'_>], before: &Before, warmups: Warmups) {
        let mut moves: Vec<(Task, usize, usize)> = Vec::new();
        for (at, part) in self.parts.iter().enumerate().filter(|(_, part)| part.is_stateful) {
            let place = (TaskRole::Active, part.id.to_owned());
            for (to, tasks) in self.assigned.iter().enumerate() {
                for partition in tasks.get(&place).into_iter().flatten() {
                    let Some(from) = before.active.get(&(at, *partition)).copied() else { continue };
                    // Threads of a process share its directory of state.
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
        // Who has begun goes on.
        moves.sort_by_key(|(task, _, to)| (before.warming.get(task) != Some(to), *task));
        for (number, (task, from, to)) in moves.into_iter().enumerate() {
            self.take_active(to, task);
            self.put(from, task, TaskRole::Active);
            if number < warmups.most {
                self.put(to, task, TaskRole::Warmup);
            }
        }
    }

    /// It is still counted as the member's: the copies are shared out for the time when all have moved.
    fn take_active(&mut self, from: usize, task: Task) {
        let place = (TaskRole::Active, self.parts[task.0].id.to_owned());
        let tasks = &mut self.assigned[from];
        tasks.entry(place).or_default().remove(&task.1);
        tasks.retain(|_, partitions| !partitions.is_empty());
        self.processes[self.process_of[from]].tasks.remove(&task);
    }
}
