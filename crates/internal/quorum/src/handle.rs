//! The handle through which other threads use the quorum.

use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use crossbeam_channel::{Receiver, Sender, bounded};
use ottla_base::ids::{LeaderEpoch, Offset, TimestampMs};
use ottla_log::fs::Disk;
use ottla_raft::{NotLeader, Proposed, Request, Response, SnapshotId, UpgradeError};
use parking_lot::RwLock;

use crate::listener::{ReplyTo, Status};
use crate::metrics::Metrics;
use crate::snapshots::{PartialFileNames, SnapshotError, SnapshotHeader, SnapshotWriter};

/// The response to an inbound Raft request, with its records or snapshot bytes filled in. Times in a
/// DescribeQuorum response are wall-clock milliseconds.
pub type Reply = Response;

/// The quorum's thread is gone.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the metadata quorum has stopped")]
pub struct Stopped;

/// The reason why a proposal was not committed, or may not have been.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ProposeError {
    /// Not appended: this node does not lead (that epoch).
    #[error(transparent)]
    NotLeader(#[from] NotLeader),
    /// Appended, but the leadership was lost before the commit. A later leader may or may not have the
    /// records.
    #[error("the leadership of epoch {epoch} was lost before the records were committed")]
    LeadershipLost {
        /// The epoch that ended.
        epoch: LeaderEpoch,
    },
    /// Not appended: a proposal must fit in one batch.
    #[error("a batch of {size} bytes is larger than the limit of {limit}")]
    TooLarge {
        /// The batch's size in bytes.
        size: usize,
        /// The limit.
        limit: usize,
    },
    /// Not appended: nothing to append.
    #[error("a proposal without records")]
    Empty,
    /// The quorum has stopped, before or after it appended.
    #[error(transparent)]
    Stopped(#[from] Stopped),
}

/// A snapshot cannot be started.
#[derive(Debug, thiserror::Error)]
pub enum BeginSnapshotError {
    /// The offset is not committed, no longer in the log, in another epoch, or not at a batch boundary.
    #[error("no snapshot can be made at offset {} of epoch {}", .0.end_offset, .0.epoch)]
    NotThere(SnapshotId),
    /// A snapshot with this id already exists.
    #[error("a snapshot at offset {} of epoch {} exists", .0.end_offset, .0.epoch)]
    Exists(SnapshotId),
    /// The file cannot be written.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// The quorum has stopped.
    #[error(transparent)]
    Stopped(#[from] Stopped),
}

/// A source of small proposals that accumulate while the quorum is busy and are then appended as one batch.
pub trait Gather: Send + 'static {
    /// Takes the accumulated values, at most 8 MiB. Nothing is appended if there are none.
    fn take(&mut self) -> Vec<Bytes>;
    /// Reports that the values were appended, one offset each. [`crate::Listener::commit`] follows if they
    /// are committed.
    fn appended(&mut self, at: Proposed);
    /// Reports the outcome, as [`Handle::propose`] does. On `Ok`, the listener has already seen the values.
    fn settled(self: Box<Self>, outcome: Result<Proposed, ProposeError>);
}

pub(crate) type HeaderDone = Box<dyn FnOnce(Result<SnapshotHeader, BeginSnapshotError>) + Send>;
pub(crate) type ReadDone = Box<dyn FnOnce(Result<Offset, NotLeader>) + Send>;
pub(crate) type Done = Box<dyn FnOnce(Result<Proposed, ProposeError>) + Send>;

/// A command for the quorum's thread.
pub(crate) enum Command {
    Propose {
        epoch: Option<LeaderEpoch>,
        values: Vec<Bytes>,
        done: Done,
    },
    Gather(Box<dyn Gather>),
    ReadIndex {
        done: ReadDone,
    },
    Request {
        listener: String,
        request: Request,
        reply: ReplyTo,
    },
    Response {
        correlation: u64,
        response: Option<Response>,
    },
    PeerRefused {
        peer: i32,
    },
    Promise {
        leader: i32,
        epoch: LeaderEpoch,
        for_ms: i64,
        done: Box<dyn FnOnce(bool) + Send>,
    },
    Promised {
        correlation: u64,
        for_ms: i64,
    },
    SnapshotHeader {
        id: SnapshotId,
        done: HeaderDone,
    },
    SnapshotFinished {
        id: SnapshotId,
        size: u64,
    },
    Resign {
        epoch: LeaderEpoch,
    },
    /// Resumes delivery to the listener.
    ResumeDelivery,
    Hold(Box<dyn FnOnce() + Send>),
    UpgradeKraftVersion {
        epoch: LeaderEpoch,
        to: i16,
        validate_only: bool,
        result_sender: Sender<Result<bool, UpgradeError>>,
    },
    Shutdown {
        timeout_ms: i64,
        done: Sender<bool>,
    },
}

/// A handle to a running quorum. It is cheap to clone and usable from any thread.
///
/// Methods with a callback return immediately; the callback runs on the quorum's thread and must not block.
/// `propose_and_wait`, `request_and_wait`, `begin_snapshot`, `upgrade_kraft_version` and `shutdown` wait for
/// that thread, so calling them from a callback or a [`crate::Listener`] deadlocks.
#[derive(Clone)]
pub struct Handle {
    pub(crate) commands: Sender<Command>,
    pub(crate) status: Arc<RwLock<Status>>,
    pub(crate) metrics: Arc<RwLock<Metrics>>,
    pub(crate) directory: PathBuf,
    pub(crate) partials: PartialFileNames,
    pub(crate) disk: Arc<dyn Disk>,
}

impl std::fmt::Debug for Handle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Handle").field("directory", &self.directory).finish_non_exhaustive()
    }
}

