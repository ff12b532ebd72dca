//! DescribeQuorum: the leader's view of the voters and observers.

use crate::message::{DescribeResponse, ReplicaInfo};
use crate::node::Node;
use crate::role::Role;
use crate::watermark::Progress;
use crate::{Fault, Millis, RequestId, Response};

impl Node {
    pub(super) fn serve_describe(&mut self, now: Millis, request: RequestId, listener: &str) {
        let response = self.describe(now, listener);
        self.reply(request, Response::DescribeQuorum(response));
    }

    fn describe(&mut self, now: Millis, listener: &str) -> DescribeResponse {
        let (local, leader, end) = (self.key(), self.leader_info(listener), self.log.end());
        let mut response = DescribeResponse {
            error: Fault::NotLeaderOrFollower,
            leader,
            high_watermark: -1,
            voters: Vec::new(),
            observers: Vec::new(),
            now,
        };
        // Such a voter fetches, but could not take part in an election.
        let unreachable: Vec<i32> = self.unreachable_voters().collect();
        let Role::Leader(role) = &mut self.role else { return response };
        role.forget_silent_observers(now, local);
        let info = |progress: &Progress| {
            let own = progress.key.covers(&local);
            ReplicaInfo {
                // Static voters have no directory id, the leader included: tools recognize a static quorum by that.
                key: progress.key,
                end_offset: if own { end } else { progress.end_offset.unwrap_or(-1) },
                last_fetch: if own { Some(now) } else { progress.last_fetch },
                last_caught_up: if own {
                    Some(now)
                } else {
                    progress.last_caught_up.filter(|_| !unreachable.contains(&progress.key.id))
                },
                endpoints: progress.endpoints.clone(),
            }
        };
        response.error = Fault::None;
        response.high_watermark = role.high_watermark.unwrap_or(-1);
        response.voters = role.voters.values().map(info).collect();
        response.observers = role.observers.values().map(info).collect();
        response
    }
}
