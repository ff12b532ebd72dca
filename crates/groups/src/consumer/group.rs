//! A consumer group: who reads what, and how it is shown.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_protocol::messages::consumer_group_describe_response as describe;
use uuid::Uuid;

use super::assignor::{Assignor, Subscriber};
use super::change::{Consumer, MemberMetadata, held};
use super::request::ConsumerConfig;
use crate::modern::{Assignment, ModernGroup, Partitions, Topics, listed};

/// A group of the consumer protocol (KIP-848).
pub type ConsumerGroup = ModernGroup<Consumer>;

/// So many heartbeats follow at once on one that gave a member partitions: one that may come before it has looked at them, the one that
/// says it has them, and one while it asks where to read on.
const STARTING_HEARTBEATS: u8 = 3;

impl ConsumerGroup {
    /// How many partitions a member is to read by now.
    pub(crate) fn partition_count(&self, member: &str) -> usize {
        self.currents.get(member).map_or(0, |current| current.assigned.values().map(BTreeMap::len).sum())
    }

    /// A member is answered that `had` so many partitions. Whether it was given more, now or just before, and is to come back at once:
    /// the `poll` of Java's consumer sleeps until its next heartbeat or for its back-off, and only then begins to read them.
    pub(crate) fn answers_starting(&mut self, member: &str, had: usize) -> bool {
        let left = self.own.starting.remove(member).unwrap_or(0);
        let left = if self.partition_count(member) > had { STARTING_HEARTBEATS } else { left };
        if left > 1 {
            self.own.starting.insert(member.to_owned(), left - 1);
        }
        left > 0
    }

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

    /// Its next assignment.
    pub(crate) fn assignment(&self, topics: &dyn Topics, config: &ConsumerConfig) -> Assignment<Consumer> {
        // Most members want the same as others.
        let mut wishes = BTreeMap::new();
        let mut wanted: Vec<(Option<String>, Arc<BTreeSet<Uuid>>)> = Vec::new();
        for member in self.members.values() {
            let wish = wishes.entry((&member.subscribed_topic_names, &member.subscribed_topic_regex));
            let (_, ids) = wish.or_insert_with(|| (member, Arc::new(self.subscribed_by(member, topics))));
            wanted.push((member.instance_id.clone(), ids.clone()));
        }
        let named = wishes.values().flat_map(|(member, _)| self.own.names_of(member));
        let there = named.collect::<BTreeSet<&str>>().into_iter().filter_map(|name| topics.topic(name));
        let counts: BTreeMap<Uuid, i32> = there.map(|topic| (topic.id, topic.partitions)).collect();
        let assignor = self.assignor(config.usual_assignor());
        self.assignment_by(move |members| {
            let nothing = Partitions::new();
            let members = members.iter().zip(&wanted).map(|((id, target), (instance, topics))| Subscriber {
                member: id,
                instance: instance.as_deref(),
                topics,
                target: target.as_ref().unwrap_or(&nothing),
            });
            assignor.assign(&members.collect::<Vec<_>>(), &counts)
        })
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
