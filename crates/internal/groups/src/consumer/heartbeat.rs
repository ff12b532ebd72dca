//! ConsumerGroupHeartbeat: members join, reconcile and leave. Each heartbeat is one [`Step`], written as one
//! batch.

use std::collections::BTreeSet;

use ottla_protocol::messages::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use ottla_protocol::messages::consumer_group_heartbeat_response as response;
use ottla_protocol::messages::consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse;

use super::change::{Change, MemberMetadata, Own, Resolved};
use super::expression::check_expression;
use super::group::ConsumerGroup;
use super::request::ConsumerConfig;
use super::step::{Step, SubscriptionChange};
use crate::modern::{
    Current, LEAVE_GROUP_MEMBER_EPOCH, PartitionEpochs, Partitions, RebalanceTimer, RequestError, Sender,
    StepBuilder, Topics, UnknownMemberState, collected, is_part, listed, plain,
};
use crate::settings::CoordinatorMetadataImage;

/// The minimum interval between two resolutions of a group's regular expressions.
const SHORTEST_REFRESH_MS: i64 = 10_000;

impl ConsumerGroup {
    /// Handles a heartbeat that has passed [`check`](super::check).
    ///
    /// If the group does not exist, the caller [creates it](ConsumerGroup::new) for a joining member and
    /// returns GROUP_ID_NOT_FOUND to any other.
    ///
    /// # Errors
    /// Fails if the member is unknown or fenced, the group is full, or the regular expression is invalid. The
    /// group is then unchanged.
    pub fn heartbeat(
        &mut self,
        sender: Sender<'_>,
        request: &ConsumerGroupHeartbeatRequest,
        topics: &dyn Topics,
        config: &ConsumerConfig,
    ) -> Result<Step, RequestError> {
        let id = request.member_id.as_str();
        if request.member_epoch < 0 {
            return self.leave(request, topics);
        }
        let owned = owned(request);
        let replaced = self.admit(request, owned.as_ref(), config)?;
        if let Some(expression) = request.subscribed_topic_regex.as_ref().filter(|it| !it.is_empty())
            && !self.members.values().any(|it| it.subscribed_topic_regex.as_ref() == Some(expression))
        {
            check_expression(expression)?;
        }
        let before = self.currents.get(replaced.as_deref().unwrap_or(id)).cloned().unwrap_or_default();
        // Counting the votes visits every member, so ordinary heartbeats skip it.
        let usual = config.default_assignor();
        let may_vote = request.member_epoch == 0 || request.server_assignor.is_some();
        let old_assignor = may_vote.then(|| self.assignor(usual));
        let mut step = StepBuilder::of(self);
        if let Some(old) = replaced {
            step.replace(&old, id);
        }
        let subscribes = step.update_member(sender, request);
        let has_new_assignor = old_assignor.is_some_and(|old| old != step.group.assignor(usual));
        step.refresh_topics(subscribes == SubscriptionChange::TopicsChanged || has_new_assignor, topics);
        step.assign_partitions(sender.wall_ms, topics, config);
        let is_new = subscribes != SubscriptionChange::Unchanged;
        let rebalance_timer = match step.reconcile_member(id, owned.as_ref(), is_new, topics) {
            Ok(timer) => timer,
            Err(UnknownMemberState) => return Err(step.abort()),
        };
        let current = step.group.currents.get(id).expect("GROUPS-28 a reconciled member exists");
        let is_full = request.rebalance_timeout_ms != -1
            && (request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some())
            && request.topic_partitions.is_some();
        let sends_assignment =
            request.member_epoch == 0 || is_full || plain(&before.assigned) != plain(&current.assigned);
        let response = ConsumerGroupHeartbeatResponse {
            member_id: Some(id.to_owned()),
            member_epoch: current.epoch,
            heartbeat_interval_ms: config.heartbeat_interval_ms,
            assignment: sends_assignment.then(|| assignment(&current.assigned)),
            ..Default::default()
        };
        Ok(Step { response, rebalance_timer, ..step.done() })
    }

    /// Adds the assignment to the response to `request` if the member has not acknowledged it for a heartbeat interval.
    ///
    /// The response that carried it may have been lost, and librdkafka then repeats its request unchanged. Kafka does not
    /// send the assignment again, so such a member revokes nothing until its rebalance timeout, and never takes new
    /// partitions.
    pub(crate) fn repeat_assignment(
        &mut self,
        request: &ConsumerGroupHeartbeatRequest,
        response: &mut ConsumerGroupHeartbeatResponse,
        now_ms: i64,
        interval_ms: i32,
    ) {
        let id = &request.member_id;
        let Some(current) = self.currents.get(id) else { return };
        let is_acknowledged = owned(request).map(|owned| owned == plain(&current.assigned));
        if is_acknowledged == Some(true) {
            self.own.unacknowledged.remove(id);
        } else if let Some(since_ms) = self.own.unacknowledged.get(id) {
            if now_ms.saturating_sub(*since_ms) >= interval_ms.into() {
                response.assignment.get_or_insert_with(|| assignment(&current.assigned));
            }
        } else {
            let may_be_missed = match response.assignment {
                // The next request's epoch shows whether a response with a new epoch has arrived.
                Some(_) => response.member_epoch == request.member_epoch,
                // An earlier response, maybe of another coordinator.
                None => is_acknowledged == Some(false) || self.is_revoking(id),
            };
            if may_be_missed {
                self.own.unacknowledged.insert(id.clone(), now_ms);
            }
        }
    }