impl Handle {
    /// Appends the values atomically as one batch. `done` is called with the offsets once the batch is
    /// committed and the [`crate::Listener`] has seen it, or with the error.
    ///
    /// Proposals are appended in call order, and concurrent ones share an fsync. If `epoch` is given, the
    /// batch is rejected unless this node leads exactly that epoch.
    pub fn propose(
        &self,
        epoch: Option<LeaderEpoch>,
        values: Vec<Bytes>,
        done: impl FnOnce(Result<Proposed, ProposeError>) + Send + 'static,
    ) {
        self.send(Command::Propose { epoch, values, done: Box::new(done) });
    }

    /// Like [`Self::propose`], but blocks until the outcome is known. Do not call it on the quorum's thread.
    pub fn propose_and_wait(
        &self,
        epoch: Option<LeaderEpoch>,
        values: Vec<Bytes>,
    ) -> Result<Proposed, ProposeError> {
        let (sender, outcome) = bounded(1);
        self.propose(epoch, values, move |result| _ = sender.send(result));
        outcome.recv().unwrap_or(Err(ProposeError::Stopped(Stopped)))
    }

    /// Proposes whatever `gather` holds when the quorum gets to it. Many small proposals that arrive while
    /// the disk is busy then share one batch, one write and one fsync.
    pub fn propose_gathered(&self, gather: impl Gather) {
        self.send(Command::Gather(Box::new(gather)));
    }

    /// Requests a linearizable read; see [`ottla_raft::Node::read_index`]. `done` gets the offset up to which
    /// the state machine must have applied the log. It is never called if the quorum stops first.
    pub fn read_index(&self, done: impl FnOnce(Result<Offset, NotLeader>) + Send + 'static) {
        self.send(Command::ReadIndex { done: Box::new(done) });
    }

    /// Passes on an inbound raft request (Vote, Fetch, DescribeQuorum ...). `listener` is the one it came
    /// in on. `reply` is called on the quorum's thread, perhaps much later (a parked Fetch), and not at
    /// all when the quorum stops first.
    pub fn request(&self, listener: &str, request: Request, reply: impl FnOnce(Reply) + Send + 'static) {
        self.send(Command::Request { listener: listener.to_owned(), request, reply: Box::new(reply) });
    }

    /// Like [`Self::request`], but blocks until the response arrives.
    pub fn request_and_wait(&self, listener: &str, request: Request) -> Result<Reply, Stopped> {
        let (sender, response) = bounded(1);
        self.request(listener, request, move |reply| _ = sender.send(reply));
        response.recv().map_err(|_| Stopped)
    }

    /// Delivers the response to a request that the [`crate::Transport`] sent, or `None` if it failed.
    pub fn response(&self, correlation: u64, response: Option<Response>) {
        self.send(Command::Response { correlation, response });
    }

    /// Grants a leader a read lease; see [`ottla_raft::Node::promise`]. `done` gets whether it was granted.
    /// It is never called if the quorum stops first.
    pub fn promise(
        &self,
        leader: i32,
        epoch: LeaderEpoch,
        for_ms: i64,
        done: impl FnOnce(bool) + Send + 'static,
    ) {
        self.send(Command::Promise { leader, epoch, for_ms, done: Box::new(done) });
    }

    /// Reports the read lease that came with the response to `correlation`. Call it before
    /// [`Self::response`].
    pub fn promised(&self, correlation: u64, for_ms: i64) {
        self.send(Command::Promised { correlation, for_ms });
    }

    /// The endpoint of a peer refuses connections; see [`ottla_raft::Node::handle_peer_refused`].
    pub fn peer_refused(&self, peer: i32) {
        self.send(Command::PeerRefused { peer });
    }

