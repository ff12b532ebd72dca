//! The `/api/problems` route. It does not fail when the cluster does, because it is needed most during an outage.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use hyper::StatusCode;
use ottla_base::sort::{CollectBTree, StableSort};
use ottla_client::overview::{Health, Survey};
use ottla_status::problem::{ClusterProblem, FaultTolerance, ProblemDetails, Unchecked};
use ottla_status::report::{DiskLevel, EndedRepair, MissingNode, NodeReport};
use serde::Serialize;
use tokio::task::spawn_blocking;

use super::groups::{self, MAX_NAMED};
use crate::api::topics::is_internal;
use crate::api::{ApiError, Call, Empty};
use crate::offset_metrics::OffsetSnapshot;

/// A disk that fills within this time is reported before it is low.
const FILLING_SECONDS: u64 = 6 * 3_600;
const MAX_REPAIRS: usize = 100;

/// The cluster's problems, fault tolerance and key figures, as far as the user may describe them.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Diagnosis {
    cluster_id: String,
    /// Whether this node is only a controller, which has no data about brokers, partitions or groups.
    is_controller_only: bool,
    /// The verdict of `ottla health`: `healthy`, `degraded`, `down` or `unreachable`. Groups do not affect it.
    health: &'static str,
    /// What the verdict does not cover.
    unchecked: Vec<Unchecked>,
    /// Worst first.
    problems: Vec<ClusterProblem>,
    /// Null if the cluster could not be queried, like `figures`.
    tolerance: Option<FaultTolerance>,
    figures: Option<ClusterFigures>,
    /// Null until lag has been sampled.
    lag: Option<ClusterLag>,
    /// The nodes whose disks, warnings and traffic are unknown.
    missing: Vec<MissingNode>,
    /// The last repairs of damaged replicas, the newest first.
    repairs: Vec<EndedRepair>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct ClusterFigures {
    brokers: usize,
    brokers_up: usize,
    voters: usize,
    /// Null if the quorum could not be described.
    voters_up: Option<usize>,
    /// The active controller.
    leader: Option<i32>,
    /// Without internal topics, like `partitions`.
    topics: usize,
    partitions: usize,
    /// The addresses of up to three running brokers.
    bootstrap_servers: Vec<String>,
    /// Like the other rates, an average of the last minute. Null if no broker reported it.
    bytes_in_per_second: Option<f64>,
    bytes_out_per_second: Option<f64>,
    records_in_per_second: Option<f64>,
}

/// The current lag of the groups.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct ClusterLag {
    groups: usize,
    /// The sum over all groups.
    records: i64,
    /// The five groups that are furthest behind in time.
    slowest: Vec<LaggingGroup>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct LaggingGroup {
    group: String,
    records: i64,
    /// The estimated age of the oldest unconsumed record.
    seconds: i64,
    members: Option<usize>,
}

pub(super) async fn get(call: Call, _: Empty) -> Result<Diagnosis, ApiError> {
    let own = call.shared.node.status();
    let of_groups = async {
        let snapshot = if own.is_broker { call.caller.lag_sampler.recent().await } else { None }?;
        Some((ClusterLag::of(&snapshot), groups::problems(&call, &snapshot).await))
    };
    let (survey, of_groups) = tokio::join!(super::survey(&call), of_groups);
    let (lag, of_groups) = of_groups.unzip();
    let mut diagnosis = Diagnosis {
        cluster_id: own.cluster_id,
        is_controller_only: !own.is_broker,
        health: Health::Unreachable.as_str(),
        unchecked: Vec::new(),
        problems: Vec::new(),
        tolerance: None,
        figures: None,
        lag,
        missing: Vec::new(),
        repairs: Vec::new(),
    };
    let survey = match survey {
        Ok(survey) => survey,
        Err(error) => {
            diagnosis
                .problems
                .push(ProblemDetails::ClusterUnavailable { node: own.node_id, error: error.why }.rated());
            return Ok(diagnosis);
        }
    };
    // The rules visit every partition several times.
    let evaluation = spawn_blocking(move || {
        diagnosis.problems = survey.findings();
        diagnosis.health = Health::of(&diagnosis.problems).as_str();
        diagnosis.unchecked = survey.unchecked();
        let others = of_groups.into_iter().flatten().chain(notices(&survey));
        diagnosis.problems.extend(others.map(ProblemDetails::rated));
        diagnosis.problems.stable_sort_by_key(|problem| problem.severity);
        diagnosis.tolerance = Some(survey.tolerance());
        diagnosis.figures = Some(ClusterFigures::of(&survey));
        diagnosis.repairs = survey.repairs().into_iter().take(MAX_REPAIRS).cloned().collect();
        diagnosis.missing = survey.reports.into_values().filter_map(Result::err).collect();
        diagnosis
    });
    evaluation.await.map_err(|_| ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "this node is shutting down"))
}

