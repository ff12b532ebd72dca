//! Admin requests of the group tools: listing and describing groups, and fetching committed and log offsets.

use std::collections::{BTreeMap, BTreeSet};

use ottla_cli::runtime::{ToolException, java};
pub(crate) use ottla_client::consumer::assigned;
use ottla_client::{Cluster, CoordinatorKind, Isolation, Node, OffsetSpec, TopicPartition, exception};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::consumer_group_describe_response::Assignment;
use ottla_protocol::messages::list_groups_response::ListedGroup;
use ottla_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use ottla_protocol::messages::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest, ListGroupsRequest, MetadataResponse,
    OffsetFetchRequest, consumer_group_describe_response, describe_groups_response,
};
use uuid::Uuid;

use super::{Failure, executed, rethrown};

/// A group of the classic or the consumer (KIP-848) protocol.
#[derive(Debug, Clone)]
pub(crate) struct Group {
    pub(crate) id: String,
    pub(crate) state: String,
    pub(crate) assignor: String,
    pub(crate) coordinator: Node,
    pub(crate) members: Vec<Member>,
    /// Only groups of KIP-848 have epochs.
    pub(crate) epoch: Option<i32>,
    pub(crate) target_epoch: Option<i32>,
}

/// One member of a group.
#[derive(Debug, Clone, Default)]
pub(crate) struct Member {
    pub(crate) id: String,
    pub(crate) instance: Option<String>,
    pub(crate) client: String,
    pub(crate) host: String,
    pub(crate) assignment: Vec<TopicPartition>,
    pub(crate) target: Vec<TopicPartition>,
    pub(crate) epoch: Option<i32>,
    /// Whether a member of a KIP-848 group uses the new protocol; `None` if the broker does not report it.
    pub(crate) upgraded: Option<bool>,
    /// The epoch of the target assignment.
    pub(crate) target_epoch: Option<i32>,
}

/// Group types in the Java client's spelling. Brokers may use any letter case.
pub(crate) const TYPES: [&str; 4] = ["Classic", "Consumer", "Share", "Streams"];
/// Group states in the Java client's spelling.
const STATES: [&str; 8] = [
    "PreparingRebalance",
    "CompletingRebalance",
    "Stable",
    "Dead",
    "Empty",
    "Assigning",
    "Reconciling",
    "NotReady",
];

/// Converts a broker's type or state to the Java client's spelling. An empty string stays empty.
pub(crate) fn java_spelling(known: &[&str], word: &str) -> String {
    let java_spelling = known.iter().find(|known| known.eq_ignore_ascii_case(word));
    match java_spelling {
        Some(java_spelling) => (*java_spelling).to_owned(),
        None if word.is_empty() => String::new(),
        None => "Unknown".to_owned(),
    }
}

/// Converts a nonzero error code to its exception.
pub(crate) fn check_error(code: i16, message: Option<&str>) -> Result<(), ToolException> {
    ToolException::of_item(code, message)
}

/// Lists the matching groups of all brokers, in the iteration order of the Java client's map.
pub(crate) async fn list(
    cluster: &Cluster,
    types: &[String],
    states: &[String],
    protocols: Option<&[&str]>,
) -> Result<Vec<ListedGroup>, ToolException> {
    let request = ListGroupsRequest { states_filter: states.to_vec(), types_filter: types.to_vec() };
    let mut groups: BTreeMap<String, ListedGroup> = BTreeMap::new();
    for (_, response) in cluster.each(&request).await {
        let response = response?;
        check_error(response.error_code, None)?;
        for mut group in response.groups {
            group.group_type = java_spelling(&TYPES, &group.group_type);
            group.group_state = java_spelling(&STATES, &group.group_state);
            if protocols.is_none_or(|protocols| protocols.contains(&group.protocol_type.as_str())) {
                groups.insert(group.group_id.clone(), group);
            }
        }
    }
    Ok(java::hash_order(groups.into_values().collect(), |group| &group.group_id))
}

/// Lists the classic and KIP-848 consumer groups.
pub(crate) async fn list_consumer_groups(cluster: &Cluster) -> Result<Vec<String>, ToolException> {
    let types = ["Classic".to_owned(), "Consumer".to_owned()];
    let groups = list(cluster, &types, &[], Some(&["", "consumer"])).await.map_err(rethrown)?;
    Ok(groups.into_iter().map(|group| group.group_id).collect())
}

