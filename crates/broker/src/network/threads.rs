//! The network threads of a node, and the choice of one for a new connection.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::event_loop::{EventLoop, Pool, Watchdog};
use ottla_protocol::Listener;
use tracing::info;

use super::unsent::{ResponseBudget, Unsent};
use super::{Accepted, Connections};
use crate::lifecycle::resources;
use crate::request::memory::SharedPools;
use crate::request::thread::NetThread;
use crate::services::Services;

/// The shortest period over which a thread's load is measured.
const LOAD_PERIOD: Duration = Duration::from_millis(250);
/// Loads are compared in this many steps. Between threads of about the same load, the number of connections decides.
const LOAD_STEPS: u32 = 4;

/// The threads. Each starts when a connection needs it.
pub(crate) struct NetworkThreads {
    services: Arc<Services>,
    watchdog: Arc<Watchdog>,
    pools: SharedPools,
    responses: Arc<ResponseBudget>,
    /// The pool of `threads`.
    loops: Pool,
    /// `num.network.threads`
    max_threads: usize,
    /// The threads of the broker listeners, or of the controller listeners on a node that is only a controller.
    threads: Vec<NetworkThread>,
    /// The thread of a combined node's controller listeners. It never touches a partition, and has its own request memory.
    controller: Option<NetworkThread>,
    /// Threads that are closing their connections after `num.network.threads` was lowered.
    retired: Vec<EventLoop>,
}

struct NetworkThread {
    event_loop: EventLoop,
    connections: Arc<Connections>,
    /// The start of the current measuring period, and the loop's busy time then.
    sampled: (Instant, Duration),
    /// The load in the last period, in [`LOAD_STEPS`].
    load: u32,
}

impl NetworkThread {
    fn load(&mut self) -> u32 {
        let (now, busy) = (Instant::now(), self.event_loop.busy_time());
        if now - self.sampled.0 >= LOAD_PERIOD {
            self.load = ((busy - self.sampled.1) * LOAD_STEPS).div_duration_f64(now - self.sampled.0) as u32;
            self.sampled = (now, busy);
        }
        self.load
    }
}

impl NetworkThreads {
    pub(crate) fn new(services: Arc<Services>, watchdog: Arc<Watchdog>) -> NetworkThreads {
        let config = services.config.current();
        NetworkThreads {
            services,
            watchdog,
            pools: SharedPools::new(resources::request_bytes(&config)),
            responses: ResponseBudget::new(resources::response_bytes()),
            loops: Pool::default(),
            max_threads: resources::network_threads(&config),
            threads: Vec::new(),
            controller: None,
            retired: Vec::new(),
        }
    }

    fn start(
        &self,
        name: String,
        loops: Pool,
        pools: &SharedPools,
        threads: usize,
    ) -> io::Result<NetworkThread> {
        let thread = NetThread::new(self.services.clone(), pools.for_thread(threads), &name);
        let event_loop = EventLoop::start_in(loops, name, &self.watchdog)?;
        thread.metrics.watch(Box::new(event_loop.load_probe()));
        // The controller's own thread has a share too, so that clients cannot hold up its requests.
        let unsent = Unsent::new(self.responses.clone(), self.max_threads + 1);
        let connections = Connections::start(thread, unsent, &event_loop);
        Ok(NetworkThread { event_loop, connections, sampled: (Instant::now(), Duration::ZERO), load: 0 })
    }

    /// Gives a connection to the least busy thread.
    ///
    /// # Errors
    /// Fails if there is no thread and none can be started.
    pub(super) fn assign(&mut self, accepted: Accepted) -> io::Result<()> {
        let open = self.threads.iter().map(|thread| thread.connections.count()).sum();
        let thread =
            match accepted.listener == Listener::Controller && self.services.config.file().roles.broker {
                true => self.controller_thread()?,
                false => self.least_busy()?,
            };
        thread.connections.adopt(accepted, resources::unsent_bytes(open), &thread.event_loop);
        Ok(())
    }

    fn controller_thread(&mut self) -> io::Result<&NetworkThread> {
        let thread = match self.controller.take() {
            Some(thread) => thread,
            None => {
                let pools = SharedPools::new(resources::request_bytes(self.services.config.file()) / 4);
                self.start("controller-net".into(), Pool::default(), &pools, 1)?
            }
        };
        Ok(self.controller.insert(thread))
    }

    fn least_busy(&mut self) -> io::Result<&NetworkThread> {
        let count = self.threads.len();
        if count < self.max_threads && self.threads.iter().all(|thread| thread.connections.count() > 0) {
            match self.start(format!("network-{count}"), self.loops, &self.pools, self.max_threads) {
                Ok(thread) => self.threads.push(thread),
                Err(error) if count == 0 => return Err(error),
                // The running threads serve the connection, and the next one tries again.
                Err(_) => {}
            }
        }
        let loads =
            self.threads.iter_mut().map(|thread| (thread.load(), thread.connections.count(), &*thread));
        let least = loads.min_by_key(|(load, count, _)| (*count > 0, *load, *count));
        Ok(least.expect("NETWORK-1 a thread was started above").2)
    }

    /// Applies a change of `num.network.threads`. As in Kafka, a surplus thread closes its connections, and their clients
    /// reconnect.
    pub(super) fn resize(&mut self) {
        let max_threads = resources::network_threads(&self.services.config.current());
        if std::mem::replace(&mut self.max_threads, max_threads) != max_threads {
            info!("[SocketServer] resized the pool of network threads to {max_threads}");
        }
        self.retired.retain(|event_loop| !event_loop.is_stopped());
        for thread in self.threads.drain(max_threads.min(self.threads.len())..) {
            thread.connections.close(|_| true);
            thread.event_loop.stop_when_done();
            self.retired.push(thread.event_loop);
        }
    }

    /// Closes the connections of a broker listener.
    pub(super) fn close_listener(&self, name: &str) {
        for thread in self.threads.iter().chain(&self.controller) {
            thread.connections.close(|open| *open.listener_name == *name);
        }
    }

    /// Closes all connections and waits for the threads.
    pub(super) fn stop(&mut self) {
        let running = self.threads.drain(..).chain(self.controller.take()).map(|thread| thread.event_loop);
        let all: Vec<EventLoop> = running.chain(self.retired.drain(..)).collect();
        // One of them may have a thread that waits for a disk, and the others must not keep serving meanwhile.
        all.iter().for_each(EventLoop::begin_stop);
        all.into_iter().for_each(EventLoop::stop);
    }
}
