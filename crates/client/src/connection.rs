//! A connection to one node, with pipelined typed requests that each have a timeout.

use std::fmt;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;

use bytes::Bytes;
use ottla_protocol::frame::{LENGTH_BYTES, RequestHead};
use ottla_protocol::messages::{EnvelopeRequest, EnvelopeResponse};
use ottla_protocol::wire::{EncodeError, Message, Reader, Request, Writer};
use ottla_protocol::{ApiKey, ErrorCode};
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::time::{Instant, timeout, timeout_at};

use crate::handshake::{self, Versions};
use crate::io::{self, Outgoing, Pending};
use crate::pending_response::PendingResponse;
use crate::security::{AuthenticationFailure, Protected, Security};
use crate::tasks::Boxed;
use crate::{CallError, CloseReason, ConnectError, SocketProbe};

/// The capacity of the send queue. Callers wait when it is full.
const OUTGOING: usize = 256;
/// A TCP connect is restarted after this time, because the kernel's SYN retransmissions back off
/// exponentially.
const TCP_CONNECT_RETRY: Duration = Duration::from_secs(2);

/// The settings of a [`Connection`].
#[derive(Debug, Clone)]
pub struct Options {
    /// The `client.id` in every request header.
    pub client_id: String,
    /// The total timeout for DNS, TCP, TLS, SASL and ApiVersions (`socket.connection.setup.timeout.ms`).
    pub connect_timeout: Duration,
    /// The limit to which the connect timeout grows after repeated failures
    /// (`socket.connection.setup.timeout.max.ms`).
    pub connect_timeout_most: Duration,
    /// `SO_RCVBUF`. With `None` the kernel autotunes it.
    pub receive_buffer_bytes: Option<u32>,
    /// The default timeout of a request (`request.timeout.ms`).
    pub request_timeout: Duration,
    /// The maximum size of a request or response frame.
    pub max_frame_bytes: usize,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            client_id: "ottla".to_owned(),
            connect_timeout: Duration::from_secs(10),
            connect_timeout_most: Duration::from_secs(30),
            receive_buffer_bytes: None,
            request_timeout: Duration::from_secs(30),
            max_frame_bytes: 100 << 20,
        }
    }
}

impl Options {
    /// Returns the connect timeout after `failures` consecutive failures. It doubles each time, up to
    /// `connect_timeout_most`.
    pub fn connect_timeout_after(&self, failures: u32) -> Duration {
        self.connect_timeout.saturating_mul(1 << failures.min(16)).min(self.connect_timeout_most)
    }
}

/// A connection to one Kafka listener.
///
/// It needs a Tokio runtime with I/O and timers enabled; a background task owns the socket. Clones share the
/// connection and may send concurrently: requests are pipelined and responses are matched by correlation id.
/// The socket is closed when the last clone is dropped.
///
/// A connection never retries or reconnects, and does not check the error codes in a response;
/// [`Cluster`](crate::Cluster) and [`Peers`](crate::Peers) build on it. A timeout or a dropped future leaves
/// the connection usable and discards the late response, but the server may still execute the request. With
/// SASL, the connection closes itself at 90% of the session lifetime instead of re-authenticating.
#[derive(Clone)]
pub struct Connection(Arc<Inner>);

struct Inner {
    address: SocketAddr,
    local_address: SocketAddr,
    client_id: String,
    request_timeout: Duration,
    max_frame_bytes: usize,
    next_correlation: AtomicI32,
    outgoing: mpsc::Sender<Outgoing>,
    pending: Arc<Pending>,
    ended: watch::Receiver<Option<CloseReason>>,
    close: Arc<Notify>,
    versions: Versions,
    probe: Option<SocketProbe>,
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection").field("address", &self.0.address).finish_non_exhaustive()
    }
}

impl Connection {
    /// Opens a plaintext connection and negotiates API versions. Tries each address of `host` in turn.
    ///
    /// # Errors
    /// [`ConnectError`], which distinguishes a refused connection, a timeout and a DNS failure.
    pub async fn connect(host: &str, port: u16, options: &Options) -> Result<Connection, ConnectError> {
        Connection::secured(host, port, options, &Security::default()).await
    }

