//! One step of the quorum: passes an event to the Raft state machine and carries out its effects in order.
//!
//! This file guarantees that state is persisted before a message that depends on it is sent: effects are
//! never reordered, and each disk operation finishes before the next effect is polled.

mod deliver;
mod error;
mod open;
mod reply;

use std::collections::hash_map::Entry;
use std::collections::{BTreeSet, HashMap, VecDeque};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use ottla_base::ids::{LeaderEpoch, Offset, TimestampMs};
use ottla_base::mutant;
use ottla_log::LogDir;
use ottla_raft::{
    Append, Body, Config, Effect, Election, EpochEnd, LeaderAndEpoch, Node, NotLeader, Notice, Proposed,
    ReadId, Request, RequestId, Response, SnapshotId,
};

use crate::METADATA_DIRECTORY;
use crate::batches::{self, Decoded};
use crate::committed::CommittedFile;
use crate::handle::{BeginSnapshotError, Done, Gather, ProposeError, ReadDone, Stopped};
use crate::listener::{Listener, ReplyTo, Status, Transport};
use crate::metadata_log::{LogLimits, MetadataLog};
use crate::refetch::MetadataFiles;
use crate::snapshots::{
    Download, PartialFileNames, Retention, SnapshotHeader, SnapshotStore, SnapshotWriter,
};
use crate::state_file;

pub use error::QuorumError;
pub(crate) use open::open_files;

/// The delay before an obsolete snapshot file is deleted, for readers that have it open (a constant in
/// Kafka).
const DELETE_DELAY_MS: i64 = 60_000;
/// The same notice is not logged again within this time.
const REPEAT_NOTICE_MS: i64 = 30_000;

/// The current time on a monotonic clock, for timeouts, and on the wall clock, for timestamps.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Time {
    /// Milliseconds since some start, never backwards.
    pub monotonic: i64,
    /// Milliseconds since 1970.
    pub wall: TimestampMs,
}

/// The configuration of a [`Replica`].
#[derive(Clone, Debug)]
pub struct ReplicaConfig {
    /// The already opened `metadata.log.dir`. The partition's directory is created in it.
    pub log_dir: LogDir,
    /// Whether the directory was shut down cleanly ([`LogDir::clean_shutdown`]). If not, every batch is read
    /// and verified.
    pub clean: bool,
    /// The Raft configuration.
    pub raft: Config,
    /// Segment size and age.
    pub limits: LogLimits,
    /// How much history to keep.
    pub retention: Retention,
    /// The seed for Raft's random timeouts.
    pub seed: u64,
}

/// A proposal between append and commit.
struct Waiting {
    proposed: Proposed,
    done: Done,
}

/// The Raft state machine with its log, snapshots, listener and transport. Call [`Self::process_effects`] after each
/// event; it blocks on disk I/O.
pub struct Replica<L, T> {
    node: Node,
    log: MetadataLog,
    snapshots: SnapshotStore,
    download: Option<Download>,
    log_dir: LogDir,
    directory: PathBuf,
    /// Shared with the handle, which writes snapshots on its callers' threads.
    pub(crate) partials: PartialFileNames,
    retention: Retention,
    listener: L,
    transport: T,
    /// Batches that this node appended as the leader and has not delivered yet, kept to avoid reading them
    /// back.
    tail: VecDeque<Decoded>,
    waiting: VecDeque<Waiting>,
    /// Completed proposals whose callbacks have not run yet.
    settled: Vec<(Done, Result<Proposed, ProposeError>)>,
    replies: HashMap<RequestId, ReplyTo>,
    next_request: u64,
    reads: HashMap<ReadId, ReadDone>,
    next_read: u64,
    /// Offset the listener needs next; -1 before anything was given to it.
    delivered: Offset,
    /// The high watermark up to which batches are to be delivered.
    committed: Offset,
    /// A leadership that is not reported yet because the listener has not caught up.
    gaining: Option<LeaderAndEpoch>,
    stopped: Option<bool>,
    /// Notices that were logged, and when.
    logged_notices: HashMap<String, i64>,
    /// The peers that responded with INCONSISTENT_CLUSTER_ID.
    inconsistent_cluster_id: BTreeSet<i32>,
    committed_file: CommittedFile,
    /// Whether the file exists that makes the node abstain after a restart.
    is_abstaining: bool,
    /// Whether this process has declared the files to be the [original](crate::original) ones.
    is_original: bool,
}

