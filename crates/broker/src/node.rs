//! The [`Node`] type: assembles a node's components, starts them in order and stops them.

mod check;
#[cfg_attr(not(feature = "schema-registry"), path = "node/no_http_ports.rs")]
mod http_ports;
mod parts;

use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use crate::event_loop::{EventLoop, Watchdog};
use ottla_config::NodeConfig;
use ottla_status::{HistogramSample, MetricSink, NodeStatus, RestartCheck, SaslListener};
use parking_lot::Mutex;
use tokio_rustls::rustls::ServerConfig;
use tracing::info;

use crate::config::connections::OutboundSecurity;
use crate::controller::{ControllerHost, QuorumStartup};
use crate::lifecycle::clock::wall_ms;
use crate::lifecycle::{Lifecycle, Phase};
use crate::log_manager::housekeeping;
#[cfg(test)]
use crate::metadata_publisher::BrokerMetadataPublisher;
use crate::network::acceptor::Acceptor;
use crate::network::listen::{self, BoundListener};
use crate::network::threads::NetworkThreads;
use crate::services::Services;
use crate::start_error::StartError;
use crate::storage::dirs;
use http_ports::HttpPorts;

/// A running broker, controller or combined node (Kafka's `KafkaRaftServer`).
///
/// # Calling contract
/// 1. Format the log directories, then call [`Node::start`], [`Node::start_unless`] or [`Node::start_on`].
/// 2. Watch [`Node::failed`]. A node that hits a fatal error does not stop itself.
/// 3. Call [`Node::stop`], then check [`Node::failure`]. Dropping a `Node` does not perform a controlled
///    shutdown.
///
/// The node runs on its own threads and needs no tokio runtime from the caller. Starting and stopping block, so call
/// them outside of async code, or through `spawn_blocking`. The other methods may be called from any thread. Several
/// nodes can share a process if their directories and ports differ.
///
/// A panic on one of the node's essential threads is not caught: it runs the process's panic hook and fails
/// the node.
pub struct Node {
    services: Arc<Services>,
    acceptor: Mutex<Option<Acceptor>>,
    http_ports: HttpPorts,
    /// The loop that runs the node's timers and background tasks.
    main: Mutex<Option<EventLoop>>,
    watchdog: Mutex<Option<Arc<Watchdog>>>,
    /// The total by which [`Node::advance_time`] has advanced the clock.
    ahead_ms: AtomicI64,
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Node")
            .field("id", &self.services.config.node_id())
            .field("bound", &self.bound())
            .finish_non_exhaustive()
    }
}

impl Node {
    /// Starts a node and blocks until it is ready: a broker is then serving clients, and a controller is
    /// taking part in the quorum. Use [`Node::start_unless`] to be able to abort the wait for other nodes.
    ///
    /// # Errors
    /// Any [`StartError`]. The node is then fully stopped, and nothing on disk has changed apart from repairs
    /// by log recovery.
    pub fn start(config: NodeConfig) -> Result<Arc<Node>, StartError> {
        Node::start_unless(config, Arc::default(), |_| ())
    }

    /// Runs the validation of [`Node::start`] on the directories, listeners and security settings. It changes nothing and
    /// locks no directory, so another program may still be serving them. It contacts no other node and no remote store.
    ///
    /// # Errors
    /// Every [`StartError`] that was found. A directory that the node would take offline counts as one.
    pub fn check(config: &NodeConfig) -> Result<(), Vec<StartError>> {
        let errors = check::errors(config);
        if errors.is_empty() { Ok(()) } else { Err(errors) }
    }

    /// Like [`Node::start_unless`], but uses sockets that are already listening, each paired with its
    /// listener name. The other listeners are bound as configured. Early connections wait in the backlog
    /// instead of being refused, so nodes that start together connect without retries.
    ///
    /// # Errors
    /// As [`Node::start_unless`], and [`StartError::Bind`] if a socket's name matches no listener.
    pub fn start_on(
        config: NodeConfig,
        sockets: Vec<(String, TcpListener)>,
        interrupt: Arc<AtomicBool>,
    ) -> Result<Arc<Node>, StartError> {
        Node::start_with(config, sockets, interrupt, |_| ())
    }

