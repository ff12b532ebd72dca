//! Per-partition Produce errors and their responses.

use ottla_base::uuid_text;
use ottla_metadata::Image;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::produce_response::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse,
};
use ottla_records::validate::Rejected;
use tracing::{debug, error, info};
use uuid::Uuid;

use super::IDS_FROM;
use crate::partition::{AppendRejection, Partition};
use crate::registry::InvalidBatch;
use crate::request::Call;

/// The first version whose response names the current leader (KIP-951).
const LEADER_FROM: i16 = 10;
/// The first version whose clients know KAFKA_STORAGE_ERROR (KIP-112).
const STORAGE_ERROR_FROM: i16 = 4;

/// The reason why one partition's records were not appended.
pub(super) struct PartitionError {
    reason: AppendRejection,
    log_start_offset: i64,
    /// The records that failed schema validation, by their index in the batch.
    records: Vec<(i32, String)>,
}

impl PartitionError {
    /// Creates an error that was detected before the append.
    pub(super) fn before_append(error: ErrorCode) -> PartitionError {
        PartitionError { reason: AppendRejection::Code(error), log_start_offset: -1, records: Vec::new() }
    }

    /// Creates an error for a failed transaction verification.
    pub(super) fn unverified(error: ErrorCode, reason: String) -> PartitionError {
        PartitionError {
            reason: AppendRejection::Sequence(error, reason),
            log_start_offset: -1,
            records: Vec::new(),
        }
    }

    /// Creates an error for a failed append and updates the partition's metrics.
    pub(super) fn from_append(
        partition: &Partition,
        reason: AppendRejection,
        bytes: usize,
    ) -> PartitionError {
        let error = match &reason {
            AppendRejection::Rejected(rejected) => crate::handle::errors::of_rejected(rejected),
            AppendRejection::Code(error) | AppendRejection::Sequence(error, _) => *error,
            AppendRejection::Storage(_) | AppendRejection::Full(_) => ErrorCode::KafkaStorageError,
        };
        if error == ErrorCode::MessageTooLarge {
            partition.traffic().bytes_rejected.add(bytes as u64);
        }
        let mut log_start_offset = -1;
        if is_failure(&reason) {
            partition.traffic().failed_produce_requests.add(1);
            log_start_offset = partition.log_start();
        }
        PartitionError { reason, log_start_offset, records: Vec::new() }
    }

    /// Creates the error for a batch that failed schema validation.
    pub(super) fn invalid_schema(partition: &Partition, batch: InvalidBatch) -> PartitionError {
        let reason = AppendRejection::Sequence(ErrorCode::InvalidRecord, batch.message);
        PartitionError { records: batch.records, ..PartitionError::from_append(partition, reason, 0) }
    }

    /// Builds the partition's response. If the leader has moved, adds its endpoint to `endpoints`.
    pub(super) fn into_response(
        self,
        call: &Call<'_>,
        index: i32,
        (topic, topic_id): (&str, Uuid),
        endpoints: &mut Vec<NodeEndpoint>,
    ) -> PartitionProduceResponse {
        let log_start_offset = self.log_start_offset;
        let mut response =
            PartitionProduceResponse { index, base_offset: -1, log_start_offset, ..Default::default() };
        let display_name = || display_name(&call.services().metadata.image(), topic, topic_id, index);
        match self.reason {
            AppendRejection::Code(error) => {
                response.error_code = error.code();
                if error == ErrorCode::NotLeaderOrFollower && call.version() >= LEADER_FROM {
                    current_leader(call, (topic, topic_id), index, &mut response, endpoints);
                }
            }
            AppendRejection::Rejected(rejected) => {
                let error = crate::handle::errors::of_rejected(&rejected);
                let at = display_name();
                let message = rejected.message_in(&at);
                response.error_code = error.code();
                if let Rejected::Records { window, records, .. } = &rejected {
                    response.record_errors = records
                        .iter()
                        .map(|record| BatchIndexAndErrorMessage {
                            batch_index: record.index,
                            batch_index_error_message: Some(record.message_in(&at, *window)),
                        })
                        .collect();
                }
                // Log oversized batches at INFO, so that the topic's owner sees them and not only the client.
                let suppressed =
                    (error == ErrorCode::MessageTooLarge).then(|| call.services().lines.spend(call.now_ms()));
                match suppressed.flatten() {
                    Some(suppressed) => info!("rejected a batch for {at}: {message}{suppressed}"),
                    None => debug!("rejected a batch for {at}: {message}"),
                }
                response.error_message = Some(message);
            }
            AppendRejection::Sequence(error, message) => {
                response.error_code = error.code();
                response.error_message = Some(message);
                response.record_errors.extend(self.records.into_iter().map(|(batch_index, reason)| {
                    BatchIndexAndErrorMessage { batch_index, batch_index_error_message: Some(reason) }
                }));
            }
            AppendRejection::Storage(message) => {
                // Rate-limited: producers keep retrying, and the log lines must not fill the disk.
                if let Some(suppressed) = call.services().lines.spend(call.now_ms()) {
                    error!("failed to append to {}: {message}{suppressed}", display_name());
                }
                response.error_code = storage_error(call.version()).code();
            }
            // The disk space monitor logs this once.
            AppendRejection::Full(message) => {
                response.error_code = storage_error(call.version()).code();
                response.error_message = Some(message);
            }
        }
        response
    }
}

