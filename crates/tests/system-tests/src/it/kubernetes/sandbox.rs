//! A one-node Kubernetes in namespaces of its own, which `programs/kubernetes/sandbox.sh` runs.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::programs::copy;
use crate::dist;
use crate::it::Background;
use crate::process::{self, Output};

/// Hang guard for the start and for each script.
const TIMEOUT: Duration = Duration::from_secs(1800);

/// Dropping it kills every process in it and deletes its volumes. The logs stay.
pub struct Sandbox {
    state: PathBuf,
    node: Background,
}

fn sandbox_script() -> Command {
    Command::new(process::root().join("crates/tests/system-tests/programs/kubernetes/sandbox.sh"))
}

impl Sandbox {
    /// Starts Kubernetes with these image archives loaded, and waits until it can run pods. `families` lists its
    /// IP families, the primary one first.
    pub fn start(name: &str, families: &str, tools: &Path, images: &[PathBuf]) -> Result<Sandbox> {
        let state = process::scratch(&format!("kubernetes-{name}"))?;
        for dir in ["images", "home/packaging"] {
            fs::create_dir_all(state.join(dir))?;
        }
        fs::write(state.join("families"), format!("{families}\n"))?;
        for image in images {
            copy(image, &state.join("images"))?;
        }
        copy(&dist::tree(), &state)?;
        copy(&process::root().join("packaging/helm"), &state.join("home/packaging"))?;
        let node =
            Background::spawn(sandbox_script().arg("run").arg(&state).arg(tools), state.join("node.log"))?;
        let mut sandbox = Sandbox { state, node };
        let start = Instant::now();
        while !sandbox.state.join("ready").exists() {
            ensure!(
                sandbox.node.child.try_wait()?.is_none() && start.elapsed() < TIMEOUT,
                "Kubernetes did not start; its logs are in {}\n{}",
                sandbox.logs().display(),
                sandbox.node.text()
            );
            thread::sleep(Duration::from_millis(200));
        }
        Ok(sandbox)
    }

    /// Returns the directory with the logs of Kubernetes and of the pods.
    pub fn logs(&self) -> PathBuf {
        self.state.join("logs")
    }

    /// Returns the working directory of the scripts.
    pub fn home(&self) -> PathBuf {
        self.state.join("home")
    }

    /// Runs a shell script on the node. Both of its streams are in `stdout`.
    pub fn run(&self, script: &str) -> Result<Output> {
        let mut command = sandbox_script();
        command.arg("enter").arg(&self.state).args(["bash", "-e", "-o", "pipefail", "-c"]);
        process::capture(command.arg(format!("exec 2>&1\n{script}")), TIMEOUT)
    }
}

impl Drop for Sandbox {
    fn drop(&mut self) {
        // The kernel kills the namespace's other processes before its first one can be reaped.
        let parent = self.node.child.id().to_string();
        let first = process::checked(Command::new("pgrep").args(["--parent", &parent]), TIMEOUT);
        if let Some(pid) = first.ok().and_then(|pid| pid.trim().parse().ok()) {
            process::signal(pid, "KILL");
            let _ = process::wait(&mut self.node.child, Duration::from_secs(120));
        }
        for dir in ["volumes", "images", "ottla"] {
            let _ = fs::remove_dir_all(self.state.join(dir));
        }
    }
}
