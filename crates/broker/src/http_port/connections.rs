//! Accepts connections, runs their TLS handshakes, and closes those that are idle, revoked or too many.

use std::net::SocketAddr;
use std::os::fd::AsRawFd as _;
use std::sync::Arc;
use std::time::Duration;

use ottla_http::{Activity, Connections, Limits, Protocol};
use ottla_metrics::line_budget::sanitize;
use ottla_security::{Principal, tls};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, timeout};
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::rustls::server::Acceptor;
use tokio_rustls::server::TlsStream;
use tracing::{debug, info, warn};

use super::authentication::LastLogin;
use super::{Service, Shared};
use crate::lifecycle::clock::wall_ms;
use crate::lifecycle::descriptors::DescriptorLimit;
use crate::security::principal::{java_address, of_certificate};
use crate::security::revocation::{ClientCertificates, RELOADED};

/// The time for the TLS handshake, and then for the headers of the first request.
const SETUP_TIMEOUT: Duration = Duration::from_secs(15);
const LIMITS: Limits = Limits {
    // The headers may include a large token.
    head_bytes: 32 << 10,
    setup: SETUP_TIMEOUT,
    idle: Duration::from_secs(60),
    lifetime: None,
    allows_half_close: true,
};

/// An established connection.
pub(crate) struct Client {
    pub(crate) shared: Arc<Shared>,
    pub(crate) address: SocketAddr,
    /// The address as ACLs have it.
    pub(crate) host: Arc<str>,
    /// The principal of its certificate, or `User:ANONYMOUS`. On a listener with SASL, each request has its own.
    pub(crate) principal: Principal,
    pub(super) login: LastLogin,
}

impl Client {
    pub(crate) fn new(shared: Arc<Shared>, address: SocketAddr, principal: Principal) -> Client {
        Client {
            shared,
            address,
            host: java_address(address.ip()).into(),
            principal,
            login: LastLogin::default(),
        }
    }
}

/// Serves connections until the future is dropped, which closes them.
pub(super) async fn accept(socket: TcpListener, shared: Arc<Shared>, service: Arc<impl Service>) {
    let (gate, limit) = (&shared.node.gate, shared.settings.max_connections);
    let mut connections = Connections::new(limit);
    loop {
        let report = |error| shared.warn(format_args!("failed to accept a connection: {error}"));
        let (stream, address) = tokio::select! {
            biased;
            () = gate.becomes(false), if !connections.is_empty() => {
                connections.close_all();
                continue;
            }
            accepted = ottla_http::accept(&socket, report) => accepted,
        };
        if !gate.is_open() || !shared.has_descriptor_for(&stream) {
            continue;
        }
        if let Some(closed) = connections.spawn(address.ip(), |activity| {
            establish(shared.clone(), service.clone(), stream, address, activity)
        }) {
            shared.warn(format_args!(
                "closing a connection from {closed} to accept another: {}max.connections is {limit}",
                shared.kind.prefix
            ));
        }
    }
}

impl Shared {
    /// Returns whether a new connection leaves the descriptors free that are reserved for the logs.
    fn has_descriptor_for(&self, stream: &TcpStream) -> bool {
        let limit = DescriptorLimit::current();
        if let Some(job) = limit.reclaim(stream.as_raw_fd()) {
            tokio::task::spawn_blocking(job);
        }
        let is_admitted = limit.admits(stream.as_raw_fd(), false);
        if !is_admitted {
            self.warn(format_args!(
                "rejected a connection: the rest of the limit of {} open files is reserved for the logs; raise the hard limit (LimitNOFILE, ulimit -Hn)",
                limit.0
            ));
        }
        is_admitted
    }

    fn warn(&self, line: std::fmt::Arguments<'_>) {
        if let Some(suppressed) = self.node.lines.spend(wall_ms()) {
            warn!("[{}] {line}{suppressed}", self.kind.log_tag);
        }
    }

    pub(super) fn log_failed_authentication(&self, address: SocketAddr, why: &str) {
        self.log_failed_user(address, None, why);
    }

