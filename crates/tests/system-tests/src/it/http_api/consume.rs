//! Consuming over HTTP: instances, reads without one, server-sent events and queues.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::{Nodes, array, expect, field};
use crate::cluster::rig::wait_for;
use crate::registry::http::Connection;
use crate::tally::Tally;

pub(super) fn run(tally: &mut Tally, nodes: &Nodes) {
    tally.check("an instance subscribes, reads and commits through any node", || subscribed(nodes));
    tally.check("a record that cannot be decoded is named, and nothing is skipped", || undecodable(nodes));
    tally.check("records that a client did not wait for are returned again", || abandoned(nodes));
    tally.check("two instances share a topic, and get each record once", || shared(nodes));
    tally.check("a read follows its cursor, and starts at an offset or a time", || cursor(nodes));
    tally.check("server-sent events resume on another node", || events(nodes));
    tally.check("a queue delivers what was released again, and nothing else", || queue(nodes));
    tally.check("a queue does not deliver the records of a request that failed", || aborted(nodes));
    tally.check("an instance reads a topic that was created again from its start", || recreated(nodes));
    tally.check("a principal's instances are limited, and a deleted one is free at once", || limited(nodes));
}

/// Creates an instance in the JSON format, and returns its path.
fn instance(nodes: &Nodes, group: &str, name: &str, reset: &str) -> Result<String> {
    let settings =
        json!({"name": name, "format": "json", "auto.offset.reset": reset, "auto.commit.enable": "false"});
    let path = format!("/consumers/{group}/instances/{name}");
    let created = nodes.call(&format!("POST /consumers/{group}"), settings, 200)?;
    ensure!(
        created["base_uri"]
            .as_str()
            .is_some_and(|uri| uri.starts_with("http://localhost:") && uri.ends_with(&path)),
        "{created}"
    );
    Ok(path)
}

fn subscribe(nodes: &Nodes, topic: &str, name: &str, reset: &str) -> Result<String> {
    let path = instance(nodes, topic, name, reset)?;
    nodes.call(&format!("POST {path}/subscription"), json!({"topics": [topic]}), 204).map(|_| path)
}

/// Returns the values of the next read that has records.
fn values(nodes: &Nodes, path: &str, query: &str) -> Result<Value> {
    Ok(field(&array(nodes.get(&format!("{path}/records?timeout=20000{query}"))?)?, "value"))
}

fn subscribed(nodes: &Nodes) -> Result<()> {
    nodes.topic("orders", 1, &[])?;
    nodes.produce("orders", 0, [0])?;
    let path = subscribe(nodes, "orders", "a", "latest")?;
    let partitions = json!({"partitions": [{"topic": "orders", "partition": 0}]});
    let committed = || {
        Ok::<_, anyhow::Error>(
            nodes.call(&format!("GET {path}/offsets"), partitions.clone(), 200)?["offsets"][0]["offset"]
                .clone(),
        )
    };
    // Another owner would start here too.
    expect(&committed()?, json!(1))?;
    nodes.produce("orders", 0, [1, 2, 3])?;
    expect(&values(nodes, &path, "&max_bytes=1")?, json!([1]))?;
    nodes.call(&format!("POST {path}/offsets"), Value::Null, 200)?;
    expect(&committed()?, json!(2))?;
    expect(&values(nodes, &path, "")?, json!([2, 3]))?;
    let at = |offset: i64| json!({"offsets": [{"topic": "orders", "partition": 0, "offset": offset}]});
    nodes.call(&format!("POST {path}/offsets"), at(2), 200)?;
    expect(&committed()?, json!(3))?;
    nodes.call(&format!("POST {path}/positions"), at(2), 204)?;
    expect(&values(nodes, &path, "")?, json!([2, 3]))?;
    expect(&nodes.get(&format!("{path}/assignments"))?, partitions.clone())?;
    nodes.call(&format!("POST {path}/assignments"), partitions.clone(), 409)?;
    nodes.call("POST /consumers/orders", json!({"name": "a"}), 409)?;
    nodes.send(&format!("GET {path}/records"), &["Accept: application/vnd.kafka.binary.v2+json"], "", 406)?;
    let lag = nodes.get(&format!("{}/consumer-groups/orders/lag-summary", nodes.v3))?;
    expect(&lag["total_lag"], json!(1))?;
    nodes.call(&format!("DELETE {path}"), Value::Null, 204)?;
    expect(&nodes.call(&format!("GET {path}/records"), Value::Null, 404)?["error_code"], json!(40403))?;
    expect(&nodes.get(&format!("{}/consumer-groups/orders", nodes.v3))?["state"], json!("EMPTY"))
}

