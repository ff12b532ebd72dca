//! The topic list. Only the column that it is sorted by is fetched for all topics; the rest is fetched for one page.

use std::cmp::Reverse;

use ottla_protocol::messages::metadata_response::MetadataResponseTopic;
use ottla_status::report::MissingNode;
use serde::{Deserialize, Serialize};

use super::details::{Detail, Details, TopicRow, replication_factor, unhealthy};
use super::fan_out::TopicGap;
use super::{is_internal, name_of};
use crate::api::{ApiError, Call, page};

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct TopicListParameters {
    /// Text that the name must contain, in any case.
    search: Option<String>,
    /// If present, with any value, internal topics are included.
    internal: Option<String>,
    sort: Option<TopicSort>,
    /// By default, text ascends and numbers descend.
    order: Option<TopicOrder>,
    #[allow(dead_code, reason = "`page` reads it from the request")]
    offset: Option<i64>,
    /// 50 by default, 500 at most.
    #[allow(dead_code, reason = "`page` reads it from the request")]
    limit: Option<i64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
enum TopicSort {
    Name,
    Partitions,
    ReplicationFactor,
    Status,
    Size,
    RemoteSize,
    Records,
    CleanupPolicy,
    RecordsIn,
    BytesIn,
    BytesOut,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub(super) enum TopicOrder {
    Asc,
    Desc,
}

/// One page of the topic list.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct TopicList {
    /// The number of matching topics.
    all: usize,
    /// The number of partitions of the matching topics.
    partitions: usize,
    /// The number of matching topics with an offline, damaged or under-replicated partition.
    unhealthy: usize,
    topics: Vec<TopicRow>,
    gaps: Vec<TopicGap>,
    /// The brokers that the rates omit.
    missing_rates: Vec<MissingNode>,
}

pub(super) async fn list(call: Call, parameters: TopicListParameters) -> Result<TopicList, ApiError> {
    let cluster = call.brokers().await?;
    let search = parameters.search.unwrap_or_default().trim().to_lowercase();
    let internal = parameters.internal.is_some() || call.target.has("internal");
    let mut topics = cluster.metadata(None).await?.topics;
    topics
        .retain(|topic| (internal || !is_internal(topic)) && name_of(topic).to_lowercase().contains(&search));
    let partitions = topics.iter().map(|topic| topic.partitions.len()).sum();

    let by = parameters.sort.unwrap_or(TopicSort::Name);
    let mut details = Details::default();
    details.fetch(&call, &cluster, &topics, by.needs()).await;
    let in_sync: Vec<String> = topics
        .iter()
        .filter(|topic| unhealthy(topic) == (0, 0))
        .map(|topic| name_of(topic).to_owned())
        .collect();
    sort(&mut topics, &details, by, parameters.order);
    let (all, topics) = page(&call.target, 500, 50, topics)?;
    details.fetch(&call, &cluster, &topics, Details::ALL).await;
    let unhealthy = all - in_sync.iter().filter(|topic| details.damaged(topic) == 0).count();
    let missing_rates = details.missing_rates(&topics);
    let topics = topics.iter().map(|topic| details.row(topic)).collect();
    Ok(TopicList { all, partitions, unhealthy, topics, gaps: details.gaps, missing_rates })
}

impl TopicSort {
    fn needs(self) -> &'static [Detail] {
        match self {
            Self::Name | Self::Partitions | Self::ReplicationFactor => &[],
            Self::Status => &[Detail::Damage],
            Self::Size => &[Detail::Sizes],
            Self::RemoteSize => &[Detail::Policies, Detail::Tiers],
            Self::Records => &[Detail::Offsets],
            Self::CleanupPolicy => &[Detail::Policies],
            Self::RecordsIn | Self::BytesIn | Self::BytesOut => &[Detail::Rates],
        }
    }
}

