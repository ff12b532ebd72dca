//! The event loop of the cluster simulation, which runs on one thread.

use std::collections::BTreeMap;
use std::fmt::Arguments;
use std::sync::Arc;

use ottla_groups::Assign;
use ottla_protocol::messages::CreateTopicsRequest;
use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_quorum::{QuorumError, Replica, Time};
use ottla_raft::message::ApiVersionsResponse;
use ottla_raft::{Request, Response, VersionRange};
use ottla_security::authorizer::Authorizer;
use uuid::Uuid;

use super::connections::Heard;
use super::consumers::Consumer;
use super::members::Member;
use super::node::{self, Node};
use super::outbox::{Output, Quorum};
use super::partition::{Partition, ReplicaHost};
use super::pipelines::Pipeline;
use super::plan::Plan;
use super::principals::{self, Person};
use super::producers::Producer;
use super::reader::Reader;
use super::rpc::{Key, NodeRequest, NodeResponse, Party, Purpose, Route};
use super::rules::Rules;
use super::segment_damage::SegmentDamage;
use super::sharers::Sharer;
use super::tier::remote::Remote;
use super::worker::Worker;
use crate::case::Kind;
use crate::network::Network;
use crate::queue::Queue;
use crate::random::Random;
use crate::trace::Trace;
use crate::words;

/// The topic that producers write to.
pub const TOPIC: &str = "orders";
/// The group coordinator's topic.
pub const OFFSETS: &str = "__consumer_offsets";
/// The output topic of the transactional workers.
pub const OUTPUT: &str = "parcels";
/// The transaction coordinator's topic.
pub const STATES: &str = "__transaction_state";
/// The share coordinator's topic.
pub const SHARES: &str = "__share_group_state";
/// The changelog topic of the streams groups, created at their coordinator's request.
pub const CHANGELOG: &str = "totals-changelog";
/// The interval at which a process runs its timers.
const TICK_MS: i64 = 40;
/// The interval between audits of all replicas.
const AUDIT_MS: i64 = 250;

/// A scheduled event.
#[derive(Debug)]
pub enum Event {
    /// A Raft request arrives.
    Request {
        from: usize,
        incarnation: u64,
        correlation: u64,
        to: usize,
        request: Request,
    },
    /// A Raft response arrives; `None` means that the request failed.
    Response {
        to: usize,
        incarnation: u64,
        correlation: u64,
        response: Option<Response>,
    },
    /// A Raft timer fires.
    Wake {
        node: usize,
        incarnation: u64,
        at: i64,
    },
    /// A process runs its timers.
    Tick {
        node: usize,
        incarnation: u64,
    },
    /// A request from a client or broker arrives.
    NodeRequest {
        route: Route,
        to: usize,
        ask: NodeRequest,
    },
    /// A response to a client or broker arrives.
    Answer {
        route: Route,
        answer: NodeResponse,
    },
    /// A listener refused a connection.
    PeerRefused {
        node: usize,
        peer: usize,
    },
    /// A producer takes its next step.
    Write {
        client: usize,
    },
    /// A classic group member takes its next step. Superseded turns are ignored.
    Member {
        member: usize,
        turn: u64,
    },
    /// A coordinator loads the next chunk of its log.
    Load {
        node: usize,
        incarnation: u64,
        key: Key,
        slot: u64,
    },
    /// An offloaded group assignment completes.
    Assigned {
        node: usize,
        incarnation: u64,
        key: Key,
        assign: Assign,
    },
    /// A node notices that a client closed its connection.
    HungUp {
        node: usize,
        incarnation: u64,
        all: Vec<Heard>,
    },
    /// A transactional worker takes its next step. Superseded turns are ignored.
    Worker {
        worker: usize,
        turn: u64,
    },
    /// A consumer, streams or share group member, or a principal, takes its next step. Superseded turns are
    /// ignored.
    Turn {
        of: Party,
        turn: u64,
    },
    /// ACLs are created or deleted.
    Rights,
    /// The `read_committed` consumer polls.
    Poll,
    /// CreateTopics is sent, and repeated until the topics exist.
    Create,
    Audit,
    Fault,
    Unblock,
    Start {
        node: usize,
    },
}

