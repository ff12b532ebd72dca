//! Reconciliation of task role changes. A member whose task changes role keeps the task open, and with it the
//! state.
//!
//! * A standby or warm-up task that is to become active is kept until the previous active owner has released
//!   it.
//! * An active task that is to become a standby is demoted immediately; only then can another member become
//!   active.

use ottla_base::mutant;

use super::kind::{AssignedSubtopology, Streams, TaskRole, Tasks};
use crate::modern::{Current, PartitionEpochs, Reconciler, UnknownMemberState};

/// Computes the member's state after this heartbeat: [`Reconciler::next`] plus the rules for role changes.
pub(super) fn next(
    reconciler: &Reconciler<'_, Streams>,
    current: &Current<AssignedSubtopology>,
    is_free: impl Fn(&AssignedSubtopology, i32) -> bool,
) -> Result<Current<AssignedSubtopology>, UnknownMemberState> {
    let owned = reconciler.owned.map(|owned| with_promoted(owned, &current.assigned));
    let reconciler = Reconciler { owned: owned.as_ref(), ..*reconciler };
    if reconciler.stays(current)? {
        return Ok(current.clone());
    }
    let target = with_copies(reconciler.target, &current.assigned);
    let mut next = Reconciler { target: &target, ..reconciler }.next(current, &is_free)?;
    if !mutant::is("copy-outlives-its-use") {
        drop_copies(&mut next.assigned);
    }
    keep_copies(&mut next, reconciler.target, is_free);
    Ok(next)
}

/// Returns whether `assigned` includes all of `owned`, allowing for standby and warm-up tasks promoted to
/// active.
pub(super) fn covers(assigned: &PartitionEpochs<AssignedSubtopology>, owned: &Tasks) -> bool {
    owned.iter().all(|(place, tasks)| {
        let kept = [assigned.get(place), assigned.get(&as_role(place, TaskRole::Active))];
        tasks.iter().all(|task| kept.iter().flatten().any(|has| has.contains_key(task)))
    })
}

/// Returns the owned tasks, counting an unassigned standby or warm-up task as active too. It may have been
/// promoted in a lost response, so the active task is not released while the member still reports it.
fn with_promoted(owned: &Tasks, assigned: &PartitionEpochs<AssignedSubtopology>) -> Tasks {
    let mut all = owned.clone();
    for (place, copies) in owned.iter().filter(|((role, _), _)| *role != TaskRole::Active) {
        for task in
            copies.iter().filter(|task| !assigned.get(place).is_some_and(|has| has.contains_key(task)))
        {
            all.entry(as_role(place, TaskRole::Active)).or_default().insert(*task);
        }
    }
    all
}

/// The same subtopology in another role.
fn as_role((_, part): &AssignedSubtopology, role: TaskRole) -> AssignedSubtopology {
    (role, part.clone())
}

/// Returns the target plus the member's standby and warm-up tasks that are to become active.
fn with_copies(target: &Tasks, assigned: &PartitionEpochs<AssignedSubtopology>) -> Tasks {
    let mut all = target.clone();
    for (place, copies) in assigned.iter().filter(|((role, _), _)| *role != TaskRole::Active) {
        if let Some(active) = target.get(&as_role(place, TaskRole::Active)) {
            let kept = copies.keys().filter(|task| active.contains(*task));
            all.entry(place.clone()).or_default().extend(kept);
        }
    }
    all
}

/// Drops the standby and warm-up tasks that the member has as active.
fn drop_copies(assigned: &mut PartitionEpochs<AssignedSubtopology>) {
    let active = assigned.iter().filter(|((role, _), _)| *role == TaskRole::Active);
    let active: Vec<(AssignedSubtopology, Vec<i32>)> = active
        .flat_map(|(place, tasks)| {
            [TaskRole::Standby, TaskRole::Warmup]
                .map(|role| (as_role(place, role), tasks.keys().copied().collect()))
        })
        .collect();
    for (place, tasks) in active {
        if let Some(copies) = assigned.get_mut(&place) {
            copies.retain(|task, _| !tasks.contains(task));
        }
    }
    assigned.retain(|_, tasks| !tasks.is_empty());
}

/// Demotes revoked active tasks to standby where the target has them as standby.
fn keep_copies(
    next: &mut Current<AssignedSubtopology>,
    target: &Tasks,
    is_free: impl Fn(&AssignedSubtopology, i32) -> bool,
) {
    for (place, tasks) in next.revoking.iter().filter(|((role, _), _)| *role == TaskRole::Active) {
        let place = as_role(place, TaskRole::Standby);
        let Some(copies) = target.get(&place) else { continue };
        let kept = tasks.keys().filter(|task| copies.contains(*task) && is_free(&place, **task));
        let kept: Vec<(i32, i32)> = kept.map(|task| (*task, 0)).collect();
        if !kept.is_empty() {
            next.assigned.entry(place).or_default().extend(kept);
        }
    }
}
