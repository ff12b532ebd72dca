//! The fault schedule of a round, a function of its seed alone.
//!
//! A schedule is a list of episodes. Each starts on a healthy cluster, in which every ISR is complete, and consists of
//! overlapping faults. Every episode stays within the guarantees of replication factor 3, `min.insync.replicas=2` and
//! eligible leader replicas, so any loss of an acknowledged record is a bug:
//!
//! * Faults that destroy no data combine freely, except that each node has at most one fault of its process or disk. So
//!   a frozen disk, whose writers cannot be killed, is always thawed before its node is killed, loses power or is wiped.
//! * Beside a node that loses data, no other node crashes. The simulator and the test `damage` cover that combination.
//! * Two nodes lose power together only in an episode of their own; see `faults::double_power_loss`.
//! * A node with a damaged file or an operator's mistake has no other fault beside it, so two in-sync replicas have what it has lost.
//! * In a round that flushes every record, power loss destroys no acknowledged data and counts as a crash.

use std::time::Duration;

use crate::store;

/// All nodes are brokers. The fourth gives reassignments a destination.
pub const NODES: [i32; 4] = [1, 2, 3, 4];
/// The nodes that are also controllers.
pub const VOTERS: [i32; 3] = [1, 2, 3];

/// The names of the kinds of faults.
pub const KINDS: [&str; 23] = [
    "kill",
    "pause",
    "controlled-shutdown",
    "dropping-partition",
    "resetting-partition",
    "one-way-partition",
    "controller-reset",
    "power-loss",
    "double-power-loss",
    "stalled-fsync",
    "frozen-disk",
    "long-frozen-disk",
    "full-disk",
    "disk-wipe",
    "lost-state-file",
    "damaged-segment",
    "no-descriptors",
    "rolling-restart",
    "reassignment",
    "store-fault",
    "silent-node",
    "changed-bit",
    "operator-mistake",
];

/// SplitMix64.
pub struct Random(u64);

impl Random {
    pub fn new(seed: u64) -> Random {
        Random(seed)
    }

    pub fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    pub fn below(&mut self, bound: usize) -> usize {
        (self.next() % bound as u64) as usize
    }

    pub fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == 0
    }

    fn millis(&mut self, from: usize, to: usize) -> Duration {
        Duration::from_millis((from + self.below(to - from)) as u64)
    }

    pub fn shuffled<const N: usize>(&mut self, mut items: [i32; N]) -> [i32; N] {
        (1..N).for_each(|last| items.swap(last, self.below(last + 1)));
        items
    }
}

/// The traffic that a partition blocks, seen from the partitioned node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Traffic {
    All,
    /// Packets to the node.
    PacketsIn,
    /// Packets from the node.
    PacketsOut,
    /// Connections that the peers open; the node's own connections work.
    ConnectionsIn,
    /// Connections that the node opens.
    ConnectionsOut,
    /// The node's connections to other brokers. Its replicas fall behind while it stays registered.
    Replication,
}

/// What happens to a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Damage {
    /// A file that is kept beside the segments is lost, truncated or overwritten.
    State,
    /// The same happens to a segment.
    Segment,
    /// One bit changes in either, or in the metadata log.
    Bit,
}

