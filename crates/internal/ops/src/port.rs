//! The operations port's socket and connections. They run on a dedicated thread, with bounded resources.

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

use hyper::body::Incoming;
use hyper::header::CONTENT_TYPE;
use hyper::{Request, Response};
use ottla_http::{Activity, Connections, HostNames, Limits, Protocol, ServerThread, Watch};
use ottla_security::jvm::SystemProperties;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tonic::body::Body;
use tracing::{debug, warn};

use crate::auth::Peer;
use crate::grpc;
use crate::observed::LocalNode;
use crate::response::JSON_LINES;
use crate::route::{self, Shared};

/// The most open connections. One more closes the least important of them.
const CONNECTIONS: usize = 256;
/// The most connections that wait to be accepted.
const BACKLOG: i32 = 1024;
/// The timeout for reading request headers, which is also the idle timeout.
/// Unit tests use a longer one, so that a busy machine cannot trigger it.
const HEADER_TIMEOUT: Duration = Duration::from_secs(if cfg!(test) { 120 } else { 15 });
const LIMITS: Limits = Limits {
    head_bytes: 16 << 10,
    setup: HEADER_TIMEOUT,
    idle: HEADER_TIMEOUT,
    lifetime: Some(Duration::from_secs(120)),
    allows_half_close: false,
};
/// The ALPN identifier of HTTP/2.
const HTTP2: &[u8] = b"h2";
/// The most threads for name lookups and record scans. They start on demand and end when idle.
const BLOCKING_THREADS: usize = 4;

/// A listening socket that is not being served yet. Pass it to [`Ops::start`].
#[derive(Debug)]
pub struct Bound(TcpListener, SocketAddr);

impl Bound {
    /// Binds the first address that is free. Like a Kafka listener, `0.0.0.0` also accepts IPv6.
    ///
    /// # Errors
    /// Returns the error of the last address if none can be bound.
    pub fn first_of(addresses: impl IntoIterator<Item = SocketAddr>) -> io::Result<Bound> {
        let mut last = io::Error::from(io::ErrorKind::AddrNotAvailable);
        let dual_stack = SystemProperties::read(&|name| std::env::var(name).ok()).is_dual_stack();
        for address in addresses {
            match ottla_platform::listen(address, BACKLOG, dual_stack) {
                Ok((socket, address)) => return Ok(Bound(socket, address)),
                Err(error) => last = error,
            }
        }
        Err(last)
    }
}

/// A running operations port. Dropping it stops the server and joins its thread.
#[derive(Debug)]
pub struct Ops {
    address: SocketAddr,
    _thread: ServerThread,
}

impl Ops {
    /// Starts serving on a new thread. `names` are the host names accepted in the Host header, in addition to
    /// IP addresses and `localhost`.
    ///
    /// # Errors
    /// Fails if the thread or its runtime cannot be created.
    pub fn start(
        bound: Bound,
        names: impl IntoIterator<Item = String>,
        node: Arc<dyn LocalNode>,
    ) -> io::Result<Ops> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_io()
            .enable_time()
            .max_blocking_threads(BLOCKING_THREADS)
            .build()?;
        let shared = Shared::new(HostNames::new(names), node);
        let Bound(socket, address) = bound;
        Ok(Ops { address, _thread: ServerThread::spawn("ops", runtime, accept(socket, shared))? })
    }

    /// Returns the bound address.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

async fn accept(socket: TcpListener, shared: Arc<Shared>) {
    let socket = match tokio::net::TcpListener::from_std(socket) {
        Ok(socket) => socket,
        Err(error) => return warn!("failed to serve the operations port: {error}"),
    };
    let mut connections = Connections::new(CONNECTIONS);
    loop {
        let report = |error| debug!("failed to accept a connection on the operations port: {error}");
        let (stream, peer) = ottla_http::accept(&socket, report).await;
        connections.spawn(peer.ip(), |activity| serve(stream, shared.clone(), activity));
    }
}

