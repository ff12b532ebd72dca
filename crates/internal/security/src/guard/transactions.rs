//! Authorization of InitProducerId and the transaction APIs.

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult,
};
use ottla_protocol::messages::describe_transactions_response::TransactionState;
use ottla_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use ottla_protocol::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use ottla_protocol::messages::{
    AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse,
    DescribeTransactionsRequest, DescribeTransactionsResponse, EndTxnRequest, EndTxnResponse,
    InitProducerIdRequest, InitProducerIdResponse, ListTransactionsRequest, ListTransactionsResponse,
    TxnOffsetCommitRequest, TxnOffsetCommitResponse, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};

use super::{
    CLUSTER_DENIED, Decision, GROUP_DENIED, RequestContext, TOPIC_DENIED, TRANSACTIONAL_ID_DENIED,
    filter_response, rewrite_and_filter, take_denied,
};
use crate::authorizer::{Access, Operation, Resource};

fn can_write_transactional_id(access: &Access, id: &str) -> bool {
    access.authorize(Operation::Write, Resource::TransactionalId(id))
}

pub(super) fn init_producer_id(
    request: &mut InitProducerIdRequest,
    access: &Access,
    _: RequestContext<'_>,
) -> Decision<InitProducerIdRequest> {
    let error_result = |error_code| {
        Decision::Deny(InitProducerIdResponse {
            error_code,
            producer_id: -1,
            producer_epoch: -1,
            ..Default::default()
        })
    };
    let Some(id) = &request.transactional_id else {
        // WRITE on any topic is enough for an idempotent producer.
        let is_authorized = access.authorize_any_topic(Operation::Write)
            || access.authorize(Operation::IdempotentWrite, Resource::Cluster);
        return if is_authorized { Decision::Allow } else { error_result(CLUSTER_DENIED) };
    };
    let is_allowed = can_write_transactional_id(access, id)
        && (!request.enable2_pc
            || access.authorize(Operation::TwoPhaseCommit, Resource::TransactionalId(id)));
    if is_allowed { Decision::Allow } else { error_result(TRANSACTIONAL_ID_DENIED) }
}

/// The first version of AddPartitionsToTxn that only brokers send.
const BROKER_ONLY_FROM: i16 = 4;

pub(super) fn add_partitions(
    request: &mut AddPartitionsToTxnRequest,
    access: &Access,
    context: RequestContext<'_>,
) -> Decision<AddPartitionsToTxnRequest> {
    if context.version >= BROKER_ONLY_FROM {
        if access.authorize(Operation::ClusterAction, Resource::Cluster) {
            return Decision::Allow;
        }
        return Decision::Deny(AddPartitionsToTxnResponse {
            error_code: CLUSTER_DENIED,
            ..Default::default()
        });
    }
    let can_use_transactional_id = can_write_transactional_id(access, &request.v3_and_below_transactional_id);
    let is_internal =
        |name: &str| matches!(name, "__consumer_offsets" | "__transaction_state" | "__share_group_state");
    let can_write =
        |name: &str| !is_internal(name) && access.authorize(Operation::Write, Resource::Topic(name));
    let codes: Vec<i16> = request
        .v3_and_below_topics
        .iter()
        .map(|topic| match can_use_transactional_id {
            false => TRANSACTIONAL_ID_DENIED,
            true if can_write(&topic.name) => 0,
            true => TOPIC_DENIED,
        })
        .collect();
    if can_use_transactional_id && codes.iter().all(|code| *code == 0) {
        return Decision::Allow;
    }
    // The request is atomic: authorized partitions fail too, with OPERATION_NOT_ATTEMPTED.
    let results = request.v3_and_below_topics.drain(..).zip(codes).map(|(topic, code)| {
        let partition_error_code = if code == 0 { ErrorCode::OperationNotAttempted.code() } else { code };
        let partition =
            |index: &i32| AddPartitionsToTxnPartitionResult { partition_index: *index, partition_error_code };
        let results_by_partition = topic.partitions.iter().map(partition).collect();
        AddPartitionsToTxnTopicResult { name: topic.name, results_by_partition }
    });
    let results_by_topic_v3_and_below = results.collect();
    Decision::Deny(AddPartitionsToTxnResponse { results_by_topic_v3_and_below, ..Default::default() })
}

pub(super) fn add_offsets(
    request: &mut AddOffsetsToTxnRequest,
    access: &Access,
    _: RequestContext<'_>,
) -> Decision<AddOffsetsToTxnRequest> {
    let error_code = if !can_write_transactional_id(access, &request.transactional_id) {
        TRANSACTIONAL_ID_DENIED
    } else if !access.authorize(Operation::Read, Resource::Group(&request.group_id)) {
        GROUP_DENIED
    } else {
        return Decision::Allow;
    };
    Decision::Deny(AddOffsetsToTxnResponse { error_code, ..Default::default() })
}

