//! Throughput, latency, lag and disk usage over the last hour, and the current rates of topics.
//!
//! Each broker keeps its own hour ([`reports`]). Lag is sampled by this node while the console is in use.

mod merge;

use std::collections::{BTreeMap, HashMap};

use ottla_client::Cluster;
use ottla_client::overview::reports;
use ottla_records::clock::now_ms;
use ottla_status::report::{HistoryReport, MissingNode, MissingReason, TopicsReport};
use serde::{Deserialize, Serialize};

use super::{ApiError, Call, Route};
use crate::offset_metrics::LagPoint;
pub(super) use merge::NodeHistories;
use merge::{STEP_MS, TrafficHistory};

/// Lag samples that are further apart than this have a gap between them.
const MAX_LAG_INTERVAL_MS: i64 = 60_000;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get(
            "/api/history",
            "throughput, latency, disk usage and lag over the last hour",
            cluster_history,
        ),
        Route::get("/api/groups/{group}/history", "a group's lag over the last hour", group_history),
    ]
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct HistoryParameters {
    /// Limits the traffic, latency and disk usage to one broker, and omits the lag.
    node: Option<i32>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct GroupHistoryParameters {
    #[serde(default)]
    group: String,
}

/// The cluster's last hour.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct ClusterHistory {
    /// This node's clock, in milliseconds since the Unix epoch.
    now_ms: i64,
    traffic: TrafficHistory,
    /// The sum of the groups' lag in records, and the maximum in seconds.
    lag: LagSeries,
    /// The brokers whose current values are missing. Values that they reported earlier are kept.
    missing: Vec<MissingNode>,
}

/// Consumer lag over time. It is sampled from the user's first request until 15 minutes after the last one, for the
/// groups that the user may describe. Null marks a gap.
#[derive(Debug, Default, PartialEq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct LagSeries {
    /// The usual interval between two samples.
    step_ms: i64,
    times_ms: Vec<i64>,
    records: Vec<Option<i64>>,
    /// The estimated age of the oldest unconsumed record.
    seconds: Vec<Option<i64>>,
}

impl LagSeries {
    fn of(points: &[LagPoint]) -> LagSeries {
        let mut series = LagSeries { step_ms: STEP_MS, ..LagSeries::default() };
        for point in points {
            if let Some(last) =
                series.times_ms.last().filter(|last| point.time_ms - **last > MAX_LAG_INTERVAL_MS)
            {
                series.push(*last + STEP_MS, None);
            }
            series.push(point.time_ms, Some(point));
        }
        series
    }

    fn push(&mut self, time_ms: i64, point: Option<&LagPoint>) {
        self.times_ms.push(time_ms);
        self.records.push(point.map(|point| point.records));
        self.seconds.push(point.map(|point| point.seconds));
    }
}

async fn cluster_history(call: Call, parameters: HistoryParameters) -> Result<ClusterHistory, ApiError> {
    let (cluster, sampler) = (call.brokers().await?, &call.caller.lag_sampler);
    let brokers: Vec<i32> =
        cluster.describe_listed(false).await?.brokers.iter().map(|it| it.broker_id).collect();
    let wanted = match parameters.node {
        Some(node) if !brokers.contains(&node) => {
            return Err(ApiError::not_found(format!("there is no broker {node}")));
        }
        Some(node) => vec![node],
        None => brokers.clone(),
    };
    let lag = async {
        if parameters.node.is_some() {
            return Vec::new();
        }
        sampler.recent().await;
        sampler.with_history(|history| history.of_cluster())
    };
    let (reports, lag) = tokio::join!(reports::fetch_each::<HistoryReport>(&cluster, wanted), lag);
    let (mut histories, now_ms) = (call.caller.overview_cache.histories.lock().await, now_ms());
    let missing = histories.update(&brokers, reports, now_ms);
    let traffic = histories.merge(parameters.node, now_ms);
    Ok(ClusterHistory { now_ms, traffic, lag: LagSeries::of(&lag), missing })
}

async fn group_history(call: Call, parameters: GroupHistoryParameters) -> Result<LagSeries, ApiError> {
    call.brokers().await?;
    let (sampler, group) = (&call.caller.lag_sampler, parameters.group);
    // Only a known group is marked as viewed, which bounds the stored ids.
    let is_known = sampler.recent().await.is_some_and(|it| it.has_group(&group));
    let points = if is_known { sampler.with_history(|history| history.view(&group)) } else { Vec::new() };
    Ok(LagSeries::of(&points))
}

