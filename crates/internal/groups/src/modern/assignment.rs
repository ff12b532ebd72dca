//! Target assignment computation. It works on a snapshot, so a large group can be assigned in the background.
//!
//! The result belongs to the snapshot's epoch and is treated as if it had been stored then; members that
//! joined since wait for the next one. It stays valid unless a target assignment was changed or a step was
//! rolled back in the meantime.

use std::sync::Arc;

use super::change::{Change, Partitions, TargetEpoch};
use super::group::ModernGroup;
use super::kind::Kind;
use super::step::{StepBuilder, is_within};
use super::topics::Topics;

/// The sum of members and partitions at which assignment is offloaded. Smaller groups take less than a
/// millisecond.
pub const OFFLOAD_FROM: usize = 1_000;

/// A member id and its previous target assignment.
pub(crate) type PreviousTarget<P> = (String, Option<Partitions<P>>);

/// A function that computes each member's target assignment, in member order.
type Assignor<P> = dyn Fn(&[PreviousTarget<P>]) -> Vec<Partitions<P>> + Send + Sync;

/// An assignment that is still to be computed.
pub(crate) struct Assignment<K: Kind> {
    epoch: i32,
    members: Vec<PreviousTarget<K::AssignmentKey>>,
    assignor: Box<Assignor<K::AssignmentKey>>,
}

/// A computed target assignment.
pub(crate) struct Targets<K: Kind> {
    epoch: i32,
    /// The targets that changed, in member order.
    changed: Vec<(String, Partitions<K::AssignmentKey>)>,
}

/// Identifies one offloaded assignment, even across coordinator reloads.
#[derive(Debug, Clone)]
pub(crate) struct Ticket(Arc<()>);

impl PartialEq for Ticket {
    fn eq(&self, other: &Ticket) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

/// A group's offloaded assignment in progress. There is at most one.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Assigning {
    ticket: Ticket,
    /// Whether its snapshot is stale.
    is_stale: bool,
}

impl<K: Kind> Assignment<K> {
    pub(crate) fn run(&self) -> Targets<K> {
        let all = self.members.iter().zip((self.assignor)(&self.members));
        let changed = all.filter(|((_, before), target)| before.as_ref() != Some(target));
        Targets { epoch: self.epoch, changed: changed.map(|((id, _), new)| (id.clone(), new)).collect() }
    }
}

impl<K: Kind> Targets<K> {
    /// Returns a member's target assignment under this result.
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
    /// Returns whether the target assignment is outdated, the assignment interval has passed, and none is
    /// being computed.
    pub(crate) fn is_assignment_due(&self, wall_ms: i64, interval_ms: i64) -> bool {
        self.epoch() > self.target_epoch()
            && self.assigning.is_none()
            && !is_within(self.targeted.assignment_timestamp, interval_ms, wall_ms)
    }

    /// Returns whether the sum of members and partitions is below `size`.
    pub(crate) fn is_smaller_than(&self, size: usize, topics: &dyn Topics) -> bool {
        let partitions = || self.subscribed(topics).values().map(|it| it.partitions as usize).sum::<usize>();
        self.members.len() < size && self.members.len() + partitions() < size
    }

    /// Takes a snapshot of the group for `assignor` to run on.
    pub(crate) fn assignment_by(
        &self,
        assignor: impl Fn(&[PreviousTarget<K::AssignmentKey>]) -> Vec<Partitions<K::AssignmentKey>>
        + Send
        + Sync
        + 'static,
    ) -> Assignment<K> {
        let members = self.members.keys().map(|id| (id.clone(), self.targets.get(id).cloned()));
        Assignment { epoch: self.epoch(), members: members.collect(), assignor: Box::new(assignor) }
    }

    /// Marks an offloaded assignment as started.
    pub(crate) fn begin_assigning(&mut self) -> Ticket {
        let ticket = Ticket(Arc::new(()));
        self.assigning = Some(Assigning { ticket: ticket.clone(), is_stale: false });
        ticket
    }

    /// Ends an offloaded assignment and returns whether its result is still valid, or `None` if the ticket is
    /// not the current one.
    pub(crate) fn end_assigning(&mut self, ticket: &Ticket) -> Option<bool> {
        self.assigning.take_if(|it| it.ticket == *ticket).map(|it| !it.is_stale)
    }

    /// Invalidates the offloaded assignment in progress.
    pub(super) fn invalidate_assigning(&mut self) {
        if let Some(assigning) = &mut self.assigning {
            assigning.is_stale = true;
        }
    }
}

impl<K: Kind> StepBuilder<'_, K> {
    /// Stores new target assignments, skipping members that have left.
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
