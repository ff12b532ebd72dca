//! Checks a node's metrics against the requests that it has handled.

use std::collections::BTreeMap;

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::ApiVersionsRequest;
use ottla_records::Compression;

use crate::fetch::{fetch, long_poll, part};
use crate::offsets::{commit, find_group};
use crate::producers::{numbered, producer_id};
use crate::support::{Server, batch, code, large, produce, wait_until};

/// Returns every sample, keyed by `name{a="b",...}`. Asserts that none is duplicated.
pub(crate) fn metrics(server: &Server) -> BTreeMap<String, f64> {
    let mut all = BTreeMap::new();
    let mut families: Vec<&str> = Vec::new();
    server.node.measure(&mut |family, labels, value| {
        if families.last() != Some(&family.name) {
            assert!(!families.contains(&family.name), "the samples of {} are reported together", family.name);
            families.push(family.name);
        }
        let mut name = family.name.to_owned();
        let labels: Vec<_> = labels.iter().map(|(key, value)| format!("{key}=\"{value}\"")).collect();
        if !labels.is_empty() {
            name += &format!("{{{}}}", labels.join(","));
        }
        assert!(all.insert(name.clone(), value).is_none(), "{name} is reported twice");
    });
    all
}

/// Adds up the samples whose key starts with `prefix`.
fn sum(all: &BTreeMap<String, f64>, prefix: &str) -> f64 {
    all.iter().filter(|(name, _)| name.starts_with(prefix)).map(|(_, value)| value).sum()
}

/// Returns the count and the sum of each histogram, keyed by its name and label values.
fn histograms(server: &Server) -> BTreeMap<String, (u64, f64)> {
    let mut all = BTreeMap::new();
    server.node.histograms(&mut |it| {
        let values = it.labels.iter().filter(|(key, _)| *key != "directory").map(|(_, value)| *value);
        all.insert([it.name].into_iter().chain(values).collect::<Vec<_>>().join(" "), (it.count, it.sum));
    });
    all
}

#[test]
fn traffic_is_counted_by_topic() {
    let server = Server::start();
    server.topic("t", 2, &[]);
    server.topic("quiet", 1, &[]);
    let mut client = server.client();
    let (first, second) = (batch(&["a", "b"]), batch(&["c"]));
    let written = first.len() + second.len();
    client.append("t", 0, first);
    client.append("t", 1, second.clone());
    // One request that counts as failed, and one whose error does not count.
    let me = producer_id(&mut client);
    let third = numbered((me, 0), 0, 1);
    let written = written + third.len();
    client.append("t", 0, third);
    let stray = client.produce("t", 0, numbered((me, 0), 7, 1));
    assert_eq!(stray.error_code, code(ErrorCode::OutOfOrderSequenceNumber));
    let mut damaged = second.clone();
    *damaged.last_mut().unwrap() ^= 1;
    assert_eq!(client.produce("t", 0, damaged).error_code, code(ErrorCode::CorruptMessage));
    let response = client.call(12, &fetch(&[part("t", 0, 0)]));
    let read = response.responses[0].partitions[0].records.as_ref().unwrap().as_bytes().unwrap().len();
    assert!(read > 0 && read < written);

    let all = metrics(&server);
    let of = |name: &str, topic: &str| {
        all[&format!("kafka_server_brokertopicmetrics_{name}_total{{topic=\"{topic}\"}}")]
    };
    assert_eq!((of("messagesin", "t"), of("bytesin", "t")), (4.0, written as f64));
    assert_eq!((of("bytesout", "t"), of("totalfetchrequests", "t")), (read as f64, 1.0));
    assert_eq!((of("totalproducerequests", "t"), of("failedproducerequests", "t")), (5.0, 1.0));
    assert_eq!((of("failedfetchrequests", "t"), of("bytesin", "quiet")), (0.0, 0.0));
    assert_eq!((of("replicationbytesin", "t"), of("replicationbytesout", "t")), (0.0, 0.0));
    assert_eq!(all["kafka_server_brokertopicmetrics_bytesin_total"], written as f64);
    let requests =
        |name: &str| sum(&all, &format!("kafka_network_requestmetrics_requests_total{{request=\"{name}\""));
    assert_eq!(["Produce", "Fetch", "FetchConsumer", "FetchFollower"].map(requests), [5.0, 1.0, 1.0, 0.0]);
    assert_eq!(all["kafka_network_requestmetrics_requests_total{request=\"Fetch\",version=\"12\"}"], 1.0);
    let errors = |error: &str| {
        all[&format!("kafka_network_requestmetrics_errors_total{{request=\"Produce\",error=\"{error}\"}}")]
    };
    assert_eq!(["NONE", "OUT_OF_ORDER_SEQUENCE_NUMBER", "CORRUPT_MESSAGE"].map(errors), [3.0, 1.0, 1.0]);
    assert!(all["kafka_server_socket_server_metrics_connection_count{listener=\"PLAINTEXT\"}"] >= 1.0);
}

