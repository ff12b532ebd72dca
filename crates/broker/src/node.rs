//! A running node: puts its parts together, starts them in order, and stops them.

mod parts;

use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use ottla_config::NodeConfig;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio_rustls::rustls::ServerConfig;
use tracing::info;

use crate::config::connections::Ways;
use crate::config::stores;
use crate::controller::expired_tokens;
use crate::controller::{ControllerHost, Plan, broker_liveness};
use crate::lifecycle::clock::wall_ms;
use crate::lifecycle::supervise;
use crate::lifecycle::{Lifecycle, Phase};
use crate::log_manager::housekeeping;
#[cfg(test)]
use crate::metadata_publisher::BrokerMetadataPublisher;
use crate::metrics::Tell;
use crate::network;
use crate::network::listen::{self, Accepting, Acceptor};
use crate::observe::{Door, Observation};
use crate::request::thread::Limits;
use crate::services::Services;
use crate::start_error::StartError;
use crate::storage::dirs;

/// A running node.
pub struct Node {
    services: Arc<Services>,
    threads: Mutex<Vec<network::Handle>>,
    acceptor: Mutex<Option<Acceptor>>,
    main: Mutex<Option<MainThread>>,
    /// How far a test has moved its time.
    ahead_ms: AtomicI64,
}

/// The thread that runs what happens by the clock.
struct MainThread {
    tasks: mpsc::UnboundedSender<Tasks>,
    join: std::thread::JoinHandle<()>,
}

/// What the main thread takes on.
enum Tasks {
    /// What a node does from its start on.
    First,
    /// What a broker does once it is one of the cluster's.
    OfBroker,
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
    /// Starts a node: returns once it serves what its roles are for. A broker then answers clients; a controller
    /// takes part in the quorum, whoever else is there.
    ///
    /// # Errors
    /// Everything that keeps it from serving; then nothing runs any more, and nothing was changed on the disk but
    /// what recovery repairs.
    pub fn start(config: NodeConfig) -> Result<Arc<Node>, StartError> {
        Node::start_unless(config, Arc::default(), |_| ())
    }

    /// [`Node::start`] on sockets that listen already, each with the name of its listener; other listeners are bound as they are
    /// configured. Who connects meanwhile waits instead of being refused: nodes that start together find each other at once.
    ///
    /// # Errors
    /// As [`Node::start_unless`]; and [`StartError::Bind`] for a socket that no listener is named for.
    pub fn start_on(
        config: NodeConfig,
        sockets: Vec<(String, TcpListener)>,
        interrupt: Arc<AtomicBool>,
    ) -> Result<Arc<Node>, StartError> {
        Node::start_with(config, sockets, interrupt, |_| ())
    }

    /// [`Node::start`], which may take as long as other nodes are not there; setting `interrupt` ends it. `meet` is shown
    /// the node as soon as it can be observed, long before it serves.
    ///
    /// # Errors
    /// As [`Node::start`], and [`StartError::Interrupted`].
    pub fn start_unless(
        config: NodeConfig,
        interrupt: Arc<AtomicBool>,
        meet: impl FnOnce(&Arc<Node>),
    ) -> Result<Arc<Node>, StartError> {
        Node::start_with(config, Vec::new(), interrupt, meet)
    }

