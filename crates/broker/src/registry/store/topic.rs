//! The registry's topic: its metadata, its creation, and the check that it does not exist.

use std::sync::Arc;
use std::time::Duration;

use ottla_metadata::Image;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_registry::consistency::{Failure, Reply, Topic};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tracing::info;

use super::brokers::{Brokers, error_name, only, refused};
use super::{SchemaStore, checkpoint, stopping};
use crate::mirror;
use crate::partition::ReplicaManager;

/// A lower `delete.retention.ms` counts as this, so that a load has time to finish.
const MIN_DELETE_RETENTION_MS: i64 = 600_000;
/// How long another broker has to contradict the controller.
const WITNESS_TIMEOUT: Duration = Duration::from_millis(500);
/// How long the other brokers have to name their topic.
const AGREEMENT_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the topic as the node's metadata shows it.
pub(super) fn describe(replicas: &ReplicaManager, image: &Image, name: &str) -> Option<Topic> {
    let found = image.topics.by_name(name)?;
    let (partition, config) = (found.partition(0)?, replicas.topic_config(image, name));
    let mut topic = Topic::default();
    (topic.id, topic.partitions) = (found.id, found.partitions.len());
    topic.is_compact_only = config.cleanup.compact && !config.cleanup.delete;
    topic.is_imported = checkpoint::is_imported(image, name);
    topic.delete_retention_ms = config.delete_retention_ms.max(MIN_DELETE_RETENTION_MS);
    topic.min_insync_replicas = config.min_insync_replicas.max(1) as usize;
    (topic.leader, topic.leader_epoch) = (partition.leader, partition.leader_epoch);
    topic.replicas = partition.replicas.to_vec();
    topic.electable = [&partition.isr[..], partition.elr()].concat();
    Some(topic)
}

/// Sends CreateTopics to the active controller, and returns its error with a description.
async fn request(
    store: &SchemaStore,
    topic: CreatableTopic,
    validate_only: bool,
) -> Result<(Option<ErrorCode>, String), Reply> {
    let controller = store.controller.get().ok_or_else(|| Reply::Refused(stopping()))?;
    let name = &store.settings.topic;
    let response = controller.request_own_topics(vec![topic], validate_only).await;
    let response =
        response.map_err(|error| Reply::Failed(format!("CreateTopics for {name} failed: {error}")))?;
    let result = only(response.topics)?;
    let message = result.error_message.map(|message| format!(" ({message})")).unwrap_or_default();
    let failed = format!("CreateTopics for {name} failed with {}{message}", error_name(result.error_code));
    match ErrorCode::from_i16(result.error_code) {
        Some(ErrorCode::TopicAuthorizationFailed | ErrorCode::ClusterAuthorizationFailed) => Err(refused(
            Failure::STORE,
            format!(
                "{failed}; allow the brokers' principal Create on the topic, or create it with one partition and cleanup.policy=compact"
            ),
        )),
        error => Ok((error, failed)),
    }
}

/// The node's metadata may lag, so the active controller must confirm this. A controller that was just paused may have been
/// replaced without knowing it, so two other brokers are asked as well.
pub(super) async fn confirm_absence(store: &SchemaStore, brokers: &Brokers) -> Result<Reply, Reply> {
    let (image, name) = (store.replicas.image(), &store.settings.topic);
    let [first, second] = {
        let active = image.brokers.values().filter(|broker| broker.is_active()).map(|broker| broker.id);
        let mut others = active.filter(|id| *id != store.replicas.node_id());
        [others.next(), others.next()]
    };
    let knows = |broker: Option<i32>| async move {
        let Some(broker) = broker else { return false };
        timeout(WITNESS_TIMEOUT, brokers.knows_topic(broker)).await == Ok(true)
    };
    let topic =
        CreatableTopic { name: name.clone(), num_partitions: 1, replication_factor: 1, ..Default::default() };
    let (validated, first, second) = tokio::join!(request(store, topic, true), knows(first), knows(second));
    let (error, failed) = validated?;
    if first || second || error == Some(ErrorCode::TopicAlreadyExists) {
        return Err(Reply::Failed(format!("the metadata of this node does not have {name} yet")));
    }
    // The controller checks for an existing topic before these.
    match error {
        Some(
            ErrorCode::None
            | ErrorCode::InvalidReplicationFactor
            | ErrorCode::InvalidTopicException
            | ErrorCode::PolicyViolation
            | ErrorCode::ThrottlingQuotaExceeded,
        ) => Ok(Reply::Done),
        _ => Err(Reply::Failed(failed)),
    }
}

/// Fails if another broker is known to use another topic. A second topic would give out the same IDs again.
async fn check_agreement(store: &SchemaStore, brokers: &Arc<Brokers>) -> Result<(), Reply> {
    let (image, name, mut asked) = (store.replicas.image(), &store.settings.topic, JoinSet::new());
    for broker in image.brokers.values() {
        let (id, brokers) = (broker.id, brokers.clone());
        if broker.is_active() && id != store.replicas.node_id() {
            asked.spawn(async move { (id, timeout(AGREEMENT_TIMEOUT, brokers.configured_topic(id)).await) });
        }
    }
    while let Some(response) = asked.join_next().await {
        if let Ok((id, Ok(Some(other)))) = response
            && other != *name
        {
            let message = format!(
                "{name} was not created, because the schema registry of broker {id} uses the topic {other}; set \
                 ottla.schema.registry.topic to the same value on every broker"
            );
            return Err(refused(Failure::STORE, message));
        }
    }
    Ok(())
}

pub(super) async fn create(store: &SchemaStore, brokers: &Arc<Brokers>) -> Result<Reply, Reply> {
    mirror::check_unreserved(&store.replicas.image(), &store.settings.topic)
        .map_err(|why| refused(Failure::STORE, why))?;
    check_agreement(store, brokers).await?;
    let (name, replicas) = (&store.settings.topic, store.replicas.config().groups.offsets_replication_factor);
    let configs = [
        ("cleanup.policy", "compact".to_owned()),
        ("min.insync.replicas", replicas.min(2).to_string()),
        ("unclean.leader.election.enable", "false".to_owned()),
        // Records in other topics refer to these IDs, so a power loss must not take them back.
        ("flush.messages", "1".to_owned()),
    ];
    let topic = CreatableTopic {
        name: name.clone(),
        num_partitions: 1,
        replication_factor: replicas,
        assignments: Vec::new(),
        configs: configs
            .map(|(name, value)| CreatableTopicConfig { name: name.to_owned(), value: Some(value) })
            .into(),
    };
    let (error, failed) = request(store, topic, false).await?;
    let remedy = match error {
        Some(ErrorCode::None) => {
            info!("created {name} for the schema registry, with replication factor {replicas}");
            return Ok(Reply::Done);
        }
        Some(ErrorCode::TopicAlreadyExists) => return Ok(Reply::Done),
        Some(ErrorCode::InvalidReplicationFactor) => {
            "start more brokers, or lower offsets.topic.replication.factor"
        }
        Some(ErrorCode::InvalidTopicException) => "set ottla.schema.registry.topic to another name",
        Some(ErrorCode::PolicyViolation) => {
            "exempt it from the policy: on Ottla, give every controller this broker's ottla.schema.registry.topic"
        }
        Some(ErrorCode::InvalidConfig) => "create it with one partition and cleanup.policy=compact",
        _ => return Err(Reply::Failed(failed)),
    };
    Err(refused(Failure::STORE, format!("{failed}; {remedy}")))
}
