//! Applies `ottla.schema.validation.*` to one partition's records of a Produce request.

use ottla_config::SchemaValidation;
use tokio::time::{Instant, timeout_at};

use super::partition_error::PartitionError;
use crate::partition::{AppendRejection, Partition};
use crate::registry::Verdict;
use crate::services::Services;

/// Validates the records with the cached schemas. Returns whether the caller must still call [`with_registry`].
#[inline]
pub(super) fn needs_registry(
    services: &Services,
    partition: &Partition,
    records: &[u8],
) -> Result<bool, PartitionError> {
    if partition.schema_validation() == [SchemaValidation::None; 2] {
        return Ok(false);
    }
    match services.validator.check(&services.schemas, partition, records) {
        Verdict::Valid => Ok(false),
        Verdict::Invalid(batch) => Err(PartitionError::invalid_schema(partition, batch)),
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
        Verdict::Invalid(batch) => Err(PartitionError::invalid_schema(partition, batch)),
        Verdict::Unknown(why) => {
            let message =
                format!("the topic validates schemas, but the schema registry is unavailable: {why}");
            Err(PartitionError::from_append(partition, AppendRejection::Storage(message), records.len()))
        }
    }
}
