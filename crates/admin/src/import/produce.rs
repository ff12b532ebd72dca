//! The Produce requests that carry commands to partitions.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use ottla_import::PartitionId;
use ottla_import::command::{ACKS, Command, Report, Request};
use ottla_import::importer::Failure;
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::produce_response::PartitionProduceResponse;
use ottla_protocol::messages::{ProduceRequest, ProduceResponse};
use ottla_protocol::wire::{EncodeError, Message, Records, Writer};
use ottla_protocol::{ApiKey, ErrorCode};

use crate::links::{Attempt, Link, error_code, rejected};

/// Later versions have only topic IDs. A command has the ID itself.
const VERSION: i16 = 12;
/// How long a broker waits for the ISR. The other partitions of the request wait as long, and the command can be repeated.
const WAIT_MS: i32 = 1_000;
const TIMEOUT: Duration = Duration::from_secs(10);
/// A request takes no further commands beyond these limits.
const MAX_BYTES: usize = 4 << 20;
const MAX_COMMANDS: usize = 1_000;
/// A smaller command is copied into the request, so that a write does not consist of many tiny buffers.
const MIN_SHARED_BYTES: usize = 4 << 10;

pub(super) type Item = (PartitionId, Request);

fn size(request: &Request) -> usize {
    match &request.command {
        Command::Append { batches, .. } => batches.iter().map(Bytes::len).sum(),
        _ => 0,
    }
}

/// Takes the commands of the next request.
pub(super) fn take_batch(queue: &mut VecDeque<Item>) -> Vec<Item> {
    let (mut batch, mut bytes) = (Vec::new(), 0);
    while batch.len() < MAX_COMMANDS
        && let Some(item) =
            queue.pop_front_if(|(_, request)| bytes == 0 || bytes + size(request) <= MAX_BYTES)
    {
        bytes += size(&item.1);
        batch.push(item);
    }
    batch
}

/// Returns the body of the request, in pieces that share the batches' memory.
fn encode(items: &[Item]) -> Result<Vec<Bytes>, EncodeError> {
    let (mut topics, mut shared) = (BTreeMap::<&str, Vec<_>>::new(), Vec::new());
    for (id, request) in items {
        let pieces = request.encode();
        let len = pieces.iter().map(Bytes::len).sum();
        let records = if len < MIN_SHARED_BYTES {
            Records::Bytes(pieces.concat().into())
        } else {
            shared.push(pieces);
            Records::Elsewhere { len, token: shared.len() - 1 }
        };
        topics
            .entry(&id.topic)
            .or_default()
            .push(PartitionProduceData { index: id.index, records: Some(records) });
    }
    let topic = |(name, partition_data): (&str, _)| TopicProduceData {
        name: name.to_owned(),
        partition_data,
        ..Default::default()
    };
    let topic_data = topics.into_iter().map(topic).collect();
    let request = ProduceRequest { transactional_id: None, acks: ACKS, timeout_ms: WAIT_MS, topic_data };
    let mut writer = Writer::new(Vec::new(), VERSION, ProduceRequest::is_flexible(VERSION));
    request.write(&mut writer)?;
    let (bytes, gathered) = writer.into_parts();
    let (bytes, mut body, mut from) = (Bytes::from(bytes), Vec::new(), 0);
    for part in gathered {
        body.push(bytes.slice(from..part.at));
        from = part.at;
        match part.records {
            Records::Bytes(records) => body.push(records),
            Records::Elsewhere { token, .. } => body.append(&mut shared[token]),
        }
    }
    body.push(bytes.slice(from..));
    Ok(body)
}

