//! Several brokers: fencing, the ISR and the ELR, elections, controlled shutdown, directories, reassignment.

use crate::single_node::alter as alter_configs;
use crate::support::{Cluster, directory, incarnation};
use ottla_metadata::decide::{Bootstrap, MOVE_LEADER_ELECTION, RegistrationContext};
use ottla_metadata::image::{LeaderRecovery, NO_LEADER};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::alter_partition_reassignments_request::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use ottla_protocol::messages::alter_partition_request::PartitionData;
use ottla_protocol::messages::alter_partition_response::PartitionData as Altered;
use ottla_protocol::messages::assign_replicas_to_dirs_request as dirs;
use ottla_protocol::messages::elect_leaders_request::{ElectLeadersRequest, TopicPartitions};
use ottla_protocol::messages::list_partition_reassignments_request::ListPartitionReassignmentsRequest;
use ottla_protocol::messages::{AssignReplicasToDirsResponse, BrokerHeartbeatRequest};
use ottla_protocol::metadata_records::MetadataRecord;
use uuid::Uuid;

/// Sends AlterPartition as the leader of partition 0.
fn alter_as(
    cluster: &mut Cluster,
    leader: i32,
    topic: &str,
    isr: &[i32],
    edit: impl Fn(&mut PartitionData),
) -> Altered {
    let mut response = cluster.alter_isr(leader, (topic, 0), isr, edit);
    assert_eq!(response.error_code, 0);
    response.topics.remove(0).partitions.remove(0)
}

pub(crate) fn alter(cluster: &mut Cluster, topic: &str, isr: &[i32]) -> Altered {
    let leader = cluster.partition(topic, 0).leader;
    alter_as(cluster, leader, topic, isr, |_| {})
}

pub(crate) fn reassign(
    cluster: &mut Cluster,
    topic: &str,
    replicas: Option<&[i32]>,
    allow_change: bool,
) -> (i16, String) {
    let partition = ReassignablePartition { partition_index: 0, replicas: replicas.map(<[i32]>::to_vec) };
    let request = AlterPartitionReassignmentsRequest {
        allow_replication_factor_change: allow_change,
        topics: vec![ReassignableTopic { name: topic.into(), partitions: vec![partition] }],
        ..Default::default()
    };
    let decision = cluster.controller.view().alter_partition_reassignments(&request);
    let result = cluster.run(decision).responses.remove(0).partitions.remove(0);
    (result.error_code, result.error_message.unwrap_or_default())
}

/// Reports that a broker's replica of partition 0 is in the directory `id`.
pub(crate) fn assign_dir(
    cluster: &mut Cluster,
    broker_id: i32,
    topic_id: Uuid,
    id: Uuid,
) -> AssignReplicasToDirsResponse {
    let partitions = vec![dirs::PartitionData { partition_index: 0 }];
    let request = dirs::AssignReplicasToDirsRequest {
        broker_id,
        broker_epoch: cluster.image().broker(broker_id).unwrap().epoch,
        directories: vec![dirs::DirectoryData { id, topics: vec![dirs::TopicData { topic_id, partitions }] }],
    };
    let decision = cluster.controller.view().assign_replicas_to_dirs(&request);
    cluster.run(decision)
}

/// Requests an election for partition 0, and returns its error code.
fn elect(cluster: &mut Cluster, election_type: i8, topic: &str) -> i16 {
    let topics = vec![TopicPartitions { topic: topic.into(), partitions: vec![0] }];
    let request = ElectLeadersRequest { election_type, topic_partitions: Some(topics), ..Default::default() };
    let decision = cluster.controller.elect_leaders(&request);
    cluster.run(decision).replica_election_results[0].partition_result[0].error_code
}

fn shut_down(cluster: &mut Cluster, id: i32) -> bool {
    let mut request = cluster.heartbeat_request(id);
    request.want_shut_down = true;
    cluster.heartbeat(&request).should_shut_down
}

#[test]
fn a_fenced_leader_hands_over_and_comes_back_as_a_follower() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3]);
    cluster.create_on("t", &[&[1, 2, 3]], &[("min.insync.replicas", "2")]);
    assert_eq!(cluster.state("t"), (Some(1), vec![1, 2, 3], vec![]));
    cluster.expire_except(&[2, 3]);
    assert!(cluster.image().broker(1).unwrap().fenced);
    assert_eq!(
        cluster.state("t"),
        (Some(2), vec![2, 3], vec![]),
        "two are still enough: nobody is in the ELR"
    );
    assert_eq!(cluster.partition("t", 0).leader_epoch, 1);
    assert!(cluster.alive(1));
    assert_eq!(cluster.state("t").0, Some(2), "the leader stays");
    assert_eq!(alter(&mut cluster, "t", &[2, 3, 1]).isr, [2, 3, 1]);
    let decision = cluster.controller.view().balance_leaders();
    assert!(!cluster.run(decision));
    assert_eq!(cluster.state("t").0, Some(1), "balancing gives it back to the preferred leader");
    cluster.check();
}

