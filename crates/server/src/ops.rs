//! Binds the operations port (console, metrics, health checks) and connects it to the node.

use std::net::{Ipv4Addr, SocketAddr, ToSocketAddrs as _};
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::{Arc, OnceLock, Weak};

use ottla_base::sort::StableSort;
use ottla_broker::Node;
use ottla_config::NodeConfig;
use ottla_config::node::OpsListener;
use ottla_ops::{
    Bound, ConsoleSettings, HistogramSample, LocalEndpoint, LocalNode, MetricSample, NodeStatus, Ops,
    PublicEndpoints, RestartCheck, SaslListener, SchemaRegistryRequest, State,
};
use subtle::ConstantTimeEq as _;
use tokio_rustls::rustls::ServerConfig;
use tracing::{info, warn};

use crate::{console_token, port_owner, process};

/// The adapter through which the operations port reads the node. It reports a fixed status until the node
/// exists.
struct NodeAdapter {
    node: OnceLock<Weak<Node>>,
    before: NodeStatus,
    /// Whether any listener uses SASL or TLS according to the configuration. Only used until the node exists.
    requires_authentication: bool,
    open: PublicEndpoints,
    allows_remote_anonymous: bool,
    metric_names: String,
    console: ConsoleSettings,
    /// The directory of the change token, if the port is open.
    token_dir: Option<PathBuf>,
    change_token: OnceLock<String>,
}

/// The operations port, bound but not serving yet.
pub(crate) struct Port {
    bound: Option<Bound>,
    names: Vec<String>,
    view: Arc<NodeAdapter>,
}

impl Port {
    /// Binds the address in `ottla.ops.listener`, or by default the first free port of a range.
    ///
    /// # Errors
    /// Returns a message for the operator if an explicitly configured address cannot be bound.
    pub(crate) fn bind(config: &NodeConfig) -> Result<Port, String> {
        let own: Vec<u16> = config.listeners.bound.iter().map(|listener| listener.port).collect();
        let mut names: Vec<String> = config
            .listeners
            .bound
            .iter()
            .chain(&config.listeners.advertised)
            .filter_map(|listener| listener.host.clone())
            .collect();
        names.push(rustix::system::uname().nodename().to_string_lossy().into_owned());
        names.extend(config.settings().list("ottla.ops.hosts").iter().map(|name| name.to_string()));
        let bound = match &config.ops_listener {
            OpsListener::Off => None,
            OpsListener::AnyOf(ports) => {
                let free = ports.iter().filter(|port| !own.contains(port));
                let bound = Bound::first_of(free.map(|port| (Ipv4Addr::LOCALHOST, port).into()));
                bound
                    .map_err(|error| warn!("the console and metrics are disabled: no port from 8780 to 8879 is free ({error}); next: set ottla.ops.listener"))
                    .ok()
            }
            OpsListener::At(at) => {
                names.push(at.host.clone());
                let error_message = |why: String| format!("ottla.ops.listener={at}: {why}");
                let found = (at.host.as_str(), at.port)
                    .to_socket_addrs()
                    .map_err(|e| error_message(e.to_string()))?;
                let mut found: Vec<SocketAddr> = found.collect();
                // As for client listeners, prefer the first IPv4 address of the host.
                found.stable_sort_by_key(SocketAddr::is_ipv6);
                found.truncate(1);
                let bound = Bound::first_of(found.iter().copied()).map_err(|error| {
                    let other = "choose another port, or set ottla.ops.listener=off";
                    let taken = found.first().filter(|_| error.kind() == std::io::ErrorKind::AddrInUse);
                    let next = taken
                        .map_or_else(|| format!("next: {other}"), |at| port_owner::explain(at.port(), other));
                    error_message(format!("{error}\n    {next}"))
                })?;
                Some(bound)
            }
        };
        let open_endpoints = config.settings().list("ottla.ops.open");
        let is_open = |endpoint: &str| open_endpoints.iter().any(|entry| entry == endpoint);
        let open = PublicEndpoints { health: is_open("health"), metrics: is_open("metrics") };
        let requires_authentication =
            config.listeners.bound.iter().any(|it| it.protocol.uses_sasl() || it.protocol.uses_tls());
        let metric_names = config.settings().text("ottla.metrics.names").unwrap_or_default().to_owned();
        let view = NodeAdapter {
            node: OnceLock::new(),
            before: before(config),
            requires_authentication,
            open,
            allows_remote_anonymous: config
                .settings()
                .text("ottla.ops.anonymous")
                .is_some_and(|it| it == "all"),
            metric_names,
            console: console_settings(config),
            token_dir: bound.is_some().then(|| config.dirs.metadata.clone().into()),
            change_token: OnceLock::new(),
        };
        Ok(Port { bound, names, view: Arc::new(view) })
    }

