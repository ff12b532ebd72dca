//! Requests of the classic protocol, for a consumer of the topic `t`.

use bytes::Bytes;
use ottla_groups::Request;
use ottla_protocol::messages::join_group_request::{JoinGroupRequest, JoinGroupRequestProtocol};
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use ottla_protocol::messages::sync_group_request::{SyncGroupRequest, SyncGroupRequestAssignment};

/// Offers the `range` protocol, with the default timeouts of the Java consumer.
pub(crate) fn join_group(group: &str, member: &str, metadata: impl Into<Bytes>) -> JoinGroupRequest {
    JoinGroupRequest {
        group_id: group.into(),
        member_id: member.into(),
        session_timeout_ms: 45_000,
        rebalance_timeout_ms: 300_000,
        protocol_type: "consumer".into(),
        protocols: vec![JoinGroupRequestProtocol { name: "range".into(), metadata: metadata.into() }],
        ..Default::default()
    }
}

pub(crate) fn sync_group(
    group: &str,
    member: &str,
    generation_id: i32,
    assignments: Vec<SyncGroupRequestAssignment>,
) -> Request {
    Request::SyncGroup(SyncGroupRequest {
        group_id: group.into(),
        member_id: member.into(),
        generation_id,
        protocol_type: Some("consumer".into()),
        protocol_name: Some("range".into()),
        assignments,
        ..Default::default()
    })
}

/// Commits `offset` for one partition.
pub(crate) fn offset_commit(
    group: &str,
    member: &str,
    generation: i32,
    partition_index: i32,
    offset: i64,
) -> OffsetCommitRequest {
    let partition =
        OffsetCommitRequestPartition { partition_index, committed_offset: offset, ..Default::default() };
    let topic =
        OffsetCommitRequestTopic { name: "t".into(), partitions: vec![partition], ..Default::default() };
    OffsetCommitRequest {
        group_id: group.into(),
        member_id: member.into(),
        generation_id_or_member_epoch: generation,
        topics: vec![topic],
        ..Default::default()
    }
}

pub(crate) fn offset_fetch(group: &str, partition_indexes: Vec<i32>, require_stable: bool) -> Request {
    let topic = OffsetFetchRequestTopics { name: "t".into(), partition_indexes, ..Default::default() };
    let topics = Some(vec![topic]);
    let group = OffsetFetchRequestGroup { group_id: group.into(), topics, ..Default::default() };
    Request::OffsetFetch { group, require_stable }
}