    /// Returns the replica's status as of its last iteration.
    pub fn status(&self) -> Status {
        self.status.read().clone()
    }

    /// Returns the ids of the voters in [`Handle::status`].
    pub fn voter_ids(&self) -> Vec<i32> {
        self.status.read().voters.ids().collect()
    }

    /// Returns the metadata partition's directory.
    pub fn directory(&self) -> &std::path::Path {
        &self.directory
    }

    /// Returns the replica's counters as of its last iteration.
    pub fn metrics(&self) -> Metrics {
        *self.metrics.read()
    }

    /// Starts a snapshot of the state as of `id.end_offset`. Append the records to the writer, then give
    /// it to [`Self::finish_snapshot`]. The file is written on the caller's thread; the quorum goes on.
    pub fn begin_snapshot(
        &self,
        id: SnapshotId,
        last_contained_timestamp: TimestampMs,
        now: TimestampMs,
    ) -> Result<SnapshotWriter, BeginSnapshotError> {
        let (result_sender, header) = bounded(1);
        self.snapshot_header(id, move |header| _ = result_sender.send(header));
        self.write_snapshot(id, wait(&header)??, last_contained_timestamp, now)
    }

    /// The non-blocking first half of [`Self::begin_snapshot`]; [`Self::write_snapshot`] is the second.
    /// `done` is never called if the quorum stops first.
    pub fn snapshot_header(
        &self,
        id: SnapshotId,
        done: impl FnOnce(Result<SnapshotHeader, BeginSnapshotError>) + Send + 'static,
    ) {
        self.send(Command::SnapshotHeader { id, done: Box::new(done) });
    }

    /// Starts the file of a snapshot whose header the quorum has given.
    pub fn write_snapshot(
        &self,
        id: SnapshotId,
        header: SnapshotHeader,
        last_contained_timestamp: TimestampMs,
        now: TimestampMs,
    ) -> Result<SnapshotWriter, BeginSnapshotError> {
        let header = SnapshotHeader { last_contained_timestamp, ..header };
        Ok(SnapshotWriter::create(self.disk.clone(), &self.directory, &self.partials, id, &header, now)?)
    }

    /// Finishes and registers a snapshot, and returns its size. Retention later deletes older snapshots and
    /// the log before it.
    pub fn finish_snapshot(&self, writer: SnapshotWriter) -> Result<u64, SnapshotError> {
        let id = writer.id();
        let size = writer.finish()?;
        self.send(Command::SnapshotFinished { id, size });
        Ok(size)
    }

    /// Steps down if this node leads `epoch`.
    pub fn resign(&self, epoch: LeaderEpoch) {
        self.send(Command::Resign { epoch });
    }

    /// Resumes delivery to the listener after [`crate::Listener::has_room`] returned `false`.
    pub fn resume_delivery(&self) {
        self.send(Command::ResumeDelivery);
    }

    /// Blocks the quorum's thread while `until` runs, so that the node appears paused. For tests.
    pub fn hold(&self, until: impl FnOnce() + Send + 'static) {
        self.send(Command::Hold(Box::new(until)));
    }

    /// Upgrades `kraft.version`; see [`ottla_raft::Node::upgrade_kraft_version`].
    pub fn upgrade_kraft_version(
        &self,
        epoch: LeaderEpoch,
        to: i16,
        validate_only: bool,
    ) -> Result<Result<bool, UpgradeError>, Stopped> {
        let (result_sender, outcome) = bounded(1);
        self.send(Command::UpgradeKraftVersion { epoch, to, validate_only, result_sender });
        wait(&outcome)
    }

    /// Leaves the quorum gracefully and stops the thread. Returns whether a successor was found in time
    /// (or none was needed); the log is flushed and closed either way.
    pub fn shutdown(&self, timeout_ms: i64) -> Result<bool, Stopped> {
        let (done, outcome) = bounded(1);
        self.send(Command::Shutdown { timeout_ms, done });
        wait(&outcome)
    }

    fn send(&self, command: Command) {
        // A stopped quorum drops the command, and with it the callback's channel.
        match self.commands.send(command) {
            Err(crossbeam_channel::SendError(Command::Propose { done, .. })) => {
                done(Err(ProposeError::Stopped(Stopped)));
            }
            Err(crossbeam_channel::SendError(Command::Gather(gather))) => {
                gather.settled(Err(ProposeError::Stopped(Stopped)));
            }
            _ => {}
        }
    }
}

fn wait<T>(receiver: &Receiver<T>) -> Result<T, Stopped> {
    receiver.recv().map_err(|_| Stopped)
}
