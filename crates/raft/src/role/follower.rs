//! Follower: fetches from a known leader. A voter starts an election when its fetch timeout expires.

use crate::comparison::Comparison;
use crate::message::{
    AddVoterRequest, FetchRequest, FetchSnapshotRequest, RemoveVoterRequest, UpdateVoterRequest,
};
use crate::node::Node;
use crate::role::Role;
use crate::{Destination, Endpoints, HostPort, Millis, NEVER, ReplicaKey, Request, SnapshotId};

/// The stagger between two voters' early elections: enough for a pre-vote and a vote, including their disk
/// writes.
pub(crate) const EARLY_STEP_MS: Millis = 40;

/// A snapshot download in progress.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Download {
    /// The snapshot's id.
    pub id: SnapshotId,
    /// The number of bytes received.
    pub position: u64,
    /// Whether the download is complete and the caller is installing it.
    pub installing: bool,
}

/// A follower's state (Kafka's `FollowerState`).
#[derive(Clone, Debug)]
pub struct Follower {
    /// The leader.
    pub leader: i32,
    /// The leader's endpoints.
    pub endpoints: Endpoints,
    /// The candidate that this node voted for in this epoch.
    pub voted: Option<ReplicaKey>,
    /// The expiry of the fetch timeout.
    pub fetch_until: Millis,
    /// The next time to check whether this node's voter entry needs an update.
    pub update_voter_at: Millis,
    /// Whether a fetch from this leader has succeeded.
    pub has_fetched: bool,
    /// Whether this leader has been sent this node's directory id and versions (`kraft.version` 0).
    pub has_updated_leader: bool,
    /// Snapshot being fetched.
    pub download: Option<Download>,
    /// The address of the last fetch, if that succeeded, and until when that counts. Otherwise another process may be listening there, so the
    /// logs are compared again.
    pub(crate) verified_at: Option<(HostPort, Millis)>,
    pub(crate) comparison: Option<Comparison>,
}

/// The last Fetch or FetchSnapshot request of a node.
#[derive(Clone, Debug)]
pub(crate) struct SentFetch {
    pub(crate) correlation: u64,
    pub(crate) at: HostPort,
    /// Whether it only compares the logs.
    pub(crate) is_comparison: bool,
}

impl Node {
    /// Reports that a peer refuses connections, so its process is probably down.
    ///
    /// A follower of that peer then grants pre-votes and starts an election soon, without waiting for the
    /// fetch timeout. Voters do so in id order with some jitter, to avoid a split vote. The report is only a
    /// hint: if the leader is alive, the voters in contact with it reject the pre-vote.
    pub fn handle_peer_refused(&mut self, now: Millis, peer: i32) {
        let wait = self.early_election_delay(Some(peer));
        let from = now.max(self.free_to_vote_at());
        let longest = self.voters().len() as Millis * EARLY_STEP_MS;
        if self.config.early_election
            && let Role::Follower(role) = &mut self.role
            && role.leader == peer
        {
            role.has_fetched = false;
            // Repeated hints do not move the deadline.
            if role.fetch_until > from + longest {
                role.fetch_until = from + wait;
            }
        }
        self.drive(now);
    }

    /// Postpones the election a little when a leader falls silent, and returns whether it did. Its followers had their last
    /// response at the same moment, so they would split the vote.
    fn stagger_election(&mut self, now: Millis) -> bool {
        let leader = match &self.role {
            Role::Follower(role) if role.has_fetched && self.config.early_election => role.leader,
            _ => return false,
        };
        let wait = self.early_election_delay(Some(leader));
        if let Role::Follower(role) = &mut self.role {
            role.has_fetched = false;
            role.fetch_until = now + wait;
        }
        true
    }

    /// Returns this voter's delay before an early election, which lets lower ids (except `gone`) go first.
    pub(crate) fn early_election_delay(&mut self, gone: Option<i32>) -> Millis {
        let own = self.config.node_id;
        let rank = self.voters().ids().filter(|id| Some(*id) != gone && *id < own).count() as Millis;
        rank * EARLY_STEP_MS + self.random.below(EARLY_STEP_MS / 2)
    }

    pub(crate) fn drive_follower(&mut self, now: Millis) -> Millis {
        let Role::Follower(role) = &self.role else { return now };
        let (fetch_until, update_at) = (role.fetch_until.max(self.free_to_vote_at()), role.update_voter_at);
        if self.is_stopping() {
            return self.stop_deadline();
        }
        if !self.is_voter() {
            return match self.join_request() {
                Some(request) if now >= update_at => self.send_voter_update(now, request),
                Some(_) => self.fetch_from_best(now).min(update_at),
                None => self.fetch_from_best(now),
            };
        }
        if now >= fetch_until {
            if !self.stagger_election(now) {
                self.become_prospective(now);
            }
            return now;
        }
        let wake = match self.update_request() {
            Some(request) if now >= update_at => self.send_voter_update(now, request),
            Some(_) => self.fetch_from_best(now).min(update_at),
            None => {
                if now >= update_at {
                    self.postpone_voter_update(now);
                }
                self.fetch_from_best(now)
            }
        };
        wake.min(fetch_until)
    }

    /// Returns an UpdateRaftVoter request if the leader's entry for this voter may be outdated.
    fn update_request(&self) -> Option<Request> {
        let Role::Follower(role) = &self.role else { return None };
        let own = self.config.voter();
        let wanted = if self.kraft_version() >= 1 {
            self.voters().needs_update(&own)
        } else {
            !role.has_updated_leader
        };
        wanted.then(|| {
            Request::UpdateVoter(UpdateVoterRequest {
                cluster_id: Some(self.config.cluster_id.clone()),
                epoch: self.epoch,
                voter: own,
            })
        })
    }