#[test]
fn below_the_minimum_members_stay_eligible_and_are_elected_cleanly() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3]);
    cluster.create_on("t", &[&[1, 2, 3]], &[("min.insync.replicas", "2")]);
    cluster.expire_except(&[3]);
    assert_eq!(
        cluster.state("t"),
        (Some(3), vec![3], vec![2]),
        "1 left while two remained, 2 below the minimum"
    );
    cluster.expire_except(&[]);
    assert_eq!(cluster.state("t"), (None, vec![], vec![2, 3]));
    assert_eq!(cluster.partition("t", 0).last_known_elr(), [3]);
    assert!(cluster.alive(1));
    assert_eq!(cluster.state("t").0, None, "1 may miss records");
    assert!(cluster.alive(2));
    assert_eq!(cluster.state("t"), (Some(2), vec![2], vec![3]));
    let partition = cluster.partition("t", 0);
    assert_eq!(partition.recovery, LeaderRecovery::Recovered, "an election from the ELR is clean");
    assert!(partition.last_known_elr().is_empty());
    assert!(cluster.alive(3));
    assert_eq!(alter(&mut cluster, "t", &[2, 3]).error_code, 0);
    assert_eq!(cluster.state("t"), (Some(2), vec![2, 3], vec![]));
    cluster.check();
}

#[test]
fn a_replica_that_reports_its_log_as_lost_leaves_the_elr() {
    let mut cluster = Cluster::with_brokers(&[1, 2]);
    let topic_id = cluster.create_on("t", &[&[1, 2]], &[("min.insync.replicas", "2")]);
    cluster.expire_except(&[1]);
    assert!(cluster.alive(2));
    assert_eq!(cluster.state("t"), (Some(1), vec![1], vec![2]));
    assign_dir(&mut cluster, 2, topic_id, ottla_metadata::image::directory::LOST);
    assert_eq!(cluster.state("t"), (Some(1), vec![1], vec![]));
}

#[test]
fn unclean_shutdown_removes_a_broker_from_the_elr() {
    let mut cluster = Cluster::with_brokers(&[1, 2]);
    cluster.create_on("t", &[&[1, 2]], &[("min.insync.replicas", "2")]);
    cluster.create_on("u", &[&[1, 2]], &[("min.insync.replicas", "2")]);
    cluster.expire_except(&[2]);
    assert_eq!(cluster.state("t"), (Some(2), vec![2], vec![1]));
    let stopped_in = cluster.image().broker(1).unwrap().epoch;
    let mut next_life = cluster.registration(1);
    next_life.incarnation_id = incarnation(1, 2);
    next_life.previous_broker_epoch = stopped_in;
    assert_eq!(cluster.register(&next_life).error_code, 0);
    assert_eq!(cluster.state("t"), (Some(2), vec![2], vec![1]), "stopped cleanly: still eligible");
    assert!(cluster.alive(1));
    cluster.expire_except(&[2]);
    next_life.incarnation_id = incarnation(1, 3);
    next_life.previous_broker_epoch = -1;
    assert_eq!(cluster.register(&next_life).error_code, 0);
    assert_eq!(cluster.state("t"), (Some(2), vec![2], vec![]), "may have lost records: not eligible");
    assert!(cluster.alive(1));
    cluster.expire_except(&[1]);
    assert_eq!(cluster.state("t"), (None, vec![], vec![2]));
    cluster.check();
}

#[test]
fn the_last_known_leader_is_taken_back_when_nobody_is_eligible() {
    let mut cluster = Cluster::with_brokers(&[1, 2]);
    cluster.create_on("t", &[&[1]], &[]);
    cluster.expire_except(&[2]);
    assert_eq!(cluster.state("t"), (None, vec![], vec![1]));
    let mut next_life = cluster.registration(1);
    next_life.incarnation_id = incarnation(1, 2);
    assert_eq!(cluster.register(&next_life).error_code, 0);
    assert_eq!(cluster.state("t"), (None, vec![], vec![]));
    assert_eq!(cluster.partition("t", 0).last_known_elr(), [1]);
    assert!(cluster.alive(1));
    assert_eq!(cluster.state("t").0, Some(1));
    let partition = cluster.partition("t", 0);
    assert_eq!(
        partition.recovery,
        LeaderRecovery::Recovering,
        "records may be missing, and everybody may know"
    );
    assert!(partition.last_known_elr().is_empty());
    assert_eq!(alter(&mut cluster, "t", &[1]).leader_recovery_state, 0);
    assert_eq!(cluster.partition("t", 0).recovery, LeaderRecovery::Recovered);
    cluster.check();
}

