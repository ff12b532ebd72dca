//! The reasons for which records are removed from a log directory (invariant 60).

use std::fmt;
use std::path::Path;

use super::LogDir;

/// The explicit decision behind the removal of a segment, of its end, or of a partition directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum RemovalReason {
    /// The segment is older than `retention.ms`.
    RetentionTime,
    /// The log is larger than `retention.bytes`.
    RetentionSize,
    /// The logs exceed a size limit that they share; see [`Log::delete_oldest`](crate::Log::delete_oldest).
    SizeLimit,
    /// The segment is below the log start offset, which DeleteRecords, the leader or a metadata snapshot has raised.
    BelowLogStart,
    /// The segment is in remote storage.
    Uploaded,
    /// The log is truncated to match the log that it copies.
    Truncation,
    /// Compacted segments replace it.
    Compaction,
    /// It follows a write that a crash interrupted, above the recovery point.
    TornTail,
    /// The segment or directory has no records.
    Empty,
    /// The cluster metadata records the deletion of the topic.
    TopicDeleted,
    /// The cluster metadata assigns the partition to other brokers.
    Reassigned,
    /// A future log that has caught up replaces the log.
    Moved,
    /// The directory is a future log whose move was cancelled or starts again.
    MoveAbandoned,
    /// The directory has the name of a deleted partition, so the decision was made and reported earlier.
    MarkedForDeletion,
    /// The program that embeds the log has requested it without a reason.
    Requested,
}

impl fmt::Display for RemovalReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            RemovalReason::RetentionTime => "it is older than retention.ms",
            RemovalReason::RetentionSize => "the log is larger than retention.bytes",
            RemovalReason::SizeLimit => "the logs exceed their shared size limit",
            RemovalReason::BelowLogStart => "it is below the log start offset",
            RemovalReason::Uploaded => "it is in remote storage",
            RemovalReason::Truncation => "the log is truncated to match its leader",
            RemovalReason::Compaction => "compacted segments replace it",
            RemovalReason::TornTail => "it follows an interrupted write above the recovery point",
            RemovalReason::Empty => "it has no records",
            RemovalReason::TopicDeleted => "its topic was deleted",
            RemovalReason::Reassigned => "it was reassigned to other brokers",
            RemovalReason::Moved => "it has moved to another log directory",
            RemovalReason::MoveAbandoned => "its move between log directories was abandoned",
            RemovalReason::MarkedForDeletion => "it is marked for deletion",
            RemovalReason::Requested => "the application requested it",
        })
    }
}

/// A removal that is about to happen. `Display` gives a log message.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct Removal<'a> {
    /// The segment's log file, or the partition directory.
    pub path: &'a Path,
    /// The position from which a log file is removed, or `None` for all of it.
    pub from_position: Option<u64>,
    /// The decision.
    pub reason: RemovalReason,
}

impl fmt::Display for Removal<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (path, reason) = (self.path.display(), self.reason);
        match self.from_position {
            None => write!(f, "deleting {path}: {reason}"),
            Some(position) => write!(f, "deleting {path} from position {position}: {reason}"),
        }
    }
}

pub(super) type Observer = Box<dyn Fn(&Removal<'_>) + Send + Sync>;

impl LogDir {
    /// Has `observer` called before each removal of records in this directory, typically to log it. It runs inside the
    /// call that removes them. Only the first observer is kept.
    pub fn observe_removals(&self, observer: impl Fn(&Removal<'_>) + Send + Sync + 'static) {
        let _ = self.shared.observer.set(Box::new(observer));
    }

    pub(crate) fn report_removal(&self, path: &Path, from_position: Option<u64>, reason: RemovalReason) {
        if let Some(observer) = self.shared.observer.get() {
            observer(&Removal { path, from_position, reason });
        }
    }
}
