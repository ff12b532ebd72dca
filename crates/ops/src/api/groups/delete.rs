//! Deletes a group, or its offsets in one topic.

use std::collections::BTreeSet;

use hyper::StatusCode;
use ottla_client::CoordinatorKind;
use ottla_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use ottla_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use ottla_protocol::messages::{DeleteGroupsRequest, DeleteShareGroupOffsetsRequest, OffsetDeleteRequest};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::described::{Description, Member, clients, described};
use super::{CLASSIC, CONSUMER, GroupPath, SHARE, STREAMS, TopicIndex, check, progress, tool};
use crate::api::{ApiError, Call, Change, Empty, authorized};

/// The offsets that are deleted.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct DeletedGroupOffsets {
    /// The topics in which the group loses its offsets.
    topics: BTreeSet<String>,
    /// The number of partitions in which it has an offset there.
    partitions: usize,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct DeleteGroupOffsets {
    topic: String,
}

pub(super) async fn group(
    call: Call,
    path: GroupPath,
    _: Empty,
) -> Result<Change<DeletedGroupOffsets>, ApiError> {
    let (cluster, name) = (call.brokers().await?, path.group.as_str());
    let group = described(&cluster, name).await?;
    group.authorize(&cluster, "delete the group", authorized::DELETE, &[]).await?;
    group.require_empty("delete the group")?;
    let known = TopicIndex::of(&cluster.metadata(None).await?);
    let offsets = progress::of_group(&cluster, &group, &known).await?.offsets;
    let command = call.command(tool(group.group_type)).await?.flag("--delete").option("--group", name);
    if !call.dry_run {
        let request = DeleteGroupsRequest { groups_names: vec![name.to_owned()] };
        for result in cluster.coordinator(CoordinatorKind::Group, name, &request).await?.results {
            check("failed to delete the group", result.error_code)?;
        }
    }
    let topics = offsets.keys().map(|at| at.topic.to_string()).collect();
    Ok(call.change(command, DeletedGroupOffsets { topics, partitions: offsets.len() }))
}

pub(super) async fn offsets(
    call: Call,
    path: GroupPath,
    body: DeleteGroupOffsets,
) -> Result<Change<DeletedGroupOffsets>, ApiError> {
    const FAILED: &str = "failed to delete the offsets";
    let (cluster, name, topic) = (call.brokers().await?, path.group.as_str(), body.topic);
    let group = described(&cluster, name).await?;
    check_offsets_deletable(&group, &topic)?;
    let known = TopicIndex::of(&cluster.metadata(None).await?);
    let progress = progress::of_group(&cluster, &group, &known).await?;
    let partitions: Vec<OffsetDeleteRequestPartition> = (progress.offsets.keys().chain(&progress.unread))
        .filter(|at| *at.topic == *topic)
        .map(|at| OffsetDeleteRequestPartition { partition_index: at.partition })
        .collect();
    if partitions.is_empty() {
        return Err(ApiError::not_found(format!("the group has no offsets in topic {topic}")));
    }
    group.authorize(&cluster, "delete the offsets", authorized::DELETE, &[&topic]).await?;
    let deleted =
        DeletedGroupOffsets { topics: BTreeSet::from([topic.clone()]), partitions: partitions.len() };
    let command = (call.command(tool(group.group_type)).await?.flag("--delete-offsets"))
        .option("--group", name)
        .option(if group.group_type == STREAMS { "--input-topic" } else { "--topic" }, &topic);
    if call.dry_run {
        return Ok(call.change(command, deleted));
    }
    if group.group_type == SHARE {
        let topics = vec![DeleteShareGroupOffsetsRequestTopic { topic_name: topic }];
        let request = DeleteShareGroupOffsetsRequest { group_id: name.to_owned(), topics };
        let response = cluster.coordinator(CoordinatorKind::Group, name, &request).await?;
        check(FAILED, response.error_code)?;
        response.responses.iter().try_for_each(|topic| check(FAILED, topic.error_code))?;
    } else {
        let topics = vec![OffsetDeleteRequestTopic { name: topic, partitions }];
        let request = OffsetDeleteRequest { group_id: name.to_owned(), topics };
        let response = cluster.coordinator(CoordinatorKind::Group, name, &request).await?;
        check(FAILED, response.error_code)?;
        let mut results = response.topics.iter().flat_map(|topic| &topic.partitions);
        results.try_for_each(|partition| check(FAILED, partition.error_code))?;
    }
    Ok(call.change(command, deleted))
}

/// Applies the coordinator's rules for deleting offsets, because the request has no `validate_only`.
fn check_offsets_deletable(group: &Description, topic: &str) -> Result<(), ApiError> {
    if group.name.is_empty() {
        return Err(ApiError::bad_request(
            "Kafka cannot delete single offsets of the group with the empty ID: delete the whole group",
        ));
    }
    if group.group_type == SHARE || group.group_type == CLASSIC && group.protocol != CONSUMER {
        return group.require_empty("delete the offsets");
    }
    let reads = |member: &&Member| {
        member.subscribed.iter().any(|it| it == topic) || member.assigned.iter().any(|at| *at.topic == *topic)
    };
    let readers: Vec<&Member> = group.members.iter().filter(reads).collect();
    if readers.is_empty() {
        return Ok(());
    }
    let why = format!(
        "cannot delete the offsets: members subscribe to {topic} ({}). Stop them or change their subscription, and try again",
        clients(readers)
    );
    Err(ApiError::new(StatusCode::CONFLICT, why))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn active_consumer_groups_can_delete_offsets_of_other_topics() {
        let status = |name: &str, group_type, protocol: &str, topic| {
            let members = vec![Member { subscribed: vec!["read".into()], ..Member::default() }];
            let (name, protocol, state) = (name.into(), protocol.into(), "Stable".into());
            let group = Description { name, group_type, protocol, state, members, ..Default::default() };
            check_offsets_deletable(&group, topic).map_err(|error| error.status.as_u16())
        };
        for (group_type, protocol) in [(CLASSIC, CONSUMER), (CONSUMER, CONSUMER), (STREAMS, STREAMS)] {
            assert_eq!(status("g", group_type, protocol, "other"), Ok(()));
            assert_eq!(status("g", group_type, protocol, "read"), Err(409));
        }
        assert_eq!(status("g", SHARE, SHARE, "other"), Err(409));
        assert_eq!(status("g", CLASSIC, "connect", "other"), Err(409));
        assert_eq!(status("", CLASSIC, CONSUMER, "other"), Err(400));
    }
}
