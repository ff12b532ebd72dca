//! Tests of group coordinator shards on a log whose high watermark the test controls.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use ottla_protocol::messages::{HeartbeatRequest, JoinGroupRequest, OffsetCommitRequest, SyncGroupRequest};

use super::*;
use crate::coordinator::memory::Memory;

/// A coordinator that leads partition 0 in epoch 1, with its timers running.
struct Fixture {
    host: Arc<GroupCoordinator>,
    log: Arc<Memory>,
}

impl Fixture {
    fn new(is_alone: bool) -> Fixture {
        Fixture::on(Memory::led(1, is_alone), 1)
    }

    fn on(log: Arc<Memory>, epoch: i32) -> Fixture {
        let config = Config { initial_rebalance_delay_ms: 0, write_timeout_ms: 600_000, ..Config::default() };
        let host = Arc::new(GroupCoordinator::new(config.into()));
        tokio::spawn(host.clone().run_timers());
        let loading = host.lead(0, log.clone(), epoch).expect("a new shard is loaded");
        host.load(&loading);
        Fixture { host, log }
    }

    fn submit_request(&self, request: Request) -> GroupFuture {
        self.host.submit_request(0, Client { id: "c", host: "/127.0.0.1", api_version: 7 }, request)
    }

    fn commit(&self, offset: i64) -> GroupFuture {
        let partition = OffsetCommitRequestPartition { committed_offset: offset, ..Default::default() };
        let topics = vec![OffsetCommitRequestTopic {
            name: "t".into(),
            partitions: vec![partition],
            ..Default::default()
        }];
        self.submit_request(Request::OffsetCommit(OffsetCommitRequest {
            group_id: "g".into(),
            generation_id_or_member_epoch: -1,
            retention_time_ms: -1,
            topics,
            ..Default::default()
        }))
    }

    fn fetch(&self) -> GroupFuture {
        let topic =
            OffsetFetchRequestTopics { name: "t".into(), partition_indexes: vec![0], ..Default::default() };
        let group =
            OffsetFetchRequestGroup { group_id: "g".into(), topics: Some(vec![topic]), ..Default::default() };
        self.submit_request(Request::OffsetFetch { group, require_stable: false })
    }

    /// Returns the offset that OffsetFetch reports, or -1.
    fn committed(&self) -> i64 {
        match self.fetch() {
            GroupFuture::Ready(Response::OffsetFetch(group)) => {
                group.topics[0].partitions[0].committed_offset
            }
            _ => panic!("a plain fetch completes immediately"),
        }
    }

    fn join(&self, group: &str) -> GroupFuture {
        let request = JoinGroupRequest {
            group_id: group.into(),
            session_timeout_ms: 10_000,
            rebalance_timeout_ms: 10_000,
            protocol_type: "consumer".into(),
            protocols: vec![JoinGroupRequestProtocol { name: "range".into(), metadata: "m".into() }],
            // Static members get their id with the first join.
            group_instance_id: Some(format!("i{}", Uuid::new_v4())),
            ..Default::default()
        };
        self.submit_request(Request::JoinGroup { request, fresh: Uuid::new_v4() })
    }
}

fn commit_error(response: Option<Response>) -> ErrorCode {
    match response {
        Some(Response::OffsetCommit(body)) => {
            ErrorCode::from_i16(body.topics[0].partitions[0].error_code).unwrap()
        }
        other => panic!("not an OffsetCommit response: {other:?}"),
    }
}

fn fetch_error(reply: GroupFuture) -> ErrorCode {
    match reply {
        GroupFuture::Ready(Response::OffsetFetch(group)) => {
            let partition = group.topics.iter().flat_map(|topic| &topic.partitions).next();
            let code = partition.map_or(0, |partition| partition.error_code);
            ErrorCode::from_i16(if group.error_code == 0 { code } else { group.error_code }).unwrap()
        }
        _ => panic!("a plain fetch completes immediately"),
    }
}

async fn soon<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(60), future).await.expect("it comes soon")
}

#[tokio::test(flavor = "current_thread")]
async fn response_is_immediate_with_one_replica() {
    let fixture = Fixture::new(true);
    let GroupFuture::Ready(reply) = fixture.commit(5) else { panic!("nothing to wait for") };
    assert_eq!(commit_error(Some(reply)), ErrorCode::None);
    assert_eq!(fixture.committed(), 5);
}

