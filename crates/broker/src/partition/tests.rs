//! Tests with several replicas of one partition. Requests and responses are passed directly, without a
//! network.

mod import;
mod relocation;
mod stalls;

use std::collections::BTreeMap;
use std::path::Path;

use ottla_config::NodeConfig;
use ottla_log::disk_space::Level;
use ottla_log::{CheckpointEntry, CheckpointKind, DirKind, DirOptions, LogDir, MetaProperties};
use ottla_metadata::Image;
use ottla_metadata::image::Broker;
use ottla_protocol::ErrorCode;
use ottla_protocol::metadata_records::register_broker_record::RegisterBrokerRecord;
use ottla_records::builder::{BatchBuilder, NewRecord};
use ottla_replica::Fetched;
use ottla_replication::leader::Assignment;
use tempfile::TempDir;

use super::*;
use crate::partition::wait::PartitionListener;
use crate::storage::dirs;

const TOPIC: Uuid = Uuid::from_u128(0x70);

struct Replica {
    id: i32,
    dir: Arc<Dir>,
    partition: Arc<Partition>,
    config: Arc<TopicConfig>,
}

fn epoch_of(id: i32) -> i64 {
    i64::from(id) * 10
}

fn config(path: &Path, id: i32) -> NodeConfig {
    let file = format!(
        "process.roles=broker,controller\nnode.id={id}\nlisteners=PLAINTEXT://:9092,CONTROLLER://:9093\n\
         controller.listener.names=CONTROLLER\ncontroller.quorum.voters={id}@localhost:9093\nlog.dirs={}\n",
        path.display()
    );
    NodeConfig::load("test", file.as_bytes(), &[]).expect("a valid file").config
}

fn brokers(id: i32) -> Arc<BrokerRegistry> {
    let registry = BrokerRegistry::new(id, 30_000, 1_000, (11, 1));
    let broker = |id: i32| {
        let record = RegisterBrokerRecord {
            broker_id: id,
            broker_epoch: epoch_of(id),
            fenced: false,
            ..RegisterBrokerRecord::default()
        };
        (id, Arc::new(Broker::from_record(&record)))
    };
    let brokers: BTreeMap<i32, Arc<Broker>> = [1, 2, 3].map(broker).into();
    registry.update(&Image { brokers: Arc::new(brokers), ..Image::default() });
    registry
}

/// Opens the partition as a broker does at startup.
fn open(path: &Path, id: i32, topic_id: Uuid) -> Replica {
    if !path.join("meta.properties").exists() {
        let log = LogDir::open(path, DirOptions::default()).expect("a directory");
        let properties = MetaProperties::new("c", id, Uuid::from_u128(0xd0 + id as u128));
        log.write_meta_properties(&properties).expect("formatted");
    }
    let node = config(path, id);
    let dir = dirs::open(&node).expect("the directories").all.remove(0);
    let config = Arc::new(node.topic_defaults.clone());
    let opened =
        Partition::open(&dir, 0, &"t".into(), topic_id, 0, config.clone(), 86_400_000, 0, &brokers(id));
    Replica { id, partition: Arc::new(opened.expect("opened")), dir, config }
}

/// Creates leaderless partitions of one topic in a temporary directory.
pub(crate) fn partitions(count: i32) -> (TempDir, Vec<Arc<Partition>>) {
    let path = tempfile::tempdir().expect("a directory");
    let first = open(path.path(), 1, TOPIC);
    let others = (1..count).map(|index| {
        let (dir, config) = (&first.dir, first.config.clone());
        Partition::open(dir, 0, &"t".into(), TOPIC, index, config, 86_400_000, 0, &brokers(1))
            .expect("opened")
    });
    let others: Vec<Arc<Partition>> = others.map(Arc::new).collect();
    (path, [first.partition].into_iter().chain(others).collect())
}

/// Creates partitions that this node leads as the only replica, with one record each.
pub(crate) fn led(count: i32) -> (TempDir, Vec<Arc<Partition>>) {
    let (path, partitions) = partitions(count);
    let config = Arc::new(config(path.path(), 1).topic_defaults);
    partitions.iter().for_each(|partition| lead_alone(partition, &config));
    (path, partitions)
}