#[test]
fn without_elr_the_last_member_stays_in_the_isr() {
    let mut cluster = Cluster::at(25);
    cluster.start(&[1, 2]);
    cluster.create_on("t", &[&[1, 2]], &[("min.insync.replicas", "2")]);
    cluster.expire_except(&[2]);
    assert_eq!(cluster.state("t"), (Some(2), vec![2], vec![]));
    cluster.expire_except(&[]);
    assert_eq!(cluster.state("t"), (None, vec![2], vec![]));
    assert!(cluster.alive(1));
    assert_eq!(cluster.state("t").0, None);
    assert!(cluster.alive(2));
    assert_eq!(cluster.state("t"), (Some(2), vec![2], vec![]));
    cluster.check();
}

#[test]
fn unclean_elections_happen_only_where_allowed() {
    let mut cluster = Cluster::at(25);
    cluster.start(&[1, 2, 3]);
    cluster.create_on("safe", &[&[1, 2]], &[]);
    cluster.create_on("loose", &[&[1, 2]], &[("unclean.leader.election.enable", "true")]);
    for name in ["safe", "loose"] {
        assert_eq!(alter(&mut cluster, name, &[1]).error_code, 0, "2 falls behind");
    }
    cluster.expire_except(&[2, 3]);
    assert_eq!(cluster.state("safe"), (None, vec![1], vec![]));
    assert_eq!(cluster.state("loose"), (Some(2), vec![2], vec![]));
    assert_eq!(cluster.partition("loose", 0).recovery, LeaderRecovery::Recovering);
    assert_eq!(elect(&mut cluster, 0, "safe"), ErrorCode::PreferredLeaderNotAvailable.code());
    assert_eq!(elect(&mut cluster, 1, "loose"), ErrorCode::ElectionNotNeeded.code());
    assert_eq!(elect(&mut cluster, 1, "missing"), ErrorCode::UnknownTopicOrPartition.code());
    assert_eq!(elect(&mut cluster, 5, "safe"), ErrorCode::InvalidRequest.code(), "there is no such type");
    assert_eq!(elect(&mut cluster, 1, "safe"), 0, "an operator may insist");
    assert_eq!(cluster.state("safe"), (Some(2), vec![2], vec![]));
    cluster.expire_except(&[3]);
    let decision = cluster.controller.elect_unclean_leaders();
    assert!(decision.records.is_empty(), "nobody is left to elect");
    cluster.check();
    // When all partitions are requested, only those that need an election are reported.
    assert!(cluster.alive(1));
    let request = ElectLeadersRequest { election_type: 1, topic_partitions: None, ..Default::default() };
    let decision = cluster.controller.elect_leaders(&request);
    let response = cluster.run(decision);
    let names: Vec<_> = response.replica_election_results.iter().map(|r| r.topic.as_str()).collect();
    assert_eq!(names, ["loose", "safe"]);
    assert_eq!(cluster.state("safe").0, Some(1));
    cluster.check();
}

#[test]
fn leadership_moves_off_a_full_disk() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3]);
    cluster.create_on("t", &[&[1, 2, 3]], &[]);
    let full = |cluster: &mut Cluster, id: i32| {
        let cordoned_log_dirs = Some(cluster.image().broker(id).unwrap().directories.to_vec());
        let request = BrokerHeartbeatRequest { cordoned_log_dirs, ..cluster.heartbeat_request(id) };
        cluster.heartbeat(&request);
    };
    let away = |cluster: &mut Cluster| elect(cluster, MOVE_LEADER_ELECTION, "t");
    full(&mut cluster, 1);
    full(&mut cluster, 2);
    assert_eq!((away(&mut cluster), cluster.state("t")), (0, (Some(3), vec![1, 2, 3], vec![])));
    assert_eq!(away(&mut cluster), ErrorCode::ElectionNotNeeded.code(), "the offer is repeated");
    let is_caught_up = |cluster: &mut Cluster, id: i32, behind: i64| {
        let current_metadata_offset = cluster.next_offset() - 1 - behind;
        let request = BrokerHeartbeatRequest { current_metadata_offset, ..cluster.heartbeat_request(id) };
        cluster
            .controller
            .broker_heartbeat(&request, current_metadata_offset + 1 + behind, 0)
            .reply
            .is_caught_up
    };
    let caught_up = [(1, 1), (1, 0), (3, 1)].map(|(id, behind)| is_caught_up(&mut cluster, id, behind));
    assert_eq!(caught_up, [false, true, true], "a deposed leader must have seen its successor");
    full(&mut cluster, 3);
    assert_eq!(away(&mut cluster), ErrorCode::EligibleLeadersNotAvailable.code(), "nobody has room");
    assert_eq!(cluster.state("t").0, Some(3), "it goes on leading, for those who read");
    cluster.check();
}

