//! A broker whose store is not the cluster's, or whose key cannot decrypt it, uploads nothing and keeps its local segments.

use std::fs;

use anyhow::{Result, ensure};

use super::cluster::{Env, encryption, report, wait_for_alarm};
use super::topic::{OFFLOAD, SEGMENT_BATCHES, SEGMENT_RECORDS, SMALL_SEGMENTS, TIERED, Topic, bases};
use crate::client::partition::{EARLIEST, EARLIEST_LOCAL};
use crate::cluster::nodes::{Nodes, Shape};
use crate::cluster::rig::wait_for;

/// Waits until ordinary retention has run on a node, which shows that local retention has had its chance too.
fn let_retention_run(nodes: &Nodes, id: i32) -> Result<()> {
    let mut topic = Topic::create(nodes, "plain", &[id], &[SMALL_SEGMENTS, ("retention.bytes", "1")])?;
    for segment in 1..3 {
        topic.write(SEGMENT_BATCHES + 1)?;
        topic.wait_for_offset(EARLIEST, segment * SEGMENT_RECORDS)?;
    }
    Ok(())
}

pub fn unmounted_folder(env: &Env) -> Result<()> {
    let (folder, aside) = (env.dir.join("folder"), env.dir.join("aside"));
    let mut nodes = env.format(Shape::Combined(1), &[])?;
    let text = fs::read_to_string(nodes.node(1).file())?.replace("rsm.config.storage.", "# ");
    fs::write(nodes.node(1).file(), text)?;
    nodes.configure(1, &[("ottla.tiered.url", &format!("file://{}", folder.display()))])?;
    nodes.start_and_wait()?;
    let mut topic = Topic::create(&nodes, "orders", &[1], &[TIERED, SMALL_SEGMENTS])?;
    topic.write(2 * SEGMENT_BATCHES + 1)?;
    topic.wait_for_upload(&nodes)?;

    fs::rename(&folder, &aside)?;
    fs::create_dir(&folder)?;
    topic.write(SEGMENT_BATCHES)?;
    wait_for("the store error", || {
        let report = report(&nodes)?;
        ensure!(
            report["store_error"].as_str().is_some_and(|it| it.contains("no longer the cluster's store")),
            "{report}"
        );
        Ok(())
    })?;
    topic.set(&[OFFLOAD])?;
    let_retention_run(&nodes, 1)?;
    topic.expect_offset(EARLIEST_LOCAL, 0)?;
    // This fails unless the mount point is still empty.
    fs::rename(&aside, &folder)?;
    topic.wait_for_offload(&nodes)?;
    topic.verify_from(0)
}

pub fn other_prefix(env: &Env) -> Result<()> {
    let mut nodes = env.format(Shape::Split(2, 1), &[])?;
    nodes.configure(
        1,
        &[("ottla.tiered.url", &format!("s3://{}/{}-mistyped", env.bucket.name, env.prefix))],
    )?;
    nodes.start_and_wait()?;
    let mut topic = Topic::create(&nodes, "orders", &[2, 1], &[TIERED, OFFLOAD, SMALL_SEGMENTS])?;
    topic.write(2 * SEGMENT_BATCHES + 1)?;
    topic.wait_for_offload(&nodes)?;
    wait_for_alarm(&nodes, "mistyped/ lacks the latest segments of broker 2")?;
    let_retention_run(&nodes, 1)?;
    let kept = topic.local_segments(nodes.node(1))?;
    ensure!(kept.contains_key(&0), "node 1 has deleted segments that it cannot read back");
    Ok(())
}

pub fn replaced_key(env: &Env) -> Result<()> {
    let (first, second) = (encryption(env, "first")?, encryption(env, "second")?);
    let [first, second] =
        [&first, &second].map(|it| it.iter().map(|(key, value)| (*key, value.as_str())).collect::<Vec<_>>());
    let mut nodes = env.node(&first)?;
    let mut topic = Topic::create(&nodes, "orders", &[1], &[TIERED, SMALL_SEGMENTS])?;
    topic.write(2 * SEGMENT_BATCHES + 1)?;
    topic.wait_for_upload(&nodes)?;
    nodes.stop(1)?;
    nodes.configure(1, &second)?;
    nodes.start_and_wait()?;
    wait_for_alarm(&nodes, "does not decrypt")?;
    topic.set(&[OFFLOAD])?;
    topic.write(SEGMENT_BATCHES)?;
    let_retention_run(&nodes, 1)?;
    topic.expect_offset(EARLIEST_LOCAL, 0)?;
    env.wait_for_segments(&topic, &bases(0..2))?;
    nodes.stop(1)?;
    nodes.configure(1, &first)?;
    nodes.start_and_wait()?;
    topic.wait_for_offload(&nodes)?;
    topic.verify_from(0)
}
