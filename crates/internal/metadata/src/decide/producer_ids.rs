//! AllocateProducerIds: assigns blocks of producer ids to brokers.

use ottla_base::ids::RECOVERY_EPOCHS;
use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::allocate_producer_ids_request::AllocateProducerIdsRequest;
use ottla_protocol::messages::allocate_producer_ids_response::AllocateProducerIdsResponse;
use ottla_protocol::metadata_records::MetadataRecord;
use ottla_protocol::metadata_records::producer_ids_record::ProducerIdsRecord;

use super::{Decision, View};

/// Ids in a block.
pub(crate) const PRODUCER_ID_BLOCK: i32 = 1_000;

/// After the n-th recovery of the quorum, IDs start at no less than n times this.
const IDS_PER_RECOVERY: i64 = 1 << 40;

impl View<'_> {
    /// Gives a broker the next block of producer ids (AllocateProducerIds).
    pub fn allocate_producer_ids(
        &self,
        request: &AllocateProducerIdsRequest,
    ) -> Decision<AllocateProducerIdsResponse> {
        let reject = |code: ErrorCode| {
            Decision::read(AllocateProducerIdsResponse {
                error_code: code.code(),
                ..AllocateProducerIdsResponse::default()
            })
        };
        if let Err(error) = self.check_broker_epoch(request.broker_id, request.broker_epoch) {
            return reject(error.code);
        }
        // The log from which a quorum was recovered may lack allocations. A producer that got such an ID again would have its
        // batches acknowledged and dropped as duplicates.
        let recoveries = i64::from(self.image.provenance.epoch.max(0) / RECOVERY_EPOCHS);
        let first = self.image.next_producer_id.0.max(recoveries * IDS_PER_RECOVERY);
        let Some(next) = first.checked_add(PRODUCER_ID_BLOCK.into()) else {
            return reject(ErrorCode::UnknownServerError);
        };
        let record = ProducerIdsRecord {
            broker_id: request.broker_id,
            broker_epoch: request.broker_epoch,
            next_producer_id: next,
        };
        let response = AllocateProducerIdsResponse {
            throttle_time_ms: 0,
            error_code: 0,
            producer_id_start: first,
            producer_id_len: PRODUCER_ID_BLOCK,
        };
        Decision::of(vec![(MetadataRecord::ProducerIdsRecord(record), 0)], response)
    }
}
