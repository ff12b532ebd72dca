//! The part `growth`: costs of one Ottla node at the usual size and at ten times that. Each cost is per unit of
//! work, so a ratio of 1 means that it grows no faster than the work.

mod operations;

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::method::{self, Options, Results, Run, Table, compare, interleave};
use super::tables::cell;
use crate::batch::Batch;
use crate::client::{Client, Fetch, produce_request};
use crate::cluster::rig::load::plain_batch;
use crate::cluster::rig::{Program, Rig, allow_open_files, host, wait_for};
use crate::process::scratch;
use crate::server::{System, private_mib};

const TOPIC: &str = "growth";
const MICROS: &str = "µs";

/// Measures a new node, which is not started yet, at the given size.
type Row = fn(&mut Rig, usize) -> Result<Run>;

/// Each row with the noun that it counts and its usual size.
const ROWS: &[(&str, &str, usize, Row)] = &[
    ("partitions", "partitions", 300, partitions),
    ("segments", "segments", 300, segments),
    ("connections", "connections", 500, connections),
    ("groups", "groups", 2000, groups),
    ("acls", "ACLs", 1000, acls),
    ("requests", "MB in a request", 4, requests),
    ("waiters", "fetches waiting on one partition", 200, waiters),
    ("sessions", "fetch sessions in a full cache", 1000, sessions),
];

/// Runs the selected rows.
pub fn measure(options: &Options, results: &mut Results) -> Result<()> {
    options.check_rows(&ROWS.iter().map(|(name, ..)| *name).chain(["operations"]).collect::<Vec<_>>())?;
    allow_open_files(8192)?;
    let rounds = options.runs.unwrap_or(if options.quick { 1 } else { 3 });
    println!("-- growth: {rounds} runs of each size, each on a new node");
    for (name, noun, usual, row) in ROWS.iter().filter(|(name, ..)| options.selects(name)) {
        results.row(name, options, || {
            let sizes = [*usual, usual * 10];
            let [small, large] = sizes.map(|size| cell(size as f64));
            let runs = interleave(&[&small, &large], rounds, |side| {
                let dir = scratch("bench-growth")?;
                host::sync(&dir)?;
                let mut rig = Rig::new(&Program::of(System::Ottla), &dir, 1)?;
                let run = row(&mut rig, sizes[side]);
                rig.check().and(run)
            })?;
            Ok(compare(
                Table::Growth,
                &format!("{small} and {large} {noun}"),
                [&runs[0], &runs[1]],
                &rounds.to_string(),
            ))
        })?;
    }
    if options.selects("operations") {
        results
            .row("operations", options, || operations::measure(if options.quick { 100 } else { 1_000 }))?;
    }
    scratch("bench-growth").map(drop)
}

/// Starts the node and creates the topic.
fn start(rig: &mut Rig, partitions: usize, configs: &[(&str, &str)]) -> Result<Client> {
    rig.start()?;
    rig.topic(TOPIC, partitions as i32, configs)?;
    rig.node(1).client()
}

/// Runs `work` once, and returns the node's CPU time in microseconds divided by `units`.
fn cpu_once(rig: &Rig, units: usize, work: impl FnOnce() -> Result<()>) -> Result<f64> {
    Ok(method::measure(&rig.pids()?, work)?.1.broker * 1e6 / units as f64)
}

/// Repeats `work`, which does `units` each time, and returns the node's CPU microseconds per unit. The first
/// repetition is not measured.
fn cpu(rig: &Rig, units: usize, mut work: impl FnMut() -> Result<()>) -> Result<f64> {
    work()?;
    let (start, mut count) = (Instant::now(), 0);
    let total = cpu_once(rig, units, || {
        while count < 3 || start.elapsed() < Duration::from_millis(300) {
            work()?;
            count += 1;
        }
        Ok(())
    })?;
    Ok(total / f64::from(count))
}

/// Kills the node and returns the microseconds from its start until it serves the topic, divided by `units`.
fn restart(rig: &mut Rig, partitions: usize, units: usize) -> Result<f64> {
    rig.kill();
    let start = Instant::now();
    rig.start()?;
    rig.wait_for_topic(TOPIC, partitions as i32)?;
    Ok(start.elapsed().as_secs_f64() * 1e6 / units as f64)
}

