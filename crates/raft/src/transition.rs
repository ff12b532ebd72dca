//! Role transitions (Kafka's `QuorumState`). A durable transition is persisted before any message that
//! depends on it is sent.

use std::mem;

use ottla_base::ids::LeaderEpoch;
use ottla_base::mutant;

use crate::message::{ChangeResponse, Response};
use crate::node::Node;
use crate::role::{
    Candidate, EARLY_STEP_MS, Follower, Leader, Prospective, Reads, Resigned, Role, Tally, Unattached,
};
use crate::watermark::Progress;
use crate::{
    Body, Control, Effect, Election, Endpoints, Fault, HostPort, LeaderAndEpoch, Millis, NEVER, ReplicaKey,
    invariants,
};

impl Node {
    /// Picks the role to start in from `quorum-state` (KIP-595, as amended by KIP-996).
    pub(crate) fn restore_role(&mut self, election: Option<Election>, now: Millis) {
        let log_epoch = self.log.last_epoch();
        let stored = election.filter(|stored| stored.epoch >= log_epoch && !mutant::is("epoch-forgotten"));
        let epoch = stored.as_ref().map_or(log_epoch, |stored| stored.epoch);
        let (leader, voted) = stored.map_or((None, None), |stored| (stored.leader, stored.voted));
        self.epoch = epoch;
        let local = self.key();
        let election_at = self.election_deadline(now);
        if leader == Some(local.id) && !mutant::is("resumes-lead") {
            // The node led this epoch before the restart, so it must neither vote in it nor reuse its
            // offsets.
            let unacknowledged = self.voters().ids().filter(|id| *id != local.id).collect();
            self.role = Role::Resigned(Resigned { unacknowledged, successors: Vec::new(), election_at });
        } else if (voted.is_some_and(|voted| voted.covers(&local)) || leader == Some(local.id))
            && self.is_voter()
            && self.may_vote()
            && !self.is_copy
        {
            let tally = Tally::new(self.voters(), local.id);
            self.role = Role::Candidate(Candidate { tally, election_at });
        } else {
            let endpoints = leader.map(|id| self.voters().endpoints(id)).unwrap_or_default();
            self.role = match leader {
                Some(leader) if !endpoints.is_empty() => self.new_follower(now, leader, endpoints, voted),
                _ => {
                    let election_at = self.first_election(now, election_at);
                    Role::Unattached(Unattached { leader, voted, election_at })
                }
            };
        }
        self.persist();
        self.announce_leader();
        if self.is_only_voter() && !matches!(self.role, Role::Candidate(_)) {
            self.become_prospective(now);
        } else if let Role::Candidate(role) = &self.role
            && role.tally.is_won()
        {
            self.become_leader(now);
        }
    }

    fn persist(&mut self) {
        self.effects.push_back(Effect::PersistElection(self.election()));
    }

    /// Returns the first election time of a node that starts without a leader. Unlike Kafka, it need not wait
    /// for a timeout: if a leader exists, the voters in contact with it reject the pre-vote and name it.
    /// Nodes that start together therefore elect a leader quickly.
    fn first_election(&mut self, now: Millis, regular_deadline: Millis) -> Millis {
        if !self.config.early_start {
            return regular_deadline;
        }
        // Leave time to discover an existing leader.
        now + EARLY_STEP_MS + self.early_election_delay(None)
    }

    /// Returns a random time in [T, 2T) from now, where T is the election timeout.
    fn election_deadline(&mut self, now: Millis) -> Millis {
        let timeout = self.config.election_timeout_ms;
        now + timeout + self.random.below(timeout)
    }

    fn new_follower(
        &self,
        now: Millis,
        leader: i32,
        endpoints: Endpoints,
        voted: Option<ReplicaKey>,
    ) -> Role {
        Role::Follower(Follower {
            leader,
            endpoints,
            voted,
            fetch_until: now + self.config.fetch_timeout_ms,
            update_voter_at: now + self.config.fetch_timeout_ms,
            has_fetched: false,
            has_updated_leader: false,
            download: None,
            verified_at: None,
            comparison: None,
        })
    }

