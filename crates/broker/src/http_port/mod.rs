//! A port that serves HTTP with the security of one of the broker's listeners: the schema registry's, and the HTTP API's.
//!
//! It has threads of its own, which accept connections and authenticate clients. A [`Service`] handles the requests.

mod access;
pub(crate) mod authentication;
pub(crate) mod browsers;
mod connections;
pub(crate) mod metrics;

use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

use hyper::body::{Body, Incoming};
use hyper::{Request, Response};
use ottla_client::Gate;
use ottla_config::endpoint::host_port;
use ottla_config::node::HttpPortConfig;
use ottla_config::{Listener, NodeConfig, SecurityProtocol};
use ottla_http::{HostNames, ServerThread};
use ottla_metrics::line_budget::LineBudget;
use parking_lot::Mutex;
use tokio::runtime::{Builder, Handle};
use tokio::sync::{Semaphore, watch};
use tracing::info;

pub(crate) use connections::Client;

use crate::audit::AuditLog;
use crate::controller::ControllerHost;
use crate::lifecycle::Lifecycle;
use crate::lifecycle::supervise::Supervised;
use crate::metadata::cache::MetadataCache;
use crate::security::ListenerSecurity;
use crate::security::authorizer::Authorization;
use crate::start_error::StartError;
use metrics::Metrics;

/// How long a request waits for a broker that is starting.
const STARTUP_WAIT: Duration = Duration::from_secs(5);

/// What differs between the ports.
pub(crate) struct PortKind {
    /// The start of its keys.
    pub(crate) prefix: &'static str,
    /// Its name in messages.
    pub(crate) name: &'static str,
    pub(crate) realm: &'static str,
    pub(crate) log_tag: &'static str,
    pub(crate) thread_name: &'static str,
    /// The name of its thread in the report of a panic.
    pub(crate) thread_role: &'static str,
    pub(crate) audited_as: ottla_audit::Service,
    /// Whether a client that closes its side still gets a response. If not, closing cancels its request.
    pub(crate) allows_half_close: bool,
    pub(crate) metrics: metrics::Names,
}

/// Handles the requests of a port.
pub(crate) trait Service: Send + Sync + 'static {
    type Body: Body<Data: Send, Error = std::convert::Infallible> + Send + Unpin + 'static;

    /// Called once, when the broker serves clients and has loaded its users and ACLs.
    fn start(&self);

    /// Serves a request. Also returns the index of its kind, for the metrics.
    fn respond(
        &self,
        client: &Client,
        request: Request<Incoming>,
    ) -> impl Future<Output = (usize, Response<Self::Body>)> + Send;
}

/// The components of the node that a port uses.
#[derive(Clone)]
pub(crate) struct PortParts {
    pub(crate) lifecycle: Arc<Lifecycle>,
    pub(crate) metadata: Arc<MetadataCache>,
    pub(crate) controller: Arc<ControllerHost>,
    pub(crate) authorization: Option<Arc<Authorization>>,
    pub(crate) secured: Vec<Arc<ListenerSecurity>>,
    pub(crate) lines: Arc<LineBudget>,
    pub(crate) audit: Arc<AuditLog>,
    pub(crate) gate: Gate,
}

/// A port. It is bound first and served later.
pub(crate) struct HttpPort {
    kind: &'static PortKind,
    pub(crate) address: SocketAddr,
    /// A URL that works on this machine.
    pub(crate) url: String,
    pub(crate) settings: Arc<Settings>,
    pub(crate) metrics: Arc<Metrics>,
    socket: Mutex<Option<TcpListener>>,
    thread: Mutex<Option<ServerThread>>,
}

pub(crate) struct Settings {
    max_connections: usize,
    /// The listener whose security applies.
    pub(crate) listener: Option<Listener>,
    pub(crate) names: HostNames,
}

/// The state that all connections share.
pub(crate) struct Shared {
    kind: &'static PortKind,
    pub(crate) node: PortParts,
    pub(crate) settings: Arc<Settings>,
    /// `None` without TLS and SASL.
    pub(crate) security: Option<Arc<ListenerSecurity>>,
    metrics: Arc<Metrics>,
    is_ready: watch::Sender<bool>,
    key_derivations: Workers,
}

impl PortKind {
    /// Validates the settings, and returns the address to bind if the port is enabled. It is named after its key, for error messages.
    pub(crate) fn listener(
        &self,
        config: &NodeConfig,
        port: &HttpPortConfig,
    ) -> Result<Option<Listener>, StartError> {
        let Some(at) = &port.listener else { return Ok(None) };
        if let Some(listener) = &port.security {
            authentication::check_mechanisms(self, config, listener)?;
        }
        Ok(Some(Listener {
            name: format!("{}listener", self.prefix),
            host: Some(at.host.clone()),
            port: at.port,
            protocol: port.security.as_ref().map_or(SecurityProtocol::Plaintext, |it| it.protocol),
        }))
    }
}

