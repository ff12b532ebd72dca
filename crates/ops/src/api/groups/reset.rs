//! Resets a group's offsets, authorized as the console user.

use std::collections::BTreeMap;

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
use serde::Serialize;

use super::described::described;
use super::{SHARE, TopicIndex, progress};
use crate::api::messages::Origin;
use crate::api::{ApiError, offset_ranges};
use crate::query::Target;

/// The result of an offset reset, or of its dry run.
#[derive(Debug, Serialize, JsonSchema)]
pub(in crate::api) struct Reset {
    done: bool,
    partitions: Vec<Move>,
    /// Partitions that were not reset because they have no leader.
    left_out: Vec<String>,
}

#[derive(Debug, Serialize, JsonSchema)]
struct Move {
    topic: String,
    partition: i32,
    from: i64,
    to: i64,
}

/// Resets the offsets of an empty group to the position `to`, in every partition that has a committed offset
/// or only in those of `topic`. With `dry_run`, only reports the new offsets.
pub(in crate::api) async fn reset(cluster: &Cluster, name: &str, target: &Target) -> Result<Reset, ApiError> {
    let Some(to) = target.text("to") else {
        return Err(ApiError::bad_request(
            "missing parameter to=: give the position to reset the offsets to",
        ));
    };
    let to = Origin::read("to", Some(to))?;
    let Some(group) = described(cluster, name).await? else {
        return Err(ApiError::not_found(format!("there is no group {name}")));
    };
    if !group.page.is_empty() {
        return Err(ApiError::new(StatusCode::CONFLICT, format!("{name} has members: stop them first")));
    }
    let known = TopicIndex::of(&cluster.metadata(None).await?);
    let mut committed = progress(cluster, group.page.is_of(SHARE), name, &known).await?.offsets;
    let topic = target.text("topic");
    committed.retain(|at, _| topic.is_none_or(|topic| *topic == *at.topic));
    if committed.is_empty() {
        let in_topic = topic.map_or(String::new(), |topic| format!(" in {topic}"));
        return Err(ApiError::not_found(format!(
            "{name} has no offsets{in_topic}: set them with ottla group reset"
        )));
    }
    let led: Vec<TopicPartition> =
        committed.keys().filter(|at| known.led.contains_key(at)).cloned().collect();
    let to = offsets(cluster, to, &led).await?;
    let done = !target.has("dry_run");
    if done && !to.is_empty() {
        match group.page.is_of(SHARE) {
            true => alter(cluster, name, &to).await?,
            false => commit(cluster, name, &to, &known).await?,
        }
    }
    let left_out = committed.keys().filter(|at| !to.contains_key(at)).map(ToString::to_string).collect();
    let moves = to.into_iter().map(|(at, to)| Move {
        topic: at.topic.to_string(),
        partition: at.partition,
        from: committed[&at],
        to,
    });
    Ok(Reset { done, partitions: moves.collect(), left_out })
}

type Offsets = BTreeMap<TopicPartition, i64>;

/// Resolves the position in each partition, clamped to its log. Partitions whose offsets are unavailable are
/// omitted.
async fn offsets(cluster: &Cluster, to: Origin, partitions: &[TopicPartition]) -> Result<Offsets, ApiError> {
    let offset_ranges = offset_ranges(cluster, partitions).await?;
    let mut found = BTreeMap::new();
    if let Origin::Time(ms) = to {
        let specs: Vec<_> = offset_ranges.keys().map(|at| (at.clone(), OffsetSpec::Timestamp(ms))).collect();
        let result = cluster.list_offsets(&specs, Isolation::ReadUncommitted).await?;
        found.extend(result.into_iter().filter_map(|(at, result)| Some((at, result.ok()?.offset))));
    }
    let place = |(at, (first, next)): (TopicPartition, (i64, i64))| {
        let offset = match to {
            Origin::Earliest => first,
            Origin::Latest => next,
            Origin::Offset(offset) => offset.clamp(first, next),
            // No record is at or after the timestamp, so use the end offset.
            Origin::Time(_) => found.get(&at).map(|found| if *found < 0 { next } else { *found })?,
        };
        Some((at, offset))
    };
    Ok(offset_ranges.into_iter().filter_map(place).collect())
}