    /// Like [`Connection::connect`], with the TLS and SASL settings of `security`.
    ///
    /// # Errors
    /// [`ConnectError`]. For an authentication failure, [`ConnectError::authentication_error`] returns the server's
    /// message.
    pub async fn secured(
        host: &str,
        port: u16,
        options: &Options,
        security: &Security,
    ) -> Result<Connection, ConnectError> {
        let first = Connection::attempt(host, port, options, security).await;
        // Apache Kafka reads a non-ASCII password from its own file as ISO-8859-1, and then expects that form.
        let is_denied = first.as_ref().is_err_and(|error| error.authentication_error().is_some());
        match is_denied.then(|| security.with_latin1_credentials()).flatten() {
            Some(other) => Connection::attempt(host, port, options, &other).await.or(first),
            None => first,
        }
    }

    fn attempt<'a>(
        host: &'a str,
        port: u16,
        options: &'a Options,
        security: &'a Security,
    ) -> Boxed<'a, Result<Connection, ConnectError>> {
        Box::pin(async move {
            let deadline = Instant::now() + options.connect_timeout;
            let late =
                || ConnectError::Timeout { host: host.to_owned(), port, after: options.connect_timeout };
            let dialled = async {
                if let Some(gate) = security.gate() {
                    gate.becomes(true).await;
                }
                dial(host, port, options.receive_buffer_bytes).await
            };
            let stream = match timeout_at(deadline, dialled).await {
                Ok(stream) => stream?,
                Err(_) => return Err(late()),
            };
            let address = stream.peer_addr().map_err(|error| io_error(host, port, &error))?;
            let local_address = stream.local_addr().map_err(|error| io_error(host, port, &error))?;
            let probed = security.is_probed().then(|| stream.as_fd().try_clone_to_owned().map(Arc::new));
            let probed = probed.transpose().map_err(|error| io_error(host, port, &error))?;
            let probe = probed.as_ref().map(|socket| SocketProbe(Arc::downgrade(socket)));
            let (stream, lifetime_ms) =
                match timeout_at(deadline, security.enter(stream, host, &options.client_id)).await {
                    Ok(entered) => entered.map_err(|error| io_error(host, port, &error))?,
                    Err(_) => return Err(late()),
                };
            let (outgoing, requests) = mpsc::channel(OUTGOING);
            let (ended_sender, ended) = watch::channel(None);
            let (pending, close) = (Arc::new(Pending::default()), Arc::new(Notify::new()));
            let max = options.max_frame_bytes;
            let lifecycle = io::Lifecycle {
                pending: pending.clone(),
                ended: ended_sender,
                close: close.clone(),
                lifetime_ms,
                probed,
            };
            if let Some(gate) = security.gate() {
                let (shut, close, mut over) = (gate.becomes(false), close.clone(), ended.clone());
                tokio::spawn(async move {
                    tokio::select! {
                        () = shut => close.notify_one(),
                        _ = over.wait_for(Option::is_some) => {}
                    }
                });
            }
            match stream {
                Protected::Plain(stream) => {
                    tokio::spawn(io::run(stream.into_split(), requests, lifecycle, max))
                }
                Protected::Tls(stream) => {
                    tokio::spawn(io::run(tokio::io::split(stream), requests, lifecycle, max))
                }
            };
            let mut inner = Inner {
                address,
                local_address,
                client_id: options.client_id.clone(),
                request_timeout: options.request_timeout,
                max_frame_bytes: max,
                next_correlation: AtomicI32::new(0),
                outgoing,
                pending,
                ended,
                close,
                versions: Versions::default(),
                probe,
            };
            let first = Connection(Arc::new(inner));
            inner = match timeout_at(deadline, handshake::handshake(&first)).await {
                Ok(Ok(versions)) => {
                    let inner = Arc::into_inner(first.0).expect("CLIENT-3 the connection is not shared yet");
                    Inner { versions, ..inner }
                }
                Ok(Err(CallError::Timeout(_))) | Err(_) => return Err(late()),
                Ok(Err(why)) => return Err(ConnectError::Handshake { host: host.to_owned(), port, why }),
            };
            let connection = Connection(Arc::new(inner));
            if let Some(envelope) = security.delegation() {
                connection
                    .delegate(envelope, deadline)
                    .await
                    .map_err(|error| io_error(host, port, &error))?;
            }
            Ok(connection)
        })
    }

    async fn delegate(&self, envelope: &EnvelopeRequest, deadline: Instant) -> std::io::Result<()> {
        let response = self.call_envelope(envelope, deadline.saturating_duration_since(Instant::now())).await;
        let why = match response
            .map(|it| ErrorCode::from_i16(it.error_code).unwrap_or(ErrorCode::UnknownServerError))
        {
            Ok(ErrorCode::None) => return Ok(()),
            Ok(ErrorCode::ClusterAuthorizationFailed) => {
                "the brokers' principal needs ClusterAction on the cluster".to_owned()
            }
            Ok(code) => code.name().to_owned(),
            Err(why) => format!("{why}; it may run Apache Kafka, or an older release of Ottla"),
        };
        Err(std::io::Error::other(format!("the broker does not accept requests on a client's behalf: {why}")))
    }

    /// Sends an Envelope to an Ottla broker, which does not advertise that API.
    ///
    /// # Errors
    /// [`CallError`].
    #[doc(hidden)]
    pub async fn call_envelope(
        &self,
        envelope: &EnvelopeRequest,
        within: Duration,
    ) -> Result<EnvelopeResponse, CallError> {
        let body = self.exchange(self.encode(0, envelope)?, Some(within)).await?;
        Ok(EnvelopeResponse::decode_response(&body, 0)?)
    }

    /// Returns the remote address.
    pub fn address(&self) -> SocketAddr {
        self.0.address
    }

    /// Returns the local address.
    pub fn local_address(&self) -> SocketAddr {
        self.0.local_address
    }

    /// Returns the probe of the socket, if the connection was opened with [`Security::probed`].
    pub fn probe(&self) -> Option<SocketProbe> {
        self.0.probe.clone()
    }

    /// Whether both are the same connection.
    pub(crate) fn is_same(&self, other: &Connection) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// Returns the API versions that the server supports.
    pub fn versions(&self) -> &Versions {
        &self.0.versions
    }

    /// Sends a request in the highest version that both sides support, and waits up to
    /// [`Options::request_timeout`] for the response.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn call<R: Request>(&self, request: &R) -> Result<R::Response, CallError> {
        self.call_within(self.version_of::<R>()?, request, self.0.request_timeout).await
    }

    /// Returns the version that [`Connection::call`] uses for `R`.
    ///
    /// # Errors
    /// [`CallError::Unsupported`].
    pub fn version_of<R: Request>(&self) -> Result<i16, CallError> {
        let api = api_of::<R>();
        self.0.versions.common(api, R::MIN_VERSION, api.info().highest(false).min(R::MAX_VERSION))
    }

    /// Like [`Connection::call`], in the given version, which the server must support.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn call_at<R: Request>(&self, version: i16, request: &R) -> Result<R::Response, CallError> {
        self.call_within(version, request, self.0.request_timeout).await
    }

    /// Like [`Connection::call_at`], with its own timeout. Use it for requests that the server delays, such
    /// as Fetch or JoinGroup.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn call_within<R: Request>(
        &self,
        version: i16,
        request: &R,
        within: Duration,
    ) -> Result<R::Response, CallError> {
        let body = self.exchange(self.encode_supported(version, request)?, Some(within)).await?;
        // Byte fields of the response are slices of the received frame.
        Ok(R::Response::decode_response(&body, version)?)
    }

    /// Sends an already encoded request body and returns the response body without its header.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn call_raw(
        &self,
        api: ApiKey,
        version: i16,
        body: Bytes,
        within: Duration,
    ) -> Result<Bytes, CallError> {
        self.call_vectored(api, version, vec![body], within).await
    }

    /// Like [`Connection::call_raw`], for a body in several buffers, which are not copied.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn call_vectored(
        &self,
        api: ApiKey,
        version: i16,
        body: Vec<Bytes>,
        within: Duration,
    ) -> Result<Bytes, CallError> {
        self.0.versions.common(api, version, version)?;
        let mut head = self.head(api, version)?;
        let size = head.bytes.len() - LENGTH_BYTES + body.iter().map(Bytes::len).sum::<usize>();
        self.check_size(size)?;
        head.bytes[..LENGTH_BYTES].copy_from_slice(&(size as i32).to_be_bytes());
        let pieces =
            [Bytes::from(head.bytes)].into_iter().chain(body).filter(|piece| !piece.is_empty()).collect();
        let response = self.wait(head.correlation, pieces, within).await?;
        body_of(api, version, response)
    }

    /// Returns whether the connection is closed.
    pub fn is_closed(&self) -> bool {
        self.close_reason().is_some()
    }

    /// Returns why the connection was closed, or `None` while it is open.
    pub fn close_reason(&self) -> Option<CloseReason> {
        self.0.pending.closed()
    }

    /// Closes the connection for all clones, asynchronously. In-flight requests fail.
    pub fn close(&self) {
        self.0.close.notify_one();
    }

    /// Waits until the connection is closed. The future does not keep it open.
    pub fn closed(&self) -> impl Future<Output = CloseReason> + Send + 'static {
        let mut ended = self.0.ended.clone();
        async move {
            match ended.wait_for(Option::is_some).await {
                Ok(reason) => reason.clone().unwrap_or(CloseReason::Local),
                // The runtime shut down and dropped the I/O task.
                Err(_) => CloseReason::Local,
            }
        }
    }

    /// Sends a request and returns the response body.
    pub(crate) async fn exchange(
        &self,
        request: Encoded,
        within: Option<Duration>,
    ) -> Result<Bytes, CallError> {
        let Encoded { api, version, correlation, pieces } = request;
        let response = self.wait(correlation, pieces, within.unwrap_or(self.0.request_timeout)).await?;
        body_of(api, version, response)
    }

    fn head(&self, api: ApiKey, version: i16) -> Result<Head, CallError> {
        let correlation = self.0.next_correlation.fetch_add(1, Ordering::Relaxed) & i32::MAX;
        let mut bytes = vec![0; LENGTH_BYTES];
        let head =
            RequestHead { api, version, correlation_id: correlation, client_id: Some(&self.0.client_id) };
        head.write(&mut bytes)?;
        Ok(Head { correlation, bytes })
    }

    fn check_size(&self, bytes: usize) -> Result<(), CallError> {
        let max = self.0.max_frame_bytes.min(i32::MAX as usize);
        if bytes > max { Err(CallError::TooLarge { bytes, max }) } else { Ok(()) }
    }

    /// Sends a request and waits for its response. Dropping the future unregisters the request.
    async fn wait(&self, correlation: i32, pieces: Outgoing, within: Duration) -> Result<Bytes, CallError> {
        let both = async { self.post(correlation, pieces).await?.response().await };
        tokio::time::timeout(within, both).await.unwrap_or(Err(CallError::Timeout(within)))
    }

    /// Queues a request for the I/O task, which sends requests in order.
    async fn post(&self, correlation: i32, pieces: Outgoing) -> Result<PendingResponse, CallError> {
        let (sender, response) = oneshot::channel();
        self.0.pending.add(correlation, sender)?;
        let posted = PendingResponse::new(self.clone(), correlation, response);
        self.enqueue(pieces).await?;
        Ok(posted)
    }

    /// Unregisters a request; its response will be discarded.
    pub(crate) fn forget(&self, correlation: i32) {
        self.0.pending.remove(correlation);
    }

    async fn enqueue(&self, pieces: Outgoing) -> Result<(), CallError> {
        let sent = self.0.outgoing.send(pieces).await;
        sent.map_err(|_| CallError::Closed(self.close_reason().unwrap_or(CloseReason::Local)))
    }

    /// Queues a request and returns a handle to its response. Requests are sent in the order of these calls,
    /// regardless of when their responses are awaited.
    pub(crate) async fn begin<R: Request>(
        &self,
        version: i16,
        request: &R,
    ) -> Result<PendingResponse, CallError> {
        let Encoded { correlation, pieces, .. } = self.encode(version, request)?;
        self.post(correlation, pieces).await
    }

    /// Sends a request that has no response (Produce with `acks=0`).
    pub(crate) async fn send_without_response<R: Request>(
        &self,
        version: i16,
        request: &R,
    ) -> Result<(), CallError> {
        self.enqueue(self.encode(version, request)?.pieces).await
    }

    /// Like [`Connection::encode`], but fails if the server does not support the version.
    pub(crate) fn encode_supported<R: Request>(
        &self,
        version: i16,
        request: &R,
    ) -> Result<Encoded, CallError> {
        self.0.versions.common(api_of::<R>(), version, version)?;
        self.encode(version, request)
    }

    pub(crate) fn encode<R: Request>(&self, version: i16, request: &R) -> Result<Encoded, CallError> {
        R::check_version(version).map_err(|_| EncodeError::Version { name: R::NAME, version })?;
        self.frame(api_of::<R>(), version, R::is_flexible(version), &|w| request.write(w))
    }

    fn frame(
        &self,
        api: ApiKey,
        version: i16,
        is_flexible: bool,
        write: &dyn Fn(&mut Writer) -> Result<(), EncodeError>,
    ) -> Result<Encoded, CallError> {
        let head = self.head(api, version)?;
        let mut w = Writer::new(head.bytes, version, is_flexible);
        write(&mut w)?;
        let size = w.written_bytes() - LENGTH_BYTES;
        self.check_size(size)?;
        w.buf()[..LENGTH_BYTES].copy_from_slice(&(size as i32).to_be_bytes());
        let (bytes, gathered) = w.into_parts();
        Ok(Encoded { api, version, correlation: head.correlation, pieces: io::pieces(bytes, gathered) })
    }
}

