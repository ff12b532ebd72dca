//! `cluster-full-disk`: the disks of one, two and all three nodes fill up, nodes are killed while full, and a
//! topic is deleted to free space. No node may exit, no acknowledged record may be lost, and only killed
//! nodes are restarted.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::super::batch;
use super::ledger::Ledger;
use super::mounted::Mounted;
use super::nodes::{Nodes, Shape, Voters};
use super::{produce, wire};
use crate::machine::{self, Need};
use crate::programs::{self, Java, Librdkafka, Program};
use crate::retry::retry;
use crate::server::{CLUSTER, System};
use crate::tally::Tally;

pub const NEEDS: &[Need] = &[Need::Mount, Need::Kcat];

const TOPIC: &str = "ledger";
const BALLAST: &str = "ballast";
/// The topic that third-party producers write to.
const CLIENTS: &str = "clients";
const SOME: usize = 300;
const LIMIT: Duration = Duration::from_secs(60);
/// KAFKA_STORAGE_ERROR, which every client retries.
const STORAGE_ERROR: i16 = 56;
/// The log messages for a disk that is full, and for one that has free space again.
const FULL: &str = " is full: ";
const ROOM: &str = " has free space again: ";

pub fn run(tally: &mut Tally, system: System) {
    tally.check("one full disk of three: the other nodes take over leadership", || some(system, &[2]));
    tally.check("two full disks of three, one of the two nodes killed", || some(system, &[2, 3]));
    tally.check("all disks full, all nodes killed", || all(system));
}

/// Third-party producers with default settings: librdkafka and, if a JDK is installed, Kafka's Java client.
struct Clients {
    java: Option<(Program, PathBuf)>,
    librdkafka: Librdkafka,
}

impl Clients {
    fn start(nodes: &Nodes) -> Result<Clients> {
        nodes.create_in_sync(CLIENTS, 3, 3)?;
        let (dir, bootstrap) = (nodes.dir(), nodes.bootstrap());
        let java = match machine::lacking(&[Need::Jdk, Need::Maven]).first() {
            Some(need) => {
                println!("skipped: Apache Kafka's producer\n{}{}", crate::machine::MISSING, need.how());
                None
            }
            None => {
                let book = dir.join("java.book");
                let command = Java::new()?
                    .command(&bootstrap, &["produce", CLIENTS, "java", &book.display().to_string()]);
                Some((Program::start(dir, "java-producer", command)?, book))
            }
        };
        let librdkafka = Librdkafka::produce(dir, &bootstrap, CLIENTS, "librdkafka")?;
        let mut clients = Clients { java, librdkafka };
        clients.go_on(nodes)?;
        Ok(clients)
    }

    /// Waits until each producer has more acknowledgements.
    fn go_on(&mut self, nodes: &Nodes) -> Result<()> {
        let written = |java: &Option<(Program, PathBuf)>| {
            java.as_ref().map_or(u64::MAX, |(_, book)| fs::metadata(book).map_or(0, |book| book.len()))
        };
        let end = |nodes: &Nodes| (0..3).map(|partition| end_offset(nodes, partition)).sum::<Result<i64>>();
        let (before, records) = (written(&self.java), end(nodes).unwrap_or(0));
        until("others' producers go on", nodes, || {
            Ok((before == u64::MAX || written(&self.java) > before) && end(nodes)? > records + 20)
        })?;
        self.java.iter_mut().try_for_each(|(program, _)| program.works())?;
        self.librdkafka.works()
    }

    /// Stops the producers and checks that every acknowledged record is in the log once.
    fn verify(self, nodes: &Nodes) -> Result<()> {
        let mut acknowledged = Vec::new();
        if let Some((program, book)) = self.java {
            program.end(false)?;
            let all = programs::acknowledged(&book)?;
            acknowledged.extend(all.into_iter().map(|(number, _, _)| format!("java:{number}")));
        }
        let sent = self.librdkafka.end()?;
        acknowledged.extend((0..sent).map(|number| format!("librdkafka:{number}")));
        // A new leader exposes the last records only after its followers have fetched them.
        programs::until("read back", LIMIT, || {
            let log = programs::read_all(&nodes.bootstrap(), CLIENTS)?;
            for value in &acknowledged {
                let found = log.get(value);
                let found = found.with_context(|| format!("'{value}' was acknowledged and is lost"))?;
                ensure!(found.len() == 1, "'{value}' is at {found:?}");
            }
            Ok(true)
        })?;
        println!("      {} records of others' producers acknowledged and read back", acknowledged.len());
        Ok(())
    }
}

fn end_offset(nodes: &Nodes, partition: i32) -> Result<i64> {
    let leader = nodes.leader(CLIENTS, partition)?;
    let port = nodes.node(leader).port.context("a port")?;
    batch::end_offset_of(port, CLIENTS, partition)
}

/// Starts three nodes, with small disks on those in `small`, a ledger, and a topic for filling the disks.
fn cluster(system: System, name: &str, small: &[i32]) -> Result<(Nodes, Ledger, Vec<Mounted>)> {
    let mut nodes = Nodes::make(system, name, Shape::Combined(3), Voters::Static)?;
    // A replica on a full disk must leave the ISR without waiting for the lag timeout. With this one, a write that
    // does wait runs into the hang guard.
    for id in 1..=3 {
        nodes.configure(id, &[("replica.lag.time.max.ms", "3600000")])?;
    }
    let mut disks = Vec::new();
    for id in small {
        let data = nodes.node(*id).data();
        fs::remove_dir_all(&data)?;
        fs::create_dir_all(&data)?;
        disks.push(Mounted::at(&data, 128)?);
        nodes.format_as(*id, CLUSTER, &[])?;
    }
    nodes.start_and_wait()?;
    let ledger = Ledger::open(&nodes, TOPIC, 3, 3)?;
    nodes.create_topic(BALLAST, 1, 3)?;
    nodes.whole(TOPIC)?;
    nodes.whole(BALLAST)?;
    Ok((nodes, ledger, disks))
}

