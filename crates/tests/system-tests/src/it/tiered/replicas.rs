//! Followers and leader changes of a tiered partition.

use std::fs;

use anyhow::{Context, Result, ensure};

use super::cluster::Env;
use super::topic::{OFFLOAD, SEGMENT_BATCHES, SEGMENT_RECORDS, SMALL_SEGMENTS, TIERED, Topic};
use crate::client::partition::{EARLIEST, EARLIEST_LOCAL, LATEST};
use crate::cluster::nodes::{Nodes, Shape};
use crate::server::System;

/// Creates an untiered topic whose first batch is the only one of its producer.
pub fn with_idle_producer(nodes: &Nodes, name: &str, leader: i32) -> Result<Topic> {
    let mut topic = Topic::create(nodes, name, &[leader], &[SMALL_SEGMENTS])?;
    write_idle_batch(&mut topic)?;
    Ok(topic)
}

/// Writes the only batch of a new producer, and three segments of another. Returns that batch's offset.
pub fn write_idle_batch(topic: &mut Topic) -> Result<i64> {
    let offset = topic.end();
    for batches in [1, 3 * SEGMENT_BATCHES] {
        topic.producer = None;
        topic.write(batches)?;
    }
    Ok(offset)
}

/// Tiers a topic and moves it to another broker. That broker can know the producer of the batch at offset `idle`, and
/// the old leader epochs, only from the store.
pub fn hand_over(nodes: &Nodes, topic: &mut Topic, idle: i64, to: i32) -> Result<()> {
    topic.set(&[TIERED, OFFLOAD])?;
    topic.wait_for_offload(nodes)?;
    topic.move_to(&[to])?;
    topic.expect_offset(EARLIEST, 0)?;
    // Apache Kafka 4.3.1 deletes the producer snapshot that it has just downloaded, and so accepts the duplicate.
    if nodes.node(to).system == System::Ottla {
        let offset = topic
            .retry("a duplicate", |leader, name| leader.produce(name, &[0], &topic.written[&idle].bytes))?;
        ensure!(
            offset == idle,
            "node {to} lacks the producer state: it appended a duplicate at offset {offset}"
        );
    }
    topic.expect_offset(LATEST, topic.end())?;
    topic.write(2 * SEGMENT_BATCHES)?;
    topic.wait_for_offload(nodes)?;
    topic.verify_from(0)
}

pub fn follower(env: &Env) -> Result<()> {
    let mut nodes = env.cluster(Shape::Combined(3), &[])?;
    let mut topic = with_idle_producer(&nodes, "orders", 1)?;
    hand_over(&nodes, &mut topic, 0, 2)?;
    // A follower that was down while its next records left the leader's disk also continues from the tier.
    topic.move_to(&[2, 3])?;
    nodes.stop(3)?;
    let idle = write_idle_batch(&mut topic)?;
    topic.wait_for_offload(&nodes)?;
    nodes.start_and_wait()?;
    topic.move_to(&[2, 3])?;
    hand_over(&nodes, &mut topic, idle, 3)
}

pub fn missing_producer_snapshot(env: &Env) -> Result<()> {
    let mut nodes = env.cluster(Shape::Combined(3), &[])?;
    let mut topic = with_idle_producer(&nodes, "orders", 1)?;
    nodes.stop(1)?;
    // The snapshot of the shutdown stays, so the start has no reason to rebuild these.
    for file in topic.local_segments(nodes.node(1))?.values().skip(1) {
        fs::remove_file(file.with_extension("snapshot")).context("a segment has no producer snapshot")?;
    }
    nodes.start_and_wait()?;
    hand_over(&nodes, &mut topic, 0, 2)
}

pub fn follower_disks(env: &Env) -> Result<()> {
    let mut nodes = env.cluster(Shape::Combined(3), &[])?;
    let mut topic = Topic::create(&nodes, "orders", &[1, 2, 3], &[TIERED, OFFLOAD, SMALL_SEGMENTS])?;
    for restarted in [1, 2] {
        topic.write(3 * SEGMENT_BATCHES + 1)?;
        nodes.stop(restarted)?;
        nodes.start_and_wait()?;
        nodes.whole(&topic.name)?;
        topic.wait_for_offload(&nodes)?;
        nodes.all.iter().try_for_each(|node| topic.wait_for_one_local_segment(node))?;
    }
    topic.verify_from(0)
}

pub fn last_tiered_offset(env: &Env) -> Result<()> {
    let nodes = env.cluster(Shape::Combined(3), &[("follower.fetch.last.tiered.offset.enable", "true")])?;
    let mut topic = with_idle_producer(&nodes, "orders", 1)?;
    topic.set(&[TIERED, ("local.retention.bytes", &topic.bytes_from(SEGMENT_RECORDS).to_string())])?;
    topic.wait_for_offset(EARLIEST_LOCAL, SEGMENT_RECORDS)?;
    let pending = topic.wait_for_upload(&nodes)?;
    topic.move_to(&[1, 2])?;
    let copied = Vec::from_iter(topic.local_segments(nodes.node(2))?.into_keys());
    ensure!(copied == [pending], "the follower has the segments {copied:?}, but should start at {pending}");
    hand_over(&nodes, &mut topic, 0, 2)
}

pub fn overlap(env: &Env) -> Result<()> {
    let mut nodes = env.format(Shape::Combined(3), &[("log.segment.bytes", "1048576")])?;
    nodes.configure(2, &[("log.segment.bytes", "1572864")])?;
    nodes.start_and_wait()?;
    let mut topic =
        Topic::create(&nodes, "orders", &[1, 2], &[TIERED, OFFLOAD, ("min.insync.replicas", "2")])?;
    // Node 1 rolls every 100 records, and node 2 every 150.
    topic.record_bytes = 10_000;
    topic.write(21)?;
    topic.wait_for_offload(&nodes)?;
    topic.set(&[("min.insync.replicas", "1")])?;
    topic.move_to(&[2])?;
    topic.write(25)?;
    topic.wait_for_offload(&nodes)?;
    env.wait_for_segments(&topic, &[0, 100, 150, 300])?;
    topic.verify_lookups()?;

    // Expiring the segment 100..200 must keep 150..300, and a new replica must agree on the log start.
    topic.set(&[("retention.bytes", &topic.bytes_from(200).to_string())])?;
    topic.wait_for_offset(EARLIEST, 200)?;
    env.wait_for_segments(&topic, &[150, 300])?;
    topic.move_to(&[3])?;
    topic.expect_offset(EARLIEST, 200)?;
    topic.verify_from(200)
}
