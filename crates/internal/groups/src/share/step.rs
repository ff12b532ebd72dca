//! State changes specific to share groups: member updates, assignment and share state initialization.

use std::collections::{BTreeMap, BTreeSet};

use ottla_base::sort::StableSort;
use ottla_protocol::coordinator_records::share_group_member_metadata_value::ShareGroupMemberMetadataValue;
use ottla_protocol::messages::share_group_heartbeat_request::ShareGroupHeartbeatRequest;
use uuid::Uuid;

use super::assignor::{Subscriber, assign};
use super::change::{Change, Share, StatePartitions, TopicState};
use super::group::{ShareConfig, ShareGroup};
use crate::modern::{self, Assignment, Partitions, Reconciler, Sender, StepBuilder, Topics, is_within};

/// Partitions to initialize in the share coordinator with InitializeShareGroupState.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PartitionsToInitialize {
    /// The group epoch, sent as the state epoch.
    pub state_epoch: i32,
    /// Topic id, partition and start offset. With -1, the group's configuration decides the start offset.
    pub partitions: Vec<(Uuid, i32, i64)>,
}

/// One atomic update of a share group.
pub type Step = modern::Step<Share>;

impl StepBuilder<'_, Share> {
    /// Updates a member's metadata from its heartbeat. Returns whether its subscription changed.
    pub(super) fn update_member(&mut self, sender: Sender<'_>, request: &ShareGroupHeartbeatRequest) -> bool {
        let old = self.group.members.get(&request.member_id);
        let mut member = old
            .cloned()
            .unwrap_or_else(|| ShareGroupMemberMetadataValue { rack_id: None, ..Default::default() });
        if request.rack_id.is_some() {
            member.rack_id.clone_from(&request.rack_id);
        }
        if let Some(names) = &request.subscribed_topic_names {
            member.subscribed_topic_names.clone_from(names);
            member.subscribed_topic_names.stable_sort();
            member.subscribed_topic_names.dedup();
        }
        member.client_id = sender.client_id.to_owned();
        member.client_host = sender.client_host.to_owned();
        if old == Some(&member) {
            return false;
        }
        let is_new = old.is_none_or(|old| old.subscribed_topic_names != member.subscribed_topic_names);
        self.write(Change::Member(request.member_id.clone(), Some(member)));
        is_new
    }

    /// Returns whether an assignable partition is in no target assignment and no new assignment is pending.
    pub(super) fn has_unread(&self, topics: &dyn Topics) -> bool {
        if self.group.epoch() > self.group.target_epoch() {
            return false;
        }
        let mut unread = self.group.readable(topics);
        for (topic, read) in self.group.targets.values().flatten() {
            let Some(all) = unread.get_mut(topic) else { continue };
            for partition in read {
                all.remove(partition);
            }
        }
        unread.values().any(|all| !all.is_empty())
    }

    /// Computes the target assignment inline, if it is due and not offloaded.
    pub(super) fn assign_partitions(&mut self, wall_ms: i64, topics: &dyn Topics, config: &ShareConfig) {
        let group = &*self.group;
        if group.is_assignment_due(wall_ms, config.assignment_interval_ms)
            && (!config.offloads || group.is_smaller_than(config.offload_from, topics))
        {
            let targets = group.assignment(topics).run();
            self.assign(wall_ms, targets);
        }
    }

    /// Gives the member its whole target assignment; share groups need no revocation step.
    pub(super) fn reconcile_member(&mut self, id: &str, has_new_epoch: bool, topics: &dyn Topics) {
        let group = &self.group;
        let wanted = group.members.get(id).map(|member| wanted(member, topics)).unwrap_or_default();
        let mut target = group.targets.get(id).cloned().unwrap_or_default();
        target.retain(|topic, _| wanted.contains(topic));
        let reconciler = Reconciler {
            epoch: group.target_epoch(),
            target: &target,
            new_subscription: has_new_epoch.then_some(&wanted),
            owned: Some(&Partitions::new()),
        };
        self.reconcile(id, &reconciler, |_, _, _| true)
            .expect("GROUPS-34 a share group's member is in a known state");
    }

    /// Returns the subscribed partitions that need initialization, including those whose initialization has
    /// timed out.
    pub(super) fn begin_new(
        &mut self,
        wall_ms: i64,
        topics: &dyn Topics,
        config: &ShareConfig,
    ) -> PartitionsToInitialize {
        let since_ms = self.group.own.initializing_since_ms;
        let is_late = !is_within(since_ms, config.initialize_retry_interval_ms, wall_ms);
        let mut state = self.group.own.state.clone().unwrap_or_default();
        let mut fresh: BTreeMap<Uuid, TopicState> = BTreeMap::new();
        for (name, topic) in self.group.subscribed(topics) {
            if state.deleting.contains_key(&topic.id) {
                continue;
            }
            let has = |of: &BTreeMap<Uuid, TopicState>, partition: &i32| {
                of.get(&topic.id).is_some_and(|it| it.partitions.contains(partition))
            };
            let is_new = |partition: &i32| {
                !has(&state.initialized, partition) && (is_late || !has(&state.initializing, partition))
            };
            let partitions: BTreeSet<i32> = (0..topic.partitions).filter(is_new).collect();
            if !partitions.is_empty() {
                fresh.insert(topic.id, TopicState { name: name.to_owned(), partitions });
            }
        }
        for (topic, new) in fresh.iter().filter(|(topic, _)| !state.initialized.contains_key(*topic)) {
            let count = new.partitions.last().map_or(0, |last| last + 1);
            self.group.own.first_counts.entry(*topic).or_insert(count);
        }
        // Every record of an added partition was written after the group subscribed, so `share.auto.offset.reset` must not
        // skip it (KAFKA-20742).
        let counts = self.group.own.first_counts.clone();
        let start = |topic, partition| match counts.get(&topic) {
            Some(count) if partition < *count => -1,
            _ => 0,
        };
        self.begin(wall_ms, &mut state, fresh, start)
    }

    /// Marks partitions as initializing.
    pub(super) fn begin(
        &mut self,
        wall_ms: i64,
        state: &mut StatePartitions,
        fresh: BTreeMap<Uuid, TopicState>,
        start: impl Fn(Uuid, i32) -> i64,
    ) -> PartitionsToInitialize {
        if fresh.is_empty() {
            return PartitionsToInitialize::default();
        }
        let mut begin = PartitionsToInitialize { state_epoch: self.group.epoch(), partitions: Vec::new() };
        for (topic, new) in fresh {
            let places = new.partitions.iter().map(|partition| (topic, *partition, start(topic, *partition)));
            begin.partitions.extend(places);
            let known = state.initializing.entry(topic).or_default();
            known.name = new.name;
            known.partitions.extend(new.partitions);
        }
        self.group.own.initializing_since_ms = wall_ms;
        if self.group.own.state.as_ref() != Some(&*state) {
            self.write(Change::Own(Some(state.clone())));
        }
        begin
    }
}