fn some(system: System, small: &[i32]) -> Result<()> {
    let name = format!("cluster-full-disk-{}", small.len());
    let (mut nodes, ledger, disks) = cluster(system, &name, small)?;
    let mut clients = Clients::start(&nodes)?;
    fill(&mut nodes, small, &disks)?;
    until("those with room lead", &nodes, || {
        let view = nodes.view()?;
        Ok(view.partitions.values().all(|partition| !small.contains(&partition.leader)))
    })?;
    ledger.until_more(SOME)?;
    clients.go_on(&nodes)?;
    if let [killed, _, ..] = small {
        // It must start on its full disk and still serve as a voter and as a readable replica.
        nodes.kill(*killed)?;
        nodes.start(*killed)?;
        nodes.ready()?;
        ledger.until_more(SOME)?;
    }
    make_room(&mut nodes, small)?;
    nodes.whole(TOPIC)?;
    ledger.until_more(SOME)?;
    clients.go_on(&nodes)?;
    if let [one] = small {
        // Its replicas must be complete: the cluster survives the loss of each other node in turn.
        for other in [1, 2, 3].into_iter().filter(|id| id != one) {
            nodes.kill(other)?;
            ledger.until_more(SOME)?;
            nodes.rejoin(other, TOPIC)?;
        }
    }
    ledger.close_and_report(&nodes)?;
    clients.verify(&nodes)?;
    drop(disks);
    nodes.no_panic()
}

fn all(system: System) -> Result<()> {
    let everybody = [1, 2, 3];
    let (mut nodes, ledger, disks) = cluster(system, "cluster-full-disk-3", &everybody)?;
    let mut clients = Clients::start(&nodes)?;
    fill(&mut nodes, &everybody, &disks)?;
    // With no other replica to take over, the full leader rejects the records.
    let (code, _) = produce(&nodes, BALLAST, 0, &batch::Batch::plain(1).bytes())?;
    ensure!(code == STORAGE_ERROR, "Produce to a full disk: error {code}, not {STORAGE_ERROR}");
    for id in everybody {
        nodes.kill(id)?;
    }
    nodes.start_and_wait()?;
    until("the ballast can be read", &nodes, || Ok(batch::end_offset(leader_port(&nodes)?, BALLAST)? > 0))?;
    make_room(&mut nodes, &everybody)?;
    nodes.whole(TOPIC)?;
    ledger.until_more(SOME)?;
    clients.go_on(&nodes)?;
    clients.verify(&nodes)?;
    ledger.close_and_report(&nodes)?;
    drop(disks);
    nodes.no_panic()
}

/// Produces until each small disk is full, then uses up the reserved space with an unrelated file. With two
/// small disks, only the first is used up; otherwise only one node could replicate, which is too few for
/// acks=all.
fn fill(nodes: &mut Nodes, small: &[i32], disks: &[Mounted]) -> Result<()> {
    let big = batch::Batch::of(batch::record(0, &[b'x'; 500_000]), 1).bytes();
    until("the disks are full", nodes, || {
        if let Ok(port) = leader_port(nodes) {
            // A full leader rejects the records until leadership moves.
            let _ = batch::produce(port, BALLAST, &big);
        }
        Ok(small.iter().all(|id| nodes.node(*id).log().contains(FULL)))
    })?;
    let taken = if disks.len() == 2 { &disks[..1] } else { disks };
    for (id, disk) in small.iter().zip(taken) {
        // A running node could release its reserve file meanwhile, and the unrelated file would take that space too.
        nodes.pause(*id, true)?;
        disk.take_the_rest()?;
        nodes.pause(*id, false)?;
    }
    Ok(())
}

fn leader_port(nodes: &Nodes) -> Result<u16> {
    let view = nodes.view()?;
    let partition = view.partitions.get(&(BALLAST.to_owned(), 0)).context("no ballast")?;
    view.brokers.get(&partition.leader).copied().context("the ballast has no leader")
}

/// Deletes the ballast topic while the disks are full. That alone must make them accept records again.
fn make_room(nodes: &mut Nodes, small: &[i32]) -> Result<()> {
    let told = |nodes: &Nodes, id: i32| nodes.node(id).log().matches(ROOM).count();
    let before: Vec<usize> = small.iter().map(|id| told(nodes, *id)).collect();
    let code = wire::delete_topic(nodes.ports()[0], BALLAST)?;
    ensure!(code == 0, "DeleteTopics on full disks: error {code}");
    until("there is room again", nodes, || {
        Ok(small.iter().zip(&before).all(|(id, before)| told(nodes, *id) > *before))
    })?;
    for id in small {
        ensure!(nodes.is_there(*id), "node {id} has ended{}", nodes.node(*id).tail());
        ensure!(!nodes.node(*id).log().contains("is offline"), "a full disk was taken for a broken one");
    }
    Ok(())
}

fn until(what: &str, nodes: &Nodes, mut done: impl FnMut() -> Result<bool>) -> Result<()> {
    retry(LIMIT, 20, || done()?.then_some(()).context("the condition is false")).with_context(|| {
        let logs: String = [1, 2, 3].iter().map(|id| nodes.node(*id).tail()).collect();
        format!("not within {} s: {what}{logs}", LIMIT.as_secs())
    })
}
