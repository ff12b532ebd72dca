//! The parameters of a cluster simulation, drawn from its seed.

use ottla_groups::modern::OFFLOAD_FROM;

use super::tier::plan::TierPlan;
use super::world::{OFFSETS, OUTPUT, SHARES, STATES, TOPIC};
use crate::case::Kind;
use crate::random::Random;

/// A fault type. The variant names are the values of `--without`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FaultKind {
    /// `kill -9`: the process dies, but its writes survive in the page cache.
    Kill,
    /// Power loss between two steps; unsynced writes may be lost.
    PowerCut,
    /// Power loss during a disk call.
    PowerCutInCall,
    /// A call to the disk fails; the process stops.
    DiskError,
    /// A broker comes back with an empty disk.
    DiskSwap,
    /// One node is partitioned from all others.
    Isolate,
    /// One direction between two nodes is cut.
    OneWay,
    /// The nodes are partitioned into two groups.
    Split,
    /// Some messages are lost.
    Loss,
    /// Some messages arrive twice.
    Duplicates,
    /// Messages are delayed and reordered.
    Delay,
    /// Fsyncs are slow.
    SlowDisk,
    /// A process is paused and resumed (SIGSTOP, SIGCONT).
    Pause,
    /// A wall clock jumps.
    ClockJump,
    /// A broker does a controlled shutdown and restarts.
    Shutdown,
    /// The active controller resigns.
    Resign,
    /// A node takes a metadata snapshot and deletes the log before it.
    Snapshot,
    /// Replicas are moved to other brokers.
    Reassign,
    /// Preferred leaders are elected.
    Prefer,
    /// A live listener refuses a connection, or the proxy in front of it restarts.
    Refusal,
    /// A disk takes no appends of producers, and perhaps no metadata either.
    StalledDisk,
    /// The object store is unreachable.
    StoreOutage,
    /// The object store is slow.
    StoreDelay,
    /// Requests to the object store fail, and some take effect later.
    StoreErrors,
    /// A broker reads no remote log metadata for a while.
    MetadataLag,
    /// Writes of remote log metadata are slow or fail, and some take effect later.
    MetadataErrors,
    /// A broker deletes its uploaded segments to free space.
    LowDisk,
    /// A client raises the log start offset of a partition.
    DeleteRecords,
    /// A leader is isolated during a slow upload, which the other brokers take for abandoned.
    StaleUploader,
    /// A replica of a tiered partition restarts without its `leader-epoch-checkpoint`.
    LostEpochs,
    /// All brokers come back with empty disks, so that only the object store has records.
    LostReplicas,
    /// A broker restarts without the remote log metadata so far, until the faults end.
    LostMetadata,
    /// A broker finds remote segments of a topic that the controller does not know.
    UnknownTopic,
    /// The object store starts or stops to reject new objects.
    FullStore,
    /// Each replica of a topic without tiered storage applies retention.
    Retention,
    /// The replicas in a partition's ISR stop together, and the others start.
    Cascade,
    /// A stopped broker's checkpoint, index, snapshot or other state file is removed, emptied or overwritten.
    LostStateFile,
    /// A segment is removed, cut short or partly overwritten, whether its broker runs or not.
    DamagedSegment,
}

/// The fault types that need no tiered storage.
const ALL: [FaultKind; 20] = [
    FaultKind::Kill,
    FaultKind::PowerCut,
    FaultKind::PowerCutInCall,
    FaultKind::DiskError,
    FaultKind::DiskSwap,
    FaultKind::Isolate,
    FaultKind::OneWay,
    FaultKind::Split,
    FaultKind::Loss,
    FaultKind::Duplicates,
    FaultKind::Delay,
    FaultKind::SlowDisk,
    FaultKind::Pause,
    FaultKind::ClockJump,
    FaultKind::Shutdown,
    FaultKind::Resign,
    FaultKind::Snapshot,
    FaultKind::Reassign,
    FaultKind::Prefer,
    FaultKind::Refusal,
];

/// Longer than any run, even with clock jumps.
pub const FOR_EVER_MS: i64 = 1_000_000_000;

/// Salts the second generator. This value gives the corpus seeds neither early expulsion nor offloaded
/// assignment, so they still reproduce their bugs.
const BESIDE: u64 = 498;

