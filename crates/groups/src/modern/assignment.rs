//! Assignments. Each is computed from a copy of what it goes by, so that a large one can be computed while its group goes on.
//!
//! Targets that come back are those of the epoch in which the copy was made, and count as if they had been noted then: who has joined
//! since waits for the next ones. So they are good as long as nobody has been given other targets, and no step was taken back.

use std::sync::Arc;

use super::change::{Change, Partitions, TargetEpoch};
use super::group::ModernGroup;
use super::kind::Kind;
use super::step::{Taken, is_within};
use super::topics::Topics;

/// The members and partitions together from which on a group is assigned elsewhere. Fewer take less than a millisecond.
pub const OFFLOAD_FROM: usize = 1_000;

/// A member, and what it was to have until now.
pub(crate) type Before<P> = (String, Option<Partitions<P>>);

/// Says what each member is to have, in their order.
type Assignor<P> = dyn Fn(&[Before<P>]) -> Vec<Partitions<P>> + Send + Sync;

/// An assignment that is still to be computed.
pub(crate) struct Assignment<K: Kind> {
    epoch: i32,
    members: Vec<Before<K::AssignmentKey>>,
    assignor: Box<Assignor<K::AssignmentKey>>,
}

/// What came of it.
pub(crate) struct Targets<K: Kind> {
    epoch: i32,
    /// Those that are not what they were, in the order of the members.
    changed: Vec<(String, Partitions<K::AssignmentKey>)>,
}

/// Tells one assignment from all others, also from those of the coordinator before.
#[derive(Debug, Clone)]
pub(crate) struct Ticket(Arc<()>);

impl PartialEq for Ticket {
    fn eq(&self, other: &Ticket) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

/// The assignment of a group that is being computed elsewhere. There is one at a time.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Assigning {
    ticket: Ticket,
    /// It goes by what is not true any more.
    is_void: bool,
}

impl<K: Kind> Assignment<K> {
    pub(crate) fn run(&self) -> Targets<K> {
        let all = self.members.iter().zip((self.assignor)(&self.members));
        let changed = all.filter(|((_, before), target)| before.as_ref() != Some(target));
        Targets { epoch: self.epoch, changed: changed.map(|((id, _), new)| (id.clone(), new)).collect() }
    }
}

impl<K: Kind> Targets<K> {
    /// What a member of the group is to have by them.
    pub(crate) fn of<'a>(
        &'a self,
        group: &'a ModernGroup<K>,
        member: &str,
    ) -> Option<&'a Partitions<K::AssignmentKey>> {
        let at = self.changed.binary_search_by(|(id, _)| id.as_str().cmp(member));
        at.ok().map(|at| &self.changed[at].1).or_else(|| group.targets.get(member))
    }
}

impl<K: Kind> ModernGroup<K> {
    /// Whether the group has changed since the targets were computed, these are old enough, and no others are on their way.
    pub(crate) fn is_assignment_due(&self, wall_ms: i64, interval_ms: i64) -> bool {
        self.epoch() > self.target_epoch()
            && self.assigning.is_none()
            && !is_within(self.targeted.assignment_timestamp, interval_ms, wall_ms)
    }

    /// Whether it has fewer members and partitions than so many.
    pub(crate) fn is_smaller_than(&self, size: usize, topics: &dyn Topics) -> bool {
        let partitions = || self.subscribed(topics).values().map(|it| it.partitions as usize).sum::<usize>();
        self.members.len() < size && self.members.len() + partitions() < size
    }

    /// The assignment of the group as it is now.
    pub(crate) fn assignment_by(
        &self,
        assignor: impl Fn(&[Before<K::AssignmentKey>]) -> Vec<Partitions<K::AssignmentKey>>
        + Send
        + Sync
        + 'static,
    ) -> Assignment<K> {
        let members = self.members.keys().map(|id| (id.clone(), self.targets.get(id).cloned()));
        Assignment { epoch: self.epoch(), members: members.collect(), assignor: Box::new(assignor) }
    }

    /// Its assignment is computed elsewhere from now on.
    pub(crate) fn begin_assigning(&mut self) -> Ticket {
        let ticket = Ticket(Arc::new(()));
        self.assigning = Some(Assigning { ticket: ticket.clone(), is_void: false });
        ticket
    }

    /// An assignment is back: whether it is still good. `None` if the group does not wait for this one.
    pub(crate) fn end_assigning(&mut self, ticket: &Ticket) -> Option<bool> {
        self.assigning.take_if(|it| it.ticket == *ticket).map(|it| !it.is_void)
    }

    /// What is being computed elsewhere is of no use any more.
    pub(super) fn void_assigning(&mut self) {
        if let Some(assigning) = &mut self.assigning {
            assigning.is_void = true;
        }
    }
}

impl<K: Kind> Taken<'_, K> {
    /// Notes new targets, of those that are members still.
    pub(crate) fn assign(&mut self, wall_ms: i64, targets: Targets<K>) {
        for (id, target) in targets.changed {
            if self.group.has_member(&id) {
                self.write(Change::Target(id, Some(target)));
            }
        }
        let targeted = TargetEpoch { assignment_epoch: targets.epoch, assignment_timestamp: wall_ms };
        self.write(Change::TargetEpoch(Some(targeted)));
    }
}
