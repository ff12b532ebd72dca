//! The topic `__remote_log_metadata` and its local snapshot.

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::cluster::{Env, METADATA_TOPIC, ONE_METADATA_REPLICA, client, metric, report};
use super::topic::{SEGMENT_BATCHES, SEGMENT_RECORDS, Topic, bases};
use crate::batch::{Batch, keyed_record, read_signed, record, take};
use crate::client::BATCH_HEADER;
use crate::client::partition::{EARLIEST, EARLIEST_LOCAL, LATEST, LATEST_TIERED, ReadOptions, Resource};
use crate::cluster::nodes::{Nodes, Shape};

pub fn snapshot_file(nodes: &Nodes) -> PathBuf {
    nodes.node(1).data().join("ottla-tier-metadata.snapshot")
}

/// Removes the records of the metadata topic from the stopped node 1.
pub fn lose_topic(nodes: &Nodes) -> Result<()> {
    Ok(fs::remove_dir_all(nodes.node(1).data().join(format!("{METADATA_TOPIC}-0")))?)
}

pub fn snapshot(env: &Env) -> Result<()> {
    let mut nodes = env.node(&[])?;
    let mut topic = Topic::offloaded(&nodes, "orders", 2)?;
    let mut resume = |nodes: &mut Nodes| {
        nodes.start_and_wait()?;
        topic.verify_from(0)?;
        topic.write(SEGMENT_BATCHES)?;
        let active = topic.wait_for_offload(nodes)?;
        env.wait_for_segments(&topic, &bases(0..active / SEGMENT_RECORDS))
    };

    nodes.stop(1)?;
    let mut bytes = fs::read(snapshot_file(&nodes)).context("a controlled shutdown left no snapshot")?;
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(snapshot_file(&nodes), bytes)?;
    resume(&mut nodes).context("with a corrupt snapshot")?;

    // From here on, only the snapshot knows the first segments.
    nodes.stop(1)?;
    lose_topic(&nodes)?;
    resume(&mut nodes).context("with the snapshot alone")?;
    nodes.kill(1)?;
    resume(&mut nodes).context("with the snapshot and later records")
}

pub fn not_loaded(env: &Env) -> Result<()> {
    let mut nodes = env.cluster(Shape::Split(3, 1), ONE_METADATA_REPLICA)?;
    let mut topic = Topic::offloaded(&nodes, "orders", 2)?;
    Topic::named(&nodes, METADATA_TOPIC).move_to(&[2])?;
    for id in [2, 1, 3] {
        nodes.stop(id)?;
    }
    fs::remove_file(snapshot_file(&nodes))?;
    nodes.wipe(3)?;
    nodes.start(1)?;
    nodes.start(3)?;
    nodes.ready()?;
    topic.retry("a reassignment", |leader, name| leader.reassign(name, &[1, 3]))?;
    topic.write(SEGMENT_BATCHES)?;
    topic.verify_from(2 * SEGMENT_RECORDS)?;
    ensure!(report(&nodes)?["metadata_loaded"] == false, "the metadata is reported as loaded");
    let begin = Instant::now();
    (0..4).try_for_each(|_| topic.expect_no_records(0, 0))?;
    ensure!(begin.elapsed() > Duration::from_secs(1), "four fetches were not held, so a consumer would spin");

    nodes.start_and_wait()?;
    topic.verify_from(0)?;
    topic.move_to(&[3])?;
    topic.verify_from(0)
}

pub fn min_isr(env: &Env) -> Result<()> {
    let mut nodes = env.cluster(Shape::Split(3, 1), &[])?;
    let mut topic = Topic::offloaded(&nodes, "orders", 1)?;
    let replicas = nodes.view()?.partitions[&(METADATA_TOPIC.to_owned(), 0)].replicas.len();
    ensure!(replicas == 3, "{METADATA_TOPIC} has {replicas} replicas on three brokers");
    for (key, expected) in
        [("min.insync.replicas", "2"), ("retention.ms", "-1"), ("cleanup.policy", "delete")]
    {
        let value = client(&nodes, 1)?.config(Resource::Topic, METADATA_TOPIC, key)?;
        ensure!(value == expected, "{METADATA_TOPIC} has {key}={value}");
    }
    nodes.stop(2)?;
    nodes.stop(3)?;
    topic.write(2 * SEGMENT_BATCHES)?;
    // Twenty task intervals. On a slow machine this proves less, but cannot fail wrongly.
    std::thread::sleep(Duration::from_secs(2));
    topic.expect_offset(LATEST_TIERED, SEGMENT_RECORDS - 1)?;
    topic.expect_offset(EARLIEST_LOCAL, SEGMENT_RECORDS)?;
    topic.verify_from(0)?;
    nodes.start_and_wait()?;
    topic.wait_for_offload(&nodes)?;
    env.wait_for_segments(&topic, &bases(0..3))?;
    topic.verify_from(0)
}