    /// Enters a role, persists it if `durable`, and cleans up after the old role.
    fn enter(&mut self, epoch: LeaderEpoch, role: Role, durable: bool) {
        invariants::epoch_grows(self.epoch, epoch);
        self.transitions += 1;
        self.epoch = epoch;
        let old = mem::replace(&mut self.role, role);
        self.connections.reset_all();
        if durable {
            self.persist();
        }
        match old {
            Role::Leader(old) => self.fail_leader_requests(*old),
            Role::Follower(Follower { download: Some(download), .. }) if !download.installing => {
                self.effects.push_back(Effect::AbandonSnapshot { id: download.id });
            }
            _ => {}
        }
        self.announce_leader();
    }

    /// Fails all requests that were waiting on the former leader.
    fn fail_leader_requests(&mut self, old: Leader) {
        for parked in old.parked {
            let response = self.fetch_error_response(Fault::NotLeaderOrFollower, &parked.listener);
            self.reply(parked.request, response);
        }
        let mut reads = old.reads;
        self.reject_reads(reads.take_all());
        let rejection = || ChangeResponse { error: Fault::NotLeaderOrFollower, message: None };
        if let Some(request) = old.adding.and_then(|adding| adding.request) {
            self.reply(request, Response::AddVoter(rejection()));
        }
        if let Some(removing) = old.removing {
            self.reply(removing.request, Response::RemoveVoter(rejection()));
        }
    }

    pub(crate) fn announce_leader(&mut self) {
        let epoch_start = match &self.role {
            Role::Leader(role) => Some(role.epoch_start),
            _ => None,
        };
        // A resigned leader has no successor yet, but the state machine must already see no leader.
        let leader = if matches!(self.role, Role::Resigned(_)) { None } else { self.trusted_leader() };
        let current = LeaderAndEpoch { leader, epoch: self.epoch, epoch_start };
        if current != self.announced {
            self.announced = current;
            self.effects.push_back(Effect::LeaderChanged(current));
        }
    }

    /// Becomes unattached, after a newer epoch without a reachable leader or after a failed pre-vote.
    pub(crate) fn become_unattached(&mut self, now: Millis, epoch: LeaderEpoch, leader: Option<i32>) {
        let inherited = match &self.role {
            Role::Unattached(role) => Some(role.election_at),
            Role::Candidate(role) => Some(role.election_at),
            Role::Resigned(role) => Some(role.election_at),
            // The voter set may be outdated, so leave time to fetch from the bootstrap servers.
            Role::Prospective(role)
                if now >= role.election_at && self.other_bootstrap_servers().next().is_some() =>
            {
                None
            }
            Role::Prospective(role) if !role.tally.is_lost() => Some(role.election_at),
            _ => None,
        };
        let election_at = match inherited {
            // A removed voter runs only as a last resort, so it waits longer.
            _ if !self.is_voter() && self.may_start_election() => {
                self.election_deadline(now) + 4 * self.config.election_timeout_ms
            }
            _ if !self.is_voter() => NEVER,
            Some(at) if at != NEVER => at.max(now),
            _ => self.election_deadline(now),
        };
        let voted = if epoch == self.epoch { self.role.voted(self.key()) } else { None };
        self.enter(epoch, Role::Unattached(Unattached { leader, voted, election_at }), true);
    }

    /// Returns the bootstrap servers whose addresses are not in the voter set.
    pub(crate) fn other_bootstrap_servers(&self) -> impl Iterator<Item = &HostPort> {
        let is_voter =
            |at| self.voters().iter().any(|voter| voter.endpoints.get(&self.config.listener) == Some(at));
        self.config.bootstrap.iter().filter(move |at| !is_voter(*at))
    }

    /// Becomes a follower of a leader whose endpoints are known.
    pub(crate) fn become_follower(
        &mut self,
        now: Millis,
        epoch: LeaderEpoch,
        leader: i32,
        endpoints: Endpoints,
    ) {
        invariants::not_leading(self.is_leader() && epoch == self.epoch, "follow in its own epoch");
        let voted = if epoch == self.epoch { self.role.voted(self.key()) } else { None };
        let role = self.new_follower(now, leader, endpoints, voted);
        self.enter(epoch, role, true);
    }

