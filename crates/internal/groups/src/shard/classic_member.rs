//! JoinGroup, SyncGroup, Heartbeat and LeaveGroup for classic members of a consumer group, and the downgrade
//! to a classic group.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_base::uuid_text;
use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::heartbeat_request::HeartbeatRequest;
use ottla_protocol::messages::join_group_request::JoinGroupRequest;
use ottla_protocol::messages::join_group_response::JoinGroupResponse;
use ottla_protocol::messages::leave_group_request::MemberIdentity;
use ottla_protocol::messages::leave_group_response::MemberResponse;
use ottla_protocol::messages::sync_group_request::SyncGroupRequest;
use ottla_protocol::messages::sync_group_response::SyncGroupResponse;
use uuid::Uuid;

use super::context::{OnComplete, ShardContext, Timer, Undo, Write};
use super::join::MEMBER_ID_REQUIRED_FROM;
use super::leave::left;
use super::modern::{OpenedGroup, Rollback};
use super::{Group, Shard};
use crate::api::{AppendId, Client, Response, Token};
use crate::consumer::{ClassicJoin, Consumer, MigrationPolicy, Sender, Step};
use crate::member::{PendingJoin, protocols_of};
use crate::responses;
use crate::{migration, subscription};

impl Shard {
    /// Handles a JoinGroup for a non-empty consumer group. The response does not wait for other members.
    pub(super) fn join_consumer_group(
        &mut self,
        client: Client<'_>,
        token: Token,
        request: JoinGroupRequest,
        fresh: Uuid,
    ) {
        let pending_join = PendingJoin { token, api_version: client.api_version };
        if let Err((member, error)) = self.try_join_consumer_group(client, pending_join, request, fresh) {
            // As in Apache Kafka, only MEMBER_ID_REQUIRED carries a member id.
            self.context.reject_join(pending_join, &member.unwrap_or_default(), error);
        }
    }

    fn try_join_consumer_group(
        &mut self,
        client: Client<'_>,
        pending_join: PendingJoin,
        request: JoinGroupRequest,
        fresh: Uuid,
    ) -> Result<(), (Option<String>, ErrorCode)> {
        let no = |error| (None, error);
        let id = self.key_of(&request.group_id);
        let config = self.context.settings.of_consumer_group(&id);
        let Shard { groups, context, .. } = self;
        let Some(Group::Consumer(group)) = groups.get_mut(&id) else {
            return Err(no(ErrorCode::UnknownMemberId));
        };
        let is_new = request.member_id.is_empty();
        let member = if is_new { uuid_text::encode(&fresh) } else { request.member_id };
        let protocols = protocols_of(request.protocols);
        if config.migration == MigrationPolicy::Disabled
            || !group.accepts_classic(&request.protocol_type, &protocols)
        {
            return Err(no(ErrorCode::InconsistentGroupProtocol));
        }
        let is_known_instance =
            request.group_instance_id.as_deref().is_some_and(|it| group.holder(it).is_some());
        if group.member_count() >= config.max_size && !group.has_member(&member) && !is_known_instance {
            return Err(no(ErrorCode::GroupMaxSizeReached));
        }
        if is_new && request.group_instance_id.is_none() && client.api_version >= MEMBER_ID_REQUIRED_FROM {
            return Err((Some(member), ErrorCode::MemberIdRequired));
        }
        let rebalance_timeout_ms = match client.api_version {
            0 => request.session_timeout_ms,
            _ => request.rebalance_timeout_ms,
        };
        let is_last =
            config.migration.downgrades() && group.replaces_last(request.group_instance_id.as_deref());
        let join = ClassicJoin {
            sender: Sender { client_id: client.id, client_host: client.host, wall_ms: context.wall_ms() },
            member: &member,
            is_new,
            instance: request.group_instance_id.as_deref(),
            is_last,
            protocols: &protocols,
            session_timeout_ms: request.session_timeout_ms,
            rebalance_timeout_ms,
        };
        let step = group.join_classic(&join, &*context.settings.image, &config).map_err(no)?;
        let member: Arc<str> = member.into();
        context.timers.cancel(&Timer::MemberJoin { group: id.clone(), member: member.clone() });
        context.begin_session(&id, &member, request.session_timeout_ms);
        let synced_by = context.after(rebalance_timeout_ms);
        context.timers.set(Timer::MemberSync { group: id.clone(), member: member.clone() }, synced_by);
        let response = JoinGroupResponse {
            member_id: member.to_string(),
            generation_id: group.member_epoch(&member),
            protocol_type: Some(subscription::CONSUMER.to_owned()),
            protocol_name: group.classic_protocol(&member).map(str::to_owned),
            ..Default::default()
        };
        let mut step = Some(step);
        let append = if is_last { self.downgrade(&id, &[], &mut step) } else { None };
        let append = append.or_else(|| self.write_step(&id, OpenedGroup::default(), step?, Vec::new()));
        self.context.reply_in_order(append, pending_join.token, responses::join(pending_join, response));
        self.offload_assignment::<Consumer>(&id);
        Ok(())
    }