    /// Pass only the name of a user that exists.
    pub(super) fn log_failed_user(&self, address: SocketAddr, user: Option<&str>, why: &str) {
        let principal = user.map(|user| format!("User:{user}")).unwrap_or_default();
        let caller = ottla_audit::Caller::new(self.kind.audited_as, &principal, Some(address.ip()), "");
        self.node.audit.record(ottla_audit::Event::failed_logon(caller, why));
        if let Some(suppressed) = self.node.lines.spend(wall_ms()) {
            let (host, port, why) = (address.ip().to_canonical(), address.port(), sanitize(why));
            info!(
                "[{}] Failed authentication with /{host} (port {port}) ({why}){suppressed}",
                self.kind.log_tag
            );
        }
    }
}

/// Runs the TLS handshake if the listener has one, and serves the connection.
async fn establish(
    shared: Arc<Shared>,
    service: Arc<impl Service>,
    stream: TcpStream,
    address: SocketAddr,
    activity: Arc<Activity>,
) {
    let _ = stream.set_nodelay(true);
    let _counted = shared.metrics.connections.clone();
    let client = |principal| Client::new(shared.clone(), address, principal);
    let Some(security) = shared.security.as_ref().filter(|it| it.listener.protocol.uses_tls()) else {
        return serve(stream, &*service, client(Principal::anonymous()), &activity).await;
    };
    // Until the broker is ready, the trust store may be one that a stored setting has replaced.
    if !shared.wait_until_ready().await {
        return;
    }
    let rules = security.current.load_full();
    let Some(tls) = &rules.tls else { return };
    // Boxed, so that connections without TLS stay small.
    let stream = match timeout(SETUP_TIMEOUT, Box::pin(handshake(tls, stream))).await {
        Ok(Ok(Some(stream))) => Box::new(stream),
        Ok(Err(why)) => {
            return shared.log_failed_authentication(address, &format!("SSL handshake failed: {why}"));
        }
        Ok(Ok(None)) | Err(_) => return,
    };
    let presented = stream.get_ref().1.peer_certificates();
    let certificates = presented.and_then(|presented| ClientCertificates::of(security, presented));
    // As on the listener, a certificate names the principal only without SASL.
    let own = presented.and_then(<[_]>::first).filter(|_| rules.sasl.is_none());
    let principal = match of_certificate(own, &rules.mapping) {
        Ok(principal) => principal,
        Err(why) => return shared.log_failed_authentication(address, &why),
    };
    drop(rules);
    tokio::select! {
        biased;
        why = revocation(certificates) => shared.log_failed_authentication(address, &why),
        () = serve(stream, &*service, client(principal), &activity) => {}
    }
}

/// Returns `None` if the client leaves without sending anything, as a probe does.
async fn handshake(
    tls: &tls::Server,
    mut stream: TcpStream,
) -> std::io::Result<Option<TlsStream<TcpStream>>> {
    const USE_TLS: &[u8] =
        b"HTTP/1.1 400 Bad Request\r\ncontent-type: application/json\r\nconnection: close\r\n\r\n\
        {\"error_code\":400,\"message\":\"this port requires TLS; use https:// in its URL\"}";
    let Ok(protocol) = Protocol::of(&stream).await else { return Ok(None) };
    if protocol != Protocol::Tls {
        // Closing with unread bytes would reset the connection before the client has the response.
        let _read = stream.read(&mut vec![0; LIMITS.head_bytes]).await?;
        stream.write_all(USE_TLS).await?;
        return Err(std::io::Error::other("the client is not using TLS; its URL must start with https://"));
    }
    let hello = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
    let config = tls.for_client(&hello.client_hello()).clone();
    hello.into_stream(config).await.map(Some)
}

/// Waits until a CRL revokes one of the certificates, and returns the reason.
async fn revocation(certificates: Option<ClientCertificates>) -> String {
    let Some(certificates) = certificates else { return std::future::pending().await };
    loop {
        // Created first, so that a change during the check is not missed.
        let reloaded = RELOADED.notified();
        if let Some(why) = certificates.revocation() {
            return why;
        }
        reloaded.await;
    }
}

async fn serve(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    service: &impl Service,
    client: Client,
    activity: &Arc<Activity>,
) {
    let client = &client;
    let handle = move |request| async move {
        let started = Instant::now();
        let (kind, response) = service.respond(client, request).await;
        client.shared.metrics.record(kind, response.status().as_u16(), started.elapsed());
        response
    };
    let limits = Limits { allows_half_close: client.shared.kind.allows_half_close, ..LIMITS };
    if let Err(error) = ottla_http::serve_http1(stream, &limits, activity, handle).await {
        debug!("[{}] the connection from {} failed: {error}", client.shared.kind.log_tag, client.address);
    }
}
