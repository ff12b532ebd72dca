//! Tests of how a running node applies metadata changes.

use bytes::Bytes;
use ottla_config::NodeConfig;
use ottla_log::MetaProperties;
use ottla_log::fs::{Disk, RealDisk};
use ottla_metadata::MetadataVersion;
use ottla_metadata::decide::Bootstrap;
use ottla_protocol::ErrorCode;
use ottla_protocol::metadata_records::{MetadataRecord, PartitionRecord, RegisterBrokerRecord, TopicRecord};

use super::*;
use crate::node::Node;

/// Starts a single combined node and stops its controller, so that only the test publishes metadata.
pub(crate) fn alone(dir: &std::path::Path) -> Arc<Node> {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    let bootstrap = Bootstrap::formatted(MetadataVersion::LATEST);
    let records = bootstrap.records().iter();
    let records: Vec<Bytes> = records.map(|(r, version)| r.encode_framed(*version).unwrap().into()).collect();
    ottla_quorum::format::write_bootstrap(&disk, dir, &records, 0).unwrap();
    MetaProperties::new("jZ3QJ0zQTCmBbVGpf0eZzg", 1, Uuid::new_v4()).write(&RealDisk, dir).unwrap();
    let text = format!(
        "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@127.0.0.1:9093\n\
         controller.listener.names=CONTROLLER\ninter.broker.listener.name=PLAINTEXT\n\
         listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0\nlog.dirs={}\n",
        dir.display()
    );
    let node = Node::start(NodeConfig::load("test", text.as_bytes(), &[]).unwrap().config).unwrap();
    node.services().controller().stop();
    node
}

/// Returns a delta with a one-partition topic, led by broker 1 with this incarnation id.
fn led_by(incarnation_id: Uuid, topic_id: Uuid, leader_epoch: i32) -> Delta {
    let directories = vec![ottla_metadata::image::directory::UNASSIGNED];
    let records: [MetadataRecord; 3] = [
        RegisterBrokerRecord { broker_id: 1, incarnation_id, broker_epoch: 5, ..Default::default() }.into(),
        TopicRecord { name: topic_id.to_string(), topic_id }.into(),
        PartitionRecord {
            partition_id: 0,
            topic_id,
            replicas: vec![1],
            isr: vec![1],
            leader: 1,
            leader_epoch,
            directories,
            ..Default::default()
        }
        .into(),
    ];
    let mut delta = Delta::default();
    records.iter().for_each(|record| delta.replay(record).unwrap());
    delta
}

/// The log may have lost records of the earlier incarnation. Leading in the same epoch would claim that it
/// has them all.
#[test]
fn a_partition_led_by_an_earlier_incarnation_is_opened_but_not_led() {
    let dir = tempfile::tempdir().unwrap();
    let node = alone(dir.path());
    let (services, publisher) = (node.services(), node.publisher());
    let own = services.lifecycle.incarnation_id();
    for (incarnation, leads) in [(Uuid::from_u128(1), false), (own, true)] {
        let topic = Uuid::new_v4();
        publisher.publish(led_by(incarnation, topic, 7));
        let partition = services.replicas.partitions().by_id(topic, 0).expect("it is open");
        assert_eq!(partition.deletion_progress(0).is_ok(), leads, "{incarnation}");
    }
    node.kill();
}

/// Returns a node with an open partition, the image that assigns it, and its topic's id.
fn with_partition(dir: &std::path::Path) -> (Arc<Node>, Image, Uuid) {
    let (node, topic) = (alone(dir), Uuid::new_v4());
    let delta = led_by(node.services().lifecycle.incarnation_id(), topic, 7);
    let image = delta.after().clone();
    node.publisher().publish(delta);
    (node, image, topic)
}

fn strays(node: &Node) -> usize {
    let found = node.services().replicas.dirs()[0].log().partitions().unwrap();
    found.iter().filter(|found| matches!(found.kind, ottla_log::DirKind::Stray(_))).count()
}