    /// Like [`Node::start`], but setting `interrupt` aborts the wait for other nodes.
    ///
    /// `on_created` is called with the node before it is ready, so that the caller can serve [`Node::status`] and
    /// [`Node::measure`] during startup. Do not stop or pause the node until this function has returned.
    ///
    /// # Errors
    /// As [`Node::start`], and [`StartError::Interrupted`].
    pub fn start_unless(
        config: NodeConfig,
        interrupt: Arc<AtomicBool>,
        on_created: impl FnOnce(&Arc<Node>),
    ) -> Result<Arc<Node>, StartError> {
        Node::start_with(config, Vec::new(), interrupt, on_created)
    }

    fn start_with(
        config: NodeConfig,
        sockets: listen::PreBoundSockets,
        interrupt: Arc<AtomicBool>,
        on_created: impl FnOnce(&Arc<Node>),
    ) -> Result<Arc<Node>, StartError> {
        let dirs = dirs::open(&config)?;
        let outbound = OutboundSecurity::of(&config)?;
        let sockets = listen::bind_all(&config, sockets)?;
        let http_ports = HttpPorts::bind(&config)?;
        let bound: Vec<(String, SocketAddr)> =
            sockets.iter().map(|s| (s.listener_name.to_string(), s.address)).collect();
        let port = |name: &str| bound.iter().find(|(bound, _)| bound == name).map(|(_, at)| at.port());
        let plan = QuorumStartup::new(&config, &dirs, port)?;
        let lifecycle = Lifecycle::new(dirs.cluster_id.clone(), bound, dirs.previous_broker_epoch, interrupt);
        let services = Arc::new(parts::services(config, outbound, lifecycle, &dirs, &sockets)?);
        let node = Arc::new(Node {
            services,
            acceptor: Mutex::default(),
            http_ports,
            main: Mutex::default(),
            watchdog: Mutex::default(),
            ahead_ms: AtomicI64::new(0),
        });
        on_created(&node);
        // The directories and sockets have passed their checks. From here on, a crash counts as an unclean
        // shutdown. A later startup error stops the node cleanly, which restores the markers.
        dirs.begin()?;
        if let Err(error) = node.start_controller(plan) {
            node.services.volumes.stop();
            dirs.end();
            return Err(error);
        }
        if let Err(error) = node.serve(sockets) {
            node.stop();
            return Err(error);
        }
        Ok(node)
    }

    fn start_controller(&self, plan: QuorumStartup) -> Result<(), StartError> {
        let Services { volumes, replicas, config, lifecycle, controller, .. } = &*self.services;
        // Start the disk space monitor first: opening the metadata log may wait for free space.
        let watched = volumes.watch((config, lifecycle), &self.services);
        watched.map_err(StartError::Thread)?;
        let started = ControllerHost::start(replicas, plan)?;
        assert!(controller.set(Arc::new(started)).is_ok(), "NODE-1 a node has one controller host");
        Ok(())
    }

    /// Opens the listeners, waits for a quorum and joins the cluster. The listeners come first because
    /// controllers need them to elect a leader. Until the broker has joined, clients get an error that names
    /// what it is waiting for.
    fn serve(&self, sockets: Vec<BoundListener>) -> Result<(), StartError> {
        let (services, controller) = (&self.services, self.services.controller());
        let publisher = parts::publisher(services);
        let changes = publisher.clone();
        controller.publish_to(move |delta| changes.publish(delta))?;
        self.start_threads(sockets).map_err(StartError::Thread)?;
        self.start_tasks(parts::run_node);
        controller.wait_for_quorum()?;
        services.lifecycle.enter(Phase::Recovering);
        if services.config.file().roles.broker {
            controller.join_cluster()?;
            parts::check_tiered_topics(services)?;
            publisher.logs.resolve_strays();
            self.start_tasks(parts::run_broker);
        }
        controller.apply_min_isr();
        services.lifecycle.run();
        Ok(())
    }

    /// Calls `start` on the main loop, where it can spawn tasks.
    fn start_tasks(&self, start: fn(&Arc<Services>)) {
        if let Some(main) = &*self.main.lock() {
            let services = self.services.clone();
            main.spawn(async move { start(&services) });
        }
    }

