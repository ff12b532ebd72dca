//! Elections after an unclean shutdown of every replica in the ISR and the ELR.

use ottla_metadata::decide::{LogEnd, log_end_report};
use ottla_metadata::features::{self, LOG_COMPARISON};
use ottla_protocol::messages::{AlterPartitionRequest, ControllerRegistrationRequest, ElectLeadersRequest};

use crate::many_nodes::alter;
use crate::support::{Cluster, incarnation};

/// Registers a broker after an unclean shutdown, and unfences it.
fn crash(cluster: &mut Cluster, id: i32, life: u32) {
    cluster.expire_except(&[1, 2, 3].into_iter().filter(|other| *other != id).collect::<Vec<_>>());
    let mut next_life = cluster.registration(id);
    next_life.incarnation_id = incarnation(id, life);
    assert_eq!(cluster.register(&next_life).error_code, 0);
    assert!(cluster.alive(id));
}

/// Returns a cluster in which broker 3 has fallen behind, and then 2 and the leader 1 have crashed.
fn crashed(prepare: impl FnOnce(&mut Cluster)) -> Cluster {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3]);
    cluster.create_on("t", &[&[1, 2, 3]], &[("min.insync.replicas", "2")]);
    assert_eq!(alter(&mut cluster, "t", &[1, 2]).error_code, 0);
    prepare(&mut cluster);
    crash(&mut cluster, 2, 2);
    crash(&mut cluster, 1, 2);
    cluster
}

fn report_of(cluster: &Cluster, id: i32, end: (i32, i64)) -> Option<AlterPartitionRequest> {
    report_of_epochs(cluster, id, &[end])
}

fn report_of_epochs(cluster: &Cluster, id: i32, ends: &[(i32, i64)]) -> Option<AlterPartitionRequest> {
    let end =
        |&(epoch, offset): &(i32, i64)| LogEnd { epoch: Some(epoch).filter(|epoch| *epoch >= 0), offset };
    let voters: Vec<i32> = cluster.image().controllers.keys().copied().collect();
    let broker = (id, cluster.image().broker(id)?.epoch);
    log_end_report(cluster.image(), &voters, broker, |_, _| Some(ends.iter().map(end).collect()))
}

/// Returns the leader after the report.
fn send(cluster: &mut Cluster, report: &AlterPartitionRequest) -> Option<i32> {
    let decision = cluster.controller.alter_partition(report, 3);
    cluster.run(decision);
    cluster.state("t").0
}

pub(crate) fn report(cluster: &mut Cluster, id: i32, end: (i32, i64)) -> Option<i32> {
    let report = report_of(cluster, id, end).expect("the election awaits this broker");
    send(cluster, &report)
}

#[test]
fn the_best_log_of_the_last_in_sync_replicas_is_elected() {
    for (of_leader, of_follower, elected) in [
        ((0, 50), (0, 50), 1),
        ((0, 50), (0, 40), 1),
        ((0, 40), (0, 50), 2),
        ((0, 40), (1, 50), 2),
        // The follower has yet to truncate the records of an earlier leader.
        ((1, 40), (0, 50), 1),
        // Retention has deleted all records of the follower.
        ((1, 40), (-1, 50), 2),
        ((-1, -1), (-1, 0), 2),
    ] {
        let mut cluster = crashed(|_| {});
        assert_eq!(cluster.partition("t", 0).last_known_elr(), [1, 2]);
        assert_eq!(report(&mut cluster, 3, (9, 99)), None, "its records may never have been committed");
        assert_eq!(report(&mut cluster, 1, of_leader), None);
        assert_eq!(report(&mut cluster, 2, of_follower), Some(elected), "{of_leader:?}, {of_follower:?}");
        cluster.check();
    }
}

