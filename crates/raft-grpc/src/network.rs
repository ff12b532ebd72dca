//! Connections to other members: TCP, or a simulated network.

use std::fmt;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use ottla_raft::HostPort;
use tokio::net::TcpStream;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{BoxFuture, Service, StdError, http};
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint, Identity};

use crate::Tls;

/// The HTTP/2 flow control window, large enough that a batch need not wait for an acknowledgement.
pub(crate) const WINDOW_BYTES: u32 = 4 * 1024 * 1024;

type Call = dyn Fn(http::Request<Body>) -> BoxFuture<http::Response<Body>, StdError> + Send + Sync;

/// A connection to one member, shared by concurrent calls.
#[derive(Clone)]
pub(crate) struct Connection(Arc<Call>);

impl Connection {
    pub(crate) fn new<F>(call: impl Fn(http::Request<Body>) -> F + Send + Sync + 'static) -> Connection
    where
        F: Future<Output = Result<http::Response<Body>, StdError>> + Send + 'static,
    {
        Connection(Arc::new(move |request| Box::pin(call(request))))
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Connection")
    }
}

impl Service<http::Request<Body>> for Connection {
    type Response = http::Response<Body>;
    type Error = StdError;
    type Future = BoxFuture<http::Response<Body>, StdError>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), StdError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        (self.0)(request)
    }
}

/// A source of connections to members.
#[tonic::async_trait]
pub(crate) trait Network: fmt::Debug + Send + Sync {
    /// Creates a new, lazy connection to this address. Must be called on the runtime, where the connection
    /// runs as a task.
    fn connection(&self, at: &HostPort) -> Result<Connection, Status>;

    /// Returns whether the address refuses connections.
    async fn refuses(&self, at: &HostPort) -> bool;
}

/// HTTP/2 connections over TCP, opened on first use.
#[derive(Debug)]
pub(crate) struct Tcp {
    pub(crate) tls: Option<ClientTlsConfig>,
    /// The connect timeout and the keepalive interval.
    pub(crate) timeout: Duration,
}

#[tonic::async_trait]
impl Network for Tcp {
    fn connection(&self, at: &HostPort) -> Result<Connection, Status> {
        let endpoint = endpoint(at, self.tls.as_ref(), self.timeout);
        let channel = endpoint.map_err(|error| Status::invalid_argument(error.to_string()))?.connect_lazy();
        Ok(Connection::new(move |request| {
            let mut channel = channel.clone();
            async move {
                poll_fn(|context| channel.poll_ready(context)).await?;
                Ok::<_, StdError>(channel.call(request).await?)
            }
        }))
    }

    async fn refuses(&self, at: &HostPort) -> bool {
        let refused = |error: std::io::Error| error.kind() == std::io::ErrorKind::ConnectionRefused;
        TcpStream::connect((at.host.as_str(), at.port)).await.is_err_and(refused)
    }
}

/// Builds the client's TLS configuration: its certificate and the trusted CA.
pub(crate) fn client_tls(tls: &Tls) -> ClientTlsConfig {
    ClientTlsConfig::new()
        .ca_certificate(Certificate::from_pem(&tls.authority))
        .identity(Identity::from_pem(&tls.certificate, &tls.key))
}

/// Builds the gRPC endpoint for an address, without connecting.
pub(crate) fn endpoint(
    at: &HostPort,
    tls: Option<&ClientTlsConfig>,
    timeout: Duration,
) -> Result<Endpoint, tonic::transport::Error> {
    let scheme = if tls.is_some() { "https" } else { "http" };
    let endpoint = Endpoint::from_shared(format!("{scheme}://{}:{}", at.host, at.port))?
        .connect_timeout(timeout)
        .tcp_nodelay(true)
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(2 * WINDOW_BYTES)
        // Keepalives detect a silent host while a call is waiting for it.
        .http2_keep_alive_interval(timeout)
        .keep_alive_timeout(timeout);
    match tls {
        Some(tls) => endpoint.tls_config(tls.clone()),
        None => Ok(endpoint),
    }
}
