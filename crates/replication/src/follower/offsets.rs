//! Recovery from OFFSET_OUT_OF_RANGE (Kafka's `fetchOffsetAndTruncate`).

use ottla_base::ids::Offset;

use super::{Failure, Follower, LeaderOffset, OffsetQuery, State, Step};

/// The ListOffsets errors that a follower distinguishes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetsError {
    /// FENCED_LEADER_EPOCH.
    FencedLeaderEpoch,
    /// Any other error, or no response.
    Other,
}

impl Follower {
    /// Handles the response to the ListOffsets request `request`.
    ///
    /// * If the leader's log ends before the local one, the election was unclean: truncate to the leader's
    ///   log end offset.
    /// * If the leader's log starts after the local one ends, the next records were deleted: truncate the
    ///   whole log and start at the leader's log start offset.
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
            LeaderOffset::Earliest if offset > self.log.end => Step::StartAt { offset, lost: 0 },
            LeaderOffset::Earliest => {
                self.state = State::Fetching;
                Step::Nothing
            }
        }
    }
}