fn undecodable(nodes: &Nodes) -> Result<()> {
    nodes.topic("mixed", 1, &[])?;
    let texts = json!({"records": [{"value": "1"}, {"value": "not JSON"}, {"value": "3"}]});
    nodes.send(
        "POST /topics/mixed",
        &["Content-Type: application/vnd.kafka.text.v2+json"],
        texts.to_string(),
        200,
    )?;
    let path = subscribe(nodes, "mixed", "a", "earliest")?;
    expect(&values(nodes, &path, "")?, json!([1]))?;
    for _ in 0..2 {
        let error = nodes.call(&format!("GET {path}/records?timeout=20000"), Value::Null, 408)?;
        ensure!(error["message"].as_str().is_some_and(|it| it.contains("offset 1 of mixed-0")), "{error}");
    }
    nodes.call(&format!("POST {path}/offsets"), json!({}), 200)?;
    expect(
        &nodes.get(&format!("{}/consumer-groups/mixed/lags", nodes.v3))?["data"][0]["current_offset"],
        json!(1),
    )?;
    nodes.call(
        &format!("POST {path}/positions"),
        json!({"offsets": [{"topic": "mixed", "partition": 0, "offset": 2}]}),
        204,
    )?;
    expect(&values(nodes, &path, "")?, json!([3]))?;
    nodes.call(&format!("DELETE {path}"), Value::Null, 204).map(drop)
}

fn abandoned(nodes: &Nodes) -> Result<()> {
    nodes.topic("abandoned", 1, &[])?;
    let path = subscribe(nodes, "abandoned", "a", "earliest")?;
    // One of the nodes is the owner, and two forward.
    for (value, api) in nodes.apis.iter().enumerate() {
        let mut connection = Connection::open(api.port)?;
        connection.send(api.raw_request(&format!("GET {path}/records?timeout=20000"), &[], b""))?;
        nodes.get("/topics/abandoned/records?offset=latest&timeout=0")?;
        drop(connection);
        api.get("/brokers")?;
        nodes.produce("abandoned", 0, [value])?;
        expect(&values(nodes, &path, "")?, json!([value]))?;
    }
    nodes.call(&format!("DELETE {path}"), Value::Null, 204).map(drop)
}

fn shared(nodes: &Nodes) -> Result<()> {
    nodes.topic("halves", 4, &[])?;
    let paths = [subscribe(nodes, "halves", "a", "earliest")?, subscribe(nodes, "halves", "b", "earliest")?];
    (0..4).try_for_each(|partition| nodes.produce("halves", partition, [partition]))?;
    let mut seen = [Vec::new(), Vec::new()];
    wait_for("all records", || {
        for (path, seen) in paths.iter().zip(&mut seen) {
            seen.extend(
                array(nodes.get(&format!("{path}/records?timeout=100"))?)?
                    .iter()
                    .map(|it| it["value"].as_i64()),
            );
        }
        ensure!(seen.concat().len() >= 4, "{seen:?}");
        Ok(())
    })?;
    let mut all = seen.concat();
    all.sort_unstable();
    ensure!(seen[0].len() == 2 && all == [0, 1, 2, 3].map(Some), "{seen:?}");
    paths.iter().try_for_each(|path| nodes.call(&format!("DELETE {path}"), Value::Null, 204).map(drop))
}