/// What an operator does wrong on a voter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mistake {
    /// It runs on a new disk, formatted as a quorum of its own, and then gets its old disk back.
    Standalone,
    /// Its disk is reset to an earlier copy.
    Snapshot,
    /// It advertises addresses at which nothing listens.
    Address,
    /// It lacks the role `controller`.
    Role,
    /// It is the only voter in its own configuration.
    Voters,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fault {
    Kill(i32),
    KillAll,
    Pause(i32),
    /// The node is frozen or cut off from everybody, for long enough that the others find it silent.
    Silence {
        node: i32,
        is_frozen: bool,
    },
    Mistake(i32, Mistake),
    /// A controlled shutdown. A power loss after it must lose nothing.
    Stop {
        node: i32,
        power_loss: bool,
    },
    /// With `reset`, blocked packets are answered with a TCP reset instead of being dropped.
    Partition {
        node: i32,
        peers: Vec<i32>,
        clients: bool,
        traffic: Traffic,
        reset: bool,
    },
    /// As if a proxy between the broker without a controller role and the controllers restarted: their connections are
    /// closed, and new ones are refused in both directions, for less than a session.
    ResetControllerConnections,
    /// Fsync stalls for `stall` first. With `keep_names`, files survive without their unsynced contents.
    /// With `again`, the power fails a second time that long after the restart, during recovery or catch-up.
    PowerLoss {
        node: i32,
        stall: Duration,
        keep_names: bool,
        again: Option<Duration>,
    },
    DoublePowerLoss {
        nodes: [i32; 2],
        keep_names: bool,
    },
    StallFsync(i32),
    /// Every write to the node's file system blocks, including those to the metadata log.
    FreezeDisk(i32),
    /// A frozen disk that outlasts the deadline of the appends that wait for it. With `keeps_leaderships`, it stays below
    /// `ottla.disk.stall.ms`, so the appends that are left at the thaw are committed.
    FreezeDiskLong {
        node: i32,
        keeps_leaderships: bool,
    },
    /// With `kill`, the node also has to restart on the full disk.
    FullDisk {
        node: i32,
        kill: bool,
    },
    Wipe(i32),
    /// The node is killed or shut down, and restarts with one file, chosen by `seed`, missing or damaged.
    DamageFile {
        node: i32,
        kill: bool,
        damage: Damage,
        seed: u64,
    },
    /// The node can open no file and no connection.
    ExhaustDescriptors(i32),
    RollingRestart([i32; 4]),
    /// Moves a few partitions, chosen by `seed`, and elects the preferred leaders.
    Reassign {
        seed: u64,
    },
    /// Applies to every node's requests to the object store.
    Store(store::Fault),
}

impl Fault {
    /// The name under which a run counts this fault.
    pub fn kind(&self) -> &'static str {
        match self {
            Fault::Kill(_) | Fault::KillAll => "kill",
            Fault::Pause(_) => "pause",
            Fault::Stop { .. } => "controlled-shutdown",
            Fault::Partition { traffic: Traffic::All, reset: false, .. } => "dropping-partition",
            Fault::Partition { traffic: Traffic::All, reset: true, .. } => "resetting-partition",
            Fault::Partition { .. } => "one-way-partition",
            Fault::PowerLoss { .. } => "power-loss",
            Fault::DoublePowerLoss { .. } => "double-power-loss",
            Fault::StallFsync(_) => "stalled-fsync",
            Fault::FreezeDisk(_) => "frozen-disk",
            Fault::FullDisk { .. } => "full-disk",
            Fault::Wipe(_) => "disk-wipe",
            Fault::RollingRestart(_) => "rolling-restart",
            Fault::Reassign { .. } => "reassignment",
            Fault::Store(_) => "store-fault",
            Fault::ResetControllerConnections => "controller-reset",
            Fault::FreezeDiskLong { .. } => "long-frozen-disk",
            Fault::DamageFile { damage: Damage::State, .. } => "lost-state-file",
            Fault::DamageFile { damage: Damage::Segment, .. } => "damaged-segment",
            Fault::DamageFile { damage: Damage::Bit, .. } => "changed-bit",
            Fault::Silence { .. } => "silent-node",
            Fault::Mistake(..) => "operator-mistake",
            Fault::ExhaustDescriptors(_) => "no-descriptors",
        }
    }

    /// The nodes that this fault ends without a controlled shutdown.
    pub fn kills(&self) -> Vec<i32> {
        match self {
            Fault::Kill(_)
            | Fault::KillAll
            | Fault::PowerLoss { .. }
            | Fault::DoublePowerLoss { .. }
            | Fault::Mistake(..)
            | Fault::Wipe(_)
            | Fault::FullDisk { kill: true, .. }
            | Fault::DamageFile { kill: true, .. } => self.nodes(),
            _ => Vec::new(),
        }
    }

    /// The nodes that this fault ends with a controlled shutdown.
    pub fn stops(&self) -> Vec<i32> {
        match self {
            Fault::Stop { node, .. } | Fault::DamageFile { node, kill: false, .. } => vec![*node],
            Fault::RollingRestart(order) => order.to_vec(),
            _ => Vec::new(),
        }
    }

    /// The broker that this fault makes look dead. It is known to be alive for as long as it has a replication connection, so that
    /// needs another fault of the episode which ends those.
    pub fn disguises(&self, episode: &[Step]) -> Option<i32> {
        let ends_connections = |fault: &Fault| {
            !fault.kills().is_empty()
                || !fault.stops().is_empty()
                || matches!(fault, Fault::Partition { reset: true, .. })
        };
        (*self == Fault::ResetControllerConnections
            && episode.iter().any(|step| ends_connections(&step.fault)))
        .then_some(NODES[VOTERS.len()])
    }

    /// The node that this fault keeps from reaching any controller.
    pub fn cuts_off(&self) -> Option<i32> {
        match *self {
            Fault::Pause(node) | Fault::Silence { node, .. } => Some(node),
            _ => self.separates().filter(|(_, peers)| peers.len() + 1 == NODES.len()).map(|(node, _)| node),
        }
    }

    /// The node whose heartbeats this partition keeps from some peers, and those peers.
    pub fn separates(&self) -> Option<(i32, &[i32])> {
        match self {
            Fault::Partition { traffic: Traffic::Replication | Traffic::ConnectionsIn, .. } => None,
            Fault::Partition { node, peers, .. } => Some((*node, peers)),
            _ => None,
        }
    }

    /// The nodes whose process or disk this fault controls. No other fault of the episode may control them.
    fn nodes(&self) -> Vec<i32> {
        match *self {
            Fault::Kill(node)
            | Fault::Pause(node)
            | Fault::Silence { node, .. }
            | Fault::Mistake(node, _)
            | Fault::Stop { node, .. }
            | Fault::PowerLoss { node, .. }
            | Fault::StallFsync(node)
            | Fault::FreezeDisk(node)
            | Fault::FreezeDiskLong { node, .. }
            | Fault::FullDisk { node, .. }
            | Fault::DamageFile { node, .. }
            | Fault::ExhaustDescriptors(node)
            | Fault::Wipe(node) => vec![node],
            Fault::DoublePowerLoss { nodes, .. } => nodes.to_vec(),
            Fault::KillAll | Fault::RollingRestart(_) => NODES.to_vec(),
            Fault::Partition { .. }
            | Fault::ResetControllerConnections
            | Fault::Reassign { .. }
            | Fault::Store(_) => Vec::new(),
        }
    }
}

