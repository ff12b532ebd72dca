//! How much room a file system has left, and what follows from it.
//!
//! A full disk is not a broken one: what is there can be read and deleted, and what deletes needs a little room itself.
//! So clients' records stop first, other replicas' next, and what the node writes of its own accord never. [`Gauge`]
//! decides; it is told what was measured and when, and knows no file system.

/// How far writing may go.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// Nothing to mind.
    #[default]
    Plenty,
    /// Worth a word; what is past its retention goes at once.
    Low,
    /// No more records of clients.
    Refuse,
    /// No more records of other replicas either.
    Hold,
}

impl Level {
    pub(crate) fn of(number: u8) -> Level {
        [Level::Plenty, Level::Low, Level::Refuse, Level::Hold][usize::from(number.min(3))]
    }
}

/// Free bytes below which a level begins, and what is set aside for the end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bounds {
    /// [`Level::Low`]
    pub low: u64,
    /// [`Level::Refuse`]
    pub refuse: u64,
    /// [`Level::Hold`]
    pub hold: u64,
    /// Bytes of a file that is removed when there is nothing left, so that there is.
    pub reserve: u64,
}

impl Bounds {
    /// For a file system of `total` bytes: shares of it, but no more than anybody needs. The size of segments does not count:
    /// they take room as they grow, and a disk smaller than one would never take a record.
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

/// What a file system said.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Measured {
    /// All its bytes.
    pub total: u64,
    /// Those that may still be written.
    pub free: u64,
}

/// What is to be done now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Verdict {
    /// How far writing may go.
    pub level: Level,
    /// Whether the reserve is to be there.
    pub reserve: bool,
    /// When to measure again, in milliseconds.
    pub again_ms: u64,
}

/// Between two measurements, in milliseconds: at rest, and when the next level may be near.
const AGAIN_MS: (f64, f64) = (1_000.0, 20.0);
/// The rate at which a disk fills is taken over about this time.
const MEMORY_MS: f64 = 600_000.0;

/// Decides for one file system.
#[derive(Debug, Default)]
pub struct Gauge {
    level: Level,
    last: Option<(i64, Measured)>,
    bounds: Option<Bounds>,
    /// Bytes that were taken for each millisecond, of late and in the last moments.
    rate: f64,
    weight: f64,
    speed: f64,
}

impl Gauge {
    /// Takes in a measurement.
    pub fn measured(&mut self, now_ms: i64, measured: Measured, bounds: Bounds) -> Verdict {
        self.learn(now_ms, measured);
        let free = measured.free;
        let enters = |level: &Level| free < bounds.below(*level);
        let worse = [Level::Hold, Level::Refuse, Level::Low].into_iter().find(enters).unwrap_or_default();
        // Back only with a third more than the bound, or a disk at the edge would come and go.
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
        // Looked at four times on the way.
        let again = if self.speed > 0.0 { distance as f64 / self.speed / 4.0 } else { f64::MAX };
        Verdict {
            level: self.level,
            // Not out of what has to last: where there is little it is there already, or it is too late.
            reserve: self.level > Level::Plenty && free > bounds.hold.saturating_add(bounds.reserve),
            again_ms: again.clamp(AGAIN_MS.1, AGAIN_MS.0) as u64,
        }
    }

    fn learn(&mut self, now_ms: i64, measured: Measured) {
        let before = self.last.replace((now_ms, measured));
        let Some((then_ms, before)) = before.filter(|(_, before)| before.total == measured.total) else {
            return;
        };
        let passed = (now_ms - then_ms) as f64;
        if passed <= 0.0 {
            return;
        }
        let taken = (before.free as f64 - measured.free as f64) / passed;
        let share = passed / (passed + MEMORY_MS);
        self.rate += (taken - self.rate) * share;
        self.weight += (1.0 - self.weight) * share;
        self.speed = taken.max(self.speed * 0.75);
    }

    /// How far writing may go.
    pub fn level(&self) -> Level {
        self.level
    }

    /// What was measured last.
    pub fn last(&self) -> Option<Measured> {
        self.last.map(|(_, measured)| measured)
    }

    /// In how many seconds clients' records will be refused, if the disk goes on to fill as of late; nothing where it does
    /// not, or not within a year.
    pub fn full_in_seconds(&self) -> Option<u64> {
        let (bounds, (_, measured)) = (self.bounds?, self.last?);
        // A minute at least: a single large write is no rate.
        let is_known = self.weight >= 60_000.0 / (60_000.0 + MEMORY_MS);
        let rate = self.rate / self.weight;
        let left = measured.free.saturating_sub(bounds.below(Level::Refuse)) as f64;
        let seconds = left / rate / 1_000.0;
        (is_known && rate > 0.0 && seconds < 365.0 * 86_400.0).then_some(seconds as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GB: u64 = 1 << 30;

    fn of(free: u64) -> Measured {
        Measured { total: 100 * GB, free }
    }

    fn levels(gauge: &mut Gauge, free: &[u64]) -> Vec<Level> {
        let bounds = Bounds::of(100 * GB);
        let mut now_ms = 0;
        let mut look = |free: &u64| {
            now_ms += 1_000;
            gauge.measured(now_ms, of(*free), bounds).level
        };
        free.iter().map(&mut look).collect()
    }

    #[test]
    fn writers_stop_one_after_the_other_and_come_back_with_room_to_spare() {
        use Level::{Hold, Low, Plenty, Refuse};
        let mut gauge = Gauge::default();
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
        assert_eq!(Gauge::default().measured(0, of(0), off).level, Level::Plenty, "switched off");
    }

    #[test]
    fn a_disk_that_fills_fast_is_looked_at_often() {
        let (mut gauge, bounds) = (Gauge::default(), Bounds::of(100 * GB));
        assert_eq!(gauge.measured(0, of(50 * GB), bounds).again_ms, 1_000);
        assert_eq!(gauge.measured(1_000, of(49 * GB), bounds).again_ms, 1_000, "39 seconds are left");
        assert_eq!(
            gauge.measured(2_000, of(11 * GB), bounds).again_ms,
            20,
            "38 GB in a second, and one is left"
        );
        let rests = (3..60).map(|s| gauge.measured(s * 1_000, of(11 * GB), bounds).again_ms).last();
        assert_eq!(rests, Some(1_000), "it was one large file");
    }

    #[test]
    fn the_reserve_is_made_while_there_is_room_for_it() {
        let (mut gauge, bounds) = (Gauge::default(), Bounds::of(100 * GB));
        let mut reserve = |free| gauge.measured(0, of(free), bounds).reserve;
        assert_eq!(
            [50 * GB, 9 * GB, GB / 2, GB / 4, 0, 50 * GB].map(&mut reserve),
            [false, true, true, false, false, false]
        );
    }

    #[test]
    fn the_time_that_is_left_is_told_at_the_rate_of_late() {
        let (mut gauge, bounds) = (Gauge::default(), Bounds::of(100 * GB));
        for second in 0..=3_600 {
            if second == 30 {
                assert_eq!(gauge.full_in_seconds(), None, "nothing is known yet");
            }
            gauge.measured(second * 1_000, of(90 * GB - second as u64 * (1 << 20)), bounds);
        }
        let left = gauge.full_in_seconds().unwrap();
        let expected = (90 * GB - 3_600 * (1 << 20) - GB) / (1 << 20);
        assert!(left.abs_diff(expected) < expected / 50, "{left} s, not {expected}");
        for second in 3_601..20_000 {
            gauge.measured(second * 1_000, of(80 * GB), bounds);
        }
        assert_eq!(gauge.full_in_seconds(), None, "it rests");
    }
}
