//! Benchmarks compaction of identical segments on both systems: throughput, CPU time, and the latency of a
//! concurrent producer on the same disk.
//!
//! A warm-up log of the same size is compacted first, for the JVM's JIT. Before each log, the disk is synced
//! and the segments are either all cached or all evicted, so that chance evictions do not decide the result.

use std::fs::{self, File};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io::{self, BufWriter, Write as _};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::Scale;
use super::load::{Load, Target};
use super::report::Figures;
use crate::frame::{self, Bytes};
use crate::machine::Need;
use crate::process;
use crate::server::{Server, Site, System, cpu_seconds, peak_mib};

/// The order in which a log's keys were written.
#[derive(Clone, Copy)]
enum Keys {
    /// Random keys: every segment loses some records and is rewritten.
    AtRandom,
    /// Sequential keys: segments are dropped or kept whole.
    InTurn,
}

/// The location of a log's segments when compaction starts.
#[derive(Clone, Copy)]
enum Place {
    Cache,
    Disk,
}

/// The topic that is compacted as a warm-up.
const WARM: &str = "warm";
/// The scenarios without concurrent load. Each log takes only a second or two and disk speed varies, so the
/// median is reported.
const ALONE: [(&str, Keys, Place, &[&str]); 3] = [
    (
        "compaction",
        Keys::AtRandom,
        Place::Cache,
        &["random-1", "random-2", "random-3", "random-4", "random-5"],
    ),
    ("compaction, sequential keys", Keys::InTurn, Place::Cache, &["turn-1", "turn-2", "turn-3"]),
    ("compaction, cold cache", Keys::AtRandom, Place::Disk, &["cold-1", "cold-2", "cold-3"]),
];
/// The topic that is compacted while a producer runs.
const BESIDE: &str = "beside";
const VALUE_BYTES: usize = 1_000;
/// The average number of records per key.
const WRITES_OF_A_KEY: u64 = 4;
const SEGMENT_BYTES: &str = "16777216";
/// The producer's rate in records per second. It runs for ten seconds.
const PACE: u64 = 5_000;
const INCREMENTAL_ALTER_CONFIGS: i16 = 44;
const TOPIC: i8 = 2;
const SET: i8 = 0;
/// The wait for old segments to be deleted; longer than this benchmark's `log.segment.delete.delay.ms`.
const AFTERMATH: Duration = Duration::from_millis(1500);
const LIMIT: Duration = Duration::from_secs(300);

/// Writes the segments that both systems compact.
pub fn segments(load: &Load, scale: Scale) -> Result<Site> {
    let site = Site::fresh("bench-compaction")?.with("log.cleaner.enable", "false");
    let server = Server::start(System::Apache, &site)?;
    let alone = ALONE.iter().flat_map(|(_, keys, _, topics)| topics.iter().map(|topic| (*topic, *keys)));
    for (topic, keys) in [(WARM, Keys::AtRandom), (BESIDE, Keys::AtRandom)].into_iter().chain(alone) {
        let mut create = load.command("kafka-topics")?;
        create.args([
            "--bootstrap-server",
            &site.bootstrap(),
            "--create",
            "--topic",
            topic,
            "--partitions",
            "1",
        ]);
        create.args(["--config", &format!("segment.bytes={SEGMENT_BYTES}")]);
        process::checked(&mut create, LIMIT)?;
        write(&site, topic, keys, scale.records / 6)?;
    }
    server.stop()?;
    Ok(site)
}

fn write(site: &Site, topic: &str, keys: Keys, records: u64) -> Result<()> {
    let mut command = Command::new(Need::Kcat.find().with_context(|| Need::Kcat.how())?);
    command.args(["-P", "-q", "-b", &site.bootstrap(), "-t", topic, "-K", "\t"]);
    let mut child = command.stdin(Stdio::piped()).spawn()?;
    let mut lines = BufWriter::new(child.stdin.take().context("the child process has no stdin pipe")?);
    let value = "x".repeat(VALUE_BYTES);
    for record in 0..records {
        let key = match keys {
            Keys::AtRandom => BuildHasherDefault::<DefaultHasher>::new().hash_one(record),
            Keys::InTurn => record,
        };
        writeln!(lines, "key-{}\t{value}", key % (records / WRITES_OF_A_KEY))?;
    }
    drop(lines);
    let status = process::wait(&mut child, LIMIT)?.context("kcat did not exit")?;
    ensure!(status.success(), "kcat: {status}");
    Ok(())
}

