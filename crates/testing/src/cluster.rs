//! The nodes of a test's cluster, which share this process.

use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::{Duration, Instant};

use ottla_broker::Node;
use ottla_local_cluster::{HeldPorts, Temporary, Topology, view};
use ottla_records::uuid_text;

use crate::format::format;
use crate::seat::Seat;
use crate::{Builder, Error};

/// How long nodes may take until they serve.
const PATIENCE: Duration = Duration::from_secs(30);

/// A cluster whose nodes run in this process. Dropped, it is gone with its data. Others may run beside it.
///
/// What one process can do to a part of itself has limits. A node that is killed here says nothing to anybody and flushes nothing, but
/// its memory is given back in order. Nodes whose processes can be looked at, or be killed in the middle of an instruction, are those of
/// [`ottla_local_cluster::Cluster`].
pub struct Cluster {
    seats: Vec<Seat>,
    cluster_id: String,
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
    /// Starts so many nodes, each broker and controller, with the ids 1, 2, 3 ...; all of them serve when this returns.
    ///
    /// # Errors
    /// [`Error::Start`] for what keeps a node from serving.
    pub fn start(nodes: u16) -> Result<Cluster, Error> {
        Cluster::builder().nodes(nodes).start()
    }

    /// A cluster with properties of its own.
    pub fn builder() -> Builder {
        Builder::default()
    }

    pub(crate) fn build(wanted: Builder) -> Result<Cluster, Error> {
        let setup = |error: &dyn fmt::Display| Error::Setup(format!("{error:#}"));
        if wanted.nodes == 0 {
            return Err(Error::Setup("a cluster has at least one node".to_owned()));
        }
        if ottla_platform::IS_PORTABLE {
            // The default of macOS, 256 open files, is too low for tests that run clusters in parallel.
            ottla_platform::raise_open_file_limit();
        }
        let mut topology = Topology::combined(wanted.nodes);
        for (key, value) in wanted.properties {
            topology = topology.with(&key, value);
        }
        let ports = HeldPorts::take(topology.brokers() + topology.controllers()).map_err(|e| setup(&e))?;
        let dir = Temporary::new("ottla-testing-").map_err(|error| setup(&error))?;
        let places = topology.nodes(dir.path(), ports.numbers()).map_err(|error| setup(&error))?;
        let cluster_id = uuid_text::encode(&uuid_text::random());
        for place in &places {
            format(&place.data(), &cluster_id, place.id)?;
        }
        let seats =
            places.iter().map(|place| Seat::new(&topology, &places, place)).collect::<Result<Vec<_>, _>>()?;
        let cluster = Cluster { seats, cluster_id, _ports: ports, dir };
        cluster.start_nodes(&cluster.seats.iter().collect::<Vec<_>>())?;
        Ok(cluster)
    }

    /// Every node's address, for `bootstrap.servers` of any Kafka client.
    pub fn bootstrap_servers(&self) -> String {
        let all = self.seats.iter().map(|seat| format!("localhost:{}", seat.port));
        all.collect::<Vec<_>>().join(",")
    }

    /// The cluster's id.
    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// The ids of all nodes, running or not.
    pub fn node_ids(&self) -> Vec<i32> {
        self.seats.iter().map(|seat| seat.id).collect()
    }

    /// The directory of all nodes' directories (`node-1/data` and so on).
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// The node `id`, to look at what it counts.
    ///
    /// # Errors
    /// [`Error::NoNode`] and [`Error::NotRunning`].
    pub fn node(&self, id: i32) -> Result<Arc<Node>, Error> {
        self.seat(id)?.node().ok_or(Error::NotRunning(id))
    }

    fn seat(&self, id: i32) -> Result<&Seat, Error> {
        self.seats.iter().find(|seat| seat.id == id).ok_or(Error::NoNode(id))
    }

    // ---- life and death

    /// Stops a node as `SIGTERM` does: it hands over what it leads, and flushes.
    ///
    /// # Errors
    /// [`Error::NoNode`] and [`Error::NotRunning`].
    pub fn stop(&self, id: i32) -> Result<(), Error> {
        self.seat(id)?.leave().ok_or(Error::NotRunning(id))?.stop();
        Ok(())
    }

    /// Ends a node as `kill -9` does: its connections break, it hands over nothing, and recovers when it is started again.
    ///
    /// # Errors
    /// [`Error::NoNode`] and [`Error::NotRunning`].
    pub fn kill(&self, id: i32) -> Result<(), Error> {
        self.seat(id)?.leave().ok_or(Error::NotRunning(id))?.kill();
        Ok(())
    }

    /// Starts a node again, on its port and with its data; one that runs is stopped before. It serves when this returns.
    ///
    /// # Errors
    /// [`Error::NoNode`]; [`Error::Start`] and [`Error::NotReady`] for what keeps it from serving.
    pub fn restart(&self, id: i32) -> Result<(), Error> {
        let seat = self.seat(id)?;
        if let Some(node) = seat.leave() {
            node.stop();
        }
        self.start_nodes(&[seat])
    }

    /// Starts every node that does not run, side by side: after an outage of them all none would serve alone.
    ///
    /// # Errors
    /// As [`Cluster::restart`].
    pub fn restart_all(&self) -> Result<(), Error> {
        self.start_nodes(&self.seats.iter().filter(|seat| seat.node().is_none()).collect::<Vec<_>>())
    }

