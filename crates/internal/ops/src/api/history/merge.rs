//! Combines the brokers' histories into the cluster's. No I/O.

use std::collections::BTreeMap;

use ottla_status::report::{HistoryReport, MissingNode, MissingReason};
use serde::Serialize;

pub(super) const STEP_MS: i64 = 10_000;
const SPAN_MS: i64 = 3_600_000;

/// The values of a slot, in the order of [`HistoryReport::slots`].
type Values = [Option<f64>; 8];

/// The brokers' traffic, latency and disk usage. Each list has one value per time; null marks a gap.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct TrafficHistory {
    /// The start of each period of 10 seconds.
    times_ms: Vec<i64>,
    /// Bytes per second from producers, summed over the brokers. Replication is not included.
    bytes_in: Vec<Option<f64>>,
    /// Bytes per second to consumers.
    bytes_out: Vec<Option<f64>>,
    records_in: Vec<Option<f64>>,
    /// The total time of Produce requests. Like the other latencies, it is that of the slowest broker.
    produce_p50_ms: Vec<Option<f64>>,
    produce_p99_ms: Vec<Option<f64>>,
    /// The total time of consumers' Fetch requests, including their wait for new records.
    fetch_p50_ms: Vec<Option<f64>>,
    fetch_p99_ms: Vec<Option<f64>>,
    disks: Vec<DiskHistory>,
    /// The brokers that are missing from some of the sums, because they were down or have lost their history in a restart.
    gaps: Vec<HistoryGap>,
}

#[derive(Debug, PartialEq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct HistoryGap {
    node: i32,
    /// The end of the last period without its values.
    until_ms: i64,
}

/// The used share of a broker's fullest disk, from 0 to 1.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct DiskHistory {
    node: i32,
    used: Vec<Option<f64>>,
}

/// The slots that each broker has reported. They outlast the broker, so that its crash does not rewrite the past.
#[derive(Debug, Default)]
pub(in crate::api) struct NodeHistories(BTreeMap<i32, BTreeMap<i64, Values>>);

impl NodeHistories {
    /// Stores the reports, and returns the brokers without one. `brokers` lists all that are registered.
    pub(super) fn update(
        &mut self,
        brokers: &[i32],
        reports: BTreeMap<i32, Result<HistoryReport, MissingNode>>,
        now_ms: i64,
    ) -> Vec<MissingNode> {
        let mut missing = Vec::new();
        for (node, report) in reports {
            match report {
                Ok(report) => self.0.entry(node).or_default().extend(slots(report, now_ms)),
                Err(why) => {
                    if why.reason == MissingReason::Denied {
                        self.0.remove(&node);
                    }
                    missing.push(why);
                }
            }
        }
        self.0.retain(|node, slots| {
            slots.retain(|time_ms, _| is_in_span(*time_ms, now_ms));
            brokers.contains(node)
        });
        missing
    }

    pub(super) fn merge(&self, only: Option<i32>, now_ms: i64) -> TrafficHistory {
        let nodes = || self.0.iter().filter(|(node, _)| only.is_none_or(|only| only == **node));
        let lasts = || nodes().filter_map(|(_, slots)| slots.keys().next_back().copied());
        let first = nodes().filter_map(|(_, slots)| slots.keys().next().copied()).min();
        // The newest slot would show a false drop until every running broker has begun it.
        let last = lasts().filter(|last| *last > now_ms - 2 * STEP_MS).min().or(lasts().max());
        let span = first.zip(last).into_iter();
        let times_ms: Vec<i64> =
            span.flat_map(|(first, last)| (first..=last).step_by(STEP_MS as usize)).collect();
        let column = |at: usize, combine: fn(f64, f64) -> f64| -> Vec<Option<f64>> {
            let value = |time: &i64| nodes().filter_map(|(_, slots)| slots.get(time)?[at]).reduce(combine);
            times_ms.iter().map(value).collect()
        };
        let [bytes_in, bytes_out, records_in] = [0, 1, 2].map(|at| column(at, |a, b| a + b));
        let [produce_p50_ms, produce_p99_ms, fetch_p50_ms, fetch_p99_ms] =
            [3, 4, 5, 6].map(|at| column(at, f64::max));
        let disks = nodes().map(|(node, slots)| DiskHistory {
            node: *node,
            used: times_ms.iter().map(|time| slots.get(time)?[7]).collect(),
        });
        let disks = disks.collect();
        // The brokers of a new cluster begin in different periods.
        let counts = |at: usize| at > 1 || records_in[at] > Some(0.0);
        let gaps = nodes().filter_map(|(node, slots)| {
            let at = (0..times_ms.len())
                .rfind(|at| !slots.contains_key(&times_ms[*at]))
                .filter(|at| counts(*at))?;
            Some(HistoryGap { node: *node, until_ms: times_ms[at] + STEP_MS })
        });
        let gaps = gaps.collect();
        TrafficHistory {
            times_ms,
            bytes_in,
            bytes_out,
            records_in,
            produce_p50_ms,
            produce_p99_ms,
            fetch_p50_ms,
            fetch_p99_ms,
            disks,
            gaps,
        }
    }
}

