//! Listeners, network threads and their connections (Kafka's `SocketServer`). A network thread is an
//! [event loop](crate::event_loop), and owns its connections until they close.

pub(crate) mod acceptor;
pub(crate) mod connection;
mod encrypted;
mod handshake;
mod inbox;
pub(crate) mod listen;
mod request_log;
mod request_timer;
mod revoked;
mod schema_walk;
pub(crate) mod threads;
mod transport;
mod unsent;

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd as _;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use crate::event_loop::EventLoop;
use ottla_protocol::Listener;
use ottla_quota::connections::Permit;
use parking_lot::Mutex;
use socket2::SockRef;
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tracing::{debug, warn};

use crate::fetch;
use crate::network::connection::Connection;
use crate::request::RequestContext;
use crate::request::thread::NetThread;
use crate::security::ListenerSecurity;
use crate::security::revocation::ClientCertificates;
use transport::Transport;
use unsent::Unsent;

/// While other connections wait for request memory, one that has some must receive a share of its request in this time.
const PROGRESS_PERIOD_MS: i64 = 5_000;
/// The inverse of that share. A request then has about a minute.
const PROGRESS_SHARES: usize = 12;

/// A handle for closing a connection that is idle, over a limit, or no longer served.
pub(crate) struct ConnectionHandle {
    permit: Permit,
    address: SocketAddr,
    listener_name: Arc<str>,
    /// The time of the last activity, on the thread's monotonic clock.
    active_ms: AtomicI64,
    /// The request for which the connection has reserved memory.
    receiving: Mutex<Option<Receiving>>,
    /// The client's certificates, for checks against later CRLs.
    certificates: OnceLock<Box<ClientCertificates>>,
    close: Notify,
}

/// A request's size, and the time at which it last completed a share of it.
struct Receiving {
    size: usize,
    received: usize,
    at_ms: i64,
}

impl ConnectionHandle {
    /// Records activity on the connection.
    pub(crate) fn touch(&self, thread: &NetThread) {
        self.active_ms.store(thread.running_ms(), Ordering::Relaxed);
    }

    /// Records the size and the received bytes of the request that has reserved memory, or that there is none.
    fn set_receiving(&self, request: Option<(usize, usize)>, thread: &NetThread) {
        let mut receiving = self.receiving.lock();
        match (request, &*receiving) {
            (Some((size, received)), Some(last)) if received - last.received < size / PROGRESS_SHARES => {}
            _ => {
                *receiving =
                    request.map(|(size, received)| Receiving { size, received, at_ms: thread.running_ms() })
            }
        }
    }
}

/// The connections of a thread.
struct Connections {
    thread: Arc<NetThread>,
    open: Mutex<HashMap<u64, Arc<ConnectionHandle>>>,
    last: AtomicU64,
    unsent: Arc<Unsent>,
}

/// A guard that unregisters a connection on drop.
struct Entry {
    connections: Arc<Connections>,
    number: u64,
}

impl Drop for Entry {
    fn drop(&mut self) {
        let Some(handle) = self.connections.open.lock().remove(&self.number) else { return };
        self.connections
            .thread
            .metrics
            .lock()
            .connections
            .entry(handle.listener_name.clone())
            .or_default()[1] += 1;
    }
}

/// A connection that was accepted, on its way to a network thread.
struct Accepted {
    stream: std::net::TcpStream,
    address: SocketAddr,
    listener_name: Arc<str>,
    listener: Listener,
    /// The TLS and SASL configuration; `None` for PLAINTEXT.
    security: Option<Arc<ListenerSecurity>>,
    permit: Permit,
}

impl Connections {
    /// Starts the tasks that look after a new thread's connections.
    fn start(thread: NetThread, unsent: Unsent, event_loop: &EventLoop) -> Arc<Connections> {
        let connections = Arc::new(Connections {
            thread: Arc::new(thread),
            open: Mutex::default(),
            last: AtomicU64::new(0),
            unsent: Arc::new(unsent),
        });
        event_loop.spawn_endless(connections.thread.services.lifecycle.pause().hold());
        event_loop.spawn_endless(fetch::run_timers(connections.thread.fetch.clone()));
        event_loop.spawn_endless(connections.clone().close_idle());
        event_loop.spawn_endless(connections.clone().close_surplus());
        event_loop.spawn_endless(connections.clone().close_stalled());
        event_loop.spawn_endless(connections.clone().close_revoked());
        event_loop.spawn_endless(connections.clone().close_when_isolated());
        connections
    }

    fn count(&self) -> usize {
        self.open.lock().len()
    }

    fn close(&self, is_closed: impl Fn(&ConnectionHandle) -> bool) {
        self.open.lock().values().filter(|open| is_closed(open)).for_each(|open| open.close.notify_one());
    }

