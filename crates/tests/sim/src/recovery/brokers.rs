//! The destination's three brokers: production replicas on simulated disks, with metadata that lags.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use ottla_config::TopicConfig;
use ottla_config::topic::Cleanup;
use ottla_import::PartitionId;
use ottla_import::command::{Command, Report, Request, Verdict};
use ottla_import::importer::Failure;
use ottla_log::fs::{Disk, Fault as DiskFault, SimDisk};
use ottla_log::{
    CheckpointEntry, CheckpointKind, Compactor, DirKind, DirOptions, Error, FlushWork, Flushed, LogDir,
    PartitionDir,
};
use ottla_metadata::Image;
use ottla_protocol::ErrorCode;
use ottla_replica::{
    CheckpointFiles, Checkpoints, Cleaning, CleaningStep, Fetched, FollowerRequest, Host, OffsetSpec, Opened,
    Opening, Reader, Replica, ReplicaOwner, Requester, Unopened, log_config,
};
use ottla_replication::follower::{Fetch, LeaderOffset, OffsetQuery};
use ottla_replication::leader::Proposal;
use ottla_replication::{Broker, Brokers};
use uuid::Uuid;

use super::controller::{MIN_INSYNC_REPLICAS, import_state};
use super::importers::Message;
use super::plan::Fault;
use super::source::TABLE;
use super::{Event, WALL_MS, World};

const DIRECTORY: &str = "/d";
const TICK_MS: i64 = 30;
/// `replica.lag.time.max.ms`, and the timeout of a follower's request.
const LAG_MS: i64 = 600;
const FETCH_BYTES: usize = 4_000;

/// A follower's request or its response.
pub struct Replication {
    follower: (usize, i64),
    leader: usize,
    id: PartitionId,
    topic_id: Uuid,
    body: Body,
}

enum Body {
    Fetch(Fetch),
    Offset(OffsetQuery),
    Fetched(Fetch, Result<(Fetched<'static>, Vec<u8>), ErrorCode>),
    Listed(OffsetQuery, Result<i64, ErrorCode>),
}

pub struct Partition {
    pub replica: Replica,
    pub topic_id: Uuid,
    /// The leader epoch and partition epoch that the replica knows.
    version: (i32, i32),
    /// The time until which a request to the leader is in flight.
    in_flight_until: i64,
    proposal: Option<Proposal>,
    /// The appends that wait for the high watermark, with their tickets.
    waiting: Vec<(u64, Report)>,
}

pub struct Process {
    /// The broker epoch.
    pub epoch: i64,
    dir: LogDir,
    checkpoints: RefCell<CheckpointFiles>,
    unopened: Unopened,
    image: Image,
    pub partitions: BTreeMap<PartitionId, Partition>,
}

pub struct Node {
    disk: SimDisk,
    pub process: Option<Process>,
    /// The broker epoch at which it was shut down cleanly, or -1.
    clean_epoch: i64,
    isolated_until: i64,
    /// The time from which the controller regards it as lost.
    fenced_from: i64,
    /// Whether it was killed, and has not been in every ISR since.
    is_recovering: bool,
    /// Whether its power fails during one of the next disk calls.
    pub is_doomed: bool,
}

/// A partition's view of its node.
pub struct NodeHost<'a> {
    own: i32,
    id: &'a PartitionId,
    now_ms: i64,
    image: &'a Image,
    checkpoints: &'a RefCell<CheckpointFiles>,
}

impl Brokers for NodeHost<'_> {
    fn broker(&self, id: i32) -> Option<Broker> {
        self.image.broker(id).map(|it| Broker { epoch: it.epoch, fenced: it.fenced, shutting_down: false })
    }
}

impl Host for NodeHost<'_> {
    fn id(&self) -> i32 {
        self.own
    }

    fn now_ms(&self) -> i64 {
        self.now_ms
    }

    fn wall_ms(&self) -> i64 {
        WALL_MS + self.now_ms
    }

    fn replica_lag_time_max_ms(&self) -> i64 {
        LAG_MS
    }

    fn fetch_backoff_ms(&self) -> i64 {
        TICK_MS
    }

    fn is_electable(&self, leader_epoch: i32) -> Option<bool> {
        let known = self
            .image
            .partition(&self.id.topic, self.id.index)
            .filter(|it| it.leader_epoch == leader_epoch)?;
        Some(known.isr.contains(&self.own) || known.elr().contains(&self.own))
    }

    fn lower_checkpoints(&self, recovery_point: i64, first_dirty: i64) -> Result<(), Error> {
        self.checkpoints.borrow_mut().lower(&self.id.topic, self.id.index, recovery_point, first_dirty)
    }

    fn prepare_truncation(&self, offset: i64) -> Result<(), Error> {
        self.checkpoints.borrow_mut().prepare_truncation(&self.id.topic, self.id.index, offset)
    }
}

