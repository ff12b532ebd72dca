//! Authorization of the data APIs: Produce, Fetch, ListOffsets, DeleteRecords, OffsetForLeaderEpoch and
//! DescribeProducers.

use ottla_protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use ottla_protocol::messages::describe_producers_response::{PartitionResponse, TopicResponse};
use ottla_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use ottla_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use ottla_protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderTopicResult,
};
use ottla_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use ottla_protocol::messages::{
    DeleteRecordsRequest, DeleteRecordsResponse, DescribeProducersRequest, DescribeProducersResponse,
    FetchRequest, FetchRequestView, FetchResponse, ListOffsetsRequest, ListOffsetsResponse,
    OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, ProduceRequest, ProduceRequestView,
    ProduceResponse,
};
use ottla_protocol::wire::View;

use super::{
    AuthorizationResult, Decision, GuardError, RequestContext, TOPIC_DENIED, TRANSACTIONAL_ID_DENIED,
    check_decoded, rewrite_and_filter, take_denied,
};
use crate::authorizer::{Access, Operation, Resource};

/// The offset of the low attributes byte in a record batch, which holds the transactional flag.
const ATTRIBUTES_AT: usize = 22;
const TRANSACTIONAL: u8 = 0x10;
/// The first version that names topics by id alone.
const BY_ID_FROM: i16 = 13;

pub(super) fn is_transactional(request: &ProduceRequestView<'_>) -> bool {
    // With other `acks`, the request is rejected, or has an import's commands instead of batches.
    matches!(request.acks, -1..=1)
        && request.topic_data.iter().flat_map(|topic| topic.partition_data.iter()).any(|partition| {
            let records = partition.records.unwrap_or_default();
            records.get(ATTRIBUTES_AT).is_some_and(|attributes| attributes & TRANSACTIONAL != 0)
        })
}

/// Authorizes a Produce request: requires WRITE on each topic and, for transactional batches, on the
/// transactional ID. The request is checked in place, and fully decoded only if something is denied.
pub(super) fn produce(
    context: RequestContext<'_>,
    access: &Access,
) -> Result<AuthorizationResult, GuardError> {
    let request = ProduceRequestView::view_front(context.body, context.version)?;
    let id = request.transactional_id;
    let can_use_transactional_id = !is_transactional(&request)
        || id.is_some_and(|id| access.authorize(Operation::Write, Resource::TransactionalId(id)));
    let topic_error = |name: &str, id| match can_use_transactional_id {
        true => context.topic_error(access, Operation::Write, name, context.id(BY_ID_FROM, id)),
        false => Some(TRANSACTIONAL_ID_DENIED),
    };
    if can_use_transactional_id
        && request.topic_data.iter().all(|topic| topic_error(topic.name, topic.topic_id).is_none())
    {
        return Ok(AuthorizationResult::Allowed);
    }
    check_decoded(context, access, |request: &mut ProduceRequest, _, _| {
        if request.acks == 0 {
            return Decision::Closed;
        }
        let denied = take_denied(&mut request.topic_data, |topic| topic_error(&topic.name, topic.topic_id));
        let denied = denied.into_iter().map(|(topic, error_code)| TopicProduceResponse {
            name: topic.name,
            topic_id: topic.topic_id,
            partition_responses: topic
                .partition_data
                .iter()
                .map(|partition| PartitionProduceResponse {
                    index: partition.index,
                    error_code,
                    base_offset: -1,
                    ..Default::default()
                })
                .collect(),
        });
        let denied: Vec<_> = denied.collect();
        if request.topic_data.is_empty() {
            return Decision::Deny(ProduceResponse { responses: denied, ..Default::default() });
        }
        rewrite_and_filter(move |response: &mut ProduceResponse| response.responses.extend(denied))
    })
}

/// The session epoch of a sessionless fetch. A fetch session keeps its partitions even after an ACL is
/// revoked, so only replicas with CLUSTER_ACTION may have one.
const NO_SESSION: i32 = -1;
const DEBUGGING_REPLICA_ID: i32 = -2;

pub(super) fn fetch(context: RequestContext<'_>, access: &Access) -> Result<AuthorizationResult, GuardError> {
    let request = FetchRequestView::view_front(context.body, context.version)?;
    let is_replica = request.replica_id.max(request.replica_state.replica_id) >= 0;
    if is_replica && access.authorize(Operation::ClusterAction, Resource::Cluster) {
        return Ok(AuthorizationResult::Allowed);
    }
    // A broker that repairs its replica has the ID of a debugging tool.
    let is_repair = request.replica_id.min(request.replica_state.replica_id) == DEBUGGING_REPLICA_ID;
    if is_repair && access.authorize_silently(Operation::ClusterAction, Resource::Cluster) {
        return Ok(AuthorizationResult::Allowed);
    }
    if request.session_epoch > 0 {
        // The session was not created here for this principal, so make the client fall back to a full fetch.
        let error_code = ottla_protocol::ErrorCode::FetchSessionIdNotFound.code();
        return super::encoded(&FetchResponse { error_code, ..Default::default() }, context.version)
            .map(AuthorizationResult::Denied);
    }
    check_decoded(context, access, |request: &mut FetchRequest, access, context| {
        (request.session_id, request.session_epoch) = (0, NO_SESSION);
        request.forgotten_topics_data.clear();
        let denied = take_denied(&mut request.topics, |topic| match is_replica {
            true => Some(TOPIC_DENIED),
            false => context.topic_error(
                access,
                Operation::Read,
                &topic.topic,
                context.id(BY_ID_FROM, topic.topic_id),
            ),
        });
        let denied: Vec<FetchableTopicResponse> = denied
            .into_iter()
            .map(|(topic, error_code)| FetchableTopicResponse {
                topic: topic.topic,
                topic_id: topic.topic_id,
                partitions: topic
                    .partitions
                    .iter()
                    .map(|partition| PartitionData {
                        partition_index: partition.partition,
                        error_code,
                        high_watermark: -1,
                        ..Default::default()
                    })
                    .collect(),
            })
            .collect();
        if denied.is_empty() {
            return Decision::Changed;
        }
        if request.topics.is_empty() {
            return Decision::Deny(FetchResponse { responses: denied, ..Default::default() });
        }
        rewrite_and_filter(move |response: &mut FetchResponse| response.responses.extend(denied))
    })
}

