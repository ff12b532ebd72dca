//! Network threads (Kafka's `SocketServer` processors). Each runs a single-threaded runtime and owns its
//! connections until they close.

pub(crate) mod connection;
mod encrypted;
mod handshake;
pub(crate) mod listen;
mod transport;

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use ottla_client::Gate;
use ottla_protocol::Listener;
use socket2::SockRef;
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::task::LocalSet;
use tracing::debug;

use crate::coordinator::MemberConnection;
use crate::fetch::{self, FetchSessionCache};
use crate::network::connection::Connection;
use crate::quota::channel::Channel;
use crate::quota::connections::{ConnectionQuotas, Permit};
use crate::request::RequestContext;
use crate::request::thread::{Limits, NetThread};
use crate::security::ListenerSecurity;
use crate::security::principal::anonymous;
use crate::services::Services;
use crate::share::ShareConnection;
use crate::telemetry::TelemetryConnection;
use transport::Transport;

/// A handle for closing a connection that is idle or over the limit.
pub(crate) struct ConnectionHandle {
    permit: Permit,
    /// The time of the last activity, on the thread's monotonic clock.
    active_ms: Cell<i64>,
    close: tokio::sync::Notify,
}

impl ConnectionHandle {
    /// Records activity on the connection.
    pub(crate) fn touch(&self, thread: &NetThread) {
        self.active_ms.set(thread.running_ms());
    }
}

/// The connections of a thread.
struct Connections {
    thread: Rc<NetThread>,
    open: RefCell<HashMap<u64, Rc<ConnectionHandle>>>,
    last: Cell<u64>,
}

impl Connections {
    /// Registers a connection until the returned entry is dropped.
    fn register(self: &Rc<Self>, open: Rc<ConnectionHandle>) -> Entry {
        let number = self.last.get() + 1;
        self.last.set(number);
        self.open.borrow_mut().insert(number, open);
        Entry { connections: self.clone(), number }
    }
}

/// A guard that unregisters a connection on drop.
struct Entry {
    connections: Rc<Connections>,
    number: u64,
}

impl Drop for Entry {
    fn drop(&mut self) {
        self.connections.open.borrow_mut().remove(&self.number);
    }
}

/// A connection that was accepted, on its way to a network thread.
pub(crate) struct Accepted {
    pub(crate) stream: std::net::TcpStream,
    pub(crate) address: SocketAddr,
    pub(crate) listener_name: Arc<str>,
    pub(crate) listener: Listener,
    /// The TLS and SASL configuration; `None` for PLAINTEXT.
    pub(crate) security: Option<Arc<ListenerSecurity>>,
    pub(crate) permit: Permit,
}

/// A handle for sending connections to a network thread and joining it.
pub(crate) struct Handle {
    pub(crate) accepted: mpsc::UnboundedSender<Accepted>,
    pub(crate) join: std::thread::JoinHandle<()>,
}

/// Starts network thread `index`. It ends when every sender of [`Handle::accepted`] is gone, closing its
/// connections.
pub(crate) fn start(index: usize, services: Arc<Services>, limits: Limits) -> io::Result<Handle> {
    let (admission, gate) = (services.admission.clone(), services.config.outbound().gate.clone());
    let hold = services.lifecycle.pause().hold();
    let (accepted, mut incoming) = mpsc::unbounded_channel::<Accepted>();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().enable_time().build()?;
    let join = std::thread::Builder::new().name(format!("network-{index}")).spawn(move || {
        let thread = Rc::new(NetThread::new(services, limits));
        let watermark_delay = thread.watermark_delay.clone();
        let connections = Rc::new(Connections { thread, open: RefCell::default(), last: Cell::new(0) });
        let local = LocalSet::new();
        local.spawn_local(hold);
        local.spawn_local(fetch::run_timers(watermark_delay));
        local.spawn_local(sweep_idle(Rc::downgrade(&connections)));
        local.spawn_local(close_surplus(Rc::downgrade(&connections), admission));
        local.spawn_local(close_when_isolated(Rc::downgrade(&connections), gate.clone()));
        local.block_on(&runtime, async move {
            while let Some(accepted) = incoming.recv().await {
                if !gate.is_open() {
                    continue;
                }
                if let Err(error) = adopt(&connections, accepted) {
                    debug!(%error, "failed to set up an accepted connection");
                }
            }
        });
    })?;
    Ok(Handle { accepted, join })
}

