//! Produce (key 0): validates and appends records. With acks=1, or acks=all when this broker is the only ISR
//! member, the request completes on the network thread without waiting. A transaction's first records for a
//! partition wait for the transaction coordinator ([`verification`]).

mod partition_error;
mod request_checks;

use std::sync::Arc;
use std::time::Duration;

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::produce_request::TopicProduceDataView;
use ottla_protocol::messages::produce_response::{
    NodeEndpoint, PartitionProduceResponse, TopicProduceResponse,
};
use ottla_protocol::messages::{ProduceRequestView, ProduceResponse};
use ottla_records::{BatchHeader, Compression};
use ottla_transactions::{Producer, Support, TopicPartition};
use tokio::time::Instant;

use crate::handle::verification::{Verification, VerificationResults, needs_verification};
use crate::metadata::topic_names;
use crate::partition::delayed_produce::DelayedProduce;
use crate::partition::{AppendRejection, Appended, Partition};
use crate::reply::{CloseReason, Outcome, Reply};
use crate::request::Call;
use partition_error::PartitionError;

/// The first version whose clients read zstd (KIP-110).
const ZSTD_FROM: i16 = 7;
/// The first version that names topics by id (KIP-516).
const IDS_FROM: i16 = 13;
/// With acks=0 there is no response, so closing the connection is the only way to signal an error.
const FAILED_WITHOUT_ACKS: CloseReason = CloseReason::Other("a produce request with acks=0 failed");
/// The client id under which Kafka's own admin client may write internal topics.
const ADMIN_CLIENT_ID: &str = "__admin_client";

pub(crate) fn handle(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: ProduceRequestView<'_> = call.view()?;
    let count = request.topic_data.iter().map(|topic| 1 + topic.partition_data.len()).sum();
    call.check_response_size(count, size_of::<PartitionProduceResponse>() + size_of::<DelayedProduce>())?;
    if let Some((error, text)) = request_checks::request_error(call, &request) {
        if request.acks == 0 {
            return Err(FAILED_WITHOUT_ACKS);
        }
        let responses = request_checks::error_responses(&request, error, text);
        return call.reply(&ProduceResponse { responses, ..Default::default() });
    }
    if let Some(transactional_id) = request.transactional_id
        && let Some(verification) = begin_verification(call, &request, transactional_id)
    {
        return Ok(append_after_verification(call, verification));
    }
    append_all(call, &request, &VerificationResults::default())
}

/// Starts transaction verification (KIP-890). Returns the partitions to check with the coordinator before the
/// append, if any.
fn begin_verification(
    call: &Call<'_>,
    request: &ProduceRequestView<'_>,
    transactional_id: &str,
) -> Option<Verification> {
    let support = Support::of_produce(call.version());
    if !needs_verification(support, call.services()) {
        return None;
    }
    let mut verification: Option<Verification> = None;
    for topic in request.topic_data {
        for data in topic.partition_data {
            // The append reports malformed batches.
            let Ok(header) = BatchHeader::parse(data.records.unwrap_or_default()) else { continue };
            if !header.is_transactional() || !header.has_producer_id() {
                continue;
            }
            let Ok(partition) = partition(call, &topic, data.index) else { continue };
            let producer = (header.producer_id, header.producer_epoch);
            let begun = partition.begin_verification(producer, header.base_sequence, support.joins());
            let Ok(Some(guard)) = begun else { continue };
            let verification = verification.get_or_insert_with(|| Verification {
                producer: Producer {
                    transactional_id: transactional_id.to_owned(),
                    id: header.producer_id,
                    epoch: header.producer_epoch,
                },
                support,
                partitions: Vec::new(),
            });
            // Records from a different producer are not verified, so the append rejects them.
            if (verification.producer.id, verification.producer.epoch) == producer {
                verification.partitions.push((TopicPartition::new(partition.topic(), data.index), guard));
            }
        }
    }
    verification
}

/// Appends the records once the transaction coordinator has responded. Later requests on the connection wait,
/// which preserves their order.
fn append_after_verification(call: &Call<'_>, verification: Verification) -> Outcome {
    let owned = call.to_owned_call();
    Outcome::Exclusive(Box::pin(async move {
        let call = owned.call();
        let results = verification.verify_for_produce(call.services()).await;
        // With acks=0 nothing is sent.
        append_all(&call, &call.view()?, &results)?.reply(Ok(Reply::default())).await
    }))
}

