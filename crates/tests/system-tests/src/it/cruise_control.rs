//! `cruise-control`: the built-in equivalent of Cruise Control's metrics reporter. kcat reads the reports, and they are
//! decoded here and compared with the traffic and the files of the brokers.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::LIMIT;
use crate::batch;
use crate::certificates::certificates;
use crate::cluster::nodes::{Nodes, Shape, Voters};
use crate::frame::Reader;
use crate::machine::Need;
use crate::process::{self, KillOnDrop};
use crate::programs::{expect_failure, until};
use crate::retry::retry;
use crate::server::{PLAIN, Server, Site, System, free_ports, no_panic};
use crate::tally::Tally;

pub const NEEDS: &[Need] = &[Need::Kcat, Need::Jdk];

pub(super) const CLASS: &str =
    "com.linkedin.kafka.cruisecontrol.metricsreporter.CruiseControlMetricsReporter";
const TOPIC: &str = "__CruiseControlMetrics";
const BOOTSTRAP: &str = "cruise.control.metrics.reporter.bootstrap.servers";
const INTERVAL: &str = "cruise.control.metrics.reporter.metrics.reporting.interval.ms";
const CREATE: [(&str, &str); 2] = [
    ("cruise.control.metrics.topic.auto.create", "true"),
    ("cruise.control.metrics.topic.num.partitions", "2"),
];
const REPLICAS: &str = "cruise.control.metrics.topic.replication.factor";

// Ids of Cruise Control's `RawMetricType`.
const PARTITION_SIZE: u8 = 4;
const CPU_UTIL: u8 = 5;
const TOPIC_MESSAGES_IN: u8 = 15;
const TOPIC_TYPES: [u8; 7] = [2, 3, 11, 12, 13, 14, 15];

pub fn run(tally: &mut Tally, _: System) {
    tally
        .check("three brokers report every metric that Cruise Control needs, with their real values", values);
    tally.check(
        "the reporter is off by default, and uses key stores and the JAAS file once it is on",
        secured,
    );
    tally.check("reports begin once their topic exists", missing_topic);
    tally.check("a reporter that hangs does not delay the shutdown", hanging);
}

/// A decoded record.
#[derive(Debug)]
struct Metric {
    kind: u8,
    time_ms: i64,
    broker: i32,
    topic: Option<String>,
    partition: Option<i32>,
    value: f64,
}

/// Decodes a record's value, and checks that its class, key and timestamp agree with it.
fn decode(timestamp: i64, key: &str, value: &[u8]) -> Result<Metric> {
    let mut reader = Reader(value);
    let [class, version, kind] = reader.take(3)?.try_into()?;
    let expected = if kind == PARTITION_SIZE { 2 } else { u8::from(TOPIC_TYPES.contains(&kind)) };
    ensure!((class, version) == (expected, 0) && kind < 63, "class {class}, version {version}, type {kind}");
    let (time_ms, broker) = (reader.i64()?, reader.i32()?);
    let mut topic = None;
    if class > 0 {
        let length = reader.i32()?.try_into()?;
        topic = Some(String::from_utf8(reader.take(length)?.to_vec())?);
    }
    let partition = (class == 2).then(|| reader.i32()).transpose()?;
    let value = f64::from_be_bytes(reader.0.try_into().context("the value must end the record")?);
    let metric = Metric { kind, time_ms, broker, topic, partition, value };
    let expected = metric.topic.clone().filter(|_| class == 1).unwrap_or_else(|| broker.to_string());
    ensure!(key == expected && timestamp == time_ms, "key {key} and timestamp {timestamp} for {metric:?}");
    ensure!(value.is_finite() && value >= 0.0 && (kind != CPU_UTIL || value <= 1.0), "{metric:?}");
    Ok(metric)
}

