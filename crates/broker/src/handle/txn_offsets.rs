//! TxnOffsetCommit (key 28): commits a group's offsets as part of a producer's transaction.

use ottla_base::ids::NO_SEQUENCE;
use ottla_groups::{Client, Request, Response};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::txn_offset_commit_request::TxnOffsetCommitRequestTopic;
use ottla_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use ottla_protocol::messages::{TxnOffsetCommitRequest, TxnOffsetCommitResponse};
use ottla_transactions::{Producer, Support, TopicPartition};

use crate::handle::offsets::{COORDINATOR_STOPPED, check_records, merge, take_missing};
use crate::handle::verification::{Verification, needs_verification};
use crate::metadata::topic_names;
use crate::reply::{CloseReason, Outcome};
use crate::request::Call;
use crate::storage::nonblocking::Retry;

/// The producer then finds its coordinator again, which may have moved by then, and retries.
const DISK_IS_STUCK: CloseReason =
    CloseReason::Other("the partition of the group's offsets is waiting for its disk");

/// The first version that names topics by id.
const IDS_FROM: i16 = 6;
/// Clients before this version cannot handle COORDINATOR_LOAD_IN_PROGRESS (KAFKA-7296).
const LOADING_FROM: i16 = 2;

pub(crate) fn commit(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let mut request: TxnOffsetCommitRequest = call.owned()?;
    let version = call.version();
    check_records(call, &request.group_id, request.topics.iter().map(|topic| topic.partitions.len()).sum())?;
    let image = call.services().metadata.image();
    let mut rejected = Vec::new();
    for topic in &mut request.topics {
        let by_id = version >= IDS_FROM;
        let found =
            if by_id { image.topics.by_id(topic.topic_id) } else { image.topics.by_name(&topic.name) };
        if let Some(found) = found.filter(|_| by_id) {
            topic.name = found.name.to_string();
        }
        let partitions = take_missing(found, &mut topic.partitions, |p| p.partition_index);
        if !partitions.is_empty() {
            let is_unknown = by_id && found.is_none();
            let error =
                if is_unknown { ErrorCode::UnknownTopicId } else { ErrorCode::UnknownTopicOrPartition };
            let (name, topic_id) = (topic.name.clone(), topic.topic_id);
            rejected.push(fail_all_partitions(
                &TxnOffsetCommitRequestTopic { name, topic_id, partitions },
                error,
            ));
        }
    }
    request.topics.retain(|topic| !topic.partitions.is_empty());
    if request.topics.is_empty() {
        return call.reply(&TxnOffsetCommitResponse { topics: rejected, ..Default::default() });
    }
    let (services, to) = (call.services().clone(), call.reply_to());
    let (client_id, host) = (call.head.client_id.unwrap_or_default().to_owned(), call.context.host());
    Ok(Outcome::Delayed(Box::pin(async move {
        let index = services.group_partition(&request.group_id);
        let support = Support::of_txn_offset_commit(version);
        let mut guard = None;
        // If this node does not lead the partition, the group's shard returns the error.
        if needs_verification(support, &services)
            && let Ok(partition) = services.replicas.by_name(topic_names::OFFSETS, index)
            && let producer = (request.producer_id, request.producer_epoch)
            && let Ok(Some(begun)) = Retry::for_a_while(|retry| {
                partition
                    .begin_verification(producer, NO_SEQUENCE, support.joins())
                    .map_err(|it| retry.record(it))
            })
            .await
            .ok_or(DISK_IS_STUCK)?
        {
            let verification = Verification {
                producer: Producer {
                    transactional_id: request.transactional_id.clone(),
                    id: request.producer_id,
                    epoch: request.producer_epoch,
                },
                support,
                partitions: vec![(TopicPartition::new(topic_names::OFFSETS, index), begun)],
            };
            let errors = verification.send(&services).await;
            if let Some(error) = errors.into_iter().find(|error| *error != ErrorCode::None) {
                let error = error_for_version(support.txn_offset_commit_error(error), version);
                let failed = request.topics.iter().map(|topic| fail_all_partitions(topic, error));
                let topics = merged(failed.collect(), rejected);
                return to.with(&TxnOffsetCommitResponse { topics, ..Default::default() });
            }
            guard = Some(begun.number());
        }
        let client = Client { id: &client_id, host: &host, api_version: version };
        let pending =
            services.groups.submit_request(index, client, Request::TxnOffsetCommit { request, guard });
        let Some(Response::TxnOffsetCommit(mut body)) = pending.wait().await else {
            return Err(COORDINATOR_STOPPED);
        };
        for partition in body.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
            let error = ErrorCode::from_i16(partition.error_code).unwrap_or(ErrorCode::UnknownServerError);
            partition.error_code = error_for_version(error, version).code();
        }
        body.topics = merged(body.topics, rejected);
        to.with(&body)
    })))
}

fn error_for_version(error: ErrorCode, version: i16) -> ErrorCode {
    match error {
        ErrorCode::CoordinatorLoadInProgress if version < LOADING_FROM => ErrorCode::CoordinatorNotAvailable,
        error => error,
    }
}

fn fail_all_partitions(
    topic: &TxnOffsetCommitRequestTopic,
    error: ErrorCode,
) -> TxnOffsetCommitResponseTopic {
    let partition =
        |index: i32| TxnOffsetCommitResponsePartition { partition_index: index, error_code: error.code() };
    TxnOffsetCommitResponseTopic {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partitions: topic.partitions.iter().map(|p| partition(p.partition_index)).collect(),
    }
}

/// Merges two topic lists so that each topic appears once.
fn merged(
    mut topics: Vec<TxnOffsetCommitResponseTopic>,
    more: Vec<TxnOffsetCommitResponseTopic>,
) -> Vec<TxnOffsetCommitResponseTopic> {
    let name = |topic: &TxnOffsetCommitResponseTopic| (topic.name.clone(), topic.topic_id);
    merge(&mut topics, more, name, |same, more| same.partitions.extend(more.partitions));
    topics
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_retriable_for_old_clients() {
        use ErrorCode::*;
        assert_eq!(error_for_version(CoordinatorLoadInProgress, 1), CoordinatorNotAvailable);
        assert_eq!(error_for_version(CoordinatorLoadInProgress, 2), CoordinatorLoadInProgress);
    }

    #[test]
    fn a_topic_appears_once_in_the_response() {
        let of = |name: &str, index| TxnOffsetCommitResponseTopic {
            name: name.into(),
            partitions: vec![TxnOffsetCommitResponsePartition { partition_index: index, error_code: 0 }],
            ..Default::default()
        };
        let all = merged(vec![of("a", 0), of("b", 0)], vec![of("b", 1), of("c", 0)]);
        let counts: Vec<_> = all.iter().map(|t| (t.name.as_str(), t.partitions.len())).collect();
        assert_eq!(counts, [("a", 1), ("b", 2), ("c", 1)]);
    }
}
