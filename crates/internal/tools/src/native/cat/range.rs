//! Finds the partitions and offsets that the options of `ottla consume` select.

use std::collections::BTreeMap;

use ottla_client::{Cluster, Consumer, ConsumerError, Start, TopicPartition};

use super::no_partition;
use super::position::Position;
use crate::not_found;

/// Returns all partitions of the topic, or only `one`.
pub(super) async fn partitions(
    cluster: &Cluster,
    topic: &str,
    one: Option<i32>,
) -> Result<Vec<TopicPartition>, String> {
    let metadata = cluster.metadata(Some(&[topic])).await.map_err(|error| error.to_string())?;
    let found = metadata.topics.iter().find(|it| it.name.as_deref() == Some(topic) && it.error_code == 0);
    let Some(found) = found else { return Err(not_found::no_topic(cluster, topic).await) };
    let mut all: Vec<i32> = found.partitions.iter().map(|partition| partition.partition_index).collect();
    all.sort_unstable();
    if let Some(one) = one {
        if !all.contains(&one) {
            return Err(no_partition(topic, one, all.len() as i32));
        }
        all = vec![one];
    }
    Ok(all.into_iter().map(|partition| TopicPartition::new(topic, partition)).collect())
}

/// Returns the end offset of each partition, or the offset of its first record at or after `until_ms`.
pub(super) async fn ends(
    consumer: &Consumer,
    partitions: &[TopicPartition],
    until_ms: Option<i64>,
) -> Result<BTreeMap<TopicPartition, i64>, ConsumerError> {
    let mut ends = consumer.end_offsets(partitions).await?;
    if let Some(time) = until_ms {
        let timestamps: Vec<_> = partitions.iter().map(|tp| (tp.clone(), time)).collect();
        let found = consumer.offsets_for_times(&timestamps).await?;
        ends.extend(found.into_iter().filter_map(|(tp, found)| Some((tp, found?.offset))));
    }
    Ok(ends)
}

/// Returns where each partition starts.
pub(super) async fn starts(
    consumer: &Consumer,
    partitions: &[TopicPartition],
    position: Position,
) -> Result<Vec<(TopicPartition, Start)>, ConsumerError> {
    let start = match position {
        Position::Beginning => Start::Earliest,
        Position::End => Start::Latest,
        Position::Stored => Start::Committed,
        Position::Offset(offset) => Start::Offset(offset),
        Position::From(time) | Position::Until(time) => Start::Timestamp(time),
        Position::Last(count) => {
            let firsts = consumer.begin_offsets(partitions).await?;
            let last = |(tp, end): (TopicPartition, i64)| {
                let first = firsts.get(&tp).copied().unwrap_or(0);
                (tp, Start::Offset(end.saturating_sub(count).max(first)))
            };
            return Ok(consumer.end_offsets(partitions).await?.into_iter().map(last).collect());
        }
    };
    Ok(partitions.iter().map(|tp| (tp.clone(), start)).collect())
}