/// A fault that begins `delay` after the start of its episode and is healed `duration` later.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Step {
    pub delay: Duration,
    pub duration: Duration,
    pub fault: Fault,
}

#[derive(Debug, PartialEq, Eq)]
pub struct Schedule {
    /// Whether the brokers flush every record before they acknowledge it.
    pub flush: bool,
    /// Whether the brokers set `broker.session.timeout.ms`. Otherwise the controller replaces a silent broker before its session ends.
    pub has_short_sessions: bool,
    pub episodes: Vec<Vec<Step>>,
}

impl Schedule {
    /// A schedule of exactly `faults` faults. A shorter schedule of the same seed is a prefix of a longer one.
    /// It has only faults of these `kinds`, of which at least one must be in [`KINDS`].
    pub fn new(seed: u64, mut faults: usize, kinds: &[&str]) -> Schedule {
        let random = &mut Random::new(seed);
        let store_random = &mut Random::new(!seed);
        let alone_random = &mut Random::new(seed.rotate_left(32));
        let (flush, has_short_sessions) = (random.one_in(5), alone_random.one_in(2));
        let mut schedule = Schedule { flush, has_short_sessions, episodes: Vec::new() };
        while faults > 0 {
            let mut episode = if alone_random.one_in(2) {
                vec![single_fault(alone_random)]
            } else {
                episode(random, flush)
            };
            // An episode of one step stays alone.
            if episode.len() > 1 && !store_random.one_in(3) {
                episode.push(store_fault(store_random));
            }
            episode.retain(|step| kinds.contains(&step.fault.kind()));
            episode.truncate(faults);
            faults -= episode.len();
            schedule.episodes.extend((!episode.is_empty()).then_some(episode));
        }
        schedule
    }
}

/// A silent node, a changed bit or an operator's mistake.
fn single_fault(random: &mut Random) -> Step {
    let ([node, ..], [voter, ..]) = (random.shuffled(NODES), random.shuffled(VOTERS));
    let mistakes = [Mistake::Standalone, Mistake::Snapshot, Mistake::Address, Mistake::Role, Mistake::Voters];
    let fault = match random.below(3) {
        0 => Fault::Silence { node, is_frozen: random.one_in(2) },
        1 => {
            Fault::DamageFile { node, kill: random.one_in(2), damage: Damage::Bit, seed: random.next() >> 32 }
        }
        _ => Fault::Mistake(voter, mistakes[random.below(mistakes.len())]),
    };
    step(random, fault)
}

