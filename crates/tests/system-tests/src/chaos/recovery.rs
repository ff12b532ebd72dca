//! `cargo xtask chaos --recovery`: a backup and a mirror of a busy cluster under random kills and pauses.
//!
//! A round has a source, a destination and MinIO. It restores the backup into a new cluster after every few faults, and ends
//! with a failover. An Ottla source then fails back. Odd seeds have Apache Kafka as the source.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::MAX_FAILED_ROUNDS;
use super::schedule::Random;
use crate::cluster::nodes::Nodes;
use crate::disaster::check::Snapshot;
use crate::disaster::drill;
use crate::disaster::lab::{Background, Lab, Software};
use crate::disaster::workload::{CLIENTS, Workload};
use crate::machine::{self, Need};
use crate::server;
use crate::store::Fault as StoreFault;

const NEEDS: &[Need] = &[Need::Python, Need::Go, Need::Jdk, Need::Maven, Need::Micromamba];
const ROUND_FAULTS: usize = 12;
/// The faults between two restores.
const RESTORE_INTERVAL: usize = 6;
/// The longest fault, which outlasts a broker's session.
const MAX_FAULT_MS: usize = 6_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Side {
    Source,
    Destination,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    Kill(Side, i32),
    Pause(Side, i32),
    /// The same node of both clusters is killed, and so is the backup.
    KillEverywhere(i32),
    KillBackup,
    PauseBackup,
    KillClient(usize),
    Store(StoreFault),
}

impl Fault {
    fn draw(random: &mut Random) -> (Fault, Duration) {
        let (side, id) = ([Side::Source, Side::Destination][random.below(2)], 1 + random.below(3) as i32);
        let fault = match random.below(11) {
            0..3 => Fault::Kill(side, id),
            3..6 => Fault::Pause(side, id),
            6 => Fault::KillEverywhere(id),
            7 => Fault::KillBackup,
            8 => Fault::PauseBackup,
            9 => Fault::KillClient(random.below(CLIENTS.len())),
            _ => Fault::Store(
                [StoreFault::Down, StoreFault::LoseResponse, StoreFault::Status(503)][random.below(3)],
            ),
        };
        (fault, Duration::from_millis(random.below(MAX_FAULT_MS) as u64))
    }
}

/// Runs rounds until a limit is reached. A round that has begun is completed.
pub(super) fn run(mut seed: u64, duration: Option<Duration>, faults: Option<usize>) -> Result<()> {
    let missing: Vec<&str> = machine::lacking(NEEDS).into_iter().map(Need::how).collect();
    ensure!(missing.is_empty(), "chaos --recovery lacks {}", missing.join("; "));
    server::build()?;
    let (start, mut injected, mut rounds, mut failed) = (Instant::now(), 0, 0, Vec::new());
    loop {
        let count = faults.map_or(ROUND_FAULTS, |limit| (limit - injected).min(ROUND_FAULTS));
        let software = if seed.is_multiple_of(2) { Software::Ottla } else { Software::Apache };
        println!("round with seed {seed}: the source is {software:?}");
        let lab = Lab::with_minio(&format!("chaos-recovery/{seed}"), true)?;
        match lab.run(|lab| round(lab, software, Random::new(seed), count)) {
            Ok(()) => println!("ok    seed {seed}"),
            Err(error) => {
                println!("FAIL  seed {seed}\n      {}", format!("{error:#}").replace('\n', "\n      "));
                failed.push(seed);
            }
        }
        (injected, rounds, seed) = (injected + count, rounds + 1, seed.wrapping_add(1));
        let is_done = faults.is_some_and(|limit| injected >= limit)
            || duration.is_some_and(|limit| start.elapsed() >= limit);
        if is_done || failed.len() == MAX_FAILED_ROUNDS {
            break;
        }
    }
    println!("{rounds} rounds in {} s, {} rounds failed", start.elapsed().as_secs(), failed.len());
    ensure!(
        failed.is_empty(),
        "the rounds with seeds {failed:?} failed; --seed N repeats a round's schedule"
    );
    Ok(())
}

