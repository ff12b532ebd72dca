//! Runs a [`Compaction`] on each partition of the metadata topic that this broker leads and that has outgrown its segments.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_records::Header;
use ottla_replica::Replica;
use ottla_tiering::{Compaction, METADATA_TOPIC, MetadataRecord, TopicIdPartition};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};
use uuid::Uuid;

use super::reader::decode;
use super::{RemoteLogMetadata, batch_of, index_of};
use crate::lifecycle::clock::wall_ms;
use crate::partition::Partition;

/// The header of a compaction's last record. Its value is the offset from which the partition has the whole state.
pub(super) const COMPLETE_FROM: &[u8] = b"ottla-complete-from";
const READ_BYTES: usize = 1 << 20;
const RETRY: Duration = Duration::from_secs(600);

/// What a partition waits for.
enum Waiting {
    /// The commit of its copies, which end before `end`. The records before `from` are then deleted.
    Commit {
        leader_epoch: i32,
        from: i64,
        end: i64,
    },
    Retry(Instant),
}

/// A compaction, and how far it has read its partition.
struct Scan {
    compaction: Compaction,
    position: i64,
    index: i32,
    partitions: usize,
}

impl Scan {
    /// Applies the next records, and returns whether they were the last.
    fn read(&mut self, replica: &Replica) -> Result<bool, String> {
        let (_, end) = replica.load_range().ok_or("the partition is closed")?;
        if self.position < end {
            let slice = replica.read_for_load(self.position, READ_BYTES).ok_or("the partition is closed")?;
            let bytes =
                slice.map_err(|error| error.to_string())?.to_vec().map_err(|error| error.to_string())?;
            let decoded = decode(&bytes, self.index, self.position)?;
            let is_misplaced = |it: &MetadataRecord| {
                !it.partition().topic_id.is_nil() && index_of(it.partition(), self.partitions) != self.index
            };
            if decoded.next == self.position || decoded.has_unknown_types {
                return Err(format!("this release cannot read all records from offset {} on", self.position));
            } else if decoded.records.iter().any(is_misplaced) {
                return Err(
                    "partitions were added to the topic, so a segment's records may be in two of them"
                        .to_owned(),
                );
            }
            self.position = decoded.next;
            decoded.records.into_iter().for_each(|record| self.compaction.apply(record));
        }
        Ok(self.position >= end)
    }
}

impl RemoteLogMetadata {
    /// The old records stay for one more `interval`, so that running readers do not miss them.
    pub(super) async fn compact_periodically(&self, interval: Duration) {
        let mut waiting: HashMap<(Uuid, i32), Waiting> = HashMap::new();
        loop {
            sleep(interval).await;
            let mut before = std::mem::take(&mut waiting);
            for partition in self.replicas.partitions().of_topic(METADATA_TOPIC) {
                let key = (partition.topic_id(), partition.index());
                let next = self.advance_compaction(&partition, before.remove(&key)).await.unwrap_or_else(|why| {
                    warn!("failed to compact {partition:?}: {why}; it keeps all its records until a retry succeeds");
                    Some(Waiting::Retry(Instant::now() + RETRY))
                });
                waiting.extend(next.map(|next| (key, next)));
            }
        }
    }

    async fn advance_compaction(
        &self,
        partition: &Arc<Partition>,
        waiting: Option<Waiting>,
    ) -> Result<Option<Waiting>, String> {
        let Some(epoch) = partition.led_epoch() else { return Ok(None) };
        match waiting {
            Some(Waiting::Retry(at)) if Instant::now() < at => Ok(waiting),
            Some(Waiting::Commit { leader_epoch, from, end }) if leader_epoch == epoch => {
                if partition.high_watermark_of(epoch) < Some(end) {
                    return Ok(waiting);
                }
                let deleted = partition.in_disk_queue(move |_, replica, host| {
                    replica.check_leader(epoch).and_then(|()| replica.delete_records(from, host))
                });
                deleted.await.ok_or("its log directory does not respond")?.map_err(|error| error.name())?;
                info!(
                    "compacted {partition:?}: its records from offset {from} on describe all its remote segments"
                );
                Ok(None)
            }
            _ if self.is_compaction_due(partition) => self.copy_segments(partition, epoch).await.map(Some),
            _ => Ok(None),
        }
    }

    fn is_compaction_due(&self, partition: &Partition) -> bool {
        let (state, index) = (self.state.read(), partition.index());
        let records = partition.high_watermark() - partition.log_start();
        let is_settled = state.is_loaded(index) && !state.gaps.contains_key(&index);
        let is_own = |log: &ottla_tiering::RemoteLog| {
            log.segments().next().is_some_and(|segment| state.index_of(&segment.partition) == Some(index))
        };
        // A partition's last deletion takes as many records as two segments.
        let emptied = || state.cache.partition_count() * 2 / state.targets.len();
        let segments =
            || state.cache.logs().filter(|log| is_own(log)).map(|log| log.segments().len()).sum::<usize>();
        is_settled && Compaction::is_due(records, 0) && Compaction::is_due(records, segments() + emptied())
    }

    async fn copy_segments(&self, partition: &Arc<Partition>, leader_epoch: i32) -> Result<Waiting, String> {
        let (index, partitions) = (partition.index(), self.state.read().targets.len().max(1));
        let scan =
            Scan { compaction: Compaction::default(), position: partition.log_start(), index, partitions };
        let scan = Arc::new(Mutex::new(scan));
        let read = || {
            let scan = scan.clone();
            partition.in_disk_queue(move |_, replica, _| scan.lock().read(replica))
        };
        while !read().await.ok_or("its log directory does not respond")?? {}
        let (image, from) = (self.replicas.image(), scan.lock().position);
        scan.lock().compaction.begin(|topic_id| image.topics.by_id(topic_id).is_some());
        // Apache Kafka ignores a record about a partition that does not exist.
        let nothing = TopicIdPartition::new(METADATA_TOPIC, Uuid::nil(), index);
        let last = MetadataRecord::partition_deleted(nothing, self.replicas.node_id(), wall_ms());
        loop {
            let (own, last) = (scan.clone(), last.clone());
            let is_last = scan.lock().compaction.is_complete();
            let end = partition.append_after_reading(leader_epoch, move |replica| {
                let mut scan = own.lock();
                while !scan.read(replica)? {}
                Ok(match scan.compaction.next_batch() {
                    Some(records) => (!records.is_empty()).then(|| batch_of(&records, &[])),
                    None => Some(batch_of(
                        &[last],
                        &[Header { key: COMPLETE_FROM, value: Some(&from.to_be_bytes()) }],
                    )),
                })
            });
            if let (Some(end), true) = (end.await?, is_last) {
                return Ok(Waiting::Commit { leader_epoch, from, end });
            }
        }
    }
}