#[test]
fn a_leader_comes_back_to_a_disk_once_it_has_room() {
    let mut cluster = Cluster::with_brokers(&[1, 2]);
    cluster.create_on("t", &[&[1, 2]], &[]);
    let cordon = |cluster: &mut Cluster, is_cordoned: bool| {
        let all = cluster.image().broker(1).unwrap().directories.to_vec();
        let cordoned_log_dirs = Some(if is_cordoned { all } else { Vec::new() });
        let request = BrokerHeartbeatRequest { cordoned_log_dirs, ..cluster.heartbeat_request(1) };
        cluster.heartbeat(&request);
    };
    let balanced = |cluster: &mut Cluster| {
        let decision = cluster.controller.balance_leaders();
        cluster.run(decision);
        cluster.state("t").0
    };
    cordon(&mut cluster, true);
    let topic_partitions = Some(vec![TopicPartitions { topic: "t".into(), partitions: vec![0] }]);
    let away =
        ElectLeadersRequest { election_type: MOVE_LEADER_ELECTION, topic_partitions, ..Default::default() };
    let decision = cluster.controller.elect_leaders(&away);
    cluster.run(decision);
    cordon(&mut cluster, true);
    assert_eq!(balanced(&mut cluster), Some(2), "it would leave again");
    cordon(&mut cluster, false);
    assert_eq!(balanced(&mut cluster), Some(1), "there is room");
    // The directory fills up while it leads nothing.
    cluster.expire_except(&[2]);
    cordon(&mut cluster, true);
    assert_eq!(alter(&mut cluster, "t", &[2, 1]).isr, [2, 1]);
    assert_eq!(balanced(&mut cluster), Some(2));
    assert_eq!(elect(&mut cluster, 0, "t"), ErrorCode::PreferredLeaderNotAvailable.code());
    cluster.check();
}

#[test]
fn a_failed_leader_is_succeeded_by_a_replica_that_can_write() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3]);
    cluster.create_on("t", &[&[1, 2, 3]], &[]);
    let cordoned_log_dirs = Some(cluster.image().broker(2).unwrap().directories.to_vec());
    cluster.heartbeat(&BrokerHeartbeatRequest { cordoned_log_dirs, ..cluster.heartbeat_request(2) });
    cluster.expire_except(&[2, 3]);
    assert_eq!(cluster.state("t").0, Some(3));
    cluster.expire_except(&[2]);
    assert_eq!(cluster.state("t").0, Some(2));
    cluster.check();
}

#[test]
fn alter_partition_is_validated_in_kafkas_order() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3, 4]);
    cluster.create_on("t", &[&[1, 2, 3]], &[]);
    let mut rejected = |leader, isr: &[i32], edit: &dyn Fn(&mut PartitionData)| {
        let code = alter_as(&mut cluster, leader, "t", isr, edit).error_code;
        ErrorCode::from_i16(code).unwrap()
    };
    let none: &dyn Fn(&mut PartitionData) = &|_| {};
    assert_eq!(rejected(1, &[1], &|p| p.partition_index = 9), ErrorCode::UnknownTopicOrPartition);
    assert_eq!(rejected(1, &[1], &|p| p.leader_epoch += 1), ErrorCode::NotController);
    assert_eq!(rejected(1, &[1], &|p| p.partition_epoch += 1), ErrorCode::NotController);
    assert_eq!(rejected(1, &[1], &|p| p.leader_epoch -= 1), ErrorCode::FencedLeaderEpoch);
    assert_eq!(rejected(2, &[1], none), ErrorCode::InvalidRequest);
    assert_eq!(rejected(1, &[1], &|p| p.partition_epoch -= 1), ErrorCode::InvalidUpdateVersion);
    assert_eq!(rejected(1, &[1, 4], none), ErrorCode::InvalidRequest, "4 is no replica");
    assert_eq!(rejected(1, &[1, 1], none), ErrorCode::InvalidRequest);
    assert_eq!(rejected(1, &[2, 3], none), ErrorCode::InvalidRequest, "without the leader");
    assert_eq!(rejected(1, &[1], &|p| p.leader_recovery_state = 1), ErrorCode::InvalidRequest);
    assert_eq!(rejected(1, &[1], &|p| p.leader_recovery_state = 7), ErrorCode::InvalidRequest);
    let wrong_epoch: &dyn Fn(&mut PartitionData) = &|p| p.new_isr_with_epochs[1].broker_epoch += 1;
    assert_eq!(rejected(1, &[1, 2], wrong_epoch), ErrorCode::IneligibleReplica);
    let unchecked_epoch: &dyn Fn(&mut PartitionData) = &|p| p.new_isr_with_epochs[1].broker_epoch = -1;
    assert_eq!(rejected(1, &[1, 2], unchecked_epoch), ErrorCode::None);
    cluster.expire_except(&[1, 2, 4]);
    let code = alter(&mut cluster, "t", &[1, 2, 3]).error_code;
    assert_eq!(code, ErrorCode::IneligibleReplica.code(), "3 is fenced");
    let epoch = cluster.partition("t", 0).partition_epoch;
    assert_eq!(alter(&mut cluster, "t", &[1, 2]).error_code, 0);
    assert_eq!(cluster.partition("t", 0).partition_epoch, epoch, "nothing changes, nothing is written");
    cluster.check();
}

