//! `nodes`: rolling restarts, `ottla node drain` and `remove`, and the continuous balancer, on real processes under
//! `acks=all` load.

mod balancer;
mod drain;
mod mistakes;
mod restart;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use ottla_local_cluster::Process;

use crate::batch;
use crate::cluster::nodes::{Nodes, Shape, Voters};
use crate::machine::Need;
use crate::peers::HEAP_OF_SERVER;
use crate::process;
use crate::programs::until;
use crate::server::{System, free_ports};
use crate::tally::Tally;

pub const NEEDS: &[Need] = &[Need::Kcat];

/// Detects a hang.
const LIMIT: Duration = Duration::from_secs(240);
/// A throttle in bytes per second at which a partition of [`Rig::fill`] takes minutes to copy.
const CRAWL: &str = "10000";
/// The topic of the [`Ledger`](crate::cluster::ledger::Ledger).
const LOAD: &str = "load";
/// A topic with enough data for a throttle to matter.
const BULK: &str = "bulk";

pub fn run(tally: &mut Tally, _: System) {
    tally.check("a rolling restart gated by the two checks keeps min.insync.replicas", restart::rolling);
    tally.check("the checks pass after a cold start, also with a broker missing", restart::cold_start);
    tally.check("a drain is interrupted, undone and resumed, and the node is removed", drain::interrupted);
    tally.check("refusals name the cause and the fix, and change nothing", drain::refusals);
    tally.check("a voter does not start without its role or its static voters", mistakes::lost_vote);
    tally.check(
        "a voter on a wrong port is unavailable, and a raised min.insync.replicas applies",
        mistakes::wrong_port_and_minimum_isr,
    );
    tally.check("a dead broker and dedicated controllers are removed", drain::dead_and_controllers);
    tally.check(
        "the balancer fills a new broker across failovers, and rebuilds a dead one",
        balancer::fills_and_rebuilds,
    );
    tally.check("checks, balancing and draining work with SASL and ACLs", balancer::secured);
}

/// A cluster of Ottla nodes whose operations ports are known.
struct Rig {
    nodes: Nodes,
    /// By node id, from 1.
    ops_ports: Vec<u16>,
    /// The options that every tool needs to authenticate.
    credentials: Vec<String>,
}

impl Rig {
    /// Formats a cluster without starting it. `racks` has the racks of the first nodes.
    fn new(
        name: &str,
        shape: Shape,
        voters: Voters,
        racks: &[&str],
        settings: &[(&str, &str)],
    ) -> Result<Rig> {
        let mut nodes = Nodes::of_kinds(&[System::Ottla], HEAP_OF_SERVER, name, shape, voters, settings)?;
        // The listeners have the first eight.
        let ops_ports = free_ports::<15>()?[8..].to_vec();
        for (id, port) in (1..=nodes.all.len() as i32).zip(&ops_ports) {
            // The tests count replicas, and the audit log's topic would appear at any time.
            nodes.configure(
                id,
                &[("ottla.ops.listener", &format!("127.0.0.1:{port}")), ("ottla.audit.enable", "false")],
            )?;
        }
        for (id, rack) in (1..).zip(racks) {
            nodes.configure(id, &[("broker.rack", rack)])?;
        }
        Ok(Rig { nodes, ops_ports, credentials: Vec::new() })
    }

    /// Starts nodes and waits until they are in sync.
    fn start(&mut self, ids: &[i32]) -> Result<()> {
        ids.iter().try_for_each(|id| self.nodes.start(*id))?;
        ids.iter().try_for_each(|id| self.await_check(*id, "in-sync"))
    }

    fn check_command(&self, id: i32, check: &str) -> Result<Command> {
        let mut command = System::Ottla.program("node")?;
        command.args([
            "check",
            check,
            "--url",
            &format!("http://127.0.0.1:{}", self.ops_ports[id as usize - 1]),
        ]);
        Ok(command)
    }

    fn await_check(&self, id: i32, check: &str) -> Result<()> {
        let passed = process::checked(self.check_command(id, check)?.args(["--wait", "200"]), LIMIT);
        passed.map(drop).with_context(|| self.nodes.node(id).tail())
    }

