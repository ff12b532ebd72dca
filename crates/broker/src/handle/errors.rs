//! Maps typed errors to Kafka error codes.

use ottla_protocol::ErrorCode;
use ottla_records::validate::{Rejected, RejectionKind};

/// Returns the error code for a rejected batch.
pub(crate) fn of_rejected(rejected: &Rejected) -> ErrorCode {
    // Kafka treats a truncated batch as no batch at all.
    if matches!(rejected, Rejected::Corrupt(error) if error.is_torn()) {
        return ErrorCode::InvalidRecord;
    }
    match rejected.kind() {
        RejectionKind::Corrupt => ErrorCode::CorruptMessage,
        RejectionKind::Invalid => ErrorCode::InvalidRecord,
        RejectionKind::Timestamp => ErrorCode::InvalidTimestamp,
        RejectionKind::TooLarge => ErrorCode::MessageTooLarge,
    }
}