/// Benchmarks one system on a copy of the segments.
pub fn measure(system: System, load: &Load, segments: &Site, figures: &mut Figures) -> Result<()> {
    let site = Site::fresh(&format!("bench-compaction-{system:?}").to_lowercase())?;
    let site = site.with("log.cleaner.backoff.ms", "10").with("log.segment.delete.delay.ms", "1000");
    process::checked(Command::new("cp").arg("-a").arg(segments.data()).arg(site.data()), LIMIT)?;
    let server = Server::start(system, &site)?;
    load.prepare_memory(2 << 30)?;
    prepare(&site, WARM, Place::Cache)?;
    compact(&site, WARM)?;

    for (name, _, place, topics) in ALONE {
        let (mut mib, mut spent, mut rates) = (0.0, 0.0, Vec::new());
        for topic in topics {
            prepare(&site, topic, place)?;
            let before = cpu_seconds(server.pid())?;
            let (size, took) = compact(&site, topic)?;
            // Include the delayed deletion of old files, but subtract the node's idle CPU time over an equal
            // period.
            std::thread::sleep(AFTERMATH);
            let after = cpu_seconds(server.pid())?;
            std::thread::sleep(AFTERMATH);
            spent += after - before - (cpu_seconds(server.pid())? - after);
            mib += size;
            rates.push(size / took.as_secs_f64());
        }
        rates.sort_by(f64::total_cmp);
        println!("{name}: rates {rates:.0?}");
        figures.put(&format!("{name}: rate"), "MiB/s", rates[rates.len() / 2]);
        figures.put(&format!("{name}: CPU"), "s per GiB", spent / mib * 1024.0);
    }

    prepare(&site, BESIDE, Place::Cache)?;
    let topic = load.topic(&Target::one(&server), 1)?;
    let mut producer = load.command("kafka-producer-perf-test")?;
    producer.args(["--topic", &topic, "--record-size", "1000", "--bootstrap-server", &site.bootstrap()]);
    producer.args(["--num-records", &(PACE * 10).to_string(), "--throughput", &PACE.to_string()]);
    let printed = std::thread::scope(|scope| {
        let producer = scope.spawn(|| process::checked(&mut producer, LIMIT));
        // Give the producer's JVM time to start.
        std::thread::sleep(Duration::from_secs(3));
        let compacted = compact(&site, BESIDE);
        let printed = producer.join().expect("the thread does not panic")?;
        compacted.map(|_| printed)
    })?;
    // ... 1 ms 50th, 4 ms 95th, 17 ms 99th, 30 ms 99.9th.
    let last = printed.lines().rfind(|line| line.contains(" ms 99th")).context("no line with ms 99th")?;
    let p99 = last
        .split(" ms 99th")
        .next()
        .and_then(|text| text.rsplit(' ').next())
        .context("failed to parse the latency")?;
    figures.put("compaction: concurrent producer, p99", "ms", p99.parse()?);
    figures.put("compaction: peak RSS", "MiB", peak_mib(server.pid())?);
    server.stop()?;
    Ok(fs::remove_dir_all(site.data())?)
}

/// Syncs the disk, then loads the topic's segments into the page cache or evicts them.
fn prepare(site: &Site, topic: &str, place: Place) -> Result<()> {
    process::checked(&mut Command::new("sync"), LIMIT)?;
    for entry in fs::read_dir(site.data().join(format!("{topic}-0")))? {
        let mut file = File::open(entry?.path())?;
        match place {
            Place::Cache => drop(io::copy(&mut file, &mut io::sink())?),
            Place::Disk => {
                // This reads nothing and evicts the file from the page cache.
                let forget = Command::new("dd")
                    .args(["iflag=nocache", "count=0", "status=none"])
                    .stdin(file)
                    .status()?;
                ensure!(forget.success(), "dd: {forget}");
            }
        }
    }
    Ok(())
}

/// Enables compaction on the topic and waits until all segments but the active one are compacted. Returns
/// their original size in MiB and the time taken.
fn compact(site: &Site, topic: &str) -> Result<(f64, Duration)> {
    let mut segments = Vec::new();
    for file in fs::read_dir(site.data().join(format!("{topic}-0")))?.flatten() {
        let name = file.file_name().into_string().unwrap_or_default();
        if let Some(base) = name.strip_suffix(".log") {
            segments.push((base.parse::<i64>()?, file.metadata()?.len()));
        }
    }
    segments.sort_unstable();
    let (active, _) = segments.pop().context("no segment")?;
    ensure!(!segments.is_empty(), "{topic} has one segment");
    let bytes: u64 = segments.iter().map(|(_, bytes)| bytes).sum();
    let started = Instant::now();
    // Resources (type, name, configs (name, operation, value)), then validate_only.
    let body =
        Bytes::new().i32(1).i8(TOPIC).string(topic).i32(1).string("cleanup.policy").i8(SET).string("compact");
    let request = frame::request(INCREMENTAL_ALTER_CONFIGS, 0, 1, false, body.i8(0));
    frame::ask(&mut frame::connect(site.port, LIMIT)?, &request, 1)?;
    let done = format!("{topic} 0 {active}");
    let checkpoint = site.data().join("cleaner-offset-checkpoint");
    while !fs::read_to_string(&checkpoint).unwrap_or_default().lines().any(|line| line == done) {
        ensure!(started.elapsed() < LIMIT, "{topic} is not compacted up to {active}");
        std::thread::sleep(Duration::from_millis(5));
    }
    Ok((bytes as f64 / f64::from(1 << 20), started.elapsed()))
}
