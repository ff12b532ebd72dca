//! Accidents at the source, which a backup and a mirror must not repeat.

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::{ensure_no_topic, ensure_values, groups, recopies, switches, write, write_topic};
use crate::client::{Client, Layout};
use crate::cluster::nodes::Nodes;
use crate::cluster::rig::{TIMEOUT, wait_for};
use crate::disaster::check::{self, Snapshot};
use crate::disaster::drill::{self, MIRROR, at};
use crate::disaster::lab::{Lab, Software};
use crate::disaster::log::{self, Log};
use crate::disaster::workload::{self, COPIES, TRANSFERS, Workload};
use crate::programs::until;
use crate::server::System;
use crate::tally::Tally;

pub fn run(tally: &mut Tally, _: System) {
    type Test = fn(&Lab) -> Result<()>;
    let tests: [(&str, &str, Test); 26] = [
        ("deletions", "--at restores the point before DeleteRecords and a recreated topic", deletions),
        ("unclean", "both sides of an unclean election can be restored", unclean_election),
        ("gap", "a backup reports the records that were deleted before it read them", gap),
        ("again", "a restore tells an existing topic from the one that it has restored", existing_topics),
        ("emptied", "a restore explains why it cannot use an empty topic as it is", empty_topics),
        ("retention", "retention spares restored old records", old_records),
        (
            "mirror",
            "a mirror follows new topics, pauses, and keeps a topic that the source recreates",
            mirror,
        ),
        (
            "settings",
            "a mirror sets a copy's settings back, and reports a gap in an empty one",
            switches::gaps_and_settings,
        ),
        ("kills", "a mirror's failover, failback and promotion survive a kill at each step", switches::kills),
        ("heads", "a mirror's failback saves the older records that it removes", switches::heads),
        ("primary", "a mirror fails over if the primary is lost during its failback", switches::lost_primary),
        (
            "open",
            "a mirror's failback waits for the old source's open transactions",
            switches::open_transaction,
        ),
        ("groups", "a mirror's switches lower the offsets of groups that are in no point", groups::lowered),
        (
            "denied",
            "a mirror leaves the offsets of groups that ACLs protect only on request",
            groups::unauthorized,
        ),
        ("reader", "a mirror is promoted while groups read the copy", groups::live_reader),
        (
            "markers",
            "a mirror's failback that removes only markers leaves groups alone",
            groups::tail_of_markers,
        ),
        (
            "defaults",
            "a mirror's promoted topics have the source's retention, whatever the defaults",
            switches::retention,
        ),
        (
            "replaced",
            "a mirror's failback restores a value that an aborted transaction has replaced",
            switches::replaced_value,
        ),
        (
            "cleaned",
            "a mirror's failback restores a value that no checkpoint shows as compacted",
            recopies::unrecorded_compaction,
        ),
        (
            "formerly-compacted",
            "a mirror's failback restores a value of a topic that is no longer compacted",
            recopies::former_compaction,
        ),
        (
            "equally-compacted",
            "a mirror's failback finds a gap although both logs have the same size",
            recopies::equal_compaction,
        ),
        (
            "deleted",
            "a mirror's failback restores the records that only the old source has deleted",
            recopies::deleted_records,
        ),
        (
            "reserved",
            "a mirror's topics are not created automatically before its release",
            recopies::reserved_names,
        ),
        (
            "group",
            "a mirror's failback keeps a group's offsets in a topic that it copies again",
            recopies::own_group,
        ),
        (
            "incomplete",
            "a mirror fails over before a failback's new copy is complete only on request",
            recopies::incomplete_copy,
        ),
        ("outdated", "a mirror fails over with an outdated topic only on request", switches::outdated_topic),
    ];
    for (dir, name, test) in tests {
        tally.check(name, || Lab::new(&format!("disaster-accidents/{dir}"))?.run(test));
    }
    let tiered: [(&str, &str, Test); 3] = [
        (
            "tiered-primary",
            "a mirror's failback finds a gap although the primary is tiered",
            recopies::tiered_primary,
        ),
        (
            "tiered-gap",
            "a mirror's failback finds a gap in tiered storage, and keeps a log without one",
            recopies::remote_gap,
        ),
        (
            "tiered-gap-local",
            "a mirror's failback finds a gap in tiered storage although the leader has those records",
            recopies::remote_gap_behind_local_records,
        ),
    ];
    for (dir, name, test) in tiered {
        tally.check(name, || {
            let mut lab = Lab::new(&format!("disaster-accidents/{dir}"))?;
            lab.is_tiered = true;
            lab.run(test)
        });
    }
}

