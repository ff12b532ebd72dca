//! Network threads, replica fetchers and listeners change at run time.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};

use super::{explained, ottla};
use crate::client::Client;
use crate::cluster::rig::load::plain_batch;
use crate::cluster::rig::{Node, Program, Rig, host, threads, wait_for};
use crate::process::scratch;
use crate::server::{System, free_ports};

/// Opens many connections, sends requests on all of them, and returns the network threads that did the work.
fn busy_threads(node: &Node) -> Result<Vec<String>> {
    let before = threads(node.pid()?)?;
    let mut clients = Vec::new();
    for _ in 0..24 {
        let mut client = node.client()?;
        client.api_versions()?;
        clients.push(client);
    }
    for _ in 0..50 {
        clients.iter_mut().try_for_each(|client| client.metadata("absent").map(drop))?;
    }
    let mut spent = BTreeMap::new();
    for (id, (name, seconds)) in threads(node.pid()?)? {
        if name.strip_prefix("network-").is_some_and(|number| number.parse::<u32>().is_ok()) {
            *spent.entry(name).or_insert(0.0) +=
                seconds - before.get(&id).map_or(0.0, |(_, seconds)| *seconds);
        }
    }
    // A thread without these connections still runs its timers.
    let least = spent.values().sum::<f64>() / 20.0;
    Ok(spent.into_iter().filter(|(_, seconds)| *seconds > least).map(|(name, _)| name).collect())
}

/// A node that needs new fetcher threads while it has no file descriptor keeps running, and replicates afterwards.
pub fn replica_fetchers() -> Result<()> {
    const PARTITIONS: i32 = 48;
    let mut rig = Rig::started(&ottla(), &scratch("isolation-fetchers")?, 3, &[])?;
    explained(&mut rig, |rig| {
        rig.topic("all", PARTITIONS, &[("min.insync.replicas", "3")])?;
        let node = rig.node(1);
        let replicate = || {
            let states = node.client()?.metadata("all")?.partitions;
            states.iter().try_for_each(|(index, state)| {
                ensure!(state.leader >= 0, "all-{index} has no leader");
                rig.node(state.leader)
                    .client()?
                    .produce("all", &[*index], &plain_batch(1, 10).bytes())
                    .map(drop)
            })
        };
        wait_for("the replication", replicate)?;
        let (mut client, pid) = (node.client()?, node.pid()?);
        client.api_versions()?;
        host::without_descriptors(pid, || {
            client.configure(1, "num.replica.fetchers", "2")?;
            wait_for("a failed start", || {
                ensure!(
                    node.log().contains("failed to start the thread of a replica fetcher"),
                    "none is logged"
                );
                Ok(())
            })
        })?;
        wait_for("the replication", replicate)
    })
}

pub fn network_threads() -> Result<()> {
    let mut rig = Rig::started(&ottla(), &scratch("isolation-threads")?, 1, &[("num.network.threads", "1")])?;
    explained(&mut rig, |rig| {
        let node = rig.node(1);
        let busy = busy_threads(node)?;
        ensure!(busy.len() == 1, "with num.network.threads=1, the threads {busy:?} serve clients");
        let mut established = Vec::new();
        // Kafka lets a thread count at most double or halve in one step.
        for count in [2, 4, 2] {
            // A thread that is removed closes its connections, and this may be one of them.
            wait_for("the change", || {
                node.client()?.configure(1, "num.network.threads", &count.to_string())
            })?;
            wait_for(&format!("{count} network threads"), || {
                let busy = busy_threads(node)?;
                ensure!(busy.len() == count, "the threads {busy:?} serve new connections");
                Ok(())
            })?;
            // Kafka closes the connections of a removed thread, so only growth must keep them.
            if count == 4 {
                established.iter_mut().try_for_each(Client::api_versions)?;
            }
            established.push(node.client()?);
        }
        Ok(())
    })
}

pub fn listeners(system: System) -> Result<()> {
    let protocols =
        ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,EXTRA:PLAINTEXT");
    let mut rig = Rig::started(&Program::of(system), &scratch("isolation-listeners")?, 1, &[protocols])?;
    explained(&mut rig, |rig| {
        let (node, [port]) = (rig.node(1), free_ports()?);
        let original =
            format!("PLAINTEXT://127.0.0.1:{},CONTROLLER://127.0.0.1:{}", node.port, node.controller_port);
        // This connection must survive every change.
        let mut admin = node.client()?;
        for _ in 0..2 {
            admin.configure(1, "listeners", &format!("{original},EXTRA://127.0.0.1:{port}"))?;
            let mut client = wait_for("the new listener", || Client::connect(port))?;
            client.api_versions()?;
            admin.configure(1, "listeners", &original)?;
            wait_for("the listener to close", || {
                ensure!(Client::connect(port).is_err(), "it still accepts connections");
                ensure!(client.api_versions().is_err(), "it still serves an established connection");
                Ok(())
            })?;
        }
        admin.api_versions()
    })
}