/// A request frame. Sending it needs no code that is generic over the request type.
pub(crate) struct Encoded {
    api: ApiKey,
    pub(crate) version: i16,
    correlation: i32,
    pieces: Outgoing,
}

struct Head {
    correlation: i32,
    bytes: Vec<u8>,
}

pub(crate) fn api_of<R: Request>() -> ApiKey {
    ApiKey::from_i16(R::KEY).expect("CLIENT-4 every request has an API key")
}

/// Strips the rest of the response header.
pub(crate) fn body_of(api: ApiKey, version: i16, response: Bytes) -> Result<Bytes, CallError> {
    if api.response_header_version(version) == 0 {
        return Ok(response);
    }
    let mut r = Reader::new(&response, version, true);
    r.skip_tags()?;
    let at = response.len() - r.rest().len();
    Ok(response.slice(at..))
}

/// Tries each address of `host` in turn, and starts over while any of them times out. The caller sets the
/// deadline.
async fn dial(host: &str, port: u16, receive_buffer_bytes: Option<u32>) -> Result<TcpStream, ConnectError> {
    let unresolved = |why| ConnectError::Unresolved { host: host.to_owned(), why };
    let addresses: Vec<SocketAddr> = tokio::net::lookup_host((host, port))
        .await
        .map_err(|error| unresolved(Some(error.to_string())))?
        .collect();
    let mut last = unresolved(None);
    loop {
        let mut silent = false;
        for &address in &addresses {
            match timeout(TCP_CONNECT_RETRY, open(address, receive_buffer_bytes)).await {
                Ok(Ok(stream)) => return Ok(stream),
                Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => {
                    last = ConnectError::Refused { at: address };
                }
                Ok(Err(error)) => last = io_error(host, port, &error),
                Err(_) => silent = true,
            }
        }
        if !silent {
            return Err(last);
        }
    }
}

