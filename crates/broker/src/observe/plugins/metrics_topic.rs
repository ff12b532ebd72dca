//! Creates or updates the topic of Cruise Control's metrics reporter (`cruise.control.metrics.topic.auto.create`).

use ottla_client::{Cluster, ClusterError};
use ottla_config::node::plugins::MetricsTopic;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use ottla_protocol::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, IncrementalAlterConfigsRequest,
};

/// The resource type of topics, and the operation SET, in IncrementalAlterConfigs.
const TOPIC: i8 = 2;
const SET: i8 = 0;

/// Creates the topic unless it exists. Returns its number of partitions if it was already there.
pub(super) async fn find_or_create(
    cluster: &Cluster,
    name: &str,
    settings: &MetricsTopic,
) -> Result<Option<usize>, ClusterError> {
    let metadata = cluster.metadata(Some(&[name])).await?;
    if let Some(topic) = metadata.topics.iter().find(|topic| !topic.partitions.is_empty()) {
        return Ok(Some(topic.partitions.len()));
    }
    let min_isr = settings.min_isr.map(|count| ("min.insync.replicas", count.to_string()));
    let config =
        |(name, value): (&str, String)| CreatableTopicConfig { name: name.to_owned(), value: Some(value) };
    let topic = CreatableTopic {
        name: name.to_owned(),
        num_partitions: settings.partitions,
        replication_factor: settings.replication_factor,
        assignments: Vec::new(),
        configs: cleanup(settings).into_iter().chain(min_isr).map(config).collect(),
    };
    let request =
        CreateTopicsRequest { topics: vec![topic], timeout_ms: settings.timeout_ms, validate_only: false };
    for result in cluster.controller(&request).await?.topics {
        // Another broker's reporter may have been first.
        if result.error_code != ErrorCode::TopicAlreadyExists.code() {
            check("CreateTopics", result.error_code, result.error_message)?;
        }
    }
    Ok(None)
}

/// Sets the retention and the cleanup policy of an existing topic, and adds the partitions that it lacks.
pub(super) async fn update(
    cluster: &Cluster,
    name: &str,
    settings: &MetricsTopic,
    partitions: usize,
) -> Result<(), ClusterError> {
    let set = |(name, value): (&str, String)| AlterableConfig {
        name: name.to_owned(),
        config_operation: SET,
        value: Some(value),
    };
    let configs = cleanup(settings).map(set).into();
    let resources =
        vec![AlterConfigsResource { resource_type: TOPIC, resource_name: name.to_owned(), configs }];
    let request = IncrementalAlterConfigsRequest { resources, validate_only: false };
    for result in cluster.controller(&request).await?.responses {
        check("IncrementalAlterConfigs", result.error_code, result.error_message)?;
    }
    if partitions < settings.partitions as usize {
        let topics = vec![CreatePartitionsTopic {
            name: name.to_owned(),
            count: settings.partitions,
            assignments: None,
        }];
        let request =
            CreatePartitionsRequest { topics, timeout_ms: settings.timeout_ms, validate_only: false };
        for result in cluster.controller(&request).await?.results {
            check("CreatePartitions", result.error_code, result.error_message)?;
        }
    }
    Ok(())
}

fn cleanup(settings: &MetricsTopic) -> [(&'static str, String); 2] {
    [("retention.ms", settings.retention_ms.to_string()), ("cleanup.policy", "delete".to_owned())]
}

fn check(api: &'static str, code: i16, message: Option<String>) -> Result<(), ClusterError> {
    match ErrorCode::from_i16(code).unwrap_or(ErrorCode::UnknownServerError) {
        ErrorCode::None => Ok(()),
        code => Err(ClusterError::Code { api, code, message }),
    }
}
