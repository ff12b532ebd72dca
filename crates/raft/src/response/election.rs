//! Responses to Vote, BeginQuorumEpoch and EndQuorumEpoch.

use super::CommonOutcome;
use crate::message::{EpochResponse, VoteResponse};
use crate::node::Node;
use crate::role::Role;
use crate::{Fault, Millis};

impl Node {
    pub(super) fn handle_vote_response(&mut self, now: Millis, peer: i32, vote: VoteResponse) -> bool {
        if vote.error == Fault::InvalidVoterKey {
            if !self.detours.contains_key(&peer) {
                self.misaddressed.insert(peer);
            }
            self.vote_undelivered(peer);
        }
        match self.handle_common_response(now, peer, vote.error, &vote.leader) {
            CommonOutcome::Done(succeeded) => return succeeded,
            CommonOutcome::Continue if !vote.error.is_none() => return self.unexpected(peer, vote.error),
            CommonOutcome::Continue => {}
        }
        match &mut self.role {
            Role::Prospective(role) => {
                role.tally.record(peer, vote.granted);
                let (won, lost) = (role.tally.is_won(), role.tally.is_lost());
                if won && self.may_support((self.log.last_epoch(), self.log.end())) {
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
