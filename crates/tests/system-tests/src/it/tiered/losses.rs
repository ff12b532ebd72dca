//! Lost files, disks and metadata. None of them deletes an object or raises the log start offset.

use std::fs;

use anyhow::Result;

use super::cluster::{Env, METADATA_TOPIC, client, let_tasks_run, rejected, wait_for_alarm, wait_for_metric};
use super::metadata::{lose_topic, snapshot_file};
use super::topic::{SEGMENT_BATCHES, SEGMENT_RECORDS, TIERED, Topic, bases};
use crate::client::Layout;
use crate::client::partition::{EARLIEST, LATEST, Resource};
use crate::cluster::nodes::Nodes;
use crate::server::CLUSTER;

/// Creates a topic with four remote segments from two leader epochs.
fn two_epochs(nodes: &mut Nodes) -> Result<Topic> {
    let mut topic = Topic::offloaded(nodes, "orders", 2)?;
    nodes.stop(1)?;
    nodes.start_and_wait()?;
    topic.write(2 * SEGMENT_BATCHES)?;
    topic.wait_for_offload(nodes)?;
    Ok(topic)
}

pub fn epochs(env: &Env) -> Result<()> {
    let mut nodes = env.node(&[])?;
    let topic = two_epochs(&mut nodes)?;
    let file = nodes.node(1).data().join("orders-0/leader-epoch-checkpoint");
    for (round, content) in [None, Some("garbage"), Some("")].into_iter().enumerate() {
        nodes.kill(1)?;
        content.map_or_else(|| fs::remove_file(&file), |content| fs::write(&file, content)).ok();
        nodes.start_and_wait()?;
        let_tasks_run(&nodes, &format!("other{round}"))?;
        topic.expect_offset(EARLIEST, 0)?;
        topic.verify_from(0)?;
    }
    env.wait_for_segments(&topic, &bases(0..4))
}

pub fn disk(env: &Env) -> Result<()> {
    let mut nodes = env.node(&[])?;
    let mut topic = two_epochs(&mut nodes)?;
    for (segments, loses_metadata) in [(4, false), (5, true)] {
        nodes.kill(1)?;
        fs::remove_dir_all(nodes.node(1).data().join("orders-0"))?;
        if loses_metadata {
            lose_topic(&nodes)?;
            let _ = fs::remove_file(snapshot_file(&nodes));
        }
        nodes.start_and_wait()?;
        topic.written.split_off(&(segments * SEGMENT_RECORDS));
        topic.expect_offset(LATEST, segments * SEGMENT_RECORDS)?;
        topic.producer = None;
        topic.write(SEGMENT_BATCHES + 1)?;
        topic.wait_for_offload(&nodes)?;
        topic.verify_from(0)?;
        env.wait_for_segments(&topic, &bases(0..segments + 1))?;
    }
    Ok(())
}

pub fn metadata(env: &Env) -> Result<()> {
    let mut nodes = env.node(&[])?;
    let mut topic = Topic::offloaded(&nodes, "orders", 2)?;
    let mut client = client(&nodes, 1)?;
    rejected(client.delete_topic(METADATA_TOPIC), "44")?;
    rejected(client.delete_records(METADATA_TOPIC, LATEST), "44")?;
    for setting in [TIERED, ("retention.ms", "1000"), ("cleanup.policy", "compact")] {
        rejected(client.set_configs(Resource::Topic, METADATA_TOPIC, &[setting]), METADATA_TOPIC)?;
    }
    rejected(client.create_topic("__share_group_state", Layout::On(&[1]), &[TIERED]), "cannot be tiered")?;

    nodes.stop(1)?;
    let aside = env.dir.join("snapshot");
    fs::rename(snapshot_file(&nodes), &aside)?;
    lose_topic(&nodes)?;
    nodes.start_and_wait()?;
    topic.write(SEGMENT_BATCHES)?;
    topic.wait_for_offload(&nodes)?;
    wait_for_alarm(&nodes, "offsets 0 to 119 of orders-0")?;
    topic.expect_offset(EARLIEST, 0)?;
    env.wait_for_segments(&topic, &bases(0..3))?;

    // The old snapshot is ahead of the new topic, so the broker writes what it knows again.
    nodes.stop(1)?;
    fs::rename(&aside, snapshot_file(&nodes))?;
    nodes.start_and_wait()?;
    topic.verify_from(0)?;
    wait_for_metric(&nodes, "ottla_tier_alarms", |alarms| alarms == 0.0)?;
    nodes.stop(1)?;
    fs::remove_file(snapshot_file(&nodes))?;
    nodes.start_and_wait()?;
    topic.verify_from(0)
}

pub fn controller(env: &Env) -> Result<()> {
    let dir = env.dir.join("controller");
    let mut nodes = env.node(&[("metadata.log.dir", &dir.display().to_string())])?;
    let (topic, deleted) = (Topic::offloaded(&nodes, "orders", 2)?, Topic::offloaded(&nodes, "deleted", 2)?);
    client(&nodes, 1)?.delete_topic_if_present(&deleted.name)?;
    nodes.kill(1)?;
    nodes.start_and_wait()?;
    env.wait_for_segments(&deleted, &[])?;

    nodes.stop(1)?;
    fs::remove_dir_all(&dir)?;
    nodes.format_as(1, CLUSTER, &["--ignore-formatted"])?;
    nodes.start_and_wait()?;
    let_tasks_run(&nodes, "new")?;
    wait_for_alarm(&nodes, "topic orders with id")?;
    env.wait_for_segments(&topic, &bases(0..2))
}
