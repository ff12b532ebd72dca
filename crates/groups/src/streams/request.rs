//! The settings of streams groups, and what a heartbeat has to be like, whatever its group is.

use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::streams_group_heartbeat_request::StreamsGroupHeartbeatRequest;

use super::topology;
use crate::modern::{OFFLOAD_FROM, PAUSED, Refused, is_blank, refuse};

/// The settings of streams groups, with the defaults of Kafka 4.4.0.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamsConfig {
    /// `group.streams.max.size`.
    pub max_size: usize,
    /// `streams.session.timeout.ms`: how long a member may be silent.
    pub session_timeout_ms: i32,
    /// `streams.heartbeat.interval.ms`: what members are told.
    pub heartbeat_interval_ms: i32,
    /// `streams.assignment.interval.ms`: the shortest time between two assignments.
    pub assignment_interval_ms: i64,
    /// `streams.assignor.offload.enable`: whether the assignment of a large group is computed elsewhere.
    pub offloads: bool,
    /// With so many members and partitions together a group is large.
    pub offload_from: usize,
    /// `streams.initial.rebalance.delay.ms`: how long a new group waits for more members.
    pub initial_rebalance_delay_ms: i32,
    /// `streams.num.standby.replicas`: copies of each task's state.
    pub num_standby_replicas: i32,
    /// `streams.num.warmup.replicas`: for so many tasks at a time their next members fill their state before they move.
    pub num_warmup_replicas: i32,
    /// `streams.task.offset.interval.ms`: how often members say how far they are with the state of their tasks.
    pub task_offset_interval_ms: i32,
    /// `streams.acceptable.recovery.lag`: a task moves to a member whose state of it is no more offsets behind.
    pub acceptable_recovery_lag: i64,
    /// `streams.rack.aware.assignment.tags`: members that lack one of these tags are told so.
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

/// Whether a heartbeat can be one, whatever its group is.
///
/// # Errors
/// It cannot, or it asks for what Kafka 4.4.0 does not serve either: regular expressions for topics.
pub fn check(request: &StreamsGroupHeartbeatRequest) -> Result<(), Refused> {
    let invalid = |message: &str| refuse(ErrorCode::InvalidRequest, message);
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
        PAUSED if request.instance_id.is_none() => return invalid("InstanceId can't be null."),
        PAUSED.. => {}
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
