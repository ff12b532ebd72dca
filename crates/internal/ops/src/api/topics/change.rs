//! Creates a topic, adds partitions to it, and deletes it.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_admin::{Admin, NewPartitions, NewTopic};
use ottla_client::Cluster;
use ottla_protocol::messages::metadata_response::MetadataResponseTopic;
use serde::{Deserialize, Serialize};

use super::details::{Detail, Details};
use super::{MAX_NAME, Operation, TopicNamePath, await_visible, found, is_internal, may_delete};
use crate::api::configs::check_entry;
use crate::api::{ApiError, Call, Change};

/// Returns a handle whose time limit for the broker is below the client's, so that the broker can report why it ran out.
pub(super) fn admin(cluster: &Cluster) -> Admin {
    Admin::new(cluster).broker_timeout(Duration::from_millis(4_500)).without_quota_retries()
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct TopicCreation {
    /// `num.partitions` by default.
    partitions: Option<i32>,
    /// `default.replication.factor` by default.
    replication_factor: Option<i16>,
    /// Topic configuration, such as `retention.ms`.
    configs: Option<BTreeMap<String, String>>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct TopicCreated {
    partitions: i32,
    replication_factor: i16,
    /// The effective configuration. Empty if the caller may not describe it.
    configs: BTreeMap<String, String>,
}

pub(super) async fn create(
    call: Call,
    at: TopicNamePath,
    body: TopicCreation,
) -> Result<Change<TopicCreated>, ApiError> {
    let name = at.topic;
    check_name(&name)?;
    if body.partitions.is_some_and(|count| count < 1)
        || body.replication_factor.is_some_and(|count| count < 1)
    {
        return Err(ApiError::bad_request(
            "the partition count and the replication factor must be at least 1",
        ));
    }
    let cluster = call.brokers().await?;
    let mut command = call.command("kafka-topics.sh").await?.flag("--create").option("--topic", &name);
    if let Some(partitions) = body.partitions {
        command = command.option("--partitions", partitions);
    }
    if let Some(factor) = body.replication_factor {
        command = command.option("--replication-factor", factor);
    }
    let mut configs = Vec::new();
    for (key, value) in body.configs.unwrap_or_default() {
        let value = value.trim().to_owned();
        check_entry(&key, &value)?;
        // `kafka-topics.sh --config` cannot express these.
        if value.is_empty() || value.contains('=') {
            return Err(ApiError::bad_request(format!(
                "the value of {key} is empty or contains '=': create the topic first, then set it"
            )));
        }
        command = command.option("--config", format!("{key}={value}"));
        configs.push((key, value));
    }
    let topic = NewTopic::new(&name, body.partitions, body.replication_factor).configs(configs);
    let permission = "the Create permission on the topic or the cluster";
    let operation = Operation::new(&call, format!("create topic {name}"), permission);
    let result =
        operation.only(&call, admin(&cluster).create_topics(vec![topic], call.dry_run).await).await?;
    if !call.dry_run {
        await_partitions(&cluster, &name, Some(1)).await;
    }
    let configs = result.configs.unwrap_or_default().into_iter().filter(|config| !config.is_sensitive);
    let created = TopicCreated {
        // The broker omits both for a caller without DescribeConfigs.
        partitions: body.partitions.unwrap_or(result.num_partitions),
        replication_factor: body.replication_factor.unwrap_or(result.replication_factor),
        configs: configs.filter_map(|config| Some((config.name, config.value?))).collect(),
    };
    Ok(call.change(command, created))
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct TopicGrowth {
    /// The new total number of partitions.
    partitions: i32,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct TopicGrown {
    partitions_before: usize,
    partitions: i32,
}

pub(super) async fn grow(
    call: Call,
    at: TopicNamePath,
    body: TopicGrowth,
) -> Result<Change<TopicGrown>, ApiError> {
    let (cluster, name, count) = (call.brokers().await?, at.topic, body.partitions);
    let topic = user_topic(&cluster, &name).await?;
    let before = topic.partitions.len();
    let call = call.pinned((topic.topic_id, before))?;
    let Some(wanted) = usize::try_from(count).ok().filter(|wanted| *wanted > before) else {
        return Err(ApiError::bad_request(format!(
            "the partition count of topic {name} is {before} and can only grow: give a larger number"
        )));
    };
    let command = call.command("kafka-topics.sh").await?.flag("--alter");
    let command = command.option("--topic", literal_pattern(&name)).option("--partitions", count);
    let topics = vec![NewPartitions::new(&name, count, None)];
    let action = format!("add partitions to topic {name}");
    let operation = Operation::new(&call, action, "the Alter permission on the topic");
    operation.only(&call, admin(&cluster).create_partitions(topics, call.dry_run).await).await?;
    if !call.dry_run {
        await_partitions(&cluster, &name, Some(wanted)).await;
    }
    Ok(call.change(command, TopicGrown { partitions_before: before, partitions: count }))
}

/// No options. A stray field, such as a misplaced `dry_run`, is rejected.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct TopicDeletion {}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct TopicDeleted {
    partitions: usize,
    /// Only in a preview.
    records: Option<i64>,
    /// Only in a preview.
    size_bytes: Option<i64>,
    /// The size in tiered storage. Only in the preview of a tiered topic.
    remote_bytes: Option<u64>,
    /// False if the caller lacks the Delete permission on the topic. The same permission on the cluster also
    /// suffices, but brokers do not report it.
    has_permission: bool,
}

pub(super) async fn delete(
    call: Call,
    at: TopicNamePath,
    _: TopicDeletion,
) -> Result<Change<TopicDeleted>, ApiError> {
    let (cluster, name) = (call.brokers().await?, at.topic);
    let topic = user_topic(&cluster, &name).await?;
    let mut details = Details::default();
    if call.dry_run || call.target.has("if_state") {
        details.fetch(&call, &cluster, std::slice::from_ref(&topic), &[Detail::Offsets]).await;
    }
    // A topic in use always has more records than in its preview, but one that looked unused must still be so.
    let call = call.pinned((topic.topic_id, details.records(&topic) == Some(0)))?;
    let command =
        call.command("kafka-topics.sh").await?.flag("--delete").option("--topic", literal_pattern(&name));
    let mut deleted = TopicDeleted {
        partitions: topic.partitions.len(),
        records: None,
        size_bytes: None,
        remote_bytes: None,
        has_permission: true,
    };
    if call.dry_run {
        let wanted = [Detail::Sizes, Detail::Policies, Detail::Tiers];
        details.fetch(&call, &cluster, std::slice::from_ref(&topic), &wanted).await;
        deleted.remote_bytes = details.tiers.topic(&topic).map(|tier| tier.remote_bytes);
        (deleted.records, deleted.size_bytes) = (details.records(&topic), details.size(&topic).0);
        deleted.has_permission = may_delete(&cluster, &name).await?;
        return Ok(call.change(command, deleted));
    }
    let operation =
        Operation::new(&call, format!("delete topic {name}"), "the Delete permission on the topic");
    // By ID, so that a retry cannot delete a topic that a client has auto-created under the same name.
    operation.finish(&call, admin(&cluster).delete_topic_by_id(topic.topic_id).await).await?;
    await_partitions(&cluster, &name, None).await;
    Ok(call.change(command, deleted))
}

/// Fetches the metadata of a topic that the console may resize, empty or delete.
pub(super) async fn user_topic(cluster: &Cluster, name: &str) -> Result<MetadataResponseTopic, ApiError> {
    let topic = found(cluster, name).await?;
    match is_internal(&topic) {
        false => Ok(topic),
        true => Err(ApiError::bad_request(format!(
            "{name} is an internal topic, and the brokers depend on its partitions and records: only its configuration can be changed here"
        ))),
    }
}

/// Waits until the topic has at least this many partitions or, for `None`, is gone.
async fn await_partitions(cluster: &Cluster, name: &str, least: Option<usize>) {
    await_visible(move || async move {
        match (found(cluster, name).await, least) {
            (Ok(topic), Some(least)) => topic.partitions.len() >= least,
            (result, None) => result.is_err(),
            (Err(_), Some(_)) => false,
        }
    })
    .await;
}

fn check_name(name: &str) -> Result<(), ApiError> {
    let is_legal = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    if matches!(name, "" | "." | "..") || name.len() > MAX_NAME || !name.chars().all(is_legal) {
        return Err(ApiError::bad_request(format!(
            "invalid topic name: use 1 to {MAX_NAME} ASCII letters, digits, '.', '_' and '-', other than \".\" and \"..\""
        )));
    }
    Ok(())
}

/// Escapes a topic name for `--alter` and `--delete`, which take a regular expression: `a.b` would match `a-b`.
fn literal_pattern(name: &str) -> String {
    name.replace('.', r"\.")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_follow_the_rules_of_kafka() {
        assert!(check_name("-a.b_C9").is_ok() && check_name(&"x".repeat(249)).is_ok());
        for name in ["", ".", "..", "a b", "a/b", "<b>", "토픽", &"x".repeat(250)] {
            assert!(check_name(name).is_err(), "{name}");
        }
    }

    #[test]
    fn a_dot_matches_only_itself() {
        assert_eq!(literal_pattern("a.b-c_d.e"), r"a\.b-c_d\.e");
    }
}
