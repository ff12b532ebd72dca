//! A frozen or slow disk delays only the requests that need it.

use std::fs;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::probes::{Probes, REQUESTS, Writers};
use super::{explained, ottla};
use crate::client::{Client, Fetch, Layout};
use crate::cluster::coordinators::partition_of;
use crate::cluster::rig::host::{self, Cgroup, Disk};
use crate::cluster::rig::load::plain_batch;
use crate::cluster::rig::{Node, Rig, TIMEOUT, wait_for};
use crate::it::ops;
use crate::process::scratch;

/// Longer than `broker.session.timeout.ms` plus a heartbeat interval, so a broker whose heartbeats waited for
/// the disk would be fenced by then.
const SHORTEST_FREEZE: Duration = Duration::from_secs(12);
const OFFSETS: &str = "__consumer_offsets";
const OFFSETS_PARTITIONS: i32 = 4;

fn is_on(node: &Node, disk: &Disk, topic: &str, partition: i32) -> Result<bool> {
    Ok(wait_for("a partition's directory", || node.partition_dir(topic, partition))?.starts_with(&disk.path))
}

/// Creates two topics of one partition, which node 1 must spread over its two directories. Returns the one on
/// the healthy directory and the one on `disk`.
fn topic_pair(rig: &Rig, disk: &Disk, name: &str, replicas: &[i32], min_isr: &str) -> Result<[String; 2]> {
    let mut pair = [format!("{name}-a"), format!("{name}-b")];
    let mut on_disk = Vec::new();
    for topic in &pair {
        rig.node(1).client()?.create_topic(
            topic,
            Layout::On(replicas),
            &[("min.insync.replicas", min_isr)],
        )?;
        rig.wait_for_topic(topic, 1)?;
        on_disk.push(is_on(rig.node(1), disk, topic, 0)?);
    }
    ensure!(on_disk[0] != on_disk[1], "{pair:?} are in the same log directory");
    pair.rotate_left(usize::from(on_disk[0]));
    Ok(pair)
}

/// Returns a group whose coordinator partition is on the healthy directory, and one whose partition is on `disk`.
fn group_pair(node: &Node, disk: &Disk) -> Result<[String; 2]> {
    let mut client = node.client()?;
    wait_for(OFFSETS, || client.find_coordinator("any"))?;
    let mut pair = [None, None];
    for group in (0..20).map(|number| format!("group-{number}")) {
        let on_disk = is_on(node, disk, OFFSETS, partition_of(&group, OFFSETS_PARTITIONS))?;
        pair[usize::from(on_disk)] = Some(group);
    }
    let [healthy, stalled] = pair;
    healthy.zip(stalled).map(Into::into).with_context(|| format!("{OFFSETS} is in only one log directory"))
}

/// One node with two log directories, of which one is frozen while many clients write to it.
pub fn frozen_directory(network_threads: usize) -> Result<()> {
    const PRODUCERS: usize = 50;
    let dir = scratch(&format!("isolation-frozen-{network_threads}"))?;
    let disk = Disk::mount(&dir.join("disk"), 512)?;
    let mut rig = Rig::new(&ottla(), &dir, 1)?;
    rig.nodes[0].add_log_dir(&disk.path);
    rig.nodes[0].set("num.network.threads", network_threads);
    rig.nodes[0].set("offsets.topic.num.partitions", OFFSETS_PARTITIONS);
    rig.start()?;
    explained(&mut rig, |rig| {
        let node = rig.node(1);
        let [healthy, stalled] = topic_pair(rig, &disk, "events", &[1], "1")?;
        let [healthy_group, stalled_group] = group_pair(node, &disk)?;
        let member = node.client()?.join(&healthy_group)?;
        let writers = Writers::start(rig, &stalled, PRODUCERS);
        // Its commits may fail or hang during the freeze, so it is not among the probes.
        let mut committer = Probes::default();
        let (port, group, topic) = (node.port, stalled_group.clone(), stalled.clone());
        committer.add("OffsetCommit", REQUESTS / 4, move || {
            let _ = Client::connect(port)?.commit(&group, &topic, 1);
            Ok(())
        });
        let commit =
            |offset| wait_for("a commit", || node.client()?.commit(&stalled_group, &stalled, offset));
        commit(1)?;

        let mut probes = Probes::default();
        probes.add_usual(node, &healthy)?;
        probes.add_topic_changes(node)?;
        probes.add_client("Heartbeat", port, move |client| client.heartbeat(&member))?;
        let topic = stalled.clone();
        probes.add_client("ListOffsets and Fetch at the stalled log's end", port, move |client| {
            let end = client.latest_offsets(&topic, &[0])?;
            client.fetch(Fetch::NOW, &topic, &end).map(drop)
        })?;
        writers.advance()?;
        let before = probes.advance()?;

        let freeze = disk.freeze()?;
        let (start, acknowledged) = (Instant::now(), writers.count());
        probes.advance().context("at the start of the freeze")?;
        thread::sleep(SHORTEST_FREEZE.saturating_sub(start.elapsed()));
        probes.advance().context("late in the freeze")?;
        probes.print(&before);
        // Each producer may still have been waiting for the response to a completed write.
        let during = writers.count() - acknowledged;
        ensure!(during <= PRODUCERS, "{during} writes to the frozen directory were acknowledged");
        drop(freeze);

        writers.advance().context("after the thaw")?;
        commit(2)?;
        probes.advance().context("after the thaw")?;
        writers.verify(rig)
    })
}