/// Returns what the nodes report besides the cluster's problems.
fn notices(survey: &Survey) -> Vec<ProblemDetails> {
    let mut all = Vec::new();
    for (node, report) in survey.node_reports() {
        let filling = report.disks.iter().filter(|disk| {
            disk.level == DiskLevel::Ok
                && disk.full_in_seconds.is_some_and(|seconds| seconds < FILLING_SECONDS)
        });
        all.extend(filling.cloned().map(|disk| ProblemDetails::DiskSpace { node, disk }));
        let texts = report
            .obstacles
            .iter()
            .chain(&report.other_notices)
            .filter(|text| !report.refusals.contains(text));
        all.extend(texts.take(MAX_NAMED).cloned().map(|text| ProblemDetails::NodeNotice { node, text }));
    }
    let versions: BTreeSet<String> =
        survey.node_reports().map(|(_, report)| report.version.clone()).collect_btree();
    if versions.len() > 1 {
        all.push(ProblemDetails::MixedVersions { versions: versions.into_iter().collect() });
    }
    all
}

impl ClusterFigures {
    fn of(survey: &Survey) -> ClusterFigures {
        let topics = || survey.metadata.iter().filter(|topic| !is_internal(topic));
        let up = || survey.known_brokers().iter().filter(|broker| !broker.fenced);
        let sum =
            |rate: fn(&NodeReport) -> f64| survey.reports.values().flatten().map(rate).reduce(|a, b| a + b);
        ClusterFigures {
            brokers: survey.known_brokers().len(),
            brokers_up: up().count(),
            voters: survey.voters.ids.len(),
            voters_up: survey.quorum.is_some().then(|| survey.voters.up().count()),
            leader: survey.voters.spare().and(survey.voters.leader).filter(|_| !survey.voters.is_hidden),
            topics: topics().count(),
            partitions: topics().map(|topic| topic.partitions.len()).sum(),
            bootstrap_servers: up().take(3).map(|broker| broker.address.clone()).collect(),
            bytes_in_per_second: sum(|report| report.bytes_in_per_second),
            bytes_out_per_second: sum(|report| report.bytes_out_per_second),
            records_in_per_second: sum(|report| report.records_in_per_second),
        }
    }
}

impl ClusterLag {
    fn of(snapshot: &OffsetSnapshot) -> ClusterLag {
        let mut lags: Vec<_> = snapshot.group_lags().collect();
        lags.stable_sort_by_key(|(_, lag)| Reverse((lag.seconds, lag.records)));
        let slowest =
            lags.iter().filter(|(_, lag)| lag.records > 0).take(MAX_NAMED).map(|(id, lag)| LaggingGroup {
                group: (*id).to_owned(),
                records: lag.records,
                seconds: lag.seconds,
                members: lag.members,
            });
        let records = lags.iter().fold(0, |sum: i64, (_, lag)| sum.saturating_add(lag.records));
        ClusterLag { groups: lags.len(), records, slowest: slowest.collect() }
    }
}

#[cfg(test)]
mod tests {
    use ottla_status::report::NodeDisk;

    use super::*;

    #[test]
    fn filling_disks_warnings_and_mixed_versions_are_notices() {
        let disk = |seconds| {
            let mut disk = NodeDisk::default();
            disk.full_in_seconds = Some(seconds);
            disk
        };
        let (mut survey, mut report) = (Survey::default(), NodeReport::default());
        report.disks = vec![disk(86_400), disk(60)];
        report.other_notices = vec!["t-0 is not compacted".to_owned()];
        report.version = "2".to_owned();
        survey.reports = [(1, Ok(report)), (2, Ok(NodeReport::default()))].into();
        let all: Vec<_> = notices(&survey).into_iter().map(ProblemDetails::rated).collect();
        assert_eq!((all.len(), Health::of(&all)), (3, Health::Healthy));
    }
}
