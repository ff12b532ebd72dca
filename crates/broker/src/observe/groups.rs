//! The number of classic groups by state (Kafka's `GroupMetadataManager` gauges).

use std::collections::BTreeMap;

use ottla_metrics::Windows;
use ottla_status::{MetricSink, gauge};

use crate::coordinator::GroupCoordinator;

const STATES: [(&str, &str); 5] = [
    ("Stable", "kafka_coordinator_group_groupmetadatamanager_numgroupsstable"),
    ("Empty", "kafka_coordinator_group_groupmetadatamanager_numgroupsempty"),
    ("Dead", "kafka_coordinator_group_groupmetadatamanager_numgroupsdead"),
    ("PreparingRebalance", "kafka_coordinator_group_groupmetadatamanager_numgroupspreparingrebalance"),
    ("CompletingRebalance", "kafka_coordinator_group_groupmetadatamanager_numgroupscompletingrebalance"),
];

/// Reports the groups that this node coordinates. A shard that is busy counts as it did in the previous scrape.
pub(super) fn report_groups(groups: &GroupCoordinator, windows: &Windows, sink: &mut MetricSink<'_>) {
    let mut shards = windows.group_counts.lock();
    let earlier = std::mem::take(&mut *shards);
    for partition in groups.led() {
        let counted = groups.try_read_shard(partition, |shard| {
            let mut counts = BTreeMap::new();
            shard.classic_group_states().for_each(|state| *counts.entry(state).or_default() += 1);
            counts
        });
        shards.extend(counted.or_else(|| earlier.get(&partition).cloned()).map(|counts| (partition, counts)));
    }
    let counts =
        STATES.map(|(state, _)| shards.values().filter_map(|counts| counts.get(state)).sum::<usize>());
    drop(shards);
    let all = gauge(
        "kafka_coordinator_group_groupmetadatamanager_numgroups",
        "Classic groups that this node coordinates.",
    );
    sink(&all, &[], counts.iter().sum::<usize>() as f64);
    for ((_, name), count) in STATES.into_iter().zip(counts) {
        sink(&gauge(name, "Classic groups in this state."), &[], count as f64);
    }
}
