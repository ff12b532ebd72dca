//! State changes specific to consumer groups: subscription updates, assignment and reconciliation.

use ottla_base::sort::StableSort;
use ottla_protocol::messages::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;

use super::change::{Change, Consumer, MemberMetadata};
use super::request::ConsumerConfig;
use crate::modern::{
    self, Partitions, RebalanceTimer, Reconciler, Sender, StepBuilder, Topics, UnknownMemberState,
};

/// One atomic update of a consumer group.
pub type Step = modern::Step<Consumer>;

/// Returns the metadata of a new member, with no subscription.
pub(crate) fn new_member() -> MemberMetadata {
    MemberMetadata {
        instance_id: None,
        rack_id: None,
        subscribed_topic_regex: Some(String::new()),
        server_assignor: None,
        classic_member_metadata: None,
        ..Default::default()
    }
}

/// How a member's subscription differs from the one before.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SubscriptionChange {
    /// The subscription is unchanged.
    Unchanged,
    /// It has a new, unresolved regular expression, which matches nothing and triggers no assignment until it
    /// is resolved.
    UnresolvedRegex,
    /// It covers different topics.
    TopicsChanged,
}

impl StepBuilder<'_, Consumer> {
    /// Updates a member's metadata from its heartbeat.
    pub(super) fn update_member(
        &mut self,
        sender: Sender<'_>,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> SubscriptionChange {
        let id = &request.member_id;
        let mut member = self.group.members.get(id).cloned().unwrap_or_else(new_member);
        let update = |field: &mut Option<String>, new: &Option<String>| {
            if new.is_some() {
                field.clone_from(new);
            }
        };
        update(&mut member.instance_id, &request.instance_id);
        update(&mut member.rack_id, &request.rack_id);
        if request.member_epoch == 0 {
            // A static member may return without the assignor that it asked for before.
            member.server_assignor = None;
        }
        update(&mut member.server_assignor, &request.server_assignor);
        update(&mut member.subscribed_topic_regex, &request.subscribed_topic_regex);
        if request.rebalance_timeout_ms != -1 {
            member.rebalance_timeout_ms = request.rebalance_timeout_ms;
        }
        if let Some(names) = &request.subscribed_topic_names {
            member.subscribed_topic_names.clone_from(names);
            member.subscribed_topic_names.stable_sort();
            member.subscribed_topic_names.dedup();
        }
        member.client_id = sender.client_id.to_owned();
        member.client_host = sender.client_host.to_owned();
        member.classic_member_metadata = None;
        self.put_member(id, member)
    }

    /// Stores a member.
    pub(super) fn put_member(&mut self, id: &str, member: MemberMetadata) -> SubscriptionChange {
        let old = self.group.members.get(id);
        if old == Some(&member) {
            return SubscriptionChange::Unchanged;
        }
        let none = (Vec::new(), Some(String::new()));
        let (old_names, old_expression) =
            old.map_or((&none.0, &none.1), |old| (&old.subscribed_topic_names, &old.subscribed_topic_regex));
        let expression = &member.subscribed_topic_regex;
        let known = &self.group.own.expressions;
        let is_resolved = expression.as_ref().is_none_or(|it| it.is_empty() || known.contains_key(it));
        let subscribes = if *old_names != member.subscribed_topic_names {
            SubscriptionChange::TopicsChanged
        } else if old_expression == expression {
            SubscriptionChange::Unchanged
        } else if is_resolved {
            SubscriptionChange::TopicsChanged
        } else {
            SubscriptionChange::UnresolvedRegex
        };
        self.write(Change::Member(id.to_owned(), Some(member)));
        self.forget_unused();
        subscribes
    }

    /// Computes the target assignment inline, if it is due and not offloaded.
    pub(super) fn assign_partitions(&mut self, wall_ms: i64, topics: &dyn Topics, config: &ConsumerConfig) {
        let group = &*self.group;
        if group.is_assignment_due(wall_ms, config.assignment_interval_ms)
            && (!config.offloads || group.is_smaller_than(config.offload_from, topics))
        {
            let targets = group.assignment(topics, config).run();
            self.assign(wall_ms, targets);
        }
    }

    /// Reconciles the member with its target assignment.
    pub(super) fn reconcile_member(
        &mut self,
        id: &str,
        owned: Option<&Partitions>,
        has_new_subscription: bool,
        topics: &dyn Topics,
    ) -> Result<RebalanceTimer, UnknownMemberState> {
        let group = &self.group;
        let member = group.members.get(id).expect("GROUPS-28 a reconciled member exists");
        let subscribed = group.subscribed_by(member, topics);
        let mut target = group.targets.get(id).cloned().unwrap_or_default();
        target.retain(|topic, _| subscribed.contains(topic));
        let reconciler = Reconciler {
            epoch: group.target_epoch(),
            target: &target,
            new_subscription: has_new_subscription.then_some(&subscribed),
            owned,
        };
        self.reconcile(id, &reconciler, |group, topic, partition| {
            group.own.is_free_for(id, *topic, partition)
        })
    }
}