fn adopt(connections: &Rc<Connections>, accepted: Accepted) -> io::Result<()> {
    let thread = &connections.thread;
    let Accepted { stream, address, listener_name, listener, security, permit } = accepted;
    stream.set_nonblocking(true)?;
    stream.set_nodelay(true)?;
    let socket = SockRef::from(&stream);
    socket.set_keepalive(true)?;
    if thread.limits.send_buffer_bytes > 0 {
        socket.set_send_buffer_size(thread.limits.send_buffer_bytes as usize)?;
    }
    if thread.limits.receive_buffer_bytes > 0 {
        socket.set_recv_buffer_size(thread.limits.receive_buffer_bytes as usize)?;
    }
    let stream = TcpStream::from_std(stream)?;
    let context = RequestContext {
        address,
        principal: anonymous(),
        listener_name,
        listener,
        forwarded: false,
        session: None,
        replica_session: FetchSessionCache::for_follower(),
        permits: RefCell::default(),
        channel: Channel::default(),
        members: MemberConnection::default(),
        heartbeat_token: Default::default(),
        share: ShareConnection::default(),
        telemetry: TelemetryConnection::default(),
    };
    let active_ms = Cell::new(thread.running_ms());
    let open = Rc::new(ConnectionHandle { permit, active_ms, close: tokio::sync::Notify::new() });
    let entry = connections.register(open.clone());
    let Some(security) = security else {
        let connection = Connection::new(thread.clone(), Transport::Plain(stream), context);
        tokio::task::spawn_local(serve_until_closed(entry, open.clone(), address, connection.serve(open)));
        return Ok(());
    };
    let (thread, served) = (thread.clone(), open.clone());
    let established = async move {
        // Boxed, so that the handshake state is freed once the client is authenticated.
        let established = Box::pin(handshake::establish(&thread, stream, &security, context)).await;
        if let Some((stream, context, ahead)) = established {
            Connection::new(thread, stream, context).beginning_with(ahead).serve(served).await;
        }
    };
    tokio::task::spawn_local(serve_until_closed(entry, open, address, established));
    Ok(())
}

/// Serves a connection until it ends or is closed through its handle.
async fn serve_until_closed(
    entry: Entry,
    open: Rc<ConnectionHandle>,
    address: SocketAddr,
    served: impl Future<Output = ()>,
) {
    let _entry = entry;
    tokio::select! {
        biased;
        () = served => {}
        () = open.close.notified() => debug!(%address, "closing connection: it is idle or exceeds max.connections"),
    }
}

/// Closes connections that have been idle for `connections.max.idle.ms`.
async fn sweep_idle(connections: Weak<Connections>) {
    loop {
        let idle_ms = match connections.upgrade() {
            Some(connections) => connections.thread.limits.idle_ms,
            None => return,
        };
        let period_ms = if idle_ms < 0 { 60_000 } else { (idle_ms / 8).clamp(50, 60_000) };
        tokio::time::sleep(Duration::from_millis(period_ms as u64)).await;
        let Some(connections) = connections.upgrade() else { return };
        let now_ms = connections.thread.running_ms();
        for open in connections.open.borrow().values() {
            if idle_ms >= 0 && now_ms - open.active_ms.get() > idle_ms {
                open.close.notify_one();
            }
        }
    }
}

/// Closes connections in excess of `max.connections`, least recently used first.
async fn close_surplus(connections: Weak<Connections>, admission: Arc<ConnectionQuotas>) {
    loop {
        let surplus = admission.surplus();
        if let Some(connections) = connections.upgrade() {
            let mut open: Vec<Rc<ConnectionHandle>> = connections.open.borrow().values().cloned().collect();
            open.sort_by_key(|open| open.active_ms.get());
            for open in open {
                if open.permit.must_close() {
                    open.close.notify_one();
                    // Yield, so that the other threads close their share too.
                    tokio::task::yield_now().await;
                }
            }
        }
        surplus.await;
    }
}

/// Closes every connection when fault injection isolates the node from the network.
async fn close_when_isolated(connections: Weak<Connections>, gate: Gate) {
    loop {
        gate.becomes(false).await;
        let Some(connections) = connections.upgrade() else { return };
        connections.open.borrow().values().for_each(|open| open.close.notify_one());
        drop(connections);
        gate.becomes(true).await;
    }
}