    /// Starts the watchdog, the acceptor and the main loop.
    fn start_threads(&self, sockets: Vec<BoundListener>) -> std::io::Result<()> {
        let services = &self.services;
        let pause = services.lifecycle.pause().clone();
        let watchdog = Arc::new(Watchdog::start(move || pause.is_paused())?);
        *self.watchdog.lock() = Some(watchdog.clone());
        let main = EventLoop::start("node".into(), &watchdog)?;
        main.spawn(services.lifecycle.pause().hold());
        *self.main.lock() = Some(main);
        let threads = NetworkThreads::new(services.clone(), watchdog);
        *self.acceptor.lock() = Some(Acceptor::start(sockets, services, threads)?);
        self.http_ports.start(services)
    }

    /// Performs a controlled shutdown: transfers leadership, closes the connections, flushes the logs and
    /// writes the clean shutdown markers. Blocks until done. A second call returns immediately.
    ///
    /// If the logs could not be closed, [`Node::failure`] returns the reason.
    pub fn stop(&self) {
        let services = &*self.services;
        let (lifecycle, controller) = (&services.lifecycle, services.controller());
        if !lifecycle.begin_stop() {
            return;
        }
        lifecycle.pause().end();
        services.audit.flush();
        lifecycle.enter(Phase::Leaving);
        services.tables.stop();
        services.mirrors.stop();
        controller.leave_cluster();
        lifecycle.enter(Phase::Stopping);
        services.tier.iter().for_each(|tier| tier.stop(true));
        services.schemas.stop();
        services.fetchers.stop(&services.replicas);
        services.movers.stop(&services.replicas);
        // Abort writes that are waiting for disk space.
        services.volumes.stop();
        // Before the connections close: a resigning quorum leader learns of its successor through them.
        controller.stop();
        self.end_threads();
        services.audit.close();
        self.end_services();
        // Last, because the metadata log is in one of these directories.
        housekeeping::close_all(&services.replicas, lifecycle.broker_epoch());
        info!("shutdown of node {} completed", services.config.node_id());
    }

    /// Simulates a crash, for tests that run several nodes in one process. Connections break, and there is no
    /// controlled shutdown, flush or clean shutdown marker. The next startup recovers what was written.
    pub fn kill(&self) {
        let services = &*self.services;
        if !services.lifecycle.begin_stop() {
            return;
        }
        services.lifecycle.pause().end();
        services.lifecycle.enter(Phase::Stopping);
        services.tables.stop();
        services.mirrors.stop();
        services.tier.iter().for_each(|tier| tier.stop(false));
        // Abort writes that are waiting for disk space.
        services.volumes.stop();
        self.end_threads();
        services.schemas.stop();
        services.fetchers.stop(&services.replicas);
        services.movers.stop(&services.replicas);
        services.controller().abandon();
        self.end_services();
        housekeeping::abandon_all(&services.replicas);
    }

    /// Advances the coordinators' and retention's clock, for tests.
    ///
    /// Group sessions, transactions and committed offsets expire as if no request had arrived for that long;
    /// live members rejoin.
    /// Records that are then past their retention are deleted before this returns, or on [`Node::resume`] if
    /// the node is paused.
    pub fn advance_time(&self, by: Duration) {
        let services = &self.services;
        let ms = i64::try_from(by.as_millis()).unwrap_or(i64::MAX / 4);
        let ahead_ms = self.ahead_ms.fetch_add(ms, Ordering::SeqCst) + ms;
        services.groups.advance_time(ms);
        services.transactions.advance_time(ms);
        services.share_coordinator.advance_time(ms);
        if !self.is_paused() {
            housekeeping::retention_at(&services.replicas, wall_ms() + ahead_ms);
        }
    }

    /// Freezes the node like `SIGSTOP`, for tests that run several nodes in one process. Its connections stay
    /// open and the kernel buffers incoming data, but it sends no responses and fires no timers.
    /// [`Node::stop`] and [`Node::kill`] resume it first.
    pub fn pause(&self) {
        let services = &self.services;
        if services.lifecycle.pause().begin() {
            services.controller().block_while_paused();
            services.lifecycle.pause().settle();
        }
    }

    /// Resumes a paused node like `SIGCONT`. It then handles the buffered requests and expired timers.
    pub fn resume(&self) {
        self.services.lifecycle.pause().end();
        let ahead_ms = self.ahead_ms.load(Ordering::SeqCst);
        if ahead_ms > 0 {
            housekeeping::retention_at(&self.services.replicas, wall_ms() + ahead_ms);
        }
    }

