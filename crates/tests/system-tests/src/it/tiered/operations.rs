//! Tiered storage together with quotas, metrics, share groups and disks.

use std::thread::sleep;
use std::time::Duration;

use anyhow::{Result, ensure};

use super::cluster::{Env, client, partition_report, wait_for_metric};
use super::topic::{SEGMENT_BATCHES, SEGMENT_RECORDS, TIERED, Topic, bases};
use crate::client::partition::{EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, ReadOptions, Resource};
use crate::cluster::nodes::Shape;
use crate::cluster::rig::host::Disk;
use crate::cluster::rig::{TIMEOUT, wait_for};
use crate::process;
use crate::server::{CLUSTER, System};
use crate::store::Fault;

pub fn quotas(env: &Env) -> Result<()> {
    const COPY: &str = "remote.log.manager.copy.max.bytes.per.second";
    const FETCH: &str = "remote.log.manager.fetch.max.bytes.per.second";
    // At this rate, the topic takes twenty minutes.
    let nodes = env.node(&[(COPY, "1000"), (FETCH, "1000")])?;
    let lift = |key| client(&nodes, 1)?.set_configs(Resource::Broker, "", &[(key, "1000000000")]);
    let topic = Topic::filled(&nodes, "orders", 20)?;
    let half = 10 * SEGMENT_RECORDS;
    sleep(Duration::from_secs(4));
    let uploaded = topic.offset(LATEST_TIERED)?;
    ensure!(uploaded < half, "offset {uploaded} was uploaded despite the quota");
    lift(COPY)?;
    let local_start = topic.wait_for_offload(&nodes)?;

    let options = ReadOptions { wait_ms: 200, partition_bytes: 65_536, ..ReadOptions::DEFAULT };
    let mut offset = topic.compare(&topic.fetch_records(options, 0)?, 0)?;
    for _ in 0..15 {
        let data = topic.fetch(options, offset)?;
        ensure!(data.error == 0, "a throttled fetch failed with error {}", data.error);
        offset = topic.compare(&data, offset)?;
        topic.verify_from(local_start)?;
    }
    ensure!(offset < half, "offset {offset} was read despite the quota");
    lift(FETCH)?;
    topic.verify_from(offset)
}