/// The sender of a Raft request that awaits its response.
pub(super) struct Ticket {
    pub(super) from: usize,
    pub(super) incarnation: u64,
    pub(super) correlation: u64,
}

/// The state of one run of the cluster simulation.
pub struct World {
    pub(super) now: i64,
    pub(super) nodes: Vec<Node>,
    pub(super) network: Network,
    pub(super) plan: Plan,
    pub(super) rules: Rules,
    pub(super) random: Random,
    pub(super) trace: Trace,
    /// Whether clients still write.
    pub(super) writing: bool,
    /// Whether faults are still injected.
    pub(super) injecting_faults: bool,
    pub(super) topic: Option<Uuid>,
    pub(super) offsets: Option<Uuid>,
    pub(super) output: Option<Uuid>,
    pub(super) states: Option<Uuid>,
    pub(super) shares: Option<Uuid>,
    pub(super) members: Vec<Member>,
    pub(super) consumers: Vec<Consumer>,
    pub(super) sharers: Vec<Sharer>,
    pub(super) principals: Vec<Person>,
    pub(super) authorizer: Arc<Authorizer>,
    pub(super) workers: Vec<Worker>,
    pub(super) reader: Reader,
    pub(super) remote: Remote,
    /// The damaged segment, until its replica is whole again.
    pub(super) segment_damage: Option<SegmentDamage>,
    pub(super) producers: Vec<Producer>,
    pub(super) pipeline: Pipeline,
    pub(super) producer_ids: i64,
    pub(super) numbers: u64,
    pub(super) tickets: BTreeMap<u64, Ticket>,
    queue: Queue<Event>,
    sequence: u64,
}

impl World {
    /// Creates a cluster from a seed, with every node scheduled to start. `keep` is the number of trace lines
    /// to retain.
    pub fn new(seed: u64, kind: Kind, keep: usize, change: impl FnOnce(&mut Plan)) -> World {
        let mut random = Plan::random(seed, kind);
        let mut plan = Plan::draw(&mut random, kind);
        change(&mut plan);
        let nodes = (0..plan.nodes()).map(|index| Node::new(index).expect("SIM: an empty disk can be used"));
        let mut world = World {
            now: 0,
            nodes: nodes.collect(),
            network: Network::new(random.fork()),
            rules: Rules::new(&plan),
            authorizer: principals::authorizer(plan.everyone),
            plan,
            random,
            trace: Trace::new(keep),
            writing: true,
            injecting_faults: true,
            topic: None,
            offsets: None,
            output: None,
            states: None,
            shares: None,
            members: Vec::new(),
            consumers: Vec::new(),
            sharers: Vec::new(),
            principals: Vec::new(),
            workers: Vec::new(),
            reader: Reader::default(),
            remote: Remote::new(),
            segment_damage: None,
            producers: Vec::new(),
            pipeline: Pipeline::default(),
            producer_ids: 1_000,
            numbers: 0,
            tickets: BTreeMap::new(),
            queue: Queue::new(),
            sequence: 0,
        };
        world.trace.note(0, format_args!("{:?}", world.plan));
        for node in 0..world.nodes.len() {
            let after = world.random.between(0, 100);
            world.post(after, Event::Start { node });
        }
        world.post(1_500, Event::Create);
        world.post(AUDIT_MS, Event::Audit);
        let first_fault = 3_000 + world.plan.gap_ms;
        world.post(first_fault, Event::Fault);
        world.begin_producers();
        world.begin_members();
        world.begin_workers();
        world.begin_consumers();
        world.begin_sharers();
        world.begin_principals();
        world
    }

    /// Adds a line to the trace.
    pub fn note(&mut self, line: Arguments<'_>) {
        self.trace.note(self.now, line);
    }

