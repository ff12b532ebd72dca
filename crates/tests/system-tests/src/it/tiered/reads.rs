//! Reads of remote data: lookups, transactions, gaps, a slow store, and the limits of a fetch.

use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};

use super::cluster::{Env, client, let_tasks_run, metric};
use super::topic::{
    OFFLOAD, OFFSET_OUT_OF_RANGE, SEGMENT_BATCHES, SEGMENT_RECORDS, SMALL_SEGMENTS, TIERED, Topic,
};
use crate::batch::{Batch, keyed_record};
use crate::client::Layout;
use crate::client::partition::{EARLIEST_LOCAL, LATEST_TIERED, ReadOptions};
use crate::cluster::rig::load::plain_batch;
use crate::cluster::rig::{TIMEOUT, wait_for};
use crate::store::Fault;

/// A broker that checks a remote segment reads one index, and this range of the records.
const FIRST_BYTE: &str = "bytes=0-0";

/// Returns the requests for records, without those of checks.
fn record_reads(env: &Env) -> Vec<String> {
    let mut requests = env.proxy.requests(&["GET ", ".log"]);
    requests.retain(|request| !request.contains(FIRST_BYTE));
    requests
}

pub fn by_offset_and_time(env: &Env) -> Result<()> {
    let nodes = env.node(&[])?;
    let topic = Topic::offloaded(&nodes, "orders", 4)?;
    topic.verify_lookups()?;
    topic.expect_offset(0, 0)?;
    topic.expect_offset(topic.time + 1, -1)?;
    topic.verify_from(0)?;
    ensure!(record_reads(env).len() >= 4, "not every segment came from the store");
    topic.expect_no_records(topic.end() + 1, OFFSET_OUT_OF_RANGE)
}

pub fn read_committed(env: &Env) -> Result<()> {
    let nodes = env.node(&[])?;
    let mut topic = Topic::offloaded(&nodes, "orders", 1)?;
    topic.transaction(true, |_| Ok(()))?;
    topic.transaction(false, |_| Ok(()))?;
    topic.transaction(false, |topic| {
        topic.transaction(true, |topic| topic.write(2 * SEGMENT_BATCHES))?;
        let_tasks_run(&nodes, "witness")?;
        topic.expect_offset(LATEST_TIERED, SEGMENT_RECORDS - 1)
    })?;
    // This transaction's records become remote, while its marker stays local.
    let last = topic.transaction(false, |topic| topic.write(SEGMENT_BATCHES + 2))?;
    ensure!(topic.wait_for_offload(&nodes)? > last, "the last transaction is still local");
    topic.verify_committed(&nodes)?;
    topic.verify_from(0)
}

pub fn late_abort(env: &Env) -> Result<()> {
    const SEGMENTS: usize = 60;
    let nodes = env.node(&[])?;
    let mut topic = Topic::create(&nodes, "orders", &[1], &[TIERED, OFFLOAD, SMALL_SEGMENTS])?;
    let first = topic.transaction(false, |topic| {
        topic.write(2 * SEGMENT_BATCHES)?;
        topic.transaction(false, |_| Ok(()))?;
        topic.write(SEGMENTS * SEGMENT_BATCHES)
    })?;
    topic.write(SEGMENT_BATCHES)?;
    topic.wait_for_offload(&nodes)?;
    let data = topic
        .fetch_records(ReadOptions { committed: true, partition_bytes: 1, ..ReadOptions::DEFAULT }, first)?;
    ensure!(data.aborted == [first], "the first batch came with the aborted transactions {:?}", data.aborted);
    let checks = env.proxy.requests(&["GET ", ".log", FIRST_BYTE]).len();
    let indexes = env.proxy.requests(&["GET ", ".indexes"]).len().saturating_sub(checks);
    ensure!(
        indexes < SEGMENTS / 2,
        "{indexes} indexes were read, although only two segments have an abort marker"
    );
    topic.verify_committed(&nodes)
}

pub fn slow_store(env: &Env) -> Result<()> {
    let nodes = env.node(&[])?;
    let topic = Topic::offloaded(&nodes, "orders", 2)?;
    env.proxy.inject(Fault::Latency(Duration::from_secs(2)), &[]);
    // Each fetch waits 500 ms, and then its connection is closed.
    topic.verify_from(0)?;
    let requests = record_reads(env);
    let distinct = BTreeSet::from_iter(&requests).len();
    ensure!(distinct > 0 && distinct == requests.len(), "a read was started again: {requests:#?}");
    Ok(())
}

