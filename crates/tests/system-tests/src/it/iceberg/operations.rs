//! What happens to a table when its store fails, and when an operator changes it.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::{catalog, ottla, status};
use crate::cluster::rig::wait_for;
use crate::process;
use crate::registry::cluster::Dev;
use crate::server::binary;
use crate::table_readers::{LIMIT, program};
use crate::tally::Tally;

pub(super) fn run(tally: &mut Tally, dev: &mut Dev) {
    tally.check("Protobuf and JSON Schema give typed columns, and a bad record a dead letter", || {
        formats(dev)
    });
    tally.check("Debezium's events give the current rows", || debezium(dev));
    tally.check("retention waits for a table that fails, and a deletion is a gap", || retention(dev));
    tally.check("compaction that overtakes a table is a gap, and earlier compaction is none", || {
        compaction(dev)
    });
    tally.check("a new table has the records that only the tier still has", || tiered(dev));
    tally.check("a check finds a changed file, and a drop builds the table again", || damage(dev));
    tally.check("a table continues if its state does not start at offset 0", || later_start(dev));
}

/// A replica that loses its checkpoints after compaction starts at its first record.
fn later_start(dev: &mut Dev) -> Result<()> {
    let before = status(dev, "flush", "ledger")?;
    (1..=3).try_for_each(|id| dev.run(&format!("kill {id}")))?;
    for id in 1..=3 {
        let data = dev.dir.join(format!("ottla-data/node-{id}/data"));
        let has_records = |partition: &i32| {
            let first = data.join(format!("__ottla_tables-{partition}/{:020}.log", 0));
            fs::metadata(first).is_ok_and(|it| it.len() > 0)
        };
        let lines: Vec<_> =
            (0..16).filter(has_records).map(|it| format!("__ottla_tables {it} 1\n")).collect();
        ensure!(!lines.is_empty(), "{} has no state of tables", data.display());
        fs::write(
            data.join("log-start-offset-checkpoint"),
            format!("0\n{}\n{}", lines.len(), lines.concat()),
        )?;
    }
    dev.run("restart")?;
    let after = wait_for("the table", || status(dev, "flush", "ledger"))?;
    ensure!(after["id"] == before["id"] && after["rows"] == before["rows"], "{before} became {after}");
    Ok(())
}

fn post(dev: &Dev, path: &str, format: &str, body: impl AsRef<[u8]>) -> Result<()> {
    let content_type = format!("Content-Type: application/vnd.kafka.{format}.v2+json");
    let response = dev.http(1).send(&format!("POST /topics/{path}"), &[&content_type], body)?;
    ensure!(response.status == 200, "POST {path} returned {response:.500}");
    Ok(())
}

/// Flushes a table, and returns the result of a query without its header.
fn query(dev: &Dev, topic: &str, sql: &str) -> Result<String> {
    status(dev, "flush", topic)?;
    let sql = format!(
        "ATTACH '' AS o (TYPE iceberg, ENDPOINT '{}', AUTHORIZATION_TYPE 'none'); {sql}",
        catalog(dev)
    );
    let output = process::checked(program("readers.py")?.args(["-csv", "-c", &sql]), LIMIT)?;
    Ok(output.lines().skip(1).collect::<Vec<_>>().join("; "))
}

