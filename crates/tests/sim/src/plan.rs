//! The parameters of a quorum simulation, drawn from its seed.
//!
//! Each seed disables some fault types ("swarm testing"): a run with every fault enabled explores none of
//! them deeply.

use crate::random::Random;

/// A fault type. The variant names are the values of `--without`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FaultKind {
    /// `kill -9`: the process dies, but unsynced writes survive.
    Kill,
    /// Power loss between two steps.
    PowerCut,
    /// Power loss during a disk call, in the middle of a step.
    PowerCutInCall,
    /// A call to the disk fails; the process stops.
    DiskError,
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
    /// Messages take up to two seconds and are reordered.
    Delay,
    /// Fsyncs are slow.
    SlowDisk,
    /// A process is paused and resumed (SIGSTOP, SIGCONT).
    Pause,
    /// A wall clock jumps.
    ClockJump,
    /// A node shuts down cleanly and restarts.
    Shutdown,
    /// The leader resigns.
    Resign,
    /// A node takes a snapshot and deletes the log before it.
    Snapshot,
    /// A voter is added or removed.
    VoterChange,
    /// A node restarts under another address.
    Move,
    /// All nodes restart under other addresses at once.
    MoveAll,
    /// A node is formatted as the only voter of a second quorum, or gets its disk back.
    Refound,
    /// A node restarts with an advertised address at which nothing listens, or with the right one again.
    Misadvertise,
}

const ALL: [FaultKind; 21] = [
    FaultKind::Kill,
    FaultKind::PowerCut,
    FaultKind::PowerCutInCall,
    FaultKind::DiskError,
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
    FaultKind::VoterChange,
    FaultKind::Move,
    FaultKind::MoveAll,
    FaultKind::Refound,
    FaultKind::Misadvertise,
];

/// The whole plan of a run.
#[derive(Debug, Clone)]
pub struct Plan {
    /// The number of initial voters, which have the lowest indices.
    pub voters: usize,
    /// The number of initial observers.
    pub observers: usize,
    /// Voters are in the log (KIP-853), not in the configuration.
    pub dynamic: bool,
    /// Whether observers join the voter set automatically.
    pub auto_join: bool,
    /// The length of the fault injection phase, in milliseconds.
    pub fault_phase_ms: i64,
    /// The maximum interval between faults, in milliseconds.
    pub gap_ms: i64,
    /// The enabled fault types.
    pub faults: Vec<FaultKind>,
    /// Longest pause between two proposals, in milliseconds.
    pub propose_ms: i64,
    /// The maximum size of a fetch, in bytes.
    pub fetch_bytes: i32,
    /// Bytes of a segment.
    pub segment_bytes: u32,
}

impl Plan {
    /// Returns the plan of a seed.
    pub fn of_seed(seed: u64) -> Plan {
        Plan::draw(&mut Random::new(seed))
    }

    /// Draws the plan of a run.
    pub fn draw(random: &mut Random) -> Plan {
        let dynamic = random.chance(500);
        let voters = [1, 2, 3, 3, 3, 3, 3, 4, 5, 5][random.index(10)];
        let observers = random.index(3);
        let keep = [250, 500, 800][random.index(3)];
        let usable = |fault: &FaultKind| {
            use FaultKind::{Misadvertise, Move, MoveAll, VoterChange};
            dynamic || !matches!(fault, VoterChange | Move | MoveAll | Misadvertise)
        };
        let faults = ALL.into_iter().filter(usable).filter(|_| random.chance(keep)).collect();
        Plan {
            voters,
            observers,
            dynamic,
            auto_join: dynamic && random.chance(200),
            fault_phase_ms: random.between(5_000, 25_000),
            gap_ms: random.between(100, 1_500),
            faults,
            propose_ms: random.between(20, 400),
            fetch_bytes: [1, 300, 2_000, 1 << 20][random.index(4)],
            segment_bytes: [2_000, 20_000, 1 << 20][random.index(3)],
        }
    }

    /// Returns the total number of nodes.
    pub fn nodes(&self) -> usize {
        self.voters + self.observers
    }
}
