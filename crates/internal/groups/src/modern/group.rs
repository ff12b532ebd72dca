//! [`ModernGroup`]: the state stored in a group's records, and the queries on it.

use std::collections::{BTreeMap, BTreeSet};

use ottla_protocol::error_code::ErrorCode;

use super::assignment::Assigning;
use super::change::{Change, Current, MemberState, Partitions, TargetEpoch};
use super::kind::{GroupMetadata, Kind};
use super::request::{RequestError, reject};
use super::step::{RebalanceTimer, is_within};
use super::topics::{Topic, Topics, group_hash};

/// A group with server-side assignment (Kafka's `ModernGroup`).
#[derive(Debug, Clone, PartialEq)]
pub struct ModernGroup<K: Kind> {
    pub(crate) id: String,
    pub(crate) metadata: K::Metadata,
    pub(crate) targeted: TargetEpoch,
    pub(crate) members: BTreeMap<String, K::Member>,
    pub(crate) targets: BTreeMap<String, Partitions<K::AssignmentKey>>,
    pub(crate) currents: BTreeMap<String, Current<K::AssignmentKey>>,
    /// State specific to this group type.
    pub(crate) own: K,
    /// Whether topic metadata may have changed since the hash was computed.
    pub(crate) needs_metadata_refresh: bool,
    /// The offloaded assignment in progress.
    pub(crate) assigning: Option<Assigning>,
}

impl<K: Kind> ModernGroup<K> {
    /// Creates an empty group that has no records yet.
    pub fn new(id: impl Into<String>) -> ModernGroup<K> {
        ModernGroup {
            id: id.into(),
            metadata: K::Metadata::default().in_epoch(1, 0),
            targeted: TargetEpoch { assignment_epoch: 1, assignment_timestamp: 0 },
            members: BTreeMap::new(),
            targets: BTreeMap::new(),
            currents: BTreeMap::new(),
            own: K::default(),
            needs_metadata_refresh: true,
            assigning: None,
        }
    }

    /// Returns the group id.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns the group epoch, which increases whenever members, subscriptions or topic metadata change.
    pub fn epoch(&self) -> i32 {
        self.metadata.epoch()
    }

    /// Returns the epoch of the target assignment.
    pub fn target_epoch(&self) -> i32 {
        self.targeted.assignment_epoch
    }

    /// Returns whether the group has no members.
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Returns the number of members.
    pub(crate) fn member_count(&self) -> usize {
        self.members.len()
    }

    /// Returns whether `member` is in the group.
    pub fn has_member(&self, member: &str) -> bool {
        self.members.contains_key(member)
    }

    /// Returns a member's epoch, or 0 if it is unknown.
    pub fn member_epoch(&self, member: &str) -> i32 {
        self.currents.get(member).map_or(0, |current| current.epoch)
    }

    /// Returns Kafka's name for the group state.
    pub fn state(&self) -> &'static str {
        let is_there = |member: &String| {
            let current = self.currents.get(member);
            current.is_some_and(|it| it.state == MemberState::Stable && it.epoch == self.target_epoch())
        };
        if self.is_empty() {
            "Empty"
        } else if let Some(own) = self.own.state(&self.metadata) {
            own
        } else if self.epoch() > self.target_epoch() {
            "Assigning"
        } else if self.members.keys().all(is_there) {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    /// Returns whether the group subscribes to `topic`.
    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        self.own.reads(&self.members, topic)
    }

