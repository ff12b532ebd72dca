//! Three nodes, one for each spelling of the metric names: the dashboard, consumer lag, and failing brokers.

use std::fs;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::prometheus::{CLUSTER_JOB, NODE_JOB, Prometheus};
use crate::batch::{self, Batch};
use crate::client::{Fetch, Layout, produce_request};
use crate::cluster::rig::{Program, Rig, wait_for};
use crate::it::ops;
use crate::process::{self, scratch};
use crate::server::{System, no_panic};

pub const ALERTS: &[&str] = &[
    "OttlaBrokerFenced",
    "OttlaClusterDown",
    "OttlaConsumerLagHigh",
    "OttlaConsumerLagUnknown",
    "OttlaControllerMissing",
    "OttlaNoActiveController",
    "OttlaNodeDown",
    "OttlaOfflinePartitions",
    "OttlaProduceLatencyHigh",
    "OttlaUncleanLeaderElection",
    "OttlaUnderMinIsrPartitions",
    "OttlaUnderReplicatedPartitions",
];

/// The alert of [`two_quorums`].
pub const QUORUM_ALERTS: &[&str] = &["OttlaMultipleActiveControllers"];

/// Each node's `ottla.metrics.names`, with names that only it has.
const SPELLINGS: [(&str, [&str; 3]); 3] = [
    (
        "strimzi",
        [
            "kafka_server_brokertopicmetrics_bytesin_total",
            "kafka_server_raftmetrics_current_state",
            "kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent",
        ],
    ),
    (
        "confluent",
        [
            "kafka_server_brokertopicmetrics_bytesinpersec",
            "kafka_server_socketservermetrics_connection_creation_rate{network_processor!=\"\"}",
            "kafka_server_kafkarequesthandlerpool_requesthandleravgidlepercent_oneminuterate",
        ],
    ),
    (
        "strimzi-reporter",
        [
            "kafka_server_brokertopicmetrics_bytesinpersec_total",
            "kafka_server_raft_metrics_current_state_info",
            "kafka_server_kafkarequesthandlerpool_requesthandleravgidlepercent_total",
        ],
    ),
];

/// Each topic's replicas, `min.insync.replicas` and `unclean.leader.election.enable`.
const TOPICS: [(&str, &[i32], &str, &str); 4] = [
    ("orders", &[1, 2, 3], "2", "false"),
    ("strict", &[1, 2, 3], "3", "false"),
    ("backlog", &[2], "1", "false"),
    ("risky", &[3, 2], "1", "true"),
];

pub fn run() -> Result<()> {
    let dir = scratch("monitoring-cluster")?;
    let mut rig = Rig::new(&Program::of(System::Ottla), &dir, 3)?;
    for (node, (spelling, _)) in rig.nodes.iter_mut().zip(SPELLINGS) {
        node.set("ottla.metrics.names", spelling);
        super::node::set_disk_thresholds(node);
    }
    rig.start()?;
    for (topic, replicas, min_isr, unclean) in TOPICS {
        let configs = [("min.insync.replicas", min_isr), ("unclean.leader.election.enable", unclean)];
        rig.node(1).client()?.create_topic(topic, Layout::On(replicas), &configs)?;
        rig.wait_for_topic(topic, 1)?;
    }
    commit(&rig, "billing", "orders", 0)?;
    let mut prometheus = Prometheus::start(&dir, &rig)?;
    dashboard(&rig, &prometheus)?;
    spellings(&rig, &prometheus)?;
    let firing = prometheus.firing()?;
    ensure!(firing.is_empty(), "{firing:?} fire in a healthy cluster");
    lag(&rig, &mut prometheus)?;
    failures(&rig, &mut prometheus)?;
    rig.nodes.iter().try_for_each(|node| no_panic(&node.log()))?;
    prometheus.finish(ALERTS)
}

