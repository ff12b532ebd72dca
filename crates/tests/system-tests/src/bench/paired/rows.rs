//! The rows that compare Ottla with Apache Kafka or with another Ottla binary.

use std::cell::Cell;
use std::fs::{self, File};
use std::io::Write as _;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};

use super::{Bench, MIB, PARTITIONS, Topic, titled};
use crate::bench::floor::{Consumer, Floor};
use crate::bench::load::Target;
use crate::bench::method::{Comparison, Cost, Run, Table, compare, measure};
use crate::bench::report::Figures;
use crate::client::Client;
use crate::cluster::rig::host::{self, Cgroup};
use crate::cluster::rig::load::{IN_FLIGHT, Producer, Template, Work, consume, paced, saturate};
use crate::cluster::rig::{Rig, TIMEOUT, wait_for};
use crate::librdkafka;

/// The most that a slice writes, over all replicas. It stays below the kernel's threshold for writeback on a
/// machine with 16 GiB of memory.
const SLICE_BYTES: u64 = 1024 * MIB;

fn label(size: usize) -> &'static str {
    if size == 100 { "100 B" } else { "1 KiB" }
}

/// A load of producers.
pub(super) struct Shape {
    pub partitions: i32,
    pub producers: usize,
    pub batches_per_request: usize,
    pub in_flight: usize,
    pub template: Arc<Template>,
}

impl Shape {
    /// One producer for each partition, with the window of Java's.
    pub fn usual(partitions: i32, template: Arc<Template>) -> Shape {
        Shape {
            partitions,
            producers: partitions as usize,
            batches_per_request: 1,
            in_flight: IN_FLIGHT,
            template,
        }
    }

    /// Connects the producers. Each has sent one request, so the followers have begun to fetch.
    pub fn connect(&self, topic: &Topic) -> Result<Vec<Producer>> {
        let mut producers =
            topic.rig.producers(&topic.name, self.producers, self.batches_per_request, &self.template)?;
        saturate(&mut producers, 1, Duration::ZERO, 0)?;
        Ok(producers)
    }

    /// Produces at full speed. The run consists of slices, each on a new topic that is deleted afterwards, so
    /// that the disk neither fills nor limits the rate. Only the time within the slices counts.
    pub fn run(&self, bench: &Bench, rig: &Rig, time: Duration) -> Result<Run> {
        in_slices(time, |left| {
            let topic = Topic::create(rig, self.partitions, &[])?;
            let mut producers = self.connect(&topic)?;
            bench.prepare_memory(SLICE_BYTES)?;
            let bytes = SLICE_BYTES / rig.nodes.len() as u64;
            measure(&rig.pids()?, || saturate(&mut producers, self.in_flight, left, bytes))
        })
    }

    fn connect_to_floor(&self, floor: &Floor) -> Result<Vec<Producer>> {
        let producer =
            |_| Ok(Producer::new(Client::connect(floor.port)?, 0, "floor", &[0], 1, &self.template));
        (0..self.producers).map(producer).collect()
    }

    /// Like [`Shape::run`], on the bare loop of system calls.
    fn run_on_floor(&self, bench: &Bench, time: Duration) -> Result<Run> {
        in_slices(time, |left| {
            let floor = Floor::start()?;
            let mut producers = self.connect_to_floor(&floor)?;
            bench.prepare_memory(SLICE_BYTES)?;
            measure(&[floor.pid()], || saturate(&mut producers, self.in_flight, left, SLICE_BYTES))
        })
    }

    /// Runs a row whose topic is too costly to recreate, and whose small batches write little.
    fn on_one_topic(
        &self,
        bench: &Bench,
        rigs: &[Rig],
        title: &str,
        configs: &[(&str, &str)],
    ) -> Result<Vec<Comparison>> {
        let prepare = |rig| {
            let topic = Topic::create(rig, self.partitions, configs)?;
            Ok((self.connect(&topic)?, topic))
        };
        bench.row(title, rigs, prepare, |rig, (producers, _), time| {
            bench.prepare_memory(SLICE_BYTES)?;
            let (work, cost) =
                measure(&rig.pids()?, || saturate(producers, self.in_flight, time, 2 * SLICE_BYTES))?;
            Ok(Run::default().with_throughput("", work, cost))
        })
    }

