//! DescribeProducers (key 61): the idempotent producers that a partition remembers (KIP-664).

use std::collections::HashSet;

use ottla_client::exception;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::describe_producers_response::{
    PartitionResponse, ProducerState, TopicResponse,
};
use ottla_protocol::messages::{DescribeProducersRequest, DescribeProducersResponse};

use crate::metadata::topic_names;
use crate::reply::{CloseReason, Outcome};
use crate::request::Call;
use crate::storage::nonblocking::Retry;

pub(crate) fn describe(call: &Call<'_>, retry: &mut Retry) -> Result<Outcome, CloseReason> {
    let mut request: DescribeProducersRequest = call.owned()?;
    call.check_partition_results(request.topics.iter().map(|it| (&*it.name, it.partition_indexes.len())))?;
    // Each repeat would list the partition's producers again.
    let mut seen: HashSet<(&str, i32)> = HashSet::new();
    for topic in &mut request.topics {
        let name = topic.name.as_str();
        topic.partition_indexes.retain(|index| seen.insert((name, *index)));
    }
    let image = call.services().metadata.image();
    let topics = request
        .topics
        .iter()
        .map(|topic| TopicResponse {
            name: topic.name.clone(),
            partitions: topic
                .partition_indexes
                .iter()
                .map(|&partition_index| {
                    let mut response = PartitionResponse { partition_index, ..Default::default() };
                    // Only topic-level errors have a message.
                    let producers = if let Err(why) = topic_names::check(&topic.name) {
                        response.error_message = Some(why);
                        Err(ErrorCode::InvalidTopicException)
                    } else if image.topics.by_name(&topic.name).is_none() {
                        let error = ErrorCode::UnknownTopicOrPartition;
                        response.error_message = Some(exception::message(error).to_owned());
                        Err(error)
                    } else {
                        call.services()
                            .replicas
                            .by_name(&topic.name, partition_index)
                            .and_then(|p| p.producers().map_err(|it| retry.record(it)))
                    };
                    match producers {
                        Ok(producers) => {
                            response.active_producers = producers
                                .into_iter()
                                .map(|p| ProducerState {
                                    producer_id: p.producer_id,
                                    producer_epoch: p.epoch.into(),
                                    last_sequence: p.last_sequence,
                                    last_timestamp: p.last_timestamp_ms,
                                    coordinator_epoch: p.coordinator_epoch,
                                    current_txn_start_offset: p.transaction_start.unwrap_or(-1),
                                })
                                .collect();
                        }
                        Err(error) => response.error_code = error.code(),
                    }
                    response
                })
                .collect(),
        })
        .collect();
    call.reply(&DescribeProducersResponse { topics, ..Default::default() })
}
