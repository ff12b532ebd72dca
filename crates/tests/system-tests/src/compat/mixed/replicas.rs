//! Partitions with replicas on both implementations. Each leads and follows in turn, is killed, and truncates
//! unreplicated records.

use std::process::Command;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use super::{A, O, agree, programs, quorum, shown};
use crate::cluster::ledger::Ledger;
use crate::cluster::nodes::{Node, Nodes, Voters};
use crate::machine::Need;
use crate::process;
use crate::server::System;
use crate::tally::Tally;

const TOPIC: &str = "ledger";
/// The topic of the unreplicated records. One of them may be replicated after all, which the ledger would not accept.
const UNREPLICATED: &str = "unreplicated";
const SOME: usize = 150;
const LIMIT: Duration = Duration::from_secs(90);

pub fn run(tally: &mut Tally) {
    for kinds in [[A, O, O], [O, A, A]] {
        tally.check(&format!("{}: every node leads, is killed, follows", shown(&kinds)), || {
            let (mut nodes, ledger) = started(&kinds, "kills")?;
            for id in 1..=3 {
                leads(&nodes, id, TOPIC)?;
                nodes.kill(id)?;
                ledger.until_more(SOME)?;
                nodes.rejoin(id, TOPIC)?;
                ledger.until_more(SOME)?;
            }
            finish(&nodes, ledger, &[TOPIC])
        });
        tally.check(
            &format!("{}: a dead leader's unreplicated records are truncated when it follows", shown(&kinds)),
            || {
                let (mut nodes, ledger) = started(&kinds, "truncation")?;
                nodes.create_in_sync(UNREPLICATED, 3, 3)?;
                // Node 1 is the only one of its implementation, so this covers each as follower and as
                // leader.
                for id in [1, 2] {
                    truncated(&mut nodes, id)?;
                    ledger.until_more(SOME)?;
                }
                finish(&nodes, ledger, &[TOPIC, UNREPLICATED])
            },
        );
    }
}

fn started(kinds: &[System], name: &str) -> Result<(Nodes, Ledger)> {
    let first = kinds[0].name().replace(' ', "-");
    quorum::started(&format!("replicas-{name}-{first}"), kinds, Voters::Static)
}

fn finish(nodes: &Nodes, ledger: Ledger, topics: &[&str]) -> Result<()> {
    ledger.close_and_report(nodes)?;
    agree::everything(nodes, topics)
}

/// Elects the preferred leaders, so that `id` leads a partition of `topic`.
fn leads(nodes: &Nodes, id: i32, topic: &str) -> Result<()> {
    let bootstrap = nodes.bootstrap();
    programs::until("elected", LIMIT, || programs::elect_preferred(&bootstrap).map(|()| true))?;
    let led = || -> Result<bool> {
        let view = nodes.view()?;
        let mine: Vec<_> = view.partitions.iter().filter(|((name, _), _)| name == topic).collect();
        Ok(mine.iter().all(|(_, p)| p.leader == p.replicas[0]) && mine.iter().any(|(_, p)| p.leader == id))
    };
    programs::until("leading", LIMIT, led)
}

/// Checks that node `id` truncates a record that it alone accepted as the leader.
fn truncated(nodes: &mut Nodes, id: i32) -> Result<()> {
    // A slow leader may still return the record in a fetch that a follower sent before its pause.
    for attempt in 0..10 {
        leads(nodes, id, TOPIC)?;
        leads(nodes, id, UNREPLICATED)?;
        if try_truncation(nodes, id, &format!("record {attempt} that only node {id} has"))? {
            return Ok(());
        }
    }
    bail!("a follower fetched the record in every attempt, so the check proves nothing")
}

/// Makes leader `id` accept `value` with acks=1 while its followers are paused, kills it, and checks that it truncates
/// the record as a follower. Returns false if the record was replicated.
fn try_truncation(nodes: &mut Nodes, id: i32, value: &str) -> Result<bool> {
    let view = nodes.view()?;
    let mine = view.partitions.iter().find(|((topic, _), p)| topic == UNREPLICATED && p.leader == id);
    let ((_, partition), _) = mine.context("a partition that it leads")?;
    let name = format!("{UNREPLICATED}-{partition}");
    let others: Vec<i32> = (1..=3).filter(|other| *other != id).collect();
    for other in &others {
        nodes.pause(*other, true)?;
    }
    // Let the followers' pending fetches expire, or the leader would return the record in them.
    thread::sleep(Duration::from_millis(1200));
    produce(nodes.node(id), *partition, value)?;
    nodes.kill(id)?;
    let alone = agree::batches(nodes.node(id), &name)?;
    for other in &others {
        nodes.pause(*other, false)?;
    }
    let mut leader = id;
    programs::until("led by another", LIMIT, || {
        leader = nodes.leader(UNREPLICATED, *partition)?;
        Ok(leader != id)
    })?;
    // The two logs now have different records at the same offset.
    produce(nodes.node(leader), *partition, "a record of the new leader")?;
    let kept = agree::batches(nodes.node(leader), &name)?;
    let only = |batch: &[u8]| batch.windows(value.len()).any(|w| w == value.as_bytes());
    ensure!(alone.values().any(|b| only(b)), "the leader did not append it, so the check proves nothing");
    nodes.rejoin(id, TOPIC)?;
    nodes.whole(UNREPLICATED)?;
    if kept.values().any(|b| only(b)) {
        return Ok(false);
    }
    let now = agree::batches(nodes.node(id), &name)?;
    ensure!(!now.values().any(|b| only(b)), "it still has the record");
    Ok(true)
}

/// Produces `value` with acks=1 to a partition of [`UNREPLICATED`] that `leader` leads.
fn produce(leader: &Node, partition: i32, value: &str) -> Result<()> {
    let port = leader.port.context("a broker")?;
    let file = leader.data().with_file_name("record");
    std::fs::write(&file, format!("{value}\n"))?;
    let mut command = Command::new(Need::Kcat.require()?);
    command.args([
        "-P",
        "-b",
        &format!("localhost:{port}"),
        "-t",
        UNREPLICATED,
        "-p",
        &partition.to_string(),
    ]);
    command.args(["-X", "acks=1", "-X", "message.timeout.ms=60000", "-l"]).arg(&file);
    process::checked(&mut command, LIMIT).context("a record with acks=1").map(drop)
}
