//! `damage`: one fault in one file of a real node, as in Ganesan et al., "Redundancy Does Not Imply Fault Tolerance" (FAST 2017).
//! No client may get a wrong result, and no operator may be needed.

mod bits;
mod faults;
mod workload;

use std::fs;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::cluster::rig::{Program, Rig, TIMEOUT, wait_for};
use crate::process::{self, scratch};
use crate::server::System;
use crate::tally::Tally;
use bits::{Bit, READERS};
use faults::{FAULTS, Fault, KINDS, Kind, Place};
use workload::Workload;

const EVENTS: &str = "events";
const TABLE: &str = "table";
const TOPICS: [&str; 4] = [EVENTS, TABLE, "__consumer_offsets", "__transaction_state"];
const MIDDLE_SEGMENT: Kind = Kind(Some(EVENTS), ".log", Place::Middle);
/// A broker sends the bytes that it has appended within this time without verifying them again.
const FRESH: Duration = Duration::from_millis(250);

/// How the node ends before its file is damaged.
#[derive(Debug, Clone, Copy, PartialEq)]
enum End {
    Shutdown,
    Kill,
}

/// `damage`: each kind of file gets one of its ten faults.
pub fn run(tally: &mut Tally, _: System) {
    tally.check("one fault in each kind of file", || {
        each_file("damage-files", |kind, case| (kind * 3 + 1) % 10 == case)
    });
    tally.check("files that change under a running leader are repaired", while_running);
    changed_bits(tally, Bit(Place::First, Place::Last, 1));
    tally.check("three replicas that are damaged in different places repair each other", mutual);
    tally.check("after a crash of all nodes, the last leader has lost the end of its log", all_killed);
    tally.check("a single replica goes on after one command", without_a_copy);
}

/// `damage-every-file`: each kind of file gets each fault, after a controlled shutdown and after `kill -9`.
/// Single bits change in more places than in `damage`.
pub fn every_file(tally: &mut Tally, _: System) {
    for (index, kind) in KINDS.iter().enumerate() {
        tally.check(&format!("every fault in {kind:?}"), || {
            each_file("damage-every-file", |kind, _| kind == index)
        });
    }
    changed_bits(tally, Bit(Place::First, Place::First, 9));
    changed_bits(tally, Bit(Place::Middle, Place::Middle, 0));
    changed_bits(tally, Bit(Place::Middle, Place::Last, 9));
    changed_bits(tally, Bit(Place::Last, Place::First, 4));
    changed_bits(tally, Bit(Place::Last, Place::Last, 7));
}

fn changed_bits(tally: &mut Tally, bit: Bit) {
    for reader in READERS {
        tally.check(&format!("{bit:?} of every field, and then {reader:?}"), || bits::run(reader, bit));
    }
}

/// Returns a command of the binary that connects to `rig`.
fn tool(rig: &Rig, words: &[&str]) -> Result<Command> {
    let mut command = System::Ottla.program(words[0])?;
    let flag = if words[0].starts_with("kafka-") { "--bootstrap-server" } else { "-b" };
    command.args(&words[1..]).args([flag, &format!("127.0.0.1:{}", rig.node(1).port)]);
    Ok(command)
}

struct Lab {
    rig: Rig,
    workload: Workload,
}

impl Lab {
    fn start(name: &str, nodes: usize) -> Result<Lab> {
        let count = nodes.to_string();
        let settings = [
            ("offsets.topic.num.partitions", "1"),
            ("transaction.state.log.num.partitions", "1"),
            ("transaction.state.log.replication.factor", &count),
            ("transaction.state.log.min.isr", "1"),
            ("log.cleaner.backoff.ms", "200"),
            ("log.flush.offset.checkpoint.interval.ms", "200"),
            ("log.flush.start.offset.checkpoint.interval.ms", "200"),
            ("replica.high.watermark.checkpoint.interval.ms", "200"),
            ("auto.leader.rebalance.enable", "false"),
            ("ottla.scrub.interval.ms", "3600000"),
        ];
        let rig = Rig::started(&Program::of(System::Ottla), &scratch(name)?, nodes, &settings)?;
        let workload = Workload::start(&rig, &[1, 2, 3][..nodes])?;
        Ok(Lab { rig, workload })
    }

    fn command(&self, words: &[&str]) -> Result<Command> {
        tool(&self.rig, words)
    }

    fn await_full_isr(&mut self) -> Result<()> {
        let all = self.rig.nodes.len();
        wait_for("every replica to be in sync", || {
            if let Err(exit) = self.rig.check() {
                return Ok(Err(exit));
            }
            for (node, topic) in self.rig.nodes.iter().flat_map(|node| TOPICS.map(|topic| (node, topic))) {
                let state = node.client()?.partition(topic, 0)?;
                ensure!(
                    state.leader > 0 && state.isr.len() == all,
                    "{topic} is {state:?} on node {}",
                    node.id
                );
            }
            Ok(Ok(()))
        })?
    }

    /// Makes the first replica of each topic its leader, unless it is damaged, and checks the clients' results.
    fn verify(&mut self) -> Result<()> {
        self.await_full_isr()?;
        let mut election = self.command(&[
            "kafka-leader-election",
            "--election-type",
            "preferred",
            "--all-topic-partitions",
        ])?;
        // It fails if the replica has just found its damage.
        process::capture(&mut election, TIMEOUT)?;
        self.workload.verify(&self.rig)?;
        self.workload.write(&self.rig)
    }

    /// Checks the clients' results before and after `ottla check`, which must leave every replica whole.
    fn verify_and_check(&mut self) -> Result<()> {
        self.verify()?;
        process::checked(&mut self.command(&["check"])?, TIMEOUT)?;
        self.verify()?;
        self.rig.check()
    }

