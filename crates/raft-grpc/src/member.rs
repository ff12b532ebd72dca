//! Handling of local and remote calls: finds the leader and runs the call there.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use ottla_quorum::{Handle, Leadership, Status};
use ottla_raft::message::{ChangeResponse, RemoveVoterRequest};
use ottla_raft::{Fault, HostPort, Request, Response, VoterSet};
use tokio::sync::{Mutex, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};
use uuid::Uuid;

use crate::apply::Progress;
use crate::peers::Peers;
use crate::proposals::{ProposalResult, stopped};
use crate::{Error, LISTENER};

/// The interval for retrying the leader lookup if no leader change arrives first.
const LEADER_LOOKUP_BACKOFF: Duration = Duration::from_millis(10);

/// A type-erased call of the state machine's `query`.
pub(crate) type Query = Box<dyn Fn(&[u8]) -> Option<Vec<u8>> + Send + Sync>;

/// A running member, independent of the state machine's type.
pub(crate) struct Member {
    pub(crate) cluster_id: String,
    pub(crate) id: i32,
    pub(crate) directory_id: Uuid,
    pub(crate) max_command_bytes: usize,
    pub(crate) retry_timeout: Duration,
    pub(crate) read_lease: Duration,
    pub(crate) progress: Arc<Progress>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) query: Query,
    pub(crate) reads: AtomicU64,
    pub(crate) forwarded: AtomicU64,
    /// Serializes membership changes, so that the majority check still holds when the change is made.
    pub(crate) changing: Mutex<()>,
}

/// The leader's location.
enum Leader {
    Here,
    At(HostPort),
}

impl Member {
    /// Returns the quorum once it is open. At a cluster's first start, that waits for all members.
    fn quorum(&self) -> Result<&Handle, Error> {
        match self.progress.quorum.get() {
            Some(quorum) => self.check_open().map(|()| quorum),
            None => self.check_open().and(Err(Error::NoLeader)),
        }
    }

    /// Fails with the reason when this member has stopped.
    pub(crate) fn check_open(&self) -> Result<(), Error> {
        self.progress.proposals.closed().map_or(Ok(()), Err)
    }

    pub(crate) fn check_size(&self, command: &Bytes) -> Result<(), Error> {
        let (size, limit) = (command.len(), self.max_command_bytes);
        if size > limit { Err(Error::TooLarge { size, limit }) } else { Ok(()) }
    }

    pub(crate) fn status(&self) -> Option<Status> {
        self.progress.quorum.get().map(Handle::status)
    }

    pub(crate) fn leads(&self) -> bool {
        self.progress.leadership.borrow().leader == Some(self.id)
    }

    fn leader(&self) -> Option<Leader> {
        let leader = self.progress.leadership.borrow().leader?;
        if leader == self.id {
            return Some(Leader::Here);
        }
        let endpoints = self.status()?.voters.endpoints(leader);
        endpoints.get(LISTENER).cloned().map(Leader::At)
    }

