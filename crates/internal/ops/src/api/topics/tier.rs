//! The local and remote data of tiered topics, from the reports of their leaders.

use std::collections::{BTreeSet, HashMap};

use ottla_base::sort::CollectBTree;
use ottla_client::Cluster;
use ottla_client::overview::reports;
use ottla_protocol::messages::metadata_response::MetadataResponseTopic;
use ottla_status::report::{MissingReason, TierReport};
use serde::Serialize;

use super::fan_out::{ByPartition, Gaps, TopicData, TopicGapReason};
use super::name_of;

/// The totals of a tiered topic.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct TopicTier {
    /// The store's location, such as `s3://bucket/prefix/`.
    store: String,
    /// The size of the leaders' local logs. A segment can be both local and remote.
    local_bytes: u64,
    /// The size of the remote segments, before compression.
    pub(super) remote_bytes: u64,
    remote_segments: u64,
    /// The number of rolled segments that are not uploaded yet.
    lag_segments: u64,
    /// Their size.
    lag_bytes: u64,
    /// The time that the oldest of them has waited.
    lag_ms: i64,
    /// The number of partitions that have an error.
    failing: usize,
    /// The error of the first of them.
    error: Option<String>,
    /// Whether some partitions are not counted.
    is_partial: bool,
}

/// The local and remote data of a partition. Sizes and lag are defined as for the topic.
#[derive(Debug, Clone, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct TopicPartitionTier {
    log_start_offset: i64,
    /// The first offset on the leader's disk. Earlier records are read from the store.
    local_start_offset: i64,
    /// The offset after the last uploaded one.
    uploaded_end_offset: i64,
    log_end_offset: i64,
    local_bytes: u64,
    pub(super) remote_bytes: u64,
    remote_segments: u64,
    lag_segments: u64,
    lag_bytes: u64,
    pub(super) lag_ms: i64,
    /// The partition's current failure, or else the reason why its leader cannot use the store.
    error: Option<String>,
}

#[derive(Default)]
pub(super) struct Tiers {
    /// The location of each broker's store.
    stores: HashMap<i32, String>,
    partitions: ByPartition<TopicPartitionTier>,
}

impl Tiers {
    /// Queries the leaders of these tiered topics.
    pub(super) async fn fetch(cluster: &Cluster, topics: &[&MetadataResponseTopic]) -> (Tiers, Gaps) {
        let leaders = leaders(topics);
        let ids: BTreeSet<i32> = leaders.values().copied().filter(|id| *id >= 0).collect_btree();
        let (mut tiers, mut gaps) = (Tiers::default(), Gaps::of(TopicData::Tier));
        for (node, report) in reports::fetch_each::<Option<TierReport>>(cluster, Vec::from_iter(ids)).await {
            let mut fail = |why: &str| gaps.add(TopicGapReason::Failed, Some(node), why);
            match report {
                Ok(Some(report)) if report.metadata_loaded => tiers.add(node, report, &leaders),
                Ok(Some(_)) => fail(&format!("node {node} has not loaded __remote_log_metadata yet")),
                Ok(None) => {
                    fail(&format!("tiered storage is off on node {node}; set ottla.tiered.url there"))
                }
                Err(missing) => match missing.reason {
                    MissingReason::Unsupported => fail(&missing.detail),
                    MissingReason::Denied => gaps.add(TopicGapReason::Denied, None, &missing.detail),
                    MissingReason::Unreachable | MissingReason::Refused => {
                        gaps.add(TopicGapReason::Unreachable, Some(node), &missing.detail)
                    }
                },
            }
        }
        (tiers, gaps)
    }

    fn add(&mut self, node: i32, report: TierReport, leaders: &HashMap<(&str, i32), i32>) {
        for one in report.partitions {
            // A former leader may still report the partition.
            if leaders.get(&(one.topic.as_str(), one.partition)) != Some(&node) {
                continue;
            }
            let tier = TopicPartitionTier {
                log_start_offset: one.log_start_offset,
                local_start_offset: one.local_start_offset,
                uploaded_end_offset: one.uploaded_end_offset,
                log_end_offset: one.log_end_offset,
                local_bytes: one.local_bytes,
                remote_bytes: one.remote_bytes,
                remote_segments: one.remote_segments,
                lag_segments: one.lag_segments,
                lag_bytes: one.lag_bytes,
                lag_ms: one.lag_ms,
                error: one.error.or_else(|| report.store_error.clone()),
            };
            self.partitions.entry(one.topic).or_default().insert(one.partition, tier);
        }
        self.stores.insert(node, report.store);
    }

    pub(super) fn partition(&self, topic: &str, partition: i32) -> Option<&TopicPartitionTier> {
        self.partitions.get(topic)?.get(&partition)
    }

    /// Returns `None` if no partition of the topic was reported.
    pub(super) fn topic(&self, topic: &MetadataResponseTopic) -> Option<TopicTier> {
        let reported = self.partitions.get(name_of(topic))?;
        let each =
            || topic.partitions.iter().filter_map(|partition| reported.get(&partition.partition_index));
        let sum = |value: fn(&TopicPartitionTier) -> u64| each().map(value).fold(0, u64::saturating_add);
        Some(TopicTier {
            store: topic
                .partitions
                .iter()
                .find_map(|partition| self.stores.get(&partition.leader_id))?
                .clone(),
            local_bytes: sum(|it| it.local_bytes),
            remote_bytes: sum(|it| it.remote_bytes),
            remote_segments: sum(|it| it.remote_segments),
            lag_segments: sum(|it| it.lag_segments),
            lag_bytes: sum(|it| it.lag_bytes),
            lag_ms: each().map(|it| it.lag_ms).max()?,
            failing: each().filter(|it| it.error.is_some()).count(),
            error: each().find_map(|it| it.error.clone()),
            is_partial: reported.len() < topic.partitions.len(),
        })
    }
}

fn leaders<'a>(topics: &[&'a MetadataResponseTopic]) -> HashMap<(&'a str, i32), i32> {
    let each = topics.iter().flat_map(|&topic| topic.partitions.iter().map(move |one| (name_of(topic), one)));
    each.map(|(name, partition)| ((name, partition.partition_index), partition.leader_id)).collect()
}

#[cfg(test)]
mod tests {
    use ottla_status::report::PartitionTier;

    use super::super::details::tests::topic;
    use super::*;

    fn report(partitions: &[(i32, u64)], store_error: Option<&str>) -> TierReport {
        let mut report = TierReport::default();
        report.store_error = store_error.map(str::to_owned);
        for &(partition, bytes) in partitions {
            let mut one = PartitionTier::default();
            (one.topic, one.partition, one.remote_bytes) = ("t".to_owned(), partition, bytes);
            report.partitions.push(one);
        }
        report
    }

    #[test]
    fn totals_count_only_leaders_and_show_that_a_part_is_missing() {
        let topic = topic("t", &[(1, &[1]), (2, &[2])]);
        let (mut tiers, leaders) = (Tiers::default(), leaders(&[&topic]));
        let totals =
            |tiers: &Tiers| tiers.topic(&topic).map(|it| (it.remote_bytes, it.is_partial, it.failing));
        assert_eq!(totals(&tiers), None);
        tiers.add(1, report(&[(0, 5), (1, 100)], None), &leaders);
        assert_eq!(totals(&tiers), Some((5, true, 0)));
        tiers.add(2, report(&[(1, 7)], Some("denied")), &leaders);
        assert_eq!(totals(&tiers), Some((12, false, 1)));
    }
}
