//! Tests of three controller processes: an election, a failover without any timeout, and the return of the
//! old leader.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use ottla_local_cluster::{Cluster, Leader, Quorum, Topology};

use crate::support::{LIMIT, OTTLA};

/// The fetch timeout is longer than [`LIMIT`], so an election within that limit was caused by a broken
/// connection or a resigning leader, not by a timeout.
const FETCH_TIMEOUT_MS: &str = "120000";

fn wait_for<T>(
    description: &str,
    cluster: &mut Cluster,
    mut found: impl FnMut(&Cluster) -> Option<T>,
) -> Result<T> {
    let start = Instant::now();
    loop {
        if let Some(found) = found(cluster) {
            return Ok(found);
        }
        if let Some((id, status)) = cluster.exits()?.first() {
            anyhow::bail!("node {id} ended ({status})\n{}", cluster.node(*id).log_tail(15));
        }
        ensure!(
            start.elapsed() < LIMIT,
            "{description}: not within {} s\n{}",
            LIMIT.as_secs(),
            logs(cluster)
        );
        std::thread::sleep(Duration::from_millis(2));
    }
}

fn logs(cluster: &Cluster) -> String {
    cluster.nodes().iter().map(|node| format!("--- {}\n{}\n", node.id, node.log_tail(15))).collect()
}

fn started(cluster: &Cluster, id: i32) -> usize {
    cluster.node(id).log().matches("Kafka Server started").count()
}

/// Returns the size of a node's metadata log files, which only grows.
fn metadata_bytes(cluster: &Cluster, id: i32) -> u64 {
    let log = cluster.node(id).data().join("__cluster_metadata-0/00000000000000000000.log");
    std::fs::metadata(log).map_or(0, |file| file.len())
}

fn survives_leader_loss(quorum: Quorum) -> Result<()> {
    let copies = ["offsets.topic.replication.factor", "transaction.state.log.replication.factor"];
    let topology = copies.into_iter().fold(Topology::split(0, 3).quorum(quorum), |t, key| t.with(key, "3"));
    let topology = topology
        .with("default.replication.factor", "3")
        .with("controller.quorum.fetch.timeout.ms", FETCH_TIMEOUT_MS);
    let mut cluster = Cluster::ephemeral(OTTLA, topology)?;
    // A single voter waits and logs that it lacks a quorum. It can still be stopped.
    cluster.start(1)?;
    wait_for("a log line about the missing voters", &mut cluster, |c| {
        c.node(1).log().contains("Waiting for controller quorum: 1 of 3 reachable, need 2").then_some(())
    })?;
    std::thread::sleep(Duration::from_secs(2));
    let lines = cluster.node(1).log().lines().count();
    ensure!(lines < 40, "{lines} lines while it waits:\n{}", cluster.node(1).log());
    cluster.stop(1, LIMIT)?;
    ensure!(cluster.node(1).log().contains("stopped"), "the log must report the shutdown");

    cluster.start_in_order(&[3, 1, 2], Duration::from_millis(300))?;
    let first: Leader = wait_for("a leader", &mut cluster, Cluster::controller)?;
    wait_for("three that started", &mut cluster, |c| {
        [1, 2, 3].iter().all(|id| started(c, *id) > 0).then_some(())
    })?;

    let killed = Instant::now();
    cluster.kill(first.id)?;
    let second = wait_for("a new leader", &mut cluster, |c| {
        c.controller().filter(|leader| leader.epoch > first.epoch)
    })?;
    let took = killed.elapsed();
    ensure!(second.id != first.id, "{second:?} after {first:?}");
    println!("{quorum:?}: a new leader {} ms after kill -9", took.as_millis());

    let before = started(&cluster, first.id);
    cluster.start(first.id)?;
    wait_for("the old leader back", &mut cluster, |c| (started(c, first.id) > before).then_some(()))?;
    let now = cluster.controller().context("a leader")?;
    ensure!(now == second, "a returning voter must not cause an election: {now:?}, before {second:?}");
    // The old leader catches up and keeps following.
    let end = metadata_bytes(&cluster, second.id) + 1;
    wait_for("the metadata on the node that came back", &mut cluster, |c| {
        (metadata_bytes(c, first.id) >= end).then_some(())
    })?;

    // A leader that shuts down transfers leadership.
    cluster.stop(second.id, LIMIT)?;
    let third = wait_for("a third leader", &mut cluster, |c| {
        c.controller().filter(|leader| leader.epoch > second.epoch)
    })?;
    ensure!(third.id != second.id, "{third:?} after {second:?}");
    Ok(())
}

#[test]
fn static_voters_outlive_their_leader() -> Result<()> {
    survives_leader_loss(Quorum::Static)
}

#[test]
fn dynamic_voters_outlive_their_leader() -> Result<()> {
    survives_leader_loss(Quorum::InitialControllers)
}
