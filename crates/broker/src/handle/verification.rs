//! Transaction verification (KIP-890, Kafka's `AddPartitionsToTxnManager`). Before a transactional write, the
//! broker checks with the transaction coordinator that the partition is in the transaction. For clients that
//! use transaction version 2, it adds the partition instead.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_log::VerificationGuard;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use ottla_protocol::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};
use ottla_transactions::{Producer, Request, Response, Support, TopicPartition};
use tokio::time::{Instant, sleep};

use crate::metadata::topic_names;
use crate::services::Services;

/// The first version of AddPartitionsToTxn that brokers can send (Kafka 3.6).
const VERIFICATION_FROM: i16 = 4;

/// Returns whether this client's writes require a call to the coordinator.
pub(super) fn needs_verification(support: Support, services: &Services) -> bool {
    support.joins() || services.replicas.brokers().verifies_transactions()
}

/// An error code and its message for the client.
pub(super) type Failure = (ErrorCode, String);

/// A request to verify or add partitions for one producer.
#[derive(Debug)]
pub(super) struct Verification {
    pub(super) producer: Producer,
    pub(super) support: Support,
    pub(super) partitions: Vec<(TopicPartition, VerificationGuard)>,
}

/// The verification guard or error of each checked partition.
#[derive(Debug, Default)]
pub(super) struct VerificationResults(HashMap<TopicPartition, Result<VerificationGuard, Failure>>);

impl VerificationResults {
    /// Returns the guard for an append, or `None` if the partition needed no verification.
    pub(super) fn of(&self, topic: &str, partition: i32) -> Result<Option<VerificationGuard>, Failure> {
        if self.0.is_empty() {
            return Ok(None);
        }
        self.0.get(&TopicPartition::new(topic, partition)).cloned().transpose()
    }
}

impl Verification {
    /// Sends the request once. Returns an error code per partition, in order.
    pub(super) async fn send(&self, services: &Arc<Services>) -> Vec<ErrorCode> {
        let count = self.partitions.len();
        let image = services.metadata.image();
        let index = services.transaction_partition(&self.producer.transactional_id);
        let leader = image.partition(topic_names::TRANSACTIONS, index).map(|partition| partition.leader);
        let listener = &services.config.current().listeners.inter_broker_name;
        let Some(leader) = leader.filter(|leader| image.is_alive(*leader, listener)) else {
            return vec![ErrorCode::CoordinatorNotAvailable; count];
        };
        let error_codes = if leader == services.config.node_id() {
            self.send_locally(services, index).await
        } else {
            match services.inter_broker.call_from_version(leader, self.request(), VERIFICATION_FROM).await {
                Ok(response) => self.error_codes(&response),
                // As in Kafka, verification is skipped if the coordinator does not support it.
                Err(ErrorCode::UnsupportedVersion) => vec![ErrorCode::None; count],
                Err(error) => vec![error; count],
            }
        };
        error_codes.into_iter().map(|error| self.support.client_error(error)).collect()
    }

    async fn send_locally(&self, services: &Services, index: i32) -> Vec<ErrorCode> {
        let count = self.partitions.len();
        match services.transactions.submit_request(index, self.local_request()).wait().await {
            Some(Response::AddPartitions(error)) => vec![error; count],
            Some(Response::Verify(errors)) => errors,
            _ => vec![ErrorCode::NotCoordinator; count],
        }
    }

    /// Builds the request for a local shard.
    fn local_request(&self) -> Request {
        let partitions = self.partitions.iter().map(|(at, _)| at.clone()).collect();
        self.support.verification_request(self.producer.clone(), partitions)
    }

    /// Builds the request for a remote coordinator.
    fn request(&self) -> AddPartitionsToTxnRequest {
        let mut topics: Vec<AddPartitionsToTxnTopic> = Vec::new();
        for (at, _) in &self.partitions {
            match topics.iter_mut().find(|topic| *topic.name == *at.topic) {
                Some(topic) => topic.partitions.push(at.partition),
                None => topics.push(AddPartitionsToTxnTopic {
                    name: at.topic.to_string(),
                    partitions: vec![at.partition],
                }),
            }
        }
        let transaction = AddPartitionsToTxnTransaction {
            transactional_id: self.producer.transactional_id.clone(),
            producer_id: self.producer.id,
            producer_epoch: self.producer.epoch,
            verify_only: !self.support.joins(),
            topics,
        };
        AddPartitionsToTxnRequest { transactions: vec![transaction], ..Default::default() }
    }

    fn error_codes(&self, response: &AddPartitionsToTxnResponse) -> Vec<ErrorCode> {
        let known = |code: i16| ErrorCode::from_i16(code).unwrap_or(ErrorCode::UnknownServerError);
        let whole = match known(response.error_code) {
            ErrorCode::None => ErrorCode::UnknownServerError,
            // The broker was denied, not the client, so the client must not see an authorization error.
            ErrorCode::ClusterAuthorizationFailed => ErrorCode::InvalidTxnState,
            error => error,
        };
        let result = response
            .results_by_transaction
            .iter()
            .find(|result| result.transactional_id == self.producer.transactional_id);
        let of = |at: &TopicPartition| {
            let topic = result?.topic_results.iter().find(|topic| *topic.name == *at.topic)?;
            let partition = topic.results_by_partition.iter().find(|p| p.partition_index == at.partition)?;
            Some(known(partition.partition_error_code))
        };
        let has_failed = response.error_code != 0;
        self.partitions
            .iter()
            .map(|(at, _)| if has_failed { whole } else { of(at).unwrap_or(whole) })
            .collect()
    }

