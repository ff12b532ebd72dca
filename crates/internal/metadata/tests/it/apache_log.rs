//! Replays a metadata log and two snapshots written by Apache Kafka 4.3.1. They must give the same image, and
//! Ottla must produce the same records for it.
//!
//! The log comes from two combined nodes: topics were created, altered and deleted, a quota and a credential
//! were set, one node was killed and restarted, and both were shut down.

use std::collections::BTreeMap;

use ottla_metadata::decide::Bootstrap;
use ottla_metadata::image::{LeaderRecovery, NO_LEADER};
use ottla_metadata::{Image, Loader, MetadataVersion, snapshot};
use ottla_protocol::metadata_records::MetadataRecord;
use ottla_records::BatchIter;

const LOG: &[u8] = include_bytes!("../../testdata/apache-4.3.1.log");
/// By end offset, which is exclusive.
const SNAPSHOTS: [(i64, &[u8]); 2] = [
    (73, include_bytes!("../../testdata/apache-4.3.1-73.checkpoint")),
    (121, include_bytes!("../../testdata/apache-4.3.1-121.checkpoint")),
];

/// (first offset, last offset, leader epoch, records or nothing for a control batch) of each batch.
type Batches = Vec<(i64, i64, i32, Option<Vec<(MetadataRecord, i16)>>)>;

fn batches(bytes: &[u8]) -> Batches {
    BatchIter::verified(bytes)
        .map(|batch| {
            let batch = batch.expect("a batch Kafka wrote");
            let header = batch.header();
            let records = (!header.is_control()).then(|| {
                let records = batch.plain_records().expect("metadata is not compressed");
                records.map(|record| decode(record.unwrap().value.expect("a value"))).collect()
            });
            (header.base_offset, header.last_offset(), header.partition_leader_epoch, records)
        })
        .collect()
}

/// Decodes a record, and checks that encoding gives Kafka's bytes back.
fn decode(value: &[u8]) -> (MetadataRecord, i16) {
    let (record, version) = MetadataRecord::decode_framed(value).unwrap();
    assert_eq!(record.encode_framed(version).unwrap(), value, "{record:?}");
    (record, version)
}

fn images(log: &[u8]) -> BTreeMap<i64, Image> {
    let mut loader = Loader::default();
    let mut images = BTreeMap::new();
    for (base, last, epoch, records) in batches(log) {
        match records {
            None => loader.skip(last, epoch, 0),
            Some(records) => {
                let records: Vec<_> = records.into_iter().map(|(record, _)| record).collect();
                loader.batch(base, epoch, 0, &records).unwrap();
            }
        }
        loader.publish();
        images.insert(last + 1, loader.image().clone());
    }
    images
}

#[test]
fn kafkas_log_and_kafkas_snapshots_give_the_same_images() {
    let images = images(LOG);
    for (end, bytes) in SNAPSHOTS {
        let written: Vec<_> =
            batches(bytes).into_iter().filter_map(|(.., records)| records).flatten().collect();
        let plain: Vec<_> = written.iter().map(|(record, _)| record.clone()).collect();
        let image = snapshot::read(&plain, end - 1, 3, 0).unwrap();
        assert_eq!(image, images[&end]);
        // The same records in the same versions and sections; within a section Kafka's order is that of a hash map.
        let ours: Vec<_> = snapshot::records(&image).collect();
        let section = |(record, version): &(MetadataRecord, i16)| match record.name() {
            "TopicRecord" => ("PartitionRecord", 2),
            name => (name, *version),
        };
        let sections = |records: &[(MetadataRecord, i16)]| {
            let mut sections: Vec<_> = records.iter().map(section).collect();
            sections.dedup();
            sections
        };
        assert_eq!(sections(&ours), sections(&written));
        assert_eq!(ours.len(), written.len());
        for (record, version) in &ours {
            // Brokers and controllers list their features in an order of their own.
            let unordered = matches!(record.name(), "RegisterBrokerRecord" | "RegisterControllerRecord");
            let found = written.iter().any(|(other, v)| (unordered || other == record) && v == version);
            assert!(found, "Kafka wrote no {record:?}");
        }
    }
}

#[test]
fn the_end_of_kafkas_log_is_two_stopped_nodes() {
    let images = images(LOG);
    let image = images.values().next_back().unwrap();
    assert!(image.brokers.values().all(|broker| broker.fenced && broker.in_controlled_shutdown));
    let partition = image.partition("alpha", 0).unwrap();
    assert_eq!((partition.leader, partition.isr.len(), partition.elr()), (NO_LEADER, 0, &[1, 2][..]));
    assert_eq!(partition.last_known_elr(), [2]);
    let partition = image.partition("b.eta", 0).unwrap();
    assert_eq!(partition.recovery, LeaderRecovery::Recovering, "it was elected as the last known leader");
    assert!(image.topics.by_name("gone").is_none());
    assert_eq!(image.topics.colliding_with("b_eta").map(|name| &**name), Some("b.eta"));
    assert_eq!((image.quotas.len(), image.scram.len(), image.controllers.len()), (1, 1, 2));
}

#[test]
fn a_cluster_of_4_4_begins_with_the_records_that_kafka_formats() {
    let theirs = batches(include_bytes!("../../testdata/apache-4.4.0-first.checkpoint"));
    let theirs: Vec<_> = theirs.into_iter().filter_map(|(.., records)| records).flatten().collect();
    assert_eq!(Bootstrap::formatted(MetadataVersion::HIGHEST).records(), theirs);
}

/// Two combined nodes of 4.4.0 with an authorizer: a topic, an entry for a block of addresses, a controller unregistered while it runs.
#[test]
fn a_log_of_4_4_is_replayed() {
    let images = images(include_bytes!("../../testdata/apache-4.4.0.log"));
    let image = images.values().next_back().unwrap();
    assert_eq!(image.metadata_version(), MetadataVersion::HIGHEST);
    assert_eq!(image.features.level("share.version"), 2);
    assert_eq!(image.acls.values().map(|acl| &*acl.host).collect::<Vec<_>>(), ["10.0.0.0/8"]);
    let registered = |image: &Image| image.controllers.keys().copied().collect::<Vec<_>>();
    assert_eq!(registered(&images[&88]), [1]);
    assert_eq!(registered(image), [1, 2], "it lives, and registers again");
    let records: Vec<_> = snapshot::records(image).map(|(record, _)| record).collect();
    let again = snapshot::read(&records, image.provenance.offset, image.provenance.epoch, 0).unwrap();
    assert_eq!(again.controllers, image.controllers);
}