    /// Runs a row of [`Shape::run`], beside the bare loop.
    fn beside_floor(&self, bench: &Bench, rigs: &[Rig], title: &str) -> Result<Vec<Comparison>> {
        beside_floor(bench, rigs, title, |side, time| match rigs.get(side) {
            Some(rig) => self.run(bench, rig, time),
            None => self.run_on_floor(bench, time),
        })
    }
}

/// Runs a row. On one node, the bare loop of system calls is a further side, after those of `rigs`.
fn beside_floor(
    bench: &Bench,
    rigs: &[Rig],
    title: &str,
    run: impl FnMut(usize, Duration) -> Result<Run>,
) -> Result<Vec<Comparison>> {
    let title = titled(rigs, title);
    let mut sides = bench.names();
    let has_floor = rigs[0].nodes.len() == 1;
    sides.extend(has_floor.then_some("bare loop"));
    let runs = bench.runs(&sides, run)?;
    let mut comparisons = bench.compare(&title, &runs, &bench.method());
    if let ([.., ottla, floor], true) = (&runs[..], has_floor) {
        let title = format!("{title}, Ottla against the bare loop");
        let contrasts = compare(Table::Contrast, &title, [floor, ottla], &bench.method());
        // A catch-up consumer reads from Ottla on both sides.
        let is_wanted = |name: &str| !name.contains("per broker core") && !name.contains(": consumer ");
        comparisons.extend(contrasts.into_iter().filter(|contrast| is_wanted(&contrast.name)));
    }
    Ok(comparisons)
}

/// Repeats `slice`, which gets the remaining time, until the slices add up to `time`.
fn in_slices(time: Duration, mut slice: impl FnMut(Duration) -> Result<(Work, Cost)>) -> Result<Run> {
    let (mut work, mut cost) = (Work::default(), Cost::default());
    while let Some(left) = time.checked_sub(Duration::from_secs_f64(cost.elapsed)) {
        let (more, spent) = slice(left)?;
        work += more;
        cost += spent;
    }
    Ok(Run::default().with_throughput("", work, cost))
}

/// Full batches of 16 KiB.
pub(super) fn produce(bench: &Bench, rigs: &[Rig], size: usize) -> Result<Vec<Comparison>> {
    Shape::usual(PARTITIONS, Template::full(size)).beside_floor(
        bench,
        rigs,
        &format!("produce {}", label(size)),
    )
}

/// Batches of 400 records of 100 B, which LZ4 compresses to about 16 KiB. The broker decompresses them to validate.
pub(super) fn compressed(bench: &Bench, rigs: &mut [Rig]) -> Result<Vec<Comparison>> {
    let shape = Shape::usual(PARTITIONS, Template::lz4(400, 100)?);
    bench.row("produce 100 B, LZ4", rigs, |_| Ok(()), |rig, (), time| shape.run(bench, rig, time))
}

/// Four producers, each request with a batch of four 100 B records for each of 50 partitions.
pub(super) fn partitions(bench: &Bench, rigs: &mut [Rig]) -> Result<Vec<Comparison>> {
    let shape = Shape { producers: 4, batches_per_request: 50, ..Shape::usual(1000, Template::of(4, 100)) };
    shape.on_one_topic(bench, rigs, "produce to 1,000 partitions", &[])
}

/// Each connection has one request with a 1 KiB record in flight, to one of 10 partitions.
pub(super) fn connections(bench: &Bench, rigs: &mut [Rig]) -> Result<Vec<Comparison>> {
    let shape = Shape { producers: 1000, in_flight: 1, ..Shape::usual(10, Template::of(1, 1024)) };
    shape.beside_floor(bench, rigs, "produce over 1,000 connections")
}

/// Each partition has a producer with five requests of one 1 KiB record in flight.
pub(super) fn fsync(bench: &Bench, rigs: &mut [Rig]) -> Result<Vec<Comparison>> {
    let title = "fsync before every acknowledgement, 100 partitions";
    Shape::usual(100, Template::of(1, 1024)).on_one_topic(bench, rigs, title, &[("flush.messages", "1")])
}