/// Lends a replica to the cleaner.
struct Cleaned<'a>(&'a mut Process, &'a PartitionId, i64);

impl ReplicaOwner for Cleaned<'_> {
    fn lend<R>(&mut self, act: impl FnOnce(&mut Replica) -> R) -> Option<R> {
        self.0.partitions.get_mut(self.1).map(|partition| act(&mut partition.replica))
    }

    fn flush(&mut self, work: FlushWork) -> Result<Flushed, Error> {
        work.run()
    }

    fn write_checkpoint(&mut self, kind: CheckpointKind) {
        // Only a power loss makes it fail, which is noticed after the tick.
        let _ = self.0.write_checkpoint(kind);
    }

    fn wall_ms(&self) -> i64 {
        self.2
    }
}

impl Node {
    pub fn image(&self) -> Option<&Image> {
        self.process.as_ref().map(|process| &process.image)
    }
}

impl Process {
    fn start(disk: &SimDisk, epoch: i64) -> anyhow::Result<Process> {
        let options = DirOptions { disk: Arc::new(disk.clone()), ..DirOptions::default() };
        let dir = LogDir::open(Path::new(DIRECTORY), options)?;
        let current = dir.partitions()?.into_iter().filter(|it| it.kind == DirKind::Current);
        let names = current.map(|it| (it.topic.into(), it.partition));
        let (mut checkpoints, unopened) = CheckpointFiles::read(&dir, names)?;
        checkpoints.create_missing(&unopened)?;
        let (checkpoints, image) = (RefCell::new(checkpoints), Image::default());
        Ok(Process { epoch, dir, checkpoints, unopened, image, partitions: BTreeMap::new() })
    }

    fn open(
        &mut self,
        id: &PartitionId,
        topic_id: Uuid,
        rules: &Arc<TopicConfig>,
        now_ms: i64,
    ) -> Result<(), Error> {
        let (is_held, found) =
            (self.unopened.holds(&id.topic, id.index), self.unopened.get(&id.topic, id.index));
        let opening = Opening {
            dir: &self.dir,
            partition: PartitionDir::current(&*id.topic, id.index),
            topic_id,
            config: Arc::new(log_config(rules, 86_400_000)),
            now_ms: WALL_MS + now_ms,
            clean: false,
            found: is_held.then_some(found),
            closed: None,
        };
        let log = match opening.open_for(rules)? {
            Opened::Log(log, _) => log,
            Opened::OfAnother { topic_id: deleted } => {
                self.remove(id, deleted)?;
                return self.open(id, topic_id, rules, now_ms);
            }
        };
        self.checkpoints.borrow_mut().opened(&found, &log, &id.topic, id.index)?;
        self.unopened.take(&id.topic, id.index);
        let mut replica = Replica::new(*log, rules.clone());
        replica.track_log_start(found.log_start.filter(|_| is_held));
        let partition = Partition {
            replica,
            topic_id,
            version: (-1, -1),
            in_flight_until: 0,
            proposal: None,
            waiting: Vec::new(),
        };
        self.partitions.insert(id.clone(), partition);
        Ok(())
    }

    /// Removes the log of a topic that was deleted.
    fn remove(&mut self, id: &PartitionId, topic_id: Uuid) -> Result<(), Error> {
        self.partitions.remove(id);
        self.unopened.take(&id.topic, id.index);
        self.checkpoints.borrow_mut().reset(&[(&id.topic, id.index)])?;
        let current = PartitionDir::current(&*id.topic, id.index);
        self.dir.rename_partition(&current, &current.with_kind(DirKind::Delete(topic_id)))
    }