/// Creates a partition in `dir` that this node leads as the only replica, with one record.
pub(crate) fn led_in(dir: &Arc<Dir>, topic: &str) -> Arc<Partition> {
    let config = Arc::new(config(dir.path(), 1).topic_defaults);
    let opened = Partition::open(dir, 0, &topic.into(), TOPIC, 0, config.clone(), 86_400_000, 0, &brokers(1));
    let partition = Arc::new(opened.expect("opened"));
    lead_alone(&partition, &config);
    partition
}

fn lead_alone(partition: &Arc<Partition>, config: &Arc<TopicConfig>) {
    let assignment = Assignment {
        leader_epoch: 1,
        partition_epoch: 1,
        replicas: vec![1],
        isr: vec![1],
        ..Assignment::default()
    };
    partition.lead(assignment, config.clone());
    append(partition, 1, "a record");
}

/// Appends one record and returns the next offset.
pub(crate) fn append(partition: &Arc<Partition>, leader_epoch: i32, value: &str) -> i64 {
    let mut batch = BatchBuilder::new(0);
    batch.append(&NewRecord::new(1, None, Some(value.as_bytes())));
    let appended = partition.append_own(&batch.build(), Some(leader_epoch), 1, TransactionCheck::default());
    appended.unwrap_or_else(|error| panic!("{error:?}")).next_offset
}

fn three() -> ([TempDir; 3], [Replica; 3]) {
    let paths = [(); 3].map(|()| tempfile::tempdir().expect("a directory"));
    let replicas = [1, 2, 3].map(|id| open(paths[id as usize - 1].path(), id, TOPIC));
    (paths, replicas)
}

impl Replica {
    fn lead(&self, leader_epoch: i32, isr: &[i32]) {
        let assignment = Assignment {
            leader_epoch,
            partition_epoch: leader_epoch,
            replicas: vec![1, 2, 3],
            isr: isr.to_vec(),
            ..Assignment::default()
        };
        self.partition.lead(assignment, self.config.clone());
    }

    fn follow(&self, leader: &Replica, leader_epoch: i32) {
        self.partition.follow(leader.id, leader_epoch, self.config.clone());
    }

    fn append(&self, leader_epoch: i32, value: &str) -> i64 {
        append(&self.partition, leader_epoch, value)
    }

    /// Fetches once from `leader` and applies the response. Returns the leader's error, if any.
    fn fetch(&self, leader: &Replica) -> Result<(), ErrorCode> {
        let FollowerRequest::Fetch(request) = self.partition.next_fetcher_request() else {
            panic!("{} does not fetch", self.id)
        };
        let reader = Reader::Replica { id: self.id, broker_epoch: epoch_of(self.id), counts: true };
        let read = leader.partition.fetch(&request, 1 << 20, true, reader).map_err(|it| it.code())?;
        let records = read.slice.as_ref().map_or_else(Vec::new, |slice| slice.to_vec().expect("readable"));
        let fetched = Fetched {
            diverging: read.diverging,
            records: &records,
            has_gaps: ottla_records::gaps::first_gap(&records, request.offset).is_some(),
            high_watermark: read.high_watermark,
            log_start: read.log_start_offset,
        };
        self.partition.fetched(&request, Ok(fetched));
        Ok(())
    }

    fn end(&self) -> i64 {
        self.partition.load_range().expect("open").1
    }

    fn bytes(&self) -> Vec<u8> {
        match self.end() {
            0 => Vec::new(),
            _ => self.partition.read_for_load(0, 1 << 20).expect("readable"),
        }
    }
}

#[test]
fn an_append_is_acked_once_every_replica_in_sync_has_it() {
    let (_paths, [one, two, three]) = three();
    one.lead(1, &[1, 2, 3]);
    two.follow(&one, 1);
    three.follow(&one, 1);
    let end = one.append(1, "a");
    let acked = || one.partition.acked(1, end).unwrap();
    assert!(!acked());
    two.fetch(&one).unwrap();
    two.fetch(&one).unwrap();
    three.fetch(&one).unwrap();
    assert_eq!(
        (acked(), one.partition.high_watermark()),
        (false, 0),
        "3 has the record but has not reported it yet"
    );
    three.fetch(&one).unwrap();
    assert_eq!((acked(), one.partition.high_watermark()), (true, end));
    assert_eq!(three.partition.high_watermark(), end, "the same response carried the high watermark");
    assert_eq!(two.partition.high_watermark(), 0);
    two.fetch(&one).unwrap();
    assert_eq!(two.partition.high_watermark(), end);
    assert!(one.bytes() == two.bytes() && two.bytes() == three.bytes());
    assert_eq!(
        one.partition.acked(0, end).unwrap_err().code(),
        ErrorCode::NotLeaderOrFollower,
        "of another epoch"
    );
}

