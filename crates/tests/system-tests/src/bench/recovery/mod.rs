//! The part `recovery`: backup and restore beside a plain copy, a mirror beside MirrorMaker 2, and a failover. Every
//! cluster is Ottla.

mod backup;
mod mirror;

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::method::{Comparison, Options, Results};
use crate::cluster::rig::load::{IN_FLIGHT, Producer, Template, saturate};
use crate::cluster::rig::{Program, Rig, TIMEOUT, allow_open_files, wait_for};
use crate::process::{self, KillOnDrop, scratch};
use crate::server::{self, NODE_ENVIRONMENT, System};

const DIR: &str = "bench-recovery";
/// The directory of the running row, below [`DIR`].
const ROW: &str = "row";
const MIB: u64 = 1 << 20;
const RECORD_BYTES: usize = 1024;

struct Size {
    /// The bytes of one backup.
    backup: u64,
    /// The bytes of one run of a mirror.
    mirror: u64,
    /// The partitions of each of the ten topics of the row `memory`. Those of `failover` have a tenth.
    partitions: i32,
    /// The runs of a mirror that are discarded.
    warm_runs: usize,
    runs: usize,
    /// The runs of the row `memory`, which is slow and varies little.
    memory_runs: usize,
    /// The length of a latency run.
    latency: Duration,
}

const FULL: Size = Size {
    backup: 1024 * MIB,
    mirror: 256 * MIB,
    partitions: 1_000,
    warm_runs: 4,
    runs: 3,
    memory_runs: 1,
    latency: Duration::from_secs(4),
};
const QUICK: Size = Size {
    backup: 128 * MIB,
    mirror: 32 * MIB,
    partitions: 100,
    warm_runs: 1,
    runs: 1,
    memory_runs: 1,
    latency: Duration::from_secs(1),
};

type Row = fn(&Size) -> Result<Vec<Comparison>>;
const ROWS: [(&str, Row); 5] = [
    ("file", backup::file),
    ("minio", backup::minio),
    ("memory", backup::memory),
    ("mirror", mirror::beside_mirror_maker),
    ("failover", mirror::failover),
];

/// Runs the selected rows. The files of a row that fails stay until the next run.
pub fn measure(options: &Options, results: &mut Results) -> Result<()> {
    options.check_rows(&ROWS.map(|(name, _)| name))?;
    allow_open_files(8192)?;
    let mut size = if options.quick { QUICK } else { FULL };
    if let Some(runs) = options.runs {
        (size.runs, size.memory_runs) = (runs, runs);
    }
    scratch(DIR)?;
    for (name, row) in ROWS.into_iter().filter(|(name, _)| options.selects(name)) {
        let dir = scratch(&format!("{DIR}/{ROW}"))?;
        if results.row(name, options, || row(&size))? {
            fs::remove_dir_all(dir)?;
        } else {
            let kept = dir.with_file_name(name);
            fs::rename(dir, &kept)?;
            println!("   its logs are in {}", kept.display());
        }
    }
    Ok(())
}

/// Returns an empty directory of the running row.
fn new_dir(name: &str) -> Result<PathBuf> {
    scratch(&format!("{DIR}/{ROW}/{name}"))
}

/// Starts an empty cluster, in place of an earlier one of this name. Its ID is made of the name.
fn cluster(name: &str, nodes: usize) -> Result<Rig> {
    let mut rig = Rig::new(&Program::of(System::Ottla), &new_dir(name)?, nodes)?;
    rig.cluster_id = format!("{name:A<22}");
    // Waiting for a copied topic must not create it.
    rig.nodes.iter_mut().for_each(|node| node.set("auto.create.topics.enable", false));
    rig.start()?;
    // The offsets topic is created here, and not during a measurement.
    wait_for("the group coordinator", || rig.node(1).client()?.find_coordinator("bench"))?;
    Ok(rig)
}

fn address(rig: &Rig) -> String {
    format!("127.0.0.1:{}", rig.node(1).port)
}

