//! Mixed metadata quorums. Each implementation is elected, followed, killed and restarted, and they exchange
//! logs and snapshots and truncate divergent suffixes.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use super::{A, O, agree, cluster, ids, kind, shown};
use crate::cluster::ledger::Ledger;
use crate::cluster::nodes::{Nodes, Shape, Voters};
use crate::server::System;
use crate::tally::Tally;

const TOPIC: &str = "ledger";
const SOME: usize = 150;
/// How often an experiment is repeated until the election that it needs has the wanted winner. Timers only make that
/// winner likely, and less so on a busy machine.
const ATTEMPTS: usize = 20;

/// One voter of the other kind, and the reverse.
const QUORUMS: [([System; 3], Voters); 4] = [
    ([A, O, O], Voters::Static),
    ([A, O, A], Voters::Dynamic),
    ([O, A, A], Voters::Static),
    ([O, A, O], Voters::Dynamic),
];

pub fn run(tally: &mut Tally) {
    for (kinds, voters) in QUORUMS {
        let how = if voters == Voters::Static { "static" } else { "dynamic" };
        let first = kinds[0].name().replace(' ', "-");
        let place = |what: &str| format!("quorum-{what}-{how}-{first}");
        tally.check(&format!("{}, {how} voters: each kind leads, dies, follows", shown(&kinds)), || {
            led(&place("led"), &kinds, voters)
        });
        tally
            .check(&format!("{}, {how} voters: a new disk is filled from a snapshot", shown(&kinds)), || {
                filled(&place("snapshot"), &kinds, voters)
            });
        tally.check(&format!("{}, {how} voters: a divergent log suffix is truncated", shown(&kinds)), || {
            cut_off(&place("cut"), &kinds, voters)
        });
    }
}

fn led(name: &str, kinds: &[System], voters: Voters) -> Result<()> {
    let (mut nodes, ledger) = started(name, kinds, voters)?;
    for wanted in [A, O] {
        let id = elect(&mut nodes, &ledger, wanted)?;
        ledger.until_more(SOME)?;
        nodes.kill(id)?;
        ledger.until_more(SOME)?;
        nodes.rejoin(id, TOPIC)?;
    }
    finish(&nodes, ledger)
}

fn filled(name: &str, kinds: &[System], voters: Voters) -> Result<()> {
    let (mut nodes, ledger) = started(name, kinds, voters)?;
    for (leads, wiped) in [(A, O), (O, A)] {
        let mut leader = nodes.controller()?;
        // Retry if the leader changed while the node was catching up.
        for _ in 0..ATTEMPTS {
            elect(&mut nodes, &ledger, leads)?;
            snapshots(&nodes)?;
            leader = nodes.controller()?;
            let id = *ids(&nodes, wiped).iter().find(|id| **id != leader).context("a follower")?;
            nodes.stop(id)?;
            // A dynamic voter is identified by its directory id too, so a wiped disk would be a different
            // voter.
            if voters == Voters::Static {
                nodes.wipe(id)?;
            } else {
                forget(&nodes, id)?;
            }
            ledger.until_more(SOME)?;
            nodes.rejoin(id, TOPIC)?;
            let first = first_offset(&agree::batches(nodes.node(id), agree::METADATA)?);
            ensure!(first > 0, "node {id} has the log from its beginning: it took no snapshot");
            if kind(&nodes, leader) == leads && nodes.controller()? == leader {
                break;
            }
        }
        ensure!(kind(&nodes, leader) == leads, "no node of {} led long enough", leads.name());
    }
    finish(&nodes, ledger)
}

/// Checks that a leader of each implementation truncates its divergent suffix under a leader of the other.
fn cut_off(name: &str, kinds: &[System], voters: Voters) -> Result<()> {
    let (mut nodes, ledger) = started(name, kinds, voters)?;
    for leads in [A, O] {
        let mut seen = Vec::new();
        for _ in 0..ATTEMPTS {
            let id = elect(&mut nodes, &ledger, leads)?;
            let (next, lost) = diverge(&mut nodes, id)?;
            nodes.ready()?;
            nodes.whole(TOPIC)?;
            ledger.until_more(SOME)?;
            seen.push(format!("{lost} batches under {}", kind(&nodes, next).name()));
            if lost > 0 && kind(&nodes, next) != leads {
                println!("      {}: {}", leads.name(), seen.join(", "));
                seen.clear();
                break;
            }
        }
        ensure!(seen.is_empty(), "{} lost no end to a leader of the other kind: {seen:?}", leads.name());
    }
    finish(&nodes, ledger)
}

fn first_offset(batches: &agree::Batches) -> i64 {
    batches.keys().next().copied().unwrap_or(0)
}

pub(super) fn started(name: &str, kinds: &[System], voters: Voters) -> Result<(Nodes, Ledger)> {
    let mut nodes = cluster(name, kinds, Shape::Combined(3), voters)?;
    nodes.start_and_wait()?;
    let ledger = Ledger::open_in_sync(&nodes, TOPIC, 3, 3)?;
    ledger.until_more(SOME)?;
    Ok((nodes, ledger))
}

