//! A follower's choice of the remote segment after which its local log starts (Kafka's `TierStateMachine`).

use std::sync::Arc;

use ottla_base::ids::{LeaderEpoch, Offset};

use crate::{RemoteLog, RemoteSegment};

impl RemoteLog {
    /// Returns the segments after which a follower can continue from the leader's local log, best first. Take the first
    /// for which [`RemoteSegment::is_in_log_of_leader`] holds.
    ///
    /// With `newest_first` (`follower.fetch.last.tiered.offset.enable`), the follower copies as little as possible.
    /// Otherwise it gets about the same local log as the leader.
    pub fn starting_points(&self, leader_local_start: Offset, newest_first: bool) -> Vec<Arc<RemoteSegment>> {
        let segments = self.finished_from(leader_local_start.saturating_sub(1)).cloned();
        if newest_first { segments.rev().collect() } else { segments.collect() }
    }
}

impl RemoteSegment {
    /// Returns whether the leader's log has all records of this segment, given the leader's OffsetForLeaderEpoch response
    /// for [`RemoteSegment::last_epoch`].
    pub fn is_in_log_of_leader(&self, (epoch, end_offset): (LeaderEpoch, Offset)) -> bool {
        epoch == self.last_epoch() && end_offset >= self.next_offset()
    }
}
