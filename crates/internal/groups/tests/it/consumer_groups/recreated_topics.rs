//! Offsets of a topic that was deleted and created again while no coordinator was active.

use ottla_groups::{Request, Response};
use ottla_protocol::coordinator_records::offset_commit_value::OffsetCommitValue;
use ottla_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use ottla_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use ottla_protocol::wire::Message;
use uuid::Uuid;

use super::stage::{Stage, id_of};
use crate::support::requests::{offset_commit, offset_fetch};

fn fetched(stage: &mut Stage, request: Request) -> Vec<i64> {
    let Some(Response::OffsetFetch(group)) = stage.call(request) else { panic!("no response") };
    group.topics.iter().flat_map(|topic| &topic.partitions).map(|it| it.committed_offset).collect()
}

#[test]
fn a_fetch_by_name_omits_the_offsets_of_an_earlier_topic() {
    let mut stage = Stage::new();
    for (partition, topic_id) in (0..).zip([Uuid::from_u128(1), id_of("t"), Uuid::nil()]) {
        let mut commit = offset_commit("g", "", -1, partition, 10 + i64::from(partition));
        commit.topics[0].topic_id = topic_id;
        stage.call(Request::OffsetCommit(commit));
    }
    stage.fail_over();
    assert_eq!(fetched(&mut stage, offset_fetch("g", vec![0, 1, 2], false)), [-1, 11, 12]);
    let group = OffsetFetchRequestGroup { group_id: "g".into(), topics: None, ..Default::default() };
    assert_eq!(fetched(&mut stage, Request::OffsetFetch { group, require_stable: false }), [11, 12]);
}

#[test]
fn a_transactional_commit_by_name_stores_the_topic_id() {
    let mut stage = Stage::new();
    let partitions = vec![TxnOffsetCommitRequestPartition::default()];
    let topics = vec![TxnOffsetCommitRequestTopic { name: "t".into(), partitions, ..Default::default() }];
    let request = TxnOffsetCommitRequest { group_id: "g".into(), topics, ..Default::default() };
    stage.call(Request::TxnOffsetCommit { request, guard: None });
    let value = stage.log[0].value.as_ref().unwrap();
    assert_eq!(OffsetCommitValue::decode_front(&value[2..], 4).unwrap().topic_id, id_of("t"));
}
