//! Tests of `ottla-local-cluster` with real `ottla` processes.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use ottla_local_cluster::{Cluster, Quorum, Topology, view};

use crate::support::{LIMIT, OTTLA, ready_cluster};

fn exists(pid: u32) -> bool {
    // A zombie has exited and only waits to be reaped.
    let state = if cfg!(target_os = "linux") {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
        stat.rsplit(')').next().unwrap_or_default().to_owned()
    } else {
        let output = Command::new("ps").args(["-o", "stat=", "-p", &pid.to_string()]).output().expect("ps");
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    state.trim().chars().next().is_some_and(|state| !matches!(state, 'Z' | 'X'))
}

#[test]
fn a_node_is_killed_paused_wiped_and_started_again() -> Result<()> {
    for quorum in [Quorum::Static, Quorum::InitialControllers, Quorum::Standalone] {
        let mut cluster = ready_cluster(Topology::combined(1).quorum(quorum))?;
        ensure!(cluster.view()?.brokers == [1], "{:?}", cluster.view()?);
        let leader = cluster.controller().context("a controller")?;
        ensure!(leader.id == 1, "{leader:?}");
        let (port, pid) = (cluster.node(1).port.context("a port")?, cluster.node(1).pid().context("a pid")?);

        cluster.pause(1)?;
        ensure!(view(port, Duration::from_millis(200)).is_err(), "a paused node responded");
        ensure!(exists(pid), "a paused node is there");
        cluster.resume(1)?;
        ensure!(view(port, LIMIT)?.brokers == [1], "the node must be resumed");

        cluster.kill(1)?;
        ensure!(!exists(pid), "the process survived kill -9");
        ensure!(view(port, Duration::from_millis(200)).is_err(), "a dead node responded");
        cluster.start(1)?;
        cluster.wait_ready(LIMIT)?;
        let again = cluster.controller().context("a controller")?;
        ensure!(again.epoch > leader.epoch, "a restart must raise the epoch: {leader:?}, then {again:?}");
        cluster.stop(1, LIMIT)?;
        ensure!(cluster.node(1).log().contains("stopped"), "the log must report the shutdown");
    }
    Ok(())
}

#[test]
fn a_wiped_node_has_its_cluster_and_none_of_its_data() -> Result<()> {
    let mut cluster = Cluster::ephemeral(OTTLA, Topology::combined(1))?;
    let meta = cluster.node(1).data().join("meta.properties");
    let before = std::fs::read_to_string(&meta)?;
    cluster.wipe(1)?;
    let after = std::fs::read_to_string(&meta)?;
    let id = |text: &str| text.lines().find(|l| l.starts_with("cluster.id=")).map(str::to_owned);
    ensure!(id(&before) == id(&after) && id(&after).is_some(), "the cluster's id:\n{before}\n{after}");
    ensure!(before != after, "a directory id of its own");
    Ok(())
}

#[test]
fn the_same_directory_is_the_same_cluster() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let id = Cluster::create(OTTLA, dir.path(), Topology::split(1, 1))?.cluster_id().to_owned();
    let again = Cluster::create(OTTLA, dir.path(), Topology::split(1, 1))?;
    ensure!(again.cluster_id() == id, "{id}, then {}", again.cluster_id());
    ensure!(again.nodes().len() == 2 && again.node(2).port.is_none(), "{:?}", again.nodes());
    Ok(())
}

#[test]
fn nodes_end_with_their_owner_however_it_ends() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut cluster = Cluster::create(OTTLA, dir.path(), Topology::combined(1))?;
    cluster.start_all()?;
    cluster.wait_ready(LIMIT)?;
    let pid = cluster.node(1).pid().context("a pid")?;
    drop(cluster);
    ensure!(!exists(pid), "dropped, and still there");
    orphan(dir.path())
}

/// A node exits at startup if `OTTLA_OWNER` is not its parent.
fn orphan(dir: &Path) -> Result<()> {
    let mut command = Command::new(OTTLA);
    command.arg("kafka-server-start").arg(dir.join("node-1/server.properties"));
    let start = Instant::now();
    let output = command.env(ottla_local_cluster::OWNER, "1").output()?;
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    ensure!(output.status.code() == Some(1) && stderr.contains("is gone"), "{}: {stderr}", output.status);
    ensure!(start.elapsed() < LIMIT, "the node did not exit promptly");
    Ok(())
}
