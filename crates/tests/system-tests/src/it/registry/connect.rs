//! `registry-connect`: Kafka Connect with Confluent's converters for Avro, Protobuf and JSON Schema.
//!
//! The converters derive their schemas from a connector's, and register them again whenever a worker starts. In each
//! check, a standalone worker runs the connectors of `Changes.java`: the source reads change events from one file, and
//! the sink must write the same events to another. The topic validates payloads, so the broker decodes them too.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};

use crate::cluster::rig::{Rig, TIMEOUT, wait_for};
use crate::it::Background;
use crate::machine::Need;
use crate::peers;
use crate::process::{self, scratch};
use crate::programs::Java;
use crate::registry::cluster::rig;
use crate::registry::http::Api;
use crate::server::{System, free_ports};
use crate::tally::Tally;

pub const NEEDS: &[Need] = &[Need::Jdk, Need::Maven];

struct Converter {
    name: &'static str,
    package: &'static str,
    /// The settings that differ from their defaults.
    settings: &'static [&'static str],
}

const CONVERTERS: [Converter; 3] = [
    Converter { name: "AvroConverter", package: "avro", settings: &[] },
    // By default, a null comes back as zero or an empty string.
    Converter { name: "ProtobufConverter", package: "protobuf", settings: &["optional.for.nullables=true"] },
    // A new property is backward compatible only if the earlier object was closed.
    Converter {
        name: "JsonSchemaConverter",
        package: "json",
        settings: &["object.additional.properties=false"],
    },
];

/// Debezium names a table's schemas after its topic, which starts with a prefix that the user chooses.
const NAMESPACES: [&str; 2] = ["shop.public.orders", "my-db.public.orders"];

pub fn run(tally: &mut Tally, _: System) {
    let ended = all(tally);
    tally.note("registry-connect: the converters are installed, and the node runs without a panic", ended);
}

fn all(tally: &mut Tally) -> Result<()> {
    let converters = peers::converter_jars()?;
    let class_path = Java::with(peers::program_jars()?, "registry/connect", "Changes")?.class_path();
    let (mut rig, registry) = rig("registry-connect", 1)?;
    rig.start()?;
    registry.get("/subjects")?;
    // Each entry of `plugin.path` holds a directory for each plug-in.
    let plugins = scratch("registry-connect-plugins")?;
    std::os::unix::fs::symlink(converters, plugins.join("converters"))?;
    let setup = Setup { rig: &rig, registry, class_path, plugins };
    for converter in &CONVERTERS {
        for namespace in NAMESPACES {
            let name = format!(
                "{}, {namespace}.Envelope: the sink reads two versions, and a restart registers no third",
                converter.name
            );
            tally.check(&name, || evolve_and_restart(Pipeline::new(&setup, converter, namespace)?));
        }
    }
    rig.check()
}

fn evolve_and_restart(mut pipeline: Pipeline) -> Result<()> {
    let registry = pipeline.setup.registry;
    let key_versions = format!("/subjects/{}-key/versions", pipeline.topic);
    let value_versions = format!("/subjects/{}-value/versions", pipeline.topic);

    let mut worker = pipeline.start_worker("first")?;
    pipeline.deliver(&mut worker, changes(1, false)).context("the first schema")?;
    registry.expect(&value_versions, &json!([1]))?;
    pipeline.deliver(&mut worker, changes(2, true)).context("the schema with a new column")?;
    registry.expect(&value_versions, &json!([1, 2]))?;
    registry.expect(&key_versions, &json!([1]))?;
    stop(worker)?;

    let schemas = registry.get("/schemas")?;
    let mut worker = pipeline.start_worker("restarted")?;
    pipeline.deliver(&mut worker, changes(3, true)).context("the latest schema, after the restart")?;
    pipeline.deliver(&mut worker, changes(4, false)).context("the earlier schema, after the restart")?;
    registry.expect("/schemas", &schemas)?;
    stop(worker)
}

/// Returns the events that create, update and delete an order, and its tombstone.
fn changes(id: i64, has_coupon: bool) -> Vec<Value> {
    let mut created = json!({
        "id": id,
        "note": null,
        "total": "1234567890.50",
        "placed": "2024-02-29T23:59:59.123Z",
        "address": {"city": "서울", "floor": null},
    });
    let mut updated = json!({
        "id": id,
        "note": "",
        "total": "-0.07",
        "placed": "2038-01-19T03:14:08Z",
        "address": {"city": "Zürich", "floor": 0},
    });
    if has_coupon {
        created["coupon"] = Value::Null;
        updated["coupon"] = json!("SPRING");
    }
    let values = [
        json!({"before": null, "after": created, "op": "c"}),
        json!({"before": created, "after": updated, "op": "u"}),
        json!({"before": updated, "after": null, "op": "d"}),
        Value::Null,
    ];
    values.map(|value| json!({"key": {"id": id}, "value": value})).into()
}

/// What the checks share.
struct Setup<'a> {
    rig: &'a Rig,
    registry: Api,
    class_path: String,
    plugins: PathBuf,
}

