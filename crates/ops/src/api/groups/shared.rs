//! Share group start offsets: the first record of each partition that is not yet acknowledged.

use std::collections::BTreeMap;

use ottla_client::{Cluster, CoordinatorKind, TopicPartition};
use ottla_protocol::messages::DescribeShareGroupOffsetsRequest;
use ottla_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;

use crate::api::ApiError;

/// Fetches a share group's start offsets, which take the place of committed offsets.
pub(super) async fn starts(cluster: &Cluster, name: &str) -> Result<BTreeMap<TopicPartition, i64>, ApiError> {
    let group = DescribeShareGroupOffsetsRequestGroup { group_id: name.to_owned(), topics: None };
    let request = DescribeShareGroupOffsetsRequest { groups: vec![group] };
    let response = cluster.coordinator(CoordinatorKind::Group, name, &request).await?;
    let topics =
        response.groups.into_iter().filter(|group| group.error_code == 0).flat_map(|group| group.topics);
    let mut starts = BTreeMap::new();
    for topic in topics {
        // A partition that has not been read yet has no start offset.
        let known = topic.partitions.iter().filter(|at| at.error_code == 0 && at.start_offset >= 0);
        starts.extend(
            known.map(|at| {
                (TopicPartition::new(topic.topic_name.as_str(), at.partition_index), at.start_offset)
            }),
        );
    }
    Ok(starts)
}
