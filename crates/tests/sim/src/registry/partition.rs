//! A model of the registry's partition: a controller that elects leaders from the ISR and ELR, and brokers that act on
//! metadata which may be out of date. The `cluster` world checks that the production code behaves like this.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;

use ottla_base::mutant;
use ottla_registry::Record;
use ottla_registry::consistency::{Call, Event as Input, Position, Reply, Route, Topic};

use super::clients::Write;
use super::{Caller, Event, World};

/// `broker.session.timeout.ms`, and `replica.lag.time.max.ms`.
const SESSION_MS: i64 = 1_000;
const DELETE_RETENTION_MS: i64 = 1_500;
const FETCH_WAIT_MS: i64 = 300;

/// A batch, which all replicas share.
pub struct Batch {
    pub base_offset: i64,
    pub end: Position,
    pub write: Rc<Write>,
    /// For each record, whether compaction has removed it.
    is_removed: Vec<Cell<bool>>,
    /// When compaction first saw it.
    cleaned_ms: Cell<Option<i64>>,
}

/// A batch in a Fetch response: its records with their offsets, and its end.
pub type Fetched = (Vec<(i64, Record)>, Position);

#[derive(Debug, Clone, PartialEq)]
struct Assignment {
    leader: Option<usize>,
    epoch: i32,
    isr: Vec<usize>,
    elr: Vec<usize>,
}

pub struct Controller {
    partition: Option<Assignment>,
    min_isr: usize,
    /// The last heartbeat of each unfenced broker.
    sessions: Vec<Option<i64>>,
    /// The batches below the highest high watermark.
    committed: Vec<Rc<Batch>>,
}

/// A request that waits at the leader.
enum Delayed {
    Fetch { position: Position, until: i64 },
    Produce { end: usize },
}

#[derive(Default)]
pub struct Broker {
    /// `None` until the first heartbeat of a process.
    metadata: Option<Option<Assignment>>,
    pub session_until: i64,
    log: Vec<Rc<Batch>>,
    /// This and the next count batches.
    high_watermark: usize,
    epoch_start: usize,
    /// For each follower, its log end and the time of its last fetch in this epoch.
    followers: Vec<(Option<usize>, i64)>,
    delayed: Vec<(Caller, Delayed)>,
}

impl Broker {
    pub fn kill(&mut self) {
        // The checkpoint of the high watermark lags.
        *self = Broker { log: std::mem::take(&mut self.log), ..Broker::default() };
    }

    fn assignment(&self) -> Option<&Assignment> {
        self.metadata.as_ref()?.as_ref()
    }

    fn end_of(&self, batches: usize) -> Position {
        batches.checked_sub(1).map_or(Position::START, |last| self.log[last].end)
    }
}

impl Controller {
    pub fn new(nodes: usize) -> Controller {
        Controller { partition: None, min_isr: 1, sessions: vec![None; nodes], committed: Vec::new() }
    }

    pub fn leader(&self) -> Option<usize> {
        self.partition.as_ref()?.leader
    }

    pub fn fence(&mut self, node: usize) {
        self.sessions[node] = None;
        if let Some(isr) = self.partition.as_ref().map(|it| it.isr.iter().copied().filter(|id| *id != node)) {
            self.set_isr(isr.collect());
        }
    }

    pub fn prefer(&mut self, node: usize) {
        if let Some(partition) = self.partition.as_mut().filter(|it| it.isr.contains(&node)) {
            (partition.leader, partition.epoch) = (Some(node), partition.epoch + 1);
        }
    }

    /// Changes the ISR and ELR, and elects a leader if there is none.
    fn set_isr(&mut self, mut isr: Vec<usize>) {
        let Some(partition) = &mut self.partition else { return };
        let electable = [&partition.isr[..], &partition.elr[..]].concat();
        if isr.is_empty() {
            isr.extend(electable.iter().find(|id| self.sessions[**id].is_some()));
        }
        partition.elr =
            electable.into_iter().filter(|id| isr.len() < self.min_isr && !isr.contains(id)).collect();
        let leader = partition.leader.filter(|leader| isr.contains(leader)).or(isr.first().copied());
        partition.epoch += i32::from(leader != partition.leader);
        (partition.leader, partition.isr) = (leader, isr);
    }
}

