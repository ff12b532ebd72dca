//! ListOffsets, OffsetForLeaderEpoch and committed offsets.

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use ottla_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use ottla_protocol::messages::{
    FindCoordinatorRequest, ListOffsetsRequest, OffsetCommitRequest, OffsetFetchRequest,
    OffsetForLeaderEpochRequest,
};
use ottla_records::clock::now_ms;
use uuid::Uuid;

use crate::support::{Client, Server, batch_at, code, wait_until};

pub(crate) fn moment(topic: &str, partition_index: i32, timestamp: i64) -> ListOffsetsRequest {
    let partition = ListOffsetsPartition { partition_index, timestamp, ..Default::default() };
    let topic = ListOffsetsTopic { name: topic.into(), partitions: vec![partition] };
    ListOffsetsRequest { replica_id: -1, topics: vec![topic], ..Default::default() }
}

/// Returns the offset that ListOffsets finds for `timestamp`: -1 is the latest, -2 the earliest.
pub(crate) fn offset_at(client: &mut Client, topic: &str, index: i32, timestamp: i64) -> i64 {
    client.call(7, &moment(topic, index, timestamp)).topics[0].partitions[0].offset
}

/// Finds a group's coordinator, retrying while it is unavailable.
pub(crate) fn find_group(client: &mut Client, group: &str) {
    let find = FindCoordinatorRequest { key: group.into(), ..Default::default() };
    let offsets = OffsetFetchRequest { group_id: group.into(), topics: None, ..Default::default() };
    wait_until("the group's coordinator is available", || {
        client.call(3, &find).error_code == 0 && client.call(7, &offsets).error_code == 0
    });
}

/// Commits `offset` for partition `index` and returns the error code.
pub(crate) fn commit(client: &mut Client, group: &str, topic: &str, index: i32, offset: i64) -> i16 {
    let partition = OffsetCommitRequestPartition {
        partition_index: index,
        committed_offset: offset,
        committed_metadata: Some("note".into()),
        ..Default::default()
    };
    let topic =
        OffsetCommitRequestTopic { name: topic.into(), partitions: vec![partition], ..Default::default() };
    let request = OffsetCommitRequest { group_id: group.into(), topics: vec![topic], ..simple() };
    client.call(7, &request).topics[0].partitions[0].error_code
}

/// A commit from outside of any generation.
fn simple() -> OffsetCommitRequest {
    OffsetCommitRequest { generation_id_or_member_epoch: -1, retention_time_ms: -1, ..Default::default() }
}

pub(crate) fn committed(client: &mut Client, group: &str, topic: &str, index: i32) -> i64 {
    let topic = OffsetFetchRequestTopic { name: topic.into(), partition_indexes: vec![index] };
    let request =
        OffsetFetchRequest { group_id: group.into(), topics: Some(vec![topic]), ..Default::default() };
    let response = client.call(7, &request);
    assert_eq!(response.error_code, 0);
    response.topics[0].partitions[0].committed_offset
}

#[test]
fn special_timestamps_depend_on_the_version() {
    let server = Server::start().with_topic("t", 1);
    let mut client = server.client();
    let now = now_ms();
    for (n, age) in [30_000, 10_000, 20_000].into_iter().enumerate() {
        client.append("t", 0, batch_at(now - age, &[&format!("{n}")]));
    }
    // (timestamp, first version, offset, timestamp in the answer)
    let moments = [
        (-2, 1, 0, -1),
        (-1, 1, 3, -1),
        (-3, 7, 1, now - 10_000),
        (-4, 8, 0, -1),
        (-5, 9, -1, -1),
        (-6, 11, -1, -1),
        (now - 25_000, 1, 1, now - 10_000),
        (now - 30_000, 1, 0, now - 30_000),
        (now, 1, -1, -1),
    ];
    for (timestamp, from, offset, at) in moments {
        for version in 1..=11 {
            let response = client.call(version, &moment("t", 0, timestamp)).topics[0].partitions[0].clone();
            let expected = match version >= from {
                true => (0, offset, at),
                false => (code(ErrorCode::UnsupportedVersion), -1, -1),
            };
            let actual = (response.error_code, response.offset, response.timestamp);
            assert_eq!(actual, expected, "{timestamp} in version {version}");
        }
    }
    for (timestamp, version) in [(-7, 11), (i64::MIN, 11), (-12, 1)] {
        let response = client.call(version, &moment("t", 0, timestamp));
        assert_eq!(response.topics[0].partitions[0].error_code, code(ErrorCode::UnsupportedVersion));
    }
    let missing = client.call(5, &moment("none", 0, -1)).topics[0].partitions[0].clone();
    assert_eq!(missing.error_code, code(ErrorCode::UnknownTopicOrPartition));
    let mut epoch = moment("t", 0, -1);
    epoch.topics[0].partitions[0].current_leader_epoch = 9;
    let response = client.call(5, &epoch).topics[0].partitions[0].clone();
    assert_eq!(response.error_code, code(ErrorCode::UnknownLeaderEpoch));
}