impl HttpPort {
    /// Takes the socket that was bound for [`PortKind::listener`].
    pub(crate) fn new(
        kind: &'static PortKind,
        config: &NodeConfig,
        port: HttpPortConfig,
        (socket, address): (TcpListener, SocketAddr),
    ) -> HttpPort {
        let host = port.listener.map(|at| at.host).unwrap_or_default();
        let listeners = config.listeners.bound.iter().chain(&config.listeners.advertised);
        let names =
            listeners.filter_map(|it| it.host.clone()).chain(config.settings().list("ottla.ops.hosts"));
        let names = HostNames::new(names.chain([host.clone()]));
        HttpPort {
            kind,
            address,
            url: local_url(config, port.security.as_ref(), &host, address),
            settings: Arc::new(Settings {
                max_connections: port.max_connections,
                listener: port.security,
                names,
            }),
            metrics: Arc::new(Metrics::new(&kind.metrics)),
            socket: Mutex::new(Some(socket)),
            thread: Mutex::default(),
        }
    }

    /// Starts `threads` threads with the service that `create` returns. Until the broker is ready, requests wait briefly and then get
    /// status 503.
    pub(crate) fn start<S: Service>(
        &self,
        node: PortParts,
        threads: usize,
        create: impl FnOnce(&Arc<Shared>, &Handle) -> Arc<S>,
    ) -> io::Result<()> {
        let Some(socket) = self.socket.lock().take() else { return Ok(()) };
        let security = match &self.settings.listener {
            Some(wanted) if wanted.protocol != SecurityProtocol::Plaintext => {
                let found = node.secured.iter().find(|it| it.listener.name == wanted.name);
                Some(found.expect("REGISTRY-1 every listener with TLS or SASL has its security").clone())
            }
            _ => None,
        };
        let mut builder =
            if threads > 1 { Builder::new_multi_thread() } else { Builder::new_current_thread() };
        builder.worker_threads(threads).max_blocking_threads(16).thread_name(self.kind.thread_name);
        let runtime = builder.enable_io().enable_time().build()?;
        let socket = {
            let _context = runtime.enter();
            tokio::net::TcpListener::from_std(socket)?
        };
        let supervised = Supervised::new(&node.lifecycle, self.kind.thread_role);
        (0..threads).for_each(|_| drop(runtime.spawn(node.lifecycle.pause().hold())));
        let shared = Arc::new(Shared {
            kind: self.kind,
            node,
            settings: self.settings.clone(),
            security,
            metrics: self.metrics.clone(),
            is_ready: watch::Sender::new(false),
            key_derivations: Workers::default(),
        });
        let service = create(&shared, runtime.handle());
        runtime.spawn(shared.clone().become_ready(service.clone()));
        let server = async move {
            let _supervised = supervised;
            connections::accept(socket, shared, service).await;
        };
        *self.thread.lock() = Some(ServerThread::spawn(self.kind.thread_name, runtime, server)?);
        info!("[{}] listening on {}, at {}", self.kind.log_tag, self.address, self.url);
        Ok(())
    }

    /// Closes the port and its connections, and waits for the thread.
    pub(crate) fn stop(&self) {
        self.socket.lock().take();
        let running = self.thread.lock().take();
        drop(running);
    }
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
    pub(crate) fn is_ready(&self) -> bool {
        *self.is_ready.borrow()
    }

    /// Returns whether the broker is ready, after waiting briefly if it is starting.
    pub(crate) async fn wait_until_ready(&self) -> bool {
        if self.is_ready() {
            return true;
        }
        let mut changes = self.is_ready.subscribe();
        tokio::time::timeout(STARTUP_WAIT, changes.wait_for(|is_ready| *is_ready))
            .await
            .is_ok_and(|ready| ready.is_ok())
    }

    /// Waits for the broker and its ACLs, and then starts the service.
    async fn become_ready(self: Arc<Self>, service: Arc<impl Service>) {
        let PortParts { lifecycle, metadata, controller, authorization, .. } = &self.node;
        if lifecycle.serving().wait_for(|is_serving| *is_serving).await.is_err() {
            return;
        }
        if let Some(authorization) = authorization {
            while !authorization.is_loaded() && !controller.is_initial_load_complete(&metadata.image()) {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            authorization.complete_initial_load();
        }
        service.start();
        self.is_ready.send_replace(true);
    }
}

/// A few threads for one kind of work that would delay the other connections. They start on demand and end when idle.
pub(crate) struct Workers(Arc<Semaphore>);

impl Default for Workers {
    fn default() -> Workers {
        Workers(Arc::new(Semaphore::new(2)))
    }
}

impl Workers {
    /// How long a job waits for a thread. Each connection has at most one job.
    const MAX_WAIT: Duration = Duration::from_secs(10);

    /// Returns `None` if the threads stay busy.
    pub(crate) async fn run<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> Option<T> {
        let permit = tokio::time::timeout(Self::MAX_WAIT, self.0.clone().acquire_owned()).await.ok()?.ok()?;
        let job = move || {
            // The job keeps the permit, because it continues if its connection closes.
            let _permit = permit;
            job()
        };
        tokio::task::spawn_blocking(job).await.ok()
    }
}
