//! What a user may see of the data that this port reads from its own node, where no broker applies the ACLs.

use std::collections::HashSet;
use std::time::Duration;

use ottla_admin::{Admin, ConfigResourceType, ErrorCode};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use crate::api::ApiError;
use crate::auth::ConsoleUser;
use crate::observed::{LocalNode, NodeStatus};

/// The bit of `cluster_authorized_operations` that shows all groups.
const DESCRIBE: i32 = 1 << 8;

/// How long the permission to see warnings is reused, and how long the brokers may take to confirm it.
const PERMISSION_AGE: Duration = Duration::from_secs(10);
const PERMISSION_TIMEOUT: Duration = Duration::from_secs(2);

/// The metrics that a user may see, by their labels.
#[derive(Debug, Default)]
pub(crate) struct Visibility {
    pub(crate) topics: HashSet<String>,
    /// `None` stands for all.
    pub(crate) groups: Option<HashSet<String>>,
    /// Whether the user may see other clients and users, which needs DESCRIBE_CONFIGS on the cluster.
    pub(crate) clients: bool,
}

impl Visibility {
    /// Allows only the metrics that name no topic, group, client or user.
    pub(crate) fn unnamed() -> Visibility {
        Visibility { groups: Some(HashSet::new()), ..Visibility::default() }
    }

    pub(crate) fn allows(&self, labels: &[(&str, &str)]) -> bool {
        labels.iter().all(|(key, value)| match *key {
            "topic" => self.topics.contains(*value),
            "group" => self.groups.as_ref().is_none_or(|groups| groups.contains(*value)),
            "client_instance_id" | "client_id" | "user" => self.clients,
            _ => true,
        })
    }
}

/// Whether the user may see the node's warnings, and when that was checked.
#[derive(Default)]
pub(crate) struct WarningsPermission(Mutex<Option<(bool, Instant)>>);

impl ConsoleUser {
    /// Tries the operation, because brokers list the allowed ones only to a user who also has DESCRIBE.
    async fn may_describe_configs(&self) -> Result<bool, ApiError> {
        let admin = Admin::new(&self.client_handle.cluster().await?);
        match admin.describe_configs(ConfigResourceType::Broker, "", Some(&["node.id"])).await {
            Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => Ok(false),
            result => Ok(result.map(|_| true)?),
        }
    }

    /// Returns what the ACLs allow the user to see.
    pub(crate) async fn visibility(&self) -> Result<Visibility, ApiError> {
        let cluster = self.client_handle.cluster().await?;
        let mut visible = Visibility { clients: self.may_describe_configs().await?, ..Visibility::default() };
        if !cluster.of_controllers() {
            visible.topics =
                cluster.metadata(None).await?.topics.into_iter().filter_map(|topic| topic.name).collect();
        }
        if cluster.describe(false, true).await?.cluster_authorized_operations & DESCRIBE == 0 {
            let listings = timeout(PERMISSION_TIMEOUT, Admin::new(&cluster).list_groups(&[], &[])).await;
            let groups = listings.into_iter().flatten().flat_map(|listing| listing.groups);
            visible.groups = Some(groups.map(|group| group.group_id).collect());
        }
        Ok(visible)
    }

    /// Returns whether ACLs may apply to the user. With an authorizer, they apply to the anonymous user too.
    pub(crate) fn is_restricted(&self, node: &dyn LocalNode) -> bool {
        self.user.is_some() || node.authorizer().is_some()
    }

    /// Returns the node's status. Under ACLs, its warnings need DESCRIBE_CONFIGS on the cluster.
    pub(crate) async fn visible_status(&self, node: &dyn LocalNode) -> NodeStatus {
        let mut status = node.status();
        if !self.is_restricted(node) || status.notices.is_empty() {
            return status;
        }
        let mut known = self.warnings_permission.0.lock().await;
        if known.is_none_or(|(_, checked)| checked.elapsed() > PERMISSION_AGE) {
            let is_allowed = timeout(PERMISSION_TIMEOUT, self.may_describe_configs()).await;
            *known = Some((matches!(is_allowed, Ok(Ok(true))), Instant::now()));
        }
        status.notices.retain(|_| matches!(*known, Some((true, _))));
        status
    }
}