/// Reads the whole metrics topic. `dir` takes a temporary file.
fn reported(dir: &Path, bootstrap: &str) -> Result<Vec<Metric>> {
    let file = dir.join("metrics.bin");
    let mut kcat = Command::new(Need::Kcat.require()?);
    // `%R` is the length of the value in four bytes. A short wait lets kcat see the end between two reports.
    kcat.args([
        "-b",
        bootstrap,
        "-C",
        "-e",
        "-q",
        "-X",
        "fetch.wait.max.ms=10",
        "-t",
        TOPIC,
        "-f",
        "%R%s%T %k\\n",
    ]);
    let mut kcat = KillOnDrop(kcat.stdout(File::create(&file)?).spawn()?);
    ensure!(
        process::wait(&mut kcat, LIMIT)?.is_some_and(|status| status.success()),
        "kcat cannot read {TOPIC}"
    );
    let bytes = fs::read(file)?;
    let (mut reader, mut all) = (Reader(&bytes), Vec::new());
    while !reader.0.is_empty() {
        let length = reader.i32()?.try_into()?;
        let value = reader.take(length)?;
        let end = reader.0.iter().position(|byte| *byte == b'\n').context("the end of a record")?;
        let line = str::from_utf8(reader.take(end + 1)?)?;
        let (timestamp, key) = line.trim_end().split_once(' ').context("a timestamp and a key")?;
        all.push(decode(timestamp.parse()?, key, value)?);
    }
    Ok(all)
}

fn wait_for_reports(dir: &Path, bootstrap: &str, brokers: i32) -> Result<()> {
    until("a report of every broker", LIMIT, || {
        let all = reported(dir, bootstrap)?;
        Ok((1..=brokers).all(|id| all.iter().any(|metric| metric.broker == id)))
    })
}

fn values() -> Result<()> {
    const RECORDS: usize = 3_000;
    let mut nodes = Nodes::make(System::Ottla, "it-cruise-control", Shape::Combined(3), Voters::Static)?;
    let settings = [
        ("metric.reporters", CLASS),
        (INTERVAL, "1000"),
        (REPLICAS, "3"),
        ("cruise.control.metrics.reporter.kubernetes.mode", "true"),
        // The reader must not create the metrics topic.
        ("auto.create.topics.enable", "false"),
        ("log.flush.interval.messages", "1000"),
    ];
    (1..=3).try_for_each(|id| nodes.configure(id, &[&settings[..], &CREATE].concat()))?;
    nodes.start_and_wait()?;
    let bootstrap = nodes.bootstrap();
    nodes.whole(TOPIC)?;
    wait_for_reports(nodes.dir(), &bootstrap, 3)?;
    nodes.create_in_sync("orders.eu", 1, 3)?;
    let kcat = |words: &[&str], input: &str| {
        let mut kcat = Command::new(Need::Kcat.require()?);
        let output =
            process::fed(kcat.args(["-b", &bootstrap, "-t", "orders.eu"]).args(words), input, LIMIT)?;
        ensure!(output.status.success(), "kcat failed:{}", output.tail());
        Ok(())
    };
    kcat(&["-P", "-X", "acks=all"], &"an order\n".repeat(RECORDS))?;
    kcat(&["-C", "-e", "-q"], "")?;
    let leader = nodes.leader("orders.eu", 0)?;
    retry(LIMIT, 500, || {
        let all = reported(nodes.dir(), &bootstrap)?;
        for node in &nodes.all {
            let own: Vec<&Metric> = all.iter().filter(|metric| metric.broker == node.id).collect();
            let log = fs::metadata(node.data().join("orders.eu-0/00000000000000000000.log"))?.len();
            let records = if node.id == leader { RECORDS } else { 0 };
            check_broker(&own, log, records).with_context(|| format!("broker {}", node.id))?;
        }
        Ok(())
    })?;
    nodes.no_panic()
}

