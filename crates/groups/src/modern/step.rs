//! One step of a group: what a heartbeat or a clock changes in it.

use ottla_protocol::error_code::ErrorCode;
use ottla_records::mutant;

use super::change::{Change, Current, MemberState, TargetEpoch};
use super::group::ModernGroup;
use super::kind::{GroupMetadata, Kind};
use super::reconcile::{Aim, Lost};
use super::request::Refused;
use super::topics::Topics;
use crate::api::Record;

/// When a member that has to give partitions up is thrown out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RebalanceTimer {
    /// As it was before.
    Unchanged,
    /// So many milliseconds from now, as it has asked for.
    Start {
        /// So many.
        timeout_ms: i32,
    },
    /// Not any more.
    Stop,
}

/// One step of a group. The group has taken it already.
#[derive(Debug, Clone, PartialEq)]
pub struct Step<K: Kind> {
    /// What goes into the log, as one batch; the answer waits for it.
    pub records: Vec<Record>,
    /// For [`ModernGroup::take_back`], should the log refuse the step.
    pub undo: Vec<Change<K>>,
    /// The answer to a heartbeat.
    pub response: K::Response,
    /// For the member that the heartbeat is of.
    pub rebalance_timer: RebalanceTimer,
    /// What is to be done outside of the group then.
    pub errand: K::Errand,
}

/// Whether no more than `interval_ms` have passed since something was done; 0 for never. What lies ahead was written by a clock
/// that was wrong, here or at the coordinator before: nobody waits until that time comes.
pub(crate) fn is_within(since_ms: i64, interval_ms: i64, wall_ms: i64) -> bool {
    let has_begun = since_ms <= wall_ms || mutant::is("clock-believed");
    since_ms != 0 && has_begun && wall_ms < since_ms.saturating_add(interval_ms)
}

/// A step that is being taken.
pub(crate) struct Taken<'a, K: Kind> {
    pub(crate) group: &'a mut ModernGroup<K>,
    records: Vec<Record>,
    undo: Vec<Change<K>>,
}

impl<'a, K: Kind> Taken<'a, K> {
    pub(crate) fn of(group: &'a mut ModernGroup<K>) -> Taken<'a, K> {
        Taken { group, records: Vec::new(), undo: Vec::new() }
    }

    pub(crate) fn write(&mut self, change: Change<K>) {
        self.records.push(change.record(&self.group.id));
        self.undo.push(self.group.apply(change));
    }

    /// The step, without an answer.
    pub(crate) fn done(mut self) -> Step<K> {
        self.undo.reverse();
        Step {
            records: self.records,
            undo: self.undo,
            response: K::Response::default(),
            rebalance_timer: RebalanceTimer::Unchanged,
            errand: K::Errand::default(),
        }
    }

    /// Leaves it off, since nobody here knows the state that a member is in: the group is what it was.
    pub(crate) fn give_up(mut self) -> Refused {
        self.undo.reverse();
        self.group.take_back(self.undo);
        let message = format!(
            "The {} group member is in a unknown state. The member must abandon all its partitions and rejoin.",
            K::NAME
        );
        Refused { error: ErrorCode::FencedMemberEpoch, message }
    }

    /// A member is gone. What it had is free at once.
    pub(crate) fn remove(&mut self, member: &str) {
        self.write(Change::Current(member.to_owned(), None));
        self.write(Change::Target(member.to_owned(), None));
        self.write(Change::Member(member.to_owned(), None));
    }

    /// Forgets what nobody needs any more.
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

    /// Other wishes, or other topics behind the same ones, begin a new epoch.
    pub(crate) fn follow_topics(&mut self, has_new_wishes: bool, topics: &dyn Topics) {
        if !has_new_wishes && !self.group.doubts_topics {
            return;
        }
        self.group.doubts_topics = false;
        let metadata_hash = self.group.hash(topics);
        if has_new_wishes || metadata_hash != self.group.metadata.metadata_hash() {
            self.raise_epoch(metadata_hash);
        }
    }

    /// Brings a member closer to its target. `is_free` says whether nobody else has a partition.
    pub(crate) fn reconcile(
        &mut self,
        id: &str,
        aim: &Aim<'_, K>,
        is_free: impl Fn(&ModernGroup<K>, &K::AssignmentKey, i32) -> bool,
    ) -> Result<RebalanceTimer, Lost> {
        let group = &self.group;
        let (current, nothing) = (group.currents.get(id), Current::default());
        let next =
            aim.next(current.unwrap_or(&nothing), |place, partition| is_free(group, place, partition))?;
        Ok(self.put_current(id, next))
    }

    /// Notes where a member is by now.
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
    /// A member leaves, or has not done in time what it had to. `None` when it is gone already.
    pub fn expel(&mut self, member: &str, topics: &dyn Topics) -> Option<Step<K>> {
        self.has_member(member).then(|| self.expel_all([member], topics))
    }

    /// Members leave, and begin one new epoch together.
    pub(crate) fn expel_all<'a>(
        &mut self,
        members: impl IntoIterator<Item = &'a str>,
        topics: &dyn Topics,
    ) -> Step<K> {
        let mut step = Taken::of(self);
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
