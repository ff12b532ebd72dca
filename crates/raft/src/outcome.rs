//! A node's restored state, and the results and errors of its calls.

use ottla_base::ids::{LeaderEpoch, Offset};

use crate::{Election, History, LogView, SnapshotId, VoterSet};

/// The state read from storage at startup. The default is that of a new node.
#[derive(Clone, Debug, Default)]
pub struct Restored {
    /// The last [`Effect::PersistElection`](crate::Effect::PersistElection), if there was one.
    pub election: Option<Election>,
    /// The log and the snapshots, which must be durable.
    pub log: LogView,
    /// The voter set of the newest snapshot at its last offset, then each later
    /// [`Control::Voters`](crate::Control::Voters) record, committed or not. Without a snapshot, the initial
    /// voters of a dynamic quorum come first, at offset -1.
    pub voters: History<VoterSet>,
    /// The `kraft.version` levels likewise. A dynamic quorum starts with 1, at offset -1.
    pub kraft_versions: History<i16>,
    /// The voter ids of the LeaderChange records likewise.
    pub electorates: History<Vec<i32>>,
    /// An offset below which the log is committed, or 0. It must not exceed the restored log.
    /// The node follows no leader that lacks those records.
    pub committed: Offset,
    /// Whether the files are a copy, which may be of an earlier state. Keep it set until [`Node::is_copy`](crate::Node::is_copy) is false.
    pub is_copy: bool,
}

/// The state on disk is inconsistent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RestoreError {
    /// No snapshot covers the log start offset, which violates invariant 7.
    #[error(
        "the log starts at offset {start}, but no snapshot reaches that far (latest snapshot end offset: {})",
        or_none(.latest.map(|id| id.end_offset))
    )]
    MissingSnapshot {
        /// Log start.
        start: Offset,
        /// Newest snapshot.
        latest: Option<SnapshotId>,
    },
    /// The zero uuid cannot be a directory's id.
    #[error("the metadata directory has no id")]
    NoDirectoryId,
}

/// The control state a snapshot carries.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct SnapshotContent {
    /// [`Node::kraft_version_at`](crate::Node::kraft_version_at) the snapshot's last offset.
    pub kraft_version: Option<i16>,
    /// [`Node::voters_at`](crate::Node::voters_at) the snapshot's last offset.
    pub voters: Option<VoterSet>,
}

/// The position of a proposal in the log. It is committed once the high watermark passes `last_offset` while
/// this node leads `epoch`. If the leadership is lost before that, its outcome is unknown.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Proposed {
    /// First offset.
    pub base_offset: Offset,
    /// Last offset.
    pub last_offset: Offset,
    /// The epoch.
    pub epoch: LeaderEpoch,
}

/// The proposal or read was rejected because this node is not the leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("not the leader of epoch {epoch} (known leader: {})", or_none(*.leader))]
pub struct NotLeader {
    /// The leader, if known.
    pub leader: Option<i32>,
    /// Current epoch.
    pub epoch: LeaderEpoch,
}

/// `kraft.version` was not upgraded.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum UpgradeError {
    /// Only leaders upgrade.
    #[error(transparent)]
    NotLeader(#[from] NotLeader),
    /// The requested level is not a valid upgrade.
    #[error("invalid update of kraft.version from {from} to {to}: {why}")]
    Invalid {
        /// Finalized level.
        from: i16,
        /// The requested level.
        to: i16,
        /// The reason.
        why: &'static str,
    },
}

/// Formats an optional value for an error message.
pub(crate) fn or_none(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "none".to_owned(), |value| value.to_string())
}
