//! The checks of `tier-tools` for `ottla tier recover` and `ottla tier prune`, on a folder store.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::{contents, expect_failure, run_command, run_ok, scratch};
use crate::client::partition::{EARLIEST, LATEST, ReadOptions};
use crate::cluster::nodes::{Nodes, Shape, Voters};
use crate::cluster::rig::wait_for;
use crate::cluster::topic::{OFFLOAD, SEGMENT_BATCHES, SMALL_SEGMENTS, TIERED, Topic};
use crate::server::{System, binary};
use crate::tally::Tally;

const OTHER_CLUSTER: &str = "b3RoZXItY2x1c3Rlci1pZA";
const SETTINGS: &[(&str, &str)] = &[
    ("remote.log.manager.task.interval.ms", "100"),
    ("remote.log.manager.task.retry.backoff.ms", "100"),
    ("remote.log.manager.task.retry.backoff.max.ms", "500"),
    ("rlmm.config.remote.log.metadata.topic.num.partitions", "2"),
    ("rsm.config.compression.enabled", "true"),
    ("log.retention.check.interval.ms", "100"),
    ("log.initial.task.delay.ms", "100"),
    ("log.segment.delete.delay.ms", "100"),
    ("replica.fetch.backoff.ms", "100"),
    ("transaction.state.log.num.partitions", "1"),
    ("auto.create.topics.enable", "false"),
    ("num.network.threads", "1"),
    // Neither a busy machine nor the size of its disk may move leaders or free segments.
    ("broker.session.timeout.ms", "30000"),
    ("ottla.disk.stall.ms", "120000"),
    ("ottla.disk.low.bytes", "16777216"),
    ("ottla.disk.refuse.bytes", "2097152"),
    ("ottla.disk.hold.bytes", "1048576"),
];

pub(super) fn run(tally: &mut Tally) {
    tally.check("tier recover rebuilds lost metadata, and prune keeps the only copy", lost_metadata);
    tally.check("tier recover restores a topic on three new nodes from the store alone", lost_cluster);
}

fn format(name: &str, size: usize, store: &Path) -> Result<Nodes> {
    let url = format!("file://{}", store.display());
    let settings = [SETTINGS, &[("ottla.tiered.url", &url)]].concat();
    Nodes::of_kinds(&[System::Ottla], &[], name, Shape::Combined(size), Voters::Static, &settings)
}

fn ottla(nodes: &Nodes, line: &str) -> Command {
    let mut command = Command::new(binary());
    command.args(line.split(' ')).env("OTTLA_BOOTSTRAP", nodes.bootstrap());
    command
}

/// Runs `ottla tier` and returns its report, whatever the exit status.
fn report(nodes: &Nodes, line: &str) -> Result<Value> {
    let output = run_command(&mut ottla(nodes, &format!("tier {line} --json")))?;
    serde_json::from_str(&output.stdout)
        .with_context(|| format!("tier {line} gave no report{}", output.tail()))
}

/// Returns the values of a field in a list of a report.
fn values(report: &Value, list: &str, field: &str) -> Vec<String> {
    let values = report[list].as_array().into_iter().flatten().filter_map(|it| it[field].as_str());
    values.map(str::to_owned).collect::<BTreeSet<_>>().into_iter().collect()
}

fn expect_findings(nodes: &Nodes, kinds: &[&str]) -> Result<()> {
    let report = report(nodes, "verify --records")?;
    ensure!(values(&report, "findings", "kind") == kinds, "expected {kinds:?}: {report}");
    Ok(())
}

/// Plans and executes `ottla tier prune`, and returns the reasons of its deletions.
fn prune(nodes: &Nodes, options: &str) -> Result<Vec<String>> {
    let plan = report(nodes, &format!("prune --plan{options}"))?;
    let id = plan["plan_id"].as_str().context("no plan id")?;
    Ok(values(&report(nodes, &format!("prune --execute {id}{options}"))?, "deletions", "reason"))
}

/// Returns the objects of a store's segments, without the marker and the brokers' probes.
fn objects(store: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    contents(store).into_iter().filter(|(path, _)| topic_id(path).is_ok()).collect()
}

/// Returns the topic id in the key of an object of the topic `events`.
fn topic_id(object: &Path) -> Result<&str> {
    let folder = object.ancestors().nth(2).and_then(|folder| folder.file_name()?.to_str());
    folder.and_then(|folder| folder.strip_prefix("events-")).context("not an object of events")
}

