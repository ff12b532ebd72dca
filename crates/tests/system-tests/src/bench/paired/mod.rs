//! The part `paired`: Ottla and a warm Apache Kafka (or another Ottla binary) run side by side, and a light
//! client loads them in turn. See [`super::method`] for the statistics.

mod alone;
mod rows;
mod traffic;

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use anyhow::Result;

use super::load::Load;
use super::method::{self, Comparison, Options, Results, Run, Table, compare, interleave};
use crate::client::Client;
use crate::cluster::rig::load::{IN_FLIGHT, Tail, Template, Work, consume, paced, saturate};
use crate::cluster::rig::{Program, Rig, TIMEOUT, allow_open_files, host};
use crate::process::scratch;
use crate::server::System;

const MIB: u64 = 1 << 20;
/// The partitions of most rows. Each has one producer.
const PARTITIONS: i32 = 3;
/// The records per second of a latency measurement. Five runs of 10 s give 100,000 samples.
const LATENCY_RATE: u32 = 2000;

type Row = fn(&Bench, &mut [Rig]) -> Result<Vec<Comparison>>;

/// Each row with the number of nodes of its clusters, or 0 if it starts its own. Consecutive rows share them.
const ROWS: &[(&str, usize, Row)] = &[
    ("produce-100", 1, |bench, rigs| rows::produce(bench, rigs, 100)),
    ("produce-1k", 1, |bench, rigs| rows::produce(bench, rigs, 1024)),
    ("consume-100", 1, |bench, rigs| rows::consume_cached(bench, rigs, 100)),
    ("consume-1k", 1, |bench, rigs| rows::consume_cached(bench, rigs, 1024)),
    ("latency", 1, |bench, rigs| rows::latency(bench, rigs, false)),
    ("latency-writeback", 1, |bench, rigs| rows::latency(bench, rigs, true)),
    ("compressed", 1, rows::compressed),
    ("connections", 1, rows::connections),
    ("fsync", 1, rows::fsync),
    ("catch-up", 1, rows::catch_up),
    ("partitions", 1, rows::partitions),
    ("java-100", 1, |bench, rigs| rows::java(bench, rigs, 100)),
    ("java-1k", 1, |bench, rigs| rows::java(bench, rigs, 1024)),
    ("rdkafka-100", 1, |bench, rigs| rows::rdkafka(bench, rigs, 100)),
    ("rdkafka-1k", 1, |bench, rigs| rows::rdkafka(bench, rigs, 1024)),
    ("uncached", 1, rows::uncached),
    ("replicated-100", 3, |bench, rigs| rows::produce(bench, rigs, 100)),
    ("replicated-1k", 3, |bench, rigs| rows::produce(bench, rigs, 1024)),
    ("replicated-latency", 3, |bench, rigs| rows::latency(bench, rigs, false)),
    ("replicated-rdkafka-1k", 3, |bench, rigs| rows::rdkafka(bench, rigs, 1024)),
    ("commits", 3, rows::commits),
    ("small-16", 3, |bench, rigs| traffic::fixed_rate(bench, rigs, traffic::USUAL)),
    ("small-groups", 3, |bench, rigs| traffic::fixed_rate(bench, rigs, traffic::GROUPS)),
    ("small-transactions", 3, |bench, rigs| traffic::fixed_rate(bench, rigs, traffic::TRANSACTIONS)),
    ("small-highest-rate", 3, |bench, rigs| traffic::highest_rate(bench, rigs)),
    ("small-1000", 3, |bench, rigs| traffic::fixed_rate(bench, rigs, traffic::WIDE)),
    ("small-tls", 0, |bench, _| traffic::secured(bench)),
    ("threads", 0, |bench, _| alone::threads(bench)),
    ("futex", 0, |bench, _| alone::futex(bench)),
    ("frozen", 0, |bench, _| alone::frozen(bench)),
    ("slow-disk", 0, |bench, _| alone::slow_disk(bench)),
];

/// A system that Ottla is compared with, or Ottla itself.
struct Side {
    name: &'static str,
    program: Program,
    /// The table for its comparison with Ottla.
    table: Table,
}

struct Bench<'a> {
    load: &'a Load,
    quick: bool,
    seconds: Duration,
    runs: usize,
    warm: Duration,
    /// Ottla is the last.
    sides: Vec<Side>,
}

