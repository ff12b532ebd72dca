//! A node of the quorum simulation: a disk, a process that can crash and restart, and a skewed clock.

use std::path::Path;
use std::sync::Arc;

use anyhow::Context;
use ottla_log::fs::{Disk, Fault, SimDisk};
use ottla_log::{DirOptions, LogDir};
use ottla_quorum::{LogLimits, Replica, ReplicaConfig, Retention, SnapshotWriter, Time};
use ottla_raft::{Config, Endpoints, HostPort, ReplicaKey, VersionRange, Voter, VoterSet};
use uuid::Uuid;

use crate::durable::DIRECTORY;
use crate::machine::{Machine, Outbox, State, Wire};
use crate::plan::{FaultKind, Plan};

/// Wall clock at the beginning of every run.
const EPOCH_MS: i64 = 1_700_000_000_000;
/// The first port of the voters' addresses. Each move adds 100 to a node's port.
pub const PORT: u16 = 9000;
/// The first port of the bootstrap addresses, which keep working when a node moves.
pub const ALIAS_PORT: u16 = 8000;
/// The first of the advertised ports at which nothing listens.
pub const WRONG_PORT: u16 = 20_000;

/// One node.
pub struct Host {
    index: usize,
    /// Its disk, which outlives every process.
    pub disk: SimDisk,
    /// The outputs of the process.
    pub outbox: Outbox,
    /// The process, if it runs.
    pub replica: Option<Replica<Machine, Wire>>,
    log_dir: Option<LogDir>,
    /// The snapshot being written.
    pub snapshot: Option<(SnapshotWriter, State)>,
    /// Incremented at each process start.
    pub incarnation: u64,
    /// The deadline of the next Raft timer.
    pub wake: i64,
    /// The time until which the process is paused or blocked on its disk.
    pub held_until: i64,
    /// The duration of an fsync.
    pub sync_ms: i64,
    /// The skew of the wall clock.
    pub skew_ms: i64,
    /// The number of address changes.
    pub moves: u16,
    /// Whether it advertises an address at which nothing listens.
    pub is_misadvertised: bool,
    /// Its own disk, while it runs on that of a second quorum.
    shelved: Option<SimDisk>,
    /// The index of the last disk call that was scheduled to fail.
    failing_call: Option<u64>,
}

/// The key of a node.
pub fn key(index: usize) -> ReplicaKey {
    ReplicaKey::new(index as i32 + 1, Uuid::from_u128(0x1000 + index as u128))
}

fn voter(index: usize, moves: u16) -> Voter {
    Voter {
        key: key(index),
        endpoints: Endpoints::single("CONTROLLER", HostPort::new("node", PORT + index as u16 + 100 * moves)),
        kraft_versions: VersionRange { min: 0, max: 1 },
    }
}

/// Returns a new disk, with the first voters of a dynamic quorum if there are any.
fn formatted(voters: Option<VoterSet>) -> anyhow::Result<SimDisk> {
    let disk = SimDisk::new();
    disk.create_dir(Path::new(DIRECTORY))?;
    disk.sync_dir(Path::new("/"))?;
    if let Some(voters) = voters {
        let shared: Arc<dyn Disk> = Arc::new(disk.clone());
        ottla_quorum::format::write_first_voters(&shared, Path::new(DIRECTORY), 1, voters, EPOCH_MS)?;
        disk.sync_all(Path::new("/"))?;
    }
    Ok(disk)
}

impl Host {
    /// Creates a stopped node with a formatted disk.
    pub fn new(index: usize, plan: &Plan) -> anyhow::Result<Host> {
        let first_voters = (0..plan.voters).map(|index| voter(index, 0));
        let disk =
            formatted((plan.dynamic && index < plan.voters).then(|| VoterSet::from_voters(first_voters)))?;
        Ok(Host {
            index,
            disk,
            outbox: Outbox::default(),
            replica: None,
            log_dir: None,
            snapshot: None,
            incarnation: 0,
            wake: i64::MAX,
            held_until: 0,
            sync_ms: 0,
            skew_ms: 0,
            moves: 0,
            is_misadvertised: false,
            shelved: None,
            failing_call: None,
        })
    }

    /// Both clocks of this node.
    pub fn time(&self, now: i64) -> Time {
        Time { monotonic: now, wall: EPOCH_MS + now + self.skew_ms }
    }

    /// Returns the port that the node listens on.
    pub fn port(&self) -> u16 {
        PORT + self.index as u16 + 100 * self.moves
    }

    /// This node as a voter.
    pub fn voter(&self) -> Voter {
        let mut own =
            voter(self.index, if self.is_misadvertised { (WRONG_PORT - PORT) / 100 } else { self.moves });
        if self.is_refounded() {
            own.key.directory = Some(Uuid::from_u128(0x2000));
        }
        own
    }

    /// Whether it runs as the only voter of a second quorum.
    pub fn is_refounded(&self) -> bool {
        self.shelved.is_some()
    }

