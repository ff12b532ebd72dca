//! The coordinators' clock: monotonic time for deadlines, and wall-clock time for stored timestamps.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Instant;

use ottla_coordinator::Moment;

use crate::lifecycle::clock::wall_ms;

/// The clock of a node's coordinators.
#[derive(Debug)]
pub(super) struct Clock {
    started: Instant,
    /// The offset by which a test has advanced both times.
    ahead_ms: AtomicI64,
}

impl Clock {
    pub(super) fn start() -> Clock {
        Clock { started: Instant::now(), ahead_ms: AtomicI64::new(0) }
    }

    /// Milliseconds since the clock was started, and since 1970.
    pub(super) fn now(&self) -> Moment {
        let ahead_ms = self.ahead_ms.load(Ordering::Relaxed);
        Moment {
            running_ms: self.started.elapsed().as_millis() as i64 + ahead_ms,
            wall_ms: wall_ms() + ahead_ms,
        }
    }

    /// Advances both times.
    pub(super) fn advance(&self, ms: i64) {
        self.ahead_ms.fetch_add(ms.max(0), Ordering::Relaxed);
    }
}
