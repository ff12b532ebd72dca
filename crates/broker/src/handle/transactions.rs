//! AddPartitionsToTxn, AddOffsetsToTxn, EndTxn, DescribeTransactions and ListTransactions: routed to the
//! transaction coordinator shard of the transactional id.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_metadata::Image;
use ottla_pattern::Re2Pattern;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use ottla_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use ottla_protocol::messages::describe_transactions_response::TransactionState;
use ottla_protocol::messages::{
    AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse,
    DescribeTransactionsRequest, DescribeTransactionsResponse, EndTxnRequest, ListTransactionsRequest,
    ListTransactionsResponse,
};
use ottla_security::authorizer::{Operation, Resource};
use ottla_transactions::{Producer, Request, Response, TopicPartition, unknown_states};

use crate::coordinator::TransactionFuture;
use crate::handle::groups::distinct;
use crate::metadata::topic_names;
use crate::reply::{CloseReason, Outcome};
use crate::request::Call;
use crate::services::Services;

const COORDINATOR_STOPPED: CloseReason =
    CloseReason::Other("the transaction coordinator stopped before it responded");
/// The first AddPartitionsToTxn version used between brokers, which batches several transactions.
const BATCHED_FROM: i16 = 4;
/// The first EndTxn version whose response carries the bumped producer epoch (KIP-890).
const EPOCH_BUMP_FROM: i16 = 5;
/// The first versions of AddPartitionsToTxn, AddOffsetsToTxn and EndTxn that know PRODUCER_FENCED.
const FENCED_FROM: i16 = 2;
/// The memory that one partition of a transaction uses until it is written to the log.
const PARTITION_BYTES: usize = 200;

fn submit(services: &Services, transactional_id: &str, request: Request) -> TransactionFuture {
    services.transactions.submit_request(services.transaction_partition(transactional_id), request)
}

/// Maps PRODUCER_FENCED to INVALID_PRODUCER_EPOCH for versions before `since`.
pub(super) fn fenced_for_version(code: i16, version: i16, since: i16) -> i16 {
    if version < since && code == ErrorCode::ProducerFenced.code() {
        ErrorCode::InvalidProducerEpoch.code()
    } else {
        code
    }
}

pub(crate) fn add_partitions(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: AddPartitionsToTxnRequest = call.owned()?;
    let version = call.version();
    let transactions = if version < BATCHED_FROM {
        vec![AddPartitionsToTxnTransaction {
            transactional_id: request.v3_and_below_transactional_id,
            producer_id: request.v3_and_below_producer_id,
            producer_epoch: request.v3_and_below_producer_epoch,
            verify_only: false,
            topics: request.v3_and_below_topics,
        }]
    } else {
        request.transactions
    };
    let topics = transactions.iter().flat_map(|transaction| &transaction.topics);
    let count = transactions.len() + topics.map(|topic| 1 + topic.partitions.len()).sum::<usize>();
    call.check_response_size(count, PARTITION_BYTES)?;
    let image = call.services().metadata.image();
    let client_version = if version >= BATCHED_FROM { 2 } else { 0 };
    let submitted: Vec<_> = transactions
        .into_iter()
        .map(|transaction| {
            let checked = missing(&image, &transaction.topics);
            let pending = checked.is_none().then(|| put(call.services(), &transaction, client_version));
            (transaction, checked, pending)
        })
        .collect();
    let to = call.reply_to();
    Ok(Outcome::Delayed(Box::pin(async move {
        let mut results = Vec::with_capacity(submitted.len());
        for (transaction, checked, pending) in submitted {
            let mut codes = match (checked, pending) {
                (Some(codes), _) => codes,
                (None, Some(pending)) => {
                    error_codes(&transaction, pending.wait().await.ok_or(COORDINATOR_STOPPED)?)
                }
                (None, None) => unreachable!("a transaction that passes validation is submitted"),
            }
            .into_iter();
            let topic_results = transaction.topics.into_iter().map(|topic| {
                let one = |(partition_index, error): (i32, ErrorCode)| AddPartitionsToTxnPartitionResult {
                    partition_index,
                    partition_error_code: fenced_for_version(error.code(), version, FENCED_FROM),
                };
                AddPartitionsToTxnTopicResult {
                    name: topic.name,
                    results_by_partition: topic.partitions.into_iter().zip(&mut codes).map(one).collect(),
                }
            });
            results.push(AddPartitionsToTxnResult {
                transactional_id: transaction.transactional_id,
                topic_results: topic_results.collect(),
            });
        }
        let mut response = AddPartitionsToTxnResponse::default();
        if version < BATCHED_FROM {
            let only = results.pop().map(|result| result.topic_results);
            response.results_by_topic_v3_and_below = only.unwrap_or_default();
        } else {
            response.results_by_transaction = results;
        }
        to.with(&response)
    })))
}

