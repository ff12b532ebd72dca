//! A streams group (KIP-1071) whose coordinator moves between the implementations while its members count
//! words.

use std::time::Duration;

use anyhow::{Context, Result};

use super::coordinator::{OFFSETS, reassign};
use super::{A, HEAP, O, QUICK, agree, kind};
use crate::cluster::coordinators::partition_of;
use crate::cluster::nodes::{Nodes, Shape, Voters};
use crate::tally::Tally;
use crate::word_count::{GROUP, SHORT, TOPICS, WordCount};

/// Longer than a coordinator takes to move on a busy machine.
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(60);

pub fn run(tally: &mut Tally) {
    tally.check("a streams group goes on while its coordinator moves between the kinds", moved);
    tally.check("a streams group goes on while its coordinator is killed", killed);
}

fn start(name: &str) -> Result<(Nodes, WordCount)> {
    let settings = [QUICK, &SHORT].concat();
    let mut nodes = Nodes::of_kinds(&[A, O, O], HEAP, name, Shape::Combined(3), Voters::Static, &settings)?;
    nodes.start_and_wait()?;
    for topic in TOPICS {
        nodes.create_in_sync(topic, 3, 3)?;
    }
    let mut words = WordCount::start(nodes.dir(), &nodes.bootstrap(), TRANSACTION_TIMEOUT)?;
    words.goes_on().context("at first")?;
    Ok((nodes, words))
}

fn moved() -> Result<()> {
    let (nodes, mut words) = start("mixed-streams")?;
    let partition = partition_of(GROUP, 5);
    for replicas in [[1, 2, 3], [2, 3, 1], [1, 2, 3], [3, 1, 2]] {
        reassign(&nodes, (OFFSETS, partition), &replicas)?;
        let with = kind(&nodes, replicas[0]).name();
        words.goes_on().with_context(|| format!("with the coordinator on node {}, {with}", replicas[0]))?;
    }
    let lines = words.end()?;
    println!("      {lines} lines");
    agree::everything(&nodes, &[OFFSETS])
}

/// Kills the group's coordinator twice: first Ottla, so that Apache Kafka takes over, and then Apache Kafka.
fn killed() -> Result<()> {
    let (mut nodes, mut words) = start("mixed-streams-killed")?;
    let partition = partition_of(GROUP, 5);
    for replicas in [[3, 1, 2], [1, 2, 3]] {
        reassign(&nodes, (OFFSETS, partition), &replicas)?;
        let id = replicas[0];
        let name = kind(&nodes, id).name();
        words.goes_on().with_context(|| format!("with the coordinator on node {id}, {name}"))?;
        nodes.kill(id)?;
        words.goes_on().with_context(|| format!("after kill -9 of node {id}, {name}"))?;
        nodes.rejoin(id, OFFSETS)?;
    }
    let lines = words.end()?;
    println!("      {lines} lines");
    agree::everything(&nodes, &[OFFSETS])
}
