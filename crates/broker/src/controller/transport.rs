//! The Raft transport: sends the quorum's requests to other controllers (Kafka's `KafkaNetworkChannel`).
//!
//! One thread owns all connections. The quorum thread only queues a request, and gets the response or failure through
//! [`Handle::response`]. A broken connection is followed by an immediate reconnect, so a dead process is detected
//! within milliseconds instead of by a timeout.

mod peer_states;
mod wire;

use std::collections::HashMap;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use ottla_client::{Backoff, CallError, Connection, Options, Peer, Peers, Security};
use ottla_config::NodeConfig;
use ottla_protocol::ApiKey;
use ottla_protocol::messages::{
    AddRaftVoterRequest, BeginQuorumEpochRequest, EndQuorumEpochRequest, FetchRequest, FetchSnapshotRequest,
    RemoveRaftVoterRequest, UpdateRaftVoterRequest, UpdateRaftVoterResponse, VoteRequest,
};
use ottla_protocol::wire::{Message, Request as WireRequest};
use ottla_quorum::{Handle, Transport};
use ottla_raft::{Destination, Fault, ReplicaKey, Request, Response, message};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tracing::debug;

use super::ControllerMetrics;
use super::versions::incompatibility;
use crate::config::connections;
use crate::start_error::StartError;
use peer_states::ConnectionLogger;
pub(super) use peer_states::PeerStates;

/// The response size limit. A response may exceed the requested size by one batch.
const MAX_FRAME_BYTES: usize = 100 << 20;

/// The reconnect backoff, in addition to Raft's own retry backoff.
const PAUSE: Backoff = Backoff { first: Duration::from_millis(10), most: Duration::from_millis(100) };

struct Outbound {
    to: Destination,
    correlation: u64,
    request: Request,
}

/// The quorum's end of the request queue. Dropping it stops the sender thread.
pub(super) struct Wire(mpsc::UnboundedSender<Outbound>);

impl Transport for Wire {
    fn send(&mut self, to: Destination, correlation: u64, request: Request) {
        // The receiver outlives this sender.
        let _ = self.0.send(Outbound { to, correlation, request });
    }
}

/// The receiving end of the request queue, before its thread starts.
pub(super) struct Sender {
    inbox: mpsc::UnboundedReceiver<Outbound>,
    options: Options,
    security: Security,
    logger: ConnectionLogger,
    metrics: Arc<ControllerMetrics>,
}

/// Creates both ends of the request queue.
pub(super) fn channel(
    config: &NodeConfig,
    security: Security,
    metrics: Arc<ControllerMetrics>,
) -> (Wire, Sender) {
    let (outbox, inbox) = mpsc::unbounded_channel();
    let options = Options { max_frame_bytes: MAX_FRAME_BYTES, ..connections::voter(config) };
    (Wire(outbox), Sender { inbox, options, security, logger: ConnectionLogger::new(config), metrics })
}

impl Sender {
    /// Returns the connection states of the other controllers.
    pub(super) fn peers(&self) -> PeerStates {
        self.logger.peers()
    }

    /// Starts the sender thread, which reports to `quorum` and exits with it. `beside` is spawned on the same
    /// runtime.
    pub(super) fn start(
        self,
        quorum: Handle,
        beside: impl Future<Output = ()> + Send + 'static,
    ) -> Result<JoinHandle<()>, StartError> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_io()
            .enable_time()
            .build()
            .map_err(StartError::Thread)?;
        runtime.spawn(beside);
        let run = move || {
            runtime.block_on(self.run(quorum));
            // Do not wait for a pending DNS lookup.
            runtime.shutdown_background();
        };
        std::thread::Builder::new().name("raft-sender".into()).spawn(run).map_err(StartError::Thread)
    }

    async fn run(mut self, quorum: Handle) {
        let logger = self.logger;
        let states = logger.peers();
        let caller = Caller {
            timeout: self.options.request_timeout,
            metrics: self.metrics,
            fetched_over: Arc::default(),
        };
        let way = (self.options, self.security);
        let peers = Peers::secured(way, PAUSE, || 0, move |peer, event| logger.log(peer, event));
        let (peers, quorum) = (Arc::new(peers), Arc::new(quorum));
        while let Some(outbound) = self.inbox.recv().await {
            tokio::spawn(deliver(peers.clone(), quorum.clone(), states.clone(), caller.clone(), outbound));
        }
    }
}

async fn deliver(
    peers: Arc<Peers>,
    quorum: Arc<Handle>,
    states: PeerStates,
    caller: Caller,
    outbound: Outbound,
) {
    let Outbound { to, correlation, request } = outbound;
    let peer = Peer { id: to.id, host: to.at.host, port: to.at.port };
    let connection = match peers.connection(&peer).await {
        Ok(connection) => connection,
        Err(error) => {
            quorum.response(correlation, None);
            if error.is_refused() {
                quorum.peer_refused(peer.id);
            }
            return;
        }
    };
    if let Request::Fetch(fetch) = &request
        && caller.is_reconnected(&peer, &connection)
        && fetch.replica.id >= 0
        && fetch.offset > 0
    {
        return quorum.response(correlation, None);
    }
    match exchange(&caller, &connection, request).await {
        Ok(response) => {
            if let Some(Response::Fetch(fetch)) = &response
                && fetch.error.is_none()
                && fetch.high_watermark > 0
            {
                states.note_high_watermark(fetch.high_watermark);
            }
            quorum.response(correlation, response);
        }
        Err(error) => {
            debug!("request to controller {} at {}:{} failed: {error}", peer.id, peer.host, peer.port);
            incompatibility("a Raft request", &peer, &error);
            quorum.response(correlation, None);
            match error {
                CallError::Closed(_) => probe(&peers, &quorum, &peer).await,
                // Drop the connection after a timeout or a malformed response.
                CallError::Timeout(_) | CallError::Decode(_) => peers.forget(&peer),
                _ => {}
            }
        }
    }
}