pub(super) fn end(
    request: &mut EndTxnRequest,
    access: &Access,
    _: RequestContext<'_>,
) -> Decision<EndTxnRequest> {
    if can_write_transactional_id(access, &request.transactional_id) {
        return Decision::Allow;
    }
    Decision::Deny(EndTxnResponse { error_code: TRANSACTIONAL_ID_DENIED, ..Default::default() })
}

pub(super) fn write_markers(
    request: &mut WriteTxnMarkersRequest,
    access: &Access,
    _: RequestContext<'_>,
) -> Decision<WriteTxnMarkersRequest> {
    let is_authorized = access.authorize_silently(Operation::Alter, Resource::Cluster)
        || access.authorize(Operation::ClusterAction, Resource::Cluster);
    if is_authorized {
        return Decision::Allow;
    }
    let partition = |index: &i32| WritableTxnMarkerPartitionResult {
        partition_index: *index,
        error_code: CLUSTER_DENIED,
    };
    let markers = request.markers.drain(..).map(|marker| WritableTxnMarkerResult {
        producer_id: marker.producer_id,
        topics: marker
            .topics
            .into_iter()
            .map(|topic| WritableTxnMarkerTopicResult {
                name: topic.name,
                partitions: topic.partition_indexes.iter().map(partition).collect(),
            })
            .collect(),
    });
    Decision::Deny(WriteTxnMarkersResponse { markers: markers.collect() })
}

/// The first version of TxnOffsetCommit that names topics by id.
const BY_ID_FROM: i16 = 6;

pub(super) fn commit_offsets(
    request: &mut TxnOffsetCommitRequest,
    access: &Access,
    context: RequestContext<'_>,
) -> Decision<TxnOffsetCommitRequest> {
    let request_error = if !can_write_transactional_id(access, &request.transactional_id) {
        Some(TRANSACTIONAL_ID_DENIED)
    } else if !access.authorize(Operation::Read, Resource::Group(&request.group_id)) {
        Some(GROUP_DENIED)
    } else {
        None
    };
    let denied = take_denied(&mut request.topics, |topic| {
        let id = context.id(BY_ID_FROM, topic.topic_id);
        request_error.or_else(|| context.topic_error(access, Operation::Read, &topic.name, id))
    });
    if request_error.is_none() && denied.is_empty() {
        return Decision::Allow;
    }
    let denied = denied.into_iter().map(|(topic, error_code)| TxnOffsetCommitResponseTopic {
        name: topic.name,
        topic_id: topic.topic_id,
        partitions: topic
            .partitions
            .iter()
            .map(|partition| TxnOffsetCommitResponsePartition {
                partition_index: partition.partition_index,
                error_code,
            })
            .collect(),
    });
    if request.topics.is_empty() {
        return Decision::Deny(TxnOffsetCommitResponse { topics: denied.collect(), ..Default::default() });
    }
    rewrite_and_filter(move |response: &mut TxnOffsetCommitResponse| response.topics.extend(denied))
}

pub(super) fn describe(
    request: &mut DescribeTransactionsRequest,
    access: &Access,
    _: RequestContext<'_>,
) -> Decision<DescribeTransactionsRequest> {
    let is_denied = |id: &mut String| !access.authorize(Operation::Describe, Resource::TransactionalId(id));
    let denied = request.transactional_ids.extract_if(.., is_denied).map(|transactional_id| {
        TransactionState { error_code: TRANSACTIONAL_ID_DENIED, transactional_id, ..Default::default() }
    });
    let (denied, access) = (denied.collect::<Vec<_>>(), access.clone());
    let none_denied = denied.is_empty();
    let filter = move |response: &mut DescribeTransactionsResponse| {
        for state in &mut response.transaction_states {
            state.topics.retain(|topic| {
                access.authorize_silently(Operation::Describe, Resource::Topic(&topic.topic))
            });
        }
        response.transaction_states.extend(denied);
    };
    if none_denied { filter_response(filter) } else { rewrite_and_filter(filter) }
}

pub(super) fn list(
    _: &mut ListTransactionsRequest,
    access: &Access,
    _: RequestContext<'_>,
) -> Decision<ListTransactionsRequest> {
    let access = access.clone();
    filter_response(move |response: &mut ListTransactionsResponse| {
        let can_describe =
            |id: &str| access.authorize_silently(Operation::Describe, Resource::TransactionalId(id));
        response.transaction_states.retain(|state| can_describe(&state.transactional_id));
    })
}
