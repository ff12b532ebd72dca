//! The `/api/problems` route. It does not fail when the cluster does, because it is needed most during an outage.

use std::cmp::Reverse;
use std::time::Duration;

use hyper::StatusCode;
use ottla_base::sort::StableSort;
use ottla_status::report::NodeReport;
use serde::Serialize;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::facts::Facts;
use super::problems::{self, ClusterProblem, MAX_NAMED, ProblemDetails};
use super::tolerance::FaultTolerance;
use crate::api::topics::is_internal;
use crate::api::{ApiError, Call, Empty};
use crate::node_report::MissingNode;
use crate::offset_metrics::{GroupLag, LagPoint, OffsetSnapshot};

/// Shorter than the route's timeout.
const QUERY_TIMEOUT: Duration = Duration::from_secs(9);

/// The cluster's problems, fault tolerance and key figures, as far as the user may describe them.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Diagnosis {
    cluster_id: String,
    /// Whether this node is only a controller, which has no data about brokers, partitions or groups.
    is_controller_only: bool,
    /// Worst first.
    problems: Vec<ClusterProblem>,
    /// Null if the cluster could not be queried, like `figures`.
    tolerance: Option<FaultTolerance>,
    figures: Option<ClusterFigures>,
    /// Null until lag has been sampled.
    lag: Option<ClusterLag>,
    /// The nodes whose disks, warnings and traffic are unknown.
    missing: Vec<MissingNode>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct ClusterFigures {
    brokers: usize,
    brokers_up: usize,
    voters: usize,
    voters_up: usize,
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
    let (own, sampler) = (call.shared.node.status(), &call.caller.lag_sampler);
    let facts = async {
        let facts = async { Facts::fetch(&call, &call.cluster().await?, &own).await };
        match timeout(QUERY_TIMEOUT, facts).await {
            Ok(facts) => facts.map_err(|error| error.why),
            Err(_) => Err("timed out waiting for the cluster".to_owned()),
        }
    };
    let (facts, snapshot) =
        tokio::join!(facts, async { if own.is_broker { sampler.recent().await } else { None } });
    let mut diagnosis = Diagnosis {
        cluster_id: own.cluster_id,
        is_controller_only: !own.is_broker,
        problems: Vec::new(),
        tolerance: None,
        figures: None,
        lag: snapshot.as_deref().map(ClusterLag::of),
        missing: Vec::new(),
    };
    let facts = match facts {
        Ok(facts) => facts,
        Err(error) => {
            call.caller.client_handle.forget().await;
            diagnosis.problems.push(ProblemDetails::ClusterUnavailable { node: own.node_id, error }.rated());
            return Ok(diagnosis);
        }
    };
    // The rules visit every partition several times.
    let evaluation = spawn_blocking(move || {
        let lags = snapshot.iter().flat_map(|snapshot| snapshot.group_lags());
        let lags: Vec<_> = lags.filter(|(_, lag)| lag.records > 0).collect();
        let growing = call.caller.lag_sampler.with_history(|history| {
            // The history may be newer than the snapshot, and the lag must match its growth.
            let growing = lags.into_iter().filter_map(|(id, lag)| {
                let LagPoint { records, seconds, .. } = history.latest(id)?;
                Some((id, GroupLag { records, seconds, ..lag }, history.growth(id)?))
            });
            growing.collect()
        });
        diagnosis.problems = problems::find(&facts, growing);
        diagnosis.tolerance = Some(FaultTolerance::of(&facts));
        diagnosis.figures = Some(ClusterFigures::of(&facts));
        diagnosis.missing = facts.reports.into_values().filter_map(Result::err).collect();
        diagnosis
    });
    evaluation.await.map_err(|_| ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "this node is shutting down"))
}

impl ClusterFigures {
    fn of(facts: &Facts) -> ClusterFigures {
        let topics = || facts.topics.iter().filter(|topic| !is_internal(topic));
        let up = || facts.brokers.values().filter(|broker| !broker.is_down);
        let sum =
            |rate: fn(&NodeReport) -> f64| facts.reports.values().flatten().map(rate).reduce(|a, b| a + b);
        ClusterFigures {
            brokers: facts.brokers.len(),
            brokers_up: up().count(),
            voters: facts.quorum.voters.len(),
            voters_up: facts.quorum.up().count(),
            leader: facts.quorum.spare().and(facts.quorum.leader),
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
