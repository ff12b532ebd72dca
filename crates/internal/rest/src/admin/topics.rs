//! The topics, partitions, replicas and reassignments of v3.

use std::time::Duration;

use ottla_admin::acl::Operation;
use ottla_admin::{NewPartitions, NewTopic, all_ok};
use ottla_client::TopicPartition;
use ottla_protocol::messages::MetadataRequest;
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::v3::{Api, topic_path};
use super::{name, partition, topic};
use crate::call::number;
use crate::error::{BAD_REQUEST, Error, NO_PARTITION, NOT_FOUND, Result};
use crate::reply::Reply;
use crate::routes;

/// How long a change waits to appear in this broker's metadata, so that the client's next request sees it.
const VISIBILITY_WAIT: Duration = Duration::from_secs(2);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Create {
    topic_name: String,
    partitions_count: Option<i32>,
    replication_factor: Option<i16>,
    replicas_assignments: Option<Vec<Assignment>>,
    configs: Option<Vec<Config>>,
    validate_only: Option<bool>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Assignment {
    partition_id: usize,
    broker_ids: Vec<i32>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Config {
    name: String,
    value: Value,
}

pub(super) async fn serve(api: &Api<'_>, path: &[&str]) -> Result<Reply> {
    let body = match (api.call.method(), path) {
        ("GET", []) => api.list("KafkaTopic", "/topics", list(api, None).await?),
        ("POST", []) => return create(api).await,
        ("GET", [name]) => describe(api, name).await?,
        ("PATCH", [name]) => grow(api, name).await?,
        ("DELETE", [name]) => {
            // By its ID, so that a retry cannot delete a topic that was created again.
            api.admin.delete_topic_by_id(topic(api.cluster, name).await?.topic_id).await?;
            await_partitions(api, name, |count| count.is_none()).await;
            return Ok(Reply::no_content());
        }
        ("GET", [name, "partitions", index, "reassignment"]) => reassignments(api, name, index).await?,
        ("GET", [name, "partitions", rest @ ..]) => partitions(api, &topic(api.cluster, name).await?, rest)?,
        _ => return Err(routes::unknown(api.call)),
    };
    Ok(Reply::json(&body))
}

fn resource(
    api: &Api<'_>,
    name: &str,
    is_internal: bool,
    (partitions, replicas): (usize, usize),
    operations: Value,
) -> Value {
    let path = topic_path(name);
    let fields = json!({
        "topic_name": name,
        "is_internal": is_internal,
        "replication_factor": replicas,
        "partitions_count": partitions,
        "partition_reassignments": api.related(&format!("{path}/partitions/-/reassignment")),
        "authorized_operations": operations,
    });
    api.resource("KafkaTopic", &path, fields, &["partitions", "configs"])
}

async fn list(api: &Api<'_>, only: Option<&str>) -> Result<Vec<Value>> {
    #[derive(Deserialize)]
    struct Query {
        #[serde(default, alias = "includeAuthorizedOperations")]
        include_authorized_operations: bool,
    }
    let request = MetadataRequest {
        topics: only
            .map(|name| vec![MetadataRequestTopic { name: Some(name.to_owned()), ..Default::default() }]),
        allow_auto_topic_creation: false,
        include_topic_authorized_operations: api.call.query::<Query>()?.include_authorized_operations,
        ..Default::default()
    };
    let mut topics = api.cluster.any(&request).await?.topics;
    topics.sort_unstable_by(|one, other| one.name.cmp(&other.name));
    let describe = |topic: &MetadataResponseTopic| {
        Error::check(topic.error_code, format_args!("topic {}", name(topic)))?;
        let is_allowed =
            |operation: &&Operation| topic.topic_authorized_operations & (1 << operation.code()) != 0;
        let operations =
            Operation::VALUES.iter().filter(is_allowed).map(|operation| operation.name()).collect();
        let size = (topic.partitions.len(), topic.partitions.first().map_or(0, |it| it.replica_nodes.len()));
        Ok(resource(api, name(topic), topic.is_internal, size, operations))
    };
    topics.iter().filter(|topic| only.is_some() || !topic.is_internal).map(describe).collect()
}

async fn describe(api: &Api<'_>, name: &str) -> Result<Value> {
    Ok(list(api, Some(name)).await?.pop().unwrap_or_default())
}

async fn create(api: &Api<'_>) -> Result<Reply> {
    let request: Create = api.call.json()?;
    let (name, validate_only) = (&request.topic_name, request.validate_only.unwrap_or(false));
    let configs = request.configs.into_iter().flatten();
    let configs =
        configs.filter_map(|config| Some((config.name, super::configs::text(config.value)?))).collect();
    let mut assignments = request.replicas_assignments.unwrap_or_default();
    assignments.sort_unstable_by_key(|it| it.partition_id);
    if assignments.iter().enumerate().any(|(index, it)| it.partition_id != index) {
        return Err(Error::new(
            BAD_REQUEST,
            "replicas_assignments must have each partition once, starting at 0",
        ));
    }
    let new = NewTopic::new(name, request.partitions_count, request.replication_factor).configs(configs);
    let new = new.assignment(assignments.into_iter().map(|it| it.broker_ids).collect());
    let (_, created) =
        all_ok(api.admin.create_topics(vec![new], validate_only).await?)?.pop().unwrap_or_default();
    let size = (created.num_partitions.max(0) as usize, created.replication_factor.max(0) as usize);
    let body = resource(api, name, false, size, json!([]));
    if validate_only {
        return Ok(Reply::json(&body));
    }
    await_partitions(api, name, |count| count.is_some()).await;
    Ok(Reply::json(&body)
        .with_status(201)
        .with_header("location", body["metadata"]["self"].as_str().unwrap_or_default()))
}

async fn grow(api: &Api<'_>, name: &str) -> Result<Value> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Grow {
        partitions_count: i32,
    }
    let wanted = api.call.json::<Grow>()?.partitions_count;
    all_ok(api.admin.create_partitions(vec![NewPartitions::new(name, wanted, None)], false).await?)?;
    await_partitions(api, name, |count| count >= Some(wanted as usize)).await;
    describe(api, name).await
}

async fn await_partitions(api: &Api<'_>, name: &str, is_visible: impl Fn(Option<usize>) -> bool) {
    let (host, since) = (&api.call.gateway.host, Instant::now());
    while !is_visible(host.image().topics.by_name(name).map(|it| it.partitions.len()))
        && since.elapsed() < VISIBILITY_WAIT
    {
        sleep(Duration::from_millis(2)).await;
    }
}

fn partitions(api: &Api<'_>, topic: &MetadataResponseTopic, path: &[&str]) -> Result<Value> {
    let base = format!("{}/partitions", topic_path(name(topic)));
    let describe = |it: &MetadataResponsePartition| {
        let path = format!("{base}/{}", it.partition_index);
        let leader = (it.leader_id >= 0).then(|| api.related(&format!("{path}/replicas/{}", it.leader_id)));
        let fields = json!({"topic_name": name(topic), "partition_id": it.partition_index, "leader": leader});
        api.resource("KafkaPartition", &path, fields, &["replicas", "reassignment"])
    };
    let Some((index, path)) = path.split_first() else {
        return Ok(api.list("KafkaPartition", &base, topic.partitions.iter().map(describe)));
    };
    let found = partition(topic, number(index, NO_PARTITION)?)?;
    let mut replicas = found.replica_nodes.iter().map(|id| replica(api, topic, found, *id));
    match path {
        [] => Ok(describe(found)),
        ["replicas"] => Ok(api.list("KafkaReplica", &format!("{base}/{index}/replicas"), replicas)),
        ["replicas", id] => {
            let id = number(id, NOT_FOUND)?;
            replicas
                .find(|it| it["broker_id"] == id)
                .ok_or_else(|| Error::new(NOT_FOUND, format!("broker {id} has no replica of the partition")))
        }
        _ => Err(routes::unknown(api.call)),
    }
}

fn replica(
    api: &Api<'_>,
    topic: &MetadataResponseTopic,
    partition: &MetadataResponsePartition,
    broker: i32,
) -> Value {
    let path =
        format!("{}/partitions/{}/replicas/{broker}", topic_path(name(topic)), partition.partition_index);
    let fields = json!({
        "topic_name": name(topic),
        "partition_id": partition.partition_index,
        "broker_id": broker,
        "is_leader": partition.leader_id == broker,
        "is_in_sync": partition.isr_nodes.contains(&broker),
        "broker": api.related(&format!("/brokers/{broker}")),
    });
    api.resource("KafkaReplica", &path, fields, &[])
}

pub(super) async fn replicas_on(api: &Api<'_>, broker: i32) -> Result<Value> {
    let topics = api.cluster.metadata(None).await?.topics;
    let all =
        topics.iter().flat_map(|topic| topic.partitions.iter().map(move |partition| (topic, partition)));
    let own = all
        .filter(|(_, it)| it.replica_nodes.contains(&broker))
        .map(|(topic, it)| replica(api, topic, it, broker));
    Ok(api.list("KafkaReplica", &format!("/brokers/{broker}/partition-replicas"), own))
}

/// `-` stands for every topic or partition.
async fn reassignments(api: &Api<'_>, name: &str, index: &str) -> Result<Value> {
    let partitions: Option<Vec<_>> = match name {
        "-" => None,
        _ => Some(
            topic(api.cluster, name)
                .await?
                .partitions
                .iter()
                .map(|it| TopicPartition::new(name, it.partition_index))
                .collect(),
        ),
    };
    let ongoing = api.admin.list_reassignments(partitions.as_deref()).await?.into_iter();
    let wanted = ongoing.filter(|(at, _)| [&*at.partition.to_string(), "-"].contains(&index));
    let mut found = wanted.map(|(at, it)| {
        let path = format!("{}/partitions/{}", topic_path(&at.topic), at.partition);
        let fields = json!({
            "topic_name": &*at.topic,
            "partition_id": at.partition,
            "adding_replicas": it.adding_replicas,
            "removing_replicas": it.removing_replicas,
            "replicas": api.related(&format!("{path}/replicas")),
        });
        api.resource("KafkaReassignment", &format!("{path}/reassignment"), fields, &[])
    });
    match index {
        "-" => Ok(api.list(
            "KafkaReassignment",
            &format!("{}/partitions/-/reassignment", topic_path(name)),
            found,
        )),
        _ => found
            .next()
            .ok_or_else(|| Error::new(NOT_FOUND, format!("{name}-{index} is not being reassigned"))),
    }
}
