//! The part `tiered`: Ottla beside a warm Apache Kafka with Aiven's plug-in, on one MinIO. Both reach it through the
//! same proxy, which can add latency. Node 1 of each cluster leads every topic; node 2 receives the new replica.

use std::fs;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};

use super::load::Load;
use super::method::{self, Comparison, Cost, Options, Results, Run, Table, compare, interleave};
use crate::client::Layout;
use crate::client::partition::{EARLIEST_LOCAL, LATEST, LATEST_TIERED, Resource};
use crate::cluster::rig::load::{IN_FLIGHT, Template, consume, paced, saturate};
use crate::cluster::rig::{Program, Rig, TIMEOUT, host, wait_for};
use crate::peers;
use crate::process::{scratch, target};
use crate::server::{System, cpu_seconds};
use crate::store::{self, Bucket, Fault, Kind, Proxy, Store};

const MIB: u64 = 1 << 20;
const SYSTEMS: [System; 2] = [System::Apache, System::Ottla];
const OTTLA: usize = 1;
/// The partition that the rows fill, read and replicate.
const TOPIC: &str = "history";
const RECORD_BYTES: usize = 1024;
/// The store's own rate is measured with this many concurrent requests of this size.
const RAW_STREAMS: usize = 16;
const RAW_BYTES: usize = 4 << 20;
/// The last row stops filling partitions this long after the start, and reports the size that each has reached.
const FILL_DEADLINE: Duration = Duration::from_secs(480);

struct Size {
    segment: u64,
    /// The bytes of one upload. A catch-up reads two of these, which exceed the cache.
    step: u64,
    cache: u64,
    partition: u64,
    warm_runs: usize,
    runs: usize,
    /// The length of a latency run, and its records per second.
    latency: (Duration, u32),
}

const FULL: Size = Size {
    segment: 128 * MIB,
    step: 512 * MIB,
    cache: 256 * MIB,
    partition: 10_000_000_000,
    warm_runs: 2,
    runs: 3,
    latency: (Duration::from_secs(5), 5000),
};
const QUICK: Size = Size {
    segment: 8 * MIB,
    step: 64 * MIB,
    cache: 64 * MIB,
    partition: 200_000_000,
    warm_runs: 1,
    runs: 1,
    latency: (Duration::from_secs(2), 1000),
};

type Row = fn(&Bench) -> Result<Vec<Comparison>>;
const ROWS: &[(&str, Row)] = &[
    ("upload", upload),
    ("catch-up", |bench| catch_up(bench, 0)),
    ("catch-up-50ms", |bench| catch_up(bench, 50)),
    ("producer", producer),
    ("new-replica", new_replica),
];

struct Bench<'a> {
    /// In the order of [`SYSTEMS`].
    rigs: Vec<Rig>,
    proxy: Proxy,
    store: Store,
    load: &'a Load,
    size: Size,
    start: Instant,
}

/// Runs the selected rows.
pub fn measure(load: &Load, options: &Options, results: &mut Results) -> Result<()> {
    options.check_rows(&ROWS.iter().map(|(name, _)| *name).collect::<Vec<_>>())?;
    let mut size = if options.quick { QUICK } else { FULL };
    size.runs = options.runs.unwrap_or(size.runs);
    let (dir, class_path) = (scratch("bench-tiered")?, peers::tiered_plugin()?);
    let store = Store::start(Kind::Minio, &dir.join("store"))?;
    let mut bench =
        Bench { rigs: Vec::new(), proxy: Proxy::start(&store)?, store, load, size, start: Instant::now() };
    for system in SYSTEMS {
        let name = format!("{system:?}").to_lowercase();
        let mut settings = store::plugin_settings(&bench.proxy, &name);
        settings.extend(tuning(system, bench.size.cache));
        settings.push(("remote.log.storage.manager.class.path", class_path.clone()));
        let settings: Vec<_> = settings.iter().map(|(key, value)| (*key, value.as_str())).collect();
        let rig = Rig::started(&Program::of(system), &dir.join(name), 2, &settings)?;
        create_topic(&rig, TOPIC, bench.size.segment, true)?;
        bench.rigs.push(rig);
    }
    for (name, row) in ROWS.iter().filter(|(name, _)| options.selects(name)) {
        bench.proxy.heal();
        results.row(name, options, || row(&bench))?;
        bench.rigs.iter_mut().try_for_each(Rig::check)?;
    }
    drop(bench);
    Ok(fs::remove_dir_all(dir.join("store/data"))?)
}

