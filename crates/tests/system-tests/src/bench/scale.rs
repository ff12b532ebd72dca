//! Benchmarks three nodes with a very large number of partitions: creation, idle cost, node restart and
//! controller failover.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};

use super::Scale;
use super::report::Figures;
use crate::cluster::nodes::{Nodes, Shape, Voters};
use crate::cluster::wire;
use crate::server::{System, cpu_seconds, resident_mib};

const COPIES: i16 = 3;
/// The number of partitions per topic.
const EACH: u64 = 1_000;
/// The total partition count as a multiple of the single-node benchmark's.
const TIMES: u64 = 10;
/// A hang guard, far longer than the slowest expected step.
const LIMIT: Duration = Duration::from_secs(1_800);

/// Runs all scale benchmarks on one cluster.
pub fn measure(system: System, scale: Scale, figures: &mut Figures) -> Result<()> {
    let count = scale.partitions * TIMES;
    let what = |text: &str| format!("{count} partitions on three nodes: {text}");
    let mut nodes = Nodes::make(system, "bench-scale", Shape::Combined(3), Voters::Static)?;
    nodes.start_and_wait()?;
    thread::sleep(Duration::from_secs(3));
    let empty = resident(&nodes)?;

    let begun = Instant::now();
    for topic in 0..count / EACH {
        create(&nodes, &format!("many-{topic}"), EACH as i32)?;
    }
    figures.put(&what("creation time"), "s", begun.elapsed().as_secs_f64());
    whole(&nodes, count)?;
    figures.put(&what("until all replicas are in sync"), "s", begun.elapsed().as_secs_f64());
    thread::sleep(Duration::from_secs(5));
    let kib = (resident(&nodes)? - empty) * 1024.0 / (count * COPIES as u64) as f64;
    figures.put(&what("RSS per replica"), "KiB", kib);
    let before = processor(&nodes)?;
    thread::sleep(Duration::from_secs(scale.idle));
    let spent = (processor(&nodes)? - before) / 3.0;
    figures.put(&what("idle CPU per node"), "% of a core", spent / scale.idle as f64 * 100.0);

    let leader = nodes.controller()?;
    let restarted = leader % 3 + 1;
    let begun = Instant::now();
    nodes.stop(restarted)?;
    figures.put(&what("node shutdown"), "s", begun.elapsed().as_secs_f64());
    thread::sleep(Duration::from_secs(2));
    let begun = Instant::now();
    nodes.start(restarted)?;
    until_serving(&nodes, restarted)?;
    figures.put(&what("restart until the node responds"), "s", begun.elapsed().as_secs_f64());
    whole(&nodes, count)?;
    figures.put(&what("restart until all replicas are in sync"), "s", begun.elapsed().as_secs_f64());

    let mut silences = Vec::new();
    for round in 0..3 {
        let leader = nodes.controller()?;
        nodes.kill(leader)?;
        let begun = Instant::now();
        create_with(&nodes, &format!("after-{round}"), 1, 2)?;
        silences.push(begun.elapsed().as_secs_f64() * 1000.0);
        nodes.start(leader)?;
        until_serving(&nodes, leader)?;
        whole(&nodes, count)?;
    }
    silences.sort_by(f64::total_cmp);
    figures.put(&what("kill -9 of the controller, until a topic can be created"), "ms", silences[1]);
    nodes.no_panic()
}

/// Creates a topic, retrying until it succeeds.
fn create(nodes: &Nodes, name: &str, partitions: i32) -> Result<()> {
    create_with(nodes, name, partitions, COPIES)
}

fn create_with(nodes: &Nodes, name: &str, partitions: i32, copies: i16) -> Result<()> {
    let begun = Instant::now();
    loop {
        for port in nodes.ports() {
            match wire::create_topic(port, name, partitions, copies) {
                // 36 is TOPIC_ALREADY_EXISTS: an earlier attempt succeeded, but its response was lost.
                Ok(0 | 36) => return Ok(()),
                _ if begun.elapsed() > LIMIT => bail!("topic {name} is not created after {LIMIT:?}"),
                _ => thread::sleep(Duration::from_millis(5)),
            }
        }
    }
}

/// Waits until every node reports `count` partitions with a full ISR.
fn whole(nodes: &Nodes, count: u64) -> Result<()> {
    let begun = Instant::now();
    for port in nodes.ports() {
        loop {
            let view = wire::view(port).unwrap_or_default();
            let many = view.partitions.iter().filter(|((name, _), _)| name.starts_with("many-"));
            let in_sync = many.filter(|(_, p)| p.isr.len() == p.replicas.len()).count() as u64;
            if in_sync == count {
                break;
            }
            ensure!(begun.elapsed() < LIMIT, "{in_sync} of {count} partitions are in sync after {LIMIT:?}");
            thread::sleep(Duration::from_millis(100));
        }
    }
    Ok(())
}

/// Waits until the node lists all brokers.
fn until_serving(nodes: &Nodes, id: i32) -> Result<()> {
    let begun = Instant::now();
    let port = nodes.all.iter().find(|node| node.id == id).and_then(|node| node.port).unwrap_or_default();
    while wire::view(port).map_or(0, |view| view.brokers.len()) < 3 {
        ensure!(begun.elapsed() < LIMIT, "node {id} does not serve after {LIMIT:?}");
        thread::sleep(Duration::from_millis(5));
    }
    Ok(())
}

fn resident(nodes: &Nodes) -> Result<f64> {
    nodes.all.iter().filter_map(|node| node.pid()).map(resident_mib).sum()
}

fn processor(nodes: &Nodes) -> Result<f64> {
    nodes.all.iter().filter_map(|node| node.pid()).map(cpu_seconds).sum()
}
