//! Clusters for the isolation tests and the paired benchmarks. Unlike [`super::nodes`], several Ottla binaries
//! can run side by side, and nodes can have resource limits and disks of their own.

pub mod host;
pub mod load;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::client::{Client, Layout};
use crate::node::NodeProcess;
pub use crate::retry::{TIMEOUT, wait_for};
use crate::server::{self, CLUSTER, NODE_ENVIRONMENT, System, free_ports, no_panic};
use crate::{frame, peers, process};
use host::Cgroup;
use load::{Producer, Template};

/// The heap of Kafka's scripts. It is touched at startup, so that no measurement pays for its page faults.
const JVM: &[&str] = &["-Xmx1G", "-Xms1G", "-XX:+AlwaysPreTouch"];

/// Raises this process's limit of open files, which the nodes inherit, to the hard limit.
pub fn allow_open_files(needed: u64) -> Result<()> {
    let maximum = getrlimit(Resource::Nofile).maximum;
    ensure!(maximum.is_none_or(|hard| hard >= needed), "needs {needed} open files; raise `ulimit -Hn`");
    Ok(setrlimit(Resource::Nofile, Rlimit { current: maximum.or(Some(needed)), maximum })?)
}

/// The server that a cluster runs.
#[derive(Clone)]
pub enum Program {
    Apache,
    Ottla(PathBuf),
}

impl Program {
    pub fn of(system: System) -> Program {
        match system {
            System::Apache => Program::Apache,
            System::Ottla => Program::Ottla(server::binary()),
        }
    }

    fn command(&self, name: &str) -> Result<Command> {
        let (mut command, argument) = match self {
            Program::Ottla(path) => (Command::new(path), name),
            Program::Apache if name == "kafka-storage" => return System::Apache.program(name),
            Program::Apache => (peers::java(&peers::install()?, JVM, "INFO"), "kafka.Kafka"),
        };
        command.arg(argument);
        Ok(command)
    }
}

/// A combined node (broker and controller).
pub struct Node {
    pub id: i32,
    pub port: u16,
    pub controller_port: u16,
    pub ops_port: u16,
    pub dir: PathBuf,
    settings: BTreeMap<String, String>,
    process: NodeProcess,
}

impl Node {
    /// Sets a configuration property for the next start.
    pub fn set(&mut self, key: &str, value: impl ToString) {
        self.settings.insert(key.to_owned(), value.to_string());
    }

    /// The first log directory.
    pub fn data(&self) -> PathBuf {
        self.dir.join("data")
    }

    /// Adds a second log directory and returns it. The metadata log gets a directory of its own.
    pub fn add_log_dir(&mut self, parent: &Path) -> PathBuf {
        let second = parent.join("data-2");
        self.set("log.dirs", format!("{},{}", self.data().display(), second.display()));
        self.set("metadata.log.dir", self.dir.join("metadata").display());
        // The audit topic would take a turn when new partitions alternate between the directories.
        self.set("ottla.audit.enable", "false");
        second
    }

    /// Returns the directory of a partition's replica on this node.
    pub fn partition_dir(&self, topic: &str, partition: i32) -> Result<PathBuf> {
        let mut candidates = self.log_dirs().map(|dir| dir.join(format!("{topic}-{partition}")));
        candidates
            .find(|dir| dir.exists())
            .with_context(|| format!("node {} has no {topic}-{partition}", self.id))
    }

    fn log_dirs(&self) -> impl Iterator<Item = &Path> {
        self.settings["log.dirs"].split(',').map(Path::new)
    }

    pub fn pid(&self) -> Result<u32> {
        self.process.pid().with_context(|| format!("node {} is not running", self.id))
    }

    pub fn client(&self) -> Result<Client> {
        Client::connect(self.port)
    }

    pub fn log(&self) -> String {
        self.process.log()
    }

    /// Performs a controlled shutdown, if the node runs.
    pub fn stop(&mut self) -> Result<()> {
        if self.process.pid().is_none() { Ok(()) } else { self.process.stop().map(drop) }
    }

    /// Sends SIGSTOP or SIGCONT.
    pub fn pause(&mut self, paused: bool) -> Result<()> {
        self.process.pause(paused)
    }

    /// Sends SIGKILL.
    pub fn kill(&mut self) {
        self.process.kill();
    }
}

/// A cluster of one to three nodes, which are killed on drop.
pub struct Rig {
    pub nodes: Vec<Node>,
    /// The cluster ID of nodes that are formatted from now on.
    pub cluster_id: String,
    /// The soft and hard limit of open files of nodes that start from now on.
    pub open_files: Option<u32>,
    /// The cgroup of nodes that start from now on. It is declared after the nodes so that it outlives them.
    pub cgroup: Option<Cgroup>,
    program: Program,
}

