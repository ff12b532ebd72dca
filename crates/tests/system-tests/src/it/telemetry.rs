//! Client telemetry (KIP-714). The same requests must get the same responses from Apache Kafka and the node
//! under test. Kafka's Java client and librdkafka must push the subscribed metrics, and the operations port
//! must show them.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::ops::{get, logged_port};
use super::transcript::Script;
use crate::clients::python;
use crate::machine::Need;
use crate::programs::{self, Java, Program};
use crate::server::{Server, Site, System, no_panic};
use crate::tally::Tally;
use crate::{batch, peers, process};

pub const NEEDS: &[Need] = &[Need::Jdk, Need::Maven, Need::Python];

const LIMIT: Duration = Duration::from_secs(60);
const SCRIPT: Script = Script {
    class: "Telemetry",
    jars: peers::install,
    settings: &[("telemetry.max.bytes", "2000")],
    topics: &[],
};

/// `telemetry`.
pub fn run(tally: &mut Tally, system: System) {
    tally.check("a scripted session gives the same responses as Apache Kafka", || SCRIPT.compare(system));
    if system == System::Ottla {
        tally.check("Kafka's client and librdkafka push metrics, and the node exposes them", clients);
    }
}

fn clients() -> Result<()> {
    let site = Site::fresh("it-telemetry")?.with("ottla.ops.listener", "127.0.0.1:0");
    let server = Server::start(System::Ottla, &site)?;
    let port = logged_port(&server.log()).context("the log does not say where the operations port is")?;
    batch::create_topic(site.port, "orders", 1)?;
    let mut subscribe = System::Ottla.program("kafka-client-metrics")?;
    subscribe.args(["--bootstrap-server", &site.bootstrap(), "--alter", "--name", "all"]);
    process::checked(subscribe.args(["--interval", "500", "--metrics", "*"]), LIMIT)?;
    let java = Java::with(peers::install()?, "groups", "Telemetry")?;
    let command = java.command(&site.bootstrap(), &["produce", "orders", "orders-java"]);
    let mut producer = Program::start(&site.dir, "producer", command)?;
    let mut command = Command::new(python::newest_environment(&Need::Python.require()?)?);
    command.arg("-B").arg(process::root().join("crates/tests/system-tests/programs/failover/new.py"));
    command.args([&site.bootstrap(), "produce", "orders", "p"]).arg(site.dir.join("book"));
    let mut librdkafka = Program::start(&site.dir, "librdkafka", command)?;
    let sent = "ottla_client_metric_total{client_id=\"orders-java\"";
    programs::until("shown", LIMIT, || {
        producer.works()?;
        librdkafka.works()?;
        let figures = get(port, "/metrics?only=node")?.body;
        let grows = figures.lines().any(|line| {
            line.starts_with(sent)
                && line.contains("metric=\"org.apache.kafka.producer.record.send.total\"")
                && line
                    .rsplit(' ')
                    .next()
                    .and_then(|value| value.parse::<f64>().ok())
                    .is_some_and(|it| it > 10.0)
        });
        Ok(grows && figures.contains("client_id=\"rdkafka\",client_instance_id="))
    })?;
    let told: Value = serde_json::from_str(&get(port, "/api/clients?search=orders")?.body)?;
    let client = &told["clients"][0];
    ensure!(client["software"] == format!("apache-kafka-java {}", peers::VERSION), "{told}");
    let id = client["id"].as_str().context("its id")?;
    let page: Value = serde_json::from_str(&get(port, &format!("/api/clients/{id}"))?.body)?;
    let metrics = page["metrics"].as_array().context("its metrics")?.len();
    ensure!(metrics > 50, "{page}");
    producer.end(false)?;
    librdkafka.end(false)?;
    programs::until("forgotten", LIMIT, || {
        // The client's traffic, which the broker counts itself, stays.
        Ok(!get(port, "/metrics?only=node")?.body.contains("client_id=\"orders-java\",client_instance_id="))
    })?;
    println!("      {metrics} metrics of a producer");
    no_panic(&server.log())
}
