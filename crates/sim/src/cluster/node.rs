//! One machine of the cluster: its disk, its clocks, and the process on it that comes and goes.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use anyhow::Context;
use ottla_config::TopicRules;
use ottla_controller::{Backlog, MetadataLoader, QuorumController, QuorumListener, SnapshotRules};
use ottla_log::fs::{Disk, Fault, SimDisk};
use ottla_log::{CheckpointEntry, CheckpointKind, Compactor, DirKind, DirOptions, LogDir};
use ottla_metadata::Image;
use ottla_quorum::{LogLimits, Replica, ReplicaConfig, Retention, Time};
use ottla_raft::{Config, Endpoints, HostPort, VoterSet};
use ottla_replica::{CheckpointFiles, Checkpoints, Cleaning, Unopened};
use ottla_replication::leader::Proposal;
use ottla_replication::{Broker, BrokerId};
use ottla_security::authorizer::Acls;
use uuid::Uuid;

use super::ask::Key;
use super::connections::Connections;
use super::controller::{Reply, controller};
use super::errands::Errands;
use super::life::Life;
use super::outbox::{Outbox, Quorum, Said, Wire};
use super::partition::{Around, Partition, topic_config};
use super::plan::Plan;
use super::rules::recovery::Unflushed;
use super::seats::Seat;
use super::shares::Shares;
use super::world::{CHANGELOG, OFFSETS, OUTPUT, SHARES, STATES, TOPIC};

/// Wall clock at the beginning of every run.
const EPOCH_MS: i64 = 1_700_000_000_000;
/// Ports of controllers.
pub const PORT: u16 = 9000;
/// So much metadata is decoded ahead of those who apply it.
const BACKLOG_BYTES: usize = 4_096;
/// Snapshots are made when there is trouble of that kind.
const SNAPSHOTS: SnapshotRules = SnapshotRules { after_bytes: u64::MAX, after_ms: None };
/// The log directory of every node, on its own disk.
const DIRECTORY: &str = "/d";

/// Proposals that a broker has sent: the number of its request, since when (ms), and what it asked for.
pub type Proposing = (u64, i64, Vec<(Key, Proposal)>);

/// What a checkpoint is to say, once there were so many cuts.
pub type Saying = (CheckpointKind, Vec<CheckpointEntry>, u64);

/// A compaction that is under way.
#[derive(Debug)]
pub struct Under {
    pub key: Key,
    pub cleaning: Cleaning,
    /// The wall clock when it began.
    pub since_ms: i64,
    /// Deletions that were in the log then, once it has begun.
    pub deletions: Option<BTreeSet<i64>>,
    /// It has put other segments into the log.
    pub is_changed: bool,
    /// It waits for its disk; the process does not.
    pub rests_until: i64,
}

/// A machine.
pub struct Node {
    pub index: usize,
    /// Its disk, which outlives every process.
    pub disk: SimDisk,
    /// The id of the directory on it: another one after the disk was swapped.
    pub dir_id: Uuid,
    /// What the quorum of the process says.
    pub said: Outbox,
    pub process: Option<Process>,
    /// Counts processes.
    pub incarnation: u64,
    /// Until then the process does nothing: it waits for its disk, or was stopped.
    pub held_until: i64,
    /// What a sync takes.
    pub sync_ms: i64,
    /// How wrong its wall clock is.
    pub skew_ms: i64,
    /// What each log had not flushed when it was last open, until it is opened again.
    pub unflushed: BTreeMap<Key, Unflushed>,
    /// The call to its disk that was last planned to fail.
    struck: Option<u64>,
}

/// A process.
pub struct Process {
    pub replica: Quorum,
    pub dir: LogDir,
    /// When the quorum asked to be woken.
    pub wake: i64,
    /// The controller, on nodes that have one.
    pub quorum_controller: Option<QuorumController<Reply>>,
    pub loader: MetadataLoader,
    pub image: Image,
    pub brokers: BTreeMap<BrokerId, Broker>,
    pub life: Life,
    pub partitions: BTreeMap<Key, Partition>,
    /// The configuration of topics that are not compacted, and of those that are.
    configs: [Arc<TopicRules>; 2],
    /// The compaction that is under way.
    pub cleaning: Option<Under>,
    pub compactor: Compactor,
    /// Coordinators, by the partitions that hold their state.
    pub seats: BTreeMap<Key, Seat>,
    /// Members of groups, as they were heard.
    pub connections: Connections,
    /// What it waits for to go on with a transaction.
    pub errands: Errands,
    /// Partitions that it leads, as share groups read them.
    pub shares: Shares,
    /// The entries of access control, as the image has them.
    pub acls: Arc<Acls>,
    /// Changes of in-sync replicas that wait for their turn.
    pub to_propose: Vec<(Key, Proposal)>,
    /// Those that are on their way.
    pub proposing: Option<Proposing>,
    pub checkpoint_at: i64,
    /// What the logs have said, and is not written yet: they go on meanwhile.
    pub to_checkpoint: Vec<Saying>,
    pub checkpoints: RefCell<CheckpointFiles>,
    pub unopened: Unopened,
    pub clean: bool,
    /// Whether its partitions are open: not before its image is what was committed when it found its leader. An older
    /// one could name it the only replica in sync of a partition that has two.
    pub serves: bool,
    /// Set once the logs are closed for good: recovery points and high watermarks.
    pub closed: Option<(Vec<CheckpointEntry>, Vec<CheckpointEntry>)>,
    /// Partitions that lay here were not opened after an unclean stop: who comes next has to check them.
    pub unchecked: bool,
}

