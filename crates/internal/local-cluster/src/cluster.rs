//! A cluster of local processes and their directories.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use crate::node::Node;
use crate::ports::HeldPorts;
use crate::query::{self, Leader, View};
use crate::temporary::Temporary;
use crate::topology::{Quorum, Topology};

/// A cluster of `ottla` processes on this machine.
///
/// The constructors write the configuration files and format the log directories, but start nothing. Call
/// [`Cluster::start_all`] and then [`Cluster::wait_ready`]. All methods block. Dropping the cluster kills its
/// processes and, if it is [ephemeral](Cluster::ephemeral), deletes its directory.
///
/// Methods that take a node id panic if there is no such node.
#[derive(Debug)]
pub struct Cluster {
    binary: PathBuf,
    dir: PathBuf,
    topology: Topology,
    cluster_id: String,
    nodes: Vec<Node>,
    _ports: Option<HeldPorts>,
    // Declared after `nodes`, so that the processes are killed before their files are deleted.
    temporary: Option<Temporary>,
}

impl Cluster {
    /// Creates a cluster in a temporary directory, on reserved ports (see [`HeldPorts`]).
    pub fn ephemeral(binary: impl AsRef<Path>, topology: Topology) -> Result<Cluster> {
        let temporary = Temporary::new("ottla-cluster-")?;
        let dir = temporary.path().to_owned();
        let mut cluster = Cluster::create(binary, &dir, topology)?;
        cluster.temporary = Some(temporary);
        Ok(cluster)
    }

    /// Creates a cluster in `dir`, on reserved ports (see [`HeldPorts`]). Log directories that are already
    /// formatted are reused.
    pub fn create(binary: impl AsRef<Path>, dir: &Path, topology: Topology) -> Result<Cluster> {
        let ports = HeldPorts::take(topology.ports())?;
        let mut cluster = Cluster::create_at(binary, dir, topology, ports.numbers())?;
        cluster._ports = Some(ports);
        Ok(cluster)
    }

    /// Like [`Cluster::create`], but with the given ports: one for each broker in order of id, then one for
    /// each controller, then those of the [schema registries](Topology::schema_registry) and the [HTTP APIs](Topology::http_api).
    pub fn create_at(
        binary: impl AsRef<Path>,
        dir: &Path,
        topology: Topology,
        ports: &[u16],
    ) -> Result<Cluster> {
        let dir = std::path::absolute(dir)?;
        let nodes = topology.nodes(&dir, ports)?;
        let binary = std::path::absolute(binary.as_ref())?;
        let mut cluster = Cluster {
            binary,
            dir,
            topology,
            cluster_id: String::new(),
            nodes,
            _ports: None,
            temporary: None,
        };
        for node in &cluster.nodes {
            fs::create_dir_all(&node.dir).with_context(|| node.dir.display().to_string())?;
            fs::write(node.properties(), cluster.topology.configuration(&cluster.nodes, node))?;
        }
        cluster.cluster_id = match cluster.known_id()? {
            Some(id) => id,
            None => cluster.random_uuid()?,
        };
        cluster.format()?;
        Ok(cluster)
    }

    /// Returns the cluster id, as stored in `meta.properties`.
    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// Returns the parent of the nodes' directories.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Returns the topology that the cluster was created with.
    pub fn topology(&self) -> &Topology {
        &self.topology
    }

    /// Returns all nodes, running or not.
    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// Returns the node `id`. Panics if there is no such node.
    pub fn node(&self, id: i32) -> &Node {
        self.nodes.iter().find(|n| n.id == id).unwrap_or_else(|| panic!("there is no node {id}"))
    }

    fn node_mut(&mut self, id: i32) -> &mut Node {
        self.nodes.iter_mut().find(|n| n.id == id).unwrap_or_else(|| panic!("there is no node {id}"))
    }

    /// Returns the addresses of all brokers, as a value for `bootstrap.servers`.
    pub fn bootstrap(&self) -> String {
        let all = self.nodes.iter().filter_map(|n| n.port).map(|port| format!("localhost:{port}"));
        all.collect::<Vec<_>>().join(",")
    }

    /// Returns the URLs of all brokers' HTTP APIs, separated by commas, or `None` without [`Topology::http_api`].
    pub fn http_url(&self) -> Option<String> {
        self.topology
            .urls(crate::properties::HTTP_SECURITY, self.nodes.iter().filter_map(|node| node.http_port))
    }

