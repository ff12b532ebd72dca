//! Starting, killing and restarting the three member processes.

use std::io::Read;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use ottla_raft_grpc::{Node, Settings};

use crate::store::Store;

/// Runs a member process: `--member ID DIRECTORY ADDRESS ADDRESS ADDRESS`.
pub(crate) fn be_member(arguments: &[String]) -> Result<()> {
    let [id, directory, addresses @ ..] = arguments else {
        anyhow::bail!("--member ID DIRECTORY ADDRESS...")
    };
    let id: i32 = id.parse()?;
    let address = addresses.get(id as usize - 1).context("no address was given for this member's id")?;
    let members = (1..).zip(addresses.iter().cloned());
    let mut settings = Settings::new("replicated-state", id, address, directory).members(members);
    settings.listener = Some(listen(address)?);
    // A small threshold, so that a short run creates and loads snapshots.
    settings.snapshot_after_bytes = 256 * 1024;
    let node = Node::start(settings, Store::default())?;
    // The parent holds the other end of stdin, so the member exits with it.
    std::io::stdin().read_to_end(&mut Vec::new())?;
    drop(node);
    Ok(())
}

/// Binds the member's address, retrying because another socket may hold it briefly after a kill.
fn listen(address: &str) -> Result<TcpListener> {
    let until = Instant::now() + Duration::from_secs(60);
    loop {
        match TcpListener::bind(address) {
            Err(_) if Instant::now() < until => std::thread::sleep(Duration::from_millis(5)),
            listener => return listener.with_context(|| format!("cannot listen on {address}")),
        }
    }
}

/// All members.
pub(crate) struct Members {
    directory: PathBuf,
    pub(crate) addresses: Vec<String>,
    processes: Vec<Child>,
}

impl Members {
    pub(crate) fn start(directory: &Path) -> Result<Members> {
        let addresses = free_addresses(3)?;
        let mut members = Members { directory: directory.to_owned(), addresses, processes: Vec::new() };
        for id in 1..=3 {
            let process = members.spawn(id)?;
            members.processes.push(process);
        }
        Ok(members)
    }

    fn spawn(&self, id: usize) -> Result<Child> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["--member", &id.to_string()]).arg(self.directory.join(id.to_string()));
        command.args(&self.addresses).stdin(Stdio::piped());
        command.spawn().context("cannot start a member")
    }

    pub(crate) fn pid(&self, id: usize) -> u32 {
        self.processes[id - 1].id()
    }

    /// SIGKILL.
    pub(crate) fn kill(&mut self, id: usize) -> Result<()> {
        self.processes[id - 1].kill()?;
        self.processes[id - 1].wait()?;
        Ok(())
    }

    /// Restarts the members that were killed and returns their ids.
    pub(crate) fn revive(&mut self) -> Result<Vec<usize>> {
        let mut revived = Vec::new();
        for id in 1..=self.processes.len() {
            if let Some(status) = self.processes[id - 1].try_wait()? {
                ensure!(status.code().is_none(), "member {id} exited unexpectedly: {status}");
                self.processes[id - 1] = self.spawn(id)?;
                revived.push(id);
            }
        }
        Ok(revived)
    }
}

impl Drop for Members {
    fn drop(&mut self) {
        for process in &mut self.processes {
            // The process may have exited already.
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}

/// Picks ports below the ephemeral range, so that a restarted member finds its port still free.
fn free_addresses(count: usize) -> Result<Vec<String>> {
    let first = 20_000 + std::process::id() % 10_000;
    let free = (first..32_000).map(|port| format!("127.0.0.1:{port}"));
    let addresses: Vec<String> = free.filter(|at| TcpListener::bind(at).is_ok()).take(count).collect();
    ensure!(addresses.len() == count, "no free ports");
    Ok(addresses)
}
