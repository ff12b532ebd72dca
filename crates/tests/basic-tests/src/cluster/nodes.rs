//! The processes of a test cluster, Apache Kafka's or Ottla's, in any topology. They can be killed, paused,
//! wiped and restarted.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use super::wire::{self, View};
use crate::node::NodeProcess;
use crate::peers::{self, HEAP_OF_SERVER, Jars};
use crate::process;
use crate::retry::retry;
use crate::server::{CLUSTER, NODE_ENVIRONMENT, System, free_ports, no_panic};

/// The most ports that any test cluster needs.
const MOST_PORTS: usize = 8;
/// How long nodes may take to become ready.
const READY: Duration = Duration::from_secs(180);

/// The topology of a cluster.
#[derive(Clone, Copy)]
pub enum Shape {
    /// This many combined nodes (broker and controller).
    Combined(usize),
    /// This many brokers, followed by this many dedicated controllers.
    Split(usize, usize),
}

/// The kind of controller quorum.
#[derive(Clone, Copy, PartialEq)]
pub enum Voters {
    Static,
    Dynamic,
    /// Dynamic, with only this many initial voters.
    First(usize),
}

pub struct Nodes {
    voters: Voters,
    /// Configuration overrides for every node.
    settings: Vec<(String, String)>,
    /// JVM flags for Apache Kafka nodes.
    heap: &'static [&'static str],
    /// The release of the initial metadata version, or `None` for the tool's default.
    release: Option<&'static str>,
    /// Further environment variables for the nodes that start from now on.
    pub environment: Vec<(&'static str, String)>,
    /// The release that Apache Kafka nodes run instead of the reference release.
    pub jars: Option<Jars>,
    /// The binary that Ottla nodes start from now on, instead of the one under test.
    pub binary: Option<PathBuf>,
    pub all: Vec<Node>,
}

pub struct Node {
    pub id: i32,
    /// The implementation that it runs. This can change while the node is stopped.
    pub system: System,
    pub port: Option<u16>,
    pub controller_port: Option<u16>,
    dir: PathBuf,
    process: NodeProcess,
}

impl Node {
    pub fn data(&self) -> PathBuf {
        self.dir.join("data")
    }

    /// Returns its existing log directories: [`Node::data`] and, if configured, a second one.
    pub fn dirs(&self) -> Vec<PathBuf> {
        let second = self.dir.join("data-2");
        std::iter::once(self.data()).chain(second.exists().then_some(second)).collect()
    }

    pub fn file(&self) -> PathBuf {
        self.dir.join("server.properties")
    }

    pub fn log(&self) -> String {
        self.process.log()
    }

    pub fn tail(&self) -> String {
        self.process.tail()
    }

    /// Whether it was started and neither stopped nor killed since.
    pub fn runs(&self) -> bool {
        self.pid().is_some()
    }

    /// Whether it is started and not paused.
    fn is_running(&self) -> bool {
        self.runs() && !self.process.is_paused()
    }

    pub fn pid(&self) -> Option<u32> {
        self.process.pid()
    }

    pub fn alive(&mut self) -> bool {
        self.process.is_alive()
    }
}

impl Nodes {
    /// Creates and formats a cluster of one implementation under `target/system-tests/NAME`, without starting
    /// it.
    pub fn make(system: System, name: &str, shape: Shape, voters: Voters) -> Result<Nodes> {
        Nodes::of_kinds(&[system], HEAP_OF_SERVER, name, shape, voters, &[])
    }

