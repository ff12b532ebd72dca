//! The quorum's event loop, without a thread or a clock: the caller polls it.

use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::{Receiver, RecvTimeoutError, Sender, unbounded};
use parking_lot::RwLock;

use crate::handle::{Command, Handle};
use crate::listener::{Listener, Status, Transport};
use crate::metrics::Metrics;
use crate::replica::{QuorumError, Replica, ReplicaConfig, Time};
use crate::snapshots::PartialFileNames;

/// The most commands handled per iteration. They share one fsync.
const COMMANDS_PER_POLL: usize = 1024;
/// The interval for deleting old snapshots and segments, as in Kafka.
const CLEAN_EVERY_MS: i64 = 60_000;

/// A replica with its command queue. [`crate::Driver`] runs one on its own thread; a simulation runs many on
/// one thread.
///
/// Each iteration must [`Self::take`] the commands, then read the clock, then call [`Self::poll`]. The order
/// matters: a leader must not check a read against its lease with a time from before the read was requested.
pub struct Engine<L, T> {
    replica: Replica<L, T>,
    inbox: Receiver<Command>,
    status: Arc<RwLock<Status>>,
    metrics: Arc<RwLock<Metrics>>,
    shutdown_waiters: Vec<Sender<bool>>,
    clean_at: i64,
}

/// The commands for one iteration.
pub struct PendingCommands(Vec<Command>);

impl PendingCommands {
    /// Returns whether there are no commands, in which case an iteration only handles timers.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl<L: Listener, T: Transport> Engine<L, T> {
    /// Opens the replica. `listener` gets its first calls before this returns. `transport` is built from the
    /// handle through which it delivers responses.
    pub fn open(
        config: ReplicaConfig,
        listener: L,
        transport: impl FnOnce(Handle) -> T,
        now: Time,
    ) -> Result<(Engine<L, T>, Handle), QuorumError> {
        Engine::open_as(config, listener, transport, now, false)
    }

    pub(crate) fn open_as(
        config: ReplicaConfig,
        listener: L,
        transport: impl FnOnce(Handle) -> T,
        now: Time,
        repairs: bool,
    ) -> Result<(Engine<L, T>, Handle), QuorumError> {
        let (commands, inbox) = unbounded();
        let directory = config.log_dir.path().join(crate::METADATA_DIRECTORY);
        let status = Arc::new(RwLock::new(Status {
            role: "Unattached",
            leader: None,
            epoch: 0,
            high_watermark: -1,
            log_start: 0,
            log_end: 0,
            last_epoch: 0,
            latest_snapshot_end: 0,
            voters: config.raft.static_voters.clone(),
            kraft_version: 0,
            is_voter: false,
            is_listed: false,
            inconsistent_cluster_id: std::collections::BTreeSet::new(),
            rivals: Vec::new(),
            misaddressed_voters: std::collections::BTreeSet::new(),
            is_unknown_to_quorum: false,
            is_superseded: false,
            awaited_voters: Vec::new(),
        }));
        // A snapshot can be retried later, so on a full disk it fails instead of blocking.
        let disk = config.log_dir.failing_when_full().disk().clone();
        let partials = PartialFileNames::default();
        let metrics = Arc::<RwLock<Metrics>>::default();
        let handle = Handle {
            commands,
            status: status.clone(),
            metrics: metrics.clone(),
            directory,
            partials: partials.clone(),
            disk,
        };
        let transport = transport(handle.clone());
        let mut replica = Replica::open_as(config, listener, transport, now, repairs)?;
        replica.partials = partials;
        *status.write() = replica.status();
        let clean_at = now.monotonic + CLEAN_EVERY_MS;
        Ok((Engine { replica, inbox, status, metrics, shutdown_waiters: Vec::new(), clean_at }, handle))
    }

    /// Returns the monotonic time at which the next iteration is due even without commands.
    pub fn due(&self) -> i64 {
        self.replica.node().next_timeout().min(self.clean_at)
    }

    /// Takes the queued commands, up to the limit per iteration.
    pub fn take(&self) -> PendingCommands {
        PendingCommands(self.inbox.try_iter().take(COMMANDS_PER_POLL).collect())
    }

