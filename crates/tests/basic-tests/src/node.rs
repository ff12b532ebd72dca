//! The process of one node under test, Apache Kafka's or Ottla's, across its restarts.

use std::path::PathBuf;
use std::process::{Command, ExitStatus};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use ottla_local_cluster::Process;

use crate::process;
use crate::retry::TIMEOUT;

/// A node's process and its output. It is killed on drop.
pub struct NodeProcess {
    /// Its name in errors.
    name: String,
    log: PathBuf,
    process: Option<Process>,
}

impl NodeProcess {
    pub fn new(name: impl Into<String>, log: PathBuf) -> NodeProcess {
        NodeProcess { name: name.into(), log, process: None }
    }

    pub fn start(&mut self, mut command: Command) -> Result<()> {
        ensure!(self.process.is_none(), "{} is already running", self.name);
        process::log_to(&mut command, &self.log)?;
        self.process = Some(Process::start(command).with_context(|| format!("cannot start {}", self.name))?);
        Ok(())
    }

    /// Returns the output of all its runs.
    pub fn log(&self) -> String {
        process::read_log(&self.log)
    }

    /// Returns the end of the log, to append to an error.
    pub fn tail(&self) -> String {
        format!("\n--- log of {}\n{}", self.name, process::last_lines(&self.log(), 30))
    }

    /// Returns the process id, if it was started and neither stopped nor killed since.
    pub fn pid(&self) -> Option<u32> {
        self.process.as_ref().map(Process::id)
    }

    pub fn is_paused(&self) -> bool {
        self.process.as_ref().is_some_and(Process::is_paused)
    }

    pub fn is_alive(&mut self) -> bool {
        self.process.as_mut().is_some_and(|process| matches!(process.exit(), Ok(None)))
    }

    /// Fails if it was started and has exited by itself.
    pub fn check(&mut self) -> Result<()> {
        match self.process.as_mut().map(Process::exit).transpose()?.flatten() {
            Some(status) => bail!("{} exited ({status}){}", self.name, self.tail()),
            None => Ok(()),
        }
    }

    fn running(&mut self) -> Result<&mut Process> {
        self.process.as_mut().with_context(|| format!("{} is not running", self.name))
    }

    /// Sends SIGTERM, and waits for the controlled shutdown.
    pub fn stop(&mut self) -> Result<ExitStatus> {
        self.running()?.terminate()?;
        self.wait(TIMEOUT)
    }

    /// Waits until it exits, and kills it after `limit`.
    pub fn wait(&mut self, limit: Duration) -> Result<ExitStatus> {
        let status = self.running()?.wait(limit)?;
        self.process = None;
        status.with_context(|| {
            format!("{} is still running after {} s{}", self.name, limit.as_secs(), self.tail())
        })
    }

    /// Sends SIGKILL, if it runs.
    pub fn kill(&mut self) {
        self.process = None;
    }

    /// Sends SIGSTOP or SIGCONT.
    pub fn pause(&mut self, paused: bool) -> Result<()> {
        if !paused {
            return Ok(self.running()?.resume()?);
        }
        self.running()?.pause()?;
        ensure!(self.is_paused(), "{} has ended{}", self.name, self.tail());
        Ok(())
    }
}
