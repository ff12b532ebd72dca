//! Measures how soon group members receive records after joining, after another member is killed, and after
//! their coordinator is killed. Uses three nodes, a continuous producer, and default client settings and
//! session timeouts.

use std::collections::BTreeMap;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use ottla_harness::machine::now_ms;

use super::Scale;
use super::report::Figures;
use crate::cluster::coordinators::partition_of;
use crate::cluster::nodes::{Nodes, Shape, Voters};
use crate::cluster::wire;
use crate::programs::{Java, Program};
use crate::server::System;
use crate::{peers, process};

const TOPIC: &str = "paced";
const PARTITIONS: i32 = 4;
const PROTOCOLS: [&str; 4] = ["classic", "consumer", "share", "streams"];
/// The partition count of `__consumer_offsets`.
const COORDINATORS: i32 = 5;
/// A timeout longer than a killed member's session plus the following rebalance.
const LIMIT: Duration = Duration::from_secs(180);

/// The parts that can be run separately.
pub const PARTS: [&str; 2] = ["group-joins", "group-kills"];

/// Runs all [`PARTS`], or `only` one, on a single cluster.
pub fn measure(system: System, scale: Scale, only: Option<&str>, figures: &mut Figures) -> Result<()> {
    let java = Java::with(peers::streams_jars()?, "groups", "Pace")?;
    // Disable the initial rebalance delay on both systems, as these nodes already do for classic groups.
    let at_once = [("group.streams.initial.rebalance.delay.ms", "0")];
    let (heap, shape) = (peers::HEAP_OF_SERVER, Shape::Combined(3));
    let mut nodes = Nodes::of_kinds(&[system], heap, "bench-groups", shape, Voters::Static, &at_once)?;
    nodes.start_and_wait()?;
    nodes.create_in_sync(TOPIC, PARTITIONS, 3)?;
    let write = java.command(&nodes.bootstrap(), &["write", TOPIC, &PARTITIONS.to_string()]);
    let mut writer = Program::start(nodes.dir(), "writer", write)?;
    let [of_joins, of_kills] = PARTS.map(|part| only.is_none_or(|only| only == part));
    if of_joins {
        joins(&java, &nodes.bootstrap(), scale, figures)?;
    }
    if of_kills {
        kills(&java, &mut nodes, figures)?;
    }
    writer.works()?;
    nodes.no_panic()
}

/// Measures joining an empty group and joining a group that has one member.
fn joins(java: &Java, bootstrap: &str, scale: Scale, figures: &mut Figures) -> Result<()> {
    // The first rounds warm up the JVM's JIT.
    let rounds = if scale.latency < 1_000 { 4 } else { 16 };
    let mut joins = java.command(bootstrap, &["joins", TOPIC, &rounds.to_string()]);
    let printed = process::checked(&mut joins, 2 * LIMIT)?;
    for protocol in PROTOCOLS {
        let times = |which: &str| -> Vec<f64> {
            let words = format!("{which} {protocol} ");
            let micros =
                printed.lines().filter_map(|line| line.strip_prefix(&words)?.trim().parse::<f64>().ok());
            micros.map(|micros| micros / 1000.0).collect()
        };
        let mut first = times("first");
        first.drain(..first.len() / 2);
        first.sort_by(f64::total_cmp);
        let median = first.get(first.len() / 2).context("no member joined")?;
        figures.put(&format!("{protocol} group: join to first record"), "ms", *median);
        if protocol == "streams" {
            continue;
        }
        let second = times("second");
        ensure!(!second.is_empty(), "no second member joined: {printed}");
        let mean = second.iter().sum::<f64>() / second.len() as f64;
        figures.put(&format!("{protocol} group: second member, join to first record"), "ms", mean);
    }
    Ok(())
}