#[test]
fn a_former_leader_truncates_unreplicated_records_and_lowers_its_recovery_point() {
    let (_paths, [one, two, three]) = three();
    one.lead(1, &[1, 2, 3]);
    two.follow(&one, 1);
    three.follow(&one, 1);
    let common = one.append(1, "both");
    for _ in 0..2 {
        two.fetch(&one).unwrap();
        three.fetch(&one).unwrap();
    }
    let acknowledged = one.append(1, "alone");
    one.partition.io().lease(true).set(i64::MAX, false);
    assert!(one.partition.acknowledges_by_lease(1, acknowledged));
    let notices = || one.partition.brokers.waits.notices(0, |_, _| false).concat();
    let point = CheckpointEntry { topic: "t".into(), partition: 0, offset: one.end() };
    assert!(one.dir.write_checkpoint(CheckpointKind::RecoveryPoint, vec![point], one.dir.truncations()));
    two.lead(2, &[2, 3]);
    two.append(2, "new");
    two.append(2, "newer");
    one.follow(&two, 2);
    assert_eq!(notices(), "");
    one.fetch(&two).unwrap();
    assert_eq!(one.end(), common, "cut to where the logs part");
    assert!(notices().contains(&format!("offsets {common} to {common};")), "{}", notices());
    let points = one.dir.log().read_checkpoint(CheckpointKind::RecoveryPoint).unwrap();
    assert_eq!(
        points[0].offset, 0,
        "nothing was flushed, and the checkpoint says so before the log grows again"
    );
    one.fetch(&two).unwrap();
    assert_eq!(one.bytes(), two.bytes());
}

#[derive(Debug, Default)]
struct CountingListener(AtomicUsize);

impl PartitionListener for CountingListener {
    fn on_change(&self, _: ottla_replica::Change) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
    fn is_closed(&self) -> bool {
        false
    }
}

#[test]
fn follower_sessions_are_notified_of_a_new_log_start_offset() {
    let (_paths, [one, two, _]) = three();
    one.lead(1, &[1, 2]);
    two.follow(&one, 1);
    one.append(1, "first");
    for _ in 0..2 {
        two.fetch(&one).unwrap();
    }
    let moves: Arc<CountingListener> = Arc::default();
    one.partition.waiters().listen(moves.clone());
    assert_eq!(one.partition.delete_records(-1).unwrap(), one.end());
    // The background job that checkpoints the offset notifies them again, and may have run already.
    assert_ne!(moves.0.load(Ordering::Relaxed), 0, "a follower would learn it only with the next record");
}

#[test]
fn a_deleted_partition_leaves_no_recovery_point_to_one_of_the_same_name() {
    let (_path, partitions) = partitions(2);
    let dir = partitions[0].state.lock().dir.clone();
    let point = |partition| CheckpointEntry { topic: "t".into(), partition, offset: 5 };
    assert!(dir.write_checkpoint(CheckpointKind::RecoveryPoint, vec![point(0), point(1)], dir.truncations()));
    partitions[0].remove(Some(ottla_log::RemovalReason::TopicDeleted), 0).unwrap();
    dir.reset_checkpoints(&[("t", 0)]).unwrap();
    assert!(partitions[0].load_range().is_err(), "to a coordinator a log that is gone is not an empty one");
    let points = dir.log().read_checkpoint(CheckpointKind::RecoveryPoint).unwrap();
    assert_eq!(points, [point(1)]);
}