    fn start_with(
        config: NodeConfig,
        sockets: listen::Given,
        interrupt: Arc<AtomicBool>,
        meet: impl FnOnce(&Arc<Node>),
    ) -> Result<Arc<Node>, StartError> {
        let dirs = dirs::open(&config)?;
        let ways = Ways::of(&config)?;
        let sockets = listen::bind_all(&config, sockets)?;
        let bound: Vec<(String, SocketAddr)> = sockets
            .iter()
            .filter_map(|s| Some((s.listener_name.to_string(), s.socket.local_addr().ok()?)))
            .collect();
        let port = |name: &str| bound.iter().find(|(bound, _)| bound == name).map(|(_, at)| at.port());
        let plan = Plan::new(&config, &dirs, port)?;
        let life = Lifecycle::new(dirs.cluster_id.clone(), bound, dirs.previous_broker_epoch, interrupt);
        let services = Arc::new(parts::services(config, ways, life, &dirs, &sockets)?);
        let node = Arc::new(Node {
            services,
            threads: Mutex::default(),
            acceptor: Mutex::default(),
            main: Mutex::default(),
            ahead_ms: AtomicI64::new(0),
        });
        meet(&node);
        // What the files and sockets themselves refuse is behind us: from here on a crash is a crash. What is
        // refused later stops the node in order, which leaves the markers again.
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

    fn start_controller(&self, plan: Plan) -> Result<(), StartError> {
        let Services { volumes, replicas, config, life, controller, .. } = &*self.services;
        // Before the quorum's log is opened, which may have to wait for room.
        let watched = volumes.watch((config, life, replicas.disk()), &self.services);
        watched.map_err(StartError::Thread)?;
        let started = ControllerHost::start(replicas, plan)?;
        assert!(controller.set(Arc::new(started)).is_ok(), "NODE-1 a node has one controller host");
        Ok(())
    }

    /// Controllers must hear each other before there is a quorum; clients are answered once this broker is one of
    /// the cluster's, and until then told what it waits for.
    fn serve(&self, sockets: Vec<Accepting>) -> Result<(), StartError> {
        let (services, controller) = (&self.services, self.services.controller());
        let publisher = parts::publisher(services);
        let changes = publisher.clone();
        controller.publish_to(move |delta| changes.publish(delta))?;
        self.start_threads(sockets)?;
        self.take_on(Tasks::First);
        controller.wait_for_quorum()?;
        services.life.enter(Phase::Recovering);
        if services.config.file().roles.broker {
            controller.join_cluster()?;
            publisher.logs.put_strays_aside();
            self.take_on(Tasks::OfBroker);
        }
        services.life.run();
        Ok(())
    }

    fn take_on(&self, tasks: Tasks) {
        if let Some(main) = &*self.main.lock() {
            // The thread ends only when this node stops.
            let _ = main.tasks.send(tasks);
        }
    }

    /// Network threads, the one that accepts, and the one for what happens by the clock.
    fn start_threads(&self, sockets: Vec<Accepting>) -> Result<(), StartError> {
        let services = &self.services;
        let config = services.config.current();
        let limits = Limits::of(&config);
        let threads = (0..config.sockets.network_threads.max(1) as usize)
            .map(|index| network::start(index, services.clone(), limits))
            .collect::<Result<Vec<_>, _>>()
            .map_err(StartError::Thread)?;
        let senders: Vec<_> = threads.iter().map(|t| t.accepted.clone()).collect();
        *self.threads.lock() = threads;
        let acceptor = Acceptor::start(sockets, services, &senders);
        *self.acceptor.lock() = Some(acceptor.map_err(StartError::Thread)?);
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_io()
            .enable_time()
            .build()
            .map_err(StartError::Thread)?;
        let (tasks, mut taken_on) = mpsc::unbounded_channel();
        let services = services.clone();
        runtime.spawn(services.life.pause().hold());
        let join = std::thread::Builder::new()
            .name("node".into())
            .spawn(move || {
                runtime.block_on(async move {
                    // Ends when the node stops: it has the other end.
                    while let Some(tasks) = taken_on.recv().await {
                        match tasks {
                            Tasks::First => {
                                let watch = broker_liveness::run(services.controller().clone());
                                supervise::spawn(&services.life, "broker liveness watch", watch);
                                let watch = stores::watch(services.config.clone(), services.secured.clone());
                                supervise::spawn(&services.life, "key store watch", watch);
                                if let Some(tokens) = &services.tokens {
                                    let sweeps =
                                        expired_tokens::run(services.controller().clone(), tokens.sweep_ms);
                                    supervise::spawn(&services.life, "token sweep", sweeps);
                                }
                            }
                            Tasks::OfBroker => parts::run_broker(&services),
                        }
                    }
                });
            })
            .map_err(StartError::Thread)?;
        *self.main.lock() = Some(MainThread { tasks, join });
        Ok(())
    }

    /// Stops the node: controlled shutdown, connections closed, everything flushed and marked as clean.
    pub fn stop(&self) {
        let services = &*self.services;
        let (life, controller) = (&services.life, services.controller());
        if !life.begin_stop() {
            return;
        }
        life.pause().end();
        life.enter(Phase::Leaving);
        controller.leave_cluster();
        life.enter(Phase::Stopping);
        services.fetchers.stop();
        services.movers.stop(&services.replicas);
        // From here on nobody waits for room on a full disk.
        services.volumes.stop();
        // While the connections live: a leader that resigns hears on them who follows it.
        controller.stop();
        self.end_threads();
        self.end_services();
        // The quorum's log lies in one of these directories.
        housekeeping::close_all(&services.replicas, life.broker_epoch());
        info!("shutdown of node {} completed", services.config.node_id());
    }

    /// Ends the node as its process's death would: its connections break, and nothing is handed over, flushed or marked as clean.
    /// What it had written is there at the next start, which recovers it. For tests, in which nodes share a process.
    pub fn kill(&self) {
        let services = &*self.services;
        if !services.life.begin_stop() {
            return;
        }
        services.life.pause().end();
        services.life.enter(Phase::Stopping);
        // From here on nobody waits for room on a full disk.
        services.volumes.stop();
        self.end_threads();
        services.fetchers.stop();
        services.movers.stop(&services.replicas);
        services.controller().abandon();
        self.end_services();
        housekeeping::abandon_all(&services.replicas);
    }

    /// As if so much time had passed since anybody was heard. Members of groups whose session is over by then are out, transactions
    /// that ran out of time are aborted, offsets expire, and records that are past their retention by then are deleted when
    /// this returns. Members that live join again. For tests.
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

    /// The node stands still when this returns, as a process does after `SIGSTOP`: its connections stay open, the system takes what
    /// is sent to it, nothing is answered, and no timer of its own runs out. [`Node::stop`] and [`Node::kill`] let it go on
    /// for the moment that they take. For tests, in which nodes share a process.
    pub fn pause(&self) {
        let services = &self.services;
        if services.life.pause().begin() {
            services.controller().stand_still();
            services.replicas.disk().stand_still(services.life.pause());
            services.life.pause().settle();
        }
    }

    /// A paused node goes on, as after `SIGCONT`: with what has come in meanwhile, and all that is due by now.
    pub fn resume(&self) {
        self.services.life.pause().end();
        let ahead_ms = self.ahead_ms.load(Ordering::SeqCst);
        if ahead_ms > 0 {
            housekeeping::retention_at(&self.services.replicas, wall_ms() + ahead_ms);
        }
    }

    /// Whether it is paused.
    pub fn is_paused(&self) -> bool {
        self.services.life.pause().is_paused()
    }

    /// Takes this node's disks for full to the last byte, or for as full as they are, and does what follows: nothing but what the
    /// file system says is made up. For tests.
    pub fn take_disks_for_full(&self, are_full: bool) {
        self.services.volumes.take_for_full(are_full, &self.services.config.current());
    }

    /// Cuts the node off from everybody, clients and nodes, or connects it again. Its connections end, none is made, and it goes on
    /// for itself. For tests.
    pub fn cut_off(&self, is_cut: bool) {
        self.services.config.ways().gate.open(!is_cut);
    }

    /// Ends what happens by the clock, and every connection that came in.
    fn end_threads(&self) {
        if let Some(main) = self.main.lock().take() {
            drop(main.tasks);
            let _ = main.join.join();
        }
        // It holds the network threads' senders: with them gone, those threads end too.
        if let Some(acceptor) = self.acceptor.lock().take() {
            acceptor.stop();
        }
        for thread in self.threads.lock().drain(..) {
            drop(thread.accepted);
            let _ = thread.join.join();
        }
    }

    /// Ends the coordinators, the cleaners and the disks' threads.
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
        services.replicas.disk().stop();
    }