impl<L: Listener, T: Transport> Replica<L, T> {
    /// Opens the directory, recovers the log, and starts the machine. Runs its first effects.
    pub fn open(config: ReplicaConfig, listener: L, transport: T, now: Time) -> Result<Self, QuorumError> {
        Self::open_as(config, listener, transport, now, false)
    }

    /// With `repairs`, a damaged log is [fetched again](crate::refetch).
    pub(crate) fn open_as(
        config: ReplicaConfig,
        listener: L,
        transport: T,
        now: Time,
        repairs: bool,
    ) -> Result<Self, QuorumError> {
        let open::Opened { node, log, snapshots } = open::open(&config, now, repairs)?;
        let ReplicaConfig { log_dir, retention, .. } = config;
        let directory = log_dir.path().join(METADATA_DIRECTORY);
        let mut replica = Self {
            is_abstaining: node.is_abstaining(),
            is_original: false,
            committed_file: CommittedFile::new(node.committed()),
            node,
            log,
            snapshots,
            download: None,
            log_dir,
            directory,
            partials: PartialFileNames::default(),
            retention,
            listener,
            transport,
            tail: VecDeque::new(),
            waiting: VecDeque::new(),
            settled: Vec::new(),
            replies: HashMap::new(),
            next_request: 0,
            reads: HashMap::new(),
            next_read: 0,
            delivered: -1,
            committed: -1,
            gaining: None,
            stopped: None,
            logged_notices: HashMap::new(),
            inconsistent_cluster_id: BTreeSet::new(),
        };
        replica.process_effects(now)?;
        Ok(replica)
    }

    /// The partition's directory.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Returns the Raft state machine.
    pub fn node(&self) -> &Node {
        &self.node
    }

    /// Returns the listener.
    pub fn listener(&mut self) -> &mut L {
        &mut self.listener
    }

    /// Returns whether the shutdown was graceful, once it has completed.
    pub fn stopped(&self) -> Option<bool> {
        self.stopped
    }

    /// Returns the current status.
    pub fn status(&self) -> Status {
        let log = self.node.log();
        Status {
            role: self.node.role().name(),
            leader: self.node.trusted_leader(),
            epoch: self.node.epoch(),
            high_watermark: self.node.high_watermark().unwrap_or(-1),
            log_start: log.start(),
            log_end: log.end(),
            last_epoch: log.last_epoch(),
            latest_snapshot_end: log.latest_snapshot().map_or(0, |id| id.end_offset),
            voters: self.node.voters().clone(),
            kraft_version: self.node.kraft_version(),
            is_voter: self.node.is_voter(),
            is_listed: self.node.voters().contains(&self.node.config().key()),
            inconsistent_cluster_id: self.inconsistent_cluster_id.clone(),
            rivals: self.node.rivals().cloned().collect(),
            misaddressed_voters: self.node.misaddressed_voters().clone(),
            awaited_voters: self.node.awaited_voters().collect(),
            is_superseded: self.node.is_superseded(),
            is_unknown_to_quorum: self.node.is_unknown_to_quorum(),
        }
    }

    /// Handles the expired timers. Follow with [`Self::process_effects`].
    pub fn timeout(&mut self, now: Time) {
        self.node.handle_timeout(now.monotonic);
    }

