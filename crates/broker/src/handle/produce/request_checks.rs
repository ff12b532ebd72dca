//! Checks on a Produce request as a whole, made before anything is appended.

use std::collections::{BTreeMap, HashMap, HashSet};

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::ProduceRequestView;
use ottla_protocol::messages::produce_request::TopicProduceDataView;
use ottla_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use ottla_records::BatchHeader;
use uuid::Uuid;

use super::partition;
use crate::handle::duplicate_filter::DuplicateFilter;
use crate::request::Call;

/// The byte offset and mask of the transactional flag in a batch header.
const TRANSACTIONAL_AT: (usize, u8) = (22, 0x10);

/// Returns the error that fails the whole request, with Kafka's message if it has one: transactional records
/// without a transactional id, or from more than one producer.
pub(super) fn request_error(
    call: &Call<'_>,
    request: &ProduceRequestView<'_>,
) -> Option<(ErrorCode, Option<&'static str>)> {
    let mut first = None;
    for topic in request.topic_data {
        for data in topic.partition_data {
            let Some(header) = transactional(data.records.unwrap_or_default()) else { continue };
            if request.transactional_id.is_none() {
                return Some((ErrorCode::TransactionalIdAuthorizationFailed, None));
            }
            let producer = (header.producer_id, header.producer_epoch);
            if !header.has_producer_id() || first == Some(producer) {
                continue;
            }
            // Unknown partitions fail individually, regardless of their producer.
            let found = partition(call, &topic, data.index);
            if matches!(found, Err(ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId)) {
                continue;
            }
            if first.replace(producer).is_some() {
                let text = "Transactional records contained more than one producer ID";
                return Some((ErrorCode::InvalidProducerIdMapping, Some(text)));
            }
        }
    }
    None
}

/// Returns the batch header if the batch is transactional.
fn transactional(records: &[u8]) -> Option<BatchHeader> {
    let (at, bit) = TRANSACTIONAL_AT;
    records.get(at).filter(|bits| **bits & bit != 0)?;
    BatchHeader::parse(records).ok().filter(BatchHeader::is_transactional)
}

/// Builds the response that fails every partition with `error`.
pub(super) fn error_responses(
    request: &ProduceRequestView<'_>,
    error: ErrorCode,
    text: Option<&str>,
) -> Vec<TopicProduceResponse> {
    let overridden = overridden(request).unwrap_or_default();
    let (mut responses, mut indexes) = (Vec::new(), TopicIndexes::new());
    for (at, topic) in request.topic_data.iter().enumerate() {
        let place = topic_index(&mut indexes, &mut responses, &topic);
        for (index_at, data) in topic.partition_data.iter().enumerate() {
            if !overridden.contains(&(at, index_at)) {
                responses[place].partition_responses.push(PartitionProduceResponse {
                    index: data.index,
                    error_code: error.code(),
                    base_offset: -1,
                    error_message: text.map(str::to_owned),
                    ..Default::default()
                });
            }
        }
    }
    responses
}

/// The index of each topic's response, by its name and ID.
pub(super) type TopicIndexes<'a> = BTreeMap<(&'a str, Uuid), usize>;

/// Returns the index of the topic's response, adding one if needed.
pub(super) fn topic_index<'a>(
    indexes: &mut TopicIndexes<'a>,
    responses: &mut Vec<TopicProduceResponse>,
    topic: &TopicProduceDataView<'a>,
) -> usize {
    *indexes.entry((topic.name, topic.topic_id)).or_insert_with(|| push_topic(responses, topic))
}

/// Like [`topic_index`], for a topic that is known to appear only once.
pub(super) fn push_topic(
    responses: &mut Vec<TopicProduceResponse>,
    topic: &TopicProduceDataView<'_>,
) -> usize {
    responses.push(TopicProduceResponse {
        name: topic.name.to_owned(),
        topic_id: topic.topic_id,
        partition_responses: Vec::with_capacity(topic.partition_data.len().min(1024)),
    });
    responses.len() - 1
}

/// Returns the positions of entries that a later entry for the same partition overrides; as in Kafka, the
/// last one wins. Returns `None` if no topic or partition is repeated.
pub(super) fn overridden(request: &ProduceRequestView<'_>) -> Option<HashSet<(usize, usize)>> {
    if !may_repeat(request) {
        return None;
    }
    let (mut topics, mut last, mut overridden) = (HashSet::new(), HashMap::new(), HashSet::new());
    let mut repeats = false;
    for (at, topic) in request.topic_data.iter().enumerate() {
        repeats |= !topics.insert((topic.name, topic.topic_id));
        for (index_at, data) in topic.partition_data.iter().enumerate() {
            let key = (topic.name, topic.topic_id, data.index);
            overridden.extend(last.insert(key, (at, index_at)));
        }
    }
    (repeats || !overridden.is_empty()).then_some(overridden)
}

/// Checks quickly for duplicates, with false positives but no false negatives.
fn may_repeat(request: &ProduceRequestView<'_>) -> bool {
    let mut topics = DuplicateFilter::default();
    request.topic_data.iter().any(|topic| {
        let mut partitions = DuplicateFilter::default();
        topics.has_topic(topic.name, topic.topic_id)
            || topic.partition_data.iter().any(|data| partitions.has(data.index as u64))
    })
}
