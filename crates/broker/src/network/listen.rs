//! Listeners: bind, accept, and hand connections to the network threads.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, ToSocketAddrs};
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::time::Duration;

use ottla_client::Gate;
use ottla_config::NodeConfig;
use ottla_protocol::Listener;
use socket2::{Domain, Protocol, Socket, Type};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::oneshot;
use tracing::{error, info, warn};

use crate::lifecycle::clock::wall_ms;
use crate::lifecycle::descriptors::DescriptorLimit;
use crate::metrics::line_budget::LineBudget;
use crate::network::Accepted;
use crate::quota::ClientQuotas;
use crate::quota::connections::ConnectionQuotas;
use crate::security::ListenerSecurity;
use crate::services::Services;
use crate::start_error::StartError;

/// The default listen backlog. The OS has its own limit (`net.core.somaxconn` on Linux). A connection that
/// overflows the backlog is dropped silently, and the client retries after a second.
const BACKLOG: i32 = 4_096;

/// Returns `socket.listen.backlog.size` if it is set explicitly. Kafka's default of 50 is not used, because
/// it overflows on every restart of a cluster with more clients than that.
fn backlog(config: &NodeConfig) -> i32 {
    if config.settings().is_set("socket.listen.backlog.size") { config.sockets.backlog } else { BACKLOG }
}

/// Binds every listener except those with a pre-bound socket in `given`. Runs first, so that a bind failure
/// is reported before anything else starts.
pub(crate) fn bind_all(
    config: &NodeConfig,
    mut given: PreBoundSockets,
) -> Result<Vec<BoundListener>, StartError> {
    let mut sockets = Vec::new();
    for wanted in &config.listeners.bound {
        let is_controller = config.listeners.is_controller(&wanted.name);
        let listener = if is_controller { Listener::Controller } else { Listener::Broker };
        let security = ListenerSecurity::of(config, wanted)?;
        if let Some(at) = given.iter().position(|(name, _)| *name == wanted.name) {
            let (name, socket) = given.swap_remove(at);
            if let Err(source) = socket.set_nonblocking(true) {
                return Err(unusable(name, &socket, source));
            }
            sockets.push(BoundListener { listener_name: name.into(), listener, security, socket });
            continue;
        }
        let mut last = None;
        for address in addresses(wanted)? {
            match bind(address, backlog(config)) {
                Ok(socket) => {
                    last = None;
                    let listener_name = wanted.name.as_str().into();
                    let security = security.clone();
                    sockets.push(BoundListener { listener_name, listener, security, socket });
                    break;
                }
                // Fall back to IPv4 on a machine without IPv6. A port that is in use fails immediately.
                Err(source) => {
                    let taken = source.kind() == io::ErrorKind::AddrInUse;
                    last = Some(StartError::Bind { listener: wanted.name.clone(), address, source });
                    if taken {
                        break;
                    }
                }
            }
        }
        if let Some(error) = last {
            return Err(error);
        }
    }
    match given.pop() {
        None => Ok(sockets),
        Some((name, socket)) => {
            let why = "a pre-bound socket was given for a listener that is not configured or already has one";
            Err(unusable(name, &socket, io::Error::new(io::ErrorKind::InvalidInput, why)))
        }
    }
}

/// Pre-bound listening sockets, each with its listener name.
pub(crate) type PreBoundSockets = Vec<(String, std::net::TcpListener)>;

fn unusable(listener: String, socket: &std::net::TcpListener, source: io::Error) -> StartError {
    let address = socket.local_addr().unwrap_or_else(|_| (Ipv4Addr::UNSPECIFIED, 0).into());
    StartError::Bind { listener, address, source }
}

/// Returns the candidate addresses of a listener. The first one that can be bound is used.
fn addresses(wanted: &ottla_config::Listener) -> Result<Vec<SocketAddr>, StartError> {
    let Some(host) = &wanted.host else {
        return Ok(vec![
            SocketAddr::from((Ipv6Addr::UNSPECIFIED, wanted.port)),
            SocketAddr::from((Ipv4Addr::UNSPECIFIED, wanted.port)),
        ]);
    };
    let found = (host.as_str(), wanted.port).to_socket_addrs().map_err(|source| StartError::Resolve {
        listener: wanted.name.clone(),
        host: host.clone(),
        port: wanted.port,
        source,
    })?;
    // As a JVM does: the first IPv4 address of a name, unless it has none.
    Ok(found.min_by_key(SocketAddr::is_ipv6).into_iter().collect())
}