    /// Schedules an event `after` milliseconds from now.
    pub(super) fn post(&mut self, after: i64, event: Event) {
        self.sequence += 1;
        self.queue.push(self.now + after.max(0), self.sequence, event);
    }

    /// Processes events up to the time `until`.
    pub fn run_until(&mut self, until: i64) {
        while let Some((at, event)) = self.queue.pop(until) {
            self.now = at;
            self.handle_event(event);
        }
        self.now = until;
    }

    fn handle_event(&mut self, event: Event) {
        // Events for a process that is paused or blocked on its disk are deferred until it resumes.
        let held = match &event {
            Event::Request { to, .. } | Event::Response { to, .. } | Event::NodeRequest { to, .. } => {
                Some(*to)
            }
            Event::Wake { node, .. }
            | Event::Tick { node, .. }
            | Event::Load { node, .. }
            | Event::Assigned { node, .. }
            | Event::HungUp { node, .. }
            | Event::PeerRefused { node, .. } => Some(*node),
            Event::Answer { route: Route { party: Party::Node { index, .. }, .. }, .. } => Some(*index),
            _ => None,
        };
        if let Some(node) = held
            && self.nodes[node].process.is_some()
            && self.nodes[node].held_until > self.now
        {
            return self.post(self.nodes[node].held_until - self.now, event);
        }
        if let Event::Request { to, .. } | Event::Response { to, .. } = &event
            && self.nodes[*to].stall.metadata_until > self.now
        {
            return self.post(self.nodes[*to].stall.metadata_until - self.now, event);
        }
        match event {
            Event::Request { from, incarnation, correlation, to, request } => {
                self.arrive(Ticket { from, incarnation, correlation }, to, request);
            }
            Event::Response { to, incarnation, correlation, response } => {
                if self.runs(to, incarnation) {
                    let line = words::response(response.as_ref());
                    self.note(format_args!("{} <- #{correlation} {line}", to + 1));
                    self.step(to, |replica, time| replica.response(time, correlation, response));
                }
            }
            Event::Wake { node, incarnation, at } => {
                // The timer may have been rescheduled.
                let asked = self.nodes[node].process.as_ref().is_some_and(|it| it.wake == at);
                if asked && self.runs(node, incarnation) {
                    if let Some(process) = &mut self.nodes[node].process {
                        process.wake = i64::MAX;
                    }
                    self.step(node, Replica::timeout);
                }
            }
            Event::Tick { node, incarnation } => {
                if self.runs(node, incarnation) {
                    self.tick(node);
                    self.post(TICK_MS, Event::Tick { node, incarnation });
                }
            }
            Event::NodeRequest { route, ask, .. } if self.is_given_up(&route, &ask) => {}
            Event::NodeRequest { route, to, ask } => {
                self.note(format_args!("{} is asked #{} {ask}", to + 1, route.id));
                match self.nodes[to].process.is_some() {
                    true => self.serve(to, route, ask),
                    false => self.answer(to, route, NodeResponse::Refused),
                }
            }
            Event::Answer { route: Route { party, id, purpose }, answer } => {
                self.note(format_args!("{party} is answered #{id} {answer}"));
                match party {
                    Party::Node { index, incarnation } => {
                        if self.runs(index, incarnation) {
                            self.told(index, id, purpose, answer);
                        }
                    }
                    Party::Client(client) => self.written(client, id, answer),
                    Party::Pipeline => self.handle_pipeline_response(&purpose, &answer),
                    Party::Member(member) => self.handle_member_response(member, id, answer),
                    Party::Worker(worker) => self.handle_worker_response(worker, id, answer),
                    Party::Consumer(consumer) => self.handle_consumer_response(consumer, id, answer),
                    Party::Sharer(sharer) => self.handle_sharer_response(sharer, id, answer),
                    Party::Person(person) => self.handle_principal_response(person, id, answer),
                    Party::Reader => self.handle_reader_response(id, answer),
                    Party::Nobody => {}
                }
            }
            Event::PeerRefused { node, peer } => self.peer_refused(node, peer),
            Event::Write { client } => self.write(client),
            Event::Member { member, turn } => self.member_turn(member, turn),
            Event::Worker { worker, turn } => self.worker_turn(worker, turn),
            Event::Turn { of, turn } => match of {
                Party::Consumer(consumer) => self.consumer_turn(consumer, turn),
                Party::Sharer(sharer) => self.sharer_turn(sharer, turn),
                Party::Person(person) => self.person_turn(person, turn),
                Party::Pipeline => self.pipeline_turn(),
                other => panic!("SIM: {other} uses a different turn event"),
            },
            Event::Rights => self.change_acls(),
            Event::Poll => self.poll(),
            Event::Load { node, incarnation, key, slot } => {
                if self.runs(node, incarnation) {
                    self.load_chunk(node, key, slot);
                }
            }
            Event::Assigned { node, incarnation, key, assign } if self.runs(node, incarnation) => {
                self.note(format_args!("{} has computed {assign:?}", node + 1));
                self.with_group_shard(node, key, |shard, now_ms| shard.assigned(now_ms, assign.run()));
            }
            Event::HungUp { node, incarnation, all } if self.runs(node, incarnation) => {
                self.hung_up(node, all)
            }
            Event::Assigned { .. } | Event::HungUp { .. } => {}
            Event::Create => self.create_topics(),
            Event::Audit => {
                self.post(AUDIT_MS, Event::Audit);
                self.audit(false);
            }
            Event::Fault => self.inject_fault(),
            Event::Unblock => {
                self.note(format_args!("network links are restored"));
                self.network.unblock();
            }
            Event::Start { node } => self.start(node),
        }
    }

