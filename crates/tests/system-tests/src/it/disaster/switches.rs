//! A mirror's failover, failback and promotion, when something is killed, deleted or lost.

use std::fs;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::{ensure_values, write, write_topic};
use crate::batch::{self, Batch};
use crate::cluster::nodes::Nodes;
use crate::cluster::rig::{TIMEOUT, wait_for};
use crate::disaster::drill::{self, MIRROR, at};
use crate::disaster::lab::{self, LIMIT, Lab, Software};
use crate::disaster::{log, workload};
use crate::programs::until;

/// Returns a source and its mirror, which have one record for each value in each topic.
pub fn mirrored(lab: &Lab, topics: &[&str], values: &[&str]) -> Result<[Nodes; 2]> {
    let [old, new] = [lab.cluster("old", Software::Ottla, 1)?, lab.cluster("new", Software::Ottla, 1)?];
    topics.iter().try_for_each(|topic| write_topic(&old, topic, &[], values))?;
    drill::create_mirror(lab, &old, &new)?;
    drill::wait_for_mirror(lab, &new)?;
    Ok([old, new])
}

pub fn command(verb: &str, nodes: &Nodes) -> String {
    format!("mirror {verb} {MIRROR} {}", at(nodes))
}

pub fn failback(old: &Nodes, new: &Nodes) -> String {
    format!("{} --source {} --save-tail tail --yes", command("failback", old), new.bootstrap())
}

fn ensure_saved(lab: &Lab, partition: &str, values: &[&str]) -> Result<()> {
    for value in values {
        let files = lab::files(&lab.dir.join("tail").join(partition));
        ensure!(lab::ensure_absent(files, &[value]).is_err(), "`{value}` of {partition} was not saved");
    }
    Ok(())
}

/// Counts the changes of import states and of the mirrors' targets in the metadata logs.
fn steps(clusters: &[Nodes]) -> Result<usize> {
    let mut count = 0;
    for nodes in clusters {
        let log = fs::read(nodes.node(1).data().join("__cluster_metadata-0/00000000000000000000.log"))?;
        let text = String::from_utf8_lossy(&log);
        // In a ConfigRecord, the key's length is between the topic and the key.
        count += text.matches("orders\rottla.import").count() + text.matches("ottla.mirror.target").count();
    }
    Ok(count)
}

/// Repeats a command until it succeeds. After each step, it kills the command and both clusters.
fn through_kills(lab: &Lab, line: &str, clusters: &mut [Nodes]) -> Result<()> {
    let (start, mut seen, mut kills) = (Instant::now(), steps(clusters)?, 0);
    let mut running = lab.start("switch", line)?;
    loop {
        ensure!(start.elapsed() < LIMIT, "`ottla {line}` does not succeed{}", running.tail());
        if steps(clusters)? > seen {
            clusters.iter_mut().try_for_each(drill::kill_all)?;
            drop(running);
            (seen, kills) = (steps(clusters)?, kills + 1);
            clusters.iter_mut().try_for_each(Nodes::start_all)?;
            running = lab.start("switch", line)?;
        } else if let Some(status) = running.process.exit()? {
            if status.success() {
                ensure!(kills > 1, "`ottla {line}` was killed {kills} times");
                return clusters.iter_mut().try_for_each(drill::heal);
            }
            sleep(Duration::from_millis(100));
            running = lab.start("switch", line)?;
        }
        sleep(Duration::from_micros(200));
    }
}

pub fn kills(lab: &Lab) -> Result<()> {
    let mut clusters = mirrored(lab, &["orders"], &["both"])?;
    lab.succeeds(&command("pause", &clusters[1]))?;
    write(&clusters[0], "orders", &["stray"])?;
    through_kills(lab, &(command("failover", &clusters[1]) + " --yes"), &mut clusters)?;
    write(&clusters[1], "orders", &["failed-over"])?;

    through_kills(lab, &failback(&clusters[0], &clusters[1]), &mut clusters)?;
    ensure_saved(lab, "orders-0", &["stray"])?;
    write(&clusters[1], "orders", &["failed-back"])?;

    through_kills(lab, &(command("promote", &clusters[0]) + " --yes"), &mut clusters)?;
    drill::ensure_read_only(&clusters[1], "orders")?;
    write(&clusters[0], "orders", &["promoted"])?;
    ensure_values(&clusters[0], "orders", &["both", "failed-over", "failed-back", "promoted"])
}

