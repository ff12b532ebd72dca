//! The shard's handling of streams groups, including the initial rebalance delay.

use std::sync::Arc;

use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_protocol::messages::streams_group_describe_response::DescribedGroup;
use ottla_protocol::messages::streams_group_heartbeat_request::StreamsGroupHeartbeatRequest;
use ottla_protocol::messages::streams_group_heartbeat_response::StreamsGroupHeartbeatResponse;

use super::Shard;
use super::context::Timer;
use super::modern::{OpenedGroup, StoredKind};
use crate::api::{AppendId, Client, Response, Token};
use crate::modern::RequestError;
use crate::responses;
use crate::streams::{Streams, check, owned};

/// The append to wait for, the response, and the internal topics to create.
type StreamsHeartbeatResult = (Option<AppendId>, StreamsGroupHeartbeatResponse, Vec<CreatableTopic>);

impl Shard {
    /// Handles a StreamsGroupHeartbeat, with the same contract as [`Shard::handle`].
    pub fn streams_group_heartbeat(
        &mut self,
        now_ms: i64,
        client: Client<'_>,
        token: Token,
        request: &StreamsGroupHeartbeatRequest,
    ) {
        self.context.now_ms = now_ms;
        if let Some(error) = self.inactive_error() {
            return self.context.reply(token, responses::streams_heartbeat_error(error, None));
        }
        let heartbeat = |shard: &mut Shard| shard.streams_heartbeat(client, request);
        let member = (&*request.member_id, request.member_epoch);
        match self.unless_late::<Streams, _>(&request.group_id, member, || owned(request), heartbeat) {
            Ok((append, response, missing)) => {
                let response = Response::StreamsGroupHeartbeat(response, missing);
                self.context.reply_in_order(append, token, response);
            }
            Err(RequestError { error, message }) => {
                self.context.reply(token, responses::streams_heartbeat_error(error, Some(message)));
            }
        }
    }

    fn streams_heartbeat(
        &mut self,
        client: Client<'_>,
        request: &StreamsGroupHeartbeatRequest,
    ) -> Result<StreamsHeartbeatResult, RequestError> {
        check(request)?;
        let id = self.key_of(&request.group_id);
        let config = self.context.settings.of_streams_group(&id);
        let (member, epoch) = (&*request.member_id, request.member_epoch);
        let opened = self.open::<Streams>(&id, epoch)?;
        let delay = Timer::InitialRebalance { group: id.clone() };
        let was_delayed = self.context.timers.is_set(&delay);
        let is_empty = self.groups.get(&id).is_none_or(|group| group.is_empty());
        let begins = !was_delayed && is_empty && epoch == 0 && config.initial_rebalance_delay_ms > 0;
        if begins {
            let deadline = self.context.after(config.initial_rebalance_delay_ms);
            self.context.timers.set(delay.clone(), deadline);
        }
        let result =
            self.run_heartbeat::<Streams>(&id, (member, epoch), client, opened, |group, sender, settings| {
                group.heartbeat(sender, request, &*settings.image, &config, was_delayed || begins)
            });
        if begins && result.is_err() {
            self.context.timers.cancel(&delay);
        }
        let (append, mut response, missing) = result?;
        // Version 0 has no MISSING_CLIENT_TAGS status.
        if client.api_version > 0 && epoch >= 0 {
            let group = self.groups.get(&id).and_then(Streams::of);
            let lacks = group.and_then(|group| group.missing_tags(member, &config));
            response.status.get_or_insert_default().extend(lacks);
        }
        Ok((append, response, missing))
    }

    /// Assigns tasks when the initial rebalance delay ends.
    pub(super) fn on_initial_delay_end(&mut self, id: &Arc<str>) {
        let Shard { groups, context, .. } = self;
        let Some(group) = groups.get_mut(id).and_then(Streams::of_mut) else { return };
        let settings = &context.settings;
        let step = group.assign_late(context.wall_ms(), &*settings.image, &settings.of_streams_group(id));
        self.write_step(id, OpenedGroup::default(), step, Vec::new());
        self.offload_assignment::<Streams>(id);
    }

    /// Handles a StreamsGroupDescribe for the groups that belong to this shard.
    pub fn streams_group_describe(&mut self, token: Token, groups: Vec<String>) {
        let described = groups.into_iter().map(|id| match self.described::<Streams>(&id) {
            Ok(group) => group.describe(),
            Err((error, error_message)) => {
                DescribedGroup { group_id: id, error_code: error.code(), error_message, ..Default::default() }
            }
        });
        let response = Response::StreamsGroupDescribe(described.collect());
        self.context.reply(token, response);
    }
}
