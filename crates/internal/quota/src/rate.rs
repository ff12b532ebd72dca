//! Quota arithmetic: rates over sample windows and throttle times (Kafka's `Rate`, `SampledStat` and
//! `QuotaUtils`). The caller passes in the current time.

use std::collections::VecDeque;

/// `quota.window.num` windows of `quota.window.size.seconds`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Windows {
    pub(crate) count: i64,
    pub(crate) size_ms: i64,
}

impl Windows {
    pub(crate) fn new(count: i32, size_seconds: i32) -> Windows {
        Windows { count: i64::from(count.max(1)), size_ms: i64::from(size_seconds.max(1)) * 1_000 }
    }

    /// Returns the largest burst allowed at `limit` per second: the budget of all windows except the current
    /// one.
    pub(crate) fn burst(self, limit: f64) -> f64 {
        limit * ((self.count - 1).max(1) * self.size_ms) as f64 / 1_000.0
    }
}

/// The total recorded in one window.
#[derive(Debug, Clone, Copy)]
struct Sample {
    began_ms: i64,
    last_ms: i64,
    sum: f64,
}

/// A rate measured over the most recent windows.
#[derive(Debug, Default)]
pub(crate) struct Rate {
    /// Oldest first.
    samples: VecDeque<Sample>,
}

impl Rate {
    /// Records a value. A negative value reverts an earlier one.
    pub(crate) fn record(&mut self, value: f64, windows: Windows, now_ms: i64) {
        match self.samples.back_mut() {
            Some(last) if now_ms - last.began_ms < windows.size_ms => {
                last.sum += value;
                last.last_ms = now_ms;
            }
            _ => {
                // Keep one extra sample, because the oldest overlaps the measured period.
                if self.samples.len() as i64 > windows.count {
                    self.samples.pop_front();
                }
                self.samples.push_back(Sample { began_ms: now_ms, last_ms: now_ms, sum: value });
            }
        }
    }

    /// Returns the rate per second and the measured period in milliseconds. A new client is measured as if it
    /// had been idle before.
    pub(crate) fn measure(&mut self, windows: Windows, now_ms: i64) -> (f64, f64) {
        self.samples.retain(|sample| now_ms - sample.last_ms < windows.count * windows.size_ms);
        let elapsed_ms = self.samples.front().map_or(0, |oldest| now_ms - oldest.began_ms);
        let missing = (windows.count - 1 - elapsed_ms / windows.size_ms).max(0);
        let elapsed_ms = (elapsed_ms + missing * windows.size_ms).max(1) as f64;
        // `Iterator::sum` of no floats is -0.
        let sum = self.samples.iter().fold(0.0, |sum, sample| sum + sample.sum);
        (sum / elapsed_ms * 1_000.0, elapsed_ms)
    }

    /// Returns the throttle time that brings the rate back to `limit`, or 0 if it is within the limit.
    pub(crate) fn throttle_ms(&mut self, limit: f64, windows: Windows, now_ms: i64) -> f64 {
        let (rate, elapsed_ms) = self.measure(windows, now_ms);
        if rate > limit { ((rate - limit) / limit * elapsed_ms).round() } else { 0.0 }
    }
}

/// An average over the most recent windows.
#[derive(Debug, Default)]
pub(crate) struct Mean {
    sum: Rate,
    count: Rate,
}

impl Mean {
    pub(crate) fn record(&mut self, value: f64, windows: Windows, now_ms: i64) {
        self.sum.record(value, windows, now_ms);
        self.count.record(1.0, windows, now_ms);
    }

    /// Returns the average, or 0 without samples.
    pub(crate) fn measure(&mut self, windows: Windows, now_ms: i64) -> f64 {
        let (sum, count) = (self.sum.measure(windows, now_ms).0, self.count.measure(windows, now_ms).0);
        if count > 0.0 { sum / count } else { 0.0 }
    }
}

/// A token bucket (Kafka's `TokenBucket`). Its capacity is the budget of all windows, and one request may
/// overdraw it.
#[derive(Debug)]
pub(crate) struct TokenBucket {
    tokens: f64,
    filled_ms: i64,
}