impl Rig {
    /// Configures the nodes in `dir`, without starting them.
    pub fn new(program: &Program, dir: &Path, count: usize) -> Result<Rig> {
        let ports = free_ports::<9>()?;
        let ports: Vec<(i32, &[u16])> = (1..).zip(ports.chunks(3)).take(count).collect();
        let voters: Vec<String> =
            ports.iter().map(|(id, ports)| format!("{id}@127.0.0.1:{}", ports[1])).collect();
        let mut nodes = Vec::new();
        for (id, ports) in ports {
            let (port, controller_port, ops_port) = (ports[0], ports[1], ports[2]);
            let (dir, settings) = (dir.join(format!("node-{id}")), BTreeMap::new());
            let process = NodeProcess::new(format!("node {id}"), dir.join("server.log"));
            let mut node = Node { id, port, controller_port, ops_port, dir, settings, process };
            fs::create_dir_all(&node.dir)?;
            node.set("process.roles", "broker,controller");
            node.set("node.id", id);
            node.set("controller.quorum.voters", voters.join(","));
            node.set(
                "listeners",
                format!("PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller_port}"),
            );
            node.set("advertised.listeners", format!("PLAINTEXT://127.0.0.1:{port}"));
            node.set("controller.listener.names", "CONTROLLER");
            node.set("inter.broker.listener.name", "PLAINTEXT");
            node.set("log.dirs", node.data().display());
            node.set("min.insync.replicas", count.min(2));
            node.set("offsets.topic.replication.factor", count);
            node.set("offsets.topic.num.partitions", 4);
            node.set("group.initial.rebalance.delay.ms", 0);
            // Deleted topics must free their space before the next run.
            node.set("log.segment.delete.delay.ms", 100);
            match program {
                Program::Apache => node.set("log.initial.task.delay.ms", 100),
                Program::Ottla(_) => node.set("ottla.ops.listener", format!("127.0.0.1:{ops_port}")),
            }
            nodes.push(node);
        }
        Ok(Rig {
            nodes,
            cluster_id: CLUSTER.to_owned(),
            open_files: None,
            cgroup: None,
            program: program.clone(),
        })
    }

    /// Starts a cluster whose nodes all have these settings.
    pub fn started(program: &Program, dir: &Path, count: usize, settings: &[(&str, &str)]) -> Result<Rig> {
        let mut rig = Rig::new(program, dir, count)?;
        for node in &mut rig.nodes {
            settings.iter().for_each(|(key, value)| node.set(key, value));
        }
        rig.start()?;
        Ok(rig)
    }

    /// Formats the new nodes, starts those that do not run, and waits until each lists every broker.
    pub fn start(&mut self) -> Result<()> {
        for node in &self.nodes {
            let file = node.dir.join("server.properties");
            let is_new = !file.exists();
            fs::write(
                &file,
                node.settings.iter().map(|(key, value)| format!("{key}={value}\n")).collect::<String>(),
            )?;
            if is_new {
                let mut format = self.program.command("kafka-storage")?;
                process::checked(format.args(["format", "-t", &self.cluster_id, "-c"]).arg(&file), TIMEOUT)?;
            }
        }
        let mut script = self.open_files.map_or(String::new(), |limit| format!("ulimit -n {limit} && "));
        if let Some(cgroup) = &self.cgroup {
            script += &format!("echo $$ > '{}' && ", cgroup.processes().display());
        }
        script += r#"exec "$@""#;
        for node in self.nodes.iter_mut().filter(|node| node.process.pid().is_none()) {
            let server = self.program.command("kafka-server-start")?;
            let mut command = Command::new("sh");
            command.args(["-c", &script, "sh"]).arg(server.get_program()).args(server.get_args());
            command
                .arg("server.properties")
                .current_dir(&node.dir)
                .env_remove("LOG_DIR")
                .envs(NODE_ENVIRONMENT);
            node.process.start(command)?;
        }
        let count = self.nodes.len() as i32;
        wait_for("the nodes to start", || {
            // The outer error is retried, the inner one is final.
            if let Err(exit) = self.nodes.iter_mut().try_for_each(|node| node.process.check()) {
                return Ok(Err(exit));
            }
            for node in &self.nodes {
                ensure!(
                    frame::brokers(node.port, TIMEOUT)? == count,
                    "node {} does not list every broker",
                    node.id
                );
            }
            Ok(Ok(()))
        })?
    }

    /// Performs a controlled shutdown of each node.
    pub fn stop(&mut self) -> Result<()> {
        self.nodes.iter_mut().try_for_each(Node::stop)
    }

