//! Leader: appends, serves fetches, advances the high watermark, and resigns when a majority stops fetching.

use std::collections::{BTreeMap, BTreeSet};

use ottla_base::ids::Offset;
use ottla_base::mutant;

use crate::message::{BeginEpochRequest, FetchRequest};
use crate::node::Node;
use crate::role::addresses::AddressCheck;
use crate::role::{Reads, Role};
use crate::watermark::{Progress, majority_offset};
use crate::{Effect, Endpoints, Millis, NEVER, Notice, ReplicaKey, Request, RequestId, VoterSet, invariants};

/// Observers that have not fetched for this long are forgotten (a constant of Kafka).
const OBSERVER_SESSION_MS: Millis = 300_000;
/// A would-be voter must have fetched within this time.
const CAUGHT_UP_WITHIN_MS: Millis = 3_600_000;

/// A Fetch request that waits for data (in Kafka's fetch purgatory).
#[derive(Clone, Debug)]
pub struct ParkedFetch {
    /// The request's id.
    pub request: RequestId,
    /// Listener it came in on.
    pub listener: String,
    /// The request.
    pub fetch: FetchRequest,
    /// The deadline for an empty response.
    pub until: Millis,
}

/// An AddRaftVoter request in progress.
#[derive(Clone, Debug)]
pub struct Adding {
    /// The request's id, or `None` once the response is sent.
    pub request: Option<RequestId>,
    /// The new voter.
    pub voter: ReplicaKey,
    /// The new voter's endpoints.
    pub endpoints: Endpoints,
    /// Whether to respond only after the commit.
    pub ack_when_committed: bool,
    /// Offset of the voters record, once appended.
    pub appended: Option<Offset>,
    /// The request's deadline.
    pub until: Millis,
}

/// A RemoveRaftVoter request in progress.
#[derive(Clone, Debug)]
pub struct Removing {
    /// The request's id.
    pub request: RequestId,
    /// Offset of the voters record.
    pub appended: Offset,
    /// The request's deadline.
    pub until: Millis,
}

/// A leader's state (Kafka's `LeaderState`).
#[derive(Clone, Debug)]
pub struct Leader {
    /// Offset of this epoch's first record.
    pub epoch_start: Offset,
    /// Voters that elected it.
    pub granting: Vec<i32>,
    /// The high watermark, unknown until a record of this epoch is committed.
    pub high_watermark: Option<Offset>,
    /// Voters by id, itself included while it is one.
    pub voters: BTreeMap<i32, Progress>,
    /// The non-voters that fetch.
    pub observers: BTreeMap<ReplicaKey, Progress>,
    /// The voters that have fetched since the check-quorum timer started.
    pub(crate) heard: BTreeSet<i32>,
    pub(crate) check_quorum_at: Millis,
    pub(crate) begin_at: Millis,
    /// The voter addition in progress. Only one voter change runs at a time.
    pub adding: Option<Adding>,
    /// The voter removal in progress.
    pub removing: Option<Removing>,
    /// At `kraft.version` 0, the static voters with the directory ids and versions that they reported. An
    /// upgrade needs them.
    pub volatile_voters: Option<VoterSet>,
    /// An upgrade of `kraft.version` was appended.
    pub upgrading: Option<i16>,
    /// Whether to resign at the next poll.
    pub resign_requested: bool,
    pub(crate) address_checks: BTreeMap<i32, AddressCheck>,
    pub(crate) parked: Vec<ParkedFetch>,
    pub(crate) reads: Reads,
}

impl Leader {
    /// The replica's record, found among voters or observers; a new observer if it was unknown.
    pub(crate) fn progress(&mut self, key: ReplicaKey) -> &mut Progress {
        match self.voters.get(&key.id) {
            Some(voter) if voter.key.covers(&key) => self.voters.get_mut(&key.id).expect("looked up above"),
            _ => self.observers.entry(key).or_insert_with(|| Progress::unknown(key, Endpoints::empty())),
        }
    }

    pub(crate) fn is_voter(&self, key: &ReplicaKey) -> bool {
        self.voters.get(&key.id).is_some_and(|voter| voter.key.covers(key))
    }

    /// Applies a new voter set. Replicas keep their progress as they move between voters and observers.
    pub(crate) fn sync_voters(&mut self, set: &VoterSet) {
        let mut old = std::mem::take(&mut self.voters);
        for voter in set.iter() {
            let known = match old.get(&voter.key.id) {
                Some(progress) if progress.key.covers(&voter.key) => old.remove(&voter.key.id),
                _ => self.observers.remove(&voter.key),
            };
            let mut progress = known.unwrap_or_else(|| Progress::unknown(voter.key, Endpoints::empty()));
            progress.key = voter.key;
            progress.endpoints = voter.endpoints.clone();
            self.voters.insert(voter.key.id, progress);
        }
        for (_, mut progress) in old {
            progress.endpoints = Endpoints::empty();
            self.observers.entry(progress.key).or_insert(progress);
        }
    }

    /// Records a valid fetch, and resets the check-quorum timer once a majority has fetched.
    pub(crate) fn record_voter_fetch(&mut self, key: &ReplicaKey, local: i32, now: Millis, timeout: Millis) {
        if key.id != local && self.is_voter(key) {
            self.heard.insert(key.id);
        }
        let needed = self.voters.len() / 2 + 1 - usize::from(self.voters.contains_key(&local));
        if self.heard.len() >= needed {
            self.heard.clear();
            self.check_quorum_at = now + timeout;
        }
    }

