//! The requests behind a snapshot. Each broker is queried on its own, so one that is slow costs only its part.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_admin::backups::GROUP_PREFIX;
use ottla_admin::{Admin, GroupDescription, GroupType, TopicIndex};
use ottla_base::sort::{CollectBTree, StableSort};
use ottla_client::{Cluster, TaskSet, TopicPartition};
use ottla_protocol::messages::MetadataResponse;
use ottla_records::clock::now_ms;
use tokio::time::{Instant, timeout};

use super::snapshot::{GroupReport, Listing, OffsetSnapshot, Position};
use crate::api::ApiError;
use crate::cluster_client::ClusterClient;

/// The timeout of one request to a broker.
const BROKER_TIMEOUT: Duration = Duration::from_secs(5);
/// In a cluster with more partitions, only the offsets of those that groups consume are fetched.
const MAX_PARTITIONS: usize = 10_000;
/// The maximum number of groups per coordinator, in the metrics and in the console.
const MAX_GROUPS: usize = 1_000;
const MAX_CONSOLE_GROUPS: usize = 20_000;
/// The longest group id that has metrics. Any client chooses its group's id, which is repeated for each partition.
const MAX_GROUP_ID_BYTES: usize = 1_024;
/// The limits on a collection's lookups by timestamp, which may read the disk. The next collection continues.
const LOOKUP_ROUNDS: usize = 10;
const LOOKUPS_PER_ROUND: usize = 1_000;
const LOOKUP_TIME: Duration = Duration::from_secs(1);

/// The ListOffsets timestamps for the end and the start of a log.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

/// The use of a snapshot. The console creates no series per partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    Metrics,
    Console,
}

/// Queries the cluster and returns the successor of `previous`.
pub(super) async fn collect(
    client: &ClusterClient,
    previous: Option<Arc<OffsetSnapshot>>,
    purpose: Purpose,
) -> Result<OffsetSnapshot, ApiError> {
    let cluster = client.brokers().await?;
    let (admin, metadata) = (Admin::new(&cluster), cluster.metadata(None).await?);
    let (known, leaderless) = (Arc::new(TopicIndex::of(&metadata)), leaderless(&metadata));
    drop(metadata);
    let mut listing = list_groups(&cluster, &known, purpose).await;
    listing.is_complete &= !leaderless.iter().any(|at| &*at.topic == "__consumer_offsets");
    let mut snapshot = previous.map_or_else(|| OffsetSnapshot::new(Instant::now()), Arc::unwrap_or_clone);
    let backups: Vec<String> =
        listing.groups.keys().filter(|id| id.starts_with(GROUP_PREFIX)).cloned().collect();
    // A report that cannot be read now is kept, because a series that vanishes resets its alert.
    if purpose == Purpose::Metrics
        && listing.is_complete
        && let Some(backups) = response(admin.describe_backups_in(backups)).await
    {
        snapshot.backups = backups;
    }
    snapshot.update_groups(listing, Instant::now());

    // The end offsets are read after the groups' offsets, so that no group appears to be ahead.
    let is_small = known.leaders.len() + leaderless.len() <= MAX_PARTITIONS;
    let wanted: BTreeSet<TopicPartition> = match is_small {
        true => known.leaders.keys().cloned().chain(leaderless).collect(),
        false => (snapshot.consumed().into_iter())
            .filter(|at| known.leaders.contains_key(at) || leaderless.contains(at))
            .collect(),
    };
    let offsets = async |timestamp| -> BTreeMap<TopicPartition, i64> {
        let queries = wanted.iter().map(|at| (at.clone(), timestamp)).collect();
        let found = admin.poll_offsets(&known, &queries, BROKER_TIMEOUT).await;
        found.into_iter().filter_map(|(at, found)| Some((at, found?.0))).collect()
    };
    let found = tokio::join!(offsets(EARLIEST), offsets(LATEST));
    let has_all = is_small && purpose == Purpose::Metrics;
    snapshot.update_partitions((&wanted, has_all), found, (Instant::now(), now_ms()));

    for _ in 0..LOOKUP_ROUNDS {
        let lookups = snapshot.wanted_lookups(LOOKUPS_PER_ROUND);
        if lookups.is_empty() || snapshot.at.elapsed() > LOOKUP_TIME {
            break;
        }
        for (at, found) in admin.poll_offsets(&known, &lookups, BROKER_TIMEOUT).await {
            if let Some(time_ms) = lookups.get(&at) {
                snapshot.looked_up(&at, *time_ms, found);
            }
        }
    }
    Ok(snapshot)
}

fn leaderless(metadata: &MetadataResponse) -> BTreeSet<TopicPartition> {
    let all = metadata.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)));
    all.filter(|(_, partition)| partition.leader_id < 0)
        .map(|(topic, it)| TopicPartition::new(topic.name.as_deref().unwrap_or_default(), it.partition_index))
        .collect_btree()
}

/// Returns the response, or `None` if the request fails or times out.
async fn response<T, E>(request: impl Future<Output = Result<T, E>>) -> Option<T> {
    timeout(BROKER_TIMEOUT, request).await.ok()?.ok()
}

