//! A share group's start offsets and lag.

use std::collections::BTreeMap;

use ottla_client::{Cluster, CoordinatorKind, TopicPartition};
use ottla_protocol::messages::DescribeShareGroupOffsetsRequest;
use ottla_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;

use super::Progress;
use crate::api::ApiError;

/// Fetches a share group's start offsets, which take the place of committed offsets, and its lag.
pub(super) async fn progress(cluster: &Cluster, name: &str) -> Result<Progress, ApiError> {
    let group = DescribeShareGroupOffsetsRequestGroup { group_id: name.to_owned(), topics: None };
    let request = DescribeShareGroupOffsetsRequest { groups: vec![group] };
    let response = cluster.coordinator(CoordinatorKind::Group, name, &request).await?;
    let topics =
        response.groups.into_iter().filter(|group| group.error_code == 0).flat_map(|group| group.topics);
    let (mut offsets, mut lags) = (BTreeMap::new(), BTreeMap::new());
    for topic in topics {
        // A partition that has not been read yet has no start offset.
        for partition in topic.partitions.iter().filter(|at| at.error_code == 0 && at.start_offset >= 0) {
            let at = TopicPartition::new(topic.topic_name.as_str(), partition.partition_index);
            if partition.lag >= 0 {
                lags.insert(at.clone(), partition.lag);
            }
            offsets.insert(at, partition.start_offset);
        }
    }
    Ok(Progress { offsets, share_lags: Some(lags) })
}
