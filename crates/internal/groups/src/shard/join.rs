//! JoinGroup: admits members, assigns member ids and triggers rebalances.

use std::sync::Arc;

use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::join_group_request::JoinGroupRequest;
use ottla_protocol::messages::join_group_response::JoinGroupResponse;
use uuid::Uuid;

use super::context::{OnComplete, ShardContext, StaticReplacement, Undo, Write};
use super::{Group, Shard};
use crate::api::{Client, Token};
use crate::classic::{Classic, State};
use crate::config::NEW_MEMBER_JOIN_TIMEOUT_MS;
use crate::member::{Member, PendingJoin, Protocol, protocols_of};
use crate::record;

/// From this version on a new dynamic member is given an id first, and joins with it (KIP-394).
pub(super) const MEMBER_ID_REQUIRED_FROM: i16 = 4;
/// From this version on, a rejoining static leader can be told to skip the assignment (KIP-814).
const SKIP_ASSIGNMENT_FROM: i16 = 9;

/// The fields of a JoinGroup request that the handlers need.
struct Join<'a> {
    pending_join: PendingJoin,
    client: Client<'a>,
    member_id: String,
    instance: Option<Arc<str>>,
    protocol_type: String,
    protocols: Vec<Protocol>,
    session_timeout_ms: i32,
    rebalance_timeout_ms: i32,
    reason: String,
    fresh: Uuid,
}

impl Join<'_> {
    fn reason(&self, action: &str) -> String {
        format!("{action}; client reason: {}", self.reason)
    }
}

impl Shard {
    pub(super) fn join(&mut self, client: Client<'_>, token: Token, request: JoinGroupRequest, fresh: Uuid) {
        let pending_join = PendingJoin { token, api_version: client.api_version };
        let is_new_member = request.member_id.is_empty();
        let mut replaced = None;
        match self.groups.get(&*request.group_id) {
            Some(Group::Classic(_)) => {}
            Some(Group::Consumer(group)) if !group.is_empty() => {
                return self.join_consumer_group(client, token, request, fresh);
            }
            Some(group) if !group.is_empty() || group.is_share() => {
                return self.context.reject_join(pending_join, "", ErrorCode::InconsistentGroupProtocol);
            }
            _ if !is_new_member => {
                return self.context.reject_join(
                    pending_join,
                    &request.member_id,
                    ErrorCode::UnknownMemberId,
                );
            }
            // An empty group of another type is replaced.
            _ => replaced = self.groups.remove_entry(&*request.group_id),
        }
        let is_new_group = !self.groups.contains_key(&*request.group_id);
        if is_new_group {
            self.create(&request.group_id);
        }
        let Some(Group::Classic(group)) = self.groups.get_mut(&*request.group_id) else {
            unreachable!("it is classic or was just created");
        };
        let join = Join {
            pending_join,
            client,
            member_id: request.member_id,
            instance: request.group_instance_id.map(Into::into),
            protocol_type: request.protocol_type,
            protocols: protocols_of(request.protocols),
            session_timeout_ms: request.session_timeout_ms,
            // Version 0 has no rebalance timeout and uses the session timeout for both.
            rebalance_timeout_ms: match client.api_version {
                0 => request.session_timeout_ms,
                _ => request.rebalance_timeout_ms,
            },
            reason: request.reason.filter(|r| !r.is_empty()).unwrap_or_else(|| "not provided".to_owned()),
            fresh,
        };
        self.context.join(group, join);
        if is_new_group {
            self.context.record_new_group(group, replaced);
        }
    }
}

impl ShardContext {
    /// Writes a new group's record before its first generation, so that its offsets belong to a stored group.
    fn record_new_group(&mut self, group: &mut Classic, replaced: Option<(Arc<str>, Group)>) {
        let mut records = Vec::new();
        if let Some((_, other)) = &replaced {
            records.extend(other.tombstones());
        }
        records.push(record::new_group(group));
        let undo = replaced.map(|(id, group)| Undo::Restore(id, group));
        group.in_flight_writes += 1;
        self.append(
            records,
            Write {
                group: Some((group.id.clone(), group.incarnation)),
                then: OnComplete::Created,
                undo: undo.into_iter().collect(),
                ..Write::default()
            },
        );
    }

    fn join(&mut self, group: &mut Classic, join: Join<'_>) {
        // A static member that returns takes its own place.
        let instance = join.instance.as_deref().filter(|_| join.member_id.is_empty());
        let holder = instance.and_then(|it| group.static_member(it));
        if !self.has_capacity(group, holder.map_or(&*join.member_id, |it| &**it)) {
            if let Some((id, _)) = group.pending.get_key_value(&*join.member_id) {
                let id = id.clone();
                self.end_session(group, &id);
                group.remove(&id);
            } else if let Some(id) = group.member(&join.member_id).map(|member| member.id.clone()) {
                self.remove_member(group, &id, "the group has reached its maximum size");
            }
            self.reject_join(join.pending_join, "", ErrorCode::GroupMaxSizeReached);
            self.complete_if_everyone_joined(group);
        } else if join.member_id.is_empty() {
            self.join_as_new(group, join);
        } else {
            self.join_again(group, join);
        }
    }

