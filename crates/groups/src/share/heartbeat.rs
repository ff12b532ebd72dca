//! ShareGroupHeartbeat: members join, are told what to read, and leave. One heartbeat is one step of the group.

use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::share_group_heartbeat_request::ShareGroupHeartbeatRequest;
use ottla_protocol::messages::share_group_heartbeat_response::{
    Assignment, ShareGroupHeartbeatResponse, TopicPartitions,
};

use super::group::{ShareConfig, ShareGroup};
use super::step::Step;
use crate::modern::{LEAVING, Refused, Sender, Taken, Topics, is_blank, listed, plain, refuse};

/// The longest id of a member.
const LONGEST_ID: usize = 36;

/// Whether a heartbeat can be one, whatever its group is.
///
/// # Errors
/// INVALID_REQUEST, in Kafka's words.
pub fn check(request: &ShareGroupHeartbeatRequest) -> Result<(), Refused> {
    let invalid = |message: &str| refuse(ErrorCode::InvalidRequest, message);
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
    if request.member_epoch < LEAVING {
        return invalid("MemberEpoch is invalid.");
    }
    Ok(())
}

impl ShareGroup {
    /// A heartbeat that [`check`] has found right. Who joins a group that does not exist is the first of a
    /// [new one](ShareGroup::new); anybody else is told GROUP_ID_NOT_FOUND by the caller.
    ///
    /// # Errors
    /// The member is not, or not any more, who it takes itself for; nothing has changed.
    pub fn heartbeat(
        &mut self,
        sender: Sender<'_>,
        request: &ShareGroupHeartbeatRequest,
        topics: &dyn Topics,
        config: &ShareConfig,
    ) -> Result<Step, Refused> {
        let id = request.member_id.as_str();
        if request.member_epoch == LEAVING {
            self.check_known(id)?;
            let response = ShareGroupHeartbeatResponse {
                member_id: Some(id.to_owned()),
                member_epoch: LEAVING,
                ..Default::default()
            };
            let step = self.expel(id, topics).expect("GROUPS-32 it was found just now");
            return Ok(Step { response, ..step });
        }
        self.admit(request, config)?;
        let before = self.currents.get(id).map(|current| plain(&current.assigned)).unwrap_or_default();
        let epoch_before = self.epoch();
        let mut step = Taken::of(self);
        let has_new_subscription = step.describe_member(sender, request);
        // Partitions that nobody reads yet begin a new epoch, too.
        let begins_anew = has_new_subscription || step.has_unread(topics);
        step.follow_topics(begins_anew, topics);
        step.assign_partitions(sender.wall_ms, topics, config);
        // A deleted topic raises the group epoch, and is revoked without waiting for the next target assignment.
        let has_new_epoch = step.group.epoch() != epoch_before;
        step.follow_target(id, has_new_epoch, topics);
        let errand = step.begin_new(sender.wall_ms, topics, config);
        let current = step.group.currents.get(id).expect("GROUPS-33 a member that was reconciled is there");
        let reads = plain(&current.assigned);
        let tells = request.member_epoch == 0 || request.subscribed_topic_names.is_some() || reads != before;
        let assignment = tells.then(|| {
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
        Ok(Step { response, errand, ..step.done() })
    }

    /// Whether the sender is a member, or may be one.
    fn admit(&self, request: &ShareGroupHeartbeatRequest, config: &ShareConfig) -> Result<(), Refused> {
        if !self.has_member(&request.member_id) {
            self.check_size(config.max_size)?;
        }
        if request.member_epoch == 0 {
            return Ok(());
        }
        // The answer that told it of its new epoch may have been lost.
        self.check_epoch(&request.member_id, request.member_epoch, |_| true)
    }
}
