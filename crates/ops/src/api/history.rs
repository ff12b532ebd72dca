//! Throughput, latency, lag and disk usage over the last hour.

use super::Route;

pub(super) fn routes() -> Vec<Route> {
    Vec::new()
}
