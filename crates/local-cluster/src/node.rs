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

/// The environment variable that names a file into which a node writes the address of its operations port, once it has one.
pub const OPS_FILE: &str = "OTTLA_OPS_FILE";

/// One node of a cluster; its process may or may not be there.
#[derive(Debug)]
pub struct Node {
    /// Its id (`node.id`).
    pub id: i32,
    /// What it does.
    pub role: Role,
    /// Where clients connect; none on a controller.
    pub port: Option<u16>,
    /// Where controllers connect; none on a broker.
    pub controller_port: Option<u16>,
    /// Holds `server.properties`, `server.log`, `output.log`, `ops.address` and `data`.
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
        Node { id, role, port, controller_port, dir, process: None }
    }

    /// Its configuration file.
    pub fn properties(&self) -> PathBuf {
        self.dir.join("server.properties")
    }

    /// Its log directory, in Kafka's meaning of the word.
    pub fn data(&self) -> PathBuf {
        self.dir.join("data")
    }

    /// Whether its directory is formatted.
    pub fn is_formatted(&self) -> bool {
        self.data().join("meta.properties").is_file()
    }

    /// The process, while there is one.
    pub fn pid(&self) -> Option<u32> {
        self.process.as_ref().map(Process::id)
    }

    /// Whether the process is there and not paused.
    pub fn is_running(&self) -> bool {
        self.process.as_ref().is_some_and(|process| !process.is_paused())
    }

    /// Where it serves its console and its metrics, or did when it ran last.
    pub fn ops_address(&self) -> Option<SocketAddr> {
        fs::read_to_string(self.ops_file()).ok()?.strip_suffix('\n')?.parse().ok()
    }

    fn ops_file(&self) -> PathBuf {
        self.dir.join("ops.address")
    }

    /// What the node said in all its lives: its log, then what it printed.
    pub fn log(&self) -> String {
        let read = |name: &str| fs::read(self.dir.join(name)).unwrap_or_default();
        let text = |name| String::from_utf8_lossy(&read(name)).into_owned();
        text("server.log") + &text("output.log")
    }

    /// The last `count` lines of [`Node::log`].
    pub fn log_tail(&self, count: usize) -> String {
        let log = self.log();
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(count)..].join("\n")
    }

    /// Starts the process; it does not wait for the node to serve.
    pub(crate) fn start(&mut self, binary: &Path) -> Result<()> {
        if let Some(pid) = self.pid() {
            bail!("node {} runs already (process {pid})", self.id);
        }
        // A panic or a refusal goes to standard error; the log lines are in server.log already.
        let output = File::options().create(true).append(true).open(self.dir.join("output.log"))?;
        let mut command = Command::new(binary);
        command.arg("kafka-server-start").arg(self.properties()).env("LOG_DIR", &self.dir);
        // There is none before the first start.
        let _ = fs::remove_file(self.ops_file());
        command.env(OPS_FILE, self.ops_file());
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(output);
        // Ctrl-C in a terminal is for the owner, which stops the nodes in order.
        command.process_group(0);
        let process =
            Process::start(command).with_context(|| format!("cannot start {}", binary.display()))?;
        self.process = Some(process);
        Ok(())
    }

    /// How the process ended, told once.
    pub fn take_exit(&mut self) -> Result<Option<ExitStatus>> {
        let Some(process) = &mut self.process else { return Ok(None) };
        let status = process.exit()?;
        if status.is_some() {
            self.process = None;
        }
        Ok(status)
    }

    /// kill -9; returns when the process is gone. Nothing happens when there is none.
    pub fn kill(&mut self) -> Result<()> {
        self.process.take().map_or(Ok(()), |mut process| process.kill()).with_context(|| self.name())
    }

    /// SIGTERM, without waiting. A paused process goes on first: it could not stop otherwise.
    pub fn terminate(&mut self) -> Result<()> {
        self.process.as_mut().map_or(Ok(()), Process::terminate).with_context(|| self.name())
    }

    /// Waits for the end of the process, then kills it. An error when it had to be killed or ended with a failure.
    pub fn wait_end(&mut self, limit: Duration) -> Result<()> {
        let Some(mut process) = self.process.take() else { return Ok(()) };
        let Some(status) = process.wait(limit)? else {
            process.kill()?;
            let seconds = limit.as_secs();
            bail!("{} was still there {seconds} s after SIGTERM\n{}", self.name(), self.log_tail(15));
        };
        ensure!(status.success(), "{} ended with {status}\n{}", self.name(), self.log_tail(15));
        Ok(())
    }

    /// SIGSTOP: the process stands still, its connections stay open.
    pub fn pause(&mut self) -> Result<()> {
        self.process.as_mut().map_or(Ok(()), Process::pause).with_context(|| self.name())
    }

    /// SIGCONT after [`Node::pause`].
    pub fn resume(&mut self) -> Result<()> {
        self.process.as_mut().map_or(Ok(()), Process::resume).with_context(|| self.name())
    }

    fn name(&self) -> String {
        format!("node {}", self.id)
    }
}
