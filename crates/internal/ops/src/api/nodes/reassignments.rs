//! Shows and cancels the reassignments in progress, whichever client started them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyper::StatusCode;
use ottla_admin::{Admin, moves};
use ottla_client::{Cluster, TaskSet, TopicPartition};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::timeout;

use super::runs::{RunStatus, Undo, Warnings};
use super::worker::{self, Connector};
use super::{ALTER, ALTER_CONFIGS, DESCRIBE, NodePath, authorize, check_reachable, failure};
use crate::api::{ApiError, Call, Change, Command, Empty};

const MAX_LISTED_PARTITIONS: usize = 200;
/// The time limit for each step of the status, which must stay available while nodes are down.
const STEP_TIMEOUT: Duration = Duration::from_secs(4);

/// The reassignments in progress.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct ReassignmentStatus {
    /// The last rebalance or drain that this node has started since its own start.
    run: Option<RunStatus>,
    /// The number of partitions that are moving between brokers.
    all: usize,
    /// The first 200 of them.
    partitions: Vec<MovingPartition>,
    /// Whether replication throttles are set although nothing is moving, as after an interrupted run.
    has_leftover_throttles: bool,
    /// The lowest replication throttle of any broker, in bytes per second. Null during this node's own run.
    throttle: Option<i64>,
    /// The error, if the reassignments or the throttles could not be listed.
    error: Option<String>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct MovingPartition {
    topic: String,
    partition: i32,
    /// The replicas before the reassignment.
    from: Vec<i32>,
    /// The target replicas.
    to: Vec<i32>,
    /// The bytes to copy. Null if no current replica reported its size.
    bytes: Option<u64>,
    bytes_copied: u64,
    /// Whether it belongs to the run in progress on this node.
    is_own: bool,
}

impl MovingPartition {
    fn name(&self) -> TopicPartition {
        TopicPartition::new(self.topic.as_str(), self.partition)
    }

    /// Computes the progress from the size of each broker's replica.
    fn measure(&mut self, sizes: &BTreeMap<i32, u64>) {
        let size = self.from.iter().filter_map(|id| sizes.get(id).copied()).max();
        let added: Vec<&i32> = self.to.iter().filter(|id| !self.from.contains(id)).collect();
        self.bytes = size.map(|size| size.saturating_mul(added.len() as u64));
        let copies = added.into_iter().filter_map(|id| sizes.get(id).copied());
        self.bytes_copied = copies.map(|copy| copy.min(size.unwrap_or(copy))).fold(0, u64::saturating_add);
    }
}

pub(super) async fn get(call: Call, _: Empty) -> Result<ReassignmentStatus, ApiError> {
    let cluster = call.brokers().await?;
    authorize(&cluster, &[DESCRIBE]).await?;
    let last = call.shared.runs.last();
    let active = last.clone().filter(|run| run.is_active());
    let listed = timeout(STEP_TIMEOUT, ongoing(&cluster)).await;
    if listed.is_err() {
        // A request that waits for a controller blocks its connection.
        call.caller.client_handle.forget().await;
    }
    let late = |what: &str| format!("timed out waiting for {what}");
    let (mut partitions, mut error) = match listed {
        Ok(Ok(partitions)) => (partitions, None),
        Ok(Err(error)) => (Vec::new(), Some(error.why)),
        Err(_) => (Vec::new(), Some(late("the active controller"))),
    };
    let (mut throttle, mut has_leftover_throttles) = (None, false);
    if error.is_none() && active.is_none() {
        let found = timeout(STEP_TIMEOUT, async {
            throttle = moves::throttle_rate(&cluster).await?;
            // This reads the configurations of all topics.
            has_leftover_throttles =
                throttle.is_some() && partitions.is_empty() && moves::is_throttled(&cluster).await?;
            Ok(())
        });
        // The moves are still worth showing while a broker does not respond.
        error = found
            .await
            .unwrap_or_else(|_| Err(late("the brokers' throttles")))
            .err()
            .filter(|_| partitions.is_empty());
    }
    let all = partitions.len();
    partitions.truncate(MAX_LISTED_PARTITIONS);
    let sizes = replica_sizes(&cluster, &partitions).await;
    for partition in &mut partitions {
        let name = partition.name();
        partition.is_own = active.as_ref().is_some_and(|run| run.partitions.contains(&name));
        partition.measure(sizes.get(&name).unwrap_or(&BTreeMap::new()));
    }
    Ok(ReassignmentStatus {
        run: last.map(|run| run.status()),
        all,
        partitions,
        has_leftover_throttles,
        throttle,
        error,
    })
}

