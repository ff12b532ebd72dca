//! A slow disk or client delays only itself, and resources stay bounded.
//!
//! The checks assert order and counts, never a short time: a fault lasts until every probe has completed its
//! requests. Latencies are only printed; `cargo xtask bench --only paired` measures them.

mod disks;
mod limits;
mod probes;
mod reconfigure;

use anyhow::Result;

use crate::cluster::rig::{Program, Rig};
use crate::machine::Need;
use crate::server::System;
use crate::tally::Tally;

pub const NEEDS: &[Need] = &[Need::Mount, Need::Sandbox];

pub fn run(tally: &mut Tally, system: System) {
    tally.check("a listener is added and removed at run time", || reconfigure::listeners(system));
    if system == System::Apache {
        println!(
            "skipped: the other checks expect more than Apache Kafka guarantees, or Ottla's thread names"
        );
        return;
    }
    tally.check("num.network.threads is changed at run time", reconfigure::network_threads);
    tally
        .check("replica fetchers start once there are file descriptors again", reconfigure::replica_fetchers);
    tally.check("a frozen directory delays only its writers: one network thread", || {
        disks::frozen_directory(1)
    });
    tally.check("a frozen directory delays only its writers: three network threads", || {
        disks::frozen_directory(3)
    });
    tally.check(
        "a leader's stalled directory is reported, loses its leaderships and rejoins",
        disks::frozen_leader,
    );
    tally.check("a cold consumer at 100 IOPS delays no other client", disks::cold_consumer);
    tally.check("512 MiB of memory: 10,000 slow consumers and 1,000 unfinished requests", limits::memory);
    tally.check("1,024 open files: 3,000 segments and 40 slow consumers", limits::open_files);
}

fn ottla() -> Program {
    Program::of(System::Ottla)
}

/// Runs a check on a cluster. If a node has exited or panicked, that is reported as the cause of its failure.
fn explained(rig: &mut Rig, check: impl FnOnce(&Rig) -> Result<()>) -> Result<()> {
    match (check(rig), rig.check()) {
        (Err(failure), Err(exit)) => Err(exit.context(format!("{failure:#}"))),
        (outcome, health) => outcome.and(health),
    }
}
