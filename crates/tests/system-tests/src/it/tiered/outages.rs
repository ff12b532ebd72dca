//! Stores that fail, and nodes that are killed while they change the store.

use anyhow::{Result, ensure};

use super::cluster::{Env, METADATA_TOPIC, client, let_tasks_run, partition_report, wait_for_metric};
use super::topic::{OFFLOAD, SEGMENT_BATCHES, SEGMENT_RECORDS, SMALL_SEGMENTS, TIERED, Topic, bases};
use crate::client::partition::{EARLIEST, EARLIEST_LOCAL};
use crate::cluster::nodes::{Nodes, Shape};
use crate::cluster::rig::wait_for;
use crate::store::Fault;

/// Creates the topic `large`, with one closed segment that is uploaded in two parts.
pub(super) fn with_two_parts(nodes: &Nodes, replicas: &[i32]) -> Result<Topic> {
    let mut topic =
        Topic::create(nodes, "large", replicas, &[TIERED, OFFLOAD, ("segment.bytes", "6000000")])?;
    topic.record_bytes = 90_000;
    topic.write(SEGMENT_BATCHES + 1)?;
    Ok(topic)
}

/// Uploads a segment while the store rejects its requests with each of `words` in turn. The upload must not start again.
pub(super) fn outlasts_slow_down(env: &Env, nodes: &Nodes, words: [&str; 2]) -> Result<Topic> {
    let rejects = |times: usize| {
        wait_for("retries", || {
            ensure!(env.proxy.affected() >= times, "{} requests were rejected", env.proxy.affected());
            Ok(())
        })
    };
    env.proxy.inject(Fault::Status(503), &["large", words[0]]);
    let topic = with_two_parts(nodes, &[1])?;
    rejects(4)?;
    env.proxy.inject(Fault::Status(500), &["large", words[1]]);
    rejects(4)?;
    env.proxy.heal();
    topic.wait_for_offload(nodes)?;
    ensure!(!nodes.node(1).log().contains("failed to upload"), "an upload was discarded");
    Ok(topic)
}

pub fn slow_down(env: &Env) -> Result<()> {
    let nodes = env.node(&[])?;
    let topic = outlasts_slow_down(env, &nodes, ["partNumber=2", "POST "])?;
    let uploads = env.proxy.requests(&["large", "?uploads"]);
    ensure!(uploads.len() == 1, "several uploads were started: {uploads:?}");
    expect_clean_upload(env, &nodes, &topic)
}

pub fn lost_completion(env: &Env) -> Result<()> {
    let nodes = env.node(&[])?;
    env.proxy.inject(Fault::LoseResponse, &["POST ", "large", "uploadId"]);
    let topic = with_two_parts(&nodes, &[1])?;
    env.wait_for_fault()?;
    env.proxy.heal();
    expect_clean_upload(env, &nodes, &topic)?;
    ensure!(!nodes.node(1).log().contains("failed to upload"), "the upload was discarded");
    Ok(())
}

/// Creates a topic with one closed segment, whose multipart upload hangs in its second part.
fn stuck_in_multipart_upload(env: &Env, nodes: &Nodes, replicas: &[i32]) -> Result<Topic> {
    env.proxy.inject(Fault::Hang, &["PUT ", "partNumber=2"]);
    let topic = with_two_parts(nodes, replicas)?;
    env.wait_for_fault()?;
    ensure!(!env.bucket.multipart_uploads(&env.prefix)?.is_empty(), "the store lists no unfinished upload");
    Ok(topic)
}

/// Checks that the topic's closed segments end up in the store exactly once, with nothing else.
fn expect_clean_upload(env: &Env, nodes: &Nodes, topic: &Topic) -> Result<()> {
    let active = topic.wait_for_offload(nodes)?;
    env.wait_for_segments(topic, &bases(0..active / SEGMENT_RECORDS))?;
    topic.verify_from(0)
}

pub fn kill_in_upload(env: &Env) -> Result<()> {
    let mut nodes = env.node(&[])?;
    let crash = |nodes: &mut Nodes, topic: Topic| {
        env.wait_for_fault()?;
        topic.expect_offset(EARLIEST_LOCAL, 0)?;
        nodes.kill(1)?;
        env.proxy.heal();
        nodes.start_and_wait()?;
        expect_clean_upload(env, nodes, &topic)
    };
    let topic = stuck_in_multipart_upload(env, &nodes, &[1])?;
    crash(&mut nodes, topic)?;
    for (name, last_object) in [("partial", ".log"), ("unrecorded", ".rsm-manifest")] {
        env.proxy.inject(Fault::LoseResponse, &["PUT ", last_object]);
        let topic = Topic::filled(&nodes, name, 1)?;
        env.wait_for_fault()?;
        ensure!(!env.objects(&topic, last_object)?.is_empty(), "the store has no {last_object} to clean up");
        crash(&mut nodes, topic)?;
    }
    Ok(())
}