/// Returns an error for every partition if any of them does not exist, because none is added in that case.
fn missing(image: &Image, topics: &[AddPartitionsToTxnTopic]) -> Option<Vec<ErrorCode>> {
    let all = topics.iter().flat_map(|topic| topic.partitions.iter().map(move |index| (topic, *index)));
    let codes: Vec<ErrorCode> = all
        .map(|(topic, index)| match image.partition(&topic.name, index) {
            Some(_) => ErrorCode::OperationNotAttempted,
            None => ErrorCode::UnknownTopicOrPartition,
        })
        .collect();
    codes.contains(&ErrorCode::UnknownTopicOrPartition).then_some(codes)
}

fn put(
    services: &Services,
    transaction: &AddPartitionsToTxnTransaction,
    client_version: i16,
) -> TransactionFuture {
    let producer = Producer {
        transactional_id: transaction.transactional_id.clone(),
        id: transaction.producer_id,
        epoch: transaction.producer_epoch,
    };
    let mut partitions = Vec::new();
    for topic in &transaction.topics {
        let name: Arc<str> = topic.name.as_str().into();
        let of_topic = |&partition: &i32| TopicPartition { topic: name.clone(), partition };
        partitions.extend(topic.partitions.iter().map(of_topic));
    }
    let request = match transaction.verify_only {
        true => Request::Verify { producer, partitions },
        false => Request::AddPartitions { producer, partitions, client_version },
    };
    submit(services, &transaction.transactional_id, request)
}

/// Returns one error code per partition.
fn error_codes(transaction: &AddPartitionsToTxnTransaction, response: Response) -> Vec<ErrorCode> {
    let count = transaction.topics.iter().map(|topic| topic.partitions.len()).sum();
    match response {
        Response::AddPartitions(error) => vec![error; count],
        Response::Verify(errors) => errors,
        _ => unreachable!("the shard's response type matches the request"),
    }
}

pub(crate) fn add_offsets(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: AddOffsetsToTxnRequest = call.owned()?;
    let version = call.version();
    let producer = Producer {
        transactional_id: request.transactional_id,
        id: request.producer_id,
        epoch: request.producer_epoch,
    };
    let partition = call.services().group_partition(&request.group_id);
    let partitions = vec![TopicPartition::new(topic_names::OFFSETS, partition)];
    let id = producer.transactional_id.clone();
    // Clients that use transaction version 2 do not send this request.
    let request = Request::AddPartitions { producer, partitions, client_version: 0 };
    let pending = submit(call.services(), &id, request);
    let to = call.reply_to();
    Ok(Outcome::Delayed(Box::pin(async move {
        let Response::AddPartitions(error) = pending.wait().await.ok_or(COORDINATOR_STOPPED)? else {
            return Err(COORDINATOR_STOPPED);
        };
        let error_code = fenced_for_version(error.code(), version, FENCED_FROM);
        to.with(&AddOffsetsToTxnResponse { error_code, ..Default::default() })
    })))
}

pub(crate) fn end(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: EndTxnRequest = call.owned()?;
    let (version, services, to) = (call.version(), call.services().clone(), call.reply_to());
    Ok(Outcome::Delayed(Box::pin(async move {
        let partition = services.transaction_partition(&request.transactional_id);
        // Ignore a failure: the shard returns an error if it needs a producer id and has none.
        let _ = ensure_spare_producer_id(&services, partition).await;
        let client_version = if version >= EPOCH_BUMP_FROM { 2 } else { 0 };
        let pending =
            services.transactions.submit_request(partition, Request::EndTxn { request, client_version });
        let Response::EndTxn(mut body) = pending.wait().await.ok_or(COORDINATOR_STOPPED)? else {
            return Err(COORDINATOR_STOPPED);
        };
        body.error_code = fenced_for_version(body.error_code, version, FENCED_FROM);
        if version < EPOCH_BUMP_FROM {
            // These versions lack the fields.
            (body.producer_id, body.producer_epoch) = (-1, -1);
        }
        to.with(&body)
    })))
}

/// Ensures that the shard has a spare producer id.
pub(super) async fn ensure_spare_producer_id(
    services: &Arc<Services>,
    partition: i32,
) -> Result<(), ErrorCode> {
    if services.transactions.read_shard(partition, ottla_transactions::Shard::lacks_producer_id) {
        let fresh = services.producer_ids.give(services.controller()).await?;
        services.transactions.offer_event(partition, |shard, _| shard.add_producer_id(fresh));
    }
    Ok(())
}

pub(crate) fn describe(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: DescribeTransactionsRequest = call.owned()?;
    call.check_response_size(request.transactional_ids.len(), size_of::<TransactionState>())?;
    let services = call.services();
    let mut shards: BTreeMap<i32, Vec<String>> = BTreeMap::new();
    for id in distinct(request.transactional_ids) {
        shards.entry(services.transaction_partition(&id)).or_default().push(id);
    }
    let futures: Vec<TransactionFuture> = shards
        .into_iter()
        .map(|(partition, ids)| services.transactions.submit_request(partition, Request::Describe(ids)))
        .collect();
    let to = call.reply_to();
    Ok(Outcome::Delayed(Box::pin(async move {
        let mut transaction_states = Vec::new();
        for pending in futures {
            if let Response::Describe(described) = pending.wait().await.ok_or(COORDINATOR_STOPPED)? {
                transaction_states.extend(described);
            }
        }
        to.with(&DescribeTransactionsResponse { transaction_states, ..Default::default() })
    })))
}