    /// Returns the URLs of all brokers' schema registries, as a value for `schema.registry.url`, or `None` without
    /// [`Topology::schema_registry`].
    pub fn schema_registry_url(&self) -> Option<String> {
        self.topology.schema_registry_url(&self.nodes)
    }

    // ---- starting and stopping

    /// Starts one node, without waiting until it is ready. Fails if it is already running.
    pub fn start(&mut self, id: i32) -> Result<()> {
        let binary = self.binary.clone();
        self.node_mut(id).start(&binary)
    }

    /// Starts every node that has no process, without waiting until they are ready.
    pub fn start_all(&mut self) -> Result<()> {
        let binary = self.binary.clone();
        self.nodes.iter_mut().filter(|n| n.pid().is_none()).try_for_each(|node| node.start(&binary))
    }

    /// Starts the nodes in `order`, sleeping for `pause` between them.
    pub fn start_in_order(&mut self, order: &[i32], pause: Duration) -> Result<()> {
        for (at, id) in order.iter().enumerate() {
            if at > 0 {
                thread::sleep(pause);
            }
            self.start(*id)?;
        }
        Ok(())
    }

    /// Kills one node with SIGKILL and waits for it to exit.
    pub fn kill(&mut self, id: i32) -> Result<()> {
        self.node_mut(id).kill()
    }

    /// Kills all nodes with SIGKILL and waits for them to exit.
    pub fn kill_all(&mut self) -> Result<()> {
        self.nodes.iter_mut().try_for_each(Node::kill)
    }

    /// Sends SIGTERM to one node and waits for its controlled shutdown. Fails unless it exits with status 0
    /// within `limit`; after that it is killed.
    pub fn stop(&mut self, id: i32, limit: Duration) -> Result<()> {
        self.node_mut(id).terminate()?;
        self.node_mut(id).wait_end(limit)
    }

    /// Sends SIGTERM to all nodes and waits for them. Fails unless all exit with status 0 within `limit`;
    /// after that they are killed.
    pub fn stop_all(&mut self, limit: Duration) -> Result<()> {
        let start = Instant::now();
        self.nodes.iter_mut().try_for_each(Node::terminate)?;
        let left = || limit.saturating_sub(start.elapsed());
        let ends: Vec<Result<()>> = self.nodes.iter_mut().map(|node| node.wait_end(left())).collect();
        ends.into_iter().collect()
    }

    /// Suspends one node with SIGSTOP. Its connections stay open.
    pub fn pause(&mut self, id: i32) -> Result<()> {
        self.node_mut(id).pause()
    }

    /// Resumes a paused node with SIGCONT.
    pub fn resume(&mut self, id: i32) -> Result<()> {
        self.node_mut(id).resume()
    }

    /// Deletes the data of a stopped node and reformats its log directory with the same cluster id.
    pub fn wipe(&mut self, id: i32) -> Result<()> {
        let node = self.node(id);
        ensure!(node.pid().is_none(), "cannot wipe node {id}: it is running");
        let data = node.data();
        if data.exists() {
            fs::remove_dir_all(&data).with_context(|| data.display().to_string())?;
        }
        self.format()
    }

    /// Returns the nodes that have exited since the last call, each with its exit status.
    pub fn exits(&mut self) -> Result<Vec<(i32, ExitStatus)>> {
        let mut all = Vec::new();
        for node in &mut self.nodes {
            if let Some(status) = node.take_exit()? {
                all.push((node.id, status));
            }
        }
        Ok(all)
    }

    // ---- cluster state, as clients see it

    /// Waits until the metadata of every running broker lists all running brokers. Fails if a node exits or
    /// `limit` passes.
    pub fn wait_ready(&mut self, limit: Duration) -> Result<()> {
        let start = Instant::now();
        loop {
            if let Some((id, status)) = self.exits()?.first() {
                bail!("node {id} exited ({status})\n{}", self.node(*id).log_tail(15));
            }
            let running: Vec<&Node> = self.nodes.iter().filter(|n| n.is_running()).collect();
            let wanted: Vec<i32> = running.iter().filter(|n| n.port.is_some()).map(|n| n.id).collect();
            let missing = running.iter().find(|node| {
                let Some(port) = node.port else { return false };
                let seen = query::view(port, Duration::from_secs(2)).map(|v| v.brokers).unwrap_or_default();
                !wanted.iter().all(|id| seen.contains(id))
            });
            let Some(node) = missing else { return Ok(()) };
            if start.elapsed() > limit {
                bail!(
                    "node {} is not ready: it does not list all of the brokers {wanted:?} after {} s\n{}",
                    node.id,
                    limit.as_secs(),
                    node.log_tail(15)
                );
            }
            thread::sleep(Duration::from_millis(5));
        }
    }

