//! Responses to Vote, BeginQuorumEpoch and EndQuorumEpoch.

use super::CommonOutcome;
use crate::Millis;
use crate::message::{EpochResponse, VoteResponse};
use crate::node::Node;
use crate::role::Role;

impl Node {
    pub(super) fn handle_vote_response(&mut self, now: Millis, peer: i32, vote: VoteResponse) -> bool {
        match self.handle_common_response(now, peer, vote.error, &vote.leader) {
            CommonOutcome::Done(succeeded) => return succeeded,
            CommonOutcome::Continue if !vote.error.is_none() => return self.unexpected(peer, vote.error),
            CommonOutcome::Continue => {}
        }
        match &mut self.role {
            Role::Prospective(role) => {
                role.tally.record(peer, vote.granted);
                let (won, lost) = (role.tally.is_won(), role.tally.is_lost());
                if won {
                    self.become_candidate(now);
                } else if lost {
                    self.lose_pre_vote(now);
                }
            }
            Role::Candidate(role) => {
                role.tally.record(peer, vote.granted);
                if role.tally.is_won() {
                    self.become_leader(now);
                }
            }
            _ => {}
        }
        true
    }

    pub(super) fn handle_epoch_response(
        &mut self,
        now: Millis,
        peer: i32,
        response: EpochResponse,
        ending: bool,
    ) -> bool {
        match self.handle_common_response(now, peer, response.error, &response.leader) {
            CommonOutcome::Done(succeeded) => return succeeded,
            CommonOutcome::Continue if !response.error.is_none() => {
                return self.unexpected(peer, response.error);
            }
            CommonOutcome::Continue => {}
        }
        if ending && let Role::Resigned(role) = &mut self.role {
            role.unacknowledged.remove(&peer);
        }
        true
    }
}
