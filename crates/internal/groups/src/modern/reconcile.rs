//! Reconciliation: moves a member to its target assignment without a partition ever having two owners
//! (Kafka's `CurrentAssignmentBuilder`).
//!
//! Partitions to revoke are removed from the member's assignment first. It receives new partitions once it
//! has acknowledged the revocation and their previous owners have released them.

use std::collections::{BTreeMap, BTreeSet};

use ottla_base::mutant;

use super::change::{Current, MemberState, PartitionEpochs, Partitions};
use super::kind::Kind;

/// The input for reconciling one member.
pub(crate) struct Reconciler<'a, K: Kind> {
    /// The epoch of the target assignment.
    pub(crate) epoch: i32,
    /// The member's target assignment, limited to its subscription.
    pub(crate) target: &'a Partitions<K::AssignmentKey>,
    /// The new subscription, if it changed. Other topics are revoked without waiting for the next target
    /// assignment.
    pub(crate) new_subscription: Option<&'a BTreeSet<K::AssignmentKey>>,
    /// The partitions that the member reports as owned, if it does.
    pub(crate) owned: Option<&'a Partitions<K::AssignmentKey>>,
}

/// The member's state is unknown to this release, so it must rejoin without partitions.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct UnknownMemberState;

impl<K: Kind> Reconciler<'_, K> {
    /// Returns whether the member cannot advance: it is up to date, or still owns partitions that it must
    /// revoke.
    pub(crate) fn stays(&self, current: &Current<K::AssignmentKey>) -> Result<bool, UnknownMemberState> {
        match current.state {
            MemberState::Stable => Ok(current.epoch == self.epoch),
            MemberState::UnrevokedPartitions => Ok(self.still_has(&current.revoking)),
            MemberState::UnreleasedPartitions => Ok(false),
            MemberState::Unknown if self.owned.is_some_and(BTreeMap::is_empty) => Ok(false),
            MemberState::Unknown => Err(UnknownMemberState),
        }
    }

    /// Computes the member's state after this heartbeat. `is_free` returns whether no other member owns a
    /// partition.
    pub(crate) fn next(
        &self,
        current: &Current<K::AssignmentKey>,
        is_free: impl Fn(&K::AssignmentKey, i32) -> bool,
    ) -> Result<Current<K::AssignmentKey>, UnknownMemberState> {
        if self.stays(current)? {
            return Ok(match self.new_subscription {
                Some(wanted) => self.without_others(current, wanted),
                None => current.clone(),
            });
        }
        let epoch = if current.state == MemberState::Unknown { self.epoch } else { current.epoch };
        Ok(self.advance(current, epoch, is_free))
    }

    /// Returns whether the client may still own one of the `revoked` partitions.
    fn still_has(&self, revoked: &PartitionEpochs<K::AssignmentKey>) -> bool {
        let has = |(place, partitions): (&K::AssignmentKey, &BTreeSet<i32>)| {
            let revoked = revoked.get(place);
            revoked.is_some_and(|revoked| partitions.iter().any(|it| revoked.contains_key(it)))
        };
        let waits = !revoked.is_empty() && !mutant::is("revocation-not-awaited");
        waits && self.owned.is_none_or(|owned| owned.iter().any(has))
    }

    fn advance(
        &self,
        current: &Current<K::AssignmentKey>,
        epoch: i32,
        is_free: impl Fn(&K::AssignmentKey, i32) -> bool,
    ) -> Current<K::AssignmentKey> {
        let is_wanted = |place: &K::AssignmentKey, partition: &i32| {
            self.target.get(place).is_some_and(|target| target.contains(partition))
        };
        let (mut assigned, revoking) = split(&current.assigned, is_wanted);
        if self.still_has(&revoking) {
            let state = MemberState::UnrevokedPartitions;
            return Current { epoch, previous_epoch: current.epoch, state, assigned, revoking };
        }
        let mut state = MemberState::Stable;
        for (place, partitions) in self.target {
            for partition in partitions {
                if assigned.get(place).is_some_and(|has| has.contains_key(partition)) {
                    continue;
                }
                if is_free(place, *partition) || mutant::is("given-while-owned") {
                    let since = K::given_in(place, self.epoch);
                    assigned.entry(place.clone()).or_default().insert(*partition, since);
                } else {
                    state = MemberState::UnreleasedPartitions;
                }
            }
        }
        Current {
            epoch: self.epoch,
            previous_epoch: current.epoch,
            state,
            assigned,
            revoking: PartitionEpochs::new(),
        }
    }

    /// Revokes the partitions of unsubscribed topics without waiting for the next target assignment.
    fn without_others(
        &self,
        current: &Current<K::AssignmentKey>,
        wanted: &BTreeSet<K::AssignmentKey>,
    ) -> Current<K::AssignmentKey> {
        let (assigned, dropped) = split(&current.assigned, |place, _| wanted.contains(place));
        if dropped.is_empty() {
            return current.clone();
        }
        let mut revoking = current.revoking.clone();
        for (place, partitions) in dropped {
            revoking.entry(place).or_default().extend(partitions);
        }
        let shrunk = Current { previous_epoch: current.epoch, assigned, ..current.clone() };
        match self.still_has(&revoking) {
            true => Current { state: MemberState::UnrevokedPartitions, revoking, ..shrunk },
            false => shrunk,
        }
    }
}

/// Splits `held` into the partitions to keep and those to revoke.
fn split<P: Ord + Clone>(
    held: &PartitionEpochs<P>,
    is_wanted: impl Fn(&P, &i32) -> bool,
) -> (PartitionEpochs<P>, PartitionEpochs<P>) {
    let (mut kept, mut gone) = (PartitionEpochs::new(), PartitionEpochs::new());
    for (place, partitions) in held {
        for (partition, epoch) in partitions {
            let side = if is_wanted(place, partition) { &mut kept } else { &mut gone };
            side.entry(place.clone()).or_default().insert(*partition, *epoch);
        }
    }
    (kept, gone)
}
