//! Faults of Apache Kafka's controller that this one does not share.

use ottla_metadata::image::ConfigResource;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use ottla_protocol::messages::{AllocateProducerIdsRequest, BrokerHeartbeatRequest, DeleteTopicsRequest};

use crate::many_nodes::reassign;
use crate::support::{Cluster, directory, topic};

fn delete(cluster: &mut Cluster, topic_names: Vec<String>) {
    let request = DeleteTopicsRequest { topic_names, ..Default::default() };
    let decision = cluster.controller.view().delete_topics(&request, 5, &|_, _| true, &mut |_| true);
    assert!(cluster.run(decision).responses.iter().all(|it| it.error_code == 0));
}

#[test]
fn manual_assignment_adds_no_replica_to_a_cordoned_broker() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3]);
    cluster.create_on("on", &[&[1, 2]], &[]);
    cluster.create_on("off", &[&[2, 3]], &[]);
    let cordoned_log_dirs = Some(vec![directory(1, 1)]);
    cluster.heartbeat(&BrokerHeartbeatRequest { cordoned_log_dirs, ..cluster.heartbeat_request(1) });
    let refused = ErrorCode::InvalidReplicaAssignment.code();
    let assignments = vec![CreatableReplicaAssignment { partition_index: 0, broker_ids: vec![2, 1] }];
    let new = CreatableTopic { assignments, ..topic("new", -1, -1) };
    assert_eq!(cluster.create(vec![new])[0].error_code, refused);
    assert_eq!(reassign(&mut cluster, "off", Some(&[2, 1]), true).0, refused);
    assert_eq!(reassign(&mut cluster, "on", Some(&[1, 3]), true).0, 0, "an existing replica may stay");
    cluster.check();
}

#[test]
fn minimum_isr_does_not_depend_on_another_partition() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3]);
    cluster.create_on("t", &[&[1, 2, 3], &[1, 2, 3]], &[("min.insync.replicas", "2")]);
    assert_eq!(reassign(&mut cluster, "t", Some(&[1]), true).0, 0);
    cluster.expire_except(&[1]);
    assert_eq!(cluster.partition("t", 1).elr().len(), 1);
}

#[test]
fn recreated_topic_starts_above_its_former_leader_epochs() {
    let mut cluster = Cluster::with_brokers(&[1, 2]);
    cluster.create_on("t", &[&[1, 2]], &[]);
    cluster.expire_except(&[2]);
    let last = cluster.partition("t", 0).leader_epoch;
    delete(&mut cluster, vec!["t".into()]);
    for (name, epoch) in [("t", last + 1), ("other", 0)] {
        cluster.create_on(name, &[&[2]], &[]);
        assert_eq!(cluster.partition(name, 0).leader_epoch, epoch);
    }
    cluster.check();
}

#[test]
fn only_the_latest_deleted_topics_are_remembered() {
    let mut cluster = Cluster::with_brokers(&[1]);
    let stored =
        |cluster: &Cluster| cluster.image().configs.of(&ConfigResource::cluster()).map_or(0, |it| it.len());
    let before = stored(&cluster);
    for (prefix, count) in [("old", 1), ("new", 1_000)] {
        let names: Vec<String> = (0..count).map(|number| format!("{prefix}{number}")).collect();
        cluster.create(names.iter().map(|name| topic(name, 1, 1)).collect());
        delete(&mut cluster, names);
    }
    assert_eq!(stored(&cluster), before + 1_000);
    for (name, epoch) in [("old0", 0), ("new0", 1)] {
        cluster.create_on(name, &[&[1]], &[]);
        assert_eq!(cluster.partition(name, 0).leader_epoch, epoch);
    }
}

#[test]
fn no_producer_id_is_given_out_again_after_a_recovery() {
    let cluster = Cluster::with_brokers(&[1]);
    let mut image = cluster.image().clone();
    image.provenance.epoch = ottla_base::ids::RECOVERY_EPOCHS + 7;
    let request = AllocateProducerIdsRequest { broker_id: 1, broker_epoch: image.broker(1).unwrap().epoch };
    let mut view = cluster.controller.view();
    view.image = &image;
    assert_eq!(view.allocate_producer_ids(&request).reply.producer_id_start, 1 << 40);
}
