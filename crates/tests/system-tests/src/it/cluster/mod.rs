//! Multi-node clusters on this machine, whose nodes are killed, paused, wiped and restarted.
//!
//! In every check, idempotent producers (acks=all) record what was acknowledged, and kcat reads it all back.
//! No record may be lost, duplicated or reordered.

pub mod coordinator;
mod dev;
pub mod disks;
pub mod full_disk;
pub mod history;
pub mod networks;
pub mod silence;
pub mod standalone;
pub mod strangers;
pub mod tools;
pub mod transactions;

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use crate::batch;
pub(super) use crate::cluster::{ledger, mounted, nodes, wire};
use crate::programs;
use crate::server::System;
use crate::tally::Tally;
pub use dev::run as dev;
use ledger::Ledger;
use nodes::{Nodes, Shape, Voters};

const THREE: Shape = Shape::Combined(3);
const TOPIC: &str = "ledger";
const PARTITIONS: i32 = 3;
/// The time limit for creating `__consumer_offsets` and electing its leaders.
const FIRST_GROUP: Duration = Duration::from_secs(60);
/// Records between two events.
const SOME: usize = 300;
/// How long a leader is looked for.
const LED: Duration = Duration::from_secs(60);
/// NOT_LEADER_OR_FOLLOWER, after which a client refreshes its metadata.
const NOT_LEADER: i16 = 6;

/// Runs `cluster-topologies`: every topology of the tutorials accepts records, in either start order.
pub fn topologies(tally: &mut Tally, system: System) {
    let rows: &[(&str, Shape, Voters)] = &[
        ("three combined nodes, static voters", THREE, Voters::Static),
        ("three combined nodes, dynamic voters", THREE, Voters::Dynamic),
        ("two combined nodes", Shape::Combined(2), Voters::Static),
        ("2 brokers + 1 controller", Shape::Split(2, 1), Voters::Static),
        ("3 brokers + 3 controllers", Shape::Split(3, 3), Voters::Static),
    ];
    for (at, (name, shape, voters)) in rows.iter().enumerate() {
        tally.check(name, || {
            let mut nodes = Nodes::make(system, &format!("cluster-shape-{at}"), *shape, *voters)?;
            // Alternate the start order, so that brokers wait for controllers in one case and the reverse in
            // the next.
            let mut order: Vec<i32> = nodes.all.iter().map(|n| n.id).collect();
            if at % 2 == 0 {
                order.reverse();
            }
            for id in order {
                nodes.start(id)?;
                thread::sleep(Duration::from_millis(150));
            }
            nodes.ready()?;
            let copies = nodes.all_ports().len() as i16;
            let ledger = Ledger::open(&nodes, TOPIC, PARTITIONS, copies)?;
            ledger.until_more(SOME)?;
            finish(nodes, ledger)
        });
    }
}

/// Runs `cluster-kills`: kill -9 of the nodes that matter most.
pub fn kills(tally: &mut Tally, system: System) {
    tally.check("kill -9 of a partition's leader", || {
        killed(system, "leader", |nodes| nodes.leader(TOPIC, 0))
    });
    tally.check("kill -9 of a follower", || {
        killed(system, "follower", |nodes| nodes.leader(TOPIC, 0).map(|leader| leader % 3 + 1))
    });
    tally.check("kill -9 of the active controller", || killed(system, "controller", Nodes::controller));
    tally.check("kill -9 before the first group exists: the group still finds a coordinator", || {
        let (mut nodes, ledger) = three(system, "first-group")?;
        nodes.kill(3)?;
        let port = nodes.ports()[0];
        programs::until("a coordinator", FIRST_GROUP, || wire::coordinator(port, "first").map(|_| true))?;
        nodes.rejoin(3, "__consumer_offsets")?;
        finish(nodes, ledger)
    });
}

/// `cluster-outages`: more than one node at a time, or one after the other.
pub fn outages(tally: &mut Tally, system: System) {
    tally.check("kill -9 of two nodes in turn", || {
        let (mut nodes, ledger) = three(system, "two")?;
        for partition in 0..2 {
            let id = nodes.leader(TOPIC, partition)?;
            nodes.kill(id)?;
            ledger.until_more(SOME)?;
            nodes.rejoin(id, TOPIC)?;
        }
        finish(nodes, ledger)
    });
    tally.check("kill -9 of two nodes at once: no acknowledgement before one is back", || {
        let (mut nodes, ledger) = three(system, "both")?;
        nodes.kill(1)?;
        nodes.kill(2)?;
        thread::sleep(Duration::from_millis(500));
        nodes.start(1)?;
        nodes.start(2)?;
        nodes.ready()?;
        ledger.until_more(SOME)?;
        nodes.whole(TOPIC)?;
        finish(nodes, ledger)
    });
    tally.check("kill -9 of all nodes, then all again", || {
        let (mut nodes, ledger) = three(system, "all")?;
        for id in 1..=3 {
            nodes.kill(id)?;
        }
        nodes.start_and_wait()?;
        ledger.until_more(SOME)?;
        nodes.whole(TOPIC)?;
        finish(nodes, ledger)
    });
}

