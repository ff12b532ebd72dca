//! Tests of `ottla group` and the console's API with each group type.

use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use ottla_client::{AcknowledgeType, CoordinatorKind, Properties, ShareConsumer};
use ottla_local_cluster::{Cluster, Topology};
use ottla_protocol::messages::streams_group_heartbeat_request::{Subtopology, Topology as Tasks};
use ottla_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ShareGroupHeartbeatRequest, StreamsGroupHeartbeatRequest,
};
use serde_json::{Value, json};
use tokio::sync::Barrier;

use crate::support::{LIMIT, OTTLA, Process, http, metrics, ops_address, output_text, ready_cluster};

const TOPIC: &str = "orders";
const RECORDS: usize = 30;

/// Starts a cluster with a topic that has records in every partition.
fn cluster(nodes: u16) -> Result<Cluster> {
    let cluster = ready_cluster(Topology::combined(nodes))?;
    let bootstrap = cluster.bootstrap();
    output_text(&bootstrap, &["topic", "create", TOPIC, "-p", "3", "-r", "1"], b"")?;
    for partition in ["0", "1", "2"] {
        let records = "x\n".repeat(RECORDS / 3);
        output_text(&bootstrap, &["produce", "-t", TOPIC, "-p", partition], records.as_bytes())?;
    }
    Ok(cluster)
}

/// Configures a share group to start at the earliest offset.
fn earliest(bootstrap: &str, group: &str) -> Result<()> {
    let group = ["--entity-type", "groups", "--entity-name", group, "--bootstrap-server", bootstrap];
    let begin = ["--add-config", "share.auto.offset.reset=earliest"];
    output_text(bootstrap, &[&["kafka-configs", "--alter"], &group[..], &begin].concat(), b"").map(drop)
}

/// Returns the JSON output of `ottla group` for one group.
fn group(bootstrap: &str, words: &[&str]) -> Result<Value> {
    let text = output_text(bootstrap, &[&["group"], words, &["-o", "json"]].concat(), b"")?;
    let response: Value = serde_json::from_str(&text).with_context(|| text.clone())?;
    Ok(if response.is_array() { response[0].clone() } else { response })
}

/// Sends a request to a node's operations port and returns the JSON response.
fn api(cluster: &Cluster, id: i32, request: &str) -> Result<Value> {
    let token = std::fs::read_to_string(cluster.node(id).data().join("console.token"))?;
    let response = http(&ops_address(cluster, id)?, request, &format!("X-Ottla-Console: {}", token.trim()))?;
    let body = response.split_once("\r\n\r\n").context("a body")?.1;
    serde_json::from_str(body).with_context(|| response.clone())
}

/// Polls `/metrics` until it has a line that starts with each of `lines`. A line without a value must not be 0.
fn until_exported(cluster: &Cluster, lines: &[String]) -> Result<()> {
    let start = Instant::now();
    loop {
        let text = metrics(cluster, 1, "?only=cluster")?;
        let has = |line| text.contains(&format!("\n{line}")) && !text.contains(&format!("\n{line}0\n"));
        let Some(missing) = lines.iter().find(|line| !has(*line)) else { return Ok(()) };
        ensure!(start.elapsed() < LIMIT, "no {missing} in\n{text}");
        std::thread::sleep(Duration::from_millis(200));
    }
}

fn run<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(work)
}

async fn share_member(bootstrap: &str, properties: &Properties) -> Result<ShareConsumer> {
    let client = ottla_client::Cluster::connect(bootstrap, properties).await?;
    let mut member = ShareConsumer::new(client, properties)?;
    member.subscribe(&[TOPIC]);
    Ok(member)
}

