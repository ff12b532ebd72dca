//! The Fetch request of a repair.
//!
//! It has the replica ID of a debugging tool. Apache Kafka serves that on every replica, up to the high watermark, and does not
//! count it as a follower's progress. Ottla recognises it by its log start offset, and serves it up to the log end offset.

use bytes::Bytes;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::FetchRequest;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use ottla_protocol::messages::fetch_response::PartitionData;
use ottla_protocol::wire::Records;
use ottla_replica::Fetched;
use ottla_replication::EpochEnd;
use ottla_replication::follower::Fetch;

use crate::coordinator::InterBrokerChannel;
use crate::partition::Partition;

/// Kafka's `DEBUGGING_CONSUMER_ID`.
pub(crate) const REPAIR_REPLICA_ID: i32 = -2;
const MAX_BYTES: i32 = 1 << 20;
/// The first version that has the replica ID in `replica_state`.
const REPLICA_STATE_VERSION: i16 = 15;

/// The response of one replica.
pub(super) struct Response {
    pub(super) source: i32,
    data: Result<PartitionData, ErrorCode>,
}

impl Response {
    pub(super) fn fetched(&self) -> Result<Fetched<'_>, ErrorCode> {
        let data = self.data.as_ref().map_err(|error| *error)?;
        let (epoch, end_offset) = (data.diverging_epoch.epoch, data.diverging_epoch.end_offset);
        let records: Option<&Bytes> =
            if let Some(Records::Bytes(bytes)) = &data.records { Some(bytes) } else { None };
        Ok(Fetched {
            diverging: (end_offset >= 0).then_some(EpochEnd { epoch, end_offset }),
            records: records.map_or(&[], |bytes| bytes),
            high_watermark: data.high_watermark,
            log_start: data.log_start_offset,
            has_gaps: data.has_gaps,
        })
    }
}

/// Requests the batches from `source`.
pub(super) async fn send(
    channel: &InterBrokerChannel,
    source: i32,
    partition: &Partition,
    fetch: &Fetch,
) -> Response {
    let partitions = vec![FetchPartition {
        partition: partition.index(),
        current_leader_epoch: fetch.leader_epoch,
        fetch_offset: fetch.offset,
        log_start_offset: fetch.log_start,
        partition_max_bytes: MAX_BYTES,
        ..Default::default()
    }];
    let topics =
        vec![FetchTopic { topic: partition.topic().to_owned(), topic_id: partition.topic_id(), partitions }];
    let request = FetchRequest { max_bytes: MAX_BYTES, topics, ..Default::default() };
    let replica_state = ReplicaState { replica_id: REPAIR_REPLICA_ID, ..Default::default() };
    let current = FetchRequest { replica_state, ..request.clone() };
    let response = match channel.call_from_version(source, current, REPLICA_STATE_VERSION).await {
        Err(ErrorCode::UnsupportedVersion) => {
            channel.call(source, FetchRequest { replica_id: REPAIR_REPLICA_ID, ..request }).await
        }
        response => response,
    };
    let data = response.and_then(|response| {
        let data = response.responses.into_iter().flat_map(|topic| topic.partitions).next();
        match data.ok_or(ErrorCode::UnknownServerError)? {
            data if data.error_code == 0 => Ok(data),
            data => Err(ErrorCode::from_i16(data.error_code).unwrap_or(ErrorCode::UnknownServerError)),
        }
    });
    Response { source, data }
}
