//! The basic set of `cargo xtask it`: processes, directories, scripts, messages and malformed network input. The
//! groups run against the release tree that `dist` lays out, and need no outside program.

mod batches;
mod dev;
pub mod dev_cluster;
pub mod directories;
mod frames;
mod misuse;
pub mod ops;
mod platform;
pub mod recovery;
mod released;
mod schema_commands;
pub mod scripts;
mod start;
mod storage;
mod tier_repair;
pub mod tier_tools;

use anyhow::{Result, bail};

use crate::commands::{Background, LIMIT, config, contents, own_config, run_command, run_ok, script};
use crate::process::{self, scratch};
use crate::programs::expect_failure;
use crate::server::{Server, Site, System, no_panic};
use crate::tally::Tally;
use crate::{batch, cluster, dist};

/// The name of a group, and the function that runs its checks.
pub type Group = (&'static str, fn(&mut Tally) -> Result<()>);

pub const GROUPS: &[Group] = &[
    ("storage", storage::run),
    ("start", start::run),
    ("scripts", scripts::run),
    ("dev", dev::run),
    ("tier-tools", tier_tools::run),
    ("schema-commands", schema_commands::run),
    ("platform", platform::run),
    ("recovery", recovery::run),
    ("released", released::run),
    ("directories", directories::run),
    ("misuse", misuse::run),
    ("ops", ops::run),
    ("frames", |tally| on_a_node(tally, System::Ottla, "frames", frames::run)),
    ("batches", |tally| on_a_node(tally, System::Ottla, "batches", batches::run)),
];

/// Runs every group.
pub fn run_all() -> Result<()> {
    dist::lay_out()?;
    let mut tally = Tally::new("it");
    for group in GROUPS {
        run_group(&mut tally, group);
    }
    tally.close()
}

/// Runs one group. An error outside its checks counts as one failure.
pub fn run_group(tally: &mut Tally, (name, run): &Group) {
    println!("-- {name}");
    if let Err(error) = run(tally) {
        tally.note(&format!("{name}: the group as a whole"), Err(error));
    }
}

/// Sends the malformed input to Apache Kafka, to prove that those groups expect Kafka's own behavior.
pub fn prove_on_apache(tally: &mut Tally) -> Result<()> {
    on_a_node(tally, System::Apache, "frames-apache", frames::run)?;
    on_a_node(tally, System::Apache, "batches-apache", batches::run)
}

fn on_a_node(
    tally: &mut Tally,
    system: System,
    name: &str,
    group: fn(&mut Tally, &mut Server) -> Result<()>,
) -> Result<()> {
    let site = Site::fresh(&format!("it-{name}"))?.with("message.max.bytes", "8000000");
    let mut server = Server::start(system, &site)?;
    group(tally, &mut server)?;
    let alive = server.alive();
    tally.note("the node is still running", if alive { Ok(()) } else { bail_dead(&server) });
    tally.note("no panic in its log", no_panic(&server.log()));
    Ok(())
}

fn bail_dead(server: &Server) -> Result<()> {
    bail!("the node exited; its last log lines:\n{}", process::last_lines(&server.log(), 15))
}