    fn runs(&self, node: usize, incarnation: u64) -> bool {
        self.nodes[node].process.is_some() && self.nodes[node].incarnation == incarnation
    }

    fn arrive(&mut self, ticket: Ticket, to: usize, request: Request) {
        let Ticket { from, incarnation, correlation } = ticket;
        if self.nodes[to].process.is_none() {
            for after in self.network.arrivals(to, from).into_iter().take(1) {
                self.post(after, Event::Response { to: from, incarnation, correlation, response: None });
            }
            return;
        }
        let line = words::request(&request);
        self.note(format_args!("{} -> {} #{correlation} {line}", from + 1, to + 1));
        if request == Request::ApiVersions {
            let kraft_versions = Some(VersionRange { min: 0, max: 1 });
            let answer = ApiVersionsResponse { error: ottla_raft::Fault::None, kraft_versions };
            for after in self.network.arrivals(to, from) {
                let response = Some(Response::ApiVersions(answer.clone()));
                self.post(after, Event::Response { to: from, incarnation, correlation, response });
            }
            return;
        }
        self.sequence += 1;
        let number = self.sequence;
        self.tickets.insert(number, ticket);
        let outbox = self.nodes[to].outbox.clone();
        let reply = move |response: Response| outbox.lock().push(Output::Answer { ticket: number, response });
        self.step(to, |replica, time| replica.request(time, "CONTROLLER", request, Box::new(reply)));
    }

    /// Sends a request and returns its id.
    pub(super) fn send(&mut self, party: Party, to: usize, ask: NodeRequest, purpose: Purpose) -> u64 {
        self.sequence += 1;
        // Requests to or from a coordinator use one connection, so they arrive at most once.
        let is_member = matches!(party, Party::Member(_) | Party::Consumer(_) | Party::Sharer(_));
        let once = is_member
            || matches!(party, Party::Worker(_) | Party::Pipeline)
            || matches!(purpose, Purpose::TxnRequest | Purpose::ShareState);
        let route = Route { party, id: self.sequence, purpose };
        let most = if once { 1 } else { usize::MAX };
        for after in self.network.arrivals(self.place(party), to).into_iter().take(most) {
            self.post(after, Event::NodeRequest { route: route.clone(), to, ask: ask.clone() });
        }
        route.id
    }

