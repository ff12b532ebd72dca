//! The decisions that allow the deletion of a segment's objects (invariant 61).

use std::fmt;

use ottla_base::mutant;

use crate::{RemoteLog, RemoteSegment, SegmentState};

/// The reason why a segment's objects are deleted. That a segment seems unreferenced is not one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum DeletionReason {
    /// Retention or DeleteRecords has raised the log start offset past it.
    BelowLogStart,
    /// It is not part of the leader's history, and older than `retention.ms`.
    Expired,
    /// Its upload was abandoned, and finished segments hold all its records.
    Replaced,
    /// This broker began its upload and never recorded it as finished.
    UnfinishedUpload,
    /// Tiering was disabled with `remote.log.delete.on.disable=true`.
    TieringDisabled,
    /// The deletion of its topic is recorded.
    TopicDeleted,
    /// The start of its deletion is recorded.
    Resumed,
    /// The metadata lacks it, a finished segment has the same records, and an operator approved the plan to prune it.
    Duplicate,
    /// An operator named its topic id, and approved the plan to prune it.
    Pruned,
}

impl fmt::Display for DeletionReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::BelowLogStart => "retention or DeleteRecords has raised the log start offset past it",
            Self::Expired => "it is outside the leader's history and older than retention.ms",
            Self::Replaced => "its upload was abandoned and other segments hold its records",
            Self::UnfinishedUpload => "this broker did not finish its upload",
            Self::TieringDisabled => "tiering was disabled with remote.log.delete.on.disable=true",
            Self::TopicDeleted => "its topic was deleted",
            Self::Resumed => "its deletion had begun earlier",
            Self::Duplicate => "a finished segment has the same records",
            Self::Pruned => "an operator chose to prune its topic's unreferenced objects",
        })
    }
}

/// What a broker can do in the store, according to its last check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StoreAccess {
    /// The store is unreachable, or is not this cluster's.
    None,
    /// It can be read but rejects writes, as when it is full.
    NoWrites,
    /// Everything works.
    All,
}

impl StoreAccess {
    /// Returns whether uploads may start.
    pub fn allows_uploads(self) -> bool {
        self == StoreAccess::All
    }

    /// Returns whether deletions may start. They must not wait for a write, because they free a full store.
    pub fn allows_deletions(self) -> bool {
        self == StoreAccess::All
            || (self == StoreAccess::NoWrites && !mutant::is("tier-deletion-awaits-write"))
    }
}

impl RemoteLog {
    /// Returns the reason to delete `segment`, given that the cluster metadata lacks its topic. That alone is no reason: a
    /// controller that has lost its log lacks the topic too.
    pub fn deletion_without_topic(&self, segment: &RemoteSegment) -> Option<DeletionReason> {
        if self.is_partition_deleted() || mutant::is("tier-deletes-unknown-topic") {
            return Some(DeletionReason::TopicDeleted);
        }
        (segment.state == SegmentState::DeleteStarted).then_some(DeletionReason::Resumed)
    }
}
