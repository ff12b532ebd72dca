//! The context that every API handler receives, and the response to a change.

use std::sync::Arc;

use ottla_client::Cluster;
use serde::Serialize;

use super::{ApiError, Command};
use crate::auth::ConsoleUser;
use crate::query::Target;
use crate::route::Shared;
use crate::schemas::UserRegistry;

/// An authenticated API request.
#[derive(Clone)]
pub(crate) struct Call {
    pub(crate) shared: Arc<Shared>,
    pub(crate) caller: Arc<ConsoleUser>,
    /// The address from which the request came.
    pub(crate) peer: std::net::IpAddr,
    pub(crate) target: Target,
    /// Whether a change must only be validated and previewed.
    pub(crate) dry_run: bool,
    /// The reason why this client may not change the cluster through the port, if there is one.
    pub(crate) change_denied: Option<&'static str>,
}

/// The result of a change, or its preview.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "ChangeOf{T}"))]
pub(crate) struct Change<T> {
    /// The equivalent shell command.
    command: String,
    /// Whether this is only a preview.
    dry_run: bool,
    #[serde(flatten)]
    details: T,
}

impl Call {
    /// Returns the caller's Kafka client, which reaches only controllers on a controller-only node.
    pub(crate) async fn cluster(&self) -> Result<Cluster, ApiError> {
        self.caller.client_handle.cluster().await
    }

    /// Returns the caller's Kafka client, or fails on a controller-only node.
    pub(crate) async fn brokers(&self) -> Result<Cluster, ApiError> {
        self.caller.client_handle.brokers().await
    }

    /// Returns the schema registry as the caller reaches it, or fails if there is none.
    pub(crate) fn registry(&self) -> Result<UserRegistry, ApiError> {
        self.shared.schemas.for_user(self.caller.user.as_deref(), self.peer)
    }

    /// Starts a command line that connects to this cluster as the caller. `program` may include subcommands, as in
    /// `ottla node drain`.
    pub(crate) async fn command(&self, program: &'static str) -> Result<Command, ApiError> {
        let cluster = self.cluster().await?;
        let (nodes, own) = (cluster.nodes(), self.shared.node.status().node_id);
        let node = nodes.iter().find(|node| node.id == own).or(nodes.first());
        let address = node.map_or_else(
            || "HOST:PORT".to_owned(),
            |node| match node.host.contains(':') {
                true => format!("[{}]:{}", node.host, node.port),
                false => format!("{}:{}", node.host, node.port),
            },
        );
        let option = match (program.starts_with("ottla "), cluster.of_controllers()) {
            (true, _) => "--bootstrap",
            (false, true) => "--bootstrap-controller",
            (false, false) => "--bootstrap-server",
        };
        let command = Command::new(program).option(option, address);
        Ok(match self.caller.user {
            Some(_) => command.option("--command-config", "client.properties"),
            None => command,
        })
    }

    /// Builds the response to a change.
    pub(crate) fn change<T>(&self, command: impl ToString, details: T) -> Change<T> {
        Change { command: command.to_string(), dry_run: self.dry_run, details }
    }
}