#[tokio::test(flavor = "current_thread")]
async fn response_waits_for_the_high_watermark() {
    let fixture = Fixture::new(false);
    let first = fixture.commit(5);
    let first_end = fixture.log.end();
    let second = fixture.commit(6);
    assert!(matches!((&first, &second), (GroupFuture::Pending(_), GroupFuture::Pending(_))));
    assert_eq!(fixture.committed(), -1);

    fixture.log.commit_up_to(first_end);
    assert_eq!(commit_error(soon(first.wait()).await), ErrorCode::None);
    assert_eq!(fixture.committed(), 5);

    fixture.log.commit_up_to(fixture.log.end());
    assert_eq!(commit_error(soon(second.wait()).await), ErrorCode::None);
    assert_eq!(fixture.committed(), 6);

    // The next commit is tracked too.
    let third = fixture.commit(7);
    fixture.log.commit_up_to(fixture.log.end());
    assert_eq!(commit_error(soon(third.wait()).await), ErrorCode::None);
}

#[tokio::test(flavor = "current_thread")]
async fn a_write_timeout_is_a_retriable_error() {
    let fixture = Fixture::new(false);
    let reply = fixture.commit(5);
    fixture.host.advance_time(600_000);
    assert_eq!(commit_error(soon(reply.wait()).await), ErrorCode::CoordinatorNotAvailable);
    // It still takes effect once it is committed.
    fixture.log.commit_up_to(fixture.log.end());
    while fixture.committed() != 5 {
        tokio::task::yield_now().await;
    }
}

#[tokio::test(flavor = "current_thread")]
async fn pending_requests_fail_on_resignation() {
    let fixture = Fixture::new(false);
    let (joining, committing) = (fixture.join("h"), fixture.commit(5));
    fixture.host.resign(0);
    assert_eq!(commit_error(soon(committing.wait()).await), ErrorCode::NotCoordinator);
    match soon(joining.wait()).await {
        Some(Response::JoinGroup(body)) => {
            assert_eq!(body.error_code, ErrorCode::NotCoordinator.code())
        }
        other => panic!("{other:?}"),
    }
    let GroupFuture::Ready(after) = fixture.commit(6) else { panic!("there is nothing to wait for") };
    assert_eq!(commit_error(Some(after)), ErrorCode::NotCoordinator);
    let heartbeat = HeartbeatRequest { group_id: "h".into(), ..Default::default() };
    match fixture.submit_request(Request::Heartbeat(heartbeat)) {
        GroupFuture::Ready(Response::Heartbeat(body)) => {
            assert_eq!(body.error_code, ErrorCode::NotCoordinator.code());
        }
        _ => panic!("a heartbeat completes immediately"),
    }
}

#[tokio::test(flavor = "current_thread")]
async fn the_high_watermark_of_another_epoch_commits_nothing() {
    let fixture = Fixture::new(false);
    let reply = fixture.commit(5);
    // Another leader has overwritten this commit.
    fixture.log.state.lock().epoch = 2;
    fixture.log.commit_up_to(100);
    tokio::time::sleep(Duration::from_millis(50)).await;
    assert_eq!(fixture.committed(), -1);
    fixture.host.resign(0);
    assert_eq!(commit_error(soon(reply.wait()).await), ErrorCode::NotCoordinator);
}

#[tokio::test(flavor = "current_thread")]
async fn a_new_epoch_alone_changes_nothing_for_the_groups() {
    let fixture = Fixture::new(false);
    let reply = fixture.commit(5);
    fixture.log.state.lock().epoch = 2;
    assert!(fixture.host.lead(0, fixture.log.clone(), 2).is_none(), "it is led here already");
    fixture.log.commit_up_to(fixture.log.end());
    assert_eq!(commit_error(soon(reply.wait()).await), ErrorCode::None);
    let next = fixture.commit(6);
    fixture.log.commit_up_to(fixture.log.end());
    assert_eq!(commit_error(soon(next.wait()).await), ErrorCode::None, "appends are made in the new epoch");
    // A recreated partition gets a new shard.
    assert!(fixture.host.lead(0, fixture.log.copy(3), 3).is_some());
}

#[tokio::test(flavor = "current_thread")]
async fn a_shard_is_reloaded_if_another_node_may_have_led_in_between() {
    let fixture = Fixture::new(false);
    let reply = fixture.commit(5);
    fixture.log.state.lock().epoch = 3;
    assert!(fixture.host.lead(0, fixture.log.clone(), 3).is_some());
    assert_eq!(commit_error(soon(reply.wait()).await), ErrorCode::NotCoordinator);
}