    /// A node stands still when this returns, as after `SIGSTOP`: its connections stay open, and whoever asks it something waits. The
    /// others find it missing by the same timers as one that is cut off.
    ///
    /// # Errors
    /// [`Error::NoNode`] and [`Error::NotRunning`].
    pub fn pause(&self, id: i32) -> Result<(), Error> {
        self.node(id)?.pause();
        Ok(())
    }

    /// Lets a paused node go on: first with what has come in meanwhile, as if no time had passed. It serves when this returns.
    ///
    /// # Errors
    /// [`Error::NoNode`] and [`Error::NotRunning`]; [`Error::NotReady`] when the cluster does not take it back.
    pub fn resume(&self, id: i32) -> Result<(), Error> {
        self.node(id)?.resume();
        self.wait_ready()
    }

    // ---- network, disks and time

    /// Cuts a node off from its clients and from the other nodes: its connections break, and so does every new one.
    /// The node goes on for itself, and takes itself for what it was. The others find it missing by the timers of a silent host:
    /// `broker.session.timeout.ms` (9 s), `controller.quorum.fetch.timeout.ms` (2 s).
    ///
    /// # Errors
    /// [`Error::NoNode`] and [`Error::NotRunning`].
    pub fn cut(&self, id: i32) -> Result<(), Error> {
        self.seat(id)?.cut_off(true)
    }

    /// Connects a node again that was cut off.
    ///
    /// # Errors
    /// [`Error::NoNode`] and [`Error::NotRunning`].
    pub fn heal(&self, id: i32) -> Result<(), Error> {
        self.seat(id)?.cut_off(false)
    }

    /// Fills a node's disk to the last byte, as far as the node can tell: it takes no more records, and hands over what it leads.
    /// No byte is written for that, and the disk's other users notice nothing.
    ///
    /// # Errors
    /// [`Error::NoNode`] and [`Error::NotRunning`].
    pub fn fill_disk(&self, id: i32) -> Result<(), Error> {
        self.node(id)?.take_disks_for_full(true);
        Ok(())
    }

    /// The node's disk is as full as it is: the node goes on by itself.
    ///
    /// # Errors
    /// [`Error::NoNode`] and [`Error::NotRunning`].
    pub fn free_disk(&self, id: i32) -> Result<(), Error> {
        self.node(id)?.take_disks_for_full(false);
        Ok(())
    }

    /// As if so much time had passed in which no client said anything, for every node that runs: what is past its retention by then is
    /// deleted when this returns, sessions of group members and transactions that are over by then end, offsets expire. Members
    /// that live join again. The time of records, and that between nodes, stays the machine's.
    pub fn advance_time(&self, by: Duration) {
        self.seats.iter().filter_map(Seat::node).for_each(|node| node.advance_time(by));
    }

    fn start_nodes(&self, seats: &[&Seat]) -> Result<(), Error> {
        let interrupt = Arc::new(AtomicBool::new(false));
        // All listen before any starts: nobody is refused and has to come again.
        let sockets = seats.iter().map(|seat| seat.listen()).collect::<Result<Vec<_>, _>>();
        let sockets = sockets.map_err(|error| Error::Setup(format!("a port is taken: {error}")))?;
        let outcome = thread::scope(|scope| {
            let (sender, started) = channel();
            for (seat, sockets) in seats.iter().zip(sockets) {
                let (sender, interrupt) = (sender.clone(), interrupt.clone());
                scope.spawn(move || sender.send((seat.id, seat.start(sockets, interrupt))));
            }
            drop(sender);
            let until = Instant::now() + PATIENCE;
            loop {
                let why = match started.recv_timeout(until.saturating_duration_since(Instant::now())) {
                    Ok((_, Ok(()))) => continue,
                    Ok((node, Err(why))) => Error::Start { node, why },
                    Err(RecvTimeoutError::Timeout) => {
                        let waits = seats.iter().find(|seat| seat.node().is_none());
                        Error::NotReady { node: waits.map_or(0, |seat| seat.id), seconds: PATIENCE.as_secs() }
                    }
                    Err(RecvTimeoutError::Disconnected) => return Ok(()),
                };
                // The others would wait for it.
                interrupt.store(true, Ordering::SeqCst);
                return Err(why);
            }
        });
        outcome.and_then(|()| self.wait_ready())
    }

    /// Waits until every node that is reached lists all that are: whichever a client asks, it is told the same.
    fn wait_ready(&self) -> Result<(), Error> {
        let until = Instant::now() + PATIENCE;
        let reached: Vec<&Seat> = self.seats.iter().filter(|seat| seat.is_reached()).collect();
        for seat in &reached {
            loop {
                let seen = view(seat.port, PATIENCE).map(|view| view.brokers).unwrap_or_default();
                if reached.iter().all(|seat| seen.contains(&seat.id)) {
                    break;
                }
                if Instant::now() > until {
                    return Err(Error::NotReady { node: seat.id, seconds: PATIENCE.as_secs() });
                }
                thread::sleep(Duration::from_millis(1));
            }
        }
        Ok(())
    }
}

impl Drop for Cluster {
    /// The data go away: there is nothing to put in order.
    fn drop(&mut self) {
        thread::scope(|scope| {
            for node in self.seats.iter().filter_map(Seat::leave) {
                scope.spawn(move || node.kill());
            }
        });
    }
}
