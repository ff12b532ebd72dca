//! The routes about nodes, and about moving replicas between them.

mod connections;
mod list;
mod log_dirs;
mod loggers;
mod plans;
mod reassignments;
mod runs;
mod worker;

use std::time::Duration;

use hyper::StatusCode;
use ottla_client::{Cluster, exception};
use ottla_protocol::ErrorCode;
use serde::Deserialize;

use super::{ApiError, Route};
pub(crate) use runs::Runs;

/// Planning first waits up to a minute for a broker that has just died to be fenced.
const PLANNING_TIMEOUT: Duration = Duration::from_secs(120);

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get(
            "/api/nodes",
            "brokers and controllers, the metadata quorum and the feature levels",
            list::get,
        ),
        Route::get(
            "/api/nodes/{id}/log-dirs",
            "a broker's log directories with their largest partitions",
            log_dirs::get,
        ),
        Route::get(
            "/api/nodes/{id}/connections",
            "a node's connections, grouped by client",
            connections::get,
        ),
        Route::get("/api/nodes/{id}/loggers", "a node's loggers with their levels", loggers::list),
        Route::change(
            "/api/nodes/{id}/loggers",
            "changes a log level until the node restarts",
            loggers::alter,
        ),
        Route::change(
            "/api/nodes/{id}/undrain",
            "uncordons a broker and cancels the moves away from it",
            reassignments::undrain,
        )
        .timeout(PLANNING_TIMEOUT),
        Route::get(
            "/api/reassignments",
            "the partitions that are moving, and this node's last rebalance or drain",
            reassignments::get,
        )
        .timeout(Duration::from_secs(15)),
        Route::query("/api/reassignments/plan", "plans a rebalance or a drain", plans::create)
            .timeout(PLANNING_TIMEOUT),
        Route::change(
            "/api/reassignments/start",
            "starts a planned rebalance or drain in the background",
            plans::start,
        )
        .timeout(PLANNING_TIMEOUT),
        Route::change(
            "/api/reassignments/cancel",
            "cancels this node's run, or the ongoing reassignments",
            reassignments::cancel,
        )
        .timeout(PLANNING_TIMEOUT),
    ]
}

#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct NodePath {
    /// The node id.
    id: i32,
}

/// Fails unless `cluster` can send requests to node `id`.
async fn check_reachable(cluster: &Cluster, id: i32) -> Result<(), ApiError> {
    let nodes = cluster.describe_listed(false).await?.brokers;
    match nodes.iter().find(|node| node.broker_id == id) {
        Some(node) if node.is_fenced => Err(ApiError::new(
            StatusCode::SERVICE_UNAVAILABLE,
            format!("broker {id} is fenced, so it serves no requests; start it, or check its log"),
        )),
        Some(_) => Ok(()),
        None => {
            let (role, other) =
                if cluster.of_controllers() { ("controller", "broker") } else { ("broker", "controller") };
            Err(ApiError::not_found(format!(
                "there is no {role} {id}; if it is a {other}, use the console of a {other}"
            )))
        }
    }
}

/// Converts the error of a request of this API.
fn failure(api: &str, error: ottla_admin::Error) -> ApiError {
    error.rejection().map(|(code, message)| rejection(api, code, message)).unwrap_or_else(|| error.into())
}

/// Converts the error code of a response.
fn check_code(api: &str, code: i16, message: Option<&str>) -> Result<(), ApiError> {
    match ErrorCode::from_i16(code).unwrap_or(ErrorCode::UnknownServerError) {
        ErrorCode::None => Ok(()),
        code => Err(rejection(api, code, message)),
    }
}

fn rejection(api: &str, code: ErrorCode, message: Option<&str>) -> ApiError {
    let status = match code {
        ErrorCode::ClusterAuthorizationFailed => StatusCode::FORBIDDEN,
        ErrorCode::InvalidConfig | ErrorCode::InvalidRequest => StatusCode::BAD_REQUEST,
        _ => StatusCode::BAD_GATEWAY,
    };
    let why = message.filter(|message| !message.is_empty()).unwrap_or(exception::message(code));
    ApiError::new(status, format!("{api} failed: {why}"))
}

/// An ACL operation: its name and its code.
type Operation = (&'static str, u8);

const ALTER: Operation = ("Alter", 7);
const DESCRIBE: Operation = ("Describe", 8);
const ALTER_CONFIGS: Operation = ("AlterConfigs", 11);

/// Fails unless the brokers allow the caller these operations on the cluster. Reassignments have no `validate_only`,
/// and a run that is denied halfway would leave its throttles behind.
async fn authorize(cluster: &Cluster, operations: &[Operation]) -> Result<(), ApiError> {
    let allowed = cluster.describe_listed(true).await?.cluster_authorized_operations;
    match operations.iter().find(|(_, code)| allowed & (1_i32 << code) == 0) {
        None => Ok(()),
        Some((name, _)) => Err(ApiError::new(
            StatusCode::FORBIDDEN,
            format!(
                "not authorized: this needs the {name} operation on the cluster; ask an administrator for that ACL"
            ),
        )),
    }
}
