//! Changes of a node's file that would end in an outage, or have no effect.

use std::fs;

use anyhow::{Context, Result, ensure};

use super::{LIMIT, Rig, fails};
use crate::cluster::nodes::{Shape, Voters};
use crate::programs::until;

fn started(name: &str, voters: Voters) -> Result<Rig> {
    let mut rig = Rig::new(name, Shape::Combined(3), voters, &[], &[("min.insync.replicas", "1")])?;
    rig.start(&[1, 2, 3])?;
    rig.run("health --wait 200")?;
    Ok(rig)
}

/// Returns a follower of the quorum, which is stopped, and the text of its file.
fn stop_follower(rig: &mut Rig) -> Result<(i32, String)> {
    let id = rig.nodes.controller()? % 3 + 1;
    rig.nodes.stop(id)?;
    Ok((id, fs::read_to_string(rig.nodes.node(id).file())?))
}

pub(super) fn lost_vote() -> Result<()> {
    for (name, voters) in [("nodes-static-vote", Voters::Static), ("nodes-dynamic-vote", Voters::Dynamic)] {
        let mut rig = started(name, voters)?;
        let (id, file) = stop_follower(&mut rig)?;
        let node = rig.nodes.node(id);
        let listener = format!("PLAINTEXT://localhost:{}", node.port.context("a broker")?);
        let servers =
            format!("localhost:{}", rig.nodes.node(id % 3 + 1).controller_port.context("a controller")?);
        let changes: &[(&str, &str)] = match voters {
            Voters::Static => {
                &[("controller.quorum.voters", ""), ("controller.quorum.bootstrap.servers", &servers)]
            }
            _ => {
                &[("process.roles", "broker"), ("listeners", &listener), ("advertised.listeners", &listener)]
            }
        };
        rig.nodes.configure(id, changes)?;
        let refusal = rig.nodes.refuses(id, LIMIT)?;
        ensure!(refusal.contains("so the quorum would lose its vote"), "{refusal}");
        fs::write(rig.nodes.node(id).file(), file)?;
        rig.start(&[id])?;
        rig.nodes.no_panic()?;
    }
    Ok(())
}

pub(super) fn wrong_port_and_minimum_isr() -> Result<()> {
    let mut rig = started("nodes-wrong-port", Voters::Dynamic)?;
    let (id, file) = stop_follower(&mut rig)?;
    let line = file.lines().find(|line| line.starts_with("listeners=")).context("the listeners")?;
    let listeners = &line["listeners=".len()..];
    let other = rig.ops_ports.last().context("a port that no node of three uses")?;
    let port = rig.nodes.node(id).controller_port.context("a controller")?;
    let moved = listeners.replace(&format!(":{port}"), &format!(":{other}"));
    rig.nodes.configure(id, &[("listeners", &moved), ("advertised.listeners", listeners)])?;
    rig.start(&[id])?;
    let problem = format!("controller {id} is unavailable");
    until(&problem, LIMIT, || Ok(fails(&mut rig.command("health")?, &[&problem]).is_ok()))?;

    rig.nodes.stop(id)?;
    fs::write(rig.nodes.node(id).file(), file)?;
    rig.nodes.configure(id, &[("min.insync.replicas", "2")])?;
    rig.start(&[id])?;
    rig.run("health --wait 200")?;
    until("the cluster's default is raised", LIMIT, || {
        Ok(rig.run("kafka-configs --describe --broker-defaults")?.contains("min.insync.replicas=2"))
    })?;
    rig.nodes.no_panic()
}
