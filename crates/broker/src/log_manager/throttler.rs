//! A byte-rate throttler that several threads share. It limits compaction
//! (`log.cleaner.io.max.bytes.per.second`) and moves between log directories
//! (`replica.alter.log.dirs.io.max.bytes.per.second`).

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The burst allowance, as time at the full rate.
const BURST: Duration = Duration::from_millis(300);
/// The longest sleep before the rate and the stop condition are checked again.
const NAP: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(crate) struct Throttler(Mutex<Debt>);

/// The bytes consumed ahead of the rate, as of `at`.
#[derive(Debug)]
struct Debt {
    bytes: f64,
    at: Instant,
}

impl Default for Throttler {
    fn default() -> Throttler {
        Throttler(Mutex::new(Debt { bytes: 0.0, at: Instant::now() }))
    }
}

impl Throttler {
    /// Consumes `bytes` and blocks until the total is within the rate, which may change meanwhile. Returns
    /// false if aborted.
    pub(crate) fn take(
        &self,
        bytes: usize,
        bytes_per_second: &dyn Fn() -> f64,
        should_continue: &dyn Fn() -> bool,
    ) -> bool {
        let mut new = bytes as f64;
        while should_continue() {
            let rate = bytes_per_second().max(1.0);
            let owed = self.add_debt(std::mem::take(&mut new), rate);
            let wait = (owed / rate - BURST.as_secs_f64()).min(NAP.as_secs_f64());
            if wait <= 0.0 {
                return true;
            }
            std::thread::sleep(Duration::from_secs_f64(wait));
        }
        false
    }

    fn add_debt(&self, new: f64, rate: f64) -> f64 {
        let mut debt = self.0.lock();
        let now = Instant::now();
        let paid = rate * now.duration_since(debt.at).as_secs_f64();
        *debt = Debt { bytes: (debt.bytes - paid).max(0.0) + new, at: now };
        debt.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn throttler_enforces_the_rate_limit() {
        let started = Instant::now();
        let pace = Throttler::default();
        let limit = || 1_000_000.0;
        assert!((0..10).all(|_| pace.take(60_000, &limit, &|| true)));
        assert!(started.elapsed() >= Duration::from_millis(290), "600 ms of work, 300 of them at once");
        let should_continue = || started.elapsed() < Duration::from_millis(600);
        assert!(!pace.take(1 << 40, &limit, &should_continue), "a stop ends it");
        // Every sleep is followed by another check, so one check per call means no sleep.
        let checks = std::cell::Cell::new(0);
        let count_check = || {
            checks.set(checks.get() + 1);
            true
        };
        assert!((0..1000).all(|_| pace.take(usize::MAX, &|| f64::MAX, &count_check)), "no limit any more");
        assert_eq!(checks.get(), 1000);
    }

    #[test]
    fn the_limit_holds_for_all_threads_together() {
        let (pace, started) = (Throttler::default(), Instant::now());
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| assert!((0..10).all(|_| pace.take(20_000, &|| 1_000_000.0, &|| true))));
            }
        });
        assert!(started.elapsed() >= Duration::from_millis(490), "800 ms of work, 300 of them at once");
    }
}