/// Two nodes of one job have each founded a quorum.
pub fn two_quorums() -> Result<()> {
    let start = |name| Rig::started(&Program::of(System::Ottla), &scratch(name)?, 1, &[]);
    let (first, mut second) = (start("monitoring-first-quorum")?, start("monitoring-second-quorum")?);
    let ports = [first.node(1).ops_port, second.node(1).ops_port];
    let prometheus = Prometheus::start_for(&scratch("monitoring-quorums")?, &ports)?;
    wait_for(QUORUM_ALERTS[0], || {
        let firing = prometheus.firing()?;
        ensure!(firing.contains(QUORUM_ALERTS[0]), "only {firing:?} fire");
        Ok(())
    })?;
    second.kill();
    prometheus.resolves(QUORUM_ALERTS[0])
}

/// Commits an offset at whichever node coordinates the group.
pub fn commit(rig: &Rig, group: &str, topic: &str, offset: i64) -> Result<()> {
    wait_for("a commit", || {
        rig.node(1).client()?.find_coordinator(group)?;
        let mut results = rig.nodes.iter().map(|node| node.client()?.commit(group, topic, offset));
        results.find(Result::is_ok).context("no node accepts it")?
    })
}

/// Returns every query of the dashboard, as Grafana would send it with all nodes selected.
pub fn dashboard_queries() -> Result<Vec<String>> {
    let text = fs::read_to_string(super::packaged("dashboard.json"))?;
    let variables =
        [("$job", NODE_JOB), ("$groups_job", CLUSTER_JOB), ("$instance", ".*"), ("$__rate_interval", "5m")];
    let text = variables.iter().fold(text, |text, (name, value)| text.replace(name, value));
    let dashboard: Value = serde_json::from_str(&text)?;
    let mut queries = Vec::new();
    for panel in dashboard["panels"].as_array().context("no panels")?.iter().filter(|it| it["type"] != "row")
    {
        for target in panel["targets"].as_array().with_context(|| format!("no targets in {panel}"))? {
            queries.push(target["expr"].as_str().context("no query")?.to_owned());
        }
    }
    for variable in dashboard["templating"]["list"].as_array().context("no variables")? {
        let arguments = variable["query"].as_str().and_then(|query| query.strip_prefix("label_values("));
        if let Some((series, label)) = arguments.and_then(|it| it.trim_end_matches(')').rsplit_once(", ")) {
            queries.push(format!("label_replace({series}, \"found\", \"$1\", \"{label}\", \"(.+)\")"));
        }
    }
    Ok(queries)
}

/// Runs the dashboard's queries, except those that the check `tier` runs.
fn dashboard(rig: &Rig, prometheus: &Prometheus) -> Result<()> {
    let mut queries = dashboard_queries()?;
    queries.retain(|query| !super::tier::needs_tiering(query));
    let mut client = rig.node(1).client()?;
    for query in &queries {
        wait_for(query, || {
            let offset = client.produce("orders", &[0], &Batch::plain(3).bytes())?;
            client.fetch(Fetch::NOW, "orders", &[(0, offset)])?;
            // For the panel of errors.
            batch::produce(rig.node(1).port, "orders", &Batch { crc_off: 1, ..Batch::plain(1) }.bytes())?;
            ensure!(!prometheus.query(query)?.is_empty(), "no data");
            Ok(())
        })?;
    }
    println!("      the dashboard's {} queries find data", queries.len());
    Ok(())
}

/// Checks that Prometheus accepts each spelling as OpenMetrics.
fn spellings(rig: &Rig, prometheus: &Prometheus) -> Result<()> {
    for (node, (spelling, names)) in rig.nodes.iter().zip(SPELLINGS) {
        for name in names {
            let instances = format!("count by (instance) ({name})");
            prometheus.wait_for_data(&format!(
                "{instances} and on (instance) up{{instance=~\".*:{}\"}}",
                node.ops_port
            ))?;
            ensure!(prometheus.query(&instances)?.len() == 1, "{name} is not only in {spelling}");
        }
    }
    Ok(())
}

const BACKLOG: &str = r#"{consumergroup="late",topic="backlog",partition="0"}"#;

