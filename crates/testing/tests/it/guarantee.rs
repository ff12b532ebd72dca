//! Requests during ordinary faults: what Ottla serves, and where it waits (`docs/STATUS.md`).

use std::time::{Duration, Instant};

use ottla_admin::{Admin, ConfigResourceType, NewTopic, Offsets, all_ok};
use ottla_client::{Connection, Properties, TopicPartition};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::{FetchRequest, ListOffsetsRequest, ProduceRequest};
use ottla_protocol::wire::Records;
use ottla_records::{BatchBuilder, NewRecord};
use ottla_testing::{Builder, Cluster};
use tokio::time::{sleep, timeout};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const LIMIT: Duration = Duration::from_secs(120);
/// Versions that name a topic by its name.
const PRODUCE_VERSION: i16 = 9;
const FETCH_VERSION: i16 = 12;

/// A cluster with the topic `t`, whose only partition is led by the first of its replicas.
struct Fixture<'a> {
    nodes: &'a Cluster,
    client: ottla_client::Cluster,
    leader: Connection,
}

fn run(
    builder: Builder,
    replicas: &[i32],
    settings: &[(&str, &str)],
    test: impl AsyncFnOnce(Fixture<'_>) -> Result<()>,
) -> Result<()> {
    let nodes = builder.start()?;
    let test = async {
        let client = ottla_client::Cluster::connect(&nodes.bootstrap_servers(), &Properties::new()).await?;
        let settings = settings.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        let topic = NewTopic::new("t", None, None).assignment(vec![replicas.to_vec()]).configs(settings);
        all_ok(Admin::new(&client).create_topics(vec![topic], false).await?)?;
        let fixture = Fixture { nodes: &nodes, leader: client.connection(replicas[0]).await?, client };
        until(async || Ok(fixture.produce(-1, batch(Some("first"))).await? == ErrorCode::None)).await?;
        test(fixture).await
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async { timeout(LIMIT, test).await? })
}

async fn until(mut is_reached: impl AsyncFnMut() -> Result<bool>) -> Result<()> {
    while !is_reached().await? {
        sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}

fn built(mut batch: BatchBuilder, key: &str, value: Option<&str>) -> Vec<u8> {
    let now_ms = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as i64;
    batch.append(&NewRecord::new(now_ms, Some(key.as_bytes()), value.map(str::as_bytes)));
    batch.build()
}

fn batch(value: Option<&str>) -> Vec<u8> {
    built(BatchBuilder::new(0), "key", value)
}

fn code(number: i16) -> ErrorCode {
    ErrorCode::from_i16(number).unwrap()
}

impl Fixture<'_> {
    async fn produce(&self, acks: i16, batch: Vec<u8>) -> Result<ErrorCode> {
        let partition_data =
            vec![PartitionProduceData { index: 0, records: Some(Records::Bytes(batch.into())) }];
        let topic_data = vec![TopicProduceData { name: "t".into(), partition_data, ..Default::default() }];
        let request = ProduceRequest { acks, timeout_ms: 30_000, topic_data, ..Default::default() };
        let response = self.leader.call_within(PRODUCE_VERSION, &request, LIMIT).await?;
        Ok(code(response.responses[0].partition_responses[0].error_code))
    }

    async fn fetch(&self, fetch_offset: i64) -> Result<ErrorCode> {
        let partitions =
            vec![FetchPartition { fetch_offset, partition_max_bytes: 1_000, ..Default::default() }];
        let topics = vec![FetchTopic { topic: "t".into(), partitions, ..Default::default() }];
        let request = FetchRequest { max_wait_ms: 600_000, min_bytes: 1, topics, ..Default::default() };
        let response = self.leader.call_within(FETCH_VERSION, &request, LIMIT).await?;
        Ok(code(response.responses[0].partitions[0].error_code))
    }

    /// Returns the log start offset on a node, once it leads.
    async fn log_start(&self, node: i32) -> Result<i64> {
        let partitions = vec![ListOffsetsPartition { timestamp: -2, ..Default::default() }];
        let topics = vec![ListOffsetsTopic { name: "t".into(), partitions }];
        let request = ListOffsetsRequest { replica_id: -1, topics, ..Default::default() };
        loop {
            if let Ok(connection) = self.client.connection(node).await
                && let Ok(response) = connection.call(&request).await
                && response.topics[0].partitions[0].error_code == 0
            {
                return Ok(response.topics[0].partitions[0].offset);
            }
            sleep(Duration::from_millis(20)).await;
        }
    }

    fn has_notice(&self, node: i32, text: &str) -> Result<bool> {
        Ok(self.nodes.node(node)?.status().notices.iter().any(|notice| notice.contains(text)))
    }
}

#[test]
fn a_request_beyond_the_log_end_fails_for_good_only_if_the_followers_confirm_the_leader() -> Result<()> {
    // The paused follower must stay in the ISR.
    let builder = Cluster::builder().nodes(3).property("broker.session.timeout.ms", 600_000);
    run(builder, &[1, 2, 3], &[], async |fixture| {
        let sequenced = |sequence| built(BatchBuilder::new(0).producer(7, 0, sequence), "key", Some("value"));
        let errors = async || {
            Ok::<_, Box<dyn std::error::Error>>([
                fixture.produce(-1, sequenced(9)).await?,
                fixture.fetch(99).await?,
            ])
        };
        let are_final = async || {
            Ok(errors().await? == [ErrorCode::OutOfOrderSequenceNumber, ErrorCode::OffsetOutOfRange])
        };
        assert_eq!(fixture.produce(-1, sequenced(0)).await?, ErrorCode::None);
        until(are_final).await?;
        fixture.nodes.pause(3)?;
        while !fixture.has_notice(1, "has not confirmed that this broker still leads")? {
            assert_eq!(errors().await?, [ErrorCode::NotLeaderOrFollower; 2]);
        }
        fixture.nodes.resume(3)?;
        until(are_final).await
    })
}

#[test]
fn acks_1_works_after_one_of_two_combined_nodes_has_died() -> Result<()> {
    // The survivor is the active controller in one of the runs, most of the time.
    for replicas in [[1, 2], [2, 1]] {
        let builder = Cluster::builder()
            .nodes(2)
            .property("broker.session.timeout.ms", 3_000)
            .property("broker.heartbeat.interval.ms", 500);
        run(builder, &replicas, &[], async |fixture| {
            fixture.nodes.kill(replicas[1])?;
            let killed = Instant::now();
            while killed.elapsed() < Duration::from_secs(3) {
                assert_eq!(fixture.produce(1, batch(Some("value"))).await?, ErrorCode::None);
                sleep(Duration::from_millis(50)).await;
            }
            Ok(())
        })?;
    }
    Ok(())
}

#[test]
fn a_deletion_below_the_minimum_isr_succeeds_and_survives_the_election_of_the_absent_replica() -> Result<()> {
    run(Cluster::builder().nodes(3), &[1, 2], &[("min.insync.replicas", "2")], async |fixture| {
        assert_eq!(fixture.produce(-1, batch(Some("second"))).await?, ErrorCode::None);
        fixture.nodes.stop(2)?;
        let admin = Admin::new(&fixture.client);
        let deleted = admin.delete_records_on(1, &Offsets::from([(TopicPartition::new("t", 0), 1)])).await?;
        assert_eq!(deleted[0].1.as_ref().ok(), Some(&1), "{deleted:?}");
        let is_recorded = async || {
            let settings = admin.describe_configs(ConfigResourceType::Broker, "", None).await?;
            Ok::<_, Box<dyn std::error::Error>>(
                settings.iter().any(|it| it.name.starts_with("ottla.deleted.records.")),
            )
        };
        until(is_recorded).await?;
        fixture.nodes.stop(1)?;
        fixture.nodes.restart(2)?;
        assert_eq!(fixture.log_start(2).await?, 1);
        fixture.nodes.restart(1)?;
        until(async || Ok(!is_recorded().await?)).await
    })
}

#[test]
fn tombstones_that_wait_for_a_replica_are_reported_until_it_returns() -> Result<()> {
    const NOTICE: &str = "keeps the expired tombstones and transaction markers of t-0";
    let settings = [
        ("cleanup.policy", "compact"),
        ("delete.retention.ms", "1"),
        ("segment.ms", "10"),
        ("min.cleanable.dirty.ratio", "0"),
        ("min.insync.replicas", "1"),
    ];
    run(
        Cluster::builder().nodes(3).property("log.cleaner.backoff.ms", 20),
        &[1, 2],
        &settings,
        async |fixture| {
            fixture.nodes.stop(2)?;
            assert_eq!(fixture.produce(-1, batch(None)).await?, ErrorCode::None);
            until(async || {
                fixture.produce(-1, built(BatchBuilder::new(0), "other", Some("value"))).await?;
                fixture.has_notice(1, NOTICE)
            })
            .await?;
            fixture.nodes.restart(2)?;
            until(async || Ok(!fixture.has_notice(1, NOTICE)?)).await
        },
    )
}
