//! Producing over HTTP: each format, each failure, and retries.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::{JSON_RECORDS, Nodes, array, expect, field};
use crate::cluster::rig::{TIMEOUT, wait_for};
use crate::process::{self, scratch};
use crate::registry::http::Connection;
use crate::tally::Tally;

pub(super) fn run(tally: &mut Tally, nodes: &Nodes) {
    tally.check("any body is one record, with the key and headers of its request", || web_hook(nodes));
    tally.check("v2 stores JSON as it was sent, in the partition that Java's producer chooses", || v2(nodes));
    tally.check("Avro, Protobuf and JSON Schema records come back in Confluent's form", || schemas(nodes));
    tally.check("a request in which a record fails never gets status 200", || failures(nodes));
    tally.check("an invalid record does not fail the requests that share its batch", || neighbours(nodes));
    tally.check("an idempotency key writes a request once, whole, through any node", || idempotent(nodes));
    tally.check("v3 acknowledges each record while its request is still open", || streaming(nodes));
    tally.check("a body is limited before and after decompression", || limits(nodes));
    tally.check("a deleted topic stays deleted, and one that is created again takes records", || {
        recreated(nodes)
    });
}

fn web_hook(nodes: &Nodes) -> Result<()> {
    nodes.topic("hooks", 1, &[])?;
    let line = "POST /topics/hooks/records?key_header=X-Delivery&headers=X-Event&unknown=1";
    let headers = ["X-Delivery: 7", "x-event: push", "Kafka-Header-Trace: t", "Cookie: secret"];
    expect(&nodes.send(line, &headers, b"\xff\x00", 200)?.json()?["offset"], json!(0))?;
    nodes.send("POST /topics/hooks/records?key=a%20b", &[], "plain\ntext", 200)?;
    nodes.send("POST /topics/hooks/records", &[], "", 200)?;
    nodes.send("POST /topics/hooks/records?headers=Authorization", &["Authorization: x"], "x", 400)?;
    nodes.send("POST /topics/hooks/records?key_header=X-Missing", &[], "x", 400)?;
    let records = nodes.read("hooks", 3)?;
    expect(&field(&records, "key"), json!([7, "a b", null]))?;
    expect(&field(&records, "value"), json!(["/wA=", "plain\ntext", ""]))?;
    expect(&field(&records, "value_format"), json!(["binary", "text", "text"]))?;
    expect(
        &records[0]["headers"],
        json!([{"key": "X-Event", "name": "X-Event", "value": "cHVzaA=="}, {"key": "trace", "name": "trace", "value": "dA=="}]),
    )
}

