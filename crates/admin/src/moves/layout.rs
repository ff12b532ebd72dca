//! Fetches the current layout: brokers, replica assignments and disk usage.

use std::collections::BTreeMap;

use ottla_base::sort::CollectBTree;
use ottla_client::{CallError, Cluster, ClusterError};
use ottla_metadata::balance::{Broker, Layout, PartitionAssignment};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::MetadataResponse;

use super::{Observer, default_error_message};
use crate::{Admin, not_found};

/// Fetches the layout of `topics`, or of all topics if it is empty.
pub(super) async fn fetch(
    cluster: &Cluster,
    topics: &[String],
    observer: &mut dyn Observer,
) -> Result<Layout, String> {
    let to_message = |error: ClusterError| error.to_string();
    let brokers = registered_brokers(cluster).await?;
    let names: Vec<&str> = topics.iter().map(String::as_str).collect();
    let metadata = cluster.metadata((!names.is_empty()).then_some(&names[..])).await.map_err(to_message)?;
    let unknown = ErrorCode::UnknownTopicOrPartition.code();
    if let Some(topic) = metadata.topics.iter().find(|topic| topic.error_code == unknown) {
        return Err(not_found::no_topic(cluster, topic.name.as_deref().unwrap_or_default()).await);
    }
    let mut layout = Layout::new(brokers, placed(&metadata)?);
    for id in layout.live_brokers() {
        match Admin::new(cluster).describe_log_dirs(id, None).await {
            Ok(log_dirs) => layout.add_log_dirs(id, &log_dirs),
            Err(why) => observer.warning(&format!("failed to get the disk usage of broker {id}: {why}")),
        }
    }
    Ok(layout)
}

/// Returns the brokers, the fenced ones included. Apache Kafka before 4.0 does not list those, so there they are the other
/// brokers that have a replica.
pub(super) async fn registered_brokers(cluster: &Cluster) -> Result<Vec<Broker>, String> {
    let to_message = |error: ClusterError| error.to_string();
    match cluster.describe(true, false).await {
        Ok(described) => Ok(described
            .brokers
            .into_iter()
            .map(|it| Broker::new(it.broker_id, it.rack, it.is_fenced))
            .collect()),
        Err(ClusterError::Call { why: CallError::Encode { .. }, .. }) => {
            Ok(brokers_in(cluster.metadata(None).await.map_err(to_message)?))
        }
        Err(error) => Err(to_message(error)),
    }
}

fn brokers_in(metadata: MetadataResponse) -> Vec<Broker> {
    let replicas =
        metadata.topics.iter().flat_map(|topic| &topic.partitions).flat_map(|it| &it.replica_nodes);
    let mut brokers: BTreeMap<i32, Broker> =
        replicas.map(|id| (*id, Broker::new(*id, None, true))).collect_btree();
    brokers
        .extend(metadata.brokers.into_iter().map(|it| (it.node_id, Broker::new(it.node_id, it.rack, false))));
    brokers.into_values().collect()
}

/// Returns the assignment of every partition.
fn placed(metadata: &MetadataResponse) -> Result<Vec<PartitionAssignment>, String> {
    let mut all = Vec::new();
    for topic in &metadata.topics {
        let name = topic.name.clone().unwrap_or_default();
        if topic.error_code != 0 {
            return Err(format!("{name}: {}", default_error_message(topic.error_code)));
        }
        all.extend(topic.partitions.iter().map(|partition| {
            PartitionAssignment::new(&name, partition.partition_index, &partition.replica_nodes)
                .with_state(partition.leader_id, &partition.isr_nodes)
        }));
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use ottla_protocol::messages::metadata_response::{
        MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
    };

    use super::*;

    #[test]
    fn an_unlisted_broker_with_a_replica_is_fenced() {
        let live = |node_id| MetadataResponseBroker { node_id, rack: Some("a".into()), ..Default::default() };
        let partitions = vec![MetadataResponsePartition { replica_nodes: vec![2, 1], ..Default::default() }];
        let topics = vec![MetadataResponseTopic { partitions, ..Default::default() }];
        let brokers =
            brokers_in(MetadataResponse { brokers: vec![live(1), live(3)], topics, ..Default::default() });
        let found: Vec<_> = brokers.iter().map(|it| (it.id, it.rack.as_deref(), it.is_fenced)).collect();
        assert_eq!(found, [(1, Some("a"), false), (2, None, true), (3, Some("a"), false)]);
    }
}
