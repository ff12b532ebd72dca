//! The rows that compare Ottla with itself: with more threads, and beside a disk that is frozen or slow.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::rows::{Shape, beside};
use super::{Bench, LATENCY_RATE, MIB, Topic};
use crate::bench::method::{Comparison, Run, Table, compare, interleave};
use crate::client::Fetch;
use crate::cluster::rig::host::{self, Cgroup, Disk};
use crate::cluster::rig::load::{Template, paced, saturate};
use crate::cluster::rig::{Program, Rig, TIMEOUT};
use crate::process::scratch;
use crate::server::System;

const PERCENTS: &[f64] = &[50.0, 99.0, 99.9];

fn with_threads(count: usize) -> Result<Rig> {
    let dir = scratch(&format!("bench-threads-{count}"))?;
    Rig::started(&Program::of(System::Ottla), &dir, 1, &[("num.network.threads", &count.to_string())])
}

/// One network thread against two. With LZ4 the broker has more work for each byte that the client sends, so the
/// client takes less of the machine.
pub(super) fn threads(bench: &Bench) -> Result<Vec<Comparison>> {
    let (rigs, mut comparisons) = ([with_threads(1)?, with_threads(2)?], Vec::new());
    for (name, template) in [("100 B", Template::full(100)), ("100 B, LZ4", Template::lz4(400, 100)?)] {
        let shape = Shape::usual(4, template);
        let runs =
            bench.runs(&["1 thread", "2 threads"], |side, time| shape.run(bench, &rigs[side], time))?;
        let title = format!("produce {name}, two network threads against one");
        comparisons.extend(compare(Table::Contrast, &title, [&runs[0], &runs[1]], &bench.method()));
    }
    Ok(comparisons)
}

/// Futex calls show contention that few cores hide in the rate. 64 producers send single 100 B records.
pub(super) fn futex(bench: &Bench) -> Result<Vec<Comparison>> {
    let rigs = [with_threads(1)?, with_threads(16)?];
    let runs = bench.runs(&["1 thread", "16 threads"], |side, time| {
        let (rig, mut run) = (&rigs[side], Run::default());
        for (name, partitions) in [("64 partitions", 64), ("one partition", 1)] {
            let shape = Shape { producers: 64, ..Shape::usual(partitions, Template::of(1, 100)) };
            let topic = Topic::create(rig, partitions, &[])?;
            let mut producers = shape.connect(&topic)?;
            let (work, calls) = host::count_events(&rig.pids()?, "syscalls:sys_enter_futex", || {
                saturate(&mut producers, 1, time / 2, u64::MAX)
            })?;
            run = run.with(
                &format!("futex calls, {name}"),
                "per 1,000 requests",
                calls * 1000.0 / work.requests as f64,
            );
        }
        Ok(run)
    })?;
    Ok(compare(Table::Contrast, "16 network threads against one", [&runs[0], &runs[1]], &bench.method()))
}

