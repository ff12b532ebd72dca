//! The REST API of the schema registry. It has a thread of its own, which authenticates clients and passes their requests to
//! the [`SchemaStore`].

mod authentication;
mod authorization;
mod browsers;
mod connections;
mod exchange;
mod in_process;
mod metrics;

use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ottla_client::Gate;
use ottla_config::endpoint::host_port;
use ottla_config::node::SchemaRegistryConfig;
use ottla_config::{Listener, NodeConfig, SecurityProtocol};
use ottla_http::{HostNames, ServerThread};
use ottla_metrics::line_budget::LineBudget;
use ottla_status::{HistogramSink, MetricSink};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};
use tracing::info;

use super::SchemaStore;
use crate::controller::ControllerHost;
use crate::lifecycle::Lifecycle;
use crate::lifecycle::supervise::Supervised;
use crate::metadata::cache::MetadataCache;
use crate::security::ListenerSecurity;
use crate::security::authorizer::Authorization;
use crate::start_error::StartError;
use authorization::Permissions;
use exchange::Memory;
use metrics::Metrics;

/// How long a request waits for a broker that is starting.
const STARTUP_WAIT: Duration = Duration::from_secs(5);

/// The components of the node that the server uses.
pub(crate) struct ServerParts {
    pub(crate) store: Arc<SchemaStore>,
    pub(crate) lifecycle: Arc<Lifecycle>,
    pub(crate) metadata: Arc<MetadataCache>,
    pub(crate) controller: Arc<ControllerHost>,
    pub(crate) authorization: Option<Arc<Authorization>>,
    pub(crate) secured: Vec<Arc<ListenerSecurity>>,
    pub(crate) lines: Arc<LineBudget>,
    pub(crate) gate: Gate,
}

/// The registry's port. It is bound first and served later.
pub(crate) struct RegistryServer {
    address: SocketAddr,
    url: String,
    settings: Arc<Settings>,
    metrics: Arc<Metrics>,
    socket: Mutex<Option<TcpListener>>,
    thread: Mutex<Option<ServerThread>>,
    started: OnceLock<in_process::Started>,
}

struct Settings {
    max_connections: usize,
    /// The listener whose security applies.
    listener: Option<Listener>,
    names: HostNames,
}

/// The state that all connections share.
struct Shared {
    node: ServerParts,
    settings: Arc<Settings>,
    /// `None` without TLS and SASL.
    security: Option<Arc<ListenerSecurity>>,
    metrics: Arc<Metrics>,
    /// Whether the broker serves clients and has loaded its users and ACLs.
    is_ready: watch::Sender<bool>,
    memory: Memory,
    /// The permissions of every client if there is no authorizer.
    unrestricted: Arc<Permissions>,
    key_derivations: Workers,
    parsers: Workers,
}

impl RegistryServer {
    /// Validates the settings, and returns the address to bind if the registry is enabled. It is named after its key,
    /// for error messages. This starts nothing.
    pub(crate) fn listener(config: &NodeConfig) -> Result<Option<Listener>, StartError> {
        let registry = registry_config(config)?;
        let Some(at) = registry.listener else { return Ok(None) };
        if let Some(listener) = &registry.security {
            authentication::check_mechanisms(config, listener)?;
        }
        let protocol = registry.security.map_or(SecurityProtocol::Plaintext, |it| it.protocol);
        Ok(Some(Listener {
            name: "ottla.schema.registry.listener".to_owned(),
            host: Some(at.host),
            port: at.port,
            protocol,
        }))
    }

    /// Takes the socket that was bound for [`RegistryServer::listener`].
    pub(crate) fn new(
        config: &NodeConfig,
        (socket, address): (TcpListener, SocketAddr),
    ) -> Result<RegistryServer, StartError> {
        let registry = registry_config(config)?;
        let host = registry.listener.map(|at| at.host).unwrap_or_default();
        let listeners = config.listeners.bound.iter().chain(&config.listeners.advertised);
        let names =
            listeners.filter_map(|it| it.host.clone()).chain(config.settings().list("ottla.ops.hosts"));
        let names = HostNames::new(names.chain([host.clone()]));
        Ok(RegistryServer {
            address,
            url: local_url(config, registry.security.as_ref(), &host, address),
            settings: Arc::new(Settings {
                max_connections: registry.max_connections,
                listener: registry.security,
                names,
            }),
            metrics: Arc::default(),
            socket: Mutex::new(Some(socket)),
            thread: Mutex::default(),
            started: OnceLock::new(),
        })
    }

