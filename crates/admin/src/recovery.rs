//! The backups and mirrors of a cluster, for views that must not wait for them.

use std::time::Duration;

use ottla_protocol::ErrorCode;
use ottla_status::recovery::{BackupStatus, MirrorStatus};
use tokio::time::timeout;

use crate::{Admin, Error, Result};

/// The result of [`Admin::describe_recovery`].
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Recovery {
    /// The backups that the principal may describe.
    pub backups: Result<Vec<BackupStatus>>,
    /// The mirrors that the principal may describe.
    pub mirrors: Result<Vec<MirrorStatus>>,
}

impl Admin {
    /// Describes the backups and the mirrors concurrently, and gives up after `limit`. Each can fail without the other. A
    /// denied authorization yields an empty list.
    pub async fn describe_recovery(&self, limit: Duration) -> Recovery {
        // A mirror without a leader gives up first, so that it is listed and does not hide the others.
        let mirrors = self.describe_mirrors_within(limit * 2 / 3);
        let (backups, mirrors) =
            tokio::join!(visible(limit, self.describe_backups()), visible(limit, mirrors));
        Recovery { backups, mirrors }
    }
}

async fn visible<T>(limit: Duration, list: impl Future<Output = Result<Vec<T>>>) -> Result<Vec<T>> {
    const DENIED: [ErrorCode; 3] = [
        ErrorCode::ClusterAuthorizationFailed,
        ErrorCode::GroupAuthorizationFailed,
        ErrorCode::TopicAuthorizationFailed,
    ];
    match timeout(limit, list).await {
        Ok(Err(error)) if error.code().is_some_and(|code| DENIED.contains(&code)) => Ok(Vec::new()),
        Ok(result) => result,
        Err(_) => Err(Error::failed(format!("the cluster did not respond within {} ms", limit.as_millis()))),
    }
}