pub fn metrics(env: &Env) -> Result<()> {
    let nodes = env.node(&[])?;
    let mut topic = Topic::offloaded(&nodes, "orders", 3)?;
    let segment = topic.bytes_from(0) - topic.bytes_from(SEGMENT_RECORDS);
    let series = |name: &str| format!(r#"kafka_server_brokertopicmetrics_remote{name}{{topic="orders"}}"#);
    let expect =
        |name: &str, expected: usize| wait_for_metric(&nodes, &series(name), |it| it == expected as f64);
    let at_least = |name: &str, least: usize| wait_for_metric(&nodes, &series(name), |it| it >= least as f64);
    expect("copybytes_total", 3 * segment)?;
    expect("copyrequests_total", 3)?;
    expect("logsizebytes", 3 * segment)?;
    expect("logmetadatacount", 3)?;
    wait_for_metric(&nodes, "ottla_tier_store_up", |up| up == 1.0)?;
    wait_for("the report", || {
        let report = partition_report(&nodes, &topic)?;
        for (field, expected) in [
            ("log_start_offset", 0),
            ("local_start_offset", 3 * SEGMENT_RECORDS),
            ("uploaded_end_offset", 3 * SEGMENT_RECORDS),
            ("log_end_offset", topic.end()),
            ("remote_bytes", 3 * segment as i64),
            ("remote_segments", 3),
        ] {
            ensure!(report[field] == expected, "{field} is not {expected} in {report}");
        }
        Ok(())
    })?;

    topic.verify_from(0)?;
    at_least("fetchbytes_total", 3 * segment)?;
    at_least("fetchrequests_total", 1)?;
    wait_for_metric(&nodes, "ottla_tier_store_gets_total", |gets| gets >= 3.0)?;
    wait_for_metric(&nodes, "ottla_tier_cache_bytes", |bytes| bytes > 0.0)?;

    env.proxy.inject(Fault::Status(403), &[]);
    topic.write(2 * SEGMENT_BATCHES)?;
    expect("copylagsegments", 2)?;
    expect("copylagbytes", 2 * segment)?;
    wait_for_metric(&nodes, "ottla_tier_store_up", |up| up == 0.0)?;
    env.proxy.heal();
    expect("copylagsegments", 0)?;
    wait_for_metric(&nodes, "ottla_tier_store_up", |up| up == 1.0)?;

    topic.retry("DeleteRecords", |leader, name| leader.delete_records(name, 4 * SEGMENT_RECORDS))?;
    env.wait_for_segments(&topic, &bases(4..5))?;
    at_least("deleterequests_total", 4)?;
    expect("deletelagsegments", 0)?;
    expect("logsizebytes", segment)
}

pub fn share_consumer(env: &Env) -> Result<()> {
    let nodes = env.node(&[
        ("share.coordinator.state.topic.replication.factor", "1"),
        ("share.coordinator.state.topic.min.isr", "1"),
        ("share.coordinator.state.topic.num.partitions", "1"),
    ])?;
    let groups = [("earliest", "earliest"), ("recent", "by_duration:P1D")];
    for (group, reset) in groups {
        client(&nodes, 1)?.set_configs(Resource::Group, group, &[("share.auto.offset.reset", reset)])?;
    }
    let topic = Topic::offloaded(&nodes, "queue", 3)?;
    for (group, _) in groups {
        let mut consumer = System::Ottla.program("kafka-console-share-consumer")?;
        consumer.args(["--bootstrap-server", &nodes.bootstrap(), "--topic", "queue", "--group", group]);
        consumer.args(["--max-messages", &topic.end().to_string()]);
        consumer.args([
            "--formatter-property",
            "print.offset=true",
            "--formatter-property",
            "print.value=false",
        ]);
        let output = process::checked(&mut consumer, TIMEOUT)?;
        let offsets = output.lines().filter_map(|line| line.trim().strip_prefix("Offset:")?.parse().ok());
        let mut offsets: Vec<i64> = offsets.collect();
        offsets.sort_unstable();
        ensure!(
            offsets.iter().copied().eq(0..topic.end()),
            "the group {group} received the offsets {offsets:?}"
        );
    }
    Ok(())
}

pub fn log_dirs(env: &Env) -> Result<()> {
    let mut nodes = env.node(&[("log.dirs", "{dir}/data,{dir}/data-2")])?;
    let mut topic = Topic::offloaded(&nodes, "orders", 3)?;
    let mut dirs = nodes.node(1).dirs();
    dirs.sort_by_key(|dir| dir.join("orders-0").exists());
    for (to, from) in [(&dirs[0], &dirs[1]), (&dirs[1], &dirs[0])] {
        client(&nodes, 1)?.move_replica(&topic.name, &to.to_string_lossy())?;
        topic.write(SEGMENT_BATCHES)?;
        wait_for("the move", || {
            ensure!(to.join("orders-0").exists() && !from.join("orders-0").exists(), "it is not complete");
            Ok(())
        })?;
        topic.verify_from(0)?;
        topic.write(SEGMENT_BATCHES)?;
        topic.wait_for_offload(&nodes)?;
        nodes.kill(1)?;
        nodes.start_and_wait()?;
        topic.expect_offset(EARLIEST, 0)?;
        topic.verify_from(0)?;
    }
    Ok(())
}

pub fn low_disk(env: &Env) -> Result<()> {
    const DISK_MIB: u64 = 40;
    let mut nodes = env.format(Shape::Combined(1), &[])?;
    let disk = Disk::mount(&nodes.node(1).data(), DISK_MIB)?;
    std::fs::remove_dir(disk.path.join("lost+found"))?;
    nodes.format_as(1, CLUSTER, &[])?;
    nodes.start_and_wait()?;
    // No retention applies, so only the lack of space can free a segment.
    let mut topic = Topic::create(&nodes, "orders", &[1], &[TIERED, ("segment.bytes", "1048576")])?;
    topic.record_bytes = 50_000;
    let free_mib = || rustix::fs::statvfs(&disk.path).map(|stats| (stats.f_bavail * stats.f_frsize) >> 20);
    while (topic.bytes_from(0) as u64) < DISK_MIB << 20 {
        topic.write(8)?;
        topic.wait_for_upload(&nodes)?;
        // The node is low on space below 16 MiB, and rejects writes below 2 MiB.
        wait_for("uploaded segments to be freed", || {
            ensure!(free_mib()? >= 12, "{} MiB are free", free_mib()?);
            Ok(())
        })?;
    }

    // A segment is read back before the next one is uploaded.
    let checked = topic.wait_for_upload(&nodes)?;
    topic.write(4)?;
    let uploaded = topic.wait_for_upload(&nodes)?;
    env.proxy.inject(Fault::Down, &[]);
    topic.write(8)?;
    client(&nodes, 1)?.set_configs(
        Resource::Broker,
        "",
        &[("ottla.disk.low.bytes", &(DISK_MIB << 20).to_string())],
    )?;
    wait_for("the uploaded segments to be freed", || {
        let start = topic.offset(EARLIEST_LOCAL)?;
        ensure!((checked..=uploaded).contains(&start), "the local log starts at {start}");
        Ok(())
    })?;
    topic.verify_from(uploaded)?;
    env.proxy.heal();
    topic.verify_from(0)?;
    nodes.stop(1)
}
