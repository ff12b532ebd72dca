//! Outbound calls to other members, and Raft's transport.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_quorum::{Handle, Transport};
use ottla_raft::message::FetchRequest;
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
use crate::network::{Connection, Network};

/// A fetch response has at least one batch, which can be up to 8 MiB.
pub(crate) const MAX_PEER_MESSAGE_BYTES: usize = 16 * 1024 * 1024;
/// How much later a follower may learn that a command is committed, if no other command follows.
const LINGER_MS: i32 = 1;

/// The two connections to each member. Raft has its own, so that it never queues behind commands.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum ConnectionKind {
    Raft,
    Commands,
}

/// The clients for the other members.
#[derive(Debug)]
pub(crate) struct Peers {
    cluster_id: String,
    network: Arc<dyn Network>,
    /// The timeout for Raft requests.
    timeout: Duration,
    connections: Mutex<HashMap<(HostPort, ConnectionKind), Connection>>,
    /// The last error for each address, cleared by the next success.
    last_errors: Mutex<BTreeMap<HostPort, String>>,
}

impl Peers {
    pub(crate) fn new(cluster_id: &str, network: Arc<dyn Network>, timeout: Duration) -> Arc<Peers> {
        Arc::new(Peers {
            cluster_id: cluster_id.to_owned(),
            network,
            timeout,
            connections: Mutex::default(),
            last_errors: Mutex::default(),
        })
    }

    fn connection(&self, at: &HostPort, kind: ConnectionKind) -> Result<Connection, Status> {
        let mut connections = self.connections.lock();
        let key = (at.clone(), kind);
        if let Some(connection) = connections.get(&key) {
            return Ok(connection.clone());
        }
        let connection = self.network.connection(at)?;
        connections.insert(key, connection.clone());
        Ok(connection)
    }

    fn raft(&self, at: &HostPort) -> Result<PeerClient<Connection>, Status> {
        Ok(PeerClient::new(self.connection(at, ConnectionKind::Raft)?)
            .max_decoding_message_size(MAX_PEER_MESSAGE_BYTES))
    }

    /// Records the outcome of a call for the metrics.
    fn record_outcome<T>(&self, at: &HostPort, outcome: Result<T, Status>) -> Result<T, Status> {
        match &outcome {
            Ok(_) => _ = self.last_errors.lock().remove(at),
            Err(status) => {
                let text = format!("{}: {}", status.code(), status.message());
                self.last_errors.lock().insert(at.clone(), text);
            }
        }
        outcome
    }

    /// Returns the last error for each address.
    pub(crate) fn last_errors(&self) -> BTreeMap<String, String> {
        let last_errors = self.last_errors.lock();
        last_errors.iter().map(|(at, error)| (format!("{}:{}", at.host, at.port), error.clone())).collect()
    }

    async fn with_timeout<T>(&self, call: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
        let late = |_| Err(Status::deadline_exceeded("the request timed out"));
        tokio::time::timeout(self.timeout, call).await.unwrap_or_else(late)
    }

    /// Sends a Raft request. Returns the response and the read lease that the peer granted, in milliseconds.
    pub(crate) async fn exchange(&self, at: &HostPort, request: Request) -> Result<(Response, i64), Status> {
        let request = request_to_wire(&self.cluster_id, request)
            .ok_or_else(|| Status::internal("this request type is not sent between members"))?;
        let mut client = self.raft(at)?;
        let result = self.with_timeout(client.exchange(request)).await;
        let result = result.and_then(|response| {
            let response = response.into_inner();
            let promised_ms = promised_ms(&response);
            let response =
                response_from_wire(response).map_err(|error| Status::data_loss(error.to_string()))?;
            Ok((response, promised_ms))
        });
        self.record_outcome(at, result)
    }

    /// Returns the identity of the member at this address.
    pub(crate) async fn identify(&self, at: &HostPort) -> Result<IdentifyResponse, Status> {
        let request = IdentifyRequest { cluster_id: self.cluster_id.clone() };
        let mut client = self.raft(at)?;
        let result = self.with_timeout(client.identify(request)).await.map(tonic::Response::into_inner);
        let result = result.and_then(|response| match response.cluster_id == self.cluster_id {
            true => Ok(response),
            false => {
                Err(Status::failed_precondition(format!("belongs to cluster '{}'", response.cluster_id)))
            }
        });
        self.record_outcome(at, result)
    }

    /// Gets the read index for a linearizable read from the leader.
    pub(crate) async fn read_index(&self, at: &HostPort) -> Result<i64, Error> {
        let request = ReadIndexRequest { cluster_id: self.cluster_id.clone() };
        let mut client = self.raft(at).map_err(|_| Error::NoLeader)?;
        // The request has no side effects, so any error can be retried on the next leader.
        match client.read_index(request).await {
            Ok(response) => Ok(response.into_inner().index),
            Err(_) => Err(Error::NoLeader),
        }
    }

