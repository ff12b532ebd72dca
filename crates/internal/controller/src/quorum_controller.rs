//! The controller (Kafka's `QuorumController`): turns requests into records and responds once they are
//! committed.
//!
//! The controller predicts each record's offset with its own counter. Only it appends data batches, and it
//! adds Raft's control batches to the counter when they commit. If one of those lands between a decision and
//! its append, the counter lags briefly. That is harmless: pending batches are matched to committed ones by
//! order, and decision offsets still only increase.

use std::collections::VecDeque;

use bytes::Bytes;
use ottla_base::mutant;
use ottla_metadata::controller::batches;
use ottla_metadata::decide::Bootstrap;
use ottla_metadata::image::LeaderRecovery;
use ottla_metadata::random::Seeded;
use ottla_metadata::{Controller, Decision, Record};
use ottla_protocol::metadata_records::MetadataRecord;
use ottla_protocol::wire::EncodeError;
use ottla_quorum::{Leadership, MAX_BATCH_BYTES};
use tracing::{error, info, warn};

use crate::periodic_tasks::PeriodicTasks;
use crate::{Effect, MetadataBatch, NotCommitted, Periods, QuorumEvent};

/// Upper bounds on the framing overhead of a batch and of a record.
const BATCH_OVERHEAD: usize = 61;
const RECORD_OVERHEAD: usize = 32;
/// Stands for the epoch of the last batch, before the first one and after a snapshot.
const NO_EPOCH: i32 = -1;

/// The context for deciding one request on the active controller.
pub struct DecisionContext<'a> {
    /// The metadata state machine.
    pub controller: &'a mut Controller,
    /// The random source for ids and replica placement.
    pub random: &'a mut Seeded,
    /// The offset that the decision's first record will get.
    pub next_offset: i64,
    /// Monotonic time in milliseconds.
    pub now_ms: i64,
    /// The epoch that this node leads.
    pub epoch: i32,
}

/// A batch that was proposed and is not committed yet.
struct Appended<A> {
    /// The offset of its last record as the controller counted it.
    last_offset: i64,
    records: usize,
    /// Whether this is the last batch of the activation records.
    activates: bool,
    /// The responses to send when the batch is committed.
    responses: Vec<A>,
}

/// The controller of one node, active or standby. `A` is the caller's response and its destination, returned
/// in [`Effect::Answer`].
///
/// For each request, call [`Self::begin_decision`], make the decision and pass it to [`Self::append`]. Pass quorum
/// events to [`Self::handle`], and call [`Self::handle_timeout`] at [`Self::next_timeout`]. After each of
/// these, drain [`Self::poll_effect`]. No method blocks. It panics if a committed record cannot be replayed.
pub struct QuorumController<A> {
    controller: Controller,
    bootstrap: Bootstrap,
    /// Why this node cannot start a new cluster.
    bootstrap_error: Option<String>,
    random: Seeded,
    periodic_tasks: PeriodicTasks,
    /// The epoch this node leads while it is active.
    epoch: i32,
    next_offset: i64,
    /// Offset of the last committed batch.
    committed: i64,
    /// The epoch of that batch, and when it arrived.
    last_commit: (i32, i64),
    /// When the last batch of an earlier epoch arrived.
    earlier_commit_ms: Option<i64>,
    unclean_elections: u64,
    waiting: VecDeque<Appended<A>>,
    effects: VecDeque<Effect<A>>,
}

impl<A> QuorumController<A> {
    /// Creates a standby controller with no state. `bootstrap` holds the initial metadata of a new cluster.
    pub fn new(
        controller: Controller,
        bootstrap: Bootstrap,
        seed: u64,
        periods: Periods,
    ) -> QuorumController<A> {
        let periodic_tasks = PeriodicTasks::new(periods, controller.settings().session_timeout_ms);
        QuorumController {
            controller,
            bootstrap,
            bootstrap_error: None,
            random: Seeded(seed),
            periodic_tasks,
            epoch: -1,
            next_offset: 0,
            committed: -1,
            last_commit: (NO_EPOCH, 0),
            earlier_commit_ms: None,
            unclean_elections: 0,
            waiting: VecDeque::new(),
            effects: VecDeque::new(),
        }
    }

