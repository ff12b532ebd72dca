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
    Asked, CLUSTER_DENIED, GROUP_DENIED, ID_DENIED, Left, TOPIC_DENIED, part, take_refused, watched,
};
use crate::authorizer::{Access, Operation, Resource};

fn writes(access: &Access, id: &str) -> bool {
    access.may(Operation::Write, Resource::TransactionalId(id))
}

pub(super) fn init_producer_id(
    request: &mut InitProducerIdRequest,
    access: &Access,
    _: Asked<'_>,
) -> Left<InitProducerIdRequest> {
    let refused = |error_code| {
        Left::Nothing(InitProducerIdResponse {
            error_code,
            producer_id: -1,
            producer_epoch: -1,
            ..Default::default()
        })
    };
    let Some(id) = &request.transactional_id else {
        // WRITE on any topic is enough for an idempotent producer.
        let may = access.may_on_some_topic(Operation::Write)
            || access.may(Operation::IdempotentWrite, Resource::Cluster);
        return if may { Left::Whole } else { refused(CLUSTER_DENIED) };
    };
    let both = writes(access, id)
        && (!request.enable2_pc || access.may(Operation::TwoPhaseCommit, Resource::TransactionalId(id)));
    if both { Left::Whole } else { refused(ID_DENIED) }
}

/// The first version of AddPartitionsToTxn that only brokers send.
const OF_BROKERS: i16 = 4;

pub(super) fn add_partitions(
    request: &mut AddPartitionsToTxnRequest,
    access: &Access,
    asked: Asked<'_>,
) -> Left<AddPartitionsToTxnRequest> {
    if asked.version >= OF_BROKERS {
        if access.may(Operation::ClusterAction, Resource::Cluster) {
            return Left::Whole;
        }
        return Left::Nothing(AddPartitionsToTxnResponse {
            error_code: CLUSTER_DENIED,
            ..Default::default()
        });
    }
    let owns_id = writes(access, &request.v3_and_below_transactional_id);
    let is_internal =
        |name: &str| matches!(name, "__consumer_offsets" | "__transaction_state" | "__share_group_state");
    let may = |name: &str| !is_internal(name) && access.may(Operation::Write, Resource::Topic(name));
    let codes: Vec<i16> = request
        .v3_and_below_topics
        .iter()
        .map(|topic| match owns_id {
            false => ID_DENIED,
            true if may(&topic.name) => 0,
            true => TOPIC_DENIED,
        })
        .collect();
    if owns_id && codes.iter().all(|code| *code == 0) {
        return Left::Whole;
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
    Left::Nothing(AddPartitionsToTxnResponse { results_by_topic_v3_and_below, ..Default::default() })
}

pub(super) fn add_offsets(
    request: &mut AddOffsetsToTxnRequest,
    access: &Access,
    _: Asked<'_>,
) -> Left<AddOffsetsToTxnRequest> {
    let error_code = if !writes(access, &request.transactional_id) {
        ID_DENIED
    } else if !access.may(Operation::Read, Resource::Group(&request.group_id)) {
        GROUP_DENIED
    } else {
        return Left::Whole;
    };
    Left::Nothing(AddOffsetsToTxnResponse { error_code, ..Default::default() })
}

pub(super) fn end(request: &mut EndTxnRequest, access: &Access, _: Asked<'_>) -> Left<EndTxnRequest> {
    if writes(access, &request.transactional_id) {
        return Left::Whole;
    }
    Left::Nothing(EndTxnResponse { error_code: ID_DENIED, ..Default::default() })
}

pub(super) fn write_markers(
    request: &mut WriteTxnMarkersRequest,
    access: &Access,
    _: Asked<'_>,
) -> Left<WriteTxnMarkersRequest> {
    let may = access.sees(Operation::Alter, Resource::Cluster)
        || access.may(Operation::ClusterAction, Resource::Cluster);
    if may {
        return Left::Whole;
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
    Left::Nothing(WriteTxnMarkersResponse { markers: markers.collect() })
}

/// The first version of TxnOffsetCommit that names topics by id.
const BY_ID_FROM: i16 = 6;

pub(super) fn commit_offsets(
    request: &mut TxnOffsetCommitRequest,
    access: &Access,
    asked: Asked<'_>,
) -> Left<TxnOffsetCommitRequest> {
    let whole = if !writes(access, &request.transactional_id) {
        Some(ID_DENIED)
    } else if !access.may(Operation::Read, Resource::Group(&request.group_id)) {
        Some(GROUP_DENIED)
    } else {
        None
    };
    let denied = take_refused(&mut request.topics, |topic| {
        let id = asked.id(BY_ID_FROM, topic.topic_id);
        whole.or_else(|| asked.refusal(access, Operation::Read, &topic.name, id))
    });
    if whole.is_none() && denied.is_empty() {
        return Left::Whole;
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
        return Left::Nothing(TxnOffsetCommitResponse { topics: denied.collect(), ..Default::default() });
    }
    part(move |answer: &mut TxnOffsetCommitResponse| answer.topics.extend(denied))
}

pub(super) fn describe(
    request: &mut DescribeTransactionsRequest,
    access: &Access,
    _: Asked<'_>,
) -> Left<DescribeTransactionsRequest> {
    let is_denied = |id: &mut String| !access.may(Operation::Describe, Resource::TransactionalId(id));
    let denied = request.transactional_ids.extract_if(.., is_denied).map(|transactional_id| {
        TransactionState { error_code: ID_DENIED, transactional_id, ..Default::default() }
    });
    let (denied, access) = (denied.collect::<Vec<_>>(), access.clone());
    let is_whole = denied.is_empty();
    let complete = move |answer: &mut DescribeTransactionsResponse| {
        for state in &mut answer.transaction_states {
            state.topics.retain(|topic| access.sees(Operation::Describe, Resource::Topic(&topic.topic)));
        }
        answer.transaction_states.extend(denied);
    };
    if is_whole { watched(complete) } else { part(complete) }
}

pub(super) fn list(
    _: &mut ListTransactionsRequest,
    access: &Access,
    _: Asked<'_>,
) -> Left<ListTransactionsRequest> {
    let access = access.clone();
    watched(move |answer: &mut ListTransactionsResponse| {
        let sees = |id: &str| access.sees(Operation::Describe, Resource::TransactionalId(id));
        answer.transaction_states.retain(|state| sees(&state.transactional_id));
    })
}