impl Node {
    /// A machine with an empty disk and nothing running.
    pub fn new(index: usize) -> anyhow::Result<Node> {
        Ok(Node {
            index,
            disk: empty_disk()?,
            dir_id: Uuid::from_u128(0x2000 + index as u128),
            said: Outbox::default(),
            process: None,
            incarnation: 0,
            held_until: 0,
            sync_ms: 0,
            skew_ms: 0,
            unflushed: BTreeMap::new(),
            struck: None,
        })
    }

    /// Its id as controller and broker.
    pub fn id(&self) -> i32 {
        self.index as i32 + 1
    }

    /// Both clocks.
    pub fn time(&self, now: i64) -> Time {
        Time { monotonic: now, wall: EPOCH_MS + now + self.skew_ms }
    }

    fn config(&self, plan: &Plan) -> Config {
        let mut config = Config::new("simulated", self.id(), self.dir_id);
        config.endpoints = Endpoints::single("CONTROLLER", HostPort::new("node", PORT + self.index as u16));
        let addresses =
            (0..plan.controllers).map(|index| (index as i32 + 1, HostPort::new("node", PORT + index as u16)));
        config.static_voters = VoterSet::from_static("CONTROLLER", addresses);
        config.can_become_voter = self.index < plan.controllers;
        config
    }

    /// Starts the process on what the disk holds.
    pub fn start(&mut self, plan: &Plan, now: i64, seed: u64) -> anyhow::Result<()> {
        self.incarnation += 1;
        self.held_until = now;
        self.said.lock().clear();
        let options = DirOptions { disk: Arc::new(self.disk.clone()), ..DirOptions::default() };
        let dir = LogDir::open(Path::new(DIRECTORY), options)?;
        let shutdown = dir.clean_shutdown()?;
        let lie_here = dir.partitions()?.into_iter();
        let lie_here = lie_here.filter(|it| it.kind == DirKind::Current && is_ours(&it.topic));
        let (checkpoints, unopened) =
            CheckpointFiles::read(&dir, lie_here.map(|it| (it.topic.into(), it.partition)))?;
        dir.forget_clean_shutdown()?;
        let config = ReplicaConfig {
            log_dir: dir.clone(),
            clean: shutdown.is_some(),
            raft: self.config(plan),
            limits: LogLimits::default(),
            retention: Retention { bytes: 0, ms: -1 },
            seed,
        };
        let (backlog, said) = (Arc::new(Backlog::new(BACKLOG_BYTES)), self.said.clone());
        let listener =
            QuorumListener::new(backlog.clone(), move |event| said.lock().push(Said::Event(event)));
        let replica = Replica::open(config, listener, Wire(self.said.clone()), self.time(now))?;
        let previous_epoch = shutdown.as_ref().and_then(|it| it.broker_epoch).unwrap_or(-1);
        let incarnation_id = Uuid::from_u128((0xabcd << 96) | u128::from(seed));
        let is_controller = self.index < plan.controllers;
        self.process = Some(Process {
            replica,
            dir,
            wake: i64::MAX,
            quorum_controller: is_controller.then(|| controller(self.id(), plan, seed)),
            loader: MetadataLoader::new(backlog, SNAPSHOTS, now),
            image: Image::default(),
            brokers: BTreeMap::new(),
            life: Life::new(plan.is_broker(self.index), incarnation_id, previous_epoch, now),
            partitions: BTreeMap::new(),
            configs: [false, true].map(|compact| topic_config(plan, compact)),
            cleaning: None,
            compactor: Compactor::new(24 * (plan.map_keys + 2), 0.9, 4_096),
            seats: BTreeMap::new(),
            connections: Connections::new(),
            errands: Errands::new(),
            shares: Shares::default(),
            acls: Arc::default(),
            to_propose: Vec::new(),
            proposing: None,
            checkpoint_at: now + 3_000,
            to_checkpoint: Vec::new(),
            checkpoints: RefCell::new(checkpoints),
            unopened,
            clean: shutdown.is_some(),
            serves: false,
            closed: None,
            unchecked: false,
        });
        Ok(())
    }

    /// Makes a call to the disk fail, if there is not one that is going to already.
    pub fn strike(&mut self, call: u64, fault: Fault) {
        if self.struck.is_none_or(|planned| planned < self.disk.calls()) {
            self.struck = Some(call);
            self.disk.fail_at(call, fault);
        }
    }

