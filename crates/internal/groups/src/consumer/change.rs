//! State specific to consumer groups, and their records (types 3 to 8 and 16 of `__consumer_offsets`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_protocol::coordinator_records::consumer_group_current_member_assignment_value::{
    ConsumerGroupCurrentMemberAssignmentValue, TopicPartitions,
};
use ottla_protocol::coordinator_records::consumer_group_member_metadata_value::ConsumerGroupMemberMetadataValue;
use ottla_protocol::coordinator_records::consumer_group_metadata_value::ConsumerGroupMetadataValue;
use ottla_protocol::coordinator_records::consumer_group_partition_metadata_value::ConsumerGroupPartitionMetadataValue;
use ottla_protocol::coordinator_records::consumer_group_regular_expression_value::ConsumerGroupRegularExpressionValue;
use ottla_protocol::coordinator_records::consumer_group_target_assignment_member_value::{
    ConsumerGroupTargetAssignmentMemberValue, TopicPartition,
};
use ottla_protocol::messages::consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse;
use ottla_protocol::wire::Message;
use uuid::Uuid;

use crate::api::Record;
use crate::modern::{self, GroupMetadata, Kind, MemberState, PartitionEpochs, Partitions, collected, listed};
use crate::record::{ReplayError, of_group, read_optional};

/// A member's metadata record: its subscription, client and timeouts.
pub type MemberMetadata = ConsumerGroupMemberMetadataValue;
/// The topics that a regular expression matched when it was last resolved.
pub type Resolved = ConsumerGroupRegularExpressionValue;
/// The change that one record makes to a consumer group.
pub type Change = modern::Change<Consumer>;
/// A member's current assignment and reconciliation state.
pub type Current = modern::Current;

/// State specific to consumer groups: resolved regular expressions, static members and partition owners.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Consumer {
    pub(super) expressions: BTreeMap<String, Resolved>,
    /// Whether the log has a partition metadata record, as written by Kafka before 4.1.
    has_old_topics: bool,
    /// The member that owns each partition, including partitions pending revocation.
    owners: BTreeMap<(Uuid, i32), Arc<str>>,
    /// Member ids by instance id.
    pub(super) instances: BTreeMap<String, String>,
    /// For members that just received partitions, the number of early heartbeats left. Not persisted.
    pub(super) starting: BTreeMap<String, u8>,
    /// For members that have not reported owning exactly their assignment, since when. Not persisted.
    pub(super) unacknowledged: BTreeMap<String, i64>,
}

/// The change made by a record type that only consumer groups have.
#[derive(Debug, Clone, PartialEq)]
pub enum Own {
    /// A regular expression that members subscribe to.
    Expression(String, Option<Resolved>),
    /// Whether the partition metadata record of Kafka before 4.1 exists.
    OldTopics(bool),
}

impl Consumer {
    /// Returns whether no other member owns the partition.
    pub(super) fn is_free_for(&self, member: &str, topic: Uuid, partition: i32) -> bool {
        self.owners.get(&(topic, partition)).is_none_or(|owner| **owner == *member)
    }

    /// Returns a member's subscribed topic names, including the matches of its regular expression.
    pub(super) fn names_of<'a>(&'a self, member: &'a MemberMetadata) -> impl Iterator<Item = &'a str> {
        let expression = member.subscribed_topic_regex.as_ref().and_then(|it| self.expressions.get(it));
        let named = member.subscribed_topic_names.iter();
        named.chain(expression.into_iter().flat_map(|it| &it.topics)).map(String::as_str)
    }
}

impl GroupMetadata for ConsumerGroupMetadataValue {
    fn epoch(&self) -> i32 {
        self.epoch
    }

    fn metadata_hash(&self) -> i64 {
        self.metadata_hash
    }

    fn in_epoch(&self, epoch: i32, metadata_hash: i64) -> Self {
        ConsumerGroupMetadataValue { epoch, metadata_hash }
    }
}

impl Kind for Consumer {
    const NAME: &'static str = "consumer";
    const TARGET_EPOCH: i16 = 6;

    type Metadata = ConsumerGroupMetadataValue;
    type Member = MemberMetadata;
    type AssignmentKey = Uuid;
    type TargetValue = ConsumerGroupTargetAssignmentMemberValue;
    type CurrentValue = ConsumerGroupCurrentMemberAssignmentValue;
    type Own = Own;
    type Response = ConsumerGroupHeartbeatResponse;
    type Task = ();

    fn target_of(value: ConsumerGroupTargetAssignmentMemberValue) -> Partitions {
        collected(value.topic_partitions.into_iter().map(|topic| (topic.topic_id, topic.partitions)))
    }

    fn target_value(target: &Partitions) -> ConsumerGroupTargetAssignmentMemberValue {
        let of_topic = |(topic_id, partitions)| TopicPartition { topic_id, partitions };
        ConsumerGroupTargetAssignmentMemberValue { topic_partitions: listed(target).map(of_topic).collect() }
    }

    fn current_of(value: ConsumerGroupCurrentMemberAssignmentValue) -> Current {
        let epoch = value.member_epoch;
        let held = |topics: Vec<TopicPartitions>| {
            let mut all = PartitionEpochs::new();
            for topic in topics.into_iter().filter(|topic| !topic.partitions.is_empty()) {
                // Kafka before 4.3 did not write assignment epochs.
                let epochs = topic.assignment_epochs.filter(|epochs| epochs.len() == topic.partitions.len());
                let epochs = epochs.unwrap_or_else(|| vec![epoch.max(0); topic.partitions.len()]);
                let of_topic: &mut BTreeMap<i32, i32> = all.entry(topic.topic_id).or_default();
                of_topic.extend(topic.partitions.into_iter().zip(epochs));
            }
            all
        };
        Current {
            epoch,
            previous_epoch: value.previous_member_epoch,
            state: MemberState::of(value.state, 0),
            assigned: held(value.assigned_partitions),
            revoking: held(value.partitions_pending_revocation),
        }
    }