fn v2(nodes: &Nodes) -> Result<()> {
    nodes.topic("v2", 7, &[])?;
    let value = r#"{"price":1.10,"id":123456789012345678901234567890}"#;
    let body = format!("\u{feff}{{\"records\":[{{\"value\":{value},\"partition\":1,\"timestamp\":1000}}]}}");
    nodes.send("POST /topics/v2/", &[&format!("{JSON_RECORDS}; charset=utf-8")], body, 200)?;
    let read = nodes.send("GET /topics/v2/partitions/1/records?format=json", &[], "", 200)?;
    let expected =
        format!(r#"[{{"topic":"v2","key":null,"value":{value},"partition":1,"offset":0,"timestamp":1000}}]"#);
    ensure!(read.body == expected.as_bytes(), "{read}");
    // The murmur2 of "abc" is 479470107.
    let tombstone = r#"{"records":[{"key":"YWJj","value":null}]}"#;
    let written = nodes.send(
        "POST /topics/v2",
        &["Content-Type: application/vnd.kafka.binary.v2+json"],
        tombstone,
        200,
    )?;
    let offset = json!({"partition": 479_470_107 % 7, "offset": 0, "error_code": null, "error": null});
    expect(&written.json()?, json!({"offsets": [offset], "key_schema_id": null, "value_schema_id": null}))
}

fn schemas(nodes: &Nodes) -> Result<()> {
    let avro = r#"{"type":"record","name":"A","fields":[{"name":"note","type":["null","string"]}]}"#;
    let protobuf = "syntax = \"proto3\"; message P { string sensor_type = 1; }";
    let json_schema = r#"{"type":"object","required":["id"]}"#;
    for (format, schema, sent, standard, plain) in [
        ("avro", avro, json!({"note": "x"}), json!({"note": {"string": "x"}}), json!({"note": "x"})),
        (
            "protobuf",
            protobuf,
            json!({"sensorType": "x"}),
            json!({"sensorType": "x"}),
            json!({"sensor_type": "x"}),
        ),
        ("jsonschema", json_schema, json!({"id": 1}), json!({"id": 1}), json!({"id": 1})),
    ] {
        nodes.topic(format, 1, &[])?;
        let (line, content_type) = (
            format!("POST /topics/{format}"),
            format!("Content-Type: application/vnd.kafka.{format}.v2+json"),
        );
        let send =
            |body: Value, status| nodes.send(&line, &[&content_type], body.to_string(), status)?.json();
        let id = send(json!({"value_schema": schema, "records": [{"value": sent}]}), 200)?["value_schema_id"]
            .clone();
        send(json!({"value_schema_id": id, "records": [{"value": standard}]}), 200)?;
        send(json!({"value_schema_id": id, "records": [{"value": sent}, {"value": {"other": 1}}]}), 400)?;
        expect(&send(json!({"records": [{"value": sent}]}), 422)?["error_code"], json!(42202))?;
        nodes.send(
            "POST /topics/hooks",
            &[&content_type],
            json!({"value_schema_id": id, "records": [{"value": sent}]}).to_string(),
            422,
        )?;
        let latest = nodes.call(
            &format!("POST {}/topics/{format}/records", nodes.v3),
            json!({"value": {"data": sent}}),
            200,
        )?;
        expect(&json!([latest["offset"], latest["value"]["schema_id"]]), json!([2, id]))?;
        expect(&nodes.read(format, 3)?[1]["value"], plain)?;
        expect(&nodes.get(&format!("/topics/{format}/records?format={format}"))?[0]["value"], standard)?;
    }
    Ok(())
}

fn failures(nodes: &Nodes) -> Result<()> {
    nodes.topic("strict", 2, &[("cleanup.policy", "compact"), ("max.message.bytes", "1000")])?;
    let good = json!({"key": 1, "value": 1, "partition": 0});
    for (topic, bad, code) in [
        ("missing", good.clone(), 40401),
        ("__ottla_http", good.clone(), 40002),
        ("strict", json!({"key": 1, "partition": 2}), 40402),
        ("strict", json!({"key": 1, "value": "x".repeat(1_000)}), 41301),
        ("strict", json!({"key": 1, "vlaue": 1}), 422),
    ] {
        let status = if code < 1_000 { code } else { code / 100 };
        let response =
            nodes.call(&format!("POST /topics/{topic}"), json!({"records": [good, bad]}), status)?;
        expect(&response["error_code"], json!(code))?;
    }
    expect(&nodes.get("/topics/strict/partitions/0/offsets")?["end_offset"], json!(0))?;
    // Only the broker knows that a compacted topic needs keys.
    let partly =
        nodes.call("POST /topics/strict", json!({"records": [good, {"value": 2, "partition": 1}]}), 422)?;
    expect(&field(&array(partly["offsets"].clone())?, "offset"), json!([0, null]))?;
    let keyless = json!({"value": {"type": "JSON", "data": 1}});
    nodes.call(&format!("POST {}/topics/strict/records", nodes.v3), keyless, 422)?;
    let keyed = |key: Value| {
        json!({"partition_id": 1, "key": {"type": "JSON", "data": key}, "value": {"type": "JSON", "data": 1}})
            .to_string()
    };
    let lines = nodes.send(
        &format!("POST {}/topics/strict/records", nodes.v3),
        &[],
        [json!(1), Value::Null, json!(3)].map(keyed).concat(),
        422,
    )?;
    let lines: Vec<Value> =
        serde_json::Deserializer::from_slice(&lines.body).into_iter().collect::<Result<_, _>>()?;
    expect(&field(&lines, "offset"), json!([0, null, 1]))?;
    nodes
        .send("POST /topics/strict", &["Content-Type: application/json"], r#"{"records":[{"key":1}]}"#, 415)
        .map(drop)
}

fn neighbours(nodes: &Nodes) -> Result<()> {
    nodes.topic("shared", 1, &[("cleanup.policy", "compact")])?;
    let api = nodes.next();
    let mut connections = (0..40).map(|_| Connection::open(api.port)).collect::<Result<Vec<_>>>()?;
    for (index, connection) in connections.iter_mut().enumerate() {
        let query = if index % 4 == 1 { String::new() } else { format!("?key={index}") };
        connection.send(api.raw_request(&format!("POST /topics/shared/records{query}"), &[], b"1"))?;
    }
    for (index, connection) in connections.iter_mut().enumerate() {
        let response = connection.receive()?;
        ensure!(response.status == if index % 4 == 1 { 422 } else { 200 }, "request {index}: {response}");
    }
    expect(&nodes.get("/topics/shared/partitions/0/offsets")?["end_offset"], json!(30))
}

fn idempotent(nodes: &Nodes) -> Result<()> {
    nodes.topic("once", 2, &[("cleanup.policy", "compact")])?;
    let send = |key: &str, second: Value, status| {
        let body = json!({"records": [{"key": key, "value": 1, "partition": 0}, second]});
        nodes.send(
            "POST /topics/once",
            &[JSON_RECORDS, &format!("Idempotency-Key: {key}")],
            body.to_string(),
            status,
        )
    };
    let second = |value: i32| json!({"key": "second", "value": value, "partition": 1});
    let first = send("a", second(2), 200)?;
    for _ in 0..3 {
        let again = send("a", second(2), 200)?;
        ensure!(again.body == first.body && again.header("idempotent-replayed") == Some("true"), "{again}");
    }
    expect(&send("a", second(3), 422)?.json()?["error_code"], json!(42211))?;
    // A request that has failed has written nothing, so its key is free.
    send("b", json!({"value": 9, "partition": 1}), 422)?;
    send("b", second(4), 200)?;
    for _ in 0..2 {
        nodes.send(
            "POST /topics/once/partitions/1/records?key=c&idempotency_header=X-Id",
            &["X-Id: c"],
            "5",
            200,
        )?;
    }
    let mut values: Vec<_> = nodes.read("once", 5)?.iter().map(|record| record["value"].as_i64()).collect();
    values.sort_unstable();
    expect(&json!(values), json!([1, 1, 2, 4, 5]))
}

fn streaming(nodes: &Nodes) -> Result<()> {
    nodes.topic("stream", 1, &[])?;
    let mut connection = Connection::open(nodes.next().port)?;
    let chunk = |text: &str| format!("{:x}\r\n{text}\r\n", text.len());
    connection.send(format!(
        "POST {}/topics/stream/records HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n",
        nodes.v3
    ))?;
    connection.send(chunk(r#"{"value":{"type":"STRING","data":"}a"}} {"value":{"ty"#))?;
    ensure!(connection.receive_head()?.status == 200);
    let mut answer = |text: &str| {
        if !text.is_empty() {
            connection.send(chunk(text))?;
        }
        Ok::<Value, anyhow::Error>(serde_json::from_slice(
            &connection.receive_chunk()?.context("the response has ended")?,
        )?)
    };
    expect(&answer("")?["value"], json!({"type": "STRING", "size": 2}))?;
    expect(&answer(r#"pe":"BINARY","data":"!"}}"#)?["error_code"], json!(400))?;
    let timed = answer(r#"{"timestamp":"2026-01-02T03:04:05Z","headers":[{"name":"h","value":"dA=="}]}"#)?;
    expect(&json!([timed["offset"], timed["timestamp"]]), json!([1, "2026-01-02T03:04:05Z"]))?;
    expect(&answer("nonsense")?["error_code"], json!(400))?;
    ensure!(connection.receive_chunk()?.is_none(), "a syntax error does not end the stream");
    let batch = json!({"entries": [{"id": "x", "value": {"type": "JSON", "data": 1}}]});
    let written = nodes.call(&format!("POST {}/topics/stream/records:batch", nodes.v3), batch, 207)?;
    expect(&json!([written["successes"][0]["id"], written["successes"][0]["offset"]]), json!(["x", 2]))
}

fn limits(nodes: &Nodes) -> Result<()> {
    nodes.topic("large", 1, &[])?;
    let file = scratch("it-http-gzip")?.join("body");
    let gzip = |bytes: usize| {
        std::fs::write(&file, "x".repeat(bytes))?;
        process::checked(Command::new("gzip").arg("-f").arg(&file), TIMEOUT)?;
        Ok::<_, anyhow::Error>(std::fs::read(file.with_extension("gz"))?)
    };
    let line = "POST /topics/large/records";
    nodes.send(line, &["Content-Encoding: gzip"], gzip(500_000)?, 200)?;
    ensure!(nodes.read("large", 1)?[0]["value"].as_str().map(str::len) == Some(500_000));
    ensure!(
        nodes
            .send(line, &["Content-Encoding: gzip"], gzip(5 << 20)?, 413)?
            .to_string()
            .contains("after decompression")
    );
    nodes.send(line, &["Content-Encoding: gzip"], "plain", 400)?;
    nodes.send(
        "POST /topics/large",
        &[JSON_RECORDS],
        format!("{{\"records\":[{}{{}}]}}", "{},".repeat(100_000)),
        422,
    )?;
    let schema = json!({"type": "record", "name": "D", "fields": [{"name": "d", "type": "string", "default": "x".repeat(100_000)}]});
    let defaults = json!({"value_schema": schema.to_string(), "records": vec![json!({"value": {}}); 50]});
    nodes.send(
        "POST /topics/large",
        &["Content-Type: application/vnd.kafka.avro.v2+json"],
        defaults.to_string(),
        413,
    )?;
    let mut connection = Connection::open(nodes.next().port)?;
    connection.send(format!("{line} HTTP/1.1\r\nHost: x\r\nContent-Length: 5000000\r\n\r\n"))?;
    let response = connection.receive()?;
    ensure!(
        response.status == 413 && response.to_string().contains("ottla.http.max.body.bytes"),
        "{response}"
    );
    Ok(())
}

fn recreated(nodes: &Nodes) -> Result<()> {
    nodes.topic("again", 5, &[])?;
    let write = |status| {
        (0..3).try_for_each(|_| nodes.send("POST /topics/again/records", &[], "1", status).map(drop))
    };
    let write_once = |status| nodes.send("POST /topics/again/records", &["Idempotency-Key: z"], "1", status);
    write_once(200)?;
    nodes.send("POST /topics/again/records?idempotency_hedaer=X-Id", &[], "1", 400)?;
    write(200)?;
    nodes.call(&format!("DELETE {}/topics/again", nodes.v3), Value::Null, 204)?;
    wait_for("the deletion", || {
        (0..3).try_for_each(|_| nodes.call("GET /topics/again", Value::Null, 404).map(drop))
    })?;
    write(404)?;
    nodes.topic("again", 1, &[])?;
    write(200)?;
    write_once(200)?;
    expect(&field(&nodes.read("again", 4)?, "offset"), json!([0, 1, 2, 3]))
}