    /// Appends a proposal. `done` is called with its outcome. Follow with [`Self::process_effects`].
    pub fn propose(&mut self, now: Time, epoch: Option<LeaderEpoch>, values: Vec<Bytes>, done: Done) {
        match self.try_propose(now, epoch, values) {
            Ok(proposed) if mutant::is("acknowledge-early") => self.settled.push((done, Ok(proposed))),
            Ok(proposed) => self.waiting.push_back(Waiting { proposed, done }),
            Err(error) => done(Err(error)),
        }
    }

    /// Appends the accumulated records as one batch. Follow with [`Self::process_effects`].
    pub fn propose_gathered(&mut self, now: Time, mut gather: Box<dyn Gather>) {
        let values = gather.take();
        if values.is_empty() {
            return;
        }
        match self.try_propose(now, None, values) {
            Ok(proposed) => {
                gather.appended(proposed);
                let done: Done = Box::new(move |outcome| gather.settled(outcome));
                self.waiting.push_back(Waiting { proposed, done });
            }
            Err(error) => gather.settled(Err(error)),
        }
    }

    fn try_propose(
        &mut self,
        now: Time,
        epoch: Option<LeaderEpoch>,
        values: Vec<Bytes>,
    ) -> Result<Proposed, ProposeError> {
        let size: usize = 61 + values.iter().map(|value| value.len() + 32).sum::<usize>();
        if values.is_empty() {
            return Err(ProposeError::Empty);
        }
        if size > crate::MAX_BATCH_BYTES {
            return Err(ProposeError::TooLarge { size, limit: crate::MAX_BATCH_BYTES });
        }
        if epoch.is_some_and(|epoch| epoch != self.node.epoch()) {
            return Err(NotLeader { leader: self.node.leader(), epoch: self.node.epoch() }.into());
        }
        Ok(self.node.propose(now.monotonic, values)?)
    }

    /// Requests a linearizable read. Follow with [`Self::process_effects`].
    pub fn read_index(&mut self, now: Time, done: ReadDone) {
        self.next_read += 1;
        let id = ReadId(self.next_read);
        self.reads.insert(id, done);
        self.node.read_index(now.monotonic, id);
    }

    /// An inbound request. Follow with [`Self::process_effects`].
    pub fn request(&mut self, now: Time, listener: &str, request: Request, reply: ReplyTo) {
        self.next_request += 1;
        let id = RequestId(self.next_request);
        self.replies.insert(id, reply);
        self.node.handle_request(now.monotonic, id, listener, request);
    }

    /// Handles the response to one of this node's requests. Follow with [`Self::process_effects`].
    pub fn response(&mut self, now: Time, correlation: u64, mut response: Option<Response>) {
        if let Some(Response::Fetch(fetch)) = &mut response {
            match batches::describe_run(&fetch.records) {
                Ok(metas) => {
                    fetch.batches = metas;
                    if let Some(first) = fetch.batches.first_mut() {
                        first.conflicts = self.log.conflicts_with(first.base_offset, &fetch.records);
                    }
                }
                Err(error) => {
                    tracing::warn!(%error, "fetched metadata batches are corrupt; fetching them again");
                    response = None;
                }
            }
        }
        self.node.handle_response(now.monotonic, correlation, response);
    }

    /// A peer's endpoint refuses connections. Follow with [`Self::process_effects`].
    pub fn peer_refused(&mut self, now: Time, peer: i32) {
        self.node.handle_peer_refused(now.monotonic, peer);
    }

    /// Grants a leader a read lease; see [`Node::promise`].
    pub fn promise(&mut self, now: Time, leader: i32, epoch: LeaderEpoch, for_ms: i64) -> bool {
        self.node.promise(now.monotonic, leader, epoch, for_ms)
    }

    /// Records the read lease that came with the response to `correlation`; see [`Node::handle_promise`].
    pub fn promised(&mut self, correlation: u64, for_ms: i64) {
        self.node.handle_promise(correlation, for_ms);
    }