/// Binds one address. The IPv6 wildcard also accepts IPv4 clients, as in the JVM.
fn bind(address: SocketAddr, backlog: i32) -> io::Result<std::net::TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    if address.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(backlog)?;
    Ok(socket.into())
}

/// A bound listener socket.
pub(crate) struct BoundListener {
    pub(crate) listener_name: Arc<str>,
    pub(crate) listener: Listener,
    /// The TLS and SASL configuration; `None` for PLAINTEXT.
    pub(crate) security: Option<Arc<ListenerSecurity>>,
    pub(crate) socket: std::net::TcpListener,
}

/// The thread that accepts connections for all listeners (Kafka's `Acceptor`). It does nothing else, so
/// connections wait in the backlog only as long as [`ConnectionQuotas`] requires.
pub(crate) struct Acceptor {
    stop: oneshot::Sender<()>,
    join: std::thread::JoinHandle<()>,
}

impl Acceptor {
    /// Starts the thread. It assigns connections to the network threads round-robin.
    pub(crate) fn start(
        sockets: Vec<BoundListener>,
        services: &Services,
        threads: &[UnboundedSender<Accepted>],
    ) -> io::Result<Acceptor> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().enable_time().build()?;
        let (stop, stopped) = oneshot::channel();
        let accept_loop = AcceptLoop {
            admission: services.admission.clone(),
            quotas: services.quotas.clone(),
            lines: services.lines.clone(),
            gate: services.config.outbound().gate.clone(),
            threads: threads.to_vec(),
        };
        let hold = services.lifecycle.pause().hold();
        let join = std::thread::Builder::new().name("acceptor".into()).spawn(move || {
            runtime.spawn(hold);
            runtime.block_on(async move {
                for socket in sockets {
                    let name = socket.listener_name.clone();
                    let accept_loop = accept_loop.clone();
                    tokio::spawn(async move {
                        if let Err(error) = accept_loop.accept(socket).await {
                            error!("failed to accept connections on listener {name}: {error}");
                        }
                    });
                }
                // The tasks end with the runtime.
                let _ = stopped.await;
            });
        })?;
        Ok(Acceptor { stop, join })
    }

    /// Stops accepting and joins the thread.
    pub(crate) fn stop(self) {
        drop(self.stop);
        let _ = self.join.join();
    }
}

/// The accept loop of a listener: applies the connection limits and hands connections to the network threads.
#[derive(Clone)]
struct AcceptLoop {
    admission: Arc<ConnectionQuotas>,
    quotas: Arc<ClientQuotas>,
    lines: Arc<LineBudget>,
    gate: Gate,
    threads: Vec<UnboundedSender<Accepted>>,
}

