//! Assembles a member's parts and its quorum configuration before anything runs.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use ottla_log::LogDir;
use ottla_quorum::{LogLimits, ReplicaConfig, Retention};
use ottla_raft::{Config, Endpoints, HostPort, Voter, VoterSet};
use parking_lot::RwLock;
use tokio::sync::Mutex;
use uuid::Uuid;

use crate::apply::{self, Applier, Progress, QuorumListener};
use crate::directory::Opened;
use crate::member::Member;
use crate::network::Network;
use crate::peers::Peers;
use crate::proposals::{Proposals, QueueLimits};
use crate::{Error, LISTENER, Settings, StateMachine, bootstrap, lease};

/// Small segments, so that the log that a snapshot covers can be deleted soon.
const SEGMENT_BYTES: u32 = 32 * 1024 * 1024;

/// A member, its state machine, and both ends of the channel from the quorum.
pub(crate) struct Parts<M> {
    pub(crate) member: Arc<Member>,
    pub(crate) machine: Arc<RwLock<M>>,
    pub(crate) feed: QuorumListener,
    pub(crate) applier: Applier<M>,
}

/// Creates a member's parts without starting them.
pub(crate) fn assemble<M: StateMachine>(
    settings: &Settings,
    directory_id: Uuid,
    machine: M,
    network: Arc<dyn Network>,
) -> Parts<M> {
    let limits = QueueLimits { commands: settings.max_waiting_commands, bytes: settings.max_waiting_bytes };
    let progress = Progress::new(Proposals::new(limits));
    let machine = Arc::new(RwLock::new(machine));
    let (feed, applier) = apply::connect(machine.clone(), progress.clone(), settings.snapshot_after_bytes);
    let queried = machine.clone();
    let member = Arc::new(Member {
        cluster_id: settings.cluster.clone(),
        id: settings.id,
        directory_id,
        max_command_bytes: settings.max_command_bytes,
        retry_timeout: settings.retry_timeout,
        read_lease: settings.read_lease,
        peers: Peers::new(&settings.cluster, network, settings.leader_timeout),
        progress,
        query: Box::new(move |query| queried.read().query(query)),
        reads: AtomicU64::new(0),
        forwarded: AtomicU64::new(0),
        changing: Mutex::default(),
    });
    Parts { member, machine, feed, applier }
}

/// A directory from which the quorum is about to be opened.
pub(crate) struct Opening {
    settings: Settings,
    members: Vec<(i32, HostPort)>,
    directory: Opened,
}

impl Opening {
    pub(crate) fn new(settings: Settings, members: Vec<(i32, HostPort)>, directory: Opened) -> Opening {
        Opening { settings, members, directory }
    }

    fn log_dir(&self) -> &LogDir {
        &self.directory.log_dir
    }

    /// Returns the cluster's initial members.
    pub(crate) fn members(&self) -> &[(i32, HostPort)] {
        &self.members
    }

    /// Returns this member's voter entry if it is the one that bootstraps a new cluster.
    pub(crate) fn founder(&self) -> Result<Option<Voter>, Error> {
        let founder = self.members.iter().min_by_key(|(id, _)| *id);
        let Some((id, at)) = founder.filter(|(id, _)| *id == self.settings.id) else { return Ok(None) };
        let is_new = bootstrap::is_new(self.log_dir())?;
        Ok(is_new.then(|| bootstrap::voter(*id, self.directory.id, at)))
    }

    /// Bootstraps the cluster by writing the initial voters.
    pub(crate) fn found(&self, voters: VoterSet, now_ms: i64) -> Result<(), Error> {
        bootstrap::found(self.log_dir(), voters, now_ms)
    }

    /// Returns how long to wait before [`Self::replica`], until any lease granted before a restart has
    /// expired.
    pub(crate) fn lease_wait(&self) -> Result<Duration, Error> {
        lease::outstanding(self.log_dir())
    }

    /// Persists the lease duration and returns the quorum's configuration.
    pub(crate) fn replica(self, seed: u64) -> Result<ReplicaConfig, Error> {
        lease::remember(self.log_dir(), self.settings.read_lease)?;
        let keep = i64::try_from(self.settings.snapshot_after_bytes).unwrap_or(i64::MAX).saturating_mul(2);
        Ok(ReplicaConfig {
            raft: self.raft()?,
            log_dir: self.directory.log_dir,
            clean: false,
            limits: LogLimits { segment_bytes: SEGMENT_BYTES, ..LogLimits::default() },
            retention: Retention { bytes: keep, ms: -1 },
            seed,
        })
    }

    fn raft(&self) -> Result<Config, Error> {
        let settings = &self.settings;
        let leader_timeout =
            i64::try_from(settings.leader_timeout.as_millis()).unwrap_or(i64::MAX / 4).max(20);
        let mut raft = Config::new(settings.cluster.clone(), settings.id, self.directory.id);
        raft.listener = LISTENER.to_owned();
        raft.endpoints = Endpoints::single(LISTENER, crate::settings::host_port(&settings.address)?);
        raft.kraft_versions = bootstrap::VERSIONS;
        raft.bootstrap = self.members.iter().map(|(_, at)| at.clone()).collect();
        raft.auto_join = true;
        raft.fetch_timeout_ms = leader_timeout;
        raft.request_timeout_ms = leader_timeout;
        raft.election_timeout_ms = leader_timeout / 2;
        raft.election_backoff_max_ms = leader_timeout / 2;
        raft.fetch_max_wait_ms = i32::try_from(leader_timeout / 4).unwrap_or(i32::MAX);
        Ok(raft)
    }
}
