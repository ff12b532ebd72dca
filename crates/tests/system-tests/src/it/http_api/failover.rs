//! `http-failover`: nodes are killed behind a round-robin proxy, under producers that retry and consumers that commit.

use std::collections::BTreeSet;
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use anyhow::{Context, Result, anyhow, ensure};
use serde_json::{Value, json};

use super::{JSON_RECORDS, Nodes, array};
use crate::cluster::rig::wait_for;
use crate::registry::cluster::{Dev, NODES};
use crate::registry::http::{Api, Response};
use crate::server::System;
use crate::tally::Tally;

const PRODUCERS: u64 = 4;
const PARTITIONS: u64 = 3;
/// Each group has one owner, so that several groups have every node as theirs.
const GROUPS: [(&str, bool); 4] = [("a", true), ("b", false), ("c", true), ("d", false)];

pub fn run(tally: &mut Tally, _: System) {
    tally.check("behind a round-robin proxy, killed nodes lose no record, and write none twice", kills);
}

#[derive(Default)]
struct Progress {
    is_done: AtomicBool,
    acknowledged: Mutex<BTreeSet<u64>>,
    consumed: [Mutex<BTreeSet<u64>>; GROUPS.len()],
}

fn kills() -> Result<()> {
    let mut dev = Dev::start("it-http-failover", &[])?;
    let nodes = Nodes::of(&dev)?;
    nodes.topic("events", PARTITIONS as i32, &[])?;
    let proxy = start_proxy(nodes.apis.map(|api| api.port))?;
    let (progress, is_producing) = (Progress::default(), AtomicBool::new(true));
    // With `latest`, an owner that chose its own start would skip records.
    for (group, auto_commit) in GROUPS {
        send(
            proxy,
            &format!("POST /consumers/{group}"),
            &[],
            &json!({"name": "i", "format": "json", "auto.commit.enable": auto_commit}),
        )?;
        send(
            proxy,
            &format!("POST /consumers/{group}/instances/i/subscription"),
            &[],
            &json!({"topics": ["events"]}),
        )?;
    }
    thread::scope(|scope| {
        let (progress, is_producing) = (&progress, &is_producing);
        let producers: Vec<_> = (0..PRODUCERS)
            .map(|id| scope.spawn(move || produce(proxy, id, is_producing, progress)))
            .collect();
        let consumers: Vec<_> =
            (0..GROUPS.len()).map(|index| scope.spawn(move || consume(proxy, index, progress))).collect();
        let join = |thread: thread::ScopedJoinHandle<'_, Result<()>>| {
            thread.join().map_err(|_| anyhow!("a client panicked"))?
        };
        let faults = NODES.iter().try_for_each(|node| {
            progress.await_more()?;
            dev.run(&format!("kill {node}"))?;
            progress.await_more()?;
            dev.run("restart")?;
            wait_for("all replicas", || {
                let topics = ["events", "__ottla_http", "__consumer_offsets", "__transaction_state"];
                let states = topics.map(|topic| {
                    dev.http(*node).get(&format!("/topics/{topic}/partitions")).map(|it| it.to_string())
                });
                ensure!(
                    states.iter().all(|it| it.as_ref().is_ok_and(|it| !it.contains("\"in_sync\":false")))
                );
                Ok(())
            })
        });
        is_producing.store(false, Ordering::Relaxed);
        let produced: Vec<_> = producers.into_iter().map(join).collect();
        let caught_up = faults.and_then(|()| progress.await_consumers(&progress.acknowledged()));
        progress.is_done.store(true, Ordering::Relaxed);
        let consumed: Vec<_> = consumers.into_iter().map(join).collect();
        produced.into_iter().chain(consumed).chain([caught_up]).collect::<Result<()>>()
    })?;
    let (mut stored, acknowledged) = (read_all(proxy)?, Vec::from_iter(progress.acknowledged()));
    stored.sort_unstable();
    let twice: Vec<_> = stored.windows(2).filter(|pair| pair[0] == pair[1]).collect();
    ensure!(
        stored == acknowledged,
        "{} records are stored and {} acknowledged; twice: {twice:?}",
        stored.len(),
        acknowledged.len()
    );
    println!("      {} records", stored.len());
    dev.stop()
}

impl Progress {
    fn acknowledged(&self) -> BTreeSet<u64> {
        self.acknowledged.lock().expect("no client panics with the lock").clone()
    }

