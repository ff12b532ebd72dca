//! Remembers the batches of idempotent producers that fail with a retriable error, so that none of their later batches is
//! written first ([`ottla_replica::ProducerOrder`]).

use ottla_metadata::Image;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::ProduceRequestView;
use ottla_protocol::messages::produce_request::TopicProduceDataView;
use ottla_protocol::messages::produce_response::TopicProduceResponse;
use ottla_records::BatchHeader;
use ottla_replica::{ProducerBatch, TopicKey};
use uuid::Uuid;

use super::IDS_FROM;
use crate::reply::CloseReason;
use crate::request::Call;
use crate::services::Services;

/// The batches behind one that cannot be remembered must not be read.
const TOO_MANY: CloseReason = CloseReason::Other(
    "a batch failed while too many others wait for their retry; the producer must reconnect",
);

/// An idempotent producer's batch, without its records.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sent {
    batch: ProducerBatch,
    /// Java's producer splits such a batch if it is too large, and sends the parts with the same sequence numbers.
    has_several_records: bool,
}

impl Sent {
    pub(super) fn of(records: &[u8]) -> Option<Sent> {
        let header = BatchHeader::parse(records).ok()?;
        Some(Sent { batch: ProducerBatch::of(&header)?, has_several_records: header.last_offset_delta > 0 })
    }

    /// Remembers the batch if the producer will retry the error in the response for partition number `at`.
    pub(super) fn responded(
        self,
        services: &Services,
        topic: &TopicProduceResponse,
        at: usize,
    ) -> Result<(), CloseReason> {
        let response = &topic.partition_responses[at];
        let is_retried = ErrorCode::from_i16(response.error_code).is_some_and(|error| {
            ottla_client::exception::retriable(error)
                || error == ErrorCode::ConcurrentTransactions
                || (error == ErrorCode::MessageTooLarge && self.has_several_records)
        });
        if is_retried {
            self.remember(services, (&topic.name, topic.topic_id), response.index)
        } else {
            Ok(())
        }
    }

    fn remember(self, services: &Services, (name, id): (&str, Uuid), index: i32) -> Result<(), CloseReason> {
        let topic = if name.is_empty() { TopicKey::of_id(id) } else { TopicKey::of_name(name) };
        let is_remembered = services.replicas.brokers().batch_failed((topic, index), self.batch);
        is_remembered.then_some(()).ok_or(TOO_MANY)
    }
}

/// Remembers all batches of a topic.
pub(super) fn topic_failed(services: &Services, topic: &TopicProduceDataView<'_>) -> Result<(), CloseReason> {
    for data in topic.partition_data {
        if let Some(sent) = Sent::of(data.records.unwrap_or_default()) {
            sent.remember(services, (topic.name, topic.topic_id), data.index)?;
        }
    }
    Ok(())
}

/// Remembers the batches that the ACL check fails with UNKNOWN_TOPIC_ID, which the handler never sees.
pub(crate) fn remember_unknown_topics(call: &Call<'_>, image: &Image) -> Result<(), CloseReason> {
    let request: ProduceRequestView<'_> = call.view()?;
    let is_unknown = |topic: &TopicProduceDataView<'_>| {
        call.version() >= IDS_FROM && image.topics.by_id(topic.topic_id).is_none()
    };
    request.topic_data.iter().filter(is_unknown).try_for_each(|topic| topic_failed(call.services(), &topic))
}
