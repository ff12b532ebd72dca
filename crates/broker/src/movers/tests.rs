//! Tests of moves between log directories on a running node with one full disk.

use std::path::PathBuf;

use bytes::Bytes;
use ottla_config::NodeConfig;
use ottla_log::disk_space::Level;
use ottla_log::fs::{Disk, RealDisk};
use ottla_log::{DirKind, MetaProperties, PartitionDir};
use ottla_metadata::MetadataVersion;
use ottla_metadata::decide::Bootstrap;
use tempfile::TempDir;
use uuid::Uuid;

use super::*;
use crate::node::Node;

/// The index of the full directory.
const FULL: usize = 2;

/// A node with three directories and one thread for moves.
struct Disks {
    node: Arc<Node>,
    _temp: TempDir,
}

impl Disks {
    fn start() -> Disks {
        let temp = tempfile::tempdir().unwrap();
        let dirs = ["a", "b", "c"].map(|name| temp.path().join(name));
        for dir in &dirs {
            std::fs::create_dir(dir).unwrap();
            MetaProperties::new("jZ3QJ0zQTCmBbVGpf0eZzg", 1, Uuid::new_v4()).write(&RealDisk, dir).unwrap();
        }
        let disk: Arc<dyn Disk> = Arc::new(RealDisk);
        let bootstrap = Bootstrap::formatted(MetadataVersion::LATEST);
        let records = bootstrap.records().iter();
        let records: Vec<Bytes> =
            records.map(|(r, version)| r.encode_framed(*version).unwrap().into()).collect();
        ottla_quorum::format::write_bootstrap(&disk, &dirs[0], &records, 0).unwrap();
        let text = format!(
            "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@127.0.0.1:9093\n\
             controller.listener.names=CONTROLLER\ninter.broker.listener.name=PLAINTEXT\n\
             listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0\nnum.replica.alter.log.dirs.threads=1\n\
             log.dirs={}\n",
            dirs.map(|dir| dir.display().to_string()).join(",")
        );
        let node = Node::start(NodeConfig::load("test", text.as_bytes(), &[]).unwrap().config).unwrap();
        // Only the test sets the disk space levels.
        node.services().volumes.stop();
        for (at, dir) in node.services().replicas.dirs().iter().enumerate() {
            dir.log().set_level(if at == FULL { Level::Refuse } else { Level::Plenty });
        }
        Disks { node, _temp: temp }
    }

    /// Creates a one-partition topic and waits until the controller has recorded its directory.
    fn partition(&self, topic: &str) -> Arc<Partition> {
        let services = self.node.services();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(services.controller().auto_create(vec![topic.to_owned()]));
        let find = || services.replicas.partitions().by_name(topic, 0);
        until("it is made", || find().is_some_and(|it| self.is_recorded(&it, it.dir())));
        find().unwrap()
    }

    fn is_recorded(&self, partition: &Partition, dir: usize) -> bool {
        let replicas = &self.node.services().replicas;
        let image = replicas.image();
        let known = image.topics.by_id(partition.topic_id()).and_then(|topic| topic.partition(0));
        known.and_then(|known| known.directory(1)) == Some(replicas.dirs()[dir].id())
    }

    /// Starts a move and returns the future log's path.
    fn begin(&self, partition: &Arc<Partition>, to: usize) -> PathBuf {
        let services = self.node.services();
        let name = PartitionDir::current(partition.topic(), 0).with_kind(DirKind::Future(Uuid::new_v4()));
        let dir = &services.replicas.dirs()[to];
        let path = dir.log().partition_path(&name);
        let relocation = Relocation::new(to, name);
        partition.create_future_log(&relocation, dir).unwrap();
        services.begin_move(partition.clone(), relocation);
        path
    }
}

impl Drop for Disks {
    fn drop(&mut self) {
        self.node.kill();
    }
}

fn until(description: &str, is_so: impl Fn() -> bool) {
    let started = Instant::now();
    while !is_so() {
        assert!(started.elapsed() < Duration::from_secs(60), "{description}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

#[test]
fn a_move_onto_a_full_disk_lets_the_others_pass() {
    let disks = Disks::start();
    let [waits, passes] = ["waits", "passes"].map(|topic| disks.partition(topic));
    let to = 1 - passes.dir();
    disks.begin(&waits, FULL);
    disks.begin(&passes, to);
    until("the second one is through", || passes.dir() == to);
    assert_ne!(waits.dir(), FULL);
    disks.node.services().replicas.dirs()[FULL].log().set_level(Level::Plenty);
    until("the first one moves too once there is space", || {
        waits.dir() == FULL && disks.is_recorded(&waits, FULL)
    });
}

#[test]
fn the_controller_hears_that_a_move_it_had_accepted_is_taken_back() {
    let disks = Disks::start();
    let services = disks.node.services();
    let partition = disks.partition("t");
    let from = partition.dir();
    let copy = disks.begin(&partition, FULL);
    // As if the disk had filled just after that.
    partition.relocation().unwrap().assign();
    assign_directory(services.controller(), &partition, services.replicas.dirs()[FULL].id()).unwrap();
    until("the metadata name the new directory", || disks.is_recorded(&partition, FULL));
    assert!(partition.cancel_move_if_in(from));
    services.movers.discard_cancelled(&services.replicas);
    until("the old one again, and the copy is gone", || {
        disks.is_recorded(&partition, from) && !copy.exists()
    });
}