    /// Returns whether `group.max.size` admits the member. During a rebalance only members that have rejoined
    /// count, so a group that exceeds a lowered limit keeps the first to rejoin.
    fn has_capacity(&self, group: &Classic, id: &str) -> bool {
        match group.state {
            State::Empty => true,
            State::PreparingRebalance => {
                group.member(id).is_some_and(|member| member.joining.is_some())
                    || group.joining() < self.settings.classic.max_size
            }
            State::CompletingRebalance | State::Stable => {
                group.member(id).is_some() || group.member_count() < self.settings.classic.max_size
            }
        }
    }

    fn join_as_new(&mut self, group: &mut Classic, join: Join<'_>) {
        if !group.accepts(&join.protocol_type, &join.protocols) {
            return self.reject_join(join.pending_join, "", ErrorCode::InconsistentGroupProtocol);
        }
        let prefix = join.instance.as_deref().unwrap_or(join.client.id);
        let id: Arc<str> = format!("{prefix}-{}", join.fresh).into();
        if id.len() > i16::MAX as usize {
            // The id is too long for any message or record.
            return self.reject_join(join.pending_join, "", ErrorCode::InvalidRequest);
        }
        let holder = join.instance.as_deref().and_then(|instance| group.static_member(instance)).cloned();
        if let Some(holder) = holder {
            self.replace_static_member(group, &holder, id, join);
        } else if join.instance.is_none() && join.pending_join.api_version >= MEMBER_ID_REQUIRED_FROM {
            group.pending.insert(id.clone(), join.session_timeout_ms);
            self.set_session(group, &id, join.session_timeout_ms);
            self.reject_join(join.pending_join, &id, ErrorCode::MemberIdRequired);
        } else {
            self.add_member(group, id, join);
        }
    }

    fn add_member(&mut self, group: &mut Classic, id: Arc<str>, join: Join<'_>) {
        if group.state == State::PreparingRebalance && group.previous == State::Empty {
            group.prolong_initial_delay = true;
        }
        let reason = match &join.instance {
            Some(instance) => {
                join.reason(&format!("Adding new member {id} with group instance id {instance}"))
            }
            None => join.reason(&format!("Adding new member {id}")),
        };
        group.add(
            Member {
                id: id.clone(),
                instance: join.instance,
                client_id: join.client.id.to_owned(),
                client_host: join.client.host.to_owned(),
                rebalance_timeout_ms: join.rebalance_timeout_ms,
                session_timeout_ms: join.session_timeout_ms,
                protocols: join.protocols,
                assignment: Default::default(),
                joining: Some(join.pending_join),
                syncing: None,
                is_new: true,
            },
            &join.protocol_type,
        );
        self.set_session(group, &id, NEW_MEMBER_JOIN_TIMEOUT_MS);
        self.rebalance_or_complete(group, reason);
    }

    /// Handles a JoinGroup that carries a member id.
    fn join_again(&mut self, group: &mut Classic, join: Join<'_>) {
        let id = join.member_id.clone();
        if !group.accepts(&join.protocol_type, &join.protocols) {
            return self.reject_join(join.pending_join, &id, ErrorCode::InconsistentGroupProtocol);
        }
        if let Some((pending, _)) = group.pending.get_key_value(&*id) {
            if join.instance.is_some() {
                // Only dynamic members can be pending.
                return self.reject_join(join.pending_join, "", ErrorCode::UnknownServerError);
            }
            let pending = pending.clone();
            return self.add_member(group, pending, join);
        }
        if let Err(error) = group.check_member(&id, join.instance.as_deref()) {
            return self.reject_join(join.pending_join, &id, error);
        }
        let is_unchanged = group.member(&id).is_some_and(|member| member.protocols == join.protocols);
        let reason = match group.state {
            // An empty group has no members.
            State::Empty => return self.reject_join(join.pending_join, &id, ErrorCode::UnknownMemberId),
            State::PreparingRebalance => format!("Member {id} is joining"),
            // The leader rejoins to trigger a rebalance for changes that its metadata does not show, such as
            // new partitions.
            State::Stable if group.is_leader(&id) => format!("Leader {id} is joining again"),
            // The member may have missed the previous JoinGroup response.
            State::CompletingRebalance | State::Stable if is_unchanged => {
                let response = self.current_generation(group, &id);
                return self.reply_join(join.pending_join, response);
            }
            State::CompletingRebalance | State::Stable => format!("Updating metadata for member {id}"),
        };
        let reason = join.reason(&reason);
        group.update(&id, join.protocols, join.rebalance_timeout_ms, join.session_timeout_ms);
        self.store_pending_join(group, &id, join.pending_join);
        self.rebalance_or_complete(group, reason);
    }