    pub(super) fn sync_in_consumer_group(&mut self, token: Token, request: &SyncGroupRequest) {
        let response = match self.try_sync(request) {
            Ok(response) => Response::SyncGroup(response),
            Err(error) => responses::sync_error(error),
        };
        self.context.reply_in_order(None, token, response);
    }

    fn try_sync(&mut self, request: &SyncGroupRequest) -> Result<SyncGroupResponse, ErrorCode> {
        let id = self.key_of(&request.group_id);
        let Shard { groups, context, .. } = self;
        let Some(Group::Consumer(group)) = groups.get_mut(&id) else {
            return Err(ErrorCode::UnknownMemberId);
        };
        let member: Arc<str> = request.member_id.as_str().into();
        group.check_classic(&member, request.group_instance_id.as_deref(), request.generation_id)?;
        let is_other = |requested: &Option<String>, known| {
            requested.as_deref().is_some_and(|requested| Some(requested) != known)
        };
        if is_other(&request.protocol_type, Some(subscription::CONSUMER))
            || is_other(&request.protocol_name, group.classic_protocol(&member))
        {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        if group.is_behind(&member) {
            context.await_rejoin(&id, &member, group.rebalance_timeout_ms(&member));
            return Err(ErrorCode::RebalanceInProgress);
        }
        context.timers.cancel(&Timer::MemberSync { group: id.clone(), member: member.clone() });
        if let Some(session_ms) = group.own_session_timeout_ms(&member) {
            context.begin_session(&id, &member, session_ms);
        }
        let image = &context.settings.image;
        Ok(SyncGroupResponse {
            protocol_type: request.protocol_type.clone(),
            protocol_name: request.protocol_name.clone(),
            assignment: group.classic_assignment(&member, |topic| image.topic_name(topic)),
            ..Default::default()
        })
    }

    /// Computes a due assignment for a consumer group with only classic members, which do not rejoin until
    /// there is a new target.
    fn assign_for_classics(&mut self, id: &Arc<str>) {
        let Shard { groups, context, is_classic_only: false, .. } = self else { return };
        let Some(Group::Consumer(group)) = groups.get_mut(id) else { return };
        let (config, wall_ms) = (context.settings.of_consumer_group(id), context.wall_ms());
        if group.is_assignment_due(wall_ms, config.assignment_interval_ms) && group.is_classic_without(&[]) {
            let step = group.assign_late(wall_ms, &*context.settings.image, &config);
            self.write_step(id, OpenedGroup::default(), step, Vec::new());
            self.offload_assignment::<Consumer>(id);
        }
    }

    pub(super) fn heartbeat_in_consumer_group(
        &mut self,
        request: &HeartbeatRequest,
    ) -> Result<(), ErrorCode> {
        let id = self.key_of(&request.group_id);
        let Shard { groups, context, .. } = self;
        let Some(Group::Consumer(group)) = groups.get_mut(&id) else {
            return Err(ErrorCode::UnknownMemberId);
        };
        let member: Arc<str> = request.member_id.as_str().into();
        group.check_classic(&member, request.group_instance_id.as_deref(), request.generation_id)?;
        if let Some(session_ms) = group.own_session_timeout_ms(&member) {
            context.begin_session(&id, &member, session_ms);
        }
        if group.has_to_rejoin(&member) {
            context.await_rejoin(&id, &member, group.rebalance_timeout_ms(&member));
            return Err(ErrorCode::RebalanceInProgress);
        }
        self.assign_for_classics(&id);
        Ok(())
    }

    /// Handles a LeaveGroup for a consumer group, from members or an administrator, with a single epoch bump.
    pub(super) fn leave_consumer_group(
        &mut self,
        id: &str,
        leaving: Vec<MemberIdentity>,
    ) -> (Vec<MemberResponse>, Option<AppendId>) {
        let id = self.key_of(id);
        let Some(Group::Consumer(group)) = self.groups.get(&id) else { return (Vec::new(), None) };
        let (mut results, mut gone) = (Vec::new(), BTreeSet::<Arc<str>>::new());
        for identity in leaving {
            let instance = identity.group_instance_id.as_deref();
            let member = match instance.and_then(|instance| group.holder(instance)) {
                // An administrator removes a static member by its instance id alone.
                Some(holder) if identity.member_id.is_empty() => holder,
                _ => &identity.member_id,
            };
            let error = group.check_member(member, instance).err().unwrap_or(ErrorCode::None);
            if error == ErrorCode::None {
                gone.insert(member.into());
            }
            results.push(left(identity, error));
        }
        if gone.is_empty() {
            return (results, None);
        }
        gone.iter().for_each(|member| self.context.end_member_timers(&id, member));
        let leaving: Vec<&str> = gone.iter().map(|member| &**member).collect();
        let append = self.downgrade(&id, &leaving, &mut None);
        let append = append.or_else(|| {
            let Shard { groups, context, .. } = self;
            let Some(Group::Consumer(group)) = groups.get_mut(&id) else { return None };
            let step = group.remove_members(leaving, &*context.settings.image);
            self.write_step(&id, OpenedGroup::default(), step, gone.iter().cloned().collect())
        });
        (results, append)
    }

    /// Downgrades a consumer group to a classic group if only classic members remain after `leaving`. If it
    /// does, it takes `step`, the group's latest update, and writes it in the same batch.
    pub(super) fn downgrade(
        &mut self,
        id: &Arc<str>,
        leaving: &[&str],
        step: &mut Option<Step>,
    ) -> Option<AppendId> {
        let Shard { groups, context, incarnations, .. } = self;
        let Some(Group::Consumer(group)) = groups.get(id) else { return None };
        let count = group.member_count() - leaving.len();
        let settings = &context.settings;
        if count == 0
            || !group.is_classic_without(leaving)
            || !settings.consumer.migration.downgrades()
            || count > settings.classic.max_size
        {
            return None;
        }
        *incarnations += 1;
        let image = &*settings.image;
        let (mut classic, tombstones) =
            migration::downgrade(group, leaving, image, *incarnations, context.wall_ms());
        let is_settled = leaving.is_empty() && group.target_epoch() == group.epoch();
        for (member, ..) in group.members() {
            context.end_member_timers(id, &member.into());
        }
        for member in classic.member_ids() {
            context.renew_session(&classic, &member);
        }
        classic.in_flight_writes += 1;
        let of = Some((id.clone(), classic.incarnation));
        if !is_settled {
            context.prepare_rebalance(
                &mut classic,
                "the group was downgraded to the classic protocol".to_owned(),
            );
        }
        let before = groups.insert(id.clone(), Group::Classic(Box::new(classic))).map(Box::new);
        let (mut records, mut undo) = (Vec::new(), Vec::new());
        if let Some(step) = step.take() {
            records.extend(step.records);
            undo.push(Undo::Step { group: id.clone(), step: Rollback::of(step.undo), gone: Vec::new() });
        }
        records.extend(tombstones);
        undo.push(Undo::Replaced(id.clone(), before));
        Some(
            context.append(records, Write { group: of, then: OnComplete::Nothing, undo, ..Write::default() }),
        )
    }
}

impl ShardContext {
    /// Starts the timer within which a classic member must rejoin. Repeated calls do not extend it.
    fn await_rejoin(&mut self, group: &Arc<str>, member: &Arc<str>, ms: i32) {
        let timer = Timer::MemberJoin { group: group.clone(), member: member.clone() };
        if !self.timers.is_set(&timer) {
            let deadline = self.after(ms);
            self.timers.set(timer, deadline);
        }
    }
}
