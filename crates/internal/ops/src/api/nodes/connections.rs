//! `GET /api/nodes/{id}/connections`: the clients that are connected to a node.

use ottla_client::overview::reports;
use ottla_status::report::{MissingNode, NodeConnections};
use serde::Serialize;

use super::{NodePath, check_reachable};
use crate::api::{ApiError, Call};

/// A node's connections, or the reason why it does not report them.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct NodeConnectionsResult {
    connections: Option<NodeConnections>,
    missing: Option<MissingNode>,
}

pub(super) async fn get(call: Call, NodePath { id }: NodePath) -> Result<NodeConnectionsResult, ApiError> {
    let cluster = call.cluster().await?;
    check_reachable(&cluster, id).await?;
    Ok(match reports::fetch::<NodeConnections>(&cluster, id).await {
        Ok(connections) => NodeConnectionsResult { connections: Some(connections), missing: None },
        Err(missing) => NodeConnectionsResult { connections: None, missing: Some(missing) },
    })
}
