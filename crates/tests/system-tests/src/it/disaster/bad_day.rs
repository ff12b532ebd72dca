//! Backups and mirrors beside sick topics, and the tasks that concern only some topics.

use std::fs;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::accidents::recreate;
use super::groups::{commit, ensure_offset};
use super::switches::{command, failback, mirrored};
use super::{ensure_values, write, write_topic};
use crate::cluster::nodes::Nodes;
use crate::cluster::rig::{TIMEOUT, wait_for};
use crate::disaster::drill::{self, at};
use crate::disaster::lab::{Lab, Software};
use crate::programs::until;
use crate::server::System;
use crate::tally::Tally;

/// Runs the group `disaster-bad-day`.
pub fn run(tally: &mut Tally, _: System) {
    type Test = fn(&Lab) -> Result<()>;
    let tests: [(&str, &str, Test); 10] = [
        ("source", "a backup and a mirror go on without an offline topic, until it returns", offline_topic),
        ("copy", "a failover leaves an offline copy to a later failover", offline_copy),
        ("some", "a mirror's topics change in place, and move one at a time", one_at_a_time),
        ("restore", "a restore of some topics changes no other ACL and no quota", partial_restore),
        ("offsets", "a restore of offsets alone changes only the chosen groups", offsets_only),
        ("history", "a recreated topic makes the operator choose, and survives a prune", new_history),
        ("wiped", "a running backup keeps the history of a cluster that is formatted again", wiped_source),
        ("denied", "a backup and a mirror name a group and schemas that they may not read", denied),
        (
            "coordinator",
            "a failover goes on without the groups of an offline coordinator on request",
            offline_coordinator,
        ),
        ("warnings", "a mirror names the schemas and groups that a failover would lack", warnings),
    ];
    for (dir, name, test) in tests {
        tally.check(name, || Lab::new(&format!("disaster-bad-day/{dir}"))?.run(test));
    }
}

/// Runs the command, and checks that it prints each of the texts.
fn prints(lab: &Lab, line: &str, texts: &[&str]) -> Result<()> {
    let output = lab.attempt(line)?;
    let printed = output.stdout + &output.stderr;
    let missing = texts.iter().find(|text| !printed.contains(*text));
    ensure!(missing.is_none(), "`ottla {line}` does not print {missing:?}: {printed}");
    Ok(())
}

fn has_topic(nodes: &Nodes, topic: &str) -> Result<bool> {
    Ok(nodes.view()?.partitions.keys().any(|(name, _)| name == topic))
}

/// Like [`drill::wait_for_mirror`], for a point that goes on without a topic for this reason.
fn wait_for_point_without(lab: &Lab, destination: &Nodes, why: &str) -> Result<()> {
    let line = command("status", destination) + " --wait 60";
    (0..2).try_for_each(|_| wait_for("a point without the topic", || lab.fails(&line, why)))
}

/// Moves partition 0 of each topic to these brokers.
fn reassign(lab: &Lab, nodes: &Nodes, moves: &[(&str, &[i32])]) -> Result<()> {
    let partitions: Vec<Value> = moves
        .iter()
        .map(|(topic, replicas)| json!({ "topic": topic, "partition": 0, "replicas": replicas }))
        .collect();
    fs::write(lab.dir.join("plan.json"), json!({ "version": 1, "partitions": partitions }).to_string())?;
    let tool = format!("kafka-reassign-partitions {} --reassignment-json-file plan.json", at(nodes));
    lab.succeeds(&format!("{tool} --execute"))?;
    until("the reassignment", TIMEOUT, || {
        Ok(lab.succeeds(&format!("{tool} --verify"))?.matches("is completed").count() == moves.len())
    })
}

fn back_up(lab: &Lab, nodes: &Nodes) -> Result<()> {
    lab.succeeds(&format!("backup run {} --to URL --once", at(nodes))).map(drop)
}

