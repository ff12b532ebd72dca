//! `POST /api/groups/{group}/offsets`: resets a group's offsets, authorized as the console user.

mod plan;

use std::collections::BTreeMap;

use hyper::StatusCode;
use ottla_admin::{Admin, Offsets, ResetTarget};
use ottla_base::sort::CollectBTree;
use ottla_client::{Cluster, TopicPartition};
use ottla_protocol::ErrorCode;
use serde::{Deserialize, Serialize};

use super::described::{authorize, described, require_empty};
use super::progress;
use super::{failure, rejection};
use crate::api::{ApiError, Call, Change, authorized};
use plan::Plan;

#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct GroupResetParams {
    /// The group ID, which may be empty.
    group: String,
    /// Without a body: `earliest`, `latest`, an offset, or `@` and milliseconds since 1970. Every partition in
    /// which the group has an offset is reset.
    to: Option<String>,
    /// With `to`: only the partitions of this topic.
    topic: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct GroupResetRequest {
    /// `earliest`, `latest`, an offset, or `@` and milliseconds since 1970. Offsets are clamped to the log.
    to: Option<String>,
    /// Instead of `to`: the number that is added to each offset, as text. A negative shift reads records again.
    shift: Option<String>,
    /// The topics to reset, whether or not the group has offsets in them. By default, every topic in which it
    /// has one is reset, except the repartition topics of a streams group.
    topics: Option<Vec<GroupResetTopic>>,
    /// The `to` of each partition in a preview, in decimal, by names such as `orders-0`. If given, only these partitions are
    /// reset, to these offsets, so nothing that arrived after the preview is skipped.
    previewed_offsets: Option<BTreeMap<String, String>>,
}

#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
struct GroupResetTopic {
    topic: String,
    /// All of the topic's partitions by default.
    partitions: Option<Vec<i32>>,
}

/// The result of an offset reset, or of its dry run.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct GroupReset {
    done: bool,
    partitions: Vec<GroupOffsetMove>,
    /// Partitions that were not reset because they have no leader.
    left_out: Vec<String>,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct GroupOffsetMove {
    topic: String,
    partition: i32,
    /// The old offset. Null in a partition without one.
    from: Option<i64>,
    to: i64,
    /// The number of offsets in the log that are skipped, or, if negative, read again. Without `from`, they are counted from the
    /// start of the log, as in the lag.
    skipped: Option<i64>,
    /// Whether the requested offset is outside the log, so that the log's start or end is used.
    is_clamped: bool,
}

pub(super) async fn reset(
    call: Call,
    params: GroupResetParams,
    body: GroupResetRequest,
) -> Result<Change<GroupReset>, ApiError> {
    let position = plan::requested(&params, &body)?;
    let (cluster, name) = (call.brokers().await?, params.group.as_str());
    let group = described(&cluster, name).await?;
    require_empty(&group, "reset the offsets")?;
    let known = Admin::new(&cluster).topic_index().await?;
    let old = progress::of_group(&cluster, &group).await?.offsets;
    let plan = Plan { group: &group, known: &known, old: &old, position };
    let scope = plan.scope(&params, &body)?;
    // In the reset itself the coordinator decides, for each partition.
    if call.dry_run {
        let mut topics: Vec<&str> = scope.iter().map(|at| &*at.topic).collect();
        topics.dedup();
        authorize(&group, &cluster, "reset the offsets", authorized::READ, &topics).await?;
    }

    let new = resolve(&cluster, &plan, plan.targets(&scope, body.previewed_offsets.as_ref())?).await?;
    // Retention may have passed a previewed offset since, which skips nothing more.
    let previewed =
        |at: &TopicPartition| body.previewed_offsets.as_ref()?.get(&at.to_string())?.parse::<i64>().ok();
    let moves: Vec<_> =
        new.iter().map(|(at, it)| (known.id(&at.topic), it.from, previewed(at).unwrap_or(it.to))).collect();
    let call = call.pinned(moves)?;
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
        let results =
            Admin::new(&cluster).alter_group_offsets(group.group_type, name, &offsets, &known).await;
        let results = results.map_err(|error| failure(NONE_RESET, error))?.into_iter();
        all_done(results.map(|(at, result)| (at, result.err().and_then(|error| error.code()))).collect())?;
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
    mut targets: BTreeMap<TopicPartition, ResetTarget>,
) -> Result<BTreeMap<TopicPartition, GroupOffsetMove>, ApiError> {
    // A request for a leaderless partition would wait for a leader.
    targets.retain(|at, _| plan.known.leaders.contains_key(at));
    let resets = Admin::new(cluster).plan_offset_reset(&targets, plan.old).await?;
    let moves = resets.into_iter().filter_map(|(at, reset)| {
        let reset = reset.ok()?;
        let moved = GroupOffsetMove {
            topic: at.topic.to_string(),
            partition: at.partition,
            from: reset.from,
            to: reset.to,
            skipped: reset.skipped().or(reset.log_start.map(|start| reset.to - start)),
            is_clamped: reset.to != reset.requested,
        };
        Some((at, moved))
    });
    Ok(moves.collect_btree())
}

const NONE_RESET: &str = "failed to reset the offsets of any partition";

/// Fails with the first partition error. Partitions succeed or fail independently, so the message lists those
/// that were reset anyway.
fn all_done(codes: BTreeMap<TopicPartition, Option<ErrorCode>>) -> Result<(), ApiError> {
    let Some(&code) = codes.values().flatten().next() else { return Ok(()) };
    if codes.values().all(Option::is_some) {
        return Err(rejection(NONE_RESET, code));
    }
    let named = |is_moved: bool| {
        let those = codes.iter().filter(|(_, code)| code.is_none() == is_moved);
        those.map(|(at, _)| at.to_string()).collect::<Vec<_>>().join(", ")
    };
    let error = rejection("failed to reset the offsets of some partitions", code);
    Err(ApiError::new(
        error.status,
        format!("{}; reset: {}; not reset: {}", error.why, named(true), named(false)),
    ))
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
            let codes = codes.map(|code| ErrorCode::from_i16(code).filter(|_| code != 0));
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
