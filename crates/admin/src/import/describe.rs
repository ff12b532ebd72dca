//! Reads the destination's topics with their import states.

use std::collections::BTreeMap;

use ottla_config::describe::Source;
use ottla_import::STATE_KEY;
use ottla_import::importer::Failure;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::DescribeConfigsRequest;
use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_protocol::messages::describe_configs_response::DescribeConfigsResult;
use ottla_protocol::messages::metadata_response::MetadataResponseTopic;

use super::DestinationTopic;
use crate::ConfigResourceType;
use crate::links::{Attempt, Brokers, Link, TIMEOUT, by_name, error_code, rejected};

const TOPICS_PER_REQUEST: usize = 500;

/// The topics that exist, or that may exist and cannot be described.
pub(super) type Described = BTreeMap<String, Attempt<DestinationTopic>>;

/// Describes all topics. Fails if another attempt may describe more of them.
pub(super) async fn all(brokers: &mut Brokers) -> Attempt<Described> {
    let topics = some(brokers, None).await?;
    let mut failures = topics.values().filter_map(|topic| topic.as_ref().err());
    failures.find(|failure| matches!(failure, Failure::Retriable(_))).cloned().map_or(Ok(topics), Err)
}

/// Describes the named topics, or all. One broker responds to all requests, so its settings are not older than its topics.
pub(super) async fn some(brokers: &mut Brokers, names: Option<Vec<&str>>) -> Attempt<Described> {
    let result = on(brokers.preferred()?, names).await;
    if result.is_err() {
        // The known brokers may all be gone.
        _ = brokers.metadata().await;
    }
    result
}

async fn on(link: &mut Link, names: Option<Vec<&str>>) -> Attempt<Described> {
    let (mut described, mut existing) = (Described::new(), Vec::new());
    for mut topic in link.metadata(names.and_then(by_name)).await?.topics {
        let name = topic.name.take().unwrap_or_default();
        match error_code(topic.error_code) {
            ErrorCode::None => existing.push((name, topic)),
            // CreateTopics explains what is wrong with a name.
            ErrorCode::UnknownTopicOrPartition | ErrorCode::InvalidTopicException => {}
            code => {
                let failure = rejected(format!("describe topic {name}"), code, None, "DESCRIBE on the topic");
                described.insert(name, Err(failure));
            }
        }
    }
    for topics in existing.chunks(TOPICS_PER_REQUEST) {
        let resources = topics.iter().map(|(name, _)| DescribeConfigsResource {
            resource_type: ConfigResourceType::Topic.wire(),
            resource_name: name.clone(),
            configuration_keys: None,
        });
        let request = DescribeConfigsRequest { resources: resources.collect(), ..Default::default() };
        let response = link.call(4..=4, &request, TIMEOUT).await?;
        link.throttle(response.throttle_time_ms);
        let mut results = BTreeMap::new();
        results.extend(response.results.iter().map(|it| (&it.resource_name, it)));
        for (name, topic) in topics {
            let missing = || Failure::Retriable(format!("the response lacks the settings of topic {name}"));
            let result = results.get(name).ok_or_else(missing).and_then(|result| read(name, topic, result));
            described.insert(name.clone(), result);
        }
    }
    Ok(described)
}

fn read(
    name: &str,
    topic: &MetadataResponseTopic,
    result: &DescribeConfigsResult,
) -> Attempt<DestinationTopic> {
    if result.error_code != 0 {
        let (code, message) = (error_code(result.error_code), result.error_message.as_deref());
        let action = format!("describe the settings of topic {name}");
        return Err(rejected(action, code, message, "DESCRIBE_CONFIGS on the topic"));
    }
    let first = topic.partitions.iter().find(|partition| partition.partition_index == 0);
    let mut found = DestinationTopic::default();
    found.id = topic.topic_id;
    found.partitions = topic.partitions.len() as i32;
    found.replication_factor = first.map_or(0, |it| it.replica_nodes.len().try_into().unwrap_or(i16::MAX));
    for entry in &result.configs {
        if entry.name == STATE_KEY {
            let state = entry.value.as_deref().unwrap_or_default().parse().map_err(|why| {
                Failure::Fatal(format!(
                    "failed to read {STATE_KEY} of topic {name}: {why}; use the release of Ottla that the cluster runs"
                ))
            });
            found.state = Some(state?);
        } else if let Some(value) =
            entry.value.as_ref().filter(|_| entry.config_source == Source::Topic.wire())
        {
            found.configs.insert(entry.name.clone(), value.clone());
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ConfigEntry;

    #[test]
    fn a_topic_whose_state_cannot_be_read_is_not_ordinary() {
        let state = |error_code, values: &[Option<&str>]| {
            let entry = |value: &Option<&str>| ConfigEntry {
                name: STATE_KEY.to_owned(),
                value: value.map(str::to_owned),
                ..Default::default()
            };
            let result = DescribeConfigsResult {
                error_code,
                configs: values.iter().map(entry).collect(),
                ..Default::default()
            };
            read("t", &MetadataResponseTopic::default(), &result).map(|topic| topic.state.is_some()).ok()
        };
        assert_eq!(state(0, &[]), Some(false));
        assert_eq!(state(0, &[Some("copying/mirror.dr/AAAAAAAAAAAAAAAAAAAAAw")]), Some(true));
        assert_eq!(state(0, &[Some("later-phase/a/b")]), None);
        assert_eq!(state(0, &[None]), None);
        assert_eq!(state(ErrorCode::TopicAuthorizationFailed.code(), &[]), None);
    }
}