    /// Returns the disk with its log of the first quorum.
    pub fn own_disk(&self) -> &SimDisk {
        self.shelved.as_ref().unwrap_or(&self.disk)
    }

    /// Kills the process, and replaces its disk with one that is formatted as `--standalone` does.
    pub fn refound(&mut self) -> anyhow::Result<()> {
        self.kill();
        self.clear_disk_faults();
        self.shelved = Some(self.disk.clone());
        self.disk = formatted(Some(VoterSet::from_voters([self.voter()])))?;
        Ok(())
    }

    /// Kills the process, and restores its own disk and its advertised address.
    pub fn correct(&mut self) {
        self.kill();
        self.clear_disk_faults();
        self.is_misadvertised = false;
        if let Some(disk) = self.shelved.take() {
            self.disk = disk;
        }
    }

    fn config(&self, plan: &Plan) -> Config {
        let own = self.voter();
        let directory = own.key.directory.expect("SIM: every node has a directory id");
        let mut config = Config::new("simulated", own.key.id, directory);
        config.endpoints = own.endpoints;
        let voters = 0..plan.voters;
        if plan.dynamic {
            let moves_all = plan.faults.contains(&FaultKind::MoveAll);
            let port = if moves_all || plan.faults.contains(&FaultKind::Move) { ALIAS_PORT } else { PORT };
            let voters = if moves_all { 0..plan.nodes() } else { voters };
            config.bootstrap = voters.map(|voter| HostPort::new("node", port + voter as u16)).collect();
        } else {
            let addresses = voters.map(|i| (i as i32 + 1, HostPort::new("node", PORT + i as u16)));
            config.static_voters = VoterSet::from_static("CONTROLLER", addresses);
        }
        config.auto_join = plan.auto_join;
        config.fetch_max_bytes = plan.fetch_bytes;
        config.fetch_snapshot_max_bytes = plan.fetch_bytes.max(40);
        // Observers of a static quorum are brokers: they do not sync what they fetch.
        config.can_become_voter = plan.dynamic || self.index < plan.voters || self.is_refounded();
        config
    }

    /// Starts the process from the state on disk.
    pub fn start(&mut self, plan: &Plan, now: i64, seed: u64) -> anyhow::Result<()> {
        self.incarnation += 1;
        self.wake = i64::MAX;
        self.held_until = now;
        self.outbox.lock().clear();
        let options = DirOptions { disk: Arc::new(self.disk.clone()), ..DirOptions::default() };
        let log_dir = LogDir::open(Path::new(DIRECTORY), options)?;
        let clean = log_dir.clean_shutdown()?.is_some();
        // Remove the marker as the server does, because the process may crash from here on.
        log_dir.remove_clean_shutdown_marker()?;
        let config = ReplicaConfig {
            log_dir: log_dir.clone(),
            clean,
            raft: self.config(plan),
            limits: LogLimits { segment_bytes: plan.segment_bytes, ..LogLimits::default() },
            retention: Retention { bytes: 0, ms: -1 },
            seed,
        };
        let machine = Machine::new(self.outbox.clone());
        let wire = Wire::new(self.outbox.clone(), self.disk.clone());
        let replica = Replica::open(config, machine, wire, self.time(now))?;
        self.replica = Some(replica);
        self.log_dir = Some(log_dir);
        Ok(())
    }

    /// Schedules a disk call to fail, unless a failure is already pending.
    pub fn inject_disk_fault(&mut self, call: u64, fault: Fault) {
        if self.failing_call.is_none_or(|planned| planned < self.disk.calls()) {
            self.failing_call = Some(call);
            self.disk.fail_at(call, fault);
        }
    }

    /// Returns true if an injected disk fault has hit the running process.
    pub fn disk_fault_occurred(&self) -> bool {
        self.failing_call.is_some_and(|planned| planned < self.disk.calls())
    }

    /// Cancels all disk faults.
    pub fn clear_disk_faults(&mut self) {
        self.disk.clear_faults();
        self.failing_call = None;
    }

    /// Kills the process. Unsynced writes survive.
    pub fn kill(&mut self) {
        if self.disk_fault_occurred() {
            self.failing_call = None;
        }
        self.replica = None;
        self.log_dir = None;
        self.snapshot = None;
        self.wake = i64::MAX;
    }

    /// Simulates a power loss, in which unsynced writes may be lost.
    pub fn cut_power(&mut self, seed: u64) {
        self.disk.power_off();
        self.failing_call = None;
        self.kill();
        self.disk.power_on(seed);
    }

    /// Completes a clean shutdown, as the server does.
    pub fn close(&mut self, now: i64) -> anyhow::Result<()> {
        let time = self.time(now);
        let replica = self.replica.take().context("nothing runs")?;
        let log_dir = self.log_dir.take().context("nothing runs")?;
        self.snapshot = None;
        self.wake = i64::MAX;
        replica.close(time)?;
        log_dir.mark_clean_shutdown(-1)?;
        Ok(())
    }
}
