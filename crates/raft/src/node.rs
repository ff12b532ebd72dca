//! The Raft state machine of one replica.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use ottla_base::ids::{LeaderEpoch, Offset};
use ottla_base::random::Random;

use crate::connections::Connections;
use crate::message::Leader as LeaderInfo;
use crate::outcome::{NotLeader, Proposed, RestoreError, Restored, SnapshotContent};
use crate::rivals::Rivals;
use crate::role::{Role, SentFetch};
use crate::{
    Append, Body, Config, Control, Destination, Effect, Election, Endpoints, History, HostPort,
    LeaderAndEpoch, LogView, Millis, NEVER, Notice, ReadId, ReplicaKey, Request, SnapshotId, VoterSet,
    invariants,
};

/// One replica of a replicated log as a state machine (Kafka's `KafkaRaftClient`). The [crate
/// documentation](crate) has the calling contract.
#[derive(Debug)]
pub struct Node {
    pub(crate) config: Config,
    pub(crate) random: Random,
    pub(crate) epoch: LeaderEpoch,
    pub(crate) role: Role,
    pub(crate) log: LogView,
    voters: History<VoterSet>,
    kraft_versions: History<i16>,
    electorates: History<Vec<i32>>,
    /// See [`Restored::committed`].
    committed_before: Offset,
    /// The last leader whose log was found to continue this node's, and its epoch.
    pub(crate) trusted: Option<(i32, LeaderEpoch)>,
    pub(crate) rivals: Rivals,
    pub(crate) connections: Connections,
    pub(crate) last_fetch: Option<SentFetch>,
    /// For each voter, how many of its possible addresses have failed since there was a leader.
    pub(crate) detours: BTreeMap<i32, usize>,
    pub(crate) misaddressed: BTreeSet<i32>,
    pub(crate) high_watermark: Option<Offset>,
    pub(crate) effects: VecDeque<Effect>,
    pub(crate) correlation: u64,
    pub(crate) completed_reads: VecDeque<(ReadId, Result<Offset, NotLeader>)>,
    flush: Option<(u64, Offset)>,
    flush_token: u64,
    pub(crate) announced: LeaderAndEpoch,
    pub(crate) transitions: u64,
    pub(crate) stopping: Option<Millis>,
    /// The expiry of the lease granted to a leader; see [`Self::promise`].
    pub(crate) promised_until: Millis,
    /// See [`Self::new_abstaining`].
    pub(crate) is_abstaining: bool,
    pub(crate) is_copy: bool,
    pub(crate) refill: crate::doubt::Refill,
    /// Whether this node has voted for an empty log, as the voters of a new quorum do.
    pub(crate) is_founder: bool,
    /// The last epoch and end offset of each voter's log, from its Vote requests since there was a leader.
    pub(crate) voter_logs: BTreeMap<i32, (LeaderEpoch, Offset)>,
    stopped: bool,
    wake_at: Millis,
}

impl Node {
    /// Creates a node from its restored state. Poll its effects right away: a single voter elects itself
    /// here. `seed` randomizes its timeouts, and should differ between nodes.
    ///
    /// # Errors
    /// The directory id is nil, or no snapshot covers the start of the log.
    pub fn new(config: Config, restored: Restored, now: Millis, seed: u64) -> Result<Node, RestoreError> {
        Node::restore(config, restored, now, seed, false)
    }

    /// Like [`Node::new`], for a node that has lost records or its vote. It neither votes nor starts an election until it has all
    /// that a leader has committed. Keep creating it this way until [`Node::is_abstaining`] is false and the log is flushed.
    pub fn new_abstaining(
        config: Config,
        restored: Restored,
        now: Millis,
        seed: u64,
    ) -> Result<Node, RestoreError> {
        Node::restore(config, restored, now, seed, true)
    }

    /// Returns whether the node still [abstains](Node::new_abstaining).
    pub fn is_abstaining(&self) -> bool {
        self.is_abstaining
    }

