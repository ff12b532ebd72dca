//! One machine of the cluster: a disk, clocks, and a process that can crash and restart.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use anyhow::Context;
use ottla_config::TopicConfig;
use ottla_controller::{Backlog, MetadataLoader, QuorumController, QuorumListener, SnapshotRules};
use ottla_log::fs::{Disk, Fault, SimDisk};
use ottla_log::{CheckpointEntry, CheckpointKind, Compactor, DirKind, DirOptions, LogDir, Suspect};
use ottla_metadata::Image;
use ottla_metadata::image::ConfigResource;
use ottla_quorum::{LogLimits, Replica, ReplicaConfig, Retention, Time};
use ottla_raft::{Config, Endpoints, HostPort, VoterSet};
use ottla_replica::{CheckpointFiles, Checkpoints, Cleaning, Unopened};
use ottla_replication::leader::Proposal;
use ottla_replication::{Broker, BrokerId};
use ottla_security::authorizer::Acls;
use parking_lot::Mutex;
use uuid::Uuid;

use super::connections::Connections;
use super::controller::{Reply, controller};
use super::damage::{Damage, DamagedLogs};
use super::deletions::PendingLogStarts;
use super::heartbeats::{Membership, Watched};
use super::outbox::{Outbox, Output, Quorum, Wire};
use super::partition::{Partition, ReplicaHost, topic_config};
use super::pipelines::Connection;
use super::plan::Plan;
use super::rpc::Key;
use super::rules::recovery::Unflushed;
use super::shards::ShardSlot;
use super::shares::Shares;
use super::stalls::{QueuedAppends, Stall};
use super::tier::NodeTier;
use super::txn_requests::TxnRequests;
use super::world::{CHANGELOG, OFFSETS, OUTPUT, SHARES, STATES, TOPIC};

/// Wall clock at the beginning of every run.
pub const EPOCH_MS: i64 = 1_700_000_000_000;
/// Ports of controllers.
pub const PORT: u16 = 9000;
/// The limit on metadata that is decoded but not yet applied.
const BACKLOG_BYTES: usize = 4_096;
/// Snapshots are taken only by the `Snapshot` fault.
const SNAPSHOTS: SnapshotRules = SnapshotRules { after_bytes: u64::MAX, after_ms: None };
/// The log directory of every node, on its own disk.
pub const DIRECTORY: &str = "/d";

/// An in-flight AlterPartition request: its id, send time (ms) and proposals.
pub type Proposing = (u64, i64, Vec<(Key, Proposal)>);

/// A checkpoint to write: its kind, its entries, and the truncation count when they were collected.
pub type PendingCheckpoint = (CheckpointKind, Vec<CheckpointEntry>, u64);

/// A compaction that is under way.
#[derive(Debug)]
pub struct ActiveCompaction {
    pub key: Key,
    pub cleaning: Cleaning,
    /// The wall clock when it began.
    pub since_ms: i64,
    /// The tombstones that were in the log at the start; set by the first step.
    pub deletions: Option<BTreeSet<i64>>,
    /// Whether it has replaced segments.
    pub is_changed: bool,
    /// The time until which the cleaner, but not the process, is blocked on the disk.
    pub rests_until: i64,
}

/// A machine.
pub struct Node {
    pub index: usize,
    /// Its disk, which outlives every process.
    pub disk: SimDisk,
    /// The log directory's id, which changes when the disk is replaced.
    pub dir_id: Uuid,
    /// The outputs of the Raft replica.
    pub outbox: Outbox,
    pub process: Option<Process>,
    /// Incremented at each process start.
    pub incarnation: u64,
    /// The time until which the process is paused or blocked on its disk.
    pub held_until: i64,
    pub stall: Stall,
    /// The time until which the proxy between this broker and the controllers is down.
    pub proxy_down_until: i64,
    /// Whether the last process ended without closing its connections.
    pub lost_power: bool,
    /// The duration of an fsync.
    pub sync_ms: i64,
    /// The skew of the wall clock.
    pub skew_ms: i64,
    /// Each log's unflushed segments at the last crash, kept until it is reopened.
    pub unflushed: BTreeMap<Key, Unflushed>,
    pub tier: NodeTier,
    /// The file that a fault has damaged, until all logs are open again.
    pub damage: Option<Damage>,
    /// The leader epoch files that a fault has removed, until their logs are open again.
    pub lost_epochs: BTreeMap<Key, Damage>,
    /// The index of the last disk call that was scheduled to fail.
    failing_call: Option<u64>,
}

