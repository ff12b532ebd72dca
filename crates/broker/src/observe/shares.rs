//! Share group metrics for the partitions that this node leads: in-flight records, their age and delivery
//! counts.

use ottla_client::in_flight::Records;
use ottla_metadata::Image;
use ottla_status::{Family, MetricSink, gauge};

use super::metrics::MAX_PARTITIONS;
use crate::share::{SharePartitionManager, SharePartitionStats};

type Read = fn(&SharePartitionStats) -> f64;

const FAMILIES: [(Family, Read); 4] = [
    (
        gauge(
            "kafka_server_sharepartitionmetrics_inflightmessagecount",
            "Records of a partition that members of a share group have acquired.",
        ),
        |metrics| of_members(metrics).count as f64,
    ),
    (
        gauge(
            "ottla_share_group_oldest_in_flight_seconds",
            "Age of the oldest acquired record. Renewing a lock resets it.",
        ),
        |metrics| of_members(metrics).oldest_ms as f64 / 1000.0,
    ),
    (
        gauge(
            "ottla_share_group_most_deliveries",
            "Highest delivery count among the records that are still in flight.",
        ),
        |metrics| f64::from(metrics.held.values().copied().sum::<Records>().most_deliveries),
    ),
    (
        gauge(
            "ottla_share_group_start_offset",
            "Share-partition start offset: the first record that is not yet completed.",
        ),
        |metrics| metrics.start_offset as f64,
    ),
];

fn of_members(metrics: &SharePartitionStats) -> Records {
    metrics.held.iter().filter(|(member, _)| member.is_some()).map(|(_, records)| *records).sum()
}

/// Reports the metrics of each share partition, or nothing if there are more than [`MAX_PARTITIONS`].
pub(super) fn report_shares(share: &SharePartitionManager, image: &Image, sink: &mut MetricSink<'_>) {
    let mut all = share.stats(None);
    if all.len() > MAX_PARTITIONS {
        return;
    }
    all.sort_unstable_by(|(a, _), (b, _)| a.cmp(b));
    for (family, read) in &FAMILIES {
        for (key, metrics) in &all {
            let Some(topic) = image.topics.by_id(key.topic_id) else { continue };
            let partition = key.partition.to_string();
            let labels = [("group", &*key.group_id), ("topic", &*topic.name), ("partition", &*partition)];
            sink(family, &labels, read(metrics));
        }
    }
}
