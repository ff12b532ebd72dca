//! Streams group configuration and heartbeat request validation.

use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::streams_group_heartbeat_request::StreamsGroupHeartbeatRequest;

use super::topology;
use crate::modern::{LEAVE_GROUP_STATIC_MEMBER_EPOCH, OFFLOAD_FROM, RequestError, is_blank, reject};

/// The settings of streams groups, with the defaults of Kafka 4.4.0.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamsConfig {
    /// `group.streams.max.size`.
    pub max_size: usize,
    /// `streams.session.timeout.ms`: a member is removed after this long without a heartbeat.
    pub session_timeout_ms: i32,
    /// `streams.heartbeat.interval.ms`: the interval sent to members.
    pub heartbeat_interval_ms: i32,
    /// `streams.assignment.interval.ms`: the shortest time between two assignments.
    pub assignment_interval_ms: i64,
    /// `streams.assignor.offload.enable`: whether large groups are assigned in a background task.
    pub offloads: bool,
    /// The sum of members and partitions at which a group counts as large.
    pub offload_from: usize,
    /// `streams.initial.rebalance.delay.ms`: how long a new group waits for more members.
    pub initial_rebalance_delay_ms: i32,
    /// `streams.num.standby.replicas`: the number of standby tasks per stateful task.
    pub num_standby_replicas: i32,
    /// `streams.num.warmup.replicas`: the maximum number of concurrent warm-up tasks.
    pub num_warmup_replicas: i32,
    /// `streams.task.offset.interval.ms`: how often members report their task offsets.
    pub task_offset_interval_ms: i32,
    /// `streams.acceptable.recovery.lag`: the maximum restore lag at which a task moves to its new owner.
    pub acceptable_recovery_lag: i64,
    /// `streams.rack.aware.assignment.tags`: a member without one of these client tags gets the
    /// MISSING_CLIENT_TAGS status.
    pub rack_aware_assignment_tags: Vec<String>,
}

impl Default for StreamsConfig {
    fn default() -> Self {
        StreamsConfig {
            max_size: i32::MAX as usize,
            session_timeout_ms: 45_000,
            heartbeat_interval_ms: 5_000,
            assignment_interval_ms: 1_000,
            offloads: true,
            offload_from: OFFLOAD_FROM,
            initial_rebalance_delay_ms: 3_000,
            num_standby_replicas: 0,
            num_warmup_replicas: 2,
            task_offset_interval_ms: 60_000,
            acceptable_recovery_lag: 10_000,
            rack_aware_assignment_tags: Vec::new(),
        }
    }
}

/// Validates a heartbeat request without looking at its group.
///
/// # Errors
/// Fails if a field or the topology is invalid, or if the topology uses regex source topics, which Kafka
/// 4.4.0 does not support either.
pub fn check(request: &StreamsGroupHeartbeatRequest) -> Result<(), RequestError> {
    let invalid = |message: &str| reject(ErrorCode::InvalidRequest, message);
    let mut parts = request.topology.iter().flat_map(|topology| &topology.subtopologies);
    let wrong = [
        (
            parts.any(|part| !part.source_topic_regex.is_empty()),
            "Regular expressions for source topics are not supported yet.",
        ),
        (request.member_id.trim().is_empty(), "MemberId can't be empty."),
        (request.group_id.trim().is_empty(), "GroupId can't be empty."),
        (is_blank(request.instance_id.as_ref()), "InstanceId can't be empty."),
        (is_blank(request.rack_id.as_ref()), "RackId can't be empty."),
    ];
    if let Some((_, message)) = wrong.into_iter().find(|(is_so, _)| *is_so) {
        return invalid(message);
    }
    let tasks = [&request.active_tasks, &request.standby_tasks, &request.warmup_tasks];
    match request.member_epoch {
        0 => {
            if request.rebalance_timeout_ms == -1 {
                return invalid("RebalanceTimeoutMs must be provided in first request.");
            }
            if !tasks.iter().all(|it| it.as_ref().is_some_and(Vec::is_empty)) {
                return invalid("Tasks must be empty when (re-)joining.");
            }
            return match &request.topology {
                Some(topology) => topology::check(topology),
                None => invalid("Topology must be non-null when (re-)joining."),
            };
        }
        LEAVE_GROUP_STATIC_MEMBER_EPOCH if request.instance_id.is_none() => {
            return invalid("InstanceId can't be null.");
        }
        LEAVE_GROUP_STATIC_MEMBER_EPOCH.. => {}
        epoch => {
            let message = format!("MemberEpoch is {epoch}, but must be greater than or equal to -2.");
            return invalid(&message);
        }
    }
    if tasks.iter().any(|it| it.is_some()) && tasks.iter().any(|it| it.is_none()) {
        return invalid("If one task-type is non-null, all must be non-null.");
    }
    match request.topology {
        Some(_) => invalid("Topology can only be provided when (re-)joining."),
        None => Ok(()),
    }
}