fn cursor(nodes: &Nodes) -> Result<()> {
    nodes.topic("pages", 2, &[("retention.ms", "-1")])?;
    let records: Vec<Value> =
        (0..10).map(|it| json!({"value": it, "partition": it % 2, "timestamp": 1_000 * it})).collect();
    nodes.call("POST /topics/pages", json!({"records": records}), 200)?;
    let (mut cursor, mut seen) = ("earliest".to_owned(), Vec::new());
    while seen.len() < 10 {
        let page = nodes.send(
            &format!("GET /topics/pages/records?limit=3&timeout=20000&offset={cursor}"),
            &[],
            "",
            200,
        )?;
        cursor = page.header("kafka-next-offset").context("no cursor")?.to_owned();
        let records = array(page.json()?)?;
        ensure!((1..=3).contains(&records.len()), "{page}");
        seen.extend(records.iter().map(|it| it["value"].as_i64()));
    }
    seen.sort_unstable();
    ensure!(cursor == "5,5" && seen == (0..10).map(Some).collect::<Vec<_>>(), "{cursor} {seen:?}");
    let read = |query: &str| {
        Ok::<_, anyhow::Error>(field(
            &array(nodes.get(&format!("/topics/pages/partitions/1/records?timeout=20000&{query}"))?)?,
            "value",
        ))
    };
    expect(&read("offset=3")?, json!([7, 9]))?;
    expect(&read("time=1970-01-01T00:00:04Z")?, json!([5, 7, 9]))?;
    nodes.call("GET /topics/pages/partitions/1/records?offset=6&timeout=20000", Value::Null, 416)?;
    nodes.call("GET /topics/pages/records?ofset=1", Value::Null, 400).map(drop)
}

fn events(nodes: &Nodes) -> Result<()> {
    nodes.topic("live", 2, &[])?;
    nodes.produce("live", 0, ["old"])?;
    let open = |extra: &[&str]| {
        let api = nodes.next();
        let (mut connection, headers) =
            (Connection::open(api.port)?, [&["Accept: text/event-stream"], extra].concat());
        connection.send(api.raw_request("GET /topics/live/records?offset=latest", &headers, b""))?;
        ensure!(connection.receive_head()?.header("content-type") == Some("text/event-stream"));
        Ok(connection)
    };
    let next = |connection: &mut Connection| {
        Ok::<_, anyhow::Error>(String::from_utf8(
            connection.receive_chunk()?.context("the stream has ended")?,
        )?)
    };
    let mut first = open(&[])?;
    ensure!(next(&mut first)?.contains("id: 1,0\n"));
    nodes.send("POST /topics/live/partitions/1/records", &[], "{\"two\":\n\"lines\"}", 200)?;
    let event = next(&mut first)?;
    let data: Value = serde_json::from_str(event.strip_prefix("id: 1,1\ndata: ").context(event.clone())?)?;
    ensure!(event.lines().count() == 3 && data["value"] == json!({"two": "lines"}), "{event}");
    drop(first);
    nodes.produce("live", 0, ["missed"])?;
    let mut second = open(&["Last-Event-ID: 1,1"])?;
    let resumed = next(&mut second).and_then(|_| next(&mut second))?;
    ensure!(resumed.starts_with("id: 2,1\n") && resumed.contains("missed"), "{resumed}");
    Ok(())
}