/// A process.
pub struct Process {
    pub replica: Quorum,
    pub dir: LogDir,
    /// The deadline of the next Raft timer.
    pub wake: i64,
    /// The controller, on nodes that have one.
    pub quorum_controller: Option<QuorumController<Reply>>,
    pub loader: MetadataLoader,
    pub image: Image,
    pub brokers: BTreeMap<BrokerId, Broker>,
    pub lifecycle: Membership,
    /// A controller's liveness connections, by broker id and epoch.
    pub watched: BTreeMap<(i32, i64), Watched>,
    pub queued_appends: QueuedAppends,
    pub pipelines: Vec<Connection>,
    pub partitions: BTreeMap<Key, Partition>,
    /// The configuration of topics that are not compacted, and of those that are.
    configs: [Arc<TopicConfig>; 2],
    /// The configuration of the tiered topic. Metadata that is not current shows the topic without tiering.
    tiered_config: Option<Arc<TopicConfig>>,
    /// Whether the metadata has reached this process's registration.
    pub has_current_metadata: bool,
    /// The compaction that is under way.
    pub cleaning: Option<ActiveCompaction>,
    pub compactor: Compactor,
    /// Coordinators, by the partitions that hold their state.
    pub shards: BTreeMap<Key, ShardSlot>,
    /// The group members seen on each connection.
    pub connections: Connections,
    /// The in-flight transaction requests.
    pub txn_requests: TxnRequests,
    /// The share partitions that it leads.
    pub shares: Shares,
    /// The ACLs of the metadata image.
    pub acls: Arc<Acls>,
    /// ISR changes waiting to be sent.
    pub to_propose: Vec<(Key, Proposal)>,
    /// The ISR changes in flight.
    pub proposing: Option<Proposing>,
    pub checkpoint_at: i64,
    /// Checkpoints that are collected but not yet written; the logs keep changing meanwhile.
    pub to_checkpoint: Vec<PendingCheckpoint>,
    /// The log start offsets for DeleteRecords that are collected but not yet written.
    pub log_starts: Option<PendingLogStarts>,
    pub checkpoints: RefCell<CheckpointFiles>,
    pub unopened: Unopened,
    pub damaged: DamagedLogs,
    /// The time from which the next report of log ends may be sent.
    pub log_ends_at: i64,
    /// The places that reads have reported as possibly damaged.
    pub suspects: Arc<Mutex<Vec<Suspect>>>,
    pub clean: bool,
    /// Whether its partitions are open. They open only once the image has caught up with the quorum's high
    /// watermark, because an older image could show this broker as the only ISR member when there are two.
    pub serves: bool,
    /// The recovery points and high watermarks, set when the logs are closed at shutdown.
    pub closed: Option<(Vec<CheckpointEntry>, Vec<CheckpointEntry>)>,
    /// Whether some logs were not recovered after an unclean shutdown, so that the next process must recover
    /// them.
    pub unchecked: bool,
}