#[test]
fn replica_metrics_are_reported_per_partition_and_in_total() {
    let server = Server::start();
    server.topic("t", 2, &[]);
    server.topic("strict", 1, &[("min.insync.replicas", "2")]);
    let mut client = server.client();
    client.append("t", 1, batch(&["a", "b"]));
    let all = metrics(&server);
    let sum = |name: &str| all[&format!("kafka_server_replicamanager_{name}")];
    assert_eq!(
        (sum("leadercount"), sum("partitioncount"), sum("underreplicatedpartitions")),
        (3.0, 3.0, 0.0)
    );
    // The effective min ISR is capped at the replication factor.
    assert_eq!((sum("underminisrpartitioncount"), sum("atminisrpartitioncount")), (0.0, 3.0));
    assert_eq!((sum("isrshrinks_total"), sum("isrexpands_total")), (0.0, 0.0));
    let one = |name: &str, topic: &str, index: i32| {
        all[&format!("{name}{{topic=\"{topic}\",partition=\"{index}\"}}")]
    };
    assert_eq!(
        (one("kafka_log_log_logendoffset", "t", 1), one("kafka_log_log_logendoffset", "t", 0)),
        (2.0, 0.0)
    );
    assert_eq!(one("kafka_log_log_logstartoffset", "t", 1), 0.0);
    assert_eq!(one("kafka_log_log_numlogsegments", "t", 1), 1.0);
    assert!(one("kafka_log_log_size", "t", 1) > one("kafka_log_log_size", "t", 0));
    assert_eq!(one("kafka_topic_partition_current_offset", "t", 1), 2.0);
    assert_eq!(one("kafka_topic_partition_oldest_offset", "t", 1), 0.0);
    assert_eq!(one("kafka_topic_partition_leader", "t", 0), 1.0);
    assert_eq!(one("kafka_topic_partition_leader_is_preferred", "t", 0), 1.0);
    assert_eq!(
        (one("kafka_topic_partition_replicas", "t", 0), one("kafka_topic_partition_in_sync_replica", "t", 0)),
        (1.0, 1.0)
    );
    assert_eq!(one("kafka_cluster_partition_underreplicated", "t", 0), 0.0);
    for topic in ["t", "strict"] {
        assert_eq!(one("kafka_cluster_partition_underminisr", topic, 0), 0.0, "{topic}");
        assert_eq!(one("kafka_cluster_partition_atminisr", topic, 0), 1.0, "{topic}");
    }
    // The controller metrics of this single node.
    let of = |name: &str| all[&format!("kafka_controller_kafkacontroller_{name}")];
    assert_eq!(
        (of("activecontrollercount"), of("activebrokercount"), of("fencedbrokercount")),
        (1.0, 1.0, 0.0)
    );
    assert_eq!((of("globaltopiccount"), of("globalpartitioncount")), (2.0, 3.0));
    assert_eq!((of("offlinepartitionscount"), of("preferredreplicaimbalancecount")), (0.0, 0.0));
    assert_eq!((all["kafka_brokers"], all["kafka_topic_partitions{topic=\"t\"}"]), (1.0, 2.0));
    let info = format!("kafka_broker_info{{id=\"1\",address=\"{}\"}}", server.at("PLAINTEXT"));
    assert_eq!(all[&info], 1.0);
    assert_eq!(all["kafka_server_raftmetrics_current_state{current_state=\"leader\"}"], 1.0);
    let raft = |name: &str| all[&format!("kafka_server_raftmetrics_{name}")];
    assert_eq!((raft("current_leader"), raft("number_of_voters")), (1.0, 1.0));
    assert!(raft("current_epoch") >= 1.0);
    assert_eq!(raft("high_watermark"), raft("log_end_offset"));
    assert!(raft("high_watermark") > 0.0);
    assert_eq!(all["kafka_server_kafkaserver_brokerstate"], 3.0);
    assert_eq!(all["ottla_metrics_partitions_without_figures"], 0.0);
}

