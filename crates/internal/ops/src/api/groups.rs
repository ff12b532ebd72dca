//! The `/api/groups` routes for classic, consumer, share and streams groups, and what they have in common.

mod ages;
mod delete;
mod described;
mod detail;
mod list;
mod problems;
mod progress;
mod reset;
mod stuck;

use std::time::Duration;

use hyper::StatusCode;
use ottla_admin::{Error, GroupType};
use ottla_client::exception;
use ottla_protocol::ErrorCode;
use serde::Deserialize;

use super::{ApiError, Route};
pub(super) use stuck::confirm_stuck;

/// The state of a group without members.
const EMPTY: &str = "Empty";

/// Each route sends several requests in turn, and each of them may wait for a broker that has just failed.
const TIMEOUT: Duration = Duration::from_secs(30);

pub(super) fn routes() -> Vec<Route> {
    let routes = [
        Route::get("/api/groups", "groups of all types with their members and lag", list::list),
        Route::get(
            "/api/groups/{group}",
            "members of a group, its lag by partition, its problems, and what a share group has in flight",
            detail::one,
        ),
        Route::change(
            "/api/groups/{group}/offsets",
            "resets the offsets of a group that has no members",
            reset::reset,
        ),
        Route::change(
            "/api/groups/{group}/offsets/delete",
            "deletes a group's offsets in one topic",
            delete::offsets,
        ),
        Route::change("/api/groups/{group}/delete", "deletes a group that has no members", delete::group),
    ];
    routes.into_iter().map(|route| route.timeout(TIMEOUT)).collect()
}

/// Selects a group.
#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct GroupPath {
    /// The group ID, which may be empty.
    group: String,
}

/// Returns the Kafka tool that manages groups of this type.
fn tool(group_type: GroupType) -> &'static str {
    match group_type {
        GroupType::Share => "kafka-share-groups.sh",
        GroupType::Streams => "kafka-streams-groups.sh",
        _ => "kafka-consumer-groups.sh",
    }
}

/// Converts an error. The message of a rejection starts with `failed`.
fn failure(failed: &str, error: Error) -> ApiError {
    match error.rejection() {
        Some((code, _)) => rejection(failed, code),
        None => error.into(),
    }
}

fn rejection(failed: &str, code: ErrorCode) -> ApiError {
    let (status, why) = match code {
        ErrorCode::GroupAuthorizationFailed => (StatusCode::FORBIDDEN, "no ACL allows it on this group"),
        ErrorCode::TopicAuthorizationFailed => (StatusCode::FORBIDDEN, "no ACL allows it on the topic"),
        ErrorCode::NonEmptyGroup | ErrorCode::UnknownMemberId => {
            (StatusCode::CONFLICT, "the group has members; stop them and try again")
        }
        ErrorCode::GroupSubscribedToTopic => {
            (StatusCode::CONFLICT, "members subscribe to the topic; stop them and try again")
        }
        ErrorCode::GroupIdNotFound | ErrorCode::UnknownTopicOrPartition => {
            (StatusCode::NOT_FOUND, exception::message(code))
        }
        _ => (StatusCode::BAD_GATEWAY, exception::message(code)),
    };
    ApiError::new(status, format!("{failed}: {why} ({code})"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn broker_errors_get_their_status_and_a_next_step() {
        let of = |code| rejection("failed to act", code);
        assert_eq!(of(ErrorCode::GroupAuthorizationFailed).status, 403);
        assert_eq!(of(ErrorCode::GroupIdNotFound).status, 404);
        assert_eq!(of(ErrorCode::CoordinatorNotAvailable).status, 502);
        let active = of(ErrorCode::NonEmptyGroup);
        assert!(active.status == 409 && active.why.starts_with("failed to act: the group has members; stop"));
    }
}
