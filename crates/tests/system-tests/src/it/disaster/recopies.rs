//! The topics that a failback must copy again, because the old source has removed records that the new primary still has.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::switches::{command, failback};
use super::{ensure_values, write, write_topic};
use crate::batch::{self, Batch};
use crate::client::Client;
use crate::cluster::nodes::Nodes;
use crate::cluster::rig::wait_for;
use crate::disaster::drill::{self, MIRROR, at};
use crate::disaster::lab::{Lab, Software};
use crate::disaster::{log, workload};
use crate::machine::now_ms;

fn put(nodes: &Nodes, key: &[u8], value: &[u8]) -> Result<i64> {
    workload::append(nodes, "table", 0, &Batch::of(batch::keyed_record(key, value), 1))
}

fn fail_over(lab: &Lab, old: &Nodes) -> Result<Nodes> {
    let new = lab.cluster("new", Software::Ottla, 1)?;
    drill::create_mirror(lab, old, &new)?;
    drill::wait_for_mirror(lab, &new)?;
    lab.succeeds(&(command("failover", &new) + " --yes")).map(|_| new)
}

/// Makes `old` the primary again, and returns the output of the failback.
fn switch_back(lab: &Lab, old: &Nodes, new: &Nodes) -> Result<String> {
    let done = lab.succeeds(&failback(old, new))?;
    drill::wait_for_mirror(lab, old)?;
    lab.succeeds(&(command("promote", old) + " --yes")).map(|_| done)
}

fn alter(lab: &Lab, nodes: &Nodes, setting: &str) -> Result<()> {
    lab.succeeds(&format!("kafka-configs {} --alter --topic table --add-config {setting}", at(nodes)))
        .map(drop)
}

/// Returns an old source whose tail has replaced the first value of `table`, and the new primary, which has this `policy`.
fn compacted_by_tail(lab: &Lab, policy: &str) -> Result<[Nodes; 2]> {
    let old = lab.cluster("old", Software::Ottla, 1)?;
    let settings = [("cleanup.policy", policy), ("segment.ms", "1"), ("min.cleanable.dirty.ratio", "0")];
    workload::create_topic(&old, "table", 1, &settings)?;
    put(&old, b"key", b"first")?;
    // Without a batch after the gap, a truncation would empty the log, and the mirror would copy the value back anyway.
    put(&old, b"k2", b"second")?;
    put(&old, b"kept", b"third")?;
    let new = fail_over(lab, &old)?;
    replace(lab, &old, b"key", "first")?;
    Ok([old, new])
}

/// Turns compaction on, and makes it remove this value.
fn replace(lab: &Lab, nodes: &Nodes, key: &[u8], value: &str) -> Result<()> {
    alter(lab, nodes, "cleanup.policy=compact")?;
    put(nodes, key, b"stray")?;
    wait_for("the log cleaner", || {
        put(nodes, b"other", b"roll")?;
        ensure!(!has_value(nodes, value)?, "the {value} value is still there");
        Ok(())
    })
}

fn has_value(nodes: &Nodes, value: &str) -> Result<bool> {
    let log = log::Log::read(nodes, "table", 0, log::Isolation::Committed)?;
    Ok(log.values().any(|it| it == value))
}

/// Turns compaction off, and removes the cleaner's checkpoint.
fn forget_compaction(lab: &Lab, nodes: &mut Nodes) -> Result<()> {
    alter(lab, nodes, "cleanup.policy=delete")?;
    nodes.stop(1)?;
    fs::remove_file(nodes.node(1).data().join("cleaner-offset-checkpoint"))?;
    drill::heal(nodes).map(drop)
}

/// Enables tiered storage, and waits until the first segment is only there.
fn offload(lab: &Lab, nodes: &Nodes, topic: &str) -> Result<()> {
    let settings = "remote.storage.enable=true,local.retention.ms=1";
    lab.succeeds(&format!("kafka-configs {} --alter --topic {topic} --add-config {settings}", at(nodes)))?;
    let first = nodes.node(1).data().join(format!("{topic}-0/00000000000000000000.log"));
    wait_for("the upload", || {
        ensure!(!first.exists(), "the first segment is still local");
        Ok(())
    })
}

fn ensure_gap_found(done: &str) -> Result<()> {
    ensure!(done.contains("table-0 has offsets without records"), "the failback has found no gap: {done}");
    Ok(())
}

pub fn former_compaction(lab: &Lab) -> Result<()> {
    let [mut old, new] = compacted_by_tail(lab, "delete")?;
    forget_compaction(lab, &mut old)?;
    let done = switch_back(lab, &old, &new)?;
    ensure_values(&old, "table", &["first", "second", "third"])?;
    ensure!(done.contains("differs in size"), "the topic was copied again for another reason: {done}");
    Ok(())
}

