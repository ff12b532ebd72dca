//! Reads the configurations of the topics and brokers that a run concerns.

use std::collections::BTreeMap;

use ottla_client::Cluster;
use ottla_protocol::ErrorCode;

use crate::{Admin, ConfigResourceType};

/// The source of a value that is set for one broker at run time.
const DYNAMIC_BROKER_CONFIG: i8 = 2;

/// Values by key. `None` is a value that the broker hides.
pub(super) type Values = BTreeMap<String, Option<String>>;

/// Returns the values of `keys` for each topic. Topics that are deleted, or that the user may not describe, are omitted.
pub(super) async fn of_topics(
    cluster: &Cluster,
    topics: impl IntoIterator<Item = String>,
    keys: &[&str],
) -> Result<BTreeMap<String, Values>, String> {
    let mut found = BTreeMap::new();
    for (name, configs) in
        Admin::new(cluster).describe_topic_configs(topics.into_iter().collect(), Some(keys)).await?
    {
        if let Some(configs) = readable(configs, "topic", &name)? {
            found.insert(name, configs.into_iter().map(|it| (it.name, it.value)).collect());
        }
    }
    Ok(found)
}

/// Returns the values that are set for this broker alone, or `None` if the user may not describe them.
pub(super) async fn of_broker(cluster: &Cluster, id: i32) -> Result<Option<Values>, String> {
    let name = id.to_string();
    let configs = Admin::new(cluster).describe_configs(ConfigResourceType::Broker, &name, None).await;
    Ok(readable(configs, "broker", &name)?.map(|configs| {
        let own = configs.into_iter().filter(|it| it.config_source == DYNAMIC_BROKER_CONFIG);
        own.map(|it| (it.name, it.value)).collect()
    }))
}

fn readable<T>(result: crate::Result<T>, kind: &str, name: &str) -> Result<Option<T>, String> {
    use ErrorCode::{ClusterAuthorizationFailed, TopicAuthorizationFailed, UnknownTopicOrPartition};
    result.map(Some).or_else(|error| match error.rejection() {
        Some((UnknownTopicOrPartition | TopicAuthorizationFailed | ClusterAuthorizationFailed, _)) => {
            Ok(None)
        }
        Some(_) => Err(format!("failed to read the configuration of {kind} {name}: {}", error.brief())),
        None => Err(error.into()),
    })
}