pub fn recreate(nodes: &Nodes, topic: &str, values: &[&str]) -> Result<()> {
    Client::connect(nodes.ports()[0])?.delete_topic(topic)?;
    until("the deletion", TIMEOUT, || Ok(nodes.view()?.partitions.keys().all(|(name, _)| name != topic)))?;
    write_topic(nodes, topic, &[], values)
}

fn deletions(lab: &Lab) -> Result<()> {
    let source = lab.cluster("source", Software::Ottla, 1)?;
    let workload = Workload::begin(lab, &source)?;
    let mut backup = drill::start_backup(lab, &source)?;
    drill::wait_until_aged(lab, &source)?;
    let acknowledged = workload.finish(&source)?;
    let (before, original) = (drill::wait_for_point(lab, &mut backup)?, Snapshot::of_source(&source)?);

    let end = Log::bounds(&source, TRANSFERS, 0)?.end;
    log::leader(&source, TRANSFERS, 0)?.delete_records(TRANSFERS, end)?;
    recreate(&source, COPIES, &["new"])?;
    let after = drill::wait_for_point(lab, &mut backup)?;
    backup.stop()?;

    let nodes = lab.cluster("restored", Software::Ottla, 1)?;
    let restore = format!("restore --from URL {}", at(&nodes));
    lab.fails(&format!("{restore} --at 2020-01-01T00:00:00Z --yes"), "restore point")?;
    let plan = lab.attempt(&format!("{restore} --at {before}"))?;
    ensure!(plan.stdout.contains(TRANSFERS), "the plan does not name {TRANSFERS}{}", plan.tail());
    ensure_no_topic(&nodes)?;
    lab.succeeds(&format!("{restore} --at {before} --yes"))?;
    let copy = Snapshot::of_copy(&nodes)?;
    check::nothing_lost(&original, &copy)?;
    drill::verify(&original, &nodes, &copy, &acknowledged)?;

    let restore = format!("{restore} --at {after}");
    lab.fails(&format!("{restore} --topics {COPIES} --yes"), COPIES)?;
    let renames = format!("--rename {COPIES}=recreated --rename {TRANSFERS}=trimmed");
    lab.succeeds(&format!("{restore} --topics {COPIES},{TRANSFERS} {renames} --yes"))?;
    ensure_values(&nodes, "recreated", &["new"])?;
    let trimmed = Log::bounds(&nodes, "trimmed", 0)?;
    ensure!(
        (trimmed.start, trimmed.end) == (end, end),
        "the last point has {}..{}",
        trimmed.start,
        trimmed.end
    );
    drill::continue_on(lab, &nodes, &copy)
}

