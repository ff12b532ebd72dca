//! A test cluster whose nodes run in this process.

use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::{Duration, Instant};

use ottla_base::uuid_text;
use ottla_broker::Node;
use ottla_local_cluster::{HeldPorts, Temporary, Topology, view, wait_for_early_fencing};

use crate::format::format;
use crate::slot::NodeSlot;
use crate::{Builder, Error};

/// The time that the nodes get to become ready.
const READY_TIMEOUT: Duration = Duration::from_secs(60);

/// A Kafka-compatible cluster whose nodes run on threads of this process.
///
/// Each cluster has its own ports and temporary directory, so tests can run in parallel. Dropping it kills
/// the nodes and deletes their data.
///
/// # Calling contract
///
/// * Methods block until they have taken effect. The nodes have their own threads, so the caller needs no
///   async runtime.
/// * Methods that start or resume nodes wait until every reachable node lists all reachable nodes in its
///   metadata. This needs a majority of the nodes, and fails with [`Error::NotReady`] after 60 s.
/// * [`kill`](Cluster::kill), [`pause`](Cluster::pause) and [`cut`](Cluster::cut) do not wait for the
///   failover. Clients must retry, as they would in production.
/// * Nodes keep their ports and data across restarts. Data is not synced to disk by default.
///
/// # Limits
///
/// A killed node notifies no other node and flushes nothing, but its threads exit and its memory is freed
/// normally. To inspect a node's process, or to kill it at an arbitrary instruction, use
/// [`ottla_local_cluster::Cluster`].
pub struct Cluster {
    slots: Vec<NodeSlot>,
    cluster_id: String,
    schema_registry_url: Option<String>,
    _ports: HeldPorts,
    // Last: the nodes have ended before their files go.
    dir: Temporary,
}

impl fmt::Debug for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cluster")
            .field("bootstrap_servers", &self.bootstrap_servers())
            .field("dir", &self.dir())
            .finish_non_exhaustive()
    }
}

impl Cluster {
    /// Starts `nodes` combined broker and controller nodes, with ids from 1, and blocks until all are ready
    /// for clients.
    ///
    /// # Errors
    /// The same as [`Builder::start`].
    pub fn start(nodes: u16) -> Result<Cluster, Error> {
        Cluster::builder().nodes(nodes).start()
    }

    /// Returns a builder, for a cluster with custom properties.
    pub fn builder() -> Builder {
        Builder::default()
    }

    pub(crate) fn build(builder: Builder) -> Result<Cluster, Error> {
        let setup = |error: &dyn fmt::Display| Error::Setup(format!("{error:#}"));
        if builder.nodes == 0 {
            return Err(Error::Setup("a cluster needs at least one node".to_owned()));
        }
        // The usual defaults, 1,024 open files on Linux and 256 on macOS, are too low for clusters that run in parallel.
        ottla_platform::raise_open_file_limit();
        let mut topology = Topology::combined(builder.nodes);
        if builder.has_schema_registry {
            topology = topology.schema_registry();
        }
        for (key, value) in builder.properties {
            topology = topology.with(&key, value);
        }
        let ports = HeldPorts::take(topology.ports()).map_err(|e| setup(&e))?;
        let dir = Temporary::new("ottla-testing-").map_err(|error| setup(&error))?;
        let places = topology.nodes(dir.path(), ports.numbers()).map_err(|error| setup(&error))?;
        let cluster_id = uuid_text::encode(&uuid_text::random());
        for place in &places {
            format(&place.data(), &cluster_id, place.id)?;
        }
        let slots = places
            .iter()
            .map(|place| NodeSlot::new(&topology, &places, place))
            .collect::<Result<Vec<_>, _>>()?;
        let schema_registry_url = topology.schema_registry_url(&places);
        let cluster = Cluster { slots, cluster_id, schema_registry_url, _ports: ports, dir };
        cluster.start_nodes(&cluster.slots.iter().collect::<Vec<_>>())?;
        Ok(cluster)
    }

    /// Returns the addresses of all nodes, as the value of `bootstrap.servers` for any Kafka client.
    pub fn bootstrap_servers(&self) -> String {
        let all = self.slots.iter().map(|slot| format!("localhost:{}", slot.port));
        all.collect::<Vec<_>>().join(",")
    }

