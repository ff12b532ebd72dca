//! Tells what the objects are that no segment in the metadata refers to. That alone never makes them garbage: the metadata
//! may be lost, or be another cluster's.

use std::fmt;
use std::sync::Arc;

use ottla_base::uuid_text;
use ottla_remote_storage::StoredSegment;
use ottla_tiering::{DeletionReason, RemoteSegment};
use uuid::Uuid;

use super::metadata::Metadata;
use super::topics::TopicNames;

/// What is known about the objects of an unreferenced segment.
#[derive(Debug, Clone)]
pub(super) enum Unreferenced {
    /// Its deletion is recorded.
    Deleted,
    /// This recorded segment is another upload of the same local segment.
    Duplicate(Arc<RemoteSegment>),
    /// It is whole, and its topic exists.
    Unrecorded,
    /// It is whole, and the cluster has no topic with its id.
    UnknownTopic(Uuid),
    /// Its objects are not a whole segment, for this reason.
    Incomplete(String),
}

impl Unreferenced {
    /// `is_intact` tells whether the objects of a recorded segment can be read.
    pub(super) fn of(
        stored: &StoredSegment,
        metadata: &Metadata,
        topics: &TopicNames,
        is_intact: impl Fn(Uuid) -> bool,
    ) -> Unreferenced {
        let topic_id = stored.partition.topic_id;
        match &stored.metadata {
            _ if metadata.is_deleted(stored) => Unreferenced::Deleted,
            Err(why) => Unreferenced::Incomplete(why.to_string()),
            Ok(_) if !topics.contains_key(&topic_id) => Unreferenced::UnknownTopic(topic_id),
            Ok(segment) => metadata
                .finished(topic_id, stored.partition.partition)
                .find(|other| has_same_records(segment, other) && is_intact(other.id))
                .map_or(Unreferenced::Unrecorded, |other| Unreferenced::Duplicate(other.clone())),
        }
    }

    /// Returns the decision that allows the deletion. `is_named` tells whether the operator gave the topic's id.
    pub(super) fn deletion(&self, is_named: bool) -> Option<DeletionReason> {
        match self {
            Unreferenced::Deleted => Some(DeletionReason::Resumed),
            Unreferenced::Duplicate(_) => Some(DeletionReason::Duplicate),
            _ => is_named.then_some(DeletionReason::Pruned),
        }
    }

    /// Returns whether deleting the objects cannot lose a record.
    pub(super) fn is_orphaned(&self) -> bool {
        self.deletion(false).is_some()
    }

    /// Returns the kind of the finding in `ottla tier verify`.
    pub(super) fn kind(&self) -> &'static str {
        if self.is_orphaned() { "orphaned" } else { self.reason() }
    }

    /// Returns the reason for a deletion in `ottla tier prune`.
    pub(super) fn reason(&self) -> &'static str {
        match self {
            Unreferenced::Deleted => "deleted",
            Unreferenced::Duplicate(_) => "duplicate",
            Unreferenced::Unrecorded => "unrecorded",
            Unreferenced::UnknownTopic(_) => "unknown-topic",
            Unreferenced::Incomplete(_) => "incomplete",
        }
    }

    pub(super) fn remedy(&self) -> &'static str {
        match self {
            Unreferenced::Deleted | Unreferenced::Duplicate(_) => "ottla tier prune removes it",
            Unreferenced::Incomplete(_) => "keep it unless the log has its offsets",
            _ => "keep it, and run ottla tier recover",
        }
    }
}

/// An offset and a leader epoch identify a record. The other fields tell apart a cluster that was cloned from this one.
fn has_same_records(one: &RemoteSegment, other: &RemoteSegment) -> bool {
    let shape = |it: &RemoteSegment| (it.start_offset, it.end_offset, it.size, it.max_timestamp_ms);
    one.id != other.id && shape(one) == shape(other) && one.leader_epochs == other.leader_epochs
}

impl fmt::Display for Unreferenced {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Unreferenced::Deleted => f.write_str("the deletion of its segment is recorded"),
            Unreferenced::Duplicate(other) => write!(f, "{other} has the same records"),
            Unreferenced::Unrecorded => {
                f.write_str("the metadata lacks its segment, which may be the only copy of its records")
            }
            Unreferenced::UnknownTopic(id) => write!(
                f,
                "this cluster has no topic with id {}, so it may be the only copy of a lost topic, or another cluster's",
                uuid_text::encode(id)
            ),
            Unreferenced::Incomplete(why) => {
                write!(f, "its segment is not in the metadata and not whole ({why})")
            }
        }
    }
}
