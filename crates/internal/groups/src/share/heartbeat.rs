//! ShareGroupHeartbeat: members join, receive assignments and leave. Each heartbeat is one [`Step`].

use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::share_group_heartbeat_request::ShareGroupHeartbeatRequest;
use ottla_protocol::messages::share_group_heartbeat_response::{
    Assignment, ShareGroupHeartbeatResponse, TopicPartitions,
};

use super::group::{ShareConfig, ShareGroup};
use super::step::Step;
use crate::modern::{
    LEAVE_GROUP_MEMBER_EPOCH, RequestError, Sender, StepBuilder, Topics, is_blank, listed, plain, reject,
};

/// The maximum length of a member id.
const LONGEST_ID: usize = 36;

/// Validates a heartbeat request without looking at its group.
///
/// # Errors
/// Returns INVALID_REQUEST with Kafka's error message.
pub fn check(request: &ShareGroupHeartbeatRequest) -> Result<(), RequestError> {
    let invalid = |message: &str| reject(ErrorCode::InvalidRequest, message);
    if request.member_id.trim().is_empty() {
        return invalid("MemberId can't be empty.");
    }
    if request.member_id.encode_utf16().count() > LONGEST_ID {
        return invalid("MemberId can't be longer than 36 characters.");
    }
    if request.group_id.trim().is_empty() {
        return invalid("GroupId can't be empty.");
    }
    if is_blank(request.rack_id.as_ref()) {
        return invalid("RackId can't be empty.");
    }
    if request.member_epoch == 0 && request.subscribed_topic_names.as_ref().is_none_or(Vec::is_empty) {
        return invalid("SubscribedTopicNames must be set in first request.");
    }
    if request.member_epoch < LEAVE_GROUP_MEMBER_EPOCH {
        return invalid("MemberEpoch is invalid.");
    }
    Ok(())
}

impl ShareGroup {
    /// Handles a heartbeat that has passed [`check`].
    ///
    /// If the group does not exist, the caller [creates it](ShareGroup::new) for a joining member and returns
    /// GROUP_ID_NOT_FOUND to any other.
    ///
    /// # Errors
    /// Fails if the member is unknown or fenced, or the group is full. The group is then unchanged.
    pub fn heartbeat(
        &mut self,
        sender: Sender<'_>,
        request: &ShareGroupHeartbeatRequest,
        topics: &dyn Topics,
        config: &ShareConfig,
    ) -> Result<Step, RequestError> {
        let id = request.member_id.as_str();
        if request.member_epoch == LEAVE_GROUP_MEMBER_EPOCH {
            self.check_known(id)?;
            let response = ShareGroupHeartbeatResponse {
                member_id: Some(id.to_owned()),
                member_epoch: LEAVE_GROUP_MEMBER_EPOCH,
                ..Default::default()
            };
            let step = self.remove_member(id, topics).expect("GROUPS-32 a validated member exists");
            return Ok(Step { response, ..step });
        }
        self.admit(request, config)?;
        let before = self.currents.get(id).map(|current| plain(&current.assigned)).unwrap_or_default();
        let epoch_before = self.epoch();
        // The lost response may have carried the assignment. (Kafka does not send it again.)
        let has_missed_response = request.member_epoch != self.member_epoch(id);
        let mut step = StepBuilder::of(self);
        let has_new_subscription = step.update_member(sender, request);
        // Unassigned partitions also bump the group epoch.
        let bumps_epoch = has_new_subscription || step.has_unread(topics);
        step.refresh_topics(bumps_epoch, topics);
        step.assign_partitions(sender.wall_ms, topics, config);
        // A deleted topic raises the group epoch, and is revoked without waiting for the next target assignment.
        let has_new_epoch = step.group.epoch() != epoch_before;
        step.reconcile_member(id, has_new_epoch, topics);
        let background_task = step.begin_new(sender.wall_ms, topics, config);
        let current = step.group.currents.get(id).expect("GROUPS-33 a reconciled member exists");
        let reads = plain(&current.assigned);
        let sends_assignment = request.member_epoch == 0
            || request.subscribed_topic_names.is_some()
            || reads != before
            || has_missed_response;
        let assignment = sends_assignment.then(|| {
            let topic = |(topic_id, partitions)| TopicPartitions { topic_id, partitions };
            Assignment { topic_partitions: listed(&reads).map(topic).collect() }
        });
        let response = ShareGroupHeartbeatResponse {
            member_id: Some(id.to_owned()),
            member_epoch: current.epoch,
            heartbeat_interval_ms: config.heartbeat_interval_ms,
            assignment,
            ..Default::default()
        };
        Ok(Step { response, task: background_task, ..step.done() })
    }

    /// Checks that the sender is a member or may join.
    fn admit(&self, request: &ShareGroupHeartbeatRequest, config: &ShareConfig) -> Result<(), RequestError> {
        if !self.has_member(&request.member_id) {
            self.check_size(config.max_size)?;
        }
        if request.member_epoch == 0 {
            return Ok(());
        }
        // The response with the new epoch may have been lost.
        self.check_epoch(&request.member_id, request.member_epoch, |_| true)
    }
}
