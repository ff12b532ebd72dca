//! The part `http`: producing and consuming through the HTTP API, with the broker's CPU time included.

use std::fs::File;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use serde_json::json;

use super::method::{self, Comparison, Options, Results, Run, Table, compare, interleave};
use crate::cluster::rig::{Program, Rig};
use crate::process::{KillOnDrop, scratch};
use crate::registry::http::{Api, Connection};
use crate::server::{System, free_ports, resident_mib};

const RUN_TIME: Duration = Duration::from_secs(3);
const CONNECTIONS: usize = 32;
const BATCH: usize = 100;
const V2: &str = "Content-Type: application/vnd.kafka.v2+json";
/// The variable with a shell command that runs another REST proxy in one process, on the port `$PORT` and the broker `$BOOTSTRAP`.
const PEER: &str = "PEER_HTTP";

/// Runs the selected rows.
pub fn measure(options: &Options, results: &mut Results) -> Result<()> {
    options.check_rows(&["connections", "peer"])?;
    let rounds = options.runs.unwrap_or(if options.quick { 1 } else { 3 });
    if options.selects("connections") {
        results.row("connections", options, || connections(rounds))?;
    }
    if options.selects("peer") {
        match std::env::var(PEER) {
            Ok(command) => _ = results.row("peer", options, || peer(&command, rounds))?,
            Err(_) if options.rows.is_empty() => println!("-- skipping the row peer: {PEER} is not set"),
            Err(_) => bail!("the row peer needs {PEER}, a command that runs another REST proxy"),
        }
    }
    ["few", "many", "ottla", "peer"]
        .iter()
        .try_for_each(|name| scratch(&format!("bench-http-{name}")).map(drop))
}

/// One node, and the API in front of it.
struct Side {
    rig: Rig,
    api: Api,
    proxy: Option<KillOnDrop>,
    /// The memory of the node before any request.
    idle_mib: f64,
    runs: usize,
}

impl Side {
    fn start(name: &str, proxy: Option<&str>) -> Result<Side> {
        let dir = scratch(&format!("bench-http-{name}"))?;
        let mut rig = Rig::new(&Program::of(System::Ottla), &dir, 1)?;
        // The node has the first three.
        let [.., port] = free_ports::<10>()?;
        rig.nodes[0].set(
            "ottla.http.listener",
            if proxy.is_some() { "off".to_owned() } else { format!("127.0.0.1:{port}") },
        );
        rig.start()?;
        let idle_mib = resident_mib(rig.node(1).pid()?)?;
        let spawn = |command| {
            let (log, mut shell) = (File::create(dir.join("peer.log"))?, Command::new("sh"));
            shell.args(["-c", &format!("exec {command}")]).stdout(log.try_clone()?).stderr(log);
            shell.env("PORT", port.to_string()).env("BOOTSTRAP", format!("127.0.0.1:{}", rig.node(1).port));
            shell.spawn().map(KillOnDrop)
        };
        let side = Side { proxy: proxy.map(spawn).transpose()?, rig, api: Api::on(port), idle_mib, runs: 0 };
        side.api.get("/brokers").map(|_| side)
    }

    fn run(&mut self, connections: usize) -> Result<Run> {
        self.runs += 1;
        let pids: Vec<u32> =
            self.rig.pids()?.into_iter().chain(self.proxy.iter().map(|proxy| proxy.0.id())).collect();
        let [singles, batches] = ["singles", "batches"].map(|name| format!("{name}-{}", self.runs));
        [&singles, &batches].iter().try_for_each(|topic| self.rig.topic(topic, 3, &[]))?;
        let (single, single_cost) = method::measure(&pids, || self.produce(&singles, 1, connections))?;
        let (batched, batched_cost) =
            method::measure(&pids, || self.produce(&batches, BATCH, connections / 4))?;
        let (consumed, consumed_cost) = method::measure(&pids, || self.consume(&batches, batched))?;
        let memory = pids.iter().map(|pid| resident_mib(*pid)).sum::<Result<f64>>()? - self.idle_mib;
        [&singles, &batches].iter().try_for_each(|topic| self.rig.delete_topic(topic))?;
        self.rig.check()?;
        Ok(Run::default()
            .with("single records", "1/s", single as f64 / single_cost.elapsed)
            .with("single records per core", "1/s", single as f64 / single_cost.broker)
            .with("batched records per core", "1/s", batched as f64 / batched_cost.broker)
            .with("consumed records per core", "1/s", consumed as f64 / consumed_cost.broker)
            .with("memory above an idle node", "MiB", memory))
    }

