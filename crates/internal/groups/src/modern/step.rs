//! [`Step`]: the atomic update that a heartbeat or timer makes to a group.

use ottla_base::mutant;
use ottla_protocol::error_code::ErrorCode;

use super::change::{Change, Current, MemberState, TargetEpoch};
use super::group::ModernGroup;
use super::kind::{GroupMetadata, Kind};
use super::reconcile::{Reconciler, UnknownMemberState};
use super::request::RequestError;
use super::topics::Topics;
use crate::api::Record;

/// An update to a member's rebalance timer, which removes the member if it does not revoke partitions in
/// time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RebalanceTimer {
    /// Leave the timer as it is.
    Unchanged,
    /// Start or restart the timer.
    Start {
        /// The member's rebalance timeout.
        timeout_ms: i32,
    },
    /// Cancel the timer.
    Stop,
}

/// One atomic update of a group, already applied in memory (compare Kafka's `CoordinatorResult`).
#[derive(Debug, Clone, PartialEq)]
pub struct Step<K: Kind> {
    /// The records to write as one batch. The response must wait until they are committed.
    pub records: Vec<Record>,
    /// The changes to pass to [`ModernGroup::roll_back`] if the write fails.
    pub undo: Vec<Change<K>>,
    /// The heartbeat response.
    pub response: K::Response,
    /// The update to the rebalance timer of the member that sent the heartbeat.
    pub rebalance_timer: RebalanceTimer,
    /// Follow-up work outside the group.
    pub task: K::Task,
}

/// Returns whether less than `interval_ms` has passed since `since_ms`, where 0 means never. A future
/// timestamp comes from a wrong clock, on this or the previous coordinator, and is not waited for.
pub(crate) fn is_within(since_ms: i64, interval_ms: i64, wall_ms: i64) -> bool {
    let has_begun = since_ms <= wall_ms || mutant::is("clock-believed");
    since_ms != 0 && has_begun && wall_ms < since_ms.saturating_add(interval_ms)
}

/// A step under construction. It applies each change and collects the record and the undo entry.
pub(crate) struct StepBuilder<'a, K: Kind> {
    pub(crate) group: &'a mut ModernGroup<K>,
    records: Vec<Record>,
    undo: Vec<Change<K>>,
}

impl<'a, K: Kind> StepBuilder<'a, K> {
    pub(crate) fn of(group: &'a mut ModernGroup<K>) -> StepBuilder<'a, K> {
        StepBuilder { group, records: Vec::new(), undo: Vec::new() }
    }

    pub(crate) fn write(&mut self, change: Change<K>) {
        self.records.push(change.record(&self.group.id));
        self.undo.push(self.group.apply(change));
    }

    /// Finishes the step with a default response.
    pub(crate) fn done(mut self) -> Step<K> {
        self.undo.reverse();
        Step {
            records: self.records,
            undo: self.undo,
            response: K::Response::default(),
            rebalance_timer: RebalanceTimer::Unchanged,
            task: K::Task::default(),
        }
    }

    /// Rolls the step back because a member is in an unknown state, and returns the error that fences it.
    pub(crate) fn abort(mut self) -> RequestError {
        self.undo.reverse();
        self.group.roll_back(self.undo);
        let message = format!(
            "The {} group member is in a unknown state. The member must abandon all its partitions and rejoin.",
            K::NAME
        );
        RequestError { error: ErrorCode::FencedMemberEpoch, message }
    }

    /// Removes a member, which releases its partitions immediately.
    pub(crate) fn remove(&mut self, member: &str) {
        self.write(Change::Current(member.to_owned(), None));
        self.write(Change::Target(member.to_owned(), None));
        self.write(Change::Member(member.to_owned(), None));
    }

    /// Deletes the state that no member needs any more.
    pub(crate) fn forget_unused(&mut self) {
        for unused in self.group.own.unused(&self.group.members) {
            self.write(Change::Own(unused));
        }
    }

    pub(crate) fn raise_epoch(&mut self, metadata_hash: i64) {
        let epoch = self.group.epoch() + 1;
        self.begin_epoch(self.group.metadata.in_epoch(epoch, metadata_hash));
    }

    pub(crate) fn begin_epoch(&mut self, metadata: K::Metadata) {
        if let Some(outdated) = self.group.own.outdated() {
            self.write(Change::Own(outdated));
        }
        self.write(Change::Group(Some(metadata)));
    }

    /// Bumps the group epoch if subscriptions or the metadata of subscribed topics changed.
    pub(crate) fn refresh_topics(&mut self, has_new_subscription: bool, topics: &dyn Topics) {
        if !has_new_subscription && !self.group.needs_metadata_refresh {
            return;
        }
        self.group.needs_metadata_refresh = false;
        let metadata_hash = self.group.hash(topics);
        if has_new_subscription || metadata_hash != self.group.metadata.metadata_hash() {
            self.raise_epoch(metadata_hash);
        }
    }

    /// Reconciles a member with its target. `is_free` returns whether no other member owns a partition.
    pub(crate) fn reconcile(
        &mut self,
        id: &str,
        reconciler: &Reconciler<'_, K>,
        is_free: impl Fn(&ModernGroup<K>, &K::AssignmentKey, i32) -> bool,
    ) -> Result<RebalanceTimer, UnknownMemberState> {
        let group = &self.group;
        let (current, nothing) = (group.currents.get(id), Current::default());
        let next = reconciler
            .next(current.unwrap_or(&nothing), |place, partition| is_free(group, place, partition))?;
        Ok(self.put_current(id, next))
    }

    /// Stores a member's current assignment if it changed.
    pub(crate) fn put_current(&mut self, id: &str, next: Current<K::AssignmentKey>) -> RebalanceTimer {
        let group = &self.group;
        if group.currents.get(id) == Some(&next) {
            return RebalanceTimer::Unchanged;
        }
        let timeout_ms = group.members.get(id).map_or(0, K::rebalance_timeout_ms);
        let timer = match next.state {
            MemberState::UnrevokedPartitions => RebalanceTimer::Start { timeout_ms },
            _ => RebalanceTimer::Stop,
        };
        self.write(Change::Current(id.to_owned(), Some(next)));
        timer
    }
}

impl<K: Kind> ModernGroup<K> {
    /// Removes a member that left or timed out. Returns `None` if it is not in the group.
    pub fn remove_member(&mut self, member: &str, topics: &dyn Topics) -> Option<Step<K>> {
        self.has_member(member).then(|| self.remove_members([member], topics))
    }

    /// Removes several members with a single epoch bump.
    pub(crate) fn remove_members<'a>(
        &mut self,
        members: impl IntoIterator<Item = &'a str>,
        topics: &dyn Topics,
    ) -> Step<K> {
        let mut step = StepBuilder::of(self);
        members.into_iter().for_each(|member| step.remove(member));
        step.forget_unused();
        let metadata_hash = match K::IS_READ_FOR_MEMBERS {
            true => step.group.hash(topics),
            false => step.group.metadata.metadata_hash(),
        };
        step.raise_epoch(metadata_hash);
        if K::IS_ASSIGNED_WHEN_EMPTY && step.group.members.is_empty() {
            let assignment_epoch = step.group.epoch();
            step.write(Change::TargetEpoch(Some(TargetEpoch { assignment_epoch, assignment_timestamp: 0 })));
        }
        Step { rebalance_timer: RebalanceTimer::Stop, ..step.done() }
    }
}
