//! Binds the sockets of listeners.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs};
use std::sync::Arc;

use ottla_config::NodeConfig;
use ottla_protocol::Listener;
use ottla_security::jvm::SystemProperties;

use crate::security::ListenerSecurity;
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
        let Some(at) = given.iter().position(|(name, _)| *name == wanted.name) else {
            sockets.push(bind_listener(config, wanted)?);
            continue;
        };
        let security = ListenerSecurity::of(config, wanted)?;
        let (name, socket) = given.swap_remove(at);
        let address = match socket.set_nonblocking(true).and_then(|()| socket.local_addr()) {
            Ok(address) => address,
            Err(source) => return Err(unusable(name, &socket, source)),
        };
        sockets.push(BoundListener {
            listener_name: name.into(),
            listener: kind(config, wanted),
            security,
            socket,
            address,
        });
    }
    match given.pop() {
        None => Ok(sockets),
        Some((name, socket)) => {
            let why = "a pre-bound socket was given for a listener that is not configured or already has one";
            Err(unusable(name, &socket, io::Error::new(io::ErrorKind::InvalidInput, why)))
        }
    }
}

fn kind(config: &NodeConfig, listener: &ottla_config::Listener) -> Listener {
    if config.listeners.is_controller(&listener.name) { Listener::Controller } else { Listener::Broker }
}

/// Binds one listener.
pub(super) fn bind_listener(
    config: &NodeConfig,
    wanted: &ottla_config::Listener,
) -> Result<BoundListener, StartError> {
    let security = ListenerSecurity::of(config, wanted)?;
    let (socket, address) = bind_socket(config, wanted)?;
    Ok(BoundListener {
        listener_name: wanted.name.as_str().into(),
        listener: kind(config, wanted),
        security,
        socket,
        address,
    })
}

/// Checks that a listener's address belongs to this machine, and with `must_be_free` that its port is not in use.
pub(crate) fn check_address(
    config: &NodeConfig,
    wanted: &ottla_config::Listener,
    must_be_free: bool,
) -> Result<(), StartError> {
    let port = if must_be_free { wanted.port } else { 0 };
    bind_socket(config, &ottla_config::Listener { port, ..wanted.clone() }).map(drop)
}

pub(crate) fn bind_socket(
    config: &NodeConfig,
    wanted: &ottla_config::Listener,
) -> Result<(std::net::TcpListener, SocketAddr), StartError> {
    let mut addresses = addresses(wanted)?.into_iter().peekable();
    // An IPv4 and an IPv6 listener may have the same port (KIP-797).
    let shares_port = config
        .listeners
        .bound
        .iter()
        .any(|it| it.name != wanted.name && it.port == wanted.port && it.port != 0);
    let dual_stack = !shares_port && SystemProperties::read(&|name| std::env::var(name).ok()).is_dual_stack();
    while let Some(address) = addresses.next() {
        match ottla_platform::listen(address, backlog(config), dual_stack) {
            Ok(bound) => return Ok(bound),
            // Fall back to IPv4 on a machine without IPv6. A port that is in use fails immediately.
            Err(source) if source.kind() != io::ErrorKind::AddrInUse && addresses.peek().is_some() => {}
            Err(source) => return Err(StartError::Bind { listener: wanted.name.clone(), address, source }),
        }
    }
    let (host, source) = (wanted.host.clone().unwrap_or_default(), io::ErrorKind::NotFound.into());
    Err(StartError::Resolve { listener: wanted.name.clone(), host, port: wanted.port, source })
}

/// Returns the broker listeners that a dynamic configuration adds to those of the properties file.
pub(super) fn added<'a>(
    file: &'a NodeConfig,
    current: &'a NodeConfig,
) -> impl Iterator<Item = &'a ottla_config::Listener> {
    let is_new =
        |listener: &&ottla_config::Listener| file.listeners.bound.iter().all(|it| it.name != listener.name);
    current.listeners.brokers().filter(is_new).filter(|_| file.roles.broker)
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

/// A bound listener socket.
pub(crate) struct BoundListener {
    pub(crate) listener_name: Arc<str>,
    pub(crate) listener: Listener,
    /// The TLS and SASL configuration; `None` for PLAINTEXT.
    pub(crate) security: Option<Arc<ListenerSecurity>>,
    pub(crate) socket: std::net::TcpListener,
    /// The configured address, with the bound port. The socket of `0.0.0.0` may be bound to `::`.
    pub(crate) address: SocketAddr,
}

#[cfg(test)]
mod tests {
    use std::net::TcpStream;
    use std::time::Duration;

    use super::*;

    /// Returns how many of 200 clients can connect while nothing accepts.
    fn connected(line: &str, timeout: Duration) -> usize {
        let text = format!(
            "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@localhost:9093\n\
             controller.listener.names=CONTROLLER\nlisteners=PLAINTEXT://:9092,CONTROLLER://:9093\n{line}\n"
        );
        let config = NodeConfig::load("test", text.as_bytes(), &[]).unwrap().config;
        let (_socket, at) =
            ottla_platform::listen(([127, 0, 0, 1], 0).into(), backlog(&config), true).unwrap();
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

    #[test]
    fn a_listener_on_the_ipv4_wildcard_accepts_ipv6_if_the_machine_has_it() {
        let text = "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@localhost:9093\n\
                    controller.listener.names=CONTROLLER\nlisteners=PLAINTEXT://0.0.0.0:0,CONTROLLER://localhost:0\n\
                    advertised.listeners=PLAINTEXT://localhost:9092\n";
        let config = NodeConfig::load("test", text.as_bytes(), &[]).unwrap().config;
        let bound = bind_all(&config, Vec::new()).unwrap();
        assert_eq!(bound[0].address.ip(), Ipv4Addr::UNSPECIFIED);
        let has_ipv6 = std::net::TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).is_ok();
        assert_eq!(TcpStream::connect((Ipv6Addr::LOCALHOST, bound[0].address.port())).is_ok(), has_ipv6);
    }
}
