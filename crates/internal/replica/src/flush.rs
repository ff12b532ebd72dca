//! Scheduling the background flush of rolled segments, for leaders and followers alike, and taking the results of flushes.

use ottla_base::mutant;
use ottla_log::{FlushWork, Flushed, Log};
use tracing::error;

use crate::role::Role;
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

/// The highest offset that a leader may commit under `flush.messages`.
///
/// The leader flushes in the background while its followers already fetch. If their copies alone committed a record,
/// consumers and coordinators would rely on it, and a leader that lost it in a power loss could be elected again.
pub(crate) fn watermark_limit(log: &Log) -> i64 {
    match log.config().flush_messages {
        messages if log.unflushed() >= messages => log.recovery_point() + messages - 1,
        _ => i64::MAX,
    }
}

impl Replica {
    /// Takes the result of the log's [`Log::flush_work`]. On a leader, the high watermark may advance.
    pub fn flushed(&mut self, flushed: &Flushed, host: &impl Host) {
        let Some(log) = &mut self.log else { return };
        log.flushed(flushed, host.wall_ms());
        self.commit_flushed(host);
    }

    pub(crate) fn commit_flushed(&mut self, host: &impl Host) {
        if let (Some(log), Role::Leads(leader)) = (&self.log, &mut self.role) {
            let progress = leader.raise_watermark_limit(watermark_limit(log), host, host.now_ms());
            self.advance(progress);
        }
    }

    /// Runs a flush that `flush.messages` still owes. Call it before a new role treats the whole log as durable: a kill or a
    /// change of leader can come between an append and its flush.
    pub(crate) fn flush_if_due(&mut self, host: &impl Host) {
        let Some(log) = self.log.as_mut().filter(|log| log.unflushed() >= log.config().flush_messages) else {
            return;
        };
        if let Err(error) = log.flush(host.wall_ms()) {
            error!("failed to flush {self:?}: {error}");
        }
    }

    /// Lets a leader commit the batches that it appended without a request, which would have scheduled their flush.
    pub(crate) fn flush_own_appends(&mut self, host: &impl Host) {
        self.flush_if_due(host);
        self.is_own_flush_due = self.log.as_ref().is_some_and(|log| watermark_limit(log) < log.log_end());
        self.commit_flushed(host);
    }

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
        match self.log.as_mut()?.flush_work_for_rolled_segments() {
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
