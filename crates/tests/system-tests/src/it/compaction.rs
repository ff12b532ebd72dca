//! Log compaction as consumers see it: the last value of each key is always present, and eventually nothing
//! else is. The dedupe buffer is so small that a log needs several passes.

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::LIMIT;
use super::cluster::wire;
use crate::frame::{self, Bytes};
use crate::machine::Need;
use crate::process;
use crate::programs::until;
use crate::server::{Server, Site, System};
use crate::tally::Tally;

const TABLE: &str = "table";
const SEGMENT_BYTES: u64 = 65_536;
/// The key of records that only roll segments, because the active segment is never compacted.
const FILLER: &str = "filler";
const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];
const OFFSET_COMMIT: i16 = 8;

pub fn run(tally: &mut Tally, system: System) {
    let ended = all(tally, system);
    tally.note("compaction: the node keeps running, without a panic", ended);
}

fn all(tally: &mut Tally, system: System) -> Result<()> {
    let site = Site::fresh(&format!("it-compaction-{system:?}"))?
        .with("log.cleaner.backoff.ms", "100")
        .with("log.cleaner.dedupe.buffer.size", "1100000")
        .with("log.cleaner.io.buffer.load.factor", "0.005")
        .with("log.retention.check.interval.ms", "200")
        .with("log.segment.delete.delay.ms", "100")
        .with("offsets.topic.num.partitions", "1");
    let mut server = Server::start(system, &site)?;
    tally.check(
        "random writes and deletes with compaction and a kill -9 keep the last value of each key",
        || table(system, &site, &mut server),
    );
    tally.check("compact,delete: compacts, and deletes the oldest segments beyond retention.bytes", || {
        both(system, &site)
    });
    if system == System::Ottla {
        tally.check("a group commits 25,000 times: its offsets stay small", || commits(&site));
        tally.check("a log with a corrupt batch is named by doctor, and the others are compacted", || {
            corrupt(&site, &mut server)
        });
    }
    server.ensure_healthy()
}

fn table(system: System, site: &Site, server: &mut Server) -> Result<()> {
    create(system, site, TABLE, &["cleanup.policy=compact", "delete.retention.ms=100"])?;
    let mut random = Random(0x5eed);
    let mut table = BTreeMap::new();
    for (round, codec) in CODECS.iter().enumerate() {
        let mut lines = String::new();
        for write in 0..3_000 {
            let key = format!("key-{}", random.below(500));
            // An empty value is a tombstone.
            let value = match random.below(4) {
                0 => String::new(),
                _ => format!("{round}-{write}-{}", "x".repeat(random.below(100))),
            };
            lines += &format!("{key}\t{value}\n");
            table.insert(key, value);
        }
        write(site, TABLE, codec, &lines)?;
        if round == 2 {
            process::signal(server.pid(), "KILL");
            while server.alive() {
                std::thread::sleep(Duration::from_millis(1));
            }
            *server = Server::start(system, site)?;
        }
        let mut read = BTreeMap::new();
        read.extend(records(site, TABLE)?.into_iter().map(|(_, key, value)| (key, value)));
        // A deleted key may or may not still have its tombstone.
        read.retain(|_, value| !value.is_empty());
        let expected = table.iter().filter(|(_, value)| !value.is_empty());
        ensure!(read.iter().eq(expected), "after {codec}, round {round}: another table than was written");
    }
    table.retain(|_, value| !value.is_empty());
    let started = Instant::now();
    loop {
        write(site, TABLE, "none", &filler(2))?;
        let mut left = records(site, TABLE)?;
        ensure!(left.is_sorted_by(|a, b| a.0 < b.0), "offsets that do not grow");
        left.retain(|(_, key, _)| key != FILLER);
        let count = left.len();
        let read: BTreeMap<String, String> = left.into_iter().map(|(_, key, value)| (key, value)).collect();
        if count == table.len() && read == table {
            return Ok(());
        }
        ensure!(started.elapsed() < LIMIT, "{count} records are left of {} keys", table.len());
        std::thread::sleep(Duration::from_millis(300));
    }
}

fn both(system: System, site: &Site) -> Result<()> {
    let most = 4 * SEGMENT_BYTES;
    create(system, site, "both", &["cleanup.policy=compact,delete", &format!("retention.bytes={most}")])?;
    let keys = 2_000;
    let value = "x".repeat(500);
    // Each key twice, so that there is something to compact too.
    let lines: String = (0..keys * 2).map(|write| format!("{}\t{value}\n", write / 2)).collect();
    write(site, "both", "none", &lines)?;
    let started = Instant::now();
    loop {
        write(site, "both", "none", &filler(1))?;
        let mut left = records(site, "both")?;
        left.retain(|(_, key, _)| key != FILLER);
        let found: Vec<i32> = left.iter().filter_map(|(_, key, _)| key.parse().ok()).collect();
        let first = found.first().copied().unwrap_or(keys);
        // The newest keys must be present exactly once, with no gaps.
        if first > keys / 2 && found.iter().copied().eq(first..keys) {
            return Ok(());
        }
        ensure!(started.elapsed() < LIMIT, "{} records are left, from key {first} on", found.len());
        std::thread::sleep(Duration::from_millis(300));
    }
}