/// Checks the reports of a broker whose replica of `orders.eu` has `log_bytes`, and which took `records` as its leader.
fn check_broker(own: &[&Metric], log_bytes: u64, records: usize) -> Result<()> {
    let mut reports: BTreeMap<i64, Vec<u8>> = BTreeMap::new();
    for metric in own.iter().filter(|metric| metric.topic.is_none()) {
        reports.entry(metric.time_ms).or_default().push(metric.kind);
    }
    // Cruise Control builds no sample for a broker that lacks one of these.
    let needed: Vec<u8> =
        (0..63).filter(|kind| *kind != PARTITION_SIZE && !TOPIC_TYPES.contains(kind)).collect();
    for kinds in reports.values_mut() {
        kinds.sort_unstable();
        ensure!(*kinds == needed, "a report has the broker metrics {kinds:?}");
    }
    // Cruise Control looks a topic up with underscores for its dots.
    let of_orders =
        |kind| own.iter().filter(move |it| it.kind == kind && it.topic.as_deref() == Some("orders_eu"));
    let size = of_orders(PARTITION_SIZE).max_by_key(|it| it.time_ms).map(|it| (it.partition, it.value));
    ensure!(
        size == Some((Some(0), log_bytes as f64)),
        "the size is {size:?}, but the log has {log_bytes} bytes"
    );
    let mut counted = 0.0;
    for metric in of_orders(TOPIC_MESSAGES_IN) {
        let (previous_ms, _) = reports.range(..metric.time_ms).next_back().context("an earlier report")?;
        counted += metric.value * (metric.time_ms - previous_ms) as f64 / 1_000.0;
    }
    ensure!(
        (counted - records as f64).abs() <= records as f64 * 0.05,
        "the rates add up to {counted} records"
    );
    // Bytes in and out, replication out, Produce and both kinds of Fetch with their mean times; or replication in and flushes.
    let active: &[u8] = if records > 0 { &[0, 1, 2, 3, 7, 16, 17, 18, 29, 31, 33] } else { &[6, 40, 42] };
    for kind in active.iter().chain(&[CPU_UTIL]) {
        ensure!(
            own.iter().any(|metric| metric.kind == *kind && metric.value > 0.0),
            "type {kind} is always 0"
        );
    }
    Ok(())
}

fn secured() -> Result<()> {
    let mut nodes =
        Nodes::make(System::Ottla, "it-cruise-control-secured", Shape::Combined(1), Voters::Static)?;
    let (dir, bootstrap, [_, _, secure]) = (nodes.dir().to_owned(), nodes.bootstrap(), free_ports::<3>()?);
    certificates(&dir)?;
    let path = |name: &str| dir.join(name).display().to_string();
    fs::write(
        path("jaas.conf"),
        format!("KafkaClient {{ {PLAIN} username=\"cc\" password=\"cc-secret\"; }};"),
    )?;
    nodes
        .environment
        .push(("KAFKA_OPTS", format!("-Djava.security.auth.login.config={}", path("jaas.conf"))));
    let controller = nodes.node(1).controller_port.context("a port")?;
    let listeners =
        format!("PLAINTEXT://{bootstrap},CONTROLLER://localhost:{controller},SECURE://localhost:{secure}");
    nodes.configure(1, &CREATE)?;
    nodes.configure(
        1,
        &[
            ("listeners", &listeners),
            ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SECURE:SASL_SSL"),
            ("sasl.enabled.mechanisms", "PLAIN"),
            ("listener.name.secure.plain.sasl.jaas.config", &format!("{PLAIN} user_cc=\"cc-secret\";")),
            ("listener.name.secure.ssl.client.auth", "required"),
            (INTERVAL, "500"),
            (REPLICAS, "1"),
            (BOOTSTRAP, &format!("localhost:{secure}")),
            ("cruise.control.metrics.reporter.security.protocol", "SASL_SSL"),
            ("cruise.control.metrics.reporter.sasl.mechanism", "PLAIN"),
        ],
    )?;
    for prefix in ["", "cruise.control.metrics.reporter."] {
        for (key, value) in [
            ("keystore.location", &*path("server.p12")),
            ("keystore.type", "PKCS12"),
            ("keystore.password", "store-secret"),
            ("truststore.location", &path("trust.jks")),
            ("truststore.password", "store-secret"),
        ] {
            nodes.configure(1, &[(&format!("{prefix}ssl.{key}"), value)])?;
        }
    }
    nodes.start_and_wait()?;
    nodes.create_in_sync(TOPIC, 1, 1)?;
    let tool = |name: &str, words: &[&str]| {
        process::checked(
            System::Ottla.program(name)?.args(["--bootstrap-server", &bootstrap]).args(words),
            LIMIT,
        )
    };
    let reporter = format!("metric.reporters={CLASS}");
    tool("kafka-configs", &["--alter", "--broker-defaults", "--add-config", &reporter])?;
    let has_thread = |nodes: &Nodes| -> Result<bool> {
        let mut threads =
            fs::read_dir(format!("/proc/{}/task", nodes.node(1).pid().context("a process")?))?.flatten();
        Ok(threads.any(|it| {
            fs::read_to_string(it.path().join("comm")).is_ok_and(|name| name == "cruise-control\n")
        }))
    };
    ensure!(!has_thread(&nodes)?, "the reporter has a thread although it is off");
    nodes.stop(1)?;
    nodes.start_and_wait()?;
    wait_for_reports(&dir, &bootstrap, 1).with_context(|| nodes.node(1).tail())?;
    ensure!(has_thread(&nodes)?, "the reporter has no thread");
    let topic = tool("kafka-topics", &["--describe", "--topic", TOPIC])?;
    ensure!(topic.contains("PartitionCount: 2") && topic.contains("retention.ms=18000000"), "{topic}");
    let shown = tool("kafka-configs", &["--describe", "--broker", "1", "--all"])? + &nodes.node(1).log();
    ensure!(!shown.contains("cc-secret") && !shown.contains("store-secret"), "a secret is shown:\n{shown}");
    nodes.no_panic()
}

