//! One node with a small second disk: a corrupt segment, too many connections, and a disk that freezes, fills up
//! and disappears.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use anyhow::{Context, Result, ensure};

use super::prometheus::Prometheus;
use crate::batch::{self, Batch};
use crate::client::{BATCH_HEADER, Layout, produce_request};
use crate::cluster::rig::host::Disk;
use crate::cluster::rig::{Node, Program, Rig, TIMEOUT};
use crate::process::{self, scratch};
use crate::server::System;

pub const ALERTS: &[&str] = &[
    "OttlaCompactionFailing",
    "OttlaDataAlarm",
    "OttlaDiskFull",
    "OttlaDiskSpaceLow",
    "OttlaLogDirectoryOffline",
    "OttlaLogDirectoryStalled",
    "OttlaOpenFilesHigh",
    "OttlaScrubBehind",
];

const OPEN_FILES: u32 = 1_000;
const LOW_BYTES: u64 = 40 << 20;
const REFUSE_BYTES: u64 = 10 << 20;

/// Sets thresholds that do not depend on the size of this machine's own disk.
pub fn set_disk_thresholds(node: &mut Node) {
    node.set("ottla.disk.low.bytes", LOW_BYTES);
    node.set("ottla.disk.refuse.bytes", REFUSE_BYTES);
    node.set("ottla.disk.hold.bytes", REFUSE_BYTES / 10);
}

pub fn run() -> Result<()> {
    let dir = scratch("monitoring-node")?;
    let disk = Disk::mount(&dir.join("disk"), 256)?;
    let mut rig = Rig::new(&Program::of(System::Ottla), &dir, 1)?;
    rig.open_files = Some(OPEN_FILES);
    let second = rig.nodes[0].add_log_dir(&disk.path);
    set_disk_thresholds(&mut rig.nodes[0]);
    rig.nodes[0].set("log.cleaner.backoff.ms", 500);
    rig.start()?;
    // The node puts one partition in each directory.
    rig.topic("events", 2, &[])?;
    let mut prometheus = Prometheus::start(&dir, &rig)?;
    let firing = prometheus.firing()?;
    ensure!(firing.is_empty(), "{firing:?} fire on a healthy node");

    let stray = second.join(format!("old-0.{:032}-stray", 1));
    prometheus.inject(&["OttlaDataAlarm"], || {
        rig.stop()?;
        fs::create_dir(&stray)?;
        rig.start()
    })?;
    fs::remove_dir(&stray)?;
    prometheus.resolves("OttlaDataAlarm")?;

    let node = rig.node(1);
    prometheus.inject(&["OttlaCompactionFailing"], || corrupt_compacted_topic(&rig))?;

    let scrub = |key: &str, value: &str| node.client()?.configure(1, &format!("ottla.scrub.{key}"), value);
    prometheus.inject(&["OttlaScrubBehind"], || {
        scrub("max.bytes.per.second", "1024")?;
        scrub("interval.ms", "1000")
    })?;
    scrub("interval.ms", "0")?;
    prometheus.resolves("OttlaScrubBehind")?;

    let connections = prometheus.inject(&["OttlaOpenFilesHigh"], || {
        let open = open_files(node)?;
        (open..OPEN_FILES as usize * 70 / 100).map(|_| node.client()).collect::<Result<Vec<_>>>()
    })?;
    drop(connections);
    prometheus.resolves("OttlaOpenFilesHigh")?;

    let freeze = prometheus.inject(&["OttlaLogDirectoryStalled"], || {
        let (freeze, mut client) = (disk.freeze()?, node.client()?);
        client.send(&produce_request("events", &[0, 1], &Batch::plain(1).bytes(), -1))?;
        Ok((freeze, client))
    })?;
    drop(freeze);
    prometheus.resolves("OttlaLogDirectoryStalled")?;

    let (first, last) = (disk.path.join("ballast-1"), disk.path.join("ballast-2"));
    prometheus.inject(&["OttlaDiskSpaceLow"], || fill(&first, (LOW_BYTES + REFUSE_BYTES) / 2))?;
    prometheus.inject(&["OttlaDiskFull"], || fill(&last, REFUSE_BYTES / 2))?;
    [first, last].iter().try_for_each(fs::remove_file)?;
    prometheus.resolves("OttlaDiskFull")?;
    prometheus.resolves("OttlaDiskSpaceLow")?;

    prometheus
        .inject(&["OttlaLogDirectoryOffline"], || Ok(fs::rename(&second, second.with_extension("gone"))?))?;
    rig.check()?;
    prometheus.finish(ALERTS)
}

fn open_files(node: &Node) -> Result<usize> {
    Ok(fs::read_dir(format!("/proc/{}/fd", node.pid()?))?.count())
}

/// Creates a file that leaves `free` bytes on its disk.
fn fill(path: &Path, free: u64) -> Result<()> {
    let file = File::create(path)?;
    let space = rustix::fs::fstatvfs(&file)?;
    let bytes =
        (space.f_bavail * space.f_frsize).checked_sub(free).context("the disk is too full already")?;
    Ok(rustix::fs::fallocate(&file, rustix::fs::FallocateFlags::empty(), 0, bytes)?)
}

/// Damages a record in a closed segment, and then enables compaction.
fn corrupt_compacted_topic(rig: &Rig) -> Result<()> {
    let node = rig.node(1);
    node.client()?.create_topic("table", Layout::On(&[1]), &[("segment.bytes", "1048576")])?;
    rig.wait_for_topic("table", 1)?;
    for _ in 0..3 {
        node.client()?.produce("table", &[0], &Batch::of(batch::record(0, &[b'x'; 600_000]), 1).bytes())?;
    }
    let segment = node.partition_dir("table", 0)?.join("00000000000000000000.log");
    File::options().write(true).open(segment)?.write_all_at(b"damage", BATCH_HEADER as u64 + 100)?;
    let mut configs = System::Ottla.program("kafka-configs")?;
    configs.args(["--bootstrap-server", &format!("127.0.0.1:{}", node.port), "--alter", "--topic", "table"]);
    process::checked(configs.args(["--add-config", "cleanup.policy=compact"]), TIMEOUT).map(drop)
}