/// Polls until the share group has the given numbers of in-flight and waiting records.
fn until_in_flight(bootstrap: &str, count: u64, waiting: u64) -> Result<Value> {
    let start = Instant::now();
    loop {
        let response = group(bootstrap, &["describe", "workers"])?;
        if response["in_flight"] == count && response["waiting"] == waiting {
            return Ok(response);
        }
        ensure!(start.elapsed() < LIMIT, "not {count} in flight and {waiting} waiting: {response}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

#[test]
fn any_node_reports_in_flight_records_of_a_share_group() -> Result<()> {
    let cluster = cluster(3)?;
    let bootstrap = cluster.bootstrap();
    earliest(&bootstrap, "workers")?;
    run(async {
        let properties = Properties::new().with("group.id", "workers").with("client.id", "a client");
        let mut member = share_member(&bootstrap, &properties).await?;
        let (mut held, mut count) = (Vec::new(), 0);
        while count < RECORDS {
            let Some(mut records) = member.poll(LIMIT).await? else { continue };
            let release = records.for_each(|_, _| {
                count += 1;
                Ok::<_, ()>(AcknowledgeType::Release)
            });
            release?.map_err(|()| anyhow::anyhow!("no errors"))?;
            held.push(records);
        }

        let response = until_in_flight(&bootstrap, RECORDS as u64, 0)?;
        ensure!(response["notices"] == json!([]), "{response}");
        let rows = response["partitions"].as_array().context("partitions")?;
        ensure!(
            rows.len() == 3 && rows.iter().all(|row| row["in_flight"] == 10 && row["deliveries"] == 1),
            "{response}"
        );
        let members = group(&bootstrap, &["members", "workers"])?;
        let one = &members["members"][0];
        ensure!(one["member"] == member.member_id() && one["in_flight"] == RECORDS, "{members}");
        let text = output_text(&bootstrap, &["group", "describe", "workers"], b"")?;
        ensure!(text.contains(", in flight 30\n") && text.contains(" in flight held deliveries "), "{text}");
        for id in [1, 2, 3] {
            let page = api(&cluster, id, "GET /api/groups/workers")?;
            let rows = page["partitions"].as_array().context("partitions")?;
            ensure!(rows.iter().all(|row| row["in_flight"] == 10 && row["deliveries"] == 1), "{page}");
            ensure!(page["members"][0]["in_flight"] == RECORDS && page["notices"] == json!([]), "{page}");
        }

        held.into_iter().for_each(|records| member.acknowledge(records));
        member.commit().await?;
        until_in_flight(&bootstrap, 0, RECORDS as u64)?;
        member.close().await?;
        Ok(())
    })
}

/// Consumes and accepts records until the members have read `wanted` in total. Returns the partitions,
/// offsets and delivery counts in order of arrival.
async fn accepted(
    bootstrap: &str,
    all: &AtomicUsize,
    wanted: usize,
    begun: &Barrier,
) -> Result<Vec<(i32, i64, i16)>> {
    let properties = Properties::new().with("group.id", "queue").with("max.poll.records", "10");
    let mut member = share_member(bootstrap, &properties).await?;
    let mut given = Vec::new();
    while all.load(Relaxed) < wanted {
        let Some(mut records) = member.poll(Duration::from_millis(100)).await? else { continue };
        let before = given.len();
        let accept = records.for_each(|record, count| {
            given.push((record.partition, record.record.offset, count));
            Ok::<_, ()>(AcknowledgeType::Accept)
        });
        accept?.map_err(|()| anyhow::anyhow!("no errors"))?;
        if before == 0 {
            begun.wait().await;
        }
        all.fetch_add(given.len() - before, Relaxed);
        member.acknowledge(records);
    }
    member.close().await?;
    Ok(given)
}

#[test]
fn share_members_get_records_once_and_in_order_without_releases() -> Result<()> {
    let cluster = cluster(1)?;
    let bootstrap = cluster.bootstrap();
    earliest(&bootstrap, "queue")?;
    let many = ["--num-records", "900", "--record-size", "50", "--throughput", "-1"];
    let to = ["kafka-producer-perf-test", "--bootstrap-server", &bootstrap, "--topic", TOPIC];
    output_text(&bootstrap, &[&to[..], &many, &["--command-property", "batch.size=300"]].concat(), b"")?;
    let (read, wanted, begun) = (AtomicUsize::new(0), RECORDS + 900, Barrier::new(2));
    let member = || accepted(&bootstrap, &read, wanted, &begun);
    let (mut all, other) = run(async {
        let both = async { tokio::try_join!(member(), member()) };
        tokio::time::timeout(LIMIT, both).await.context("not all was read")?
    })?;
    for given in [&all, &other] {
        for partition in 0..3 {
            let offsets = given.iter().filter(|(at, ..)| *at == partition).map(|(_, offset, _)| *offset);
            ensure!(offsets.is_sorted_by(|one, next| one < next), "{partition}: {given:?}");
        }
    }
    all.extend(other);
    ensure!(all.iter().all(|(.., count)| *count == 1), "handed out again: {all:?}");
    all.sort_unstable();
    all.dedup();
    ensure!(all.len() == wanted, "{} of {wanted} records", all.len());
    Ok(())
}

#[test]
fn acknowledged_records_are_no_lag_of_a_share_group() -> Result<()> {
    let cluster = cluster(1)?;
    let bootstrap = cluster.bootstrap();
    earliest(&bootstrap, "workers")?;
    // Releasing each partition's first record keeps the start offset at 0.
    run(async {
        let properties = Properties::new().with("group.id", "workers");
        let mut member = share_member(&bootstrap, &properties).await?;
        let (mut held, mut count) = (Vec::new(), 0);
        while count < RECORDS {
            let mut records = member.poll(LIMIT).await?.context("no records")?;
            let outcome = records.for_each(|record, _| {
                count += 1;
                Ok::<_, ()>(if record.record.offset == 0 {
                    AcknowledgeType::Release
                } else {
                    AcknowledgeType::Accept
                })
            });
            outcome?.map_err(|()| anyhow::anyhow!("no errors"))?;
            held.push(records);
        }
        held.into_iter().for_each(|records| member.acknowledge(records));
        member.commit().await?;
        Ok(member.close().await?)
    })?;
    let sum = r#"kafka_consumergroup_lag_sum{consumergroup="workers",topic="orders"} 3"#;
    until_exported(&cluster, &[format!("{sum}\n")])?;
    let (described, page) =
        (group(&bootstrap, &["describe", "workers"])?, api(&cluster, 1, "GET /api/groups/workers")?);
    for response in [&described, &page] {
        let rows = response["partitions"].as_array().context("partitions")?;
        ensure!(
            rows.len() == 3 && rows.iter().all(|row| row["committed"] == 0 && row["lag"] == 1),
            "{response}"
        );
    }
    let listed = api(&cluster, 1, "GET /api/groups")?;
    ensure!(described["lag"] == 3 && listed["groups"][0]["lag"] == 3, "{described} {listed}");
    Ok(())
}

/// Creates a group of each newer type, by joining and leaving with one member.
async fn make_groups(bootstrap: &str) -> Result<()> {
    let cluster = ottla_client::Cluster::connect(bootstrap, &Properties::new()).await?;
    let (id, topics) = ("member-1".to_owned(), Some(vec![TOPIC.to_owned()]));
    for member_epoch in [0, -1] {
        let joins = member_epoch == 0;
        let request = ConsumerGroupHeartbeatRequest {
            group_id: "consumer".to_owned(),
            member_id: id.clone(),
            member_epoch,
            rebalance_timeout_ms: 60_000,
            subscribed_topic_names: topics.clone().filter(|_| joins),
            topic_partitions: joins.then(Vec::new),
            ..Default::default()
        };
        cluster.coordinator(CoordinatorKind::Group, "consumer", &request).await?;
        let request = ShareGroupHeartbeatRequest {
            group_id: "share".to_owned(),
            member_id: id.clone(),
            member_epoch,
            subscribed_topic_names: topics.clone().filter(|_| joins),
            ..Default::default()
        };
        cluster.coordinator(CoordinatorKind::Group, "share", &request).await?;
        let part = Subtopology {
            subtopology_id: "0".to_owned(),
            source_topics: vec![TOPIC.to_owned()],
            ..Default::default()
        };
        let request = StreamsGroupHeartbeatRequest {
            group_id: "streams".to_owned(),
            member_id: id.clone(),
            member_epoch,
            rebalance_timeout_ms: 60_000,
            topology: joins.then(|| Tasks { epoch: 0, subtopologies: vec![part] }),
            active_tasks: joins.then(Vec::new),
            standby_tasks: joins.then(Vec::new),
            warmup_tasks: joins.then(Vec::new),
            process_id: joins.then(|| "process".to_owned()),
            ..Default::default()
        };
        cluster.coordinator(CoordinatorKind::Group, "streams", &request).await?;
    }
    Ok(())
}

#[test]
fn offsets_of_each_kind_of_group_are_reset() -> Result<()> {
    let cluster = cluster(1)?;
    let bootstrap = cluster.bootstrap();
    run(make_groups(&bootstrap))?;
    let kinds = ["classic", "consumer", "share", "streams"];
    let offsets_of = |kind: &str| -> Result<Vec<Value>> {
        let response = group(&bootstrap, &["describe", kind])?;
        let rows = response["partitions"].as_array().context("partitions")?;
        Ok(rows.iter().map(|row| row["committed"].clone()).collect())
    };
    let mut lines = Vec::new();
    for kind in kinds {
        let response = group(&bootstrap, &["reset", kind, "--to", "7", "-t", TOPIC])?;
        ensure!(response["done"] == true, "{kind}: {response}");
        ensure!(offsets_of(kind)? == [7, 7, 7], "{kind}: {:?}", offsets_of(kind)?);
        let labels = format!(r#"consumergroup="{kind}",topic="orders",partition="2""#);
        lines.extend([
            format!("kafka_consumergroup_lag{{{labels}}} 3\n"),
            format!("ottla_consumergroup_lag_seconds{{{labels}}} "),
            format!("kafka_consumergroup_members{{consumergroup=\"{kind}\"}} 0\n"),
            format!("ottla_consumergroup_info{{consumergroup=\"{kind}\",type=\"{kind}\"}} 1\n"),
        ]);
    }
    // Once for all groups, because these metrics are cached.
    until_exported(&cluster, &lines)?;
    for kind in kinds {
        let committed = || offsets_of(kind);
        group(&bootstrap, &["reset", kind, "--to", "-2", "--dry-run"])?;
        ensure!(committed()? == [7, 7, 7], "{kind}: a dry run moves nothing");
        group(&bootstrap, &["reset", kind, "--to", "-2", "-t", "orders:1"])?;
        ensure!(committed()? == [7, 5, 7], "{kind}: {:?}", committed()?);
        group(&bootstrap, &["reset", kind, "--to", "earliest"])?;
        ensure!(committed()? == [0, 0, 0], "{kind}: {:?}", committed()?);

        let console = |query: &str| api(&cluster, 1, &format!("POST /api/groups/{kind}/offsets?{query}"));
        let response = console("to=4&dry_run")?;
        ensure!(response["done"] == false && response["partitions"][2]["to"] == 4, "{kind}: {response}");
        ensure!(committed()? == [0, 0, 0], "{kind}: a dry run moves nothing");
        let response = console("to=4&topic=orders")?;
        ensure!(response["done"] == true && response["left_out"] == json!([]), "{kind}: {response}");
        ensure!(committed()? == [4, 4, 4], "{kind}: {:?}", committed()?);
        // No record has a later timestamp.
        console("to=@9999999999999")?;
        ensure!(committed()? == [10, 10, 10], "{kind}: {:?}", committed()?);
        for wrong in ["", "to=", "to=x", "to=earliest&topic=others"] {
            ensure!(console(wrong)?["error"].is_string(), "{kind}: {wrong}");
        }
        ensure!(committed()? == [10, 10, 10], "{kind}: {:?}", committed()?);
    }
    let listed = output_text(&bootstrap, &["group", "list"], b"")?;
    for kind in kinds {
        let row = listed.lines().find(|line| line.trim_start().starts_with(kind));
        ensure!(row.is_some_and(|row| row.matches(kind).count() > 1), "{kind} is of another kind: {listed}");
    }
    Ok(())
}

#[test]
fn a_group_lags_before_its_first_commit() -> Result<()> {
    let cluster = cluster(1)?;
    let bootstrap = cluster.bootstrap();
    let mut consumer = Command::new(OTTLA);
    consumer.args(["kafka-console-consumer", "--bootstrap-server", &bootstrap, "--topic", TOPIC]);
    consumer.args(["--group", "stuck", "--command-property", "enable.auto.commit=false"]);
    let _consumer = Process(consumer.stdout(Stdio::null()).spawn()?);
    let labels = r#"consumergroup="stuck",topic="orders""#;
    let lines = [
        format!("kafka_consumergroup_lag_sum{{{labels}}} {RECORDS}\n"),
        format!("ottla_consumergroup_lag_seconds{{{labels},partition=\"0\"}} "),
    ];
    until_exported(&cluster, &lines)?;
    let row = api(&cluster, 1, "GET /api/groups")?["groups"][0].take();
    for described in
        [row, api(&cluster, 1, "GET /api/groups/stuck")?, group(&bootstrap, &["describe", "stuck"])?]
    {
        ensure!(described["lag"] == RECORDS, "{described}");
    }
    Ok(())
}