/// Returns the values of an uncompressed topic whose keys are null.
fn values(topic: &Topic) -> Result<Vec<Vec<u8>>> {
    let (mut values, end) = (Vec::new(), topic.offset(LATEST)?);
    while (values.len() as i64) < end {
        for (_, _, batch) in topic.fetch_records(ReadOptions::DEFAULT, values.len() as i64)?.batches() {
            let mut records = &batch[BATCH_HEADER..];
            while !records.is_empty() {
                let length = read_signed(&mut records)?;
                let record = &mut take(&mut records, length)?;
                // The attributes, and the deltas of the timestamp and the offset.
                let _ = (take(record, 1)?, read_signed(record)?, read_signed(record)?);
                ensure!(read_signed(record)? == -1, "a record of {} has a key", topic.name);
                let length = read_signed(record)?;
                values.push(take(record, length)?.to_vec());
            }
        }
    }
    Ok(values)
}

pub fn truncated(env: &Env) -> Result<()> {
    let mut nodes = env.node(&[])?;
    let mut topic = Topic::offloaded(&nodes, "orders", 3)?;
    topic.retry("DeleteRecords", |leader, name| leader.delete_records(name, SEGMENT_RECORDS))?;
    env.wait_for_segments(&topic, &bases(1..3))?;
    // Replace the records by copies with keys. The deleted segment loses its first record, and keeps its updates.
    let mut metadata = Topic::named(&nodes, METADATA_TOPIC);
    let originals = values(&metadata)?;
    nodes.stop(1)?;
    lose_topic(&nodes)?;
    fs::remove_file(snapshot_file(&nodes))?;
    nodes.start_and_wait()?;
    for value in &originals[1..] {
        metadata.append(Batch::of(keyed_record(b"key", value), 1), None)?;
    }
    topic.write(SEGMENT_BATCHES)?;
    topic.wait_for_offload(&nodes)?;
    topic.verify_from(SEGMENT_RECORDS)
}

pub fn compaction(env: &Env) -> Result<()> {
    const OBSOLETE: i32 = 5000;
    let mut nodes = env.node(&[])?;
    let topic = Topic::offloaded(&nodes, "orders", 3)?;
    nodes.stop(1)?;
    let stale = fs::read(snapshot_file(&nodes))?;
    nodes.start_and_wait()?;
    topic.retry("DeleteRecords", |leader, name| leader.delete_records(name, 2 * SEGMENT_RECORDS))?;
    env.wait_for_segments(&topic, &bases(2..3))?;
    // The second record is an update of a segment that is deleted now.
    let mut metadata = Topic::named(&nodes, METADATA_TOPIC);
    let obsolete = values(&metadata)?.swap_remove(1);
    for _ in 0..3 {
        let end = metadata.append(
            Batch::of((0..OBSOLETE).flat_map(|at| record(at, &obsolete)).collect(), OBSOLETE),
            None,
        )?;
        metadata.retry("the compaction", |leader, name| {
            ensure!(
                leader.list_offset(name, 0, EARLIEST)? >= end + i64::from(OBSOLETE),
                "the old records are there"
            );
            Ok(())
        })?;
    }
    ensure!(metadata.offset(LATEST)? - metadata.offset(EARLIEST)? < 20, "the topic keeps too many records");
    metadata.wait_for_one_local_segment(nodes.node(1))?;

    for snapshot in [None, Some(stale)] {
        nodes.stop(1)?;
        snapshot.map_or_else(
            || fs::remove_file(snapshot_file(&nodes)),
            |it| fs::write(snapshot_file(&nodes), it),
        )?;
        nodes.start_and_wait()?;
        topic.verify_from(2 * SEGMENT_RECORDS)?;
        let deletions = metric(&nodes, "kafka_server_brokertopicmetrics_remotedeleterequests_total")?;
        ensure!(
            report(&nodes)?["partitions"][0]["remote_segments"] == 1 && deletions == 0.0,
            "deleted segments are back"
        );
    }
    ensure!(!nodes.node(1).log().contains("has lost records"), "the compaction was taken for a loss");
    Ok(())
}