pub fn equal_compaction(lab: &Lab) -> Result<()> {
    let [mut old, mut new] = compacted_by_tail(lab, "delete")?;
    // The first two records have the same size.
    replace(lab, &new, b"k2", "second")?;
    forget_compaction(lab, &mut old)?;
    forget_compaction(lab, &mut new)?;
    let done = switch_back(lab, &old, &new)?;
    ensure!(has_value(&old, "first")?, "the first value is lost");
    ensure_gap_found(&done)
}

pub fn tiered_primary(lab: &Lab) -> Result<()> {
    let [mut old, new] = compacted_by_tail(lab, "delete")?;
    forget_compaction(lab, &mut old)?;
    offload(lab, &new, "table")?;
    let done = switch_back(lab, &old, &new)?;
    ensure_values(&old, "table", &["first", "second", "third"])?;
    ensure_gap_found(&done)
}

pub fn remote_gap(lab: &Lab) -> Result<()> {
    let mut old = lab.cluster("old", Software::Ottla, 1)?;
    write_topic(&old, "plain", &[("segment.ms", "1")], &["one", "two"])?;
    workload::create_topic(&old, "table", 1, &[("segment.ms", "1"), ("min.cleanable.dirty.ratio", "0")])?;
    put(&old, b"kept", b"first")?;
    put(&old, b"key", b"second")?;
    replace(lab, &old, b"key", "second")?;
    forget_compaction(lab, &mut old)?;
    offload(lab, &old, "plain")?;
    offload(lab, &old, "table")?;
    let new = fail_over(lab, &old)?;
    let done = switch_back(lab, &old, &new)?;
    ensure!(!done.contains("plain is deleted here"), "tiered storage alone has caused a new copy: {done}");
    ensure_values(&old, "plain", &["one", "two"])?;
    ensure_gap_found(&done)
}

pub fn remote_gap_behind_local_records(lab: &Lab) -> Result<()> {
    let mut old = lab.cluster("old", Software::Ottla, 1)?;
    workload::create_topic(&old, "table", 1, &[("segment.ms", "1"), ("min.cleanable.dirty.ratio", "0")])?;
    for (key, value) in [("kept", "first"), ("key", "second"), ("key", "third"), ("other", "fourth")] {
        // Each batch gets a segment.
        std::thread::sleep(Duration::from_millis(5));
        put(&old, key.as_bytes(), value.as_bytes())?;
    }
    let (local, whole) = (old.node(1).data().join("table-0"), lab.dir.join("whole"));
    old.stop(1)?;
    fs::create_dir(&whole)?;
    for file in fs::read_dir(&local)? {
        let file = file?;
        fs::copy(file.path(), whole.join(file.file_name()))?;
    }
    drill::heal(&mut old)?;
    alter(lab, &old, "cleanup.policy=compact")?;
    wait_for("the log cleaner", || {
        ensure!(!has_value(&old, "second")?, "the second value is still there");
        Ok(())
    })?;
    forget_compaction(lab, &mut old)?;
    alter(lab, &old, "remote.storage.enable=true")?;
    wait_for("the upload", || {
        let tiered = lab.succeeds(&format!("kafka-get-offsets {} --topic table --time -5", at(&old)))?;
        ensure!(tiered.contains("table:0:2"), "the latest tiered offset is {tiered}");
        Ok(())
    })?;
    // A replica that was never compacted takes over.
    old.stop(1)?;
    fs::remove_file(old.node(1).data().join(".kafka_cleanshutdown"))?;
    fs::remove_dir_all(&local)?;
    fs::rename(whole, local)?;
    drill::heal(&mut old)?;
    let new = fail_over(lab, &old)?;
    ensure_gap_found(&switch_back(lab, &old, &new)?)?;
    ensure_values(&old, "table", &["first", "second", "third", "fourth"])
}

pub fn unrecorded_compaction(lab: &Lab) -> Result<()> {
    let [mut old, new] = compacted_by_tail(lab, "compact")?;
    // A kill between the swap of the segments and the checkpoint leaves the same files.
    alter(lab, &old, "min.compaction.lag.ms=3600000")?;
    old.stop(1)?;
    fs::remove_file(old.node(1).data().join("cleaner-offset-checkpoint"))?;
    drill::heal(&mut old)?;
    switch_back(lab, &old, &new)?;
    ensure_values(&old, "table", &["first", "second", "third"])
}

/// Returns an old source that has a tail in the compacted topic `table`, and the new primary.
fn diverged(lab: &Lab) -> Result<[Nodes; 2]> {
    let old = lab.cluster("old", Software::Ottla, 1)?;
    write_topic(&old, "plain", &[], &["both"])?;
    workload::create_topic(&old, "table", 1, &[("cleanup.policy", "compact")])?;
    put(&old, b"key", b"first")?;
    let new = fail_over(lab, &old)?;
    put(&old, b"key", b"stray")?;
    Ok([old, new])
}