    /// Returns the AddRaftVoter or RemoveRaftVoter request that auto-join needs next, if any.
    fn join_request(&self) -> Option<Request> {
        if !self.config.auto_join || !self.config.can_become_voter || self.kraft_version() < 1 {
            return None;
        }
        let cluster_id = Some(self.config.cluster_id.clone());
        Some(match self.voters().get(self.config.node_id) {
            // The voter with this node id and its previous directory id must be removed first.
            Some(old) => Request::RemoveVoter(RemoveVoterRequest { cluster_id, voter: old.key }),
            None => Request::AddVoter(AddVoterRequest {
                cluster_id,
                timeout_ms: self.config.request_timeout_ms.min(i64::from(i32::MAX)) as i32,
                voter: self.config.key(),
                endpoints: self.config.endpoints.clone(),
                ack_when_committed: false,
            }),
        })
    }

    fn send_voter_update(&mut self, now: Millis, request: Request) -> Millis {
        let Some(leader) = self.leader_destination() else { return NEVER };
        let (sent, wake) = self.try_send(now, leader, |_| request);
        if sent {
            self.postpone_voter_update(now);
        }
        wake
    }

    pub(crate) fn postpone_voter_update(&mut self, now: Millis) {
        let period = self.config.fetch_timeout_ms;
        if let Role::Follower(role) = &mut self.role {
            role.update_voter_at = now + period;
        }
    }

    pub(crate) fn leader_destination(&self) -> Option<Destination> {
        let Role::Follower(role) = &self.role else { return None };
        let at = role.endpoints.get(&self.config.listener)?;
        Some(Destination { id: role.leader, at: at.clone() })
    }

    /// Fetches from the leader, or from a bootstrap server if the leader does not respond.
    fn fetch_from_best(&mut self, now: Millis) -> Millis {
        // The leader treats a fetch offset as durable, so fetched records must be flushed, and a snapshot
        // installed, before the next fetch.
        let Role::Follower(role) = &self.role else { return now };
        if role.download.is_some_and(|download| download.installing) || self.is_flush_owed() {
            return NEVER;
        }
        let Some(leader) = self.leader_destination() else { return self.fetch_from_bootstrap(now) };
        if self.connections.has_timed_out(leader.id, now) {
            self.connections.reset(leader.id);
            return self.fetch_from_bootstrap(now);
        }
        if self.connections.is_backing_off(leader.id, now) {
            return self.fetch_from_bootstrap(now).min(self.connections.ready_at(leader.id));
        }
        if let Some(until) = self.connections.in_flight_until(now) {
            return until;
        }
        self.send_fetch(now, leader, Node::fetch_request)
    }

    /// Sends `request`, or first compares the logs. Returns when to try again.
    fn send_fetch(&mut self, now: Millis, to: Destination, request: fn(&Node) -> Request) -> Millis {
        let ready = self.connections.ready_at(to.id);
        if ready > now {
            return ready;
        }
        let (at, fresh) = (to.at.clone(), Comparison::new(self, self.epoch));
        let comparison = match &mut self.role {
            _ if self.log.end() == 0 => None,
            Role::Follower(role) => match role.verified_at.take_if(|it| it.0 == at) {
                Some((_, until)) if now < until => None,
                _ => Some(*role.comparison.get_or_insert(fresh)),
            },
            _ => Some(fresh),
        };
        let (_, wake) =
            self.try_send(now, to, |node| comparison.map_or_else(|| request(node), |it| it.request(node)));
        self.last_fetch =
            Some(SentFetch { correlation: self.correlation, at, is_comparison: comparison.is_some() });
        wake
    }

    /// Fetches from a bootstrap server. Even an error response names the leader.
    pub(crate) fn fetch_from_bootstrap(&mut self, now: Millis) -> Millis {
        if self.is_flush_owed() {
            return NEVER;
        }
        let (own, listener) = (self.config.node_id, &self.config.listener);
        let voters = self.voters().clone();
        let known = voters.iter().filter(|voter| voter.key.id != own).filter_map(|voter| {
            Some(Destination { id: voter.key.id, at: voter.endpoints.get(listener)?.clone() })
        });
        match self.connections.bootstrap_server(now, &mut self.random, known) {
            Ok(server) => self.send_fetch(now, server, Node::plain_fetch_request),
            Err(wake) => wake,
        }
    }

    /// Returns the key in this node's fetches. A broker leaves out a directory id that would make it count as a voter.
    fn fetcher_key(&self) -> ReplicaKey {
        let is_listed = self.voters().contains(&self.key()) && !self.is_voter();
        ReplicaKey { directory: self.key().directory.filter(|_| !is_listed), ..self.key() }
    }

    fn fetch_request(&self) -> Request {
        let Role::Follower(Follower { download: Some(download), .. }) = &self.role else {
            return self.plain_fetch_request();
        };
        Request::FetchSnapshot(FetchSnapshotRequest {
            cluster_id: Some(self.config.cluster_id.clone()),
            replica: self.fetcher_key(),
            epoch: self.epoch,
            snapshot: download.id,
            position: download.position as i64,
            max_bytes: self.config.fetch_snapshot_max_bytes,
        })
    }

    fn plain_fetch_request(&self) -> Request {
        Request::Fetch(FetchRequest {
            cluster_id: Some(self.config.cluster_id.clone()),
            replica: self.fetcher_key(),
            epoch: self.epoch,
            offset: self.log.end(),
            last_epoch: self.log.last_epoch(),
            high_watermark: self.high_watermark.unwrap_or(-1),
            max_wait_ms: self.config.fetch_max_wait_ms,
            max_bytes: self.config.fetch_max_bytes,
        })
    }
}
