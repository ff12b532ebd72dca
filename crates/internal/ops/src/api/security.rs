//! The routes for ACLs, SCRAM users and client quotas.

mod acls;
mod binding;
mod check;
mod impact;
mod quotas;
mod scram;

use hyper::StatusCode;
use ottla_client::{Cluster, exception};
use ottla_protocol::ErrorCode;
use ottla_security::Principal;
use ottla_security::authorizer::Operation;
use serde::Serialize;

use super::{ApiError, Call, Empty, Route};

const NO_AUTHORIZER: &str = "this cluster has no authorizer, so it has no ACLs and allows every operation: set \
                             authorizer.class.name and super.users on every node, and restart the nodes";
const DEFAULT_PAGE_SIZE: usize = 50;
const MAX_PAGE_SIZE: usize = 1000;
/// The longest name of a principal, resource, user or client, in bytes. Metadata records cannot hold more.
const MAX_NAME_BYTES: usize = i16::MAX as usize;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/api/security", "the authorizer, the SASL mechanisms, and the caller's rights", status),
        Route::get("/api/acls", "ACLs", acls::list),
        Route::get(
            "/api/acls/check",
            "whether a principal may perform an operation, with the rule that decides it",
            check::check,
        ),
        Route::change("/api/acls/create", "adds ACLs", acls::create),
        Route::change("/api/acls/delete", "deletes exactly the given ACLs", acls::delete),
        Route::get("/api/scram-users", "users with SCRAM credentials", scram::list),
        Route::change("/api/scram-users/set", "creates a SCRAM user or changes the password", scram::set),
        Route::change("/api/scram-users/delete", "deletes a user's SCRAM credentials", scram::delete),
        Route::get("/api/quotas", "quotas of users, client IDs and IP addresses", quotas::list),
        Route::change("/api/quotas/alter", "sets and removes the quotas of one entity", quotas::alter),
    ]
}

/// How this node is secured. Any client can learn the same from the Kafka protocol.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct SecurityStatus {
    /// Whether `authorizer.class.name` is set.
    has_authorizer: bool,
    /// The SASL mechanisms of this node's client listeners.
    sasl_mechanisms: Vec<&'static str>,
    /// The caller's principal.
    principal: String,
    /// Whether the caller has DESCRIBE on the cluster, which shows ACLs and SCRAM users.
    can_describe: bool,
    /// Whether the caller has ALTER on the cluster, which changes ACLs and SCRAM users.
    can_alter: bool,
}

async fn status(call: Call, _: Empty) -> Result<SecurityStatus, ApiError> {
    let rights = ClusterRights::of(&call.brokers().await?).await?;
    Ok(SecurityStatus {
        has_authorizer: call.shared.node.authorizer().is_some(),
        sasl_mechanisms: call.shared.node.sasl_mechanisms(),
        principal: own_principal(&call).to_string(),
        can_describe: rights.has(Operation::Describe),
        can_alter: rights.has(Operation::Alter),
    })
}

fn own_principal(call: &Call) -> Principal {
    call.caller.user.as_deref().map_or_else(Principal::anonymous, Principal::user)
}

/// The caller's authorized operations on the cluster, as a broker reports them (KIP-430).
struct ClusterRights(i32);

impl ClusterRights {
    async fn of(cluster: &Cluster) -> Result<ClusterRights, ApiError> {
        Ok(ClusterRights(cluster.describe(false, true).await?.cluster_authorized_operations))
    }

    fn has(&self, operation: Operation) -> bool {
        self.0 & (1 << operation as i32) != 0
    }
}

/// Fails unless the caller has ALTER on the cluster. The ACL and SCRAM APIs have no `validate_only`, so this makes
/// a preview fail where the change would.
async fn require_alter(cluster: &Cluster, action: &str) -> Result<(), ApiError> {
    if ClusterRights::of(cluster).await?.has(Operation::Alter) {
        return Ok(());
    }
    Err(denied(action, "ALTER"))
}

fn denied(action: &str, operation: &str) -> ApiError {
    let why = format!(
        "not authorized to {action}: that needs the {operation} operation on the cluster. Ask an administrator for \
         this ACL"
    );
    ApiError::new(StatusCode::FORBIDDEN, why)
}

