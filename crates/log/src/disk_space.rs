//! Disk space monitoring: maps a file system's free space to a level that restricts writes.
//!
//! A full disk is not a failed disk: data can still be read and deleted, and deleting needs a little space
//! itself. So produce requests stop first, replication next, and the node's internal writes never. [`DiskSpaceMonitor`]
//! computes the level from measurements that the caller supplies; it does no I/O.

/// The disk space level, from least to most restrictive.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// There is enough free space.
    #[default]
    Plenty,
    /// Space is low: warn, and remove expired segments without delay.
    Low,
    /// Reject produce requests.
    Refuse,
    /// Pause replication as well.
    Hold,
}

impl Level {
    pub(crate) fn of(number: u8) -> Level {
        [Level::Plenty, Level::Low, Level::Refuse, Level::Hold][usize::from(number.min(3))]
    }
}

/// The free-space thresholds in bytes below which each level starts, and the size of the reserve file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bounds {
    /// [`Level::Low`]
    pub low: u64,
    /// [`Level::Refuse`]
    pub refuse: u64,
    /// [`Level::Hold`]
    pub hold: u64,
    /// The size of the reserve file, which is deleted to free space when the disk is full.
    pub reserve: u64,
}

impl Bounds {
    /// Returns the default thresholds for a file system of `total` bytes: capped percentages of its size. The
    /// segment size is ignored, because segments grow gradually and a disk smaller than one would otherwise
    /// never accept a record.
    pub fn of(total: u64) -> Bounds {
        Bounds {
            low: (total / 10).min(10 << 30),
            refuse: (total / 100 * 3).min(1 << 30),
            hold: (total / 100).min(256 << 20),
            reserve: (total / 200).min(64 << 20),
        }
    }

    fn below(&self, level: Level) -> u64 {
        match level {
            Level::Plenty => u64::MAX,
            Level::Low => self.low.max(self.refuse).max(self.hold),
            Level::Refuse => self.refuse.max(self.hold),
            Level::Hold => self.hold,
        }
    }
}

/// A measurement of a file system's space.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskUsage {
    /// The total size in bytes.
    pub total: u64,
    /// The bytes available for writing.
    pub free: u64,
}

/// The actions to take after a measurement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskSpaceStatus {
    /// The current level.
    pub level: Level,
    /// Whether the reserve file should exist.
    pub reserve: bool,
    /// When to measure again, in milliseconds.
    pub again_ms: u64,
}

/// The longest and shortest interval between measurements, in milliseconds.
const POLL_INTERVAL_MS: (f64, f64) = (1_000.0, 20.0);
/// The time constant of the moving average of the fill rate.
const RATE_WINDOW_MS: f64 = 600_000.0;

/// Tracks the free space of one file system. Call [`DiskSpaceMonitor::update`] at the intervals it returns.
#[derive(Debug, Default)]
pub struct DiskSpaceMonitor {
    level: Level,
    last: Option<(i64, DiskUsage)>,
    bounds: Option<Bounds>,
    /// The fill rate in bytes per millisecond: `rate / weight` is the long-term average, `speed` the recent
    /// peak.
    rate: f64,
    weight: f64,
    speed: f64,
}

impl DiskSpaceMonitor {
    /// Records a measurement and returns the actions to take.
    pub fn update(&mut self, now_ms: i64, usage: DiskUsage, bounds: Bounds) -> DiskSpaceStatus {
        self.update_rate(now_ms, usage);
        let free = usage.free;
        let enters = |level: &Level| free < bounds.below(*level);
        let worse = [Level::Hold, Level::Refuse, Level::Low].into_iter().find(enters).unwrap_or_default();
        // Hysteresis: leave a level only at a third above its threshold, to avoid flapping.
        let stays = |level: &Level| free < bounds.below(*level).saturating_add(bounds.below(*level) / 3);
        let kept = [Level::Hold, Level::Refuse, Level::Low]
            .into_iter()
            .filter(|level| *level <= self.level)
            .find(stays)
            .unwrap_or_default();
        self.level = worse.max(kept);
        self.bounds = Some(bounds);
        let next = [Level::Low, Level::Refuse, Level::Hold].into_iter().find(|level| *level > self.level);
        let distance = free.saturating_sub(next.map_or(0, |next| bounds.below(next)));
        // Measure four times before the next threshold could be reached.
        let again = if self.speed > 0.0 { distance as f64 / self.speed / 4.0 } else { f64::MAX };
        DiskSpaceStatus {
            level: self.level,
            // Never create the reserve out of the last free space: by then it either exists or it is too
            // late.
            reserve: self.level > Level::Plenty && free > bounds.hold.saturating_add(bounds.reserve),
            again_ms: again.clamp(POLL_INTERVAL_MS.1, POLL_INTERVAL_MS.0) as u64,
        }
    }

    fn update_rate(&mut self, now_ms: i64, usage: DiskUsage) {
        let before = self.last.replace((now_ms, usage));
        let Some((then_ms, before)) = before.filter(|(_, before)| before.total == usage.total) else {
            return;
        };
        let passed = (now_ms - then_ms) as f64;
        if passed <= 0.0 {
            return;
        }
        let taken = (before.free as f64 - usage.free as f64) / passed;
        let share = passed / (passed + RATE_WINDOW_MS);
        self.rate += (taken - self.rate) * share;
        self.weight += (1.0 - self.weight) * share;
        self.speed = taken.max(self.speed * 0.75);
    }

