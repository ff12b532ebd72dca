//! `POST /api/groups/{group}/offsets`: resets a group's offsets, authorized as the console user.

mod plan;

use std::collections::{BTreeMap, BTreeSet};

use hyper::StatusCode;
use ottla_client::{Cluster, CoordinatorKind, Isolation, OffsetSpec, TopicPartition};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::{AlterShareGroupOffsetsRequest, OffsetCommitRequest};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::described::described;
use super::progress::{self, Offsets};
use super::{SHARE, TopicIndex, by_topic, check};
use crate::api::{ApiError, Call, Change, authorized, offset_ranges};
use plan::{Plan, Position};

#[derive(Debug, Deserialize, JsonSchema)]
pub(super) struct GroupResetParams {
    /// The group ID, which may be empty.
    group: String,
    /// Without a body: `earliest`, `latest`, an offset, or `@` and milliseconds since 1970. Every partition in
    /// which the group has an offset is reset.
    to: Option<String>,
    /// With `to`: only the partitions of this topic.
    topic: Option<String>,
}

#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct GroupResetRequest {
    /// `earliest`, `latest`, an offset, or `@` and milliseconds since 1970. Offsets are clamped to the log.
    to: Option<String>,
    /// Instead of `to`: the number that is added to each offset, as text. A negative shift reads records again.
    shift: Option<String>,
    /// The topics to reset, whether or not the group has offsets in them. By default, every partition in which it
    /// has one is reset, except in the repartition topics of a streams group.
    topics: Option<Vec<GroupResetTopic>>,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct GroupResetTopic {
    topic: String,
    /// All of the topic's partitions by default.
    partitions: Option<Vec<i32>>,
}

/// The result of an offset reset, or of its dry run.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct GroupReset {
    done: bool,
    partitions: Vec<GroupOffsetMove>,
    /// Partitions that were not reset because they have no leader.
    left_out: Vec<String>,
}

#[derive(Debug, PartialEq, Eq, Serialize, JsonSchema)]
struct GroupOffsetMove {
    topic: String,
    partition: i32,
    /// The old offset. Null only in a partition without one, which must be selected by `topics`.
    from: Option<i64>,
    to: i64,
    /// The number of offsets in the log that are skipped, or, if negative, read again. Null without `from`.
    skipped: Option<i64>,
    /// Whether the requested offset is outside the log, so that the log's start or end is used.
    is_clamped: bool,
}

pub(super) async fn reset(
    call: Call,
    params: GroupResetParams,
    body: GroupResetRequest,
) -> Result<Change<GroupReset>, ApiError> {
    let position = Position::requested(&params, &body)?;
    let (cluster, name) = (call.brokers().await?, params.group.as_str());
    let group = described(&cluster, name).await?;
    group.require_empty("reset the offsets")?;
    let known = TopicIndex::of(&cluster.metadata(None).await?);
    let old = progress::of_group(&cluster, &group, &known).await?.offsets;
    let plan = Plan { group: &group, known: &known, old: &old, position };
    let scope = plan.scope(&params, &body)?;
    // In the reset itself the coordinator decides, for each partition.
    if call.dry_run {
        let mut topics: Vec<&str> = scope.iter().map(|at| &*at.topic).collect();
        topics.dedup();
        group.authorize(&cluster, "reset the offsets", authorized::READ, &topics).await?;
    }

    let new = resolve(&cluster, &plan, &scope).await?;
    let left_out: Vec<String> =
        scope.iter().filter(|at| !new.contains_key(*at)).map(ToString::to_string).collect();
    if new.is_empty() {
        let why = format!(
            "cannot reset the offsets: no leader responded for {}. Try again when the partitions are online",
            some_of(&left_out)
        );
        return Err(ApiError::new(StatusCode::SERVICE_UNAVAILABLE, why));
    }
    let offsets: Offsets = new.iter().map(|(at, moved)| (at.clone(), moved.to)).collect();
    let command = plan.command(call.command(plan.program(&offsets)).await?, &offsets);
    if !call.dry_run {
        match group.group_type == SHARE {
            true => alter(&cluster, name, &offsets).await?,
            false => commit(&cluster, name, &offsets, &known).await?,
        }
    }
    Ok(call.change(
        command,
        GroupReset { done: !call.dry_run, partitions: new.into_values().collect(), left_out },
    ))
}

/// Resolves the position in each partition. Partitions whose log offsets are unavailable are omitted.
async fn resolve(
    cluster: &Cluster,
    plan: &Plan<'_>,
    scope: &BTreeSet<TopicPartition>,
) -> Result<BTreeMap<TopicPartition, GroupOffsetMove>, ApiError> {
    // A request for a leaderless partition would wait for a leader.
    let led: Vec<TopicPartition> =
        scope.iter().filter(|at| plan.known.led.contains_key(*at)).cloned().collect();
    let mut at_time = Offsets::new();
    if let Position::Time(ms) = plan.position {
        let specs: Vec<_> = led.iter().map(|at| (at.clone(), OffsetSpec::Timestamp(ms))).collect();
        let found = cluster.list_offsets(&specs, Isolation::ReadUncommitted).await?;
        at_time.extend(found.into_iter().filter_map(|(at, found)| Some((at, found.ok()?.offset))));
    }
    let logs = offset_ranges(cluster, &led).await?.into_iter();
    let moves = logs.filter_map(|(at, log)| {
        let moved = plan.position.resolve(&at, plan.old.get(&at).copied(), log, at_time.get(&at).copied())?;
        Some((at, moved))
    });
    Ok(moves.collect())
}