    /// Opens the image's partitions, and gives them their roles and configurations.
    fn apply(&mut self, own: i32, image: &Image, segment_bytes: i32, now_ms: i64) -> Result<(), Error> {
        self.image = image.clone();
        let is_deleted =
            |(id, it): &(&PartitionId, &Partition)| image.topics.id_of(&id.topic) != Some(it.topic_id);
        let deleted = self.partitions.iter().filter(is_deleted).map(|(id, it)| (id.clone(), it.topic_id));
        for (id, topic_id) in deleted.collect::<Vec<_>>() {
            self.remove(&id, topic_id)?;
        }
        for (topic, index, known) in image.partitions() {
            let (id, state) = (PartitionId::new(topic.name.clone(), index), import_state(image, &topic.name));
            let current = self.partitions.get(&id).map(|it| it.replica.config().clone());
            let current = current.filter(|rules| rules.import().and_then(Result::ok) == state.as_ref());
            let is_configured = current.is_some();
            let rules = current.unwrap_or_else(|| {
                let compact = *topic.name == *TABLE;
                let config = TopicConfig {
                    segment_bytes: if compact { 1_000 } else { segment_bytes },
                    index_interval_bytes: 500,
                    cleanup: Cleanup { compact, delete: !compact },
                    min_cleanable_dirty_ratio: 0.0,
                    min_insync_replicas: MIN_INSYNC_REPLICAS,
                    ..TopicConfig::default()
                };
                Arc::new((config).with_import(state))
            });
            if !self.partitions.contains_key(&id) {
                self.open(&id, topic.id, &rules, now_ms)?;
            }
            let partition = self.partitions.get_mut(&id).expect("SIM: it is open");
            let host = NodeHost { own, id: &id, now_ms, image, checkpoints: &self.checkpoints };
            let version = (known.leader_epoch, known.partition_epoch);
            if std::mem::replace(&mut partition.version, version) != version {
                match known.leader {
                    leader if leader == own => {
                        partition.replica.lead(ottla_controller::assignment(known), rules.clone(), &host)
                    }
                    leader if known.has_leader() => {
                        partition.replica.follow(leader, known.leader_epoch, rules.clone(), &host)
                    }
                    _ => partition.replica.resign(known.leader_epoch),
                }
            }
            if !is_configured {
                partition.replica.configure(rules, &host);
            }
        }
        Ok(())
    }

    fn write_checkpoint(&self, kind: CheckpointKind) -> Result<(), Error> {
        let entries = self.partitions.iter().filter_map(|(id, partition)| {
            let offset = Checkpoints::of(partition.replica.log()?).of_kind(kind)?;
            Some(CheckpointEntry { topic: id.topic.clone(), partition: id.index, offset })
        });
        let mut checkpoints = self.checkpoints.borrow_mut();
        let truncations = checkpoints.truncations();
        checkpoints.write(kind, entries.collect(), truncations).map(drop)
    }

    fn compact(&mut self, wall_ms: i64) -> Result<(), Error> {
        let id = PartitionId::new(TABLE, 0);
        let Some(partition) = self.partitions.get_mut(&id) else { return Ok(()) };
        if partition.replica.backlog(None, wall_ms)?.is_some_and(|backlog| backlog.is_due) {
            let (mut cleaning, mut compactor) = (Cleaning::default(), Compactor::new(1_024, 0.9, 4_096));
            let mut owner = Cleaned(self, &id, wall_ms);
            while let CleaningStep::GoesOn = cleaning.step(&mut owner, &mut compactor, &mut |_| true)? {}
        }
        Ok(())
    }
}

impl World {
    pub(super) fn start_destination(&mut self) {
        for node in 0..3 {
            let disk = SimDisk::new();
            let created = disk.create_dir(Path::new(DIRECTORY)).and_then(|()| disk.sync_dir(Path::new("/")));
            created.expect("SIM: an empty disk can be used");
            let (isolated_until, fenced_from) = (0, i64::MAX);
            self.nodes.push(Node {
                disk,
                process: None,
                clean_epoch: -1,
                isolated_until,
                fenced_from,
                is_recovering: false,
                is_doomed: false,
            });
            self.start_broker(node);
            self.after(0, Event::Tick(node));
        }
    }

    pub(super) fn start_broker(&mut self, node: usize) {
        self.trace.note(self.now, format_args!("broker {} starts", node + 1));
        let (host, id) = (&mut self.nodes[node], node as i32 + 1);
        self.controller.set_fenced(id, true);
        let epoch = self.controller.register(id, host.clean_epoch);
        (host.isolated_until, host.fenced_from) = (0, i64::MAX);
        host.process = Some(Process::start(&host.disk, epoch).expect("SIM: the log directory can be opened"));
        self.apply_metadata(node);
        self.controller.set_fenced(id, false);
        if self.importers.is_open {
            self.check_replicas();
        }
    }

