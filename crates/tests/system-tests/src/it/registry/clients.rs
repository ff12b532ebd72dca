//! `registry-clients`: the registry's clients for JavaScript, Go and Java. Their topics validate payloads, so the broker
//! decodes what each serializer writes.

use std::process::Command;

use anyhow::{Result, ensure};

use super::orders::{self, source};
use crate::clients::go;
use crate::cluster::rig::TIMEOUT;
use crate::machine::Need;
use crate::programs::Java;
use crate::registry::cluster::rig;
use crate::server::System;
use crate::tally::Tally;
use crate::{install, peers, process};

pub const NEEDS: &[Need] = &[Need::Python, Need::Node, Need::NewerGo, Need::Jdk, Need::Maven];

const TOPICS: [&str; 5] = ["parcels-avro", "parcels-protobuf", "parcels-json", "tickets", "readings"];

pub fn run(tally: &mut Tally, _: System) {
    let ended = all(tally);
    tally.note("registry-clients: the node keeps running, without a panic", ended);
}

fn all(tally: &mut Tally) -> Result<()> {
    let (mut rig, api) = rig("registry-clients", 1)?;
    rig.start()?;
    for topic in orders::TOPICS.map(|(topic, _)| topic).iter().chain(&TOPICS) {
        rig.topic(topic, 1, &[("ottla.schema.validation.value", "payload")])?;
    }
    api.get("/subjects")?;
    let (bootstrap, url) = (format!("127.0.0.1:{}", rig.node(1).port), api.url());
    // The other clients read its records.
    process::checked(&mut orders::command(&bootstrap, &url)?, TIMEOUT)?;
    tally.check(
        "Confluent's JavaScript client: three formats with references, Python's records, GUIDs, metadata",
        || {
            let packages = install::npm_packages("node-registry", &source("node/package.json"))?;
            let mut node = Command::new(Need::Node.require()?);
            node.arg(source("node/parcels.js")).args([&bootstrap, &url]);
            node.env("NODE_PATH", packages.join("node_modules")).env("KAFKAJS_NO_PARTITIONER_WARNING", "1");
            passes(&mut node, 9)
        },
    );
    tally.check("franz-go's sr: its Serde, references, compatibility, deletion, modes and contexts", || {
        passes(Command::new(go::program(&source("go"), "registry-franz")?).args([&bootstrap, &url]), 6)
    });
    tally.check("Confluent's Java client and Flink's Avro serializer, with Python's records", || {
        let java = Java::with(peers::registry_client_jars()?, "registry/java", "Readings")?;
        passes(&mut java.command(&bootstrap, &[&url]), 4)
    });
    rig.check()
}

/// Runs a program that must print `ok NAME` for each of its steps.
fn passes(command: &mut Command, steps: usize) -> Result<()> {
    let output = process::capture(command.env("NO_PROXY", "*"), TIMEOUT)?;
    let passed = output.stdout.lines().filter(|line| line.starts_with("ok ")).count();
    ensure!(
        output.status.success() && passed == steps,
        "{passed} of {steps} steps passed ({}){}",
        output.status,
        output.tail()
    );
    Ok(())
}
