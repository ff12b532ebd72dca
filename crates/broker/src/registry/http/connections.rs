//! Accepts connections, runs their TLS handshakes, and closes those that are idle, revoked or too many.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsRawFd as _;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use ottla_metrics::line_budget::sanitize;
use ottla_security::{Principal, tls};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, Id, JoinSet};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::rustls::server::Acceptor;
use tokio_rustls::server::TlsStream;
use tracing::{debug, info, warn};

use super::authentication::LastLogin;
use super::{Shared, exchange};
use crate::lifecycle::clock::wall_ms;
use crate::lifecycle::descriptors::DescriptorLimit;
use crate::security::principal::{java_address, of_certificate};
use crate::security::revocation::{ClientCertificates, RELOADED};

/// The time for the TLS handshake, and then for the headers of the first request.
const SETUP_TIMEOUT: Duration = Duration::from_secs(15);
/// The time in which a client must read a response and send the headers of its next request.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The size of a request's headers, which may include a large token. It is also the size of the read buffer.
const MAX_HEAD_BYTES: usize = 32 << 10;

/// An established connection.
pub(super) struct Client {
    pub(super) shared: Arc<Shared>,
    pub(super) address: SocketAddr,
    /// The address as ACLs have it.
    pub(super) host: Arc<str>,
    /// The principal of its certificate, or `User:ANONYMOUS`. On a listener with SASL, each request has its own.
    pub(super) principal: Principal,
    pub(super) login: LastLogin,
    activity: Arc<Activity>,
}

impl Client {
    /// Stands for a user of the console.
    pub(super) fn without_connection(shared: Arc<Shared>, address: SocketAddr) -> Client {
        let (host, activity) = (java_address(address.ip()).into(), Arc::new(Activity(Mutex::default())));
        Client {
            shared,
            address,
            host,
            principal: Principal::anonymous(),
            login: LastLogin::default(),
            activity,
        }
    }
}

/// When a connection is closed, or `None` during a request, whose steps have their own timeouts.
struct Activity(Mutex<Option<Instant>>);

impl Activity {
    /// Waits until the connection has been idle for too long. A request only moves the deadline, and touches no timer.
    async fn expired(&self) {
        loop {
            let (deadline, now) = (*self.0.lock(), Instant::now());
            match deadline {
                Some(deadline) if deadline <= now => return,
                _ => sleep_until(deadline.unwrap_or(now + IDLE_TIMEOUT)).await,
            }
        }
    }
}

struct Open {
    peer: IpAddr,
    activity: Arc<Activity>,
    task: AbortHandle,
}

/// Returns the connection that makes room for a new one. It belongs to the address with the most connections, so that one
/// client cannot lock out the others. Of these it is the one that would time out first.
fn least_important(open: &HashMap<Id, Open>) -> Option<Id> {
    let mut counts: HashMap<IpAddr, usize> = HashMap::new();
    open.values().for_each(|it| *counts.entry(it.peer).or_default() += 1);
    let rank = |it: &Open| {
        let deadline = *it.activity.0.lock();
        (Reverse(counts[&it.peer]), deadline.is_none(), deadline)
    };
    open.iter().min_by_key(|(_, it)| rank(it)).map(|(id, _)| *id)
}

/// Serves connections until the future is dropped, which closes them.
pub(super) async fn accept(socket: TcpListener, shared: Arc<Shared>) {
    let (mut tasks, mut open) = (JoinSet::new(), HashMap::<Id, Open>::new());
    let gate = &shared.node.gate;
    loop {
        shared.metrics.connections.store(open.len(), Ordering::Relaxed);
        let accepted = tokio::select! {
            biased;
            Some(ended) = tasks.join_next_with_id() => {
                open.remove(&ended.map_or_else(|error| error.id(), |(id, ())| id));
                continue;
            }
            () = gate.becomes(false), if !open.is_empty() => {
                open.drain().for_each(|(_, it)| it.task.abort());
                continue;
            }
            accepted = socket.accept() => accepted,
        };
        let (stream, address) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                shared.warn(format_args!("failed to accept a connection: {error}"));
                sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        if !gate.is_open() || !shared.has_descriptor_for(&stream) {
            continue;
        }
        let limit = shared.settings.max_connections;
        if open.len() >= limit
            && let Some(closed) = least_important(&open).and_then(|id| open.remove(&id))
        {
            closed.task.abort();
            shared.warn(format_args!(
                "closing a connection from {} to accept another: ottla.schema.registry.max.connections is {limit}",
                closed.peer
            ));
        }
        let activity = Arc::new(Activity(Mutex::new(Some(Instant::now() + SETUP_TIMEOUT))));
        let task = tasks.spawn(establish(shared.clone(), stream, address, activity.clone()));
        open.insert(task.id(), Open { peer: address.ip().to_canonical(), activity, task });
        // In a flood, open connections are served and closed ones release their sockets before the next is accepted.
        tokio::task::yield_now().await;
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
            warn!("[SchemaRegistry] {line}{suppressed}");
        }
    }

    pub(super) fn log_failed_authentication(&self, address: SocketAddr, why: &str) {
        if let Some(suppressed) = self.node.lines.spend(wall_ms()) {
            let (host, port, why) = (address.ip().to_canonical(), address.port(), sanitize(why));
            info!("[SchemaRegistry] Failed authentication with /{host} (port {port}) ({why}){suppressed}");
        }
    }
}