/// One consumer reads the same 384 MiB from the page cache again and again, 1 MiB per partition and fetch.
pub(super) fn consume_cached(bench: &Bench, rigs: &[Rig], size: usize) -> Result<Vec<Comparison>> {
    let bytes = if bench.quick { 48 } else { 384 } * MIB;
    let prepare = |rig| {
        let topic = Topic::create(rig, PARTITIONS, &[])?;
        topic.fill(size, bytes)?;
        Ok(topic)
    };
    let topics = rigs.iter().map(prepare).collect::<Result<Vec<_>>>()?;
    let floor = Floor::start()?;
    let mut floor_consumer = Consumer::new(&floor, bytes, &Template::full(size))?;
    beside_floor(bench, rigs, &format!("consume {}", label(size)), |side, time| {
        let (work, cost) = match topics.get(side) {
            Some(topic) => {
                let (mut client, ends) = (topic.leader()?, topic.ends()?);
                measure(&topic.rig.pids()?, || {
                    let (mut work, deadline) = (Work::default(), Instant::now() + time);
                    while Instant::now() < deadline {
                        work += consume(&mut client, &topic.name, &ends, deadline)?;
                    }
                    Ok(work)
                })?
            }
            None => measure(&[floor.pid()], || floor_consumer.consume(Instant::now() + time))?,
        };
        Ok(Run::default().with_throughput("", work, cost))
    })
}

/// Each of 16 groups commits one offset after the other, and then at half of the slowest side's rate.
pub(super) fn commits(bench: &Bench, rigs: &mut [Rig]) -> Result<Vec<Comparison>> {
    const GROUPS: usize = 16;
    let lowest_rate = Cell::new(u32::MAX);
    let prepare = |rig| {
        let topic = Topic::create(rig, 1, &[])?;
        let connect = |index| {
            let group = format!("committer-{index}");
            let mut nodes = rig.nodes.iter().cycle();
            wait_for("the group coordinator", || {
                let mut client = nodes.next().context("the cluster has no node")?.client()?;
                client.find_coordinator(&group)?;
                client.commit(&group, &topic.name, 0)?;
                Ok((group.clone(), client))
            })
        };
        let mut groups = (0..GROUPS).map(connect).collect::<Result<Vec<_>>>()?;
        // The cluster's warm-up has not used the group coordinator.
        let start = Instant::now();
        loop {
            let (commits, cost) =
                measure(&rig.pids()?, || commit_for(&mut groups, &topic.name, bench.seconds / 2, None))?;
            if cost.compiler < cost.elapsed / 10.0 || start.elapsed() > bench.warm {
                lowest_rate.set(lowest_rate.get().min((commits.len() as f64 / cost.elapsed) as u32));
                return Ok((groups, topic));
            }
        }
    };
    bench.row("offset commits of 16 groups", rigs, prepare, |rig, (groups, topic), time| {
        let (latencies, cost) = measure(&rig.pids()?, || commit_for(groups, &topic.name, time, None))?;
        let work = Work { records: latencies.len() as u64, ..Work::default() };
        let paced = commit_for(groups, &topic.name, time, Some(lowest_rate.get().div_ceil(2)))?;
        let run = Run::default().with_throughput("", work, cost).with_latency("", &[99.0], latencies);
        Ok(run.with_latency("at the same rate, ", &[99.0], paced))
    })
}

/// Commits offsets of each group on a thread of its own, and returns the latencies in milliseconds. With a total `rate`, they count from
/// the time at which a commit was due.
fn commit_for(
    groups: &mut [(String, Client)],
    topic: &str,
    time: Duration,
    rate: Option<u32>,
) -> Result<Vec<f64>> {
    let (begin, count) = (Instant::now(), groups.len());
    let commit = |index: usize, (group, client): &mut (String, Client)| {
        #[cfg(target_os = "linux")]
        rustix::thread::set_current_timer_slack(std::num::NonZeroU64::new(1))?;
        let mut latencies = Vec::new();
        loop {
            let number = (latencies.len() * count + index) as u64;
            let due = rate.map_or_else(Instant::now, |rate| begin + Duration::from_secs(number) / rate);
            if due >= begin + time {
                return Ok(latencies);
            }
            thread::sleep(due.saturating_duration_since(Instant::now()));
            client.commit(group, topic, latencies.len() as i64)?;
            latencies.push(due.elapsed().as_secs_f64() * 1e3);
        }
    };
    thread::scope(|scope| {
        let threads: Vec<_> =
            (0..).zip(groups).map(|(index, group)| scope.spawn(move || commit(index, group))).collect();
        let joined = threads.into_iter().map(|it| it.join().map_err(|_| anyhow!("a group panicked"))?);
        Ok(joined.collect::<Result<Vec<_>>>()?.concat())
    })
}

