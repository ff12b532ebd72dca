//! The operations that ACLs allow the caller (KIP-430). Previews use them where a request has no `validate_only`.

use ottla_client::Cluster;
use ottla_protocol::messages::MetadataRequest;
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::metadata_response::MetadataResponseTopic;

use super::ApiError;

// The bits of `authorized_operations`.
pub(super) const READ: i32 = 1 << 3;
pub(super) const WRITE: i32 = 1 << 4;
pub(super) const DELETE: i32 = 1 << 6;
pub(super) const ALTER: i32 = 1 << 7;
pub(super) const ALTER_CONFIGS: i32 = 1 << 11;
const NOT_REPORTED: i32 = i32::MIN;

/// Returns whether the broker has reported the authorized operations, and `operation` is not among them.
pub(super) fn is_denied(authorized: i32, operation: i32) -> bool {
    authorized != NOT_REPORTED && authorized & operation == 0
}

/// Fetches these topics, or else all, with their authorized operations. A topic that does not exist has them too.
pub(super) async fn topics(
    cluster: &Cluster,
    names: Option<&[&str]>,
) -> Result<Vec<MetadataResponseTopic>, ApiError> {
    let named = |name: &&str| MetadataRequestTopic { name: Some((*name).to_owned()), ..Default::default() };
    let request = MetadataRequest {
        topics: names.map(|names| names.iter().map(named).collect()),
        allow_auto_topic_creation: false,
        include_topic_authorized_operations: true,
        ..MetadataRequest::default()
    };
    Ok(cluster.any(&request).await?.topics)
}

/// Returns one of the topics on which `operation` is denied, if there is any.
pub(super) async fn denied_topic(
    cluster: &Cluster,
    names: &[&str],
    operation: i32,
) -> Result<Option<String>, ApiError> {
    let mut topics = topics(cluster, Some(names)).await?.into_iter();
    Ok(topics
        .find(|topic| is_denied(topic.topic_authorized_operations, operation))
        .and_then(|topic| topic.name))
}