    /// Forwards a command to the leader.
    pub(crate) async fn propose(&self, at: &HostPort, command: Bytes) -> Result<Bytes, Error> {
        let connection = self.connection(at, ConnectionKind::Commands).map_err(|_| Error::NoLeader)?;
        // The command's size was already checked, and the state machine's result has no limit.
        let mut client = StateMachineClient::new(connection).max_decoding_message_size(usize::MAX);
        match client.propose(ProposeRequest { command, forwarded: true }).await {
            Ok(response) => Ok(response.into_inner().answer),
            Err(status) => Err(failure(&status)),
        }
    }

    /// Forwards a member removal to the leader.
    pub(crate) async fn remove(&self, at: &HostPort, id: i32, force: bool) -> Result<(), Error> {
        let connection = self.connection(at, ConnectionKind::Commands).map_err(|_| Error::NoLeader)?;
        let request = RemoveMemberRequest { id, force, forwarded: true };
        match StateMachineClient::new(connection).remove_member(request).await {
            Ok(_) => Ok(()),
            Err(status) => Err(failure(&status)),
        }
    }

    /// Returns whether the peer has stopped. A broken connection is probed immediately, which detects a dead
    /// process within a millisecond instead of after a timeout.
    async fn is_gone(&self, at: &HostPort, status: &Status) -> bool {
        match Error::from_status(status) {
            Some(error) => matches!(error, Error::Stopped(_)),
            None => was_refused(status) || self.network.refuses(at).await,
        }
    }
}

/// Converts the failure of a forwarded change. Returns [`Error::NoLeader`] only if the change was definitely
/// not made.
fn failure(status: &Status) -> Error {
    match Error::from_status(status) {
        // The leader has stopped; another may be elected soon.
        Some(Error::Stopped(_)) => Error::NoLeader,
        Some(error) => error,
        None if was_refused(status) => Error::NoLeader,
        None => Error::Unknown,
    }
}

/// The quorum's gRPC transport.
pub(crate) struct GrpcTransport {
    peers: Arc<Peers>,
    runtime: tokio::runtime::Handle,
    quorum: Handle,
    /// Whether this member has been a voter since it started. If so, it does not rejoin after being removed.
    has_voted: bool,
    linger: Linger,
}

impl GrpcTransport {
    pub(crate) fn new(peers: Arc<Peers>, runtime: tokio::runtime::Handle, quorum: Handle) -> GrpcTransport {
        GrpcTransport { peers, runtime, quorum, has_voted: false, linger: Linger::default() }
    }
}

/// Lets the next records carry the high watermark of the previous ones.
///
/// A leader responds at once to a follower whose high watermark is stale (KIP-1166). With one writer, that doubles the
/// messages, and the next record finds no fetch waiting. So the first fetch after new records does not state its high watermark,
/// and waits only for [`LINGER_MS`]. Every response has the leader's high watermark.
#[derive(Default)]
struct Linger {
    /// The offset of the last fetch.
    offset: i64,
}

impl Linger {
    fn apply(&mut self, fetch: &mut FetchRequest) {
        let has_new_records = std::mem::replace(&mut self.offset, fetch.offset) != fetch.offset;
        if has_new_records && fetch.high_watermark < fetch.offset {
            fetch.high_watermark = i64::MAX;
            fetch.max_wait_ms = fetch.max_wait_ms.min(LINGER_MS);
        }
    }
}

impl Transport for GrpcTransport {
    fn send(&mut self, to: Destination, correlation: u64, mut request: Request) {
        if let Request::Fetch(fetch) = &mut request {
            self.linger.apply(fetch);
        }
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

#[cfg(test)]
mod tests {
    use ottla_raft::ReplicaKey;

    use super::*;

    #[test]
    fn only_the_first_fetch_after_uncommitted_records_lingers() {
        let mut linger = Linger::default();
        let mut send = |offset, high_watermark| {
            let mut fetch = FetchRequest {
                cluster_id: None,
                replica: ReplicaKey::new(2, uuid::Uuid::nil()),
                epoch: 1,
                offset,
                last_epoch: 1,
                high_watermark,
                max_wait_ms: 250,
                max_bytes: 1,
            };
            linger.apply(&mut fetch);
            (fetch.high_watermark, fetch.max_wait_ms)
        };
        assert_eq!(send(5, 4), (i64::MAX, LINGER_MS));
        assert_eq!(send(5, 4), (4, 250), "records that cannot be committed must not cause polling");
        assert_eq!(send(6, 6), (6, 250));
    }
}
