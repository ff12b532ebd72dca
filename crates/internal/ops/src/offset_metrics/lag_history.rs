//! The last hour of consumer lag, of the cluster and of a bounded number of groups. No I/O.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

use super::GroupLag;

/// A series keeps the latest sample of each period of this length.
pub(super) const STEP_MS: i64 = 10_000;
const SPAN_MS: i64 = 3_600_000;
/// The number of groups with a history: those that were viewed, and then those with the most lag.
const MAX_GROUPS: usize = 300;
const MAX_VIEWED: usize = 50;
/// Growth is judged over at most the first of these periods, and needs samples for the second.
const GROWTH_WINDOW_MS: i64 = 300_000;
const MIN_GROWTH_WINDOW_MS: i64 = 60_000;
/// A group that is less far behind is not reported, because its commit interval can explain that.
const MIN_GROWING_SECONDS: i64 = 60;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LagPoint {
    pub(crate) time_ms: i64,
    pub(crate) records: i64,
    pub(crate) seconds: i64,
}

/// The increase of a group's lag in records over a period.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LagGrowth {
    pub(crate) records: i64,
    pub(crate) period_ms: i64,
}

#[derive(Debug, Default)]
struct Series(VecDeque<LagPoint>);

impl Series {
    fn push(&mut self, point: LagPoint) {
        while self.0.back().is_some_and(|last| last.time_ms / STEP_MS >= point.time_ms / STEP_MS) {
            self.0.pop_back();
        }
        while self.0.front().is_some_and(|first| first.time_ms <= point.time_ms - SPAN_MS) {
            self.0.pop_front();
        }
        self.0.push_back(point);
    }

    /// The lag grows if all of the last third of the window lies above all of the first. Bursts and the sawtooth of
    /// periodic commits do not.
    fn growth(&self) -> Option<LagGrowth> {
        let last = self.0.back().filter(|last| last.seconds >= MIN_GROWING_SECONDS)?;
        let window: Vec<_> =
            self.0.iter().filter(|it| it.time_ms >= last.time_ms - GROWTH_WINDOW_MS).collect();
        let (first, third) = (window.first()?, window.len() / 3);
        let earlier = window.iter().take(third).map(|point| point.records).max()?;
        let later = window.iter().rev().take(third).map(|point| point.records).min()?;
        let growth =
            LagGrowth { records: last.records - first.records, period_ms: last.time_ms - first.time_ms };
        (later > earlier && growth.period_ms >= MIN_GROWTH_WINDOW_MS).then_some(growth)
    }
}

#[derive(Debug, Default)]
pub(crate) struct LagHistory {
    /// The sum of the records and the maximum of the seconds.
    cluster: Series,
    groups: BTreeMap<String, Series>,
    /// The most recently viewed group is last.
    viewed: VecDeque<String>,
}

impl LagHistory {
    pub(super) fn record(&mut self, time_ms: i64, mut lags: Vec<(&str, GroupLag)>) {
        let records = lags.iter().fold(0, |sum: i64, (_, lag)| sum.saturating_add(lag.records));
        let seconds = lags.iter().map(|(_, lag)| lag.seconds).max().unwrap_or(0);
        self.cluster.push(LagPoint { time_ms, records, seconds });
        // Abandoned groups often have the most lag, and must not displace those that are running.
        lags.sort_by_cached_key(|(id, lag)| {
            let is_viewed = self.viewed.iter().any(|viewed| viewed == id);
            Reverse((is_viewed, lag.members != Some(0), lag.records, self.groups.contains_key(*id)))
        });
        let mut earlier = std::mem::take(&mut self.groups);
        for (id, GroupLag { records, seconds, .. }) in lags.into_iter().take(MAX_GROUPS) {
            let mut series = earlier.remove(id).unwrap_or_default();
            series.push(LagPoint { time_ms, records, seconds });
            self.groups.insert(id.to_owned(), series);
        }
    }

    pub(crate) fn of_cluster(&self) -> Vec<LagPoint> {
        self.cluster.0.iter().copied().collect()
    }

    /// Returns a group's history, and keeps one for it from now on.
    pub(crate) fn view(&mut self, group: &str) -> Vec<LagPoint> {
        self.viewed.retain(|viewed| viewed != group);
        if self.viewed.len() == MAX_VIEWED {
            self.viewed.pop_front();
        }
        self.viewed.push_back(group.to_owned());
        self.groups.get(group).map(|series| series.0.iter().copied().collect()).unwrap_or_default()
    }

    /// Returns a group's newest sample.
    pub(crate) fn latest(&self, group: &str) -> Option<LagPoint> {
        self.groups.get(group)?.0.back().copied()
    }

    /// Returns the growth of a group's lag, if the group is falling behind.
    pub(crate) fn growth(&self, group: &str) -> Option<LagGrowth> {
        self.groups.get(group)?.growth()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lag(records: i64, seconds: i64) -> GroupLag {
        GroupLag { records, seconds, members: Some(1) }
    }

    #[test]
    fn a_series_keeps_one_point_per_step_for_an_hour() {
        let mut history = LagHistory::default();
        for second in (0..7_200).step_by(2) {
            history.record(second * 1_000, vec![("a", lag(second, 5)), ("b", lag(1, 9))]);
        }
        let points = history.of_cluster();
        assert_eq!((points.len(), history.view("a").len()), (360, 360));
        assert_eq!(points[359], LagPoint { time_ms: 7_198_000, records: 7_199, seconds: 9 });
        history.record(7_200_000, Vec::new());
        assert_eq!(history.view("a"), [], "the group was deleted");
    }

    #[test]
    fn of_many_groups_the_viewed_and_the_slowest_have_a_history() {
        let ids: Vec<String> = (0..10_000).map(|n| n.to_string()).collect();
        let mut history = LagHistory::default();
        assert_eq!(history.view("0"), []);
        history.record(0, (0..).zip(&ids).map(|(n, id)| (id.as_str(), lag(n, 0))).collect());
        assert_eq!(history.groups.len(), MAX_GROUPS);
        assert_eq!(["0", "9999", "5000"].map(|id| history.view(id).len()), [1, 1, 0]);
        assert_eq!(history.of_cluster()[0].records, 49_995_000);
        ids.iter().for_each(|id| drop(history.view(id)));
        assert_eq!(history.viewed.len(), MAX_VIEWED);
    }

    #[test]
    fn only_sustained_growth_is_reported() {
        let growth = |steps: i64, lag_at: fn(i64) -> GroupLag| {
            let mut history = LagHistory::default();
            (0..=steps).for_each(|step| history.record(step * STEP_MS, vec![("g", lag_at(step))]));
            history.growth("g")
        };
        assert_eq!(
            growth(60, |step| lag(step * 10, 99)),
            Some(LagGrowth { records: 300, period_ms: 300_000 })
        );
        assert_eq!(growth(5, |step| lag(step * 10, 99)), None, "too few samples");
        assert_eq!(growth(60, |step| lag(step * 10, 20)), None, "only seconds behind");
        assert_eq!(growth(60, |_| lag(500, 999)), None, "constant");
        assert_eq!(growth(62, |step| lag(step % 9 * 100, 99)), None, "a sawtooth");
        assert_eq!(growth(60, |step| lag(900 - step, 99)), None, "catching up");
    }
}