/// Checks all batches, and that a `read_committed` consumer skips exactly those at the offsets `hidden`.
fn verify(nodes: &Nodes, topic: &Topic, hidden: &[i64]) -> Result<()> {
    let first = *topic.written.keys().next().context("no batches")?;
    topic.expect_offset(EARLIEST, first)?;
    topic.verify_from(first)?;
    let visible = topic.written.iter().filter(|(base, _)| !hidden.contains(base));
    let expected: String =
        visible.flat_map(|(base, it)| *base..it.next_offset).map(|offset| format!("{offset}\n")).collect();
    let read =
        run_ok(&mut ottla(nodes, "consume -t events -e -q -X isolation.level=read_committed -f %o\\n"))?;
    ensure!(read == expected, "read_committed returned the offsets {}", read.replace('\n', " "));
    Ok(())
}

/// Fills a topic in two leader epochs. Returns it with the offset of an aborted batch.
fn fill(nodes: &mut Nodes) -> Result<(Topic, i64)> {
    nodes.start_and_wait()?;
    let mut topic = Topic::create(nodes, "events", &[1], &[TIERED, OFFLOAD, SMALL_SEGMENTS])?;
    topic.write(2)?;
    let aborted = topic.transaction(false, |topic| topic.write(SEGMENT_BATCHES))?;
    nodes.stop(1)?;
    nodes.start_and_wait()?;
    topic.transaction(true, |topic| topic.write(1))?;
    topic.write(SEGMENT_BATCHES)?;
    Ok((topic, aborted))
}

fn lost_metadata() -> Result<()> {
    let store = scratch("tier-tools-metadata-store")?;
    let mut nodes = format("tier-tools-metadata", 1, &store)?;
    let (mut topic, aborted) = fill(&mut nodes)?;
    topic.wait_for_offload(&nodes)?;
    nodes.stop(1)?;
    for partition in 0..2 {
        fs::remove_dir_all(nodes.node(1).data().join(format!("__remote_log_metadata-{partition}")))?;
    }
    fs::remove_file(nodes.node(1).data().join("ottla-tier-metadata.snapshot"))?;
    nodes.start_and_wait()?;

    let originals = objects(&store);
    let first = originals.keys().next().context("no object")?;
    let named = format!(" --topic-id {}", topic_id(first)?);
    expect_findings(&nodes, &["gap", "unrecorded"])?;
    ensure!(
        prune(&nodes, "")?.is_empty() && prune(&nodes, &named)?.is_empty(),
        "prune deleted the only copy"
    );
    ensure!(
        report(&nodes, "recover --plan")?["record"][0]["start_offset"] == 0,
        "the plan lacks the first segment"
    );
    expect_findings(&nodes, &["gap", "unrecorded"])?;
    run_ok(&mut ottla(&nodes, "tier recover --execute"))?;
    expect_findings(&nodes, &[])?;
    verify(&nodes, &topic, &[aborted])?;
    ensure!(
        run_ok(&mut ottla(&nodes, "tier recover --execute"))?.contains("nothing to recover"),
        "it is not done"
    );

    // A second upload of the first segment is redundant, but only while the recorded one is intact.
    let stem = first.file_stem().and_then(|stem| stem.to_str()).context("no stem")?;
    for (path, bytes) in originals.iter().filter(|(path, _)| path.file_stem() == first.file_stem()) {
        fs::write(path.to_string_lossy().replace(&stem[21..], OTHER_CLUSTER), bytes)?;
    }
    let log = first.with_extension("log");
    fs::write(&log, vec![0; originals[&log].len()])?;
    expect_findings(&nodes, &["corrupt", "unrecorded"])?;
    ensure!(prune(&nodes, "")?.is_empty(), "prune deleted the only intact copy");
    fs::write(&log, &originals[&log])?;
    expect_findings(&nodes, &["orphaned"])?;
    ensure!(prune(&nodes, "")? == ["duplicate"], "the duplicate is not deleted");
    ensure!(objects(&store) == originals, "the store has changed");

    // An object that arrives after the deletion of its segment.
    let second = *topic.written.keys().nth(SEGMENT_BATCHES + 1).context("too few batches")?;
    topic.retry("DeleteRecords", |leader, name| leader.delete_records(name, second))?;
    wait_for("the deletion of the first segment", || {
        ensure!(!log.exists() && report(&nodes, "verify")?["unfinished_segments"] == 0, "it is not complete");
        Ok(())
    })?;
    let plan = report(&nodes, "prune")?;
    fs::write(&log, &originals[&log])?;
    expect_findings(&nodes, &["orphaned"])?;
    let outdated = format!("tier prune --execute {}", plan["plan_id"].as_str().context("no plan id")?);
    expect_failure(&mut ottla(&nodes, &outdated), &["no longer", "nothing was deleted"])?;
    ensure!(prune(&nodes, "")? == ["deleted"] && !log.exists(), "the late object is not deleted");
    topic.written = topic.written.split_off(&second);
    topic.write(1)?;
    verify(&nodes, &topic, &[aborted])?;
    nodes.no_panic()
}