fn offline_topic(lab: &Lab) -> Result<()> {
    let mut source = lab.cluster("source", Software::Ottla, 3)?;
    let standby = lab.cluster("standby", Software::Ottla, 1)?;
    let restored = lab.cluster("restored", Software::Ottla, 1)?;
    write_topic(&source, "orders", &[], &["before"])?;
    lab.succeeds(&format!("kafka-topics {} --create --topic scratch --replica-assignment 3", at(&source)))?;
    write(&source, "scratch", &["before"])?;
    let mut backup = drill::start_backup(lab, &source)?;
    drill::create_mirror(lab, &source, &standby)?;
    drill::wait_for_point(lab, &mut backup)?;
    drill::wait_for_mirror(lab, &standby)?;

    source.kill(3)?;
    write(&source, "orders", &["meanwhile"])?;
    drill::wait_for_point(lab, &mut backup)?;
    wait_for_point_without(lab, &standby, "scratch-0 has no leader at the source")?;
    wait_for("the backup's report", || {
        prints(lab, &format!("status -b {}", source.bootstrap()), &["the topic scratch is only"])
    })?;
    lab.fails(&(command("failover", &standby) + " --yes"), "--allow-outdated-topics")?;
    let restore = format!("restore --from URL {} --yes", at(&restored));
    lab.fails(&restore, "--allow-outdated-topics")?;
    prints(lab, &(restore + " --allow-outdated-topics"), &["the topic scratch is only backed up until"])?;
    ensure_values(&restored, "orders", &["before", "meanwhile"])?;
    ensure_values(&restored, "scratch", &["before"])?;

    drill::heal(&mut source)?;
    write(&source, "scratch", &["after"])?;
    wait_for("a restore point with the topic", || {
        let line = format!("restore --from URL {} --topics scratch --rename scratch=again", at(&restored));
        let plan = lab.attempt(&(line + " --json"))?.stdout;
        ensure!(plan.contains("again") && !plan.contains("only backed up"), "the plan is {plan}");
        Ok(())
    })?;
    wait_for("the copy", || ensure_values(&standby, "scratch", &["before", "after"]))?;
    wait_for("a point with the topic", || {
        drill::wait_for_mirror(lab, &standby)?;
        lab.succeeds(&(command("failover", &standby) + " --yes"))
    })?;
    ensure_values(&standby, "scratch", &["before", "after"])?;
    ensure_values(&standby, "orders", &["before", "meanwhile"])
}

fn offline_copy(lab: &Lab) -> Result<()> {
    let source = lab.cluster("source", Software::Ottla, 1)?;
    let mut standby = lab.cluster("standby", Software::Ottla, 3)?;
    for topic in ["orders", "scratch"] {
        write_topic(&source, topic, &[], &["first"])?;
    }
    drill::create_mirror(lab, &source, &standby)?;
    drill::wait_for_mirror(lab, &standby)?;
    reassign(lab, &standby, &[("orders", &[1, 2]), ("scratch", &[3])])?;

    standby.kill(3)?;
    ["orders", "scratch"].iter().try_for_each(|topic| write(&source, topic, &["second"]))?;
    wait_for_point_without(lab, &standby, "scratch-0 has no leader at the destination")?;
    drill::destroy(source)?;
    let failover = command("failover", &standby) + " --yes";
    lab.fails(&failover, "still read-only: scratch")?;
    write(&standby, "orders", &["third"])?;

    drill::heal(&mut standby)?;
    drill::ensure_read_only(&standby, "scratch")?;
    lab.succeeds(&format!("{failover} --allow-outdated-topics"))?;
    write(&standby, "scratch", &["third"])?;
    ensure_values(&standby, "scratch", &["first", "third"])?;
    ensure_values(&standby, "orders", &["first", "second", "third"])
}

fn one_at_a_time(lab: &Lab) -> Result<()> {
    let [old, new] = [lab.cluster("old", Software::Ottla, 1)?, lab.cluster("new", Software::Ottla, 1)?];
    for topic in ["orders", "billing", "audit"] {
        write_topic(&old, topic, &[], &["first"])?;
    }
    commit(&old, "shop", 1)?;
    lab.succeeds(&format!(
        "{} --source {} --topics orders,billing",
        command("create", &new),
        old.bootstrap()
    ))?;
    drill::wait_for_mirror(lab, &new)?;
    ensure!(!has_topic(&new, "audit")?, "the mirror has copied a topic that it does not select");
    lab.succeeds(&(command("update", &new) + " --topics orders,billing,audit"))?;
    wait_for("the added topic", || ensure_values(&new, "audit", &["first"]))?;

    lab.succeeds(&(command("promote", &new) + " --topics orders --yes"))?;
    drill::ensure_read_only(&old, "orders")?;
    drill::ensure_read_only(&new, "billing")?;
    write(&new, "orders", &["promoted"])?;
    commit(&new, "shop", 2)?;
    write(&old, "billing", &["second"])?;
    drill::wait_for_mirror(lab, &new)?;
    ensure_offset(&new, "shop", 2)?;

    lab.succeeds(&(command("failover", &new) + " --exclude audit --yes"))?;
    write(&new, "billing", &["failed-over"])?;
    write(&old, "audit", &["second"])?;
    lab.fails(&failback(&old, &new), "has not released all")?;
    lab.succeeds(&(command("promote", &new) + " --yes"))?;
    ensure_offset(&new, "shop", 2)?;

    lab.succeeds(&failback(&old, &new))?;
    drill::wait_for_mirror(lab, &old)?;
    ensure_values(&old, "orders", &["first", "promoted"])?;
    ensure_values(&old, "billing", &["first", "second", "failed-over"])?;
    ensure_values(&old, "audit", &["first", "second"])
}