impl World {
    pub(super) fn reaches_controller(&self, node: usize) -> bool {
        self.nodes[node].cut_until.0 <= self.now
    }

    pub(super) fn topic_exists(&self) -> bool {
        self.controller.partition.is_some()
    }

    /// Returns false if no replica is unfenced.
    pub(super) fn create_topic(&mut self) -> bool {
        let controller = &mut self.controller;
        let isr: Vec<_> = (0..self.plan.replicas).filter(|id| controller.sessions[*id].is_some()).collect();
        if controller.partition.is_none() && !isr.is_empty() {
            controller.min_isr = self.plan.min_insync_replicas;
            controller.partition = Some(Assignment { leader: Some(isr[0]), epoch: 0, isr, elr: Vec::new() });
        }
        self.topic_exists()
    }

    /// Renews a broker's session, applies its changes to the ISR, and brings it the current metadata.
    pub(super) fn heartbeat(&mut self, node: usize) {
        if !self.is_running(node) || !self.reaches_controller(node) {
            return;
        }
        let (now, controller, broker) = (self.now, &mut self.controller, &mut self.nodes[node].broker);
        (controller.sessions[node], broker.session_until) = (Some(now), now + SESSION_MS - 1);
        if let Some(partition) = &controller.partition {
            let leads = partition.leader == Some(node) && broker.assignment() == Some(partition);
            let is_in_sync = |id: &usize| match partition.isr.contains(id) {
                true => !leads || *id == node || now - broker.followers[*id].1 < SESSION_MS,
                false => {
                    leads
                        && controller.sessions[*id].is_some()
                        && broker.followers[*id].0 == Some(broker.log.len())
                        && now - broker.followers[*id].1 < 50
                }
            };
            let isr = (0..self.plan.replicas).filter(is_in_sync).collect();
            controller.set_isr(isr);
        }
        let new = controller.partition.clone();
        if broker.metadata.as_ref() == Some(&new) {
            return;
        }
        let mut failed = Vec::new();
        if broker.assignment().map(|it| it.epoch) != new.as_ref().map(|it| it.epoch) {
            (broker.epoch_start, broker.followers) =
                (broker.log.len(), vec![(None, now); self.plan.replicas]);
            failed = std::mem::take(&mut broker.delayed);
        }
        broker.metadata = Some(new.clone());
        self.trace.note(now, format_args!("node {node} sees {new:?}"));
        for (caller, _) in failed {
            self.respond(node, caller, Reply::Failed("NOT_LEADER_OR_FOLLOWER".to_owned()));
        }
        self.advance(node);
        let topic = new.map(|it| self.describe(&it));
        self.input(node, Input::Metadata(topic));
    }

    fn describe(&self, assignment: &Assignment) -> Topic {
        let mut topic = Topic::default();
        (topic.partitions, topic.is_compact_only, topic.delete_retention_ms) = (1, true, DELETE_RETENTION_MS);
        topic.min_insync_replicas = self.plan.min_insync_replicas;
        (topic.leader, topic.leader_epoch) = (assignment.leader.map_or(-1, |id| id as i32), assignment.epoch);
        topic.replicas = (0..self.plan.replicas as i32).collect();
        topic.electable = assignment.isr.iter().chain(&assignment.elr).map(|id| *id as i32).collect();
        topic
    }

    /// One fetch of a follower, which truncates where its log has diverged.
    pub(super) fn replicate(&mut self, node: usize) {
        let seen = |id: usize| self.nodes[id].broker.assignment().map(|it| (it.leader, it.epoch));
        let Some((Some(leader), _)) = seen(node).filter(|_| node < self.plan.replicas) else { return };
        if leader == node
            || seen(leader) != seen(node)
            || !self.is_running(leader)
            || !self.are_connected(node, leader)
        {
            return;
        }
        let [follower, leading] =
            self.nodes.get_disjoint_mut([node, leader]).expect("two nodes").map(|it| &mut it.broker);
        let mut common = follower.log.len().min(leading.log.len());
        while follower.end_of(common) != leading.end_of(common) {
            common -= 1;
        }
        follower.log.truncate(common);
        follower.log.extend_from_slice(&leading.log[common..]);
        follower.high_watermark = leading.high_watermark;
        leading.followers[node] = (Some(leading.log.len()), self.now);
        self.advance(leader);
    }