pub fn heads(lab: &Lab) -> Result<()> {
    let [old, new] = mirrored(lab, &["cut", "again"], &["first", "second"])?;
    lab.succeeds(&(command("failover", &new) + " --yes"))?;
    for topic in ["cut", "again"] {
        write(&old, topic, &["stray"])?;
        log::leader(&new, topic, 0)?.delete_records(topic, 1)?;
    }
    // A compacted topic is copied again if the release is older than its tombstones.
    let settings = "cleanup.policy=compact,delete.retention.ms=0";
    lab.succeeds(&format!("kafka-configs {} --alter --topic again --add-config {settings}", at(&new)))?;
    let done = lab.succeeds(&failback(&old, &new))?;
    ensure!(done.contains("again is deleted here"), "the failback has printed {done}");
    ensure_saved(lab, "cut-0", &["first", "stray"])?;
    ensure_saved(lab, "again-0", &["first", "second", "stray"])
}

pub fn lost_primary(lab: &Lab) -> Result<()> {
    let [old, new] = mirrored(lab, &["orders"], &["both"])?;
    lab.succeeds(&(command("failover", &new) + " --yes"))?;
    write(&old, "orders", &["stray"])?;
    // A file in the place of a directory stops the failback while it saves.
    fs::create_dir(lab.dir.join("tail"))?;
    fs::write(lab.dir.join("tail/orders-0"), "")?;
    lab.fails(&failback(&old, &new), "--latest")?;
    drill::ensure_read_only(&old, "orders")?;
    drill::destroy(new)?;
    lab.succeeds(&(command("failover", &old) + " --latest --yes"))?;
    write(&old, "orders", &["later"])?;
    ensure_values(&old, "orders", &["both", "stray", "later"])
}

pub fn gaps_and_settings(lab: &Lab) -> Result<()> {
    let [source, nodes] = mirrored(lab, &["empty"], &[])?;
    let alter = |nodes: &Nodes, setting: &str| {
        format!("kafka-configs {} --alter --topic empty --add-config {setting}", at(nodes))
    };
    let has = |setting: &str| {
        Ok(lab.succeeds(&format!("kafka-configs {} --describe --topic empty", at(&nodes)))?.contains(setting))
    };
    lab.succeeds(&alter(&nodes, "retention.ms=12345"))?;
    until("the setting to be set back", TIMEOUT, || Ok(!has("retention.ms=12345")?))?;

    lab.succeeds(&command("pause", &nodes))?;
    lab.fails(&alter(&nodes, "cleanup.policy=compact"), "at the source")?;
    write(&source, "empty", &["missed"])?;
    log::leader(&source, "empty", 0)?.delete_records("empty", 1)?;
    lab.succeeds(&command("resume", &nodes))?;
    drill::wait_for_mirror(lab, &nodes)?;
    let status = lab.json(&command("status", &nodes))?;
    ensure!(status["topics"][0]["gaps"] == 1, "the status is {status}");

    lab.succeeds(&alter(&source, "cleanup.policy=compact"))?;
    until("the source's policy", TIMEOUT, || has("cleanup.policy=compact"))
}

pub fn open_transaction(lab: &Lab) -> Result<()> {
    let [old, new] = mirrored(lab, &["orders"], &["both"])?;
    lab.succeeds(&(command("failover", &new) + " --yes"))?;
    let mut client = log::leader(&old, "orders", 0)?;
    let transaction = client.begin_transaction("open", "orders")?;
    let mut batch = workload::batch_of("committed");
    (batch.attributes, batch.producer) = (0x10, (transaction.producer_id, transaction.epoch, 0));
    client.produce_in(&transaction, "orders", &batch.bytes())?;
    lab.fails(&(failback(&old, &new) + " --timeout 3"), "orders-0 has an open transaction")?;
    drill::ensure_read_only(&old, "orders")?;

    client.end_transaction(&transaction, true)?;
    wait_for("the marker", || ensure_values(&old, "orders", &["both", "committed"]))?;
    lab.succeeds(&format!("{} --source {} --yes", command("unfence", &old), old.bootstrap()))?;
    wait_for("the end of the freeze", || write(&old, "orders", &["unfenced"]))?;
    lab.succeeds(&failback(&old, &new))?;
    ensure_saved(lab, "orders-0", &["committed", "unfenced"])
}