fn partitions(rig: &mut Rig, count: usize) -> Result<Run> {
    rig.start()?;
    let (mut client, all) = (rig.node(1).client()?, Vec::from_iter(0..count as i32));
    let (batch, offsets) =
        (plain_batch(10, 100).bytes(), Vec::from_iter(all.iter().map(|index| (*index, 0))));
    let produce = produce_request(TOPIC, &all, &batch, -1);
    // A partition's files are created by its first append at the latest.
    let create = cpu_once(rig, count, || {
        rig.topic(TOPIC, count as i32, &[])?;
        client.exchange(&produce)?.produced().map(drop)
    })?;
    let append = cpu(rig, count, || client.exchange(&produce)?.produced().map(drop))?;
    // The same bytes of each partition at both sizes, however many were appended.
    let fetch = Fetch { partition_bytes: 4 * batch.len() as i32, ..Fetch::NOW }.request(TOPIC, &offsets);
    let fetch = cpu(rig, count, || client.exchange(&fetch)?.fetched().map(drop))?;
    let delete = cpu_once(rig, count, || rig.delete_topic(TOPIC))?;
    // Likewise, every log is recovered with the same contents.
    rig.topic(TOPIC, count as i32, &[])?;
    client.exchange(&produce)?.produced()?;
    Ok(Run::default()
        .with("CPU to create the topic and append once, per partition", MICROS, create)
        .with("CPU per appended batch", MICROS, append)
        .with("CPU per fetched partition", MICROS, fetch)
        .with("CPU to delete the topic, per partition", MICROS, delete)
        .with("restart after kill -9, per partition", MICROS, restart(rig, count, count)?))
}

fn segments(rig: &mut Rig, count: usize) -> Result<Run> {
    let mut client = start(rig, 1, &[("segment.ms", "1000")])?;
    let template = plain_batch(1, 100);
    let roll = cpu_once(rig, count, || {
        (0..count as i64).try_for_each(|index| {
            // Each batch is 2 s younger than the last, so it starts a new segment.
            let time = template.time - (count as i64 - index) * 2000;
            let batch = Batch { time, records: template.records.clone(), ..template };
            client.produce(TOPIC, &[0], &batch.bytes()).map(drop)
        })
    })?;
    let (fetch, mut offset) = (Fetch { partition_bytes: 1, ..Fetch::NOW }, 0);
    let fetch = cpu(rig, 1, || {
        offset = (offset + 7919) % count as i64;
        client.fetch(fetch, TOPIC, &[(0, offset)]).map(drop)
    })?;
    Ok(Run::default()
        .with("CPU per roll", MICROS, roll)
        .with("CPU per fetch from any segment", MICROS, fetch)
        .with("restart after kill -9, per segment", MICROS, restart(rig, 1, count)?))
}

fn connections(rig: &mut Rig, count: usize) -> Result<Run> {
    start(rig, 1, &[])?;
    let (node, mut clients) = (rig.node(1), Vec::new());
    let before = private_mib(node.pid()?)?;
    let accept = cpu_once(rig, count, || {
        (0..count).try_for_each(|index| {
            clients.push(node.client()?);
            clients[index].api_versions()
        })
    })?;
    let memory = (private_mib(node.pid()?)? - before) * 1024.0 / count as f64;
    let produce = produce_request(TOPIC, &[0], &plain_batch(1, 100).bytes(), -1);
    let request =
        cpu(rig, count, || clients.iter_mut().try_for_each(|c| c.exchange(&produce)?.produced().map(drop)))?;
    Ok(Run::default()
        .with("CPU per new connection", MICROS, accept)
        .with("memory per connection", "KiB", memory)
        .with("CPU per Produce request", MICROS, request))
}

fn groups(rig: &mut Rig, count: usize) -> Result<Run> {
    const DELETED: usize = 10;
    let mut client = start(rig, 1, &[])?;
    for index in 0..count {
        let group = format!("group-{index}");
        wait_for("the group coordinator", || {
            client.commit(&group, TOPIC, 0).inspect_err(|_| drop(client.find_coordinator(&group)))
        })?;
    }
    let mut index = 0;
    let commit = cpu(rig, 1, || {
        index = (index + 7919) % count;
        client.commit(&format!("group-{index}"), TOPIC, 1)
    })?;
    let list = cpu(rig, count, || {
        ensure!(client.count_groups()? == count, "ListGroups does not list {count} groups");
        Ok(())
    })?;
    let names: Vec<String> = (0..DELETED).map(|index| format!("unread{index}")).collect();
    names.iter().try_for_each(|name| rig.topic(name, 1, &[]))?;
    let delete = cpu_once(rig, DELETED, || names.iter().try_for_each(|name| rig.delete_topic(name)))?;
    Ok(Run::default()
        .with("CPU per OffsetCommit", MICROS, commit)
        .with("CPU of ListGroups, per group", MICROS, list)
        .with("CPU to delete a topic that no group reads", MICROS, delete))
}