async fn commit(
    cluster: &Cluster,
    group: &str,
    offsets: &Offsets,
    known: &TopicIndex,
) -> Result<(), ApiError> {
    let entries = offsets.iter().map(|(at, offset)| {
        let entry = OffsetCommitRequestPartition {
            partition_index: at.partition,
            committed_offset: *offset,
            committed_leader_epoch: -1,
            committed_metadata: Some(String::new()),
        };
        (at, entry)
    });
    let topics = (by_topic(entries).into_iter())
        .map(|(name, partitions)| OffsetCommitRequestTopic {
            name: name.to_owned(),
            topic_id: known.topics.get(name).map(|(id, _)| *id).unwrap_or_default(),
            partitions,
        })
        .collect();
    let request = OffsetCommitRequest {
        group_id: group.to_owned(),
        generation_id_or_member_epoch: -1,
        topics,
        ..Default::default()
    };
    let response = cluster.coordinator(CoordinatorKind::Group, group, &request).await?;
    let each = response.topics.iter().flat_map(|topic| {
        // Newer versions identify topics by ID only.
        let name = known.names.get(&topic.topic_id).filter(|_| topic.name.is_empty());
        let name = name.map_or(topic.name.as_str(), |name| &**name);
        topic.partitions.iter().map(move |at| (TopicPartition::new(name, at.partition_index), at.error_code))
    });
    all_done(each.collect())
}

async fn alter(cluster: &Cluster, group: &str, offsets: &Offsets) -> Result<(), ApiError> {
    let entries = offsets.iter().map(|(at, offset)| {
        (at, AlterShareGroupOffsetsRequestPartition { partition_index: at.partition, start_offset: *offset })
    });
    let topics = (by_topic(entries).into_iter())
        .map(|(name, partitions)| AlterShareGroupOffsetsRequestTopic {
            topic_name: name.to_owned(),
            partitions,
        })
        .collect();
    let request = AlterShareGroupOffsetsRequest { group_id: group.to_owned(), topics };
    let response = cluster.coordinator(CoordinatorKind::Group, group, &request).await?;
    check(NONE_RESET, response.error_code)?;
    let each = response.responses.iter().flat_map(|topic| {
        let name = topic.topic_name.as_str();
        topic.partitions.iter().map(move |at| (TopicPartition::new(name, at.partition_index), at.error_code))
    });
    all_done(each.collect())
}

const NONE_RESET: &str = "failed to reset the offsets of any partition";

/// Fails with the first partition error. Partitions succeed or fail independently, so the message lists those
/// that were reset anyway.
fn all_done(codes: BTreeMap<TopicPartition, i16>) -> Result<(), ApiError> {
    let code = codes.values().copied().find(|code| *code != 0).unwrap_or(ErrorCode::None.code());
    let named = |is_moved: bool| {
        let those = codes.iter().filter(|(_, code)| (**code == 0) == is_moved);
        those.map(|(at, _)| at.to_string()).collect::<Vec<_>>().join(", ")
    };
    if codes.values().all(|code| *code != 0) {
        return check(NONE_RESET, code);
    }
    check("failed to reset the offsets of some partitions", code).map_err(|error| {
        let why = format!("{}; reset: {}; not reset: {}", error.why, named(true), named(false));
        ApiError::new(error.status, why)
    })
}

/// Lists the first few partitions for an error message.
fn some_of(partitions: &[String]) -> String {
    match partitions.split_at_checked(5) {
        Some((first, rest)) if !rest.is_empty() => format!("{} and {} more", first.join(", "), rest.len()),
        _ => partitions.join(", "),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partial_failure_lists_the_reset_partitions() {
        let result = |codes: [i16; 3]| {
            let partitions = [("a", 0), ("a", 1), ("b", 0)].map(|(topic, at)| TopicPartition::new(topic, at));
            all_done(partitions.into_iter().zip(codes).collect())
        };
        assert_eq!(result([0; 3]), Ok(()));
        let partly = result([0, 0, 29]).expect_err("one is denied");
        assert_eq!(partly.status, StatusCode::FORBIDDEN);
        assert!(partly.why.ends_with("; reset: a-0, a-1; not reset: b-0"), "{}", partly.why);
        assert!(
            result([30; 3])
                .expect_err("all are denied")
                .why
                .starts_with("failed to reset the offsets of any partition")
        );
    }
}
