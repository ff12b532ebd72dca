//! Runs three local nodes with a producer and a consumer, kills one node after another with SIGKILL, and
//! checks that no acknowledged record is lost, duplicated or reordered.
//!
//! Run it with `cargo run -p cluster`, or with `--release`. It builds the `ottla` binary if necessary, and exits with
//! status 1 if a check fails. `--stay` keeps the cluster running.

mod traffic;

use std::path::PathBuf;
use std::process::{Command, ExitCode};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use clap::Parser;
use ottla_local_cluster::{Cluster, Topology};
use traffic::Counters;

const TOPIC: &str = "orders";
const PARTITIONS: usize = 3;
/// The time after which a step counts as failed.
const LIMIT: Duration = Duration::from_secs(60);

/// Kill the nodes of a local cluster under load, and check that no record is lost.
#[derive(Debug, Parser)]
struct Arguments {
    /// Path of the ottla binary [default: built next to this program].
    #[arg(long)]
    ottla: Option<PathBuf>,
    /// Keep the cluster running at the end, until Ctrl-C.
    #[arg(long)]
    stay: bool,
}

fn main() -> ExitCode {
    match run(&Arguments::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("\nFAILED: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: &Arguments) -> Result<()> {
    let binary = arguments.ottla.clone().map_or_else(build_ottla, Ok)?;
    ensure!(binary.is_file(), "{} does not exist; use cargo run, or pass --ottla FILE", binary.display());
    let start = Instant::now();
    let mut cluster = Cluster::ephemeral(binary, Topology::combined(3))?;
    cluster.start_all()?;
    cluster.wait_ready(LIMIT)?;
    println!("three nodes are ready after {} ms: {}", start.elapsed().as_millis(), cluster.bootstrap());
    for node in cluster.nodes() {
        println!("  node {}: pid {}", node.id, node.pid().context("the node is not running")?);
    }
    let ports: Vec<(i32, u16)> = cluster.nodes().iter().filter_map(|n| Some((n.id, n.port?))).collect();
    let counters = Arc::new(Counters::new(PARTITIONS));
    let traffic = traffic::begin(TOPIC, ports, counters.clone());
    println!(
        "\n`{TOPIC}`: {PARTITIONS} partitions, three replicas each; an idempotent producer with acks=all, and a consumer\n"
    );
    let mut exercise = Exercise { cluster, counters };
    exercise.wait_for_progress("before any failure")?;
    exercise.wait_for_full_isr()?;

    let leader = exercise.leader(0)?;
    exercise.kill(&format!("the leader of {TOPIC}-0"), leader)?;
    let controller = exercise.cluster.controller().context("no active controller")?.id;
    exercise.kill("the active controller", controller)?;
    for partition in 1..PARTITIONS {
        let leader = exercise.leader(partition as i32)?;
        exercise.kill(&format!("next, the leader of {TOPIC}-{partition}"), leader)?;
    }

    let Exercise { cluster, counters } = exercise;
    counters.finish();
    traffic.join().map_err(|_| anyhow::anyhow!("the producer and consumer thread panicked"))?;
    counters.failure()?;
    let (acknowledged, read) = (counters.acknowledged(), counters.read());
    ensure!(read >= acknowledged, "{acknowledged} records were acknowledged, but only {read} were read");
    println!("\n{acknowledged} records acknowledged, every one read back once and in order. Lost: 0.");
    println!("Longest gap between acknowledgements: {} ms.", counters.max_ack_gap().as_millis());
    if arguments.stay {
        println!("\nThe cluster keeps running at {} until Ctrl-C.", cluster.bootstrap());
        loop {
            thread::park();
        }
    }
    Ok(())
}

/// Returns the path of the `ottla` binary next to this program. Under `cargo run`, first builds it in the same profile.
fn build_ottla() -> Result<PathBuf> {
    let binary = std::env::current_exe()?.with_file_name("ottla");
    let Some(cargo) = std::env::var_os("CARGO") else { return Ok(binary) };
    let directory = binary.parent().and_then(|directory| directory.parent().zip(directory.file_name()));
    let (target, profile) = directory.context("this program is not in Cargo's target directory")?;
    let mut build = Command::new(cargo);
    build.args(["build", "--package", "ottla-server", "--target-dir"]).arg(target);
    if profile != "debug" {
        build.arg("--profile").arg(profile);
    }
    let status = build.status().context("failed to run Cargo; pass --ottla FILE")?;
    ensure!(status.success(), "failed to build the ottla binary ({status})");
    Ok(binary)
}

struct Exercise {
    cluster: Cluster,
    counters: Arc<Counters>,
}

impl Exercise {
    /// Kills a node, restarts it, and prints how long the failover and the recovery took.
    fn kill(&mut self, description: &str, id: i32) -> Result<()> {
        println!("kill -9 of node {id} ({description})");
        self.counters.reset_ack_gap();
        let killed = Instant::now();
        self.cluster.kill(id)?;
        self.wait_for_progress("with two nodes")?;
        self.cluster.start(id)?;
        self.wait_for_full_isr()?;
        let again = killed.elapsed();
        self.wait_for_progress("with all three")?;
        println!(
            "  longest gap between acks: {} ms; the ISR is complete {} ms after the kill\n",
            self.counters.ack_gap().as_millis(),
            again.as_millis()
        );
        Ok(())
    }

    /// Waits until more records have been produced to and consumed from every partition, then prints the
    /// counters.
    fn wait_for_progress(&self, when: &str) -> Result<()> {
        let (start, before) = (Instant::now(), self.counters.each());
        loop {
            self.counters.failure()?;
            let now = self.counters.each();
            let moved = before.iter().zip(&now).all(|(old, new)| new.0 >= old.0 + 100 && new.1 > old.1);
            if moved && start.elapsed() > Duration::from_millis(500) {
                println!(
                    "  {when}: {} acknowledged, {} read",
                    self.counters.acknowledged(),
                    self.counters.read()
                );
                return Ok(());
            }
            if start.elapsed() > LIMIT {
                bail!(
                    "{when}: (acknowledged, read) by partition went from {before:?} to {now:?} in {} s",
                    LIMIT.as_secs()
                );
            }
            thread::sleep(Duration::from_millis(10));
        }
    }

    fn leader(&self, partition: i32) -> Result<i32> {
        let view = self.cluster.view()?;
        let leader = view.partition(TOPIC, partition).map(|p| p.leader).filter(|leader| *leader >= 0);
        leader.with_context(|| format!("{TOPIC}-{partition} has no leader"))
    }

    /// Waits until every node is ready and every replica is in sync.
    fn wait_for_full_isr(&mut self) -> Result<()> {
        let start = Instant::now();
        self.cluster.wait_ready(LIMIT)?;
        loop {
            let view = self.cluster.view().unwrap_or_default();
            let mine = view.partitions.iter().filter(|p| p.topic == TOPIC && p.isr.len() == 3);
            if mine.count() == PARTITIONS {
                return Ok(());
            }
            ensure!(start.elapsed() < LIMIT, "the ISR is incomplete after {} s: {view:?}", LIMIT.as_secs());
            thread::sleep(Duration::from_millis(5));
        }
    }
}
