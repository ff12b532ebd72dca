//! Compaction of the same segments by both: how fast, for how much processor time, and what a producer on the same disk feels
//! meanwhile. A JVM has compacted as much before it is measured. Before each log the disk has come to rest, and the segments are
//! all in the page cache, or none: a machine that forgets some of its own accord would decide the figure.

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

/// In which order the keys of a log were written.
#[derive(Clone, Copy)]
enum Keys {
    /// Every segment loses some of its records, and is written anew.
    AtRandom,
    /// Segments go or stay as a whole.
    InTurn,
}

/// Where its segments are when a log is compacted.
#[derive(Clone, Copy)]
enum Place {
    Cache,
    Disk,
}

/// Compacted before anything is measured.
const WARM: &str = "warm";
/// Measured one after the other. Each log takes a second or two, in which the disk has its moods: the middle one counts.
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
/// Compacted beside a producer.
const BESIDE: &str = "beside";
const VALUE_BYTES: usize = 1_000;
/// So many records have the same key, on average.
const WRITES_OF_A_KEY: u64 = 4;
const SEGMENT_BYTES: &str = "16777216";
/// Records that the producer sends in a second, for ten seconds.
const PACE: u64 = 5_000;
const INCREMENTAL_ALTER_CONFIGS: i16 = 44;
const TOPIC: i8 = 2;
const SET: i8 = 0;
/// Longer than `log.segment.delete.delay.ms`, as it is set here.
const AFTERMATH: Duration = Duration::from_millis(1500);
const LIMIT: Duration = Duration::from_secs(300);

/// Writes the segments, once for both.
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

/// One side, on a copy of the segments.
pub fn measure(system: System, load: &Load, segments: &Site, figures: &mut Figures) -> Result<()> {
    let site = Site::fresh(&format!("bench-compaction-{system:?}").to_lowercase())?;
    let site = site.with("log.cleaner.backoff.ms", "10").with("log.segment.delete.delay.ms", "1000");
    process::checked(Command::new("cp").arg("-a").arg(segments.data()).arg(site.data()), LIMIT)?;
    let server = Server::start(system, &site)?;
    load.fill_cache()?;
    prepare(&site, WARM, Place::Cache)?;
    compact(&site, WARM)?;

    for (name, _, place, topics) in ALONE {
        let (mut mib, mut spent, mut rates) = (0.0, 0.0, Vec::new());
        for topic in topics {
            prepare(&site, topic, place)?;
            let before = cpu_seconds(server.pid())?;
            let (size, took) = compact(&site, topic)?;
            // Both get rid of the old files later; what a node takes that does nothing for so long is not counted.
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
    let said = std::thread::scope(|scope| {
        let producer = scope.spawn(|| process::checked(&mut producer, LIMIT));
        // It sends when its JVM has started.
        std::thread::sleep(Duration::from_secs(3));
        let compacted = compact(&site, BESIDE);
        let said = producer.join().expect("the thread does not panic")?;
        compacted.map(|_| said)
    })?;
    // ... 1 ms 50th, 4 ms 95th, 17 ms 99th, 30 ms 99.9th.
    let last = said.lines().rfind(|line| line.contains(" ms 99th")).context("no line with ms 99th")?;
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

/// Waits until the disk has nothing to do, and brings the topic's segments to their place.
fn prepare(site: &Site, topic: &str, place: Place) -> Result<()> {
    process::checked(&mut Command::new("sync"), LIMIT)?;
    for entry in fs::read_dir(site.data().join(format!("{topic}-0")))? {
        let mut file = File::open(entry?.path())?;
        match place {
            Place::Cache => drop(io::copy(&mut file, &mut io::sink())?),
            Place::Disk => {
                // Reads nothing, and has the cache forget its input.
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