pub(crate) fn list(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: ListTransactionsRequest = call.owned()?;
    call.check_short_list(request.state_filters.len(), "state filters")?;
    let pattern = match pattern(request.transactional_id_pattern.as_deref()) {
        Ok(pattern) => pattern,
        Err(error) => {
            let refused = ListTransactionsResponse { error_code: error.code(), ..Default::default() };
            return call.reply(&refused);
        }
    };
    let host = &call.services().transactions;
    let unknown_state_filters = unknown_states(&request.state_filters);
    let submit = |index| host.submit_request(index, Request::List(request.clone()));
    let futures: Vec<TransactionFuture> = host.led().into_iter().map(submit).collect();
    let (to, access, opa) = (call.reply_to(), call.access(), call.opa().cloned());
    Ok(Outcome::Delayed(Box::pin(async move {
        let mut all = ListTransactionsResponse { unknown_state_filters, ..Default::default() };
        for pending in futures {
            if let Response::List(listed) = pending.wait().await.ok_or(COORDINATOR_STOPPED)? {
                if listed.error_code != 0 {
                    all = ListTransactionsResponse { error_code: listed.error_code, ..Default::default() };
                    break;
                }
                all.transaction_states.extend(listed.transaction_states);
            }
        }
        if let Some(pattern) = pattern {
            if let Some(opa) = &opa {
                let ids = || {
                    all.transaction_states.iter().map(|it| Resource::TransactionalId(&it.transactional_id))
                };
                opa.settle(0, |it| {
                    ids().filter(|id| it.authorize_silently(Operation::Describe, *id)).count()
                })
                .await?;
            }
            for state in std::mem::take(&mut all.transaction_states) {
                let id = Resource::TransactionalId(&state.transactional_id);
                // An id that the client may not describe must not be able to cause an error.
                if access.as_ref().is_some_and(|access| !access.authorize_silently(Operation::Describe, id)) {
                    continue;
                }
                match pattern.matches(&state.transactional_id) {
                    Ok(true) => all.transaction_states.push(state),
                    Ok(false) => {}
                    Err(_) => {
                        let error_code = ErrorCode::InvalidRegularExpression.code();
                        return to.with(&ListTransactionsResponse { error_code, ..Default::default() });
                    }
                }
                // One match is bounded, but there may be many ids: other connections of this thread run in
                // between.
                tokio::task::coop::consume_budget().await;
            }
        }
        to.with(&all)
    })))
}

/// Compiles a pattern that must match the whole id. An empty pattern means no filter.
fn pattern(text: Option<&str>) -> Result<Option<Re2Pattern>, ErrorCode> {
    match text.filter(|text| !text.is_empty()) {
        None => Ok(None),
        Some(text) => Re2Pattern::new(text).map(Some).map_err(|_| ErrorCode::InvalidRegularExpression),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::handle::three_brokers;

    #[test]
    fn one_partition_that_does_not_exist_keeps_all_from_being_added() {
        let image = three_brokers::image("t");
        let topic = |name: &str, partitions: &[i32]| AddPartitionsToTxnTopic {
            name: name.into(),
            partitions: partitions.to_vec(),
        };
        assert_eq!(missing(&image, &[topic("t", &[0, 3])]), None);
        let (kept_out, unknown) = (ErrorCode::OperationNotAttempted, ErrorCode::UnknownTopicOrPartition);
        assert_eq!(missing(&image, &[topic("t", &[0, 9])]), Some(vec![kept_out, unknown]));
        assert_eq!(missing(&image, &[topic("t", &[1]), topic("u", &[0])]), Some(vec![kept_out, unknown]));
    }

    #[test]
    fn producer_fenced_is_mapped_for_old_clients() {
        let fenced = ErrorCode::ProducerFenced.code();
        assert_eq!(fenced_for_version(fenced, 1, FENCED_FROM), ErrorCode::InvalidProducerEpoch.code());
        assert_eq!(fenced_for_version(fenced, 2, FENCED_FROM), fenced);
        assert_eq!(fenced_for_version(0, 0, FENCED_FROM), 0);
    }

    #[test]
    fn a_pattern_is_for_the_whole_id() {
        let is_match =
            |text: &str, id: &str| pattern(Some(text)).unwrap().is_none_or(|p| p.matches(id) == Ok(true));
        assert!(is_match("tx-.*", "tx-1") && !is_match("tx", "tx-1") && !is_match("a|tx", "tx-a"));
        assert!(is_match("", "anything") && is_match(r"[\w-.]+\pL", "tx-1.é"));
        assert_eq!(pattern(Some("(")).unwrap_err(), ErrorCode::InvalidRegularExpression);
    }
}
