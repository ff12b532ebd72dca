//! The order of the steps that upload or delete one segment.

use bytes::Bytes;
use ottla_base::mutant;

use crate::{MetadataRecord, RemoteLog, RemoteSegment, SegmentState};

/// The upload or deletion of one segment.
///
/// Call [`SegmentTask::step`], carry the step out, and call [`SegmentTask::advance`]. If a step fails, drop the task. It
/// may be dropped at any point, as by a crash, because these rules hold:
///
/// 1. A segment is in the metadata before any of its objects exists, and until all of them are gone.
/// 2. The uploader keeps a local journal entry until the objects are complete and nobody has started to delete them. So
///    objects that arrive after another broker's deletion are still cleaned up.
/// 3. COPY_SEGMENT_FINISHED is sent only after that entry is gone. So a journaled upload can always be deleted.
#[derive(Debug, Clone)]
pub struct SegmentTask {
    segment: RemoteSegment,
    phase: Phase,
    keeps_log_start: bool,
}

/// The work that a [`SegmentTask`] needs next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Append this record to the metadata topic with `acks=all`, and read the topic up to it.
    Publish(MetadataRecord),
    /// Read the metadata topic up to its current end.
    CatchUp,
    /// Durably add the segment to the journal, then write its objects.
    Upload,
    /// Durably remove the segment from the journal.
    ForgetUpload,
    /// Delete the segment's objects, including partial ones.
    DeleteObjects,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Announce,
    Upload,
    Confirm,
    Commit,
    Inspect,
    DeleteObjects,
    Publish(SegmentState),
    Done,
}

impl SegmentTask {
    /// Starts the upload of a new segment.
    pub fn upload(segment: RemoteSegment) -> SegmentTask {
        SegmentTask { segment, phase: Phase::Announce, keeps_log_start: false }
    }

    /// Starts or resumes the deletion of a segment that is in the metadata.
    pub fn delete(segment: RemoteSegment) -> SegmentTask {
        SegmentTask { phase: deletion_phase(Some(segment.state)), segment, keeps_log_start: false }
    }

    /// Like [`SegmentTask::delete`], for a segment with records that stay in the local log.
    pub fn delete_copy(segment: RemoteSegment) -> SegmentTask {
        SegmentTask { keeps_log_start: true, ..SegmentTask::delete(segment) }
    }

    /// Starts to clean up after a journaled upload whose task has ended. The entry stays: remove it after a clean-up
    /// that began when no request of the upload could be in flight any more.
    pub fn clean_up(segment: RemoteSegment) -> SegmentTask {
        let phase = if mutant::is("tier-ignores-journal") { Phase::Done } else { Phase::Inspect };
        SegmentTask { segment, phase, keeps_log_start: false }
    }

    /// Returns the segment.
    pub fn segment(&self) -> &RemoteSegment {
        &self.segment
    }

    /// Sets the custom metadata that [`Step::Upload`] produced.
    pub fn set_custom_metadata(&mut self, custom_metadata: Option<Bytes>) {
        self.segment.custom_metadata = custom_metadata;
    }

    /// Returns the next step, or `None` when the task has ended.
    pub fn step(&self, broker_id: i32, now_ms: i64) -> Option<Step> {
        Some(match self.phase {
            Phase::Announce => Step::Publish(MetadataRecord::Segment(self.segment.clone())),
            Phase::Upload => Step::Upload,
            Phase::Confirm | Phase::Inspect => Step::CatchUp,
            Phase::Commit => Step::ForgetUpload,
            Phase::DeleteObjects => Step::DeleteObjects,
            Phase::Publish(state) => {
                let mut record = MetadataRecord::update(&self.segment, state, broker_id, now_ms);
                if let MetadataRecord::Update(update) = &mut record {
                    update.keeps_log_start |= self.keeps_log_start;
                }
                Step::Publish(record)
            }
            Phase::Done => return None,
        })
    }

    /// Records that the step succeeded. `remote` is the partition's current metadata.
    ///
    /// For an upload, `is_leader` tells whether this broker still leads in the epoch in which it began. If not, the
    /// segment's file may have been truncated while it was read.
    pub fn advance(&mut self, remote: &RemoteLog, is_leader: bool) {
        let state = remote.segment(self.segment.id).map(|segment| segment.state);
        let may_finish = is_leader && state == Some(SegmentState::CopyStarted);
        self.phase = match self.phase {
            Phase::Announce if may_finish => Phase::Upload,
            Phase::Upload => Phase::Confirm,
            Phase::Confirm if may_finish || mutant::is("tier-skips-confirmation") => Phase::Commit,
            Phase::Commit => Phase::Publish(SegmentState::CopyFinished),
            // Only a journal that was restored from a backup can list a finished segment.
            Phase::Inspect if state == Some(SegmentState::CopyFinished) => Phase::Done,
            Phase::Announce | Phase::Confirm | Phase::Inspect => deletion_phase(state),
            Phase::Publish(SegmentState::DeleteStarted) => Phase::DeleteObjects,
            Phase::DeleteObjects if state.is_some() => Phase::Publish(SegmentState::DeleteFinished),
            Phase::DeleteObjects | Phase::Publish(_) | Phase::Done => Phase::Done,
        };
    }
}

fn deletion_phase(state: Option<SegmentState>) -> Phase {
    match state {
        Some(SegmentState::CopyStarted | SegmentState::CopyFinished) => {
            Phase::Publish(SegmentState::DeleteStarted)
        }
        _ => Phase::DeleteObjects,
    }
}
