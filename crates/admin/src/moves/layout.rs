//! Fetches the current layout: brokers, replica assignments and disk usage.

use ottla_client::{Cluster, ClusterError};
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
    let registered = cluster.describe(true, false).await.map_err(to_message)?.brokers;
    let brokers =
        registered.into_iter().map(|broker| Broker::new(broker.broker_id, broker.rack, broker.is_fenced));
    let names: Vec<&str> = topics.iter().map(String::as_str).collect();
    let metadata = cluster.metadata((!names.is_empty()).then_some(&names[..])).await.map_err(to_message)?;
    let unknown = ErrorCode::UnknownTopicOrPartition.code();
    if let Some(topic) = metadata.topics.iter().find(|topic| topic.error_code == unknown) {
        return Err(not_found::no_topic(cluster, topic.name.as_deref().unwrap_or_default()).await);
    }
    let mut layout = Layout::new(brokers.collect(), placed(&metadata)?);
    for id in layout.live_brokers() {
        match Admin::new(cluster).describe_log_dirs(id, None).await {
            Ok(log_dirs) => layout.add_log_dirs(id, &log_dirs),
            Err(why) => observer.warning(&format!("failed to get the disk usage of broker {id}: {why}")),
        }
    }
    Ok(layout)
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