fn partial_restore(lab: &Lab) -> Result<()> {
    let settings = [
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:ANONYMOUS"),
    ];
    let mut nodes = lab.format("live", Software::Ottla, 1, &settings)?;
    nodes.start_and_wait()?;
    let acls = format!("kafka-acls {} --force", at(&nodes));
    let quotas = format!("kafka-configs {} --entity-type users --entity-name alice", at(&nodes));
    let rules = ["User:alice --topic orders", "User:mallory --topic payroll"];
    let change_acls = |verb: &str| {
        let change =
            |rule| lab.succeeds(&format!("{acls} --{verb} --operation Read --allow-principal {rule}"));
        rules.into_iter().try_for_each(|rule| change(rule).map(drop))
    };
    for topic in ["orders", "payroll"] {
        write_topic(&nodes, topic, &[], &["first"])?;
    }
    change_acls("add")?;
    lab.succeeds(&format!("{quotas} --alter --add-config producer_byte_rate=1000"))?;
    back_up(lab, &nodes)?;

    change_acls("remove")?;
    lab.succeeds(&format!("{quotas} --alter --add-config producer_byte_rate=2000"))?;
    lab.succeeds(&format!("kafka-topics {} --delete --topic orders", at(&nodes)))?;
    until("the deletion", TIMEOUT, || Ok(!has_topic(&nodes, "orders")?))?;
    let restore = format!("restore --from URL {} --exclude payroll --acls --yes", at(&nodes));
    prints(lab, &restore, &["new ACL", "User:alice", "--quotas restores them"])?;
    ensure_values(&nodes, "orders", &["first"])?;
    let listed = lab.succeeds(&format!("kafka-acls {} --list", at(&nodes)))?;
    ensure!(listed.contains("alice") && !listed.contains("mallory"), "the ACLs are {listed}");
    prints(lab, &format!("{quotas} --describe"), &["producer_byte_rate=2000"])?;

    prints(lab, &format!("{restore} --quotas"), &["from 2000 to 1000"])?;
    wait_for("the quota", || prints(lab, &format!("{quotas} --describe"), &["producer_byte_rate=1000"]))
}

fn offsets_only(lab: &Lab) -> Result<()> {
    let nodes = lab.cluster("live", Software::Ottla, 1)?;
    write_topic(&nodes, "orders", &[], &["first", "second"])?;
    ["billing", "shop"].iter().try_for_each(|group| commit(&nodes, group, 1))?;
    back_up(lab, &nodes)?;
    write(&nodes, "orders", &["third"])?;
    ["billing", "shop"].iter().try_for_each(|group| commit(&nodes, group, 3))?;

    let restore = format!("restore --from URL {} --offsets-only --groups billing", at(&nodes));
    prints(lab, &restore, &["billing", "from 3 to 1"])?;
    ensure_offset(&nodes, "billing", 3)?;
    lab.succeeds(&format!("{restore} --yes"))?;
    ensure_offset(&nodes, "billing", 1)?;
    ensure_offset(&nodes, "shop", 3)?;
    ensure_values(&nodes, "orders", &["first", "second", "third"])?;

    recreate(&nodes, "orders", &[])?;
    lab.fails(&format!("{restore} --yes"), "orders")
}

fn new_history(lab: &Lab) -> Result<()> {
    let [source, restored] =
        [lab.cluster("source", Software::Ottla, 1)?, lab.cluster("restored", Software::Ottla, 1)?];
    for topic in ["orders", "other"] {
        write_topic(&source, topic, &[], &["first", "second"])?;
    }
    back_up(lab, &source)?;
    let (_, before) = drill::points(lab)?.remove(0);
    recreate(&source, "orders", &[])?;
    (0..2).try_for_each(|_| back_up(lab, &source))?;

    prints(lab, "backup list --from URL", &["deleted and created again: orders"])?;
    prints(lab, "backup prune --from URL --keep 0s", &["--delete-old-histories"])?;
    let restore = format!("restore --from URL {} --yes", at(&restored));
    lab.fails(&restore, "more than one history")?;
    lab.succeeds(&format!("{restore} --at {before}"))?;
    ensure_values(&restored, "orders", &["first", "second"])
}