impl Node {
    /// A machine with an empty disk and nothing running.
    pub fn new(index: usize) -> anyhow::Result<Node> {
        Ok(Node {
            index,
            disk: empty_disk()?,
            dir_id: Uuid::from_u128(0x2000 + index as u128),
            outbox: Outbox::default(),
            process: None,
            incarnation: 0,
            held_until: 0,
            stall: Stall::default(),
            proxy_down_until: 0,
            lost_power: false,
            sync_ms: 0,
            skew_ms: 0,
            unflushed: BTreeMap::new(),
            tier: NodeTier::default(),
            damage: None,
            lost_epochs: BTreeMap::new(),
            failing_call: None,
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

    /// Starts the process from the state on disk.
    pub fn start(&mut self, plan: &Plan, now: i64, seed: u64) -> anyhow::Result<()> {
        self.incarnation += 1;
        self.tier.start();
        self.held_until = now;
        self.outbox.lock().clear();
        // The budget suffices for some of the partitions.
        let disk = Arc::new(ottla_log::fs::TailCachedDisk::new(Arc::new(self.disk.clone()), 12 << 10));
        let dir = LogDir::open(Path::new(DIRECTORY), DirOptions { disk, ..DirOptions::default() })?;
        let suspects: Arc<Mutex<Vec<Suspect>>> = Arc::default();
        let observer = suspects.clone();
        dir.observe_suspects(move |suspect| observer.lock().push(suspect));
        let shutdown = dir.clean_shutdown()?;
        let lie_here = dir.partitions()?.into_iter();
        let lie_here = lie_here.filter(|it| it.kind == DirKind::Current && is_ours(&it.topic));
        let (mut checkpoints, unopened) =
            CheckpointFiles::read(&dir, lie_here.map(|it| (it.topic.into(), it.partition)))?;
        dir.remove_clean_shutdown_marker()?;
        checkpoints.create_missing(&unopened)?;
        let config = ReplicaConfig {
            log_dir: dir.clone(),
            clean: shutdown.is_some(),
            raft: self.config(plan),
            limits: LogLimits::default(),
            retention: Retention { bytes: 0, ms: -1 },
            seed,
        };
        let (backlog, outbox) = (Arc::new(Backlog::new(BACKLOG_BYTES)), self.outbox.clone());
        let listener =
            QuorumListener::new(backlog.clone(), move |event| outbox.lock().push(Output::Event(event)));
        let replica = Replica::open(config, listener, Wire(self.outbox.clone()), self.time(now))?;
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
            lifecycle: Membership::new(plan, self.index, incarnation_id, previous_epoch, now),
            watched: BTreeMap::new(),
            queued_appends: QueuedAppends::default(),
            pipelines: Vec::new(),
            partitions: BTreeMap::new(),
            configs: [false, true].map(|compact| topic_config(plan, compact)),
            tiered_config: plan.tiered_config(),
            has_current_metadata: false,
            cleaning: None,
            compactor: Compactor::new(24 * (plan.map_keys + 2), 0.9, 4_096),
            shards: BTreeMap::new(),
            connections: Connections::new(),
            txn_requests: TxnRequests::new(),
            shares: Shares::default(),
            acls: Arc::default(),
            to_propose: Vec::new(),
            proposing: None,
            checkpoint_at: now + 3_000,
            to_checkpoint: Vec::new(),
            log_starts: None,
            checkpoints: RefCell::new(checkpoints),
            unopened,
            damaged: DamagedLogs::new(),
            log_ends_at: 0,
            suspects,
            clean: shutdown.is_some(),
            serves: false,
            closed: None,
            unchecked: false,
        });
        Ok(())
    }

    /// Schedules a disk call to fail, unless a failure is already pending.
    pub fn inject_disk_fault(&mut self, call: u64, fault: Fault) {
        // The process may not have noticed the last failure yet.
        let has_failed = self.process.as_ref().is_some_and(|it| it.dir.offline().is_some());
        if !has_failed && self.failing_call.is_none_or(|planned| planned < self.disk.calls()) {
            self.failing_call = Some(call);
            self.disk.fail_at(call, fault);
        }
    }

    /// Whether the machine runs.
    pub fn has_power(&self) -> bool {
        self.disk.is_on()
    }

    /// Returns a partition of a running process.
    pub fn partition(&self, key: Key) -> Option<&Partition> {
        self.process.as_ref().filter(|_| self.has_power())?.partitions.get(&key)
    }

    /// Returns true if a power loss or an injected disk fault explains a stop.
    pub fn has_reason_to_stop(&self) -> bool {
        !self.has_power() || self.failing_call.is_some_and(|planned| planned < self.disk.calls())
    }

    /// Returns true if a disk fault is scheduled, or has not ended the process yet.
    pub fn has_disk_fault(&self) -> bool {
        !self.has_power() || self.failing_call.is_some()
    }

    /// Cancels all disk faults.
    pub fn clear_disk_faults(&mut self) {
        self.disk.clear_faults();
        self.stall = Stall::default();
        self.failing_call = None;
    }

    /// Kills the process. Unsynced writes survive unless the machine lost power.
    pub fn kill(&mut self, seed: u64) {
        for (key, partition) in self.process.take().iter().flat_map(|process| &process.partitions) {
            self.unflushed.extend(partition.replica.log().map(|log| (*key, Unflushed::of(log))));
        }
        self.outbox.lock().clear();
        self.lost_power = !self.disk.is_on();
        if self.failing_call.is_some_and(|planned| planned < self.disk.calls()) {
            self.failing_call = None;
        }
        if !self.disk.is_on() {
            self.failing_call = None;
            self.disk.power_on(seed);
        }
    }

    /// Replaces the disk with an empty one.
    pub fn swap_disk(&mut self, dir_id: Uuid) {
        self.process = None;
        self.outbox.lock().clear();
        self.failing_call = None;
        self.disk = empty_disk().expect("SIM: an empty disk can be used");
        (self.dir_id, self.damage) = (dir_id, None);
    }

    /// Completes a clean shutdown after the Raft replica has stopped, as the server does.
    pub fn close(&mut self, now: i64) -> anyhow::Result<()> {
        let time = self.time(now);
        let process = self.process.take().context("nothing runs")?;
        process.replica.close(time)?;
        let epoch = if process.lifecycle.is_broker { process.lifecycle.epoch } else { -1 };
        if let Some((recovery_points, high_watermarks)) = process.closed {
            process.dir.sync_closed_logs()?;
            let mut checkpoints = process.checkpoints.into_inner();
            let cuts = checkpoints.truncations();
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
    /// Installs a new metadata image.
    pub fn know(&mut self, image: Image) {
        if !self.image.acls.is_same(&image.acls) {
            self.acls = Arc::new(Acls::new(image.acls.values().map(|entry| &**entry)));
        }
        self.has_current_metadata |=
            image.brokers.values().any(|it| it.incarnation_id == self.lifecycle.incarnation_id);
        let settings = image.configs.of(&ConfigResource::cluster());
        self.lifecycle.shared.settings.replace(settings.cloned().unwrap_or_default());
        self.image = image;
    }

    /// The configuration of a topic.
    pub fn config(&self, plan: &Plan, topic: &str) -> Arc<TopicConfig> {
        let tiered = self.tiered_config.as_ref().filter(|_| self.has_current_metadata);
        tiered.unwrap_or(&self.configs[usize::from(plan.compacted.contains(&topic))]).clone()
    }

    /// Collects the entries of a checkpoint, with the current truncation count.
    pub fn collect_checkpoint(&self, kind: CheckpointKind) -> PendingCheckpoint {
        let mut entries: Vec<CheckpointEntry> = self.unopened.entries(kind).collect();
        for partition in self.partitions.values() {
            let offset = Checkpoints::of(partition.log()).of_kind(kind);
            entries.extend(offset.map(|offset| partition.entry(offset)));
        }
        (kind, entries, self.checkpoints.borrow().truncations())
    }

    /// Writes a checkpoint, unless a log was truncated since its entries were collected.
    pub fn write_checkpoint(&self, (kind, entries, cuts): PendingCheckpoint) -> Result<(), ottla_log::Error> {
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

/// Returns a partition's view of its node.
pub fn around<'a>(
    own: BrokerId,
    time: Time,
    (brokers, checkpoints): (&'a BTreeMap<BrokerId, Broker>, &'a RefCell<CheckpointFiles>),
    partition: &Partition,
    plan: &Plan,
) -> ReplicaHost<'a> {
    ReplicaHost {
        own,
        brokers,
        checkpoints,
        topic: partition.topic.clone(),
        key: partition.key,
        index: partition.key.1,
        shared: partition.shared.clone(),
        now_ms: time.monotonic,
        wall_ms: time.wall,
        lag_ms: plan.lag_ms,
        has_current_metadata: partition.has_current_metadata,
        electable_in: partition.electable_in,
        is_being_added: partition.is_being_added,
    }
}

/// Returns true for a topic that brokers host, as opposed to the metadata log.
pub fn is_ours(topic: &str) -> bool {
    [TOPIC, OFFSETS, OUTPUT, STATES, SHARES, CHANGELOG].contains(&topic)
}

fn empty_disk() -> anyhow::Result<SimDisk> {
    let disk = SimDisk::new();
    disk.create_dir(Path::new(DIRECTORY))?;
    disk.sync_dir(Path::new("/"))?;
    Ok(disk)
}