    fn restore(
        config: Config,
        restored: Restored,
        now: Millis,
        seed: u64,
        is_abstaining: bool,
    ) -> Result<Node, RestoreError> {
        let Restored { election, log, voters, kraft_versions, electorates, committed, is_copy } = restored;
        if config.directory_id.is_nil() {
            return Err(RestoreError::NoDirectoryId);
        }
        log.check_snapshot()?;
        let mut node = Node {
            connections: Connections::new(&config),
            refill: if log.end() == 0 { crate::doubt::Refill::Due } else { crate::doubt::Refill::Done },
            random: Random::new(seed),
            epoch: 0,
            role: Role::Unattached(crate::role::Unattached { leader: None, voted: None, election_at: NEVER }),
            log,
            voters,
            kraft_versions,
            electorates,
            committed_before: committed,
            trusted: None,
            rivals: Rivals::default(),
            last_fetch: None,
            detours: BTreeMap::new(),
            misaddressed: BTreeSet::new(),
            high_watermark: None,
            effects: VecDeque::new(),
            correlation: 0,
            completed_reads: VecDeque::new(),
            flush: None,
            flush_token: 0,
            announced: LeaderAndEpoch { leader: None, epoch: -1, epoch_start: None },
            transitions: 0,
            stopping: None,
            promised_until: Millis::MIN,
            is_abstaining,
            is_copy,
            is_founder: false,
            voter_logs: BTreeMap::new(),
            stopped: false,
            wake_at: NEVER,
            config,
        };
        node.restore_role(election, now);
        node.drive(now);
        Ok(node)
    }