/// The snapshot may come from a controller that was formatted again or restored from a backup.
#[test]
fn a_topic_that_a_snapshot_lacks_is_deleted_only_if_that_was_recorded() {
    for is_recorded in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let (node, image, topic_id) = with_partition(dir.path());
        let shared = node.services().replicas.brokers().clone();
        let record = ottla_protocol::metadata_records::RemoveTopicRecord { topic_id }.into();
        shared.deletions.read(9, is_recorded.then_some(&record));
        node.publisher().publish(Delta::between(image, Image::default()));
        assert!(node.services().replicas.partitions().all().is_empty());
        let kept = usize::from(!is_recorded);
        assert_eq!((strays(&node), shared.alarms.notices().len()), (kept, kept));
        node.kill();
    }
}

#[test]
fn a_reassignment_needs_a_later_leader_epoch_than_the_log_has() {
    let (topic, deletions) = (Uuid::new_v4(), crate::metadata::deletions::RecordedDeletions::default());
    let delta = led_by(Uuid::nil(), topic, 7);
    let decision = |me, index, epoch| deletions.decision(delta.after(), me, (topic, index), Some(epoch));
    assert_eq!(decision(2, 0, 6), Some(ottla_log::RemovalReason::Reassigned));
    assert_eq!([decision(2, 0, 7), decision(1, 0, 6), decision(2, 1, 0)], [None; 3]);
}

#[test]
fn a_damaged_replica_is_fetched_again_only_when_no_election_counts_on_it() {
    let dir = tempfile::tempdir().unwrap();
    let (node, topic_id) = (alone(dir.path()), Uuid::new_v4());
    let (replicas, name) = (&node.services().replicas, ottla_log::PartitionDir::current("t", 0));
    let future = name.with_kind(ottla_log::DirKind::Future(topic_id));
    let home = &replicas.dirs()[0];
    home.create_future_log(&future, topic_id, Arc::default()).unwrap();
    home.log().rename_partition(&future, &name).unwrap();
    home.found_damaged(name);
    let cases = [
        (1, vec![1], vec![]),
        (2, vec![1, 2], vec![]),
        (2, vec![2], vec![1]),
        (-1, vec![2], vec![]),
        (2, vec![2], vec![]),
    ];
    for (at, (leader, isr, elr)) in cases.into_iter().enumerate() {
        let partition = PartitionRecord {
            topic_id,
            partition_id: 0,
            replicas: vec![1, 2],
            directories: vec![ottla_metadata::image::directory::UNASSIGNED; 2],
            leader,
            isr,
            eligible_leader_replicas: Some(elr),
            ..Default::default()
        };
        let mut delta = Delta::default();
        delta.replay(&TopicRecord { name: "t".into(), topic_id }.into()).unwrap();
        delta.replay(&partition.into()).unwrap();
        node.publisher().publish(delta);
        let is_open = replicas.partitions().by_id(topic_id, 0).is_some();
        assert_eq!((is_open, strays(&node)), (at == 4, usize::from(at == 4)), "case {at}");
    }
    node.kill();
}

/// Another broker may have led it between the two epochs, and members may have acknowledged records there.
#[test]
fn a_reelected_leader_reloads_share_partition_state() {
    let dir = tempfile::tempdir().unwrap();
    let node = alone(dir.path());
    let (services, publisher) = (node.services(), node.publisher());
    let (own, topic) = (services.lifecycle.incarnation_id(), Uuid::new_v4());
    publisher.publish(led_by(own, topic, 7));
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let share = runtime.block_on(async { services.share.get("readers", topic, 0) }).unwrap();
    assert_eq!(share.ended(), None);
    publisher.publish(led_by(own, topic, 9));
    assert_eq!(share.ended(), Some(ErrorCode::NotLeaderOrFollower));
    node.kill();
}
