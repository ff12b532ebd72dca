//! Consumer group configuration and heartbeat request validation.

use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;

use super::assignor::Assignor;
use crate::modern::{LEAVE_GROUP_STATIC_MEMBER_EPOCH, OFFLOAD_FROM, RequestError, is_blank, reject};

/// `group.consumer.migration.policy`: the allowed online migrations between the classic and consumer
/// protocols.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum MigrationPolicy {
    /// No migration; a group rejects members that use the other protocol.
    Disabled,
    /// From classic to consumer.
    Upgrade,
    /// From consumer to classic.
    Downgrade,
    /// Both.
    #[default]
    Bidirectional,
}

impl MigrationPolicy {
    /// Parses a value of `group.consumer.migration.policy`, ignoring case.
    pub fn named(name: &str) -> Option<MigrationPolicy> {
        use MigrationPolicy::*;
        let all = [
            ("disabled", Disabled),
            ("upgrade", Upgrade),
            ("downgrade", Downgrade),
            ("bidirectional", Bidirectional),
        ];
        all.into_iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, policy)| policy)
    }

    pub(crate) fn upgrades(self) -> bool {
        matches!(self, MigrationPolicy::Upgrade | MigrationPolicy::Bidirectional)
    }

    pub(crate) fn downgrades(self) -> bool {
        matches!(self, MigrationPolicy::Downgrade | MigrationPolicy::Bidirectional)
    }
}

/// The settings of consumer groups, with the defaults of Kafka 4.3.1.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerConfig {
    /// `group.consumer.max.size`.
    pub max_size: usize,
    /// `consumer.session.timeout.ms`: a member is removed after this long without a heartbeat.
    pub session_timeout_ms: i32,
    /// `consumer.heartbeat.interval.ms`: the interval sent to members.
    pub heartbeat_interval_ms: i32,
    /// `consumer.assignment.interval.ms`: the shortest time between two assignments.
    pub assignment_interval_ms: i64,
    /// `consumer.assignor.offload.enable`: whether large groups are assigned in a background task.
    pub offloads: bool,
    /// The sum of members and partitions at which a group counts as large.
    pub offload_from: usize,
    /// `group.consumer.assignors`. The first is the default.
    pub assignors: Vec<Assignor>,
    /// `group.consumer.migration.policy`.
    pub migration: MigrationPolicy,
    /// `group.consumer.regex.refresh.interval.ms`: the maximum age of a resolved regular expression.
    pub regex_refresh_interval_ms: i64,
}

impl Default for ConsumerConfig {
    fn default() -> Self {
        ConsumerConfig {
            max_size: i32::MAX as usize,
            session_timeout_ms: 45_000,
            heartbeat_interval_ms: 5_000,
            assignment_interval_ms: 1_000,
            offloads: true,
            offload_from: OFFLOAD_FROM,
            assignors: vec![Assignor::Uniform, Assignor::Range],
            migration: MigrationPolicy::Bidirectional,
            regex_refresh_interval_ms: 600_000,
        }
    }
}

impl ConsumerConfig {
    /// Returns the default assignor.
    pub(crate) fn default_assignor(&self) -> Assignor {
        self.assignors.first().copied().unwrap_or(Assignor::Uniform)
    }
}

/// Validates a heartbeat request without looking at its group.
///
/// # Errors
/// Returns INVALID_REQUEST for a missing or invalid field, UNSUPPORTED_ASSIGNOR for an unknown assignor, and
/// UNKNOWN_MEMBER_ID for a join that carries only changed fields.
pub fn check(request: &ConsumerGroupHeartbeatRequest, config: &ConsumerConfig) -> Result<(), RequestError> {
    let invalid = |message: &str| reject(ErrorCode::InvalidRequest, message);
    if request.group_id.trim().is_empty() {
        return invalid("GroupId can't be empty.");
    }
    if is_blank(request.instance_id.as_ref()) {
        return invalid("InstanceId can't be empty.");
    }
    if is_blank(request.rack_id.as_ref()) {
        return invalid("RackId can't be empty.");
    }
    if request.member_id.trim().is_empty() {
        return invalid("MemberId can't be empty.");
    }
    let subscribes = request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some();
    match request.member_epoch {
        // An incremental heartbeat from a member that has left. librdkafka sends this when it resubscribes
        // after unsubscribing during a rebalance. UNKNOWN_MEMBER_ID makes it rejoin; INVALID_REQUEST would be
        // fatal.
        0 if subscribes && request.rebalance_timeout_ms == -1 && request.topic_partitions.is_none() => {
            let message =
                format!("Member {} has left, and must join with a full request.", request.member_id);
            return reject(ErrorCode::UnknownMemberId, message);
        }
        0 if request.rebalance_timeout_ms == -1 => {
            return invalid("RebalanceTimeoutMs must be provided in first request.");
        }
        0 if request.topic_partitions.as_ref().is_none_or(|owned| !owned.is_empty()) => {
            return invalid("TopicPartitions must be empty when (re-)joining.");
        }
        0 if !subscribes => {
            return invalid(
                "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining.",
            );
        }
        LEAVE_GROUP_STATIC_MEMBER_EPOCH if request.instance_id.is_none() => {
            return invalid("InstanceId can't be null.");
        }
        LEAVE_GROUP_STATIC_MEMBER_EPOCH.. => {}
        _ => return invalid("MemberEpoch is invalid."),
    }
    match &request.server_assignor {
        Some(name) if !config.assignors.iter().any(|assignor| assignor.name() == name) => {
            let known: Vec<&str> = config.assignors.iter().map(|assignor| assignor.name()).collect();
            reject(
                ErrorCode::UnsupportedAssignor,
                format!("ServerAssignor {name} is not supported. Supported assignors: {}.", known.join(", ")),
            )
        }
        _ => Ok(()),
    }
}