/// Runs the selected rows.
pub fn measure(load: &Load, systems: &[System], options: &Options, results: &mut Results) -> Result<()> {
    options.check_rows(&ROWS.iter().map(|(name, _, _)| *name).collect::<Vec<_>>())?;
    allow_open_files(4096)?;
    let mut sides = Vec::new();
    if systems.contains(&System::Apache) {
        sides.push(Side { name: System::Apache.name(), program: Program::Apache, table: Table::Apache });
    }
    if let Some(path) = &options.baseline {
        sides.push(Side { name: "baseline", program: Program::Ottla(path.clone()), table: Table::Baseline });
    }
    sides.push(Side {
        name: System::Ottla.name(),
        program: Program::of(System::Ottla),
        table: Table::Contrast,
    });
    let (seconds, runs, warm) = if options.quick { (1, 1, 1) } else { (10, 5, 600) };
    let bench = Bench {
        load,
        quick: options.quick,
        seconds: options.seconds.unwrap_or(Duration::from_secs(seconds)),
        runs: options.runs.unwrap_or(runs),
        warm: options.warm.unwrap_or(Duration::from_secs(warm)),
        sides,
    };
    println!(
        "-- paired: {} of each side; Apache Kafka is warmed up for at most {:?}",
        bench.method(),
        bench.warm
    );
    let mut rigs: Vec<Rig> = Vec::new();
    for (name, nodes, row) in ROWS.iter().filter(|(name, _, _)| options.selects(name)) {
        if rigs.first().map_or(0, |rig| rig.nodes.len()) != *nodes {
            rigs.clear();
            rigs = bench.start(*nodes)?;
        }
        let succeeded = results.row(name, options, || {
            let comparisons = row(&bench, &mut rigs);
            rigs.iter_mut().try_for_each(Rig::check).and(comparisons)
        })?;
        if !succeeded {
            rigs.clear();
        }
    }
    Ok(())
}

impl Bench<'_> {
    fn method(&self) -> String {
        format!("{} × {} s", self.runs, self.seconds.as_secs_f64())
    }

    /// Starts and warms a cluster for each side.
    fn start(&self, nodes: usize) -> Result<Vec<Rig>> {
        let start = |(index, side): (usize, &Side)| {
            let start = Instant::now();
            let rig =
                Rig::started(&side.program, &scratch(&format!("bench-paired-{nodes}-{index}"))?, nodes, &[])?;
            // Only the JVM compiles while it runs. Each row also begins with a run that is discarded.
            if side.table == Table::Apache {
                warm_up(&rig, self.warm)?;
            }
            println!("-- started {} on {nodes} node(s) in {:.0} s", side.name, start.elapsed().as_secs_f64());
            Ok(rig)
        };
        self.sides.iter().filter(|_| nodes > 0).enumerate().map(start).collect()
    }

    fn prepare_memory(&self, bytes: u64) -> Result<()> {
        if self.quick { Ok(()) } else { self.load.prepare_memory(bytes) }
    }

    /// Gives each side a short run that is discarded, and then interleaves the measured runs.
    fn runs(
        &self,
        sides: &[&str],
        mut run: impl FnMut(usize, Duration) -> Result<Run>,
    ) -> Result<Vec<Vec<Run>>> {
        let mut settled = |side, time| {
            // No run may pay for the writeback of an earlier one.
            host::sync(&crate::process::target())?;
            run(side, time)
        };
        (0..sides.len()).try_for_each(|side| settled(side, self.seconds / 4).map(drop))?;
        interleave(sides, self.runs, |side| settled(side, self.seconds))
    }

    fn names(&self) -> Vec<&'static str> {
        self.sides.iter().map(|side| side.name).collect()
    }

    /// Compares Ottla's runs with those of each other side.
    fn compare(&self, title: &str, runs: &[Vec<Run>], method: &str) -> Vec<Comparison> {
        let (ottla, others) = runs[..self.sides.len()].split_last().expect("Ottla is a side");
        others
            .iter()
            .zip(&self.sides)
            .flat_map(|(other, side)| compare(side.table, title, [other, ottla], method))
            .collect()
    }

    /// Runs a row. `prepare` is called once for each cluster, and its result is passed to that cluster's runs.
    fn row<'r, S>(
        &self,
        title: &str,
        rigs: &'r [Rig],
        prepare: impl FnMut(&'r Rig) -> Result<S>,
        run: impl Fn(&'r Rig, &mut S, Duration) -> Result<Run>,
    ) -> Result<Vec<Comparison>> {
        let mut states = rigs.iter().map(prepare).collect::<Result<Vec<S>>>()?;
        let runs = self.runs(&self.names(), |side, time| run(&rigs[side], &mut states[side], time))?;
        Ok(self.compare(&titled(rigs, title), &runs, &self.method()))
    }
}