fn episode(random: &mut Random, flush: bool) -> Vec<Step> {
    let nodes = random.shuffled(NODES);
    let (first, crashes) = match random.below(25) {
        0..2 => return stale_replica(random),
        2..4 => {
            let fault = Fault::DoublePowerLoss { nodes: [nodes[0], nodes[1]], keep_names: random.one_in(2) };
            return vec![step(random, fault)];
        }
        4 => (Fault::KillAll, true),
        5 => (Fault::RollingRestart(nodes), true),
        6..8 => (Fault::Wipe(nodes[0]), false),
        8..14 => (power_loss(random, nodes[0]), flush),
        choice @ 14..18 => {
            let damage = Fault::DamageFile {
                node: nodes[0],
                kill: random.one_in(2),
                damage: if choice < 16 { Damage::Segment } else { Damage::State },
                seed: random.next() >> 32,
            };
            let reassign = Fault::Reassign { seed: random.next() >> 32 };
            return vec![step(random, damage), step(random, reassign)];
        }
        18 => (Fault::FreezeDiskLong { node: nodes[0], keeps_leaderships: !random.one_in(3) }, true),
        _ => (Fault::Kill(nodes[0]), true),
    };
    let wanted = if first.nodes().len() == NODES.len() { 3 } else { 4 + random.below(3) };
    let mut steps = vec![step(random, first)];
    while steps.len() < wanted {
        let node = NODES[random.below(NODES.len())];
        let fault = match random.below(21) {
            0..2 if crashes => Fault::Kill(node),
            2..5 if crashes && flush => power_loss(random, node),
            0..5 => continue,
            5..7 => Fault::Pause(node),
            7 => Fault::Stop { node, power_loss: crashes && random.one_in(2) },
            8 => Fault::StallFsync(node),
            9 => Fault::FullDisk { node, kill: crashes && random.one_in(2) },
            10..12 => Fault::Reassign { seed: random.next() >> 32 },
            12..14 => Fault::FreezeDisk(node),
            14 => Fault::ExhaustDescriptors(node),
            15..17 => Fault::ResetControllerConnections,
            _ => partition(random, node),
        };
        if !steps.iter().any(|step| step.fault.nodes().iter().any(|node| fault.nodes().contains(node))) {
            steps.push(step(random, fault));
        }
    }
    steps
}

/// Durations lie on both sides of the session timeout and the replica lag time, and for a frozen disk on both sides of
/// `ottla.disk.stall.ms`. An append waits 10 s for a frozen disk or for a file descriptor.
fn step(random: &mut Random, fault: Fault) -> Step {
    let (shortest, longest) = match (&fault, random.one_in(2)) {
        (Fault::FreezeDisk(_), true) => (2000, 5000),
        (Fault::FreezeDisk(_), false) => (5000, 12_000),
        (Fault::FreezeDiskLong { .. }, _) => (12_000, 14_000),
        (Fault::ExhaustDescriptors(_), true) => (1000, 4000),
        (Fault::ExhaustDescriptors(_), false) => (4000, 13_000),
        (Fault::ResetControllerConnections, _) => (500, 1100),
        (Fault::Silence { .. } | Fault::Mistake(..), _) => (2500, 6000),
        (_, true) => (50, 1200),
        (_, false) => (50, 3500),
    };
    Step { delay: random.millis(0, 2000), duration: random.millis(shortest, longest), fault }
}

/// It lasts long enough to meet the roll of a segment.
fn store_fault(random: &mut Random) -> Step {
    let fault = match random.below(5) {
        0 => store::Fault::Down,
        1 => store::Fault::Hang,
        2 => store::Fault::LoseResponse,
        3 => store::Fault::Status(503),
        _ => store::Fault::Latency(random.millis(50, 1000)),
    };
    Step { delay: random.millis(0, 1000), duration: random.millis(2000, 5000), fault: Fault::Store(fault) }
}

