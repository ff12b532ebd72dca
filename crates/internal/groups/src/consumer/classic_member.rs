//! JoinGroup, SyncGroup and Heartbeat for classic-protocol members of a consumer group.
//!
//! These members reconcile like the others. Their generation is their member epoch, and each reconciliation
//! step is a rebalance that involves only that member.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_base::sort::StableSort;
use ottla_protocol::coordinator_records::consumer_group_member_metadata_value::{
    ClassicMemberMetadata, ClassicProtocol,
};
use ottla_protocol::error_code::ErrorCode;
use uuid::Uuid;

use super::group::ConsumerGroup;
use super::request::ConsumerConfig;
use super::step::{Step, SubscriptionChange, new_member};
use crate::member::Protocol;
use crate::modern::{
    MemberState, PartitionEpochs, Sender, StepBuilder, Topics, UnknownMemberState, collected,
};
use crate::subscription;

/// A JoinGroup request to a consumer group.
pub(crate) struct ClassicJoin<'a> {
    pub(crate) sender: Sender<'a>,
    pub(crate) member: &'a str,
    /// The member had no id before this join.
    pub(crate) is_new: bool,
    pub(crate) instance: Option<&'a str>,
    /// Whether this join downgrades the group to a classic group.
    pub(crate) is_last: bool,
    pub(crate) protocols: &'a [Protocol],
    pub(crate) session_timeout_ms: i32,
    pub(crate) rebalance_timeout_ms: i32,
}

impl ConsumerGroup {
    fn classic(&self, member: &str) -> Option<&ClassicMemberMetadata> {
        self.members.get(member)?.classic_member_metadata.as_ref()
    }

    /// Returns whether all members except `leaving` use the classic protocol.
    pub(crate) fn is_classic_without(&self, leaving: &[&str]) -> bool {
        let mut others = self.members.iter().filter(|(id, _)| !leaving.contains(&id.as_str()));
        others.all(|(_, member)| member.classic_member_metadata.is_some())
    }

    /// Returns whether a classic static member with this instance id would replace the last consumer-protocol
    /// member.
    pub(crate) fn replaces_last(&self, instance: Option<&str>) -> bool {
        let holder = instance.and_then(|instance| self.holder(instance));
        holder.is_some_and(|holder| self.classic(holder).is_none() && self.is_classic_without(&[holder]))
    }

    /// Returns the session timeout that a classic member requested, or `None` for other members.
    pub(crate) fn own_session_timeout_ms(&self, member: &str) -> Option<i32> {
        Some(self.classic(member)?.session_timeout_ms)
    }

    pub(crate) fn rebalance_timeout_ms(&self, member: &str) -> i32 {
        self.members.get(member).map_or(0, |member| member.rebalance_timeout_ms)
    }

    /// Returns the protocol reported to a classic member as the group's: its own first choice.
    pub(crate) fn classic_protocol(&self, member: &str) -> Option<&str> {
        self.classic(member)?.supported_protocols.first().map(|protocol| &*protocol.name)
    }

    /// Returns whether a classic member can join: all classic members must support one of its protocols.
    pub(crate) fn accepts_classic(&self, protocol_type: &str, protocols: &[Protocol]) -> bool {
        let classics = || self.members.values().filter_map(|member| member.classic_member_metadata.as_ref());
        let is_shared = |protocol: &Protocol| {
            classics().all(|it| it.supported_protocols.iter().any(|known| known.name == protocol.name))
        };
        protocol_type == subscription::CONSUMER && protocols.iter().any(is_shared)
    }

    /// Handles a classic member that joins, or rejoins to reconcile.
    pub(crate) fn join_classic(
        &mut self,
        join: &ClassicJoin<'_>,
        topics: &dyn Topics,
        config: &ConsumerConfig,
    ) -> Result<Step, ErrorCode> {
        let protocol = join.protocols.first().ok_or(ErrorCode::InconsistentGroupProtocol)?;
        let parsed = subscription::subscription(&protocol.metadata);
        let parsed = parsed.map_err(|_| ErrorCode::InconsistentGroupProtocol)?;
        let holder = join.instance.and_then(|instance| self.own.instances.get(instance)).cloned();
        let replaced = match (&holder, join.instance) {
            (Some(holder), _) if holder != join.member && !join.is_new => {
                return Err(ErrorCode::FencedInstanceId);
            }
            (None, Some(_)) if !join.is_new => return Err(ErrorCode::UnknownMemberId),
            (Some(holder), _) if holder != join.member => Some(holder.clone()),
            _ => None,
        };
        let mut step = StepBuilder::of(self);
        if let Some(old) = replaced {
            step.replace(&old, join.member);
        }
        let mut member = step.group.members.get(join.member).cloned().unwrap_or_else(new_member);
        member.instance_id = join.instance.map(str::to_owned).or(member.instance_id);
        member.rack_id = parsed.rack_id.or(member.rack_id);
        member.client_id = join.sender.client_id.to_owned();
        member.client_host = join.sender.client_host.to_owned();
        member.subscribed_topic_names = parsed.topics;
        member.subscribed_topic_names.stable_sort();
        member.subscribed_topic_names.dedup();
        // The static member it replaces may have had a regex subscription; classic members have none.
        member.subscribed_topic_regex = Some(String::new());
        member.rebalance_timeout_ms = join.rebalance_timeout_ms;
        let known = |protocol: &Protocol| ClassicProtocol {
            name: protocol.name.clone(),
            metadata: protocol.metadata.clone(),
        };
        member.classic_member_metadata = Some(ClassicMemberMetadata {
            session_timeout_ms: join.session_timeout_ms,
            supported_protocols: join.protocols.iter().map(known).collect(),
        });
        let is_new = step.put_member(join.member, member) != SubscriptionChange::Unchanged;
        step.refresh_topics(is_new, topics);
        if join.is_last && step.group.epoch() > step.group.target_epoch() {
            // The group is being downgraded, so the members will compute the assignment.
            return Ok(step.done());
        }
        step.assign_partitions(join.sender.wall_ms, topics, config);
        let owned = parsed.owned_partitions.into_iter();
        let owned = collected(owned.filter_map(|it| Some((topics.topic(&it.topic)?.id, it.partitions))));
        match step.reconcile_member(join.member, Some(&owned), is_new, topics) {
            // Classic members use join and sync timeouts instead of the rebalance timer.
            Ok(_) => Ok(step.done()),
            Err(UnknownMemberState) => {
                step.abort();
                Err(ErrorCode::UnknownMemberId)
            }
        }
    }