    /// Returns a party's network address. Clients are numbered after the nodes.
    pub(super) fn place(&self, party: Party) -> usize {
        match party {
            Party::Node { index, .. } => index,
            Party::Client(client) => self.nodes.len() + client,
            Party::Member(member) => self.nodes.len() + self.producers.len() + member,
            Party::Worker(worker) => {
                self.nodes.len() + self.producers.len() + self.members.len() + 1 + worker
            }
            Party::Reader => self.nodes.len() + self.producers.len() + self.members.len(),
            Party::Consumer(_) | Party::Sharer(_) | Party::Person(_) | Party::Pipeline | Party::Nobody => {
                usize::MAX
            }
        }
    }

    pub(super) fn answer(&mut self, node: usize, route: Route, answer: NodeResponse) {
        self.note_failed_batch(node, &route, &answer);
        let took = (self.nodes[node].held_until - self.now).max(0);
        for after in self.network.arrivals(node, self.place(route.party)) {
            self.post(took + after, Event::Answer { route: route.clone(), answer: answer.clone() });
        }
    }

    pub(super) fn answer_all(&mut self, node: usize, answers: Vec<(Route, NodeResponse)>) {
        for (route, answer) in answers {
            self.answer(node, route, answer);
        }
    }

    /// Starts a stopped node. If its disk fails during startup, the start is retried later.
    pub(super) fn start(&mut self, node: usize) {
        if self.nodes[node].process.is_some() {
            return;
        }
        let seed = self.random.bits();
        let started = self.nodes[node].start(&self.plan, self.now, seed);
        self.note(format_args!("{} starts: {}", node + 1, if started.is_ok() { "up" } else { "failed" }));
        if let Err(error) = started {
            let reason = self.nodes[node].has_reason_to_stop();
            assert!(reason, "invariant 38 broken: node {} failed to restart: {error:#}", node + 1);
            let seed = self.random.bits();
            self.note_storage_fault(node);
            self.nodes[node].kill(seed);
            return self.post(500, Event::Start { node });
        }
        let incarnation = self.nodes[node].incarnation;
        self.post(1, Event::Tick { node, incarnation });
        self.step(node, |_, _| {});
    }

    /// Kills a node's process and schedules its restart. Unless it lost power, its peers see their
    /// connections close.
    pub(super) fn down(&mut self, node: usize) {
        let seed = self.random.bits();
        let had_power = self.nodes[node].disk.is_on();
        if self.nodes[node].has_reason_to_stop() {
            self.note_storage_fault(node);
        }
        self.nodes[node].kill(seed);
        let after = self.random.between(50, 6_000);
        self.post(after, Event::Start { node });
        if had_power {
            self.members_lose(node);
            self.workers_lose(node);
            self.consumers_lose(node);
            self.sharers_lose(node);
        }
        if !had_power || !self.plan.early {
            return;
        }
        for other in (0..self.nodes.len()).filter(|other| *other != node) {
            for after in self.network.arrivals(node, other) {
                self.post(after + 20, Event::PeerRefused { node: other, peer: node });
            }
        }
    }

    /// Stops a process whose disk failed.
    pub(super) fn failed(&mut self, node: usize, why: &str) {
        self.note(format_args!("{} stops: {why}", node + 1));
        let reason = self.nodes[node].has_reason_to_stop();
        assert!(reason, "invariant 39 broken: node {} stops without reason: {why}", node + 1);
        self.down(node);
    }

    fn peer_refused(&mut self, node: usize, peer: usize) {
        if self.plan.early && node != peer {
            self.step(node, |replica, time| replica.peer_refused(time, peer as i32 + 1));
        }
    }

    /// Applies an action to a node's Raft replica and processes all its effects.
    pub(super) fn step(&mut self, node: usize, act: impl FnOnce(&mut Quorum, Time)) {
        self.try_step(node, |replica, time| {
            act(replica, time);
            Ok(())
        });
    }

