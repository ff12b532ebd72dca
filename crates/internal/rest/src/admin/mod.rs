//! The routes that describe and change the cluster, on `ottla-admin`.

mod acls;
mod configs;
mod groups;
mod topics;
mod v2;
mod v3;

use std::collections::BTreeMap;

use ottla_admin::Offsets;
use ottla_admin::acl::Operation;
use ottla_client::{Cluster, Isolation, OffsetSpec, TopicPartition};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::MetadataRequest;
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};

pub(crate) use v2::serve as v2;
pub(crate) use v3::{check_cluster_id, serve as v3};

use crate::error::{Error, NO_PARTITION, NO_TOPIC, Result};

/// Describes a topic, and never creates it.
pub(crate) async fn topic(cluster: &Cluster, name: &str) -> Result<MetadataResponseTopic> {
    let topic = cluster.metadata(Some(&[name])).await?.topics.pop().unwrap_or_default();
    Error::check(topic.error_code, format_args!("topic {name}")).map_err(|error| match error.code {
        NO_TOPIC => Error::new(NO_TOPIC, format!("topic {name} does not exist")),
        _ => error,
    })?;
    if topic.partitions.is_empty() {
        return Err(Error::of_code(ErrorCode::LeaderNotAvailable, format_args!("topic {name}")));
    }
    Ok(topic)
}

/// Returns whether the client may perform an operation on all of these topics.
pub(crate) async fn is_allowed(cluster: &Cluster, operation: Operation, topics: Vec<String>) -> Result<bool> {
    let request = MetadataRequest {
        topics: Some(
            topics
                .into_iter()
                .map(|name| MetadataRequestTopic { name: Some(name), ..Default::default() })
                .collect(),
        ),
        allow_auto_topic_creation: false,
        include_topic_authorized_operations: true,
        ..Default::default()
    };
    Ok(cluster
        .any(&request)
        .await?
        .topics
        .iter()
        .all(|it| it.topic_authorized_operations & (1 << operation.code()) != 0))
}

pub(crate) fn partition(topic: &MetadataResponseTopic, index: i32) -> Result<&MetadataResponsePartition> {
    let found = usize::try_from(index).ok().and_then(|index| topic.partitions.get(index));
    found.ok_or_else(|| Error::new(NO_PARTITION, format!("topic {} has no partition {index}", name(topic))))
}

fn name(topic: &MetadataResponseTopic) -> &str {
    topic.name.as_deref().unwrap_or_default()
}

/// Looks up an offset in each partition, and fails if one is unknown.
async fn offsets(
    cluster: &Cluster,
    partitions: impl IntoIterator<Item = TopicPartition>,
    spec: OffsetSpec,
) -> Result<Offsets> {
    let wanted: Vec<_> = partitions.into_iter().map(|at| (at, spec)).collect();
    let found = if wanted.is_empty() {
        BTreeMap::new()
    } else {
        cluster.list_offsets(&wanted, Isolation::ReadUncommitted).await?
    };
    found
        .into_iter()
        .map(|(at, found)| found.map_err(|code| Error::of_code(code, &at)).map(|it| (at, it.offset)))
        .collect()
}