    /// Reports changed topics. If the group uses one of them, its next heartbeat refreshes the topic
    /// metadata.
    pub fn topics_changed<'a>(&mut self, changed: impl IntoIterator<Item = &'a str>) {
        let needs = |topic: &str| self.own.topic_names(&self.members).any(|name| name == topic);
        self.needs_metadata_refresh = self.needs_metadata_refresh || changed.into_iter().any(needs);
    }

    /// Returns the existing topics that the group uses.
    pub(crate) fn subscribed(&self, topics: &dyn Topics) -> BTreeMap<&str, Topic> {
        let names: BTreeSet<&str> = self.own.topic_names(&self.members).collect();
        names.into_iter().filter_map(|name| Some((name, topics.topic(name)?))).collect()
    }

    /// Computes the metadata hash of the group's topics.
    pub(crate) fn hash(&self, topics: &dyn Topics) -> i64 {
        group_hash(&self.subscribed(topics))
    }

    /// Applies `change`, whether replayed or about to be written, and returns the change that undoes it.
    pub fn apply(&mut self, change: Change<K>) -> Change<K> {
        if matches!(change, Change::Target(_, Some(_)) | Change::TargetEpoch(_)) {
            self.invalidate_assigning();
        }
        match change {
            Change::Group(new) => {
                Change::Group(Some(std::mem::replace(&mut self.metadata, new.unwrap_or_default())))
            }
            Change::TargetEpoch(new) => {
                Change::TargetEpoch(Some(std::mem::replace(&mut self.targeted, new.unwrap_or_default())))
            }
            Change::Member(member, new) => {
                let old = replace(&mut self.members, &member, new);
                self.own.member_changed(&member, old.as_ref(), self.members.get(&member));
                Change::Member(member, old)
            }
            Change::Target(member, new) => {
                let old = replace(&mut self.targets, &member, new);
                Change::Target(member, old)
            }
            Change::Current(member, new) => {
                let old = replace(&mut self.currents, &member, new);
                self.own.current_changed(&member, old.as_ref(), self.currents.get(&member));
                Change::Current(member, old)
            }
            Change::Own(own) => Change::Own(self.own.apply(own)),
        }
    }

    /// Rolls back a step whose write failed.
    pub fn roll_back(&mut self, undo: Vec<Change<K>>) {
        if !undo.is_empty() {
            self.invalidate_assigning();
        }
        undo.into_iter().for_each(|change| drop(self.apply(change)));
        // The step may have been the one that refreshed the topic metadata.
        self.needs_metadata_refresh = true;
        self.own.step_taken_back();
    }

    /// Returns a copy of the group with only its persistent state.
    pub(crate) fn logged(&self) -> ModernGroup<K> {
        let mut group = self.clone();
        group.roll_back(Vec::new());
        group.own.forget_unlogged();
        group.assigning = None;
        group
    }

    /// Returns the tombstones that delete the group. Members come first, so that every prefix can be
    /// replayed.
    pub fn tombstones(&self) -> Vec<Change<K>> {
        let [before, behind] = self.own.tombstones();
        let mut all: Vec<Change<K>> = Vec::new();
        all.extend(self.currents.keys().map(|member| Change::Current(member.clone(), None)));
        all.extend(self.targets.keys().map(|member| Change::Target(member.clone(), None)));
        all.push(Change::TargetEpoch(None));
        all.extend(self.members.keys().map(|member| Change::Member(member.clone(), None)));
        all.extend(before.into_iter().map(Change::Own));
        all.push(Change::Group(None));
        all.extend(behind.into_iter().map(Change::Own));
        all
    }

    /// Returns whether a member has a revocation that it has not acknowledged.
    pub(crate) fn is_revoking(&self, member: &str) -> bool {
        self.currents.get(member).is_some_and(|current| current.state == MemberState::UnrevokedPartitions)
    }

    /// Returns a shortened heartbeat interval for a member, if one applies: while it waits for an assignment,
    /// shortly after an assignment (members often join or leave in succession), or when another member
    /// `is_missing`. `spacing_ms` is the assignment interval.
    pub(crate) fn next_heartbeat_ms(
        &self,
        member: &str,
        wall_ms: i64,
        spacing_ms: i64,
        default_ms: i64,
        is_missing: bool,
    ) -> Option<i64> {
        let (prepares, since_ms) = (self.own.prepares()?, self.targeted.assignment_timestamp);
        let soonest_ms = default_ms / 10;
        if self.epoch() > self.target_epoch() {
            let due_ms = since_ms.saturating_add(spacing_ms).saturating_sub(wall_ms);
            return Some(if is_within(since_ms, spacing_ms, wall_ms) {
                due_ms.max(soonest_ms)
            } else {
                soonest_ms
            });
        }
        // After this long the wait may be indefinite, so members return to the normal interval.
        let is_new = is_within(since_ms, default_ms.saturating_mul(6), wall_ms);
        let current = self.currents.get(member);
        let waits = current.is_some_and(|current| current.state == MemberState::UnreleasedPartitions);
        match is_new && (prepares || waits) {
            true => Some(soonest_ms),
            false => (is_new || is_missing).then_some(default_ms / 5),
        }
    }

    /// Returns every member with its own session timeout, if it has one, and its rebalance timer.
    pub(crate) fn member_timers(&self) -> impl Iterator<Item = (&str, Option<i32>, RebalanceTimer)> {
        self.members.iter().map(|(id, member)| {
            let classic_ms = K::classic_session_ms(member);
            let timer = match self.is_revoking(id) && classic_ms.is_none() {
                true => RebalanceTimer::Start { timeout_ms: K::rebalance_timeout_ms(member) },
                false => RebalanceTimer::Unchanged,
            };
            (id.as_str(), classic_ms, timer)
        })
    }

    /// Checks that `member` is in the group.
    pub(crate) fn check_known(&self, member: &str) -> Result<(), RequestError> {
        if self.has_member(member) {
            return Ok(());
        }
        reject(ErrorCode::UnknownMemberId, format!("Member {member} is not a member of group {}.", self.id))
    }

    /// Checks that the group can take another member.
    pub(crate) fn check_size(&self, max_size: usize) -> Result<(), RequestError> {
        if self.members.len() < max_size {
            return Ok(());
        }
        reject(
            ErrorCode::GroupMaxSizeReached,
            format!("The {} group has reached its maximum capacity of {max_size} members.", K::NAME),
        )
    }

    /// Checks a member's epoch. The previous epoch is accepted if `lost` confirms that the member missed the
    /// last response.
    pub(crate) fn check_epoch(
        &self,
        member: &str,
        epoch: i32,
        lost: impl FnOnce(&Current<K::AssignmentKey>) -> bool,
    ) -> Result<(), RequestError> {
        self.check_known(member)?;
        let nothing = Current::default();
        let current = self.currents.get(member).unwrap_or(&nothing);
        let known = current.epoch;
        if epoch == known || (epoch < known && epoch == current.previous_epoch && lost(current)) {
            return Ok(());
        }
        let than = if epoch > known { "greater" } else { "smaller" };
        reject(
            ErrorCode::FencedMemberEpoch,
            format!(
                "The {} group member has a {than} member epoch ({epoch}) than the one known by the group coordinator ({known}). The member must abandon all its partitions and rejoin.",
                K::NAME
            ),
        )
    }
}

fn replace<V>(all: &mut BTreeMap<String, V>, key: &str, new: Option<V>) -> Option<V> {
    match new {
        Some(new) => all.insert(key.to_owned(), new),
        None => all.remove(key),
    }
}