fn is_in_span(time_ms: i64, now_ms: i64) -> bool {
    (now_ms - SPAN_MS..now_ms + STEP_MS).contains(&time_ms)
}

/// Returns a report's slots on this node's clock.
fn slots(report: HistoryReport, now_ms: i64) -> impl Iterator<Item = (i64, Values)> {
    let skew_ms = now_ms.saturating_sub(report.now_ms) / STEP_MS * STEP_MS;
    report.slots.into_iter().filter_map(move |(time_ms, values)| {
        let time_ms = Some(time_ms.saturating_add(skew_ms)).filter(|it| is_in_span(*it, now_ms))?;
        Some((time_ms - time_ms.rem_euclid(STEP_MS), std::array::from_fn(|at| *values.get(at)?)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 1_800_000_000_000;

    /// A report from a broker whose clock is `skew` seconds ahead. Its slots begin at these seconds, and have one value.
    fn report(skew: i64, seconds: &[i64], value: f64) -> Result<HistoryReport, MissingNode> {
        let slots =
            seconds.iter().map(|second| (NOW + (second + skew) * 1_000, vec![Some(value); 8])).collect();
        Ok(history(NOW + skew * 1_000, slots))
    }

    fn history(now_ms: i64, slots: Vec<(i64, Vec<Option<f64>>)>) -> HistoryReport {
        let mut report = HistoryReport::default();
        (report.now_ms, report.slots) = (now_ms, slots);
        report
    }

    fn missing(reason: MissingReason) -> Result<HistoryReport, MissingNode> {
        Err(MissingNode { node: 2, reason, detail: String::new() })
    }

    #[test]
    fn rates_are_summed_and_latencies_are_the_slowest_brokers() {
        let mut histories = NodeHistories::default();
        let reports = [(1, report(0, &[-40, -20, -10, 0], 1.0)), (2, report(7_200, &[-20, -10], 5.0))];
        assert_eq!(histories.update(&[1, 2], reports.into(), NOW), []);
        let all = histories.merge(None, NOW);
        assert_eq!(all.times_ms, [-40, -30, -20, -10].map(|second| NOW + second * 1_000));
        assert_eq!(all.bytes_in, [Some(1.0), None, Some(6.0), Some(6.0)]);
        assert_eq!(all.produce_p99_ms, [Some(1.0), None, Some(5.0), Some(5.0)]);
        assert_eq!(all.disks[1].used, [None, None, Some(5.0), Some(5.0)]);
        assert_eq!(histories.merge(Some(2), NOW).bytes_in, [Some(5.0); 2]);
    }

    #[test]
    fn a_restarted_broker_leaves_a_gap() {
        let mut histories = NodeHistories::default();
        histories.update(
            &[1, 2],
            [(1, report(0, &[-30, -20, -10], 1.0)), (2, report(0, &[-10], 1.0))].into(),
            NOW,
        );
        assert_eq!(histories.merge(None, NOW).gaps, [HistoryGap { node: 2, until_ms: NOW - 10_000 }]);
    }

    #[test]
    fn a_dead_brokers_past_is_kept_unless_the_user_loses_access() {
        let mut histories = NodeHistories::default();
        histories.update(&[1, 2], [(2, report(0, &[-30], 5.0))].into(), NOW);
        for (reason, first) in [(MissingReason::Unreachable, 6.0), (MissingReason::Denied, 1.0)] {
            let reports = [(1, report(0, &[-30, -20, -10], 1.0)), (2, missing(reason))];
            assert_eq!(histories.update(&[1, 2], reports.into(), NOW).len(), 1);
            assert_eq!(histories.merge(None, NOW).bytes_in, [Some(first), Some(1.0), Some(1.0)]);
        }
    }

    #[test]
    fn no_report_extends_the_history_beyond_an_hour() {
        let (mut histories, seconds) = (NodeHistories::default(), (-9_000..9_000).collect::<Vec<_>>());
        let absurd = history(i64::MIN, vec![(i64::MAX, Vec::new()), (i64::MIN, Vec::new())]);
        histories.update(&[1, 2], [(1, report(0, &seconds, 1.0)), (2, Ok(absurd))].into(), NOW);
        assert_eq!(histories.merge(None, NOW).times_ms.len(), 361);
        histories.update(&[1], BTreeMap::new(), NOW + 2 * SPAN_MS);
        assert!(histories.merge(None, NOW).times_ms.is_empty());
    }
}