    /// Returns the URLs of all nodes' schema registries, separated by commas, as the value of `schema.registry.url`.
    /// Returns `None` without `Builder::schema_registry`, which needs the feature `schema-registry`.
    pub fn schema_registry_url(&self) -> Option<String> {
        self.schema_registry_url.clone()
    }

    /// Returns the cluster id.
    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// Returns the ids of all nodes, running or not.
    pub fn node_ids(&self) -> Vec<i32> {
        self.slots.iter().map(|slot| slot.id).collect()
    }

    /// Returns the temporary directory, which holds the log directories `node-1/data`, `node-2/data` and so
    /// on.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Returns the running node `id`, for example to read its metrics. A restart creates a new [`Node`].
    ///
    /// # Errors
    /// [`Error::NoNode`] and [`Error::NotRunning`].
    pub fn node(&self, id: i32) -> Result<Arc<Node>, Error> {
        self.slot(id)?.node().ok_or(Error::NotRunning(id))
    }

    fn slot(&self, id: i32) -> Result<&NodeSlot, Error> {
        self.slots.iter().find(|slot| slot.id == id).ok_or(Error::NoNode(id))
    }

    // ---- stopping and starting

    /// Performs a controlled shutdown of a node, like `SIGTERM`: it transfers partition leadership and
    /// flushes its logs.
    ///
    /// # Errors
    /// [`Error::NoNode`] and [`Error::NotRunning`].
    pub fn stop(&self, id: i32) -> Result<(), Error> {
        self.slot(id)?.take_node().ok_or(Error::NotRunning(id))?.stop();
        Ok(())
    }

    /// Crashes a node, like `kill -9`: its connections are closed, it transfers no leadership, and its next
    /// start runs log recovery.
    ///
    /// # Errors
    /// [`Error::NoNode`] and [`Error::NotRunning`].
    pub fn kill(&self, id: i32) -> Result<(), Error> {
        self.slot(id)?.take_node().ok_or(Error::NotRunning(id))?.kill();
        Ok(())
    }

    /// Starts a node again with its port and data, and waits until it is ready. A running node is stopped
    /// first.
    ///
    /// If a majority of the nodes is down, use [`Cluster::restart_all`].
    ///
    /// # Errors
    /// [`Error::NoNode`]; [`Error::Setup`] if its port is in use; [`Error::Start`] or [`Error::NotReady`] if
    /// it fails to start.
    pub fn restart(&self, id: i32) -> Result<(), Error> {
        let slot = self.slot(id)?;
        if let Some(node) = slot.take_node() {
            node.stop();
        }
        self.start_nodes(&[slot])
    }

    /// Starts all stopped nodes concurrently, and waits until they are ready. After a full outage, no node
    /// could become ready alone.
    ///
    /// # Errors
    /// The same as [`Cluster::restart`].
    pub fn restart_all(&self) -> Result<(), Error> {
        self.start_nodes(&self.slots.iter().filter(|slot| slot.node().is_none()).collect::<Vec<_>>())
    }

    /// Freezes a node, like `SIGSTOP`: its connections stay open, but it responds to nothing. The other nodes
    /// detect this by the same timeouts as after [`Cluster::cut`].
    ///
    /// # Errors
    /// [`Error::NoNode`] and [`Error::NotRunning`].
    pub fn pause(&self, id: i32) -> Result<(), Error> {
        self.node(id)?.pause();
        Ok(())
    }

    /// Resumes a paused node and waits until it is ready. It first handles the input that arrived meanwhile,
    /// as if no time had passed.
    ///
    /// # Errors
    /// [`Error::NoNode`] and [`Error::NotRunning`]; [`Error::NotReady`] if it does not rejoin the cluster.
    pub fn resume(&self, id: i32) -> Result<(), Error> {
        self.node(id)?.resume();
        self.wait_ready()
    }

    // ---- network, disks and time

    /// Simulates a network partition between a node and all clients and other nodes. Existing and new
    /// connections are closed.
    ///
    /// The node keeps running and does not know that it is isolated. The other nodes detect it as they would
    /// an unresponsive host, after `broker.session.timeout.ms` (9 s) and `controller.quorum.fetch.timeout.ms`
    /// (2 s).
    ///
    /// # Errors
    /// [`Error::NoNode`] and [`Error::NotRunning`].
    pub fn cut(&self, id: i32) -> Result<(), Error> {
        self.slot(id)?.cut_off(true)
    }

