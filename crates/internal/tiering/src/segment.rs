//! The metadata of one remote segment.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use ottla_base::ids::{LeaderEpoch, Offset};
use ottla_base::uuid_text;
use uuid::Uuid;

/// A partition, with the name and the id of its topic.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct TopicIdPartition {
    /// The topic's name.
    pub topic: Arc<str>,
    /// The topic's id.
    pub topic_id: Uuid,
    /// The partition's index.
    pub partition: i32,
}

impl TopicIdPartition {
    /// Names a partition.
    pub fn new(topic: impl Into<Arc<str>>, topic_id: Uuid, partition: i32) -> TopicIdPartition {
        TopicIdPartition { topic: topic.into(), topic_id, partition }
    }

    /// Returns the bytes that choose its partition of the metadata topic, by the default partitioner's rule for keys.
    pub fn partitioning_key(&self) -> [u8; 4] {
        // Java's `Objects.hash(leastSignificantBits, mostSignificantBits, partition)`.
        let (most, least) = self.topic_id.as_u64_pair();
        let fold = |bits: u64| (bits ^ (bits >> 32)) as i32;
        let parts = [fold(least), fold(most), self.partition];
        parts.into_iter().fold(1i32, |hash, part| hash.wrapping_mul(31).wrapping_add(part)).to_be_bytes()
    }
}

impl fmt::Display for TopicIdPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

/// The state of a remote segment (Kafka's `RemoteLogSegmentState`). `Display` gives Kafka's name.
// Exhaustive: KIP-405 fixes the life cycle of a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum SegmentState {
    /// The upload is running or was interrupted. Any of the objects may exist.
    CopyStarted = 0,
    /// All objects are durable. Only such segments are read.
    CopyFinished = 1,
    /// The deletion is running or was interrupted.
    DeleteStarted = 2,
    /// No object is left.
    DeleteFinished = 3,
}

impl SegmentState {
    pub(crate) fn from_id(id: i8) -> Option<SegmentState> {
        use SegmentState::*;
        [CopyStarted, CopyFinished, DeleteStarted, DeleteFinished]
            .into_iter()
            .find(|state| *state as i8 == id)
    }

    pub(crate) fn may_become(self, next: SegmentState) -> bool {
        use SegmentState::*;
        self == next
            || matches!(
                (self, next),
                (CopyStarted, CopyFinished | DeleteStarted)
                    | (CopyFinished, DeleteStarted)
                    | (DeleteStarted, DeleteFinished)
            )
    }
}

impl fmt::Display for SegmentState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            SegmentState::CopyStarted => "COPY_SEGMENT_STARTED",
            SegmentState::CopyFinished => "COPY_SEGMENT_FINISHED",
            SegmentState::DeleteStarted => "DELETE_SEGMENT_STARTED",
            SegmentState::DeleteFinished => "DELETE_SEGMENT_FINISHED",
        })
    }
}

/// One upload of a log segment (Kafka's `RemoteLogSegmentMetadata`).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RemoteSegment {
    /// The partition.
    pub partition: TopicIdPartition,
    /// A random id. Every attempt to upload gets a new one, so no object is ever overwritten.
    pub id: Uuid,
    /// The base offset.
    pub start_offset: Offset,
    /// The last offset, inclusive: the next segment's base offset minus one.
    pub end_offset: Offset,
    /// The largest timestamp of its records.
    pub max_timestamp_ms: i64,
    /// The broker that made the last change of state.
    pub broker_id: i32,
    /// The time of the last change of state.
    pub event_timestamp_ms: i64,
    /// The leader epochs, each with its first offset in this segment, ascending.
    pub leader_epochs: Vec<(LeaderEpoch, Offset)>,
    /// The size of the log file in bytes.
    pub size: u32,
    /// Bytes that the store returned for the upload.
    pub custom_metadata: Option<Bytes>,
    /// The state.
    pub state: SegmentState,
    /// Whether it is known to have no transaction index. Records from before Kafka 4.0 always have `false`.
    pub txn_index_empty: bool,
}

impl RemoteSegment {
    /// Describes a segment whose upload is about to start. The caller sets the remaining fields.
    pub fn new(
        partition: TopicIdPartition,
        id: Uuid,
        start_offset: Offset,
        end_offset: Offset,
        size: u32,
    ) -> RemoteSegment {
        RemoteSegment {
            partition,
            id,
            start_offset,
            end_offset,
            max_timestamp_ms: -1,
            broker_id: -1,
            event_timestamp_ms: 0,
            leader_epochs: Vec::new(),
            size,
            custom_metadata: None,
            state: SegmentState::CopyStarted,
            txn_index_empty: false,
        }
    }

    /// Returns the offset after the segment's last one.
    pub fn next_offset(&self) -> Offset {
        self.end_offset.saturating_add(1)
    }

    /// Returns the leader epoch of its record at `offset`.
    pub(crate) fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        let entry = self.leader_epochs.iter().rfind(|(_, start)| *start <= offset);
        entry.filter(|_| (self.start_offset..=self.end_offset).contains(&offset)).map(|(epoch, _)| *epoch)
    }

    /// Returns its latest leader epoch, or -1 if it has none.
    pub fn last_epoch(&self) -> LeaderEpoch {
        self.leader_epochs.last().map_or(-1, |(epoch, _)| *epoch)
    }
}

impl fmt::Display for RemoteSegment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let RemoteSegment { partition, start_offset, end_offset, .. } = self;
        write!(
            f,
            "segment {} of {partition} (offsets {start_offset} to {end_offset})",
            uuid_text::encode(&self.id)
        )
    }
}
