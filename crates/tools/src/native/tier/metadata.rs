//! Reads `__remote_log_metadata` into a [`MetadataCache`].

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use ottla_client::{Cluster, Consumer, OffsetSpec, Polled, Start, TopicPartition};
use ottla_protocol::ErrorCode;
use ottla_tiering::{METADATA_TOPIC, MetadataCache, MetadataRecord};

use super::TierError;
use super::status::{TieredPartitions, check, list_offsets};
use crate::native::base_properties;

/// The longest time without a record before the read fails.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// Applies the records from the cache's positions to the current end of the topic, and passes each to `observe`.
///
/// Any unreadable partition or record is an error, because live objects would then look orphaned.
pub(super) async fn catch_up(
    cluster: &Cluster,
    cache: &mut MetadataCache,
    observe: impl FnMut(&MetadataRecord),
) -> Result<(), TierError> {
    read(cluster, cache, observe)
        .await
        .map_err(|error| TierError::new(format!("failed to read {METADATA_TOPIC}: {error}")))
}

async fn read(
    cluster: &Cluster,
    cache: &mut MetadataCache,
    mut observe: impl FnMut(&MetadataRecord),
) -> Result<(), TierError> {
    let mut ends = end_offsets(cluster).await?;
    ends.retain(|key, end| cache.position(key.partition) < *end);
    if ends.is_empty() {
        return Ok(());
    }
    let start = |key: &TopicPartition| match cache.position(key.partition) {
        0 => Start::Earliest,
        position => Start::Offset(position),
    };
    let properties = base_properties().with("enable.auto.commit", "false").with("auto.offset.reset", "none");
    let mut consumer = Consumer::new(cluster.clone(), &properties).map_err(TierError::new)?;
    consumer
        .assign(ends.keys().map(|key| (key.clone(), start(key))).collect())
        .await
        .map_err(TierError::new)?;
    let mut last_progress = Instant::now();
    while let Some((behind, _)) = ends.iter().find(|(key, end)| consumer.position(key) < Some(**end)) {
        if last_progress.elapsed() > STALL_TIMEOUT {
            return Err(TierError::new(format!(
                "partition {} timed out; run ottla status",
                behind.partition
            )));
        }
        let polled = consumer.poll(Duration::from_millis(200)).await.map_err(TierError::new)?;
        let Polled::Records(mut fetched) = polled else { continue };
        let applied = fetched.for_each(|found| {
            let (partition, offset) = (found.partition, found.record.offset);
            if ends.get(&TopicPartition::new(found.topic.clone(), partition)).is_some_and(|end| offset < *end)
            {
                last_progress = Instant::now();
            }
            cache.set_position(partition, offset.saturating_add(1));
            // A tombstone (KIP-1266) only lets compaction remove the records of a deleted segment.
            let Some(value) = found.record.value else { return Ok(()) };
            let record = MetadataRecord::decode(value).map_err(|error| {
                TierError::new(format!("partition {partition}, offset {offset}: {error}"))
            })?;
            observe(&record);
            // Brokers ignore the same records: they come from retries and from races between leaders.
            let _ = cache.apply(record);
            Ok::<(), TierError>(())
        });
        applied.map_err(TierError::new)??;
    }
    Ok(())
}

/// Returns the end offset of each partition. There are none until a broker has created the topic.
async fn end_offsets(cluster: &Cluster) -> Result<BTreeMap<TopicPartition, i64>, TierError> {
    let mut partitions = TieredPartitions::new();
    for topic in cluster.metadata(Some(&[METADATA_TOPIC])).await.map_err(TierError::new)?.topics {
        if topic.error_code != ErrorCode::UnknownTopicOrPartition.code() {
            check(topic.error_code, "Metadata")?;
        }
        for partition in topic.partitions {
            let key = TopicPartition::new(METADATA_TOPIC, partition.partition_index);
            partitions.insert(key, (topic.topic_id, partition.leader_id));
        }
    }
    all_offsets(cluster, &partitions, OffsetSpec::Latest).await
}

/// Looks up one offset of each partition, and fails if any lookup does.
pub(super) async fn all_offsets(
    cluster: &Cluster,
    partitions: &TieredPartitions,
    spec: OffsetSpec,
) -> Result<BTreeMap<TopicPartition, i64>, TierError> {
    let found = list_offsets(cluster, partitions, spec).await?.into_iter();
    found
        .map(|(key, offset)| match offset {
            Ok(offset) => Ok((key, offset)),
            Err(code) => Err(TierError::new(format!(
                "ListOffsets for {key} failed: {}; run ottla status",
                code.name()
            ))),
        })
        .collect()
}
