//! The error type of a test cluster.

use ottla_broker::StartError;
use thiserror::Error;

/// An error from starting or controlling a [`Cluster`](crate::Cluster).
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum Error {
    /// A property is invalid, or the ports or the temporary directory are not available.
    #[error("failed to set up the cluster: {0}")]
    Setup(String),
    /// A node failed to start.
    #[error("node {node} failed to start: {why}")]
    Start {
        /// The node id.
        node: i32,
        /// The cause.
        why: StartError,
    },
    /// A node did not become ready in time, usually because fewer than a majority of the controllers are
    /// running.
    #[error("node {node} is not ready after {seconds} s; a majority of the nodes must be running")]
    NotReady {
        /// The node id.
        node: i32,
        /// The timeout, in seconds.
        seconds: u64,
    },
    /// There is no node with this id.
    #[error("there is no node {0}; ids start at 1")]
    NoNode(i32),
    /// The node was stopped or killed.
    #[error("node {0} is not running; start it with Cluster::restart")]
    NotRunning(i32),
}
