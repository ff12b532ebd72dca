//! The part `registry`: the schema registry's load time and lookups, and the cost of validation in the broker.

use std::fs::File;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use serde_json::Value;

use super::method::{self, Comparison, Options, Results, Run, Table, compare, interleave};
use super::tables::cell;
use crate::batch::signed;
use crate::cluster::rig::load::{IN_FLIGHT, Template, saturate};
use crate::cluster::rig::{Program, Rig, TIMEOUT};
use crate::frame::Bytes;
use crate::process::{KillOnDrop, scratch};
use crate::registry::cluster::rig;
use crate::registry::http::{Api, Connection};
use crate::registry::records::{self, Codec, Record};
use crate::registry::{avro, body, framed};
use crate::retry::retry;
use crate::server::{System, free_ports};

const CONNECTIONS: usize = 32;
const RUN_TIME: Duration = Duration::from_secs(1);
/// The bytes that one run of producers writes at most.
const RUN_BYTES: u64 = 400 << 20;
const VERSIONS_PER_SUBJECT: i64 = 5;
/// The variable with a shell command that runs another registry in one process, on the port `$PORT` and the broker `$BOOTSTRAP`.
const PEER: &str = "PEER_REGISTRY";

/// Runs the selected rows.
pub fn measure(options: &Options, results: &mut Results) -> Result<()> {
    options.check_rows(&["schemas", "validation", "peer"])?;
    let rounds = options.runs.unwrap_or(if options.quick { 1 } else { 5 });
    if options.selects("schemas") {
        results.row("schemas", options, || schemas(if options.quick { 10_000 } else { 100_000 }, rounds))?;
    }
    if options.selects("validation") {
        results.row("validation", options, || validation(rounds))?;
    }
    if options.selects("peer") {
        match std::env::var(PEER) {
            Ok(command) => _ = results.row("peer", options, || peer(&command, rounds))?,
            Err(_) if options.rows.is_empty() => println!("-- skipping the row peer: {PEER} is not set"),
            Err(_) => bail!("the row peer needs {PEER}, a command that runs another schema registry"),
        }
    }
    ["small", "large", "validation", "ottla", "peer"]
        .iter()
        .try_for_each(|name| scratch(&format!("bench-registry-{name}")).map(drop))
}

/// A stopped node whose `_schemas` has the ids from 1 to `count`.
struct Filled {
    rig: Rig,
    api: Api,
    count: i64,
}

impl Filled {
    fn new(name: &str, count: i64) -> Result<Filled> {
        let (mut rig, api) = rig(&format!("bench-registry-{name}"), 1)?;
        rig.start()?;
        records::create_topic(&rig)?;
        let entry = |index: i64| {
            let (subject, version) = (index / VERSIONS_PER_SUBJECT, index % VERSIONS_PER_SUBJECT + 1);
            let schema = avro(&format!("Event{subject}"), 5 + version as usize);
            records::schema_entry(&format!("events-{subject}-value"), version, index + 1, &schema)
        };
        records::append(&mut rig.node(1).client()?, (0..count).map(entry))?;
        rig.stop()?;
        Ok(Filled { rig, api, count })
    }

    fn run(&mut self) -> Result<Run> {
        let start = Instant::now();
        self.rig.start()?;
        let last =
            format!("GET /subjects/events-{}-value/versions/latest", (self.count - 1) / VERSIONS_PER_SUBJECT);
        let id = retry(TIMEOUT, 1, || self.api.once(&last, &Value::Null)?.id())?;
        let load = start.elapsed();
        ensure!(id == self.count, "the last schema has the id {id}");

        // A prime stride spreads the lookups over all ids.
        let request = |index: i64| {
            self.api.request(&format!("GET /schemas/ids/{}", index * 7919 % self.count + 1), &Value::Null)
        };
        let requests: Vec<String> = (0..self.count).map(request).collect();
        let (count, cost) = method::measure(&self.rig.pids()?, || look_up(self.api, &requests))?;
        self.rig.check()?;
        self.rig.stop()?;
        Ok(Run::default()
            .with("from the node's start to the first response", "ms", load.as_secs_f64() * 1e3)
            .with("lookups by id", "1/s", count / cost.elapsed)
            .with("lookups by id per node core", "1/s", count / cost.broker))
    }
}

/// Keeps one request in flight on each keep-alive connection, and returns the number of responses.
fn look_up(api: Api, requests: &[String]) -> Result<f64> {
    let mut connections = (0..CONNECTIONS).map(|_| Connection::open(api.port)).collect::<Result<Vec<_>>>()?;
    let (start, mut sent, mut received) = (Instant::now(), 0, 0);
    while received < sent || sent == 0 {
        let proceed = start.elapsed() < RUN_TIME;
        for connection in &mut connections {
            if sent >= CONNECTIONS {
                let response = connection.receive()?;
                ensure!(response.status == 200, "{response}");
                received += 1;
            }
            if proceed {
                connection.send(&requests[sent % requests.len()])?;
                sent += 1;
            }
        }
    }
    Ok(received as f64)
}

