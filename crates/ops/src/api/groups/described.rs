//! Describes a group of any type: classic, consumer, streams or share.

use std::collections::BTreeMap;

use ottla_client::consumer::assigned;
use ottla_client::in_flight::Records;
use ottla_client::{Cluster, CoordinatorKind, TopicPartition, streams};
use ottla_protocol::messages::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest, ShareGroupDescribeRequest,
    StreamsGroupDescribeRequest, consumer_group_describe_response as consumers,
    describe_groups_response as classic, share_group_describe_response as shares,
    streams_group_describe_response as tasks,
};
use schemars::JsonSchema;
use serde::Serialize;

use crate::api::ApiError;

/// A group's members, and every partition that is assigned or has a committed offset.
#[derive(Debug, Serialize, JsonSchema)]
pub(in crate::api) struct GroupPage {
    name: String,
    state: String,
    protocol: String,
    assignor: String,
    /// The group epoch and the target assignment epoch. Null for a classic group.
    epoch: Option<i32>,
    assignment_epoch: Option<i32>,
    pub(super) members: Vec<Member>,
    pub(super) partitions: Vec<Partition>,
    /// One message for each leader that did not report its in-flight records.
    pub(super) notices: Vec<String>,
}

/// The unacknowledged records of a share group: their count, how long the oldest has been held, and the
/// highest delivery count.
#[derive(Debug, Clone, Copy, Serialize, JsonSchema)]
pub(super) struct InFlightRecords {
    in_flight: i64,
    held_ms: i64,
    deliveries: i16,
}

impl From<Records> for InFlightRecords {
    fn from(records: Records) -> InFlightRecords {
        let Records { count, oldest_ms, most_deliveries } = records;
        InFlightRecords { in_flight: count, held_ms: oldest_ms, deliveries: most_deliveries }
    }
}

#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Member {
    pub(super) id: String,
    instance: Option<String>,
    client: String,
    host: String,
    epoch: Option<i32>,
    partitions: Vec<String>,
    /// Share groups only.
    #[serde(flatten)]
    pub(super) held: Option<InFlightRecords>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Partition {
    pub(super) topic: String,
    pub(super) partition: i32,
    pub(super) committed: Option<i64>,
    pub(super) next_offset: Option<i64>,
    pub(super) lag: Option<i64>,
    pub(super) member: Option<String>,
    /// Share groups only, if the partition leader reports it.
    #[serde(flatten)]
    pub(super) held: Option<InFlightRecords>,
}

impl GroupPage {
    /// Returns whether the group uses this protocol.
    pub(super) fn is_of(&self, protocol: &str) -> bool {
        self.protocol == protocol
    }

    /// Returns whether the group has no members.
    pub(super) fn is_empty(&self) -> bool {
        self.state == "Empty"
    }
}

/// A group description without offsets.
pub(super) struct GroupDescription {
    pub(super) page: GroupPage,
    /// The member ID assigned to each partition.
    pub(super) owners: BTreeMap<TopicPartition, String>,
}

/// Describes a group through its coordinator. Returns `None` if it does not exist.
pub(super) async fn described(cluster: &Cluster, name: &str) -> Result<Option<GroupDescription>, ApiError> {
    let names = || vec![name.to_owned()];
    let request = DescribeGroupsRequest { groups: names(), include_authorized_operations: false };
    let response = cluster.coordinator(CoordinatorKind::Group, name, &request).await?;
    let group = response.groups.into_iter().next();
    if let Some(group) = group.filter(|group| group.error_code == 0 && group.group_state != "Dead") {
        return Ok(Some(of_classic(group)));
    }
    // A broker that does not support a group type has no group of that type, so errors are ignored.
    let request = ConsumerGroupDescribeRequest { group_ids: names(), include_authorized_operations: false };
    if let Ok(response) = cluster.coordinator(CoordinatorKind::Group, name, &request).await
        && let Some(group) = response.groups.into_iter().find(|group| group.error_code == 0)
    {
        return Ok(Some(of_consumers(group)));
    }
    let request = StreamsGroupDescribeRequest { group_ids: names(), ..Default::default() };
    if let Ok(response) = cluster.coordinator(CoordinatorKind::Group, name, &request).await
        && let Some(group) = response.groups.into_iter().find(|group| group.error_code == 0)
    {
        return Ok(Some(of_streams(group)));
    }
    let request = ShareGroupDescribeRequest { group_ids: names(), include_authorized_operations: false };
    let Ok(response) = cluster.coordinator(CoordinatorKind::Group, name, &request).await else {
        return Ok(None);
    };
    Ok(response.groups.into_iter().find(|group| group.error_code == 0).map(of_shares))
}