/// Finds a group's coordinator.
pub(crate) async fn coordinator(cluster: &Cluster, group: &str) -> Result<Node, ToolException> {
    let mut found = cluster.find_coordinators(CoordinatorKind::Group, &[group]).await?;
    match found.remove(group) {
        Some(node) => Ok(node?),
        None => Err(ToolException::of_item(ErrorCode::CoordinatorNotAvailable.into(), None)
            .expect_err("a code that is not 0")),
    }
}

/// Describes a group with ConsumerGroupDescribe (KIP-848), falling back to DescribeGroups for a classic
/// group.
pub(crate) async fn describe(cluster: &Cluster, group: &str) -> Result<Group, ToolException> {
    let node = coordinator(cluster, group).await?;
    let request = ConsumerGroupDescribeRequest {
        group_ids: vec![group.to_owned()],
        include_authorized_operations: false,
    };
    let mut why_not = None;
    match cluster.coordinator(CoordinatorKind::Group, group, &request).await {
        Ok(response) => {
            for described in response.groups {
                match ErrorCode::from_i16(described.error_code) {
                    Some(ErrorCode::None) => return Ok(of_consumer(described, node)),
                    Some(ErrorCode::GroupIdNotFound) => why_not = described.error_message,
                    Some(ErrorCode::UnsupportedVersion) => {}
                    _ => check_error(described.error_code, described.error_message.as_deref())?,
                }
            }
        }
        Err(error) if error.code() == Some(ErrorCode::UnsupportedVersion) => {}
        Err(error) => return Err(error.into()),
    }
    let request =
        DescribeGroupsRequest { groups: vec![group.to_owned()], include_authorized_operations: false };
    let response = cluster.coordinator(CoordinatorKind::Group, group, &request).await?;
    let Some(described) = response.groups.into_iter().next() else {
        let message = format!("the coordinator did not describe {group}");
        return Err(ToolException::new("java.lang.IllegalStateException", message));
    };
    let message = match ErrorCode::from_i16(described.error_code) {
        Some(ErrorCode::GroupIdNotFound) => why_not.as_deref().or(described.error_message.as_deref()),
        _ => described.error_message.as_deref(),
    };
    check_error(described.error_code, message)?;
    if !matches!(described.protocol_type.as_str(), "" | "consumer") {
        return Err(ToolException::illegal_argument(format!(
            "GroupId {group} is not a consumer group ({}).",
            described.protocol_type
        )));
    }
    Ok(of_classic(described, node))
}

fn of_consumer(described: consumer_group_describe_response::DescribedGroup, coordinator: Node) -> Group {
    let target_epoch = described.assignment_epoch;
    let members = described.members.into_iter().map(|member| Member {
        id: member.member_id,
        instance: member.instance_id,
        client: member.client_id,
        host: member.client_host,
        assignment: partitions(&member.assignment),
        target: partitions(&member.target_assignment),
        epoch: Some(member.member_epoch),
        upgraded: (member.member_type != -1).then_some(member.member_type == 1),
        target_epoch: Some(target_epoch),
    });
    Group {
        id: described.group_id,
        state: java_spelling(&STATES, &described.group_state),
        assignor: described.assignor_name,
        coordinator,
        members: members.collect(),
        epoch: Some(described.group_epoch),
        target_epoch: Some(described.assignment_epoch),
    }
}

fn partitions(assignment: &Assignment) -> Vec<TopicPartition> {
    let topics = assignment.topic_partitions.iter();
    topics
        .flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(|partition| TopicPartition::new(topic.topic_name.as_str(), *partition))
        })
        .collect()
}

fn of_classic(described: describe_groups_response::DescribedGroup, coordinator: Node) -> Group {
    let members = described.members.into_iter().map(|member| Member {
        assignment: assigned(&member.member_assignment),
        id: member.member_id,
        instance: member.group_instance_id,
        client: member.client_id,
        host: member.client_host,
        ..Member::default()
    });
    Group {
        id: described.group_id,
        state: java_spelling(&STATES, &described.group_state),
        assignor: described.protocol_data,
        coordinator,
        members: members.collect(),
        epoch: None,
        target_epoch: None,
    }
}