/// A source and a sink on one topic, and the files of their worker.
struct Pipeline<'a> {
    setup: &'a Setup<'a>,
    topic: String,
    dir: PathBuf,
    /// The worker's REST API.
    rest: Api,
    events: Vec<Value>,
}

impl<'a> Pipeline<'a> {
    fn new(setup: &'a Setup<'a>, converter: &Converter, namespace: &str) -> Result<Pipeline<'a>> {
        let Converter { name, package, settings } = converter;
        let topic = format!("{package}.{namespace}");
        let validation =
            [("ottla.schema.validation.key", "payload"), ("ottla.schema.validation.value", "payload")];
        setup.rig.topic(&topic, 1, &validation)?;
        let [port] = free_ports()?;
        let mut worker = format!(
            "bootstrap.servers=127.0.0.1:{}\nlisteners=http://127.0.0.1:{port}\nplugin.path={}\n\
             offset.storage.file.filename=offsets\n",
            setup.rig.node(1).port,
            setup.plugins.display()
        );
        for part in ["key", "value"] {
            worker += &format!("{part}.converter=io.confluent.connect.{package}.{name}\n");
            worker += &format!("{part}.converter.schema.registry.url={}\n", setup.registry.url());
            worker.extend(settings.iter().map(|setting| format!("{part}.converter.{setting}\n")));
        }
        let source = format!(
            "name=source\nconnector.class=Changes$Source\nfile=in\ntopic={topic}\nnamespace={namespace}\n"
        );
        let sink = format!(
            "name=sink\nconnector.class=Changes$Sink\nfile=out\ntopics={topic}\nconsumer.override.group.id={topic}\n"
        );
        let dir = scratch(&format!("registry-connect-{topic}"))?;
        fs::write(dir.join("worker.properties"), worker)?;
        fs::write(dir.join("source.properties"), source)?;
        fs::write(dir.join("sink.properties"), sink)?;
        fs::write(dir.join("in"), "")?;
        fs::write(dir.join("out"), "")?;
        Ok(Pipeline { setup, topic, dir, rest: Api::on(port), events: Vec::new() })
    }

    fn start_worker(&self, name: &str) -> Result<Background> {
        let mut java = Command::new(peers::program_jars()?.java());
        java.args(["-Xmx384M", "-XX:TieredStopAtLevel=1", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"]);
        java.args(["-cp", &self.setup.class_path, "org.apache.kafka.connect.cli.ConnectStandalone"]);
        java.args(["worker.properties", "source.properties", "sink.properties"]).current_dir(&self.dir);
        Background::spawn(&mut java, self.dir.join(format!("{name}.log")))
    }

    /// Gives the source more events, and waits until the sink has written every event so far, once and in order.
    fn deliver(&mut self, worker: &mut Background, events: Vec<Value>) -> Result<()> {
        self.events.extend(events);
        // The rename keeps the source from reading half a line.
        let lines: String = self.events.iter().map(|event| format!("{event}\n")).collect();
        fs::write(self.dir.join("in.new"), lines)?;
        fs::rename(self.dir.join("in.new"), self.dir.join("in"))?;
        // The outer error is retried, the inner one is final.
        let received = wait_for("the sink", || {
            if let Err(failure) = self.check_running(worker) {
                return Ok(Err(failure));
            }
            let out = fs::read_to_string(self.dir.join("out"))?;
            let received = out.lines().map(serde_json::from_str).collect::<Result<Vec<Value>, _>>()?;
            ensure!(
                received.len() >= self.events.len(),
                "it has {} of {} events",
                received.len(),
                self.events.len()
            );
            Ok(Ok(received))
        })??;
        for (sent, received) in self.events.iter().zip(&received) {
            ensure!(sent == received, "the source wrote {sent}, but the sink read {received}");
        }
        ensure!(
            received.len() == self.events.len(),
            "the sink read {} events of {}",
            received.len(),
            self.events.len()
        );
        Ok(())
    }

    /// Fails if the worker has exited or a task has failed. A worker that is still starting passes.
    fn check_running(&self, worker: &mut Background) -> Result<()> {
        if let Some(status) = worker.child.try_wait()? {
            bail!("the worker exited ({status}):\n{}", process::last_lines(&worker.text(), 30));
        }
        for connector in ["source", "sink"] {
            let response = self.rest.once(&format!("GET /connectors/{connector}/status"), &Value::Null);
            let status = response.and_then(|response| response.ok()).unwrap_or_default();
            if let Some(trace) = status["tasks"][0]["trace"].as_str() {
                let causes: Vec<&str> = trace.lines().filter(|line| !line.starts_with('\t')).collect();
                bail!("the {connector} failed:\n{}", causes.join("\n"));
            }
        }
        Ok(())
    }
}

/// Sends SIGTERM, so the worker commits its offsets. A JVM that shuts down cleanly exits with status 143.
fn stop(mut worker: Background) -> Result<()> {
    process::signal(worker.child.id(), "TERM");
    let status = process::wait(&mut worker.child, TIMEOUT)?.context("the worker does not stop")?;
    ensure!(status.code() == Some(143), "the worker exited with {status}:\n{}", worker.text());
    Ok(())
}