fn queue(nodes: &Nodes) -> Result<()> {
    nodes.topic("jobs", 3, &[])?;
    let receive = |query: &str| {
        array(nodes.call(&format!("POST /queues/workers/topics/jobs/receive?{query}"), Value::Null, 200)?)
    };
    let acknowledge = |records: Value, status| {
        nodes.call("POST /queues/workers/topics/jobs/acknowledge", json!({"records": records}), status)
    };
    ensure!(receive("timeout=0")?.is_empty());
    (0..3).try_for_each(|partition| nodes.produce("jobs", partition, [2 * partition, 2 * partition + 1]))?;
    let mut held = Vec::new();
    while held.len() < 6 {
        let records = receive("max_records=1&timeout=20000")?;
        ensure!(records.len() == 1 && records[0]["delivery_count"] == 1, "{records:?} after {held:?}");
        held.extend(records);
    }
    held.reverse();
    for record in &mut held {
        record["action"] = json!(
            ["release", "reject", "accept"][record["value"].as_u64().context("no value")?.min(2) as usize]
        );
    }
    acknowledge(json!(held), 204)?;
    acknowledge(json!([{"partition": 2, "offset": 1_000, "action": "accept"}]), 409)?;
    let again = receive("timeout=20000")?;
    expect(&json!([field(&again, "value"), field(&again, "delivery_count")]), json!([[0], [2]]))?;
    acknowledge(json!([{"partition": 0, "offset": 0, "action": "reject", "delivery_count": 1}]), 409)?;
    acknowledge(json!([{"partition": 0, "offset": 0, "action": "accept"}]), 204)?;
    acknowledge(json!([{"partition": 0, "offset": 0, "action": "release"}]), 409)?;
    ensure!(receive("timeout=300")?.is_empty());
    nodes.call("POST /queues/workers/topics/missing/receive", Value::Null, 404).map(drop)
}

fn aborted(nodes: &Nodes) -> Result<()> {
    nodes.topic("charges", 2, &[("cleanup.policy", "compact")])?;
    let receive = |timeout| {
        nodes.call(&format!("POST /queues/tills/topics/charges/receive?timeout={timeout}"), Value::Null, 200)
    };
    receive(0)?;
    let headers = ["Content-Type: application/vnd.kafka.json.v2+json", "Idempotency-Key: once"];
    let first = |value| json!({"key": "a", "value": value, "partition": 0});
    let half_valid = json!({"records": [first("refused"), {"value": "no key", "partition": 1}]});
    nodes.send("POST /topics/charges", &headers, half_valid.to_string(), 422)?;
    // The marker of the aborted transaction does not end the wait.
    let start = Instant::now();
    expect(&receive(1_500)?, json!([]))?;
    ensure!(start.elapsed() >= Duration::from_millis(1_500), "an empty response after {:?}", start.elapsed());
    nodes.send("POST /topics/charges", &headers, json!({"records": [first("paid")]}).to_string(), 200)?;
    expect(&field(&array(receive(20_000)?)?, "value"), json!(["paid"]))
}

fn recreated(nodes: &Nodes) -> Result<()> {
    nodes.topic("renewed", 1, &[])?;
    nodes.produce("renewed", 0, [0, 1, 2])?;
    let path = subscribe(nodes, "renewed", "one", "earliest")?;
    expect(&values(nodes, &path, "")?, json!([0, 1, 2]))?;
    nodes.call(&format!("DELETE {}/topics/renewed", nodes.v3), Value::Null, 204)?;
    wait_for("the deletion", || {
        (0..3).try_for_each(|_| nodes.call("GET /topics/renewed", Value::Null, 404).map(drop))
    })?;
    nodes.topic("renewed", 1, &[])?;
    nodes.produce("renewed", 0, [5, 6, 7, 8, 9])?;
    expect(&values(nodes, &path, "")?, json!([5, 6, 7, 8, 9]))?;
    nodes.call(&format!("DELETE {path}"), Value::Null, 204).map(drop)
}

fn limited(nodes: &Nodes) -> Result<()> {
    let mut paths = Vec::new();
    let refusal = loop {
        match instance(nodes, "many", &format!("i{}", paths.len()), "latest") {
            Ok(path) if paths.len() < 12 => paths.push(path),
            other => break format!("{other:?}"),
        }
    };
    ensure!(
        refusal.contains("429") && refusal.contains("ottla.http.max.consumers.per.principal"),
        "{refusal}"
    );
    nodes.call(&format!("DELETE {}", paths[0]), Value::Null, 204)?;
    instance(nodes, "many", "i0", "latest")?;
    paths.iter().try_for_each(|path| nodes.call(&format!("DELETE {path}"), Value::Null, 204).map(drop))
}