    /// Returns whether the node is paused.
    pub fn is_paused(&self) -> bool {
        self.services.lifecycle.pause().is_paused()
    }

    /// Simulates full disks, or ends the simulation, for tests. Only the free space that the file system
    /// reports is faked; the node's reaction is real.
    pub fn simulate_full_disks(&self, are_full: bool) {
        self.services.volumes.simulate_full(are_full, &self.services.config.current());
    }

    /// Simulates a network partition from all clients and nodes, or heals it, for tests. The node keeps
    /// running, but its connections close and no new ones are made.
    pub fn cut_off(&self, is_cut: bool) {
        self.services.config.outbound().gate.open(!is_cut);
    }

    /// Stops the main thread, the acceptor and the network threads.
    fn end_threads(&self) {
        self.http_ports.stop();
        let main = self.main.lock().take();
        main.iter().for_each(EventLoop::begin_stop);
        if let Some(acceptor) = self.acceptor.lock().take() {
            acceptor.stop();
        }
        main.into_iter().for_each(EventLoop::stop);
        self.watchdog.lock().take();
    }

    /// Stops the coordinators, the log cleaner and the disk threads.
    fn end_services(&self) {
        let services = &self.services;
        for index in services.groups.led() {
            services.groups.resign(index);
        }
        for index in services.transactions.led() {
            services.transactions.resign(index);
        }
        for index in services.share_coordinator.led() {
            services.share_coordinator.resign(index);
        }
        services.cleaners.stop();
        services.replicas.stop_disk_threads();
    }

    /// Waits for a fatal error: all log directories failed, the metadata quorum failed, or an essential
    /// thread panicked. The caller should then stop the node. Only one task should wait at a time, because a
    /// failure wakes only one.
    pub async fn failed(&self) {
        self.services.lifecycle.failed().await;
    }

    /// Returns the first fatal error, whether it occurred while running or while [`Node::stop`] closed the
    /// logs.
    pub fn failure(&self) -> Option<&str> {
        self.services.lifecycle.failure()
    }

    /// Returns the cluster id.
    pub fn cluster_id(&self) -> &str {
        self.services.lifecycle.cluster_id()
    }

    /// Returns each listener's name and bound address. Use it to find a port that was configured as 0.
    pub fn bound(&self) -> &[(String, SocketAddr)] {
        self.services.lifecycle.bound()
    }

    /// Returns the bound address of the schema registry, or `None` if `ottla.schema.registry.listener` is not set. Use it to
    /// find a port that was configured as 0.
    pub fn schema_registry_address(&self) -> Option<SocketAddr> {
        self.http_ports.registry_address()
    }

    /// Returns a URL of this node's schema registry that works on this machine, or `None` if it serves none.
    pub fn schema_registry_url(&self) -> Option<String> {
        self.http_ports.registry_url()
    }

    /// Returns a URL of this node's HTTP API that works on this machine, or `None` if `ottla.http.listener` is not set.
    pub fn http_url(&self) -> Option<String> {
        self.http_ports.api_url()
    }

    /// Sends a request of the REST API to this node's schema registry without a connection, and returns a future of the
    /// response's status and body. Returns `None` if the node serves no registry.
    ///
    /// The caller must have authenticated `user` (`None` for `ANONYMOUS`). The request is authorized for that user at `address`.
    pub fn call_schema_registry(
        &self,
        user: Option<&str>,
        address: std::net::IpAddr,
        method: &str,
        target: &str,
        body: String,
    ) -> Option<impl Future<Output = (u16, String)> + Send + use<>> {
        self.http_ports.call_registry((user, address), (method, target, body))
    }

    /// Returns the address at which an in-process client can connect without credentials, and whether it is a
    /// controller listener. Prefers the first plaintext client listener. Returns `None` if
    /// [`Node::requires_authentication`] is true.
    pub fn local_endpoint(&self) -> Option<(SocketAddr, bool)> {
        self.services.local_endpoint()
    }

    /// Returns whether console users must authenticate, which is the case if a client listener uses TLS or
    /// SASL. On a controller-only node, the controller listeners count instead.
    pub fn requires_authentication(&self) -> bool {
        self.services.requires_authentication()
    }