/// Fills in each member's partitions, and also returns the owner of each partition.
fn with_owners(
    members: impl Iterator<Item = (Member, Vec<TopicPartition>)>,
) -> (Vec<Member>, BTreeMap<TopicPartition, String>) {
    let mut owners = BTreeMap::new();
    let members = members.map(|(mut member, partitions)| {
        member.partitions = partitions.iter().map(ToString::to_string).collect();
        owners.extend(partitions.into_iter().map(|at| (at, member.id.clone())));
        member
    });
    (members.collect(), owners)
}

fn of_classic(group: classic::DescribedGroup) -> GroupDescription {
    let members = group.members.into_iter().map(|member| {
        let partitions = assigned(&member.member_assignment);
        let member = Member {
            id: member.member_id,
            instance: member.group_instance_id,
            client: member.client_id,
            host: member.client_host,
            epoch: None,
            partitions: Vec::new(),
            held: None,
        };
        (member, partitions)
    });
    let (members, owners) = with_owners(members);
    let page = GroupPage {
        name: group.group_id,
        members,
        state: group.group_state,
        protocol: group.protocol_type,
        assignor: group.protocol_data,
        epoch: None,
        assignment_epoch: None,
        partitions: Vec::new(),
        notices: Vec::new(),
    };
    GroupDescription { page, owners }
}

/// Builds the description of a group with broker-side assignment.
fn by_broker(
    protocol: &str,
    name: String,
    state: String,
    assignor: String,
    (epoch, assignment_epoch): (i32, i32),
    members: impl Iterator<Item = (Member, Vec<TopicPartition>)>,
) -> GroupDescription {
    let (members, owners) = with_owners(members);
    let page = GroupPage {
        name,
        members,
        state,
        protocol: protocol.to_owned(),
        assignor,
        epoch: Some(epoch),
        assignment_epoch: Some(assignment_epoch),
        partitions: Vec::new(),
        notices: Vec::new(),
    };
    GroupDescription { page, owners }
}

fn of_consumers(group: consumers::DescribedGroup) -> GroupDescription {
    let members = group.members.into_iter().map(|member| {
        let topics = member.assignment.topic_partitions.iter();
        let partitions = topics.flat_map(|topic| {
            topic.partitions.iter().map(|index| TopicPartition::new(topic.topic_name.as_str(), *index))
        });
        let partitions = partitions.collect();
        let member = Member {
            id: member.member_id,
            instance: member.instance_id,
            client: member.client_id,
            host: member.client_host,
            epoch: Some(member.member_epoch),
            partitions: Vec::new(),
            held: None,
        };
        (member, partitions)
    });
    let epochs = (group.group_epoch, group.assignment_epoch);
    by_broker("consumer", group.group_id, group.group_state, group.assignor_name, epochs, members)
}

/// A streams member's partitions are the input partitions of its active tasks.
fn of_streams(group: tasks::DescribedGroup) -> GroupDescription {
    let topology = group.topology;
    let members = group.members.into_iter().map(|member| {
        let read = streams::source_partitions(topology.as_ref(), &member.assignment.active_tasks);
        let member = Member {
            id: member.member_id,
            instance: member.instance_id,
            client: member.client_id,
            host: member.client_host,
            epoch: Some(member.member_epoch),
            partitions: Vec::new(),
            held: None,
        };
        (member, read.unwrap_or_default().into_iter().collect())
    });
    let epochs = (group.group_epoch, group.assignment_epoch);
    by_broker("streams", group.group_id, group.group_state, "sticky".to_owned(), epochs, members)
}

/// Several members may share a partition. The last one is shown as its owner.
fn of_shares(group: shares::DescribedGroup) -> GroupDescription {
    let members = group.members.into_iter().map(|member| {
        let topics = member.assignment.topic_partitions.iter();
        let partitions = topics.flat_map(|topic| {
            topic.partitions.iter().map(|index| TopicPartition::new(topic.topic_name.as_str(), *index))
        });
        let partitions = partitions.collect();
        let member = Member {
            id: member.member_id,
            instance: None,
            client: member.client_id,
            host: member.client_host,
            epoch: Some(member.member_epoch),
            partitions: Vec::new(),
            held: None,
        };
        (member, partitions)
    });
    let epochs = (group.group_epoch, group.assignment_epoch);
    by_broker("share", group.group_id, group.group_state, group.assignor_name, epochs, members)
}
