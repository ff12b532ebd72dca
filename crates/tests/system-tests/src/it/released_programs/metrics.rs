//! The metrics that the release's pages, dashboard and alert rules name. A node exports most of them only while their feature is
//! in use, so this uses each feature once.

use std::fs;
use std::net::TcpListener;

use anyhow::{Context, Result, ensure};

use super::{Names, Release, ensure_all};
use crate::client::Client;
use crate::cluster::nodes::Nodes;
use crate::cluster::rig::wait_for;
use crate::disaster::drill::{self, at};
use crate::disaster::lab::{Background, Lab, Software};
use crate::disaster::workload;
use crate::frame::{self, Bytes};
use crate::it::ops;
use crate::registry::avro;
use crate::registry::http::Api;
use crate::server::{binary, free_ports};

/// Words that look like the names of metrics, but are not.
const OTHER_WORDS: [&str; 4] = ["kafka_exporter", "ottla_broker", "ottla_target", "ottla_testing"];
/// The security guide names these without their prefix.
const LISTENER_METRICS: [&str; 5] = [
    "connection_accept_rate",
    "connection_accept_throttle_time",
    "ip_connection_accept_throttle_time",
    "successful_authentication_total",
    "failed_authentication_total",
];
/// A node exports this only while its disk is filling, so the check looks for the name in the binary.
const WHILE_FILLING: &str = "ottla_log_directory_full_in_seconds";
/// The values of `ottla.metrics.names` besides the default. Each has a row of examples in the monitoring guide.
const SPELLINGS: [&str; 2] = ["confluent", "strimzi-reporter"];

const TOPIC: &str = "letters";
const GET_TELEMETRY_SUBSCRIPTIONS: i16 = 71;
const PUSH_TELEMETRY: i16 = 72;

pub fn check(lab: &Lab, release: &Release) -> Result<()> {
    let mut text = release.read("packaging/monitoring/dashboard.json")?;
    // The rules match several spellings. The default one lacks their optional underscores.
    text += &release.read("packaging/monitoring/alerts.yaml")?.replace("_?", "");
    text.extend(release.pages.iter().map(|page| page.text.as_str()));
    let row_of = |spelling: &str| text.lines().find(|line| line.starts_with(&format!("| `{spelling}` |")));
    let rows = SPELLINGS.map(|spelling| row_of(spelling).unwrap_or_default());
    let mut documented: Names = text.lines().filter(|line| !rows.contains(line)).flat_map(patterns).collect();
    documented.extend(LISTENER_METRICS.map(|name| format!("kafka_server_socket_server_metrics_{name}")));

    ensure!(documented.remove(WHILE_FILLING), "the docs do not name {WHILE_FILLING}");
    let program = fs::read(binary())?;
    ensure!(String::from_utf8_lossy(&program).contains(WHILE_FILLING), "{WHILE_FILLING} is missing");

    let mut node = Node::start(lab)?;
    let share_member = node.use_features(lab)?;
    let source = lab.cluster("source", Software::Ottla, 1)?;
    workload::create_topic(&source, "mirrored", 1, &[])?;
    drill::create_mirror(lab, &source, &node.nodes)?;
    let [backup_port] = free_ports()?;
    let line = format!("backup run {} --to URL --metrics-address 127.0.0.1:{backup_port}", at(&source));
    let backup = lab.start("backup", &line)?;
    let mut client = Client::connect(node.nodes.ports()[0])?;
    push_client_metrics(&mut client)?;
    wait_for("the metrics", || {
        node.produce()?;
        ensure_exported(&documented, 112, &[node.ops_port, backup_port])
    })?;
    backup.stop()?;
    drop(share_member);

    for (spelling, row) in SPELLINGS.into_iter().zip(rows) {
        node.nodes.stop(1)?;
        node.nodes.configure(1, &[("ottla.metrics.names", spelling)])?;
        node.nodes.start_and_wait()?;
        node.produce()?;
        wait_for(spelling, || ensure_exported(&patterns(row), 2, &[node.ops_port]))?;
    }
    Ok(())
}

/// Returns the names of the metrics in a text. A prefix, as in `kafka_log_log_*` or a regular expression, ends with `*`.
fn patterns(text: &str) -> Names {
    let is_in_name = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let mut found = Names::new();
    for piece in text.split_inclusive(|c| !is_in_name(c)) {
        let name = piece.trim_end_matches(|c| !is_in_name(c));
        if (name.starts_with("kafka_") || name.starts_with("ottla_")) && !OTHER_WORDS.contains(&name) {
            let is_prefix = name.ends_with('_') || piece.ends_with(['*', '(']);
            found.insert(if is_prefix { format!("{name}*") } else { name.to_owned() });
        }
    }
    found
}

fn ensure_exported(documented: &Names, at_least: usize, ports: &[u16]) -> Result<()> {
    let mut exported = Names::new();
    for port in ports {
        for line in ops::get(*port, "/metrics")?.ok()?.body.lines() {
            // The docs name a histogram by its family, which has no sample of its own.
            let line = line.strip_prefix("# TYPE ").unwrap_or(line);
            exported.extend(line.split(['{', ' ']).next().map(str::to_owned));
        }
    }
    ensure_all(documented, at_least, |pattern| match pattern.strip_suffix('*') {
        Some(prefix) => exported.iter().any(|name| name.starts_with(prefix)),
        None => exported.contains(pattern),
    })
}