    /// Waits until the node cannot go on: every log directory failed, or the metadata quorum did.
    pub async fn failed(&self) {
        self.services.life.failed().await;
    }

    /// Why the node has failed, if it has: while it ran, or while [`Node::stop`] closed its logs.
    pub fn failure(&self) -> Option<&str> {
        self.services.life.failure()
    }

    /// The cluster's id.
    pub fn cluster_id(&self) -> &str {
        self.services.life.cluster_id()
    }

    /// The addresses that listeners are bound to, by listener name.
    pub fn bound(&self) -> &[(String, SocketAddr)] {
        self.services.life.bound()
    }

    /// Where a client in this process reaches the node: its first listener for clients, or where it has none, the
    /// first for controllers. The flag says which.
    pub fn way_in(&self) -> Option<(SocketAddr, bool)> {
        self.services.way_in()
    }

    /// Whether people who look at the node have to log in, because clients have to.
    pub fn asks_people(&self) -> bool {
        self.services.asks_people()
    }

    /// The listeners where `user` may prove a password: those that know the name, else any one.
    pub fn doors(&self, user: &str) -> Vec<Door> {
        self.services.doors(user)
    }

    /// The listeners where people may show a token of an issuer.
    pub fn doors_for_tokens(&self) -> Vec<Door> {
        self.services.doors_for_tokens()
    }

    /// Whom a token vouches for at one of them.
    pub fn holder_of(&self, token: &str) -> Option<String> {
        self.services.holder_of(token)
    }

    /// Whether ACLs that name hosts give `user` (`None`: the anonymous one) less at `address` than elsewhere. If so, this node
    /// must not send requests on that client's behalf: brokers would authorize them by the node's own address.
    pub fn restricts_host(&self, user: Option<&str>, address: std::net::IpAddr) -> bool {
        self.services.restricts_host(user, address)
    }

    /// By which people with browsers can be sure of this node, if it has a certificate.
    pub fn tls_for_people(&self) -> Option<Arc<ServerConfig>> {
        self.services.tls_for_people()
    }

    /// How this node is. Cheap; asks nobody else.
    pub fn observe(&self) -> Observation {
        self.services.observe()
    }

    /// Tells every figure of this node. The figures of a family come one after the other.
    pub fn measure(&self, tell: &mut Tell<'_>) {
        self.services.measure(tell);
    }

    /// Gives `take` whatever metrics clients push here (KIP-714), as `MetricsData` of OpenTelemetry whose resources say which client it
    /// was. It must not wait; false says that it has no room, and the push counts as lost.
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
