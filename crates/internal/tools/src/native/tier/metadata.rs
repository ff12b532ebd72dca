//! Reads and appends to `__remote_log_metadata`.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use ottla_base::sort::StableSort;
use ottla_client::producer::partition_for_key;
use ottla_client::{Cluster, Consumer, OffsetSpec, Polled, Start, TopicPartition};
use ottla_protocol::messages::ProduceRequest;
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::wire::Records;
use ottla_records::clock::now_ms;
use ottla_records::{BatchBuilder, NewRecord};
use ottla_remote_storage::StoredSegment;
use ottla_tiering::{METADATA_TOPIC, MetadataCache, MetadataRecord, RemoteSegment, SegmentState};
use uuid::Uuid;

use super::TierError;
use super::status::{TieredPartitions, check, list_offsets};
use super::topics::{TIMEOUT_MS, partitions_of, retry};
use crate::native::base_properties;

/// The longest time without a record before the read fails.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// Well below the default of `max.message.bytes`.
const BATCH_BYTES: usize = 512 << 10;

/// The contents of the metadata topic at one moment.
#[derive(Default)]
pub(super) struct Metadata {
    cache: MetadataCache,
    /// The state of each segment that the topic mentions, deleted ones included.
    states: HashMap<Uuid, SegmentState>,
    /// The partitions whose deletion is recorded.
    deleted_partitions: HashSet<(Uuid, i32)>,
}

impl Metadata {
    /// Reads the whole topic. Any unreadable partition or record is an error, because segments would then look unrecorded.
    pub(super) async fn load(cluster: &Cluster) -> Result<Metadata, TierError> {
        let load = async {
            // There are no partitions until a broker has created the topic.
            let partitions = partitions_of(cluster, METADATA_TOPIC).await?;
            let mut starts = all_offsets(cluster, &partitions, OffsetSpec::Earliest).await?;
            loop {
                // Brokers append the live segments again before they raise a start offset, so the ends are read second.
                let ends = all_offsets(cluster, &partitions, OffsetSpec::Latest).await?;
                let read = Metadata::read(cluster, &starts, ends).await;
                if read.is_ok() {
                    return read;
                }
                let now = all_offsets(cluster, &partitions, OffsetSpec::Earliest).await?;
                if std::mem::replace(&mut starts, now) == starts {
                    return read;
                }
            }
        };
        load.await.map_err(|error| TierError::new(format!("failed to read {METADATA_TOPIC}: {error}")))
    }

    async fn read(
        cluster: &Cluster,
        starts: &BTreeMap<TopicPartition, i64>,
        mut ends: BTreeMap<TopicPartition, i64>,
    ) -> Result<Metadata, TierError> {
        let mut metadata = Metadata::default();
        ends.retain(|key, end| starts[key] < *end);
        if ends.is_empty() {
            return Ok(metadata);
        }
        let properties =
            base_properties().with("enable.auto.commit", "false").with("auto.offset.reset", "none");
        let mut consumer = Consumer::new(cluster.clone(), &properties).map_err(TierError::new)?;
        consumer
            .assign(ends.keys().map(|key| (key.clone(), Start::Offset(starts[key]))).collect())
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
                if ends
                    .get(&TopicPartition::new(found.topic.clone(), partition))
                    .is_some_and(|end| offset < *end)
                {
                    last_progress = Instant::now();
                }
                // A tombstone (KIP-1266) only lets compaction remove the records of a deleted segment.
                let Some(value) = found.record.value else { return Ok(()) };
                metadata.apply(MetadataRecord::decode(value).map_err(|error| {
                    TierError::new(format!("partition {partition}, offset {offset}: {error}"))
                })?);
                Ok::<(), TierError>(())
            });
            applied.map_err(TierError::new)??;
        }
        Ok(metadata)
    }

    pub(super) fn apply(&mut self, record: MetadataRecord) {
        let key = (record.partition().topic_id, record.partition().partition);
        let change = match &record {
            MetadataRecord::Segment(segment) => Some((segment.id, segment.state)),
            MetadataRecord::Update(update) => Some((update.id, update.state)),
            MetadataRecord::PartitionDelete(_) => {
                self.deleted_partitions.insert(key);
                None
            }
        };
        // Brokers ignore the same records: they come from retries and from races between leaders.
        let _ = self.cache.apply(record);
        let Some((id, wanted)) = change else { return };
        match self.cache.log(key.0, key.1).and_then(|log| log.segment(id)) {
            Some(segment) => _ = self.states.insert(id, segment.state),
            // No broker knows the segment, so none will continue its deletion.
            None if matches!(wanted, SegmentState::DeleteStarted | SegmentState::DeleteFinished) => {
                self.states.insert(id, SegmentState::DeleteFinished);
            }
            None => {}
        }
    }

    /// Returns a segment's state, or `None` if the topic has no trace of it.
    pub(super) fn state(&self, id: Uuid) -> Option<SegmentState> {
        self.states.get(&id).copied()
    }

    /// Returns whether the brokers know the segment and look after its objects.
    pub(super) fn has(&self, id: Uuid) -> bool {
        self.state(id).is_some_and(|state| state != SegmentState::DeleteFinished)
    }

    /// Returns whether the deletion of the segment or of its partition is recorded.
    pub(super) fn is_deleted(&self, stored: &StoredSegment) -> bool {
        matches!(self.state(stored.id), Some(SegmentState::DeleteStarted | SegmentState::DeleteFinished))
            || self.deleted_partitions.contains(&(stored.partition.topic_id, stored.partition.partition))
    }

    pub(super) fn segments(&self) -> impl Iterator<Item = &Arc<RemoteSegment>> {
        self.cache.logs().flat_map(|log| log.segments())
    }

    pub(super) fn finished(
        &self,
        topic_id: Uuid,
        partition: i32,
    ) -> impl Iterator<Item = &Arc<RemoteSegment>> {
        let segments = self.cache.log(topic_id, partition).into_iter().flat_map(|log| log.segments());
        segments.filter(|segment| segment.state == SegmentState::CopyFinished)
    }

    /// Returns the offset after a partition's finished segments, or 0 if it has none.
    pub(super) fn finished_end(&self, topic_id: Uuid, partition: i32) -> i64 {
        self.finished(topic_id, partition).map(|segment| segment.next_offset()).max().unwrap_or(0)
    }

    pub(super) fn segment(&self, stored: &StoredSegment) -> Option<&Arc<RemoteSegment>> {
        self.cache.log(stored.partition.topic_id, stored.partition.partition)?.segment(stored.id)
    }
}