    /// Like [`World::step`], for a fallible action.
    pub(super) fn try_step(
        &mut self,
        node: usize,
        act: impl FnOnce(&mut Quorum, Time) -> Result<(), QuorumError>,
    ) {
        if !self.settle(node, act) {
            return;
        }
        loop {
            let outputs = std::mem::take(&mut *self.nodes[node].outbox.lock());
            if outputs.is_empty() {
                break;
            }
            for output in outputs {
                let took = (self.nodes[node].held_until - self.now).max(0);
                self.handle_output(node, output, took);
            }
            self.publish(node);
            if !self.settle(node, |_, _| Ok(())) {
                return;
            }
        }
        self.audit_controller(node);
        let Some(process) = &mut self.nodes[node].process else { return };
        if process.replica.stopped().is_some() {
            return self.leave_for_good(node);
        }
        let wake = process.replica.node().next_timeout();
        if wake < process.wake {
            process.wake = wake;
            let incarnation = self.nodes[node].incarnation;
            self.post((wake - self.now).max(1), Event::Wake { node, incarnation, at: wake });
        }
    }

    /// Applies an action to the Raft replica and processes its effects. Returns false if the process is down.
    fn settle(
        &mut self,
        node: usize,
        act: impl FnOnce(&mut Quorum, Time) -> Result<(), QuorumError>,
    ) -> bool {
        let host = &mut self.nodes[node];
        let (time, syncs) = (host.time(self.now), host.disk.syncs());
        host.disk.set_time(time.wall);
        let Some(process) = &mut host.process else { return false };
        let done = act(&mut process.replica, time).and_then(|()| process.replica.process_effects(time));
        let took = host.sync_ms * (host.disk.syncs() - syncs) as i64;
        host.held_until = host.held_until.max(self.now + took);
        match done {
            Ok(()) => true,
            Err(error) => {
                self.failed(node, &error.to_string());
                false
            }
        }
    }

    /// Completes a node's controlled shutdown.
    fn leave_for_good(&mut self, node: usize) {
        let closed = self.nodes[node].close(self.now);
        self.note(format_args!("{} has shut down", node + 1));
        if let Err(error) = closed {
            let reason = self.nodes[node].has_reason_to_stop();
            assert!(reason, "invariant 39 broken: node {} failed to shut down: {error:#}", node + 1);
        }
        self.down(node);
    }