    /// Makes this node fail with `why` if it would have to write the initial metadata, because its own copy is lost.
    pub fn refuse_to_bootstrap(&mut self, why: String) {
        self.bootstrap_error = Some(why);
    }

    /// Returns the metadata state machine.
    pub fn controller(&self) -> &Controller {
        &self.controller
    }

    /// Sets [the quorum's voters](ottla_metadata::Settings::voters).
    pub fn set_voters(&mut self, voters: Vec<i32>) {
        self.controller.settings_mut().voters = Some(voters);
    }

    /// Returns whether this is the active controller.
    pub fn is_active(&self) -> bool {
        self.controller.is_active()
    }

    /// Returns the expected offset of the next record.
    pub fn next_offset(&self) -> i64 {
        self.next_offset
    }

    /// Returns the next effect. Drain the effects after every mutating call.
    pub fn poll_effect(&mut self) -> Option<Effect<A>> {
        self.effects.pop_front()
    }

    /// Handles an event from the quorum.
    pub fn handle(&mut self, event: &QuorumEvent, now_ms: i64) {
        match event {
            QuorumEvent::Committed(batch) => {
                let (epoch, at_ms) = std::mem::replace(&mut self.last_commit, (batch.epoch, now_ms));
                if epoch != batch.epoch {
                    self.earlier_commit_ms = (epoch != NO_EPOCH).then_some(at_ms);
                }
                self.committed(batch);
            }
            QuorumEvent::Snapshot(image) => {
                self.last_commit.0 = NO_EPOCH;
                self.committed = image.provenance.offset;
                self.controller.load_snapshot(image.clone());
            }
            QuorumEvent::Leadership(leadership) => self.leadership(*leadership, now_ms),
            // The host shuts the node down.
            QuorumEvent::Failed(_) => {}
        }
    }

