//! A shard's inputs and outputs: requests, responses, appends, transaction markers and log events.

use std::fmt;
use std::sync::Arc;

use ottla_base::ids::{ProducerEpoch, ProducerId};
pub use ottla_coordinator::{Append, AppendId, Record, Token};
use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::describe_transactions_response::TransactionState;
use ottla_protocol::messages::end_txn_request::EndTxnRequest;
use ottla_protocol::messages::end_txn_response::EndTxnResponse;
use ottla_protocol::messages::init_producer_id_request::InitProducerIdRequest;
use ottla_protocol::messages::init_producer_id_response::InitProducerIdResponse;
use ottla_protocol::messages::list_transactions_request::ListTransactionsRequest;
use ottla_protocol::messages::list_transactions_response::ListTransactionsResponse;

use crate::txn::TopicPartition;

/// Identifies a set of [`Markers`] when their results are passed to [`Shard::marked`](crate::Shard::marked).
pub type MarkId = u64;

/// The identity that a transactional producer sends with a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Producer {
    /// The transactional id.
    pub transactional_id: String,
    /// Its producer id.
    pub id: ProducerId,
    /// Its epoch.
    pub epoch: ProducerEpoch,
}

/// A request for the shard that owns its transactional id. The caller has authorized it, and has made sure that the
/// partitions it names exist.
#[derive(Debug, Clone, PartialEq)]
pub enum Request {
    /// InitProducerId with a transactional id. The producer's id and epoch come together or not at all.
    InitProducerId(InitProducerIdRequest),
    /// AddPartitionsToTxn, AddOffsetsToTxn, or a partition leader adding a partition on a producer's behalf.
    AddPartitions {
        /// The producer.
        producer: Producer,
        /// The partitions to add.
        partitions: Vec<TopicPartition>,
        /// The request's transaction version: 2 for AddPartitionsToTxn version 4 and later, otherwise 0.
        client_version: i16,
    },
    /// AddPartitionsToTxn with VerifyOnly: checks that the partitions are in the transaction.
    Verify {
        /// The producer.
        producer: Producer,
        /// The partitions to verify.
        partitions: Vec<TopicPartition>,
    },
    /// EndTxn.
    EndTxn {
        /// The request, unchanged.
        request: EndTxnRequest,
        /// The request's transaction version: 2 for EndTxn version 5 and later, otherwise 0.
        client_version: i16,
    },
    /// DescribeTransactions, for the ids that belong to this shard.
    Describe(Vec<String>),
    /// ListTransactions for this shard. The caller filters by pattern and reports [unknown state
    /// names](crate::unknown_states).
    List(ListTransactionsRequest),
}

/// The response to a [`Request`], with the error codes of the newest API versions. Older clients need
/// PRODUCER_FENCED mapped to INVALID_PRODUCER_EPOCH.
#[derive(Debug, Clone, PartialEq)]
pub enum Response {
    /// The InitProducerId response.
    InitProducerId(InitProducerIdResponse),
    /// One result for all the added partitions.
    AddPartitions(ErrorCode),
    /// One verification result per partition, in request order.
    Verify(Vec<ErrorCode>),
    /// The EndTxn response.
    EndTxn(EndTxnResponse),
    /// The DescribeTransactions results.
    Describe(Vec<TransactionState>),
    /// The ListTransactions response.
    List(ListTransactionsResponse),
}

/// The commit or abort markers of one transaction, to send to the partition leaders.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Markers {
    /// The id to pass back with the results.
    pub id: MarkId,
    /// The transactional id.
    pub transactional_id: Arc<str>,
    /// Its producer.
    pub producer_id: ProducerId,
    /// The epoch of the marker.
    pub epoch: ProducerEpoch,
    /// Commit or abort.
    pub commit: bool,
    /// This coordinator's epoch. Partitions use it to fence earlier coordinators.
    pub coordinator_epoch: i32,
    /// The transaction version by which partitions check the epoch (KIP-1228).
    pub transaction_version: i16,
    /// The partitions to write to; never empty.
    pub partitions: Vec<TopicPartition>,
}

/// An event for logs and metrics.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Notice {
    /// InitProducerId gave the transactional id a producer id and epoch.
    Initialized { transactional_id: Arc<str>, producer_id: ProducerId, epoch: ProducerEpoch },
    /// A transaction was open for too long and is aborted.
    TimedOut { transactional_id: Arc<str>, producer_id: ProducerId, epoch: ProducerEpoch },
    /// After loading, the markers of a prepared transaction are being (re)sent.
    Resumed { transactional_id: Arc<str>, commit: bool, partitions: usize },
    /// A marker could not be written, and is tried again.
    MarkerRefused { transactional_id: Arc<str>, partition: TopicPartition, error: ErrorCode },
    /// The partition rejected a marker that it no longer needs, so it is not retried.
    MarkerOvertaken { transactional_id: Arc<str>, partition: TopicPartition, error: ErrorCode },
    /// A newer coordinator has written to the partition and will complete the transaction.
    Fenced { transactional_id: Arc<str>, partition: TopicPartition },
    /// A record could not be stored.
    WriteFailed { transactional_id: Arc<str>, error: ErrorCode },
    /// Unused transactional ids expired.
    Expired { ids: usize },
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Notice::Initialized { transactional_id, producer_id, epoch } => {
                write!(
                    f,
                    "initialized transactionalId {transactional_id} with producerId {producer_id} and producer epoch {epoch}"
                )
            }
            Notice::TimedOut { transactional_id, producer_id, epoch } => {
                write!(
                    f,
                    "rolling back the transaction of transactionalId {transactional_id} (producerId {producer_id}, epoch {epoch}) due to timeout"
                )
            }
            Notice::Resumed { transactional_id, commit, partitions } => {
                let result = if *commit { "COMMIT" } else { "ABORT" };
                write!(
                    f,
                    "sending {result} markers of transactionalId {transactional_id} to {partitions} partitions after loading"
                )
            }
            Notice::MarkerRefused { transactional_id, partition, error } => {
                let TopicPartition { topic, partition } = partition;
                write!(
                    f,
                    "transaction marker of transactionalId {transactional_id} for partition {topic}-{partition} failed with {error}, retrying"
                )
            }
            Notice::MarkerOvertaken { transactional_id, partition, error } => {
                let TopicPartition { topic, partition } = partition;
                write!(
                    f,
                    "transaction marker of transactionalId {transactional_id} for partition {topic}-{partition} is no longer needed: {error}"
                )
            }
            Notice::Fenced { transactional_id, partition } => {
                let TopicPartition { topic, partition } = partition;
                write!(
                    f,
                    "fenced by a newer transaction coordinator on {topic}-{partition}; no longer sending markers for transactionalId {transactional_id}"
                )
            }
            Notice::WriteFailed { transactional_id, error } => {
                write!(f, "failed to write the state of transactionalId {transactional_id}: {error}")
            }
            Notice::Expired { ids } => write!(f, "{ids} transactional ids expired"),
        }
    }
}

/// An action that a [`Shard`](crate::Shard) asks its caller to perform.
pub type Effect = ottla_coordinator::Effect<crate::Shard>;
