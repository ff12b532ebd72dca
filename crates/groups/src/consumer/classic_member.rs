//! Members of a consumer group that speak the classic protocol: what JoinGroup, SyncGroup and Heartbeat mean for them.
//!
//! They follow their targets as the others do. A generation is their member epoch, and a step towards the target is a rebalance of
//! their own, of which nobody else hears.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_protocol::coordinator_records::consumer_group_member_metadata_value::{
    ClassicMemberMetadata, ClassicProtocol,
};
use ottla_protocol::error_code::ErrorCode;
use uuid::Uuid;

use super::group::ConsumerGroup;
use super::request::ConsumerConfig;
use super::step::{Step, Subscribes, new_member};
use crate::member::Protocol;
use crate::modern::{Held, Lost, MemberState, Sender, Taken, Topics, collected};
use crate::subscription;

/// A JoinGroup, as a consumer group takes it.
pub(crate) struct ClassicJoin<'a> {
    pub(crate) sender: Sender<'a>,
    pub(crate) member: &'a str,
    /// The member had no id before this join.
    pub(crate) is_new: bool,
    pub(crate) instance: Option<&'a str>,
    /// The group will be a classic one with it.
    pub(crate) is_last: bool,
    pub(crate) protocols: &'a [Protocol],
    pub(crate) session_timeout_ms: i32,
    pub(crate) rebalance_timeout_ms: i32,
}

impl ConsumerGroup {
    fn classic(&self, member: &str) -> Option<&ClassicMemberMetadata> {
        self.members.get(member)?.classic_member_metadata.as_ref()
    }

    /// Whether all members but these speak the classic protocol.
    pub(crate) fn is_classic_without(&self, leaving: &[&str]) -> bool {
        let mut others = self.members.iter().filter(|(id, _)| !leaving.contains(&id.as_str()));
        others.all(|(_, member)| member.classic_member_metadata.is_some())
    }

    /// Whether a classic member that comes back by its static id takes the place of the last one that spoke the other protocol.
    pub(crate) fn replaces_last(&self, instance: Option<&str>) -> bool {
        let holder = instance.and_then(|instance| self.holder(instance));
        holder.is_some_and(|holder| self.classic(holder).is_none() && self.is_classic_without(&[holder]))
    }

    /// How long a member may be silent that has said so itself: those of the classic protocol do.
    pub(crate) fn own_session_timeout_ms(&self, member: &str) -> Option<i32> {
        Some(self.classic(member)?.session_timeout_ms)
    }

    pub(crate) fn rebalance_timeout_ms(&self, member: &str) -> i32 {
        self.members.get(member).map_or(0, |member| member.rebalance_timeout_ms)
    }

    /// The protocol that a classic member is told to be the group's: its own first one.
    pub(crate) fn classic_protocol(&self, member: &str) -> Option<&str> {
        self.classic(member)?.supported_protocols.first().map(|protocol| &*protocol.name)
    }

    /// Whether a classic member with these protocols can be in the group: one of them is known to all classic members.
    pub(crate) fn accepts_classic(&self, protocol_type: &str, protocols: &[Protocol]) -> bool {
        let classics = || self.members.values().filter_map(|member| member.classic_member_metadata.as_ref());
        let is_shared = |protocol: &Protocol| {
            classics().all(|it| it.supported_protocols.iter().any(|known| known.name == protocol.name))
        };
        protocol_type == subscription::CONSUMER && protocols.iter().any(is_shared)
    }

