//! The part `iceberg`: the cost of writing topics to Iceberg tables, beside Iceberg's sink for Kafka Connect.

mod events;
mod sink;

use std::path::PathBuf;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde_json::Value;

use super::method::{self, Comparison, Options, Results, Run, Table, compare, interleave};
use crate::cluster::rig::Rig;
use crate::cluster::rig::load::{Template, paced};
use crate::process::{self, scratch};
use crate::registry::cluster;
use crate::registry::http::Api;
use crate::server::{binary, peak_mib};
use crate::table_readers::LIMIT;
use events::{Events, Format};
use sink::Sink;

const TOPIC: &str = "events";
const PARTITIONS: i32 = 4;
const COMMIT_INTERVAL_MS: &str = "5000";
const TABLE: (&str, &str) = ("ottla.iceberg.mode", "auto");
const USUAL: Events = Events { format: Format::Avro, count: 1_000_000, columns: 10, days: 1, keys: 0 };

type Row<'a> = &'a dyn Fn() -> Result<Vec<Comparison>>;

/// Runs the selected rows.
pub fn measure(options: &Options, results: &mut Results) -> Result<()> {
    let rounds = options.runs.unwrap_or(if options.quick { 1 } else { 3 });
    let usual = Events { count: USUAL.count / if options.quick { 10 } else { 1 }, ..USUAL };
    let against_usual = |title, events, tables| contrast(title, [(usual, 1), (events, tables)], rounds);
    let rows: [(&str, Row<'_>); 7] = [
        ("avro", &|| beside_sink("Avro", usual, rounds)),
        ("json", &|| beside_sink("JSON", Events { format: Format::Json, ..usual }, rounds)),
        ("columns", &|| {
            against_usual("300 columns", Events { columns: 300, count: usual.count / 10, ..usual }, 1)
        }),
        ("tables", &|| against_usual("100 tables", usual, 100)),
        ("year", &|| against_usual("365 days", Events { days: 365, ..usual }, 1)),
        ("upserts", &|| against_usual("upserts", Events { keys: usual.count as u64 / 2, ..usual }, 1)),
        ("producer", &|| producer(rounds)),
    ];
    options.check_rows(&rows.map(|(name, _)| name))?;
    for (name, row) in rows.into_iter().filter(|(name, _)| options.selects(name)) {
        results.row(name, options, row)?;
    }
    ["node", "sink"].iter().try_for_each(|name| scratch(&format!("bench-iceberg-{name}")).map(drop))
}

/// A new node with a registry and a warehouse.
struct Node {
    rig: Rig,
    registry: Api,
    dir: PathBuf,
}

impl Node {
    fn start(name: &str) -> Result<Node> {
        let (mut rig, registry) = cluster::rig(&format!("bench-iceberg-{name}"), 1)?;
        let dir = rig.nodes[0].data().with_file_name("warehouse");
        std::fs::create_dir_all(&dir)?;
        rig.nodes[0].set("ottla.iceberg.warehouse", format!("file://{}", dir.display()));
        rig.nodes[0].set("ottla.iceberg.default.commit.interval.ms", COMMIT_INTERVAL_MS);
        rig.nodes[0].set("log.retention.ms", -1);
        // The sink commits with transactions.
        rig.nodes[0].set("transaction.state.log.replication.factor", 1);
        rig.nodes[0].set("transaction.state.log.min.isr", 1);
        rig.start()?;
        Ok(Node { rig, registry, dir })
    }

    fn bootstrap(&self) -> String {
        format!("127.0.0.1:{}", self.rig.node(1).port)
    }

    /// Spreads the batches over the topics and their partitions.
    fn produce(&self, topics: &[String], batches: &[Vec<u8>]) -> Result<()> {
        let mut client = self.rig.node(1).client()?;
        batches.iter().enumerate().try_for_each(|(index, batch)| {
            let partition = (index / topics.len()) as i32 % PARTITIONS;
            client.produce(&topics[index % topics.len()], &[partition], batch).map(drop)
        })
    }

    /// Waits until the table has all records of its topic, and returns the number of its rows.
    fn flush(&self, topic: &str) -> Result<u64> {
        let mut command = Command::new(binary());
        command.args(["table", "flush", topic, "-o", "json", "-b", &self.bootstrap()]);
        let status: Value = serde_json::from_str(&process::checked(&mut command, LIMIT)?)?;
        Ok(status["rows"].as_u64().unwrap_or(0))
    }
}

fn run_of(events: Events, seconds: f64, pid: u32) -> Result<Run> {
    Ok(Run::default().with("records per core", "1/s", events.count as f64 / seconds).with(
        "peak RSS",
        "MiB",
        peak_mib(pid)?,
    ))
}

/// Measures a whole new node, which also receives the records and serves them to its tables.
fn write_tables(events: Events, batches: &[Vec<u8>], tables: usize) -> Result<Run> {
    let mut node = Node::start("node")?;
    let topics: Vec<String> = (0..tables).map(|index| format!("{TOPIC}-{index}")).collect();
    let policy = if events.keys > 0 { "compact" } else { "delete" };
    for topic in &topics {
        let id = node.registry.register_body(&format!("{topic}-value"), &events.registration())?;
        ensure!(id == 1, "the batches name schema 1, but it has the ID {id}");
        node.rig.topic(topic, PARTITIONS, &[TABLE, ("cleanup.policy", policy)])?;
        node.flush(topic)?;
    }
    let pid = node.rig.node(1).pid()?;
    let (rows, cost) = method::measure(&[pid], || {
        node.produce(&topics, batches)?;
        topics.iter().map(|topic| node.flush(topic)).sum::<Result<u64>>()
    })?;
    let expected = if events.keys > 0 { events.keys / 2 } else { events.count as u64 }..=events.count as u64;
    ensure!(expected.contains(&rows), "the tables have {rows} rows for {} records", events.count);
    node.rig.check()?;
    run_of(events, cost.broker, pid)
}

/// The sink's side counts only its warm JVM, without the JIT compiler and without its broker.
fn beside_sink(title: &str, events: Events, rounds: usize) -> Result<Vec<Comparison>> {
    let (node, batches) = (Node::start("sink")?, events.batches(1)?);
    node.rig.topic(TOPIC, PARTITIONS, &[])?;
    node.rig.topic("control-iceberg", 1, &[])?;
    let sink = Sink::start(&node.dir, &node.bootstrap(), events)?;
    let mut written = 0;
    let mut write_sink = || {
        written += events.count;
        let ((), cost) = method::measure(&[sink.process.id()], || {
            node.produce(&[TOPIC.to_owned()], &batches)?;
            let start = Instant::now();
            while sink.rows().ok() < Some(written) {
                ensure!(start.elapsed() < LIMIT, "the sink's table has {:?} of {written} rows", sink.rows());
                sleep(Duration::from_millis(100));
            }
            Ok(())
        })?;
        run_of(events, cost.broker, sink.process.id())
    };
    (0..2).try_for_each(|_| write_sink().map(drop))?;
    let runs = interleave(&["sink", "Ottla"], rounds, |side| {
        if side == 0 { write_sink() } else { write_tables(events, &batches, 1) }
    })?;
    let title = format!("Iceberg from {title}, Connect's sink and Ottla");
    Ok(compare(Table::Contrast, &title, [&runs[0], &runs[1]], &rounds.to_string()))
}

fn contrast(title: &str, sides: [(Events, usize); 2], rounds: usize) -> Result<Vec<Comparison>> {
    let batches = [sides[0].0.batches(1)?, sides[1].0.batches(1)?];
    let runs = interleave(&["usual", title], rounds, |side| {
        write_tables(sides[side].0, &batches[side], sides[side].1)
    })?;
    let title = format!("Iceberg, {title} against the usual load");
    Ok(compare(Table::Contrast, &title, [&runs[0], &runs[1]], &rounds.to_string()))
}

/// Measures the latency of 10,000 records of 200 bytes per second. A run has two commits.
fn producer(rounds: usize) -> Result<Vec<Comparison>> {
    let (mut node, topics) = (Node::start("node")?, ["plain", "table"]);
    node.rig.topic(topics[0], 1, &[])?;
    node.rig.topic(topics[1], 1, &[TABLE])?;
    let runs = interleave(&topics, rounds, |side| {
        node.flush(topics[1])?;
        let mut producers = node.rig.producers(topics[side], 1, 1, &Template::of(1, 200))?;
        let latencies = paced(&mut producers[0], None, 200, 10_000, Duration::from_secs(11))?;
        Ok(Run::default().with_latency("", &[50.0, 99.0], latencies))
    })?;
    node.rig.check()?;
    let method = format!("{rounds} × 11 s");
    Ok(compare(
        Table::Contrast,
        "produce to a topic with a table against one without",
        [&runs[0], &runs[1]],
        &method,
    ))
}
