//! A single node with its own environment variables and log directory.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use ottla_local_cluster::Process;

use crate::frame::{self, Bytes};
use crate::process::{self, Output};
use crate::programs::until;
use crate::server::{Site, System};

/// A hang guard. It is generous, because a JVM is slow on a busy machine.
pub(super) const LIMIT: Duration = Duration::from_secs(120);
pub(super) const REQUEST_LOG: (&str, &str) = ("KAFKA_LOG4J_LOGGERS", "kafka.request.logger=DEBUG");
const API_VERSIONS: i16 = 18;

pub(super) fn site(name: &str) -> Result<Site> {
    Site::fresh(&format!("it-logs-{name}"))
}

pub(super) fn logs(site: &Site) -> PathBuf {
    site.dir.join("logs")
}

/// Formats the site and returns the command that starts its node with only these environment variables.
pub(super) fn command(site: &Site, variables: &[(&str, &str)]) -> Result<Command> {
    site.format(System::Ottla)?;
    let mut command = System::Ottla.program("kafka-server-start")?;
    command.arg(site.properties()).current_dir(&site.dir).stdin(Stdio::null());
    command.env_clear().env("LOG_DIR", logs(site)).envs(variables.iter().copied());
    Ok(command)
}

/// Sends ApiVersions requests with this client id on one connection.
pub(super) fn send_requests(site: &Site, client_id: &str, count: i32) -> Result<()> {
    let mut stream = frame::connect(site.port, LIMIT)?;
    for id in 0..count {
        let header = Bytes::new().i16(API_VERSIONS).i16(0).i32(id).string(client_id);
        frame::ask(&mut stream, &frame::framed(&header.0), id)?;
    }
    Ok(())
}

/// Returns the JSON object in a text line.
pub(super) fn object_in(line: &str) -> Result<serde_json::Value> {
    let (start, end) = line.find('{').zip(line.rfind('}')).with_context(|| format!("no JSON in {line}"))?;
    serde_json::from_str(&line[start..=end]).with_context(|| line.to_owned())
}

/// A running node. It is killed on drop.
pub(super) struct Node {
    pub(super) site: Site,
    process: Process,
}

impl Node {
    /// Starts a node whose standard output and standard error go to the file that [`Node::output`] reads.
    pub(super) fn start(site: Site, variables: &[(&str, &str)]) -> Result<Node> {
        let output = File::create(site.dir.join("output"))?;
        let mut command = command(&site, variables)?;
        command.stdout(output.try_clone()?).stderr(output);
        Node::run(site, command)
    }

    /// Runs the command and waits until the node serves.
    pub(super) fn run(site: Site, command: Command) -> Result<Node> {
        let mut node = Node { site, process: Process::start(command)? };
        until("the node serves or exits", LIMIT, || {
            Ok(node.process.exit()?.is_some() || frame::brokers(node.site.port, LIMIT)? > 0)
        })?;
        match node.process.exit()? {
            Some(status) => bail!("the node exited during startup ({status}):\n{}", node.output()),
            None => Ok(node),
        }
    }

    pub(super) fn pid(&self) -> u32 {
        self.process.id()
    }

    pub(super) fn output(&self) -> String {
        process::read_log(&self.site.dir.join("output"))
    }

    /// Waits for a complete line of output that contains `text`, and returns it.
    pub(super) fn line_with(&self, text: &str) -> Result<String> {
        let mut found = None;
        until(&format!("`{text}` in the output of {}", self.site.dir.display()), LIMIT, || {
            let is_wanted = |line: &&str| line.contains(text) && line.ends_with('\n');
            found =
                self.output().split_inclusive('\n').find(is_wanted).map(|line| line.trim_end().to_owned());
            Ok(found.is_some())
        })?;
        Ok(found.unwrap_or_default())
    }

    /// Runs `kafka-configs` on the node's loggers, through the controller listener or the broker's.
    pub(super) fn loggers(&self, whose: System, controller: bool, arguments: &[&str]) -> Result<Output> {
        let mut tool = whose.program("kafka-configs")?;
        match controller {
            true => {
                tool.args(["--bootstrap-controller", &format!("localhost:{}", self.site.controller_port)])
            }
            false => tool.args(["--bootstrap-server", &self.site.bootstrap()]),
        };
        tool.args(["--entity-type", "broker-loggers", "--entity-name", "1"]).args(arguments);
        process::capture(&mut tool, LIMIT)
    }

    /// Sets levels, given as `LOGGER=LEVEL,...`, with Ottla's tool.
    pub(super) fn set(&self, levels: &str) -> Result<()> {
        succeeded(self.loggers(System::Ottla, false, &["--alter", "--add-config", levels])?).map(drop)
    }

    /// Returns the level of each logger, from Ottla's tool.
    pub(super) fn levels(&self) -> Result<BTreeMap<String, String>> {
        levels_in(self.loggers(System::Ottla, false, &["--describe"])?)
    }

    /// Sends SIGTERM, and requires a successful exit.
    pub(super) fn stop(&mut self) -> Result<()> {
        self.process.terminate()?;
        let status = self.process.wait(LIMIT)?.context("the node does not exit after SIGTERM")?;
        ensure!(status.success(), "the node exited with {status}");
        Ok(())
    }
}

pub(super) fn succeeded(output: Output) -> Result<String> {
    ensure!(output.status.success(), "the tool failed:{}", output.tail());
    Ok(output.stdout)
}

/// Parses the output of `--describe`.
pub(super) fn levels_in(output: Output) -> Result<BTreeMap<String, String>> {
    let text = succeeded(output)?;
    let pairs = text.lines().filter_map(|line| line.split_whitespace().next()?.split_once('='));
    let levels: BTreeMap<_, _> = pairs.map(|(name, level)| (name.to_owned(), level.to_owned())).collect();
    ensure!(levels.contains_key("root"), "root is not listed:\n{text}");
    Ok(levels)
}