/// Runs the TLS handshake if the listener has one, and serves the connection.
async fn establish(shared: Arc<Shared>, stream: TcpStream, address: SocketAddr, activity: Arc<Activity>) {
    let _ = stream.set_nodelay(true);
    let client = |principal| Client {
        shared: shared.clone(),
        address,
        host: java_address(address.ip()).into(),
        principal,
        login: LastLogin::default(),
        activity: activity.clone(),
    };
    let Some(security) = shared.security.as_ref().filter(|it| it.listener.protocol.uses_tls()) else {
        return serve(stream, client(Principal::anonymous())).await;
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
    *activity.0.lock() = Some(Instant::now() + SETUP_TIMEOUT);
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
        () = serve(stream, client(principal)) => {}
    }
}

/// Returns `None` if the client leaves without sending anything, as a probe does.
async fn handshake(
    tls: &tls::Server,
    mut stream: TcpStream,
) -> std::io::Result<Option<TlsStream<TcpStream>>> {
    const HANDSHAKE: u8 = 0x16;
    const USE_TLS: &[u8] =
        b"HTTP/1.1 400 Bad Request\r\ncontent-type: application/json\r\nconnection: close\r\n\r\n\
        {\"error_code\":400,\"message\":\"this schema registry requires TLS; use https:// in its URL\"}";
    let mut first = [0];
    if stream.peek(&mut first).await.unwrap_or(0) == 0 {
        return Ok(None);
    }
    if first[0] != HANDSHAKE {
        // Closing with unread bytes would reset the connection before the client has the response.
        let _read = stream.read(&mut vec![0; MAX_HEAD_BYTES]).await?;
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

async fn serve(stream: impl AsyncRead + AsyncWrite + Unpin, client: Client) {
    let client = &client;
    let service = service_fn(move |request| async move {
        let started = Instant::now();
        *client.activity.0.lock() = None;
        let (access, response) = exchange::respond(client, request).await;
        let ended = Instant::now();
        *client.activity.0.lock() = Some(ended + IDLE_TIMEOUT);
        client.shared.metrics.record(access, response.status().as_u16(), ended - started);
        Ok::<_, Infallible>(response)
    });
    let connection = http1::Builder::new()
        .header_read_timeout(None)
        .max_buf_size(MAX_HEAD_BYTES)
        // A client may close its side after the request.
        .half_close(true)
        // A response is not copied, so its memory counts until it is written.
        .writev(true)
        .serve_connection(TokioIo::new(stream), service);
    tokio::select! {
        biased;
        ended = connection => if let Err(error) = ended {
            debug!("[SchemaRegistry] the connection from {} failed: {error}", client.address);
        },
        () = client.activity.expired() => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_address_with_the_most_connections_loses_its_longest_idle_one() {
        let (now, mut open, mut ids) = (Instant::now(), HashMap::new(), Vec::new());
        for (host, seconds) in [(1, Some(1)), (2, None), (2, Some(9)), (2, Some(5))] {
            let task = tokio::spawn(std::future::pending::<()>()).abort_handle();
            let deadline = seconds.map(|seconds| now + Duration::from_secs(seconds));
            ids.push(task.id());
            open.insert(
                task.id(),
                Open {
                    peer: [10, 0, 0, host].into(),
                    activity: Arc::new(Activity(Mutex::new(deadline))),
                    task,
                },
            );
        }
        for expected in [3, 2, 0, 1] {
            assert_eq!(least_important(&open), Some(ids[expected]));
            open.remove(&ids[expected]);
        }
    }

    #[tokio::test]
    async fn only_an_idle_connection_expires() {
        let expires =
            async |deadline, limit| timeout(limit, Activity(Mutex::new(deadline)).expired()).await.is_ok();
        let moment = Duration::from_millis(10);
        assert!(expires(Some(Instant::now() + moment), IDLE_TIMEOUT).await);
        assert!(!expires(None, moment).await);
    }
}
