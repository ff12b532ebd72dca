//! Classic consumer groups, request by request: joins, rebalances, leaves, session timeouts and coordinator
//! loss.

use std::time::Duration;

use bytes::Bytes;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use ottla_protocol::messages::leave_group_request::MemberIdentity;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use ottla_protocol::messages::{
    DescribeGroupsRequest, FindCoordinatorRequest, HeartbeatRequest, JoinGroupRequest, JoinGroupResponse,
    LeaveGroupRequest, OffsetCommitRequest, SyncGroupRequest,
};

use crate::metrics::metrics;
use crate::offsets::{committed, find_group};
use crate::support::{Client, LONG_WAIT_MS, Server, code, wait_until};

/// A JoinGroup version without the `MEMBER_ID_REQUIRED` round trip.
const OLD: i16 = 2;
/// The first version with static membership.
const STATIC: i16 = 5;

/// A member of group g and its connection.
struct Member {
    client: Client,
    id: String,
    instance: Option<String>,
    generation: i32,
    session_timeout_ms: i32,
}

impl Member {
    fn of(server: &Server) -> Member {
        let mut client = server.client();
        find_group(&mut client, "g");
        Member { client, id: String::new(), instance: None, generation: -1, session_timeout_ms: LONG_WAIT_MS }
    }

    fn join_version(&self) -> i16 {
        if self.instance.is_some() { STATIC } else { OLD }
    }

    /// Sends a JoinGroup without waiting for the response.
    fn send_join(&mut self) {
        let request = JoinGroupRequest {
            group_id: "g".into(),
            session_timeout_ms: self.session_timeout_ms,
            rebalance_timeout_ms: LONG_WAIT_MS,
            member_id: self.id.clone(),
            group_instance_id: self.instance.clone(),
            protocol_type: "consumer".into(),
            protocols: vec![JoinGroupRequestProtocol { name: "range".into(), metadata: "m".into() }],
            ..Default::default()
        };
        self.client.send(self.join_version(), &request);
    }

    /// Receives the response to [`Member::send_join`].
    fn joined(&mut self) -> JoinGroupResponse {
        let (_, response) = self.client.receive::<JoinGroupRequest>(self.join_version());
        if response.error_code == 0 {
            (self.id, self.generation) = (response.member_id.clone(), response.generation_id);
        }
        response
    }

    fn join(&mut self) -> JoinGroupResponse {
        self.send_join();
        let response = self.joined();
        assert_eq!(response.error_code, 0, "{response:?}");
        response
    }

    /// Sends a SyncGroup, with assignments if this member leads.
    fn send_sync(&mut self, assignments: &[(&str, &str)]) {
        let assignments = assignments.iter().map(|(member_id, assignment)| SyncGroupRequestAssignment {
            member_id: (*member_id).to_owned(),
            assignment: Bytes::copy_from_slice(assignment.as_bytes()),
        });
        let request = SyncGroupRequest {
            group_id: "g".into(),
            generation_id: self.generation,
            member_id: self.id.clone(),
            assignments: assignments.collect(),
            ..Default::default()
        };
        self.client.send(1, &request);
    }

    fn assigned(&mut self) -> (i16, String) {
        let (_, response) = self.client.receive::<SyncGroupRequest>(1);
        (response.error_code, String::from_utf8_lossy(&response.assignment).into_owned())
    }

    /// Joins alone, and assigns `assignment` to itself.
    fn join_alone(&mut self, assignment: &str) {
        assert_eq!(self.join().leader, self.id);
        let id = self.id.clone();
        self.send_sync(&[(&id, assignment)]);
        assert_eq!(self.assigned(), (0, assignment.to_owned()));
    }

    fn heartbeat(&mut self) -> i16 {
        let request = HeartbeatRequest {
            group_id: "g".into(),
            generation_id: self.generation,
            member_id: self.id.clone(),
            group_instance_id: self.instance.clone(),
        };
        self.client.call(3, &request).error_code
    }

