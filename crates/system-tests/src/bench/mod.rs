//! `cargo xtask bench`: compares Ottla's throughput, latency and resource usage with a warmed-up Apache Kafka
//! in the same run. The load comes from the performance tools of Apache Kafka and librdkafka. Results are
//! printed with their ratios and saved as JSON in `target/bench/`.

mod cache;
mod cluster;
mod compaction;
mod floor;
mod groups;
mod load;
mod report;
mod scale;
mod security;
mod share;
mod still;
mod tables;
mod tools;

use anyhow::{Context, Result, bail, ensure};

use crate::machine::{self, Need};
use crate::peers;
use crate::server::{self, Server, Site, System};
use load::{Load, Target};
use report::{Figures, Report};

pub use floor::serve as serve_floor;
pub use security::storm::echo as serve_echo;

const USAGE: &str = "\
usage: cargo xtask bench [--quick] [--only start|load|floor|partitions|cluster|compaction|security|share|groups|tools|scale] [--against apache|ottla] [--program FILE] [--write]

  --quick      smoke test with a tenth of the records and partitions; results are not representative
  --only PART  run one part; group-joins and group-kills are the two halves of groups
  --program    measure this ottla binary instead of building one, to compare before and after a change
  --write      write the results to docs/results/tables.md
";

const PARTS: [&str; 11] = [
    "start",
    "load",
    "floor",
    "partitions",
    "cluster",
    "compaction",
    "security",
    "share",
    "groups",
    "tools",
    "scale",
];

/// The workload size.
#[derive(Clone, Copy)]
pub struct Scale {
    /// The number of 100-byte warm-up records; a third as many are sent at 1 KiB.
    pub warm: u64,
    /// The number of measured 100-byte records; half as many are sent at 1 KiB.
    pub records: u64,
    /// The number of records in the end-to-end latency test.
    pub latency: u64,
    pub partitions: u64,
    /// The duration of idle measurements, in seconds.
    pub idle: u64,
}

const FULL: Scale =
    Scale { warm: 3_000_000, records: 3_000_000, latency: 5_000, partitions: 10_000, idle: 20 };
const QUICK: Scale = Scale { warm: 300_000, records: 300_000, latency: 500, partitions: 1_000, idle: 5 };

/// Runs the benchmark.
pub fn run(words: &[&str]) -> Result<()> {
    let (mut scale, mut only, mut systems) = (FULL, None, vec![System::Apache, System::Ottla]);
    let (mut quick, mut write) = (false, false);
    let mut words = words.iter();
    while let Some(word) = words.next() {
        match *word {
            "--quick" => (scale, quick) = (QUICK, true),
            "--write" => write = true,
            "--program" => {
                server::take_program(words.next().context(USAGE)?)?;
            }
            "--only" => only = Some(*words.next().context(USAGE)?),
            "--against" => systems = vec![System::parse(words.next().context(USAGE)?)?],
            other => bail!("bench: unknown argument '{other}'\n\n{USAGE}"),
        }
    }
    let half = only.filter(|part| groups::PARTS.contains(part));
    ensure!(half.is_some() || only.is_none_or(|part| PARTS.contains(&part)), "{USAGE}");
    ensure!(
        !(quick && write),
        "--write cannot be combined with --quick, whose results are not representative"
    );
    let lacking = machine::lacking(&[Need::Jdk, Need::Maven]);
    if let Some(need) = lacking.first() {
        bail!("missing prerequisite: {}", need.how());
    }
    let jars = peers::install()?;
    let wanted = |part: &str| only.is_none_or(|only| only == part);
    // The share group benchmark uses Ottla's consumers against both systems.
    if systems.contains(&System::Ottla) || wanted("share") {
        server::build()?;
    }
    let load = Load::new(jars, scale)?;
    let mut report = Report::default();
    let both = systems.len() == 2;
    let segments = if wanted("compaction") { Some(compaction::segments(&load, scale)?) } else { None };
    for system in systems {
        println!("-- {}", system.name());
        let mut figures = Figures::default();
        if wanted("start") {
            still::start(system, scale, &mut figures)?;
        }
        if wanted("load") {
            loaded(system, &load, &mut figures)?;
        }
        if wanted("partitions") {
            still::partitions(system, &load, scale, &mut figures)?;
        }
        if wanted("cluster") {
            cluster::measure(system, &load, &mut figures)?;
        }
        if let Some(segments) = &segments {
            compaction::measure(system, &load, segments, &mut figures)?;
        }
        if wanted("security") {
            security::measure(system, &load, &mut figures)?;
        }
        if wanted("share") {
            share::measure(system, &load, &mut figures)?;
        }
        if wanted("groups") || half.is_some() {
            groups::measure(system, scale, half, &mut figures)?;
        }
        // This part is slow, so it runs only on request.
        if only == Some("scale") {
            scale::measure(system, scale, &mut figures)?;
        }
        report.put(system, figures);
    }
    ensure!(both || only != Some("tools"), "--only tools measures both systems; omit --against");
    if wanted("tools") && both {
        tools::measure(&load, &mut report)?;
    }
    if wanted("floor") || wanted("load") {
        println!("-- baseline loop of recv, pwritev and send");
        report.floor(floor::measure(&load)?);
    }
    report.print();
    if write {
        tables::write(&report)?;
    }
    report.save(scale)
}

/// Runs all single-node load benchmarks against one running node.
fn loaded(system: System, load: &Load, figures: &mut Figures) -> Result<()> {
    let site = Site::fresh(&format!("bench-{system:?}").to_lowercase())?;
    let server = Server::start(system, &site)?;
    let target = Target::one(&server);
    load.warm(&target)?;
    for acks in ["1", "all"] {
        for (size, part) in [(100, 1), (1024, 2)] {
            let records = load.scale.records / part;
            let topic = load.produce(&target, size, records, acks, figures)?;
            if acks == "all" {
                load.consume(&target, &topic, size, records, figures)?;
            }
        }
    }
    load.latency(&target, figures)?;
    load.foreign_producer(&target, &["1", "-1"], figures)?;
    figures.put("RSS after load", "MiB", target.resident_mib()?);
    server.stop().map(drop)
}