impl ShareGroup {
    /// Returns the assignable partitions: subscribed, existing and initialized.
    fn readable(&self, topics: &dyn Topics) -> Partitions {
        let known = self.initialized();
        let subscribed = self.subscribed(topics);
        let there = subscribed.values().filter_map(|topic| {
            let there = known.get(&topic.id)?.range(..topic.partitions).copied().collect::<BTreeSet<i32>>();
            Some((topic.id, there))
        });
        there.filter(|(_, partitions)| !partitions.is_empty()).collect()
    }

    /// Prepares the computation of the next target assignment.
    pub(crate) fn assignment(&self, topics: &dyn Topics) -> Assignment<Share> {
        let readable = self.readable(topics);
        let wanted: Vec<BTreeSet<Uuid>> = self.members.values().map(|it| wanted(it, topics)).collect();
        self.assignment_by(move |members| {
            let nothing = Partitions::new();
            let members = members.iter().zip(&wanted).map(|((_, target), topics)| Subscriber {
                topics,
                target: target.as_ref().unwrap_or(&nothing),
            });
            assign(&members.collect::<Vec<_>>(), &readable)
        })
    }
}

/// Returns the ids of the existing topics that a member subscribes to.
fn wanted(member: &ShareGroupMemberMetadataValue, topics: &dyn Topics) -> BTreeSet<Uuid> {
    let names = member.subscribed_topic_names.iter();
    names.filter_map(|name| topics.topic(name)).map(|topic| topic.id).collect()
}
