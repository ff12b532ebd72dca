//! The context that every API handler receives, and the response to a change.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use hyper::StatusCode;
use ottla_client::Cluster;
use serde::Serialize;

use super::{ApiError, Command};
use crate::auth::ConsoleUser;
use crate::health::Node;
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
    /// The result of [`Call::pinned`].
    pub(crate) state: Option<String>,
}

/// The result of a change, or its preview.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "ChangeOf{T}"))]
pub(crate) struct Change<T> {
    /// The equivalent shell command.
    command: String,
    /// Whether this is only a preview.
    dry_run: bool,
    /// Identifies what the change was planned on. Pass that of a preview as `if_state`. Null if the request alone decides the effect.
    state: Option<String>,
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

    /// Returns this node's status. Its warnings can name any topic, so they need the same permission as in its report.
    pub(crate) async fn node(&self) -> Node {
        self.caller.visible_status(&*self.shared.node).await.into()
    }

    /// Ties a change to the part of the cluster's state that its preview shows. Call it before anything is changed.
    ///
    /// Fails if the request has `if_state` from a preview, and that state is no longer the same.
    pub(crate) fn pinned(self, state: impl Hash) -> Result<Call, ApiError> {
        let mut hasher = DefaultHasher::new();
        state.hash(&mut hasher);
        let state = format!("{:016x}", hasher.finish());
        if self.target.text("if_state").is_some_and(|previewed| previewed != state) {
            let why = "nothing was changed, because what the preview showed has been changed or created again since: preview again";
            return Err(ApiError::new(StatusCode::PRECONDITION_FAILED, why));
        }
        Ok(Call { state: Some(state), ..self })
    }

    /// Builds the response to a change.
    pub(crate) fn change<T>(&self, command: impl ToString, details: T) -> Change<T> {
        Change { command: command.to_string(), dry_run: self.dry_run, state: self.state.clone(), details }
    }
}
