//! A share group's start offsets and lag, from one DescribeShareGroupOffsets response.

use std::collections::BTreeMap;

use ottla_cli::runtime::ToolException;
use ottla_client::{Cluster, CoordinatorKind, TopicPartition};
use ottla_protocol::messages::DescribeShareGroupOffsetsRequest;
use ottla_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;

use super::Offsets;

/// Fetches the start offset and the lag of each partition in which the broker knows them.
pub(super) async fn fetch(
    cluster: &Cluster,
    name: &str,
) -> Result<(Offsets, BTreeMap<TopicPartition, i64>), ToolException> {
    let group = DescribeShareGroupOffsetsRequestGroup { group_id: name.to_owned(), topics: None };
    let request = DescribeShareGroupOffsetsRequest { groups: vec![group] };
    let (mut starts, mut lags) = (Offsets::new(), BTreeMap::new());
    for group in cluster.coordinator(CoordinatorKind::Group, name, &request).await?.groups {
        ToolException::of_item(group.error_code, group.error_message.as_deref())?;
        for topic in group.topics {
            for partition in topic.partitions.iter().filter(|it| it.error_code == 0 && it.start_offset >= 0) {
                let at = TopicPartition::new(topic.topic_name.as_str(), partition.partition_index);
                if partition.lag >= 0 {
                    lags.insert(at.clone(), partition.lag);
                }
                let leader_epoch = (partition.leader_epoch >= 0).then_some(partition.leader_epoch);
                starts.insert(at, (partition.start_offset, leader_epoch));
            }
        }
    }
    Ok((starts, lags))
}