/// A group that is new to the nodes is an hour behind, and then catches up.
fn lag(rig: &Rig, prometheus: &mut Prometheus) -> Result<()> {
    const HOUR_MS: i64 = 3_600_000;
    prometheus.inject(&["OttlaConsumerLagHigh"], || {
        for age_ms in [5 * HOUR_MS, HOUR_MS, 0] {
            let batch = Batch::plain(10);
            rig.node(2).client()?.produce(
                "backlog",
                &[0],
                &Batch { time: batch.time - age_ms, ..batch }.bytes(),
            )?;
        }
        // Otherwise node 1 might see the records arrive, and rightly take them to be new.
        let end = r#"kafka_topic_partition_current_offset{topic="backlog",partition="0"}"#;
        wait_for("the end offset", || {
            ensure!(ops::metric(&ops::get(rig.node(1).ops_port, "/metrics")?.body, end)? == 30.0);
            Ok(())
        })?;
        commit(rig, "late", "backlog", 12)
    })?;
    prometheus.wait_for_data(&format!("kafka_consumergroup_lag{BACKLOG} == 18"))?;
    let seconds =
        prometheus.wait_for_data(&format!("ottla_consumergroup_lag_seconds{BACKLOG} > 3200 < 4400"))?;
    println!("      a record that is an hour old has a lag of {seconds} s");
    commit(rig, "late", "backlog", 30)?;
    prometheus.resolves("OttlaConsumerLagHigh")
}

fn signal(rig: &Rig, id: i32, name: &str) -> Result<()> {
    ensure!(process::signal(rig.node(id).pid()?, name), "failed to send {name} to node {id}");
    Ok(())
}

/// Node 2 hangs, node 3 dies while node 2 is out of sync, and then the other two die.
fn failures(rig: &Rig, prometheus: &mut Prometheus) -> Result<()> {
    let hung = [
        "OttlaProduceLatencyHigh",
        "OttlaNodeDown",
        "OttlaControllerMissing",
        "OttlaBrokerFenced",
        "OttlaUnderReplicatedPartitions",
        "OttlaUnderMinIsrPartitions",
        "OttlaOfflinePartitions",
    ];
    prometheus.inject(&hung, || {
        // These writes wait until node 2 has left the ISR. They are more than a hundredth of all so far.
        let text = ops::get(rig.node(1).ops_port, "/metrics?only=node")?.body;
        let count = ops::metric(&text, r#"kafka_network_requestmetrics_requests_total{request="Produce"}"#)?;
        let mut clients =
            (0..count as usize / 20 + 2).map(|_| rig.node(1).client()).collect::<Result<Vec<_>>>()?;
        signal(rig, 2, "STOP")?;
        let request = produce_request("orders", &[0], &Batch::plain(1).bytes(), -1);
        clients.iter_mut().try_for_each(|client| client.send(&request))?;
        clients.iter_mut().try_for_each(|client| client.receive().map(drop))
    })?;
    // The backlog's only replica is on node 2. Its lag was in every successful scrape since then.
    prometheus.wait_for_data("ottla_metrics_groups_age_seconds > 15")?;
    let up = format!("up{{job=\"{CLUSTER_JOB}\"}}");
    for family in ["kafka_consumergroup_lag", "ottla_consumergroup_lag_seconds"] {
        let counts = format!("count_over_time({family}{BACKLOG}[15s]) == on () sum_over_time({up}[15s])");
        ensure!(!prometheus.query(&counts)?.is_empty(), "{family} was missing from a scrape");
    }
    prometheus.inject(&["OttlaUncleanLeaderElection"], || {
        wait_for("node 2 to leave the ISR", || {
            ensure!(rig.node(1).client()?.partition("risky", 0)?.isr == [3]);
            Ok(())
        })?;
        signal(rig, 3, "KILL")?;
        signal(rig, 2, "CONT")
    })?;
    prometheus.resolves("OttlaNoActiveController")?;
    prometheus.inject(&["OttlaNoActiveController"], || signal(rig, 2, "KILL"))?;
    prometheus.inject(&["OttlaClusterDown", "OttlaConsumerLagUnknown"], || signal(rig, 1, "KILL"))
}
