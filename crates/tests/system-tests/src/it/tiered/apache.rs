//! Apache Kafka with Aiven's plug-in and Ottla, on the same configuration files, log directories and bucket.

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::cluster::{Env, METADATA_TOPIC, client};
use super::replicas::{hand_over, with_idle_producer, write_idle_batch};
use super::topic::{OFFLOAD, SEGMENT_BATCHES, SMALL_SEGMENTS, TIERED, Topic};
use crate::client::Layout;
use crate::client::partition::{EARLIEST_LOCAL, LATEST, ReadOptions};
use crate::cluster::ledger::Ledger;
use crate::cluster::nodes::{Nodes, Shape};
use crate::cluster::rig::{TIMEOUT, wait_for};
use crate::it::tier_tools::check_offloaded;
use crate::process;
use crate::server::System;

/// Several partitions, so that both brokers must choose the same one for a topic.
const METADATA_PARTITIONS: (&str, &str) = ("rlmm.config.remote.log.metadata.topic.num.partitions", "5");

fn switch(nodes: &mut Nodes, id: i32, system: System) -> Result<()> {
    if nodes.node(id).runs() {
        nodes.stop(id)?;
    }
    nodes.give(id, system)?;
    nodes.start_and_wait()
}

/// After its start, Apache Kafka fails remote reads with UNKNOWN_SERVER_ERROR until its metadata manager is ready.
fn wait_for_apache(nodes: &Nodes, topic: &Topic) -> Result<()> {
    match nodes.node(topic.leader()?.partition(&topic.name, 0)?.leader).system {
        System::Apache => {
            wait_for("the first remote read", || topic.fetch_records(ReadOptions::DEFAULT, 0).map(drop))
        }
        System::Ottla => Ok(()),
    }
}

/// Ottla, Apache Kafka and Ottla again run one node. Each reads all earlier uploads, adds its own, and deletes a topic
/// of its predecessor.
pub fn take_turns(env: &Env, compressed: bool, encrypted: bool) -> Result<()> {
    let keys = if encrypted { super::cluster::encryption(env, "key")? } else { Vec::new() };
    // Chunks end in the middle of batches.
    let mut settings = vec![METADATA_PARTITIONS, ("rsm.config.chunk.size", "16000")];
    if compressed {
        settings.push(("rsm.config.compression.enabled", "true"));
        settings.push(("rsm.config.custom.metadata.fields.include", "REMOTE_SIZE,OBJECT_PREFIX,OBJECT_KEY"));
    }
    settings.extend(keys.iter().map(|(key, value)| (*key, value.as_str())));
    let mut nodes = env.format(Shape::Combined(1), &settings)?;
    switch(&mut nodes, 1, System::Ottla)?;
    let mut topic = Topic::filled(&nodes, "orders", 1)?;
    for (turn, reader) in [System::Apache, System::Ottla].into_iter().enumerate() {
        topic.transaction(true, |_| Ok(()))?;
        topic.transaction(false, |topic| topic.write(SEGMENT_BATCHES))?;
        topic.write(2 * SEGMENT_BATCHES)?;
        topic.wait_for_offload(&nodes)?;
        let doomed = Topic::offloaded(&nodes, &format!("doomed{turn}"), 2)?;
        switch(&mut nodes, 1, reader)?;
        let take_over = || {
            wait_for_apache(&nodes, &topic)?;
            topic.verify_from(0)?;
            topic.verify_committed(&nodes)?;
            doomed.verify_from(0)?;
            doomed.verify_lookups()?;
            check_offloaded(&nodes.bootstrap(), &nodes.node(1).file())?;
            doomed.leader()?.delete_topic_if_present(&doomed.name)?;
            env.wait_for_segments(&doomed, &[])
        };
        take_over().with_context(|| format!("{} on the other's uploads", reader.name()))?;
    }
    topic.write(SEGMENT_BATCHES)?;
    topic.wait_for_offload(&nodes)?;
    env.segments(&topic)?;
    for key in env.objects(&topic, ".rsm-manifest")? {
        let manifest: Value = serde_json::from_slice(&env.bucket.get(&key)?)?;
        let has_form =
            manifest["compression"] == compressed && manifest["encryption"].is_object() == encrypted;
        ensure!(has_form, "{key} does not have the configured form: {manifest}");
    }
    nodes.stop(1)?;
    compare_dumps(&nodes)
}