#[test]
fn epochs_end_where_the_next_begins() {
    let server = Server::start().with_topic("t", 1);
    server.client().append("t", 0, batch_at(now_ms(), &["a", "b"]));
    let server = server.restart();
    let mut client = server.client();
    client.append("t", 0, batch_at(now_ms(), &["c"]));
    let mut send = |leader_epoch, current_leader_epoch, partition| {
        let partition = OffsetForLeaderPartition { partition, leader_epoch, current_leader_epoch };
        let topic = OffsetForLeaderTopic { topic: "t".into(), partitions: vec![partition] };
        let request = OffsetForLeaderEpochRequest { replica_id: -1, topics: vec![topic] };
        let response = client.call(4, &request).topics[0].partitions[0].clone();
        (response.error_code, response.leader_epoch, response.end_offset)
    };
    let (_, latest, end) = send(0, -1, 0);
    assert_eq!((latest, end), (0, 2));
    let (error, latest, _) = send(1_000, -1, 0);
    assert_eq!((error, latest), (0, -1), "no such epoch yet");
    assert_eq!(send(0, 0, 0), (code(ErrorCode::FencedLeaderEpoch), -1, -1));
    assert_eq!(send(0, 1_000, 0), (code(ErrorCode::UnknownLeaderEpoch), -1, -1));
    assert_eq!(send(0, -1, 3), (code(ErrorCode::UnknownTopicOrPartition), -1, -1));
}

#[test]
fn commits_have_their_errors_partition_by_partition() {
    let server = Server::start();
    let id = server.topic("t", 2, &[]);
    let mut client = server.client();
    find_group(&mut client, "g");
    let partition = |partition_index| OffsetCommitRequestPartition {
        partition_index,
        committed_offset: 7,
        ..Default::default()
    };
    let topic = |name: &str, indexes: &[i32]| OffsetCommitRequestTopic {
        name: name.into(),
        partitions: indexes.iter().map(|p| partition(*p)).collect(),
        ..Default::default()
    };
    let topics = vec![topic("t", &[0, 5, 1]), topic("none", &[0])];
    for version in 2..=9 {
        let request = OffsetCommitRequest { group_id: "g".into(), topics: topics.clone(), ..simple() };
        let response = client.call(version, &request);
        let mut actual: Vec<_> = response
            .topics
            .iter()
            .flat_map(|t| t.partitions.iter().map(|p| (t.name.as_str(), p.partition_index, p.error_code)))
            .collect();
        actual.sort_unstable();
        assert_eq!(actual, [("none", 0, 3), ("t", 0, 0), ("t", 1, 0), ("t", 5, 3)], "version {version}");
    }
    let by_id = |topic_id: Uuid| OffsetCommitRequestTopic {
        topic_id,
        partitions: vec![partition(0)],
        ..Default::default()
    };
    let topics = vec![by_id(id), by_id(Uuid::from_u128(3))];
    let response = client.call(10, &OffsetCommitRequest { group_id: "g".into(), topics, ..simple() });
    let actual: Vec<_> = response.topics.iter().map(|t| (t.topic_id, t.partitions[0].error_code)).collect();
    assert_eq!(actual, [(id, 0), (Uuid::from_u128(3), code(ErrorCode::UnknownTopicId))]);
    let none = OffsetCommitRequest { group_id: "nobody".into(), topics: vec![], ..simple() };
    assert!(client.call(9, &none).topics.is_empty());
    // Fetched back: a partition without an offset is no error.
    assert_eq!(committed(&mut client, "g", "t", 0), 7);
    assert_eq!(committed(&mut client, "g", "t", 9), -1);
    let topic =
        |topic_id| OffsetFetchRequestTopics { topic_id, partition_indexes: vec![0], ..Default::default() };
    let group = OffsetFetchRequestGroup {
        group_id: "g".into(),
        member_epoch: -1,
        topics: Some(vec![topic(id), topic(Uuid::from_u128(3))]),
        ..Default::default()
    };
    let response = client.call(10, &OffsetFetchRequest { groups: vec![group], ..Default::default() });
    let actual: Vec<_> = response.groups[0]
        .topics
        .iter()
        .map(|t| (t.topic_id, t.partitions[0].committed_offset, t.partitions[0].error_code))
        .collect();
    assert_eq!(actual, [(id, 7, 0), (Uuid::from_u128(3), -1, code(ErrorCode::UnknownTopicId))]);
}