    /// Returns the metadata of the first running broker that responds.
    pub fn view(&self) -> Result<View> {
        let mut last = None;
        for port in self.nodes.iter().filter(|n| n.is_running()).filter_map(|n| n.port) {
            match query::view(port, Duration::from_secs(2)) {
                Ok(view) => return Ok(view),
                Err(error) => last = Some(error),
            }
        }
        Err(last.unwrap_or_else(|| anyhow::anyhow!("no broker is running")))
    }

    /// Returns the active controller according to the controllers, or `None` if the quorum has no leader.
    pub fn controller(&self) -> Option<Leader> {
        let ports = self.nodes.iter().filter(|n| n.is_running()).filter_map(|n| n.controller_port);
        // A deposed leader may not know it yet, so the highest epoch wins.
        ports
            .filter_map(|port| query::quorum_leader(port, Duration::from_secs(1)).ok()?)
            .max_by_key(|l| l.epoch)
    }

    // ---- formatting

    fn known_id(&self) -> Result<Option<String>> {
        let mut found = None;
        for node in self.nodes.iter().filter(|n| n.is_formatted()) {
            let file = node.data().join("meta.properties");
            let text = fs::read_to_string(&file).with_context(|| file.display().to_string())?;
            let id = text.lines().find_map(|l| l.strip_prefix("cluster.id=")).map(|id| id.trim().to_owned());
            let id = id.with_context(|| format!("{} has no cluster.id", file.display()))?;
            if let Some(other) = &found {
                ensure!(
                    *other == id,
                    "{} belongs to cluster {id}, but another node belongs to cluster {other}",
                    file.display()
                );
            }
            found = Some(id);
        }
        Ok(found)
    }

    fn format(&self) -> Result<()> {
        let fresh: Vec<&Node> = self.nodes.iter().filter(|n| !n.is_formatted()).collect();
        let mut first_voters = Vec::new();
        if self.topology.quorum == Quorum::InitialControllers && fresh.len() == self.nodes.len() {
            for node in &self.nodes {
                if let Some(port) = node.controller_port {
                    first_voters.push(format!("{}@localhost:{port}:{}", node.id, self.random_uuid()?));
                }
            }
        }
        let leader = self.nodes.iter().find(|n| n.role.is_controller()).map(|n| n.id);
        for node in &fresh {
            let mut flags = Vec::new();
            match self.topology.quorum {
                Quorum::Static => {}
                // A node that joins an existing cluster learns the voters from it.
                Quorum::InitialControllers if !first_voters.is_empty() && node.role.is_controller() => {
                    flags = vec!["--initial-controllers".to_owned(), first_voters.join(",")];
                }
                Quorum::Standalone if fresh.len() == self.nodes.len() && Some(node.id) == leader => {
                    flags.push("--standalone".to_owned());
                }
                Quorum::InitialControllers | Quorum::Standalone => {
                    flags.push("--no-initial-controllers".to_owned());
                }
            }
            let file = node.properties().display().to_string();
            let mut arguments = vec!["format", "--cluster-id", &self.cluster_id, "--config", &file];
            arguments.extend(flags.iter().map(String::as_str));
            self.storage(&arguments).with_context(|| format!("node {}", node.id))?;
        }
        Ok(())
    }

    fn random_uuid(&self) -> Result<String> {
        Ok(self.storage(&["random-uuid"])?.trim().to_owned())
    }

    /// Runs the binary's `kafka-storage`.
    fn storage(&self, arguments: &[&str]) -> Result<String> {
        let mut command = Command::new(&self.binary);
        let output = command.arg("kafka-storage").args(arguments).stdin(Stdio::null()).output();
        let output = output.with_context(|| format!("cannot start {}", self.binary.display()))?;
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        ensure!(
            output.status.success(),
            "kafka-storage {}: {}{}",
            arguments[0],
            text(&output.stdout),
            text(&output.stderr)
        );
        Ok(text(&output.stdout))
    }
}