    /// The header of a snapshot that is to be made of the committed state at `id`.
    pub fn snapshot_header(&self, id: SnapshotId) -> Result<SnapshotHeader, BeginSnapshotError> {
        if self.snapshots.known().contains_key(&id) {
            return Err(BeginSnapshotError::Exists(id));
        }
        if !self.node.may_snapshot(id) || !self.is_batch_start(id.end_offset) {
            return Err(BeginSnapshotError::NotThere(id));
        }
        let kraft_version = self.node.kraft_version_at(id.end_offset - 1);
        let voters = self.node.voters_at(id.end_offset - 1).cloned();
        let content = ottla_raft::SnapshotContent { kraft_version: Some(kraft_version), voters };
        Ok(SnapshotHeader { last_contained_timestamp: 0, content })
    }

    /// Starts the snapshot file on the caller's thread; finish the writer, then call
    /// [`Self::snapshot_finished`]. With a [`crate::Driver`] it is [`crate::Handle::begin_snapshot`].
    pub fn begin_snapshot(
        &self,
        id: SnapshotId,
        last_contained_timestamp: TimestampMs,
        now: Time,
    ) -> Result<SnapshotWriter, BeginSnapshotError> {
        let header = SnapshotHeader { last_contained_timestamp, ..self.snapshot_header(id)? };
        Ok(SnapshotWriter::create(
            self.log_dir.disk().clone(),
            &self.directory,
            &self.partials,
            id,
            &header,
            now.wall,
        )?)
    }

    /// Returns whether `offset` is a batch boundary. A follower could not fetch from a snapshot that ends
    /// inside a batch.
    fn is_batch_start(&self, offset: Offset) -> bool {
        // The state machine may know of appends that are not written yet.
        if offset == self.node.log().end() || offset == self.log.end() {
            return true;
        }
        match self.log.read(offset, 1) {
            Ok(run) => batches::decode_first(&run).is_ok_and(|first| first.base_offset == offset),
            Err(_) => false,
        }
    }

    /// Registers a snapshot that this node has finished writing.
    pub fn snapshot_finished(&mut self, id: SnapshotId, size: u64) {
        self.snapshots.add(id, size);
        self.node.snapshot_created(id, size);
    }

    /// Deletes the snapshots and segments that exceed the retention. Kafka does this once a minute.
    pub fn clean(&mut self, now: Time) -> Result<(), QuorumError> {
        if let Some(keep) = self.snapshots.surplus(self.retention, self.log.size(), now.wall) {
            self.log.raise_start(keep.end_offset)?;
            self.snapshots.retire_before(keep, now.wall)?;
            self.node.log_start_raised(keep.end_offset);
        }
        self.log.sweep(now.wall)?;
        self.snapshots.sweep(DELETE_DELAY_MS, now.wall);
        Ok(())
    }

    /// Steps down.
    pub fn resign(&mut self, now: Time, epoch: LeaderEpoch) {
        self.node.resign(now.monotonic, epoch);
    }

    /// Upgrades `kraft.version`.
    pub fn upgrade_kraft_version(
        &mut self,
        now: Time,
        epoch: LeaderEpoch,
        to: i16,
        validate_only: bool,
    ) -> Result<bool, ottla_raft::UpgradeError> {
        self.node.upgrade_kraft_version(now.monotonic, epoch, to, validate_only)
    }

    /// Starts a graceful shutdown.
    pub fn shutdown(&mut self, now: Time, timeout_ms: i64) {
        self.node.shutdown(now.monotonic, timeout_ms);
    }

    /// Flushes and closes the log.
    pub fn close(self, now: Time) -> Result<(), QuorumError> {
        self.fail_waiting(|_| ProposeError::Stopped(Stopped)).log.close(now.wall)
    }

    /// Fails all pending proposals and reports the fatal error to the listener.
    pub fn fail(self, error: &QuorumError) {
        self.fail_waiting(|_| ProposeError::Stopped(Stopped)).listener.failed(error);
    }