/// Counts the offline, the damaged and the under-replicated partitions.
fn status(topic: &MetadataResponseTopic, details: &Details) -> (usize, usize, usize) {
    let (offline, under_replicated) = unhealthy(topic);
    (offline, details.damaged(name_of(topic)), under_replicated)
}

/// Sorts topics that are in name order. Ties stay in that order.
fn sort(topics: &mut [MetadataResponseTopic], details: &Details, by: TopicSort, order: Option<TopicOrder>) {
    let is_text = matches!(by, TopicSort::Name | TopicSort::CleanupPolicy);
    let order = order.unwrap_or(if is_text { TopicOrder::Asc } else { TopicOrder::Desc });
    let rate = |topic: &MetadataResponseTopic| {
        let rate = details.rate(topic)?;
        let per_second = match by {
            TopicSort::RecordsIn => rate.records_in,
            TopicSort::BytesIn => rate.bytes_in,
            _ => rate.bytes_out,
        };
        Some((per_second? * 1e3) as i64)
    };
    match by {
        TopicSort::Name if order == TopicOrder::Desc => topics.reverse(),
        TopicSort::Name => {}
        TopicSort::Partitions => sort_known_first(topics, order, |topic| Some(topic.partitions.len())),
        TopicSort::ReplicationFactor => {
            sort_known_first(topics, order, |topic| Some(replication_factor(topic)))
        }
        TopicSort::Status => sort_known_first(topics, order, |topic| Some(status(topic, details))),
        TopicSort::Size => sort_known_first(topics, order, |topic| details.size(topic).0),
        TopicSort::RemoteSize => {
            sort_known_first(topics, order, |topic| Some(details.tiers.topic(topic)?.remote_bytes))
        }
        TopicSort::Records => sort_known_first(topics, order, |topic| details.records(topic)),
        TopicSort::CleanupPolicy => {
            sort_known_first(topics, order, |topic| details.policy(name_of(topic)).cleanup)
        }
        TopicSort::RecordsIn | TopicSort::BytesIn | TopicSort::BytesOut => {
            sort_known_first(topics, order, rate)
        }
    }
}

/// A stable sort that puts rows without a key last in both directions.
pub(super) fn sort_known_first<T, K: Ord>(rows: &mut [T], order: TopicOrder, key: impl Fn(&T) -> Option<K>) {
    match order {
        TopicOrder::Desc => rows.sort_by_cached_key(|row| Reverse(key(row))),
        TopicOrder::Asc => rows.sort_by_cached_key(|row| {
            let key = key(row);
            (key.is_none(), key)
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::super::details::tests::{topic, with_sizes};
    use super::*;

    fn sorted(by: &str, order: Option<TopicOrder>) -> String {
        let (good, behind, offline): (&[i32], &[i32], &[i32]) = (&[1, 2, 3], &[1], &[]);
        let mut topics = [
            topic("a", &[(1, good)]),
            topic("b", &[(1, behind), (1, behind), (1, good)]),
            topic("c", &[(-1, offline), (1, good)]),
            topic("d", &[(1, behind), (1, behind)]),
        ];
        let by = serde_json::from_value(by.into()).expect("a column");
        sort(&mut topics, &with_sizes(&[("b", 5), ("c", 9), ("d", 5)]), by, order);
        topics.iter().map(name_of).collect()
    }

    #[test]
    fn numbers_descend_by_default_and_unhealthy_topics_come_first() {
        assert_eq!(sorted("status", None), "cbda");
        assert_eq!(sorted("partitions", None), "bcda");
        assert_eq!(sorted("name", None), "abcd");
        assert_eq!(sorted("name", Some(TopicOrder::Desc)), "dcba");
    }

    #[test]
    fn unknown_sizes_come_last_in_both_directions() {
        assert_eq!(sorted("size", Some(TopicOrder::Desc)), "cbda");
        assert_eq!(sorted("size", Some(TopicOrder::Asc)), "bdca");
    }
}