/// The whole plan of a run.
#[derive(Debug, Clone)]
pub struct Plan {
    /// The number of controllers, which have the lowest indices.
    pub controllers: usize,
    /// Whether the controllers are also brokers.
    pub combined: bool,
    /// The number of broker-only nodes.
    pub brokers: usize,
    /// Partitions of the topic.
    pub partitions: i32,
    /// The replication factor.
    pub replicas: i16,
    /// `min.insync.replicas`
    pub min_isr: usize,
    /// Whether eligible leader replicas (KIP-966) are enabled. Without them a power loss can lose
    /// acknowledged records, so none is injected.
    pub elr: bool,
    /// `unclean.leader.election.enable`
    pub unclean: bool,
    /// Whether a broker whose listener refuses connections is fenced immediately.
    pub early: bool,
    /// Whether brokers and controllers reach each other through proxies.
    pub proxied: bool,
    /// Whether new producers keep arriving, which pipeline their first batches.
    pub pipelines: bool,
    /// The number of producers.
    pub producers: usize,
    /// The maximum pause between a response and the next write, in milliseconds.
    pub write_ms: i64,
    /// The maximum size of a fetch, in bytes.
    pub fetch_bytes: usize,
    /// Bytes of a segment.
    pub segment_bytes: u32,
    /// `replica.lag.time.max.ms`
    pub lag_ms: i64,
    /// `broker.session.timeout.ms`
    pub session_ms: i64,
    /// The lease with which the brokers let a controller replace them when they are silent.
    pub short_lease_ms: Option<i16>,
    /// The length of the fault injection phase, in milliseconds.
    pub fault_phase_ms: i64,
    /// The maximum interval between faults, in milliseconds.
    pub gap_ms: i64,
    /// The number of groups, or 0.
    pub groups: usize,
    /// Members of all groups together.
    pub members: usize,
    /// Partitions of `__consumer_offsets`.
    pub offsets_partitions: i32,
    /// The members' session timeout, in milliseconds.
    pub member_session_ms: i64,
    /// Their rebalance timeout.
    pub rebalance_ms: i64,
    /// `group.initial.rebalance.delay.ms`
    pub delay_ms: i64,
    /// Whether a disconnected member is removed before its session timeout.
    pub expels_early: bool,
    /// The number of members plus partitions from which assignment is offloaded from the coordinator.
    pub offload_from: usize,
    /// How often members and workers leave, crash or pause, per thousand turns.
    pub churn: u64,
    /// The partitions of the transactions' output topic, or 0.
    pub output_partitions: i32,
    /// Partitions of `__transaction_state`.
    pub state_partitions: i32,
    /// The finalized level of the feature `transaction.version`.
    pub transaction_version: i16,
    /// `transaction.timeout.ms`
    pub transaction_ms: i64,
    /// Members of consumer groups (KIP-848), and of streams groups.
    pub consumers: usize,
    /// Groups, from the first one on, that are streams groups (KIP-1071).
    pub streams_groups: usize,
    /// `streams.num.standby.replicas`
    pub copies: usize,
    /// Members of share groups.
    pub sharers: usize,
    /// Partitions of `__share_group_state`.
    pub share_partitions: i32,
    /// `share.record.lock.duration.ms`
    pub lock_ms: i64,
    /// `share.delivery.count.limit`
    pub delivery_limit: i16,
    /// The number of clients that are subject to ACLs.
    pub principals: usize,
    /// `allow.everyone.if.no.acl.found`
    pub everyone: bool,
    /// The enabled fault types.
    pub faults: Vec<FaultKind>,
    /// The compacted topics, if any.
    pub compacted: Vec<&'static str>,
    /// `min.cleanable.dirty.ratio`
    pub dirty_ratio: f64,
    /// `max.compaction.lag.ms`
    pub most_lag_ms: i64,
    /// `delete.retention.ms`
    pub tombstone_ms: i64,
    /// The number of keys that fit in the cleaner's offset map.
    pub map_keys: usize,
    /// How often a node runs a compaction step, per thousand ticks.
    pub compacts: u64,
    /// Background fsyncs alternately run for this many milliseconds and hang for twice as long; 0 if they never hang.
    pub stall_ms: i64,
    /// `retention.ms` and `retention.bytes` without tiered storage. They take effect with [`FaultKind::Retention`].
    pub retention_ms: i64,
    pub retention_bytes: i64,
    /// Set if the producers' topic is tiered.
    pub tier: Option<TierPlan>,
}