    fn fail_waiting(mut self, why: impl Fn(&Proposed) -> ProposeError) -> Self {
        self.complete_proposals();
        for waiting in self.waiting.drain(..) {
            (waiting.done)(Err(why(&waiting.proposed)));
        }
        self
    }

    /// Carries out all pending effects in order, then runs the callbacks of the completed proposals.
    pub fn process_effects(&mut self, now: Time) -> Result<(), QuorumError> {
        let worked = self.work(now);
        self.complete_proposals();
        worked
    }

    /// The first half of [`Self::process_effects`]: carries out the effects. The caller can then publish its state
    /// before [`Self::complete_proposals`] notifies the proposers.
    pub fn work(&mut self, now: Time) -> Result<(), QuorumError> {
        while let Some(effect) = self.node.poll_effect() {
            self.carry_out(now, effect)?;
        }
        if self.is_abstaining && !self.node.is_abstaining() {
            self.log.flush(now.wall)?;
            MetadataFiles { log_dir: &self.log_dir, path: &self.directory }.end_abstaining()?;
            self.is_abstaining = false;
            tracing::info!("the metadata log has caught up with the leader's after its repair");
        }
        if !self.is_original && !self.node.is_copy() {
            self.is_original = true;
            if let Err(error) =
                crate::original::declare(&**self.log_dir.failing_when_full().disk(), &self.directory)
            {
                tracing::warn!(
                    "failed to write {}: {error}; a restore of the metadata log may go unnoticed",
                    crate::original::FILE_NAME
                );
            }
        }
        if self.delivered < self.committed {
            self.deliver(self.committed)?;
        }
        while let Some((id, result)) = self.node.poll_read() {
            if let Some(done) = self.reads.remove(&id) {
                done(result);
            }
        }
        Ok(())
    }

    /// Runs the callbacks of the proposals that were committed or failed since the last call.
    pub fn complete_proposals(&mut self) {
        for (done, result) in self.settled.drain(..) {
            done(result);
        }
    }

    fn carry_out(&mut self, now: Time, effect: Effect) -> Result<(), QuorumError> {
        match effect {
            Effect::PersistElection(election) => self.persist(&election)?,
            Effect::Append(append) => self.append(now, append)?,
            Effect::AppendFetched { records, .. } => {
                self.log.append_fetched(now.wall, self.node.epoch(), &records)?;
            }
            Effect::Flush { token, .. } => {
                let skipped = if self.node.is_leader() { "leader-unsynced" } else { "fetch-unsynced" };
                if !mutant::is(skipped) {
                    self.log.flush(now.wall)?;
                }
                self.node.handle_flushed(now.monotonic, token);
            }
            Effect::Truncate { to } => {
                self.log.truncate(to, now.wall)?;
                if !mutant::is("cut-batches-delivered") {
                    self.tail.retain(|batch| batch.last_offset < to);
                }
            }
            Effect::BeginSnapshot { id } => {
                self.abandon_download();
                self.download =
                    Some(Download::create(self.log_dir.disk().clone(), &self.directory, &self.partials, id)?);
            }
            Effect::WriteSnapshot { id, bytes, .. } => {
                if let Some(download) = self.download.as_mut().filter(|download| download.id == id) {
                    download.append(&bytes)?;
                }
            }
            Effect::InstallSnapshot { id, size } => self.install(now, id, size)?,
            Effect::AbandonSnapshot { .. } => self.abandon_download(),
            Effect::Send { to, correlation, request } => self.transport.send(to, correlation, request),
            Effect::Reply { request, response, read } => self.reply(now, request, response, read),
            Effect::HighWatermark(to) => {
                self.log.set_high_watermark(to);
                self.committed = to;
                self.deliver(to)?;
                self.store_committed(now, to)?;
            }
            Effect::LeaderChanged(change) => self.leader_changed(change),
            Effect::Notice(notice) => self.log_notice(now, &notice),
            Effect::ShutdownComplete { graceful } => self.stopped = Some(graceful),
        }
        Ok(())
    }