    /// Whether the machine runs.
    pub fn has_power(&self) -> bool {
        self.disk.is_on()
    }

    /// Whether the disk gave the process a reason to stop.
    pub fn has_reason_to_stop(&self) -> bool {
        !self.has_power() || self.struck.is_some_and(|planned| planned < self.disk.calls())
    }

    /// No more failures.
    pub fn forgive_disk(&mut self) {
        self.disk.forgive();
        self.struck = None;
    }

    /// The process is gone from one moment to the next. The machine goes on, unless its power went.
    pub fn kill(&mut self, seed: u64) {
        for (key, partition) in self.process.take().iter().flat_map(|process| &process.partitions) {
            self.unflushed.extend(partition.replica.log().map(|log| (*key, Unflushed::of(log))));
        }
        self.said.lock().clear();
        if self.struck.is_some_and(|planned| planned < self.disk.calls()) {
            self.struck = None;
        }
        if !self.disk.is_on() {
            self.struck = None;
            self.disk.power_on(seed);
        }
    }

    /// The machine comes with another, empty disk.
    pub fn swap_disk(&mut self, dir_id: Uuid) {
        self.process = None;
        self.said.lock().clear();
        self.struck = None;
        self.disk = empty_disk().expect("SIM: an empty disk can be used");
        self.dir_id = dir_id;
    }

    /// Ends a process whose quorum has stopped, as the server does.
    pub fn close(&mut self, now: i64) -> anyhow::Result<()> {
        let time = self.time(now);
        let process = self.process.take().context("nothing runs")?;
        process.replica.close(time)?;
        let epoch = if process.life.is_broker { process.life.epoch } else { -1 };
        if let Some((recovery_points, high_watermarks)) = process.closed {
            process.dir.sync_closed_logs()?;
            let mut checkpoints = process.checkpoints.into_inner();
            let cuts = checkpoints.cuts();
            checkpoints.write(CheckpointKind::RecoveryPoint, recovery_points, cuts)?;
            checkpoints.write(CheckpointKind::HighWatermark, high_watermarks, cuts)?;
        }
        if !process.unchecked {
            process.dir.mark_clean_shutdown(epoch)?;
        }
        Ok(())
    }
}

impl Process {
    /// Works by this image from now on.
    pub fn know(&mut self, image: Image) {
        if !self.image.acls.is_same(&image.acls) {
            self.acls = Arc::new(Acls::new(image.acls.values().map(|entry| &**entry)));
        }
        self.image = image;
    }

    /// The configuration of a topic.
    pub fn config(&self, plan: &Plan, topic: &str) -> Arc<TopicRules> {
        self.configs[usize::from(plan.compacted.contains(&topic))].clone()
    }

    /// What the logs have to say to a checkpoint, and after how many cuts.
    pub fn said_to(&self, kind: CheckpointKind) -> Saying {
        let mut entries: Vec<CheckpointEntry> = self.unopened.entries(kind).collect();
        for partition in self.partitions.values() {
            let offset = Checkpoints::of(partition.log()).of_kind(kind);
            entries.extend(offset.map(|offset| partition.entry(offset)));
        }
        (kind, entries, self.checkpoints.borrow().cuts())
    }

    /// Writes a checkpoint, unless logs were cut since.
    pub fn write_checkpoint(&self, (kind, entries, cuts): Saying) -> Result<(), ottla_log::Error> {
        self.checkpoints.borrow_mut().write(kind, entries, cuts).map(drop)
    }

    /// The leader of the quorum as this process knows it.
    pub fn controller(&self) -> Option<usize> {
        self.replica.node().leader().map(|id| id as usize - 1)
    }

    /// Whether this process is an active controller.
    pub fn is_active(&self) -> bool {
        self.quorum_controller.as_ref().is_some_and(QuorumController::is_active)
    }
}

/// What a partition of a process sees of the rest.
pub fn around<'a>(
    own: BrokerId,
    time: Time,
    (brokers, checkpoints): (&'a BTreeMap<BrokerId, Broker>, &'a RefCell<CheckpointFiles>),
    partition: &Partition,
    plan: &Plan,
) -> Around<'a> {
    Around {
        own,
        brokers,
        checkpoints,
        topic: partition.topic.clone(),
        index: partition.key.1,
        now_ms: time.monotonic,
        wall_ms: time.wall,
        lag_ms: plan.lag_ms,
    }
}

/// Whether it is a topic of brokers.
pub fn is_ours(topic: &str) -> bool {
    [TOPIC, OFFSETS, OUTPUT, STATES, SHARES, CHANGELOG].contains(&topic)
}

fn empty_disk() -> anyhow::Result<SimDisk> {
    let disk = SimDisk::new();
    disk.create_dir(Path::new(DIRECTORY))?;
    disk.sync_dir(Path::new("/"))?;
    Ok(disk)
}
