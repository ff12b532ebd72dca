//! The life of a remote segment: upload, retention, deletion, and turning tiering off.

use std::fs;

use anyhow::{Result, ensure};

use super::cluster::{Env, let_tasks_run, rejected};
use super::topic::{
    OFFLOAD, OFFSET_OUT_OF_RANGE, SEGMENT_BATCHES, SEGMENT_RECORDS, SMALL_SEGMENTS, TIERED, Topic, bases,
};
use crate::batch::Batch;
use crate::client::partition::{EARLIEST, EARLIEST_LOCAL, EARLIEST_PENDING_UPLOAD, LATEST_TIERED, Resource};
use crate::server::System;

fn expect_offsets(topic: &Topic, expected: [i64; 4]) -> Result<()> {
    let timestamps = [EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, EARLIEST_PENDING_UPLOAD];
    timestamps
        .into_iter()
        .zip(expected)
        .try_for_each(|(timestamp, offset)| topic.expect_offset(timestamp, offset))
}

pub fn upload(env: &Env) -> Result<()> {
    let nodes = env.node(&[])?;
    let mut untiered = Topic::create(&nodes, "untiered", &[1], &[SMALL_SEGMENTS, OFFLOAD])?;
    untiered.write(2 * SEGMENT_BATCHES)?;
    let mut topic = Topic::create(&nodes, "orders", &[1], &[TIERED, SMALL_SEGMENTS])?;
    topic.write(1)?;
    expect_offsets(&topic, [0, 0, -1, 0])?;

    topic.write(3 * SEGMENT_BATCHES)?;
    let active = topic.wait_for_upload(&nodes)?;
    env.wait_for_segments(&topic, &bases(0..3))?;
    expect_offsets(&topic, [0, 0, active - 1, active])?;
    for (key, file) in env.objects(&topic, ".log")?.iter().zip(topic.local_segments(nodes.node(1))?.values())
    {
        ensure!(env.bucket.get(key)? == fs::read(file)?, "{key} differs from {}", file.display());
    }

    topic.set(&[OFFLOAD])?;
    topic.wait_for_offload(&nodes)?;
    topic.wait_for_one_local_segment(nodes.node(1))?;
    expect_offsets(&topic, [0, active, active - 1, active])?;

    // An active segment past its local retention is rolled, so that it can be uploaded and freed too.
    topic.set(&[("local.retention.ms", "1000")])?;
    topic.wait_for_offset(EARLIEST_LOCAL, topic.end())?;
    topic.expect_offset(LATEST_TIERED, topic.end() - 1)?;
    topic.verify_from(0)?;

    expect_offsets(&untiered, [0, 0, -1, -1])?;
    env.wait_for_segments(&untiered, &[])
}

/// Waits until the log starts at `start`, and the bucket holds only the segments from there to the segment `end`.
fn wait_for_start(env: &Env, topic: &Topic, start: i64, end: i64) -> Result<()> {
    topic.wait_for_offset(EARLIEST, start)?;
    env.wait_for_segments(topic, &bases(start / SEGMENT_RECORDS..end))?;
    topic.expect_no_records(start - 1, OFFSET_OUT_OF_RANGE)?;
    topic.verify_from(start)
}

pub fn retention(env: &Env) -> Result<()> {
    let nodes = env.node(&[])?;
    // Four segments are two hours old, and the fifth has new records.
    let mut topic = Topic::filled(&nodes, "orders", 4)?;
    topic.time = Batch::plain(0).time;
    topic.write(2 * SEGMENT_BATCHES)?;
    topic.wait_for_offload(&nodes)?;
    topic.set(&[("retention.bytes", &(topic.bytes_from(2 * SEGMENT_RECORDS) - 100).to_string())])?;
    wait_for_start(env, &topic, 2 * SEGMENT_RECORDS, 6)?;
    topic.set(&[("retention.ms", "3600000")])?;
    wait_for_start(env, &topic, 4 * SEGMENT_RECORDS, 6)
}

pub fn retention_bounds(env: &Env) -> Result<()> {
    let nodes = env.node(&[])?;
    let mut untiered = Topic::create(&nodes, "untiered", &[1], &[SMALL_SEGMENTS])?;
    untiered.write(4 * SEGMENT_BATCHES + 1)?;
    let topic = Topic::offloaded(&nodes, "orders", 4)?;
    let (forever, exact) = (i64::MAX.to_string(), topic.bytes_from(2 * SEGMENT_RECORDS));
    for (limit, expired) in [(exact + 1, 1), (exact, 2)] {
        let limit = limit.to_string();
        let configs =
            [("retention.bytes", &*limit), ("retention.ms", &forever), ("local.retention.ms", &forever)];
        topic.set(&configs)?;
        untiered.set(&configs)?;
        let_tasks_run(&nodes, &format!("witness{expired}"))?;
        wait_for_start(env, &topic, expired * SEGMENT_RECORDS, 4)?;
        untiered.wait_for_offset(EARLIEST, expired * SEGMENT_RECORDS)?;
    }
    Ok(())
}

pub fn deletion(env: &Env) -> Result<()> {
    let mut nodes = env.node(&[])?;
    let (topic, other) = (Topic::offloaded(&nodes, "orders", 4)?, Topic::offloaded(&nodes, "other", 2)?);
    let start = 2 * SEGMENT_RECORDS + 25;
    topic.retry("DeleteRecords", |leader, name| leader.delete_records(name, start))?;
    wait_for_start(env, &topic, start, 4)?;
    topic.expect_offset(0, start)?;
    nodes.stop(1)?;
    nodes.start_and_wait()?;
    wait_for_start(env, &topic, start, 4)?;

    topic.leader()?.delete_topic_if_present(&topic.name)?;
    env.wait_for_segments(&topic, &[])?;
    other.verify_from(0)?;
    // A new topic of the same name must not see cached data of the old one.
    Topic::offloaded(&nodes, "orders", 4)?.verify_from(0)
}

pub fn disabling(env: &Env) -> Result<()> {
    const OFF: (&str, &str) = ("remote.storage.enable", "false");
    let nodes = env.node(&[])?;
    let mut topic = Topic::offloaded(&nodes, "orders", 2)?;
    let local_start = 2 * SEGMENT_RECORDS;

    topic.set(&[("remote.log.copy.disable", "true"), ("local.retention.bytes", "-2")])?;
    let_tasks_run(&nodes, "before")?;
    topic.write(2 * SEGMENT_BATCHES)?;
    let_tasks_run(&nodes, "after")?;
    env.wait_for_segments(&topic, &bases(0..2))?;
    topic.expect_offset(EARLIEST_LOCAL, local_start)?;
    topic.verify_from(0)?;
    topic.set(&[("remote.log.copy.disable", "false")])?;
    topic.wait_for_upload(&nodes)?;

    rejected(
        topic.leader()?.set_configs(Resource::Topic, &topic.name, &[OFF]),
        "remote.log.delete.on.disable",
    )?;
    topic.set(&[OFF, ("remote.log.delete.on.disable", "true")])?;
    wait_for_start(env, &topic, local_start, 0)?;

    // The segments that were uploaded before must be uploaded again before they are freed. Apache Kafka 4.3.1
    // can still count them as uploaded, and then loses them.
    if nodes.node(1).system == System::Apache {
        return Ok(());
    }
    topic.set(&[TIERED, OFFLOAD])?;
    topic.write(SEGMENT_BATCHES)?;
    topic.wait_for_offload(&nodes)?;
    wait_for_start(env, &topic, local_start, 5)
}
