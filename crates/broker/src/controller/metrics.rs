//! The counters of the controller, metadata and Raft sender threads.

use ottla_metrics::{Count, Histogram};
use parking_lot::Mutex;

/// The counters that [`ControllerHost::metrics`](super::ControllerHost::metrics) returns.
#[derive(Debug, Default)]
pub(crate) struct ControllerMetrics {
    /// The time that requests waited for the controller thread.
    pub(crate) queue_time: Mutex<Histogram>,
    /// The time that it spent on each.
    pub(crate) processing_time: Mutex<Histogram>,
    /// The time from proposing a batch to its commit.
    pub(crate) commit_time: Mutex<Histogram>,
    pub(crate) unclean_elections: Count,
    /// Failures to apply metadata or to write a snapshot.
    pub(crate) metadata_errors: Count,
    pub(crate) raft_requests: Count,
    pub(crate) raft_responses: Count,
    /// The sizes of those messages, without their headers.
    pub(crate) raft_bytes_out: Count,
    pub(crate) raft_bytes_in: Count,
}
