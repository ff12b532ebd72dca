//! Scheduling the background flush of rolled segments, for leaders and followers alike.

use ottla_log::{FlushWork, Flushed};
use ottla_records::mutant;
use tracing::error;

use crate::{Host, Replica};

/// The state of the background flush. There is at most one per replica, so a stalled disk does not pile them up.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum SegmentFlush {
    #[default]
    Idle,
    Running,
    /// The last attempt failed. The next one starts at the next roll, or after [`RETRY_MS`].
    Failed {
        active_base: i64,
        at_ms: i64,
    },
}

const RETRY_MS: i64 = 10_000;

impl Replica {
    /// Returns the work that makes the rolled segments durable and moves the recovery point past them, if any is due.
    ///
    /// Call this whenever you call [`Replica::take_effects`]. Run the work without the replica's lock and pass the result to
    /// [`Replica::segments_flushed`]; no more work is returned until then.
    #[inline]
    pub fn take_segment_flush(&mut self, host: &impl Host) -> Option<FlushWork> {
        let log = self.log.as_ref().filter(|log| log.has_unflushed_segments())?;
        let is_due = match self.segment_flush {
            SegmentFlush::Idle => true,
            SegmentFlush::Running => false,
            SegmentFlush::Failed { active_base, at_ms } => {
                active_base != log.active_base() || host.now_ms() >= at_ms + RETRY_MS
            }
        };
        if !is_due || (mutant::is("follower-roll-unflushed") && self.leader().is_none()) {
            return None;
        }
        match self.log.as_mut()?.flush_work_of_completed() {
            Ok(work) => work.inspect(|_| self.segment_flush = SegmentFlush::Running),
            Err(error) => {
                self.segments_flushed(Err(&error), host);
                None
            }
        }
    }

    /// Takes the result of the work that [`Replica::take_segment_flush`] returned.
    pub fn segments_flushed(&mut self, result: Result<&Flushed, &ottla_log::Error>, host: &impl Host) {
        let Some(log) = &mut self.log else { return };
        match result {
            Ok(flushed) => {
                log.flushed(flushed, host.wall_ms());
                self.segment_flush = SegmentFlush::Idle;
            }
            Err(error) => {
                self.segment_flush =
                    SegmentFlush::Failed { active_base: log.active_base(), at_ms: host.now_ms() };
                error!("failed to flush the rolled segments of {self:?}: {error}");
            }
        }
    }
}