/// Groups offsets into one request entry per topic.
fn by_topic<T, P>(
    offsets: &Offsets,
    topic: impl Fn(&str) -> T,
    partitions: impl Fn(&mut T) -> &mut Vec<P>,
    partition: impl Fn(i32, i64) -> P,
) -> Vec<T> {
    let mut topics: Vec<(&str, T)> = Vec::new();
    for (at, offset) in offsets {
        if topics.last().is_none_or(|(name, _)| **name != *at.topic) {
            topics.push((&*at.topic, topic(&at.topic)));
        }
        if let Some((_, topic)) = topics.last_mut() {
            partitions(topic).push(partition(at.partition, *offset));
        }
    }
    topics.into_iter().map(|(_, topic)| topic).collect()
}

async fn commit(
    cluster: &Cluster,
    group: &str,
    offsets: &Offsets,
    known: &TopicIndex,
) -> Result<(), ApiError> {
    let id = |name: &str| known.names.iter().find(|(_, known)| &***known == name).map(|(id, _)| *id);
    let topics = by_topic(
        offsets,
        |name| OffsetCommitRequestTopic {
            name: name.to_owned(),
            topic_id: id(name).unwrap_or_default(),
            partitions: Vec::new(),
        },
        |topic| &mut topic.partitions,
        |partition_index, committed_offset| OffsetCommitRequestPartition {
            partition_index,
            committed_offset,
            committed_leader_epoch: -1,
            committed_metadata: Some(String::new()),
        },
    );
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
    let topics = by_topic(
        offsets,
        |name| AlterShareGroupOffsetsRequestTopic { topic_name: name.to_owned(), partitions: Vec::new() },
        |topic| &mut topic.partitions,
        |partition_index, start_offset| AlterShareGroupOffsetsRequestPartition {
            partition_index,
            start_offset,
        },
    );
    let request = AlterShareGroupOffsetsRequest { group_id: group.to_owned(), topics };
    let response = cluster.coordinator(CoordinatorKind::Group, group, &request).await?;
    if response.error_code != 0 {
        return all_done(offsets.keys().map(|at| (at.clone(), response.error_code)).collect());
    }
    let each = response.responses.iter().flat_map(|topic| {
        let name = topic.topic_name.as_str();
        topic.partitions.iter().map(move |at| (TopicPartition::new(name, at.partition_index), at.error_code))
    });
    all_done(each.collect())
}

/// Fails with the first partition error. Partitions succeed or fail independently, so the message lists those
/// that were reset anyway.
fn all_done(codes: BTreeMap<TopicPartition, i16>) -> Result<(), ApiError> {
    let Some(code) = codes.values().find(|code| **code != 0) else { return Ok(()) };
    let code = ErrorCode::from_i16(*code).unwrap_or(ErrorCode::UnknownServerError);
    let status = match code {
        ErrorCode::TopicAuthorizationFailed | ErrorCode::GroupAuthorizationFailed => StatusCode::FORBIDDEN,
        ErrorCode::NonEmptyGroup | ErrorCode::UnknownMemberId => StatusCode::CONFLICT,
        _ => StatusCode::BAD_GATEWAY,
    };
    let named = |is_moved: bool| {
        let those = codes.iter().filter(|(_, code)| (**code == 0) == is_moved);
        those.map(|(at, _)| at.to_string()).collect::<Vec<_>>().join(", ")
    };
    let why = match named(true) {
        moved if moved.is_empty() => format!("failed to reset the offsets of any partition: {code}"),
        moved => {
            format!(
                "failed to reset the offsets of some partitions: {code}; reset: {moved}; not reset: {}",
                named(false)
            )
        }
    };
    Err(ApiError::new(status, why))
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
