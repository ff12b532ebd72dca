//! The controller's output.

use bytes::Bytes;

/// An action that the caller of [`crate::QuorumController`] must carry out, in order.
#[derive(Debug, Clone, PartialEq)]
pub enum Effect<A> {
    /// Propose these values to the quorum as one batch, in this epoch only. If the append fails or its
    /// outcome is unknown, call [`crate::QuorumController::append_failed`].
    Append {
        /// The epoch that this node leads.
        epoch: i32,
        /// The records.
        values: Vec<Bytes>,
    },
    /// Send a response.
    Answer {
        /// The reply that was passed in with the decision.
        answer: A,
        /// The committed offset at which the response holds, or the reason why it does not.
        outcome: Result<i64, NotCommitted>,
    },
    /// This node has become the active controller of this epoch and its activation records are committed; or,
    /// with `None`, it is no longer active.
    Active(Option<i32>),
    /// Step down, if this node still leads this epoch.
    Resign {
        /// The epoch.
        epoch: i32,
    },
    /// Stop the node, for this reason.
    Failed(String),
}

/// The reason why a decision was not committed, or may not have been.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum NotCommitted {
    /// This node lost the leadership before the records were committed. A later leader may or may not have
    /// them.
    #[error("the controller lost its leadership before the records were committed")]
    NotController,
    /// The records do not fit into a batch; nothing was appended.
    #[error("the records do not fit into a batch")]
    TooLarge,
    /// The node is stopping.
    #[error("the controller is shutting down")]
    Stopped,
}
