//! The `/api/groups` routes: group members and consumer lag.

mod described;
mod reset;
mod shared;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hyper::StatusCode;
use ottla_client::in_flight::InFlight;
use ottla_client::{Cluster, CoordinatorKind, Isolation, OffsetSpec, TopicPartition};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::list_groups_response::ListedGroup;
use ottla_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use ottla_protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use ottla_protocol::messages::{ListGroupsRequest, MetadataResponse, OffsetFetchRequest};
use schemars::JsonSchema;
use serde::Serialize;
use uuid::Uuid;

use super::{ApiError, page};
use crate::query::Target;
use described::{GroupPage, InFlightRecords, Partition, described};
pub(super) use reset::reset;

pub(super) fn routes() -> Vec<super::Route> {
    use super::{Call, Route};
    vec![
        Route::get("/api/groups", "groups with their lag", |call: Call, _: super::Empty| async move {
            list(&call.brokers().await?, &call.target).await
        }),
        Route::get(
            "/api/groups/{group}",
            "members of a group, its lag by partition, and what a share group has in flight",
            |call: Call, at: GroupPath| async move { one(&call.brokers().await?, &at.group).await },
        ),
        Route::change(
            "/api/groups/{group}/offsets",
            "resets the offsets of an empty group",
            |call: Call, at: GroupPath, _: super::Empty| async move {
                let done = reset(&call.brokers().await?, &at.group, &call.target).await?;
                Ok(call.change(call.command("ottla group reset").await?.argument(&at.group), done))
            },
        ),
    ]
}

#[derive(serde::Deserialize, schemars::JsonSchema)]
struct GroupPath {
    group: String,
}

/// The group type of share groups.
pub(crate) const SHARE: &str = "share";

/// One page of the group list.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Groups {
    all: usize,
    groups: Vec<Group>,
    /// One message for each coordinator that did not respond.
    notices: Vec<String>,
}

#[derive(Debug, Serialize, JsonSchema)]
struct Group {
    name: String,
    state: String,
    r#type: String,
    protocol: String,
    coordinator: i32,
    topics: BTreeSet<String>,
    /// The total lag over all partitions.
    lag: i64,
    /// The largest lag of any partition.
    most_lag: Option<i64>,
}

/// Lists one page of groups with their lag, sorted by name.
pub(super) async fn list(cluster: &Cluster, target: &Target) -> Result<Groups, ApiError> {
    let request = ListGroupsRequest { states_filter: Vec::new(), types_filter: Vec::new() };
    cluster.refresh().await?;
    let mut groups: BTreeMap<String, (i32, ListedGroup)> = BTreeMap::new();
    let mut silent = Vec::new();
    for (node, response) in cluster.each(&request).await {
        match response {
            Ok(response) => {
                groups.extend(response.groups.into_iter().map(|g| (g.group_id.clone(), (node.id, g))));
            }
            // Still list the groups of the other coordinators.
            Err(error) => silent.push(format!("failed to list the groups of node {}: {error}", node.id)),
        }
    }
    let search = target.text("search").unwrap_or_default().to_lowercase();
    let rows: Vec<_> =
        groups.into_values().filter(|(_, group)| group.group_id.to_lowercase().contains(&search)).collect();
    let (all, rows) = page(target, 200, 50, rows)?;
    let known = TopicIndex::of(&cluster.metadata(None).await?);
    let mut committed = BTreeMap::new();
    for (_, group) in &rows {
        let progress = progress(cluster, group.group_type == SHARE, &group.group_id, &known).await?;
        committed.insert(group.group_id.clone(), progress);
    }
    let ends = ends(cluster, committed.values().flat_map(|it| it.offsets.keys()), &known).await?;
    let shown = rows.iter().map(|(coordinator, group)| {
        let progress = &committed[&group.group_id];
        let lags = progress.offsets.keys().filter_map(|at| progress.lag(at, ends.get(at)));
        Group {
            name: group.group_id.clone(),
            state: group.group_state.clone(),
            r#type: group.group_type.clone(),
            protocol: group.protocol_type.clone(),
            coordinator: *coordinator,
            topics: progress.offsets.keys().map(|at| at.topic.to_string()).collect(),
            lag: lags.clone().sum(),
            most_lag: lags.max(),
        }
    });
    Ok(Groups { all, groups: shown.collect(), notices: silent })
}