pub fn cold_partitions(env: &Env) -> Result<()> {
    const CACHE_BYTES: u32 = 32 << 20;
    let nodes = env.node(&[("ottla.tiered.cache.bytes", &CACHE_BYTES.to_string())])?;
    let (mut client, partitions) = (client(&nodes, 1)?, Vec::from_iter(0..100));
    client.create_topic("wide", Layout::Spread(100, 1), &[TIERED, OFFLOAD, ("segment.bytes", "1048576")])?;
    wait_for("the partitions", || client.latest_offsets("wide", &partitions))?;
    // Each segment holds one batch. Together, the remote ones are twice as large as the cache.
    let batch = plain_batch(1, 700_000).bytes();
    for partition in partitions.repeat(2) {
        client.produce("wide", &[partition], &batch)?;
    }
    for partition in &partitions {
        wait_for(&format!("the upload of partition {partition}"), || {
            ensure!(client.list_offset("wide", *partition, EARLIEST_LOCAL)? == 1, "it is still local");
            Ok(())
        })?;
    }
    let limited = ReadOptions { max_bytes: 3 << 20, ..ReadOptions::DEFAULT };
    for (options, most) in [(limited, 4), (ReadOptions { partition_bytes: 1000, ..limited }, 1)] {
        let mut unread: Vec<(i32, i64)> = partitions.iter().map(|partition| (*partition, 0)).collect();
        let mut progress = Instant::now();
        while !unread.is_empty() {
            ensure!(progress.elapsed() < TIMEOUT, "{} partitions are never served", unread.len());
            let before = unread.len();
            for data in client.read_partitions(options, "wide", &unread)? {
                ensure!(data.error == 0, "partition {}: error {}", data.partition, data.error);
                if let Some((base, _, bytes)) = data.batches().first() {
                    ensure!(
                        *base == 0 && bytes[16..] == batch[16..],
                        "partition {}: a wrong batch",
                        data.partition
                    );
                    unread.retain(|(partition, _)| *partition != data.partition);
                    progress = Instant::now();
                }
            }
            let (served, cached) = (before - unread.len(), metric(&nodes, "ottla_tier_cache_bytes")?);
            ensure!(served <= most, "a response has {served} batches, but its limits allow {most}");
            ensure!(cached <= f64::from(CACHE_BYTES), "the cache holds {cached} bytes");
        }
    }
    wait_for("one response for several remote partitions", || {
        let response = client.read_partitions(limited, "wide", &[(0, 0), (1, 0), (2, 0)])?;
        ensure!(response.iter().all(|data| !data.batches().is_empty()), "a partition has no records");
        Ok(())
    })
}

pub fn gaps(env: &Env) -> Result<()> {
    // One word for each segment. Compaction removes each `x`, because `X` has the same key.
    const LAYOUT: &str = "abcdxx xxefgx xxxxxx hxixjx Xklmno p";
    let nodes = env.node(&[("log.cleaner.backoff.ms", "100")])?;
    let mut topic = Topic::create(&nodes, "table", &[1], &[SMALL_SEGMENTS])?;
    for key in LAYOUT.bytes().filter(|key| *key != b' ') {
        let offset =
            topic.append(Batch::of(keyed_record(&[key.to_ascii_lowercase()], &[key; 10_000]), 1), None)?;
        if key == b'x' {
            topic.written.remove(&offset);
        }
    }
    topic.set(&[("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0.01")])?;
    wait_for("compaction", || topic.verify_from(0))?;
    topic.set(&[("cleanup.policy", "delete")])?;
    topic.set(&[TIERED, OFFLOAD])?;
    topic.wait_for_offload(&nodes)?;
    (0..topic.end()).try_for_each(|offset| topic.verify_from(offset))?;
    topic.verify_lookups()
}

pub fn moving_bound(env: &Env) -> Result<()> {
    let nodes =
        env.node(&[("log.retention.check.interval.ms", "10"), ("log.segment.delete.delay.ms", "0")])?;
    let mut topic = Topic::offloaded(&nodes, "orders", 1)?;
    let reader = Topic::named(&nodes, "orders");
    thread::scope(|scope| {
        let writer = scope.spawn(|| {
            (0..30).try_for_each(|_| {
                topic.write(SEGMENT_BATCHES)?;
                topic.wait_for_offload(&nodes).map(drop)
            })
        });
        while !writer.is_finished() {
            let bound = reader.offset(EARLIEST_LOCAL)?;
            for offset in [bound, bound - 1, bound] {
                let (base, next, _) = reader.fetch_records(ReadOptions::DEFAULT, offset)?.batches()[0];
                ensure!((base..next).contains(&offset), "a read of offset {offset} began at {base}");
            }
        }
        writer.join().map_err(|_| anyhow!("the writer panicked"))?
    })?;
    topic.verify_from(0)
}

pub fn largest_timestamp(env: &Env) -> Result<()> {
    const MAX_TIMESTAMP: i64 = -3;
    let nodes = env.node(&[])?;
    let mut topic = Topic::filled(&nodes, "orders", 1)?;
    // The second segment has the two largest timestamps, in its second and fourth batch.
    let time = topic.time;
    for ahead in [9000, 0, 5000, 0] {
        topic.time = time + ahead;
        topic.write(1)?;
    }
    topic.write(2 * SEGMENT_BATCHES)?;
    topic.wait_for_offload(&nodes)?;
    topic.expect_offset(MAX_TIMESTAMP, SEGMENT_RECORDS + 10)?;
    topic.retry("DeleteRecords", |leader, name| leader.delete_records(name, SEGMENT_RECORDS + 20))?;
    topic.expect_offset(MAX_TIMESTAMP, SEGMENT_RECORDS + 30)?;
    topic.time = time + 5000;
    topic.write(1)?;
    topic.expect_offset(MAX_TIMESTAMP, SEGMENT_RECORDS + 30)?;
    topic.write(1)?;
    topic.expect_offset(MAX_TIMESTAMP, topic.end() - 10)
}