impl Plan {
    /// Returns the generator of a seed, which differs for each kind of simulation.
    pub fn random(seed: u64, kind: Kind) -> Random {
        Random::new(
            seed ^ match kind {
                Kind::Groups => 0x6060_6060_6060_6060,
                Kind::Transactions => 0x7a7a_7a7a_7a7a_7a7a,
                Kind::Compaction => 0xcaca_caca_caca_caca,
                Kind::Consumers => 0x8848_8848_8848_8848,
                Kind::Streams => 0x1071_1071_1071_1071,
                Kind::Shares => 0x0932_0932_0932_0932,
                Kind::Principals => 0xac1a_ac1a_ac1a_ac1a,
                Kind::Tiered => 0x0405_0405_0405_0405,
                Kind::Quorum | Kind::Cluster | Kind::Registry | Kind::Recovery | Kind::Tables => {
                    0xc1c1_c1c1_c1c1_c1c1
                }
            },
        )
    }

    /// Returns the plan of a seed.
    pub fn of_seed(seed: u64, kind: Kind) -> Plan {
        Plan::draw(&mut Plan::random(seed, kind), kind)
    }

    /// Draws the plan of a run.
    pub fn draw(random: &mut Random, kind: Kind) -> Plan {
        let mut beside = Random::new(random.clone().bits() ^ BESIDE);
        let mut stalls = Random::new(random.clone().bits() ^ 0x57a1);
        let mut plan = Plan::draw_cluster(random);
        (plan.proxied, plan.pipelines) = (stalls.chance(250), kind == Kind::Cluster);
        plan.faults.extend(stalls.chance(400).then_some(FaultKind::StalledDisk));
        plan.short_lease_ms = (plan.early && kind == Kind::Cluster && stalls.chance(500))
            .then_some((plan.session_ms / 4) as i16);
        match kind {
            Kind::Quorum | Kind::Cluster | Kind::Registry | Kind::Recovery | Kind::Tables => {}
            Kind::Groups => plan.add_groups(random),
            Kind::Transactions => plan.add_transactions(random),
            Kind::Compaction => plan.add_compaction(random),
            Kind::Consumers => plan.add_consumers(random),
            Kind::Streams => plan.add_streams(random),
            Kind::Shares => plan.add_shares(random),
            Kind::Principals => plan.add_principals(random),
            Kind::Tiered => plan.add_tiering(random),
        }
        if plan.members > 0 || plan.shows_topics() {
            plan.vary_coordinators(&mut beside);
        }
        plan.stall_ms = [0, 0, 500, 3_000][beside.index(4)];
        if kind == Kind::Cluster && beside.chance(400) {
            plan.add_deletions(&mut beside);
        }
        plan.faults.extend(beside.chance(250).then_some(FaultKind::LostStateFile));
        let is_guaranteed = plan.min_isr >= 2 && !plan.unclean && plan.tier.is_none();
        plan.faults.extend((beside.chance(400) && is_guaranteed).then_some(FaultKind::DamagedSegment));
        plan
    }

    /// Adds retention, DeleteRecords or both.
    fn add_deletions(&mut self, random: &mut Random) {
        use FaultKind::{Cascade, DeleteRecords, Retention};
        let both = [Retention, DeleteRecords];
        self.faults.extend([&both[..1], &both[1..], &both, &both][random.index(4)]);
        if random.chance(600) {
            self.faults.push(Cascade);
            self.unclean |= random.chance(600);
        }
        (self.retention_ms, self.retention_bytes) =
            [(300, -1), (3_000, -1), (-1, 0), (-1, 7_000), (5_000, 25_000)][random.index(5)];
    }

    /// Whether files can be damaged. Only then do the brokers scrub.
    pub fn has_damaged_files(&self) -> bool {
        self.faults.iter().any(|fault| matches!(fault, FaultKind::LostStateFile | FaultKind::DamagedSegment))
    }

    /// Whether a log start offset can rise.
    pub fn deletes_records(&self) -> bool {
        let deletes = |fault: &FaultKind| matches!(fault, FaultKind::Retention | FaultKind::DeleteRecords);
        self.tier.is_some() || self.faults.iter().any(deletes)
    }

