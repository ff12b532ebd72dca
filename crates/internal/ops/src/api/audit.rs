//! `/api/audit`: searches the audit log with the caller's permissions.

use hyper::StatusCode;
use ottla_admin::audit::{AuditOutcome, AuditPage, AuditQuery};
use ottla_admin::{Admin, ErrorCode};
use serde::Deserialize;

use super::{ApiError, Call, Route};

const DEFAULT_LIMIT: usize = 100;
const MAX_LIMIT: usize = 1_000;

pub(super) fn routes() -> Vec<Route> {
    vec![Route::get(
        "/api/audit",
        "administrative changes, failed logins and denied requests, the last first",
        get,
    )]
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct AuditParameters {
    /// The user's whole name.
    user: Option<String>,
    /// Text that the resource's name must contain.
    resource: Option<String>,
    /// Text that the operation must contain, ignoring case.
    operation: Option<String>,
    outcome: Option<AuditOutcome>,
    since_ms: Option<i64>,
    until_ms: Option<i64>,
    /// `next` of the previous page.
    before: Option<i64>,
    /// The most events: 100 by default, and up to 1,000.
    limit: Option<usize>,
}

async fn get(call: Call, parameters: AuditParameters) -> Result<AuditPage, ApiError> {
    let mut query = AuditQuery::default();
    query.user = parameters.user.filter(|text| !text.is_empty());
    query.resource = parameters.resource;
    query.operation = parameters.operation;
    query.outcome = parameters.outcome;
    query.since_ms = parameters.since_ms;
    query.until_ms = parameters.until_ms;
    query.before = parameters.before;
    let limit = parameters.limit.unwrap_or(DEFAULT_LIMIT).clamp(1, MAX_LIMIT);
    let _permits = call.caller.client_handle.readers.acquire().await;
    Admin::new(&call.brokers().await?).search_audit_log(&query, limit).await.map_err(|error| {
        match error.code() {
            Some(ErrorCode::TopicAuthorizationFailed) => ApiError::new(StatusCode::FORBIDDEN, error),
            _ => error.into(),
        }
    })
}
