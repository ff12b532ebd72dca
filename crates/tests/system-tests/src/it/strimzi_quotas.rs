//! `strimzi-quotas`: the built-in equivalent of Strimzi's quota plug-in, with a real volume that runs low.

use std::fs;
use std::net::TcpListener;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::LIMIT;
use super::cluster::mounted::Mounted;
use super::ops::{get, logged_port, metric};
use crate::batch::{self, Batch};
use crate::cluster::nodes::{Nodes, Shape, Voters};
use crate::machine::Need;
use crate::programs::{Librdkafka, expect_failure, until};
use crate::server::{CLUSTER, PLAIN, Server, Site, System, free_ports, no_panic};
use crate::tally::Tally;
use crate::{frame, process};

pub const NEEDS: &[Need] = &[Need::Mount, Need::Kcat];

const CLASS: (&str, &str) = ("client.quota.callback.class", "io.strimzi.kafka.quotas.StaticQuotaCallback");
const EXCLUDED: &str = "client.quota.callback.static.excluded.principal.name.list";
const BOOTSTRAP: &str = "client.quota.callback.static.kafka.admin.bootstrap.servers";
const MIN_BYTES: &str = "client.quota.callback.static.storage.per.volume.limit.min.available.bytes";
/// KAFKA_STORAGE_ERROR, which every client retries.
const STORAGE_ERROR: i16 = 56;

pub fn run(tally: &mut Tally, _: System) {
    tally.check("all principals but the excluded ones share the produce quota", totals);
    tally.check("a low volume stops producers on all brokers, but not the cluster's own writes", low_volume);
    tally.check("the fallback factor applies while the check hangs, and the node still stops", fallback);
    tally.check("an unknown option or another class stops the start", bad_options);
}

fn site(name: &str) -> Result<Site> {
    Ok(Site::fresh(&format!("it-strimzi-quotas-{name}"))?.with(CLASS.0, CLASS.1))
}

fn totals() -> Result<()> {
    let site = site("totals")?;
    let [_, _, login] = free_ports::<3>()?;
    let users = format!("{PLAIN} user_root=\"secret\" user_bob=\"secret\";");
    // With windows of ten minutes, 60 kB fit in the quota however long the check takes.
    let site = site
        .with_listeners(&[("LOGIN", "SASL_PLAINTEXT", login)])
        .with("sasl.enabled.mechanisms", "PLAIN")
        .with("listener.name.login.plain.sasl.jaas.config", users)
        .with("quota.window.num", "601")
        .with("client.quota.callback.static.produce", "100")
        .with(EXCLUDED, "User:CN=a,O=b;User:root");
    let mut server = Server::start(System::Ottla, &site)?;
    batch::create_topic(site.port, "t", 1)?;
    let file = site.dir.join("record");
    fs::write(&file, "x".repeat(200_000))?;
    // Returns the throttle time of an anonymous client, after the user has sent 200 kB.
    let throttle_ms_after = |user: &str| -> Result<i32> {
        let mut kcat = Command::new(Need::Kcat.require()?);
        kcat.args(["-b", &format!("localhost:{login}"), "-P", "-t", "t"]);
        kcat.args(["-X", "security.protocol=SASL_PLAINTEXT", "-X", "sasl.mechanism=PLAIN"]);
        kcat.args(["-X", &format!("sasl.username={user}"), "-X", "sasl.password=secret"]);
        process::checked(kcat.arg(&file), LIMIT)?;
        let request = batch::produce_request(7, "t", -1, &Batch::plain(1).bytes());
        let response = frame::ask(&mut frame::connect(site.port, LIMIT)?, &request, 21)?;
        Ok(i32::from_be_bytes(*response.last_chunk().context("a Produce response")?))
    };
    ensure!(throttle_ms_after("root")? == 0, "the records of an excluded principal count");
    ensure!(throttle_ms_after("bob")? > 0, "the records of another principal do not count");
    server.ensure_healthy()
}

/// Produces a record to the partition of `topic` that a broker leads, and returns the error code.
fn produce_at(nodes: &Nodes, broker: i32, topic: &str) -> Result<i16> {
    let led = (0..3).find(|partition| nodes.leader(topic, *partition).is_ok_and(|leader| leader == broker));
    let partition = led.with_context(|| format!("broker {broker} leads no partition of {topic}"))?;
    let port = nodes.node(broker).port.context("a port")?;
    Ok(batch::produce_to(port, topic, partition, &Batch::plain(1).bytes())?.0)
}

