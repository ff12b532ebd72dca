//! The follower's handling of Fetch responses.

use ottla_base::ids::{LeaderEpoch, Offset};

use super::{Failure, Fetch, Follower, LogEnds, State};
use crate::{EpochEnd, invariants};

/// The partition's part of a Fetch response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchResult {
    /// Zero or more record batches.
    Records {
        /// The first and the last offset of the batches; `None` if there are none.
        span: Option<(Offset, Offset)>,
        /// The leader's high watermark.
        high_watermark: Offset,
        /// The leader's log start.
        log_start: Offset,
    },
    /// The logs diverge before the fetch offset (DivergingEpoch).
    Diverging(EpochEnd),
    /// An error code.
    Error(FetchError),
}

/// The Fetch errors that a follower distinguishes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchError {
    /// OFFSET_OUT_OF_RANGE.
    OffsetOutOfRange,
    /// FENCED_LEADER_EPOCH: the follower's leader epoch is stale.
    FencedLeaderEpoch,
    /// UNKNOWN_LEADER_EPOCH: the leader has not yet learned of this epoch or of this replica.
    UnknownLeaderEpoch,
    /// NOT_LEADER_OR_FOLLOWER.
    NotLeaderOrFollower,
    /// UNKNOWN_TOPIC_OR_PARTITION.
    UnknownTopicOrPartition,
    /// UNKNOWN_TOPIC_ID.
    UnknownTopicId,
    /// INCONSISTENT_TOPIC_ID.
    InconsistentTopicId,
    /// OFFSET_MOVED_TO_TIERED_STORAGE: the records are only in remote storage. The follower backs off while its
    /// host restarts the log from there.
    OffsetMovedToTieredStorage,
    /// Any other error.
    Other,
}

/// The action to take on the local log after a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use = "the caller must apply this to the log"]
pub enum Step {
    /// None: the response belongs to an earlier request.
    Stale,
    /// None: call [`Follower::next`] again.
    Nothing,
    /// Append, then call [`Follower::appended`] or [`Follower::append_failed`]. Do so even with no records,
    /// because `appended` returns the new watermarks.
    Append(Append),
    /// Truncate, then call [`Follower::truncated`].
    Truncate {
        /// The new log end.
        to: Offset,
        /// The number of records below the high watermark that are discarded. Nonzero only after an unclean
        /// leader election.
        lost: i64,
    },
    /// Truncate the whole log and start at this offset, then call [`Follower::restarted`].
    StartAt {
        /// The new log start and log end.
        offset: Offset,
        /// The number of discarded records below the high watermark that the leader never had; records that
        /// it deleted do not count. Nonzero only after an unclean leader election.
        lost: i64,
    },
}

/// The parameters of a follower's append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Append {
    /// Stop at the first batch with a higher leader epoch than this: it was written after a leader change
    /// that this follower has not seen (KAFKA-18723).
    pub up_to_epoch: LeaderEpoch,
    /// If set, first truncate the whole log and start at this offset: the local log ends inside the leader's first
    /// batch, or has only deleted records that could not be compared.
    pub restart_at: Option<Offset>,
    /// The leader's high watermark.
    pub(super) high_watermark: Offset,
    /// The leader's log start.
    pub(super) log_start: Offset,
}

/// The offsets that advanced with an append.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[must_use = "the caller must apply this to the log"]
pub struct Advance {
    /// The new high watermark of the local log.
    pub high_watermark: Option<Offset>,
    /// The new log start offset, taken from the leader.
    pub log_start: Option<Offset>,
}

/// The reason why a follower's append failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendFailure {
    /// The batches or the log are corrupt. A retry may succeed.
    Corrupt,
    /// The log could not be written.
    Storage,
    /// The batches do not continue the log.
    Unexpected,
}