    fn commit(&mut self, generation: i32, offset: i64) -> i16 {
        let partition = OffsetCommitRequestPartition { committed_offset: offset, ..Default::default() };
        let topic =
            OffsetCommitRequestTopic { name: "t".into(), partitions: vec![partition], ..Default::default() };
        let request = OffsetCommitRequest {
            group_id: "g".into(),
            generation_id_or_member_epoch: generation,
            member_id: self.id.clone(),
            retention_time_ms: -1,
            topics: vec![topic],
            ..Default::default()
        };
        self.client.call(2, &request).topics[0].partitions[0].error_code
    }
}

/// The state of group g and its member ids.
fn described(client: &mut Client) -> (String, Vec<String>) {
    let mut response =
        client.call(0, &DescribeGroupsRequest { groups: vec!["g".into()], ..Default::default() });
    let group = response.groups.remove(0);
    assert_eq!(group.error_code, 0);
    (group.group_state, group.members.into_iter().map(|member| member.member_id).collect())
}

#[test]
fn second_member_joins_and_leaves() {
    let server = Server::start();
    let (mut a, mut b) = (Member::of(&server), Member::of(&server));
    a.join_alone("everything");
    assert_eq!(a.heartbeat(), 0);

    b.send_join();
    let rebalancing = code(ErrorCode::RebalanceInProgress);
    wait_until("the first member learns of the rebalance", || a.heartbeat() == rebalancing);
    let first = a.join();
    let second = b.joined();
    assert_eq!((first.generation_id, second.generation_id), (2, 2));
    assert_eq!((&first.leader, &second.leader), (&a.id, &a.id));
    assert_eq!((first.members.len(), second.members.len()), (2, 0), "only the leader knows the members");

    b.send_sync(&[]);
    let (of_a, of_b) = (a.id.clone(), b.id.clone());
    a.send_sync(&[(&of_a, "one half"), (&of_b, "the other")]);
    assert_eq!(a.assigned(), (0, "one half".into()));
    assert_eq!(b.assigned(), (0, "the other".into()));
    let (state, mut members) = described(&mut server.client());
    members.sort();
    let mut expected = vec![of_a, of_b];
    expected.sort();
    assert_eq!((state.as_str(), members), ("Stable", expected));

    let leave = LeaveGroupRequest { group_id: "g".into(), member_id: b.id.clone(), ..Default::default() };
    assert_eq!(b.client.call(1, &leave).error_code, 0);
    assert_eq!(a.heartbeat(), code(ErrorCode::RebalanceInProgress));
    assert_eq!(b.heartbeat(), code(ErrorCode::UnknownMemberId));
    a.join_alone("everything");
    assert_eq!(a.generation, 3);
}

#[test]
fn a_static_member_returns_without_a_rebalance() {
    let server = Server::start();
    let mut a = Member::of(&server);
    a.instance = Some("one".into());
    a.join_alone("everything");

    // The process restarts and has lost its member id.
    let mut again = Member::of(&server);
    again.instance = Some("one".into());
    assert_eq!(again.join().generation_id, a.generation);
    assert_ne!(again.id, a.id);
    assert_eq!(a.heartbeat(), code(ErrorCode::FencedInstanceId), "the older one is out");
    assert_eq!(again.heartbeat(), 0);
    again.send_sync(&[]);
    assert_eq!(again.assigned(), (0, "everything".into()));

    // An administrator removes it by its instance id.
    let member = MemberIdentity { group_instance_id: Some("one".into()), ..Default::default() };
    let leave = LeaveGroupRequest { group_id: "g".into(), members: vec![member], ..Default::default() };
    let left = again.client.call(3, &leave);
    assert_eq!((left.error_code, left.members[0].error_code), (0, 0));
    assert_eq!(again.heartbeat(), code(ErrorCode::UnknownMemberId));
    assert_eq!(described(&mut server.client()), ("Empty".into(), vec![]));
}

/// Advances the coordinator's clock, and gives expired timers a chance to fire.
fn advance_minutes(server: &Server, minutes: u64) {
    server.node.advance_time(Duration::from_secs(minutes * 60));
    std::thread::sleep(Duration::from_millis(50));
}

