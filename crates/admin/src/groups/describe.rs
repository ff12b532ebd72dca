//! Describes groups of any type in one form.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_client::consumer::assigned;
use ottla_client::{TopicPartition, streams};
use ottla_protocol::ErrorCode;
use ottla_protocol::consumer_protocol::ConsumerProtocolSubscription;
use ottla_protocol::messages::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest, ShareGroupDescribeRequest,
    StreamsGroupDescribeRequest, consumer_group_describe_response as consumers,
    describe_groups_response as classic, share_group_describe_response as shares,
    streams_group_describe_response as tasks,
};
use ottla_protocol::wire::Message;

use crate::error::{check, only};
use crate::{Admin, Error, GroupType, Result, Results};

/// A group without its offsets.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct GroupDescription {
    /// The group id.
    pub id: String,
    /// The type.
    pub group_type: GroupType,
    /// The state, such as `Stable` or `Empty`.
    pub state: String,
    /// The protocol type of a classic group, and otherwise the name of the group type.
    pub protocol: String,
    /// The name of the assignor.
    pub assignor: String,
    /// The group epoch. A classic group has none.
    pub epoch: Option<i32>,
    /// The epoch of the target assignment. A classic group has none.
    pub target_epoch: Option<i32>,
    /// The members.
    pub members: Vec<GroupMember>,
    /// The source topics of a streams group's topology, without its repartition topics.
    pub input_topics: Option<BTreeSet<String>>,
    /// The topology and the tasks of a streams group, with the members in the same order.
    pub streams: Option<Box<tasks::DescribedGroup>>,
    /// The principal's operations on the group, one bit for each (KIP-430). Only [`Admin::describe_group`] requests them.
    pub authorized_operations: i32,
}

/// One member of a group.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct GroupMember {
    /// The member id.
    pub id: String,
    /// The `group.instance.id` of a static member.
    pub instance: Option<String>,
    /// The `client.id`.
    pub client: String,
    /// The client's address, as in `/10.0.0.1`.
    pub host: String,
    /// The member epoch. A member of a classic group has none.
    pub epoch: Option<i32>,
    /// The topics that it subscribes to by name.
    pub subscribed: Vec<String>,
    /// The assigned partitions. Those of a streams member are the input partitions of its active tasks.
    pub assignment: Vec<TopicPartition>,
    /// The target assignment. Only in a consumer group.
    pub target: Vec<TopicPartition>,
    /// Whether a member of a consumer group uses the protocol of KIP-848, if the broker reports that.
    pub upgraded: Option<bool>,
}

impl GroupDescription {
    /// Returns the assigned partitions, if the members are of a kind that commits offsets.
    pub fn committing_partitions(&self) -> impl Iterator<Item = &TopicPartition> {
        let commits = self.protocol == "consumer" || self.group_type == GroupType::Streams;
        self.members.iter().filter(move |_| commits).flat_map(|member| &member.assignment)
    }
}

/// The optional parts of a description.
#[derive(Clone, Copy, PartialEq)]
enum Include {
    Nothing,
    AuthorizedOperations,
    TopologyDescription,
}

impl Admin {
    /// Describes a group of any type. Returns `None` if it does not exist.
    pub async fn describe_group(&self, id: &str) -> Result<Option<GroupDescription>> {
        // No request returns the type of one group, so each type is tried.
        for &group_type in GroupType::ALL {
            match self.describe_one(group_type, id, Include::AuthorizedOperations).await {
                Ok(group) if group.state != "Dead" => return Ok(Some(group)),
                Err(error) if !is_other_type(&error) => return Err(error),
                _ => {}
            }
        }
        Ok(None)
    }