impl Follower {
    /// Handles the response to the Fetch request `request`. `end_of_epoch` queries the local log, as in
    /// [`crate::compare_ends`].
    pub fn fetched(
        &mut self,
        request: &Fetch,
        response: FetchResult,
        end_of_epoch: impl Fn(LeaderEpoch) -> Option<(LeaderEpoch, Offset)>,
        now_ms: i64,
    ) -> Step {
        // Compare the last epoch too: the log may have been truncated and grown back to the same offset.
        let present = self.fetch();
        let position = |fetch: &Fetch| (fetch.leader_epoch, fetch.offset, fetch.last_epoch);
        let current = position(request) == position(&present);
        if !current || self.state != State::Fetching || self.appending.is_some() {
            return Step::Stale;
        }
        self.delayed_until = None;
        match response {
            FetchResult::Records { span, high_watermark, log_start } => {
                self.take_records(span, high_watermark, log_start)
            }
            FetchResult::Diverging(end) => self.truncate_at_divergence(end, end_of_epoch),
            FetchResult::Error(FetchError::OffsetOutOfRange) => {
                self.state = State::OutOfRange(None);
                Step::Nothing
            }
            FetchResult::Error(FetchError::FencedLeaderEpoch) => {
                self.fail(Failure::Fenced);
                Step::Nothing
            }
            FetchResult::Error(_) => {
                self.delay(now_ms);
                Step::Nothing
            }
        }
    }

    /// Batches may start after the log end offset, because compaction leaves gaps. They may start before it
    /// only if the log is empty or all of it is deleted, when the leader's log start offset is inside its first batch.
    fn take_records(
        &mut self,
        span: Option<(Offset, Offset)>,
        high_watermark: Offset,
        log_start: Offset,
    ) -> Step {
        let end = self.log.end;
        // A leader has no epochs before its log start offset, so a fetch at that offset matches any log.
        let is_unmatched = log_start >= end && self.leader_watermark.is_none();
        let restart_at = match span {
            Some((first, last)) if first < end => {
                if (self.log.start != end && !is_unmatched) || last < end || first < 0 {
                    self.fail(Failure::Unexpected);
                    return Step::Nothing;
                }
                Some(first)
            }
            // The uncommitted tail may not be the leader's, and its producers' retries would count as duplicates.
            _ if is_unmatched && self.high_watermark < end => Some(end),
            _ => None,
        };
        let append = Append { up_to_epoch: self.leader_epoch, restart_at, high_watermark, log_start };
        self.appending = Some(append);
        // The leader has counted this fetch, so the log must not move back any more.
        self.accept_start();
        Step::Append(append)
    }

    /// Records a successful append and returns the offsets that advanced.
    pub fn appended(&mut self, log_end: Offset, last_epoch: Option<LeaderEpoch>) -> Advance {
        let Some(append) = self.appending.take() else {
            return Advance::default();
        };
        if let Some(offset) = append.restart_at {
            self.log = LogEnds { start: offset, end: offset, last_epoch: None };
            self.high_watermark = self.high_watermark.min(log_end).max(offset);
        }
        invariants::fetched_is_appended(self.log.end, log_end, last_epoch, self.leader_epoch);
        self.log.end = log_end;
        self.log.last_epoch = last_epoch;
        self.leader_watermark = Some(append.high_watermark);
        let old = self.high_watermark.max(self.log.start);
        // Committed records stay committed, even if a new leader's high watermark is still lower.
        let watermark = append.high_watermark.min(log_end).max(old);
        invariants::follower_watermark_grows(self.high_watermark, watermark);
        invariants::watermark_is_inside(self.log.start, watermark, log_end);
        let mut advance = Advance::default();
        if watermark > self.high_watermark {
            self.high_watermark = watermark;
            advance.high_watermark = Some(watermark);
        }
        if append.log_start > self.log.start && append.log_start <= watermark {
            self.log.start = append.log_start;
            advance.log_start = Some(append.log_start);
        }
        advance
    }

    /// Records that the append found the disk full and left the log unchanged. The fetch is retried after the
    /// backoff.
    pub fn retry_append_later(&mut self, now_ms: i64) {
        self.appending = None;
        self.delay(now_ms);
    }

    /// Records that the append failed and left the log unchanged.
    pub fn append_failed(&mut self, failure: AppendFailure, now_ms: i64) {
        self.appending = None;
        match failure {
            AppendFailure::Corrupt => self.delay(now_ms),
            AppendFailure::Storage => self.fail(Failure::Storage),
            AppendFailure::Unexpected => self.fail(Failure::Unexpected),
        }
    }
}