    /// Like [`Self::take`], but blocks for up to `longest` until there is a command.
    pub fn wait(&self, longest: Duration) -> PendingCommands {
        match self.inbox.recv_timeout(longest) {
            Ok(first) => {
                let mut pending = vec![first];
                pending.extend(self.inbox.try_iter().take(COMMANDS_PER_POLL));
                PendingCommands(pending)
            }
            Err(RecvTimeoutError::Timeout) => PendingCommands(Vec::new()),
            // All handles are gone, but the node still votes and replicates.
            Err(RecvTimeoutError::Disconnected) => {
                std::thread::sleep(longest);
                PendingCommands(Vec::new())
            }
        }
    }

    /// Runs one iteration: handles the commands, which must have been taken before `now`, and the due timers,
    /// then writes, sends and responds.
    pub fn poll(&mut self, now: Time, pending: PendingCommands) -> Result<(), QuorumError> {
        for command in pending.0 {
            self.handle(now, command);
        }
        if now.monotonic >= self.replica.node().next_timeout() {
            self.replica.timeout(now);
        }
        self.replica.work(now)?;
        if now.monotonic >= self.clean_at {
            self.clean_at = now.monotonic + CLEAN_EVERY_MS;
            self.replica.clean(now)?;
        }
        // Publish first, so that a caller with a response never sees an older status.
        self.publish(now);
        self.replica.complete_proposals();
        Ok(())
    }

    /// Returns whether a requested shutdown has completed.
    pub fn is_stopped(&self) -> bool {
        self.replica.stopped().is_some()
    }

    /// Closes the log after the last iteration. If that iteration failed, reports the failure to the listener
    /// instead.
    pub fn end(self, now: Time, last: Result<(), QuorumError>) -> Result<(), QuorumError> {
        match last {
            Ok(()) => {
                let graceful = self.replica.stopped().unwrap_or(false);
                let closed = self.replica.close(now);
                for done in &self.shutdown_waiters {
                    // The caller may have stopped waiting.
                    let _ = done.send(graceful);
                }
                closed
            }
            Err(error) => {
                tracing::error!(%error, "stopping the metadata quorum after a fatal error");
                self.replica.fail(&error);
                Err(error)
            }
        }
    }

    fn handle(&mut self, now: Time, command: Command) {
        match command {
            Command::Propose { epoch, values, done } => self.replica.propose(now, epoch, values, done),
            Command::Gather(gather) => self.replica.propose_gathered(now, gather),
            Command::ReadIndex { done } => self.replica.read_index(now, done),
            Command::Request { listener, request, reply } => {
                self.replica.request(now, &listener, request, reply);
            }
            Command::Response { correlation, response } => {
                self.replica.response(now, correlation, response);
            }
            Command::Promise { leader, epoch, for_ms, done } => {
                done(self.replica.promise(now, leader, epoch, for_ms));
            }
            Command::Promised { correlation, for_ms } => self.replica.promised(correlation, for_ms),
            Command::PeerRefused { peer } => self.replica.peer_refused(now, peer),
            Command::SnapshotHeader { id, done } => done(self.replica.snapshot_header(id)),
            Command::SnapshotFinished { id, size } => self.replica.snapshot_finished(id, size),
            Command::Resign { epoch } => self.replica.resign(now, epoch),
            // Only wakes the loop; every iteration resumes delivery.
            Command::ResumeDelivery => {}
            Command::Hold(until) => until(),
            Command::UpgradeKraftVersion { epoch, to, validate_only, result_sender } => {
                let _ = result_sender.send(self.replica.upgrade_kraft_version(now, epoch, to, validate_only));
            }
            Command::Shutdown { timeout_ms, done } => {
                self.shutdown_waiters.push(done);
                self.replica.shutdown(now, timeout_ms);
            }
        }
    }

    fn publish(&self, now: Time) {
        let status = self.replica.status();
        self.metrics.write().update(self.replica.node(), &self.status.read(), &status, now.monotonic);
        // Most iterations leave the status unchanged.
        if *self.status.read() != status {
            *self.status.write() = status;
        }
    }
}