/// Fetches the groups of all coordinators concurrently.
async fn list_groups(cluster: &Cluster, known: &Arc<TopicIndex>, purpose: Purpose) -> Listing {
    let mut tasks = TaskSet::default();
    for node in cluster.nodes().into_iter().filter(|node| !node.fenced) {
        let (cluster, known) = (cluster.clone(), known.clone());
        tasks.spawn(async move { coordinated(&cluster, node.id, &known, purpose).await });
    }
    let mut all = Listing { is_complete: true, ..Listing::default() };
    for listing in tasks.join_all().await {
        all.groups.extend(listing.groups);
        all.is_complete &= listing.is_complete;
        all.left_out += listing.left_out;
    }
    all
}

/// Fetches the groups that one broker coordinates.
async fn coordinated(cluster: &Cluster, node: i32, known: &TopicIndex, purpose: Purpose) -> Listing {
    let admin = &Admin::new(cluster);
    let Ok(listed) = timeout(BROKER_TIMEOUT, admin.list_groups_on(node)).await else {
        return Listing::default();
    };
    let (count, is_complete, mut listed) = (listed.groups.len(), listed.error.is_none(), listed.groups);
    listed.retain(|group| group.group_id.len() <= MAX_GROUP_ID_BYTES);
    // Sorted, so that the same groups are omitted each time.
    listed.stable_sort_by(|a, b| a.group_id.cmp(&b.group_id));
    listed.stable_sort_by_key(|group| !group.group_id.starts_with(GROUP_PREFIX));
    listed.truncate(if purpose == Purpose::Metrics { MAX_GROUPS } else { MAX_CONSOLE_GROUPS });
    let mut groups: Groups = (listed.into_iter())
        .map(|it| {
            // Most of a very large number of groups are empty, and need not be described.
            let members = (purpose == Purpose::Console && it.group_state == "Empty").then_some(0);
            (it.group_id, GroupReport { group_type: it.group_type, members, ..GroupReport::default() })
        })
        .collect();
    let (positions, members) =
        tokio::join!(positions(admin, node, &groups, known), members(admin, node, &groups));
    for (id, mut positions, skipped) in positions {
        let Some(group) = groups.get_mut(&id) else { continue };
        // The metrics leave these out, because they would keep the lag alert of a stopped group firing.
        if purpose == Purpose::Console && group.members == Some(0) {
            positions.extend(skipped.into_iter().map(|at| (at, Some(Position::Uncommitted))));
        }
        group.positions = Some(positions);
    }
    for described in members {
        if let Some(group) = groups.get_mut(&described.id) {
            group.members = Some(described.members.len());
            group.assigned = described
                .committing_partitions()
                .filter(|at| known.leaders.contains_key(*at))
                .cloned()
                .collect();
        }
    }
    Listing { left_out: count - groups.len(), groups, is_complete }
}

type Groups = BTreeMap<String, GroupReport>;

/// Returns the ids of the groups that are wanted, or `None` if there is no such group.
fn ids(groups: &Groups, is_wanted: impl Fn(&GroupReport) -> bool) -> Option<Vec<String>> {
    let wanted = groups.iter().filter(|(_, group)| is_wanted(group));
    Some(wanted.map(|(id, _)| id.clone()).collect::<Vec<_>>()).filter(|ids| !ids.is_empty())
}

/// Fetches the groups' positions, and the other partitions of their topics. Groups that fail are omitted.
async fn positions(
    admin: &Admin,
    node: i32,
    groups: &Groups,
    known: &TopicIndex,
) -> Vec<(String, BTreeMap<TopicPartition, Option<Position>>, BTreeSet<TopicPartition>)> {
    let mut found = Vec::new();
    for group_type in [GroupType::Classic, GroupType::Share] {
        let is_share = group_type == GroupType::Share;
        let is_wanted =
            |group: &GroupReport| (GroupType::of(&group.group_type) == GroupType::Share) == is_share;
        let Some(ids) = ids(groups, is_wanted) else { continue };
        for (id, group) in
            response(admin.group_offsets_on(node, group_type, ids, known)).await.unwrap_or_default()
        {
            let Ok(group) = group else { continue };
            let position = |at: &TopicPartition, start| match &group.share_lags {
                Some(lags) => lags.get(at).map(|&lag| Position::Share { start, lag }),
                None => Some(Position::Committed(start)),
            };
            let failed = group.errors.iter().map(|(at, _)| at).filter(|_| is_share);
            let unknown = group.unread.iter().chain(failed).map(|at| (at.clone(), None));
            let positions = group.offsets.iter().map(|(at, offset)| (at.clone(), position(at, *offset)));
            found.push((id, positions.chain(unknown).collect(), group.without_offset(None, known)));
        }
    }
    found
}

/// Fetches the groups' members. Groups that fail are omitted.
async fn members(admin: &Admin, node: i32, groups: &Groups) -> Vec<GroupDescription> {
    let mut found = Vec::new();
    for &group_type in GroupType::ALL {
        if let Some(ids) =
            ids(groups, |group| group.group_type == group_type.name() && group.members.is_none())
        {
            let groups = response(admin.describe_groups_on(node, group_type, ids)).await.unwrap_or_default();
            found.extend(groups.into_iter().filter_map(|(_, group)| group.ok()));
        }
    }
    found
}
