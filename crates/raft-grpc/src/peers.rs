//! What this member asks the others, and Raft's way out.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_quorum::{Handle, Transport};
use ottla_raft::{Destination, HostPort, Request, Response};
use parking_lot::Mutex;
use tonic::Status;

use crate::Error;
use crate::convert::{promised_ms, request_to_wire, response_from_wire};
use crate::error::was_refused;
use crate::messages::peer_client::PeerClient;
use crate::messages::state_machine_client::StateMachineClient;
use crate::messages::{
    IdentifyRequest, IdentifyResponse, ProposeRequest, ReadIndexRequest, RemoveMemberRequest,
};
use crate::network::{Network, Way};

/// A fetch answers with at least one batch, and a batch has at most 8 MiB.
pub(crate) const MAX_PEER_MESSAGE_BYTES: usize = 16 * 1024 * 1024;

/// Raft has a connection of its own to each member: it never waits behind commands.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Lane {
    Raft,
    Commands,
}

/// The other members.
#[derive(Debug)]
pub(crate) struct Peers {
    cluster_id: String,
    network: Arc<dyn Network>,
    /// For an answer to Raft.
    timeout: Duration,
    ways: Mutex<HashMap<(HostPort, Lane), Way>>,
    /// What went wrong last with each address, until something goes well there.
    troubles: Mutex<BTreeMap<HostPort, String>>,
}

impl Peers {
    pub(crate) fn new(cluster_id: &str, network: Arc<dyn Network>, timeout: Duration) -> Arc<Peers> {
        Arc::new(Peers {
            cluster_id: cluster_id.to_owned(),
            network,
            timeout,
            ways: Mutex::default(),
            troubles: Mutex::default(),
        })
    }

    fn way(&self, at: &HostPort, lane: Lane) -> Result<Way, Status> {
        let mut ways = self.ways.lock();
        let key = (at.clone(), lane);
        if let Some(way) = ways.get(&key) {
            return Ok(way.clone());
        }
        let way = self.network.way(at)?;
        ways.insert(key, way.clone());
        Ok(way)
    }

    fn raft(&self, at: &HostPort) -> Result<PeerClient<Way>, Status> {
        Ok(PeerClient::new(self.way(at, Lane::Raft)?).max_decoding_message_size(MAX_PEER_MESSAGE_BYTES))
    }

    /// Remembers what went wrong, for who looks at the metrics.
    fn noted<T>(&self, at: &HostPort, outcome: Result<T, Status>) -> Result<T, Status> {
        match &outcome {
            Ok(_) => _ = self.troubles.lock().remove(at),
            Err(status) => {
                let text = format!("{}: {}", status.code(), status.message());
                self.troubles.lock().insert(at.clone(), text);
            }
        }
        outcome
    }

    /// What went wrong last, by address.
    pub(crate) fn troubles(&self) -> BTreeMap<String, String> {
        let troubles = self.troubles.lock();
        troubles.iter().map(|(at, what)| (format!("{}:{}", at.host, at.port), what.clone())).collect()
    }

    async fn in_time<T>(&self, call: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
        let late = |_| Err(Status::deadline_exceeded("no answer in time"));
        tokio::time::timeout(self.timeout, call).await.unwrap_or_else(late)
    }

    /// One of Raft's requests. With the answer comes for how many milliseconds the other one has promised to elect nobody
    /// but this member.
    pub(crate) async fn exchange(&self, at: &HostPort, request: Request) -> Result<(Response, i64), Status> {
        let request = request_to_wire(&self.cluster_id, request)
            .ok_or_else(|| Status::internal("members do not ask each other this"))?;
        let mut client = self.raft(at)?;
        let answered = self.in_time(client.exchange(request)).await;
        let answered = answered.and_then(|answer| {
            let answer = answer.into_inner();
            let promised_ms = promised_ms(&answer);
            let response =
                response_from_wire(answer).map_err(|error| Status::data_loss(error.to_string()))?;
            Ok((response, promised_ms))
        });
        self.noted(at, answered)
    }

