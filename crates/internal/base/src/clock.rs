//! The wall clock. State machines never read it: their callers pass the time in.

use std::time::{SystemTime, UNIX_EPOCH};

use crate::ids::TimestampMs;

/// Returns the milliseconds since 1970, or 0 if the clock is set to an earlier time.
#[must_use]
pub fn now_ms() -> TimestampMs {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as TimestampMs)
}