    fn current_value(current: &Current) -> ConsumerGroupCurrentMemberAssignmentValue {
        let held = |held: &PartitionEpochs| {
            let of_topic = |(topic_id, partitions): (&Uuid, &BTreeMap<i32, i32>)| TopicPartitions {
                topic_id: *topic_id,
                partitions: partitions.keys().copied().collect(),
                assignment_epochs: Some(partitions.values().copied().collect()),
            };
            held.iter().map(of_topic).collect()
        };
        ConsumerGroupCurrentMemberAssignmentValue {
            member_epoch: current.epoch,
            previous_member_epoch: current.previous_epoch,
            state: current.state.code(0),
            assigned_partitions: held(&current.assigned),
            partitions_pending_revocation: held(&current.revoking),
        }
    }

    fn own_of(record_type: i16, part: String, value: Option<&[u8]>) -> Result<Option<Own>, ReplayError> {
        Ok(Some(match record_type {
            ConsumerGroupPartitionMetadataValue::KEY => Own::OldTopics(value.is_some()),
            Resolved::KEY => Own::Expression(part, read_optional(record_type, value)?),
            _ => return Ok(None),
        }))
    }

    fn own_record(own: &Own, group: &str) -> Record {
        match own {
            Own::OldTopics(is_there) => {
                assert!(
                    !is_there,
                    "GROUPS-27 the legacy partition metadata record is only written as a tombstone"
                );
                let nothing = None::<&ConsumerGroupPartitionMetadataValue>;
                of_group(ConsumerGroupPartitionMetadataValue::KEY, group, None, nothing)
            }
            Own::Expression(expression, resolved) => {
                of_group(Resolved::KEY, group, Some(expression), resolved.as_ref())
            }
        }
    }

    fn apply(&mut self, own: Own) -> Own {
        match own {
            Own::OldTopics(new) => Own::OldTopics(std::mem::replace(&mut self.has_old_topics, new)),
            Own::Expression(expression, new) => {
                let old = match new {
                    Some(new) => self.expressions.insert(expression.clone(), new),
                    None => self.expressions.remove(&expression),
                };
                Own::Expression(expression, old)
            }
        }
    }

    fn tombstones(&self) -> [Vec<Own>; 2] {
        let mut all: Vec<Own> =
            self.expressions.keys().map(|expression| Own::Expression(expression.clone(), None)).collect();
        all.push(Own::OldTopics(false));
        [all, Vec::new()]
    }

    fn topic_names<'a>(
        &'a self,
        members: &'a BTreeMap<String, MemberMetadata>,
    ) -> impl Iterator<Item = &'a str> {
        members.values().flat_map(|member| self.names_of(member))
    }

    fn member_changed(&mut self, id: &str, old: Option<&MemberMetadata>, new: Option<&MemberMetadata>) {
        if let Some(instance) = old.and_then(|old| old.instance_id.as_ref())
            && self.instances.get(instance).is_some_and(|holder| holder == id)
        {
            self.instances.remove(instance);
        }
        if let Some(instance) = new.and_then(|new| new.instance_id.clone()) {
            self.instances.insert(instance, id.to_owned());
        }
        if new.is_none() {
            self.starting.remove(id);
            self.unacknowledged.remove(id);
        }
    }

    fn current_changed(&mut self, id: &str, old: Option<&Current>, new: Option<&Current>) {
        for at in old.into_iter().flat_map(held) {
            if self.owners.get(&at).is_some_and(|owner| **owner == *id) {
                self.owners.remove(&at);
            }
        }
        let id: Arc<str> = id.into();
        for at in new.into_iter().flat_map(held) {
            self.owners.insert(at, id.clone());
        }
    }

    fn outdated(&self) -> Option<Own> {
        self.has_old_topics.then_some(Own::OldTopics(false))
    }

    /// Returns tombstones for the regular expressions without subscribers.
    fn unused(&self, members: &BTreeMap<String, MemberMetadata>) -> Vec<Own> {
        if self.expressions.is_empty() {
            return Vec::new();
        }
        let used: BTreeSet<&String> =
            members.values().filter_map(|member| member.subscribed_topic_regex.as_ref()).collect();
        let unused = self.expressions.keys().filter(|expression| !used.contains(expression));
        unused.map(|expression| Own::Expression(expression.clone(), None)).collect()
    }

    fn forget_unlogged(&mut self) {
        self.starting.clear();
        self.unacknowledged.clear();
    }

    fn step_taken_back(&mut self) {
        // The responses that other members have missed still need to be sent again.
        self.starting.clear();
    }

    fn rebalance_timeout_ms(member: &MemberMetadata) -> i32 {
        member.rebalance_timeout_ms
    }

    fn heartbeat_interval_ms(response: &mut ConsumerGroupHeartbeatResponse) -> &mut i32 {
        &mut response.heartbeat_interval_ms
    }

    fn is_static(member: &MemberMetadata) -> bool {
        member.instance_id.is_some()
    }

    fn classic_session_ms(member: &MemberMetadata) -> Option<i32> {
        Some(member.classic_member_metadata.as_ref()?.session_timeout_ms)
    }
}

/// Returns all partitions that a member owns, including those pending revocation.
pub(super) fn held(current: &Current) -> impl Iterator<Item = (Uuid, i32)> {
    let all = current.assigned.iter().chain(&current.revoking);
    all.flat_map(|(topic, partitions)| partitions.keys().map(|partition| (*topic, *partition)))
}