async fn serve(stream: TcpStream, shared: Arc<Shared>, activity: Arc<Activity>) {
    let Ok(address) = stream.peer_addr().map(|peer| peer.ip().to_canonical()) else { return };
    let Ok(Ok(protocol)) = timeout(HEADER_TIMEOUT, Protocol::of(&stream)).await else { return };
    let from = |is_encrypted| Peer { address, is_encrypted };
    match shared.node.tls() {
        Some(tls) if protocol == Protocol::Tls => {
            match timeout(HEADER_TIMEOUT, tls_acceptor(&tls).accept(stream)).await {
                Ok(Ok(stream)) => {
                    let is_http2 = stream.get_ref().1.alpn_protocol() == Some(HTTP2);
                    serve_http(stream, is_http2, shared, from(true), activity).await;
                }
                Ok(Err(error)) => debug!("TLS handshake failed on the operations port: {error}"),
                Err(_) => {}
            }
        }
        _ => serve_http(stream, protocol == Protocol::Http2, shared, from(false), activity).await,
    }
}

/// Builds a TLS acceptor that offers HTTP/2 and HTTP/1.1 by ALPN.
fn tls_acceptor(tls: &ServerConfig) -> TlsAcceptor {
    let mut tls = tls.clone();
    tls.alpn_protocols = vec![HTTP2.to_vec(), b"http/1.1".to_vec()];
    TlsAcceptor::from(Arc::new(tls))
}

async fn serve_http(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    is_http2: bool,
    shared: Arc<Shared>,
    from: Peer,
    activity: Arc<Activity>,
) {
    let handle = |request| respond(shared.clone(), request, from);
    let ended = if is_http2 {
        ottla_http::serve_http2(stream, &LIMITS, &activity, handle).await
    } else {
        ottla_http::serve_http1(stream, &LIMITS, &activity, handle).await
    };
    if let Err(error) = ended {
        debug!("a connection to the operations port failed: {error}");
    }
}

async fn respond(shared: Arc<Shared>, request: Request<Incoming>, from: Peer) -> Response<Body> {
    let is_grpc_watch = request.uri().path().ends_with("/Watch");
    let mut response = if grpc::is_grpc(&request) {
        grpc::handle(&shared, request, from).await
    } else {
        let (head, body) = request.into_parts();
        route::handle(&shared, &head, Body::new(body), from).await
    };
    let is_stream = response.headers().get(CONTENT_TYPE).is_some_and(|kind| kind == JSON_LINES);
    if is_stream || is_grpc_watch && response.status().is_success() {
        response.extensions_mut().insert(Watch);
    }
    response
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};

    use super::*;
    use crate::observed::{LocalEndpoint, MetricSample, NodeStatus};

    struct Node;

    impl LocalNode for Node {
        fn status(&self) -> NodeStatus {
            crate::health::tests::running()
        }
        fn measure(&self, _: &mut dyn FnMut(MetricSample<'_>)) {}
        fn local_endpoint(&self) -> Option<LocalEndpoint> {
            None
        }
    }

    #[test]
    fn idle_connections_do_not_block_probes() {
        let bound = Bound::first_of([SocketAddr::from(([127, 0, 0, 1], 0))]).unwrap();
        let ops = Ops::start(bound, [], Arc::new(Node)).unwrap();
        let send = |bytes: &[u8]| {
            let mut stream = std::net::TcpStream::connect(ops.address()).unwrap();
            stream.write_all(bytes).unwrap();
            stream
        };
        let openings: [&[u8]; 4] = [
            b"",
            b"GET /liv",
            b"GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n",
            b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
        ];
        let idle: Vec<_> = openings.iter().cycle().take(CONNECTIONS + 8).map(|bytes| send(bytes)).collect();
        let mut response = String::new();
        let mut probe = send(b"GET /livez HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
        probe.read_to_string(&mut response).unwrap();
        assert!(response.starts_with("HTTP/1.1 200") && response.contains("content-length"), "{response}");
        // The probe did not wait for the idle connections to time out: a silent one that came early is still open.
        let mut silent = &idle[40];
        silent.set_nonblocking(true).unwrap();
        assert_eq!(silent.read(&mut [0]).unwrap_err().kind(), io::ErrorKind::WouldBlock);
    }
}