pub(super) async fn one(cluster: &Cluster, name: &str) -> Result<GroupPage, ApiError> {
    let Some(mut group) = described(cluster, name).await? else {
        return Err(ApiError::not_found(format!("there is no group {name}")));
    };
    let known = TopicIndex::of(&cluster.metadata(None).await?);
    let progress = progress(cluster, group.page.is_of(SHARE), name, &known).await?;
    let committed = &progress.offsets;
    let owners = std::mem::take(&mut group.owners);
    let all: BTreeSet<&TopicPartition> = committed.keys().chain(owners.keys()).collect();
    let ends = ends(cluster, all.iter().copied(), &known).await?;
    let in_flight = match group.page.is_of(SHARE) {
        true => {
            let led: Vec<TopicPartition> =
                all.iter().copied().filter(|at| known.led.contains_key(at)).cloned().collect();
            Some(InFlight::fetch(cluster, name, &led).await?)
        }
        false => None,
    };
    let partitions = all.iter().map(|at| {
        let (offset, end) = (committed.get(*at), ends.get(*at));
        Partition {
            topic: at.topic.to_string(),
            partition: at.partition,
            committed: offset.copied(),
            next_offset: end.copied(),
            lag: progress.lag(at, end),
            member: owners.get(*at).cloned(),
            held: in_flight.as_ref().and_then(|result| result.of_partition(at)).map(InFlightRecords::from),
        }
    });
    group.page.partitions = partitions.collect();
    if let Some(result) = in_flight {
        for member in &mut group.page.members {
            member.held = result.of_member(&member.id).map(InFlightRecords::from);
        }
        group.page.notices = result.silent;
    }
    Ok(group.page)
}

/// How far a group has consumed its partitions.
struct Progress {
    /// The committed offsets, or a share group's start offsets.
    offsets: BTreeMap<TopicPartition, i64>,
    /// A share group's lag. Records after the start offset may be completed too, so only the broker knows it.
    share_lags: Option<BTreeMap<TopicPartition, i64>>,
}

impl Progress {
    fn lag(&self, at: &TopicPartition, end: Option<&i64>) -> Option<i64> {
        match &self.share_lags {
            Some(lags) => lags.get(at).copied(),
            None => lag(end, *self.offsets.get(at)?),
        }
    }
}

async fn progress(
    cluster: &Cluster,
    is_share_group: bool,
    name: &str,
    known: &TopicIndex,
) -> Result<Progress, ApiError> {
    match is_share_group {
        true => shared::progress(cluster, name).await,
        false => Ok(Progress { offsets: offsets(cluster, name, known).await?, share_lags: None }),
    }
}

/// Returns the lag in one partition, or `None` if its end offset is unknown.
pub(crate) fn lag(end: Option<&i64>, committed: i64) -> Option<i64> {
    end.map(|end| (end - committed).max(0))
}

/// Topic names by ID, and the leader of each partition that has one.
pub(crate) struct TopicIndex {
    names: BTreeMap<Uuid, Arc<str>>,
    pub(crate) led: BTreeMap<TopicPartition, i32>,
}

impl TopicIndex {
    pub(crate) fn of(metadata: &MetadataResponse) -> TopicIndex {
        let (mut names, mut led) = (BTreeMap::new(), BTreeMap::new());
        for topic in &metadata.topics {
            let name: Arc<str> = topic.name.as_deref().unwrap_or_default().into();
            let leaders = topic.partitions.iter().filter(|partition| partition.leader_id >= 0);
            led.extend(
                leaders.map(|at| (TopicPartition::new(name.clone(), at.partition_index), at.leader_id)),
            );
            names.insert(topic.topic_id, name);
        }
        TopicIndex { names, led }
    }
}

