//! Fetches how far groups have consumed, and the log offsets that turn this into lag.

use std::collections::BTreeSet;

use ottla_admin::{Admin, GroupDescription, GroupOffsets, Offsets, TopicIndex};
use ottla_client::{Cluster, TopicPartition};
use ottla_protocol::ErrorCode;

use super::{TIMEOUT, failure};
use crate::api::ApiError;

/// The ListOffsets timestamps for the end and the start of a log.
pub(super) const LOG_END: i64 = -1;
pub(super) const LOG_START: i64 = -2;

/// Fetches one group's progress in existing topics.
pub(super) async fn of_group(cluster: &Cluster, group: &GroupDescription) -> Result<GroupOffsets, ApiError> {
    match Admin::new(cluster).group_offsets(group.group_type, &group.id, None).await {
        Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => Ok(GroupOffsets::default()),
        found => found.map_err(|error| failure("failed to fetch the group's offsets", error)),
    }
}

/// Fetches the log start or end offsets with one request to each leader. Partitions that fail are omitted
/// without a retry, because a page must not wait for a broker that is down.
pub(super) async fn log_offsets(
    cluster: &Cluster,
    known: &TopicIndex,
    partitions: &BTreeSet<TopicPartition>,
    timestamp: i64,
) -> Offsets {
    let timestamps = partitions.iter().map(|at| (at.clone(), timestamp)).collect();
    let found = Admin::new(cluster).poll_offsets(known, &timestamps, TIMEOUT).await;
    found.into_iter().filter_map(|(at, found)| Some((at, found?.0))).collect()
}
