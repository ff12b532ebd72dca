//! The private PID, mount and network namespaces of a run.
//!
//! The run is process 1 of its sandbox. However it ends, the kernel then kills its nodes and releases its mounts, loop
//! devices and networks. Runs therefore need no cleanup and cannot collide with each other or with the host.

use std::io;
use std::process::{Command, Stdio};
use std::thread;

use anyhow::{Context, Result, ensure};

use super::node::execute;

/// The directory for a round's files, on the sandbox's own tmpfs.
pub const WORK: &str = "/run/chaos";

/// Runs this program with `arguments` in a new sandbox.
pub fn run(arguments: &[&str]) -> Result<()> {
    let mut command = Command::new("unshare");
    command.args(["--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]);
    command.arg(std::env::current_exe()?).args(arguments).stdin(Stdio::piped());
    let mut child = command.spawn().context("failed to start unshare")?;
    // `wait` would close the pipe, which ends the sandbox.
    let _lifeline = child.stdin.take();
    let status = child.wait()?;
    ensure!(status.success(), "the chaos run failed ({status})");
    Ok(())
}

/// Prepares the sandbox from inside.
pub fn enter() -> Result<()> {
    ensure!(std::process::id() == 1, "--sandboxed-client is an internal option; leave it out");
    // Process 1 ignores Ctrl-C, so it watches for the exit of the process that started it.
    thread::spawn(|| {
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        std::process::exit(130);
    });
    // This also makes the names in /run/netns private.
    execute(Command::new("mount").args(["-t", "tmpfs", "tmpfs", "/run"]))
}