/// Returns whether the node's metrics report the directory as stalled.
fn is_reported(node: &Node, dir: &Path) -> Result<bool> {
    let (metrics, label) =
        (ops::get(node.ops_port, "/metrics")?.body, format!("directory=\"{}\"", dir.display()));
    let mut lines = metrics.lines().filter(|line| line.starts_with("ottla_log_directory_stalled{"));
    Ok(lines.any(|line| line.contains(&label) && line.ends_with(" 1")))
}

/// Returns the contents of a replica's segments.
fn log_bytes(node: &Node, topic: &str) -> Result<Vec<u8>> {
    let files = fs::read_dir(node.partition_dir(topic, 0)?)?.map(|entry| Ok(entry?.path()));
    let mut segments = files.collect::<Result<Vec<PathBuf>>>()?;
    segments.retain(|file| file.extension().is_some_and(|extension| extension == "log"));
    segments.sort();
    Ok(segments.iter().map(fs::read).collect::<Result<Vec<_>, _>>()?.concat())
}

/// Three nodes. One of node 1's two directories is frozen.
pub fn frozen_leader() -> Result<()> {
    let dir = scratch("isolation-leader")?;
    let disk = Disk::mount(&dir.join("disk"), 512)?;
    let mut rig = Rig::new(&ottla(), &dir, 3)?;
    let frozen_dir = rig.nodes[0].add_log_dir(&disk.path);
    rig.nodes.iter_mut().for_each(|node| node.set("replica.lag.time.max.ms", 15_000));
    rig.start()?;
    explained(&mut rig, |rig| {
        let node = rig.node(1);
        let [led, led_frozen] = topic_pair(rig, &disk, "led", &[1, 2, 3], "2")?;
        // With three required replicas, each acknowledgement proves that node 1 has replicated the record.
        let [followed, _] = topic_pair(rig, &disk, "strict", &[2, 1, 3], "3")?;
        let [_, followed_frozen] = topic_pair(rig, &disk, "followed", &[2, 1, 3], "2")?;
        let writers = [&led_frozen, &followed_frozen].map(|topic| Writers::start(rig, topic, 2));
        let mut probes = Probes::default();
        probes.add_usual(node, &led)?;
        let batch = plain_batch(1, 100).bytes();
        probes.add_round_trip(
            "replication into the healthy directory",
            REQUESTS,
            rig.node(2),
            &followed,
            batch,
        )?;
        writers.iter().try_for_each(Writers::advance)?;
        let before = probes.advance()?;

        let freeze = disk.freeze()?;
        probes.advance().context("at the start of the freeze")?;
        wait_for("the stall to be reported", || {
            ensure!(is_reported(node, &frozen_dir)?, "ottla_log_directory_stalled is not 1");
            Ok(())
        })?;
        ensure!(!is_reported(node, &node.data())?, "the healthy directory is reported as stalled");
        let mut admin = rig.node(2).client()?;
        wait_for("the leadership to move", || {
            let state = admin.partition(&led_frozen, 0)?;
            ensure!(state.leader > 1, "{led_frozen} is {state:?}");
            Ok(())
        })?;
        writers.iter().try_for_each(Writers::advance).context("during the freeze")?;
        probes.advance().context("late in the freeze")?;
        probes.print(&before);
        drop(freeze);

        wait_for("node 1 to rejoin the ISRs", || {
            for topic in [&led_frozen, &followed_frozen] {
                let state = admin.partition(topic, 0)?;
                ensure!(state.isr.len() == 3, "{topic} is {state:?}");
            }
            ensure!(!is_reported(node, &frozen_dir)?, "the directory is still reported as stalled");
            Ok(())
        })?;
        writers.iter().try_for_each(Writers::advance).context("after the thaw")?;
        probes.counts()?;
        drop(probes);
        writers.into_iter().try_for_each(|writers| writers.verify(rig))?;
        wait_for("identical replicas", || {
            for topic in [&led, &led_frozen, &followed, &followed_frozen] {
                let logs = rig.nodes.iter().map(|node| log_bytes(node, topic)).collect::<Result<Vec<_>>>()?;
                let lengths: Vec<usize> = logs.iter().map(Vec::len).collect();
                ensure!(
                    logs.iter().all(|log| *log == logs[0]),
                    "the replicas of {topic} differ: {lengths:?} bytes"
                );
            }
            Ok(())
        })
    })
}

