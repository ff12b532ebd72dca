//! A share group (KIP-932) whose coordinators move between the implementations while its members consume.

use anyhow::{Context, Result};

use super::coordinator::{OFFSETS, reassign};
use super::{A, HEAP, O, QUICK, agree, kind};
use crate::cluster::coordinators::partition_of;
use crate::cluster::nodes::{Nodes, Shape, Voters};
use crate::share_members::{GROUP, PARTITIONS, PATIENT, SHORT, ShareMembers, TOPIC};
use crate::tally::Tally;

const STATE: &str = "__share_group_state";

pub fn run(tally: &mut Tally) {
    tally.check("a share group goes on while its coordinators and leaders move between the kinds", moved);
}

fn moved() -> Result<()> {
    let settings =
        [QUICK, &SHORT, &PATIENT, &[("share.coordinator.state.topic.num.partitions", "1")]].concat();
    let mut nodes =
        Nodes::of_kinds(&[A, O, O], HEAP, "mixed-shares", Shape::Combined(3), Voters::Static, &settings)?;
    nodes.start_and_wait()?;
    nodes.create_in_sync(TOPIC, PARTITIONS, 3)?;
    let mut members = ShareMembers::start(nodes.dir(), &nodes.bootstrap())?;
    members.go_on().context("at first")?;
    for replicas in [[1, 2, 3], [2, 3, 1], [1, 2, 3]] {
        for moved in [(OFFSETS, partition_of(GROUP, 5)), (STATE, 0), (TOPIC, 0)] {
            reassign(&nodes, moved, &replicas)?;
            let with = kind(&nodes, replicas[0]).name();
            members.go_on().with_context(|| format!("with {moved:?} on node {}, {with}", replicas[0]))?;
        }
    }
    println!("      {}", members.end()?);
    agree::everything(&nodes, &[OFFSETS, STATE])
}