fn formats(dev: &Dev) -> Result<()> {
    ottla(
        dev,
        "topic create mixed -p 1 -c ottla.iceberg.mode=append -c ottla.iceberg.partition.by=bucket(4,id),region",
    )?;
    let proto = r#"syntax = "proto3"; import "google/protobuf/timestamp.proto";
        message M { int32 id = 1; string region = 2; uint64 big = 3; google.protobuf.Timestamp seen = 4; map<string, sint32> tags = 5; M next = 6; }"#;
    let value = json!({"id": 7, "region": "a/b", "big": u64::MAX.to_string(), "seen": "2030-01-31T12:00:00Z", "tags": {"x": -2}, "next": {"id": 1}});
    post(
        dev,
        "mixed",
        "protobuf",
        json!({"value_schema": proto, "records": [{"value": value}, {"value": {}}]}).to_string(),
    )?;
    let found = query(
        dev,
        "mixed",
        "SELECT big, epoch(seen), tags['x'], next FROM o.kafka.mixed WHERE id = 7 AND region = 'a/b'",
    )?;
    ensure!(
        found == r#"18446744073709551615,1896091200.0,-2,{"id":1,"region":"","big":"0","tags":{}}"#,
        "{found}"
    );

    ottla(dev, "topic create plain -p 1 -c ottla.iceberg.mode=auto")?;
    let schema = json!({"type": "object", "properties": {"n": {"type": "integer"}, "born": {"type": "string", "format": "date"}}});
    post(
        dev,
        "plain",
        "jsonschema",
        json!({"value_schema": schema.to_string(), "records": [{"value": {"n": 1, "born": "2030-01-31"}}]})
            .to_string(),
    )?;
    post(dev, "plain/records", "json", r#"{"n": 2, "more": true}"#)?;
    post(dev, "plain/records", "json", r#"{"n": "three"}"#)?;
    let sql = "SELECT n, born::text, _additional FROM o.kafka.plain UNION ALL SELECT _kafka_offset + 1, _kafka_error, NULL FROM o.dead_letters.plain ORDER BY 1";
    let found = query(dev, "plain", sql)?;
    ensure!(
        found.starts_with(r#"1,2030-01-31,None; 2,None,{"more":true}; 3,it does not match JSON schema"#),
        "{found}"
    );
    // The row without a schema ID keeps `more` among its additional properties.
    let later = json!({"type": "object", "properties": {"more": {"type": "boolean"}}});
    dev.api(1)
        .send("PUT /config/plain-value", &["Content-Type: application/json"], r#"{"compatibility": "NONE"}"#)?
        .ok()?;
    post(
        dev,
        "plain",
        "jsonschema",
        json!({"value_schema": later.to_string(), "records": [{"value": {}}]}).to_string(),
    )?;
    ["mixed", "plain"].iter().try_for_each(|topic| status(dev, "check", topic).map(drop))
}

fn debezium(dev: &Dev) -> Result<()> {
    ottla(dev, "topic create changes -c ottla.iceberg.mode=auto")?;
    let row = json!({"type": "record", "name": "Value", "fields": [{"name": "id", "type": "int"}, {"name": "name", "type": "string"}]});
    let fields = [
        ("before", json!(["null", row])),
        ("after", json!(["null", "Value"])),
        ("source", json!("string")),
        ("op", json!("string")),
    ];
    let schema = json!({"type": "record", "name": "Envelope", "fields": fields.map(|(name, ty)| json!({"name": name, "type": ty}))});
    for (id, op, name) in
        [(1, "r", Some("ann")), (2, "c", Some("bob")), (1, "u", Some("amy")), (2, "d", None)]
    {
        let value = json!({"before": null, "after": name.map(|name| json!({"id": id, "name": name})), "source": "db", "op": op});
        let body = json!({"key_schema": "\"int\"", "value_schema": schema.to_string(), "records": [{"key": id, "value": value}]});
        post(dev, "changes", "avro", body.to_string())?;
        status(dev, "flush", "changes")?;
    }
    let found = query(dev, "changes", "SELECT id, name FROM o.kafka.changes")?;
    ensure!(found == "1,amy", "{found}");
    status(dev, "check", "changes").map(drop)
}

/// Returns the folder of a table's data files.
fn data_folder(status: &Value) -> Result<PathBuf> {
    let metadata = status["metadata_location"]
        .as_str()
        .and_then(|url| url.strip_prefix("file://"))
        .context("it has no metadata")?;
    Ok(Path::new(metadata).ancestors().nth(2).context("it has no folder")?.join("data"))
}

fn retention(dev: &Dev) -> Result<()> {
    ottla(dev, "topic create brief -p 1 -c ottla.iceberg.mode=auto -c retention.ms=1 -c segment.ms=1")?;
    // A file in the place of the folder makes every upload fail.
    let folder = data_folder(&status(dev, "flush", "brief")?)?;
    fs::write(&folder, "")?;
    (0..6).try_for_each(|number| post(dev, "brief/records", "json", number.to_string()))?;
    let start = || {
        Ok::<_, anyhow::Error>(
            dev.http(1).get("/topics/brief/partitions/0/offsets")?["beginning_offset"].clone(),
        )
    };
    wait_for("the failure", || {
        status(dev, "describe", "brief")?["problem"].as_str().map(drop).context("it has no problem")
    })?;
    sleep(Duration::from_secs(2));
    ensure!(start()? == 0, "retention has not waited");
    let file = dev.dir.join("deletion.json");
    fs::write(
        &file,
        json!({"version": 1, "partitions": [{"topic": "brief", "partition": 0, "offset": 2}]}).to_string(),
    )?;
    process::checked(
        Command::new(binary())
            .args(["kafka-delete-records", "--bootstrap-server", dev.bootstrap(), "--offset-json-file"])
            .arg(file),
        LIMIT,
    )?;
    fs::remove_file(folder)?;
    let flushed = status(dev, "flush", "brief")?;
    ensure!(flushed["rows"] == 4 && flushed["gaps"] == 1, "{flushed}");
    let health = ottla(dev, "status").unwrap_or_else(|error| error.to_string());
    ensure!(health.contains("the offsets 0 to 1 of brief-0 were deleted"), "{health}");
    wait_for("retention", || (start()? == 6).then_some(()).context("the records are kept"))
}

fn compaction(dev: &Dev) -> Result<()> {
    let settings =
        "-c cleanup.policy=compact -c segment.ms=1 -c min.cleanable.dirty.ratio=0 -c delete.retention.ms=1";
    for mode in ["append", "upsert"] {
        let topic = format!("overtaken-{mode}");
        let write = |value: &str| {
            sleep(Duration::from_millis(5));
            post(dev, &topic, "json", json!({"records": [{"key": "k", "value": value}]}).to_string())
        };
        let write_and_compact = |value: &str| {
            write(value)?;
            wait_for("compaction", || {
                write("later")?;
                let records = dev.http(1).get(&format!("/topics/{topic}/records"))?.to_string();
                ensure!(records.contains("later") && !records.contains(value), "{records:.500}");
                Ok(())
            })
        };
        let stop = || {
            ottla(dev, &format!("topic set {topic} ottla.iceberg.mode=none"))?;
            wait_for("the stop", || {
                (status(dev, "describe", &topic)?["is_stopped"] == true).then_some(()).context("it runs")
            })
        };
        let start_and_count_gaps = || {
            ottla(dev, &format!("topic set {topic} ottla.iceberg.mode={mode}"))?;
            wait_for("a flush", || Ok(status(dev, "flush", &topic)?["gaps"].clone()))
        };
        ottla(dev, &format!("topic create {topic} -p 1 {settings}"))?;
        write_and_compact("older")?;
        ensure!(start_and_count_gaps()? == 0, "a new {mode} table has a gap");
        stop()?;
        write("kept")?;
        ensure!(start_and_count_gaps()? == 0, "an {mode} table has a gap, although it has every record");
        stop()?;
        write_and_compact("missed")?;
        ensure!(start_and_count_gaps()? == 1, "{}", status(dev, "describe", &topic)?);
    }
    Ok(())
}

fn tiered(dev: &Dev) -> Result<()> {
    ottla(
        dev,
        "topic create cold -p 1 -c remote.storage.enable=true -c local.retention.ms=1 -c segment.ms=1",
    )?;
    (1..=6).try_for_each(|number| post(dev, "cold/records", "json", number.to_string()))?;
    wait_for("the deletion of local segments", || {
        let start = ottla(
            dev,
            &format!(
                "kafka-get-offsets --bootstrap-server {} --topic cold --time earliest-local",
                dev.bootstrap()
            ),
        )?;
        ensure!(start.trim().strip_prefix("cold:0:").context("no offset")?.parse::<i64>()? >= 3, "{start}");
        Ok(())
    })?;
    ottla(dev, "topic set cold ottla.iceberg.mode=auto")?;
    let found = query(dev, "cold", "SELECT count(*), sum(_kafka_value::int) FROM o.kafka.cold")?;
    ensure!(found == "6,21", "{found}");
    status(dev, "check", "cold").map(drop)
}

fn damage(dev: &Dev) -> Result<()> {
    let mut files = Vec::new();
    for (topic, value) in [("left", "1"), ("right", "2")] {
        // Retention would delete this old record before the table is built again.
        ottla(dev, &format!("topic create {topic} -p 1 -c ottla.iceberg.mode=auto -c retention.ms=-1"))?;
        post(dev, topic, "json", format!(r#"{{"records": [{{"value": {value}, "timestamp": 1000}}]}}"#))?;
        files.push(
            fs::read_dir(data_folder(&status(dev, "flush", topic)?)?)?
                .next()
                .context("it has no file")??
                .path(),
        );
    }
    fs::copy(&files[1], &files[0])?;
    let error = ottla(dev, "table check left").err().context("the check has passed")?;
    ensure!(format!("{error:#}").contains("differs from the topic"), "{error:#}");
    ottla(dev, "table drop left --yes")?;
    ensure!(status(dev, "flush", "left")?["rows"] == 1 && files[0].exists());
    status(dev, "check", "left").map(drop)
}
