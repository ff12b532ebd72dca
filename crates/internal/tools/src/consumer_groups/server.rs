//! The operations of the group tools, with the spelling, the order and the exceptions of Kafka's admin client.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;

use ottla_admin::{Admin, GroupDescription, GroupOffsets, GroupType};
use ottla_cli::runtime::{ToolException, java};

use ottla_cli::args::jopt::ParsedOptions;
use ottla_client::{Cluster, Isolation, Node, OffsetSpec, TopicPartition, exception};
use ottla_protocol::messages::MetadataResponse;
use ottla_protocol::messages::list_groups_response::ListedGroup;

use super::{Failure, executed, rethrown};
use crate::to_exception;

/// A group with its coordinator.
#[derive(Debug, Clone)]
pub(crate) struct Group {
    pub(crate) described: GroupDescription,
    pub(crate) coordinator: Node,
}

impl Deref for Group {
    type Target = GroupDescription;

    fn deref(&self) -> &GroupDescription {
        &self.described
    }
}

impl Group {
    pub(crate) fn new(mut described: GroupDescription, coordinator: Node) -> Group {
        described.state = java_spelling(&STATES, &described.state);
        Group { described, coordinator }
    }

    /// Fails for a classic group of another protocol, such as that of Kafka Connect.
    pub(crate) fn of_consumers(self) -> Result<Group, ToolException> {
        let (id, protocol) = (&self.id, self.protocol.as_str());
        if self.group_type == GroupType::Classic && !matches!(protocol, "" | "consumer") {
            return Err(ToolException::illegal_argument(format!(
                "GroupId {id} is not a consumer group ({protocol})."
            )));
        }
        Ok(self)
    }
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

/// Lists the matching groups of all brokers, in the iteration order of the Java client's map.
pub(crate) async fn list(
    cluster: &Cluster,
    types: &[String],
    states: &[String],
    protocols: Option<&[&str]>,
) -> Result<Vec<ListedGroup>, ToolException> {
    let mut groups: BTreeMap<String, ListedGroup> = BTreeMap::new();
    for listing in Admin::new(cluster).list_groups(types, states).await {
        if let Some(error) = listing.error {
            return Err(to_exception(error));
        }
        for mut group in listing.groups {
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

/// Returns the consumer groups selected by `--all-groups` or `--group`.
pub(crate) async fn selected(cluster: &Cluster, opts: &ParsedOptions) -> Result<Vec<String>, ToolException> {
    if opts.has("all-groups") {
        return list_consumer_groups(cluster).await;
    }
    Ok(opts.values("group").into_iter().map(str::to_owned).collect())
}

/// Describes a classic or consumer (KIP-848) group.
pub(crate) async fn describe(cluster: &Cluster, group: &str) -> Result<Group, ToolException> {
    let admin = Admin::new(cluster);
    let coordinator = admin.group_coordinator(group).await.map_err(to_exception)?;
    Group::new(admin.describe_consumer_group(group).await.map_err(to_exception)?, coordinator).of_consumers()
}

/// Fetches a group's committed offsets.
pub(crate) async fn committed(cluster: &Cluster, group: &str) -> Result<GroupOffsets, ToolException> {
    Admin::new(cluster).group_offsets(GroupType::Classic, group, None).await.map_err(to_exception)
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
        ToolException::of_item(topic.error_code, None)?;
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
        let failed = |code| rethrown(ToolException::new(exception::class(code), exception::message(code)));
        offsets.insert(partition, found.map_err(failed)?.offset);
    }
    Ok(offsets)
}

/// Wraps an error in the `ExecutionException` that Java's `Future.get` throws.
pub(crate) fn got<T>(result: Result<T, ToolException>) -> Result<T, Failure> {
    result.map_err(|exception| executed(exception).into())
}