/// Lists the ongoing reassignments by partition, without their progress.
async fn ongoing(cluster: &Cluster) -> Result<Vec<MovingPartition>, ApiError> {
    let ongoing = Admin::new(cluster).broker_timeout(STEP_TIMEOUT).list_reassignments(None).await;
    let ongoing = ongoing.map_err(|error| failure("ListPartitionReassignments", error))?;
    let partitions = ongoing.into_iter().map(|(at, one)| {
        let without = |ids: &[i32]| one.replicas.iter().copied().filter(|id| !ids.contains(id)).collect();
        MovingPartition {
            topic: at.topic.to_string(),
            partition: at.partition,
            from: without(&one.adding_replicas),
            to: without(&one.removing_replicas),
            bytes: None,
            bytes_copied: 0,
            is_own: false,
        }
    });
    Ok(partitions.collect())
}

/// Returns the size of each replica of `partitions` by broker. Brokers that do not respond are omitted.
async fn replica_sizes(
    cluster: &Cluster,
    partitions: &[MovingPartition],
) -> BTreeMap<TopicPartition, BTreeMap<i32, u64>> {
    let names: Vec<TopicPartition> = partitions.iter().map(MovingPartition::name).collect();
    let mut calls = TaskSet::default();
    for node in cluster.nodes() {
        if !node.fenced
            && partitions.iter().any(|one| one.from.contains(&node.id) || one.to.contains(&node.id))
        {
            let (admin, names, id) = (Admin::new(cluster), names.clone(), node.id);
            calls.spawn(async move {
                (id, timeout(STEP_TIMEOUT, admin.describe_log_dirs(id, Some(&names))).await)
            });
        }
    }
    let mut sizes: BTreeMap<TopicPartition, BTreeMap<i32, u64>> = BTreeMap::new();
    for (id, response) in calls.join_all().await {
        let Ok(Ok(dirs)) = response else { continue };
        for topic in dirs.iter().flat_map(|dir| &dir.topics) {
            for one in topic.partitions.iter().filter(|one| !one.is_future_key) {
                let name = TopicPartition::new(topic.name.as_str(), one.partition_index);
                sizes.entry(name).or_default().insert(id, u64::try_from(one.partition_size).unwrap_or(0));
            }
        }
    }
    sizes
}

#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct CancelReassignments {
    /// The id of this node's run. Without it, no run may be in progress, and every ongoing reassignment is cancelled.
    run: Option<String>,
}

/// The effect of a cancellation. Replicas that have finished moving stay where they are.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct CancelledReassignments {
    /// The number of reassignments that are cancelled.
    partitions: usize,
    /// The brokers that take new replicas again.
    uncordoned: Vec<i32>,
    warnings: Vec<String>,
}

pub(super) async fn cancel(
    call: Call,
    _: Empty,
    request: CancelReassignments,
) -> Result<Change<CancelledReassignments>, ApiError> {
    let cluster = call.brokers().await?;
    authorize(&cluster, &[ALTER, ALTER_CONFIGS]).await?;
    let mut moving = ongoing(&cluster).await?;
    let Some(id) = request.run else {
        call.shared.runs.check_idle()?;
        if moving.is_empty() {
            return Err(ApiError::new(StatusCode::CONFLICT, "no partition is being reassigned"));
        }
        // Not pinned to the preview: moves finish all the time, and that must not prevent cancelling the others.
        let command = cancel_command(&call, &reassignment_json(&moving)).await?;
        let undo = Undo::Cancel(moving.iter().map(MovingPartition::name).collect());
        let warnings = apply(&call, &cluster, undo).await?;
        return Ok(call.change(
            command,
            CancelledReassignments { partitions: moving.len(), uncordoned: Vec::new(), warnings },
        ));
    };
    let ended = || ApiError::new(StatusCode::CONFLICT, "this run has already ended, or is being cancelled");
    let run = call.shared.runs.last().filter(|run| run.id == id && run.is_active()).ok_or_else(ended)?;
    moving.retain(|one| run.partitions.contains(&one.name()));
    // Only a running broker can be uncordoned.
    let nodes = cluster.describe_listed(false).await?.brokers;
    let are_running =
        run.drain.iter().all(|id| nodes.iter().any(|node| node.broker_id == *id && !node.is_fenced));
    let uncordoned: Vec<i32> = run.drain.iter().copied().filter(|_| are_running).collect();
    let (command, undo) = if uncordoned.is_empty() {
        let json = run.json.clone().unwrap_or_else(|| reassignment_json(&moving));
        (cancel_command(&call, &json).await?, Undo::Cancel(run.partitions.clone()))
    } else {
        (undrain_command(&call, &uncordoned).await?, Undo::Undrain(run.drain.clone()))
    };
    if !call.dry_run && !run.cancel(undo, Connector::of(&call, &cluster)) {
        return Err(ended());
    }
    Ok(call.change(
        command,
        CancelledReassignments { partitions: moving.len(), uncordoned, warnings: Vec::new() },
    ))
}