    /// Uses a separate generator, so that these options do not change the seed's other draws.
    fn vary_coordinators(&mut self, random: &mut Random) {
        self.expels_early = random.chance(400);
        if random.chance(400) {
            // Offload always, or only at some group sizes.
            self.offload_from = random.index(2) * (self.partitions as usize + 2);
        }
        if self.expels_early && self.members > 0 {
            // A disconnected classic member is kept for two heartbeat intervals of 3 s.
            self.member_session_ms += 7_000;
        }
    }

    /// Half of these runs have transactions, and compact the workers' output and the coordinators' topics.
    /// The others compact the producers' topic.
    fn add_compaction(&mut self, random: &mut Random) {
        // Keys cannot be checked after an unclean election, but it exercises the truncation of compacted
        // logs.
        self.unclean = random.chance(250);
        if !self.unclean {
            self.min_isr = 2;
        }
        if random.chance(500) {
            self.add_transactions(random);
            self.compacted = vec![OFFSETS, OUTPUT, STATES];
        } else {
            self.compacted = vec![TOPIC];
        }
        self.segment_bytes = [1_200, 2_500, 8_000][random.index(3)];
        self.dirty_ratio = [0.01, 0.3, 0.5][random.index(3)];
        self.most_lag_ms = [500, 3_000, i64::MAX][random.index(3)];
        // Markers never expire here, because the checks of transactions read them from the logs.
        self.tombstone_ms = [0, 300, 2_000, FOR_EVER_MS][random.index(4)];
        if self.has_transactions() {
            self.tombstone_ms = FOR_EVER_MS;
        }
        self.map_keys = [2, 5, 1_000][random.index(3)];
        self.compacts = [100, 400, 1_000][random.index(3)];
    }

    fn add_groups(&mut self, random: &mut Random) {
        self.partitions = 1;
        self.producers = 1;
        self.groups = 1 + random.index(2);
        self.members = self.groups + 1 + random.index(5);
        self.offsets_partitions = 1 + random.index(2) as i32;
        self.member_session_ms = random.between(2_000, 6_000);
        self.rebalance_ms = random.between(1_500, 6_000);
        self.delay_ms = random.between(0, 800);
        self.churn = [0, 5, 20, 60][random.index(4)];
    }

    fn add_consumers(&mut self, random: &mut Random) {
        self.add_groups(random);
        self.consumers = std::mem::take(&mut self.members);
        self.partitions = 2 + random.index(3) as i32;
    }

    /// A second group, if any, is a streams group or a consumer group.
    fn add_streams(&mut self, random: &mut Random) {
        self.add_consumers(random);
        self.streams_groups = 1 + random.index(2);
        self.copies = random.index(3);
    }

    /// Each partition has a producer, and members acknowledge records in various ways.
    fn add_shares(&mut self, random: &mut Random) {
        self.lose_nothing();
        self.add_groups(random);
        self.sharers = std::mem::take(&mut self.members);
        self.partitions = 1 + random.index(2) as i32;
        self.producers = self.partitions as usize;
        self.write_ms = random.between(150, 800);
        self.share_partitions = 1 + random.index(2) as i32;
        self.lock_ms = random.between(300, 4_000);
        self.delivery_limit = [3, 5, 10][random.index(3)];
    }

    fn add_principals(&mut self, random: &mut Random) {
        self.partitions = 1 + random.index(2) as i32;
        self.principals = 2 + random.index(4);
        self.everyone = random.chance(300);
    }

    /// Rules out data loss, which would make invariants that span partitions uncheckable.
    fn lose_nothing(&mut self) {
        self.unclean = false;
        if self.min_isr == 1 {
            // Records on a single disk are lost with it.
            let loses = [FaultKind::PowerCut, FaultKind::PowerCutInCall, FaultKind::DiskSwap];
            self.faults.retain(|fault| !loses.contains(fault));
        }
    }

