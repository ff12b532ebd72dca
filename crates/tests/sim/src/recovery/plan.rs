//! The parameters of a recovery world, drawn from its seed.

use crate::random::Random;

/// A kind of fault. Those of the source come first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// A producer aborts a transaction.
    Abort,
    /// A transaction times out, a producer gets a new epoch, or another producer takes over its work.
    Restart,
    /// A coordinator writes a marker or PrepareCommit twice.
    Repeat,
    /// A coordinator's write of PrepareCommit times out although it succeeds, and the transaction is aborted.
    Revoke,
    /// A partition is added to a transaction and gets no records.
    Unused,
    /// The source's cleaner runs, also on the coordinators' logs.
    Compact,
    /// Retention or DeleteRecords at the source.
    Delete,
    /// A leader epoch of the source rises.
    Elect,
    /// A topic of the source gets a partition.
    Grow,
    /// The compacted topic cannot be read for a while, and the points go on without it.
    Offline,
    /// The fetches of one source partition stall.
    Lag,
    /// The copier is killed.
    KillCopier,
    /// The copier is replaced, and its importer goes on.
    StaleCopier,
    /// A broker of the destination is killed, loses power or is restarted.
    KillBroker,
    /// A broker of the destination reaches neither the controller nor other brokers. Importers still reach it.
    Isolate,
    /// Requests to the destination and their responses are lost.
    Loss,
    /// They are delayed and repeated.
    Delay,
}

impl Fault {
    pub fn is_at_source(self) -> bool {
        self <= Fault::Lag
    }
}

#[derive(Debug, Clone)]
pub struct Plan {
    /// Whether batches go to the destination at once. Otherwise they are backed up, and an old point is restored.
    pub is_mirror: bool,
    /// Whether a mirror is released after the source's producers have stopped.
    pub is_promoted: bool,
    /// Whether the coordinators' topics cannot be read.
    pub is_hidden: bool,
    pub transferrers: usize,
    /// The share of producers with transaction version 2, in a thousand.
    pub version_2: u64,
    /// The longest delay between two steps of a transaction.
    pub step_ms: i64,
    /// The longest pause between two transactions.
    pub pause_ms: i64,
    /// The time over which the readings of one step of a survey are spread.
    pub round_trip_ms: i64,
    /// The most batches in a Fetch response of the source.
    pub fetch_batches: usize,
    pub segment_bytes: i32,
    pub faults: Vec<Fault>,
    pub fault_phase_ms: i64,
    /// Whether the source of a mirror becomes a copy of the destination afterwards.
    pub fails_back: bool,
}

impl Plan {
    pub fn of_seed(seed: u64) -> Plan {
        use Fault::*;
        let mut random = Random::new(seed);
        let source = [Abort, Restart, Repeat, Revoke, Unused, Compact, Delete, Elect, Grow, Lag];
        let copy = [KillCopier, StaleCopier, KillBroker, Isolate, Loss, Delay];
        let is_hidden = random.chance(150);
        Plan {
            is_mirror: random.chance(650),
            is_promoted: random.chance(200),
            is_hidden,
            transferrers: 1 + random.index(3),
            version_2: [0, 500, 1_000][random.index(3)],
            step_ms: if is_hidden { 2 } else { [6, 20][random.index(2)] },
            pause_ms: if is_hidden { 300 } else { [0, 0, 150][random.index(3)] },
            round_trip_ms: [2, 15, 80][random.index(if is_hidden { 2 } else { 3 })],
            fetch_batches: [8, 1_000][random.index(2)],
            segment_bytes: [2_000, 20_000][random.index(2)],
            faults: source.into_iter().chain(copy).chain([Offline]).filter(|_| random.chance(650)).collect(),
            fault_phase_ms: 2_500,
            fails_back: random.chance(400),
        }
    }

    /// Whether points must keep coming while the producers run. Transactions of version 1 are told apart only in a round trip
    /// without a commit.
    pub fn promises_points(&self) -> bool {
        !self.is_hidden
            && (self.version_2 == 1_000 || self.round_trip_ms <= self.step_ms.max(self.pause_ms / 5))
    }
}
