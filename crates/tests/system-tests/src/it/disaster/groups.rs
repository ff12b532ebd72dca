//! What a mirror's switches do to groups that are in no point.

use anyhow::{Result, ensure};

use super::switches::{command, failback, mirrored};
use super::write_topic;
use crate::cluster::nodes::Nodes;
use crate::cluster::rig::{TIMEOUT, wait_for};
use crate::disaster::drill::{self, at};
use crate::disaster::lab::{Lab, Software};
use crate::disaster::log::{self, Log};
use crate::disaster::workload;
use crate::programs::until;

const TOPIC: &str = "orders";

pub fn commit(nodes: &Nodes, group: &str, offset: i64) -> Result<()> {
    wait_for("the group coordinator", || {
        let mut client = log::leader(nodes, TOPIC, 0)?;
        client.find_coordinator(group).and_then(|()| client.commit(group, TOPIC, offset))
    })
}

pub fn ensure_offset(nodes: &Nodes, group: &str, expected: i64) -> Result<()> {
    let found = log::committed_offsets(nodes, group, TOPIC, 1)?;
    ensure!(found == [expected], "the group {group} is at {found:?}, not at {expected}");
    Ok(())
}

/// Pauses the mirror after a record is copied, and before the next point. Returns that record's offset.
fn pause_after_point(lab: &Lab, old: &Nodes, new: &Nodes) -> Result<i64> {
    wait_for("a copied record after the last point", || {
        lab.succeeds(&command("resume", new))?;
        drill::wait_for_mirror(lab, new)?;
        let offset = workload::append(old, TOPIC, 0, &workload::batch_of("later"))?;
        lab.succeeds(&command("pause", new))?;
        let plan = lab.json(&command("failover", new))?;
        ensure!(plan["plan"]["topics"][0]["removed"] == 1, "the plan is {plan}");
        Ok(offset)
    })
}

pub fn lowered(lab: &Lab) -> Result<()> {
    let [old, new] = mirrored(lab, &[TOPIC], &["first", "second"])?;
    commit(&old, "mirrored", 1)?;
    drill::wait_for_mirror(lab, &new)?;
    let point_end = pause_after_point(lab, &old, &new)?;
    commit(&new, "ahead", point_end + 1)?;
    commit(&new, "behind", 1)?;
    lab.succeeds(&(command("failover", &new) + " --yes"))?;
    ensure_offset(&new, "ahead", point_end)?;
    ensure_offset(&new, "behind", 1)?;

    commit(&old, "mirrored", 2)?;
    commit(&old, "newer", 2)?;
    lab.succeeds(&failback(&old, &new))?;
    ensure_offset(&old, "mirrored", 1)?;
    ensure_offset(&old, "newer", 0)
}

pub fn unauthorized(lab: &Lab) -> Result<()> {
    let settings = [
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("allow.everyone.if.no.acl.found", "true"),
    ];
    let old = lab.cluster("old", Software::Ottla, 1)?;
    let mut new = lab.format("new", Software::Ottla, 1, &settings)?;
    new.start_and_wait()?;
    write_topic(&old, TOPIC, &[], &["first"])?;
    drill::create_mirror(lab, &old, &new)?;
    drill::wait_for_mirror(lab, &new)?;
    let point_end = pause_after_point(lab, &old, &new)?;
    commit(&new, "denied", point_end + 1)?;
    commit(&new, "other", point_end + 1)?;
    let acl = "--allow-principal User:ANONYMOUS --operation Describe --group denied";
    lab.succeeds(&format!("kafka-acls {} --add {acl}", at(&new)))?;

    lab.fails(&(command("failover", &new) + " --yes"), "failed to lower the offsets of the group denied")?;
    drill::ensure_read_only(&new, TOPIC)?;
    lab.succeeds(&(command("failover", &new) + " --skip-active-groups --yes"))?;
    ensure_offset(&new, "denied", point_end + 1)?;
    ensure_offset(&new, "other", point_end)
}

pub fn live_reader(lab: &Lab) -> Result<()> {
    let [old, new] = mirrored(lab, &[TOPIC], &["first"])?;
    let _producer = lab.start(
        "producer",
        &format!("kafka-verifiable-producer {} --topic {TOPIC} --throughput 200", at(&old)),
    )?;
    let _consumer = lab.start(
        "consumer",
        &format!("kafka-verifiable-consumer {} --topic {TOPIC} --group-id reader", at(&new)),
    )?;
    until("the reader to pass the last point", TIMEOUT, || {
        Ok(lab.json(&command("failover", &new))?["plan"]["active_groups"][0] == "reader")
    })?;
    lab.succeeds(&(command("promote", &new) + " --yes"))?;
    let end = Log::bounds(&old, TOPIC, 0)?.end;
    wait_for("the reader", || ensure_offset(&new, "reader", end))
}

pub fn tail_of_markers(lab: &Lab) -> Result<()> {
    let [old, new] = mirrored(lab, &[TOPIC], &["first", "second"])?;
    lab.succeeds(&(command("promote", &new) + " --yes"))?;
    let mut client = log::leader(&old, TOPIC, 0)?;
    let transaction = client.begin_transaction("fenced", TOPIC)?;
    client.end_transaction(&transaction, false)?;
    until("the marker", TIMEOUT, || Ok(Log::bounds(&old, TOPIC, 0)?.end == 3))?;
    commit(&old, "newer", 2)?;
    lab.succeeds(&failback(&old, &new))?;
    ensure_offset(&old, "newer", 2)
}