    /// Starts a pre-vote in the current epoch (KIP-996).
    pub(crate) fn become_prospective(&mut self, now: Millis) {
        // The leader to return to if the pre-vote fails. It is never this node, even if it led before a
        // restart.
        let leader = self.leader().filter(|leader| *leader != self.config.node_id);
        let voted = self.role.voted(self.key());
        if !self.may_vote() || self.is_unknown_to_quorum() {
            let election_at = self.election_deadline(now);
            return self.enter(
                self.epoch,
                Role::Unattached(Unattached { leader, voted, election_at }),
                false,
            );
        }
        let role = Prospective {
            leader,
            leader_endpoints: self.role.leader_endpoints(&self.config.endpoints),
            voted,
            tally: Tally::new(self.voters(), self.config.node_id),
            election_at: self.election_deadline(now),
        };
        let won = role.tally.is_won();
        self.enter(self.epoch, Role::Prospective(role), false);
        if won {
            self.become_candidate(now);
        }
    }

    /// Increments the epoch and votes for itself. The vote is persisted before the first Vote request is
    /// sent.
    pub(crate) fn become_candidate(&mut self, now: Millis) {
        invariants::keeps_its_promise(now, self.free_to_vote_at());
        let tally = Tally::new(self.voters(), self.config.node_id);
        let won = tally.is_won();
        let election_at = self.election_deadline(now);
        self.enter(self.epoch + 1, Role::Candidate(Candidate { tally, election_at }), true);
        if won {
            self.become_leader(now);
        }
    }

    /// Becomes the leader of the current epoch and appends the LeaderChange batch.
    pub(crate) fn become_leader(&mut self, now: Millis) {
        let Role::Candidate(candidate) = &self.role else { return };
        let granting = candidate.tally.granting();
        let (local, set, own) = (self.config.node_id, self.voters().clone(), self.config.voter());
        let voters = set
            .iter()
            .map(|voter| (voter.key.id, Progress::unknown(voter.key, voter.endpoints.clone())))
            .collect();
        let volatile_voters =
            if self.kraft_version() == 0 { set.with_updated_by_id(own.clone()) } else { None };
        let leader = Leader {
            epoch_start: self.log.end(),
            granting: granting.clone(),
            high_watermark: None,
            voters,
            observers: Default::default(),
            heard: Default::default(),
            check_quorum_at: now + self.check_quorum_timeout(),
            begin_at: now,
            adding: None,
            removing: None,
            volatile_voters,
            upgrading: None,
            resign_requested: false,
            address_checks: Default::default(),
            parked: Vec::new(),
            reads: Reads::default(),
        };
        self.enter(self.epoch, Role::Leader(Box::new(leader)), true);
        self.leader_found();
        (self.is_copy, self.refill) = (false, crate::doubt::Refill::Done);
        let mut first = vec![Control::LeaderChange { leader: local, voters: set.ids().collect(), granting }];
        // Write the voter set if it exists only in the bootstrap checkpoint, or if the leader's own entry is
        // outdated. A new address is checked first if other voters depend on it.
        let is_due = set.needs_update(&own) && (set.len() == 1 || self.new_address_of(&own).is_none());
        if self.kraft_version() >= 1 && (self.voters_offset() == Some(-1) || is_due) {
            first.push(Control::KraftVersion(self.kraft_version()));
            first.push(Control::Voters(set.with_updated(own).filter(|_| is_due).unwrap_or(set)));
        }
        self.append(now, Body::Control(first));
    }

    /// Forgets what kept the voters from electing a leader.
    pub(crate) fn leader_found(&mut self) {
        self.detours.clear();
        self.misaddressed.clear();
        self.voter_logs.clear();
    }

    /// Resigns without changing the epoch. Nothing is persisted: `quorum-state` still names this node as the
    /// leader.
    pub(crate) fn become_resigned(&mut self, now: Millis) {
        let (local, key) = (self.config.node_id, self.key());
        let Role::Leader(leader) = &self.role else { return };
        let successors = leader.successors(key);
        let unacknowledged = self.voters().ids().filter(|id| *id != local).collect();
        let election_at = self.election_deadline(now);
        self.enter(self.epoch, Role::Resigned(Resigned { unacknowledged, successors, election_at }), false);
    }
}