/// A consumer reads many partitions that are not in the page cache, from a disk with 100 IOPS. Time is counted
/// in the disk's reads: a fetch needs at least one for each partition, and no probe may wait for most of them.
pub fn cold_consumer() -> Result<()> {
    const PARTITIONS: i32 = 700;
    const LONGEST_WAIT_IN_READS: u64 = 500;
    const BATCH_RECORDS: i32 = 8;
    let dir = scratch("isolation-cold")?;
    let disk = Disk::mount(&dir.join("disk"), 1024)?;
    let mut rig = Rig::new(&ottla(), &dir, 1)?;
    rig.nodes[0].set("log.dirs", disk.path.join("data").display());
    rig.nodes[0].set("metadata.log.dir", dir.join("metadata").display());
    rig.nodes[0].set("num.network.threads", 1);
    rig.start()?;
    rig.topic("cold", PARTITIONS, &[])?;
    let (partitions, batch): (Vec<i32>, _) =
        ((0..PARTITIONS).collect(), plain_batch(BATCH_RECORDS, 1024).bytes());
    for _ in 0..4 {
        rig.node(1).client()?.produce("cold", &partitions, &batch)?;
    }
    // After a restart the node remembers no positions and has no pages mapped.
    rig.stop()?;
    rig.cgroup = Some(Cgroup::io()?);
    rig.start()?;
    explained(&mut rig, |rig| {
        let node = rig.node(1);
        rig.wait_for_topic("cold", PARTITIONS)?;
        rig.topic("hot", 1, &[])?;
        host::sync(&disk.path)?;
        let evict =
            |from| (from..PARTITIONS).try_for_each(|index| host::evict(&node.partition_dir("cold", index)?));
        evict(0)?;
        let mut probes = Probes::default();
        probes.add_usual(node, "hot")?;
        let batch = plain_batch(1, 100).bytes();
        probes.add_round_trip("Produce and Fetch on a cold partition", REQUESTS, node, "cold", batch)?;
        let before = probes.advance()?;

        evict(1)?;
        rig.cgroup.as_ref().context("the node has no cgroup")?.limit_reads(&disk, 100)?;
        let (mut consumer, first_read) = (node.client()?, disk.reads()?);
        let offsets: Vec<(i32, i64)> =
            partitions.iter().map(|index| (*index, i64::from(BATCH_RECORDS))).collect();
        let cold = thread::spawn(move || -> Result<()> {
            let mut missing = offsets;
            while !missing.is_empty() {
                let fetched = consumer.fetch(Fetch { wait_ms: 500, ..Fetch::NOW }, "cold", &missing)?;
                let read: Vec<i32> =
                    fetched.iter().filter(|f| f.next_offset().is_some()).map(|f| f.partition).collect();
                missing.retain(|(partition, _)| !read.contains(partition));
            }
            Ok(())
        });
        // For each probe, its count and the disk's reads when that count was first seen.
        let mut seen: Vec<(usize, u64)> =
            probes.counts()?.into_iter().map(|count| (count, first_read)).collect();
        let start = Instant::now();
        while !cold.is_finished() {
            ensure!(start.elapsed() < TIMEOUT * 2, "the cold consumer does not finish");
            let reads = disk.reads()?;
            for (index, count) in probes.counts()?.into_iter().enumerate() {
                if count > seen[index].0 {
                    seen[index] = (count, disk.reads()?);
                }
                let waited = reads.saturating_sub(seen[index].1);
                ensure!(
                    waited < LONGEST_WAIT_IN_READS,
                    "{} waited for {waited} cold reads",
                    probes.name(index)
                );
            }
            thread::sleep(Duration::from_millis(20));
        }
        cold.join().ok().context("the cold consumer panicked")?.context("the cold consumer")?;
        let reads = disk.reads()? - first_read;
        println!("      the cold consumer caused {reads} reads in {:.1} s", start.elapsed().as_secs_f64());
        probes.print(&before);
        ensure!(reads > LONGEST_WAIT_IN_READS, "the data was not cold: the disk had only {reads} reads");
        probes.advance().map(drop)
    })
}
