//! Matches the regular expressions of a consumer group against the topics that a member may describe.

use std::sync::Arc;

use ottla_groups::consumer::{Resolve, Resolved, VisibleTopics};
use ottla_metrics::line_budget::sanitize;
use ottla_security::authorizer::{Access, Operation, Resource};
use tracing::warn;

use crate::lifecycle::clock::wall_ms;
use crate::partition::ReplicaManager;
use crate::security::opa::OpaRequest;

/// Runs the task in the background. Returns `None` if the node is stopping.
///
/// With Open Policy Agent, the decisions for the matching topics are fetched first. If that fails, the result is empty: the
/// group keeps the topics that it has, and a later heartbeat starts the task again.
pub(super) async fn resolve(replicas: Arc<ReplicaManager>, task: Resolve) -> Option<Vec<(String, Resolved)>> {
    if let Some(opa) = task.visible.attachment::<OpaRequest>() {
        let all = Resolve { visible: VisibleTopics::default(), ..task.clone() };
        let matches = replicas.background().call(move || all.run(wall_ms())).await.ok()?;
        let check = |access: &Access| {
            for topic in matches.iter().flat_map(|(_, resolved)| &resolved.topics) {
                _ = access.authorize_silently(Operation::Describe, Resource::Topic(topic));
            }
        };
        let settled = opa.settle(0, check).await;
        if let Err(why) = &settled {
            warn!("failed to authorize the regex subscriptions of group {}: {why}", sanitize(&task.group));
        }
        if settled.is_err() || opa.has_failed() {
            return Some(Vec::new());
        }
    }
    replicas.background().call(move || task.run(wall_ms())).await.ok()
}