    /// Starts the thread. Until the broker is ready, requests wait briefly and then get status 503.
    pub(crate) fn start(&self, node: ServerParts) -> io::Result<()> {
        let Some(socket) = self.socket.lock().take() else { return Ok(()) };
        let security = match &self.settings.listener {
            Some(wanted) if wanted.protocol != SecurityProtocol::Plaintext => {
                let found = node.secured.iter().find(|it| it.listener.name == wanted.name);
                Some(found.expect("REGISTRY-1 every listener with TLS or SASL has its security").clone())
            }
            _ => None,
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().enable_time().build()?;
        let socket = {
            let _context = runtime.enter();
            tokio::net::TcpListener::from_std(socket)?
        };
        let supervised = Supervised::new(&node.lifecycle, "schema registry thread");
        runtime.spawn(node.lifecycle.pause().hold());
        let shared = Arc::new(Shared {
            node,
            settings: self.settings.clone(),
            security,
            metrics: self.metrics.clone(),
            is_ready: watch::Sender::new(false),
            memory: Memory::default(),
            unrestricted: Arc::default(),
            key_derivations: Workers::default(),
            parsers: Workers::default(),
        });
        runtime.spawn(shared.clone().become_ready());
        self.started.get_or_init(|| in_process::Started(Arc::downgrade(&shared), runtime.handle().clone()));
        let server = async move {
            let _supervised = supervised;
            connections::accept(socket, shared).await;
        };
        *self.thread.lock() = Some(ServerThread::spawn("registry-http", runtime, server)?);
        info!("[SchemaRegistry] listening on {}, at {}", self.address, self.url);
        Ok(())
    }

    /// Closes the port and its connections, and waits for the thread.
    pub(crate) fn stop(&self) {
        self.socket.lock().take();
        let running = self.thread.lock().take();
        drop(running);
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    pub(crate) fn url(&self) -> &str {
        &self.url
    }

    pub(crate) fn report_metrics(&self, sink: &mut MetricSink<'_>) {
        self.metrics.report(sink);
    }

    pub(crate) fn report_histograms(&self, sink: &mut HistogramSink<'_>) {
        self.metrics.report_histograms(sink);
    }
}

fn registry_config(config: &NodeConfig) -> Result<SchemaRegistryConfig, StartError> {
    config.schema_registry().map_err(|problems| StartError::setting(problems.to_string()))
}

/// Returns a URL that works on this machine. For a wildcard address with TLS, it has the advertised host, which is the one
/// that the certificate names.
fn local_url(config: &NodeConfig, security: Option<&Listener>, host: &str, address: SocketAddr) -> String {
    let tls = security.filter(|listener| listener.protocol.uses_tls());
    let host = if address.ip().is_unspecified() {
        let advertised =
            tls.and_then(|tls| config.listeners.advertised.iter().find(|it| it.name == tls.name));
        advertised.and_then(|it| it.host.clone()).unwrap_or_else(|| Ipv4Addr::LOCALHOST.to_string())
    } else {
        host.to_owned()
    };
    format!("{}://{}", if tls.is_some() { "https" } else { "http" }, host_port(&host, address.port()))
}

impl Shared {
    /// Returns whether the broker is ready, after waiting briefly if it is starting.
    async fn wait_until_ready(&self) -> bool {
        if *self.is_ready.borrow() {
            return true;
        }
        let mut changes = self.is_ready.subscribe();
        tokio::time::timeout(STARTUP_WAIT, changes.wait_for(|is_ready| *is_ready))
            .await
            .is_ok_and(|ready| ready.is_ok())
    }

    /// Waits for the broker and its ACLs, and then starts loading the schemas.
    async fn become_ready(self: Arc<Self>) {
        let ServerParts { store, lifecycle, metadata, controller, authorization, .. } = &self.node;
        if lifecycle.serving().wait_for(|is_serving| *is_serving).await.is_err() {
            return;
        }
        if let Some(authorization) = authorization {
            while !authorization.is_loaded() && !controller.is_initial_load_complete(&metadata.image()) {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            authorization.complete_initial_load();
        }
        store.start();
        self.is_ready.send_replace(true);
    }
}

/// A few threads for one kind of work that would delay the other connections. They start on demand and end when idle.
struct Workers(Arc<Semaphore>);

impl Default for Workers {
    fn default() -> Workers {
        Workers(Arc::new(Semaphore::new(2)))
    }
}

impl Workers {
    /// How long a job waits for a thread. Each connection has at most one job.
    const MAX_WAIT: Duration = Duration::from_secs(10);

    /// Returns `None` if the threads stay busy.
    async fn run<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> Option<T> {
        let permit = tokio::time::timeout(Self::MAX_WAIT, self.0.clone().acquire_owned()).await.ok()?.ok()?;
        let job = move || {
            // The job keeps the permit, because it continues if its connection closes.
            let _permit = permit;
            job()
        };
        tokio::task::spawn_blocking(job).await.ok()
    }
}
