//! Comparing the local log with the leader's offsets: after OFFSET_OUT_OF_RANGE (Kafka's `fetchOffsetAndTruncate`), and
//! before an empty log fetches.

use ottla_base::ids::Offset;

use super::{Failure, Follower, LeaderOffset, LogEnds, OffsetQuery, State, Step};

/// The ListOffsets errors that a follower distinguishes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetsError {
    /// FENCED_LEADER_EPOCH.
    FencedLeaderEpoch,
    /// Any other error, or no response.
    Other,
}

impl Follower {
    /// Returns whether the log is empty, and nothing shows that the leader's records before it are the ones that it deleted.
    ///
    /// A fetch without a last epoch matches any log. After an unclean election the leader may have new records at those
    /// offsets, and the follower would join the ISR without them. Call [`Follower::verify_start`] or
    /// [`Follower::accept_start`] instead of fetching.
    pub fn is_start_unverified(&self) -> bool {
        let LogEnds { start, end, last_epoch } = self.log;
        start > self.verified_start && start == end && last_epoch.is_none()
    }

    /// Looks up the leader's log start offset before the next fetch, and restarts the log there.
    pub fn verify_start(&mut self) {
        if self.state == State::Fetching {
            self.state = State::OutOfRange(Some(self.log.end));
        }
    }

    /// Keeps the log start offset. That is right for a member of the ISR or ELR: it shares the leader's history, and its
    /// log end offset must not fall below the high watermark.
    pub fn accept_start(&mut self) {
        self.verified_start = Offset::MAX;
    }

    /// Returns whether [`Follower::accept_start`] was called. That is final: the leader may have counted a fetch since.
    pub fn is_start_accepted(&self) -> bool {
        self.verified_start == Offset::MAX
    }

    /// Handles the response to the ListOffsets request `request`.
    ///
    /// * If the leader's log ends before the local one, the election was unclean: truncate to the leader's
    ///   log end offset.
    /// * If the leader's log starts after the local one ends, the next records were deleted: truncate the
    ///   whole log and start at the leader's log start offset.
    /// * If the local log is [unverified](Follower::is_start_unverified), it starts there in any case.
    /// * Otherwise the leader's log has changed in the meantime: retry the fetch.
    pub fn handle_list_offsets_response(
        &mut self,
        request: &OffsetQuery,
        response: Result<Offset, OffsetsError>,
        now_ms: i64,
    ) -> Step {
        let State::OutOfRange(leader_end) = self.state else {
            return Step::Stale;
        };
        let which = if leader_end.is_none() { LeaderOffset::Latest } else { LeaderOffset::Earliest };
        if *request != (OffsetQuery { leader_epoch: self.leader_epoch, which }) {
            return Step::Stale;
        }
        self.delayed_until = None;
        let offset = match response {
            Ok(offset) if offset >= 0 => offset,
            Ok(_) | Err(OffsetsError::Other) => {
                // Like Kafka, repeat both lookups after an error.
                self.state = State::OutOfRange(None);
                self.delay(now_ms);
                return Step::Nothing;
            }
            Err(OffsetsError::FencedLeaderEpoch) => {
                self.fail(Failure::Fenced);
                return Step::Nothing;
            }
        };
        match which {
            LeaderOffset::Latest if offset < self.log.end => self.truncate_to(offset),
            LeaderOffset::Latest => {
                self.state = State::OutOfRange(Some(offset));
                Step::Nothing
            }
            LeaderOffset::Earliest => {
                self.verified_start = self.verified_start.max(offset);
                if offset > self.log.end || self.is_start_unverified() {
                    return Step::StartAt { offset, lost: 0 };
                }
                self.state = State::Fetching;
                Step::Nothing
            }
        }
    }
}
