//! Previews and starts rebalances and drains, with the code of `ottla rebalance` and `ottla node drain`.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use hyper::StatusCode;
use ottla_admin::Admin;
use ottla_admin::moves::{Goal, Load, Move, Plan};
use ottla_base::sort::{CollectBTree, StableSort};
use ottla_client::Cluster;
use ottla_client::overview::fetch_min_isr;
use serde::{Deserialize, Serialize};

use super::runs::{Run, Warnings};
use super::worker::{self, Connector};
use super::{ALTER, ALTER_CONFIGS, DESCRIBE, authorize};
use crate::api::{ApiError, Call, Change, Command, Empty};

const MAX_LISTED_MOVES: usize = 1_000;
/// The default of `ottla node drain --throttle`.
const DRAIN_THROTTLE: i64 = 50_000_000;
/// The largest throttle, which JavaScript still represents exactly.
const MAX_THROTTLE: i64 = 1_000_000_000_000_000;

#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct PlanRequest {
    /// The brokers to drain. Without any, the plan is a rebalance.
    drain: Option<BTreeSet<i32>>,
    /// Whether a drain may leave partitions on fewer racks.
    allow_fewer_racks: Option<bool>,
    /// The topics to rebalance. Defaults to all.
    topics: Option<Vec<String>>,
}

impl PlanRequest {
    fn goal(self) -> Result<Goal, ApiError> {
        let (ids, topics) = (self.drain.unwrap_or_default(), self.topics.unwrap_or_default());
        if ids.is_empty() {
            Ok(Goal::Rebalance { topics })
        } else if topics.is_empty() {
            Ok(Goal::Drain { ids, allow_fewer_racks: self.allow_fewer_racks.unwrap_or(false) })
        } else {
            Err(ApiError::bad_request("a drain moves every topic; give either drain or topics"))
        }
    }
}

/// A plan that can be started within 15 minutes, by the same user on the same node.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct PlanPreview {
    id: String,
    totals: PlanTotals,
    brokers: Vec<PlanBroker>,
    /// The 1,000 largest moves.
    moves: Vec<PlanMove>,
    /// Problems that make the plan less exact, such as a broker that did not report its disks.
    warnings: Vec<String>,
    /// The topics that reject `acks=all` while they move, because `min.insync.replicas` exceeds their replication factor.
    blocked_topics: Vec<String>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct PlanTotals {
    /// The number of partitions that change.
    partitions: usize,
    /// The number of replicas that move to another broker.
    replicas: usize,
    /// The bytes to copy.
    bytes: u64,
    /// The number of partitions that are already moving. A rebalance then only waits for them, elects their
    /// preferred leaders and removes the throttles.
    awaited: usize,
    /// The number of reassignments that a drain cancels, because their target is leaving or down.
    cancelled: usize,
}

impl PlanTotals {
    fn of(plan: &Plan, moves: &[Move]) -> PlanTotals {
        PlanTotals {
            partitions: moves.len(),
            replicas: moves.iter().map(|one| one.to.iter().filter(|id| !one.from.contains(id)).count()).sum(),
            bytes: moves.iter().map(|one| one.bytes).sum(),
            awaited: plan.awaited().len(),
            cancelled: plan.cancelled().len(),
        }
    }
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct PlanBroker {
    id: i32,
    before: PlanLoad,
    after: PlanLoad,
}

/// A broker's share of the topics that the plan covers.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct PlanLoad {
    replicas: usize,
    /// The number of partitions whose preferred leader it is.
    leaders: usize,
    bytes: u64,
}

