//! Clusters that serve the registry: `ottla dev`, and plain nodes.

use std::fs::File;
use std::io::Write as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::TOPIC;
use super::http::Api;
use crate::client::{Client, PartitionState};
use crate::cluster::rig::{Program, Rig, TIMEOUT, wait_for};
use crate::process::{self, KillOnDrop, scratch};
use crate::server::{System, binary, free_ports, no_panic};

/// The node ids of [`Dev`].
pub const NODES: [i32; 3] = [1, 2, 3];

/// Configures `count` nodes, of which only the last serves the registry. They are not started yet.
pub fn rig(name: &str, count: usize) -> Result<(Rig, Api)> {
    let mut rig = Rig::new(&Program::of(System::Ottla), &scratch(name)?, count)?;
    // The nodes have the first nine.
    let [.., port] = free_ports::<10>()?;
    rig.nodes[count - 1].set("ottla.schema.registry.listener", format!("127.0.0.1:{port}"));
    Ok((rig, Api::on(port)))
}

/// A three-node `ottla dev`. Its nodes exit with it when it is dropped.
pub struct Dev {
    pub dir: PathBuf,
    process: KillOnDrop,
    first_registry_port: u16,
    /// The number of lines that it has printed, and the last of them.
    lines: usize,
    state: Value,
}

impl Dev {
    /// Starts it with these `KEY=VALUE` properties on every node, and waits until it is ready.
    pub fn start(name: &str, properties: &[&str]) -> Result<Dev> {
        let dir = scratch(name)?;
        let ports = free_ports::<32>()?;
        let port =
            ports.windows(3).find(|row| row[2] == row[0] + 2).context("no three free ports in a row")?[0];
        let mut command = Command::new(binary());
        command.args(["dev", "--nodes", "3", "--port", "0", "--ready", "json", "--until-eof"]);
        command.args(["--schema-registry-port", &port.to_string()]).current_dir(&dir);
        command.args(properties.iter().flat_map(|property| ["--override", property]));
        command
            .stdin(Stdio::piped())
            .stdout(File::create(dir.join("out"))?)
            .stderr(File::create(dir.join("err"))?);
        let process = KillOnDrop(command.spawn().context("failed to start ottla dev")?);
        let mut dev = Dev { dir, process, first_registry_port: port, lines: 0, state: Value::Null };
        dev.read_state()?;
        Ok(dev)
    }

    fn read_state(&mut self) -> Result<()> {
        // The outer error is retried, the inner one is final.
        let line = wait_for("ottla dev", || {
            let output = process::read_log(&self.dir.join("out"));
            match output.split_inclusive('\n').nth(self.lines).filter(|line| line.ends_with('\n')) {
                Some(line) => Ok(Ok(line.to_owned())),
                None => self.process.try_wait()?.map(Err).context("it printed nothing"),
            }
        })?;
        let errors = || process::read_log(&self.dir.join("err"));
        let line = line.map_err(|status| anyhow::anyhow!("ottla dev exited ({status}): {}", errors()))?;
        self.lines += 1;
        self.state = serde_json::from_str(&line).with_context(|| format!("ottla dev printed {line}"))?;
        ensure!(self.state["error"].is_null(), "ottla dev printed {line}");
        Ok(())
    }

    /// Runs a command such as `kill 2`, `pause 2`, `resume 2` or `restart`, and waits for its end.
    pub fn run(&mut self, command: &str) -> Result<()> {
        writeln!(self.process.stdin.as_mut().context("its input is closed")?, "{command}")?;
        self.read_state().with_context(|| command.to_owned())
    }

    pub fn bootstrap(&self) -> &str {
        self.state["bootstrap_servers"].as_str().unwrap_or_default()
    }

    pub fn api(&self, node: i32) -> Api {
        Api::on(self.first_registry_port + node as u16 - 1)
    }

    /// Returns the HTTP API of a node.
    pub fn http(&self, node: i32) -> Api {
        let url = self.state["http_url"].as_str().and_then(|urls| urls.split(',').nth(node as usize - 1));
        Api::on(
            url.and_then(|url| url.rsplit(':').next()?.parse().ok())
                .expect("ottla dev prints a URL for each node"),
        )
    }

    pub fn apis(&self) -> [Api; 3] {
        NODES.map(|node| self.api(node))
    }

    fn node(&self, node: i32) -> &Value {
        &self.state["nodes"][node as usize - 1]
    }

    /// Returns a node's `port` or `operations_port`.
    pub fn port(&self, node: i32, name: &str) -> Result<u16> {
        let port = self.node(node)[name].as_u64().with_context(|| format!("node {node} has no {name}"))?;
        Ok(u16::try_from(port)?)
    }

    pub fn client(&self, node: i32) -> Result<Client> {
        Client::connect(self.port(node, "port")?)
    }

    /// Waits until `_schemas-0` has a leader and three replicas in its ISR, as every node sees it.
    pub fn schemas_in_sync(&self) -> Result<PartitionState> {
        wait_for("three in-sync replicas of the registry's topic", || {
            let state = self.client(1)?.partition(TOPIC, 0)?;
            ensure!(state.leader > 0 && state.isr.len() == 3, "{state:?}");
            for node in [2, 3] {
                ensure!(self.client(node)?.partition(TOPIC, 0)? == state, "node {node} differs from node 1");
            }
            Ok(state)
        })
    }

    /// Stops the cluster, and fails if a node has panicked.
    pub fn stop(mut self) -> Result<()> {
        drop(self.process.stdin.take());
        let status = process::wait(&mut self.process, TIMEOUT)?.context("ottla dev does not stop")?;
        ensure!(status.success(), "ottla dev exited with {status}");
        NODES.iter().try_for_each(|node| {
            let dir = self.dir.join(format!("ottla-data/node-{node}"));
            ["server.log", "output.log"]
                .iter()
                .try_for_each(|log| no_panic(&process::read_log(&dir.join(log))))
        })
    }
}