/// Records whole segments of one partition as uploaded. Repeating it changes nothing.
pub(super) async fn record_uploads(
    cluster: &Cluster,
    mut segments: Vec<Arc<RemoteSegment>>,
) -> Result<(), TierError> {
    // A leader with an empty log starts it at the first segment that it learns of.
    segments.stable_sort_by_key(|segment| segment.start_offset);
    // Apache Kafka accepts a new segment only as started. A leader would delete one that stayed in that state.
    let records = |segment: &Arc<RemoteSegment>| {
        let mut started = RemoteSegment::clone(segment);
        started.state = SegmentState::CopyStarted;
        let finished =
            MetadataRecord::update(segment, SegmentState::CopyFinished, segment.broker_id, now_ms());
        vec![MetadataRecord::Segment(started), finished]
    };
    publish(cluster, segments.iter().map(records)).await
}

/// Appends records about one partition. The records of a group are in one batch, so none is appended without the others.
pub(super) async fn publish(
    cluster: &Cluster,
    groups: impl Iterator<Item = Vec<MetadataRecord>>,
) -> Result<(), TierError> {
    let mut groups = groups.peekable();
    while let Some(key) = groups.peek().map(|group| group[0].partition().partitioning_key()) {
        let mut batch = BatchBuilder::new(0);
        while let Some(group) = groups.next_if(|_| batch.size() < BATCH_BYTES) {
            for record in group {
                batch.append(&NewRecord::new(now_ms(), None, Some(&record.encode())));
            }
        }
        let batch = bytes::Bytes::from(batch.build());
        retry(&format!("append to {METADATA_TOPIC}"), async || {
            let partitions = partitions_of(cluster, METADATA_TOPIC).await?;
            if partitions.is_empty() {
                return Err(TierError::new("no broker has created it yet; run ottla tier status"));
            }
            let index = partition_for_key(&key, partitions.len());
            let found = partitions.get(&TopicPartition::new(METADATA_TOPIC, index));
            let (topic_id, leader) = *found
                .filter(|(_, leader)| *leader >= 0)
                .ok_or_else(|| TierError::new(format!("partition {index} has no leader")))?;
            let partition_data =
                vec![PartitionProduceData { index, records: Some(Records::Bytes(batch.clone())) }];
            let topic_data =
                vec![TopicProduceData { name: METADATA_TOPIC.to_owned(), topic_id, partition_data }];
            let request =
                ProduceRequest { acks: -1, timeout_ms: TIMEOUT_MS, topic_data, ..Default::default() };
            let response = cluster.node(leader, &request).await.map_err(TierError::new)?;
            let result = response.responses.iter().flat_map(|topic| &topic.partition_responses).next();
            check(result.ok_or_else(|| TierError::new("Produce returned no result"))?.error_code, "Produce")
        })
        .await?;
    }
    Ok(())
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