    /// Describes a consumer or classic group, like Kafka's `describeConsumerGroups`. A group that does not exist has the error
    /// `GROUP_ID_NOT_FOUND`, or the state `Dead` on a broker before Kafka 4.0.
    pub async fn describe_consumer_group(&self, id: &str) -> Result<GroupDescription> {
        let first = match self.describe_one(GroupType::Consumer, id, Include::Nothing).await {
            Err(error) if is_other_type(&error) => error,
            described => return described,
        };
        self.describe_one(GroupType::Classic, id, Include::Nothing).await.map_err(|error| {
            // The first message names the group's actual type.
            let has_reason = matches!(first.rejection(), Some((ErrorCode::GroupIdNotFound, Some(_))));
            if has_reason && error.is(ErrorCode::GroupIdNotFound) { first } else { error }
        })
    }

    /// Describes a share group.
    pub async fn describe_share_group(&self, id: &str) -> Result<GroupDescription> {
        self.describe_one(GroupType::Share, id, Include::Nothing).await
    }

    /// Describes a streams group, optionally with the topology description that its application reported (KIP-1331).
    pub async fn describe_streams_group(
        &self,
        id: &str,
        topology_description: bool,
    ) -> Result<GroupDescription> {
        let include = if topology_description { Include::TopologyDescription } else { Include::Nothing };
        self.describe_one(GroupType::Streams, id, include).await
    }

    /// Describes groups of one type with one request to the broker that has listed them.
    pub async fn describe_groups_on(
        &self,
        node: i32,
        group_type: GroupType,
        ids: Vec<String>,
    ) -> Result<Results<String, GroupDescription>> {
        self.describe(Some(node), group_type, ids, Include::Nothing).await
    }

    async fn describe_one(
        &self,
        group_type: GroupType,
        id: &str,
        include: Include,
    ) -> Result<GroupDescription> {
        only(self.describe(None, group_type, vec![id.to_owned()], include).await?)?.1
    }

    async fn describe(
        &self,
        node: Option<i32>,
        group_type: GroupType,
        ids: Vec<String>,
        include: Include,
    ) -> Result<Results<String, GroupDescription>> {
        let first = ids.first().cloned().unwrap_or_default();
        // The four requests and responses have the same shape, but no common trait.
        macro_rules! send {
            ($request:ident { $($fields:tt)* }, $convert:ident) => {{
                let mut request = $request { $($fields)*, ..Default::default() };
                request.include_authorized_operations = include == Include::AuthorizedOperations;
                let groups = self.send_to_coordinator(node, &first, &request).await?.groups.into_iter();
                Ok(groups
                    .map(|mut it| (it.group_id.clone(), check(it.error_code, it.error_message.take()).map(|()| $convert(it))))
                    .collect())
            }};
        }
        let include_topology_description = include == Include::TopologyDescription;
        match group_type {
            GroupType::Classic => send!(DescribeGroupsRequest { groups: ids }, of_classic),
            GroupType::Consumer => send!(ConsumerGroupDescribeRequest { group_ids: ids }, of_consumers),
            GroupType::Share => send!(ShareGroupDescribeRequest { group_ids: ids }, of_shares),
            GroupType::Streams => {
                send!(
                    StreamsGroupDescribeRequest { group_ids: ids, include_topology_description },
                    of_streams
                )
            }
        }
    }
}

/// A broker that does not support a group type has no group of that type.
fn is_other_type(error: &Error) -> bool {
    error.is(ErrorCode::GroupIdNotFound) || error.is(ErrorCode::UnsupportedVersion)
}

/// Decodes the topics of a classic member's subscription. Every version starts like version 0.
fn subscribed(metadata: &[u8]) -> Vec<String> {
    let subscription = metadata.get(2..).map(|rest| ConsumerProtocolSubscription::decode_front(rest, 0));
    subscription.and_then(Result::ok).map(|subscription| subscription.topics).unwrap_or_default()
}

fn of_classic(group: classic::DescribedGroup) -> GroupDescription {
    let members = group.members.into_iter().map(|member| GroupMember {
        subscribed: subscribed(&member.member_metadata),
        assignment: assigned(&member.member_assignment),
        id: member.member_id,
        instance: member.group_instance_id,
        client: member.client_id,
        host: member.client_host,
        ..GroupMember::default()
    });
    GroupDescription {
        members: members.collect(),
        id: group.group_id,
        authorized_operations: group.authorized_operations,
        state: group.group_state,
        protocol: group.protocol_type,
        assignor: group.protocol_data,
        ..GroupDescription::default()
    }
}