    /// Checks that [`Port::bind`] would find the configured address on this machine. Its port may still be in use.
    pub(crate) fn check(config: &NodeConfig) -> Result<(), String> {
        let OpsListener::At(at) = &config.ops_listener else { return Ok(()) };
        let bound = std::net::TcpListener::bind((at.host.as_str(), 0));
        bound.map(drop).map_err(|error| format!("ottla.ops.listener={at}: {error}"))
    }

    /// Starts serving. Attach the node later with [`Port::node_attacher`]. If the thread cannot be started, logs a
    /// warning, and the node runs without the port.
    pub(crate) fn serve(&mut self) -> Option<Ops> {
        let served = Ops::start(self.bound.take()?, std::mem::take(&mut self.names), self.view.clone());
        match served {
            Ok(ops) => {
                let (id, address) = (self.view.before.node_id, ops.address());
                info!("[Ops nodeId={id}] console, JSON API, metrics and health at http://{address}/");
                write_address_file(address);
                Some(ops)
            }
            Err(error) => {
                warn!(
                    "failed to start the operations port, so the console and metrics are disabled: {error}"
                );
                None
            }
        }
    }

    /// Returns a callback that attaches the node to the port once the node exists.
    pub(crate) fn node_attacher(&self) -> impl FnOnce(&Arc<Node>) + use<> {
        let view = self.view.clone();
        move |node| {
            // Only now is the directory known to be this node's.
            if let Some(dir) = view.token_dir.as_ref().filter(|_| !view.requires_authentication) {
                match console_token::read_or_create(dir) {
                    Ok(token) => drop(view.change_token.set(token)),
                    Err(error) => warn!(
                        "the console accepts no changes until the next start: failed to write its token to {}: {error}",
                        dir.display()
                    ),
                }
            }
            drop(view.node.set(Arc::downgrade(node)));
        }
    }
}

/// Writes the port's address to the file that the parent process named in `OTTLA_OPS_FILE`, if any.
fn write_address_file(address: SocketAddr) {
    if let Some(file) = std::env::var_os(ottla_local_cluster::OPS_FILE)
        && let Err(error) = std::fs::write(&file, format!("{address}\n"))
    {
        warn!("cannot write the address of the console to {}: {error}", file.display());
    }
}

fn console_settings(config: &NodeConfig) -> ConsoleSettings {
    let (settings, mut console) = (config.settings(), ConsoleSettings::default());
    console.read_only = settings.boolean("ottla.ops.read.only");
    console.allows_cleartext_credentials = settings.boolean("ottla.ops.cleartext.credentials.enable");
    console.schema_registry_url = settings.text("ottla.ops.schema.registry.url");
    console.schema_registry_user_info = settings.text("ottla.ops.schema.registry.user.info");
    console
}

fn before(config: &NodeConfig) -> NodeStatus {
    NodeStatus {
        node_id: config.node_id,
        cluster_id: String::new(),
        is_broker: config.roles.broker,
        is_controller: config.roles.controller,
        state: State::NotRunning,
        obstacles: vec!["the log directories are being opened".to_owned()],
        notices: Vec::new(),
        leader: None,
        epoch: -1,
        voters: Vec::new(),
    }
}

