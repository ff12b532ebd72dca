//! Benchmarks share group consumption on one node and on three. Apache Kafka's tool shows what users see;
//! Ottla's lightweight consumers make the brokers the bottleneck.

use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};

use super::cluster;
use super::load::{Load, Target};
use super::report::Figures;
use crate::process;
use crate::server::{Server, Site, System, children_cpu_seconds};

const LIMIT: Duration = Duration::from_secs(900);
const TOOL: &str = "kafka-share-consumer-perf-test";
/// The number of concurrent lightweight consumers.
const LIGHT: &str = "3";

/// Runs all share group benchmarks.
pub fn measure(system: System, load: &Load, figures: &mut Figures) -> Result<()> {
    let site = Site::fresh(&format!("bench-share-{system:?}").to_lowercase())?
        .with("share.coordinator.state.topic.replication.factor", "1")
        .with("share.coordinator.state.topic.min.isr", "1");
    let server = Server::start(system, &site)?;
    on(&Target::one(&server), load, figures)?;
    server.stop()?;
    let mut nodes = cluster::three(system, "bench-share-cluster")?;
    nodes.start_and_wait()?;
    let mut plain = Figures::quiet();
    on(&cluster::target(&nodes), load, &mut plain)?;
    for (name, unit, value) in plain.into_rows() {
        figures.put(&format!("three nodes: {name}"), unit, value);
    }
    nodes.no_panic()
}

/// Benchmarks one target. The first pass warms up the JVM's JIT.
fn on(target: &Target, load: &Load, figures: &mut Figures) -> Result<()> {
    let mut nowhere = Figures::quiet();
    for (records, figures) in [(load.scale.warm / 3, &mut nowhere), (load.scale.records / 3, figures)] {
        let topic = load.produce(target, 100, records, "1", &mut Figures::quiet())?;
        let theirs = load.command(TOOL)?;
        read(target, load, &topic, records, theirs, "share group", figures)?;
        let mut light = System::Ottla.program(TOOL)?;
        light.args(["--threads", LIGHT]);
        // Pin the brokers to one core, leaving the others to the clients.
        on_cores(target, 1)?;
        let read = read(target, load, &topic, records, light, "share group: native consumers", figures);
        on_cores(target, thread::available_parallelism()?.get())?;
        read?;
    }
    Ok(())
}

/// Consumes and acknowledges the whole topic with a new share group.
fn read(
    target: &Target,
    load: &Load,
    topic: &str,
    records: u64,
    mut tool: Command,
    name: &str,
    figures: &mut Figures,
) -> Result<()> {
    let group = format!("{}-{topic}", name.replace([' ', ':'], "-"));
    let earliest = ["--alter", "--entity-type", "groups", "--entity-name", &group, "--add-config"];
    load.tool(target, "kafka-configs", &[&earliest[..], &["share.auto.offset.reset=earliest"]].concat())?;
    let (before, clients, began) = (target.cpu_seconds()?, children_cpu_seconds()?, Instant::now());
    tool.args(["--bootstrap-server", &target.bootstrap, "--topic", topic, "--group", &group]);
    let text =
        process::checked(tool.args(["--num-records", &records.to_string(), "--timeout", "60000"]), LIMIT)?;
    let spent = target.cpu_seconds()? - before;
    let busy = (children_cpu_seconds()? - clients) / began.elapsed().as_secs_f64();
    let row: Vec<&str> = text.lines().last().context("no row")?.split(',').map(str::trim).collect();
    ensure!(row.len() > 5, "unexpected output of {TOOL}: {text}");
    let read: u64 = row[5].parse()?;
    ensure!(read >= records, "{read} records of {records} were read");
    figures.put(&format!("{name}: rate"), "records/s", row[4].parse()?);
    figures.put(&format!("{name}: broker CPU"), "s per million", spent / records as f64 * 1e6);
    figures.put(&format!("{name}: cores used by consumers"), "cores", busy);
    Ok(())
}

/// Pins all broker threads to the first `count` cores.
fn on_cores(target: &Target, count: usize) -> Result<()> {
    for pid in &target.pids {
        let mut command = Command::new("taskset");
        let cores = format!("0-{}", count - 1);
        process::checked(command.args(["-a", "-c", "-p", &cores, &pid.to_string()]), LIMIT)?;
    }
    Ok(())
}