    /// Waits until more records were written, and every group has consumed them.
    fn await_more(&self) -> Result<()> {
        let before = self.acknowledged().len();
        let written = wait_for("more records", || {
            Some(self.acknowledged()).filter(|it| it.len() > before + 300).context("too few")
        })?;
        self.await_consumers(&written)
    }

    fn await_consumers(&self, written: &BTreeSet<u64>) -> Result<()> {
        self.consumed.iter().zip(GROUPS).try_for_each(|(consumed, (group, _))| {
            wait_for(&format!("group {group}"), || {
                let consumed = consumed.lock().expect("no client panics with the lock");
                let missing: Vec<_> = written.difference(&consumed).take(10).collect();
                ensure!(missing.is_empty(), "it lacks {missing:?}");
                Ok(())
            })
        })
    }
}

/// Repeats a request after a broken connection or status 503, as a client should. Any other failure is final.
fn send(proxy: Api, line: &str, headers: &[&str], body: &Value) -> Result<Response> {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let response = wait_for(line, || {
        let response = proxy.send(line, headers, &body)?;
        ensure!(response.status != 503, "{response}");
        Ok(response)
    })?;
    ensure!(response.status < 300, "{line}: {response}");
    Ok(response)
}

fn produce(proxy: Api, id: u64, is_producing: &AtomicBool, progress: &Progress) -> Result<()> {
    let request = |number: u64| {
        let first = (number * PRODUCERS + id) * PARTITIONS;
        let records: Vec<Value> = (0..PARTITIONS)
            .map(|partition| json!({"value": first + partition, "partition": partition}))
            .collect();
        send(
            proxy,
            "POST /topics/events",
            &[JSON_RECORDS, &format!("Idempotency-Key: {first}")],
            &json!({"records": records}),
        )?;
        Ok::<_, anyhow::Error>(first..first + PARTITIONS)
    };
    for number in (0..).take_while(|_| is_producing.load(Ordering::Relaxed)) {
        let values = request(number)?;
        progress.acknowledged.lock().expect("no client panics with the lock").extend(values);
        // A late retry reaches an owner that has read the key from the log.
        request(number / 2)?;
    }
    Ok(())
}

fn values(response: &Response) -> Result<Vec<u64>> {
    array(response.json()?)?
        .iter()
        .map(|record| record["value"].as_u64().context("a record has no number"))
        .collect()
}

fn consume(proxy: Api, index: usize, progress: &Progress) -> Result<()> {
    let (group, auto_commit) = GROUPS[index];
    while !progress.is_done.load(Ordering::Relaxed) {
        let values = values(&send(
            proxy,
            &format!("GET /consumers/{group}/instances/i/records?timeout=200"),
            &[],
            &Value::Null,
        )?)?;
        progress.consumed[index].lock().expect("no client panics with the lock").extend(values);
        if !auto_commit {
            send(proxy, &format!("POST /consumers/{group}/instances/i/offsets"), &[], &Value::Null)?;
        }
    }
    Ok(())
}

fn read_all(proxy: Api) -> Result<Vec<u64>> {
    let (mut all, mut cursor) = (Vec::new(), "earliest".to_owned());
    loop {
        let page = send(
            proxy,
            &format!("GET /topics/events/records?timeout=2000&offset={cursor}"),
            &[],
            &Value::Null,
        )?;
        let next = page.header("kafka-next-offset").context("no cursor")?;
        if next == cursor {
            return Ok(all);
        }
        all.extend(values(&page)?);
        next.clone_into(&mut cursor);
    }
}

/// Starts a TCP proxy that gives each connection to the next port, whether its node runs or not. It ends with the process.
fn start_proxy(ports: [u16; 3]) -> Result<Api> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let api = Api::on(listener.local_addr()?.port());
    thread::spawn(move || {
        for (client, port) in listener.incoming().flatten().zip(ports.into_iter().cycle()) {
            let Ok(node) = TcpStream::connect(("localhost", port)) else { continue };
            let ends = std::sync::Arc::new([client, node]);
            for (from, ends) in [(0, ends.clone()), (1, ends)] {
                thread::spawn(move || {
                    let _ = ends[1 - from]
                        .set_nodelay(true)
                        .and_then(|()| std::io::copy(&mut &ends[from], &mut &ends[1 - from]));
                    ends.iter().for_each(|end| drop(end.shutdown(Shutdown::Both)));
                });
            }
        }
    });
    Ok(api)
}