    /// Applies an action to a partition and processes the results. Returns `None` if the node does not host
    /// the partition or its disk failed.
    pub(super) fn with<R>(
        &mut self,
        node: usize,
        key: Key,
        act: impl FnOnce(&mut Partition, &ReplicaHost<'_>) -> R,
    ) -> Option<R> {
        let host = &mut self.nodes[node];
        let (id, time, syncs) = (host.id(), host.time(self.now), host.disk.syncs());
        host.disk.set_time(time.wall);
        let process = host.process.as_mut()?;
        let partition = process.partitions.get_mut(&key)?;
        let around = node::around(id, time, (&process.brokers, &process.checkpoints), partition, &self.plan);
        let done = act(partition, &around);
        let took = host.sync_ms * (host.disk.syncs() - syncs) as i64;
        host.held_until = host.held_until.max(self.now + took);
        match process.dir.check() {
            // The power can fail in a call whose error does not stop the node.
            Ok(()) if !host.disk.is_on() => {
                self.failed(node, "the power has failed");
                None
            }
            Ok(()) => {
                self.tell(node, key);
                Some(done)
            }
            Err(error) => {
                self.failed(node, &error.to_string());
                None
            }
        }
    }

    fn create_topics(&mut self) {
        let known = |name| self.rules.topic(name);
        (self.topic, self.offsets) = (known(TOPIC), known(OFFSETS));
        (self.output, self.states) = (known(OUTPUT), known(STATES));
        self.shares = known(SHARES);
        let topic = |(name, partitions): (&str, i32)| CreatableTopic {
            name: name.to_owned(),
            num_partitions: partitions,
            replication_factor: self.plan.replicas,
            ..CreatableTopic::default()
        };
        let lacking = self.plan.topics().into_iter().filter(|(name, _)| self.rules.topic(name).is_none());
        let topics: Vec<CreatableTopic> = lacking.map(topic).collect();
        if topics.is_empty() {
            return;
        }
        self.administer(NodeRequest::CreateTopics(CreateTopicsRequest {
            topics,
            ..CreateTopicsRequest::default()
        }));
        self.post(300, Event::Create);
    }

    /// If a stale leader committed records, checks that the current leader has them.
    pub(super) fn compare_with_newest(&mut self, key: Key) {
        let Some(epoch) = self.rules.suspect(key) else { return };
        for node in self.nodes.iter().filter(|node| node.has_power()) {
            let partition = node.process.as_ref().and_then(|it| it.partitions.get(&key));
            if let Some(partition) = partition.filter(|it| it.replica.leader_epoch() == epoch)
                && partition.replica.leader().is_some()
            {
                self.rules.complete(partition);
            }
        }
    }

    /// Checks that ISR and ELR members have all committed records, and that records below a replica's high
    /// watermark are committed. Unless `all` is set, the second check covers one random node.
    pub fn audit(&mut self, all: bool) {
        self.probe();
        let chosen = self.random.index(self.nodes.len());
        for (index, node) in self.nodes.iter().enumerate() {
            let Some(process) = node.process.as_ref().filter(|_| node.has_power()) else { continue };
            for partition in process.partitions.values() {
                let registered = process.lifecycle.serving
                    && self.rules.incarnation_of(node.id()) == Some(process.lifecycle.incarnation_id);
                self.rules.member(node.id(), partition, registered);
                if all || index == chosen {
                    self.rules.prefix(node.id(), partition);
                }
            }
        }
        (0..self.nodes.len()).filter(|node| all || *node == chosen).for_each(|node| self.audit_tier(node));
    }

    /// Returns true if every partition has a leader and all its replicas are in sync and caught up.
    pub fn is_whole(&self) -> bool {
        let up = |node: &Node| {
            node.process.as_ref().is_some_and(|it| it.lifecycle.serving || !it.lifecycle.is_broker)
        };
        let is_whole = |(name, partitions): (&str, i32)| {
            let id = self.rules.topic(name);
            (0..partitions).all(|index| id.is_some_and(|id| self.partition_is_whole((id, index))))
        };
        self.nodes.iter().all(up) && self.plan.topics().into_iter().all(is_whole)
    }

    fn partition_is_whole(&self, key: Key) -> bool {
        let Some(registered) = self.rules.registered(key) else { return false };
        if !registered.has_leader()
            || registered.isr.len() != registered.replicas.len()
            || registered.is_reassigning()
        {
            return false;
        }
        let end_of = |id: &i32| {
            let process = self.nodes[*id as usize - 1].process.as_ref()?;
            let partition = process.partitions.get(&key).filter(|it| it.is_sound())?;
            Some((partition.log().log_end(), partition.log().high_watermark()))
        };
        let ends: Vec<_> = registered.replicas.iter().map(end_of).collect();
        ends.iter()
            .all(|end| end.is_some_and(|(end, committed)| end == committed && Some((end, end)) == ends[0]))
    }

    /// Runs the fault injection phase.
    pub fn run_fault_phase(&mut self) {
        self.run_until(self.plan.fault_phase_ms);
    }

    /// Stops the clients' writes.
    pub fn rest(&mut self) {
        self.writing = false;
        self.dismiss_workers();
    }

    /// Milliseconds since the run began.
    pub fn now(&self) -> i64 {
        self.now
    }

    /// Returns the trace of the run.
    pub fn trace(&self) -> &Trace {
        &self.trace
    }

    /// Returns the number of acknowledged `acks=all` writes and offset commits.
    pub fn acknowledgements(&self) -> u64 {
        self.rules.acknowledgements()
    }

    /// Returns the number of acknowledged writes of each producer.
    pub fn acknowledged_to_clients(&self) -> Vec<u64> {
        self.producers.iter().map(|it| it.acknowledged).collect()
    }
}
