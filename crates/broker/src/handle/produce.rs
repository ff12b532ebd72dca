//! Produce (key 0): validates and appends records. With acks=1, or acks=all when this broker is the only ISR
//! member, the request completes on the network thread without waiting. A transaction's first records for a
//! partition wait for the transaction coordinator ([`verification`]).

mod refused;
mod whole;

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

use crate::handle::verification::{Question, Verdicts, asks};
use crate::metadata::topic_names;
use crate::partition::delayed_produce::DelayedProduce;
use crate::partition::{AppendRefusal, Appended, Partition};
use crate::reply::{Outcome, Refusal, Reply};
use crate::request::Call;
use refused::Refused;

/// The first version whose clients read zstd (KIP-110).
const ZSTD_FROM: i16 = 7;
/// The first version that names topics by id (KIP-516).
const IDS_FROM: i16 = 13;
/// With acks=0 there is no response, so closing the connection is the only way to signal an error.
const FAILED_WITHOUT_ACKS: Refusal = Refusal::Told("a produce request with acks=0 failed");
/// The client id under which Kafka's own admin client may write internal topics.
const ADMIN_CLIENT_ID: &str = "__admin_client";

pub(crate) fn handle(call: &Call<'_>) -> Result<Outcome, Refusal> {
    let request: ProduceRequestView<'_> = call.view()?;
    let count = request.topic_data.iter().map(|topic| 1 + topic.partition_data.len()).sum();
    call.afford(count, size_of::<PartitionProduceResponse>() + size_of::<DelayedProduce>())?;
    if let Some((error, text)) = whole::refusal(call, &request) {
        if request.acks == 0 {
            return Err(FAILED_WITHOUT_ACKS);
        }
        let responses = whole::refused(&request, error, text);
        return call.reply(&ProduceResponse { responses, ..Default::default() });
    }
    if let Some(transactional_id) = request.transactional_id
        && let Some(question) = question(call, &request, transactional_id)
    {
        return Ok(held_back(call, question));
    }
    appended(call, &request, &Verdicts::default())
}

/// Starts transaction verification (KIP-890). Returns the partitions to check with the coordinator before the
/// append, if any.
fn question(call: &Call<'_>, request: &ProduceRequestView<'_>, transactional_id: &str) -> Option<Question> {
    let support = Support::of_produce(call.version());
    if !asks(support, call.services()) {
        return None;
    }
    let mut question: Option<Question> = None;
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
            let question = question.get_or_insert_with(|| Question {
                producer: Producer {
                    transactional_id: transactional_id.to_owned(),
                    id: header.producer_id,
                    epoch: header.producer_epoch,
                },
                support,
                partitions: Vec::new(),
            });
            // Records from a different producer are not verified, so the append rejects them.
            if (question.producer.id, question.producer.epoch) == producer {
                question.partitions.push((TopicPartition::new(partition.topic(), data.index), guard));
            }
        }
    }
    question
}

/// Appends the records once the transaction coordinator has responded. Later requests on the connection wait,
/// which preserves their order.
fn held_back(call: &Call<'_>, question: Question) -> Outcome {
    let kept = call.keep();
    Outcome::Alone(Box::pin(async move {
        let call = kept.call();
        let verdicts = question.ask_for_produce(call.services()).await;
        // With acks=0 nothing is sent.
        appended(&call, &call.view()?, &verdicts)?.reply(Ok(Reply::default())).await
    }))
}

fn appended(
    call: &Call<'_>,
    request: &ProduceRequestView<'_>,
    verdicts: &Verdicts,
) -> Result<Outcome, Refusal> {
    let mut waits = Vec::new();
    let mut failed = false;
    let mut endpoints: Vec<NodeEndpoint> = Vec::new();
    let mut responses: Vec<TopicProduceResponse> = Vec::with_capacity(request.topic_data.len().min(1024));
    let replaced = whole::replaced(request);
    for (topic_at, topic) in request.topic_data.iter().enumerate() {
        let place = match replaced {
            Some(_) => whole::place_of(&mut responses, &topic),
            None => whole::new_place(&mut responses, &topic),
        };
        for (at, data) in topic.partition_data.iter().enumerate() {
            if replaced.as_ref().is_some_and(|replaced| replaced.contains(&(topic_at, at))) {
                continue;
            }
            let outcome = append(call, request, verdicts, &topic, data.index, data.records);
            let partitions = &mut responses[place].partition_responses;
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
                    waits.extend(DelayedProduce::of(appended, request.acks, (place, partitions.len())));
                    response
                }
                Err(refused) => {
                    failed = true;
                    refused.told(call, data.index, &topic, &mut endpoints)
                }
            });
        }
    }
    if request.acks == 0 {
        if failed {
            return Err(FAILED_WITHOUT_ACKS);
        }
        return Ok(Outcome::Silence);
    }
    let response = ProduceResponse { responses, node_endpoints: endpoints, ..Default::default() };
    if waits.is_empty() {
        return call.reply(&response);
    }
    let (to, timeout_ms) = (call.reply_to(), request.timeout_ms.max(0) as u64);
    let deadline = Instant::now() + Duration::from_millis(timeout_ms);
    Ok(Outcome::Later(Box::pin(async move {
        let mut response = response;
        for wait in waits {
            let (topic, partition) = wait.place;
            if let Err(error) = wait.done(deadline).await {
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
    verdicts: &Verdicts,
    topic: &TopicProduceDataView<'_>,
    index: i32,
    records: Option<&[u8]>,
) -> Result<(Arc<Partition>, Appended), Refused> {
    let partition = partition(call, topic, index);
    if !matches!(request.acks, -1..=1) {
        let unknown = [ErrorCode::UnknownTopicOrPartition, ErrorCode::UnknownTopicId];
        let unknown = partition.err().filter(|error| unknown.contains(error));
        return Err(Refused::before(unknown.unwrap_or(ErrorCode::InvalidRequiredAcks)));
    }
    let partition = partition.map_err(Refused::before)?;
    if topic_names::is_internal(partition.topic()) && call.head.client_id != Some(ADMIN_CLIENT_ID) {
        return Err(Refused::before(ErrorCode::InvalidTopicException));
    }
    let guard = verdicts.of(partition.topic(), index);
    let guard = guard.map_err(|(error, why)| Refused::unverified(error, why))?;
    let mut tools = call.thread.tools.borrow_mut();
    let records = records.unwrap_or_default();
    let traffic = partition.traffic();
    traffic.produce_requests.add(1);
    let now_ms = call.now_ms();
    let appended = partition.append_produced(records, request.acks, now_ms, &mut tools, guard, |batch| {
        if call.version() < ZSTD_FROM && batch.compression() == Some(Compression::Zstd) {
            return Err(AppendRefusal::Code(ErrorCode::UnsupportedCompressionType));
        }
        Ok(())
    });
    match appended {
        Ok(appended) => {
            traffic.messages_in.add((appended.next_offset - appended.base_offset).max(0) as u64);
            traffic.bytes_in.add(records.len() as u64);
            Ok((partition, appended))
        }
        Err(why) => Err(Refused::by(&partition, why)),
    }
}