pub fn replaced_value(lab: &Lab) -> Result<()> {
    let [old, new] = [lab.cluster("old", Software::Ottla, 1)?, lab.cluster("new", Software::Ottla, 1)?];
    let settings = [("cleanup.policy", "compact"), ("segment.ms", "1"), ("min.cleanable.dirty.ratio", "0")];
    workload::create_topic(&old, "table", 1, &settings)?;
    let keyed = |value: &[u8]| Batch::of(batch::keyed_record(b"key", value), 1);
    workload::append(&old, "table", 0, &keyed(b"committed"))?;
    drill::create_mirror(lab, &old, &new)?;
    drill::wait_for_mirror(lab, &new)?;
    let mut client = log::leader(&old, "table", 0)?;
    let transaction = client.begin_transaction("late", "table")?;
    let batch = Batch {
        attributes: 0x10,
        producer: (transaction.producer_id, transaction.epoch, 0),
        ..keyed(b"late")
    };
    client.produce_in(&transaction, "table", &batch.bytes())?;
    drill::wait_for_mirror(lab, &new)?;
    lab.succeeds(&(command("failover", &new) + " --yes"))?;

    // The marker begins a segment, so the old source compacts exactly up to the cut.
    client.end_transaction(&transaction, true)?;
    wait_for("the log cleaner", || ensure_values(&old, "table", &["late"]))?;
    lab.succeeds(&failback(&old, &new))?;
    drill::wait_for_mirror(lab, &old)?;
    lab.succeeds(&(command("promote", &old) + " --yes"))?;
    ensure_saved(lab, "table-0", &["late"])?;
    ensure_values(&old, "table", &["committed"])
}

pub fn retention(lab: &Lab) -> Result<()> {
    let [source, nodes] = mirrored(lab, &["usual", "raised"], &["kept"])?;
    let defaults =
        "--entity-type brokers --entity-default --add-config log.cleanup.policy=compact,log.retention.ms=1";
    lab.succeeds(&format!("kafka-configs {} --alter {defaults}", at(&nodes)))?;
    lab.succeeds(&format!(
        "kafka-configs {} --alter --topic raised --add-config retention.ms=-1",
        at(&source)
    ))?;
    lab.succeeds(&(command("promote", &nodes) + " --yes"))?;
    for (topic, setting) in [
        ("usual", "cleanup.policy=delete"),
        ("usual", "retention.ms=604800000"),
        ("raised", "retention.ms=-1"),
    ] {
        let shown = lab.succeeds(&format!("kafka-configs {} --describe --topic {topic}", at(&nodes)))?;
        ensure!(shown.contains(&format!(" {setting} ")), "{topic} lacks {setting}: {shown}");
    }
    Ok(())
}

pub fn outdated_topic(lab: &Lab) -> Result<()> {
    let [source, nodes] = mirrored(lab, &["current", "stale"], &["first"])?;
    lab.succeeds(&command("pause", &nodes))?;
    let settings = "cleanup.policy=compact,delete.retention.ms=1,segment.ms=1,min.cleanable.dirty.ratio=0";
    lab.succeeds(&format!("kafka-configs {} --alter --topic stale --add-config {settings}", at(&source)))?;
    fs::write(lab.dir.join("record"), "key:value\n")?;
    until("the log cleaner", TIMEOUT, || {
        lab.succeeds(&format!("produce -b {} -t stale -K : -l record", source.bootstrap()))?;
        Ok(log::Log::read(&source, "stale", 0, log::Isolation::Uncommitted)?.is_compacted())
    })?;
    lab.succeeds(&command("resume", &nodes))?;
    until("a point without the topic", TIMEOUT, || {
        Ok(lab.json(&command("failover", &nodes))?["plan"]["outdated"]["stale"].is_number())
    })?;
    lab.fails(&(command("failover", &nodes) + " --yes"), "--allow-outdated-topics")?;
    drill::ensure_read_only(&nodes, "current")?;
    let done = lab.succeeds(&(command("failover", &nodes) + " --allow-outdated-topics --yes"))?;
    ensure!(!done.contains("delete the topic"), "the failover advises deleting the only copy: {done}");
    write(&nodes, "current", &["released"])
}
