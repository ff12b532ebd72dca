//! The workload: transfers between accounts, and two consumers that copy them.
//!
//! | Role | Writes |
//! | --- | --- |
//! | teller | One transaction after another, of which a fifth aborts. Each has two legs in different partitions of `transfers` (`RUN NUMBER ACCOUNT AMOUNT`), and both new balances in `balances` (the key is `RUN/ACCOUNT`, and 0 is a tombstone). The committed transfers of a run are numbered from 0, and the others have `aborted` instead. |
//! | holder | The same, but each transaction stays open for a while, also writes to partition 1 of `probes`, and is abandoned instead of aborted. |
//! | pipeline | `PARTITION OFFSET VALUE` of each leg to `copies`, with its offsets in the transaction. |
//! | auditor | The same to `audit` without transactions. It commits its offsets afterwards. |

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Command;
use std::sync::OnceLock;

use anyhow::{Result, ensure};

use super::lab::Lab;
use super::log::{self, Isolation, Log};
use crate::batch::{self, Batch};
use crate::client::{Client, Layout};
use crate::clients::{go, python};
use crate::cluster::nodes::Nodes;
use crate::cluster::rig::{TIMEOUT, wait_for};
use crate::machine::Need;
use crate::process;
use crate::programs::{Program, until};

pub const TRANSFERS: &str = "transfers";
pub const BALANCES: &str = "balances";
pub const COPIES: &str = "copies";
pub const AUDIT: &str = "audit";
/// The topic that tests write to themselves.
pub const PROBES: &str = "probes";
/// The topics with their numbers of partitions, which the programs know too.
pub const TOPICS: [(&str, i32); 5] = [(TRANSFERS, 4), (BALANCES, 2), (COPIES, 2), (AUDIT, 1), (PROBES, 2)];

/// The groups, which are named after their clients.
pub const PIPELINE: &str = "pipeline";
pub const AUDITOR: &str = "auditor";
/// The name and the role of each client. The consumers come last.
pub const CLIENTS: [(&str, &str); 6] = [
    ("teller-1", "teller"),
    ("teller-2", "teller"),
    (FRANZ, "teller"),
    ("holder", "holder"),
    (PIPELINE, "pipeline"),
    (AUDITOR, "auditor"),
];
const FRANZ: &str = "teller-franz";
const PRODUCERS: usize = 4;

/// For each run, the number of transfers whose commit was acknowledged.
pub type Acknowledged = BTreeMap<String, usize>;

pub fn sources() -> PathBuf {
    process::root().join("crates/tests/system-tests/programs/recovery")
}

/// Installs the clients, once. Returns the Python interpreter and the Go program.
fn programs() -> Result<&'static (PathBuf, PathBuf)> {
    static PROGRAMS: OnceLock<(PathBuf, PathBuf)> = OnceLock::new();
    if let Some(programs) = PROGRAMS.get() {
        return Ok(programs);
    }
    let python = python::newest_environment(&Need::Python.require()?)?;
    let teller = go::program(&sources().join("teller"), "recovery-teller")?;
    Ok(PROGRAMS.get_or_init(|| (python, teller)))
}

/// Creates a topic with a replica on every node.
pub fn create_topic(nodes: &Nodes, topic: &str, partitions: i32, configs: &[(&str, &str)]) -> Result<()> {
    let layout = Layout::Spread(partitions, nodes.all.len() as i16);
    Client::connect(nodes.ports()[0])?.create_topic(topic, layout, configs)?;
    nodes.whole(topic).map(drop)
}

/// Appends a batch of one record, and returns its offset. After an error, it may be appended twice.
pub fn append(nodes: &Nodes, topic: &str, partition: i32, batch: &Batch) -> Result<i64> {
    wait_for(&format!("an append to {topic}-{partition}"), || {
        log::leader(nodes, topic, partition)?.produce(topic, &[partition], &batch.bytes())
    })
}

/// Returns a batch with one record.
pub fn batch_of(value: &str) -> Batch {
    Batch::of(batch::record(0, value.as_bytes()), 1)
}

/// Returns the first batch of an idempotent producer.
pub fn first_batch(producer_id: i64) -> Batch {
    Batch { producer: (producer_id, 0, 0), ..batch_of("probe") }
}

/// Returns every partition of [`TOPICS`].
pub fn partitions() -> impl Iterator<Item = (&'static str, i32)> {
    TOPICS.into_iter().flat_map(|(topic, count)| (0..count).map(move |index| (topic, index)))
}

/// Returns a group's offsets in `transfers`.
pub fn offsets(nodes: &Nodes, group: &str) -> Result<Vec<i64>> {
    log::committed_offsets(nodes, group, TRANSFERS, TOPICS[0].1)
}

/// The running clients. Dropping it kills them, which leaves their transactions open.
pub struct Workload {
    dir: PathBuf,
    bootstrap: String,
    programs: Vec<Program>,
    /// What the clients had printed that [`Workload::restart`] has killed.
    earlier_output: String,
}