    /// Like [`Nodes::make`], cycling through `kinds` (brokers first) and adding `settings`, in which `{dir}`
    /// is the node's directory. Each node is formatted by its own implementation.
    pub fn of_kinds(
        kinds: &[System],
        heap: &'static [&'static str],
        name: &str,
        shape: Shape,
        voters: Voters,
        settings: &[(&str, &str)],
    ) -> Result<Nodes> {
        Nodes::at_release(None, kinds, heap, name, shape, voters, settings)
    }

    /// As [`Nodes::of_kinds`], beginning with the metadata version of a release.
    pub fn at_release(
        release: Option<&'static str>,
        kinds: &[System],
        heap: &'static [&'static str],
        name: &str,
        shape: Shape,
        voters: Voters,
        settings: &[(&str, &str)],
    ) -> Result<Nodes> {
        let dir = process::scratch(name)?;
        let ports = free_ports::<MOST_PORTS>()?;
        let mut ports = ports.into_iter();
        let (brokers, controllers, combined) = match shape {
            Shape::Combined(count) => (count, 0, true),
            Shape::Split(brokers, controllers) => (brokers, controllers, false),
        };
        let mut all = Vec::new();
        for at in 0..brokers + controllers {
            let id = at as i32 + 1;
            let system = kinds[at % kinds.len()];
            let broker = at < brokers;
            let port = broker.then(|| ports.next()).flatten();
            let controller_port = (combined || !broker).then(|| ports.next()).flatten();
            let dir = dir.join(format!("node-{id}"));
            fs::create_dir_all(&dir)?;
            let process = NodeProcess::new(format!("node {id}"), dir.join("output.log"));
            all.push(Node { id, system, port, controller_port, dir, process });
        }
        let settings = settings.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        let nodes = Nodes {
            voters,
            settings: settings.collect(),
            heap,
            release,
            environment: Vec::new(),
            jars: None,
            binary: None,
            all,
        };
        for node in &nodes.all {
            fs::write(node.file(), nodes.properties(node, brokers))?;
        }
        let mut first = Vec::new();
        let most = match voters {
            Voters::Static => 0,
            Voters::Dynamic => usize::MAX,
            Voters::First(count) => count,
        };
        for node in &nodes.all {
            if first.len() == most {
                break;
            }
            if let Some(port) = node.controller_port {
                let mut random = node.system.program("kafka-storage")?;
                let directory = process::checked(random.arg("random-uuid"), READY)?;
                first.push(format!("{}@localhost:{port}:{}", node.id, directory.trim()));
            }
        }
        for node in &nodes.all {
            nodes.format(node, &first)?;
        }
        Ok(nodes)
    }

    fn properties(&self, node: &Node, brokers: usize) -> String {
        let copies = brokers.min(3);
        let in_sync = if copies > 2 { 2 } else { 1 };
        let roles = match (node.port, node.controller_port) {
            (Some(_), Some(_)) => "broker,controller",
            (Some(_), None) => "broker",
            _ => "controller",
        };
        let client = node.port.map(|p| format!("PLAINTEXT://localhost:{p}"));
        let controller = node.controller_port.map(|p| format!("CONTROLLER://localhost:{p}"));
        let listeners: Vec<String> = client.iter().chain(&controller).cloned().collect();
        let known = |show: &dyn Fn(i32, u16) -> String| {
            let all = self.all.iter().filter_map(|n| Some(show(n.id, n.controller_port?)));
            all.collect::<Vec<_>>().join(",")
        };
        let quorum = match self.voters {
            Voters::Static => format!("voters={}", known(&|id, port| format!("{id}@localhost:{port}"))),
            Voters::Dynamic | Voters::First(_) => {
                format!("bootstrap.servers={}", known(&|_, port| format!("localhost:{port}")))
            }
        };
        let mut text = format!(
            "process.roles={roles}\nnode.id={}\ncontroller.quorum.{quorum}\nlisteners={}\n\
             listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT\n\
             controller.listener.names=CONTROLLER\n{}log.dirs={}\n\
             min.insync.replicas={in_sync}\noffsets.topic.replication.factor={copies}\n\
             offsets.topic.num.partitions=5\ntransaction.state.log.replication.factor={copies}\n\
             transaction.state.log.min.isr={in_sync}\ngroup.initial.rebalance.delay.ms=0\n",
            node.id,
            listeners.join(","),
            if client.is_some() { "inter.broker.listener.name=PLAINTEXT\n" } else { "" },
            node.data().display(),
        );
        for (key, value) in &self.settings {
            let value = value.replace("{dir}", &node.dir.display().to_string());
            // Replace the default value.
            if let Some(at) = text.find(&format!("\n{key}=")) {
                let end = text[at + 1..].find('\n').map_or(text.len(), |end| at + 1 + end);
                text.replace_range(at..end, "");
            }
            text.push_str(&format!("{key}={value}\n"));
        }
        text
    }

    /// Formats a node. `first` lists the initial voters of a dynamic quorum, and is empty for a node that
    /// joins later.
    fn format(&self, node: &Node, first: &[String]) -> Result<()> {
        let mut format = node.system.format(self.release)?;
        format.args(["-t", CLUSTER, "-c"]).arg(node.file());
        if self.voters != Voters::Static {
            if !first.iter().any(|voter| voter.starts_with(&format!("{}@", node.id))) {
                format.arg("--no-initial-controllers");
            } else {
                format.arg("--initial-controllers").arg(first.join(","));
            }
        }
        process::checked(&mut format, READY).map(drop)
    }

    fn at(&mut self, id: i32) -> &mut Node {
        self.all.iter_mut().find(|n| n.id == id).expect("a node of this cluster")
    }

    // ---- starting and stopping

    /// Switches a stopped node to another implementation, keeping its directory and configuration.
    pub fn give(&mut self, id: i32, system: System) -> Result<()> {
        let node = self.at(id);
        ensure!(!node.runs(), "node {id} is running");
        node.system = system;
        Ok(())
    }

    /// Gives a stopped controller a new port, in its own configuration only, and returns the port.
    pub fn readdress(&mut self, id: i32) -> Result<u16> {
        let [port] = free_ports::<1>()?;
        let node = self.at(id);
        ensure!(!node.runs(), "node {id} is running");
        let old = node.controller_port.replace(port).context("a controller")?;
        let text = fs::read_to_string(node.file())?;
        fs::write(node.file(), text.replace(&format!("localhost:{old}"), &format!("localhost:{port}")))?;
        Ok(port)
    }

    pub fn start(&mut self, id: i32) -> Result<()> {
        let (heap, environment, jars) = (self.heap, self.environment.clone(), self.jars.clone());
        let binary = self.binary.clone();
        let node = self.at(id);
        let mut command = match (node.system, jars, binary) {
            (System::Apache, Some(jars), _) => peers::server(&jars, heap),
            (System::Ottla, _, Some(binary)) => {
                let mut command = Command::new(binary);
                command.arg("kafka-server-start");
                command
            }
            _ => node.system.server(heap)?,
        };
        command.arg(node.file()).current_dir(&node.dir).env_remove("LOG_DIR").envs(NODE_ENVIRONMENT);
        command.envs(environment);
        node.process.start(command)
    }

    pub fn start_all(&mut self) -> Result<()> {
        let ids: Vec<i32> = self.all.iter().filter(|n| !n.runs()).map(|n| n.id).collect();
        ids.into_iter().try_for_each(|id| self.start(id))
    }

    /// Starts the stopped nodes and waits until the cluster is ready.
    pub fn start_and_wait(&mut self) -> Result<()> {
        self.start_all()?;
        self.ready().map(drop)
    }

    /// Starts a stopped node and waits until every partition of `topic` has a full ISR again.
    pub fn rejoin(&mut self, id: i32, topic: &str) -> Result<()> {
        self.start(id)?;
        self.ready()?;
        self.whole(topic).map(drop)
    }

    /// kill -9.
    pub fn kill(&mut self, id: i32) -> Result<()> {
        ensure!(self.node(id).runs(), "node {id} is not running");
        self.at(id).process.kill();
        Ok(())
    }

    /// Sends SIGTERM. The node must shut down cleanly.
    pub fn stop(&mut self, id: i32) -> Result<()> {
        let status = self.at(id).process.stop()?;
        // A JVM exits with 128 + SIGTERM.
        ensure!(status.success() || status.code() == Some(143), "{status}{}", self.at(id).tail());
        Ok(())
    }

    /// SIGSTOP, or SIGCONT.
    pub fn pause(&mut self, id: i32, paused: bool) -> Result<()> {
        self.at(id).process.pause(paused)
    }

    /// Starts a node that must exit with status 1, and returns its log.
    pub fn refuses(&mut self, id: i32, limit: Duration) -> Result<String> {
        self.start(id)?;
        let status = self.at(id).process.wait(limit)?;
        ensure!(status.code() == Some(1), "expected exit status 1, got {status}{}", self.at(id).tail());
        no_panic(&self.node(id).log())?;
        Ok(self.node(id).log())
    }

    /// Returns whether the process is running. One that has exited counts as stopped from then on.
    pub fn is_there(&mut self, id: i32) -> bool {
        let node = self.at(id);
        if !node.alive() {
            node.process.kill();
        }
        node.runs()
    }

    /// Changes lines of a stopped node's configuration.
    pub fn configure(&mut self, id: i32, changes: &[(&str, &str)]) -> Result<()> {
        let file = self.node(id).file();
        let text = fs::read_to_string(&file)?;
        let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
        for (key, value) in changes {
            lines.retain(|line| !line.starts_with(&format!("{key}=")));
            lines.push(format!("{key}={value}"));
        }
        Ok(fs::write(file, lines.join("\n") + "\n")?)
    }

    /// Formats a stopped node's directories, for this cluster or another, with further arguments.
    pub fn format_as(&self, id: i32, cluster: &str, arguments: &[&str]) -> Result<()> {
        let node = self.node(id);
        let mut format = node.system.format(self.release)?;
        format.args(["-t", cluster, "-c"]).arg(node.file()).args(arguments);
        process::checked(&mut format, READY).map(drop)
    }

    /// Deletes and reformats a stopped node's log directory.
    pub fn wipe(&mut self, id: i32) -> Result<()> {
        let node = self.at(id);
        ensure!(!node.runs(), "node {id} is running");
        fs::remove_dir_all(node.data())?;
        self.format(self.node(id), &[])
    }

    // ---- topics

    /// Creates a topic through the first running broker. The first attempt must succeed.
    pub fn create_topic(&self, topic: &str, partitions: i32, copies: i16) -> Result<()> {
        let code = wire::create_topic(self.ports()[0], topic, partitions, copies)?;
        ensure!(code == 0, "CreateTopics of {topic}: error {code}");
        Ok(())
    }

    /// Like [`Nodes::create_topic`], and waits until every partition has a full ISR.
    pub fn create_in_sync(&self, topic: &str, partitions: i32, copies: i16) -> Result<()> {
        self.create_topic(topic, partitions, copies)?;
        self.whole(topic).map(drop)
    }

    // ---- cluster state

    /// Clients' ports of the nodes that run.
    pub fn ports(&self) -> Vec<u16> {
        self.all.iter().filter(|n| n.is_running()).filter_map(|n| n.port).collect()
    }

    /// Clients' ports of all nodes.
    pub fn all_ports(&self) -> Vec<u16> {
        self.all.iter().filter_map(|n| n.port).collect()
    }

    /// The directory of all nodes' directories.
    pub fn dir(&self) -> &Path {
        self.all[0].dir.parent().expect("a node's directory lies in the cluster's")
    }

    pub fn node(&self, id: i32) -> &Node {
        self.all.iter().find(|n| n.id == id).expect("a node of this cluster")
    }

    pub fn bootstrap(&self) -> String {
        self.all_ports().iter().map(|p| format!("localhost:{p}")).collect::<Vec<_>>().join(",")
    }

    /// Waits until every running broker lists all running brokers.
    pub fn ready(&mut self) -> Result<Duration> {
        let start = Instant::now();
        let wanted: Vec<i32> =
            self.all.iter().filter(|n| n.runs() && n.port.is_some()).map(|n| n.id).collect();
        loop {
            self.all.iter_mut().try_for_each(|node| node.process.check())?;
            let sees = |port: &u16| {
                wire::view(*port).is_ok_and(|view| wanted.iter().all(|id| view.brokers.contains_key(id)))
            };
            if self.ports().iter().all(sees) {
                return Ok(start.elapsed());
            }
            if start.elapsed() > READY {
                let logs: String = self.all.iter().map(Node::tail).collect();
                bail!("not all of the brokers {wanted:?} are ready after {} s{logs}", READY.as_secs());
            }
            thread::sleep(Duration::from_millis(10));
        }
    }

    /// Returns the metadata of the first broker that responds.
    pub fn view(&self) -> Result<View> {
        let (ports, start) = (self.ports(), Instant::now());
        loop {
            if let Some(view) = ports.iter().find_map(|port| wire::view(*port).ok()) {
                return Ok(view);
            }
            ensure!(!ports.is_empty() && start.elapsed() < wire::REQUEST_TIMEOUT, "no broker responds");
            thread::sleep(Duration::from_millis(10));
        }
    }

    pub fn leader(&self, topic: &str, partition: i32) -> Result<i32> {
        let view = self.view()?;
        let found = view.partitions.get(&(topic.to_owned(), partition)).context("the partition")?;
        ensure!(found.leader >= 0, "{topic}-{partition} has no leader");
        Ok(found.leader)
    }

    /// Waits until a controller reports itself as leader, and returns the one with the highest epoch.
    pub fn controller(&self) -> Result<i32> {
        retry(READY, 20, || {
            let running = self.all.iter().filter(|n| n.is_running());
            let found = running.filter_map(|n| wire::quorum_leader(n.controller_port?).ok()?);
            found.max().map(|(_, id)| id).context("no active controller")
        })
    }

    /// Waits until every partition of `topic` has a full ISR, and returns how long that took.
    pub fn whole(&self, topic: &str) -> Result<Duration> {
        let start = Instant::now();
        loop {
            let view = self.view().unwrap_or_default();
            let mut mine = view.partitions.iter().filter(|((name, _), _)| name == topic).peekable();
            let there = mine.peek().is_some();
            let short: Vec<_> = mine.filter(|(_, p)| p.isr.len() < p.replicas.len()).collect();
            if there && short.is_empty() {
                return Ok(start.elapsed());
            }
            if start.elapsed() > READY {
                let logs: String = self.all.iter().map(Node::tail).collect();
                bail!("the ISR is incomplete after {} s: {short:?}{logs}", READY.as_secs());
            }
            thread::sleep(Duration::from_millis(10));
        }
    }

    pub fn no_panic(&self) -> Result<()> {
        self.all.iter().try_for_each(|node| no_panic(&node.log()))
    }
}
