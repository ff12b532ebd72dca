//! Produce (key 0): validates and appends records. With acks=1 under the leader's lease, or when this broker is the only ISR
//! member, the request completes on the network thread without waiting. A transaction's first records for a
//! partition wait for the transaction coordinator ([`verification`]). Records for a slow disk, and those that roll a
//! segment, wait in their log directory's queue. ACLs have been checked before, in `dispatch::authorization`.

mod conditional;
mod failed_batches;
mod import;
mod partition_error;
mod request_checks;
mod schema_check;
mod storage_limit;

use std::sync::Arc;
use std::time::Duration;

use crate::event_loop;
use ottla_metrics::usage::Usage;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::produce_request::TopicProduceDataView;
use ottla_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use ottla_protocol::messages::{ProduceRequestView, ProduceResponse};
use ottla_records::{BatchHeader, Compression};
use ottla_transactions::{Producer, Support, TopicPartition};
use tokio::sync::oneshot;
use tokio::time::Instant;
use uuid::Uuid;

use crate::coordinator::{InterBrokerChannel, LeadershipCheck};
use crate::handle::verification::{Verification, VerificationResults, needs_verification};
use crate::metadata::topic_names;
use crate::partition::delayed_produce::DelayedProduce;
use crate::partition::{AppendRejection, Appended, Partition, QueuedAppend, with_compression_buffers};
use crate::reply::{CloseReason, Outcome, Reply};
use crate::request::Call;
use crate::storage::nonblocking::Retry;
pub(crate) use conditional::check_conditions;
use failed_batches::Sent;
pub(crate) use failed_batches::remember_unknown_topics;
use partition_error::PartitionError;

/// The first version whose clients read zstd (KIP-110).
const ZSTD_FROM: i16 = 7;
/// The first version that names topics by id (KIP-516).
const IDS_FROM: i16 = 13;
/// With acks=0 there is no response, so closing the connection is the only way to signal an error.
const FAILED_WITHOUT_ACKS: CloseReason = CloseReason::Other("a produce request with acks=0 failed");
const STOPPING: CloseReason = CloseReason::Other("the broker is shutting down");
/// The client id under which Kafka's own admin client may write internal topics.
const ADMIN_CLIENT_ID: &str = "__admin_client";

/// The shortest time for which an append waits for a stuck disk. The request's timeout is meant for replication, and may
/// be zero.
const MIN_DISK_TIMEOUT: Duration = Duration::from_secs(10);

/// The state of one partition's records after the network thread has tried to append them.
enum Attempted {
    Appended(Appended),
    Queued(QueuedAppend),
    /// The records wait for the schema registry first.
    Unvalidated(QueuedAppend),
}

/// A Produce response while it is built.
#[derive(Default)]
struct Results {
    response: ProduceResponse,
    delayed: Vec<(DelayedProduce, Option<Sent>)>,
    /// The sequence gaps, which are final only if this broker still leads.
    gaps: Vec<(Position, Arc<Partition>)>,
    has_failed: bool,
}

/// The indexes of a topic and a partition in the response.
type Position = (usize, usize);

pub(crate) fn handle(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: ProduceRequestView<'_> = call.view()?;
    let mut count = 0;
    let topics = request.topic_data.iter().map(|it| (it.name, it.partition_data.len()));
    call.check_name_copies(topics.inspect(|(_, partitions)| count += 1 + partitions))?;
    call.check_response_size(count, size_of::<PartitionProduceResponse>() + size_of::<DelayedProduce>())?;
    if import::is_import(call, &request) {
        return import::handle(call, &request);
    }
    if let Some((error, text)) = request_checks::request_error(call, &request) {
        return reject(call, &request, error, text);
    }
    if request.transactional_id.is_some() {
        let mut retry = Retry::default();
        let verification = retry.attempt(|retry| begin_verification(call, &request, retry));
        if retry.is_blocked() {
            return Ok(append_after_verification(call, None));
        } else if verification.is_some() {
            return Ok(append_after_verification(call, verification));
        }
    }
    append_all(call, &request, &VerificationResults::default())
}

/// Fails every partition of a request.
fn reject(
    call: &Call<'_>,
    request: &ProduceRequestView<'_>,
    error: ErrorCode,
    text: Option<&str>,
) -> Result<Outcome, CloseReason> {
    if request.acks == 0 {
        return Err(FAILED_WITHOUT_ACKS);
    }
    let responses = request_checks::error_responses(request, error, text);
    call.reply(&ProduceResponse { responses, ..Default::default() })
}

