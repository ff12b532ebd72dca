//! A member that has a task, and is to have it in another role, keeps the task's state: it does not close the task in between.
//!
//! * A copy of a task that it is to be active for, standby or warm-up, stays until it is active: nobody else is then.
//! * What it is active for, and is to have a copy of, it has as that at once; only then others may be active for it.

use ottla_records::mutant;

use super::kind::{AssignedSubtopology, Streams, TaskRole, Tasks};
use crate::modern::{Aim, Current, Held, Lost};

/// Where a member is after this heartbeat, as [`Aim::next`] says without what is particular to tasks.
pub(super) fn next(
    aim: &Aim<'_, Streams>,
    current: &Current<AssignedSubtopology>,
    is_free: impl Fn(&AssignedSubtopology, i32) -> bool,
) -> Result<Current<AssignedSubtopology>, Lost> {
    let owned = aim.owned.map(|owned| with_promoted(owned, &current.assigned));
    let aim = Aim { owned: owned.as_ref(), ..*aim };
    if aim.stays(current)? {
        return Ok(current.clone());
    }
    let target = with_copies(aim.target, &current.assigned);
    let mut next = Aim { target: &target, ..aim }.next(current, &is_free)?;
    if !mutant::is("copy-outlives-its-use") {
        drop_copies(&mut next.assigned);
    }
    keep_copies(&mut next, aim.target, is_free);
    Ok(next)
}

/// Whether a member that is told to have `assigned` has lost nothing of `owned`: what was a copy may be active by now.
pub(super) fn covers(assigned: &Held<AssignedSubtopology>, owned: &Tasks) -> bool {
    owned.iter().all(|(place, tasks)| {
        let kept = [assigned.get(place), assigned.get(&as_role(place, TaskRole::Active))];
        tasks.iter().all(|task| kept.iter().flatten().any(|has| has.contains_key(task)))
    })
}

/// What a member says that it has. A copy that it is not to have may have become active by an answer that was lost: as long as it has the
/// one, it has not given up the other.
fn with_promoted(owned: &Tasks, assigned: &Held<AssignedSubtopology>) -> Tasks {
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

/// The target, and the copies that a member has of tasks which it is to be active for.
fn with_copies(target: &Tasks, assigned: &Held<AssignedSubtopology>) -> Tasks {
    let mut all = target.clone();
    for (place, copies) in assigned.iter().filter(|((role, _), _)| *role != TaskRole::Active) {
        if let Some(active) = target.get(&as_role(place, TaskRole::Active)) {
            let kept = copies.keys().filter(|task| active.contains(*task));
            all.entry(place.clone()).or_default().extend(kept);
        }
    }
    all
}

/// Who is active for a task needs no copy of it.
fn drop_copies(assigned: &mut Held<AssignedSubtopology>) {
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

/// What a member is to be active for no more it keeps a copy of, if it is to have one.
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