/// A topic's traffic per second, averaged over up to a minute. Null if unknown.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct TopicRate {
    pub(super) records_in: Option<f64>,
    pub(super) bytes_in: Option<f64>,
    pub(super) bytes_out: Option<f64>,
}

/// The current traffic of the topics.
#[derive(Debug, Default)]
pub(super) struct TopicRates {
    /// The sums of the brokers' reports, if there is any.
    reported: Option<HashMap<String, [f64; 3]>>,
    /// Records per second from the end offsets, which replace the reports if those are incomplete.
    from_offsets: BTreeMap<String, f64>,
    /// The brokers whose traffic the byte rates omit.
    pub(super) missing: Vec<MissingNode>,
}

impl TopicRates {
    fn from_reports(reports: impl IntoIterator<Item = Result<TopicsReport, MissingNode>>) -> TopicRates {
        let mut rates = TopicRates::default();
        for report in reports {
            match report {
                Ok(report) => {
                    let sums = rates.reported.get_or_insert_default();
                    for (topic, values) in report.topics {
                        let sum = sums.entry(topic).or_default();
                        sum.iter_mut().zip(values).for_each(|(sum, value)| *sum += value);
                    }
                }
                Err(missing) => rates.missing.push(missing),
            }
        }
        rates
    }

    /// Returns a topic's rates. The reports do not count if one of its `leaders` never provides any.
    pub(super) fn of(&self, topic: &str, mut leaders: impl Iterator<Item = i32>) -> TopicRate {
        let is_unsupported =
            |id| self.missing.iter().any(|it| it.node == id && it.reason == MissingReason::Unsupported);
        let reported = self.reported.as_ref().filter(|_| !leaders.any(is_unsupported));
        let value = |at: usize| reported.map(|sums| sums.get(topic).map_or(0.0, |sum| sum[at]));
        let records_in = self.from_offsets.get(topic).copied().or(value(2));
        TopicRate { records_in, bytes_in: value(0), bytes_out: value(1) }
    }
}

/// Fetches the rates of the topics that the caller may describe.
pub(super) async fn topic_rates(call: &Call, cluster: &Cluster) -> TopicRates {
    let mut rates = TopicRates::from_reports(reports::fetch_all::<TopicsReport>(cluster).await.into_values());
    if rates
        .missing
        .iter()
        .any(|missing| matches!(missing.reason, MissingReason::Denied | MissingReason::Unsupported))
    {
        rates.from_offsets = call.caller.lag_sampler.latest().map(|it| it.record_rates()).unwrap_or_default();
    }
    rates
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_in_the_sampling_is_a_gap() {
        let points = [0, 10_000, 200_000].map(|time_ms| LagPoint { time_ms, records: 7, seconds: 1 });
        let series = LagSeries::of(&points);
        assert_eq!(series.times_ms, [0, 10_000, 20_000, 200_000]);
        assert_eq!(series.records, [Some(7), Some(7), None, Some(7)]);
    }

    #[test]
    fn a_topic_with_an_apache_kafka_leader_has_unknown_rates() {
        let apache = MissingNode { node: 2, reason: MissingReason::Unsupported, detail: String::new() };
        let rates = TopicRates::from_reports([Ok(TopicsReport::default()), Err(apache)]);
        assert_eq!(rates.of("t", 1..=2), TopicRate::default());
        assert_eq!(rates.of("t", 1..=1).bytes_in, Some(0.0));
    }

    #[test]
    fn topic_rates_are_summed_over_brokers_and_unknown_without_a_report() {
        let mut one = TopicsReport::default();
        one.topics = vec![("t".to_owned(), [10.0, 20.0, 1.0])];
        let report = || Ok(one.clone());
        let denied = || Err(MissingNode { node: 3, reason: MissingReason::Denied, detail: String::new() });
        let rates = TopicRates::from_reports([report(), report(), denied()]);
        assert_eq!(
            rates.of("t", 1..=3),
            TopicRate { records_in: Some(2.0), bytes_in: Some(20.0), bytes_out: Some(40.0) }
        );
        assert_eq!((rates.of("idle", 1..=3).bytes_in, rates.missing.len()), (Some(0.0), 1));
        let rates = TopicRates {
            from_offsets: [("t".to_owned(), 5.0)].into(),
            ..TopicRates::from_reports([denied()])
        };
        assert_eq!(rates.of("t", 1..=3), TopicRate { records_in: Some(5.0), ..TopicRate::default() });
    }
}