fn acls(rig: &mut Rig, count: usize) -> Result<Run> {
    const CHANGES: usize = 50;
    rig.nodes[0].set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    // The client is no super user, so each of its requests is looked up in the ACLs.
    rig.nodes[0].set("allow.everyone.if.no.acl.found", true);
    let mut client = start(rig, 1, &[])?;
    (0..count).step_by(500).try_for_each(|from| client.create_acls(from..count.min(from + 500)))?;
    let produce = produce_request(TOPIC, &[0], &plain_batch(1, 100).bytes(), -1);
    let request = cpu(rig, 1, || client.exchange(&produce)?.produced().map(drop))?;
    let change = cpu_once(rig, CHANGES, || {
        (count..count + CHANGES).try_for_each(|number| {
            client.create_acls(number..number + 1)?;
            client.exchange(&produce)?.produced().map(drop)
        })
    })?;
    Ok(Run::default().with("CPU per Produce request", MICROS, request).with("CPU per change", MICROS, change))
}

/// Requests with a batch of 500 kB for each of several partitions. Both sizes write 400 MB to 80 partitions.
fn requests(rig: &mut Rig, megabytes: usize) -> Result<Run> {
    const PARTITIONS: i32 = 80;
    const PASSES: usize = 10;
    let mut client = start(rig, PARTITIONS as usize, &[])?;
    let (batch, all) = (plain_batch(500, 990).bytes(), Vec::from_iter(0..PARTITIONS));
    let requests =
        Vec::from_iter(all.chunks(megabytes * 2).map(|some| produce_request(TOPIC, some, &batch, -1)));
    let mut pass = || requests.iter().try_for_each(|request| client.exchange(request)?.produced().map(drop));
    pass()?;
    let cost = cpu_once(rig, PASSES * all.len() / 2, || (0..PASSES).try_for_each(|_| pass()))?;
    Ok(Run::default().with("CPU per MB", MICROS, cost))
}

fn waiters(rig: &mut Rig, count: usize) -> Result<Run> {
    let mut producer = start(rig, 1, &[])?;
    let connect = |_| rig.node(1).client().and_then(|mut client| client.api_versions().map(|()| client));
    let mut consumers = (0..count).map(connect).collect::<Result<Vec<_>>>()?;
    let (batch, mut offset) = (plain_batch(1, 100).bytes(), 0);
    let cost = cpu(rig, count, || {
        let fetch = Fetch { wait_ms: 60_000, ..Fetch::NOW }.request(TOPIC, &[(0, offset)]);
        consumers.iter_mut().try_for_each(|consumer| consumer.send(&fetch))?;
        // Let the fetches begin to wait.
        thread::sleep(Duration::from_micros(50 * count as u64));
        offset = producer.produce(TOPIC, &[0], &batch)? + 1;
        consumers.iter_mut().try_for_each(|consumer| {
            let (_, fetched) = consumer.receive()?.fetched()?;
            ensure!(
                fetched.first().and_then(|f| f.next_offset()) == Some(offset),
                "a waiter missed the record"
            );
            Ok(())
        })
    })?;
    Ok(Run::default().with("CPU per fetch", MICROS, cost))
}

fn sessions(rig: &mut Rig, slots: usize) -> Result<Run> {
    rig.nodes[0].set("max.incremental.fetch.session.cache.slots", slots);
    let mut client = start(rig, 1, &[])?;
    let fetch = Fetch { session: true, ..Fetch::NOW }.request(TOPIC, &[(0, 0)]);
    let mut session = || Ok(client.exchange(&fetch)?.fetched()?.0);
    let granted = (0..slots * 2).map(|_| session()).collect::<Result<Vec<i32>>>()?;
    let granted = granted.iter().filter(|id| **id != 0).count();
    ensure!(granted > slots / 2, "only {granted} sessions were created for {slots} slots");
    Ok(Run::default().with(
        "CPU per fetch that requests a session",
        MICROS,
        cpu(rig, 1, || session().map(drop))?,
    ))
}
