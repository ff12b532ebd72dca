//! The thread that accepts connections for all listeners (Kafka's `Acceptor`), and follows changes to the listeners and the
//! number of network threads.

use std::io;
use std::net::TcpStream;
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::time::Duration;

use ottla_client::Gate;
use ottla_config::NodeConfig;
use ottla_metrics::line_budget::LineBudget;
use ottla_protocol::Listener;
use ottla_quota::ClientQuotas;
use ottla_quota::connections::ConnectionQuotas;
use parking_lot::Mutex;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tracing::{error, info, warn};

use super::Accepted;
use super::listen::{self, BoundListener};
use super::threads::NetworkThreads;
use crate::lifecycle::clock::wall_ms;
use crate::lifecycle::descriptors::DescriptorLimit;
use crate::security::ListenerSecurity;
use crate::services::Services;

/// Beyond this many queued background jobs, the acceptor adds none.
const MAX_BACKGROUND_JOBS: usize = 64;

/// The acceptor thread. It handles no requests, so connections wait in the backlog only as long as [`ConnectionQuotas`]
/// requires.
pub(crate) struct Acceptor {
    stop: oneshot::Sender<()>,
    join: std::thread::JoinHandle<()>,
    threads: Arc<Mutex<NetworkThreads>>,
}

impl Acceptor {
    pub(crate) fn start(
        sockets: Vec<BoundListener>,
        services: &Arc<Services>,
        threads: NetworkThreads,
    ) -> io::Result<Acceptor> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().enable_time().build()?;
        let ((stop, stopped), threads) = (oneshot::channel(), Arc::new(Mutex::new(threads)));
        let accept_loop = AcceptLoop {
            admission: services.admission.clone(),
            quotas: services.quotas.clone(),
            lines: services.lines.clone(),
            gate: services.config.outbound().gate.clone(),
            services: services.clone(),
            threads: threads.clone(),
        };
        runtime.spawn(services.lifecycle.pause().hold());
        for socket in sockets {
            runtime.spawn(accept_loop.clone().run(socket));
        }
        runtime.spawn(follow_config(services.clone(), accept_loop));
        // The tasks end with the runtime.
        let join = std::thread::Builder::new()
            .name("acceptor".into())
            .spawn(move || drop(runtime.block_on(stopped)))?;
        Ok(Acceptor { stop, join, threads })
    }

    /// Stops accepting, closes all connections, and waits for the acceptor and the network threads.
    pub(crate) fn stop(self) {
        drop(self.stop);
        let _ = self.join.join();
        self.threads.lock().stop();
    }
}

/// A listener that a dynamic configuration has added.
struct AddedListener {
    listener: ottla_config::Listener,
    security: Option<Arc<ListenerSecurity>>,
    tasks: Vec<JoinHandle<()>>,
}

/// Applies each new configuration to the listeners and the network threads.
async fn follow_config(services: Arc<Services>, accept_loop: AcceptLoop) {
    let (mut changes, mut added) = (services.metadata.changes(), Vec::<AddedListener>::new());
    let mut applied: Option<Arc<NodeConfig>> = None;
    let alarms = &services.replicas.brokers().alarms;
    let close_stale_connections = |security: &ListenerSecurity| {
        if security.take_stale_connections() {
            accept_loop.threads.lock().close_listener(&security.listener.name);
        }
    };
    loop {
        services.secured.iter().for_each(|security| close_stale_connections(security));
        // Read first, so that a listener is never established with an older configuration.
        let is_complete = services.config.is_complete();
        let config = services.config.current();
        if !applied.replace(config.clone()).is_some_and(|before| Arc::ptr_eq(&before, &config)) {
            accept_loop.threads.lock().resize();
            let wanted: Vec<_> = listen::added(services.config.file(), &config).collect();
            let removed: Vec<_> = added.extract_if(.., |it| !wanted.contains(&&it.listener)).collect();
            for AddedListener { listener, security, tasks } in removed {
                for task in tasks {
                    task.abort();
                    // The port is free only once the task is gone.
                    let _ = task.await;
                }
                accept_loop.threads.lock().close_listener(&listener.name);
                security.inspect(|security| security.clear_alarm(alarms));
                info!("[SocketServer] closed listener {listener}");
            }
            added
                .iter()
                .flat_map(|it| &it.security)
                .for_each(|security| _ = security.renew(&*services.config, alarms));
            for listener in wanted {
                if added.iter().all(|it| it.listener != *listener) {
                    added.extend(open(&services, &config, listener, &accept_loop));
                }
            }
        }
        for security in added.iter().flat_map(|it| &it.security) {
            if is_complete {
                security.establish(&*services.config, alarms);
            }
            close_stale_connections(security);
        }
        if changes.changed().await.is_err() {
            return;
        }
    }
}

fn open(
    services: &Services,
    config: &NodeConfig,
    listener: &ottla_config::Listener,
    accept_loop: &AcceptLoop,
) -> Option<AddedListener> {
    let failed = |error: &_| {
        error!(
            "failed to open listener {listener}: {error}; it is tried again with the next configuration change"
        )
    };
    let socket = listen::bind_listener(config, listener).inspect_err(failed).ok()?;
    info!("[SocketServer] opened listener {listener}");
    let security = socket.security.clone();
    // `config` has the file's value in place of a stored one that cannot be loaded.
    security.iter().for_each(|it| _ = it.renew(&*services.config, &services.replicas.brokers().alarms));
    let mut tasks = vec![tokio::spawn(accept_loop.clone().run(socket))];
    tasks.extend(security.clone().map(|it| tokio::spawn(services.watch_stores(vec![it]))));
    Some(AddedListener { listener: listener.clone(), security, tasks })
}

/// The accept loop of a listener: applies the connection limits and hands connections to the network threads.
#[derive(Clone)]
struct AcceptLoop {
    admission: Arc<ConnectionQuotas>,
    quotas: Arc<ClientQuotas>,
    lines: Arc<LineBudget>,
    gate: Gate,
    services: Arc<Services>,
    threads: Arc<Mutex<NetworkThreads>>,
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
            let background = self.services.replicas.background();
            if let Some(job) =
                limit.reclaim(stream.as_raw_fd()).filter(|_| background.pending() < MAX_BACKGROUND_JOBS)
            {
                background.run(job);
            }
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

    /// Accepts connections until the task is dropped.
    async fn run(self, from: BoundListener) {
        let name = from.listener_name.clone();
        let Err(error) = self.accept(from).await;
        error!("failed to accept connections on listener {name}: {error}");
    }

    async fn accept(self, from: BoundListener) -> io::Result<std::convert::Infallible> {
        let BoundListener { listener_name, listener, security, socket, .. } = from;
        // Tokio's listener would register every accepted socket with this thread's reactor until it is handed
        // over.
        #[expect(
            deprecated,
            reason = "concerns types whose descriptor can change; this listener's never does"
        )]
        let socket = AsyncFd::with_interest(socket, Interest::READABLE)?;
        loop {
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
            let accepted = Accepted {
                stream,
                address,
                listener_name: listener_name.clone(),
                listener,
                security: security.clone(),
                permit,
            };
            if let Err(error) = self.threads.lock().assign(accepted)
                && let Some(suppressed) = self.lines.spend(wall_ms())
            {
                error!("listener {listener_name}: failed to start a network thread: {error}{suppressed}");
            }
        }
    }
}