    /// Serves a connection on `event_loop` until it ends or is closed through its handle. The kernel queues at most
    /// `unsent_bytes` for it.
    fn adopt(self: &Arc<Self>, accepted: Accepted, unsent_bytes: usize, event_loop: &EventLoop) {
        let Accepted { stream, address, listener_name, listener, security, permit } = accepted;
        let (thread, context) = (self.thread.clone(), RequestContext::new(address, &listener_name, listener));
        thread.metrics.lock().connections.entry(listener_name.clone()).or_default()[0] += 1;
        let active_ms = AtomicI64::new(thread.running_ms());
        let handle = Arc::new(ConnectionHandle {
            permit,
            address,
            listener_name,
            active_ms,
            receiving: Mutex::default(),
            certificates: OnceLock::new(),
            close: Notify::new(),
        });
        let entry = Entry { connections: self.clone(), number: self.last.fetch_add(1, Ordering::Relaxed) };
        self.open.lock().insert(entry.number, handle.clone());
        let (open, unsent) = (handle.clone(), self.unsent.clone());
        let serve = async move {
            let stream = match configure(stream, &thread, unsent_bytes) {
                Ok(stream) => stream,
                Err(error) => return debug!(%error, "failed to set up an accepted connection"),
            };
            let established = match &security {
                None => Some((Transport::Plain(stream), context, Vec::new())),
                // Boxed, so that the handshake state is freed once the client is authenticated.
                Some(security) => Box::pin(handshake::establish(&thread, stream, security, context)).await,
            };
            let Some((mut stream, context, ahead)) = established else { return };
            if !open.watch_certificates(&thread, security.as_ref(), &stream) {
                return;
            }
            stream.limit_buffering(unsent_bytes);
            Connection::new(thread, unsent, open, stream, context, ahead).serve().await;
        };
        // Boxed, because a future that is moved into another takes its space twice.
        let serve = Box::pin(serve);
        event_loop.spawn(async move {
            let _entry = entry;
            tokio::select! {
                biased;
                () = serve => {}
                () = handle.close.notified() => debug!(%address, "closing connection: it is idle, over a limit or no longer served"),
            }
        });
    }

    /// Closes connections that have been idle for `connections.max.idle.ms`.
    async fn close_idle(self: Arc<Self>) {
        let idle_ms = self.thread.limits.idle_ms;
        if idle_ms < 0 {
            return;
        }
        loop {
            tokio::time::sleep(Duration::from_millis((idle_ms / 8).clamp(50, 60_000) as u64)).await;
            let now_ms = self.thread.running_ms();
            self.close(|open| now_ms - open.active_ms.load(Ordering::Relaxed) > idle_ms);
        }
    }

    /// Closes connections in excess of `max.connections`, least recently used first.
    async fn close_surplus(self: Arc<Self>) {
        loop {
            let surplus = self.thread.services.admission.surplus();
            let mut open: Vec<Arc<ConnectionHandle>> = self.open.lock().values().cloned().collect();
            open.sort_by_cached_key(|open| open.active_ms.load(Ordering::Relaxed));
            for open in open {
                if open.permit.must_close() {
                    open.close.notify_one();
                    // Yield, so that the other threads close their share too.
                    tokio::task::yield_now().await;
                }
            }
            surplus.await;
        }
    }

    /// Closes connections that have stalled in the middle of a request whose memory others are waiting for.
    async fn close_stalled(self: Arc<Self>) {
        let thread = &self.thread;
        loop {
            thread.memory.until_contended().await;
            let now_ms = thread.running_ms();
            self.close(|open| {
                let is_stalled = |it: &&Receiving| now_ms - it.at_ms > PROGRESS_PERIOD_MS && thread.memory.pool(it.size).is_contended();
                let Some(size) = open.receiving.lock().as_ref().filter(is_stalled).map(|it| it.size) else { return false };
                if let Some(suppressed) = thread.services.lines.spend(thread.now_ms()) {
                    warn!(
                        "[SocketServer listenerName={}] closing connection from {}: its request of {size} bytes is arriving too \
                         slowly while other connections wait for request memory; raise queued.max.request.bytes{suppressed}",
                        open.listener_name, open.address
                    );
                }
                true
            });
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    }

    /// Closes every connection when fault injection isolates the node from the network.
    async fn close_when_isolated(self: Arc<Self>) {
        let gate = &self.thread.services.config.outbound().gate;
        loop {
            gate.becomes(false).await;
            self.close(|_| true);
            gate.becomes(true).await;
        }
    }
}

fn configure(stream: std::net::TcpStream, thread: &NetThread, unsent_bytes: usize) -> io::Result<TcpStream> {
    if !thread.services.config.outbound().gate.is_open() {
        return Err(io::ErrorKind::NetworkUnreachable.into());
    }
    stream.set_nonblocking(true)?;
    stream.set_nodelay(true)?;
    let socket = SockRef::from(&stream);
    socket.set_keepalive(true)?;
    thread.limits.send_buffer_bytes.map_or(Ok(()), |bytes| socket.set_send_buffer_size(bytes))?;
    thread.limits.receive_buffer_bytes.map_or(Ok(()), |bytes| socket.set_recv_buffer_size(bytes))?;
    ottla_platform::limit_unsent_bytes(stream.as_fd(), u32::try_from(unsent_bytes).unwrap_or(u32::MAX));
    TcpStream::from_std(stream)
}
