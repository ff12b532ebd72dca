//! The retry loop under the functions that wait for a condition.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};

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

/// The hang guard for anything that must happen. It is generous because the machine may be overloaded.
pub const TIMEOUT: Duration = Duration::from_secs(120);

/// Repeats `attempt` until it succeeds. After [`TIMEOUT`], returns its last error.
pub fn wait_for<T>(goal: &str, mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let start = Instant::now();
    loop {
        match attempt() {
            Ok(value) => return Ok(value),
            Err(error) if start.elapsed() > TIMEOUT => bail!("waited {TIMEOUT:?} for {goal}: {error:#}"),
            Err(_) => thread::sleep(
                (start.elapsed() / 20).clamp(Duration::from_millis(1), Duration::from_millis(100)),
            ),
        }
    }
}