    /// Ends the network partition of [`Cluster::cut`]. Does not wait for the node to rejoin.
    ///
    /// # Errors
    /// [`Error::NoNode`] and [`Error::NotRunning`].
    pub fn heal(&self, id: i32) -> Result<(), Error> {
        self.slot(id)?.cut_off(false)
    }

    /// Simulates a full disk on a node: it rejects produce requests and transfers partition leadership. No
    /// disk space is actually used.
    ///
    /// # Errors
    /// [`Error::NoNode`] and [`Error::NotRunning`].
    pub fn fill_disk(&self, id: i32) -> Result<(), Error> {
        self.node(id)?.simulate_full_disks(true);
        Ok(())
    }

    /// Undoes [`Cluster::fill_disk`]. The node recovers without a restart.
    ///
    /// # Errors
    /// [`Error::NoNode`] and [`Error::NotRunning`].
    pub fn free_disk(&self, id: i32) -> Result<(), Error> {
        self.node(id)?.simulate_full_disks(false);
        Ok(())
    }

    /// Advances time on all running nodes, as if no client had sent a request for `by`.
    ///
    /// Segments past their retention are deleted before this returns. Group sessions, transactions and
    /// committed offsets expire, and live group members rejoin. Record timestamps and the timeouts between
    /// nodes keep using the real clock.
    pub fn advance_time(&self, by: Duration) {
        self.slots.iter().filter_map(NodeSlot::node).for_each(|node| node.advance_time(by));
    }

    fn start_nodes(&self, slots: &[&NodeSlot]) -> Result<(), Error> {
        let interrupt = Arc::new(AtomicBool::new(false));
        // Bind all ports before starting any node, so that no connection between nodes is refused and
        // retried.
        let sockets = slots.iter().map(|slot| slot.listen()).collect::<Result<Vec<_>, _>>();
        let sockets =
            sockets.map_err(|error| Error::Setup(format!("failed to bind a node's port: {error}")))?;
        let outcome = thread::scope(|scope| {
            let (sender, started) = channel();
            for (slot, sockets) in slots.iter().zip(sockets) {
                let (sender, interrupt) = (sender.clone(), interrupt.clone());
                scope.spawn(move || sender.send((slot.id, slot.start(sockets, interrupt))));
            }
            drop(sender);
            let until = Instant::now() + READY_TIMEOUT;
            loop {
                let why = match started.recv_timeout(until.saturating_duration_since(Instant::now())) {
                    Ok((_, Ok(()))) => continue,
                    Ok((node, Err(why))) => Error::Start { node, why },
                    Err(RecvTimeoutError::Timeout) => {
                        let waits = slots.iter().find(|slot| slot.node().is_none());
                        Error::NotReady {
                            node: waits.map_or(0, |slot| slot.id),
                            seconds: READY_TIMEOUT.as_secs(),
                        }
                    }
                    Err(RecvTimeoutError::Disconnected) => return Ok(()),
                };
                // The other nodes would keep waiting for this one.
                interrupt.store(true, Ordering::SeqCst);
                return Err(why);
            }
        });
        outcome.and_then(|()| self.wait_ready())
    }

    /// Waits until every reachable node lists all reachable nodes, so that a client can bootstrap from any of
    /// them, and until the controllers would notice a kill immediately.
    fn wait_ready(&self) -> Result<(), Error> {
        let until = Instant::now() + READY_TIMEOUT;
        let reachable: Vec<&NodeSlot> = self.slots.iter().filter(|slot| slot.is_reachable()).collect();
        for slot in &reachable {
            loop {
                let seen = view(slot.port, READY_TIMEOUT).map(|view| view.brokers).unwrap_or_default();
                if reachable.iter().all(|slot| seen.contains(&slot.id)) {
                    break;
                }
                if Instant::now() > until {
                    return Err(Error::NotReady { node: slot.id, seconds: READY_TIMEOUT.as_secs() });
                }
                thread::sleep(Duration::from_millis(1));
            }
        }
        let (ports, ids): (Vec<u16>, Vec<i32>) =
            reachable.iter().map(|slot| (slot.controller_port, slot.id)).unzip();
        wait_for_early_fencing(&ports, &ids);
        Ok(())
    }
}

impl Drop for Cluster {
    /// Kills the nodes. Their data is deleted, so a controlled shutdown is not needed.
    fn drop(&mut self) {
        thread::scope(|scope| {
            for node in self.slots.iter().filter_map(NodeSlot::take_node) {
                scope.spawn(move || node.kill());
            }
        });
    }
}