/// Both brokers get a cache of the same size. The plug-in has neither a cache nor prefetching by default.
fn tuning(system: System, cache: u64) -> store::Settings {
    let mut settings = vec![
        ("min.insync.replicas", "1".to_owned()),
        ("broker.session.timeout.ms", "30000".into()),
        ("rlmm.config.remote.log.metadata.topic.num.partitions", "1".into()),
        ("rlmm.config.remote.log.metadata.topic.replication.factor", "2".into()),
        ("rlmm.config.remote.log.metadata.topic.min.isr", "1".into()),
        ("remote.log.manager.task.interval.ms", "200".into()),
        ("log.retention.check.interval.ms", "200".into()),
    ];
    match system {
        System::Ottla => settings.push(("ottla.tiered.cache.bytes", cache.to_string())),
        System::Apache => settings.extend([
            (
                "rsm.config.fetch.chunk.cache.class",
                "io.aiven.kafka.tieredstorage.fetch.cache.MemoryChunkCache".into(),
            ),
            ("rsm.config.fetch.chunk.cache.size", cache.to_string()),
            ("rsm.config.fetch.chunk.cache.prefetch.max.size", (cache / 8).to_string()),
            // Once this cache is full, it can drop new chunks and fetch them again. So chunks that were read expire soon.
            ("rsm.config.fetch.chunk.cache.retention.ms", "400".into()),
            // By default it has one thread for each core, which would limit prefetching on a small machine.
            ("rsm.config.fetch.chunk.cache.thread.pool.size", RAW_STREAMS.to_string()),
        ]),
    }
    settings
}

fn create_topic(rig: &Rig, name: &str, segment: u64, tiered: bool) -> Result<()> {
    let configs = [("segment.bytes", &*segment.to_string()), ("remote.storage.enable", &tiered.to_string())];
    rig.node(1).client()?.create_topic(name, Layout::On(&[1]), &configs)?;
    rig.wait_for_topic(name, 1)
}

fn offset(rig: &Rig, topic: &str, timestamp: i64) -> Result<i64> {
    rig.node(1).client()?.list_offset(topic, 0, timestamp)
}

fn configure(rig: &Rig, configs: &[(&str, &str)]) -> Result<()> {
    let (mut client, (key, value)) = (rig.node(1).client()?, configs[0]);
    client.set_configs(Resource::Topic, TOPIC, configs)?;
    wait_for(key, || {
        ensure!(client.config(Resource::Topic, TOPIC, key)? == value, "the leader has the old value");
        Ok(())
    })
}

/// Waits until ListOffsets returns at least `least`. It polls slowly, because the broker's CPU time is measured.
fn wait_for_offset(rig: &Rig, topic: &str, timestamp: i64, least: i64) -> Result<()> {
    let (mut client, start) = (rig.node(1).client()?, Instant::now());
    while client.list_offset(topic, 0, timestamp)? < least {
        ensure!(start.elapsed() < TIMEOUT, "ListOffsets {timestamp} of {topic} did not reach {least}");
        thread::sleep(Duration::from_millis(50));
    }
    Ok(())
}

/// The base offset of the leader's active segment.
fn active_segment(rig: &Rig, topic: &str) -> Result<i64> {
    let files = fs::read_dir(rig.node(1).partition_dir(topic, 0)?)?.flatten();
    Ok(files
        .filter_map(|file| file.file_name().to_str()?.strip_suffix(".log")?.parse().ok())
        .max()
        .unwrap_or(0))
}

/// The bytes of the values of this many records. Batch and record headers add about one percent.
fn payload(records: i64) -> u64 {
    records as u64 * RECORD_BYTES as u64
}

fn write(rig: &Rig, bytes: u64) -> Result<()> {
    saturate(&mut rig.producers(TOPIC, 1, 1, &Template::full(RECORD_BYTES))?, IN_FLIGHT, TIMEOUT, bytes)
        .map(drop)
}

/// Waits until only the active segment is local.
fn offload(rig: &Rig) -> Result<()> {
    configure(rig, &[("local.retention.bytes", "1"), ("remote.log.copy.disable", "false")])?;
    wait_for_offset(rig, TOPIC, EARLIEST_LOCAL, active_segment(rig, TOPIC)?)
}

fn rate(bytes: u64, cost: Cost) -> Run {
    Run::default().with("rate", "MB/s", bytes as f64 / 1e6 / cost.elapsed)
}