    /// Keeps one request in flight on each connection, and returns the number of records. Each has 100 bytes of JSON.
    fn produce(&self, topic: &str, batch: usize, connections: usize) -> Result<usize> {
        let value = |id: usize| json!({"value": {"id": 1_000_000 + id * 7919 % 999_983, "event": "view", "page": format!("/catalog/items/{id:044}")}});
        let request = |number: usize| {
            let body =
                json!({"records": (0..batch).map(|index| value(number * batch + index)).collect::<Vec<_>>()});
            let content_type = "Content-Type: application/vnd.kafka.json.v2+json";
            self.api.raw_request(
                &format!("POST /topics/{topic}"),
                &[content_type],
                body.to_string().as_bytes(),
            )
        };
        let requests: Vec<Vec<u8>> = (0..connections).map(request).collect();
        let mut open =
            (0..connections).map(|_| Connection::open(self.api.port)).collect::<Result<Vec<_>>>()?;
        open.iter_mut().zip(&requests).try_for_each(|(connection, request)| connection.send(request))?;
        let (start, mut records) = (Instant::now(), 0);
        loop {
            let is_last = start.elapsed() > RUN_TIME;
            for (connection, request) in open.iter_mut().zip(&requests) {
                let response = connection.receive()?;
                ensure!(response.status == 200, "{response}");
                records += batch;
                if !is_last {
                    connection.send(request)?;
                }
            }
            if is_last {
                return Ok(records);
            }
        }
    }

    /// Reads a topic through an instance.
    fn consume(&self, topic: &str, count: usize) -> Result<usize> {
        let path = format!("/consumers/{topic}/instances/i");
        let partitions: Vec<_> =
            (0..3).map(|partition| json!({"topic": topic, "partition": partition})).collect();
        for (line, body) in [
            (
                format!("POST /consumers/{topic}"),
                json!({"name": "i", "format": "json", "auto.offset.reset": "earliest"}),
            ),
            (format!("POST {path}/assignments"), json!({"partitions": partitions})),
        ] {
            let response = self.api.send(&line, &[V2], body.to_string())?;
            ensure!(response.status < 300, "{line}: {response}");
        }
        let accept = "Accept: application/vnd.kafka.json.v2+json";
        let request = self.api.raw_request(
            &format!("GET {path}/records?timeout=1000&max_bytes=1000000"),
            &[accept],
            b"",
        );
        let (mut connection, mut read, mut empty) = (Connection::open(self.api.port)?, 0, 0);
        while read < count {
            connection.send(&request)?;
            let response = connection.receive()?;
            // A record and its value are one object each.
            let records = response.body.iter().filter(|byte| **byte == b'{').count() / 2;
            empty += usize::from(records == 0);
            ensure!(response.status == 200 && empty < 20, "after {read} of {count} records: {response}");
            read += records;
        }
        ensure!(read == count, "{read} records were read, but {count} written");
        self.api.send(&format!("DELETE {path}"), &[V2], "").map(|_| read)
    }
}

fn connections(rounds: usize) -> Result<Vec<Comparison>> {
    let mut sides = [Side::start("few", None)?, Side::start("many", None)?];
    let runs = interleave(&["32", "320"], rounds, |side| sides[side].run(CONNECTIONS * [1, 10][side]))?;
    Ok(compare(
        Table::Contrast,
        "HTTP API, 320 connections against 32",
        [&runs[0], &runs[1]],
        &rounds.to_string(),
    ))
}

fn peer(command: &str, rounds: usize) -> Result<Vec<Comparison>> {
    let mut sides = [Side::start("peer", Some(command))?, Side::start("ottla", None)?];
    let runs = interleave(&["peer", "Ottla"], rounds, |side| sides[side].run(CONNECTIONS))?;
    Ok(compare(Table::Contrast, "another REST proxy and Ottla", [&runs[0], &runs[1]], &rounds.to_string()))
}