struct Round<'l> {
    lab: &'l Lab,
    workload: Workload,
    backup: Background,
    source: Nodes,
    destination: Nodes,
}

fn round(lab: &Lab, software: Software, mut random: Random, faults: usize) -> Result<()> {
    let source = lab.cluster("source", software, 3)?;
    let destination = lab.cluster("destination", Software::Ottla, 3)?;
    let workload = Workload::begin(lab, &source)?;
    drill::wait_until_aged(lab, &source)?;
    drill::create_mirror(lab, &source, &destination)?;
    let mut round = Round { lab, workload, backup: drill::start_backup(lab, &source)?, source, destination };
    for number in 1..=faults {
        let (fault, duration) = Fault::draw(&mut random);
        println!("  {fault:?} for {} ms", duration.as_millis());
        round.inject(fault, duration).with_context(|| format!("fault {number}, {fault:?}"))?;
        if number % RESTORE_INTERVAL == 0 || number == faults {
            round.restore(&mut random).with_context(|| format!("the restore after fault {number}"))?;
        }
    }
    let Round { workload, backup, mut source, mut destination, .. } = round;
    backup.stop()?;
    lab.succeeds("backup verify --from URL")?;

    println!("  failover");
    let released = drill::fail_over(lab, &mut source, &destination, workload)?;
    drill::bounce(&mut destination, 1 + random.below(3) as i32)?;
    drill::continue_on(lab, &destination, &released)?;
    if software == Software::Ottla {
        println!("  failback and promotion");
        let released = drill::fail_back(lab, &source, &destination, Workload::resume(lab, &destination)?)?;
        drill::bounce(&mut source, 1 + random.below(3) as i32)?;
        drill::continue_on(lab, &source, &released)?;
    }
    Ok(())
}

impl Round<'_> {
    fn side(&mut self, side: Side) -> &mut Nodes {
        match side {
            Side::Source => &mut self.source,
            Side::Destination => &mut self.destination,
        }
    }

    /// Injects a fault, and ends it after `duration`. Returns when both clusters are healthy and the clients work.
    fn inject(&mut self, fault: Fault, duration: Duration) -> Result<()> {
        self.backup.works()?;
        match fault {
            Fault::Kill(side, id) => self.side(side).kill(id)?,
            Fault::Pause(side, id) => self.side(side).pause(id, true)?,
            Fault::KillEverywhere(id) => {
                self.source.kill(id)?;
                self.destination.kill(id)?;
                self.backup.process.kill()?;
            }
            Fault::KillBackup => self.backup.process.kill()?,
            Fault::PauseBackup => self.backup.process.pause()?,
            Fault::KillClient(index) => self.workload.restart(index)?,
            Fault::Store(fault) => self.lab.minio()?.proxy.inject(fault, &[]),
        }
        thread::sleep(duration);
        match fault {
            Fault::Pause(side, id) => self.side(side).pause(id, false)?,
            Fault::KillEverywhere(_) | Fault::KillBackup => {
                self.backup = drill::start_backup(self.lab, &self.source)?
            }
            Fault::PauseBackup => self.backup.process.resume()?,
            Fault::Store(_) => self.lab.minio()?.proxy.heal(),
            Fault::Kill(..) | Fault::KillClient(_) => {}
        }
        self.destination.start_all()?;
        drill::heal(&mut self.source)?;
        drill::heal(&mut self.destination)?;
        self.workload.advance()
    }

    /// Restores the running backup into a new cluster of one node, and continues the workload there.
    fn restore(&mut self, random: &mut Random) -> Result<()> {
        println!("  restore");
        let acknowledged = self.workload.acknowledged();
        drill::wait_for_point(self.lab, &mut self.backup)?;
        let nodes = self.lab.cluster("restored", Software::Ottla, 1)?;
        drill::restore_with_kill(self.lab, &nodes, random.below(2) as i64)?;
        let copy = Snapshot::of_copy(&nodes)?;
        drill::verify(&Snapshot::of_source(&self.source)?, &nodes, &copy, &acknowledged)?;
        drill::continue_on(self.lab, &nodes, &copy)?;
        drill::destroy(nodes)
    }
}