pub(super) async fn undrain(
    call: Call,
    NodePath { id }: NodePath,
    _: Empty,
) -> Result<Change<CancelledReassignments>, ApiError> {
    let cluster = call.brokers().await?;
    authorize(&cluster, &[ALTER, ALTER_CONFIGS]).await?;
    check_reachable(&cluster, id).await?;
    call.shared.runs.check_idle()?;
    let moving = ongoing(&cluster).await?;
    let partitions = moving.iter().filter(|one| one.from.contains(&id) && !one.to.contains(&id)).count();
    let command = undrain_command(&call, &[id]).await?;
    let warnings = apply(&call, &cluster, Undo::Undrain(BTreeSet::from([id]))).await?;
    Ok(call.change(command, CancelledReassignments { partitions, uncordoned: vec![id], warnings }))
}

/// Applies `undo`, except in a dry run, and returns the warnings.
async fn apply(call: &Call, cluster: &Cluster, undo: Undo) -> Result<Vec<String>, ApiError> {
    if call.dry_run {
        return Ok(Vec::new());
    }
    worker::run(call, cluster, &call.shared.runs.change_permits, move |cluster| async move {
        let mut warnings = Warnings::default();
        undo.apply(&cluster, &mut warnings).await?;
        Ok(warnings.0)
    })
    .await
}

async fn undrain_command(call: &Call, ids: &[i32]) -> Result<String, ApiError> {
    let command = call.command("ottla node undrain").await?;
    Ok(ids.iter().fold(command, |command, id| command.argument(id)).to_string())
}

async fn cancel_command(call: &Call, json: &str) -> Result<String, ApiError> {
    let command = call.command("kafka-reassign-partitions.sh").await?;
    // Without the second flag, the tool would delete an operator's throttles too.
    let command = command
        .flag("--cancel")
        .flag("--preserve-throttles")
        .option("--reassignment-json-file", "/dev/stdin");
    Ok(format!("{} | {command}", Command::new("printf %s").argument(json)))
}

fn reassignment_json(partitions: &[MovingPartition]) -> String {
    let one =
        |one: &MovingPartition| json!({ "topic": one.topic, "partition": one.partition, "replicas": one.to });
    json!({ "version": 1, "partitions": partitions.iter().map(one).collect::<Vec<_>>() }).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_compares_the_new_replicas_with_the_largest_old_one() {
        let progress = |sizes: &[(i32, u64)]| {
            let mut moving = MovingPartition {
                topic: "t".to_owned(),
                partition: 0,
                from: vec![1, 2],
                to: vec![2, 3, 4],
                bytes: None,
                bytes_copied: 0,
                is_own: false,
            };
            moving.measure(&sizes.iter().copied().collect());
            (moving.bytes_copied, moving.bytes)
        };
        assert_eq!(progress(&[(1, 90), (2, 100), (3, 30)]), (30, Some(200)));
        assert_eq!(
            progress(&[(2, 100), (3, 130), (4, 100)]),
            (200, Some(200)),
            "a copy may be measured later"
        );
        assert_eq!(progress(&[(3, 30)]), (30, None));
    }
}
