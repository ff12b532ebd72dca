//! Deletes a group, or its offsets in one topic.

use std::collections::BTreeSet;

use hyper::StatusCode;
use ottla_admin::{Admin, GroupDescription, GroupType, all_ok};
use ottla_base::sort::CollectBTree;
use ottla_client::TopicPartition;
use serde::{Deserialize, Serialize};

use super::described::{authorize, clients, described, require_empty};
use super::{GroupPath, failure, progress, tool};
use crate::api::{ApiError, Call, Change, Empty, authorized};

/// The offsets that are deleted.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct DeletedGroupOffsets {
    /// The topics in which the group loses its offsets.
    topics: BTreeSet<String>,
    /// The number of partitions in which it has an offset there.
    partitions: usize,
}

#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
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
    authorize(&group, &cluster, "delete the group", authorized::DELETE, &[]).await?;
    require_empty(&group, "delete the group")?;
    let offsets = progress::of_group(&cluster, &group).await?.offsets;
    let call = call.pinned(&offsets)?;
    let command = call.command(tool(group.group_type)).await?.flag("--delete").option("--group", name);
    if !call.dry_run {
        let deleted = Admin::new(&cluster).delete_group(name).await;
        deleted.map_err(|error| failure("failed to delete the group", error))?;
    }
    let topics = offsets.keys().map(|at| at.topic.to_string()).collect();
    Ok(call.change(command, DeletedGroupOffsets { topics, partitions: offsets.len() }))
}

pub(super) async fn offsets(
    call: Call,
    path: GroupPath,
    body: DeleteGroupOffsets,
) -> Result<Change<DeletedGroupOffsets>, ApiError> {
    let (cluster, name, topic) = (call.brokers().await?, path.group.as_str(), body.topic);
    let group = described(&cluster, name).await?;
    check_offsets_deletable(&group, &topic)?;
    let progress = progress::of_group(&cluster, &group).await?;
    let partitions: BTreeSet<TopicPartition> = (progress.offsets.keys().chain(&progress.unread))
        .filter(|at| *at.topic == *topic)
        .cloned()
        .collect_btree();
    if partitions.is_empty() {
        return Err(ApiError::not_found(format!("the group has no offsets in topic {topic}")));
    }
    authorize(&group, &cluster, "delete the offsets", authorized::DELETE, &[&topic]).await?;
    let call = call.pinned(partitions.iter().map(|at| progress.offsets.get(at)).collect::<Vec<_>>())?;
    let deleted =
        DeletedGroupOffsets { topics: BTreeSet::from([topic.clone()]), partitions: partitions.len() };
    let command = (call.command(tool(group.group_type)).await?.flag("--delete-offsets"))
        .option("--group", name)
        .option(if group.group_type == GroupType::Streams { "--input-topic" } else { "--topic" }, &topic);
    if call.dry_run {
        return Ok(call.change(command, deleted));
    }
    let admin = Admin::new(&cluster);
    let result = match group.group_type {
        GroupType::Share => {
            admin.delete_share_group_offsets(name, vec![topic]).await.and_then(all_ok).map(drop)
        }
        _ => admin.delete_group_offsets(name, &partitions).await.and_then(all_ok).map(drop),
    };
    result.map_err(|error| failure("failed to delete the offsets", error))?;
    Ok(call.change(command, deleted))
}

/// Applies the coordinator's rules for deleting offsets, because the request has no `validate_only`.
fn check_offsets_deletable(group: &GroupDescription, topic: &str) -> Result<(), ApiError> {
    if group.id.is_empty() {
        return Err(ApiError::bad_request(
            "Kafka cannot delete single offsets of the group with the empty ID: delete the whole group",
        ));
    }
    if group.group_type == GroupType::Share
        || group.group_type == GroupType::Classic && group.protocol != "consumer"
    {
        return require_empty(group, "delete the offsets");
    }
    let reads = |member: &&ottla_admin::GroupMember| {
        member.subscribed.iter().any(|it| it == topic)
            || member.assignment.iter().any(|at| *at.topic == *topic)
    };
    let readers: Vec<&ottla_admin::GroupMember> = group.members.iter().filter(reads).collect();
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
            let mut group = GroupDescription::default();
            (group.id, group.protocol, group.state) = (name.into(), protocol.into(), "Stable".into());
            (group.group_type, group.members) = (group_type, vec![Default::default()]);
            group.members[0].subscribed = vec!["read".into()];
            check_offsets_deletable(&group, topic).map_err(|error| error.status.as_u16())
        };
        for (group_type, protocol) in [
            (GroupType::Classic, "consumer"),
            (GroupType::Consumer, "consumer"),
            (GroupType::Streams, "streams"),
        ] {
            assert_eq!(status("g", group_type, protocol, "other"), Ok(()));
            assert_eq!(status("g", group_type, protocol, "read"), Err(409));
        }
        assert_eq!(status("g", GroupType::Share, "share", "other"), Err(409));
        assert_eq!(status("g", GroupType::Classic, "connect", "other"), Err(409));
        assert_eq!(status("", GroupType::Classic, "consumer", "other"), Err(400));
    }
}