#[tokio::test(flavor = "current_thread")]
async fn new_leader_serves_once_the_loaded_records_are_committed() {
    let before = Fixture::new(false);
    drop(before.commit(5));
    let end_of_first = before.log.end();
    before.log.commit_up_to(end_of_first);
    drop(before.commit(6));

    // The previous leader may have acknowledged 6, so neither 6 nor 5 may be returned yet.
    let after = Fixture::on(before.log.copy(2), 2);
    let early = after.fetch();
    assert_eq!(fetch_error(early), ErrorCode::CoordinatorLoadInProgress);
    let GroupFuture::Ready(early) = after.commit(7) else { panic!("the request completes immediately") };
    assert_eq!(commit_error(Some(early)), ErrorCode::CoordinatorLoadInProgress);
    after.log.commit_up_to(before.log.end());
    soon(async {
        while fetch_error(after.fetch()) != ErrorCode::None {
            tokio::task::yield_now().await;
        }
    })
    .await;
    assert_eq!(after.committed(), 6);
    let next = after.commit(7);
    assert_eq!(after.committed(), 6, "reads do not wait for this leader's own appends");
    after.log.commit_up_to(after.log.end());
    assert_eq!(commit_error(soon(next.wait()).await), ErrorCode::None);
    assert_eq!(after.committed(), 7);
}

#[tokio::test(flavor = "current_thread")]
async fn a_log_that_ends_in_a_gap_is_loaded() {
    let before = Fixture::new(true);
    drop(before.commit(5));
    let log = before.log.copy(2);
    log.state.lock().end += 3;
    log.commit_up_to(log.end());
    assert_eq!(Fixture::on(log, 2).committed(), 5);
}

#[tokio::test(flavor = "current_thread")]
async fn a_watermark_that_moves_while_the_log_is_read_brings_no_older_offset_back() {
    let before = Fixture::new(true);
    drop(before.commit(1));
    let first = before.log.end();
    for offset in 2..=40 {
        drop(before.commit(offset));
    }
    let log = before.log.copy(2);
    log.commit_up_to(first);
    log.rises.store(true, Ordering::SeqCst);
    assert_eq!(Fixture::on(log, 2).committed(), 40);
}

#[tokio::test(flavor = "current_thread")]
async fn requests_get_load_in_progress_until_the_log_is_loaded() {
    let fixture = Fixture::new(true);
    drop(fixture.commit(5));
    let log = fixture.log.copy(2);
    let host = GroupCoordinator::new(Config::default().into());
    let loading = host.lead(0, log.clone(), 2).unwrap();
    let fixture = Fixture { host: Arc::new(host), log };
    let GroupFuture::Ready(reply) = fixture.commit(6) else { panic!("the request completes immediately") };
    assert_eq!(commit_error(Some(reply)), ErrorCode::CoordinatorLoadInProgress);
    let sync = SyncGroupRequest {
        group_id: "g".into(),
        protocol_type: Some("consumer".into()),
        protocol_name: Some("range".into()),
        ..Default::default()
    };
    match fixture.submit_request(Request::SyncGroup(sync)) {
        GroupFuture::Ready(Response::SyncGroup(body)) => {
            assert_eq!(body.error_code, ErrorCode::RebalanceInProgress.code(), "KAFKA-21468");
        }
        _ => panic!("the request completes immediately"),
    }
    fixture.host.load(&loading);
    assert_eq!(fixture.committed(), 5);
}

#[tokio::test(flavor = "current_thread")]
async fn a_log_that_is_larger_than_one_read_is_loaded_to_its_end() {
    let fixture = Fixture::new(true);
    for offset in 1..=40 {
        drop(fixture.commit(offset));
    }
    let log = fixture.log.copy(2);
    assert!(log.state.lock().bytes.len() > 4 * 500, "several reads");
    assert_eq!(Fixture::on(log, 2).committed(), 40);
}

#[tokio::test(flavor = "current_thread")]
async fn a_log_that_is_given_up_while_it_is_read_is_not_served() {
    let fixture = Fixture::new(true);
    drop(fixture.commit(5));
    let host = GroupCoordinator::new(Config::default().into());
    let loading = host.lead(0, fixture.log.copy(2), 2).unwrap();
    host.resign(0);
    host.load(&loading);
    let fixture = Fixture { host: Arc::new(host), log: fixture.log.clone() };
    let GroupFuture::Ready(reply) = fixture.commit(6) else { panic!("the request completes immediately") };
    assert_eq!(commit_error(Some(reply)), ErrorCode::NotCoordinator);
}