    /// Advances a leader's high watermark, and completes its delayed requests.
    fn advance(&mut self, node: usize) {
        let broker = &mut self.nodes[node].broker;
        let Some(partition) = broker.assignment().filter(|it| it.leader == Some(node)) else { return };
        if partition.isr.len() >= self.plan.min_insync_replicas {
            let followers = partition.isr.iter().filter(|id| **id != node);
            let end =
                followers.map(|id| broker.followers[*id].0.unwrap_or(0)).fold(broker.log.len(), usize::min);
            broker.high_watermark = broker.high_watermark.max(end);
        }
        let (committed, known) = (&mut self.controller.committed, broker.high_watermark);
        if let Some(last) = known.min(committed.len()).checked_sub(1) {
            assert!(
                Rc::ptr_eq(&committed[last], &broker.log[last]),
                "SIM: the model has lost a committed batch"
            );
        }
        while committed.len() < known {
            let batch = broker.log[committed.len()].clone();
            self.trace
                .note(self.now, format_args!("{:?} is committed at {:?}", batch.write.operation, batch.end));
            self.clients.committed(&batch);
            committed.push(batch);
        }
        let (now, end_offset) = (self.now, broker.end_of(known).offset);
        let is_complete = |(_, delayed): &mut (Caller, Delayed)| match delayed {
            Delayed::Fetch { position, until } => position.offset < end_offset || *until <= now,
            Delayed::Produce { end } => *end <= known,
        };
        for (caller, delayed) in broker.delayed.extract_if(.., is_complete).collect::<Vec<_>>() {
            let reply = match delayed {
                Delayed::Fetch { position, .. } => self.read(node, caller, position),
                Delayed::Produce { .. } => Reply::Done,
            };
            self.respond(node, caller, reply);
        }
    }

    fn read(&mut self, node: usize, caller: Caller, from: Position) -> Reply {
        let broker = &self.nodes[node].broker;
        let committed = &broker.log[..broker.high_watermark];
        let batches = &committed[committed.partition_point(|batch| batch.end.offset <= from.offset)..];
        let fetched = |batch: &Rc<Batch>| {
            let records = (batch.base_offset..).zip(&batch.write.decision.records).zip(&batch.is_removed);
            let kept = records.filter(|(_, is_removed)| !is_removed.get());
            (kept.map(|((offset, record), _)| (offset, record.clone())).collect::<Vec<_>>(), batch.end)
        };
        // Compaction keeps the header of the last batch.
        let is_kept =
            |(records, end): &Fetched| !records.is_empty() || *end == broker.end_of(committed.len());
        let batches: Vec<Fetched> =
            batches.iter().map(fetched).filter(is_kept).take(self.plan.fetch_batches).collect();
        let high_watermark = broker.end_of(committed.len()).offset;
        Reply::Fetched { records: self.carry(caller, batches), high_watermark }
    }

    fn respond(&mut self, node: usize, caller: Caller, reply: Reply) {
        self.send(node, caller.node, Event::Reply(caller, reply));
    }

    /// Checks that a broker has its replica in the request's epoch.
    fn check_epoch(&self, node: usize, route: Route) -> Result<(), Reply> {
        match self.nodes[node].broker.assignment().map(|it| it.epoch) {
            Some(epoch) if epoch == route.leader_epoch => Ok(()),
            Some(epoch) if epoch > route.leader_epoch => Err(Reply::Fenced),
            _ => Err(Reply::Failed("UNKNOWN_LEADER_EPOCH".to_owned())),
        }
    }

    pub(super) fn serve(&mut self, node: usize, caller: Caller, call: Call, write: Option<Rc<Write>>) {
        match self.try_serve(node, caller, call, write) {
            Ok(delayed) => {
                self.nodes[node].broker.delayed.push((caller, delayed));
                self.advance(node);
            }
            Err(reply) => self.respond(node, caller, reply),
        }
    }