#[test]
fn a_reassignment_ends_when_the_new_replicas_are_in_sync() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3, 4]);
    cluster.create_on("t", &[&[1, 2]], &[]);
    assert_eq!(reassign(&mut cluster, "t", Some(&[3, 4]), true).0, 0);
    let partition = cluster.partition("t", 0);
    assert_eq!(partition.replicas[..], [3, 4, 1, 2]);
    assert_eq!((partition.adding(), partition.removing()), (&[3, 4][..], &[1, 2][..]));
    assert_eq!(partition.directory(3), Some(directory(3, 1)));
    assert_eq!(partition.leader, 1);
    let request = ListPartitionReassignmentsRequest { topics: None, ..Default::default() };
    let listed = cluster.controller.view().list_partition_reassignments(&request);
    assert_eq!(listed.topics[0].partitions[0].adding_replicas, [3, 4]);
    assert_eq!(alter(&mut cluster, "t", &[1, 2, 3]).error_code, 0);
    assert!(cluster.partition("t", 0).is_reassigning());
    let code = alter(&mut cluster, "t", &[1, 2, 3, 4]).error_code;
    assert_eq!(code, ErrorCode::NewLeaderElected.code(), "it ended and took the leader away");
    let partition = cluster.partition("t", 0);
    assert_eq!((&partition.replicas[..], &partition.isr[..]), (&[3, 4][..], &[3, 4][..]));
    assert_eq!((partition.leader, partition.is_reassigning()), (3, false));
    assert_eq!(partition.directories.len(), 2);
    assert!(cluster.controller.view().list_partition_reassignments(&request).topics.is_empty());
    cluster.check();
}

#[test]
fn a_reassignment_can_be_cancelled_or_redirected() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3, 4]);
    cluster.create_on("t", &[&[1, 2]], &[]);
    let (code, text) = reassign(&mut cluster, "t", None, true);
    assert_eq!(code, ErrorCode::NoReassignmentInProgress.code());
    assert_eq!(text, "No partition reassignment is in progress.");
    let (code, text) = reassign(&mut cluster, "t", Some(&[1, 2, 3]), false);
    assert_eq!(code, ErrorCode::InvalidReplicationFactor.code());
    assert_eq!(text, "The replication factor is changed from 2 to 3");
    assert_eq!(reassign(&mut cluster, "t", Some(&[1, 3]), false).0, 0);
    assert_eq!(reassign(&mut cluster, "t", Some(&[1, 4]), false).0, 0);
    let partition = cluster.partition("t", 0);
    assert_eq!((partition.adding(), partition.removing()), (&[4][..], &[2, 3][..]));
    assert_eq!(reassign(&mut cluster, "t", None, true).0, 0);
    let partition = cluster.partition("t", 0);
    assert_eq!((&partition.replicas[..], partition.is_reassigning()), (&[1, 2, 3][..], false));
    assert_eq!(reassign(&mut cluster, "t", Some(&[2, 1]), true).0, 0);
    let partition = cluster.partition("t", 0);
    assert_eq!(
        (&partition.replicas[..], partition.leader),
        (&[2, 1][..], 1),
        "a new order takes effect at once"
    );
    assert_eq!(reassign(&mut cluster, "missing", None, true).0, ErrorCode::UnknownTopicOrPartition.code());
    cluster.check();
}

