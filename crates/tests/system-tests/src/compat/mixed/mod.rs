//! `cargo xtask compat mixed`: Apache Kafka and Ottla nodes in one cluster, and a cluster that migrates from
//! one to the other and back on the same disks.
//!
//! After every check, the nodes' logs are compared batch by batch, and their metadata images by a dump.

mod agree;
mod answers;
mod brokers;
mod changes;
mod compacted;
mod coordinator;
mod dead_letters;
mod features;
mod figures;
mod load;
mod moving;
pub mod older;
mod quorum;
mod refused;
mod replicas;
mod secured;
mod shares;
mod state;
mod streams;
mod voters;

use anyhow::{Result, ensure};

use crate::cluster::nodes::{Nodes, Shape, Voters};
use crate::programs;
use crate::server::{self, System};
use crate::tally::Tally;

const A: System = System::Apache;
const O: System = System::Ottla;

/// A minimal heap, because three Apache Kafka nodes share the machine with everything else.
const HEAP: &[&str] = &["-Xmx256m", "-XX:TieredStopAtLevel=1"];

type Group = fn(&mut Tally);
const GROUPS: &[(&str, Group)] = &[
    ("quorum", quorum::run),
    ("brokers", brokers::run),
    ("replicas", replicas::run),
    ("coordinator", coordinator::run),
    ("shares", shares::run),
    ("streams", streams::run),
    ("dead-letters", dead_letters::run),
    ("voters", voters::run),
    ("changes", changes::run),
    ("features", features::run),
    ("move", moving::run),
    ("secured", secured::run),
    ("refused", refused::run),
    ("answers", answers::run),
    ("figures", figures::run),
];

/// This group measures times, which needs an idle machine. It runs only if it is named.
const MEASUREMENT: &str = "figures";

/// Runs every group of tests, or the one that is named, or of that one the checks with `word` in their names.
pub fn run(only: Option<&str>, word: Option<&str>) -> Result<()> {
    server::build()?;
    let mut tally = Tally::new("compat mixed").only(word);
    let mut found = false;
    for (name, group) in
        GROUPS.iter().filter(|(name, _)| only.map_or(*name != MEASUREMENT, |only| only == *name))
    {
        println!("-- {name}");
        found = true;
        group(&mut tally);
    }
    let names: Vec<&str> = GROUPS.iter().map(|(name, _)| *name).collect();
    ensure!(found, "no group '{}': {}", only.unwrap_or_default(), names.join(", "));
    if only.is_none() {
        let release =
            crate::peers::newer().map(|newer| format!(" with Apache Kafka {newer}")).unwrap_or_default();
        crate::results::update(
            "compatibility",
            &[&format!("`cargo xtask compat mixed`{release}"), &tally.summary()],
        )?;
    }
    tally.close()
}

/// Runs the short form for CI: the migration and the rejected directories, in under four minutes.
pub fn short() -> Result<()> {
    server::build()?;
    let mut tally = Tally::new("compat mixed, the short form");
    refused::run(&mut tally);
    moving::static_voters(&mut tally);
    tally.close()
}

/// Settings for frequent snapshots and fast failure detection.
const QUICK: &[(&str, &str)] = &[
    ("metadata.log.max.record.bytes.between.snapshots", "2000"),
    ("broker.session.timeout.ms", "6000"),
    ("broker.heartbeat.interval.ms", "500"),
    ("controlled.shutdown.retry.backoff.ms", "500"),
    // On a busy machine a quorum needs its time.
    ("initial.broker.registration.timeout.ms", "180000"),
];

/// Creates and formats a cluster that cycles through `kinds`, brokers first, without starting it.
fn cluster(name: &str, kinds: &[System], shape: Shape, voters: Voters) -> Result<Nodes> {
    Nodes::of_kinds(kinds, HEAP, &format!("mixed-{name}"), shape, voters, QUICK)
}

/// `2 Apache Kafka, 1 Ottla`.
fn shown(kinds: &[System]) -> String {
    let count = |kind: System| kinds.iter().filter(|k| **k == kind).count();
    format!("{} Apache Kafka, {} Ottla", count(A), count(O))
}

fn ids(nodes: &Nodes, kind: System) -> Vec<i32> {
    nodes.all.iter().filter(|n| n.system == kind).map(|n| n.id).collect()
}

fn kind(nodes: &Nodes, id: i32) -> System {
    nodes.all.iter().find(|n| n.id == id).expect("a node of this cluster").system
}