impl TokenBucket {
    /// Creates a full bucket.
    pub(crate) fn full(limit: f64, windows: Windows, now_ms: i64) -> TokenBucket {
        TokenBucket { tokens: TokenBucket::capacity(limit, windows), filled_ms: now_ms }
    }

    fn capacity(limit: f64, windows: Windows) -> f64 {
        limit * (windows.count * windows.size_ms) as f64 / 1_000.0
    }

    /// Refills the bucket and returns its balance.
    pub(crate) fn tokens(&mut self, limit: f64, windows: Windows, now_ms: i64) -> f64 {
        let more = limit * (now_ms - self.filled_ms).max(0) as f64 / 1_000.0;
        self.tokens = (self.tokens + more).min(TokenBucket::capacity(limit, windows));
        self.filled_ms = now_ms;
        self.tokens
    }

    /// Takes `count` tokens. Call [`TokenBucket::tokens`] first to refill the bucket.
    pub(crate) fn take(&mut self, count: f64) {
        self.tokens -= count;
    }

    /// Returns the time until the balance is no longer negative.
    pub(crate) fn throttle_ms(&self, limit: f64) -> f64 {
        if self.tokens < 0.0 { (-self.tokens / limit * 1_000.0).round() } else { 0.0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOWS: Windows = Windows { count: 11, size_ms: 1_000 };

    /// Observed with Apache Kafka 4.3.1: a first request of 200 kB plus its header.
    #[test]
    fn a_first_request_is_measured_over_ten_windows() {
        let mut rate = Rate::default();
        rate.record(200_120.0, WINDOWS, 5);
        assert_eq!(rate.throttle_ms(10_240.0, WINDOWS, 5), 9_543.0);
        assert_eq!(rate.throttle_ms(20_012.0, WINDOWS, 5), 0.0, "exactly at the limit");
        assert_eq!(WINDOWS.burst(10_240.0), 102_400.0);
    }

    #[test]
    fn client_that_honours_throttle_times_gets_the_quota_rate() {
        for (bytes, limit) in [(16_384.0, 50_000.0), (1_000_000.0, 300_000.0), (100.0, 1_000.0)] {
            let (mut rate, mut now_ms, mut passed) = (Rate::default(), 0, 0.0);
            while now_ms < 120_000 {
                rate.record(bytes, WINDOWS, now_ms);
                passed += bytes;
                now_ms += 1 + rate.throttle_ms(limit, WINDOWS, now_ms) as i64;
            }
            let seen = passed / now_ms as f64 * 1_000.0;
            assert!((0.9..1.15).contains(&(seen / limit)), "{seen} of {limit}");
        }
    }

    #[test]
    fn usage_can_be_reverted_and_old_samples_expire() {
        let mut rate = Rate::default();
        rate.record(50_000.0, WINDOWS, 0);
        assert!(rate.throttle_ms(1_000.0, WINDOWS, 0) > 0.0);
        rate.record(-50_000.0, WINDOWS, 0);
        assert_eq!(rate.measure(WINDOWS, 0).0, 0.0);
        rate.record(50_000.0, WINDOWS, 100);
        assert!(rate.measure(WINDOWS, 11_000).0 > 0.0);
        assert_eq!(rate.measure(WINDOWS, 11_100).0, 0.0);
        for now_ms in (0..1_000_000).step_by(250) {
            rate.record(1.0, WINDOWS, now_ms);
            assert!(rate.samples.len() <= 12);
        }
    }

    /// Observed with Apache Kafka 4.3.1: at a rate of 1, a request for 60 partitions passes and the next one
    /// does not.
    #[test]
    fn a_bucket_may_be_overdrawn_once() {
        let mut bucket = TokenBucket::full(1.0, WINDOWS, 7);
        assert_eq!(bucket.tokens(1.0, WINDOWS, 7), 11.0);
        bucket.take(60.0);
        assert_eq!(bucket.throttle_ms(1.0), 49_000.0);
        assert!(bucket.tokens(1.0, WINDOWS, 49_000) < 0.0);
        assert!(bucket.tokens(1.0, WINDOWS, 49_008) >= 0.0);
        assert_eq!(bucket.throttle_ms(1.0), 0.0);
        assert_eq!(bucket.tokens(1.0, WINDOWS, 1_000_000), 11.0, "no more than its size");
    }
}
