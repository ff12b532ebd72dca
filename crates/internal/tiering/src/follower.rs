//! A follower's choice of the remote segment after which its local log starts (Kafka's `TierStateMachine`).

use std::sync::Arc;

use ottla_base::ids::{LeaderEpoch, Offset};

use crate::{RemoteLog, RemoteSegment};

impl RemoteLog {
    /// Returns the segments after which a follower may be able to continue from the leader's local log, best first. Pass them
    /// to [`RemoteLog::retain_safe_starting_points`].
    ///
    /// With `newest_first` (`follower.fetch.last.tiered.offset.enable`), the follower copies as little as possible.
    /// Otherwise it gets about the same local log as the leader.
    pub fn starting_points(&self, leader_local_start: Offset, newest_first: bool) -> Vec<Arc<RemoteSegment>> {
        let segments = self.finished_from(leader_local_start.saturating_sub(1)).cloned();
        if newest_first { segments.rev().collect() } else { segments.collect() }
    }

    /// Keeps the [starting points](RemoteLog::starting_points) that are in the leader's log and skip no record that only the
    /// leader has. `epoch_end` returns the leader's OffsetForLeaderEpoch response for any epoch of these segments.
    pub fn retain_safe_starting_points(
        points: &mut Vec<Arc<RemoteSegment>>,
        leader_local_start: Offset,
        epoch_end: impl Fn(LeaderEpoch) -> Option<(LeaderEpoch, Offset)>,
    ) {
        let mut shared = Vec::new();
        for segment in points.iter() {
            let ends =
                segment.leader_epochs.iter().skip(1).map(|(_, start)| *start).chain([segment.next_offset()]);
            for (&(epoch, start), end) in segment.leader_epochs.iter().zip(ends) {
                // Two logs with one record in common also share those before it.
                let leader =
                    epoch_end(epoch).filter(|(found, leader_end)| *found == epoch && *leader_end > start);
                shared.extend(leader.map(|(_, leader_end)| (segment.start_offset, end.min(leader_end))));
            }
        }
        shared.sort_unstable();
        let stored_end = shared
            .iter()
            .fold(leader_local_start, |at, &(start, end)| if start <= at { at.max(end) } else { at });
        points.retain(|it| {
            it.next_offset() <= stored_end
                && epoch_end(it.last_epoch()).is_some_and(|end| it.is_in_log_of_leader(end))
        });
    }
}

impl RemoteSegment {
    /// Returns whether the leader's log has all records of this segment, given the leader's OffsetForLeaderEpoch response
    /// for [`RemoteSegment::last_epoch`].
    pub fn is_in_log_of_leader(&self, (epoch, end_offset): (LeaderEpoch, Offset)) -> bool {
        epoch == self.last_epoch() && end_offset >= self.next_offset()
    }
}