#[test]
fn a_log_directory_that_failed_is_offline_from_the_start() {
    let elsewhere = tempfile::tempdir().unwrap();
    let path = elsewhere.path().join("failed");
    let server = Server::with_failed_dir(&path);
    let all = metrics(&server);
    assert_eq!(all["kafka_log_logmanager_offlinelogdirectorycount"], 1.0);
    let spaces: Vec<_> = all.keys().filter(|name| name.starts_with("ottla_log_directory_size")).collect();
    assert_eq!(spaces.len(), 1, "only of what is there");
    let free = all[&spaces[0].replace("_size_", "_free_")];
    assert!(free > 0.0 && free < all[spaces[0]]);
    let seen = server.node.status();
    let message = format!("the log directory {} is offline", path.display());
    assert!(seen.notices.contains(&message) && seen.obstacles.is_empty(), "{seen:?}");
    assert_eq!((seen.leader, &seen.voters[..], seen.state as u8), (Some(1), &[1][..], 3));
    let whole = Server::start();
    assert_eq!(metrics(&whole)["kafka_log_logmanager_offlinelogdirectorycount"], 0.0);
    let (address, is_controller) = whole.node.local_endpoint().unwrap();
    assert_eq!((address, is_controller), (whole.at("PLAINTEXT"), false));
}

#[test]
fn a_long_poll_counts_as_remote_time_and_the_phases_add_up() {
    let server = Server::start().with_topic("t", 1);
    let mut client = server.client();
    client.call(12, &long_poll(300, &[part("t", 0, 0)]));
    client.send(9, &produce("t", 0, 0, batch(&["a"])));
    // The connection records a request's times before it handles the next.
    assert!(client.is_served());
    let all = histograms(&server);
    let phase = |name: &str| all[&format!("ottla_request_duration_seconds FetchConsumer {name}")];
    let parts = ["request_queue", "local", "remote", "response_queue", "response_send"].map(phase);
    assert_eq!(parts.map(|(count, _)| count), [1; 5]);
    assert!(phase("local").1 + phase("remote").1 >= 0.29 && phase("remote").1 > 0.0, "{parts:?}");
    assert!((parts.iter().map(|(_, sum)| sum).sum::<f64>() - phase("total").1).abs() < 1e-6);
    assert_eq!(all["ottla_request_duration_seconds Produce total"].0, 1, "acks=0 has no response");
    assert!(all["ottla_log_directory_operation_duration_seconds write"].0 > 0);
    let median = "kafka_network_requestmetrics_totaltimems{request=\"FetchConsumer\",quantile=\"0.50\"}";
    assert!(metrics(&server)[median] >= 200.0);
}

#[test]
fn rejected_batches_commits_and_groups_are_counted() {
    let server = Server::start();
    server.topic("t", 1, &[("max.message.bytes", "1000")]);
    let mut client = server.client();
    let too_large = large(5_000, Compression::None);
    assert_eq!(client.produce("t", 0, too_large.clone()).error_code, code(ErrorCode::MessageTooLarge));
    find_group(&mut client, "g");
    assert_eq!(commit(&mut client, "g", "t", 0, 0), 0);
    let all = metrics(&server);
    assert_eq!(
        all["kafka_server_brokertopicmetrics_bytesrejected_total{topic=\"t\"}"],
        too_large.len() as f64
    );
    assert!(all["kafka_server_brokertopicmetrics_messagesin_total{topic=\"__consumer_offsets\"}"] >= 1.0);
    // A shard that is busy is missing from the first scrape.
    let groups = || {
        let all = metrics(&server);
        ["", "empty", "stable"]
            .map(|state| all[&format!("kafka_coordinator_group_groupmetadatamanager_numgroups{state}")])
    };
    wait_until("the group is counted", || groups() == [1.0, 1.0, 0.0]);
    assert_eq!(all["kafka_server_raftmetrics_current_vote"], 1.0);
    assert!(all["kafka_server_raftmetrics_append_records_rate"] > 0.0);
    assert!(all["kafka_server_raftmetrics_commit_latency_avg"] > 0.0);
}

#[test]
fn connections_are_counted_by_client_software() {
    let server = Server::start();
    let mut client = server.client();
    let (client_software_name, client_software_version) = ("mine".to_owned(), "1.2".to_owned());
    client
        .call(3, &ApiVersionsRequest { client_software_name, client_software_version, ..Default::default() });
    let count = |name: &str| sum(&metrics(&server), &format!("kafka_server_socket_server_metrics_{name}"));
    let software = "connections_software{clientSoftwareName=\"mine\",clientSoftwareVersion=\"1.2\"";
    assert_eq!(
        (count(software), count("connection_creation_total"), count("connection_close_total")),
        (1.0, 1.0, 0.0)
    );
    drop(client);
    wait_until("the close is counted", || (count(software), count("connection_close_total")) == (0.0, 1.0));
    assert_eq!(metrics(&server)["kafka_network_requestchannel_responsequeuesize"], 0.0);
}