impl Bench<'_> {
    /// Grows the partition until this many bytes are only remote, or until the deadline.
    fn fill(&self, rig: &Rig, bytes: u64, deadline: Duration) -> Result<()> {
        while payload(offset(rig, TOPIC, EARLIEST_LOCAL)?) < bytes && self.start.elapsed() < deadline {
            write(rig, self.size.step)?;
            offload(rig)?;
        }
        Ok(())
    }

    /// Measures `work`, which returns the bytes that it has moved, with the CPU time of the leader and of the store.
    fn transfer(&self, rig: &Rig, work: impl FnOnce() -> Result<u64>) -> Result<Run> {
        host::sync(&target())?;
        let before = cpu_seconds(self.store.pid())?;
        let (bytes, cost) = method::measure(&[rig.node(1).pid()?], work)?;
        let (store, gigabytes) = (cpu_seconds(self.store.pid())? - before, bytes as f64 / 1e9);
        let mut run = rate(bytes, cost).with("broker CPU", "s per GB", cost.broker / gigabytes);
        let [broker, compiler, client] =
            [cost.broker, cost.compiler, cost.client].map(|it| it / cost.elapsed * 100.0);
        run.note = format!(" [CPU: broker {broker:.0}%, JIT {compiler:.0}%, client and proxy {client:.0}%]");
        Ok(run.with("store CPU", "s per GB", store / gigabytes))
    }

    /// Measures the store alone, through the proxy: each stream repeats `request` on an object of its own.
    fn raw(&self, bytes: u64, request: fn(Bucket, &str, &mut [u8]) -> Result<()>) -> Result<Run> {
        let bucket = Bucket { port: self.proxy.address.port(), ..self.store.bucket() };
        let count = (bytes as usize).div_ceil(RAW_STREAMS * RAW_BYTES);
        let stream = |index: usize| {
            let mut buffer = vec![1; RAW_BYTES];
            (0..count).try_for_each(|_| request(bucket, &format!("raw/{index}"), &mut buffer))
        };
        let ((), cost) = method::measure(&[], || {
            thread::scope(|scope| {
                let threads: Vec<_> =
                    (0..RAW_STREAMS).map(|index| scope.spawn(move || stream(index))).collect();
                threads
                    .into_iter()
                    .try_for_each(|thread| thread.join().map_err(|_| anyhow!("a stream panicked"))?)
            })
        })?;
        Ok(rate((count * RAW_STREAMS * RAW_BYTES) as u64, cost))
    }

    /// Interleaves the runs of both brokers and of the store alone, after runs of the brokers that are discarded.
    fn beside_the_store(
        &self,
        title: &str,
        warm_runs: usize,
        broker: impl Fn(&Rig) -> Result<Run>,
        store: impl Fn() -> Result<Run>,
    ) -> Result<Vec<Comparison>> {
        (0..warm_runs).try_for_each(|_| self.rigs.iter().try_for_each(|rig| broker(rig).map(drop)))?;
        let names = [SYSTEMS[0].name(), SYSTEMS[OTTLA].name(), "MinIO alone"];
        let runs =
            interleave(&names, self.size.runs, |side| self.rigs.get(side).map_or_else(&store, &broker))?;
        let method = format!("{} runs", self.size.runs);
        let mut comparisons = compare(Table::Apache, title, [&runs[0], &runs[OTTLA]], &method);
        let title = format!("{title}, MinIO alone and Ottla");
        comparisons.extend(compare(Table::Contrast, &title, [&runs[2], &runs[OTTLA]], &method));
        Ok(comparisons)
    }
}

fn put(bucket: Bucket, key: &str, bytes: &mut [u8]) -> Result<()> {
    bucket.put(key, bytes)
}

/// Uploads are suspended while the records are written, so that only the upload is measured.
fn upload(bench: &Bench) -> Result<Vec<Comparison>> {
    let run = |rig: &Rig| {
        configure(rig, &[("remote.log.copy.disable", "true"), ("local.retention.bytes", "-2")])?;
        let from = active_segment(rig, TOPIC)?;
        write(rig, bench.size.step + bench.size.segment / 16)?;
        bench.load.prepare_memory(bench.size.step)?;
        let to = active_segment(rig, TOPIC)?;
        ensure!(offset(rig, TOPIC, LATEST_TIERED)? < from, "the upload began before its measurement");
        let run = bench.transfer(rig, || {
            configure(rig, &[("remote.log.copy.disable", "false")])?;
            wait_for_offset(rig, TOPIC, LATEST_TIERED, to - 1)?;
            Ok(payload(to - from))
        })?;
        offload(rig).map(|()| run)
    };
    bench.beside_the_store("tiered upload", bench.size.warm_runs, run, || bench.raw(bench.size.step / 2, put))
}