#[test]
fn the_candidates_are_kept_until_the_isr_has_its_minimum() {
    let mut cluster = crashed(|_| {});
    report(&mut cluster, 1, (0, 50));
    assert_eq!(report(&mut cluster, 2, (0, 50)), Some(1));
    crash(&mut cluster, 1, 3);
    assert_eq!(report(&mut cluster, 1, (0, 10)), None);
    assert_eq!(report(&mut cluster, 2, (0, 50)), Some(2));
    assert_eq!(cluster.partition("t", 0).last_known_elr(), [1]);
    assert_eq!(alter(&mut cluster, "t", &[2]).error_code, 0);
    assert_eq!(alter(&mut cluster, "t", &[2, 3]).error_code, 0);
    assert!(cluster.partition("t", 0).last_known_elr().is_empty());
    cluster.check();
}

#[test]
fn a_report_from_before_a_restart_or_an_election_does_not_count() {
    let mut cluster = crashed(|_| {});
    report(&mut cluster, 1, (0, 50));
    crash(&mut cluster, 1, 3);
    let delayed = report_of(&cluster, 2, (0, 40)).unwrap();
    assert_eq!(send(&mut cluster, &delayed), None);
    assert_eq!(report(&mut cluster, 1, (0, 10)), Some(2));
    crash(&mut cluster, 2, 3);
    let delayed = AlterPartitionRequest { broker_epoch: cluster.image().broker(2).unwrap().epoch, ..delayed };
    assert_eq!(report(&mut cluster, 1, (0, 30)), None);
    assert_eq!(send(&mut cluster, &delayed), None);
}

#[test]
fn an_unclean_election_does_not_wait_for_a_missing_report() {
    let mut cluster = crashed(|_| {});
    cluster.expire_except(&[2, 3]);
    assert_eq!(report(&mut cluster, 2, (0, 40)), None);
    let request = ElectLeadersRequest { election_type: 1, topic_partitions: None, timeout_ms: 0 };
    let decision = cluster.controller.elect_leaders(&request);
    cluster.run(decision);
    assert_eq!(cluster.state("t").0, Some(2));
    assert!(cluster.partition("t", 0).last_known_elr().is_empty());
}

#[test]
fn an_unclean_election_takes_the_best_log_of_the_running_replicas() {
    for (ends, elected) in [
        (&[(1, (0, 10)), (2, (0, 50))][..], 2),
        (&[(1, (0, 50)), (2, (0, 10))], 1),
        (&[(1, (0, 50)), (2, (1, 40))], 2),
        (&[], 1),
    ] {
        let mut cluster = Cluster::with_brokers(&[1, 2, 3]);
        cluster.create_on("t", &[&[3, 1, 2]], &[]);
        assert_eq!(alter(&mut cluster, "t", &[3]).error_code, 0);
        cluster.expire_except(&[1, 2]);
        ends.iter().for_each(|(id, end)| assert_eq!(report(&mut cluster, *id, *end), None));
        let request = ElectLeadersRequest { election_type: 1, topic_partitions: None, timeout_ms: 0 };
        let decision = cluster.controller.elect_leaders(&request);
        cluster.run(decision);
        assert_eq!(cluster.state("t").0, Some(elected), "{ends:?}");
    }
}

#[test]
fn a_removed_controller_of_another_program_does_not_prevent_the_comparison() {
    let cluster = crashed(|cluster| {
        let request = ControllerRegistrationRequest { controller_id: 77, ..Default::default() };
        let decision = cluster.controller.view().register_controller(&request);
        cluster.run(decision);
        cluster.controller.settings_mut().voters = Some(vec![1]);
    });
    assert_eq!(cluster.partition("t", 0).last_known_elr(), [1, 2]);
}

#[test]
fn beside_a_node_of_another_program_the_last_leader_is_elected() {
    let broker = |cluster: &mut Cluster| {
        let mut request = cluster.registration(3);
        request.features.retain(|feature| feature.name != LOG_COMPARISON);
        assert_eq!(cluster.register(&request).error_code, 0);
    };
    let controller = |cluster: &mut Cluster| {
        let request = ControllerRegistrationRequest { controller_id: 77, ..Default::default() };
        let decision = cluster.controller.view().register_controller(&request);
        assert_eq!(cluster.run(decision).error_code, 0);
    };
    for cluster in [crashed(broker), crashed(controller)] {
        assert_eq!(cluster.state("t").0, Some(1));
        assert!(cluster.partition("t", 0).last_known_elr().is_empty());
    }
}

