//! An index from each task to its current owners.

use std::collections::{BTreeMap, BTreeSet};

use ottla_base::mutant;

use super::StreamsGroup;
use super::kind::{AssignedSubtopology, TaskRole};
use crate::modern::Current;

/// The owners of each task with their roles, including tasks pending revocation.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct TaskOwners(BTreeMap<(String, i32), BTreeSet<(String, TaskRole)>>);

fn tasks(current: &Current<AssignedSubtopology>) -> impl Iterator<Item = ((String, i32), TaskRole)> {
    let counted = if mutant::is("revoked-task-is-free") { 1 } else { 2 };
    let all = [&current.assigned, &current.revoking].into_iter().take(counted).flatten();
    all.flat_map(|((role, part), partitions)| partitions.keys().map(|at| ((part.clone(), *at), *role)))
}

impl TaskOwners {
    /// Updates the index after a member's current assignment changed.
    pub(super) fn follow(
        &mut self,
        member: &str,
        old: Option<&Current<AssignedSubtopology>>,
        new: Option<&Current<AssignedSubtopology>>,
    ) {
        for (task, role) in old.into_iter().flat_map(tasks) {
            let Some(holders) = self.0.get_mut(&task) else { continue };
            holders.remove(&(member.to_owned(), role));
            if holders.is_empty() {
                self.0.remove(&task);
            }
        }
        for (task, role) in new.into_iter().flat_map(tasks) {
            self.0.entry(task).or_default().insert((member.to_owned(), role));
        }
    }
}

impl StreamsGroup {
    /// Returns whether a member may take a task in a role. A task has at most one active owner and one owner
    /// per process.
    pub(super) fn is_free_for(
        &self,
        member: &str,
        (role, part): &AssignedSubtopology,
        partition: i32,
    ) -> bool {
        let process = |id: &str| self.members.get(id).map(|member| member.process_id.as_str());
        let holders = self.own.holders.0.get(&(part.clone(), partition)).into_iter().flatten();
        !holders.filter(|(id, _)| id != member).any(|(id, has)| {
            let is_beside = process(id) == process(member) && !mutant::is("task-twice-in-process");
            is_beside || (*role == TaskRole::Active && *has == TaskRole::Active)
        })
    }
}
