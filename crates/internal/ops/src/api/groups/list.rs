//! `GET /api/groups`: one page of the groups, filtered and sorted.
//!
//! ListGroups returns each group's name, type and state. Members and lag take further requests, so they are
//! fetched only for the page, unless the order or the filter depends on them. Groups are fetched in batches and
//! reduced to their rows, so the offsets of all groups are never in memory together.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_admin::{Admin, GroupDescription, GroupOffsets, GroupType, Offsets, TopicIndex};
use ottla_base::sort::{CollectBTree, StableSort};
use ottla_client::{Cluster, TaskSet, TopicPartition};
use serde::{Deserialize, Serialize};

use super::ages::RecordAges;
use super::progress::{LOG_END, LOG_START, log_offsets};
use super::{EMPTY, rejection};
use crate::api::{ApiError, Call};

/// The number of groups that are fetched together. The port's thread is released between two batches.
const BATCH: usize = 500;

#[derive(Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct GroupListParams {
    /// Only groups whose ID contains this text, ignoring case.
    search: Option<String>,
    /// Only groups of this type: classic, consumer, share or streams.
    r#type: Option<String>,
    /// Only groups in one of these comma-separated states.
    state: Option<String>,
    /// Only groups that read this topic. Their lag is then counted in this topic only.
    topic: Option<String>,
    /// The column to sort by; `name` by default. Unknown values come last in either order.
    sort: Option<GroupSort>,
    descending: Option<bool>,
    /// The number of groups to skip.
    offset: Option<i64>,
    /// The page size: 50 by default, at most 200.
    limit: Option<i64>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
enum GroupSort {
    #[default]
    Name,
    Type,
    State,
    Members,
    Topics,
    Lag,
    LagSeconds,
}

/// One page of the group list.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct GroupList {
    /// The number of groups that match the filters.
    all: usize,
    groups: Vec<GroupRow>,
    /// The reasons why groups or their details are missing.
    notices: Vec<String>,
}

#[derive(Debug, Default, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct GroupRow {
    name: String,
    state: String,
    /// classic, consumer, share or streams.
    r#type: String,
    protocol: String,
    coordinator: i32,
    /// The member count, or null if the group could not be described.
    members: Option<usize>,
    /// The topics in which the group has offsets or assigned partitions.
    topics: BTreeSet<String>,
    /// The total lag over all partitions whose lag is known.
    lag: i64,
    /// The largest lag of any partition, or null if none is known.
    most_lag: Option<i64>,
    /// The estimated age of the oldest unconsumed record, or null if it is not known yet.
    lag_seconds: Option<i64>,
}

