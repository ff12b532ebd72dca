//! The idempotent and transactional producers of a topic, and their open transactions.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};

use ottla_base::sort::StableSort;
use ottla_client::Cluster;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::describe_producers_request::TopicRequest;
use ottla_protocol::messages::describe_producers_response::ProducerState;
use ottla_protocol::messages::describe_transactions_response::TransactionState;
use ottla_protocol::messages::{
    DescribeProducersRequest, DescribeTransactionsRequest, ListTransactionsRequest,
};
use serde::{Deserialize, Serialize};

use super::fan_out::{self, Gaps, TopicData, TopicGap, TopicGapReason};
use super::found;
use crate::api::{ApiError, Call, page};

/// The most open transactions in a response.
const MAX_TRANSACTIONS: usize = 200;

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct TopicProducerParameters {
    topic: String,
    #[allow(dead_code, reason = "`page` reads it from the request")]
    offset: Option<i64>,
    /// 50 by default, 500 at most.
    #[allow(dead_code, reason = "`page` reads it from the request")]
    limit: Option<i64>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct TopicProducers {
    /// The number of producers.
    all: usize,
    /// One page of producers, the most recent first.
    producers: Vec<TopicProducer>,
    /// The number of open transactions.
    all_transactions: usize,
    /// The first 200 open transactions, by the time of their last write.
    transactions: Vec<TopicTransaction>,
    gaps: Vec<TopicGap>,
}

#[derive(Debug, Clone, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct TopicProducer {
    producer_id: i64,
    /// Null for a producer that is only idempotent, or whose transactional ID the caller may not describe.
    transactional_id: Option<String>,
    /// The timestamp of the last record in any partition; -1 if unknown.
    last_timestamp: i64,
    partitions: Vec<TopicProducerPartition>,
}

#[derive(Debug, Clone, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct TopicProducerPartition {
    partition: i32,
    producer_epoch: i32,
    last_sequence: i32,
    last_timestamp: i64,
    /// The first offset of the open transaction. `read_committed` consumers cannot read past it.
    transaction_start_offset: Option<i64>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct TopicTransaction {
    producer_id: i64,
    /// Null, like the coordinator's other fields, if no coordinator reports the producer to the caller.
    transactional_id: Option<String>,
    state: Option<String>,
    start_ms: Option<i64>,
    timeout_ms: Option<i32>,
    /// The partitions of this topic in which the transaction is open.
    partitions: Vec<TopicProducerPartition>,
}

pub(super) async fn list(
    call: Call,
    parameters: TopicProducerParameters,
) -> Result<TopicProducers, ApiError> {
    let cluster = call.brokers().await?;
    let topic = found(&cluster, &parameters.topic).await?;
    let mut gaps = Gaps::of(TopicData::Producers);
    if let Some(offline) = topic.partitions.iter().find(|partition| partition.leader_id < 0) {
        gaps.add(
            TopicGapReason::Failed,
            None,
            &format!("partition {} has no leader", offline.partition_index),
        );
    }
    let mut requests = Vec::new();
    for (node, led) in fan_out::by_leader(std::slice::from_ref(&topic)) {
        let topics =
            led.into_iter().map(|(name, partition_indexes)| TopicRequest { name, partition_indexes });
        requests.push((node, DescribeProducersRequest { topics: topics.collect() }));
    }
    let mut states = Vec::new();
    for (node, response) in fan_out::send(&cluster, requests, &mut gaps).await {
        for partition in response.topics.into_iter().flat_map(|topic| topic.partitions) {
            if gaps.is_ok(Some(node), partition.error_code) {
                let index = partition.partition_index;
                states.extend(partition.active_producers.into_iter().map(|state| (index, state)));
            }
        }
    }
    let producers = by_producer(states);
    let mut transactions: Vec<TopicTransaction> =
        producers.iter().rev().filter_map(open_transaction).collect();
    let all_transactions = transactions.len();
    transactions.truncate(MAX_TRANSACTIONS);
    let (all, mut producers) = page(&call.target, 500, 50, producers)?;

    let mut ids: Vec<i64> = producers.iter().map(|producer| producer.producer_id).collect();
    ids.extend(transactions.iter().map(|transaction| transaction.producer_id));
    let (described, transaction_gaps) = describe_transactions(&cluster, ids).await;
    for producer in &mut producers {
        producer.transactional_id =
            described.get(&producer.producer_id).map(|state| state.transactional_id.clone());
    }
    for transaction in &mut transactions {
        if let Some(state) = described.get(&transaction.producer_id) {
            transaction.transactional_id = Some(state.transactional_id.clone());
            transaction.state = Some(state.transaction_state.clone());
            transaction.start_ms = Some(state.transaction_start_time_ms).filter(|ms| *ms >= 0);
            transaction.timeout_ms = Some(state.transaction_timeout_ms);
        }
    }
    gaps.found.extend(transaction_gaps.found);
    Ok(TopicProducers { all, producers, all_transactions, transactions, gaps: gaps.found })
}

