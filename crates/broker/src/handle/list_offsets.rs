//! ListOffsets (key 2): looks up an offset by timestamp, including the special timestamps (KIP-734, KIP-405,
//! KIP-1005, KIP-1023).

use std::collections::HashSet;

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::list_offsets_request::ListOffsetsPartition;
use ottla_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use ottla_protocol::messages::{ListOffsetsRequestView, ListOffsetsResponse};

use crate::partition::{OffsetSpec, Requester};
use crate::reply::{ByTopic, CloseReason, Outcome};
use crate::request::Call;

/// The first version that returns the record's leader epoch (KIP-320).
const LEADER_EPOCH_FROM: i16 = 4;

/// The first version whose clients know OFFSET_NOT_AVAILABLE (KIP-207).
const OFFSET_NOT_AVAILABLE_FROM: i16 = 5;

/// The replica ids of non-brokers: consumers, and debugging tools that query a specific replica.
const CONSUMER: i32 = -1;
const DEBUGGER: i32 = -2;

/// The memory per partition for duplicate detection.
const SEEN_BYTES: usize = 2 * size_of::<(&str, i32)>();

pub(crate) fn handle(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: ListOffsetsRequestView<'_> = call.view()?;
    let read_committed = call.version() >= 2 && request.isolation_level == 1;
    let count = request.topics.iter().map(|topic| 1 + topic.partitions.len()).sum();
    call.check_response_size(count, size_of::<ListOffsetsPartitionResponse>() + SEEN_BYTES)?;
    let (mut seen, mut twice) = (HashSet::with_capacity(count.min(1024)), HashSet::new());
    for topic in request.topics {
        for p in topic.partitions {
            if !seen.insert((topic.name, p.partition_index)) {
                twice.insert((topic.name, p.partition_index));
            }
        }
    }
    let requester = requester(request.replica_id, read_committed);
    let mut topics = ByTopic::default();
    for topic in request.topics {
        for p in topic.partitions {
            // A duplicated partition gets a single error entry.
            let is_twice = twice.contains(&(topic.name, p.partition_index));
            if is_twice && !seen.remove(&(topic.name, p.partition_index)) {
                continue;
            }
            let entry = topics.topic(topic.name, |name: &&str| ListOffsetsTopicResponse {
                name: (*name).to_owned(),
                partitions: Vec::with_capacity(topic.partitions.len().min(1024)),
            });
            entry.partitions.push(partition_response(call, topic.name, &p, requester, is_twice));
        }
    }
    let topics = topics.into_topics();
    call.reply(&ListOffsetsResponse { topics, ..Default::default() })
}

fn requester(replica_id: i32, read_committed: bool) -> Requester {
    match replica_id {
        CONSUMER => Requester::Consumer { read_committed },
        DEBUGGER => Requester::Debugger,
        _ => Requester::Broker,
    }
}

fn partition_response(
    call: &Call<'_>,
    topic: &str,
    requested: &ListOffsetsPartition,
    requester: Requester,
    is_twice: bool,
) -> ListOffsetsPartitionResponse {
    let mut response = ListOffsetsPartitionResponse {
        partition_index: requested.partition_index,
        timestamp: -1,
        offset: -1,
        leader_epoch: -1,
        ..Default::default()
    };
    let found = match is_twice {
        true => Err(ErrorCode::InvalidRequest),
        false => look_up(call, topic, requested, requester),
    };
    match found {
        Ok(Some(found)) => {
            response.timestamp = found.timestamp_ms;
            response.offset = found.offset;
            // Older versions lack the field.
            if call.version() >= LEADER_EPOCH_FROM {
                response.leader_epoch = found.leader_epoch;
            }
        }
        Ok(None) => {}
        // The closest retriable error that older clients know.
        Err(ErrorCode::OffsetNotAvailable) if call.version() < OFFSET_NOT_AVAILABLE_FROM => {
            response.error_code = ErrorCode::LeaderNotAvailable.code();
        }
        Err(error) => response.error_code = error.code(),
    }
    response
}

fn look_up(
    call: &Call<'_>,
    topic: &str,
    requested: &ListOffsetsPartition,
    requester: Requester,
) -> Result<Option<crate::partition::FoundOffset>, ErrorCode> {
    // Each special timestamp requires the version that introduced it.
    let needs_version = match requested.timestamp {
        -1 | -2 => 1,
        -3 => 7,
        -4 => 8,
        -5 => 9,
        -6 => 11,
        timestamp if timestamp < -6 => i16::MAX,
        _ => 1,
    };
    if call.version() < needs_version {
        return Err(ErrorCode::UnsupportedVersion);
    }
    let partition = call.services().replicas.by_name(topic, requested.partition_index)?;
    let spec = match requested.timestamp {
        -1 => OffsetSpec::Latest,
        // Without tiered storage the earliest local offset is the earliest of all.
        -2 | -4 => OffsetSpec::Earliest,
        -3 => OffsetSpec::MaxTimestamp,
        -5 | -6 => OffsetSpec::Tiered,
        timestamp_ms => OffsetSpec::At(timestamp_ms),
    };
    partition.offset_of(spec, requester, requested.current_leader_epoch)
}