/// Returns a cluster without ELR whose last in-sync replica, 1, has crashed. Only the brokers' files have `min.insync.replicas`.
fn crashed_without_elr(static_min_isr: [Option<i32>; 3]) -> Cluster {
    const KAFKA_3_9: i16 = 21;
    let mut cluster = Cluster::at(KAFKA_3_9);
    let start = |cluster: &mut Cluster, id: i32, life| {
        let mut request = cluster.registration(id);
        request.incarnation_id = incarnation(id, life);
        request.features.extend(static_min_isr[id as usize - 1].map(features::static_min_isr));
        assert_eq!(cluster.register(&request).error_code, 0);
        assert!(cluster.alive(id));
    };
    (1..=3).for_each(|id| start(&mut cluster, id, 1));
    cluster.create_on("t", &[&[1, 2, 3]], &[]);
    assert_eq!(alter(&mut cluster, "t", &[1]).error_code, 0);
    cluster.expire_except(&[2, 3]);
    start(&mut cluster, 1, 2);
    cluster
}

#[test]
fn without_elr_the_best_log_of_all_replicas_is_elected() {
    type Log = &'static [(i32, i64)];
    let cases: [([Log; 3], i32); 7] = [
        ([&[(2, 50), (-1, 0)]; 3], 1),
        ([&[(2, 40), (-1, 0)], &[(2, 30), (-1, 0)], &[(2, 50), (-1, 0)]], 3),
        ([&[(-1, 0)], &[(1, 90), (-1, 0)], &[(2, 50), (1, 20), (-1, 0)]], 3),
        ([&[(1, 10), (-1, 0)], &[(1, 90), (-1, 0)], &[(2, 50), (1, 20), (-1, 0)]], 3),
        // A leader of a later epoch has written records that nobody has fetched.
        ([&[(5, 110), (-1, 0)], &[(5, 110), (-1, 0)], &[(6, 102), (5, 100), (-1, 0)]], 1),
        ([&[(5, 110), (-1, 0)], &[(5, 110), (-1, 0)], &[(6, 200), (5, 100), (-1, 0)]], 1),
        ([&[(5, 110), (-1, 0)], &[(6, 200), (4, 120), (-1, 0)], &[(6, 200), (-1, 0)]], 1),
    ];
    for (logs, elected) in cases {
        let mut cluster = crashed_without_elr([Some(2); 3]);
        for (id, log) in (1..).zip(logs) {
            let report = report_of_epochs(&cluster, id, log).unwrap();
            assert_eq!(send(&mut cluster, &report), (id == 3).then_some(elected), "{logs:?}");
        }
        assert_eq!(cluster.partition("t", 0).isr[..], [elected]);
        cluster.check();
    }
}

#[test]
fn without_elr_nothing_is_awaited_for_a_minimum_of_one_or_beside_other_brokers() {
    for static_min_isr in [[Some(1); 3], [Some(2), Some(2), None]] {
        assert_eq!(crashed_without_elr(static_min_isr).state("t").0, Some(1));
    }
}

#[test]
fn an_automatic_unclean_election_takes_the_best_log() {
    for is_second_silent in [false, true] {
        let mut cluster = Cluster::with_brokers(&[]);
        for id in 1..=4 {
            let mut request = cluster.registration(id);
            request.features.push(features::static_min_isr(1));
            assert_eq!(cluster.register(&request).error_code, 0);
            assert!(cluster.alive(id));
        }
        cluster.create_on("t", &[&[1, 2, 3, 4]], &[("unclean.leader.election.enable", "true")]);
        assert_eq!(alter(&mut cluster, "t", &[1]).error_code, 0);
        cluster.expire_except(&[2, 3, 4]);
        assert_eq!(report(&mut cluster, 3, (0, 10)), None);
        assert_eq!(report(&mut cluster, 4, (0, 90)), None);
        assert_eq!(report(&mut cluster, if is_second_silent { 3 } else { 2 }, (0, 10)), Some(4));
        cluster.check();
    }
}