fn site(name: &str) -> Result<Site> {
    Ok(Site::fresh(&format!("it-cruise-control-{name}"))?
        .with("metric.reporters", CLASS)
        .with(INTERVAL, "200"))
}

fn missing_topic() -> Result<()> {
    let site = site("missing")?
        .with("auto.create.topics.enable", "false")
        .with("cruise.control.metrics.reporter.max.block.ms", "500");
    let mut server = Server::start(System::Ottla, &site)?;
    until("a warning", LIMIT, || Ok(site.log().contains("not present in metadata")))?;
    batch::create_topic(site.port, TOPIC, 1)?;
    wait_for_reports(&site.dir, &site.bootstrap(), 1)?;
    until("the recovery in the log", LIMIT, || Ok(site.log().contains("can report metrics")))?;
    server.ensure_healthy()
}

fn hanging() -> Result<()> {
    // Connections to this socket get no response.
    let silent = TcpListener::bind("127.0.0.1:0")?;
    silent.set_nonblocking(true)?;
    let mut site = site("hanging")?.with(BOOTSTRAP, silent.local_addr()?.to_string());
    for key in
        ["request.timeout.ms", "socket.connection.setup.timeout.ms", "socket.connection.setup.timeout.max.ms"]
    {
        site = site.with(&format!("cruise.control.metrics.reporter.{key}"), "3600000");
    }
    let server = Server::start(System::Ottla, &site)?;
    let _connection = retry(LIMIT, 10, || Ok(silent.accept()?))?;
    ensure!(server.stop()?.success(), "the node did not stop cleanly");
    no_panic(&site.log())?;

    // Unlike a server that is down, a setting that can never work stops the start.
    let site = site.with("cruise.control.metrics.reporter.security.protocol", "SSL");
    site.clone()
        .with("cruise.control.metrics.reporter.ssl.truststore.location", "gone.jks")
        .write_properties()?;
    let mut start = System::Ottla.server(&[])?;
    expect_failure(
        start.arg(site.properties()).current_dir(&site.dir),
        &["cruise.control.metrics.reporter.", "gone.jks"],
    )
}