/// Runs `foreground`, and repeats `background` on another thread until that has returned.
pub(super) fn beside<T>(
    mut background: impl FnMut() -> Result<()> + Send,
    foreground: impl FnOnce() -> Result<T>,
) -> Result<T> {
    let stop = AtomicBool::new(false);
    thread::scope(|scope| {
        let thread = scope.spawn(|| -> Result<()> {
            while !stop.load(Ordering::Relaxed) {
                background()?;
            }
            Ok(())
        });
        let result = foreground();
        stop.store(true, Ordering::Relaxed);
        thread.join().map_err(|_| anyhow!("the background load panicked"))?.and(result)
    })
}

/// Runs `work` while a file in `dir` grows by 128 MiB a second and is synced after every 64 MiB.
fn beside_writeback<T>(dir: &Path, work: impl FnOnce() -> Result<T>) -> Result<T> {
    let (path, block) = (dir.join("writeback"), vec![7; MIB as usize / 4]);
    let (mut file, start, mut blocks) = (File::create(&path)?, Instant::now(), 0);
    fs::remove_file(path)?;
    let write = || {
        thread::sleep((Duration::from_secs(blocks) / 512).saturating_sub(start.elapsed()));
        file.write_all(&block)?;
        blocks += 1;
        if blocks % 256 == 0 {
            file.sync_data()?;
        }
        Ok(())
    };
    beside(write, work)
}

pub(super) fn latency(bench: &Bench, rigs: &[Rig], writeback: bool) -> Result<Vec<Comparison>> {
    let title = if writeback { "end to end beside writeback" } else { "end to end" };
    bench.row(
        title,
        rigs,
        |rig| Topic::create(rig, 1, &[]),
        |rig, topic, time| {
            bench.prepare_memory(if writeback { SLICE_BYTES } else { 64 * MIB })?;
            let latencies = match writeback {
                true => beside_writeback(&rig.node(1).dir, || topic.end_to_end(time))?,
                false => topic.end_to_end(time)?,
            };
            Ok(Run::default().with_latency("", &[50.0, 99.0, 99.9], latencies))
        },
    )
}

/// A consumer reads a backlog of 512 MiB from the disk at full speed, while a producer appends 1,000 records of
/// 1 KiB a second to the same partition. The backlog is evicted from the page cache before each pass.
///
/// On the side of the bare loop, the consumer reads from Ottla. That shows the latency that the busy cores alone cause.
pub(super) fn catch_up(bench: &Bench, rigs: &mut [Rig]) -> Result<Vec<Comparison>> {
    let prepare = |rig| {
        let topic = Topic::create(rig, 1, &[])?;
        topic.fill(1024, if bench.quick { 64 } else { 512 } * MIB)?;
        Ok((topic.ends()?, topic))
    };
    let topics = rigs.iter().map(prepare).collect::<Result<Vec<_>>>()?;
    let (shape, floor) = (Shape::usual(1, Template::of(1, 1024)), Floor::start()?);
    beside_floor(bench, rigs, "catch-up consumer beside a producer", |side, time| {
        let (ends, topic) = &topics[side.min(topics.len() - 1)];
        let mut producers =
            if side < topics.len() { shape.connect(topic)? } else { shape.connect_to_floor(&floor)? };
        let rig = topic.rig;
        let (mut client, dir, mut work) =
            (topic.leader()?, rig.node(1).partition_dir(&topic.name, 0)?, Work::default());
        host::evict(&dir)?;
        let (latencies, cost) = measure(&rig.pids()?, || {
            let (name, deadline) = (&topic.name, Instant::now() + time);
            thread::scope(|scope| {
                let producer = scope.spawn(|| paced(&mut producers[0], None, 1024, 1000, time));
                while Instant::now() < deadline {
                    if work.requests > 0 {
                        host::evict(&dir)?;
                    }
                    work += consume(&mut client, name, ends, deadline)?;
                }
                producer.join().map_err(|_| anyhow!("the producer panicked"))?
            })
        })?;
        Ok(Run::default().with_throughput("consumer ", work, cost).with_latency(
            "producer ",
            &[50.0, 99.0],
            latencies,
        ))
    })
}

