//! The shard's handling of consumer groups: heartbeats, upgrades from classic groups and regex resolution.

use std::sync::Arc;

use crate::api::Effect;
use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use ottla_protocol::messages::consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse;

use super::modern::{OpenedGroup, StoredKind};
use super::{Group, Shard};
use crate::api::{AppendId, BackgroundTask, Client, Response, Token};
use crate::consumer::{Consumer, Resolve, Resolved, VisibleTopics, check, owned};
use crate::modern::{LEAVE_GROUP_MEMBER_EPOCH, RequestError, reject};
use crate::{migration, responses};

impl Shard {
    /// Handles a ConsumerGroupHeartbeat, with the same contract as [`Shard::handle`]. For version 0 the
    /// caller generates the member id if the client sent none. `visible` limits the topics that a regular
    /// expression may match.
    pub fn consumer_group_heartbeat(
        &mut self,
        now_ms: i64,
        client: Client<'_>,
        token: Token,
        request: &ConsumerGroupHeartbeatRequest,
        visible: VisibleTopics,
    ) {
        self.context.now_ms = now_ms;
        if let Some(error) = self.inactive_error() {
            return self.context.reply(token, responses::consumer_heartbeat_error(error, None));
        }
        let heartbeat = |shard: &mut Shard| shard.consumer_heartbeat(client, request, visible);
        let member = (&*request.member_id, request.member_epoch);
        match self.unless_late::<Consumer, _>(&request.group_id, member, || owned(request), heartbeat) {
            Ok((append, response)) => {
                let response = Response::ConsumerGroupHeartbeat(response);
                self.context.reply_in_order(append, token, response);
            }
            Err(RequestError { error, message }) => {
                self.context.reply(token, responses::consumer_heartbeat_error(error, Some(message)));
            }
        }
    }

    fn consumer_heartbeat(
        &mut self,
        client: Client<'_>,
        request: &ConsumerGroupHeartbeatRequest,
        visible: VisibleTopics,
    ) -> Result<(Option<AppendId>, ConsumerGroupHeartbeatResponse), RequestError> {
        let config = self.context.settings.of_consumer_group(&request.group_id);
        check(request, &config)?;
        let id = self.key_of(&request.group_id);
        let (member, epoch) = (&*request.member_id, request.member_epoch);
        let opened = match self.upgrade(&id, epoch)? {
            Some(upgraded) => upgraded,
            None => self.open::<Consumer>(&id, epoch)?,
        };
        if epoch == LEAVE_GROUP_MEMBER_EPOCH
            && let Some(group) = self.groups.get(&id).and_then(Consumer::of)
        {
            group.find(request)?;
            if let Some(append) = self.downgrade(&id, &[member], &mut None) {
                let (member_id, member_epoch) = (Some(member.to_owned()), LEAVE_GROUP_MEMBER_EPOCH);
                let response =
                    ConsumerGroupHeartbeatResponse { member_id, member_epoch, ..Default::default() };
                return Ok((Some(append), response));
            }
        }
        let had = self.groups.get(&id).and_then(Consumer::of).map_or(0, |it| it.partition_count(member));
        let (append, mut response, ()) = self.run_heartbeat::<Consumer>(
            &id,
            (member, epoch),
            client,
            opened,
            |group, sender, settings| group.heartbeat(sender, request, &*settings.image, &config),
        )?;
        if epoch >= 0
            && let Some(group) = self.groups.get_mut(&id).and_then(Consumer::of_mut)
        {
            group.repeat_assignment(
                request,
                &mut response,
                self.context.now_ms,
                config.heartbeat_interval_ms,
            );
            if self.context.settings.early_heartbeats && group.needs_early_heartbeat(member, had) {
                response.heartbeat_interval_ms = (config.heartbeat_interval_ms / 500).max(1);
            }
        }
        self.match_expressions(&id, visible);
        Ok((append, response))
    }

    /// Upgrades a non-empty classic group, if allowed, when the first consumer-protocol member joins.
    fn upgrade(&mut self, id: &Arc<str>, epoch: i32) -> Result<Option<OpenedGroup>, RequestError> {
        let settings = &self.context.settings;
        let Some(Group::Classic(group)) = self.groups.get(id) else { return Ok(None) };
        let may = epoch == 0
            && !group.is_empty()
            && settings.consumer.migration.upgrades()
            && group.is_of_consumers()
            && group.member_count() <= settings.consumer.max_size;
        if !may {
            return Ok(None);
        }
        let (group, records) = match migration::upgrade(group, &*settings.image) {
            Ok(upgraded) => upgraded,
            Err(cause) => {
                let message = format!("Cannot upgrade classic group {id} to consumer group because {cause}");
                return reject(ErrorCode::GroupIdNotFound, message);
            }
        };
        let before = self.groups.insert(id.clone(), Consumer::into_group(group));
        Ok(Some(OpenedGroup { replaced: Some(before.map(Box::new)), records }))
    }

    /// Starts a task that resolves the group's regular expressions, if that is due.
    fn match_expressions(&mut self, id: &Arc<str>, visible: VisibleTopics) {
        let Some(group) = self.groups.get(id).and_then(Consumer::of) else { return };
        let settings = &self.context.settings;
        let (wall_ms, image) = (self.context.wall_ms(), settings.image.clone());
        let expressions = group.outdated_expressions(wall_ms, &*image, &settings.consumer);
        if !expressions.is_empty() && self.matching.insert(id.clone()) {
            let resolve = Resolve { group: id.clone(), expressions, image, visible };
            self.context.effects.push_back(Effect::Task(BackgroundTask::Resolve(resolve)));
        }
    }

    /// Applies the result of an [`BackgroundTask::Resolve`].
    pub fn resolved(&mut self, now_ms: i64, id: &str, found: Vec<(String, Resolved)>) {
        self.context.now_ms = now_ms;
        // The task may be that of an earlier shard, while this one is still loading.
        if !self.matching.remove(id) {
            return;
        }
        let id = self.key_of(id);
        let Shard { groups, context, .. } = self;
        let Some(group) = groups.get_mut(&id).and_then(Consumer::of_mut) else { return };
        let step = group.resolved(found, &*context.settings.image);
        self.write_step(&id, OpenedGroup::default(), step, Vec::new());
    }

    /// Handles a ConsumerGroupDescribe for the groups that belong to this shard.
    pub fn consumer_group_describe(&mut self, token: Token, groups: Vec<String>) {
        let settings = &self.context.settings;
        let usual = settings.consumer.default_assignor();
        let described = groups.into_iter().map(|id| match self.described::<Consumer>(&id) {
            Ok(group) => group.describe(usual, |topic| settings.image.topic_name(topic)),
            Err((error, message)) => responses::undescribed(id, error, message),
        });
        let response = Response::ConsumerGroupDescribe(described.collect());
        self.context.reply(token, response);
    }
}