fn wiped_source(lab: &Lab) -> Result<()> {
    let mut source = lab.cluster("source", Software::Ottla, 1)?;
    write_topic(&source, "orders", &[], &["first"])?;
    let mut backup = drill::start_backup(lab, &source)?;
    drill::wait_for_point(lab, &mut backup)?;
    source.kill(1)?;
    let cluster_id =
        lab.json("backup list --from URL")?["cluster_id"].as_str().unwrap_or_default().to_owned();
    fs::remove_dir_all(source.node(1).data())?;
    source.format_as(1, &cluster_id, &[])?;
    source.start_and_wait()?;
    write_topic(&source, "other", &[], &["new"])?;
    (0..2).try_for_each(|_| drill::wait_for_point(lab, &mut backup).map(drop))?;

    prints(lab, "backup prune --from URL --keep 0s", &["--delete-old-histories"])?;
    lab.fails(&format!("restore --from URL {} --yes", at(&source)), "lost all of its topics at once: orders")
}

fn denied(lab: &Lab) -> Result<()> {
    let settings = [
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("allow.everyone.if.no.acl.found", "true"),
        ("ottla.schema.registry.listener", "127.0.0.1:0"),
        ("ottla.schema.registry.security.listener.name", "PLAINTEXT"),
    ];
    let mut source = lab.format("source", Software::Ottla, 1, &settings)?;
    source.start_and_wait()?;
    let standby = lab.cluster("standby", Software::Ottla, 1)?;
    write_topic(&source, "orders", &[], &["first"])?;
    ["mine", "theirs"].iter().try_for_each(|group| commit(&source, group, 1))?;
    let resources = "--group theirs --topic __consumer_offsets --topic _schemas";
    lab.succeeds(&format!(
        "kafka-acls {} --add --allow-principal User:other --operation Read {resources}",
        at(&source)
    ))?;

    let lacking = ["may not describe the groups theirs", "may not describe _schemas"];
    prints(lab, &format!("backup run {} --to URL --once", at(&source)), &lacking)?;
    prints(lab, &format!("restore --from URL {} --no-acls", at(&standby)), &lacking)?;
    lab.succeeds(&format!("{} --source {} --no-acls", command("create", &standby), source.bootstrap()))?;
    drill::wait_for_mirror(lab, &standby)?;
    wait_for("the warnings", || prints(lab, &command("status", &standby), &lacking))?;
    lab.fails(&(command("promote", &standby) + " --yes"), "--allow-incomplete")?;
    lab.succeeds(&(command("promote", &standby) + " --allow-incomplete --yes"))?;
    ensure_offset(&standby, "mine", 1)
}

fn offline_coordinator(lab: &Lab) -> Result<()> {
    let source = lab.cluster("source", Software::Ottla, 1)?;
    let mut standby = lab.format("standby", Software::Ottla, 3, &[("offsets.topic.num.partitions", "1")])?;
    standby.start_and_wait()?;
    write_topic(&source, "orders", &[], &["first"])?;
    commit(&source, "billing", 1)?;
    drill::create_mirror(lab, &source, &standby)?;
    wait_for("the mirrored offset", || ensure_offset(&standby, "billing", 1))?;
    reassign(lab, &standby, &[("orders", &[1, 2]), ("__consumer_offsets", &[3])])?;
    standby.kill(3)?;
    drill::destroy(source)?;

    let failover = command("failover", &standby);
    wait_for("the plan to name the group", || prints(lab, &failover, &["prevent the failover: billing"]))?;
    lab.fails(&format!("{failover} --yes"), "--skip-active-groups")?;
    lab.succeeds(&format!("{failover} --skip-active-groups --yes"))?;
    write(&standby, "orders", &["second"])
}

fn warnings(lab: &Lab) -> Result<()> {
    let [old, new] = mirrored(lab, &["orders"], &["first", "second"])?;
    commit(&new, "indexer", 2)?;
    commit(&old, "indexer", 1)?;
    wait_for("the warning", || {
        prints(lab, &command("status", &new), &["are further at the destination", "indexer"])
    })?;
    ensure_offset(&new, "indexer", 2)?;
    prints(lab, &command("failover", &new), &["are moved backwards: indexer"])?;

    lab.succeeds(&(command("update", &new) + " --topics orders,other"))?;
    write_topic(&old, "_schemas", &[], &[])?;
    write_topic(&old, "invoices", &[], &[])?;
    let missing = ["the schemas are not mirrored"];
    prints(
        lab,
        &format!(
            "mirror create second {} --source {} --topics invoices --exclude _schemas",
            at(&new),
            old.bootstrap()
        ),
        &missing,
    )?;
    wait_for("the warning", || prints(lab, &command("status", &new), &missing))
}