impl AcceptLoop {
    /// Waits until the connection has a descriptor that is not reserved for the logs. Further connections
    /// wait in the backlog.
    async fn wait_for_unreserved_descriptor(
        &self,
        mut stream: TcpStream,
        name: &str,
        listener: Listener,
    ) -> TcpStream {
        let mut is_reported = false;
        loop {
            let limit = DescriptorLimit::current();
            if limit.admits(stream.as_raw_fd(), listener == Listener::Controller) {
                return stream;
            }
            if !std::mem::replace(&mut is_reported, true)
                && let Some(suppressed) = self.lines.spend(wall_ms())
            {
                warn!(
                    "listener {name}: cannot accept more connections until some are closed: the rest of the limit of {} open \
                     files is reserved for the logs; raise the hard limit (LimitNOFILE, ulimit -Hn){suppressed}",
                    limit.0
                );
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
            // A duplicate gets the lowest free descriptor.
            if let Ok(duplicate) = stream.try_clone()
                && duplicate.as_raw_fd() < stream.as_raw_fd()
            {
                stream = duplicate;
            }
        }
    }

    /// Accepts until the network threads are gone.
    async fn accept(self, from: BoundListener) -> io::Result<()> {
        let BoundListener { listener_name, listener, security, socket } = from;
        // Tokio's listener would register every accepted socket with this thread's reactor until it is handed
        // over.
        #[expect(
            deprecated,
            reason = "concerns types whose descriptor can change; this listener's never does"
        )]
        let socket = AsyncFd::with_interest(socket, Interest::READABLE)?;
        for to in self.threads.iter().cycle() {
            let (stream, address) = loop {
                match socket.async_io(Interest::READABLE, std::net::TcpListener::accept).await {
                    Ok(accepted) => break accepted,
                    Err(error) => {
                        if let Some(suppressed) = self.lines.spend(wall_ms()) {
                            warn!("listener {listener_name}: cannot accept: {error}{suppressed}");
                        }
                        // Usually out of file descriptors: wait for some to be closed instead of spinning.
                        tokio::time::sleep(Duration::from_millis(100)).await;
                    }
                }
            };
            let stream = self.wait_for_unreserved_descriptor(stream, &listener_name, listener).await;
            if !self.gate.is_open() {
                continue;
            }
            let wait_ms = self.admission.wait_for_slot(&listener_name).await;
            let ClientQuotas { addresses, listener_metrics, .. } = &*self.quotas;
            let now_ms = self.quotas.now_ms();
            listener_metrics.accepted(&listener_name, wait_ms, now_ms);
            // Client quotas must not lock cluster nodes out of the controllers.
            let is_exempt = listener == Listener::Controller && addresses.is_cluster_node(address.ip());
            if !is_exempt && let Some(throttle_time) = addresses.throttle_time(address.ip(), now_ms) {
                listener_metrics.throttled(&listener_name, throttle_time.as_secs_f64() * 1_000.0, now_ms);
                tokio::spawn(async move {
                    tokio::time::sleep(throttle_time).await;
                    drop(stream);
                });
                continue;
            }
            let permit = match self.admission.admit(&listener_name, address.ip()) {
                Ok(permit) => permit,
                Err(limit) => {
                    if let Some(suppressed) = self.lines.spend(wall_ms()) {
                        info!(
                            "Rejected connection from /{}, address already has the configured maximum of {limit} connections (listener {listener_name}, max.connections.per.ip).{suppressed}",
                            address.ip().to_canonical()
                        );
                    }
                    continue;
                }
            };
            let (listener_name, security) = (listener_name.clone(), security.clone());
            let accepted = Accepted { stream, address, listener_name, listener, security, permit };
            if to.send(accepted).is_err() {
                break;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how many of 200 clients can connect while nothing accepts.
    fn connected(line: &str, timeout: Duration) -> usize {
        let text = format!(
            "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@localhost:9093\n\
             controller.listener.names=CONTROLLER\nlisteners=PLAINTEXT://:9092,CONTROLLER://:9093\n{line}\n"
        );
        let config = NodeConfig::load("test", text.as_bytes(), &[]).unwrap().config;
        let socket = bind(SocketAddr::from(([127, 0, 0, 1], 0)), backlog(&config)).unwrap();
        let at = socket.local_addr().unwrap();
        let connect = |_| TcpStream::connect_timeout(&at, timeout).ok();
        let clients: Vec<TcpStream> = (0..200).map_while(connect).collect();
        clients.len()
    }

    #[test]
    fn pre_bound_socket_is_used_only_for_its_listener() {
        let text = "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@localhost:9093\n\
                    controller.listener.names=CONTROLLER\nlisteners=PLAINTEXT://localhost:0,CONTROLLER://localhost:0\n";
        let config = NodeConfig::load("test", text.as_bytes(), &[]).unwrap().config;
        let given = |name: &str| {
            let socket = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
            (socket.local_addr().unwrap(), vec![(name.to_owned(), socket)])
        };
        let (at, sockets) = given("PLAINTEXT");
        let bound = bind_all(&config, sockets).unwrap();
        let find = |name: &str| bound.iter().find(|socket| &*socket.listener_name == name).unwrap();
        assert_eq!(find("PLAINTEXT").socket.local_addr().unwrap(), at);
        assert_ne!(find("CONTROLLER").socket.local_addr().unwrap(), at);
        let refused = bind_all(&config, given("OTHER").1).err().unwrap().to_string();
        assert!(refused.contains("OTHER"), "{refused}");
    }

    #[test]
    fn backlog_holds_a_connection_storm() {
        assert_eq!(connected("", Duration::from_secs(60)), 200);
        // On a busy machine the short timeout can only lower the count.
        assert!(
            connected("socket.listen.backlog.size=20", Duration::from_millis(300)) < 30,
            "the configured backlog applies"
        );
    }
}