fn finish(nodes: &Nodes, ledger: Ledger) -> Result<()> {
    ledger.close_and_report(nodes)?;
    agree::everything(nodes, &[TOPIC])
}

/// Restarts leaders of the other implementation until a `wanted` node is the active controller.
pub fn elect(nodes: &mut Nodes, ledger: &Ledger, wanted: System) -> Result<i32> {
    for _ in 0..ATTEMPTS {
        let id = nodes.controller()?;
        if kind(nodes, id) == wanted {
            return Ok(id);
        }
        nodes.kill(id)?;
        // With another node of that implementation left, the winner would be random. Restart it too, so that
        // the wanted node's election timer expires first.
        let others: Vec<i32> = ids(nodes, kind(nodes, id)).into_iter().filter(|other| *other != id).collect();
        for other in &others {
            nodes.kill(*other)?;
        }
        thread::sleep(Duration::from_millis(if others.is_empty() { 0 } else { 2500 }));
        if others.is_empty() {
            ledger.until_more(SOME)?;
        }
        nodes.start_and_wait()?;
        nodes.whole(ledger.topic())?;
        ledger.until_more(SOME)?;
    }
    bail!("no node of {} was elected in {ATTEMPTS} elections", wanted.name())
}

/// Waits until the active controller has a snapshot.
fn snapshots(nodes: &Nodes) -> Result<()> {
    let start = Instant::now();
    let id = nodes.controller()?;
    let dir = nodes.node(id).data().join(agree::METADATA);
    loop {
        let there = std::fs::read_dir(&dir)?.flatten().any(|e| {
            let name = e.file_name().to_string_lossy().into_owned();
            name.ends_with(".checkpoint") && !name.starts_with("00000000000000000000-")
        });
        if there {
            return Ok(());
        }
        ensure!(start.elapsed() < Duration::from_secs(60), "node {id} writes no snapshot");
        thread::sleep(Duration::from_millis(200));
    }
}

/// Deletes the node's metadata log, keeping its directory id. Also clears the stored leader, because Apache
/// Kafka exits if it finds a remembered leader but knows no voters.
fn forget(nodes: &Nodes, id: i32) -> Result<()> {
    let dir = nodes.node(id).data().join(agree::METADATA);
    for entry in std::fs::read_dir(&dir)?.flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        let kept = ["quorum-state", "partition.metadata"].contains(&name.as_str());
        // Keep the initial voter set.
        if !kept && name != "00000000000000000000-0000000000.checkpoint" {
            std::fs::remove_file(entry.path())?;
        }
    }
    let file = dir.join("quorum-state");
    let text = std::fs::read_to_string(&file)?;
    let (before, after) = text.split_once("\"leaderId\":").context("a leader's id")?;
    let (_, after) = after.split_once(',').context("more than a leader's id")?;
    Ok(std::fs::write(&file, format!("{before}\"leaderId\":-1,{after}"))?)
}

/// Makes leader `id` append unreplicated batches, kills it, and restarts it under a new leader. Returns that
/// leader and the number of truncated batches.
fn diverge(nodes: &mut Nodes, id: i32) -> Result<(i32, usize)> {
    let system = kind(nodes, id);
    // Resume a node of the other implementation first, so that it usually wins.
    let mut others: Vec<i32> = nodes.all.iter().map(|n| n.id).filter(|other| *other != id).collect();
    others.sort_by_key(|other| kind(nodes, *other) == system);
    for other in &others {
        nodes.pause(*other, true)?;
    }
    // Wait for no-op records. The first may still go out in response to a pending fetch, and an isolated
    // leader resigns after 3 s.
    let count = |nodes: &Nodes| agree::batches(nodes.node(id), agree::METADATA).map(|b| b.len());
    let (start, before) = (Instant::now(), count(nodes)?);
    while count(nodes)? < before + 3 && start.elapsed() < Duration::from_millis(2500) {
        thread::sleep(Duration::from_millis(50));
    }
    nodes.kill(id)?;
    let alone = agree::batches(nodes.node(id), agree::METADATA)?;
    for other in &others {
        nodes.pause(*other, false)?;
        thread::sleep(Duration::from_millis(700));
    }
    let next = nodes.controller()?;
    ensure!(next != id, "it is dead and leads");
    nodes.start(id)?;
    nodes.ready()?;
    // The logs now agree. Batches sent before the pause may have survived.
    agree::logs(nodes, agree::METADATA)?;
    let now = agree::batches(nodes.node(id), agree::METADATA)?;
    let lost = alone.range(first_offset(&now)..).filter(|(base, batch)| now.get(base) != Some(batch));
    let lost = lost.count();
    // `next` was the leader at the truncation, even if the leader has changed since.
    Ok((next, lost))
}
