//! ListOffsets (key 2): looks up an offset by timestamp, including the special timestamps (KIP-734, KIP-405,
//! KIP-1005, KIP-1023).

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::list_offsets_request::ListOffsetsPartition;
use ottla_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use ottla_protocol::messages::{ListOffsetsRequestView, ListOffsetsResponse};

use crate::partition::tier::{Lookup, MAX_TIMESTAMP, TierOffset, TimestampQuery};
use crate::partition::{FoundOffset, OffsetSpec, Partition, Requester};
use crate::reply::{ByTopic, CloseReason, Outcome};
use crate::request::Call;
use crate::storage::nonblocking::{RequestError, Retry};

/// The first version that returns the record's leader epoch (KIP-320).
const LEADER_EPOCH_FROM: i16 = 4;

/// The first version whose clients know OFFSET_NOT_AVAILABLE (KIP-207).
const OFFSET_NOT_AVAILABLE_FROM: i16 = 5;

/// The replica ids of non-brokers: consumers, and debugging tools that query a specific replica.
const CONSUMER: i32 = -1;
const DEBUGGER: i32 = -2;

/// The memory per partition for duplicate detection.
const SEEN_BYTES: usize = 2 * size_of::<(&str, i32)>();

pub(crate) fn handle(call: &Call<'_>, retry: &mut Retry) -> Result<Outcome, CloseReason> {
    let request: ListOffsetsRequestView<'_> = call.view()?;
    let read_committed = call.version() >= 2 && request.isolation_level == 1;
    let count = request.topics.iter().map(|topic| 1 + topic.partitions.len()).sum();
    call.check_response_size(count, size_of::<ListOffsetsPartitionResponse>() + SEEN_BYTES)?;
    call.check_name_copies(request.topics.iter().map(|it| (it.name, it.partitions.len())))?;
    let (mut seen, mut twice) = (HashSet::with_capacity(count.min(1024)), HashSet::new());
    for topic in request.topics {
        for p in topic.partitions {
            if !seen.insert((topic.name, p.partition_index)) {
                twice.insert((topic.name, p.partition_index));
            }
        }
    }
    let requester = requester(request.replica_id, read_committed);
    let (mut topics, mut tiered) = (ByTopic::default(), Vec::new());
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
            let found = match is_twice {
                true => Err(ErrorCode::InvalidRequest),
                false => partition(call, topic.name, &p),
            };
            let found = found.and_then(|partition| {
                let is_by_time = p.timestamp >= 0 || p.timestamp == MAX_TIMESTAMP;
                if !is_by_time || !partition.is_tiered() || call.services().tier.is_none() {
                    return look_up(&partition, &p, requester).map_err(|it| retry.record(it));
                }
                let query = TimestampQuery {
                    timestamp_ms: p.timestamp,
                    requester,
                    current_leader_epoch: p.current_leader_epoch,
                    timeout_ms: request.timeout_ms,
                };
                tiered.push((partition, query));
                Ok(None)
            });
            entry.partitions.push(partition_response(call.version(), p.partition_index, found));
        }
    }
    let mut response = ListOffsetsResponse { topics: topics.into_topics(), ..Default::default() };
    if tiered.is_empty() {
        return call.reply(&response);
    }
    let to = call.reply_to();
    Ok(Outcome::Delayed(Box::pin(async move {
        let mut lookups: HashMap<_, _> = tiered
            .into_iter()
            .map(|(partition, query)| {
                ((partition.shared_topic(), partition.index()), partition.tiered_offset_at(query))
            })
            .collect();
        for topic in &mut response.topics {
            let name = Arc::<str>::from(&*topic.name);
            for entry in &mut topic.partitions {
                if let Some(lookup) = lookups.remove(&(name.clone(), entry.partition_index)) {
                    *entry = partition_response(to.version, entry.partition_index, lookup.await);
                }
            }
        }
        to.with(&response)
    })))
}

fn requester(replica_id: i32, read_committed: bool) -> Requester {
    match replica_id {
        CONSUMER => Requester::Consumer { read_committed },
        DEBUGGER => Requester::Debugger,
        _ => Requester::Broker,
    }
}

fn partition_response(version: i16, partition_index: i32, found: Lookup) -> ListOffsetsPartitionResponse {
    let mut response = ListOffsetsPartitionResponse {
        partition_index,
        timestamp: -1,
        offset: -1,
        leader_epoch: -1,
        ..Default::default()
    };
    match found {
        Ok(Some(found)) => {
            response.timestamp = found.timestamp_ms;
            response.offset = found.offset;
            // Older versions lack the field.
            if version >= LEADER_EPOCH_FROM {
                response.leader_epoch = found.leader_epoch;
            }
        }
        Ok(None) => {}
        // The closest retriable error that older clients know.
        Err(ErrorCode::OffsetNotAvailable) if version < OFFSET_NOT_AVAILABLE_FROM => {
            response.error_code = ErrorCode::LeaderNotAvailable.code();
        }
        Err(error) => response.error_code = error.code(),
    }
    response
}

fn partition(
    call: &Call<'_>,
    topic: &str,
    requested: &ListOffsetsPartition,
) -> Result<Arc<Partition>, ErrorCode> {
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
    call.services().replicas.by_name(topic, requested.partition_index)
}

fn look_up(
    partition: &Partition,
    requested: &ListOffsetsPartition,
    requester: Requester,
) -> Result<Option<FoundOffset>, RequestError> {
    let tier_offset = |which| partition.tier_offset(which, requester, requested.current_leader_epoch);
    let spec = match requested.timestamp {
        -1 => OffsetSpec::Latest,
        -2 => OffsetSpec::Earliest,
        -3 => OffsetSpec::MaxTimestamp,
        -4 => return tier_offset(TierOffset::EarliestLocal),
        -5 => return tier_offset(TierOffset::LatestTiered),
        -6 => return tier_offset(TierOffset::EarliestPendingUpload),
        timestamp_ms => OffsetSpec::At(timestamp_ms),
    };
    partition.offset_of(spec, requester, requested.current_leader_epoch)
}
