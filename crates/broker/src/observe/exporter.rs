//! Cluster-wide metrics with the names of kafka_exporter. Its dashboards query a single instance, so every
//! node reports them from its metadata. Offsets, which only leaders know, are in [`super::metrics`].

use std::net::Ipv6Addr;

use ottla_metadata::Image;
use ottla_metadata::image::{Endpoint, Partition};
use ottla_status::{Family, MetricSink, bool_gauge, gauge};

use super::metrics::MAX_PARTITIONS;
use crate::config::dynamic::DynamicConfig;
use crate::lifecycle::Lifecycle;

/// Reports the cluster's brokers, topics and partitions. Above [`MAX_PARTITIONS`], reports only the
/// partitions that this node leads.
pub(super) fn report_cluster(
    config: &DynamicConfig,
    lifecycle: &Lifecycle,
    image: &Image,
    sink: &mut MetricSink<'_>,
) {
    const BROKERS: Family = gauge("kafka_brokers", "Number of Brokers in the Kafka Cluster.");
    const INFO: Family = gauge("kafka_broker_info", "Information about the Kafka Broker.");
    const PARTITIONS: Family = gauge("kafka_topic_partitions", "Number of partitions for this Topic");
    let listeners = &config.file().listeners;
    let for_clients = lifecycle.bound().iter().find(|(name, _)| !listeners.is_controller(name));
    let serving = || image.brokers.values().filter(|broker| !broker.fenced);
    sink(&BROKERS, &[], serving().count() as f64);
    for broker in serving() {
        let named = for_clients.and_then(|(name, _)| broker.endpoint(name));
        let address = named.or(broker.endpoints.first()).map(address).unwrap_or_default();
        sink(&INFO, &[("id", &broker.id.to_string()), ("address", &address)], 1.0);
    }
    if image.topics.len() <= MAX_PARTITIONS {
        for topic in image.topics.iter_by_name() {
            sink(&PARTITIONS, &[("topic", &topic.name)], topic.partitions.len() as f64);
        }
    }
    let is_small = image.topics.partition_count() <= MAX_PARTITIONS;
    let own = config.node_id();
    report_partitions(image, |partition| is_small || partition.leader == own, sink);
}

fn report_partitions(image: &Image, is_reported: impl Fn(&Partition) -> bool, sink: &mut MetricSink<'_>) {
    type Read = fn(&Partition) -> Option<f64>;
    const FAMILIES: &[(Family, Read)] = &[
        (gauge("kafka_topic_partition_leader", "Leader Broker ID of this Topic/Partition"), |partition| {
            partition.has_leader().then(|| f64::from(partition.leader))
        }),
        (
            gauge(
                "kafka_topic_partition_leader_is_preferred",
                "1 if Topic/Partition is using the Preferred Broker",
            ),
            |partition| Some(bool_gauge(partition.has_preferred_leader())),
        ),
        (
            gauge("kafka_topic_partition_replicas", "Number of Replicas for this Topic/Partition"),
            |partition| Some(partition.replicas.len() as f64),
        ),
        (
            gauge(
                "kafka_topic_partition_in_sync_replica",
                "Number of In-Sync Replicas for this Topic/Partition",
            ),
            |partition| Some(partition.isr.len() as f64),
        ),
        (
            gauge(
                "kafka_topic_partition_under_replicated_partition",
                "1 if Topic/Partition is under Replicated",
            ),
            |partition| Some(bool_gauge(partition.isr.len() < partition.replicas.len())),
        ),
    ];
    for (family, read) in FAMILIES {
        for topic in image.topics.iter_by_name() {
            for (index, partition) in topic.partitions.iter().filter(|(_, partition)| is_reported(partition))
            {
                let Some(value) = read(partition) else { continue };
                sink(family, &[("topic", &topic.name), ("partition", &index.to_string())], value);
            }
        }
    }
}

/// `host:port`, an IPv6 address in brackets.
fn address(at: &Endpoint) -> String {
    match at.host.parse::<Ipv6Addr>() {
        Ok(host) => format!("[{host}]:{}", at.port),
        Err(_) => format!("{}:{}", at.host, at.port),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_can_be_connected_to() {
        let at = |host: &str| {
            address(&Endpoint { name: "A".into(), host: host.into(), port: 9092, security_protocol: 0 })
        };
        assert_eq!(at("kafka-1.example"), "kafka-1.example:9092");
        assert_eq!(at("::1"), "[::1]:9092");
    }
}
