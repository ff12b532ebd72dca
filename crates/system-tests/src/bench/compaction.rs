//! Compaction of the same segments by both: how fast, for how much processor time, and what a producer on the same disk feels
//! meanwhile. A JVM has compacted as much before it is measured.

use std::fs;
use std::io::{BufWriter, Write as _};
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

/// Compacted before anything is measured.
const WARM: &str = "warm";
/// Measured one after the other. Each takes a second or two, in which the disk has its moods: the middle one counts.
const ALONE: [&str; 5] = ["alone-1", "alone-2", "alone-3", "alone-4", "alone-5"];
/// Compacted beside a producer.
const BESIDE: &str = "beside";
const VALUE_BYTES: usize = 1_000;
/// Of so many records of a key the newest is left.
const WRITES_OF_A_KEY: u64 = 4;
const SEGMENT_BYTES: &str = "16777216";
/// Records that the producer sends in a second, for ten seconds.
const PACE: u64 = 5_000;
const INCREMENTAL_ALTER_CONFIGS: i16 = 44;
const TOPIC: i8 = 2;
const SET: i8 = 0;
const LIMIT: Duration = Duration::from_secs(300);

/// Writes the segments, once for both.
pub fn segments(load: &Load, scale: Scale) -> Result<Site> {
    let site = Site::fresh("bench-compaction")?.with("log.cleaner.enable", "false");
    let server = Server::start(System::Apache, &site)?;
    for topic in [WARM, BESIDE].into_iter().chain(ALONE) {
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
        write(&site, topic, scale.records / 6)?;
    }
    server.stop()?;
    Ok(site)
}

fn write(site: &Site, topic: &str, records: u64) -> Result<()> {
    let mut command = Command::new(Need::Kcat.find().with_context(|| Need::Kcat.how())?);
    command.args(["-P", "-q", "-b", &site.bootstrap(), "-t", topic, "-K", "\t"]);
    let mut child = command.stdin(Stdio::piped()).spawn()?;
    let mut lines = BufWriter::new(child.stdin.take().context("its input")?);
    let value = "x".repeat(VALUE_BYTES);
    for record in 0..records {
        writeln!(lines, "key-{}\t{value}", record % (records / WRITES_OF_A_KEY))?;
    }
    drop(lines);
    let status = process::wait(&mut child, LIMIT)?.context("kcat does not end")?;
    ensure!(status.success(), "kcat: {status}");
    Ok(())
}

/// One side, on a copy of the segments.
pub fn measure(system: System, load: &Load, segments: &Site, figures: &mut Figures) -> Result<()> {
    let site = Site::fresh(&format!("bench-compaction-{system:?}").to_lowercase())?;
    let site = site.with("log.cleaner.backoff.ms", "10").with("log.segment.delete.delay.ms", "1000");
    process::checked(Command::new("cp").arg("-a").arg(segments.data()).arg(site.data()), LIMIT)?;
    // Segments that are compacted have long been on the disk.
    process::checked(&mut Command::new("sync"), LIMIT)?;
    let server = Server::start(system, &site)?;
    load.fill_cache()?;
    compact(&site, WARM)?;

    let before = cpu_seconds(server.pid())?;
    let (mut mib, mut rates) = (0.0, Vec::new());
    for topic in ALONE {
        let (size, took) = compact(&site, topic)?;
        mib += size;
        rates.push(size / took.as_secs_f64());
    }
    let spent = cpu_seconds(server.pid())? - before;
    rates.sort_by(f64::total_cmp);
    println!("compaction: rates {rates:.0?}");
    figures.put("compaction: rate", "MiB/s", rates[rates.len() / 2]);
    figures.put("compaction: CPU", "s per GiB", spent / mib * 1024.0);

    let topic = load.topic(&Target::one(&server), 1)?;
    let mut producer = load.command("kafka-producer-perf-test")?;
    producer.args(["--topic", &topic, "--record-size", "1000", "--bootstrap-server", &site.bootstrap()]);
    producer.args(["--num-records", &(PACE * 10).to_string(), "--throughput", &PACE.to_string()]);
    let said = std::thread::scope(|scope| {
        let producer = scope.spawn(|| process::checked(&mut producer, LIMIT));
        // It sends when its JVM has started.
        std::thread::sleep(Duration::from_secs(3));
        let compacted = compact(&site, BESIDE);
        let said = producer.join().expect("it does not panic")?;
        compacted.map(|_| said)
    })?;
    // ... 1 ms 50th, 4 ms 95th, 17 ms 99th, 30 ms 99.9th.
    let last = said.lines().rfind(|line| line.contains(" ms 99th")).context("no line with ms 99th")?;
    let p99 = last.split(" ms 99th").next().and_then(|text| text.rsplit(' ').next()).context("a time")?;
    figures.put("compaction: a producer beside it, p99", "ms", p99.parse()?);
    figures.put("compaction: RSS at its peak", "MiB", peak_mib(server.pid())?);
    server.stop()?;
    Ok(fs::remove_dir_all(site.data())?)
}

/// Makes the topic a compacted one and waits until all but its last segment is. How much that was, and how long it took.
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
    // Resources (type, name, configs (name, operation, value)), and whether it is only a try.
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