/// End-to-end latency on a healthy directory, while the node's other directory has 50 producers. That one is frozen for
/// three times the length of a run.
pub(super) fn frozen(bench: &Bench) -> Result<Vec<Comparison>> {
    let dir = scratch("bench-frozen")?;
    let disk = Disk::mount(&dir.join("disk"), 1024)?;
    let mut rig = Rig::new(&Program::of(System::Ottla), &dir, 1)?;
    rig.nodes[0].add_log_dir(&disk.path);
    rig.start()?;
    let mut topics = [Topic::create(&rig, 1, &[])?, Topic::create(&rig, 1, &[])?];
    let is_on_disk = |topic: &Topic| {
        rig.node(1).partition_dir(&topic.name, 0).is_ok_and(|dir| dir.starts_with(&disk.path))
    };
    topics.sort_by_key(is_on_disk);
    let [healthy, stalled] = &topics;
    ensure!(!is_on_disk(healthy) && is_on_disk(stalled), "both topics are in the same log directory");
    let epoch = healthy.leader()?.partition(&healthy.name, 0)?.leader_epoch;
    let shape = Shape { producers: 50, ..Shape::usual(1, Template::of(1, 100)) };
    let runs = interleave(&["usual", "frozen"], bench.runs, |side| {
        let mut producers = shape.connect(stalled)?;
        let write = || {
            thread::sleep(Duration::from_millis(250));
            saturate(&mut producers, 1, Duration::ZERO, 0).map(drop)
        };
        let latencies = beside(write, || {
            if side == 0 {
                return healthy.end_to_end(bench.seconds);
            }
            // The thaw must not depend on the measurement, which hangs if the node does.
            let (freeze, time) = (disk.freeze()?, bench.seconds * 3);
            thread::scope(|scope| {
                scope.spawn(move || {
                    thread::sleep(time);
                    drop(freeze);
                });
                healthy.end_to_end(time)
            })
        })?;
        Ok(Run::default().with_latency("end to end ", PERCENTS, latencies))
    })?;
    let now = healthy.leader()?.partition(&healthy.name, 0)?.leader_epoch;
    ensure!(
        now == epoch,
        "the broker was fenced: the healthy partition's leader epoch went from {epoch} to {now}"
    );
    let method = format!("{} × {} s", bench.runs, (bench.seconds * 3).as_secs_f64());
    Ok(compare(Table::Contrast, "other directory frozen, against usual", [&runs[0], &runs[1]], &method))
}

/// Produce latency, while a consumer reads old records of the same partition from a disk with 100 IOPS.
pub(super) fn slow_disk(bench: &Bench) -> Result<Vec<Comparison>> {
    let dir = scratch("bench-slow-disk")?;
    let disk = Disk::mount(&dir.join("disk"), 2048)?;
    let mut rig = Rig::new(&Program::of(System::Ottla), &dir, 1)?;
    rig.nodes[0].set("log.dirs", disk.path.join("data").display());
    rig.nodes[0].set("metadata.log.dir", dir.join("metadata").display());
    rig.cgroup.insert(Cgroup::io()?).limit_reads(&disk, 100)?;
    rig.start()?;
    let topic = Topic::create(&rig, 1, &[])?;
    let backlog = topic.fill(1024, if bench.quick { 128 } else { 768 } * MIB)?.records as i64;
    let mut producers = Shape::usual(1, Template::of(1, 100)).connect(&topic)?;
    let (mut client, mut offset) = (topic.leader()?, 0);
    let runs = interleave(&["usual", "cold consumer"], bench.runs, |side| {
        host::sync(&disk.path)?;
        host::evict(&rig.node(1).partition_dir(&topic.name, 0)?)?;
        // The eviction has also made the last pages of the log and its indexes cold, which a producer otherwise keeps in
        // the cache. The first write to each reads it, and indexes are written after every 256 KiB of the log.
        saturate(&mut producers, 1, TIMEOUT, MIB)?;
        let (reads, start) = (disk.reads()?, Instant::now());
        let mut produce = || paced(&mut producers[0], None, 100, LATENCY_RATE, bench.seconds);
        let read = || {
            // Jumps by the golden ratio defeat readahead.
            offset = (offset + backlog * 618_034 / 1_000_000) % backlog;
            client
                .fetch(Fetch { partition_bytes: 65_536, ..Fetch::NOW }, &topic.name, &[(0, offset)])
                .map(drop)
        };
        let latencies = if side == 0 { produce()? } else { beside(read, produce)? };
        let mut run = Run::default().with_latency("produce ", PERCENTS, latencies);
        run.note = format!(
            " [{:.0} disk reads a second]",
            (disk.reads()? - reads) as f64 / start.elapsed().as_secs_f64()
        );
        Ok(run)
    })?;
    let title = "cold consumer of the same partition at 100 IOPS, against usual";
    Ok(compare(Table::Contrast, title, [&runs[0], &runs[1]], &bench.method()))
}