    pub(crate) fn forget_silent_observers(&mut self, now: Millis, local: ReplicaKey) {
        self.observers.retain(|key, progress| {
            *key == local || progress.last_fetch.is_some_and(|at| now - at < OBSERVER_SESSION_MS)
        });
    }

    /// Returns whether this observer has caught up at least once and has fetched within the last hour.
    pub(crate) fn is_caught_up(&self, key: &ReplicaKey, now: Millis) -> bool {
        self.observers.get(key).is_some_and(|progress| {
            progress.last_caught_up.is_some()
                && progress.last_fetch.is_some_and(|at| at > now - CAUGHT_UP_WITHIN_MS)
        })
    }

    /// Returns the voters other than `local`, most up to date first.
    pub(crate) fn successors(&self, local: ReplicaKey) -> Vec<ReplicaKey> {
        let mut others: Vec<&Progress> =
            self.voters.values().filter(|voter| !voter.key.covers(&local)).collect();
        others.sort_by_key(|voter| std::cmp::Reverse(voter.end_offset));
        others.into_iter().map(|voter| voter.key).collect()
    }
}

impl Node {
    /// 1.5 x the fetch timeout, as Kafka has it.
    pub(crate) fn check_quorum_timeout(&self) -> Millis {
        self.config.fetch_timeout_ms * 3 / 2
    }

    pub(crate) fn drive_leader(&mut self, now: Millis) -> Millis {
        let begin_period = self.config.fetch_timeout_ms / 2;
        let Role::Leader(role) = &mut self.role else { return now };
        let alone = role.voters.len() == 1 && role.voters.contains_key(&self.config.node_id);
        let quorum_lost = !alone && now >= role.check_quorum_at;
        if self.stopping.is_some() || role.resign_requested || quorum_lost {
            if quorum_lost {
                let silent_ms = self.check_quorum_timeout();
                self.notice(Notice::QuorumLost { silent_ms, epoch: self.epoch });
            }
            self.become_resigned(now);
            return now;
        }
        let mut wake = if alone { NEVER } else { role.check_quorum_at };
        if alone {
            role.begin_at = now;
        } else if now >= role.begin_at {
            role.begin_at = now + begin_period;
            self.announce(now, begin_period);
        }
        let Role::Leader(role) = &self.role else { return now };
        if !alone {
            wake = wake.min(role.begin_at);
        }
        self.complete_parked_fetches(now, |parked| parked.until <= now);
        self.expire_changes(now);
        wake = wake.min(self.drive_reads(now)).min(self.drive_address_checks(now));
        let Role::Leader(role) = &self.role else { return now };
        wake = role.parked.iter().map(|parked| parked.until).fold(wake, Millis::min);
        wake = role.adding.iter().map(|adding| adding.until).fold(wake, Millis::min);
        role.removing.iter().map(|removing| removing.until).fold(wake, Millis::min)
    }

    /// BeginQuorumEpoch to the voters that have not fetched for a while.
    fn announce(&mut self, now: Millis, period: Millis) {
        let Role::Leader(role) = &self.role else { return };
        let local = self.config.node_id;
        let silent: Vec<ReplicaKey> = role
            .voters
            .values()
            .filter(|voter| voter.key.id != local && voter.last_fetch.is_none_or(|at| now - at >= period))
            .map(|voter| voter.key)
            .collect();
        for voter in silent {
            let request = Request::BeginQuorumEpoch(self.begin_request(voter));
            self.send_to_voter(now, voter.id, request);
        }
    }

    pub(crate) fn begin_request(&self, voter: ReplicaKey) -> BeginEpochRequest {
        BeginEpochRequest {
            cluster_id: Some(self.config.cluster_id.clone()),
            voter: Some(voter),
            leader_id: self.config.node_id,
            epoch: self.epoch,
            endpoints: self.config.endpoints.clone(),
        }
    }

    /// Recomputes the high watermark after a flush, a fetch or a change of voters.
    pub(crate) fn advance_watermark(&mut self, now: Millis) {
        let (local, flushed) = (self.config.key(), self.log.flushed());
        let Role::Leader(role) = &mut self.role else { return };
        role.progress(local).end_offset = Some(flushed);
        let observers = role.observers.values().filter(|_| mutant::is("count-observers"));
        let Some(mut reached) = majority_offset(role.voters.values().chain(observers)) else { return };
        if mutant::is("commit-before-majority") {
            reached = role.voters.values().filter_map(|voter| voter.end_offset).max().unwrap_or(reached);
        }
        // Only a record of the current epoch can advance the high watermark (Raft paper, 5.4.2). A lower
        // value results from a voter change and is ignored.
        let own_epoch = reached > role.epoch_start || mutant::is("commit-old-epoch");
        if !own_epoch || role.high_watermark.is_some_and(|known| reached <= known) {
            return;
        }
        if !mutant::is("commit-before-majority") && !mutant::is("count-observers") {
            invariants::majority_holds(reached, role.voters.values());
        }
        role.high_watermark = Some(reached);
        self.set_high_watermark(reached);
        self.changes_committed(now);
        self.complete_parked_fetches(now, |_| true);
    }

    /// Completes the parked fetches that `due` selects.
    pub(crate) fn complete_parked_fetches(&mut self, _now: Millis, due: impl Fn(&ParkedFetch) -> bool) {
        let Role::Leader(role) = &mut self.role else { return };
        let (ready, parked): (Vec<_>, Vec<_>) = role.parked.drain(..).partition(due);
        role.parked = parked;
        for fetch in ready {
            let (response, read) = self.fetch_response(&fetch.fetch, &fetch.listener);
            self.effects.push_back(Effect::Reply { request: fetch.request, response, read });
        }
    }
}