#[test]
fn a_failed_directory_takes_only_its_own_partitions_down() {
    let mut cluster = Cluster::latest();
    for id in [1, 2] {
        let mut request = cluster.registration(id);
        request.log_dirs.push(directory(id, 2));
        assert_eq!(cluster.register(&request).error_code, 0);
        assert!(cluster.alive(id));
    }
    cluster.create_on("a", &[&[1, 2]], &[]);
    cluster.create_on("b", &[&[1, 2]], &[]);
    let unassigned = ottla_metadata::image::directory::UNASSIGNED;
    assert_eq!(
        cluster.partition("a", 0).directory(1),
        Some(unassigned),
        "two directories: the broker chooses"
    );
    let assign = |cluster: &mut Cluster, topic: &str, id: u32| {
        let topic_id = cluster.image().topics.id_of(topic).unwrap();
        let response = assign_dir(cluster, 1, topic_id, directory(1, id));
        (response.error_code, response.directories[0].topics[0].partitions[0].error_code)
    };
    assert_eq!(assign(&mut cluster, "a", 1), (0, 0));
    assert_eq!(assign(&mut cluster, "b", 2), (0, 0));
    assert_eq!(cluster.partition("a", 0).leader_epoch, 0, "moving in bumps no leader epoch");
    let mut heartbeat = cluster.heartbeat_request(1);
    heartbeat.offline_log_dirs = vec![directory(1, 1)];
    cluster.heartbeat(&heartbeat);
    assert_eq!(cluster.state("a"), (Some(2), vec![2], vec![]));
    assert_eq!(cluster.state("b"), (Some(1), vec![1, 2], vec![]));
    assert_eq!(cluster.image().broker(1).unwrap().directories, [directory(1, 2)]);
    assert_eq!(cluster.image().describe(cluster.partition("a", 0), "PLAINTEXT").offline_replicas, [1]);
    let before = cluster.log.len();
    cluster.heartbeat(&heartbeat);
    assert_eq!(cluster.log.len(), before, "reported again, written once");
    // A replica reported in an offline directory leaves the ISR immediately.
    assert_eq!(assign(&mut cluster, "b", 1), (0, 0));
    assert_eq!(cluster.state("b"), (Some(2), vec![2], vec![]));
    cluster.check();
}

#[test]
fn cordoned_directories_keep_new_replicas_away() {
    let mut cluster = Cluster::with_brokers(&[1, 2]);
    let mut heartbeat = cluster.heartbeat_request(1);
    heartbeat.cordoned_log_dirs = Some(vec![directory(1, 1)]);
    cluster.heartbeat(&heartbeat);
    let MetadataRecord::BrokerRegistrationChangeRecord(record) = cluster.log.last().unwrap() else {
        panic!("{:?}", cluster.log.last());
    };
    assert_eq!(record.cordoned_log_dirs, Some(vec![directory(1, 1)]));
    assert_eq!(cluster.create(vec![crate::support::topic("t", 4, 1)])[0].error_code, 0);
    let topic = cluster.image().topics.by_name("t").unwrap();
    assert!(topic.partitions.values().all(|p| p.replicas[..] == [2]));
    cluster.check();
}

#[test]
fn changing_min_isr_clears_the_elr() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3]);
    cluster.create_on("t", &[&[1, 2, 3]], &[("min.insync.replicas", "3")]);
    cluster.expire_except(&[1]);
    assert_eq!(cluster.state("t"), (Some(1), vec![1], vec![2, 3]));
    let image = cluster.image().clone();
    assert_eq!(alter_configs(&mut cluster, 4, "", &[("min.insync.replicas", 0, Some("2"))]).0, 0);
    assert_eq!(cluster.state("t"), (Some(1), vec![1], vec![]));
    assert_eq!(image.partition("t", 0).unwrap().elr(), [2, 3], "an image that is held does not change");
    cluster.check();
}

#[test]
fn a_partition_another_controller_left_broken_is_put_right() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3]);
    let topic_id = cluster.create_on("t", &[&[1, 2]], &[("min.insync.replicas", "2")]);
    // An ISR member that is no replica, and an ELR that overlaps: seen in logs of clusters that were reassigned.
    let broken =
        MetadataRecord::PartitionChangeRecord(ottla_protocol::metadata_records::PartitionChangeRecord {
            partition_id: 0,
            topic_id,
            isr: Some(vec![1, 3]),
            eligible_leader_replicas: Some(vec![1]),
            ..Default::default()
        });
    cluster.append(ottla_metadata::Decision::of(vec![(broken, 2)], ()));
    cluster.commit();
    cluster.expire_except(&[1, 2]);
    cluster.expire_except(&[2]);
    assert_eq!(cluster.state("t"), (None, vec![], vec![1]));
    assert!(cluster.alive(1));
    assert_eq!(cluster.state("t"), (Some(1), vec![1], vec![]));
    cluster.check();
}