/// Kills one member of a group of each protocol simultaneously, then kills their coordinator.
fn kills(java: &Java, nodes: &mut Nodes, figures: &mut Figures) -> Result<()> {
    let (dir, bootstrap) = (nodes.dir().to_owned(), nodes.bootstrap());
    let start = |name: &str, words: &[&str]| Program::start(&dir, name, java.command(&bootstrap, words));
    let groups = groups_of_one_coordinator();
    let words = [&["members", TOPIC][..], &groups.each_ref().map(String::as_str)[..]].concat();
    let mut survivor = start("survivor", &words)?;
    next(&mut survivor, now_ms())?;
    let mut victim = start("victim", &words)?;
    while shares(&victim).len() < PROTOCOLS.len() {
        victim.works()?;
        thread::sleep(Duration::from_millis(200));
    }
    // Wait until both members have their assignments and all rebalances are over.
    thread::sleep(Duration::from_secs(12));
    // Java's share consumer keeps reading a revoked partition if it acknowledges that partition's records
    // after the revocation.
    let read = received(&survivor, now_ms() - 3_000)?;
    let killed_ms = now_ms();
    victim.kill()?;
    for (protocol, ms) in next(&mut survivor, killed_ms)? {
        if read.keys().filter(|(of, _)| of == protocol).count() == PARTITIONS as usize {
            println!(
                "{protocol} group: no result for kill -9 of a member: the other one read all partitions"
            );
            continue;
        }
        figures.put(&format!("{protocol} group: kill -9 of a member, to the next record"), "ms", ms);
    }
    let coordinator = wire::coordinator(nodes.ports()[0], &groups[0])?;
    let killed_ms = now_ms();
    nodes.kill(coordinator)?;
    for (protocol, ms) in next(&mut survivor, killed_ms)? {
        figures.put(&format!("{protocol} group: kill -9 of the coordinator, to the next record"), "ms", ms);
    }
    Ok(())
}

/// Returns a group id for each protocol, all mapping to the same partition of `__consumer_offsets`.
fn groups_of_one_coordinator() -> [String; 4] {
    PROTOCOLS.map(|protocol| {
        let mut names = (0..).map(|at| format!("{protocol}-{at}"));
        names.find(|name| partition_of(name, COORDINATORS) == 0).expect("some name maps to the partition")
    })
}

/// Returns the protocols through which the member has received records.
fn shares(member: &Program) -> Vec<&'static str> {
    let printed = member.output();
    PROTOCOLS.into_iter().filter(|protocol| printed.lines().any(|line| line.starts_with(protocol))).collect()
}

/// Returns when the member first received a record written since `from_ms`, by protocol and partition.
fn received(member: &Program, from_ms: i64) -> Result<BTreeMap<(String, i64), i64>> {
    let (printed, mut first) = (member.output(), BTreeMap::new());
    // The last line may be incomplete.
    for line in printed[..printed.rfind('\n').unwrap_or(0)].lines() {
        let (protocol, numbers) = line.split_once(' ').context("the line names no protocol")?;
        let numbers: Vec<i64> = numbers.split(' ').map(str::parse).collect::<Result<_, _>>()?;
        let [partition, written_ms, received_ms] = numbers[..] else { continue };
        if written_ms >= from_ms {
            first.entry((protocol.to_owned(), partition)).or_insert(received_ms);
        }
    }
    Ok(first)
}

/// Waits until the member has received a record written since `from_ms` from every partition through every
/// protocol. Returns each protocol's time to its slowest partition, in ms.
fn next(member: &mut Program, from_ms: i64) -> Result<BTreeMap<&'static str, f64>> {
    let start = Instant::now();
    loop {
        member.works()?;
        let first = received(member, from_ms)?;
        if first.len() == PROTOCOLS.len() * PARTITIONS as usize {
            let last = |protocol: &str| {
                let all = first.iter().filter(|((of, _), _)| of == protocol);
                all.map(|(_, received_ms)| received_ms - from_ms).max().unwrap_or_default() as f64
            };
            return Ok(PROTOCOLS.into_iter().map(|protocol| (protocol, last(protocol))).collect());
        }
        ensure!(start.elapsed() < LIMIT, "after {} s only {:?} were read", LIMIT.as_secs(), first.keys());
        thread::sleep(Duration::from_millis(500));
    }
}