    /// Builds a command for the cluster from a line of words, of which the first is the tool.
    fn command(&self, line: &str) -> Result<Command> {
        let mut words = line.split(' ');
        let tool = words.next().context("a tool")?;
        let mut command = System::Ottla.program(tool)?;
        let flag = if tool.starts_with("kafka-") { "--bootstrap-server" } else { "-b" };
        let bootstrap = [flag, &self.nodes.bootstrap()].map(str::to_owned);
        let options = bootstrap.iter().chain(&self.credentials);
        match tool {
            "kafka-metadata-quorum" => command.args(options).args(words),
            _ => command.args(words).args(options),
        };
        Ok(command)
    }

    fn run(&self, line: &str) -> Result<String> {
        process::checked(&mut self.command(line)?, LIMIT)
    }

    /// Starts a command, and waits until it has printed `text`.
    fn spawn(&self, line: &str, text: &str) -> Result<Process> {
        let path = self.nodes.dir().join("command.log");
        let (mut command, log) = (self.command(line)?, File::create(&path)?);
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let child = Process::start(command)?;
        let printed = until(text, LIMIT, || Ok(fs::read_to_string(&path)?.contains(text)));
        printed.with_context(|| fs::read_to_string(&path).unwrap_or_default())?;
        Ok(child)
    }

    /// Sets cluster-wide broker configs, given as `key=value,key=value`.
    fn configure(&self, pairs: &str) -> Result<()> {
        self.run(&format!(
            "kafka-configs --alter --entity-type brokers --entity-default --add-config {pairs}"
        ))
        .map(drop)
    }

    /// Creates a topic with `--replica-assignment`.
    fn create(&self, topic: &str, assignment: &str) -> Result<()> {
        self.run(&format!("kafka-topics --create --topic {topic} --replica-assignment {assignment}"))
            .map(drop)
    }

    /// Appends 4.5 MB to every partition of [`BULK`].
    fn fill(&self) -> Result<()> {
        let records = batch::Batch::of(batch::record(0, &vec![b'x'; 900_000]), 1).bytes();
        until("the topic is known", LIMIT, || Ok(self.assignment()?.keys().any(|(topic, _)| topic == BULK)))?;
        for (_, partition) in self.assignment()?.into_keys().filter(|(topic, _)| topic == BULK) {
            for _ in 0..5 {
                until("a batch is accepted", LIMIT, || {
                    let port =
                        self.nodes.leader(BULK, partition).ok().and_then(|id| self.nodes.node(id).port);
                    Ok(port.is_some_and(|port| {
                        matches!(batch::produce_to(port, BULK, partition, &records), Ok((0, _)))
                    }))
                })?;
            }
        }
        Ok(())
    }

    fn assignment(&self) -> Result<BTreeMap<(String, i32), Vec<i32>>> {
        Ok(self
            .nodes
            .view()?
            .partitions
            .into_iter()
            .map(|(name, partition)| (name, partition.replicas))
            .collect())
    }

    fn replicas_on(&self, id: i32) -> Result<usize> {
        Ok(self.assignment()?.values().filter(|replicas| replicas.contains(&id)).count())
    }

    /// Returns the number of ongoing reassignments.
    fn moving(&self) -> Result<usize> {
        Ok(self.run("kafka-reassign-partitions --list")?.matches(": replicas: ").count())
    }

    /// Returns the dynamic configs of the topics, the cluster and the running brokers.
    fn configs(&self) -> Result<String> {
        let mut entities = vec!["topics".to_owned(), "brokers --entity-default".to_owned()];
        let brokers = self.nodes.all.iter().filter(|node| node.runs() && node.port.is_some());
        entities.extend(brokers.map(|node| format!("brokers --entity-name {}", node.id)));
        entities
            .iter()
            .map(|entity| self.run(&format!("kafka-configs --describe --entity-type {entity}")))
            .collect()
    }

    /// Waits until no config contains `word`. Each broker applies a change in its own time.
    fn await_no_config(&self, word: &str) -> Result<()> {
        let gone =
            until(&format!("no config contains {word}"), LIMIT, || Ok(!self.configs()?.contains(word)));
        gone.with_context(|| self.configs().unwrap_or_default())
    }
}

/// Runs a command that must exit with status 1 and print all of `texts`.
fn fails(command: &mut Command, texts: &[&str]) -> Result<String> {
    let output = process::capture(command, LIMIT)?;
    let printed = format!("{}{}", output.stdout, output.stderr);
    ensure!(
        output.status.code() == Some(1) && texts.iter().all(|text| printed.contains(text)),
        "{}: {printed}",
        process::shown(command)
    );
    Ok(printed)
}