    /// A classic member joins, or comes back to follow its target.
    pub(crate) fn join_classic(
        &mut self,
        join: &ClassicJoin<'_>,
        topics: &dyn Topics,
        config: &ConsumerConfig,
    ) -> Result<Step, ErrorCode> {
        let protocol = join.protocols.first().ok_or(ErrorCode::InconsistentGroupProtocol)?;
        let said = subscription::subscription(&protocol.metadata);
        let said = said.map_err(|_| ErrorCode::InconsistentGroupProtocol)?;
        let holder = join.instance.and_then(|instance| self.own.instances.get(instance)).cloned();
        let replaced = match (&holder, join.instance) {
            (Some(holder), _) if holder != join.member && !join.is_new => {
                return Err(ErrorCode::FencedInstanceId);
            }
            (None, Some(_)) if !join.is_new => return Err(ErrorCode::UnknownMemberId),
            (Some(holder), _) if holder != join.member => Some(holder.clone()),
            _ => None,
        };
        let mut step = Taken::of(self);
        if let Some(old) = replaced {
            step.replace(&old, join.member);
        }
        let mut member = step.group.members.get(join.member).cloned().unwrap_or_else(new_member);
        member.instance_id = join.instance.map(str::to_owned).or(member.instance_id);
        member.rack_id = said.rack_id.or(member.rack_id);
        member.client_id = join.sender.client_id.to_owned();
        member.client_host = join.sender.client_host.to_owned();
        member.subscribed_topic_names = said.topics;
        member.subscribed_topic_names.sort();
        member.subscribed_topic_names.dedup();
        // A member of its static id may have subscribed by an expression: this one does not.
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
        let is_new = step.put_member(join.member, member) != Subscribes::AsBefore;
        step.follow_topics(is_new, topics);
        if join.is_last && step.group.epoch() > step.group.target_epoch() {
            // The members will assign themselves.
            return Ok(step.done());
        }
        step.assign_partitions(join.sender.wall_ms, topics, config);
        let owned = said.owned_partitions.into_iter();
        let owned = collected(owned.filter_map(|it| Some((topics.topic(&it.topic)?.id, it.partitions))));
        match step.follow_target(join.member, Some(&owned), is_new, topics) {
            // Classic members have the times for joining and syncing instead.
            Ok(_) => Ok(step.done()),
            Err(Lost) => {
                step.give_up();
                Err(ErrorCode::UnknownMemberId)
            }
        }
    }

    /// Computes targets that have had to wait. Heartbeats of the other protocol see to that, where a member speaks it.
    pub(crate) fn assign_late(&mut self, wall_ms: i64, topics: &dyn Topics, config: &ConsumerConfig) -> Step {
        let mut step = Taken::of(self);
        step.follow_topics(false, topics);
        step.assign_partitions(wall_ms, topics, config);
        step.done()
    }

    /// Checks that a request comes from a member, and the one of its static id.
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

    /// Checks that a request comes from a classic member, in its generation.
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

    /// Whether a member has to join again before it syncs: there is a newer target. One that gives partitions up does that first.
    pub(crate) fn is_behind(&self, member: &str) -> bool {
        let current = self.currents.get(member).cloned().unwrap_or_default();
        current.epoch < self.target_epoch() && current.state != MemberState::UnrevokedPartitions
    }

    /// Whether a classic member is told to join again: to follow a newer target, to show that it gave partitions up, or to get
    /// those that it waited for.
    pub(crate) fn has_to_rejoin(&self, member: &str) -> bool {
        let current = self.currents.get(member).cloned().unwrap_or_default();
        current.epoch < self.target_epoch()
            || match current.state {
                MemberState::UnrevokedPartitions => true,
                MemberState::UnreleasedPartitions => self.awaited_are_free(member, &current.assigned),
                _ => false,
            }
    }

    fn awaited_are_free(&self, member: &str, assigned: &Held) -> bool {
        let targets = self.targets.get(member).into_iter().flatten();
        let mut awaited = targets.flat_map(|(topic, partitions)| partitions.iter().map(|it| (*topic, *it)));
        awaited.all(|(topic, partition)| {
            assigned.get(&topic).is_some_and(|has| has.contains_key(&partition))
                || self.own.is_free_for(member, topic, partition)
        })
    }

    /// What a classic member reads, as SyncGroup tells it.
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