impl GroupListParams {
    fn matches(&self, search: &str, row: &GroupRow) -> bool {
        let is_one_of = |wanted: &Option<String>, value: &str| {
            wanted.as_ref().is_none_or(|wanted| wanted.split(',').any(|it| it.eq_ignore_ascii_case(value)))
        };
        is_one_of(&self.r#type, &row.r#type)
            && is_one_of(&self.state, &row.state)
            && (search.is_empty() || row.name.to_lowercase().contains(search))
    }

    /// Sorts the rows and keeps the page. Returns the number of rows before paging.
    fn keep_page(&self, rows: &mut Vec<GroupRow>) -> usize {
        let directed = |order: Ordering| if self.descending == Some(true) { order.reverse() } else { order };
        let known_first =
            |a: Option<i64>, b: Option<i64>| b.is_some().cmp(&a.is_some()).then(directed(a.cmp(&b)));
        let members = |row: &GroupRow| row.members.map(|count| count as i64);
        rows.stable_sort_by(|a, b| {
            let order = match self.sort.unwrap_or_default() {
                GroupSort::Name => directed(a.name.cmp(&b.name)),
                GroupSort::Type => directed(a.r#type.cmp(&b.r#type)),
                GroupSort::State => directed(a.state.cmp(&b.state)),
                GroupSort::Topics => directed(a.topics.cmp(&b.topics)),
                GroupSort::Members => known_first(members(a), members(b)),
                GroupSort::Lag => known_first(a.most_lag.and(Some(a.lag)), b.most_lag.and(Some(b.lag))),
                GroupSort::LagSeconds => known_first(a.lag_seconds, b.lag_seconds),
            };
            order.then_with(|| a.name.cmp(&b.name))
        });
        let all = rows.len();
        let offset = usize::try_from(self.offset.unwrap_or(0).max(0)).unwrap_or(usize::MAX);
        rows.drain(..offset.min(all));
        rows.truncate(self.limit.unwrap_or(50).clamp(1, 200) as usize);
        all
    }
}

pub(super) async fn list(call: Call, params: GroupListParams) -> Result<GroupList, ApiError> {
    let cluster = call.brokers().await?;
    // This also refreshes the brokers that are queried next.
    let known = Arc::new(Admin::new(&cluster).topic_index().await?);
    let (mut rows, mut notices) = listed(&cluster, &known).await;
    let search = params.search.as_deref().unwrap_or_default().to_lowercase();
    rows.retain(|row| params.matches(&search, row));

    let sort = params.sort.unwrap_or_default();
    let is_paged_first =
        params.topic.is_none() && matches!(sort, GroupSort::Name | GroupSort::Type | GroupSort::State);
    let all = is_paged_first.then(|| params.keep_page(&mut rows));
    let ages = RecordAges::of(&call).await;
    let (mut queried, mut ends) = (BTreeSet::new(), Offsets::new());
    for batch in rows.chunks_mut(BATCH) {
        let mut details = details(&cluster, &known, batch, &mut notices).await;
        let is_wanted = |at: &TopicPartition| params.topic.as_ref().is_none_or(|topic| **topic == *at.topic);
        let mut uncommitted = BTreeSet::new();
        for (group, progress) in details.values() {
            let partitions = progress.iter().flat_map(|it| it.without_offset(group.as_ref(), &known));
            uncommitted.extend(partitions.filter(is_wanted));
        }
        let starts = log_offsets(&cluster, &known, &uncommitted, LOG_START).await;
        let mut new: BTreeSet<TopicPartition> = uncommitted.difference(&queried).cloned().collect_btree();
        for (group, progress) in details.values_mut() {
            let Some(progress) = progress else { continue };
            progress.add_uncommitted(progress.without_offset(group.as_ref(), &known), &starts);
            progress.offsets.retain(|at, _| is_wanted(at));
            new.extend(progress.offsets.keys().filter(|at| !queried.contains(*at)).cloned());
        }
        ends.extend(log_offsets(&cluster, &known, &new, LOG_END).await);
        queried.extend(new);
        for row in batch {
            let (group, progress) = details.remove(&row.name).unwrap_or_default();
            row.fill(group, &progress.unwrap_or_default(), &ends, &ages);
        }
    }
    if let Some(topic) = &params.topic {
        rows.retain(|row| row.topics.contains(topic));
    }
    notices.extend(unknown_lag(&queried, &ends));
    let all = all.unwrap_or_else(|| params.keep_page(&mut rows));
    Ok(GroupList { all, groups: rows, notices: notices.into_iter().collect() })
}

impl GroupRow {
    fn fill(
        &mut self,
        group: Option<GroupDescription>,
        progress: &GroupOffsets,
        ends: &Offsets,
        ages: &RecordAges,
    ) {
        let members = group.map(|group| group.members);
        self.members = members.as_ref().map(Vec::len).or((self.state == EMPTY).then_some(0));
        let assigned = members.iter().flatten().flat_map(|member| &member.assignment);
        let topics: BTreeSet<&str> = progress
            .offsets
            .keys()
            .chain(&progress.unread)
            .chain(assigned)
            .map(|at| &*at.topic)
            .collect_btree();
        self.topics = topics.into_iter().map(str::to_owned).collect();
        for at in progress.partitions() {
            let Some(lag) = progress.lag(at, ends.get(at)) else { continue };
            self.lag = self.lag.saturating_add(lag);
            self.most_lag = self.most_lag.max(Some(lag));
        }
        self.lag_seconds = ages.of_group(progress, ends);
    }
}

/// Returns a notice about the partitions whose end offset could not be fetched, if there are any.
pub(super) fn unknown_lag(queried: &BTreeSet<TopicPartition>, ends: &Offsets) -> Option<String> {
    let mut missing = queried.iter().filter(|at| !ends.contains_key(*at));
    let first = missing.next()?;
    let others = match missing.count() {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    Some(format!(
        "the lag is incomplete: no leader returned the end offset of partition {first}{others}, or you may not describe the topic"
    ))
}

/// Lists the groups of every coordinator, without details. Also returns why groups may be missing.
async fn listed(cluster: &Cluster, known: &TopicIndex) -> (Vec<GroupRow>, BTreeSet<String>) {
    let (mut rows, mut notices) = (BTreeMap::new(), BTreeSet::new());
    for listing in Admin::new(cluster).list_groups(&[], &[]).await {
        let failed = format!("failed to list the groups of node {}", listing.node);
        notices.extend(listing.error.map(|error| notice(&failed, &error)));
        // A group that is moving to another coordinator may be listed twice.
        for group in listing.groups {
            let row = GroupRow {
                name: group.group_id.clone(),
                state: group.group_state,
                r#type: group.group_type,
                protocol: group.protocol_type,
                coordinator: listing.node,
                ..GroupRow::default()
            };
            rows.insert(group.group_id, row);
        }
    }
    let shards = known.partitions("__consumer_offsets").unwrap_or_default();
    let leaderless = shards.iter().filter(|at| !known.leaders.contains_key(*at)).count();
    if leaderless > 0 {
        notices.insert(format!(
            "groups may be missing: {leaderless} of the {} partitions of __consumer_offsets have no leader",
            shards.len()
        ));
    }
    (rows.into_values().collect(), notices)
}

/// Each group's description and progress, as far as they could be fetched.
type Details = BTreeMap<String, (Option<GroupDescription>, Option<GroupOffsets>)>;

/// Fetches the details of groups, with concurrent requests for each coordinator and group type.
async fn details(
    cluster: &Cluster,
    known: &Arc<TopicIndex>,
    rows: &[GroupRow],
    notices: &mut BTreeSet<String>,
) -> Details {
    let mut batches: BTreeMap<(i32, GroupType), (Vec<String>, Vec<String>)> = BTreeMap::new();
    for row in rows {
        let (all, active) = batches.entry((row.coordinator, GroupType::of(&row.r#type))).or_default();
        all.push(row.name.clone());
        if row.state != EMPTY {
            active.push(row.name.clone());
        }
    }
    let mut requests = TaskSet::default();
    for ((node, group_type), (all, active)) in batches {
        let (admin, known) = (Admin::new(cluster), known.clone());
        requests.spawn(async move {
            let members = async {
                match active.is_empty() {
                    true => Ok(Vec::new()),
                    false => admin.describe_groups_on(node, group_type, active).await,
                }
            };
            (node, tokio::join!(members, admin.group_offsets_on(node, group_type, all, &known)))
        });
    }
    let mut details = Details::new();
    for (node, (members, offsets)) in requests.join_all().await {
        let failed = format!("failed to fetch the members or offsets of groups on node {node}");
        let errors = members.as_ref().err().into_iter().chain(offsets.as_ref().err());
        notices.extend(errors.map(|error| notice(&failed, error)));
        for (name, group) in members.unwrap_or_default() {
            details.entry(name).or_default().0 =
                group.map_err(|error| notices.insert(notice(&failed, &error))).ok();
        }
        for (name, found) in offsets.unwrap_or_default() {
            details.entry(name).or_default().1 =
                found.map_err(|error| notices.insert(notice(&failed, &error))).ok();
        }
    }
    details
}

fn notice(failed: &str, error: &ottla_admin::Error) -> String {
    error.rejection().map_or_else(|| format!("{failed}: {error}"), |(code, _)| rejection(failed, code).why)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(params: GroupListParams) -> (usize, String) {
        let row = |(name, lag): (&str, Option<i64>)| GroupRow {
            name: name.to_owned(),
            lag: lag.unwrap_or(0),
            most_lag: lag,
            ..GroupRow::default()
        };
        let mut rows = [("d", Some(5)), ("a", None), ("c", Some(0)), ("b", Some(5))].map(row).into();
        (params.keep_page(&mut rows), rows.iter().map(|row| row.name.as_str()).collect())
    }

    #[test]
    fn unknown_lag_sorts_last_and_ties_sort_by_name() {
        let by_lag =
            |descending| GroupListParams { sort: Some(GroupSort::Lag), descending, ..Default::default() };
        assert_eq!(page(by_lag(None)).1, "cbda");
        assert_eq!(page(by_lag(Some(true))).1, "bdca");
    }

    #[test]
    fn paging_stays_within_bounds() {
        let of = |offset, limit| page(GroupListParams { offset, limit, ..Default::default() });
        assert_eq!(of(Some(1), Some(2)), (4, "bc".to_owned()));
        assert_eq!(of(Some(-1), Some(0)), (4, "a".to_owned()));
        assert_eq!(of(Some(i64::MAX), None), (4, String::new()));
    }

    #[test]
    fn filters_ignore_case_and_take_several_states() {
        let row = GroupRow {
            name: "Billing".into(),
            r#type: "share".into(),
            state: EMPTY.into(),
            ..Default::default()
        };
        let params = |state: &str| GroupListParams {
            r#type: Some("Share".into()),
            state: Some(state.into()),
            ..Default::default()
        };
        assert!(params("stable,empty").matches("bill", &row));
        assert!(!params("stable").matches("bill", &row) && !params("empty").matches("x", &row));
    }

    #[test]
    fn missing_end_offsets_are_reported() {
        let all: BTreeSet<_> = (0..3).map(|partition| TopicPartition::new("t", partition)).collect();
        let ends = |count| all.iter().take(count).map(|at| (at.clone(), 0)).collect();
        assert_eq!(unknown_lag(&all, &ends(3)), None);
        assert!(unknown_lag(&all, &ends(1)).is_some_and(|notice| notice.contains("t-1 and 1 more,")));
    }
}