#[test]
fn a_member_is_removed_only_after_its_session_timeout() {
    let server = Server::start();
    let mut a = Member::of(&server);
    a.session_timeout_ms = 30 * 60_000;
    a.join_alone("everything");
    // Heartbeats keep it in the group for longer than one session timeout.
    for _ in 0..6 {
        advance_minutes(&server, 10);
        assert_eq!(a.heartbeat(), 0);
    }
    let mut other = server.client();
    advance_minutes(&server, 28);
    assert_eq!(described(&mut other).0, "Stable", "its session has not expired yet");
    advance_minutes(&server, 2);
    wait_until("its session expires", || described(&mut other).0 == "Empty");
    assert_eq!(a.heartbeat(), code(ErrorCode::UnknownMemberId));
}

#[test]
fn a_member_that_is_gone_with_its_connection_keeps_its_session_unless_early_expulsion_is_enabled() {
    for (early, minutes) in [(true, 10..27), (false, 28..39)] {
        let server = Server::with(if early { "ottla.early.expulsion.enable=true" } else { "" });
        let mut a = Member::of(&server);
        a.session_timeout_ms = 30 * 60_000;
        a.join_alone("everything");
        let mut other = server.client();
        assert_eq!(described(&mut other).0, "Stable");
        let name = "kafka_server_socket_server_metrics_connection_count{listener=\"PLAINTEXT\"}";
        let connections = metrics(&server)[name];
        drop(a);
        wait_until("the node notices the closed connection", || metrics(&server)[name] < connections);
        advance_minutes(&server, minutes.start);
        assert_eq!(described(&mut other).0, "Stable", "early: {early}");
        advance_minutes(&server, minutes.end - minutes.start);
        wait_until("the member is removed", || described(&mut other).0 != "Stable");
    }
}

#[test]
fn only_the_members_of_the_generation_commit() {
    let server = Server::start().with_topic("t", 1);
    let mut a = Member::of(&server);
    a.join_alone("everything");
    assert_eq!(a.commit(1, 5), 0);
    // The leader joins again: a new generation.
    a.join_alone("everything");
    assert_eq!(a.generation, 2);
    assert_eq!(a.commit(1, 6), code(ErrorCode::IllegalGeneration));
    assert_eq!(a.commit(-1, 7), code(ErrorCode::IllegalGeneration));
    let id = std::mem::replace(&mut a.id, "stranger".into());
    assert_eq!(a.commit(2, 8), code(ErrorCode::UnknownMemberId));
    a.id = String::new();
    assert_eq!(a.commit(-1, 9), code(ErrorCode::UnknownMemberId), "nobody commits from outside of it");
    a.id = id;
    assert_eq!(committed(&mut a.client, "g", "t", 0), 5);
    assert_eq!(a.commit(2, 10), 0);
    assert_eq!(committed(&mut a.client, "g", "t", 0), 10);
}

#[test]
fn pending_join_completes_when_its_coordinator_resigns() {
    let server = Server::start();
    let (mut a, mut b) = (Member::of(&server), Member::of(&server));
    a.join_alone("everything");
    // This join waits for the rebalance timeout, because the first member does not rejoin.
    b.send_join();
    wait_until("the join has arrived", || described(&mut server.client()).1.len() == 2);
    crate::topics::delete(&mut server.client(), "__consumer_offsets");
    // The rebalance timeout is far away, so only the resignation can complete the join.
    assert_eq!(b.joined().error_code, code(ErrorCode::NotCoordinator));
    assert_eq!(a.heartbeat(), code(ErrorCode::NotCoordinator));

    // Like any client, find the coordinator again and rejoin.
    for version in 0..=2 {
        let request = FindCoordinatorRequest { key: "g".into(), ..Default::default() };
        let found = b.client.call(version, &request);
        assert_eq!((found.error_code, found.node_id), (0, 1), "version {version}");
    }
    find_group(&mut b.client, "g");
    b.id = String::new();
    b.join_alone("everything");
}

#[test]
fn groups_wait_for_the_brokers_that_the_offsets_topic_needs() {
    let server = Server::with("offsets.topic.replication.factor=2");
    let mut client = server.client();
    for version in 0..=3 {
        let request = FindCoordinatorRequest { key: "g".into(), ..Default::default() };
        let found = client.call(version, &request);
        assert_eq!(found.error_code, code(ErrorCode::CoordinatorNotAvailable), "version {version}");
        assert_eq!((found.node_id, found.port), (-1, -1));
    }
}
