//! Builds error responses for each request type, and adapts responses to old API versions.

use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::consumer_group_describe_response::DescribedGroup as DescribedConsumerGroup;
use ottla_protocol::messages::consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse;
use ottla_protocol::messages::delete_groups_response::DeletableGroupResult;
use ottla_protocol::messages::describe_groups_response::DescribedGroup;
use ottla_protocol::messages::heartbeat_response::HeartbeatResponse;
use ottla_protocol::messages::join_group_response::JoinGroupResponse;
use ottla_protocol::messages::leave_group_response::LeaveGroupResponse;
use ottla_protocol::messages::list_groups_response::ListGroupsResponse;
use ottla_protocol::messages::offset_commit_request::OffsetCommitRequest;
use ottla_protocol::messages::offset_commit_response::{
    OffsetCommitResponse, OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use ottla_protocol::messages::offset_delete_response::OffsetDeleteResponse;
use ottla_protocol::messages::streams_group_heartbeat_response::StreamsGroupHeartbeatResponse;
use ottla_protocol::messages::sync_group_response::SyncGroupResponse;
use ottla_protocol::messages::txn_offset_commit_request::TxnOffsetCommitRequest;
use ottla_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponse, TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};

use crate::api::{Request, Response};
use crate::member::PendingJoin;
use crate::offset_fetch;

/// Adapts a JoinGroup response to its version: a missing protocol name is empty up to version 6 and null from
/// version 7.
pub(crate) fn join(pending_join: PendingJoin, mut response: JoinGroupResponse) -> Response {
    let name = response.protocol_name.take().filter(|name| !name.is_empty());
    response.protocol_name = if pending_join.api_version < 7 { Some(name.unwrap_or_default()) } else { name };
    Response::JoinGroup(response)
}

/// Builds a JoinGroup error response.
pub(crate) fn join_error(member_id: &str, error: ErrorCode) -> JoinGroupResponse {
    JoinGroupResponse { member_id: member_id.to_owned(), error_code: error.code(), ..Default::default() }
}

/// Builds a SyncGroup error response.
pub(crate) fn sync_error(error: ErrorCode) -> Response {
    // The Java consumer takes this error of SyncGroup for a fatal one (KAFKA-21468).
    let error =
        if error == ErrorCode::CoordinatorLoadInProgress { ErrorCode::RebalanceInProgress } else { error };
    Response::SyncGroup(SyncGroupResponse { error_code: error.code(), ..Default::default() })
}

/// Builds a Heartbeat response.
pub(crate) fn heartbeat(error: ErrorCode) -> Response {
    Response::Heartbeat(HeartbeatResponse { error_code: error.code(), ..Default::default() })
}

/// Builds a LeaveGroup response with a top-level error.
pub(crate) fn leave_error(error: ErrorCode) -> Response {
    Response::LeaveGroup(LeaveGroupResponse { error_code: error.code(), ..Default::default() })
}

/// Builds an OffsetDelete response with a top-level error.
pub(crate) fn offset_delete_error(error: ErrorCode) -> Response {
    Response::OffsetDelete(OffsetDeleteResponse { error_code: error.code(), ..Default::default() })
}

/// Builds an OffsetCommit response with `error` on every partition, because it has no top-level error field.
pub(crate) fn commit_error(request: &OffsetCommitRequest, error: ErrorCode) -> Response {
    let topics = request.topics.iter().map(|topic| OffsetCommitResponseTopic {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partitions: topic
            .partitions
            .iter()
            .map(|partition| OffsetCommitResponsePartition {
                partition_index: partition.partition_index,
                error_code: error.code(),
            })
            .collect(),
    });
    Response::OffsetCommit(OffsetCommitResponse { topics: topics.collect(), ..Default::default() })
}

/// Builds a TxnOffsetCommit response with `error` on every partition.
pub(crate) fn txn_commit_error(request: &TxnOffsetCommitRequest, error: ErrorCode) -> Response {
    let topics = request.topics.iter().map(|topic| TxnOffsetCommitResponseTopic {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partitions: topic
            .partitions
            .iter()
            .map(|partition| TxnOffsetCommitResponsePartition {
                partition_index: partition.partition_index,
                error_code: error.code(),
            })
            .collect(),
    });
    Response::TxnOffsetCommit(TxnOffsetCommitResponse { topics: topics.collect(), ..Default::default() })
}

/// Builds a ConsumerGroupHeartbeat error response.
pub(crate) fn consumer_heartbeat_error(error: ErrorCode, message: Option<String>) -> Response {
    Response::ConsumerGroupHeartbeat(ConsumerGroupHeartbeatResponse {
        error_code: error.code(),
        error_message: message,
        ..Default::default()
    })
}