    /// Checks that the sender is a member or may join. Returns the static member that it replaces, if any.
    fn admit(
        &self,
        request: &ConsumerGroupHeartbeatRequest,
        owned: Option<&Partitions>,
        config: &ConsumerConfig,
    ) -> Result<Option<String>, RequestError> {
        let (id, joins) = (&request.member_id, request.member_epoch == 0);
        let is_known_instance = request.instance_id.as_deref().is_some_and(|it| self.holder(it).is_some());
        if !self.has_member(id) && !is_known_instance {
            self.check_size(config.max_size)?;
        }
        if joins {
            let Some(instance) = &request.instance_id else { return Ok(None) };
            let Some(holder) = self.own.instances.get(instance) else { return Ok(None) };
            let is_classic = self.members.get(holder).is_some_and(|it| it.classic_member_metadata.is_some());
            return if is_classic {
                Ok(Some(holder.clone()))
            } else {
                self.check_released(holder, id, instance)
            };
        }
        self.find(request)?;
        // The response with the new epoch may have been lost. The member then owns a subset of its
        // assignment.
        let lost = |current: &Current| owned.is_some_and(|owned| is_part(owned, &current.assigned));
        self.check_epoch(id, request.member_epoch, lost)?;
        Ok(None)
    }

    /// Checks that the sender is a member and still owns its instance id.
    pub(crate) fn find(&self, request: &ConsumerGroupHeartbeatRequest) -> Result<(), RequestError> {
        let id = &request.member_id;
        if let Some(instance) = &request.instance_id {
            self.check_holder(self.holder(instance), id, instance)?;
        }
        self.check_known(id)
    }

    fn leave(
        &mut self,
        request: &ConsumerGroupHeartbeatRequest,
        topics: &dyn Topics,
    ) -> Result<Step, RequestError> {
        self.find(request)?;
        let id = &request.member_id;
        let response = ConsumerGroupHeartbeatResponse {
            member_id: Some(id.clone()),
            member_epoch: request.member_epoch,
            ..Default::default()
        };
        if request.member_epoch == LEAVE_GROUP_MEMBER_EPOCH {
            let step = self.remove_member(id, topics).expect("GROUPS-29 a validated member exists");
            return Ok(Step { response, ..step });
        }
        let mut step = StepBuilder::of(self);
        step.pause(id);
        Ok(Step { response, rebalance_timer: RebalanceTimer::Stop, ..step.done() })
    }

    /// Returns the regular expressions to resolve now: all of them if one is unresolved, a topic was created
    /// or the refresh interval has passed, and otherwise none. Pass the result to
    /// [`ConsumerGroup::resolved`].
    pub(crate) fn outdated_expressions(
        &self,
        wall_ms: i64,
        image: &dyn CoordinatorMetadataImage,
        config: &ConsumerConfig,
    ) -> Vec<String> {
        let requested = self.members.values().filter_map(|member| member.subscribed_topic_regex.as_ref());
        let requested: BTreeSet<&String> = requested.filter(|it| !it.is_empty()).collect();
        let last_ms = self.own.expressions.values().map(|resolved| resolved.timestamp).max();
        let since_ms = last_ms.map_or(i64::MAX, |last_ms| wall_ms.saturating_sub(last_ms));
        if requested.is_empty() || (0..=SHORTEST_REFRESH_MS).contains(&since_ms) {
            return Vec::new();
        }
        let is_outdated = |it: &&String| {
            let resolved = self.own.expressions.get(*it);
            resolved.is_none_or(|resolved| resolved.version < image.newest_topic_version())
        };
        let is_old = !(0..=config.regex_refresh_interval_ms).contains(&since_ms);
        match is_old || requested.iter().any(is_outdated) {
            true => requested.into_iter().cloned().collect(),
            false => Vec::new(),
        }
    }

    /// Returns the regular expressions that have never been resolved. Pass their matches to
    /// [`ConsumerGroup::resolved`].
    pub fn unresolved(&self) -> BTreeSet<&str> {
        let all = self.members.values().filter_map(|member| member.subscribed_topic_regex.as_deref());
        all.filter(|it| !it.is_empty() && !self.own.expressions.contains_key(*it)).collect()
    }

    /// Stores the topics that regular expressions match, ignoring expressions without subscribers.
    pub fn resolved(&mut self, found: Vec<(String, Resolved)>, topics: &dyn Topics) -> Step {
        let mut step = StepBuilder::of(self);
        let mut is_new = false;
        for (expression, resolved) in found {
            let requests =
                |member: &MemberMetadata| member.subscribed_topic_regex.as_ref() == Some(&expression);
            if step.group.members.values().any(requests) {
                let before = step.group.own.expressions.get(&expression);
                // Even without matches: its subscribers may have given up partitions that others must take.
                is_new |= before.is_none_or(|before| before.topics != resolved.topics);
                step.write(Change::Own(Own::Expression(expression, Some(resolved))));
            }
        }
        step.refresh_topics(is_new, topics);
        step.done()
    }
}

/// Returns the partitions that the sender reports as owned.
pub(crate) fn owned(request: &ConsumerGroupHeartbeatRequest) -> Option<Partitions> {
    let topics = request.topic_partitions.as_ref()?.iter();
    Some(collected(topics.map(|topic| (topic.topic_id, topic.partitions.clone()))))
}

fn assignment(held: &PartitionEpochs) -> response::Assignment {
    let of_topic = |(topic_id, partitions)| response::TopicPartitions { topic_id, partitions };
    response::Assignment { topic_partitions: listed(&plain(held)).map(of_topic).collect() }
}