#[test]
fn replication_quota_throttles_only_out_of_sync_replicas() {
    let (_paths, [one, two, three]) = three();
    one.lead(1, &[1, 2]);
    two.follow(&one, 1);
    three.follow(&one, 1);
    let lists = |leader: &str, follower: &str| {
        let list = |entry: &str| vec![entry.to_owned()];
        let mut rules = (*one.config).clone();
        (rules.leader_throttled, rules.follower_throttled) = (list(leader), list(follower));
        Arc::new(rules)
    };
    let end = one.append(1, "a");
    let sending = &one.partition.brokers.leader_quota;
    sending.set(1);
    sending.record(1 << 30, one.partition.brokers.now_ms());
    one.partition.configure(lists("0:1", "0:9"));
    two.fetch(&one).unwrap();
    three.fetch(&one).unwrap();
    assert_eq!((two.end(), three.end()), (end, 0), "only in-sync replicas are served");
    one.partition.configure(lists("0:2", "*"));
    three.fetch(&one).unwrap();
    assert_eq!(three.end(), end, "another replica is meant");
    // The follower's side.
    one.append(1, "b");
    let fetching = &three.partition.brokers.follower_quota;
    fetching.set(1);
    fetching.record(1 << 30, three.partition.brokers.now_ms());
    three.partition.configure(lists("*", "0:3"));
    assert!(
        matches!(three.partition.next_fetcher_request(), FollowerRequest::Fetch(_)),
        "as far as it knows it has everything"
    );
    let path = tempfile::tempdir().expect("a directory");
    let fresh = open(path.path(), 3, TOPIC);
    fresh.follow(&one, 1);
    fresh.partition.brokers.follower_quota.set(1);
    fresh.partition.configure(lists("*", "0:3"));
    assert!(matches!(fresh.partition.next_fetcher_request(), FollowerRequest::Fetch(_)));
    fresh.partition.brokers.follower_quota.record(1 << 30, fresh.partition.brokers.now_ms());
    assert!(matches!(fresh.partition.next_fetcher_request(), FollowerRequest::Wait { .. }));
    fresh.partition.brokers.follower_quota.set(i64::MAX);
    assert!(matches!(fresh.partition.next_fetcher_request(), FollowerRequest::Fetch(_)));
}

#[test]
fn log_of_an_older_topic_with_the_same_name_becomes_a_stray() {
    let path = tempfile::tempdir().expect("a directory");
    let old = open(path.path(), 1, TOPIC);
    old.lead(1, &[1]);
    old.append(1, "of the old topic");
    old.partition.close().expect("closed");
    drop(old);
    let new = open(path.path(), 1, Uuid::from_u128(0x71));
    assert_eq!(new.end(), 0);
    let kinds: Vec<DirKind> = new.dir.log().partitions().unwrap().into_iter().map(|p| p.kind).collect();
    assert_eq!(kinds.iter().filter(|kind| **kind == DirKind::Current).count(), 1);
    assert_eq!(kinds.iter().filter(|kind| matches!(kind, DirKind::Stray(_))).count(), 1);
    new.lead(1, &[1]);
    assert_eq!(new.append(1, "of the new one"), 1);
}

#[test]
fn a_full_disk_pauses_producers_and_followers_without_failing() {
    let (_paths, [one, two, _]) = three();
    one.lead(1, &[1, 2]);
    two.follow(&one, 1);
    let mut batch = BatchBuilder::new(0);
    batch.append(&NewRecord::new(1, None, Some(b"of a client")));
    let records = batch.build();
    let produce = || one.partition.append_produced(&records, 1, 1, &mut CompressionBuffers::default(), None);
    one.dir.log().set_level(Level::Refuse);
    assert!(
        matches!(produce(), Err(AppendRejection::Full(why)) if why.contains("no free space on the disk of"))
    );
    assert_eq!(one.append(1, "of a coordinator"), 1, "offsets and ends of transactions go on");
    two.dir.log().set_level(Level::Hold);
    two.fetch(&one).unwrap();
    assert_eq!(two.end(), 0, "it learns that there are records, and takes none");
    assert!(matches!(two.partition.next_fetcher_request(), FollowerRequest::Wait { .. }));
    two.dir.log().set_level(Level::Refuse);
    two.fetch(&one).unwrap();
    one.dir.log().set_level(Level::Plenty);
    assert!(produce().is_ok());
    two.fetch(&one).unwrap();
    assert_eq!((two.end(), two.bytes()), (2, one.bytes()));
}
