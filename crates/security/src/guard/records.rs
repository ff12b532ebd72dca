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

use super::{Asked, GuardError, ID_DENIED, Left, TOPIC_DENIED, Verdict, part, take_refused, typed};
use crate::authorizer::{Access, Operation, Resource};

/// The offset of the low attributes byte in a record batch, which holds the transactional flag.
const ATTRIBUTES_AT: usize = 22;
const TRANSACTIONAL: u8 = 0x10;
/// The first version that names topics by id alone.
const BY_ID_FROM: i16 = 13;

pub(super) fn is_transactional(request: &ProduceRequestView<'_>) -> bool {
    request.topic_data.iter().flat_map(|topic| topic.partition_data.iter()).any(|partition| {
        let records = partition.records.unwrap_or_default();
        records.get(ATTRIBUTES_AT).is_some_and(|attributes| attributes & TRANSACTIONAL != 0)
    })
}

/// Requires WRITE on each topic and, for transactional batches, on the transactional ID. The request is
/// checked in place, and fully decoded only if something is denied.
pub(super) fn produce(asked: Asked<'_>, access: &Access) -> Result<Verdict, GuardError> {
    let request = ProduceRequestView::view_front(asked.body, asked.version)?;
    let id = request.transactional_id;
    let owns_id = !is_transactional(&request)
        || id.is_some_and(|id| access.may(Operation::Write, Resource::TransactionalId(id)));
    let refusal = |name: &str, id| match owns_id {
        true => asked.refusal(access, Operation::Write, name, asked.id(BY_ID_FROM, id)),
        false => Some(ID_DENIED),
    };
    if owns_id && request.topic_data.iter().all(|topic| refusal(topic.name, topic.topic_id).is_none()) {
        return Ok(Verdict::Allowed);
    }
    typed(asked, access, |request: &mut ProduceRequest, _, _| {
        if request.acks == 0 {
            return Left::Closed;
        }
        let denied = take_refused(&mut request.topic_data, |topic| refusal(&topic.name, topic.topic_id));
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
            return Left::Nothing(ProduceResponse { responses: denied, ..Default::default() });
        }
        part(move |answer: &mut ProduceResponse| answer.responses.extend(denied))
    })
}

/// The session epoch of a sessionless fetch. A fetch session keeps its partitions even after an ACL is
/// revoked, so only replicas with CLUSTER_ACTION may have one.
const NO_SESSION: i32 = -1;

pub(super) fn fetch(asked: Asked<'_>, access: &Access) -> Result<Verdict, GuardError> {
    let request = FetchRequestView::view_front(asked.body, asked.version)?;
    let is_replica = request.replica_id.max(request.replica_state.replica_id) >= 0;
    if is_replica && access.may(Operation::ClusterAction, Resource::Cluster) {
        return Ok(Verdict::Allowed);
    }
    if request.session_epoch > 0 {
        // The session was not created here for this principal, so make the client fall back to a full fetch.
        let error_code = ottla_protocol::ErrorCode::FetchSessionIdNotFound.code();
        return super::encoded(&FetchResponse { error_code, ..Default::default() }, asked.version)
            .map(Verdict::Denied);
    }
    typed(asked, access, |request: &mut FetchRequest, access, asked| {
        (request.session_id, request.session_epoch) = (0, NO_SESSION);
        request.forgotten_topics_data.clear();
        let denied = take_refused(&mut request.topics, |topic| match is_replica {
            true => Some(TOPIC_DENIED),
            false => {
                asked.refusal(access, Operation::Read, &topic.topic, asked.id(BY_ID_FROM, topic.topic_id))
            }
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
            return Left::Changed;
        }
        if request.topics.is_empty() {
            return Left::Nothing(FetchResponse { responses: denied, ..Default::default() });
        }
        part(move |answer: &mut FetchResponse| answer.responses.extend(denied))
    })
}

pub(super) fn list_offsets(
    request: &mut ListOffsetsRequest,
    access: &Access,
    _: Asked<'_>,
) -> Left<ListOffsetsRequest> {
    let is_denied = |name: &str| !access.may(Operation::Describe, Resource::Topic(name));
    let denied: Vec<_> = request.topics.extract_if(.., |topic| is_denied(&topic.name)).collect();
    if denied.is_empty() {
        return Left::Whole;
    }
    part(move |answer: &mut ListOffsetsResponse| {
        answer.topics.extend(denied.into_iter().map(|topic| {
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
    _: Asked<'_>,
) -> Left<DeleteRecordsRequest> {
    let is_denied = |name: &str| !access.may(Operation::Delete, Resource::Topic(name));
    let denied: Vec<_> = request.topics.extract_if(.., |topic| is_denied(&topic.name)).collect();
    if denied.is_empty() {
        return Left::Whole;
    }
    part(move |answer: &mut DeleteRecordsResponse| {
        answer.topics.extend(denied.into_iter().map(|topic| {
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
    _: Asked<'_>,
) -> Left<OffsetForLeaderEpochRequest> {
    if access.sees(Operation::ClusterAction, Resource::Cluster) {
        return Left::Whole;
    }
    let is_denied = |name: &str| !access.may(Operation::Describe, Resource::Topic(name));
    let denied: Vec<_> = request.topics.extract_if(.., |topic| is_denied(&topic.topic)).collect();
    if denied.is_empty() {
        return Left::Whole;
    }
    part(move |answer: &mut OffsetForLeaderEpochResponse| {
        answer.topics.extend(denied.into_iter().map(|topic| {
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
    _: Asked<'_>,
) -> Left<DescribeProducersRequest> {
    let is_denied = |name: &str| !access.may(Operation::Read, Resource::Topic(name));
    let denied: Vec<_> = request.topics.extract_if(.., |topic| is_denied(&topic.name)).collect();
    if denied.is_empty() {
        return Left::Whole;
    }
    part(move |answer: &mut DescribeProducersResponse| {
        answer.topics.extend(denied.into_iter().map(|topic| {
            TopicResponse {
                name: topic.name,
                partitions: topic
                    .partition_indexes
                    .iter()
                    .map(|index| PartitionResponse {
                        partition_index: *index,
                        error_code: TOPIC_DENIED,
                        error_message: super::sentence(TOPIC_DENIED),
                        ..Default::default()
                    })
                    .collect(),
            }
        }));
    })
}