    /// Sends SIGKILL to each node.
    pub fn kill(&mut self) {
        self.nodes.iter_mut().for_each(Node::kill);
    }

    /// Fails if a node has exited or panicked.
    pub fn check(&mut self) -> Result<()> {
        self.nodes.iter_mut().try_for_each(|node| node.process.check().and_then(|()| no_panic(&node.log())))
    }

    pub fn node(&self, id: i32) -> &Node {
        &self.nodes[id as usize - 1]
    }

    pub fn pids(&self) -> Result<Vec<u32>> {
        self.nodes.iter().map(Node::pid).collect()
    }

    /// Returns where each node's metrics can be read: the URL of an Ottla node, or the process id of a JVM.
    pub fn metric_sources(&self) -> Result<Vec<String>> {
        let source = |node: &Node| match self.program {
            Program::Apache => Ok(node.pid()?.to_string()),
            Program::Ottla(_) => Ok(format!("http://127.0.0.1:{}/metrics?only=node", node.ops_port)),
        };
        self.nodes.iter().map(source).collect()
    }

    /// Creates a topic with a replica of each partition on every node, and waits until the leaders serve it.
    pub fn topic(&self, name: &str, partitions: i32, configs: &[(&str, &str)]) -> Result<()> {
        let layout = Layout::Spread(partitions, self.nodes.len() as i16);
        self.node(1).client()?.create_topic(name, layout, configs)?;
        self.wait_for_topic(name, partitions)
    }

    /// Waits until every node knows the topic's partitions and serves those that it leads.
    pub fn wait_for_topic(&self, name: &str, partitions: i32) -> Result<()> {
        self.nodes.iter().try_for_each(|node| {
            let mut client = node.client()?;
            wait_for(&format!("the leaders of {name}"), || {
                let states = client.metadata(name)?.partitions;
                let online = states.values().filter(|state| state.leader >= 0).count();
                ensure!(online == partitions as usize, "node {} lists {online} online partitions", node.id);
                let led: Vec<i32> =
                    states.iter().filter(|(_, s)| s.leader == node.id).map(|(p, _)| *p).collect();
                if led.is_empty() { Ok(()) } else { client.latest_offsets(name, &led).map(drop) }
            })
        })
    }

    /// Deletes a topic and waits until its files are gone.
    pub fn delete_topic(&self, name: &str) -> Result<()> {
        self.node(1).client()?.delete_topic_if_present(name)?;
        let prefix = format!("{name}-");
        wait_for(&format!("the deletion of {name}"), || {
            for dir in self.nodes.iter().flat_map(Node::log_dirs) {
                for entry in fs::read_dir(dir)? {
                    let file = entry?.file_name();
                    ensure!(
                        !file.to_string_lossy().starts_with(&prefix),
                        "{} still has {file:?}",
                        dir.display()
                    );
                }
            }
            Ok(())
        })
    }

    /// Connects producers that divide the topic's partitions among them, or share them if there are fewer
    /// partitions than producers. All partitions of one producer must have the same leader.
    pub fn producers(
        &self,
        topic: &str,
        count: usize,
        batches_per_request: usize,
        template: &Arc<Template>,
    ) -> Result<Vec<Producer>> {
        let states = self.node(1).client()?.metadata(topic)?.partitions;
        ensure!(!states.is_empty(), "the topic {topic} does not exist");
        let producer = |index: usize| {
            let partitions: Vec<i32> =
                states.keys().copied().skip(index % states.len()).step_by(count).collect();
            let mut client = self.node(states[&partitions[0]].leader).client()?;
            let id = client.producer_id()?;
            Ok(Producer::new(client, id, topic, &partitions, batches_per_request, template))
        };
        (0..count).map(producer).collect()
    }
}

/// Returns the name and the CPU seconds of each thread of a process, by thread id.
pub fn threads(pid: u32) -> Result<BTreeMap<u32, (String, f64)>> {
    let thread = |entry: fs::DirEntry| {
        let name = fs::read_to_string(entry.path().join("comm")).ok()?.trim_end().to_owned();
        let nanos: f64 =
            fs::read_to_string(entry.path().join("schedstat")).ok()?.split(' ').next()?.parse().ok()?;
        Some((entry.file_name().to_str()?.parse().ok()?, (name, nanos / 1e9)))
    };
    let all: BTreeMap<_, _> =
        fs::read_dir(format!("/proc/{pid}/task"))?.flatten().filter_map(thread).collect();
    ensure!(!all.is_empty(), "this kernel does not provide /proc/{pid}/task/*/schedstat");
    Ok(all)
}
