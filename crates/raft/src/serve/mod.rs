//! Inbound requests, one file per family. Every request gets exactly one reply, now or later.

mod describe;
mod election;
mod fetch;
mod snapshot;
mod upgrade;
mod voters;

use ottla_base::ids::LeaderEpoch;

use crate::node::Node;
use crate::{Effect, Endpoints, Fault, Millis, Notice, ReplicaKey, Request, RequestId, Response};

impl Node {
    /// Handles a request from a peer, a client or a tool. The response is an [`Effect::Reply`] with the same
    /// `request`. It reports the leader's endpoint on `listener`, the listener that received the request.
    /// With a single listener, pass [`Config::listener`](crate::Config::listener).
    pub fn handle_request(&mut self, now: Millis, request: RequestId, listener: &str, body: Request) {
        match body {
            Request::Vote(vote) => self.serve_vote(now, request, listener, vote),
            Request::BeginQuorumEpoch(begin) => self.serve_begin(now, request, listener, begin),
            Request::EndQuorumEpoch(end) => self.serve_end(now, request, listener, end),
            Request::Fetch(fetch) => self.serve_fetch(now, request, listener, fetch),
            Request::FetchSnapshot(fetch) => self.serve_fetch_snapshot(now, request, listener, fetch),
            Request::DescribeQuorum => self.serve_describe(now, request, listener),
            Request::AddVoter(add) => self.serve_add_voter(now, request, add),
            Request::RemoveVoter(remove) => self.serve_remove_voter(now, request, remove),
            Request::UpdateVoter(update) => self.serve_update_voter(now, request, listener, update),
            Request::ApiVersions => self.reply(request, Response::Refused(Fault::InvalidRequest)),
        }
        self.drive(now);
    }

    /// Drops the parked fetch of a client that has disconnected, without a reply. This is optional.
    pub fn forget_request(&mut self, request: RequestId) {
        if let crate::Role::Leader(role) = &mut self.role {
            role.parked.retain(|parked| parked.request != request);
        }
    }

    pub(crate) fn reply(&mut self, request: RequestId, response: Response) {
        self.effects.push_back(Effect::Reply { request, response, read: None });
    }

    pub(crate) fn is_other_cluster(&self, cluster_id: &Option<String>) -> bool {
        cluster_id.as_ref().is_some_and(|id| *id != self.config.cluster_id)
    }

    /// Returns the error for a request from a leader or a candidate of another cluster or quorum.
    fn refusal(&self, cluster_id: &Option<String>, sender: i32) -> Option<Fault> {
        match self.is_other_cluster(cluster_id) {
            true => Some(Fault::InconsistentClusterId),
            false => self.is_rival(sender).then_some(Fault::InconsistentVoterSet),
        }
    }

    /// Validates a request between voters: the sender's epoch must not be stale.
    fn check_voter_request(&self, sender: i32, epoch: LeaderEpoch) -> Fault {
        if epoch < self.epoch {
            Fault::FencedLeaderEpoch
        } else if sender < 0 {
            Fault::InvalidRequest
        } else {
            Fault::None
        }
    }

    /// Validates a request to the leader: this node must lead exactly this epoch and not be shutting down.
    fn check_leader_request(&self, epoch: LeaderEpoch) -> Fault {
        if epoch < self.epoch {
            Fault::FencedLeaderEpoch
        } else if epoch > self.epoch {
            Fault::UnknownLeaderEpoch
        } else if !self.is_leader() {
            Fault::NotLeaderOrFollower
        } else if self.is_stopping() {
            Fault::BrokerNotAvailable
        } else {
            Fault::None
        }
    }

    /// Returns whether the request is addressed to this replica. A request without a voter key always is.
    fn is_addressed_here(&self, voter: &Option<ReplicaKey>) -> bool {
        voter.as_ref().is_none_or(|voter| voter.covers(&self.config.key()))
    }

    /// Returns whether `leader` in `epoch` agrees with this node's state. An epoch has at most one leader.
    pub(crate) fn is_consistent(&self, leader: Option<i32>, epoch: LeaderEpoch) -> bool {
        match leader {
            None => true,
            Some(id) if id == self.config.node_id => epoch <= self.epoch && self.leader() == Some(id),
            Some(id) => epoch != self.epoch || self.leader() == Some(id) || !self.has_proven_leader(),
        }
    }

    /// Returns whether this node has led its epoch, or fetched from that leader. Any other may be the leader of another quorum.
    pub(crate) fn has_proven_leader(&self) -> bool {
        self.leader().is_some_and(|id| id == self.config.node_id || self.trusted == Some((id, self.epoch)))
    }

    /// Adopts a newer epoch, a newly discovered leader or more of its endpoints (Kafka's `maybeTransition`).
    /// Returns whether anything changed. An inconsistent leader is rejected with a notice.
    pub(crate) fn adopt(
        &mut self,
        now: Millis,
        leader: Option<i32>,
        epoch: LeaderEpoch,
        endpoints: Endpoints,
    ) -> Result<bool, Fault> {
        if !self.is_consistent(leader, epoch) {
            let known = self.leader();
            self.notice(Notice::TwoLeaders { claimed: leader, known, epoch });
            return Err(Fault::InvalidRequest);
        }
        let known_addresses = self.role.leader_endpoints(&self.config.endpoints).len();
        match leader {
            Some(leader) if epoch > self.epoch => {
                if endpoints.is_empty() {
                    self.become_unattached(now, epoch, Some(leader));
                } else {
                    self.become_follower(now, epoch, leader, endpoints);
                }
            }
            None if epoch > self.epoch => self.become_unattached(now, epoch, None),
            Some(leader)
                if epoch == self.epoch
                    && leader != self.config.node_id
                    && endpoints.len() > if self.leader() == Some(leader) { known_addresses } else { 0 } =>
            {
                self.become_follower(now, epoch, leader, endpoints);
            }
            _ => return Ok(false),
        }
        Ok(true)
    }
}