fn schemas(count: i64, rounds: usize) -> Result<Vec<Comparison>> {
    let mut nodes = [Filled::new("small", count / 10)?, Filled::new("large", count)?];
    let [small, large] = nodes.each_ref().map(|node| cell(node.count as f64));
    let runs = interleave(&[&small, &large], rounds, |side| nodes[side].run())?;
    let title = format!("registry, {large} schemas against {small}");
    Ok(compare(Table::Contrast, &title, [&runs[0], &runs[1]], &rounds.to_string()))
}

/// Compares registrations and lookups with another registry. Each keeps `_schemas` on an Ottla node of its own, whose CPU time
/// counts too.
fn peer(command: &str, rounds: usize) -> Result<Vec<Comparison>> {
    let (mut own, own_api) = rig("bench-registry-ottla", 1)?;
    own.start()?;
    let dir = scratch("bench-registry-peer")?;
    let mut broker = Rig::started(&Program::of(System::Ottla), &dir, 1, &[])?;
    let [port] = free_ports()?;
    let log = File::create(dir.join("peer.log"))?;
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("exec {command}")]).stdout(log.try_clone()?).stderr(log);
    shell.env("PORT", port.to_string()).env("BOOTSTRAP", format!("127.0.0.1:{}", broker.node(1).port));
    let process = KillOnDrop(shell.spawn()?);
    let sides = [(Api::on(port), vec![process.0.id(), broker.node(1).pid()?]), (own_api, own.pids()?)];
    sides.iter().try_for_each(|(api, _)| api.register("first-value", EVENT).map(drop))?;
    let mut number = 0;
    let runs = interleave(&["peer", "Ottla"], rounds, |side| {
        let (api, pids) = &sides[side];
        let (ids, writing) = method::measure(pids, || {
            let (mut connection, mut ids) = (Connection::open(api.port)?, Vec::new());
            let start = Instant::now();
            while start.elapsed() < RUN_TIME {
                number += 1;
                let line = format!("POST /subjects/events-{number}-value/versions");
                connection.send(api.request(&line, &body(&avro(&format!("Event{number}"), 10))))?;
                ids.push(connection.receive()?.id()?);
            }
            Ok(ids)
        })?;
        let request = |id: &i64| api.request(&format!("GET /schemas/ids/{id}"), &Value::Null);
        let requests: Vec<String> = ids.iter().map(request).collect();
        let (lookups, reading) = method::measure(pids, || look_up(*api, &requests))?;
        Ok(Run::default()
            .with("registrations by one client", "1/s", ids.len() as f64 / writing.elapsed)
            .with("lookups by id", "1/s", lookups / reading.elapsed)
            .with("lookups by id per core", "1/s", lookups / reading.broker))
    })?;
    own.check().and(broker.check())?;
    Ok(compare(Table::Contrast, "another registry and Ottla", [&runs[0], &runs[1]], &rounds.to_string()))
}

const EVENT: &str = r#"{"type":"record","name":"Event","fields":[{"name":"user","type":"long"},{"name":"event","type":"string"},
    {"name":"page","type":"string"},{"name":"agent","type":"string"},{"name":"status","type":"int"}]}"#;

/// Returns a record of about 100 bytes with the schema [`EVENT`].
fn event(id: i64, index: i64) -> Record {
    let string = |bytes: Bytes, text: &str| signed(bytes, text.len() as i64).raw(text.as_bytes());
    let random = index * 2_654_435_761 % (1 << 32);
    let datum =
        string(signed(Bytes::new(), random), ["view", "click", "purchase", "search"][random as usize % 4]);
    let datum = string(datum, &format!("/catalog/items/{}", random >> 12));
    let datum = string(datum, "Mozilla/5.0 (X11; Linux x86_64) Gecko/20100101 Firefox/140.0");
    (None, Some(framed(id, &signed(datum, 200).0)))
}

/// Four idempotent producers send batches of 16 KB, before compression, to four partitions.
fn validation(rounds: usize) -> Result<Vec<Comparison>> {
    const MODES: [&str; 3] = ["none", "id", "payload"];
    let (mut rig, api) = rig("bench-registry-validation", 1)?;
    rig.start()?;
    let id = api.register("events-value", EVENT)?;
    let events: Vec<Record> = (1..=145).map(|index| event(id, index)).collect();
    let mut comparisons = Vec::new();
    for (name, codec) in [("uncompressed", Codec::None), ("LZ4", Codec::Lz4)] {
        let template = Template::encode(records::batch(&events, codec)?);
        let runs = interleave(&MODES, rounds, |side| {
            rig.topic("events", 4, &[("ottla.schema.validation.value", MODES[side])])?;
            let mut producers = rig.producers("events", 4, 1, &template)?;
            // The first batches load the topic's schemas.
            saturate(&mut producers, 1, Duration::ZERO, 0)?;
            let (work, cost) =
                method::measure(&rig.pids()?, || saturate(&mut producers, IN_FLIGHT, RUN_TIME, RUN_BYTES))?;
            rig.delete_topic("events")?;
            Ok(Run::default().with_throughput("", work, cost))
        })?;
        for side in [1, 2] {
            let title = format!("produce 100 B of Avro, {name}, validation {} against none", MODES[side]);
            comparisons.extend(compare(
                Table::Contrast,
                &title,
                [&runs[0], &runs[side]],
                &rounds.to_string(),
            ));
        }
    }
    rig.check()?;
    Ok(comparisons)
}
