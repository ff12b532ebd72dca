//! gRPC on the operations port, with the same access rules as HTTP: health checks are public, and everything
//! else requires the same authentication as the JSON API.

use std::convert::Infallible;
use std::sync::Arc;

use hyper::body::Incoming;
use hyper::header::CONTENT_TYPE;
use hyper::http::request::Parts;
use hyper::{Request, Response, StatusCode};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::server::NamedService;
use tonic_health::pb::health_server::HealthServer;

use crate::api::ApiError;
use crate::auth::{AuthError, ConsoleUser, Peer};
use crate::guard;
use crate::messages::cluster_server::{Cluster, ClusterServer};
use crate::messages::{WatchRequest, WatchResponse};
use crate::route::Shared;
use crate::watch::{self, Watches};

mod health;

use health::Health;
pub(crate) use health::HealthWatches;

/// The descriptors of `proto/`, for reflection.
const DESCRIPTORS: &[u8] = include_bytes!("messages/descriptors.bin");

/// The maximum request size. All requests here are small.
const MAX_MESSAGE_BYTES: usize = 64 * 1024;

/// Returns whether a request is a gRPC call.
pub(crate) fn is_grpc(request: &Request<Incoming>) -> bool {
    request.version() == hyper::Version::HTTP_2
        && request
            .headers()
            .get(CONTENT_TYPE)
            .is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
}

/// Handles a gRPC call.
pub(crate) async fn handle(shared: &Arc<Shared>, request: Request<Incoming>, from: Peer) -> Response<Body> {
    let (mut head, body) = request.into_parts();
    let name = head.uri.path().split('/').nth(1).unwrap_or_default().to_owned();
    if name == HealthServer::<Health>::NAME {
        let health = HealthServer::new(Health(shared.clone(), from.address))
            .max_decoding_message_size(MAX_MESSAGE_BYTES);
        return call_service(health, Request::from_parts(head, body)).await;
    }
    match admit(shared, &head, from).await {
        Ok(caller) => drop(head.extensions.insert(caller)),
        Err(rejection) => return rejection.into_http(),
    }
    let request = Request::from_parts(head, body);
    let reflection = || {
        tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(DESCRIPTORS)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
    };
    let unreadable = |error: tonic_reflection::server::Error| Status::internal(error.to_string()).into_http();
    match name.as_str() {
        ClusterServer::<ClusterService>::NAME => {
            let cluster = ClusterServer::new(ClusterService(shared.clone()))
                .max_decoding_message_size(MAX_MESSAGE_BYTES);
            call_service(cluster, request).await
        }
        "grpc.reflection.v1.ServerReflection" => match reflection().build_v1() {
            Ok(service) => call_service(service.max_decoding_message_size(MAX_MESSAGE_BYTES), request).await,
            Err(error) => unreadable(error),
        },
        // Older clients use v1alpha.
        "grpc.reflection.v1alpha.ServerReflection" => match reflection().build_v1alpha() {
            Ok(service) => call_service(service.max_decoding_message_size(MAX_MESSAGE_BYTES), request).await,
            Err(error) => unreadable(error),
        },
        _ => Status::unimplemented(format!(
            "unknown service '{name}'; use server reflection to list the services"
        ))
        .into_http(),
    }
}

async fn call_service<S>(mut service: S, request: Request<Incoming>) -> Response<Body>
where
    S: Service<Request<Incoming>, Response = Response<Body>, Error = Infallible>,
{
    let Ok(response) = service.call(request).await;
    response
}

/// Checks the Host and Origin headers, then authenticates the caller.
async fn admit(shared: &Shared, head: &Parts, from: Peer) -> Result<Arc<ConsoleUser>, Status> {
    guard::check_host(head, &shared.names).map_err(|rejection| Status::permission_denied(rejection.why))?;
    shared.sessions.of(head, from).await.map_err(|auth_error| {
        let why = auth_error.to_string();
        match auth_error {
            AuthError::MissingCredentials | AuthError::InvalidCredentials => Status::unauthenticated(why),
            AuthError::RateLimited(_) => Status::resource_exhausted(why),
            AuthError::TlsRequired | AuthError::RestrictedHost(_) | AuthError::LocalOnly => {
                Status::permission_denied(why)
            }
            AuthError::NoSaslListener | AuthError::NotStarted | AuthError::ClusterUnavailable(_) => {
                Status::unavailable(why)
            }
        }
    })
}

impl From<ApiError> for Status {
    fn from(api_error: ApiError) -> Status {
        match api_error.status {
            StatusCode::FORBIDDEN => Status::permission_denied(api_error.why),
            StatusCode::NOT_IMPLEMENTED => Status::failed_precondition(api_error.why),
            StatusCode::TOO_MANY_REQUESTS => Status::resource_exhausted(api_error.why),
            _ => Status::unavailable(api_error.why),
        }
    }
}

/// The `Cluster` gRPC service.
struct ClusterService(Arc<Shared>);

#[tonic::async_trait]
impl Cluster for ClusterService {
    type WatchStream = ReceiverStream<Result<WatchResponse, Status>>;

    async fn watch(
        &self,
        request: tonic::Request<WatchRequest>,
    ) -> Result<tonic::Response<Self::WatchStream>, Status> {
        let caller = request.extensions().get::<Arc<ConsoleUser>>();
        let caller = caller.ok_or_else(|| Status::unauthenticated("the call is not authenticated"))?;
        let permit = self.0.permit()?;
        let seen = Watches::join(&self.0.node, caller).await?;
        Ok(tonic::Response::new(watch::stream_changes(seen, permit, Ok)))
    }
}

#[cfg(test)]
mod tests;