/// Opens a TCP connection. The buffer size is set first because the TCP handshake announces the window scale.
async fn open(address: SocketAddr, receive_buffer_bytes: Option<u32>) -> std::io::Result<TcpStream> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    if let Some(bytes) = receive_buffer_bytes {
        socket.set_recv_buffer_size(bytes)?;
    }
    let stream = socket.connect(address).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

fn io_error(host: &str, port: u16, error: &std::io::Error) -> ConnectError {
    let (host, message) = (host.to_owned(), error.to_string());
    let kind = match error.kind() {
        // This comes from a firewall and must not be mistaken for an authentication failure.
        ErrorKind::PermissionDenied
            if !error.get_ref().is_some_and(|inner| inner.is::<AuthenticationFailure>()) =>
        {
            ErrorKind::NetworkUnreachable
        }
        kind => kind,
    };
    ConnectError::Io { host, port, kind, message }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn authentication_failure_differs_from_os_permission_error() {
        let login = std::io::Error::new(
            std::io::ErrorKind::PermissionDenied,
            AuthenticationFailure::new("no such user"),
        );
        assert_eq!(io_error("h", 1, &login).authentication_error(), Some("no such user"));
        assert_eq!(io_error("h", 1, &login).to_string(), "h:1: permission denied: no such user");
        let system = std::io::Error::from(std::io::ErrorKind::PermissionDenied);
        assert_eq!(io_error("h", 1, &system).authentication_error(), None);
    }

    #[tokio::test]
    async fn the_buffer_is_as_large_as_asked() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let size = async |asked| {
            let stream = open(address, asked).await.unwrap();
            socket2::SockRef::from(&stream).recv_buffer_size().unwrap()
        };
        assert_eq!(size(Some(8_192)).await, 16_384, "the system counts its own needs in");
        assert!(size(None).await > 16_384);
    }
}