/// Reconnects after a broken connection, and tells the quorum if the peer refuses.
async fn probe(peers: &Peers, quorum: &Handle, peer: &Peer) {
    if let Err(error) = peers.connection(peer).await
        && error.is_refused()
    {
        quorum.peer_refused(peer.id);
    }
}

/// Returns the leader that a controller knows, and its epoch.
///
/// A Fetch in epoch 0 is always rejected, with the current leader. Unlike DescribeQuorum, it checks the cluster id, and needs no
/// further ACL.
pub(super) async fn known_leader(to: &Connection, cluster_id: &str) -> Option<(i32, i32)> {
    let fetch = message::FetchRequest {
        cluster_id: Some(cluster_id.to_owned()),
        replica: ReplicaKey { id: -1, directory: None },
        epoch: 0,
        offset: 0,
        last_epoch: 0,
        high_watermark: -1,
        max_wait_ms: 0,
        max_bytes: 1,
    };
    let version = to.version_of::<FetchRequest>().ok()?;
    match wire::fetched(to.call_at(version, &wire::fetch(&fetch, version)).await.ok()?)? {
        Response::Fetch(response) => Some((response.leader.id?, response.leader.epoch)),
        _ => None,
    }
}

/// Sends one request. Returns `None` if the response lacks the metadata partition.
async fn exchange(caller: &Caller, to: &Connection, request: Request) -> Result<Option<Response>, CallError> {
    Ok(match request {
        Request::Vote(vote) => {
            let version = to.version_of::<VoteRequest>()?;
            match wire::vote(&vote, version) {
                Some(request) => wire::voted(caller.call(to, version, &request).await?),
                // The peer does not support pre-votes.
                None => Some(Response::Refused(Fault::UnsupportedVersion)),
            }
        }
        Request::BeginQuorumEpoch(begin) => {
            let version = to.version_of::<BeginQuorumEpochRequest>()?;
            wire::began(caller.call(to, version, &wire::begin_epoch(&begin, version)).await?)
        }
        Request::EndQuorumEpoch(end) => {
            let version = to.version_of::<EndQuorumEpochRequest>()?;
            wire::ended(caller.call(to, version, &wire::end_epoch(&end, version)).await?)
        }
        Request::Fetch(fetch) => {
            let version = to.version_of::<FetchRequest>()?;
            wire::fetched(caller.call(to, version, &wire::fetch(&fetch, version)).await?)
        }
        Request::FetchSnapshot(fetch) => {
            let version = to.version_of::<FetchSnapshotRequest>()?;
            wire::fetched_snapshot(caller.call(to, version, &wire::fetch_snapshot(&fetch, version)).await?)
        }
        Request::AddVoter(add) => {
            let version = to.version_of::<AddRaftVoterRequest>()?;
            Some(wire::added(caller.call(to, version, &wire::add_voter(&add, version)).await?))
        }
        Request::RemoveVoter(remove) => {
            let version = to.version_of::<RemoveRaftVoterRequest>()?;
            Some(wire::removed(caller.call(to, version, &wire::remove_voter(&remove)).await?))
        }
        Request::UpdateVoter(update) => {
            let Ok(version) = to.version_of::<UpdateRaftVoterRequest>() else {
                // The leader is older than Kafka 3.9. This stops the voter from repeating the request.
                let error_code = Fault::UnsupportedVersion.code();
                return Ok(Some(wire::updated(UpdateRaftVoterResponse { error_code, ..Default::default() })));
            };
            Some(wire::updated(caller.call(to, version, &wire::update_voter(&update)).await?))
        }
        Request::ApiVersions => Some(wire::versions(&to.versions().answer)),
        Request::DescribeQuorum => unreachable!("RAFT-WIRE-1 raft serves DescribeQuorum, but never sends it"),
    })
}

/// Sends requests and counts them.
#[derive(Clone)]
struct Caller {
    timeout: Duration,
    metrics: Arc<ControllerMetrics>,
    /// The connection of the last Fetch to each peer, unless it is known to be closed.
    fetched_over: Arc<Mutex<HashMap<Peer, Connection>>>,
}

impl Caller {
    /// Records the connection of a Fetch. Returns whether it is not that of the last one.
    fn is_reconnected(&self, peer: &Peer, connection: &Connection) -> bool {
        let mut fetched_over = self.fetched_over.lock();
        fetched_over.retain(|_, connection| !connection.is_closed());
        fetched_over.insert(peer.clone(), connection.clone()).is_none()
    }

    async fn call<R: WireRequest>(
        &self,
        to: &Connection,
        version: i16,
        request: &R,
    ) -> Result<R::Response, CallError> {
        let api = ApiKey::from_i16(R::KEY).expect("RAFT-WIRE-2 every request has an API key");
        let body = request.to_vec(version)?;
        self.metrics.raft_requests.add(1);
        self.metrics.raft_bytes_out.add(body.len() as u64);
        let response = to.call_raw(api, version, body.into(), self.timeout).await?;
        self.metrics.raft_responses.add(1);
        self.metrics.raft_bytes_in.add(response.len() as u64);
        Ok(R::Response::decode_sharing(&response, version)?)
    }
}
