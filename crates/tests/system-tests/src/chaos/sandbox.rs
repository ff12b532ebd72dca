//! The private PID, mount and network namespaces of a run.
//!
//! The run is process 1 of its sandbox. However it ends, the kernel then kills its nodes and releases its mounts, loop
//! devices and networks. Runs therefore need no cleanup and cannot collide with each other or with the host.
//! The exception is a frozen file system, whose writers cannot be killed: a process outside the sandbox thaws it.

use std::fs;
use std::io;
use std::process::{Child, Command, Stdio};
use std::thread;

use anyhow::{Context, Result, ensure};

use super::node::execute;
use crate::cluster::rig::host::Guard;
use crate::cluster::rig::wait_for;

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
    let _thaw = thaw_at_exit(&mut child)?;
    let status = child.wait()?;
    ensure!(status.success(), "the chaos run failed ({status})");
    Ok(())
}

/// Thaws the nodes' disks when this process ends, however it does. The guard holds the sandbox's mount namespace, but
/// is not in its PID namespace and so survives it.
fn thaw_at_exit(unshare: &mut Child) -> Result<Option<Guard>> {
    let (own, namespace) = (fs::read_link("/proc/self/ns/mnt")?, format!("/proc/{}/ns/mnt", unshare.id()));
    let has_exited = wait_for("the sandbox", || {
        let has_exited = unshare.try_wait()?.is_some();
        ensure!(has_exited || fs::read_link(&namespace)? != own, "it has no mount namespace");
        Ok(has_exited)
    })?;
    if has_exited {
        return Ok(None);
    }
    // It repeats, because the sandbox may begin a freeze just before it ends.
    let thaw = format!(
        "for _ in 1 2 3; do [ -d {WORK} ] || break; for disk in {WORK}/*/disk; do fsfreeze -u $disk; done; sleep 1; done"
    );
    let undo = r#"nsenter --mount=/proc/self/fd/3 sh -c "$2""#;
    Guard::run(r#"exec 3<"$1""#, undo, &[namespace.as_ref(), thaw.as_ref()]).map(Some)
}

/// Prepares the sandbox from inside.
pub fn enter() -> Result<()> {
    ensure!(std::process::id() == 1, "--sandboxed-client is an internal option; leave it out");
    // Process 1 ignores Ctrl-C, so it watches for the exit of the process that started it.
    thread::spawn(|| {
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        std::process::exit(130);
    });
    // The store listens on loopback.
    execute(Command::new("ip").args(["link", "set", "lo", "up"]))?;
    // This also makes the names in /run/netns private.
    execute(Command::new("mount").args(["-t", "tmpfs", "tmpfs", "/run"]))
}
