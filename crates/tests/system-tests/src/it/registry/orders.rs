//! Runs `programs/registry/orders.py`, which uses confluent-kafka's serializers for all three formats.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::client::Layout;
use crate::clients::python;
use crate::cluster::rig::wait_for;
use crate::it::ops;
use crate::machine::Need;
use crate::process;
use crate::programs::Program;
use crate::registry::cluster::Dev;
use crate::registry::{TOPIC, avro};

/// The program's topics, with their formats.
pub const TOPICS: [(&str, &str); 3] =
    [("orders-avro", "AVRO"), ("orders-protobuf", "PROTOBUF"), ("orders-json", "JSON")];

/// Returns the path of a file in `programs/registry`.
pub fn source(name: &str) -> PathBuf {
    process::root().join("crates/tests/system-tests/programs/registry").join(name)
}

pub fn command(bootstrap: &str, url: &str) -> Result<Command> {
    let mut command = Command::new(python::newest_environment(&Need::Python.require()?)?);
    command.arg("-B").arg(source("orders.py")).args([bootstrap, url]).env("NO_PROXY", "*");
    Ok(command)
}

/// The program uses only node 1's registry, and retries nothing but what the client does by default.
pub fn through_a_kill(dev: &mut Dev) -> Result<()> {
    let victim = lead_elsewhere(dev)?;
    for (topic, _) in TOPICS {
        dev.client(1)?.create_topic(topic, Layout::On(&[victim, 5 - victim, 1]), &[])?;
    }
    let mut program = Program::start(&dev.dir, "orders", command(dev.bootstrap(), &dev.api(1).url())?)?;
    await_round(&mut program, 2)?;
    ensure!(dev.schemas_in_sync()?.leader == victim, "node {victim} no longer leads {TOPIC}");
    dev.run(&format!("kill {victim}"))?;
    // The round after the current one begins after the kill.
    let current = program.output().lines().count() + 1;
    await_round(&mut program, current + 2)?;
    let rounds = program.end(false)?.lines().count();
    TOPICS.iter().try_for_each(|(topic, format)| decoded_by_console(dev, topic, format, rounds))
}

/// Makes sure that a node other than 1 leads the registry's topic, and returns it.
fn lead_elsewhere(dev: &Dev) -> Result<i32> {
    dev.api(1).register("first-value", &avro("First", 0))?;
    let mut client = dev.client(1)?;
    if dev.schemas_in_sync()?.leader == 1 {
        client.reassign(TOPIC, &[2, 3])?;
        wait_for("node 1 to leave the ISR", || {
            ensure!(!client.partition(TOPIC, 0)?.isr.contains(&1), "it is still there");
            Ok(())
        })?;
        client.reassign(TOPIC, &[2, 3, 1])?;
    }
    Ok(dev.schemas_in_sync()?.leader)
}

fn await_round(program: &mut Program, round: usize) -> Result<()> {
    // The outer error is retried, the inner one is final.
    wait_for(&format!("round {round} of orders.py"), || {
        let state = program.works();
        ensure!(state.is_err() || program.output().lines().count() >= round, "it has not ended");
        Ok(state)
    })?
}

/// Checks the newest records of a topic in node 1's console, which has no setting for the registry.
fn decoded_by_console(dev: &Dev, topic: &str, format: &str, rounds: usize) -> Result<()> {
    let port = dev.port(1, "operations_port")?;
    let request = format!(
        "POST /api/topics/{topic}/records/read HTTP/1.1\r\nHost: localhost:{port}\r\nConnection: close\r\n\
         X-Ottla-Console: 1\r\nContent-Type: application/json\r\nContent-Length: 11\r\n\r\n{{\"limit\":3}}"
    );
    let response = ops::send(port, &request)?;
    ensure!(response.status == 200, "the console returned {}: {}", response.status, response.body);
    let page: Value = serde_json::from_str(&response.body)?;
    let records = page["records"].as_array().filter(|records| records.len() == 3);
    for (index, record) in records.with_context(|| format!("not three records: {page}"))?.iter().enumerate() {
        let decoded = &record["value"]["decoded"];
        let text = decoded["json"].as_str().with_context(|| format!("{topic} is not decoded: {record}"))?;
        let order: Value = serde_json::from_str(text)?;
        ensure!(
            decoded["format"] == format && order["customer"] == json!({"name": "Ada"}),
            "{topic}: {decoded}"
        );
        let is_last = order["id"] == format!("order-{rounds}") && order[format!("note{rounds}")] == "fragile";
        ensure!(index > 0 || is_last, "the newest record of {topic} is not that of round {rounds}: {order}");
    }
    Ok(())
}