    /// Ends a broker's process. It keeps its place in an ELR if it `is_clean`.
    pub(super) fn stop_broker(&mut self, node: usize, is_clean: bool) {
        let host = &mut self.nodes[node];
        let Some(process) = host.process.take() else { return };
        let has_power = host.disk.is_on();
        self.trace
            .note(self.now, format_args!("broker {} stops; clean {is_clean}, power {has_power}", node + 1));
        host.clean_epoch = if is_clean { process.epoch } else { -1 };
        drop(process);
        if !has_power {
            host.disk.power_on(self.random.bits());
        }
        host.disk.clear_faults();
        (host.is_recovering, host.is_doomed) = (true, false);
        host.fenced_from = host.fenced_from.min(self.now + self.random.between(0, 150));
        let delay = self.random.between(10, 500);
        self.after(delay, Event::Restart(node));
    }

    pub(super) fn cut_power(&mut self, node: usize) {
        self.nodes[node].disk.power_off();
        self.stop_broker(node, false);
    }

    /// Cuts a broker off for about as long as a release takes.
    pub(super) fn miss_release(&mut self) {
        if self.happens(Fault::Isolate, 300) {
            let node = self.random.index(self.nodes.len());
            self.trace.note(self.now, format_args!("broker {} is isolated during the release", node + 1));
            (self.nodes[node].isolated_until, self.nodes[node].fenced_from) = (self.faults_until.1, self.now);
        }
    }

    pub(super) fn inject_at_destination(&mut self) {
        let node = self.random.index(self.nodes.len());
        // Kafka's guarantees need a replica that has kept its records.
        if self.happens(Fault::KillBroker, 100)
            && self.nodes.iter().all(|it| !it.is_recovering && !it.is_doomed)
        {
            match self.random.index(4) {
                0 => self.cut_power(node),
                1 => {
                    let host = &mut self.nodes[node];
                    host.disk.fail_at(host.disk.calls() + self.random.below(30), DiskFault::PowerCut);
                    host.is_doomed = true;
                }
                kind => self.stop_broker(node, kind == 2),
            }
        }
        if self.happens(Fault::Isolate, 50) {
            let (host, length) = (&mut self.nodes[node], self.random.between(50, 900));
            self.trace.note(self.now, format_args!("broker {} is isolated for {length} ms", node + 1));
            host.isolated_until = self.now + length;
            host.fenced_from = host.fenced_from.min(self.now + self.random.between(0, 400));
        }
        if self.happens(Fault::Isolate, 100) {
            self.controller.elect_preferred_leaders();
        }
    }

    /// Returns the value, or stops the broker if it has lost its power. Nothing else makes a disk call fail.
    fn survived<T>(&mut self, node: usize, result: Result<T, Error>) -> Option<T> {
        if !self.nodes[node].disk.is_on() {
            self.stop_broker(node, false);
            return None;
        }
        Some(result.unwrap_or_else(|error| panic!("invariant 78 broken: broker {} fails: {error}", node + 1)))
    }

    fn apply_metadata(&mut self, node: usize) {
        let image = self.controller.image();
        let Some(process) = &mut self.nodes[node].process else { return };
        if process.image.provenance.offset != image.provenance.offset {
            self.trace
                .note(self.now, format_args!("broker {} has metadata {}", node + 1, image.provenance.offset));
            let mut result = process.apply(node as i32 + 1, image, self.plan.segment_bytes, self.now);
            // The cleaner may run before a follower's first fetch.
            if self.chosen.is_some() && self.random.chance(500) {
                result = result.and_then(|()| process.compact(WALL_MS + self.now));
            }
            self.survived(node, result);
        }
    }