fn unclean_election(lab: &Lab) -> Result<()> {
    const TOPIC: &str = "risky";
    let mut source =
        lab.format("source", Software::Ottla, 3, &[("unclean.leader.election.interval.ms", "500")])?;
    source.start_and_wait()?;
    let configs = [("min.insync.replicas", "1"), ("unclean.leader.election.enable", "true")];
    Client::connect(source.ports()[0])?.create_topic(TOPIC, Layout::On(&[1, 2]), &configs)?;
    source.whole(TOPIC)?;
    let mut backup = drill::start_backup(lab, &source)?;
    write(&source, TOPIC, &["common"])?;
    drill::wait_for_point(lab, &mut backup)?;
    source.stop(2)?;
    write(&source, TOPIC, &["lost-1", "lost-2"])?;
    let before = drill::wait_for_point(lab, &mut backup)?;

    // The new log outgrows the old one before the backup sees it, so only the leader epochs show the difference.
    backup.process.pause()?;
    source.kill(1)?;
    source.start(2)?;
    until("the unclean election", TIMEOUT, || Ok(source.leader(TOPIC, 0)? == 2))?;
    write(&source, TOPIC, &["new-1", "new-2", "new-3"])?;
    drill::heal(&mut source)?;
    backup.process.resume()?;
    drill::wait_for_point(lab, &mut backup)?;
    backup.stop()?;

    lab.succeeds("backup verify --from URL")?;
    let nodes = lab.cluster("restored", Software::Ottla, 1)?;
    lab.succeeds(&format!("restore --from URL {} --at {before} --rename {TOPIC}=before --yes", at(&nodes)))?;
    ensure_values(&nodes, "before", &["common", "lost-1", "lost-2"])?;
    lab.succeeds(&format!("restore --from URL {} --yes", at(&nodes)))?;
    ensure_values(&nodes, TOPIC, &["common", "new-1", "new-2", "new-3"])
}

fn gap(lab: &Lab) -> Result<()> {
    let source = lab.cluster("source", Software::Ottla, 1)?;
    let once = format!("backup run {} --to URL --once", at(&source));
    let gaps =
        || lab.json("backup list --from URL")?["gaps"].as_array().cloned().context("the list has no gaps");
    write_topic(&source, "orders", &[], &["saved"])?;
    lab.succeeds(&once)?;
    ensure!(gaps()?.is_empty(), "a complete backup has the gaps {:?}", gaps()?);
    let (_, before) = drill::points(lab)?.pop().context("--once has left no restore point")?;

    write(&source, "orders", &["missed", "kept"])?;
    log::leader(&source, "orders", 0)?.delete_records("orders", 2)?;
    lab.fails(&once, "deleted records before they were copied")?;
    let gaps = gaps()?;
    ensure!(gaps.len() == 1 && gaps[0].to_string().contains("orders"), "the gaps are {gaps:?}");
    lab.succeeds(&format!("restore --from URL {} --at {before} --rename orders=before --yes", at(&source)))?;
    ensure_values(&source, "before", &["saved"])?;
    lab.succeeds(&format!("restore --from URL {} --rename orders=after --yes", at(&source)))?;
    ensure_values(&source, "after", &["kept"])?;
    ensure!(Log::bounds(&source, "after", 0)?.end == 3, "the record after the gap has another offset");
    Ok(())
}

fn existing_topics(lab: &Lab) -> Result<()> {
    let nodes = lab.cluster("source", Software::Ottla, 1)?;
    write_topic(&nodes, "orders", &[], &["order"])?;
    write_topic(&nodes, "payments", &[], &["payment"])?;
    lab.succeeds(&format!("backup run {} --to URL --once", at(&nodes)))?;
    let restore = |topic: &str| {
        format!("restore --from URL {} --topics {topic} --rename {topic}=copy --yes", at(&nodes))
    };
    lab.succeeds(&restore("orders"))?;
    lab.fails(&restore("payments"), "other records")?;
    let has_note =
        || lab.succeeds(&restore("orders")).map(|output| output.contains("written after its restore"));
    ensure!(!has_note()?, "the restore reports records that no client has written");
    write(&nodes, "copy", &["later"])?;
    ensure!(has_note()?, "the restore does not report the later records");
    ensure_values(&nodes, "copy", &["order", "later"])
}

