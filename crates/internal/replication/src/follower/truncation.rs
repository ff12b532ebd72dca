//! Follower log truncation: choosing the offset and resuming afterwards.

use ottla_base::ids::{LeaderEpoch, Offset};
use ottla_base::mutant;

use super::{Failure, Follower, LogEnds, State, Step};
use crate::{EpochEnd, invariants};

impl Follower {
    /// Chooses the truncation offset for a diverging epoch: the smaller of the leader's and the local end
    /// offset of that epoch. If the local log lacks the epoch, it is truncated to the end of the preceding
    /// one, and the next fetch compares again (KIP-279).
    pub(super) fn truncate_at_divergence(
        &mut self,
        leader: EpochEnd,
        end_of_epoch: impl Fn(LeaderEpoch) -> Option<(LeaderEpoch, Offset)>,
    ) -> Step {
        let own_end = self.log.end;
        let to = if leader.end_offset < 0 {
            // The leader has no end offset, so only committed records are known to match.
            self.high_watermark
        } else {
            match end_of_epoch(leader.epoch) {
                Some(_) if mutant::is("cut-too-little") => (leader.end_offset + 1).min(own_end),
                Some((epoch, end)) if epoch == leader.epoch => end.min(leader.end_offset),
                Some((_, end)) => end,
                None => leader.end_offset,
            }
        };
        self.truncate_to(to.min(own_end).max(0))
    }

    /// Truncates to `to`, or restarts the log there if that is below the log start offset.
    pub(super) fn truncate_to(&mut self, to: Offset) -> Step {
        if to < self.log.start {
            return Step::StartAt { offset: to, lost: self.high_watermark - self.log.start };
        }
        self.state = State::Truncating(to);
        Step::Truncate { to, lost: (self.high_watermark - to).max(0) }
    }

    /// Records a finished truncation. Fetching resumes at the new log end offset.
    ///
    /// If the truncation changed nothing, leader and follower disagree about the log, so the follower backs
    /// off before it retries.
    pub fn truncated(&mut self, log: LogEnds, now_ms: i64) {
        if let State::Truncating(to) = self.state {
            invariants::truncation_is_done(to, log.end);
        }
        let unchanged = log == self.log;
        self.log = log;
        self.high_watermark = self.high_watermark.min(log.end).max(log.start);
        self.resume();
        if unchanged {
            self.delay(now_ms);
        }
    }

    /// Records that the log is empty and starts at `offset`. Fetching resumes there, unless that start is
    /// [unverified](Follower::is_start_unverified).
    pub fn restarted(&mut self, offset: Offset) {
        self.log = LogEnds { start: offset, end: offset, last_epoch: None };
        self.high_watermark = offset;
        self.resume();
    }

    /// Records a failed truncation. The log's state is unknown, so the follower stops.
    pub fn truncation_failed(&mut self) {
        self.fail(Failure::Storage);
    }

    fn resume(&mut self) {
        self.state = State::Fetching;
        self.appending = None;
        self.delayed_until = None;
    }
}