/// Fetches a group's committed offsets and their leader epochs. Partitions without an offset are omitted.
pub(crate) async fn committed(
    cluster: &Cluster,
    group: &str,
) -> Result<BTreeMap<TopicPartition, (i64, Option<i32>)>, ToolException> {
    // Before version 8, OffsetFetch names one group at the top level; later versions have a list of groups.
    let node = coordinator(cluster, group).await?;
    let connection = cluster.connection(node.id).await?;
    let request = if connection.version_of::<OffsetFetchRequest>().is_ok_and(|version| version < 8) {
        OffsetFetchRequest { group_id: group.to_owned(), topics: None, ..OffsetFetchRequest::default() }
    } else {
        let group_id = group.to_owned();
        let group = OffsetFetchRequestGroup { group_id, member_id: None, member_epoch: -1, topics: None };
        OffsetFetchRequest { groups: vec![group], ..OffsetFetchRequest::default() }
    };
    let response = cluster.coordinator(CoordinatorKind::Group, group, &request).await?;
    check_error(response.error_code, None)?;
    let mut offsets = BTreeMap::new();
    let mut put = |topic: &str, partition: i32, offset: i64, epoch: i32| {
        if offset >= 0 {
            offsets.insert(TopicPartition::new(topic, partition), (offset, (epoch >= 0).then_some(epoch)));
        }
    };
    for topic in &response.topics {
        for at in &topic.partitions {
            put(&topic.name, at.partition_index, at.committed_offset, at.committed_leader_epoch);
        }
    }
    // From version 10 on topics have ids in place of names.
    let nameless = response.groups.iter().flat_map(|group| &group.topics).any(|topic| topic.name.is_empty());
    let names = if nameless { ids(&cluster.metadata(None).await?) } else { BTreeMap::new() };
    for group in &response.groups {
        check_error(group.error_code, None)?;
        for topic in &group.topics {
            let name = match names.get(&topic.topic_id) {
                Some(name) if topic.name.is_empty() => name,
                _ if topic.name.is_empty() => continue,
                _ => &topic.name,
            };
            for at in &topic.partitions {
                put(name, at.partition_index, at.committed_offset, at.committed_leader_epoch);
            }
        }
    }
    Ok(offsets)
}

fn ids(metadata: &MetadataResponse) -> BTreeMap<Uuid, String> {
    let topics = metadata.topics.iter();
    topics.filter_map(|topic| Some((topic.topic_id, topic.name.clone()?))).collect()
}

/// Fetches topic metadata. A missing topic is an error, as in Java's `describeTopics`.
pub(crate) async fn topics(
    cluster: &Cluster,
    names: &BTreeSet<&str>,
) -> Result<MetadataResponse, ToolException> {
    if names.is_empty() {
        return Ok(MetadataResponse::default());
    }
    let names: Vec<&str> = names.iter().copied().collect();
    let response = cluster.metadata(Some(&names)).await?;
    for topic in &response.topics {
        check_error(topic.error_code, None)?;
    }
    Ok(response)
}

/// Lists the `spec` offset of each partition. One failed partition fails the call, like Java's `all()`.
pub(crate) async fn offsets(
    cluster: &Cluster,
    partitions: impl IntoIterator<Item = &TopicPartition>,
    spec: OffsetSpec,
) -> Result<BTreeMap<TopicPartition, i64>, ToolException> {
    let wanted: Vec<(TopicPartition, OffsetSpec)> =
        partitions.into_iter().map(|partition| (partition.clone(), spec)).collect();
    if wanted.is_empty() {
        return Ok(BTreeMap::new());
    }
    let response =
        cluster.list_offsets(&wanted, Isolation::ReadUncommitted).await.map_err(|e| rethrown(e.into()))?;
    let mut offsets = BTreeMap::new();
    for (partition, found) in response {
        match found {
            Ok(found) => {
                offsets.insert(partition, found.offset);
            }
            Err(code) => {
                return Err(rethrown(ToolException::new(exception::class(code), exception::message(code))));
            }
        }
    }
    Ok(offsets)
}

/// Wraps an error in the `ExecutionException` that Java's `Future.get` throws.
pub(crate) fn got<T>(result: Result<T, ToolException>) -> Result<T, Failure> {
    result.map_err(|exception| executed(exception).into())
}