fn partitions(topic: &str, indexes: &[i32]) -> Vec<TopicPartition> {
    let topic: Arc<str> = topic.into();
    indexes.iter().map(|index| TopicPartition::new(topic.clone(), *index)).collect()
}

/// Returns the fields that all groups with epochs have.
macro_rules! with_epochs {
    ($group:ident, $group_type:ident) => {
        GroupDescription {
            id: $group.group_id.clone(),
            group_type: GroupType::$group_type,
            authorized_operations: $group.authorized_operations,
            state: $group.group_state.clone(),
            protocol: GroupType::$group_type.name().to_owned(),
            epoch: Some($group.group_epoch),
            target_epoch: Some($group.assignment_epoch),
            ..GroupDescription::default()
        }
    };
}

fn of_consumers(group: consumers::DescribedGroup) -> GroupDescription {
    let all = |of: &consumers::Assignment| {
        of.topic_partitions
            .iter()
            .flat_map(|topic| partitions(&topic.topic_name, &topic.partitions))
            .collect()
    };
    let members = group.members.into_iter().map(|member| GroupMember {
        assignment: all(&member.assignment),
        target: all(&member.target_assignment),
        id: member.member_id,
        instance: member.instance_id,
        client: member.client_id,
        host: member.client_host,
        epoch: Some(member.member_epoch),
        subscribed: member.subscribed_topic_names,
        upgraded: (member.member_type != -1).then_some(member.member_type == 1),
    });
    GroupDescription {
        members: members.collect(),
        assignor: group.assignor_name,
        ..with_epochs!(group, Consumer)
    }
}

fn of_streams(group: tasks::DescribedGroup) -> GroupDescription {
    let topology = group.topology.as_ref();
    let subtopologies = topology.and_then(|topology| topology.subtopologies.as_deref());
    let input_topics: Option<BTreeSet<String>> =
        subtopologies.map(|all| all.iter().flat_map(|it| it.source_topics.iter().cloned()).collect());
    let members = group.members.iter().map(|member| GroupMember {
        id: member.member_id.clone(),
        instance: member.instance_id.clone(),
        client: member.client_id.clone(),
        host: member.client_host.clone(),
        epoch: Some(member.member_epoch),
        subscribed: input_topics.iter().flatten().cloned().collect(),
        assignment: Vec::from_iter(
            streams::source_partitions(topology, &member.assignment.active_tasks).unwrap_or_default(),
        ),
        ..GroupMember::default()
    });
    let (members, common) = (members.collect(), with_epochs!(group, Streams));
    let assignor = group.assignor_name.clone().unwrap_or_else(|| "sticky".to_owned());
    GroupDescription { members, assignor, input_topics, streams: Some(Box::new(group)), ..common }
}

fn of_shares(group: shares::DescribedGroup) -> GroupDescription {
    let members = group.members.into_iter().map(|member| GroupMember {
        assignment: (member.assignment.topic_partitions.iter())
            .flat_map(|topic| partitions(&topic.topic_name, &topic.partitions))
            .collect(),
        id: member.member_id,
        client: member.client_id,
        host: member.client_host,
        epoch: Some(member.member_epoch),
        subscribed: member.subscribed_topic_names,
        ..GroupMember::default()
    });
    GroupDescription {
        members: members.collect(),
        assignor: group.assignor_name,
        ..with_epochs!(group, Share)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subscription_of_any_version_is_decoded_and_garbage_is_ignored() {
        let version_3 = b"\0\x03\0\0\0\x01\0\x01t\xff\xff\xff\xff\0\0\0\0\0\0\0\x07\xff\xff";
        assert_eq!(subscribed(version_3), ["t"]);
        for garbage in [&b""[..], b"\0", b"\0\0\x7f\xff\xff\xff"] {
            assert!(subscribed(garbage).is_empty());
        }
    }
}
