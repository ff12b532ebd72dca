//! The state that the metadata topic's records add up to, and its snapshot.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_base::ids::Offset;
use ottla_protocol::wire::{Reader, Writer};
use uuid::Uuid;

use crate::{MetadataRecord, RecordError, RemoteLog, RemoteSegment, SegmentState};

const SNAPSHOT_VERSION: i16 = 0;

/// The remote segments of all partitions, and how far the metadata topic has been read. A clone shares the segments.
#[derive(Debug, Clone, Default)]
pub struct MetadataCache {
    logs: BTreeMap<(Uuid, i32), Arc<RemoteLog>>,
    source: Uuid,
    positions: BTreeMap<i32, Offset>,
}

/// The reason why a record changed nothing. Retries and races between leaders cause these, so they are not errors.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Ignored {
    /// The segment is already deleted, or its first record has expired.
    #[error("the segment is unknown")]
    UnknownSegment,
    /// The first state cannot be followed by the second.
    #[error("a segment cannot go from {0} to {1}")]
    InvalidTransition(SegmentState, SegmentState),
}

impl MetadataCache {
    /// Applies the next record of its partition.
    ///
    /// # Errors
    /// The record is ignored, as Apache Kafka ignores it.
    pub fn apply(&mut self, record: MetadataRecord) -> Result<(), Ignored> {
        let log = self.log(record.partition().topic_id, record.partition().partition);
        let known = |id| log.and_then(|log| log.segment(id));
        let keeps_log_start = matches!(&record, MetadataRecord::Update(update) if update.keeps_log_start);
        let segment = match record {
            MetadataRecord::Segment(segment) => segment,
            MetadataRecord::Update(update) => RemoteSegment {
                broker_id: update.broker_id,
                event_timestamp_ms: update.event_timestamp_ms,
                custom_metadata: update.custom_metadata,
                state: update.state,
                ..RemoteSegment::clone(known(update.id).ok_or(Ignored::UnknownSegment)?)
            },
            // The segments of a deleted topic are removed one by one, each after its objects.
            MetadataRecord::PartitionDelete(delete) => {
                let key = (delete.partition.topic_id, delete.partition.partition);
                self.change(key, RemoteLog::set_partition_deleted);
                return Ok(());
            }
        };
        match (known(segment.id).map(|before| before.state), segment.state) {
            (Some(before), after) if !before.may_become(after) => {
                return Err(Ignored::InvalidTransition(before, after));
            }
            (Some(SegmentState::CopyFinished), SegmentState::DeleteStarted) if !keeps_log_start => {
                self.change(key_of(&segment), |log| log.set_last_deleted(&segment));
            }
            _ => {}
        }
        self.store(segment);
        Ok(())
    }

    fn store(&mut self, segment: RemoteSegment) {
        self.change(key_of(&segment), |log| log.store(segment));
    }

    fn change(&mut self, key: (Uuid, i32), change: impl FnOnce(&mut RemoteLog)) {
        let log = Arc::make_mut(self.logs.entry(key).or_default());
        change(log);
        if log.is_empty() && (log.last_deleted().is_none() || log.is_partition_deleted()) {
            self.logs.remove(&key);
        }
    }

    /// Drops a segment whose deletion was recorded in records that were compacted before they were read.
    pub fn forget(&mut self, segment: &RemoteSegment) {
        self.change(key_of(segment), |log| drop(log.remove(segment.id)));
    }

    /// Drops the [`RemoteLog::deleted_end`] of partitions without segments, unless their topic `exists`.
    pub fn forget_emptied(&mut self, exists: impl Fn(Uuid) -> bool) {
        self.logs.retain(|(topic_id, _), log| !log.is_empty() || exists(*topic_id));
    }