/// A node with tiered storage, a schema registry and the built-in plug-ins.
struct Node {
    nodes: Nodes,
    ops_port: u16,
    registry: Api,
    /// Stands in for Open Policy Agent. It gets no query, because every client is a super user.
    _policy_agent: TcpListener,
}

impl Node {
    fn start(lab: &Lab) -> Result<Node> {
        let policy_agent = TcpListener::bind("127.0.0.1:0")?;
        let [.., ops_port, registry_port] = free_ports::<4>()?;
        let mut nodes = lab.format("node", Software::Ottla, 1, &[])?;
        let bootstrap = nodes.bootstrap();
        nodes.configure(
            1,
            &[
                ("ottla.ops.listener", &format!("127.0.0.1:{ops_port}")),
                ("ottla.schema.registry.listener", &format!("127.0.0.1:{registry_port}")),
                ("ottla.schema.registry.security.listener.name", "PLAINTEXT"),
                ("ottla.tiered.url", &format!("file://{}", lab.new_dir("store")?.display())),
                ("rlmm.config.remote.log.metadata.topic.num.partitions", "1"),
                ("remote.log.manager.task.interval.ms", "500"),
                ("share.coordinator.state.topic.num.partitions", "1"),
                ("share.coordinator.state.topic.replication.factor", "1"),
                ("share.coordinator.state.topic.min.isr", "1"),
                ("authorizer.class.name", "org.openpolicyagent.kafka.OpaAuthorizer"),
                ("opa.authorizer.url", &format!("http://{}/allow", policy_agent.local_addr()?)),
                ("super.users", "User:ANONYMOUS"),
                ("client.quota.callback.class", "io.strimzi.kafka.quotas.StaticQuotaCallback"),
                ("client.quota.callback.static.produce", "100000000"),
                ("client.quota.callback.static.kafka.admin.bootstrap.servers", &bootstrap),
                ("client.quota.callback.static.storage.per.volume.limit.min.available.bytes", "1"),
            ],
        )?;
        nodes.start_and_wait()?;
        Ok(Node { nodes, ops_port, registry: Api::on(registry_port), _policy_agent: policy_agent })
    }

    /// Creates a tiered topic, a consumer group, a schema and a subscription to client metrics. Returns a member of a share group.
    fn use_features(&self, lab: &Lab) -> Result<Background> {
        let configs = [("remote.storage.enable", "true"), ("segment.ms", "100")];
        workload::create_topic(&self.nodes, TOPIC, 1, &configs)?;
        (0..3).try_for_each(|_| self.produce())?;
        lab.succeeds(&format!("group reset readers -t letters --to 1 -b {}", self.nodes.bootstrap()))?;
        for line in [
            "kafka-configs --alter --group share --add-config share.auto.offset.reset=earliest",
            "kafka-client-metrics --alter --name all --metrics * --interval 3600000",
        ] {
            lab.succeeds(&format!("{line} {}", at(&self.nodes)))?;
        }
        self.registry.register("orders", &avro("Order", 0))?;
        lab.start(
            "share",
            &format!("kafka-console-share-consumer --topic letters --group share {}", at(&self.nodes)),
        )
    }

    fn produce(&self) -> Result<()> {
        workload::append(&self.nodes, TOPIC, 0, &workload::batch_of("letter")).map(drop)
    }
}

/// Pushes a gauge and a counter, as a client with KIP-714 does.
fn push_client_metrics(client: &mut Client) -> Result<()> {
    let request = Bytes::new().raw(&[0; 16]).varint(0);
    let mut response = client.exchange(&frame::request(GET_TELEMETRY_SUBSCRIPTIONS, 0, 0, true, request))?;
    // The header's tagged fields, and the throttle time.
    response.take(5)?;
    ensure!(response.i16()? == 0, "GetTelemetrySubscriptions failed");
    // The client instance ID and the subscription ID.
    let ids = response.take(20).context("the response is too short")?.to_vec();

    // OTLP's `MetricsData` in Protobuf. Every length fits in one byte.
    let field = |number: u8, value: &[u8]| [&[number << 3 | 2, value.len() as u8], value].concat();
    let point = field(1, &[&[4 << 3 | 1][..], &1f64.to_le_bytes()].concat());
    let gauge = [field(1, b"queue.size"), field(5, &point)].concat();
    let monotonic_delta = [2 << 3, 1, 3 << 3, 1];
    let counter = [field(1, b"send.total"), field(7, &[&point[..], &monotonic_delta].concat())].concat();
    let metrics = field(1, &field(2, &[field(2, &gauge), field(2, &counter)].concat()));

    let request = Bytes::new().raw(&ids).i8(0).i8(0).varint(metrics.len() as u64 + 1).raw(&metrics).varint(0);
    let mut response = client.exchange(&frame::request(PUSH_TELEMETRY, 0, 0, true, request))?;
    response.take(5)?;
    ensure!(response.i16()? == 0, "PushTelemetry failed");
    Ok(())
}