#[test]
fn a_new_controller_gives_every_broker_a_full_session() {
    let mut cluster = Cluster::with_brokers(&[1, 2]);
    cluster.create_on("t", &[&[1, 2]], &[]);
    cluster.controller.deactivate();
    cluster.now_ms += 60_000;
    let bootstrap = ottla_metadata::decide::Bootstrap::missing();
    let decision = cluster.controller.activate(&bootstrap, cluster.now_ms);
    assert!(decision.records.is_empty());
    let decision = cluster.controller.fence_stale_broker(cluster.now_ms + 9_000);
    assert!(!cluster.run(decision));
    assert_eq!(cluster.controller.sessions().unwrap().next_expiry_ms(), Some(cluster.now_ms + 9_001));
    assert!(cluster.alive(2));
    cluster.expire_except(&[2]);
    assert_eq!(cluster.partition("t", 0).leader, 2);
    assert_ne!(cluster.partition("t", 0).leader, NO_LEADER);
    cluster.check();
}

/// Registers a new incarnation of broker 2 from another process, and returns the error code.
pub(crate) fn registers_again(cluster: &mut Cluster, life: u32, dir: Uuid) -> i16 {
    let mut next_life = cluster.registration(2);
    next_life.incarnation_id = incarnation(2, life);
    next_life.log_dirs = vec![dir];
    let context = RegistrationContext { own_process: false, ..cluster.context(4) };
    let decision = cluster.controller.register_broker(&next_life, context);
    let granted = decision.reply.error_code == 0;
    let response = cluster.run(decision);
    if granted {
        cluster.lives.insert(2, next_life.incarnation_id);
    }
    response.error_code
}

#[test]
fn broker_with_the_same_log_dirs_need_not_wait_for_a_suspect_session() {
    let duplicate = ErrorCode::DuplicateBrokerRegistration.code();
    let mut cluster = Cluster::with_brokers(&[1, 2, 3]);
    cluster.create_on("t", &[&[2, 1]], &[]);
    // A broker with a recent heartbeat is alive, even if another one claims its directory.
    assert_eq!(registers_again(&mut cluster, 2, directory(2, 1)), duplicate);
    // A new controller has not yet had a heartbeat from it.
    cluster.controller.deactivate();
    let decision = cluster.controller.activate(&Bootstrap::missing(), cluster.now_ms);
    cluster.run(decision);
    // Another node that was given the same id has other directories.
    assert_eq!(registers_again(&mut cluster, 2, directory(2, 9)), duplicate);
    cluster.controller.settings_mut().early_fencing = false;
    assert_eq!(registers_again(&mut cluster, 2, directory(2, 1)), duplicate, "as in Kafka");
    cluster.controller.settings_mut().early_fencing = true;
    assert_eq!(registers_again(&mut cluster, 2, directory(2, 1)), 0);
    assert_eq!(cluster.partition("t", 0).leader, 1, "the former life leads no more");
    assert!(cluster.alive(2));
    assert_eq!(registers_again(&mut cluster, 3, directory(2, 1)), duplicate);
    // Its connection broke: only a heartbeat shows that it lives.
    let epoch = cluster.image().broker(2).unwrap().epoch;
    cluster.controller.mark_suspect(2, epoch - 1);
    assert_eq!(registers_again(&mut cluster, 3, directory(2, 1)), duplicate, "that was a former life");
    cluster.controller.mark_suspect(2, epoch);
    assert!(cluster.alive(2));
    assert_eq!(registers_again(&mut cluster, 3, directory(2, 1)), duplicate);
    cluster.controller.mark_suspect(2, epoch);
    assert_eq!(registers_again(&mut cluster, 3, directory(2, 1)), 0);
    cluster.check();
}

/// Returns the brokers advertised to clients.
fn shown(cluster: &Cluster) -> Vec<i32> {
    cluster.image().alive_brokers("PLAINTEXT").map(|(broker, _)| broker.id).collect()
}

fn lose(cluster: &mut Cluster, id: i32) -> bool {
    let epoch = cluster.image().broker(id).unwrap().epoch;
    let decision = cluster.controller.fence_lost_broker(id, epoch);
    cluster.run(decision)
}

/// Lets the time pass in which every broker but `gone` sends its heartbeats.
fn pass(cluster: &mut Cluster, ms: i64, gone: i32) {
    cluster.now_ms += ms;
    for id in [1, 2, 3].into_iter().filter(|id| *id != gone) {
        assert!(cluster.alive(id));
    }
    let decision = cluster.controller.fence_stale_broker(cluster.now_ms);
    cluster.run(decision);
}

