//! A share group: its settings, what is known of its partitions, and how it is shown.

use ottla_protocol::messages::share_group_describe_response as describe;
use uuid::Uuid;

use super::change::Share;
use crate::modern::{ModernGroup, OFFLOAD_FROM, Partitions, listed, plain};

/// The settings of share groups, with the defaults of Kafka 4.3.1.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareConfig {
    /// `group.share.max.size`.
    pub max_size: usize,
    /// `share.session.timeout.ms`: a member that is silent for so long is thrown out.
    pub session_timeout_ms: i32,
    /// `share.heartbeat.interval.ms`: what members are told.
    pub heartbeat_interval_ms: i32,
    /// `share.assignment.interval.ms`: the shortest time between two assignments.
    pub assignment_interval_ms: i64,
    /// `share.assignor.offload.enable`: whether the assignment of a large group is computed elsewhere.
    pub offloads: bool,
    /// With so many members and partitions together a group is large.
    pub offload_from: usize,
    /// `group.share.initialize.retry.interval.ms`: after this time the share coordinator is told again of partitions that it
    /// said nothing about.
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
    /// Whether the share coordinator knows partitions of it, or may, that it was not told to forget.
    pub fn is_known_to_coordinator(&self) -> bool {
        self.own
            .state
            .as_ref()
            .is_some_and(|state| !state.initializing.is_empty() || !state.initialized.is_empty())
    }

    /// The partitions that the share coordinator knows.
    pub fn initialized(&self) -> Partitions {
        let known = self.own.state.iter().flat_map(|state| &state.initialized);
        known.map(|(topic, state)| (*topic, state.partitions.clone())).collect()
    }

    /// The group as ShareGroupDescribe shows it. `name` knows the topics by their ids; those that are gone are left out.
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
