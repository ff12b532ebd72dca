//! Applies `ottla.schema.validation.*` to one partition's records of a Produce request.

use ottla_config::SchemaValidation;
use ottla_protocol::ErrorCode;
use ottla_records::BatchHeader;
use tokio::time::{Instant, timeout_at};

use super::partition_error::PartitionError;
use crate::partition::{AppendRejection, Partition};
use crate::registry::{InvalidBatch, Verdict};
use crate::services::Services;

#[inline]
pub(super) fn applies(partition: &Partition) -> bool {
    partition.schema_validation() != [SchemaValidation::None; 2]
}

/// Validates the records with the cached schemas. Returns whether the caller must still call [`with_registry`].
#[inline]
pub(super) fn needs_registry(
    services: &Services,
    partition: &Partition,
    records: &[u8],
) -> Result<bool, PartitionError> {
    if !applies(partition) {
        return Ok(false);
    }
    match services.validator.check(&services.schemas, partition, records) {
        Verdict::Valid => Ok(false),
        Verdict::Invalid(batch) => reject_unless_retry(partition, records, batch).map(|()| false),
        Verdict::Unknown(_) => Ok(true),
    }
}

/// Validates the records with the registry's current state. If it is unavailable, the error is one that producers retry.
pub(super) async fn with_registry(
    services: &Services,
    partition: &Partition,
    records: &[u8],
    deadline: Instant,
) -> Result<(), PartitionError> {
    let check = services.validator.check_with_registry(&services.schemas, partition, records);
    match timeout_at(deadline, check)
        .await
        .unwrap_or_else(|_| Verdict::Unknown("it did not respond in time".to_owned()))
    {
        Verdict::Valid => Ok(()),
        Verdict::Invalid(batch) => reject_unless_retry(partition, records, batch),
        Verdict::Unknown(why) => {
            let message =
                format!("the topic validates schemas, but the schema registry is unavailable: {why}");
            Err(PartitionError::from_append(partition, AppendRejection::Storage(message), records.len()))
        }
    }
}

/// A batch that was written before its schema was deleted must not be reported as rejected when its producer retries it. The
/// append acknowledges it as a duplicate.
fn reject_unless_retry(
    partition: &Partition,
    records: &[u8],
    batch: InvalidBatch,
) -> Result<(), PartitionError> {
    let idempotent = BatchHeader::parse(records).ok().filter(BatchHeader::has_producer_id);
    match idempotent.map_or(Some(false), |header| partition.is_retry(&header)) {
        Some(true) => Ok(()),
        Some(false) => Err(PartitionError::invalid_schema(partition, batch)),
        None => Err(PartitionError::before_append(ErrorCode::RequestTimedOut)),
    }
}
