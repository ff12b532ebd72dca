//! Elections in a partition without an ISR, after replicas have lost their disks or were reassigned.

use ottla_metadata::image::NO_LEADER;
use uuid::Uuid;

use crate::log_ends::report;
use crate::many_nodes::{alter, assign_dir, reassign, registers_again};
use crate::support::{Cluster, directory, incarnation};

/// Broker 2 reports its replica in another directory.
fn report_new_disk(cluster: &mut Cluster, topic_id: Uuid) {
    assert_eq!(assign_dir(cluster, 2, topic_id, directory(2, 7)).error_code, 0);
}

#[test]
fn the_only_replica_leads_from_a_new_disk() {
    for elr in [false, true] {
        let mut cluster = if elr { Cluster::latest() } else { Cluster::at(20) };
        assert_eq!(cluster.image().features.elr_enabled(), elr);
        cluster.start(&[1, 2]);
        let topic_id = cluster.create_on("t", &[&[2]], &[]);
        cluster.expire_except(&[1]);
        assert_eq!(registers_again(&mut cluster, 2, directory(2, 7)), 0);
        assert!(cluster.alive(2));
        assert_eq!(cluster.partition("t", 0).leader, NO_LEADER, "its disk is not there");
        report_new_disk(&mut cluster, topic_id);
        assert_eq!(cluster.partition("t", 0).leader, 2, "ELR {elr}");
        cluster.check();
    }
}

#[test]
fn a_last_leader_with_a_new_disk_yields_to_a_replica_that_has_its_log() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3]);
    let topic_id = cluster.create_on("t", &[&[2, 3]], &[]);
    cluster.expire_except(&[1, 2]);
    cluster.expire_except(&[1]);
    assert_eq!(registers_again(&mut cluster, 2, directory(2, 7)), 0);
    assert!(cluster.alive(2));
    report_new_disk(&mut cluster, topic_id);
    assert_eq!(cluster.state("t").0, None);
    assert!(cluster.alive(3));
    assert_eq!(cluster.state("t").0, Some(3));
    cluster.check();
}

#[test]
fn a_last_leader_with_a_new_disk_does_not_yield_to_a_replica_that_is_being_added() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3]);
    let topic_id = cluster.create_on("t", &[&[2, 3]], &[]);
    assert_eq!(reassign(&mut cluster, "t", Some(&[1, 2, 3]), true).0, 0);
    cluster.expire_except(&[1, 2]);
    cluster.expire_except(&[1]);
    assert_eq!(registers_again(&mut cluster, 2, directory(2, 7)), 0);
    assert!(cluster.alive(2));
    report_new_disk(&mut cluster, topic_id);
    assert_eq!(cluster.state("t").0, None);
    assert!(cluster.alive(3));
    assert_eq!(cluster.state("t").0, Some(3));
    cluster.check();
}

#[test]
fn a_last_leader_with_a_new_disk_yields_to_the_elr_first() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3]);
    let topic_id = cluster.create_on("t", &[&[2, 1, 3]], &[("min.insync.replicas", "2")]);
    assert_eq!(alter(&mut cluster, "t", &[2, 3]).error_code, 0);
    cluster.expire_except(&[1, 2]);
    cluster.expire_except(&[1]);
    assert_eq!(registers_again(&mut cluster, 2, directory(2, 7)), 0);
    assert!(cluster.alive(2));
    report_new_disk(&mut cluster, topic_id);
    // Broker 3 was killed, so it leaves the ELR when it returns.
    let mut next_life = cluster.registration(3);
    next_life.incarnation_id = incarnation(3, 2);
    assert_eq!(cluster.register(&next_life).error_code, 0);
    assert_eq!(cluster.state("t"), (None, vec![], vec![]));
    assert!(cluster.alive(3));
    assert_eq!(cluster.state("t").0, Some(3));
    cluster.check();
}

#[test]
fn a_cancelled_reassignment_leaves_a_last_known_leader() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3, 4]);
    cluster.create_on("t", &[&[2, 1]], &[("min.insync.replicas", "2")]);
    assert_eq!(reassign(&mut cluster, "t", Some(&[3, 4]), true).0, 0);
    assert_eq!(alter(&mut cluster, "t", &[2, 3]).error_code, 0);
    cluster.expire_except(&[1, 3, 4]);
    cluster.expire_except(&[1, 4]);
    assert_eq!(cluster.partition("t", 0).last_known_elr(), [3]);
    assert_eq!(reassign(&mut cluster, "t", None, true).0, 0);
    assert_eq!(cluster.partition("t", 0).last_known_elr(), [2]);
    cluster.check();
}

#[test]
fn the_only_replica_with_a_log_leads_whichever_new_disk_returns_first() {
    for order in [[1, 2], [2, 1]] {
        let mut cluster = Cluster::with_brokers(&[1, 2, 3]);
        let topic_id = cluster.create_on("t", &[&[1, 2, 3]], &[("min.insync.replicas", "2")]);
        assert_eq!(alter(&mut cluster, "t", &[1, 2]).error_code, 0);
        cluster.expire_except(&[1, 3]);
        cluster.expire_except(&[3]);
        for id in order {
            let mut next_life = cluster.registration(id);
            (next_life.incarnation_id, next_life.log_dirs) = (incarnation(id, 2), vec![directory(id, 7)]);
            assert_eq!(cluster.register(&next_life).error_code, 0);
            assert!(cluster.alive(id));
            assert_eq!(assign_dir(&mut cluster, id, topic_id, directory(id, 7)).error_code, 0);
        }
        assert_eq!(report(&mut cluster, order[0], (-1, 0)), None);
        assert_eq!(report(&mut cluster, 3, (0, 10)), Some(3), "{order:?}");
        cluster.check();
    }
}

#[test]
fn a_reassignment_completes_only_when_a_remaining_replica_can_lead() {
    let mut cluster = Cluster::with_brokers(&[1, 2]);
    let topic_id = cluster.create_on("t", &[&[1]], &[]);
    assert_eq!(reassign(&mut cluster, "t", Some(&[2]), true).0, 0);
    cluster.expire_except(&[1]);
    assert_eq!(registers_again(&mut cluster, 2, directory(2, 7)), 0);
    assert!(cluster.alive(2));
    assert_eq!(alter(&mut cluster, "t", &[1, 2]).error_code, 0);
    assert_eq!(cluster.state("t"), (Some(1), vec![1, 2], vec![]));
    report_new_disk(&mut cluster, topic_id);
    assert_eq!(cluster.state("t"), (Some(2), vec![2], vec![]));
    assert!(!cluster.partition("t", 0).is_reassigning());
    cluster.check();
}