    /// Returns the request if it must wait, and otherwise its response.
    fn try_serve(
        &mut self,
        node: usize,
        caller: Caller,
        call: Call,
        write: Option<Rc<Write>>,
    ) -> Result<Delayed, Reply> {
        let failed = |why: &str| Reply::Failed(why.to_owned());
        if let Call::Fetch { route, .. } | Call::HighWatermark(route) | Call::Confirm(route) = call {
            self.check_epoch(node, route)?;
        }
        let broker = &mut self.nodes[node].broker;
        match (call, write) {
            (Call::Confirm(_), _) => Err(Reply::Done),
            (Call::HighWatermark(_), _) if broker.high_watermark < broker.epoch_start => {
                Err(failed("OFFSET_NOT_AVAILABLE"))
            }
            (Call::HighWatermark(_), _) => Err(Reply::Offset(broker.end_of(broker.high_watermark).offset)),
            (Call::Fetch { position, may_wait, .. }, _) => {
                let batches = broker.log.partition_point(|batch| batch.end.offset <= position.offset);
                if broker.end_of(batches) != position {
                    return Err(Reply::Diverged);
                }
                Ok(Delayed::Fetch { position, until: self.now + if may_wait { FETCH_WAIT_MS } else { 0 } })
            }
            // Produce has no leader epoch.
            (_, Some(write)) => {
                let partition = broker.assignment().filter(|it| it.leader == Some(node));
                let partition = partition.ok_or_else(|| failed("NOT_LEADER_OR_FOLLOWER"))?;
                let (base, count) = (broker.end_of(broker.log.len()), write.decision.records.len());
                if base != write.position && !mutant::is("schemas-append-unconditional") {
                    return Err(Reply::Conflict);
                } else if partition.isr.len() < self.plan.min_insync_replicas {
                    return Err(failed("NOT_ENOUGH_REPLICAS"));
                }
                let end = Position { offset: base.offset + count as i64, leader_epoch: partition.epoch };
                let (is_removed, cleaned_ms) = (vec![Cell::new(false); count], Cell::new(None));
                self.trace.note(
                    self.now,
                    format_args!("node {node} appends for node {} up to {end:?}", caller.node),
                );
                broker.log.push(Rc::new(Batch {
                    base_offset: base.offset,
                    end,
                    write,
                    is_removed,
                    cleaned_ms,
                }));
                Ok(Delayed::Produce { end: broker.log.len() })
            }
            (call, None) => panic!("SIM: {call:?} is no request to a broker"),
        }
    }

    /// Expires sessions and long polls, and sometimes compacts.
    pub(super) fn tick(&mut self) {
        for node in 0..self.nodes.len() {
            if self.controller.sessions[node].is_some_and(|last| self.now - last > SESSION_MS) {
                self.trace.note(self.now, format_args!("node {node} is fenced"));
                self.controller.fence(node);
            }
            if self.is_running(node) {
                self.advance(node);
                self.expire_calls(node);
            }
        }
        if self.random.chance(200) {
            self.compact();
        }
    }

    /// Compacts all replicas at once, up to the lowest high watermark of a broker that acts as the leader.
    fn compact(&mut self) {
        let leaders = self
            .nodes
            .iter()
            .enumerate()
            .filter(|(id, it)| it.broker.assignment().is_some_and(|it| it.leader == Some(*id)));
        let Some(end) = leaders.map(|(_, it)| it.broker.high_watermark).min() else { return };
        let mut keys = BTreeSet::new();
        for batch in self.controller.committed[..end].iter().rev() {
            let cleaned_ms = batch.cleaned_ms.get().unwrap_or(self.now);
            batch.cleaned_ms.set(Some(cleaned_ms));
            let records = batch.write.decision.records.iter().zip(&batch.is_removed);
            for (record, is_removed) in records.rev().filter(|(_, is_removed)| !is_removed.get()) {
                let has_expired = record.value.is_none() && self.now - cleaned_ms > DELETE_RETENTION_MS;
                is_removed.set(!keys.insert(&record.key) || has_expired);
            }
        }
    }
}