/// Merges the producer states of partitions, and sorts the producers by their last write, descending.
fn by_producer(mut states: Vec<(i32, ProducerState)>) -> Vec<TopicProducer> {
    states.stable_sort_by_key(|(partition, _)| *partition);
    let mut producers = BTreeMap::new();
    for (partition, state) in states {
        let producer = producers.entry(state.producer_id).or_insert_with(|| TopicProducer {
            producer_id: state.producer_id,
            transactional_id: None,
            last_timestamp: -1,
            partitions: Vec::new(),
        });
        producer.last_timestamp = producer.last_timestamp.max(state.last_timestamp);
        producer.partitions.push(TopicProducerPartition {
            partition,
            producer_epoch: state.producer_epoch,
            last_sequence: state.last_sequence,
            last_timestamp: state.last_timestamp,
            transaction_start_offset: Some(state.current_txn_start_offset).filter(|offset| *offset >= 0),
        });
    }
    let mut producers: Vec<TopicProducer> = producers.into_values().collect();
    producers.stable_sort_by_key(|producer| Reverse(producer.last_timestamp));
    producers
}

fn open_transaction(producer: &TopicProducer) -> Option<TopicTransaction> {
    let open = producer.partitions.iter().filter(|partition| partition.transaction_start_offset.is_some());
    let partitions: Vec<TopicProducerPartition> = open.cloned().collect();
    (!partitions.is_empty()).then_some(TopicTransaction {
        producer_id: producer.producer_id,
        transactional_id: None,
        state: None,
        start_ms: None,
        timeout_ms: None,
        partitions,
    })
}

/// Fetches the coordinators' state of the producers that are transactional, by producer ID.
async fn describe_transactions(cluster: &Cluster, ids: Vec<i64>) -> (HashMap<i64, TransactionState>, Gaps) {
    let (mut described, mut gaps) = (HashMap::new(), Gaps::of(TopicData::Transactions));
    // An empty filter would select all transactions.
    if ids.is_empty() {
        return (described, gaps);
    }
    let request =
        ListTransactionsRequest { producer_id_filters: ids, duration_filter: -1, ..Default::default() };
    let listings = cluster.nodes().iter().map(|node| (node.id, request.clone())).collect();
    let mut requests = Vec::new();
    for (node, listing) in fan_out::send::<ListTransactionsRequest>(cluster, listings, &mut gaps).await {
        if gaps.is_ok(Some(node), listing.error_code) && !listing.transaction_states.is_empty() {
            let ids = listing.transaction_states.into_iter().map(|state| state.transactional_id);
            requests.push((node, DescribeTransactionsRequest { transactional_ids: ids.collect() }));
        }
    }
    for (node, response) in fan_out::send(cluster, requests, &mut gaps).await {
        for state in response.transaction_states {
            let has_expired = state.error_code == ErrorCode::TransactionalIdNotFound.code();
            if !has_expired && gaps.is_ok(Some(node), state.error_code) {
                described.insert(state.producer_id, state);
            }
        }
    }
    (described, gaps)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_is_open_only_where_it_has_a_start_offset() {
        let state = |producer_id, last_timestamp, current_txn_start_offset| ProducerState {
            producer_id,
            last_timestamp,
            current_txn_start_offset,
            ..Default::default()
        };
        let producers = by_producer(vec![(1, state(7, 30, 0)), (0, state(7, 10, -1)), (0, state(5, 20, -1))]);
        let found: Vec<_> =
            producers.iter().map(|p| (p.producer_id, p.last_timestamp, p.partitions.len())).collect();
        assert_eq!(found, [(7, 30, 2), (5, 20, 1)]);
        let open = open_transaction(&producers[0]).expect("a transaction").partitions;
        assert_eq!((open.len(), open[0].partition, open[0].transaction_start_offset), (1, 1, Some(0)));
        assert!(open_transaction(&producers[1]).is_none());
    }
}
