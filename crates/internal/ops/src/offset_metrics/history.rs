//! When a partition's records were appended, which turns lag in records into lag in seconds. No I/O.
//!
//! Each collection adds a point: the partition's end offset at that time. A record's time lies between the last
//! point before it and the first point after it. If those are missing or far apart, as after a restart,
//! ListOffsets lookups by timestamp add points. No record is ever fetched.

/// The most points of a partition.
const MAX_POINTS: usize = 32;
/// Two points are close enough to interpolate if they are at most this far apart, or a tenth of their age.
/// It exceeds the usual scrape intervals, so that regular scrapes need no lookups.
const RESOLUTION_MS: i64 = 75_000;

/// A partition's end offset at one time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Point {
    end: i64,
    time_ms: i64,
}

/// The points of one partition, in ascending order of both offset and time.
#[derive(Debug, Clone, Default)]
pub(super) struct History {
    points: Vec<Point>,
    /// Whether the log has no record before the first point.
    is_complete: bool,
}

impl History {
    /// Records the current end offset.
    pub(super) fn observe(&mut self, end: i64, now_ms: i64) {
        // The log was truncated or recreated, or the clock was set back.
        if self.points.last().is_some_and(|last| last.end > end || last.time_ms > now_ms) {
            *self = History::default();
        }
        // Only the first and the last point of an idle period matter.
        if matches!(self.points[..], [.., before, _] if before.end == end) {
            self.points.pop();
        }
        self.points.push(Point { end, time_ms: now_ms });
    }

    /// Returns the index of the first point at which the record existed.
    fn after(&self, offset: i64) -> usize {
        self.points.partition_point(|point| point.end <= offset)
    }

    /// Returns the points before and after a record, or `None` if it does not exist yet.
    fn around(&self, offset: i64) -> Option<(Option<Point>, Point)> {
        let after = self.after(offset);
        Some((after.checked_sub(1).map(|before| self.points[before]), *self.points.get(after)?))
    }

    /// Estimates a record's age. Without two close points, returns the age that it has at least.
    pub(super) fn age_ms(&self, offset: i64, now_ms: i64) -> i64 {
        let appended_ms = match self.around(offset) {
            None => now_ms,
            Some((Some(before), after)) if are_close(before, after, now_ms) => {
                let share = (offset + 1 - before.end) as f64 / (after.end - before.end) as f64;
                before.time_ms + (share * (after.time_ms - before.time_ms) as f64) as i64
            }
            Some((_, after)) => after.time_ms,
        };
        (now_ms - appended_ms).max(0)
    }

    /// Returns the timestamp to look up for a better estimate of a record's age, if one is needed.
    pub(super) fn wanted_lookup(&self, offset: i64, now_ms: i64) -> Option<i64> {
        match self.around(offset)? {
            // This finds the first record.
            (None, _) => (!self.is_complete).then_some(0),
            (Some(before), after) if are_close(before, after, now_ms) => None,
            // The geometric mean of the ages narrows a week to the resolution in eight steps.
            (Some(before), after) => {
                let age = |point: Point| (now_ms - point.time_ms).max(RESOLUTION_MS / 2) as f64;
                Some(now_ms - (age(before) * age(after)).sqrt() as i64)
            }
        }
    }

    /// Adds the result of a lookup: the offset and timestamp of the first record at or after `time_ms`, if any.
    /// Producers choose the timestamps, so the result is clamped to the neighbouring points.
    pub(super) fn looked_up(&mut self, time_ms: i64, found: Option<(i64, i64)>) {
        let Some(first) = self.points.first().copied() else { return };
        if time_ms == 0 {
            self.is_complete = true;
            if let Some((offset, timestamp)) = found.filter(|(offset, _)| *offset < first.end) {
                self.points.insert(0, Point { end: offset, time_ms: timestamp.clamp(0, first.time_ms) });
            }
            return;
        }
        let after = self.points.partition_point(|point| point.time_ms <= time_ms);
        if (1..self.points.len()).contains(&after) {
            let (least, most) = (self.points[after - 1].end, self.points[after].end);
            let end = found.map_or(most, |(offset, _)| offset.clamp(least, most));
            self.points.insert(after, Point { end, time_ms });
        }
    }

