//! Tests that `/metrics` of any one node covers the whole cluster, as dashboards for kafka_exporter expect.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use ottla_local_cluster::Topology;

use crate::support::{LIMIT, metrics, output_text, ready_cluster};

/// A scrape that waits for an unresponsive node always takes longer than this.
const QUICK: Duration = Duration::from_secs(4);

#[test]
fn every_node_exports_cluster_wide_metrics() -> Result<()> {
    let mut cluster = ready_cluster(Topology::combined(3))?;
    let bootstrap = cluster.bootstrap();
    output_text(&bootstrap, &["topic", "create", "orders", "-p", "3", "-r", "3"], b"")?;
    output_text(&bootstrap, &["produce", "-t", "orders", "-p", "1"], b"a\nb\nc\n")?;
    let group = ["--group", "billing", "--topic", "orders:1", "--reset-offsets", "--to-offset", "1"];
    let tool = ["kafka-consumer-groups", "--execute", "--bootstrap-server", &bootstrap];
    output_text(&bootstrap, &[&tool[..], &group[..]].concat(), b"")?;

    let port = cluster.node(2).port.context("a port")?;
    let of = |name: &str, value: f64| format!("\nkafka_consumergroup_{name} {value}\n");
    let one = "{consumergroup=\"billing\",topic=\"orders\",partition=\"1\"}";
    let sum = "{consumergroup=\"billing\",topic=\"orders\"}";
    let wanted = [
        "\nkafka_brokers 3\n".to_owned(),
        format!("\nkafka_broker_info{{id=\"2\",address=\"localhost:{port}\"}} 1\n"),
        "\nkafka_topic_partitions{topic=\"orders\"} 3\n".to_owned(),
        "\nkafka_topic_partition_current_offset{topic=\"orders\",partition=\"0\"} 0\n".to_owned(),
        "\nkafka_topic_partition_current_offset{topic=\"orders\",partition=\"1\"} 3\n".to_owned(),
        "\nkafka_topic_partition_in_sync_replica{topic=\"orders\",partition=\"2\"} 3\n".to_owned(),
        of(&format!("current_offset{one}"), 1.0),
        of(&format!("current_offset_sum{sum}"), 1.0),
        of(&format!("lag{one}"), 2.0),
        of(&format!("lag_sum{sum}"), 2.0),
        of("members{consumergroup=\"billing\"}", 0.0),
    ];
    for id in [1, 2, 3] {
        let start = Instant::now();
        loop {
            let scrape = metrics(&cluster, id, "")?;
            let missing: Vec<&String> = wanted.iter().filter(|line| !scrape.contains(*line)).collect();
            if missing.is_empty() {
                break;
            }
            ensure!(start.elapsed() < LIMIT, "node {id} does not export {missing:?} in\n{scrape}");
            std::thread::sleep(Duration::from_millis(100));
        }
        let (node, all) = (metrics(&cluster, id, "?only=node")?, metrics(&cluster, id, "?only=cluster")?);
        ensure!(
            !node.contains("\nkafka_topic_partition") && node.contains("\nkafka_log_log_size{"),
            "{node}"
        );
        ensure!(all.contains("\nkafka_topic_partitions{") && !all.contains("\nkafka_log_log_size{"), "{all}");
    }

    // Pause each node in turn, so that a coordinator or leader is unresponsive but not fenced yet.
    for id in [1, 2, 3] {
        // A busy machine can slow down any one scrape, so the experiment is repeated until one is quick.
        let first_attempt = Instant::now();
        loop {
            // Let the cached metrics expire.
            std::thread::sleep(Duration::from_millis(2_100));
            cluster.pause(id)?;
            let start = Instant::now();
            let scrape = metrics(&cluster, id % 3 + 1, "")?;
            let took = start.elapsed();
            cluster.resume(id)?;
            cluster.wait_ready(LIMIT)?;
            if took < QUICK {
                ensure!(
                    scrape.contains(&format!("\nkafka_consumergroup_current_offset{one} 1\n")),
                    "{scrape}"
                );
                break;
            }
            ensure!(
                first_attempt.elapsed() < LIMIT,
                "every scrape without node {id} was slow; the last took {took:?}"
            );
        }
    }
    Ok(())
}