    /// Returns the current level.
    pub fn level(&self) -> Level {
        self.level
    }

    /// Returns the latest measurement.
    pub fn last(&self) -> Option<DiskUsage> {
        self.last.map(|(_, usage)| usage)
    }

    /// Estimates the seconds until produce requests are rejected at the recent fill rate. Returns `None` if
    /// the disk is not filling, would last over a year, or has been measured for under a minute.
    pub fn full_in_seconds(&self) -> Option<u64> {
        let (bounds, (_, usage)) = (self.bounds?, self.last?);
        // Require a minute of data, so that one large write does not set the rate.
        let is_known = self.weight >= 60_000.0 / (60_000.0 + RATE_WINDOW_MS);
        let rate = self.rate / self.weight;
        let left = usage.free.saturating_sub(bounds.below(Level::Refuse)) as f64;
        let seconds = left / rate / 1_000.0;
        (is_known && rate > 0.0 && seconds < 365.0 * 86_400.0).then_some(seconds as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GB: u64 = 1 << 30;

    fn of(free: u64) -> DiskUsage {
        DiskUsage { total: 100 * GB, free }
    }

    fn levels(gauge: &mut DiskSpaceMonitor, free: &[u64]) -> Vec<Level> {
        let bounds = Bounds::of(100 * GB);
        let mut now_ms = 0;
        let mut look = |free: &u64| {
            now_ms += 1_000;
            gauge.update(now_ms, of(*free), bounds).level
        };
        free.iter().map(&mut look).collect()
    }

    #[test]
    fn levels_rise_in_order_and_fall_with_hysteresis() {
        use Level::{Hold, Low, Plenty, Refuse};
        let mut gauge = DiskSpaceMonitor::default();
        let down = levels(&mut gauge, &[11 * GB, 9 * GB, 2 * GB, GB - 1, GB / 4 - 1, 0]);
        assert_eq!(down, [Plenty, Low, Low, Refuse, Hold, Hold]);
        let up = levels(&mut gauge, &[GB / 4, GB / 3 + GB / 99, GB + 1, GB / 3 * 4 + 9, 11 * GB, 14 * GB]);
        assert_eq!(up, [Hold, Refuse, Refuse, Low, Low, Plenty], "a third above each bound");
        assert_eq!(
            levels(&mut gauge, &[0, 50 * GB]),
            [Hold, Plenty],
            "at once, where everything was deleted"
        );
    }

    #[test]
    fn no_disk_is_too_small_to_be_used() {
        for total in [32 << 20, 10 * GB, 100 * GB, 16_000 * GB] {
            let bounds = Bounds::of(total);
            assert!(bounds.refuse <= total / 30 && bounds.low <= total / 10, "{total}: {bounds:?}");
            assert!(
                bounds.reserve < bounds.hold && bounds.hold < bounds.refuse && bounds.refuse < bounds.low
            );
        }
        let off = Bounds { low: 0, refuse: 0, hold: 0, reserve: 0 };
        assert_eq!(DiskSpaceMonitor::default().update(0, of(0), off).level, Level::Plenty, "switched off");
    }

    #[test]
    fn fast_filling_disk_is_measured_often() {
        let (mut gauge, bounds) = (DiskSpaceMonitor::default(), Bounds::of(100 * GB));
        assert_eq!(gauge.update(0, of(50 * GB), bounds).again_ms, 1_000);
        assert_eq!(gauge.update(1_000, of(49 * GB), bounds).again_ms, 1_000, "39 seconds are left");
        assert_eq!(
            gauge.update(2_000, of(11 * GB), bounds).again_ms,
            20,
            "38 GB in a second, and one is left"
        );
        let rests = (3..60).map(|s| gauge.update(s * 1_000, of(11 * GB), bounds).again_ms).last();
        assert_eq!(rests, Some(1_000), "it was one large file");
    }

    #[test]
    fn reserve_is_created_only_while_it_fits() {
        let (mut gauge, bounds) = (DiskSpaceMonitor::default(), Bounds::of(100 * GB));
        let mut reserve = |free| gauge.update(0, of(free), bounds).reserve;
        assert_eq!(
            [50 * GB, 9 * GB, GB / 2, GB / 4, 0, 50 * GB].map(&mut reserve),
            [false, true, true, false, false, false]
        );
    }

    #[test]
    fn time_until_full_follows_the_recent_rate() {
        let (mut gauge, bounds) = (DiskSpaceMonitor::default(), Bounds::of(100 * GB));
        for second in 0..=3_600 {
            if second == 30 {
                assert_eq!(gauge.full_in_seconds(), None, "nothing is known yet");
            }
            gauge.update(second * 1_000, of(90 * GB - second as u64 * (1 << 20)), bounds);
        }
        let left = gauge.full_in_seconds().unwrap();
        let expected = (90 * GB - 3_600 * (1 << 20) - GB) / (1 << 20);
        assert!(left.abs_diff(expected) < expected / 50, "{left} s, not {expected}");
        for second in 3_601..20_000 {
            gauge.update(second * 1_000, of(80 * GB), bounds);
        }
        assert_eq!(gauge.full_in_seconds(), None, "it rests");
    }
}