    /// Drops the points that groups at these offsets do not need, and thins the rest to the limit.
    pub(super) fn trim(&mut self, offsets: &[i64], now_ms: i64) {
        let slowest = offsets.iter().min().map_or(self.points.len(), |offset| self.after(*offset));
        if slowest > 1 {
            self.points.drain(..slowest - 1);
            self.is_complete = false;
        }
        while self.points.len() > MAX_POINTS {
            let mut is_needed = vec![false; self.points.len() + 1];
            for after in offsets.iter().map(|offset| self.after(*offset)) {
                is_needed[after.saturating_sub(1)..=after].fill(true);
            }
            // Remove the point that leaves the smallest gap for its age.
            let cost = |at: &usize| {
                let (before, after) = (self.points[at - 1].time_ms, self.points[at + 1].time_ms);
                (is_needed[*at], (after - before).saturating_mul(1_000) / (now_ms - after).max(1))
            };
            let cheapest = (1..self.points.len() - 1).min_by_key(cost).unwrap_or(1);
            self.points.remove(cheapest);
        }
    }
}

fn are_close(before: Point, after: Point, now_ms: i64) -> bool {
    after.time_ms - before.time_ms <= RESOLUTION_MS.max((now_ms - after.time_ms) / 10)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 1_800_000_000_000;
    const HOUR: i64 = 3_600_000;

    /// Performs the wanted lookups in a log with these timestamps. Returns the age and the number of lookups.
    fn age_after_restart(log: &[i64], offset: i64) -> (i64, usize) {
        let mut history = History::default();
        history.observe(log.len() as i64, NOW);
        for lookups in 0..20 {
            let Some(time) = history.wanted_lookup(offset, NOW) else {
                return (history.age_ms(offset, NOW), lookups);
            };
            let found = log.iter().position(|timestamp| *timestamp >= time);
            history.looked_up(time, found.map(|at| (at as i64, log[at])));
        }
        panic!("the lookups do not end: {history:?}");
    }

    #[test]
    fn lookups_find_the_age_of_old_records() {
        let log = [NOW - 168 * HOUR, NOW - 5 * HOUR, NOW - HOUR, NOW - 1_000];
        for (offset, timestamp) in (0..).zip(log) {
            let ((age, lookups), exact) = (age_after_restart(&log, offset), NOW - timestamp);
            assert!((age - exact).abs() <= RESOLUTION_MS.max(exact / 10), "{age} instead of {exact}");
            assert!(lookups <= 9, "{lookups}");
        }
        assert_eq!(age_after_restart(&log, 4), (0, 0));
    }

    #[test]
    fn wrong_timestamps_end_the_lookups() {
        assert_eq!(age_after_restart(&[i64::MAX, NOW + HOUR], 0).0, 0);
        assert_eq!(age_after_restart(&[-1, -1], 1), (0, 1));
        assert!(age_after_restart(&[0, NOW - HOUR, 5], 2).0 < 2 * HOUR);
    }

    #[test]
    fn a_record_after_an_idle_period_is_young() {
        let mut history = History::default();
        (0..100).for_each(|step| history.observe(5, NOW + step * 30_000));
        let now = NOW + 3_000_000;
        history.observe(8, now);
        assert_eq!(history.points.len(), 3);
        assert_eq!([5, 7, 8].map(|offset| history.age_ms(offset, now)), [20_000, 0, 0]);
        history.observe(2, now);
        assert_eq!(history.points.len(), 1, "a truncated log");
    }

    #[test]
    fn stuck_groups_keep_their_precision_in_a_bounded_history() {
        let (mut history, stuck) = (History::default(), [99, 50_099]);
        for step in 0..=1_000 {
            let now = NOW + step * 30_000;
            history.observe(step * 100, now);
            history.trim(&stuck, now);
            assert!(history.points.len() <= MAX_POINTS);
            assert_eq!(stuck.map(|offset| history.wanted_lookup(offset, now)), [None, None]);
        }
        let now = NOW + 30_000_000;
        assert_eq!(stuck.map(|offset| history.age_ms(offset, now)), [29_970_000, 14_970_000]);
        history.trim(&[100_000], now);
        assert_eq!(history.points.len(), 1);
    }
}
