//! The migration: three Apache Kafka nodes under load are each restarted as Ottla on the same disk and
//! configuration, and then all are moved back.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::load::{Load, TOPIC};
use super::programs::{self, ClientConfig, Java};
use super::{A, O, agree, cluster, kind};
use crate::cluster::nodes::{Nodes, Shape, Voters};
use crate::frame;
use crate::process;
use crate::server::System;
use crate::tally::Tally;

const PARTITIONS: i32 = 6;

/// One move, over and back.
pub fn static_voters(tally: &mut Tally) {
    tally.check("three nodes move to Ottla, one by one, and back (static voters)", || {
        moved("move-static", Voters::Static, How::Clean)
    });
}

pub fn run(tally: &mut Tally) {
    static_voters(tally);
    tally.check("three nodes move to Ottla, one by one, and back (dynamic voters)", || {
        moved("move-dynamic", Voters::Dynamic, How::Clean)
    });
    tally.check("the same, each node killed with -9 in the middle of its move", || {
        moved("move-killed", Voters::Static, How::Killed)
    });
}

/// How a node is switched to the other implementation.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum How {
    Clean,
    /// Each node has a different accident. Node 1 is killed during its first start and restarted. Node 2 is
    /// killed beforehand and leaves an unclean directory. Node 3 is killed during its first start, switched
    /// back, and switched again.
    Killed,
}

/// Returns the delay after which a kill hits roughly the middle of a startup.
fn middle(of: System, id: i32) -> Duration {
    match (of, id) {
        (O, 1) => Duration::from_millis(40),
        (O, _) => Duration::from_millis(400),
        (A, 1) => Duration::from_millis(1500),
        (A, _) => Duration::from_millis(4000),
    }
}

fn moved(name: &str, voters: Voters, how: How) -> Result<()> {
    let java = Java::new()?;
    let mut nodes = cluster(name, &[A], Shape::Combined(3), voters)?;
    // Each comparison of the metadata waits until no-op records have caused a new snapshot on every node.
    for id in 1..=3 {
        nodes.configure(id, &[("metadata.log.max.record.bytes.between.snapshots", "500")])?;
    }
    nodes.start_and_wait()?;
    nodes.create_in_sync(TOPIC, PARTITIONS, 3)?;
    let client_config = ClientConfig::from(&nodes.bootstrap());
    let mut load = Load::start(&nodes, &java, [&client_config; 3])?;
    for to in [O, A] {
        for id in 1..=3 {
            swap(&mut nodes, id, to, how).with_context(|| format!("node {id} to {}", to.name()))?;
            load.goes_on().with_context(|| format!("after node {id} went to {}", to.name()))?;
        }
        // The last check below compares the metadata after the move back.
        if to == O {
            agree::metadata(&nodes).context("the metadata")?;
        }
    }
    load.end(how == How::Clean)?;
    agree::everything(&nodes, &[TOPIC, "__consumer_offsets"])
}

/// Restarts one node as the other implementation, and waits until it is back in every ISR.
pub(super) fn swap(nodes: &mut Nodes, id: i32, to: System, how: How) -> Result<()> {
    let start = Instant::now();
    let clean = how == How::Clean || id != 2;
    if clean {
        nodes.stop(id)?;
    } else {
        nodes.kill(id)?;
    }
    let stopped = start.elapsed();
    let from = kind(nodes, id);
    nodes.give(id, to)?;
    if to == O {
        let mut doctor = O.program("doctor")?;
        let file = nodes.node(id).file();
        let text = process::checked(doctor.arg("--before-move").arg(file), Duration::from_secs(60))?;
        ensure!(text.contains("ready to move"), "doctor: {text}");
        ensure!(text.contains("stopped cleanly") == clean, "doctor: {text}");
    }
    nodes.start(id)?;
    if how == How::Killed && id != 2 {
        std::thread::sleep(middle(to, id));
        nodes.kill(id)?;
        if id == 3 {
            nodes.give(id, from)?;
            nodes.start(id)?;
            serves(nodes, id).with_context(|| format!("as {} again", from.name()))?;
            nodes.stop(id)?;
            nodes.give(id, to)?;
        }
        nodes.start(id)?;
    }
    serves(nodes, id)?;
    let serves = start.elapsed();
    nodes.ready()?;
    nodes.whole(TOPIC)?;
    nodes.whole("__consumer_offsets")?;
    println!(
        "      node {id} to {}: stopped in {:.1} s, serves after {:.1} s, in every ISR after {:.1} s",
        to.name(),
        stopped.as_secs_f64(),
        serves.as_secs_f64(),
        start.elapsed().as_secs_f64()
    );
    // Apache Kafka's tool must accept the directory.
    let mut info = A.program("kafka-storage")?;
    let text =
        process::checked(info.args(["info", "-c"]).arg(nodes.node(id).file()), Duration::from_secs(60))?;
    ensure!(!text.contains("Found problem"), "kafka-storage info: {text}");
    Ok(())
}

/// Waits until the node responds to clients.
fn serves(nodes: &Nodes, id: i32) -> Result<()> {
    let port = nodes.node(id).port.context("a broker")?;
    programs::until("serving", Duration::from_secs(180), || {
        Ok(frame::brokers(port, Duration::from_secs(2)).is_ok())
    })
}
