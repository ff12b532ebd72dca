//! One node: its directory, its ports, its process.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use crate::process::Process;
use crate::topology::Role;

/// The environment variable that names a file to which a node writes the address of its operations port after
/// binding it.
pub const OPS_FILE: &str = "OTTLA_OPS_FILE";

/// One node of a cluster, running or not.
#[derive(Debug)]
pub struct Node {
    /// The `node.id`.
    pub id: i32,
    /// The `process.roles`.
    pub role: Role,
    /// The port of the client listener, or `None` for a controller-only node.
    pub port: Option<u16>,
    /// The port of the controller listener, or `None` for a broker-only node.
    pub controller_port: Option<u16>,
    /// The port of the schema registry, or `None` if the node serves none.
    pub schema_registry_port: Option<u16>,
    /// The port of the HTTP API, or `None` if the node serves none.
    pub http_port: Option<u16>,
    /// The directory that holds `server.properties`, `server.log`, `output.log`, `ops.address` and `data`.
    pub dir: PathBuf,
    process: Option<Process>,
}

impl Node {
    pub(crate) fn new(
        id: i32,
        role: Role,
        port: Option<u16>,
        controller_port: Option<u16>,
        dir: PathBuf,
    ) -> Node {
        Node {
            id,
            role,
            port,
            controller_port,
            schema_registry_port: None,
            http_port: None,
            dir,
            process: None,
        }
    }

    /// Returns the path of the node's `server.properties`.
    pub fn properties(&self) -> PathBuf {
        self.dir.join("server.properties")
    }

    /// Returns the node's log directory (`log.dirs`).
    pub fn data(&self) -> PathBuf {
        self.dir.join("data")
    }

    /// Returns whether the log directory is formatted.
    pub fn is_formatted(&self) -> bool {
        self.data().join("meta.properties").is_file()
    }

    /// Returns the process id, or `None` if the node was not started or its exit has been collected.
    pub fn pid(&self) -> Option<u32> {
        self.process.as_ref().map(Process::id)
    }

    /// Returns whether the node has a process that is not paused.
    pub fn is_running(&self) -> bool {
        self.process.as_ref().is_some_and(|process| !process.is_paused())
    }

    /// Returns the address of the operations port (console and metrics) of the current or most recent run.
    pub fn ops_address(&self) -> Option<SocketAddr> {
        fs::read_to_string(self.ops_file()).ok()?.strip_suffix('\n')?.parse().ok()
    }

    fn ops_file(&self) -> PathBuf {
        self.dir.join("ops.address")
    }

    /// Returns the output of all runs of the node: its `server.log`, followed by its standard error.
    pub fn log(&self) -> String {
        let read = |name: &str| fs::read(self.dir.join(name)).unwrap_or_default();
        let text = |name| String::from_utf8_lossy(&read(name)).into_owned();
        text("server.log") + &text("output.log")
    }

    /// Returns the last `count` lines of [`Node::log`].
    pub fn log_tail(&self, count: usize) -> String {
        let log = self.log();
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(count)..].join("\n")
    }

    /// Starts the process, without waiting until the node is ready.
    pub(crate) fn start(&mut self, binary: &Path) -> Result<()> {
        if let Some(pid) = self.pid() {
            bail!("node {} is already running (process {pid})", self.id);
        }
        // Panics and startup errors go to standard error. Standard output would only duplicate server.log.
        let output = File::options().create(true).append(true).open(self.dir.join("output.log"))?;
        let mut command = Command::new(binary);
        command.arg("kafka-server-start").arg(self.properties()).env("LOG_DIR", &self.dir);
        // The file does not exist before the first start.
        let _ = fs::remove_file(self.ops_file());
        command.env(OPS_FILE, self.ops_file());
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(output);
        // A separate process group keeps Ctrl-C from reaching the node: the parent handles it with a
        // controlled shutdown.
        command.process_group(0);
        let process =
            Process::start(command).with_context(|| format!("cannot start {}", binary.display()))?;
        self.process = Some(process);
        Ok(())
    }

    /// Returns the exit status if the process has exited, without blocking. Each exit is returned only once.
    pub fn take_exit(&mut self) -> Result<Option<ExitStatus>> {
        let Some(process) = &mut self.process else { return Ok(None) };
        let status = process.exit()?;
        if status.is_some() {
            self.process = None;
        }
        Ok(status)
    }

    /// Sends SIGKILL and waits for the process to exit. Does nothing if there is no process.
    pub fn kill(&mut self) -> Result<()> {
        self.process.take().map_or(Ok(()), |mut process| process.kill()).with_context(|| self.name())
    }

    /// Sends SIGTERM without waiting. A paused process is resumed first, so that it can shut down.
    pub fn terminate(&mut self) -> Result<()> {
        self.process.as_mut().map_or(Ok(()), Process::terminate).with_context(|| self.name())
    }

    /// Waits for the process to exit, and kills it after `limit`. Fails if it had to be killed or exited with
    /// an error.
    pub fn wait_end(&mut self, limit: Duration) -> Result<()> {
        let Some(mut process) = self.process.take() else { return Ok(()) };
        let Some(status) = process.wait(limit)? else {
            process.kill()?;
            let seconds = limit.as_secs();
            bail!("{} was still running {seconds} s after SIGTERM\n{}", self.name(), self.log_tail(15));
        };
        ensure!(status.success(), "{} exited with {status}\n{}", self.name(), self.log_tail(15));
        Ok(())
    }

    /// Suspends the process with SIGSTOP. Its connections stay open.
    pub fn pause(&mut self) -> Result<()> {
        self.process.as_mut().map_or(Ok(()), Process::pause).with_context(|| self.name())
    }

    /// Resumes the process with SIGCONT after [`Node::pause`].
    pub fn resume(&mut self) -> Result<()> {
        self.process.as_mut().map_or(Ok(()), Process::resume).with_context(|| self.name())
    }

    fn name(&self) -> String {
        format!("node {}", self.id)
    }
}
