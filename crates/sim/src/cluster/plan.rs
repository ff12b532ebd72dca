//! What a seed stands for: how large the cluster is and what happens to it.

use ottla_groups::modern::OFFLOAD_FROM;

use super::world::{OFFSETS, OUTPUT, SHARES, STATES, TOPIC};
use crate::case::Kind;
use crate::random::Random;

/// One kind of trouble.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Trouble {
    /// `kill -9`: the process goes, what it wrote stays in the system's cache.
    Kill,
    /// The power goes between two steps, and with it what was not synced.
    PowerCut,
    /// The power goes in the middle of a call to the disk.
    PowerCutInCall,
    /// A call to the disk fails; the process stops.
    DiskError,
    /// A broker comes back with an empty disk.
    DiskSwap,
    /// One node hears nobody and is heard by nobody.
    Isolate,
    /// One direction between two nodes is cut.
    OneWay,
    /// The nodes fall into two halves.
    Split,
    /// Some messages are lost.
    Loss,
    /// Some messages arrive twice.
    Duplicates,
    /// Messages take long and overtake each other.
    Delay,
    /// Syncs take long.
    SlowDisk,
    /// A process stops for a while and goes on (SIGSTOP, SIGCONT).
    Pause,
    /// A wall clock jumps.
    ClockJump,
    /// A broker hands over what it leads, stops, and comes back.
    Shutdown,
    /// The active controller is told to step down.
    Resign,
    /// A node makes a metadata snapshot and drops the log before it.
    Snapshot,
    /// Replicas are moved to other brokers.
    Reassign,
    /// Preferred leaders are elected.
    Prefer,
    /// A listener that lives refuses a connection.
    Refusal,
}

const ALL: [Trouble; 20] = [
    Trouble::Kill,
    Trouble::PowerCut,
    Trouble::PowerCutInCall,
    Trouble::DiskError,
    Trouble::DiskSwap,
    Trouble::Isolate,
    Trouble::OneWay,
    Trouble::Split,
    Trouble::Loss,
    Trouble::Duplicates,
    Trouble::Delay,
    Trouble::SlowDisk,
    Trouble::Pause,
    Trouble::ClockJump,
    Trouble::Shutdown,
    Trouble::Resign,
    Trouble::Snapshot,
    Trouble::Reassign,
    Trouble::Prefer,
    Trouble::Refusal,
];

/// Longer than a run, also for clocks that jump.
pub const FOR_EVER_MS: i64 = 1_000_000_000;

/// With this the seeds of the corpus have neither early expulsion nor assignments elsewhere, and show what they showed.
const BESIDE: u64 = 498;

/// The whole plan of a run.
#[derive(Debug, Clone)]
pub struct Plan {
    /// Nodes that are controllers; they have the indices from 0 on.
    pub controllers: usize,
    /// Whether these are brokers, too.
    pub combined: bool,
    /// Nodes that are brokers only.
    pub brokers: usize,
    /// Partitions of the topic.
    pub partitions: i32,
    /// Replicas of each.
    pub replicas: i16,
    /// `min.insync.replicas`
    pub min_isr: usize,
    /// Eligible leader replicas (KIP-966). Without them a power cut may take what was acknowledged: there is none then.
    pub elr: bool,
    /// `unclean.leader.election.enable`
    pub unclean: bool,
    /// Brokers whose listener refuses connections are fenced at once.
    pub early: bool,
    /// Clients that write.
    pub producers: usize,
    /// Longest pause between an answer and the next write, in milliseconds.
    pub write_ms: i64,
    /// Bytes a follower fetches at most.
    pub fetch_bytes: usize,
    /// Bytes of a segment.
    pub segment_bytes: u32,
    /// `replica.lag.time.max.ms`
    pub lag_ms: i64,
    /// `broker.session.timeout.ms`
    pub session_ms: i64,
    /// How long there is trouble, in milliseconds.
    pub trouble_ms: i64,
    /// Longest pause between two troubles, in milliseconds.
    pub gap_ms: i64,
    /// Consumer groups; none in the kind of world without them.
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
    /// Whether members whose connection has ended are missed before their session is over.
    pub expels_early: bool,
    /// Groups with so many members and partitions together are assigned beside their coordinator.
    pub offload_from: usize,
    /// How often members and workers leave, stop or pause, of a thousand turns.
    pub churn: u64,
    /// Partitions of the topic that transactions write to; none in the kinds of world without them.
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
    /// People who read and write as access control lets them.
    pub people: usize,
    /// `allow.everyone.if.no.acl.found`
    pub everyone: bool,
    /// Kinds of trouble that this run has.
    pub troubles: Vec<Trouble>,
    /// Topics that are compacted; none in the kinds of world without compaction.
    pub compacted: Vec<&'static str>,
    /// `min.cleanable.dirty.ratio`
    pub dirty_ratio: f64,
    /// `max.compaction.lag.ms`
    pub most_lag_ms: i64,
    /// `delete.retention.ms`
    pub tombstone_ms: i64,
    /// Keys that a node's map of keys has room for.
    pub map_keys: usize,
    /// How often a node compacts a piece of a log, of a thousand looks at the clock.
    pub compacts: u64,
    /// Background fsyncs alternately run for this many milliseconds and hang for twice as long; 0 if they never hang.
    pub stall_ms: i64,
}