fn titled(rigs: &[Rig], title: &str) -> String {
    if rigs[0].nodes.len() > 1 { format!("three nodes, {title}") } else { title.to_owned() }
}

/// Exercises the paths of produce, fetch and waiting fetches, until the JVM's compilers are nearly idle or the time
/// has passed.
fn warm_up(rig: &Rig, time: Duration) -> Result<()> {
    let (start, step) = (Instant::now(), (time / 8).min(Duration::from_secs(1)));
    for size in [100, 1024].into_iter().cycle() {
        let topic = Topic::create(rig, PARTITIONS, &[])?;
        let mut producers = rig.producers(&topic.name, PARTITIONS as usize, 1, &Template::full(size))?;
        let ((), cost) = method::measure(&rig.pids()?, || {
            saturate(&mut producers, IN_FLIGHT, step * 3, 768 * MIB / rig.nodes.len() as u64)?;
            let (mut client, deadline) = (topic.leader()?, Instant::now() + step);
            let ends = client.latest_offsets(&topic.name, &[0])?;
            while consume(&mut client, &topic.name, &ends, deadline)?.requests > 0 {}
            topic.end_to_end(step).map(drop)
        })?;
        let share = cost.compiler / cost.elapsed * 100.0;
        if share < 10.0 || start.elapsed() > time {
            println!("-- at the end of the warm-up, the JVM's compilers use {share:.0}% of a core");
            break;
        }
    }
    Ok(())
}

/// A topic that is deleted, with its files, on drop.
struct Topic<'r> {
    rig: &'r Rig,
    name: String,
    partitions: i32,
}

impl<'r> Topic<'r> {
    fn create(rig: &'r Rig, partitions: i32, configs: &[(&str, &str)]) -> Result<Topic<'r>> {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let name = format!("paired-{}", COUNT.fetch_add(1, Ordering::Relaxed));
        rig.topic(&name, partitions, configs)?;
        Ok(Topic { rig, name, partitions })
    }

    /// Connects to the leader of partition 0.
    fn leader(&self) -> Result<Client> {
        self.rig.node(self.rig.node(1).client()?.partition(&self.name, 0)?.leader).client()
    }

    /// Writes this many bytes in full batches of records of this size.
    fn fill(&self, size: usize, bytes: u64) -> Result<Work> {
        let mut producers =
            self.rig.producers(&self.name, self.partitions as usize, 1, &Template::full(size))?;
        saturate(&mut producers, IN_FLIGHT, TIMEOUT * 10, bytes)
    }

    /// Returns each partition with its latest offset. The cluster must have one node.
    fn ends(&self) -> Result<Vec<(i32, i64)>> {
        self.leader()?.latest_offsets(&self.name, &Vec::from_iter(0..self.partitions))
    }

    /// Returns the latencies from producer to consumer of single 100 B records on partition 0.
    fn end_to_end(&self, time: Duration) -> Result<Vec<f64>> {
        let mut producer =
            self.rig.producers(&self.name, self.partitions as usize, 1, &Template::of(1, 100))?;
        producer.truncate(1);
        // The first write waits until the followers have begun to fetch.
        saturate(&mut producer, 1, Duration::ZERO, 0)?;
        let tail = Tail { client: self.leader()?, topic: &self.name, partition: 0 };
        paced(&mut producer[0], Some(tail), 100, LATENCY_RATE, time)
    }
}

impl Drop for Topic<'_> {
    fn drop(&mut self) {
        if let Err(error) = self.rig.delete_topic(&self.name) {
            println!("warning: failed to delete the topic {}: {error:#}", self.name);
        }
    }
}