fn power_loss(random: &mut Random, node: i32) -> Fault {
    let stall = if random.one_in(2) { random.millis(800, 2500) } else { Duration::ZERO };
    let again = random.one_in(3).then(|| random.millis(10, 900));
    Fault::PowerLoss { node, stall, keep_names: !random.one_in(3), again }
}

fn partition(random: &mut Random, node: i32) -> Fault {
    let mut peers: Vec<i32> = random.shuffled(NODES).into_iter().filter(|peer| *peer != node).collect();
    if random.one_in(3) {
        peers.truncate(1 + random.below(2));
    }
    let (traffic, reset) = match random.below(8) {
        0 => (Traffic::PacketsIn, false),
        1 => (Traffic::PacketsOut, false),
        2 => (Traffic::ConnectionsIn, random.one_in(2)),
        3 => (Traffic::ConnectionsOut, random.one_in(2)),
        _ => (Traffic::All, random.one_in(2)),
    };
    Fault::Partition { node, peers, clients: random.one_in(4), traffic, reset }
}

/// One broker falls out of the ISR, and then two others die while the quorum survives. A partition on these three must
/// stay offline, because its only live replica lacks acknowledged records.
fn stale_replica(random: &mut Random) -> Vec<Step> {
    let [node, victim, _] = random.shuffled(VOTERS);
    let peers = NODES.into_iter().filter(|peer| *peer != node).collect();
    let lag = Fault::Partition { node, peers, clients: false, traffic: Traffic::Replication, reset: true };
    let timed = |delay, duration, fault| Step {
        delay: Duration::from_millis(delay),
        duration: Duration::from_millis(duration),
        fault,
    };
    vec![timed(0, 5000, lag), timed(4500, 4000, Fault::Kill(victim)), timed(4500, 4000, Fault::Kill(4))]
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn seed_determines_the_schedule() {
        assert_eq!(Schedule::new(3, 50, &KINDS), Schedule::new(3, 50, &KINDS));
        assert_ne!(Schedule::new(3, 50, &KINDS), Schedule::new(4, 50, &KINDS));
        assert_eq!(
            Schedule::new(3, 17, &KINDS).episodes.concat(),
            Schedule::new(3, 50, &KINDS).episodes.concat()[..17]
        );
    }

    #[test]
    fn every_kind_of_fault_is_scheduled() {
        let steps = Schedule::new(1, 500, &KINDS).episodes.concat();
        assert_eq!(steps.iter().map(|step| step.fault.kind()).collect::<BTreeSet<_>>(), KINDS.into());
    }

    #[test]
    fn kinds_can_be_selected() {
        for kind in KINDS {
            let schedule = Schedule::new(1, 5, &[kind]);
            assert!(schedule.episodes.iter().all(|episode| !episode.is_empty()));
            assert_eq!(
                schedule.episodes.concat().iter().map(|step| step.fault.kind()).collect::<Vec<_>>(),
                [kind; 5]
            );
        }
    }

    #[test]
    fn episodes_stay_within_the_guarantees() {
        for schedule in (0..500).map(|seed| Schedule::new(seed, 50, &KINDS)) {
            for episode in &schedule.episodes {
                let count = |test: &dyn Fn(&Fault) -> bool| episode.iter().filter(|s| test(&s.fault)).count();
                let lossy = count(&|fault| match fault {
                    Fault::PowerLoss { .. } => !schedule.flush,
                    other => matches!(other, Fault::Wipe(_)),
                });
                let crashes = count(&|fault| !fault.kills().is_empty());
                assert!(lossy == 0 || crashes == 1, "{episode:?}");
                let double = count(&|fault| matches!(fault, Fault::DoublePowerLoss { .. }));
                assert!(double == 0 || episode.len() == 1, "{episode:?}");
                let lost_files =
                    count(&|fault| matches!(fault, Fault::DamageFile { .. } | Fault::Mistake(..)));
                let harmless = count(&|fault| matches!(fault, Fault::Reassign { .. } | Fault::Store(_)));
                assert!(lost_files == 0 || harmless + 1 == episode.len(), "{episode:?}");
                let nodes: Vec<i32> = episode.iter().flat_map(|step| step.fault.nodes()).collect();
                assert_eq!(nodes.len(), nodes.iter().collect::<BTreeSet<_>>().len(), "{episode:?}");
            }
        }
    }
}
