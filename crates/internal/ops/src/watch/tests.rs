//! Tests of the differences between two snapshots.

use ottla_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};

use super::*;

/// Builds a snapshot with two nodes, one topic and one group.
fn seen(leader: i32, in_sync: &[i32], lag: i64) -> ClusterSnapshot {
    let broker = |node_id| MetadataResponseBroker { node_id, host: "h".into(), port: 9092, rack: None };
    let partition = |partition_index, leader_id, isr: &[i32]| MetadataResponsePartition {
        partition_index,
        leader_id,
        leader_epoch: leader_id,
        replica_nodes: vec![1, 2],
        isr_nodes: isr.to_vec(),
        ..Default::default()
    };
    let topic = MetadataResponseTopic {
        name: Some("t".into()),
        partitions: vec![partition(0, leader, in_sync), partition(1, 1, &[1, 2])],
        ..Default::default()
    };
    let metadata = MetadataResponse {
        cluster_id: Some("c".into()),
        brokers: in_sync.iter().copied().map(broker).collect(),
        topics: vec![topic],
        ..Default::default()
    };
    ClusterSnapshot::of(
        metadata,
        Some(1),
        BTreeMap::from([("g".to_owned(), BTreeMap::from([("t".to_owned(), lag)]))]),
    )
}

#[test]
fn first_message_is_a_snapshot_and_later_ones_are_deltas() {
    let (before, after) = (seen(1, &[1, 2], 7), seen(2, &[2], 7));
    let all = before.since(None);
    let [all] = &all[..] else { panic!("one message: {all:?}") };
    assert_eq!((all.cluster_id.as_str(), all.controller_id, all.nodes.len()), ("c", Some(1), 2));
    assert_eq!((all.topics[0].partitions.len(), all.groups[0].lags[0].records), (2, 7));
    let changes = after.since(Some(&before));
    let [change] = &changes[..] else { panic!("one message: {changes:?}") };
    let partition =
        Partition { index: 0, leader_id: 2, leader_epoch: 2, replicas: vec![1, 2], in_sync: vec![2] };
    let expected = WatchResponse {
        gone_nodes: vec![1],
        topics: vec![Topic { name: "t".to_owned(), partitions: vec![partition] }],
        ..Default::default()
    };
    assert_eq!(*change, expected);
    assert_eq!(after.since(Some(&after)), vec![]);
    let gone = ClusterSnapshot::default().since(Some(&after));
    assert_eq!((&gone[0].gone_topics, &gone[0].gone_groups), (&vec!["t".to_owned()], &vec!["g".to_owned()]));
}

#[test]
fn many_partitions_come_in_several_messages() {
    let partition = |index| (index, Partition { index, ..Default::default() });
    let topic = |name: &str, count| (name.to_owned(), (0..count).map(partition).collect());
    let topics = BTreeMap::from([topic("a", 3), topic("b", 2 * MAX_PARTITIONS as i32), topic("c", 5)]);
    let sent = ClusterSnapshot { topics, ..ClusterSnapshot::default() }.since(None);
    let counts: Vec<usize> =
        sent.iter().map(|message| message.topics.iter().map(|topic| topic.partitions.len()).sum()).collect();
    assert!(counts.iter().all(|count| *count <= MAX_PARTITIONS), "{counts:?}");
    assert_eq!(counts.iter().sum::<usize>(), 2 * MAX_PARTITIONS + 8);
}
