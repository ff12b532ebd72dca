//! `cargo xtask bench`: compares Ottla's throughput, latency and resource usage with a warmed-up Apache Kafka
//! in the same run. The load comes from a light client and from the performance tools of Apache Kafka and
//! librdkafka. Results are printed with their ratios and saved as JSON in `target/bench/`.

mod cache;
mod cluster;
mod compaction;
mod floor;
mod groups;
mod growth;
mod http;
mod iceberg;
mod load;
mod method;
mod paired;
mod recovery;
mod registry;
mod report;
mod scale;
mod security;
mod share;
mod silence;
mod still;
mod tables;
mod tiered;
mod tools;

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use crate::machine::{self, Need};
use crate::peers;
use crate::server::{self, Server, Site, System};
use load::{Load, Target};
use method::Options;
use report::{Figures, Report};

pub use floor::serve as serve_floor;
pub use security::storm::echo as serve_echo;

const USAGE: &str = "\
usage: cargo xtask bench [--quick] [--only PART] [--against apache|ottla] [--program FILE] [--write]

  --quick          smoke test with a tenth of the records and partitions; results are not representative
  --only PART      run one part: start, load, floor, partitions, cluster, compaction, security, share, groups (or its
                   halves group-joins and group-kills) or tools; paired, growth, tiered, registry, http, iceberg, silence,
                   recovery and scale run only with this option
  --program FILE   measure this ottla binary instead of building one
  --write          write the results to docs/results/tables.md

with --only paired, growth, tiered, registry, http, iceberg, silence or recovery:
  --rows NAME,...  run these rows; an unknown name lists all
  --runs N         the runs of each side (5 for paired and registry, otherwise 3)

with --only paired:
  --seconds S      the length of a run (10)
  --warm S         the longest warm-up of an Apache Kafka cluster (600)
  --baseline FILE  also compare with this ottla binary; with --against ottla, only with it
";

const PARTS: [&str; 19] = [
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
    "paired",
    "growth",
    "tiered",
    "registry",
    "http",
    "iceberg",
    "silence",
    "recovery",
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
    let mut options = Options::default();
    let mut words = words.iter();
    while let Some(word) = words.next() {
        match *word {
            "--quick" => (scale, options.quick) = (QUICK, true),
            "--write" => options.write = true,
            "--seconds" => options.seconds = Some(seconds(word, words.next().context(USAGE)?)?),
            "--warm" => options.warm = Some(seconds(word, words.next().context(USAGE)?)?),
            "--runs" => {
                let runs = words.next().context(USAGE)?.parse().ok().filter(|runs| *runs > 0);
                options.runs = Some(runs.context("--runs needs a whole number above 0")?);
            }
            "--rows" => options.rows.extend(words.next().context(USAGE)?.split(',').map(str::to_owned)),
            "--baseline" => {
                let file = words.next().context(USAGE)?;
                options.baseline =
                    Some(std::fs::canonicalize(file).with_context(|| format!("no program {file}"))?);
            }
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
        !(options.quick && options.write),
        "--write cannot be combined with --quick, whose results are not representative"
    );
    let (is_paired, has_rows) = (
        only == Some("paired"),
        matches!(
            only,
            Some("paired" | "growth" | "tiered" | "registry" | "http" | "iceberg" | "silence" | "recovery")
        ),
    );
    ensure!(
        is_paired || (options.seconds.is_none() && options.warm.is_none() && options.baseline.is_none()),
        "--seconds, --warm and --baseline need --only paired"
    );
    ensure!(
        has_rows || (options.runs.is_none() && options.rows.is_empty()),
        "--runs and --rows need --only paired, growth, tiered, registry, http, iceberg, silence or recovery"
    );
    ensure!(
        systems.len() == 2 || only != Some("tiered"),
        "--only tiered measures both systems; omit --against"
    );
    if has_rows {
        ensure!(
            systems.contains(&System::Ottla),
            "paired, growth, registry, http, iceberg, silence and recovery always measure Ottla; omit --against apache"
        );
        server::build()?;
        let mut report = Report::default();
        match only {
            Some("tiered") => tiered::measure(&load_tools(scale)?, &options, &mut report.paired)?,
            Some("paired") => paired::measure(&load_tools(scale)?, &systems, &options, &mut report.paired)?,
            Some("registry") => registry::measure(&options, &mut report.paired)?,
            Some("http") => http::measure(&options, &mut report.paired)?,
            Some("iceberg") => iceberg::measure(&options, &mut report.paired)?,
            Some("silence") => silence::measure(&options, &mut report.paired)?,
            Some("recovery") => recovery::measure(&options, &mut report.paired)?,
            _ => growth::measure(&options, &mut report.paired)?,
        }
        println!();
        method::print(&report.paired.comparisons);
        report.save(scale)?;
        ensure!(report.paired.failed.is_empty(), "these rows failed: {}", report.paired.failed.join(", "));
        return Ok(());
    }
    let load = load_tools(scale)?;
    let wanted = |part: &str| only.is_none_or(|only| only == part);
    // The share group benchmark uses Ottla's consumers against both systems.
    if systems.contains(&System::Ottla) || wanted("share") {
        server::build()?;
    }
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
    if options.write {
        tables::write(&report)?;
    }
    report.save(scale)
}

fn seconds(flag: &str, value: &str) -> Result<Duration> {
    let seconds = value.parse().ok().and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    seconds
        .filter(|seconds| !seconds.is_zero())
        .with_context(|| format!("{flag} needs a number of seconds above 0"))
}

/// Installs Apache Kafka and returns its load generator.
fn load_tools(scale: Scale) -> Result<Load> {
    if let Some(need) = machine::lacking(&[Need::Jdk, Need::Maven]).first() {
        bail!("missing prerequisite: {}", need.how());
    }
    Load::new(peers::install()?, scale)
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