fn lost_cluster() -> Result<()> {
    let store = scratch("tier-tools-cluster-store")?;
    let mut old = format("tier-tools-cluster-old", 1, &store)?;
    let (mut lost, aborted) = fill(&mut old)?;
    // The marker of this transaction is in the active segment, which is lost with the cluster.
    let undecided = lost.transaction(false, |topic| {
        let segments = topic.local_segments(old.node(1))?;
        while topic.local_segments(old.node(1))?.last_key_value() == segments.last_key_value() {
            topic.write(1)?;
        }
        Ok(())
    })?;
    let end = lost.wait_for_offload(&old)?;
    old.kill(1)?;
    let originals = objects(&store);
    let old_id = topic_id(originals.keys().next().context("no object")?)?;
    let owner = fs::read_to_string(store.join("ottla-cluster-id"))?;

    let mut nodes = format("tier-tools-cluster-new", 3, &store)?;
    for id in 1..=3 {
        fs::remove_dir_all(nodes.node(id).data())?;
        nodes.format_as(id, OTHER_CLUSTER, &[])?;
    }
    nodes.start_and_wait()?;
    expect_failure(&mut ottla(&nodes, "tier recover --execute"), &["belongs to cluster", "--take-over"])?;
    // The first run is interrupted by a damaged object, after it has created the topic and copied another.
    let (damaged, bytes) = originals
        .iter()
        .filter(|(path, _)| path.extension() == Some("log".as_ref()))
        .nth(1)
        .context("too few segments")?;
    fs::write(damaged, vec![0; bytes.len()])?;
    let line = format!("tier recover --execute --take-over {}", owner.trim());
    expect_failure(&mut ottla(&nodes, &line), &["failed to copy events-0", "it resumes"])?;
    let mut topic = Topic::named(&nodes, "events");
    let early = topic.leader()?.produce("events", &[0], &lost.written[&0].bytes);
    ensure!(early.is_err() && topic.offset(LATEST)? == 0, "the unfinished topic took a record");
    fs::write(damaged, bytes)?;
    let plan = report(&nodes, "recover --execute")?;
    ensure!(plan["restore"][0]["partitions"][0]["aborted_transactions"] == 1, "{plan}");
    ensure!(
        run_ok(&mut ottla(&nodes, "tier recover --execute"))?.contains("already restored"),
        "it is not done"
    );

    (topic.written, topic.time) = (lost.written, lost.time);
    topic.written.retain(|base, _| *base < end);
    topic.expect_offset(LATEST, end + 1)?;
    // The test's producer expects its coordinator on the partition's leader.
    let coordinator = [nodes.leader("events", 0)?];
    Topic::create(&nodes, "__transaction_state", &coordinator, &[("min.insync.replicas", "1")])?;
    // The new cluster hands out the old one's producer ids again. No batch may count as a duplicate, and no commit may
    // expose an old transaction.
    for _ in 0..3 {
        topic.transaction(true, |_| Ok(()))?;
    }
    topic.write(SEGMENT_BATCHES)?;
    let hidden = [aborted, undecided];
    verify(&nodes, &topic, &hidden)?;
    for turn in 0..2 {
        nodes.whole("events")?;
        let leader = nodes.leader("events", 0)?;
        nodes.stop(leader)?;
        topic.write(1)?;
        verify(&nodes, &topic, &hidden).with_context(|| format!("after leader change {turn}"))?;
        nodes.start_and_wait()?;
    }
    let (mut offset, mut epoch) = (0, 0);
    while offset < topic.end() {
        for (_, next, batch) in topic.fetch_records(ReadOptions::DEFAULT, offset)?.batches() {
            let next_epoch = i32::from_be_bytes(batch[12..16].try_into()?);
            ensure!(
                next_epoch >= epoch,
                "the leader epoch falls from {epoch} to {next_epoch} before offset {next}"
            );
            (offset, epoch) = (next, next_epoch);
        }
    }

    expect_findings(&nodes, &["unknown-topic"])?;
    ensure!(prune(&nodes, "")?.is_empty(), "prune deleted a topic that was not named");
    ensure!(
        originals.iter().all(|(path, bytes)| fs::read(path).is_ok_and(|now| now == *bytes)),
        "an original has changed"
    );
    ensure!(
        prune(&nodes, &format!(" --topic-id {old_id}"))? == ["unknown-topic"],
        "the originals are not deleted"
    );
    expect_findings(&nodes, &[])?;
    nodes.no_panic()
}