    fn store_committed(&mut self, now: Time, end_offset: Offset) -> Result<(), QuorumError> {
        let Some(epoch) = self.node.log().epoch_before(end_offset) else { return Ok(()) };
        if self.committed_file.is_new && !self.node.config().can_become_voter {
            self.log.flush(now.wall)?;
        }
        let disk = self.log_dir.failing_when_full().disk().clone();
        // An older offset stays true, and the next append reports a failed disk.
        if let Err(error) = self.committed_file.write(&*disk, &self.directory, EpochEnd { epoch, end_offset })
        {
            tracing::debug!("failed to store the high watermark of the metadata log: {error}");
        }
        Ok(())
    }

    /// Logs a notice, rate-limited by its text: a peer that is retried every few milliseconds may return the
    /// same error each time.
    fn log_notice(&mut self, now: Time, notice: &Notice) {
        if let Notice::UnexpectedError { peer, code } = notice
            && *code == ottla_raft::Fault::InconsistentClusterId.code()
        {
            self.inconsistent_cluster_id.insert(*peer);
        }
        self.logged_notices.retain(|_, at| now.monotonic - *at < REPEAT_NOTICE_MS);
        if let Entry::Vacant(entry) = self.logged_notices.entry(notice.to_string()) {
            tracing::warn!("{notice}");
            entry.insert(now.monotonic);
        }
    }

    /// Writes `quorum-state`. A failure takes the log directory offline, as a failed append does, because the
    /// vote on disk is then unknown.
    fn persist(&mut self, election: &Election) -> Result<(), QuorumError> {
        self.log_dir.check()?;
        let written = state_file::write(&**self.log_dir.disk(), &self.directory, election);
        if let Err(error) = &written {
            self.log_dir.mark_offline(|| error.to_string());
        }
        Ok(written?)
    }

    fn append(&mut self, now: Time, append: Append) -> Result<(), QuorumError> {
        let Append { base_offset, epoch, body } = append;
        let bytes = batches::build(base_offset, epoch, &body, now.wall);
        self.log.append(now.wall, epoch, &bytes)?;
        let last_offset = base_offset + body.len() as Offset - 1;
        let values = match body {
            Body::Data(values) => values,
            Body::Control(_) => Vec::new(),
        };
        let (timestamp, size, control) = (now.wall, bytes.len(), Vec::new());
        self.tail.push_back(Decoded { base_offset, last_offset, epoch, timestamp, size, control, values });
        Ok(())
    }

    fn abandon_download(&mut self) {
        if let Some(download) = self.download.take() {
            download.abandon();
        }
    }

    /// Checks a downloaded snapshot, puts it in place and starts the log over after it.
    fn install(&mut self, now: Time, id: SnapshotId, size: u64) -> Result<(), QuorumError> {
        let Some(download) = self.download.take().filter(|download| download.id == id) else {
            self.node.handle_snapshot_rejected(now.monotonic);
            return Ok(());
        };
        let checked = crate::snapshots::SnapshotReader::open(&**self.log_dir.disk(), download.temporary());
        let content = match checked.and_then(crate::snapshots::SnapshotReader::verify) {
            Ok(content) => content,
            Err(error) => {
                tracing::warn!(%error, "fetched snapshot is corrupt; fetching it again");
                download.abandon();
                self.node.handle_snapshot_rejected(now.monotonic);
                return Ok(());
            }
        };
        download.finish(&self.directory)?;
        self.log.restart_at(id.end_offset, now.wall)?;
        self.snapshots.add(id, size);
        self.snapshots.retire_before(id, now.wall)?;
        self.tail.clear();
        self.node.handle_snapshot_installed(now.monotonic, id, size, content);
        Ok(())
    }
}
