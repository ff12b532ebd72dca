//! A consumer group: who reads what, and how it is shown.

use std::collections::BTreeSet;

use ottla_protocol::messages::consumer_group_describe_response as describe;
use uuid::Uuid;

use super::assignor::Assignor;
use super::change::{Consumer, MemberMetadata, held};
use crate::modern::{ModernGroup, Partitions, Topics, listed};

/// A group of the consumer protocol (KIP-848).
pub type ConsumerGroup = ModernGroup<Consumer>;

impl ConsumerGroup {
    /// The member of a static id.
    pub(crate) fn holder(&self, instance: &str) -> Option<&str> {
        self.own.instances.get(instance).map(String::as_str)
    }

    /// The members, with what each is to read.
    pub(crate) fn members(&self) -> impl Iterator<Item = (&str, &MemberMetadata, Option<&Partitions>)> {
        self.members.iter().map(|(id, member)| (id.as_str(), member, self.targets.get(id)))
    }

    /// The ids of the topics that one member subscribes to.
    pub(super) fn subscribed_by(&self, member: &MemberMetadata, topics: &dyn Topics) -> BTreeSet<Uuid> {
        self.own.names_of(member).filter_map(|name| topics.topic(name)).map(|topic| topic.id).collect()
    }

    /// The assignor that most members ask for, or else `usual`.
    pub(super) fn assignor(&self, usual: Assignor) -> Assignor {
        let votes = |of: Assignor| {
            let asks = |member: &&MemberMetadata| member.server_assignor.as_deref() == Some(of.name());
            self.members.values().filter(asks).count()
        };
        let other = if usual == Assignor::Uniform { Assignor::Range } else { Assignor::Uniform };
        if votes(other) > votes(usual) { other } else { usual }
    }

    /// The group as ConsumerGroupDescribe shows it. `name` knows the topics by their ids; those that are gone are left out.
    pub fn describe(
        &self,
        usual: Assignor,
        name: impl Fn(Uuid) -> Option<String>,
    ) -> describe::DescribedGroup {
        let topics = |partitions: &Partitions| {
            let of_topic = |(topic_id, partitions)| {
                Some(describe::TopicPartitions { topic_id, topic_name: name(topic_id)?, partitions })
            };
            describe::Assignment { topic_partitions: listed(partitions).filter_map(of_topic).collect() }
        };
        let members = self.members.iter().map(|(id, member)| {
            let current = self.currents.get(id).cloned().unwrap_or_default();
            let mut reads = Partitions::new();
            for (topic, partition) in held(&current) {
                reads.entry(topic).or_default().insert(partition);
            }
            describe::Member {
                member_id: id.clone(),
                instance_id: member.instance_id.clone(),
                rack_id: member.rack_id.clone(),
                member_epoch: current.epoch,
                client_id: member.client_id.clone(),
                client_host: member.client_host.clone(),
                subscribed_topic_names: member.subscribed_topic_names.clone(),
                subscribed_topic_regex: Some(member.subscribed_topic_regex.clone().unwrap_or_default()),
                assignment: topics(&reads),
                target_assignment: self.targets.get(id).map(topics).unwrap_or_default(),
                member_type: i8::from(member.classic_member_metadata.is_none()),
            }
        });
        describe::DescribedGroup {
            group_id: self.id.clone(),
            group_state: self.state().to_owned(),
            group_epoch: self.epoch(),
            assignment_epoch: self.target_epoch(),
            assignor_name: self.assignor(usual).name().to_owned(),
            members: members.collect(),
            ..Default::default()
        }
    }
}