    /// Returns what is known of a partition. Unlike [`MetadataCache::log`], it has the [`RemoteLog::deleted_end`] also if no
    /// segment is left.
    pub fn history(&self, topic_id: Uuid, partition: i32) -> Arc<RemoteLog> {
        self.logs.get(&(topic_id, partition)).cloned().unwrap_or_default()
    }

    /// Returns the number of partitions that have a [history](MetadataCache::history).
    pub fn partition_count(&self) -> usize {
        self.logs.len()
    }

    pub(crate) fn partitions(&self) -> impl DoubleEndedIterator<Item = (&(Uuid, i32), &Arc<RemoteLog>)> {
        self.logs.iter()
    }

    /// Returns a partition's segments, or `None` if it has none.
    pub fn log(&self, topic_id: Uuid, partition: i32) -> Option<&Arc<RemoteLog>> {
        self.logs.get(&(topic_id, partition)).filter(|log| !log.is_empty())
    }

    /// Returns the segments of every partition that has any.
    pub fn logs(&self) -> impl Iterator<Item = &Arc<RemoteLog>> {
        self.logs.values().filter(|log| !log.is_empty())
    }

    /// Returns the id of the metadata topic that the positions refer to. It is nil at first.
    pub fn source(&self) -> Uuid {
        self.source
    }

    /// Sets the id of the metadata topic. A new id resets the positions and keeps the segments.
    pub fn set_source(&mut self, topic_id: Uuid) {
        if std::mem::replace(&mut self.source, topic_id) != topic_id {
            self.positions.clear();
        }
    }

    /// Returns the next offset to read from a partition of the metadata topic.
    pub fn position(&self, metadata_partition: i32) -> Offset {
        self.positions.get(&metadata_partition).copied().unwrap_or(0)
    }

    /// Records that all records before `offset` have been applied.
    pub fn set_position(&mut self, metadata_partition: i32, offset: Offset) {
        self.positions.insert(metadata_partition, offset);
    }

    /// Encodes a snapshot. It has no checksum of its own.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Writer::new(Vec::new(), 0, false);
        out.i16(SNAPSHOT_VERSION);
        out.uuid(self.source);
        out.u32(self.positions.len() as u32);
        for (partition, offset) in &self.positions {
            out.i32(*partition);
            out.i64(*offset);
        }
        for log in self.logs.values() {
            let segments = log.last_deleted().into_iter().chain(log.segments());
            let records = segments.map(|segment| MetadataRecord::Segment(RemoteSegment::clone(segment)));
            for value in records.chain(log.deletion_record()).map(|record| record.encode()) {
                out.u32(value.len() as u32);
                out.buf().extend(value);
            }
        }
        out.into_bytes()
    }

    /// Decodes a snapshot.
    ///
    /// # Errors
    /// It is damaged or has an unknown version. Read the topic from its beginning instead.
    pub fn decode(snapshot: &[u8]) -> Result<MetadataCache, RecordError> {
        let mut input = Reader::new(snapshot, 0, false);
        if input.i16()? != SNAPSHOT_VERSION {
            return Err(RecordError::Invalid("snapshot version"));
        }
        let mut cache = MetadataCache { source: input.uuid()?, ..MetadataCache::default() };
        for _ in 0..input.u32()? {
            cache.positions.insert(input.i32()?, input.i64()?);
        }
        while !input.rest().is_empty() {
            match MetadataRecord::decode(input.slice("segment")?)? {
                MetadataRecord::Segment(segment) if segment.state == SegmentState::DeleteFinished => {
                    cache.change(key_of(&segment), |log| log.set_last_deleted(&segment));
                }
                MetadataRecord::Segment(segment) => cache.store(segment),
                record @ MetadataRecord::PartitionDelete(_) => _ = cache.apply(record),
                _ => return Err(RecordError::Invalid("record type in a snapshot")),
            }
        }
        Ok(cache)
    }
}

fn key_of(segment: &RemoteSegment) -> (Uuid, i32) {
    (segment.partition.topic_id, segment.partition.partition)
}
