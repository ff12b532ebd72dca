//! The operations port's socket and connections. They run on a dedicated thread, with bounded resources.

use std::convert::Infallible;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use http_body_util::BodyExt as _;
use hyper::header::CONTENT_TYPE;
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use ottla_security::jvm::SystemProperties;
use tokio::net::TcpStream;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tonic::body::Body;
use tracing::{debug, warn};

use crate::auth::Peer;
use crate::connections::{Activity, Connections};
use crate::grpc;
use crate::guard::Names;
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
/// The limits on the size and the number of request headers.
const HEAD_BYTES: usize = 16 * 1024;
const HEAD_FIELDS: usize = 64;
/// The maximum number of concurrent HTTP/2 streams per connection.
const STREAMS: u32 = 32;
/// The ALPN identifier of HTTP/2.
const HTTP2: &[u8] = b"h2";
/// The lifetime of a connection.
const MAX_CONNECTION_AGE: Duration = Duration::from_secs(120);
/// The extra time allowed for a response in progress when that lifetime ends.
const GRACE: Duration = Duration::from_secs(30);
/// The most threads for name lookups and record scans. They start on demand and end when idle.
const BLOCKING_THREADS: usize = 4;
/// The backoff after a failed `accept`.
const PAUSE: Duration = Duration::from_millis(100);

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

    /// Returns the bound address.
    ///
    /// # Errors
    /// Never fails.
    pub fn address(&self) -> io::Result<SocketAddr> {
        Ok(self.1)
    }
}

/// A running operations port. Dropping it stops the server and joins its thread.
#[derive(Debug)]
pub struct Ops {
    address: SocketAddr,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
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
        let address = bound.address()?;
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_io()
            .enable_time()
            .max_blocking_threads(BLOCKING_THREADS)
            .build()?;
        let shared = Shared::new(Names::new(names), node);
        let (stop, stopped) = oneshot::channel();
        let thread = std::thread::Builder::new().name("ops".into()).spawn(move || {
            runtime.block_on(async move {
                tokio::select! {
                    () = accept(bound.0, shared) => {}
                    _ = stopped => {}
                }
            });
            // Do not wait for a DNS lookup in progress.
            runtime.shutdown_background();
        })?;
        Ok(Ops { address, stop: Some(stop), thread: Some(thread) })
    }

    /// Returns the bound address.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

impl Drop for Ops {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            warn!("the operations port thread panicked");
        }
    }
}

async fn accept(socket: TcpListener, shared: Arc<Shared>) {
    let socket = match tokio::net::TcpListener::from_std(socket) {
        Ok(socket) => socket,
        Err(error) => return warn!("failed to serve the operations port: {error}"),
    };
    let mut connections = Connections::new(CONNECTIONS);
    loop {
        match socket.accept().await {
            Ok((stream, peer)) => {
                connections.spawn(peer.ip(), |activity| serve(stream, shared.clone(), activity));
                // In a flood, open connections are served and closed ones release their sockets before the next is accepted.
                tokio::task::yield_now().await;
            }
            Err(error) => {
                debug!("failed to accept a connection on the operations port: {error}");
                sleep(PAUSE).await;
            }
        }
    }
}

/// The protocol detected from a connection's first bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Protocol {
    Tls,
    Http1,
    Http2,
}

async fn serve(stream: TcpStream, shared: Arc<Shared>, activity: Arc<Activity>) {
    let Ok(address) = stream.peer_addr().map(|peer| peer.ip().to_canonical()) else { return };
    let Ok(Ok(protocol)) = timeout(HEADER_TIMEOUT, detect_protocol(&stream)).await else { return };
    let from = |is_encrypted| Peer { address, is_encrypted };
    match shared.node.tls() {
        Some(tls) if protocol == Protocol::Tls => {
            match timeout(HEADER_TIMEOUT, tls_acceptor(&tls).accept(stream)).await {
                Ok(Ok(stream)) => {
                    let is_http2 = stream.get_ref().1.alpn_protocol() == Some(HTTP2);
                    serve_http(TokioIo::new(stream), is_http2, shared, from(true), activity).await;
                }
                Ok(Err(error)) => debug!("TLS handshake failed on the operations port: {error}"),
                Err(_) => {}
            }
        }
        _ => {
            serve_http(TokioIo::new(stream), protocol == Protocol::Http2, shared, from(false), activity).await
        }
    }
}

