//! Online upgrade and downgrade between the classic and consumer protocols. Members keep their partitions.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_base::sort::StableSort;
use ottla_protocol::coordinator_records::consumer_group_member_metadata_value::{
    ClassicMemberMetadata, ClassicProtocol,
};
use ottla_protocol::coordinator_records::consumer_group_metadata_value::ConsumerGroupMetadataValue;

use crate::api::Record;
use crate::classic::{Classic, State};
use crate::consumer::{Change, ConsumerGroup, Current, MemberMetadata, new_member};
use crate::member::{Member, Protocol};
use crate::modern::{PartitionEpochs, Partitions, TargetEpoch, Topics};
use crate::settings::CoordinatorMetadataImage;
use crate::{record, subscription};

/// Why an upgrade is rejected, in the words of Apache Kafka's error messages.
const MALFORMED: &str = "the embedded consumer protocol is malformed.";
const CUSTOM_ASSIGNOR: &str = "an unsupported custom assignor is in use. Please refer to the documentation or switch to a \
                               default assignor before re-attempting the upgrade.";

/// Converts a classic group to a consumer group and returns it with the records to write. The generation
/// becomes the group epoch, the assignment epoch and every member epoch.
///
/// # Errors
/// A subscription or an assignment is malformed, or an assignment has user data, which the upgrade would lose.
pub(crate) fn upgrade(group: &Classic, topics: &dyn Topics) -> Result<(ConsumerGroup, Vec<Record>), String> {
    let protocol = match &group.protocol_name {
        Some(name) => name.clone(),
        None if group.member_count() == 0 => String::new(),
        None => group.select_protocol(),
    };
    let epoch = group.generation;
    let (mut members, mut targets, mut currents) = (Vec::new(), Vec::new(), Vec::new());
    for member in group.members() {
        let unreadable = |_| MALFORMED.to_owned();
        let metadata = member.metadata(&protocol).cloned().unwrap_or_default();
        let parsed = subscription::subscription(&metadata).map_err(unreadable)?;
        let assigned = subscription::assignment(&member.assignment).map_err(unreadable)?;
        if assigned.user_data.is_some_and(|data| !data.is_empty()) {
            return Err(CUSTOM_ASSIGNOR.to_owned());
        }
        let (mut held, mut target) = (PartitionEpochs::new(), Partitions::new());
        for topic in assigned.assigned_partitions.into_iter().filter(|topic| !topic.partitions.is_empty()) {
            let Some(known) = topics.topic(&topic.topic) else { continue };
            target.entry(known.id).or_default().extend(topic.partitions.iter().copied());
            held.entry(known.id).or_default().extend(topic.partitions.into_iter().map(|it| (it, epoch)));
        }
        let id = member.id.to_string();
        members.push(Change::Member(id.clone(), Some(as_consumer(member, parsed.topics, parsed.rack_id))));
        targets.push(Change::Target(id.clone(), Some(target)));
        let current = Current { epoch, previous_epoch: epoch, assigned: held, ..Current::default() };
        currents.push(Change::Current(id, Some(current)));
    }
    let mut upgraded = ConsumerGroup::new(&*group.id);
    let mut records = vec![record::group_tombstone(&group.id)];
    let mut write = |upgraded: &mut ConsumerGroup, change: Change| {
        records.push(change.record(&group.id));
        drop(upgraded.apply(change));
    };
    members.into_iter().for_each(|change| write(&mut upgraded, change));
    let metadata_hash = upgraded.hash(topics);
    write(&mut upgraded, Change::Group(Some(ConsumerGroupMetadataValue { epoch, metadata_hash })));
    targets.into_iter().for_each(|change| write(&mut upgraded, change));
    let targets = TargetEpoch { assignment_epoch: epoch, assignment_timestamp: 0 };
    write(&mut upgraded, Change::TargetEpoch(Some(targets)));
    currents.into_iter().for_each(|change| write(&mut upgraded, change));
    Ok((upgraded, records))
}

fn as_consumer(member: &Member, mut topics: Vec<String>, rack_id: Option<String>) -> MemberMetadata {
    topics.stable_sort();
    topics.dedup();
    let known = |protocol: &Protocol| ClassicProtocol {
        name: protocol.name.clone(),
        metadata: protocol.metadata.clone(),
    };
    MemberMetadata {
        instance_id: member.instance.as_deref().map(str::to_owned),
        rack_id,
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        subscribed_topic_names: topics,
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        classic_member_metadata: Some(ClassicMemberMetadata {
            session_timeout_ms: member.session_timeout_ms,
            supported_protocols: member.protocols.iter().map(known).collect(),
        }),
        ..new_member()
    }
}

/// Converts a consumer group to a classic group. All members except `leaving` must use the classic protocol.
/// The group epoch becomes the generation, and the target assignment becomes the assignment.
pub(crate) fn downgrade(
    group: &ConsumerGroup,
    leaving: &[&str],
    image: &dyn CoordinatorMetadataImage,
    incarnation: u64,
    wall_ms: i64,
) -> (Classic, Vec<Record>) {
    let id: Arc<str> = group.id().into();
    let mut classic = Classic::new(id, incarnation, wall_ms);
    classic.generation = group.epoch();
    let mut targets = BTreeMap::new();
    for (id, member, target) in group.members().filter(|(id, ..)| !leaving.contains(id)) {
        let parsed = member.classic_member_metadata.clone().unwrap_or_default();
        let known = |it: ClassicProtocol| Protocol { name: it.name, metadata: it.metadata };
        let protocols: Vec<Protocol> = parsed.supported_protocols.into_iter().map(known).collect();
        let named = target.into_iter().flatten().filter_map(|(topic, partitions)| {
            Some((image.topic_name(*topic)?, partitions.iter().copied().collect::<Vec<i32>>()))
        });
        targets.insert(id.to_owned(), named.collect::<BTreeMap<_, _>>());
        let member = Member {
            id: id.into(),
            instance: member.instance_id.as_deref().map(Into::into),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            rebalance_timeout_ms: member.rebalance_timeout_ms,
            session_timeout_ms: parsed.session_timeout_ms,
            protocols,
            assignment: Default::default(),
            joining: None,
            syncing: None,
            is_new: false,
        };
        classic.add(member, subscription::CONSUMER);
    }
    classic.state = State::Stable;
    let protocol = classic.select_protocol();
    for (id, target) in targets {
        let member = classic.expect_member(&id);
        let metadata = member.metadata(&protocol).cloned().unwrap_or_default();
        member.assignment = subscription::assign(target, &metadata);
    }
    classic.protocol_name = Some(protocol);
    classic.subscribed = classic.compute_subscribed();
    let mut records: Vec<Record> = group.tombstones().iter().map(|it| it.record(group.id())).collect();
    let assignment = |id: &str| classic.member(id).map(|it| it.assignment.clone()).unwrap_or_default();
    records.push(record::group(&classic, assignment));
    (classic, records)
}
