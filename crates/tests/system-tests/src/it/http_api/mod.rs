//! `http`: the HTTP API of a three-node cluster. Consecutive requests go to different nodes.

mod admin;
mod consume;
pub mod failover;
mod produce;
mod secured;

use std::cell::Cell;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::cluster::rig::wait_for;
use crate::registry::cluster::{Dev, NODES};
use crate::registry::http::{Api, Response};
use crate::server::System;
use crate::tally::Tally;

const JSON_RECORDS: &str = "Content-Type: application/vnd.kafka.json.v2+json";

pub fn run(tally: &mut Tally, _: System) {
    let settings = [
        "ottla.http.max.body.bytes=4194304",
        "ottla.http.max.consumers.per.principal=12",
        "ottla.http.cors.origins=https://shop.example",
        "auto.create.topics.enable=false",
        "group.share.record.lock.duration.ms=15000",
    ];
    match Dev::start("it-http", &settings).and_then(|dev| Ok((Nodes::of(&dev)?, dev))) {
        Ok((nodes, dev)) => {
            produce::run(tally, &nodes);
            consume::run(tally, &nodes);
            admin::run(tally, &nodes);
            tally.note("the cluster stops without a panic", dev.stop());
        }
        Err(error) => tally.note("a cluster with the HTTP API starts", Err(error)),
    }
    secured::run(tally);
}

/// The APIs of all nodes, used in turn.
struct Nodes {
    apis: [Api; 3],
    turn: Cell<usize>,
    /// The path of the cluster in v3.
    v3: String,
}

impl Nodes {
    fn of(dev: &Dev) -> Result<Nodes> {
        let apis = NODES.map(|node| dev.http(node));
        let id = apis[0].get("/v3/clusters")?["data"][0]["cluster_id"]
            .as_str()
            .context("no cluster ID")?
            .to_owned();
        Ok(Nodes { apis, turn: Cell::new(0), v3: format!("/v3/clusters/{id}") })
    }

    fn next(&self) -> Api {
        self.apis[self.turn.replace(self.turn.get() + 1) % self.apis.len()]
    }

    /// Sends a request that must get `status`.
    fn send(&self, line: &str, headers: &[&str], body: impl AsRef<[u8]>, status: u16) -> Result<Response> {
        let response = self.next().send(line, headers, body)?;
        ensure!(response.status == status, "{line} returned {response:.2000}, not {status}");
        Ok(response)
    }

    /// Like [`Nodes::send`], with JSON in both directions. Null stands for an empty body.
    fn call(&self, line: &str, body: Value, status: u16) -> Result<Value> {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let response = self.send(line, &[JSON_RECORDS], body, status)?;
        if response.body.is_empty() { Ok(Value::Null) } else { response.json() }
    }

    fn get(&self, path: &str) -> Result<Value> {
        self.call(&format!("GET {path}"), Value::Null, 200)
    }

    /// Creates a topic, and waits until every node knows it.
    fn topic(&self, name: &str, partitions: i32, configs: &[(&str, &str)]) -> Result<()> {
        let configs: Vec<Value> =
            configs.iter().map(|(name, value)| json!({"name": name, "value": value})).collect();
        let topic = json!({"topic_name": name, "partitions_count": partitions, "configs": configs});
        self.call(&format!("POST {}/topics", self.v3), topic, 201)?;
        self.apis.iter().try_for_each(|api| wait_for(name, || api.get(&format!("/topics/{name}")).map(drop)))
    }

    /// Writes JSON values to one partition.
    fn produce(
        &self,
        topic: &str,
        partition: i32,
        values: impl IntoIterator<Item = impl Into<Value>>,
    ) -> Result<()> {
        let records: Vec<Value> = values.into_iter().map(|value| json!({"value": value.into()})).collect();
        self.call(&format!("POST /topics/{topic}/partitions/{partition}"), json!({"records": records}), 200)
            .map(drop)
    }

    /// Reads a topic from its start until it has at least `count` records.
    fn read(&self, topic: &str, count: usize) -> Result<Vec<Value>> {
        wait_for(&format!("{count} records in {topic}"), || {
            let records = array(self.get(&format!("/topics/{topic}/records?timeout=0"))?)?;
            ensure!(records.len() >= count, "it has {records:?}");
            Ok(records)
        })
    }
}

fn array(value: Value) -> Result<Vec<Value>> {
    serde_json::from_value(value).context("the response is not an array")
}

/// Returns one field of each record.
fn field(records: &[Value], name: &str) -> Value {
    records.iter().map(|record| record[name].clone()).collect()
}

fn expect(found: &Value, expected: Value) -> Result<()> {
    ensure!(*found == expected, "found {found}, expected {expected}");
    Ok(())
}