fn create_topic(rig: &Rig, topic: &str, partitions: i32) -> Result<()> {
    rig.topic(topic, partitions, &[("retention.ms", "-1")])
}

/// Returns each node that leads partitions of the topic, with their indexes.
fn leaders(rig: &Rig, topic: &str) -> Result<Vec<(i32, Vec<i32>)>> {
    let states = rig.node(1).client()?.metadata(topic)?.partitions;
    let led = |id: i32| states.iter().filter(|(_, it)| it.leader == id).map(|(index, _)| *index).collect();
    let all = rig.nodes.iter().map(|node| (node.id, led(node.id)));
    Ok(all.filter(|(_, led): &(i32, Vec<i32>)| !led.is_empty()).collect())
}

/// Writes at least this many bytes in full batches, spread over the partitions, and returns the bytes written.
fn write(rig: &Rig, topic: &str, bytes: u64) -> Result<u64> {
    let (template, mut producers) = (Template::full(RECORD_BYTES), Vec::new());
    for (leader, partitions) in leaders(rig, topic)? {
        let mut client = rig.node(leader).client()?;
        let id = client.producer_id()?;
        producers.push(Producer::new(client, id, topic, &partitions, partitions.len().min(100), &template));
    }
    Ok(saturate(&mut producers, IN_FLIGHT, TIMEOUT, bytes)?.bytes)
}

/// Creates ten topics, `part0` to `part9`, with about three batches in each partition.
fn create_parts(rig: &Rig, partitions: i32) -> Result<Vec<String>> {
    let topics: Vec<String> = (0..10).map(|index| format!("part{index}")).collect();
    for topic in &topics {
        create_topic(rig, topic, partitions)?;
        write(rig, topic, partitions as u64 * (48 << 10))?;
    }
    Ok(topics)
}

/// The patterns that select the first of those topics and all of them, each with the number of topics.
const PARTS: [(&str, usize); 2] = [("part0", 1), ("part.*", 10)];

/// Returns the sum of the topic's end offsets.
fn records(rig: &Rig, topic: &str) -> Result<i64> {
    let mut sum = 0;
    for (leader, partitions) in leaders(rig, topic)? {
        sum +=
            rig.node(leader).client()?.latest_offsets(topic, &partitions)?.iter().map(|it| it.1).sum::<i64>();
    }
    Ok(sum)
}

/// Fails unless the copy of a topic has this many records.
fn check_copy(rig: &Rig, topic: &str, expected: i64) -> Result<()> {
    let found = wait_for(topic, || records(rig, topic))?;
    ensure!(found == expected, "the copy of {topic} has {found} records, not {expected}");
    Ok(())
}

/// The cost of a command.
struct Usage {
    seconds: f64,
    /// The peak RSS, as last read before the command ended.
    peak_mib: f64,
}

/// Runs `ottla` with only this environment. The command must succeed.
fn ottla(arguments: &[&str], environment: &[(&str, String)]) -> Result<Usage> {
    let (mut command, log) = (Command::new(server::binary()), new_dir("command")?.join("output.log"));
    command.args(arguments).env_clear().envs(NODE_ENVIRONMENT).envs(environment.iter().cloned());
    process::log_to(&mut command, &log)?;
    let (start, mut peak_mib) = (Instant::now(), 0.0);
    let mut child = KillOnDrop(command.spawn()?);
    let status = loop {
        peak_mib = server::peak_mib(child.id()).unwrap_or(peak_mib);
        match child.try_wait()? {
            None if start.elapsed() < TIMEOUT => thread::sleep(Duration::from_millis(5)),
            status => break status,
        }
    };
    let seconds = start.elapsed().as_secs_f64();
    ensure!(
        status.is_some_and(|status| status.success()),
        "`ottla {}` {}:\n{}",
        arguments.join(" "),
        status.map_or("timed out".to_owned(), |status| format!("ended with {status}")),
        process::last_lines(&process::read_log(&log), 10)
    );
    Ok(Usage { seconds, peak_mib })
}