impl NodeAdapter {
    fn node(&self) -> Option<Arc<Node>> {
        self.node.get()?.upgrade()
    }
}

impl LocalNode for NodeAdapter {
    fn status(&self) -> NodeStatus {
        self.node().map_or_else(|| self.before.clone(), |node| node.status())
    }

    fn measure(&self, sink: &mut dyn FnMut(MetricSample<'_>)) {
        process::measure(sink);
        let Some(node) = self.node() else { return };
        node.measure(&mut |family, labels, value| sink(family.sample(labels, value)));
    }

    fn histograms(&self, sink: &mut dyn FnMut(HistogramSample<'_>)) {
        let Some(node) = self.node() else { return };
        node.histograms(sink);
    }

    fn metric_names(&self) -> &str {
        &self.metric_names
    }

    fn in_sync(&self) -> RestartCheck {
        let starting = || RestartCheck::new(self.before.obstacles.clone(), Vec::new());
        self.node().map_or_else(starting, |node| node.in_sync())
    }

    fn ok_to_stop(&self) -> Pin<Box<dyn Future<Output = RestartCheck> + Send>> {
        match self.node() {
            Some(node) => Box::pin(node.ok_to_stop()),
            // Nothing depends on a node that is still opening its logs.
            None => Box::pin(std::future::ready(RestartCheck::default())),
        }
    }

    fn local_endpoint(&self) -> Option<LocalEndpoint> {
        let (address, is_controller) = self.node()?.local_endpoint()?;
        Some(LocalEndpoint { address, is_controller })
    }

    fn requires_authentication(&self) -> bool {
        self.node().map_or(self.requires_authentication, |node| node.requires_authentication())
    }

    fn allows_remote_anonymous(&self) -> bool {
        self.allows_remote_anonymous
    }

    fn is_change_token(&self, token: &[u8]) -> bool {
        self.change_token.get().is_some_and(|own| own.as_bytes().ct_eq(token).into())
    }

    fn console(&self) -> ConsoleSettings {
        self.console.clone()
    }

    fn schema_registry_url(&self) -> Option<String> {
        self.node()?.schema_registry_url()
    }

    fn call_schema_registry(
        &self,
        request: SchemaRegistryRequest<'_>,
    ) -> Pin<Box<dyn Future<Output = (u16, String)> + Send>> {
        let SchemaRegistryRequest { user, address, method, target, body, .. } = request;
        let body = body.unwrap_or_default();
        match self.node().and_then(|node| node.call_schema_registry(user, address, method, target, body)) {
            Some(response) => Box::pin(response),
            None => Box::pin(std::future::ready((503, String::new()))),
        }
    }

    fn public_endpoints(&self) -> PublicEndpoints {
        self.open
    }

    fn sasl_listeners(&self, user: &str) -> Vec<SaslListener> {
        self.node().map(|node| node.sasl_listeners(user)).unwrap_or_default()
    }

    fn token_listeners(&self) -> Vec<SaslListener> {
        self.node().map(|node| node.token_listeners()).unwrap_or_default()
    }

    fn authorizer(&self) -> Option<Arc<ottla_security::authorizer::Authorizer>> {
        self.node()?.authorizer()
    }

    fn sasl_mechanisms(&self) -> Vec<&'static str> {
        self.node().map(|node| node.sasl_mechanisms()).unwrap_or_default()
    }

    fn verify_token(&self, token: &str) -> Option<String> {
        self.node()?.verify_token(token)
    }

    fn restricts_host(&self, user: Option<&str>, address: std::net::IpAddr) -> bool {
        self.node().is_some_and(|node| node.restricts_host(user, address))
    }

    fn record_audit_event(&self, event: ottla_audit::Event) {
        if let Some(node) = self.node() {
            node.record_audit_event(event);
        }
    }

    fn tls(&self) -> Option<Arc<ServerConfig>> {
        self.node()?.console_tls_config()
    }
}