    /// Who is at this address?
    pub(crate) async fn identify(&self, at: &HostPort) -> Result<IdentifyResponse, Status> {
        let request = IdentifyRequest { cluster_id: self.cluster_id.clone() };
        let mut client = self.raft(at)?;
        let answered = self.in_time(client.identify(request)).await.map(tonic::Response::into_inner);
        let answered = answered.and_then(|answer| match answer.cluster_id == self.cluster_id {
            true => Ok(answer),
            false => Err(Status::failed_precondition(format!("belongs to cluster '{}'", answer.cluster_id))),
        });
        self.noted(at, answered)
    }

    /// Up to where a linearizable read needs the log, as its leader says.
    pub(crate) async fn read_index(&self, at: &HostPort) -> Result<i64, Error> {
        let request = ReadIndexRequest { cluster_id: self.cluster_id.clone() };
        let mut client = self.raft(at).map_err(|_| Error::NoLeader)?;
        // Whatever went wrong, nothing was changed by it: the next leader may be asked.
        match client.read_index(request).await {
            Ok(answer) => Ok(answer.into_inner().index),
            Err(_) => Err(Error::NoLeader),
        }
    }

    /// Hands a command to the leader.
    pub(crate) async fn propose(&self, at: &HostPort, command: Bytes) -> Result<Bytes, Error> {
        let way = self.way(at, Lane::Commands).map_err(|_| Error::NoLeader)?;
        // Its size was looked at already; the answer is as large as the state machine makes it.
        let mut client = StateMachineClient::new(way).max_decoding_message_size(usize::MAX);
        match client.propose(ProposeRequest { command, forwarded: true }).await {
            Ok(answer) => Ok(answer.into_inner().answer),
            Err(status) => Err(failure(&status)),
        }
    }

    /// Has the leader take a member out.
    pub(crate) async fn remove(&self, at: &HostPort, id: i32, force: bool) -> Result<(), Error> {
        let way = self.way(at, Lane::Commands).map_err(|_| Error::NoLeader)?;
        let request = RemoveMemberRequest { id, force, forwarded: true };
        match StateMachineClient::new(way).remove_member(request).await {
            Ok(_) => Ok(()),
            Err(status) => Err(failure(&status)),
        }
    }

    /// Does nobody take part there any more? Where a connection broke, it is asked at once: a process that is gone is then
    /// known within a millisecond, not after a timeout.
    async fn is_gone(&self, at: &HostPort, status: &Status) -> bool {
        match Error::from_status(status) {
            Some(error) => matches!(error, Error::Stopped(_)),
            None => was_refused(status) || self.network.refuses(at).await,
        }
    }
}

/// What became of a change that was handed to the leader: [`Error::NoLeader`] only if it surely was not made.
fn failure(status: &Status) -> Error {
    match Error::from_status(status) {
        // That one has; another may lead soon.
        Some(Error::Stopped(_)) => Error::NoLeader,
        Some(error) => error,
        None if was_refused(status) => Error::NoLeader,
        None => Error::Unknown,
    }
}

/// The quorum's way out.
pub(crate) struct Wire {
    pub(crate) peers: Arc<Peers>,
    pub(crate) runtime: tokio::runtime::Handle,
    pub(crate) quorum: Handle,
    /// Since this member was started. One that was taken out does not ask to be let in again.
    pub(crate) has_voted: bool,
}

impl Transport for Wire {
    fn send(&mut self, to: Destination, correlation: u64, request: Request) {
        self.has_voted = self.has_voted || self.quorum.status().is_voter;
        if self.has_voted && matches!(request, Request::AddVoter(_)) {
            return self.quorum.response(correlation, None);
        }
        let (peers, quorum) = (self.peers.clone(), self.quorum.clone());
        self.runtime.spawn(async move {
            match peers.exchange(&to.at, request).await {
                Ok((response, promised_ms)) => {
                    if promised_ms > 0 {
                        quorum.promised(correlation, promised_ms);
                    }
                    quorum.response(correlation, Some(response));
                }
                Err(status) => {
                    quorum.response(correlation, None);
                    if peers.is_gone(&to.at, &status).await {
                        quorum.peer_refused(to.id);
                    }
                }
            }
        });
    }
}
