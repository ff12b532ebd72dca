//! The record values of `__remote_log_metadata` (Kafka's `RemoteLogMetadataSerde`).

use bytes::Bytes;
use ottla_protocol::wire::{DecodeError, EncodeError, Reader, Writer};
use uuid::Uuid;

use crate::{RemoteSegment, SegmentState, TopicIdPartition};

const FRAME_VERSION: u32 = 1;
const SEGMENT: u32 = 0;
const UPDATE: u32 = 1;
const PARTITION_DELETE: u32 = 2;
/// Version 1 (KIP-1266) only adds tagged fields. Version 0 is written.
const MAX_VERSION: u32 = 1;
const TXN_INDEX_EMPTY_TAG: u32 = 0;
/// Ottla's own tag, which has no content. Apache Kafka numbers its tags from 0, and skips unknown ones.
const KEEPS_LOG_START_TAG: u32 = 10_000;
const EPOCH_ENTRY_BYTES: usize = 13;
const MAX_TOPIC_BYTES: usize = 249;

/// A record of the metadata topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MetadataRecord {
    /// An upload starts (`RemoteLogSegmentMetadataRecord`).
    Segment(RemoteSegment),
    /// A segment changes its state (`RemoteLogSegmentMetadataUpdateRecord`).
    Update(SegmentUpdate),
    /// `RemotePartitionDeleteMetadataRecord`, which Apache Kafka accepts but never writes.
    PartitionDelete(PartitionDelete),
}

/// A segment's change of state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SegmentUpdate {
    /// The partition.
    pub partition: TopicIdPartition,
    /// The segment's id.
    pub id: Uuid,
    /// The broker that made the change.
    pub broker_id: i32,
    /// The time of the change.
    pub event_timestamp_ms: i64,
    /// Replaces the segment's custom metadata.
    pub custom_metadata: Option<Bytes>,
    /// The new state.
    pub state: SegmentState,
    /// Whether it is a deletion that says nothing about the log start offset. So is that of an unfinished upload, which may
    /// have finished meanwhile.
    pub keeps_log_start: bool,
}

/// A step in the deletion of a whole partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionDelete {
    /// The partition.
    pub partition: TopicIdPartition,
    /// The broker that took the step.
    pub broker_id: i32,
    /// The time of the step.
    pub event_timestamp_ms: i64,
    /// 0 for marked, 1 for started and 2 for finished.
    pub state: i8,
}

/// A record or snapshot that cannot be decoded.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RecordError {
    /// The bytes do not have the layout of their type.
    #[error(transparent)]
    Malformed(#[from] DecodeError),
    /// A field has an impossible value.
    #[error("invalid {0}")]
    Invalid(&'static str),
    /// A newer release may have written it.
    #[error("unsupported record type {kind}, version {version}; upgrade this node")]
    Unsupported {
        /// The record type.
        kind: u32,
        /// Its version.
        version: u32,
    },
}

impl MetadataRecord {
    /// Returns the record that moves `segment` to `state`.
    pub fn update(
        segment: &RemoteSegment,
        state: SegmentState,
        broker_id: i32,
        now_ms: i64,
    ) -> MetadataRecord {
        MetadataRecord::Update(SegmentUpdate {
            partition: segment.partition.clone(),
            id: segment.id,
            broker_id,
            event_timestamp_ms: now_ms,
            custom_metadata: segment.custom_metadata.clone(),
            state,
            keeps_log_start: (segment.state, state)
                == (SegmentState::CopyStarted, SegmentState::DeleteStarted),
        })
    }

    /// Returns the record that marks a partition as deleted with its topic.
    pub fn partition_deleted(partition: TopicIdPartition, broker_id: i32, now_ms: i64) -> MetadataRecord {
        MetadataRecord::PartitionDelete(PartitionDelete {
            partition,
            broker_id,
            event_timestamp_ms: now_ms,
            state: 0,
        })
    }

    /// Returns the partition that the record is about.
    pub fn partition(&self) -> &TopicIdPartition {
        match self {
            MetadataRecord::Segment(segment) => &segment.partition,
            MetadataRecord::Update(update) => &update.partition,
            MetadataRecord::PartitionDelete(delete) => &delete.partition,
        }
    }

    /// Encodes the record's value. Its key is null.
    ///
    /// # Panics
    /// If the topic name is longer than the protocol allows.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Writer::new(Vec::new(), 0, true);
        self.write(&mut out).expect("a topic name fits into a string");
        out.into_bytes()
    }

    fn write(&self, out: &mut Writer) -> Result<(), EncodeError> {
        let (kind, id) = match self {
            MetadataRecord::Segment(segment) => (SEGMENT, Some(segment.id)),
            MetadataRecord::Update(update) => (UPDATE, Some(update.id)),
            MetadataRecord::PartitionDelete(_) => (PARTITION_DELETE, None),
        };
        [FRAME_VERSION, kind, 0].into_iter().for_each(|value| out.uvarint(value));
        out.str(&self.partition().topic)?;
        out.uuid(self.partition().topic_id);
        out.i32(self.partition().partition);
        out.uvarint(0);
        if let Some(id) = id {
            out.uuid(id);
            out.uvarint(0);
        }
        match self {
            MetadataRecord::Segment(segment) => return write_segment(out, segment),
            MetadataRecord::Update(update) => {
                out.i32(update.broker_id);
                out.i64(update.event_timestamp_ms);
                out.nullable_bytes(update.custom_metadata.as_deref())?;
                out.i8(update.state as i8);
                if update.keeps_log_start {
                    out.uvarint(1);
                    return out.tagged(KEEPS_LOG_START_TAG, |_| Ok(()));
                }
            }
            MetadataRecord::PartitionDelete(delete) => {
                out.i32(delete.broker_id);
                out.i64(delete.event_timestamp_ms);
                out.i8(delete.state);
            }
        }
        out.uvarint(0);
        Ok(())
    }

    /// Decodes a record's value.
    ///
    /// # Errors
    /// The value is damaged, or has an unknown type or version.
    pub fn decode(value: &[u8]) -> Result<MetadataRecord, RecordError> {
        let input = &mut Reader::new(value, 0, true);
        if input.uvarint()? != FRAME_VERSION {
            return Err(RecordError::Invalid("frame version"));
        }
        let (kind, version) = (input.uvarint()?, input.uvarint()?);
        if kind > PARTITION_DELETE || version > MAX_VERSION {
            return Err(RecordError::Unsupported { kind, version });
        }
        let partition = read_partition(input)?;
        let record = match kind {
            SEGMENT => MetadataRecord::Segment(read_segment(input, partition)?),
            UPDATE => MetadataRecord::Update(SegmentUpdate {
                partition,
                id: read_id(input)?,
                broker_id: input.i32()?,
                event_timestamp_ms: input.i64()?,
                custom_metadata: input.nullable_bytes()?,
                state: read_state(input)?,
                keeps_log_start: has_tag(input, KEEPS_LOG_START_TAG)?,
            }),
            _ => MetadataRecord::PartitionDelete(PartitionDelete {
                partition,
                broker_id: input.i32()?,
                event_timestamp_ms: input.i64()?,
                state: input.i8()?,
            }),
        };
        if kind == PARTITION_DELETE {
            input.skip_tags()?;
        }
        input.finish()?;
        Ok(record)
    }
}