fn empty_topics(lab: &Lab) -> Result<()> {
    let nodes = lab.cluster("source", Software::Ottla, 2)?;
    write_topic(&nodes, "orders", &[], &["order"])?;
    lab.succeeds(&format!("backup run {} --to URL --once", at(&nodes)))?;
    let restore = format!("restore --from URL {}", at(&nodes));
    log::leader(&nodes, "orders", 0)?.delete_records("orders", 1)?;
    lab.fails(&restore, "has had records")?;
    Client::connect(nodes.ports()[0])?.create_topic("single", Layout::On(&[1]), &[])?;
    nodes.whole("single")?;
    lab.fails(&format!("{restore} --rename orders=single --replication-factor 2"), "replication factor 1")?;
    let plan = lab.succeeds(&format!("{restore} --rename orders=single"))?;
    ensure!(plan.contains("keeps the replication factor 1"), "the plan is {plan}");
    Ok(())
}

fn old_records(lab: &Lab) -> Result<()> {
    const HOUR_MS: i64 = 3_600_000;
    let write_old = |nodes: &Nodes, topic: &str| {
        workload::create_topic(nodes, topic, 1, &[("retention.ms", &HOUR_MS.to_string())])?;
        let mut batch = workload::batch_of("old");
        batch.time -= 2 * HOUR_MS;
        workload::append(nodes, topic, 0, &batch)
    };
    let start = |name: &str, delay_ms: &str| {
        let settings =
            [("log.initial.task.delay.ms", delay_ms), ("log.retention.check.interval.ms", delay_ms)];
        let mut nodes = lab.format(name, Software::Ottla, 1, &settings)?;
        nodes.start_and_wait().map(|()| nodes)
    };
    let source = start("source", &HOUR_MS.to_string())?;
    write_old(&source, "orders")?;
    lab.succeeds(&format!("backup run {} --to URL --once", at(&source)))?;
    let nodes = start("restored", "100")?;
    lab.succeeds(&format!("restore --from URL {} --yes", at(&nodes)))?;
    // Two deletions in a row enclose a whole pass.
    for witness in ["first", "second"] {
        write_old(&nodes, witness)?;
        until("a pass of retention", TIMEOUT, || Ok(Log::bounds_now(&nodes, witness, 0)?.start > 0))?;
    }
    ensure_values(&nodes, "orders", &["old"])
}

fn mirror(lab: &Lab) -> Result<()> {
    let source = lab.cluster("source", Software::Ottla, 1)?;
    let nodes = lab.cluster("destination", Software::Ottla, 1)?;
    let command = |verb: &str| format!("mirror {verb} {MIRROR} {}", at(&nodes));
    let wait_for_status = |goal: &str, holds: &dyn Fn(&Value) -> bool| {
        wait_for(goal, || {
            let status = lab.json(&command("status"))?;
            ensure!(holds(&status), "the status is {status}");
            Ok(())
        })
    };
    write_topic(&source, "orders", &[], &["one"])?;
    drill::create_mirror(lab, &source, &nodes)?;
    drill::wait_for_mirror(lab, &nodes)?;
    write_topic(&source, "later", &[], &["one"])?;
    wait_for("the new topic", || nodes.leader("later", 0))?;
    drill::wait_for_mirror(lab, &nodes)?;
    ensure_values(&nodes, "later", &["one"])?;

    lab.succeeds(&command("pause"))?;
    wait_for_status("the pause", &|status| status["state"] == "paused")?;
    write(&source, "later", &["two"])?;
    lab.fails(&(command("status") + " --wait 3"), "")?;
    ensure_values(&nodes, "later", &["one"])?;
    lab.succeeds(&command("resume"))?;
    drill::wait_for_mirror(lab, &nodes)?;

    recreate(&source, "orders", &["new-1", "new-2"])?;
    wait_for_status("a problem with the recreated topic", &|status| {
        let mut topics = status["topics"].as_array().into_iter().flatten();
        topics.any(|topic| topic["name"] == "orders" && topic["problem"].is_string())
    })?;
    write(&source, "later", &["three"])?;
    lab.fails(&(command("status") + " --wait 60"), "lacks the latest records of orders")?;
    lab.succeeds(&(command("failover") + " --allow-outdated-topics --yes"))?;
    write(&nodes, "orders", &["two"])?;
    ensure_values(&nodes, "orders", &["one", "two"])?;
    ensure_values(&nodes, "later", &["one", "two", "three"])
}