impl From<Load> for PlanLoad {
    fn from(load: Load) -> PlanLoad {
        PlanLoad { replicas: load.replicas, leaders: load.leaders, bytes: load.bytes }
    }
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct PlanMove {
    topic: String,
    partition: i32,
    /// The current replicas, the preferred leader first.
    from: Vec<i32>,
    /// The target replicas.
    to: Vec<i32>,
    /// The log directories that the plan chooses.
    log_dirs: Vec<PlanLogDir>,
    /// The bytes to copy.
    bytes: u64,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct PlanLogDir {
    broker: i32,
    path: String,
}

impl PlanPreview {
    /// Describes a plan that has no id yet.
    fn of(plan: &Plan, warnings: Vec<String>) -> PlanPreview {
        let mut moves = plan.moves();
        let totals = PlanTotals::of(plan, &moves);
        moves.stable_sort_by_key(|one| Reverse(one.bytes));
        let moves = moves.into_iter().take(MAX_LISTED_MOVES).map(|one| PlanMove {
            topic: one.partition.topic.to_string(),
            partition: one.partition.partition,
            from: one.from,
            to: one.to,
            log_dirs: one.log_dirs.into_iter().map(|(broker, path)| PlanLogDir { broker, path }).collect(),
            bytes: one.bytes,
        });
        let loads = plan.loads().into_iter();
        let brokers =
            loads.map(|(id, before, after)| PlanBroker { id, before: before.into(), after: after.into() });
        PlanPreview {
            id: String::new(),
            totals,
            brokers: brokers.collect(),
            moves: moves.collect(),
            warnings,
            blocked_topics: Vec::new(),
        }
    }
}

pub(super) async fn create(call: Call, _: Empty, request: PlanRequest) -> Result<PlanPreview, ApiError> {
    let (goal, cluster) = (request.goal()?, call.brokers().await?);
    authorize(&cluster, &[DESCRIBE]).await?;
    let (preview, plan) =
        worker::run(&call, &cluster, &call.shared.runs.preview_permits, move |cluster| async move {
            let mut warnings = Warnings::default();
            let plan = Plan::fetch(&cluster, goal, &mut warnings).await?;
            if let Goal::Drain { ids, .. } = plan.goal() {
                warnings.0.extend(hidden_topics(&cluster, ids).await?);
            }
            let blocked_topics = blocked_topics(&cluster, plan.moves()).await.map_err(|error| error.why)?;
            Ok((PlanPreview { blocked_topics, ..PlanPreview::of(&plan, warnings.0) }, plan))
        })
        .await?;
    Ok(PlanPreview { id: call.shared.runs.save(call.caller.user.clone(), plan), ..preview })
}

/// A leader caps `min.insync.replicas` at the number of replicas, and a replica counts as soon as a move adds it.
async fn blocked_topics(cluster: &Cluster, moves: Vec<Move>) -> Result<Vec<String>, ApiError> {
    let mut fewest_replicas = BTreeMap::new();
    for one in moves.iter().filter(|one| one.to.iter().any(|id| !one.from.contains(id))) {
        let fewest = fewest_replicas.entry(one.partition.topic.to_string()).or_insert(usize::MAX);
        *fewest = one.from.len().min(*fewest);
    }
    let mut topics: Vec<String> = fewest_replicas.keys().cloned().collect();
    let min_isr = fetch_min_isr(cluster, &topics).await?;
    topics.retain(|topic| min_isr.get(topic).copied().flatten() > fewest_replicas.get(topic).copied());
    Ok(topics)
}

/// Returns a warning for each of the brokers `ids` that has topics which ACLs hide from the caller, and so from the plan.
async fn hidden_topics(cluster: &Cluster, ids: &BTreeSet<i32>) -> Result<Vec<String>, String> {
    let metadata = cluster.metadata(None).await.map_err(|error| error.to_string())?;
    let visible: BTreeSet<&str> =
        metadata.topics.iter().filter_map(|topic| topic.name.as_deref()).collect_btree();
    let mut warnings = Vec::new();
    for id in metadata.brokers.iter().map(|broker| broker.node_id).filter(|id| ids.contains(id)) {
        // The plan already has a warning about a broker that does not respond.
        let Ok(dirs) = Admin::new(cluster).describe_log_dirs(id, None).await else { continue };
        let mut topics = dirs.iter().flat_map(|dir| &dir.topics);
        if topics.any(|topic| !topic.partitions.is_empty() && !visible.contains(topic.name.as_str())) {
            warnings.push(format!(
                "broker {id} has replicas of topics that you may not describe; they will not be moved, so the drain will fail"
            ));
        }
    }
    Ok(warnings)
}

#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct RunRequest {
    /// The id of the plan.
    plan: String,
    /// Limits copying from and to each broker, in bytes per second. Defaults to 50,000,000 for a drain, and to no
    /// limit for a rebalance.
    throttle: Option<i64>,
}

pub(super) async fn start(call: Call, _: Empty, request: RunRequest) -> Result<Change<PlanTotals>, ApiError> {
    if request.throttle.is_some_and(|rate| !(1..=MAX_THROTTLE).contains(&rate)) {
        return Err(ApiError::bad_request(format!(
            "throttle must be between 1 and {MAX_THROTTLE} bytes per second"
        )));
    }
    let (cluster, user) = (call.brokers().await?, call.caller.user.clone());
    let approved = call.shared.runs.plan(&request.plan, user.as_deref())?;
    let is_drain = matches!(approved.goal(), Goal::Drain { .. });
    let throttle = request.throttle.or(is_drain.then_some(DRAIN_THROTTLE));
    authorize(&cluster, &[ALTER, ALTER_CONFIGS][..if throttle.is_some() { 2 } else { 1 }]).await?;
    call.shared.runs.check_idle()?;

    let program = if is_drain { "ottla node drain" } else { "ottla rebalance" };
    let command = with_arguments(call.command(program).await?, approved.goal(), throttle);
    let current = worker::run(&call, &cluster, &call.shared.runs.change_permits, move |cluster| async move {
        let plan = approved.revalidate(&cluster, &mut Warnings::default()).await?;
        Ok(plan.map(|plan| (PlanTotals::of(&plan, &plan.moves()), Run::new(&plan, user, throttle), plan)))
    });
    let Some((totals, run, plan)) = current.await? else {
        let why = "the cluster has changed since this plan was made, so nothing was moved; preview again";
        return Err(ApiError::new(StatusCode::CONFLICT, why));
    };
    if !call.dry_run {
        let id = run.id.clone();
        call.shared.runs.start(run, plan, throttle, Connector::of(&call, &cluster))?;
        tracing::info!("the console started reassignment {id}: {command}");
    }
    Ok(call.change(command, totals))
}

fn with_arguments(mut command: Command, goal: &Goal, throttle: Option<i64>) -> Command {
    if let Some(rate) = throttle {
        command = command.option("--throttle", rate);
    }
    match goal {
        Goal::Drain { ids, allow_fewer_racks } => {
            let command = if *allow_fewer_racks { command.flag("--allow-fewer-racks") } else { command };
            ids.iter().fold(command.flag("--yes"), |command, id| command.argument(id))
        }
        Goal::Rebalance { topics } => {
            topics.iter().fold(command.flag("--execute"), |command, topic| command.option("--topic", topic))
        }
        _ => command,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn arguments(request: &str, throttle: Option<i64>) -> Result<String, StatusCode> {
        let goal = serde_json::from_str::<PlanRequest>(request).expect("a request").goal();
        Ok(with_arguments(Command::new("x"), &goal.map_err(|error| error.status)?, throttle).to_string())
    }

    #[test]
    fn the_command_has_every_option_of_the_request() {
        assert_eq!(arguments("{}", None).as_deref(), Ok("x --execute"));
        assert_eq!(
            arguments(r#"{"topics": ["a", "-b"]}"#, Some(9)).as_deref(),
            Ok("x --throttle 9 --execute --topic a --topic=-b")
        );
        assert_eq!(
            arguments(r#"{"drain": [5, 4], "allow_fewer_racks": true}"#, Some(9)).as_deref(),
            Ok("x --throttle 9 --allow-fewer-racks --yes 4 5")
        );
        assert_eq!(arguments(r#"{"drain": [4], "topics": ["a"]}"#, None), Err(StatusCode::BAD_REQUEST));
    }
}