/// Fetches a group's committed offsets in existing topics.
async fn offsets(
    cluster: &Cluster,
    group: &str,
    known: &TopicIndex,
) -> Result<BTreeMap<TopicPartition, i64>, ApiError> {
    let request =
        OffsetFetchRequest { groups: vec![all_offsets_request(group)], ..OffsetFetchRequest::default() };
    let response = cluster.coordinator(CoordinatorKind::Group, group, &request).await?;
    let mut found = BTreeMap::new();
    for result in response.groups {
        if result.error_code != 0 && result.error_code != ErrorCode::GroupIdNotFound.code() {
            let code = ErrorCode::from_i16(result.error_code).unwrap_or(ErrorCode::UnknownServerError);
            let why = format!("failed to fetch the offsets of group {group}: {code}");
            return Err(ApiError::new(StatusCode::BAD_GATEWAY, why));
        }
        found.extend(committed(result, known));
    }
    Ok(found)
}

/// Builds the OffsetFetch entry that requests all offsets of a group.
pub(crate) fn all_offsets_request(group: &str) -> OffsetFetchRequestGroup {
    OffsetFetchRequestGroup { group_id: group.to_owned(), member_id: None, member_epoch: -1, topics: None }
}

/// Extracts a group's committed offsets in existing topics from an OffsetFetch response.
pub(crate) fn committed(
    result: OffsetFetchResponseGroup,
    known: &TopicIndex,
) -> BTreeMap<TopicPartition, i64> {
    let mut found = BTreeMap::new();
    for topic in result.topics {
        // From version 10 on, topics are identified by ID instead of by name.
        let name = match topic.name.is_empty() {
            true => known.names.get(&topic.topic_id).cloned(),
            false => Some(topic.name.into()),
        };
        let Some(name) = name else { continue };
        let read = topic.partitions.iter().filter(|at| at.error_code == 0 && at.committed_offset >= 0);
        found.extend(
            read.map(|at| (TopicPartition::new(name.clone(), at.partition_index), at.committed_offset)),
        );
    }
    found
}

/// Fetches end offsets. Deleted and leaderless partitions are skipped, because the request would wait for
/// them.
async fn ends<'a>(
    cluster: &Cluster,
    partitions: impl Iterator<Item = &'a TopicPartition>,
    known: &TopicIndex,
) -> Result<BTreeMap<TopicPartition, i64>, ApiError> {
    let all: BTreeSet<&TopicPartition> = partitions.filter(|at| known.led.contains_key(at)).collect();
    if all.is_empty() {
        return Ok(BTreeMap::new());
    }
    let specs: Vec<_> = all.into_iter().map(|at| (at.clone(), OffsetSpec::Latest)).collect();
    let found = cluster.list_offsets(&specs, Isolation::ReadUncommitted).await?;
    Ok(found.into_iter().filter_map(|(at, end)| Some((at, end.ok()?.offset))).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_protocol::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};

    #[test]
    fn partitions_without_a_leader_are_not_queried() {
        let partition = |partition_index, leader_id| MetadataResponsePartition {
            partition_index,
            leader_id,
            ..Default::default()
        };
        let id = Uuid::from_u128(7);
        let topic = MetadataResponseTopic {
            name: Some("t".into()),
            topic_id: id,
            partitions: vec![partition(0, 1), partition(1, -1)],
            ..Default::default()
        };
        let known = TopicIndex::of(&MetadataResponse { topics: vec![topic], ..Default::default() });
        assert_eq!(known.led, BTreeMap::from([(TopicPartition::new("t", 0), 1)]));
        assert_eq!(known.names[&id], "t".into());
    }

    #[test]
    fn lag_is_never_negative_and_needs_an_end_offset() {
        assert_eq!(lag(Some(&10), 7), Some(3));
        assert_eq!(lag(Some(&10), 12), Some(0));
        assert_eq!(lag(None, 12), None);
    }
}
