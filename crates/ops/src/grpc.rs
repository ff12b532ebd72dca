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

use crate::api::Problem;
use crate::guard;
use crate::messages::cluster_server::{Cluster, ClusterServer};
use crate::messages::{WatchRequest, WatchResponse};
use crate::route::Shared;
use crate::visitors::{Peer, Stranger, Visitor};
use crate::watch::{self, Watches};

mod health;

use health::Health;

/// The descriptors of `proto/`, for reflection.
const DESCRIPTORS: &[u8] = include_bytes!("messages/descriptors.bin");

/// The maximum request size. All requests here are small.
const MOST_BYTES: usize = 64 * 1024;

/// Returns whether a request is a gRPC call.
pub(crate) fn is_asked(request: &Request<Incoming>) -> bool {
    request.version() == hyper::Version::HTTP_2
        && request
            .headers()
            .get(CONTENT_TYPE)
            .is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
}

/// Handles a gRPC call.
pub(crate) async fn answer(shared: &Arc<Shared>, request: Request<Incoming>, from: Peer) -> Response<Body> {
    let (mut head, body) = request.into_parts();
    let name = head.uri.path().split('/').nth(1).unwrap_or_default().to_owned();
    if name == HealthServer::<Health>::NAME {
        let health = HealthServer::new(Health(shared.clone())).max_decoding_message_size(MOST_BYTES);
        return answered(health, Request::from_parts(head, body)).await;
    }
    match admitted(shared, &head, from).await {
        Ok(visitor) => drop(head.extensions.insert(visitor)),
        Err(refused) => return refused.into_http(),
    }
    let request = Request::from_parts(head, body);
    let reflection = || {
        tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(DESCRIPTORS)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
    };
    let unreadable = |error: tonic_reflection::server::Error| Status::internal(error.to_string()).into_http();
    match name.as_str() {
        ClusterServer::<Watched>::NAME => {
            let cluster = ClusterServer::new(Watched(shared.clone())).max_decoding_message_size(MOST_BYTES);
            answered(cluster, request).await
        }
        "grpc.reflection.v1.ServerReflection" => match reflection().build_v1() {
            Ok(service) => answered(service.max_decoding_message_size(MOST_BYTES), request).await,
            Err(error) => unreadable(error),
        },
        // Older clients use v1alpha.
        "grpc.reflection.v1alpha.ServerReflection" => match reflection().build_v1alpha() {
            Ok(service) => answered(service.max_decoding_message_size(MOST_BYTES), request).await,
            Err(error) => unreadable(error),
        },
        _ => Status::unimplemented(format!(
            "unknown service '{name}'; use server reflection to list the services"
        ))
        .into_http(),
    }
}

async fn answered<S>(mut service: S, request: Request<Incoming>) -> Response<Body>
where
    S: Service<Request<Incoming>, Response = Response<Body>, Error = Infallible>,
{
    let Ok(answer) = service.call(request).await;
    answer
}

/// Checks the Host and Origin headers, then authenticates the caller.
async fn admitted(shared: &Shared, head: &Parts, from: Peer) -> Result<Arc<Visitor>, Status> {
    guard::check_host(head, &shared.names).map_err(|refused| Status::permission_denied(refused.why))?;
    shared.visitors.of(head, from).await.map_err(|stranger| {
        let why = stranger.to_string();
        match stranger {
            Stranger::Unnamed | Stranger::Denied => Status::unauthenticated(why),
            Stranger::Wait(_) => Status::resource_exhausted(why),
            Stranger::Overheard | Stranger::RestrictedHost(_) => Status::permission_denied(why),
            Stranger::NoDoor | Stranger::Early | Stranger::Trouble(_) => Status::unavailable(why),
        }
    })
}

impl From<Problem> for Status {
    fn from(problem: Problem) -> Status {
        match problem.status {
            StatusCode::FORBIDDEN => Status::permission_denied(problem.why),
            StatusCode::NOT_IMPLEMENTED => Status::failed_precondition(problem.why),
            StatusCode::TOO_MANY_REQUESTS => Status::resource_exhausted(problem.why),
            _ => Status::unavailable(problem.why),
        }
    }
}

/// The `Cluster` gRPC service.
struct Watched(Arc<Shared>);

#[tonic::async_trait]
impl Cluster for Watched {
    type WatchStream = ReceiverStream<Result<WatchResponse, Status>>;

    async fn watch(
        &self,
        request: tonic::Request<WatchRequest>,
    ) -> Result<tonic::Response<Self::WatchStream>, Status> {
        let visitor = request.extensions().get::<Arc<Visitor>>();
        let visitor = visitor.ok_or_else(|| Status::unauthenticated("the call is not authenticated"))?;
        let place = self.0.place()?;
        let seen = Watches::join(&self.0.node, visitor).await?;
        Ok(tonic::Response::new(watch::tell(seen, place, Ok)))
    }
}

#[cfg(test)]
mod tests;
