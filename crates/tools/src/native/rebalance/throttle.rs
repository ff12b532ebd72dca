//! `--throttle`: sets Kafka's replication throttles for the duration of a rebalance.
//!
//! The throttled-replica lists in the topic configurations show a later run that an interrupted one left
//! throttles to remove.

use std::collections::BTreeSet;

use ottla_client::{Cluster, TopicPartition};
use ottla_protocol::messages::DescribeConfigsRequest;
use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;

use super::changes::Changes;
use crate::reassign::Failure;
use crate::reassign::plan::{Assignment, Ongoing, moves, throttles};
use crate::reassign::server::{self, DIR_RATE, REPLICATION_RATES};

const TOPIC: i8 = 2;
const LISTS: [&str; 2] = ["leader.replication.throttled.replicas", "follower.replication.throttled.replicas"];

/// Parses a rate in bytes per second: `50000000`, `50M` or `50MB`.
pub(in crate::native) fn rate(text: &str) -> Result<i64, String> {
    let short = text.trim_end_matches(['B', 'b']);
    let number = short.trim_end_matches(['k', 'K', 'M', 'G']);
    let factor = match &short[number.len()..] {
        "" => 1,
        "k" | "K" => 1_000,
        "M" => 1_000_000,
        "G" => 1_000_000_000,
        _ => 0,
    };
    let bytes = number.parse::<i64>().ok().and_then(|number| number.checked_mul(factor));
    bytes
        .filter(|bytes| *bytes > 0)
        .ok_or_else(|| "expected bytes per second, as in 50000000 or 50M".to_owned())
}

/// Throttles the ongoing moves and those in `changes`.
pub(in crate::native) async fn set(
    cluster: &Cluster,
    ongoing: &Ongoing,
    changes: Option<&Changes>,
    rate: i64,
) -> Result<(), String> {
    let (mut now, mut then) = (Assignment::new(), Assignment::new());
    for (changes, at) in changes.into_iter().flat_map(|c| c.partitions().into_iter().map(move |at| (c, at))) {
        let placed = &changes.now[at];
        let name = TopicPartition::new(placed.topic.as_str(), placed.partition);
        now.insert(name.clone(), placed.replicas.clone());
        then.insert(name, changes.then[at].replicas.clone());
    }
    let lists = throttles(&moves(ongoing, &then, &now));
    server::throttle_topics(cluster, &lists).await.map_err(Failure::text)?;
    let brokers = alive(cluster);
    for keys in [&REPLICATION_RATES[..], &DIR_RATE[..]] {
        server::throttle_brokers(cluster, &brokers, keys, rate).await.map_err(Failure::text)?;
    }
    Ok(())
}

fn alive(cluster: &Cluster) -> BTreeSet<i32> {
    cluster.nodes().into_iter().filter(|node| !node.fenced).map(|node| node.id).collect()
}

/// Returns the topics that a run has throttled.
pub(in crate::native) async fn throttled_topics(cluster: &Cluster) -> Result<BTreeSet<String>, String> {
    let metadata = cluster.metadata(None).await.map_err(|error| error.to_string())?;
    let resources =
        metadata.topics.into_iter().filter_map(|topic| topic.name).map(|name| DescribeConfigsResource {
            resource_type: TOPIC,
            resource_name: name,
            configuration_keys: Some(LISTS.map(str::to_owned).to_vec()),
        });
    let request = DescribeConfigsRequest { resources: resources.collect(), ..Default::default() };
    let response = cluster.controller(&request).await.map_err(|error| error.to_string())?;
    let is_limited = |value: &Option<String>| value.as_deref().is_some_and(is_ours);
    let limited = response.results.iter().filter(|topic| topic.configs.iter().any(|c| is_limited(&c.value)));
    Ok(limited.map(|topic| topic.resource_name.clone()).collect())
}

/// Removes all throttles if a run has set any, and returns whether it had.
pub(in crate::native) async fn clear(cluster: &Cluster) -> Result<bool, String> {
    let limited = throttled_topics(cluster).await?;
    let limited: BTreeSet<&str> = limited.iter().map(String::as_str).collect();
    if limited.is_empty() {
        return Ok(false);
    }
    server::clear_broker_throttles(cluster, &alive(cluster)).await.map_err(Failure::text)?;
    server::clear_topic_throttles(cluster, &limited).await.map_err(Failure::text)?;
    Ok(true)
}

/// Returns whether the list names individual replicas. Only an operator sets the wildcard `*`.
fn is_ours(list: &str) -> bool {
    list.contains(':')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_rates_with_suffixes() {
        assert_eq!(
            ["1", "50M", "50MB", "2G", "7k"].map(|text| rate(text).ok()),
            [Some(1), Some(50_000_000), Some(50_000_000), Some(2_000_000_000), Some(7_000)]
        );
        assert!(["", "0", "-5", "M", "5MM", "5T", "9999999999G"].iter().all(|text| rate(text).is_err()));
    }

    #[test]
    fn wildcard_throttles_are_kept() {
        assert!(is_ours("0:1,0:2") && !is_ours("*") && !is_ours(""));
    }
}