/// Returns the storage error for this version. Old clients do not know KAFKA_STORAGE_ERROR and would not
/// retry.
fn storage_error(version: i16) -> ErrorCode {
    if version < STORAGE_ERROR_FROM { ErrorCode::NotLeaderOrFollower } else { ErrorCode::KafkaStorageError }
}

/// Returns whether the error counts as a failed produce (Kafka's `failedProduceRequestRate`) and its response
/// carries the log start offset. Leadership, size, corruption and disk errors do not, nor does data that is
/// not a batch.
fn is_failure(rejection: &AppendRejection) -> bool {
    match rejection {
        AppendRejection::Code(error) => *error == ErrorCode::NotEnoughReplicas,
        AppendRejection::Storage(_) | AppendRejection::Full(_) => false,
        AppendRejection::Sequence(code, _) => {
            !matches!(code, ErrorCode::CorruptMessage | ErrorCode::RecordListTooLarge)
        }
        AppendRejection::Rejected(
            Rejected::Empty | Rejected::Trailing { .. } | Rejected::OldMagic { .. } | Rejected::Corrupt(_),
        ) => false,
        AppendRejection::Rejected(rejected) => !matches!(
            crate::handle::errors::of_rejected(rejected),
            ErrorCode::CorruptMessage | ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge
        ),
    }
}

/// Adds the current leader to the response, which saves the client a Metadata request (KIP-951).
fn current_leader(
    call: &Call<'_>,
    (topic, topic_id): (&str, Uuid),
    index: i32,
    response: &mut PartitionProduceResponse,
    endpoints: &mut Vec<NodeEndpoint>,
) {
    let image = call.services().metadata.image();
    let found =
        if call.version() >= IDS_FROM { image.topics.by_id(topic_id) } else { image.topics.by_name(topic) };
    let Some(partition) = found.and_then(|t| t.partition(index)) else { return };
    let Some(broker) = image.broker(partition.leader) else { return };
    let Some(endpoint) = broker.endpoint(&call.context.listener_name) else { return };
    response.current_leader = LeaderIdAndEpoch { leader_id: broker.id, leader_epoch: partition.leader_epoch };
    if !endpoints.iter().any(|e| e.node_id == broker.id) {
        endpoints.push(NodeEndpoint {
            node_id: broker.id,
            host: endpoint.host.to_string(),
            port: endpoint.port.into(),
            rack: broker.rack.as_ref().map(ToString::to_string),
        });
    }
}

/// Formats a partition as `topic-0` for a log line, even if the client sent only the topic id.
fn display_name(image: &Image, name: &str, id: Uuid, index: i32) -> String {
    match image.topics.by_id(id).filter(|_| name.is_empty()) {
        Some(topic) => format!("{}-{index}", topic.name),
        None if name.is_empty() => {
            format!("partition {index} of the topic with id {}", uuid_text::encode(&id))
        }
        None => format!("{name}-{index}"),
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::metadata_records::TopicRecord;

    use super::*;

    #[test]
    fn display_name_resolves_topic_ids() {
        let id = Uuid::from_u128(7);
        let mut delta = ottla_metadata::Delta::default();
        delta.replay(&TopicRecord { name: "t".into(), topic_id: id }.into()).unwrap();
        let display_name = |name, id| display_name(delta.after(), name, id, 3);
        assert_eq!(
            (display_name("", id), display_name("t", Uuid::nil())),
            ("t-3".to_owned(), "t-3".to_owned())
        );
        assert!(display_name("", Uuid::from_u128(8)).starts_with("partition 3 of the topic with id AAAA"));
    }
}