    /// Returns whether to retry because the previous transaction is still completing. Clients before
    /// transaction version 2 retry by themselves.
    fn should_retry(&self, errors: &[ErrorCode]) -> bool {
        self.support.joins() && errors.contains(&ErrorCode::ConcurrentTransactions)
    }

    /// Verifies the partitions of a Produce request. Retries briefly on CONCURRENT_TRANSACTIONS, because the
    /// client would back off for longer and resend all its records.
    pub(super) async fn verify_for_produce(self, services: &Arc<Services>) -> VerificationResults {
        let begun = Instant::now();
        let errors = loop {
            let errors = self.send(services).await;
            if !self.should_retry(&errors) {
                break errors;
            }
            let config = services.config.current();
            let millis = |key| Duration::from_millis(config.settings().int(key).max(0) as u64);
            if begun.elapsed() >= millis("add.partitions.to.txn.retry.backoff.max.ms") {
                break errors;
            }
            sleep(millis("add.partitions.to.txn.retry.backoff.ms")).await;
        };
        let support = self.support;
        let result = |guard, error| match error {
            ErrorCode::None => Ok(guard),
            error => Err(of_produce(error, support)),
        };
        let results = self.partitions.into_iter().zip(errors);
        VerificationResults(results.map(|((at, guard), error)| (at, result(guard, error))).collect())
    }
}

/// Converts a coordinator error to one that producers understand, with a message that names the original.
fn of_produce(error: ErrorCode, support: Support) -> Failure {
    let client_error = support.produce_error(error);
    let message = match client_error {
        client_error if client_error != error => format!(
            "Unable to verify the partition has been added to the transaction. Underlying error: {error}"
        ),
        ErrorCode::InvalidTxnState => "Partition was not added to the transaction".to_owned(),
        _ => format!("the transaction coordinator rejected the partition: {error}"),
    };
    (client_error, message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_protocol::messages::add_partitions_to_txn_response::{
        AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
    };

    fn verification(support: Support) -> Verification {
        let producer = Producer { transactional_id: "tx".into(), id: 7, epoch: 3 };
        let guard = VerificationGuard::from_number(1);
        let partitions = [("a", 0), ("b", 1), ("a", 2)].map(|(t, p)| (TopicPartition::new(t, p), guard));
        Verification { producer, support, partitions: partitions.into() }
    }

    #[test]
    fn transaction_v2_adds_partitions_and_v1_only_verifies() {
        for (support, verify_only) in [(Support::Joining, false), (Support::Abortable, true)] {
            let request = verification(support).request();
            let [transaction] = &request.transactions[..] else { panic!("{request:?}") };
            assert_eq!(transaction.verify_only, verify_only);
            let topics: Vec<_> =
                transaction.topics.iter().map(|t| (t.name.as_str(), t.partitions.clone())).collect();
            assert_eq!(topics, [("a", vec![0, 2]), ("b", vec![1])]);
        }
        assert!(matches!(
            verification(Support::Joining).local_request(),
            Request::AddPartitions { client_version: 2, .. }
        ));
        assert!(matches!(verification(Support::Abortable).local_request(), Request::Verify { .. }));
    }

    #[test]
    fn the_request_encodes_in_exactly_the_versions_that_are_negotiated() {
        use ottla_protocol::wire::Message;
        for version in AddPartitionsToTxnRequest::MIN_VERSION..=AddPartitionsToTxnRequest::MAX_VERSION {
            let encoded = verification(Support::Nothing).request().to_vec(version);
            assert_eq!(encoded.is_ok(), version >= VERIFICATION_FROM, "version {version}");
        }
    }

    #[test]
    fn concurrent_transactions_is_retried_only_for_v2() {
        let early = [ErrorCode::None, ErrorCode::ConcurrentTransactions];
        assert!(verification(Support::Joining).should_retry(&early));
        assert!(!verification(Support::Joining).should_retry(&[ErrorCode::None, ErrorCode::NotCoordinator]));
        assert!(!verification(Support::Abortable).should_retry(&early));
    }

    #[test]
    fn partitions_missing_from_the_response_fail() {
        let result = |partition_index, error: ErrorCode| AddPartitionsToTxnPartitionResult {
            partition_index,
            partition_error_code: error.code(),
        };
        let topic = AddPartitionsToTxnTopicResult {
            name: "a".into(),
            results_by_partition: vec![
                result(2, ErrorCode::TransactionAbortable),
                result(0, ErrorCode::None),
            ],
        };
        let of_txn = AddPartitionsToTxnResult { transactional_id: "tx".into(), topic_results: vec![topic] };
        let mut response =
            AddPartitionsToTxnResponse { results_by_transaction: vec![of_txn], ..Default::default() };
        let verification = verification(Support::Nothing);
        let errors = verification.error_codes(&response);
        let unsaid = ErrorCode::UnknownServerError;
        assert_eq!(errors, [ErrorCode::None, unsaid, ErrorCode::TransactionAbortable]);
        assert_eq!(
            verification.support.client_error(errors[2]),
            ErrorCode::InvalidTxnState,
            "as old clients know it"
        );
        response.error_code = ErrorCode::ClusterAuthorizationFailed.code();
        assert_eq!(verification.error_codes(&response), [ErrorCode::InvalidTxnState; 3]);
    }

    #[test]
    fn coordinator_errors_are_mapped_for_producers() {
        let (code, message) = of_produce(ErrorCode::NotCoordinator, Support::Joining);
        assert_eq!(code, ErrorCode::NotEnoughReplicas);
        assert!(message.ends_with("Underlying error: NOT_COORDINATOR"), "{message}");
        let (code, message) = of_produce(ErrorCode::InvalidTxnState, Support::Nothing);
        assert_eq!(
            (code, &*message),
            (ErrorCode::InvalidTxnState, "Partition was not added to the transaction")
        );
    }
}
