//! The part `silence`: the failover from a node that closes no connection, and that a busy node has none.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::method::{Comparison, Options, Results, Run, Table, compare, interleave};
use crate::cluster::rig::load::{IN_FLIGHT, Template, saturate};
use crate::cluster::rig::{Program, Rig};
use crate::cluster::silence::freeze;
use crate::process::scratch;
use crate::server::System;

/// The threads that compete with the nodes for each core.
const SPINNERS: usize = 8;

/// Runs the selected rows.
pub fn measure(options: &Options, results: &mut Results) -> Result<()> {
    options.check_rows(&["frozen", "busy"])?;
    if options.selects("frozen") {
        results
            .row("frozen", options, || frozen(options.runs.unwrap_or(if options.quick { 1 } else { 3 })))?;
    }
    if options.selects("busy") {
        results.row("busy", options, || busy(Duration::from_secs(if options.quick { 60 } else { 600 })))?;
    }
    Ok(())
}

fn start(system: System) -> Result<Rig> {
    Rig::started(
        &Program::of(system),
        &scratch(&format!("bench-silence-{}", system.name().replace(' ', "-")))?,
        3,
        &[],
    )
}

fn frozen(rounds: usize) -> Result<Vec<Comparison>> {
    let (mut rigs, mut rows) = ([start(System::Apache)?, start(System::Ottla)?], Vec::new());
    for (is_controller, title) in
        [(false, "three nodes, a frozen broker"), (true, "three nodes, a frozen active controller")]
    {
        let mut count = 0;
        let runs = interleave(&[System::Apache.name(), System::Ottla.name()], rounds, |side| {
            // The rounds freeze it at different times between two heartbeats.
            count += 1;
            let stalls = freeze(&mut rigs[side], is_controller, Duration::from_millis(2_000 + count * 330))?;
            let run = Run::default().with("stall where it follows", "s", stalls.followed.as_secs_f64());
            Ok(run.with("stall where it leads", "s", stalls.led.as_secs_f64()))
        })?;
        rows.extend(compare(Table::Apache, title, [&runs[0], &runs[1]], &rounds.to_string()));
    }
    rigs.iter_mut().try_for_each(Rig::check)?;
    Ok(rows)
}

/// Produces at the highest rate while other threads use up the cores. It fails if a node is fenced.
fn busy(time: Duration) -> Result<Vec<Comparison>> {
    let (mut rig, is_done, begin) = (start(System::Ottla)?, AtomicBool::new(false), Instant::now());
    let load = || {
        while begin.elapsed() < time {
            rig.topic("busy", 6, &[])?;
            saturate(&mut rig.producers("busy", 6, 1, &Template::full(100))?, IN_FLIGHT, time / 10, 1 << 30)?;
            rig.delete_topic("busy")?;
        }
        anyhow::Ok(())
    };
    thread::scope(|scope| {
        for _ in 0..SPINNERS * thread::available_parallelism()?.get() {
            scope.spawn(|| {
                while !is_done.load(Ordering::Relaxed) {
                    std::hint::spin_loop();
                }
            });
        }
        let loaded = load();
        is_done.store(true, Ordering::Relaxed);
        loaded
    })?;
    rig.check()?;
    for node in &rig.nodes {
        let log = node.log();
        ensure!(
            !log.contains("early fencing of") && !log.contains("has been fenced"),
            "see the log of node {}",
            node.id
        );
    }
    println!("   no node was fenced in {} s", time.as_secs());
    Ok(Vec::new())
}
