//! Responses to UpdateRaftVoter, and to the AddRaftVoter and RemoveRaftVoter requests of auto-join.

use super::CommonOutcome;
use crate::message::{ChangeResponse, UpdateVoterResponse};
use crate::node::Node;
use crate::role::Role;
use crate::{Fault, Millis};

impl Node {
    pub(super) fn handle_update_voter_response(
        &mut self,
        now: Millis,
        peer: i32,
        update: UpdateVoterResponse,
    ) -> bool {
        // A leader of an older version does not support this API and returns no leader information.
        if update.error != Fault::UnsupportedVersion {
            match self.handle_common_response(now, peer, update.error, &update.leader) {
                CommonOutcome::Done(succeeded) => return succeeded,
                CommonOutcome::Continue if !update.error.is_none() => {
                    return self.unexpected(peer, update.error);
                }
                CommonOutcome::Continue => {}
            }
        }
        if let Role::Follower(role) = &mut self.role {
            role.has_updated_leader = true;
            self.fetch_succeeded(now);
        }
        true
    }

    pub(super) fn handle_auto_join_response(
        &mut self,
        now: Millis,
        peer: i32,
        change: ChangeResponse,
    ) -> bool {
        match change.error {
            Fault::None | Fault::RequestTimedOut | Fault::DuplicateVoter | Fault::VoterNotFound => {
                self.postpone_voter_update(now);
                true
            }
            error => self.unexpected(peer, error),
        }
    }
}