    /// Returns the next effect. Call it after every input until it returns `None`, and finish each effect
    /// before the next call. A flush comes last and covers everything appended since the previous one.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        if let Some(effect) = self.effects.pop_front() {
            return Some(effect);
        }
        if self.flush.is_none() && self.is_flush_owed() {
            self.flush_token += 1;
            let up_to = self.log.end();
            self.flush = Some((self.flush_token, up_to));
            return Some(Effect::Flush { token: self.flush_token, up_to });
        }
        None
    }

    /// Returns the deadline for calling [`Self::handle_timeout`], or [`NEVER`] if no timer is running.
    /// Any input can change it.
    pub fn next_timeout(&self) -> Millis {
        self.wake_at
    }

    /// Handles the timers that have expired. An early call is harmless.
    pub fn handle_timeout(&mut self, now: Millis) {
        self.drive(now);
    }

    /// Reports that the [`Effect::Flush`] with this token has completed. Never call it after a failed fsync.
    /// A token from before a truncation or a snapshot installation is ignored, and a new flush follows if needed.
    pub fn handle_flushed(&mut self, now: Millis, token: u64) {
        if let Some((pending, up_to)) = self.flush
            && pending == token
        {
            self.flush = None;
            self.log.set_flushed(up_to);
            self.advance_watermark(now);
        }
        self.drive(now);
    }

    /// Appends record values as one batch. [`Proposed`] explains when it is committed. The node limits neither
    /// the size of a batch nor the number of uncommitted ones, so the caller must.
    ///
    /// # Errors
    /// This node is not the leader, or is resigning or shutting down.
    ///
    /// # Panics
    /// If `values` is empty.
    pub fn propose(&mut self, now: Millis, values: Vec<Bytes>) -> Result<Proposed, NotLeader> {
        assert!(!values.is_empty(), "a proposal without records");
        let leading = match &self.role {
            Role::Leader(role) => !role.resign_requested && self.stopping.is_none(),
            _ => false,
        };
        if !leading {
            return Err(NotLeader { leader: self.leader(), epoch: self.epoch });
        }
        let base_offset = self.log.end();
        let last_offset = self.append(now, Body::Data(values));
        self.drive(now);
        Ok(Proposed { base_offset, last_offset, epoch: self.epoch })
    }

    /// Resigns if this node is still the leader of `epoch`.
    pub fn resign(&mut self, now: Millis, epoch: LeaderEpoch) {
        if let Role::Leader(role) = &mut self.role
            && self.epoch == epoch
        {
            role.resign_requested = true;
        }
        self.drive(now);
    }

    /// Starts a graceful shutdown, in which a leader resigns first. [`Effect::ShutdownComplete`] reports the
    /// end. A repeated call can only shorten the timeout.
    pub fn shutdown(&mut self, now: Millis, timeout_ms: Millis) {
        let until = now.saturating_add(timeout_ms);
        self.stopping = Some(self.stopping.map_or(until, |before| before.min(until)));
        self.drive(now);
    }

    /// Records a snapshot of `size` bytes that the caller has written durably, after checking its id with
    /// [`Self::may_snapshot`]. It must not be empty, and must stay readable until the log start offset passes its end.
    pub fn snapshot_created(&mut self, id: SnapshotId, size: u64) {
        self.log.add_snapshot(id, size);
        self.voters.truncate_before(id.end_offset - 1);
        self.kraft_versions.truncate_before(id.end_offset - 1);
        self.electorates.truncate_before(id.end_offset - 1);
    }

    /// Records a new log start offset, which should be the end offset of a snapshot. The node forgets the
    /// snapshots that end before it.
    ///
    /// # Panics
    /// If no snapshot covers the deleted records.
    pub fn log_start_raised(&mut self, start: Offset) {
        self.log.raise_start(start);
        invariants::start_is_covered(&self.log);
    }

    /// Returns whether a snapshot may have this id: the offset must be committed, still in the log and in
    /// that epoch. The caller must check that it is at a batch boundary.
    pub fn may_snapshot(&self, id: SnapshotId) -> bool {
        self.high_watermark.is_some_and(|committed| id.end_offset <= committed)
            && id.end_offset >= self.log.start()
            && self.log.validate(id.end_offset, id.epoch) == crate::Validity::Valid
    }

    /// Returns the current role and its state.
    pub fn role(&self) -> &Role {
        &self.role
    }

    /// Current epoch.
    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// The leader of the epoch, if known.
    pub fn leader(&self) -> Option<i32> {
        self.role.leader(self.config.node_id)
    }

    /// Like [`Node::leader`], but without a leader whose log has yet to be compared with this node's.
    pub fn trusted_leader(&self) -> Option<i32> {
        match &self.role {
            Role::Leader(_) | Role::Resigned(_) => self.leader(),
            _ => self
                .leader()
                .filter(|leader| self.log.end() == 0 || self.trusted == Some((*leader, self.epoch))),
        }
    }

    /// Returns the voters at whose addresses another node has responded, since there was a leader.
    pub fn misaddressed_voters(&self) -> &BTreeSet<i32> {
        &self.misaddressed
    }

    /// Returns whether this node is the leader.
    pub fn is_leader(&self) -> bool {
        matches!(self.role, Role::Leader(_))
    }

    /// Returns whether this node is in the latest voter set, and able to vote.
    pub fn is_voter(&self) -> bool {
        self.config.can_become_voter && self.voters().contains(&self.config.key())
    }

    /// Returns the latest voter set. A set takes effect when it is appended, before it is committed.
    pub fn voters(&self) -> &VoterSet {
        self.voters.last().unwrap_or(&self.config.static_voters)
    }

    /// The voter set that held at an offset; `None` while only static voters are known.
    pub fn voters_at(&self, offset: Offset) -> Option<&VoterSet> {
        self.voters.at(offset)
    }

    /// Returns the offset of the latest voter set: -1 for the bootstrap checkpoint, `None` for static voters.
    pub(crate) fn voters_offset(&self) -> Option<Offset> {
        self.voters.last_offset()
    }

    /// Newest `kraft.version`, committed or not.
    pub fn kraft_version(&self) -> i16 {
        self.kraft_versions.last().copied().unwrap_or(0)
    }

    /// `kraft.version` at an offset.
    pub fn kraft_version_at(&self, offset: Offset) -> i16 {
        self.kraft_versions.at(offset).copied().unwrap_or(0)
    }

    /// Everything before this is committed, as far as this node knows.
    pub fn high_watermark(&self) -> Option<Offset> {
        self.high_watermark
    }

    /// Returns the offset below which the log is known to be committed, also from before the start.
    pub fn committed(&self) -> Offset {
        let in_snapshot = self.log.latest_snapshot().map_or(0, |id| id.end_offset);
        self.high_watermark.unwrap_or(0).max(self.committed_before).max(in_snapshot)
    }

    /// The log as this node sees it.
    pub fn log(&self) -> &LogView {
        &self.log
    }

    /// Returns the configuration.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// Returns the candidate that this node voted for in the current epoch.
    pub fn voted_for(&self) -> Option<i32> {
        self.role.voted(self.config.key()).map(|key| key.id)
    }

    /// Returns the state to persist in `quorum-state`.
    pub(crate) fn election(&self) -> Election {
        Election {
            epoch: self.epoch,
            leader: self.leader(),
            voted: self.role.voted(self.config.key()),
            voters: self.voters().ids().collect(),
            kraft_version: self.kraft_version(),
        }
    }

    /// Returns whether this node may start an election. A voter may. So may a former voter whose removal is
    /// not known to be committed: if the others lack that change, they may need its vote or its log, and
    /// could otherwise stay without a leader (Raft dissertation, 4.2.2).
    pub(crate) fn may_start_election(&self) -> bool {
        let unsettled =
            self.voters_offset().is_some_and(|set| self.high_watermark.is_none_or(|hw| hw <= set));
        let was_voter = self.voters.previous().is_some_and(|before| before.contains(&self.config.key()));
        self.is_voter() || (unsettled && was_voter && self.config.can_become_voter)
    }

    /// Returns whether only this node's configuration makes it a voter: the last leader of its log had other static voters. With
    /// others like it, it could otherwise form a second majority.
    pub fn is_unknown_to_quorum(&self) -> bool {
        let is_unlisted = |voters: &Vec<i32>| !voters.contains(&self.config.node_id);
        self.is_voter() && self.voters.last().is_none() && self.electorates.last().is_some_and(is_unlisted)
    }

    pub(crate) fn is_only_voter(&self) -> bool {
        self.is_voter() && self.voters().len() == 1
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.is_some()
    }

    pub(crate) fn stop_deadline(&self) -> Millis {
        self.stopping.unwrap_or(NEVER)
    }

    /// Returns whether a flush is needed. Voters and potential voters must flush before they report an
    /// offset; other observers need not.
    pub(crate) fn is_flush_owed(&self) -> bool {
        self.log.flushed() < self.log.end() && self.config.can_become_voter
    }

    pub(crate) fn notice(&mut self, notice: Notice) {
        self.effects.push_back(Effect::Notice(notice));
    }

    /// Returns the leader for a response, with its address on `listener`.
    pub(crate) fn leader_info(&self, listener: &str) -> LeaderInfo {
        let id = self.leader();
        let endpoints = self.role.leader_endpoints(&self.config.endpoints);
        LeaderInfo { id, epoch: self.epoch, at: endpoints.get(listener).cloned() }
    }

    /// Appends as the leader. Offsets, epochs and control state update immediately; the next flush makes the
    /// batch durable.
    pub(crate) fn append(&mut self, now: Millis, body: Body) -> Offset {
        let base_offset = self.log.end();
        let last_offset = base_offset + body.len() as Offset - 1;
        if let Body::Control(records) = &body {
            let numbered = records.iter().enumerate().map(|(i, record)| (base_offset + i as Offset, record));
            self.apply_control(numbered);
        }
        self.effects.push_back(Effect::Append(Append { base_offset, epoch: self.epoch, body }));
        self.log.append(last_offset, self.epoch);
        if self.voters_offset().is_some_and(|set| set >= base_offset) {
            let (voters, next) = (self.voters().clone(), self.correlation + 1);
            if let Role::Leader(role) = &mut self.role {
                role.sync_voters(&voters);
                role.reads.voters_changed(next);
            }
        }
        self.complete_parked_fetches(now, |parked| parked.fetch.offset <= last_offset);
        last_offset
    }

    /// Control records take effect when they are appended, committed or not.
    pub(crate) fn apply_control<'a>(&mut self, records: impl Iterator<Item = (Offset, &'a Control)>) {
        for (offset, record) in records {
            match record {
                Control::LeaderChange { voters, .. } => self.electorates.add(offset, voters.clone()),
                Control::KraftVersion(version) => self.kraft_versions.add(offset, *version),
                Control::Voters(voters) => {
                    let known = self.voters.last_offset().is_some_and(|set| set >= 0);
                    // Only a recovery elects a leader with voters that the log does not have yet.
                    let is_recovery =
                        self.electorates.last().is_some_and(|ids| voters.ids().eq(ids.iter().copied()));
                    if known && !is_recovery && !self.voters().overlaps(voters) {
                        self.effects.push_back(Effect::Notice(Notice::VotersDoNotOverlap { offset }));
                    }
                    self.voters.add(offset, voters.clone());
                }
            }
        }
    }

    /// Truncates the log and reverts the control state that the removed records set.
    pub(crate) fn truncate(&mut self, to: Offset) {
        invariants::not_leading(self.is_leader(), "truncate");
        invariants::keeps_committed(self.high_watermark, to);
        self.log.truncate(to);
        self.voters.truncate_from(to);
        self.kraft_versions.truncate_from(to);
        self.electorates.truncate_from(to);
        self.flush = None;
        self.effects.push_back(Effect::Truncate { to });
    }

    /// Takes over a snapshot's control state; the log starts, empty, after it.
    pub(crate) fn restart_from(&mut self, id: SnapshotId, size: u64, content: SnapshotContent) {
        invariants::not_leading(self.is_leader(), "load a snapshot");
        self.log.restart_at(id, size);
        self.flush = None;
        self.voters.clear();
        self.kraft_versions.clear();
        self.electorates.clear();
        if let Some(voters) = content.voters {
            self.voters.add(id.end_offset - 1, voters);
        }
        if let Some(version) = content.kraft_version {
            self.kraft_versions.add(id.end_offset - 1, version);
        }
    }

    pub(crate) fn set_high_watermark(&mut self, to: Offset) {
        invariants::watermark_grows(self.high_watermark, to);
        if self.high_watermark != Some(to) {
            self.high_watermark = Some(to);
            self.effects.push_back(Effect::HighWatermark(to));
        }
    }

    /// Sends a request unless the peer has one in flight or is backing off. Returns whether it was sent, and
    /// when to try again.
    pub(crate) fn try_send(
        &mut self,
        now: Millis,
        to: Destination,
        request: impl FnOnce(&Node) -> Request,
    ) -> (bool, Millis) {
        let ready = self.connections.ready_at(to.id);
        if ready > now {
            return (false, ready);
        }
        self.correlation += 1;
        let correlation = self.correlation;
        self.connections.sent(to.id, correlation, now);
        let (wake, request) = (self.connections.ready_at(to.id), request(self));
        self.effects.push_back(Effect::Send { to, correlation, request });
        (true, wake)
    }

    /// Sends a request that does not wait for the others to that peer, and outlasts a change of role. Returns its correlation id.
    pub(crate) fn send_aside(&mut self, at: HostPort, request: Request) -> u64 {
        self.correlation += 1;
        let (to, correlation) = (Destination { id: -1, at }, self.correlation);
        self.effects.push_back(Effect::Send { to, correlation, request });
        correlation
    }

    pub(crate) fn send_to_voter(&mut self, now: Millis, voter: i32, request: Request) -> Millis {
        let endpoints: Endpoints = self.voters().endpoints(voter);
        let Some(at) = endpoints.get(&self.config.listener).cloned() else { return NEVER };
        self.try_send(now, Destination { id: voter, at }, |_| request).1
    }

    /// Polls the current role until it stops changing.
    pub(crate) fn drive(&mut self, now: Millis) {
        // Each role change needs another pass. More than a few happen only if all timeouts are zero.
        for _ in 0..16 {
            if self.finish_shutdown(now) {
                self.wake_at = NEVER;
                return;
            }
            let before = self.transitions;
            let wake = match &self.role {
                Role::Unattached(role) => {
                    let at = role.election_at;
                    self.drive_unattached(now, at)
                }
                Role::Prospective(_) => self.drive_prospective(now),
                Role::Candidate(_) => self.drive_candidate(now),
                Role::Leader(_) => self.drive_leader(now),
                Role::Follower(_) => self.drive_follower(now),
                Role::Resigned(_) => self.drive_resigned(now),
            };
            self.wake_at = wake.min(self.drive_inquiries(now));
            if self.transitions == before {
                return;
            }
        }
        self.wake_at = now + 1;
    }

    fn finish_shutdown(&mut self, now: Millis) -> bool {
        let Some(deadline) = self.stopping else { return false };
        let successor = self.leader().is_some_and(|leader| leader != self.config.node_id);
        let free = successor || !self.is_voter() || self.is_only_voter();
        if !self.stopped && (free || now >= deadline) {
            self.stopped = true;
            self.effects.push_back(Effect::ShutdownComplete { graceful: free });
        }
        self.stopped
    }

    pub(crate) fn key(&self) -> ReplicaKey {
        self.config.key()
    }
}
