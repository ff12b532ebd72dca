//! Handling of responses to this node's requests, one file per API family.

mod election;
mod fetch;
mod snapshot;
mod voters;

use crate::message::Leader;
use crate::node::Node;
use crate::{Endpoints, Fault, Millis, Notice, Response, Role};

/// The outcome of the checks common to all responses (Kafka's `maybeHandleCommonResponse`).
pub(crate) enum CommonOutcome {
    /// Fully handled. The flag is `false` if requests to the peer should back off.
    Done(bool),
    /// The API-specific handler continues.
    Continue,
}

impl Node {
    /// Handles the response to an [`crate::Effect::Send`]. Pass `None` if there was none: a refused or broken
    /// connection, or no common API version. Responses that are no longer expected are ignored.
    ///
    /// Fill in [`FetchResponse::batches`](crate::message::FetchResponse::batches) first. Never pass the response
    /// to a request of an earlier `Node`: correlation ids begin again after a restart, so it could count as
    /// the response to another request.
    pub fn handle_response(&mut self, now: Millis, correlation: u64, response: Option<Response>) {
        if let Some(peer) = self.connections.expected_from(correlation) {
            let confirms = matches!(&response, Some(Response::BeginQuorumEpoch(begun))
                if begun.error.is_none() && begun.leader.epoch == self.epoch);
            let (fetch, transitions) =
                (self.last_fetch.take_if(|it| it.correlation == correlation), self.transitions);
            let succeeded = match (&fetch, response) {
                (Some(sent), Some(Response::Fetch(response))) if sent.is_comparison => {
                    self.handle_comparison_response(now, peer, &sent.at, &response)
                }
                (_, response) => self.dispatch_response(now, peer, response),
            };
            if let Some(sent) =
                fetch.filter(|it| succeeded && !it.is_comparison && transitions == self.transitions)
            {
                self.leader_verified(now, sent.at);
            }
            self.connections.complete_request(correlation, succeeded, now);
            if confirms {
                self.leadership_confirmed(peer, correlation);
            }
        } else {
            self.handle_inquiry_response(now, correlation, response.as_ref());
            self.handle_address_response(now, correlation, response.as_ref());
        }
        self.drive(now);
    }

    fn dispatch_response(&mut self, now: Millis, peer: i32, response: Option<Response>) -> bool {
        match response {
            None => {
                self.vote_undelivered(peer);
                self.handle_api_versions_response(now, peer, None);
                false
            }
            Some(Response::Refused(fault)) => self.handle_top_level_error(now, peer, fault),
            Some(Response::Vote(vote)) => self.handle_vote_response(now, peer, vote),
            Some(Response::BeginQuorumEpoch(begin)) => self.handle_epoch_response(now, peer, begin, false),
            Some(Response::EndQuorumEpoch(end)) => self.handle_epoch_response(now, peer, end, true),
            Some(Response::Fetch(fetch)) => self.handle_fetch_response(now, peer, fetch),
            Some(Response::FetchSnapshot(fetch)) => self.handle_fetch_snapshot_response(now, peer, fetch),
            Some(Response::AddVoter(change)) => self.handle_auto_join_response(now, peer, change),
            Some(Response::RemoveVoter(change)) => self.handle_auto_join_response(now, peer, change),
            Some(Response::UpdateVoter(update)) => self.handle_update_voter_response(now, peer, update),
            Some(Response::ApiVersions(versions)) => {
                self.handle_api_versions_response(now, peer, Some(versions))
            }
            Some(Response::DescribeQuorum(_)) => self.unexpected(peer, Fault::Other),
        }
    }

    fn handle_top_level_error(&mut self, now: Millis, peer: i32, fault: Fault) -> bool {
        match fault {
            // The voter does not support pre-vote, so become a candidate as before KIP-996.
            Fault::UnsupportedVersion if matches!(self.role, Role::Prospective(_)) => {
                self.become_candidate(now);
                true
            }
            Fault::BrokerNotAvailable => false,
            fault => {
                self.vote_undelivered(peer);
                self.unexpected(peer, fault)
            }
        }
    }

    pub(crate) fn unexpected(&mut self, peer: i32, fault: Fault) -> bool {
        self.notice(Notice::UnexpectedError { peer, code: fault.code() });
        false
    }

    /// Handles what any response may carry: a newer epoch, a leader, or an error that ends its processing.
    pub(crate) fn handle_common_response(
        &mut self,
        now: Millis,
        peer: i32,
        error: Fault,
        leader: &Leader,
    ) -> CommonOutcome {
        // The peer has heard of a leader with this node's id from another quorum. Its vote still counts.
        let is_mistaken = (leader.id, leader.epoch) == (Some(self.config.node_id), self.epoch)
            && self.leader() != leader.id;
        let leader = if is_mistaken { &Leader { id: None, epoch: leader.epoch, at: None } } else { leader };
        let endpoints = match (leader.id, &leader.at) {
            (Some(_), Some(at)) => Endpoints::single(&self.config.listener, at.clone()),
            (Some(id), None) => self.voters().endpoints(id),
            (None, _) => Endpoints::empty(),
        };
        if self.is_rival(peer) || leader.id.is_some_and(|id| self.is_rival(id)) {
            return CommonOutcome::Done(false);
        }
        if error == Fault::UnknownLeaderEpoch && leader.id.is_some() {
            self.rivals.suspect = endpoints.get(&self.config.listener).cloned();
        }
        if leader.epoch < self.epoch || error == Fault::UnknownLeaderEpoch {
            return CommonOutcome::Done(error.is_none());
        }
        let stale_view = matches!(error, Fault::FencedLeaderEpoch | Fault::NotLeaderOrFollower);
        let has_newer_view = leader.epoch > self.epoch || stale_view;
        // The leader's id may come from `quorum-state`, which has no address.
        let lacks_address = match &self.role {
            Role::Prospective(role) => role.leader_endpoints.is_empty(),
            role => matches!(role, Role::Unattached(_)),
        };
        let finds_address = lacks_address && !endpoints.is_empty();
        let is_other = leader.id != self.leader() && !self.has_proven_leader();
        let finds_leader = leader.id.is_some() && (is_other || finds_address);
        if has_newer_view || finds_leader {
            return match self.adopt(now, leader.id, leader.epoch, endpoints) {
                Ok(_) if !has_newer_view && error.is_none() => CommonOutcome::Continue,
                // Back off from a node that is not the leader and has no newer information.
                Ok(changed) => CommonOutcome::Done(changed),
                Err(_) => CommonOutcome::Done(false),
            };
        }
        match error {
            Fault::BrokerNotAvailable => CommonOutcome::Done(false),
            // The voter set is stale, or two nodes share an id. There is no other address to try.
            Fault::InvalidVoterKey => CommonOutcome::Done(false),
            Fault::InvalidRequest => CommonOutcome::Done(self.unexpected(peer, error)),
            _ => CommonOutcome::Continue,
        }
    }
}