/// Writes 200 MiB for each second of a run, and at least 512 MiB, through a page cache of 256 MiB, and reads all
/// of it back. The node joins the memory cgroup after its start, so the JVM's heap does not count against it.
pub(super) fn uncached(bench: &Bench, rigs: &mut [Rig]) -> Result<Vec<Comparison>> {
    const CACHE: u64 = 256 * MIB;
    let bytes = |time: Duration| ((time.as_secs_f64() * 200.0) as u64 * MIB).max(2 * CACHE);
    for rig in rigs.iter_mut() {
        let pid = rig.node(1).pid()?;
        let cgroup = rig.cgroup.insert(Cgroup::memory()?);
        cgroup.limit_memory(Some(CACHE))?;
        cgroup.add(pid)?;
    }
    let runs = bench.runs(&bench.names(), |side, time| {
        let (topic, pids) = (Topic::create(&rigs[side], PARTITIONS, &[])?, rigs[side].pids()?);
        let (written, writing) = measure(&pids, || topic.fill(1024, bytes(time)))?;
        let (mut client, ends) = (topic.leader()?, topic.ends()?);
        let (read, reading) =
            measure(&pids, || consume(&mut client, &topic.name, &ends, Instant::now() + TIMEOUT * 10))?;
        ensure!(read.records == written.records, "{} of {} records were read", read.records, written.records);
        Ok(Run::default()
            .with_throughput("produce ", written, writing)
            .with_throughput("consume ", read, reading))
    })?;
    rigs.iter().flat_map(|rig| &rig.cgroup).try_for_each(|cgroup| cgroup.limit_memory(None))?;
    let method = format!("{} × {} MiB", bench.runs, bytes(bench.seconds) / MIB);
    Ok(bench.compare("1 KiB, data larger than the page cache", &runs, &method))
}

/// Runs a row whose client is a tool that sends a given number of records and returns its topic. That number follows
/// from the side's last rate, so that a run takes about the usual time, and is limited to 3 GiB over all replicas.
fn with_tool(
    bench: &Bench,
    rigs: &[Rig],
    title: &str,
    size: usize,
    tool: impl Fn(&Target, u64, &mut Figures) -> Result<String>,
) -> Result<Vec<Comparison>> {
    bench.row(
        title,
        rigs,
        |_| Ok(40e6 / size as f64),
        |rig, rate, time| {
            let (bootstrap, copies) = (format!("127.0.0.1:{}", rig.node(1).port), rig.nodes.len());
            let records = ((*rate * time.as_secs_f64()) as u64).min(3 * SLICE_BYTES / (size * copies) as u64);
            let mut figures = Figures::quiet();
            rig.delete_topic(&tool(
                &Target { bootstrap, pids: rig.pids()?, copies, client: None },
                records,
                &mut figures,
            )?)?;
            let rows = figures.into_rows();
            *rate = rows[0].2;
            let mut run =
                rows.iter().fold(Run::default(), |run, (name, unit, value)| run.with(name, unit, *value));
            run.note = format!(" [{records} records in {:.1} s]", records as f64 / *rate);
            Ok(run)
        },
    )
}

pub(super) fn java(bench: &Bench, rigs: &[Rig], size: usize) -> Result<Vec<Comparison>> {
    with_tool(bench, rigs, "Java's tools", size, |target, records, figures| {
        let topic = bench.load.produce(target, size as u32, records, "all", figures)?;
        bench.load.consume(target, &topic, size as u32, records, figures)?;
        Ok(topic)
    })
}

pub(super) fn rdkafka(bench: &Bench, rigs: &[Rig], size: usize) -> Result<Vec<Comparison>> {
    let program = librdkafka::performance()?;
    with_tool(bench, rigs, "librdkafka", size, |target, records, figures| {
        bench.load.foreign_produce(&program, target, size as u32, records, "-1", figures)
    })
}
