//! The `/api/topics` routes: topics, their partitions and their producers.

mod change;
mod delete_records;
mod details;
mod fan_out;
mod list;
mod partitions;
mod producers;
mod tier;

use std::time::Duration;

use hyper::StatusCode;
use ottla_admin::{Error, Results};
use ottla_client::{Cluster, ClusterError, exception};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::metadata_response::MetadataResponseTopic;
use serde::Deserialize;
use tokio::time::{sleep, timeout};

use super::{ApiError, Call, Command, Route, authorized};

/// The time limit of a route that sends several requests in sequence, each with a limit of its own.
pub(super) const ROUTE_TIMEOUT: Duration = Duration::from_secs(25);
/// The longest topic name that Kafka accepts.
const MAX_NAME: usize = 249;
/// Brokers do not mark it as internal, but every remote record depends on it.
pub(super) const REMOTE_LOG_METADATA: &str = "__remote_log_metadata";

pub(super) fn routes() -> Vec<Route> {
    let routes = [
        Route::get("/api/topics", "topics, with their size, rates, cleanup policy and health", list::list),
        Route::get(
            "/api/topics/{topic}",
            "partitions of a topic: leader, replicas, ISR, offsets, size",
            partitions::describe,
        ),
        Route::get(
            "/api/topics/{topic}/producers",
            "active producers and open transactions of a topic",
            producers::list,
        ),
        Route::change("/api/topics/{topic}/create", "creates a topic", change::create),
        Route::change("/api/topics/{topic}/add-partitions", "adds partitions to a topic", change::grow),
        Route::change(
            "/api/topics/{topic}/delete-records",
            "deletes the oldest records of a topic or partition",
            delete_records::delete,
        ),
        Route::change("/api/topics/{topic}/delete", "deletes a topic", change::delete),
    ];
    routes.into_iter().map(|route| route.timeout(ROUTE_TIMEOUT)).collect()
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct TopicNamePath {
    /// The topic's name.
    pub(super) topic: String,
}

/// Fetches a topic's metadata, or fails with 404.
pub(super) async fn found(cluster: &Cluster, name: &str) -> Result<MetadataResponseTopic, ApiError> {
    let unknown = || ApiError::not_found(format!("there is no topic {name}"));
    if name.len() > MAX_NAME {
        return Err(unknown());
    }
    let topics = cluster.metadata(Some(&[name])).await?.topics;
    let topic = topics.into_iter().find(|topic| topic.name.as_deref() == Some(name)).ok_or_else(unknown)?;
    match ErrorCode::from_i16(topic.error_code) {
        Some(ErrorCode::None) => Ok(topic),
        // The broker does not disclose whether the topic exists.
        Some(ErrorCode::TopicAuthorizationFailed) => Err(ApiError::not_found(format!(
            "there is no topic {name}, or you lack the Describe permission on it"
        ))),
        _ => Err(unknown()),
    }
}

pub(super) fn is_internal(topic: &MetadataResponseTopic) -> bool {
    topic.is_internal || name_of(topic) == REMOTE_LOG_METADATA
}

fn name_of(topic: &MetadataResponseTopic) -> &str {
    topic.name.as_deref().unwrap_or_default()
}

/// Returns whether an ACL on the topic lets the caller delete it or its records. Neither request has a
/// `validate_only` mode.
async fn may_delete(cluster: &Cluster, name: &str) -> Result<bool, ApiError> {
    Ok(authorized::denied_topic(cluster, &[name], authorized::DELETE).await?.is_none())
}

/// An admin operation, described for error messages.
pub(super) struct Operation {
    /// Completes "failed to".
    pub(super) action: String,
    /// The ACL that the operation requires.
    pub(super) permission: &'static str,
    /// Whether the request changes the cluster, so that a timeout leaves its outcome unknown.
    pub(super) changes: bool,
}

impl Operation {
    pub(super) fn new(call: &Call, action: String, permission: &'static str) -> Operation {
        Operation { action, permission, changes: !call.dry_run }
    }

    /// Returns the result for the only topic of a change that counts towards `controller_mutation_rate`.
    pub(super) async fn only<T>(
        &self,
        call: &Call,
        results: Result<Results<String, T>, Error>,
    ) -> Result<T, ApiError> {
        let result = results.map_err(|error| self.failed(&error))?.into_iter().next();
        self.finish(call, result.ok_or_else(|| self.interrupted("the broker's response has no result"))?.1)
            .await
    }

    /// Converts the result of such a change.
    pub(super) async fn finish<T>(&self, call: &Call, result: Result<T, Error>) -> Result<T, ApiError> {
        if result.as_ref().is_err_and(|error| error.code() == Some(ErrorCode::ThrottlingQuotaExceeded)) {
            // The broker mutes the connection, which the user's other pages share.
            call.caller.client_handle.forget().await;
        }
        result.map_err(|error| self.failed(&error))
    }

    pub(super) fn failed(&self, error: &Error) -> ApiError {
        match error.rejection() {
            Some((code, message)) => self.rejected(code, message),
            None => self.interrupted(&admin_cause_of(error)),
        }
    }

    /// Converts an error code of a response.
    pub(super) fn rejected(&self, code: ErrorCode, message: Option<&str>) -> ApiError {
        let cause = message.filter(|text| !text.is_empty()).unwrap_or(exception::message(code));
        let status = match code {
            ErrorCode::TopicAuthorizationFailed | ErrorCode::ClusterAuthorizationFailed => {
                return self.denied();
            }
            ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId => StatusCode::NOT_FOUND,
            ErrorCode::TopicAlreadyExists => StatusCode::CONFLICT,
            ErrorCode::ThrottlingQuotaExceeded => {
                let why = format!(
                    "failed to {}: the quota controller_mutation_rate is exceeded. Try again later, or raise it.",
                    self.action
                );
                return ApiError::new(StatusCode::TOO_MANY_REQUESTS, why);
            }
            code if code == ErrorCode::UnknownServerError || exception::retriable(code) => {
                return self.interrupted(cause);
            }
            _ => StatusCode::BAD_REQUEST,
        };
        ApiError::new(status, format!("failed to {}: {cause}", self.action))
    }

    pub(super) fn denied(&self) -> ApiError {
        let why = format!("not authorized to {}: this requires {}", self.action, self.permission);
        ApiError::new(StatusCode::FORBIDDEN, why)
    }

    fn interrupted(&self, cause: &str) -> ApiError {
        let next = match self.changes {
            true => "The change may still take effect: check the nodes and the result before you try again.",
            false => "Check that the nodes are up, then try again.",
        };
        let why = format!("failed to {}: {}. {next}", self.action, cause.trim_end_matches('.'));
        ApiError::new(StatusCode::BAD_GATEWAY, why)
    }
}

/// Describes a client error without the Java client's wording and the advice meant for remote clients.
fn cause_of(error: &ClusterError) -> String {
    match error {
        ClusterError::Timeout { cause, .. } | ClusterError::Unassigned(cause) => cause_of(cause),
        ClusterError::Connect { node, why } => format!("node {} is unreachable ({why})", node.id),
        ClusterError::UnknownNode(id) => format!("node {id} is down"),
        other => other.to_string(),
    }
}

fn admin_cause_of(error: &Error) -> String {
    error.cluster_error().map_or_else(|| error.to_string(), cause_of)
}

/// Waits briefly until a broker has applied a change that the controller committed, so that the caller's next
/// request shows it.
pub(super) async fn await_visible<F: Future<Output = bool>>(is_visible: impl Fn() -> F) {
    let poll = async move {
        while !is_visible().await {
            sleep(Duration::from_millis(25)).await;
        }
    };
    _ = timeout(Duration::from_secs(2), poll).await;
}

/// Pipes lines into a command that reads `/dev/stdin` as its input file.
pub(super) fn piped(lines: &[String], command: &Command) -> String {
    let printf = lines.iter().fold(Command::new(r"printf '%s\n'"), |printf, line| printf.argument(line));
    format!("{printf} | {command}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_give_the_cause_and_the_next_step() {
        let error = |changes, code: ErrorCode, message| {
            let operation = Operation { action: "delete topic t".into(), permission: "Delete", changes };
            Some(operation.rejected(code, message)).map(|error| (error.status.as_u16(), error.why))
        };

        assert_eq!(
            error(true, ErrorCode::TopicAuthorizationFailed, None),
            Some((403, "not authorized to delete topic t: this requires Delete".into()))
        );
        assert_eq!(
            error(true, ErrorCode::InvalidConfig, Some("bad")),
            Some((400, "failed to delete topic t: bad".into()))
        );
        for changes in [true, false] {
            let (status, why) = error(changes, ErrorCode::RequestTimedOut, Some("")).expect("an error");
            assert!(status == 502 && why.contains("timed out"), "{why}");
            assert_eq!(why.contains("may still take effect"), changes, "{why}");
        }
    }
}
