//! Protects local segments when tiering is disabled with deletion and then enabled again.

use uuid::Uuid;

use crate::{RemoteLog, SegmentState};

/// The longest that a leader takes to record a deletion that it has decided on.
const DECISION_LIFETIME_MS: i64 = 60_000;

/// The segments that were left when tiering was enabled again.
///
/// The leader may already have decided to delete one, although it is still listed as finished. Local retention must not
/// rely on them until that deletion is recorded, or can no longer be.
#[derive(Debug, Clone)]
pub struct DoomedSegments {
    ids: Vec<Uuid>,
    until_ms: i64,
}

impl DoomedSegments {
    /// Takes the partition's segments at the moment when tiering is enabled.
    pub fn new(remote: &RemoteLog, now_ms: i64) -> DoomedSegments {
        DoomedSegments {
            ids: remote.finished_from(0).map(|segment| segment.id).collect(),
            until_ms: now_ms + DECISION_LIFETIME_MS,
        }
    }

    /// Returns whether local retention must wait instead of relying on `remote`.
    pub fn affect(&self, remote: &RemoteLog, now_ms: i64) -> bool {
        let is_finished =
            |id: &Uuid| remote.segment(*id).is_some_and(|it| it.state == SegmentState::CopyFinished);
        now_ms < self.until_ms && self.ids.iter().any(is_finished)
    }
}
