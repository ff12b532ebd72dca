//! Builds ShareFetch responses: record data as file slices, and the offset ranges that the member acquired.

use ottla_log::Slice;
use ottla_metadata::Image;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::ShareFetchResponse;
use ottla_protocol::messages::share_fetch_response::{
    AcquiredRecords, LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareFetchableTopicResponse,
};
use ottla_protocol::wire::Records;
use uuid::Uuid;

use super::share_partition::AcquiredSlice;
use crate::reply::{ByTopic, CloseReason, Reply, ReplyTo};

/// The result for one partition.
#[derive(Debug, Default)]
pub(super) struct PartitionResult {
    /// The result of the request's acknowledgements.
    pub(super) acknowledged: Option<Result<(), ErrorCode>>,
    pub(super) taken: Option<AcquiredSlice>,
    pub(super) error: Option<ErrorCode>,
}

/// Host, port and rack.
type Endpoint = (String, u16, Option<String>);

/// Returns a partition's leader id, leader epoch and endpoint, for redirecting a client.
pub(crate) fn leader_of(
    image: &Image,
    listener: &str,
    (topic_id, partition): (Uuid, i32),
) -> Option<(i32, i32, Option<Endpoint>)> {
    let known = image.topics.by_id(topic_id)?.partition(partition)?;
    let broker = image.broker(known.leader);
    let endpoint = broker.and_then(|broker| {
        let endpoint = broker.endpoint(listener)?;
        Some((endpoint.host.to_string(), endpoint.port, broker.rack.as_ref().map(ToString::to_string)))
    });
    Some((known.leader, known.leader_epoch, endpoint))
}

/// Builds the response for these partitions.
pub(super) fn response(
    to: ReplyTo,
    image: &Image,
    listener: &str,
    lock_ms: i64,
    partitions: Vec<((Uuid, i32), PartitionResult)>,
) -> Result<Reply, CloseReason> {
    let mut slices: Vec<Slice> = Vec::new();
    let mut node_endpoints: Vec<NodeEndpoint> = Vec::new();
    let mut topics = ByTopic::default();
    for (at, result) in partitions {
        let code = |outcome: Option<ErrorCode>| outcome.unwrap_or(ErrorCode::None).code();
        let ack_error = result.acknowledged.and_then(Result::err);
        let mut data = PartitionData {
            partition_index: at.1,
            error_code: code(result.error),
            acknowledge_error_code: code(ack_error),
            records: Records::default(),
            ..Default::default()
        };
        let is_elsewhere = |error: Option<ErrorCode>| {
            matches!(error, Some(ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch))
        };
        if (is_elsewhere(result.error) || is_elsewhere(ack_error))
            && let Some((leader_id, leader_epoch, endpoint)) = leader_of(image, listener, at)
        {
            data.current_leader = LeaderIdAndEpoch { leader_id, leader_epoch };
            if let Some((host, port, rack)) = endpoint
                && !node_endpoints.iter().any(|known| known.node_id == leader_id)
            {
                node_endpoints.push(NodeEndpoint { node_id: leader_id, host, port: port.into(), rack });
            }
        }
        if let Some(AcquiredSlice { slice, acquired }) = result.taken {
            data.records = Records::Elsewhere { len: slice.len(), token: slices.len() };
            slices.push(slice);
            let range = |range: &ottla_share::Acquired| AcquiredRecords {
                first_offset: range.first,
                last_offset: range.last,
                delivery_count: range.delivery_count,
            };
            data.acquired_records = acquired.iter().map(range).collect();
        }
        let new =
            |topic_id: &Uuid| ShareFetchableTopicResponse { topic_id: *topic_id, partitions: Vec::new() };
        topics.topic(at.0, new).partitions.push(data);
    }
    let body = ShareFetchResponse {
        acquisition_lock_timeout_ms: i32::try_from(lock_ms).unwrap_or(i32::MAX),
        responses: topics.into_topics(),
        node_endpoints,
        ..Default::default()
    };
    to.with_slices(&body, slices)
}
