//! The retry loop under the functions that wait for a condition.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;

/// Repeats `attempt`, `pause_ms` apart, until it succeeds. After `limit`, returns its last error.
pub fn retry<T>(limit: Duration, pause_ms: u64, mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let start = Instant::now();
    loop {
        match attempt() {
            Err(_) if start.elapsed() < limit => thread::sleep(Duration::from_millis(pause_ms)),
            outcome => return outcome,
        }
    }
}