/// Runs `cluster-pause`: a paused leader is replaced, and acknowledges nothing when it resumes.
pub fn pause(tally: &mut Tally, system: System) {
    tally.check("SIGSTOP of a leader for 20 s", || {
        let (mut nodes, ledger) = three(system, "pause")?;
        let id = nodes.leader(TOPIC, 0)?;
        nodes.pause(id, true)?;
        thread::sleep(Duration::from_secs(20));
        ledger.until_more(SOME)?;
        ensure!(nodes.leader(TOPIC, 0)? != id, "the paused node is still the leader");
        nodes.pause(id, false)?;
        ledger.until_more(SOME)?;
        nodes.ready()?;
        nodes.whole(TOPIC)?;
        finish(nodes, ledger)
    });
}

/// `cluster-rolling`: every node stopped by SIGTERM and started again.
pub fn rolling(tally: &mut Tally, system: System) {
    tally.check("a rolling restart by SIGTERM", || {
        let (mut nodes, ledger) = three(system, "rolling")?;
        for id in 1..=3 {
            nodes.stop(id)?;
            ledger.until_more(SOME)?;
            nodes.rejoin(id, TOPIC)?;
        }
        finish(nodes, ledger)
    });
}

/// `cluster-wipe`: a new disk.
pub fn wipe(tally: &mut Tally, system: System) {
    tally.check("a node whose disk was wiped and reformatted", || {
        let (mut nodes, ledger) = three(system, "wipe")?;
        let id = nodes.leader(TOPIC, 0)?;
        nodes.stop(id)?;
        nodes.wipe(id)?;
        ledger.until_more(SOME)?;
        nodes.rejoin(id, TOPIC)?;
        // It has refetched everything, so the cluster must survive the loss of each other node.
        for other in (1..=3).filter(|other| *other != id) {
            nodes.kill(other)?;
            ledger.until_more(SOME)?;
            nodes.rejoin(other, TOPIC)?;
        }
        finish(nodes, ledger)
    });
}

/// Starts three combined nodes and a ledger.
fn three(system: System, name: &str) -> Result<(Nodes, Ledger)> {
    let mut nodes = Nodes::make(system, &format!("cluster-{name}"), THREE, Voters::Static)?;
    nodes.start_and_wait()?;
    let ledger = Ledger::open_in_sync(&nodes, TOPIC, PARTITIONS, 3)?;
    ledger.until_more(SOME)?;
    Ok((nodes, ledger))
}

/// One node is killed while records are written, and comes back.
fn killed(system: System, name: &str, choose: impl Fn(&Nodes) -> Result<i32>) -> Result<()> {
    let (mut nodes, ledger) = three(system, name)?;
    let id = choose(&nodes)?;
    nodes.kill(id)?;
    ledger.until_more(SOME)?;
    nodes.rejoin(id, TOPIC)?;
    ledger.until_more(SOME)?;
    finish(nodes, ledger)
}

/// Produces to the partition's leader and returns the error code and offset. Retries only if the leader
/// changed in between.
fn produce(nodes: &Nodes, topic: &str, partition: i32, records: &[u8]) -> Result<(i16, i64)> {
    let start = Instant::now();
    loop {
        let leader = nodes.leader(topic, partition);
        let answer = match leader {
            Ok(id) => batch::produce_to(nodes.node(id).port.context("a port")?, topic, partition, records)?,
            Err(why) if start.elapsed() > LED => return Err(why),
            Err(_) => (NOT_LEADER, -1),
        };
        if answer.0 != NOT_LEADER || start.elapsed() > LED {
            return Ok(answer);
        }
        thread::sleep(Duration::from_millis(20));
    }
}

fn finish(nodes: Nodes, ledger: Ledger) -> Result<()> {
    ledger.close_and_report(&nodes)?;
    nodes.no_panic()
}
