//! `cluster-silence`: a frozen node is replaced before its session ends, unless the session timeout is set.

use std::time::Duration;

use anyhow::{Result, ensure};

use crate::client::{Layout, produce_request};
use crate::cluster::rig::load::plain_batch;
use crate::cluster::rig::{Program, Rig, wait_for};
use crate::cluster::silence::freeze;
use crate::process::scratch;
use crate::server::System;
use crate::tally::Tally;

/// Long enough for the followers to connect.
const DELAY: Duration = Duration::from_millis(300);

pub fn run(tally: &mut Tally, _: System) {
    // Returns the number of nodes that were fenced for their silence.
    let fencings = |settings: &[(&str, &str)], roles: &[bool]| -> Result<usize> {
        let mut rig = Rig::started(&Program::of(System::Ottla), &scratch("cluster-silence")?, 3, settings)?;
        roles.iter().try_for_each(|is_controller| freeze(&mut rig, *is_controller, DELAY).map(drop))?;
        rig.check()?;
        Ok(rig.nodes.iter().map(|node| node.log().matches("it sends no heartbeats").count()).sum())
    };
    tally.check("a frozen broker and a frozen controller are replaced early, and return", || {
        let count = fencings(&[], &[false, true])?;
        ensure!(count >= 2, "only {count} were fenced early");
        Ok(())
    });
    tally.check("a frozen leader keeps a topic that is written with acks=1, and only that one", pinned);
    tally.check("an explicit broker.session.timeout.ms is honoured", || {
        ensure!(fencings(&[("broker.session.timeout.ms", "5000")], &[false])? == 0, "it was fenced early");
        Ok(())
    });
}

fn pinned() -> Result<()> {
    let mut rig = Rig::started(&Program::of(System::Ottla), &scratch("cluster-silence")?, 3, &[])?;
    let mut leader = rig.node(1).client()?;
    for (topic, acks) in [("one", 1), ("all", -1)] {
        leader.create_topic(topic, Layout::On(&[1, 2, 3]), &[])?;
        rig.wait_for_topic(topic, 1)?;
        leader.exchange(&produce_request(topic, &[0], &plain_batch(1, 100).bytes(), acks))?.produced()?;
    }
    std::thread::sleep(DELAY);
    rig.nodes[0].pause(true)?;
    let leader_of =
        |rig: &Rig, topic| Ok::<_, anyhow::Error>(rig.node(2).client()?.partition(topic, 0)?.leader);
    wait_for("a new leader", || {
        ensure!(leader_of(&rig, "all")? > 1, "there is none");
        Ok(())
    })?;
    ensure!(leader_of(&rig, "one")? == 1, "the topic with acks=1 has moved too");
    rig.nodes[0].pause(false)?;
    wait_for("a write with acks=all", || {
        rig.node(1).client()?.produce("one", &[0], &plain_batch(1, 100).bytes())
    })?;
    rig.check()
}