/// Both `kafka-dump-log` tools must decode the metadata records of both brokers to the same text.
fn compare_dumps(nodes: &Nodes) -> Result<()> {
    let file = |index| format!("{}/{METADATA_TOPIC}-{index}/{:020}.log", nodes.node(1).data().display(), 0);
    let files = (0..METADATA_PARTITIONS.1.parse::<u32>()?).map(file).collect::<Vec<_>>().join(",");
    let dump = |system: System| {
        let mut tool = system.program("kafka-dump-log")?;
        process::checked(tool.args(["--remote-log-metadata-decoder", "--files", &files]), TIMEOUT)
    };
    let (apache, ottla) = (dump(System::Apache)?, dump(System::Ottla)?);
    ensure!(
        apache.contains("COPY_SEGMENT_FINISHED") && !apache.contains("Error"),
        "Kafka's tool printed:\n{apache}"
    );
    let difference = apache.lines().zip(ottla.lines()).find(|(apache, ottla)| apache != ottla);
    ensure!(apache == ottla, "the dumps of Apache Kafka and Ottla differ: {difference:#?}");
    Ok(())
}

pub fn migration(env: &Env) -> Result<()> {
    const LOAD: &str = "load";
    let settings = [
        METADATA_PARTITIONS,
        ("min.insync.replicas", "2"),
        ("leader.imbalance.check.interval.seconds", "1"),
        ("remote.log.manager.task.interval.ms", "500"),
        ("log.retention.check.interval.ms", "500"),
    ];
    let mut nodes = env.cluster(Shape::Combined(3), &settings)?;
    client(&nodes, 1)?.create_topic(
        LOAD,
        Layout::Spread(3, 3),
        &[TIERED, OFFLOAD, SMALL_SEGMENTS, ("segment.ms", "3000")],
    )?;
    let ledger = Ledger::open(&nodes, LOAD, 3, 3)?;
    // Waits until a node leads its preferred partition, and has uploaded and freed records that it appended itself.
    let wait_for_uploads = |nodes: &Nodes, id: i32| {
        nodes.whole(LOAD)?;
        nodes.whole(METADATA_TOPIC)?;
        let mut partitions = nodes.view()?.partitions.into_iter();
        let preferred = partitions.find(|((name, _), state)| name == LOAD && state.replicas[0] == id);
        let ((_, partition), _) = preferred.context("the node is no preferred leader")?;
        let offset = |timestamp| client(nodes, id)?.list_offset(LOAD, partition, timestamp);
        let end = wait_for(&format!("node {id} to lead"), || offset(LATEST))?;
        wait_for(&format!("uploads of node {id}"), || {
            ensure!(offset(EARLIEST_LOCAL)? > end, "offset {end} of partition {partition} is still local");
            Ok(())
        })
    };
    (1..=3).try_for_each(|id| wait_for_uploads(&nodes, id))?;
    let mut topic = with_idle_producer(&nodes, "moving", 2)?;
    for system in [System::Ottla, System::Apache] {
        for id in 1..=3 {
            let mut step = || {
                switch(&mut nodes, id, system)?;
                wait_for_uploads(&nodes, id)?;
                if id == 1 {
                    // Nodes 1 and 2 now differ, so each starts from the other's uploads.
                    for to in [1, 2] {
                        let idle = write_idle_batch(&mut topic)?;
                        hand_over(&nodes, &mut topic, idle, to)?;
                    }
                }
                wait_for_apache(&nodes, &topic)?;
                topic.verify_from(0)
            };
            step().with_context(|| format!("after node {id} moved to {}", system.name()))?;
        }
    }
    println!("      {} acknowledged records were read back", ledger.close(&nodes)?.records);
    Ok(())
}