    /// Computes a deferred target assignment. Needed only when no consumer-protocol heartbeat triggers it.
    pub(crate) fn assign_late(&mut self, wall_ms: i64, topics: &dyn Topics, config: &ConsumerConfig) -> Step {
        let mut step = StepBuilder::of(self);
        step.refresh_topics(false, topics);
        step.assign_partitions(wall_ms, topics, config);
        step.done()
    }

    /// Checks that the member exists and has not been fenced by another with its instance id.
    pub(crate) fn check_member(&self, member: &str, instance: Option<&str>) -> Result<(), ErrorCode> {
        if let Some(instance) = instance {
            match self.own.instances.get(instance) {
                None => return Err(ErrorCode::UnknownMemberId),
                Some(holder) if holder != member => return Err(ErrorCode::FencedInstanceId),
                Some(_) => {}
            }
        }
        if self.has_member(member) { Ok(()) } else { Err(ErrorCode::UnknownMemberId) }
    }

    /// Checks that the request comes from a classic member with the right generation.
    pub(crate) fn check_classic(
        &self,
        member: &str,
        instance: Option<&str>,
        generation: i32,
    ) -> Result<(), ErrorCode> {
        self.check_member(member, instance)?;
        self.classic(member).ok_or(ErrorCode::UnknownMemberId)?;
        let is_there = generation == self.member_epoch(member);
        if is_there { Ok(()) } else { Err(ErrorCode::IllegalGeneration) }
    }

    /// Returns whether a member must rejoin before it syncs, because there is a newer target assignment. A
    /// member that is revoking partitions finishes that first.
    pub(crate) fn is_behind(&self, member: &str) -> bool {
        let current = self.currents.get(member).cloned().unwrap_or_default();
        current.epoch < self.target_epoch() && current.state != MemberState::UnrevokedPartitions
    }

    /// Returns whether a classic member must rejoin: to reconcile with a newer target, to acknowledge a
    /// revocation, or to receive released partitions.
    pub(crate) fn has_to_rejoin(&self, member: &str) -> bool {
        let current = self.currents.get(member).cloned().unwrap_or_default();
        current.epoch < self.target_epoch()
            || match current.state {
                MemberState::UnrevokedPartitions => true,
                MemberState::UnreleasedPartitions => self.awaited_are_free(member, &current.assigned),
                _ => false,
            }
    }

    fn awaited_are_free(&self, member: &str, assigned: &PartitionEpochs) -> bool {
        let targets = self.targets.get(member).into_iter().flatten();
        let mut awaited = targets.flat_map(|(topic, partitions)| partitions.iter().map(|it| (*topic, *it)));
        awaited.all(|(topic, partition)| {
            assigned.get(&topic).is_some_and(|has| has.contains_key(&partition))
                || self.own.is_free_for(member, topic, partition)
        })
    }

    /// Returns a classic member's assignment, encoded for SyncGroup.
    pub(crate) fn classic_assignment(&self, member: &str, name: impl Fn(Uuid) -> Option<String>) -> Bytes {
        let held = self.currents.get(member).map(|current| &current.assigned);
        let named = held.into_iter().flatten().filter_map(|(topic, partitions)| {
            Some((name(*topic)?, partitions.keys().copied().collect::<Vec<i32>>()))
        });
        let protocol = self.classic(member).and_then(|it| it.supported_protocols.first());
        let metadata = protocol.map(|protocol| protocol.metadata.clone()).unwrap_or_default();
        subscription::assign(named.collect::<BTreeMap<_, _>>(), &metadata)
    }
}
