//! A member's gRPC services: peers, clients, health checks and reflection.

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};

use ottla_raft::message::ApiVersionsResponse;
use ottla_raft::{Fault, Request as RaftRequest, Response as RaftResponse};
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tonic::body::Body;
use tonic::codegen::{BoxFuture, Service, http};
use tonic::server::NamedService;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Certificate, Identity, Server, ServerTlsConfig};
use tonic::{Code, Request, Response, Status};
use tonic_health::ServingStatus;
use tonic_health::server::{HealthReporter, HealthService};

use crate::bootstrap::VERSIONS;
use crate::convert::{address_to_wire, request_from_wire, response_to_wire};
use crate::member::Member;
use crate::messages as wire;
use crate::messages::peer_server::{Peer, PeerServer};
use crate::messages::raft_response::Body as ResponseBody;
use crate::messages::state_machine_server::{StateMachine, StateMachineServer};
use crate::network::WINDOW_BYTES;
use crate::peers::MAX_PEER_MESSAGE_BYTES;
use crate::{DESCRIPTORS, Error, LISTENER, Tls};

/// The maximum protobuf overhead around a command.
const ENVELOPE_BYTES: usize = 64;

/// All services of a member, before they listen.
pub(crate) struct Services {
    member: Arc<Member>,
    health: HealthReporter,
    server: Server,
    routes: Routes,
}

impl Services {
    /// Serves until `stop` is sent, or dropped.
    pub(crate) async fn serve(self, listener: TcpListener, stop: oneshot::Receiver<()>) {
        let watching = tokio::spawn(report_health(self.member, self.health));
        let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
        let stopped = async { _ = stop.await };
        if let Err(error) = self.server.serve_with_incoming_shutdown(self.routes, incoming, stopped).await {
            tracing::error!(%error, "the gRPC server failed");
        }
        watching.abort();
    }
}

/// Builds the services.
///
/// # Errors
/// An invalid certificate or key.
pub(crate) fn services(member: Arc<Member>, tls: Option<&Tls>) -> Result<Services, Error> {
    let failed = |error: &dyn std::fmt::Display| Error::Settings(format!("cannot serve gRPC: {error}"));
    // No stream limit: the command queue has its own bound and reports when it is full.
    let mut server = Server::builder()
        .max_concurrent_streams(u32::MAX)
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(2 * WINDOW_BYTES);
    if let Some(tls) = tls {
        let config = ServerTlsConfig::new()
            .identity(Identity::from_pem(&tls.certificate, &tls.key))
            .client_ca_root(Certificate::from_pem(&tls.authority));
        server = server.tls_config(config).map_err(|error| failed(&error))?;
    }
    let reflection = tonic_reflection::server::Builder::configure()
        .register_encoded_file_descriptor_set(DESCRIPTORS)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
        .build_v1()
        .map_err(|error| failed(&error))?;
    let health = HealthReporter::new();
    let health_service = HealthService::from_health_reporter(health.clone());
    let routes = routes(&member)
        .with(tonic_health::pb::health_server::HealthServer::new(health_service))
        .with(reflection);
    Ok(Services { member, health, server, routes })
}

/// Builds the routes of the peer and client services.
pub(crate) fn routes(member: &Arc<Member>) -> Routes {
    let largest = member.max_command_bytes + ENVELOPE_BYTES;
    Routes::default()
        .with(PeerServer::new(PeerService(member.clone())).max_decoding_message_size(MAX_PEER_MESSAGE_BYTES))
        .with(StateMachineServer::new(ClientService(member.clone())).max_decoding_message_size(largest))
        .with_size_limit_error(member.max_command_bytes)
}

/// Converts tonic's rejection of an oversized message into [`Error::TooLarge`]. Nothing else here returns
/// OUT_OF_RANGE.
fn too_large(status: &Status, limit: usize) -> Option<Error> {
    if status.code() != Code::OutOfRange {
        return None;
    }
    let message: usize = status.message().split(' ').find_map(|word| word.parse().ok()).unwrap_or(limit + 1);
    // A tag and a length are in front of the command.
    let mut sizes = (0..message).rev().take(ENVELOPE_BYTES);
    let size = sizes.find(|size| 1 + prost::length_delimiter_len(*size) + size == message);
    Some(Error::TooLarge { size: size.unwrap_or(message), limit })
}

/// Keeps the health service up to date: a member is SERVING while it knows a leader.
async fn report_health(member: Arc<Member>, health: HealthReporter) {
    let mut leader_changes = member.progress.leadership.subscribe();
    loop {
        let is_serving = leader_changes.borrow_and_update().leader.is_some();
        let status = if is_serving { ServingStatus::Serving } else { ServingStatus::NotServing };
        for service in ["", StateMachineServer::<ClientService>::NAME] {
            health.set_service_status(service, status).await;
        }
        if leader_changes.changed().await.is_err() {
            return;
        }
    }
}

type Route = Arc<dyn Fn(http::Request<Body>) -> BoxFuture<http::Response<Body>, Infallible> + Send + Sync>;

