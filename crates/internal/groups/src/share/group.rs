//! Share group configuration, queries and ShareGroupDescribe.

use ottla_protocol::messages::share_group_describe_response as describe;
use uuid::Uuid;

use super::change::Share;
use crate::modern::{ModernGroup, OFFLOAD_FROM, Partitions, listed, plain};

/// The settings of share groups, with the defaults of Kafka 4.3.1.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareConfig {
    /// `group.share.max.size`.
    pub max_size: usize,
    /// `share.session.timeout.ms`: a member is removed after this long without a heartbeat.
    pub session_timeout_ms: i32,
    /// `share.heartbeat.interval.ms`: the interval sent to members.
    pub heartbeat_interval_ms: i32,
    /// `share.assignment.interval.ms`: the shortest time between two assignments.
    pub assignment_interval_ms: i64,
    /// `share.assignor.offload.enable`: whether large groups are assigned in a background task.
    pub offloads: bool,
    /// The sum of members and partitions at which a group counts as large.
    pub offload_from: usize,
    /// `group.share.initialize.retry.interval.ms`: how long to wait for the share coordinator before retrying
    /// an initialization.
    pub initialize_retry_interval_ms: i64,
}

impl Default for ShareConfig {
    fn default() -> Self {
        ShareConfig {
            max_size: 200,
            session_timeout_ms: 45_000,
            heartbeat_interval_ms: 5_000,
            assignment_interval_ms: 1_000,
            offloads: true,
            offload_from: OFFLOAD_FROM,
            initialize_retry_interval_ms: 30_000,
        }
    }
}

/// A share group (KIP-932).
pub type ShareGroup = ModernGroup<Share>;

impl ShareGroup {
    /// Returns whether the group has initialized or initializing partitions in the share coordinator.
    pub(crate) fn is_known_to_coordinator(&self) -> bool {
        self.own
            .state
            .as_ref()
            .is_some_and(|state| !state.initializing.is_empty() || !state.initialized.is_empty())
    }

    /// Returns the partitions whose share state is initialized.
    pub fn initialized(&self) -> Partitions {
        let known = self.own.state.iter().flat_map(|state| &state.initialized);
        known.map(|(topic, state)| (*topic, state.partitions.clone())).collect()
    }

    /// Builds the ShareGroupDescribe entry. `name` resolves topic ids; deleted topics are omitted.
    pub fn describe(&self, name: impl Fn(Uuid) -> Option<String>) -> describe::DescribedGroup {
        let members = self.members.iter().map(|(id, member)| {
            let current = self.currents.get(id).cloned().unwrap_or_default();
            let topic = |(topic_id, partitions)| {
                Some(describe::TopicPartitions { topic_id, topic_name: name(topic_id)?, partitions })
            };
            describe::Member {
                member_id: id.clone(),
                rack_id: member.rack_id.clone(),
                member_epoch: current.epoch,
                client_id: member.client_id.clone(),
                client_host: member.client_host.clone(),
                subscribed_topic_names: member.subscribed_topic_names.clone(),
                assignment: describe::Assignment {
                    topic_partitions: listed(&plain(&current.assigned)).filter_map(topic).collect(),
                },
            }
        });
        describe::DescribedGroup {
            group_id: self.id.clone(),
            group_state: self.state().to_owned(),
            group_epoch: self.epoch(),
            assignment_epoch: self.target_epoch(),
            assignor_name: "simple".to_owned(),
            members: members.collect(),
            ..Default::default()
        }
    }
}