/// Starts transaction verification (KIP-890). Returns the partitions to check with the coordinator before the
/// append, if any.
fn begin_verification(
    call: &Call<'_>,
    request: &ProduceRequestView<'_>,
    retry: &mut Retry,
) -> Option<Verification> {
    let transactional_id = request.transactional_id?;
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
            let Ok(Some(guard)) = begun.map_err(|it| retry.record(it)) else { continue };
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
/// which preserves their order. `begun` is `None` if a partition was busy, so that verification must begin again.
fn append_after_verification(call: &Call<'_>, begun: Option<Verification>) -> Outcome {
    let owned = call.to_owned_call();
    Outcome::Exclusive(Box::pin(async move {
        let call = owned.call();
        let request = call.view()?;
        let verification = match begun {
            Some(begun) => Some(begun),
            None => match Retry::for_a_while(|retry| begin_verification(&call, &request, retry)).await {
                Some(verification) => verification,
                None => {
                    for topic in request.topic_data {
                        failed_batches::topic_failed(call.services(), &topic)?;
                    }
                    return reject(&call, &request, ErrorCode::RequestTimedOut, None)?
                        .reply(Ok(Reply::default()))
                        .await;
                }
            },
        };
        let results = match verification {
            Some(verification) => verification.verify_for_produce(call.services()).await,
            None => VerificationResults::default(),
        };
        // With acks=0 nothing is sent.
        append_all(&call, &request, &results)?.reply(Ok(Reply::default())).await
    }))
}

fn append_all(
    call: &Call<'_>,
    request: &ProduceRequestView<'_>,
    verified: &VerificationResults,
) -> Result<Outcome, CloseReason> {
    let (mut results, mut queued) = (Results::default(), Vec::new());
    results.response.responses.reserve_exact(request.topic_data.len().min(1024));
    let overridden = request_checks::overridden(request);
    let mut indexes = request_checks::TopicIndexes::new();
    for (topic_at, topic) in request.topic_data.iter().enumerate() {
        let position = match overridden {
            Some(_) => request_checks::topic_index(&mut indexes, &mut results.response.responses, &topic),
            None => request_checks::push_topic(&mut results.response.responses, &topic),
        };
        for (at, data) in topic.partition_data.iter().enumerate() {
            if overridden.as_ref().is_some_and(|overridden| overridden.contains(&(topic_at, at))) {
                continue;
            }
            let partitions = &mut results.response.responses[position].partition_responses;
            let position = (position, partitions.len());
            partitions.push(PartitionProduceResponse { index: data.index, ..Default::default() });
            let records = data.records.unwrap_or_default();
            let attempted = append(call, request, verified, &topic, data.index, records);
            if let Ok((partition, _)) = &attempted {
                let usage = Usage { bytes_in: records.len() as u64, requests: 1, ..Usage::default() };
                call.context.meter.add_to_topic(partition.topic_id(), usage);
            }
            match attempted {
                Ok((partition, Attempted::Appended(done))) => {
                    results.succeed(position, (partition, done), records.len(), request.acks, || {
                        Sent::of(records)
                    })
                }
                Ok((partition, Attempted::Queued(append))) => {
                    queued.push((position, partition, Sent::of(records), append, None))
                }
                Ok((partition, Attempted::Unvalidated(append))) => {
                    queued.push((position, partition, Sent::of(records), append, Some(call.thread.clone())))
                }
                Err(error) => results.fail(call, position, error, Sent::of(records))?,
            }
        }
    }
    let (acks, timeout) = (request.acks, Duration::from_millis(request.timeout_ms.max(0) as u64));
    if queued.is_empty() {
        return results.finish(call, acks, timeout);
    }
    // Later requests on the connection wait, which preserves their order.
    let (owned, deadline) = (call.to_owned_head(), Instant::now() + timeout.max(MIN_DISK_TIMEOUT));
    // The appends have a task of their own. The connection does not poll its response while its client is not reading,
    // and would keep a partition's turn meanwhile.
    let (done, appended) = oneshot::channel();
    event_loop::spawn(async move {
        let mut appended = Vec::with_capacity(queued.len());
        for (position, partition, sent, append, unvalidated_on) in queued {
            let bytes = append.records().len();
            let result = async {
                if let Some(thread) = unvalidated_on {
                    schema_check::with_registry(&thread.services, &partition, append.records(), deadline)
                        .await?;
                }
                append
                    .run(deadline)
                    .await
                    .map_err(|reason| PartitionError::from_append(&partition, reason, bytes))
            };
            let result = result.await;
            appended.push((position, partition, (bytes, sent), result));
        }
        drop(done.send(appended));
    });
    Ok(Outcome::Exclusive(Box::pin(async move {
        for (position, partition, (bytes, sent), result) in appended.await.map_err(|_| STOPPING)? {
            match result {
                Ok(done) => results.succeed(position, (partition, done), bytes, acks, || sent),
                Err(error) => results.fail(&owned.call(), position, error, sent)?,
            }
        }
        results.finish(&owned.call(), acks, timeout)?.reply(Ok(Reply::default())).await
    })))
}

impl Results {
    fn succeed(
        &mut self,
        position: Position,
        (partition, done): (Arc<Partition>, Appended),
        bytes: usize,
        acks: i16,
        sent: impl FnOnce() -> Option<Sent>,
    ) {
        partition.traffic().messages_in.add((done.next_offset - done.base_offset).max(0) as u64);
        partition.traffic().bytes_in.add(bytes as u64);
        let response = &mut self.response.responses[position.0].partition_responses[position.1];
        response.base_offset = done.base_offset;
        response.log_append_time_ms = done.log_append_time_ms;
        response.log_start_offset = done.log_start_offset;
        self.delayed.extend(DelayedProduce::new((partition, done), acks, position).map(|it| (it, sent())));
    }

    fn fail(
        &mut self,
        call: &Call<'_>,
        position: Position,
        error: PartitionError,
        sent: Option<Sent>,
    ) -> Result<(), CloseReason> {
        self.has_failed = true;
        let TopicProduceResponse { name, topic_id, partition_responses } =
            &mut self.response.responses[position.0];
        let topics = &call.services().metadata.image().topics;
        if let Some(topic) = topics.by_id(*topic_id).or_else(|| topics.by_name(name)) {
            call.context.meter.add_to_topic(topic.id, Usage { errors: 1, ..Usage::default() });
        }
        let response = &mut partition_responses[position.1];
        *response =
            error.into_response(call, response.index, (name, *topic_id), &mut self.response.node_endpoints);
        if response.error_code == ErrorCode::OutOfOrderSequenceNumber.code() {
            match find_partition(call, (name, *topic_id), response.index) {
                Ok(partition) => self.gaps.push((position, partition)),
                Err(_) => doubt_gap(response),
            }
        }
        sent.map_or(Ok(()), |sent| {
            sent.responded(call.services(), &self.response.responses[position.0], position.1)
        })
    }

    /// Responds, after waiting for flushes and replication if necessary.
    fn finish(self, call: &Call<'_>, acks: i16, timeout: Duration) -> Result<Outcome, CloseReason> {
        let Results { mut response, delayed, gaps, has_failed } = self;
        if acks == 0 {
            return if has_failed { Err(FAILED_WITHOUT_ACKS) } else { Ok(Outcome::NoResponse) };
        }
        if delayed.is_empty() && gaps.is_empty() {
            return call.reply(&response);
        }
        let (to, deadline, thread) = (call.reply_to(), Instant::now() + timeout, call.thread.clone());
        Ok(Outcome::Delayed(Box::pin(async move {
            if !gaps.is_empty() {
                Box::pin(confirm_gaps(&thread.services.inter_broker, gaps, &mut response)).await;
            }
            for (delayed, sent) in delayed {
                let (topic, partition) = delayed.position;
                if let Err(error) = delayed.wait(deadline).await {
                    // As in Kafka, the response keeps the offsets, because the records are in the log.
                    response.responses[topic].partition_responses[partition].error_code = error.code();
                    // They may be truncated, and the producer forgotten with them.
                    if let Some(sent) = sent {
                        sent.responded(&thread.services, &response.responses[topic], partition)?;
                    }
                }
            }
            to.with(&response)
        })))
    }
}

/// Replaces OUT_OF_ORDER_SEQUENCE_NUMBER for the partitions whose leadership the followers do not confirm.
async fn confirm_gaps(
    channel: &InterBrokerChannel,
    gaps: Vec<(Position, Arc<Partition>)>,
    response: &mut ProduceResponse,
) {
    let check = LeadershipCheck::new(channel);
    for ((topic, at), partition) in gaps {
        if !check.confirms(&partition).await {
            doubt_gap(&mut response.responses[topic].partition_responses[at]);
        }
    }
}

fn doubt_gap(response: &mut PartitionProduceResponse) {
    let why = "this broker lacks the producer's previous batch, and its followers have not confirmed that it is still the leader; \
               nothing was written, so the batch can be sent again";
    response.error_code = ErrorCode::NotLeaderOrFollower.code();
    response.error_message = Some(why.to_owned());
}

fn partition(
    call: &Call<'_>,
    topic: &TopicProduceDataView<'_>,
    index: i32,
) -> Result<Arc<Partition>, ErrorCode> {
    find_partition(call, (topic.name, topic.topic_id), index)
}

fn find_partition(
    call: &Call<'_>,
    (name, id): (&str, Uuid),
    index: i32,
) -> Result<Arc<Partition>, ErrorCode> {
    if call.version() >= IDS_FROM {
        call.services().replicas.by_id(id, index)
    } else {
        call.services().replicas.by_name(name, index)
    }
}

fn may_write_internal(call: &Call<'_>, topic: &str, records: &[u8]) -> bool {
    match topic {
        ottla_base::AUDIT_TOPIC => conditional::is_audit_batch(call, records),
        ottla_base::HTTP_TOPIC => call.context.keeps_http_state,
        ottla_base::TABLES_TOPIC => conditional::condition(call, records).is_some(),
        _ => call.head.client_id == Some(ADMIN_CLIENT_ID),
    }
}

fn append(
    call: &Call<'_>,
    request: &ProduceRequestView<'_>,
    results: &VerificationResults,
    topic: &TopicProduceDataView<'_>,
    index: i32,
    records: &[u8],
) -> Result<(Arc<Partition>, Attempted), PartitionError> {
    let partition = partition(call, topic, index);
    if !matches!(request.acks, -1..=1) {
        let unknown = [ErrorCode::UnknownTopicOrPartition, ErrorCode::UnknownTopicId];
        let unknown = partition.err().filter(|error| unknown.contains(error));
        return Err(PartitionError::before_append(unknown.unwrap_or(ErrorCode::InvalidRequiredAcks)));
    }
    let partition = partition.map_err(PartitionError::before_append)?;
    if topic_names::is_internal(partition.topic()) && !may_write_internal(call, partition.topic(), records) {
        return Err(PartitionError::before_append(ErrorCode::InvalidTopicException));
    }
    let guard = results.of(partition.topic(), index);
    let guard = guard.map_err(|(error, reason)| PartitionError::unverified(error, reason))?;
    partition.traffic().produce_requests.add(1);
    if let Some(reason) = storage_limit::rejection(call, partition.topic(), request.acks) {
        return Err(PartitionError::from_append(&partition, reason, records.len()));
    }
    // A condition must not bypass validation. The append then rejects the batch for its base offset.
    if let Some(condition) =
        conditional::condition(call, records).filter(|_| !schema_check::applies(&partition))
    {
        return match partition.queue_append(records, request.acks, None) {
            Ok(append) => Ok((partition, Attempted::Queued(append.only_if(condition)))),
            Err(reason) => Err(PartitionError::from_append(&partition, reason, records.len())),
        };
    }
    if topic_names::is_mirror(partition.topic()) {
        let why = "only the brokers write the topic of a mirror; use `ottla mirror` to change it";
        let reason = AppendRejection::Sequence(ErrorCode::PolicyViolation, why.to_owned());
        return Err(PartitionError::from_append(&partition, reason, records.len()));
    }
    // A malformed header is rejected by the append, with the reason.
    let is_zstd =
        || BatchHeader::parse(records).is_ok_and(|batch| batch.compression() == Some(Compression::Zstd));
    let queue = || partition.queue_append(records, request.acks, guard);
    let attempted = if call.version() < ZSTD_FROM && is_zstd() {
        Err(AppendRejection::Code(ErrorCode::UnsupportedCompressionType))
    } else if schema_check::needs_registry(call.services(), &partition, records)? {
        queue().map(Attempted::Unvalidated)
    } else {
        let appended = with_compression_buffers(|buffers| {
            partition.try_append_produced(records, request.acks, call.now_ms(), buffers, guard)
        });
        appended.and_then(|appended| match appended {
            Some(done) => Ok(Attempted::Appended(done)),
            None => queue().map(Attempted::Queued),
        })
    };
    match attempted {
        Ok(attempted) => Ok((partition, attempted)),
        Err(reason) => Err(PartitionError::from_append(&partition, reason, records.len())),
    }
}