impl Plan {
    /// The generator of a seed: another one for each kind of world.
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
                Kind::Quorum | Kind::Cluster => 0xc1c1_c1c1_c1c1_c1c1,
            },
        )
    }

    /// The plan that a seed begins with.
    pub fn of_seed(seed: u64, kind: Kind) -> Plan {
        Plan::draw(&mut Plan::random(seed, kind), kind)
    }

    /// Draws the plan of a run.
    pub fn draw(random: &mut Random, kind: Kind) -> Plan {
        let mut beside = Random::new(random.clone().bits() ^ BESIDE);
        let mut plan = Plan::draw_cluster(random);
        match kind {
            Kind::Quorum | Kind::Cluster => {}
            Kind::Groups => plan.add_groups(random),
            Kind::Transactions => plan.add_transactions(random),
            Kind::Compaction => plan.add_compaction(random),
            Kind::Consumers => plan.add_consumers(random),
            Kind::Streams => plan.add_streams(random),
            Kind::Shares => plan.add_shares(random),
            Kind::Principals => plan.add_people(random),
        }
        if plan.members > 0 || plan.shows_topics() {
            plan.vary_coordinators(&mut beside);
        }
        plan.stall_ms = [0, 0, 500, 3_000][beside.index(4)];
        plan
    }

    /// By a generator of its own: a world that draws none of it is what it is without.
    fn vary_coordinators(&mut self, random: &mut Random) {
        self.expels_early = random.chance(400);
        if random.chance(400) {
            // Always, or as members come and go.
            self.offload_from = random.index(2) * (self.partitions as usize + 2);
        }
        if self.expels_early && self.members > 0 {
            // Classic members keep the time of two heartbeats of 3 s.
            self.member_session_ms += 7_000;
        }
    }

    /// Half of these worlds have transactions: what workers read is not compacted, but what they write is, and all that
    /// coordinators know. In the others it is what clients write.
    fn add_compaction(&mut self, random: &mut Random) {
        // Where an election loses records nothing can be said of keys; but logs are cut where they are compacted.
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
        // A replica that is away for longer misses deletions, and the ends of transactions.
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

    /// Beside one there may be another, or a consumer group.
    fn add_streams(&mut self, random: &mut Random) {
        self.add_consumers(random);
        self.streams_groups = 1 + random.index(2);
        self.copies = random.index(3);
    }

    /// Each partition has a client that writes; members are done with what they read, or not.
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

    fn add_people(&mut self, random: &mut Random) {
        self.partitions = 1 + random.index(2) as i32;
        self.people = 2 + random.index(4);
        self.everyone = random.chance(300);
    }

    /// No election and no disk takes anything away: else nothing could be said of what hangs together over several partitions.
    fn lose_nothing(&mut self) {
        self.unclean = false;
        if self.min_isr == 1 {
            // What only one disk has goes with it.
            let loses = [Trouble::PowerCut, Trouble::PowerCutInCall, Trouble::DiskSwap];
            self.troubles.retain(|trouble| !loses.contains(trouble));
        }
    }

    /// One client writes what one worker reads; the group has no members but them.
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
        let usable = |trouble: &Trouble| match trouble {
            Trouble::PowerCut | Trouble::PowerCutInCall => elr,
            Trouble::DiskSwap => elr && brokers > 0,
            _ => true,
        };
        let troubles = ALL.into_iter().filter(usable).filter(|_| random.chance(keep)).collect();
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
            producers: 1 + random.index(4),
            write_ms: random.between(5, 250),
            fetch_bytes: [1, 400, 4_000, 1 << 20][random.index(4)],
            segment_bytes: [3_000, 20_000, 1 << 20][random.index(3)],
            lag_ms: random.between(500, 3_000),
            session_ms: random.between(1_000, 4_000),
            trouble_ms: random.between(5_000, 20_000),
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
            people: 0,
            everyone: false,
            troubles,
            compacted: Vec::new(),
            dirty_ratio: 0.0,
            most_lag_ms: 0,
            tombstone_ms: 0,
            map_keys: 0,
            compacts: 0,
            stall_ms: 0,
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

    /// Whether groups see which topics there are.
    pub fn shows_topics(&self) -> bool {
        self.consumers + self.sharers > 0
    }

    /// Whether workers write in transactions.
    pub fn has_transactions(&self) -> bool {
        self.state_partitions > 0
    }

    /// Nodes in all.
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