/// Builds a TLS acceptor that offers HTTP/2 and HTTP/1.1 by ALPN.
fn tls_acceptor(tls: &ServerConfig) -> TlsAcceptor {
    let mut tls = tls.clone();
    tls.alpn_protocols = vec![HTTP2.to_vec(), b"http/1.1".to_vec()];
    TlsAcceptor::from(Arc::new(tls))
}

/// Peeks at the first bytes to detect the protocol. No HTTP/1 request starts like a TLS handshake or the
/// HTTP/2 preface.
async fn detect_protocol(stream: &TcpStream) -> io::Result<Protocol> {
    const HANDSHAKE: u8 = 0x16;
    const PREFACE: [u8; 3] = *b"PRI";
    let mut first = [0; PREFACE.len()];
    loop {
        let count = stream.peek(&mut first).await?;
        match &first[..count] {
            [] => return Err(io::ErrorKind::UnexpectedEof.into()),
            [HANDSHAKE, ..] => return Ok(Protocol::Tls),
            bytes if *bytes == PREFACE => return Ok(Protocol::Http2),
            bytes if !PREFACE.starts_with(bytes) => return Ok(Protocol::Http1),
            // The next byte decides.
            _ => sleep(PAUSE / 10).await,
        }
    }
}

async fn serve_http<S>(stream: S, is_http2: bool, shared: Arc<Shared>, from: Peer, activity: Arc<Activity>)
where
    S: hyper::rt::Read + hyper::rt::Write + Unpin + Send + 'static,
{
    let requests = activity.clone();
    let service = service_fn(move |request: hyper::Request<hyper::body::Incoming>| {
        let (shared, mut in_progress) = (shared.clone(), requests.begin_request());
        async move {
            let is_grpc_watch = request.uri().path().ends_with("/Watch");
            let response = if grpc::is_grpc(&request) {
                grpc::handle(&shared, request, from).await
            } else {
                let (head, body) = request.into_parts();
                route::handle(&shared, &head, Body::new(body), from).await
            };
            let is_stream = response.headers().get(CONTENT_TYPE).is_some_and(|kind| kind == JSON_LINES);
            if is_stream || is_grpc_watch && response.status().is_success() {
                in_progress.become_watch();
            }
            // The request is in progress until its body is dropped. Unlike `map_frame`, `map_err` keeps the body's length.
            Ok::<_, Infallible>(response.map(|body| {
                Body::new(body.map_err(move |error| {
                    let _held = &in_progress;
                    error
                }))
            }))
        }
    });
    let ended = if is_http2 {
        let connection = http2::Builder::new(TokioExecutor::new())
            .timer(TokioTimer::new())
            .max_concurrent_streams(STREAMS)
            .max_header_list_size(HEAD_BYTES as u32)
            .max_send_buf_size(HEAD_BYTES)
            // Detect peers that vanish without closing the connection.
            .keep_alive_interval(HEADER_TIMEOUT)
            .keep_alive_timeout(HEADER_TIMEOUT)
            .serve_connection(stream, service);
        drive(connection, &activity, http2::Connection::graceful_shutdown).await
    } else {
        let connection = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(HEADER_TIMEOUT)
            .max_buf_size(HEAD_BYTES)
            .max_headers(HEAD_FIELDS)
            .serve_connection(stream, service);
        drive(connection, &activity, http1::Connection::graceful_shutdown).await
    };
    if let Err(error) = ended {
        debug!("a connection to the operations port failed: {error}");
    }
}

/// Drives a connection until it closes. After its lifetime it accepts no new requests: those in progress get
/// a grace period, and watches continue indefinitely.
async fn drive<C: Future<Output = hyper::Result<()>>>(
    connection: C,
    activity: &Activity,
    end: impl FnOnce(Pin<&mut C>),
) -> hyper::Result<()> {
    let mut connection = pin!(connection);
    tokio::select! {
        ended = connection.as_mut() => return ended,
        () = sleep(MAX_CONNECTION_AGE) => end(connection.as_mut()),
    }
    if activity.is_watching() {
        return connection.await;
    }
    timeout(GRACE, connection).await.unwrap_or(Ok(()))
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
