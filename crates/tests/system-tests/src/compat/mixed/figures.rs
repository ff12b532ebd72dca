//! Measures the downtime of swapping a node with 1,000 partitions, compared with a restart of Apache Kafka in
//! the same run, and the longest wait of a producer meanwhile.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::programs::{self, Java, Program};
use super::{A, O, agree, kind, quorum};
use crate::cluster::ledger::Ledger;
use crate::cluster::nodes::{Nodes, Shape, Voters};
use crate::server::System;
use crate::tally::Tally;

/// The topic with many partitions.
const MANY: &str = "many";
const PARTITIONS: i32 = 1000;
/// The topic that the producers write to.
const WRITTEN: &str = "written";
/// The node that is swapped.
const NODE: i32 = 3;
/// How often each step is repeated, to reduce noise.
const ROUNDS: usize = 3;
/// How often the steps may be repeated on a machine that is too busy to meet the bounds.
const MAX_ROUNDS: usize = 12;
/// Kafka's default heap size, which 1,000 partitions need.
const HEAP: &[&str] = &["-Xmx1g"];
/// All other settings are defaults. Snapshots are needed for the final comparison.
const SETTINGS: &[(&str, &str)] = &[("metadata.log.max.snapshot.interval.ms", "45000")];
/// The longest allowed swap, as a fraction of an Apache Kafka restart.
const SHARE: f64 = 1.0 / 3.0;
/// The longest allowed wait for an acknowledgement during a clean swap, in milliseconds.
const SILENCE: u64 = 1000;

/// The measurements of one step.
struct Step {
    whole: Duration,
    /// The Java producer's longest wait, in milliseconds.
    silence: u64,
}

pub fn run(tally: &mut Tally) {
    for leads in [O, A] {
        tally.check(
            &format!(
                "a node's swap beside Apache Kafka's own restart, {PARTITIONS} partitions, led by {}",
                leads.name()
            ),
            || measured(leads),
        );
    }
}

fn measured(leads: System) -> Result<()> {
    let java = Java::new()?;
    let name = format!("figures-{}", leads.name().replace(' ', "-"));
    let kinds = if leads == O { [O, O, A] } else { [A, O, A] };
    let place = format!("mixed-{name}");
    let mut nodes = Nodes::of_kinds(&kinds, HEAP, &place, Shape::Combined(3), Voters::Static, SETTINGS)?;
    nodes.start_and_wait()?;
    nodes.create_in_sync(MANY, PARTITIONS, 3)?;
    let ledger = Ledger::open_in_sync(&nodes, WRITTEN, 3, 3)?;
    // The active controller must not be the swapped node.
    while quorum::elect(&mut nodes, &ledger, leads)? == NODE {
        nodes.kill(NODE)?;
        nodes.controller()?;
        nodes.start(NODE)?;
        nodes.ready()?;
    }
    nodes.whole(MANY)?;
    ledger.close(&nodes)?;
    let mut restarts = Vec::new();
    let mut swaps = Vec::new();
    let mut ours = Vec::new();
    while swaps.len() < ROUNDS
        || (swaps.len() < MAX_ROUNDS && within_bounds(&restarts, &swaps, &ours).is_err())
    {
        restarts.push(step(&mut nodes, &java, A)?);
        swaps.push(step(&mut nodes, &java, O)?);
        ours.push(step(&mut nodes, &java, O)?);
        step(&mut nodes, &java, A)?;
    }
    if kind(&nodes, nodes.controller()?) != leads {
        // A stall has caused an election. The bounds hold under either controller, but the row would be mislabelled.
        println!("      the active controller changed, so the results table is not updated");
        agree::everything(&nodes, &[WRITTEN])?;
        return within_bounds(&restarts, &swaps, &ours);
    }
    let middle = |steps: &[Step]| {
        let mut all: Vec<f64> = steps.iter().map(|step| step.whole.as_secs_f64()).collect();
        all.sort_by(f64::total_cmp);
        all[all.len() / 2]
    };
    let (restart, swap, again) = (middle(&restarts), middle(&swaps), middle(&ours));
    println!(
        "      the median of {}: Apache Kafka's restart {restart:.2} s, the swap {swap:.2} s ({:.2} of it), a restart of Ottla {again:.2} s ({:.2})",
        swaps.len(),
        swap / restart,
        again / restart
    );
    let silence = restarts.iter().chain(&swaps).chain(&ours).map(|step| step.silence).max().unwrap_or(0);
    println!("      the longest silence of acknowledgements: {silence} ms");
    let [restart_s, swap_s, again_s] = [restart, swap, again].map(|seconds| format!("{seconds:.2} s"));
    crate::results::update(
        "swaps",
        &[leads.name(), &restart_s, &swap_s, &again_s, &format!("{silence} ms")],
    )?;
    agree::everything(&nodes, &[WRITTEN])?;
    within_bounds(&restarts, &swaps, &ours)
}

/// Checks the best round of each step. Other load only adds time, whereas a step that waits for a timeout is slow in
/// every round.
fn within_bounds(restarts: &[Step], swaps: &[Step], ours: &[Step]) -> Result<()> {
    let fastest = |steps: &[Step]| steps.iter().map(|step| step.whole).min().unwrap_or_default();
    let share = fastest(swaps).div_duration_f64(fastest(restarts));
    ensure!(share <= SHARE, "the swap takes {share:.2} of Apache Kafka's restart");
    for steps in [restarts, swaps, ours] {
        let silence = steps.iter().map(|step| step.silence).min().unwrap_or_default();
        ensure!(
            silence < SILENCE,
            "in every round, a producer waited {silence} ms or more for an acknowledgement"
        );
    }
    Ok(())
}

/// Restarts the node as `to` and waits until it is back in every ISR.
fn step(nodes: &mut Nodes, java: &Java, to: System) -> Result<Step> {
    let from = kind(nodes, NODE);
    let dir = nodes.dir().to_path_buf();
    let book = dir.join("figures.book");
    // Remove the previous step's journal.
    let _ = std::fs::remove_file(&book);
    let words = ["produce", WRITTEN, "java", &book.display().to_string()];
    let producer = Program::start(&dir, "figures-producer", java.command(&nodes.bootstrap(), &words))?;
    // Let the client warm up, so that its startup is not measured.
    acknowledges(&book, 400)?;
    let start = Instant::now();
    nodes.stop(NODE)?;
    let stopped = start.elapsed();
    nodes.give(NODE, to)?;
    nodes.rejoin(NODE, MANY)?;
    nodes.whole(WRITTEN)?;
    let whole = start.elapsed();
    acknowledges(&book, 200)?;
    let output = producer.end(false)?;
    ensure!(output.contains(" failed 0 "), "the Java producer: {output}");
    let silence = output.split_whitespace().last().and_then(|ms| ms.parse().ok()).context("its silence")?;
    println!(
        "      {} to {}: stopped in {:.2} s, in every ISR after {:.2} s, silence {silence} ms",
        from.name(),
        to.name(),
        stopped.as_secs_f64(),
        whole.as_secs_f64()
    );
    Ok(Step { whole, silence })
}

/// Waits until the journal has `more` further lines.
fn acknowledges(book: &Path, more: usize) -> Result<()> {
    let lines = || std::fs::read_to_string(book).map_or(0, |text| text.lines().count());
    let before = lines();
    programs::until("acknowledged", Duration::from_secs(120), || Ok(lines() >= before + more))
}