    /// Stores a pending JoinGroup. An earlier one belongs to an abandoned connection and gets a retriable
    /// error.
    fn store_pending_join(&mut self, group: &mut Classic, id: &str, pending_join: PendingJoin) {
        if let Some(earlier) = group.store_pending_join(id, pending_join) {
            self.reject_join(earlier, id, ErrorCode::CoordinatorLoadInProgress);
        }
    }

    /// Handles a static member that rejoins without a member id. It replaces `holder` under the new `id`, and
    /// the old id is fenced. Unless the group's protocol changes, it keeps its assignment without a
    /// rebalance (static membership, `group.instance.id`, KIP-345).
    fn replace_static_member(
        &mut self,
        group: &mut Classic,
        holder: &Arc<str>,
        id: Arc<str>,
        join: Join<'_>,
    ) {
        let leader = group.leader.clone();
        self.end_session(group, holder);
        let (joining, syncing) = group.rename(holder, &id);
        if let Some(pending_join) = joining {
            self.reject_join(pending_join, holder, ErrorCode::FencedInstanceId);
        }
        if let Some(token) = syncing {
            self.reply(token, crate::responses::sync_error(ErrorCode::FencedInstanceId));
        }
        let generation = group.generation;
        let member = group.expect_member(&id);
        let before = StaticReplacement {
            generation,
            old: holder.clone(),
            new: id.clone(),
            leader,
            protocols: member.protocols.clone(),
            rebalance_timeout_ms: member.rebalance_timeout_ms,
            session_timeout_ms: member.session_timeout_ms,
        };
        let instance = join.instance.as_deref().unwrap_or_default();
        let reason = join.reason(&format!("static member {id} with instance id {instance} rejoined"));
        group.update(&id, join.protocols, join.rebalance_timeout_ms, join.session_timeout_ms);
        self.store_pending_join(group, &id, join.pending_join);
        self.renew_session(group, &id);
        match group.state {
            State::Stable if group.protocol_name.as_deref() == Some(&*group.select_protocol()) => {
                let assignments =
                    |id: &str| group.member(id).map(|m| m.assignment.clone()).unwrap_or_default();
                let record = record::group(group, assignments);
                self.append_group(group, vec![record], OnComplete::StaticReplacement(Box::new(before)));
            }
            // The leader may already have the old id and would assign partitions to it.
            State::Stable | State::CompletingRebalance => drop(self.prepare_rebalance(group, reason)),
            State::PreparingRebalance => drop(self.complete_if_everyone_joined(group)),
            State::Empty => panic!("GROUPS-21 the empty group {} has a static member", group.id),
        }
    }

    /// Completes the write of a static member's new id. If a rebalance has started since, that rebalance
    /// sends the response and stores the id instead.
    pub(super) fn on_static_replacement_written(
        &mut self,
        group: &mut Classic,
        renamed: StaticReplacement,
        outcome: Result<(), ErrorCode>,
    ) {
        let StaticReplacement { old, new, leader, .. } = renamed;
        let is_same = group.state == State::Stable && group.generation == renamed.generation;
        if !is_same || group.member(&new).is_none() {
            return;
        }
        let Some(pending_join) = group.take_join(&new) else { return };
        let leader = leader.as_deref().unwrap_or("").to_owned();
        if let Err(error) = outcome {
            group.update(&new, renamed.protocols, renamed.rebalance_timeout_ms, renamed.session_timeout_ms);
            self.end_session(group, &new);
            let (_, syncing) = group.rename(&new, &old);
            if let Some(token) = syncing {
                self.reply(token, crate::responses::sync_error(ErrorCode::UnknownMemberId));
            }
            self.renew_session(group, &old);
            let response = JoinGroupResponse {
                error_code: error.code(),
                leader,
                members: Vec::new(),
                ..self.current_generation(group, "")
            };
            return self.reply_join(pending_join, response);
        }
        let mut response = self.current_generation(group, &new);
        if pending_join.api_version >= SKIP_ASSIGNMENT_FROM {
            response.skip_assignment = group.is_leader(&new);
        } else {
            // If it saw itself as the leader it would compute an assignment, which the stable group ignores.
            // Report the previous leader id, which it does not recognize as its own.
            response.leader = leader;
            response.members = Vec::new();
        }
        self.reply_join(pending_join, response);
        self.renew_session(group, &new);
    }
}
