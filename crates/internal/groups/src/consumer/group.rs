//! Consumer group queries: subscriptions, assignor selection and ConsumerGroupDescribe.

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

/// The number of early heartbeats after a member receives partitions: one that may arrive before it has
/// processed them, one that acknowledges them, and one while it fetches its offsets.
const STARTING_HEARTBEATS: u8 = 3;

impl ConsumerGroup {
    /// Returns the number of partitions assigned to a member.
    pub(crate) fn partition_count(&self, member: &str) -> usize {
        self.currents.get(member).map_or(0, |current| current.assigned.values().map(BTreeMap::len).sum())
    }

    /// Counts a heartbeat of a member that previously `had` this many partitions. Returns whether it has just
    /// received more and should heartbeat again immediately. The Java consumer's `poll` sleeps until its next
    /// heartbeat or backoff, and only then starts to fetch new partitions.
    pub(crate) fn needs_early_heartbeat(&mut self, member: &str, had: usize) -> bool {
        let left = self.own.starting.remove(member).unwrap_or(0);
        let left = if self.partition_count(member) > had { STARTING_HEARTBEATS } else { left };
        if left > 1 {
            self.own.starting.insert(member.to_owned(), left - 1);
        }
        left > 0
    }

    /// Returns the member id for an instance id.
    pub(crate) fn holder(&self, instance: &str) -> Option<&str> {
        self.own.instances.get(instance).map(String::as_str)
    }

    /// Returns the members with their target assignments.
    pub(crate) fn members(&self) -> impl Iterator<Item = (&str, &MemberMetadata, Option<&Partitions>)> {
        self.members.iter().map(|(id, member)| (id.as_str(), member, self.targets.get(id)))
    }

    /// The ids of the topics that one member subscribes to.
    pub(super) fn subscribed_by(&self, member: &MemberMetadata, topics: &dyn Topics) -> BTreeSet<Uuid> {
        self.own.names_of(member).filter_map(|name| topics.topic(name)).map(|topic| topic.id).collect()
    }

    /// Returns the assignor that most members prefer, or `usual` on a tie.
    pub(super) fn assignor(&self, usual: Assignor) -> Assignor {
        let votes = |of: Assignor| {
            let requests = |member: &&MemberMetadata| member.server_assignor.as_deref() == Some(of.name());
            self.members.values().filter(requests).count()
        };
        let other = if usual == Assignor::Uniform { Assignor::Range } else { Assignor::Uniform };
        if votes(other) > votes(usual) { other } else { usual }
    }

    /// Prepares the computation of the next target assignment.
    pub(crate) fn assignment(&self, topics: &dyn Topics, config: &ConsumerConfig) -> Assignment<Consumer> {
        // Most members share a subscription, so resolve each distinct one once.
        let mut subscriptions = BTreeMap::new();
        let mut wanted: Vec<(Option<String>, Arc<BTreeSet<Uuid>>)> = Vec::new();
        for member in self.members.values() {
            let subscription =
                subscriptions.entry((&member.subscribed_topic_names, &member.subscribed_topic_regex));
            let (_, ids) =
                subscription.or_insert_with(|| (member, Arc::new(self.subscribed_by(member, topics))));
            wanted.push((member.instance_id.clone(), ids.clone()));
        }
        let named = subscriptions.values().flat_map(|(member, _)| self.own.names_of(member));
        let there = named.collect::<BTreeSet<&str>>().into_iter().filter_map(|name| topics.topic(name));
        let counts: BTreeMap<Uuid, i32> = there.map(|topic| (topic.id, topic.partitions)).collect();
        let assignor = self.assignor(config.default_assignor());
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

    /// Builds the ConsumerGroupDescribe entry. `name` resolves topic ids; deleted topics are omitted.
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
