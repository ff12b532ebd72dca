//! Fetches the current layout: live brokers, replica assignments and disk usage.

use std::collections::BTreeMap;

use ottla_client::{Cluster, ClusterError};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use ottla_protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;
use ottla_protocol::messages::{DescribeLogDirsRequest, MetadataResponse};

use super::disks::Disk;
use super::plan::{Broker, PartitionAssignment};
use crate::native::outcomes::default_error_message;
use crate::not_found;

/// The input of the planner.
pub(super) struct Layout {
    pub(super) brokers: Vec<Broker>,
    /// Sorted by topic and partition.
    pub(super) placed: Vec<PartitionAssignment>,
}

impl Layout {
    /// Fetches the layout of `topics`, or of all topics if it is empty.
    pub(super) async fn fetch(cluster: &Cluster, topics: &[String]) -> Result<Layout, String> {
        let to_message = |error: ClusterError| error.to_string();
        cluster.describe(true, false).await.map_err(to_message)?;
        let names: Vec<&str> = topics.iter().map(String::as_str).collect();
        let metadata =
            cluster.metadata((!names.is_empty()).then_some(&names[..])).await.map_err(to_message)?;
        let unknown = ErrorCode::UnknownTopicOrPartition.code();
        if let Some(topic) = metadata.topics.iter().find(|topic| topic.error_code == unknown) {
            return Err(not_found::no_topic(cluster, topic.name.as_deref().unwrap_or_default()).await);
        }
        let mut placed = placed(&metadata)?;
        let mut brokers = Vec::new();
        for node in cluster.nodes().into_iter().filter(|node| !node.fenced) {
            let disks = match directories(cluster, node.id, None).await {
                Ok(log_dirs) => disks(&log_dirs, &placed),
                Err(why) => {
                    eprintln!("failed to get the disk usage of broker {}: {why}", node.id);
                    Vec::new()
                }
            };
            brokers.push(Broker { id: node.id, rack: node.rack, disks });
        }
        for (at, bytes) in
            brokers.iter().flat_map(|broker| &broker.disks).flat_map(|disk| &disk.replica_sizes)
        {
            placed[*at].bytes = placed[*at].bytes.max(*bytes);
        }
        Ok(Layout { brokers, placed })
    }
}

/// Returns the assignment of every partition, sorted by topic and partition.
fn placed(metadata: &MetadataResponse) -> Result<Vec<PartitionAssignment>, String> {
    let mut all = Vec::new();
    for topic in &metadata.topics {
        let name = topic.name.clone().unwrap_or_default();
        if topic.error_code != 0 {
            return Err(format!("{name}: {}", default_error_message(topic.error_code)));
        }
        all.extend(topic.partitions.iter().map(|partition| PartitionAssignment {
            topic: name.clone(),
            partition: partition.partition_index,
            replicas: partition.replica_nodes.clone(),
            bytes: 0,
        }));
    }
    all.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    Ok(all)
}

/// Sends DescribeLogDirs to a broker, for the given partitions or for all.
pub(super) async fn directories(
    cluster: &Cluster,
    broker: i32,
    topics: Option<&BTreeMap<String, Vec<i32>>>,
) -> Result<Vec<DescribeLogDirsResult>, String> {
    let topics = topics.map(|topics| {
        let one = |(topic, partitions): (&String, &Vec<i32>)| DescribableLogDirTopic {
            topic: topic.clone(),
            partitions: partitions.clone(),
        };
        topics.iter().map(one).collect()
    });
    let response =
        cluster.node(broker, &DescribeLogDirsRequest { topics }).await.map_err(|e| e.to_string())?;
    match response.error_code {
        0 => Ok(response.results),
        code => Err(default_error_message(code).to_owned()),
    }
}

/// Returns the online directories, with the sizes of the `placed` partitions in each.
fn disks(log_dirs: &[DescribeLogDirsResult], placed: &[PartitionAssignment]) -> Vec<Disk> {
    let place = |topic: &str, partition: i32| {
        placed.binary_search_by(|p| (p.topic.as_str(), p.partition).cmp(&(topic, partition))).ok()
    };
    let size = |bytes: i64| u64::try_from(bytes).unwrap_or(0);
    let disk = |log_dirs: &DescribeLogDirsResult| Disk {
        dir: log_dirs.log_dir.clone(),
        total: size(log_dirs.total_bytes),
        free: size(log_dirs.usable_bytes),
        held: log_dirs
            .topics
            .iter()
            .flat_map(|topic| &topic.partitions)
            .map(|p| size(p.partition_size))
            .sum(),
        is_open: !log_dirs.is_cordoned,
        replica_sizes: log_dirs
            .topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(move |partition| (topic, partition)))
            .filter(|(_, partition)| !partition.is_future_key)
            .filter_map(|(topic, partition)| {
                Some((place(&topic.name, partition.partition_index)?, size(partition.partition_size)))
            })
            .collect(),
    };
    log_dirs.iter().filter(|dir| dir.error_code == 0).map(disk).collect()
}

#[cfg(test)]
mod tests {
    use ottla_protocol::messages::describe_log_dirs_response::{
        DescribeLogDirsPartition, DescribeLogDirsTopic,
    };

    use super::*;

    #[test]
    fn disks_list_their_movable_replicas() {
        let placed = ["a", "b"].map(|topic| PartitionAssignment {
            topic: topic.to_owned(),
            partition: 0,
            replicas: vec![1],
            bytes: 0,
        });
        let partition = |partition_size, is_future_key| DescribeLogDirsPartition {
            partition_index: 0,
            partition_size,
            offset_lag: 0,
            is_future_key,
        };
        let topic = |name: &str, partitions| DescribeLogDirsTopic { name: name.to_owned(), partitions };
        let dir = DescribeLogDirsResult {
            log_dir: "/d".to_owned(),
            topics: vec![topic("b", vec![partition(7, false)]), topic("other", vec![partition(9, false)])],
            total_bytes: 100,
            usable_bytes: 40,
            ..Default::default()
        };
        let moving = DescribeLogDirsResult {
            topics: vec![topic("a", vec![partition(3, true)])],
            total_bytes: -1,
            is_cordoned: true,
            ..dir.clone()
        };
        let failed = DescribeLogDirsResult { error_code: 56, ..dir.clone() };
        let disks = disks(&[dir, moving, failed], &placed);
        assert_eq!(disks.len(), 2);
        assert_eq!((disks[0].free, &disks[0].replica_sizes), (40, &BTreeMap::from([(1, 7)])));
        assert_eq!((disks[1].total, disks[1].is_open, disks[1].replica_sizes.len()), (0, false, 0));
    }
}