    /// Each partition has one producer and one worker. The group has no other members.
    fn add_transactions(&mut self, random: &mut Random) {
        self.lose_nothing();
        self.partitions = 1 + random.index(3) as i32;
        self.producers = self.partitions as usize;
        self.write_ms = random.between(20, 250);
        self.groups = 1;
        self.offsets_partitions = 1 + random.index(2) as i32;
        self.output_partitions = 1 + random.index(2) as i32;
        self.state_partitions = 1 + random.index(2) as i32;
        self.transaction_version = [0, 2, 2, 2][random.index(4)];
        self.transaction_ms = random.between(1_500, 8_000);
        self.churn = [0, 5, 20, 50][random.index(4)];
    }

    fn draw_cluster(random: &mut Random) -> Plan {
        let elr = random.chance(700);
        let combined = random.chance(600);
        let controllers = [1, 3, 3, 3][random.index(4)];
        let least = if combined { 3usize.saturating_sub(controllers) } else { 3 };
        let brokers = least + random.index(2);
        let replicas = [2, 3, 3, 3][random.index(4)];
        let keep = [150, 300, 600][random.index(3)];
        let usable = |fault: &FaultKind| match fault {
            FaultKind::DiskSwap => brokers > 0,
            _ => true,
        };
        let faults = ALL.into_iter().filter(usable).filter(|_| random.chance(keep)).collect();
        Plan {
            controllers,
            combined,
            brokers,
            partitions: 1 + random.index(3) as i32,
            replicas,
            min_isr: 1 + random.index(2),
            elr,
            unclean: random.chance(150),
            early: random.chance(500),
            proxied: false,
            short_lease_ms: None,
            pipelines: false,
            producers: 1 + random.index(4),
            write_ms: random.between(5, 250),
            fetch_bytes: [1, 400, 4_000, 1 << 20][random.index(4)],
            segment_bytes: [3_000, 20_000, 1 << 20][random.index(3)],
            lag_ms: random.between(500, 3_000),
            session_ms: random.between(1_000, 4_000),
            fault_phase_ms: random.between(5_000, 20_000),
            gap_ms: random.between(200, 2_500),
            groups: 0,
            members: 0,
            offsets_partitions: 0,
            member_session_ms: 0,
            rebalance_ms: 0,
            delay_ms: 0,
            expels_early: false,
            offload_from: OFFLOAD_FROM,
            churn: 0,
            output_partitions: 0,
            state_partitions: 0,
            transaction_version: 0,
            transaction_ms: 0,
            consumers: 0,
            streams_groups: 0,
            copies: 0,
            sharers: 0,
            share_partitions: 0,
            lock_ms: 0,
            delivery_limit: 0,
            principals: 0,
            everyone: false,
            faults,
            compacted: Vec::new(),
            dirty_ratio: 0.0,
            most_lag_ms: 0,
            tombstone_ms: 0,
            map_keys: 0,
            compacts: 0,
            stall_ms: 0,
            retention_ms: -1,
            retention_bytes: -1,
            tier: None,
        }
    }

    /// The topics of this run, and how many partitions each has.
    pub fn topics(&self) -> Vec<(&'static str, i32)> {
        let all = [
            (TOPIC, self.partitions),
            (OFFSETS, self.offsets_partitions),
            (OUTPUT, self.output_partitions),
            (STATES, self.state_partitions),
            (SHARES, self.share_partitions),
        ];
        all.into_iter().filter(|(_, partitions)| *partitions > 0).collect()
    }

    /// Whether the first producer uses `acks=1`, because leaders will offer their leaderships or outlive their sessions.
    pub fn stresses_leases(&self) -> bool {
        let outlives_session = self.controllers == 1 && self.faults.contains(&FaultKind::Pause);
        self.pipelines && (self.faults.contains(&FaultKind::StalledDisk) || outlives_session)
    }

    /// Whether groups see which topics there are.
    pub fn shows_topics(&self) -> bool {
        self.consumers + self.sharers > 0
    }

    /// Whether workers write in transactions.
    pub fn has_transactions(&self) -> bool {
        self.state_partitions > 0
    }

    /// Returns the total number of nodes.
    pub fn nodes(&self) -> usize {
        self.controllers + self.brokers
    }

    /// Whether the node is a broker.
    pub fn is_broker(&self, node: usize) -> bool {
        self.combined || node >= self.controllers
    }

    /// Ids of all brokers.
    pub fn broker_ids(&self) -> Vec<i32> {
        (0..self.nodes()).filter(|node| self.is_broker(*node)).map(|node| node as i32 + 1).collect()
    }
}