fn write_segment(out: &mut Writer, segment: &RemoteSegment) -> Result<(), EncodeError> {
    out.i64(segment.start_offset);
    out.i64(segment.end_offset);
    out.i32(segment.broker_id);
    out.i64(segment.max_timestamp_ms);
    out.i64(segment.event_timestamp_ms);
    out.length(Some(segment.leader_epochs.len()))?;
    for (epoch, offset) in &segment.leader_epochs {
        out.i32(*epoch);
        out.i64(*offset);
        out.uvarint(0);
    }
    out.u32(segment.size);
    out.nullable_bytes(segment.custom_metadata.as_deref())?;
    out.i8(segment.state as i8);
    out.uvarint(segment.txn_index_empty.into());
    if segment.txn_index_empty {
        out.tagged(TXN_INDEX_EMPTY_TAG, |out| {
            out.bool(true);
            Ok(())
        })?;
    }
    Ok(())
}

fn read_partition(input: &mut Reader<'_>) -> Result<TopicIdPartition, RecordError> {
    // The name becomes part of an object key or a path.
    let topic = input.str("Name")?;
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    if topic.len() > MAX_TOPIC_BYTES || !topic.bytes().all(is_legal) {
        return Err(RecordError::Invalid("topic name"));
    }
    let partition = TopicIdPartition::new(topic, input.uuid()?, input.i32()?);
    input.skip_tags()?;
    Ok(partition)
}

fn read_id(input: &mut Reader<'_>) -> Result<Uuid, RecordError> {
    let id = input.uuid()?;
    input.skip_tags()?;
    Ok(id)
}

/// Skips the tagged fields, and returns whether `wanted` is among them.
fn has_tag(input: &mut Reader<'_>, wanted: u32) -> Result<bool, RecordError> {
    let mut is_found = false;
    for _ in 0..input.uvarint()? {
        let (tag, end) = input.tag()?;
        is_found |= tag == wanted;
        input.skip_to(end);
    }
    Ok(is_found)
}

fn read_state(input: &mut Reader<'_>) -> Result<SegmentState, RecordError> {
    SegmentState::from_id(input.i8()?).ok_or(RecordError::Invalid("segment state"))
}

fn read_segment(input: &mut Reader<'_>, partition: TopicIdPartition) -> Result<RemoteSegment, RecordError> {
    let mut segment = RemoteSegment::new(partition, read_id(input)?, input.i64()?, input.i64()?, 0);
    if segment.start_offset < 0 || segment.end_offset < segment.start_offset || segment.end_offset == i64::MAX
    {
        return Err(RecordError::Invalid("offset range"));
    }
    segment.broker_id = input.i32()?;
    segment.max_timestamp_ms = input.i64()?;
    segment.event_timestamp_ms = input.i64()?;
    let epochs = input.count(EPOCH_ENTRY_BYTES)?.unwrap_or(0);
    segment.leader_epochs.reserve_exact(epochs);
    for _ in 0..epochs {
        segment.leader_epochs.push((input.i32()?, input.i64()?));
        input.skip_tags()?;
    }
    segment.leader_epochs.sort_unstable();
    segment.size = u32::try_from(input.i32()?).map_err(|_| RecordError::Invalid("segment size"))?;
    segment.custom_metadata = input.nullable_bytes()?;
    segment.state = read_state(input)?;
    for _ in 0..input.uvarint()? {
        match input.tag()? {
            (TXN_INDEX_EMPTY_TAG, end) => {
                segment.txn_index_empty = input.bool()?;
                input.end_tag(TXN_INDEX_EMPTY_TAG, end)?;
            }
            (_, end) => input.skip_to(end),
        }
    }
    Ok(segment)
}