    /// Calls a replica, and then responds to the appends that need not wait any longer.
    pub(super) fn with<R>(
        &mut self,
        node: usize,
        id: &PartitionId,
        act: impl FnOnce(&mut Partition, &NodeHost<'_>) -> R,
    ) -> Option<R> {
        let Process { partitions, image, checkpoints, .. } = self.nodes[node].process.as_mut()?;
        let partition = partitions.get_mut(id)?;
        let result =
            act(partition, &NodeHost { own: node as i32 + 1, id, now_ms: self.now, image, checkpoints });
        let Partition { replica, proposal, waiting, in_flight_until, .. } = partition;
        let effects = replica.take_effects().0;
        *proposal = effects.proposal.or(proposal.take());
        if effects.asks_anew {
            *in_flight_until = 0;
        }
        let mut responses = Vec::new();
        waiting.retain_mut(|(ticket, report)| {
            let Some(acked) = replica.acked(report.leader_epoch, report.end_offset) else { return true };
            report.high_watermark = report.end_offset;
            responses.push((*ticket, acked.map(|()| *report)));
            false
        });
        let result = self.survived(node, Ok(result))?;
        responses.into_iter().for_each(|(ticket, response)| self.respond(ticket, response));
        Some(result)
    }

    fn respond(&mut self, ticket: u64, result: Result<Report, ErrorCode>) {
        let result = result.map_err(|code| Failure::Retriable(format!("{code:?}")));
        if ticket != 0 {
            self.transmit(|| Message::Response(ticket, result.clone()));
        }
    }

    /// Serves an importer's request.
    pub(super) fn import(&mut self, ticket: u64, node: usize, id: &PartitionId, request: &Request) {
        if !self.has_replica(node, id, request.topic_id) {
            return self.respond(ticket, Err(ErrorCode::UnknownTopicId));
        }
        let result = self.with(node, id, |partition, host| match partition.replica.import(request, host) {
            Ok(report)
                if report.verdict == Verdict::Done && matches!(request.command, Command::Append { .. }) =>
            {
                partition.waiting.push((ticket, report));
                None
            }
            result => Some(result),
        });
        // Only an append that waits was done.
        if let (Some(None), Some(process)) = (&result, &self.nodes[node].process)
            && let Some(log) = process.partitions.get(id).and_then(|it| it.replica.log())
            && let source = &self.source.logs[self.source.position(id)]
            && log.log_start() < source.start
        {
            super::released::check_decisions(log, source);
        }
        if let Some(result) = result.unwrap_or(Some(Err(ErrorCode::NotLeaderOrFollower))) {
            self.respond(ticket, result);
        }
    }

    pub(super) fn has_replica(&self, node: usize, id: &PartitionId, topic_id: Uuid) -> bool {
        let partition = self.nodes[node].process.as_ref().and_then(|process| process.partitions.get(id));
        partition.is_some_and(|partition| partition.topic_id == topic_id)
    }

    fn is_isolated(&self, node: usize) -> bool {
        self.now < self.nodes[node].isolated_until
    }

    /// Runs a broker's periodic work.
    pub(super) fn tick(&mut self, node: usize) {
        let delay = self.random.between(1, TICK_MS);
        self.after(delay, Event::Tick(node));
        let own = node as i32 + 1;
        if self.nodes[node].process.is_some() && !self.is_isolated(node) {
            self.nodes[node].fenced_from = i64::MAX;
            self.controller.set_fenced(own, false);
            if !self.happens(Fault::Delay, 600) {
                self.apply_metadata(node);
            }
        } else if self.nodes[node].fenced_from <= self.now {
            self.controller.set_fenced(own, true);
        }
        let host = &mut self.nodes[node];
        let Some(process) = &host.process else { return };
        if host.is_doomed && self.random.chance(100) {
            return self.cut_power(node);
        }
        let mut partitions = self.controller.image().partitions();
        host.is_recovering = host.is_recovering && partitions.any(|(_, _, it)| !it.isr.contains(&own));
        drop(partitions);
        let epoch = process.epoch;
        for id in process.partitions.keys().cloned().collect::<Vec<_>>() {
            self.tick_partition((node, epoch), id);
        }
        let Some(process) = &mut self.nodes[node].process else { return };
        let result = match self.random.index(40) {
            0 => process.write_checkpoint(CheckpointKind::RecoveryPoint),
            1 => process.write_checkpoint(CheckpointKind::HighWatermark),
            2..6 => process.compact(WALL_MS + self.now),
            _ => Ok(()),
        };
        self.survived(node, result);
    }

    fn tick_partition(&mut self, (node, epoch): (usize, i64), id: PartitionId) {
        let (is_isolated, syncs) = (self.is_isolated(node), self.random.chance(300));
        let work = self.with(node, &id, |partition, host| {
            let replica = &mut partition.replica;
            replica.poll(host);
            if syncs && let Some(work) = replica.take_segment_flush(host) {
                replica.segments_flushed(work.run().as_ref(), host);
            }
            if syncs && let Some(offset) = replica.begin_log_start_checkpoint() {
                let entry = CheckpointEntry { topic: id.topic.clone(), partition: id.index, offset };
                let mut checkpoints = host.checkpoints.borrow_mut();
                let truncations = checkpoints.truncations();
                replica.end_log_start_checkpoint(
                    checkpoints.set_log_starts(&[entry], truncations).unwrap_or(false),
                );
            }
            let body = match (partition.in_flight_until <= host.now_ms).then(|| replica.next_request(host)) {
                Some(FollowerRequest::Fetch(fetch)) => Some(Body::Fetch(fetch)),
                Some(FollowerRequest::Offset(query)) => Some(Body::Offset(query)),
                _ => None,
            };
            let request = body.zip(replica.follower().map(|follower| follower.leader() as usize - 1));
            if request.is_some() {
                partition.in_flight_until = host.now_ms + LAG_MS / 3;
            }
            (request, partition.proposal.take_if(|_| !is_isolated), partition.topic_id)
        });
        let Some((request, proposal, topic_id)) = work else { return };
        if let Some(proposal) = proposal {
            let result = self.controller.alter_isr((node as i32 + 1, epoch), (topic_id, id.index), &proposal);
            self.trace.note(self.now, format_args!("broker {} alters the ISR of {id}: {result:?}", node + 1));
            self.with(node, &id, |it, host| {
                it.replica.handle_alter_partition_response(&proposal, result, host)
            });
        }
        if let Some((body, leader)) = request {
            self.send_replication(Replication { follower: (node, epoch), leader, id, topic_id, body });
        }
    }

    fn send_replication(&mut self, message: Replication) {
        if !self.is_isolated(message.follower.0) && !self.is_isolated(message.leader) {
            let longest = if self.happens(Fault::Delay, 20) { LAG_MS / 2 } else { 3 };
            let delay = self.random.between(0, longest);
            self.after(delay, Event::Replication(message));
        }
    }

    pub(super) fn replicate(&mut self, Replication { follower, leader, id, topic_id, body }: Replication) {
        let (node, broker_epoch) = follower;
        let is_same_process = self.nodes[node].process.as_ref().is_some_and(|it| it.epoch == broker_epoch);
        let receiver = if matches!(body, Body::Fetch(_) | Body::Offset(_)) { leader } else { node };
        let response = match body {
            _ if !self.has_replica(receiver, &id, topic_id) => None,
            Body::Fetch(fetch) => self.with(leader, &id, |partition, host| {
                Body::Fetched(
                    fetch,
                    serve_fetch(&mut partition.replica, (node as i32 + 1, broker_epoch), &fetch, host),
                )
            }),
            Body::Offset(query) => self.with(leader, &id, |partition, _| {
                let which = if query.which == LeaderOffset::Latest {
                    OffsetSpec::Latest
                } else {
                    OffsetSpec::Earliest
                };
                let found = partition.replica.offset_of(which, Requester::Broker, query.leader_epoch);
                Body::Listed(query, found.map(|found| found.map_or(-1, |it| it.offset)))
            }),
            _ if !is_same_process => None,
            Body::Fetched(fetch, result) => {
                if let Ok((Fetched { diverging: Some(_), .. }, _)) = &result {
                    self.trace
                        .note(self.now, format_args!("broker {} has diverged in {id}: {fetch:?}", node + 1));
                }
                self.with(node, &id, |partition, host| {
                    partition.in_flight_until = 0;
                    let fetched = result.as_ref().map(|(fetched, records)| Fetched { records, ..*fetched });
                    partition.replica.fetched(&fetch, fetched.map_err(|code| *code), host);
                });
                None
            }
            Body::Listed(query, result) => {
                self.with(node, &id, |partition, host| {
                    partition.in_flight_until = 0;
                    partition.replica.handle_list_offsets_response(&query, result, host);
                });
                None
            }
        };
        if let Some(body) = response {
            self.send_replication(Replication { follower, leader, id, topic_id, body });
        }
    }
}

fn serve_fetch(
    replica: &mut Replica,
    (id, broker_epoch): (i32, i64),
    fetch: &Fetch,
    host: &NodeHost<'_>,
) -> Result<(Fetched<'static>, Vec<u8>), ErrorCode> {
    let read =
        replica.fetch(fetch, FETCH_BYTES, true, Reader::Replica { id, broker_epoch, counts: true }, host)?;
    let records = read.slice.map_or(Ok(Vec::new()), |slice| slice.to_vec());
    let records = records.map_err(|_| ErrorCode::KafkaStorageError)?;
    let has_gaps = ottla_records::gaps::first_gap(&records, fetch.offset).is_some();
    let (high_watermark, log_start) = (read.high_watermark, read.log_start_offset);
    replica.watermark_sent(id, high_watermark);
    let fetched = Fetched { diverging: read.diverging, records: &[], has_gaps, high_watermark, log_start };
    Ok((fetched, records))
}