fn report(id: &PartitionId, broker: i32, response: &PartitionProduceResponse) -> Attempt<Report> {
    let (code, message) = (error_code(response.error_code), response.error_message.as_deref());
    let action = || format!("import {id} on broker {broker}");
    let advice = match code {
        ErrorCode::None => {
            let report = message.unwrap_or_default().parse::<Report>();
            return report.map_err(|why| {
                Failure::Fatal(format!(
                    "failed to {}: {why}; run the same release of Ottla everywhere",
                    action()
                ))
            });
        }
        ErrorCode::InvalidRequiredAcks | ErrorCode::InvalidRequest => {
            "the broker cannot import, so run this release of Ottla on every node"
        }
        ErrorCode::CorruptMessage
        | ErrorCode::InvalidRecord
        | ErrorCode::UnsupportedForMessageFormat
        | ErrorCode::UnsupportedCompressionType => {
            "verify the backup or the source's partition, or exclude the topic"
        }
        ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge => {
            "raise max.message.bytes and segment.bytes of the topic"
        }
        _ => return Err(rejected(action(), code, message, "ALTER on the cluster and WRITE on the topic")),
    };
    Err(Failure::Fatal(format!("{}; {advice}", rejected(action(), code, message, ""))))
}

async fn call(link: &mut Link, items: &[Item]) -> Attempt<ProduceResponse> {
    let body = encode(items).map_err(|why| link.fail(ApiKey::Produce, why.into()))?;
    let body = link.call_encoded(ApiKey::Produce, VERSION, body, TIMEOUT).await?;
    let response = ProduceResponse::decode_response(&body, VERSION);
    response.map_err(|why| link.fail(ApiKey::Produce, why.into()))
}

/// Sends one request, and returns one result for each command, in order.
pub(super) async fn send(link: &mut Link, items: &[Item]) -> Vec<Attempt<Report>> {
    let response = match call(link, items).await {
        Ok(response) => response,
        Err(failure) => return vec![Err(failure); items.len()],
    };
    link.throttle(response.throttle_time_ms);
    let mut found = BTreeMap::new();
    for topic in &response.responses {
        found.extend(topic.partition_responses.iter().map(|it| ((it.index, topic.name.as_str()), it)));
    }
    let result = |(id, _): &Item| match found.get(&(id.index, &*id.topic)) {
        Some(response) => report(id, link.id(), response),
        None => Err(Failure::Retriable(format!("the response of broker {} lacks {id}", link.id()))),
    };
    items.iter().map(result).collect()
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    fn append(topic: &str, bytes: usize) -> Item {
        let command = Command::Append { end_offset: 3, batches: vec![vec![7; bytes].into()] };
        (PartitionId::new(topic, 0), Request::new(Uuid::from_u128(1), "mirror.dr", command))
    }

    #[test]
    fn large_batches_are_not_copied_and_all_commands_arrive() {
        let items = [append("c", 1 << 16), append("a", 10), append("b", 1 << 15)];
        let body = encode(&items).unwrap();
        let Command::Append { batches, .. } = &items[0].1.command else { unreachable!() };
        assert!(body.iter().any(|piece| piece.as_ptr() == batches[0].as_ptr()));
        let request = ProduceRequest::decode(&body.concat(), VERSION).unwrap();
        let decoded = request.topic_data.iter().map(|topic| {
            let records = topic.partition_data[0].records.as_ref().unwrap().as_bytes().unwrap();
            (PartitionId::new(topic.name.as_str(), 0), Request::decode(records.clone()).unwrap())
        });
        assert!(decoded.eq([1, 2, 0].map(|at| items[at].clone())));
    }

    #[test]
    fn a_command_above_the_limit_is_sent_alone() {
        let mut queue =
            VecDeque::from([append("a", 1), append("b", MAX_BYTES + 1), append("c", 1), append("d", 1)]);
        assert_eq!([(); 4].map(|()| take_batch(&mut queue).len()), [1, 1, 2, 0]);
    }

    #[test]
    fn only_errors_that_repeating_cannot_resolve_are_fatal() {
        let is_fatal = |code: ErrorCode| {
            let response = PartitionProduceResponse { error_code: code.code(), ..Default::default() };
            matches!(report(&PartitionId::new("t", 0), 1, &response), Err(Failure::Fatal(_)))
        };
        use ErrorCode::*;
        assert!(
            [None, InvalidRequiredAcks, ClusterAuthorizationFailed, CorruptMessage].into_iter().all(is_fatal)
        );
        assert!(
            ![NotLeaderOrFollower, UnknownTopicId, NotEnoughReplicas, RequestTimedOut]
                .into_iter()
                .any(is_fatal)
        );
    }
}
