//! Replication throttles (KIP-73): limit the rate at which a topic's throttled replicas are sent or fetched,
//! typically during a reassignment. In-sync replicas are never throttled.
//!
//! As in Kafka's `ReplicationQuotaManager`, the rate is measured over several windows, so a transfer may
//! start with a burst.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicI64, Ordering};

use parking_lot::Mutex;

/// No limit: the default of both rates.
const UNLIMITED: i64 = i64::MAX;

/// The limit and recent traffic of one direction (leader or follower).
#[derive(Debug)]
pub struct Throttle {
    /// Bytes per second.
    limit: AtomicI64,
    seen: Mutex<Windows>,
}

#[derive(Debug)]
struct Windows {
    window_ms: i64,
    count: usize,
    /// The window number and its byte count, oldest first.
    bytes: VecDeque<(i64, u64)>,
}

impl Throttle {
    /// `replication.quota.window.num` windows of `replication.quota.window.size.seconds`.
    pub fn new(windows: i32, window_seconds: i32) -> Throttle {
        let seen = Windows {
            window_ms: i64::from(window_seconds.max(1)) * 1000,
            count: windows.max(1) as usize,
            bytes: VecDeque::new(),
        };
        Throttle { limit: AtomicI64::new(UNLIMITED), seen: Mutex::new(seen) }
    }

    /// Sets the limit, in bytes a second.
    pub fn set(&self, limit: i64) {
        self.limit.store(limit, Ordering::Relaxed);
    }

    /// Returns whether a limit is set. If not, callers can skip all other throttle checks.
    #[inline]
    pub fn is_on(&self) -> bool {
        self.limit.load(Ordering::Relaxed) != UNLIMITED
    }

    /// Returns whether the measured rate exceeds the limit.
    #[inline]
    pub fn is_exceeded(&self, now_ms: i64) -> bool {
        let limit = self.limit.load(Ordering::Relaxed);
        limit != UNLIMITED && self.seen.lock().rate(now_ms) > limit as f64
    }

    /// Records bytes transferred for a throttled replica.
    pub fn record(&self, bytes: usize, now_ms: i64) {
        self.seen.lock().add(bytes as u64, now_ms);
    }
}

impl Windows {
    fn forget(&mut self, now_ms: i64) {
        let oldest = now_ms.div_euclid(self.window_ms) - self.count as i64;
        while self.bytes.front().is_some_and(|(number, _)| *number <= oldest) {
            self.bytes.pop_front();
        }
    }

    fn add(&mut self, bytes: u64, now_ms: i64) {
        self.forget(now_ms);
        let number = now_ms.div_euclid(self.window_ms);
        match self.bytes.back_mut() {
            Some((last, sum)) if *last == number => *sum += bytes,
            _ => self.bytes.push_back((number, bytes)),
        }
    }

    /// Returns the bytes per second since the oldest window began, measured over at least one window.
    fn rate(&mut self, now_ms: i64) -> f64 {
        self.forget(now_ms);
        let Some((first, _)) = self.bytes.front() else { return 0.0 };
        let sum: u64 = self.bytes.iter().map(|(_, bytes)| bytes).sum();
        let elapsed_ms = (now_ms - first * self.window_ms).max(self.window_ms);
        sum as f64 * 1000.0 / elapsed_ms as f64
    }
}

/// Returns whether a throttled replicas list includes this partition on this broker.
pub fn names(list: &[String], partition: i32, broker: i32) -> bool {
    list.iter().any(|entry| {
        entry == "*"
            || entry
                .split_once(':')
                .is_some_and(|(index, id)| index.parse() == Ok(partition) && id.parse() == Ok(broker))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_names_partitions_of_brokers() {
        let list = ["0:1".to_owned(), "3:2".to_owned()];
        assert!(names(&list, 0, 1) && names(&list, 3, 2));
        assert!(!names(&list, 0, 2) && !names(&list, 3, 1) && !names(&[], 0, 1));
        assert!(names(&["*".to_owned()], 9, 9));
    }

    #[test]
    fn throughput_is_limited_to_the_rate() {
        let throttle = Throttle::new(11, 1);
        throttle.record(1 << 40, 0);
        assert!(!throttle.is_on() && !throttle.is_exceeded(0));
        let throttle = Throttle::new(11, 1);
        throttle.set(1_000);
        assert!(throttle.is_on() && !throttle.is_exceeded(5));
        let mut passed = 0;
        for now_ms in (0..60_000).step_by(10) {
            if !throttle.is_exceeded(now_ms) {
                throttle.record(100, now_ms);
                passed += 100;
            }
        }
        assert!((55_000..66_000).contains(&passed), "{passed} bytes in 60 s");
        // Old windows expire.
        assert!(!throttle.is_exceeded(120_000));
        throttle.set(i64::MAX);
        assert!(!throttle.is_on());
    }
}