#[test]
fn a_lost_broker_leads_nothing_at_once_but_is_shown_until_its_session_ends() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3]);
    cluster.create_on("t", &[&[2, 1, 3]], &[]);
    pass(&mut cluster, 2_000, 0);
    assert!(lose(&mut cluster, 2));
    assert!(!lose(&mut cluster, 2), "that is known");
    assert_eq!(cluster.state("t"), (Some(1), vec![1, 3], vec![]));
    assert_eq!(shown(&cluster), [1, 2, 3]);
    let created = cluster.create(vec![crate::support::topic("new", 3, 3)]);
    assert_eq!(created[0].error_code, 0, "it counts for the replicas of new topics");
    assert!(!cluster.partition("new", 0).isr.contains(&2));
    pass(&mut cluster, 9_000, 2);
    assert_eq!(shown(&cluster), [1, 2, 3]);
    pass(&mut cluster, 1, 2);
    assert_eq!(shown(&cluster), [1, 3]);
    cluster.check();
    assert!(cluster.alive(2), "it was only away for long");
    assert!(cluster.image().is_active(2) && shown(&cluster) == [1, 2, 3]);
    cluster.check();
}

#[test]
fn a_broker_that_was_taken_for_lost_is_back_with_its_next_heartbeat() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3]);
    cluster.create_on("t", &[&[2]], &[]);
    let epoch = cluster.image().broker(2).unwrap().epoch;
    assert!(lose(&mut cluster, 2));
    assert_eq!(cluster.partition("t", 0).leader, NO_LEADER);
    assert!(cluster.alive(2));
    assert_eq!((cluster.partition("t", 0).leader, cluster.image().broker(2).unwrap().epoch), (2, epoch));
    assert!(cluster.image().is_active(2));
    // The next controller finds it as the last one left it.
    assert!(lose(&mut cluster, 2));
    cluster.controller.deactivate();
    let decision = cluster.controller.activate(&Bootstrap::missing(), cluster.now_ms);
    cluster.run(decision);
    assert_eq!(shown(&cluster), [1, 2, 3]);
    assert!(cluster.alive(2) && cluster.image().is_active(2));
    assert!(lose(&mut cluster, 2));
    cluster.check();
}

#[test]
fn all_are_fenced_when_the_last_one_has_stopped() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3]);
    cluster.create_on("t", &[&[1, 2, 3]], &[]);
    for id in 1..=3 {
        assert!(!shut_down(&mut cluster, id), "{id} leads");
        assert!((id + 1..=3).all(|other| cluster.alive(other)));
        assert!(shut_down(&mut cluster, id));
        assert_eq!(shown(&cluster), (id + 1..=3).collect::<Vec<_>>());
    }
    cluster.check();
}

#[test]
fn a_broker_registers_again_right_after_its_controlled_shutdown() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3]);
    cluster.create_on("t", &[&[2, 1, 3]], &[]);
    assert!(!shut_down(&mut cluster, 2));
    assert!(cluster.alive(1) && cluster.alive(3) && shut_down(&mut cluster, 2));
    assert_eq!(registers_again(&mut cluster, 2, directory(2, 1)), 0);
    assert_eq!(shown(&cluster), [1, 3]);
    assert!(cluster.alive(2) && cluster.image().is_active(2));
    pass(&mut cluster, 5_000, 0);
    assert_eq!(shown(&cluster), [1, 2, 3]);
    cluster.check();
}

#[test]
fn restart_within_the_session_keeps_the_broker_advertised() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3]);
    cluster.create_on("t", &[&[2, 1]], &[]);
    for life in 2..6 {
        assert!(lose(&mut cluster, 2));
        pass(&mut cluster, 2_000, 2);
        // With another disk, too.
        assert_eq!(registers_again(&mut cluster, life, directory(2, life)), 0);
        assert_eq!(shown(&cluster), [1, 2, 3], "while it starts");
        assert!(!cluster.image().is_active(2) && cluster.partition("t", 0).leader == 1);
        pass(&mut cluster, 1_000, 2);
        assert!(cluster.alive(2) && cluster.image().is_active(2));
        // Sessions of previous incarnations expire without effect, even while a later incarnation is down.
        pass(&mut cluster, 3_000, 0);
        assert_eq!(shown(&cluster), [1, 2, 3]);
    }
    // One that takes longer than that to start vanishes meanwhile.
    assert!(lose(&mut cluster, 2));
    assert_eq!(registers_again(&mut cluster, 9, directory(2, 9)), 0);
    let mut starting = cluster.heartbeat_request(2);
    starting.want_fence = true;
    for ms in [8_000, 1_001] {
        assert_eq!(shown(&cluster), [1, 2, 3]);
        cluster.now_ms += ms;
        cluster.heartbeat(&starting);
        pass(&mut cluster, 0, 2);
    }
    assert_eq!(shown(&cluster), [1, 3]);
    assert!(cluster.alive(2) && cluster.image().is_active(2));
    cluster.check();
}
