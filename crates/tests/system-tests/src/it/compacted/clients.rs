//! `compaction-clients`: seven client libraries read a compacted log with gaps, an empty batch, tombstones
//! and transactions. Each must see every remaining record once, in order, and reach the log end offset.

use std::collections::{BTreeMap, HashSet};
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use super::{TIMEOUT, quick};
use crate::clients::{go, node, python};
use crate::it::compaction;
use crate::machine::Need;
use crate::peers;
use crate::process;
use crate::server::{Server, Site, System};
use crate::tally::Tally;

pub const NEEDS: &[Need] =
    &[Need::Jdk, Need::Maven, Need::OlderPython, Need::Python, Need::Node, Need::Go, Need::Kcat];

/// A topic with an empty batch, which compaction keeps for a producer's last sequence number.
const TOPIC: &str = "compacted";
/// A topic without empty batches, on which kafka-go panics with any broker (segmentio/kafka-go#874).
const WITHOUT_EMPTY: &str = "compacted-without-empty-batches";

/// A library's name and the command of its reader.
type Reader = (&'static str, fn() -> Result<Command>);

const READERS: &[Reader] = &[
    ("Java", java),
    ("librdkafka", librdkafka),
    ("kafka-python", kafka_python),
    ("kafkajs", kafkajs),
    ("franz-go", || in_go("franz-go")),
    ("sarama", || in_go("sarama")),
];
const READERS_WITHOUT_EMPTY: &[Reader] = &[("kafka-go", || in_go("kafka-go"))];

pub fn run(tally: &mut Tally, system: System) {
    let ended = all(tally, system);
    tally.note("compaction-clients: the log is compacted, and the node keeps running", ended);
}

fn all(tally: &mut Tally, system: System) -> Result<()> {
    let site = quick(Site::fresh(&format!("it-compaction-clients-{system:?}"))?);
    let mut server = Server::start(system, &site)?;
    read(tally, system, &site, TOPIC, &[], READERS)?;
    read(tally, system, &site, WITHOUT_EMPTY, &["farewell"], READERS_WITHOUT_EMPTY)?;
    server.ensure_healthy()
}

/// Writes a topic, waits until it is compacted, and lets each of the readers read it.
fn read(
    tally: &mut Tally,
    system: System,
    site: &Site,
    topic: &str,
    words: &[&str],
    readers: &[Reader],
) -> Result<()> {
    compaction::create(system, site, topic, &["cleanup.policy=compact"])?;
    let written = process::checked(writer()?.args([&site.bootstrap(), topic]).args(words), TIMEOUT)?;
    let left = compacted(site, topic, &written)?;
    let (last, _) = left.last().context("nothing is left")?;
    let end = (last + 1).to_string();
    let expected: String = left.iter().map(|(_, line)| format!("{line}\n")).collect();
    let expected = format!("{expected}position {end}\n");
    for (name, program) in readers {
        tally.check(&format!("{name} reads a compacted log completely, once and in order"), || {
            let read = process::checked(program()?.args([&site.bootstrap(), topic, &end]), TIMEOUT)?;
            same(&read, &expected)
        });
    }
    Ok(())
}

/// Waits until only the newest record of each key is left below the active segment. Returns the offsets and
/// lines of all remaining records.
fn compacted<'a>(site: &Site, topic: &str, written: &'a str) -> Result<Vec<(i64, &'a str)>> {
    let mut book = Vec::new();
    for line in written.lines() {
        let (offset, rest) = line.split_once('\t').with_context(|| format!("the writer says '{line}'"))?;
        let key = rest.split('\t').next().unwrap_or_default();
        book.push((offset.parse::<i64>()?, key, line));
    }
    let started = Instant::now();
    loop {
        let active = active_segment(site, topic)?;
        let below = book.iter().filter(|(offset, ..)| *offset < active);
        let newest: BTreeMap<&str, i64> = below.map(|(offset, key, _)| (*key, *offset)).collect();
        let newest: HashSet<i64> = newest.into_values().collect();
        let is_left = |offset: &i64| *offset >= active || newest.contains(offset);
        let left: Vec<(i64, &str)> = book
            .iter()
            .filter(|(offset, ..)| is_left(offset))
            .map(|(offset, _, line)| (*offset, *line))
            .collect();
        let found = compaction::records(site, topic)?;
        if found.iter().map(|record| record.0).eq(left.iter().map(|record| record.0)) {
            ensure!(left.len() < book.len() / 2, "of {} records {} are left", book.len(), left.len());
            return Ok(left);
        }
        ensure!(
            started.elapsed() < TIMEOUT,
            "{} records are there, {} should be left of {}",
            found.len(),
            left.len(),
            book.len()
        );
        std::thread::sleep(Duration::from_millis(200));
    }
}

/// Returns the base offset of the active segment.
fn active_segment(site: &Site, topic: &str) -> Result<i64> {
    let dir = site.data().join(format!("{topic}-0"));
    let files = fs::read_dir(&dir).with_context(|| dir.display().to_string())?.flatten();
    let base = |name: String| name.strip_suffix(".log")?.parse::<i64>().ok();
    files.filter_map(|file| base(file.file_name().into_string().ok()?)).max().context("no segment")
}

fn same(read: &str, expected: &str) -> Result<()> {
    let (mut read, mut expected) = (read.lines(), expected.lines());
    for at in 1.. {
        match (read.next(), expected.next()) {
            (None, None) => break,
            (read, expected) if read == expected => {}
            (read, expected) => {
                let shown =
                    |line: Option<&str>| line.unwrap_or("nothing").chars().take(60).collect::<String>();
                bail!("line {at}: '{}', not '{}'", shown(read), shown(expected))
            }
        }
    }
    Ok(())
}

// ---- the programs

fn source(name: &str) -> PathBuf {
    process::root().join("crates/tests/system-tests/programs/compacted").join(name)
}

fn in_python(python: PathBuf, script: &str) -> Command {
    let mut command = Command::new(python);
    command.arg("-B").arg(source(script));
    command
}

fn newest_python() -> Result<PathBuf> {
    python::newest_environment(&Need::Python.require()?)
}

fn writer() -> Result<Command> {
    Ok(in_python(newest_python()?, "write.py"))
}

fn librdkafka() -> Result<Command> {
    Ok(in_python(newest_python()?, "librdkafka.py"))
}

fn kafka_python() -> Result<Command> {
    let python = python::older_environment(&Need::OlderPython.require()?)?;
    Ok(in_python(python, "kafka_python.py"))
}

fn kafkajs() -> Result<Command> {
    let mut command = Command::new(Need::Node.require()?);
    command.arg(source("kafkajs.js")).env("NODE_PATH", node::install()?.join("node_modules"));
    Ok(command)
}

fn java() -> Result<Command> {
    let jars = peers::client_jars(peers::VERSION)?;
    let mut command = Command::new(jars.java());
    command.args(["-Xmx192M", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "-cp", &jars.class_path()]);
    command.arg(source("Read.java"));
    Ok(command)
}

fn in_go(library: &str) -> Result<Command> {
    let mut command = Command::new(go::program(&source("go"), "test-compacted")?);
    command.arg(library);
    Ok(command)
}