/// One consumer with Java's default fetch size reads the start of the partition.
fn catch_up(bench: &Bench, latency_ms: u64) -> Result<Vec<Comparison>> {
    let bytes = 2 * bench.size.step;
    bench.rigs.iter().try_for_each(|rig| bench.fill(rig, bytes, Duration::MAX))?;
    bench.raw(1, put)?;
    bench.proxy.inject(Fault::Latency(Duration::from_millis(latency_ms)), &[]);
    let run = |rig: &Rig| {
        let (mut client, end) = (rig.node(1).client()?, bytes as i64 / RECORD_BYTES as i64);
        let before = bench.proxy.affected();
        let deadline = || Instant::now() + Duration::from_secs(12);
        let run = bench.transfer(rig, || Ok(consume(&mut client, TOPIC, &[(0, end)], deadline())?.bytes))?;
        Ok(run.with("store requests", "count", (bench.proxy.affected() - before) as f64))
    };
    let raw = || bench.raw(bytes, |bucket, key, buffer| bucket.get_range(key, 0..RAW_BYTES, buffer));
    let warm_runs = if latency_ms == 0 { 2 * bench.size.warm_runs } else { 1 };
    bench.beside_the_store(&format!("tiered catch-up, {latency_ms} ms to the store"), warm_runs, run, raw)
}

/// The latency of a paced producer on an untiered topic, and on one whose segments are uploaded meanwhile. A run fills
/// three segments.
fn producer(bench: &Bench) -> Result<Vec<Comparison>> {
    const TOPICS: [&str; 2] = ["untiered", "tiered"];
    let (time, rate) = bench.size.latency;
    let segment = (payload(i64::from(rate)) * time.as_secs() / 3).max(MIB);
    for rig in &bench.rigs {
        TOPICS.iter().try_for_each(|topic| create_topic(rig, topic, segment, *topic == "tiered"))?;
    }
    let run = |side: usize| {
        let (rig, topic) = (&bench.rigs[side / 2], TOPICS[side % 2]);
        host::sync(&target())?;
        bench.load.prepare_memory(6 * segment)?;
        let mut producers = rig.producers(topic, 1, 1, &Template::of(1, RECORD_BYTES))?;
        let latencies = paced(&mut producers[0], None, RECORD_BYTES, rate, time)?;
        if topic == "tiered" {
            wait_for_offset(rig, topic, LATEST_TIERED, active_segment(rig, topic)? - 1)?;
        }
        Ok(Run::default().with_latency("", &[50.0, 99.0], latencies))
    };
    [0, 1, 3].into_iter().try_for_each(|side| run(side).map(drop))?;
    let runs = interleave(&["Kafka", "Kafka, tiered", "Ottla", "Ottla, tiered"], bench.size.runs, run)?;
    let method = format!("{} × {} s", bench.size.runs, time.as_secs());
    let pairs = [
        (Table::Apache, "produce to a tiered topic", 1, 3),
        (Table::Contrast, "produce to Apache Kafka without and with tiering", 0, 1),
        (Table::Contrast, "produce to Ottla without and with tiering", 2, 3),
    ];
    Ok(pairs
        .into_iter()
        .flat_map(|(table, title, a, b)| compare(table, title, [&runs[a], &runs[b]], &method))
        .collect())
}

/// The time from a reassignment until the new replica is in the ISR.
fn new_replica(bench: &Bench) -> Result<Vec<Comparison>> {
    for rig in bench.rigs.iter().rev() {
        bench.fill(rig, bench.size.partition, FILL_DEADLINE)?;
        // Leave each leader with three quarters of a segment, which the follower must copy.
        let (segment, local) =
            (bench.size.segment, offset(rig, TOPIC, LATEST)? - active_segment(rig, TOPIC)?);
        write(rig, segment - payload(local) + segment * 3 / 4)?;
        offload(rig)?;
    }
    let run = |side: usize| {
        let rig = &bench.rigs[side];
        let mut client = rig.node(1).client()?;
        let mut reassign = |replicas: &[i32]| {
            client.reassign(TOPIC, replicas)?;
            wait_for("the reassignment", || {
                let isr = client.partition(TOPIC, 0)?.isr;
                ensure!(isr.len() == replicas.len(), "the ISR is {isr:?}");
                Ok(())
            })
        };
        let (end, local_start) = (offset(rig, TOPIC, LATEST)?, offset(rig, TOPIC, EARLIEST_LOCAL)?);
        host::sync(&target())?;
        let ((), cost) = method::measure(&[], || reassign(&[1, 2]))?;
        reassign(&[1])?;
        wait_for("the removal of the replica", || {
            ensure!(rig.node(2).partition_dir(TOPIC, 0).is_err(), "it is still there");
            Ok(())
        })?;
        Ok(Run::default()
            .with("time until in sync", "s", cost.elapsed)
            .with("partition size", "GB", payload(end) as f64 / 1e9)
            .with("local part", "MB", payload(end - local_start) as f64 / 1e6))
    };
    (0..SYSTEMS.len()).try_for_each(|side| run(side).map(drop))?;
    let runs = interleave(&SYSTEMS.map(System::name), bench.size.runs, run)?;
    let method = format!("{} runs", bench.size.runs);
    Ok(compare(Table::Apache, "new replica of a tiered partition", [&runs[0], &runs[OTTLA]], &method))
}