impl Workload {
    /// Creates the topics on a new cluster, and starts the clients.
    pub fn begin(lab: &Lab, nodes: &Nodes) -> Result<Workload> {
        for (topic, partitions) in TOPICS {
            let configs: &[_] = match topic {
                BALANCES => &[
                    ("cleanup.policy", "compact"),
                    ("segment.ms", "1000"),
                    ("min.cleanable.dirty.ratio", "0.01"),
                ],
                TRANSFERS if lab.is_tiered => &[
                    ("remote.storage.enable", "true"),
                    ("segment.ms", "2000"),
                    ("local.retention.ms", "1000"),
                ],
                _ => &[],
            };
            create_topic(nodes, topic, partitions, configs)?;
        }
        let producer_id = Client::connect(nodes.ports()[0])?.producer_id()?;
        append(nodes, PROBES, 0, &first_batch(producer_id))?;
        Workload::resume(lab, nodes)
    }

    /// Starts the clients on a cluster that has the topics, and waits until each has committed.
    pub fn resume(lab: &Lab, nodes: &Nodes) -> Result<Workload> {
        let dir = lab.new_dir("clients")?;
        let mut workload = Workload {
            dir,
            bootstrap: nodes.bootstrap(),
            programs: Vec::new(),
            earlier_output: String::new(),
        };
        workload.programs = (0..CLIENTS.len()).map(|index| workload.start(index)).collect::<Result<_>>()?;
        workload.advance()?;
        Ok(workload)
    }

    fn start(&self, index: usize) -> Result<Program> {
        let ((python, teller), (name, role)) = (programs()?, CLIENTS[index]);
        let mut command = Command::new(if name == FRANZ { teller } else { python });
        match name {
            FRANZ => command.args([&self.bootstrap, name]),
            _ => command.arg("-B").arg(sources().join("bank.py")).args([&self.bootstrap, role, name]),
        };
        Program::start(&self.dir, name, command)
    }

    /// Kills one of [`CLIENTS`], and starts it again.
    pub fn restart(&mut self, index: usize) -> Result<()> {
        let program = self.programs.remove(index);
        self.earlier_output += &complete_lines(&program);
        program.kill()?;
        self.programs.insert(index, self.start(index)?);
        Ok(())
    }

    /// Waits until every client has made two more commits, one of which began after this call.
    pub fn advance(&mut self) -> Result<()> {
        let commits = |program: &Program| program.output().lines().count();
        let before: Vec<usize> = self.programs.iter().map(commits).collect();
        for ((program, before), (name, _)) in self.programs.iter_mut().zip(before).zip(CLIENTS) {
            until(&format!("commits of {name}"), TIMEOUT, || {
                Ok(program.works().is_err() || commits(program) >= before + 2)
            })?;
            program.works()?;
        }
        Ok(())
    }

    pub fn acknowledged(&self) -> Acknowledged {
        let output =
            self.earlier_output.clone() + &self.programs.iter().map(complete_lines).collect::<String>();
        parse_commits(&output)
    }

    /// Stops the producers, lets the consumers read everything, and stops them. Returns when no transaction is open.
    pub fn finish(mut self, nodes: &Nodes) -> Result<Acknowledged> {
        let consumers = self.programs.split_off(PRODUCERS);
        let output = self.earlier_output + &end_all(self.programs)?;
        wait_until_stable(nodes, |topic| topic == TRANSFERS)?;
        let mut ends = Vec::new();
        for partition in 0..TOPICS[0].1 {
            let log = Log::read(nodes, TRANSFERS, partition, Isolation::Committed)?;
            ends.push(log.records().last().map_or(-1, |record| record.offset + 1));
        }
        for group in [PIPELINE, AUDITOR] {
            wait_for(&format!("{group} to reach {ends:?}"), || {
                let offsets = offsets(nodes, group)?;
                ensure!(offsets.iter().zip(&ends).all(|(offset, end)| offset >= end), "it is at {offsets:?}");
                Ok(())
            })?;
        }
        end_all(consumers)?;
        wait_until_stable(nodes, |_| true)?;
        Ok(parse_commits(&output))
    }
}

fn end_all(mut programs: Vec<Program>) -> Result<String> {
    programs.iter_mut().for_each(Program::close_stdin);
    programs.into_iter().map(|program| program.end(false)).collect()
}

fn wait_until_stable(nodes: &Nodes, includes: fn(&str) -> bool) -> Result<()> {
    partitions().filter(|(topic, _)| includes(topic)).try_for_each(|(topic, partition)| {
        until(&format!("the end of the transactions in {topic}-{partition}"), TIMEOUT, || {
            Log::bounds_now(nodes, topic, partition).map(|log| log.stable == log.end)
        })
    })
}

fn complete_lines(program: &Program) -> String {
    let mut output = program.output();
    output.truncate(output.rfind('\n').map_or(0, |at| at + 1));
    output
}

/// Parses the producers' lines, `RUN NUMBER`. Those of the consumers have one word.
fn parse_commits(output: &str) -> Acknowledged {
    let commit = |line: &str| {
        let (run, number) = line.split_once(' ')?;
        Some((run.to_owned(), number.parse::<usize>().ok()? + 1))
    };
    output.lines().filter_map(commit).collect()
}