/// Builds a StreamsGroupHeartbeat error response.
pub(crate) fn streams_heartbeat_error(error: ErrorCode, error_message: Option<String>) -> Response {
    let error_code = error.code();
    let response = StreamsGroupHeartbeatResponse { error_code, error_message, ..Default::default() };
    Response::StreamsGroupHeartbeat(response, Vec::new())
}

/// Builds the ConsumerGroupDescribe entry for a group that cannot be described.
pub(crate) fn undescribed(
    group_id: String,
    error: ErrorCode,
    message: Option<String>,
) -> DescribedConsumerGroup {
    DescribedConsumerGroup {
        group_id,
        error_code: error.code(),
        error_message: message,
        ..Default::default()
    }
}

/// Builds the response that rejects the whole request with `error`.
pub(crate) fn error_response(request: &Request, api_version: i16, error: ErrorCode) -> Response {
    match request {
        Request::JoinGroup { .. } => join(PendingJoin { token: 0, api_version }, join_error("", error)),
        Request::SyncGroup(_) => sync_error(error),
        Request::Heartbeat(_) => heartbeat(error),
        Request::LeaveGroup(_) => leave_error(error),
        Request::OffsetCommit(request) => commit_error(request, error),
        Request::TxnOffsetCommit { request, .. } => txn_commit_error(request, error),
        Request::EndTransaction { .. } => Response::EndTransaction(error),
        Request::OffsetFetch { group, .. } => {
            Response::OffsetFetch(offset_fetch::group_error(group, error, api_version))
        }
        Request::OffsetDelete(_) => offset_delete_error(error),
        Request::DescribeGroups(groups) => Response::DescribeGroups(
            groups
                .iter()
                .map(|group| DescribedGroup {
                    group_id: group.clone(),
                    error_code: error.code(),
                    ..Default::default()
                })
                .collect(),
        ),
        Request::ListGroups(_) => {
            Response::ListGroups(ListGroupsResponse { error_code: error.code(), ..Default::default() })
        }
        Request::DeleteGroups(groups) => Response::DeleteGroups(
            groups
                .iter()
                .map(|group| DeletableGroupResult {
                    group_id: group.clone(),
                    error_code: error.code(),
                    ..Default::default()
                })
                .collect(),
        ),
    }
}

/// Turns a response into an error response after its records failed to be written.
pub(crate) fn into_write_error(response: Response, error: ErrorCode) -> Response {
    match response {
        Response::ConsumerGroupHeartbeat(_) => consumer_heartbeat_error(error, None),
        Response::Share(response) => Response::Share(response.into_write_error(error)),
        Response::StreamsGroupHeartbeat(..) => streams_heartbeat_error(error, None),
        Response::LeaveGroup(_) => leave_error(error),
        Response::OffsetDelete(_) => offset_delete_error(error),
        Response::OffsetCommit(mut response) => {
            for partition in response.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
                partition.error_code = error.code();
            }
            Response::OffsetCommit(response)
        }
        Response::TxnOffsetCommit(mut response) => {
            for partition in response.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
                partition.error_code = error.code();
            }
            Response::TxnOffsetCommit(response)
        }
        Response::EndTransaction(_) => Response::EndTransaction(error),
        Response::DeleteGroups(mut results) => {
            for result in &mut results {
                result.error_code = error.code();
            }
            Response::DeleteGroups(results)
        }
        Response::Heartbeat(_) => heartbeat(error),
        Response::SyncGroup(_) => sync_error(error),
        // The protocol name is not nullable in older versions.
        Response::JoinGroup(join) => Response::JoinGroup(JoinGroupResponse {
            protocol_name: Some(String::new()),
            ..join_error(&join.member_id, error)
        }),
        other => panic!("GROUPS-16 {other:?} does not wait for records"),
    }
}

/// Maps a log append error to a coordinator error that clients know how to retry (Kafka's
/// `CoordinatorOperationExceptionHelper`).
pub(crate) fn map_write_error(error: ErrorCode) -> ErrorCode {
    use ErrorCode::*;
    match error {
        NetworkException => CoordinatorLoadInProgress,
        UnknownTopicOrPartition | NotEnoughReplicas | RequestTimedOut => CoordinatorNotAvailable,
        NotLeaderOrFollower | KafkaStorageError => NotCoordinator,
        MessageTooLarge | RecordListTooLarge | InvalidFetchSize => UnknownServerError,
        other => other,
    }
}
