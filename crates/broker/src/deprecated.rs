//! Deprecated names, kept so that programs written for earlier releases still compile.

use std::net::SocketAddr;
use std::sync::Arc;

use ottla_config::NodeConfig;
use tokio_rustls::rustls::ServerConfig;

use crate::{Node, Phase, SaslListener, StartError};

/// The former name of [`MetricType`](crate::MetricType).
#[deprecated(note = "renamed to `MetricType`")]
pub use crate::MetricType as FigureKind;

/// The former name of [`SaslListener`].
#[deprecated(note = "renamed to `SaslListener`")]
pub type Door = SaslListener;

/// The predecessor of [`NodeStatus`](crate::NodeStatus).
#[deprecated(note = "use `NodeStatus`")]
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Observation {
    /// `node.id`.
    pub node_id: i32,
    /// The cluster's id.
    pub cluster_id: String,
    /// Whether `process.roles` includes `broker`.
    pub is_broker: bool,
    /// Whether `process.roles` includes `controller`.
    pub is_controller: bool,
    /// The node's lifecycle state.
    pub phase: Phase,
    /// The reasons why the node is not ready; empty if it is ready.
    pub obstacles: Vec<String>,
    /// Warnings that do not affect readiness, such as an offline log directory.
    pub notices: Vec<String>,
    /// The leader of the quorum, as far as this node knows.
    pub leader: Option<i32>,
    /// The epoch of the quorum.
    pub epoch: i32,
    /// The ids of the voters.
    pub voters: Vec<i32>,
    /// The last metadata offset that this node has applied, or -1 if none.
    pub metadata_offset: i64,
}

impl Node {
    /// The predecessor of [`Node::status`].
    #[deprecated(note = "use `status` and `metadata_offset`")]
    #[allow(deprecated)]
    pub fn observe(&self) -> Observation {
        let (status, metadata_offset) = (self.status(), self.metadata_offset());
        Observation {
            node_id: status.node_id,
            cluster_id: status.cluster_id,
            is_broker: status.is_broker,
            is_controller: status.is_controller,
            phase: Phase::of(status.state as u8),
            obstacles: status.obstacles,
            notices: status.notices,
            leader: status.leader,
            epoch: status.epoch,
            voters: status.voters,
            metadata_offset,
        }
    }

    /// The former name of [`Node::local_endpoint`].
    #[deprecated(note = "renamed to `local_endpoint`")]
    pub fn way_in(&self) -> Option<(SocketAddr, bool)> {
        self.local_endpoint()
    }

    /// The former name of [`Node::requires_authentication`].
    #[deprecated(note = "renamed to `requires_authentication`")]
    pub fn asks_people(&self) -> bool {
        self.requires_authentication()
    }

    /// The former name of [`Node::sasl_listeners`].
    #[deprecated(note = "renamed to `sasl_listeners`")]
    pub fn doors(&self, user: &str) -> Vec<SaslListener> {
        self.sasl_listeners(user)
    }

    /// The former name of [`Node::token_listeners`].
    #[deprecated(note = "renamed to `token_listeners`")]
    pub fn doors_for_tokens(&self) -> Vec<SaslListener> {
        self.token_listeners()
    }

    /// The former name of [`Node::verify_token`].
    #[deprecated(note = "renamed to `verify_token`")]
    pub fn holder_of(&self, token: &str) -> Option<String> {
        self.verify_token(token)
    }

    /// The former name of [`Node::console_tls_config`].
    #[deprecated(note = "renamed to `console_tls_config`")]
    pub fn tls_for_people(&self) -> Option<Arc<ServerConfig>> {
        self.console_tls_config()
    }

    /// The former name of [`Node::simulate_full_disks`].
    #[deprecated(note = "renamed to `simulate_full_disks`")]
    pub fn take_disks_for_full(&self, are_full: bool) {
        self.simulate_full_disks(are_full);
    }
}

impl StartError {
    /// The former name of [`StartError::message_with_file`].
    #[deprecated(note = "renamed to `message_with_file`")]
    #[must_use]
    pub fn told_of(&self, config: &NodeConfig, file: &str) -> String {
        self.message_with_file(config, file)
    }

    /// The former name of [`StartError::message`].
    #[deprecated(note = "renamed to `message`")]
    #[must_use]
    pub fn told(&self, config: &NodeConfig) -> String {
        self.message(config)
    }
}

/// The former name of [`MetricSink`](crate::MetricSink).
#[deprecated(note = "renamed to `MetricSink`")]
pub type Tell<'a> = crate::MetricSink<'a>;