/// Converts an error. `operation` is the one on the cluster that `action` needs.
fn failure(error: ottla_admin::Error, action: &str, operation: &str) -> ApiError {
    match error.rejection() {
        Some((code, message)) => rejection(code, message, action, operation),
        None => error.into(),
    }
}

fn rejection(code: ErrorCode, message: Option<&str>, action: &str, operation: &str) -> ApiError {
    let status = match code {
        ErrorCode::ClusterAuthorizationFailed => return denied(action, operation),
        ErrorCode::SecurityDisabled => return ApiError::new(StatusCode::CONFLICT, NO_AUTHORIZER),
        ErrorCode::ResourceNotFound => StatusCode::NOT_FOUND,
        ErrorCode::InvalidRequest | ErrorCode::UnacceptableCredential | ErrorCode::UnsupportedVersion => {
            StatusCode::BAD_REQUEST
        }
        _ => StatusCode::BAD_GATEWAY,
    };
    let message = message.filter(|message| !message.is_empty()).unwrap_or(exception::message(code));
    ApiError::new(status, format!("failed to {action}: {message}"))
}

/// Validates a name that is about to be stored. Kafka would accept surrounding spaces, but they are nearly always
/// pasted by mistake, and the name then matches no client.
fn validate_name(what: &str, name: &str) -> Result<(), ApiError> {
    let problem = if name.is_empty() {
        "is empty"
    } else if name.len() > MAX_NAME_BYTES {
        "is longer than 32,767 bytes"
    } else if name.trim() != name {
        "starts or ends with a space: remove it"
    } else if name.contains(char::is_control) {
        "contains a control character: remove it"
    } else {
        return Ok(());
    };
    Err(ApiError::bad_request(format!("the {what} {problem}")))
}

/// Joins commands so that a failure stops the rest.
fn in_sequence(commands: impl IntoIterator<Item = impl ToString>) -> String {
    commands.into_iter().map(|command| command.to_string()).collect::<Vec<_>>().join(" &&\n")
}

/// Runs work that grows with the cluster, or is slow by design, away from the port's thread.
async fn in_background<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, ApiError> {
    let result = tokio::task::spawn_blocking(work).await;
    result.map_err(|_| ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "this node is shutting down"))
}

/// A case-insensitive substring filter.
struct TextFilter(String);

impl TextFilter {
    fn new(search: Option<&str>) -> TextFilter {
        TextFilter(search.unwrap_or_default().to_lowercase())
    }

    fn matches<'a>(&self, texts: impl IntoIterator<Item = &'a str>) -> bool {
        self.0.is_empty() || texts.into_iter().any(|text| text.to_lowercase().contains(&self.0))
    }
}

/// Returns the number of rows and one page of them.
fn paginate<T>(rows: Vec<T>, offset: Option<usize>, limit: Option<usize>) -> (usize, Vec<T>) {
    let limit = limit.unwrap_or(DEFAULT_PAGE_SIZE).clamp(1, MAX_PAGE_SIZE);
    (rows.len(), rows.into_iter().skip(offset.unwrap_or(0)).take(limit).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_denial_names_the_missing_operation() {
        let error = rejection(ErrorCode::ClusterAuthorizationFailed, None, "list ACLs", "DESCRIBE");
        assert!(error.status == 403 && error.why.contains("DESCRIBE operation on the cluster"), "{error:?}");
        assert_eq!(rejection(ErrorCode::UnknownServerError, None, "list ACLs", "DESCRIBE").status, 502);
    }

    #[test]
    fn names_that_would_match_no_client_are_rejected() {
        assert_eq!(validate_name("user name", "CN=Ann Lee, O=<Acme>"), Ok(()));
        for name in ["", " ann", "ann\u{a0}", "a\nb", &"a".repeat(MAX_NAME_BYTES + 1)] {
            assert!(validate_name("user name", name).is_err(), "{name:.20}");
        }
    }

    #[test]
    fn a_page_is_bounded() {
        let rows = || (0..5000).collect::<Vec<_>>();
        assert_eq!(paginate(rows(), Some(4998), None), (5000, vec![4998, 4999]));
        assert_eq!(paginate(rows(), None, Some(usize::MAX)).1.len(), MAX_PAGE_SIZE);
        assert_eq!(paginate(rows(), Some(usize::MAX), Some(0)).1.len(), 0);
    }
}