pub(super) fn list_offsets(
    request: &mut ListOffsetsRequest,
    access: &Access,
    _: RequestContext<'_>,
) -> Decision<ListOffsetsRequest> {
    let is_denied = |name: &str| !access.authorize(Operation::Describe, Resource::Topic(name));
    let denied: Vec<_> = request.topics.extract_if(.., |topic| is_denied(&topic.name)).collect();
    if denied.is_empty() {
        return Decision::Allow;
    }
    rewrite_and_filter(move |response: &mut ListOffsetsResponse| {
        response.topics.extend(denied.into_iter().map(|topic| {
            ListOffsetsTopicResponse {
                name: topic.name,
                partitions: topic
                    .partitions
                    .iter()
                    .map(|partition| ListOffsetsPartitionResponse {
                        partition_index: partition.partition_index,
                        error_code: TOPIC_DENIED,
                        ..Default::default()
                    })
                    .collect(),
            }
        }));
    })
}

pub(super) fn delete_records(
    request: &mut DeleteRecordsRequest,
    access: &Access,
    _: RequestContext<'_>,
) -> Decision<DeleteRecordsRequest> {
    let is_denied = |name: &str| !access.authorize(Operation::Delete, Resource::Topic(name));
    let denied: Vec<_> = request.topics.extract_if(.., |topic| is_denied(&topic.name)).collect();
    if denied.is_empty() {
        return Decision::Allow;
    }
    rewrite_and_filter(move |response: &mut DeleteRecordsResponse| {
        response.topics.extend(denied.into_iter().map(|topic| {
            DeleteRecordsTopicResult {
                name: topic.name,
                partitions: topic
                    .partitions
                    .iter()
                    .map(|partition| DeleteRecordsPartitionResult {
                        partition_index: partition.partition_index,
                        low_watermark: -1,
                        error_code: TOPIC_DENIED,
                    })
                    .collect(),
            }
        }));
    })
}

/// Requires CLUSTER_ACTION (followers), or DESCRIBE on each topic (clients).
pub(super) fn offset_for_leader_epoch(
    request: &mut OffsetForLeaderEpochRequest,
    access: &Access,
    _: RequestContext<'_>,
) -> Decision<OffsetForLeaderEpochRequest> {
    if access.authorize_silently(Operation::ClusterAction, Resource::Cluster) {
        return Decision::Allow;
    }
    let is_denied = |name: &str| !access.authorize(Operation::Describe, Resource::Topic(name));
    let denied: Vec<_> = request.topics.extract_if(.., |topic| is_denied(&topic.topic)).collect();
    if denied.is_empty() {
        return Decision::Allow;
    }
    rewrite_and_filter(move |response: &mut OffsetForLeaderEpochResponse| {
        response.topics.extend(denied.into_iter().map(|topic| {
            OffsetForLeaderTopicResult {
                topic: topic.topic,
                partitions: topic
                    .partitions
                    .iter()
                    .map(|partition| EpochEndOffset {
                        partition: partition.partition,
                        error_code: TOPIC_DENIED,
                        ..Default::default()
                    })
                    .collect(),
            }
        }));
    })
}

pub(super) fn describe_producers(
    request: &mut DescribeProducersRequest,
    access: &Access,
    _: RequestContext<'_>,
) -> Decision<DescribeProducersRequest> {
    let is_denied = |name: &str| !access.authorize(Operation::Read, Resource::Topic(name));
    let denied: Vec<_> = request.topics.extract_if(.., |topic| is_denied(&topic.name)).collect();
    if denied.is_empty() {
        return Decision::Allow;
    }
    rewrite_and_filter(move |response: &mut DescribeProducersResponse| {
        response.topics.extend(denied.into_iter().map(|topic| {
            TopicResponse {
                name: topic.name,
                partitions: topic
                    .partition_indexes
                    .iter()
                    .map(|index| PartitionResponse {
                        partition_index: *index,
                        error_code: TOPIC_DENIED,
                        error_message: super::default_message(TOPIC_DENIED),
                        ..Default::default()
                    })
                    .collect(),
            }
        }));
    })
}