/// The services by name, which is the first path segment.
#[derive(Clone, Default)]
pub(crate) struct Routes(Vec<(&'static str, Route)>);

impl Routes {
    fn with<S>(mut self, service: S) -> Routes
    where
        S: Service<http::Request<Body>, Response = http::Response<Body>, Error = Infallible>,
        S: NamedService + Clone + Send + Sync + 'static,
        S::Future: Send + 'static,
    {
        // Generated tonic services are always ready.
        self.0.push((S::NAME, Arc::new(move |request| Box::pin(service.clone().call(request)))));
        self
    }

    /// Makes the last added service return [`Error::TooLarge`] for any message above its limit.
    fn with_size_limit_error(mut self, limit: usize) -> Routes {
        let Some((name, route)) = self.0.pop() else { return self };
        let wrapped: Route = Arc::new(move |request| {
            let response = route(request);
            Box::pin(async move {
                let Ok(response) = response.await;
                let rejection =
                    Status::from_header_map(response.headers()).and_then(|status| too_large(&status, limit));
                Ok::<_, Infallible>(
                    rejection.map_or(response, |rejection| Status::from(rejection).into_http()),
                )
            })
        });
        self.0.push((name, wrapped));
        self
    }
}

impl Service<http::Request<Body>> for Routes {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<http::Response<Body>, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let name = request.uri().path().split('/').nth(1).unwrap_or_default();
        match self.0.iter().find(|(known, _)| *known == name) {
            Some((_, route)) => route(request),
            None => {
                let rejection = Status::unimplemented(format!("there is no service '{name}' here"));
                Box::pin(async move { Ok(rejection.into_http()) })
            }
        }
    }
}

/// The service for other members.
struct PeerService(Arc<Member>);

#[tonic::async_trait]
impl Peer for PeerService {
    async fn identify(
        &self,
        _: Request<wire::IdentifyRequest>,
    ) -> Result<Response<wire::IdentifyResponse>, Status> {
        // A stopped member must not count as reachable.
        self.0.check_open()?;
        // The directory's content is unknown until the quorum is open.
        let status = self.0.status().ok_or(Error::NoLeader)?;
        // A stored vote proves nothing: the candidate may have lost its disk before anything was written.
        let founded = status.log_end > 0 || !status.voters.is_empty();
        Ok(Response::new(wire::IdentifyResponse {
            cluster_id: self.0.cluster_id.clone(),
            id: self.0.id,
            directory_id: self.0.directory_id.into_bytes().to_vec().into(),
            founded,
        }))
    }

    async fn exchange(
        &self,
        request: Request<wire::RaftRequest>,
    ) -> Result<Response<wire::RaftResponse>, Status> {
        let request = request_from_wire(request.into_inner())
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        let begun = match &request {
            RaftRequest::BeginQuorumEpoch(begin) => Some((begin.leader_id, begin.epoch)),
            _ => None,
        };
        let response = match request {
            RaftRequest::ApiVersions => {
                let kraft_versions = Some(VERSIONS);
                RaftResponse::ApiVersions(ApiVersionsResponse { error: Fault::None, kraft_versions })
            }
            request => self.0.exchange_here(request).await?,
        };
        let mut response = response_to_wire(response)
            .ok_or_else(|| Status::internal("this response type is not sent between members"))?;
        if let (Some((leader, epoch)), Some(ResponseBody::BeginEpoch(begin_epoch))) =
            (begun, &mut response.body)
            && response.error == 0
        {
            begin_epoch.promised_ms = self.0.promise(leader, epoch).await;
        }
        Ok(Response::new(response))
    }

    async fn read_index(
        &self,
        request: Request<wire::ReadIndexRequest>,
    ) -> Result<Response<wire::ReadIndexResponse>, Status> {
        if request.get_ref().cluster_id != self.0.cluster_id {
            return Err(Status::failed_precondition(format!("this is cluster '{}'", self.0.cluster_id)));
        }
        Ok(Response::new(wire::ReadIndexResponse { index: self.0.read_index_here().await? }))
    }
}

/// The service for clients, and for members that forward to the leader.
struct ClientService(Arc<Member>);

#[tonic::async_trait]
impl StateMachine for ClientService {
    async fn propose(
        &self,
        request: Request<wire::ProposeRequest>,
    ) -> Result<Response<wire::ProposeResponse>, Status> {
        let wire::ProposeRequest { command, forwarded } = request.into_inner();
        let answer = match forwarded {
            true => self.0.propose_here(command).await?,
            false => self.0.propose(command).await?,
        };
        Ok(Response::new(wire::ProposeResponse { answer }))
    }

    async fn query(
        &self,
        request: Request<wire::QueryRequest>,
    ) -> Result<Response<wire::QueryResponse>, Status> {
        self.0.catch_up().await?;
        let answer = (self.0.query)(&request.get_ref().query).ok_or(Error::NoQueries)?;
        Ok(Response::new(wire::QueryResponse { answer: answer.into() }))
    }

    async fn status(
        &self,
        _: Request<wire::StatusRequest>,
    ) -> Result<Response<wire::StatusResponse>, Status> {
        self.0.check_open()?;
        let status = self.0.status().ok_or(Error::NoLeader)?;
        let members = status.voters.iter().map(|voter| wire::Member {
            id: voter.key.id,
            at: voter.endpoints.get(LISTENER).map(address_to_wire),
        });
        Ok(Response::new(wire::StatusResponse {
            cluster_id: self.0.cluster_id.clone(),
            id: self.0.id,
            leader_id: status.leader.unwrap_or(-1),
            epoch: status.epoch,
            committed: status.high_watermark.max(0),
            applied: self.0.progress.applied.borrow().end,
            members: members.collect(),
        }))
    }

    async fn remove_member(
        &self,
        request: Request<wire::RemoveMemberRequest>,
    ) -> Result<Response<wire::RemoveMemberResponse>, Status> {
        let wire::RemoveMemberRequest { id, force, forwarded } = request.into_inner();
        match forwarded {
            true => self.0.remove_here(id, force).await?,
            false => self.0.remove(id, force).await?,
        }
        Ok(Response::new(wire::RemoveMemberResponse {}))
    }
}