    /// Returns the SASL listeners on which to check `user`'s password: up to four that know the user, or else
    /// the first that accepts passwords.
    pub fn sasl_listeners(&self, user: &str) -> Vec<SaslListener> {
        self.services.sasl_listeners(user)
    }

    /// Returns up to four listeners that accept signed OAUTHBEARER tokens.
    pub fn token_listeners(&self) -> Vec<SaslListener> {
        self.services.token_listeners()
    }

    /// Verifies a signed OAUTHBEARER token against the listeners' issuers and returns its user.
    pub fn verify_token(&self, token: &str) -> Option<String> {
        self.services.verify_token(token)
    }

    /// Returns whether host-specific ACLs give `user` (`None` for `ANONYMOUS`) fewer permissions at `address`
    /// than elsewhere. If so, this node must not send requests on that client's behalf: brokers would
    /// authorize them by the node's own address.
    pub fn restricts_host(&self, user: Option<&str>, address: std::net::IpAddr) -> bool {
        self.services.restricts_host(user, address)
    }

    /// Adds an event of the node's console to the audit log.
    #[doc(hidden)]
    pub fn record_audit_event(&self, event: ottla_audit::Event) {
        self.services.audit.record(event);
    }

    /// Returns the authorizer's configuration, or `None` if `authorizer.class.name` is not set.
    pub fn authorizer(&self) -> Option<Arc<ottla_security::authorizer::Authorizer>> {
        self.services.authorization.as_ref().map(|authorization| authorization.authorizer.clone())
    }

    /// Returns the names of the SASL mechanisms that the client listeners accept, sorted.
    pub fn sasl_mechanisms(&self) -> Vec<&'static str> {
        self.services.sasl_mechanisms()
    }

    /// Returns the TLS configuration for the console's HTTPS port, from the first listener that has a
    /// certificate.
    pub fn console_tls_config(&self) -> Option<Arc<ServerConfig>> {
        self.services.console_tls_config()
    }

    /// Returns the node's readiness and quorum state. Cheap, and contacts no other node.
    pub fn status(&self) -> NodeStatus {
        self.services.status()
    }

    /// Returns the last metadata offset that this node has applied, or -1 if none.
    pub fn metadata_offset(&self) -> i64 {
        self.services.metadata.image().provenance.offset
    }

    /// Checks that the node is ready, and that each of its replicas has been in the ISR since it started. A replica that
    /// falls behind later does not fail the check. Contacts no other node.
    #[must_use]
    pub fn in_sync(&self) -> RestartCheck {
        self.services.in_sync()
    }

    /// Checks that stopping the node now takes no partition below `min.insync.replicas`, and leaves the metadata quorum
    /// a majority. On a voter, this takes up to four seconds and needs a tokio runtime with timers.
    ///
    /// The result reserves nothing: two nodes that pass at the same time may not be able to stop together.
    pub fn ok_to_stop(&self) -> impl Future<Output = RestartCheck> + Send + use<> {
        let services = self.services.clone();
        async move { services.ok_to_stop().await }
    }

    /// Calls `sink` with every latency histogram of this node. The histograms of a family are consecutive.
    pub fn histograms(&self, sink: &mut dyn FnMut(HistogramSample<'_>)) {
        self.services.histograms(sink);
        self.http_ports.report_histograms(sink);
    }

    /// Calls `sink` with every metric sample of this node. The samples of a family are consecutive.
    pub fn measure(&self, sink: &mut MetricSink<'_>) {
        self.services.measure(sink);
        self.http_ports.report_metrics(sink);
    }

    /// Passes the metrics that clients push (KIP-714) to `take`, as encoded OpenTelemetry `MetricsData` whose
    /// resource attributes identify the client. `take` must not block. If it returns false, the push is
    /// counted as dropped.
    pub fn forward_client_metrics(&self, take: impl Fn(Vec<u8>) -> bool + Send + Sync + 'static) {
        self.services.telemetry.forward_to(Box::new(take));
    }

    #[cfg(test)]
    pub(crate) fn services(&self) -> &Arc<Services> {
        &self.services
    }

    #[cfg(test)]
    pub(crate) fn publisher(&self) -> BrokerMetadataPublisher {
        parts::publisher(&self.services)
    }
}
