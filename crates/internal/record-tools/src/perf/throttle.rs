//! Limits a loop to a number of records per second (Kafka's `ThroughputThrottler`). It sleeps only while
//! ahead of the target, and for at least two milliseconds at a time.

use std::time::Duration;

/// The shortest sleep.
const LEAST: Duration = Duration::from_millis(2);

/// A limit of records a second.
#[derive(Debug)]
pub(crate) struct Throttle {
    target: f64,
    start_ms: i64,
    each: Duration,
    deficit: Duration,
}

impl Throttle {
    /// Creates a limit of `target` records per second from `start_ms`. A negative target is unlimited; 0
    /// blocks.
    pub(crate) fn new(target: f64, start_ms: i64) -> Throttle {
        let each =
            if target > 0.0 { Duration::from_secs_f64((1.0 / target).min(1e9)) } else { Duration::MAX };
        Throttle { target, start_ms, each, deficit: Duration::ZERO }
    }

    /// Returns how long to sleep after `so_far` records: zero, at least two milliseconds, or `None` for
    /// forever.
    pub(crate) fn pause(&mut self, so_far: i64, now_ms: i64) -> Option<Duration> {
        if self.target < 0.0 {
            return Some(Duration::ZERO);
        }
        // Thousands of records fit into the first millisecond.
        let elapsed = (now_ms - self.start_ms).max(1) as f64 / 1000.0;
        if so_far as f64 / elapsed <= self.target {
            return Some(Duration::ZERO);
        }
        if self.target == 0.0 {
            return None;
        }
        self.deficit = self.deficit.saturating_add(self.each);
        Some(if self.deficit >= LEAST { std::mem::take(&mut self.deficit) } else { Duration::ZERO })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sleeps_are_batched() {
        let mut throttle = Throttle::new(1000.0, 0);
        assert_eq!(throttle.pause(1, 0), Some(Duration::ZERO), "the first millisecond has room for one");
        assert_eq!(Throttle::new(100.0, 0).pause(1, 0), Some(Duration::from_millis(10)), "or for none");
        assert_eq!(throttle.pause(10, 10), Some(Duration::ZERO), "as fast as it may be");
        assert_eq!(throttle.pause(11, 10), Some(Duration::ZERO), "a millisecond is not slept yet");
        assert_eq!(throttle.pause(12, 10), Some(Duration::from_millis(2)));
        assert_eq!(Throttle::new(-1.0, 0).pause(1_000_000, 1), Some(Duration::ZERO));
        assert_eq!(Throttle::new(0.0, 0).pause(1, 1), None);
    }
}