pub fn killed_leader(env: &Env) -> Result<()> {
    let mut nodes = env.cluster(Shape::Split(3, 1), &[])?;
    let topic = stuck_in_multipart_upload(env, &nodes, &[1, 2, 3])?;
    nodes.kill(1)?;
    env.proxy.heal();
    topic.wait_for_offload(&nodes)?;
    nodes.start_and_wait()?;
    expect_clean_upload(env, &nodes, &topic)?;

    // This leader never returns, so others must clean up: after ten minutes, or when the topic is deleted.
    nodes.whole(METADATA_TOPIC)?;
    env.proxy.inject(Fault::LoseResponse, &["PUT ", ".rsm-manifest"]);
    let mut topic = Topic::create(&nodes, "small", &[2, 3], &[TIERED, OFFLOAD, SMALL_SEGMENTS])?;
    topic.write(SEGMENT_BATCHES + 1)?;
    env.wait_for_fault()?;
    nodes.kill(2)?;
    env.proxy.heal();
    topic.wait_for_offload(&nodes)?;
    topic.verify_from(0)?;
    topic.leader()?.delete_topic_if_present(&topic.name)?;
    env.wait_for_segments(&topic, &[])
}

pub fn outage(env: &Env) -> Result<()> {
    let mut nodes = env.node(&[])?;
    for (name, fault) in [("down", Fault::Down), ("hanging", Fault::Hang), ("failing", Fault::Status(503))] {
        let mut topic = Topic::offloaded(&nodes, name, 2)?;
        let local_start = 2 * SEGMENT_RECORDS;
        env.proxy.inject(fault, &[]);
        // The node has one network thread, so a remote read that blocked it would stop the rest.
        let mut serves_local_data = || {
            topic.expect_no_records(0, 0)?;
            topic.write(SEGMENT_BATCHES)?;
            env.wait_for_fault()?;
            topic.verify_from(local_start)?;
            topic.expect_offset(EARLIEST, 0)?;
            topic.expect_offset(EARLIEST_LOCAL, local_start)
        };
        serves_local_data()?;
        nodes.stop(1)?;
        nodes.start_and_wait()?;
        serves_local_data()?;
        env.proxy.heal();
        expect_clean_upload(env, &nodes, &topic)?;
    }
    Ok(())
}

pub fn hanging_upload(env: &Env) -> Result<()> {
    let nodes = env.node(&[])?;
    env.proxy.inject(Fault::Hang, &["PUT ", "/orders-"]);
    let topic = Topic::filled(&nodes, "orders", 2)?;
    env.wait_for_fault()?;
    let_tasks_run(&nodes, "other")?;
    wait_for_metric(&nodes, "ottla_tier_upload_lag_seconds", |seconds| seconds >= 1.0)?;
    wait_for("the reported lag", || {
        let report = partition_report(&nodes, &topic)?;
        ensure!(report["lag_segments"] == 2 && report["lag_ms"].as_i64() >= Some(1000), "{report}");
        Ok(())
    })?;
    // Only the node's default timeout can end the request that hangs.
    env.proxy.forward_new_requests();
    expect_clean_upload(env, &nodes, &topic)?;
    wait_for_metric(&nodes, "ottla_tier_upload_lag_seconds", |seconds| seconds == 0.0)
}

pub fn failed_upload(env: &Env) -> Result<()> {
    let nodes = env.node(&[])?;
    env.proxy.inject(Fault::Status(400), &["PUT ", ".rsm-manifest"]);
    let topic = Topic::filled(&nodes, "orders", 2)?;
    let errors = r#"kafka_server_brokertopicmetrics_remotecopyerrors_total{topic="orders"}"#;
    wait_for_metric(&nodes, errors, |count| count >= 3.0)?;
    topic.expect_offset(EARLIEST_LOCAL, 0)?;
    env.proxy.heal();
    expect_clean_upload(env, &nodes, &topic)
}

pub fn interrupted_deletion(env: &Env) -> Result<()> {
    let mut nodes = env.node(&[])?;
    let topic = Topic::offloaded(&nodes, "orders", 3)?;
    env.proxy.inject(Fault::Hang, &[]);
    client(&nodes, 1)?.delete_topic_if_present(&topic.name)?;
    env.wait_for_fault()?;
    nodes.kill(1)?;
    env.wait_for_segments(&topic, &bases(0..3))?;
    env.proxy.heal();
    nodes.start_and_wait()?;
    env.wait_for_segments(&topic, &[])
}

pub fn full_store(env: &Env) -> Result<()> {
    let nodes = env.node(&[])?;
    let (deleted, mut expired) =
        (Topic::offloaded(&nodes, "deleted", 2)?, Topic::offloaded(&nodes, "expired", 2)?);
    env.proxy.inject(Fault::Status(507), &["PUT "]);
    expired.write(2 * SEGMENT_BATCHES)?;
    wait_for_metric(&nodes, "ottla_tier_store_up", |up| up == 0.0)?;
    client(&nodes, 1)?.delete_topic_if_present(&deleted.name)?;
    expired.set(&[("retention.ms", "1000")])?;
    env.wait_for_segments(&deleted, &[])?;
    env.wait_for_segments(&expired, &[])?;
    // These records were never uploaded.
    expired.wait_for_offset(EARLIEST, expired.end())?;
    expired.wait_for_one_local_segment(nodes.node(1))
}