fn append_all(
    call: &Call<'_>,
    request: &ProduceRequestView<'_>,
    results: &VerificationResults,
) -> Result<Outcome, CloseReason> {
    let mut delayed_produces = Vec::new();
    let mut failed = false;
    let mut endpoints: Vec<NodeEndpoint> = Vec::new();
    let mut responses: Vec<TopicProduceResponse> = Vec::with_capacity(request.topic_data.len().min(1024));
    let overridden = request_checks::overridden(request);
    for (topic_at, topic) in request.topic_data.iter().enumerate() {
        let position = match overridden {
            Some(_) => request_checks::topic_index(&mut responses, &topic),
            None => request_checks::push_topic(&mut responses, &topic),
        };
        for (at, data) in topic.partition_data.iter().enumerate() {
            if overridden.as_ref().is_some_and(|overridden| overridden.contains(&(topic_at, at))) {
                continue;
            }
            let outcome = append(call, request, results, &topic, data.index, data.records);
            let partitions = &mut responses[position].partition_responses;
            partitions.push(match outcome {
                Ok(appended) => {
                    let done = &appended.1;
                    let response = PartitionProduceResponse {
                        index: data.index,
                        base_offset: done.base_offset,
                        log_append_time_ms: done.log_append_time_ms,
                        log_start_offset: done.log_start_offset,
                        ..Default::default()
                    };
                    delayed_produces.extend(DelayedProduce::new(
                        appended,
                        request.acks,
                        (position, partitions.len()),
                    ));
                    response
                }
                Err(partition_error) => {
                    failed = true;
                    partition_error.into_response(call, data.index, &topic, &mut endpoints)
                }
            });
        }
    }
    if request.acks == 0 {
        if failed {
            return Err(FAILED_WITHOUT_ACKS);
        }
        return Ok(Outcome::NoResponse);
    }
    let response = ProduceResponse { responses, node_endpoints: endpoints, ..Default::default() };
    if delayed_produces.is_empty() {
        return call.reply(&response);
    }
    let (to, timeout_ms) = (call.reply_to(), request.timeout_ms.max(0) as u64);
    let deadline = Instant::now() + Duration::from_millis(timeout_ms);
    Ok(Outcome::Delayed(Box::pin(async move {
        let mut response = response;
        for delayed in delayed_produces {
            let (topic, partition) = delayed.position;
            if let Err(error) = delayed.wait(deadline).await {
                // As in Kafka, the response keeps the offsets, because the records are in the log.
                response.responses[topic].partition_responses[partition].error_code = error.code();
            }
        }
        to.with(&response)
    })))
}

fn partition(
    call: &Call<'_>,
    topic: &TopicProduceDataView<'_>,
    index: i32,
) -> Result<Arc<Partition>, ErrorCode> {
    if call.version() >= IDS_FROM {
        call.services().replicas.by_id(topic.topic_id, index)
    } else {
        call.services().replicas.by_name(topic.name, index)
    }
}

fn append(
    call: &Call<'_>,
    request: &ProduceRequestView<'_>,
    results: &VerificationResults,
    topic: &TopicProduceDataView<'_>,
    index: i32,
    records: Option<&[u8]>,
) -> Result<(Arc<Partition>, Appended), PartitionError> {
    let partition = partition(call, topic, index);
    if !matches!(request.acks, -1..=1) {
        let unknown = [ErrorCode::UnknownTopicOrPartition, ErrorCode::UnknownTopicId];
        let unknown = partition.err().filter(|error| unknown.contains(error));
        return Err(PartitionError::before_append(unknown.unwrap_or(ErrorCode::InvalidRequiredAcks)));
    }
    let partition = partition.map_err(PartitionError::before_append)?;
    if topic_names::is_internal(partition.topic()) && call.head.client_id != Some(ADMIN_CLIENT_ID) {
        return Err(PartitionError::before_append(ErrorCode::InvalidTopicException));
    }
    let guard = results.of(partition.topic(), index);
    let guard = guard.map_err(|(error, reason)| PartitionError::unverified(error, reason))?;
    let mut compression_buffers = call.thread.compression_buffers.borrow_mut();
    let records = records.unwrap_or_default();
    let traffic = partition.traffic();
    traffic.produce_requests.add(1);
    let now_ms = call.now_ms();
    let appended =
        partition.append_produced(records, request.acks, now_ms, &mut compression_buffers, guard, |batch| {
            if call.version() < ZSTD_FROM && batch.compression() == Some(Compression::Zstd) {
                return Err(AppendRejection::Code(ErrorCode::UnsupportedCompressionType));
            }
            Ok(())
        });
    match appended {
        Ok(appended) => {
            traffic.messages_in.add((appended.next_offset - appended.base_offset).max(0) as u64);
            traffic.bytes_in.add(records.len() as u64);
            Ok((partition, appended))
        }
        Err(reason) => Err(PartitionError::from_append(&partition, reason)),
    }
}