/// Checks that `__consumer_offsets` stays small, although its 100 MiB segments would take a week to fill at
/// this rate.
fn commits(site: &Site) -> Result<()> {
    until("a coordinator", LIMIT, || wire::coordinator(site.port, "steady").map(|_| true))?;
    let mut stream = frame::connect(site.port, LIMIT)?;
    let mut commit = |offset: i64| -> Result<bool> {
        // Version 2: group, generation, member, retention, topics (name, partitions (index, offset, metadata)).
        let body = Bytes::new().string("steady").i32(-1).string("").i64(-1).i32(1).string(TABLE);
        let body = body.i32(1).i32(0).i64(offset).string("what a program notes");
        let answer = frame::ask(&mut stream, &frame::request(OFFSET_COMMIT, 2, 24, false, body), 24)?;
        ensure!(answer.ends_with(&[0, 0]), "OffsetCommit {offset}: {answer:?}");
        Ok(true)
    };
    // The coordinator may still be loading.
    until("a commit that is taken", LIMIT, || commit(0))?;
    for offset in 1..25_000 {
        commit(offset)?;
    }
    let dir = site.data().join("__consumer_offsets-0");
    let started = Instant::now();
    loop {
        let files =
            fs::read_dir(&dir)?.flatten().filter(|file| file.path().extension().is_some_and(|e| e == "log"));
        let bytes: u64 = files.filter_map(|file| file.metadata().ok()).map(|file| file.len()).sum();
        if bytes < 1_100_000 {
            return Ok(());
        }
        ensure!(started.elapsed() < LIMIT, "{bytes} bytes for one offset");
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Corrupts an early batch and only then enables compaction, so that the cleaner runs into it.
fn corrupt(site: &Site, server: &mut Server) -> Result<()> {
    create(System::Ottla, site, "damaged", &[])?;
    create(System::Ottla, site, "whole", &["cleanup.policy=compact"])?;
    write(site, "damaged", "none", &filler(4))?;
    process::signal(server.pid(), "TERM");
    while server.alive() {
        std::thread::sleep(Duration::from_millis(1));
    }
    let first = site.data().join("damaged-0/00000000000000000000.log");
    let mut bytes = fs::read(&first)?;
    bytes[200] ^= 0x40;
    fs::write(&first, bytes)?;
    *server = Server::start(System::Ottla, site)?;
    let mut alter = System::Ottla.program("kafka-configs")?;
    alter.args(["--bootstrap-server", &site.bootstrap(), "--alter", "--topic", "damaged"]);
    process::checked(alter.args(["--add-config", "cleanup.policy=compact"]), LIMIT)?;
    let started = Instant::now();
    loop {
        let mut doctor = System::Ottla.program("doctor")?;
        // Its exit status becomes 1 once the repair has found no other replica.
        let output = process::capture(doctor.args(["-b", &site.bootstrap()]), LIMIT)?.stdout;
        if output.contains("broker 1: damaged-0 is not compacted") {
            break;
        }
        ensure!(started.elapsed() < LIMIT, "doctor says:\n{output}");
        std::thread::sleep(Duration::from_millis(100));
    }
    let started = Instant::now();
    write(site, "whole", "none", &filler(4))?;
    while records(site, "whole")?.len() > 2 * SEGMENT_BYTES as usize / 1_000 {
        ensure!(started.elapsed() < LIMIT, "the other log is not compacted");
        std::thread::sleep(Duration::from_millis(100));
    }
    Ok(())
}

/// A topic of one partition and small segments, compacted as soon as there is anything to compact.
pub(super) fn create(system: System, site: &Site, topic: &str, configs: &[&str]) -> Result<()> {
    let mut command = system.program("kafka-topics")?;
    command.args([
        "--bootstrap-server",
        &site.bootstrap(),
        "--create",
        "--topic",
        topic,
        "--partitions",
        "1",
    ]);
    let mut configs = configs.to_vec();
    let segment = format!("internal.segment.bytes={SEGMENT_BYTES}");
    if !configs.iter().any(|config| config.starts_with("internal.segment.bytes=")) {
        configs.push(&segment);
    }
    configs.push("min.cleanable.dirty.ratio=0.01");
    for config in configs {
        command.args(["--config", config]);
    }
    process::checked(&mut command, LIMIT).map(drop)
}

/// Returns enough input lines to fill this many segments.
fn filler(segments: u64) -> String {
    format!("{FILLER}\t{}\n", "x".repeat(1_000)).repeat((segments * SEGMENT_BYTES / 1_000) as usize)
}

fn kcat(site: &Site, topic: &str) -> Result<Command> {
    let mut command = Command::new(Need::Kcat.require()?);
    command.args(["-q", "-b", &site.bootstrap(), "-t", topic]);
    Ok(command)
}

/// Writes lines `KEY<tab>VALUE`, in small batches.
pub(super) fn write(site: &Site, topic: &str, codec: &str, lines: &str) -> Result<()> {
    let mut command = kcat(site, topic)?;
    command.args([
        "-P",
        "-Z",
        "-K",
        "\t",
        "-z",
        codec,
        "-X",
        "batch.num.messages=40",
        "-X",
        "enable.idempotence=true",
    ]);
    let output = process::fed(&mut command, lines, LIMIT)?;
    ensure!(output.status.success(), "kcat: {}{}", output.status, output.tail());
    Ok(())
}

/// Returns the offset, key and value of every record.
pub(super) fn records(site: &Site, topic: &str) -> Result<Vec<(i64, String, String)>> {
    let mut command = kcat(site, topic)?;
    command.args(["-C", "-e", "-o", "beginning", "-f", "%o\t%k\t%s\n"]);
    let text = process::checked(&mut command, LIMIT)?;
    let record = |line: &str| {
        let mut fields = line.split('\t');
        let offset = fields.next()?.parse().ok()?;
        Some((offset, fields.next()?.to_owned(), fields.next()?.to_owned()))
    };
    text.lines().map(|line| record(line).with_context(|| format!("kcat says '{line}'"))).collect()
}

/// A deterministic generator, so that only the timing of compaction differs between runs.
struct Random(u64);

impl Random {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % end
    }
}