    /// Returns the index of the node that is elected for the topic of a file.
    fn preferred_node(&self, kind: Kind) -> Result<usize> {
        let topic = kind.0.filter(|topic| TOPICS.contains(topic)).unwrap_or(EVENTS);
        Ok(self.rig.node(1).client()?.partition(topic, 0)?.leader.max(1) as usize - 1)
    }

    fn damage_stopped(&mut self, kind: Kind, fault: Fault, end: End) -> Result<()> {
        let at = self.preferred_node(kind)?;
        let node = &mut self.rig.nodes[at];
        let data = node.data();
        if kind.1 == ".ottla-scrub" {
            // The first scrub begins after a minute.
            fs::write(data.join(kind.1), "1700000000000 1700000000000 events 0 16\n")?;
        }
        if !kind.needs_shutdown() {
            wait_for("the file", || kind.find(&data))?;
        }
        match end {
            End::Shutdown => node.stop()?,
            End::Kill => node.kill(),
        }
        fault.inject(&kind.find(&data)?)?;
        self.rig.start()?;
        self.verify_and_check()
    }
}

/// Runs the cases that `is_chosen` accepts, by the index of the kind of file and of its ten faults.
fn each_file(name: &str, is_chosen: impl Fn(usize, usize) -> bool) -> Result<()> {
    let mut lab = Lab::start(name, 3)?;
    for (index, kind) in KINDS.iter().copied().enumerate() {
        let cases = FAULTS.into_iter().flat_map(|fault| [(fault, End::Shutdown), (fault, End::Kill)]);
        for (_, (fault, end)) in cases.enumerate().filter(|(case, _)| is_chosen(index, *case)) {
            let end = if kind.needs_shutdown() { End::Shutdown } else { end };
            lab.damage_stopped(kind, fault, end)
                .with_context(|| format!("{kind:?}, {fault:?} after {end:?}"))?;
        }
    }
    Ok(())
}

fn while_running() -> Result<()> {
    let mut lab = Lab::start("damage-running", 3)?;
    for (kind, fault) in [MIDDLE_SEGMENT, Kind(Some(EVENTS), ".log", Place::Last)]
        .into_iter()
        .flat_map(|kind| FAULTS.map(|fault| (kind, fault)))
    {
        lab.verify()?;
        let data = lab.rig.nodes[lab.preferred_node(kind)?].data();
        std::thread::sleep(FRESH);
        fault.inject(&kind.find(&data)?)?;
        lab.verify_and_check().with_context(|| format!("{kind:?}, {fault:?}"))?;
    }
    let status = process::checked(&mut lab.command(&["status"])?, TIMEOUT)?;
    ensure!(status.contains("damage: 10 found, 10 repaired"), "{status}");
    Ok(())
}

fn mutual() -> Result<()> {
    let mut lab = Lab::start("damage-mutual", 3)?;
    lab.await_full_isr()?;
    lab.rig.stop()?;
    for (node, place) in lab.rig.nodes.iter().zip([Place::First, Place::Middle, Place::Last]) {
        Fault::Removed.inject(&Kind(Some(EVENTS), ".log", place).find(&node.data())?)?;
    }
    lab.rig.start()?;
    lab.verify_and_check()
}

fn all_killed() -> Result<()> {
    let mut lab = Lab::start("damage-all-killed", 3)?;
    for fault in FAULTS {
        lab.verify()?;
        lab.await_full_isr()?;
        // The others leave the ISR when they register again, so this node is its last member.
        let at = lab.preferred_node(MIDDLE_SEGMENT)?;
        let mut last = lab.rig.nodes.remove(at);
        lab.rig.kill();
        last.kill();
        fault.inject(&Kind(Some(EVENTS), ".log", Place::Last).find(&last.data())?)?;
        lab.rig.start()?;
        lab.rig.nodes.insert(at, last);
        lab.rig.start()?;
        lab.verify_and_check().with_context(|| format!("{fault:?}"))?;
    }
    Ok(())
}

fn without_a_copy() -> Result<()> {
    let mut lab = Lab::start("damage-single", 1)?;
    lab.rig.stop()?;
    let segment = MIDDLE_SEGMENT.find(&lab.rig.node(1).data())?;
    Fault::CutShort.inject(&segment)?;
    let damaged = fs::read(&segment)?;
    lab.rig.start()?;
    let line = wait_for("the command in the log", || {
        let log = lab.rig.node(1).log();
        let command = log.split('`').find(|text| text.starts_with("ottla repair"));
        command.map(str::to_owned).context("the log names none")
    })?;
    let words: Vec<&str> = line.split(' ').skip(1).collect();
    let unconfirmed = process::capture(&mut lab.command(&words)?, TIMEOUT)?;
    ensure!(
        !unconfirmed.status.success() && fs::read(&segment)? == damaged,
        "it did not wait for a confirmation"
    );
    let plan = process::checked(lab.command(&words)?.arg("--yes"), TIMEOUT)?;
    let lost: Vec<i64> =
        plan.lines().nth(1).unwrap_or_default().split(' ').filter_map(|it| it.parse().ok()).collect();
    let [first, last, ..] = lost[..] else { anyhow::bail!("no lost offsets in: {plan}") };
    lab.workload.give_up(first..=last);
    let kept = Kind(Some(EVENTS), ".kept", Place::First).find(&lab.rig.node(1).data())?;
    ensure!(fs::read(kept)? == damaged, "the damaged file was not kept");
    lab.verify_and_check()?;
    lab.rig.kill();
    lab.rig.start()?;
    lab.verify_and_check()
}
