//! Creates the audit topic, and produces the node's events to it.
//!
//! A batch whose response is lost is sent again, so an event can be stored twice. Its `metadata.uid` identifies it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_audit::Encoded;
use ottla_base::AUDIT_TOPIC;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::ProduceRequest;
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::wire::Records;
use ottla_records::{BatchBuilder, Compression, NewRecord};
use tokio::time::{sleep, timeout};
use tracing::info;

use crate::audit::BATCH_MARK;
use crate::services::Services;

/// The initial and maximum retry backoff.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(20), Duration::from_secs(1));
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);
const PRODUCE_TIMEOUT_MS: i32 = 5_000;
/// Smaller batches are not compressed.
const COMPRESS_FROM_EVENTS: usize = 8;

/// Stores events until the node stops.
pub(crate) async fn run(services: Arc<Services>) {
    let mut pause = BACKOFF.0;
    loop {
        let batch = services.audit.next_batch().await;
        let stored = timeout(ATTEMPT_TIMEOUT, store(&services, &batch)).await;
        match stored.unwrap_or_else(|_| Err("the request timed out".to_owned())) {
            Ok(()) => {
                services.audit.note_stored(&batch);
                pause = BACKOFF.0;
            }
            Err(why) => {
                services.audit.note_failure(why);
                sleep(pause).await;
                pause = (pause * 2).min(BACKOFF.1);
            }
        }
    }
}

async fn store(services: &Services, events: &[Encoded]) -> Result<(), String> {
    if !services.lifecycle.is_serving() {
        return Err("this node is not serving".to_owned());
    }
    if services.metadata.image().topics.by_name(AUDIT_TOPIC).is_none() {
        create_topic(services).await?;
    }
    let (topic_id, leader) = {
        let image = services.metadata.image();
        let topic =
            image.topics.by_name(AUDIT_TOPIC).ok_or("this node's metadata does not have the topic yet")?;
        (topic.id, topic.partition(0).filter(|it| it.has_leader()).ok_or("it has no leader")?.leader)
    };
    let partition_data =
        vec![PartitionProduceData { index: 0, records: Some(Records::Bytes(encode(events))) }];
    let topic_data = vec![TopicProduceData { name: AUDIT_TOPIC.to_owned(), topic_id, partition_data }];
    let request =
        ProduceRequest { acks: -1, timeout_ms: PRODUCE_TIMEOUT_MS, topic_data, ..Default::default() };
    let response = services.inter_broker.call(leader, request).await.map_err(|error| {
        format!(
            "Produce to broker {leader} failed with {}; check this node's inter-broker settings",
            error.name()
        )
    })?;
    let result = response.responses.into_iter().flat_map(|topic| topic.partition_responses).next();
    check("Produce", result.map(|it| it.error_code))
}

fn encode(events: &[Encoded]) -> Bytes {
    let codec = if events.len() < COMPRESS_FROM_EVENTS { Compression::None } else { Compression::Lz4 };
    let mut batch = BatchBuilder::new(0).leader_epoch(BATCH_MARK).compression(codec, None);
    for event in events {
        batch.append(&NewRecord::new(event.time_ms, None, Some(event.json.as_bytes())));
    }
    batch.build().into()
}

async fn create_topic(services: &Services) -> Result<(), String> {
    let replication_factor = services.config.file().groups.offsets_replication_factor;
    let configs = [
        ("cleanup.policy", "delete"),
        // 90 days, and at most 4 GiB.
        ("retention.ms", "7776000000"),
        ("retention.bytes", "4294967296"),
        ("segment.bytes", "67108864"),
        ("max.message.bytes", "1048588"),
        ("min.insync.replicas", if replication_factor >= 3 { "2" } else { "1" }),
        ("unclean.leader.election.enable", "false"),
    ];
    let config = |(name, value): (&str, &str)| CreatableTopicConfig {
        name: name.to_owned(),
        value: Some(value.to_owned()),
    };
    let topic = CreatableTopic {
        name: AUDIT_TOPIC.to_owned(),
        num_partitions: 1,
        replication_factor,
        assignments: Vec::new(),
        configs: configs.map(config).into(),
    };
    let response =
        services.controller().create_own_topics(vec![topic]).await.map_err(|error| error.to_string())?;
    let code = response.topics.first().map(|it| it.error_code);
    if code != Some(ErrorCode::TopicAlreadyExists.code()) {
        check("CreateTopics", code)?;
        info!("created {AUDIT_TOPIC} for the audit log, with replication factor {replication_factor}");
    }
    Ok(())
}

fn check(api: &str, code: Option<i16>) -> Result<(), String> {
    let error = code.and_then(ErrorCode::from_i16).unwrap_or(ErrorCode::UnknownServerError);
    let remedy = match error {
        ErrorCode::None => return Ok(()),
        ErrorCode::InvalidReplicationFactor => {
            "; start more brokers, or lower offsets.topic.replication.factor"
        }
        ErrorCode::TopicAuthorizationFailed | ErrorCode::InvalidTopicException => {
            "; allow the nodes' principal Create and Write on the topic, and ClusterAction on the cluster"
        }
        _ => "",
    };
    Err(format!("{api} failed with {}{remedy}", error.name()))
}
