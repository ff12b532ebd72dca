//! Transaction verification by client version (KIP-890), and the mapping of coordinator errors for each
//! client.

use ottla_protocol::error_code::ErrorCode;

use crate::api::{Producer, Request};
use crate::txn::TopicPartition;

/// The transaction features that a client's request version supports (Kafka's
/// `TransactionSupportedOperation`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Support {
    /// A partition that is not in the transaction gets INVALID_TXN_STATE.
    Nothing,
    /// A partition that is not in the transaction gets TRANSACTION_ABORTABLE.
    Abortable,
    /// Writing to a partition adds it to the transaction (transaction version 2).
    Joining,
}

impl Support {
    /// Returns the support level of a Produce version.
    pub fn of_produce(version: i16) -> Support {
        match version {
            12.. => Support::Joining,
            11 => Support::Abortable,
            _ => Support::Nothing,
        }
    }

    /// Returns the support level of a TxnOffsetCommit version.
    pub fn of_txn_offset_commit(version: i16) -> Support {
        match version {
            5.. => Support::Joining,
            4 => Support::Abortable,
            _ => Support::Nothing,
        }
    }

    /// Returns whether writing to a partition adds it to the transaction.
    pub fn joins(self) -> bool {
        self == Support::Joining
    }

    /// Builds the request that a partition leader sends to the coordinator before appending: it verifies or
    /// adds the partitions.
    pub fn verification_request(self, producer: Producer, partitions: Vec<TopicPartition>) -> Request {
        match self.joins() {
            true => Request::AddPartitions { producer, partitions, client_version: 2 },
            false => Request::Verify { producer, partitions },
        }
    }

    /// Maps a coordinator error to one that clients of this version understand.
    pub fn client_error(self, error: ErrorCode) -> ErrorCode {
        match error {
            ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
            ErrorCode::TransactionAbortable if self == Support::Nothing => ErrorCode::InvalidTxnState,
            error => error,
        }
    }

    /// Maps a coordinator error for a Produce response. Transient errors become NOT_ENOUGH_REPLICAS, which
    /// every client retries without refreshing its metadata.
    pub fn produce_error(self, error: ErrorCode) -> ErrorCode {
        use ErrorCode::*;
        match self.client_error(error) {
            NetworkException | CoordinatorLoadInProgress | CoordinatorNotAvailable | NotCoordinator => {
                NotEnoughReplicas
            }
            ConcurrentTransactions if !self.joins() => NotEnoughReplicas,
            error => error,
        }
    }

    /// Maps a coordinator error for a TxnOffsetCommit response.
    pub fn txn_offset_commit_error(self, error: ErrorCode) -> ErrorCode {
        use ErrorCode::*;
        match self.client_error(error) {
            // The client retries this error without looking for another coordinator.
            NetworkException => CoordinatorLoadInProgress,
            UnknownTopicOrPartition | NotEnoughReplicas | RequestTimedOut => CoordinatorNotAvailable,
            NotLeaderOrFollower | KafkaStorageError => NotCoordinator,
            error => error,
        }
    }
}

/// Maps a group coordinator's error for a marker to a partition error that the transaction coordinator
/// retries.
pub fn marker_error(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::CoordinatorNotAvailable
        | ErrorCode::CoordinatorLoadInProgress
        | ErrorCode::NotCoordinator => ErrorCode::NotLeaderOrFollower,
        error => error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_those_of_kafka() {
        assert_eq!([10, 11, 12, 13].map(|v| Support::of_produce(v) as u8), [0, 1, 2, 2]);
        assert_eq!([3, 4, 5].map(|v| Support::of_txn_offset_commit(v) as u8), [0, 1, 2]);
    }

    #[test]
    fn errors_are_mapped_for_each_client_version() {
        use ErrorCode::*;
        let (old, joining) = (Support::Nothing, Support::Joining);
        assert_eq!(joining.produce_error(NotCoordinator), NotEnoughReplicas);
        assert_eq!(Support::Abortable.produce_error(ConcurrentTransactions), NotEnoughReplicas);
        assert_eq!(joining.produce_error(ConcurrentTransactions), ConcurrentTransactions);
        assert_eq!(old.produce_error(ProducerFenced), InvalidProducerEpoch);
        assert_eq!(old.produce_error(TransactionAbortable), InvalidTxnState, "as old clients know it");
        assert_eq!(joining.txn_offset_commit_error(NetworkException), CoordinatorLoadInProgress);
        assert_eq!(joining.txn_offset_commit_error(ProducerFenced), InvalidProducerEpoch);
        assert_eq!(marker_error(NotCoordinator), NotLeaderOrFollower);
    }
}