    /// Returns the context for a decision, or `None` on a standby. Pass the decision to [`Self::append`].
    pub fn begin_decision(&mut self, now_ms: i64) -> Option<DecisionContext<'_>> {
        // After a pause, this controller may have a successor. The record holds back every response until that is known.
        if let Some(task) = self.periodic_tasks.no_op() {
            self.run_task(task, now_ms);
        }
        (self.controller.is_active() || mutant::is("standby-answers")).then_some(DecisionContext {
            controller: &mut self.controller,
            random: &mut self.random,
            next_offset: self.next_offset,
            now_ms,
            epoch: self.epoch,
        })
    }

    /// Appends the decision made in the last [`Self::begin_decision`]. Its reply comes back in [`Effect::Answer`] once
    /// it is committed or has failed.
    pub fn append(&mut self, decision: Decision<A>) {
        let Decision { records, atomic, reply } = decision;
        if !records.is_empty()
            && let Err(reason) = self.propose(&records, atomic)
        {
            return self.effects.push_back(Effect::Answer { answer: reply, outcome: Err(reason) });
        }
        let is_early = match records.is_empty() {
            true => mutant::is("uncommitted-told"),
            false => mutant::is("answered-before-commit"),
        };
        match self.waiting.back_mut().filter(|_| !is_early) {
            // A read-only response may reflect uncommitted records, so it waits for them too.
            Some(last) => last.responses.push(reply),
            None => self.effects.push_back(Effect::Answer { answer: reply, outcome: Ok(self.committed) }),
        }
    }

    fn propose(&mut self, records: &[Record], atomic: bool) -> Result<(), NotCommitted> {
        let encoded: Vec<Vec<Bytes>> = batches(records, atomic).map(encode).collect::<Result<_, _>>()?;
        if let Some(size) =
            encoded.iter().map(|values| batch_size(values)).find(|&size| size > MAX_BATCH_BYTES)
        {
            error!(
                "failed to append metadata records: {size} bytes exceed the maximum batch size of {MAX_BATCH_BYTES}"
            );
            return Err(NotCommitted::TooLarge);
        }
        self.controller.append(self.next_offset, records, atomic);
        self.log_unclean_elections(records);
        for values in encoded {
            self.next_offset += values.len() as i64;
            self.waiting.push_back(Appended {
                last_offset: self.next_offset - 1,
                records: values.len(),
                activates: false,
                responses: Vec::new(),
            });
            self.effects.push_back(Effect::Append { epoch: self.epoch, values });
        }
        Ok(())
    }

    /// Returns the number of unclean leader elections that this controller has proposed.
    pub fn unclean_elections(&self) -> u64 {
        self.unclean_elections
    }

    /// Logs and counts each unclean leader election among these records, because it may lose committed records.
    fn log_unclean_elections(&mut self, records: &[Record]) {
        for (record, _) in records {
            if let MetadataRecord::PartitionChangeRecord(change) = record
                && change.leader_recovery_state == LeaderRecovery::Recovering.code()
                && let Some(topic) = self.controller.image().topics.by_id(change.topic_id)
            {
                if change.leader < 0 {
                    warn!(
                        "[QuorumController id={}] the last in-sync replica of {}-{} has crashed, and the cluster has no ELR, so the \
                         election waits for the logs of all replicas; if one never returns, use an unclean election",
                        self.id(),
                        topic.name,
                        change.partition_id
                    );
                    continue;
                }
                self.unclean_elections += 1;
                // Only an election that has compared logs keeps the other candidates on record.
                let outcome = match change.last_known_elr.as_deref() {
                    Some([_, ..]) => {
                        "; it has the best log of the last in-sync replicas, which have all crashed; committed records are \
                         lost only if all of them have lost data"
                    }
                    _ => ", and committed records that it lacks are lost",
                };
                warn!(
                    "[QuorumController id={}] unclean leader election for {}-{}: broker {} becomes the leader{outcome}",
                    self.id(),
                    topic.name,
                    change.partition_id,
                    change.leader
                );
            }
        }
    }

    fn committed(&mut self, batch: &MetadataBatch) {
        self.committed = batch.last_offset;
        if !self.controller.is_active() {
            if batch.records.is_empty() {
                return;
            }
            if let Err(error) = self.controller.replay_committed(batch.base_offset, &batch.records) {
                // The loader hits the same error and stops the node. This controller must not become active
                // with a wrong image.
                panic!("CONTROLLER-2 committed metadata cannot be replayed: {error}");
            }
            return;
        }
        if batch.records.is_empty() {
            self.next_offset += batch.last_offset - batch.base_offset + 1;
            return;
        }
        let appended = self.waiting.pop_front();
        let appended = appended.expect("CONTROLLER-3 only the active controller appends records");
        assert_eq!(appended.records, batch.records.len(), "CONTROLLER-4 batches are committed as proposed");
        self.controller.commit(appended.last_offset);
        if appended.activates {
            self.effects.push_back(Effect::Active(Some(self.epoch)));
        }
        let answer = |answer| Effect::Answer { answer, outcome: Ok(batch.last_offset) };
        self.effects.extend(appended.responses.into_iter().map(answer));
    }

    fn leadership(&mut self, leadership: Leadership, now_ms: i64) {
        let Leadership { leader, epoch, active } = leadership;
        if self.controller.is_active() && !mutant::is("lost-lead-unnoticed") {
            let leader = leader.map_or_else(|| "none".to_owned(), |id| id.to_string());
            self.deactivate(&format!("the quorum is in epoch {epoch} with leader {leader}"));
        }
        if active {
            self.activate(epoch, now_ms);
        }
    }

    fn activate(&mut self, epoch: i32, now_ms: i64) {
        if let Some(why) = &self.bootstrap_error
            && self.controller.image().features.metadata_version.is_none()
        {
            return self.effects.push_back(Effect::Failed(why.clone()));
        }
        self.epoch = epoch;
        self.next_offset = self.committed + 1;
        let first = self.controller.activate(&self.bootstrap, now_ms);
        info!(
            "[QuorumController id={}] becoming the active controller at epoch {epoch}, next write offset {}",
            self.id(),
            self.next_offset
        );
        if let Some(since_ms) = self.earlier_commit_ms.filter(|_| self.last_commit.0 == epoch) {
            self.controller.inherit_leases(since_ms);
        }
        self.periodic_tasks.begin(now_ms);
        if first.records.is_empty() {
            return self.effects.push_back(Effect::Active(Some(epoch)));
        }
        info!("[QuorumController id={}] appending {} activation records", self.id(), first.records.len());
        if self.propose(&first.records, first.atomic).is_ok() {
            let last = self.waiting.back_mut().expect("CONTROLLER-1 a decision with records was appended");
            last.activates = true;
        }
    }

    fn deactivate(&mut self, reason: &str) {
        warn!("[QuorumController id={}] no longer the active controller: {reason}", self.id());
        self.effects.push_back(Effect::Active(None));
        self.controller.deactivate();
        self.periodic_tasks.end();
        self.fail_waiting(NotCommitted::NotController);
    }

    fn fail_waiting(&mut self, reason: NotCommitted) {
        let outcome = if mutant::is("lost-lead-answered") { Ok(self.committed) } else { Err(reason) };
        let responses = self.waiting.drain(..).flat_map(|appended| appended.responses);
        self.effects.extend(responses.map(|answer| Effect::Answer { answer, outcome }));
    }

    /// Reports that an append in `epoch` failed or has an unknown outcome. The controller's state may no
    /// longer match the log, so it reverts to the committed state and resigns, which starts a new election.
    pub fn append_failed(&mut self, epoch: i32, reason: &dyn std::fmt::Display) {
        if !self.controller.is_active() || epoch != self.epoch || mutant::is("lost-lead-unnoticed") {
            return;
        }
        self.deactivate(&format!("failed to append records: {reason}"));
        self.effects.push_back(Effect::Resign { epoch });
    }

    /// When to call [`Self::handle_timeout`] next, on the clock of `now_ms`. [`i64::MAX`] while standby.
    pub fn next_timeout(&self) -> i64 {
        self.periodic_tasks.next_timeout()
    }

    /// Runs the periodic tasks that are due.
    pub fn handle_timeout(&mut self, now_ms: i64) {
        (0..self.periodic_tasks.count()).for_each(|task| self.run_task(task, now_ms));
    }

    fn run_task(&mut self, task: usize, now_ms: i64) {
        if let Some(decision) = self.periodic_tasks.decide(task, &mut self.controller, now_ms) {
            // No request waits for it, and the task runs again if its batch was too large.
            let _ = self.propose(&decision.records, decision.atomic);
        }
    }

    /// Stops the controller and fails all pending responses.
    pub fn stop(&mut self) {
        self.effects.push_back(Effect::Active(None));
        self.fail_waiting(NotCommitted::Stopped);
    }

    fn id(&self) -> i32 {
        self.controller.settings().node_id
    }
}

fn encode(records: &[Record]) -> Result<Vec<Bytes>, NotCommitted> {
    let encode = |(record, version): &Record| match record.encode_framed(*version) {
        Ok(bytes) => Ok(Bytes::from(bytes)),
        // A decision can join the strings of a request.
        Err(error @ EncodeError::Long(_)) => {
            error!("failed to append metadata records: {error}; the request is rejected");
            Err(NotCommitted::TooLarge)
        }
        // The record is not shown, because it may have a password.
        Err(error) => panic!("CONTROLLER-5 a decided record cannot be written: {error}"),
    };
    records.iter().map(encode).collect()
}

fn batch_size(values: &[Bytes]) -> usize {
    BATCH_OVERHEAD + values.iter().map(|value| value.len() + RECORD_OVERHEAD).sum::<usize>()
}