/// Runs a failback up to its last step, in which it commits the saved offsets.
fn interrupt_before_the_offsets(lab: &Lab, old: &Nodes, new: &Nodes) -> Result<()> {
    // A first run, which cannot save the tail, creates the mirror. Its settings have the time in the directory's name.
    let obstacle = lab.dir.join("tail/table-0");
    fs::create_dir(lab.dir.join("tail"))?;
    fs::write(&obstacle, "")?;
    lab.fails(&failback(old, new), "failed to save the tail")?;
    fs::remove_file(obstacle)?;
    let settings =
        lab.succeeds(&format!("kafka-configs {} --describe --topic __ottla_mirror.{MIRROR}", at(old)))?;
    let (_, rest) = settings.split_once("\"current_at_ms\":").context("the mirror has no release time")?;
    let dir = lab
        .dir
        .join(format!("tail/offsets.{}", rest.chars().take_while(char::is_ascii_digit).collect::<String>()));
    fs::create_dir(&dir)?;
    fs::write(dir.join("damaged"), "")?;
    lab.fails(&failback(old, new), "failed to read the groups' offsets")?;
    Ok(fs::remove_file(dir.join("damaged"))?)
}

pub fn own_group(lab: &Lab) -> Result<()> {
    let [old, new] = diverged(lab)?;
    lab.succeeds(&format!("group reset late -b {} -t table --to 2", old.bootstrap()))?;
    put(&new, b"other", b"later")?;
    interrupt_before_the_offsets(lab, &old, &new)?;
    let elsewhere = failback(&old, &new).replace("--save-tail tail", "--save-tail other");
    lab.fails(&elsewhere, "give the same --save-tail")?;
    lab.fails(&(command("promote", &old) + " --yes"), "has not committed the groups' offsets")?;
    lab.fails(&(command("failover", &old) + " --latest --yes"), "again yet: table")?;
    switch_back(lab, &old, &new)?;
    let found = log::committed_offsets(&old, "late", "table", 1)?;
    ensure!(found == [0], "the group that only the old source had is at {found:?}");
    Ok(())
}

pub fn incomplete_copy(lab: &Lab) -> Result<()> {
    let [old, new] = diverged(lab)?;
    // At the throttle below, the copy takes hours.
    let large = vec![b'x'; 900_000];
    (0..8).try_for_each(|_| put(&new, b"large", &large).map(drop))?;
    lab.succeeds(&(failback(&old, &new) + " --throttle 1000"))?;
    drill::destroy(new)?;
    let failover = command("failover", &old) + " --latest --yes";
    lab.fails(&failover, "has not copied these topics again yet: table")?;
    drill::ensure_read_only(&old, "plain")?;
    lab.succeeds(&(failover + " --allow-outdated-topics"))?;
    write(&old, "plain", &["released"])
}

pub fn deleted_records(lab: &Lab) -> Result<()> {
    const HOUR_MS: i64 = 3_600_000;
    let old = lab.cluster("old", Software::Ottla, 1)?;
    let topics = [("recent", 3 * HOUR_MS), ("unlimited", -1), ("expired", HOUR_MS)];
    for (topic, retention_ms) in topics {
        workload::create_topic(&old, topic, 1, &[("retention.ms", &retention_ms.to_string())])?;
        let first = Batch { time: now_ms() - 2 * HOUR_MS, ..workload::batch_of("first") };
        workload::append(&old, topic, 0, &first)?;
        write(&old, topic, &["second"])?;
    }
    let new = fail_over(lab, &old)?;
    topics.iter().try_for_each(|(topic, _)| log::leader(&old, topic, 0)?.delete_records(topic, 1))?;
    let done = switch_back(lab, &old, &new)?;
    ensure!(!done.contains("expired is deleted here"), "retention alone has caused a new copy: {done}");
    ensure_values(&old, "recent", &["first", "second"])?;
    ensure_values(&old, "unlimited", &["first", "second"])?;
    ensure_values(&old, "expired", &["second"])
}

pub fn reserved_names(lab: &Lab) -> Result<()> {
    let source = lab.cluster("source", Software::Ottla, 1)?;
    let mut nodes =
        lab.format("destination", Software::Ottla, 1, &[("auto.create.topics.enable", "true")])?;
    nodes.start_and_wait()?;
    lab.succeeds(&format!("{} --source {} --exclude own", command("create", &nodes), source.bootstrap()))?;
    lab.succeeds(&command("pause", &nodes))?;
    write_topic(&source, "orders", &[], &["copied"])?;
    let is_created = |topic: &str| -> Result<bool> {
        Client::connect(nodes.ports()[0])?.auto_create(topic)?;
        Ok(nodes.view()?.partitions.keys().any(|(name, _)| name == topic))
    };
    ensure!(!is_created("orders")?, "a client has created a topic in the place of a copy");
    ensure!(is_created("own")?, "an excluded topic was not created");

    lab.succeeds(&command("resume", &nodes))?;
    lab.succeeds(&(command("promote", &nodes) + " --yes"))?;
    ensure!(is_created("later")?, "the promoted cluster creates no topics");
    ensure_values(&nodes, "orders", &["copied"])
}