fn low_volume() -> Result<()> {
    const METRICS: &str = "__CruiseControlMetrics";
    let mut nodes =
        Nodes::make(System::Ottla, "it-strimzi-quotas-volume", Shape::Combined(3), Voters::Static)?;
    let bootstrap = nodes.bootstrap();
    let settings = [
        CLASS,
        (BOOTSTRAP, &bootstrap),
        (MIN_BYTES, "64000000"),
        ("client.quota.callback.static.storage.check-interval", "1"),
        ("metric.reporters", super::cruise_control::CLASS),
        // Every acknowledgement then shows that both followers replicate.
        ("min.insync.replicas", "3"),
        ("ottla.ops.listener", "127.0.0.1:0"),
    ];
    (1..=3).try_for_each(|id| nodes.configure(id, &settings))?;
    nodes.configure(3, &[(EXCLUDED, "User:ANONYMOUS")])?;
    let small = nodes.node(2).data();
    fs::remove_dir_all(&small)?;
    fs::create_dir_all(&small)?;
    let _mounted = Mounted::tmpfs(&small, 256)?;
    nodes.format_as(2, CLUSTER, &[])?;
    nodes.start_and_wait()?;
    for topic in ["t", "unacknowledged", "dlq.t", METRICS] {
        nodes.create_in_sync(topic, 3, 3)?;
    }
    let mut alter = System::Ottla.program("kafka-configs")?;
    alter.args(["--bootstrap-server", &bootstrap, "--alter", "--topic", "dlq.t"]);
    process::checked(alter.args(["--add-config", "errors.deadletterqueue.group.enable=true"]), LIMIT)?;
    let has_code = |broker, topic: &str, code| {
        let what = format!("error code {code} for {topic} at broker {broker}");
        until(&what, LIMIT, || Ok(produce_at(&nodes, broker, topic)? == code))
    };
    has_code(1, "t", 0)?;
    let producer = Librdkafka::produce(nodes.dir(), &bootstrap, "t", "librdkafka")?;

    // This leaves more than the broker's own thresholds for a full disk.
    let ballast = small.join("ballast");
    fs::write(&ballast, vec![b'.'; 205_000_000])?;
    has_code(1, "t", STORAGE_ERROR)?;
    has_code(2, "t", STORAGE_ERROR)?;
    has_code(3, "t", 0)?;
    has_code(1, METRICS, 0)?;
    has_code(1, "dlq.t", 0)?;
    // A producer with acks=0 cannot retry, so its records are written.
    let kcat = |words: &str| -> Result<Command> {
        let mut kcat = Command::new(Need::Kcat.require()?);
        kcat.args(["-b", &bootstrap, "-t", "unacknowledged"]).args(words.split(' '));
        Ok(kcat)
    };
    for partition in 0..3 {
        process::fed(&mut kcat(&format!("-P -X acks=0 -p {partition}"))?, "record\n", LIMIT)?;
    }
    process::checked(&mut kcat("-C -c 3")?, LIMIT)?;
    // A group forms only if its coordinator can write.
    let mut consume = System::Ottla.program("kafka-console-consumer")?;
    consume.args(["--bootstrap-server", &bootstrap, "--topic", "t", "--group", "g", "--from-beginning"]);
    ensure!(
        !process::checked(consume.args(["--max-messages", "1"]), LIMIT)?.is_empty(),
        "no record was read"
    );
    let port = logged_port(&nodes.node(1).log()).context("the operations port")?;
    let factor = metric(&get(port, "/metrics")?.body, "ottla_static_quota_throttle_factor")?;
    let ready = get(port, "/readyz")?.body;
    ensure!(
        factor == 0.0 && ready.contains("on broker 2 has reached the storage limit"),
        "{factor}: {ready}"
    );
    ensure!(
        produce_at(&nodes, 1, "t")? == STORAGE_ERROR,
        "producers resumed although the volume is still low"
    );

    fs::remove_file(ballast)?;
    has_code(1, "t", 0)?;
    has_code(2, "t", 0)?;
    ensure!(producer.end()? > 0, "librdkafka sent nothing");
    nodes.no_panic()
}

fn fallback() -> Result<()> {
    // Connections to this socket get no response.
    let silent = TcpListener::bind("127.0.0.1:0")?;
    let site = site("fallback")?
        .with(BOOTSTRAP, silent.local_addr()?.to_string())
        .with(MIN_BYTES, "1")
        .with("client.quota.callback.static.kafka.admin.request.timeout.ms", "3600000")
        .with("client.quota.callback.static.kafka.admin.socket.connection.setup.timeout.ms", "3600000")
        .with("client.quota.callback.static.kafka.admin.socket.connection.setup.timeout.max.ms", "3600000")
        .with("client.quota.callback.static.throttle.factor.fallback", "0.0")
        .with("client.quota.callback.static.throttle.factor.validity.duration", "PT1S");
    let server = Server::start(System::Ottla, &site)?;
    batch::create_topic(site.port, "t", 1)?;
    until("producers are stopped", LIMIT, || {
        let code = batch::produce(site.port, "t", &Batch::plain(1).bytes())?.0;
        Ok(code == STORAGE_ERROR && site.log().contains("volumes cannot be checked"))
    })?;
    ensure!(server.stop()?.success(), "the node did not stop cleanly");
    no_panic(&site.log())
}

fn bad_options() -> Result<()> {
    let site = site("bad-options")?;
    let site = site.clone().with(BOOTSTRAP, site.bootstrap()).with(MIN_BYTES, "1");
    site.format(System::Ottla)?;
    for (key, value, words) in [
        ("client.quota.callback.static.produse", "5", "client.quota.callback.static.produce="),
        ("client.quota.callback.static.kafka.admin.request.timeuot.ms", "5", "request.timeout.ms"),
        ("client.quota.callback.static.kafka.admin.security.protocol", "TLS", "must be one of"),
        (CLASS.0, "com.example.Quotas", "would not be enforced"),
    ] {
        site.clone().with(key, value).write_properties()?;
        expect_failure(System::Ottla.server(&[])?.arg(site.properties()).current_dir(&site.dir), &[words])?;
    }
    Ok(())
}