    fn search(&self) -> Retry<'_> {
        let leader_changes = self.progress.leadership.subscribe();
        Retry { member: self, until: Instant::now() + self.retry_timeout, leader_changes, is_retry: false }
    }

    /// Proposes a command, forwarding it to the leader if necessary.
    pub(crate) async fn propose(&self, command: Bytes) -> ProposalResult {
        self.check_size(&command)?;
        let mut search = self.search();
        loop {
            let result = match search.next().await? {
                Leader::Here => self.propose_here(command.clone()).await,
                Leader::At(at) => {
                    self.forwarded.fetch_add(1, Ordering::Relaxed);
                    self.peers.propose(&at, command.clone()).await
                }
            };
            if result != Err(Error::NoLeader) {
                return result;
            }
        }
    }

    /// Proposes a command if this member is the leader.
    pub(crate) async fn propose_here(&self, command: Bytes) -> ProposalResult {
        self.check_size(&command)?;
        let receiver = self.progress.proposals.add(self.quorum()?, command);
        receiver.await.unwrap_or(Err(Error::Unknown))
    }

    /// [`Self::catch_up`], if this member leads.
    pub(crate) async fn catch_up_here(&self) -> Result<(), Error> {
        self.applied(self.read_index_here().await?).await
    }

    /// Waits until the state machine has applied everything that was committed before this call.
    pub(crate) async fn catch_up(&self) -> Result<(), Error> {
        let mut search = self.search();
        loop {
            let index = match search.next().await? {
                Leader::Here => self.read_index_here().await,
                Leader::At(at) => self.peers.read_index(&at).await,
            };
            if index != Err(Error::NoLeader) {
                return self.applied(index?).await;
            }
        }
    }

    pub(crate) async fn read_index_here(&self) -> Result<i64, Error> {
        self.reads.fetch_add(1, Ordering::Relaxed);
        let (sender, result) = oneshot::channel();
        self.quorum()?.read_index(move |index| _ = sender.send(index));
        match result.await {
            Ok(index) => index.map_err(|_| Error::NoLeader),
            Err(_) => Err(self.check_open().err().unwrap_or_else(stopped)),
        }
    }

    /// Waits until everything before `index` is applied.
    pub(crate) async fn applied(&self, index: i64) -> Result<(), Error> {
        let mut applied = self.progress.applied.subscribe();
        let reached = applied.wait_for(|applied| applied.end >= index || applied.is_over).await;
        match reached {
            Ok(applied) if applied.end >= index => Ok(()),
            _ => Err(self.check_open().err().unwrap_or_else(stopped)),
        }
    }

    /// Passes a Raft request from this or another member to the local quorum.
    pub(crate) async fn exchange_here(&self, request: Request) -> Result<Response, Error> {
        let (sender, result) = oneshot::channel();
        self.quorum()?.request(LISTENER, request, move |reply| _ = sender.send(reply));
        result.await.map_err(|_| self.check_open().err().unwrap_or_else(stopped))
    }

    /// Grants `leader` a read lease if leases are enabled. Returns its duration in milliseconds, or 0.
    pub(crate) async fn promise(&self, leader: i32, epoch: i32) -> i64 {
        let for_ms = i64::try_from(self.read_lease.as_millis()).unwrap_or_default();
        let Some(quorum) = self.quorum().ok().filter(|_| for_ms > 0) else { return 0 };
        let (sender, promised) = oneshot::channel();
        quorum.promise(leader, epoch, for_ms, move |promised| _ = sender.send(promised));
        if promised.await == Ok(true) { for_ms } else { 0 }
    }

    /// Removes a member through the leader. `force` skips the check that a majority remains reachable.
    pub(crate) async fn remove(&self, id: i32, force: bool) -> Result<(), Error> {
        if self.status().is_some_and(|status| !status.voters.is_empty() && status.voters.get(id).is_none()) {
            return Err(Error::Members(format!("there is no member {id}")));
        }
        let (mut search, mut may_be_out) = (self.search(), false);
        loop {
            let removed = match search.next().await {
                Ok(Leader::Here) => self.remove_here(id, force).await,
                Ok(Leader::At(at)) => self.peers.remove(&at, id, force).await,
                Err(error) => return Err(if may_be_out { Error::Unknown } else { error }),
            };
            match removed {
                // Another member leads.
                Err(Error::NoLeader) => {}
                // Removal is idempotent, so retry.
                Err(Error::Unknown) => may_be_out = true,
                Err(_) if may_be_out => return Err(Error::Unknown),
                removed => return removed,
            }
        }
    }

    /// [`Self::remove`], if this member leads.
    pub(crate) async fn remove_here(&self, id: i32, force: bool) -> Result<(), Error> {
        let _alone = self.changing.lock().await;
        let voters = self.quorum()?.status().voters;
        if !self.leads() {
            return Err(Error::NoLeader);
        }
        let Some(voter) = voters.get(id).map(|voter| voter.key) else {
            // An earlier call whose response was lost removed it. Confirm that this member is still the
            // leader.
            return self.read_index_here().await.map(drop);
        };
        if !force {
            self.check_majority_without(id, &voters).await?;
        }
        let cluster_id = Some(self.cluster_id.clone());
        let request = Request::RemoveVoter(RemoveVoterRequest { cluster_id, voter });
        match self.exchange_here(request).await.map_err(|_| Error::Unknown)? {
            Response::RemoveVoter(ChangeResponse { error: Fault::None, .. }) => Ok(()),
            Response::RemoveVoter(ChangeResponse { error: Fault::VoterNotFound, message }) => {
                Err(Error::Members(message.unwrap_or_else(|| format!("there is no member {id}"))))
            }
            // An appended but uncommitted change gets the same errors as a rejected one, so the outcome is
            // unknown.
            _ => Err(Error::Unknown),
        }
    }

    /// Checks that the reachable members still form a majority without member `id`. Adding a member needs no
    /// such check, because it is reachable when it is added.
    async fn check_majority_without(&self, id: i32, voters: &VoterSet) -> Result<(), Error> {
        let mut probes = JoinSet::new();
        for voter in voters.iter().filter(|voter| ![id, self.id].contains(&voter.key.id)).cloned() {
            let peers = self.peers.clone();
            probes.spawn(async move {
                let result = match voter.endpoints.get(LISTENER) {
                    Some(at) => peers.identify(at).await.ok(),
                    None => None,
                };
                // A member with a different directory id is not the same voter.
                let directory = result.and_then(|result| Uuid::from_slice(&result.directory_id).ok());
                (directory.is_none() || directory != voter.key.directory).then_some(voter.key.id)
            });
        }
        let mut silent: Vec<i32> = probes.join_all().await.into_iter().flatten().collect();
        silent.sort_unstable();
        let left = voters.len() - 1;
        match left > 0 && left - silent.len() < left / 2 + 1 {
            true => Err(Error::NoMajority { id, left, silent }),
            false => Ok(()),
        }
    }
}

/// The retry state of a leader lookup, bounded by the member's timeout.
struct Retry<'a> {
    member: &'a Member,
    until: Instant,
    leader_changes: watch::Receiver<Leadership>,
    is_retry: bool,
}

impl Retry<'_> {
    /// Returns the current leader. On a retry, it first waits for a short backoff or a leader change.
    async fn next(&mut self) -> Result<Leader, Error> {
        loop {
            if std::mem::replace(&mut self.is_retry, true) {
                if Instant::now() >= self.until {
                    return Err(Error::NoLeader);
                }
                let _ = timeout(LEADER_LOOKUP_BACKOFF, self.leader_changes.changed()).await;
            }
            self.member.check_open()?;
            self.leader_changes.mark_unchanged();
            if let Some(leader) = self.member.leader() {
                return Ok(leader);
            }
        }
    }
}
